//! A replica of the registry that is too far behind for the log of who leads goes on from the
//! leader's state. What that says of streams here follows as from the changes themselves.

use super::{Meta, replica_of};
use crate::assets::{Asset, Registry, Snapshot, write_snapshot};
use crate::engine::Input;
use crate::io::{Account, Io, Output};
use crate::loss::FORGOTTEN;
use crate::recovery::tell_unserved;
use gust_jetstream::config::StorageType;
use gust_raft::ResumeError;

impl Meta {
    /// Goes on from the state of who leads, if there is an offer.
    pub(super) fn take_offer<A: Account>(&mut self, io: &mut Io<'_, A>) {
        let Some(group) = &mut self.group else { return };
        let Some(offer) = group.take_offer().or(self.offer.take()) else { return };
        match group.can_resume(&offer) {
            Ok(()) => {}
            // When the log has what is under way.
            Err(ResumeError::Busy) => {
                self.offer = Some(offer);
                return;
            }
            Err(e) => return tracing::debug!("JetStream: the registry of another server: {e}"),
        }
        let mut snapshot: Snapshot = match serde_json::from_slice(&offer.data) {
            Ok(snapshot) => snapshot,
            Err(e) => return tracing::error!("JetStream: the registry of another server: {e}"),
        };
        // That a stream had files here holds whatever the leader knows of it.
        self.assets.read(|r| snapshot.founding.retain(|g| !r.knows(*g) || r.is_founding(*g)));
        let replica = Some(replica_of(self.assets.replica(), group, Some(&offer)));
        let kept = Snapshot { replica, covered: self.coverage.covers(), ..snapshot.clone() };
        let assets = self.assets.clone();
        let mut offers = assets.saving();
        // Both generations: from an older one the log does not lead here.
        let written = (0..2).try_for_each(|_| write_snapshot(&*self.stores.disk, &kept));
        if let Err(e) = written {
            // The leader offers it again.
            return tracing::error!("JetStream: keeping the registry of another server: {e}");
        }
        *offers += 1;
        match group.resume(&offer) {
            Ok(()) => self.replace(io, snapshot),
            Err(e) => tracing::error!("JetStream: the registry of another server: {e}"),
        }
    }

    /// What a damaged registry did not know may have been here all the same. Such a replica must
    /// not begin anew under its id, nor a stream that was written to as an empty one.
    fn set_forgotten_aside<A: Account>(&self, io: &mut Io<'_, A>, old: &Registry) {
        let me = self.assets.replica();
        let all: Vec<Asset> =
            self.assets.decide(|r| r.all().filter(|a| a.is_on(me)).cloned().collect());
        for asset in all {
            let (group, before) = (asset.group, old.get(asset.group).filter(|a| a.is_on(me)));
            let is_forgotten = match before {
                Some(before) => before.is_shared() && before.member_on(me) != asset.member_on(me),
                None if asset.is_shared() => true,
                None => {
                    !old.knows(group)
                        && asset.config.storage == StorageType::File
                        && !self.assets.decide(|r| r.is_founding(group))
                }
            };
            if is_forgotten {
                tell_unserved(&asset.record(), &asset.config.name, FORGOTTEN);
                self.assets.decide(|r| r.set_aside(group, FORGOTTEN.to_owned()));
            }
            if is_forgotten && before.is_some() && !old.is_set_aside(group) {
                // An older replica runs in its place.
                io.out.push(Output::Give(group, Input::Remove(group, Box::new(|| {}))));
            }
        }
    }

    /// Ends the replicas that this store had as another server. Their files stay for as long as
    /// the registry names them.
    fn end_former<A: Account>(&self, io: &mut Io<'_, A>, old: &Registry) {
        let (me, former) = (self.assets.replica(), self.former);
        for asset in old.all().filter(|a| a.is_shared() && a.is_on(former) && !a.is_on(me)) {
            let group = asset.group;
            self.assets.decide(|r| match r.get(group).map(|a| a.is_on(former) || a.is_on(me)) {
                Some(true) => {}
                Some(false) => r.files_left(asset.record()),
                None => r.found_deleted(asset.record()),
            });
            io.out.push(Output::Give(group, Input::Remove(group, Box::new(|| {}))));
        }
    }

    /// Takes over a registry that knows more.
    fn replace<A: Account>(&mut self, io: &mut Io<'_, A>, snapshot: Snapshot) {
        let new = Registry::restore(snapshot);
        let me = self.assets.replica();
        let old = self.assets.decide(|r| std::mem::replace(r, new));
        let served = old.all().filter(|a| !old.is_set_aside(a.group)).map(|a| (a.record(), None));
        let unserved = old.unserved().map(|u| (u.record.clone(), Some((u.why.clone(), u.known))));
        for (record, why) in served.chain(unserved).filter(|(r, _)| r.is_on(me)) {
            let group = record.group;
            let is_gone = self.assets.decide(|r| {
                if r.is_gone(group) {
                    // The leader has no files of it, and remembers none.
                    r.found_deleted(record);
                    return true;
                }
                if !r.knows(group) {
                    // Nobody said that it was deleted.
                    r.adopt(record);
                }
                if let Some((why, known)) = why {
                    r.set_aside_as_of(group, why, known);
                }
                false
            });
            if is_gone {
                io.out.push(Output::Give(group, Input::Remove(group, Box::new(|| {}))));
            }
        }
        let was_forgetful = self.assets.is_forgetful();
        if was_forgetful {
            self.end_former(io, &old);
            self.set_forgotten_aside(io, &old);
        }
        for group in std::mem::take(&mut self.logged) {
            let is_over =
                |r: &Registry| r.is_gone(group) || r.get(group).is_some_and(|a| !a.is_on(me));
            if !old.get(group).is_some_and(|a| a.is_on(me)) && self.assets.read(is_over) {
                io.out.push(Output::Gone(group));
            }
        }
        self.assets.is_whole();
        for asset in self.assets.all().iter().filter(|a| !old.knows(a.group)) {
            self.begin(io, asset, Box::new(|| {}));
        }
        let members = |a: &Asset| (a.members.clone(), a.wanted.clone(), a.leaving.clone());
        let moved = |a: &&Asset| {
            old.get(a.group)
                .is_some_and(|old| members(old) != members(a) || was_forgetful && a.is_shared())
        };
        let here = |a: &&Asset| a.is_on(me) || old.get(a.group).is_some_and(|old| old.is_on(me));
        let groups = |r: &mut Registry| -> Vec<u64> {
            r.all().filter(moved).filter(here).map(|a| a.group).collect()
        };
        self.assets.decide(groups).into_iter().for_each(|group| self.place(io, group));
        let (assets, last) = (self.assets.clone(), self.assets.index());
        io.out.tell(move || assets.set_known(last));
    }
}
