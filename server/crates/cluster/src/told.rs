//! What the other servers are told of an account's interest ([`Told`]), and what one of
//! them told ([`Heard`]).
//!
//! Subscriptions of one subject and queue are announced together: plain ones when the
//! first comes and the last goes, those of a queue group with their number at each change.

use crate::frame::{MAX_NAME, Phase};
use foldhash::fast::FixedState;
use gust_interest::Announced;
use hashbrown::HashMap;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Subscriptions of an account that others are to know of, counted, and who is told.
/// `L` is a way to one of them.
///
/// Memory is proportional to the subscriptions there are, each of which takes more.
#[derive(Debug)]
pub struct Told<L> {
    counts: BTreeMap<Key, i64>,
    listeners: Vec<(u64, L)>,
}

impl<L> Default for Told<L> {
    fn default() -> Self {
        Told { counts: BTreeMap::new(), listeners: Vec::new() }
    }
}

impl<L> Told<L> {
    /// Counts a subscription that came (`by` 1) or went (-1). `Some`: everybody is to be
    /// told that weight. Two threads may tell of one subscription in the wrong order; the
    /// last of both calls then finds the balance right.
    pub fn count(&mut self, subject: &[u8], queue: &[u8], by: i64) -> Option<u32> {
        // Nobody would understand it: it is served here only.
        if subject.len() > MAX_NAME || queue.len() > MAX_NAME {
            return None;
        }
        let key = Key::new(subject, queue);
        let before = self.counts.get(&key).copied().unwrap_or(0);
        let now = before + by;
        if now == 0 {
            self.counts.remove(&key);
        } else {
            self.counts.insert(key, now);
        }
        let (before, now) = (weight(before, queue), weight(now, queue));
        (before != now).then_some(now)
    }

    /// Adds somebody who is to be told of all changes from now on, and of what there is
    /// already by [`Told::some`].
    pub fn join(&mut self, server: u64, listener: L) {
        self.listeners.push((server, listener));
    }

    /// That server is gone.
    pub fn leave(&mut self, server: u64) {
        self.listeners.retain(|(known, _)| *known != server);
    }

    /// Everybody who is told.
    pub fn listeners(&self) -> impl Iterator<Item = &L> {
        self.listeners.iter().map(|(_, listener)| listener)
    }

    /// Up to `most` entries behind the place `after`, which moves on. Empty at the end.
    /// Changes may come between two calls: as long as those are told too, and in order,
    /// the listener ends up with the truth.
    pub fn some(&self, after: &mut Place, most: usize) -> Vec<Announced<'_>> {
        let from = after.0.take().map_or(Bound::Unbounded, Bound::Excluded);
        let some: Vec<_> = self.counts.range((from, Bound::Unbounded)).take(most).collect();
        after.0 = some.last().map(|(key, _)| (*key).clone());
        let entries = some.into_iter().map(|(key, count)| {
            let (subject, queue) = key.parts();
            Announced { subject, queue, weight: weight(*count, queue) }
        });
        entries.filter(|one| one.weight > 0).collect()
    }

    /// Entries there are.
    pub fn len(&self) -> usize {
        self.counts.len()
    }

    /// Whether there is nothing to tell.
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }
}

/// How far somebody has been told of all there is.
#[derive(Debug, Default)]
pub struct Place(Option<Key>);

impl Place {
    /// Whether nothing is left behind it.
    pub fn is_end(&self) -> bool {
        self.0.is_none()
    }
}

/// What stands for the queue of interest behind a leafnode: the queue, which may be empty, a blank
/// and the cluster there. So it is counted and told apart from the cluster's own.
pub fn leaf_queue(queue: &[u8], origin: &str) -> Vec<u8> {
    [queue, b" ", origin.as_bytes()].concat()
}

/// Queue and origin, if [`leaf_queue`] made this.
pub fn split_leaf_queue(queue: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut parts = queue.splitn(2, |b| *b == b' ');
    parts.next().zip(parts.next())
}

fn weight(count: i64, queue: &[u8]) -> u32 {
    let most = if queue.is_empty() { 1 } else { i64::from(u32::MAX) };
    count.clamp(0, most) as u32
}

/// A subject and a queue, with a blank between them, which no subject has.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Key(Box<[u8]>);

impl Key {
    fn new(subject: &[u8], queue: &[u8]) -> Self {
        let mut key = Vec::with_capacity(subject.len() + 1 + queue.len());
        key.extend_from_slice(subject);
        key.push(b' ');
        key.extend_from_slice(queue);
        Key(key.into())
    }

    fn parts(&self) -> (&[u8], &[u8]) {
        let at = self.0.iter().position(|b| *b == b' ').unwrap_or(self.0.len());
        let (subject, queue) = self.0.split_at(at);
        (subject, queue.get(1..).unwrap_or_default())
    }
}

/// What one server told of one account: to be forgotten when it is gone.
#[derive(Debug)]
pub struct Heard {
    entries: HashMap<Key, Entry, FixedState>,
    round: u32,
}

#[derive(Debug, Clone, Copy)]
struct Entry {
    weight: u32,
    /// Of the last time it was told.
    round: u32,
}

impl Heard {
    /// Nothing yet; for `seed` see [`gust_interest::Sublist::new`].
    pub fn new(seed: u64) -> Self {
        Heard { entries: HashMap::with_hasher(FixedState::with_seed(seed)), round: 0 }
    }

    /// Notes one entry.
    pub fn note(&mut self, one: &Announced<'_>) {
        let key = Key::new(one.subject, one.queue);
        if one.weight == 0 {
            self.entries.remove(&key);
        } else {
            self.entries.insert(key, Entry { weight: one.weight, round: self.round });
        }
    }

    /// A phase began or ended. Returns what is gone because it was not told again.
    pub fn phase(&mut self, phase: Phase) -> Forgotten {
        match phase {
            Phase::Change => Forgotten(Vec::new()),
            Phase::Begin => {
                self.round = self.round.wrapping_add(1);
                Forgotten(Vec::new())
            }
            Phase::End => {
                let round = self.round;
                let gone = self.entries.extract_if(|_, entry| entry.round != round);
                Forgotten(gone.map(|(key, _)| key).collect())
            }
        }
    }

    /// The server is gone, with everything it told.
    pub fn forget(&mut self) -> Forgotten {
        Forgotten(self.entries.drain().map(|(key, _)| key).collect())
    }

    /// Its entries now.
    pub fn entries(&self) -> impl Iterator<Item = Announced<'_>> {
        self.entries.iter().map(|(key, entry)| {
            let (subject, queue) = key.parts();
            Announced { subject, queue, weight: entry.weight }
        })
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether nothing is known.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

/// Entries that are no longer true.
#[derive(Debug)]
pub struct Forgotten(Vec<Key>);

impl Forgotten {
    /// The entries, each with weight 0, in pieces of at most `most`.
    pub fn pieces(&self, most: usize) -> impl Iterator<Item = impl Iterator<Item = Announced<'_>>> {
        self.0.chunks(most).map(|piece| {
            piece.iter().map(|key| {
                let (subject, queue) = key.parts();
                Announced { subject, queue, weight: 0 }
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn one<'a>(subject: &'a str, queue: &'a str, weight: u32) -> Announced<'a> {
        Announced { subject: subject.as_bytes(), queue: queue.as_bytes(), weight }
    }

    #[test]
    fn plain_ones_are_told_once_and_members_are_counted() {
        let mut told = Told::<()>::default();
        let mut count =
            |subject: &str, queue: &str, by| told.count(subject.as_bytes(), queue.as_bytes(), by);
        assert_eq!([count("a", "", 1), count("a", "", 1)], [Some(1), None]);
        assert_eq!([count("a", "q", 1), count("a", "q", 1)], [Some(1), Some(2)]);
        assert_eq!([count("a", "q", -1), count("a", "q", -1)], [Some(1), Some(0)]);
        assert_eq!([count("a", "", -1), count("a", "", -1)], [None, Some(0)]);
        assert_eq!([count("b", "", -1), count("b", "", 1)], [None, None], "in the wrong order");
        assert!(told.is_empty());
    }

    #[test]
    fn what_is_not_told_again_is_gone() {
        let mut heard = Heard::new(1);
        for subject in ["a", "b", "c"] {
            heard.note(&one(subject, "", 1));
        }
        assert!(heard.phase(Phase::Begin).0.is_empty());
        heard.note(&one("b", "", 1));
        heard.note(&one("d", "q", 4));
        let gone = heard.phase(Phase::End);
        let mut gone: Vec<_> = gone.pieces(1).flatten().collect();
        gone.sort_by_key(|one| one.subject);
        assert_eq!(gone, [one("a", "", 0), one("c", "", 0)]);
        assert_eq!(heard.len(), 2);
        assert_eq!(heard.forget().pieces(9).flatten().count(), 2);
        assert!(heard.is_empty());
    }

    proptest! {
        /// Telling in slices while things change: who listens knows the truth at the end.
        #[test]
        fn a_listener_ends_up_with_the_truth(
            changes in prop::collection::vec(("[ab]{1,2}", "|q", any::<bool>()), 0..80),
            joins_at in 0usize..40,
            most in 1usize..4,
        ) {
            let mut told = Told::<()>::default();
            let mut heard = Heard::new(1);
            let mut place = None;
            let mut there = BTreeMap::new();
            for (n, (subject, queue, came)) in changes.iter().enumerate() {
                if n == joins_at {
                    place = Some(Place::default());
                }
                let count = there.entry((subject.clone(), queue.clone())).or_insert(0u32);
                if *came || *count > 0 {
                    let by = if *came { 1 } else { -1 };
                    *count = count.saturating_add_signed(by);
                    let told = told.count(subject.as_bytes(), queue.as_bytes(), by.into());
                    if let (Some(weight), true) = (told, n >= joins_at) {
                        heard.note(&one(subject, queue, weight));
                    }
                }
                if let Some(at) = &mut place {
                    told.some(at, most).iter().for_each(|one| heard.note(one));
                    if at.is_end() {
                        place = None;
                    }
                }
            }
            while let Some(at) = &mut place {
                told.some(at, most).iter().for_each(|one| heard.note(one));
                if at.is_end() {
                    place = None;
                }
            }
            if changes.len() > joins_at {
                let mut want: Vec<_> = there.iter().filter(|(_, n)| **n > 0).collect();
                want.sort();
                let mut got: Vec<_> = heard.entries().collect();
                got.sort_by_key(|one| (one.subject, one.queue));
                prop_assert_eq!(got.len(), want.len());
                for (got, ((subject, queue), n)) in got.iter().zip(want) {
                    let weight = if queue.is_empty() { 1 } else { *n };
                    prop_assert_eq!(got, &one(subject, queue, weight));
                }
            }
        }
    }
}
