//! From an accepted socket of the WebSocket listener to a session: TLS, the upgrade, INFO.
//!
//! Limits for each peer: those of a handshake, then of [`gust_edge::websocket::opening`]
//! within `handshake_timeout`. The connection counts towards `max_connections` from the
//! start, or takes one of the few places for those that will only be told that there are
//! too many; it has an id and is seen by monitoring from the upgrade on.

use super::Client;
use super::greeting::{Greeting, info_line};
use super::session::{Opened, begin, register};
use crate::clock;
use crate::revocation::check_revocation;
use crate::shard::Shard;
use crate::tls::ListenerTls;
use gust_config::Options;
use gust_edge::opening::Unopened;
use gust_edge::outbound::Outbound;
use gust_edge::reason::CloseReason;
use gust_edge::tls::TlsFacts;
use gust_edge::tls::handshake::HandshakeError;
use gust_edge::tls::rate::Rate;
use gust_edge::websocket::framing::WebsocketFraming;
use gust_edge::websocket::opening::{UpgradeError, WebsocketOpening};
use gust_edge::websocket::{WebsocketFacts, policy};
use gust_wire::client::ErrText;
use gust_wire::websocket::upgrade::{Service, Upgrade};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Time for the request unless `handshake_timeout` is set. nats-server then
/// waits for ever.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection on its way to the upgrade.
struct Opening {
    shard: Rc<Shard>,
    socket: Arc<TcpStream>,
    addr: SocketAddr,
    options: Arc<Options>,
    http: WebsocketOpening,
    tls: Option<Arc<TlsFacts>>,
}

/// Why there will be no session.
#[derive(Debug, thiserror::Error)]
enum OpeningError {
    #[error("no complete request in time; see handshake_timeout")]
    Timeout,
    #[error("{0}")]
    Upgrade(#[from] UpgradeError),
    #[error("TLS: {0}")]
    Tls(#[from] HandshakeError),
    #[error("connection_rate_limit is reached")]
    Throttled,
}

/// Opens the connection and starts its session, or ends it.
pub async fn run(shard: Rc<Shard>, socket: Arc<TcpStream>, addr: SocketAddr, over_limit: bool) {
    let place = over_limit.then(|| shard.server.turned_away.take());
    if let Some(None) = place {
        tracing::debug!("{addr} - closed: max_connections is reached, and so many are told so");
        return;
    }
    let options = shard.server.options.load_full();
    let mut opening = Opening {
        http: WebsocketOpening::new(&socket, options.limits.max_pending.max(0) as usize),
        tls: None,
        shard: shard.clone(),
        socket,
        addr,
        options,
    };
    let opened = opening.open().await;
    if opened.as_ref().is_ok_and(|upgrade| upgrade.service != Service::Leafnode) {
        shard.server.stats.total_connections.fetch_add(1, Relaxed);
    }
    match opened {
        Ok(upgrade) if upgrade.service == Service::Leafnode => {
            // It takes no place of a client.
            shard.server.stats.connections.fetch_sub(i64::from(!over_limit), Relaxed);
            let (deflates, client) = (upgrade.compress, opening.client(upgrade));
            let Opening { http, tls, .. } = opening;
            crate::leafnode::listen::upgraded(&shard, client, http.inbound, tls, deflates);
        }
        Ok(upgrade) if over_limit => opening.turn_away(upgrade).await,
        Ok(upgrade) => opening.begin(upgrade),
        Err(e) => {
            match e {
                // Port scans and load balancers do these; floods are many.
                OpeningError::Upgrade(UpgradeError::Closed)
                | OpeningError::Throttled
                | OpeningError::Tls(HandshakeError::Closed) => {
                    tracing::debug!("{addr} - websocket handshake error: {e}");
                }
                _ => tracing::error!("{addr} - websocket handshake error: {e}"),
            }
            if !over_limit {
                shard.server.stats.connections.fetch_sub(1, Relaxed);
            }
        }
    }
}

impl Opening {
    async fn open(&mut self) -> Result<Upgrade, OpeningError> {
        if let Some(tls) = self.shard.server.tls.websocket() {
            self.encrypt(&tls).await?;
        }
        let limit = match self.options.websocket.handshake_timeout_ns {
            ns @ 1.. => Duration::from_nanos(ns as u64),
            _ => HANDSHAKE_TIMEOUT,
        };
        timeout(limit, self.upgrade()).await.map_err(|_| OpeningError::Timeout)?
    }

    async fn encrypt(&mut self, listener: &ListenerTls) -> Result<(), OpeningError> {
        let settings = &listener.settings;
        if let Rate::Refuse { first } = settings.rate.take(std::time::Instant::now()) {
            if first {
                tracing::warn!(
                    "{} - websocket TLS handshake refused: connection_rate_limit is reached; \
                     others in this second are refused without a line here",
                    self.addr
                );
            }
            return Err(OpeningError::Throttled);
        }
        let mut peer = Unopened::new(self.socket.clone());
        let encrypted = peer.encrypt(settings, &self.shard.handshakes, false).await?;
        check_revocation(&self.shard, encrypted.tls(), listener).await?;
        self.tls = Some(Arc::new(self.http.encrypt(encrypted)));
        Ok(())
    }

    async fn upgrade(&mut self) -> Result<Upgrade, OpeningError> {
        let ws = &self.options.websocket;
        let headers = ws.headers.iter().map(|(k, v)| (k.as_str(), v.as_str()));
        Ok(self
            .http
            .upgrade(&policy(&self.options), self.options.leafnodes.listen.is_set(), headers)
            .await?)
    }

    /// The shared half of the connection, which speaks in frames.
    fn client(&mut self, upgrade: Upgrade) -> Client {
        let (server, limits) = (&self.shard.server, &self.options.limits);
        let out = std::mem::replace(&mut self.http.out, Outbound::new(self.socket.clone(), 0));
        let mut client =
            Client::new(server.next_cid(), self.addr, self.shard.id, clock::now(), out);
        client.mqtt = upgrade.service == Service::Mqtt;
        client.websocket = Some(Box::new(WebsocketFacts {
            forwarded_for: upgrade.forwarded_for,
            cookies: upgrade.cookies.clone(),
        }));
        // A message holds a publish of the largest size, if need be.
        let overhead = limits.max_control_line.max(0).saturating_add(64);
        let max_inflated = limits.max_payload.max(0).saturating_add(overhead) as usize;
        // A leafnode puts all that it has queued into one.
        let queued = if upgrade.service == Service::Leafnode { limits.max_pending } else { 0 };
        let max_inflated = max_inflated.max(queued.max(0) as usize);
        let framing = WebsocketFraming::new(&upgrade, max_inflated, client.label());
        self.http.frame(&client.out, framing);
        client
    }

    fn begin(mut self, upgrade: Upgrade) {
        let client = self.client(upgrade);
        let client = register(&self.shard, client);
        if client.mqtt {
            let opened = Opened { inbound: self.http.inbound, nonce: None, tls: self.tls };
            return crate::mqtt::begin(&self.shard, client, opened);
        }
        let server = &self.shard.server;
        let nonce = server.nonce();
        let info = info_line(server, &Greeting::new(&client, nonce.as_deref()), None);
        let _ = client.out.push(|out| out.extend_from_slice(&info));
        let Self { shard, http, tls, .. } = self;
        begin(&shard, client, Opened { inbound: http.inbound, nonce, tls });
    }

    /// Says that there are too many connections and closes.
    async fn turn_away(mut self, upgrade: Upgrade) {
        let client = self.client(upgrade);
        let server = &self.shard.server;
        let info = info_line(server, &Greeting::new(&client, server.nonce().as_deref()), None);
        if !client.mqtt {
            let _ = client.out.push(|out| out.extend_from_slice(&info));
            let _ = client.out.push(|out| ErrText::MaximumConnections.put_line(out));
        }
        tracing::error!("{} - maximum connections exceeded", client.label());
        client.out.close();
        client.out.drain(&self.socket, CloseReason::MaxConnectionsExceeded).await;
    }
}
