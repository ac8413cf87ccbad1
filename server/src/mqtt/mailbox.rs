//! What streams, and other connections, send to a connection's task.

use crate::account::AccountState;
use crate::deliver::{Delivered, Message, Origin, OwnedMessage, Receiver};
use crate::shard::Shard;
use crate::subscription::{Subscription, Target};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::Notify;

/// Bytes that may wait, more than a consumer's flow control lets come. Further messages are
/// dropped, like those between two servers whose connection fails.
const MAX_BYTES: usize = 64 << 20;

/// Receives the messages of some subjects for as long as it lives.
pub struct Mailbox {
    shard: Rc<Shard>,
    account: Arc<AccountState>,
    queue: Arc<Queue>,
    subs: Vec<Arc<Subscription>>,
}

#[derive(Debug, Default)]
struct Queue {
    /// With their bytes.
    messages: Mutex<(VecDeque<OwnedMessage>, usize)>,
    filled: Notify,
    /// What comes over a leafnode connection is not taken.
    is_domestic: bool,
}

impl Mailbox {
    /// One that listens to nothing yet; a domestic one ignores leafnodes.
    pub fn new(shard: &Rc<Shard>, account: &Arc<AccountState>, is_domestic: bool) -> Self {
        let (shard, account) = (shard.clone(), account.clone());
        Self {
            shard,
            account,
            queue: Arc::new(Queue { is_domestic, ..Queue::default() }),
            subs: Vec::new(),
        }
    }

    /// Listens to `subject` too, as a member of `group` unless that is empty.
    pub fn listen(&mut self, subject: &str, group: &str) {
        let server = &self.shard.server;
        let target = Target::Receiver(Box::new(self.queue.clone()));
        let sub = Subscription::new(subject.as_bytes(), server.next_sub_id(), target);
        let sub = Arc::new(Subscription { queue: group.as_bytes().into(), ..sub });
        server.subscribe(&self.shard, &self.account, &sub);
        self.subs.push(sub);
    }

    /// Ends the subscriptions of queue groups.
    pub fn leave_groups(&mut self) {
        for sub in self.subs.extract_if(.., |sub| !sub.queue.is_empty()) {
            self.shard.server.unsubscribe(&self.shard, &self.account, &sub);
        }
    }

    /// Drops the waiting messages whose subjects begin with `prefix`.
    pub fn discard(&self, prefix: &str) {
        let (messages, bytes) = &mut *self.queue.messages.lock();
        messages.retain(|m| !m.subject.starts_with(prefix.as_bytes()));
        *bytes = messages.iter().map(size).sum();
    }

    /// Drops what waits, and takes nothing until it is opened.
    pub fn close(&self) {
        *self.queue.messages.lock() = (VecDeque::new(), MAX_BYTES);
    }

    /// Takes messages again.
    pub fn open(&self) {
        let (messages, bytes) = &mut *self.queue.messages.lock();
        if messages.is_empty() {
            *bytes = 0;
        }
    }

    /// The oldest message.
    pub fn pop(&self) -> Option<OwnedMessage> {
        let (messages, bytes) = &mut *self.queue.messages.lock();
        let message = messages.pop_front();
        match &message {
            Some(message) => *bytes -= size(message),
            None => *messages = VecDeque::new(),
        }
        message
    }

    /// Resolves when it is not empty.
    pub async fn filled(&self) {
        while self.queue.messages.lock().0.is_empty() {
            self.queue.filled.notified().await;
        }
    }
}

impl Drop for Mailbox {
    fn drop(&mut self) {
        for sub in &self.subs {
            self.shard.server.unsubscribe(&self.shard, &self.account, sub);
        }
        // Cached matches of others may keep the queue for long.
        self.close();
    }
}

impl Receiver for Arc<Queue> {
    fn receive(
        &self,
        _: &Shard,
        _: &Arc<AccountState>,
        m: &Message<'_>,
        _: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool {
        if self.is_domestic && m.leaf.is_some() {
            return false;
        }
        let message = m.to_owned_message();
        {
            let (messages, bytes) = &mut *self.messages.lock();
            if *bytes >= MAX_BYTES {
                return false;
            }
            *bytes += size(&message);
            messages.push_back(message);
        }
        self.filled.notify_one();
        sum.receivers += 1;
        true
    }

    fn is_announced(&self, _: &Subscription) -> bool {
        true
    }
}

fn size(m: &OwnedMessage) -> usize {
    size_of::<OwnedMessage>() + m.subject.len() + m.reply.len() + m.headers.len() + m.payload.len()
}
