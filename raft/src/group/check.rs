//! Messages of peers: what would make raft panic or step back is refused before it sees
//! it, and offers of state are kept for the owner instead of being followed.

use super::{Group, member};
use crate::error::StepError;
use crate::write::Offer;
use raft_proto::eraftpb::{Message, MessageType};

/// Terms and indexes are counted from 1, and nobody gets this far. raft adds to them.
const MOST: u64 = 1 << 62;

impl Group {
    /// Takes a message of a peer.
    pub fn step(&mut self, message: Message) -> Result<(), StepError> {
        self.check(&message)?;
        match message.get_msg_type() {
            MessageType::MsgSnapshot if !self.has(&message) => return self.keep(message),
            MessageType::MsgTimeoutNow if self.must_wait() => return Err(StepError::Dropped),
            MessageType::MsgHeartbeatResponse if message.term == self.term() => {
                self.answered(message.from);
            }
            MessageType::MsgAppend => self.leader_dropped = message.reject_hint,
            _ => {}
        }
        let done = self.node.step(message);
        self.note_election();
        done.map_err(|e| match e {
            raft::Error::StepLocalMsg | raft::Error::StepPeerNotFound => StepError::Foreign,
            _ => StepError::Dropped,
        })
    }

    /// A member that was unreachable and lacks nothing follows again. raft finds that out with
    /// the next entry only, and until then an idle group could not hand over to it.
    fn answered(&mut self, member: u64) {
        let (leads, last) = (self.is_leader(), self.last_index());
        if let Some(p) = self.node.raft.mut_prs().get_mut(member)
            && leads
            && p.state == raft::ProgressState::Probe
            && p.matched == last
        {
            p.become_replicate();
        }
    }

    /// Whether the log has what is offered: then raft answers so and changes nothing.
    fn has(&self, m: &Message) -> bool {
        let (log, meta) = (&self.node.raft.raft_log, m.get_snapshot().get_metadata());
        meta.index < log.committed || log.term(meta.index).is_ok_and(|term| term == meta.term)
    }

    /// raft would forget its log for state that is not here yet.
    fn keep(&mut self, mut m: Message) -> Result<(), StepError> {
        if m.term < self.term() {
            return Err(StepError::Dropped);
        }
        let mut snapshot = m.take_snapshot();
        let mut meta = snapshot.take_metadata();
        let (index, term, members) = (meta.index, meta.term, meta.take_conf_state());
        self.offered = Some(Box::new(Offer { index, term, members, data: snapshot.data }));
        Ok(())
    }

    /// Refuses what would make raft panic or step back.
    fn check(&self, m: &Message) -> Result<(), StepError> {
        let log = &self.node.raft.raft_log;
        let me = self.node.raft.id;
        // Term 0 is for messages to oneself.
        if m.to != me || m.from == me || m.from == 0 || m.term == 0 {
            return Err(StepError::Foreign);
        }
        if m.term > MOST || m.get_snapshot().get_metadata().index > MOST {
            return Err(StepError::Inconsistent);
        }
        match MessageType::try_from(m.msg_type).map_err(|_| StepError::Foreign)? {
            // A leader commits no more than what this replica acknowledged.
            MessageType::MsgHeartbeat if m.term >= self.term() && m.commit > log.last_index() => {
                Err(StepError::Inconsistent)
            }
            MessageType::MsgAppend if m.term >= self.term() => self.check_append(m),
            MessageType::MsgAppendResponse if m.term == self.term() && self.is_leader() => {
                let matched = self.node.raft.prs().get(m.from).map_or(0, |p| p.matched);
                if m.request_snapshot != 0 {
                    Err(StepError::Foreign)
                } else if m.index.max(m.reject_hint) > log.last_index() {
                    Err(StepError::Inconsistent)
                } else if m.reject && m.index <= matched {
                    // raft 0.7.0 would step back behind what was acknowledged.
                    Err(StepError::Dropped)
                } else {
                    Ok(())
                }
            }
            MessageType::MsgSnapshot => {
                let meta = m.get_snapshot().get_metadata();
                let sound = meta.index > 0
                    && (1..=m.term).contains(&meta.term)
                    && !meta.get_conf_state().voters.is_empty()
                    && member::is_sound(meta.get_conf_state());
                if sound { Ok(()) } else { Err(StepError::Inconsistent) }
            }
            MessageType::MsgHeartbeat
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgAppend
            | MessageType::MsgAppendResponse
            | MessageType::MsgRequestVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgTimeoutNow => Ok(()),
            // Never sent by us: followers forward neither proposals nor reads.
            _ => Err(StepError::Foreign),
        }
    }

    fn check_append(&self, m: &Message) -> Result<(), StepError> {
        let log = &self.node.raft.raft_log;
        if m.index > 0 && m.log_term == 0 {
            // raft takes that for an entry it does not have.
            return Err(StepError::Inconsistent);
        }
        let (mut last, mut term) = (m.index, m.log_term.max(1));
        for e in &m.entries {
            let in_order =
                last.checked_add(1) == Some(e.index) && (term..=m.term).contains(&e.term);
            let kept =
                e.index > log.committed || log.term(e.index).is_ok_and(|t| t == 0 || t == e.term);
            if !in_order || !kept {
                return Err(StepError::Inconsistent);
            }
            (last, term) = (e.index, e.term);
        }
        if self.members().voters.is_empty() && m.index == 0 && !m.entries.is_empty() {
            // It would never learn who the first members were. The leader has an offer.
            return Err(StepError::Dropped);
        }
        Ok(())
    }
}
