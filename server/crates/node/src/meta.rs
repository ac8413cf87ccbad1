//! The group of the registry of streams: how its changes become durable and take effect.
//!
//! A change is an entry of [`META_GROUP`] and is applied when it is committed, in the
//! order of the log. What follows from it is done by the engines that have the streams,
//! before anybody is told.
//!
//! A server on its own is the group's only member. In a cluster the founders vote, those
//! that come later only receive. Who does not lead sends its changes to who does, again and
//! again until they are applied; the first one counts ([`Logged`]).

use crate::adopt;
use crate::assets::{Applied, Asset, AssetChange, Assets, META_GROUP};
use crate::condition::Condition;
use crate::coverage::Coverage;
use crate::engine::Input;
use crate::io::{Account, Io, Job, JobDone, Output, Submission, Told};
use crate::member::wal_record;
use crate::place::Place;
use crate::placement::Placement;
use crate::store::{self, Stores};
use crate::unused::Unused;
use bytes::Bytes;
use gust_jetstream::registry::{FOUNDER, Logged, Registry};
use gust_raft::eraftpb::MessageType;
use gust_raft::{
    Committed, EntryKind, Group, Offer, ProposeError, RestoreError, Restored, Settings, Ticket,
};
use gust_storage::wal::{Lsn, WalRecord};
use reports::Reports;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

mod members;
mod offer;
mod reports;
mod restored;
mod snapshot;

pub use snapshot::SnapshotJob;
pub(crate) use snapshot::replica_of;

/// Why a stream is not served whose files were here before its record.
const FOUND: &str = "its files were here before this server knew of it; restart the server, which \
                     then serves what is in them";

/// Ticks without a leader before an election.
const ELECTION: usize = 10;
/// Ticks between heartbeats.
const HEARTBEAT: usize = 3;
/// Servers that vote at least, if there are so many. Of five and more, five do.
const VOTERS: usize = 3;
/// Who lacks no more entries than this may vote.
const NEAR: u64 = 64;
/// Ticks after which what was not applied is sent again.
const AGAIN: u32 = 10;

/// A change that is not in force yet.
struct Asked {
    data: Bytes,
    told: Told,
    /// It may not be sent again: what it was decided on may have changed.
    once: bool,
}

/// See the module documentation.
pub struct Meta {
    assets: Arc<Assets>,
    stores: Arc<Stores>,
    /// `None`: this server has no replica yet.
    pub(crate) group: Option<Group>,
    coverage: Coverage,
    /// Changes asked for here, by number.
    asked: BTreeMap<u64, Asked>,
    /// What streams said among them.
    reports: Reports,
    /// Those up to this one were handed on.
    sent: u64,
    /// The last number given out. Each start begins higher.
    last: u64,
    /// Changes of others, for who leads.
    proposed: Vec<Bytes>,
    offer: Option<Offer>,
    ticks: u32,
    /// Replicas that this leader gave to stores: a server asks again until it is recorded.
    given: BTreeMap<String, u64>,
    /// Replicas that this one has let in: they have not voted yet.
    fresh: BTreeSet<u64>,
    /// Voters that do not follow this leader, with the tick since which they have not.
    absent: BTreeMap<u64, u32>,
    /// Groups in the log of which a registry that lacks changes cannot say whether they are here.
    pub(crate) logged: BTreeSet<u64>,
    /// See [`Servers::zones`](crate::Servers::zones).
    pub(crate) zones: BTreeMap<u64, String>,
    /// Its replica at the start. A store that has lost its identity is given another one.
    former: u64,
    /// The log failed: nothing more is written.
    lost: bool,
}

impl Meta {
    /// The group of `assets`, to which the log below `end` was replayed. `boots`: this start
    /// of the server.
    pub(crate) fn new(
        assets: Arc<Assets>,
        stores: Arc<Stores>,
        restored: Restored,
        place: &Place,
        (boots, end): (u64, Lsn),
    ) -> Result<Self, RestoreError> {
        let group = match place {
            Place::Alone => Some(Group::single(META_GROUP, restored)?),
            Place::Member { replica, voters } => {
                Some(Group::member(settings(*replica, voters.clone()), restored)?)
            }
            Place::Forgetful { .. } | Place::Outside => None,
        };
        if let Place::Forgetful { has_vote, .. } = place {
            assets.set_forgetful(*has_vote);
        }
        let replica = place.replica();
        assets.set_known(assets.index());
        assets.set_place(replica, group.as_ref().map_or(0, |g| u64::from(g.is_leader())));
        // What is not committed yet is needed until it is.
        let mut coverage = match &group {
            Some(group) => Coverage::behind(0, group.last_index(), end),
            None => Coverage::replayed(end),
        };
        if let Some(group) = &group {
            coverage.caught_up(group.applied_index(), group.last_index());
        }
        Ok(Self {
            assets,
            stores,
            group,
            coverage,
            asked: BTreeMap::new(),
            reports: Reports::default(),
            sent: boots << 32,
            last: boots << 32,
            proposed: Vec::new(),
            offer: None,
            ticks: 0,
            given: BTreeMap::new(),
            fresh: BTreeSet::new(),
            absent: BTreeMap::new(),
            logged: BTreeSet::new(),
            zones: BTreeMap::new(),
            former: replica,
            lost: false,
        })
    }

    /// Has `change` logged. `told` is called when all of the node knows of it, and dropped
    /// if that will not be, or cannot be told.
    pub(crate) fn change(&mut self, mut change: AssetChange, told: Told) {
        if self.lost {
            return;
        }
        // Making its files took a while, and others may have led meanwhile.
        if let AssetChange::Restored(record) = &change
            && self.assets.has_namesake(record)
        {
            return;
        }
        let Ok(older) = self.reports.note(&change, self.last + 1) else { return };
        older.map(|older| self.asked.remove(&older));
        self.last += 1;
        if let AssetChange::Updated { version: Some((_, number)), .. } = &mut change {
            *number = self.last;
        }
        let once = matches!(
            change,
            AssetChange::Created(_)
                | AssetChange::Restored(_)
                | AssetChange::Abandoned { .. }
                | AssetChange::Cluster(_)
        );
        // The next leader chooses a replica of its own for who joins.
        let once = once || matches!(change, AssetChange::Joined(_));
        let logged = Logged { change, by: (self.assets.replica(), self.last) };
        let data = Bytes::from(logged.encode());
        self.asked.insert(self.last, Asked { data, told, once });
    }

    /// Another server wants a change, as [`Output::Propose`] gave it.
    pub(crate) fn propose(&mut self, data: Bytes) {
        self.proposed.push(data);
    }

    /// The cluster was founded or joined: this server has that replica from now on. Without
    /// `voters` it hears from the others who they are.
    pub(crate) fn join<A: Account>(&mut self, io: &mut Io<'_, A>, replica: u64, voters: Vec<u64>) {
        let is_anew = self.assets.is_forgetful();
        if self.group.is_some() || (is_anew && !voters.is_empty()) {
            return;
        }
        if self.assets.decide(|r| r.index()) > 0 && !is_anew {
            // What a server without streams has done alone is of no interest any more.
            let void = WalRecord::Void { group: META_GROUP, term: 0, index: 0 };
            let tickets = Vec::new();
            io.out.push(Output::Log(Submission { records: vec![void], tickets }));
            self.assets.decide(|r| *r = Registry::default());
            self.assets.set_known(0);
        }
        match Group::member(settings(replica, voters), Restored::default()) {
            Ok(group) => self.group = Some(group),
            Err(e) => return tracing::error!("JetStream: the registry of streams: {e}"),
        }
        self.assets.set_place(replica, 0);
    }

    pub(crate) fn raft(&self) -> Option<&Group> {
        self.group.as_ref()
    }

    /// A tenth of a second has passed.
    pub(crate) fn tick(&mut self) {
        self.assets.set_condition(self.raft().map(Condition::of).unwrap_or_default());
        let Some(group) = &mut self.group else { return };
        group.spread_elections(ELECTION);
        group.tick();
        if group.term() == 0 && group.node() == FOUNDER && self.ticks < AGAIN {
            // Nobody has ever led a new cluster: there is nobody to wait for.
            group.campaign();
        }
        self.ticks += 1;
        // A change of members that is half done still needs those that are to go.
        let is_half_done = group.finish_change().is_some();
        let again = self.ticks.is_multiple_of(AGAIN);
        if again {
            self.sent = self.asked.first_key_value().map_or(self.last, |(first, _)| first - 1);
        }
        if again || is_half_done {
            self.grow();
        }
    }

    /// The server with that replica is gone.
    pub(crate) fn left(&mut self, replica: u64) {
        self.fresh.remove(&replica);
        let Some(group) = &mut self.group else { return };
        group.report_unreachable(replica);
        if group.leader() == Some(replica) {
            group.leader_lost();
            let mut voters = group.members().voters.iter().filter(|id| **id != replica);
            // One is enough, and the others are not in its way.
            if voters.all(|id| self.assets.replica() <= *id) {
                group.campaign();
            }
        }
    }

    /// Has another replica decide on streams: `to`, or with 0 the one that can do so soonest.
    /// To be asked again until it does: just now that one may lack something.
    pub(crate) fn hand_over(&mut self, to: u64) {
        // Half way through a change of members one that is to go may still be needed.
        let can = |group: &&mut Group| group.may_lead() && group.finish_change().is_none();
        let Some(group) = self.group.as_mut().filter(can) else { return };
        if group.members().learners.contains(&to) {
            return members::give_vote(group, to);
        }
        let to = if to > 0 { Some(to) } else { group.successor() };
        to.map(|to| group.transfer_leader(to));
    }

    /// Hands what was asked for to the log, and to the others.
    pub(crate) fn turn<A: Account>(&mut self, io: &mut Io<'_, A>) {
        if self.lost {
            return;
        }
        self.take_offer(io);
        let Some(group) = &mut self.group else { return };
        let is_alone = group.members().voters == [self.assets.replica()];
        if is_alone && !self.asked.is_empty() {
            // The first change after a start begins a term.
            group.campaign();
        }
        self.hand_on(io);
        self.write(io);
        self.talk(io);
    }

    /// Gives changes to who leads.
    fn hand_on<A: Account>(&mut self, io: &mut Io<'_, A>) {
        let Some(group) = &mut self.group else { return };
        let leader = group.leader().unwrap_or(0);
        if !group.is_leader() {
            // Decided on by who led, and nobody knows whether it was logged.
            self.asked.retain(|_, a| !a.once);
            self.proposed.clear();
            self.given.clear();
        }
        let mut proposed = std::mem::take(&mut self.proposed).into_iter();
        while group.is_leader()
            && let Some(data) = proposed.next()
        {
            if let Err(e) = group.propose(data) {
                // It comes again.
                tracing::debug!("JetStream: the registry of streams: {e}");
            }
        }
        let from = self.sent + 1;
        for (number, asked) in self.asked.range(from..) {
            if group.is_leader() {
                match group.propose(asked.data.clone()) {
                    Ok(()) => {}
                    // Applied entries make room and bring the next turn.
                    Err(ProposeError::Full) => break,
                    Err(e) => tracing::debug!("JetStream: the registry of streams: {e}"),
                }
            } else if leader > 0 {
                io.out.push(Output::Propose { to: leader, data: asked.data.clone() });
            } else {
                break;
            }
            self.sent = *number;
        }
    }

    fn write<A: Account>(&mut self, io: &mut Io<'_, A>) {
        self.submit(io);
        let committed = self.group.as_mut().map(Group::committed).unwrap_or_default();
        self.apply(io, committed);
    }

    /// Ends this server's replica of a stream. The log learns that this is committed before it lets
    /// go of the replica's records: a restart must not serve the files without them.
    fn remove<A: Account>(&mut self, io: &mut Io<'_, A>, group: u64, told: Told) {
        self.group.iter_mut().for_each(Group::write_commit);
        self.submit(io);
        io.out.push(Output::Give(group, Input::Remove(group, told)));
    }

    fn submit<A: Account>(&mut self, io: &mut Io<'_, A>) {
        let Some(group) = &mut self.group else { return };
        let (mut writes, mut tickets) = (Vec::new(), Vec::new());
        while let Some(ticket) = group.ready(&mut writes) {
            tickets.push((META_GROUP, ticket));
            self.coverage.submitted();
        }
        if !tickets.is_empty() {
            let records = writes.into_iter().map(wal_record).collect();
            io.out.push(Output::Log(Submission { records, tickets }));
        }
    }

    /// Sends what the others are to hear.
    fn talk<A: Account>(&mut self, io: &mut Io<'_, A>) {
        let Some(group) = &mut self.group else { return };
        if group.wants_offer() {
            let snapshot = self.assets.snapshot();
            let (index, term) = (snapshot.index, snapshot.term);
            let data = serde_json::to_vec(&snapshot).unwrap_or_default().into();
            let members = group.members().clone();
            group.offer(Offer { index, term, members, data });
        }
        for message in group.take_messages() {
            if message.get_msg_type() == MessageType::MsgSnapshot {
                // All of it is in there. If it gets lost, that shows with what comes next.
                group.report_offer(message.to, true);
            }
            io.out.push(Output::Raft { to: message.to, group: META_GROUP, message });
        }
        let members = group.members();
        // What was offered may be from the time before it went.
        let is_enough = match members.voters.contains(&self.assets.replica()) {
            true => group.has_changed(),
            false => members.voters.len() >= VOTERS,
        };
        if is_enough && members.voters_outgoing.is_empty() && !self.assets.is_forgetful() {
            self.assets.has_returned();
        }
        let leader = group.leader().unwrap_or(0);
        let leads = !group.is_leader() || group.may_lead();
        self.assets.set_place(self.assets.replica(), if leads { leader } else { 0 });
    }

    /// A submission is durable.
    pub(crate) fn persisted<A: Account>(&mut self, io: &mut Io<'_, A>, ticket: Ticket, lsn: Lsn) {
        let Some(group) = &mut self.group else { return };
        let committed = group.persisted(ticket);
        self.coverage.persisted(group.last_index(), lsn);
        self.apply(io, committed);
        self.cover();
    }

    fn apply<A: Account>(&mut self, io: &mut Io<'_, A>, committed: Vec<Committed>) {
        let Some(last) = committed.last().map(|entry| entry.index) else { return };
        for entry in committed {
            io.out.committed(META_GROUP, &entry);
            if let Some(group) = &mut self.group {
                group.apply_change(&entry);
                group.applied(entry.index);
            }
            self.apply_one(io, &entry);
        }
        self.cover();
        let assets = self.assets.clone();
        io.out.tell(move || assets.set_known(last));
    }

    /// What is applied need not stay in the log.
    fn cover(&mut self) {
        if let Some(group) = &self.group {
            self.coverage.caught_up(group.applied_index(), group.last_index());
        }
    }

    fn apply_one<A: Account>(&mut self, io: &mut Io<'_, A>, entry: &Committed) {
        if entry.data.is_empty() || entry.kind != EntryKind::Normal {
            return self.assets.decide(|r| r.begin_term(entry.index, entry.term));
        }
        let Logged { change, by } = match Logged::decode(&entry.data) {
            Ok(logged) => logged,
            Err(e) => return tracing::error!("JetStream: registry record {}: {e}", entry.index),
        };
        let is_ours = by.0 == self.assets.replica();
        let asked = is_ours.then(|| self.asked.remove(&by.1)).flatten().map(|a| a.told);
        if is_ours {
            self.reports.recorded(&change, by.1);
        }
        let is_left = is_ours && asked.is_none();
        let told = asked.unwrap_or_else(|| Box::new(|| {}));
        match self.assets.decide(|r| r.apply(entry.index, change)) {
            Applied::Created(record) => match self.assets.get(record.group) {
                Some(asset) if asset.is_on(self.assets.replica()) => self.begin(io, &asset, told),
                _ => io.out.push(Output::Tell(told)),
            },
            Applied::Placed(groups) => {
                groups.into_iter().for_each(|group| self.place(io, group));
                io.out.push(Output::Tell(told));
            }
            Applied::Deleted(Some(record)) => self.remove(io, record.group, told),
            Applied::Restored(record) if is_left => {
                // Nobody knew whether it would be recorded, and who had restored it has gone.
                if let Some(asset) = self.assets.get(record.group) {
                    self.serve_restored(io, &asset);
                }
            }
            Applied::Restored(_) | Applied::Updated | Applied::Deleted(None) | Applied::Known => {
                io.out.push(Output::Tell(told));
            }
        }
    }

    fn begin<A: Account>(&self, io: &mut Io<'_, A>, asset: &Asset, told: Told) {
        let dir = store::dir(&asset.account, &asset.config.name, asset.group);
        // A server that dies while it makes them has not heard yet that the stream is recorded.
        let disk = &self.stores.disk;
        let is_left = || adopt::is_untouched(disk, &dir, &asset.account, asset.group);
        let has_files = disk.list(&dir).is_ok();
        if has_files
            && !asset.is_shared()
            && store::unsettled(&**disk).iter().any(|r| r.group == asset.group)
        {
            self.serve_restored(io, asset);
            return io.out.push(Output::Tell(told));
        }
        if has_files && !is_left() {
            // A new stream would begin by removing them.
            tracing::error!(
                "JetStream stream '{} > {}': {FOUND}",
                asset.account,
                asset.config.name
            );
            self.assets.decide(|r| r.set_aside(asset.group, FOUND.to_owned()));
            return io.out.push(Output::Tell(told));
        }
        let unused = self.as_unused(io, asset);
        io.out.push(Output::Give(asset.group, Input::Begin(unused, told)));
    }

    fn as_unused<A: Account>(&self, io: &Io<'_, A>, asset: &Asset) -> Unused<A> {
        let account = io.around.account(&asset.account);
        let placement = Placement::of(asset, self.assets.replica(), self.assets.index());
        Unused::new(asset, placement, account, self.stores.clone())
    }

    /// The replicas of a stream are others, or are to be: the one here learns of it, begins or
    /// ends.
    fn place<A: Account>(&mut self, io: &mut Io<'_, A>, group: u64) {
        let me = self.assets.replica();
        let Some(asset) = self.assets.decide(|r| r.serve_again(group, me)) else { return };
        if asset.is_on(me) {
            let unused = self.as_unused(io, &asset);
            return io.out.push(Output::Give(group, Input::Place(unused)));
        }
        self.assets.decide(|r| r.files_left(asset.record()));
        self.remove(io, group, Box::new(|| {}));
    }

    /// The log failed before it had all changes. Who waits is told: only a restart can tell
    /// which it has.
    pub(crate) fn lost(&mut self) {
        self.lost = true;
        self.asked.clear();
        self.group = None;
        self.assets.set_place(self.assets.replica(), 0);
    }

    /// Begins a snapshot if the log is needed for what was applied.
    pub(crate) fn checkpoint<A: Account>(&mut self, io: &mut Io<'_, A>) {
        if let Some((job, covers)) = self.begin_save() {
            let job = Box::new(Job::Snapshot(job, covers));
            io.out.push(Output::Job { group: META_GROUP, job });
        }
    }

    /// That has ended.
    pub(crate) fn job_done<A: Account>(&mut self, io: &mut Io<'_, A>, done: JobDone) {
        let JobDone::Snapshot(result, covers) = done else { return };
        match self.saved(result, covers) {
            Ok(lsn) => {
                io.out.push(Output::Floor { group: META_GROUP, lsn });
                io.out.push(Output::Recorded(None));
                // Two hold all of it, then the log may go.
                self.checkpoint(io);
            }
            Err(e) => io.out.push(Output::Recorded(Some(e))),
        }
    }

    /// Writes snapshots until the log is not needed for what was applied; returns below
    /// which lsn it is not. Waits for the disk.
    pub(crate) fn save(&mut self) -> io::Result<Option<Lsn>> {
        let mut floor = None;
        while let Some((job, covers)) = self.begin_save() {
            floor = Some(self.saved(job.run(), covers)?);
        }
        Ok(floor)
    }

    fn begin_save(&mut self) -> Option<(SnapshotJob, Lsn)> {
        // Without its group a snapshot would lack who this server is and what it has promised.
        let is_due = self.coverage.wants_checkpoint() && !self.lost && !self.assets.is_forgetful();
        is_due.then(|| {
            let covers = self.coverage.begin();
            let (assets, stores) = (self.assets.clone(), self.stores.clone());
            let logged = self.group.as_ref().map_or(0, Group::last_index);
            let id = self.assets.replica();
            // What the log says of the replica is let go of with it.
            let replica = self.group.as_ref().map(|group| replica_of(id, group, None));
            let replica = replica.filter(|r| !r.is_only());
            let offers = *self.assets.saving();
            (SnapshotJob { assets, stores, covers, logged, replica, offers }, covers)
        })
    }

    fn saved(&mut self, result: io::Result<()>, covers: Lsn) -> io::Result<Lsn> {
        match result {
            Ok(()) => Ok(self.coverage.done(covers)),
            Err(e) => {
                // Each is a new file, so another try proves what it says.
                self.coverage.failed(true);
                Err(e)
            }
        }
    }
}

fn settings(node: u64, voters: Vec<u64>) -> Settings {
    Settings {
        group: META_GROUP,
        node,
        voters,
        learners: Vec::new(),
        election_ticks: ELECTION,
        heartbeat_ticks: HEARTBEAT,
    }
}

#[cfg(test)]
mod meta_test;
