//! Streams with replicas on several servers: what was acknowledged stays, whoever is killed.

use crate::streams::{api, create, leader_of, publish, wait_for_leader};
use crate::world::{Cluster, DEADLINE, connect, wait_for, within};
use async_nats::Client;
use async_nats::jetstream::{self, consumer};
use futures_util::StreamExt;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

pub async fn three() -> Cluster {
    let cluster = Cluster::start(3, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    cluster
}

/// The place of the server that leads a stream.
pub async fn place_of_leader(c: &Client, stream: &str) -> usize {
    leader_of(c, stream).await.trim_start_matches('n').parse::<usize>().unwrap() - 1
}

/// Publishes until somebody has it; tries again under the same id.
pub async fn store(c: &Client, subject: &str, text: &str) -> u64 {
    let end = Instant::now() + DEADLINE;
    loop {
        let mut headers = async_nats::HeaderMap::new();
        headers.insert("Nats-Msg-Id", text.split(' ').next().unwrap_or(text));
        let sent = c.request_with_headers(subject.to_owned(), headers, text.to_owned().into());
        let sent = tokio::time::timeout(Duration::from_millis(700), sent).await;
        if let Ok(Ok(m)) = &sent
            && let Ok(ack) = serde_json::from_slice::<Value>(&m.payload)
            && let Some(seq) = ack["seq"].as_u64().filter(|_| ack["error"].is_null())
        {
            return seq;
        }
        assert!(Instant::now() < end, "{text:.20} is not taken: {sent:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub async fn info(c: &Client, name: &str) -> Value {
    api(c, &format!("STREAM.INFO.{name}"), json!({})).await
}

/// Waits until all replicas have what the leader has.
pub async fn wait_until_equal(c: &Client, name: &str, replicas: usize) {
    let end = Instant::now() + DEADLINE;
    loop {
        let info = info(c, name).await;
        let others = info["cluster"]["replicas"].as_array().cloned().unwrap_or_default();
        let equal = |r: &&Value| r["current"] == true && r["lag"].is_null();
        if others.iter().filter(equal).count() + 1 == replicas {
            return;
        }
        assert!(Instant::now() < end, "{info}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_acknowledged_survives_the_leaders() {
    let mut cluster = three().await;
    let mut c = cluster.client(0).await;
    create(&c, "ORDERS", json!({ "num_replicas": 3, "subjects": ["orders.>"] })).await;
    let mut stored = BTreeSet::new();
    for round in 0..5 {
        for n in 0..60 {
            let text = format!("{round}-{n}");
            assert!(stored.insert(store(&c, "orders.new", &text).await), "{text}: a number twice");
        }
        let at = place_of_leader(&c, "ORDERS").await;
        cluster.servers[at].kill().unwrap();
        c = cluster.client((at + 1 + round % 2) % 3).await;
        stored.insert(store(&c, "orders.new", &format!("{round}-without")).await);
        cluster.servers[at].launch().unwrap();
        wait_for(&cluster.servers[at], 2);
    }
    wait_until_equal(&c, "ORDERS", 3).await;
    // Power fails for all of them.
    cluster.servers.iter_mut().for_each(|s| s.kill().unwrap());
    cluster.servers.iter_mut().for_each(|s| s.launch().unwrap());
    cluster.wait(3);
    cluster.servers.iter().for_each(wait_for_leader);
    c = cluster.client(0).await;
    // Each leads once, and has all of it.
    for n in 1..=3 {
        let body = json!({ "placement": { "preferred": format!("n{n}") } });
        let end = Instant::now() + DEADLINE;
        while leader_of(&c, "ORDERS").await != format!("n{n}") {
            api(&c, "STREAM.LEADER.STEPDOWN.ORDERS", body.clone()).await;
            assert!(Instant::now() < end, "n{n} does not lead");
        }
        let state = info(&c, "ORDERS").await["state"].clone();
        assert_eq!(state["messages"].as_u64(), Some(stored.len() as u64), "n{n}: {state}");
        for seq in &stored {
            let got = api(&c, "STREAM.MSG.GET.ORDERS", json!({ "seq": seq })).await;
            assert_eq!(got["message"]["seq"].as_u64(), Some(*seq), "n{n}: {got}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_was_away_for_long_copies_the_stream() {
    let mut cluster = three().await;
    let c = cluster.client(0).await;
    create(&c, "BIG", json!({ "num_replicas": 3 })).await;
    publish(&c, "BIG.first", "1").await;
    let away = (place_of_leader(&c, "BIG").await + 1) % 3;
    cluster.servers[away].kill().unwrap();
    // More than the leader keeps of its log in memory.
    let c = connect(&cluster.servers[(away + 1) % 3].url).await;
    let body = "x".repeat(100_000);
    for n in 0..120 {
        assert!(store(&c, "BIG.more", &format!("{n} {body}")).await > 1);
    }
    cluster.servers[away].launch().unwrap();
    wait_for(&cluster.servers[away], 2);
    wait_until_equal(&c, "BIG", 3).await;
    let log = cluster.servers[away].log();
    assert!(log.contains("going on from a copy"), "{log}");
    let to = json!({ "placement": { "preferred": format!("n{}", away + 1) } });
    let moved = api(&c, "STREAM.LEADER.STEPDOWN.BIG", to).await;
    assert_eq!(moved["success"], true, "{moved}");
    assert_eq!(store(&c, "BIG.last", "last").await, 122);
    let state = info(&c, "BIG").await["state"].clone();
    assert_eq!(state["messages"], 122, "{state}");
}

/// Blocks of 1 MiB come and go while others are fetched.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_is_copied_while_it_is_written_to() {
    let mut cluster = three().await;
    let c = cluster.client(0).await;
    create(&c, "BUSY", json!({ "num_replicas": 3, "max_bytes": 8 << 20 })).await;
    publish(&c, "BUSY.first", "1").await;
    let away = (place_of_leader(&c, "BUSY").await + 1) % 3;
    cluster.servers[away].kill().unwrap();
    let c = connect(&cluster.servers[(away + 1) % 3].url).await;
    let body = "x".repeat(100_000);
    for n in 0..120 {
        store(&c, "BUSY.more", &format!("{n} {body}")).await;
    }
    cluster.servers[away].launch().unwrap();
    let end = Instant::now() + DEADLINE;
    let mut last = 0;
    while !cluster.servers[away].log().contains("going on from a copy") {
        assert!(Instant::now() < end, "{}", cluster.servers[away].log());
        last = store(&c, "BUSY.more", &format!("during-{last} {body}")).await;
    }
    last = store(&c, "BUSY.more", &format!("after {body}")).await;
    wait_until_equal(&c, "BUSY", 3).await;
    let before = info(&c, "BUSY").await["state"].clone();
    let to = json!({ "placement": { "preferred": format!("n{}", away + 1) } });
    while leader_of(&c, "BUSY").await != format!("n{}", away + 1) {
        assert!(Instant::now() < end + DEADLINE, "the copy does not lead");
        api(&c, "STREAM.LEADER.STEPDOWN.BUSY", to.clone()).await;
    }
    let state = info(&c, "BUSY").await["state"].clone();
    assert_eq!((&state["messages"], &state["bytes"]), (&before["messages"], &before["bytes"]));
    let got = api(&c, "STREAM.MSG.GET.BUSY", json!({ "seq": last })).await;
    assert_eq!(got["message"]["seq"].as_u64(), Some(last), "{:.200}", got.to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_goes_on_with_the_next_leader() {
    let mut cluster = three().await;
    let mut c = cluster.client(0).await;
    let config = json!({ "num_replicas": 3, "retention": "workqueue", "subjects": ["jobs"] });
    create(&c, "JOBS", config).await;
    for n in 0..200 {
        store(&c, "jobs", &format!("{n}")).await;
    }
    let worker = async |c: &Client| {
        let stream = within(jetstream::new(c.clone()).get_stream("JOBS")).await.unwrap();
        let name = Some("w".to_owned());
        let config = consumer::pull::Config { durable_name: name, ..Default::default() };
        within(stream.get_or_create_consumer("w", config)).await.unwrap()
    };
    let mut w = worker(&c).await;
    let mut done = BTreeSet::new();
    let end = Instant::now() + DEADLINE;
    let mut killed = None;
    while done.len() < 200 {
        assert!(Instant::now() < end, "{} of 200", done.len());
        let batch = w.fetch().max_messages(20).expires(Duration::from_millis(500)).messages();
        let Ok(Ok(mut batch)) = tokio::time::timeout(Duration::from_secs(2), batch).await else {
            continue;
        };
        while let Ok(Some(Ok(m))) = tokio::time::timeout(Duration::from_secs(2), batch.next()).await
        {
            let text = String::from_utf8_lossy(&m.payload).into_owned();
            let acked = tokio::time::timeout(Duration::from_secs(1), m.double_ack()).await;
            if matches!(acked, Ok(Ok(()))) {
                assert!(done.insert(text.clone()), "{text} came again after its ack was confirmed");
            }
        }
        if done.len() >= 60 && killed.is_none() {
            let at = place_of_leader(&c, "JOBS").await;
            cluster.servers[at].kill().unwrap();
            killed = Some(at);
            c = cluster.client((at + 1) % 3).await;
            w = worker(&c).await;
        }
        // An ack whose answer was lost counts: the job does not come again.
        if killed.is_some() && info(&c, "JOBS").await["state"]["messages"] == 0 {
            break;
        }
    }
    assert!(killed.is_some() && done.len() > 180, "{}", done.len());
    assert_eq!(info(&c, "JOBS").await["state"]["messages"], 0);
}

#[tokio::test]
async fn replicas_need_servers() {
    let cluster = Cluster::start(2, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    let c = cluster.client(0).await;
    let config = json!({ "name": "S", "subjects": ["s"], "num_replicas": 3 });
    let refused = api(&c, "STREAM.CREATE.S", config).await;
    assert_eq!(refused["error"]["err_code"], 10005, "{refused}");
    let why = refused["error"]["description"].as_str().unwrap();
    assert!(why.contains("no suitable peers") && why.contains("2 are connected"), "{why}");
}

#[tokio::test]
async fn a_stream_that_is_there_can_be_asked_for_while_a_server_is_away() {
    let mut cluster = three().await;
    let c = cluster.client(0).await;
    let config = json!({ "num_replicas": 3 });
    create(&c, "S", config.clone()).await;
    publish(&c, "S.x", "1").await;
    cluster.servers[2].kill().unwrap();
    wait_for(&cluster.servers[0], 1);
    let again = create(&c, "S", config).await;
    assert_eq!(again["state"]["messages"], 1, "{again}");
    // A majority is enough for a new one, and the third gets it when it returns.
    create(&c, "T", json!({ "num_replicas": 3 })).await;
    assert_eq!(store(&c, "T.x", "1").await, 1);
    cluster.servers[2].launch().unwrap();
    wait_until_equal(&c, "T", 3).await;
}
