//! Writes that bypass the page cache (`O_DIRECT`).
//!
//! A log is written once and read after a crash, so a copy of it in the page
//! cache only costs: measured on the reference machine, writing and syncing
//! 1 MiB takes 42 µs of CPU this way and 300 to 1600 µs through the cache (a
//! page allocated, filled, marked dirty and written back for every 4 KiB).

use super::DiskFile;
use memmap2::MmapMut;
use parking_lot::Mutex;
use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Offsets, lengths and addresses of direct writes are multiples of this.
const ALIGN: usize = 4096;
/// Bytes per write of a log that has little to do,
const QUIET: usize = 256 << 10;
/// until it has written so many,
const BUSY_AFTER: usize = 4 << 20;
/// and from then on: one huge page. A device takes each piece of physical memory by itself, so the
/// reference machine syncs 620 MB/s from such a page, and 280 from small ones.
const CHUNK: usize = 2 << 20;

/// A file with two descriptors: one that bypasses the page cache for writes of
/// whole pages, and a plain one for everything else. The kernel keeps both
/// views of the file the same.
pub(super) struct DirectFile {
    plain: Arc<dyn DiskFile>,
    direct: File,
    /// The file system took the flag but not the write.
    refused: AtomicBool,
    staging: SharedStaging,
}

impl DirectFile {
    /// `None` if the file system does not do direct writes.
    pub fn open(
        path: &Path,
        plain: Arc<dyn DiskFile>,
        staging: SharedStaging,
    ) -> Option<DirectFile> {
        let direct = OpenOptions::new().write(true).custom_flags(flags()).open(path).ok()?;
        (flags() != 0).then(|| DirectFile {
            plain,
            direct,
            refused: AtomicBool::new(false),
            staging,
        })
    }

    fn write(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let mut staging = self.staging.lock();
        let buffer = staging.buffer(bufs.iter().map(|b| b.len()).sum())?;
        let (mut at, mut len) = (offset, 0);
        for b in bufs {
            let mut rest: &[u8] = b;
            while !rest.is_empty() {
                len += rest.read(&mut buffer[len..])?;
                if len == buffer.len() {
                    (at, len) = (self.write_staged(buffer, at)?, 0);
                }
            }
        }
        self.write_staged(&buffer[..len], at).map(|_| ())
    }

    /// Returns the offset after `bytes`.
    fn write_staged(&self, bytes: &[u8], at: u64) -> io::Result<u64> {
        let len = bytes.len();
        if !self.refused.load(Relaxed) {
            match self.direct.write_all_at(bytes, at) {
                Err(e) if e.kind() == io::ErrorKind::InvalidInput => {
                    self.refused.store(true, Relaxed);
                }
                other => return other.map(|()| at + len as u64),
            }
        }
        self.plain.write_all_at(bytes, at).map(|()| at + len as u64)
    }
}

impl DiskFile for DirectFile {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.plain.read_exact_at(buf, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.write_all_vectored_at(&[IoSlice::new(buf)], offset)
    }

    fn write_all_vectored_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let len: usize = bufs.iter().map(|b| b.len()).sum();
        let whole = len.is_multiple_of(ALIGN) && offset.is_multiple_of(ALIGN as u64);
        if !whole || self.refused.load(Relaxed) {
            return self.plain.write_all_vectored_at(bufs, offset);
        }
        self.write(bufs, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.plain.sync()
    }

    fn len(&self) -> io::Result<u64> {
        self.plain.len()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.plain.allocate(len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.plain.set_len(len)
    }
}

/// Where writes are gathered: one for all files of a disk, allocated with the
/// first write.
pub(super) type SharedStaging = Arc<Mutex<Staging>>;

/// An aligned buffer.
#[derive(Debug, Default)]
pub(super) struct Staging {
    /// With room for a huge page wherever it lies. What is not written to takes no memory.
    map: Option<MmapMut>,
    /// Bytes that went through it.
    written: usize,
}

impl Staging {
    /// The buffer for a write of `len` bytes, which may take several fillings.
    fn buffer(&mut self, len: usize) -> io::Result<&mut [u8]> {
        let was_busy = self.written >= BUSY_AFTER;
        self.written = self.written.saturating_add(len);
        let is_busy = self.written >= BUSY_AFTER;
        let map = match self.map.take() {
            Some(map) if was_busy == is_busy => map,
            _ => MmapMut::map_anon(2 * CHUNK)?,
        };
        let map = self.map.insert(map);
        let start = map.as_ptr().addr().wrapping_neg() % CHUNK;
        #[cfg(target_os = "linux")]
        if is_busy && !was_busy {
            make_huge(map, start);
        }
        Ok(&mut map[start..][..if is_busy { CHUNK } else { QUIET }])
    }
}

/// Asks for a huge page at `start`, also in a process that wants none for its heap. Without
/// one, all works as before.
#[cfg(target_os = "linux")]
fn make_huge(map: &mut MmapMut, start: usize) {
    use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};
    let Ok(were_disabled) = transparent_huge_pages_are_disabled() else { return };
    let _ = map.advise(memmap2::Advice::HugePage);
    let _ = disable_transparent_huge_pages(false);
    map[start] = 1;
    let _ = disable_transparent_huge_pages(were_disabled);
}

#[cfg(target_os = "linux")]
fn flags() -> i32 {
    rustix::fs::OFlags::DIRECT.bits() as i32
}

#[cfg(not(target_os = "linux"))]
fn flags() -> i32 {
    0
}

#[cfg(test)]
mod tests {
    use super::super::real::RealDisk;
    use super::super::{Disk, OpenMode};
    use super::*;

    #[test]
    fn direct_and_plain_writes_give_one_file() {
        let dir = tempfile::tempdir_in(".").unwrap();
        let disk = RealDisk::open(dir.path()).unwrap();
        let file = disk.open_direct("f", OpenMode::Create).unwrap();
        let mut want = vec![0u8; 3 * CHUNK];
        // Offset, lengths of the slices; whole pages and others in turn.
        let writes: &[(usize, &[usize])] = &[
            (0, &[ALIGN]),
            (ALIGN, &[100, ALIGN - 100, CHUNK]),
            (10, &[5000]),
            (0, &[ALIGN * 2]),
            (CHUNK, &[CHUNK + 1, CHUNK - 1]),
            (CHUNK - 7, &[20]),
            (CHUNK * 3 - ALIGN, &[1, ALIGN - 1]),
        ];
        for (i, (offset, lens)) in writes.iter().enumerate() {
            let parts: Vec<Vec<u8>> = lens.iter().map(|n| vec![i as u8 + 1; *n]).collect();
            let slices: Vec<_> = parts.iter().map(|p| IoSlice::new(p)).collect();
            file.write_all_vectored_at(&slices, *offset as u64).unwrap();
            let all = parts.concat();
            want[*offset..offset + all.len()].copy_from_slice(&all);
            let mut back = vec![0; file.len().unwrap() as usize];
            file.read_exact_at(&mut back, 0).unwrap();
            assert!(back == want[..back.len()], "after write {i}");
        }
        file.sync().unwrap();
        assert_eq!(file.len().unwrap() as usize, want.len());
    }
}
