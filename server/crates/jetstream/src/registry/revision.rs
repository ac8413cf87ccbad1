//! Changes of a stream's configuration. The stream's own log orders them; the registry hears of
//! them from whoever led the stream, who repeats itself until it is heard, so in any order.

use super::{Applied, Asset, AssetRecord, Registry};
use serde::{Deserialize, Serialize};

/// What is kept of the changes of one stream in a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// That of the configuration in force.
    version: (u64, u64),
    /// The tags of its placement before they last changed.
    former_tags: Vec<String>,
}

impl Registry {
    /// The tags that a stream's placement had before they last changed.
    pub fn former_tags(&self, group: u64) -> &[String] {
        self.revisions.get(&group).map_or(&[], |revision| &revision.former_tags)
    }

    pub(super) fn revise(
        &mut self,
        group: u64,
        config: String,
        version: Option<(u64, u64)>,
    ) -> Applied {
        let known = self.revisions.get(&group).map(|revision| revision.version);
        if version.is_none() || version > known {
            let tags = |r: &Self| Some(r.get(group)?.config.placement.as_ref()?.tags.clone());
            let before = tags(self);
            self.update(group, config);
            let is_moved = tags(self) != before;
            if let Some(version) = version.filter(|_| self.knows(group)) {
                let revision = self.revisions.entry(group).or_default();
                revision.version = version;
                if is_moved {
                    revision.former_tags = before.unwrap_or_default();
                }
            }
        }
        self.held.remove(&group);
        Applied::Updated
    }

    fn update(&mut self, group: u64, config: String) {
        if let Some(unserved) = self.unserved.get_mut(&group) {
            unserved.record.config.clone_from(&config);
        }
        if let Some(asset) = self.get(group) {
            let record = AssetRecord { config, ..asset.record() };
            match record.read_config() {
                Ok(config) => {
                    let asset = asset.clone();
                    let config = self.shared(group, config);
                    self.insert(Asset { config, ..asset });
                }
                Err(why) => {
                    self.take(group);
                    self.keep_unread(record, why);
                }
            }
        }
    }
}
