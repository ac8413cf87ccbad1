//! The border of an engine: what it may look at, and what it wants done.
//!
//! Whoever steps an engine executes its [`Output`]s in the order they come, all of
//! them before anything else happens on that shard: an answer stands behind the
//! subscriptions that its receiver may use next.

use crate::call::{StreamCall, StreamMail};
use crate::engine::Input;
use crate::member::{Member, Trip};
use crate::meta::SnapshotJob;
use crate::room::Room;
use crate::subjects::{Part, Wanted};
use bytes::Bytes;
use gust_cluster::status::MOST_REPLICAS;
use gust_jetstream::config::taker::Taker;
use gust_jetstream::config::{StorageType, StreamConfig};
use gust_jetstream::effect::{Effect, Interest, Nanos, Outgoing, Traced};
use gust_jetstream::registry::Server;
use gust_jetstream::stream::Facts;
use gust_jetstream::tally::Tally;
use gust_raft::eraftpb::Message;
use gust_raft::{Committed, Ticket};
use gust_storage::store::StoreError;
use gust_storage::store::file::{
    CheckpointDone, CheckpointJob, CompactionDone, CompactionJob, ScrubDone, ScrubJob,
};
use gust_storage::wal::{Lsn, WalRecord};
use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// So many effects are executed before the next stream has its turn.
const MANY: usize = 1024;
/// Lists that are kept for their memory.
const SPARE: usize = 16;

/// An account as its streams see it: who listens there.
pub trait Account: Interest + Send + Sync + 'static {
    /// Its name.
    fn name(&self) -> &str;
}

/// The streams of an account that count towards the same limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tier {
    /// They are configured to be in memory, wherever their replicas are kept.
    pub memory: bool,
    /// Their replicas beside the first; less than [`MOST_REPLICAS`].
    pub others: usize,
}

impl Tier {
    /// That of a stream.
    pub fn of(config: &StreamConfig) -> Self {
        let others = config.num_replicas.clamp(1, MOST_REPLICAS as i64) as usize - 1;
        Self { memory: config.storage == StorageType::Memory, others }
    }
}

/// What an engine may look at besides its streams.
pub trait Around<A> {
    /// Now; never runs backwards.
    fn now(&self) -> Nanos;
    /// A fresh random number.
    fn random(&self) -> u64;
    /// The account of that name.
    fn account(&self, name: &str) -> Arc<A>;
    /// What a stream of `account` is told; `memory`: where it stores.
    fn facts(&self, account: &A, memory: bool) -> Facts;
    /// The same, and whether the account has used up what it may in this tier.
    fn facts_in(&self, account: &A, memory: bool, _tier: Tier) -> Facts {
        self.facts(account, memory)
    }
    /// See [`Interest::is_taken`].
    fn is_taken(&self, consumer: &[u8], taker: &Taker) -> bool;
    /// How much room the disk has.
    fn room(&self) -> Room;
    /// Whether the log has no room for what streams take in.
    fn is_stuck(&self) -> bool;
}

/// Both sides of the border, for one step.
pub struct Io<'a, A> {
    /// What may be looked at.
    pub around: &'a dyn Around<A>,
    /// What is to be done.
    pub out: &'a mut Outputs<A>,
}

/// Something outside that waits for a result, and acts on it at once.
pub type Told = Box<dyn FnOnce() + Send>;

/// Something an engine wants done.
pub enum Output<A> {
    /// What a stream decided, inside its account. [`Effect::Traced`] is not among it.
    Effects(Effects<A>),
    /// From now on the subjects of `parts`, and no others, lead to these parts of the stream
    /// of `group`.
    Bind {
        /// Account it is in.
        account: Arc<A>,
        /// The stream.
        group: u64,
        /// Nothing leads to its other parts.
        all: bool,
        /// Those that may have changed.
        parts: Vec<Part>,
    },
    /// Nothing leads to the stream of `group` any more, nor does it listen anywhere.
    Unbind {
        /// Account it is in.
        account: Arc<A>,
        /// The stream.
        group: u64,
    },
    /// From now on these subjects of direct gets lead to this replica, whatever else is bound.
    BindReads {
        /// Account it is in.
        account: Arc<A>,
        /// The stream.
        group: u64,
        /// None: it serves them no more.
        subjects: Wanted,
    },
    /// For every server of the cluster, this one too, behind what was bound before.
    Gate {
        /// Account it is in.
        account: Arc<A>,
        /// The stream,
        group: u64,
        /// which this replica leads in this term.
        term: u64,
        /// What they are to do.
        gate: Gate,
    },
    /// A direct get for the leader; without a way there it is answered with 503.
    Forward {
        /// Account it is in.
        account: Arc<A>,
        /// The replica that leads.
        to: u64,
        /// The get.
        mail: Box<StreamMail>,
    },
    /// To be written to the log and, once durable, given back as
    /// [`Input::Durable`](crate::engine::Input::Durable); as
    /// [`Input::Lost`](crate::engine::Input::Lost) if it will not be.
    Log(Submission),
    /// To be run where it may wait for the disk, and given back as
    /// [`Input::Done`](crate::engine::Input::Done).
    Job {
        /// Whose it is.
        group: u64,
        /// What is to be done.
        job: Box<Job>,
    },
    /// A stream has something long to do: to be run where no client waits, and given
    /// back as [`Input::Back`](crate::engine::Input::Back).
    Away(Box<Trip<A>>),
    /// For the engine to which this group belongs.
    Give(u64, Input<A>),
    /// For the replica `to` of a group.
    Raft {
        /// The replica.
        to: u64,
        /// The group.
        group: u64,
        /// What it is told.
        message: Message,
    },
    /// This replica leads the stream of `group` now, as far as is known here; 0: nobody does.
    Leads {
        /// The stream.
        group: u64,
        /// The replica.
        replica: u64,
    },
    /// Whoever listens is told who leads a stream.
    Election(Box<Election<A>>),
    /// The files of a stream are to be copied from the server with the replica `from`, and to
    /// be given to [`Member::arrived`].
    Copy {
        /// The stream.
        group: u64,
        /// The replica.
        from: u64,
        /// See [`Member::view`].
        view: u64,
    },
    /// They are in their place: for [`Member::was_copied`] on the server they came from.
    Copied {
        /// The stream.
        group: u64,
        /// The replica.
        from: u64,
    },
    /// A change of the registry for the server with the replica `to` of it, which leads; to
    /// be given to it as [`Input::Propose`].
    Propose {
        /// The replica.
        to: u64,
        /// The change as it is logged.
        data: Bytes,
    },
    /// The registry has a new snapshot, or it could not be written.
    Recorded(Option<io::Error>),
    /// A server that asked to join has this replica of the registry.
    Welcome(Server),
    /// A stream that was given up. Its memory may be large: to be dropped elsewhere.
    Discard(Box<Member<A>>),
    /// The stream of this group was [removed](crate::engine::Input::Remove) and writes
    /// nothing any more: its files and its part of the log may go.
    Gone(u64),
    /// The account stores so many bytes more, or less.
    Stored {
        /// The limits of the account that they count towards.
        tier: Tier,
        /// Account.
        account: Arc<A>,
        /// In memory, not on disk.
        memory: bool,
        /// Bytes.
        change: i64,
    },
    /// The account has so many bytes more, or less, waiting for the log or for a stream
    /// to take them.
    Waits {
        /// Account.
        account: Arc<A>,
        /// Bytes.
        change: i64,
    },
    /// So many atomic batches more, or less, are open.
    Batches(i64),
    /// What a stream measured.
    Measured(Box<Tally>),
    /// Somebody gets his result.
    Tell(Told),
    /// Records of `group` below `lsn` are in synced checkpoints.
    Floor {
        /// The group.
        group: u64,
        /// Below it the log is not needed.
        lsn: Lsn,
    },
    /// A new stream has its files: to be recorded.
    Founded(u64),
    /// The stream of `group` has the replicas it was to have: to be recorded.
    Settled {
        /// The stream.
        group: u64,
        /// The replicas.
        members: Vec<u64>,
    },
    /// Who leads the stream of `group` goes on without this server's replica, which is of no use
    /// as it is: a new one is to be recorded in its place.
    Renew {
        /// The stream.
        group: u64,
        /// The replica.
        member: u64,
    },
    /// Who leads the stream of `group` speaks to a replica that is not served here. If that is set
    /// aside, it is one to [renew](Output::Renew).
    Missed {
        /// The stream.
        group: u64,
        /// The replica.
        member: u64,
    },
    /// A checkpoint found no room on the disk.
    GiveWay,
    /// Some stream has space to give back, see
    /// [`Input::KeepUp`](crate::engine::Input::KeepUp).
    Untidy,
    /// An entry is committed and about to be applied; only for an observer.
    Committed(u64, Committed),
}

/// What a server does with its clients' messages for a stream whose leader changes.
pub enum Gate {
    /// Those on these subjects wait there; [`Member::fenced`] follows the last one that did not.
    Close(Vec<(Box<[u8]>, StreamCall)>),
    /// Those that wait since an earlier term go to [`Member::take_forwarded`] here.
    Open,
}

/// How this server's replica of a stream came to lead, or why it does no more.
pub struct Election<A> {
    /// Account the stream is in.
    pub account: Arc<A>,
    /// The stream's group,
    pub group: u64,
    /// and its name.
    pub stream: String,
    /// Consumers that go with it.
    pub consumers: Vec<String>,
    /// What happened.
    pub outcome: Outcome,
}

/// See [`Election`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It leads.
    Won,
    /// It led, and most of the others do not answer any more.
    QuorumLost,
}

/// Effects of one stream, in order.
pub struct Effects<A> {
    /// Account it is in.
    pub account: Arc<A>,
    /// The stream.
    pub group: u64,
    /// What is to be done.
    pub list: Vec<Effect>,
}

/// What one turn wants written.
#[derive(Debug, Default)]
pub struct Submission {
    /// For the log.
    pub records: Vec<WalRecord>,
    /// Whose they are.
    pub tickets: Vec<(u64, Ticket)>,
}

/// Work that waits for the disk.
pub enum Job {
    /// Writes a checkpoint that covers the log below this lsn.
    Checkpoint(CheckpointJob, Lsn),
    /// Copies what is left of a few blocks into one.
    Compaction(CompactionJob),
    /// Reads a block to see whether it is whole.
    Scrub(ScrubJob),
    /// Writes a snapshot of the registry that covers the log below this lsn.
    Snapshot(SnapshotJob, Lsn),
}

/// What became of a [`Job`].
pub enum JobDone {
    /// The checkpoint is durable, or failed.
    Checkpoint(Result<CheckpointDone, StoreError>, Lsn),
    /// The copy is durable, or failed.
    Compaction(Result<CompactionDone, StoreError>),
    /// The block was read; `None`: that panicked.
    Scrub(Option<ScrubDone>),
    /// The snapshot is durable, or failed.
    Snapshot(io::Result<()>, Lsn),
}

impl Job {
    /// Does it; waits for the disk. A panic is a failure of this job, or its stream would
    /// wait for it and never write another checkpoint.
    pub fn run(self) -> JobDone {
        match self {
            Job::Checkpoint(job, lsn) => JobDone::Checkpoint(caught(|| job.run()), lsn),
            Job::Compaction(job) => JobDone::Compaction(caught(|| job.run())),
            Job::Scrub(job) => JobDone::Scrub(caught(|| Ok(job.run())).ok()),
            Job::Snapshot(job, lsn) => {
                let done = catch_unwind(AssertUnwindSafe(|| job.run()));
                JobDone::Snapshot(done.unwrap_or_else(|_| Err(internal())), lsn)
            }
        }
    }
}

fn caught<T>(run: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| {
        Err(StoreError::Io { what: "writing", path: "its files".to_owned(), source: internal() })
    })
}

fn internal() -> io::Error {
    io::Error::other("an internal error; please report the panic above")
}

/// Outputs that are not executed yet, in order.
pub struct Outputs<A> {
    list: VecDeque<Output<A>>,
    /// Effects behind all of `list`, of one stream.
    last: Vec<Effect>,
    whose: Option<(u64, Arc<A>)>,
    /// Length of `last` before the step that is under way.
    begun: Option<usize>,
    /// Effects in `list`.
    effects: usize,
    /// Empty; kept for their memory.
    spare: Vec<Vec<Effect>>,
    observed: bool,
}

impl<A> Default for Outputs<A> {
    fn default() -> Self {
        Outputs {
            list: VecDeque::new(),
            last: Vec::new(),
            whose: None,
            begun: None,
            effects: 0,
            spare: Vec::new(),
            observed: false,
        }
    }
}

impl<A> Outputs<A> {
    /// As the default, with [`Output::Committed`].
    pub fn observed() -> Self {
        Outputs { observed: true, ..Self::default() }
    }

    /// Adds something behind all that is there.
    pub fn push(&mut self, output: Output<A>) {
        self.close();
        self.list.push_back(output);
    }

    /// Sends something of the stream of `group` to `to` in its account, unless that is
    /// empty.
    pub(crate) fn send(
        &mut self,
        group: u64,
        account: &Arc<A>,
        to: &Bytes,
        headers: Bytes,
        payload: Bytes,
    ) {
        if to.is_empty() {
            return;
        }
        self.begin(group).push(Effect::Publish(Outgoing {
            to: to.clone(),
            subject: Bytes::new(),
            reply: Bytes::new(),
            headers,
            payload,
            queue: Bytes::new(),
        }));
        self.end(group, account);
    }

    /// Has `told` called when all before it is done.
    pub fn tell(&mut self, told: impl FnOnce() + Send + 'static) {
        self.push(Output::Tell(Box::new(told)));
    }

    /// The first one that is left.
    #[inline]
    pub fn take(&mut self) -> Option<Output<A>> {
        if self.list.is_empty() {
            self.close();
        }
        let next = self.list.pop_front();
        if let Some(Output::Effects(e)) = &next {
            self.effects -= e.list.len();
        }
        next
    }

    /// Takes the memory of a list that was executed back.
    pub fn reuse(&mut self, mut list: Vec<Effect>) {
        if self.spare.len() < SPARE && list.capacity() <= 4 * MANY {
            list.clear();
            self.spare.push(list);
        }
    }

    /// Whether so much is to be done that it should be before anything is added.
    pub fn are_many(&self) -> bool {
        self.effects + self.last.len() >= MANY
    }

    /// Notes an entry for the observer, if there is one.
    pub(crate) fn committed(&mut self, group: u64, entry: &Committed) {
        if self.observed {
            self.push(Output::Committed(group, entry.clone()));
        }
    }

    /// Where a step of the stream of `group` puts its effects.
    #[inline]
    pub(crate) fn begin(&mut self, group: u64) -> &mut Vec<Effect> {
        if self.whose.as_ref().is_some_and(|(g, _)| *g != group) {
            self.close();
        }
        self.begun = Some(self.last.len());
        &mut self.last
    }

    /// That step has ended.
    #[inline]
    pub(crate) fn end(&mut self, group: u64, account: &Arc<A>) {
        self.begun = None;
        if self.whose.is_none() && !self.last.is_empty() {
            self.whose = Some((group, account.clone()));
        }
    }

    /// That step panicked: what it wanted is not to be done.
    pub(crate) fn abandon(&mut self) {
        if let Some(begun) = self.begun.take() {
            self.last.truncate(begun);
        }
    }

    /// Takes out what the step that is under way says of traced messages.
    pub(crate) fn take_traced(&mut self) -> Vec<(u64, Traced)> {
        let from = self.begun.unwrap_or(0);
        let traced = self.last.extract_if(from.., |e| matches!(e, Effect::Traced { .. }));
        let told = |e| match e {
            Effect::Traced { id, told } => Some((id, told)),
            _ => None,
        };
        traced.filter_map(told).collect()
    }

    /// Puts the effects at the end behind the others.
    fn close(&mut self) {
        if let Some((group, account)) = self.whose.take() {
            let empty = self.spare.pop().unwrap_or_default();
            let list = std::mem::replace(&mut self.last, empty);
            self.effects += list.len();
            self.list.push_back(Output::Effects(Effects { account, group, list }));
        }
    }
}
