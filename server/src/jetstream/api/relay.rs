//! A server without JetStream passes API requests on to one of its cluster that has it.

use super::rights::Asker;
use crate::account::AccountState;
use crate::client::Client;
use crate::deliver::OwnedMessage;
use crate::jetstream::cluster;
use crate::route::peer::Peer;
use crate::route::traffic;
use crate::server::Server;
use gust_cluster::forward::{Call, Forward};
use std::sync::Arc;

/// Whether this server or one that it is connected to has JetStream.
pub fn has_api(server: &Server) -> bool {
    server.jetstream.look().is_some()
        || server.routes.peers().iter().any(|p| cluster::of(p).is_some())
}

/// Sends a request on, whose receiver answers it. False: there is none.
pub(super) fn pass_on(
    server: &Server,
    account: &Arc<AccountState>,
    m: &OwnedMessage,
    client: Option<&Client>,
) -> bool {
    let mut peers = server.routes.peers();
    peers.retain(|peer| peer.is_up() && cluster::of(peer).is_some());
    // The same one as long as it leads, so that requests keep their order.
    let rank = |p: &&Arc<Peer>| p.status().map(|h| (h.is_recent(), h.status.meta_leader));
    let way = peers.iter().max_by_key(rank).and_then(|peer| traffic::way(server, peer, account));
    let permissions = client.and_then(|client| super::rights::within(client, &account.name));
    let asker = Asker::encode(client.map_or(0, |c| c.cid), permissions.as_deref());
    let (Some(way), Ok(asker)) = (way, asker) else { return false };
    let forward = forward(m, &asker);
    forward.fits() && {
        way.forward(&forward);
        true
    }
}

/// The frame for a request of `asker` that has not travelled yet.
pub(super) fn forward<'a>(m: &'a OwnedMessage, asker: &'a [u8]) -> Forward<'a> {
    Forward {
        account: None,
        group: 0,
        term: 0,
        ticket: 0,
        call: Call::Api,
        returned: false,
        tag: b"",
        subject: &m.subject,
        reply: &m.reply,
        client: asker,
        headers: &m.headers,
        payload: &m.payload,
    }
}
