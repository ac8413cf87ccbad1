//! Which servers get a stream.

use crate::doctor::finds;
use crate::registry::ask;
use crate::replicas::{info, place_of_leader};
use crate::streams::{api, create, publish, wait_for_leader};
use crate::world::{Cluster, DEADLINE};
use serde_json::{Value, json};
use std::fs;
use std::time::Instant;

/// The servers of a stream, in the order of their names.
pub async fn servers(c: &async_nats::Client, name: &str) -> Vec<String> {
    let cluster = info(c, name).await["cluster"].clone();
    let others = cluster["replicas"].as_array().cloned().unwrap_or_default();
    let name = |v: &Value| v.as_str().unwrap_or_default().to_owned();
    let mut all: Vec<_> = others.iter().map(|r| name(&r["name"])).collect();
    all.push(name(&cluster["leader"]));
    all.sort();
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_go_where_their_tags_are_and_move_with_them() {
    let tags = ["[az:a, ssd]", "[az:a, SSD]", "[az:b]", "[az:c]"];
    let config = |tags| format!("server_tags: {tags}\njetstream {{ unique_tag: \"az:\" }}");
    let configs = tags.map(config);
    let cluster = Cluster::of(&configs.each_ref().map(String::as_str));
    cluster.servers.iter().for_each(wait_for_leader);
    let c = cluster.client(0).await;
    let ssd = json!({ "tags": ["ssd", "!az:b"] });
    create(&c, "FAST", json!({ "placement": ssd })).await;
    assert!(["n1", "n2"].contains(&&*servers(&c, "FAST").await[0]));
    // Who decides has to know all of them.
    let end = Instant::now() + DEADLINE;
    let spread = json!({ "name": "SPREAD", "subjects": ["S"], "num_replicas": 3 });
    while !api(&c, "STREAM.CREATE.SPREAD", spread.clone()).await["error"].is_null() {
        assert!(Instant::now() < end, "one server of a zone is not found");
    }
    for n in 0..4 {
        let name = format!("SPREAD{n}");
        create(&c, &name, json!({ "num_replicas": 3 })).await;
        assert_eq!(servers(&c, &name).await[1..], ["n3", "n4"], "one in each zone");
    }
    publish(&c, "FAST.x", "kept").await;
    let moved = json!({
        "name": "FAST", "subjects": ["FAST.>"], "placement": { "tags": ["az:c"] }
    });
    let changed = api(&c, "STREAM.UPDATE.FAST", moved).await;
    assert!(changed["error"].is_null(), "{changed}");
    let end = Instant::now() + DEADLINE;
    while servers(&c, "FAST").await != ["n4"] {
        assert!(Instant::now() < end, "{}", info(&c, "FAST").await);
    }
    assert_eq!(info(&c, "FAST").await["state"]["messages"], 1);
    let nowhere = json!({ "name": "NO", "placement": { "tags": ["gpu"] } });
    let refused = api(&c, "STREAM.CREATE.NO", nowhere).await["error"].clone();
    assert_eq!(refused["err_code"], 10005, "{refused}");
    assert!(refused["description"].as_str().unwrap().contains("tags not matched ['gpu']"));
}

#[tokio::test(flavor = "multi_thread")]
async fn who_can_store_nothing_gets_no_new_streams() {
    let cluster = Cluster::start(3, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    let c = cluster.client(0).await;
    create(&c, "ALL", json!({ "num_replicas": 3 })).await;
    let lost = (place_of_leader(&c, "ALL").await + 1) % 3;
    fs::remove_dir_all(cluster.servers[lost].store.join("jetstream/wal")).unwrap();
    let c = cluster.client((lost + 1) % 3).await;
    let end = Instant::now() + DEADLINE;
    // It is a moment until it knows. Health can be red before that, for the new replica.
    while !cluster.servers[lost].get("/healthz").unwrap().1.contains("nothing more is stored") {
        assert!(Instant::now() < end, "{}", cluster.servers[lost].log());
    }
    finds(&cluster.servers[(lost + 1) % 3], "disk_failed", &format!("n{}", lost + 1), "");
    // Nor does who decides know at once.
    let (mut in_a_row, mut n) = (0, 0);
    while in_a_row < 20 {
        n += 1;
        let name = format!("S{n}");
        let config = json!({ "name": name, "subjects": [name] });
        let made = ask(&c, &format!("STREAM.CREATE.{name}"), config).await.unwrap();
        let is_there = made["error"].is_null();
        let is_lost = !is_there || servers(&c, &name).await == [format!("n{}", lost + 1)];
        in_a_row = if is_lost { 0 } else { in_a_row + 1 };
        assert!(Instant::now() < end, "{name} is made where nothing can be stored");
    }
    // What was placed there before anybody knew does not stay.
    while !api(&c, "STREAM.LIST", json!({})).await["missing"].is_null() {
        assert!(Instant::now() < end + DEADLINE, "a stream stays where it never arrived");
    }
}
