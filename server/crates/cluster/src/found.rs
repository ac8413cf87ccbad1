//! How servers become a cluster with one registry: they agree on one value, the id of the
//! cluster and who has the first replicas (Paxos; Lamport, "The Part-Time Parliament").
//!
//! A server asks the others to promise a round, and offers a cluster once a majority did:
//! the one that somebody accepted before, else a new one. When a majority accepted it, it is
//! founded, and everybody is told from then on. Two majorities share a server, so there are
//! never two clusters, and nobody who crashed is waited for.
//!
//! A majority of whom? Of the servers with a store that anybody's routes name, or of those
//! that are connected if these are more. So routes should name all servers when a cluster
//! starts for the first time. If all are there they begin at once, else after two minutes:
//! the missing one may be in a cluster already, and have data.
//!
//! A server with an empty store that hears of a cluster waits to be let in, and founds no other.
//! It forgets that cluster when all servers that anybody names or has met are there with empty
//! stores ([`Founding::doubt`]): it has met the last server of one that was being taken down.
//!
//! Limits: a server is remembered while it is connected, a cluster has at most
//! [`MOST_MEMBERS`] founders.

use crate::frame::{self, Kind};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Most servers that have a first replica of the registry.
pub const MOST_MEMBERS: usize = 5;

const SECOND: i64 = 1_000_000_000;
/// Before the first attempt: this and up to as much again. News of a cluster that was just
/// founded are faster, and so are connections to servers that were started together.
const PAUSE: u64 = SECOND as u64 / 2;
/// Between attempts it doubles so often, for disks that take longer to sync.
const DOUBLINGS: u32 = 5;
/// How long a majority waits for the others.
const PATIENCE: i64 = 120 * SECOND;
/// How long all servers have to be strangers to a cluster before it is forgotten.
const DOUBT: i64 = 3 * SECOND;

/// Who a server's store is: random, made with it.
pub type NodeId = [u8; 16];
/// Which cluster: random, made at its founding.
pub type ClusterId = [u8; 16];
/// An attempt to found a cluster: its number and who makes it. A greater one wins.
pub type Round = (u64, NodeId);

/// A cluster as it was founded.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// Its id.
    pub id: ClusterId,
    /// Those that have the registry's first replicas, 1 and up, in this order.
    pub members: Vec<NodeId>,
}

/// What a server has to do with a founding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Here {
    /// Servers its routes name, itself included, without those that have no store:
    /// [`Mesh::named`](crate::mesh::Mesh::named).
    pub servers: usize,
    /// It has a store. Others take no part, but want to know.
    pub stores: bool,
}

/// Body of [`Kind::Found`], as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "snake_case")]
pub enum Found {
    /// The first word of a server that is in no cluster, and again when this changes.
    Here(Here),
    /// May this round found one?
    Ask {
        /// The round.
        round: Round,
    },
    /// Yes, and no lower one any more.
    Promise {
        /// The round.
        round: Round,
        /// Of how many servers a majority is needed, as far as the sender knows.
        servers: usize,
        /// What the sender accepted last, and in which round.
        accepted: Option<(Round, Cluster)>,
    },
    /// No: a higher one was promised.
    Refuse {
        /// That one.
        round: Round,
    },
    /// This is to be the cluster.
    Offer {
        /// The round that was promised.
        round: Round,
        /// The cluster.
        cluster: Cluster,
    },
    /// The sender has accepted it.
    Accept {
        /// The round.
        round: Round,
        /// As in [`Found::Promise`].
        servers: usize,
    },
    /// There is a cluster. The first word of a server that is in one.
    Founded {
        /// The cluster.
        cluster: Cluster,
    },
}

impl Found {
    /// Appends it as a frame.
    pub fn put(&self, out: &mut Vec<u8>) {
        frame::put_json(out, Kind::Found, self);
    }

    /// Reads the body and checks what it says of a cluster.
    pub fn read(body: &[u8]) -> Option<Self> {
        let found = frame::read_json(body)?;
        let cluster = match &found {
            Found::Promise { accepted, .. } => accepted.as_ref().map(|(_, cluster)| cluster),
            Found::Offer { cluster, .. } | Found::Founded { cluster } => Some(cluster),
            _ => None,
        };
        let is_good = |c: &Cluster| (1..=MOST_MEMBERS).contains(&c.members.len());
        cluster.is_none_or(is_good).then_some(found)
    }
}

/// What has to survive a crash.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Promise {
    /// No lower round is agreed to.
    pub promised: Round,
    /// What was accepted last, and in which round.
    pub accepted: Option<(Round, Cluster)>,
    /// That is the cluster the server is in.
    pub is_founded: bool,
}

impl Promise {
    /// The cluster the server is in.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.accepted.as_ref().filter(|_| self.is_founded).map(|(_, cluster)| cluster)
    }
}

/// What to do, in this order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Make this durable. Nothing behind it may be done before, and nothing at all any more
    /// if that fails. A server without a store has nothing to lose and goes on.
    Keep(Promise),
    /// Send this, if the server is still connected.
    Send {
        /// To whom.
        to: NodeId,
        /// What.
        found: Found,
    },
    /// The server is in this cluster from now on.
    Founded(Cluster),
    /// The server is in one cluster and a peer in another.
    Stranger {
        /// The peer.
        peer: NodeId,
        /// The cluster it is in.
        cluster: Cluster,
    },
}

/// A server's part in the founding. Times are ns.
#[derive(Debug)]
pub struct Founding {
    me: NodeId,
    here: Here,
    kept: Promise,
    /// Connected servers; `None`: nothing was heard yet, or that it is in a cluster.
    peers: BTreeMap<NodeId, Option<Here>>,
    /// Names of the servers it was connected to while it had no replica. `None`: it heard of its
    /// cluster before this start, and does not know from whom.
    met: Option<BTreeSet<String>>,
    attempt: Option<Attempt>,
    /// The highest number of a round that was heard of.
    highest: u64,
    /// Since when all servers are there,
    all: Option<i64>,
    /// and since when a majority is.
    most: Option<i64>,
    /// No attempt before this,
    next: i64,
    /// and this is how long to wait each time.
    pause: i64,
    /// Attempts so far.
    tries: u32,
}

/// A round that this server began. It was promised nothing higher since.
#[derive(Debug)]
struct Attempt {
    /// A majority of so many is needed.
    servers: usize,
    /// The id of a new cluster.
    id: ClusterId,
    /// Who promised,
    promised: BTreeSet<NodeId>,
    /// and what one of them had accepted in the highest round.
    found: Option<(Round, Cluster)>,
    /// What was offered, and who accepted it.
    offer: Option<(Cluster, BTreeSet<NodeId>)>,
}

impl Founding {
    /// Goes on from what was kept; [`Founding::cluster`] says if it is in a cluster already.
    /// `random` spreads the attempts.
    pub fn new(me: NodeId, here: Here, kept: Promise, random: u64) -> Self {
        Self {
            me,
            here,
            met: kept.cluster().is_none().then(BTreeSet::new),
            kept,
            peers: BTreeMap::new(),
            attempt: None,
            highest: 0,
            all: None,
            most: None,
            next: i64::MIN,
            pause: pause(random, 0),
            tries: 0,
        }
    }

    /// The cluster the server is in.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.kept.cluster()
    }

    /// Its own part changed: a reload, or it learned where a route leads.
    pub fn change(&mut self, here: Here, now: i64, out: &mut Vec<Effect>) {
        if here == self.here {
            return;
        }
        self.here = here;
        self.look(now);
        if self.cluster().is_none() {
            self.tell(|_| true, &Found::Here(here), out);
        }
    }

    /// A server is connected.
    pub fn joined(&mut self, peer: NodeId, now: i64, out: &mut Vec<Effect>) {
        self.peers.insert(peer, None);
        self.look(now);
        let found = match self.cluster() {
            Some(cluster) => Found::Founded { cluster: cluster.clone() },
            None => Found::Here(self.here),
        };
        out.push(Effect::Send { to: peer, found });
    }

    /// Says its first word again, as long as it is in no cluster. To be called now and then: a
    /// word gets lost that comes before its sender is noticed, or by a connection that gives way
    /// to another one.
    pub fn repeat(&self, out: &mut Vec<Effect>) {
        if self.cluster().is_none() {
            self.tell(|_| true, &Found::Here(self.here), out);
        }
    }

    /// A server of this name is connected.
    pub fn meet(&mut self, name: &str) {
        if let Some(met) = self.met.as_mut().filter(|_| self.here.stores) {
            met.insert(name.to_owned());
        }
    }

    /// To be called now and then while every route leads to a connected server, with the `names` of
    /// those. One that has only heard of its cluster, and misses nobody who may belong to it, tells
    /// the others that it is in none, and forgets it when all say so.
    pub fn doubt(&mut self, names: &BTreeSet<String>, now: i64, out: &mut Vec<Effect>) {
        let Some(cluster) = self.cluster().filter(|_| self.is_outside()) else { return };
        let are_back = self.met.as_ref().is_some_and(|met| met.is_subset(names));
        if !are_back || self.peers.len() + 1 < cluster.members.len() {
            return;
        }
        let is_empty = |(peer, here): (&NodeId, &Option<Here>)| {
            here.is_some_and(|here| here.stores) && !cluster.members.contains(peer)
        };
        if self.peers.iter().all(is_empty) && self.all.is_some_and(|since| now - since >= DOUBT) {
            (self.kept.accepted, self.kept.is_founded) = (None, false);
            // Those that have not forgotten yet would remind it.
            self.next = now.saturating_add(self.pause);
            out.push(Effect::Keep(self.kept.clone()));
        }
        self.tell(|_| true, &Found::Here(self.here), out);
    }

    /// Whether it knows of a cluster and has no replica of its registry.
    fn is_outside(&self) -> bool {
        self.here.stores && self.cluster().is_some_and(|c| !c.members.contains(&self.me))
    }

    /// A peer is in no cluster and says `here`, or with `None` it is in one.
    fn note(&mut self, from: &NodeId, here: Option<Here>, now: i64) {
        if let Some(peer) = self.peers.get_mut(from) {
            *peer = here;
            self.look(now);
        }
    }

    /// A server is no longer connected.
    pub fn left(&mut self, peer: &NodeId, now: i64) {
        self.peers.remove(peer);
        self.look(now);
    }

    /// When to call [`Founding::tick`].
    pub fn due(&self) -> Option<i64> {
        if self.cluster().is_some() || !self.here.stores {
            return None;
        }
        // Where a founding was begun, somebody has waited already.
        let patience = if self.kept.promised.0 > 0 { self.pause } else { PATIENCE };
        let all = self.all.map(|since| since.saturating_add(self.pause));
        let most = self.most.map(|since| since.saturating_add(patience));
        Some(all.into_iter().chain(most).min()?.max(self.next))
    }

    /// Begins a round if it is time. `random` becomes the id of the cluster if it is new.
    pub fn tick(&mut self, now: i64, random: ClusterId, out: &mut Vec<Effect>) {
        if self.due().is_none_or(|due| due > now) {
            return;
        }
        let [a, b, c, d, e, f, g, h, ..] = random;
        self.pause = pause(u64::from_le_bytes([a, b, c, d, e, f, g, h]), self.tries);
        self.tries = self.tries.saturating_add(1);
        self.next = now.saturating_add(self.pause);
        let round = (self.kept.promised.0.max(self.highest).saturating_add(1), self.me);
        self.kept.promised = round;
        out.push(Effect::Keep(self.kept.clone()));
        self.attempt = Some(Attempt {
            servers: 0,
            id: random,
            promised: BTreeSet::new(),
            found: None,
            offer: None,
        });
        self.tell(|here| here.stores, &Found::Ask { round }, out);
        self.promised(self.me, self.servers(), self.kept.accepted.clone(), out);
    }

    /// A connected server said something.
    pub fn heard(&mut self, from: NodeId, found: Found, now: i64, out: &mut Vec<Effect>) {
        let is_in = self.cluster().is_some();
        if matches!(found, Found::Founded { .. }) {
            self.note(&from, None, now);
        }
        match found {
            Found::Here(here) if !is_in || self.is_outside() => self.note(&from, Some(here), now),
            Found::Here(_) | Found::Ask { .. } | Found::Offer { .. } if is_in => {
                let cluster = self.cluster().cloned().unwrap_or_default();
                out.push(Effect::Send { to: from, found: Found::Founded { cluster } });
            }
            Found::Founded { cluster } => match self.cluster() {
                Some(ours) if ours.id == cluster.id => {}
                Some(_) => out.push(Effect::Stranger { peer: from, cluster }),
                None => self.founded(cluster, out),
            },
            _ if is_in || !self.here.stores => {}
            Found::Ask { round } | Found::Offer { round, .. } if round < self.kept.promised => {
                let found = Found::Refuse { round: self.kept.promised };
                out.push(Effect::Send { to: from, found });
            }
            Found::Ask { round } => {
                self.give_way(round, now);
                out.push(Effect::Keep(self.kept.clone()));
                let (servers, accepted) = (self.servers(), self.kept.accepted.clone());
                let found = Found::Promise { round, servers, accepted };
                out.push(Effect::Send { to: from, found });
            }
            Found::Offer { round, cluster } => {
                self.give_way(round, now);
                self.kept.accepted = Some((round, cluster));
                out.push(Effect::Keep(self.kept.clone()));
                let found = Found::Accept { round, servers: self.servers() };
                out.push(Effect::Send { to: from, found });
            }
            Found::Refuse { round } => self.highest = self.highest.max(round.0),
            Found::Promise { round, servers, accepted } if round == self.kept.promised => {
                self.promised(from, servers, accepted, out);
            }
            Found::Accept { round, servers } if round == self.kept.promised => {
                self.accepted(from, servers, out);
            }
            // Of a round that was given up.
            Found::Here(_) | Found::Promise { .. } | Found::Accept { .. } => {}
        }
    }

    /// Promises a round of another server, and leaves it time to succeed.
    fn give_way(&mut self, round: Round, now: i64) {
        self.kept.promised = round;
        self.attempt = None;
        self.next = now.saturating_add(self.pause);
    }

    /// The round of this server was promised. With a majority it offers a cluster.
    fn promised(
        &mut self,
        by: NodeId,
        servers: usize,
        accepted: Option<(Round, Cluster)>,
        out: &mut Vec<Effect>,
    ) {
        let known = self.servers();
        let Some(attempt) = self.attempt.as_mut().filter(|a| a.offer.is_none()) else { return };
        attempt.servers = attempt.servers.max(servers).max(known);
        attempt.promised.insert(by);
        if accepted.as_ref().map(|a| a.0) > attempt.found.as_ref().map(|f| f.0) {
            attempt.found = accepted;
        }
        if attempt.promised.len() < majority(attempt.servers) {
            return;
        }
        let cluster = match attempt.found.take() {
            Some((_, cluster)) => cluster,
            None => {
                // Who did not promise yet will hardly be slower to hear of the founding.
                let others = self.peers.iter().filter(|(_, here)| here.is_some_and(|h| h.stores));
                let others = others.map(|(id, _)| id).filter(|id| !attempt.promised.contains(*id));
                let mut members: Vec<_> = attempt.promised.iter().chain(others).copied().collect();
                // Of four, two would have to fail for the registry to stop, as of three.
                members.truncate(if members.len() == 4 { 3 } else { MOST_MEMBERS });
                Cluster { id: attempt.id, members }
            }
        };
        attempt.offer = Some((cluster.clone(), BTreeSet::new()));
        let round = self.kept.promised;
        self.kept.accepted = Some((round, cluster.clone()));
        out.push(Effect::Keep(self.kept.clone()));
        self.tell(|here| here.stores, &Found::Offer { round, cluster }, out);
        self.accepted(self.me, known, out);
    }

    /// What this server offered was accepted. With a majority it is founded.
    fn accepted(&mut self, by: NodeId, servers: usize, out: &mut Vec<Effect>) {
        let known = self.servers();
        let Some(attempt) = &mut self.attempt else { return };
        let Some((cluster, accepted)) = &mut attempt.offer else { return };
        attempt.servers = attempt.servers.max(servers).max(known);
        accepted.insert(by);
        if accepted.len() >= majority(attempt.servers) {
            let cluster = cluster.clone();
            self.founded(cluster, out);
        }
    }

    fn founded(&mut self, cluster: Cluster, out: &mut Vec<Effect>) {
        self.attempt = None;
        self.kept.accepted = Some((self.kept.promised, cluster.clone()));
        self.kept.is_founded = true;
        out.push(Effect::Keep(self.kept.clone()));
        out.push(Effect::Founded(cluster.clone()));
        self.tell(|_| true, &Found::Founded { cluster }, out);
    }

    /// Says something to those that are `for_whom`, or have not said yet.
    fn tell(&self, for_whom: impl Fn(&Here) -> bool, found: &Found, out: &mut Vec<Effect>) {
        let peers = self.peers.iter().filter(|(_, here)| here.as_ref().is_none_or(&for_whom));
        out.extend(peers.map(|(to, _)| Effect::Send { to: *to, found: found.clone() }));
    }

    /// Servers of which a majority has to agree.
    fn servers(&self) -> usize {
        let known = || self.peers.values().flatten();
        let named = known().map(|here| here.servers).max().unwrap_or(0).max(self.here.servers);
        let lacking = known().filter(|here| !here.stores).count();
        let connected = self.peers.len() - lacking + usize::from(self.here.stores);
        // Who sees nobody else waits for a second one, unless those there are have no store.
        named.max(connected).max(if lacking > 0 { 1 } else { 2 })
    }

    /// Notes since when there are enough servers.
    fn look(&mut self, now: i64) {
        let ready = 1 + self.peers.values().flatten().filter(|here| here.stores).count();
        let servers = self.servers();
        let since = |enough: bool, since: Option<i64>| enough.then(|| since.unwrap_or(now));
        self.all = since(ready >= servers.max(2), self.all);
        self.most = since(ready >= majority(servers), self.most);
    }
}

fn majority(servers: usize) -> usize {
    servers / 2 + 1
}

fn pause(random: u64, tries: u32) -> i64 {
    ((PAUSE + random % PAUSE) << tries.min(DOUBLINGS)) as i64
}

/// Body of [`Kind::Join`], as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "snake_case")]
pub enum Join {
    /// A server started and wants to be in the cluster, again or for the first time.
    Ask(Node),
    /// It is.
    Welcome {
        /// The cluster.
        cluster: ClusterId,
        /// What all its servers understand.
        level: u32,
        /// The server's replica of the registry.
        replica: u64,
    },
    /// It cannot be.
    Refuse {
        /// The reason and the remedy.
        why: String,
        /// The kind of reason.
        kind: crate::doctor::Fault,
        /// The store that is meant.
        node: NodeId,
    },
}

/// A server as the registry knows it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    /// Its id.
    pub node: NodeId,
    /// How often it started.
    pub boots: u64,
    /// Its name.
    pub name: String,
    /// Where others reach its route port, `host:port`.
    pub addresses: Vec<String>,
    /// What streams can ask for.
    pub tags: Vec<String>,
    /// The highest level it understands.
    pub level: u32,
    /// Bytes it has for streams in memory,
    pub max_memory: u64,
    /// and in files.
    pub max_file: u64,
    /// Clusters it was in before.
    pub former: Vec<ClusterId>,
    /// Its replica of the registry, if that is whole; or 0.
    pub replica: u64,
    /// The cluster it is in. Another one has nothing for it.
    pub cluster: ClusterId,
}

#[cfg(test)]
#[path = "found_test.rs"]
mod tests;
