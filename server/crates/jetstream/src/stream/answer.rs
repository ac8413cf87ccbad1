//! Answers to publishes, from what a stream knows (contract/jetstream.md §3).

use super::rules::Rules;
use crate::api::{self, PubAck};
use crate::error::ApiError;
use bytes::{Bytes, BytesMut};

/// The PubAck for `seq`; `extra` adds what a duplicate, counter or batch says.
pub fn pub_ack<'a>(rules: &'a Rules, seq: u64, extra: impl FnOnce(&mut PubAck<'a>)) -> Bytes {
    let mut ack =
        PubAck { stream: &rules.config.name, domain: &rules.domain, seq, ..PubAck::default() };
    extra(&mut ack);
    let mut out = BytesMut::new();
    api::pub_ack(&mut out, &ack);
    out.freeze()
}

/// Plain PubAcks, one for each message: what they have in common is written once, and many
/// share an allocation.
#[derive(Debug, Default)]
pub struct PubAcks {
    /// A PubAck up to its sequence; name and domain of a stream never change.
    head: Bytes,
    buf: BytesMut,
}

impl PubAcks {
    /// Most of them in one allocation.
    const AT_ONCE: usize = 64;
    /// Bytes of the longest sequence and the closing brace.
    const TAIL: usize = 21;

    /// The PubAck for `seq`; about `more` are to follow.
    pub fn next(&mut self, rules: &Rules, seq: u64, more: usize) -> Bytes {
        if self.head.is_empty() {
            self.head = pub_ack(rules, 0, |_| {});
            self.head.truncate(self.head.len() - "0}".len());
        }
        let size = self.head.len() + Self::TAIL;
        if self.buf.capacity() < size {
            self.buf = BytesMut::with_capacity(size * (more + 1).min(Self::AT_ONCE));
        }
        self.buf.extend_from_slice(&self.head);
        crate::decimal::put(&mut self.buf, seq);
        self.buf.extend_from_slice(b"}");
        // A stream that falls idle keeps nothing.
        if more == 0 { std::mem::take(&mut self.buf) } else { self.buf.split() }.freeze()
    }
}

/// The PubAck of a refused publish.
pub fn refusal(rules: &Rules, error: &ApiError) -> Bytes {
    let mut out = BytesMut::new();
    api::pub_ack_error(&mut out, &rules.config.name, &rules.domain, error);
    out.freeze()
}
