//! Which servers have a stream: more or fewer of them, and others. The registry says who is to
//! have it; the stream's leader sees to the rest while it is used (`gust_node::member`).

use super::place::replicas;
use super::{Answer, Request};
use crate::jetstream::fleet;
use gust_jetstream::api::Endpoint;
use gust_jetstream::api::request::PeerRequest;
use gust_jetstream::api::response::Success;
use gust_jetstream::config::{StorageType, StreamConfig};
use gust_jetstream::error::{self, ApiError};
use gust_node::assets::{Asset, AssetChange};
use gust_node::candidates::Rule;

/// The servers that are to have a stream.
pub(super) struct Plan {
    group: u64,
    servers: Vec<u64>,
    /// The members that were to have it when this was decided.
    instead: Vec<u64>,
}

impl Plan {
    /// These `servers` are to have the stream `asset`.
    pub(super) fn new(asset: &Asset, servers: Vec<u64>) -> Self {
        Self { group: asset.group, servers, instead: asset.target().to_vec() }
    }
}

/// Whether a stream is on its way from some servers to others.
pub(super) fn is_moving(asset: &Asset) -> bool {
    let (from, to) = (asset.holders(), asset.servers());
    from.len() == to.len() && to.iter().any(|server| !from.contains(server))
}

impl Request {
    /// The servers that a stream gets with this configuration, if others than now.
    pub(super) fn plan(&self, config: &StreamConfig) -> Result<Option<Plan>, ApiError> {
        let asset = self.js.assets.find(&self.account.name, &config.name);
        let Some(asset) = asset.filter(|_| self.js.cluster.is_some()) else { return Ok(None) };
        let (now, wanted) = (asset.servers(), replicas(config));
        let (mut servers, gone) = match config.placement == asset.config.placement {
            true => (now, Vec::new()),
            false => self.who_may_stay(now, config),
        };
        if config.placement != asset.config.placement {
            self.check_cluster(config)?;
        }
        self.check_growth(&asset, config, &servers)?;
        if !gone.is_empty() && wanted != replicas(&asset.config) {
            return Err(error::stream_move_and_scale());
        }
        // One that lacks a replica for want of servers can be changed in other ways.
        let is_same =
            wanted == replicas(&asset.config) && asset.is_shared() && servers.len() < wanted;
        if gone.is_empty() && (is_same || servers.len() == wanted) {
            return Ok(None);
        }
        if is_moving(&asset) {
            return Err(error::stream_move_in_progress());
        }
        let (group, instead) = (asset.group, asset.target().to_vec());
        if servers.len() > wanted {
            // Who leads stays, and then who is there.
            let (there, assets) = (self.js.there(), &self.js.assets);
            let leader = assets.home_of(group, &asset.members, &there);
            let is_there = |s: &u64| *s == assets.replica() || there.contains(s);
            servers.sort_by_key(|s| (*s != leader, !is_there(s)));
            servers.truncate(wanted);
        }
        let servers = self.fill(config, servers, &gone)?;
        Ok(Some(Plan { group, servers, instead }))
    }

    /// Those of these servers that may keep a stream with this configuration, and the others. Of
    /// one that is not connected nobody knows.
    pub(super) fn who_may_stay(
        &self,
        servers: Vec<u64>,
        config: &StreamConfig,
    ) -> (Vec<u64>, Vec<u64>) {
        let (all, rule) = (self.candidates(), Rule::of(config, ""));
        let known = |server: &u64| all.iter().find(|c| c.replica == *server);
        let stays = |server: &u64| known(server).is_none_or(|c| rule.allows(c).is_ok());
        servers.into_iter().partition(stays)
    }

    /// Has that recorded. Who leads the stream begins with it at once.
    pub(super) async fn carry_out(&self, plan: Option<Plan>) -> Result<(), ApiError> {
        let Some(Plan { group, servers, instead }) = plan else { return Ok(()) };
        self.log(AssetChange::Placed { group, servers: servers.clone(), instead }).await?;
        let is_so = |asset: Asset| asset.servers().iter().all(|s| servers.contains(s));
        match self.js.assets.get(group).is_none_or(is_so) {
            true => Ok(()),
            false => Err(error::cluster_no_peers(
                "its replicas were changed by somebody else at the same time: look at them and try \
                 again",
            )),
        }
    }

    /// STREAM.PEER.REMOVE and STREAM.PEER.EVACUATE: another server gets the stream in place of
    /// this one, which has it until then.
    pub(super) async fn remove_peer(&self, e: &Endpoint<'_>, group: u64) -> Answer {
        let peer = self.peer_named(e)?;
        let asset = self.js.assets.get(group).ok_or_else(error::stream_not_found)?;
        let is_meant = |server: &u64| self.is_called(*server, &peer);
        let mut servers = asset.servers();
        let at = servers.iter().position(is_meant).ok_or_else(error::cluster_peer_not_member)?;
        let gone = servers.remove(at);
        if asset.holders() == [gone] && !fleet::present(&self.js).contains(&gone) {
            return self.give_up(e, &asset).await;
        }
        let servers =
            self.fill(&asset.config, servers, &[gone]).map_err(|_| error::peer_remap())?;
        let instead = asset.target().to_vec();
        self.carry_out(Some(Plan { group, servers, instead })).await?;
        Ok(e.answer(Success::YES))
    }

    /// The name or peer id in a request to remove a peer.
    pub(super) fn peer_named(&self, e: &Endpoint<'_>) -> Result<String, ApiError> {
        let PeerRequest { peer } = self.body(e)?;
        if peer.is_empty() { Err(error::bad_request()) } else { Ok(peer) }
    }

    /// Whether a server has this name or peer id.
    pub(super) fn is_called(&self, server: u64, name: &str) -> bool {
        let known = crate::jetstream::cluster::peer(self.server(), &self.js, server, 0);
        !name.is_empty() && (known.name == name || known.peer == name)
    }

    /// Whether the `servers` that keep a stream can reserve what `config` adds.
    fn check_growth(
        &self,
        asset: &Asset,
        config: &StreamConfig,
        servers: &[u64],
    ) -> Result<(), ApiError> {
        let more = config.max_bytes.max(0) - asset.config.max_bytes.max(0);
        let mut all = self.candidates().into_iter().filter(|c| servers.contains(&c.replica));
        match asset.config.storage {
            storage if more <= 0 || all.all(|c| c.has_room(storage, more)) => Ok(()),
            StorageType::File => Err(error::storage_resources_exceeded()),
            StorageType::Memory => Err(error::memory_resources_exceeded()),
        }
    }
}
