//! The losses of a running server, until the operator accepts them or other servers have made up
//! for them.

use super::{Loss, write};
use crate::assets::{Asset, Assets, META_GROUP};
use gust_jetstream::registry::made_at;
use gust_storage::disk::Disk;
use parking_lot::Mutex;
use std::io;

/// See the module documentation.
#[derive(Debug)]
pub struct Losses {
    all: Mutex<Vec<Loss>>,
    /// The registry lacked changes at the start, and was to get them from its leader.
    was_forgetful: bool,
}

impl Losses {
    /// With what recovery found.
    pub fn new(losses: Vec<Loss>, assets: &Assets) -> Self {
        Self { all: Mutex::new(losses), was_forgetful: assets.is_forgetful() }
    }

    /// Those that were not accepted.
    pub fn open(&self) -> Vec<Loss> {
        self.all.lock().iter().filter(|l| !l.accepted).cloned().collect()
    }

    /// Accepts those of `groups` and returns them. Waits for the disk; after an error nothing is
    /// accepted.
    pub fn accept(&self, disk: &dyn Disk, groups: &[u64]) -> io::Result<Vec<Loss>> {
        self.change(disk, |l| groups.contains(&l.group), |_| false, Vec::new())
    }

    /// Forgets the losses of deleted streams, of replaced replicas and of a registry that is whole
    /// again. Accepts and returns those of streams that lacked only their record, which the others
    /// had. Waits for the disk; what cannot be written is left to the next call.
    pub fn review(&self, disk: &dyn Disk, assets: &Assets) -> Vec<Loss> {
        if assets.is_forgetful() {
            return Vec::new();
        }
        // Before the members: they are at least as new.
        let index = assets.index();
        let is_over = |loss: &Loss| match assets.get(loss.group) {
            _ if loss.group == META_GROUP => self.was_forgetful && !could_begin_anew(assets),
            Some(a) => {
                let is_member = [a.members, a.wanted, a.leaving].concat().contains(&loss.replica);
                (1..=index).contains(&made_at(loss.replica)) && !is_member
            }
            None => true,
        };
        let done = self.change(
            disk,
            |l| self.was_forgetful && l.is_unrecorded,
            is_over,
            self.forgotten(assets),
        );
        done.unwrap_or_else(|e| {
            tracing::debug!("JetStream: taking note of losses that are made up for: {e}");
            Vec::new()
        })
    }

    /// The loss of the registry is also one of the replicas that were set aside when it came back.
    /// For them it lasts until they are replaced, whatever files a later start finds.
    fn forgotten(&self, assets: &Assets) -> Vec<Loss> {
        let all = self.all.lock().clone();
        let cause = all.iter().find(|l| l.group == META_GROUP && self.was_forgetful);
        let Some(cause) = cause else { return Vec::new() };
        let loss = |asset: &Asset| {
            let (group, replica) = (asset.group, asset.member_on(assets.replica())?);
            let (account, stream) = (asset.account.to_string(), asset.config.name.clone());
            let is_new = !all.iter().any(|l| (l.group, l.replica) == (group, replica));
            is_new.then(|| Loss { account, stream, group, replica, ..cause.clone() })
        };
        assets.read(|r| r.unserved().filter_map(|u| loss(r.get(u.record.group)?)).collect())
    }

    fn change(
        &self,
        disk: &dyn Disk,
        accepts: impl Fn(&Loss) -> bool,
        is_over: impl Fn(&Loss) -> bool,
        new: Vec<Loss>,
    ) -> io::Result<Vec<Loss>> {
        let before = self.all.lock().clone();
        let mut all: Vec<Loss> =
            before.iter().filter(|l| !is_over(l)).cloned().chain(new).collect();
        let mut accepted = Vec::new();
        for loss in all.iter_mut().filter(|l| !l.accepted && accepts(l)) {
            loss.accepted = true;
            accepted.push(loss.clone());
        }
        if all != before {
            write(disk, &all)?;
            *self.all.lock() = all;
        }
        Ok(accepted)
    }
}

/// Whether a replica is set aside that a start would take for one that has no files yet. Only the
/// loss of the registry tells it otherwise.
fn could_begin_anew(assets: &Assets) -> bool {
    assets.decide(|r| {
        let mut aside = r.unserved().filter_map(|u| r.get(u.record.group));
        aside.any(|a| r.is_founding(a.group) || !a.wanted.is_empty())
    })
}
