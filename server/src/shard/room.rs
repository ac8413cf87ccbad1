//! How much is read at once from a publisher that always has more.
//!
//! Everybody else on the shard waits for what is done with one read. Its bytes say
//! little about that: with many receivers a small one takes long, and without any a
//! large one does not. So the room for the next read follows from the work of the last,
//! and from whether anybody is there who waits ([`Pace`]).

use crate::stats::LocalStats;
use std::cell::Cell;

/// Work that one read is to cause, in the units of [`work`]. With 350 the slowest of a
/// hundred requests beside a publisher that never pauses took up to 1.9 times as long as
/// with reads of 4 KiB, the median one less long; with 500 it was 2.2 times
/// (benches/RESULTS.md).
const BUDGET: u64 = 350;
/// The same while there is only bulk traffic: fewer system calls for it, and about a third of
/// a millisecond more for the first request that comes.
const BULK_BUDGET: u64 = 8 * BUDGET;
/// So many large reads in a row show that there is only bulk traffic.
const BULK_AFTER: u32 = 128;
/// Bytes that are always read,
const LEAST: u32 = 4 * 1024;
/// read while nothing is known,
const FIRST: u32 = 16 * 1024;
/// and read at most: larger buffers leave the L2 cache.
const MOST: u32 = 128 * 1024;

/// How much work a shard takes from one connection at a time.
#[derive(Debug, Default)]
pub struct Pace {
    /// Large reads since the last small one.
    large: Cell<u32>,
}

impl Pace {
    /// A connection brought this many bytes and has `more`, or not. Who sends few and pauses
    /// probably waits for an answer.
    pub fn read(&self, bytes: usize, more: bool) {
        let is_small = !more && bytes < FIRST as usize;
        self.large.set(if is_small { 0 } else { self.large.get().saturating_add(1) });
    }

    /// The [`work`] that one read is to cause.
    pub fn budget(&self) -> u64 {
        if self.large.get() < BULK_AFTER { BUDGET } else { BULK_BUDGET }
    }

    /// After this much the rest of a read waits for the next turn.
    pub fn enough(&self) -> u64 {
        2 * self.budget()
    }
}

/// Room for the next read of a connection, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Room(u32);

impl Default for Room {
    fn default() -> Self {
        Self(FIRST)
    }
}

impl Room {
    /// The bytes.
    pub fn bytes(self) -> usize {
        self.0 as usize
    }

    /// Learns from a read of this many bytes what they cost.
    pub fn learn(&mut self, bytes: usize, work: u64, budget: u64) {
        // A few operations say little about the next ones.
        if bytes < LEAST as usize {
            return;
        }
        let fits = (bytes as u64).saturating_mul(budget) / work.max(1);
        let most = self.0.saturating_mul(2).clamp(LEAST, MOST);
        self.0 = u32::try_from(fits).unwrap_or(MOST).clamp(LEAST, most);
    }
}

/// A subscription that comes or goes, in messages in: all who send there are affected.
const CONTROL: u64 = 4;

/// Work a shard has done since its last turn. A message out costs about as much as two
/// in, a quarter of that in a run, and a message in as much as copying a KiB.
pub fn work(stats: &LocalStats) -> u64 {
    let bytes = stats.in_bytes.get() + stats.out_bytes.get();
    let routed = stats.in_route_bytes.get() + stats.out_route_bytes.get();
    let came = stats.in_msgs.get() + stats.in_route_msgs.get();
    let went = stats.out_msgs.get() + stats.out_route_msgs.get();
    let saved = stats.out_run_msgs.get() * 3 / 2;
    came + 2 * went - saved + (bytes + routed) / 1024 + CONTROL * stats.control.get()
}

/// How many messages of `size` bytes, with so many `copies` each, are that much [`work`].
pub fn messages_in(work: u64, copies: usize, size: usize) -> usize {
    work as usize / (1 + 2 * copies + (1 + copies) * size / 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Where the room ends up if each KiB causes this much work.
    fn settled(work_per_kib: u64) -> u32 {
        let mut room = Room::default();
        for _ in 0..10 {
            room.learn(room.bytes(), room.bytes() as u64 * work_per_kib / 1024, BUDGET);
        }
        room.0
    }

    #[test]
    fn the_room_follows_from_the_work() {
        assert_eq!(settled(0), MOST);
        assert_eq!(settled(1), MOST);
        assert_eq!(settled(20), 17_920);
        assert_eq!(settled(1_000_000), LEAST);
    }

    #[test]
    fn one_small_read_ends_the_long_turns_of_bulk_traffic() {
        let pace = Pace::default();
        (0..BULK_AFTER).for_each(|_| pace.read(LEAST as usize, true));
        assert_eq!(pace.budget(), BULK_BUDGET);
        pace.read(100, false);
        (1..BULK_AFTER).for_each(|_| pace.read(MOST as usize, false));
        assert_eq!(pace.budget(), BUDGET);
    }

    #[test]
    fn subscriptions_are_work() {
        let stats = LocalStats::default();
        let before = work(&stats);
        crate::stats::add(&stats.control, BUDGET / CONTROL);
        assert!(work(&stats) - before >= BUDGET - CONTROL);
    }

    #[test]
    fn it_grows_in_steps_and_ignores_small_reads() {
        let mut room = Room::default();
        room.learn(FIRST as usize, 0, BUDGET);
        assert_eq!(room.0, 2 * FIRST);
        room.learn(100, 1000, BUDGET);
        assert_eq!(room.0, 2 * FIRST);
    }
}
