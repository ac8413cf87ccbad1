//! Mistakes that were made once and are made again on purpose: the simulator has to
//! notice each of them. Without the feature `mistakes`, which only tests turn on, nothing
//! of this is compiled.

#[cfg(feature = "mistakes")]
use std::cell::Cell;

/// A mistake in what is between streams, stores and log. Each loses or invents something
/// in rare circumstances, or piles it up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mistake {
    /// Messages are acknowledged that no sync covers.
    AckUnsynced,
    /// The log is given up below the newest checkpoint, not the one before it.
    FloorAtNewest,
    /// After a failed sync in a checkpoint the next checkpoint tries again.
    SyncAgain,
    /// A snapshot of the registry says that it holds changes which are under way.
    SnapshotAhead,
    /// Files of a deleted stream stay when the process ended before they were removed.
    FilesLeft,
    /// The log keeps the records of deleted streams after a restart.
    LogPinned,
    /// A log that found no room never looks for some again.
    FullForEver,
    /// Nobody runs the compactions that stores ask for.
    NoCompaction,
    /// A gap in the log concerns nobody.
    LossUnseen,
    /// Nobody is told that the log failed.
    FailureUntold,
    /// What is kept of streams that hold up the log is not read by a start.
    KeptUnread,
    /// A replica whose files are gone begins anew under its old id.
    VoterForgets,
    /// A replica that is to go removes its files before the others are known to do without it.
    UnprovenDelete,
    /// A follower confirms entries and votes before they are synced.
    ConfirmsUnsynced,
    /// What an entry does depends on the room on this server's disk.
    ApplyLooksAround,
    /// A leader takes messages before it has applied what earlier leaders left.
    LeadsEarly,
    /// A checkpoint lets go of the log without keeping the vote.
    VoteRecycled,
    /// Raft goes on from a snapshot whose files have not arrived.
    SnapshotEarly,
    /// A leader that is to leave its group does not hand over.
    LeaderStays,
    /// Entries are logged without the commit index.
    CommitUnlogged,
    /// A leader changes members by a registry that is older than they are.
    OldRegistry,
}

#[cfg(feature = "mistakes")]
impl Mistake {
    /// Those that a server can make on its own.
    pub const ALL: [Mistake; 11] = [
        Mistake::AckUnsynced,
        Mistake::FloorAtNewest,
        Mistake::SyncAgain,
        Mistake::SnapshotAhead,
        Mistake::FilesLeft,
        Mistake::LogPinned,
        Mistake::FullForEver,
        Mistake::NoCompaction,
        Mistake::LossUnseen,
        Mistake::FailureUntold,
        Mistake::KeptUnread,
    ];
}

#[cfg(feature = "mistakes")]
thread_local! {
    static MADE: Cell<Option<Mistake>> = const { Cell::new(None) };
}

/// From now on everything on this thread makes this mistake, or none.
#[cfg(feature = "mistakes")]
pub fn make(mistake: Option<Mistake>) {
    MADE.set(mistake);
}

/// Whether a mistake is to be made.
#[cfg(feature = "mistakes")]
pub(crate) fn makes(mistake: Mistake) -> bool {
    MADE.get() == Some(mistake)
}

/// Never: this is no test.
#[cfg(not(feature = "mistakes"))]
#[inline(always)]
pub(crate) const fn makes(_: Mistake) -> bool {
    false
}
