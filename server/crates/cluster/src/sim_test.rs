//! Whole clusters in one thread, from one seed: connections that delay, break and stay half
//! open, servers that stop and come back, clients that come and go. The bytes on the wires,
//! and all that is decided about them, are the real ones.
//!
//! At any time nobody gets a message twice. Once the network is healed, every server is
//! connected to every other, and a message published anywhere reaches each subscription,
//! or one member of each queue group, exactly once.

use crate::frame::{self, Frame, Kind, Next, Phase};
use crate::hello::{About, ClusterName, Connect, Gust, Info, PROTOCOLS};
use crate::mesh::{Dial, Goal, Mesh, Peers, Rules, Verdict};
use crate::msg::Msg;
use crate::plan::{self, Receivers};
use crate::told::{Heard, Place, Told};
use gust_interest::{Announced, MatchResult, Sublist};
use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};

const MS: i64 = 1_000_000;
const SUBJECTS: [&str; 4] = ["a.b", "a.*", "a.>", "c"];
const QUEUES: [&str; 3] = ["", "", "q"];

struct Rng(Cell<u64>);

impl Rng {
    fn next(&self) -> u64 {
        let mut x = self.0.get();
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        self.0.set(x);
        x.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    fn below(&self, n: usize) -> usize {
        (self.next() >> 33) as usize % n
    }
}

/// Where a subscription leads.
#[derive(Debug, Clone, Copy)]
enum To {
    Client(u64),
    Wire(u64),
}

struct Node {
    about: About,
    up: bool,
    mesh: Mesh,
    interest: Sublist<To>,
    told: Told<u64>,
    subs: BTreeMap<u64, (&'static str, &'static str)>,
    /// Connections that count, with what was heard on them.
    peers: BTreeMap<u64, (String, Heard)>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Stage {
    Greeting,
    Waiting,
    Up,
    Closed,
}

/// A connection; end 0 dialed.
struct Wire {
    ends: [usize; 2],
    goal: Goal,
    stage: [Stage; 2],
    /// To each end: when it arrives, and what. Nothing is the end.
    way: [VecDeque<(i64, Option<Vec<u8>>)>; 2],
}

struct World {
    now: i64,
    rng: Rng,
    nodes: Vec<Node>,
    wires: BTreeMap<u64, Wire>,
    count: u64,
    /// How often each subscription got each message.
    got: BTreeMap<(u64, u64), u32>,
}

fn node(at: usize, life: u64, of: usize) -> Node {
    // Ids have no order that follows the names.
    let id = format!("{}{at}-{life}", (life * 7 + at as u64 * 3) % 10);
    let mut mesh = Mesh::new(&id, Rules::default());
    // Everybody names the first server and itself.
    let routes = [0, at].map(|to| (format!("n{to}"), format!("n{to}:1")));
    mesh.configure(Rules::default(), &routes);
    let gust = Some(Gust { proto: PROTOCOLS, ..Gust::default() });
    let cluster = ClusterName { name: "C".into(), dynamic: false };
    let (server_name, route) = (format!("s{at}"), format!("n{at}:1"));
    let about = About { server_id: id, server_name, cluster, route, gust, ..About::default() };
    let (interest, told) = (Sublist::new(of as u64), Told::default());
    let (subs, peers) = (BTreeMap::new(), BTreeMap::new());
    Node { about, up: true, mesh, interest, told, subs, peers }
}

impl World {
    fn new(seed: u64, servers: usize) -> Self {
        let rng = Rng(Cell::new(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1));
        let nodes = (0..servers).map(|at| node(at, 0, servers)).collect();
        World { now: 0, rng, nodes, wires: BTreeMap::new(), count: 0, got: BTreeMap::new() }
    }

    fn fresh(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    /// Sends from one end of a connection, after all that was sent before.
    fn send(&mut self, wire: u64, from: usize, what: Option<Vec<u8>>) {
        let at = self.now + (self.rng.below(20) as i64 + 1) * MS;
        let Some(wire) = self.wires.get_mut(&wire) else { return };
        let way = &mut wire.way[1 - from];
        let at = way.back().map_or(at, |(last, _)| at.max(*last));
        way.push_back((at, what));
    }

    fn dial(&mut self, at: usize, dial: Dial) {
        let to: usize = dial.address[1..].split(':').next().unwrap().parse().unwrap();
        if !self.nodes[to].up {
            let spread = self.rng.next();
            return self.nodes[at].mesh.failed(&dial.goal, self.now, spread);
        }
        let id = self.fresh();
        let (stage, way) = ([Stage::Greeting; 2], Default::default());
        self.wires.insert(id, Wire { ends: [at, to], goal: dial.goal, stage, way });
        let info = Info { about: self.nodes[to].about.clone(), ..Info::default() };
        self.send(id, 1, Some(info.line()));
    }

    fn receive(&mut self, wire: u64, end: usize, what: Option<Vec<u8>>) {
        let w = &self.wires[&wire];
        let (at, stage) = (w.ends[end], w.stage[end]);
        match (what, stage) {
            (_, Stage::Closed) => {}
            (None, _) => self.close(wire, end),
            (Some(frame), Stage::Up) => self.frame(wire, end, at, &frame),
            (Some(line), _) if end == 0 => self.answered(wire, at, stage, &line),
            (Some(line), _) => self.asked(wire, at, &line),
        }
    }

    /// The dialer got a line.
    fn answered(&mut self, wire: u64, at: usize, stage: Stage, line: &[u8]) {
        let goal = self.wires[&wire].goal.clone();
        let node = &mut self.nodes[at];
        let info = Info::read(line.strip_suffix(b"\r\n").unwrap(), &node.about);
        let Ok(info) = info else { return self.close(wire, 0) };
        let id = &info.about.server_id;
        if stage == Stage::Greeting {
            if node.about.fits(&info.about).is_err() || node.mesh.is_connected(id) {
                node.mesh.reached(&goal, id, self.now);
                self.wires.get_mut(&wire).unwrap().stage[0] = Stage::Closed;
                return self.close(wire, 0);
            }
            let connect = Connect { about: node.about.clone(), ..Connect::default() };
            self.wires.get_mut(&wire).unwrap().stage[0] = Stage::Waiting;
            return self.send(wire, 0, Some(connect.line()));
        }
        node.mesh.reached(&goal, id, self.now);
        if self.admit(wire, 0, at, &info.about) {
            self.join(wire, 0, at, info.about);
        }
    }

    /// The acceptor got a line.
    fn asked(&mut self, wire: u64, at: usize, line: &[u8]) {
        let about = self.nodes[at].about.clone();
        let connect = Connect::read(line.strip_suffix(b"\r\n").unwrap(), &about).unwrap();
        about.fits(&connect.about).unwrap();
        if !self.admit(wire, 1, at, &connect.about) {
            return;
        }
        self.send(wire, 1, Some(Info { about, ..Info::default() }.line()));
        self.join(wire, 1, at, connect.about);
    }

    fn admit(&mut self, wire: u64, end: usize, at: usize, peer: &About) -> bool {
        let node = &self.nodes[at];
        match node.mesh.judge(&peer.server_id, end == 0) {
            Verdict::Keep => true,
            Verdict::Close => {
                self.close(wire, end);
                false
            }
            Verdict::Replace => {
                let old = node.peers.iter().find(|(_, (id, _))| *id == peer.server_id);
                let old = *old.unwrap().0;
                let end = self.wires[&old].ends.iter().position(|e| *e == at).unwrap();
                self.close(old, end);
                true
            }
        }
    }

    fn join(&mut self, wire: u64, end: usize, at: usize, peer: About) {
        self.wires.get_mut(&wire).unwrap().stage[end] = Stage::Up;
        let node = &mut self.nodes[at];
        node.peers.insert(wire, (peer.server_id.clone(), Heard::new(wire)));
        node.mesh.joined(peer, "", end == 0);
        node.told.join(wire, wire);
        let mut place = Place::default();
        loop {
            let mut out = Vec::new();
            let some = self.nodes[at].told.some(&mut place, 2);
            frame::put_interest(&mut out, 1, Phase::Change, &some);
            self.send(wire, end, Some(out));
            if place.is_end() {
                break;
            }
        }
        self.tell_peers(at);
    }

    fn tell_peers(&mut self, at: usize) {
        let node = &self.nodes[at];
        let peers = Peers { about: node.about.clone(), connected: node.mesh.connected() };
        for wire in node.peers.keys().copied().collect::<Vec<_>>() {
            let mut out = Vec::new();
            frame::put_json(&mut out, Kind::Peers, &peers);
            self.send_from(wire, at, out);
        }
    }

    fn send_from(&mut self, wire: u64, at: usize, out: Vec<u8>) {
        let end = self.wires[&wire].ends.iter().position(|e| *e == at).unwrap();
        self.send(wire, end, Some(out));
    }

    /// One end closes, or sees that the other did.
    fn close(&mut self, wire: u64, end: usize) {
        let w = self.wires.get_mut(&wire).unwrap();
        let (at, stage) = (w.ends[end], w.stage[end]);
        w.stage[end] = Stage::Closed;
        let goal = w.goal.clone();
        self.send(wire, end, None);
        let spread = self.rng.next();
        let node = &mut self.nodes[at];
        if end == 0 && matches!(stage, Stage::Greeting | Stage::Waiting) {
            node.mesh.failed(&goal, self.now, spread);
        }
        let Some((id, mut heard)) = node.peers.remove(&wire) else { return };
        node.told.leave(wire);
        node.mesh.left(&id, self.now);
        for one in heard.forget().pieces(3).flatten() {
            node.interest.announce(wire, &one, &To::Wire(wire));
        }
        self.tell_peers(at);
    }

    fn frame(&mut self, wire: u64, end: usize, at: usize, bytes: &[u8]) {
        let Ok(Next::Frame(Some(frame), _)) = frame::next(bytes, 1 << 20) else {
            panic!("{bytes:?}")
        };
        let mut room = Vec::new();
        let body = Frame::body(&frame, &mut room).unwrap();
        let node = &mut self.nodes[at];
        match frame.kind {
            Kind::Interest => {
                let heard = &mut node.peers.get_mut(&wire).unwrap().1;
                for one in frame::Interest::read(body).unwrap().entries() {
                    heard.note(&one);
                    node.interest.announce(wire, &one, &To::Wire(wire));
                }
            }
            Kind::Peers => {
                node.mesh.heard(frame::read_json(body).unwrap(), "", self.now);
            }
            Kind::Msg => {
                let (msg, queues) = Msg::read(body).unwrap();
                let number = u64::from_le_bytes(msg.payload.try_into().unwrap());
                let mut found = MatchResult::default();
                node.interest.matches(msg.to, &mut found);
                let mut to = Way { world: self, at, number };
                if msg.plain {
                    found.plain.iter().for_each(|sub| {
                        to.here(sub);
                    });
                }
                for queue in queues {
                    plan::serve_queue(&found, queue, number, &mut to);
                }
            }
            _ => panic!("{frame:?} at end {end}"),
        }
    }

    fn subscribe(&mut self, at: usize) {
        let (subject, queue) = (SUBJECTS[self.rng.below(4)], QUEUES[self.rng.below(3)]);
        let id = self.fresh();
        self.nodes[at].subs.insert(id, (subject, queue));
        self.nodes[at].interest.insert(subject.as_bytes(), queue.as_bytes(), id, To::Client(id));
        self.changed(at, subject, queue, 1);
    }

    fn unsubscribe(&mut self, at: usize) {
        let Some((id, (subject, queue))) = self.nodes[at].subs.pop_first() else { return };
        self.nodes[at].interest.remove(subject.as_bytes(), queue.as_bytes(), id);
        self.changed(at, subject, queue, -1);
    }

    fn changed(&mut self, at: usize, subject: &str, queue: &str, by: i64) {
        let told = &mut self.nodes[at].told;
        let (subject, queue) = (subject.as_bytes(), queue.as_bytes());
        let Some(weight) = told.count(subject, queue, by) else { return };
        let mut out = Vec::new();
        frame::put_interest(&mut out, 1, Phase::Change, &[Announced { subject, queue, weight }]);
        for wire in told.listeners().copied().collect::<Vec<_>>() {
            self.send_from(wire, at, out.clone());
        }
    }

    fn publish(&mut self, at: usize) -> u64 {
        let number = self.fresh();
        let mut found = MatchResult::default();
        self.nodes[at].interest.matches(b"a.b", &mut found);
        let random = self.rng.next();
        plan::deliver(&found, b"", || random, &mut Way { world: self, at, number });
        number
    }

    /// The process ends, and with it all it knew; connections notice sooner or later.
    fn kill(&mut self, at: usize) {
        let mine = self.wires.iter().filter(|(_, w)| w.ends.contains(&at)).map(|(id, _)| *id);
        for id in mine.collect::<Vec<_>>() {
            self.reset(id);
            let wire = self.wires.get_mut(&id).unwrap();
            for end in [0, 1] {
                if wire.ends[end] == at {
                    wire.stage[end] = Stage::Closed;
                }
            }
        }
        let life = self.fresh();
        self.nodes[at] = Node { up: false, ..node(at, life, 9) };
    }

    /// Loses what is under way; the ends notice at different times.
    fn reset(&mut self, wire: u64) {
        for end in [0, 1] {
            let at = self.now + self.rng.below(2000) as i64 * MS;
            self.wires.get_mut(&wire).unwrap().way[end] = VecDeque::from([(at, None)]);
        }
    }

    /// Lets everything happen that does so until `end`.
    fn run(&mut self, end: i64) {
        loop {
            let arrives = |(id, w): (&u64, &Wire)| {
                (0..2).filter_map(|e| Some((w.way[e].front()?.0, *id, e))).min()
            };
            let arrival = self.wires.iter().filter_map(arrives).min();
            let up = self.nodes.iter().enumerate().filter(|(_, n)| n.up);
            let dial = up.filter_map(|(at, n)| Some((n.mesh.next()?, at))).min();
            let next = arrival.map(|a| a.0).into_iter().chain(dial.map(|d| d.0)).min();
            let Some(next) = next.filter(|next| *next <= end) else { break };
            self.now = self.now.max(next);
            match (arrival, dial) {
                (Some((t, wire, e)), _) if t == next => {
                    let (_, what) = self.wires.get_mut(&wire).unwrap().way[e].pop_front().unwrap();
                    self.receive(wire, e, what);
                }
                (_, Some((_, at))) => {
                    let dial = self.nodes[at].mesh.due(self.now).unwrap();
                    self.dial(at, dial);
                }
                _ => unreachable!("one of them was next"),
            }
            self.wires.retain(|_, w| w.stage != [Stage::Closed; 2]);
        }
        self.now = end;
    }
}

/// Takes one message to where it belongs.
struct Way<'a> {
    world: &'a mut World,
    at: usize,
    number: u64,
}

impl Receivers<To> for Way<'_> {
    fn here(&mut self, to: &To) -> bool {
        let To::Client(sub) = to else { panic!("a server among the clients") };
        *self.world.got.entry((self.number, *sub)).or_default() += 1;
        true
    }

    fn reaches(&mut self, to: &To) -> bool {
        matches!(to, To::Wire(wire) if self.world.nodes[self.at].peers.contains_key(wire))
    }

    fn there<'q>(&mut self, to: &To, plain: bool, queues: impl Iterator<Item = &'q [u8]> + Clone) {
        let To::Wire(wire) = to else { panic!("a client among the servers") };
        let payload = self.number.to_le_bytes();
        let msg = Msg {
            account: 1,
            plain,
            is_request: true,
            schedules_elsewhere: false,
            is_nats: false,
            gated: <_>::default(),
            leaf: b"",
            to: b"a.b",
            subject: b"a.b",
            reply: b"",
            headers: b"",
            payload: &payload,
        };
        let mut out = Vec::new();
        msg.put_head(&mut out, queues);
        out.extend_from_slice(&payload);
        self.world.send_from(*wire, self.at, out);
    }
}

/// Runs a seed, and returns a digest of all that happened.
fn live(seed: u64) -> (u64, usize) {
    let servers = 3 + seed as usize % 3;
    let mut w = World::new(seed, servers);
    for _ in 0..150 {
        let at = w.rng.below(servers);
        let pause = w.rng.below(100) as i64 * MS;
        match w.rng.below(20) {
            _ if !w.nodes[at].up => w.nodes[at].up = true,
            0 => w.kill(at),
            1 | 2 => {
                let any = w.rng.below(w.wires.len().max(1));
                if let Some(wire) = w.wires.keys().nth(any).copied() {
                    w.reset(wire);
                }
            }
            3..=8 => w.subscribe(at),
            9..=12 => w.unsubscribe(at),
            _ => {
                w.publish(at);
            }
        }
        w.run(w.now + pause);
        assert!(w.got.values().all(|n| *n == 1), "seed {seed}: a message came twice");
    }
    w.nodes.iter_mut().for_each(|n| n.up = true);
    w.run(w.now + 20_000 * MS);
    let wires: Vec<_> =
        w.nodes.iter().map(|n| n.peers.keys().copied().collect::<Vec<_>>()).collect();
    w.run(w.now + 20_000 * MS);
    let after = w.nodes.iter().map(|n| n.peers.keys().copied().collect::<Vec<_>>());
    assert!(after.eq(wires), "seed {seed}: there is no peace");
    for at in 0..servers {
        assert_eq!(w.nodes[at].peers.len(), servers - 1, "seed {seed}: server {at}");
        let number = w.publish(at);
        w.run(w.now + 1000 * MS);
        let mut groups = 0;
        for (id, (subject, queue)) in w.nodes.iter().flat_map(|n| &n.subs) {
            let got = w.got.get(&(number, *id)).copied().unwrap_or(0);
            let listens = gust_subject::matches(b"a.b", subject.as_bytes());
            match queue.is_empty() {
                true => assert_eq!(got, u32::from(listens), "seed {seed}: {subject} at {at}"),
                false => groups += got,
            }
        }
        let is_member = |(s, q): &(&str, &str)| !q.is_empty() && *s != "c";
        let any = w.nodes.iter().flat_map(|n| n.subs.values()).any(is_member);
        assert_eq!(groups, u32::from(any), "seed {seed}: the queue group, from {at}");
    }
    (w.rng.next(), w.got.len())
}

#[test]
fn a_healed_cluster_delivers_once() {
    for seed in 0..60 {
        let first = live(seed);
        if seed % 50 == 0 {
            assert_eq!(first, live(seed), "seed {seed} does not repeat itself");
        }
    }
}
