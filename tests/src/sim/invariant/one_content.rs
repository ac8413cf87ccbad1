//! A sequence of a stream stands for one message for ever, and a message has one sequence however
//! often its publisher has tried.

use super::Verdict;
use super::history::{History, Publish};
use gust_raft::Committed;

/// The publish `number` is in an entry that is committed for the first time.
pub(super) fn committed(
    history: &mut History,
    group: u64,
    seq: u64,
    number: usize,
    entry: &Committed,
) -> Verdict {
    let other = history.stored.insert((group, seq), (number, (group, entry.index, entry.term)));
    ensure!(other.is_none(), "sequence {seq} of {group} is given out twice");
    history.publishes[number].is_stored = true;
    let message = history.publishes[number].message;
    let first = history.publishes[message].seq.replace(seq);
    ensure!(first.is_none(), "message {message} is in {group} as {first:?} and as {seq}");
    Ok(())
}

/// A node shows `payload` as a message of a stream.
pub(super) fn check(history: &History, at: usize, group: u64, seq: u64, payload: &[u8]) -> Verdict {
    let committed = history.stored.get(&(group, seq)).map(|(number, _)| Publish::payload(*number));
    let is_same = committed.as_deref() == Some(payload);
    ensure!(is_same, "node {at} shows another message {seq} of {group} than was committed");
    Ok(())
}
