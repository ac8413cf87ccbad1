//! Replicas that have applied the same entries are in the same state. After each step a digest of
//! totals and positions is compared; in the end, every byte (`cluster/liveness.rs`).

use super::{Seen, Verdict};
use gust_jetstream::stream::Stream;
use gust_node::assets::{META_GROUP, Registry};
use gust_raft::Group;
use std::collections::{BTreeMap, BTreeSet};

/// See the module documentation.
#[derive(Default)]
pub(super) struct States {
    /// By group and index.
    digests: BTreeMap<(u64, u64), Vec<u64>>,
    /// The index that was looked at last, by node and group.
    seen: BTreeMap<(usize, u64), u64>,
    /// Group, index and digest of the states that damaged replicas had,
    of_damaged: BTreeSet<(u64, u64, Vec<u64>)>,
    /// and who has such a state, by node and group.
    copies: BTreeSet<(usize, u64)>,
}

impl States {
    pub fn look_again(&mut self, at: usize) {
        self.seen.retain(|(node, _), _| *node != at);
    }

    /// Whether a replica that takes part has applied something since it was asked last.
    pub fn has_moved(&mut self, node: &Seen<'_>, group: &Group) -> bool {
        let index = group.applied_index();
        !node.shell.stands_still(group.id())
            && self.seen.insert((node.at, group.id()), index) != Some(index)
    }

    pub fn check(&mut self, node: &Seen<'_>, group: u64) -> Verdict {
        let assets = &node.shell.assets;
        let (index, digest) = match node.shell.stream(group) {
            Some(stream) => (stream.applied().0, of_stream(stream)),
            None if group != META_GROUP || assets.is_forgetful() => return Ok(()),
            None => assets.decide(|registry| (registry.index(), of_registry(registry))),
        };
        // A replica cannot know the size of a damaged message that it removes, and a copy takes its
        // state over. Of both only the end counts.
        let state = (group, index, digest.clone());
        let differs = self.digests.get(&(group, index)).is_none_or(|known| *known != digest);
        let is_copy = self.of_damaged.contains(&state) || self.copies.contains(&(node.at, group));
        if group != META_GROUP && differs && (node.is_damaged || is_copy) {
            self.of_damaged.insert(state);
            self.copies.insert((node.at, group));
            return Ok(());
        }
        self.copies.remove(&(node.at, group));
        let known = self.digests.entry((group, index)).or_insert_with(|| digest.clone());
        let at = node.at;
        ensure!(*known == digest, "node {at} has {group} at {index} as {digest:?}, not {known:?}");
        Ok(())
    }
}

fn of_stream(stream: &Stream) -> Vec<u64> {
    let s = stream.state();
    let mut digest = vec![s.msgs, s.bytes, s.first_seq, s.last_seq, s.last_ts as u64];
    for c in stream.consumers().map(|consumer| consumer.state()) {
        let pending = c.pending.keys().sum();
        digest.extend([c.delivered.consumer, c.delivered.stream, c.ack_floor.stream, pending]);
    }
    digest
}

fn of_registry(registry: &Registry) -> Vec<u64> {
    let served = registry.all().map(|a| (a.group, [&a.members, &a.wanted, &a.leaving]));
    let lost = registry.lost().map(|unserved| &unserved.record);
    let lost = lost.map(|r| (r.group, [&r.members, &r.wanted, &r.leaving]));
    let mut digest: Vec<u64> = registry.servers().map(|server| server.replica).collect();
    for (group, lists) in served.chain(lost).collect::<BTreeMap<_, _>>() {
        digest.push(group);
        digest.extend(lists.map(|list| list.iter().sum::<u64>()));
    }
    digest
}
