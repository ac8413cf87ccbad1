//! One memory budget for everything that waits for streams and their log: messages on
//! their way to their shard, those that a stream cannot take yet or keeps back, and entries
//! that are not applied.
//!
//! Behaviour when full: further publishes are refused with 10167 "too many requests", pulls
//! and direct gets with the status 429; who asked for no answer loses them, as with
//! nats-server, and the log of the server says so. An ack that is lost comes again.
//! Connections are read on, so nothing else that they send has to wait.

use crate::account::AccountState;
use gust_node::StreamCall;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed};

/// Most of it, on a machine with 2 GiB of memory or more: a single account gets half,
/// which is nats-server's default for a stream (`max_buffered_size`).
const MOST: u64 = 256 << 20;
/// Least of it, however little memory there is: a few messages of the largest size.
const LEAST: u64 = 16 << 20;

/// See the module documentation.
#[derive(Debug)]
pub struct Backlog {
    limit: usize,
    used: AtomicUsize,
    refused: AtomicU64,
    /// Atomic batches that are open; their messages count with all that waits.
    pub batches: AtomicI64,
}

impl Backlog {
    /// A budget for a server that has `memory` bytes.
    pub fn new(memory: u64) -> Self {
        let limit = (memory / 8).clamp(LEAST, MOST) as usize;
        Self {
            limit,
            used: AtomicUsize::new(0),
            refused: AtomicU64::new(0),
            batches: AtomicI64::new(0),
        }
    }

    /// Whether `account` may send this to a stream now. It may have as
    /// much under way as is left for all others, so that nobody takes everything; with acks
    /// twice that, or who publishes a lot could not get rid of what is delivered.
    pub fn has_room(&self, account: &AccountState, call: &StreamCall) -> bool {
        let own = account.jetstream.waiting.load(Relaxed).max(0) as usize;
        let left = self.limit.saturating_sub(self.used.load(Relaxed));
        let share = match call {
            StreamCall::Publish | StreamCall::Pull(_) | StreamCall::Direct => left,
            StreamCall::Ack | StreamCall::Flow(_) | StreamCall::Inbound(_) => left * 2,
        };
        left > 0 && own <= share
    }

    /// The same; counted if not.
    pub fn admits(&self, account: &AccountState, call: &StreamCall) -> bool {
        let admitted = self.has_room(account, call);
        if !admitted {
            self.refused.fetch_add(1, Relaxed);
        }
        admitted
    }

    /// `bytes` more wait.
    pub fn add(&self, bytes: usize) {
        self.used.fetch_add(bytes, Relaxed);
    }

    /// `bytes` wait no more.
    pub fn settle(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Relaxed);
    }

    /// What an account has waiting has changed.
    pub fn book(&self, account: &AtomicI64, change: i64) {
        account.fetch_add(change, Relaxed);
        match usize::try_from(change) {
            Ok(more) => self.add(more),
            Err(_) => self.settle(change.unsigned_abs() as usize),
        }
    }

    /// Bytes that wait now.
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Messages refused so far.
    pub fn refused(&self) -> u64 {
        self.refused.load(Relaxed)
    }
}

/// Bytes of memory this process may use: the machine's, or the limit of its control
/// group.
pub fn memory() -> u64 {
    let info = rustix::system::sysinfo();
    let machine = info.totalram * u64::from(info.mem_unit);
    let own = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let own = own.lines().find_map(|l| l.strip_prefix("0::")).unwrap_or_default();
    let limits = [own, ""].into_iter().filter_map(|group| {
        let path = format!("/sys/fs/cgroup{group}/memory.max");
        std::fs::read_to_string(path).ok()?.trim().parse().ok()
    });
    limits.fold(machine, u64::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_account_leaves_room_for_the_next() {
        let backlog = Backlog::new(1 << 30);
        let (flood, calm) = (AccountState::new("A", false), AccountState::new("B", false));
        let mut taken = 0;
        while backlog.admits(&flood, &StreamCall::Direct) {
            backlog.book(&flood.jetstream.waiting, 1 << 20);
            taken += 1;
        }
        assert_eq!(taken, 65, "half of an eighth of the memory, and one over");
        assert!(backlog.admits(&calm, &StreamCall::Publish));
        assert_eq!(backlog.refused(), 1);
        assert!(backlog.admits(&flood, &StreamCall::Ack), "what is delivered can be acked");
        while backlog.admits(&flood, &StreamCall::Ack) {
            backlog.book(&flood.jetstream.waiting, 1 << 20);
            taken += 1;
        }
        assert!(backlog.admits(&calm, &StreamCall::Publish));
        backlog.book(&flood.jetstream.waiting, -(taken << 20));
        assert_eq!(backlog.used(), 0);
        assert!(backlog.admits(&flood, &StreamCall::Publish));
    }
}
