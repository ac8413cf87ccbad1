//! One replica of a raft group.
//!
//! The owner (a shard) calls, in this order as often as it likes:
//!
//! 1. [`Group::propose`], [`Group::step`], [`Group::tick`];
//! 2. [`Group::ready`]: hands out what must be written, and a ticket;
//! 3. [`Group::take_messages`]: to be sent now, in parallel with the write;
//! 4. when the write is durable, [`Group::persisted`]: yields committed entries
//!    and frees the messages that had to wait;
//! 5. when those entries are applied, [`Group::applied`].
//!
//! Several tickets may be under way. If a write fails the group must not be
//! told; it is poisoned and dropped.
//!
//! With several voters there is more to do: a leader acts as one when
//! [`Group::may_lead`] says so, finishes changes of members ([`Group::finish_change`]) and
//! offers its state to who is too far behind ([`Group::wants_offer`]); a follower takes
//! such an offer ([`Group::take_offer`]). [`Group::leader_lost`] and [`Group::wake`] are for
//! an owner that watches nodes, not groups.
//!
//! **Panics.** raft-rs panics on states it holds impossible. A group shares
//! nothing with others, so the owner can call it within
//! `catch_unwind(AssertUnwindSafe(..))` and on a panic drop this one group; it
//! must not be called again. [`Group::step`] refuses beforehand what a confused
//! peer could send to provoke one.
//!
//! **Cost** of one batch of a single voter, propose to applied: 0.35 µs (one
//! 128 B entry, release, 2 busy cores); memory of an idle one about 2.8 KB.

use crate::error::ProposeError;
use crate::log::MemLog;
use crate::logger;
use crate::restore::{RestoreError, Restored};
use crate::write::{Committed, EntryKind, LogWrite, Offer, Read};
use bytes::Bytes;
use gust_storage::wal::Replica;
use raft::{Config, RawNode, StateRole};
use raft_proto::eraftpb::{ConfState, Entry, HardState, Message, MessageType};
use std::collections::VecDeque;

mod check;
mod member;
mod read;
mod ready;

pub use member::Finish;
pub use read::FIRST_READ;
pub use ready::{MAX_COPIED, MAX_TAIL};

/// Most payload bytes proposed but not committed, then [`ProposeError::Full`].
pub const MAX_UNCOMMITTED: usize = 64 << 20;

/// What a replica is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// Id of the group, appears in every [`LogWrite`].
    pub group: u64,
    /// This replica's id within the group, not 0.
    pub node: u64,
    /// Who votes in a new group, including this one if it does. What the log or a
    /// checkpoint [says](Restored::members) counts more. Empty for a replica that is
    /// added to a group: it learns its members from an offer.
    pub voters: Vec<u64>,
    /// Who only receives in a new group.
    pub learners: Vec<u64>,
    /// Ticks without a leader before an election.
    pub election_ticks: usize,
    /// Ticks between heartbeats.
    pub heartbeat_ticks: usize,
}

/// One replica of a group; see the module documentation.
pub struct Group {
    group: u64,
    node: RawNode<MemLog>,
    single: bool,
    /// Term and vote last handed out for writing.
    vote: (u64, u64),
    /// Writes since the last [`Group::ready`].
    writes: Vec<LogWrite>,
    /// What tickets begin behind.
    tickets: u64,
    /// Number of the latest raft `Ready` with something to write.
    last_write: u64,
    /// Highest number that is durable.
    durable: u64,
    committed: Vec<Committed>,
    messages: Vec<Message>,
    /// Messages that may leave once this number is durable.
    held: VecDeque<(u64, Message)>,
    /// Last index put into `committed`.
    delivered: u64,
    uncommitted: usize,
    /// While commits are [held](Group::hold_commits): the last one that followers were told.
    told: Option<u64>,
    /// Changes of members up to this index are in force.
    members_at: u64,
    /// The last change of members that was applied since the start.
    changed_at: u64,
    /// Term, change of members, and the entry that was proposed to [seal](Group::seal_change) it.
    seal: (u64, u64, u64),
    /// The last term it led, and the last index when that began.
    led: (u64, u64),
    /// Members that were offered the state at this index, until they have caught up from there.
    catching_up: Vec<(u64, u64)>,
    /// Up to here the leader has dropped its log, so no member counts on these entries.
    leader_dropped: u64,
    offered: Option<Box<Offer>>,
    reads: Vec<Read>,
}

impl Group {
    /// The only replica of group `id`. Entries in `restored` are committed by
    /// being there; take them with [`Group::committed`], then
    /// [`Group::campaign`].
    pub fn single(id: u64, restored: Restored) -> Result<Self, RestoreError> {
        let settings = Settings {
            group: id,
            node: Replica::ONLY,
            voters: vec![Replica::ONLY],
            learners: Vec::new(),
            election_ticks: 10,
            heartbeat_ticks: 3,
        };
        Group::member(settings, restored)
    }

    /// A replica of a group.
    pub fn member(settings: Settings, restored: Restored) -> Result<Self, RestoreError> {
        let group = settings.group;
        let entries = restored.entries(group)?;
        let last = entries
            .last()
            .map_or((restored.applied_index, restored.applied_term), |e| (e.index, e.term));
        let changes = restored.changes(group)?;
        let (members_at, conf) = match &restored.members {
            Some((at, members)) => (*at, members.clone()),
            None => (0, ConfState::from((settings.voters, settings.learners))),
        };
        if !member::is_sound(&conf) {
            return Err(RestoreError::Refused { group });
        }
        let hard = HardState {
            term: restored.term.max(last.1),
            vote: if last.1 > restored.term { 0 } else { restored.vote },
            commit: restored.commit.max(restored.applied_index),
        };
        let vote = (hard.term, hard.vote);
        let alone = first_change(&entries, members_at).unwrap_or(last.0);
        let before = (restored.applied_index, restored.applied_term);
        let log = MemLog::new(hard, conf, before, entries);
        let config = Config {
            id: settings.node,
            election_tick: settings.election_ticks,
            heartbeat_tick: settings.heartbeat_ticks,
            applied: restored.applied_index,
            // 0, the default, means one entry per message: 800 times slower.
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 256,
            // Counted here instead, so that a full group says so.
            max_uncommitted_size: raft::NO_LIMIT,
            // Committed entries are in memory already; a limit saves nothing.
            max_committed_size_per_ready: raft::NO_LIMIT,
            ..Config::default()
        };
        let node = RawNode::new(&config, log, &logger::for_group(group))
            .map_err(|_| RestoreError::Refused { group })?;
        let mut new = Group {
            group,
            node,
            single: false,
            vote,
            writes: Vec::new(),
            tickets: 0,
            last_write: 0,
            durable: 0,
            committed: Vec::new(),
            messages: Vec::new(),
            held: VecDeque::new(),
            delivered: restored.applied_index,
            uncommitted: 0,
            told: None,
            members_at,
            changed_at: 0,
            seal: (0, 0, 0),
            led: (0, 0),
            catching_up: Vec::new(),
            leader_dropped: 0,
            offered: None,
            reads: Vec::new(),
        };
        if !restored.continues() {
            // The state came from a leader, and the process ended before the log was told.
            // What follows would stand behind entries that are void, and go with them.
            let (index, term) = before;
            new.writes.extend([LogWrite::Snapshot { group, term, index }, new.record()]);
        }
        new.adapt();
        changes.iter().for_each(|e| new.apply_change(&e.into()));
        if new.single {
            // What it has written is committed, until others have a say.
            new.node.raft.raft_log.commit_to(alone);
        }
        Ok(new)
    }

    /// Id of the group.
    pub fn id(&self) -> u64 {
        self.group
    }

    /// Id of this replica.
    pub fn node(&self) -> u64 {
        self.node.raft.id
    }

    /// Whether this replica leads.
    pub fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    /// The leader's id, if known.
    pub fn leader(&self) -> Option<u64> {
        Some(self.node.raft.leader_id).filter(|&id| id != 0)
    }

    /// The current term.
    pub fn term(&self) -> u64 {
        self.node.raft.term
    }

    /// Last index of the log.
    pub fn last_index(&self) -> u64 {
        self.node.raft.raft_log.last_index()
    }

    /// Highest index known to be committed.
    pub fn commit_index(&self) -> u64 {
        self.node.raft.raft_log.committed
    }

    /// Highest index told to [`Group::applied`].
    pub fn applied_index(&self) -> u64 {
        self.node.raft.raft_log.applied
    }

    /// Payload bytes in memory: the log's tail. For metrics and limits.
    pub fn memory(&self) -> usize {
        self.node.store().bytes()
    }

    /// Last index when this replica was elected, if it leads. What is behind it is of its
    /// own term. An empty entry does not tell: a refused change of members is one too.
    pub fn led_from(&self) -> Option<u64> {
        self.is_leader().then_some(self.led.1)
    }

    /// Whether it leads and may act so: all that leaders before it left is applied here.
    pub fn may_lead(&self) -> bool {
        self.led_from().is_some_and(|from| from <= self.applied_index())
    }

    /// Starts an election now. A single voter wins it at once and leads from
    /// then on; its first entry is empty. While it has writes under way it does not
    /// begin: to be called again when they are durable.
    pub fn campaign(&mut self) {
        // Whoever has no vote would win at once where nobody has one.
        if !self.is_leader() && self.node.raft.promotable() && !self.must_wait() {
            // Refused only for reasons that an election timeout resolves.
            let _ = self.node.campaign();
            self.note_election();
        }
    }

    /// Lets time pass by one tick.
    pub fn tick(&mut self) {
        if self.is_leader() || !self.must_wait() {
            self.node.tick();
            self.note_election();
            if self.is_leader() && !self.single {
                // Members may have got what they lacked since something was applied.
                self.forget();
            }
        }
    }

    /// Whether an election would be won at once while something is being written: raft
    /// panics then.
    fn must_wait(&mut self) -> bool {
        if !member::is_alone(self.members(), self.node.raft.id) {
            return false;
        }
        // What it said as a follower must not leave as from a leader, before the write.
        self.pump();
        self.durable < self.last_write
    }

    fn note_election(&mut self) {
        if self.is_leader() && self.led.0 != self.term() {
            // Its first entry is there already.
            self.led = (self.term(), self.last_index() - 1);
        }
    }

    /// The node of the leader is gone, or it gave up: without this, followers refuse
    /// their votes for an election timeout.
    pub fn leader_lost(&mut self) {
        if !self.is_leader() {
            self.node.raft.election_elapsed = self.node.raft.election_timeout();
        }
    }

    /// Ends its leadership without naming a successor.
    pub fn step_down(&mut self) {
        if self.is_leader() {
            // What it has said so far leaves as from a leader.
            self.pump();
            let term = self.term();
            self.node.raft.become_follower(term, 0);
        }
    }

    /// A leader says that the entry at `index`, of `term`, is committed. That counts if it is the
    /// entry which the log here has.
    pub fn learn_commit(&mut self, index: u64, term: u64) {
        if !self.is_leader() && term > 0 {
            self.node.raft.raft_log.maybe_commit(index, term);
        }
    }

    /// Heartbeats leave at once. For a leader that was not ticked for a while: otherwise
    /// its next tick may find that nobody answered lately, and end its leadership.
    pub fn wake(&mut self) {
        if self.is_leader() {
            self.node.raft.election_elapsed = 0;
            self.node.ping();
        }
    }

    /// Gives this replica an election timeout of its own for this term, of `ticks` up to twice
    /// as many. raft draws one from the thread's randomness, which nobody could repeat.
    pub fn spread_elections(&mut self, ticks: usize) {
        let seed = (self.group, self.node.raft.id, self.node.raft.term);
        let hash = [seed.0, seed.1, seed.2].iter().fold(0xcbf2_9ce4_8422_2325_u64, |h, n| {
            (h ^ n).wrapping_mul(0x0100_0000_01b3).rotate_left(23)
        });
        self.set_election_timeout(ticks + (hash % ticks.max(1) as u64) as usize);
    }

    /// Overrides the random election timeout until the next change of term or role.
    pub fn set_election_timeout(&mut self, ticks: usize) {
        self.node.raft.set_randomized_election_timeout(ticks);
    }

    /// Proposes one entry, normally everything a turn produced for the group.
    pub fn propose(&mut self, data: Bytes) -> Result<(), ProposeError> {
        let len = data.len();
        // A single large entry may pass, or it never could.
        if self.uncommitted > 0 && self.uncommitted + len > MAX_UNCOMMITTED {
            return Err(ProposeError::Full);
        }
        self.propose_entry(Entry { data, ..Entry::default() })?;
        self.uncommitted += len;
        self.told = self.told.and(Some(self.commit_index()));
        Ok(())
    }

    /// As RawNode::propose, which takes `Vec<u8>` and would copy.
    fn propose_entry(&mut self, entry: Entry) -> Result<(), ProposeError> {
        if !self.is_leader() {
            // raft would forward it silently.
            return Err(ProposeError::NotLeader { leader: self.leader() });
        }
        let proposal = Message {
            msg_type: MessageType::MsgPropose as i32,
            from: self.node.raft.id,
            entries: vec![entry],
            ..Message::default()
        };
        self.node.raft.step(proposal).map_err(|_| ProposeError::Dropped)
    }
}

/// The first change of members that is not in force yet.
fn first_change(entries: &[Entry], members_at: u64) -> Option<u64> {
    let is_change = |e: &&Entry| e.index > members_at && e.entry_type != EntryKind::Normal as i32;
    entries.iter().find(is_change).map(|e| e.index)
}

#[cfg(test)]
mod cluster_test;
#[cfg(test)]
mod group_test;
#[cfg(test)]
mod model_test;
#[cfg(test)]
mod trap_test;
