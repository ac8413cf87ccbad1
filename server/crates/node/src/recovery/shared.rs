//! A stream's replica among others while the log is replayed. An entry is applied when the log
//! says that it was committed: the next leader may replace the others.

use super::serve::tell_unserved;
use super::{AWAY, Found, Recovering, SHARED};
use crate::assets::{Asset, Registry};
use crate::kept;
use crate::loss::{self, FORGOTTEN, Loss, Replayed, Trail};
use crate::member::settings;
use crate::mistake::{Mistake, makes};
use crate::place::Place;
use bytes::Bytes;
use gust_jetstream::registry::{made_at, server_of};
use gust_jetstream::stream::log::Change;
use gust_raft::{Committed, EntryKind, Group, LogWrite, RestoreError, Restored};
use gust_storage::record::frames;
use gust_storage::wal::{Lsn, RecoveryReport, Wal, WalRecord};
use std::collections::BTreeSet;

impl Recovering {
    /// Whether the log speaks of the stream of `group` as one of several replicas. One that was
    /// alone is until it gets a name.
    pub(super) fn is_shared(&mut self, record: &WalRecord) -> bool {
        let group = record.group();
        let names = match record {
            WalRecord::Replica { state, .. } => !state.is_only(),
            WalRecord::Void { .. } => true,
            WalRecord::Entry { .. } => false,
        };
        match self.streams.get_mut(&group) {
            Some(found) if names && !found.is_named() => {
                found.name();
                true
            }
            Some(found) => found.is_named(),
            None => names || self.registry.get(group).is_some_and(Asset::is_shared),
        }
    }

    /// A record of such a stream.
    pub(super) fn replay_shared<A>(
        &mut self,
        record: WalRecord,
        lsn: Lsn,
        host: &mut dyn super::Host<A>,
    ) {
        let group = record.group();
        let Some(found) = self.streams.get_mut(&group) else {
            if let WalRecord::Replica { state, .. } = record {
                self.named.insert(group, state.id);
            }
            return;
        };
        if !found.hears(&record, lsn) {
            return;
        }
        let write = match record {
            WalRecord::Entry { term, index, commit, kind, data, .. } => {
                let last = found.restored.tail.last().map_or(0, |e| e.index);
                let last = last.max(found.restored.begins).max(found.last.0);
                found.trail.entry(last, index, lsn);
                found.trail.term(&found.restored, found.last.1, term, lsn);
                let kind = EntryKind::from_u8(kind).unwrap_or(EntryKind::Normal);
                LogWrite::Entry { group, term, index, commit, kind, data }
            }
            WalRecord::Replica { state, .. } => {
                found.id = Some(state.id);
                found.trail.vote(lsn);
                LogWrite::Replica { group, state }
            }
            WalRecord::Void { term, index, .. } => LogWrite::Snapshot { group, term, index },
        };
        found.restored.replay(write);
        while let Some(entry) = found.next_committed() {
            host.replayed(group, &entry);
            found.last = (entry.index, entry.term);
            let data = if entry.kind == EntryKind::Normal { entry.data } else { Bytes::new() };
            let entry = Committed { data, ..entry };
            self.clock = self.clock.max(found.replay(entry, self.now));
        }
    }
}

impl Recovering {
    /// Decides which replicas go on, when all of the log was read. Returns the groups in the log
    /// if it is not known yet which of them are needed.
    pub(super) fn sort_out(&mut self, place: &Place, wal: &mut Wal) -> BTreeSet<u64> {
        let server = place.replica();
        if !makes(Mistake::VoterForgets) {
            self.miss_files(server);
        }
        if matches!(place, Place::Forgetful { .. }) {
            self.doubt_replicas(server);
            return self.logged.clone();
        }
        self.make_way_for_others(server);
        let moved = self.moved_away(server);
        moved.iter().for_each(|group| wal.release_group(*group));
        kept::forget(&*self.stores.disk, &moved);
        BTreeSet::new()
    }

    /// Whether the registry has ended this replica. The log may have let go of it before its files went.
    pub(super) fn has_left(&self, group: u64, found: &Found) -> bool {
        let asset = self.registry.get(group).filter(|asset| asset.is_shared());
        found.id.filter(|id| *id > 0).zip(asset).is_some_and(|(id, asset)| {
            made_at(id) <= self.registry.index() && asset.member_on(server_of(id)) != Some(id)
        })
    }

    /// What the log has lost, now or earlier, of replicas whose files are missing or unusable.
    /// Nothing else would tell them from those that are still to be made.
    pub(super) fn losses_without_files(&self, report: &RecoveryReport) -> Vec<Loss> {
        let all =
            self.registry.all().filter(|a| a.is_shared() && !self.streams.contains_key(&a.group));
        let loss = |asset: &Asset| {
            let (group, replica) = (asset.group, asset.member_on(self.council.replica)?);
            let known = self.losses.iter().find(|l| (l.group, l.replica) == (group, replica));
            let trail = Trail::new(known.map_or(0, |l| l.upto));
            let (account, name) = (&*asset.account, &*asset.config.name);
            let one = Replayed { account, name, group, replica, ..Replayed::registry(0, &trail) };
            // Without a gap the start of the log was recycled, or the registry lacks it too.
            match report.gaps.is_empty() {
                true => known.cloned(),
                false => loss::judge(&self.losses, report, [one].into_iter(), self.now).pop(),
            }
        };
        all.filter_map(loss).collect()
    }

    /// Sets replicas aside that may have promised something and whose files are
    /// gone: only another one may begin anew. To be called when all of the log was read.
    fn miss_files(&mut self, server: u64) {
        let (registry, named) = (&self.registry, &self.named);
        let damaged = registry.unserved().map(|u| (u.record.group, u.why.clone()));
        let mut aside: Vec<_> = damaged.filter(|(group, _)| named.contains_key(group)).collect();
        for group in &self.unused {
            let Some(asset) = registry.get(*group) else { continue };
            let Some(me) = asset.member_on(server) else { continue };
            let promised = match named.get(group) {
                // An older one that was here is of no interest.
                Some(id) => made_at(*id) >= made_at(me),
                None => asset.is_shared() && self.logged.contains(group),
            };
            // The log need not reach back to when it came. The others get along without it.
            let came_before = !asset.members.contains(&me) && made_at(me) <= self.saved;
            let has_lost = |l: &Loss| (l.group, l.replica) == (*group, me) && !l.accepted;
            if promised || asset.is_shared() && came_before || self.losses.iter().any(has_lost) {
                let why = if asset.is_shared() { AWAY } else { SHARED };
                aside.push((*group, why.to_owned()));
            }
        }
        for (group, why) in aside {
            self.unused.remove(&group);
            let known = named_as_of(&self.registry, self.named.get(&group).copied());
            self.registry.set_aside_as_of(group, why, known);
        }
    }

    /// With a registry that lacks changes only those replicas go on whose files are the ones it
    /// names. Of others nobody knows what they have promised.
    fn doubt_replicas(&mut self, server: u64) {
        self.unused.retain(|group| self.registry.get(*group).is_some_and(|a| a.is_on(server)));
        let id = |group: u64| self.streams.get(&group).and_then(|found| found.id);
        let is_doubtful = |a: &&Asset| {
            a.is_shared()
                && !self.registry.is_set_aside(a.group)
                && match self.streams.get(&a.group) {
                    Some(found) => {
                        found.id.is_some_and(|id| id > 0 && a.member_on(server) != Some(id))
                    }
                    None => server == 0 || a.is_on(server),
                }
        };
        let doubtful = self.registry.all().filter(is_doubtful).map(|a| (a.group, id(a.group)));
        for (group, id) in doubtful.collect::<Vec<_>>() {
            self.streams.remove(&group);
            self.unused.remove(&group);
            let known = named_as_of(&self.registry, id);
            self.registry.set_aside_as_of(group, FORGOTTEN.to_owned(), known);
        }
    }

    /// Streams with records in the log that have no replica here any more.
    fn moved_away(&self, server: u64) -> Vec<u64> {
        let is_elsewhere = |group: &u64| {
            server > 0
                && !self.streams.contains_key(group)
                && self.registry.get(*group).is_some_and(|a| a.is_shared() && !a.is_on(server))
        };
        self.logged.iter().copied().filter(is_elsewhere).collect()
    }

    /// The replicas of a stream are to be others: this server may get one.
    pub(super) fn replaced(&mut self, group: u64) {
        let is_there = self.streams.contains_key(&group) || self.unused.contains(&group);
        let record = self.registry.serve_again(group, self.council.replica).map(|a| a.record());
        if let Some(record) = record.filter(|_| !is_there) {
            self.open(&record);
        }
    }

    /// Gives up replicas that others have taken the place of, as all that was replayed says.
    /// Their files may go.
    fn make_way_for_others(&mut self, server: u64) {
        let (registry, index) = (&self.registry, self.registry.index());
        let is_over = |group: &u64, found: &Found| {
            let Some(asset) = registry.get(*group) else { return false };
            let now = asset.member_on(server);
            match found.id {
                // One that is newer than what is known here is still to be heard of.
                Some(id) => made_at(id) <= index && now != Some(id),
                // It has files and has promised nothing: alone it would begin anew.
                None => asset.is_shared() && now.is_none(),
            }
        };
        // What was to come here while the log was written, and is not any more.
        self.unused.retain(|group| registry.get(*group).is_some_and(|a| a.is_on(server)));
        let over = self.streams.iter().filter(|(group, found)| is_over(group, found));
        for group in over.map(|(group, _)| *group).collect::<Vec<_>>() {
            self.streams.remove(&group);
            match self.registry.get(group).cloned() {
                Some(asset) if asset.is_on(server) => drop(self.unused.insert(group)),
                Some(asset) => self.registry.files_left(asset.record()),
                None => {}
            }
        }
    }
}

/// The last change of the registry of which a replica is known here, the log having named `id`.
fn named_as_of(registry: &Registry, id: Option<u64>) -> u64 {
    registry.index().max(id.map_or(0, made_at))
}

/// Does without the replica `id` of a stream because of `why`.
pub(super) fn leave_out(registry: &mut Registry, group: u64, id: Option<u64>, why: String) {
    if let Some(asset) = registry.get(group) {
        tell_unserved(&asset.record(), &asset.config.name, &why);
    }
    registry.set_aside_as_of(group, why, named_as_of(registry, id));
}

impl Found {
    /// Whether it is one of several replicas.
    pub(super) fn is_named(&self) -> bool {
        self.id.is_some()
    }

    /// Whether a record is of this replica. Of one that was here before there may be some.
    fn hears(&mut self, record: &WalRecord, lsn: Lsn) -> bool {
        // Its own checkpoint was behind those.
        self.speaks |= self.covered > 0 && lsn >= self.covered;
        if let (WalRecord::Replica { state, .. }, Some(id)) = (record, self.id) {
            self.speaks = made_at(state.id) >= made_at(id);
        }
        self.speaks
    }

    /// It was alone so far: what it has written is committed.
    fn name(&mut self) {
        self.id = Some(0);
        let commit = self.last.0;
        self.restored = Restored { commit, begins: commit, ..Restored::default() };
    }

    /// The next entry that is committed and not applied.
    fn next_committed(&mut self) -> Option<Committed> {
        let ((applied, term), commit) = (self.last, self.restored.commit);
        let tail = &mut self.restored.tail;
        let at = tail.partition_point(|e| e.index <= applied);
        // The stream may have come from a leader whose history the log does not have.
        if at > 0 && tail[at - 1].index == applied && tail[at - 1].term != term {
            return None;
        }
        let entry = tail.get_mut(at).filter(|e| e.index == applied + 1 && e.index <= commit)?;
        let (index, term, kind) = (entry.index, entry.term, entry.kind);
        let data = match kind {
            // From here on only where it stood is of interest.
            EntryKind::Normal => std::mem::take(&mut entry.data),
            _ => entry.data.clone(),
        };
        Some(Committed { index, term, kind, data })
    }

    /// The last sequence that the log has, committed or not.
    pub(super) fn last_seq(&self) -> u64 {
        let applied = self.restored.tail.partition_point(|e| e.index <= self.last.0);
        let tail = self.restored.tail[applied..].iter().filter(|e| e.kind == EntryKind::Normal);
        let seqs = tail.flat_map(|e| frames(&e.data, false)).flatten().filter_map(|frame| {
            match Change::read(&frame) {
                Ok(Change::Message(m) | Change::Skip(m)) => Some(m.seq),
                _ => None,
            }
        });
        seqs.max().unwrap_or(0).max(self.stream.state().last_seq)
    }

    /// Its raft group; `founders`: who voted at the beginning.
    pub(super) fn group(&mut self, group: u64, founders: Vec<u64>) -> Result<Group, RestoreError> {
        let (applied_index, applied_term) = self.last;
        if let Some(me) = self.id {
            let restored = std::mem::take(&mut self.restored);
            let commit = restored.commit.max(applied_index);
            let restored = Restored { commit, applied_index, applied_term, ..restored };
            return Group::member(settings(group, me, founders), restored);
        }
        let restored = Restored {
            term: self.term,
            vote: self.vote,
            commit: applied_index,
            applied_index,
            applied_term,
            ..Restored::default()
        };
        Group::single(group, restored)
    }
}
