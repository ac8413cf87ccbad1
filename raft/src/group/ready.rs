//! What a group hands out: writes, messages and committed entries; and what it keeps of
//! its log in memory.

use super::Group;
use crate::write::{Committed, EntryKind, LogWrite, Ticket};
use gust_storage::wal::Replica;
use raft::ProgressState;
use raft_proto::eraftpb::{Entry, Message, MessageType};

/// Bytes of applied entries that are kept for members which do not have them yet. Who is
/// further behind gets an [offer](crate::Offer).
pub const MAX_TAIL: usize = 4 << 20;
/// The same while a member fetches what it was offered, and then the entries behind that: if they
/// were gone, it would have to begin again, for ever. Half of it is for what is
/// written while that member puts in place what it has.
pub const MAX_COPIED: usize = 128 << 20;

/// Most messages that wait for a write. When the disk hangs the oldest go: peers take them
/// for lost.
const MAX_HELD: usize = 1024;

impl Group {
    /// Appends what must be written now to `out`; `None` if nothing must.
    pub fn ready(&mut self, out: &mut Vec<LogWrite>) -> Option<Ticket> {
        self.pump();
        if self.writes.is_empty() {
            return None;
        }
        out.append(&mut self.writes);
        Some(Ticket(self.tickets + self.last_write))
    }

    /// The writes of `ticket`, and of all before it, are durable. Returns what
    /// is committed and was not returned yet.
    pub fn persisted(&mut self, ticket: Ticket) -> Vec<Committed> {
        let number = ticket.0.saturating_sub(self.tickets);
        self.durable = self.durable.max(number);
        self.node.on_persist_ready(number);
        if self.single && self.is_leader() {
            self.deliver();
        } else {
            self.pump();
        }
        std::mem::take(&mut self.committed)
    }

    /// What is committed and was not returned yet: followers learn of commits by
    /// messages, and a restart finds them in the log.
    pub fn committed(&mut self) -> Vec<Committed> {
        self.pump();
        std::mem::take(&mut self.committed)
    }

    /// Whether followers learn of a commit only with the next entry or heartbeat, or by
    /// [`Group::tell_commit`], instead of at once.
    pub fn hold_commits(&mut self, hold: bool) {
        if hold != self.told.is_some() {
            self.tell_commit();
            self.told = hold.then(|| self.commit_index());
            self.node.skip_bcast_commit(hold);
        }
    }

    /// The first index whose commit is held.
    pub fn untold_commit(&self) -> Option<u64> {
        let told = self.told.filter(|told| self.is_leader() && *told < self.commit_index())?;
        Some(told + 1)
    }

    /// Tells the followers of commits that are held.
    pub fn tell_commit(&mut self) {
        if self.untold_commit().is_some() {
            self.told = Some(self.commit_index());
            self.node.raft.bcast_append();
        }
    }

    /// Messages to peers that may leave now, in order.
    pub fn take_messages(&mut self) -> Vec<Message> {
        if !self.single {
            self.pump();
        }
        std::mem::take(&mut self.messages)
    }

    /// Entries up to `index` are applied. A single voter forgets them; others
    /// keep them for members that do not have them yet, up to [`MAX_TAIL`].
    pub fn applied(&mut self, index: u64) {
        let log = &self.node.raft.raft_log;
        // raft panics beyond these bounds.
        let index = index.min(log.committed).min(log.persisted);
        if index <= log.applied {
            return;
        }
        self.node.advance_apply_to(index);
        if self.single {
            self.node.mut_store().compact(index);
        } else {
            self.forget();
        }
    }

    /// Forgets entries up to `index`, at most what is applied: when memory is short, or
    /// when all members have them, which only the leader finds out by itself. A
    /// member that still needs them gets an offer.
    pub fn compact(&mut self, index: u64) {
        let index = index.min(self.applied_index());
        self.node.mut_store().compact(index);
    }

    /// Keeps no more than [`MAX_TAIL`] for now, also for members that catch up.
    pub fn shorten_log(&mut self) {
        let applied = self.applied_index();
        self.node.mut_store().shrink(MAX_TAIL, applied);
    }

    /// Forgets what all members have, and what is too much.
    pub(super) fn forget(&mut self) {
        let applied = self.applied_index();
        let mut everywhere = applied;
        let mut copied = None;
        let (before, log) = (std::mem::take(&mut self.catching_up), self.node.store());
        for (&id, p) in self.node.raft.prs().iter().filter(|(id, _)| **id != self.node.raft.id) {
            let offered = match p.state {
                ProgressState::Snapshot => Some(p.pending_snapshot),
                ProgressState::Replicate if log.bytes() <= MAX_TAIL / 2 => None,
                // The log is long for another one.
                ProgressState::Replicate if p.matched >= applied => None,
                _ => before.iter().find(|(member, _)| *member == id).map(|(_, index)| *index),
            };
            let has = p.matched.max(offered.unwrap_or(0));
            if offered.is_some() && has >= log.dropped() && self.is_leader() {
                self.catching_up.push((id, has));
                copied = Some(copied.map_or(has, |c: u64| c.min(has)));
            }
            everywhere = everywhere.min(has);
        }
        if !self.is_leader() {
            everywhere = self.leader_dropped.min(applied);
        }
        // Who is new does not know the first members, and changes of them would say
        // nothing to it. Without the first entries it gets an offer, which has them all.
        let changed = self.changed_at.min(applied);
        let log = self.node.mut_store();
        log.compact(everywhere.max(changed));
        log.shrink(MAX_TAIL, copied.map_or(applied, |c| c.min(applied)));
        if copied.is_some() {
            log.shrink(MAX_COPIED, applied);
        }
    }

    /// Moves everything raft has to say into our queues.
    pub(super) fn pump(&mut self) {
        if self.node.has_ready() {
            let mut ready = self.node.ready();
            let number = ready.number();
            let before = self.writes.len();
            if let Some(h) = ready.hs()
                && (h.term, h.vote) != self.vote
            {
                self.vote = (h.term, h.vote);
                let record = self.record();
                self.writes.push(record);
            }
            let entries = ready.take_entries();
            let committed = self.commit_index();
            self.writes.extend(entries.iter().map(|e| LogWrite::Entry {
                group: self.group,
                term: e.term,
                index: e.index,
                commit: committed.min(e.index),
                kind: EntryKind::of(e),
                data: e.data.clone(),
            }));
            self.node.mut_store().append(entries);
            if self.writes.len() > before {
                self.last_write = number;
            }
            // A leader's messages leave while it writes, all others after it.
            ready.take_messages().into_iter().for_each(|m| self.post(m));
            let need = self.last_write;
            self.held.extend(ready.take_persisted_messages().into_iter().map(|m| (need, m)));
            self.held.drain(..self.held.len().saturating_sub(MAX_HELD));
            if !ready.read_states().is_empty() {
                self.confirm(ready.take_read_states());
            }
            self.collect(ready.take_committed_entries());
            self.node.advance_append_async(ready);
            if self.durable >= self.last_write {
                // Nothing to write: without this raft would keep a record of
                // each such turn for ever.
                self.node.on_persist_ready(number);
            }
        }
        while let Some((need, _)) = self.held.front()
            && *need <= self.durable
        {
            self.held.pop_front().into_iter().for_each(|(_, m)| self.post(m));
        }
    }

    /// Queues a message, in place of the last one to that peer if it says all that one does.
    fn post(&mut self, mut message: Message) {
        if message.msg_type() == MessageType::MsgAppend {
            // raft has no use for this field here. Else each follower would keep a full tail.
            message.reject_hint = self.node.store().dropped();
        }
        match self.messages.iter_mut().rfind(|m| m.to == message.to) {
            Some(last) if supersedes(&message, last) => *last = message,
            _ => self.messages.push(message),
        }
    }

    /// What this replica promised, to be written again when a checkpoint lets go of the
    /// records that say it: only then may they go.
    pub fn record(&self) -> LogWrite {
        let members = self.members();
        let state = Replica {
            id: self.node.raft.id,
            term: self.vote.0,
            vote: self.vote.1,
            // What the members are as of. More may be committed, which entries tell.
            commit: self.applied_index().max(self.members_at),
            voters: members.voters.clone(),
            outgoing: members.voters_outgoing.clone(),
            learners: members.learners.clone(),
            next_learners: members.learners_next.clone(),
        };
        LogWrite::Replica { group: self.group, state: Box::new(state) }
    }

    /// Has the next [`Group::ready`] write down that all which is applied is committed. Else only
    /// the next entry does; a single voter knows it anyway.
    pub fn write_commit(&mut self) {
        if !self.single {
            self.writes.push(self.record());
        }
    }

    /// Takes committed entries straight from the log: a round through raft's
    /// `Ready` for them would be half the cost of a batch. They are told to raft
    /// with the next one, which skips those that are applied by then.
    fn deliver(&mut self) {
        let log = &self.node.raft.raft_log;
        let upto = log.committed.min(log.persisted);
        if upto > self.delivered {
            // Persisted entries are in the log until they are applied.
            let entries = self.node.store().range(self.delivered + 1, upto).cloned().collect();
            self.collect(entries);
        }
    }

    fn collect(&mut self, entries: Vec<Entry>) {
        for e in entries {
            if e.index <= self.delivered {
                continue;
            }
            self.delivered = e.index;
            self.uncommitted = self.uncommitted.saturating_sub(e.data.len());
            let kind = EntryKind::of(&e);
            self.committed.push(Committed { index: e.index, term: e.term, kind, data: e.data });
        }
        if !self.is_leader() {
            // What it proposed may never commit.
            self.uncommitted = 0;
        }
    }
}

/// Whether `old` need not be sent if `new` is: raft announces each commit by an append without
/// entries, and answers each append. To raft the old one is merely lost.
fn supersedes(new: &Message, old: &Message) -> bool {
    let is_alike = (new.msg_type, new.term) == (old.msg_type, old.term);
    is_alike
        && match old.msg_type() {
            MessageType::MsgAppend => old.entries.is_empty() && old.index == new.index,
            MessageType::MsgAppendResponse => !old.reject && !new.reject && old.index <= new.index,
            _ => false,
        }
}
