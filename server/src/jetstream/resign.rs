//! A server that is about to stop hands over what it leads, so that no client has to wait for an
//! election or loses an answer.

use super::{JetStream, fleet, gate, shell};
use crate::server::Server;
use gust_node::assets::META_GROUP;
use gust_node::engine::Input;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long that may take for the streams, and for the registry. What is left then has elections.
const STREAMS: Duration = Duration::from_secs(5);
const REGISTRY: Duration = Duration::from_secs(1);
/// How often it looks.
const LOOK: Duration = Duration::from_millis(20);

/// Returns when this server leads nothing that another one can. From here on it counts as a lame
/// duck: it gets no new streams, and hands on what it is elected for.
pub async fn resign(server: &Arc<Server>) {
    let Some(js) = server.jetstream.get().filter(|js| !js.there().is_empty()) else { return };
    server.begin_lame_duck();
    server.routes.changed.notify_one();
    let (_, streams) =
        tokio::join!(timeout(REGISTRY, registry(server, &js)), timeout(STREAMS, streams(server)));
    if streams.is_err() {
        tracing::warn!(
            "JetStream: not all streams were handed over within {} s; the other servers elect their leaders",
            STREAMS.as_secs()
        );
    }
}

async fn registry(server: &Server, js: &JetStream) {
    let me = js.assets.replica();
    // Not each of them has a vote.
    for attempt in 0.. {
        let mut others = js.assets.read(|registry| fleet::candidates(server, js, registry));
        others.retain(|other| other.replica != me && other.why_not.is_none());
        if others.is_empty() || js.assets.leader() != me {
            return;
        }
        let to = others[attempt % others.len()].replica;
        shell::send(server, shell::shard_of(server, META_GROUP), Input::HandOver(to));
        sleep(5 * LOOK).await;
    }
}

async fn streams(server: &Server) {
    for shard in 0..server.shard_count() {
        while server.call(shard, |shard| shard.streams.have_resigned()).await == Some(false) {
            sleep(LOOK).await;
        }
    }
    while !gate::are_open(server) {
        sleep(LOOK).await;
    }
}
