//! Which servers decide on streams.

use super::{Meta, NEAR, VOTERS};
use crate::assets::META_GROUP;
use crate::io::{Account, Io, Output};
use gust_cluster::found::MOST_MEMBERS;
use gust_jetstream::registry::{AssetChange, Registry, Server};
use gust_raft::eraftpb::{
    ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Message, MessageType,
};
use gust_raft::{Finish, Group};
use std::collections::BTreeMap;

/// Ticks after which a voter that does not follow gives its vote to a server that has none.
const GONE: u32 = 600;

/// How a follower says that it lacks what it has confirmed. raft never sends this, and servers that
/// do not know it ignore it.
const LACKING: MessageType = MessageType::MsgSnapStatus;

impl Meta {
    /// Another server's replica says something.
    pub(crate) fn step<A: Account>(&mut self, io: &mut Io<'_, A>, message: Message) {
        let Some(group) = &mut self.group else { return };
        let Message { from, to, term, commit, .. } = message;
        let is_current = to == group.node() && term >= group.term();
        match message.msg_type() {
            LACKING if is_current => group.report_lacking(from),
            // The end of the log was lost without a trace. The leader would never send it again.
            // Who is made anew hears such words too, which are meant for what it was before.
            MessageType::MsgHeartbeat
                if is_current && commit > group.last_index() && !self.assets.is_forgetful() =>
            {
                tracing::error!(
                    "JetStream: the registry of streams lacks changes that this server has \
                     confirmed; it gets them again. Check the disk"
                );
                let message = Message {
                    msg_type: LACKING as i32,
                    to: from,
                    from: to,
                    term,
                    ..<_>::default()
                };
                io.out.push(Output::Raft { to: from, group: META_GROUP, message });
            }
            _ => {
                if let Err(e) = group.step(message) {
                    tracing::debug!("JetStream: the registry of streams: {e}");
                }
            }
        }
    }

    /// A server wants to be in the cluster. Who leads gives it a replica and has it recorded
    /// under its name.
    pub(crate) fn admit<A: Account>(&mut self, io: &mut Io<'_, A>, server: Server) {
        let Some(group) = self.group.as_mut().filter(|g| g.may_lead()) else { return };
        if self.assets.read(|r| r.removed().iter().any(|s| s.node == server.node)) {
            return;
        }
        let known = self.assets.decide(|r| r.servers().find(|s| s.node == server.node).cloned());
        let members = group.members();
        let is_member = |id| members.voters.contains(&id) || members.learners.contains(&id);
        let replica = match (server.replica, &known) {
            (0, Some(known)) => known.replica,
            (0, None) => {
                // Two may come at once.
                let all = members.voters.iter().chain(&members.learners).copied().max();
                let recorded =
                    self.assets.decide(|r| r.servers().chain(r.removed()).map(|s| s.replica).max());
                let last = all.max(recorded).max(self.given.values().copied().max());
                *self.given.entry(server.node.clone()).or_insert(last.unwrap_or(0) + 1)
            }
            (replica, Some(known)) if known.replica == replica => replica,
            // Founders have theirs from the start, also one that was away until now.
            (replica, _) if is_member(replica) || replica <= MOST_MEMBERS as u64 => replica,
            // Nobody gave it that one.
            _ => return,
        };
        let has_forgotten = server.replica == 0 && !self.fresh.contains(&replica);
        let server = Server { replica, ..server };
        let is_member = is_member(replica);
        if known.as_ref() != Some(&server) {
            self.change(AssetChange::Joined(server), Box::new(|| {}));
        } else if is_member && !has_forgotten {
            io.out.push(Output::Welcome(server));
        } else {
            // What one had that has forgotten it does not count: it goes, and comes as a new one.
            let kind = match is_member {
                true => ConfChangeType::RemoveNode,
                false => ConfChangeType::AddLearnerNode,
            };
            match group.propose_change(&one(kind, replica)) {
                Ok(()) if !is_member => drop(self.fresh.insert(replica)),
                Ok(()) => {}
                // It asks again.
                Err(e) => tracing::debug!("JetStream: the registry's replica {replica}: {e}"),
            }
        }
    }

    /// Sees to it that as many servers vote as can.
    pub(super) fn grow(&mut self) {
        let Some(group) = self.group.as_mut().filter(|g| g.may_lead()) else {
            return self.absent.clear();
        };
        let change = match group.finish_change() {
            Some(Finish::Propose(change)) => change,
            Some(Finish::HandOver(to)) => {
                group.transfer_leader(to);
                return;
            }
            None if !group.members().voters_outgoing.is_empty() => return,
            None if let Some(change) = self.assets.read(|r| replaced(group, r)) => change,
            None if let Some(replica) = self.assets.read(|r| left_out(group, r)) => {
                self.fresh.insert(replica);
                one(ConfChangeType::AddLearnerNode, replica)
            }
            None => {
                // One that is gone would be missing for every decision, this one too.
                let follows = |id: u64| id == group.node() || group.follows(id, NEAR);
                let absent = group.members().voters.iter().filter(|id| !follows(**id));
                let since = |id: &u64| (*id, self.absent.get(id).copied().unwrap_or(self.ticks));
                self.absent = absent.map(since).collect();
                let is_gone = |id| self.absent.get(&id).is_some_and(|at| self.ticks - at >= GONE);
                let mut changes = self.assets.read(|r| next(group.members(), r, follows, is_gone));
                if changes.is_empty() && self.absent.is_empty() {
                    let fits = |id| follows(id) && !self.assets.read(|r| r.is_out(id));
                    changes = spread(group.members(), group.node(), &self.zones, fits);
                }
                if changes.is_empty() {
                    return;
                }
                ConfChangeV2 { changes, ..ConfChangeV2::default() }
            }
        };
        if let Err(e) = group.propose_change(&change) {
            tracing::debug!("JetStream: members of the registry's group: {e}");
        }
    }
}

/// The next change on the way to the members that the registry's servers should be; empty: none.
fn next(
    members: &ConfState,
    registry: &Registry,
    follows: impl Fn(u64) -> bool,
    is_gone: impl Fn(u64) -> bool,
) -> Vec<ConfChangeSingle> {
    let (voters, learners) = (members.voters.iter().copied(), members.learners.iter().copied());
    if let Some(old) = registry.removed().iter().find(|s| members.learners.contains(&s.replica)) {
        return vec![single(ConfChangeType::RemoveNode, old.replica)];
    }
    let spare = learners.filter(|id| follows(*id) && !registry.is_out(*id));
    let mut spare: Vec<_> = spare.map(|id| single(ConfChangeType::AddNode, id)).collect();
    let substitutes = spare.len().min(1);
    let goes = |old: &u64| {
        let following = voters.clone().filter(|id| id != old && follows(*id)).count();
        let has_quorum = 2 * (following + substitutes) > voters.len() - 1 + substitutes;
        has_quorum && (registry.is_out(*old) || (substitutes > 0 && is_gone(*old)))
    };
    if let Some(old) = voters.clone().find(goes) {
        spare.truncate(substitutes);
        spare.push(single(ConfChangeType::AddLearnerNode, old));
        return spare;
    }
    // An even number would stop as soon as the one below it.
    let size = [MOST_MEMBERS, VOTERS].into_iter().find(|size| *size <= voters.len() + spare.len());
    spare.truncate(size.unwrap_or(0).saturating_sub(voters.len()));
    spare
}

/// Gives a vote from the zone that has most to a learner that `fits`, in a zone that has at least
/// two fewer: the loss of one zone should leave a quorum. The `leader` keeps its vote.
fn spread(
    members: &ConfState,
    leader: u64,
    zones: &BTreeMap<u64, String>,
    fits: impl Fn(u64) -> bool,
) -> Vec<ConfChangeSingle> {
    let votes = |id: &u64| {
        let zone = zones.get(id)?;
        Some((members.voters.iter().filter(|v| zones.get(*v) == Some(zone)).count(), *id))
    };
    let old = members.voters.iter().filter(|id| **id != leader).filter_map(votes).max();
    let new = members.learners.iter().filter(|id| fits(**id)).filter_map(votes).min();
    match old.zip(new) {
        Some(((most, old), (fewest, new))) if most >= fewest + 2 => {
            vec![single(ConfChangeType::AddNode, new), single(ConfChangeType::AddLearnerNode, old)]
        }
        _ => Vec::new(),
    }
}

/// Has the learner `to` vote in place of the voter that has least of the log, so that it can lead.
pub(super) fn give_vote(group: &mut Group, to: u64) {
    let others = group.members().voters.iter().copied().filter(|id| *id != group.node());
    let old = others.min_by_key(|id| (group.follows(*id, NEAR), group.matched(*id)));
    let old = single(ConfChangeType::AddLearnerNode, old.unwrap_or(group.node()));
    let changes = vec![single(ConfChangeType::AddNode, to), old];
    if group.follows(to, NEAR)
        && let Err(e) = group.propose_change(&ConfChangeV2 { changes, ..ConfChangeV2::default() })
    {
        tracing::debug!("JetStream: members of the registry's group: {e}");
    }
}

/// A server that is recorded and no member: it had forgotten something and went, and who led did
/// not come to let it in again. One that another took the place of does not, until it returns.
fn left_out(group: &Group, registry: &Registry) -> Option<u64> {
    let members = group.members();
    let is_member = |id: &u64| members.voters.contains(id) || members.learners.contains(id);
    let is_last = |s: &&Server| registry.successor(s).is_none();
    let can = members.voters_outgoing.is_empty();
    let mut left =
        registry.servers().filter(is_last).map(|s| s.replica).filter(|id| !is_member(id));
    left.next().filter(|_| can)
}

/// A server came under the name of one that voted, with an empty store: it votes in its place.
fn replaced(group: &Group, registry: &Registry) -> Option<ConfChangeV2> {
    let members = group.members();
    let takes = |old: u64, new: u64| match registry.servers().find(|s| s.replica == old) {
        Some(known) => registry.successor(known).is_some_and(|s| s.replica == new),
        // It went before it said who it is.
        None => !group.follows(old, u64::MAX),
    };
    let next: Vec<u64> =
        members.learners.iter().filter(|id| group.follows(**id, NEAR)).copied().collect();
    let pair = |old: &u64| Some((*old, *next.iter().rev().find(|new| takes(*old, **new))?));
    let (gone, new) = members.voters.iter().find_map(pair)?;
    let changes =
        vec![single(ConfChangeType::AddNode, new), single(ConfChangeType::RemoveNode, gone)];
    Some(ConfChangeV2 { changes, ..ConfChangeV2::default() })
}

fn one(kind: ConfChangeType, replica: u64) -> ConfChangeV2 {
    ConfChangeV2 { changes: vec![single(kind, replica)], ..ConfChangeV2::default() }
}

fn single(kind: ConfChangeType, replica: u64) -> ConfChangeSingle {
    ConfChangeSingle { change_type: kind as i32, node_id: replica }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gust_jetstream::registry::ClusterChange;

    /// Who gets a vote and who loses it. Servers that are `down` have been so for long.
    fn votes(voters: u64, all: u64, leaving: u64, down: &[u64]) -> [Vec<u64>; 2] {
        let mut registry = Registry::default();
        for replica in 1..=all {
            let (node, name) = (replica.to_string(), replica.to_string());
            registry.apply(replica, AssetChange::Joined(Server { replica, node, name }));
        }
        registry.apply(99, AssetChange::Cluster(ClusterChange::Leaving(leaving)));
        let members =
            ConfState::from((Vec::from_iter(1..=voters), Vec::from_iter(voters + 1..=all)));
        let all = next(&members, &registry, |id| !down.contains(&id), |id| down.contains(&id));
        [ConfChangeType::AddNode, ConfChangeType::AddLearnerNode].map(|kind| {
            all.iter().filter(|c| c.change_type == kind as i32).map(|c| c.node_id).collect()
        })
    }

    #[test]
    fn three_or_five_vote_and_no_change_costs_the_quorum() {
        let none: [Vec<u64>; 2] = [vec![], vec![]];
        assert_eq!(votes(3, 4, 0, &[]), none);
        assert_eq!(votes(3, 6, 0, &[]), [vec![4, 5], vec![]]);
        assert_eq!(votes(3, 5, 0, &[5]), none);
        assert_eq!(votes(3, 3, 0, &[2]), none);
        assert_eq!(votes(3, 4, 0, &[2]), [vec![4], vec![2]]);
        assert_eq!(votes(3, 3, 2, &[]), [vec![], vec![2]]);
        assert_eq!(votes(3, 3, 2, &[3]), none, "one of two is no quorum");
    }
}
