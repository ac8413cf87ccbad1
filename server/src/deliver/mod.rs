//! Getting one message to everybody who should have it.

use crate::account::AccountState;
use crate::client::Client;
use crate::exchange::via::Via;
use crate::jetstream::api::rights;
use crate::protocol_log;
use crate::shard::Shard;
use crate::stats::add;
use crate::subscription::{Subscription, Take, Target};
use crate::trace::HOP;
use crate::trace::event::{GATEWAY, ROUTE};
use crate::trace::record::Trace;
use gust_cluster::msg::{Gated, Msg};
use gust_cluster::plan::{self, Receivers};
use gust_edge::outbound::Pushed;
use gust_edge::reason::CloseReason;
use gust_interest::{LastMatch, MatchResult};
use gust_node::StreamCall;
use gust_wire::headers::Headers;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

mod message;
pub mod run;

pub use message::{Message, OwnedMessage};

/// Who published.
#[derive(Clone, Copy)]
pub enum Origin<'a> {
    /// A client connection.
    Client(&'a Arc<Client>),
    /// The server or JetStream.
    Server,
    /// Another server of the cluster, which has done all that is done once.
    Peer {
        /// Services of this server may answer it.
        is_request: bool,
        /// See [`rights::schedules_elsewhere`].
        schedules_elsewhere: bool,
        /// See [`is_nats`].
        is_nats: bool,
        /// Who gets it from there by another way.
        gated: Gated,
    },
}

impl Origin<'_> {
    /// Whether it is `client` itself, which wants no echo.
    #[inline]
    fn is_muted_for(self, client: &Client) -> bool {
        matches!(self, Origin::Client(from) if from.cid == client.cid && !client.echo.load(Relaxed))
    }
}

/// What [`Shard::with_matches`] found last, until the turn ends.
#[derive(Default)]
pub struct Matched {
    account: Option<Arc<AccountState>>,
    last: LastMatch<Arc<Subscription>>,
}

impl Matched {
    /// Lets go of account and subscriptions.
    pub fn clear(&mut self) {
        if self.account.take().is_some() {
            self.last.clear();
        }
    }
}

/// What happened to a message.
#[derive(Debug, Clone, Copy, Default)]
pub struct Delivered {
    /// Receivers that took it.
    pub receivers: usize,
    /// Highest fill of a receiver's queue that was seen, in bytes.
    pub fullest: usize,
}

/// Takes one message to those whom its plan names.
pub(crate) struct Hand<'a> {
    pub shard: &'a Shard,
    pub account: &'a Arc<AccountState>,
    pub m: &'a Message<'a>,
    pub origin: Origin<'a>,
    pub plain: &'a [Arc<Subscription>],
    pub sum: Delivered,
}

impl Hand<'_> {
    fn gated(&self) -> Gated {
        match self.origin {
            Origin::Peer { gated, .. } if self.m.via.is_none() => gated,
            _ if self.m.stays_here() => Gated::default(),
            _ => Subscription::gated(self.plain),
        }
    }
}

impl Receivers<Arc<Subscription>> for Hand<'_> {
    #[inline]
    fn here(&mut self, to: &Arc<Subscription>) -> bool {
        !to.is_behind(|| self.gated())
            && self.shard.deliver_to(self.account, to, self.m, self.origin, &mut self.sum)
    }

    fn prefers(&self, member: &Arc<Subscription>) -> bool {
        matches!(member.target, Target::Stream { call: StreamCall::Direct, .. })
    }

    fn distance(&self, to: &Arc<Subscription>) -> u64 {
        to.way().map_or(0, |way| way.link.distance())
    }

    fn reaches(&mut self, to: &Arc<Subscription>) -> bool {
        to.way().is_some_and(|way| way.is_open() && way.may_carry(self.m.to))
            && !self.m.stays_here()
    }

    fn there<'q>(
        &mut self,
        to: &Arc<Subscription>,
        plain: bool,
        queues: impl Iterator<Item = &'q [u8]> + Clone,
    ) {
        let (shard, m) = (self.shard, self.m);
        let Some(way) = to.way() else { return };
        // That server goes on with the trace, and delivers nothing if it is only to be told.
        let traced = m.trace.map(|trace| {
            let kind = if way.link.gateway.is_some() { GATEWAY } else { ROUTE };
            let hop = trace.sent(kind, way.link.rid, &way.server, self.hop());
            Headers::new(m.headers).set(HOP, hop.as_bytes())
        });
        let msg = Msg {
            account: 0,
            plain,
            is_request: is_request(m, self.origin),
            schedules_elsewhere: schedules_elsewhere(m, self.origin),
            is_nats: !m.headers.is_empty() && is_nats(m, self.origin),
            gated: self.gated(),
            leaf: m.leaf.map_or(&[], |from| from.origin),
            to: m.to,
            subject: m.subject,
            reply: m.reply,
            headers: traced.as_deref().unwrap_or(m.headers),
            payload: m.payload,
        };
        let (pushed, pending) = way.send(&msg, queues, m.owner, m.streamed);
        match pushed {
            Pushed::Queued => {}
            Pushed::MustFlush => shard.touch(way.link.clone()),
            Pushed::MayHold => shard.touch_held(way.link.clone()),
            Pushed::Overflow | Pushed::Closed => return,
        }
        self.sum.fullest = self.sum.fullest.max(pending);
        add(&shard.stats.out_route_msgs, 1);
        add(&shard.stats.out_route_bytes, (m.headers.len() + m.payload.len()) as u64);
        self.sum.receivers += 1;
    }
}

/// Whether somebody asks, and not only has answers sent here: who may choose where
/// those go (a reply subject, a deliver subject, a republished one) need not be
/// allowed to ask. Nor does a reply subject make a message of the server a request: flow
/// control and parts of a backup have one, and go where a client said.
pub fn is_request(m: &Message<'_>, origin: Origin<'_>) -> bool {
    let asks = match origin {
        Origin::Client(_) => !m.leaf.is_some_and(|from| from.is_delivery),
        Origin::Server => m.asks,
        // The server it came from has looked.
        Origin::Peer { is_request, .. } => is_request,
    };
    asks && !m.via.is_some_and(Via::is_answer)
}

/// Whether no MQTT stream of this account has a copy under this subject, although it may have the
/// headers of a device's message: it was passed on, republished, imported or mapped since.
pub fn is_nats(m: &Message<'_>, origin: Origin<'_>) -> bool {
    m.via.is_some()
        || match origin {
            Origin::Client(client) => !client.mqtt && m.leaf.is_none_or(|from| from.is_mapped),
            Origin::Server => true,
            Origin::Peer { is_request, is_nats, .. } => is_nats || !is_request,
        }
}

/// Acks, inbox replies and gets by key mostly use each subject once: caching them would only
/// push out what is worth keeping.
#[inline]
pub fn used_once(subject: &[u8]) -> bool {
    let prefixes = [&b"_INBOX."[..], b"$JS.ACK.", b"_R_.", b"$JS.API.DIRECT.GET."];
    matches!(subject.first(), Some(b'_' | b'$')) && prefixes.iter().any(|p| subject.starts_with(p))
}

/// Whether a message's schedule publishes where its sender may not.
pub fn schedules_elsewhere(m: &Message<'_>, origin: Origin<'_>) -> bool {
    match origin {
        Origin::Client(_) if m.leaf.is_some_and(|from| from.is_unstorable) => true,
        Origin::Client(client) => rights::schedules_elsewhere(client, m.headers),
        Origin::Server => false,
        // The server it came from has looked.
        Origin::Peer { schedules_elsewhere, .. } => schedules_elsewhere,
    }
}

/// A part of the server that has its own way with the messages of a subscription: a
/// service, or what takes them to another account.
pub trait Receiver: std::fmt::Debug + Send + Sync {
    /// Takes a message published in `account` and counts in `sum` who got it. False:
    /// nobody did.
    fn receive(
        &self,
        shard: &Shard,
        account: &Arc<AccountState>,
        m: &Message<'_>,
        origin: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool;

    /// As [`Receiver::receive`] for a message that is traced, which came to `sub`.
    fn receive_traced(
        &self,
        shard: &Shard,
        _trace: &Arc<Trace>,
        (account, _sub): (&Arc<AccountState>, &Subscription),
        m: &Message<'_>,
        origin: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool {
        self.receive(shard, account, m, origin, sum)
    }

    /// The MQTT client whose subscription this is.
    fn mqtt_client(&self) -> Option<&Arc<Client>> {
        None
    }

    /// What it takes in the place of a stream whose leader changes.
    fn gates(&self) -> Option<&StreamCall> {
        None
    }

    /// Whether the server itself answers.
    fn is_service(&self) -> bool {
        false
    }

    /// Whether other servers are told of `sub`, which leads here.
    fn is_announced(&self, _sub: &Subscription) -> bool {
        false
    }
}

impl Shard {
    /// Delivers `m` to all plain matches and to one member of each group, here and on the
    /// other servers.
    pub fn deliver(
        &self,
        account: &Arc<AccountState>,
        found: &MatchResult<Arc<Subscription>>,
        m: &Message<'_>,
        origin: Origin<'_>,
        only_queue: &[u8],
    ) -> Delivered {
        let sum = Delivered::default();
        let mut hand = Hand { shard: self, account, m, origin, plain: &found.plain, sum };
        if found.leafs.is_empty() {
            plan::deliver(found, only_queue, || self.rng.next(), &mut hand);
        } else {
            let all = only_queue.is_empty();
            hand.across(found, all, &|queue| all || queue == only_queue, false);
        }
        hand.sum
    }

    /// Delivers what another server sent: to `plain` matches here, and to one member here of
    /// each of `queues`.
    pub fn deliver_here<'q>(
        &self,
        account: &Arc<AccountState>,
        found: &MatchResult<Arc<Subscription>>,
        m: &Message<'_>,
        origin: Origin<'_>,
        plain: bool,
        queues: impl Iterator<Item = &'q [u8]> + Clone,
    ) {
        let sum = Delivered::default();
        let mut hand = Hand { shard: self, account, m, origin, plain: &found.plain, sum };
        if !found.leafs.is_empty() {
            return hand.across(found, plain, &|queue| queues.clone().any(|q| q == queue), true);
        }
        if plain {
            for sub in &found.plain {
                hand.here(sub);
            }
        }
        for queue in queues {
            plan::serve_queue(found, queue, self.rng.next(), &mut hand);
        }
    }

    /// Hands `m` to one subscription; false if it did not take it.
    #[inline]
    pub fn deliver_to(
        &self,
        account: &Arc<AccountState>,
        sub: &Arc<Subscription>,
        m: &Message<'_>,
        origin: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool {
        match m.trace {
            None => self.hand_over(account, sub, m, origin, sum),
            Some(trace) => {
                crate::trace::delivery::deliver(self, trace, account, sub, m, origin, sum)
            }
        }
    }

    /// As [`Shard::deliver_to`], not told to a trace.
    pub fn hand_over(
        &self,
        account: &Arc<AccountState>,
        sub: &Arc<Subscription>,
        m: &Message<'_>,
        origin: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool {
        // What another server sent is for those of whom it was told. The rest has been done
        // there.
        if matches!(origin, Origin::Peer { .. }) && m.via.is_none() && !sub.is_announced() {
            return false;
        }
        let took = match &sub.target {
            Target::Client(client) => {
                return self.deliver_to_client(account, sub, client, m, origin, sum);
            }
            Target::Stream { shard, group, call } => {
                self.deliver_to_stream(*shard, *group, call, m, account, origin)
            }
            Target::Channel(tx) => tx.try_send(m.to_owned_message()).is_ok(),
            Target::Receiver(to) => return to.receive(self, account, m, origin, sum),
            // Its plan names those, see `Hand`.
            Target::Route(_) | Target::Leaf(_) => false,
        };
        sum.receivers += usize::from(took);
        took
    }

    fn deliver_to_client(
        &self,
        account: &Arc<AccountState>,
        sub: &Arc<Subscription>,
        client: &Arc<Client>,
        m: &Message<'_>,
        origin: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool {
        if origin.is_muted_for(client) || !sub.filter.passes(m.subject) {
            return false;
        }
        let last = match sub.take() {
            Take::No => return false,
            Take::Yes => false,
            Take::Last => true,
        };
        let with_headers = !m.headers.is_empty() && client.headers.load(Relaxed);
        let headers = if with_headers { m.headers } else { &[] };
        let total = headers.len() + m.payload.len();
        let reply = (!m.reply.is_empty() || self.shows_blanks(account, origin)).then_some(m.reply);
        if protocol_log::is_on() {
            let mut line = Vec::new();
            m.put_header(&mut line, &sub.sid, reply, with_headers, total);
            protocol_log::delivered(&self.server, client, &line, headers, m.payload);
        }
        // Before the client can have the request, and answer it on another thread.
        if client.wants_grants() && !m.reply.is_empty() {
            client.grant(m.reply, crate::clock::now());
        }
        let pushed = client.out.push_message(
            |out| m.put_header(out, &sub.sid, reply, with_headers, total),
            headers,
            m.payload,
            m.owner,
            m.streamed,
        );
        if last {
            self.used_up(account, sub, client);
        }
        self.queued(account, client, pushed, 1, total, sum)
    }

    /// Where the reply is missing, events and answers of the system account show two blanks, as
    /// nats-server's do. Nothing else may: some clients take them for an empty reply.
    #[inline]
    fn shows_blanks(&self, account: &Arc<AccountState>, origin: Origin<'_>) -> bool {
        matches!(origin, Origin::Server) && self.server.is_system(account)
    }

    /// Does what follows when `messages` were pushed to `client`. False: it will not get them.
    #[inline]
    fn queued(
        &self,
        account: &Arc<AccountState>,
        client: &Arc<Client>,
        (pushed, pending): (Pushed, usize),
        messages: usize,
        bytes: usize,
        sum: &mut Delivered,
    ) -> bool {
        match pushed {
            Pushed::Queued => {}
            Pushed::MustFlush => self.touch(client.clone()),
            Pushed::MayHold => self.touch_held(client.clone()),
            Pushed::Overflow => {
                self.server.slow_consumer(account, client, CloseReason::SlowConsumerPendingBytes);
                return false;
            }
            Pushed::Closed => return false,
        }
        add(&self.stats.out_msgs, messages as u64);
        add(&self.stats.out_bytes, bytes as u64);
        sum.receivers += 1;
        sum.fullest = sum.fullest.max(pending);
        true
    }

    /// A subscription of `client` had the last message it asked for.
    pub fn used_up(
        &self,
        account: &Arc<AccountState>,
        sub: &Arc<Subscription>,
        client: &Arc<Client>,
    ) {
        if protocol_log::is_on() {
            protocol_log::unsubscribed(&self.server, client, &sub.sid);
        }
        self.server.unsubscribe(self, account, sub);
        client.ended.lock().push(sub.sid.clone());
    }

    /// Publishes as the server itself, looking the receivers up without the
    /// cache: for subjects that are used once, such as inboxes.
    pub fn publish(
        &self,
        account: &Arc<AccountState>,
        to: &[u8],
        m: &Message<'_>,
        queue: &[u8],
    ) -> Delivered {
        let m = Message { to, ..*m };
        self.with_matches(account, to, |found| {
            self.deliver(account, found, &m, Origin::Server, queue)
        })
    }

    /// Publishes a message that crossed into `account`, or whose subject is [used once](used_once).
    pub fn forward(
        &self,
        account: &Arc<AccountState>,
        m: &Message<'_>,
        origin: Origin<'_>,
    ) -> Delivered {
        self.with_matches(account, m.to, |found| self.deliver(account, found, m, origin, b""))
    }

    /// Runs `f` with the receivers of `subject`, which is not worth a place in a cache.
    #[inline]
    pub fn with_matches<T>(
        &self,
        account: &Arc<AccountState>,
        subject: &[u8],
        f: impl FnOnce(&MatchResult<Arc<Subscription>>) -> T,
    ) -> T {
        // Taken out, because `f` may publish as well.
        let mut matched = self.matched.take().unwrap_or_default();
        if !matched.account.as_ref().is_some_and(|last| Arc::ptr_eq(last, account)) {
            matched.clear();
            matched.account = Some(account.clone());
        }
        let result = f(matched.last.lookup(&account.interest, subject));
        self.matched.replace(Some(matched));
        result
    }
}
