//! What damage costs: the messages it hit and nothing else. Whatever else tells
//! of them is asked, so that they can be found, counted and removed like others.

use super::super::{MAX_UNREADABLE, Removed, StoreError};
use super::FileStore;
use super::blocks::{Block, Map};
use super::open::OpenReport;
use super::rebuild;
use crate::index::core::{Core, Formula};
use crate::index::filter::Matcher;
use crate::record::read_frame_unchecked;
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Of these, so many are logged.
const MAX_LOGGED: usize = 16;
/// Neighbours asked for their time before a search goes to the next block.
const MAX_NEIGHBOURS: usize = 8;

/// Messages by what their subject says in the index.
type Ends = HashMap<u64, Box<[u8]>>;

/// What is known of damage in a store.
#[derive(Default)]
pub(super) struct Damage {
    unreadable: RefCell<BTreeSet<u64>>,
    /// Subjects that begin or end in a block: its id, and they by that message.
    ends: RefCell<(u64, Ends)>,
    logged: Cell<usize>,
    /// Messages that are counted under no subject, as nothing tells theirs.
    pub nameless: BTreeSet<u64>,
    /// A checkpoint failed to sync a block, so the system may have dropped pages of it.
    pub unsynced: Arc<AtomicBool>,
}

impl Damage {
    /// What to make of an error in reading `seq`. What a failed sync has dropped is no damage: the log
    /// has it, so nobody may pass over it or guess what it was.
    pub fn judge(&self, dir: &str, seq: u64, e: StoreError) -> StoreError {
        let e = e.of_message(seq);
        if e.is_damage() && self.unsynced.load(Relaxed) {
            let why = format!("message {seq} is gone since a sync failed; a restart recovers it");
            return StoreError::Io {
                what: "reading",
                path: dir.into(),
                source: std::io::Error::other(why),
            };
        }
        if e.is_damage() {
            self.note(dir, seq, &e);
        }
        e
    }

    /// Takes note that `seq` cannot be read.
    pub fn note(&self, dir: &str, seq: u64, e: &StoreError) {
        let mut known = self.unreadable.borrow_mut();
        if known.len() >= MAX_UNREADABLE || !known.insert(seq) || self.logged.get() >= MAX_LOGGED {
            return;
        }
        self.logged.set(self.logged.get() + 1);
        tracing::error!(
            "JetStream: {e} (stream in {dir}). Unless another server has it, it is \
             passed over; restore it from a backup or delete it"
        );
    }

    /// Takes note of one that was found to be lost with others, which the log names.
    pub fn add(&self, seq: u64) -> bool {
        let mut known = self.unreadable.borrow_mut();
        known.len() < MAX_UNREADABLE && {
            known.insert(seq);
            true
        }
    }

    /// Those that are still there.
    pub fn unreadable(&self, core: &Core) -> Vec<u64> {
        let mut known = self.unreadable.borrow_mut();
        known.retain(|seq| core.is_live(*seq));
        known.iter().copied().collect()
    }
}

impl FileStore {
    /// The subject of a damaged message, if anything else tells it.
    pub(super) fn subject_elsewhere(&self, seq: u64) -> Option<Vec<u8>> {
        let block = &self.blocks[self.block_index(seq)?];
        if let Map::Sealed(sealed) = &block.map
            && let Ok(table) = self.table(block, sealed)
        {
            let rel = seq - block.first;
            let mut found = None;
            let _ = table.for_each(|name, postings| {
                let at = postings.lower_bound(rel);
                if postings.get(at).is_some_and(|r| u64::from(r) == rel) {
                    found = Some(name.to_vec());
                }
            });
            return found;
        }
        let neighbours = [self.known_next(seq), self.known_prev(seq)];
        let known = neighbours.into_iter().flatten().find_map(|n| {
            let record = self.read_record(n).ok()?;
            read_frame_unchecked(&record).and_then(|r| r.message()).ok().map(|m| m.subject.to_vec())
        });
        known.or_else(|| self.subject_that_ends(block, seq))
    }

    /// The subject whose first or last message `seq` is, by the index.
    fn subject_that_ends(&self, block: &Block, seq: u64) -> Option<Vec<u8>> {
        let mut known = self.damage.ends.borrow_mut();
        if known.0 != block.id {
            let mut ends = Ends::new();
            let inside = block.first..=block.last;
            self.core.subjects.try_borrow().ok()?.for_each_match(&Matcher::All, |s, e| {
                if !e.first_stale && inside.contains(&e.first) {
                    ends.insert(e.first, s.into());
                }
                if !e.last_stale && inside.contains(&e.last) {
                    ends.insert(e.last, s.into());
                }
            });
            *known = (block.id, ends);
        }
        known.1.get(&seq).map(|s| s.to_vec())
    }

    /// Takes note of the messages of block `i` of which only the first `len` bytes of its
    /// file are left: nobody shall have to read them to hear of it.
    pub(super) fn note_cut(&self, i: usize, len: u64) {
        let block = &self.blocks[i];
        let mut from = block.first;
        while let Some(seq) = self.core.next_live(from).filter(|seq| *seq <= block.last) {
            if !block.has_within(seq, len) && !self.damage.add(seq) {
                return;
            }
            from = seq + 1;
        }
    }

    /// About the time of a damaged message: that of one soon after it, or before.
    pub(super) fn time_near(&self, seq: u64) -> Option<i64> {
        let mut at = seq;
        for block in self.blocks.range(self.block_index(seq)?..) {
            at = at.max(block.first);
            for _ in 0..MAX_NEIGHBOURS {
                let Some(next) = self.core.next_live(at + 1).filter(|s| *s <= block.last) else {
                    break;
                };
                if let Ok(record) = self.read_record(next)
                    && let Ok(m) = read_frame_unchecked(&record).and_then(|r| r.message())
                {
                    return Some(m.ts);
                }
                at = next;
            }
        }
        Some(self.core.last_ts)
    }

    /// Removes a message of which nothing tells the subject. It is neither the first
    /// nor the last of it, or the index would know.
    pub(super) fn remove_nameless(&mut self, seq: u64) -> Result<Removed, StoreError> {
        let bytes = self.remove_live(seq, b"")?;
        if !self.damage.nameless.remove(&seq) {
            self.recount()?;
        }
        Ok(Removed { seq, subject: Bytes::new(), bytes })
    }

    /// Counts all subjects anew after messages without one were removed. Others of that kind
    /// are counted under none from here on, so that they can go without another count.
    pub(super) fn recount(&mut self) -> Result<(), StoreError> {
        if self.tail.buffer.get_mut().len() > 0 {
            self.flush_page()?;
        }
        let nameless = rebuild::count_subjects(self, &mut OpenReport::default());
        self.damage.nameless = nameless.into_iter().collect();
        self.damage.ends.take();
        Ok(())
    }

    /// Visible bytes of a message whose place is lost, about.
    pub(super) fn bytes_about(&self, i: usize, seq: u64) -> Result<u64, StoreError> {
        let block = &self.blocks[i];
        match self.slot(block, seq) {
            Err(e) if e.is_damage() => Ok(block.live_bytes / block.live.max(1)),
            slot => slot.map(|s| Formula::File.of_len(s.size(), s.headers())),
        }
    }

    /// Finds the messages of block `i` in what is left of its file, `len` bytes
    /// without the footer that told where they are.
    pub(super) fn remap(
        &mut self,
        i: usize,
        len: u64,
        report: &mut OpenReport,
    ) -> Result<(), StoreError> {
        let Some(Block { first, id, .. }) = self.blocks.get(i) else { return Ok(()) };
        let Some(scanned) = rebuild::scan(self, *first, *id, len, report)? else { return Ok(()) };
        let (found, block) = (scanned.block, &mut self.blocks[i]);
        (block.len, block.virt, block.linear) = (found.len, found.virt, found.linear);
        (block.map, block.faulty, block.key) = (found.map, true, found.key);
        Ok(())
    }
}
