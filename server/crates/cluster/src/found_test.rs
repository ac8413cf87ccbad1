//! Servers found a cluster in one thread, from one seed: messages are late or lost, disks
//! slow, servers crash and forget what they had not kept. There are never two clusters, and
//! once a majority can talk, everybody is in one.

use super::*;
use std::collections::VecDeque;

const MS: i64 = 1_000_000;

struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    fn below(&mut self, n: i64) -> i64 {
        (self.next() >> 33) as i64 % n
    }

    fn id(&mut self) -> [u8; 16] {
        (u128::from(self.next()) << 64 | u128::from(self.next())).to_le_bytes()
    }
}

struct Server {
    id: NodeId,
    here: Here,
    /// `None`: it is down.
    part: Option<Founding>,
    /// What is on disk,
    disk: Promise,
    /// and what is on its way there until then.
    keeping: Option<(i64, Promise)>,
    /// What waits for that.
    effects: VecDeque<Effect>,
}

/// A connection between two servers, or none.
#[derive(Default)]
struct Wire {
    /// The smaller number first.
    ends: [usize; 2],
    /// When each end notices that it began or ended.
    notice: [Option<(i64, bool)>; 2],
    /// Whether each end has it.
    has: [bool; 2],
    /// What is sent arrives.
    works: bool,
    /// To each end: when, and what.
    way: [VecDeque<(i64, Vec<u8>)>; 2],
}

struct World {
    now: i64,
    rng: Rng,
    /// Most time a sync takes.
    sync: i64,
    /// Connections break and servers crash, most of all while there is much to say.
    fails: bool,
    servers: Vec<Server>,
    /// One for each pair.
    wires: Vec<Wire>,
    clusters: BTreeSet<ClusterId>,
    strangers: usize,
}

impl World {
    /// Servers that are down, each with the number of servers its routes name, or 0 if it has
    /// no store.
    fn new(seed: u64, named: &[usize]) -> Self {
        let mut rng = Rng(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let mut server = |named: &usize| Server {
            id: rng.id(),
            here: Here { servers: *named, stores: *named > 0 },
            part: None,
            disk: Promise::default(),
            keeping: None,
            effects: VecDeque::new(),
        };
        let servers: Vec<_> = named.iter().map(&mut server).collect();
        let pairs = (0..named.len()).flat_map(|b| (0..b).map(move |a| [a, b]));
        let wires = pairs.map(|ends| Wire { ends, ..Wire::default() }).collect();
        World {
            now: 0,
            rng,
            sync: 20 * MS,
            fails: false,
            wires,
            servers,
            clusters: BTreeSet::new(),
            strangers: 0,
        }
    }

    fn start(&mut self, at: usize) {
        let random = self.rng.next();
        let s = &mut self.servers[at];
        s.part = Some(Founding::new(s.id, s.here, s.disk.clone(), random));
        self.clusters.extend(s.disk.cluster().map(|cluster| cluster.id));
    }

    /// What was being kept may or may not be there afterwards.
    fn crash(&mut self, at: usize) {
        let is_kept = self.rng.below(2) == 0;
        let s = &mut self.servers[at];
        s.part = None;
        s.effects.clear();
        if let Some((_, promise)) = s.keeping.take().filter(|_| is_kept) {
            s.disk = promise;
        }
        for wire in 0..self.wires.len() {
            let w = &mut self.wires[wire];
            if let Some(end) = w.ends.iter().position(|e| *e == at) {
                w.has[end] = false;
                self.cut(wire);
            }
        }
    }

    /// What is under way is lost. Who has the connection notices that sooner or later.
    fn cut(&mut self, wire: usize) {
        let late = [self.rng.below(2000), self.rng.below(2000)];
        let wire = &mut self.wires[wire];
        wire.works = false;
        wire.way = Default::default();
        for end in [0, 1] {
            wire.notice[end] = wire.has[end].then_some((self.now + late[end] * MS, false));
        }
    }

    fn connect(&mut self, wire: usize) {
        let late = [self.rng.below(20), self.rng.below(20)];
        let wire = &mut self.wires[wire];
        let is_up = wire.ends.iter().all(|at| self.servers[*at].part.is_some());
        if is_up && !wire.works && wire.has == [false; 2] && wire.notice == [None; 2] {
            wire.works = true;
            wire.notice = late.map(|ms| Some((self.now + ms * MS, true)));
        }
    }

    /// Does what a server wants, up to what has to wait for its disk.
    fn work(&mut self, at: usize, more: Vec<Effect>) {
        self.servers[at].effects.extend(more);
        while self.servers[at].keeping.is_none()
            && let Some(effect) = self.servers[at].effects.pop_front()
        {
            match effect {
                Effect::Keep(promise) => {
                    let done = self.now + self.rng.below(self.sync);
                    self.servers[at].keeping = Some((done, promise));
                }
                Effect::Send { to, found } => {
                    let to = self.servers.iter().position(|s| s.id == to).unwrap();
                    let end = usize::from(to > at);
                    let arrives = self.now + self.rng.below(20 * MS);
                    let wire = &mut self.wires[between(at, to)];
                    if wire.works && wire.has[1 - end] {
                        let way = &mut wire.way[end];
                        let arrives = way.back().map_or(arrives, |(last, _)| arrives.max(*last));
                        let mut frame = Vec::new();
                        found.put(&mut frame);
                        way.push_back((arrives, frame));
                    }
                }
                Effect::Founded(cluster) => {
                    let s = &self.servers[at];
                    assert!(!s.here.stores || s.disk.cluster() == Some(&cluster));
                    self.clusters.insert(cluster.id);
                }
                Effect::Stranger { .. } => self.strangers += 1,
            }
        }
    }

    /// Lets everything happen that does so until `end`. Whether there is still one cluster.
    fn run(&mut self, end: i64) -> bool {
        while self.clusters.len() < 2 {
            let parts = self.servers.iter().filter_map(|s| s.part.as_ref()?.due());
            let disks = self.servers.iter().filter_map(|s| Some(s.keeping.as_ref()?.0));
            let notices = self.wires.iter().flat_map(|w| w.notice.iter().flatten().map(|n| n.0));
            // Before an end has the connection it cannot read from it.
            let arrives =
                |w: &Wire, end: usize| w.way[end].front().filter(|_| w.has[end]).map(|m| m.0);
            let frames = self.wires.iter().flat_map(|w| [0, 1].map(|end| arrives(w, end)));
            let next = parts.chain(disks).chain(notices).chain(frames.flatten()).min();
            let Some(next) = next.filter(|next| *next <= end) else { break };
            self.now = self.now.max(next);
            self.step();
            if self.fails {
                self.fail();
            }
        }
        self.now = end;
        self.clusters.len() < 2
    }

    fn fail(&mut self) {
        let wire = self.rng.below(self.wires.len() as i64) as usize;
        let at = self.rng.below(self.servers.len() as i64) as usize;
        match self.rng.below(40) {
            0..8 => self.cut(wire),
            8 if self.servers[at].part.is_some() => self.crash(at),
            _ => {}
        }
    }

    /// Does what is due.
    fn step(&mut self) {
        let now = self.now;
        for at in 0..self.servers.len() {
            let s = &mut self.servers[at];
            if let Some((_, promise)) = s.keeping.take_if(|k| k.0 <= now) {
                s.disk = promise;
                self.work(at, Vec::new());
            }
            let random = self.rng.id();
            let mut out = Vec::new();
            if let Some(part) = &mut self.servers[at].part {
                part.tick(now, random, &mut out);
            }
            self.work(at, out);
        }
        for (at, end) in (0..self.wires.len()).flat_map(|at| [(at, 0), (at, 1)]) {
            let wire = &mut self.wires[at];
            let (at, peer) = (wire.ends[end], self.servers[wire.ends[1 - end]].id);
            let part = self.servers[at].part.as_mut();
            let mut out = Vec::new();
            if let Some((_, is_up)) = wire.notice[end].take_if(|n| n.0 <= now) {
                wire.has[end] = is_up;
                match part {
                    Some(part) if is_up => part.joined(peer, now, &mut out),
                    Some(part) => part.left(&peer, now),
                    None => {}
                }
            } else if wire.has[end]
                && let Some((_, frame)) = wire.way[end].pop_front_if(|m| m.0 <= now)
            {
                let found = Found::read(frame::tests::body(&frame, Kind::Found)).unwrap();
                part.unwrap().heard(peer, found, now, &mut out);
            } else {
                continue;
            }
            self.work(at, out);
        }
    }

    /// Connects whatever can be, again and again, until everybody is in a cluster.
    fn heal(&mut self, seconds: i64) {
        let end = self.now + seconds * SECOND;
        while self.now < end && !self.is_all_in() {
            (0..self.wires.len()).for_each(|wire| self.connect(wire));
            self.run(self.now + SECOND);
        }
    }

    /// Whether everybody who is up is in a cluster, and has kept that.
    fn is_all_in(&self) -> bool {
        let is_in = |s: &Server| s.part.as_ref().is_none_or(|part| part.cluster().is_some());
        self.servers.iter().all(|s| is_in(s) && s.keeping.is_none() && s.effects.is_empty())
    }
}

/// Place of the connection between two servers.
fn between(a: usize, b: usize) -> usize {
    let (a, b) = (a.min(b), a.max(b));
    b * (b - 1) / 2 + a
}

/// `count` servers with a store and one without; two more come when there is a cluster.
/// Whether there never were two.
fn founds(seed: u64, count: usize) -> bool {
    let later = 2;
    let mut named = vec![count; count];
    named.extend([count + later; 2]);
    named.push(0);
    let mut w = World::new(seed, &named);
    let others = count..count + later;
    let first: Vec<usize> = (0..named.len()).filter(|at| !others.contains(at)).collect();
    // Some disks are slower than the pause between attempts.
    w.sync = [MS, 20 * MS, 2000 * MS][w.rng.below(3) as usize];
    w.fails = true;
    for _ in 0..w.rng.below(200) {
        for at in first.iter().copied() {
            if w.servers[at].part.is_none() && w.rng.below(4) == 0 {
                w.start(at);
            }
        }
        for wire in 0..w.wires.len() {
            if w.rng.below(4) == 0 {
                w.connect(wire);
            }
        }
        let end = w.now + w.rng.below(1000 * MS);
        if !w.run(end) {
            return false;
        }
        if w.servers[..count].iter().all(|s| s.disk.is_founded) {
            break;
        }
    }
    w.fails = false;
    // A minority may be gone for good.
    let gone = w.rng.below((count as i64 + 1) / 2) as usize;
    for at in first {
        match w.servers[at].part.is_some() {
            true if at < gone => w.crash(at),
            false if at >= gone => w.start(at),
            _ => {}
        }
    }
    w.heal(if gone > 0 { 240 } else { 100 });
    if w.clusters.len() > 1 {
        return false;
    }
    assert!(w.is_all_in() && w.clusters.len() == 1, "seed {seed}, {count} servers, {gone} gone");
    others.for_each(|at| w.start(at));
    (0..gone).for_each(|at| w.start(at));
    w.heal(20);
    assert!(w.is_all_in() && w.strangers == 0, "seed {seed}, {count} servers: late ones");
    w.clusters.len() == 1
}

#[test]
fn one_cluster_is_founded_whatever_fails() {
    for seed in 0..60 {
        for count in [2, 3, 5] {
            assert!(founds(seed, count), "seed {seed}, {count} servers: two clusters");
        }
    }
}

/// Routes may name one server only, if nothing fails while they start.
#[test]
fn servers_that_know_only_the_first_find_each_other() {
    for seed in 0..50 {
        let mut w = World::new(seed, &[1, 2, 2, 2, 2]);
        for at in 0..5 {
            w.start(at);
            if at > 0 {
                w.connect(between(0, at));
            }
            // Who is connected to the first one hears of the others.
            for b in 2..=at {
                (1..b).for_each(|a| w.connect(between(a, b)));
            }
            let end = w.now + w.rng.below(1500 * MS);
            assert!(w.run(end), "seed {seed}");
        }
        w.heal(5);
        assert!(w.is_all_in() && w.clusters.len() == 1, "seed {seed}");
    }
}

#[test]
fn a_first_word_that_was_lost_is_said_again() {
    let here = Here { servers: 2, stores: true };
    let mut all = [1, 2].map(|n| Founding::new([n; 16], here, Promise::default(), 7));
    let mut out = Vec::new();
    all[0].joined([2; 16], 0, &mut out);
    all[1].joined([1; 16], 0, &mut out);
    assert_eq!(all[0].due(), None, "it has heard nothing");
    out.clear();
    all[1].repeat(&mut out);
    assert_eq!(out, [Effect::Send { to: [1; 16], found: Found::Here(here) }]);
    all[0].heard([2; 16], Found::Here(here), 0, &mut Vec::new());
    assert!(all[0].due().is_some());
    // Who is in a cluster says which.
    let cluster = Cluster { id: [3; 16], members: vec![[1; 16]] };
    all[0].heard([2; 16], Found::Founded { cluster: cluster.clone() }, 0, &mut Vec::new());
    out.clear();
    all[0].heard([2; 16], Found::Here(here), 0, &mut out);
    assert_eq!(out, [Effect::Send { to: [2; 16], found: Found::Founded { cluster } }]);
}

#[test]
fn a_cluster_is_forgotten_only_if_nobody_here_belongs_to_it() {
    let here = Here { servers: 2, stores: true };
    let founded = |by| Found::Founded { cluster: Cluster { id: [3; 16], members: vec![[by; 16]] } };
    let forgets = |founder: u8, own: Here, word: Found| {
        let (mut server, out) =
            (Founding::new([1; 16], own, Promise::default(), 7), &mut Vec::new());
        server.joined([2; 16], 0, out);
        server.heard([2; 16], Found::Here(here), 0, out);
        server.heard([2; 16], founded(founder), 0, out);
        server.heard([2; 16], word, 0, out);
        server.doubt(&BTreeSet::new(), DOUBT - 1, out);
        assert!(server.cluster().is_some());
        server.doubt(&BTreeSet::new(), DOUBT, out);
        server.cluster().is_none()
    };
    let member = Here { stores: false, ..here };
    assert!(forgets(9, here, Found::Here(here)));
    assert!(!forgets(1, here, Found::Here(here)), "it is a founder");
    assert!(!forgets(2, here, Found::Here(here)), "the other is a founder");
    assert!(!forgets(9, member, Found::Here(here)), "it has a replica");
    assert!(!forgets(9, here, Found::Here(member)), "the other has a replica");
    assert!(!forgets(9, here, founded(9)), "the other is in the cluster");
    assert!(!forgets(9, here, Found::Here(Here { servers: 3, ..here })), "one is missing");
}

#[test]
fn empty_seeds_wait_for_a_member_that_their_routes_do_not_name() {
    let here = Here { servers: 2, stores: true };
    let doubts = |founders: u8, met: &str, restarts: bool| {
        let cluster =
            Cluster { id: [3; 16], members: (0..founders).map(|n| [9 + n; 16]).collect() };
        let (mut server, out) =
            (Founding::new([1; 16], here, Promise::default(), 7), &mut Vec::new());
        server.meet(met);
        server.heard([9; 16], Found::Founded { cluster }, 0, out);
        if restarts {
            server = Founding::new([1; 16], here, server.kept, 7);
        }
        server.joined([2; 16], 0, out);
        server.heard([2; 16], Found::Here(here), 0, out);
        out.clear();
        server.doubt(&["seed".to_owned()].into(), DOUBT, out);
        !out.is_empty()
    };
    assert!(doubts(2, "seed", false));
    assert!(!doubts(3, "seed", false), "there were more founders");
    assert!(!doubts(2, "member", false), "it may only be restarting");
    assert!(!doubts(2, "seed", true), "it does not know whom it met");
}
