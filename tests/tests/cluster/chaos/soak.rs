//! Long runs, outside the gate.

use super::disks::{damage, files};
use super::network::isolated;
use super::rig::Rig;
use gust_tests::sim::cluster::plan::Harm;
use gust_tests::sim::rng::Rng;
use gust_tests::sim::seeds;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

#[test]
#[ignore = "takes minutes: docs/testing.md"]
fn every_kind_of_file_is_flipped_cut_and_zeroed() {
    isolated(async |mut network| {
        let mut rig = Rig::new(3, network.as_mut()).start().await;
        let kind =
            |path: &PathBuf| path.to_string_lossy().replace(|c: char| c.is_ascii_hexdigit(), "");
        let mut rng = Rng::new(seeds(0..1).0.start);
        rig.servers[1].restart().unwrap();
        for harm in [Harm::Flip, Harm::Cut, Harm::Zero] {
            let mut done = BTreeSet::new();
            loop {
                rig.recovers().await;
                let server = &mut rig.servers[1];
                if rng.one_in(2) { server.kill() } else { server.stop() }.unwrap();
                let next = files(&server.store).into_iter().rfind(|path| done.insert(kind(path)));
                next.iter().for_each(|path| damage(path, harm, rng.below(100) as usize));
                server.launch().unwrap();
                let begun = Instant::now();
                rig.verify().await;
                eprintln!("healed and compared after {:.1?}", begun.elapsed());
                rig.load.start(&rig.clients);
                if next.is_none() {
                    break;
                }
            }
        }
    });
}

/// One round for each of `GUST_SEEDS`. The next does not wait until the cluster has recovered.
#[test]
#[ignore = "takes minutes: docs/testing.md"]
fn random_faults_hit_two_of_five() {
    isolated(async |network| {
        let mut network = network.expect("this needs user namespaces, ip and nft");
        let mut rig = Rig::new(5, Some(&mut network)).start().await;
        for seed in seeds(0..30).0 {
            let mut rng = Rng::new(seed);
            let leader = rig.leader().await;
            let victims = [leader, (leader + 1 + rng.below(4) as usize) % 5];
            let faults = victims.map(|at| (at, *rng.pick(&["kill", "stop", "freeze", "cut"])));
            eprintln!("round {seed}: {faults:?}");
            for (at, fault) in faults {
                match fault {
                    "kill" => rig.servers[at].kill().unwrap(),
                    "stop" => rig.servers[at].stop().unwrap(),
                    "freeze" => rig.signal(at, "STOP"),
                    _ => network.partition(&[at]),
                }
            }
            rig.load.goes_on().await;
            network.heal();
            for (at, fault) in faults {
                match fault {
                    "kill" | "stop" => {
                        let during_start = Duration::from_millis(rng.below(400));
                        rig.servers[at].launch_and_kill(during_start).unwrap();
                        rig.servers[at].launch().unwrap();
                    }
                    _ => rig.signal(at, "CONT"),
                }
            }
        }
        rig.verify().await;
    });
}
