//! Interest over leafnode connections: what an account tells them, and what it hears.

use super::link::{Exit, LeafInterest, Leafs, Link};
use crate::account::AccountState;
use crate::client::session::Session;
use crate::server::Server;
use crate::stats::add;
use crate::subscription::{Subscription, Target};
use gust_edge::reason::CloseReason;
use gust_interest::Announced;
use gust_leafnode::border::Verdict;
use gust_leafnode::hello::Refusal;
use gust_leafnode::told::{MAX_WEIGHT, Place, Source};
use gust_leafnode::{LOOP_PROBE, Role};
use gust_wire::client::ErrText;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Each server of a cluster takes requests to its domain to where they are served. So that a hub
/// asks only one of them, they announce the domain as this queue group, which no client may join.
pub const ONE_OF_US: &[u8] = b"_sys_";
/// But a pull goes to all, and the consumer's server takes it: only so it comes behind the
/// interest in its inbox.
pub const PULL: &str = "CONSUMER.MSG.NEXT.";
/// What stands behind `$JS.<domain>.API.`.
const API: [&str; 9] = [
    "INFO",
    "STREAM.>",
    "CONSUMER.>",
    "DIRECT.>",
    "META.>",
    "SERVER.>",
    "ACCOUNT.>",
    "$KV.>",
    "$OBJ.>",
];
/// Entries of interest that a new connection is told of in one turn.
const TOLD_AT_ONCE: usize = 512;
/// Telling so many connections of a change costs about as much as the change itself.
const TOLD_PER_CHANGE: u64 = 8;

/// `link` is told of changes from now on. An older one of the same leaf gives way.
pub fn join(server: &Server, account: &AccountState, link: &Arc<Link>) -> Result<(), Refusal> {
    let mut locked = account.leafs.lock();
    let leafs = locked.get_or_insert_with(|| count_all(server, account));
    let is_twin = |other: &&Arc<Link>| {
        other.view.origin == link.view.origin
            && (other.border.dialed, other.view.role) == (link.border.dialed, link.view.role)
            && other.remote_account == link.remote_account
            && other.client.close_reason().is_none()
    };
    for twin in leafs.told.listeners().filter(is_twin) {
        let same_server = twin.name == link.name;
        // A hub that dials needs a connection to each server of a cluster of spokes.
        if link.border.dialed && (same_server || link.view.role == Role::Spoke) {
            return Err(Refusal::SplitHub(account.name.clone()));
        }
        // Anybody can claim a name.
        let user = twin.client.facts.lock().user.clone();
        if same_server && user == link.client.facts.lock().user {
            twin.dismiss(&Refusal::Duplicate, CloseReason::DuplicateLeafnode);
        }
    }
    set_standing(server, account, leafs);
    leafs.told.join(link.view.clone(), link.clone());
    Ok(())
}

/// `link` is told no more.
pub fn leave(account: &AccountState, link: &Arc<Link>) {
    if let Some(leafs) = &mut *account.leafs.lock() {
        leafs.told.leave(|other| Arc::ptr_eq(other, link));
    }
}

/// Tells `link` a part of what was there before it, and says where to go on.
pub fn tell(account: &AccountState, link: &Link, after: Place) -> Option<Place> {
    account
        .leafs
        .lock()
        .as_ref()?
        .told
        .some(&link.view, after, TOLD_AT_ONCE, |one| link.announce(one))
}

/// The rules changed, perhaps with the account's mappings or JetStream.
pub fn refresh(server: &Server, account: &AccountState) {
    if let Some(leafs) = &mut *account.leafs.lock() {
        set_standing(server, account, leafs);
    }
}

/// How the loop probes of this server begin.
pub fn own_probes(server: &Server) -> String {
    format!("{LOOP_PROBE}{}", String::from_utf8_lossy(server.short_id()))
}

fn count_all(server: &Server, account: &AccountState) -> Box<Leafs> {
    let probe = own_probes(server) + &server.nuid();
    let mut leafs = Box::new(Leafs { probe: probe.clone(), ..Leafs::default() });
    leafs.count(probe.as_bytes(), b"", Source::Here, 1);
    let list = account.interest.read();
    list.for_each(|sub| {
        leafs.count(sub.subject, sub.queue, sub.value.source(), sub.value.weight())
    });
    list.for_each_remote(|one, _| {
        leafs.count(one.subject, one.queue, Source::Cluster, one.weight.into());
    });
    leafs
}

fn set_standing(server: &Server, account: &AccountState, leafs: &mut Leafs) {
    let (rules, plain) = (server.rules.load(), &b""[..]);
    let mapped = rules.account(&account.name).into_iter().flat_map(|a| a.mappings.sources());
    let mut standing: Vec<_> = mapped.map(|from| (from.to_vec(), plain, Source::Here)).collect();
    if let Some(js) = server.jetstream.get().filter(|js| !js.stores.domain.is_empty()) {
        let of_domain = |rest: &str| format!("$JS.{}.API.{rest}", js.stores.domain).into_bytes();
        if server.routes.is_on {
            standing.extend(API.map(|rest| (of_domain(rest), plain, Source::Cluster)));
            standing.extend(API.map(|rest| (of_domain(rest), ONE_OF_US, Source::ForHubs)));
            standing.push((of_domain(&format!("{PULL}>")), plain, Source::ForHubs));
        } else {
            standing.extend(API.map(|rest| (of_domain(rest), plain, Source::Here)));
        }
    }
    if standing == leafs.standing {
        return;
    }
    // The new ones first, so that what stays is never away.
    let before = std::mem::replace(&mut leafs.standing, standing.clone());
    for (all, by) in [(standing, 1), (before, -1)] {
        all.iter().for_each(|(subject, queue, source)| leafs.count(subject, queue, *source, by));
    }
}

/// The other side announced interest, or its end.
pub fn heard(
    session: &mut Session,
    account: &Arc<AccountState>,
    link: &Arc<Link>,
    one: &Announced<'_>,
) -> Result<(), Refusal> {
    let shard = session.shard.clone();
    let told = account.leafnodes.load(Relaxed).unsigned_abs();
    add(&shard.stats.control, 1 + told / TOLD_PER_CHANGE);
    let key = [one.subject, b" ", one.queue].concat();
    let weight = one.weight.min(MAX_WEIGHT);
    if weight == 0 {
        if let Some(sub) = session.subs.remove(&key[..]) {
            shard.server.unsubscribe(&shard, account, &sub);
        }
    } else if let Some(sub) = session.subs.get(&key[..]) {
        account.reweigh(sub, weight);
    } else if admits(session, account, link, one)? {
        let target = Target::Leaf(LeafInterest::new(Exit::Link(link.clone(), None), weight));
        let sub = Subscription::new(one.subject, shard.server.next_sub_id(), target);
        let sub = Arc::new(Subscription { queue: one.queue.into(), ..sub });
        shard.server.subscribe(&shard, account, &sub);
        session.subs.insert(key.into(), sub);
    }
    session.client.subs.store(session.subs.len() as u32, Relaxed);
    Ok(())
}

fn admits(
    session: &Session,
    account: &AccountState,
    link: &Link,
    one: &Announced<'_>,
) -> Result<bool, Refusal> {
    // A probe that has come another way too shows a loop. It ends who closes that, and not the
    // probe's owner, who may have no part in it.
    let returns = |leafs: &Leafs| {
        leafs.probe.as_bytes() == one.subject
            || (link.view.role == Role::Hub && leafs.told.shows(&link.view, one.subject))
    };
    if one.subject.starts_with(LOOP_PROBE.as_bytes())
        && account.leafs.lock().as_deref().is_some_and(returns)
    {
        return Err(Refusal::Loop(account.name.clone()));
    }
    match link.border.hears(one.subject, one.queue) {
        Verdict::Violation => {
            Err(Refusal::Subscription(String::from_utf8_lossy(one.subject).into()))
        }
        Verdict::Drop => Ok(false),
        Verdict::Take if session.subs.len() < session.max_subs => Ok(true),
        Verdict::Take => {
            session.send(|out| ErrText::MaximumSubscriptions.put_line(out));
            Ok(false)
        }
    }
}
