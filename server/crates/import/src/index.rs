//! `index.db`: what a stream held when the file was written, every two minutes and at a stop.
//! Limits remove messages without a tombstone, so only this file knows of those.
//!
//! ```text
//! file     body (sealed in an encrypted store) · hash 8
//! body     11 · version 1..=4 · messages · bytes · first · time · last · time
//!          · count · subject… · count · block… · last block · hash of its last record 8
//! subject  length · text · messages · first block · last block (up to v3: if messages > 1)
//! block    number · bytes · first · time · last · time · deleted · (v2) ttls · (v3) schedules
//!          · set, if deleted > 0
//! set      22 · 2 · pages u32 · members u32 · (first u64 · 32 × u64 · u16)…
//! ```
//!
//! Numbers without a width are varints.

use crate::Error;
use crate::cipher::{Seed, unseal};
use crate::directory::read_optional;
use crate::sequences::{Sequences, WORDS};
use bytes::Buf;
use gust_jetstream::snapshot::files::{hash, take, take_signed};
use std::collections::BTreeMap;
use std::path::Path;

#[derive(Default)]
pub(crate) struct Index {
    pub(crate) messages: u64,
    pub(crate) last_seq: u64,
    pub(crate) last_ts: i64,
    /// The last block and the hash of its last record: the index is current if they still are.
    pub(crate) end: (u64, [u8; 8]),
    /// First and last sequence of each block that has messages.
    spans: BTreeMap<u64, u64>,
    deleted: Sequences,
}

impl Index {
    /// `None`: there is no such file.
    pub(crate) fn read(
        path: &Path,
        stream: &str,
        seed: Option<&Seed>,
    ) -> Result<Option<Index>, Error> {
        let Some(mut body) = read_optional(path)? else { return Ok(None) };
        let sum = body.split_off(body.len().saturating_sub(8));
        if sum != hash(stream, &[&body]) {
            return Err(Error::damaged(path, "its hash does not match"));
        }
        let index = Index::parse(&mut unseal(seed, path, body)?.as_slice());
        index.map(Some).ok_or_else(|| Error::damaged(path, "it is not of nats-server 2.10 to 2.15"))
    }

    /// Whether the message of this sequence and time was deleted. The time tells a later
    /// message that got the sequence again, after a replica was reset.
    pub(crate) fn deletes(&self, seq: u64, ts: i64) -> bool {
        let is_known = seq <= self.last_seq && (ts <= self.last_ts || self.last_ts <= 0);
        is_known && !self.holds(seq)
    }

    pub(crate) fn holds(&self, seq: u64) -> bool {
        let span = self.spans.range(..=seq).next_back();
        span.is_some_and(|(_, last)| seq <= *last) && !self.deleted.contains(seq)
    }

    /// The sequences of the messages it lists.
    pub(crate) fn held(&self) -> impl Iterator<Item = u64> {
        let spanned = self.spans.iter().flat_map(|(first, last)| *first..=*last);
        spanned.filter(|seq| !self.deleted.contains(*seq))
    }

    fn parse(body: &mut &[u8]) -> Option<Index> {
        let &[11, version @ 1..=4] = body.split_off(..2)? else { return None };
        let [messages, _, _, _, last_seq] = numbers(body)?;
        let mut index =
            Index { messages, last_seq, last_ts: take_signed(body)?, ..Index::default() };
        for _ in 0..take(body)? {
            let len = usize::try_from(take(body)?).ok()?;
            body.split_off(..len)?;
            let [messages, _] = numbers(body)?;
            if messages > 1 || version >= 4 {
                take(body)?;
            }
        }
        for _ in 0..take(body)? {
            let [_, _, first, _, last, _, deleted] = numbers(body)?;
            for _ in 1..version.min(3) {
                take(body)?;
            }
            if first <= last {
                index.spans.insert(first, last);
            }
            if deleted > 0 {
                index.parse_set(body)?;
            }
        }
        index.end = (take(body)?, *body.first_chunk()?);
        Some(index)
    }

    fn parse_set(&mut self, body: &mut &[u8]) -> Option<()> {
        *body = body.strip_prefix(&[22, 2])?;
        let pages = body.split_off(..8)?.get_u32_le();
        for _ in 0..pages {
            let mut page = body.split_off(..8 + WORDS * 8 + 2)?;
            let first = page.get_u64_le();
            self.deleted.insert_page(first, std::array::from_fn(|_| page.get_u64_le()));
        }
        Some(())
    }
}

fn numbers<const N: usize>(body: &mut &[u8]) -> Option<[u64; N]> {
    let mut all = [0; N];
    for number in &mut all {
        *number = take(body)?;
    }
    Some(all)
}
