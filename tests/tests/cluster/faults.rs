//! A server that leads streams and fails in part: the others go on where it cannot.

use crate::replicas::{place_of_leader, store, three};
use crate::streams::{api, create, leader};
use crate::world::{Cluster, DEADLINE, connect, next, until};
use async_nats::{Client, Message};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt};
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

/// A cluster with the stream S, the place of its leader, and a client of another server.
async fn led() -> (Cluster, usize, Client) {
    let cluster = three().await;
    let c = cluster.client(0).await;
    create(&c, "S", json!({ "num_replicas": 3, "subjects": ["s"] })).await;
    store(&c, "s", "before").await;
    let at = place_of_leader(&c, "S").await;
    let c = connect(&cluster.servers[(at + 1) % 3].url).await;
    (cluster, at, c)
}

fn text(m: &Message) -> &str {
    std::str::from_utf8(&m.payload).unwrap()
}

fn remove(part: &Path) {
    fs::remove_dir_all(part).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_files_are_gone_gives_its_stream_to_another_one() {
    let (cluster, at, c) = led().await;
    remove(&cluster.servers[at].store.join("jetstream/$G/streams/S"));
    let end = Instant::now() + DEADLINE;
    while place_of_leader(&c, "S").await == at {
        assert!(Instant::now() < end, "it leads on");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(store(&c, "s", "after").await, 2);
    // Nobody answers in its place any more.
    let mut answers = c.subscribe("answers").await.unwrap();
    c.publish_with_reply("s", "answers", "once".into()).await.unwrap();
    let answer = next(&mut answers).await;
    assert!(!text(&answer).contains("error"), "{answer:?}");
    // What the other one would say would be here by now.
    assert_eq!(store(&c, "s", "more").await, 4);
    assert!(answers.next().now_or_never().is_none(), "two answer");
}

#[tokio::test(flavor = "multi_thread")]
async fn who_has_lost_its_log_leads_nothing() {
    let (cluster, at, c) = led().await;
    // One that leads, and that nothing is under way in.
    remove(&cluster.servers[at].store.join("jetstream/wal"));
    assert_eq!(store(&c, "s", "after").await, 2);
    let end = Instant::now() + DEADLINE;
    while leader(&cluster.servers[(at + 1) % 3]) == format!("n{}", at + 1) {
        assert!(Instant::now() < end, "it decides on streams");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let made = api(&c, "STREAM.CREATE.T", json!({ "name": "T", "num_replicas": 3 })).await;
    assert!(made["error"].is_null(), "{made}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_is_well_when_its_replicas_have_what_the_others_have() {
    let (mut cluster, at, c) = led().await;
    let away = (at + 2) % 3;
    cluster.servers[away].kill().unwrap();
    let payload = Bytes::from(vec![b'x'; 100_000]);
    for _ in 0..300 {
        c.publish("s", payload.clone()).await.unwrap();
    }
    store(&c, "s", "last").await;
    cluster.servers[away].launch().unwrap();
    until(
        || cluster.servers[away].log(),
        || cluster.servers[away].get("/healthz").unwrap().0 == 200,
    );
    // Now the next one may go.
    cluster.servers[at].kill().unwrap();
    assert_eq!(store(&c, "s", "after").await, 303);
}

/// Changes one byte in each block of a stopped server's stream.
pub fn damage(dir: &Path) -> usize {
    let all = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let blocks = all.filter(|path| path.extension().is_some_and(|e| e == "blk"));
    let change = |path: std::path::PathBuf| {
        let mut bytes = fs::read(&path).unwrap();
        let at = bytes.windows(9).position(|w| w == b"xxxxxxxxx").unwrap();
        bytes[at] ^= 1;
        fs::write(&path, bytes).unwrap();
    };
    blocks.map(change).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_damaged_on_one_server_is_delivered_by_another() {
    let (mut cluster, at, c) = led().await;
    let payload = "x".repeat(10_000);
    for n in 2..=200 {
        assert_eq!(store(&c, "s", &format!("{n} {payload}")).await, n);
    }
    // An orderly stop leaves all of it in the blocks.
    cluster.servers[at].stop().unwrap();
    let streams = cluster.servers[at].store.join("jetstream/$G/streams/S");
    let dir = fs::read_dir(streams).unwrap().next().unwrap().unwrap().path();
    assert!(damage(&dir) > 0);
    cluster.servers[at].launch().unwrap();
    let name = format!("n{}", at + 1);
    let end = Instant::now() + DEADLINE;
    until(|| cluster.servers[at].log(), || cluster.servers[at].get("/healthz").unwrap().0 == 200);
    while place_of_leader(&c, "S").await != at {
        let to = json!({ "placement": { "preferred": name } });
        api(&c, "STREAM.LEADER.STEPDOWN.S", to).await;
        assert!(Instant::now() < end, "it does not lead again");
    }
    let stream = async_nats::jetstream::new(c.clone()).get_stream("S").await.unwrap();
    let config = async_nats::jetstream::consumer::pull::Config {
        durable_name: Some("all".to_owned()),
        // What was on its way when the leader stopped comes again.
        ack_wait: Duration::from_secs(1),
        ..Default::default()
    };
    let consumer = stream.create_consumer(config).await.unwrap();
    let (mut seen, end) = (BTreeSet::new(), Instant::now() + DEADLINE);
    while seen.len() < 200 {
        assert!(Instant::now() < end, "only {seen:?} came");
        let fetch = consumer.fetch().max_messages(50).expires(Duration::from_secs(1));
        // While another one is about to lead nobody answers.
        let Ok(mut messages) = fetch.messages().await else { continue };
        while let Some(Ok(message)) = messages.next().await {
            seen.insert(message.info().unwrap().stream_sequence);
            message.ack().await.unwrap();
        }
    }
}
