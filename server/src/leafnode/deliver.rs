//! Delivery where leafnodes take part. Messages for which nobody behind one has asked, and which
//! came from none, never get here.

use super::link::{Exit, Link};
use crate::deliver::{Hand, Message, Origin, is_request};
use crate::exchange::info::HEADER;
use crate::stats::add;
use crate::subscription::Subscription;
use crate::trace::HOP;
use crate::trace::event::LEAFNODE;
use crate::{clock, protocol_log};
use bytes::Bytes;
use gust_cluster::plan::Receivers;
use gust_edge::outbound::Pushed;
use gust_edge::reason::CloseReason;
use gust_interest::MatchResult;
use gust_leafnode::Role;
use gust_leafnode::border::{is_service, is_word};
use gust_leafnode::op::Msg;
use gust_leafnode::plan::{self, Exits};
use gust_wire::headers::Headers;
use serde_json::{Map, Value};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A [`Hand`] that also knows the ways to leafnodes.
struct Across<'h, 'a> {
    hand: &'h mut Hand<'a>,
    /// The message came over a route: its server has sent it to other peers and to its hubs.
    routed: bool,
}

impl Hand<'_> {
    /// Delivers to the `plain` matches and to one member of each group that it `serves`, here, in
    /// the cluster and behind leafnodes. `routed`: another server of the cluster sent it.
    #[inline(never)]
    pub(crate) fn across(
        &mut self,
        found: &MatchResult<Arc<Subscription>>,
        plain: bool,
        serves: &dyn Fn(&[u8]) -> bool,
        routed: bool,
    ) {
        let shard = self.shard;
        plan::deliver(
            found,
            plain,
            serves,
            || shard.rng.next(),
            &mut Across { hand: self, routed },
        );
    }

    /// Whether the message may go over `link` as one to `to`, for `queue` if that is not empty.
    #[inline]
    pub(super) fn may_send(&self, link: &Link, to: &[u8], queue: &[u8]) -> bool {
        let size = self.m.headers.len() + self.m.payload.len();
        if size > link.max_payload && !link.told_too_large.swap(true, Relaxed) {
            tracing::error!(
                "{} - a message of {size} bytes to {:?} is not sent, nor are others above the \
                 max_payload of the other side, {}: raise it there",
                link.client.label(),
                String::from_utf8_lossy(to),
                link.max_payload
            );
        }
        size <= link.max_payload
            && link.border.sends(to, queue)
            && (self.m.reply.is_empty() || (is_word(self.m.reply) && is_word(self.m.subject)))
            && (!is_service(to) || is_request(self.m, self.origin))
    }

    /// Sends the message over `link` as one to `to`.
    #[inline]
    pub(super) fn send<'q>(
        &mut self,
        link: &Link,
        to: &[u8],
        queues: impl Iterator<Item = &'q [u8]> + Clone,
    ) {
        let (shard, m, client) = (self.shard, self.m, &link.client);
        let with_headers = !m.headers.is_empty() && client.headers.load(Relaxed);
        let changed = with_headers.then(|| self.headers_for(link)).flatten();
        let headers = if with_headers { changed.as_deref().unwrap_or(m.headers) } else { &[] };
        let subject = if m.reply.is_empty() || m.subject == m.to { to } else { m.subject };
        let msg = Msg { to, subject, reply: m.reply, headers, payload: m.payload };
        if protocol_log::is_on() {
            let mut line = Vec::new();
            msg.put_line(&mut line, queues.clone());
            protocol_log::delivered(&shard.server, client, &line, headers, m.payload);
        }
        if client.wants_grants() && !m.reply.is_empty() {
            client.grant(m.reply, clock::now());
        }
        let line = |out: &mut Vec<u8>| msg.put_line(out, queues);
        let (pushed, pending) =
            client.out.push_message(line, headers, m.payload, m.owner, m.streamed);
        match pushed {
            Pushed::Queued => {}
            Pushed::MustFlush => shard.touch(client.clone()),
            Pushed::MayHold => shard.touch_held(client.clone()),
            Pushed::Overflow => {
                let reason = CloseReason::SlowConsumerPendingBytes;
                return shard.server.slow_consumer(self.account, client, reason);
            }
            Pushed::Closed => return,
        }
        add(&shard.stats.out_route_msgs, 1);
        add(&shard.stats.out_route_bytes, (headers.len() + m.payload.len()) as u64);
        self.sum.receivers += 1;
        self.sum.fullest = self.sum.fullest.max(pending);
    }

    /// Where a traced message has been, if it came from another server.
    pub(crate) fn hop(&self) -> Option<&[u8]> {
        let came_far = self.m.leaf.is_some() || matches!(self.origin, Origin::Peer { .. });
        Headers::new(self.m.headers).get(HOP).filter(|_| came_far)
    }

    /// The message's headers as the other side gets them, if they differ.
    fn headers_for(&self, link: &Link) -> Option<Bytes> {
        let m = self.m;
        let traced = m.trace.map(|trace| {
            let hop = trace.sent(LEAFNODE, link.client.cid, &link.name, self.hop());
            Headers::new(m.headers).set(HOP, hop.as_bytes())
        });
        if m.reply.is_empty() || !link.border.dialed || link.remote_account.is_empty() {
            return traced;
        }
        // To the hub all who ask from here are in the account that it has bound.
        let headers = Headers::new(traced.as_deref().unwrap_or(m.headers));
        let renamed = headers.get(HEADER).and_then(|json| {
            let mut who: Map<String, Value> = serde_json::from_slice(json).ok()?;
            who.insert("acc".to_owned(), link.remote_account.as_str().into());
            Some(headers.set(HEADER, &serde_json::to_vec(&who).ok()?))
        });
        renamed.or(traced)
    }
}

impl Receivers<Arc<Subscription>> for Across<'_, '_> {
    #[inline]
    fn here(&mut self, to: &Arc<Subscription>) -> bool {
        self.hand.here(to)
    }

    fn prefers(&self, member: &Arc<Subscription>) -> bool {
        self.hand.prefers(member)
    }

    fn distance(&self, to: &Arc<Subscription>) -> u64 {
        self.hand.distance(to)
    }

    #[inline]
    fn reaches(&mut self, to: &Arc<Subscription>) -> bool {
        let m = self.hand.m;
        let returns = |origin: &str| m.leaf.is_some_and(|from| from.origin == origin.as_bytes());
        match to.leaf().map(|leaf| &leaf.exit) {
            None => !self.routed && self.hand.reaches(to),
            Some(Exit::Peer(_, origin)) => {
                !self.routed && !returns(origin) && self.hand.reaches(to)
            }
            Some(Exit::Link(link, import)) => {
                let had_it = self.routed && link.view.role == Role::Spoke;
                if had_it || returns(&link.view.origin) || to.closed.load(Relaxed) {
                    return false;
                }
                match import {
                    None => self.hand.may_send(link, m.to, &to.queue),
                    // What a service import brought is not exported again.
                    Some(_) if m.via.is_some() || m.trace.is_some_and(|t| t.only) => false,
                    Some(import) => self.hand.may_send(link, &import.here(m.to), &to.queue),
                }
            }
        }
    }

    #[inline]
    fn there<'q>(
        &mut self,
        to: &Arc<Subscription>,
        plain: bool,
        queues: impl Iterator<Item = &'q [u8]> + Clone,
    ) {
        let m = self.hand.m;
        match to.leaf().map(|leaf| &leaf.exit) {
            Some(Exit::Link(link, None)) => self.hand.send(link, m.to, queues),
            Some(Exit::Link(link, Some(import))) => {
                // The other side would send its report within the importing account.
                let untold = m.trace.map(|_| crate::trace::untold(m.headers));
                let headers = untold.as_deref().unwrap_or(m.headers);
                let mut hand = Hand { m: &Message { headers, trace: None, ..*m }, ..*self.hand };
                hand.send(link, &import.here(m.to), queues);
                self.hand.sum = hand.sum;
            }
            Some(Exit::Peer(..)) | None => self.hand.there(to, plain, queues),
        }
    }
}

impl Exits<Arc<Subscription>> for Across<'_, '_> {
    /// A connection, and the import that names the message there.
    type Exit = (u64, usize);

    fn exit(to: &Arc<Subscription>) -> (u64, usize) {
        match to.leaf().map(|leaf| &leaf.exit) {
            Some(Exit::Link(link, import)) => {
                (link.client.cid, import.as_ref().map_or(0, |import| Arc::as_ptr(import).addr()))
            }
            _ => (to.way().map_or(0, |way| way.link.rid), 0),
        }
    }

    #[inline]
    fn group(to: &Arc<Subscription>) -> (&[u8], u32) {
        (&to.queue, to.weight() as u32)
    }
}
