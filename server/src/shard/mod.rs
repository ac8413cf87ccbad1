//! A shard: one thread that owns the connections it accepted and the streams
//! hashed to it, and runs them in turns (DESIGN.md §3).
//!
//! A turn handles the mail that came in, lets the streams propose and deliver,
//! submits one batch to the log lane, hands mail to the other shards and then
//! flushes every socket that was written to. Turns are not timed: the next one
//! collects whatever arrives while this one runs.

use crate::clock::Rng;
use crate::deliver::Matched;
use crate::jetstream::api::queue::Requests;
use crate::jetstream::shell::Streams;
use crate::server::Server;
use crate::shard::flushes::Flushes;
use crate::shard::mailbox::Mail;
use crate::shard::timer::Timers;
use crate::stats::LocalStats;
use crate::wake::Written;
use bytes::BytesMut;
use gust_edge::outbound::{Finish, Flushed};
use gust_edge::reason::CloseReason;
use gust_node::{Parcel, StreamCall};
use gust_wire::run::Parts;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, Semaphore};

mod flushes;
pub mod mailbox;
pub mod room;
pub mod timer;

/// Size of the shared read buffer: the start of an operation and the largest read.
/// Smaller reads walk through it, so that payloads somebody still holds on to seldom cost
/// a new one.
const READ_BUF: usize = 160 * 1024;

/// Pieces of mail that are handled in one turn: a connection that sends on and on to
/// streams here keeps the others waiting for no longer than these take, about a
/// millisecond.
const MAILS: usize = 512;
/// Sessions that leave [the line](Shard::stand_in_line) in one turn.
const ABREAST: usize = 4;
/// How long a stop waits for streams that are busy.
const SETTLE: Duration = Duration::from_secs(1);

/// The state of one shard; never leaves its thread.
pub struct Shard {
    /// Index among the shards.
    pub id: usize,
    /// The server it is part of.
    pub server: Arc<Server>,
    /// Random numbers for queue picks.
    pub rng: Rng,
    /// Counters of this turn.
    pub stats: LocalStats,
    /// How much a connection may do in one turn.
    pub pace: room::Pace,
    /// Streams owned here.
    pub streams: Streams,
    /// JetStream API requests of the connections here.
    pub api: Requests,
    /// For [`Shard::with_matches`].
    pub matched: RefCell<Option<Box<Matched>>>,
    /// Held for one step of a TLS handshake; see [`gust_edge::tls::handshake`].
    pub handshakes: tokio::sync::Mutex<()>,
    /// Connection timers.
    pub timers: RefCell<Timers>,
    line: Semaphore,
    read_buf: RefCell<BytesMut>,
    flushes: RefCell<Flushes<Arc<dyn Written>>>,
    /// Empty; kept for its memory.
    flushing: RefCell<Vec<Arc<dyn Written>>>,
    /// Sessions that go on after this turn.
    going_on: Cell<usize>,
    outboxes: RefCell<Vec<Vec<Mail>>>,
    scheduled: Cell<bool>,
    turn: Notify,
    this: RefCell<Weak<Shard>>,
}

impl Shard {
    fn new(id: usize, server: Arc<Server>) -> Rc<Self> {
        let shards = server.shard_count();
        let shard = Rc::new(Self {
            id,
            streams: Streams::default(),
            api: Requests::default(),
            rng: Rng::new(),
            pace: room::Pace::default(),
            stats: LocalStats::default(),
            matched: RefCell::default(),
            handshakes: tokio::sync::Mutex::new(()),
            timers: RefCell::default(),
            line: Semaphore::new(ABREAST),
            read_buf: RefCell::new(BytesMut::new()),
            flushes: RefCell::default(),
            flushing: RefCell::default(),
            going_on: Cell::new(0),
            outboxes: RefCell::new((0..shards).map(|_| Vec::new()).collect()),
            scheduled: Cell::new(false),
            turn: Notify::new(),
            this: RefCell::default(),
            server,
        });
        *shard.this.borrow_mut() = Rc::downgrade(&shard);
        shard
    }

    /// This shard, to be kept by a task.
    pub fn this(&self) -> Option<Rc<Shard>> {
        self.this.borrow().upgrade()
    }

    /// Remembers to flush a connection at the end of the turn.
    pub fn touch(&self, connection: Arc<dyn Written>) {
        self.flushes.borrow_mut().add(connection, false);
        self.schedule();
    }

    /// Remembers to flush a connection, which may be held while its publisher
    /// [goes on](Shard::others_first).
    pub fn touch_held(&self, connection: Arc<dyn Written>) {
        self.flushes.borrow_mut().add(connection, true);
        self.schedule();
    }

    /// For a session that has more to do: lets everybody else have their turn before.
    pub async fn others_first(&self) {
        let _goes_on = self.goes_on();
        tokio::task::yield_now().await;
    }

    /// For work that a crowd of sessions has at the same moment: everybody else waits for a few of
    /// them, and not for all.
    pub async fn stand_in_line(&self) {
        let _place = self.line.acquire().await;
        tokio::task::yield_now().await;
    }

    fn goes_on(&self) -> GoesOn<'_> {
        self.going_on.set(self.going_on.get() + 1);
        GoesOn(self)
    }

    /// Hands `mail` to a shard (this one included) at the end of the turn.
    pub fn mail(&self, shard: usize, mail: Mail) {
        self.outboxes.borrow_mut()[shard].push(mail);
        self.schedule();
    }

    /// The same for small messages to the stream of `group`.
    pub fn pack(&self, shard: usize, group: u64, call: &StreamCall, mut run: &[Parts<'_>]) {
        let outbox = &mut self.outboxes.borrow_mut()[shard];
        while !run.is_empty() {
            match outbox.last_mut() {
                Some(Mail::Parcel(open)) if !open.is_full() => run = open.fill(group, call, run),
                _ => outbox.push(Mail::Parcel(Parcel::default())),
            }
        }
        self.schedule();
    }

    /// Asks for a turn after the tasks that are ready now.
    pub fn schedule(&self) {
        if !self.scheduled.replace(true) {
            self.turn.notify_one();
        }
    }

    /// The shared read buffer with `start` in it and `room` for more behind.
    pub fn take_read_buf(&self, start: &[u8], room: usize) -> BytesMut {
        let mut buf = self.read_buf.take();
        buf.clear();
        if buf.capacity() < start.len() + room {
            buf.reserve(READ_BUF.max(start.len() + room));
        }
        buf.extend_from_slice(start);
        buf
    }

    /// Gives the read buffer back.
    pub fn put_read_buf(&self, buf: BytesMut) {
        self.read_buf.replace(buf);
    }

    fn run_turn(self: &Rc<Self>, inbox: &mut VecDeque<Mail>) {
        self.server.shard(self.id).take_first().into_iter().for_each(|call| call(self));
        // What this shard mailed to itself may follow from what others sent before, such as
        // a question to a stream from the stream itself: it comes behind.
        self.server.shard(self.id).take(inbox);
        {
            let own = &mut self.outboxes.borrow_mut()[self.id];
            self.server.backlog.add(own.iter().map(Mail::size).sum());
            inbox.extend(own.drain(..));
            own.shrink_to(4 * MAILS);
        }
        let (mut taken, mut count) = (0, 0);
        while count < MAILS
            && let Some(mail) = inbox.pop_front()
        {
            count += mail.count();
            taken += mail.size();
            self.handle(mail);
        }
        let more = self.run_streams();
        // What asked for a turn so far is served by the rest of this one.
        self.scheduled.set(false);
        if more || !inbox.is_empty() {
            self.schedule();
        }
        self.server.backlog.settle(taken);
        {
            let mut boxes = self.outboxes.borrow_mut();
            for (i, out) in boxes.iter_mut().enumerate() {
                if i != self.id && !out.is_empty() {
                    self.server.shard(i).send(out);
                } else if !out.is_empty() {
                    self.schedule();
                }
            }
        }
        self.matched.borrow_mut().iter_mut().for_each(|matched| matched.clear());
        // First the books: who got a message and then looks finds it counted.
        self.stats.report(&self.server.stats);
        self.flush_touched(self.going_on.get() > 0);
    }

    /// Streams take in what came before the stop, also one that is away, as it is while its
    /// first message waits for its files.
    async fn settle(&self) {
        let begun = Instant::now();
        let mail = self.server.shard(self.id);
        while !(mail.is_empty() && self.streams.have_settled()) && begun.elapsed() < SETTLE {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    fn handle(&self, mail: Mail) {
        match mail {
            Mail::Stream(m) => self.take_in(*m),
            Mail::Parcel(parcel) => self.take_parcel(parcel),
            Mail::Call(f) => f(self),
        }
    }

    fn flush_touched(&self, going_on: bool) {
        let mut written = self.flushing.take();
        self.flushes.borrow_mut().end_turn(going_on, &mut written, |c| c.out().fills_a_write());
        for connection in written.drain(..) {
            self.flush(&*connection);
        }
        self.flushing.replace(written);
    }

    /// Writes the queue of a connection and deals with a full or broken socket.
    pub fn flush(&self, connection: &dyn Written) {
        match connection.out().flush(false) {
            Flushed::Done => {}
            Flushed::Blocked => connection.blocked(),
            Flushed::Failed => connection.failed(),
        }
    }
}

/// Some session goes on soon, see [`Shard::others_first`].
struct GoesOn<'a>(&'a Shard);

impl Drop for GoesOn<'_> {
    fn drop(&mut self) {
        self.0.going_on.set(self.0.going_on.get() - 1);
        if self.0.flushes.borrow().holds() {
            // Somebody waits for what this session does, or for its silence.
            self.0.schedule();
        }
    }
}

/// Runs a shard on the calling thread until the server stops.
pub fn run(id: usize, server: Arc<Server>, ready: std::sync::mpsc::Sender<()>) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(2)
        .thread_keep_alive(Duration::from_secs(5))
        .build()
        .expect("a shard can make its runtime");
    let local = tokio::task::LocalSet::new();
    let shard = Shard::new(id, server.clone());
    let turns = local.spawn_local(turns(shard.clone()));
    local.spawn_local(mail(shard.clone()));
    local.spawn_local(timer::run(shard.clone()));
    local.spawn_local(crate::allocator::release_when_idle());
    let _ = ready.send(());
    let stopped = server.stopped();
    let failed = runtime.block_on(local.run_until(async {
        tokio::select! {
            () = stopped => {
                shard.settle().await;
                false
            }
            _ = turns => true,
        }
    }));
    if failed {
        // Its connections and streams hang from here on. A new process recovers
        // all that was acknowledged, so let whoever supervises this one start it.
        tracing::error!("A shard stopped after an internal error; the server ends to be restarted");
        std::process::abort();
    }
    shard.close_streams();
    shard.flush_touched(false);
    farewell(&shard);
    // Dropping the tasks closes every socket.
    drop(local);
    runtime.shutdown_timeout(Duration::from_secs(1));
}

/// Tells clients whose transport has words for it that the server goes, as far
/// as their sockets take it at once.
fn farewell(shard: &Shard) {
    for client in shard.server.clients.all() {
        if client.shard != shard.id {
            continue;
        }
        client.out.close();
        if client.out.finish(CloseReason::ServerShutdown) == Finish::Flush {
            let _ = client.out.flush(true);
        }
    }
}

async fn turns(shard: Rc<Shard>) {
    let mut inbox = VecDeque::new();
    loop {
        shard.turn.notified().await;
        shard.run_turn(&mut inbox);
        if shard.scheduled.get() {
            // More is waiting, but sockets and other tasks come first.
            tokio::task::yield_now().await;
        }
    }
}

async fn mail(shard: Rc<Shard>) {
    loop {
        shard.server.shard(shard.id).notified().await;
        shard.schedule();
    }
}
