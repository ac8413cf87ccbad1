//! One node under a hostile disk, simulated from seeds.
//!
//! `GUST_SEED=n cargo test -p gust-tests --test sim a_node` repeats one run with
//! its trace; `GUST_SEEDS=n..m` runs a range.

use gust_node::mistake::Mistake;
use gust_node::recovery::{LOG, Settings};
use gust_node::store::Stores;
use gust_storage::disk::hostile::HostileDisk;
use gust_storage::disk::{Disk, OpenMode};
use gust_storage::wal::{Replica, Wal, WalOptions, WalRecord};
use gust_tests::sim::config;
use gust_tests::sim::liar::Lie;
use gust_tests::sim::rng::Rng;
use gust_tests::sim::shell::{SHARDS, Shell};
use gust_tests::sim::{Options, Summary, run, seeds};
use std::sync::Arc;

mod cluster;
mod damage;
mod found;

/// Runs a seed; a failure, or a panic, names the command that repeats it.
fn must_hold(seed: u64, print: bool) -> Summary {
    let options = Options { print, ..Options::default() };
    let result = std::panic::catch_unwind(|| run(seed, options));
    match result {
        Ok(Ok(summary)) => summary,
        other => panic!(
            "seed {seed}: {}\nrepeat: GUST_SEED={seed} cargo test -p gust-tests --test sim a_node",
            match other {
                Ok(Err(why)) => why,
                _ => "panicked".into(),
            }
        ),
    }
}

#[test]
fn a_node_keeps_its_promises_whatever_the_disk_does() {
    let (seeds, print) = seeds(0..120);
    let mut sum = Summary::default();
    let n = seeds.end - seeds.start;
    for seed in seeds {
        let s = must_hold(seed, print);
        sum.starts += s.starts;
        sum.entries += s.entries;
        sum.answers += s.answers;
        sum.deliveries += s.deliveries;
        sum.recycled += s.recycled;
        sum.damage += s.damage;
    }
    println!("{sum:?}");
    if n >= 100 {
        // A simulation in which nothing happens proves nothing.
        assert!(sum.starts > 4 * n && sum.entries > 30 * n && sum.answers > 50 * n, "{sum:?}");
        assert!(sum.deliveries > 20 * n && sum.recycled > n / 4 && sum.damage > n / 4, "{sum:?}");
    }
}

#[test]
fn seeds_of_a_node_that_failed_once() {
    for seed in [1824, 2538, 3099, 3260] {
        must_hold(seed, false);
    }
}

#[test]
fn a_seed_runs_twice_alike() {
    for seed in [1, 7, 1_000_003] {
        assert_eq!(must_hold(seed, false), must_hold(seed, false), "seed {seed}");
    }
}

/// Seeds that have to be enough to notice a mistake.
const ENOUGH: u64 = 60;

/// Whether some seed catches a mistake of the node. For the rarest ones there are more, and
/// they start shortly before one that is known to, to save time.
fn is_noticed(mistake: Mistake) -> bool {
    let (first, n) = match mistake {
        Mistake::SyncAgain => (100, 1000),
        Mistake::FloorAtNewest => (60, 1000),
        _ => (0, ENOUGH),
    };
    (first..first + n).any(|seed| {
        let options = Options { mistake: Some(mistake), ..Options::default() };
        let caught = run(seed, options);
        if let Err(why) = &caught {
            eprintln!("{mistake:?}, seed {seed}: {why}");
        }
        caught.is_err()
    })
}

/// `GUST_MISTAKE=name` tries one of them.
#[test]
fn every_mistake_of_a_node_is_noticed() {
    let only = std::env::var("GUST_MISTAKE").ok();
    let tried = |m: &Mistake| only.as_ref().is_none_or(|name| *name == format!("{m:?}"));
    let missed = Mistake::ALL.into_iter().filter(tried).filter(|m| !is_noticed(*m));
    let missed: Vec<_> = missed.collect();
    assert!(missed.is_empty(), "{missed:?}");
}

/// Whether some seed catches the lie.
fn is_caught(lie: impl Fn(u64) -> Lie) -> bool {
    (0..60).any(|seed| {
        let options = Options { lie: Some(lie(seed)), damage: false, ..Options::default() };
        run(seed, options).is_err()
    })
}

#[test]
fn a_log_that_is_not_synced_is_caught() {
    assert!(is_caught(|_| Lie::NoSync));
}

#[test]
fn a_block_of_the_log_that_is_lost_is_caught() {
    assert!(is_caught(|seed| Lie::LostWrite(20 + seed * 3)));
}

/// Starts a node; with it comes what it says of damage. `id` is for a store without one.
fn start(disk: &HostileDisk, id: [u8; 16]) -> Result<(Shell, Vec<String>), String> {
    Shell::start(settings(disk, id), Rng::new(1))
}

fn settings(disk: &HostileDisk, id: [u8; 16]) -> Settings {
    Settings {
        clustered: false,
        stores: Arc::new(Stores::new(Arc::new(disk.clone()), String::new(), None)),
        wal: WalOptions::for_disk(1 << 20),
        lax: false,
        seed: 1,
        node: id,
        name: String::new(),
        now: config::START,
    }
}

/// Starts a node and ends it. What it says of damage.
fn visit(disk: &HostileDisk, id: [u8; 16]) -> Result<Vec<String>, String> {
    start(disk, id).map(|(_, damage)| damage)
}

fn remove(disk: &HostileDisk, dir: &str) {
    for file in disk.list(dir).expect("it is there") {
        disk.remove(&format!("{dir}/{}", file.name)).expect("the disk works");
    }
}

#[test]
fn a_log_that_is_gone_is_missed_though_no_stream_knows_of_it() {
    let disk = HostileDisk::new(1);
    assert_eq!(visit(&disk, [1; 16]), Ok(vec![]));
    remove(&disk, LOG);
    let damage = visit(&disk, [1; 16]).unwrap();
    let [log, streams] = &damage[..] else { panic!("{damage:?}") };
    assert!(log.contains("all files are missing"), "{log}");
    assert!(streams.starts_with("the list of streams may lack changes"), "{streams}");
    // That stands until somebody accepts it.
    let damage = visit(&disk, [1; 16]).unwrap();
    assert!(matches!(&damage[..], [one] if one == streams), "{damage:?}");
}

#[test]
fn syncs_at_an_interval_do_not_excuse_a_log_that_is_gone() {
    let disk = HostileDisk::new(1);
    visit(&disk, [1; 16]).unwrap();
    remove(&disk, LOG);
    let lax = Settings { lax: true, ..settings(&disk, [1; 16]) };
    let (_, damage) = Shell::start(lax, Rng::new(1)).unwrap();
    assert!(damage.iter().any(|what| what.contains("may lack changes")), "{damage:?}");
}

#[test]
fn the_log_of_another_store_is_refused() {
    let (disk, other) = (HostileDisk::new(1), HostileDisk::new(2));
    visit(&disk, [1; 16]).unwrap();
    visit(&other, [2; 16]).unwrap();
    let name = format!("{LOG}/0000000001.wal");
    let file = other.open(&name, OpenMode::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(&mut bytes, 0).unwrap();
    disk.open(&name, OpenMode::Truncate).unwrap().write_all_at(&bytes, 0).unwrap();
    let why = visit(&disk, [3; 16]).unwrap_err();
    assert!(why.contains(&"01".repeat(16)) && why.contains(&"02".repeat(16)), "{why}");
    // One that lost its own file goes by its log.
    remove(&disk, "meta");
    assert_eq!(visit(&disk, [3; 16]), Ok(vec![]));
}

#[test]
fn a_stream_with_replicas_elsewhere_is_not_served_alone() {
    let disk = HostileDisk::new(1);
    let (mut node, _) = start(&disk, [1; 16]).unwrap();
    let asset = node.create(config::stream("S0", &mut Rng::new(1)), config::START);
    // The registry begins a term, and then has it.
    for _ in 0..9 {
        (0..SHARDS).for_each(|shard| node.turn(shard, config::START));
        node.append();
        node.sync();
    }
    assert!(node.assets.get(asset.group).is_some());
    drop(node);
    let options = WalOptions { node: [1; 16], ..WalOptions::for_disk(1 << 20) };
    let (mut wal, _) = Wal::open(Arc::new(disk.clone()), LOG, options, 1, &mut |_, _| {}).unwrap();
    let state = Box::new(Replica { id: 1, voters: vec![1, 2, 3], ..Replica::default() });
    wal.append(&[WalRecord::Replica { group: asset.group, state }]).unwrap();
    wal.sync().unwrap();
    drop(wal);
    let damage = visit(&disk, [1; 16]).unwrap();
    assert!(
        matches!(&damage[..], [one] if one.contains("replicas on other servers")),
        "{damage:?}"
    );
}
