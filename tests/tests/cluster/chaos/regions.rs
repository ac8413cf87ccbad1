//! Gateways over links that are slow or cut.

use super::links::NEEDS;
use super::network::{Network, isolated};
use super::relay::Relay;
use crate::gateways::{joined, member};
use crate::world::{DEADLINE, connect, wait_for};
use async_nats::{Client, Request};
use futures_util::future::join_all;
use gust_tests::process::Server;
use std::time::{Duration, Instant};

/// The clusters and their sizes; each is a machine of the network.
const REGIONS: [(&str, usize); 3] = [("east", 3), ("west", 3), ("far", 1)];

fn region(machine: &[String], at: usize) -> Vec<Server> {
    let (host, (name, size)) = (Network::host(at), REGIONS[at]);
    let known = [0, 1, 2]
        .map(|n| format!("{{ name: {}, url: \"nats://{}:7000\" }}", REGIONS[n].0, Network::host(n)))
        .join(",");
    let start = |n| {
        // Round trips are measured often, and it is not pings that notice the cut.
        let config = format!(
            "server_name: {name}{n}, ping_interval: \"500ms\", ping_max: 1000
            cluster {{ listen: \"{host}:600{n}\", routes: [\"nats://{host}:6000\"] }}
            gateway {{ name: {name}, listen: \"{host}:700{n}\", advertise: \"{host}:700{n}\"
                write_deadline: \"2s\", authorization {{ timeout: 60 }}, gateways: [{known}] }}"
        );
        Server::behind(machine, &["-a", &host], &config).unwrap()
    };
    let servers: Vec<_> = (0..size).map(start).collect();
    servers.iter().for_each(|server| wait_for(server, size - 1));
    servers
}

/// Waits until `name` answers each of 50 requests, which no choice by chance would do.
async fn served_by(client: &Client, name: &str) {
    let end = Instant::now() + 3 * DEADLINE;
    loop {
        let ask =
            |_| client.send_request("work", Request::new().timeout(Some(Duration::from_secs(2))));
        let answers = join_all((0..50).map(ask)).await;
        if answers.iter().all(|answer| answer.as_ref().is_ok_and(|m| m.payload == name)) {
            return;
        }
        assert!(Instant::now() < end, "not all are from {name}: {answers:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[test]
fn work_goes_to_the_nearest_cluster_that_can_be_reached() {
    isolated(async |network| {
        let Some(mut network) = network else { return gust_tests::skip(NEEDS) };
        let (machines, relay) = (REGIONS.map(|_| network.add()), Relay::default());
        // The only way to the far one is through the relay.
        network.partition(&[2]);
        relay.carry(&network, 2, 7000).await;
        relay.delay(2, 50);
        let [far, mut east, west] = [2, 0, 1].map(|at| region(&machines[at], at));
        joined(east.iter().chain(&west), 4);
        let client = connect(&east[1].url).await;
        for (at, name) in [(&far[0], "far"), (&west[2], "west"), (&east[2], "east")] {
            member(at, name, &client).await;
            served_by(&client, name).await;
        }
        east.remove(2).kill().unwrap();
        served_by(&client, "west").await;

        network.partition(&[1]);
        served_by(&client, "far").await;
        joined(east.iter().chain(&west), 1);
        served_by(&connect(&west[0].url).await, "west").await;
        assert_eq!(east[1].get("/healthz").unwrap().0, 200);

        network.heal();
        served_by(&client, "west").await;
        joined(&east, 4);
        joined(&west, 3);
    });
}
