//! Streams get more replicas, fewer, and others, while they are used.

use crate::operations::eventually;
use crate::replicas::{info, place_of_leader, store, three, wait_until_equal};
use crate::streams::{api, backup, create, restore, wait_for_leader};
use crate::world::{Cluster, DEADLINE, connect, until, wait_for};
use async_nats::Client;
use serde_json::{Value, json};
use std::fs;
use std::time::{Duration, Instant};

/// Waits until a stream has so many replicas that are equal, and no others.
async fn wait_for_replicas(c: &Client, name: &str, replicas: usize) -> Value {
    let end = Instant::now() + DEADLINE;
    loop {
        let info = info(c, name).await;
        let others = info["cluster"]["replicas"].as_array().map_or(0, Vec::len);
        if others + 1 == replicas {
            wait_until_equal(c, name, replicas).await;
            return info;
        }
        assert!(Instant::now() < end, "{replicas} wanted: {info}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn scale(c: &Client, config: &Value, replicas: usize) {
    let mut config = config.clone();
    config["num_replicas"] = replicas.into();
    let name = config["name"].as_str().unwrap().to_owned();
    let done = api(c, &format!("STREAM.UPDATE.{name}"), config).await;
    assert_eq!(done["config"]["num_replicas"], replicas, "{done}");
}

/// Has each server lead that is there, and looks at what it has.
async fn compare(c: &Client, name: &str, servers: &[usize], messages: u64) {
    for n in servers {
        let body = json!({ "placement": { "preferred": format!("n{}", n + 1) } });
        let end = Instant::now() + DEADLINE;
        while place_of_leader(c, name).await != *n {
            api(c, &format!("STREAM.LEADER.STEPDOWN.{name}"), body.clone()).await;
            assert!(Instant::now() < end, "n{} does not lead", n + 1);
        }
        let state = info(c, name).await["state"].clone();
        assert_eq!(state["messages"].as_u64(), Some(messages), "n{}: {state}", n + 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_come_and_go_under_load() {
    let cluster = three().await;
    let c = cluster.client(0).await;
    let config = create(&c, "S", json!({ "subjects": ["s"] })).await["config"].clone();
    let (writer, mut stored) = (cluster.client(1).await, 0);
    for replicas in [3, 1, 3, 2, 3] {
        scale(&c, &config, replicas).await;
        for _ in 0..50 {
            stored += 1;
            assert_eq!(store(&writer, "s", &format!("{stored}")).await, stored);
        }
        wait_for_replicas(&c, "S", replicas).await;
    }
    compare(&c, "S", &[0, 1, 2], stored).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_moves_to_another_server_with_all_it_has() {
    let cluster = Cluster::start(4, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    let c = cluster.client(0).await;
    for (name, replicas) in [("ONE", 1), ("THREE", 3)] {
        create(&c, name, json!({ "num_replicas": replicas })).await;
        for n in 1..=20 {
            assert_eq!(store(&c, &format!("{name}.x"), &format!("{n}")).await, n);
        }
        let from = place_of_leader(&c, name).await;
        let peer = json!({ "peer": format!("n{}", from + 1) });
        let done = api(&c, &format!("STREAM.PEER.REMOVE.{name}"), peer).await;
        assert_eq!(done["success"], true, "{done}");
        let end = Instant::now() + DEADLINE;
        let has_left =
            |info: &Value| !info["cluster"].to_string().contains(&format!("n{}", from + 1));
        while !has_left(&wait_for_replicas(&c, name, replicas).await) {
            assert!(Instant::now() < end, "it is still there");
        }
        assert_eq!(store(&c, &format!("{name}.x"), "last").await, 21);
        let files = cluster.servers[from].store.join(format!("jetstream/$G/streams/{name}"));
        while files.exists() {
            assert!(Instant::now() < end, "its files stay");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    let unknown = api(&c, "STREAM.PEER.REMOVE.ONE", json!({ "peer": "n9" })).await;
    assert_eq!(unknown["error"]["err_code"], 10040, "{unknown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_leaves_a_peer_if_its_stream_has_another_server_for_it() {
    let cluster = three().await;
    let c = cluster.client(0).await;
    create(&c, "S", json!({ "num_replicas": 3 })).await;
    for (name, replicas) in [("ONE", 1), ("ALL", 3)] {
        let config = json!({ "durable_name": name, "num_replicas": replicas });
        let body = json!({ "stream_name": "S", "config": config });
        assert_eq!(api(&c, &format!("CONSUMER.CREATE.S.{name}"), body).await["name"], name);
    }
    for verb in ["REMOVE", "EVACUATE"] {
        wait_for_replicas(&c, "S", 3).await;
        let remove = async |consumer: &str, peer: &str| {
            api(&c, &format!("CONSUMER.PEER.{verb}.S.{consumer}"), json!({ "peer": peer })).await
        };
        for (consumer, peer, code) in
            [("NONE", "n1", 10014), ("ONE", "", 10003), ("ONE", "n9", 10040), ("ALL", "n2", 10075)]
        {
            assert_eq!(remove(consumer, peer).await["error"]["err_code"], code);
        }
        // An election can come in between.
        let moves = async || {
            let from = place_of_leader(&c, "S").await;
            let answer = remove("ONE", &format!("n{}", from + 1)).await;
            json!({ "answer": answer, "moved": place_of_leader(&c, "S").await != from })
        };
        eventually(moves, |seen| seen["answer"]["success"] == true && seen["moved"] == true).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_replicas_are_made_anew_without_a_person() {
    let mut cluster = three().await;
    let c = cluster.client(0).await;
    create(&c, "S", json!({ "num_replicas": 3, "subjects": ["s"] })).await;
    for n in 1..=50 {
        store(&c, "s", &format!("{n}")).await;
    }
    let at = (place_of_leader(&c, "S").await + 1) % 3;
    let c = connect(&cluster.servers[(at + 1) % 3].url).await;
    // Its files go while it runs, then while it does not, then all that the server has.
    let files = "jetstream/$G/streams/S";
    fs::remove_dir_all(cluster.servers[at].store.join(files)).unwrap();
    let end = Instant::now() + DEADLINE;
    while !cluster.servers[at].store.join(files).exists() {
        assert!(Instant::now() < end, "it is not made anew: {}", cluster.servers[at].log());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    wait_for_replicas(&c, "S", 3).await;
    for part in [files, "jetstream"] {
        cluster.servers[at].kill().unwrap();
        fs::remove_dir_all(cluster.servers[at].store.join(part)).unwrap();
        store(&c, "s", &format!("{part}-less")).await;
        cluster.servers[at].launch().unwrap();
        wait_for(&cluster.servers[at], 2);
        wait_for_replicas(&c, "S", 3).await;
    }
    compare(&c, "S", &[at], 52).await;
    let server = &cluster.servers[at];
    until(|| server.log(), || server.get("/healthz").unwrap().0 == 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_restored_gets_its_replicas() {
    let cluster = three().await;
    let c = cluster.client(0).await;
    let config =
        create(&c, "S", json!({ "num_replicas": 3, "subjects": ["s"] })).await["config"].clone();
    for n in 1..=20 {
        store(&c, "s", &format!("{n}")).await;
    }
    let data = backup(&c, "S").await;
    api(&c, "STREAM.DELETE.S", json!({})).await;
    let restored = restore(&c, &config, &data).await;
    assert!(restored["error"].is_null(), "{restored}");
    wait_for_replicas(&c, "S", 3).await;
    compare(&c, "S", &[0, 1, 2], 20).await;
}
