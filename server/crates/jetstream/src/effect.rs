//! What a stream or consumer asks the outside to do. Deciders fill a list; the
//! shard executes it in order. Nothing here has happened yet when it is pushed.

use crate::config::taker::Taker;
use bytes::Bytes;
use gust_wire::run::{Packed, Parts};

/// Nanoseconds since the Unix epoch, UTC. Passed in by the shell.
pub type Nanos = i64;

/// One thing to do, always inside the stream's account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Publish to the account's interest as the server itself.
    Publish(Outgoing),
    /// As [`Effect::Publish`] for small answers, each to its subject.
    Replies(Packed),
    /// As [`Effect::Publish`], for what asks: only this do the services of a server answer.
    /// Whoever chooses where messages are sent could else have them ask in his place.
    Request(Outgoing),
    /// Publish only if somebody listens: advisories and metrics.
    Advise {
        /// Subject of the advisory.
        subject: Bytes,
        /// JSON document.
        payload: Bytes,
    },
    /// A subscription the stream needs for itself (mirrors, sources, restore),
    /// under an id it chose. Messages come back through `Stream::inbound`.
    Subscribe {
        /// Caller's id, unique in the stream.
        id: u64,
        /// Subject to listen on.
        subject: Bytes,
    },
    /// Ends a subscription made with [`Effect::Subscribe`].
    Unsubscribe {
        /// Caller's id.
        id: u64,
    },
    /// A mirror's or source's origin `name` stands still because of `error`, or goes
    /// on (`None`): for the log.
    Origin {
        /// Name of the origin.
        name: String,
        /// What is in the way.
        error: Option<crate::error::ApiError>,
    },
    /// What became of a publish that is traced.
    Traced {
        /// Number the caller gave it.
        id: u64,
        /// What.
        told: Traced,
    },
}

impl Effect {
    /// The same with one [`Effect::Publish`] for each of [`Effect::Replies`].
    pub fn unpack(self) -> Vec<Effect> {
        let Effect::Replies(replies) = self else { return vec![self] };
        let own = |m: Parts<'_>| {
            let [to, headers, payload] =
                [m.subject, m.headers, m.payload].map(Bytes::copy_from_slice);
            Effect::Publish(Outgoing { to, headers, payload, ..Outgoing::default() })
        };
        replies.to_vec().into_iter().map(own).collect()
    }
}

/// What became of a traced message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Traced {
    /// Subject it is stored under; empty if it did not come so far.
    pub subject: Bytes,
    /// It is not kept because no consumer wants it.
    pub no_interest: bool,
    /// Why it was refused, or empty.
    pub error: String,
}

/// A message on its way to the account's interest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outgoing {
    /// Subject that decides who receives it.
    pub to: Bytes,
    /// Subject shown to the receiver; empty = same as `to`. A push or pull
    /// consumer sends the stored subject to the subscribers of `to`.
    pub subject: Bytes,
    /// Reply subject, or empty.
    pub reply: Bytes,
    /// Raw header block, or empty.
    pub headers: Bytes,
    /// Payload.
    pub payload: Bytes,
    /// Deliver only to subscribers of this queue group (`deliver_group`), or empty.
    pub queue: Bytes,
}

impl Outgoing {
    /// What the receiver sees.
    #[inline]
    pub fn parts(&self) -> Parts<'_> {
        let subject = if self.subject.is_empty() { &self.to } else { &self.subject };
        Parts { subject, reply: &self.reply, headers: &self.headers, payload: &self.payload }
    }
}

/// Who listens in the stream's account; asked before a delivery.
pub trait Interest {
    /// Whether a message to `subject` would reach anybody.
    fn has(&self, subject: &[u8]) -> bool;
    /// Whether a member of `queue` listens on `subject`; with an empty `queue`,
    /// whether a subscriber without queue group does.
    fn has_group(&self, subject: &[u8], queue: &[u8]) -> bool;
    /// Whether `taker` exists and still reads through `consumer`. Who cannot know says
    /// yes: messages are held for it.
    fn is_taken(&self, _consumer: &[u8], _taker: &Taker) -> bool {
        true
    }
}

/// Nobody listens: to a stream that is made anew from its log or a backup.
#[derive(Debug)]
pub struct Nobody;

impl Interest for Nobody {
    fn has(&self, _: &[u8]) -> bool {
        false
    }

    fn has_group(&self, _: &[u8], _: &[u8]) -> bool {
        false
    }
}
