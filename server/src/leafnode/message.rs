//! A message that came over a leafnode connection: border, mappings, trace, delivery.

use super::interest::{ONE_OF_US, PULL};
use super::link::{FromLeaf, Link};
use crate::account::AccountState;
use crate::client::session::Session;
use crate::clock;
use crate::deliver::{Delivered, Hand, Message, Origin, Receiver, is_request, used_once};
use crate::server::Server;
use crate::shard::Shard;
use crate::stats::add;
use crate::subscription::{Subscription, Target};
use crate::trace::event::Happened;
use crate::trace::ingress::Tracing;
use bytes::Bytes;
use gust_interest::MatchResult;
use gust_leafnode::Role;
use gust_leafnode::border::{ANSWER, Verdict, is_service};
use gust_leafnode::hello::Refusal;
use gust_leafnode::op::{Msg, Words};
use gust_subject::Renamed;
use gust_wire::client::PubOp;
use std::sync::Arc;

/// What takes the messages of a connection.
pub struct Incoming {
    /// The connection.
    pub link: Arc<Link>,
    /// Its account here.
    pub account: Arc<AccountState>,
    /// Leads to a [`Relay`], where this server is a spoke and one of a cluster.
    relay: Option<Arc<Subscription>>,
}

/// Takes the answers of the cluster's JetStream to the hub that asked this server. Who serves a
/// request may not have heard of its reply subject yet, or be cut off from the hub; so that subject
/// gets a prefix which leads here.
#[derive(Debug)]
struct Relay {
    link: Arc<Link>,
    prefix: usize,
}

impl Incoming {
    /// For a link that has joined `account`.
    pub fn new(server: &Server, account: Arc<AccountState>, link: Arc<Link>) -> Self {
        let relay = (server.routes.is_on && link.view.role == Role::Spoke).then(|| {
            let subject = [ANSWER, server.nuid().as_bytes(), b".>"].concat();
            let relay = Box::new(Relay { link: link.clone(), prefix: subject.len() - 1 });
            let sub = Subscription::new(subject, server.next_sub_id(), Target::Receiver(relay));
            let sub = Arc::new(sub);
            account.listen(&sub);
            sub
        });
        Self { link, account, relay }
    }

    /// Handles one message; `chunk` is the buffer it lies in.
    #[inline]
    pub fn message(
        &self,
        session: &mut Session,
        msg: &Msg<'_>,
        queues: Words<'_>,
        chunk: &Bytes,
    ) -> Result<(), Refusal> {
        let size = msg.headers.len() + msg.payload.len();
        add(&session.shard.stats.in_route_msgs, 1);
        add(&session.shard.stats.in_route_bytes, size as u64);
        session.client.count_in(1, size as u64);
        match self.link.border.takes(msg.to, queues) {
            Verdict::Take => {}
            Verdict::Drop
                if msg.to.starts_with(ANSWER)
                    && session.client.take_grant(msg.to, clock::now()) => {}
            Verdict::Drop => return Ok(()),
            Verdict::Violation if session.client.take_grant(msg.to, clock::now()) => {}
            Verdict::Violation => {
                return Err(Refusal::Publish(String::from_utf8_lossy(msg.to).into()));
            }
        }
        if session.is_reserved(msg.to) || !session.may_be_answered(msg.to, msg.reply) {
            return Ok(());
        }
        let m = Message {
            to: msg.to,
            owner: Some(chunk),
            ..Message::new(msg.subject, msg.reply, msg.headers, msg.payload)
        };
        let tracing = match msg.headers {
            [] => Tracing::No,
            headers => {
                let Msg { to: subject, reply, payload, .. } = *msg;
                let (body, header_text, size_text) = Default::default();
                let op = PubOp { subject, reply, headers, payload, body, header_text, size_text };
                session.trace(&op, size, &self.account)
            }
        };
        match tracing {
            Tracing::No => self.map(session, m, queues),
            Tracing::Forbidden(headers) => {
                self.map(session, Message { headers: &headers, ..m }, queues)
            }
            Tracing::Yes(trace) => {
                self.map(session, Message { trace: Some(&trace), ..m }, queues);
                trace.end();
            }
            Tracing::Drop => {}
        }
        Ok(())
    }

    fn map(&self, session: &mut Session, m: Message<'_>, queues: Words<'_>) {
        let view = &self.link.view;
        let (origin, stays_here) = (view.origin.as_bytes(), view.role == Role::Spoke);
        let mut from = FromLeaf { origin, stays_here, ..FromLeaf::default() };
        if !m.reply.is_empty() && m.subject != m.to {
            // Only `to` has passed the border: nobody is to act on the subject that it shows.
            let permissions = session.rights.permissions.as_ref();
            from.is_delivery = true;
            from.is_unstorable = permissions.is_some_and(|p| !p.can_publish(m.subject));
            if !is_service(m.to) {
                self.deliver(session, m, &from, Some(queues));
            }
            return;
        }
        if let Some(plain) = session.out_of_domain(m.to) {
            let mapped = Message { subject: &plain, to: &plain, ..m };
            let is_pull =
                plain.strip_prefix(b"$JS.API.").is_some_and(|s| s.starts_with(PULL.as_bytes()));
            let Some(relay) = self.relay.as_ref().filter(|_| !is_pull) else {
                return self.deliver(session, mapped, &from, None);
            };
            if { queues }.any(|queue| queue == ONE_OF_US) {
                let prefix = relay.subject.strip_suffix(b">").filter(|_| !m.reply.is_empty());
                let reply = [prefix.unwrap_or_default(), m.reply].concat();
                from.stays_here = false;
                return self.deliver(session, Message { reply: &reply, ..mapped }, &from, None);
            }
        }
        match session.mapped(m.to) {
            Renamed::Unchanged => self.deliver(session, m, &from, Some(queues)),
            Renamed::To(to) => {
                if let Some(trace) = m.trace {
                    trace.add(Happened::Mapped { to: String::from_utf8_lossy(&to).into_owned() });
                }
                from.is_mapped = to[..] != *m.to;
                // The other side cannot know the groups of that subject.
                let queues = { queues }.next().map(|_| queues);
                self.deliver(session, Message { subject: &to, to: &to, ..m }, &from, queues);
            }
            Renamed::Lost => {}
        }
    }

    /// To plain subscriptions and to `queues`; `None`: to all groups.
    fn deliver(
        &self,
        session: &mut Session,
        m: Message<'_>,
        from: &FromLeaf<'_>,
        queues: Option<Words<'_>>,
    ) {
        let (shard, account, once) = (&*session.shard, &self.account, used_once(m.to));
        let streamed = session.streaming && m.reply.is_empty() && !once;
        let m = &Message { leaf: Some(from), streamed, ..m };
        let origin = Origin::Client(&self.link.client);
        let serves = |queue: &[u8]| queues.is_none_or(|mut named| named.any(|name| name == queue));
        let deliver = |found: &MatchResult<Arc<Subscription>>| {
            let sum = Delivered::default();
            let mut hand = Hand { shard, account, m, origin, plain: &found.plain, sum };
            hand.across(found, true, &serves, false);
            hand.sum.fullest
        };
        let fullest = if once {
            shard.with_matches(account, m.to, deliver)
        } else {
            deliver(session.cache.lookup(&account.interest, m.to))
        };
        session.fullest = session.fullest.max(fullest);
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        if let Some(relay) = &self.relay {
            self.account.unlisten(relay);
        }
    }
}

impl Receiver for Relay {
    fn receive(
        &self,
        shard: &Shard,
        account: &Arc<AccountState>,
        m: &Message<'_>,
        origin: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool {
        let to = m.to.get(self.prefix..).unwrap_or_default();
        // Clients must not get around their permissions this way.
        if is_request(m, origin) || m.leaf.is_some() {
            return false;
        }
        let mut hand = Hand { shard, account, m, origin, plain: &[], sum: *sum };
        let takes = hand.may_send(&self.link, to, b"");
        if takes {
            hand.send(&self.link, to, std::iter::empty());
            *sum = hand.sum;
        }
        takes
    }

    fn is_announced(&self, _sub: &Subscription) -> bool {
        true
    }
}
