//! Five nodes under faults, simulated from seeds: see `docs/testing.md`.

use gust_node::mistake::Mistake;
use gust_tests::sim::cluster::reduce::reduce;
use gust_tests::sim::cluster::{Counters, Plan, run};
use gust_tests::sim::seeds;

/// Least counts in ten seeds, about a third of the usual ones.
const FLOORS: [(&str, u64); 9] = [
    ("acks", 500),
    ("deliveries", 600),
    ("duplicates", 10),
    ("elections", 40),
    ("copies", 12),
    ("joint changes", 6),
    ("partitions", 9),
    ("power cuts", 20),
    ("damaged files", 3),
];

/// Each mistake, the invariant that has to catch it, and a seed in which it does. When a change
/// of the nodes makes that another one, the search goes on from there and prints it.
const MISTAKES: [(Mistake, &str, u64); 11] = [
    (Mistake::VoterForgets, "no_amnesia", 114),
    (Mistake::UnprovenDelete, "no_unproven_delete", 3),
    (Mistake::AckUnsynced, "acked", 0),
    (Mistake::ConfirmsUnsynced, "acked", 0),
    (Mistake::ApplyLooksAround, "one_state", 1),
    (Mistake::LeadsEarly, "one_content", 14),
    (Mistake::VoteRecycled, "no_amnesia", 0),
    (Mistake::SnapshotEarly, "one_state", 3),
    (Mistake::LeaderStays, "liveness", 3),
    (Mistake::CommitUnlogged, "no_amnesia", 3),
    (Mistake::OldRegistry, "no_unproven_delete", 43),
];

#[test]
fn a_cluster_keeps_its_promises_and_recovers() {
    let (range, print) = seeds(0..30);
    let (mut counters, mut recoveries, mut failed) = (Counters::new(), Vec::new(), Vec::new());
    for seed in range {
        let mut plan = Plan::draw(seed);
        let has = |var| std::env::var(var).ok().map(|action| plan.to_string().contains(&action));
        if has("GUST_WITH") == Some(false) || has("GUST_WITHOUT") == Some(true) {
            continue;
        }
        if std::env::var_os("GUST_REDUCE").is_some() {
            plan = reduce(plan, None);
            eprintln!("{plan}");
        }
        match run(&plan, None, print) {
            Ok(outcome) => {
                if outcome.counters.contains_key("undetectable losses") {
                    eprintln!("an undetectable loss in seed {seed}");
                }
                outcome.counters.iter().for_each(|(k, n)| *counters.entry(k).or_default() += n);
                recoveries.push(outcome.recovery_ms);
            }
            Err(violation) => {
                eprintln!("seed {seed}: {violation}");
                failed.push(seed);
            }
        }
    }
    recoveries.sort_unstable();
    let (median, most) = (recoveries.get(recoveries.len() / 2), recoveries.last());
    eprintln!("{counters:?}; ms to recover: median {median:?}, most {most:?}");
    assert!(
        failed.is_empty(),
        "seeds {failed:?} fail; for a short trace of one: GUST_SEED=n GUST_REDUCE=1 cargo test \
         -p gust-tests --test sim a_cluster"
    );
    let excused = counters.get("undetectable losses").copied().unwrap_or(0);
    assert!(
        excused <= 1 + recoveries.len() as u64 / 1000,
        "{excused} undetectable losses are no chance"
    );
    let is_fair = recoveries.len() >= 30 && std::env::var_os("GUST_WITHOUT").is_none();
    for (what, least) in FLOORS.iter().filter(|_| is_fair) {
        let count = counters.get(what).copied().unwrap_or(0);
        assert!(10 * count >= least * recoveries.len() as u64, "blind: only {count} {what}");
    }
}

#[test]
fn a_plan_runs_twice_alike() {
    for plan in [1, 1_000_003].map(Plan::draw) {
        assert_eq!(run(&plan, None, false), run(&plan, None, false), "seed {}", plan.seed);
    }
}

#[test]
fn a_failing_plan_is_reduced_to_what_it_takes() {
    let mistake = Some(Mistake::AckUnsynced);
    let fails = |plan: &Plan| run(plan, mistake, false).is_err_and(|v| v.invariant == "acked");
    let long = (0..20).map(Plan::draw).find(fails).expect("nothing is ever synced");
    let short = reduce(long, mistake);
    assert!(fails(&short) && short.actions.len() == 1, "one stream will do: {short}");
}

/// `GUST_MISTAKE=name` tries one of them.
#[test]
fn every_mistake_of_a_replica_is_noticed() {
    let only = std::env::var("GUST_MISTAKE").ok();
    let is_missed = |(mistake, invariant, first): &(Mistake, &str, u64)| {
        let is_caught = |seed: u64| {
            let Err(violation) = run(&Plan::draw(seed), Some(*mistake), false) else {
                return false;
            };
            eprintln!("{mistake:?}, seed {seed}: {violation}");
            violation.invariant == *invariant
        };
        only.as_ref().is_none_or(|name| *name == format!("{mistake:?}"))
            && !(*first..first + 600).any(is_caught)
    };
    let missed: Vec<_> = MISTAKES.into_iter().filter(is_missed).collect();
    assert!(missed.is_empty(), "{missed:?}");
}
