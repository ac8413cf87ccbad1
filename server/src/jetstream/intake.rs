//! The last step of a delivery to a stream: it is refused, or mailed to the stream's shard.

use crate::account::AccountState;
use crate::deliver::{Message, Origin, OwnedMessage, schedules_elsewhere};
use crate::shard::Shard;
use crate::shard::mailbox::Mail;
use gust_jetstream::error::{self, ApiError};
use gust_node::{StreamCall, StreamMail, TOO_MANY};
use gust_wire::run::{Parts, SMALL};
use std::sync::Arc;

impl Shard {
    pub(crate) fn deliver_to_stream(
        &self,
        shard: usize,
        group: u64,
        call: &StreamCall,
        m: &Message<'_>,
        account: &Arc<AccountState>,
        origin: Origin<'_>,
    ) -> bool {
        if *call != StreamCall::Publish {
            if !self.server.backlog.admits(account, call) {
                if call.is_request() && !m.reply.is_empty() {
                    self.publish(account, m.reply, &Message::new(m.reply, b"", TOO_MANY, b""), b"");
                }
                return true;
            }
        } else if let Some(why) = self.refusal(account, group, m, origin) {
            crate::jetstream::api::refuse(self, account, m.reply, &why);
            return true;
        }
        let Message { subject, reply, headers, payload, .. } = *m;
        let parts = Parts { subject, reply, headers, payload };
        if parts.size() <= SMALL {
            self.pack(shard, group, call, &[parts]);
            return true;
        }
        let OwnedMessage { subject, reply, headers, payload } = m.to_owned_message();
        let call = call.clone();
        let mail = StreamMail { group, call, subject, reply, headers, payload, telling: None };
        self.mail(shard, Mail::Stream(Box::new(mail)));
        true
    }

    /// Mails a run of publishes. False: there may be a [refusal](Shard::refusal), and none was mailed.
    pub(crate) fn store_run(
        &self,
        shard: usize,
        group: u64,
        run: &[Parts<'_>],
        account: &AccountState,
    ) -> bool {
        let is_welcome = run.iter().all(|m| m.headers.is_empty())
            && self.server.backlog.has_room(account, &StreamCall::Publish)
            && self.server.jetstream.look().as_ref().is_some_and(|js| !js.lane.state.is_fenced());
        if is_welcome {
            self.pack(shard, group, &StreamCall::Publish, run);
        }
        is_welcome
    }

    /// Why a message is not published to the stream `group`, if there is a reason.
    pub fn refusal(
        &self,
        account: &AccountState,
        group: u64,
        m: &Message<'_>,
        origin: Origin<'_>,
    ) -> Option<ApiError> {
        if let Some(js) = &*self.server.jetstream.look()
            && js.lane.state.is_fenced()
            && let Some(why) = js.refusal(group)
        {
            return Some(why);
        }
        if !self.server.backlog.admits(account, &StreamCall::Publish) {
            return Some(error::stream_too_many_requests());
        }
        schedules_elsewhere(m, origin).then(error::message_schedules_target_invalid)
    }
}
