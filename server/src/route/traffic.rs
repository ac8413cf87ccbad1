//! Interest and messages of other servers: what one connection brought.

use super::link::{Link, Way};
use super::peer::Peer;
use crate::account::AccountState;
use crate::clock;
use crate::deliver::{Message, Origin, used_once};
use crate::jetstream::api::{self, place};
use crate::jetstream::shell;
use crate::leafnode::link::{Exit, FromLeaf, LeafInterest};
use crate::server::Server;
use crate::shard::Shard;
use crate::stats::add;
use crate::subscription::{Subscription, Target};
use crate::trace::ingress;
use bytes::Bytes;
use gust_cluster::forward::{Call, Forward};
use gust_cluster::frame::{self, Interest};
use gust_cluster::gateway::{API_GROUP, API_SUBJECTS};
use gust_cluster::msg::{Gated, Msg};
use gust_cluster::told::{Heard, split_leaf_queue};
use gust_interest::{Announced, MatchCache};
use gust_jetstream::api::subject::plain_subject;
use gust_node::engine::Input;
use hashbrown::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Bytes of subjects and results one account's match cache may hold on a connection.
/// Full: the older half is dropped.
const MATCH_CACHE_BYTES: usize = 256 * 1024;
/// Entries of interest that are changed at once.
const AT_ONCE: usize = 1000;

/// What one connection brings, by the peer's numbers of accounts.
pub struct Traffic {
    accounts: Vec<Incoming>,
    peer: Arc<Peer>,
    link: Arc<Link>,
}

/// An account as the peer speaks of it.
struct Incoming {
    account: Arc<AccountState>,
    /// What its interest is entered with: the way there. `None` until it is interested.
    way: Option<Arc<Subscription>>,
    heard: Heard,
    /// What of that is behind its leafnodes, by subject and queue as it names them.
    leafs: HashMap<Vec<u8>, Arc<Subscription>>,
    cache: MatchCache<Arc<Subscription>>,
}

impl Incoming {
    /// Enters what `peer` announced into the account's interest.
    fn enter<'a>(&mut self, server: &Server, peer: u64, all: impl Iterator<Item = Announced<'a>>) {
        let Some(to) = self.way.clone() else { return };
        let mut of_leafs = Vec::new();
        let own = all.filter(|one| {
            let of_leaf = split_leaf_queue(one.queue);
            of_leafs.extend(of_leaf.map(|parts| (*one, parts)));
            of_leaf.is_none()
        });
        let mut change = self.account.hear(peer, own, &to);
        for (one, (queue, origin)) in of_leafs {
            let key = [one.subject, b" ", one.queue].concat();
            if one.weight == 0 {
                let gone = self.leafs.remove(&key);
                change -= i64::from(gone.is_some_and(|sub| self.account.unlisten(&sub)));
            } else if let Some(sub) = self.leafs.get(&key) {
                self.account.reweigh(sub, one.weight);
            } else if let Some(way) = to.way() {
                if let Some(leafs) = &*self.account.leafs.lock() {
                    leafs.look_for_loop(&self.account.name, one.subject, origin);
                }
                let exit = Exit::Peer(way.clone(), String::from_utf8_lossy(origin).into());
                let target = Target::Leaf(LeafInterest::new(exit, one.weight));
                let sub = Subscription::new(one.subject, server.next_sub_id(), target);
                let sub = Arc::new(Subscription { queue: queue.into(), ..sub });
                change += i64::from(self.account.listen(&sub));
                self.leafs.insert(key, sub);
            }
        }
        server.stats.subscriptions.fetch_add(change, Relaxed);
    }
}

/// The way of an account to a peer that is up. A new one is told all there is first.
pub fn way(server: &Server, peer: &Arc<Peer>, account: &Arc<AccountState>) -> Option<Arc<Way>> {
    let is_gateway = peer.control.gateway.is_some();
    let permissions = server.routes.permissions.load_full().filter(|_| !is_gateway);
    let (way, is_new) = peer.way(&account.name, permissions)?;
    if is_new {
        account.tell(peer.number, &way);
        if is_gateway && server.jetstream.get().is_some() {
            let offer =
                |s: &'static str| Announced { subject: s.as_bytes(), queue: API_GROUP, weight: 1 };
            way.announce(&API_SUBJECTS.map(offer));
        }
        way.open();
        if peer.is_closed() {
            account.tell_no_more(peer.number);
        }
    }
    Some(way)
}

impl Traffic {
    /// Nothing yet.
    pub fn new(peer: &Arc<Peer>, link: &Arc<Link>) -> Self {
        Self { accounts: Vec::new(), peer: peer.clone(), link: link.clone() }
    }

    /// The peer gives an account a number: they are counted.
    pub fn account(&mut self, shard: &Shard, body: &[u8]) -> Option<()> {
        let (id, name) = frame::read_account(body)?;
        if id as usize != self.accounts.len() {
            return None;
        }
        let account = shard.server.accounts.get_or_make(name);
        self.accounts.push(Incoming {
            way: None,
            leafs: HashMap::new(),
            heard: Heard::new(shard.rng.next()),
            cache: MatchCache::new(MATCH_CACHE_BYTES, shard.rng.next()),
            account,
        });
        Some(())
    }

    /// The peer's interest changed.
    pub fn interest(&mut self, shard: &Shard, body: &[u8]) -> Option<()> {
        let interest = Interest::read(body)?;
        // All it had is forgotten.
        if self.peer.is_closed() {
            return Some(());
        }
        let of = self.accounts.get_mut(interest.account as usize)?;
        let server = &shard.server;
        if of.way.is_none() {
            // The peer is ending: what it says does not matter any more.
            let Some(way) = way(server, &self.peer, &of.account) else { return Some(()) };
            let id = server.next_sub_id();
            of.way = Some(Arc::new(Subscription::to_server(id, way)));
        }
        let permissions =
            server.routes.permissions.load_full().filter(|_| self.link.gateway.is_none());
        let may =
            |subject: &[u8]| permissions.as_ref().is_none_or(|p| p.can_subscribe(subject, b""));
        let entries = || interest.entries().filter(|one| may(one.subject));
        let before = of.heard.len() as u64;
        entries().for_each(|one| {
            add(&shard.stats.control, 1);
            of.heard.note(&one);
        });
        of.enter(server, self.peer.number, entries());
        for piece in of.heard.phase(interest.phase).pieces(AT_ONCE) {
            of.enter(server, self.peer.number, piece);
        }
        of.account.interest_heard.notify_waiters();
        // Push consumers here may deliver to clients there.
        entries().for_each(|one| server.interest_changed_anywhere(&of.account, one.subject));
        self.link.heard.fetch_add((of.heard.len() as u64).wrapping_sub(before), Relaxed);
        Some(())
    }

    /// A message for those who listen here. `owner` is the buffer it lies in.
    pub fn message(
        &mut self,
        shard: &Shard,
        body: &[u8],
        owner: Option<&Bytes>,
        more: bool,
    ) -> Option<()> {
        let (mut msg, queues) = Msg::read(body)?;
        let mut at_home = None;
        if let Some(abroad) = &self.link.gateway {
            // Its gates stand before the streams of its own cluster.
            msg.gated = Gated::default();
            at_home = plain_subject(msg.to, &abroad.domain).filter(|_| msg.is_request);
            if let Some(plain) = &at_home {
                (msg.to, msg.subject) = (plain, plain);
            }
        }
        let of = self.accounts.get_mut(msg.account as usize)?;
        let size = (msg.headers.len() + msg.payload.len()) as u64;
        add(&shard.stats.in_route_msgs, 1);
        add(&shard.stats.in_route_bytes, size);
        // Only the owner writes these, so load and store suffice.
        self.link.in_msgs.store(self.link.in_msgs.load(Relaxed) + 1, Relaxed);
        self.link.in_bytes.store(self.link.in_bytes.load(Relaxed) + size, Relaxed);
        let name = || self.peer.about().name().to_owned();
        let trace = match msg.headers {
            [] => None,
            _ => ingress::of_peer(shard, &of.account, &msg, &self.link, name),
        };
        let leaf = FromLeaf { origin: msg.leaf, ..FromLeaf::default() };
        let message = Message {
            leaf: (!msg.leaf.is_empty()).then_some(&leaf),
            to: msg.to,
            owner,
            trace: trace.as_ref(),
            streamed: more && msg.reply.is_empty(),
            ..Message::new(msg.subject, msg.reply, msg.headers, msg.payload)
        };
        if at_home.is_some() && { queues }.any(|queue| queue == API_GROUP) {
            api::request(shard, &of.account, &message, None);
        }
        let origin = Origin::Peer {
            is_request: msg.is_request,
            schedules_elsewhere: msg.schedules_elsewhere,
            is_nats: msg.is_nats,
            gated: msg.gated,
        };
        let account = &of.account;
        let deliver = |found: &_| {
            shard.deliver_here(account, found, &message, origin, msg.plain, queues);
        };
        match used_once(msg.to) {
            true => shard.with_matches(account, msg.to, deliver),
            false => deliver(of.cache.lookup(&account.interest, msg.to)),
        }
        if let Some(trace) = trace {
            trace.end();
        }
        Some(())
    }

    /// The peer sends on what is to be done here.
    pub fn forward(&mut self, shard: &Shard, body: &[u8]) -> Option<()> {
        let call = Forward::read(body)?;
        match (call.call, call.account) {
            (Call::Change, _) => {
                let data = Bytes::copy_from_slice(call.payload);
                let to = shell::shard_of(&shard.server, call.group);
                shell::send(&shard.server, to, Input::Propose(data));
            }
            (Call::Api, Some(account)) => {
                let of = self.accounts.get(account as usize)?;
                place::received(&shard.this()?, self.link.rid, &of.account, &call)?;
            }
            (_, Some(account)) => {
                let of = self.accounts.get(account as usize)?;
                // The peer is ending: what it says does not matter any more.
                let Some(way) = way(&shard.server, &self.peer, &of.account) else {
                    return Some(());
                };
                shard.take_call(&of.account, way, &call)?;
            }
            _ => return None,
        }
        Some(())
    }

    /// The peer is gone, with all its interest.
    pub async fn forget(&mut self, server: &Server) {
        for of in &mut self.accounts {
            for piece in of.heard.forget().pieces(AT_ONCE) {
                of.enter(server, self.peer.number, piece);
                tokio::task::yield_now().await;
            }
        }
        self.link.last_activity.store(clock::now(), Relaxed);
    }
}
