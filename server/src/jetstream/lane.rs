//! The thread of the log lane: steps [`gust_node::Lane`] with what the shards submit.
//!
//! Everything that was submitted while a sync ran goes into the next block. Nothing
//! else in the process waits for a sync.
//!
//! A full disk is a state of the lane, in which [`LaneState::is_full`] makes publishes
//! be refused at the door; the thread goes on taking work and looks for room four
//! times a second. A failed sync is never retried, for the kernel marks the pages
//! clean: the lane is fenced and JetStream stops here, core NATS goes on.

use gust_node::Relief;
use gust_node::assets::META_GROUP;
use gust_node::store::has_handles;
use gust_storage::wal::{Lsn, SpareJob, Wal, WalError, WalRecord};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

/// After this long without work the last block is vouched for by a mark.
const IDLE_MARK: Duration = Duration::from_millis(20);
/// After so long without work the log gives space back, in a few steps.
const QUIET: Duration = Duration::from_secs(4);
/// Two checkpoints of every stream let go of the log, then its files go.
const STEPS: u32 = 3;
/// How often a full disk is asked for room.
const FULL_RETRY: Duration = Duration::from_millis(250);

/// Called when a submission is durable, with the lsn after it. Dropped without being
/// called if it will not be.
pub type Done = Box<dyn FnOnce(Lsn) + Send>;

/// Work for the lane.
enum Work {
    Write { records: Vec<WalRecord>, done: Done },
    Floor { group: u64, lsn: Lsn },
    Release { group: u64 },
    Spare(SpareJob),
    Relieved(Relief),
    Short(bool),
    GiveWay,
    Stop,
}

/// What others may know about the lane.
#[derive(Debug, Default)]
pub struct LaneState {
    full: AtomicBool,
    stuck: AtomicBool,
    fenced: AtomicBool,
    /// Bytes a recovery would read now.
    pub live_bytes: AtomicU64,
    /// Some of it is not encrypted with the key of today.
    pub outdated: AtomicBool,
    /// Syncs so far.
    pub syncs: AtomicU64,
    /// Records written so far.
    pub records: AtomicU64,
    /// Time spent in syncs, ns.
    pub sync_ns: AtomicU64,
}

impl LaneState {
    /// The disk gave the log no more space at the last try. It goes on in its reserve.
    pub fn is_full(&self) -> bool {
        self.full.load(Relaxed)
    }

    /// The reserve is used up as well: only changes of the registry are written, what
    /// else is submitted waits for room.
    pub fn is_stuck(&self) -> bool {
        self.stuck.load(Relaxed)
    }

    /// A sync failed or the files are gone: nothing is acknowledged any more.
    pub fn is_fenced(&self) -> bool {
        self.fenced.load(Relaxed)
    }

    /// What is written is lost: from here on nothing is acknowledged.
    pub fn fence(&self) {
        self.fenced.store(true, Relaxed);
    }
}

/// Hands work to the lane; cheap to clone.
#[derive(Clone)]
pub struct Lane {
    tx: Sender<Work>,
    /// Its condition.
    pub state: Arc<LaneState>,
}

/// Called on the lane's thread; must not wait.
pub type Ask = Box<dyn Fn() + Send>;

/// How the lane runs.
pub struct LaneOptions {
    /// Sync before every ack (the default), or at this interval.
    pub sync_interval: Option<Duration>,
    /// Ask for checkpoints when the log holds more than this.
    pub checkpoint_bytes: u64,
    /// Asks the owners of groups to checkpoint, so that the log can be recycled.
    pub on_long: Ask,
    /// After so many bytes somebody has to look at the disk.
    pub look_bytes: u64,
    /// Looks at the disk.
    pub look: Ask,
}

impl Lane {
    /// Starts the thread over an opened log.
    pub fn start(wal: Wal, options: LaneOptions) -> (Lane, std::thread::JoinHandle<()>) {
        let (tx, rx) = channel();
        let outdated = wal.is_outdated().into();
        let state = Arc::new(LaneState { outdated, ..LaneState::default() });
        let lane = Lane { tx: tx.clone(), state: state.clone() };
        let thread = std::thread::Builder::new()
            .name("gust-lane".into())
            .spawn(move || {
                let lane = gust_node::Lane::new(wal, options.checkpoint_bytes);
                let (looked, now) = (lane.wal().next_lsn(), Instant::now());
                let runner = Runner {
                    lane,
                    options,
                    state: state.clone(),
                    rx,
                    tx,
                    looked,
                    synced: now,
                    tried: now,
                    worked: now,
                    steps: 0,
                };
                // With the runner goes what it had: whoever waits is told.
                if catch_unwind(AssertUnwindSafe(move || runner.run())).is_err() {
                    state.fenced.store(true, Relaxed);
                    tracing::error!(
                        "JetStream: the log stopped after an internal error. Nothing more is \
                         acknowledged until the server is restarted; please report the panic above"
                    );
                }
            })
            .expect("the log lane can start its thread");
        (lane, thread)
    }

    /// Writes and syncs `records`, then calls `done`.
    pub fn write(&self, records: Vec<WalRecord>, done: Done) {
        let _ = self.tx.send(Work::Write { records, done });
    }

    /// Records of `group` below `lsn` are in a synced checkpoint.
    pub fn set_floor(&self, group: u64, lsn: Lsn) {
        let _ = self.tx.send(Work::Floor { group, lsn });
    }

    /// `group` is gone.
    pub fn release(&self, group: u64) {
        let _ = self.tx.send(Work::Release { group });
    }

    /// The disk is short of space, or is not any more.
    pub fn set_short(&self, short: bool) {
        let _ = self.tx.send(Work::Short(short));
    }

    /// A checkpoint found no room on the disk.
    pub fn give_way(&self) {
        let _ = self.tx.send(Work::GiveWay);
    }

    /// Finishes what was submitted, as far as there is room, and ends the thread.
    pub fn stop(&self) {
        let _ = self.tx.send(Work::Stop);
    }
}

struct Runner {
    lane: gust_node::Lane<Done>,
    options: LaneOptions,
    state: Arc<LaneState>,
    rx: Receiver<Work>,
    tx: Sender<Work>,
    /// End of the log when somebody looked at the disk last.
    looked: Lsn,
    synced: Instant,
    /// When the disk was asked for room last.
    tried: Instant,
    /// When something was written last, and what was done since to give space back.
    worked: Instant,
    steps: u32,
}

/// What taking in work calls for besides writing.
#[derive(Default)]
struct Wanted {
    recycle: bool,
    stop: bool,
}

impl Runner {
    fn run(mut self) {
        self.look_for_room();
        loop {
            let mut wanted = Wanted::default();
            match self.rx.recv_timeout(IDLE_MARK) {
                Ok(work) => self.take(work, &mut wanted),
                Err(RecvTimeoutError::Timeout) => {
                    self.idle();
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => return,
            }
            while let Ok(work) = self.rx.try_recv() {
                self.take(work, &mut wanted);
            }
            self.step();
            if wanted.recycle {
                self.recycle();
            }
            if wanted.stop {
                let _ = self.lane.sync();
                let _ = self.lane.close();
                self.state.fenced.store(self.lane.wal().is_fenced(), Relaxed);
                return;
            }
        }
    }

    fn take(&mut self, work: Work, wanted: &mut Wanted) {
        match work {
            // Dropping `done` leaves who waits without an ack: nothing is promised
            // that is not on disk.
            Work::Write { .. } if self.state.is_fenced() => {}
            Work::Write { records, done } => {
                self.state.records.fetch_add(records.len() as u64, Relaxed);
                if records.first().is_some_and(|r| r.group() == META_GROUP) {
                    self.lane.submit_first(records, done);
                } else {
                    self.lane.submit(records, done);
                }
            }
            Work::Floor { group, lsn } => {
                self.lane.set_floor(group, lsn);
                wanted.recycle = true;
            }
            Work::Release { group } => {
                self.lane.release(group);
                wanted.recycle = true;
            }
            Work::Spare(job) => {
                self.lane.add_spare(job);
                self.note();
            }
            Work::Relieved(relief) => {
                self.lane.relieved(relief);
                wanted.recycle = true;
            }
            Work::Short(short) => self.lane.set_short(short),
            Work::GiveWay => self.lane.give_way(),
            Work::Stop => wanted.stop = true,
        }
    }

    /// Writes what was submitted, makes it durable and tells whose it is.
    fn step(&mut self) {
        if self.state.is_fenced() {
            // What was taken in just before somebody else fenced it.
            return drop(self.lane.abandon());
        }
        let due = self.is_sync_due();
        let done = match self.lane.write() {
            Ok(()) if !self.lane.has_written() => Ok(None),
            Ok(()) if due || self.lane.must_sync() => self.sync().map(Some),
            Ok(()) => Ok(Some(self.lane.hand_back())),
            Err(e) => Err(e),
        };
        match done {
            Ok(None) => {}
            Ok(Some(durable)) => {
                (self.worked, self.steps) = (Instant::now(), 0);
                durable.whose.into_iter().for_each(|done| done(durable.end));
            }
            Err(e) => return self.fence(&e),
        }
        self.look_after_space();
    }

    fn is_sync_due(&self) -> bool {
        self.options.sync_interval.is_none_or(|every| self.synced.elapsed() >= every)
    }

    fn sync(&mut self) -> Result<gust_node::lane::Durable<Done>, WalError> {
        let start = Instant::now();
        let result = self.lane.sync();
        self.synced = Instant::now();
        self.state.sync_ns.fetch_add((self.synced - start).as_nanos() as u64, Relaxed);
        self.state.syncs.fetch_add(1, Relaxed);
        result
    }

    fn fence(&mut self, e: &WalError) {
        self.state.fenced.store(true, Relaxed);
        // Whoever waits learns of it by that.
        drop(self.lane.abandon());
        tracing::error!(
            "JetStream: writing the log failed: {e}. Nothing more is acknowledged until the server \
             is restarted and the log verified; core NATS goes on"
        );
    }

    fn idle(&mut self) {
        if self.state.is_fenced() {
            return;
        }
        if self.lane.is_full() && self.tried.elapsed() >= FULL_RETRY {
            self.look_for_room();
            self.step();
        }
        self.relieve();
        if self.steps < STEPS && self.worked.elapsed() >= QUIET * (self.steps + 1) {
            self.steps += 1;
            self.rest();
        }
        if self.is_sync_due()
            && let Err(e) = self.lane.idle()
        {
            self.fence(&e);
        }
    }

    /// Nobody writes: a long log is let go of, so that a restart has little to read and
    /// the disk is free for others.
    fn rest(&mut self) {
        if self.steps == STEPS {
            self.lane.rest();
            self.look_for_room();
        } else if self.lane.wal().live_bytes() > self.options.checkpoint_bytes / 8 {
            (self.options.on_long)();
        }
    }

    fn recycle(&mut self) {
        if let Err(e) = self.lane.recycle() {
            tracing::error!("JetStream: recycling log files: {e}");
        }
        self.state.live_bytes.store(self.lane.wal().live_bytes(), Relaxed);
        self.state.outdated.store(self.lane.wal().is_outdated(), Relaxed);
    }

    fn look_after_space(&mut self) {
        if !self.lane.is_full() || self.tried.elapsed() >= FULL_RETRY {
            self.look_for_room();
        }
        self.note();
        self.state.live_bytes.store(self.lane.wal().live_bytes(), Relaxed);
        let end = self.lane.wal().next_lsn();
        if end - self.looked >= self.options.look_bytes {
            self.looked = end;
            (self.options.look)();
        }
        if self.lane.wants_checkpoints() {
            (self.options.on_long)();
        }
        self.relieve();
    }

    /// Has records copied away that would keep the log for ever, if there are some.
    fn relieve(&mut self) {
        let Some(mut relief) = self.lane.wants_relief() else { return };
        self.aside("gust-relief", move || {
            relief.run();
            Work::Relieved(relief)
        });
    }

    /// Does something that takes long on a thread of its own, and hands back what comes of
    /// it. Without threads the log waits for it.
    fn aside(&self, name: &str, run: impl FnOnce() -> Work + Send + 'static) {
        let (give, take) = channel::<Box<dyn FnOnce() -> Work + Send>>();
        let tx = self.tx.clone();
        let spawned = std::thread::Builder::new().name(name.into()).spawn(move || {
            if let Ok(run) = take.recv() {
                let _ = tx.send(run());
            }
        });
        if spawned.is_ok() {
            let _ = give.send(Box::new(run));
        } else {
            let _ = self.tx.send(run());
        }
    }

    /// Has a spare file made on another thread if one is wanted.
    fn look_for_room(&mut self) {
        self.tried = Instant::now();
        if self.lane.is_stuck() {
            // Files of the log itself may be all that is in the way, and a checkpoint
            // that failed is asked for by nobody else while the log does not grow.
            (self.options.on_long)();
        }
        let Some(mut job) = self.lane.wants_spare() else { return self.note() };
        self.aside("gust-spare", move || {
            // An unfinished job is handed back as well; the lane removes it.
            let _ = job.run();
            Work::Spare(job)
        });
    }

    /// Tells everybody whether the disk has room for the log.
    fn note(&self) {
        self.state.stuck.store(self.lane.is_stuck(), Relaxed);
        let full = self.lane.is_full();
        if self.state.full.swap(full, Relaxed) == full {
            return;
        }
        if let Err(why) = has_handles(&**self.lane.wal().disk())
            && full
        {
            tracing::error!("JetStream: the log cannot grow, and publishes are refused: {why}");
        } else if full {
            tracing::error!(
                "JetStream: the disk has no room for the log; publishes are refused until there is \
                 some. Reads, acks, deletes and purges go on. Delete messages or streams, or make \
                 room"
            );
        } else {
            tracing::info!("JetStream: the log has room again");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gust_storage::disk::hostile::HostileDisk;
    use gust_storage::wal::WalOptions;

    const LOG: &str = "wal";

    fn start(disk: &HostileDisk) -> (Lane, std::thread::JoinHandle<()>) {
        let disk = Arc::new(disk.clone());
        let (wal, _) = Wal::open(disk, LOG, options(), 1, &mut |_, _| {}).unwrap();
        let options = LaneOptions {
            sync_interval: Some(Duration::from_secs(3600)),
            checkpoint_bytes: 1 << 20,
            on_long: Box::new(|| {}),
            look_bytes: 1 << 20,
            look: Box::new(|| {}),
        };
        Lane::start(wal, options)
    }

    fn options() -> WalOptions {
        WalOptions { segment_bytes: 1 << 20, first_bytes: 1 << 20, ..WalOptions::default() }
    }

    fn entry(group: u64) -> Vec<WalRecord> {
        vec![WalRecord::Entry { group, term: 1, index: 1, commit: 0, kind: 0, data: "x".into() }]
    }

    /// Writes something of `group`; whether that is promised.
    fn write(lane: &Lane, group: u64) -> bool {
        let (tx, rx) = channel();
        lane.write(entry(group), Box::new(move |lsn| tx.send(lsn).unwrap()));
        rx.recv().is_ok()
    }

    #[test]
    fn a_log_that_panicked_keeps_nobody_waiting() {
        let disk = HostileDisk::new(1);
        let (lane, thread) = start(&disk);
        lane.write(entry(16), Box::new(|_| panic!("on purpose")));
        thread.join().unwrap();
        assert!(lane.state.is_fenced() && !write(&lane, 16));
    }

    #[test]
    fn changes_of_the_registry_are_synced_whatever_the_interval_is() {
        let disk = HostileDisk::new(1);
        let (lane, thread) = start(&disk);
        assert!(write(&lane, 16));
        let syncs = lane.state.syncs.load(Relaxed);
        assert!(write(&lane, 17));
        assert_eq!(lane.state.syncs.load(Relaxed), syncs, "others wait for the interval");
        assert!(write(&lane, META_GROUP));
        for seed in 0..20 {
            let mut groups = Vec::new();
            let disk = Arc::new(disk.crash(seed));
            let seen = &mut |r: WalRecord, _| groups.push(r.group());
            Wal::open(disk, LOG, options(), 1, seen).unwrap();
            assert!(groups.contains(&META_GROUP), "{groups:?}");
        }
        lane.stop();
        thread.join().unwrap();
    }
}
