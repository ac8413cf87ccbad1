//! The servers of the cluster as placement sees them.

use super::JetStream;
use crate::server::Server;
use gust_cluster::status::Status;
use gust_jetstream::config::StorageType;
use gust_node::assets::Registry;
use gust_node::balance::Fleet;
use gust_node::candidates::Candidate;
use std::sync::atomic::Ordering::Relaxed;

/// Why a server that is not heard gets a stream only beside a majority of others.
pub const OFFLINE: &str = "peer offline";

/// What the status of this server says of its resources.
pub fn resources(server: &Server, js: &JetStream) -> Status {
    Status {
        free: js.limits.free(),
        stored: [js.limits.storage.load(Relaxed), js.limits.memory.load(Relaxed)],
        limits: [js.limits.max_storage(), js.limits.max_memory()],
        max_ha_assets: server.options.load().jetstream.limits.max_ha_assets.max(0) as u64,
        ..Status::default()
    }
}

/// The connected servers that may get a stream, this one too.
pub fn candidates(here: &Server, js: &JetStream, registry: &Registry) -> Vec<Candidate> {
    let Some(cluster) = &js.cluster else { return Vec::new() };
    let load = cluster.load.lock().clone();
    let candidate = |replica: u64, tags, why_not: &str, status: Option<&Status>| {
        let streams = load.get(&replica).copied().unwrap_or_default();
        let room = |s: &Status| {
            [(0, StorageType::File), (1, StorageType::Memory)].map(|(at, storage)| {
                let reserved = registry.reserved(storage, |a| a.is_on(replica).into());
                let limit = if s.limits[at] < 0 { i64::MAX } else { s.limits[at] };
                // Without any, also a stream that reserves nothing does not fit.
                if limit == 0 { -1 } else { (limit - reserved.max(s.stored[at])).max(0) }
            })
        };
        // Counted now: a limit must also hold for streams that are made in the same second.
        let coming = registry.held().filter(|a| registry.get(a.group).is_none());
        let shared =
            registry.all().chain(coming).filter(|a| a.target().len() > 1 && a.is_on(replica));
        let limit = status.map_or(0, |s| s.max_ha_assets);
        let is_at_limit = limit > 0 && shared.count() as u64 >= limit;
        let why_not = (!why_not.is_empty()).then(|| why_not.to_owned());
        Candidate { replica, tags, why_not, room: status.map(room), streams, is_at_limit }
    };
    let other = |replica| {
        let peer = cluster.peer(replica)?;
        let (about, heard) = (peer.about(), peer.status());
        let gust = about.gust.as_ref()?;
        let why_not = match () {
            () if peer.is_silent() => OFFLINE,
            () if about.ldm => "it is about to stop",
            () => &gust.unable,
        };
        let status = heard.as_ref().map(|heard| &heard.status).filter(|s| s.jetstream);
        Some(candidate(replica, gust.tags.clone(), why_not, status))
    };
    let (tags, unable) = (here.options.load().server_tags.clone(), js.unable().unwrap_or_default());
    let own = candidate(js.assets.replica(), tags, unable, Some(&resources(here, js)));
    let all = cluster.there().into_iter().filter_map(other).chain([own]);
    all.filter(|c| !registry.is_out(c.replica)).collect()
}

/// The same with those that are to lose their streams.
pub fn fleet(here: &Server, js: &JetStream, registry: &Registry) -> Fleet {
    let all = registry.servers().chain(registry.removed()).map(|s| s.replica);
    Fleet {
        candidates: candidates(here, js, registry),
        out: all.filter(|replica| registry.is_out(*replica)).collect(),
        avoided: Vec::new(),
        unique: here.options.load().jetstream.unique_tag.clone(),
    }
}

/// The servers that are heard, this one too, by their replicas of the registry.
pub fn present(js: &JetStream) -> Vec<u64> {
    let peer = |replica| js.cluster.as_ref()?.peer(replica);
    let others = js.there().into_iter().filter(|r| peer(*r).is_some_and(|p| !p.is_silent()));
    others.chain([js.assets.replica()]).collect()
}

/// The servers that count for the cluster's level, by name, with the level that each understands;
/// `None`: it is not connected.
pub fn levels(js: &JetStream) -> Vec<(String, Option<u32>)> {
    let level = |replica| match replica == js.assets.replica() {
        true => Some(super::admission::level()),
        false => Some(js.cluster.as_ref()?.peer(replica)?.about().gust.as_ref()?.level.max(1)),
    };
    js.assets.read(|r| r.active().map(|s| (s.name.clone(), level(s.replica))).collect())
}
