//! The file in which a server of a cluster keeps the [`History`] of its store and what it knows
//! of the others'. It is written in place, so it needs no room; and twice, so that a torn or
//! damaged copy costs nothing. Both say the same: an older one would make the store look like a
//! backup. With both damaged it counts as empty, and the store is judged by its log.

use bytes::{BufMut, BytesMut};
use gust_cluster::doctor::{Fault, Finding};
use gust_cluster::hello::Gust;
use gust_cluster::history::{History, Run};
use gust_jetstream::registry::Registry;
use gust_storage::disk::{Disk, OpenMode};
use gust_storage::record;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;

/// Why a server is refused whose streams all moved to others.
pub const REMOVED: &str = "it was removed from the cluster";

const FILE: &str = "meta/ledger";
/// Kind of the one frame that a copy holds, with JSON in it.
const KIND: u8 = 72;
/// Bytes of a copy: enough for 200 servers.
const SIZE: usize = 32 << 10;

/// See the module documentation. Stores are named by their ids, hexadecimal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// That of this store.
    pub history: History,
    /// The latest that was heard of each other store.
    pub seen: BTreeMap<String, Run>,
    /// The level of the cluster: an older version must not replay the log.
    pub level: u32,
    /// Stores that a rescue gave up.
    pub lost: Vec<String>,
    /// Why the cluster does not take this store any more.
    pub barred: Option<Finding>,
}

impl Ledger {
    /// That of the store on `disk`.
    pub fn read(disk: &dyn Disk) -> Self {
        let read = |at: u64| {
            let mut bytes = vec![0; SIZE];
            disk.open(FILE, OpenMode::Read).ok()?.read_exact_at(&mut bytes, at).ok()?;
            let frame = record::read_frame(&bytes).ok().filter(|frame| frame.kind == KIND)?;
            serde_json::from_slice(frame.body).ok()
        };
        read(0).or_else(|| read(SIZE as u64)).unwrap_or_default()
    }

    /// Whether another server may take part, by what it says of itself; if not, why. `told`: the
    /// step of its last status. What a server that may has reached is remembered.
    pub fn admit(
        &mut self,
        registry: &Registry,
        other: &Gust,
        told: Option<Run>,
    ) -> Result<(), (Fault, String)> {
        let Gust { node, history, level, .. } = other;
        let removed = registry.removed().iter().find(|s| s.node == *node);
        if self.lost.contains(node) || removed.is_some_and(|s| registry.is_given_up(s.replica)) {
            return Err((Fault::ServerRemoved, "`gust cluster rescue` gave it up".to_owned()));
        } else if removed.is_some() {
            return Err((Fault::ServerRemoved, REMOVED.to_owned()));
        }
        if self.seen.get(node).is_some_and(|seen| history.lacks(seen)) {
            let why = "its store is a copy or an old backup: it has forgotten what it did since";
            return Err((Fault::StoreCopied, why.to_owned()));
        }
        if let Some(why) = too_old(*level, registry.level()) {
            return Err((Fault::LevelHeldBack, why));
        }
        if let Some(now) = history.now() {
            let known = [Some(now), told, self.seen.get(node).copied()].into_iter().flatten();
            let latest = known.filter(|run| run.id == now.id).max_by_key(|run| run.steps);
            registry.removed().iter().for_each(|gone| {
                self.seen.remove(&gone.node);
            });
            self.seen.insert(node.clone(), Run { origin_lsn: None, ..latest.unwrap_or(now) });
        }
        Ok(())
    }

    /// Durable on return.
    pub fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        let (json, mut bytes) = (serde_json::to_vec(self)?, BytesMut::new());
        record::put_frame(&mut bytes, KIND, 0, |b| b.put_slice(&json));
        if bytes.len() > SIZE {
            return Err(io::Error::other("it names too many servers"));
        }
        let whole = disk.open(FILE, OpenMode::ReadWrite).and_then(|file| {
            file.read_exact_at(&mut [0], 2 * SIZE as u64 - 1)?;
            Ok(file)
        });
        if let Ok(file) = whole {
            file.write_all_at(&bytes, 0)?;
            file.sync()?;
            file.write_all_at(&bytes, SIZE as u64)?;
            return file.sync();
        }
        bytes.resize(SIZE, 0);
        let file = disk.open(FILE, OpenMode::Truncate)?;
        file.write_all_at(&bytes.repeat(2), 0)?;
        file.sync()?;
        disk.sync_dir("meta")
    }
}

/// Says so if a server that understands `level` cannot be in a cluster of level `needed`.
pub fn too_old(level: u32, needed: u32) -> Option<String> {
    let level = level.max(1);
    (level < needed).then(|| format!("it understands level {level}, the cluster is at {needed}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use gust_storage::disk::hostile::HostileDisk;

    #[test]
    fn it_survives_a_power_cut_and_a_full_disk_and_is_empty_after_damage() {
        let (disk, mut ledger) = (HostileDisk::new(1), Ledger::default());
        disk.create_dir_all("meta").unwrap();
        disk.sync_dir("").unwrap();
        for id in 0..3 {
            ledger.history.begin(id, None);
            ledger.write(&disk).unwrap();
            disk.set_free(0);
        }
        let disk = disk.crash(1);
        assert_eq!(Ledger::read(&disk), ledger);
        disk.flip_bit(FILE, 40, 1).unwrap();
        assert_eq!(Ledger::read(&disk), ledger);
        disk.flip_bit(FILE, SIZE as u64 + 40, 1).unwrap();
        assert_eq!(Ledger::read(&disk), Ledger::default());
    }
}
