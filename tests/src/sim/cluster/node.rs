//! A machine of the cluster: its disk, its clock, and the threads of its process.

use super::copy::Copies;
use super::log_end::LogEnd;
use super::{Cluster, MS, NODES, SECOND, Step};
use crate::sim::invariant::{Seen, Verdict, Violation};
use crate::sim::rng::Rng;
use crate::sim::shell::{Event, Line, SHARDS, Shell};
use gust_cluster::found::{self, Promise};
use gust_cluster::view::ViewId;
use gust_node::assets::Server;
use gust_node::identity::Identity;
use gust_node::recovery::Settings;
use gust_node::store::Stores;
use gust_storage::disk::hostile::HostileDisk;
use gust_storage::store::file::FileOptions;
use gust_storage::wal::{self, WalOptions};
use std::sync::Arc;

/// Bytes of a file of the log.
pub(super) const SEGMENT: u64 = 64 << 10;

/// What runs by itself in a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Thread {
    Shard(usize),
    Append,
    Sync,
    Worker,
    Ticker,
}

/// See the module documentation.
pub(super) struct Node {
    pub rng: Rng,
    pub disk: HostileDisk,
    /// `None`: the process does not run.
    pub shell: Option<Shell>,
    /// The number in its name.
    pub name: usize,
    /// It is in lame duck mode.
    pub is_leaving: bool,
    /// Of its store.
    pub id: [u8; 16],
    /// Its store does not know the cluster yet.
    pub is_new: bool,
    /// Runs of the machine.
    boots: u64,
    /// Threads that are scheduled.
    due: Vec<Thread>,
    /// How far its clock is ahead, ns.
    pub skew: i64,
    /// What it takes for a tenth of a second, ns.
    tick: i64,
    ticks: u64,
    /// Most time that a sync takes, ns.
    pub sync: i64,
    /// Faults that keep it down, frozen, and without room.
    pub downs: u32,
    pub freezes: u32,
    pub fills: u32,
    /// A sync fails or has failed.
    pub is_failing: bool,
    /// Files of it were damaged at some time.
    pub is_damaged: bool,
    pub log_end: LogEnd,
    pub copies: Copies,
}

impl Node {
    pub fn new(at: usize, mut rng: Rng) -> Self {
        Node {
            disk: HostileDisk::new(rng.bits()),
            shell: None,
            id: first_id(at),
            name: at,
            is_leaving: false,
            is_new: true,
            boots: 1,
            due: Vec::new(),
            skew: rng.below(2000) as i64 * MS,
            tick: 95 * MS + rng.below(15 * MS as u64) as i64,
            ticks: 0,
            sync: *rng.pick(&[1, 5, 30]) * MS,
            downs: 0,
            freezes: 0,
            fills: 0,
            is_failing: false,
            is_damaged: false,
            log_end: LogEnd::default(),
            copies: Copies::default(),
            rng,
        }
    }

    pub fn runs(&self) -> bool {
        self.shell.is_some() && self.freezes == 0
    }

    /// Its replica of the registry; 0: none, or it is down.
    pub fn replica(&self) -> u64 {
        self.shell.as_ref().map_or(0, |shell| shell.assets.replica())
    }

    /// Small files, so that a short run fills and recycles many.
    fn settings(&mut self, at: usize, now: i64) -> Settings {
        let layout = FileOptions {
            block_size: 4 << 10,
            page_size: 1 << 10,
            compress: at == 1,
            page_cache: 4 << 10,
            section_cache: 4 << 10,
            owner: 0,
        };
        let wal = WalOptions {
            segment_bytes: SEGMENT,
            first_bytes: 16 << 10,
            spares: 1,
            keep_spares: 2,
            max_block: 6000,
            read_chunk: 16 << 10,
            boot: u128::from(self.boots).to_le_bytes(),
            ..WalOptions::default()
        };
        let disk = Arc::new(self.disk.clone());
        Settings {
            clustered: true,
            stores: Arc::new(Stores::new(disk, String::new(), Some(layout))),
            wal,
            lax: false,
            seed: self.rng.bits(),
            node: self.id,
            name: format!("n{}", self.name),
            now: now + self.skew,
        }
    }

    /// The founding has a simulation of its own, in `gust-cluster`: here a store is told its result.
    fn learn_of_cluster(&mut self, founders: usize, now: i64) -> Result<(), String> {
        // Damage may have left nothing that says whose store it was.
        let unused = i128::from(now).to_le_bytes();
        let identity = || {
            // A power cut that is due is for the start, not for this look.
            let disk = self.disk.fork();
            disk.crash_at(u64::MAX);
            Identity::open(&disk, unused, now).ok()
        };
        if self.is_damaged && identity().is_some_and(|found| found.node == unused) {
            (self.id, self.is_new) = (unused, true);
        }
        if self.is_new {
            let round = (1, first_id(0));
            let members = (0..founders).map(first_id).collect();
            let accepted = Some((round, found::Cluster { id: [9; 16], members }));
            let promise = Promise { promised: round, accepted, is_founded: true };
            Identity::open(&self.disk, self.id, now)?.promise(&self.disk, promise)?;
            self.is_new = false;
        }
        Ok(())
    }
}

fn first_id(at: usize) -> [u8; 16] {
    [at as u8 + 1; 16]
}

impl Cluster {
    /// The nodes whose process is there.
    pub(super) fn shells(&self) -> impl Iterator<Item = (usize, &Shell)> {
        self.nodes.iter().enumerate().filter_map(|(at, n)| Some((at, n.shell.as_ref()?)))
    }

    /// Gives something to a node, unless it is down.
    pub(super) fn with(&mut self, at: usize, give: impl FnOnce(&mut Shell)) {
        if let Some(shell) = &mut self.nodes[at].shell {
            give(shell);
            self.wake(at);
        }
    }

    /// Starts the process, unless it runs or a fault keeps it down.
    pub(super) fn start(&mut self, at: usize) -> Verdict {
        if self.nodes[at].shell.is_some() || self.nodes[at].downs > 0 {
            return Ok(());
        }
        self.note(format_args!("node {at} starts"));
        self.count("starts");
        let node = &mut self.nodes[at];
        let started = node
            .learn_of_cluster(self.founders, self.now)
            .and_then(|()| Shell::start(node.settings(at, self.now), node.rng.fork()));
        let wrong = |why| Err(Violation::new("starts", format!("node {at}: {why}")));
        match started {
            _ if node.disk.is_off() => self.cut_power(at),
            Err(_) if node.fills > 0 || node.is_failing => {}
            Err(why) => return wrong(why),
            Ok((mut shell, mut damage)) => {
                // They went with a replica, and the node has to hear of that again.
                damage.retain(|what| !what.contains("its files are missing"));
                if !(damage.is_empty() || node.is_damaged || node.is_failing) {
                    return wrong(format!("damage without a cause: {damage:?}"));
                }
                if at < self.founders && node.id == first_id(at) {
                    shell.found(at as u64 + 1, self.founders as u64);
                }
                self.judge.started(at, &shell);
                if node.log_end.looks_torn(shell.found_end) {
                    // Its engines have all groups after their first turn.
                    (0..SHARDS).for_each(|shard| shell.turn(shard, self.now + node.skew));
                    self.judge.lost_last_sync(&Seen {
                        at,
                        shell: &shell,
                        disk: &node.disk,
                        is_damaged: true,
                    });
                }
                node.shell = Some(shell);
                return self.observe(at, Thread::Worker);
            }
        }
        Ok(())
    }

    pub(super) fn kill(&mut self, at: usize) {
        self.end_process(at, true);
    }

    pub(super) fn cut_power(&mut self, at: usize) {
        self.note(format_args!("node {at} loses power"));
        self.count("power cuts");
        self.end_process(at, false);
        let node = &mut self.nodes[at];
        node.disk = node.disk.crash(node.rng.bits());
        node.boots += 1;
        node.log_end.lost_power = true;
        node.is_failing = false;
    }

    fn end_process(&mut self, at: usize, peers_notice: bool) {
        self.nodes[at].shell = None;
        self.nodes[at].is_leaving = false;
        self.nodes[at].copies = Copies::default();
        self.network.close(at, peers_notice);
    }

    /// Schedules the threads that have something to do.
    fn wake(&mut self, at: usize) {
        let others = [Thread::Append, Thread::Sync, Thread::Worker, Thread::Ticker];
        for thread in (0..SHARDS).map(Thread::Shard).chain(others) {
            let Node { shell: Some(shell), rng, due, sync, tick, .. } = &mut self.nodes[at] else {
                return;
            };
            let (least, spread) = match thread {
                Thread::Shard(shard) if shell.wants_turn(shard) => (MS / 50, MS),
                Thread::Append if shell.wants_append() => (0, MS),
                Thread::Sync if shell.wants_sync() => (0, *sync),
                Thread::Worker if shell.has_work() => (0, 2 * *sync),
                Thread::Ticker => (*tick, 0),
                _ => continue,
            };
            if !due.contains(&thread) {
                due.push(thread);
                let delay = least + rng.below(spread as u64) as i64;
                self.schedule(delay, Step::Run(at, thread));
            }
        }
    }

    pub(super) fn run_thread(&mut self, at: usize, thread: Thread) -> Verdict {
        let node = &mut self.nodes[at];
        node.due.retain(|due| *due != thread);
        let now = self.now + node.skew;
        let Some(shell) = node.shell.as_mut().filter(|_| node.freezes == 0) else { return Ok(()) };
        match thread {
            Thread::Shard(shard) => shell.turn(shard, now),
            Thread::Append => shell.append(),
            Thread::Sync => shell.sync(),
            // Errands have threads of their own, and overtake checkpoints.
            Thread::Worker if node.rng.one_in(3) => shell.errand(now),
            Thread::Worker => drop(shell.work(now)),
            Thread::Ticker => self.tick(at),
        }
        self.observe(at, thread)
    }

    /// What the server does by the clock.
    fn tick(&mut self, at: usize) {
        self.ping(at);
        let servers = self.servers_seen_by(at);
        self.give_up_copies(at, self.now - 5 * SECOND);
        let node = &mut self.nodes[at];
        let Some(shell) = &mut node.shell else { return };
        node.ticks += 1;
        shell.tick(servers);
        if !node.ticks.is_multiple_of(3) {
            return;
        }
        shell.look_after_store();
        let replica = if shell.assets.is_forgetful() { 0 } else { shell.assets.replica() };
        let me = Server { replica, node: wal::name_of(node.id), name: format!("n{}", node.name) };
        if !shell.assets.decide(|r| r.servers().any(|known| *known == me)) {
            shell.hear(replica, Line::Ask(me.clone()));
            (0..NODES).for_each(|to| self.send(at, to, Line::Ask(me.clone())));
        }
    }

    /// Has the invariants look at a node after a step of `thread`, and sends what it says.
    pub(super) fn observe(&mut self, at: usize, thread: Thread) -> Verdict {
        let node = &mut self.nodes[at];
        let Some(shell) = &mut node.shell else { return Ok(()) };
        if node.disk.is_off() {
            self.cut_power(at);
            return Ok(());
        }
        if let Some(why) = shell.fenced.as_ref().filter(|_| !node.is_failing) {
            return Err(Violation::new("runs", format!("the log of node {at} failed: {why}")));
        }
        node.log_end.synced(shell.log_synced());
        let (lines, events) = (std::mem::take(&mut shell.lines), std::mem::take(&mut shell.events));
        let seen = Seen { at, shell, disk: &node.disk, is_damaged: node.is_damaged };
        self.judge.outputs(&seen, &events, &lines)?;
        match thread {
            Thread::Shard(shard) => self.judge.replicas(&seen, shard)?,
            Thread::Worker => self.judge.files(&seen)?,
            _ => {}
        }
        for event in events {
            match event {
                Event::Sent(group, message) => self.clients.receive(group, &message),
                Event::Serves(group) => self.note(format_args!("node {at} serves {group}")),
                _ => {}
            }
        }
        for news in std::mem::take(&mut self.judge.history.news) {
            self.note(format_args!("node {at}: {news}"));
        }
        lines.into_iter().for_each(|(to, line)| self.route(at, to, line));
        self.wake(at);
        Ok(())
    }

    fn route(&mut self, from: usize, replica: u64, line: Line) {
        let to = match &line {
            Line::Welcome(server) => {
                self.nodes.iter().position(|node| wal::name_of(node.id) == server.node)
            }
            _ => self.network.find(from, replica),
        };
        match (line, to) {
            (Line::Copy { group, view }, Some(to)) => {
                self.begin_copy(from, to, ViewId { group, view });
            }
            (line, Some(to)) => self.send(from, to, line),
            (line, None) => self.with(from, |shell| shell.not_sent(&line)),
        }
    }
}
