//! What opening the log found.

use super::Lsn;
use super::segment::GroupLsns;
use std::fmt;

/// Summary of a recovery. Without gaps, everything that was ever durable was
/// delivered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Records delivered.
    pub records: u64,
    /// Blocks read, marks included.
    pub blocks: u64,
    /// Bytes of those blocks, padding included.
    pub bytes: u64,
    /// Lsn of the oldest file.
    pub first_lsn: Lsn,
    /// Lsn after the last good block.
    pub end_lsn: Lsn,
    /// Everything below was once synced, as the log itself says.
    pub vouched_lsn: Lsn,
    /// Damage: records that were durable and are gone. Ascending.
    pub gaps: Vec<Gap>,
    /// Damage that lost nothing.
    pub blemishes: Vec<Blemish>,
    /// The unsynced end that was dropped, if there was one.
    pub torn: Option<Torn>,
    /// Groups that had records, with an lsn not below the last one; complete for
    /// records from `known_from` up to `known_below`.
    pub(super) last: GroupLsns,
    pub(super) known_from: Lsn,
    pub(super) known_below: Lsn,
}

impl RecoveryReport {
    /// Whether records of `group` at or above `from` can be among those that are
    /// missing; `from` is where the checkpoint ends, or the last record that is
    /// known to follow the one before it.
    pub fn may_lack(&self, group: u64, from: Lsn) -> bool {
        let last = self.last.get(&group).copied();
        let in_gap = |g: &Gap| {
            let from = from.max(g.from);
            from < g.to && (!self.is_known_in(g) || last.is_some_and(|l| l >= from))
        };
        // Files before the first one are recycled when nobody needs them.
        let before = last.is_some_and(|l| (from..self.first_lsn).contains(&l));
        before || self.gaps.iter().any(in_gap)
    }

    /// Whether it is known which groups had records in a gap.
    fn is_known_in(&self, g: &Gap) -> bool {
        g.from >= self.known_from && g.to <= self.known_below
    }

    /// The same for all gaps.
    pub(super) fn is_known(&self) -> bool {
        self.gaps.iter().all(|g| self.is_known_in(g))
    }

    /// The log in `dir` is known to have begun at `first` or before: what it lacks of that is a gap.
    pub fn miss_start(&mut self, dir: &str, first: Lsn) {
        let to = self.gaps.first().map_or(Lsn::MAX, |gap| gap.from).min(self.first_lsn);
        if first < to {
            let (file, cause) = (dir.to_owned(), GapCause::FileMissing);
            self.gaps.insert(0, Gap { file, offset: 0, from: first, to, cause });
        }
    }

    /// Forgets that the end is missing: the owner acknowledged what was not synced, and
    /// a power cut may take that. It takes no whole file, and nothing below `synced` or of what
    /// the witness knows.
    pub fn forgive_end(&mut self, synced: Lsn) {
        use GapCause::{AllMissing, FileHeader, FileMissing};
        let (end, synced) = (self.end_lsn, synced.max(self.known_below));
        self.gaps.retain(|g| {
            g.to < end
                || g.from < synced
                || matches!(g.cause, AllMissing | FileMissing | FileHeader)
        });
    }

    /// Bytes of log that are missing at or above `from`, at most.
    pub fn missing_bytes(&self, from: Lsn) -> u64 {
        let before = self.first_lsn.saturating_sub(from);
        let first = self.gaps.first().map_or(Lsn::MAX, |g| g.from);
        let gaps = self.gaps.iter().map(|g| g.to.saturating_sub(g.from.max(from)));
        let all = gaps.sum::<u64>() + if first < self.first_lsn { 0 } else { before };
        // Where the end is lost, lsns are passed over that were never used.
        all.min(MOST_BYTES)
    }
}

/// More than a log ever holds at a time.
const MOST_BYTES: u64 = 1 << 40;

/// A range of the log that was durable and cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// Path relative to the storage root.
    pub file: String,
    /// Where in the file it starts.
    pub offset: u64,
    /// First lsn that is missing.
    pub from: Lsn,
    /// First lsn that may be there again.
    pub to: Lsn,
    /// What is wrong.
    pub cause: GapCause,
}

/// Why a range cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapCause {
    /// No block head where one must be.
    Head,
    /// The head is good, the records are not.
    Body,
    /// The block does not follow the one before it.
    Chain,
    /// The file ends before the block does.
    Cut,
    /// Neither copy of the file header is good.
    FileHeader,
    /// A file is missing.
    FileMissing,
    /// There is no file at all.
    AllMissing,
}

impl fmt::Display for GapCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            GapCause::Head => "block head is damaged",
            GapCause::Body => "records are damaged",
            GapCause::Chain => "block does not follow the one before",
            GapCause::Cut => "file was cut short",
            GapCause::FileHeader => "file header is damaged",
            GapCause::FileMissing => "file is missing",
            GapCause::AllMissing => "all files are missing",
        })
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Gap { file, offset, from, to, cause } = self;
        write!(f, "{file} at byte {offset}, lsn {from} to {to}: {cause}")
    }
}

/// Altered bytes that carried no information.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blemish {
    /// Path relative to the storage root.
    pub file: String,
    /// Roughly where.
    pub offset: u64,
    /// What was found.
    pub what: &'static str,
}

/// An end of the log that no sync had covered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Torn {
    /// Path relative to the storage root.
    pub file: String,
    /// Where in the file it starts.
    pub offset: u64,
    /// Its lsn.
    pub lsn: Lsn,
}
