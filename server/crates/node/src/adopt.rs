//! The registry of streams from their own files, for when its snapshots are lost: a
//! checkpoint holds the configuration, its directory names account, stream and group.
//! The log then adds and removes what it knows of. The same finds single streams whose
//! record was in a damaged part of the log.

use crate::assets::{self, AssetRecord, Snapshot};
use crate::{loss, store};
use gust_jetstream::registry::server_of;
use gust_jetstream::stream::{Identity, Stream};
use gust_storage::disk::Disk;
use gust_storage::store::file::{FileOptions, FileStore};
use gust_storage::wal::Lsn;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The registry before the log is replayed.
#[derive(Default)]
pub struct Found {
    /// Its streams.
    pub snapshot: Snapshot,
    /// They were found by their files.
    pub is_lost: bool,
    /// This server's replica of the registry, if those files tell; else 0.
    pub server: u64,
}

/// The newest snapshot of the registry or, if there is none any more, what the
/// streams' files say.
pub fn registry(disk: &Arc<dyn Disk>) -> Found {
    match assets::read_snapshot(&**disk) {
        // Without a snapshot the log tells all, from its first file on.
        Ok(snapshot) if snapshot.index > 0 || log_is_whole(&**disk) => {
            return Found { snapshot, ..Found::default() };
        }
        Ok(_) => {}
        Err(why) => tracing::error!("JetStream: {why}"),
    }
    let orphans = streams(disk);
    let server = orphans.iter().map(|o| server_of(o.replica)).max().unwrap_or(0);
    let mut streams: Vec<AssetRecord> = orphans.into_iter().map(|o| o.record).collect();
    // One without other replicas is where its files are.
    let alone = streams.iter_mut().filter(|r| r.members.is_empty() && server > 0);
    alone.for_each(|record| record.members = vec![server]);
    if !streams.is_empty() {
        tracing::warn!(
            "JetStream: the registry of streams is lost; {} were found by their files. One that was \
             deleted and is there again can be deleted again",
            streams.len()
        );
    }
    Found { snapshot: Snapshot { streams, ..Snapshot::default() }, is_lost: true, server }
}

fn log_is_whole(disk: &dyn Disk) -> bool {
    let files = disk.list("wal/0").unwrap_or_default();
    let mut numbers = files.iter().filter_map(|f| f.name.strip_suffix(".wal")?.parse::<u64>().ok());
    numbers.any(|n| n == 1)
}

/// Of several of one name the youngest counts; the others, and what cannot be read,
/// are named and left alone.
fn streams(disk: &Arc<dyn Disk>) -> Vec<Orphan> {
    let (mut out, mut found) = (Vec::new(), BTreeSet::new());
    for (group, (account, dir)) in places(disk).into_iter().rev() {
        let name = dir.rsplit_once('/').map(|(name, _)| name.to_owned());
        if found.contains(&name) {
            tracing::warn!("JetStream: {dir} holds an older stream");
            continue;
        }
        match orphan(disk, &dir, &account, group) {
            Ok(orphan) => {
                found.insert(name);
                out.push(orphan);
            }
            Err(why) => tracing::error!("JetStream: no stream can be read in {dir}: {why}"),
        }
    }
    out
}

/// Directories of streams by group, each with its account and the path.
pub type Places = BTreeMap<u64, (String, String)>;

/// Where all streams are that have files, restores left out that nobody was told of.
pub fn places(disk: &Arc<dyn Disk>) -> Places {
    let mut out = Places::new();
    for account in dirs(disk, "") {
        for stream in dirs(disk, &format!("{account}/streams")) {
            let dir = format!("{account}/streams/{stream}");
            let groups = dirs(disk, &dir).into_iter().filter_map(|g| g.parse().ok());
            out.extend(groups.map(|g| (g, (account.clone(), format!("{dir}/{g}")))));
        }
    }
    store::unsettled(&**disk).iter().for_each(|r| drop(out.remove(&r.group)));
    out
}

fn dirs(disk: &Arc<dyn Disk>, path: &str) -> Vec<String> {
    let entries = disk.list(path).unwrap_or_default();
    entries.into_iter().filter(|e| e.is_dir).map(|e| e.name).collect()
}

/// What the files of a stream say of it.
pub struct Orphan {
    /// The record it had.
    pub record: AssetRecord,
    /// Which of several replicas it is; 0: there are no others.
    pub replica: u64,
    /// How far its checkpoint knows the log: 0 if it was never served.
    pub covered: Lsn,
    /// See [`crate::store::Opened::written`]. Opening it once more does not tell.
    pub written: u64,
}

/// Reads the stream of `group` whose files are in `dir`.
pub fn orphan(
    disk: &Arc<dyn Disk>,
    dir: &str,
    account: &str,
    group: u64,
) -> Result<Orphan, String> {
    // Opening would make a new store of what is left.
    if disk.list(dir).is_ok_and(|files| !files.iter().any(|f| FileStore::is_own(&f.name))) {
        return Err("it has no checkpoint".to_owned());
    }
    let options = FileOptions { owner: group, ..FileOptions::default() };
    let opened = FileStore::open(disk.clone(), dir, options);
    let (store, recovered, report) = opened.map_err(|e| e.to_string())?;
    let (mut app, covered, _) = loss::take_covered(recovered.ok_or("it has no checkpoint")?.app);
    let replica = loss::take_replica(&mut app);
    let account = name_of(account).ok_or("its account has an impossible name")?;
    let identity = Identity { account: account.clone(), ..Identity::default() };
    let stream = Stream::recover(identity, &app, Box::new(store)).map_err(|e| e.to_string())?;
    let created = stream.identity().created;
    let id = replica.as_ref().map_or(0, |r| r.id);
    let members = match replica {
        None => Vec::new(),
        // It was about to come to others, and has no vote yet.
        Some(r) if !r.voters.contains(&id) => [vec![id], r.voters].concat(),
        Some(r) => r.voters,
    };
    let record = AssetRecord::new(account, group, created, stream.config());
    let record = AssetRecord { members, ..record };
    Ok(Orphan { record, replica: id, covered, written: report.written })
}

/// Whether the files in `dir` are what is left of a stream that was being made: nothing was
/// written to it.
pub fn is_untouched(disk: &Arc<dyn Disk>, dir: &str, account: &str, group: u64) -> bool {
    match orphan(disk, dir, account, group) {
        Ok(found) => found.covered == 0 && found.written == 0,
        // Its first checkpoint was not there yet. A damaged one would have blocks beside it.
        Err(_) => !disk.list(dir).is_ok_and(|all| all.iter().any(|f| f.name.ends_with(".blk"))),
    }
}

/// The name that became this path element, see [`crate::store::dir`].
fn name_of(element: &str) -> Option<String> {
    let (mut out, mut rest) = (Vec::new(), element.as_bytes());
    while let Some((first, tail)) = rest.split_first() {
        if *first != b'%' {
            out.push(*first);
            rest = tail;
            continue;
        }
        let (digits, tail) = tail.split_at_checked(2)?;
        out.push(u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?);
        rest = tail;
    }
    String::from_utf8(out).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Stores;
    use gust_jetstream::config::{StorageType, StreamConfig};
    use gust_storage::disk::OpenMode;
    use gust_storage::disk::hostile::HostileDisk;

    #[test]
    fn streams_are_found_by_their_files() {
        let disk: Arc<dyn Disk> = Arc::new(HostileDisk::new(1));
        let stores = Stores::new(disk.clone(), String::new(), None);
        let mut made = Vec::new();
        for (group, account, name) in [(16, "$G", "OLD"), (17, "a/b ü", "S-1"), (18, "$G", "OLD")]
        {
            let (name, storage) = (name.to_owned(), StorageType::File);
            let config = StreamConfig { name, storage, ..StreamConfig::default() };
            let (account, created) = (account.to_owned(), group as i64);
            let record = AssetRecord::new(account, group, created, &config);
            drop(stores.create(&record, &config).unwrap());
            made.push((record.account, group, created));
        }
        disk.create_dir_all("meta").unwrap();
        disk.open("meta/assets-0000000000000001", OpenMode::Create).unwrap();
        let mut found: Vec<_> = registry(&disk)
            .snapshot
            .streams
            .into_iter()
            .map(|r| (r.account, r.group, r.created))
            .collect();
        found.sort_by_key(|r| r.1);
        assert_eq!(found, made[1..], "the younger of two with one name");
    }
}
