//! Where messages wait while the leader of their stream hands over (`member/hand_over.rs` in
//! gust-node): on the server of the client that sent them, which alone knows their order.
//!
//! A gate is a subscription to the stream's subjects that no other server is told of. A message
//! that matches it still goes to all other subscribers, but to the stream only through the gate
//! ([`gust_cluster::msg::Gated`]). All that is said of gates takes the account's way, and so has
//! its place among the messages and the interest.
//!
//! A hub sends its messages to each server that wants them, so no gate can keep those. The leader
//! withdraws the stream's subjects from its hubs first, and takes what is on its way until they know.
//!
//! Limits: what waits counts in the [backlog](super::backlog); after [`PATIENCE`] it goes to who
//! is thought to lead, or is answered with 503.

use super::api::refuse;
use super::shell::{self, Io, Member};
use crate::account::AccountState;
use crate::deliver::{Delivered, Hand, Message, Origin, OwnedMessage, Receiver};
use crate::leafnode::link::Link;
use crate::route::link::Way;
use crate::route::traffic;
use crate::server::Server;
use crate::shard::Shard;
use crate::shard::mailbox::Mail;
use crate::subscription::{Subscription, Target};
use bytes::Bytes;
use gust_cluster::forward::{Call, Forward, GATES};
use gust_cluster::plan::Receivers;
use gust_interest::MatchResult;
use gust_leafnode::Role;
use gust_node::call::NO_RESPONDERS;
use gust_node::engine::Input;
use gust_node::subjects::DIRECT_GROUP;
use gust_node::{StreamCall, StreamMail, io};
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Longer than a hand-over that fails at each step.
const PATIENCE: Duration = Duration::from_secs(8);

/// How long hubs are waited for: less than the leader waits for gates.
const HUBS: Duration = Duration::from_secs(2);

/// Most groups in [`Opened`]. Full: it begins anew, for only the last seconds matter.
const MAX_OPENED: usize = 1 << 16;

type Subjects = Vec<(Box<[u8]>, StreamCall)>;

/// The gates that are closed, by group.
#[derive(Default)]
struct Gates(Mutex<HashMap<u64, Closed>>);

/// The latest terms in which gates were opened, by group. A server that was slow may hear that
/// before it is asked to close one: they come from different servers.
#[derive(Default)]
struct Opened(Mutex<HashMap<u64, u64>>);

struct Closed {
    /// The term whose leader asked for it.
    term: u64,
    gate: Arc<Mutex<Gate>>,
    subs: Vec<Arc<Subscription>>,
    /// Those of the stream that hubs take for ended.
    hidden: Vec<Arc<Subscription>>,
}

impl Closed {
    /// Has hubs send no more publishes for the stream `group` here; says when their last have come.
    fn stop_hubs(&mut self, account: &AccountState, group: u64) -> Vec<oneshot::Receiver<()>> {
        let mut leafs = account.leafs.lock();
        let Some(leafs) = &mut *leafs else { return Vec::new() };
        let stores = |sub: &Arc<Subscription>| match &sub.target {
            Target::Stream { group: of, call, .. } => *of == group && *call == StreamCall::Publish,
            _ => false,
        };
        for entrance in &self.subs {
            let mut found = MatchResult::default();
            account.interest.read().matches(&entrance.subject, &mut found);
            for sub in found.plain.iter().filter(|sub| stores(sub)) {
                leafs.hide(sub);
                self.hidden.push(sub.clone());
            }
        }
        let hubs = leafs.told.listeners().filter(|link| link.view.role == Role::Spoke);
        let sends = |link: &&Arc<Link>| {
            self.hidden.iter().any(|sub| link.border.announces(&sub.subject, b""))
        };
        hubs.filter(sends).map(|link| link.round_trip()).collect()
    }
}

#[derive(Debug)]
enum Gate {
    Closed(Vec<StreamMail>),
    /// For messages that found the subscription just before it went; `None`: nobody leads.
    Open(Option<Leader>),
}

/// Where a stream is led.
#[derive(Debug, Clone)]
enum Leader {
    Here,
    There(Arc<Way>),
}

/// Whether no message waits on this server.
pub fn are_open(server: &Server) -> bool {
    server.extensions.get::<Gates>().0.lock().is_empty()
}

/// One subject of a gate.
#[derive(Debug)]
struct Entrance {
    group: u64,
    call: StreamCall,
    gate: Arc<Mutex<Gate>>,
}

impl Receiver for Entrance {
    fn receive(
        &self,
        shard: &Shard,
        account: &Arc<AccountState>,
        m: &Message<'_>,
        origin: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool {
        // A traced message of another server comes here without the usual look at its origin.
        let is_foreign = matches!(origin, Origin::Peer { .. }) && m.via.is_none();
        let (group, call) = (self.group, self.call.clone());
        // A hub sends to each server, and all their gates would pass it on.
        if is_foreign || m.stays_here() || m.trace.is_some_and(|trace| trace.only) {
            return false;
        }
        if call != StreamCall::Publish && !shard.server.backlog.admits(account, &call) {
            return false;
        }
        sum.receivers += 1;
        if call == StreamCall::Publish
            && let Some(why) = shard.refusal(account, group, m, origin)
        {
            refuse(shard, account, m.reply, &why);
            return true;
        }
        let OwnedMessage { subject, reply, headers, payload } = m.to_owned_message();
        let mail = StreamMail { group, call, subject, reply, headers, payload, telling: None };
        let left = match &mut *self.gate.lock() {
            Gate::Closed(waiting) => {
                shard.server.backlog.book(&account.jetstream.waiting, mail.size() as i64);
                waiting.push(mail);
                None
            }
            Gate::Open(leader) => pass(&shard.server, leader.as_ref(), mail),
        };
        left.iter().for_each(|mail| shard.turn_away(account, mail));
        true
    }

    fn gates(&self) -> Option<&StreamCall> {
        Some(&self.call)
    }
}

/// Sends a message to its stream at once; gives it back if there is no way.
fn pass(server: &Server, leader: Option<&Leader>, mail: StreamMail) -> Option<StreamMail> {
    match leader {
        Some(Leader::Here) => {
            shell::visit(server, mail.group, |member, io| member.take_forwarded(io, mail));
            None
        }
        Some(Leader::There(way)) => {
            let (call, tag) = named(&mail.call);
            let StreamMail { subject, reply, headers, payload, .. } = &mail;
            let call =
                Forward { tag, subject, reply, headers, payload, ..word(call, mail.group, 0) };
            if !call.fits() || !way.is_open() {
                return Some(mail);
            }
            way.forward(&call);
            None
        }
        None => Some(mail),
    }
}

/// Tells the leader that a gate is closed, when the last shard has let go of it: none of them is
/// then in the middle of a message that did not see the gate.
struct Fence {
    server: Arc<Server>,
    leader: Leader,
    answer: Forward<'static>,
}

impl Drop for Fence {
    fn drop(&mut self) {
        let Forward { group, term, ticket, .. } = self.answer;
        match &self.leader {
            Leader::Here => shell::visit(&self.server, group, move |m, _| m.fenced(term, ticket)),
            Leader::There(way) => way.forward(&self.answer),
        }
    }
}

impl Shard {
    /// Does what the leader of a stream here asks of all servers.
    pub(super) fn tell_gates(
        &self,
        account: &Arc<AccountState>,
        group: u64,
        term: u64,
        gate: io::Gate,
    ) {
        let mut peers = self.server.routes.peers();
        let all_can = peers.iter().all(|peer| peer.has_feature(GATES));
        let closes = matches!(gate, io::Gate::Close(_));
        peers.retain(|peer| peer.has_feature(GATES) && !(closes && peer.is_silent()));
        let ways = peers.iter().filter_map(|peer| traffic::way(&self.server, peer, account));
        let ways: Vec<Arc<Way>> = ways.collect();
        match gate {
            io::Gate::Open => {
                ways.iter().for_each(|way| way.forward(&word(Call::Open, group, term)));
                self.open_gate(account, group, term, Some(Leader::Here));
            }
            // An older server may lead next, and would not open them.
            io::Gate::Close(_) if !all_can => {
                self.visit_in_order(group, move |m, _| m.fenced(term, 1))
            }
            io::Gate::Close(subjects) => {
                let (ticket, payload) = (ways.len() as u64 + 1, &encode(&subjects));
                let close = Forward { ticket, payload, ..word(Call::Close, group, term) };
                ways.iter().for_each(|way| way.forward(&close));
                self.close_gate(account, &close, subjects, Leader::Here);
            }
        }
    }

    /// Takes what the server at the end of `way` says of a stream. `None`: it is malformed.
    pub fn take_call(
        &self,
        account: &Arc<AccountState>,
        way: Arc<Way>,
        f: &Forward<'_>,
    ) -> Option<()> {
        let Forward { group, term, ticket, .. } = *f;
        match f.call {
            Call::Close => self.close_gate(account, f, decode(f.payload)?, Leader::There(way)),
            Call::Fenced => self.visit_in_order(group, move |m, _| m.fenced(term, ticket)),
            Call::Open => self.open_gate(account, group, term, Some(Leader::There(way))),
            call => {
                let call = meant(call, f.tag)?;
                let [subject, reply, headers, payload] =
                    [f.subject, f.reply, f.headers, f.payload].map(Bytes::copy_from_slice);
                let mail =
                    StreamMail { group, call, subject, reply, headers, payload, telling: None };
                self.visit_in_order(group, |m, io| m.take_forwarded(io, mail));
            }
        }
        Some(())
    }

    /// Has the server `to` answer a direct get, as the member of a queue group that it is.
    pub(super) fn forward_get(&self, account: &Arc<AccountState>, to: u64, mail: &StreamMail) {
        let peer = self.server.jetstream.get().and_then(|js| js.cluster.as_ref()?.peer(to));
        let way = peer.and_then(|peer| traffic::way(&self.server, &peer, account));
        let Some(way) = way.filter(|way| way.is_open()) else {
            return self.turn_away(account, mail);
        };
        let m = Message::request(&mail.subject, &mail.reply, &mail.headers, &mail.payload);
        let to = Arc::new(Subscription::to_server(0, way));
        let (origin, sum) = (Origin::Server, Delivered::default());
        let mut hand = Hand { shard: self, account, m: &m, origin, plain: &[], sum };
        hand.there(&to, false, [DIRECT_GROUP.as_bytes()].into_iter());
    }

    fn way_to(&self, account: &Arc<AccountState>, server: u64) -> Option<Leader> {
        let js = self.server.jetstream.get()?;
        if server == js.assets.replica() {
            return Some(Leader::Here);
        }
        let peer = js.cluster.as_ref()?.peer(server).filter(|peer| peer.has_feature(GATES))?;
        traffic::way(&self.server, &peer, account).map(Leader::There)
    }

    /// Visits a stream behind the messages that this shard has for it.
    fn visit_in_order(
        &self,
        group: u64,
        f: impl FnOnce(&mut Member, &mut Io<'_>) + Send + 'static,
    ) {
        let visit = move |shard: &Shard| shard.input(Input::Visit(group, Box::new(f)));
        self.mail(shell::shard_of(&self.server, group), Mail::Call(Box::new(visit)));
    }

    fn close_gate(
        &self,
        account: &Arc<AccountState>,
        asked: &Forward<'_>,
        subjects: Subjects,
        leader: Leader,
    ) {
        let (server, Forward { group, term, ticket, .. }) = (&self.server, *asked);
        let close = || {
            let gate = Arc::new(Mutex::new(Gate::Closed(Vec::new())));
            let subscribe = |(subject, call)| {
                let to = Target::Receiver(Box::new(Entrance { group, call, gate: gate.clone() }));
                let sub = Arc::new(Subscription::new(subject, server.next_sub_id(), to));
                account.listen(&sub);
                sub
            };
            Closed {
                term,
                subs: subjects.into_iter().map(subscribe).collect(),
                gate,
                hidden: Vec::new(),
            }
        };
        let mut gates = server.extensions.get::<Gates>().0.lock();
        if server.extensions.get::<Opened>().0.lock().get(&group).is_some_and(|at| *at > term) {
            return;
        }
        let closed = gates.entry(group).or_insert_with(close);
        closed.term = closed.term.max(term);
        let hubs = closed.stop_hubs(account, group);
        drop(gates);
        let answer = Forward { ticket, ..word(Call::Fenced, group, term) };
        let fence = Arc::new(Fence { server: server.clone(), leader, answer });
        let (Some(shard), account) = (self.this(), account.clone()) else { return };
        tokio::task::spawn_local(async move {
            let end = tokio::time::Instant::now() + HUBS;
            for hub in hubs {
                let _ = tokio::time::timeout_at(end, hub).await;
            }
            shard.pass_around(fence);
            tokio::time::sleep(PATIENCE).await;
            let leader = shard.server.jetstream.get().and_then(|js| {
                let home = js.assets.home_of(group, &js.assets.get(group)?.members, &js.there());
                shard.way_to(&account, home)
            });
            shard.open_gate(&account, group, term.saturating_add(1), leader);
        });
    }

    fn pass_around(&self, fence: Arc<Fence>) {
        for shard in 0..self.server.shard_count() {
            // By way of the stream's shard: behind what each of them has for a leader here.
            let (fence, to) = (fence.clone(), shell::shard_of(&self.server, fence.answer.group));
            let pass_on = move |s: &Shard| s.mail(to, Mail::Call(Box::new(|_| drop(fence))));
            self.mail(shard, Mail::Call(Box::new(pass_on)));
        }
    }

    /// Opens the gate of `group` if it was closed before `term`.
    fn open_gate(
        &self,
        account: &Arc<AccountState>,
        group: u64,
        term: u64,
        leader: Option<Leader>,
    ) {
        // Locked to the end: a message must not find the next gate beside this one.
        let mut gates = self.server.extensions.get::<Gates>().0.lock();
        let mut opened = self.server.extensions.get::<Opened>().0.lock();
        if opened.len() >= MAX_OPENED {
            opened.clear();
        }
        opened.entry(group).and_modify(|at| *at = term.max(*at)).or_insert(term);
        drop(opened);
        let Some(closed) = gates.get(&group).filter(|closed| closed.term < term) else { return };
        let mut gate = closed.gate.lock();
        let mut left = Vec::new();
        if let Gate::Closed(waiting) = std::mem::replace(&mut *gate, Gate::Open(leader.clone())) {
            for mail in waiting {
                self.server.backlog.book(&account.jetstream.waiting, -(mail.size() as i64));
                left.extend(pass(&self.server, leader.as_ref(), mail));
            }
        }
        drop(gate);
        for sub in &closed.subs {
            account.unlisten(sub);
        }
        if let Some(leafs) = &mut *account.leafs.lock() {
            closed.hidden.iter().for_each(|sub| leafs.show(sub));
        }
        gates.remove(&group);
        drop(gates);
        left.iter().for_each(|mail| self.turn_away(account, mail));
    }

    fn turn_away(&self, account: &Arc<AccountState>, mail: &StreamMail) {
        if !mail.reply.is_empty() {
            let answer = Message::new(&mail.reply, b"", NO_RESPONDERS, b"");
            self.publish(account, &mail.reply, &answer, b"");
        }
    }
}

/// A call that carries no message.
fn word(call: Call, group: u64, term: u64) -> Forward<'static> {
    let [tag, subject, reply, client, headers, payload] = [&b""[..]; 6];
    let (account, ticket, returned) = (None, 0, false);
    Forward {
        account,
        group,
        term,
        ticket,
        call,
        returned,
        tag,
        subject,
        reply,
        client,
        headers,
        payload,
    }
}

/// A call as servers name it, with its consumer.
fn named(call: &StreamCall) -> (Call, &[u8]) {
    match call {
        StreamCall::Pull(consumer) => (Call::Pull, consumer.as_bytes()),
        StreamCall::Flow(consumer) => (Call::Flow, consumer.as_bytes()),
        StreamCall::Ack => (Call::Ack, b""),
        StreamCall::Direct => (Call::Direct, b""),
        // What a stream subscribes to itself has no gate.
        StreamCall::Publish | StreamCall::Inbound(_) => (Call::Publish, b""),
    }
}

fn meant(call: Call, consumer: &[u8]) -> Option<StreamCall> {
    let consumer = || std::str::from_utf8(consumer).ok().map(Arc::from);
    match call {
        Call::Publish => Some(StreamCall::Publish),
        Call::Pull => consumer().map(StreamCall::Pull),
        Call::Flow => consumer().map(StreamCall::Flow),
        Call::Ack => Some(StreamCall::Ack),
        Call::Direct => Some(StreamCall::Direct),
        _ => None,
    }
}

/// As JSON: the number of the call, the consumer and the subject of each.
fn encode(subjects: &Subjects) -> Vec<u8> {
    let all = subjects.iter().map(|(subject, call)| {
        let (call, consumer) = named(call);
        (call as u8, String::from_utf8_lossy(consumer), String::from_utf8_lossy(subject))
    });
    serde_json::to_vec(&all.collect::<Vec<_>>()).unwrap_or_default()
}

fn decode(payload: &[u8]) -> Option<Subjects> {
    let all: Vec<(usize, String, String)> = serde_json::from_slice(payload).ok()?;
    let one = |(call, consumer, subject): (usize, String, String)| {
        Some((subject.into_bytes().into(), meant(*Call::ALL.get(call)?, consumer.as_bytes())?))
    };
    all.into_iter().map(one).collect()
}
