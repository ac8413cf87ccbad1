//! How a replica is, and whether its group moves. Monitoring, metrics and `gust doctor` all read
//! this.

use gust_jetstream::effect::Nanos;
use gust_jetstream::registry::server_of;
use gust_raft::{Group, LogWrite};

/// Work that has waited so long without any progress is stalled.
const STALL: Nanos = 5_000_000_000;

/// A replica at one moment. Replicas are named by their ids in the group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Condition {
    /// This one.
    pub me: u64,
    /// The leader; 0: none is known.
    pub leader: u64,
    /// The present term,
    pub term: u64,
    /// and whom it voted for in it.
    pub vote: u64,
    /// Last index of its log,
    pub last: u64,
    /// of what is committed,
    pub commit: u64,
    /// and of what is applied.
    pub applied: u64,
    /// Bytes of the log in memory.
    pub bytes: u64,
    /// How many replicas vote.
    pub voters: usize,
    /// The other replicas.
    pub others: Vec<Other>,
}

/// Another replica of the group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Other {
    /// Its id.
    pub id: u64,
    /// Whether it has a vote.
    pub votes: bool,
    /// Up to where it has the log; only a leader knows.
    pub matched: Option<u64>,
}

impl Condition {
    pub(crate) fn of(group: &Group) -> Self {
        let (me, members) = (group.node(), group.members());
        let outgoing = members.voters_outgoing.iter().filter(|id| !members.voters.contains(id));
        let all = members.voters.iter().chain(outgoing).chain(&members.learners);
        let other = |id: &u64| Other {
            id: *id,
            votes: !members.learners.contains(id),
            matched: group.matched(*id),
        };
        Self {
            me,
            leader: group.leader().unwrap_or(0),
            term: group.term(),
            vote: match group.record() {
                LogWrite::Replica { state, .. } => state.vote,
                _ => 0,
            },
            last: group.last_index(),
            commit: group.commit_index(),
            applied: group.applied_index(),
            bytes: group.memory() as u64,
            voters: members.voters.len(),
            others: all.filter(|id| **id != me).map(other).collect(),
        }
    }

    /// Whether this replica leads.
    pub fn leads(&self) -> bool {
        self.leader > 0 && self.leader == self.me
    }

    /// Votes that a decision needs.
    pub fn quorum(&self) -> usize {
        self.voters / 2 + 1
    }

    /// The replica on a server. While it is made anew there are two: the newer one counts.
    pub fn on(&self, server: u64) -> Option<&Other> {
        self.others.iter().filter(|o| server_of(o.id) == server).max_by_key(|o| o.id)
    }
}

/// What successive conditions of one replica show.
#[derive(Debug, Default)]
pub struct Progress {
    /// The applied index behind which something waits, and since when.
    waits: Option<(u64, Nanos)>,
    /// Followers that lack a committed index: id, that index, since when.
    lacks: Vec<(u64, u64, Nanos)>,
}

impl Progress {
    /// Takes in the condition at `now`.
    pub fn note(&mut self, c: &Condition, now: Nanos) {
        let due = if c.leads() { c.last } else { c.commit };
        let unmoved = self.waits.filter(|(applied, _)| *applied == c.applied);
        self.waits = (due > c.applied).then(|| unmoved.unwrap_or((c.applied, now)));
        let lacks = |other: &Other| {
            let matched = other.matched.filter(|matched| *matched < c.commit)?;
            let still =
                self.lacks.iter().find(|(id, index, _)| *id == other.id && matched < *index);
            Some(still.copied().unwrap_or((other.id, c.commit, now)))
        };
        self.lacks = c.others.iter().filter_map(lacks).collect();
    }

    /// Since when entries wait and none is applied, if that is too long.
    pub fn stalled(&self, now: Nanos) -> Option<Nanos> {
        self.waits.map(|(_, since)| since).filter(|since| now - since >= STALL)
    }

    /// Followers that still lack what was committed at an earlier look, and since when. Under
    /// load all lack the latest entries, which says nothing.
    pub fn behind(&self, now: Nanos) -> impl Iterator<Item = (u64, Nanos)> {
        self.lacks.iter().filter(move |lack| lack.2 < now).map(|(id, _, since)| (*id, *since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_group_is_well_and_one_that_does_not_move_is_not() {
        let mut progress = Progress::default();
        let mut look = |round: i64, last, applied, matched| {
            let others = vec![Other { id: 2, votes: true, matched: Some(matched) }];
            let c = Condition {
                me: 1,
                leader: 1,
                last,
                commit: applied,
                applied,
                others,
                ..<_>::default()
            };
            progress.note(&c, round * STALL);
            (progress.stalled(round * STALL), progress.behind(round * STALL).next())
        };
        assert_eq!([look(0, 5, 5, 5), look(1, 5, 5, 5)], [(None, None); 2], "idle");
        assert_eq!([look(2, 30, 20, 10), look(3, 60, 50, 40)], [(None, None); 2], "busy");
        assert_eq!(look(4, 90, 80, 45), (None, Some((2, 3 * STALL))));
        assert_eq!(look(5, 99, 80, 80), (Some(4 * STALL), None));
    }
}
