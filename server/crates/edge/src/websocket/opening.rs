//! The HTTP exchange that makes a WebSocket of a connection, over TLS or not.
//!
//! Limit: [`MAX_REQUEST`](gust_wire::websocket::upgrade::MAX_REQUEST) bytes of request. The
//! time it may take is the caller's to bound.

use super::framing::WebsocketFraming;
use crate::codec::Codec;
use crate::inbound::Inbound;
use crate::opening::Encrypted;
use crate::outbound::{Flushed, Outbound};
use crate::reason::CloseReason;
use crate::tls::TlsFacts;
use bytes::BytesMut;
use gust_wire::websocket::upgrade::{
    Policy, Refusal, Request, Service, Upgrade, parse, put_accept, put_refusal,
};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::net::TcpStream;

/// Bytes read at once.
const CHUNK: usize = 4096;

/// A connection on its way to the upgrade.
#[derive(Debug)]
pub struct WebsocketOpening {
    /// What goes to the peer.
    pub out: Outbound,
    /// What comes from it.
    pub inbound: Inbound,
    /// There is one already with TLS.
    codec: Option<Arc<Mutex<Codec>>>,
}

/// Why there was no upgrade.
#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    /// The peer went away.
    #[error("the connection was closed during the handshake")]
    Closed,
    /// Its request was refused, and it was told why.
    #[error("{0}")]
    Refused(#[from] Refusal),
    /// It is a leafnode, and the server has no port for those.
    #[error("Not configured to accept leaf node connections")]
    Leafnode,
}

impl WebsocketOpening {
    /// On a plain socket, with a queue of at most `max_pending` bytes.
    pub fn new(socket: &Arc<TcpStream>, max_pending: usize) -> Self {
        let out = Outbound::new(socket.clone(), max_pending);
        let inbound = Inbound::new(socket.clone(), BytesMut::new());
        Self { out, inbound, codec: None }
    }

    /// Goes on behind a handshake; what that agreed on.
    pub fn encrypt(&mut self, encrypted: Encrypted) -> TlsFacts {
        let (inbound, codec, facts) = encrypted.open(self.inbound.socket());
        self.out.set_codec(codec.clone());
        self.inbound = inbound;
        self.codec = Some(codec);
        facts
    }

    /// The HTTP exchange. `headers` are added to the answer; `leafnodes` are let in too.
    pub async fn upgrade<'a>(
        &mut self,
        policy: &Policy,
        leafnodes: bool,
        headers: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Result<Upgrade, UpgradeError> {
        let mut request = BytesMut::new();
        let mut answer = Vec::new();
        let upgrade = loop {
            match parse(&request, policy) {
                Ok(Request::Upgrade(upgrade)) => break *upgrade,
                Ok(Request::Incomplete) => {}
                Err(refusal) => {
                    put_refusal(&mut answer, refusal);
                    self.send(&answer).await?;
                    self.say_goodbye(CloseReason::ProtocolViolation).await;
                    return Err(refusal.into());
                }
            }
            self.read(&mut request).await?;
        };
        put_accept(&mut answer, &upgrade, headers);
        self.send(&answer).await?;
        if upgrade.service == Service::Leafnode && !leafnodes {
            self.say_goodbye(CloseReason::ProtocolViolation).await;
            return Err(UpgradeError::Leafnode);
        }
        Ok(upgrade)
    }

    /// Speaks in frames from now on, in both directions. `out` is the queue that was
    /// [here](Self::out).
    pub fn frame(&mut self, out: &Outbound, framing: WebsocketFraming) {
        let codec = self.codec.take().unwrap_or_default();
        codec.lock().set_framing(Box::new(framing));
        out.set_codec(codec.clone());
        self.inbound.set_codec(codec);
    }

    async fn read(&mut self, request: &mut BytesMut) -> Result<(), UpgradeError> {
        self.inbound.readable().await.map_err(|_| UpgradeError::Closed)?;
        // A read that leaves room unused counts as having taken all there is.
        request.reserve(CHUNK);
        let read = self.inbound.read(request, CHUNK).map_err(|_| UpgradeError::Closed)?;
        if read.reply {
            let _ = self.out.wake();
            self.flush().await?;
        }
        if read.ended && read.bytes == 0 { Err(UpgradeError::Closed) } else { Ok(()) }
    }

    async fn send(&mut self, bytes: &[u8]) -> Result<(), UpgradeError> {
        let _ = self.out.push(|out| out.extend_from_slice(bytes));
        self.flush().await
    }

    async fn flush(&mut self) -> Result<(), UpgradeError> {
        loop {
            match self.out.flush(true) {
                Flushed::Done => return Ok(()),
                Flushed::Failed => return Err(UpgradeError::Closed),
                Flushed::Blocked => {
                    self.inbound.writable().await.map_err(|_| UpgradeError::Closed)?;
                }
            }
        }
    }

    /// Ends TLS in order.
    async fn say_goodbye(&mut self, reason: CloseReason) {
        self.out.close();
        let _ = self.out.finish(reason);
        let _ = self.flush().await;
    }
}
