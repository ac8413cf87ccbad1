//! A replica that speaks remembers what it has said under its id: its term, its vote, the entries
//! it confirmed, and which changes of members it knew to be committed.

use super::history::History;
use super::{Seen, Verdict};
use crate::sim::shell::Line;
use gust_node::assets::META_GROUP;
use gust_raft::eraftpb::MessageType;
use gust_raft::{Group, LogWrite};
use std::collections::BTreeMap;

/// By group and replica.
#[derive(Default)]
pub(super) struct Promises(BTreeMap<(u64, u64), Promise>);

#[derive(Default)]
struct Promise {
    /// Term and candidate of its last vote.
    vote: (u64, u64),
    /// Term of the last leader that it confirmed entries to, and up to which index.
    confirmed: (u64, u64),
}

impl Promises {
    /// Forgets those that the replicas of a node do not keep; whether there were any.
    pub fn void_broken(&mut self, history: &History, node: &Seen<'_>) -> bool {
        let broken = self.0.extract_if(.., |(id, replica), promise| {
            let group = node.shell.group(*id).filter(|group| group.node() == *replica);
            group.is_some_and(|group| promise.is_kept(history, node, group).is_err())
        });
        broken.count() > 0
    }

    pub fn check(&mut self, history: &History, node: &Seen<'_>, line: &Line) -> Verdict {
        let (id, m) = match line {
            Line::Raft(id, m) => (*id, m),
            // The registry has removed this replica and added it again.
            Line::Welcome(server) => {
                self.0.remove(&(META_GROUP, server.replica));
                return Ok(());
            }
            _ => return Ok(()),
        };
        let promise = self.0.entry((id, m.from)).or_default();
        let before = (promise.vote, promise.confirmed);
        match m.msg_type() {
            MessageType::MsgRequestVote => promise.vote = (m.term, m.from),
            MessageType::MsgRequestVoteResponse if !m.reject => promise.vote = (m.term, m.to),
            MessageType::MsgAppendResponse if !m.reject => {
                promise.confirmed = promise.confirmed.max((m.term, m.index));
            }
            MessageType::MsgAppend | MessageType::MsgHeartbeat => return Ok(()),
            _ => {}
        }
        let group = node.shell.group(id).filter(|group| group.node() == m.from);
        let promise = Promise { vote: before.0, confirmed: before.1 };
        group.map_or(Ok(()), |group| promise.is_kept(history, node, group))
    }
}

impl Promise {
    fn is_kept(&self, history: &History, node: &Seen<'_>, group: &Group) -> Verdict {
        let (at, id, last) = (node.at, group.id(), group.last_index());
        let (term, index) = self.confirmed;
        ensure!(group.term() >= term.max(self.vote.0), "node {at} forgot its term in {id}");
        if let LogWrite::Replica { state, .. } = group.record() {
            let is_same = state.term != self.vote.0 || state.vote == self.vote.1;
            ensure!(is_same, "node {at} forgot its vote in term {} of {id}", state.term);
        }
        // Other entries may have given way to those of a later leader.
        let is_final = |at: &u64| history.log.get(&(id, *at)).is_some_and(|e| e.term == term);
        let lost = (last + 1..=index).find(is_final);
        ensure!(lost.is_none(), "node {at} forgot entry {lost:?} of {id}, which it confirmed");
        // A change is proposed when the one before is applied. Who has it, knows that.
        let open = history.changes.range((id, group.commit_index() + 1, 0)..=(id, last + 1, 0));
        let open = open.filter(|entry| history.has_synced(node.shell.assets.replica(), **entry));
        ensure!(open.count() < 2, "node {at} forgot that members of {id} have changed");
        Ok(())
    }
}
