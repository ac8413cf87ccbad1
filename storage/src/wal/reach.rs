//! From where to where the log reached, noted outside its directory: one that begins later or ends
//! before has lost something, or is an older copy. A note that is missing, old or torn proves less,
//! never anything wrong, so the log goes on without. Layout: `storage/docs/wal.md`.

use super::{Lsn, Wal};
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::encryption::whole;
use crate::record;
use bytes::{Buf, BufMut, BytesMut};
use std::io;
use std::sync::Arc;

const KIND: u8 = 66;
const MAX_FILE: u64 = 4096;
/// Bytes of the note, which is there twice: a flipped bit must not hide damage to the log.
const FRAME: usize = record::FRAME_HEADER + 16;

/// What [`Wal::note_reach`] left in the file `path`: an lsn that the log does not begin behind, and
/// one that it does not end before. `None` if that cannot be read.
pub fn reach_of(disk: &dyn Disk, path: &str) -> Option<(Lsn, Lsn)> {
    // Earlier versions encrypted it.
    let bytes = whole::read(disk, path, MAX_FILE).ok()?;
    let copy = |at| record::read_frame(bytes.get(at..)?).ok().filter(|f| f.kind == KIND);
    let frame = copy(0).or_else(|| copy(FRAME))?;
    let mut body = frame.body;
    let end = body.try_get_u64_le().ok()?;
    Some((body.try_get_u64_le().unwrap_or(Lsn::MAX), end))
}

/// The note of an open log.
pub(super) struct Reach {
    file: Arc<dyn DiskFile>,
    frame: BytesMut,
    first: Lsn,
    /// The file of the log in which it pointed when it was synced last.
    synced_in: u64,
}

impl Reach {
    fn write(&mut self, end: Lsn) -> io::Result<()> {
        self.frame.clear();
        for _ in 0..2 {
            record::put_frame(&mut self.frame, KIND, 0, |b| {
                b.put_u64_le(end);
                b.put_u64_le(self.first);
            });
        }
        self.file.write_all_at(&self.frame, 0)
    }
}

impl Wal {
    /// Notes in the file `path` how far the log is durable, for `WalOptions::reached` of the next
    /// open. With `always` each sync does so from now on, by one write to the page cache.
    pub fn note_reach(&mut self, path: &str, always: bool) {
        let dir = path.rsplit_once('/').map_or("", |(dir, _)| dir);
        // A start of the log that nobody moves on would be missed once files are recycled.
        let withdraw = || drop(self.disk.remove(path).and_then(|()| self.disk.sync_dir(dir)));
        if !always && reach_of(&*self.disk, path).is_some_and(|(first, _)| first < Lsn::MAX) {
            withdraw();
        }
        let Ok(file) = self.disk.open(path, OpenMode::Create) else { return withdraw() };
        let first = self.segments.front().filter(|_| always).map_or(Lsn::MAX, |s| s.first_lsn);
        let mut reach = Reach { file, first, frame: BytesMut::new(), synced_in: 0 };
        let _ = reach.write(self.durable);
        if always {
            let _ = self.disk.sync_dir(dir);
            self.reach = Some(reach);
        }
    }

    /// The oldest file is about to be recycled: no note may miss it then.
    pub(super) fn reach_from_second(&mut self) -> io::Result<()> {
        let Some((reach, second)) = self.reach.as_mut().zip(self.segments.get(1)) else {
            return Ok(());
        };
        reach.first = second.first_lsn;
        // An empty one needs no room.
        reach.write(self.durable).or_else(|_| reach.file.set_len(0))?;
        reach.file.sync()
    }

    /// More is durable, and nobody has been told yet.
    pub(super) fn reach_on(&mut self) {
        let Some((reach, newest)) = self.reach.as_mut().zip(self.segments.back()) else { return };
        let _ = reach.write(self.durable);
        // Once for each file, so that the newest one is missed after a power cut too.
        if reach.synced_in != newest.number && reach.file.sync().is_ok() {
            reach.synced_in = newest.number;
        }
    }
}
