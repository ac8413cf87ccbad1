//! What others may know of a stream's replica without waking it.

use super::Member;
use crate::condition::Condition;
use crate::io::{Account, Tier};
use gust_raft::Group;

impl<A: Account> Member<A> {
    /// How it is now.
    pub fn condition(&self) -> Condition {
        Condition::of(&self.group)
    }

    /// Which limits of its account it counts towards.
    pub fn tier(&self) -> Tier {
        Tier::of(self.stream.config())
    }

    pub(crate) fn raft(&self) -> &Group {
        &self.group
    }
}
