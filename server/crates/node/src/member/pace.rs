//! Fewer raft messages for the same publishes: an entry costs three servers about as much as twenty
//! small messages in it, and so does telling its commit.

use super::Member;
use crate::io::{Account, Io};
use bytes::Bytes;
use gust_jetstream::effect::Nanos;

/// While an entry waits for its quorum the next one grows, up to so many bytes,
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

impl<A: Account> Member<A> {
    /// The entry to propose now.
    pub(super) fn next_entry(&mut self, io: &Io<'_, A>) -> Option<Bytes> {
        if *SOLO
            && self.peers.is_none()
            && self.sleep.is_none()
            && self.group.last_index() > self.group.commit_index()
            && self.stream.unlogged() < WORTH_AN_ENTRY
        {
            return None;
        }
        if let Some(peers) = &mut self.peers {
            if self.group.last_index() > self.group.commit_index()
                && (1..WORTH_AN_ENTRY).contains(&self.stream.unlogged())
                && let now = io.around.now()
                && now < *peers.pace.grows.get_or_insert(now + GROWTH)
            {
                return None;
            }
            peers.pace.grows = None;
        }
        self.stream.take_entry()
    }

    /// Tells followers of a commit that has waited long enough.
    pub(super) fn pace_commits(&mut self, io: &Io<'_, A>) {
        self.group.hold_commits(self.leading && !self.is_resigning());
        let Some(peers) = &mut self.peers else { return };
        peers.pace.untold = match (self.group.untold_commit(), peers.pace.untold) {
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

    /// When something has been held back for long enough.
    pub(super) fn pace_due(&self) -> Option<Nanos> {
        let Pace { grows, untold } = self.peers.as_ref().filter(|_| self.leading)?.pace;
        grows.into_iter().chain(untold.map(|(_, due)| due)).min()
    }
}
static SOLO: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| std::env::var("SO").is_ok());
