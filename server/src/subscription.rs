//! A subscription: who asked for which subject, and where its messages go.

use crate::account::AccountState;
use crate::client::Client;
use crate::deliver::{OwnedMessage, Receiver};
use crate::leafnode::link::{Exit, LeafInterest, Link};
use crate::route::link::Way;
use arc_swap::ArcSwapOption;
use bytes::Bytes;
use gust_account::DeliveryFilter;
use gust_cluster::msg::Gated;
use gust_leafnode::told::Source;
use gust_node::StreamCall;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed, Ordering::SeqCst};

/// One entry of an account's interest. There may be millions: it is to stay small.
#[derive(Debug)]
pub struct Subscription {
    /// Subject or wildcard subject.
    pub subject: Box<[u8]>,
    /// Queue group, or empty.
    pub queue: Box<[u8]>,
    /// The client's own name for it.
    pub sid: Box<[u8]>,
    /// Unique in the process; orders and identifies entries of the interest.
    pub id: u64,
    /// Where messages go.
    pub target: Target,
    /// Messages after which it ends; 0 = never.
    pub max: AtomicU64,
    /// Messages delivered since SUB.
    pub delivered: AtomicU64,
    /// Ended, though a cached match may still name it.
    pub closed: AtomicBool,
    /// Subjects it must not see although it asked wider (contract core.md §4.3).
    pub filter: FilterCell,
}

const _: () = assert!(size_of::<Subscription>() <= 136);

/// The filter of a subscription, which a reload may set, change or remove while
/// messages are on their way.
#[derive(Debug, Default)]
pub struct FilterCell {
    on: AtomicBool,
    filter: ArcSwapOption<DeliveryFilter>,
}

impl FilterCell {
    /// A cell with this filter.
    pub fn new(filter: Option<DeliveryFilter>) -> Self {
        let cell = FilterCell::default();
        if filter.is_some() {
            cell.set(filter);
        }
        cell
    }

    /// Puts another filter in force.
    pub fn set(&self, filter: Option<DeliveryFilter>) {
        let on = filter.is_some();
        self.filter.store(filter.map(Arc::new));
        self.on.store(on, Relaxed);
    }

    /// Whether there is a filter.
    pub fn is_on(&self) -> bool {
        self.on.load(Relaxed)
    }

    /// Whether a message with this subject may be delivered.
    pub fn passes(&self, subject: &[u8]) -> bool {
        // Most subscriptions have none: they pay for one flag beside `closed`.
        !self.is_on() || self.filter.load().as_ref().is_none_or(|filter| filter.passes(subject))
    }
}

/// Where the messages of a subscription go.
#[derive(Debug)]
pub enum Target {
    /// To a client's outbound queue.
    Client(Arc<Client>),
    /// To a stream on the shard that owns it.
    Stream {
        /// Owning shard.
        shard: usize,
        /// The stream's raft group.
        group: u64,
        /// What the message means to the stream.
        call: StreamCall,
    },
    /// To a task of the server; dropped when the channel is full.
    Channel(tokio::sync::mpsc::Sender<OwnedMessage>),
    /// To a part of the server that has its own way with messages.
    Receiver(Box<dyn Receiver>),
    /// To another server of the cluster.
    Route(Arc<Way>),
    /// To somebody behind a leafnode connection.
    Leaf(Box<LeafInterest>),
}

/// Outcome of counting a delivery against `max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Take {
    /// Deliver.
    Yes,
    /// Deliver, and it was the last one: the subscription has ended.
    Last,
    /// Ended before.
    No,
}

impl Subscription {
    /// A plain one of the server itself.
    pub fn new(subject: impl Into<Box<[u8]>>, id: u64, target: Target) -> Self {
        Self {
            subject: subject.into(),
            queue: Box::default(),
            sid: Box::default(),
            id,
            target,
            max: AtomicU64::new(0),
            delivered: AtomicU64::new(0),
            closed: AtomicBool::new(false),
            filter: FilterCell::default(),
        }
    }

    /// What another server's interest is entered with: it has many subjects, which the
    /// interest knows.
    pub fn to_server(id: u64, way: Arc<Way>) -> Self {
        Self::new([], id, Target::Route(way))
    }

    /// Whether other servers are told of it. What every server does by itself, imports and
    /// services, happens where a message is published. Streams are on one server.
    pub fn is_announced(&self) -> bool {
        match &self.target {
            Target::Client(_) | Target::Channel(_) | Target::Stream { .. } => true,
            Target::Receiver(to) => to.is_announced(self),
            Target::Route(_) => false,
            Target::Leaf(leaf) => matches!(leaf.source(), Source::Leaf(_)),
        }
    }

    /// For whom gates among `matches` take a message.
    pub fn gated(matches: &[Arc<Subscription>]) -> Gated {
        let mut gated = Gated::default();
        for sub in matches {
            let Target::Receiver(to) = &sub.target else { continue };
            match to.gates() {
                Some(StreamCall::Publish) => gated.stream = true,
                Some(_) => gated.consumer = true,
                None => {}
            }
        }
        gated
    }

    /// Whether it leads to one of those.
    #[inline]
    pub fn is_behind(&self, gated: impl FnOnce() -> Gated) -> bool {
        let Target::Stream { call, .. } = &self.target else { return false };
        match call {
            StreamCall::Publish => gated().stream,
            StreamCall::Pull(_) | StreamCall::Ack | StreamCall::Flow(_) => gated().consumer,
            StreamCall::Direct | StreamCall::Inbound(_) => false,
        }
    }

    /// Where it leads, if that is behind a leafnode connection.
    #[inline]
    pub fn leaf(&self) -> Option<&LeafInterest> {
        if let Target::Leaf(leaf) = &self.target { Some(leaf) } else { None }
    }

    /// The leafnode connection of this server that announced it.
    pub fn link(&self) -> Option<&Arc<Link>> {
        if let Exit::Link(link, None) = &self.leaf()?.exit { Some(link) } else { None }
    }

    /// The way to the other server of the cluster that announced it.
    #[inline]
    pub fn way(&self) -> Option<&Arc<Way>> {
        if let Target::Route(way) = &self.target {
            return Some(way);
        }
        if let Exit::Peer(way, _) = &self.leaf()?.exit { Some(way) } else { None }
    }

    /// As what it is counted for leafnode connections,
    pub fn source(&self) -> Source<'_> {
        match &self.target {
            Target::Leaf(leaf) => leaf.source(),
            // A hub would send its publishes to the old leader and to the new one.
            Target::Receiver(to) if to.gates() == Some(&StreamCall::Publish) => Source::Cluster,
            _ => Source::Here,
        }
    }

    /// and for how many.
    #[inline]
    pub fn weight(&self) -> i64 {
        self.leaf().map_or(1, |leaf| leaf.weight.load(Relaxed).into())
    }

    /// Counts one delivery.
    #[inline]
    pub fn take(&self) -> Take {
        match self.take_some(1) {
            (0, _) => Take::No,
            (_, false) => Take::Yes,
            (_, true) => Take::Last,
        }
    }

    /// Counts `n` deliveries. Returns how many of them it takes, and whether it ends with these.
    #[inline]
    pub fn take_some(&self, n: usize) -> (usize, bool) {
        if self.closed.load(Relaxed) {
            return (0, false);
        }
        // In the opposite order of `end_after`: one of both sees the other.
        let before = self.delivered.fetch_add(n as u64, SeqCst);
        let max = self.max.load(SeqCst);
        match max.saturating_sub(before) {
            left if max == 0 || left > n as u64 => (n, false),
            0 => (0, false),
            left => {
                self.closed.store(true, Relaxed);
                (left as usize, true)
            }
        }
    }

    /// Lets it end after `max` (not 0) deliveries since SUB. True: it has had them
    /// already, and nobody else will remove it.
    pub fn end_after(&self, max: u64) -> bool {
        self.max.store(max, SeqCst);
        self.delivered.load(SeqCst) >= max
    }

    /// The client that made it, if a client did.
    pub fn client(&self) -> Option<&Arc<Client>> {
        match &self.target {
            Target::Client(c) => Some(c),
            Target::Leaf(_) => self.link().map(|link| &link.client),
            Target::Receiver(to) => to.mqtt_client(),
            _ => None,
        }
    }
}

/// A subject for answers, as long as somebody waits for them.
pub struct Inbox {
    subject: Bytes,
    sub: Arc<Subscription>,
    account: Arc<AccountState>,
}

impl Inbox {
    /// Has what comes to `subject` of `account` go to `tx`; what finds it full is dropped.
    /// `id` is that of a new subscription.
    pub fn open(
        account: &Arc<AccountState>,
        subject: Bytes,
        id: u64,
        tx: tokio::sync::mpsc::Sender<OwnedMessage>,
    ) -> Inbox {
        let sub = Arc::new(Subscription::new(&subject[..], id, Target::Channel(tx)));
        account.listen(&sub);
        Inbox { subject, sub, account: account.clone() }
    }

    /// Where the answers are to be sent.
    pub fn subject(&self) -> &Bytes {
        &self.subject
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.account.unlisten(&self.sub);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicUsize;

    fn sub() -> Subscription {
        Subscription::new([], 1, Target::Stream { shard: 0, group: 0, call: StreamCall::Ack })
    }

    #[test]
    fn the_last_delivery_ends_it() {
        let sub = sub();
        assert_eq!(sub.take(), Take::Yes);
        assert!(!sub.end_after(3));
        assert_eq!([sub.take(), sub.take(), sub.take()], [Take::Yes, Take::Last, Take::No]);
        assert!(sub.end_after(2));
    }

    #[test]
    fn whoever_comes_first_a_used_up_subscription_is_noticed() {
        const ROUNDS: usize = 2000;
        let subs: Vec<Subscription> = (0..ROUNDS).map(|_| sub()).collect();
        let at = [const { AtomicUsize::new(0) }; 2];
        // Both begin a round as nearly at the same time as can be.
        let meet = |me: usize, round: usize| {
            at[me].store(round + 1, SeqCst);
            let mut looks = 0;
            while at[1 - me].load(SeqCst) <= round {
                looks += 1;
                if looks % 1000 == 0 { std::thread::yield_now() } else { std::hint::spin_loop() }
            }
        };
        let ends = std::thread::scope(|scope| {
            let delivering = scope.spawn(|| {
                let taken = subs.iter().enumerate().map(|(round, sub)| {
                    meet(0, round);
                    sub.take() == Take::Last
                });
                taken.collect::<Vec<_>>()
            });
            let ending = subs.iter().enumerate().map(|(round, sub)| {
                meet(1, round);
                sub.end_after(1)
            });
            let ending: Vec<_> = ending.collect();
            std::iter::zip(delivering.join().unwrap(), ending).collect::<Vec<_>>()
        });
        assert!(ends.iter().all(|(last, ended)| *last || *ended));
    }
}
