//! Where a stream's files are, and opening, creating and removing them.

use crate::assets::{Asset, AssetRecord, Assets, Registry, Replica};
use crate::copied::arriving;
use crate::mistake::{Mistake, makes};
use crate::{identity, loss};
use bytes::BytesMut;
use gust_jetstream::config::{Compression, StorageType, StreamConfig, level};
use gust_jetstream::effect::Nanos;
use gust_jetstream::registry::is_on;
use gust_jetstream::stream::{Identity, Stream};
use gust_storage::disk::{Disk, OpenMode, is_full, lacks_handles};
use gust_storage::encryption::whole;
use gust_storage::store::StreamStore;
use gust_storage::store::file::{FileOptions, FileStore};
use gust_storage::store::memory::MemoryStore;
use gust_storage::wal::Lsn;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

/// A stream found on disk.
pub struct Opened {
    /// It, as its last checkpoint left it.
    pub stream: Stream,
    /// Damage that did not prevent that.
    pub notes: Vec<String>,
    /// Its checkpoint knows the log below.
    pub covered: Lsn,
    /// When that was begun, by the clock of this server.
    pub begun: Nanos,
    /// Its files hold messages up to this sequence: the log must have them as well.
    pub written: u64,
    /// Its checkpoints are lost: it has the messages that its blocks hold and nothing else.
    pub rebuilt: bool,
    /// What this replica promised the others, if there are some.
    pub replica: Option<Replica>,
}

/// Where and how streams are stored.
#[derive(Clone)]
pub struct Stores {
    /// The disk below the store directory.
    pub disk: Arc<dyn Disk>,
    /// JetStream domain of all streams, or empty.
    pub domain: String,
    /// Ack subjects name the domain, as they must where other domains hear them.
    pub ack_v2: bool,
    /// How their files are laid out; `None`: each by its limits. For tests, which make
    /// small ones.
    pub layout: Option<FileOptions>,
    /// Directories with the streams of an account whose own names are durable.
    upper: Arc<Mutex<BTreeSet<String>>>,
}

/// Whether the server has file handles left; if not, what to say.
pub fn has_handles(disk: &dyn Disk) -> Result<(), String> {
    match disk.open(identity::FILE, OpenMode::Read) {
        Err(e) if lacks_handles(&e) => {
            Err(format!("{e}: close connections or allow the server more files (ulimit -n)"))
        }
        _ => Ok(()),
    }
}

/// Directory of a stream below the store. The group number makes it unique, so
/// that a stream made again under the same name never meets old files.
pub fn dir(account: &str, stream: &str, group: u64) -> String {
    format!("{}/streams/{}/{group}", plain(account), plain(stream))
}

/// A name as a single path element: anything unusual is percent-encoded.
fn plain(name: &str) -> String {
    let mut out = String::with_capacity(name.len());
    for b in name.bytes() {
        match b {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-' | b'$' | b'=' => {
                out.push(b as char);
            }
            b => out.push_str(&format!("%{b:02x}")),
        }
    }
    out
}

/// Whether a stream has files. What is left of damaged checkpoints is none, nor is an empty
/// directory: opened, it would be a new stream.
pub fn is_there(disk: &dyn Disk, record: &AssetRecord, config: &StreamConfig) -> bool {
    match disk.list(&dir(&record.account, &config.name, record.group)) {
        Ok(files) => files.iter().any(|f| FileStore::is_own(&f.name)),
        Err(e) => e.kind() != io::ErrorKind::NotFound,
    }
}

/// Whether a stream has no settings that only newer servers know.
pub fn understood(config: &StreamConfig) -> Result<(), String> {
    match level::supported(&config.metadata) {
        true => Ok(()),
        false => Err("a newer server made it with settings that this one does not know".to_owned()),
    }
}

impl Stores {
    /// Those on `disk`.
    pub fn new(disk: Arc<dyn Disk>, domain: String, layout: Option<FileOptions>) -> Self {
        Self { disk, domain, ack_v2: false, layout, upper: Arc::default() }
    }

    pub(crate) fn options(&self, group: u64, config: &StreamConfig) -> FileOptions {
        let by_limits = || FileOptions {
            compress: config.compression == Compression::S2,
            ..FileOptions::for_max_bytes(config.max_bytes)
        };
        FileOptions { owner: group, ..self.layout.unwrap_or_else(by_limits) }
    }

    fn identity(&self, account: &str, created: Nanos) -> Identity {
        let (account, domain) = (account.to_owned(), self.domain.clone());
        Identity { account, domain, created, ack_v2: self.ack_v2 }
    }

    /// Opens the files of a stream that was created before; one that has none yet gets
    /// them.
    pub fn open(&self, record: &AssetRecord, config: &StreamConfig) -> Result<Opened, String> {
        self.open_in(record, config, &dir(&record.account, &config.name, record.group))
    }

    /// The same for files whose making may have ended before their names were durable.
    pub(crate) fn open_new(
        &self,
        record: &AssetRecord,
        config: &StreamConfig,
    ) -> Result<Opened, String> {
        let dir = dir(&record.account, &config.name, record.group);
        match self.disk.sync_dir(&dir).and_then(|()| self.sync_above(&dir)) {
            // On a full disk it has to be served, so that it can be purged.
            Err(e) if !is_full(&e) => Err(format!("syncing {dir} and the directories above: {e}")),
            _ => self.open_in(record, config, &dir),
        }
    }

    /// As [`Stores::open`], in the directory `dir`.
    pub(crate) fn open_in(
        &self,
        record: &AssetRecord,
        config: &StreamConfig,
        dir: &str,
    ) -> Result<Opened, String> {
        understood(config)?;
        let (store, recovered, report) =
            FileStore::open(self.disk.clone(), dir, self.options(record.group, config))
                .map_err(|e| e.to_string())?;
        let notes: Vec<String> = report.damaged.iter().map(ToString::to_string).collect();
        let identity = self.identity(&record.account, record.created);
        if report.rebuilt {
            if store.last_seq() == 0 {
                return Err(format!("no usable checkpoint in {dir} ({})", notes.join("; ")));
            }
            let mut stream = Stream::new(identity, config.clone(), Box::new(store));
            stream.learn_again().map_err(|e| e.to_string())?;
            let (covered, begun, written, replica) = (0, 0, 0, None);
            return Ok(Opened { stream, notes, covered, begun, written, rebuilt: true, replica });
        }
        let app = recovered.map(|r| r.app).unwrap_or_default();
        let (mut app, covered, begun) = loss::take_covered(app);
        let replica = loss::take_replica(&mut app);
        let stream = match Some(app).filter(|app| !app.is_empty()) {
            Some(app) => {
                Stream::recover(identity, &app, Box::new(store)).map_err(|e| e.to_string())?
            }
            None => Stream::new(identity, config.clone(), Box::new(store)),
        };
        let written = report.written;
        Ok(Opened { stream, notes, covered, begun, written, rebuilt: false, replica })
    }

    /// A new stream of `account` that is in memory, for good or until it is first written
    /// to. `created` in ns.
    pub fn begin(&self, account: &str, created: Nanos, config: &StreamConfig) -> Stream {
        let identity = self.identity(account, created);
        Stream::new(identity, config.clone(), Box::new(MemoryStore::new()))
    }

    /// Makes a new stream's store.
    pub fn create(&self, record: &AssetRecord, config: &StreamConfig) -> Result<Stream, String> {
        self.create_in(record, config, &dir(&record.account, &config.name, record.group))
    }

    /// As [`Stores::create`] for one of several replicas: its files say which from the beginning,
    /// for the log may still have records of an older one.
    pub(crate) fn found(
        &self,
        record: &AssetRecord,
        config: &StreamConfig,
        replica: &Replica,
    ) -> Result<Stream, String> {
        let dir = dir(&record.account, &config.name, record.group);
        self.make(record, config, &dir, Some(replica))
    }

    /// As [`Stores::create`], in the directory `dir`.
    pub fn create_in(
        &self,
        record: &AssetRecord,
        config: &StreamConfig,
        dir: &str,
    ) -> Result<Stream, String> {
        self.make(record, config, dir, None)
    }

    fn make(
        &self,
        record: &AssetRecord,
        config: &StreamConfig,
        dir: &str,
        replica: Option<&Replica>,
    ) -> Result<Stream, String> {
        if record.is_in_memory(config) {
            return Ok(self.begin(&record.account, record.created, config));
        }
        remove_tree(&*self.disk, dir).map_err(|e| format!("removing {dir}: {e}"))?;
        let options = self.options(record.group, config);
        let store =
            FileStore::create(self.disk.clone(), dir, options).map_err(|e| e.to_string())?;
        let mut stream = Stream::new(
            self.identity(&record.account, record.created),
            config.clone(),
            Box::new(store),
        );
        // Two: one damaged byte must not cost a stream whose messages are all in the log.
        save_as(&mut stream, replica)?;
        save_as(&mut stream, replica)?;
        self.sync_above(dir).map_err(|e| format!("syncing the directories above {dir}: {e}"))?;
        Ok(stream)
    }

    /// Makes the name of a new directory durable, and those of the directories above it.
    fn sync_above(&self, dir: &str) -> io::Result<()> {
        let above = |path: &str| path.rsplit_once('/').map_or("", |(above, _)| above).to_owned();
        // The directory of a name goes with its last stream.
        let own = above(dir);
        let all = above(&own);
        self.disk.sync_dir(&own)?;
        self.disk.sync_dir(&all)?;
        if self.upper.lock().contains(&all) {
            return Ok(());
        }
        let mut path = all.clone();
        while !path.is_empty() {
            path = above(&path);
            self.disk.sync_dir(&path)?;
        }
        self.upper.lock().insert(all);
        Ok(())
    }

    /// Moves a restored stream that was [`save`]d from `from` to its place and opens
    /// it there. Until [`restored`] a start removes it again, unless it is recorded.
    pub fn settle(
        &self,
        record: &AssetRecord,
        config: &StreamConfig,
        stream: Stream,
        from: &str,
    ) -> Result<Stream, String> {
        if config.storage == StorageType::Memory {
            return Ok(stream);
        }
        drop(stream);
        let disk = &*self.disk;
        mark(disk, record).map_err(|e| format!("taking note of a restore: {e}"))?;
        let to = dir(&record.account, &config.name, record.group);
        let moved = move_dir(disk, from, &to).map_err(|e| format!("moving {from} to {to}: {e}"));
        let opened = moved.and_then(|()| self.open(record, config));
        let settled = opened.and_then(|Opened { stream, notes, .. }| match notes.first() {
            None => Ok(stream),
            Some(note) => Err(note.clone()),
        });
        if settled.is_err() {
            undo_restore(disk, record);
        }
        settled
    }
}

/// Makes everything durable that a stream without a log holds.
pub fn save(stream: &mut Stream) -> Result<(), String> {
    save_as(stream, None)
}

fn save_as(stream: &mut Stream, replica: Option<&Replica>) -> Result<(), String> {
    let mut app = BytesMut::new();
    stream.checkpoint_app(&mut app);
    if let Some(replica) = replica {
        loss::put_replica(&mut app, replica);
    }
    if let Some(file) = stream.store_mut().as_file() {
        let job = file.begin_checkpoint(0, 0, &app).map_err(|e| e.to_string())?;
        let done = job.run().map_err(|e| e.to_string())?;
        file.finish_checkpoint(done);
    }
    Ok(())
}

/// Below it are streams that are being restored, one directory each, and marks.
const RESTORES: &str = "restore";
/// Largest mark that is read: it holds a configuration.
const MAX_MARK: u64 = 64 << 20;

/// Directory of a stream while it is restored.
pub fn restore_dir(id: &str) -> String {
    format!("{RESTORES}/{}", plain(id))
}

/// Removes what a restore left behind, if it did.
pub fn remove_restore(disk: &dyn Disk, id: &str) {
    let dir = restore_dir(id);
    if let Err(e) = remove_tree(disk, &dir) {
        tracing::warn!("JetStream: removing the files of a restore in {dir}: {e}");
    }
}

/// Removes what restores left that a stop of the process interrupted before their streams
/// were in their places.
pub fn remove_restores(disk: &dyn Disk) {
    for e in disk.list(RESTORES).unwrap_or_default() {
        if e.is_dir {
            remove_restore(disk, &e.name);
        } else if e.name.ends_with(".new") {
            let _ = disk.remove(&format!("{RESTORES}/{}", e.name));
        }
    }
}

/// Where it stands that a restored stream is in its place and may not be recorded.
fn mark_of(group: u64) -> String {
    format!("{RESTORES}/{group}.moved")
}

fn mark(disk: &dyn Disk, record: &AssetRecord) -> io::Result<()> {
    disk.create_dir_all(RESTORES)?;
    let temporary = format!("{RESTORES}/{}.new", record.group);
    whole::write(disk, &temporary, &[&serde_json::to_vec(record)?])?.sync()?;
    disk.rename(&temporary, &mark_of(record.group))?;
    disk.sync_dir(RESTORES)?;
    disk.sync_dir("")
}

/// The restored stream of `group` is recorded, or gone: durable before anybody is told.
pub fn restored(disk: &dyn Disk, group: u64) {
    if let Err(e) = disk.remove(&mark_of(group)).and_then(|()| disk.sync_dir(RESTORES)) {
        tracing::warn!("JetStream: the next start looks at the restore of group {group}: {e}");
    }
}

/// Restored streams that are in their places and may not be recorded.
pub fn unsettled(disk: &dyn Disk) -> Vec<AssetRecord> {
    let mut out = Vec::new();
    for mark in disk.list(RESTORES).unwrap_or_default() {
        if mark.is_dir || !mark.name.ends_with(".moved") {
            continue;
        }
        let path = format!("{RESTORES}/{}", mark.name);
        let read = whole::read(disk, &path, MAX_MARK).map_err(|e| e.to_string());
        match read.and_then(|b| serde_json::from_slice(&b).map_err(|e| e.to_string())) {
            Ok(record) => out.push(record),
            Err(why) => tracing::error!("JetStream: {path} is left of a restore: {why}"),
        }
    }
    out
}

/// Removes restored streams whose record did not become durable: nobody was told of them.
/// `is_recorded` says of a group whether it did, or still may.
pub fn remove_unrecorded(disk: &dyn Disk, is_recorded: impl Fn(u64) -> bool) {
    for record in unsettled(disk) {
        match is_recorded(record.group) {
            true => restored(disk, record.group),
            false => undo_restore(disk, &record),
        }
    }
}

fn undo_restore(disk: &dyn Disk, record: &AssetRecord) {
    // The mark goes last: a power cut must not leave the files without it.
    if remove(disk, record) && disk.sync_dir(&left_of(disk, record)).is_ok() {
        restored(disk, record.group);
    }
}

pub(crate) fn move_dir(disk: &dyn Disk, from: &str, to: &str) -> io::Result<()> {
    remove_tree(disk, to)?;
    let parent = to.rsplit_once('/').map_or("", |(parent, _)| parent);
    disk.create_dir_all(parent)?;
    disk.rename(from, to)?;
    // The new name and those of the directories above are durable before
    // anybody is told.
    let mut path = to;
    while !path.is_empty() {
        path = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        disk.sync_dir(path)?;
    }
    Ok(())
}

/// Removes the files of the streams whose deletion is durable, of all or of those of
/// `group`, which nobody writes any more. What cannot be removed now is named, stays,
/// harmless, and is tried again at the next start.
pub fn remove_deleted(disk: &dyn Disk, assets: &Assets, group: Option<u64>) {
    // It may have the stream again meanwhile.
    let is_here = |r: &Registry, group| r.get(group).is_some_and(|a| a.is_on(assets.replica()));
    let wanted = |r: &&AssetRecord| group.is_none_or(|group| r.group == group);
    let mut deleted: Vec<AssetRecord> = assets
        .decide(|r| r.deleted().filter(wanted).filter(|d| !is_here(r, d.group)).cloned().collect());
    if makes(Mistake::UnprovenDelete) {
        let is_to_go = |a: &&Asset| !is_on(a.target(), assets.replica());
        deleted.extend(assets.all().iter().filter(is_to_go).map(Asset::record));
    }
    deleted.retain(|record| remove(disk, record));
    // A power cut must not bring back what the registry has forgotten.
    let mut dirs: Vec<String> = deleted.iter().map(|r| left_of(disk, r)).collect();
    dirs.sort_unstable();
    dirs.dedup();
    // This server may never have had a stream of that account.
    dirs.retain(|dir| !disk.list(dir).is_err_and(|e| e.kind() == io::ErrorKind::NotFound));
    if let Err(e) = dirs.iter().try_for_each(|dir| disk.sync_dir(dir)) {
        return tracing::warn!("JetStream: removing the files of deleted streams: {e}");
    }
    assets.decide(|r| deleted.iter().for_each(|record| r.files_removed(record.group)));
}

/// The innermost directory that is left of those of a removed stream.
fn left_of(disk: &dyn Disk, record: &AssetRecord) -> String {
    let streams = format!("{}/streams", plain(&record.account));
    let own = format!("{streams}/{}", plain(&record.stream_name().unwrap_or_default()));
    if disk.list(&own).is_ok() { own } else { streams }
}

/// Removes the files of a stream that is recorded as deleted, or was never
/// recorded. False: they are still there.
pub fn remove(disk: &dyn Disk, record: &AssetRecord) -> bool {
    let Some(name) = record.stream_name() else { return false };
    let dir = dir(&record.account, &name, record.group);
    // Renamed first: a start that finds a part of the files takes it for damage.
    let gone = format!("{dir}.gone");
    let rest = [gone.clone(), arriving(&dir)];
    let removed = rest.iter().try_for_each(|dir| remove_tree(disk, dir)).and_then(|()| match disk
        .rename(&dir, &gone)
    {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => remove_tree(disk, &gone),
    });
    if let Err(e) = removed {
        tracing::warn!("JetStream: removing the files of a deleted stream in {dir}: {e}");
        return false;
    }
    // The directory of the name goes too, unless a newer stream lives in it.
    if let Some((parent, _)) = dir.rsplit_once('/') {
        let _ = disk.remove_dir(parent);
    }
    true
}

pub(crate) fn remove_tree(disk: &dyn Disk, path: &str) -> io::Result<()> {
    let entries = match disk.list(path) {
        Ok(e) => e,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(e) => return Err(e),
    };
    for e in entries {
        let child = format!("{path}/{}", e.name);
        if e.is_dir {
            remove_tree(disk, &child)?;
        } else {
            disk.remove(&child)?;
        }
    }
    disk.remove_dir(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use gust_storage::disk::hostile::HostileDisk;

    #[test]
    fn streams_of_newer_servers_are_left_alone() {
        let mut config = StreamConfig { name: "S".to_owned(), ..StreamConfig::default() };
        config.metadata.insert(level::REQUIRED_LEVEL, "1000");
        let record = AssetRecord::new("$G".to_owned(), 16, 0, &config);
        let disk: Arc<dyn Disk> = Arc::new(HostileDisk::new(0));
        let stores = Stores::new(disk, String::new(), None);
        assert!(stores.open(&record, &config).is_err());
        assert!(stores.disk.list("$G").is_err());
    }

    #[test]
    fn what_arrives_for_a_deleted_stream_goes_with_it() {
        let config = StreamConfig { name: "S".to_owned(), ..StreamConfig::default() };
        let record = AssetRecord::new("$G".to_owned(), 16, 0, &config);
        let disk = HostileDisk::new(0);
        for dir in ["$G/streams/S/16", "$G/streams/S/16.in"] {
            disk.create_dir_all(dir).unwrap();
            disk.open(&format!("{dir}/index-1"), OpenMode::Create).unwrap();
        }
        assert!(remove(&disk, &record));
        assert_eq!(disk.list("$G/streams").unwrap(), []);
    }

    #[test]
    fn names_become_single_path_elements() {
        assert_eq!(dir("$G", "ORDERS", 16), "$G/streams/ORDERS/16");
        assert_eq!(dir("a/../b", "x", 1), "a%2f%2e%2e%2fb/streams/x/1");
    }
}
