//! The streams of one shard: each a pure state machine, its raft group and its
//! store, stepped by whoever owns the shard.
//!
//! [`Engine::input`] takes things in as they come, [`Engine::turn`] gives every stream
//! that has something to do its say and collects what must be logged into one
//! submission. What became durable comes back as an input, is applied, and releases the
//! answers that waited for it. Whatever is to happen outside is an
//! [`Output`](crate::io::Output).
//!
//! No stream keeps the others waiting: see [`crate::seat`].

use crate::assets::{AssetChange, META_GROUP};
use crate::call::StreamMail;
use crate::heard::Heard;
use crate::io::{Account, Io, JobDone, Output, Submission, Told};
use crate::member::{Back, Member};
use crate::meta::Meta;
use crate::mistake::{Mistake, makes};
use crate::parcel::{Parcel, Run};
use crate::room::Room;
use crate::seat::{Ended, Seat, Visit, Waiting};
use crate::servers::Servers;
use crate::unused::Unused;
use bytes::Bytes;
use gust_jetstream::effect::Nanos;
use gust_jetstream::registry::Server;
use gust_raft::Ticket;
use gust_raft::eraftpb::Message;
use gust_storage::wal::Lsn;
use hashbrown::HashMap;
use std::collections::BTreeSet;
use std::sync::Arc;

mod replicas;

/// Something that happened to an engine or one of its streams.
pub enum Input<A> {
    /// A message for a stream.
    Call(StreamMail),
    /// Many small ones.
    Parcel(Parcel),
    /// A stream to be served from now on.
    Add(Box<Member<A>>),
    /// A new stream to be served from now on, and who is told when it can take publishes.
    Begin(Unused<A>, Told),
    /// The stream is to have other replicas, this server's among them.
    Place(Unused<A>),
    /// The stream of this group was deleted, or has no replica here any more: it stops after
    /// all that came for it before, then this one is told.
    Remove(u64, Told),
    /// The registry's group, which belongs to this engine.
    Meta(Box<Meta>),
    /// The replica of a group on another server says something.
    Raft(u64, Message),
    /// A change that another server asks for, see [`Output::Propose`].
    Propose(Bytes),
    /// The cluster was founded or joined: the replica of the registry this server has, and
    /// who votes if that is known.
    Join(u64, Vec<u64>),
    /// A server wants to be in the cluster, again or for the first time; with replica 0 it
    /// has none of the registry.
    Ask(Server),
    /// The server with this replica of the registry is gone.
    Left(u64),
    /// This is how the servers are. To be said again with each tick: any message of a server that
    /// was down counts as its return, also one that it sent before.
    Servers(Arc<Servers>),
    /// There is no way to the replica of a group to which something was [to be
    /// sent](Output::Raft).
    NotReached(u64, u64),
    /// Another replica of the registry is to decide on streams: this one, or with 0 any.
    HandOver(u64),
    /// A tenth of a second has passed. Only for a server in a cluster.
    Tick,
    /// Replicas may scrub so many bytes more.
    Scrub(u64),
    /// The log takes nothing more: what other servers have as well goes on there.
    LogFailed,
    /// A change of the registry, for the engine that has its group, and who is told when it
    /// is in force. Dropped without that, it is not, or only a restart can tell.
    Change(AssetChange, Told),
    /// To be called with the stream of this group, after all that came for it before.
    Visit(u64, Visit<A>),
    /// Interest that push consumers of this group's stream watch has changed in this
    /// subject, which may have wildcards.
    Interest(u64, Bytes),
    /// A [submission](Output::Log) is durable, in a batch that ends at this lsn.
    Durable(Vec<(u64, Ticket)>, Lsn),
    /// A [submission](Output::Log) will not become durable: the log failed. Its streams
    /// stop, and whoever waits for them is told.
    Lost(Vec<(u64, Ticket)>),
    /// A job of this group's stream has ended.
    Done(u64, JobDone),
    /// A stream is back from its long work.
    Back(Box<Back<A>>),
    /// The log is long: every stream with records in it writes a checkpoint.
    Checkpoint,
    /// With this much room on the disk: streams that have space to give back do so, or
    /// all while there is little room.
    KeepUp(Room),
}

/// When an engine wants its next turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// As soon as its outputs are executed, before anything else.
    Now,
    /// Soon; others may come first.
    Again,
    /// At this time at the latest.
    At(Nanos),
    /// When something comes in.
    Idle,
}

/// See the module documentation.
pub struct Engine<A> {
    streams: HashMap<u64, Seat<A>>,
    /// Streams that nothing was written to and nobody wants anything of now.
    unused: HashMap<u64, Unused<A>>,
    dirty: Vec<u64>,
    /// When which stream is due; one entry for each at most.
    pub(crate) timers: BTreeSet<(Nanos, u64)>,
    /// Streams that gave up messages or files.
    untidy: BTreeSet<u64>,
    /// Streams that other servers have as well.
    shared: BTreeSet<u64>,
    /// Those of them that are ticked.
    awake: BTreeSet<u64>,
    /// Those that have blocks to scrub, and the bytes that were read ahead of time.
    scrubbing: (BTreeSet<u64>, u64),
    /// Ticks so far.
    ticks: u64,
    servers: Arc<Servers>,
    /// What their replicas said of streams that are not known here yet, and for how many
    /// tenths of a second it is kept.
    early: Vec<(u64, Message, u32)>,
    /// How long leaders have spoken to replicas that are not here, by group and replica.
    missed: HashMap<(u64, u64), Heard>,
    /// The registry's group, if it belongs here.
    meta: Option<Meta>,
    /// What this turn wants written so far.
    submission: Submission,
    /// Streams that have their say in this turn.
    round: std::vec::IntoIter<u64>,
}

impl<A: Account> Engine<A> {
    /// An engine without streams.
    pub fn new() -> Self {
        Self {
            streams: HashMap::new(),
            unused: HashMap::new(),
            dirty: Vec::new(),
            timers: BTreeSet::new(),
            untidy: BTreeSet::new(),
            shared: BTreeSet::new(),
            awake: BTreeSet::new(),
            ticks: 0,
            scrubbing: <_>::default(),
            servers: Arc::default(),
            early: Vec::new(),
            missed: HashMap::new(),
            meta: None,
            submission: Submission::default(),
            round: Vec::new().into_iter(),
        }
    }

    /// A stream by its group, for who must not wait; `None` also while it is away or
    /// [`Unused`].
    pub fn get(&self, group: u64) -> Option<&Member<A>> {
        self.streams.get(&group)?.member()
    }

    /// All streams that are not [`Unused`] by group, in no order; `None`: it is away.
    pub fn members(&self) -> impl Iterator<Item = (u64, Option<&Member<A>>)> {
        self.streams.iter().map(|(group, seat)| (*group, seat.member()))
    }

    /// Whether the stream of this group is there and [`Unused`].
    pub fn is_unused(&self, group: u64) -> bool {
        self.unused.contains_key(&group)
    }

    /// Groups of all streams that are not [`Unused`], in order.
    fn groups(&self) -> Vec<u64> {
        let mut groups: Vec<u64> = self.streams.keys().copied().collect();
        groups.sort_unstable();
        groups
    }

    /// Takes something in. A turn should follow.
    pub fn input(&mut self, io: &mut Io<'_, A>, input: Input<A>) {
        match input {
            Input::Call(mail) => self.give(io, mail.group, Waiting::Mail(mail)),
            Input::Parcel(mut all) => all.runs().for_each(|(to, run)| self.give_run(io, to, run)),
            Input::Durable(tickets, lsn) => {
                for (group, ticket) in tickets {
                    match &mut self.meta {
                        Some(meta) if group == META_GROUP => meta.persisted(io, ticket, lsn),
                        _ => self.give(io, group, Waiting::Durable(ticket, lsn)),
                    }
                }
            }
            Input::Lost(_) if makes(Mistake::FailureUntold) => {}
            Input::Lost(tickets) => {
                for (group, _) in tickets {
                    match &mut self.meta {
                        Some(meta) if group == META_GROUP => meta.lost(),
                        _ => self.give(io, group, Waiting::Lost),
                    }
                }
            }
            Input::Done(META_GROUP, done) => {
                if let Some(meta) = &mut self.meta {
                    meta.job_done(io, done);
                }
            }
            Input::Done(group, done) => self.give(io, group, Waiting::Done(done)),
            Input::Visit(group, visit) => self.give(io, group, Waiting::Visit(visit)),
            Input::Add(member) => self.add(*member),
            Input::Begin(unused, told) => self.begin(io, unused, told),
            Input::Place(unused) => self.place(io, unused),
            Input::Remove(group, told) => self.remove(io, group, told),
            Input::Meta(meta) => self.meta = Some(*meta),
            Input::Change(change, told) => {
                self.with_meta(|meta| meta.change(change, told));
            }
            Input::Raft(group, message) => self.hear(io, group, message),
            Input::Propose(data) => self.with_meta(|meta| meta.propose(data)),
            Input::Join(replica, voters) => self.with_meta(|meta| meta.join(io, replica, voters)),
            Input::Ask(server) => self.with_meta(|meta| meta.admit(io, server)),
            Input::Left(server) => self.left(io, server),
            Input::Servers(servers) => self.see(io, servers),
            Input::HandOver(to) => self.with_meta(|meta| meta.hand_over(to)),
            Input::NotReached(group, replica) => {
                let tell = move |m: &mut Member<A>, _: &mut Io<'_, A>| m.not_reached(replica);
                self.give(io, group, Waiting::Visit(Box::new(tell)));
            }
            Input::Tick => self.tick(io),
            Input::Scrub(bytes) => self.scrub(io, bytes),
            Input::LogFailed => {
                self.with_meta(Meta::lost);
                for group in self.shared.clone() {
                    self.give(io, group, Waiting::Lost);
                }
            }
            Input::Interest(group, subject) => {
                if let Some(seat) = self.streams.get_mut(&group) {
                    seat.interest_changed(subject);
                    self.touch(group);
                }
            }
            Input::Back(back) => self.returned(io, *back),
            Input::Checkpoint => self.checkpoint_all(io),
            Input::KeepUp(room) => self.keep_up(io, room),
        }
    }

    /// Runs the streams that have something to do.
    pub fn turn(&mut self, io: &mut Io<'_, A>) -> Next {
        if self.round.len() == 0 {
            self.fire_timers(io);
            self.round = std::mem::take(&mut self.dirty).into_iter();
            if let Some(meta) = &mut self.meta {
                meta.turn(io);
            }
        }
        while let Some(group) = self.round.next() {
            self.run(io, group);
            if io.out.are_many() && self.round.len() > 0 {
                return Next::Now;
            }
        }
        if !self.submission.tickets.is_empty() {
            io.out.push(Output::Log(std::mem::take(&mut self.submission)));
        }
        match self.timers.first() {
            _ if !self.dirty.is_empty() => Next::Again,
            Some((at, _)) => Next::At(*at),
            None => Next::Idle,
        }
    }

    /// When the next timer of a stream is due; `i64::MAX` = none.
    pub fn next_deadline(&self) -> Nanos {
        self.timers.first().map_or(i64::MAX, |(at, _)| *at)
    }

    /// Whether all streams have taken in what came for them.
    pub fn has_settled(&self) -> bool {
        self.streams.values().all(Seat::has_settled)
    }

    /// Orderly stop: waiting clients are told, every stream is checkpointed. The log
    /// has all of one that is away. Waits for the disk.
    pub fn close(&mut self, io: &mut Io<'_, A>) {
        for group in self.groups() {
            let seat = self.streams.get_mut(&group);
            if let Some(member) = seat.and_then(Seat::member_mut) {
                member.guarded(io, Member::close);
            }
        }
        if let Some(Err(e)) = self.meta.as_mut().map(Meta::save) {
            tracing::error!("JetStream: writing the registry of streams: {e}");
        }
    }

    /// JetStream is turned off: waiting clients are told and no stream is left.
    /// Checkpoints are up to the caller; the log has what they do not.
    pub fn leave(&mut self, io: &mut Io<'_, A>) {
        for group in self.groups() {
            let seat = self.streams.remove(&group);
            let Some(mut member) = seat.and_then(|mut s| s.vacate(io)) else { continue };
            member.guarded(io, Member::leave);
            // Its subscriptions lead nowhere, whatever happened to it before.
            member.end(io);
        }
        self.unused.values().for_each(|unused| unused.unbind(io));
        *self = Self::new();
    }

    fn with_meta(&mut self, f: impl FnOnce(&mut Meta)) {
        if let Some(meta) = &mut self.meta {
            f(meta);
        }
    }

    fn touch(&mut self, group: u64) {
        if let Some(seat) = self.streams.get_mut(&group)
            && !std::mem::replace(&mut seat.dirty, true)
        {
            self.dirty.push(group);
        }
    }

    fn give(&mut self, io: &mut Io<'_, A>, group: u64, what: Waiting<A>) {
        let Some(seat) = self.streams.get_mut(&group) else {
            return self.give_unused(io, group, what);
        };
        seat.give(io, what);
        seat.send_away(io);
        self.touch(group);
    }

    fn give_run(&mut self, io: &mut Io<'_, A>, group: u64, mut run: Run<'_>) {
        loop {
            if let Some(seat) = self.streams.get_mut(&group) {
                seat.take_run(io, &mut run);
            }
            let Some(mail) = run.next() else { return self.touch(group) };
            self.give(io, group, Waiting::Mail(mail));
        }
    }

    fn give_unused(&mut self, io: &mut Io<'_, A>, group: u64, what: Waiting<A>) {
        if let Some(unused) = self.unused.remove(&group) {
            self.wake(io, unused, None);
            self.give(io, group, what);
        }
    }

    fn add(&mut self, mut member: Member<A>) {
        member.start();
        let group = member.group_id();
        if member.has_others() {
            self.shared.insert(group);
        }
        self.streams.insert(group, Seat::new(member));
        self.touch(group);
    }

    fn begin(&mut self, io: &mut Io<'_, A>, unused: Unused<A>, told: Told) {
        if unused.placement.is_some() {
            io.out.push(Output::Tell(told));
            return self.found(io, unused);
        }
        if !unused.rests() {
            return self.wake(io, unused, Some(told));
        }
        unused.bind(io);
        io.out.push(Output::Tell(told));
        self.unused.insert(unused.group, unused);
    }

    /// Makes an unused stream one that can be asked. `told`: it is new, and this one
    /// waits for it.
    fn wake(&mut self, io: &mut Io<'_, A>, unused: Unused<A>, told: Option<Told>) {
        let group = unused.group;
        let mut member = match Member::asleep(unused) {
            Ok(member) => member,
            Err(e) => return tracing::error!("JetStream: stream group {group}: {e}"),
        };
        member.guarded(io, Member::lead_asleep);
        match told {
            Some(told) => member.when_leading(told),
            None => member.is_bound(),
        }
        self.streams.insert(group, Seat::new(member));
        self.touch(group);
    }

    fn remove(&mut self, io: &mut Io<'_, A>, group: u64, told: Told) {
        if let Some(unused) = self.unused.remove(&group) {
            unused.unbind(io);
        }
        if self.streams.contains_key(&group) {
            return self.give(io, group, Waiting::End(told));
        }
        io.out.push(Output::Gone(group));
        io.out.push(Output::Tell(told));
    }

    fn leave_place(&mut self, io: &mut Io<'_, A>, group: u64) {
        let seat = self.streams.remove(&group);
        if let Some(mut member) = seat.and_then(|mut s| s.vacate(io)) {
            self.timers.remove(&(member.timer, group));
            member.end(io);
            io.out.push(Output::Discard(Box::new(member)));
        }
    }

    /// Takes out a stream that has stopped because it was deleted.
    fn take_out(&mut self, io: &mut Io<'_, A>, group: u64, told: Told) {
        self.leave_place(io, group);
        io.out.push(Output::Gone(group));
        io.out.push(Output::Tell(told));
    }

    fn returned(&mut self, io: &mut Io<'_, A>, back: Back<A>) {
        let Back { mut member, finish } = back;
        if let Some(finish) = finish {
            member.guarded(io, finish);
        }
        let group = member.group_id();
        match self.streams.get_mut(&group) {
            Some(seat) => {
                seat.put(member);
                self.touch(group);
            }
            // All have left meanwhile, and with its place went what it had booked.
            None => {
                member.is_unbooked();
                member.guarded(io, Member::leave);
                member.end(io);
                io.out.push(Output::Discard(Box::new(member)));
            }
        }
    }

    fn fire_timers(&mut self, io: &mut Io<'_, A>) {
        if self.timers.is_empty() {
            return;
        }
        let now = io.around.now();
        while let Some((at, group)) = self.timers.first().copied().filter(|(at, _)| *at <= now) {
            self.timers.pop_first();
            self.give(io, group, Waiting::Timer(at));
        }
    }

    /// A stream's part of the turn.
    fn run(&mut self, io: &mut Io<'_, A>, group: u64) {
        let Some(seat) = self.streams.get_mut(&group) else { return };
        seat.dirty = false;
        seat.catch_up(io);
        seat.send_away(io);
        match seat.has_ended() {
            Some(Ended::Deleted(told)) => return self.take_out(io, group, told),
            Some(Ended::Replaced(unused)) => {
                self.leave_place(io, group);
                return self.found(io, *unused);
            }
            None => {}
        }
        let log = &mut self.submission;
        let (records, tickets) = (log.records.len(), log.tickets.len());
        let mut more = false;
        if let Some(member) = seat.idle() {
            match member.guarded(io, |member, io| member.turn(io, log)) {
                Some(goes_on) => {
                    more = goes_on;
                    if member.take_untidy() && self.untidy.insert(group) {
                        io.out.push(Output::Untidy);
                    }
                    let armed = member.timer;
                    if let Some(at) = member.rearm() {
                        self.timers.remove(&(armed, group));
                        self.timers.insert((at, group));
                    }
                }
                None => {
                    // Half of what a turn wanted is not to be written.
                    log.records.truncate(records);
                    log.tickets.truncate(tickets);
                    member.book_waiting(io);
                    member.withdraw(io);
                    member.rouse_others(io);
                }
            }
            if member.has_others() && !member.is_dormant() {
                self.awake.insert(group);
            }
            seat.send_away(io);
        }
        if more || seat.has_work() {
            self.touch(group);
        } else if seat.can_rest() {
            self.rest(io, group);
        }
    }

    fn checkpoint_all(&mut self, io: &mut Io<'_, A>) {
        if let Some(meta) = &mut self.meta {
            meta.checkpoint(io);
        }
        for group in self.groups() {
            if let Some(seat) = self.streams.get_mut(&group) {
                seat.checkpoint(io);
                seat.send_away(io);
            }
        }
    }

    fn keep_up(&mut self, io: &mut Io<'_, A>, room: Room) {
        let untidy = std::mem::take(&mut self.untidy);
        if let Some(meta) = self.meta.as_mut().filter(|_| room != Room::Ample) {
            // It pins the log as streams do.
            meta.checkpoint(io);
        }
        let groups = match room {
            Room::Ample => untidy.into_iter().collect(),
            _ => self.groups(),
        };
        for group in groups {
            let Some(seat) = self.streams.get_mut(&group) else { continue };
            let Some(member) = seat.idle() else {
                self.untidy.insert(group);
                continue;
            };
            let more = member.guarded(io, |member, io| {
                let more = member.keep_up(io, room);
                if room != Room::Ample {
                    member.checkpoint(io);
                }
                more
            });
            seat.send_away(io);
            if more == Some(true) {
                self.untidy.insert(group);
            }
        }
        if !self.untidy.is_empty() {
            io.out.push(Output::Untidy);
        }
    }
}

impl<A: Account> Default for Engine<A> {
    fn default() -> Self {
        Self::new()
    }
}
