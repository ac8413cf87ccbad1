//! The bytes that an account's streams take in the whole cluster.
//!
//! A stream counts once on every server: by the replica here, as it changes, or else by what its
//! leader said last, about a second ago.

use gust_cluster::status::{MOST_REPLICAS, Used};
use gust_node::io::Tier;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

type Counters = [[AtomicI64; MOST_REPLICAS]; 2];

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Usage {
    here: Counters,
    elsewhere: Counters,
}

impl Usage {
    /// A replica here has grown by `change` bytes.
    pub fn book(&self, tier: Tier, change: i64) {
        self.here[usize::from(tier.memory)][tier.others].fetch_add(change, Relaxed);
    }

    /// Replaces what other servers `told`.
    pub fn hear<'a>(&self, told: impl Iterator<Item = &'a Used> + Clone) {
        for (at, counter) in self.elsewhere.as_flattened().iter().enumerate() {
            let each = told.clone().map(|used| used.as_flattened()[at].max(0));
            counter.store(each.fold(0, i64::saturating_add), Relaxed);
        }
    }

    /// Bytes of the streams of a tier, for one replica.
    pub fn of(&self, tier: Tier) -> i64 {
        let one = |all: &Counters| all[usize::from(tier.memory)][tier.others].load(Relaxed);
        one(&self.here).saturating_add(one(&self.elsewhere)).max(0)
    }

    /// Bytes of all replicas in `memory`, or in files.
    pub fn total(&self, memory: bool) -> i64 {
        let tier = |others| self.of(Tier { memory, others }).saturating_mul(others as i64 + 1);
        (0..MOST_REPLICAS).map(tier).fold(0, i64::saturating_add)
    }
}
