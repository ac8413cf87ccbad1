//! Which replicas a stream has and is to have, as this server's registry says.

use crate::mistake::{Mistake, makes};
use gust_jetstream::registry::{Asset, made_at};
use gust_raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState};

/// See the module documentation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    /// That of this server.
    pub me: u64,
    /// Who votes at the beginning, if it is new. Empty for one that comes to others: they tell.
    pub founders: Vec<u64>,
    /// Those it is to have.
    pub target: Vec<u64>,
    /// It has them, and that is recorded.
    pub is_settled: bool,
    /// The last change of the registry that is known here.
    pub known: u64,
}

/// What is to be done next about the members of a group.
#[derive(Debug, PartialEq)]
pub(crate) enum Next {
    /// Propose this.
    Change(ConfChangeV2),
    /// Nothing now.
    Wait,
    /// They are what they are to be.
    Settled,
}

impl Placement {
    /// Of the stream `asset` on `server`, with a registry at `known`. `None`: it has no part in
    /// it, or has the stream alone.
    pub fn of(asset: &Asset, server: u64, known: u64) -> Option<Self> {
        let me = asset.member_on(server).filter(|_| asset.is_shared())?;
        let founders = match asset.members.contains(&me) {
            true => asset.members.clone(),
            false => Vec::new(),
        };
        let (target, is_settled) = (asset.target().to_vec(), asset.wanted.is_empty());
        Some(Self { me, founders, target, is_settled, known })
    }

    /// Whether `members` are those that are wanted, and that is recorded.
    pub(crate) fn is_met(&self, members: &ConfState) -> bool {
        self.is_settled && self.next(members, |_| true) == Next::Settled
    }

    /// From the `members` of the group to those that are wanted. `follows`: who has almost all of
    /// the log.
    pub(crate) fn next(&self, members: &ConfState, follows: impl Fn(u64) -> bool) -> Next {
        let (voters, learners) = (&members.voters, &members.learners);
        let is_joint = !members.voters_outgoing.is_empty();
        // Who does not know why somebody is a member does not undo it.
        let is_behind = voters.iter().chain(learners).any(|m| made_at(*m) > self.known);
        if is_joint || is_behind && !makes(Mistake::OldRegistry) || self.target.is_empty() {
            return Next::Wait;
        }
        let wanted = |m: &&u64| self.target.contains(m);
        if let Some(left) = learners.iter().find(|m| !wanted(m)) {
            return Next::Change(changes(vec![(ConfChangeType::RemoveNode, *left)]));
        }
        let is_member = |m: &&u64| voters.contains(m) || learners.contains(m);
        if let Some(new) = self.target.iter().find(|m| !is_member(m)) {
            return Next::Change(changes(vec![(ConfChangeType::AddLearnerNode, *new)]));
        }
        let follow = self.target.iter().filter(|m| follows(**m)).count();
        // Without a majority of those that stay nobody could lead once the others are gone.
        if !learners.iter().all(|m| follows(*m)) || 2 * follow <= self.target.len() {
            return Next::Wait;
        }
        // All at once: what is between could stand still without one of them.
        let join = learners.iter().map(|m| (ConfChangeType::AddNode, *m));
        let leave = voters.iter().filter(|m| !wanted(m)).map(|m| (ConfChangeType::RemoveNode, *m));
        match join.chain(leave).collect::<Vec<_>>() {
            none if none.is_empty() => Next::Settled,
            all => Next::Change(changes(all)),
        }
    }
}

fn changes(all: Vec<(ConfChangeType, u64)>) -> ConfChangeV2 {
    let single = |(kind, node_id)| ConfChangeSingle { change_type: kind as i32, node_id };
    ConfChangeV2 { changes: all.into_iter().map(single).collect(), ..ConfChangeV2::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: u64 = 4 | 9 << 32;

    fn to(target: &[u64], known: u64) -> Placement {
        let (founders, target) = (Vec::new(), target.to_vec());
        Placement { me: 1, founders, target, is_settled: false, known }
    }

    fn members(voters: &[u64], learners: &[u64]) -> ConfState {
        ConfState::from((voters.to_vec(), learners.to_vec()))
    }

    #[test]
    fn a_replica_is_replaced_in_one_step_once_the_new_one_follows() {
        let to = to(&[1, 2, NEW], 9);
        let add = changes(vec![(ConfChangeType::AddLearnerNode, NEW)]);
        assert_eq!(to.next(&members(&[1, 2, 3], &[]), |_| true), Next::Change(add));
        let (before, after) = (members(&[1, 2, 3], &[NEW]), members(&[1, 2, NEW], &[]));
        assert_eq!(to.next(&before, |_| false), Next::Wait);
        let swap = vec![(ConfChangeType::AddNode, NEW), (ConfChangeType::RemoveNode, 3)];
        assert_eq!(to.next(&before, |_| true), Next::Change(changes(swap)));
        assert_eq!(to.next(&after, |_| true), Next::Settled);
    }

    #[test]
    fn who_knows_too_little_changes_nothing() {
        assert_eq!(to(&[1, 2, 3], 8).next(&members(&[1, 2, NEW], &[]), |_| true), Next::Wait);
        let joint = ConfState { voters_outgoing: vec![3], ..members(&[1, 2], &[]) };
        assert_eq!(to(&[1, 2], 9).next(&joint, |_| true), Next::Wait);
    }

    #[test]
    fn the_others_stay_until_those_that_are_to_go_on_are_there() {
        let (to, three) = (to(&[1], 9), members(&[1, 2, 3], &[]));
        assert_eq!(to.next(&three, |m| m != 1), Next::Wait);
        assert!(matches!(to.next(&three, |m| m == 1), Next::Change(_)));
    }

    #[test]
    fn who_was_to_come_and_is_not_wanted_any_more_goes() {
        let gone = changes(vec![(ConfChangeType::RemoveNode, NEW)]);
        let next = to(&[1, 2, 3], 9).next(&members(&[1, 2, 3], &[NEW]), |_| true);
        assert_eq!(next, Next::Change(gone));
    }
}
