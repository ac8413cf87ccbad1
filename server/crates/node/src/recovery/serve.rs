//! From what was replayed to streams that can be served, and words about those that cannot.

use super::shared::leave_out;
use super::{Host, Recovering, SHARED};
use crate::assets::{AssetRecord, Registry};
use crate::io::Account;
use crate::member::{Held, Member};
use crate::placement::Placement;
use crate::store;
use crate::unused::Unused;
use gust_jetstream::registry::{is_shared, made_at};
use gust_storage::disk::{Disk, OpenMode};
use gust_storage::wal::Lsn;
use std::sync::Arc;

/// Why one of several replicas is not trusted after a power cut.
const UNSYNCED: &str = "the machine went down while messages were synced at an interval: what this \
                        replica has confirmed last may be missing. It is made anew if the others go \
                        on without it";

impl Recovering {
    fn tell_damage(&self) {
        for (group, note) in &self.notes {
            if let Some(asset) = self.registry.get(*group) {
                let (account, stream) = (&asset.account, &asset.config.name);
                tracing::error!("JetStream stream '{account} > {stream}': {note}");
            }
        }
        for u in self.registry.unserved() {
            tell_unserved(&u.record, &u.name, &u.why);
        }
    }

    pub(super) fn take_unused<A>(&self, me: u64, host: &mut dyn Host<A>) -> Vec<Unused<A>> {
        let assets = self.unused.iter().filter_map(|group| self.registry.get(*group));
        let index = self.registry.index();
        let unused = |a| {
            let (placement, account) = (Placement::of(a, me, index), host.account(&a.account));
            Unused::new(a, placement, account, self.stores.clone())
        };
        assets.map(unused).collect()
    }

    pub(super) fn finish<A: Account>(
        mut self,
        host: &mut dyn Host<A>,
        me: u64,
        end: Lsn,
    ) -> Result<(Vec<Member<A>>, Registry), String> {
        self.tell_damage();
        // Members are not changed by a registry that lacks changes.
        let known = if self.lacks_changes() { 0 } else { self.registry.index() };
        let mut members = Vec::new();
        for (group, mut found) in self.streams {
            let config = Arc::new(found.stream.config().clone());
            if !found.is_named() {
                // Its own log knows its configuration best. One of several replicas may be behind.
                self.registry.set_config(group, config.clone());
            }
            let placement = self.registry.get(group);
            let placement = placement.and_then(|a| Placement::of(a, me, known));
            // Only a registry that lacks changes names another one than its files.
            let placement = placement.filter(|p| found.id.is_none_or(|id| id == 0 || id == p.me));
            if found.id.is_none() && placement.as_ref().is_some_and(|p| p.founders != [p.me]) {
                // It has neither voted nor heard of anything.
                found.id = placement.as_ref().map(|p| p.me);
            }
            if placement.is_none()
                && found.id.is_some_and(|id| made_at(id) <= self.registry.index())
            {
                // Alone it would go on with a history that the others do not have.
                leave_out(&mut self.registry, group, found.id, SHARED.to_owned());
                continue;
            }
            let last_seq = found.last_seq();
            let founders = placement.as_ref().map_or(Vec::new(), |p| p.founders.clone());
            let raft = match found.group(group, founders) {
                Ok(raft) => raft,
                Err(e) if found.is_named() => {
                    // The others go on without it.
                    leave_out(&mut self.registry, group, found.id, e.to_string());
                    continue;
                }
                Err(e) => return Err(format!("JetStream stream {}: {e}", config.name)),
            };
            let account = host.account(&found.stream.identity().account);
            let dir = store::dir(&found.stream.identity().account, &config.name, group);
            let (disk, term) = (&*self.stores.disk, raft.term());
            let member = Member::new(found.stream, raft, account, false);
            let has_others = placement.as_ref().is_some_and(|p| p.target.len() > 1);
            let member = match found.id {
                Some(_) if has_others && is_doubted(disk, &dir, term, self.is_doubtful) => {
                    let held = Held { why: UNSYNCED.to_owned(), last_seq };
                    member.among_others(placement).replayed(found.covered, end).doubted(held)
                }
                Some(_) => member.among_others(placement).replayed(found.covered, end),
                None => member.recovered(end).placed(placement),
            };
            members.push(match self.losses.iter().find(|l| l.group == group) {
                Some(loss) => loss.apply(member),
                None => member,
            });
        }
        Ok((members, self.registry))
    }
}

/// Whether the replica in `dir` may have forgotten something: power was cut just now, or earlier
/// in its `term`. The next start would find nothing wrong, so an empty file says so. It is void once
/// the replica has gone on to another term, and goes with its files if it is made anew.
fn is_doubted(disk: &dyn Disk, dir: &str, term: u64, lost_power: bool) -> bool {
    let path = format!("{dir}/doubted-{term}");
    if lost_power
        && let Err(e) = disk.open(&path, OpenMode::Truncate).and_then(|_| disk.sync_dir(dir))
    {
        tracing::warn!("JetStream: noting the power cut in {path}: {e}");
    }
    lost_power || disk.open(&path, OpenMode::Read).is_ok()
}

pub(crate) fn tell_unserved(record: &AssetRecord, stream: &str, why: &str) {
    let account = &record.account;
    if is_shared(&record.members) {
        return tracing::warn!(
            "JetStream stream '{account} > {stream}': the replica of this server cannot be used: {why}. \
             A new one is made if it is to have one, as soon as another leads"
        );
    }
    tracing::error!(
        "JetStream stream '{account} > {stream}' could not be recovered: {why}. Nothing of it was \
         changed; repair its files or restore them from a copy of the store directory and start again, \
         or delete the stream and restore it from a backup"
    );
}
