//! PUB and HPUB: permission, match, delivery, and the 503 when nobody listens.

use super::session::Session;
use crate::account::AccountState;
use crate::client::Client;
use crate::clock;
use crate::deliver::run::Run;
use crate::deliver::{Message, Origin, used_once};
use crate::jetstream::api::rights;
use crate::protocol_log;
use crate::shard::room;
use crate::stats::add;
use crate::subscription::{Subscription, Take, Target};
use crate::trace::event::Happened;
use crate::trace::ingress::Tracing;
use crate::trace::record::Trace;
use bytes::Bytes;
use gust_account::texts::{reserved_publish, reserved_reply};
use gust_account::{Permissions, ResponseGrants};
use gust_subject::Renamed;
use gust_wire::client::encode;
use gust_wire::client::{ErrText, Limits, PubOp, parse};
use hashbrown::HashMap;
use std::sync::Arc;

/// Verdicts kept per connection. Full: forgotten as a whole.
const MAX_VERDICTS: usize = 1024;
/// Bytes of reply grants per connection. Full: the oldest are forgotten.
const GRANT_BYTES: usize = 1 << 20;
/// Most messages of a run: they stay in the first cache while each receiver copies them.
const LONGEST_RUN: usize = 128;

/// Publish rights of one connection, with the verdicts it asked for already.
#[derive(Default)]
pub struct Rights {
    /// Rules, if there are any.
    pub permissions: Option<Arc<Permissions>>,
    verdicts: HashMap<Bytes, bool>,
}

impl Rights {
    /// Replaces the rules.
    pub fn set(&mut self, client: &Client, permissions: Option<Arc<Permissions>>, seed: u64) {
        let grants = permissions
            .as_ref()
            .and_then(|p| p.responses())
            .map(|r| ResponseGrants::new(r, GRANT_BYTES, seed));
        client.set_grants(grants);
        client.set_restricted(permissions.is_some());
        self.permissions = permissions;
        self.verdicts.clear();
    }

    fn may_publish(&mut self, client: &Client, subject: &[u8]) -> bool {
        let Some(p) = &self.permissions else { return true };
        if let Some(v) = self.verdicts.get(subject)
            && *v
        {
            return true;
        }
        let allowed = p.can_publish(subject);
        if allowed {
            if self.verdicts.len() >= MAX_VERDICTS {
                self.verdicts.clear();
            }
            self.verdicts.insert(Bytes::copy_from_slice(subject), true);
            return true;
        }
        client.take_grant(subject, clock::now())
    }
}

impl Session {
    /// Handles one PUB or HPUB; `chunk` is the buffer the operation points into.
    pub fn publish(&mut self, op: &PubOp<'_>, chunk: &Bytes, account: &Arc<AccountState>) {
        let size = op.headers.len() + op.payload.len();
        add(&self.shard.stats.in_msgs, 1);
        add(&self.shard.stats.in_bytes, size as u64);
        self.client.count_in(1, size as u64);
        if self.pedantic && !gust_subject::valid_publish(op.subject) {
            self.send(|out| ErrText::InvalidPublishSubject.put_line(out));
        }
        let trace = if op.headers.is_empty() {
            None
        } else {
            match self.trace(op, size, account) {
                Tracing::No => None,
                Tracing::Forbidden(headers) => {
                    let op = PubOp { headers: &headers, header_text: b"", size_text: b"", ..*op };
                    return self.publish_traced(&op, chunk, account, None);
                }
                Tracing::Yes(trace) => Some(trace),
                Tracing::Drop => return,
            }
        };
        self.publish_traced(op, chunk, account, trace.as_ref());
        if let Some(trace) = trace {
            trace.end();
        }
    }

    /// Handles the publishes at the start of `rest` that have the subject of the `last` one, up to
    /// about so much [`work`](room::work). Returns the bytes they took.
    pub fn publish_run(
        &mut self,
        last: &PubOp<'_>,
        rest: &[u8],
        limits: &Limits,
        work: u64,
        account: &Arc<AccountState>,
    ) -> usize {
        if !self.is_routine(last.subject) {
            return 0;
        }
        let found = self.cache.lookup(&account.interest, last.subject);
        // Nobody can tell how much work lies behind an import.
        if found.plain.iter().any(|sub| matches!(sub.target, Target::Receiver(_))) {
            return 0;
        }
        // Others may leave a request to be answered with 503.
        let is_stored =
            matches!(&found.plain[..], [only] if matches!(only.target, Target::Stream { .. }));
        let replies: fn(&[u8]) -> bool = if is_stored { |r| !reserved_reply(r) } else { |_| false };
        let copies =
            found.plain.len() + found.queues.len() + found.remote.len() + found.leafs.len();
        let most = room::messages_in(work, copies, last.payload.len()).min(LONGEST_RUN);
        let mut all = Vec::new();
        let used = parse::run(rest, last.subject, limits, most, replies, &mut all);
        let (count, bytes) = (all.len() as u64, all.iter().map(|m| m.size() as u64).sum());
        add(&self.shard.stats.in_msgs, count);
        add(&self.shard.stats.in_bytes, bytes);
        self.client.count_in(count, bytes);
        let (shard, origin) = (&self.shard, Origin::Client(&self.client));
        let run =
            Run { shard, account, found, origin, to: b"", streamed: self.streaming && !is_stored };
        self.fullest = self.fullest.max(run.deliver(&all));
        used
    }

    /// Whether a publish to `subject` is allowed, goes there unchanged, and nobody is told of it.
    fn is_routine(&self, subject: &[u8]) -> bool {
        let is_told = self.verbose || self.pedantic || protocol_log::is_on();
        let is_special =
            subject.starts_with(b"$JS.") || used_once(subject) || self.is_reserved(subject);
        !is_told
            && !is_special
            && self.identity.as_ref().is_none_or(|id| id.account.mappings.is_empty())
            && (self.rights.permissions.is_none() || self.rights.verdicts.contains_key(subject))
    }

    fn publish_traced(
        &mut self,
        op: &PubOp<'_>,
        chunk: &Bytes,
        account: &Arc<AccountState>,
        trace: Option<&Arc<Trace>>,
    ) {
        let mapped = match self.out_of_domain(op.subject) {
            Some(plain) => Renamed::To(plain[..].into()),
            None => self.mapped(op.subject),
        };
        let subject: &[u8] = match &mapped {
            Renamed::Unchanged => op.subject,
            Renamed::To(s) => s,
            Renamed::Lost => return,
        };
        if let (Some(trace), Renamed::To(to)) = (trace, &mapped) {
            trace.add(Happened::Mapped { to: String::from_utf8_lossy(to).into_owned() });
        }
        if !self.allowed(subject, op.reply, trace) {
            return;
        }
        if self.verbose {
            self.send(|out| out.extend_from_slice(b"+OK\r\n"));
        }
        let once = used_once(subject);
        let message = Message {
            subject,
            reply: op.reply,
            headers: op.headers,
            payload: op.payload,
            size_text: (op.header_text, op.size_text),
            owner: Some(chunk),
            to: subject,
            via: None,
            leaf: None,
            trace,
            // Somebody waits for an answer, and for the question before it.
            streamed: self.streaming && op.reply.is_empty() && !once,
            asks: false,
        };
        let origin = Origin::Client(&self.client);
        let done = if once {
            self.shard.forward(account, &message, origin)
        } else {
            let found = self.cache.lookup(&account.interest, subject);
            self.shard.deliver(account, found, &message, origin, b"")
        };
        self.fullest = self.fullest.max(done.fullest);
        if done.receivers == 0 && self.no_responders && !op.reply.is_empty() {
            self.no_responder(subject, op.reply, account);
        }
    }

    /// The subject without this server's JetStream domain, if it has it: an
    /// import every account has when a domain is configured.
    #[inline]
    pub fn out_of_domain(&self, subject: &[u8]) -> Option<Bytes> {
        if !subject.starts_with(b"$JS.") {
            return None;
        }
        let js = self.shard.server.jetstream.look();
        let js = js.as_ref()?;
        gust_jetstream::api::subject::plain_subject(subject, &js.stores.domain)
    }

    /// The subject after the account's mappings.
    pub fn mapped(&mut self, subject: &[u8]) -> Renamed {
        let Some(identity) = &self.identity else { return Renamed::Unchanged };
        let mappings = &identity.account.mappings;
        if mappings.is_empty() {
            return Renamed::Unchanged;
        }
        let (server, random) = (&self.shard.server, || self.shard.rng.next());
        let cluster = || server.cluster_name();
        if used_once(subject) {
            return mappings.map(subject, &cluster(), random()).into();
        }
        self.renamed.map(mappings, subject, cluster, random)
    }

    /// Whether it may publish that; if not, it and the log are told.
    pub fn allowed(&mut self, subject: &[u8], reply: &[u8], trace: Option<&Arc<Trace>>) -> bool {
        let permitted =
            self.rights.permissions.is_none() || self.rights.may_publish(&self.client, subject);
        if !permitted || self.is_reserved(subject) {
            if let Some(trace) = trace {
                let subject = String::from_utf8_lossy(subject);
                trace.refused(format!("Permissions Violation for Publish to {subject:?}"));
            }
            self.publish_violation(subject);
            return false;
        }
        if reserved_reply(reply) || !self.may_be_answered(subject, reply) {
            let text = String::from_utf8_lossy(reply);
            if let Some(trace) = trace {
                let why = format!("Permissions Violation for Publish with Reply of {text:?}");
                trace.refused(why);
            }
            tracing::error!("{} - Publish Violation - Reply {text:?}", self.client.label());
            self.send(|out| ErrText::ReplyViolation { reply }.put_line(out));
            return false;
        }
        true
    }

    /// Whether the server may send its answer to a request there. Stored messages
    /// come as answers too: else who may ask for them could write anywhere.
    pub fn may_be_answered(&self, subject: &[u8], reply: &[u8]) -> bool {
        let Some(permissions) = &self.rights.permissions else { return true };
        reply.is_empty()
            || !subject.starts_with(b"$JS.")
            || rights::may_answer(permissions, reply)
            || self.client.take_grant(reply, clock::now())
    }

    /// Whether nobody like it may publish there, whatever its permissions say.
    pub fn is_reserved(&self, subject: &[u8]) -> bool {
        // The system account matters for few subjects, and costs a look-up.
        reserved_publish(subject, true) || (reserved_publish(subject, false) && !self.is_system())
    }

    /// Refuses a publish to `subject`.
    pub fn publish_violation(&self, subject: &[u8]) {
        let text = String::from_utf8_lossy(subject);
        tracing::error!("{} - Publish Violation - Subject {text:?}", self.client.label());
        self.send(|out| ErrText::PublishViolation { subject }.put_line(out));
    }

    /// Whether it is bound to the system account.
    pub fn is_system(&self) -> bool {
        self.account.as_ref().is_some_and(|a| self.shard.server.is_system(a))
    }

    /// 503 to the requester, if it listens for the reply on this connection.
    fn no_responder(&self, subject: &[u8], reply: &[u8], account: &Arc<AccountState>) {
        let is_mine = |s: &&Arc<Subscription>| s.client().is_some_and(|c| c.cid == self.client.cid);
        let mine = self
            .shard
            .with_matches(account, reply, |found| found.plain.iter().find(is_mine).cloned());
        let taken = mine.as_ref().map_or(Take::No, |sub| sub.take());
        if let Some(sub) = mine.filter(|_| taken != Take::No) {
            self.send(|out| encode::no_responders(out, reply, &sub.sid, subject));
            if taken == Take::Last {
                self.shard.used_up(account, &sub, &self.client);
            }
        }
    }
}
