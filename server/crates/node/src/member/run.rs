//! Taking in a run of small messages in one step.

use super::Member;
use crate::call::StreamCall;
use crate::io::{Account, Io};
use crate::parcel::Run;
use crate::subjects::direct_subject;
use bytes::Bytes;
use gust_jetstream::effect::Nanos;
use gust_jetstream::stream::{Cx, Stream};

impl<A: Account> Member<A> {
    /// Serves messages up to the first that may have to wait, be refused or take long: that one is
    /// for [`Member::handle`]. Gets may take `share` ns together; returns what they took.
    pub(crate) fn take_run(
        &mut self,
        io: &mut Io<'_, A>,
        run: &mut Run<'_>,
        share: Nanos,
    ) -> Nanos {
        if !self.leading || self.standstill().is_some() {
            return 0;
        }
        let around = io.around;
        self.with_cx(io, |stream, cx| serve(stream, run, share, &|| around.now(), cx))
    }
}

fn serve(
    stream: &mut Stream,
    run: &mut Run<'_>,
    share: Nanos,
    now: &dyn Fn() -> Nanos,
    cx: &mut Cx<'_>,
) -> Nanos {
    let (begun, mut used) = (cx.now, 0);
    run.offer(|call, m| {
        match call {
            StreamCall::Publish if stream.effort_of_publish(m.headers) == 0 => {
                stream.publish_parts(m, cx);
            }
            StreamCall::Ack if !m.payload.starts_with(b"+NXT") => {
                stream.ack(m.subject, &Bytes::copy_from_slice(m.reply), m.payload, cx);
            }
            StreamCall::Direct if used < share && m.size() == 0 => {
                if !stream.get_by_key(direct_subject(m.subject), m.reply, cx) {
                    return false;
                }
                used = now() - begun;
            }
            _ => return false,
        }
        cx.advance();
        true
    });
    used
}
