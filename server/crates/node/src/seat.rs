//! A stream's place in its engine, and what waits there for it.
//!
//! An engine does nothing that takes long. A stream whose log asks for that (a purge
//! of many messages, say) is *away* meanwhile: a thread that serves no clients has
//! it. And a stream that is asked for a lot at once does a part in each turn. Both
//! times only those who want something of that stream wait, in the order they came.
//!
//! Limit: waiting messages count as what their account has waiting ([`Output::Waits`]), by
//! which others are refused at the door. Requests beyond [`MAX_REQUESTS`] are refused here,
//! so that one busy stream does not use up what publishes to others need. Calls are bounded
//! where they begin.

use crate::call::{StreamCall, StreamMail, TOO_MANY};
use crate::io::{Account, Io, JobDone, Output, Told};
use crate::member::{Member, Trip};
use crate::parcel::Run;
use crate::placement::Placement;
use crate::servers::Servers;
use crate::unused::Unused;
use bytes::Bytes;
use gust_jetstream::effect::Nanos;
use gust_raft::Ticket;
use gust_raft::eraftpb::Message;
use gust_storage::wal::Lsn;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// What one stream may take of a turn for what can take long, ns: about ten answers of
/// ordinary size. Its deliveries have a limit of their own.
const SHARE: Nanos = 1_000_000;

/// So many subjects are remembered of those in which interest changed; with more the
/// stream looks at all.
const SUBJECTS: usize = 64;
/// While so much waits, what other replicas say is dropped.
const MAX_MESSAGES: usize = 4096;
/// Bytes of requests that may wait for one stream. The first is taken whatever its size.
const MAX_REQUESTS: usize = 8 << 20;

/// Looks at a stream, or changes it, in the engine that has it. It is dropped when
/// there is no such stream.
pub type Visit<A> = Box<dyn FnOnce(&mut Member<A>, &mut Io<'_, A>) + Send>;

/// Something for a stream.
pub(crate) enum Waiting<A> {
    /// A message.
    Mail(StreamMail),
    /// What it handed to the log under this ticket is durable.
    Durable(Ticket, Lsn),
    /// Something that it handed to the log never will be.
    Lost,
    /// Another replica says something.
    Raft(Message),
    /// The server with this replica is gone.
    Left(u64),
    /// Something has changed among the servers.
    Servers(Arc<Servers>),
    /// Its timer entry of this time came up.
    Timer(Nanos),
    /// See [`Visit`].
    Visit(Visit<A>),
    /// One of its jobs has ended.
    Done(JobDone),
    /// It was deleted: it stops, and this one is told.
    End(Told),
    /// It is to have other replicas. If the one here is none of them, this one takes its place.
    Place(Box<Unused<A>>),
}

/// Why a stream has stopped for good here.
pub(crate) enum Ended<A> {
    /// It was deleted, and this one is to be told.
    Deleted(Told),
    /// This server has another replica of it from now on.
    Replaced(Box<Unused<A>>),
}

/// See the module documentation.
pub(crate) struct Seat<A> {
    /// `None`: it is away.
    member: Option<Member<A>>,
    group: u64,
    account: Arc<A>,
    /// What its account gets back if it does not return here.
    booked: Option<Output<A>>,
    inbox: VecDeque<Waiting<A>>,
    /// Bytes of requests in it.
    requests: usize,
    /// It waits for a turn.
    pub dirty: bool,
    /// Subjects in which interest changed, until the stream's next turn.
    interest: BTreeSet<Bytes>,
    /// A checkpoint was asked for while it was away.
    checkpoint: bool,
    /// What it took of this turn.
    used: Nanos,
    /// The stream has stopped, and what follows.
    ended: Option<Ended<A>>,
}

impl<A: Account> Seat<A> {
    /// A place for `member`.
    pub fn new(member: Member<A>) -> Self {
        Self {
            group: member.group_id(),
            account: member.account.clone(),
            member: Some(member),
            booked: None,
            inbox: VecDeque::new(),
            requests: 0,
            dirty: false,
            interest: BTreeSet::new(),
            checkpoint: false,
            used: 0,
            ended: None,
        }
    }

    /// The stream, unless it is away.
    pub fn member(&self) -> Option<&Member<A>> {
        self.member.as_ref()
    }

    /// The same, to be changed.
    pub fn member_mut(&mut self) -> Option<&mut Member<A>> {
        self.member.as_mut()
    }

    /// The stream if it can be asked for something.
    pub fn idle(&mut self) -> Option<&mut Member<A>> {
        self.member.as_mut().filter(|m| !m.is_busy())
    }

    /// Lets a stream that has long work to do go and do it.
    pub fn send_away(&mut self, io: &mut Io<'_, A>) {
        if let Some(errand) = self.member.as_mut().and_then(Member::take_errand)
            && let Some(member) = self.member.take()
        {
            self.booked = member.unbooking();
            io.out.push(Output::Away(Box::new(Trip { member, errand })));
        }
    }

    /// Gives the stream up with all that waits for it.
    pub fn vacate(&mut self, io: &mut Io<'_, A>) -> Option<Member<A>> {
        while self.next(io).is_some() {}
        if let Some(unbooking) = self.booked.take() {
            io.out.push(unbooking);
        }
        self.member.take()
    }

    /// What follows once the stream has stopped for good. A job that is under way would go on in
    /// the files of another replica.
    pub fn has_ended(&mut self) -> Option<Ended<A>> {
        self.ended.as_ref()?;
        let is_at_work = self.member.as_mut().is_none_or(Member::is_writing);
        match &self.ended {
            Some(Ended::Replaced(_)) if is_at_work => None,
            _ => self.ended.take(),
        }
    }

    /// Whether nothing waits and the stream can be [`Unused`](crate::Unused).
    pub fn can_rest(&self) -> bool {
        let waits =
            self.dirty || !self.interest.is_empty() || self.checkpoint || !self.inbox.is_empty();
        !waits && self.member.as_ref().is_some_and(Member::can_rest)
    }

    /// The stream without its place.
    pub fn into_member(self) -> Option<Member<A>> {
        self.member
    }

    /// Puts it back.
    pub fn put(&mut self, member: Member<A>) {
        self.booked = None;
        self.member = Some(member);
    }

    /// Whether nothing waits for the stream, nor in it for its files.
    pub fn has_settled(&self) -> bool {
        self.inbox.is_empty() && self.member.as_ref().is_some_and(Member::has_handed_on)
    }

    /// Whether something waits and the stream is there to take it.
    pub fn has_work(&self) -> bool {
        self.member.as_ref().is_some_and(|m| m.is_busy() || !self.inbox.is_empty())
    }

    /// Lets the stream take from `run` what it can serve at once, if nothing waits before that.
    pub fn take_run(&mut self, io: &mut Io<'_, A>, run: &mut Run<'_>) {
        let share = SHARE - self.used;
        if self.inbox.is_empty()
            && let Some(member) = self.idle()
        {
            self.used += member.guarded(io, |m, io| m.take_run(io, run, share)).unwrap_or(0);
        }
    }

    /// Hands over what came, or keeps it behind what waits already.
    pub fn give(&mut self, io: &mut Io<'_, A>, what: Waiting<A>) {
        if self.inbox.is_empty()
            && let Some(member) = self.member.as_mut().filter(|m| !m.is_busy())
            && (self.used < SHARE || is_quick(member, &what))
        {
            self.used += hand(io, member, what, &mut self.ended);
            return;
        }
        if matches!(what, Waiting::Raft(_)) && self.inbox.len() >= MAX_MESSAGES {
            // The other replica says it again.
            return;
        }
        if let Waiting::Mail(m) = &what {
            let size = m.size();
            if m.call.is_request() {
                if self.requests > 0 && self.requests + size > MAX_REQUESTS {
                    let why = Bytes::from_static(TOO_MANY);
                    return io.out.send(self.group, &self.account, &m.reply, why, Bytes::new());
                }
                self.requests += size;
            }
            self.book(io, size as i64);
        }
        self.inbox.push_back(what);
    }

    /// Interest in a subject it delivers to has changed. The stream looks once in a turn,
    /// however often somebody subscribes.
    pub fn interest_changed(&mut self, subject: Bytes) {
        if self.interest.len() >= SUBJECTS {
            self.interest = BTreeSet::from([Bytes::from_static(b">")]);
        }
        self.interest.insert(subject);
    }

    /// Takes out what waits first.
    fn next(&mut self, io: &mut Io<'_, A>) -> Option<Waiting<A>> {
        let what = self.inbox.pop_front()?;
        if let Waiting::Mail(m) = &what {
            if m.call.is_request() {
                self.requests -= m.size();
            }
            self.book(io, -(m.size() as i64));
        }
        Some(what)
    }

    fn book(&self, io: &mut Io<'_, A>, change: i64) {
        io.out.push(Output::Waits { account: self.account.clone(), change });
    }

    /// The log is long: write a checkpoint.
    pub fn checkpoint(&mut self, io: &mut Io<'_, A>) {
        match self.idle() {
            Some(member) => {
                member.guarded(io, Member::checkpoint);
            }
            None => self.checkpoint = true,
        }
    }

    /// Begins its part of a turn: hands over what waited, as far as the share goes.
    pub fn catch_up(&mut self, io: &mut Io<'_, A>) {
        self.used = 0;
        if let Some(member) = &mut self.member {
            member.guarded(io, Member::work_off);
        }
        if !self.interest.is_empty()
            && let Some(member) = self.member.as_mut().filter(|m| !m.is_busy())
        {
            let changed = std::mem::take(&mut self.interest);
            member.guarded(io, |member, io| member.interest_changed(io, &changed));
        }
        while self.used < SHARE
            && self.idle().is_some()
            && let Some(what) = self.next(io)
            && let Some(member) = &mut self.member
        {
            self.used += hand(io, member, what, &mut self.ended);
        }
        if std::mem::take(&mut self.checkpoint) {
            self.checkpoint(io);
        }
    }
}

/// Whether this takes so little that looking at the clock would be a part of it. What
/// follows from it is counted when it comes back from the log.
fn is_quick<A: Account>(member: &Member<A>, what: &Waiting<A>) -> bool {
    let Waiting::Mail(m) = what else { return matches!(what, Waiting::Raft(_)) };
    match m.call {
        StreamCall::Publish => member.stream.effort_of_publish(&m.headers) == 0,
        StreamCall::Ack => !m.payload.starts_with(b"+NXT"),
        StreamCall::Inbound(_) => true,
        StreamCall::Pull(_) | StreamCall::Flow(_) | StreamCall::Direct => false,
    }
}

/// Hands `what` over; returns the time that counts towards the share.
#[inline]
fn hand<A: Account>(
    io: &mut Io<'_, A>,
    member: &mut Member<A>,
    what: Waiting<A>,
    ended: &mut Option<Ended<A>>,
) -> Nanos {
    let begun = (!is_quick(member, &what)).then(|| io.around.now());
    match what {
        Waiting::Mail(m) => {
            member.guarded(io, |member, io| member.handle(io, m));
        }
        Waiting::Durable(ticket, lsn) => {
            member.guarded(io, |member, io| member.persisted(io, ticket, lsn));
        }
        Waiting::Lost => {
            member.guarded(io, Member::lost);
        }
        Waiting::Raft(message) => {
            // Also one that panicked, which is not asked for anything else.
            member.overhear(io, &message);
            member.guarded(io, |member, io| member.hear(io, message));
        }
        Waiting::Left(replica) => {
            member.guarded(io, |member, io| member.left(io, replica));
        }
        Waiting::Servers(servers) => {
            member.guarded(io, |member, io| member.see(io, &servers));
        }
        Waiting::Timer(at) => {
            member.guarded(io, |member, io| member.timer_fired(io, at));
        }
        Waiting::Visit(f) => member.visited(io, f),
        Waiting::End(told) => {
            member.guarded(io, Member::delete);
            *ended = Some(Ended::Deleted(told));
        }
        Waiting::Place(mut unused) => {
            let Some(placement) = unused.placement.take() else { return 0 };
            // Also one that panicked: what it has is not another one's.
            if !member.place(Placement::clone(&placement), &unused.stores) {
                member.guarded(io, Member::leave);
                unused.placement = Some(placement);
                *ended = Some(Ended::Replaced(unused));
            }
        }
        Waiting::Done(done) => {
            member.guarded(io, |member, io| {
                if member.job_done(io, done) {
                    let room = io.around.room();
                    member.keep_up(io, room);
                }
            });
        }
    }
    begun.map_or(0, |begun| io.around.now() - begun)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{Engine, Input};
    use crate::io::{Around, Outputs};
    use crate::room::Room;
    use gust_jetstream::config::StreamConfig;
    use gust_jetstream::config::taker::Taker;
    use gust_jetstream::effect::Nobody;
    use gust_jetstream::stream::{Facts, Identity, Stream};
    use gust_raft::{Group, Restored};
    use gust_storage::store::memory::MemoryStore;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

    /// Time passes when somebody says so.
    #[derive(Default)]
    struct Clock(Arc<AtomicI64>);

    impl Around<Nobody> for Clock {
        fn now(&self) -> Nanos {
            self.0.load(Relaxed)
        }
        fn random(&self) -> u64 {
            0
        }
        fn account(&self, _: &str) -> Arc<Nobody> {
            Arc::new(Nobody)
        }
        fn facts(&self, _: &Nobody, _: bool) -> Facts {
            Facts::default()
        }
        fn is_taken(&self, _: &[u8], _: &Taker) -> bool {
            false
        }
        fn room(&self) -> Room {
            Room::Ample
        }
        fn is_stuck(&self) -> bool {
            false
        }
    }

    fn member() -> Member<Nobody> {
        let config = StreamConfig { name: "S".to_owned(), ..StreamConfig::default() };
        let stream = Stream::new(Identity::default(), config, Box::new(MemoryStore::new()));
        let group = Group::single(1, Restored::default()).unwrap();
        Member::new(stream, group, Arc::new(Nobody), true)
    }

    /// Bytes of mail that began to wait since this was asked last, less what was taken.
    fn held(io: &mut Io<'_, Nobody>) -> i64 {
        let outputs = std::iter::from_fn(|| io.out.take());
        outputs.map(|o| if let Output::Waits { change, .. } = o { change } else { 0 }).sum()
    }

    #[test]
    fn a_stream_that_used_up_its_share_goes_on_in_its_next_turn() {
        let (clock, mut out, mut engine) = (Clock::default(), Outputs::default(), Engine::new());
        let io = &mut Io { around: &clock, out: &mut out };
        engine.input(io, Input::Add(Box::new(member())));
        engine.turn(io);
        let done = Arc::new(AtomicU64::new(0));
        for _ in 0..4 {
            let (time, done) = (clock.0.clone(), done.clone());
            let visit = move |_: &mut Member<Nobody>, _: &mut Io<'_, Nobody>| {
                time.fetch_add(SHARE / 2, Relaxed);
                done.fetch_add(1, Relaxed);
            };
            engine.input(io, Input::Visit(1, Box::new(visit)));
        }
        assert_eq!(done.load(Relaxed), 2);
        // A plain message does not overtake them, and needs no share itself.
        let mail = || StreamMail {
            group: 1,
            call: StreamCall::Ack,
            subject: Bytes::new(),
            reply: Bytes::new(),
            headers: Bytes::new(),
            payload: Bytes::new(),
            telling: None,
        };
        engine.input(io, Input::Call(mail()));
        assert!(held(io) > 0);
        engine.turn(io);
        assert_eq!((done.load(Relaxed), held(io)), (4, 0));
        engine.turn(io);
        assert!(held(io) < 0);
    }

    fn mail(call: StreamCall) -> Waiting<Nobody> {
        let (subject, reply, headers) = (Bytes::new(), Bytes::from_static(b"r"), Bytes::new());
        let payload = Bytes::from(vec![0; 1 << 20]);
        let telling = None;
        Waiting::Mail(StreamMail { group: 1, call, subject, reply, headers, payload, telling })
    }

    /// What its account has waiting more, and answers that were sent.
    fn outcome(out: &mut Outputs<Nobody>) -> (i64, usize) {
        std::iter::from_fn(|| out.take()).fold((0, 0), |(waits, sent), o| match o {
            Output::Waits { change, .. } => (waits + change, sent),
            Output::Effects(e) => (waits, sent + e.list.len()),
            _ => (waits, sent),
        })
    }

    #[test]
    fn requests_to_a_stream_that_is_away_do_not_pile_up() {
        let mut seat = Seat::new(member());
        let away = seat.member.take();
        let mut out = Outputs::default();
        let io = &mut Io { around: &Nobody, out: &mut out };
        (0..50).for_each(|_| seat.give(io, mail(StreamCall::Direct)));
        let (waits, refused) = outcome(io.out);
        assert!((1..=MAX_REQUESTS as i64).contains(&waits), "{waits} bytes wait");
        assert_eq!(refused as i64, 50 - (waits >> 20), "the others are told");
        seat.give(io, mail(StreamCall::Publish));
        let (more, refused) = outcome(io.out);
        assert!(more > 1 << 20 && refused == 0, "requests do not keep a publish out");
        seat.member = away;
        seat.vacate(io);
        assert_eq!(outcome(io.out), (-waits - more, 0));
    }
}
