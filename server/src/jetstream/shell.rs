//! Steps the streams of a shard: what they may look at, and doing what they want done.

use super::bindings::Bindings;
use super::cluster::{self, Cluster};
use super::{JetStream, copy, elections, recovery};
use crate::account::AccountState;
use crate::clock;
use crate::deliver::Message;
use crate::health::Cause;
use crate::server::Server;
use crate::shard::Shard;
use crate::shard::mailbox::Mail;
use crate::subscription::Target;
use gust_cluster::forward::GATES;
use gust_jetstream::config::taker::Taker;
use gust_jetstream::effect::Interest;
use gust_jetstream::registry::{AssetChange, count_of, server_of};
use gust_jetstream::stream::Facts;
use gust_node::assets::META_GROUP;
use gust_node::engine::{Engine, Input, Next};
use gust_node::io::{Account, Around, Output, Outputs, Submission, Tier, Told};
use gust_node::store::remove_deleted;
use gust_node::{Parcel, Room, StreamCall, StreamMail, Unused};
use gust_raft::Ticket;
use gust_raft::eraftpb::{self, MessageType};
use gust_storage::wal::Lsn;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::oneshot;

/// A stream of this server.
pub type Member = gust_node::Member<AccountState>;
/// What is around it, see [`gust_node::io::Io`].
pub type Io<'a> = gust_node::Io<'a, AccountState>;

/// Bytes that a shard holds back. More is refused, as when a stream is overloaded.
const HELD: usize = 32 << 20;

/// The streams of a shard.
#[derive(Default)]
pub struct Streams {
    engine: RefCell<Engine<AccountState>>,
    pub(super) outputs: RefCell<Outputs<AccountState>>,
    pub(super) bindings: RefCell<Bindings>,
    /// The engine was stepped since its last turn.
    has_input: Cell<bool>,
    /// The facts for file streams and for memory streams, looked up once for a run of messages.
    facts: [Cell<Option<Facts>>; 2],
    /// Messages that are [held back](Shard::hold_back) and their bytes, while that is so.
    held: RefCell<Option<(Vec<StreamMail>, usize)>>,
}

impl Streams {
    /// When the next timer of a stream is due, ns; `i64::MAX` = none.
    pub fn next_deadline(&self) -> i64 {
        self.engine.borrow().next_deadline()
    }

    /// Runs `f` with a stream, for who must not wait; `None` also while it is away, and of
    /// one that is [`Unused`].
    pub fn look<T>(&self, group: u64, f: impl FnOnce(&Member) -> T) -> Option<T> {
        self.engine.borrow().get(group).map(f)
    }

    /// Runs `f` with each that is not [`Unused`], and wakes none; `None`: it is away.
    pub fn each<T>(&self, f: impl Fn(&Member) -> T) -> Vec<(u64, Option<T>)> {
        self.engine.borrow().members().map(|(group, member)| (group, member.map(&f))).collect()
    }

    /// Whether all of them have taken in what came for them.
    pub fn have_settled(&self) -> bool {
        self.engine.borrow().has_settled()
    }

    /// See [`Engine::has_resigned`].
    pub fn have_resigned(&self) -> bool {
        self.engine.borrow().has_resigned()
    }

    /// Whether the stream of this group is there and [`Unused`].
    pub fn is_unused(&self, group: u64) -> bool {
        self.engine.borrow().is_unused(group)
    }
}

impl Account for AccountState {
    fn name(&self) -> &str {
        &self.name
    }
}

impl Interest for AccountState {
    fn has(&self, subject: &[u8]) -> bool {
        self.interest.read().has_interest(subject)
    }

    fn has_group(&self, subject: &[u8], queue: &[u8]) -> bool {
        let list = self.interest.read();
        if queue.is_empty() {
            // A stream that takes what is sent there is nobody who listens: two could
            // feed each other for ever.
            let stores = |call: &StreamCall| matches!(call, StreamCall::Publish);
            list.has_plain_interest(subject, |s| match &s.target {
                Target::Stream { call, .. } => !stores(call),
                _ => !s.closed.load(Relaxed),
            })
        } else {
            list.has_queue_interest(subject, queue)
        }
    }
}

impl Around<AccountState> for Shard {
    fn now(&self) -> i64 {
        clock::now()
    }

    fn random(&self) -> u64 {
        self.rng.next()
    }

    fn account(&self, name: &str) -> Arc<AccountState> {
        self.server.accounts.get_or_make(name)
    }

    fn facts(&self, _: &AccountState, memory: bool) -> Facts {
        let known = &self.streams.facts[usize::from(memory)];
        known.get().unwrap_or_else(|| {
            let facts = super::facts::facts(self, memory);
            known.set(Some(facts));
            facts
        })
    }

    fn facts_in(&self, account: &AccountState, memory: bool, tier: Tier) -> Facts {
        let account_full = account.jetstream.left(tier).is_some_and(|left| left <= 0);
        Facts { account_full, ..self.facts(account, memory) }
    }

    fn is_taken(&self, consumer: &[u8], taker: &Taker) -> bool {
        let js = self.server.jetstream.look();
        // Of a stream in another domain nothing is known here: it may only be cut off.
        js.as_ref().is_none_or(|js| {
            taker.domain != js.stores.domain || js.assets.is_taken(consumer, taker)
        })
    }

    fn room(&self) -> Room {
        self.server.jetstream.look().as_ref().map_or(Room::Ample, |js| js.limits.room())
    }

    fn is_stuck(&self) -> bool {
        self.server.jetstream.look().as_ref().is_some_and(|js| js.lane.state.is_stuck())
    }
}

/// Gives something to the streams of a shard, from anywhere.
pub fn send(server: &Server, shard: usize, input: Input<AccountState>) {
    server.shard(shard).send_one(Mail::Call(Box::new(move |s| s.input(input))));
}

/// Raft messages that came together, by shard. They go there as one piece of mail, so that
/// their entries share a turn and a sync.
#[derive(Default)]
pub struct RaftBatch(Vec<Vec<(u64, eraftpb::Message)>>);

impl RaftBatch {
    /// Adds a message for `group`.
    pub fn add(&mut self, server: &Server, group: u64, message: eraftpb::Message) {
        self.0.resize_with(server.shard_count(), Vec::new);
        let list = &mut self.0[shard_of(server, group)];
        if list.len() == 1 {
            // Messages are large: growing step by step would copy them again and again.
            list.reserve(32);
        }
        list.push((group, message));
    }

    /// Hands all of them to their shards.
    pub fn send(&mut self, server: &Server) {
        for (shard, messages) in self.0.iter_mut().enumerate().filter(|(_, m)| !m.is_empty()) {
            let messages = std::mem::take(messages).into_iter();
            let take = |s: &Shard| {
                s.step(|engine, io| {
                    messages.for_each(|(to, m)| engine.input(io, Input::Raft(to, m)))
                });
                s.execute();
                s.schedule();
            };
            server.shard(shard).send_one(Mail::Call(Box::new(take)));
        }
    }
}

/// Shard that owns a group: streams made one after the other go to one each.
pub fn shard_of(server: &Server, group: u64) -> usize {
    (count_of(group) % server.shard_count() as u64) as usize
}

/// Has a change of the registry logged. `then` follows when all of this server knows of it;
/// it is dropped if the change is not made, or only a restart can tell.
pub fn change(server: &Server, change: AssetChange, then: impl FnOnce() + Send + 'static) {
    send(server, shard_of(server, META_GROUP), Input::Change(change, Box::new(then)));
}

/// Begins or ends the time in which streams with one replica wait (`watch/probation.rs`).
pub fn set_probation(server: &Server, js: &JetStream, is_on: bool) {
    let Some(cluster) = &js.cluster else { return };
    for shard in 0..server.shard_count() {
        server.shard(shard).send_one(Mail::Call(Box::new(move |s| s.hold_back(is_on))));
    }
    cluster.admission.suspected.lock().take();
    cluster.admission.on_probation.store(is_on, Relaxed);
}

/// Hands a stream to its shard; says when it is ready for publishes.
pub fn serve(server: &Server, mut member: Member) -> oneshot::Receiver<()> {
    let (told, rx) = told();
    member.when_leading(told);
    send(server, shard_of(server, member.group_id()), Input::Add(Box::new(member)));
    rx
}

/// The same for a new one.
pub fn begin(server: &Server, unused: Unused<AccountState>) -> oneshot::Receiver<()> {
    let (told, rx) = told();
    send(server, shard_of(server, unused.group_id()), Input::Begin(unused, told));
    rx
}

/// Has a stream stop that was deleted and is in no log.
pub async fn end(server: &Server, group: u64) {
    let (told, rx) = told();
    send(server, shard_of(server, group), Input::Remove(group, told));
    let _ = rx.await;
}

fn told() -> (Told, oneshot::Receiver<()>) {
    let (tx, rx) = oneshot::channel();
    let told = Box::new(move || {
        let _ = tx.send(());
    });
    (told, rx)
}

/// Runs `f` where the stream of `group` lives; never if it is gone.
pub fn visit(
    server: &Server,
    group: u64,
    f: impl FnOnce(&mut Member, &mut Io<'_>) + Send + 'static,
) {
    send(server, shard_of(server, group), Input::Visit(group, Box::new(f)));
}

/// What streams of a shard handed to the log. Dropped, it is lost, and they are told.
struct Submitted {
    server: Arc<Server>,
    shard: usize,
    tickets: Vec<(u64, Ticket)>,
}

impl Submitted {
    /// It is durable, in a batch that ends at `lsn`.
    fn arrived(mut self, lsn: Lsn) {
        let tickets = std::mem::take(&mut self.tickets);
        send(&self.server, self.shard, Input::Durable(tickets, lsn));
    }
}

impl Drop for Submitted {
    fn drop(&mut self) {
        if !self.tickets.is_empty() {
            let tickets = std::mem::take(&mut self.tickets);
            send(&self.server, self.shard, Input::Lost(tickets));
        }
    }
}

impl Shard {
    /// Hands a message to its stream. What follows from it is done with this turn.
    #[inline]
    pub fn take_in(&self, mail: StreamMail) {
        if self.streams.held.borrow().is_some()
            && let Some(account) = self.account_if_alone(mail.group)
        {
            return self.hold(&account, mail);
        }
        self.step(|engine, io| engine.input(io, Input::Call(mail)));
        self.schedule();
    }

    /// The same for many.
    pub fn take_parcel(&self, parcel: Parcel) {
        if self.streams.held.borrow().is_some() {
            return parcel.unpack().for_each(|mail| self.take_in(mail));
        }
        self.step(|engine, io| engine.input(io, Input::Parcel(parcel)));
        self.schedule();
    }

    /// From now on messages for streams that only this server has wait, or those that did go on.
    pub fn hold_back(&self, is_on: bool) {
        let (held, _) = self.streams.held.replace(is_on.then(<_>::default)).unwrap_or_default();
        for (group, _) in self.streams.each(|_| ()) {
            if !is_on || self.account_if_alone(group).is_some() {
                self.input(Input::Visit(group, Box::new(move |m, io| m.suspend(io, is_on))));
            }
        }
        held.into_iter().for_each(|mail| self.take_in(mail));
    }

    #[cold]
    fn account_if_alone(&self, group: u64) -> Option<Arc<AccountState>> {
        let asset = self.server.jetstream.get()?.assets.get(group)?;
        self.server.accounts.get(&asset.account).filter(|_| asset.members.len() <= 1)
    }

    #[cold]
    fn hold(&self, account: &Arc<AccountState>, mail: StreamMail) {
        let is_suspected = self.server.jetstream.get().is_some_and(|js| js.suspicion().is_some());
        if !is_suspected
            && let Some((held, bytes)) =
                self.streams.held.borrow_mut().as_mut().filter(|h| h.1 < HELD)
        {
            *bytes += mail.size();
            return held.push(mail);
        }
        if !mail.reply.is_empty() {
            let status: &[u8] =
                if is_suspected { b"NATS/1.0 503\r\n\r\n" } else { gust_node::TOO_MANY };
            let refusal = Message::new(&mail.reply, b"", status, b"");
            self.publish(account, &mail.reply, &refusal, b"");
        }
    }

    /// Gives something to the streams here and does what follows from it.
    pub fn input(&self, mut input: Input<AccountState>) {
        if let Input::Add(member) = &mut input {
            // One that comes when JetStream is off goes nowhere.
            if self.server.jetstream.look().is_none() {
                return;
            }
            if self.streams.held.borrow().is_some()
                && self.account_if_alone(member.group_id()).is_some()
            {
                self.step(|_, io| member.suspend(io, true));
            }
        }
        self.step(|engine, io| engine.input(io, input));
        self.execute();
        self.schedule();
    }

    /// Runs the streams that have something to do. Whether they want another turn at once.
    pub fn run_streams(&self) -> bool {
        loop {
            let next = self.step(Engine::turn);
            self.streams.has_input.set(false);
            self.execute();
            match next {
                Next::Now => continue,
                Next::At(at) => self.timers.borrow().arm(at),
                Next::Again | Next::Idle => {}
            }
            return next == Next::Again || self.streams.has_input.get();
        }
    }

    /// The shard ends: every stream is checkpointed. Waits for the disk.
    pub fn close_streams(&self) {
        let js = self.server.jetstream.get();
        // Nothing is to be written into what took the place of a store that is gone.
        let is_gone = js.is_some_and(|js| !js.health.of(Cause::StoreGone).is_empty());
        self.step(if is_gone { Engine::leave } else { Engine::close });
        self.execute();
    }

    /// JetStream is turned off: no stream is left here.
    pub fn leave_streams(&self) {
        self.streams.held.take();
        self.step(Engine::leave);
        self.execute();
        self.schedule();
    }

    #[inline]
    fn step<T>(&self, f: impl FnOnce(&mut Engine<AccountState>, &mut Io<'_>) -> T) -> T {
        self.streams.has_input.set(true);
        let mut out = self.streams.outputs.borrow_mut();
        let mut io = Io { around: self, out: &mut out };
        f(&mut self.streams.engine.borrow_mut(), &mut io)
    }

    /// Does what the streams want done, in order.
    fn execute(&self) {
        loop {
            self.streams.facts.iter().for_each(|facts| facts.set(None));
            let next = self.streams.outputs.borrow_mut().take();
            match next {
                Some(output) => self.execute_one(output),
                None => return,
            }
        }
    }

    fn execute_one(&self, output: Output<AccountState>) {
        let (server, id) = (&self.server, self.id);
        match output {
            Output::Effects(effects) => self.execute_effects(effects),
            Output::Bind { account, group, all, parts } => {
                self.streams.bindings.borrow_mut().bind(self, &account, group, all, parts);
            }
            Output::Unbind { account, group } => {
                self.streams.bindings.borrow_mut().unbind(self, &account, group);
            }
            Output::Log(Submission { records, tickets }) => self.with_jetstream(|js| {
                let submitted = Submitted { server: server.clone(), shard: id, tickets };
                js.lane.write(records, Box::new(move |lsn| submitted.arrived(lsn)));
            }),
            Output::Job { group, job } => self.with_jetstream(|js| {
                let server = server.clone();
                let run = move || send(&server, id, Input::Done(group, job.run()));
                js.checkpointer.run(Box::new(run));
            }),
            Output::Give(group, input) => send(server, shard_of(server, group), input),
            Output::Recorded(why) => self.with_jetstream(|js| recovery::recorded(js, why)),
            Output::Away(trip) => {
                let server = server.clone();
                let run = move || Input::Back(Box::new(trip.run(clock::now())));
                aside(move || send(&server, id, run()));
            }
            Output::Discard(member) => aside(move || drop(member)),
            Output::Gone(group) => self.with_jetstream(|js| {
                js.lane.release(group);
                let (disk, assets) = (js.stores.disk.clone(), js.assets.clone());
                let remove = move || remove_deleted(&*disk, &assets, Some(group));
                js.checkpointer.run(Box::new(remove));
            }),
            Output::Batches(change) => {
                server.backlog.batches.fetch_add(change, Relaxed);
            }
            Output::Stored { account, memory, tier, change } => self.with_jetstream(|js| {
                account.jetstream.used.book(tier, change);
                let server = if memory { &js.limits.memory } else { &js.limits.storage };
                server.fetch_add(change, Relaxed);
            }),
            Output::Waits { account, change } => {
                server.backlog.book(&account.jetstream.waiting, change);
            }
            Output::Measured(tally) => self.with_jetstream(|js| js.tally.lock().merge(&tally)),
            Output::Tell(told) => told(),
            Output::Floor { group, lsn } => {
                self.with_jetstream(|js| js.lane.set_floor(group, lsn));
            }
            Output::Founded(group) => self.with_jetstream(|js| {
                if js.assets.decide(|r| r.is_founding(group)) {
                    change(server, AssetChange::Founded { group }, || {});
                }
            }),
            Output::GiveWay => self.with_jetstream(|js| js.lane.give_way()),
            Output::Untidy => self.with_jetstream(|js| js.limits.untidy.store(true, Relaxed)),
            others => self.execute_among_servers(others),
        }
    }

    /// What concerns a stream's replicas on other servers, and the registry.
    fn execute_among_servers(&self, output: Output<AccountState>) {
        let server = &self.server;
        match output {
            Output::Raft { to, group, message } => self.with_cluster(|c| {
                if message.msg_type() == MessageType::MsgReadIndex
                    && c.peer(server_of(to)).is_some_and(|peer| !peer.has_feature(GATES))
                {
                    return visit(server, group, |member, io| member.leave_reads_to_leader(io));
                }
                // Who is offered a copy gets nothing else until it is said that this failed,
                // and entries behind those that were dropped would be sent in vain.
                if !c.send(self, server_of(to), group, &message)
                    && matches!(
                        message.msg_type(),
                        MessageType::MsgSnapshot | MessageType::MsgAppend
                    )
                {
                    send(server, shard_of(server, group), Input::NotReached(group, to));
                }
            }),
            Output::BindReads { account, group, subjects } => {
                self.streams.bindings.borrow_mut().bind_reads(self, &account, group, subjects);
            }
            Output::Gate { account, group, term, gate } => {
                self.tell_gates(&account, group, term, gate)
            }
            Output::Forward { account, to, mail } => {
                self.forward_get(&account, server_of(to), &mail)
            }
            Output::Propose { to, data } => self.with_cluster(|c| c.propose(to, &data)),
            Output::Leads { group, replica } => {
                self.with_jetstream(|js| js.assets.set_leader(group, server_of(replica)));
                self.with_cluster(|c| c.set_led(group, replica > 0));
            }
            Output::Election(election) => {
                if let Some(js) = self.server.jetstream.get() {
                    elections::tell(self, &js, &election);
                }
            }
            Output::Copy { group, from, view } => {
                if let Some(js) = &*server.jetstream.look() {
                    copy::begin(server, js, group, server_of(from), view);
                }
            }
            Output::Copied { group, from } => {
                self.with_cluster(|c| c.copied(server_of(from), group));
            }
            Output::Welcome(to) => self.with_jetstream(|js| cluster::welcome(server, js, &to)),
            Output::Settled { group, members } => {
                change(server, AssetChange::Settled { group, members }, || {});
            }
            Output::Renew { group, member } => self.renew(group, member),
            Output::Missed { group, member } => {
                let is_aside = |js: &JetStream| js.assets.decide(|r| r.is_set_aside(group));
                if server.jetstream.look().as_ref().is_some_and(|js| is_aside(js)) {
                    self.renew(group, member);
                }
            }
            // The rest is done where it happens, and nobody observes the streams of a server.
            _ => {}
        }
    }

    /// Has a replica of this server made anew, unless that could store nothing either.
    fn renew(&self, group: u64, member: u64) {
        self.with_jetstream(|js| {
            if !js.lane.state.is_fenced() {
                change(&self.server, AssetChange::Renewed { group, member }, || {});
            }
        });
    }

    /// Runs `f` if JetStream is on; nothing of its store may be touched otherwise.
    fn with_jetstream(&self, f: impl FnOnce(&JetStream)) {
        if let Some(js) = &*self.server.jetstream.look() {
            f(js);
        }
    }

    fn with_cluster(&self, f: impl FnOnce(&Cluster)) {
        self.with_jetstream(|js| {
            js.cluster.as_ref().map(f);
        });
    }
}

/// Runs `f` on a thread that serves no clients.
pub(super) fn aside(f: impl FnOnce() + Send + 'static) {
    match tokio::runtime::Handle::try_current() {
        Ok(runtime) => drop(runtime.spawn_blocking(f)),
        // The shard has ended: nobody is left to wait.
        Err(_) => f(),
    }
}
