//! Damage to chosen files of one node: above all such that removes the evidence of other damage.

use crate::found::holds;
use gust_tests::sim::cluster::plan::Action::{self, *};
use gust_tests::sim::cluster::plan::Harm::{self, *};
use gust_tests::sim::cluster::plan::Kind::All;
use gust_tests::sim::cluster::{Plan, run};

/// The newest file of the log.
const LOG: &str = "wal/0/0";

/// With a stream on nodes 0 to 2 that is written to in the first second, all damage hits and heals.
fn heals(faults: &[(i64, i64, Action)]) {
    let counters = holds(1, &[&[(0, 0, Create(0, All, 7)), (500, 500, Load(0))], faults].concat());
    let damages = faults.iter().filter(|(.., action)| matches!(action, DamageEnd(..))).count();
    assert_eq!(counters.get("damaged files"), Some(&(damages as u64)), "{faults:?}");
    assert_eq!(counters.get("undetectable losses"), None);
}

#[test]
fn the_last_block_before_a_kill_is_missed() {
    for (at, harm) in [(700, Flip), (800, Zero)] {
        heals(&[(at, 100, DamageEnd(1, harm, LOG))]);
    }
}

#[test]
fn the_newest_file_of_the_log_is_missed_without_witness_and_page_cache() {
    heals(&[
        (900, 100, DamageEnd(1, Cut, "witness")),
        (901, 100, PowerCut(2)),
        (902, 100, DamageEnd(1, Remove, LOG)),
    ]);
}

#[test]
fn a_loss_outlasts_the_files_that_tell_of_it() {
    let (lost, hidden) = ((2000, 100, DamageEnd(1, RemoveDir, LOG)), (3000, 0, Checkpoint(1)));
    heals(&[lost, hidden, (4000, 100, DamageEnd(1, RemoveDir, "meta/node"))]);
    let twin = (4000, 100, DamageEnd(1, Remove, "meta/losses"));
    heals(&[lost, hidden, twin, twin]);
}

#[test]
fn a_start_that_cannot_note_a_loss_leaves_it_to_the_next() {
    let lost = (2000, 100, DamageEnd(1, RemoveDir, LOG));
    for ops in [15, 25] {
        heals(&[(1500, 0, Checkpoint(1)), lost, (2050, 200, PowerCutIn(1, ops))]);
    }
    heals(&[(2000, 100, DamageEnd(1, Cut, LOG)), (2050, 2000, FullDisk(1))]);
}

#[test]
fn files_are_missed_while_another_replica_has_never_had_any() {
    let mut faults = vec![(0, 9000, Kill(2)), (0, 0, Create(1, All, 11)), (2000, 1000, Load(1))];
    faults.extend((0..5).map(|n| (3500 + n * 300, 0, Checkpoint(1))));
    faults.push((6000, 100, DamageEnd(1, RemoveDir, "S0/")));
    heals(&faults);
}

/// Node 2 lags and has to copy from node 0, the only one that can lead, while node 1 is away.
#[test]
fn followers_that_copy_from_a_damaged_leader_keep_what_they_have_whole() {
    heals(&[
        (1500, 0, Checkpoint(0)),
        (2000, 3000, Kill(2)),
        (2500, 300, Load(0)),
        (4000, 9000, Kill(1)),
        (4000, 100, DamageEnd(0, Zero, "/1-1.blk")),
        (10_000, 500, Load(0)),
        (12_000, 0, Compact(0)),
    ]);
}

#[test]
fn the_leader_of_the_registry_makes_up_for_a_loss_that_no_start_can_notice() {
    let is_hit = |seed| {
        let at = 1100;
        let faults = [
            (1000, 0, Create(0, All, 7)),
            (at, 100, PowerCut(16)),
            (at, 100, DamageEnd(4, Zero, LOG)),
        ];
        holds(seed, &faults).contains_key("undetectable losses")
    };
    assert!((0..200).any(is_hit), "no promise is ever broken");
}

#[test]
#[ignore = "about 3,000 plans"]
fn any_two_damages_heal() {
    let files = [
        LOG,
        "witness",
        "log-reached",
        "meta/node",
        "assets-",
        "losses",
        "index-",
        "subjects-",
        ".blk",
    ];
    let each = |file| [Flip, Zero, Cut, Remove].map(|harm| (harm, file));
    let mut all: Vec<(Harm, &str)> = files.into_iter().flat_map(each).collect();
    all.extend([LOG, "meta/node", "index-"].map(|file| (RemoveDir, file)));
    let pairs = all.iter().flat_map(|a| all.iter().map(move |b| (*a, *b)));
    // At once, and with a start in between.
    let plans = pairs.flat_map(|(a, b)| [(a, b, 1101), (a, b, 3000)]);
    let failed = (0..).zip(plans).filter(|(seed, (a, b, at))| {
        let actions = vec![
            (0, 0, Create(0, All, 7)),
            (800, 400, Load(0)),
            (950, 0, Checkpoint(1)),
            (1100, 100, DamageEnd(1, a.0, a.1)),
            (2500, 0, Checkpoint(1)),
            (*at, 100, DamageEnd(1, b.0, b.1)),
        ];
        let plan = Plan { seed: *seed, actions };
        let (only, print) = gust_tests::sim::seeds(0..u64::MAX);
        only.contains(seed)
            && run(&plan, None, print)
                .inspect_err(|why| eprintln!("seed {seed}: {a:?}, {b:?}: {why}"))
                .is_err()
    });
    assert_eq!(failed.count(), 0);
}
