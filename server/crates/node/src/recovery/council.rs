//! The registry's group while the log is replayed: which of its entries are committed. Those
//! of a replica that was always alone are by being there. Otherwise the next leader may
//! replace the last ones, and what was made of them is not to be seen before.

use super::Recovering;
use crate::assets::{AssetChange, Logged, META_GROUP, Replica};
use crate::identity::Identity;
use crate::loss;
use crate::place::Place;
use bytes::Bytes;
use gust_jetstream::registry::{FOUNDER, made_at, server_of};
use gust_raft::eraftpb::ConfState;
use gust_raft::{EntryKind, LogWrite, Restored};
use gust_storage::wal::{Lsn, RecoveryReport, WalRecord};

/// See the module documentation.
#[derive(Default)]
pub(crate) struct Council {
    /// What the group goes on from.
    pub restored: Restored,
    /// The id of this replica; 0: it has never had others.
    pub replica: u64,
    /// The first change of members behind those that are known.
    changed: Option<u64>,
    /// The members as the snapshot has them, and as of which index.
    kept: Option<(u64, ConfState)>,
    /// There is no snapshot, and the log does not begin with the first entry.
    is_lost: bool,
    /// It had other members, though nothing says which any more.
    had_others: bool,
}

impl Council {
    /// As a snapshot left it.
    pub(super) fn new(replica: Option<Replica>) -> Self {
        let Some(r) = replica else { return Self::default() };
        let members = ConfState {
            voters: r.voters,
            voters_outgoing: r.outgoing,
            learners: r.learners,
            learners_next: r.next_learners,
            auto_leave: false,
        };
        let (term, vote) = (r.term, r.vote);
        let kept = Some((r.index, members));
        let restored = Restored { term, vote, members: kept.clone(), ..<_>::default() };
        Self { restored, replica: r.id, kept, ..Self::default() }
    }

    /// Without a snapshot. `replica`: what the files of streams with replicas name this server; 0:
    /// there are none.
    pub(super) fn lost(replica: u64) -> Self {
        Self { replica, is_lost: true, had_others: replica > 0, ..Self::default() }
    }

    /// The files of a stream are those of this `member`, whose name tells which server this is.
    pub(super) fn learn(&mut self, member: u64) {
        if self.replica == 0 && member > 0 {
            (self.replica, self.had_others) = (server_of(member), true);
        }
    }

    /// What it has to get from the other members although the log has no gap.
    pub(super) fn lacks(&self) -> Option<&'static str> {
        (self.is_lost && self.had_others).then_some("its snapshots in meta/ or its log are lost")
    }

    /// Whether it never had others, not even some that only listened.
    pub(crate) fn was_alone(&self) -> bool {
        let only = |m: &ConfState| {
            let all = [&m.voters, &m.voters_outgoing, &m.learners, &m.learners_next];
            all.into_iter().flatten().all(|id| *id == FOUNDER)
        };
        let members = self.restored.members.as_ref();
        self.replica <= FOUNDER
            && !self.had_others
            && self.changed.is_none()
            && members.is_none_or(|(_, members)| only(members))
    }

    /// Streams that were restored here if the others agree, which nobody knows yet.
    pub(super) fn undecided_restores(&self) -> Vec<u64> {
        let restored = |data: &Bytes| match Logged::decode(data).map(|l| l.change) {
            Ok(AssetChange::Restored(record)) => Some(record.group),
            _ => None,
        };
        let applied = self.restored.applied_index;
        let rest = self.restored.tail.iter().filter(|e| e.index > applied);
        rest.filter_map(|e| restored(&e.data)).collect()
    }

    /// Whether nobody else has a say, as far as the members are known.
    fn is_alone(&self) -> bool {
        let Some((_, members)) = &self.restored.members else { return !self.had_others };
        members.voters == [self.replica] && members.voters_outgoing.is_empty()
    }

    /// Up to where it is committed.
    fn committed(&self) -> u64 {
        let last = self.restored.tail.last().map_or(0, |e| e.index);
        match self.is_alone() {
            true => self.changed.map_or(last, |at| at.max(self.restored.commit)),
            false => self.restored.commit,
        }
    }

    /// The last entry that was seen.
    fn last(&self) -> u64 {
        self.restored.tail.last().map_or(0, |e| e.index)
    }
}

impl Recovering {
    /// A record of the registry's group.
    pub(super) fn replay_registry(&mut self, record: WalRecord, lsn: Lsn) {
        match record {
            WalRecord::Entry { term, index, commit, kind, data, .. } => {
                let last = self.council.last().max(self.registry.index());
                self.changes.1.entry(last, index, lsn);
                self.changes.1.term(&self.council.restored, self.registry.term(), term, lsn);
                // What was made of the files of replicas stands in the way of their records.
                self.council.is_lost &= index > 1 || self.council.had_others;
                let kind = EntryKind::from_u8(kind).unwrap_or(EntryKind::Normal);
                if kind != EntryKind::Normal {
                    self.council.changed.get_or_insert(index);
                }
                let group = META_GROUP;
                let write = LogWrite::Entry { group, term, index, commit, kind, data };
                self.council.restored.replay(write);
            }
            WalRecord::Replica { group, state } => {
                self.council.replica = state.id;
                self.changes.1.vote(lsn);
                if self.council.changed.is_some_and(|at| at <= state.commit) {
                    self.council.changed = None;
                }
                self.council.restored.replay(LogWrite::Replica { group, state });
            }
            WalRecord::Void { group, term, index } if lsn >= self.changes.0 => {
                if index == 0 {
                    // It had no streams when it came to a cluster.
                    self.registry = crate::assets::Registry::default();
                    self.council = Council::default();
                }
                self.council.restored.replay(LogWrite::Snapshot { group, term, index });
            }
            // The snapshot is newer, and the entries before are void all the same.
            WalRecord::Void { .. } => self.council.restored.tail.clear(),
        }
        self.settle(self.council.committed());
    }

    /// A server with routes whose registry is lost must not take itself for one that was always
    /// alone: it would found a second cluster, or vote without what it has promised.
    pub(super) fn miss_registry(&mut self, identity: &Identity, report: &RecoveryReport) {
        let has_promise = identity.promise.cluster().is_some();
        let may_be_in = has_promise || identity.was_lost;
        let was_used = !self.logged.is_empty()
            || !self.streams.is_empty()
            || may_be_in && report.first_lsn > 0;
        let is_past_lost = self.is_past_lost(identity, report);
        let founded_alone =
            identity.promise.cluster().is_some_and(|c| c.members == [identity.node]);
        let is_damaged = !report.gaps.is_empty() || self.lacks_changes() || is_past_lost;
        let is_blank =
            self.council.replica == 0 && (may_be_in || self.registry.all().any(|a| a.is_shared()));
        let council = &mut self.council;
        // Checkpoints do not tell what was confirmed after them.
        let is_log_gone = !report.gaps.is_empty() && report.records == 0;
        // Or the log goes on from a snapshot that is not there.
        let (restored, index) = (&council.restored, self.registry.index());
        if !council.was_alone()
            && (is_log_gone || is_past_lost || restored.begins > index || restored.commit > index)
        {
            (council.is_lost, council.had_others) = (true, true);
        }
        if is_damaged && is_blank && !founded_alone {
            council.had_others = true;
            council.is_lost |= is_past_lost;
        }
        council.had_others |=
            council.is_lost && was_used && !(founded_alone && council.was_alone());
        if !council.was_alone() && self.changes.1.may_lack_vote(report) {
            (council.is_lost, council.had_others) = (true, true);
        }
        for found in self.streams.values_mut().filter(|f| f.trail.may_lack_vote(report)) {
            found.doubt = Some("a part of the log that can have held its vote is missing");
        }
        let why = if is_log_gone {
            "nothing is left of the log"
        } else if is_past_lost {
            "what meta/ knew of earlier damage is lost"
        } else {
            return;
        };
        self.streams.values_mut().filter(|f| f.is_named()).for_each(|f| f.doubt = Some(why));
    }

    /// Whether an earlier start may have found damage of which nothing tells any more. A log that
    /// is whole from its very beginning shows that there was none.
    fn is_past_lost(&self, identity: &Identity, report: &RecoveryReport) -> bool {
        let disk = &*self.stores.disk;
        let is_log_whole = report.gaps.is_empty() && report.first_lsn == 0;
        let is_meta_gone = identity.was_lost && self.saved == 0 && !is_log_whole;
        !loss::is_there(disk) && (identity.has_losses || is_meta_gone || loss::read(disk).is_err())
    }

    /// Whether a loss of the registry is noted, and not accepted.
    pub(super) fn lacks_changes(&self) -> bool {
        self.losses.iter().any(|l| l.group == META_GROUP && !l.accepted)
    }

    /// A registry that lacks changes must not decide on others: what is missing may have been
    /// confirmed to who leads.
    pub(super) fn doubt(&self, place: Place, council: &Council) -> Place {
        match place {
            _ if council.had_others && self.lacks_changes() => {
                Place::Forgetful { replica: council.replica, has_vote: true }
            }
            Place::Member { replica, voters } if self.lacks_changes() => {
                let known = council.restored.members.as_ref();
                let all = known.map_or(&voters, |(_, members)| &members.voters);
                let has_vote = all.contains(&replica);
                // Nobody else could help, unless it has forgotten them too.
                match *all == [replica] && self.registry.index() > 0 {
                    true => Place::Member { replica, voters },
                    false => Place::Forgetful { replica, has_vote },
                }
            }
            place => place,
        }
    }

    /// Something of `group` proves that the stream was created.
    pub(super) fn prove_created(&mut self, group: u64) {
        if self.registry.knows(group) || self.council.last() <= self.registry.index() {
            return;
        }
        let creates = |data: &Bytes| match Logged::decode(data).map(|l| l.change) {
            Ok(AssetChange::Created(r) | AssetChange::Restored(r)) => r.group == group,
            _ => false,
        };
        let applied = self.registry.index();
        let mut pending = self.council.restored.tail.iter().filter(|e| e.index > applied);
        if let Some(index) = pending.find(|e| creates(&e.data)).map(|e| e.index) {
            self.settle(index);
        }
    }

    /// The replica `id` of a stream has been here: the change that made it was committed.
    pub(super) fn prove_made(&mut self, id: u64) {
        if made_at(id) > self.registry.index() {
            self.settle(made_at(id));
        }
    }

    /// Applies what is committed up to `index`.
    fn settle(&mut self, index: u64) {
        let tail = &self.council.restored.tail;
        let mut at = tail.partition_point(|e| e.index <= self.registry.index());
        while let Some(entry) = self.council.restored.tail.get_mut(at).filter(|e| e.index <= index)
        {
            at += 1;
            let (index, term, kind) = (entry.index, entry.term, entry.kind);
            let data = match kind {
                // From here on only where it stood is of interest.
                EntryKind::Normal => std::mem::take(&mut entry.data),
                _ => Bytes::new(),
            };
            if data.is_empty() {
                self.registry.begin_term(index, term);
                continue;
            }
            match Logged::decode(&data) {
                Ok(logged) => self.change(index, logged.change),
                Err(e) => tracing::error!("JetStream: registry record {index}: {e}"),
            }
        }
    }

    /// The group, all of the log being read.
    pub(super) fn take_council(&mut self) -> Council {
        let mut council = std::mem::take(&mut self.council);
        let (index, term) = (self.registry.index(), self.registry.term());
        // A snapshot that came from a leader may stand where the log has another leader's entry.
        let is_logged = index > self.saved || council.was_alone();
        let entry = council.restored.tail.iter().find(|e| is_logged && e.index == index);
        council.restored.applied_term = entry.map_or(term, |e| e.term);
        council.restored.applied_index = index;
        council.restored.commit = council.restored.commit.max(index);
        let is_accepted = self.losses.iter().any(|l| l.group == META_GROUP && l.accepted);
        if (council.is_alone() && council.changed.is_none()) || is_accepted {
            // What it has is committed, with holes too: nobody else has a say, or the operator has
            // decided. The group need not be made of the entries that the damage left.
            let members = council.restored.members.clone().filter(|_| !council.was_alone());
            council.restored = Restored {
                commit: index,
                members: members.map(|(_, members)| (index, members)),
                tail: Vec::new(),
                begins: index,
                ..council.restored
            };
            return council;
        }
        let known = council.restored.members.as_ref().map(|(at, _)| *at);
        if council.kept.as_ref().map(|(at, _)| *at) > known {
            // The snapshot came from a leader, and the log was not told before the end.
            council.restored.members = council.kept.take();
        }
        council
    }
}
