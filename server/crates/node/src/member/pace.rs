//! Fewer entries and raft messages for the same publishes: each entry, and each commit that is told by
//! itself, costs a message to every follower and its answer.

use super::Member;
use crate::io::{Account, Io};
use gust_jetstream::effect::Nanos;

/// While an entry waits for its commit the next one grows, up to so many bytes,
const WORTH_AN_ENTRY: usize = 32 << 10;
/// or for so long: between distant servers many are to be under way. With 50 busy streams that
/// takes a fifth less processor time than two entries under way.
const GROWTH: Nanos = 5_000_000;
/// How long a commit waits for an entry that tells the followers of it. No client waits for that:
/// the leader acknowledges, and a follower that reads asks it.
const RIDE: Nanos = 5_000_000;

/// What a leader holds back.
#[derive(Default)]
pub(super) struct Pace {
    /// Until when the next entry may grow.
    grows: Option<Nanos>,
    /// A commit that followers were not told, and when they are if no entry does it.
    untold: Option<(u64, Nanos)>,
}

impl Pace {
    /// When something has been held back for long enough.
    pub fn due(&self) -> Option<Nanos> {
        self.grows.into_iter().chain(self.untold.map(|(_, due)| due)).min()
    }
}

impl<A: Account> Member<A> {
    /// Whether the next entry is left to grow in this turn.
    pub(super) fn lets_entry_grow(&mut self, io: &Io<'_, A>) -> bool {
        let until = self.pace.grows.take();
        if self.group.last_index() > self.group.commit_index()
            && (1..WORTH_AN_ENTRY).contains(&self.stream.unlogged())
        {
            let now = io.around.now();
            self.pace.grows = until.or(Some(now + GROWTH)).filter(|until| now < *until);
        }
        self.pace.grows.is_some()
    }

    /// Tells followers of a commit that has waited long enough.
    pub(super) fn pace_commits(&mut self, io: &Io<'_, A>) {
        self.group.hold_commits(self.leading && !self.is_resigning());
        self.pace.untold = match (self.group.untold_commit(), self.pace.untold) {
            (None, _) => None,
            (Some(index), Some((same, due))) if index == same => {
                if io.around.now() < due {
                    return;
                }
                self.group.tell_commit();
                None
            }
            (Some(index), _) => Some((index, io.around.now() + RIDE)),
        };
    }
}
