//! Appending: the tail page in memory, full pages to the tail block.

use super::super::{StoreError, span_error};
use super::blocks::{Block, Map, OpenSlot, PageContent};
use super::cache::Page;
use super::{FileStore, Tail};
use crate::block::buffer::RecordBuffer;
use crate::block::footer::{HAS_HEADERS, Slot};
use crate::block::page::{PAGE_HEADER, put_deletes};
use crate::index::core::Formula;
use crate::record::MessageView;
use bytes::{Bytes, BytesMut};
use std::sync::Arc;

/// Bytes of pages after which a block ends whatever the rule says: offsets have 32 bits,
/// and the last page has removals too. (Tests get there.)
const MAX_PAGES: u64 = if cfg!(test) { 48 << 10 } else { 3 << 30 };

impl FileStore {
    pub(super) fn append_record(
        &mut self,
        msg: &MessageView<'_>,
        record: &[u8],
        entry: Option<&Bytes>,
    ) -> Result<(), StoreError> {
        let seq = msg.seq;
        debug_assert!(seq > self.core.last_seq, "sequences only grow");
        // Everything that can fail comes before anything changes.
        if !self.core.subjects.get_mut().admits(self.core.first_seq, seq) {
            return Err(span_error());
        }
        self.make_room(seq, record.len())?;
        let before = self.core.subjects.get_mut().append(msg.subject, seq);
        let prev = match before.filter(|e| !e.last_stale) {
            Some(e) => {
                let delta = u32::try_from(seq - e.last).unwrap_or(0);
                self.link_forward(e.last, delta);
                delta
            }
            None => 0,
        };
        let bytes = Formula::File.of(msg);
        let Some(block) = self.blocks.back_mut() else { return Ok(()) };
        if let Map::Open(map) = &mut block.map {
            let at = self.tail.body_at + self.tail.buffer.get_mut().push_from(record, entry);
            let headers = if msg.headers.is_empty() { 0 } else { HAS_HEADERS };
            let rel = (seq - block.first) as u32;
            let slot = Slot { rel, at, len: record.len() as u32 | headers, prev };
            map.slots.push(OpenSlot { slot, next: 0 });
            block.last = seq;
            block.live += 1;
            block.live_bytes += bytes;
        }
        if self.core.msgs == 0 {
            self.first_ts.set((seq, msg.ts));
        }
        self.core.appended(seq, msg.ts, bytes);
        Ok(())
    }

    fn link_forward(&mut self, from: u64, delta: u32) {
        let Some(i) = self.block_index(from) else { return };
        let block = &mut self.blocks[i];
        if let Map::Open(map) = &mut block.map
            && let Some(at) = map.find((from - block.first) as u32)
        {
            map.slots[at].next = delta;
        }
    }

    /// Makes the tail able to take a record of `len` bytes for `seq`, and counts it.
    fn make_room(&mut self, seq: u64, len: usize) -> Result<(), StoreError> {
        let used = self.tail.buffer.get_mut().len();
        if used > 0 && used + len > self.options.page_size as usize {
            self.flush_page()?;
        }
        let (block_size, appended) =
            (u64::from(self.options.block_size), self.appended + len as u64);
        let cut = self.appended / block_size != appended / block_size;
        let goes_on = |b: &Block| match b.count() {
            // Where it begins depends on when a checkpoint came.
            0 => b.first == seq,
            _ => !cut && b.first >> 32 == seq >> 32,
        };
        if !(self.tail_takes(len) && self.blocks.back().is_some_and(goes_on)) {
            self.new_block(seq)?;
        }
        self.appended = appended;
        Ok(())
    }

    /// Whether the last block may be written, by `len` more bytes of records.
    pub(super) fn tail_takes(&mut self, len: usize) -> bool {
        let len = (self.tail.buffer.get_mut().len() + len) as u64;
        let pages = |b: &Block| u64::from(b.len.max(b.virt));
        !self.sealed_tail
            && self
                .blocks
                .back()
                .is_some_and(|b| matches!(b.map, Map::Open(_)) && pages(b) + len <= MAX_PAGES)
    }

    /// Ends the tail block and starts another one for `seq`.
    pub(super) fn new_block(&mut self, seq: u64) -> Result<(), StoreError> {
        if self.tail.buffer.get_mut().len() > 0 {
            self.flush_page()?;
        }
        let block = Block::new(&self.dir, seq, self.next_id);
        self.next_id += 1;
        self.sealed_tail = false;
        // An empty predecessor holds nothing but old news of removals.
        if let Some(last) = self.blocks.back()
            && last.live == 0
        {
            self.drop_block(self.blocks.len() - 1)?;
        }
        self.blocks.push_back(block);
        self.reset_tail();
        Ok(())
    }

    /// Points the (empty) tail buffer at the end of the last block.
    pub(super) fn reset_tail(&mut self) {
        if let Some(b) = self.blocks.back() {
            self.tail.body_at = b.virt + PAGE_HEADER as u32;
            self.tail.first_slot = b.count() as usize;
        }
    }

    /// Writes what is in the tail buffer, and which messages were removed since
    /// the last page, as one page. On error nothing has changed.
    pub(super) fn flush_page(&mut self) -> Result<(), StoreError> {
        let Some(block) = self.blocks.back_mut() else { return Ok(()) };
        self.new_files |= block.len == 0;
        let Map::Open(map) = &mut block.map else { return Ok(()) };
        let tail = self.tail.buffer.get_mut();
        let messages = tail.len();
        let count = map.slots.len() - self.tail.first_slot;
        let mut body = tail.slices();
        let mut removed = BytesMut::new();
        let floor = self.core.first_seq;
        self.removed.retain(|s| *s >= floor);
        if !self.removed.is_empty() {
            put_deletes(&mut removed, &mut self.removed);
            body.push(removed.freeze());
        }
        let content = PageContent {
            body,
            messages: messages as u32,
            count: count as u32,
            first_rel: map.slots.get(self.tail.first_slot).map(|s| s.slot.rel),
            last_seq: self.core.last_seq,
            last_ts: self.core.last_ts,
            floor,
        };
        let first = content.first_seq(block);
        block.write_page(&self.files, self.options.compress, content)?;

        self.removed.clear();
        self.floor_written = floor;
        self.last_written = self.core.last_seq;
        let (id, last) = (block.id, block.last);
        let Map::Open(map) = &block.map else { return Ok(()) };
        let room = if messages * 2 > self.options.page_size as usize { messages } else { 0 };
        let fresh = RecordBuffer::with_room(room, self.options.page_size as usize);
        let full = std::mem::replace(&mut self.tail, Tail::new(fresh));
        if count > 0 && self.cache.get_mut().wants_written(messages) {
            let entry = |s: &OpenSlot| {
                let seq = block.first + u64::from(s.slot.rel);
                ((seq - first) as u32, s.slot.at - full.body_at, s.slot.size() as u32)
            };
            self.cache.get_mut().put_page(Arc::new(Page {
                block_id: id,
                first_seq: first,
                last_seq: last,
                entries: map.slots[full.first_slot..].iter().map(entry).collect(),
                size: messages,
                parts: full.buffer.into_inner().into_parts(),
            }));
        }
        self.reset_tail();
        Ok(())
    }
}
