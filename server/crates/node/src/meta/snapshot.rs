//! What is written of the registry and of a replica, so that the log may go.

use crate::assets::{Assets, Replica, Snapshot, write_snapshot};
use crate::mistake::{Mistake, makes};
use crate::store::Stores;
use gust_raft::{Group, LogWrite, Offer};
use gust_storage::wal::Lsn;
use std::io;
use std::sync::Arc;

/// What a snapshot says of this replica, as of now or of `offer`.
pub(crate) fn replica_of(id: u64, group: &Group, offer: Option<&Offer>) -> Replica {
    let LogWrite::Replica { state, .. } = group.record() else { return Replica::default() };
    let members = offer.map_or(group.members(), |o| &o.members);
    Replica {
        id,
        term: state.term,
        vote: if makes(Mistake::VoteRecycled) { 0 } else { state.vote },
        index: offer.map_or(group.applied_index(), |o| o.index),
        voters: members.voters.clone(),
        outgoing: members.voters_outgoing.clone(),
        learners: members.learners.clone(),
        next_learners: members.learners_next.clone(),
    }
}

/// Writes a snapshot of the registry.
pub struct SnapshotJob {
    pub(super) assets: Arc<Assets>,
    pub(super) stores: Arc<Stores>,
    pub(super) covers: Lsn,
    /// Index of the last change handed to the log.
    pub(super) logged: u64,
    pub(super) replica: Option<Replica>,
    /// Registries that were taken over from leaders before.
    pub(super) offers: u64,
}

impl SnapshotJob {
    /// Does it. What was applied since it began is in it as well.
    pub(crate) fn run(&self) -> io::Result<()> {
        let offers = self.assets.saving();
        if *offers != self.offers {
            // The one from the leader is kept, and covers more. `replica` was before it.
            return Ok(());
        }
        let mut snapshot = Snapshot {
            covered: self.covers,
            replica: self.replica.clone(),
            ..self.assets.snapshot()
        };
        if makes(Mistake::SnapshotAhead) {
            snapshot.index = snapshot.index.max(self.logged);
        }
        write_snapshot(&*self.stores.disk, &snapshot)
    }
}
