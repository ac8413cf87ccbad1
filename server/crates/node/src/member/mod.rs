//! One stream with everything it needs around its state machine: its raft group, its
//! timer, its checkpoints and the callers who wait.

use crate::call::{StreamCall, StreamMail, Telling};
use crate::coverage::Coverage;
use crate::io::{Account, Around, Gate, Io, Output, Submission, Tier, Told};
use crate::mistake::{Mistake, makes};
use crate::placement::Placement;
use crate::store::Stores;
use crate::subjects;
use bytes::Bytes;
use callers::Callers;
use gust_jetstream::config::taker::Taker;
use gust_jetstream::consumer::{Consumer, Stop};
use gust_jetstream::effect::{Effect, Interest};
use gust_jetstream::error::ApiError;
use gust_jetstream::stream::{Completion, Cx, Inbound, LONG, Stream, Token, Tracing};
use gust_raft::{Group, LogWrite, ProposeError, Ticket};
use gust_storage::wal::{Lsn, WalRecord};
use hashbrown::HashMap;
use std::collections::{BTreeSet, VecDeque};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

mod audit;
mod callers;
mod condition;
mod copy;
mod dormant;
mod errand;
mod hand_over;
mod held;
#[cfg(test)]
mod member_test;
mod members;
mod pace;
mod reads;
mod replica;
mod run;
mod sleep;
mod upkeep;

pub use copy::Arrived;
pub use errand::{Back, Errand, Finish, Trip};
pub use held::Held;
pub use replica::Follower;
pub(crate) use replica::settings;

/// Result of an API call that went through the stream's log.
pub type CallResult = Result<Completion, ApiError>;

/// See the module documentation.
pub struct Member<A> {
    /// The state machine.
    pub stream: Stream,
    /// Account it belongs to.
    pub account: Arc<A>,
    pub(crate) group: Group,
    memory: bool,
    /// Entries the group had no room for.
    refused: VecDeque<Bytes>,
    callers: Callers<A>,
    /// Direct gets that wait.
    reads: Option<Box<reads::Reads>>,
    /// Traced messages whose fate is not known yet.
    traced: HashMap<Token, Box<dyn Telling>>,
    /// When its entry among the timers of its engine is due; `i64::MAX`: it has none.
    pub(crate) timer: i64,
    booked: i64,
    /// Under which limits that is booked.
    booked_in: Tier,
    /// What it has in the backlog.
    waits: i64,
    /// Atomic batches it has open.
    batches: i64,
    leading: bool,
    /// What leads to it was not said yet.
    unbound: bool,
    /// What of the log it still needs.
    coverage: Coverage,
    on_leading: Vec<Told>,
    /// It comes from disk: consumers kept in memory only have ended.
    recovered: bool,
    /// Its code panicked: it must not be called again.
    fallen: bool,
    hold: held::Hold,
    /// See [`Member::suspend`].
    is_suspended: bool,
    pace: pace::Pace,
    errand: Option<Errand<A>>,
    /// It has no files yet.
    sleep: Option<sleep::Sleep>,
    /// Effects of the last errand.
    backlog: VecDeque<Effect>,
    /// Other servers have replicas of it.
    peers: Option<Box<replica::Peers>>,
    /// The replicas it is to have, if it is or becomes one of several.
    placement: Option<Box<Placement>>,
    /// It is in memory and needs files for that: where, and from when on to try.
    to_files: Option<(Arc<Stores>, i64)>,
}

impl<A: Account> Member<A> {
    /// A stream with its group. `memory`: its log is not kept.
    pub fn new(stream: Stream, group: Group, account: Arc<A>, memory: bool) -> Self {
        Self {
            stream,
            account,
            group,
            memory,
            refused: VecDeque::new(),
            callers: Callers::default(),
            reads: None,
            traced: HashMap::new(),
            timer: i64::MAX,
            booked: 0,
            booked_in: Tier::default(),
            waits: 0,
            batches: 0,
            leading: false,
            unbound: true,
            coverage: Coverage::default(),
            on_leading: Vec::new(),
            recovered: false,
            fallen: false,
            hold: held::Hold::default(),
            is_suspended: false,
            pace: pace::Pace::default(),
            errand: None,
            sleep: None,
            backlog: VecDeque::new(),
            peers: None,
            placement: None,
            to_files: None,
        }
    }

    /// Makes it one that was found on disk after the log below `lsn` was
    /// replayed.
    pub fn recovered(mut self, lsn: Lsn) -> Self {
        self.coverage = Coverage::replayed(lsn);
        self.recovered = true;
        self
    }

    /// Runs `f`, unless an earlier call panicked. A panic stops this stream alone:
    /// what it was doing is unknown, so nothing of it is called or written again
    /// before a restart recovers it from its log.
    pub fn guarded<T>(
        &mut self,
        io: &mut Io<'_, A>,
        f: impl FnOnce(&mut Self, &mut Io<'_, A>) -> T,
    ) -> Option<T> {
        let result = self.alone(|m| f(m, io));
        if result.is_none() {
            io.out.abandon();
        }
        result
    }

    /// As [`Member::guarded`], without a look at anything else.
    fn alone<T>(&mut self, f: impl FnOnce(&mut Self) -> T) -> Option<T> {
        if self.fallen { None } else { self.caught(f) }
    }

    /// Runs `f`, also if an earlier call panicked: how else would anybody learn of that?
    pub(crate) fn visited(
        &mut self,
        io: &mut Io<'_, A>,
        f: impl FnOnce(&mut Self, &mut Io<'_, A>),
    ) {
        if self.caught(|m| f(m, io)).is_none() {
            io.out.abandon();
        }
    }

    fn caught<T>(&mut self, f: impl FnOnce(&mut Self) -> T) -> Option<T> {
        // Nothing of a stream is shared with others: what the panic left behind
        // is behind this flag.
        let result = std::panic::catch_unwind(AssertUnwindSafe(|| f(self)));
        if result.is_err() {
            self.fallen = true;
            self.leading = false;
            self.stream.poison("an internal error; a restart recovers it".to_owned());
            // Whoever waits learns that there will be no answer.
            self.callers.clear();
            self.reads = None;
            self.traced.clear();
            self.on_leading.clear();
            self.errand = None;
            self.backlog.clear();
            tracing::error!(
                "{} stopped after an internal error; its data was left untouched and a restart \
                 recovers it. Please report the panic above",
                self.label()
            );
        }
        result.ok()
    }

    /// Its raft group's number.
    pub fn group_id(&self) -> u64 {
        self.group.id()
    }

    /// Whether its log and store are in memory only.
    pub fn is_memory(&self) -> bool {
        self.memory
    }

    /// Called once by the engine that has it from now on.
    pub(crate) fn start(&mut self) {
        if self.is_shared() {
            return self.cover();
        }
        if !self.group.is_leader() && self.may_lead() && self.sleep.is_none() {
            self.group.campaign();
        }
    }

    /// Called when it leaves its engine: stopped or deleted.
    pub(crate) fn end(&mut self, io: &mut Io<'_, A>) {
        self.leading = false;
        io.out.push(Output::Unbind { account: self.account.clone(), group: self.group.id() });
        self.say_who_leads(io, 0);
        self.bind_reads(io, false);
        self.rouse_others(io);
        self.reads = None;
        self.book(io, true);
        self.finish_calls(io);
    }

    /// Has `told` called once this stream can take publishes; drops it if it never will. With
    /// replicas elsewhere that is up to all of them, and nobody waits for it here.
    pub fn when_leading(&mut self, told: Told) {
        if self.is_shared() {
            return told();
        }
        self.on_leading.push(told);
    }

    /// Runs `f` with the surroundings a stream's methods want.
    #[inline]
    pub fn with_cx<T>(
        &mut self,
        io: &mut Io<'_, A>,
        f: impl FnOnce(&mut Stream, &mut Cx<'_>) -> T,
    ) -> T {
        let facts = io.around.facts_in(&self.account, self.memory, self.tier());
        let interest = Listeners { account: &*self.account, around: io.around };
        let mut cx = Cx {
            now: io.around.now(),
            random: io.around.random(),
            facts: &facts,
            interest: &interest,
            fx: io.out.begin(self.group.id()),
        };
        let result = f(&mut self.stream, &mut cx);
        self.end_effects(io);
        result
    }

    fn end_effects(&mut self, io: &mut Io<'_, A>) {
        if !self.traced.is_empty() {
            for (id, told) in io.out.take_traced() {
                if let Some(telling) = self.traced.remove(&id) {
                    telling.tell(self.stream.name(), told);
                }
            }
        }
        io.out.end(self.group.id(), &self.account);
    }

    /// Does what a message asks for.
    fn serve(&mut self, io: &mut Io<'_, A>, m: StreamMail) {
        match m.call {
            StreamCall::Direct => return self.read_here(io, m),
            // The next leader asks the origin for it again.
            StreamCall::Inbound(_) if self.is_resigning() => return,
            _ => {}
        }
        let StreamMail { call, subject, reply, headers, payload, telling, .. } = m;
        let effort = match call {
            StreamCall::Publish => self.stream.effort_of_publish(&headers),
            _ => 0,
        };
        let tracing = telling.map(|telling| {
            let (id, only) = (self.callers.token(), telling.only());
            self.traced.insert(id, telling);
            Tracing { id, only }
        });
        if effort > LONG {
            let msg = Inbound { subject, reply, headers, payload, tracing };
            return self.run_away(io, move |stream, cx| stream.publish(msg, cx), |_, _, ()| {});
        }
        self.with_cx(io, |stream, cx| match call {
            StreamCall::Publish => {
                stream.publish(Inbound { subject, reply, headers, payload, tracing }, cx);
            }
            StreamCall::Pull(consumer) => {
                stream.pull(&consumer, reply, &headers, &payload, cx);
            }
            StreamCall::Ack => {
                stream.ack(&subject, &reply, &payload, cx);
            }
            StreamCall::Flow(consumer) => {
                stream.flow_reply(&consumer, &subject, &headers, cx);
            }
            StreamCall::Direct => {}
            StreamCall::Inbound(id) => {
                stream.inbound(id, Inbound { subject, reply, headers, payload, tracing: None }, cx);
            }
        });
    }

    /// Sends something to `to` in its account, unless that is empty.
    pub fn send_to(&self, io: &mut Io<'_, A>, to: &Bytes, headers: Bytes, payload: Bytes) {
        io.out.send(self.group.id(), &self.account, to, headers, payload);
    }

    /// Interest changed in these subjects, some of which push consumers deliver to.
    pub(crate) fn interest_changed(&mut self, io: &mut Io<'_, A>, changed: &BTreeSet<Bytes>) {
        self.with_cx(io, |stream, cx| stream.on_interest(changed, cx));
    }

    /// Its timer entry of `at` came up.
    pub(crate) fn timer_fired(&mut self, io: &mut Io<'_, A>, at: i64) {
        if at >= self.timer {
            self.timer = i64::MAX;
        }
        if self.deadline().is_some_and(|d| d <= io.around.now()) {
            self.with_cx(io, |stream, cx| stream.on_timer(cx));
        }
    }

    /// The time to arm a timer for, if the one armed is later or there is none.
    pub(crate) fn rearm(&mut self) -> Option<i64> {
        let paced = self.pace.due().filter(|_| self.leading);
        let at = [self.deadline(), self.wakes_at(), self.reads_due(), paced];
        let at = at.into_iter().flatten().min()?;
        if at < self.timer {
            self.timer = at;
            return Some(at);
        }
        None
    }

    /// One turn: deliveries, then what they and the requests before them wrote.
    pub(crate) fn turn(&mut self, io: &mut Io<'_, A>, log: &mut Submission) -> bool {
        let mut more = false;
        // Before deliveries: a consumer's first message follows its creator's answer.
        self.finish_calls(io);
        if self.leading {
            self.stream.has_others = self.is_shared() && self.others().next().is_some();
            more = !self.is_suspended && self.with_cx(io, Stream::turn);
            self.join_others();
            let grows = self.lets_entry_grow(io);
            while !grows
                && !self.is_to_join()
                && let Some(entry) = self.refused.pop_front().or_else(|| self.stream.take_entry())
            {
                if self.sleep.is_some() {
                    self.refused.push_front(entry);
                    self.wake();
                    break;
                }
                match self.group.propose(entry.clone()) {
                    Ok(()) => {}
                    Err(ProposeError::Full) => {
                        // Applied entries make room and bring the next turn.
                        self.refused.push_front(entry);
                        break;
                    }
                    Err(ProposeError::Dropped) if self.is_shared() => {
                        // Another one is about to lead. If it does not, this is next.
                        self.refused.push_front(entry);
                        break;
                    }
                    Err(e) => {
                        tracing::error!("{}: proposing: {e}", self.label());
                        break;
                    }
                }
            }
        }
        more |= self.drive(io, log);
        if self.is_shared() {
            more |= self.converse(io);
        }
        self.finish_calls(io);
        self.bind(io);
        more |= self.pursue_hand_over(io) | self.serve_reads(io);
        self.book(io, false);
        more
    }

    /// Says what leads to it where that may have changed.
    fn bind(&mut self, io: &mut Io<'_, A>) {
        let changed = self.stream.take_changed();
        // One that stands still says so, unless others can do what is asked.
        let answers = self.leading || self.standstill().is_some() && !self.is_shared();
        if !answers || !self.unbound && changed.is_empty() {
            return;
        }
        let all = std::mem::take(&mut self.unbound);
        let parts = match all {
            true => subjects::all(&self.stream),
            false => changed.iter().map(|name| subjects::part(&self.stream, name)).collect(),
        };
        let (account, group) = (self.account.clone(), self.group.id());
        io.out.push(Output::Bind { account, group, all, parts });
        if all && self.is_shared() {
            self.tell_gates(io, Gate::Open);
        }
        for told in self.on_leading.drain(..) {
            io.out.push(Output::Tell(told));
        }
    }

    /// Collects what the group wants written. A memory stream's log is not
    /// kept, so its writes count as durable at once.
    fn drive(&mut self, io: &mut Io<'_, A>, log: &mut Submission) -> bool {
        let mut more = false;
        let mut writes = Vec::new();
        while !self.wants_away()
            && let Some(ticket) = self.group.ready(&mut writes)
        {
            if self.memory {
                writes.clear();
                let committed = self.group.persisted(ticket);
                self.apply(io, committed, None);
                more = true;
            } else {
                log.records.extend(writes.drain(..).map(wal_record));
                log.tickets.push((self.group.id(), ticket));
                self.coverage.submitted();
                if makes(Mistake::ConfirmsUnsynced) && !self.group.is_leader() {
                    self.persisted(io, ticket, 0);
                }
            }
        }
        more
    }

    /// A submission of this stream is durable.
    pub(crate) fn persisted(&mut self, io: &mut Io<'_, A>, ticket: Ticket, lsn: Lsn) {
        let committed = self.group.persisted(ticket);
        if !self.is_shared() {
            return self.apply(io, committed, Some(lsn));
        }
        self.coverage.persisted(self.group.last_index(), lsn);
        match committed.is_empty() {
            true => self.cover(),
            false => self.apply(io, committed, None),
        }
    }

    /// What is applied need not stay in the log.
    fn cover(&mut self) {
        self.coverage.caught_up(self.group.applied_index(), self.group.last_index());
    }

    /// A `mem_storage` consumer ends with the process that ran it, unless other replicas know
    /// what it did. That goes through the log, because acks that it awaited may remove
    /// messages now.
    fn end_memory_consumers(&mut self, io: &mut Io<'_, A>) {
        let (is_shared, before) = (self.is_shared(), self.group.term().saturating_sub(1));
        let is_known = |c: &Consumer| is_shared && (c.is_logged() || c.was_handed_over(before));
        let ends = |c: &&Consumer| c.config().mem_storage && !is_known(c);
        let gone: Vec<String> =
            self.stream.consumers().filter(ends).map(|c| c.name().to_owned()).collect();
        self.with_cx(io, |stream, cx| {
            // Nobody waits for the answer: token 0 is never handed out.
            gone.iter().for_each(|name| stream.delete_consumer(name, 0, cx));
        });
    }

    /// Stops serving: whoever waits is told.
    pub(crate) fn leave(&mut self, io: &mut Io<'_, A>) {
        self.with_cx(io, |stream, cx| stream.stop(Stop::Shutdown, cx));
        self.leading = false;
    }

    /// Stops because it was deleted: whoever waits is told.
    pub(crate) fn delete(&mut self, io: &mut Io<'_, A>) {
        self.with_cx(io, |stream, cx| stream.stop(Stop::Deleted, cx));
        self.abandon_gates(io);
        self.finish_calls(io);
    }

    /// Orderly stop: tells waiting clients, writes a last checkpoint here.
    pub(crate) fn close(&mut self, io: &mut Io<'_, A>) {
        self.leave(io);
        // One checkpoint at a time: with one under way the log keeps the rest.
        if !self.memory
            && !self.coverage.is_running()
            && let Some(job) = self.begin_checkpoint(io)
            && let Err(e) = job.run()
        {
            self.checkpoint_failed(io, &e);
        }
    }

    /// Books what waits for the log; nothing any more of a stream that has stopped.
    pub(crate) fn book_waiting(&mut self, io: &mut Io<'_, A>) {
        let waits = match self.leading {
            true => (self.stream.waiting_bytes() + self.callers.held()) as i64,
            false => 0,
        };
        let waits = waits + self.reads.as_ref().map_or(0, |reads| reads.bytes() as i64);
        let change = waits - std::mem::replace(&mut self.waits, waits);
        if change != 0 {
            io.out.push(Output::Waits { account: self.account.clone(), change });
        }
        let open = if self.leading { self.stream.open_batches() as i64 } else { 0 };
        let change = open - std::mem::replace(&mut self.batches, open);
        if change != 0 {
            io.out.push(Output::Batches(change));
        }
    }

    /// Books the stream's bytes, and what it measured.
    fn book(&mut self, io: &mut Io<'_, A>, gone: bool) {
        self.leading &= !gone;
        self.book_waiting(io);
        if let Some(tally) = self.stream.take_tally() {
            io.out.push(Output::Measured(tally));
        }
        if self.booked_in != self.tier() {
            self.unbooking().into_iter().for_each(|unbooking| io.out.push(unbooking));
            (self.booked, self.booked_in) = (0, self.tier());
        }
        let now = if gone { 0 } else { self.stream.state().bytes as i64 };
        let change = now - std::mem::replace(&mut self.booked, now);
        if change != 0 {
            let (account, memory) = (self.account.clone(), self.memory);
            io.out.push(Output::Stored { account, memory, tier: self.booked_in, change });
        }
    }

    /// What takes back the bytes that it has booked.
    pub(crate) fn unbooking(&self) -> Option<Output<A>> {
        let (account, memory, change) = (self.account.clone(), self.memory, -self.booked);
        (change != 0).then_some(Output::Stored { account, memory, tier: self.booked_in, change })
    }

    /// That was done.
    pub(crate) fn is_unbooked(&mut self) {
        self.booked = 0;
    }

    fn label(&self) -> String {
        format!("JetStream stream '{} > {}'", self.account.name(), self.stream.name())
    }
}

/// Who listens in a stream's account, and whether its takers are still there.
struct Listeners<'a, A> {
    account: &'a A,
    around: &'a dyn Around<A>,
}

impl<A: Account> Interest for Listeners<'_, A> {
    fn has(&self, subject: &[u8]) -> bool {
        self.account.has(subject)
    }

    fn has_group(&self, subject: &[u8], queue: &[u8]) -> bool {
        self.account.has_group(subject, queue)
    }

    fn is_taken(&self, consumer: &[u8], taker: &Taker) -> bool {
        self.around.is_taken(consumer, taker)
    }
}

/// What the log keeps of a write.
pub(crate) fn wal_record(write: LogWrite) -> WalRecord {
    match write {
        LogWrite::Entry { group, term, index, commit, kind, data } => {
            let commit = if makes(Mistake::CommitUnlogged) { 0 } else { commit };
            WalRecord::Entry { group, term, index, commit, kind: kind as u8, data }
        }
        LogWrite::Replica { group, state } => WalRecord::Replica { group, state },
        LogWrite::Snapshot { group, term, index } => WalRecord::Void { group, term, index },
    }
}
