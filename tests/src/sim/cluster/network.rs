//! Connections between nodes, as TCP has them: each keeps its order and loses nothing until it
//! breaks, several between two nodes overtake each other, and each side finds out by itself
//! that the other is gone.

use super::{Cluster, MS, NODES, Step};
use crate::sim::invariant::{Verdict, bounded};
use crate::sim::rng::Rng;
use crate::sim::shell::{Line, Shell};
use gust_jetstream::registry::count_of;
use gust_node::Servers;
use gust_node::assets::META_GROUP;
use gust_raft::eraftpb::MessageType;
use std::collections::{BTreeMap, VecDeque};

/// Connections between two nodes: control, the registry's log, and two for streams.
pub(super) const CHANNELS: usize = 4;
/// Time that a byte takes, ns: 80 Mbit/s.
const BYTE: i64 = 100;
/// A peer that answers no ping for so long counts as down.
const SILENT: i64 = 2000 * MS;
/// What could not be delivered is sent again after so long.
const RETRANSMIT: i64 = 200 * MS;

/// From, to, channel.
pub(super) type Way = (usize, usize, usize);

/// One direction between two nodes.
#[derive(Default, Clone, Copy)]
pub(super) struct Link {
    /// Faults that let nothing through.
    pub blocks: u32,
    /// The connections exist.
    is_open: bool,
    /// The sender believes so, and knows the other by this replica of the registry.
    peer: Option<u64>,
    /// It has lost them since it told its engines last.
    was_lost: bool,
    /// When the sender's last ping was answered.
    heard: i64,
}

/// See the module documentation.
pub(super) struct Network {
    rng: Rng,
    pub links: [[Link; NODES]; NODES],
    /// Extra delay by receiver and channel, ns.
    pub delays: [[i64; CHANNELS]; NODES],
    /// What is under way, with the time it arrives. Each has one [`Step::Arrive`] scheduled.
    queues: BTreeMap<Way, VecDeque<(i64, Line)>>,
    /// Most time that a message takes without faults, ns.
    latency: u64,
    /// A silent peer is given up after so long.
    patience: i64,
    /// Messages so far, heartbeats left out.
    pub sent: u64,
}

impl Network {
    pub fn new(mut rng: Rng) -> Self {
        Network {
            links: Default::default(),
            delays: Default::default(),
            queues: BTreeMap::new(),
            latency: *rng.pick(&[1, 5, 30]) * MS as u64,
            patience: *rng.pick(&[1000, 4000, 20_000]) * MS,
            sent: 0,
            rng,
        }
    }

    /// Breaks the connections of two nodes. With `is_told` they notice at once.
    pub fn reset(&mut self, a: usize, b: usize, is_told: bool) {
        for (from, to) in [(a, b), (b, a)] {
            let link = &mut self.links[from][to];
            link.is_open = false;
            if is_told && link.blocks == 0 {
                link.heard = 0;
            }
            let ways = (from, to, 0)..(from, to, CHANNELS);
            self.queues.range_mut(ways).for_each(|(_, queue)| queue.clear());
        }
    }

    /// The process of a node has ended.
    pub fn close(&mut self, at: usize, is_told: bool) {
        for other in 0..NODES {
            self.reset(at, other, is_told);
            self.links[at][other].peer = None;
        }
    }

    /// The node that `from` reaches under a replica of the registry.
    pub fn find(&self, from: usize, replica: u64) -> Option<usize> {
        self.links[from].iter().position(|link| replica > 0 && link.peer == Some(replica))
    }
}

/// The channel of a line, and its bytes.
fn shape(line: &Line) -> (usize, usize) {
    match line {
        Line::Raft(group, m) if gust_raft::codec::is_of_log(m) => {
            let channel = if *group == META_GROUP { 1 } else { 2 + count_of(*group) as usize % 2 };
            (channel, m.entries.iter().map(|e| e.data.len()).sum())
        }
        Line::Files(frame) => (2, frame.len()),
        _ => (0, 0),
    }
}

fn is_heartbeat(line: &Line) -> bool {
    // The first is the report that goes with an answer.
    let beats =
        [MessageType::MsgSnapStatus, MessageType::MsgHeartbeat, MessageType::MsgHeartbeatResponse];
    matches!(line, Line::Raft(_, m) if beats.contains(&m.msg_type()))
}

impl Cluster {
    pub(super) fn send(&mut self, from: usize, to: usize, line: Line) {
        let net = &mut self.network;
        if !net.links[from][to].is_open {
            return;
        }
        net.sent += u64::from(!is_heartbeat(&line));
        let (channel, bytes) = shape(&line);
        let way = (from, to, channel);
        let delay = net.delays[to][channel] + net.rng.below(net.latency) as i64;
        let is_idle = !net.queues.contains_key(&way);
        let queue = net.queues.entry(way).or_default();
        let free = queue.back().map_or(0, |(at, _)| *at);
        let at = free.max(self.now + delay) + BYTE * (bytes as i64 + 100);
        queue.push_back((at, line));
        if is_idle {
            self.schedule(at - self.now, Step::Arrive(way));
        }
    }

    pub(super) fn arrive(&mut self, way: Way) -> Verdict {
        let (from, to, _) = way;
        let is_stuck = self.network.links[from][to].blocks > 0 || !self.nodes[to].runs();
        while let Some(queue) = self.network.queues.get_mut(&way) {
            bounded::under_way(from, to, queue.len())?;
            match queue.pop_front() {
                None => drop(self.network.queues.remove(&way)),
                Some((at, line)) if is_stuck || at > self.now => {
                    queue.push_front((at, line));
                    let delay = if is_stuck { RETRANSMIT } else { at - self.now };
                    self.schedule(delay, Step::Arrive(way));
                    break;
                }
                Some((_, Line::Files(frame))) => self.take_files(from, to, &frame)?,
                Some((_, line)) => {
                    let sender = self.nodes[from].replica();
                    self.with(to, |shell| shell.hear(sender, line));
                }
            }
        }
        Ok(())
    }

    /// A node pings its peers, gives up silent ones and dials those it lacks.
    pub(super) fn ping(&mut self, at: usize) {
        for other in (0..NODES).filter(|other| *other != at) {
            let (link, back) = (self.network.links[at][other], self.network.links[other][at]);
            let is_reached = link.blocks + back.blocks == 0 && self.nodes[other].runs();
            if is_reached && link.is_open {
                self.meet(at, other);
            } else if is_reached && link.peer.is_none() {
                self.give_up(other, at);
                self.meet(at, other);
                self.meet(other, at);
            } else if is_reached || self.now > link.heard + self.network.patience {
                self.give_up(at, other);
            }
        }
    }

    fn meet(&mut self, at: usize, other: usize) {
        let peer = Some(self.nodes[other].replica());
        let link = &mut self.network.links[at][other];
        *link = Link { is_open: true, peer, heard: self.now, ..*link };
    }

    fn give_up(&mut self, at: usize, other: usize) {
        if self.network.links[at][other].peer.take().is_some() {
            self.network.links[at][other].was_lost = true;
            self.network.reset(at, other, false);
        }
    }

    /// What a node makes of its pings.
    pub(super) fn servers_seen_by(&mut self, at: usize) -> Servers {
        let Some(shell) = &self.nodes[at].shell else { return Servers::default() };
        let mut servers = Servers { is_leaving: self.nodes[at].is_leaving, ..Servers::default() };
        shell.assets.read(|r| servers.down.extend(r.servers().map(|server| server.replica)));
        servers.down.extend(1..=self.founders as u64);
        servers.down.remove(&shell.assets.replica());
        for (link, other) in self.network.links[at].iter_mut().zip(&self.nodes) {
            let is_up = !std::mem::take(&mut link.was_lost) && self.now < link.heard + SILENT;
            let Some(replica) = link.peer.filter(|_| is_up) else { continue };
            servers.down.remove(&replica);
            if other.is_leaving || other.shell.as_ref().is_some_and(Shell::is_full) {
                servers.unfit.insert(replica);
            }
        }
        servers
    }
}
