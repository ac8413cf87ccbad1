//! What an account has while the server runs: its interest, its connections and
//! its counters. The rules (users, permissions, limits) are in `gust-account`
//! and are replaced as a whole on reload; this stays.

use crate::extensions::Extensions;
use crate::jetstream::usage::Usage;
use crate::leafnode::link::Leafs;
use crate::route::link::Way;
use crate::subscription::Subscription;
use bytes::Bytes;
use gust_cluster::told::{Place, Told, leaf_queue};
use gust_config::options::accounts::JetStreamAccountLimits;
use gust_interest::{Announced, SharedSublist};
use gust_leafnode::told::Source;
use gust_node::io::Tier;
use hashbrown::HashMap;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// Entries of its interest another server is told of at once.
const TOLD_AT_ONCE: usize = 1000;

/// Interest of one account.
pub type Interest = SharedSublist<Arc<Subscription>>;

/// An account at run time.
#[derive(Debug)]
pub struct AccountState {
    /// Name in the configuration, `$G` for the global account.
    pub name: String,
    /// Who listens to what.
    pub interest: Interest,
    /// Wakes who waits for other servers to announce some.
    pub interest_heard: tokio::sync::Notify,
    /// Client connections bound to it now.
    pub connections: AtomicI64,
    /// Leafnode connections bound to it now.
    pub leafnodes: AtomicI64,
    /// What those are told; `None` before the first. The interest changes under this lock, so that
    /// the first finds each subscription once.
    pub leafs: parking_lot::Mutex<Option<Box<Leafs>>>,
    /// Messages and bytes published by clients that have left it.
    pub received: Traffic,
    /// Messages and bytes delivered to clients that have left it.
    pub sent: Traffic,
    /// Its clients closed as slow consumers.
    pub slow_consumers: AtomicU64,
    /// JetStream use and limits.
    pub jetstream: JetStreamUse,
    /// Deliver subjects of push consumers, to wake their streams when interest
    /// comes or goes: (deliver subject, shard, group).
    watches: RwLock<BTreeMap<Bytes, Vec<Watcher>>>,
    watched: AtomicU64,
    /// It waits to be told about in `crate::system::conns`.
    pub conns_changed: AtomicBool,
    /// What the other servers are told of its interest; `None`: there are no others.
    told: Option<parking_lot::Mutex<Told<Arc<Way>>>>,
    /// What features keep with it.
    pub extensions: Extensions,
}

/// Message and byte counters.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Messages.
    pub msgs: AtomicU64,
    /// Bytes.
    pub bytes: AtomicU64,
}

impl Traffic {
    /// Counts messages.
    pub fn add(&self, msgs: u64, bytes: u64) {
        self.msgs.fetch_add(msgs, Relaxed);
        self.bytes.fetch_add(bytes, Relaxed);
    }
}

/// JetStream use and limits of an account.
#[derive(Debug, Default)]
pub struct JetStreamUse {
    limits: RwLock<Option<JetStreamAccountLimits>>,
    tiers: RwLock<BTreeMap<String, JetStreamAccountLimits>>,
    /// Whether the account may use JetStream.
    pub enabled: AtomicBool,
    /// Visible bytes in its streams.
    pub used: Usage,
    /// It has `tiers`.
    is_tiered: AtomicBool,
    /// Heap bytes of its messages that wait for the log, see [`crate::jetstream::backlog`].
    pub waiting: AtomicI64,
    /// Answered API calls.
    pub api_total: AtomicU64,
    /// Of these, errors.
    pub api_errors: AtomicU64,
}

impl JetStreamUse {
    /// Sets what the rules allow; `None`: no JetStream for this account.
    pub fn set_limits(&self, limits: Option<&JetStreamAccountLimits>) {
        self.enabled.store(limits.is_some(), Relaxed);
        *self.limits.write() = limits.copied();
    }

    /// Sets what an account of the rules may use.
    pub fn allow(&self, account: &gust_account::Account) {
        let tiers = account.token.as_ref().map(|t| t.tiers.clone()).unwrap_or_default();
        // An account with other tiers only has JetStream, though no stream fits.
        let limits = account.jetstream.as_ref().or_else(|| tiers.values().next());
        self.set_limits(limits);
        self.is_tiered.store(!tiers.is_empty(), Relaxed);
        *self.tiers.write() = tiers;
    }

    /// Limits by tier, `R1`, `R3`; empty if the same hold for all streams.
    pub fn tiers(&self) -> BTreeMap<String, JetStreamAccountLimits> {
        self.tiers.read().clone()
    }

    /// Limits, if JetStream is on for the account.
    pub fn limits(&self) -> Option<JetStreamAccountLimits> {
        *self.limits.read()
    }

    /// Bytes that are left for streams of this tier, negative beyond the limit; `None`: there is
    /// no limit. That of a tier is for one replica, that of a whole account for all.
    pub fn left(&self, tier: Tier) -> Option<i64> {
        let max = |l: &JetStreamAccountLimits| {
            Some(if tier.memory { l.max_memory } else { l.max_store }).filter(|max| *max >= 0)
        };
        if self.is_tiered.load(Relaxed) {
            let name = ["R1", "R2", "R3", "R4", "R5"].get(tier.others)?;
            return Some(max(self.tiers.read().get(*name)?)? - self.used.of(tier));
        }
        Some(max(self.limits.read().as_ref()?)? - self.used.total(tier.memory))
    }
}

/// A stream that wants to hear about interest in some subjects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Watcher {
    /// Shard of the stream.
    pub shard: usize,
    /// Group of the stream.
    pub group: u64,
}

impl AccountState {
    /// An account nobody uses yet; `clustered` if other servers may want to know of its
    /// interest.
    pub fn new(name: &str, clustered: bool) -> Self {
        Self {
            name: name.to_owned(),
            interest: Interest::default(),
            interest_heard: <_>::default(),
            connections: AtomicI64::new(0),
            leafnodes: AtomicI64::new(0),
            leafs: parking_lot::Mutex::default(),
            received: Traffic::default(),
            sent: Traffic::default(),
            slow_consumers: AtomicU64::new(0),
            jetstream: JetStreamUse::default(),
            watches: RwLock::default(),
            watched: AtomicU64::new(0),
            conns_changed: AtomicBool::new(false),
            extensions: Extensions::default(),
            told: clustered.then(parking_lot::Mutex::default),
        }
    }

    /// Adds a subscription to the interest, or replaces the one with its id there. Whether
    /// it is new.
    pub fn listen(&self, sub: &Arc<Subscription>) -> bool {
        let mut leafs = self.leafs.lock();
        let new = match sub.leaf() {
            None => self.interest.insert(&sub.subject, &sub.queue, sub.id, sub.clone()),
            Some(_) => self.interest.insert_leaf(&sub.subject, &sub.queue, sub.id, sub.clone()),
        };
        if new {
            self.announce(leafs.as_deref_mut(), sub, sub.weight());
        }
        new
    }

    /// Removes a subscription from the interest. Whether it was there.
    pub fn unlisten(&self, sub: &Subscription) -> bool {
        let mut leafs = self.leafs.lock();
        let removed = match sub.leaf() {
            None => self.interest.remove(&sub.subject, &sub.queue, sub.id),
            Some(_) => self.interest.remove_leaf(&sub.subject, sub.id),
        };
        if removed {
            self.announce(leafs.as_deref_mut(), sub, -sub.weight());
        }
        removed
    }

    /// The queue group of `sub`, behind a leafnode connection, has so many members now.
    pub fn reweigh(&self, sub: &Subscription, weight: u32) {
        let Some(leaf) = sub.leaf() else { return };
        let mut leafs = self.leafs.lock();
        let before = leaf.weight.swap(weight, Relaxed);
        self.announce(leafs.as_deref_mut(), sub, i64::from(weight) - i64::from(before));
    }

    /// Enters what the peer `server` announced of its own interest, which leads to `way`. Returns
    /// by how much the number of such entries has changed.
    pub fn hear<'a>(
        &self,
        server: u64,
        all: impl Iterator<Item = Announced<'a>>,
        way: &Arc<Subscription>,
    ) -> i64 {
        let mut leafs = self.leafs.lock();
        let Some(leafs) = &mut *leafs else { return self.interest.announce(server, all, way) };
        let mut change = 0;
        for one in all {
            let before = self.interest.read().announced(server, one.subject, one.queue);
            change += self.interest.announce(server, [one], way);
            let by = i64::from(one.weight) - i64::from(before);
            leafs.count(one.subject, one.queue, Source::Cluster, by);
        }
        change
    }

    /// Tells the other servers that a subscription came or went, if they need to know.
    fn announce(&self, leafs: Option<&mut Leafs>, sub: &Subscription, by: i64) {
        if let Some(leafs) = leafs {
            let was_hidden = by < 0 && leafs.hidden.remove(&sub.id);
            let source = if was_hidden { Source::Cluster } else { sub.source() };
            leafs.count(&sub.subject, &sub.queue, source, by);
        }
        let Some(told) = self.told.as_ref().filter(|_| sub.is_announced()) else { return };
        let of_leaf = match sub.source() {
            Source::Leaf(origin) => Some(leaf_queue(&sub.queue, origin)),
            _ => None,
        };
        let (subject, queue) = (&sub.subject[..], of_leaf.as_deref().unwrap_or(&sub.queue));
        // Told while locked: of two changes the later one is heard last.
        let mut told = told.lock();
        if let Some(weight) = told.count(subject, queue, by) {
            told.listeners().for_each(|way| way.announce(&[Announced { subject, queue, weight }]));
        }
    }

    /// Tells a server all there is and, from now on, each change.
    pub fn tell(&self, server: u64, way: &Arc<Way>) {
        let Some(told) = &self.told else { return };
        told.lock().join(server, way.clone());
        let mut place = Place::default();
        loop {
            // In pieces, so that clients who subscribe meanwhile do not wait for long.
            way.announce(&told.lock().some(&mut place, TOLD_AT_ONCE));
            if place.is_end() {
                return;
            }
        }
    }

    /// A server is gone.
    pub fn tell_no_more(&self, server: u64) {
        if let Some(told) = &self.told {
            told.lock().leave(server);
        }
    }

    /// Whether somebody is connected to it.
    pub fn is_active(&self) -> bool {
        self.connections.load(Relaxed) > 0 || self.leafnodes.load(Relaxed) > 0
    }

    /// The number of its leafnode connections, or of its clients.
    pub fn places(&self, leafnodes: bool) -> &AtomicI64 {
        if leafnodes { &self.leafnodes } else { &self.connections }
    }

    /// Takes over the traffic of a connection that leaves it.
    pub fn book(&self, [in_msgs, in_bytes, out_msgs, out_bytes]: [u64; 4]) {
        self.received.add(in_msgs, in_bytes);
        self.sent.add(out_msgs, out_bytes);
    }

    /// `watcher` hears about interest in `new` in the place of `old`. What it watches for
    /// several reasons it has to give up as often.
    pub fn rewatch(&self, watcher: Watcher, old: Option<&Bytes>, new: Option<&Bytes>) {
        if old == new {
            return;
        }
        let mut all = self.watches.write();
        if let Some((old, watchers)) = old.and_then(|old| Some((old, all.get_mut(old)?))) {
            if let Some(at) = watchers.iter().position(|w| *w == watcher) {
                watchers.swap_remove(at);
            }
            if watchers.is_empty() {
                all.remove(old);
            }
        }
        if let Some(new) = new {
            all.entry(new.clone()).or_default().push(watcher);
        }
        self.watched.store(all.len() as u64, Relaxed);
    }

    /// Streams that want to know that interest in `subject` (which may have wildcards)
    /// changed. Each is named once, however many of its subjects that concerns.
    pub fn watchers(&self, subject: &[u8]) -> Vec<Watcher> {
        if self.watched.load(Relaxed) == 0 {
            return Vec::new();
        }
        let all = self.watches.read();
        let concerned = |(watched, _): &(&Bytes, _)| gust_subject::matches(watched, subject);
        let mut found: Vec<Watcher> = match gust_subject::has_wildcards(subject) {
            true => all.iter().filter(concerned).flat_map(|(_, w)| w).copied().collect(),
            false => all.get(subject).cloned().unwrap_or_default(),
        };
        found.sort_unstable();
        found.dedup();
        found
    }
}

/// All accounts that were ever needed, by name. Accounts never go away while
/// the server runs: connections and streams hold on to them.
#[derive(Default)]
pub struct Accounts {
    all: RwLock<HashMap<String, Arc<AccountState>>>,
    clustered: bool,
    /// Does with each new one what has to be done.
    begin: OnceLock<Box<dyn Fn(&Arc<AccountState>) + Send + Sync>>,
}

impl Accounts {
    /// None yet; for `clustered` see [`AccountState::new`].
    pub fn new(clustered: bool) -> Self {
        Self { clustered, ..Self::default() }
    }

    /// The account of that name, made if missing.
    pub fn get_or_make(&self, name: &str) -> Arc<AccountState> {
        if let Some(a) = self.all.read().get(name) {
            return a.clone();
        }
        let mut all = self.all.write();
        if let Some(a) = all.get(name) {
            return a.clone();
        }
        let account = Arc::new(AccountState::new(name, self.clustered));
        all.insert(name.to_owned(), account.clone());
        drop(all);
        if let Some(begin) = self.begin.get() {
            begin(&account);
        }
        account
    }

    /// Has `begin` called with each account that is made from now on.
    pub fn on_new(&self, begin: impl Fn(&Arc<AccountState>) + Send + Sync + 'static) {
        let _ = self.begin.set(Box::new(begin));
    }

    /// The account of that name.
    pub fn get(&self, name: &str) -> Option<Arc<AccountState>> {
        self.all.read().get(name).cloned()
    }

    /// All accounts, sorted by name.
    pub fn all(&self) -> Vec<Arc<AccountState>> {
        let mut v: Vec<_> = self.all.read().values().cloned().collect();
        v.sort_by(|a, b| a.name.cmp(&b.name));
        v
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_told_once_of_interest_in_many_of_its_subjects() {
        let account = AccountState::new("A", false);
        let (one, other) = (Watcher { shard: 0, group: 1 }, Watcher { shard: 1, group: 2 });
        let many: Vec<Bytes> = (0..1000).map(|i| format!("d.{i}").into()).collect();
        many.iter().for_each(|subject| account.rewatch(one, None, Some(subject)));
        for subject in [&many[0], &many[0], &Bytes::from("e")] {
            account.rewatch(other, None, Some(subject));
        }
        assert_eq!(account.watchers(b">"), [one, other]);
        assert_eq!(account.watchers(b"d.0"), [one, other]);
        assert_eq!(account.watchers(b"d.1"), [one]);
        assert_eq!(account.watchers(b"x"), []);
        many.iter().for_each(|subject| account.rewatch(one, Some(subject), None));
        assert_eq!(account.watchers(b">"), [other]);
        account.rewatch(other, Some(&many[0]), None);
        assert_eq!(account.watchers(b"d.0"), [other], "it had two reasons");
    }
}
