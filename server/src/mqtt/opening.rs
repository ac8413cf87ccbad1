//! The MQTT listener: from an accepted socket through TLS to the protocol.

use crate::client::session::{Opened, make, register};
use crate::revocation::check_revocation;
use crate::shard::Shard;
use crate::tls::ListenerTls;
use bytes::BytesMut;
use gust_config::Options;
use gust_edge::inbound::Inbound;
use gust_edge::listener;
use gust_edge::opening::{Encrypted, Unopened};
use gust_edge::tls::handshake::HandshakeError;
use gust_edge::tls::rate::Rate;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::net::TcpStream;

/// Listens if the block is configured, and says so.
pub fn bind(options: &Options) -> Result<Vec<TcpListener>, String> {
    let mqtt = &options.mqtt;
    if !mqtt.listen.is_set() {
        return Ok(Vec::new());
    }
    let (host, port) = (&mqtt.listen.host, mqtt.listen.port);
    let failed = |e| format!("Unable to listen for MQTT connections: {host}:{port}: {e}");
    let listeners = listener::bind(host, port).map_err(failed)?;
    let port = listener::shown(&listeners).map_or(0, |address| address.port());
    let scheme = if mqtt.tls.is_some() { "tls" } else { "mqtt" };
    tracing::info!("Listening for MQTT clients on {scheme}://{host}:{port}");
    Ok(listeners)
}

/// Opens the connection and starts its task, or ends it.
pub async fn run(shard: Rc<Shard>, socket: Arc<TcpStream>, addr: SocketAddr, over_limit: bool) {
    let server = &shard.server;
    server.stats.total_connections.fetch_add(1, Relaxed);
    if over_limit {
        // A server must not speak before CONNECT, and waiting for that takes a place.
        tracing::error!("{addr} - MQTT connection closed: maximum connections exceeded");
        return;
    }
    let mut client = make(&shard, server.next_cid(), &socket, addr);
    client.mqtt = true;
    let (mut inbound, mut tls) = (Inbound::new(socket.clone(), BytesMut::new()), None);
    if let Some(listener) = server.tls.mqtt() {
        let mut peer = Unopened::new(socket.clone());
        let Some(encrypted) = encrypt(&shard, &mut peer, &listener, &client.label()).await else {
            peer.linger().await;
            server.stats.connections.fetch_sub(1, Relaxed);
            return;
        };
        let (decrypting, codec, facts) = encrypted.open(&socket);
        client.out.set_codec(codec);
        (inbound, tls) = (decrypting, Some(Arc::new(facts)));
    }
    super::serve::begin(&shard, register(&shard, client), Opened { inbound, nonce: None, tls });
}

async fn encrypt(
    shard: &Rc<Shard>,
    peer: &mut Unopened,
    listener: &ListenerTls,
    label: &str,
) -> Option<Encrypted> {
    if let Rate::Refuse { first } = listener.settings.rate.take(std::time::Instant::now()) {
        if first {
            tracing::warn!(
                "{label} - TLS handshake refused: connection_rate_limit is reached; others in this \
                 second are refused without a line here"
            );
        }
        return None;
    }
    let failed = |e: HandshakeError| match e {
        // Port scans and load balancers do that.
        HandshakeError::Closed => tracing::debug!("{label} - TLS handshake error: {e}"),
        _ => tracing::error!("{label} - TLS handshake error: {e}"),
    };
    let encrypted = peer.encrypt(&listener.settings, &shard.handshakes, false).await;
    let encrypted = encrypted.map_err(failed).ok()?;
    check_revocation(shard, encrypted.tls(), listener).await.map_err(failed).ok()?;
    Some(encrypted)
}
