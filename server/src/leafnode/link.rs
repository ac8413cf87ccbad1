//! One leafnode connection as every thread may see it ([`Link`]), interest behind one
//! ([`LeafInterest`]), and what an account keeps for all of its connections ([`Leafs`]).

use super::framing::Compression;
use crate::client::{Client, signal};
use crate::route::link::Way;
use crate::subscription::Subscription;
use gust_account::exchange::StreamImport;
use gust_edge::outbound::Pushed;
use gust_edge::reason::CloseReason;
use gust_interest::Announced;
use gust_leafnode::Role;
use gust_leafnode::border::Border;
use gust_leafnode::hello::Refusal;
use gust_leafnode::op::put_interest;
use gust_leafnode::told::{Source, Told, View};
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32};
use tokio::sync::oneshot;

/// See the module documentation. Its terms never change: it is made anew if they do.
#[derive(Debug)]
pub struct Link {
    /// Its queue and counters.
    pub client: Arc<Client>,
    /// Name of the other server.
    pub name: String,
    /// The account there.
    pub remote_account: String,
    /// The JetStream domain there, or empty.
    pub domain: String,
    /// Role, and the cluster there.
    pub view: View,
    /// What crosses.
    pub border: Border,
    /// How it is compressed.
    pub compression: Compression,
    /// Messages of more bytes would make the other side close it.
    pub max_payload: usize,
    /// The log knows that such a message was left out.
    pub told_too_large: AtomicBool,
    /// The PINGs that are not answered, oldest first, with the hand-over that waits for each.
    pub pinged: Mutex<VecDeque<Option<oneshot::Sender<()>>>>,
}

impl Link {
    /// Ends it from any thread, and tells the log and the other side why.
    pub fn dismiss(&self, refusal: &Refusal, reason: CloseReason) {
        tracing::error!("{} - {refusal}", self.client.label());
        // Its owner writes what is queued before it closes.
        let _ = self.client.out.push(|out| out.extend(refusal.line().bytes()));
        self.client.close(reason);
    }

    /// Tells the other side of interest, if it may know; from any thread.
    pub fn announce(&self, one: &Announced<'_>) {
        if !self.border.announces(one.subject, one.queue) {
            return;
        }
        self.say(|out| put_interest(out, one));
    }

    /// Resolves when all has come that the other side sent before it knew what it was told so far.
    pub fn round_trip(&self) -> oneshot::Receiver<()> {
        let (tx, rx) = oneshot::channel();
        let mut pinged = self.pinged.lock();
        pinged.push_back(Some(tx));
        self.say(|out| out.extend_from_slice(b"PING\r\n"));
        rx
    }

    fn say(&self, encode: impl FnOnce(&mut Vec<u8>)) {
        match self.client.out.push(encode) {
            Pushed::MustFlush | Pushed::MayHold => self.client.signal(signal::PROTOCOL),
            Pushed::Overflow => self.client.close(CloseReason::SlowConsumerPendingBytes),
            Pushed::Queued | Pushed::Closed => {}
        }
    }
}

/// Where a subscription leads that somebody behind a leafnode connection made.
#[derive(Debug)]
pub struct LeafInterest {
    /// How messages leave this server.
    pub exit: Exit,
    /// Members of its queue group there; 1 without one.
    pub weight: AtomicU32,
}

/// See [`LeafInterest`].
#[derive(Debug)]
pub enum Exit {
    /// Over a connection of this server; renamed, if its account imports them.
    Link(Arc<Link>, Option<Arc<StreamImport>>),
    /// To another server of the cluster, which has a leaf of this origin.
    Peer(Arc<Way>, Arc<str>),
}

impl LeafInterest {
    /// Of so many members.
    pub fn new(exit: Exit, weight: u32) -> Box<Self> {
        Box::new(Self { exit, weight: weight.into() })
    }

    /// As what it is counted.
    pub fn source(&self) -> Source<'_> {
        match &self.exit {
            Exit::Link(link, _) if link.view.role == Role::Hub => Source::Leaf(&link.view.origin),
            Exit::Link(link, _) => Source::Hub(&link.view.origin),
            Exit::Peer(_, origin) => Source::ClusterLeaf(origin),
        }
    }
}

/// What is known of a message that came over a leafnode connection, here or to a peer.
#[derive(Debug, Clone, Copy, Default)]
pub struct FromLeaf<'a> {
    /// The cluster it came from, and does not go back to.
    pub origin: &'a [u8],
    /// A hub sent it, as it does to each server of this cluster that wants it.
    pub stays_here: bool,
    /// A consumer there delivers it: it asks nothing of services.
    pub is_delivery: bool,
    /// It shows a subject to which the leaf may not publish: no stream stores it.
    pub is_unstorable: bool,
    /// A mapping here gave it another subject.
    pub is_mapped: bool,
}

/// What an account keeps from its first leafnode connection on.
#[derive(Debug, Default)]
pub struct Leafs {
    /// Its interest, and the connections.
    pub told: Told<Arc<Link>>,
    /// See [`gust_leafnode::LOOP_PROBE`].
    pub probe: String,
    /// What it takes without a subscription: subject, queue, and as what that is counted.
    pub standing: Vec<(Vec<u8>, &'static [u8], Source<'static>)>,
    /// Ids of the subscriptions that are [hidden](Leafs::hide) from hubs.
    pub hidden: BTreeSet<u64>,
}

impl Leafs {
    /// Another server has interest in `subject` from its leaf `origin`. If that is the probe of
    /// `account`, the leaf is joined with both servers, and its connections here end.
    pub fn look_for_loop(&self, account: &str, subject: &[u8], origin: &[u8]) {
        if subject != self.probe.as_bytes() {
            return;
        }
        for link in self.told.listeners().filter(|link| link.view.origin.as_bytes() == origin) {
            link.dismiss(&Refusal::Loop(account.to_owned()), CloseReason::ProtocolViolation);
        }
    }

    /// Tells hubs that a subscription of this server has ended, although it takes messages yet.
    pub fn hide(&mut self, sub: &Subscription) {
        if self.hidden.insert(sub.id) {
            self.count(&sub.subject, &sub.queue, Source::Cluster, 1);
            self.count(&sub.subject, &sub.queue, Source::Here, -1);
        }
    }

    /// Takes that back, unless it has ended since.
    pub fn show(&mut self, sub: &Subscription) {
        if self.hidden.remove(&sub.id) {
            self.count(&sub.subject, &sub.queue, Source::Here, 1);
            self.count(&sub.subject, &sub.queue, Source::Cluster, -1);
        }
    }

    /// Counts interest that came or went, and tells those to whom that is news.
    pub fn count(&mut self, subject: &[u8], queue: &[u8], source: Source<'_>, by: i64) {
        self.told.count((subject, queue), source, by, |link, one| link.announce(one));
    }
}
