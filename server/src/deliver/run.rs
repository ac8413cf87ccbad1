//! Delivering a [run](gust_wire::run): each receiver takes all of it, and then the next one does.
//! Every connection sees the publisher's order.

use super::{Delivered, Hand, Message, Origin};
use crate::account::AccountState;
use crate::client::Client;
use crate::protocol_log;
use crate::shard::Shard;
use crate::subscription::{Subscription, Target};
use gust_cluster::plan::Receivers;
use gust_interest::{MatchResult, pick};
use gust_node::StreamCall;
use gust_wire::run::{self, Parts};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Fewer messages go one by one.
const SHORTEST: usize = 4;
/// Most messages in a row that go to one member of a queue group.
const PORTION: usize = 16;

/// What the messages of a run have in common.
pub struct Run<'a> {
    /// Where they are delivered.
    pub shard: &'a Shard,
    /// Where they were published.
    pub account: &'a Arc<AccountState>,
    /// Their receivers.
    pub found: &'a MatchResult<Arc<Subscription>>,
    /// A client or this server.
    pub origin: Origin<'a>,
    /// See [`Message::to`]; empty: the subject of each.
    pub to: &'a [u8],
    /// See [`Message::streamed`].
    pub streamed: bool,
}

impl<'a> Run<'a> {
    /// As [`Shard::deliver`] for each. Returns the highest fill of a receiver's queue, in bytes.
    pub fn deliver(&self, all: &[Parts<'a>]) -> usize {
        let Run { shard, account, found, origin, .. } = *self;
        if all.len() < SHORTEST || !found.is_local() || self.may_serve_a_client_twice(all.len()) {
            let one = |m| shard.deliver(account, found, &self.message(m), origin, b"").fullest;
            return all.iter().map(one).max().unwrap_or(0);
        }
        let mut sum = Delivered::default();
        for sub in &found.plain {
            let mut rest = all;
            while !rest.is_empty() {
                // Behind one that it did not take there may be others that it does.
                rest = rest.get(self.offer(sub, rest, &mut sum) + 1..).unwrap_or_default();
            }
        }
        for group in &found.queues {
            self.deal(&group.members, all, &mut sum);
        }
        sum.fullest
    }

    /// Whether a client may get a message twice: it expects both copies before the next message.
    /// With large queue groups finding out would take longer than delivering the `messages`.
    fn may_serve_a_client_twice(&self, messages: usize) -> bool {
        let MatchResult { plain, queues, .. } = self.found;
        let all = plain.iter().chain(queues.iter().flat_map(|group| &group.members));
        let copies = plain.len() + queues.len();
        if copies <= 1 {
            return false;
        }
        let receivers = self.found.fanout();
        receivers > copies * messages || {
            let mut seen = hashbrown::HashSet::with_capacity(receivers);
            all.filter_map(|sub| sub.client()).any(|client| !seen.insert(client.cid))
        }
    }

    /// Members take turns, from a random one on.
    fn deal(&self, members: &[Arc<Subscription>], mut rest: &[Parts<'a>], sum: &mut Delivered) {
        let portion = (rest.len() / members.len().max(1)).clamp(1, PORTION);
        let first = pick(members.len(), self.shard.rng.next()).next().unwrap_or(0);
        let mut turns = members[first..].iter().chain(members.iter().cycle());
        while !rest.is_empty() {
            let some = &rest[..portion.min(rest.len())];
            let mut taken = turns.by_ref().take(members.len()).map(|to| self.offer(to, some, sum));
            rest = &rest[taken.find(|n| *n > 0).unwrap_or(1)..];
        }
    }

    /// Hands messages to `sub` up to the first that it does not take; returns how many it took.
    fn offer(&self, sub: &Arc<Subscription>, all: &[Parts<'a>], sum: &mut Delivered) -> usize {
        let Run { shard, account, found, origin, .. } = *self;
        match &sub.target {
            Target::Client(client) if self.is_plain(sub, client) => {
                return self.queue(sub, client, all, sum);
            }
            Target::Stream { shard: to, group, call: StreamCall::Publish }
                if !sub.is_behind(|| Subscription::gated(&found.plain))
                    && shard.store_run(*to, *group, all, account) =>
            {
                return all.len();
            }
            _ => {}
        }
        let takes = |parts: &&Parts<'a>| {
            let m = &self.message(parts);
            let mut hand = Hand { shard, account, m, origin, plain: &found.plain, sum: *sum };
            let took = hand.here(sub);
            *sum = hand.sum;
            took
        };
        all.iter().take_while(takes).count()
    }

    /// Whether nothing has to be decided or noted for each message to this client.
    fn is_plain(&self, sub: &Subscription, client: &Client) -> bool {
        !(sub.filter.is_on()
            || client.wants_grants()
            || protocol_log::is_on()
            || self.origin.is_muted_for(client)
            || self.shard.shows_blanks(self.account, self.origin))
    }

    fn queue(
        &self,
        sub: &Arc<Subscription>,
        client: &Arc<Client>,
        all: &[Parts<'_>],
        sum: &mut Delivered,
    ) -> usize {
        let (taken, is_used_up) = sub.take_some(all.len());
        if taken == 0 {
            return 0;
        }
        let (headers, mut bytes) = (client.headers.load(Relaxed), 0);
        let pushed = client.out.push_run(taken, self.streamed, |out| {
            bytes = run::put(out, &sub.sid, &all[..taken], headers);
            bytes
        });
        if is_used_up {
            self.shard.used_up(self.account, sub, client);
        }
        if !self.shard.queued(self.account, client, pushed, taken, bytes, sum) {
            return 0;
        }
        crate::stats::add(&self.shard.stats.out_run_msgs, taken as u64);
        taken
    }

    fn message(&self, m: &Parts<'a>) -> Message<'a> {
        Message {
            to: if self.to.is_empty() { m.subject } else { self.to },
            streamed: self.streamed,
            ..Message::new(m.subject, m.reply, m.headers, m.payload)
        }
    }
}
