//! Replicas that are made from others: across keys, out of memory, and in the place of damaged ones.

use crate::faults::damage;
use crate::replicas::{info, place_of_leader, store, three, wait_until_equal};
use crate::streams::{api, backup, create, restore, wait_for_leader};
use crate::world::{Cluster, DEADLINE, next, within};
use async_nats::Client;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

async fn scale(c: &Client, replicas: usize) {
    let mut config = info(c, "S").await["config"].clone();
    config["num_replicas"] = replicas.into();
    let answer = api(c, "STREAM.UPDATE.S", config).await;
    assert!(answer["error"].is_null(), "{answer}");
    wait_until_equal(c, "S", replicas).await;
}

async fn lead(c: &Client, at: usize) {
    let end = Instant::now() + DEADLINE;
    while place_of_leader(c, "S").await != at {
        let to = json!({ "placement": { "preferred": format!("n{}", at + 1) } });
        let answer = api(c, "STREAM.LEADER.STEPDOWN.S", to).await;
        assert!(Instant::now() < end, "{answer}");
    }
}

/// Stores 40 messages of 20 kB.
async fn fill(c: &Client) {
    for n in 1..=40 {
        store(c, &format!("S.xxxxxxxxx.{n}"), &format!("{n} {}", "x".repeat(20_000))).await;
    }
}

/// What the leader says of those.
async fn messages(c: &Client) -> Vec<Value> {
    let mut all = Vec::new();
    for n in 1..=40 {
        let body = json!({ "next_by_subj": format!("S.*.{n}") });
        all.push(api(c, "STREAM.MSG.GET.S", body).await["message"].take());
    }
    all
}

/// Starts all servers anew; then each has these messages.
async fn all_have(cluster: &mut Cluster, expected: &[Value]) -> Client {
    cluster.servers.iter_mut().for_each(|s| s.kill().unwrap());
    cluster.servers.iter_mut().for_each(|s| s.launch().unwrap());
    cluster.servers.iter().for_each(wait_for_leader);
    let c = cluster.client(0).await;
    for at in 0..3 {
        lead(&c, at).await;
        assert!(messages(&c).await == expected, "{}", cluster.servers[at].log());
    }
    c
}

fn shows_messages(path: &Path) -> bool {
    Command::new("grep").args(["-rqF", "xxxxxxxxx"]).arg(path).status().unwrap().success()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_server_stores_its_replica_under_its_own_key_or_none() {
    let first = "server_tags: [first]\njetstream { key: one }";
    let mut cluster = Cluster::of(&[first, "jetstream { key: two, cipher: aes }", "jetstream {}"]);
    cluster.servers.iter().for_each(wait_for_leader);
    let c = cluster.client(0).await;
    // Several blocks.
    let config = json!({ "max_bytes": 2 << 20, "placement": { "tags": ["first"] } });
    let mut config = create(&c, "S", config).await["config"].take();
    config["placement"].take();
    api(&c, "STREAM.UPDATE.S", config).await;
    fill(&c).await;
    let expected = messages(&c).await;
    assert!(expected.iter().all(Value::is_object));
    scale(&c, 3).await;
    assert_eq!(store(&c, "S.later", "later xxxxxxxxx").await, 41);
    all_have(&mut cluster, &expected).await;
    let shown: Vec<bool> = cluster.servers.iter().map(|s| shows_messages(&s.store)).collect();
    assert_eq!(shown, [false, false, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_in_memory_gets_replicas_with_all_it_has() {
    let mut cluster = three().await;
    let c = cluster.client(0).await;
    create(&c, "S", json!({ "storage": "memory" })).await;
    fill(&c).await;
    for seq in [1, 7, 40] {
        api(&c, "STREAM.MSG.DELETE.S", json!({ "seq": seq })).await;
    }
    let config = json!({ "durable_name": "D", "ack_policy": "explicit" });
    api(&c, "CONSUMER.CREATE.S.D", json!({ "stream_name": "S", "config": config })).await;
    let mut pulled = c.subscribe("pulled").await.unwrap();
    c.publish_with_reply("$JS.API.CONSUMER.MSG.NEXT.S.D", "pulled", "".into()).await.unwrap();
    let first = next(&mut pulled).await;
    within(c.request(first.reply.unwrap(), "".into())).await.unwrap();
    let expected = messages(&c).await;
    scale(&c, 3).await;
    assert_eq!(store(&c, "S.later", "later").await, 41);
    let c = all_have(&mut cluster, &expected).await;
    assert_eq!(api(&c, "CONSUMER.INFO.S.D", json!({})).await["ack_floor"]["stream_seq"], 2);
    assert_eq!(store(&c, "S.again", "5").await, 5, "its id is still known");
    // A restore begins on one server as well.
    let (config, data) = (info(&c, "S").await["config"].take(), backup(&c, "S").await);
    api(&c, "STREAM.DELETE.S", json!({})).await;
    let restored = restore(&c, &config, &data).await;
    assert!(restored["error"].is_null(), "{restored}");
    wait_until_equal(&c, "S", 3).await;
    lead(&c, (place_of_leader(&c, "S").await + 1) % 3).await;
    assert!(messages(&c).await == expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_that_nobody_reads_is_found_and_mended_on_two_of_three() {
    let mut cluster = three().await;
    let c = cluster.client(0).await;
    create(&c, "S", json!({ "num_replicas": 3 })).await;
    fill(&c).await;
    let expected = messages(&c).await;
    wait_until_equal(&c, "S", 3).await;
    for server in &mut cluster.servers[1..] {
        // An orderly stop leaves all of it in the blocks.
        server.stop().unwrap();
        let mut dirs = fs::read_dir(server.store.join("jetstream/$G/streams/S")).unwrap();
        assert!(damage(&dirs.next().unwrap().unwrap().path()) > 0);
        server.launch().unwrap();
    }
    let end = Instant::now() + 4 * DEADLINE;
    for server in &cluster.servers[1..] {
        while !server.log().contains("going on from a copy") {
            assert!(Instant::now() < end, "{}", server.log());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    wait_until_equal(&c, "S", 3).await;
    all_have(&mut cluster, &expected).await;
}
