//! The scheduler: owns time, randomness and the order of steps, breaks the disk
//! and restarts the node.

use super::client::Clients;
use super::config;
use super::liar::{Liar, Lie};
use super::oracle::{Oracle, Verdict};
use super::request::Request;
use super::rng::Rng;
use super::shell::{Event, Shell};
use super::trace::Trace;
use gust_jetstream::consumer::AckSubject;
use gust_node::Room;
use gust_node::assets::Asset;
use gust_node::mistake::Mistake;
use gust_node::recovery::Settings;
use gust_node::store::Stores;
use gust_storage::disk::Disk;
use gust_storage::disk::hostile::HostileDisk;
use gust_storage::store::file::FileOptions;
use gust_storage::wal::WalOptions;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

mod ending;

/// How to run.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// Steps with faults before the final check.
    pub steps: u64,
    /// Print every event.
    pub print: bool,
    /// A lie of the disk, to prove the oracle.
    pub lie: Option<Lie>,
    /// A mistake that the node makes, to prove it too.
    pub mistake: Option<Mistake>,
    /// Damage a file at the end.
    pub damage: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options { steps: 800, print: false, lie: None, mistake: None, damage: true }
    }
}

/// What a run came to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Summary {
    /// Hash of everything that happened.
    pub trace: u64,
    /// Starts of the node.
    pub starts: u64,
    /// Entries committed.
    pub entries: u64,
    /// Answers judged.
    pub answers: u64,
    /// Deliveries judged.
    pub deliveries: u64,
    /// Steps of work that waits for the disk.
    pub work: u64,
    /// Log files recycled.
    pub recycled: u64,
    /// Times the disk was full or a sync failed.
    pub faults: u64,
    /// Damage that was named at the end.
    pub damage: u64,
}

/// One simulated node with its clients and its judge.
pub struct World {
    rng: Rng,
    options: Options,
    /// Of the steps, see [`World::step`].
    weights: [u64; 10],
    now: i64,
    disk: HostileDisk,
    /// Keys the store has had, if it is encrypted at some time.
    keys: Option<u32>,
    /// Runs of the machine.
    boots: u64,
    lies: Arc<AtomicU64>,
    wal: WalOptions,
    layout: FileOptions,
    node: Option<Shell>,
    clients: Clients,
    /// By group.
    streams: BTreeMap<u64, Known>,
    trace: Trace,
    summary: Summary,
    /// Steps until the disk has room again.
    full_for: u64,
    /// A sync may have failed since the last start.
    doubtful: bool,
}

/// A stream as its clients know it.
struct Known {
    asset: Asset,
    oracle: Oracle,
    is: Is,
}

/// Whether a stream is there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Is {
    /// Its creation was not answered.
    Coming,
    There,
    /// Its deletion was not answered.
    Going,
}

/// Names of streams; one at a time has each.
const NAMES: [&str; 3] = ["S0", "S1", "S2"];

impl World {
    /// A world that has not begun.
    pub fn new(seed: u64, options: Options) -> World {
        let mut rng = Rng::new(seed);
        let wal = WalOptions {
            segment_bytes: 64 << 10,
            first_bytes: 16 << 10,
            spares: 1,
            keep_spares: 2,
            max_block: 6000,
            read_chunk: 16 << 10,
            ..WalOptions::default()
        };
        let layout = FileOptions {
            block_size: 8 << 10,
            page_size: 1 << 10,
            compress: rng.one_in(2),
            page_cache: 4 << 10,
            section_cache: 4 << 10,
            owner: 0,
        };
        let disk = HostileDisk::new(rng.bits());
        let keys = rng.one_in(3).then_some(0);
        let clients = Clients::new(rng.fork());
        // Slow disks, busy clients, quiet or bad days.
        let mut weights = [60, 40, 30, 30, 30, 14, 4, 2, 2, 1];
        weights[0] *= 1 + rng.below(3);
        for w in &mut weights[1..5] {
            *w = *w / (1 + rng.below(4)) + 1;
        }
        weights[5] *= 1 + rng.below(3);
        weights[6] *= 1 + rng.below(3);
        weights[9] *= rng.below(5);
        World {
            options,
            weights,
            now: config::START,
            disk,
            keys,
            boots: 1,
            lies: Arc::default(),
            wal,
            layout,
            node: None,
            clients,
            streams: BTreeMap::new(),
            trace: Trace::new(options.print),
            summary: Summary::default(),
            full_for: 0,
            doubtful: false,
            rng,
        }
    }

    /// Runs to the end.
    pub fn run(&mut self) -> Result<Summary, String> {
        self.start()?;
        for _ in 0..=self.rng.below(3) {
            self.operate()?;
        }
        for _ in 0..self.options.steps {
            self.step()?;
        }
        self.heal()?;
        self.settle()?;
        self.probe()?;
        if self.rng.one_in(2) {
            self.rest()?;
        }
        if self.options.damage {
            self.damage()?;
        }
        for known in std::mem::take(&mut self.streams).into_values() {
            self.count(&known.oracle);
        }
        self.summary.trace = self.trace.hash();
        Ok(self.summary.clone())
    }

    // ---- starting and stopping ----

    fn disk(&self) -> Arc<dyn Disk> {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        match self.options.lie {
            None => disk,
            Some(lie) => Arc::new(Liar::new(disk, lie, self.lies.clone())),
        }
    }

    fn count(&mut self, o: &Oracle) {
        self.summary.entries += o.entries();
        self.summary.answers += o.answers;
        self.summary.deliveries += o.deliveries;
    }

    fn settings(&mut self) -> Settings {
        if let Some(keys) = self.keys.as_mut().filter(|_| self.rng.one_in(3)) {
            *keys += 1;
            self.disk = self.disk.clone().encrypted(config::encryption(*keys));
        }
        let (disk, domain) = (self.disk(), String::new());
        Settings {
            clustered: false,
            stores: Arc::new(Stores::new(disk, domain, Some(self.layout))),
            wal: WalOptions { boot: u128::from(self.boots).to_le_bytes(), ..self.wal.clone() },
            lax: false,
            seed: self.rng.bits(),
            node: config::NODE,
            name: String::new(),
            now: self.now,
        }
    }

    /// Starts the node, however often the power fails meanwhile.
    fn start(&mut self) -> Result<(), String> {
        for _ in 0..20 {
            let rng = self.rng.fork();
            self.summary.starts += 1;
            let settings = self.settings();
            let why = match Shell::start(settings, rng) {
                Ok((node, damage)) if damage.is_empty() && !self.disk.is_off() => {
                    self.trace.log(format_args!("started, log ends at {}", node.log_end()));
                    self.node = Some(node);
                    self.doubtful = false;
                    self.take_events()?;
                    return self.restarted();
                }
                Ok((_, damage)) => format!("it reports damage without cause: {damage:?}"),
                Err(why) => why,
            };
            self.trace.log(format_args!("did not start: {why}"));
            if !self.disk.is_off() && !self.excuses(&why) {
                return Err(format!("the node does not start: {why}"));
            }
            self.room();
            self.power_cut();
        }
        Err("the node did not start in 20 tries".into())
    }

    /// What was promised is there, and nothing else.
    fn restarted(&mut self) -> Result<(), String> {
        let Some(node) = &self.node else { return Ok(()) };
        if let Some(a) = node.assets.all().iter().find(|a| !self.streams.contains_key(&a.group)) {
            return Err(format!("{} ({}) came back", a.config.name, a.group));
        }
        let mut gone = Vec::new();
        for (group, known) in &mut self.streams {
            match node.stream(*group) {
                Some(stream) => {
                    known.is = Is::There;
                    known.oracle.restarted(stream).map_err(|e| format!("S{group}: {e}"))?;
                }
                None if known.is != Is::There => gone.push(*group),
                None => {
                    let why = node.assets.all_unserved();
                    let why: Vec<_> = why.into_iter().map(|u| u.why).collect();
                    return Err(format!("S{group} is not there after a restart: {why:?}"));
                }
            }
        }
        gone.into_iter().for_each(|group| self.forget(group));
        Ok(())
    }

    fn forget(&mut self, group: u64) {
        self.clients.forget(group);
        if let Some(known) = self.streams.remove(&group) {
            self.count(&known.oracle);
        }
    }

    fn power_cut(&mut self) {
        self.trace.log(format_args!("power cut at operation {}", self.disk.ops()));
        self.node = None;
        self.boots += 1;
        self.disk = self.disk.crash(self.rng.bits());
    }

    /// The process ends, the machine goes on.
    fn kill(&mut self) {
        self.trace.log(format_args!("killed"));
        self.node = None;
    }

    /// Whether a start may fail like this: a stream's first files need room.
    fn excuses(&self, why: &str) -> bool {
        let full = why.contains("no storage space") || why.contains("no space left");
        why.contains("(injected)") || (full && self.full_for > 0)
    }

    fn room(&mut self) {
        self.full_for = 0;
        self.disk.set_free(1 << 40);
    }

    /// Ends the faults, for half of the nodes without a restart.
    fn heal(&mut self) -> Result<(), String> {
        if self.doubtful || self.rng.one_in(2) {
            self.room();
            self.power_cut();
            return self.start();
        }
        self.disk.crash_at(u64::MAX);
        self.trace.log(format_args!("disk is full"));
        self.disk.set_free(0);
        for _ in 0..40 {
            self.request();
        }
        (0..4).for_each(|_| self.round());
        self.room();
        self.after_step()
    }

    // ---- steps ----

    fn step(&mut self) -> Result<(), String> {
        self.now += self.rng.below(40_000_000) as i64;
        self.full_for = self.full_for.saturating_sub(1);
        if self.full_for == 1 {
            self.room();
        }
        match self.rng.weighted(&self.weights) {
            0 => (0..=self.rng.below(3)).for_each(|_| self.request()),
            1 => self.with_node("turn 0", |n, now| n.turn(0, now)),
            2 => self.append(),
            3 => self.with_node("sync", |n, _| n.sync()),
            4 => self.with_node("turn 1", |n, now| n.turn(1, now)),
            5 => self.work(),
            6 => self.housekeeping()?,
            7 => self.now += self.rng.below(8_000_000_000) as i64,
            8 => self.check()?,
            _ => self.fault()?,
        }
        self.after_step()
    }

    fn with_node(&mut self, what: &str, f: impl FnOnce(&mut Shell, i64)) {
        let now = self.now;
        if let Some(node) = &mut self.node {
            self.trace.log(format_args!("{what}"));
            f(node, now);
        }
    }

    fn request(&mut self) {
        let there: Vec<u64> = self.streams.keys().copied().collect();
        if !there.is_empty()
            && let Some(known) = self.streams.get(self.rng.pick(&there))
        {
            let r = self.clients.request(&known.asset);
            self.submit(known.asset.group, r);
        }
    }

    /// Somebody makes a stream, or deletes one.
    fn operate(&mut self) -> Result<(), String> {
        let Some(node) = &mut self.node else { return Ok(()) };
        let name = *self.rng.pick(&NAMES);
        match self.streams.values_mut().find(|k| k.asset.config.name == name) {
            Some(known) if known.is == Is::There => {
                known.is = Is::Going;
                self.trace.log(format_args!("delete {name}"));
                node.delete(known.asset.group);
            }
            Some(_) => {}
            None => {
                let config = config::stream(name, &mut self.rng);
                self.trace.log(format_args!("create {config:?}"));
                let asset = node.create(config, self.now);
                let oracle = Oracle::new(&asset).map_err(|e| e.to_string())?;
                self.streams.insert(asset.group, Known { asset, oracle, is: Is::Coming });
            }
        }
        Ok(())
    }

    fn submit(&mut self, group: u64, r: Request) {
        self.trace.log(format_args!("S{group} {r:?}"));
        let Some(Known { oracle, .. }) = self.streams.get_mut(&group) else { return };
        match &r {
            Request::Publish(m) => {
                if let Some((_, asked)) = self.clients.asked.get(&m.reply) {
                    oracle.asked(asked);
                }
            }
            Request::Ack { subject, payload, .. } => {
                let ends = payload.is_empty() || *payload == "+ACK" || *payload == "+TERM";
                if let Some(a) = AckSubject::parse(subject).filter(|_| ends) {
                    oracle.ack_sent(&String::from_utf8_lossy(a.consumer), a.stream_seq);
                }
            }
            _ => {}
        }
        if let Some(node) = &mut self.node {
            node.request(group, r);
        }
    }

    /// Something that waits for the disk; if there is nothing, checkpoints begin.
    fn work(&mut self) {
        self.summary.work += 1;
        self.with_node("work", |n, now| {
            if !n.work(now) {
                n.checkpoint();
            }
        });
    }

    fn append(&mut self) {
        let before = self.log_bytes();
        self.with_node("append", |n, _| n.append());
        self.summary.recycled += u64::from(self.log_bytes() < before);
    }

    fn log_bytes(&self) -> u64 {
        self.node.as_ref().map_or(0, Shell::log_bytes)
    }

    fn housekeeping(&mut self) -> Result<(), String> {
        match self.rng.below(4) {
            0 | 1 => self.with_node("keep up", |n, _| n.keep_up(Room::Short)),
            2 => self.with_node("mark", |n, _| n.mark_idle()),
            _ => return self.operate(),
        }
        Ok(())
    }

    fn fault(&mut self) -> Result<(), String> {
        match self.rng.below(8) {
            0..=2 => {
                let at = self.disk.ops() + 1 + self.rng.below(40);
                self.trace.log(format_args!("power will fail at operation {at}"));
                self.disk.crash_at(at);
            }
            3 if self.rng.one_in(2) => self.doubt()?,
            3 => self.power_cut(),
            4 => self.kill(),
            5 => {
                self.stop()?;
                self.kill();
            }
            6 => {
                let free = self.rng.below(100 << 10);
                self.trace.log(format_args!("disk is nearly full: {free}"));
                self.disk.set_free(free);
                self.full_for = 2 + self.rng.below(60);
                self.summary.faults += 1;
            }
            _ => {
                let n = 1 + self.rng.below(12);
                self.trace.log(format_args!("sync {n} from now will fail"));
                self.disk.fail_sync(n);
                self.doubtful = true;
                self.summary.faults += 1;
            }
        }
        Ok(())
    }

    /// A sync fails in a checkpoint, and a few checkpoints later the power does.
    fn doubt(&mut self) -> Result<(), String> {
        (0..4).for_each(|_| self.round());
        self.with_node("checkpoint", |n, _| n.checkpoint());
        self.with_node("turn 0", |n, now| n.turn(0, now));
        self.with_node("turn 1", |n, now| n.turn(1, now));
        self.trace.log(format_args!("a sync will fail"));
        self.disk.fail_sync(1 + self.rng.below(4));
        self.doubtful = true;
        self.summary.faults += 1;
        for _ in 0..5 {
            self.with_node("work", |n, now| while n.work(now) {});
            (0..30).for_each(|_| self.request());
            self.with_node("checkpoint", |n, _| n.checkpoint());
            self.round();
        }
        self.take_events()?;
        self.power_cut();
        Ok(())
    }

    /// A clean stop.
    fn stop(&mut self) -> Result<(), String> {
        self.round();
        self.with_node("checkpoint", |n, _| n.checkpoint());
        for _ in 0..20 {
            self.round();
        }
        self.with_node("mark", |n, _| n.mark_idle());
        self.take_events()
    }

    /// Everybody does what there is to do.
    fn round(&mut self) {
        self.with_node("turn 0", |n, now| n.turn(0, now));
        self.with_node("turn 1", |n, now| n.turn(1, now));
        self.append();
        self.with_node("sync", |n, _| n.sync());
        self.with_node("work", |n, now| while n.work(now) {});
    }

    fn after_step(&mut self) -> Result<(), String> {
        self.take_events()?;
        if self.disk.is_off() {
            self.power_cut();
        }
        let Some(node) = &self.node else { return self.start() };
        if let Some(why) = node.fenced.clone() {
            self.trace.log(format_args!("fenced: {why}"));
            self.hear_of_it()?;
        } else if !self.has_stopped_stream()? {
            return Ok(());
        }
        // The operator makes room and restarts it, or the machine goes down.
        self.room();
        if self.rng.one_in(2) {
            self.kill()
        } else {
            self.power_cut()
        }
        self.start()
    }

    fn take_events(&mut self) -> Result<(), String> {
        let Some(node) = &mut self.node else { return Ok(()) };
        for event in std::mem::take(&mut node.events) {
            self.trace.log(format_args!("{event:?}"));
            let (group, verdict): (u64, Verdict) = match event {
                Event::Committed(g, c) => match self.streams.get_mut(&g) {
                    Some(known) => (g, known.oracle.committed(&c)),
                    None => continue,
                },
                Event::Sent(g, m) => match self.streams.get_mut(&g) {
                    Some(known) => (g, known.oracle.sent(&m, &mut self.clients)),
                    None => continue,
                },
                Event::Done(g, token, result) => {
                    let asked = self.clients.calls.remove(&token);
                    match (self.streams.get_mut(&g), asked) {
                        (Some(known), Some((_, asked))) => (g, known.oracle.done(&asked, &result)),
                        _ => continue,
                    }
                }
                Event::Serves(g) => {
                    if let Some(known) = self.streams.get_mut(&g).filter(|k| k.is == Is::Coming) {
                        known.is = Is::There;
                    }
                    continue;
                }
                Event::Synced(_) => continue,
                Event::Deleted(g) => {
                    self.forget(g);
                    continue;
                }
            };
            verdict.map_err(|e| format!("S{group}: {e}"))?;
        }
        Ok(())
    }
}
