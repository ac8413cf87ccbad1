//! The one kind of damage that no start can notice, see "Limits of repair" in `docs/replicas.md`:
//! it leaves a disk as an earlier power cut could have left it.

use gust_storage::disk::Disk;
use gust_storage::wal::{Lsn, reach_of};
use std::ops::Range;

/// What has happened to the end of a node's log since it was synced.
#[derive(Default)]
pub(super) struct LogEnd {
    /// What the last sync made durable.
    last: Range<Lsn>,
    is_damaged: bool,
    /// The note of that sync went with the page cache, and so did what the witness knew.
    pub lost_power: bool,
    /// The witness is damaged.
    is_unwitnessed: bool,
    /// The note cannot be read: it tells of no sync at all.
    is_unnoted: bool,
}

impl LogEnd {
    /// The log is durable below `lsn`.
    pub fn synced(&mut self, lsn: Lsn) {
        if lsn != self.last.end {
            *self = LogEnd { last: self.last.end..lsn, ..LogEnd::default() };
        }
    }

    /// A file was damaged, or a directory, whose `path` ends with a slash.
    pub fn damaged(&mut self, disk: &dyn Disk, path: &str) {
        self.is_damaged |= path.starts_with("wal/0/0");
        self.is_unwitnessed |= path == "wal/0/witness";
        self.is_unnoted |=
            path.starts_with("meta/") && reach_of(disk, "meta/log-reached").is_none();
    }

    /// Whether a start that finds the log to end at `found` had no way to miss the rest.
    pub fn looks_torn(&self, found: Lsn) -> bool {
        let is_unknown = match self.is_unnoted && (self.lost_power || self.is_unwitnessed) {
            true => found < self.last.end,
            false => (self.is_unnoted || self.lost_power) && self.last.contains(&found),
        };
        self.is_damaged && is_unknown
    }
}
