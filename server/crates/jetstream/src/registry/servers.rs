//! The servers of the cluster, and the level that all of them understand.
//!
//! A server goes in two steps. While it is *leaving* it has no vote in the registry and gets no
//! streams, but keeps serving those it has until they are elsewhere. Then it is *removed*, and its
//! store is never let in again.

use super::{Applied, Registry, Server};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The highest level that this version understands. A leader writes only records that the level of
/// its cluster has. Level 2 brought [`ClusterChange`], `Abandoned` and `Written`.
pub const LEVEL: u32 = 2;

/// A change of the cluster itself. Servers are named by their replicas of the registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterChange {
    /// A server is to go, unless it is the last one.
    Leaving(u64),
    /// It has gone.
    Removed(u64),
    /// It is back, and the store that came under its name meanwhile is not there.
    Returned(u64),
    /// The level rises to this.
    Level(u32),
}

/// What such changes left.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Standing {
    level: u32,
    leaving: BTreeSet<u64>,
    /// Stores that took their name back, with the newest replica there was then.
    returned: BTreeMap<u64, u64>,
    removed: Vec<Server>,
    /// Those of them that a rescue gave up.
    given_up: BTreeSet<u64>,
}

impl Registry {
    /// The servers of the cluster, those that are leaving too.
    pub fn servers(&self) -> impl Iterator<Item = &Server> {
        self.servers.values()
    }

    /// Those that are neither leaving nor followed by a new store under their name.
    pub fn active(&self) -> impl Iterator<Item = &Server> {
        self.servers().filter(|s| !self.is_leaving(s.replica) && self.successor(s).is_none())
    }

    /// The store that has taken the name of `server`: a newer one, or one that returned.
    pub fn successor(&self, server: &Server) -> Option<&Server> {
        let rank = |s: &&Server| {
            self.standing
                .returned
                .get(&s.replica)
                .map_or((s.replica, false), |newest| (*newest, true))
        };
        let last = self.servers().filter(|s| s.name == server.name).max_by_key(rank);
        last.filter(|s| s.replica != server.replica)
    }

    /// Whether a server is to go and has not yet.
    pub fn is_leaving(&self, replica: u64) -> bool {
        self.standing.leaving.contains(&replica)
    }

    /// Servers that were removed.
    pub fn removed(&self) -> &[Server] {
        &self.standing.removed
    }

    /// Whether a server was removed by a rescue, with all that it had.
    pub fn is_given_up(&self, replica: u64) -> bool {
        self.standing.given_up.contains(&replica)
    }

    /// Whether a server is leaving or was removed.
    pub fn is_out(&self, replica: u64) -> bool {
        self.is_leaving(replica) || self.removed().iter().any(|s| s.replica == replica)
    }

    /// The level of the cluster, see [`LEVEL`].
    pub fn level(&self) -> u32 {
        self.standing.level.max(1)
    }

    /// Two leaders may have given one replica to two servers: the first has it, the other one
    /// asks again. A server has one replica, the one it said last.
    pub(super) fn joined(&mut self, index: u64, server: Server) -> Applied {
        let holder = self.servers.get(&server.replica);
        let was_removed = |s: &Server| s.node == server.node || s.replica == server.replica;
        if holder.is_some_and(|s| s.node != server.node) || self.removed().iter().any(was_removed) {
            return Applied::Updated;
        }
        // Two servers may have swapped their stores: neither takes the other's place.
        let is_renamed = holder.is_some() && self.level() >= 2;
        self.servers.retain(|_, known| known.node != server.node);
        self.servers.insert(server.replica, server.clone());
        if is_renamed { Applied::Updated } else { Applied::Placed(self.succeed(index, &server)) }
    }

    pub(super) fn change_cluster(&mut self, change: ClusterChange) -> Applied {
        match change {
            ClusterChange::Leaving(replica) => {
                let has_others = self.active().any(|s| s.replica != replica);
                if has_others && self.servers.contains_key(&replica) {
                    self.standing.leaving.insert(replica);
                }
            }
            ClusterChange::Removed(replica) => {
                if self.active().any(|s| s.replica == replica) {
                    self.standing.given_up.insert(replica);
                }
                self.standing.leaving.remove(&replica);
                self.standing.removed.extend(self.servers.remove(&replica));
            }
            ClusterChange::Returned(replica) => {
                let name = |id: &u64| self.servers.get(id).map(|s| &s.name);
                self.standing.returned.retain(|id, _| name(id) != name(&replica));
                let newest = self.servers.keys().next_back().copied().unwrap_or(replica);
                self.standing.returned.insert(replica, newest);
            }
            ClusterChange::Level(level) => self.standing.level = self.standing.level.max(level),
        }
        Applied::Updated
    }
}
