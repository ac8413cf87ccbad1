//! What a stream does for the disk: checkpoints, so that the log can be recycled, and
//! giving back the files and blocks that nobody needs.
//!
//! All of the waiting is done by a [`Job`].

use super::Member;
use crate::io::{Account, Io, Job, JobDone, Output};
use crate::loss;
use crate::meta::replica_of;
use crate::mistake::{Mistake, makes};
use crate::room::Room;
use bytes::BytesMut;
use gust_jetstream::effect::Nanos;
use gust_jetstream::stream::LONG;
use gust_storage::store::StoreError;
use gust_storage::store::file::{CheckpointDone, CheckpointJob, CompactionDone, FileStore, Upkeep};
use gust_storage::wal::Lsn;

/// While the disk has ample room less than this is not worth a checkpoint.
const WORTH: u64 = 8 << 20;

/// What to tell of a stream whose checkpoint failed for good.
const NO_CHECKPOINTS: &str = "its files could not be synced. What it takes in is safe in the log, \
                              which cannot give that up: check the disk, then restart the server";

/// What a checkpoint is to hold; `None`: there is to be none.
type Captured = Option<Result<CheckpointJob, StoreError>>;

impl<A: Account> Member<A> {
    /// Begins a checkpoint unless one is under way or nothing has changed.
    pub(crate) fn checkpoint(&mut self, io: &mut Io<'_, A>) {
        if self.coverage.wants_checkpoint() && !self.must_stay() {
            self.start_checkpoint(io);
        }
    }

    fn can_checkpoint(&self) -> bool {
        // One that stopped inside an entry holds a part of it, which the replay
        // of that entry could not stand.
        self.stream.poisoned().is_none() && !self.coverage.is_broken()
    }

    /// Whether its files are to stay as they are.
    fn must_stay(&self) -> bool {
        self.is_copied() || self.is_to_be_replaced()
    }

    /// What is wrong with it until a restart or a repair.
    pub fn fault(&self) -> Option<&str> {
        let broken = self.coverage.is_broken().then_some(NO_CHECKPOINTS);
        self.stream.poisoned().or(broken).or_else(|| self.peers.as_ref()?.audit.drift())
    }

    /// Whether messages or files were given up since this was asked last.
    pub(crate) fn take_untidy(&mut self) -> bool {
        !self.memory && self.stream.store_mut().as_file().is_some_and(FileStore::take_untidy)
    }

    /// Gives space back if that is worth it; whether to ask again later.
    pub(crate) fn keep_up(&mut self, io: &mut Io<'_, A>, room: Room) -> bool {
        if self.memory || !self.can_checkpoint() || self.must_stay() {
            return false;
        }
        let Some(store) = self.stream.store_mut().as_file() else { return false };
        let worth = match room {
            // An eighth of the stream bounds what this costs one that is always
            // written to.
            Room::Ample => WORTH.max(store.file_bytes() / 8),
            Room::Scarce => WORTH / 8,
            Room::Short => 1,
        };
        let wanted = match store.upkeep(worth) {
            // On a full disk a copy would find no room, again and again.
            Upkeep::None if room != Room::Short => store.renewal(),
            wanted => wanted,
        };
        match wanted {
            Upkeep::None => return false,
            Upkeep::Checkpoint if self.coverage.is_running() => {}
            Upkeep::Checkpoint => self.start_checkpoint(io),
            Upkeep::Compaction if makes(Mistake::NoCompaction) => {}
            Upkeep::Compaction => self.start_compaction(io),
        }
        true
    }

    pub(super) fn start_checkpoint(&mut self, io: &mut Io<'_, A>) {
        if self.memory || self.wants_away() {
            return;
        }
        let file = self.stream.store_mut().as_file();
        if file.is_none_or(|f| f.checkpoint_effort() <= LONG) {
            let captured = self.capture(io.around.now());
            return self.run_checkpoint(io, captured);
        }
        self.leave_for(Box::new(|member, now| {
            let captured = member.capture(now);
            Box::new(move |member, io| member.run_checkpoint(io, captured))
        }));
    }

    fn run_checkpoint(&mut self, io: &mut Io<'_, A>, captured: Captured) {
        let Some(job) = self.judge(io, captured) else { return };
        let job = Box::new(Job::Checkpoint(job, self.coverage.begin()));
        io.out.push(Output::Job { group: self.group.id(), job });
    }

    pub(super) fn begin_checkpoint(&mut self, io: &mut Io<'_, A>) -> Option<CheckpointJob> {
        let captured = self.capture(io.around.now());
        self.judge(io, captured)
    }

    fn judge(&mut self, io: &mut Io<'_, A>, captured: Captured) -> Option<CheckpointJob> {
        match captured? {
            Ok(job) => Some(job),
            Err(e) => {
                self.checkpoint_failed(io, &e);
                None
            }
        }
    }

    fn capture(&mut self, now: Nanos) -> Captured {
        if !self.can_checkpoint() {
            return None;
        }
        let (index, term) = self.stream.applied();
        let mut app = BytesMut::new();
        self.stream.checkpoint_app(&mut app);
        if self.is_shared() {
            loss::put_replica(&mut app, &replica_of(self.group.node(), &self.group, None));
        }
        loss::put_covered(&mut app, self.coverage.covers(), now);
        Some(self.stream.store_mut().as_file()?.begin_checkpoint(index, term, &app))
    }

    /// One of its jobs has ended; whether there may be space to give back at once.
    pub(crate) fn job_done(&mut self, io: &mut Io<'_, A>, done: JobDone) -> bool {
        match done {
            JobDone::Checkpoint(result, lsn) => match self.checkpointed(io, result, lsn) {
                Some(lsn) => {
                    // The log lets go of what shows that this replica had files, so that cannot wait
                    // for one that is away. A quorum has some, or nothing would be applied.
                    if self.is_shared() && self.stream.applied().0 > 0 {
                        io.out.push(Output::Founded(self.group.id()));
                    }
                    io.out.push(Output::Floor { group: self.group.id(), lsn });
                    true
                }
                None => false,
            },
            JobDone::Compaction(result) => {
                let done = result.is_ok();
                self.compacted(result);
                done
            }
            JobDone::Scrub(done) => {
                self.scrubbed(done);
                false
            }
            // The registry's.
            JobDone::Snapshot(..) => false,
        }
    }

    /// A checkpoint covering `lsn` has ended. If it is durable, the log below the
    /// result is not needed any more.
    fn checkpointed(
        &mut self,
        io: &mut Io<'_, A>,
        result: Result<CheckpointDone, StoreError>,
        lsn: Lsn,
    ) -> Option<Lsn> {
        match result {
            Ok(mut done) => {
                let parts = std::mem::take(&mut done.parts);
                for e in &done.damaged {
                    tracing::error!("{}: {e}. Its block stays as it is", self.label());
                }
                if let Some(file) = self.stream.store_mut().as_file() {
                    file.finish_checkpoint(done);
                }
                self.checkpoint_is_there(parts);
                Some(self.coverage.done(lsn))
            }
            Err(e) => {
                self.checkpoint_failed(io, &e);
                None
            }
        }
    }

    /// The log keeps what the checkpoint would have held.
    pub(super) fn checkpoint_failed(&mut self, io: &mut Io<'_, A>, e: &StoreError) {
        // After damage the next one does without what is damaged.
        self.coverage.failed(e.is_disk_full() || e.is_damage());
        if e.is_damage() {
            return tracing::error!("{}: checkpoint: {e}; it is tried again", self.label());
        }
        if !e.is_disk_full() {
            return tracing::error!(
                "{}: checkpoint: {e}; there is no other before a restart, check the disk",
                self.label()
            );
        }
        // It is tried again and again; that the disk is full is said once, elsewhere.
        tracing::debug!("{}: checkpoint: {e}", self.label());
        io.out.push(Output::GiveWay);
    }

    fn start_compaction(&mut self, io: &mut Io<'_, A>) {
        let job = match self.stream.store_mut().as_file().map(FileStore::begin_compaction) {
            Some(Ok(Some(job))) => job,
            Some(Err(e)) => return tracing::error!("{}: compaction: {e}", self.label()),
            Some(Ok(None)) | None => return,
        };
        let job = Box::new(Job::Compaction(job));
        io.out.push(Output::Job { group: self.group.id(), job });
    }

    fn compacted(&mut self, result: Result<CompactionDone, StoreError>) {
        let Some(file) = self.stream.store_mut().as_file() else { return };
        match file.finish_compaction(result) {
            Err(e) if !e.is_disk_full() => {
                tracing::error!("{}: compaction: {e}; the messages stay as they are", self.label());
            }
            _ => {}
        }
    }
}
