//! A set of sequences at a bit each.

use std::collections::BTreeMap;

/// Words of a page, as in the sets of `index.db`.
pub(crate) const WORDS: usize = 32;
const PAGE: u64 = WORDS as u64 * 64;

/// Pages by their first sequence; none is empty.
#[derive(Default)]
pub(crate) struct Sequences(BTreeMap<u64, [u64; WORDS]>);

impl Sequences {
    pub(crate) fn insert(&mut self, seq: u64) {
        let (page, word, bit) = locate(seq);
        self.0.entry(page).or_default()[word] |= bit;
    }

    /// Adds the sequences of the page that begins at `first`.
    pub(crate) fn insert_page(&mut self, first: u64, words: [u64; WORDS]) {
        if words != [0; WORDS] {
            let page = self.0.entry(locate(first).0).or_default();
            page.iter_mut().zip(words).for_each(|(word, more)| *word |= more);
        }
    }

    pub(crate) fn remove(&mut self, seq: u64) {
        let (page, word, bit) = locate(seq);
        if let Some(words) = self.0.get_mut(&page) {
            words[word] &= !bit;
            if *words == [0; WORDS] {
                self.0.remove(&page);
            }
        }
    }

    pub(crate) fn contains(&self, seq: u64) -> bool {
        let (page, word, bit) = locate(seq);
        self.0.get(&page).is_some_and(|words| words[word] & bit != 0)
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.values().flatten().map(|word| u64::from(word.count_ones())).sum()
    }

    /// The lowest member that is not below `from`.
    pub(crate) fn next(&self, from: u64) -> Option<u64> {
        let pages = self.0.range(locate(from).0..);
        pages
            .flat_map(|(page, _)| from.max(*page)..=page + (PAGE - 1))
            .find(|seq| self.contains(*seq))
    }
}

fn locate(seq: u64) -> (u64, usize, u64) {
    (seq - seq % PAGE, (seq % PAGE / 64) as usize, 1 << (seq % 64))
}
