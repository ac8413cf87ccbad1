//! One origin of a mirror or a sourcing stream: asks for a consumer there, takes
//! its messages in order, keeps what the stream cannot store yet, and starts again
//! when something is missing (contract/jetstream.md §2.4). Leader only; pure like
//! everything here.
//!
//! # Nothing is lost between two streams
//! A work queue or interest stream gives its messages up when they are acknowledged.
//! Its consumer is a durable that is acknowledged by answers to flow control, and
//! [`Origin::answer`] is sent when everything before it is applied here. What the
//! stream refuses (it is full, a message is too large) waits in [`Origin::held`] and
//! keeps that answer back.

use super::Cx;
use super::consumers::mix;
use super::headers;
use crate::config::limits::{SOURCE_ACK_WAIT, SOURCE_HEARTBEAT};
use crate::config::taker::Taker;
use crate::config::{
    AckPolicy, ConsumerAction, ConsumerConfig, CreateConsumerRequest, DeliverPolicy, StreamSource,
};
use crate::consumer::AckSubject;
use crate::duration::{MILLISECOND, SECOND};
use crate::effect::{Effect, Nanos, Outgoing};
use crate::error::{self, ApiError};
use crate::json::{self, json_struct};
use crate::time::Time;
use bytes::{BufMut, Bytes, BytesMut};
use gust_storage::store::MAX_SEQ;
use gust_subject::Transform;
use std::collections::VecDeque;

/// Silence after which an origin counts as stalled: it sends a heartbeat a second.
const STALLED: Nanos = 4 * SECOND;
/// Silence after which a heartbeat is missing, so that the last lag may no longer be true.
const OVERDUE: Nanos = SOURCE_HEARTBEAT * 5 / 4;
/// How long an answer to the first request for a consumer is waited for.
const FIRST_ANSWER: Nanos = SECOND;
/// Pauses before asking again: both ends of a local source start together, so the
/// first ones are short.
const FIRST_RETRY: Nanos = 100 * MILLISECOND;
const LAST_RETRY: Nanos = 10 * SECOND;
/// How often an origin in another domain is looked for. A leafnode that lost its connection is
/// away for longer, so that no loss goes unnoticed.
const LOOK: Nanos = 400 * MILLISECOND;
/// Requests in vain before the log tells of it.
const SILENT_FAILS: u32 = 5;
/// Least time between two complaints in the log.
const LOG_PAUSE: Nanos = 60 * SECOND;
/// How often a refused message is tried again if nothing happens to the stream.
const REFUSED_RETRY: Nanos = SECOND;
/// After this time a refused message is read anew: it may be gone at its origin.
const REFUSED_REREAD: Nanos = 10 * SECOND;
/// Most bytes of messages that wait for one origin (and one message more); reading
/// goes on when they are stored.
const HELD_BYTES: usize = 4 << 20;

/// Where an origin stands.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Phase {
    /// Asks at this time.
    Waiting(Nanos),
    /// A consumer was asked for, or runs. Subscriptions: messages, answer.
    Running { data: u64, answer: Option<u64> },
}

/// A message of the origin that is not stored yet.
#[derive(Debug, Clone)]
pub(super) struct Held {
    pub msg: super::Inbound,
    /// Its sequence and time in the origin.
    pub seq: u64,
    pub ts: Nanos,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Origin {
    pub conf: StreamSource,
    /// [`StreamSource::index_name`], the source's name in headers and in the log.
    pub index: String,
    pub taker: Taker,
    transforms: Vec<Transform>,
    phase: Phase,
    /// Where its consumer delivers to.
    deliver: Bytes,
    fails: u32,
    /// When to look whether its domain can be reached; never if it is in this one.
    look_at: Nanos,
    /// It is on a nats-server before 2.14, which refuses `sourcing` as unknown.
    is_old: bool,
    /// When anything was last heard of it; 0 = never.
    heard: Nanos,
    /// Last sequence taken over from the origin.
    pub seq: u64,
    /// Tells the origin's lives apart, as it said itself; empty = unknown.
    pub identity: String,
    /// Last delivery: its number and its sequence in the origin.
    delivered: (u64, u64),
    /// What was received and is not stored yet, oldest first.
    held: VecDeque<Held>,
    held_bytes: usize,
    /// The origin's question whether everything so far arrived, not answered yet.
    flow: Bytes,
    retry_at: Nanos,
    /// When the refused message is read anew; set while the stream refuses one.
    refused: Option<Nanos>,
    lag: u64,
    pub error: Option<ApiError>,
    /// The error the log knows of.
    told: Option<u16>,
    /// The log hears of no other before.
    quiet_until: Nanos,
}

json_struct! {
    /// The part of a create answer that matters here.
    pub struct CreateAnswer("JSApiConsumerCreateResponse") {
        /// Why there is no consumer.
        error: Option<ApiError> = "error" omit,
        /// Messages it will deliver.
        num_pending: u64 = "num_pending",
    }
}

impl Origin {
    /// `seq` is the last sequence taken over from the life `identity` of the origin.
    pub fn new(conf: StreamSource, taker: Taker, (seq, identity): (u64, String), now: i64) -> Self {
        let compile = |t: &crate::config::SubjectTransform| {
            Transform::new(t.src.as_bytes(), t.dest.as_bytes()).ok()
        };
        Origin {
            index: conf.index_name(),
            transforms: conf.subject_transforms.iter().filter_map(compile).collect(),
            look_at: if conf.is_in_other_domain() { now } else { Nanos::MAX },
            conf,
            taker,
            phase: Phase::Waiting(now),
            deliver: Bytes::new(),
            fails: 0,
            is_old: false,
            heard: 0,
            seq,
            identity,
            delivered: (0, 0),
            held: VecDeque::new(),
            held_bytes: 0,
            flow: Bytes::new(),
            retry_at: 0,
            refused: None,
            lag: 0,
            error: None,
            told: None,
            quiet_until: 0,
        }
    }

    /// ns since it was last heard of, -1 = never.
    pub fn active(&self, now: Nanos) -> Nanos {
        if self.heard == 0 { -1 } else { now - self.heard }
    }

    /// The subject a message of the origin is stored under.
    pub fn map(&self, subject: &Bytes, random: u64) -> Bytes {
        let mapped = self.transforms.iter().find_map(|t| t.apply(subject, random));
        mapped.map_or_else(|| subject.clone(), Bytes::from)
    }

    /// Whether `id` is one of its subscriptions.
    pub fn owns(&self, id: u64) -> bool {
        matches!(self.phase, Phase::Running { data, answer } if data == id || answer == Some(id))
    }

    /// When [`Origin::on_timer`] has something to do, or what is held is to be tried
    /// again.
    pub fn deadline(&self) -> Nanos {
        let at = self.phase_ends().min(self.look_at);
        if self.held.is_empty() { at } else { at.min(self.retry_at) }
    }

    fn phase_ends(&self) -> Nanos {
        let patience = match self.phase {
            Phase::Waiting(at) => return at,
            Phase::Running { answer: Some(_), .. } => FIRST_ANSWER << self.fails.min(3),
            Phase::Running { .. } => STALLED,
        };
        self.heard.saturating_add(patience)
    }

    /// Does what is due: asks for a consumer, or notices the silence.
    pub fn on_timer(&mut self, ids: &mut u64, cx: &mut Cx<'_>) {
        if self.refused.is_some_and(|at| at <= cx.now) {
            // Its acknowledgement still waits, so it comes again.
            self.refused = Some(cx.now.saturating_add(REFUSED_REREAD));
            self.forget_held();
            self.stop(cx);
            self.phase = Phase::Waiting(cx.now);
        }
        if self.look_at <= cx.now {
            self.look(cx);
        }
        if self.phase_ends() > cx.now {
            return;
        }
        match self.phase {
            Phase::Waiting(_) => self.ask(ids, cx),
            Phase::Running { answer, .. } => {
                if answer.is_some() {
                    self.fail(error::cluster_not_avail(), self.fails >= SILENT_FAILS, cx);
                }
                self.restart(cx);
            }
        }
    }

    /// Asks nothing while no connection leads to its domain, and at once when one does again:
    /// pauses that have grown meanwhile would keep it waiting.
    fn look(&mut self, cx: &mut Cx<'_>) {
        self.look_at = cx.now + LOOK;
        let is_paused = self.phase == Phase::Waiting(Nanos::MAX);
        if is_paused || cx.interest.has(self.request_subject().as_bytes()) {
            return;
        }
        let api = self.api();
        let why = format!("nobody serves {api}: see the domain's name and its leafnode connection");
        let e = ApiError { description: why.into(), ..error::cluster_not_avail() };
        self.fail(e, self.error.is_some(), cx);
        self.stop(cx);
        // It may come back in another version.
        (self.is_old, self.fails, self.phase) = (false, 0, Phase::Waiting(self.look_at));
    }

    fn api(&self) -> &str {
        let api = self.conf.external.as_ref().map(|e| e.api.as_str()).unwrap_or_default();
        if api.is_empty() { "$JS.API" } else { api.trim_end_matches('.') }
    }

    /// Where it asks for its consumer.
    fn request_subject(&self) -> String {
        let (api, origin) = (self.api(), &self.conf.name);
        match &self.conf.consumer {
            Some(c) => format!("{api}.CONSUMER.RESET.{origin}.{}", c.name),
            None => format!("{api}.CONSUMER.CREATE.{origin}"),
        }
    }

    /// Ends the subscriptions and asks again after a pause that grows.
    fn restart(&mut self, cx: &mut Cx<'_>) {
        self.stop(cx);
        let pause = FIRST_RETRY.saturating_mul(1 << self.fails.min(16)).min(LAST_RETRY);
        self.fails += 1;
        self.phase = Phase::Waiting(cx.now + pause);
    }

    /// Ends the subscriptions.
    pub fn stop(&mut self, cx: &mut Cx<'_>) {
        if let Phase::Running { data, answer } = self.phase {
            cx.fx.push(Effect::Unsubscribe { id: data });
            cx.fx.extend(answer.map(|id| Effect::Unsubscribe { id }));
        }
        self.phase = Phase::Waiting(Nanos::MAX);
        self.flow = Bytes::new();
    }

    fn ask(&mut self, ids: &mut u64, cx: &mut Cx<'_>) {
        *ids += 2;
        let (data, answer) = (*ids - 1, *ids);
        let reply = Bytes::from(format!("_INBOX.{}", random_token(mix(cx.random, *ids + 1))));
        cx.fx.push(Effect::Subscribe { id: answer, subject: reply.clone() });
        let (deliver, payload) = match &self.conf.consumer {
            // A prepared durable goes back to what it has no ack for.
            Some(c) => (c.deliver_subject.clone(), Bytes::new()),
            None => {
                let deliver = self.deliver_subject(random_token(mix(cx.random, *ids)));
                let request = CreateConsumerRequest {
                    stream_name: self.conf.name.clone(),
                    config: self.consumer(deliver.clone()),
                    action: ConsumerAction::CreateOrUpdate,
                    pedantic: false,
                };
                (deliver, json::to_bytes(&request))
            }
        };
        self.deliver = deliver.into();
        let headers = match (self.taker.mirror, self.identity.as_str()) {
            // A mirror goes by the sequences alone.
            (true, _) => Bytes::new(),
            // A reset tells it only to those who name one.
            (_, "") if self.conf.consumer.is_none() => Bytes::new(),
            (false, id) => headers::add(b"", headers::name::IDENTITY, id.as_bytes()),
        };
        cx.fx.push(Effect::Request(Outgoing {
            to: self.request_subject().into(),
            subject: Bytes::new(),
            reply,
            headers,
            payload,
            queue: Bytes::new(),
        }));
        self.phase = Phase::Running { data, answer: Some(answer) };
        (self.heard, self.delivered) = (cx.now, (0, 0));
    }

    fn deliver_subject(&self, token: String) -> String {
        let kind = if self.taker.mirror { "M" } else { "S" };
        let prefix = self.conf.external.as_ref().map(|e| e.deliver.as_str()).unwrap_or_default();
        let prefix = if prefix.is_empty() { "$JS" } else { prefix.trim_end_matches('.') };
        format!("{prefix}.{kind}.{token}")
    }

    /// Last sequence received.
    fn last(&self) -> u64 {
        self.held.back().map_or(self.seq, |h| h.seq)
    }

    /// The consumer to read through: from what is missing on.
    fn consumer(&self, deliver_subject: String) -> ConsumerConfig {
        let mut c = ConsumerConfig {
            name: self.taker.consumer(&self.conf),
            deliver_subject,
            ack_policy: AckPolicy::None,
            ack_wait: SOURCE_ACK_WAIT,
            max_deliver: 1,
            flow_control: true,
            idle_heartbeat: SOURCE_HEARTBEAT,
            inactive_threshold: 10 * SECOND,
            direct: true,
            sourcing: true,
            metadata: self.taker.metadata(),
            ..ConsumerConfig::default()
        };
        if self.is_old {
            (c.name, c.sourcing) = (String::new(), false);
        }
        if self.last() > 0 {
            (c.deliver_policy, c.opt_start_seq) = (DeliverPolicy::ByStartSequence, self.last() + 1);
        } else if self.conf.opt_start_seq > 0 {
            (c.deliver_policy, c.opt_start_seq) =
                (DeliverPolicy::ByStartSequence, self.conf.opt_start_seq);
        } else if let Some(at) = self.conf.opt_start_time.filter(|t: &Time| !t.is_zero()) {
            (c.deliver_policy, c.opt_start_time) = (DeliverPolicy::ByStartTime, Some(at));
        }
        let transforms = &self.conf.subject_transforms;
        match transforms.as_slice() {
            [] => c.filter_subject = self.conf.filter_subject.clone(),
            [one] => c.filter_subject = one.src.clone(),
            many => c.filter_subjects = many.iter().map(|t| t.src.clone()).collect(),
        }
        c
    }

    /// A message to one of its subscriptions.
    pub fn inbound(&mut self, id: u64, msg: super::Inbound, cx: &mut Cx<'_>) {
        let Phase::Running { data, answer } = self.phase else { return };
        if answer == Some(id) {
            return self.on_answer(data, id, &msg.payload, &msg.headers, cx);
        }
        (self.heard, self.fails) = (cx.now, 0);
        if msg.payload.is_empty() && msg.headers.starts_with(b"NATS/1.0 100") {
            return self.on_control(&msg.reply, &msg.headers, cx);
        }
        let Some(ack) = AckSubject::parse(&msg.reply) else { return };
        if ack.deliveries > 1 || ack.stream_seq > MAX_SEQ {
            return;
        }
        if ack.consumer_seq != self.delivered.0 + 1 {
            return self.restart(cx);
        }
        self.delivered = (ack.consumer_seq, ack.stream_seq);
        self.lag = ack.pending;
        if ack.stream_seq <= self.last() {
            return;
        }
        let (seq, ts) = (ack.stream_seq, ack.timestamp);
        self.held_bytes += msg.size();
        self.held.push_back(Held { msg, seq, ts });
        if self.held_bytes > HELD_BYTES && self.held.len() > 1 {
            // Goes on in `taken`.
            self.stop(cx);
        }
    }

    /// Messages of the origin that are not stored here. While another domain cannot tell, that is
    /// at least 1: nobody is to take the copy for complete.
    pub fn lag(&self, now: Nanos) -> u64 {
        let tells = matches!(self.phase, Phase::Running { answer: None, .. })
            && self.active(now) <= OVERDUE;
        (self.lag + self.held.len() as u64).max((!tells && self.conf.is_in_other_domain()).into())
    }

    /// Whether messages wait to be stored.
    pub fn holds(&self) -> bool {
        !self.held.is_empty()
    }

    /// The oldest message that waits.
    pub fn next(&self) -> Option<&Held> {
        self.held.front()
    }

    /// The oldest message that waited is stored, or need not be.
    pub fn taken(&mut self, cx: &mut Cx<'_>) {
        let Some(h) = self.held.pop_front() else { return };
        self.held_bytes = self.held_bytes.saturating_sub(h.msg.size());
        self.seq = h.seq;
        self.refused = None;
        self.clear(cx);
        if self.held.is_empty() && self.phase == Phase::Waiting(Nanos::MAX) {
            self.phase = Phase::Waiting(cx.now);
        }
    }

    /// The oldest message that waits cannot be stored now; `None`: for a moment.
    pub fn refuse(&mut self, why: Option<ApiError>, cx: &mut Cx<'_>) {
        self.retry_at = cx.now + REFUSED_RETRY;
        if let Some(e) = why {
            let reread = *self.refused.get_or_insert(cx.now + REFUSED_REREAD);
            // A queue that is emptied while it is filled is full again and again.
            let lasts = reread - cx.now <= REFUSED_REREAD - REFUSED_RETRY;
            self.fail(e, lasts, cx);
        }
    }

    fn forget_held(&mut self) {
        self.held.clear();
        self.held_bytes = 0;
    }

    /// The origin was made anew: all it has is new.
    fn begin_anew(&mut self) {
        self.forget_held();
        (self.seq, self.identity) = (0, String::new());
    }

    fn on_answer(&mut self, data: u64, id: u64, payload: &[u8], block: &[u8], cx: &mut Cx<'_>) {
        cx.fx.push(Effect::Unsubscribe { id });
        self.phase = Phase::Running { data, answer: None };
        let answer: Result<CreateAnswer, _> = json::parse_lenient(payload);
        let e = match answer {
            // No responders: nobody serves that API now.
            _ if payload.is_empty() && !block.is_empty() => error::stream_not_found(),
            Ok(CreateAnswer { error: None, num_pending, .. }) => {
                let identity = headers::get(block, headers::name::IDENTITY).unwrap_or_default();
                let identity = String::from_utf8_lossy(identity).into_owned();
                let known = !self.identity.is_empty() && !identity.is_empty();
                if known && !self.taker.mirror && self.identity != identity {
                    self.begin_anew();
                }
                self.identity = identity;
                // Only now, so that no message comes before its stream is known.
                cx.fx.push(Effect::Subscribe { id: data, subject: self.deliver.clone() });
                (self.heard, self.lag) = (cx.now, num_pending);
                if self.refused.is_none() {
                    self.clear(cx);
                }
                return;
            }
            Ok(CreateAnswer { error: Some(e), .. }) => e,
            Err(e) => e.into(),
        };
        self.is_old |= e.is(error::code::INVALID_JSON);
        if e.is(error::code::CONSUMER_STREAM_IDENTITY_MISMATCH) {
            self.begin_anew();
        }
        self.fail(e, self.fails >= SILENT_FAILS, cx);
        self.restart(cx);
    }

    /// Heartbeats and flow control.
    fn on_control(&mut self, reply: &Bytes, block: &[u8], cx: &mut Cx<'_>) {
        if !reply.is_empty() {
            self.flow = reply.clone();
            return;
        }
        let last = headers::get(block, b"Nats-Last-Consumer").and_then(headers::number);
        if last.is_some_and(|n| n > 0 && n != self.delivered.0) {
            return self.restart(cx);
        }
        if self.held.is_empty() && self.refused.take().is_some() {
            // What was refused is gone at the origin.
            self.clear(cx);
        }
        if let Some(to) = headers::get(block, b"Nats-Consumer-Stalled").filter(|to| !to.is_empty())
        {
            self.flow = Bytes::copy_from_slice(to);
        }
    }

    /// The answer the origin waits for, if nothing is in its way: everything up to
    /// the last delivery is here. To be sent when that is durable.
    pub fn answer(&mut self) -> Option<Effect> {
        if self.flow.is_empty() || !self.held.is_empty() {
            return None;
        }
        let (consumer, stream) = self.delivered;
        let mut h = BytesMut::with_capacity(96);
        h.put_slice(headers::HEAD);
        headers::put_number(&mut h, b"Nats-Last-Consumer", consumer);
        headers::put_number(&mut h, b"Nats-Last-Stream", stream);
        h.put_slice(b"\r\n");
        Some(Effect::Publish(Outgoing {
            to: std::mem::take(&mut self.flow),
            subject: Bytes::new(),
            reply: Bytes::new(),
            headers: h.freeze(),
            payload: Bytes::new(),
            queue: Bytes::new(),
        }))
    }

    /// Shows why it stands still, and tells the log if `loud`: of each reason once, and
    /// not again and again.
    fn fail(&mut self, e: ApiError, loud: bool, cx: &mut Cx<'_>) {
        if loud && self.told != Some(e.err_code) && cx.now >= self.quiet_until {
            self.told = Some(e.err_code);
            self.quiet_until = cx.now + LOG_PAUSE;
            cx.fx.push(Effect::Origin { name: self.conf.name.clone(), error: Some(e.clone()) });
        }
        self.error = Some(e);
    }

    fn clear(&mut self, cx: &mut Cx<'_>) {
        self.error = None;
        if self.told.take().is_some() {
            cx.fx.push(Effect::Origin { name: self.conf.name.clone(), error: None });
        }
    }
}

/// Eight letters and digits.
pub(super) fn random_token(mut n: u64) -> String {
    const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let mut out = String::with_capacity(8);
    for _ in 0..8 {
        out.push(char::from(DIGITS[(n % 62) as usize]));
        n /= 62;
    }
    out
}
