//! A request gets one answer at most, an error only if it had no effect, and none waits for ever.

use super::Verdict;
use super::history::History;
use crate::sim::shell::Shell;

/// The publish `number` is answered.
pub(super) fn check(history: &mut History, number: usize, is_acked: bool) -> Verdict {
    let publish = &mut history.publishes[number];
    ensure!(!publish.is_answered, "publish {number} is answered twice");
    (publish.is_answered, publish.is_acked) = (true, is_acked);
    is_truthful(history, number)
}

pub(super) fn is_truthful(history: &History, number: usize) -> Verdict {
    let publish = &history.publishes[number];
    let is_refused = publish.is_answered && !publish.is_acked;
    ensure!(!(is_refused && publish.is_stored), "publish {number} is both refused and stored");
    Ok(())
}

/// Of a node that has had nothing to do for a while.
pub fn nobody_waits(at: usize, shell: &Shell) -> Verdict {
    ensure!(shell.waiting() == 0, "{} API calls wait on node {at} for ever", shell.waiting());
    Ok(())
}
