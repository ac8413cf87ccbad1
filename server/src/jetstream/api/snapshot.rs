//! STREAM.SNAPSHOT: a stream's backup, sent in chunks the client confirms
//! (contract/jetstream.md §1.6).
//!
//! The stream goes on meanwhile: what belongs to the backup is decided in one
//! look (configuration, consumers, last sequence), the messages are then read in
//! slices. One that is removed in between is a gap, and so is one that is damaged on
//! disk: the log and the end of the backup tell how many. Memory is bounded by a slice,
//! the writer's batch and one chunk.

use super::{Answer, Request};
use crate::deliver::{Message, OwnedMessage};
use crate::subscription::{Subscription, Target};
use bytes::Bytes;
use gust_jetstream::api::advisory::{SnapshotComplete, SnapshotCreate};
use gust_jetstream::api::request::SnapshotRequest;
use gust_jetstream::api::{Endpoint, StreamState, response};
use gust_jetstream::config::{ConsumerConfig, StreamConfig, rights};
use gust_jetstream::error;
use gust_jetstream::snapshot::{ConsumerSnapshot, Format, SnapshotWriter};
use gust_jetstream::stream::{Stream, is_public};
use gust_jetstream::time::Time;
use gust_storage::record::StoredMessage;
use gust_storage::store::{Filter, StoreError};
use gust_wire::headers::Headers;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep, timeout};

/// Bytes of messages read from a stream in one turn of its shard.
const SLICE: usize = 256 << 10;
/// Sequences of damaged messages that are named.
const SHOWN: usize = 20;
/// How long somebody may take to listen to the deliver subject.
const INTEREST_WAIT: Duration = Duration::from_secs(2);
/// How often that is looked at.
const INTEREST_STEP: Duration = Duration::from_millis(20);
/// How long a client may take to confirm a chunk.
const ACK_WAIT: Duration = Duration::from_secs(5);
/// Request header that asks for the older format (`1`), which nats-server up to
/// 2.14 can restore. Ours: nats-server has no such choice.
const FORMAT_HEADER: &[u8] = b"Gust-Snapshot-Format";

/// What a backup consists of besides messages.
struct Source {
    group: u64,
    config: StreamConfig,
    created: Time,
    state: StreamState,
    consumers: Vec<(ConsumerConfig, Time, ConsumerSnapshot)>,
    first_seq: u64,
    last_seq: u64,
    last_ts: i64,
}

impl Source {
    fn look(group: u64, stream: &Stream, with_consumers: bool) -> Source {
        let s = stream.state();
        let consumers = stream.consumers().filter(|c| with_consumers && is_public(c));
        Source {
            group,
            config: stream.config().clone(),
            created: Time::from_nanos(stream.identity().created),
            state: stream.state_info(false),
            consumers: consumers
                .map(|c| {
                    let created = Time::from_nanos(c.created());
                    (c.config().clone(), created, ConsumerSnapshot::of(c.state()))
                })
                .collect(),
            first_seq: s.first_seq,
            last_seq: s.last_seq,
            last_ts: s.last_ts,
        }
    }
}

/// Why a snapshot ends early: the status the client sees and the reason.
struct Broken {
    status: String,
    why: String,
}

impl Broken {
    fn no_interest() -> Broken {
        Broken { status: "408 No Interest".into(), why: "no interest".into() }
    }

    fn no_flow() -> Broken {
        Broken { status: "408 No Flow Response".into(), why: "no flow response".into() }
    }

    fn fault(why: impl ToString) -> Broken {
        let why = why.to_string().replace(['\r', '\n'], " ");
        Broken { status: format!("500 {why}"), why }
    }
}

impl Request {
    /// STREAM.SNAPSHOT.
    pub(super) async fn snapshot_stream(&self, e: &Endpoint<'_>, name: &str) -> Answer {
        let body = self.body::<SnapshotRequest>(e);
        if let Err(err) = &body
            && err.is(error::code::BAD_REQUEST)
        {
            return Err(err.clone());
        }
        let group = self.group(name)?;
        let request = body?;
        if !gust_subject::valid_publish(request.deliver_subject.as_bytes()) {
            return Err(error::snapshot_deliver_subject_invalid());
        }
        self.permit(|user| {
            rights::deliver(&request.deliver_subject, "", user).map_err(error::stream_snapshot)
        })?;
        let with_consumers = !request.no_consumers;
        let source =
            self.look(group, move |m| Source::look(group, &m.stream, with_consumers)).await?;
        let answer = e.answer(response::Snapshot {
            config: Some(source.config.clone()),
            state: Some(source.state.clone()),
        });
        let task = self.clone();
        // It runs after this task, on the same thread, has sent the answer.
        tokio::task::spawn_local(async move { task.send_snapshot(source, &request).await });
        Ok(answer)
    }

    async fn send_snapshot(&self, source: Source, request: &SnapshotRequest) {
        let start = self.now();
        let stream = source.config.name.clone();
        let shown = format!("{} > {stream}", self.account.name);
        tracing::info!("Starting snapshot for stream '{shown}'");
        self.advise(&SnapshotCreate::subject(&[&stream]), || SnapshotCreate {
            event: self.event(SnapshotCreate::TYPE),
            stream: stream.clone(),
            state: source.state.clone(),
            client: self.client_info(),
            domain: self.js.stores.domain.clone(),
        });
        let mut out = Chunks::new(self, &stream, request);
        let done = match out.await_interest().await {
            Ok(()) => {
                // Each holds a part of its stream in memory for as long as the client likes.
                let _turn = self.account.extensions.get::<Turns>().0.acquire().await;
                self.send_all(source, request, &mut out).await
            }
            Err(broken) => Err(broken),
        };
        out.end(done.as_ref());
        if let Ok(lost) = &done
            && !lost.is_empty()
        {
            let (n, shown_of) = (lost.len(), &lost[..lost.len().min(SHOWN)]);
            tracing::error!(
                "Snapshot for stream '{shown}' lacks {n} messages that are damaged on disk: \
                 sequences {shown_of:?}"
            );
        }
        let error = done.err().map(|b| b.why).unwrap_or_default();
        match error.as_str() {
            "" => tracing::info!("Completed snapshot for stream '{shown}'"),
            why => tracing::warn!("Snapshot for stream '{shown}' failed: {why}"),
        }
        self.advise(&SnapshotComplete::subject(&[&stream]), || SnapshotComplete {
            event: self.event(SnapshotComplete::TYPE),
            stream: stream.clone(),
            start: Time::from_nanos(start),
            end: Time::from_nanos(self.now()),
            client: self.client_info(),
            domain: self.js.stores.domain.clone(),
            error,
        });
    }

    /// Returns the sequences of messages that cannot be read.
    async fn send_all(
        &self,
        source: Source,
        request: &SnapshotRequest,
        out: &mut Chunks<'_>,
    ) -> Result<Vec<u64>, Broken> {
        let format = match Headers::new(&self.message.headers).get(FORMAT_HEADER) {
            Some(b"1") => Format::Tar,
            _ => Format::Archive,
        };
        let mut state = source.state;
        state.consumer_count = source.consumers.len() as i64;
        let (config, created) = (&source.config, source.created);
        let mut writer =
            SnapshotWriter::new(format, config, created, &state, request.chunk(), self.now());
        for (config, created, state) in &source.consumers {
            writer.consumer(&config.name, config, *created, Some(state));
        }
        let (mut from, last) = (source.first_seq, source.last_seq);
        let mut lost = Vec::new();
        while from <= last {
            let slice = self
                .on_stream(source.group, move |m, _| slice(&m.stream, from, last))
                .await
                .map_err(Broken::fault)?;
            let Slice { messages, lost: mut more, next } = slice.map_err(Broken::fault)?;
            lost.append(&mut more);
            from = next;
            // Compressing is left to a thread that serves no clients.
            let filled = tokio::task::spawn_blocking(move || {
                messages.iter().for_each(|m| writer.message(&m.view()));
                writer
            });
            writer = filled.await.map_err(Broken::fault)?;
            while let Some((chunk, full)) = writer.next_chunk() {
                out.send(chunk, full).await?;
            }
        }
        writer.finish(last, source.last_ts);
        while let Some((chunk, full)) = writer.next_chunk() {
            out.send(chunk, full).await?;
        }
        Ok(lost)
    }
}

/// A part of a stream.
struct Slice {
    messages: Vec<StoredMessage>,
    /// Sequences among them that cannot be read.
    lost: Vec<u64>,
    /// Where to go on.
    next: u64,
}

/// Messages from `from` to `last`, about [`SLICE`] bytes.
fn slice(stream: &Stream, from: u64, last: u64) -> Result<Slice, StoreError> {
    let everything = Filter::default();
    let (mut bytes, mut slice) = (0, Slice { messages: Vec::new(), lost: Vec::new(), next: from });
    while bytes < SLICE && slice.next <= last {
        match stream.store().next(&everything, slice.next) {
            Ok(Some(m)) if m.seq <= last => {
                slice.next = m.seq + 1;
                bytes += m.view().encoded_len();
                slice.messages.push(m);
            }
            Ok(_) => slice.next = last + 1,
            Err(e) => {
                let lost = e.lost_message().filter(|seq| *seq >= slice.next).ok_or(e)?;
                if lost <= last {
                    slice.lost.push(lost);
                }
                slice.next = lost + 1;
                // Looking for it costs as much as reading one.
                bytes += SLICE / 256;
            }
        }
    }
    Ok(slice)
}

/// Backups of one account take turns, so many at a time.
struct Turns(Semaphore);

impl Default for Turns {
    fn default() -> Self {
        Turns(Semaphore::new(8))
    }
}

/// Chunks on their way to the client. Its confirmations come to a subscription
/// that goes with this.
struct Chunks<'a> {
    request: &'a Request,
    to: Bytes,
    ack: String,
    sub: Arc<Subscription>,
    acks: mpsc::Receiver<OwnedMessage>,
    /// Chunks that may still be sent without a confirmation.
    room: usize,
    /// Full chunks sent.
    sent: u64,
    /// Somebody listened to exactly this subject when it began.
    awaited: bool,
}

impl<'a> Chunks<'a> {
    fn new(request: &'a Request, stream: &str, asked: &SnapshotRequest) -> Chunks<'a> {
        let room = asked.chunks_in_flight();
        // More confirmations than chunks in flight mean nothing and are dropped.
        let (tx, acks) = mpsc::channel(room);
        let ack = format!("$JS.SNAPSHOT.ACK.{stream}.{}", request.server().nuid());
        let sub = request.listen(format!("{ack}.>").as_bytes(), tx);
        let to = Bytes::copy_from_slice(asked.deliver_subject.as_bytes());
        Chunks { request, to, ack, sub, acks, room, sent: 0, awaited: false }
    }

    /// Whether somebody listens to exactly this subject. A wildcard does not
    /// tell: clients hold one over all their inboxes before they subscribe to
    /// the one for the chunks.
    fn is_awaited(&self) -> bool {
        self.request.shard.with_matches(&self.request.account, &self.to, |found| {
            let mut subs = found.plain.iter().chain(found.queues.iter().flat_map(|q| &q.members));
            subs.any(|s| *s.subject == *self.to)
        })
    }

    fn has_interest(&self) -> bool {
        match self.awaited {
            true => self.is_awaited(),
            false => self.request.account.interest.read().has_interest(&self.to),
        }
    }

    /// Waits for a listener; after that time one with a wildcard will do.
    async fn await_interest(&mut self) -> Result<(), Broken> {
        let until = Instant::now() + INTEREST_WAIT;
        loop {
            self.awaited = self.is_awaited();
            if self.awaited {
                return Ok(());
            }
            if Instant::now() >= until {
                return if self.has_interest() { Ok(()) } else { Err(Broken::no_interest()) };
            }
            sleep(INTEREST_STEP).await;
        }
    }

    async fn send(&mut self, chunk: Bytes, full: bool) -> Result<(), Broken> {
        while self.acks.try_recv().is_ok() {
            self.room += 1;
        }
        if self.room == 0 {
            match timeout(ACK_WAIT, self.acks.recv()).await {
                Ok(Some(_)) => self.room += 1,
                _ if !self.has_interest() => return Err(Broken::no_interest()),
                _ => return Err(Broken::no_flow()),
            }
        }
        if !self.has_interest() {
            return Err(Broken::no_interest());
        }
        let mut reply = String::new();
        if full {
            self.sent += 1;
            self.room -= 1;
            reply = format!("{}.{}.{}", self.ack, chunk.len(), self.sent);
        }
        self.publish(reply.as_bytes(), b"", &chunk);
        Ok(())
    }

    fn publish(&self, reply: &[u8], headers: &[u8], chunk: &Bytes) {
        let mut m = Message::new(&self.to, reply, headers, chunk);
        m.owner = Some(chunk);
        self.request.shard.publish(&self.request.account, &self.to, &m, b"");
    }

    fn end(&self, done: Result<&Vec<u64>, &Broken>) {
        let status = match done {
            Err(b) => format!("NATS/1.0 {}\r\n\r\n", b.status),
            Ok(lost) if !lost.is_empty() => {
                format!("NATS/1.0 204 {} damaged messages are missing\r\n\r\n", lost.len())
            }
            Ok(_) if self.sent > 0 => "NATS/1.0 204\r\n\r\n".to_owned(),
            Ok(_) => String::new(),
        };
        self.publish(b"", status.as_bytes(), &Bytes::new());
    }
}

impl Drop for Chunks<'_> {
    fn drop(&mut self) {
        let r = self.request;
        r.server().unsubscribe(&r.shard, &r.account, &self.sub);
    }
}

impl Request {
    /// Subscribes a task of the server; what does not fit into the channel is
    /// dropped.
    pub(super) fn listen(
        &self,
        subject: &[u8],
        tx: mpsc::Sender<OwnedMessage>,
    ) -> Arc<Subscription> {
        let (id, target) = (self.server().next_sub_id(), Target::Channel(tx));
        let sub = Arc::new(Subscription::new(subject, id, target));
        self.server().subscribe(&self.shard, &self.account, &sub);
        sub
    }
}
