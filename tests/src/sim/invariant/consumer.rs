//! A consumer's positions are in order, it skips nothing, and nothing comes again after its ack
//! was confirmed.

use super::history::History;
use super::{Seen, Verdict};
use gust_jetstream::stream::Stream;
use std::collections::BTreeMap;

/// By group and sequence: how many deliveries the consumer had made when it confirmed the ack.
/// A deposed leader may still send one of those.
#[derive(Default)]
pub(super) struct Confirmed(BTreeMap<(u64, u64), u64>);

impl Confirmed {
    pub fn note(&mut self, node: &Seen<'_>, group: u64, seq: u64) {
        if let Some(consumer) = node.shell.stream(group).and_then(|s| s.consumers().next()) {
            self.0.entry((group, seq)).or_insert(consumer.state().delivered.consumer);
        }
    }

    pub fn delivered(&self, group: u64, seq: u64, delivery: u64) -> Verdict {
        let is_due = self.0.get(&(group, seq)).is_none_or(|made| delivery <= *made);
        ensure!(is_due, "message {seq} of {group} comes again after its ack was confirmed");
        Ok(())
    }
}

pub(super) fn check(node: &Seen<'_>, stream: &Stream) -> Verdict {
    for state in stream.consumers().map(|consumer| consumer.state()) {
        let all = [state.ack_floor.stream, state.delivered.stream, stream.state().last_seq];
        ensure!(all.is_sorted(), "node {}: ack floor, delivered and last are {all:?}", node.at);
    }
    Ok(())
}

/// Consumers that are at the end have delivered all that no limit took away.
pub fn got_all(history: &History) -> Verdict {
    for (group, seq) in history.stored.keys() {
        let config = history.assets.get(group).map(|asset| &asset.config);
        let is_kept = config.is_some_and(|c| c.max_msgs <= 0 && c.max_msgs_per_subject <= 0);
        let is_consumed = history.consumed.contains(&(*group, *seq));
        ensure!(is_consumed || !is_kept, "the consumer of {group} skipped message {seq}");
    }
    Ok(())
}
