//! Streams that this server has and cannot serve.

use super::{Asset, Registry, Unserved};

impl Registry {
    /// This server cannot serve a stream because of `why`. One that others have as well goes
    /// on there: it keeps its name, its subjects and its limits.
    pub fn set_aside(&mut self, group: u64, why: String) {
        self.set_aside_as_of(group, why, self.index);
    }

    /// As [`Registry::set_aside`]; `known`: see [`Unserved::known`].
    pub fn set_aside_as_of(&mut self, group: u64, why: String, known: u64) {
        let Some(asset) = self.streams.get(&group) else { return };
        let (name, record) = (asset.config.name.clone(), asset.record());
        if !asset.is_shared() {
            self.take(group);
        }
        self.unserved.insert(group, Unserved { name, record, why, known });
    }

    /// The stream of this group, whose replicas changed, unless it is still not served here. One
    /// that was set aside is again if `server` is to have a new replica.
    pub fn serve_again(&mut self, group: u64, server: u64) -> Option<Asset> {
        self.deleted.remove(&group);
        let known = self.unserved.get(&group).map_or(0, |u| u.known);
        let members = self.members_mut(group)?;
        let is_other = members.has_new_on(server, known) || members.on(server).is_none();
        if is_other
            && let Some(Unserved { record, .. }) = self.unserved.remove(&group)
            && !self.streams.contains_key(&group)
        {
            self.add(record);
        }
        self.get(group).filter(|_| !self.unserved.contains_key(&group)).cloned()
    }

    /// Streams that this server has and does not serve.
    pub fn unserved(&self) -> impl Iterator<Item = &Unserved> {
        self.unserved.values()
    }

    /// Whether the stream of this group is among them.
    pub fn is_set_aside(&self, group: u64) -> bool {
        self.unserved.contains_key(&group)
    }

    /// Those of them that no other server has: nobody serves them.
    pub fn lost(&self) -> impl Iterator<Item = &Unserved> {
        self.unserved().filter(|u| !self.streams.contains_key(&u.record.group))
    }
}
