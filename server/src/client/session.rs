//! The task that owns a client's socket: reads, hands operations on, keeps the
//! timers, and closes.

use super::pending::PendingLogin;
use super::protocol::Protocol;
use super::{Client, signal};
use crate::account::AccountState;
use crate::clock;
use crate::protocol_log;
use crate::shard::Shard;
use crate::shard::room::{self, Room};
use crate::subscription::Subscription;
use crate::system::{conns, disconnect};
use bytes::{Buf, Bytes, BytesMut};
use gust_account::Identity;
use gust_account::certificate::CertificateNames;
use gust_edge::inbound::Inbound;
use gust_edge::outbound::{Flushed, Outbound, Pushed};
use gust_edge::reason::CloseReason;
use gust_edge::tls::TlsFacts;
use gust_interest::MatchCache;
use gust_subject::MappingCache;
use gust_wire::client::ErrText;
use gust_wire::connect::Connect;
use hashbrown::HashMap;
use rustls::pki_types::CertificateDer;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::TcpStream;

/// Bytes of subjects and results one connection's match cache may hold. Full:
/// the older half is dropped.
const MATCH_CACHE_BYTES: usize = 256 * 1024;
/// Bytes of subjects one connection remembers the mappings of. Full: as above.
const MAPPING_CACHE_BYTES: usize = 64 * 1024;
/// The rest of an operation up to this size is read into the shared buffer, behind
/// its start, which is moved there: so a read takes as much as any other. A larger
/// one gets a buffer of its own.
const MOVED: usize = 32 * 1024;
/// Most bytes set aside for such a larger operation. Memory that is not written to
/// costs nothing, so this bounds what a slow peer can hold.
const PARTIAL_ROOM: usize = 256 * 1024;
/// Bytes read beyond its end.
const PARTIAL_MORE: usize = 4096;
/// How often to see whether a peer that waits for its login is still there.
const GONE_EVERY: Duration = Duration::from_millis(100);
/// First PING after CONNECT (contract core.md §1.8), ns; up to 20 % is added.
const FIRST_PING: i64 = 2_000_000_000;
/// The round trip of a client that is never quiet is measured this often, ns.
const MEASURE_EVERY: i64 = 3600 * 1_000_000_000;

/// A client connection as its owner sees it.
pub struct Session {
    /// The shared half.
    pub client: Arc<Client>,
    /// The shard that runs this task.
    pub shard: Rc<Shard>,
    /// Account it is bound to; `None` before login.
    pub account: Option<Arc<AccountState>>,
    /// Who it is.
    pub identity: Option<Identity>,
    /// The CONNECT that is being decided, kept while that takes time.
    pub presented: Option<Box<Connect>>,
    /// Its subscriptions by sid.
    pub subs: HashMap<Box<[u8]>, Arc<Subscription>>,
    /// Matches of subjects it publishes to.
    pub cache: MatchCache<Arc<Subscription>>,
    /// What its account's mappings make of subjects it publishes to.
    pub renamed: MappingCache,
    /// Reply subjects it may answer (`allow_responses`), and cached verdicts.
    pub rights: super::publish::Rights,
    /// CONNECT `verbose`.
    pub verbose: bool,
    /// CONNECT `pedantic`.
    pub pedantic: bool,
    /// CONNECT `no_responders`.
    pub no_responders: bool,
    /// CONNECT `protocol`.
    pub protocol: i64,
    /// Effective payload limit.
    pub max_payload: usize,
    /// Effective subscription limit; `usize::MAX`: none.
    pub max_subs: usize,
    /// The nonce offered in INFO.
    pub nonce: Option<String>,
    /// Names of its certificate where those name the user.
    pub certificate: Option<Arc<CertificateNames>>,
    /// The second INFO went out.
    pub info_sent: bool,
    /// It was told to move to another server.
    pub told_to_leave: bool,
    /// Most bytes that waited for a receiver of what the last read brought. Publishing pauses
    /// when that queue is nearly full.
    pub fullest: usize,
    /// What is processed came in a read that left more behind.
    pub streaming: bool,
    /// What it speaks, if not the protocol of clients.
    pub(super) other: Option<Box<dyn Protocol>>,
    /// The reading half.
    pub inbound: Inbound,
    /// The start of an operation that has not come in full,
    partial: BytesMut,
    /// and the bytes it takes at least; 0: there is none.
    need: usize,
    /// Room for the next read.
    room: Room,
    pings_out: u32,
    /// A PONG told the round trip.
    measured: bool,
    ping_sent: i64,
    auth_deadline: i64,
    next_ping: i64,
    /// A CONNECT was accepted.
    pub connected: bool,
}

/// What stopped the parsing of a chunk.
pub enum Stop {
    /// Needs more bytes (this many in all).
    Incomplete(usize),
    /// The rest has to wait until others had their turn.
    Enough,
    /// The rest has to [stand in line](Shard::stand_in_line).
    Crowded,
    /// Close now.
    Close(CloseReason),
    /// The login needs something that takes time.
    Login(Box<PendingLogin>),
}

/// A connection on which the protocol may begin.
pub struct Opened {
    /// Its reading half.
    pub inbound: Inbound,
    /// The nonce INFO offered.
    pub nonce: Option<String>,
    /// What TLS negotiated.
    pub tls: Option<Arc<TlsFacts>>,
}

/// Makes the shared half of a connection.
pub fn make(
    shard: &Shard,
    cid: u64,
    socket: &Arc<TcpStream>,
    addr: std::net::SocketAddr,
) -> Client {
    let max_pending = shard.server.options.load().limits.max_pending as usize;
    Client::new(cid, addr, shard.id, clock::now(), Outbound::new(socket.clone(), max_pending))
}

/// Enters a connection into the registry.
pub fn register(shard: &Shard, client: Client) -> Arc<Client> {
    let client = Arc::new(client);
    shard.server.clients.insert(&client);
    tracing::debug!("{} - Client connection created", client.label());
    client
}

/// Starts the session of a connection on which the protocol may begin.
pub fn begin(shard: &Rc<Shard>, client: Arc<Client>, opened: Opened) {
    let mut session = open(shard, client, opened);
    tokio::task::spawn_local(async move {
        let reason = session.run().await;
        // Once in its life: not worth room in every connection.
        Box::pin(session.end(reason)).await;
    });
}

/// The session of such a connection, with its timers running, for a task to serve.
pub fn open(shard: &Rc<Shard>, client: Arc<Client>, opened: Opened) -> Session {
    let server = &shard.server;
    let options = server.options.load();
    let now = clock::now();
    let Opened { inbound, nonce, tls } = opened;
    let certificate = tls.as_ref().and_then(|t| t.names.clone());
    client.facts.lock().tls = tls;
    let mut session = Session {
        account: None,
        identity: None,
        presented: None,
        subs: HashMap::new(),
        cache: MatchCache::new(MATCH_CACHE_BYTES, shard.rng.next()),
        renamed: MappingCache::new(MAPPING_CACHE_BYTES, shard.rng.next()),
        rights: super::publish::Rights::default(),
        verbose: true,
        pedantic: true,
        no_responders: false,
        protocol: 0,
        max_payload: options.limits.max_payload as usize,
        max_subs: match options.limits.max_subscriptions {
            limit @ 1.. => limit as usize,
            _ => usize::MAX,
        },
        nonce,
        certificate,
        info_sent: false,
        told_to_leave: false,
        fullest: 0,
        streaming: false,
        other: None,
        inbound,
        partial: BytesMut::new(),
        need: 0,
        room: Room::default(),
        pings_out: 0,
        measured: false,
        ping_sent: 0,
        auth_deadline: i64::MAX,
        next_ping: i64::MAX,
        connected: false,
        shard: shard.clone(),
        client,
    };
    if let Err(reason) = session.recheck_certificate() {
        session.client.close(reason);
    }
    if !session.client.mqtt && !session.client.leafnode {
        session.welcome();
    }
    if session.account.is_none() {
        session.auth_deadline = now + server.auth_timeout(session.client.kind());
    }
    session.next_ping = now + session.ping_interval().min(FIRST_PING + jitter(shard));
    session.arm();
    shard.flush(&*session.client);
    session
}

fn jitter(shard: &Shard) -> i64 {
    (shard.rng.next() % (FIRST_PING as u64 / 5)) as i64
}

impl Session {
    /// Serves it until there is a reason to close.
    pub(super) async fn run(&mut self) -> CloseReason {
        loop {
            if let Err(reason) = self.wait().await {
                return reason;
            }
        }
    }

    /// Waits for something to do and does it.
    async fn wait(&mut self) -> Result<(), CloseReason> {
        let client = self.client.clone();
        let bits = client.take_signals();
        if bits == signal::PROTOCOL && self.is_in_crowd() {
            Box::pin(self.shard.stand_in_line()).await;
        }
        self.signals(bits)?;
        let blocked = client.out.blocked_since().is_some();
        tokio::select! {
            // Signals first: what comes after a reload is judged by its rules.
            biased;
            () = client.signalled() => return Ok(()),
            r = self.inbound.writable(), if blocked => {
                r.map_err(|_| CloseReason::WriteError)?;
                if client.out.flush(true) == Flushed::Failed {
                    return Err(CloseReason::WriteError);
                }
                return Ok(());
            }
            r = self.inbound.readable() => r.map_err(|_| CloseReason::ReadError)?,
        }
        let full = self.read().await?;
        if std::mem::take(&mut self.fullest) > self.shard.server.stall_at() {
            client.stalls.fetch_add(1, Relaxed);
            crate::stats::add(&self.shard.stats.stalled_clients, 1);
            tokio::time::sleep(Duration::from_millis(2)).await;
        } else if full {
            self.shard.others_first().await;
        }
        Ok(())
    }

    /// Reads once and processes what came. True if more is probably waiting.
    async fn read(&mut self) -> Result<bool, CloseReason> {
        let own = self.need > MOVED;
        let mut buf = if own {
            let mut b = std::mem::take(&mut self.partial);
            let missing = self.need.saturating_sub(b.len());
            b.reserve(missing.max(PARTIAL_MORE));
            b
        } else {
            self.shard.take_read_buf(&self.partial, self.room.bytes())
        };
        let had = buf.len();
        let room = if own { buf.capacity() - had } else { self.room.bytes() };
        let read = self.inbound.read(&mut buf, room)?;
        if read.reply && self.client.out.wake() == Pushed::MustFlush {
            self.shard.touch(self.client.clone());
        }
        if read.bytes > 0 {
            self.client.last_activity.store(clock::now(), Relaxed);
        }
        if read.bytes == 0 || (buf.len() < self.need && !read.ended) {
            if own {
                self.partial = buf;
            } else {
                self.partial.extend_from_slice(buf.get(had..).unwrap_or_default());
                self.shard.put_read_buf(buf);
            }
            let closed = read.bytes == 0 && read.ended;
            return if closed { Err(CloseReason::ClientClosed) } else { Ok(read.more) };
        }
        let chunk = buf.split().freeze();
        if !own {
            self.shard.put_read_buf(buf);
            self.partial = BytesMut::new();
        }
        self.need = 0;
        self.streaming = read.more;
        let bytes = chunk.len();
        self.shard.pace.read(bytes, read.more);
        let work = self.consume(chunk).await?;
        if !own {
            self.room.learn(bytes, work, self.shard.pace.budget());
        }
        *self.client.matches.lock() = self.cache.stats();
        if read.ended { Err(CloseReason::ClientClosed) } else { Ok(read.more) }
    }

    /// Processes what came and returns the [work](room::work) that was.
    pub(super) async fn consume(&mut self, mut chunk: Bytes) -> Result<u64, CloseReason> {
        let mut work = 0;
        loop {
            let before = room::work(&self.shard.stats);
            let (used, stop) = self
                .with_other(|other, session| other.process(session, &chunk))
                .unwrap_or_else(|| self.process(&chunk));
            work += room::work(&self.shard.stats) - before;
            chunk.advance(used);
            match stop {
                None => return Ok(work),
                Some(Stop::Close(reason)) => return Err(reason),
                Some(Stop::Incomplete(need)) => {
                    // Room for the next read as well, so that it does not move
                    // what is here; more only once it has come.
                    let more = if need > MOVED { PARTIAL_MORE } else { 0 };
                    let room = need.min(PARTIAL_ROOM).max(chunk.len()) + more;
                    let mut keep = BytesMut::with_capacity(room);
                    keep.extend_from_slice(&chunk);
                    self.partial = keep;
                    self.need = need;
                    return Ok(work);
                }
                Some(Stop::Enough) => {
                    // It costs more than what came before let expect.
                    self.shard.others_first().await;
                    self.signals(self.client.take_signals())?;
                }
                Some(Stop::Crowded) => {
                    Box::pin(self.shard.stand_in_line()).await;
                    self.signals(self.client.take_signals())?;
                }
                Some(Stop::Login(pending)) => {
                    // Rare, and its state is larger than all the rest.
                    Box::pin(self.settle(*pending)).await?;
                    // The rules may have changed while it took its time, and the
                    // rest of the chunk is under the new ones.
                    self.signals(self.client.take_signals())?;
                }
            }
        }
    }

    /// The certificates of the peer in DER, its own first.
    pub fn peer_certificates(&self) -> Vec<CertificateDer<'static>> {
        self.inbound.peer_certificates()
    }

    /// Tells the layers below that the peer is no stranger any more.
    pub fn logged_in(&self) {
        self.inbound.logged_in();
    }

    /// Resolves when the peer has closed its side, which nobody would notice while
    /// nothing is read. Looks only now and then once bytes wait to be read.
    pub async fn gone(&self) {
        let socket = self.inbound.socket();
        while let Ok(ready) = socket.ready(tokio::io::Interest::READABLE).await
            && !ready.is_read_closed()
        {
            tokio::time::sleep(GONE_EVERY).await;
        }
    }

    /// Does what others have asked for; see [`signal`].
    pub fn signals(&mut self, bits: u8) -> Result<(), CloseReason> {
        if bits == 0 {
            return Ok(());
        }
        if bits & signal::CLOSE != 0 {
            return Err(self.client.close_reason().unwrap_or(CloseReason::ClientClosed));
        }
        if bits & signal::TIMER != 0 {
            self.on_timer()?;
        }
        if bits & signal::PING != 0 && self.info_sent {
            self.ping(clock::now());
        }
        if bits & signal::BLOCKED != 0 {
            // The write deadline runs.
            self.arm();
        }
        if bits & signal::RULES != 0 {
            self.recheck()?;
        }
        if bits & signal::CLUSTER != 0 && self.info_sent && self.protocol >= 1 {
            self.send_news();
        }
        if bits & signal::LAME_DUCK != 0 && self.protocol >= 1 {
            self.told_to_leave = true;
            self.send_info();
        }
        self.with_other(|other, session| other.signalled(session, bits)).unwrap_or(Ok(()))
    }

    fn on_timer(&mut self) -> Result<(), CloseReason> {
        let now = clock::now();
        let options = self.shard.server.options.load();
        if self.account.is_none() && now >= self.auth_deadline {
            self.send(|out| ErrText::AuthenticationTimeout.put_line(out));
            tracing::error!("{} - Authentication Timeout", self.client.label());
            return Err(CloseReason::AuthenticationTimeout);
        }
        self.expire(now)?;
        let policy = match self.client.leafnode {
            true => options.leafnodes.write_timeout,
            false => options.limits.write_timeout,
        };
        if self.client.out.is_late(self.shard.server.write_deadline(self.client.kind()), policy) {
            if let Some(account) = &self.account {
                self.shard.server.slow_consumer(
                    account,
                    &self.client,
                    CloseReason::SlowConsumerWriteDeadline,
                );
            }
            return Err(CloseReason::SlowConsumerWriteDeadline);
        }
        if now >= self.next_ping {
            let idle = now - self.client.last_activity.load(Relaxed);
            let interval = self.ping_interval();
            // While the client shows life by itself, only its round trip is of
            // interest: once, and then every hour.
            let due = idle >= interval || !self.measured || now - self.ping_sent >= MEASURE_EVERY;
            // MQTT has the client ask instead.
            let due = due && !self.client.mqtt;
            if due && i64::from(self.pings_out) >= options.limits.ping_max {
                self.send(|out| ErrText::StaleConnection.put_line(out));
                crate::stats::add(&self.shard.stats.stale_connections, 1);
                tracing::debug!("{} - Stale Client Connection - Closing", self.client.label());
                return Err(CloseReason::StaleConnection);
            }
            if due {
                self.ping(now);
            }
            self.client.out.shrink();
            if let Some(account) = &self.account {
                // Matches hold subscriptions of others, also after they closed.
                self.cache.drop_stale(&account.interest);
            }
            self.next_ping = now + interval;
        }
        self.arm();
        Ok(())
    }

    /// Time between two PINGs, ns.
    pub fn ping_interval(&self) -> i64 {
        let options = self.shard.server.options.load();
        match (&self.client.websocket, options.websocket.ping_interval_ns) {
            (Some(_), own @ 1..) => own,
            _ => options.limits.ping_interval_ns,
        }
    }

    /// Sends a PING to measure the round trip and to see whether it lives.
    pub fn ping(&mut self, now: i64) {
        self.with_other(|other, _| other.pinging());
        self.pings_out += 1;
        self.ping_sent = now;
        self.send(|out| out.extend_from_slice(b"PING\r\n"));
    }

    /// A PONG came.
    pub fn ponged(&mut self) {
        if self.pings_out > 0 {
            self.client.rtt.store((clock::now() - self.ping_sent).max(1), Relaxed);
            self.measured = true;
        }
        self.pings_out = 0;
    }

    /// Called once CONNECT was accepted: the first PING comes soon after.
    pub fn on_connected(&mut self) {
        self.connected = true;
        self.auth_deadline = i64::MAX;
        let interval = self.ping_interval();
        let now = clock::now();
        // An estimate until the first PONG, for those who are told of it.
        self.client.rtt.store((now - self.client.start).max(1), Relaxed);
        self.next_ping = now + interval.min(FIRST_PING + jitter(&self.shard));
        self.arm();
    }

    /// Looks at the connection again when the next of its times comes.
    pub fn arm(&self) {
        let mut at = self.next_ping.min(self.auth_deadline).min(self.expires());
        // A blocked queue is looked at often enough to keep the write deadline.
        if self.client.out.blocked_since().is_some() {
            at = at.min(clock::now() + 1_000_000_000);
        }
        self.shard.timers.borrow_mut().set(&self.client, at);
    }

    /// The interval was changed: pings no later than it says.
    pub fn ping_within(&mut self, interval: i64) {
        let at = clock::now() + interval;
        if at < self.next_ping {
            self.next_ping = at;
            self.arm();
        }
    }

    /// Queues lines of the NATS protocol for the peer, if it speaks that.
    pub fn send(&self, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.client.mqtt {
            return;
        }
        if protocol_log::is_on() {
            let mut lines = Vec::new();
            encode(&mut lines);
            protocol_log::sent(&self.shard.server, &self.client, &lines);
            return self.push(|out| out.extend_from_slice(&lines));
        }
        self.push(encode);
    }

    fn push(&self, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.client.out.push(encode) == Pushed::MustFlush {
            self.shard.touch(self.client.clone());
        }
    }

    /// Closes the connection, and tells who counts or watches it.
    pub async fn end(mut self, reason: CloseReason) {
        self.client.close(reason);
        self.client.out.close();
        // Monitoring shows how many it had.
        let subs = self.client.subs.load(Relaxed);
        self.drop_subscriptions().run().await;
        self.client.subs.store(subs, Relaxed);
        self.shard.server.disconnected(&self.client, self.account.as_ref(), reason);
        if let Some(account) = &self.account {
            conns::changed(&self.shard.server, account);
        }
        let account = self.account.as_ref().map(|a| a.name.as_str());
        disconnect::disconnected(&self.shard, account, &self.client, reason);
        tracing::debug!("{} - Client connection closed: {reason}", self.client.label());
        self.client.out.drain(self.inbound.socket(), reason).await;
        self.client.out.forget_socket();
    }
}

#[cfg(test)]
mod tests {
    use super::Session;

    /// What a connection costs whatever it does; a future that is awaited only
    /// now and then belongs into a box.
    #[test]
    fn a_session_is_small() {
        fn task<F: Future>(_: fn(&'static mut Session) -> F) -> usize {
            size_of::<F>() + size_of::<Session>()
        }
        let bytes = task(Session::run);
        assert!(bytes <= 1536, "the task of a session takes {bytes} bytes");
    }
}
