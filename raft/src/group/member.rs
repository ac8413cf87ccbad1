//! Members of a group: how they change, who leads next, and what becomes of one that is
//! too far behind for the leader's log.
//!
//! Voters change through joint consensus only, and it is never left by itself: whoever
//! leads while the group is joint asks [`Group::finish_change`] what to do. A leader that
//! is to go hands over before, while it still counts.

use super::{Group, MAX_COPIED, Settings};
use crate::error::{ProposeError, ResumeError};
use crate::restore::{LogEntry, RestoreError, Restored};
use crate::write::{Committed, EntryKind, LogWrite, Offer};
use prost::Message as _;
use raft::{Changer, ProgressState, SnapshotStatus, StateRole};
use raft_proto::eraftpb::{
    ConfChange, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Entry, Snapshot,
};

/// Most members: the log counts them in a byte.
const MAX_MEMBERS: usize = 255;
/// Under load so many entries are on their way at any moment.
const IN_FLIGHT: u64 = 256;

/// What the leader does next to finish a change of members.
#[derive(Debug, Clone, PartialEq)]
pub enum Finish {
    /// Propose this.
    Propose(ConfChangeV2),
    /// Hand over to this member: the leader itself is to go.
    HandOver(u64),
}

impl Group {
    /// Members as of the last applied change.
    pub fn members(&self) -> &ConfState {
        self.node.store().conf()
    }

    /// Up to which index the leader knows the log of `member` to be the same as its own;
    /// `None` if this replica does not lead, or has no such member.
    pub fn matched(&self, member: u64) -> Option<u64> {
        let progress = self.node.raft.prs().get(member);
        progress.filter(|_| self.is_leader()).map(|p| p.matched)
    }

    /// Whether `member` answers the leader and lacks no more than its last `near` entries. One
    /// that [went](Group::report_unreachable) does not, whatever it had.
    pub fn follows(&self, member: u64, near: u64) -> bool {
        let progress = self.node.raft.prs().get(member);
        let follows = |p: &raft::Progress| {
            p.state == ProgressState::Replicate
                && p.matched.saturating_add(near) >= self.last_index()
        };
        self.is_leader() && progress.is_some_and(follows)
    }

    /// Whether a change of members was applied since this replica started.
    pub fn has_changed(&self) -> bool {
        self.changed_at > 0
    }

    /// Whether a member has said something since this replica last looked who is there, once in
    /// an election timeout.
    pub fn hears(&self, member: u64) -> bool {
        let said = self.node.raft.prs().get(member).is_some_and(|p| p.recent_active);
        said || member == self.node()
    }

    /// Proposes a change of members; one at a time. Voters change through a joint
    /// configuration, see [`Group::finish_change`].
    pub fn propose_change(&mut self, change: &ConfChangeV2) -> Result<(), ProposeError> {
        if !self.is_leader() {
            return Err(ProposeError::NotLeader { leader: self.leader() });
        }
        let mut change = change.clone();
        // raft would commit a refused change as an empty entry and tell nobody.
        self.check_change(&change).map_err(ProposeError::Members)?;
        let voters = &self.members().voters;
        let is_vote = |t| t == ConfChangeType::AddNode as i32;
        let votes =
            change.changes.iter().any(|c| is_vote(c.change_type) || voters.contains(&c.node_id));
        let explicit = change.transition == ConfChangeTransition::Explicit as i32;
        let joint = votes || change.changes.len() > 1 || (explicit && !change.changes.is_empty());
        change.set_transition(match joint {
            true => ConfChangeTransition::Explicit,
            false => ConfChangeTransition::Auto,
        });
        self.propose_entry(Entry {
            entry_type: i32::from(EntryKind::ChangeV2 as u8),
            data: change.encode_to_vec().into(),
            ..Entry::default()
        })
    }

    fn check_change(&self, change: &ConfChangeV2) -> Result<(), &'static str> {
        let (members, raft) = (self.members(), &self.node.raft);
        let joint = !members.voters_outgoing.is_empty();
        let all = members.voters.len() + members.voters_outgoing.len() + members.learners.len();
        if raft.has_pending_conf() {
            Err("the last one is not applied")
        } else if joint != change.changes.is_empty() {
            Err(if joint { "the last one is not finished" } else { "it changes nothing" })
        } else if joint && !members.voters.contains(&raft.id) {
            Err("the leader is to go and has to hand over first")
        } else if all + change.changes.len() > MAX_MEMBERS {
            Err("too many members")
        } else if !joint && Changer::new(raft.prs()).enter_joint(false, &change.changes).is_err() {
            Err("nobody would vote")
        } else {
            Ok(())
        }
    }

    /// What to do about a change of members that is half done; for every leader, also one
    /// that did not begin it, to be asked whenever entries were applied.
    pub fn finish_change(&self) -> Option<Finish> {
        let (members, raft) = (self.members(), &self.node.raft);
        let due = !members.voters_outgoing.is_empty()
            && self.may_lead()
            && !raft.has_pending_conf()
            && raft.lead_transferee.is_none();
        if !due {
            None
        } else if members.voters.contains(&raft.id) {
            Some(Finish::Propose(ConfChangeV2::default()))
        } else {
            self.successor().map(Finish::HandOver)
        }
    }

    /// Whether those that were removed may be destroyed: a quorum has on disk that the last change
    /// of members is committed. Before, a restart finds the group joint and waits for their votes.
    /// An entry tells that, which the leader proposes when it is asked first.
    pub fn seal_change(&mut self) -> bool {
        let (term, change, entry) = self.seal;
        if (term, change) == (self.term(), self.members_at) {
            return self.is_leader()
                && !self.node.raft.has_pending_conf()
                && entry <= self.applied_index();
        }
        if !self.node.raft.has_pending_conf() && self.propose_entry(Entry::default()).is_ok() {
            self.seal = (self.term(), self.members_at, self.last_index());
        }
        false
    }

    /// The member that can lead soonest: one that keeps its vote, answers, and has most of
    /// the log.
    pub fn successor(&self) -> Option<u64> {
        let others = self.members().voters.iter().filter(|id| **id != self.node.raft.id);
        let follows = |id: &u64| {
            let progress = self.node.raft.prs().get(*id)?;
            (progress.state == ProgressState::Replicate).then_some((progress.matched, *id))
        };
        let best = others.filter_map(follows).max_by_key(|(matched, id)| (*matched, !id));
        best.filter(|_| self.is_leader()).map(|(_, id)| id)
    }

    /// Whether `member` is another voter that has almost all of this leader's log.
    pub fn can_succeed(&self, member: u64) -> bool {
        member != self.node.raft.id
            && self.members().voters.contains(&member)
            && self.follows(member, IN_FLIGHT)
    }

    /// Whether the voters for which `counts` holds are a quorum.
    pub fn is_quorum(&self, counts: impl Fn(u64) -> bool) -> bool {
        let most = |ids: &[u64]| 2 * ids.iter().filter(|id| counts(**id)).count() > ids.len();
        let ConfState { voters, voters_outgoing: outgoing, .. } = self.members();
        most(voters) && (outgoing.is_empty() || most(outgoing))
    }

    /// Moves leadership to a voter that has almost all of the log, so that it is done in two
    /// rounds; `false` if `to` is none. Nothing can be proposed until it is done, or an
    /// election timeout later, when this replica leads on.
    pub fn transfer_leader(&mut self, to: u64) -> bool {
        let fit = self.can_succeed(to);
        if fit {
            self.node.transfer_leader(to);
        }
        fit
    }

    /// Applies a committed change of members, before it is told to [`Group::applied`].
    /// Damaged data changes nothing.
    pub fn apply_change(&mut self, entry: &Committed) {
        let change = match entry.kind {
            EntryKind::Normal => return,
            EntryKind::Change => {
                ConfChange::decode(entry.data.clone()).map(raft_proto::ConfChangeI::into_v2)
            }
            EntryKind::ChangeV2 => ConfChangeV2::decode(entry.data.clone()),
        };
        self.changed_at = entry.index;
        if entry.index <= self.members_at {
            return;
        }
        self.members_at = entry.index;
        if let Ok(change) = change
            && let Ok(conf) = self.node.apply_conf_change(&change)
        {
            self.node.mut_store().set_conf(conf);
            self.adapt();
        }
    }

    /// Does what depends on who votes.
    pub(super) fn adapt(&mut self) {
        let (conf, me) = (self.node.store().conf(), self.node.raft.id);
        let votes = conf.voters.contains(&me) || conf.voters_outgoing.contains(&me);
        let single = conf.learners.is_empty() && is_alone(conf, me);
        let raft = &mut self.node.raft;
        // raft sets these only when it is made. A single voter has nobody to ask.
        (raft.check_quorum, raft.pre_vote) = (!single, !single);
        if !votes && raft.state != StateRole::Follower {
            // raft leads on, or wins votes that are under way, and panics then.
            let term = raft.term;
            raft.become_follower(term, 0);
        } else if self.single && !single && raft.state == StateRole::Leader {
            // Or the next tick may find that nobody answered yet.
            raft.election_elapsed = 0;
        }
        self.single = single;
    }

    /// Whether a member needs entries that are gone and there is nothing to
    /// [offer](Group::offer) it.
    pub fn wants_offer(&self) -> bool {
        let (log, raft) = (self.node.store(), &self.node.raft);
        let behind = |(id, p): (&u64, &raft::Progress)| {
            *id != raft.id
                && p.recent_active
                && p.state != ProgressState::Snapshot
                && p.next_idx <= log.dropped()
        };
        self.is_leader() && !log.has_offer() && raft.prs().iter().any(behind)
    }

    /// From now on members that need entries which are gone get `offer`; it is of a durable
    /// state of the state machine here. How that ended has to be
    /// [reported](Group::report_offer).
    pub fn offer(&mut self, offer: Offer) {
        if offer.index > self.applied_index() {
            return;
        }
        let mut snapshot = Snapshot { data: offer.data, metadata: None };
        let meta = snapshot.mut_metadata();
        (meta.index, meta.term) = (offer.index, offer.term);
        meta.set_conf_state(offer.members);
        self.node.mut_store().offer(snapshot);
    }

    /// Whether the log follows on the last offer, and will for a while.
    pub fn follows_offer(&self) -> bool {
        let log = self.node.store();
        log.has_offer() && log.bytes() <= MAX_COPIED / 2
    }

    /// Whether a member was offered something and has not gone on from it.
    pub fn is_copied(&self) -> bool {
        self.node.raft.prs().iter().any(|(_, p)| p.state == ProgressState::Snapshot)
    }

    /// What was offered is not there any more: who has not taken it gets another offer.
    pub fn end_offer(&mut self) {
        self.node.mut_store().end_offer();
        let waits =
            |(id, p): (&u64, &raft::Progress)| (p.state == ProgressState::Snapshot).then_some(*id);
        let waiting: Vec<u64> = self.node.raft.prs().iter().filter_map(waits).collect();
        waiting.into_iter().for_each(|member| self.report_offer(member, false));
    }

    /// `member` went on from an offer, or will not. Until this is said it gets nothing
    /// else.
    pub fn report_offer(&mut self, member: u64, taken: bool) {
        let progress = self.node.raft.prs().get(member);
        if let Some(p) = progress.filter(|p| p.state == ProgressState::Snapshot) {
            self.catching_up.retain(|(id, _)| *id != member);
            self.catching_up.extend(taken.then_some((member, p.pending_snapshot)));
        }
        let status = if taken { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.node.report_snapshot(member, status);
    }

    /// `member` lacks entries that it has confirmed to this leader, which asks anew what it has.
    pub fn report_lacking(&mut self, member: u64) {
        let is_follower = self.is_leader() && member != self.node();
        if let Some(progress) = self.node.raft.mut_prs().get_mut(member).filter(|_| is_follower) {
            progress.become_probe();
            progress.matched = 0;
        }
    }

    /// The server of `member` is gone: no more is kept for it than for any other.
    pub fn report_gone(&mut self, member: u64) {
        if self.catching_up.iter().any(|(id, _)| *id == member) {
            self.catching_up.retain(|(id, _)| *id != member);
            self.forget();
        }
    }

    /// Messages to `member` were dropped: what they held is sent again.
    pub fn report_unreachable(&mut self, member: u64) {
        self.node.report_unreachable(member);
    }

    /// The latest offer of a leader, if this replica is too far behind for its log. The
    /// state is to be fetched, made durable and then given to [`Group::resume`].
    pub fn take_offer(&mut self) -> Option<Offer> {
        self.offered.take().map(|o| *o)
    }

    /// Whether it can go on from `offer` now, which is to be known before the state here is
    /// replaced.
    pub fn can_resume(&mut self, offer: &Offer) -> Result<(), ResumeError> {
        self.pump();
        if self.durable < self.last_write || !self.writes.is_empty() {
            return Err(ResumeError::Busy);
        }
        let applied = self.applied_index();
        if offer.index <= applied || self.is_leader() {
            return Err(ResumeError::Needless { applied });
        }
        Ok(())
    }

    /// Gives a replica that is alone the id and the times of `settings`, for others to come. It
    /// leads on, in a new term. While something is being written or applied it is
    /// [`ResumeError::Busy`].
    pub fn rename(&mut self, settings: Settings) -> Result<(), ResumeError> {
        self.pump();
        let (index, raft) = (self.last_index(), &self.node.raft);
        let is_quiet = self.durable >= self.last_write && self.writes.is_empty();
        if !self.single || !is_quiet || self.applied_index() < index {
            return Err(ResumeError::Busy);
        }
        let members = ConfState { voters: vec![settings.node], ..ConfState::default() };
        let restored = Restored {
            term: raft.term,
            commit: index,
            applied_index: index,
            applied_term: self.node.store().term_of(index).unwrap_or(raft.term),
            members: Some((index, members)),
            ..Restored::default()
        };
        self.begin_anew(settings, restored).map_err(ResumeError::Refused)?;
        self.writes.push(self.record());
        self.campaign();
        Ok(())
    }

    /// What is still said of an older replica's tickets must not count for this new one: its own
    /// begin behind `ticket`, which that one cannot have reached.
    pub fn begin_behind(&mut self, ticket: u64) {
        self.tickets = ticket;
    }

    fn begin_anew(&mut self, settings: Settings, restored: Restored) -> Result<(), RestoreError> {
        let mut new = Group::member(settings, restored)?;
        // What is still said of tickets before must not count for those to come.
        new.tickets = self.tickets + self.last_write + 1;
        *self = new;
        Ok(())
    }

    /// Goes on from the state that `offer` spoke of, as after a restart. It is durable, and
    /// the state machine is made of it. What the log has behind it stays if it belongs
    /// there. What is to be written comes with the next [`Group::ready`].
    pub fn resume(&mut self, offer: &Offer) -> Result<(), ResumeError> {
        self.can_resume(offer)?;
        let log = self.node.store();
        let continues = log.term_of(offer.index) == Some(offer.term);
        let tail = match continues {
            true => log.range(offer.index + 1, u64::MAX).map(LogEntry::from).collect(),
            false => Vec::new(),
        };
        let raft = &self.node.raft;
        let restored = Restored {
            term: raft.term,
            vote: raft.vote,
            commit: if continues { self.commit_index().max(offer.index) } else { offer.index },
            applied_index: offer.index,
            applied_term: offer.term,
            tail,
            members: Some((offer.index, offer.members.clone())),
            begins: 0,
        };
        let settings = Settings {
            group: self.group,
            node: raft.id,
            voters: Vec::new(),
            learners: Vec::new(),
            election_ticks: raft.election_timeout(),
            heartbeat_ticks: raft.heartbeat_timeout(),
        };
        self.begin_anew(settings, restored).map_err(ResumeError::Refused)?;
        if !continues {
            let (group, term, index) = (self.group, offer.term, offer.index);
            self.writes.push(LogWrite::Snapshot { group, term, index });
        }
        self.writes.push(self.record());
        Ok(())
    }
}

/// Whether nobody else has a say.
pub(super) fn is_alone(conf: &ConfState, me: u64) -> bool {
    conf.voters == [me] && conf.voters_outgoing.iter().all(|id| *id == me)
}

/// Whether raft can start with these members; others make it panic.
pub(super) fn is_sound(conf: &ConfState) -> bool {
    let ConfState { voters, learners, voters_outgoing: outgoing, learners_next: next, .. } = conf;
    let votes = |id: &u64| voters.contains(id) || outgoing.contains(id);
    let all = [voters, learners, outgoing, next];
    let twice = |ids: &Vec<u64>| (1..ids.len()).any(|i| ids[..i].contains(&ids[i]));
    !all.iter().any(|ids| ids.contains(&0) || twice(ids))
        && (!voters.is_empty() || all.iter().all(|ids| ids.is_empty()))
        && !learners.iter().any(votes)
        && next.iter().all(|id| outgoing.contains(id) && !voters.contains(id))
}
