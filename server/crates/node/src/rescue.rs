//! The way out when a majority is gone for good: on each stopped survivor, the servers that the
//! operator gives up lose their votes in every group that has no quorum without them. The
//! survivors then elect the one with the longest log, as always. What only the lost servers had is
//! lost, so nothing does this by itself.

use crate::io::Account;
use crate::member::wal_record;
use crate::recovery::Recovered;
use gust_jetstream::registry::server_of;
use gust_raft::{Group, LogWrite};
use gust_storage::wal::WalRecord;

/// The records to append to the log of `store` so that it goes on without the servers `lost`.
pub fn records<A: Account>(store: &Recovered<A>, lost: &[u64]) -> Vec<WalRecord> {
    let streams = store.members.iter().filter(|m| m.is_shared()).map(|m| m.raft());
    store.meta.raft().into_iter().chain(streams).filter_map(|g| without(g, lost)).collect()
}

fn without(group: &Group, lost: &[u64]) -> Option<WalRecord> {
    let LogWrite::Replica { group, mut state } = group.record() else { return None };
    let lives = |id: &u64| !lost.contains(&server_of(*id));
    let has_quorum =
        |ids: &[u64]| ids.is_empty() || 2 * ids.iter().copied().filter(lives).count() > ids.len();
    if has_quorum(&state.voters) && has_quorum(&state.outgoing) {
        return None;
    }
    let mut voted = [state.voters.as_slice(), &state.outgoing].concat();
    if !voted.iter().any(lives) {
        voted.append(&mut state.learners);
    }
    voted.sort_unstable();
    voted.dedup();
    let (voters, gone): (Vec<u64>, Vec<u64>) = voted.into_iter().partition(lives);
    // They stay members until the registry has recorded that they are gone.
    state.learners.extend(gone);
    (state.voters, state.outgoing, state.next_learners) = (voters, Vec::new(), Vec::new());
    (!state.voters.is_empty()).then(|| wal_record(LogWrite::Replica { group, state }))
}
