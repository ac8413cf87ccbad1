//! The shell of a simulated node: what threads, mailboxes and sockets are in the server
//! is a list here. Each method is one step; their order belongs to the scheduler.

use super::config::ACCOUNT;
use super::request::Request;
use super::rng::Rng;
use bytes::Bytes;
use gust_jetstream::config::StreamConfig;
use gust_jetstream::config::taker::Taker;
use gust_jetstream::effect::{Effect, Interest, Outgoing};
use gust_jetstream::registry::{count_of, server_of};
use gust_jetstream::stream::{Facts, Stream, Token};
use gust_node::assets::{Asset, AssetChange, Assets, Logged, META_GROUP, Registry, Server};
use gust_node::engine::{Engine, Input, Next};
use gust_node::io::{Account, Around, Gate, Io, Job, JobDone, Output, Outputs};
use gust_node::loss::{Loss, Losses};
use gust_node::member::{CallResult, Trip};
use gust_node::recovery::{self, Host, Recovered, Settings};
use gust_node::store::{self, Stores};
use gust_node::{Lane, Member, Room};
use gust_raft::eraftpb::Message;
use gust_raft::{Committed, Ticket};
use gust_storage::store::file::{FileStore, Upkeep};
use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

mod log;
mod member;
mod others;

/// Engines of a node.
pub const SHARDS: usize = 2;
/// The log may hold this much before somebody asks for checkpoints; here they come by
/// chance, and with four times as much the log is relieved of who writes none.
const CHECKPOINT_BYTES: u64 = 16 << 10;

/// Bytes that a store has to give back some time: half of a block.
const WORTH: u64 = 4 << 10;

/// The only account: everybody listens to everything.
#[derive(Debug)]
pub struct Everybody;

impl Interest for Everybody {
    fn has(&self, _: &[u8]) -> bool {
        true
    }
    fn has_group(&self, _: &[u8], _: &[u8]) -> bool {
        true
    }
}

impl Account for Everybody {
    fn name(&self) -> &str {
        ACCOUNT
    }
}

/// Group, index and term of an entry.
pub type EntryId = (u64, u64, u64);

/// What comes out of a node.
#[derive(Debug)]
pub enum Event {
    /// These entries are synced in the log.
    Synced(Vec<EntryId>),
    /// An entry is durable and committed; before its effects.
    Committed(u64, Committed),
    /// A message to clients.
    Sent(u64, Outgoing),
    /// An API call is done.
    Done(u64, Token, CallResult),
    /// Clients can use a stream from now on.
    Serves(u64),
    /// The deletion of a stream is durable.
    Deleted(u64),
}

/// What a node says to another one.
pub enum Line {
    /// Of a raft group.
    Raft(u64, Box<Message>),
    /// It wants a change of the registry.
    Propose(Bytes),
    /// It wants to be in the cluster.
    Ask(Server),
    /// The other one is.
    Welcome(Server),
    /// It wants the files of a stream.
    Copy {
        /// The stream.
        group: u64,
        /// Which files.
        view: u64,
    },
    /// A frame about the files of a stream.
    Files(Vec<u8>),
    /// It has them.
    Copied {
        /// The stream.
        group: u64,
    },
}

/// Whose a submission to the log is: shard and tickets, and the entries in it.
type Whose = (usize, Vec<(u64, Ticket)>, Vec<EntryId>);

/// Work that threads do in the server.
enum Work {
    Job(u64, Box<Job>),
    Done(u64, Box<JobDone>),
    Away(usize, Box<Trip<Everybody>>),
    /// Files of a deleted stream go.
    Tidy(u64),
}

/// What the engines may look at.
struct View<'a> {
    now: i64,
    rng: &'a RefCell<Rng>,
    assets: &'a Assets,
    full: bool,
    stuck: bool,
}

impl Around<Everybody> for View<'_> {
    fn now(&self) -> i64 {
        self.now
    }
    fn random(&self) -> u64 {
        self.rng.borrow_mut().bits()
    }
    fn account(&self, _: &str) -> Arc<Everybody> {
        Arc::new(Everybody)
    }
    fn facts(&self, _: &Everybody, _: bool) -> Facts {
        Facts { server_full: self.full, ..Facts::default() }
    }
    fn is_taken(&self, consumer: &[u8], taker: &Taker) -> bool {
        self.assets.is_taken(consumer, taker)
    }
    fn room(&self) -> Room {
        if self.full { Room::Short } else { Room::Ample }
    }
    fn is_stuck(&self) -> bool {
        self.stuck
    }
}

/// See the module documentation.
pub struct Shell {
    engines: Vec<Engine<Everybody>>,
    /// By shard, not looked at yet.
    inbox: Vec<VecDeque<Input<Everybody>>>,
    /// Shards that have more to do.
    again: Vec<bool>,
    outputs: Outputs<Everybody>,
    /// The registry of streams.
    pub assets: Arc<Assets>,
    stores: Arc<Stores>,
    lane: Lane<Whose>,
    /// Something came for the lane since it appended.
    has_submitted: bool,
    losses: Losses,
    /// Bytes that streams have booked as waiting.
    pub backlog: i64,
    work: VecDeque<Work>,
    /// Streams that something leads to.
    bound: BTreeSet<u64>,
    /// What came out and was not taken yet.
    pub events: VecDeque<Event>,
    /// What it says to replicas elsewhere.
    pub lines: VecDeque<(u64, Line)>,
    /// Who waits for the result of an API call shares the sender.
    results: (Arc<Sender<Done>>, Receiver<Done>),
    /// Why this node acknowledges nothing any more.
    pub fenced: Option<String>,
    /// Streams in whose checkpoint a sync failed: the disk may have dropped pages of theirs.
    pub unsynced: Vec<u64>,
    /// Damage found at the start that cost nothing.
    pub blemishes: Vec<String>,
    /// Where the start found the log to end.
    pub found_end: u64,
    rng: RefCell<Rng>,
}

/// Result of an API call: group, token, what came of it.
pub type Done = (u64, Token, CallResult);

/// Takes note of what recovery applies.
struct Replay {
    account: Arc<Everybody>,
    events: VecDeque<Event>,
}

impl Host<Everybody> for Replay {
    fn account(&mut self, _: &str) -> Arc<Everybody> {
        self.account.clone()
    }
    fn replayed(&mut self, group: u64, entry: &Committed) {
        self.events.push_back(Event::Committed(group, entry.clone()));
    }
}

/// The engine that has a group.
pub fn shard_of(group: u64) -> usize {
    count_of(group) as usize % SHARDS
}

impl Shell {
    /// Starts a node from its disk. With it comes what it says of damage.
    pub fn start(settings: Settings, rng: Rng) -> Result<(Shell, Vec<String>), String> {
        let (stores, now) = (settings.stores.clone(), settings.now);
        // Replicas write a block for each answer.
        let checkpoint_bytes = CHECKPOINT_BYTES * if settings.clustered { 8 } else { 1 };
        let mut replay = Replay { account: Arc::new(Everybody), events: VecDeque::new() };
        let Recovered { members, unused, assets, meta, losses, notes, wal, report, .. } =
            recovery::open(settings, &mut replay)?;
        let mut damage: Vec<String> = report.gaps.iter().map(ToString::to_string).collect();
        damage.extend(losses.iter().map(Loss::text));
        damage.extend(assets.all_unserved().into_iter().map(|u| format!("{}: {}", u.name, u.why)));
        let mut blemishes = notes;
        blemishes.extend(report.blemishes.iter().map(|b| format!("{b:?}")));
        let (sender, receiver) = channel();
        let mut shell = Shell {
            engines: (0..SHARDS).map(|_| Engine::new()).collect(),
            inbox: (0..SHARDS).map(|_| VecDeque::new()).collect(),
            again: vec![true; SHARDS],
            outputs: Outputs::observed(),
            losses: Losses::new(losses, &assets),
            has_submitted: false,
            backlog: 0,
            assets,
            stores,
            lane: Lane::new(wal, checkpoint_bytes),
            work: VecDeque::new(),
            bound: BTreeSet::new(),
            events: replay.events,
            lines: VecDeque::new(),
            results: (Arc::new(sender), receiver),
            fenced: None,
            unsynced: Vec::new(),
            blemishes,
            found_end: report.end_lsn,
            rng: RefCell::new(rng),
        };
        shell.send(META_GROUP, Input::Meta(Box::new(meta)));
        for stream in unused {
            let shard = shard_of(stream.group_id());
            shell.step(shard, now, |e, io| e.input(io, Input::Begin(stream, Box::new(|| {}))));
        }
        for member in members {
            let shard = shard_of(member.group_id());
            shell.step(shard, now, |e, io| e.input(io, Input::Add(Box::new(member))));
        }
        shell.rouse(now);
        Ok((shell, damage))
    }

    /// Makes all streams ones that can be looked at, until their next turn.
    pub fn rouse(&mut self, now: i64) {
        for group in self.bound.clone() {
            if self.engines[shard_of(group)].is_unused(group) {
                let visit = Input::Visit(group, Box::new(|_, _| {}));
                self.step(shard_of(group), now, |e, io| e.input(io, visit));
            }
        }
    }

    /// A stream, unless it is away on an errand or gone.
    pub fn stream(&self, group: u64) -> Option<&Stream> {
        self.engines[shard_of(group)].get(group).map(|m| &m.stream)
    }

    /// Whether the store of a stream, which is there, has much space to give back.
    pub fn is_untidy(&mut self, group: u64, now: i64) -> bool {
        let (tx, rx) = channel();
        let ask = move |m: &mut Member<Everybody>, _: &mut Io<'_, Everybody>| {
            let upkeep = |f: &mut FileStore| [f.upkeep(WORTH), f.renewal()];
            let upkeep = m.stream.store_mut().as_file().map(upkeep);
            let _ = tx.send(upkeep.is_some_and(|u| u != [Upkeep::None; 2]));
        };
        let visit = Input::Visit(group, Box::new(ask));
        self.step(shard_of(group), now, |engine, io| engine.input(io, visit));
        rx.try_recv().unwrap_or(true)
    }

    /// Whether a stream waits for its loss to be accepted.
    pub fn stands_still(&self, group: u64) -> bool {
        self.engines[shard_of(group)].get(group).is_some_and(|m| m.standstill().is_some())
    }

    /// Whether clients can use a stream.
    pub fn serves(&self, group: u64) -> bool {
        let leads = self.stream(group).is_some_and(Stream::is_leader);
        self.bound.contains(&group) && (leads || self.engines[shard_of(group)].is_unused(group))
    }

    /// Takes in something for the shard of `group`.
    fn send(&mut self, group: u64, input: Input<Everybody>) {
        self.inbox[shard_of(group)].push_back(input);
    }

    /// A client asks something of a stream.
    pub fn request(&mut self, group: u64, request: Request) {
        // Nobody is there to take it.
        if !self.bound.contains(&group) {
            return;
        }
        let results = self.results.0.clone();
        self.send(group, request.input(group, results));
    }

    /// API calls that were neither answered nor given up.
    pub fn waiting(&self) -> usize {
        Arc::strong_count(&self.results.0) - 1
    }

    /// A shard takes in what came and lets its streams have their say.
    pub fn turn(&mut self, shard: usize, now: i64) {
        // Mail may come in the middle of what belongs together.
        let n = self.inbox[shard].len() as u64;
        let n = n - self.rng.borrow_mut().below(n);
        for input in super::request::pack(self.inbox[shard].drain(..n as usize)) {
            self.step(shard, now, |engine, io| engine.input(io, input));
        }
        let mut next = Next::Now;
        while next == Next::Now {
            next = self.step(shard, now, Engine::turn);
        }
        self.again[shard] = next == Next::Again;
    }

    fn step<T>(
        &mut self,
        shard: usize,
        now: i64,
        f: impl FnOnce(&mut Engine<Everybody>, &mut Io<'_, Everybody>) -> T,
    ) -> T {
        let around = View {
            now,
            rng: &self.rng,
            assets: &self.assets,
            full: self.lane.is_full() || self.fenced.is_some(),
            stuck: self.lane.is_stuck(),
        };
        let mut io = Io { around: &around, out: &mut self.outputs };
        let result = f(&mut self.engines[shard], &mut io);
        while let Some(output) = self.outputs.take() {
            self.execute(shard, output);
        }
        result
    }

    fn execute(&mut self, shard: usize, output: Output<Everybody>) {
        match output {
            Output::Effects(effects) => {
                for effect in effects.list.into_iter().flat_map(Effect::unpack) {
                    // Advisories have no listener here, and nothing is mirrored.
                    if let Effect::Publish(o) = effect {
                        self.events.push_back(Event::Sent(effects.group, o));
                    }
                }
            }
            Output::Bind { group, .. } => {
                if self.bound.insert(group) {
                    self.events.push_back(Event::Serves(group));
                }
            }
            Output::Unbind { group, .. } => {
                self.bound.remove(&group);
            }
            Output::Log(submission) => self.submit(shard, submission),
            Output::Waits { change, .. } => self.backlog += change,
            Output::Give(group, input) => self.send(group, input),
            Output::Job { group, job } => self.work.push_back(Work::Job(group, job)),
            Output::Away(trip) => self.work.push_back(Work::Away(shard, trip)),
            Output::Tell(told) => {
                told();
                let done = self.results.1.try_iter();
                self.events.extend(done.map(|(group, token, r)| Event::Done(group, token, r)));
            }
            Output::Gone(group) => {
                self.lane.release(group);
                self.work.push_back(Work::Tidy(group));
            }
            Output::Floor { group, lsn } => self.lane.set_floor(group, lsn),
            Output::Founded(group) if self.assets.decide(|r| r.is_founding(group)) => {
                self.change(AssetChange::Founded { group })
            }
            Output::GiveWay => self.lane.give_way(),
            Output::Committed(META_GROUP, entry) => {
                let change = Logged::decode(&entry.data).map(|logged| logged.change);
                if let Ok(AssetChange::Deleted { group }) = change {
                    self.events.push_back(Event::Deleted(group));
                }
                self.events.push_back(Event::Committed(META_GROUP, entry));
            }
            Output::Committed(group, entry) => {
                self.events.push_back(Event::Committed(group, entry));
            }
            others => self.execute_among_nodes(others),
        }
    }

    fn execute_among_nodes(&mut self, output: Output<Everybody>) {
        match output {
            Output::Raft { to, group, message } => {
                self.lines.push_back((server_of(to), Line::Raft(group, Box::new(message))));
            }
            // Simulated clients speak to the leader's node: nothing is under way from others.
            Output::Gate { group, term, gate: Gate::Close(_), .. } => {
                self.send(group, Input::Visit(group, Box::new(move |m, _| m.fenced(term, 1))));
            }
            Output::Propose { to, data } => self.lines.push_back((to, Line::Propose(data))),
            Output::Copy { group, from, view } => {
                self.lines.push_back((server_of(from), Line::Copy { group, view }));
            }
            Output::Copied { group, from } => {
                self.lines.push_back((server_of(from), Line::Copied { group }));
            }
            Output::Leads { group, replica } => self.assets.set_leader(group, server_of(replica)),
            Output::Settled { group, members } => {
                self.change(AssetChange::Settled { group, members });
            }
            Output::Welcome(server) => self.lines.push_back((0, Line::Welcome(server))),
            Output::Renew { group, member } => self.change(AssetChange::Renewed { group, member }),
            Output::Missed { group, member } if self.assets.decide(|r| r.is_set_aside(group)) => {
                self.change(AssetChange::Renewed { group, member });
            }
            // What is counted in the server.
            _ => {}
        }
    }

    // ---- the registry ----

    /// Begins to make a stream.
    pub fn create(&mut self, config: StreamConfig, now: i64) -> Asset {
        self.create_on(config, Vec::new(), now)
    }

    /// As [`Shell::create`], on the nodes with these replicas of the registry.
    pub fn create_on(&mut self, config: StreamConfig, members: Vec<u64>, now: i64) -> Asset {
        let random = self.rng.borrow_mut().bits();
        let hold = |r: &mut Registry| r.hold(ACCOUNT, now, Arc::new(config), members, random);
        let asset = self.assets.decide(hold);
        self.change(AssetChange::Created(asset.record()));
        asset
    }

    /// Begins to delete a stream.
    pub fn delete(&mut self, group: u64) {
        self.change(AssetChange::Deleted { group });
    }

    /// These servers are to have a stream.
    pub fn place(&mut self, group: u64, servers: Vec<u64>) {
        let instead = self.assets.get(group).map_or(Vec::new(), |a| a.target().to_vec());
        self.change(AssetChange::Placed { group, servers, instead });
    }

    /// Begins a change of the registry.
    pub fn change(&mut self, change: AssetChange) {
        self.send(META_GROUP, Input::Change(change, Box::new(|| {})));
    }

    // ---- the disk ----

    /// The log is long: everybody writes a checkpoint.
    pub fn checkpoint(&mut self) {
        for inbox in &mut self.inbox {
            let at = self.rng.get_mut().below(inbox.len() as u64 + 1);
            inbox.insert(at as usize, Input::Checkpoint);
        }
    }

    /// Streams give back what nobody needs.
    pub fn keep_up(&mut self, room: Room) {
        self.inbox.iter_mut().for_each(|inbox| inbox.push_back(Input::KeepUp(room)));
    }

    /// Something that threads do in the server; false: there is nothing.
    pub fn work(&mut self, now: i64) -> bool {
        self.work_on(0, now)
    }

    /// The same for what a stream does away from its engine, whatever else has to be done.
    pub fn errand(&mut self, now: i64) {
        if let Some(at) = self.work.iter().position(|w| matches!(w, Work::Away(..))) {
            self.work_on(at, now);
        }
    }

    fn work_on(&mut self, at: usize, now: i64) -> bool {
        let Some(work) = self.work.remove(at) else { return false };
        match work {
            Work::Job(group, job) => {
                let done = job.run();
                if matches!(&done, JobDone::Checkpoint(Err(e), _) if e.to_string().contains("(injected)"))
                {
                    self.unsynced.push(group);
                }
                self.work.push_back(Work::Done(group, Box::new(done)));
            }
            Work::Done(group, done) => self.send(group, Input::Done(group, *done)),
            Work::Away(shard, trip) => {
                self.inbox[shard].push_back(Input::Back(Box::new(trip.run(now))));
            }
            Work::Tidy(group) => {
                store::remove_deleted(&*self.stores.disk, &self.assets, Some(group));
            }
        }
        true
    }

    /// Whether anything is on its way to the disk or back.
    pub fn is_busy(&self) -> bool {
        let waits = self.inbox.iter().any(|inbox| !inbox.is_empty());
        self.lane.is_busy() || waits || !self.work.is_empty() || self.again.contains(&true)
    }
}
