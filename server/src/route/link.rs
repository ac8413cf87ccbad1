//! One connection to another server as every thread may see it ([`Link`]), and the way an
//! account's messages take over it ([`Way`]).
//!
//! Limits, as multiples of `max_pending`: publishers are slowed down below 1, as for slow
//! clients; beyond [`FULL`] messages are not sent there. Interest always is, since the
//! subscriptions it tells of take more memory; beyond [`HARD_LIMIT`] the connection ends.

use crate::wake::{Wake, Written};
use bytes::Bytes;
use gust_account::Permissions;
use gust_cluster::forward::Forward;
use gust_cluster::frame::{self, COMPRESS_FROM, Phase};
use gust_cluster::gateway;
use gust_cluster::hello::Channel;
use gust_cluster::msg::Msg;
use gust_edge::outbound::{Outbound, Pushed};
use gust_edge::reason::CloseReason;
use gust_interest::Announced;
use gust_wire::s2;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{
    AtomicBool, AtomicI64, AtomicU8, AtomicU32, AtomicU64, AtomicUsize, Ordering::Acquire,
    Ordering::Relaxed, Ordering::Release,
};

/// See the module documentation.
pub const FULL: usize = 4;
/// See the module documentation.
pub const HARD_LIMIT: usize = 8;

/// Bytes are stuck, or there are new ones that no shard will write: see to it.
pub const WRITE: u8 = 1;
/// All connections to the peer are there.
pub const UP: u8 = 2;
/// See whether the peer is still there.
pub const PROBE: u8 = 8;

/// See the module documentation.
#[derive(Debug)]
pub struct Link {
    /// Connection id, from the same numbers as those of clients.
    pub rid: u64,
    /// The peer's address.
    pub addr: SocketAddr,
    /// Start, ns since the epoch.
    pub start: i64,
    /// What it is for.
    pub channel: Channel,
    /// The peer is in another cluster.
    pub gateway: Option<Abroad>,
    /// What goes to the peer.
    pub out: Outbound,
    /// Calls its owner.
    pub wake: Wake,
    /// Messages that came,
    pub in_msgs: AtomicU64,
    /// and their bytes.
    pub in_bytes: AtomicU64,
    /// Subjects and queues the peer is interested in.
    pub heard: AtomicU64,
    /// Last activity, ns since the epoch.
    pub last_activity: AtomicI64,
    /// Most bytes that may wait when a message is sent.
    full: usize,
    /// No fewer bytes than wait.
    pending: AtomicUsize,
    accounts: AtomicU32,
    /// Index into [`LEVELS`].
    compression: AtomicU8,
}

/// What a connection to another cluster has besides.
#[derive(Debug)]
pub struct Abroad {
    /// The JetStream domain of this cluster.
    pub domain: String,
    /// The shortest round trip to any server of that one, ns; never 0.
    pub distance: AtomicU64,
}

/// Levels of compression, by the names of `/routez`.
pub const LEVELS: [(&str, Option<s2::Level>); 4] = [
    ("off", None),
    ("s2_fast", Some(s2::Level::Fast)),
    ("s2_better", Some(s2::Level::Better)),
    ("s2_best", Some(s2::Level::Best)),
];

impl Link {
    /// A connection on which frames may begin; `out` holds at most [`HARD_LIMIT`] times
    /// `max_pending`.
    pub fn new(
        rid: u64,
        addr: SocketAddr,
        now: i64,
        channel: Channel,
        out: Outbound,
        max_pending: usize,
    ) -> Self {
        Self {
            rid,
            addr,
            start: now,
            channel,
            gateway: None,
            out,
            wake: Wake::default(),
            in_msgs: AtomicU64::new(0),
            in_bytes: AtomicU64::new(0),
            heard: AtomicU64::new(0),
            last_activity: AtomicI64::new(now),
            full: max_pending.saturating_mul(FULL),
            pending: AtomicUsize::new(0),
            accounts: AtomicU32::new(0),
            compression: AtomicU8::new(0),
        }
    }

    /// Queues frames. True: the caller has to see to a flush.
    pub fn queue(&self, encode: impl FnOnce(&mut Vec<u8>)) -> bool {
        let counted = |out: &mut Vec<u8>| {
            let before = out.len();
            encode(out);
            self.pending.fetch_add(out.len() - before, Relaxed);
        };
        let pushed = self.out.push(counted);
        if pushed == Pushed::Overflow {
            self.wake.close(CloseReason::SlowConsumerPendingBytes);
        }
        matches!(pushed, Pushed::MustFlush | Pushed::MayHold)
    }

    /// What the log calls it.
    pub fn kind(&self) -> &'static str {
        if self.gateway.is_some() { "Gateway" } else { "Route" }
    }

    /// How far the peer's cluster is; 0: it is this one.
    pub fn distance(&self) -> u64 {
        self.gateway.as_ref().map_or(0, |abroad| abroad.distance.load(Relaxed))
    }

    /// Queues frames that no shard is going to write.
    pub fn say(&self, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.queue(encode) {
            self.wake.signal(WRITE);
        }
    }

    /// Whether too much waits for another message.
    pub fn is_full(&self) -> bool {
        self.has_more_than(self.full)
    }

    /// Whether too much waits for more of a raft log. That is sent again, so it leaves the rest
    /// of the queue to what is not, and slows no publisher down.
    pub fn is_congested(&self) -> bool {
        self.has_more_than(self.full / FULL / 2)
    }

    fn has_more_than(&self, limit: usize) -> bool {
        // What was seen last is enough as long as it is little: then no lock is taken.
        self.pending.load(Relaxed) > limit && {
            let pending = self.out.stats().pending;
            self.pending.store(pending, Relaxed);
            pending > limit
        }
    }

    /// Compresses from now on as the entry of [`LEVELS`] says.
    pub fn compress(&self, level: u8) {
        self.compression.store(level, Relaxed);
    }

    /// The entry of [`LEVELS`] in force.
    pub fn compression(&self) -> (&'static str, Option<s2::Level>) {
        let level = usize::from(self.compression.load(Relaxed));
        LEVELS.get(level).copied().unwrap_or(LEVELS[0])
    }
}

impl Written for Link {
    fn out(&self) -> &Outbound {
        &self.out
    }

    fn blocked(&self) {
        self.wake.signal(WRITE);
    }

    fn failed(&self) {
        self.wake.close(CloseReason::WriteError);
    }
}

/// An account's way to another server.
#[derive(Debug)]
pub struct Way {
    /// The connection that carries all it has to tell there.
    pub link: Arc<Link>,
    /// Name of the server, for traces.
    pub server: String,
    /// It has the feature [`LEAFS`](gust_cluster::msg::LEAFS).
    knows_leafs: bool,
    /// The connection's number of the account.
    account: u32,
    /// The server knows all of the account's interest: answers will find their way.
    open: AtomicBool,
    /// Of `cluster.permissions`.
    permissions: Option<Arc<Permissions>>,
}

impl Way {
    /// Opens a way over `link` and says so there. Nothing is sent before
    /// [`Way::open`].
    pub fn new(
        link: &Arc<Link>,
        server: &str,
        knows_leafs: bool,
        account: &str,
        permissions: Option<Arc<Permissions>>,
    ) -> Self {
        let number = link.accounts.fetch_add(1, Relaxed);
        link.say(|out| frame::put_account(out, number, account));
        let (server, open) = (server.to_owned(), AtomicBool::new(false));
        Self { link: link.clone(), server, knows_leafs, account: number, open, permissions }
    }

    /// Messages may be sent from now on.
    pub fn open(&self) {
        self.open.store(true, Release);
    }

    /// Whether a message would be sent now.
    pub fn is_open(&self) -> bool {
        self.open.load(Acquire) && !self.link.is_full()
    }

    /// Whether what is published on `subject` may go there. Interest in a wildcard subject is
    /// accepted where it only overlaps what is denied, so each message is looked at.
    pub fn may_carry(&self, subject: &[u8]) -> bool {
        self.permissions.as_ref().is_none_or(|p| p.can_subscribe(subject, b""))
            && !(self.link.gateway.is_some() && gateway::stays(subject))
    }

    /// Tells the server of interest, as far as it may know.
    pub fn announce(&self, all: &[Announced<'_>]) {
        if let Some(Abroad { domain, .. }) = &self.link.gateway {
            let names: Vec<_> =
                all.iter().map(|one| gateway::abroad(one.subject, domain)).collect();
            let renamed =
                all.iter().zip(&names).map(|(one, subject)| Announced { subject, ..*one });
            let fitting = renamed.filter(|one| one.subject.len() <= frame::MAX_NAME);
            return self.tell(&fitting.collect::<Vec<_>>());
        }
        let hidden = |one: &Announced<'_>| {
            self.permissions.as_ref().is_some_and(|p| !p.can_publish(one.subject))
        };
        if !all.iter().any(hidden) {
            return self.tell(all);
        }
        let shown: Vec<_> = all.iter().filter(|one| !hidden(one)).copied().collect();
        self.tell(&shown);
    }

    /// Sends a call behind the messages that went before it.
    pub fn forward(&self, call: &Forward<'_>) {
        let call = Forward { account: Some(self.account), ..*call };
        self.link.say(|out| {
            call.put_head(out);
            out.extend_from_slice(call.headers);
            out.extend_from_slice(call.payload);
        });
    }

    fn tell(&self, all: &[Announced<'_>]) {
        if !all.is_empty() {
            self.link.say(|out| frame::put_interest(out, self.account, Phase::Change, all));
        }
    }

    /// Sends a message; the caller has to see to it that it is written, as the answer
    /// says, which also has the bytes that wait now. `owner` is the buffer its payload lies in, if there is one.
    pub fn send<'q>(
        &self,
        m: &Msg<'_>,
        queues: impl Iterator<Item = &'q [u8]> + Clone,
        owner: Option<&Bytes>,
        held: bool,
    ) -> (Pushed, usize) {
        let leaf = if self.knows_leafs { m.leaf } else { &[] };
        let m = Msg { account: self.account, leaf, ..*m };
        if !m.fits() {
            return (Pushed::Closed, 0);
        }
        let out = &self.link.out;
        let (pushed, pending) = match self.link.compression().1 {
            Some(level) if m.headers.len() + m.payload.len() >= COMPRESS_FROM => {
                let mut frame = Vec::new();
                m.put_head(&mut frame, queues);
                frame.extend_from_slice(m.headers);
                frame.extend_from_slice(m.payload);
                frame::compress(&mut frame, level);
                out.push_parts(|_| (), b"", &frame, b"", None, held)
            }
            _ => {
                let head = |out: &mut Vec<u8>| m.put_head(out, queues);
                out.push_parts(head, m.headers, m.payload, b"", owner, held)
            }
        };
        self.link.pending.store(pending, Relaxed);
        if pushed == Pushed::Overflow {
            self.link.wake.close(CloseReason::SlowConsumerPendingBytes);
        }
        (pushed, pending)
    }
}
