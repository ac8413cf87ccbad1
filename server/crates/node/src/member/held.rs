//! A stream that stands still: it lost acknowledged messages, or stopped at an
//! error. Who wants something of it is told why. What it has can be read by
//! sequence; the last message of a subject cannot, for a later one may be lost.

use super::Member;
use crate::call::{StreamCall, StreamMail};
use crate::io::{Account, Io};
use crate::subjects;
use bytes::{Bytes, BytesMut};
use gust_jetstream::api::pub_ack_error;
use gust_jetstream::api::request::MsgGetRequest;
use gust_jetstream::effect::Traced;
use gust_jetstream::error::{self, ApiError};
use gust_jetstream::json;

/// What to tell of a stream that [`Member::lost`] something.
const LOG_FAILED: &str = "writing the log failed; restart the server, which recovers it";

/// Why a stream that could be served is not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Held {
    /// What to tell.
    pub why: String,
    /// Sequences up to this one may have been acknowledged.
    pub last_seq: u64,
}

/// What of it a stream has.
#[derive(Default)]
pub(super) struct Hold {
    held: Option<Held>,
    /// That is accepted: it lasts until the stream leads.
    accepted: bool,
    /// Sequences up to this one are not given out.
    behind: u64,
}

impl<A: Account> Member<A> {
    /// Makes it stand still from the start.
    pub fn held(mut self, held: Held) -> Self {
        self.hold.held = Some(held);
        self
    }

    /// It goes on behind `last_seq`: below it sequences may have been acknowledged
    /// that are lost.
    pub fn behind(mut self, last_seq: u64) -> Self {
        self.hold.behind = last_seq;
        self
    }

    pub(super) fn may_lead(&self) -> bool {
        self.hold.held.is_none() || self.hold.accepted
    }

    /// Its first entry of `term` is applied: it begins to lead.
    pub(super) fn begin_to_lead(&mut self, io: &mut Io<'_, A>, term: u64) {
        self.lead(io, term);
        self.leading = self.stream.is_leader();
        self.unbound = true;
        if !self.leading {
            // A stopped stream never leads; nobody must wait for it.
            self.on_leading.clear();
        }
        // What the leader before knew alone is gone as well.
        if std::mem::take(&mut self.recovered) || self.is_shared() {
            self.end_memory_consumers(io);
        }
        if self.leading {
            self.was_elected(io);
        }
    }

    fn lead(&mut self, io: &mut Io<'_, A>, term: u64) {
        let Hold { held, behind, .. } = std::mem::take(&mut self.hold);
        let behind = held.map_or(behind, |h| h.last_seq);
        self.with_cx(io, |stream, cx| {
            stream.lead(term, cx);
            stream.go_on_behind(behind);
        });
    }

    /// The log failed before it had all of this stream. Whether it has, only a restart can
    /// tell: it stops here, and whoever waits is told.
    pub(crate) fn lost(&mut self, io: &mut Io<'_, A>) {
        if self.stream.poisoned().is_some() {
            return;
        }
        self.with_cx(io, |stream, cx| stream.lose_log(LOG_FAILED, cx));
        self.leading = false;
        self.refused.clear();
        self.traced.clear();
        self.on_leading.clear();
    }

    /// The operator accepts what is lost: it goes on. One of several does once it is sure that no
    /// other leads: that one has what is missing here.
    pub fn let_go(&mut self) {
        let is_new = self.hold.held.is_some() && !std::mem::replace(&mut self.hold.accepted, true);
        if is_new && !self.is_shared() {
            self.group.campaign();
        }
    }

    pub(super) fn go_on_without(&mut self) {
        if self.hold.accepted
            && let Some(held) = self.hold.held.take()
        {
            tracing::warn!("{}: going on without what is lost: {}", self.label(), held.why);
            self.hold.behind = held.last_seq;
        }
    }

    /// Why it stands still, if it does.
    pub fn standstill(&self) -> Option<&str> {
        self.hold.held.as_ref().map(|h| h.why.as_str()).or_else(|| self.stream.poisoned())
    }

    /// While clients are kept from it, it delivers nothing and no timer runs. Afterwards consumers
    /// have their whole `inactive_threshold` again.
    pub fn suspend(&mut self, io: &mut Io<'_, A>, is_on: bool) {
        if std::mem::replace(&mut self.is_suspended, is_on) && !is_on {
            self.guarded(io, |m, io| m.with_cx(io, |stream, cx| stream.excuse_inactivity(cx)));
        }
    }

    /// When the stream's timer is due.
    pub(super) fn deadline(&self) -> Option<i64> {
        self.stream.next_deadline().filter(|_| !self.is_suspended)
    }

    /// The error for what cannot be done meanwhile.
    pub fn check_moving(&self) -> Result<(), ApiError> {
        self.standstill().map_or(Ok(()), |why| Err(error::stream_store_failed(why)))
    }

    /// The error if it stands still and `r` asks for more than one sequence.
    pub fn check_readable(&self, r: &MsgGetRequest) -> Result<(), ApiError> {
        let plain = MsgGetRequest { seq: r.seq, no_hdr: r.no_hdr, ..MsgGetRequest::default() };
        if *r == plain { Ok(()) } else { self.check_moving() }
    }

    /// Answers a message that a stream standing still does not take; gives back
    /// what it can serve.
    pub(super) fn refuse(&self, io: &mut Io<'_, A>, m: StreamMail) -> Option<StreamMail> {
        let Err(e) = self.check_moving() else { return Some(m) };
        let status = Bytes::from(format!("NATS/1.0 500 {e}\r\n\r\n"));
        match m.call {
            StreamCall::Publish => {
                if let Some(telling) = m.telling {
                    let error = e.to_string();
                    telling.tell(self.stream.name(), Traced { error, ..Traced::default() });
                }
                if !m.reply.is_empty() && !self.stream.config().no_ack {
                    let mut body = BytesMut::new();
                    let domain = &self.stream.identity().domain;
                    pub_ack_error(&mut body, self.stream.name(), domain, &e);
                    self.send_to(io, &m.reply, Bytes::new(), body.freeze());
                }
            }
            StreamCall::Direct => {
                let asked = json::parse_lenient::<MsgGetRequest>(&m.payload);
                let by_sequence = subjects::direct_subject(&m.subject).is_empty()
                    && asked.is_ok_and(|r| self.check_readable(&r).is_ok());
                if by_sequence {
                    return Some(m);
                }
                self.send_to(io, &m.reply, status, Bytes::new());
            }
            StreamCall::Pull(_) => self.send_to(io, &m.reply, status, Bytes::new()),
            // An ack that is not confirmed comes again.
            StreamCall::Ack | StreamCall::Flow(_) | StreamCall::Inbound(_) => {}
        }
        None
    }
}
