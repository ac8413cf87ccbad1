//! What others are told of this server and its cluster: peers, and clients that may have
//! to go elsewhere (contract/cluster.md §1.3).

use super::Routes;
use crate::client::signal;
use crate::jetstream::{admission, cluster};
use crate::leafnode::remote::Remotes;
use crate::reachable::{address, leafnode_url};
use crate::server::Server;
use gust_cluster::frame::{self, Kind};
use gust_cluster::gateway::Gateway;
use gust_cluster::hello::{About, Gust, PROTOCOLS};
use gust_cluster::mesh::{Known, Peers};
use gust_config::options::cluster::Compression;
use std::sync::Arc;
use std::time::Duration;

/// Changes that come together are told together.
const PAUSE: Duration = Duration::from_millis(10);

/// Tells peers and clients of changes until the server stops.
pub async fn run(server: Arc<Server>) {
    let routes = &server.routes;
    let mut known = String::new();
    let mut hubs = Vec::new();
    loop {
        routes.changed.notified().await;
        let connected = routes.mesh().connected();
        tell(&server, routes, connected);
        server.gateways.changed.notify_one();
        routes.stir();
        let moved = routes.refresh_client_urls();
        let name = routes.cluster().name.clone();
        if moved || name != known {
            known = name;
            for client in server.clients.all() {
                client.signal(signal::CLUSTER);
            }
        }
        if std::mem::replace(&mut hubs, routes.leafnode_urls()) != hubs {
            for leaf in server.clients.all().iter().filter(|client| client.leafnode) {
                leaf.signal(signal::CLUSTER);
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Tells other clusters of the servers of this one and of third ones, until the server stops.
pub async fn run_abroad(server: Arc<Server>) {
    loop {
        server.gateways.changed.notified().await;
        let mut known = server.gateways.mesh().connected();
        for peer in server.routes.peers() {
            let (about, ip) = (peer.about(), peer.control.addr.ip().to_canonical());
            let Some(Gust { gateway: Some(gateway), .. }) = &about.gust else { continue };
            let route = match gateway.advertised.as_str() {
                "" => address(&ip.to_string(), gateway.port),
                said => said.to_owned(),
            };
            known.push(Known {
                id: about.server_id.clone(),
                cluster: server.cluster_name(),
                route,
            });
        }
        tell(&server, &server.gateways, known);
        tokio::time::sleep(PAUSE).await;
    }
}

fn tell(server: &Server, routes: &Routes, connected: Vec<Known>) {
    let mut news = Vec::new();
    frame::put_json(&mut news, Kind::Peers, &Peers { about: about(server, routes), connected });
    for peer in routes.peers() {
        peer.control.say(|out| out.extend_from_slice(&news));
    }
}

/// The address that `advertise` gives a listener at `port`, or nothing.
fn advertised(advertise: &str, port: u16) -> String {
    let said = gust_config::options::advertised(advertise).filter(|(host, _)| !host.is_empty());
    said.map_or(String::new(), |(host, own)| address(&host, own.unwrap_or(port)))
}

/// What this server says of itself to the peers of `routes`.
pub fn about(server: &Server, routes: &Routes) -> About {
    let (options, cluster) = (server.options.load(), routes.options.load());
    let listening = server.listening();
    let bound = if routes.is_gateway { listening.gateway } else { listening.cluster };
    let port = bound.map_or(0, |a| a.port());
    let gateway = listening.gateway.map(|at| Gateway {
        is_this: routes.is_gateway,
        port: at.port(),
        advertised: match advertised(&options.gateway.advertise, at.port()) {
            // Routes may use another network.
            none if none.is_empty() && !at.ip().is_unspecified() => at.to_string(),
            said => said,
        },
        domain: options.jetstream.domain.clone(),
    });
    // Other clusters have nothing to do with its store.
    let js = server.jetstream.get().filter(|_| !routes.is_gateway);
    let urls = |websocket| match cluster.no_advertise {
        true => Vec::new(),
        false => server.client_urls(websocket),
    };
    About {
        server_id: server.id.clone(),
        server_name: server.name.clone(),
        cluster: (*routes.cluster()).clone(),
        route: advertised(&cluster.advertise, port),
        port,
        connect_urls: urls(false),
        ws_connect_urls: urls(true),
        leafnode_url: leafnode_url(&options, &listening)
            .filter(|_| !options.leafnodes.no_advertise)
            .unwrap_or_default(),
        cut_off: server.extensions.get::<Remotes>().is_cut_off(crate::clock::now()),
        ldm: server.is_lame_duck(),
        gust: Some(Gust {
            proto: PROTOCOLS,
            gateway,
            features: vec![
                gust_cluster::forward::GATES.to_owned(),
                gust_cluster::msg::LEAFS.to_owned(),
            ],
            pool_size: usize::try_from(cluster.pool_size).unwrap_or(1),
            accounts: cluster.accounts.clone(),
            compression: cluster.compression.mode.clone(),
            max_payload: options.limits.max_payload,
            node: js.as_ref().map_or(String::new(), |js| cluster::name_of(js.identity.lock().node)),
            level: admission::level(),
            history: js
                .iter()
                .flat_map(|js| &js.cluster)
                .map(|c| c.admission.history())
                .next()
                .unwrap_or_default(),
            tags: options.server_tags.clone(),
            unable: js.and_then(|js| js.unable()).unwrap_or_default().to_owned(),
        }),
    }
}

/// The entry of [`LEVELS`](super::link::LEVELS) two servers use: `accept` compresses only
/// if the other asks, and of two wishes the one that was configured here counts.
pub fn compression(ours: &Compression, theirs: &str, rtt: i64) -> u8 {
    let mode = |mode: &str| mode.trim_start_matches("s2_").to_ascii_lowercase();
    let (ours_is, theirs) = (mode(&ours.mode), mode(theirs));
    let never =
        |mode: &str| matches!(mode, "" | "off" | "disabled" | "not supported" | "not_supported");
    if never(&ours_is) || never(&theirs) || (ours_is == "accept" && theirs == "accept") {
        return 0;
    }
    match if ours_is == "accept" { &theirs } else { &ours_is }.as_str() {
        "better" => 2,
        "best" => 3,
        "auto" => {
            let limits = match ours.rtt_thresholds_ns.is_empty() {
                true => &[10_000_000, 50_000_000, 100_000_000][..],
                false => &ours.rtt_thresholds_ns,
            };
            limits.iter().filter(|limit| rtt >= **limit).count().min(3) as u8
        }
        _ => 1,
    }
}
