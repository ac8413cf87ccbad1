//! A connection between servers until frames begin: lines over a socket that may be
//! encrypted. The same for both sides.

use super::Routes;
use super::link::{Abroad, HARD_LIMIT, Link};
use crate::clock;
use crate::revocation::check_revocation;
use crate::shard::Shard;
use crate::tls::RouteTls;
use bytes::{Bytes, BytesMut};
use gust_account::certificate::{Certificate, CertificateNames};
use gust_cluster::hello::{Channel, MAX_LINE, Refusal};
use gust_edge::codec::Codec;
use gust_edge::inbound::Inbound;
use gust_edge::outbound::{Flushed, Outbound, Pushed};
use gust_edge::tls::TlsFacts;
use gust_edge::tls::handshake::{self, HandshakeError, Shaken};
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::rc::Rc;
use std::sync::Arc;
use tokio::net::TcpStream;

/// Bytes read at once.
const CHUNK: usize = 4096;

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum Failed {
    /// One of both sides does not want it.
    #[error("{0}")]
    Refused(#[from] Refusal),
    /// One of both does not believe the other's certificate, or TLS failed otherwise.
    #[error("TLS handshake: {0}")]
    Tls(String),
    /// It did not get that far.
    #[error("{0}")]
    Lost(String),
    /// The peer left without a word, as somebody does who only looks whether the port is open.
    #[error("{0}")]
    Gone(String),
}

impl Failed {
    /// For the log of `routes`.
    pub fn text(&self, routes: &Routes) -> String {
        match self {
            Failed::Refused(refusal) if routes.is_gateway => {
                gust_cluster::gateway::explain(refusal)
            }
            other => other.to_string(),
        }
    }

    fn of_tls(e: HandshakeError) -> Self {
        match e {
            HandshakeError::Tls(_) | HandshakeError::Refused(_) => Failed::Tls(e.to_string()),
            _ => Failed::Lost(format!("TLS handshake: {e}")),
        }
    }
}

/// See the module documentation.
pub struct Opening {
    /// The shard that will own the connection.
    pub shard: Rc<Shard>,
    /// Whose connection it will be.
    pub routes: Arc<Routes>,
    /// The peer's address.
    pub addr: SocketAddr,
    /// Its reading half.
    pub inbound: Inbound,
    /// What was read and not used.
    pub received: BytesMut,
    out: Outbound,
}

impl Opening {
    /// Begins on a fresh socket.
    pub fn new(
        shard: &Rc<Shard>,
        routes: &Arc<Routes>,
        socket: TcpStream,
        addr: SocketAddr,
    ) -> Self {
        // Small messages must not wait for the peer's ACK of earlier ones.
        let _ = socket.set_nodelay(true);
        let options = shard.server.options.load();
        // A machine that is gone answers nothing: the kernel notices before any ping.
        let patience = u32::try_from(options.limits.write_deadline_ns / 1_000_000).unwrap_or(0);
        let _ = rustix::net::sockopt::set_tcp_user_timeout(&socket, patience);
        let socket = Arc::new(socket);
        let max_pending = options.limits.max_pending as usize;
        Self {
            shard: shard.clone(),
            routes: routes.clone(),
            addr,
            inbound: Inbound::new(socket.clone(), BytesMut::new()),
            received: BytesMut::new(),
            out: Outbound::new(socket, max_pending.saturating_mul(HARD_LIMIT)),
        }
    }

    /// The next line, without its end.
    pub async fn line(&mut self) -> Result<Bytes, Failed> {
        loop {
            if let Some(end) = memchr::memchr(b'\n', &self.received) {
                let line = self.received.split_to(end + 1).freeze();
                return Ok(line.slice(..line.trim_ascii_end().len()));
            }
            if self.received.len() > MAX_LINE {
                return Err(Refusal::Stranger("it sends a line without end").into());
            }
            self.inbound.readable().await.map_err(|e| Failed::Gone(e.to_string()))?;
            self.received.reserve(CHUNK);
            let read = self.inbound.read(&mut self.received, CHUNK);
            let read = read.map_err(|e| Failed::Gone(e.to_string()))?;
            if read.reply && self.out.wake() == Pushed::MustFlush {
                self.flush().await?;
            }
            if read.ended && read.bytes == 0 {
                return Err(Failed::Gone("it closed the connection".to_owned()));
            }
        }
    }

    /// Sends a line.
    pub async fn say(&mut self, line: &[u8]) -> Result<(), Failed> {
        let _ = self.out.push(|out| out.extend_from_slice(line));
        self.flush().await
    }

    async fn flush(&self) -> Result<(), Failed> {
        loop {
            match self.out.flush(true) {
                Flushed::Done => return Ok(()),
                Flushed::Blocked => {
                    let writable = self.inbound.writable().await;
                    writable.map_err(|e| Failed::Lost(e.to_string()))?;
                }
                Flushed::Failed => return Err(Failed::Lost("it cannot be written to".to_owned())),
            }
        }
    }

    /// Encrypts as the side that was connected to. The names of the peer's certificate.
    pub async fn accept_tls(&mut self, tls: &RouteTls) -> Result<CertificateNames, Failed> {
        let (settings, raw) = (&tls.listener.settings, std::mem::take(&mut self.received));
        let socket = self.inbound.socket().clone();
        let shaken = handshake::accept(&self.shard.handshakes, &socket, settings, raw).await;
        let shaken = shaken.map_err(Failed::of_tls)?;
        TlsFacts::of(&shaken.tls, settings, false).map_err(Failed::Lost)?;
        let checked = check_revocation(&self.shard, &shaken.tls, &tls.listener).await;
        checked.map_err(|e| Failed::Tls(e.to_string()))?;
        self.encrypted(shaken);
        let chain = self.inbound.peer_certificates();
        let own = chain.first().and_then(|der| Certificate::parse(der)).unwrap_or_default();
        Ok(own.names())
    }

    /// Encrypts as the side that connected, to a server of `cluster` whose certificate names `host`.
    pub async fn connect_tls(
        &mut self,
        tls: &RouteTls,
        cluster: &str,
        host: &str,
    ) -> Result<(), Failed> {
        let name = ServerName::try_from(host.to_owned());
        let name = name.map_err(|_| Failed::Lost(format!("no certificate can name {host:?}")))?;
        let (time, raw) = (tls.listener.settings.timeout, std::mem::take(&mut self.received));
        let socket = self.inbound.socket().clone();
        let as_client = (tls.clusters.get(cluster).unwrap_or(&tls.client).clone(), name);
        let shaken =
            handshake::connect(&self.shard.handshakes, &socket, as_client, time, raw).await;
        self.encrypted(shaken.map_err(Failed::of_tls)?);
        Ok(())
    }

    fn encrypted(&mut self, shaken: Shaken) {
        let codec = Arc::new(Mutex::new(Codec::new(Some(shaken.tls))));
        self.out.set_codec(codec.clone());
        self.inbound = Inbound::new(self.inbound.socket().clone(), BytesMut::new());
        self.inbound.set_codec(codec);
        self.inbound.unread(&shaken.plain);
    }

    /// Has `then` go on with it on the shard `home`; here if there is no file handle for that.
    /// Nothing may wait to be sent.
    pub fn move_to(self, home: usize, then: impl FnOnce(Opening) + Send + 'static) {
        let server = self.shard.server.clone();
        let is_there = home % server.shard_count() == self.shard.id;
        let handle = (!is_there).then(|| self.inbound.socket().as_fd().try_clone_to_owned());
        let Some(Ok(handle)) = handle else { return then(self) };
        let Opening { routes, addr, mut inbound, received, .. } = self;
        server.shard(home).call_first(Box::new(move |shard| {
            if let (Some(shard), Ok(socket)) = (shard.this(), TcpStream::from_std(handle.into())) {
                let new = Opening::new(&shard, &routes, socket, addr);
                inbound.set_socket(new.inbound.socket().clone());
                inbound.codec().into_iter().for_each(|codec| new.out.set_codec(codec));
                then(Opening { inbound, received, ..new });
            }
        }));
    }

    /// Frames may begin.
    pub fn link(self, channel: Channel) -> (Arc<Link>, Inbound, BytesMut) {
        let server = &self.shard.server;
        let max_pending = server.options.load().limits.max_pending as usize;
        let (rid, now) = (server.next_cid(), clock::now());
        let mut link = Link::new(rid, self.addr, now, channel, self.out, max_pending);
        link.gateway = self.routes.is_gateway.then(|| Abroad {
            domain: server.options.load().jetstream.domain.clone(),
            distance: u64::MAX.into(),
        });
        (Arc::new(link), self.inbound, self.received)
    }
}
