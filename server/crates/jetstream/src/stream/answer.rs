//! Answers to publishes, from what a stream knows (contract/jetstream.md §3).

use super::Cx;
use super::rules::Rules;
use crate::api::{self, PubAck};
use crate::error::ApiError;
use bytes::{Buf, Bytes, BytesMut};

/// The PubAck for `seq`; `extra` adds what a duplicate, counter or batch says.
pub fn pub_ack<'a>(rules: &'a Rules, seq: u64, extra: impl FnOnce(&mut PubAck<'a>)) -> Bytes {
    let mut ack =
        PubAck { stream: &rules.config.name, domain: &rules.domain, seq, ..PubAck::default() };
    extra(&mut ack);
    let mut out = BytesMut::new();
    api::pub_ack(&mut out, &ack);
    out.freeze()
}

/// Plain PubAcks that are owed, oldest first. None has an allocation of its own.
#[derive(Debug, Default)]
pub struct PubAcks {
    /// A PubAck up to its sequence; name and domain of a stream never change.
    head: Bytes,
    /// Their reply subjects, back to back.
    pub replies: BytesMut,
}

impl PubAcks {
    /// Sends the oldest, whose reply subject has `len` bytes.
    pub fn send(&mut self, rules: &Rules, len: usize, seq: u64, cx: &mut Cx<'_>) {
        if self.head.is_empty() {
            self.head = pub_ack(rules, 0, |_| {});
            self.head.truncate(self.head.len() - "0}".len());
        }
        let payload = |out: &mut BytesMut| {
            out.extend_from_slice(&self.head);
            crate::decimal::put(out, seq);
            out.extend_from_slice(b"}");
        };
        let (to, others) = self.replies.split_at(len);
        cx.reply(others.len() / len.max(1), |replies| replies.write(to, |_| {}, payload));
        forget(&mut self.replies, len);
    }
}

/// The PubAck of a refused publish.
pub fn refusal(rules: &Rules, error: &ApiError) -> Bytes {
    let mut out = BytesMut::new();
    api::pub_ack_error(&mut out, &rules.config.name, &rules.domain, error);
    out.freeze()
}

/// Drops `len` bytes from the front of `queue`. One that is empty then keeps little memory.
#[inline]
pub fn forget(queue: &mut BytesMut, len: usize) {
    const MUCH: usize = 32 << 10;
    queue.advance(len);
    if queue.is_empty() && queue.try_reclaim(MUCH) {
        *queue = BytesMut::new();
    }
}
