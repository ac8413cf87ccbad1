//! Nothing piles up: no storm of messages, and the budget of waiting bytes adds up.

use super::{Seen, Verdict};
use crate::sim::shell::Shell;

/// Far more messages than the clients of a run give a reason for on one connection.
const STORM: usize = 2000;

pub fn under_way(from: usize, to: usize, messages: usize) -> Verdict {
    ensure!(messages < STORM, "{messages} messages are under way from node {from} to node {to}");
    Ok(())
}

pub(super) fn is_counted(node: &Seen<'_>) -> Verdict {
    ensure!(node.shell.backlog >= 0, "node {} gave back more of its budget than it took", node.at);
    Ok(())
}

/// Of a node that has had nothing to do for a while.
pub fn is_released(at: usize, shell: &Shell) -> Verdict {
    ensure!(shell.backlog == 0, "node {at} keeps {} bytes of its budget", shell.backlog);
    Ok(())
}
