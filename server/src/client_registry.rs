//! All client connections by id, and the ring of those that closed last.

use crate::client::Client;
use gust_edge::reason::CloseReason;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// A connection that is gone, as `/connz?state=closed` shows it.
#[derive(Debug, Clone)]
pub struct Closed {
    /// The connection's shared half without its socket.
    pub row: ConnRow,
    /// When, ns since the epoch.
    pub stop: i64,
    /// Why.
    pub reason: CloseReason,
}

/// What `/connz` shows of a connection, taken at one moment.
#[derive(Debug, Clone)]
pub struct ConnRow {
    /// Connection id.
    pub cid: u64,
    /// Peer address.
    pub addr: std::net::SocketAddr,
    /// See [`Client::kind_name`].
    pub kind: &'static str,
    /// See [`Client::client_type`].
    pub client_type: &'static str,
    /// Start, ns.
    pub start: i64,
    /// Last activity, ns.
    pub last_activity: i64,
    /// Round trip, ns; 0 = not measured.
    pub rtt: i64,
    /// Bytes waiting.
    pub pending: usize,
    /// Messages from the client.
    pub in_msgs: u64,
    /// Bytes from the client.
    pub in_bytes: u64,
    /// Messages to the client.
    pub out_msgs: u64,
    /// Bytes to the client.
    pub out_bytes: u64,
    /// Subscriptions.
    pub subs: u32,
    /// Times stalled.
    pub stalls: u64,
    /// CONNECT's facts.
    pub facts: crate::client::ClientFacts,
}

impl ConnRow {
    /// The row of a live connection.
    pub fn of(c: &Client) -> Self {
        let out = c.out.stats();
        Self {
            cid: c.cid,
            addr: c.addr,
            kind: c.kind_name(),
            client_type: c.client_type(),
            start: c.start,
            last_activity: c.last_activity.load(Relaxed),
            rtt: c.rtt.load(Relaxed),
            pending: out.pending,
            in_msgs: c.in_msgs.load(Relaxed),
            in_bytes: c.in_bytes.load(Relaxed),
            out_msgs: out.messages,
            out_bytes: out.bytes,
            // Its session hears later of those that had all they asked for.
            subs: c.subs.load(Relaxed).saturating_sub(c.ended.lock().len() as u32),
            stalls: c.stalls.load(Relaxed),
            facts: c.facts.lock().clone(),
        }
    }
}

/// See the module documentation.
#[derive(Debug)]
pub struct Registry {
    live: Mutex<HashMap<u64, Arc<Client>>>,
    closed: Mutex<VecDeque<Closed>>,
    keep_closed: usize,
    /// So many of the live ones are leafnodes.
    leafnodes: AtomicUsize,
}

impl Registry {
    /// Remembers at most `keep_closed` closed connections, dropping the oldest.
    pub fn new(keep_closed: usize) -> Self {
        Self { live: Mutex::default(), closed: Mutex::default(), keep_closed, leafnodes: 0.into() }
    }

    /// Adds a live connection.
    pub fn insert(&self, client: &Arc<Client>) {
        self.live.lock().insert(client.cid, client.clone());
        self.leafnodes.fetch_add(client.leafnode.into(), Relaxed);
    }

    /// Moves a connection to the closed ring.
    pub fn remove(&self, client: &Arc<Client>, reason: CloseReason, now: i64) {
        if self.live.lock().remove(&client.cid).is_none() {
            return;
        }
        self.leafnodes.fetch_sub(client.leafnode.into(), Relaxed);
        self.remember(client, reason, now);
    }

    /// Puts a connection into the closed ring. It keeps what is shown, not what
    /// it was allowed.
    pub fn remember(&self, client: &Client, reason: CloseReason, now: i64) {
        let mut row = ConnRow::of(client);
        row.facts.permissions = None;
        let mut ring = self.closed.lock();
        if ring.len() >= self.keep_closed.max(1) {
            ring.pop_front();
        }
        ring.push_back(Closed { row, stop: now, reason });
    }

    /// The live connection of that id.
    pub fn get(&self, cid: u64) -> Option<Arc<Client>> {
        self.live.lock().get(&cid).cloned()
    }

    /// Live connections of clients.
    pub fn len(&self) -> usize {
        self.live.lock().len().saturating_sub(self.leafnodes.load(Relaxed))
    }

    /// Whether nobody is connected.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// All live connections, by id.
    pub fn all(&self) -> Vec<Arc<Client>> {
        let mut v: Vec<_> = self.live.lock().values().cloned().collect();
        v.sort_by_key(|c| c.cid);
        v
    }

    /// Those of them that are no leafnodes.
    pub fn clients(&self) -> Vec<Arc<Client>> {
        self.all().into_iter().filter(|c| !c.leafnode).collect()
    }

    /// The closed ring, oldest first.
    pub fn closed(&self) -> Vec<Closed> {
        self.closed.lock().iter().cloned().collect()
    }
}
