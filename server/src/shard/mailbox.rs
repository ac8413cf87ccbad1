//! Batched, bounded mail between shards.
//!
//! A shard collects what it has for each other shard during a turn and hands it
//! over at the end with one lock and at most one wake-up.
//!
//! Limit: messages for streams count in the [`Backlog`], which refuses further ones at the
//! door when it is full; control mail, which is bounded by connections, is always taken.

use crate::jetstream::backlog::Backlog;
use crate::shard::Shard;
use gust_node::{Parcel, StreamMail};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::Notify;

/// A function to be run by the shard that owns what it touches.
pub type Call = Box<dyn FnOnce(&Shard) + Send>;

/// One piece of mail.
pub enum Mail {
    /// For a stream.
    Stream(Box<StreamMail>),
    /// For streams, and small.
    Parcel(Parcel),
    /// Run this here.
    Call(Call),
}

/// Where one shard receives its mail.
pub struct Mailbox {
    queue: Mutex<VecDeque<Mail>>,
    /// Done before all mail.
    first: Mutex<Vec<Call>>,
    backlog: Arc<Backlog>,
    notify: Notify,
}

impl Mailbox {
    /// An empty one.
    pub fn new(backlog: Arc<Backlog>) -> Self {
        Self { queue: Mutex::default(), first: Mutex::default(), backlog, notify: Notify::new() }
    }

    /// Appends `mail` and wakes the shard.
    pub fn send(&self, mail: &mut Vec<Mail>) {
        if mail.is_empty() {
            return;
        }
        let bytes: usize = mail.iter().map(Mail::size).sum();
        self.backlog.add(bytes);
        let mut q = self.queue.lock();
        let was_empty = q.is_empty();
        q.extend(mail.drain(..));
        drop(q);
        if was_empty {
            self.notify.notify_one();
        }
    }

    /// Sends a single piece.
    pub fn send_one(&self, mail: Mail) {
        self.send(&mut vec![mail]);
    }

    /// Has `call` run before all that waits, however much that is: for what begins, such as
    /// a connection, and follows from nothing before it.
    pub fn call_first(&self, call: Call) {
        self.first.lock().push(call);
        self.notify.notify_one();
    }

    /// Takes what is to be run before all mail.
    pub fn take_first(&self) -> Vec<Call> {
        std::mem::take(&mut *self.first.lock())
    }

    /// Pieces of mail waiting.
    pub fn len(&self) -> usize {
        self.queue.lock().len()
    }

    /// Whether no mail waits.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Moves the waiting mail behind `into`. Its [size](Mail::size) is to be settled with
    /// the backlog once streams have booked what they keep.
    pub fn take(&self, into: &mut VecDeque<Mail>) {
        let mut queue = self.queue.lock();
        match into.is_empty() {
            true => std::mem::swap(&mut *queue, into),
            false => into.append(&mut queue),
        }
    }

    /// Wakes the shard without mail.
    pub fn wake(&self) {
        self.notify.notify_one();
    }

    /// Resolves when there may be mail.
    pub async fn notified(&self) {
        self.notify.notified().await;
    }
}

impl Mail {
    /// Bytes that count in the backlog.
    pub fn size(&self) -> usize {
        match self {
            Mail::Stream(m) => m.size(),
            Mail::Parcel(parcel) => parcel.size(),
            Mail::Call(_) => 0,
        }
    }

    /// Messages or calls in it.
    pub fn count(&self) -> usize {
        if let Mail::Parcel(parcel) = self { parcel.count() } else { 1 }
    }
}
