//! What the leafnode connections of an account are told of its interest (contract/cluster.md
//! §3.3). Interest is counted once, by where it comes from; what one connection sees follows from
//! that. So a thousand leafs need no thousand tables.

use crate::{LOOP_PROBE, Role};
use gust_interest::Announced;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// Where interest comes from. Names are origins: see [`crate::hello::Info::origin`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source<'a> {
    /// This server.
    Here,
    /// The rest of the cluster; hubs hear that from there.
    Cluster,
    /// This server, and only hubs are to know.
    ForHubs,
    /// A leaf of this server.
    Leaf(&'a Arc<str>),
    /// A leaf of another server of the cluster.
    ClusterLeaf(&'a Arc<str>),
    /// A hub of this server.
    Hub(&'a Arc<str>),
}

/// A connection, as far as that decides what it is told.
#[derive(Debug, Clone)]
pub struct View {
    /// What this server is on it.
    pub role: Role,
    /// The cluster at its other end.
    pub origin: Arc<str>,
    /// It hears nothing of other leafnode connections.
    pub isolated: bool,
}

/// The interest of an account, and who is told; `L` is the way to a connection. Memory is
/// proportional to the subscriptions there are.
#[derive(Debug)]
pub struct Told<L> {
    /// By subject and queue, with a blank between them.
    counts: BTreeMap<Box<[u8]>, Counts>,
    listeners: Vec<(View, L)>,
}

#[derive(Debug, Default)]
struct Counts {
    /// By kind of [`Source`], in its order.
    all: [i64; 6],
    /// The share of each origin in the last three, sorted.
    origins: Vec<(Arc<str>, [i64; 3])>,
}

/// How far somebody has been told of all there is.
#[derive(Debug, Default)]
pub struct Place(Box<[u8]>);

/// Most members that a queue group is said to have: nats-server takes memory for each.
pub const MAX_WEIGHT: u32 = 1 << 16;

impl<L> Default for Told<L> {
    fn default() -> Self {
        Told { counts: BTreeMap::new(), listeners: Vec::new() }
    }
}

impl<L> Told<L> {
    /// Counts `by` more subscriptions, or fewer, and calls `tell` for those to whom that is news.
    pub fn count(
        &mut self,
        (subject, queue): (&[u8], &[u8]),
        source: Source<'_>,
        by: i64,
        mut tell: impl FnMut(&L, &Announced<'_>),
    ) {
        let key: Box<[u8]> = [subject, b" ", queue].concat().into();
        let counts = self.counts.entry(key.clone()).or_default();
        let was_here = counts.all[0] > 0;
        counts.add(source, by);
        // Everybody knows of what is here. That is so for what all leafs of a hub announce.
        if !(queue.is_empty() && was_here && counts.all[0] > 0) {
            let mut change = Counts::default();
            change.add(source, by);
            for (view, listener) in &self.listeners {
                let now = counts.seen(view, subject);
                let weight = weight(now, queue);
                if weight != self::weight(now - change.seen(view, subject), queue) {
                    tell(listener, &Announced { subject, queue, weight });
                }
            }
        }
        if counts.all == [0; 6] && counts.origins.is_empty() {
            self.counts.remove(&key);
        }
    }

    /// Adds somebody who is told of changes from now on, and of the rest by [`Told::some`].
    pub fn join(&mut self, view: View, listener: L) {
        self.listeners.push((view, listener));
    }

    /// Whether there is plain interest in exactly `subject` that `view` sees.
    pub fn shows(&self, view: &View, subject: &[u8]) -> bool {
        let key: Vec<u8> = [subject, b" "].concat();
        self.counts.get(&key[..]).is_some_and(|counts| counts.seen(view, subject) > 0)
    }

    /// Removes listeners.
    pub fn leave(&mut self, is_gone: impl Fn(&L) -> bool) {
        self.listeners.retain(|(_, listener)| !is_gone(listener));
    }

    /// Everybody who is told.
    pub fn listeners(&self) -> impl Iterator<Item = &L> {
        self.listeners.iter().map(|(_, listener)| listener)
    }

    /// Tells what `view` sees of `most` entries behind `after`, and says where to go on if there
    /// are more. Changes may come between two calls: the listener ends up with the truth.
    pub fn some(
        &self,
        view: &View,
        after: Place,
        most: usize,
        mut tell: impl FnMut(&Announced<'_>),
    ) -> Option<Place> {
        let rest = self.counts.range((Bound::Excluded(after.0), Bound::Unbounded));
        for (n, (key, counts)) in rest.enumerate() {
            let mut parts = key.splitn(2, |b| *b == b' ');
            let (subject, queue) = (parts.next()?, parts.next()?);
            let weight = weight(counts.seen(view, subject), queue);
            if weight > 0 {
                tell(&Announced { subject, queue, weight });
            }
            if n + 1 >= most {
                return Some(Place(key.clone()));
            }
        }
        None
    }
}

impl Counts {
    fn add(&mut self, source: Source<'_>, by: i64) {
        let (kind, origin) = match source {
            Source::Here => (0, None),
            Source::Cluster => (1, None),
            Source::ForHubs => (2, None),
            Source::Leaf(origin) => (3, Some(origin)),
            Source::ClusterLeaf(origin) => (4, Some(origin)),
            Source::Hub(origin) => (5, Some(origin)),
        };
        self.all[kind] += by;
        let Some(origin) = origin else { return };
        let at = self.find(origin).unwrap_or_else(|at| {
            // Most subjects have one.
            self.origins.reserve_exact(usize::from(self.origins.is_empty()));
            self.origins.insert(at, (origin.clone(), [0; 3]));
            at
        });
        self.origins[at].1[kind - 3] += by;
        if self.origins[at].1 == [0; 3] {
            self.origins.remove(at);
        }
    }

    fn find(&self, origin: &Arc<str>) -> Result<usize, usize> {
        self.origins.binary_search_by(|(known, _)| known.cmp(origin))
    }

    /// How many of them `view` is to know of. Nothing goes back to where it came from, and
    /// nothing from hub to hub; only loop probes go on wherever they would not just return.
    fn seen(&self, view: &View, subject: &[u8]) -> i64 {
        let [here, cluster, for_hubs, leafs, cluster_leafs, hubs] = self.all;
        let near = here + if view.role == Role::Hub { cluster } else { for_hubs };
        if view.isolated {
            return near;
        }
        let [own_leafs, own_cluster_leafs, own_hubs] =
            self.find(&view.origin).map_or([0; 3], |at| self.origins[at].1);
        let all = leafs + cluster_leafs + hubs;
        near + match (view.role, subject.starts_with(LOOP_PROBE.as_bytes())) {
            (Role::Hub, false) => all - own_leafs - own_cluster_leafs - own_hubs,
            (Role::Hub, true) => all - own_leafs - own_cluster_leafs,
            (Role::Spoke, false) => leafs - own_leafs,
            (Role::Spoke, true) => all - own_hubs,
        }
    }
}

fn weight(count: i64, queue: &[u8]) -> u32 {
    count.clamp(0, if queue.is_empty() { 1 } else { MAX_WEIGHT.into() }) as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sources(origin: &Arc<str>) -> [Source<'_>; 6] {
        use Source::*;
        [Here, Cluster, ForHubs, Leaf(origin), ClusterLeaf(origin), Hub(origin)]
    }

    #[test]
    fn each_role_hears_of_its_sources() {
        for (role, origin, isolated, subject, expected) in [
            (Role::Hub, "other", false, "a", [1, 1, 0, 1, 1, 1]),
            (Role::Hub, "own", false, "a", [1, 1, 0, 0, 0, 0]),
            (Role::Hub, "other", true, "a", [1, 1, 0, 0, 0, 0]),
            (Role::Hub, "own", false, "$LDS.a", [1, 1, 0, 0, 0, 1]),
            (Role::Spoke, "other", false, "a", [1, 0, 1, 1, 0, 0]),
            (Role::Spoke, "other", false, "$LDS.a", [1, 0, 1, 1, 1, 1]),
        ] {
            let heard = sources(&origin.into()).map(|source| {
                let (mut told, mut heard) = (Told::default(), 0);
                told.join(View { role, origin: "own".into(), isolated }, ());
                told.count((subject.as_bytes(), b""), source, 1, |(), one| heard = one.weight);
                heard
            });
            assert_eq!(heard, expected, "{role:?} {origin} {subject}");
        }
    }

    proptest! {
        #[test]
        fn who_follows_the_changes_knows_what_a_newcomer_is_told(
            steps in prop::collection::vec((0..3usize, 0..2usize, 0..6usize, 0..3i64), 0..60),
            role in prop_oneof![Just(Role::Hub), Just(Role::Spoke)],
        ) {
            let keys: [(&[u8], &[u8]); 3] = [(b"a", b""), (b"a", b"q"), (b"$LDS.x", b"")];
            let origins: [Arc<str>; 2] = ["own".into(), "other".into()];
            let view = View { role, origin: origins[0].clone(), isolated: false };
            let (mut told, mut have, mut follower) = (Told::default(), BTreeMap::new(), BTreeMap::new());
            let note = |all: &mut BTreeMap<_, _>, one: &Announced<'_>| {
                all.insert([one.subject, one.queue].concat(), one.weight);
                all.retain(|_, weight| *weight > 0);
            };
            told.join(view.clone(), ());
            let ends = steps.iter().map(|&(key, origin, kind, _)| (key, origin, kind, 0));
            for (key, origin, kind, count) in steps.iter().copied().chain(ends) {
                let by = count - have.insert((key, origin, kind), count).unwrap_or(0);
                let source = sources(&origins[origin])[kind];
                told.count(keys[key], source, by, |(), one| note(&mut follower, one));
                let (mut newcomer, mut place) = (BTreeMap::new(), Some(Place::default()));
                while let Some(after) = place {
                    place = told.some(&view, after, 2, |one| note(&mut newcomer, one));
                }
                prop_assert_eq!(&follower, &newcomer);
            }
            prop_assert!(told.counts.is_empty());
        }
    }
}
