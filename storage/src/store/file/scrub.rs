//! Scrubbing: reading a block that nobody asked for, to find damage while there are other copies.
//!
//! As with a compaction the owner captures what is to be read, another thread reads it, and the
//! owner takes note: what cannot be read is [unreadable](crate::store::StreamStore::unreadable).

use super::super::StoreError;
use super::FileStore;
use super::blocks::Map;
use super::checkpoint::{BlockCapture, CapturedMap};
use super::compact::section;
use super::read::check_message;
use super::seal::{Records, damaged};
use crate::block::footer::{PageRef, SLOT, Section, Slot};
use crate::disk::{Disk, OpenMode, lacks_handles};
use std::sync::Arc;

/// A block to be read; see the module documentation.
pub struct ScrubJob {
    disk: Arc<dyn Disk>,
    block: BlockCapture,
}

/// What was found, for [`FileStore::finish_scrub`].
#[derive(Debug)]
pub struct ScrubDone {
    id: u64,
    /// First and last sequence of each run that cannot be read, and why the first cannot.
    lost: Vec<(u64, u64)>,
    why: Option<StoreError>,
}

impl FileStore {
    /// Begins with the first block that has sequences from `from` on; `None`: there is none.
    pub fn begin_scrub(&self, from: u64) -> Option<ScrubJob> {
        let mut blocks = self.blocks.iter().filter(|b| b.live > 0 && b.len > 0 && b.is_written());
        let block = blocks.find(|b| b.last >= from)?;
        let map = match &block.map {
            Map::Open(map) => CapturedMap::Open(map.clone()),
            Map::Sealed(sealed) => CapturedMap::Sealed(sealed.trailer),
        };
        Some(ScrubJob { disk: self.files.disk.clone(), block: BlockCapture::new(block, map, None) })
    }

    /// Takes note of damage, as far as the block and its messages are still there.
    pub fn finish_scrub(&self, done: ScrubDone) {
        let is_there = self.blocks.iter().any(|b| b.id == done.id);
        let mut why = done.why;
        for (mut from, last) in done.lost.into_iter().filter(|_| is_there) {
            while let Some(seq) = self.core.next_live(from).filter(|seq| *seq <= last) {
                match why.take() {
                    Some(why) => self.damage.note(&self.dir, seq, &why),
                    None if self.damage.add(seq) => {}
                    None => return,
                }
                from = seq + 1;
            }
        }
    }
}

impl ScrubDone {
    fn lose(&mut self, first: u64, last: u64, why: StoreError) {
        self.why.get_or_insert(why);
        match self.lost.last_mut() {
            Some((_, end)) if *end + 1 == first => *end = last,
            _ => self.lost.push((first, last)),
        }
    }
}

impl ScrubJob {
    /// The last sequence of its block, and the bytes of its pages.
    pub fn extent(&self) -> (u64, u64) {
        (self.block.last, u64::from(self.block.len))
    }

    /// Reads and checks all messages, and what leads to them. Call it on a thread that may wait.
    pub fn run(self) -> ScrubDone {
        let mut done = ScrubDone { id: self.block.id, lost: Vec::new(), why: None };
        if let Err(e) = self.check(&mut done) {
            done.lose(self.block.first, self.block.last, e);
        }
        done
    }

    fn check(&self, done: &mut ScrubDone) -> Result<(), StoreError> {
        let block = &self.block;
        let file = match self.disk.open(&block.path, OpenMode::Read) {
            Err(e) if lacks_handles(&e) => return Ok(()),
            file => file.map_err(|e| damaged(block, 0, e.to_string()))?,
        };
        let (pages, slots): (Vec<PageRef>, Vec<Slot>) = match &block.map {
            CapturedMap::Open(map) => {
                (map.pages.clone(), map.slots.iter().map(|s| s.slot).collect())
            }
            CapturedMap::Sealed(trailer) => {
                let read = |which| section(block, &*file, trailer, which);
                read(Section::Subjects).and_then(|_| read(Section::Postings))?;
                let mut pages = &read(Section::Pages)?[..];
                let pages = std::iter::from_fn(|| PageRef::decode(&mut pages)).collect();
                (pages, read(Section::Slots)?.chunks_exact(SLOT).filter_map(Slot::decode).collect())
            }
        };
        let seq = |slot: &Slot| block.first + u64::from(slot.rel);
        for page in &pages {
            let before = |at: u32| slots.partition_point(|slot| slot.at < at);
            let slots = &slots[before(page.body_at)..before(page.body_at.saturating_add(page.raw))];
            let page = std::slice::from_ref(page);
            let mut records = Records::new(block, &*file, self.disk.encryption(), page);
            for slot in slots {
                match records.get(slot).map(|record| check_message(record, seq(slot))) {
                    Ok(Ok(_)) => {}
                    Ok(Err(why)) => {
                        done.lose(seq(slot), seq(slot), damaged(block, u64::from(slot.at), why))
                    }
                    Err(e) => {
                        done.lose(seq(slot), slots.last().map_or(0, seq), e);
                        break;
                    }
                }
            }
        }
        Ok(())
    }
}
