//! Who gets a message where leafnodes take part (contract/cluster.md §3.3). To
//! [`gust_cluster::plan`] this adds that members of a queue group behind leafnodes count only if
//! the cluster has none, and that each connection still gets one copy.

use gust_cluster::plan::{self, Receivers};
use gust_interest::MatchResult;
use smallvec::SmallVec;

/// [`Receivers`] that also take messages to what is in [`MatchResult::leafs`].
pub trait Exits<S>: Receivers<S> {
    /// Equal for those that one copy serves.
    type Exit: Ord;

    /// Where a message for `to` leaves this server.
    fn exit(to: &S) -> Self::Exit;

    /// Queue group of interest behind a leafnode, or empty, and the members it has there.
    fn group(to: &S) -> (&[u8], u32);
}

/// Takes a message to the `plain` subscriptions in `found`, and to one member of each queue group
/// that it `serves`.
#[inline]
pub fn deliver<S, E: Exits<S>>(
    found: &MatchResult<S>,
    plain: bool,
    serves: impl Fn(&[u8]) -> bool,
    random: impl Fn() -> u64,
    to: &mut E,
) {
    // Where it goes, and for which group.
    let mut copies: SmallVec<[(&S, &[u8]); 4]> = SmallVec::new();
    let mut members: SmallVec<[&S; 4]> = SmallVec::new();
    if plain {
        for sub in &found.plain {
            to.here(sub);
        }
        for server in found.remote.iter().filter(|server| to.reaches(&server.value)) {
            copies.push((&server.value, b""));
        }
    }
    for leaf in &found.leafs {
        match E::group(leaf).0 {
            [] if plain && to.reaches(leaf) => copies.push((leaf, b"")),
            queue if !queue.is_empty() && serves(queue) => members.push(leaf),
            _ => {}
        }
    }
    for group in found.queues.iter().filter(|group| serves(&group.name)) {
        let mut of_group = members.iter().filter(|member| E::group(member).0 == group.name);
        let stays = of_group.any(|member| to.distance(member) == 0 && to.reaches(member));
        let mut cluster = InCluster { to: &mut *to, stays, took: false, exit: None };
        plan::deliver(found, &group.name, &random, &mut cluster);
        let picked = |server: &&S| Some(E::exit(server)) == cluster.exit;
        let server = group.remote.iter().map(|server| &server.value).find(picked);
        copies.extend(server.map(|server| (server, &group.name[..])));
        if cluster.took {
            members.retain(|member| E::group(member).0 != group.name);
        }
    }
    if !members.is_empty() {
        members.retain(|member| to.reaches(member));
        members.sort_unstable_by_key(|member| E::group(*member).0);
        for group in members.chunk_by(|a, b| E::group(a).0 == E::group(b).0) {
            let far: SmallVec<[_; 4]> = group.iter().map(|m| (to.distance(m), *m)).collect();
            let least = far.iter().map(|(distance, _)| *distance).min();
            let nearest: SmallVec<[_; 4]> =
                far.iter().filter(|m| Some(m.0) == least).map(|m| m.1).collect();
            let picked = by_weight(&nearest, |member| E::group(member).1, random());
            copies.extend(picked.map(|member| (member, E::group(member).0)));
        }
    }
    copies.sort_unstable_by_key(|(at, _)| E::exit(at));
    for copy in copies.chunk_by(|a, b| E::exit(a.0) == E::exit(b.0)) {
        let queues = copy.iter().map(|(_, queue)| *queue);
        let plain = queues.clone().any(<[u8]>::is_empty);
        to.there(copy[0].0, plain, queues.filter(|queue| !queue.is_empty()));
    }
}

fn by_weight<'a, S>(all: &[&'a S], weight: impl Fn(&S) -> u32, random: u64) -> Option<&'a S> {
    let total: u64 = all.iter().map(|one| u64::from(weight(one))).sum();
    let (at, mut sum) = (random.checked_rem(total)?, 0);
    let picked = all.iter().find(|one| {
        sum += u64::from(weight(one));
        sum > at
    });
    // Weights change while messages are on their way.
    picked.or(all.last()).copied()
}

/// Notes what the cluster's plan makes of one group, and sends nothing to other servers.
struct InCluster<'a, S, E: Exits<S>> {
    to: &'a mut E,
    /// The group has members behind this cluster's leafnodes, which come before other clusters.
    stays: bool,
    took: bool,
    exit: Option<E::Exit>,
}

impl<S, E: Exits<S>> Receivers<S> for InCluster<'_, S, E> {
    fn here(&mut self, to: &S) -> bool {
        self.took = self.to.here(to);
        self.took
    }

    fn prefers(&self, member: &S) -> bool {
        self.to.prefers(member)
    }

    fn reaches(&mut self, to: &S) -> bool {
        !(self.stays && self.distance(to) > 0) && self.to.reaches(to)
    }

    fn distance(&self, to: &S) -> u64 {
        self.to.distance(to)
    }

    fn there<'q>(&mut self, to: &S, _: bool, _: impl Iterator<Item = &'q [u8]> + Clone) {
        (self.took, self.exit) = (true, Some(E::exit(to)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gust_interest::{Announced, Sublist};

    /// Name, queue group, members.
    type Sub = (&'static str, &'static str, u32);

    impl Receivers<Sub> for Log {
        fn here(&mut self, to: &Sub) -> bool {
            let took = self.reaches(to);
            self.0.extend(took.then(|| to.0.to_owned()));
            took
        }

        fn reaches(&mut self, to: &Sub) -> bool {
            to.0 != "gone"
        }

        fn there<'q>(&mut self, to: &Sub, plain: bool, queues: impl Iterator<Item = &'q [u8]>) {
            let queues: String = queues.map(String::from_utf8_lossy).collect();
            self.0.push(format!("{} {plain} {queues}", to.0));
        }
    }

    struct Log(Vec<String>);

    impl Exits<Sub> for Log {
        type Exit = &'static str;

        fn exit(to: &Sub) -> &'static str {
            to.0
        }

        fn group(to: &Sub) -> (&[u8], u32) {
            (to.1.as_bytes(), to.2)
        }
    }

    fn served(here: &[Sub], peer: &[Sub], leafs: &[Sub], random: u64) -> Vec<String> {
        let (mut list, mut found) = (Sublist::default(), MatchResult::default());
        for (id, sub) in (0..).zip(here) {
            list.insert(b"a", sub.1.as_bytes(), id, *sub);
        }
        for sub in peer {
            let one = Announced { subject: b"a", queue: sub.1.as_bytes(), weight: sub.2 };
            list.announce(1, &one, sub);
        }
        for (id, sub) in (0..).zip(leafs) {
            list.insert_leaf(b"*", sub.1.as_bytes(), id, *sub);
        }
        list.matches(b"a", &mut found);
        let mut log = Log(Vec::new());
        deliver(&found, true, |queue| queue != b"unnamed", || random, &mut log);
        log.0
    }

    #[test]
    fn a_connection_gets_one_copy() {
        let leafs = [("leaf", "", 1), ("peer", "", 1), ("leaf", "", 1), ("leaf", "q", 1)];
        assert_eq!(served(&[], &[("peer", "r", 1)], &leafs, 0), ["leaf true q", "peer true r"]);
    }

    #[test]
    fn members_of_the_cluster_come_first_and_the_others_by_weight() {
        let leafs = [("one", "q", 1), ("gone", "q", 9), ("three", "q", 3), ("x", "unnamed", 1)];
        assert_eq!(served(&[("here", "q", 1)], &[], &leafs, 7), ["here"]);
        assert_eq!(served(&[], &[("peer", "q", 1)], &leafs, 7), ["peer false q"]);
        let mut all: Vec<_> =
            (0..4).flat_map(|n| served(&[("gone", "q", 1)], &[], &leafs, n)).collect();
        all.sort();
        assert_eq!(all, ["one false q", "three false q", "three false q", "three false q"]);
    }
}
