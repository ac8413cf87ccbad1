//! Which files of the log are still needed, and what becomes of the others.

use super::segment::Spare;
use super::{Lsn, Wal, WalError};
use crate::wal::format::PAGE;

impl Wal {
    /// Says that records of `group` below `lsn` are not needed any more, because
    /// a synced checkpoint holds what they say. Floors only rise; they are not
    /// stored, so after an open the owner sets them again.
    pub fn set_floor(&mut self, group: u64, lsn: Lsn) {
        let floor = self.floors.entry(group).or_insert(0);
        *floor = lsn.max(*floor);
    }

    /// Says that no record of `group` so far is needed any more.
    pub fn release_group(&mut self, group: u64) {
        self.set_floor(group, self.next);
    }

    /// Lets files with gaps be recycled like others: their groups were repaired
    /// or given up.
    pub fn release_damaged(&mut self) {
        self.segments.iter_mut().for_each(|s| s.damaged = false);
        // The empty file that stood for a lost log; if it stays it is recycled.
        let stand_in = self.segments.front().filter(|s| s.capacity == 0 && self.segments.len() > 1);
        if stand_in.is_some_and(|s| self.disk.remove(&s.path).is_ok()) {
            self.segments.pop_front();
        }
    }

    /// Recycles the oldest files as long as no group needs them; returns how
    /// many. The file being written stays.
    pub fn recycle(&mut self) -> Result<usize, WalError> {
        self.check_fence()?;
        let mut done = 0;
        while self.segments.len() > 1 && !self.front_is_pinned() {
            self.reach_from_second().map_err(WalError::io("noting the reach of", &self.dir))?;
            self.recycle_front()?;
            done += 1;
        }
        if done > 0 {
            let Self { floors, segments, .. } = self;
            floors.retain(|g, _| segments.iter().any(|s| s.groups.contains_key(g)));
            self.witness_recycled();
        }
        Ok(done)
    }

    /// Bytes between `lsn` and the end of the log, as far as files hold them.
    pub fn bytes_since(&self, lsn: Lsn) -> u64 {
        let ends = self.segments.iter().skip(1).map(|s| s.first_lsn).chain([self.next]);
        let parts = self.segments.iter().zip(ends).map(|(s, next)| {
            // A damaged end leaves a hole between its lsns and the next file's.
            let end = next.min(s.first_lsn + s.capacity.saturating_sub(PAGE));
            end.saturating_sub(lsn.max(s.first_lsn))
        });
        parts.sum()
    }

    /// Bytes the log holds: what a recovery would read.
    pub fn live_bytes(&self) -> u64 {
        self.bytes_since(0)
    }

    /// Groups that keep the oldest file from being recycled, at most `limit`,
    /// each with the lsn its floor has to exceed. Empty if there is only the
    /// file being written.
    pub fn pinning(&self, limit: usize) -> Vec<(u64, Lsn)> {
        if self.segments.len() < 2 {
            return Vec::new();
        }
        let groups = self.segments.front().into_iter().flat_map(|s| &s.groups);
        groups.map(|(g, l)| (*g, *l)).filter(|(g, l)| self.pins(*g, *l)).take(limit).collect()
    }

    /// Says whether the disk is short of space. While it is, the log keeps no more
    /// spare files than it needs to go on, and recycled ones are removed.
    pub fn set_short(&mut self, short: bool) {
        self.short = short;
        while self.spares.len() > self.spares_to_keep() && self.drop_spare(0) {}
    }

    /// Gives back the spare files that only a busy log needs. The next ones are small,
    /// until something is appended again.
    pub fn rest(&mut self) {
        self.resting = !self.short;
        while let Some(i) = self.spares.iter().position(|s| !self.keeps(s.len))
            && self.drop_spare(i)
        {}
    }

    /// Whether a file of `len` bytes is worth keeping as a spare one.
    fn keeps(&self, len: u64) -> bool {
        let most = if self.resting { self.opts.first_bytes } else { self.opts.segment_bytes };
        (self.opts.first_bytes..=most).contains(&len)
    }

    /// Gives a spare file back to the disk, so that others find room whose work lets
    /// the log recycle its files. Keeps the last one; whether there was another.
    pub fn give_way(&mut self) -> bool {
        self.spares.len() > 1 && self.drop_spare(0)
    }

    /// Whether a file holds records that are not encrypted with the key of today. It goes
    /// once nobody needs them.
    pub fn is_outdated(&self) -> bool {
        let key = self.disk.encryption().key();
        self.segments.iter().any(|s| s.header.as_ref().is_some_and(|h| h.key != key))
    }

    fn drop_spare(&mut self, i: usize) -> bool {
        let spare = self.spares.remove(i);
        let removed = self.disk.remove(&spare.path);
        if let Err(e) = &removed {
            tracing::warn!(path = spare.path, error = %e, "removing a spare log file");
        }
        removed.is_ok()
    }

    fn spares_to_keep(&self) -> usize {
        if self.short { self.opts.spares } else { self.opts.keep_spares }
    }

    fn pins(&self, group: u64, last: Lsn) -> bool {
        self.floors.get(&group).is_none_or(|floor| last >= *floor)
    }

    fn front_is_pinned(&mut self) -> bool {
        let Some(front) = self.segments.front() else { return true };
        if front.damaged {
            return true;
        }
        // Most calls find the same group in the way; do not walk all of them.
        if let Some(g) = self.pinned_by
            && front.groups.get(&g).is_some_and(|last| self.pins(g, *last))
        {
            return true;
        }
        self.pinned_by = front.groups.iter().find(|(g, l)| self.pins(**g, **l)).map(|(g, _)| *g);
        self.pinned_by.is_some()
    }

    /// The directory sync after each rename keeps the numbers on disk free of
    /// holes, whatever a crash does.
    fn recycle_front(&mut self) -> Result<(), WalError> {
        let Some(front) = self.segments.front() else { return Ok(()) };
        let (path, file) = (front.path.clone(), front.file.clone());
        let len = file.len().map_err(WalError::io("reading length of", &path))? / PAGE * PAGE;
        // What is not encrypted with the key of today is not to lie about.
        let key = self.disk.encryption().key();
        let tells = key != 0 && front.header.as_ref().is_none_or(|header| header.key != key);
        let keep = self.keeps(len) && self.spares.len() < self.spares_to_keep() && !tells;
        if keep {
            let to = self.new_spare_path();
            self.disk.rename(&path, &to).map_err(WalError::io("recycling", &path))?;
            self.spares.push(Spare { path: to, len, fresh: false });
        } else {
            self.disk.remove(&path).map_err(WalError::io("removing", &path))?;
        }
        self.segments.pop_front();
        // Unsynced, the name may be there again after a crash, so the file must
        // not be written to: as serious as any other failed sync.
        self.disk.sync_dir(&self.dir).map_err(|e| self.fence("syncing directory", &e))?;
        Ok(())
    }
}
