//! The one kind of damage that no start can notice, see "Limits of repair" in `docs/replicas.md`:
//! it leaves a disk as a power cut just before the last sync of the log could have left it.

use gust_storage::wal::Lsn;
use std::ops::Range;

/// What has happened to the end of a node's log since it was synced.
#[derive(Default)]
pub(super) struct LogEnd {
    /// What the last sync made durable.
    last: Range<Lsn>,
    is_damaged: bool,
    /// The note of that sync went with the page cache, or was damaged too.
    pub is_unnoted: bool,
}

impl LogEnd {
    /// The log is durable below `lsn`.
    pub fn synced(&mut self, lsn: Lsn) {
        if lsn != self.last.end {
            *self = LogEnd { last: self.last.end..lsn, ..LogEnd::default() };
        }
    }

    /// A file was damaged, or a directory, whose `path` ends with a slash.
    pub fn damaged(&mut self, path: &str) {
        self.is_damaged |= path.starts_with("wal/0/0");
        self.is_unnoted |= matches!(path, "meta/" | "meta/log-reached");
    }

    /// Whether a start that finds the log to end at `found` had no way to miss the rest.
    pub fn looks_torn(&self, found: Lsn) -> bool {
        self.is_damaged && self.is_unnoted && self.last.contains(&found)
    }
}
