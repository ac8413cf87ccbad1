//! What a publisher sends through one node is stored in the order it was sent.

use super::Verdict;
use super::history::History;
use std::collections::BTreeMap;

/// Sequence and number of the last publish that was stored, by group and node.
#[derive(Default)]
pub(super) struct Order(BTreeMap<(u64, usize), (u64, usize)>);

impl Order {
    pub fn check(&mut self, history: &History, seq: u64, number: usize) -> Verdict {
        let publish = &history.publishes[number];
        if let Some((before, other)) = self.0.insert((publish.group, publish.node), (seq, number)) {
            let is_kept = before.cmp(&seq) == other.cmp(&number);
            ensure!(is_kept, "publishes {other} and {number} are stored as {before} and {seq}");
        }
        Ok(())
    }
}
