//! The mesh: which servers are connected, which are not and should be, and when to try
//! again (contract/cluster.md §1.3). Each server is told by its peers whom they are
//! connected to, and connects to those as well, as long as somebody lists them.
//!
//! Times are ns.

use crate::hello::About;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const SECOND: i64 = 1_000_000_000;
/// Between two attempts,
const PAUSE: i64 = SECOND;
/// with `connect_backoff` doubling up to this.
const LONG_PAUSE: i64 = 30 * SECOND;
/// A learned server that cannot be reached is tried this often, or as `connect_retries`
/// says if that is more, and then every [`LONG_PAUSE`].
const LEARNED_TRIES: u32 = 3;
/// Of two servers that learn of each other one begins, the other gives it this time.
const AFTER_YOU: i64 = SECOND;

/// Body of [`Kind::Peers`](crate::frame::Kind::Peers): the sender, and whom it is
/// connected to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Peers {
    /// The sender as it is now.
    pub about: About,
    /// The servers it is connected to.
    pub connected: Vec<Known>,
}

/// A server and where to reach it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Known {
    /// Its id.
    pub id: String,
    /// The name of its cluster.
    pub cluster: String,
    /// Its route port or, between clusters, its gateway port: `host:port`.
    pub route: String,
}

/// How often and how fast to try.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rules {
    /// `connect_retries`.
    pub retries: u32,
    /// `connect_backoff`.
    pub backoff: bool,
}

/// What an attempt to connect is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Goal {
    /// A configured route, by its text.
    Route(String),
    /// A server that a peer listed, by its id.
    Server(String),
}

/// Connect to this address now, and say how it went.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dial {
    /// What for.
    pub goal: Goal,
    /// Where.
    pub address: String,
}

/// What to do with a new connection to a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It is the only one.
    Keep,
    /// It takes the place of the one there is, which is to be closed.
    Replace,
    /// The one there is stays; close this one.
    Close,
}

/// See the module documentation.
#[derive(Debug)]
pub struct Mesh {
    me: String,
    rules: Rules,
    goals: BTreeMap<Goal, Attempt>,
    peers: BTreeMap<String, Peer>,
}

#[derive(Debug, Clone, Default)]
struct Attempt {
    address: String,
    /// When to try next.
    at: i64,
    failed: u32,
    /// One is under way.
    busy: bool,
    /// The server it led to last.
    leads_to: String,
}

#[derive(Debug)]
struct Peer {
    about: About,
    route: String,
    dialed: bool,
    connected: Vec<Known>,
}

impl Mesh {
    /// The mesh as the server `me` sees it at first.
    pub fn new(me: &str, rules: Rules) -> Self {
        Mesh { me: me.to_owned(), rules, goals: BTreeMap::new(), peers: BTreeMap::new() }
    }

    /// Sets the configured routes, pairs of text and address; those that stayed go on.
    /// Returns the servers that only routes led to which are gone.
    pub fn configure(&mut self, rules: Rules, routes: &[(String, String)]) -> BTreeSet<String> {
        self.rules = rules;
        let before = self.led_to();
        self.goals.retain(|goal, _| match goal {
            Goal::Route(text) => routes.iter().any(|(known, _)| known == text),
            Goal::Server(_) => true,
        });
        let after = self.led_to();
        for (text, address) in routes {
            self.add(Goal::Route(text.clone()), address, 0);
        }
        before.difference(&after).cloned().collect()
    }

    /// The servers that configured routes led to last.
    fn led_to(&self) -> BTreeSet<String> {
        let routes = self.goals.iter().filter(|(goal, _)| matches!(goal, Goal::Route(_)));
        let led = routes.map(|(_, attempt)| &attempt.leads_to).filter(|id| !id.is_empty());
        led.cloned().collect()
    }

    fn add(&mut self, goal: Goal, address: &str, at: i64) {
        let fresh = || Attempt { at, ..Attempt::default() };
        address.clone_into(&mut self.goals.entry(goal).or_insert_with(fresh).address);
    }

    /// Whether an attempt would lead somewhere new.
    fn is_open(&self, goal: &Goal, attempt: &Attempt) -> bool {
        let id = match goal {
            Goal::Route(_) => &attempt.leads_to,
            Goal::Server(id) => id,
        };
        !attempt.busy && !self.peers.contains_key(id)
    }

    /// The next attempt that is due, which then is under way.
    pub fn due(&mut self, now: i64) -> Option<Dial> {
        let due =
            |(goal, attempt): &(&Goal, &Attempt)| attempt.at <= now && self.is_open(goal, attempt);
        let goal = self.goals.iter().find(due)?.0.clone();
        let attempt = self.goals.get_mut(&goal)?;
        attempt.busy = true;
        Some(Dial { address: attempt.address.clone(), goal })
    }

    /// When the next attempt is due.
    pub fn next(&self) -> Option<i64> {
        let open = self.goals.iter().filter(|(goal, attempt)| self.is_open(goal, attempt));
        open.map(|(_, attempt)| attempt.at).min()
    }

    /// An attempt failed. `spread` (random) keeps servers from trying in step.
    pub fn failed(&mut self, goal: &Goal, now: i64, spread: u64) {
        let rules = self.rules;
        let Some(attempt) = self.goals.get_mut(goal) else { return };
        attempt.busy = false;
        attempt.failed = attempt.failed.saturating_add(1);
        let given_up =
            matches!(goal, Goal::Server(_)) && attempt.failed > rules.retries.max(LEARNED_TRIES);
        let pause = match () {
            () if given_up => LONG_PAUSE,
            () if rules.backoff => (PAUSE << (attempt.failed - 1).min(5)).min(LONG_PAUSE),
            () => PAUSE,
        };
        attempt.at = now + pause + (spread % (PAUSE as u64 / 10)) as i64;
    }

    /// An attempt reached the server `id`, whether or not that was connected already.
    pub fn reached(&mut self, goal: &Goal, id: &str, now: i64) {
        if let Some(attempt) = self.goals.get_mut(goal) {
            // A name may stand for all servers of which only this one is up yet.
            let again = if id == self.me { now + LONG_PAUSE } else { now };
            (attempt.busy, attempt.failed, attempt.at) = (false, 0, again);
            id.clone_into(&mut attempt.leads_to);
        }
    }

    /// Whether a server is connected.
    pub fn is_connected(&self, id: &str) -> bool {
        self.peers.contains_key(id)
    }

    /// What is to become of a new connection to `id`, made by us (`dialed`) or by it. Both
    /// may try at once: then both sides keep the one that the smaller id made.
    pub fn judge(&self, id: &str, dialed: bool) -> Verdict {
        match self.peers.get(id) {
            None => Verdict::Keep,
            // Who dials again has lost the one before, even if that is not seen here yet.
            Some(peer) if peer.dialed == dialed => Verdict::Replace,
            Some(_) if dialed == (self.me.as_str() < id) => Verdict::Replace,
            Some(_) => Verdict::Close,
        }
    }

    /// A server is connected. `ip` is the address it was seen at.
    pub fn joined(&mut self, about: About, ip: &str, dialed: bool) {
        let route = route(&about, ip);
        self.goals.remove(&Goal::Server(about.server_id.clone()));
        let peer = Peer { route, dialed, connected: Vec::new(), about };
        self.peers.insert(peer.about.server_id.clone(), peer);
    }

    /// A server is no longer connected. What led to it is tried again at once, and from
    /// then on as after any failure.
    pub fn left(&mut self, id: &str, now: i64) {
        if self.peers.remove(id).is_none() {
            return;
        }
        for attempt in self.goals.values_mut().filter(|a| a.leads_to == id) {
            attempt.at = now;
        }
        self.learn(now);
    }

    /// A peer says how things are with it. Whether clients are to be told of it.
    pub fn heard(&mut self, news: Peers, ip: &str, now: i64) -> bool {
        let Some(peer) = self.peers.get_mut(&news.about.server_id) else { return false };
        let urls = |a: &About| (a.connect_urls.clone(), a.ws_connect_urls.clone(), a.ldm);
        let changed = urls(&peer.about) != urls(&news.about);
        peer.route = route(&news.about, ip);
        peer.about = news.about;
        peer.connected = news.connected;
        self.learn(now);
        changed
    }

    /// Sets a goal for each server that some peer lists, and drops those of others.
    fn learn(&mut self, now: i64) {
        let listed: Vec<Known> = self
            .peers
            .values()
            .flat_map(|peer| &peer.connected)
            .filter(|known| known.id != self.me && !self.peers.contains_key(&known.id))
            .cloned()
            .collect();
        self.goals.retain(|goal, _| match goal {
            Goal::Route(_) => true,
            Goal::Server(id) => listed.iter().any(|known| known.id == *id),
        });
        for known in listed {
            let first = if self.me < known.id { 0 } else { AFTER_YOU };
            self.add(Goal::Server(known.id), &known.route, now + first);
        }
    }

    /// Whom this server is connected to, for all of them.
    pub fn connected(&self) -> Vec<Known> {
        let known = |(id, peer): (&String, &Peer)| Known {
            id: id.clone(),
            cluster: peer.about.cluster.name.clone(),
            route: peer.route.clone(),
        };
        self.peers.iter().map(known).collect()
    }

    /// Addresses that are tried, because they lead to no connected server.
    pub fn unreached(&self) -> BTreeSet<String> {
        let open = self.goals.values().filter(|attempt| !self.is_connected(&attempt.leads_to));
        open.map(|attempt| attempt.address.clone()).collect()
    }

    /// Whether all servers are connected that routes name or peers list.
    pub fn is_complete(&self) -> bool {
        self.goals.values().all(|a| a.leads_to == self.me || self.is_connected(&a.leads_to))
    }

    /// What the connected servers say of themselves.
    pub fn peers(&self) -> impl Iterator<Item = &About> {
        self.peers.values().map(|peer| &peer.about)
    }

    /// How many servers the configured routes name, this one included; of those it knows, the
    /// ones that `counts` says. A route counts as one of its own until it led somewhere.
    pub fn named(&self, counts: impl Fn(&str) -> bool) -> usize {
        let mut known = self.led_to();
        known.insert(self.me.clone());
        let is_new = |(goal, attempt): &(&Goal, &Attempt)| {
            matches!(goal, Goal::Route(_)) && attempt.leads_to.is_empty()
        };
        self.goals.iter().filter(is_new).count() + known.iter().filter(|id| counts(id)).count()
    }

    /// Where clients can go besides this server: not to those that are about to end.
    pub fn client_urls(&self, websocket: bool) -> Vec<String> {
        let urls = |a: &About| match websocket {
            true => a.ws_connect_urls.clone(),
            false => a.connect_urls.clone(),
        };
        self.peers().filter(|about| !about.ldm).flat_map(urls).collect()
    }
}

/// Where a server that was seen at `ip` is reached.
fn route(about: &About, ip: &str) -> String {
    match &about.route {
        said if !said.is_empty() => said.clone(),
        _ if ip.contains(':') => format!("[{ip}]:{}", about.port),
        _ => format!("{ip}:{}", about.port),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn about(id: &str) -> About {
        About { server_id: id.into(), port: 6222, ..About::default() }
    }

    fn mesh(me: &str, routes: &[&str]) -> Mesh {
        let mut mesh = Mesh::new(me, Rules::default());
        let routes: Vec<_> = routes.iter().map(|r| (r.to_string(), r.to_string())).collect();
        mesh.configure(Rules::default(), &routes);
        mesh
    }

    fn news(of: &str, connected: &[&str]) -> Peers {
        let known =
            |id: &&str| Known { id: id.to_string(), route: format!("{id}:1"), ..Known::default() };
        Peers { about: about(of), connected: connected.iter().map(known).collect() }
    }

    #[test]
    fn configured_routes_are_tried_for_ever_and_learned_ones_while_listed() {
        let mut m = mesh("B", &["x:1"]);
        let route = Goal::Route("x:1".into());
        for n in 0..100 {
            let now = n * 2 * SECOND;
            assert_eq!(m.due(now).map(|d| d.goal), Some(route.clone()));
            assert_eq!(m.due(now), None, "one attempt at a time");
            m.failed(&route, now, u64::MAX);
        }
        let now = 1000 * SECOND;
        assert!(m.due(now).is_some());
        m.reached(&route, "A", now);
        m.joined(about("A"), "10.0.0.1", true);
        assert_eq!((m.due(now), m.next()), (None, None));
        assert!(!m.heard(news("A", &["B", "C"]), "10.0.0.1", now));
        let dial = m.due(now).unwrap();
        assert_eq!((dial.goal.clone(), &*dial.address), (Goal::Server("C".into()), "C:1"));
        m.failed(&dial.goal, now, 0);
        m.heard(news("A", &["B"]), "10.0.0.1", now);
        assert_eq!(m.next(), None, "nobody lists it any more");
        m.left("A", now);
        assert_eq!(m.due(now).map(|d| d.goal), Some(route));
    }

    #[test]
    fn a_server_is_let_go_with_the_last_route_to_it() {
        let mut m = mesh("A", &["b:1", "c:1", "all:1"]);
        for (text, id) in [("b:1", "B"), ("c:1", "C"), ("all:1", "C")] {
            m.reached(&Goal::Route(text.into()), id, 0);
        }
        let mut configure = |routes: &[&str]| {
            let routes: Vec<_> = routes.iter().map(|r| (r.to_string(), r.to_string())).collect();
            m.configure(Rules::default(), &routes).into_iter().collect::<Vec<_>>()
        };
        assert!(configure(&["b:1", "all:1", "d:1"]).is_empty(), "another one leads to C");
        assert_eq!(configure(&["all:1"]), ["B"]);
    }

    #[test]
    fn servers_are_counted_once_whatever_names_them() {
        let mut m = mesh("A", &["a:1", "b:1", "c:1", "all:1"]);
        assert_eq!(m.named(|_| true), 5);
        for (text, id) in [("a:1", "A"), ("b:1", "B"), ("all:1", "B")] {
            m.reached(&Goal::Route(text.into()), id, 0);
        }
        assert_eq!(m.named(|_| true), 3);
        assert_eq!(m.named(|id| id != "B"), 2);
    }

    #[test]
    fn a_route_to_oneself_is_seldom_looked_at() {
        let mut m = mesh("A", &["x:1"]);
        let dial = m.due(0).unwrap();
        m.reached(&dial.goal, "A", 0);
        assert_eq!(m.next(), Some(LONG_PAUSE));
    }

    #[test]
    fn pauses_grow_if_they_may() {
        let mut m = mesh("A", &["x:1"]);
        m.rules.backoff = true;
        let mut now = 0;
        let pauses: Vec<i64> = (0..8)
            .map(|_| {
                let goal = m.due(now).unwrap().goal;
                m.failed(&goal, now, 0);
                let pause = m.next().unwrap() - now;
                now += pause;
                pause / SECOND
            })
            .collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 30, 30, 30]);
    }

    #[test]
    fn of_two_connections_both_sides_keep_the_same() {
        // A dialed one, B the other; each side sees them end up in either order.
        for a_sees_own_first in [true, false] {
            for b_sees_own_first in [true, false] {
                let kept = |me: &str, other: &str, own_first: bool| {
                    let mut m = mesh(me, &[]);
                    m.joined(about(other), "h", own_first);
                    match m.judge(other, !own_first) {
                        Verdict::Close => own_first,
                        _ => !own_first,
                    }
                };
                assert!(kept("A", "B", a_sees_own_first), "A keeps the one it made");
                assert!(!kept("B", "A", b_sees_own_first), "so does B");
            }
        }
    }

    #[test]
    fn clients_are_not_sent_to_who_goes() {
        let mut m = mesh("A", &[]);
        let urls = |ldm| About { connect_urls: vec!["h:4222".into()], ldm, ..about("B") };
        m.joined(urls(false), "::1", false);
        assert_eq!(m.client_urls(false), ["h:4222"]);
        assert_eq!(m.connected()[0].route, "[::1]:6222");
        assert!(m.heard(Peers { about: urls(true), connected: vec![] }, "::1", 0));
        assert!(m.client_urls(false).is_empty());
    }
}
