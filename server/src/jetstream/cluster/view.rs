//! How the servers of the cluster are, this one among them, for streams and for health checks.

use super::{Runner, TOGETHER, no_leader};
use crate::clock;
use crate::health::{Kind, Reason};
use crate::jetstream::JetStream;
use crate::route::peer::Peer;
use gust_cluster::found::NodeId;
use gust_node::Servers;
use gust_node::candidates::zone;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Runner {
    /// How `all` servers are; `before`: who was connected at the last look.
    pub(super) fn servers(
        &self,
        all: &BTreeMap<u64, NodeId>,
        before: &BTreeMap<NodeId, Arc<Peer>>,
    ) -> Servers {
        let (mut down, mut unfit) = (BTreeSet::new(), BTreeSet::new());
        // If the hub itself is away, one leader is as good as another.
        let has_hub = !self.cut_off || self.peers.values().any(|peer| !peer.about().cut_off);
        for (replica, node) in all.iter().filter(|(_, node)| **node != self.node) {
            // One that came back between two looks was down, and leads nothing any more.
            let stayed =
                |peer: &&Arc<Peer>| before.get(node).is_none_or(|old| Arc::ptr_eq(old, peer));
            let peer = self.peers.get(node).filter(stayed).filter(|peer| !peer.is_silent());
            let Some(about) = peer.map(|peer| peer.about()) else {
                down.insert(*replica);
                continue;
            };
            if about.ldm
                || (about.cut_off && has_hub)
                || about.gust.as_ref().is_some_and(|gust| !gust.unable.is_empty())
            {
                unfit.insert(*replica);
            }
        }
        let options = self.server.options.load();
        let unique = &options.jetstream.unique_tag;
        let zone_of = |node: &NodeId| match *node == self.node {
            true => zone(&options.server_tags, unique),
            false => zone(&self.peers.get(node)?.about().gust.as_ref()?.tags, unique),
        };
        let zones =
            all.iter().filter_map(|(replica, node)| Some((*replica, zone_of(node)?))).collect();
        Servers {
            down,
            unfit,
            zones,
            is_leaving: self.server.is_lame_duck() || (self.cut_off && has_hub),
        }
    }

    pub(super) fn reasons(&self, js: &JetStream) -> Vec<Reason> {
        // Where servers are started one after the other, the next one comes when this one is
        // well: so it is as long as there is no cluster, and none is about to be founded.
        let has_none = self.founding.cluster().is_none() && js.assets.replica() == 0;
        let waits = has_none && !self.is_complete && clock::now() - self.server.start > TOGETHER;
        let me = js.assets.replica();
        let is_recorded = js.assets.read(|r| r.servers().any(|s| s.replica == me));
        let is_well = (js.assets.leader() > 0 && is_recorded) || waits;
        if !is_well {
            return vec![no_leader()];
        }
        let returns = js.assets.is_returning();
        let why = "the list of streams was damaged here; this server has no vote until it has that \
                   of the others";
        returns.then(|| Reason::server(Kind::JetStream, why)).into_iter().collect()
    }
}
