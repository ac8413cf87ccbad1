//! What is committed under an index of a group is the same on all nodes, for ever.

use super::history::History;
use super::{Seen, Violation};
use gust_node::assets::{AssetChange, Logged, META_GROUP};
use gust_raft::{Committed, EntryKind};

/// A node applies an entry. Returns whether it is the first to do so.
pub(super) fn check(
    history: &mut History,
    node: &Seen<'_>,
    group: u64,
    entry: &Committed,
) -> Result<bool, Violation> {
    let index = entry.index;
    if let Some(known) = history.log.get(&(group, index)) {
        let is_same = (known.term, &known.data) == (entry.term, &entry.data);
        ensure!(is_same, "node {} applies another entry {index} of {group}", node.at);
        return Ok(false);
    }
    history.log.insert((group, index), entry.clone());
    if entry.kind != EntryKind::Normal {
        history.changes.insert((group, index, entry.term));
        let members = node.shell.group(group).map(|group| group.members());
        let members = members.map(|m| (&m.voters, &m.voters_outgoing, &m.learners));
        history.news.push(format!("{group} at {index}: voters, outgoing, learners {members:x?}"));
        if entry.data.is_empty() {
            history.count("joint changes");
        }
    } else if group == META_GROUP
        && let Ok(Logged { change, .. }) = Logged::decode(&entry.data)
    {
        if matches!(change, AssetChange::Renewed { .. }) {
            history.count("replacements");
        }
        history.news.push(format!("registry at {index:#x}: {:.130}", format!("{change:?}")));
    }
    Ok(true)
}
