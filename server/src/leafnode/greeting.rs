//! What this server says of itself on leafnode connections.

use crate::reachable;
use crate::server::{API_LEVEL, COMPATIBLE, Server};
use gust_leafnode::compression::Mode;
use gust_leafnode::hello::{Info, PROTOCOL};

/// INFO for the connection `cid`.
pub fn info(server: &Server, cid: u64) -> Info {
    let options = server.options.load();
    let block = &options.leafnodes;
    let listening = server.listening();
    let own = reachable::leafnode_url(&options, &listening);
    let (mut urls, mut ws_connect_urls) = (Vec::from_iter(own), Vec::new());
    if block.listen.is_set() && !block.no_advertise {
        urls.extend(server.routes.leafnode_urls());
        ws_connect_urls = server.routes.client_urls(true);
    }
    Info {
        server_id: server.id.clone(),
        server_name: server.name.clone(),
        version: COMPATIBLE.to_owned(),
        proto: PROTOCOL,
        go: server.info.go.clone(),
        host: block.listen.host.clone(),
        port: listening.leafnodes.map_or(0, |at| at.port().into()),
        headers: server.info.headers,
        auth_required: true,
        tls_required: block.tls.is_some(),
        tls_verify: server.tls.leafnodes().is_some_and(|tls| tls.settings.verify),
        max_payload: options.limits.max_payload,
        jetstream: options.jetstream.enabled,
        client_id: cid,
        cluster: server.cluster_name(),
        domain: options.jetstream.domain.clone(),
        compression: Mode::read(&block.compression.mode).name().to_owned(),
        api_lvl: API_LEVEL.into(),
        info_on_connect: true,
        leafnode_urls: Some(urls),
        ws_connect_urls,
        ..Info::default()
    }
}
