//! The registry of streams as all of this node look at it, and its snapshots.
//!
//! [`Registry`] says what a change does, [`crate::meta`] how it becomes durable. A
//! snapshot, two generations kept, lets the log be recycled; the log reaches back
//! to the older one, which must do when the newest turns out to be damaged.

use crate::condition::Condition;
use crate::io::Account;
use crate::member::Member;
use crate::store::Stores;
use crate::unused::Unused;
use bytes::{BufMut, BytesMut};
use gust_jetstream::config::taker::Taker;
use gust_jetstream::config::{StorageType, StreamConfig};
use gust_jetstream::registry::documents::Documents;
pub use gust_jetstream::registry::{
    Applied, Asset, AssetChange, AssetRecord, Logged, Registry, Replica, Server, Snapshot,
    Unserved, config_text,
};
use gust_jetstream::registry::{FOUNDER, is_on, server_of};
use gust_jetstream::stream::Stream;
use gust_raft::{Group, Restored};
use gust_storage::disk::Disk;
use gust_storage::encryption::whole;
use gust_storage::record::{self, FRAME_HEADER};
use hashbrown::HashMap;
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The group under which changes of the registry are logged.
pub const META_GROUP: u64 = 1;
/// Frame kind of a snapshot file.
const SNAPSHOT_KIND: u8 = 64;
/// Largest snapshot that is read.
const MAX_SNAPSHOT: u64 = 1 << 30;
/// Where snapshots are.
const DIR: &str = "meta";

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Assets {
    registry: RwLock<Registry>,
    /// This server's replica of it; 0: none.
    replica: AtomicU64,
    /// The replica that decides on changes now; 0: unknown.
    leader: AtomicU64,
    /// It lacks changes, and gets them from who leads.
    forgetful: AtomicBool,
    /// It did, and has no vote again yet.
    returning: AtomicBool,
    /// What follows from changes up to this one is on its way to the streams.
    known: AtomicU64,
    /// Who leads streams that several servers have, this one among them.
    leaders: RwLock<HashMap<u64, u64>>,
    /// Registries that were taken over from leaders. Locked by who writes a snapshot.
    saving: Mutex<u64>,
    /// How its replica was at the last tick.
    condition: Mutex<Condition>,
}

impl Assets {
    /// The registry as recovery found it.
    pub fn new(registry: Registry) -> Self {
        Self { registry: RwLock::new(registry), ..Self::default() }
    }

    /// This server's replica of the registry, by which streams name it; 0: it has none yet.
    pub fn replica(&self) -> u64 {
        self.replica.load(Relaxed)
    }

    /// The replica whose server decides on changes; 0: nobody does just now.
    pub fn leader(&self) -> u64 {
        self.leader.load(Relaxed)
    }

    /// Whether that is this one.
    pub fn leads(&self) -> bool {
        self.leader() > 0 && self.leader() == self.replica()
    }

    /// Whether the registry here lacks changes, and gets them from who leads as soon as it can.
    pub fn is_forgetful(&self) -> bool {
        self.forgetful.load(Relaxed)
    }

    /// Whether it did, and has no vote again yet: another server that goes may be one too many.
    pub fn is_returning(&self) -> bool {
        self.returning.load(Relaxed)
    }

    /// It lacks changes; `has_vote`: it decided on them with others.
    pub(crate) fn set_forgetful(&self, has_vote: bool) {
        self.forgetful.store(true, Relaxed);
        self.returning.store(has_vote, Relaxed);
    }

    /// It has all changes that who leads has.
    pub(crate) fn is_whole(&self) {
        self.forgetful.store(false, Relaxed);
    }

    pub(crate) fn has_returned(&self) {
        self.returning.store(false, Relaxed);
    }

    pub(crate) fn set_known(&self, index: u64) {
        self.known.store(index, Relaxed);
    }

    pub(crate) fn set_place(&self, replica: u64, leader: u64) {
        self.replica.store(replica, Relaxed);
        self.leader.store(leader, Relaxed);
    }

    /// To be held while a snapshot is written. Counts the registries that were taken over from
    /// leaders.
    pub(crate) fn saving(&self) -> MutexGuard<'_, u64> {
        self.saving.lock()
    }

    /// Runs `f` with the registry, which nobody else sees or changes meanwhile.
    pub fn decide<T>(&self, f: impl FnOnce(&mut Registry) -> T) -> T {
        f(&mut self.registry.write())
    }

    /// Runs `f` with the registry, which nobody changes meanwhile. It must not ask these assets.
    pub fn read<T>(&self, f: impl FnOnce(&Registry) -> T) -> T {
        f(&self.registry.read())
    }

    /// The level of the cluster: only records that it has may be written.
    pub fn level(&self) -> u32 {
        self.read(Registry::level)
    }

    /// How this server's replica of the registry was at most a tick ago.
    pub fn condition(&self) -> Condition {
        self.condition.lock().clone()
    }

    pub(crate) fn set_condition(&self, condition: Condition) {
        *self.condition.lock() = condition;
    }

    /// The last change that is applied here.
    pub fn index(&self) -> u64 {
        self.registry.read().index()
    }

    /// The last change that is in force here: what is asked of a stream now comes behind it.
    pub fn known(&self) -> u64 {
        self.known.load(Relaxed)
    }

    /// The servers of the cluster, once they are recorded.
    pub fn servers(&self) -> Vec<Server> {
        self.registry.read().servers().cloned().collect()
    }

    /// The replica `leader` leads the stream of `group`; 0: nobody does.
    pub fn set_leader(&self, group: u64, leader: u64) {
        let mut leaders = self.leaders.write();
        match leader {
            0 => leaders.remove(&group),
            _ => leaders.insert(group, leader),
        };
    }

    /// The server to ask about the stream of `group`, by its replica of the registry: the one
    /// that has it or leads it. Where that is not known, one of `there` that has it and will
    /// know; 0: none.
    pub fn home_of(&self, group: u64, members: &[u64], there: &[u64]) -> u64 {
        let is_served = is_on(members, self.replica()) && !self.is_set_aside(group);
        self.whom_to_ask(group, is_served, members, there)
    }

    /// `is_served`: this server has a replica that hears who leads.
    fn whom_to_ask(&self, group: u64, is_served: bool, members: &[u64], there: &[u64]) -> u64 {
        let mut others = members.iter().map(|m| server_of(*m)).filter(|s| *s != self.replica());
        match members {
            [] => FOUNDER,
            [only] => server_of(*only),
            _ if is_served => self.leaders.read().get(&group).copied().unwrap_or(0),
            _ => others.find(|m| there.contains(m)).unwrap_or(0),
        }
    }

    fn is_set_aside(&self, group: u64) -> bool {
        self.registry.read().is_set_aside(group)
    }

    /// The same of the stream of that name, if there is one.
    pub fn home(&self, account: &str, stream: &str, there: &[u64]) -> Option<u64> {
        let r = self.registry.read();
        if let Some(a) = r.find(account, stream) {
            let is_served = a.is_on(self.replica()) && !r.is_set_aside(a.group);
            return Some(self.whom_to_ask(a.group, is_served, &a.members, there));
        }
        let is = |u: &&Unserved| u.record.account == account && u.name == stream;
        let record = r.lost().find(is).map(|u| &u.record)?;
        Some(self.whom_to_ask(record.group, false, &record.members, there))
    }

    /// What is durable of the registry now.
    pub(crate) fn snapshot(&self) -> Snapshot {
        self.registry.read().snapshot()
    }

    /// A stream that is held and will be in memory, as an engine takes it.
    pub fn begin<A>(&self, asset: Asset, stores: Arc<Stores>, account: Arc<A>) -> Unused<A> {
        let unused = Unused::new(&asset, None, account, stores);
        if asset.config.storage == StorageType::Memory {
            self.decide(|r| r.add_in_memory(asset));
        }
        unused
    }

    /// Makes a stream that was restored from a backup one that an engine can serve.
    pub fn found<A: Account>(
        &self,
        asset: Asset,
        stream: Stream,
        account: Arc<A>,
    ) -> Result<Member<A>, String> {
        let (group, memory) = (asset.group, asset.config.storage == StorageType::Memory);
        let raft = Group::single(group, Restored::default()).map_err(|e| e.to_string())?;
        self.decide(|r| if memory { r.add_in_memory(asset) } else { r.founded(group) });
        Ok(Member::new(stream, raft, account, memory))
    }

    /// The stream of that name.
    pub fn find(&self, account: &str, stream: &str) -> Option<Asset> {
        self.registry.read().find(account, stream).cloned()
    }

    /// Whether another stream has the name of this one.
    pub(crate) fn has_namesake(&self, record: &AssetRecord) -> bool {
        let name = record.stream_name().unwrap_or_default();
        self.find(&record.account, &name).is_some_and(|asset| asset.group != record.group)
    }

    /// Why the stream of that name is there and nobody serves it.
    pub fn lost(&self, account: &str, stream: &str) -> Option<Unserved> {
        let r = self.registry.read();
        r.lost().find(|u| u.record.account == account && u.name == stream).cloned()
    }

    /// Streams of an account that are there and that nobody serves.
    pub fn lost_of(&self, account: &str) -> Vec<Unserved> {
        let r = self.registry.read();
        r.lost().filter(|u| u.record.account == account).cloned().collect()
    }

    /// Whether `taker` is there and still reads through `consumer`.
    pub fn is_taken(&self, consumer: &[u8], taker: &Taker) -> bool {
        let registry = self.registry.read();
        let Some(asset) = registry.find(&taker.account, &taker.stream) else {
            drop(registry);
            // A damaged one may be repaired, and then needs what is held for it.
            return self.lost(&taker.account, &taker.stream).is_some();
        };
        asset.config.origins().any(|o| taker.consumer(o).as_bytes() == consumer)
    }

    /// All streams that this server has and does not serve. Others may.
    pub fn all_unserved(&self) -> Vec<Unserved> {
        self.registry.read().unserved().cloned().collect()
    }

    /// What was made in the console.
    pub fn documents(&self) -> Arc<Documents> {
        self.registry.read().documents()
    }

    /// The stream of that group.
    pub fn get(&self, group: u64) -> Option<Asset> {
        self.registry.read().get(group).cloned()
    }

    /// Streams of an account, by name.
    pub fn of_account(&self, account: &str) -> Vec<Asset> {
        self.registry.read().of_account(account).cloned().collect()
    }

    /// All streams that this server has and can serve.
    pub fn all(&self) -> Vec<Asset> {
        let r = self.registry.read();
        let here = |a: &&Asset| a.is_on(self.replica()) && !r.is_set_aside(a.group);
        r.all().filter(here).cloned().collect()
    }

    /// Sets the configuration of a stream that is in no log.
    pub fn set_config(&self, group: u64, config: Arc<StreamConfig>) {
        self.registry.write().set_config(group, config);
    }
}

/// Writes a snapshot; of those before it the newest is kept. Blocks; one at a time.
pub(crate) fn write_snapshot(disk: &dyn Disk, snapshot: &Snapshot) -> io::Result<()> {
    let json = serde_json::to_vec(snapshot)?;
    let mut out = BytesMut::with_capacity(json.len() + FRAME_HEADER);
    record::put_frame(&mut out, SNAPSHOT_KIND, 0, |b| b.put_slice(&json));
    disk.create_dir_all(DIR)?;
    disk.sync_dir("")?;
    let mut old = snapshots(disk)?;
    let newest = old.last().map_or(0, |(n, _)| *n);
    let temporary = format!("{DIR}/new");
    whole::write(disk, &temporary, &[&out])?.sync()?;
    disk.rename(&temporary, &format!("{DIR}/assets-{:016x}", newest + 1))?;
    disk.sync_dir(DIR)?;
    while old.len() > 1 {
        disk.remove(&format!("{DIR}/{}", old.remove(0).1))?;
    }
    Ok(())
}

/// Snapshot files by their number, oldest first.
fn snapshots(disk: &dyn Disk) -> io::Result<Vec<(u64, String)>> {
    let names = match disk.list(DIR) {
        Ok(n) => n,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(e) => return Err(e),
    };
    let number = |name: &str| u64::from_str_radix(name.strip_prefix("assets-")?, 16).ok();
    let mut found: Vec<_> =
        names.into_iter().filter_map(|e| Some((number(&e.name)?, e.name))).collect();
    found.sort();
    Ok(found)
}

/// Reads the newest snapshot that is intact. With damaged ones only, JetStream
/// must not start: an empty registry would read as "all streams deleted".
pub fn read_snapshot(disk: &dyn Disk) -> Result<Snapshot, String> {
    let names = snapshots(disk).map_err(|e| format!("listing {DIR}: {e}"))?;
    let mut why = Vec::new();
    for (_, name) in names.iter().rev() {
        match read_one(disk, &format!("{DIR}/{name}")) {
            Ok(snapshot) => {
                for w in &why {
                    tracing::error!("JetStream: {w}; the previous generation {DIR}/{name} is used");
                }
                return Ok(snapshot);
            }
            Err(e) => why.push(format!("{DIR}/{name} is damaged: {e}")),
        }
    }
    if why.is_empty() {
        return Ok(Snapshot::default());
    }
    Err(format!(
        "{}. Nothing was changed; restore the file from a backup of the store directory",
        why.join("; ")
    ))
}

fn read_one(disk: &dyn Disk, path: &str) -> Result<Snapshot, String> {
    let bytes = whole::read(disk, path, MAX_SNAPSHOT).map_err(|e| e.to_string())?;
    let frame = record::read_frame(&bytes).map_err(|e| e.to_string())?;
    if frame.kind != SNAPSHOT_KIND {
        return Err(format!("frame kind {} is unknown", frame.kind));
    }
    serde_json::from_slice(frame.body).map_err(|e| e.to_string())
}
