//! The least that makes payloads durable: one synced direct write for a batch of them, on a
//! quorum if there are followers.

use crate::disk::{self, Buffer, PAGE};
use anyhow::Result;
use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::FileExt;

/// Size of the file. It is written beforehand and then in a circle, so a sync has no metadata.
const FILE: usize = 16 << 20;
/// The largest write.
const BATCH: usize = 4 << 20;
/// The follower that the quorum does not need gets its copy in pieces of this size, which
/// leaves the disk to the other two.
const LAZY: usize = 256 << 10;

/// A file and the batch that goes into it next.
pub struct Log {
    file: File,
    offset: usize,
    buffer: Buffer,
    /// Bytes of the batch.
    filled: usize,
    /// None, or the one in the quorum and the lazy one.
    followers: Vec<TcpStream>,
    /// What the lazy one has not been sent.
    backlog: Vec<u8>,
}

impl Log {
    /// Makes the file.
    pub fn new(followers: Vec<TcpStream>) -> Result<Log> {
        // Not rustix's `DSYNC`: that is `O_SYNC`, which also syncs the file's times.
        let file = disk::scratch(libc::O_DSYNC)?;
        let mut buffer = Buffer::new(BATCH);
        for offset in (0..FILE).step_by(BATCH) {
            file.write_all_at(buffer.first(BATCH), offset as u64)?;
        }
        Ok(Log { file, offset: 0, buffer, filled: 0, followers, backlog: Vec::new() })
    }

    /// Adds a payload to the batch.
    pub fn append(&mut self, payload: &[u8]) -> Result<()> {
        if self.filled + payload.len() > BATCH {
            self.commit()?;
        }
        self.buffer.first(self.filled + payload.len())[self.filled..].copy_from_slice(payload);
        self.filled += payload.len();
        Ok(())
    }

    /// Returns when all that was appended is on the disks of a quorum.
    pub fn commit(&mut self) -> Result<()> {
        let batch = self.buffer.first(std::mem::take(&mut self.filled));
        let mut unconfirmed = batch.len();
        if batch.is_empty() {
            return Ok(());
        }
        if let [prompt, lazy] = &mut self.followers[..] {
            prompt.write_all(batch)?;
            self.backlog.extend_from_slice(batch);
            if self.backlog.len() >= LAZY {
                lazy.write_all(&self.backlog)?;
                self.backlog.clear();
            }
        }
        self.write(unconfirmed)?;
        while let (Some(prompt), 1..) = (self.followers.first_mut(), unconfirmed) {
            let mut synced = [0; size_of::<usize>()];
            prompt.read_exact(&mut synced)?;
            unconfirmed -= usize::from_le_bytes(synced);
        }
        Ok(())
    }

    /// Stores what the leader sends until it hangs up; with `confirm`, answers each sync with
    /// its number of bytes.
    pub fn follow(mut self, mut leader: TcpStream, confirm: bool) -> Result<()> {
        while let size @ 1.. = leader.read(self.buffer.first(BATCH))? {
            self.write(size)?;
            if confirm {
                leader.write_all(&size.to_le_bytes())?;
            }
        }
        Ok(())
    }

    fn write(&mut self, size: usize) -> Result<()> {
        let size = size.next_multiple_of(PAGE);
        if self.offset + size > FILE {
            self.offset = 0;
        }
        self.file.write_all_at(self.buffer.first(size), self.offset as u64)?;
        self.offset += size;
        Ok(())
    }
}
