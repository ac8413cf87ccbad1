//! Stream imports: for each subscription that an import may feed, a shadow of it
//! stands in the exporter's interest and hands messages to the original under
//! their names here. Counting, filters and queue groups are the original's.

use super::crossing;
use crate::account::AccountState;
use crate::deliver::{Delivered, Message, Origin, Receiver};
use crate::leafnode::link::{Exit, LeafInterest};
use crate::server::Server;
use crate::shard::Shard;
use crate::subscription::{Subscription, Target};
use crate::trace::delivery::Recipient;
use crate::trace::event::Happened;
use crate::trace::record::Trace;
use gust_account::exchange::StreamImport;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Acquire, Ordering::Relaxed, Ordering::Release};

/// What a shadow hands messages to.
#[derive(Debug)]
struct Shadow {
    /// The subscription it stands for.
    original: Arc<Subscription>,
    /// The account of that one.
    account: Arc<AccountState>,
    /// The import that brings the messages.
    import: Arc<StreamImport>,
}

/// Stream imports of an account.
#[derive(Debug, Default)]
pub struct Streams {
    active: AtomicBool,
    /// Taken before any interest's lock, never after.
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    sources: Vec<Source>,
    /// Shadows by the id of their original.
    shadows: HashMap<u64, Vec<Placed>>,
}

#[derive(Debug, Clone)]
struct Source {
    import: Arc<StreamImport>,
    exporter: Arc<AccountState>,
}

/// A shadow where it stands.
#[derive(Debug)]
struct Placed {
    source: Source,
    sub: Arc<Subscription>,
}

impl Streams {
    /// Whether the account imports any stream.
    pub fn is_active(&self) -> bool {
        self.active.load(Acquire)
    }
}

impl Receiver for Shadow {
    /// Hands a message of the exporter to the original.
    fn receive(
        &self,
        shard: &Shard,
        _exporter: &Arc<AccountState>,
        m: &Message<'_>,
        origin: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool {
        // What a service import brought into the exporter is not exported again.
        if m.via.is_some() {
            return false;
        }
        let to = self.import.here(m.to);
        let mut m = renamed(m, &to);
        if matches!(&self.original.target, Target::Receiver(to) if to.mqtt_client().is_some()) {
            // They would say that it comes by the MQTT stream, but that is the exporter's.
            m.headers = &[];
        }
        shard.deliver_to(&self.account, &self.original, &m, origin, sum)
    }

    fn is_announced(&self, _sub: &Subscription) -> bool {
        self.original.is_announced()
    }

    /// Tells that it leaves; what becomes of it there is told only if the import
    /// allows it.
    fn receive_traced(
        &self,
        shard: &Shard,
        trace: &Arc<Trace>,
        (exporter, sub): (&Arc<AccountState>, &Subscription),
        m: &Message<'_>,
        origin: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool {
        if m.via.is_some() {
            return false;
        }
        let to = self.import.here(m.to);
        let text = String::from_utf8_lossy(&to).into_owned();
        trace.add(Happened::StreamExport { acc: self.account.name.clone(), to: text });
        if self.import.allow_trace {
            let (account, original, m) = (&self.account, &self.original, &renamed(m, &to));
            let Target::Client(client) = &original.target else {
                return shard.deliver_to(account, original, m, origin, sum);
            };
            // What it listens to there is told: that is what led to it.
            let to = Recipient { account, sub: original, client, listens_to: &sub.subject };
            return to.deliver(shard, trace, m, origin, sum);
        }
        if trace.only {
            // Nobody is missing: it would have been delivered.
            sum.receivers += 1;
            return true;
        }
        self.receive(shard, exporter, &Message { trace: None, ..*m }, origin, sum)
    }
}

/// The message with `to` as the subject that leads to its receivers. JetStream
/// delivers under the stored subject, whatever that is.
fn renamed<'a>(m: &Message<'a>, to: &'a [u8]) -> Message<'a> {
    let subject = if m.subject == m.to { to } else { m.subject };
    Message { subject, to, ..*m }
}

/// Sets the stream imports of `account`.
pub fn apply(server: &Server, account: &Arc<AccountState>, imports: &[Arc<StreamImport>]) {
    let streams = &crossing(account).streams;
    let mut table = streams.table.lock();
    if table.sources.iter().map(|s| &s.import).eq(imports) {
        return;
    }
    // A SUB that does not see the flag yet is in the interest by the time that
    // is read below.
    streams.active.store(!imports.is_empty(), Release);
    let source = |import: &Arc<StreamImport>| Source {
        import: import.clone(),
        exporter: server.accounts.get_or_make(&import.exporter),
    };
    table.sources = imports.iter().map(source).collect();
    let mut subs = Vec::new();
    account.interest.read().for_each(|found| {
        if casts_shadows(found.value) {
            subs.push(found.value.clone());
        }
    });
    let mut before = std::mem::take(&mut table.shadows);
    let mut changed = Vec::new();
    for sub in subs {
        let old = before.remove(&sub.id).unwrap_or_default();
        table.place(server, account, &sub, old, &mut changed);
    }
    for placed in before.into_values().flatten() {
        withdraw(server, &placed, &mut changed);
    }
    drop(table);
    tell(server, changed);
}

/// Makes the shadows of a new subscription.
pub fn subscribed(server: &Server, account: &Arc<AccountState>, sub: &Arc<Subscription>) {
    if !casts_shadows(sub) {
        return;
    }
    let mut changed = Vec::new();
    let mut table = crossing(account).streams.table.lock();
    // It may have been used up meanwhile, or seen by `apply`.
    if !sub.closed.load(Relaxed) && !table.shadows.contains_key(&sub.id) {
        table.place(server, account, sub, Vec::new(), &mut changed);
    }
    drop(table);
    tell(server, changed);
}

/// Removes the shadows of a subscription that ended.
pub fn unsubscribed(server: &Server, account: &Arc<AccountState>, sub: &Subscription) {
    let mut changed = Vec::new();
    let mut table = crossing(account).streams.table.lock();
    for placed in table.shadows.remove(&sub.id).unwrap_or_default() {
        withdraw(server, &placed, &mut changed);
    }
    drop(table);
    tell(server, changed);
}

/// Whether imports feed it: what clients, streams and tasks asked for, not what
/// the server set up to bridge accounts.
fn casts_shadows(sub: &Subscription) -> bool {
    matches!(sub.target, Target::Client(_) | Target::Stream { .. } | Target::Channel(_))
        || sub.client().is_some()
}

/// Interests that changed, and where.
type Changed = Vec<(Arc<AccountState>, Box<[u8]>)>;

fn tell(server: &Server, changed: Changed) {
    for (account, subject) in changed {
        server.interest_changed_anywhere(&account, &subject);
    }
}

fn withdraw(server: &Server, placed: &Placed, changed: &mut Changed) {
    let Placed { source, sub } = placed;
    sub.closed.store(true, Relaxed);
    source.exporter.unlisten(sub);
    server.stats.subscriptions.fetch_sub(1, Relaxed);
    changed.push((source.exporter.clone(), sub.subject.clone()));
}

impl Table {
    /// Puts the shadows of `sub` where its imports want them. Those among `old`
    /// that still fit stay or are replaced in place.
    fn place(
        &mut self,
        server: &Server,
        account: &Arc<AccountState>,
        sub: &Arc<Subscription>,
        mut old: Vec<Placed>,
        changed: &mut Changed,
    ) {
        let mut placed = Vec::new();
        for source in &self.sources {
            let Some(subject) = source.import.there(&sub.subject) else { continue };
            let same = |p: &Placed| {
                Arc::ptr_eq(&p.source.exporter, &source.exporter) && *p.sub.subject == *subject
            };
            let found = old.iter().position(same).map(|at| old.swap_remove(at));
            let id = match found {
                Some(p) if p.source.import == source.import => {
                    placed.push(p);
                    continue;
                }
                Some(p) => p.sub.id,
                None => {
                    server.stats.subscriptions.fetch_add(1, Relaxed);
                    server.next_sub_id()
                }
            };
            let import = source.import.clone();
            let target = match sub.link() {
                // Its connection is to get one copy, however many of its subjects match.
                Some(link) => {
                    Target::Leaf(LeafInterest::new(Exit::Link(link.clone(), Some(import)), 1))
                }
                None => Target::Receiver(Box::new(Shadow {
                    original: sub.clone(),
                    account: account.clone(),
                    import,
                })),
            };
            let shadow = Arc::new(Subscription {
                queue: sub.queue.clone(),
                sid: sub.sid.clone(),
                ..Subscription::new(subject, id, target)
            });
            source.exporter.listen(&shadow);
            changed.push((source.exporter.clone(), shadow.subject.clone()));
            placed.push(Placed { source: source.clone(), sub: shadow });
        }
        for gone in old {
            withdraw(server, &gone, changed);
        }
        if !placed.is_empty() {
            self.shadows.insert(sub.id, placed);
        }
    }
}
