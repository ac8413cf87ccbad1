//! The log lane: what all shards submitted is written together and synced once.
//!
//! [`Lane::submit`] queues, [`Lane::write`] appends, [`Lane::sync`] makes durable and
//! gives back whose it was. In the server a thread does these in turn: everything
//! that was submitted while a sync ran goes into the next block, so batches form by
//! themselves.
//!
//! A full disk is a state that the lane enters and leaves, never a wait. It goes on
//! in the spare files of the log; what finds no room there stays queued, in order,
//! and goes with the first [`Lane::write`] that finds some. The last bit is kept for
//! what makes room, see [`Lane::submit_first`].
//!
//! Limit: submissions hold what the groups have uncommitted, which who submits has
//! to bound.

use crate::kept::{Kept, Relief};
use crate::mistake::{Mistake, makes};
use gust_storage::wal::{Lsn, SpareJob, Wal, WalError, WalRecord};

/// Records are cut into batches of about this many bytes.
const MAX_BATCH: usize = 16 << 20;
/// Of the log's last room so much is for [`Lane::submit_first`].
const LAST_ROOM: u64 = 256 << 10;
/// So many times what checkpoints are asked for at the log may hold. Streams that write
/// some let go of it before.
const LONG: u64 = 4;

/// The lane; `W` tells whose a submission is.
pub struct Lane<W> {
    wal: Wal,
    first: Queue<W>,
    queue: Queue<W>,
    written: Vec<W>,
    /// Something of `first`, or a vote, was written and not synced.
    first_unsynced: bool,
    full: bool,
    /// Ask for checkpoints when the log holds more than this.
    checkpoint_bytes: u64,
    /// Bytes it held when they were asked for last.
    asked: u64,
    kept: Kept,
    /// The last [`Relief`] failed: there is no other before the log holds more than this.
    relieve_above: u64,
}

/// Submissions that are not written, or only in part.
struct Queue<W> {
    records: Vec<WalRecord>,
    /// Each with the number of records up to its last one.
    whose: Vec<(usize, W)>,
}

/// What is durable now.
#[derive(Debug)]
pub struct Durable<W> {
    /// Whose it is, in the order of their submissions.
    pub whose: Vec<W>,
    /// Lsn after the last of it.
    pub end: Lsn,
}

impl<W> Lane<W> {
    /// A lane over an opened log. More than `checkpoint_bytes` in it are a reason to
    /// ask for checkpoints.
    pub fn new(wal: Wal, checkpoint_bytes: u64) -> Self {
        Lane {
            kept: Kept::find(&**wal.disk()),
            relieve_above: 0,
            wal,
            first: Queue::new(),
            queue: Queue::new(),
            written: Vec::new(),
            first_unsynced: false,
            full: false,
            checkpoint_bytes,
            asked: 0,
        }
    }

    /// The log.
    pub fn wal(&self) -> &Wal {
        &self.wal
    }

    /// Queues `records`.
    pub fn submit(&mut self, records: Vec<WalRecord>, whose: W) {
        self.queue.push(records, whose);
    }

    /// As [`Lane::submit`], before everything else and into the last room of a full
    /// disk: for the registry of streams. Its records are small and few, and deleting
    /// a stream is how an operator makes room.
    pub fn submit_first(&mut self, records: Vec<WalRecord>, whose: W) {
        self.first.push(records, whose);
    }

    /// Appends what is queued, as far as it finds room. An error is final: the log is
    /// fenced.
    pub fn write(&mut self) -> Result<(), WalError> {
        if self.append(true)? {
            self.append(false)?;
        }
        Ok(())
    }

    /// Appends one of the queues; false: there is no room for all of it.
    fn append(&mut self, first: bool) -> Result<bool, WalError> {
        let (mut done, mut at_once) = (0, usize::MAX);
        loop {
            let most = self.most(first);
            let queue = if first { &mut self.first } else { &mut self.queue };
            let rest = &queue.records[done..];
            let mut bytes = 0;
            let fits = |r: &&WalRecord| {
                bytes += r.encoded_len();
                bytes <= most
            };
            let n = rest.iter().take(at_once).take_while(fits).count();
            // One that is too large for a batch is tried alone, unless room is kept.
            let n = if first || !self.full { n.max(1).min(rest.len()) } else { n };
            if n == 0 {
                self.written.extend(queue.take(done));
                return Ok(queue.whose.is_empty());
            }
            match self.wal.append(&rest[..n]) {
                Ok(_) => {
                    done += n;
                    let is_vote = |r: &WalRecord| matches!(r, WalRecord::Replica { state, .. } if !state.is_only());
                    self.first_unsynced |= first || rest[..n].iter().any(is_vote);
                }
                Err(e) if !e.is_disk_full() => return Err(e),
                // In smaller pieces some of it goes into the log's spare room.
                Err(_) if !self.full => self.full = true,
                Err(_) if n > 1 => at_once = n / 2,
                Err(_) => {
                    self.written.extend(queue.take(done));
                    return Ok(false);
                }
            }
        }
    }

    /// Most bytes of records to be written at once.
    fn most(&self, first: bool) -> usize {
        if !self.full {
            return MAX_BATCH;
        }
        let kept = if first { 0 } else { LAST_ROOM.min(self.checkpoint_bytes / 32) };
        let room = self.wal.room().saturating_sub(kept).min(self.wal.fits());
        (room as usize).min(MAX_BATCH)
    }

    /// Whether something waits to be written or to be given back.
    pub fn is_busy(&self) -> bool {
        let queued = |q: &Queue<W>| !q.whose.is_empty();
        queued(&self.first) || queued(&self.queue) || self.has_written()
    }

    /// Whether there is something for [`Lane::sync`].
    pub fn has_written(&self) -> bool {
        !self.written.is_empty()
    }

    /// Whether something of [`Lane::submit_first`] was written that no sync covers. Files
    /// are made and removed because of it, so it must not be [handed
    /// back](Lane::hand_back) before. The same holds for a vote: who forgot it could help two to
    /// lead in one term.
    pub fn must_sync(&self) -> bool {
        self.first_unsynced
    }

    /// Makes everything written durable. An error is final.
    pub fn sync(&mut self) -> Result<Durable<W>, WalError> {
        if !makes(Mistake::AckUnsynced) {
            self.wal.sync()?;
        }
        self.first_unsynced = false;
        Ok(self.hand_back())
    }

    /// What was written and not given back, whether it is durable or not: for who
    /// promises less.
    pub fn hand_back(&mut self) -> Durable<W> {
        Durable { whose: std::mem::take(&mut self.written), end: self.wal.next_lsn() }
    }

    /// Gives up what is not durable, because the log failed; nobody is to wait for it.
    /// Whose it was.
    pub fn abandon(&mut self) -> Vec<W> {
        let mut whose = std::mem::take(&mut self.written);
        for queue in [&mut self.first, &mut self.queue] {
            let queue = std::mem::replace(queue, Queue::new());
            whose.extend(queue.whose.into_iter().map(|(_, whose)| whose));
        }
        whose
    }

    /// Vouches for the end of the log when nothing was written for about 20 ms. An
    /// error is final.
    pub fn idle(&mut self) -> Result<(), WalError> {
        match self.wal.mark_idle() {
            Err(e) if !e.is_disk_full() => Err(e),
            // The next records vouch for it.
            _ => Ok(()),
        }
    }

    /// Ends the log in good order: nothing is written after this.
    pub fn close(&mut self) -> Result<(), WalError> {
        self.wal.close()
    }

    /// Whether the disk gave the log no space when it asked last.
    pub fn is_full(&self) -> bool {
        self.full
    }

    /// Whether something found no room and waits.
    pub fn is_stuck(&self) -> bool {
        self.full && self.is_busy()
    }

    /// A spare file that is to be made, away from the lane, and handed to
    /// [`Lane::add_spare`]. On a full disk to be asked for again and again: that is
    /// how the lane finds out that there is room.
    pub fn wants_spare(&mut self) -> Option<SpareJob> {
        let job = self.wal.wants_spare();
        if job.is_none() && !self.wal.makes_spare() && !makes(Mistake::FullForEver) {
            self.full = false;
        }
        job
    }

    /// Takes back a job. One that failed says that the disk is full.
    pub fn add_spare(&mut self, job: SpareJob) {
        let full = !self.wal.add_spare(job);
        self.full = full || (self.full && makes(Mistake::FullForEver));
    }

    /// Says whether the disk is short of space: then the log keeps fewer files.
    pub fn set_short(&mut self, short: bool) {
        self.wal.set_short(short);
    }

    /// Gives back the space that only a busy log needs.
    pub fn rest(&mut self) {
        self.wal.rest();
    }

    /// Gives some of the log's spare room to a checkpoint that found none, which will
    /// make up for it.
    pub fn give_way(&mut self) {
        self.wal.give_way();
    }

    /// Records of `group` below `lsn` are in a synced checkpoint.
    pub fn set_floor(&mut self, group: u64, lsn: Lsn) {
        self.wal.set_floor(group, lsn);
        self.kept.let_go(group, lsn);
    }

    /// `group` is gone, with what it still had queued.
    pub fn release(&mut self, group: u64) {
        self.queue.forget(group);
        self.wal.release_group(group);
        self.kept.let_go(group, Lsn::MAX);
    }

    /// Work to be done away from the lane and handed to [`Lane::relieved`], when streams
    /// that write no checkpoints keep more of the log than all are to have.
    pub fn wants_relief(&mut self) -> Option<Relief> {
        let long = self.relieve_above.max(LONG * self.checkpoint_bytes);
        let is_long = self.wal.live_bytes() > long;
        self.kept.next(&self.wal, is_long)
    }

    /// Takes it back. There may be files to [recycle](Lane::recycle).
    pub fn relieved(&mut self, relief: Relief) {
        self.relieve_above = match self.kept.take(relief) {
            Some((groups, end)) => {
                groups.into_iter().for_each(|group| self.wal.set_floor(group, end));
                0
            }
            None => self.wal.live_bytes() + self.checkpoint_bytes / 4,
        };
    }

    /// Gives back the files that nobody needs. After an error the log may be fenced.
    pub fn recycle(&mut self) -> Result<usize, WalError> {
        let done = self.wal.recycle();
        self.asked = self.asked.min(self.wal.live_bytes());
        done
    }

    /// Whether it is time to ask everybody for checkpoints, so that the log can be
    /// recycled; says so once for each time it grew by half.
    pub fn wants_checkpoints(&mut self) -> bool {
        let live = self.wal.live_bytes();
        let due = live > self.checkpoint_bytes && live > self.asked + self.checkpoint_bytes / 2;
        if due {
            self.asked = live;
        }
        due
    }
}

impl<W> Queue<W> {
    fn new() -> Self {
        Queue { records: Vec::new(), whose: Vec::new() }
    }

    fn push(&mut self, mut records: Vec<WalRecord>, whose: W) {
        if self.records.is_empty() {
            self.records = records;
        } else {
            self.records.append(&mut records);
        }
        self.whose.push((self.records.len(), whose));
    }

    /// Takes out the first `n` records; whose submissions are written with them.
    fn take(&mut self, n: usize) -> impl Iterator<Item = W> {
        if n == self.records.len() {
            self.records.clear();
        } else {
            self.records.drain(..n);
        }
        let whole = self.whose.partition_point(|(end, _)| *end <= n);
        let done: Vec<(usize, W)> = match whole == self.whose.len() {
            true => std::mem::take(&mut self.whose),
            false => self.whose.drain(..whole).collect(),
        };
        self.whose.iter_mut().for_each(|(end, _)| *end -= n);
        done.into_iter().map(|(_, whose)| whose)
    }

    /// Forgets the records of a group.
    fn forget(&mut self, group: u64) {
        let mut left = Vec::with_capacity(self.records.len());
        let mut records = std::mem::take(&mut self.records).into_iter();
        let mut before = 0;
        for (end, _) in &mut self.whose {
            left.extend(records.by_ref().take(*end - before).filter(|r| r.group() != group));
            before = std::mem::replace(end, left.len());
        }
        self.records = left;
    }
}

impl<W> std::fmt::Debug for Lane<W> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lane")
            .field("wal", &self.wal)
            .field("full", &self.full)
            .finish_non_exhaustive()
    }
}
