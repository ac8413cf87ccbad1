//! What a stream does away from its engine because it takes long: applying entries that
//! reach far, reading a lot, capturing a checkpoint of much.

use super::Member;
use super::audit::MARK;
use crate::io::{Account, Io};
use crate::mistake::{Mistake, makes};
use crate::subjects::direct_subject;
use bytes::Bytes;
use gust_jetstream::effect::{Effect, Nanos};
use gust_jetstream::stream::{ApplyError, Cx, LONG, Stream};
use gust_raft::{Committed, EntryKind};
use gust_storage::wal::Lsn;

/// Long work of a stream, done away from its engine at the given time. Nothing else may
/// be asked of the stream before [`Finish`].
pub type Errand<A> = Box<dyn FnOnce(&mut Member<A>, Nanos) -> Finish<A> + Send>;

/// What is left of an errand for the engine.
pub type Finish<A> = Box<dyn FnOnce(&mut Member<A>, &mut Io<'_, A>) + Send>;

/// Effects of an errand that are executed in one turn.
const EFFECTS: usize = 1024;

/// A stream on an errand.
pub struct Trip<A> {
    /// The stream.
    pub(crate) member: Member<A>,
    pub(crate) errand: Errand<A>,
}

/// A stream that is back.
pub struct Back<A> {
    pub(crate) member: Member<A>,
    /// `None`: it panicked.
    pub(crate) finish: Option<Finish<A>>,
}

impl<A: Account> Trip<A> {
    /// Does it, which takes long.
    pub fn run(self, now: Nanos) -> Back<A> {
        let Trip { mut member, errand } = self;
        let finish = member.alone(|m| errand(m, now));
        Back { member, finish }
    }
}

impl<A: Account> Member<A> {
    /// Whether it has to leave for something that takes long.
    pub(crate) fn wants_away(&self) -> bool {
        self.errand.is_some()
    }

    /// Whether nothing may be asked of it now.
    pub(crate) fn is_busy(&self) -> bool {
        self.wants_away() || !self.backlog.is_empty()
    }

    /// Makes it leave for `errand`.
    pub(super) fn leave_for(&mut self, errand: Errand<A>) {
        debug_assert!(!self.wants_away(), "one at a time");
        self.errand = Some(errand);
    }

    /// What that is; the caller sees to it.
    pub(crate) fn take_errand(&mut self) -> Option<Errand<A>> {
        self.errand.take()
    }

    /// Has `read` look at it, which reads as much as `effort` says: here, or where no
    /// client waits if that is long. Who wants something of it waits.
    pub fn study(&mut self, effort: u64, read: impl FnOnce(&Member<A>) + Send + 'static) {
        if effort <= LONG {
            return read(self);
        }
        self.leave_for(Box::new(move |member, _| {
            read(member);
            Box::new(|_, _| {})
        }));
    }

    /// As [`Member::with_cx`] for what takes long: done on an errand, `then` follows in
    /// the engine.
    pub(super) fn run_away<T: Send + 'static>(
        &mut self,
        io: &mut Io<'_, A>,
        f: impl FnOnce(&mut Stream, &mut Cx<'_>) -> T + Send + 'static,
        then: impl FnOnce(&mut Member<A>, &mut Io<'_, A>, T) + Send + 'static,
    ) {
        let facts = io.around.facts_in(&self.account, self.memory, self.tier());
        let random = io.around.random();
        self.leave_for(Box::new(move |member, now| {
            let mut fx = Vec::new();
            let interest = &*member.account;
            let mut cx = Cx { now, random, facts: &facts, interest, fx: &mut fx };
            let result = f(&mut member.stream, &mut cx);
            Box::new(move |member, io| {
                member.backlog = fx.into();
                member.work_off(io);
                then(member, io, result);
            })
        }));
    }

    /// Has some of the effects of the last errand executed. Nothing may be asked of the
    /// stream before the others.
    pub(crate) fn work_off(&mut self, io: &mut Io<'_, A>) {
        if self.backlog.is_empty() {
            return;
        }
        let n = self.backlog.len().min(EFFECTS);
        let some: Vec<Effect> = self.backlog.drain(..n).collect();
        io.out.begin(self.group.id()).extend(some);
        self.end_effects(io);
    }

    /// Answers a DIRECT.GET.
    pub(super) fn direct_get(
        &mut self,
        io: &mut Io<'_, A>,
        subject: Bytes,
        headers: Bytes,
        payload: Bytes,
        reply: Bytes,
    ) {
        let effort = self.stream.effort_of_get(direct_subject(&subject), &payload);
        let get = move |stream: &mut Stream, cx: &mut Cx<'_>| {
            let asked = direct_subject(&subject);
            stream.direct_get(asked, &headers, &payload, &reply, cx);
        };
        if effort > LONG {
            self.run_away(io, get, |_, _, ()| {});
        } else {
            self.with_cx(io, get);
        }
    }

    /// Applies entries of the log, which was written up to `lsn`: here, or on an
    /// errand if that takes long.
    pub(super) fn apply(
        &mut self,
        io: &mut Io<'_, A>,
        mut committed: Vec<Committed>,
        lsn: Option<Lsn>,
    ) {
        committed.iter().for_each(|entry| io.out.committed(self.group.id(), entry));
        let changes = committed.iter().filter(|c| c.kind != EntryKind::Normal).cloned();
        let changes: Vec<Committed> = changes.collect();
        if makes(Mistake::ApplyLooksAround) && io.around.room() != crate::Room::Ample {
            committed.iter_mut().for_each(|entry| entry.data.clear());
        }
        if !committed.iter().any(|c| self.stream.is_long(&c.data)) {
            let applied = self.with_cx(io, |stream, cx| Applied::run(stream, &committed, cx));
            return self.applied(io, &applied, &changes, lsn);
        }
        let apply =
            move |stream: &mut Stream, cx: &mut Cx<'_>| Applied::run(stream, &committed, cx);
        self.run_away(io, apply, move |member, io, done| member.applied(io, &done, &changes, lsn));
    }

    /// What follows when entries are applied.
    fn applied(
        &mut self,
        io: &mut Io<'_, A>,
        applied: &Applied,
        changes: &[Committed],
        lsn: Option<Lsn>,
    ) {
        changes.iter().for_each(|entry| self.group.apply_change(entry));
        self.group.applied(applied.last);
        if let Some((peers, mark)) = self.peers.as_mut().zip(applied.mark) {
            peers.audit.mark = mark;
        }
        match self.is_shared() {
            true => self.cover(),
            // A single voter never needs its applied entries again.
            false => self.group.compact(applied.last),
        }
        if let Some(e) = &applied.failed {
            tracing::error!("JetStream: {e}. The stream stops here; its data was left untouched");
        }
        if let Some(lsn) = lsn {
            self.coverage.applied(lsn);
        }
        // It leads when all that leaders before it left is applied, and the first of its own.
        let is_due = applied.term == self.group.term() && self.group.may_lead();
        if !self.leading && is_due && !self.is_resigning() {
            self.begin_to_lead(io, applied.term);
        }
    }
}

/// What applying entries came to.
#[derive(Default)]
struct Applied {
    /// Index of the last one.
    last: u64,
    /// Its term.
    term: u64,
    failed: Option<ApplyError>,
    /// Index and digest of the last [`MARK`] among them.
    mark: Option<(u64, u64)>,
}

impl Applied {
    fn run(stream: &mut Stream, committed: &[Committed], cx: &mut Cx<'_>) -> Applied {
        let mut done = Applied::default();
        for c in committed {
            // Changes of members are none of the stream's.
            let data = if c.kind == EntryKind::Normal { &c.data } else { &Bytes::new() };
            if done.failed.is_none() {
                done.failed = stream.apply(c.index, c.term, data, cx).err();
            }
            (done.last, done.term) = (c.index, c.term);
            if c.index.is_multiple_of(MARK) {
                done.mark = Some((c.index, stream.digest()));
            }
        }
        done
    }
}
