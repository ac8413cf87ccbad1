//! Plans: one copy per subscription, one member per group, all members equally likely.

use super::*;
use gust_interest::{Announced, Sublist};
use std::cell::Cell;

/// Subscriptions 1 to 99 are here; from 100 on they are servers.
#[derive(Default)]
struct Seen {
    here: Vec<u64>,
    there: Vec<(u64, bool, Vec<String>)>,
    refuses: Vec<u64>,
}

impl Receivers<u64> for Seen {
    fn here(&mut self, to: &u64) -> bool {
        let takes = !self.refuses.contains(to);
        if takes {
            self.here.push(*to);
        }
        takes
    }

    fn reaches(&mut self, to: &u64) -> bool {
        !self.refuses.contains(to)
    }

    fn there<'q>(&mut self, to: &u64, plain: bool, queues: impl Iterator<Item = &'q [u8]> + Clone) {
        let names = queues.map(|q| String::from_utf8(q.to_vec()).unwrap());
        self.there.push((*to, plain, names.collect()));
    }
}

fn random() -> impl Fn() -> u64 {
    let x = Cell::new(0x1234_5678_9abc_def1u64);
    move || {
        let mut n = x.get();
        n ^= n << 13;
        n ^= n >> 7;
        n ^= n << 17;
        x.set(n);
        n
    }
}

/// Interest in `a`: here by (queue, id), elsewhere by (server, queue, weight).
fn found(here: &[(&str, u64)], there: &[(u64, &str, u32)]) -> MatchResult<u64> {
    let mut list = Sublist::new(1);
    for (queue, id) in here {
        list.insert(b"a", queue.as_bytes(), *id, *id);
    }
    for (server, queue, weight) in there {
        let of = Announced { subject: b"a", queue: queue.as_bytes(), weight: *weight };
        list.announce(*server, &of, server);
    }
    let mut found = MatchResult::default();
    list.matches(b"a", &mut found);
    found
}

#[test]
fn members_are_equally_likely_wherever_they_are() {
    let found = found(&[("q", 1), ("q", 2)], &[(100, "q", 3), (101, "q", 5)]);
    let (mut seen, random) = (Seen::default(), random());
    for _ in 0..10_000 {
        deliver(&found, b"", &random, &mut seen);
    }
    let share = |n: usize, weight: usize| {
        assert!((weight * 900..weight * 1100).contains(&n), "{n} for {weight} of 10");
    };
    for id in [1, 2] {
        share(seen.here.iter().filter(|h| **h == id).count(), 1);
    }
    for (server, weight) in [(100, 3), (101, 5)] {
        share(seen.there.iter().filter(|t| t.0 == server).count(), weight);
    }
    assert_eq!(seen.here.len() + seen.there.len(), 10_000);
}

#[test]
fn a_server_gets_one_copy_for_all_it_has() {
    let there = [(100, "", 1), (100, "p", 1), (100, "q", 1), (101, "r", 1), (101, "s", 1)];
    let found = found(&[("", 1), ("", 2)], &there);
    let mut seen = Seen::default();
    deliver(&found, b"", random(), &mut seen);
    seen.here.sort_unstable();
    seen.there.iter_mut().for_each(|t| t.2.sort());
    assert_eq!(seen.here, [1, 2]);
    let names = |all: [&str; 2]| all.map(ToOwned::to_owned).to_vec();
    assert_eq!(seen.there, [(100, true, names(["p", "q"])), (101, false, names(["r", "s"]))]);
    let mut seen = Seen::default();
    deliver(&found, b"q", random(), &mut seen);
    assert_eq!(seen.there, [(100, false, vec!["q".to_owned()])]);
    assert!(seen.here.is_empty());
}

#[test]
fn whoever_can_take_it_does() {
    let found = found(&[("q", 1), ("q", 2)], &[(100, "q", 3), (101, "q", 5)]);
    let random = random();
    for able in [1, 2, 100, 101] {
        for _ in 0..100 {
            let refuses = [1, 2, 100, 101].into_iter().filter(|id| *id != able).collect();
            let mut seen = Seen { refuses, ..Seen::default() };
            deliver(&found, b"", &random, &mut seen);
            let took: Vec<u64> =
                seen.here.into_iter().chain(seen.there.iter().map(|t| t.0)).collect();
            assert_eq!(took, [able]);
        }
    }
    let mut seen = Seen { refuses: vec![1], ..Seen::default() };
    assert!(serve_queue(&found, b"q", 0, &mut seen) && !serve_queue(&found, b"x", 0, &mut seen));
    assert_eq!(seen.here, [2]);
}

/// Servers are their distance; that at 5 is not reached.
struct Abroad(Vec<u64>);

impl Receivers<u64> for Abroad {
    fn here(&mut self, _: &u64) -> bool {
        false
    }

    fn reaches(&mut self, to: &u64) -> bool {
        *to != 5
    }

    fn distance(&self, to: &u64) -> u64 {
        *to
    }

    fn there<'q>(&mut self, to: &u64, _: bool, _: impl Iterator<Item = &'q [u8]> + Clone) {
        self.0.push(*to);
    }
}

#[test]
fn a_group_is_served_in_the_nearest_cluster_that_is_reached() {
    for (servers, nearest) in [([30, 0, 10], 0), ([30, 10, 20], 10), ([5, 30, 20], 20)] {
        let (mut list, mut found) = (Sublist::default(), MatchResult::default());
        for server in servers {
            list.announce(server, &Announced { subject: b"a", queue: b"q", weight: 2 }, &server);
        }
        list.matches(b"a", &mut found);
        let mut to = Abroad(Vec::new());
        for random in [0, u64::MAX / 2, u64::MAX] {
            deliver(&found, b"", || random, &mut to);
        }
        assert_eq!(to.0, [nearest; 3]);
    }
}
