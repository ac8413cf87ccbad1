//! Links between servers are cut and slowed, while clients reach all of them.

use super::network::isolated;
use super::relay::Relay;
use super::rig::Rig;

pub const NEEDS: &str = "user namespaces, ip and nft";

#[test]
fn a_leader_is_cut_off_with_a_minority_and_then_from_one_server() {
    isolated(async |network| {
        let Some(mut network) = network else { return gust_tests::skip(NEEDS) };
        let mut rig = Rig::new(5, Some(&mut network)).start().await;
        let at = rig.leader().await;
        network.partition(&[at, (at + 1) % 5]);
        rig.load.goes_on().await;
        rig.doctor_finds((at + 2) % 5, &["server_silent", "server_down"], Some(at)).await;
        rig.doctor_finds(at, &["no_quorum"], None).await;
        network.heal();
        rig.recovers().await;
        let at = rig.leader().await;
        network.cut(at, (at + 1) % 5);
        rig.doctor_finds((at + 2) % 5, &["server_cut_off"], None).await;
        rig.load.goes_on().await;
        network.heal();
        rig.verify().await;
    });
}

#[test]
fn a_leader_on_slow_links_dies_with_much_under_way() {
    isolated(async |network| {
        let Some(mut network) = network else { return gust_tests::skip(NEEDS) };
        let (rig, relay) = (Rig::new(3, Some(&mut network)), Relay::default());
        for (at, port) in rig.route_ports.iter().enumerate() {
            relay.carry(&network, at, *port).await;
        }
        let mut rig = rig.start().await;
        let at = rig.leader().await;
        relay.delay(at, 150);
        rig.load.goes_on().await;
        rig.servers[at].kill_and_restart().unwrap();
        rig.recovers().await;
        // So slow that it counts as gone, and all it said arrives after the next election.
        let at = rig.leader().await;
        relay.delay(at, 8000);
        rig.load.goes_on().await;
        relay.delay(at, 0);
        rig.verify().await;
    });
}
