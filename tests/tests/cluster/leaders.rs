//! What clients notice when the leader of a stream changes, or there is none.

use crate::replicas::{info, place_of_leader, store, three, wait_until_equal};
use crate::streams::{api, create, publish, wait_for_leader};
use crate::world::{Cluster, DEADLINE, next, wait_for, within};
use async_nats::{Client, RequestErrorKind};
use gust_tests::process::Server;
use serde_json::{Value, json};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

/// A cluster with the stream S, whose subjects all servers know, and a client of each.
async fn cluster_with(config: Value) -> (Cluster, Vec<Client>) {
    let cluster = three().await;
    create(&cluster.client(0).await, "S", config).await;
    let mut clients = Vec::new();
    for n in 0..3 {
        clients.push(cluster.client(n).await);
        store(&clients[n], "S.first", &format!("first-{n}")).await;
    }
    cluster.servers.iter().for_each(wait_for_leader);
    (cluster, clients)
}

fn signal(server: &Server, name: &str) {
    let line = format!("kill -{name} {}", server.pid());
    assert!(Command::new("sh").args(["-c", &line]).status().unwrap().success());
}

/// Publishes with 20 under way until told to stop, and never tries again. Each message must be
/// acknowledged, with sequences in the order they were sent. Returns how many there were.
async fn publish_on(c: Client, stop: Arc<AtomicBool>) -> usize {
    let inbox = c.new_inbox();
    let mut acks = c.subscribe(format!("{inbox}.*")).await.unwrap();
    let (mut sent, mut seqs) = (0, Vec::new());
    loop {
        while sent < seqs.len() + 20 && !stop.load(Relaxed) {
            c.publish_with_reply("S.x", format!("{inbox}.{sent}"), "x".into()).await.unwrap();
            sent += 1;
        }
        if seqs.len() == sent {
            seqs.sort_unstable();
            assert!(seqs.is_sorted_by_key(|(_, seq)| *seq), "one overtook another");
            return sent;
        }
        let m = next(&mut acks).await;
        let ack: Value = serde_json::from_slice(&m.payload).unwrap_or_else(|_| panic!("{m:?}"));
        assert!(ack["error"].is_null(), "{ack}");
        let number: usize = m.subject.rsplit('.').next().unwrap().parse().unwrap();
        seqs.push((number, ack["seq"].as_u64().unwrap()));
    }
}

async fn step_down(c: &Client) {
    let (before, end) = (place_of_leader(c, "S").await, Instant::now() + DEADLINE);
    while place_of_leader(c, "S").await == before {
        let answer = api(c, "STREAM.LEADER.STEPDOWN.S", json!({})).await;
        assert!(Instant::now() < end, "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn publishers_lose_nothing_and_keep_their_order_when_leaders_step_down() {
    let (_cluster, clients) = cluster_with(json!({ "num_replicas": 3 })).await;
    // With these, messages go to all servers whoever leads, and still must be stored once.
    let mut listeners = Vec::new();
    for c in &clients {
        listeners.push(c.subscribe("S.x").await.unwrap());
    }
    let stop = Arc::new(AtomicBool::new(false));
    let publishers = clients.iter().map(|c| tokio::spawn(publish_on(c.clone(), stop.clone())));
    let publishers: Vec<_> = publishers.collect();
    for n in 0..12 {
        step_down(&clients[n % 3]).await;
    }
    stop.store(true, Relaxed);
    let mut sent = 3;
    for publisher in publishers {
        sent += publisher.await.unwrap();
    }
    assert_eq!(info(&clients[0], "S").await["state"]["messages"], sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_stops_or_is_a_lame_duck_hands_over_first() {
    let (mut cluster, _) = cluster_with(json!({ "num_replicas": 3 })).await;
    for how in ["TERM", "USR2"] {
        let at = place_of_leader(&cluster.client(0).await, "S").await;
        let c = cluster.client((at + 1) % 3).await;
        let before = store(&c, "S.x", how).await as usize;
        let stop = Arc::new(AtomicBool::new(false));
        let publisher = tokio::spawn(publish_on(c.clone(), stop.clone()));
        signal(&cluster.servers[at], how);
        cluster.servers[at].wait(2 * DEADLINE).unwrap();
        stop.store(true, Relaxed);
        let sent = publisher.await.unwrap();
        assert_eq!(info(&c, "S").await["state"]["messages"], before + sent);
        cluster.servers[at].launch().unwrap();
        cluster.wait(3);
        wait_for_leader(&cluster.servers[at]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_go_on_after_a_hand_over() {
    let (_cluster, clients) = cluster_with(json!({ "num_replicas": 3 })).await;
    let c = &clients[(place_of_leader(&clients[0], "S").await + 1) % 3];
    let durable = json!({ "durable_name": "D", "ack_policy": "explicit" });
    let ordered = json!({ "name": "O", "ack_policy": "none", "mem_storage": true,
        "num_replicas": 1, "deliver_subject": "pushed", "inactive_threshold": 60_000_000_000u64 });
    for (name, config) in [("D", durable), ("O", ordered)] {
        let body = json!({ "stream_name": "S", "config": config });
        let made = api(c, &format!("CONSUMER.CREATE.S.{name}"), body).await;
        assert!(made["error"].is_null(), "{made}");
    }
    // Only now, and on another server than the leader's.
    let mut pushed = c.subscribe("pushed").await.unwrap();
    let mut pulled = c.subscribe("pulled").await.unwrap();
    let pull = || c.publish_with_reply("$JS.API.CONSUMER.MSG.NEXT.S.D", "pulled", "10".into());
    pull().await.unwrap();
    for _ in 0..3 {
        next(&mut pushed).await;
        within(c.request(next(&mut pulled).await.reply.unwrap(), "".into())).await.unwrap();
    }
    step_down(c).await;
    assert_eq!(next(&mut pulled).await.description.as_deref(), Some("Leadership Change"));
    pull().await.unwrap();
    publish(c, "S.x", "after").await;
    for sub in [&mut pushed, &mut pulled] {
        let m = next(sub).await;
        assert!(m.payload == "after" && m.reply.as_ref().unwrap().contains(".1.4.4."), "{m:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_shows_what_was_acknowledged_and_the_last_one_still_does() {
    let config = json!({ "num_replicas": 3, "allow_direct": true });
    let (mut cluster, clients) = cluster_with(config).await;
    let get = async |c: &Client| {
        within(c.request("$JS.API.DIRECT.GET.S.S.key", "".into())).await.unwrap().payload
    };
    for n in 0..100 {
        store(&clients[n % 3], "S.key", &n.to_string()).await;
        assert_eq!(get(&clients[n / 3 % 3]).await, n.to_string());
    }
    let leader = place_of_leader(&clients[0], "S").await;
    let last = (leader + 1) % 3;
    let (c, server) = (&clients[last], &cluster.servers[last]);
    crate::world::until(|| server.log(), || crate::world::get(server, "/jsz")["messages"] == 103);
    for gone in [(leader + 2) % 3, leader] {
        cluster.servers[gone].kill().unwrap();
    }
    wait_for(&cluster.servers[last], 0);
    assert_eq!(get(c).await, "99");
    let refused = within(c.request("S.key", "no".into())).await.unwrap_err();
    assert_eq!(refused.kind(), RequestErrorKind::NoResponders);
    let purged = within(c.request("$JS.API.STREAM.PURGE.S", "".into())).await.unwrap();
    assert!(String::from_utf8_lossy(&purged.payload).contains("10008"), "{purged:?}");
    cluster.servers[leader].launch().unwrap();
    assert_eq!(store(c, "S.key", "back").await, 104);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_leader_is_replaced() {
    let (cluster, clients) = cluster_with(json!({ "num_replicas": 3 })).await;
    let at = place_of_leader(&clients[0], "S").await;
    signal(&cluster.servers[at], "STOP");
    assert_eq!(store(&clients[(at + 1) % 3], "S.x", "without").await, 4);
    signal(&cluster.servers[at], "CONT");
    assert_eq!(store(&clients[at], "S.x", "with").await, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_a_follower_does_not_read_fills_no_route() {
    // A route ends when 8 MB wait.
    let cluster = Cluster::start(3, "jetstream {}\nmax_pending: 1MB\nwrite_deadline: \"2m\"");
    cluster.servers.iter().for_each(wait_for_leader);
    let c = cluster.client(0).await;
    create(&c, "S", json!({ "num_replicas": 3 })).await;
    wait_until_equal(&c, "S", 3).await;
    let at = place_of_leader(&c, "S").await;
    let (c, slow) = (cluster.client(at).await, &cluster.servers[(at + 1) % 3]);
    signal(slow, "STOP");
    for n in 0..30 {
        store(&c, "S.x", &format!("{n} {}", "x".repeat(900_000))).await;
    }
    signal(slow, "CONT");
    wait_until_equal(&c, "S", 3).await;
    let log = cluster.servers[at].log();
    assert!(!log.contains("Slow Consumer"), "{log}");
}
