//! Accepting connections and dealing them out to the shards in turn.

use crate::client::greeting::{Greeting, info_line};
use crate::client::opening::{self, Opening};
use crate::client::session::{Opened, begin, make, register};
use crate::client::upgrade;
use crate::handles;
use crate::server::Server;
use crate::shard::Shard;
use bytes::BytesMut;
use gust_admin::seldom::{Seldom, times};
use gust_edge::inbound::Inbound;
use std::net::TcpListener as StdListener;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// What the acceptor knows about a connection.
#[derive(Debug, Clone, Copy)]
struct AcceptFacts {
    /// The connection limit is reached: say so and close.
    over_limit: bool,
    /// Which listener took it.
    door: Door,
}

/// A listener for clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Door {
    /// The client port.
    Client,
    /// The WebSocket port.
    Websocket,
    /// The MQTT port.
    Mqtt,
}

/// Accepts until the server stops or enters lame duck mode.
pub async fn accept(server: Arc<Server>, listener: StdListener, door: Door) {
    let listener = match TcpListener::from_std(listener) {
        Ok(l) => l,
        Err(e) => {
            tracing::error!("client listener: {e}");
            return;
        }
    };
    let (mut next, mut refused) = (0, Seldom::default());
    loop {
        match listener.accept().await.and_then(|(socket, _)| handles::spare(socket)) {
            Ok(socket) => {
                // Small messages must not wait for the peer's ACK of earlier ones.
                let _ = socket.set_nodelay(true);
                let Ok(socket) = socket.into_std() else { continue };
                let max = server.options.load().limits.max_connections;
                // Counted here, at the only place that accepts, so that a rush of
                // connections cannot pass the limit before the shards know them.
                let over_limit = server.stats.connections.load(Relaxed) >= max;
                if !over_limit {
                    server.stats.connections.fetch_add(1, Relaxed);
                }
                if door == Door::Client {
                    server.stats.total_connections.fetch_add(1, Relaxed);
                }
                let facts = AcceptFacts { over_limit, door };
                server.shard(next).call_first(Box::new(move |shard| {
                    if let Some(shard) = shard.this() {
                        start(&shard, socket, facts);
                    }
                }));
                next = (next + 1) % server.shard_count();
            }
            Err(e) => {
                // Out of file handles, most likely: wait, do not spin.
                if let Some(n) = refused.happened() {
                    tracing::error!("accepting a client connection: {e}{}", times(n));
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

/// Takes an accepted socket over.
fn start(shard: &Rc<Shard>, socket: std::net::TcpStream, facts: AcceptFacts) {
    let server = &shard.server;
    let addr = socket.peer_addr();
    let (Ok(addr), Ok(socket)) = (addr, TcpStream::from_std(socket)) else {
        // Gone already.
        if !facts.over_limit {
            server.stats.connections.fetch_sub(1, Relaxed);
        }
        return;
    };
    let socket = Arc::new(socket);
    if facts.door == Door::Websocket {
        let opening = upgrade::run(shard.clone(), socket, addr, facts.over_limit);
        tokio::task::spawn_local(opening);
        return;
    }
    if facts.door == Door::Mqtt {
        let opening = crate::mqtt::opening::run(shard.clone(), socket, addr, facts.over_limit);
        tokio::task::spawn_local(opening);
        return;
    }
    if facts.over_limit {
        opening::turn_away(shard, socket, addr);
        return;
    }
    if let Some(opening) = Opening::needed(shard, &socket, addr) {
        tokio::task::spawn_local(opening.run());
        return;
    }
    let client = register(shard, make(shard, server.next_cid(), &socket, addr));
    let nonce = server.nonce();
    let info = info_line(server, &Greeting::new(&client, nonce.as_deref()), None);
    let _ = client.out.push(|out| out.extend_from_slice(&info));
    begin(
        shard,
        client,
        Opened { inbound: Inbound::new(socket, BytesMut::new()), nonce, tls: None },
    );
}
