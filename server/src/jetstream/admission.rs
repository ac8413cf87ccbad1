//! Which stores the cluster takes, this one among them. `gust_node::ledger` decides; here the
//! ledger is kept, and a store that is refused is put aside.
//!
//! No raft message goes to a server that is refused or is taken from it, so
//! it can neither vote nor win.

use crate::clock;
use crate::health::{Board, Cause, Kind, Reason};
use crate::route::peer::Peer;
use gust_cluster::doctor::{Fault, Finding};
use gust_cluster::found::{Join, NodeId};
use gust_cluster::frame::{self, put_json};
use gust_cluster::history::History;
use gust_jetstream::registry::{LEVEL, Registry};
use gust_node::Assets;
use gust_node::ledger::{Ledger, REMOVED, too_old};
use gust_node::recovery::log_reached;
use gust_storage::disk::Disk;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::sync::atomic::AtomicBool;
use std::{fs, io};

/// Least time between two writes of the ledger, ns.
const STEP: i64 = 1_000_000_000;
/// A server that was removed so long ago, ns, joins as a new one when it starts.
const BAN: i64 = 300_000_000_000;

/// The level that this server understands. `GUST_LEVEL` lowers it: the cluster then stays at that
/// level, and can go back to the version before.
pub fn level() -> u32 {
    static LOWERED: LazyLock<Option<u32>> =
        LazyLock::new(|| std::env::var("GUST_LEVEL").ok()?.parse().ok());
    LOWERED.map_or(LEVEL, |level| level.clamp(1, LEVEL))
}

/// The finding for a server whose store is refused.
pub fn refusal(kind: Fault, server: &str, why: String) -> Finding {
    let remedy = match kind {
        Fault::LevelHeldBack => "start the version that the other servers run",
        _ => "stop it; to have it join as a new server run `gust node rejoin` and start it",
    };
    Finding { since: clock::wall(), ..Finding::new(kind, server, why, remedy) }
}

/// Why the cluster does not take this server, once it is known. It outlasts JetStream.
#[derive(Debug, Default)]
pub struct Barred(pub Mutex<Option<Finding>>);

/// Tells the log and the server's `health` that JetStream is off because of `why`.
pub fn tell_barred(health: &Board, why: &Finding) {
    let text = format!("JetStream not enabled (10076): {}; {}", why.what, why.remedy);
    tracing::error!("{text}");
    health.set(Cause::JetStreamOff, vec![Reason::server(Kind::JetStream, text)]);
}

/// Why the store on `disk` must not be opened by the server `name`.
pub fn barred(disk: &dyn Disk, name: &str) -> Option<Finding> {
    let ledger = Ledger::read(disk);
    let too_old = too_old(level(), ledger.level);
    ledger.barred.or(too_old.map(|why| refusal(Fault::LevelHeldBack, name, why)))
}

/// Whether a server that is barred for this reason begins anew without a person.
pub fn has_expired(why: &Finding) -> bool {
    why.what == REMOVED && clock::wall() - why.since > BAN
}

/// Where stores are kept that were in `root` before.
pub fn quarantine(root: &Path) -> PathBuf {
    root.with_extension("quarantine")
}

/// Moves the store in `root`, which the caller has locked, there in one step; returns where to.
pub fn put_aside(root: &Path) -> Result<PathBuf, String> {
    let to = quarantine(root).join(clock::rfc3339(clock::wall()).replace(':', ""));
    let moved = fs::create_dir_all(quarantine(root)).and_then(|()| fs::rename(root, &to));
    match moved.and_then(|()| fs::File::open(quarantine(root))?.sync_all()) {
        Ok(()) => Ok(to),
        Err(e) => Err(format!(
            "moving {} to {}: {e}; move all that is in it away by hand",
            root.display(),
            to.display()
        )),
    }
}

/// See the module documentation.
#[derive(Debug)]
pub struct Admission {
    /// It is not known yet whether this one is taken, see `watch/probation.rs`.
    pub on_probation: AtomicBool,
    /// Why that may last: requests are refused with it instead of waiting.
    pub suspected: Mutex<Option<String>>,
    ledger: Mutex<Ledger>,
    /// What is on disk, since when, and the records that the log had then. Held while writing.
    written: Mutex<(Ledger, i64, u64)>,
    /// The history as far as it is durable: only that is told.
    told: Mutex<History>,
    /// Servers that are refused, by the session of their connection.
    refused: Mutex<BTreeMap<u64, Finding>>,
    /// The tags that servers had when they were last connected, by store.
    tags: Mutex<BTreeMap<String, Vec<String>>>,
}

impl Admission {
    /// Begins a run of the store on `disk`, whose log was found to end at `log_end` (`None`: it is
    /// damaged). Waits for the disk.
    pub fn begin(disk: &dyn Disk, log_end: Option<u64>) -> Self {
        let mut ledger = Ledger::read(disk);
        let (written, told) = ((ledger.clone(), 0, 0).into(), ledger.history.clone().into());
        ledger.history.begin(u32::from_le_bytes(clock::secret()), log_end);
        ledger.history.step(log_reached(disk));
        let new = Self {
            on_probation: false.into(),
            suspected: Mutex::default(),
            ledger: ledger.into(),
            written,
            told,
            refused: Mutex::default(),
            tags: Mutex::default(),
        };
        new.keep(disk, 0, 0);
        new
    }

    /// Writes the ledger now and then if there is news; the log has written `records` so far, the
    /// cluster is at `level`. Waits for the disk.
    pub fn keep(&self, disk: &dyn Disk, records: u64, level: u32) {
        let (mut written, now) = (self.written.lock(), clock::now());
        if now - written.1 < STEP {
            return;
        }
        let reached = (records != written.2).then(|| log_reached(disk));
        let mut ledger = self.ledger.lock();
        if let Some(lsn) = reached {
            ledger.history.step(lsn);
        }
        ledger.level = ledger.level.max(level);
        if *ledger == written.0 {
            return;
        }
        let new = ledger.clone();
        drop(ledger);
        match new.write(disk) {
            Ok(()) => {
                self.told.lock().clone_from(&new.history);
                *written = (new, now, records);
            }
            // It is tried again, and the log says what is wrong with the disk.
            Err(e) => tracing::debug!("JetStream: writing the ledger: {e}"),
        }
    }

    /// Records that this store must not be served again. Waits for the disk.
    pub fn bar(&self, disk: &dyn Disk, why: &Finding) -> io::Result<()> {
        let _writing = self.written.lock();
        let mut ledger = self.ledger.lock();
        // An upgrade mends that one.
        ledger.barred = (why.kind != Fault::LevelHeldBack).then(|| why.clone());
        ledger.write(disk)
    }

    /// What others may know of this store's history.
    pub fn history(&self) -> History {
        self.told.lock().clone()
    }

    /// Stores that a rescue gave up here.
    pub fn lost(&self) -> Vec<String> {
        self.ledger.lock().lost.clone()
    }

    /// Whether `peer`, which has the store `node`, may take part. If not it is told, once.
    pub fn admits(&self, assets: &Assets, peer: &Peer, node: NodeId) -> bool {
        let (about, told) = (peer.about(), peer.status().and_then(|heard| heard.status.run));
        let Some(gust) = &about.gust else { return false };
        self.tags.lock().insert(gust.node.clone(), gust.tags.clone());
        let mut ledger = self.ledger.lock();
        let Err((kind, why)) = assets.read(|r| ledger.admit(r, gust, told)) else { return true };
        if self.note(peer, refusal(kind, about.name(), why.clone())) {
            tracing::warn!("JetStream: {} takes no part: {why}", about.name());
            let refuse = Join::Refuse { why, kind, node };
            peer.control.say(|out| put_json(out, frame::Kind::Join, &refuse));
        }
        false
    }

    /// Whether this server is to believe `peer`, which it admits, that it is refused itself. One
    /// that was rescued by mistake must not turn off a cluster that has a quorum.
    pub fn obeys(&self, assets: &Assets, peer: &Peer, kind: Fault, why: &str) -> bool {
        if kind != Fault::ServerRemoved || why == REMOVED || assets.leader() == 0 {
            return true;
        }
        let why = "it was rescued, and is a second cluster beside this one, which has a quorum";
        tracing::error!("JetStream: {}: {why}", peer.about().name());
        self.note(peer, refusal(Fault::StoreCopied, peer.about().name(), why.to_owned()));
        false
    }

    /// The tags of a server when it was last connected; none if it was not since the start.
    pub fn tags_of(&self, registry: &Registry, replica: u64) -> Vec<String> {
        let server = registry.servers().find(|s| s.replica == replica);
        server.and_then(|s| self.tags.lock().get(&s.node).cloned()).unwrap_or_default()
    }

    /// Keeps why `peer` takes no part; whether that is new.
    pub fn note(&self, peer: &Peer, why: Finding) -> bool {
        self.refused.lock().insert(peer.session, why).is_none()
    }

    /// Why servers take no part that are still connected, in these `sessions`.
    pub fn refused(&self, sessions: &[u64]) -> Vec<Finding> {
        let mut refused = self.refused.lock();
        refused.retain(|session, _| sessions.contains(session));
        refused.values().cloned().collect()
    }
}
