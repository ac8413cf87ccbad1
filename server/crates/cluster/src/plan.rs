//! Who gets a message that a client of this server published (contract/cluster.md §1.4):
//! every plain subscription here, one member of each queue group in the whole cluster, and
//! each other server that has any of them one copy, which names the groups to serve there.

use gust_interest::{MatchResult, QueueMatch, pick};
use smallvec::SmallVec;

/// Takes a message to those who are to have it.
pub trait Receivers<S> {
    /// Hands it to a subscription here. False: that did not take it.
    fn here(&mut self, to: &S) -> bool;

    /// Whether a member of a queue group here comes before those on other servers.
    fn prefers(&self, _member: &S) -> bool {
        false
    }

    /// Whether another server can be sent to now.
    fn reaches(&mut self, to: &S) -> bool;

    /// How far the cluster of another server is; 0: it is this one.
    fn distance(&self, _to: &S) -> u64 {
        0
    }

    /// Sends it to another server, for its plain subscriptions and for one member of each
    /// of `queues`.
    fn there<'q>(&mut self, to: &S, plain: bool, queues: impl Iterator<Item = &'q [u8]> + Clone);
}

/// Takes a message to all that `found` names or, if `only` is not empty, to one member of
/// that group alone. Members are equally likely wherever they are in the nearest cluster that has
/// some. Allocates nothing unless many groups are served elsewhere.
#[inline]
pub fn deliver<S>(
    found: &MatchResult<S>,
    only: &[u8],
    random: impl Fn() -> u64,
    to: &mut impl Receivers<S>,
) {
    if only.is_empty() {
        for sub in &found.plain {
            to.here(sub);
        }
    }
    let mut elsewhere: Elsewhere<'_, S> = SmallVec::new();
    for group in &found.queues {
        if !only.is_empty() && only != &group.name[..] {
            continue;
        }
        if group.remote.is_empty() {
            serve(group, random(), to);
        } else if group.remote.iter().any(|m| to.distance(&m.value) > 0) {
            elsewhere.extend(choose_nearest(group, &random, to));
        } else if let Some(picked) = choose(group, &random, to) {
            elsewhere.push(picked);
        }
    }
    if !elsewhere.is_empty() || (only.is_empty() && !found.remote.is_empty()) {
        send(found, only.is_empty(), &elsewhere, to);
    }
}

/// Takes a message that came from another server to a member of the group `queue` here.
/// Whether one took it.
pub fn serve_queue<S>(
    found: &MatchResult<S>,
    queue: &[u8],
    random: u64,
    to: &mut impl Receivers<S>,
) -> bool {
    found.queue(queue).is_some_and(|group| serve(group, random, to))
}

/// Servers that were picked, with the groups they were picked for.
type Elsewhere<'a, S> = SmallVec<[Picked<'a, S>; 4]>;

struct Picked<'a, S> {
    server: u64,
    value: &'a S,
    queue: &'a [u8],
}

/// Serves a member here.
#[inline]
fn serve<S>(group: &QueueMatch<S>, random: u64, to: &mut impl Receivers<S>) -> bool {
    pick(group.members.len(), random).any(|at| group.members.get(at).is_some_and(|m| to.here(m)))
}

/// Serves a member here or names the server that has to serve one. If those who were
/// picked cannot have it, all others are asked.
fn choose<'a, S>(
    group: &'a QueueMatch<S>,
    random: &impl Fn() -> u64,
    to: &mut impl Receivers<S>,
) -> Option<Picked<'a, S>> {
    let here = group.members.len() as u64;
    let remote: u64 = group.remote.iter().map(|m| u64::from(m.weight)).sum();
    let mut at = ((u128::from(random()) * u128::from(here + remote)) >> 64) as u64;
    let local_first = at < here || group.members.first().is_some_and(|m| to.prefers(m));
    if local_first && serve(group, random(), to) {
        return None;
    }
    at = at.saturating_sub(here);
    // The one that was picked, then those behind and before it.
    let first = group.remote.iter().position(|m| {
        let is_it = at < u64::from(m.weight);
        at = at.saturating_sub(u64::from(m.weight));
        is_it
    });
    let (before, behind) = group.remote.split_at(first.unwrap_or(0));
    for m in behind.iter().chain(before) {
        if to.reaches(&m.value) {
            return Some(Picked { server: m.server, value: &m.value, queue: &group.name });
        }
    }
    if !local_first {
        serve(group, random(), to);
    }
    None
}

/// As [`choose`] for a group with members in other clusters.
fn choose_nearest<'a, S>(
    group: &'a QueueMatch<S>,
    random: &impl Fn() -> u64,
    to: &mut impl Receivers<S>,
) -> Option<Picked<'a, S>> {
    let mut servers = SmallVec::<[_; 16]>::new();
    for member in &group.remote {
        if to.reaches(&member.value) {
            servers.push((to.distance(&member.value), member));
        }
    }
    let nearest = servers.iter().map(|(distance, _)| *distance).min();
    servers.retain(|(distance, _)| Some(*distance) == nearest);
    let here = group.members.len() as u64;
    let there: u64 = servers.iter().map(|(_, m)| u64::from(m.weight)).sum();
    let below = |n: u64| ((u128::from(random()) * u128::from(n)) >> 64) as u64;
    if (nearest != Some(0) || below(here + there) < here) && serve(group, random(), to) {
        return None;
    }
    let (at, mut sum) = (below(there), 0);
    let (_, m) = servers.into_iter().find(|(_, m)| {
        sum += u64::from(m.weight);
        sum > at
    })?;
    Some(Picked { server: m.server, value: &m.value, queue: &group.name })
}

/// One copy to each server.
fn send<S>(
    found: &MatchResult<S>,
    plain: bool,
    elsewhere: &Elsewhere<'_, S>,
    to: &mut impl Receivers<S>,
) {
    let queues_of = |server| elsewhere.iter().filter(move |p| p.server == server).map(|p| p.queue);
    let listeners = if plain { &found.remote[..] } else { &[] };
    for m in listeners {
        if to.reaches(&m.value) {
            to.there(&m.value, true, queues_of(m.server));
        }
    }
    for (n, picked) in elsewhere.iter().enumerate() {
        let server = picked.server;
        let had_it = listeners.iter().any(|m| m.server == server)
            || elsewhere.iter().take(n).any(|p| p.server == server);
        if !had_it {
            to.there(picked.value, false, queues_of(server));
        }
    }
}

#[cfg(test)]
#[path = "plan_test.rs"]
mod tests;
