//! How the servers of the cluster are, as this one sees them. Groups do not find that out each for
//! itself, so an idle one need not speak at all.

use gust_jetstream::registry::server_of;
use std::collections::{BTreeMap, BTreeSet};

/// See the module documentation. Servers are named by their replica of the registry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Servers {
    /// Not connected, or silent.
    pub down: BTreeSet<u64>,
    /// Better not to lead: about to stop, or unable to store.
    pub unfit: BTreeSet<u64>,
    /// The tag that begins with `unique_tag`, of those that are connected and have one.
    pub zones: BTreeMap<u64, String>,
    /// This one is about to stop, and hands over what it leads.
    pub is_leaving: bool,
}

impl Servers {
    /// Whether the server of a group's member answers.
    pub(crate) fn is_up(&self, member: u64) -> bool {
        !self.down.contains(&server_of(member))
    }

    /// Whether it would make a good leader.
    pub(crate) fn is_fit(&self, member: u64) -> bool {
        self.is_up(member) && !self.unfit.contains(&server_of(member))
    }
}
