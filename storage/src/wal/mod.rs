//! The write-ahead log of a lane: the records of every group, and the only thing
//! that is synced before an ack. Format and rules: `storage/docs/wal.md`.

mod batch;
mod error;
mod excerpt;
mod files;
mod format;
mod known;
mod reach;
mod record;
mod recovery;
mod recycle;
mod report;
mod scan;
mod segment;
mod witness;
mod writer;

pub use error::WalError;
pub use excerpt::Excerpt;
pub(crate) use files::key_of;
pub use files::node_of;
pub use reach::reach_of;
pub use record::{Replica, WalRecord};
pub use report::{Blemish, Gap, GapCause, RecoveryReport, Torn};
pub use segment::SpareJob;
pub use writer::Wal;

/// Position in the endless log of a lane, in bytes of blocks.
pub type Lsn = u64;

/// The id of a node as people see it.
pub fn name_of(node: [u8; 16]) -> String {
    format!("{:032x}", u128::from_be_bytes(node))
}

/// How a lane is laid out. The defaults are for production.
#[derive(Debug, Clone)]
pub struct WalOptions {
    /// Number of the lane; files of another lane are refused.
    pub lane: u16,
    /// Node id; files of another node are refused, those without an id taken over.
    pub node: [u8; 16],
    /// Bytes of a full-sized file, a multiple of 4 KiB, at least 16 KiB. A batch that
    /// is larger gets a file of its size.
    pub segment_bytes: u64,
    /// Bytes of the first file of a new lane; at most `segment_bytes`.
    pub first_bytes: u64,
    /// Spare files to prepare ahead: the space in them is what the log goes on with
    /// when the disk is full.
    pub spares: usize,
    /// Spare files to keep when files are recycled; the rest is removed.
    pub keep_spares: usize,
    /// A block is closed when its records reach this many bytes.
    pub max_block: usize,
    /// Bytes read at once when opening.
    pub read_chunk: usize,
    /// Identifies this run of the machine (the kernel's boot id): what was written
    /// without a sync is still there. Zeros: unknown.
    pub boot: [u8; 16],
    /// Of a log that was in use: how far it reached at least, as checkpoints say
    /// (0: they do not). `None`: nothing depends on what was logged before.
    pub reached: Option<Lsn>,
}

/// A file of the log on the smallest disks.
const SMALLEST_SEGMENT: u64 = 2 << 20;

impl Default for WalOptions {
    fn default() -> Self {
        Self {
            lane: 0,
            node: [0; 16],
            segment_bytes: 128 << 20,
            first_bytes: 8 << 20,
            spares: 2,
            keep_spares: 6,
            max_block: 4 << 20,
            read_chunk: 2 << 20,
            boot: [0; 16],
            reached: None,
        }
    }
}

impl WalOptions {
    /// For a disk of `total` bytes. From 8 GiB on these are the defaults; a smaller
    /// one keeps its room for messages, and the log about an eighth of it. Somebody can
    /// fill such a disk before anything is done about it: then the spare files have to
    /// be room enough for the checkpoints of all that is in the log.
    pub fn for_disk(total: u64) -> Self {
        let all = Self::default();
        let segment_bytes = (total / 64).clamp(SMALLEST_SEGMENT, all.segment_bytes);
        let small = segment_bytes < all.segment_bytes;
        let (spares, keep_spares) = if small { (4, 4) } else { (all.spares, all.keep_spares) };
        let first_bytes = all.first_bytes.min(segment_bytes);
        Self { segment_bytes, first_bytes, spares, keep_spares, ..all }
    }

    /// The same with impossible sizes made possible.
    fn checked(mut self) -> Self {
        let page = format::PAGE;
        self.segment_bytes = (self.segment_bytes / page * page).max(4 * page);
        self.first_bytes = (self.first_bytes / page * page).clamp(4 * page, self.segment_bytes);
        self.max_block = self.max_block.max(1);
        self.read_chunk = (self.read_chunk / page as usize).max(1) * page as usize;
        self
    }
}

#[cfg(test)]
mod crash_test;
#[cfg(test)]
mod damage_test;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod wal_test;
