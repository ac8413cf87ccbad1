//! The outbound queue of a connection.
//!
//! Any shard appends to it under a short lock and any shard may write it to the
//! socket, so a message needs no hop to the shard that owns the receiver; only
//! when the socket is full does the owner take over and wait for it. The other
//! way DESIGN.md §3 names, batched mailboxes between shards, costs a wake-up of
//! the receiving thread per batch on top of the same copy.
//!
//! With TLS or a framing the chunks pass a [`Codec`] on their way to the socket;
//! without, one branch tells so.
//!
//! Limit: `max_pending` bytes, counting what is queued and what is being
//! written. When full the connection is closed as a slow consumer.

use crate::codec::{Codec, WriteEnd, Wrote};
use crate::reason::CloseReason;
use bytes::Bytes;
use gust_config::options::cluster::WriteTimeout;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;

/// Payloads from this size on are shared instead of copied when a message is
/// queued. Below it a copy into the contiguous buffer is cheaper than one more
/// reference count and one more `iovec` entry.
pub const SHARE_FROM: usize = 16 * 1024;
/// Bytes that are worth a write of their own.
const FILLS_A_WRITE: usize = 60 * 1024;
/// `iovec` entries handed to one `writev`.
const MAX_SLICES: usize = 64;
/// A drained buffer up to this size is kept for the next messages; the owner's
/// timer frees it once the connection has fallen idle.
const KEEP_CAPACITY: usize = 256 * 1024;
/// How long a closing connection may take to send its last bytes.
const DRAIN: Duration = Duration::from_secs(2);

/// What became of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pushed {
    /// Queued; somebody has already taken on the duty to flush.
    Queued,
    /// Queued, and the caller has to see to a [`Outbound::flush`].
    MustFlush,
    /// As [`Pushed::MustFlush`], but that may be held for a few turns.
    MayHold,
    /// Not queued: the limit is passed. The connection is to be closed.
    Overflow,
    /// Not queued: closed before.
    Closed,
}

/// What became of a flush.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flushed {
    /// All written, or another thread is writing.
    Done,
    /// The socket is full: the owner must wait until it is writable.
    Blocked,
    /// Writing failed; the connection is to be closed.
    Failed,
}

/// What is left to do after [`Outbound::finish`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Finish {
    /// Nothing: all was said.
    Nothing,
    /// Flush once more.
    Flush,
    /// Another thread writes, or has left something: flush and ask again.
    Busy,
}

/// What whoever pushed last has promised.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Promise {
    /// Nothing.
    #[default]
    None,
    /// A flush, perhaps some turns later.
    Held,
    /// A flush at the end of the turn.
    Flush,
}

#[derive(Debug, Default)]
struct Queue {
    /// Complete chunks, oldest first.
    chunks: VecDeque<Bytes>,
    /// Where small messages are appended.
    tail: Vec<u8>,
    /// Bytes already written of `chunks[0]`.
    offset: usize,
    /// Bytes in `chunks` and `tail`, and of a write under way.
    bytes: usize,
    promise: Promise,
    /// A thread is inside `writev`.
    writing: bool,
    /// The owner waits for the socket; nobody else may write.
    blocked_since: Option<Instant>,
    /// While it is blocked: a time, and how many of the bytes that waited then still do.
    owed: Option<(Instant, usize)>,
    closed: bool,
    messages: u64,
    message_bytes: u64,
    /// Where it is written to; gone once the connection has ended, because
    /// others may hold on to the queue (a cached match, say) for long.
    socket: Option<Arc<TcpStream>>,
    /// What encodes the chunks, if anything does.
    codec: Option<Arc<Mutex<Codec>>>,
    /// The codec has bytes for the socket.
    raw: bool,
}

impl Queue {
    /// Nothing of it will be written any more.
    fn give_up(&mut self) {
        self.closed = true;
        self.chunks.clear();
        self.tail = Vec::new();
        self.offset = 0;
    }
}

/// See the module documentation.
#[derive(Debug)]
pub struct Outbound {
    queue: Mutex<Queue>,
    max_pending: usize,
}

/// Counters of one connection's outbound side.
#[derive(Debug, Clone, Copy, Default)]
pub struct OutboundStats {
    /// Bytes queued.
    pub pending: usize,
    /// Messages ever queued.
    pub messages: u64,
    /// Their payload bytes.
    pub bytes: u64,
}

impl Outbound {
    /// A queue over `socket` holding at most `max_pending` bytes.
    pub fn new(socket: Arc<TcpStream>, max_pending: usize) -> Self {
        let queue = Queue { socket: Some(socket), ..Queue::default() };
        Self { queue: Mutex::new(queue), max_pending }
    }

    /// Lets go of the socket, which closes it once its owner does so too.
    pub fn forget_socket(&self) {
        let mut q = self.queue.lock();
        q.socket = None;
        q.codec = None;
        q.give_up();
    }

    /// Encodes everything from now on. What was queued before must have been
    /// written.
    pub fn set_codec(&self, codec: Arc<Mutex<Codec>>) {
        self.queue.lock().codec = Some(codec);
    }

    /// The codec has bytes of its own for the peer: as a push of nothing.
    pub fn wake(&self) -> Pushed {
        let mut q = self.queue.lock();
        q.raw = true;
        self.after_push(&mut q, false)
    }

    /// Whether all that was queued has been written; the codec, if there is one, then
    /// says farewell behind it. Call it after [`Outbound::close`] and a flush that is done;
    /// the answer says what is left to do.
    pub fn finish(&self, reason: CloseReason) -> Finish {
        let q = self.queue.lock();
        // Another thread may have been writing at the flush before; what it could not
        // write is back in the queue, or about to be.
        if q.writing || !q.chunks.is_empty() || !q.tail.is_empty() {
            return Finish::Busy;
        }
        let Some(codec) = q.codec.clone() else { return Finish::Nothing };
        drop(q);
        if !codec.lock().finish(reason) {
            return Finish::Nothing;
        }
        self.queue.lock().raw = true;
        Finish::Flush
    }

    /// Bytes queued or being written.
    pub fn stats(&self) -> OutboundStats {
        let q = self.queue.lock();
        OutboundStats { pending: q.bytes, messages: q.messages, bytes: q.message_bytes }
    }

    /// Since when the socket has taken nothing although bytes are queued.
    #[inline]
    pub fn blocked_since(&self) -> Option<Instant> {
        self.queue.lock().blocked_since
    }

    /// Whether the write `deadline` (ns) has passed: the socket took nothing in that time, or with
    /// [`WriteTimeout::Close`] not all that waited.
    pub fn is_late(&self, deadline: i64, policy: WriteTimeout) -> bool {
        let q = self.queue.lock();
        let owed = q.owed.filter(|_| policy == WriteTimeout::Close);
        let since =
            q.blocked_since.map(|blocked| owed.map_or(blocked, |(since, _)| since.min(blocked)));
        since.is_some_and(|since| since.elapsed().as_nanos() as i64 > deadline)
    }

    /// Queues protocol bytes written by `encode`.
    pub fn push(&self, encode: impl FnOnce(&mut Vec<u8>)) -> Pushed {
        let mut q = self.queue.lock();
        if q.closed {
            return Pushed::Closed;
        }
        let before = q.tail.len();
        encode(&mut q.tail);
        q.bytes += q.tail.len() - before;
        self.after_push(&mut q, false)
    }

    /// Queues one message: `head` writes the control line, then follow headers
    /// and payload and the final CRLF. `shared` is the payload as a shared
    /// buffer if the caller has one; large payloads are then not copied. One of
    /// many that came at once may be `held`.
    /// Returns the outcome and the bytes now pending.
    #[inline]
    pub fn push_message(
        &self,
        head: impl FnOnce(&mut Vec<u8>),
        headers: &[u8],
        payload: &[u8],
        shared: Option<&Bytes>,
        held: bool,
    ) -> (Pushed, usize) {
        self.push_parts(head, headers, payload, b"\r\n", shared, held)
    }

    /// As [`Outbound::push_message`] for so many `messages`, which `encode` writes whole; it returns
    /// the bytes of their headers and payloads.
    pub fn push_run(
        &self,
        messages: usize,
        held: bool,
        encode: impl FnOnce(&mut Vec<u8>) -> usize,
    ) -> (Pushed, usize) {
        let mut q = self.queue.lock();
        if q.closed {
            return (Pushed::Closed, 0);
        }
        let before = q.tail.len();
        q.message_bytes += encode(&mut q.tail) as u64;
        q.messages += messages as u64;
        q.bytes += q.tail.len() - before;
        (self.after_push(&mut q, held), q.bytes)
    }

    /// As [`Outbound::push_message`], with `end` behind the payload.
    #[inline]
    pub fn push_parts(
        &self,
        head: impl FnOnce(&mut Vec<u8>),
        headers: &[u8],
        payload: &[u8],
        end: &[u8],
        shared: Option<&Bytes>,
        held: bool,
    ) -> (Pushed, usize) {
        let mut q = self.queue.lock();
        if q.closed {
            return (Pushed::Closed, 0);
        }
        let before = q.tail.len();
        head(&mut q.tail);
        self.push_body(&mut q, before, [headers, payload, end], shared, held)
    }

    /// What follows a head that began at `before`. Not generic, so that it is optimised for
    /// speed whoever calls it.
    fn push_body(
        &self,
        q: &mut Queue,
        before: usize,
        [headers, payload, end]: [&[u8]; 3],
        shared: Option<&Bytes>,
        held: bool,
    ) -> (Pushed, usize) {
        if !headers.is_empty() {
            q.tail.extend_from_slice(headers);
        }
        match shared {
            Some(owner) if payload.len() >= SHARE_FROM => {
                q.bytes += q.tail.len() - before + payload.len() + end.len();
                let sealed = Bytes::from(std::mem::take(&mut q.tail));
                q.chunks.push_back(sealed);
                q.chunks.push_back(owner.slice_ref(payload));
                q.tail.extend_from_slice(end);
            }
            _ => {
                q.tail.extend_from_slice(payload);
                q.tail.extend_from_slice(end);
                q.bytes += q.tail.len() - before;
            }
        }
        q.messages += 1;
        q.message_bytes += (headers.len() + payload.len()) as u64;
        (self.after_push(q, held), q.bytes)
    }

    #[inline]
    fn after_push(&self, q: &mut Queue, held: bool) -> Pushed {
        if q.bytes > self.max_pending {
            q.give_up();
            return Pushed::Overflow;
        }
        let (promise, pushed) = match held {
            true => (Promise::Held, Pushed::MayHold),
            false => (Promise::Flush, Pushed::MustFlush),
        };
        if q.promise >= promise || q.blocked_since.is_some() {
            return Pushed::Queued;
        }
        q.promise = promise;
        pushed
    }

    /// Whether a flush that may be held is worth it already. A queue with little
    /// room is not to fill up meanwhile.
    #[inline]
    pub fn fills_a_write(&self) -> bool {
        self.queue.lock().bytes >= FILLS_A_WRITE.min(self.max_pending / 4)
    }

    /// Writes what is queued. With `owner` set the caller is the task that owns
    /// the socket and has seen it writable, so a blocked queue is tried again.
    pub fn flush(&self, owner: bool) -> Flushed {
        let mut q = self.queue.lock();
        if q.writing || (q.blocked_since.is_some() && !owner) {
            return Flushed::Done;
        }
        loop {
            q.promise = Promise::None;
            if !q.tail.is_empty() {
                let sealed = Bytes::from(std::mem::take(&mut q.tail));
                q.chunks.push_back(sealed);
            }
            if q.chunks.is_empty() && !q.raw {
                q.blocked_since = None;
                return Flushed::Done;
            }
            let Some(socket) = q.socket.clone() else { return Flushed::Done };
            q.writing = true;
            q.raw = false;
            let codec = q.codec.clone();
            let mut chunks = std::mem::take(&mut q.chunks);
            let mut offset = std::mem::take(&mut q.offset);
            drop(q);
            let mut recycled = Vec::new();
            let wrote = match &codec {
                None => write(&socket, &mut chunks, &mut offset, &mut recycled),
                Some(codec) => codec
                    .lock()
                    .write(&socket, &mut chunks, &mut offset, |c| recycle(Some(c), &mut recycled)),
            };
            q = self.queue.lock();
            q.writing = false;
            q.bytes = q.bytes.saturating_sub(wrote.taken);
            if q.tail.capacity() == 0 && recycled.capacity() > 0 {
                q.tail = recycled;
            }
            // What was not written goes back in front of what came meanwhile.
            while let Some(c) = chunks.pop_back() {
                q.chunks.push_front(c);
            }
            if q.chunks.capacity() == 0 && chunks.capacity() <= MAX_SLICES {
                q.chunks = chunks;
            }
            q.offset = offset;
            match wrote.end {
                WriteEnd::Done => {
                    q.blocked_since = None;
                    if q.promise == Promise::None {
                        return Flushed::Done;
                    }
                }
                WriteEnd::Blocked => {
                    q.raw |= codec.is_some();
                    q.owed = Some(match q.blocked_since.and(q.owed) {
                        Some((since, left)) if left > wrote.taken => (since, left - wrote.taken),
                        _ => (Instant::now(), q.bytes),
                    });
                    if wrote.progress || q.blocked_since.is_none() {
                        q.blocked_since = Some(Instant::now());
                    }
                    return Flushed::Blocked;
                }
                WriteEnd::Failed => {
                    q.give_up();
                    return Flushed::Failed;
                }
            }
        }
    }

    /// Frees the buffer kept for reuse; called when the connection is idle.
    pub fn shrink(&self) {
        let mut q = self.queue.lock();
        if q.tail.is_empty() {
            q.tail = Vec::new();
            q.chunks.shrink_to_fit();
        }
    }

    /// Gives the last bytes (an -ERR, say) a moment to leave, behind [`Outbound::close`].
    pub async fn drain(&self, socket: &TcpStream, reason: CloseReason) {
        let _ = tokio::time::timeout(DRAIN, async {
            loop {
                match self.flush(true) {
                    Flushed::Blocked => {
                        if socket.writable().await.is_err() {
                            return;
                        }
                    }
                    Flushed::Done => match self.finish(reason) {
                        Finish::Nothing => return,
                        Finish::Flush => {}
                        Finish::Busy => tokio::task::yield_now().await,
                    },
                    Flushed::Failed => return,
                }
            }
        })
        .await;
    }

    /// Refuses everything from now on. What is queued can still be flushed.
    pub fn close(&self) {
        self.queue.lock().closed = true;
    }
}

fn write(
    socket: &TcpStream,
    chunks: &mut VecDeque<Bytes>,
    offset: &mut usize,
    recycled: &mut Vec<u8>,
) -> Wrote {
    let mut taken = 0;
    let wrote = |taken, end| Wrote { taken, progress: taken > 0, end };
    while !chunks.is_empty() {
        let result = if chunks.len() == 1 {
            socket.try_write(&chunks[0][*offset..])
        } else {
            let mut slices = [IoSlice::new(&[]); MAX_SLICES];
            let mut n = 0;
            for (i, c) in chunks.iter().take(MAX_SLICES).enumerate() {
                slices[n] = IoSlice::new(if i == 0 { &c[*offset..] } else { c });
                n += 1;
            }
            socket.try_write_vectored(&slices[..n])
        };
        match result {
            Ok(mut n) => {
                taken += n;
                while let Some(front) = chunks.front() {
                    let left = front.len() - *offset;
                    if n < left {
                        *offset += n;
                        break;
                    }
                    n -= left;
                    *offset = 0;
                    recycle(chunks.pop_front(), recycled);
                }
            }
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                return wrote(taken, WriteEnd::Blocked);
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => return wrote(taken, WriteEnd::Failed),
        }
    }
    wrote(taken, WriteEnd::Done)
}

/// Gives a written buffer back for the next messages, unless it is very large.
fn recycle(chunk: Option<Bytes>, into: &mut Vec<u8>) {
    if let Some(chunk) = chunk
        && into.capacity() == 0
        && let Ok(buf) = chunk.try_into_mut()
        && buf.capacity() <= KEEP_CAPACITY
    {
        let mut v: Vec<u8> = buf.into();
        v.clear();
        *into = v;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    /// Another thread may be inside a write when the owner closes: what that one
    /// leaves is still to go.
    #[tokio::test]
    async fn nothing_is_over_while_bytes_are_queued() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut peer, _) = listener.accept().await.unwrap();
        let socket = Arc::new(socket);
        let out = Outbound::new(socket.clone(), 1024);
        out.push(|tail| tail.extend_from_slice(b"-ERR 'last words'\r\n"));
        out.close();
        assert_eq!(out.finish(CloseReason::ClientClosed), Finish::Busy);
        out.drain(&socket, CloseReason::ClientClosed).await;
        assert_eq!(out.finish(CloseReason::ClientClosed), Finish::Nothing);
        out.forget_socket();
        drop(socket);
        let mut all = String::new();
        peer.read_to_string(&mut all).await.unwrap();
        assert_eq!(all, "-ERR 'last words'\r\n");
    }

    #[tokio::test]
    async fn what_a_broken_connection_left_is_forgotten_whole() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (peer, _) = listener.accept().await.unwrap();
        let socket = Arc::new(socket);
        let out = Outbound::new(socket.clone(), 1 << 30);
        let payload = Bytes::from(vec![b'x'; 60_000]);
        let push =
            || out.push_message(|head| head.push(b'M'), b"", &payload, Some(&payload), false);
        while out.flush(false) != Flushed::Blocked {
            push();
        }
        // Something stays behind a chunk that went in part.
        push();
        drop(peer);
        while out.flush(true) != Flushed::Failed {
            let _ = socket.writable().await;
        }
        out.drain(&socket, CloseReason::WriteError).await;
        assert_eq!(out.finish(CloseReason::WriteError), Finish::Nothing);
    }
}
