//! Raft groups as clients and tools see them (contract/cluster.md §4.2).

use super::JetStream;
use super::cluster::peer;
use super::shell::Member;
use crate::server::Server;
use gust_jetstream::api::info::{
    ClusterInfo, DesiredCluster, DesiredOrigin, DesiredStatus, PeerInfo, StreamAlternate,
};
use gust_jetstream::config::{ConsumerConfig, StorageType};
use gust_jetstream::registry::{Asset, server_of};
use gust_jetstream::time::Time;
use gust_node::member::Follower;
use std::collections::BTreeMap;

/// The name of a stream's group.
pub fn name(asset: &Asset) -> String {
    let storage = if asset.config.storage == StorageType::File { 'F' } else { 'M' };
    format!("S-R{}{storage}-{:x}", asset.target().len(), asset.group)
}

/// What only this server has.
fn alone(server: &Server) -> ClusterInfo {
    let (name, leader) = (server.cluster_name(), server.name.clone());
    ClusterInfo { name, leader, ..ClusterInfo::default() }
}

/// The servers behind the stream of `group`, whose replica here knows these `followers`.
pub fn of_stream(
    server: &Server,
    js: &JetStream,
    group: u64,
    followers: &[Follower],
) -> ClusterInfo {
    let has_others = |a: &Asset| a.members.len() > 1 || !a.wanted.is_empty();
    let Some(asset) = js.assets.get(group).filter(has_others) else { return alone(server) };
    let me = js.assets.replica();
    // Who leads knows whom it speaks to, also while that changes.
    let (leader, mut others): (u64, Vec<(u64, u64)>) = match followers {
        [] => (
            js.assets.home_of(group, &asset.members, &[]),
            asset.target().iter().map(|id| (*id, 0)).collect(),
        ),
        _ => (me, followers.iter().map(|f| (f.replica, f.lag)).collect()),
    };
    // While its replica is made anew a server has two: the newer one counts.
    others.sort_unstable();
    let others: BTreeMap<_, _> =
        others.into_iter().map(|(id, lag)| (server_of(id), (id, lag))).collect();
    let listed = others.into_iter().filter(|(on, _)| *on != me || leader == 0);
    let replicas = by_name(listed.map(|(on, (id, lag))| {
        let (info, pending) = (peer(server, js, on, lag), !asset.members.contains(&id));
        let counts = followers.iter().all(|f| f.replica != id || f.counts);
        PeerInfo { pending, current: info.current && counts && !pending && leader > 0, ..info }
    }));
    let since = js.cluster.as_ref().and_then(|cluster| cluster.led_since(group));
    ClusterInfo {
        name: server.cluster_name(),
        raft_group: name(&asset),
        leader: peer(server, js, leader, 0).name,
        leader_since: since.filter(|_| leader == me).map(Time::from_nanos),
        system_account: true,
        traffic_account: server.system_account().name.clone(),
        desired: (!asset.wanted.is_empty()).then(|| desired(server, js, &asset, &replicas)),
        replicas,
    }
}

fn desired(server: &Server, js: &JetStream, asset: &Asset, now: &[PeerInfo]) -> DesiredCluster {
    let (kind, description) = match now.iter().find(|p| p.pending && (p.offline || p.lag > 0)) {
        Some(p) if p.offline => ("unavailable", format!("waiting for {} to come online", p.name)),
        Some(_) => ("catchup", "waiting for peer to catch up before adding it".to_owned()),
        None => ("membership", "changing the members of the group".to_owned()),
    };
    let me = js.assets.replica();
    let wanted = asset
        .servers()
        .into_iter()
        .map(|on| PeerInfo { current: on == me, ..peer(server, js, on, 0) });
    DesiredCluster {
        name: server.cluster_name(),
        replicas: by_name(
            wanted.map(|p| now.iter().find(|n| n.peer == p.peer).cloned().unwrap_or(p)),
        ),
        origin: Some(DesiredOrigin { replicas: asset.members.len() as i64, ..<_>::default() }),
        status: Some(DesiredStatus { description, kind: kind.to_owned() }),
    }
}

/// The servers behind a consumer of the stream `member`; nothing without a cluster.
pub fn of_consumer(
    server: &Server,
    js: &JetStream,
    member: &Member,
    config: &ConsumerConfig,
) -> Option<ClusterInfo> {
    js.cluster.as_ref()?;
    let info = of_stream(server, js, member.group_id(), &member.followers());
    Some(match member.replicates(config) {
        true => ClusterInfo { raft_group: info.raft_group.replacen('S', "C", 1), ..info },
        false => ClusterInfo { leader: info.leader, ..alone(server) },
    })
}

/// The servers that have the registry, this one too.
pub fn of_registry(server: &Server, js: &JetStream) -> Vec<PeerInfo> {
    let condition = js.assets.condition();
    let all: Vec<u64> = js.assets.read(|r| r.active().map(|s| s.replica).collect());
    let lag = |on| Some(condition.commit.saturating_sub(condition.on(on)?.matched?));
    by_name(all.into_iter().map(|on| peer(server, js, on, lag(on).unwrap_or(0))))
}

/// In a cluster, a stream and its mirrors if it has some.
pub fn alternates(
    server: &Server,
    js: &JetStream,
    account: &str,
    stream: &str,
) -> Vec<StreamAlternate> {
    if js.cluster.is_none() {
        return Vec::new();
    }
    let mirrors = |a: &&Asset| {
        a.config.mirror.as_ref().is_some_and(|m| m.name == stream && m.external.is_none())
    };
    let at = |name: &str| StreamAlternate {
        name: name.to_owned(),
        domain: js.stores.domain.clone(),
        cluster: server.cluster_name(),
    };
    let mut all: Vec<_> = js
        .assets
        .read(|r| r.of_account(account).filter(mirrors).map(|a| at(&a.config.name)).collect());
    if !all.is_empty() {
        all.insert(0, at(stream));
    }
    all
}

fn by_name(peers: impl Iterator<Item = PeerInfo>) -> Vec<PeerInfo> {
    let mut all: Vec<_> = peers.collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}
