//! The task that owns a connection to another server: reads frames, keeps the timers,
//! writes when nobody else does, and closes.

use super::link::{Link, PROBE, UP, WRITE};
use super::peer::Peer;
use super::traffic::Traffic;
use super::{Routes, news, traffic};
use crate::clock;
use crate::jetstream::cluster::{self, News};
use crate::jetstream::{copy, shell};
use crate::shard::{Shard, room};
use crate::wake::CLOSE;
use bytes::{Buf, Bytes, BytesMut};
use gust_cluster::found::{Found, Join, NodeId};
use gust_cluster::frame::{self, BESIDE_PAYLOAD, Beat, Frame, Kind, Next};
use gust_cluster::hello::Channel;
use gust_cluster::mesh::Peers;
use gust_config::options::cluster::MAX_ROUTE_PING_INTERVAL_NS;
use gust_edge::inbound::Inbound;
use gust_edge::outbound::{Flushed, Pushed};
use gust_edge::reason::CloseReason;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Bytes read at once: a batch that a busy peer writes in one go.
const ROOM: usize = 128 * 1024;
/// Payloads up to this are taken whatever `max_payload` is anywhere.
const LARGE: usize = 64 << 20;
/// Time for a peer to have all its connections,
const COMPLETE: i64 = 10_000_000_000;
/// and to answer a [`PROBE`].
const ANSWER: i64 = 2_000_000_000;
/// How long connections are read after the peer has closed another one.
const LAST_WORDS: Duration = Duration::from_secs(10);
/// How often a link looks at its timers at least.
const LOOK: Duration = Duration::from_secs(1);

struct Session {
    shard: Rc<Shard>,
    routes: Arc<Routes>,
    peer: Arc<Peer>,
    link: Arc<Link>,
    inbound: Inbound,
    buf: BytesMut,
    /// What the handshake left in `buf` was looked at.
    began: bool,
    /// The store of the peer was found to be one that may take part.
    admitted: bool,
    /// Bytes the frame at the start of `buf` takes.
    need: usize,
    /// Where a compressed body is unpacked, and a part of a frame waits for its buffer.
    room: Vec<u8>,
    traffic: Traffic,
    /// Raft messages of the read under way.
    raft: shell::RaftBatch,
    pings: u32,
    next_ping: i64,
    /// When the last ping that was not answered left.
    pinged: i64,
    /// The peer has to answer until then.
    deadline: i64,
}

/// Starts on a connection on which frames may begin; `buf` was read from it before.
pub fn start(shard: &Rc<Shard>, peer: Arc<Peer>, link: Arc<Link>, inbound: Inbound, buf: BytesMut) {
    let now = clock::now();
    let server = &shard.server;
    let routes = if link.gateway.is_some() { &server.gateways } else { &server.routes };
    let session = Session {
        routes: routes.clone(),
        traffic: Traffic::new(&peer, &link),
        shard: shard.clone(),
        peer,
        link,
        inbound,
        buf,
        began: false,
        admitted: false,
        raft: shell::RaftBatch::default(),
        need: 0,
        room: Vec::new(),
        pings: 0,
        next_ping: now,
        pinged: 0,
        deadline: i64::MAX,
    };
    if routes.is_gateway {
        // Until a cut is noticed, the work of queue groups goes there and not to the next cluster.
        // Pings take up to 45 s for that.
        let ms = (session.write_deadline() / 1_000_000).try_into().unwrap_or(0);
        let _ = rustix::net::sockopt::set_tcp_user_timeout(session.inbound.socket(), ms);
    }
    tokio::task::spawn_local(session.run());
}

impl Session {
    async fn run(mut self) {
        let routes = self.routes.clone();
        let is_control = self.link.channel == Channel::Control;
        let welcome = match is_control {
            true => routes.admit(&news::about(&self.shard.server, &routes), &self.peer).is_ok(),
            false => self.peer.attach(&self.link),
        };
        if !welcome {
            if is_control {
                self.peer.close(CloseReason::DuplicateRoute);
            }
            return self.link.out.forget_socket();
        }
        // What the handshake left to say.
        self.link.wake.signal(WRITE);
        let reason = loop {
            if let Err(reason) = self.wait().await {
                break reason;
            }
        };
        self.end(reason).await;
    }

    async fn end(mut self, reason: CloseReason) {
        let about = self.peer.about();
        log_end(&self.link, about.name(), reason);
        self.link.wake.close(reason);
        self.link.out.close();
        self.routes.dismiss(&self.peer, reason, clock::now());
        self.heard(|_| News::Closed);
        self.traffic.forget(&self.shard.server).await;
        if self.link.channel == Channel::Control {
            for account in self.shard.server.accounts.all() {
                account.tell_no_more(self.peer.number);
            }
        } else if matches!(reason, CloseReason::ClientClosed | CloseReason::ReadError) {
            self.last_words().await;
        }
        self.link.out.drain(self.inbound.socket(), reason).await;
        self.link.out.forget_socket();
    }

    /// Takes the messages a peer sent before it went: its connections end in any order, and
    /// the first end is that of all.
    async fn last_words(&mut self) {
        let all = async {
            while self.inbound.readable().await.is_ok() && self.read().await.is_ok() {
                self.shard.others_first().await;
            }
        };
        let _ = tokio::time::timeout(LAST_WORDS, all).await;
    }

    /// Waits for something to do and does it.
    async fn wait(&mut self) -> Result<(), CloseReason> {
        let link = self.link.clone();
        let bits = link.wake.take();
        if bits & CLOSE != 0 {
            return Err(link.wake.reason().unwrap_or(CloseReason::ClientClosed));
        }
        if bits & PROBE != 0 {
            self.deadline = self.deadline.min(clock::now() + ANSWER);
            self.ping(clock::now());
        }
        if bits & UP != 0 && link.channel == Channel::Control {
            self.up();
        }
        if bits & WRITE != 0 && link.out.flush(false) == Flushed::Failed {
            return Err(CloseReason::WriteError);
        }
        let blocked = link.out.blocked_since().is_some();
        let is_control = link.channel == Channel::Control;
        // Who is not complete yet has no way to answer what is asked.
        let reads = is_control || self.peer.is_up();
        if reads && !std::mem::replace(&mut self.began, true) {
            // Frames may have come right behind the last line of the handshake, and nothing
            // after them.
            self.take_frames(false).await?;
        }
        tokio::select! {
            biased;
            () = link.wake.signalled() => return Ok(()),
            r = self.inbound.writable(), if blocked => {
                r.map_err(|_| CloseReason::WriteError)?;
                if link.out.flush(true) == Flushed::Failed {
                    return Err(CloseReason::WriteError);
                }
                return self.on_timer();
            }
            r = self.inbound.readable(), if reads => r.map_err(|_| CloseReason::ReadError)?,
            () = tokio::time::sleep(LOOK), if blocked || is_control => return self.on_timer(),
        }
        let more = self.read().await?;
        if more {
            self.shard.others_first().await;
        }
        // Who reads on may be blocked for too long all the same.
        if is_control || blocked { self.on_timer() } else { Ok(()) }
    }

    /// All connections are there: accounts get their ways.
    fn up(&mut self) {
        let about = self.peer.about();
        tracing::info!(
            "{} - rid:{} - {} to {:?} established",
            self.link.addr,
            self.link.rid,
            self.link.kind(),
            about.name()
        );
        self.adapt(self.peer.rtt.load(Relaxed));
        for account in self.shard.server.accounts.all() {
            traffic::way(&self.shard.server, &self.peer, &account);
        }
    }

    /// Reads once and processes what came. True if more is probably waiting.
    async fn read(&mut self) -> Result<bool, CloseReason> {
        let missing = self.need.saturating_sub(self.buf.len());
        self.buf.reserve(missing.max(ROOM));
        let read = self.inbound.read(&mut self.buf, missing.max(ROOM))?;
        if read.reply && self.link.out.wake() == Pushed::MustFlush {
            self.shard.touch(self.link.clone());
        }
        if read.bytes > 0 {
            self.link.last_activity.store(clock::now(), Relaxed);
        }
        self.take_frames(read.more).await?;
        if read.ended { Err(CloseReason::ClientClosed) } else { Ok(read.more) }
    }

    /// Processes what is whole of what was read.
    async fn take_frames(&mut self, more: bool) -> Result<(), CloseReason> {
        if self.buf.len() < self.need.max(frame::HEAD) {
            return Ok(());
        }
        let chunk = self.buf.split().freeze();
        self.shard.pace.read(chunk.len(), more);
        let rest = self.consume(chunk, more).await?;
        self.room.clear();
        self.room.extend_from_slice(&rest);
        // From here on the memory can be used again, unless a large payload is on its way
        // in it.
        drop(rest);
        self.buf.reserve(self.room.len() + ROOM);
        self.buf.extend_from_slice(&self.room);
        Ok(())
    }

    /// Processes whole frames and returns the rest.
    async fn consume(&mut self, mut chunk: Bytes, more: bool) -> Result<Bytes, CloseReason> {
        loop {
            let (used, enough) = self.process(&chunk, more)?;
            self.raft.send(&self.shard.server);
            chunk.advance(used);
            if !enough {
                return Ok(chunk);
            }
            self.shard.others_first().await;
        }
    }

    /// Processes whole frames until there is none, or it did enough for one turn.
    fn process(&mut self, chunk: &Bytes, more: bool) -> Result<(usize, bool), CloseReason> {
        let most = self.largest();
        let mut used = 0;
        let enough = room::work(&self.shard.stats) + self.shard.pace.enough();
        self.need = 0;
        loop {
            let rest = chunk.get(used..).unwrap_or_default();
            let next = frame::next(rest, most);
            match next.map_err(|e| self.broken(&e))? {
                Next::Incomplete(need) => {
                    self.need = need;
                    return Ok((used, false));
                }
                Next::Frame(frame, n) => {
                    if let Some(frame) = frame {
                        let mut unpacked = std::mem::take(&mut self.room);
                        let done = self.frame(&frame, chunk, &mut unpacked, more);
                        self.room = unpacked;
                        done.map_err(|e| self.broken(&e))?;
                    }
                    used += n;
                }
            }
            if room::work(&self.shard.stats) >= enough {
                return Ok((used, true));
            }
        }
    }

    /// Most bytes a frame may have. The peer's clients may publish more than those here, and
    /// a reload may allow them more before the news of it are here.
    fn largest(&self) -> usize {
        let ours = self.shard.server.options.load().limits.max_payload;
        let theirs = self.peer.about().gust.as_ref().map_or(0, |gust| gust.max_payload);
        let payload = usize::try_from(ours.max(theirs)).unwrap_or(0).max(LARGE);
        payload + BESIDE_PAYLOAD
    }

    fn broken(&self, e: &frame::FrameError) -> CloseReason {
        let (about, link) = (self.peer.about(), &self.link);
        tracing::error!(
            "{} - rid:{} - {} to {:?}: {e}",
            link.addr,
            link.rid,
            link.kind(),
            about.name()
        );
        CloseReason::ProtocolViolation
    }

    fn frame(
        &mut self,
        frame: &Frame<'_>,
        chunk: &Bytes,
        unpacked: &mut Vec<u8>,
        more: bool,
    ) -> Result<(), frame::FrameError> {
        let owner = frame.is_plain().then_some(chunk);
        let body = frame.body(unpacked)?;
        if !matches!(frame.kind, Kind::Raft | Kind::Msg) {
            // What else concerns a group must not overtake them.
            self.raft.send(&self.shard.server);
        }
        let done = match frame.kind {
            Kind::Ping => Beat::read(body).map(|beat| {
                if self.link.out.push(|out| beat.put(Kind::Pong, out)) == Pushed::MustFlush {
                    self.shard.touch(self.link.clone());
                }
            }),
            Kind::Pong => Beat::read(body).map(|beat| self.ponged(&beat)),
            Kind::Peers => frame::read_json::<Peers>(body).map(|news| {
                // It speaks for itself only.
                if news.about.server_id == self.peer.about().server_id {
                    self.routes.heard(&self.peer, news, clock::now());
                }
            }),
            Kind::Status => frame::read_json(body).map(|s| self.peer.set_status(s, clock::wall())),
            Kind::Admin => {
                // What finds no room is not answered: who asks names this server as missing.
                if let Some(Ok(room)) = self.routes.admin.get().map(|to| to.try_reserve()) {
                    room.send((self.peer.clone(), Bytes::copy_from_slice(body)));
                }
                Some(())
            }
            Kind::Account => self.traffic.account(&self.shard, body),
            Kind::Interest => self.traffic.interest(&self.shard, body),
            Kind::Msg => self.traffic.message(&self.shard, body, owner, more),
            // The rest is about the streams of a cluster.
            _ if self.routes.is_gateway => None,
            Kind::Forward => self.traffic.forward(&self.shard, body),
            Kind::Raft if !self.is_admitted() => Some(()),
            Kind::Raft => {
                cluster::take_messages(&self.shard.server, &self.peer, body, &mut self.raft)
            }
            Kind::Found => Found::read(body).map(|f| self.heard(|from| News::Found(from, f))),
            Kind::Join => frame::read_json(body).map(|join| self.join(join)),
            kind @ (Kind::ViewRequest
            | Kind::View
            | Kind::PagesRequest
            | Kind::Pages
            | Kind::ViewEnd) => copy::take(&self.shard.server, &self.peer, kind, body),
            other => return Err(frame::FrameError::UnknownKind(other as u8)),
        };
        done.ok_or(frame.malformed())
    }

    fn is_admitted(&mut self) -> bool {
        if !self.admitted
            && let Some(js) = self.shard.server.jetstream.get()
            && let Some((cluster, node)) = js.cluster.as_ref().zip(cluster::of(&self.peer))
        {
            self.admitted = cluster.admission.admits(&js.assets, &self.peer, node);
        }
        self.admitted
    }

    fn join(&mut self, join: Join) {
        if let Join::Refuse { kind, why, .. } = &join {
            let Some(js) = self.shard.server.jetstream.get() else { return };
            let Some(cluster) = &js.cluster else { return };
            if !self.is_admitted() || !cluster.admission.obeys(&js.assets, &self.peer, *kind, why) {
                return;
            }
        }
        self.heard(|from| News::Join(from, join));
    }

    /// The peer speaks of the cluster's streams.
    fn heard(&self, news: impl FnOnce(NodeId) -> News) {
        let js = self.shard.server.jetstream.get();
        let from = cluster::of(&self.peer);
        if let Some((cluster, from)) = js.as_ref().and_then(|js| js.cluster.as_ref()).zip(from) {
            cluster.heard(news(from));
        }
    }

    fn ping(&mut self, now: i64) {
        self.pings += 1;
        self.pinged = now;
        let beat = Beat { number: self.pings, clock: now };
        self.link.say(|out| beat.put(Kind::Ping, out));
    }

    fn ponged(&mut self, beat: &Beat) {
        self.peer.answered();
        if beat.number != self.pings {
            return;
        }
        let rtt = (clock::now() - self.pinged).max(1);
        self.peer.rtt.store(rtt, Relaxed);
        (self.pings, self.deadline) = (0, i64::MAX);
        self.adapt(rtt);
    }

    /// Sets what depends on the round trip.
    fn adapt(&self, rtt: i64) {
        if self.routes.is_gateway {
            return self.routes.measure(&self.peer.about().cluster.name);
        }
        let options = self.shard.server.options.load();
        let ours = &options.cluster.compression;
        let theirs =
            self.peer.about().gust.as_ref().map_or(String::new(), |g| g.compression.clone());
        let level = news::compression(ours, &theirs, rtt);
        for link in self.peer.traffic() {
            link.compress(level);
        }
    }

    /// In ns.
    fn write_deadline(&self) -> i64 {
        match self.routes.options.load().write_deadline_ns {
            own @ 1.. => own,
            _ => self.shard.server.options.load().limits.write_deadline_ns,
        }
    }

    fn on_timer(&mut self) -> Result<(), CloseReason> {
        let now = clock::now();
        let options = self.shard.server.options.load();
        let (cluster, limits) = (self.routes.options.load(), &options.limits);
        let or = |own: i64, all: i64| if own > 0 { own } else { all };
        if self.link.out.is_late(self.write_deadline(), cluster.write_timeout) {
            tracing::error!(
                "{} - rid:{} - {} is slow: it did not take what waits within the write_deadline",
                self.link.addr,
                self.link.rid,
                self.link.kind()
            );
            return Err(CloseReason::SlowConsumerWriteDeadline);
        }
        if self.link.channel != Channel::Control {
            return Ok(());
        }
        let incomplete = !self.peer.is_up() && now - self.link.start > COMPLETE;
        if incomplete || now > self.deadline {
            return Err(CloseReason::StaleConnection);
        }
        if now >= self.next_ping {
            if i64::from(self.pings) >= or(cluster.ping_max, limits.ping_max) {
                return Err(CloseReason::StaleConnection);
            }
            self.ping(now);
            let interval = or(cluster.ping_interval_ns, limits.ping_interval_ns);
            self.next_ping = now + interval.clamp(1, MAX_ROUTE_PING_INTERVAL_NS);
        }
        Ok(())
    }
}

fn log_end(link: &Link, name: &str, reason: CloseReason) {
    let (addr, rid, kind) = (link.addr, link.rid, link.kind());
    if link.channel == Channel::Control {
        tracing::info!("{addr} - rid:{rid} - {kind} to {name:?} closed: {reason}");
    } else {
        tracing::debug!("{addr} - rid:{rid} - {kind} connection to {name:?} closed: {reason}");
    }
}
