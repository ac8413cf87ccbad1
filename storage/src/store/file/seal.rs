//! Sealing a full block: its footer is built from what the file holds.

use super::super::StoreError;
use super::checkpoint::{BlockCapture, CapturedMap, io};
use super::read::check_message;
use crate::block::footer::{PageRef, Slot, Trailer, build, hash_record};
use crate::block::page::{PAGE_HEADER, decode_body, read_deletes};
use crate::disk::DiskFile;
use crate::encryption::{Encryption, Place};
use crate::record::{read_frame, read_frame_unchecked};
use bytes::Bytes;

/// Appends the footer to the file of `block`, without syncing.
pub(super) fn seal(
    block: &mut BlockCapture,
    encryption: &Encryption,
) -> Result<Trailer, StoreError> {
    let (CapturedMap::Open(map), Some(file)) = (&block.map, &block.file) else {
        return Err(damaged(block, 0, "is sealed already".into()));
    };
    let mut records = Records::new(block, file.as_ref(), encryption, &map.pages);
    // The subjects back to back, and where each one ends.
    let mut subjects: Vec<u8> = Vec::new();
    let mut ends: Vec<(usize, u32)> = Vec::with_capacity(map.slots.len());
    let mut slots: Vec<Slot> = Vec::with_capacity(map.slots.len());
    let mut hash = 0;
    for s in &map.slots {
        let slot = s.slot;
        let seq = block.first + u64::from(slot.rel);
        let record = records.get(&slot)?;
        if let Err(e) = check_message(record, seq)
            // A power cut may have torn its erasure, which spares the subject.
            && block.dead.binary_search(&seq).is_err()
        {
            return Err(damaged(block, u64::from(slot.at), e));
        }
        let message = read_frame_unchecked(record).and_then(|f| f.message());
        let message = message.map_err(|_| lost(block, &slot))?;
        hash = hash_record(hash, seq, message.ts, slot.size());
        subjects.extend_from_slice(message.subject);
        ends.push((subjects.len(), slot.rel));
        slots.push(slot);
    }
    while records.next_page()? {}
    let mut start = 0;
    let names = ends.iter().map(|(end, rel)| {
        let name = subjects.get(start..*end).unwrap_or_default();
        start = *end;
        (name, *rel)
    });
    let names = names.collect();
    let trailer = Trailer {
        file_id: block.id,
        first: block.first,
        last: block.last,
        start: block.len,
        count: 0,
        subjects: 0,
        sections: [(0, 0); 4],
        encrypted: encryption.is_on(),
        hash: Some(hash),
    };
    let (footer, trailer) = build(trailer, encryption, &map.pages, &slots, names);
    let at = u64::from(block.len);
    file.write_all_at(&footer, at).map_err(io("writing footer of", &block.path))?;
    // A former life of the file may have been longer.
    file.set_len(at + footer.len() as u64).map_err(io("writing footer of", &block.path))?;
    block.map = CapturedMap::Sealed(trailer);
    Ok(trailer)
}

/// Reads the records of a block from its first to its last one, with one page at a
/// time in one buffer: a block is too large to hold.
pub(super) struct Records<'a> {
    block: &'a BlockCapture,
    file: &'a dyn DiskFile,
    encryption: &'a Encryption,
    pages: &'a [PageRef],
    body: Body,
    /// Pages that were in the buffer, the one that is in it included.
    loaded: usize,
    /// If wanted: messages of earlier blocks that the pages say were removed.
    pub removed: Option<Vec<u64>>,
}

impl<'a> Records<'a> {
    pub fn new(
        block: &'a BlockCapture,
        file: &'a dyn DiskFile,
        encryption: &'a Encryption,
        pages: &'a [PageRef],
    ) -> Self {
        let body = Body::default();
        Records { block, file, encryption, pages, body, loaded: 0, removed: None }
    }

    /// The record of a slot, which is not before that of the last call.
    pub fn get(&mut self, slot: &Slot) -> Result<&[u8], StoreError> {
        while self.loaded == 0 || self.pages.get(self.loaded).is_some_and(|p| p.body_at <= slot.at)
        {
            if !self.next_page()? {
                return Err(lost(self.block, slot));
            }
        }
        let from = self.pages.get(self.loaded - 1).and_then(|p| slot.at.checked_sub(p.body_at));
        let from = from.ok_or_else(|| lost(self.block, slot))? as usize;
        let record = self.body.bytes().get(from..from + slot.size());
        record.ok_or_else(|| lost(self.block, slot))
    }

    /// Reads and checks the next page; false if there is none.
    pub fn next_page(&mut self) -> Result<bool, StoreError> {
        let Some(page) = self.pages.get(self.loaded) else { return Ok(false) };
        self.body.load(self.block, self.file, self.encryption, page)?;
        self.loaded += 1;
        if let Some(removed) = &mut self.removed
            && page.messages < page.raw
            && let Some(frame) = self.body.bytes().get(page.messages as usize..)
            && let Ok(frame) = read_frame(frame)
        {
            let seqs = read_deletes(&frame).unwrap_or_default();
            removed.extend(seqs.into_iter().filter(|s| *s < self.block.first));
        }
        Ok(true)
    }
}

fn lost(block: &BlockCapture, slot: &Slot) -> StoreError {
    let seq = block.first + u64::from(slot.rel);
    damaged(block, u64::from(slot.at), format!("message {seq} is not there"))
}

/// The body of one page.
#[derive(Default)]
struct Body {
    stored: Vec<u8>,
    len: usize,
    decoded: Option<Bytes>,
}

impl Body {
    fn load(
        &mut self,
        block: &BlockCapture,
        file: &dyn DiskFile,
        encryption: &Encryption,
        page: &PageRef,
    ) -> Result<(), StoreError> {
        let at = u64::from(page.file_at) + PAGE_HEADER as u64;
        self.len = page.stored as usize;
        if self.stored.len() < self.len {
            self.stored.resize(self.len, 0);
        }
        let stored = &mut self.stored[..self.len];
        file.read_exact_at(stored, at).map_err(|e| match e.kind() {
            std::io::ErrorKind::UnexpectedEof => {
                damaged(block, at, "file is shorter than it was".into())
            }
            _ => io("reading block", &block.path)(e),
        })?;
        self.decoded = None;
        if page.flags != 0 {
            if crc32fast::hash(stored) != page.body_crc {
                return Err(damaged(block, at, "checksum does not match".into()));
            }
            let place = Place::Page(block.id, page.file_at);
            let (stored, raw) = (stored.to_vec(), page.raw as usize);
            let body = decode_body(encryption, place, page.flags, stored, raw);
            self.decoded = Some(body.map_err(|e| damaged(block, at, e.to_string()))?);
        } else if page.raw != page.stored {
            return Err(damaged(block, at, "page cannot be decoded".into()));
        }
        Ok(())
    }

    fn bytes(&self) -> &[u8] {
        match &self.decoded {
            Some(body) => body,
            None => &self.stored[..self.len],
        }
    }
}

pub(super) fn damaged(block: &BlockCapture, offset: u64, why: String) -> StoreError {
    StoreError::damaged(&block.path, offset, why)
}
