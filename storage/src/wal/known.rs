//! What is known of a log before its files are read: from the witness and from
//! those whose checkpoints depend on it.

use super::format::{FileHeader, PAGE};
use super::segment::GroupLsns;
use super::witness::Statement;
use super::{Lsn, RecoveryReport, WalOptions};
use crate::disk::Disk;

/// Lsns set aside per file number, used only when the end of the log is lost and
/// nobody knows where it was.
const LSNS_PER_NUMBER_SHIFT: u32 = 36;

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct Known {
    said: Option<Statement>,
    reached: Option<Lsn>,
    nothing: GroupLsns,
}

impl Known {
    pub(super) fn gather(disk: &dyn Disk, dir: &str, opts: &WalOptions) -> Self {
        let said = Statement::read(disk, dir, opts);
        Self { said, reached: opts.reached, nothing: GroupLsns::default() }
    }

    /// Whether there must be a log.
    pub(super) fn was_used(&self) -> bool {
        self.said.is_some() || self.reached.is_some()
    }

    /// Everything below was synced.
    pub(super) fn durable(&self) -> Lsn {
        self.said.as_ref().map_or(0, |s| s.durable).max(self.reached.unwrap_or(0))
    }

    /// Number of the newest file known, or 0.
    pub(super) fn newest(&self) -> u64 {
        self.said.as_ref().map_or(0, Statement::newest)
    }

    /// Header of file `number` and its checksum.
    pub(super) fn header(&self, number: u64) -> Option<&(FileHeader, u32)> {
        self.said.as_ref()?.header(number)
    }

    /// First lsn of file `number`.
    pub(super) fn begin_of(&self, number: u64) -> Option<Lsn> {
        self.header(number).map(|(h, _)| h.first_lsn)
    }

    /// First lsn of the oldest file known, or 0.
    pub(super) fn first_lsn(&self) -> Lsn {
        self.said.as_ref().and_then(|s| s.files.first()).map_or(0, |(h, _)| h.first_lsn)
    }

    /// Groups that had records, with their last lsn.
    pub(super) fn groups(&self) -> &GroupLsns {
        self.said.as_ref().map_or(&self.nothing, |s| &s.groups)
    }

    /// Where the log ended, if that is known for sure.
    fn end(&self) -> Option<Lsn> {
        let said = self.said.as_ref().filter(|s| s.ended)?;
        // A checkpoint that knows more has seen a later log.
        (said.durable >= self.reached.unwrap_or(0)).then_some(said.durable)
    }

    /// Whether nothing was appended at or above `lsn`.
    pub(super) fn ends_at(&self, lsn: Lsn) -> bool {
        self.end().is_some_and(|end| end <= lsn)
    }

    /// An lsn above everything a log can have held whose last file was `number`;
    /// it held something below `lsn`.
    pub(super) fn end_above(&self, number: u64, lsn: Lsn) -> Lsn {
        let known = lsn.max(self.durable());
        // Numbers began anew if all files were lost before; lsns did not.
        let steps = (number + 1).max((known >> LSNS_PER_NUMBER_SHIFT) + 2);
        self.end().unwrap_or(steps << LSNS_PER_NUMBER_SHIFT).max(known).next_multiple_of(PAGE)
    }

    /// The same for a log that ended in the file with this header.
    pub(super) fn end_of(&self, header: &FileHeader, lsn: Lsn) -> Lsn {
        let full = header.first_lsn + header.capacity.max(header.allocated).saturating_sub(PAGE);
        self.end().unwrap_or(full).max(lsn).next_multiple_of(PAGE)
    }

    /// From where on the witness to come knows all groups.
    pub(super) fn known_from(&self, report: &RecoveryReport) -> Lsn {
        let mut told = RecoveryReport { gaps: report.gaps.clone(), ..RecoveryReport::default() };
        self.testify(&mut told);
        if told.is_known() { told.known_from } else { report.end_lsn }
    }

    /// Adds what tells whom a gap concerns.
    pub(super) fn testify(&self, report: &mut RecoveryReport) {
        let Some(said) = &self.said else { return };
        report.known_below = if self.end().is_some() { Lsn::MAX } else { said.durable };
        report.known_from = said.known_from;
        report.last = said.groups.clone();
    }
}
