//! Streams whose creation the log does not tell any more: a part of it is damaged. Their
//! files are there and name them.

use super::council::Council;
use super::{MISSING, Recovering};
use crate::adopt;
use crate::assets::{AssetRecord, META_GROUP, Unserved};
use crate::store;
use gust_jetstream::registry::{FOUNDER, is_shared, server_of};
use gust_storage::wal::{Lsn, RecoveryReport};

impl Recovering {
    /// The log speaks of `group`: if it has files and no record, it becomes a stream again.
    /// What follows in the log then applies to it, its deletion too.
    pub(super) fn adopt_logged(&mut self, group: u64) {
        if group == META_GROUP || self.registry.knows(group) {
            return;
        }
        let places = self.places.get_or_insert_with(|| adopt::places(&self.stores.disk));
        if places.contains_key(&group) {
            self.adopt(group, |_| true);
        }
    }

    /// Does the same for those of which the log says nothing. If it has lost nothing, and
    /// they were never served, they are what a crash has left. With `lax` a power cut may
    /// have taken the end of the log, and nobody is told of that.
    pub(super) fn adopt_unrecorded(&mut self, report: &RecoveryReport, lax: bool) {
        let lost = !report.gaps.is_empty() || self.lacks_changes();
        let places = self.places.take().unwrap_or_else(|| adopt::places(&self.stores.disk));
        // Of two with one name the younger counts.
        let groups: Vec<u64> = places.keys().rev().copied().collect();
        self.places = Some(places);
        for group in groups {
            if lost {
                // Its record may be there, and only nothing say that it is committed.
                self.prove_created(group);
            }
            self.adopt(group, |covered| lost || (covered > 0 && !lax));
        }
    }

    fn adopt(&mut self, group: u64, is_lost: impl Fn(Lsn) -> bool) {
        let Some((account, dir)) = self.places.as_mut().and_then(|p| p.remove(&group)) else {
            return;
        };
        if self.registry.knows(group) || self.registry.deleted().any(|r| r.group == group) {
            return;
        }
        if self.registry.is_gone(group) && !self.council.was_alone() {
            // The others do not have it any more.
            tracing::warn!("JetStream: {dir} is left of a deleted stream: remove it");
            return;
        }
        let orphan = adopt::orphan(&self.stores.disk, &dir, &account, group);
        if let Ok(o) = &orphan
            && o.replica > 0
            && self.council.replica == 0
            && self.registry.index() == 0
        {
            // A server that has a replica has had a registry.
            self.council = Council::lost(server_of(o.replica));
        }
        match orphan {
            Ok(o) if self.is_taken(&o.record) || !is_lost(o.covered) => {
                tracing::warn!("JetStream: {dir} belongs to no stream and is left alone");
            }
            Ok(mut o) => {
                self.council.learn(o.replica);
                if o.record.members.is_empty() && self.council.replica > FOUNDER {
                    // Alone it is where its files are.
                    o.record.members = vec![self.council.replica];
                }
                self.registry.adopt(o.record.clone());
                self.unrecorded.insert(group);
                self.open(&o.record);
                if let Some(found) = self.streams.get_mut(&group) {
                    found.written = found.written.max(o.written);
                }
            }
            Err(why) => tracing::error!("JetStream: no stream can be read in {dir}: {why}"),
        }
    }

    /// The log may have lost the record that says which server this is. Files of a stream tell.
    pub(super) fn recognize_server(&mut self, record: &AssetRecord) {
        if self.council.replica > 0 || record.members.iter().all(|m| server_of(*m) == FOUNDER) {
            return;
        }
        let (account, group) = (&record.account, record.group);
        let dir = store::dir(account, &record.stream_name().unwrap_or_default(), group);
        match record.members[..] {
            _ if self.stores.disk.list(&dir).is_err() => {}
            [only] if !is_shared(&[only]) => self.council.learn(only),
            _ => {
                let found = adopt::orphan(&self.stores.disk, &dir, account, group);
                self.council.learn(
                    found
                        .ok()
                        .map(|o| o.replica)
                        .filter(|id| server_of(*id) > FOUNDER)
                        .unwrap_or(0),
                );
            }
        }
    }

    /// Whether another stream has its name. An older one whose files are gone was deleted.
    fn is_taken(&self, record: &AssetRecord) -> bool {
        let name = record.stream_name().unwrap_or_default();
        let mut unserved = self.registry.unserved();
        let is_deleted = |u: &Unserved| u.why == MISSING && u.record.group < record.group;
        let named = self.registry.find(&record.account, &name);
        named.is_some_and(|a| !self.registry.is_set_aside(a.group))
            || unserved
                .any(|u| u.record.account == record.account && u.name == name && !is_deleted(u))
    }

    /// A stream is created: one that has its name and was found by its files was deleted
    /// before.
    pub(super) fn make_way(&mut self, record: &AssetRecord) {
        let name = record.stream_name().unwrap_or_default();
        let older = self.registry.find(&record.account, &name).map(|a| a.group);
        if let Some(group) = older.filter(|g| self.unrecorded.remove(g)) {
            self.registry.remove_in_memory(group);
            self.streams.remove(&group);
        }
    }
}
