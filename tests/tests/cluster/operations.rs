//! What operators ask of a cluster, and what it does without them.

use crate::doctor::{finds, is_well, signal};
use crate::placement::servers;
use crate::registry::ask;
use crate::replicas::{info, store};
use crate::streams::{api, create, leader, leader_of, wait_for_leader};
use crate::world::{Cluster, DEADLINE, flags, free_ports, get, next, server, until, within};
use async_nats::Client;
use gust_tests::process::Server;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

pub const ACCOUNTS: &str = "accounts { A { jetstream: enabled, users [{ user: a, password: p }] }
    L { jetstream { max_file: 100000, max_mem: 100000 }, users [{ user: l, password: p }] }
    $SYS { users [{ user: s, password: p }] } }";

pub async fn login(server: &Server, name: &str) -> Client {
    let options = async_nats::ConnectOptions::new().user_and_password(name.into(), "p".into());
    within(options.connect(&server.url)).await.unwrap()
}

/// A cluster whose servers have their names as tags, and clients of its first server.
pub struct Site {
    pub cluster: Cluster,
    pub user: Client,
    pub system: Client,
}

impl Site {
    pub async fn start(size: usize, jetstream: &str) -> Site {
        let config = |n| format!("server_tags: [n{n}]\njetstream {{ {jetstream} }}\n{ACCOUNTS}");
        let configs: Vec<String> = (1..=size).map(config).collect();
        let cluster = Cluster::of(&configs.iter().map(String::as_str).collect::<Vec<_>>());
        for server in &cluster.servers {
            let all = || get(server, "/doctorz")["servers"].as_array().unwrap().clone();
            until(
                || server.log(),
                || all().iter().filter(|s| s["level"].as_u64() > Some(1)).count() == size,
            );
            until(|| server.log(), || get(server, "/jsz")["meta_cluster"]["cluster_size"] == size);
        }
        let (user, system) =
            (login(&cluster.servers[0], "a").await, login(&cluster.servers[0], "s").await);
        Site { cluster, user, system }
    }
}

/// Asks until the answer is what `is_good` wants.
pub async fn eventually(ask: impl AsyncFn() -> Value, is_good: impl Fn(&Value) -> bool) {
    let end = Instant::now() + 2 * DEADLINE;
    loop {
        let answer = ask().await;
        if is_good(&answer) {
            return;
        }
        assert!(Instant::now() < end, "{answer}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until a stream has settled on servers that `fit`, with so many messages.
pub async fn settles(c: &Client, name: &str, messages: u64, fit: impl Fn(&[Value]) -> bool) {
    let look = async || json!([servers(c, name).await, info(c, name).await]);
    let is_settled =
        |i: &Value| i["cluster"]["desired"].is_null() && i["state"]["messages"] == messages;
    eventually(look, |seen| fit(seen[0].as_array().unwrap()) && is_settled(&seen[1])).await;
}

async fn filled(c: &Client, name: &str, config: Value) {
    create(c, name, config).await;
    store(c, &format!("{name}.x"), "1").await;
}

/// Has `to` lead the registry, or with a `stream` that.
async fn lead(site: &Site, stream: &str, to: &str) {
    let wish = json!({ "placement": { "tags": [to] } });
    let now = async || {
        if stream.is_empty() {
            ask(&site.system, "META.LEADER.STEPDOWN", wish.clone()).await;
            return leader(&site.cluster.servers[0]).into();
        }
        ask(&site.user, &format!("STREAM.LEADER.STEPDOWN.{stream}"), wish.clone()).await;
        leader_of(&site.user, stream).await.into()
    };
    eventually(now, |leader| leader == to).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_are_removed_down_to_one_and_no_message_goes_with_them() {
    let mut site = Site::start(4, "").await;
    let (user, system) = (site.user.clone(), site.system.clone());
    for n in 0..4 {
        filled(&user, &format!("S{n}"), json!({})).await;
        filled(&user, &format!("M{n}"), json!({ "storage": "memory" })).await;
    }
    filled(&user, "R", json!({ "num_replicas": 3 })).await;
    let mut removed = within(system.subscribe("$JS.EVENT.ADVISORY.SERVER.REMOVED")).await.unwrap();
    let unknown = api(&system, "SERVER.REMOVE", json!({ "peer": "n9" })).await;
    assert_eq!(unknown["error"]["err_code"], 10044, "{unknown}");
    lead(&site, "", "n4").await;
    for n in (1..4).rev() {
        let name = format!("n{}", n + 1);
        api(&system, "SERVER.REMOVE", json!({ "peer": name })).await;
        settles(&user, "R", 1, |on| on.len() == n && !on.contains(&json!(name))).await;
        let event: Value = serde_json::from_slice(&next(&mut removed).await.payload).unwrap();
        assert_eq!(event["server"], name);
        let gone = &mut site.cluster.servers[n];
        gone.kill_and_restart().unwrap();
        assert_eq!(get(gone, "/jsz")["disabled"], true);
        assert!(gone.get("/healthz").unwrap().1.contains("it was removed"));
        gone.kill().unwrap();
    }
    for n in 0..4 {
        settles(&user, &format!("M{n}"), 1, |on| on == ["n1"]).await;
    }
    let last = api(&system, "SERVER.REMOVE", json!({ "peer": "n1" })).await;
    assert_eq!(last["error"]["err_code"], 10003, "{last}");
    let first = &mut site.cluster.servers[0];
    until(|| first.log(), || get(first, "/raftz")["$SYS"]["_meta_"]["peers"] == json!({}));
    first.restart().unwrap();
    let user = login(first, "a").await;
    for name in ["S0", "S1", "S2", "S3", "R"] {
        assert_eq!(store(&user, &format!("{name}.x"), "2").await, 2, "{name}");
    }
    filled(&user, "NEW", json!({})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_are_moved_evacuated_called_back_and_given_up() {
    let mut site = Site::start(3, "").await;
    let (user, system) = (site.user.clone(), site.system.clone());
    filled(&user, "S", json!({ "placement": { "tags": ["!n1"] } })).await;
    api(&system, "ACCOUNT.STREAM.MOVE.A.S", json!({ "tags": ["n3"] })).await;
    settles(&user, "S", 1, |on| on == ["n3"]).await;
    api(&system, "SERVER.EVACUATE", json!({ "peer": "n3" })).await;
    settles(&user, "S", 1, |on| on == ["n2"]).await;
    let nothing = api(&user, "STREAM.CANCEL_MOVE.S", json!({})).await;
    assert_eq!(nothing["error"]["err_code"], 10129, "{nothing}");
    let update = async |tags: &[&str], replicas: u64| {
        let config = json!({ "name": "S", "subjects": ["S.>"], "num_replicas": replicas, "placement": { "tags": tags } });
        api(&user, "STREAM.UPDATE.S", config).await
    };
    assert_eq!(update(&["!n2"], 2).await["error"]["err_code"], 10123);
    // A change that cannot end: one of the servers that are to get it is frozen.
    lead(&site, "", "n1").await;
    signal(&site.cluster.servers[2], "-STOP");
    assert_eq!(update(&[], 3).await["config"]["num_replicas"], 3);
    eventually(
        async || info(&user, "S").await,
        |i| i["cluster"]["desired"]["origin"]["replicas"] == 1,
    )
    .await;
    let back = api(&user, "ACCOUNT.STREAM.CANCEL_MOVE.A.S", json!({})).await;
    assert_eq!(back["config"]["num_replicas"], 1, "{back}");
    signal(&site.cluster.servers[2], "-CONT");
    settles(&user, "S", 1, |on| on == ["n2"]).await;
    site.cluster.servers[1].kill().unwrap();
    finds(&site.cluster.servers[0], "no_quorum", "", "S");
    let offline = async || ask(&user, "STREAM.INFO.S", json!({})).await.unwrap_or_default();
    eventually(offline, |answer| answer["error"]["err_code"] == 10118).await;
    api(&system, "SERVER.EVACUATE", json!({ "peer": "n2" })).await;
    let early = async || {
        ask(&user, "STREAM.PEER.REMOVE.S", json!({ "peer": "n2" })).await.unwrap_or_default()
    };
    eventually(early, |answer| answer["error"]["err_code"] == 10118).await;
    api(&system, "SERVER.REMOVE", json!({ "peer": "n2" })).await;
    api(&user, "STREAM.PEER.REMOVE.S", json!({ "peer": "n2" })).await;
    assert_eq!(store(&user, "S.x", "anew").await, 1);
    api(&system, "ACCOUNT.PURGE.A", json!({})).await;
    assert_eq!(api(&user, "STREAM.NAMES", json!({})).await["total"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn five_vote_and_replicas_leave_a_server_that_stays_away() {
    let (ports, config) = (free_ports(5), "jetstream { replace_after: \"2s\" }");
    let mut cluster =
        Cluster { servers: (0..3).map(|n| server(&flags(&ports[..3], n), config)).collect() };
    let c = cluster.client(0).await;
    filled(&c, "S", json!({ "num_replicas": 3 })).await;
    cluster.servers.extend((3..5).map(|n| server(&flags(&ports, n), config)));
    let size = |s: &Server| get(s, "/raftz")["$SYS"]["_meta_"]["size"].clone();
    until(
        || size(&cluster.servers[0]).to_string(),
        || cluster.servers.iter().all(|s| size(s) == 5),
    );
    for n in 1..3 {
        cluster.servers[n].kill().unwrap();
        settles(&c, "S", 1, |on| on.len() == 3 && !on.contains(&json!(format!("n{}", n + 1))))
            .await;
    }
    filled(&c, "NEW", json!({ "num_replicas": 3 })).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_a_vote_can_be_made_to_lead() {
    let (ports, config) = (free_ports(4), format!("jetstream {{}}\n{ACCOUNTS}"));
    let mut cluster =
        Cluster { servers: (0..3).map(|n| server(&flags(&ports[..3], n), &config)).collect() };
    let (user, system) =
        (login(&cluster.servers[0], "a").await, login(&cluster.servers[0], "s").await);
    create(&user, "S", json!({})).await;
    cluster.servers.push(server(&flags(&ports, 3), &format!("server_tags: [n4]\n{config}")));
    let site = Site { cluster, user, system };
    lead(&site, "", "n4").await;
    assert_eq!(get(&site.cluster.servers[3], "/raftz")["$SYS"]["_meta_"]["size"], 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_returns_gets_its_share_of_leaders() {
    let Site { mut cluster, user, .. } = Site::start(3, "balance_after: \"1s\"").await;
    for n in 0..9 {
        filled(&user, &format!("S{n}"), json!({ "num_replicas": 3 })).await;
    }
    cluster.servers[2].kill().unwrap();
    for n in 0..9 {
        store(&user, &format!("S{n}.x"), "2").await;
    }
    cluster.servers[2].launch().unwrap();
    let leads = async || get(&cluster.servers[2], "/jsz?raft=1")["streams_leader"].clone();
    eventually(leads, |leads| leads.as_u64() >= Some(2)).await;
    is_well(&cluster.servers[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_count_over_the_cluster() {
    let Site { cluster, user, .. } = Site::start(3, "max_file_store: 1000000").await;
    let refusal =
        async |c: &Client, config: Value| api(c, "STREAM.CREATE.X", config).await["error"].clone();
    // A server reserves for the streams that it has, and for no others.
    for n in 0..3 {
        create(&user, &format!("BIG{n}"), json!({ "max_bytes": 600_000 })).await;
    }
    let full = refusal(&user, json!({ "name": "X", "max_bytes": 600_000 })).await;
    assert!(full["description"].as_str().unwrap().contains("insufficient storage"), "{full}");
    let c = login(&cluster.servers[0], "l").await;
    create(&c, "R", json!({ "num_replicas": 3, "max_bytes": 30_000 })).await;
    assert_eq!(refusal(&c, json!({ "name": "X", "max_bytes": 20_000 })).await["err_code"], 10047);
    create(&c, "M", json!({ "num_replicas": 3, "storage": "memory" })).await;
    for name in ["n1", "n2"] {
        create(&c, name, json!({ "placement": { "tags": [name] } })).await;
    }
    for (subject, bytes) in [("M.x", 10_000), ("R.x", 20_000), ("n1.x", 45_000)] {
        store(&c, subject, &format!("id {}", "x".repeat(bytes))).await;
    }
    let thousands = |of: &Value| ["storage", "memory"].map(|key| of[key].as_u64().unwrap() / 1000);
    eventually(async || api(&c, "INFO", json!({})).await, |info| thousands(info) == [105, 30])
        .await;
    let publish = async || {
        let ack = within(c.request("n2.x", "".into())).await.unwrap();
        api(&c, "STREAM.PURGE.n2", json!({})).await;
        serde_json::from_slice(&ack.payload).unwrap()
    };
    eventually(&publish, |ack| ack["error"]["err_code"] == 10002).await;
    api(&c, "STREAM.PURGE.n1", json!({})).await;
    eventually(&publish, |ack| ack["error"].is_null()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_jetstream_passes_requests_on() {
    let cluster = Cluster::of(&["", "jetstream {}", "jetstream {}"]);
    cluster.servers.iter().for_each(wait_for_leader);
    let c = cluster.client(0).await;
    filled(&c, "S", json!({ "num_replicas": 2 })).await;
    let config =
        json!({ "stream_name": "S", "config": { "durable_name": "D", "ack_policy": "explicit" } });
    assert_eq!(api(&c, "CONSUMER.CREATE.S.D", config).await["num_pending"], 1);
    let mut inbox = within(c.subscribe("inbox")).await.unwrap();
    within(c.publish_with_reply("$JS.API.CONSUMER.MSG.NEXT.S.D", "inbox", "1".into()))
        .await
        .unwrap();
    assert_eq!(next(&mut inbox).await.payload, "1");
    assert_eq!(api(&c, "INFO", json!({})).await["consumers"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_replica_describes_its_stream_and_names_no_leader() {
    let site = Site::start(3, "").await;
    create(&site.user, "S", json!({ "num_replicas": 3 })).await;
    // An election would leave an entry that is not committed.
    lead(&site, "S", "n1").await;
    let Site { mut cluster, user, .. } = site;
    store(&user, "S.x", "1").await;
    cluster.servers[1..].iter_mut().for_each(|s| s.kill().unwrap());
    let info = async || ask(&user, "STREAM.INFO.S", json!({})).await.unwrap_or_default();
    eventually(info, |i| {
        let (group, messages) = (&i["cluster"], &i["state"]["messages"]);
        group["leader"].is_null() && group["replicas"][0]["name"] == "n1" && messages == 1
    })
    .await;
    let last = &cluster.servers[0];
    for _ in 0..50 {
        until(|| last.log(), || last.get("/healthz").unwrap().0 == 503);
    }
    assert!((1..50).contains(&last.log().matches("Healthcheck failed").count()));
    cluster.servers[0].kill_and_restart().unwrap();
    let user = login(&cluster.servers[0], "a").await;
    let after = ask(&user, "STREAM.INFO.S", json!({})).await.unwrap_or_default();
    assert_ne!(after["state"]["messages"], 0, "it has gone back: {after}");
}

#[tokio::test(flavor = "multi_thread")]
async fn replicated_streams_are_limited_and_all_servers_count_the_refusals() {
    let Site { cluster, user, .. } = Site::start(3, "limits { max_ha_assets: 2 }").await;
    let third = json!({ "name": "X", "num_replicas": 3 });
    for name in ["A", "B"] {
        create(&user, name, json!({ "num_replicas": 3 })).await;
    }
    let refusal = api(&user, "STREAM.CREATE.X", third.clone()).await;
    assert!(refusal["error"].to_string().contains("max_ha_assets"), "{refusal}");
    for server in &cluster.servers {
        let c = login(server, "a").await;
        let info = async || api(&c, "INFO", json!({})).await;
        eventually(info, |info| info["api"]["errors"].as_u64() >= Some(1)).await;
    }
    create(&user, "ONE", json!({})).await;
    api(&user, "STREAM.DELETE.A", json!({})).await;
    create(&user, "X", third).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_by_tags_is_taken_back_with_its_tags() {
    let site = Site::start(3, "").await;
    let (user, target) = (&site.user, &site.cluster.servers[2]);
    filled(user, "S", json!({ "placement": { "tags": ["n2"] } })).await;
    let moved = json!({ "name": "S", "subjects": ["S.>"], "placement": { "tags": ["n3"] } });
    // It has to be asked for before the others notice that its target is frozen.
    let begin = async || {
        signal(target, "-CONT");
        is_well(&site.cluster.servers[0]);
        lead(&site, "", "n1").await;
        signal(target, "-STOP");
        api(user, "STREAM.UPDATE.S", moved.clone()).await
    };
    eventually(begin, |answer| answer["error"].is_null()).await;
    api(user, "STREAM.CANCEL_MOVE.S", json!({})).await;
    signal(target, "-CONT");
    settles(user, "S", 1, |on| on == ["n2"]).await;
    assert_eq!(info(user, "S").await["config"]["placement"]["tags"], json!(["n2"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_voters_of_the_registry_spread_over_the_zones() {
    let ports = free_ports(4);
    let start = |n: usize| {
        let zone = ["a", "a", "b", "c"][n];
        let config = format!("server_tags: [az:{zone}]\njetstream {{ unique_tag: \"az:\" }}");
        server(&flags(&ports[..3.max(n + 1)], n), &config)
    };
    let mut cluster = Cluster { servers: (0..3).map(start).collect() };
    let c = cluster.client(2).await;
    create(&c, "S", json!({})).await;
    cluster.servers.push(start(3));
    let group = |n: usize| get(&cluster.servers[n], "/raftz")["$SYS"]["_meta_"].clone();
    for (at, other) in [(2, 3), (3, 2)] {
        let votes =
            || group(at)["peers"][group(other)["id"].as_str().unwrap_or_default()]["voter"] == true;
        let is_learner = |peer: &Value| peer["voter"] != true;
        until(
            || group(at).to_string(),
            || votes() && group(at)["peers"].as_object().unwrap().values().any(is_learner),
        );
    }
    assert_eq!(group(2)["size"], 3);
}
