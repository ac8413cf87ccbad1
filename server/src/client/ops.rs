//! Client operations other than publishing.

use super::Client;
use super::greeting::{Greeting, Later, info_line};
use super::session::{Session, Stop};
use crate::account::AccountState;
use crate::protocol_log;
use crate::shard::{Shard, room};
use crate::stats;
use crate::subscription::{FilterCell, Subscription, Target};
use bytes::Bytes;
use gust_account::texts::reserved_queue;
use gust_edge::reason::CloseReason;
use gust_wire::client::{ClientOp, ErrText, Limits, ParseError, Parsed, SubOp, parse};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

impl Session {
    /// Processes what is complete in `chunk`. Returns the bytes used and why it
    /// stopped before the end, if it did.
    pub fn process(&mut self, chunk: &Bytes) -> (usize, Option<Stop>) {
        let mut used = 0;
        let enough = room::work(&self.shard.stats) + self.shard.pace.enough();
        while used < chunk.len() {
            let limits = Limits {
                max_control_line: self.shard.server.options.load().limits.max_control_line as usize,
                max_payload: self.max_payload,
                headers: self.client.headers.load(Relaxed),
            };
            let mut account = self.account.clone();
            // One look at options and account covers the run of publishes that follows.
            loop {
                if used >= chunk.len() {
                    return (used, None);
                }
                if self.account.is_none()
                    && !parse::starts_connect(&chunk[used..])
                    && let Err(reason) = self.login_without_connect()
                {
                    return (used, Some(Stop::Close(reason)));
                }
                let (op, n) = match parse(&chunk[used..], &limits) {
                    Ok(Parsed::Op { op, consumed }) => (op, consumed),
                    Ok(Parsed::Incomplete { need }) => return (used, Some(Stop::Incomplete(need))),
                    Err(e) => {
                        return (used, Some(Stop::Close(self.parse_failed(&e, &chunk[used..]))));
                    }
                };
                used += n;
                if protocol_log::is_on() {
                    protocol_log::received(&self.shard.server, &self.client, &op);
                }
                if account.is_none() {
                    account.clone_from(&self.account);
                }
                let Some(account) = &account else {
                    if let Some(stop) = self.before_login(&op) {
                        return (used, Some(stop));
                    }
                    break;
                };
                match op {
                    ClientOp::Pub(p) => {
                        self.publish(&p, chunk, account);
                        if parse::starts_run(&chunk[used..], p.subject) {
                            let work = enough.saturating_sub(room::work(&self.shard.stats));
                            used += self.publish_run(&p, &chunk[used..], &limits, work, account);
                        }
                        if used < chunk.len() && room::work(&self.shard.stats) >= enough {
                            return (used, Some(Stop::Enough));
                        }
                    }
                    other => {
                        if let Some(stop) = self.control(&other, account) {
                            return (used, Some(stop));
                        }
                        if used < chunk.len() && room::work(&self.shard.stats) >= enough {
                            return (used, Some(Stop::Enough));
                        }
                        break;
                    }
                }
            }
        }
        (used, None)
    }

    /// Only CONNECT is allowed while a login is required.
    fn before_login(&mut self, op: &ClientOp<'_>) -> Option<Stop> {
        match op {
            ClientOp::Connect(json) => self.connect(json),
            _ => Some(Stop::Close(CloseReason::ProtocolViolation)),
        }
    }

    fn control(&mut self, op: &ClientOp<'_>, account: &Arc<AccountState>) -> Option<Stop> {
        if matches!(op, ClientOp::Connect(_) | ClientOp::Sub(_) | ClientOp::Unsub { .. }) {
            stats::add(&self.shard.stats.control, 1);
        }
        match op {
            ClientOp::Connect(json) => return self.connect(json),
            ClientOp::Ping => self.pinged(),
            ClientOp::Pong => self.ponged(),
            ClientOp::Sub(sub) => self.subscribe(account, sub),
            ClientOp::Unsub { sid, max } => self.unsubscribe(account, sid, *max),
            ClientOp::Ok | ClientOp::Info => {}
            ClientOp::Err(_) => return Some(Stop::Close(CloseReason::ParseError)),
            ClientOp::Pub(_) => {}
        }
        None
    }

    fn pinged(&mut self) {
        self.send(|out| out.extend_from_slice(b"PONG\r\n"));
        if !self.info_sent {
            self.info_sent = true;
            if self.protocol >= 1 {
                self.send_info();
            }
        }
    }

    /// Sends INFO again: after the first PONG and in lame duck.
    pub fn send_info(&self) {
        let later = Later {
            max_payload: self.max_payload,
            account: self.account.as_ref(),
            told_to_leave: self.told_to_leave,
        };
        let to = Greeting::new(&self.client, None);
        let line = info_line(&self.shard.server, &to, Some(&later));
        self.send(|out| out.extend_from_slice(&line));
    }

    /// Sends INFO because the cluster is not as it was.
    pub fn send_news(&self) {
        let line = info_line(&self.shard.server, &Greeting::new(&self.client, None), None);
        self.send(|out| out.extend_from_slice(&line));
    }

    fn parse_failed(&mut self, e: &ParseError, rest: &[u8]) -> CloseReason {
        tracing::error!("{} - {e}", self.client.label());
        let limit =
            matches!(e, ParseError::MaximumControlLine { .. } | ParseError::MaximumPayload { .. });
        if matches!(e, ParseError::MaximumPayload { .. }) {
            self.trace_too_large(rest);
        }
        // With WebSocket, what cannot be parsed ends without a word.
        if !limit && self.client.websocket.is_some() {
            return CloseReason::ParseError;
        }
        if let Some(text) = e.err_text() {
            self.send(|out| text.put_line(out));
        }
        match e {
            ParseError::MaximumControlLine { .. } => CloseReason::MaxControlLineExceeded,
            ParseError::MaximumPayload { .. } => CloseReason::MaxPayloadExceeded,
            _ => CloseReason::ProtocolViolation,
        }
    }

    fn subscribe(&mut self, account: &Arc<AccountState>, op: &SubOp<'_>) {
        let SubOp { subject, queue, sid } = *op;
        self.forget_ended();
        if let Err(text) = self.may_subscribe(subject, queue) {
            self.send(|out| text.put_line(out));
            return;
        }
        if self.subs.contains_key(sid) {
            self.ok();
            return;
        }
        if !gust_subject::valid_subscribe(subject) {
            self.send(|out| ErrText::InvalidSubject.put_line(out));
            return;
        }
        let filter =
            self.rights.permissions.as_ref().and_then(|p| p.delivery_filter(subject, queue));
        let sub = Arc::new(Subscription {
            subject: subject.into(),
            queue: queue.into(),
            sid: sid.into(),
            id: self.shard.server.next_sub_id(),
            target: Target::Client(self.client.clone()),
            max: AtomicU64::new(0),
            delivered: AtomicU64::new(0),
            closed: AtomicBool::new(false),
            filter: FilterCell::new(filter),
        });
        self.subs.insert(sub.sid.clone(), sub.clone());
        self.client.subs.store(self.subs.len() as u32, Relaxed);
        self.shard.server.subscribe(&self.shard, account, &sub);
        self.ok();
    }

    /// In the order of nats-server: what is denied is not looked at further.
    fn may_subscribe<'a>(&self, subject: &'a [u8], queue: &'a [u8]) -> Result<(), ErrText<'a>> {
        let permissions = self.rights.permissions.as_ref();
        if reserved_queue(queue) || permissions.is_some_and(|p| !p.can_subscribe(subject, queue)) {
            tracing::error!(
                "{} - Subscription Violation - Subject \"{}\"",
                self.client.label(),
                String::from_utf8_lossy(subject)
            );
            return Err(ErrText::SubscriptionViolation { subject, queue });
        }
        let max_tokens = self.shard.server.options.load().limits.max_sub_tokens as usize;
        if max_tokens > 0 && subject.split(|b| *b == b'.').count() > max_tokens {
            return Err(ErrText::TooManyTokens { subject });
        }
        if self.subs.len() >= self.max_subs {
            return Err(ErrText::MaximumSubscriptions);
        }
        Ok(())
    }

    fn unsubscribe(&mut self, account: &Arc<AccountState>, sid: &[u8], max: Option<u64>) {
        self.forget_ended();
        if let Some(sub) = self.subs.get(sid) {
            let max = max.unwrap_or(0);
            if max == 0 || sub.end_after(max) {
                let sub = sub.clone();
                self.subs.remove(sid);
                self.client.subs.store(self.subs.len() as u32, Relaxed);
                self.drop_subscription(account, &sub);
            }
        }
        self.ok();
    }

    fn ok(&self) {
        if self.verbose {
            self.send(|out| out.extend_from_slice(b"+OK\r\n"));
        }
    }

    /// Drops subscriptions that reached their maximum on some shard.
    pub fn forget_ended(&mut self) {
        let ended = std::mem::take(&mut *self.client.ended.lock());
        for sid in ended {
            if self.subs.get(&sid).is_some_and(|s| s.closed.load(Relaxed)) {
                self.subs.remove(&sid);
            }
        }
        self.client.subs.store(self.subs.len() as u32, Relaxed);
    }

    /// Takes all subscriptions, on close and on a second CONNECT: none gets a message from
    /// here on. They are still in the way of others before [`Leaving::run`] has ended.
    pub fn drop_subscriptions(&mut self) -> Leaving {
        self.forget_ended();
        let subs: Vec<_> = std::mem::take(&mut self.subs).into_values().collect();
        subs.iter().for_each(|sub| sub.closed.store(true, Relaxed));
        self.client.subs.store(0, Relaxed);
        let (shard, client) = (self.shard.clone(), self.client.clone());
        Leaving { shard, client, account: self.account.clone(), subs }
    }

    fn drop_subscription(&self, account: &Arc<AccountState>, sub: &Arc<Subscription>) {
        drop_subscription(&self.shard, &self.client, account, sub);
    }
}

fn drop_subscription(
    shard: &Shard,
    client: &Client,
    account: &Arc<AccountState>,
    sub: &Arc<Subscription>,
) {
    if protocol_log::is_on() {
        protocol_log::unsubscribed(&shard.server, client, &sub.sid);
    }
    shard.server.unsubscribe(shard, account, sub);
}

/// So many subscriptions end in one go: less than a millisecond.
const STEP: usize = 512;

/// Subscriptions of one client that end together.
pub struct Leaving {
    shard: Rc<Shard>,
    client: Arc<Client>,
    account: Option<Arc<AccountState>>,
    subs: Vec<Arc<Subscription>>,
}

impl Leaving {
    /// Removes them. There may be hundreds of thousands: everybody else has their turns
    /// meanwhile.
    pub async fn run(mut self) {
        let Some(account) = self.account.take() else { return };
        // Each leafnode connection of the account is told of each.
        let step = STEP.div_ceil(1 + account.leafnodes.load(Relaxed) as usize / 8);
        loop {
            let rest = self.subs.len().saturating_sub(step);
            for sub in self.subs.drain(rest..) {
                drop_subscription(&self.shard, &self.client, &account, &sub);
            }
            if rest == 0 {
                return;
            }
            self.shard.others_first().await;
        }
    }
}
