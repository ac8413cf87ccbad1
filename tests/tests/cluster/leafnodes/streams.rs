//! JetStream from one domain to another.

use super::hostile::Raw;
use super::{hub, hub_config, leafs, reload, remotes};
use crate::world::{Cluster, DEADLINE, connect, free_ports, server, within};
use async_nats::Client;
use serde_json::{Value, json};
use std::io::Write;
use std::time::{Duration, Instant};

/// Asks until the answer is no error and `fits`.
async fn ask(client: &Client, subject: &str, body: Value, fits: impl Fn(&Value) -> bool) -> Value {
    let end = Instant::now() + DEADLINE * 2;
    let body = if body.is_null() { String::new() } else { body.to_string() };
    loop {
        let answer = client.request(subject.to_owned(), body.clone().into()).await;
        let answer = answer.map(|m| serde_json::from_slice::<Value>(&m.payload).unwrap());
        match answer {
            Ok(answer) if answer["error"].is_null() && fits(&answer) => return answer,
            other => assert!(Instant::now() < end, "{subject}: {other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn create(client: &Client, domain: &str, config: Value) {
    let subject = format!("$JS.{domain}.API.STREAM.CREATE.{}", config["name"].as_str().unwrap());
    ask(client, &subject, config, |_| true).await;
}

async fn stream(client: &Client, fits: impl Fn(&Value) -> bool) -> Value {
    ask(client, "$JS.API.STREAM.INFO.S", Value::Null, fits).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_at_the_edge_does_once_what_the_hub_asks_also_with_one_link_left() {
    let (hub, port) = hub("", "");
    let config = |ports: &[u16]| format!("jetstream {{ domain: edge }}\n{}", remotes(ports, ""));
    let mut edge = Cluster::start(3, &config(&[port]));
    leafs(&hub, 3);
    let (above, below) = (connect(&hub.url).await, edge.client(0).await);
    // Who hears everything makes the hub send everything to that server.
    let _all = below.subscribe("$JS.edge.>").await.unwrap();
    create(&below, "edge", json!({ "name": "S" })).await;
    let request = json!({ "stream_name": "S", "config": { "inactive_threshold": 1_i64 << 40 } });
    let leader = stream(&below, |_| true).await["cluster"]["leader"].clone();
    ask(&above, "$JS.edge.API.INFO", Value::Null, |_| true).await;
    for _ in 0..5 {
        let create = above.request("$JS.edge.API.CONSUMER.CREATE.S", request.to_string().into());
        within(create).await.unwrap();
    }
    let other = usize::from(leader == "n1");
    for n in (0..3).filter(|n| *n != other) {
        reload(&mut edge.servers[n], &config(&[]));
    }
    leafs(&hub, 1);
    let info = ask(&above, "$JS.edge.API.STREAM.INFO.S", Value::Null, |_| true).await;
    assert_eq!(info["state"]["consumer_count"], 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_that_is_cut_off_says_so_and_its_messages_are_kept_for_it() {
    let (hub, port) = hub("", "jetstream { domain: hub }");
    let config =
        |domain, more| format!("jetstream {{ domain: {domain} }}\n{}", remotes(&[port], more));
    let mut edges = ["one", "other"].map(|domain| server(&[], &config(domain, "")));
    let above = connect(&hub.url).await;
    let (one, other) = (connect(&edges[0].url).await, connect(&edges[1].url).await);
    create(&above, "hub", json!({ "name": "S", "subjects": ["s"], "retention": "interest" })).await;
    for domain in ["one", "other"] {
        let origin = json!({ "name": "S", "external": { "api": "$JS.hub.API" } });
        create(&above, domain, json!({ "name": "S", "mirror": origin })).await;
    }
    for client in [&one, &other] {
        stream(client, |info| info["mirror"]["lag"] == 0).await;
    }
    reload(&mut edges[0], &config("one", "disabled: true"));
    let cut = stream(&one, |info| info["mirror"]["error"].to_string().contains("leafnode")).await;
    assert_eq!(cut["mirror"]["lag"], 1);
    for _ in 0..10 {
        within(above.request("s", "".into())).await.unwrap();
    }
    stream(&other, |info| info["state"]["messages"] == 10).await;
    // This consumer ends when the durable of a mirror that is gone would have ended.
    let clock =
        json!({ "name": "T", "ack_policy": "explicit", "inactive_threshold": 4_000_000_000_i64 });
    let request = json!({ "stream_name": "S", "config": clock });
    ask(&above, "$JS.API.CONSUMER.CREATE.S.T", request, |_| true).await;
    let is_over = |names: &Value| !names["consumers"].to_string().contains("\"T\"");
    ask(&above, "$JS.API.CONSUMER.NAMES.S", Value::Null, is_over).await;
    reload(&mut edges[0], &config("one", ""));
    let info =
        stream(&one, |info| info["state"]["messages"] == 10 && info["mirror"]["lag"] == 0).await;
    assert!(info["mirror"]["error"].is_null(), "{info}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_has_lost_the_hub_lets_another_one_lead() {
    let ((mut hub, port), nowhere) = (hub("", ""), free_ports(1)[0]);
    let config = |port| {
        format!(
            "jetstream {{ domain: edge }}\n{}",
            remotes(&[port], "jetstream_cluster_migrate: true")
        )
    };
    let mut edge = Cluster::start(3, &config(port));
    leafs(&hub, 3);
    let (above, below) = (connect(&hub.url).await, edge.client(0).await);
    create(&below, "edge", json!({ "name": "S", "subjects": ["s"], "num_replicas": 3 })).await;
    let info = stream(&below, |info| info["cluster"]["leader"].is_string()).await;
    let other = usize::from(info["cluster"]["leader"] == "n1");
    for n in (0..3).filter(|n| *n != other) {
        reload(&mut edge.servers[n], &config(nowhere));
    }
    stream(&below, |info| info["cluster"]["leader"] == format!("n{}", other + 1)).await;
    ask(&above, "s", Value::Null, |ack| ack["stream"] == "S").await;
    hub.kill().unwrap();
    leafs(&edge.servers[other], 0);
    ask(&below, "s", Value::Null, |ack| ack["stream"] == "S").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_hands_over_takes_what_a_hub_has_under_way() {
    let ports = free_ports(3);
    let config = |n: usize| {
        hub_config(ports[n], "authorization { timeout: 60 }", "jetstream { domain: edge }")
    };
    let edge = Cluster::of(&[&config(0), &config(1), &config(2)]);
    let below = edge.client(0).await;
    create(&below, "edge", json!({ "name": "S", "subjects": ["s.*.>"], "num_replicas": 3 })).await;
    ask(&below, "s.a.b", Value::Null, |_| true).await;
    let leader = |info: &Value| (0..3).find(|n| info["cluster"]["leader"] == format!("n{}", n + 1));
    let login = "CONNECT {\"name\":\"hub\",\"is_hub\":true}\r\nLS+ acks\r\nPING\r\n";
    let say = |link: &mut Raw, text: &str| {
        link.0.get_mut().write_all(format!("{text}PING\r\n").as_bytes()).unwrap();
        link.until("PONG")
    };
    for _ in 0..20 {
        let begun = Instant::now();
        let mut links: Vec<_> = ports.iter().map(|port| Raw::say(*port, login)).collect();
        links.iter_mut().for_each(|link| drop(link.until("PONG")));
        let old = leader(&stream(&below, |info| leader(info).is_some()).await).unwrap();
        below
            .publish_with_reply("$JS.API.STREAM.LEADER.STEPDOWN.S", "done", "".into())
            .await
            .unwrap();
        links[old].until("LS- s.*.>");
        links[old].until("PING");
        // This answers the PING of the login, and the leader goes on waiting.
        say(&mut links[old], "PONG\r\n");
        for _ in 0..20 {
            stream(&below, |_| true).await;
        }
        let told = say(&mut links[(old + 1) % 3], "");
        let answer = say(&mut links[old], "LMSG s.a.b acks 0\r\n\r\nPONG\r\n");
        // A hub is not waited for any longer: on a machine that stalled, the round shows nothing.
        let counts = begun.elapsed() < Duration::from_secs(2);
        let info = stream(&below, |info| leader(info).is_some_and(|at| at != old)).await;
        if counts {
            assert!(!told.contains("s.*.>"), "the hub is asked for a second copy");
            if !answer.contains("\"seq\":") {
                links[old].until("\"seq\":");
            }
            links[leader(&info).unwrap()].until("LS+ s.*.>");
            return;
        }
    }
    panic!("each round stalled");
}
