//! Fewer raft messages for the same publishes: an entry costs three servers about as much as twenty
//! small messages in it, and so does telling its commit.

use super::Member;
use crate::io::{Account, Io};
use bytes::Bytes;
use gust_jetstream::effect::Nanos;

/// While so many entries wait for a quorum, the next one grows,
const UNDER_WAY: u64 = 2;
/// up to so many bytes.
const WORTH_AN_ENTRY: usize = 32 << 10;
/// How long a commit waits for an entry that tells the followers of it. No client waits for that:
/// the leader acknowledges, and a follower that reads asks it.
const RIDE: Nanos = 5_000_000;

impl<A: Account> Member<A> {
    /// The entry to propose now. If one is left to grow, the next commit brings another turn.
    pub(super) fn next_entry(&mut self) -> Option<Bytes> {
        let grows = self.is_shared()
            && self.group.last_index() >= self.group.commit_index() + UNDER_WAY
            && self.stream.unlogged() < WORTH_AN_ENTRY;
        if grows { None } else { self.stream.take_entry() }
    }

    /// Tells followers of a commit that has waited long enough.
    pub(super) fn pace_commits(&mut self, io: &Io<'_, A>) {
        self.group.hold_commits(self.leading && !self.is_resigning());
        let Some(peers) = &mut self.peers else { return };
        peers.untold = match (self.group.untold_commit(), peers.untold) {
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

    /// When that is.
    pub(super) fn commit_due(&self) -> Option<Nanos> {
        self.peers.as_ref()?.untold.map(|(_, due)| due)
    }
}
