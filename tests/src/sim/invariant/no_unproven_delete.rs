//! A replica loses its place in a group, and its files, only after the registry has said so.

use super::history::History;
use super::{Seen, Verdict};
use gust_jetstream::registry::made_at;
use gust_node::store;
use gust_raft::Group;
use gust_storage::disk::Disk;
use std::collections::BTreeMap;

/// See the module documentation.
#[derive(Default)]
pub(super) struct Holdings {
    /// The replica that has applied something, and so has files, by node and group.
    files: BTreeMap<(usize, u64), u64>,
    /// The highest index that was applied, and the members then, by group.
    members: BTreeMap<u64, (u64, Vec<u64>)>,
}

impl Holdings {
    pub fn forget(&mut self, at: usize) {
        self.files.retain(|(node, _), _| *node != at);
    }

    pub fn check_members(&mut self, history: &History, node: &Seen<'_>, group: &Group) -> Verdict {
        let (id, index, now) = (group.id(), group.applied_index(), group.members());
        if index == 0 || !history.assets.contains_key(&id) {
            return Ok(());
        }
        self.files.insert((node.at, id), group.node());
        let (newest, members) = self.members.entry(id).or_default();
        // One that was alone has its name for good with its first entry under it.
        let is_being_named = now.voters.len() == 1 && group.led_from() == Some(index);
        if index > *newest && !is_being_named {
            let now = [&now.voters[..], &now.learners].concat();
            for gone in members.iter().filter(|m| made_at(**m) > 0 && !now.contains(m)) {
                let is_proven = history.unwanted.contains(&(id, *gone));
                ensure!(is_proven, "{id} removed replica {gone:x}, which was always wanted");
            }
            (*newest, *members) = (index, now);
        }
        Ok(())
    }

    pub fn check_files(&mut self, history: &History, node: &Seen<'_>) -> Verdict {
        for (id, asset) in &history.assets {
            let Some(had) = self.files.get(&(node.at, *id)) else { continue };
            let member = asset.member_on(node.shell.assets.replica());
            if member == Some(*had) || member.is_some() && !asset.is_shared() {
                let files = node.disk.list(&store::dir(&asset.account, &asset.config.name, *id));
                // A copy that is put in place has moved them aside.
                let is_told = node.shell.group(*id).is_none() && node.shell.is_busy()
                    || node.shell.stands_still(*id);
                ensure!(files.is_ok() || is_told, "node {} removed its files of {id}", node.at);
            }
        }
        Ok(())
    }
}
