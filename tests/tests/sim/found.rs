//! Faults that seeds have found, as the short plans that show them.

use gust_tests::sim::cluster::plan::Action::{self, *};
use gust_tests::sim::cluster::plan::Harm::*;
use gust_tests::sim::cluster::plan::Kind::*;
use gust_tests::sim::cluster::{Counters, Plan, run};

/// `GUST_TRACE` prints the trace also of a plan that holds.
pub fn holds(seed: u64, actions: &[(i64, i64, Action)]) -> Counters {
    let plan = Plan { seed, actions: actions.to_vec() };
    run(&plan, None, std::env::var_os("GUST_TRACE").is_some())
        .unwrap_or_else(|_| panic!("{plan} {:?}", run(&plan, None, true)))
        .counters
}

/// A change of timing can take a seed past its fault: `damage.rs` aims at the same ones.
#[test]
fn seeds_that_failed_once() {
    for seed in [
        537, 716, 1409, 1733, 1915, 2184, 2519, 2568, 2789, 2963, 3074, 3134, 3257, 3265, 3348,
        3350, 3493, 3643, 3881, 4539, 4648, 4885, 5608, 5687, 5959, 7364, 7464, 8629, 9925, 13854,
        13923, 15983,
    ] {
        let counters = holds(seed, &Plan::draw(seed).actions);
        assert_eq!(counters.get("undetectable losses"), None, "seed {seed}");
    }
}

#[test]
fn a_stream_that_was_scaled_down_survives_a_restart_before_its_next_message() {
    holds(1, &[(0, 0, Create(0, All, 7)), (2000, 0, Place(0, 1)), (8000, 100, Kill(0))]);
}

#[test]
fn an_emptied_server_that_has_to_ask_twice_gets_its_streams() {
    let mut actions = vec![(0, 0, Create(0, All, 31)), (2000, 100, Wipe(4))];
    actions.extend((0..4).map(|at| (2000, 6000, SlowLink(at, 1, 800))));
    holds(1, &actions);
}

#[test]
fn a_stream_that_moved_away_does_not_keep_the_log_after_a_restart() {
    holds(
        1,
        &[
            (0, 0, Create(0, All, 7)),
            (0, 0, Create(1, All, 7)),
            (2000, 0, Place(0, 14)),
            (8000, 100, Kill(0)),
            (9000, 2000, Load(1)),
        ],
    );
}

#[test]
fn a_server_that_is_stopped_after_its_log_failed_remembers_who_it_is() {
    holds(
        584,
        &[
            (0, 0, Create(0, LastPerSubject, 16)),
            (0, 0, Create(1, LastPerSubject, 31)),
            (1874, 718, Load(0)),
            (1901, 837, Checkpoint(0)),
            (2212, 8888, FailSync(0)),
            (2960, 347, Load(1)),
            (4279, 155, Stop(0)),
        ],
    );
}

#[test]
fn a_server_that_lost_the_start_of_its_log_begins_no_replica_anew() {
    holds(1089, &[(0, 0, Create(2, Last, 14)), (3026, 98, Damage(2, Cut, 191))]);
}

#[test]
fn replicas_that_found_no_room_for_their_files_get_them_later() {
    holds(1, &[(0, 3000, FullDisk(1)), (0, 3000, FullDisk(2)), (0, 0, Create(0, All, 7))]);
}

#[test]
fn a_registry_from_a_leader_does_not_take_the_term_of_the_entry_it_replaced() {
    holds(
        7675,
        &[
            (0, 0, Create(0, LastPerSubject, 1)),
            (0, 0, Create(1, WorkQueue, 28)),
            (2388, 1031, Load(0)),
            (2701, 2301, PowerCutIn(0, 60)),
            (2786, 5372, LameDuck(0)),
            (4756, 4462, Partition(2)),
            (5090, 39, Place(0, 31)),
            (6252, 286, Place(1, 2)),
            (6256, 1184, PowerCut(16)),
            (6431, 1444, SlowLink(0, 0, 1633)),
            (6500, 6395, LameDuck(1)),
            (9215, 419, StepDown(3)),
            (9413, 4030, Partition(6)),
        ],
    );
}

#[test]
fn a_replica_that_has_left_misses_nothing_of_the_log() {
    holds(
        10281,
        &[
            (0, 0, Create(0, WorkQueue, 22)),
            (0, 0, Create(1, All, 31)),
            (0, 0, Create(2, WorkQueue, 4)),
            (835, 628, Load(2)),
            (876, 665, Load(1)),
            (901, 210, PowerCut(31)),
            (1068, 1181, PowerCutIn(2, 29)),
            (1225, 847, Place(1, 21)),
            (1707, 645, Load(1)),
            (1707, 3685, PowerCutIn(2, 38)),
            (1726, 14, LameDuck(2)),
            (1788, 1418, StepDown(1)),
            (2094, 941, LameDuck(3)),
            (2103, 55, StepDown(1)),
            (2829, 5156, Place(1, 8)),
            (3408, 1231, PowerCut(31)),
        ],
    );
}

#[test]
fn what_a_failed_sync_has_dropped_is_not_passed_over() {
    holds(
        33566,
        &[
            (0, 0, Create(0, WorkQueue, 1)),
            (0, 0, Create(1, WorkQueue, 14)),
            (0, 0, Create(2, Last, 14)),
            (1748, 482, Load(2)),
            (2548, 583, Load(1)),
            (2667, 508, PowerCut(4)),
            (2927, 410, LameDuck(2)),
            (4423, 968, Load(0)),
            (4423, 422, SlowDisk(2, 720)),
            (4556, 884, Load(2)),
            (4621, 707, PowerCut(31)),
            (4795, 533, PowerCut(31)),
            (12024, 404, Load(0)),
            (12462, 754, FailSync(0)),
            (12759, 641, Load(0)),
        ],
    );
    holds(
        19426,
        &[
            (0, 0, Create(0, LastPerSubject, 4)),
            (0, 0, Create(1, All, 31)),
            (0, 0, Create(2, Last, 8)),
            (3409, 1014, Load(0)),
            (3526, 646, Load(2)),
            (3539, 86, Place(2, 22)),
            (3885, 3007, Swap(4, 1)),
            (3888, 1629, Place(0, 25)),
            (3970, 7148, FailSync(2)),
            (4044, 66, PowerCutIn(3, 7)),
            (4091, 647, Place(2, 1)),
        ],
    );
}

#[test]
fn a_stream_with_one_replica_that_moves_delivers_only_what_is_logged() {
    holds(
        31516,
        &[
            (0, 0, Create(2, Last, 4)),
            (2870, 1090, Load(2)),
            (2898, 70, Place(2, 21)),
            (8992, 7600, Freeze(2)),
            (11611, 1026, Load(2)),
        ],
    );
}
