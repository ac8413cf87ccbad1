//! A leafnode connection until its session begins; the same for both sides. The caller bounds
//! the time.

use super::framing::Compression;
use crate::client::Client;
use crate::client::protocol::Protocol;
use crate::client::session::{self, Opened};
use crate::shard::Shard;
use bytes::{Buf, BytesMut};
use gust_edge::codec::{Codec, Framing};
use gust_edge::inbound::Inbound;
use gust_edge::outbound::Flushed;
use gust_edge::tls::TlsFacts;
use gust_edge::tls::handshake::HandshakeError;
use gust_leafnode::hello::{Connect, Info, Refusal};
use gust_leafnode::op::{self, Limits, Op, Parsed};
use parking_lot::Mutex;
use rustix::net::sockopt;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

/// Bytes read at once.
const CHUNK: usize = 4096;
/// Most PINGs and such before the next step of the handshake.
const CHATTER: usize = 16;

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum Failed {
    /// One of both sides does not want it.
    #[error("{0}")]
    Refused(#[from] Refusal),
    /// TLS failed.
    #[error("TLS handshake: {0}")]
    Tls(#[from] HandshakeError),
    /// This step took too long; the setting that says how long it may take.
    #[error("{0} took too long; see {1}")]
    Late(&'static str, &'static str),
    /// Something else on the way.
    #[error("{0}")]
    Lost(String),
    /// The other side left without a word.
    #[error("the other side closed the connection; its log may say why")]
    Gone,
}

/// A step of the handshake.
pub enum Hello {
    /// INFO.
    Info(Box<Info>),
    /// CONNECT.
    Connect(Box<Connect>),
}

/// See the module documentation.
pub struct Opening {
    /// The shard that will own the connection.
    pub shard: Rc<Shard>,
    /// Its shared half, which nobody else knows yet.
    pub client: Client,
    /// Its reading half.
    pub inbound: Inbound,
    /// What was read and not used.
    pub received: BytesMut,
    /// What TLS agreed on, if this side accepted it.
    pub tls: Option<Arc<TlsFacts>>,
    /// Its WebSocket compresses, so that S2 would gain nothing.
    pub deflates: bool,
}

impl Opening {
    /// Begins on a fresh socket.
    pub fn new(shard: &Rc<Shard>, socket: TcpStream, addr: SocketAddr) -> Self {
        // Small messages must not wait for the peer's ACK of earlier ones.
        let _ = socket.set_nodelay(true);
        let socket = Arc::new(socket);
        let client = session::make(shard, shard.server.next_cid(), &socket, addr);
        Self::of(shard, client, Inbound::new(socket, BytesMut::new()))
    }

    /// Begins on a connection that may have TLS and a WebSocket already.
    pub fn of(shard: &Rc<Shard>, mut client: Client, inbound: Inbound) -> Self {
        client.leafnode = true;
        // A link that is cut answers nothing, and TCP would try again ever more seldom: the kernel
        // notices that long before pings do, also while nothing is sent.
        let patience = duration(shard.server.write_deadline(client.kind()));
        let socket = inbound.socket();
        let _ = sockopt::set_tcp_user_timeout(socket, patience.as_millis().try_into().unwrap_or(0));
        let _ = sockopt::set_tcp_keepidle(socket, patience.saturating_mul(3));
        let _ = sockopt::set_tcp_keepintvl(socket, patience);
        let _ = sockopt::set_socket_keepalive(socket, true);
        let (shard, received) = (shard.clone(), BytesMut::new());
        Self { shard, client, inbound, received, tls: None, deflates: false }
    }

    /// The next step, a line of at most `line` bytes.
    pub async fn hello(&mut self, line: usize) -> Result<Hello, Failed> {
        let mut chatter = 0;
        while chatter < CHATTER {
            let parsed = op::parse(&self.received, &Limits { line, payload: 0 });
            let parsed = parsed.map_err(|e| Refusal::Protocol(e.to_string()))?;
            let Parsed::Op(op, used) = parsed else {
                self.read().await?;
                continue;
            };
            let hello = match op {
                Op::Info(json) => Some(Hello::Info(Box::new(Info::read(json)?))),
                Op::Connect(json) => Some(Hello::Connect(Box::new(Connect::read(json)?))),
                Op::Err(text) => return Err(Refusal::heard(text).into()),
                Op::Ping => self.say(b"PONG\r\n").await.map(|()| None)?,
                Op::Pong | Op::Ok => None,
                Op::Msg(..) | Op::Interest(_) => break,
            };
            self.received.advance(used);
            if let Some(hello) = hello {
                return Ok(hello);
            }
            chatter += 1;
        }
        Err(out_of_turn())
    }

    /// Reads more into [`Opening::received`].
    pub async fn read(&mut self) -> Result<(), Failed> {
        self.inbound.readable().await.map_err(|_| Failed::Gone)?;
        self.received.reserve(CHUNK);
        let read = self.inbound.read(&mut self.received, CHUNK).map_err(|_| Failed::Gone)?;
        if read.reply {
            let _ = self.client.out.wake();
            self.say(b"").await?;
        }
        if read.more {
            // Frames without content could go on for ever.
            tokio::task::yield_now().await;
        }
        if read.ended && read.bytes == 0 { Err(Failed::Gone) } else { Ok(()) }
    }

    /// Sends bytes, and waits until the socket has them.
    pub async fn say(&self, bytes: &[u8]) -> Result<(), Failed> {
        let out = &self.client.out;
        let _ = out.push(|out| out.extend_from_slice(bytes));
        loop {
            match out.flush(true) {
                Flushed::Done => return Ok(()),
                Flushed::Blocked => self.inbound.writable().await.map_err(|_| Failed::Gone)?,
                Flushed::Failed => return Err(Failed::Gone),
            }
        }
    }

    /// Speaks through `codec` from now on.
    pub fn set_codec(&mut self, codec: Arc<Mutex<Codec>>) {
        self.client.out.set_codec(codec.clone());
        self.inbound.set_codec(codec);
    }

    /// Speaks through what `around` makes of the framing there is.
    pub fn frame(&mut self, around: impl FnOnce(Option<Box<dyn Framing>>) -> Box<dyn Framing>) {
        let codec = self.inbound.codec().unwrap_or_default();
        let inner = codec.lock().take_framing();
        codec.lock().set_framing(around(inner));
        self.set_codec(codec);
    }

    /// Compresses from now on. The other side has to be waiting for this one.
    pub fn compress(&mut self, compression: &Compression) -> Result<(), Failed> {
        if !self.received.is_empty() {
            return Err(out_of_turn());
        }
        self.frame(|inner| compression.framing(inner));
        Ok(())
    }

    /// Starts the session; `nonce` is the one that this side offered.
    pub fn begin(self, nonce: Option<String>, protocol: impl Protocol + 'static) -> Arc<Client> {
        let client = session::register(&self.shard, self.client);
        let opened = Opened { inbound: self.inbound, nonce, tls: self.tls };
        session::open(&self.shard, client.clone(), opened).speak(Box::new(protocol), self.received);
        client
    }
}

/// The other side does not follow the steps of the handshake.
pub fn out_of_turn() -> Failed {
    Refusal::Protocol("it does not keep the order of the handshake".to_owned()).into()
}

/// Of nanoseconds.
pub fn duration(ns: i64) -> Duration {
    Duration::from_nanos(ns.try_into().unwrap_or(0))
}
