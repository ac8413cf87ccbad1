//! Compaction: full blocks that are mostly dead are copied together.
//!
//! As with a checkpoint the owner captures what is to be done, another thread
//! does it, and the owner puts the copy in its place. The old files go with a
//! later checkpoint.

use super::super::StoreError;
use super::blocks::{Block, Map, OpenMap, OpenSlot, PageContent};
use super::checkpoint::{BlockCapture, CapturedMap};
use super::files::Files;
use super::read::check_message;
use super::seal::{Records, damaged};
use super::{FileOptions, FileStore};
use crate::block::footer::{PageRef, SLOT, Section, Slot, Trailer, hash_record};
use crate::block::page::PAGE_HEADER;
use crate::disk::DiskFile;
use crate::index::deletes::Deletes;
use bytes::{Bytes, BytesMut};

/// What the owner remembers of a compaction that is under way.
pub(super) struct Compacting {
    /// Ids of the blocks that are copied, neighbours in order.
    sources: Vec<u64>,
    /// Messages that were to be erased meanwhile: the copy may have them.
    erased: Vec<u64>,
}

/// Blocks to be copied together; see the module documentation.
pub struct CompactionJob {
    files: Files,
    options: FileOptions,
    sources: Vec<BlockCapture>,
    /// Messages that are not copied: these, and all below `floor`.
    dead: Deletes,
    floor: u64,
    block: Block,
}

/// A copy, for [`FileStore::finish_compaction`].
pub struct CompactionDone {
    block: Block,
    /// Removals of messages in earlier blocks that only the old files record.
    removed: Vec<u64>,
}

impl Compacting {
    /// A message of block `id` is to be erased.
    pub fn erased(&mut self, id: u64, seq: u64) {
        if self.sources.contains(&id) {
            self.erased.push(seq);
        }
    }
}

impl FileStore {
    /// Whether a compaction is under way.
    pub fn is_compacting(&self) -> bool {
        self.compacting.is_some()
    }

    /// Begins to copy the first run of neighbours that is worth it; `None` if there
    /// is none or a compaction is under way. Whatever the job comes to must be told
    /// to [`FileStore::finish_compaction`].
    pub fn begin_compaction(&mut self) -> Result<Option<CompactionJob>, StoreError> {
        let run = match self.compacting {
            Some(_) => 0..0,
            None => self.sparse_run(),
        };
        let Some(first) = self.blocks.range(run.clone()).next().map(|b| b.first) else {
            return Ok(None);
        };
        let mut sources = Vec::with_capacity(run.len());
        for b in self.blocks.range(run) {
            if let Map::Sealed(sealed) = &b.map {
                let map = CapturedMap::Sealed(sealed.trailer);
                sources.push(BlockCapture::new(b, map, Some(self.files.get(b)?)));
            }
        }
        let mut block = Block::new(&self.dir, first, self.next_id);
        block.last = sources.last().map_or(first, |s| s.last);
        self.next_id += 1;
        let ids = sources.iter().map(|s| s.id).collect();
        self.compacting = Some(Compacting { sources: ids, erased: Vec::new() });
        Ok(Some(CompactionJob {
            files: Files::new(self.files.disk.clone(), self.files.owner),
            options: self.options,
            sources,
            dead: self.core.deletes.part(first, block.last),
            floor: self.core.first_seq,
            block,
        }))
    }

    /// Puts a copy in the place of its sources, or takes note that there is none;
    /// then the sources stay. Gives back why.
    pub fn finish_compaction(
        &mut self,
        done: Result<CompactionDone, StoreError>,
    ) -> Result<(), StoreError> {
        let Some(Compacting { sources, erased }) = self.compacting.take() else { return Ok(()) };
        let CompactionDone { mut block, removed } = match done {
            Ok(done) => done,
            Err(e) => {
                if matches!(e, StoreError::Damaged { .. }) {
                    let ours = |b: &&mut Block| sources.contains(&b.id);
                    self.blocks.iter_mut().filter(ours).for_each(|b| b.faulty = true);
                }
                return Err(e);
            }
        };
        let at = self.blocks.iter().position(|b| Some(&b.id) == sources.first()).unwrap_or(0);
        let there = self.blocks.iter().skip(at).map(|b| b.id).take(sources.len());
        if !there.eq(sources.iter().copied()) {
            // A source lost its last message meanwhile.
            self.discard(block);
            return Ok(());
        }
        for _ in 0..sources.len() {
            if let Some(old) = self.blocks.remove(at) {
                block.live += old.live;
                block.live_bytes += old.live_bytes;
                self.discard(old);
            }
        }
        self.erases.extend(erased.into_iter().map(|seq| (block.id, seq)));
        self.new_files = true;
        self.blocks.insert(at, block);
        let kept = removed.into_iter().filter(|s| *s >= self.core.first_seq);
        let kept: Vec<u64> = kept.filter(|s| self.block_index(*s).is_some()).collect();
        self.removed.extend(kept);
        Ok(())
    }

    /// Indexes of the first neighbours worth copying.
    fn sparse_run(&self) -> std::ops::Range<usize> {
        let sparse = |b: &Block| matches!(b.map, Map::Sealed(_)) && b.is_sparse();
        let end = self.blocks.len().saturating_sub(1);
        let Some(start) = (0..end).find(|i| sparse(&self.blocks[*i])) else { return 0..0 };
        let first = self.blocks[start].first;
        let mut bytes = 0;
        let worth = |(i, b): &(usize, &Block)| {
            bytes += b.live_bytes + b.live * 4;
            let fits = bytes <= u64::from(self.options.block_size) / 2;
            sparse(b) && (*i == 0 || fits) && u32::try_from(b.last - first).is_ok()
        };
        start..start + self.blocks.range(start..end).enumerate().take_while(worth).count()
    }
}

impl CompactionJob {
    /// Copies what is live. Reads and writes files; call it on a thread that may
    /// wait. After an error nothing is left of the copy.
    pub fn run(mut self) -> Result<CompactionDone, StoreError> {
        match self.copy() {
            Ok(removed) => Ok(CompactionDone { block: self.block, removed }),
            Err(e) => {
                let _ = self.files.disk.remove(&self.block.path);
                Err(e)
            }
        }
    }

    fn copy(&mut self) -> Result<Vec<u64>, StoreError> {
        let mut removed = Vec::new();
        let mut page = BytesMut::new();
        let encryption = self.files.disk.encryption().clone();
        for source in std::mem::take(&mut self.sources) {
            let (CapturedMap::Sealed(trailer), Some(file)) = (&source.map, &source.file) else {
                continue;
            };
            let bytes = section(&source, file.as_ref(), trailer, Section::Pages)?;
            let mut rest = &bytes[..];
            let pages: Vec<_> = std::iter::from_fn(|| PageRef::decode(&mut rest)).collect();
            let slots = section(&source, file.as_ref(), trailer, Section::Slots)?;
            let mut records = Records::new(&source, file.as_ref(), &encryption, &pages);
            records.removed = Some(Vec::new());
            // Not known where a removed message is damaged, which harms nobody.
            let mut hash = Some(0);
            for slot in slots.chunks_exact(SLOT).filter_map(Slot::decode) {
                let seq = source.first + u64::from(slot.rel);
                let record = records.get(&slot)?;
                let checked = check_message(record, seq);
                hash = hash
                    .zip(checked.as_ref().ok())
                    .map(|(h, m)| hash_record(h, seq, m.ts, slot.size()));
                if seq >= self.floor && !self.dead.contains(seq) {
                    checked.map_err(|why| damaged(&source, u64::from(slot.at), why))?;
                    self.take(seq, &slot, record, &mut page)?;
                }
            }
            while records.next_page()? {}
            if let Some(why) = trailer.contradicts(hash) {
                return Err(damaged(&source, u64::from(trailer.start), why.into()));
            }
            removed.extend(records.removed.into_iter().flatten());
        }
        self.write(&mut page)?;
        if let Map::Open(map) = &self.block.map {
            self.block.copied = Some(map.slots.len() as u64);
        }
        Ok(removed)
    }

    fn take(
        &mut self,
        seq: u64,
        source: &Slot,
        record: &[u8],
        page: &mut BytesMut,
    ) -> Result<(), StoreError> {
        if !page.is_empty() && page.len() + record.len() > self.options.page_size as usize {
            self.write(page)?;
        }
        if let Map::Open(map) = &mut self.block.map {
            let rel = (seq - self.block.first) as u32;
            let at = self.block.virt + PAGE_HEADER as u32 + page.len() as u32;
            map.slots.push(OpenSlot { slot: Slot { rel, at, ..*source }, next: 0 });
        }
        page.extend_from_slice(record);
        Ok(())
    }

    fn write(&mut self, page: &mut BytesMut) -> Result<(), StoreError> {
        let Map::Open(OpenMap { slots, pages }) = &self.block.map else { return Ok(()) };
        let written: u32 = pages.iter().map(|p| p.count).sum();
        let first = slots.get(written as usize).map(|s| s.slot.rel);
        if first.is_none() {
            return Ok(());
        }
        let content = PageContent {
            messages: page.len() as u32,
            count: slots.len() as u32 - written,
            first_rel: first,
            body: vec![Bytes::copy_from_slice(page)],
            // Says nothing about the end of the stream.
            last_seq: 0,
            last_ts: 0,
            floor: 0,
        };
        page.clear();
        self.block.write_page(&self.files, self.options.compress, content)?;
        // A copy that finds no room is given up, not kept in memory.
        self.block.write_held(&self.files)
    }
}

impl std::fmt::Debug for CompactionJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CompactionJob").field("to", &self.block.path).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for CompactionDone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CompactionDone").field("to", &self.block.path).finish_non_exhaustive()
    }
}

/// Reads and checks a section of a block's footer.
pub(super) fn section(
    block: &BlockCapture,
    file: &dyn DiskFile,
    trailer: &Trailer,
    which: Section,
) -> Result<Vec<u8>, StoreError> {
    let (at, len, crc) = trailer.section(which);
    let mut buf = vec![0; len];
    file.read_exact_at(&mut buf, at).map_err(super::checkpoint::io("reading", &block.path))?;
    if crc32fast::hash(&buf) != crc {
        return Err(damaged(block, at, "checksum does not match".into()));
    }
    Ok(buf)
}
