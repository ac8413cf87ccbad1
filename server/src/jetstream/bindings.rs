//! The subscriptions by which the streams of a shard get their messages.

use crate::account::{AccountState, Watcher};
use crate::shard::Shard;
use crate::subscription::{Subscription, Target};
use bytes::Bytes;
use gust_node::StreamCall;
use gust_node::subjects::{Part, Wanted};
use hashbrown::HashMap;
use std::sync::Arc;

/// See the module documentation; by group.
#[derive(Default)]
pub struct Bindings {
    led: HashMap<u64, Bound>,
    /// Direct gets of replicas, whoever leads.
    reads: HashMap<u64, Subscriptions>,
}

/// What leads to one stream. Most are new or rest: they have no more than their subjects.
#[derive(Default)]
struct Bound {
    /// To the stream itself.
    own: Subscriptions,
    more: Option<Box<More>>,
}

#[derive(Default)]
struct More {
    /// To its consumers, by name.
    consumers: HashMap<Arc<str>, BoundConsumer>,
    /// What it listens to itself, by its own number.
    inbound: HashMap<u64, Arc<Subscription>>,
}

#[derive(Default)]
struct BoundConsumer {
    subs: Subscriptions,
    /// Subject in which it watches interest.
    watch: Option<Bytes>,
}

#[derive(Default)]
struct Subscriptions(Box<[Arc<Subscription>]>);

impl Subscriptions {
    /// Makes them those that `wanted` names.
    fn bind(&mut self, shard: &Shard, account: &Arc<AccountState>, group: u64, mut wanted: Wanted) {
        let mut subs = std::mem::take(&mut self.0).into_vec();
        subs.retain(|sub| {
            let stays = wanted.remove(&(sub.subject.clone(), sub.queue.clone())).is_some();
            if !stays {
                shard.server.unsubscribe(shard, account, sub);
            }
            stays
        });
        subs.extend(wanted.into_iter().map(|((subject, queue), call)| {
            let sub = subscription(shard, group, subject, queue, call);
            shard.server.subscribe(shard, account, &sub);
            sub
        }));
        self.0 = subs.into();
    }
}

impl BoundConsumer {
    fn bind(&mut self, shard: &Shard, account: &Arc<AccountState>, group: u64, wanted: Part) {
        self.subs.bind(shard, account, group, wanted.subjects);
        let watcher = Watcher { shard: shard.id, group };
        account.rewatch(watcher, self.watch.as_ref(), wanted.watch.as_ref());
        self.watch = wanted.watch;
    }
}

impl Bindings {
    /// Makes the subscriptions of parts of a stream those they want; `all`: it has no
    /// others.
    pub fn bind(
        &mut self,
        shard: &Shard,
        account: &Arc<AccountState>,
        group: u64,
        all: bool,
        parts: Vec<Part>,
    ) {
        let bound = self.led.entry(group).or_default();
        let known = bound.more.as_mut().map(|more| &mut more.consumers);
        let others = known.filter(|_| all).map(std::mem::take);
        let mut others = others.unwrap_or_default();
        for part in parts {
            if part.name.is_empty() {
                bound.own.bind(shard, account, group, part.subjects);
                continue;
            }
            let name = part.name.clone();
            let consumers = &mut bound.more.get_or_insert_default().consumers;
            let known = others.remove(&name).or_else(|| consumers.remove(&name));
            let mut known = known.unwrap_or_default();
            known.bind(shard, account, group, part);
            if !known.subs.0.is_empty() {
                consumers.insert(name, known);
            }
        }
        for mut gone in others.into_values() {
            gone.bind(shard, account, group, Part::default());
        }
    }

    /// Makes `wanted` the subjects at which a replica serves direct gets.
    pub fn bind_reads(
        &mut self,
        shard: &Shard,
        account: &Arc<AccountState>,
        group: u64,
        wanted: Wanted,
    ) {
        let mut subs = self.reads.remove(&group).unwrap_or_default();
        subs.bind(shard, account, group, wanted);
        if !subs.0.is_empty() {
            self.reads.insert(group, subs);
        }
    }

    /// Ends all other subscriptions of a stream.
    pub fn unbind(&mut self, shard: &Shard, account: &Arc<AccountState>, group: u64) {
        let Bound { mut own, more } = self.led.remove(&group).unwrap_or_default();
        own.bind(shard, account, group, Wanted::new());
        let More { consumers, inbound } = more.map(|more| *more).unwrap_or_default();
        for mut consumer in consumers.into_values() {
            consumer.bind(shard, account, group, Part::default());
        }
        for sub in inbound.into_values() {
            shard.server.unsubscribe(shard, account, &sub);
        }
    }

    /// The stream listens to `subject` under its number `id`.
    pub fn listen(
        &mut self,
        shard: &Shard,
        account: &Arc<AccountState>,
        group: u64,
        id: u64,
        subject: &[u8],
    ) {
        let call = StreamCall::Inbound(id);
        let sub = subscription(shard, group, subject.into(), Box::default(), call);
        shard.server.subscribe(shard, account, &sub);
        let bound = self.led.entry(group).or_default();
        bound.more.get_or_insert_default().inbound.insert(id, sub);
    }

    /// It does so no more.
    pub fn unlisten(&mut self, shard: &Shard, account: &Arc<AccountState>, group: u64, id: u64) {
        let more = self.led.get_mut(&group).and_then(|bound| bound.more.as_mut());
        if let Some(sub) = more.and_then(|more| more.inbound.remove(&id)) {
            shard.server.unsubscribe(shard, account, &sub);
        }
    }
}

fn subscription(
    shard: &Shard,
    group: u64,
    subject: Box<[u8]>,
    queue: Box<[u8]>,
    call: StreamCall,
) -> Arc<Subscription> {
    let target = Target::Stream { shard: shard.id, group, call };
    Arc::new(Subscription {
        queue,
        ..Subscription::new(subject, shard.server.next_sub_id(), target)
    })
}
