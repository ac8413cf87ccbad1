//! What the API says of streams with replicas, wherever it is asked, while their leaders change.

use crate::streams::{api, create, leader, leader_of, publish, wait_for_leader};
use crate::world::{Cluster, DEADLINE, next, wait_for, within};
use async_nats::{Client, Subscriber};
use gust_tests::process::Server;
use serde_json::{Value, json};
use std::time::Instant;

const ACCOUNTS: &str = "jetstream {}
    accounts { A { jetstream: enabled, users [{ user: a, password: p }] }
               $SYS { users [{ user: s, password: p }] } }";

async fn login(server: &Server, user: &str) -> Client {
    let options = async_nats::ConnectOptions::new().user_and_password(user.into(), "p".into());
    within(options.connect(&server.url)).await.unwrap()
}

fn three(config: &str) -> Cluster {
    let cluster = Cluster::start(3, config);
    cluster.servers.iter().for_each(wait_for_leader);
    cluster
}

/// Has another server lead a stream; who does then.
async fn step_down(c: &Client, stream: &str) -> String {
    let (old, end) = (leader_of(c, stream).await, Instant::now() + DEADLINE);
    loop {
        api(c, &format!("STREAM.LEADER.STEPDOWN.{stream}"), json!({})).await;
        let new = leader_of(c, stream).await;
        if new != old && !new.is_empty() {
            return new;
        }
        assert!(Instant::now() < end, "{old} leads on");
    }
}

/// Has the server `name` decide on streams.
async fn have_decide(server: &Server, name: &str) {
    let (system, end) = (login(server, "s").await, Instant::now() + DEADLINE);
    while leader(server) != name {
        let to = json!({ "placement": { "preferred": name } }).to_string();
        let _ = within(system.request("$JS.API.META.LEADER.STEPDOWN", to.into())).await;
        assert!(Instant::now() < end, "{name} does not get to lead");
    }
}

/// What a client finds where its server's replica of S is of no use: 2 messages.
async fn is_served(server: &Server, what: &str) {
    let c = login(server, "a").await;
    let info = api(&c, "STREAM.INFO.S", json!({})).await;
    assert_eq!(info["state"]["messages"], 2, "{what}: {info}");
    assert_eq!(info["cluster"]["replicas"].as_array().unwrap().len(), 2, "{what}: {info}");
    let end = Instant::now() + DEADLINE;
    let asked = async |subject: &str, request: Value| {
        loop {
            let answer = api(&c, subject, request.clone()).await;
            // Its leader has just stopped, and another one is about to lead.
            if answer["error"]["code"] != 503 {
                return answer;
            }
            assert!(Instant::now() < end, "{what}: {answer}");
        }
    };
    let got = asked("STREAM.MSG.GET.S", json!({ "last_by_subj": "S.x" })).await;
    assert_eq!(got["message"]["seq"], 2, "{what}: {got}");
    let config = json!({ "stream_name": "S", "config": { "durable_name": "d", "name": "d" } });
    let made = asked("CONSUMER.CREATE.S.d", config).await;
    assert_eq!(made["num_pending"], 2, "{what}: {made}");
    loop {
        let list = api(&c, "STREAM.LIST", json!({})).await;
        assert!(list["offline"].is_null(), "{what}: {list}");
        if list["streams"][0]["state"]["messages"] == 2 {
            break;
        }
        // Nobody leads it just then.
        assert!(Instant::now() < end, "{what}: {list}");
    }
    assert_eq!(api(&c, "STREAM.NAMES", json!({})).await["streams"], json!(["S"]), "{what}");
}

#[tokio::test]
async fn a_stream_is_there_for_clients_of_a_server_that_lost_its_replica() {
    let mut cluster = three(ACCOUNTS);
    let c = login(&cluster.servers[0], "a").await;
    create(&c, "S", json!({ "num_replicas": 3 })).await;
    publish(&c, "S.x", "1").await;
    publish(&c, "S.x", "2").await;
    // It led, too.
    let name = leader_of(&c, "S").await;
    let at = name.trim_start_matches('n').parse::<usize>().unwrap() - 1;
    let server = &mut cluster.servers[at];
    let files = server.store.join("jetstream/A/streams/S");
    for is_restarted in [false, true] {
        if is_restarted {
            server.kill().unwrap();
        }
        std::fs::remove_dir_all(&files).unwrap();
        if is_restarted {
            server.launch().unwrap();
            wait_for(server, 2);
        }
        // Until it has a replica again, and then.
        let (end, mut is_back) = (Instant::now() + DEADLINE, false);
        while !is_back {
            is_back = files.exists();
            is_served(server, &format!("restarted: {is_restarted}, is back: {is_back}")).await;
            assert!(Instant::now() < end, "{}", server.log());
        }
    }
    // It may decide on streams, and knows what this one has.
    have_decide(server, &name).await;
    let c = login(server, "a").await;
    let other = json!({ "name": "T", "subjects": ["S.x"] });
    let refused = api(&c, "STREAM.CREATE.T", other).await;
    assert_eq!(refused["error"]["err_code"], 10065, "{refused}");
    let more = json!({ "name": "S", "subjects": ["S.>", "more"], "num_replicas": 3 });
    let changed = api(&c, "STREAM.UPDATE.S", more).await;
    assert!(changed["error"].is_null(), "{changed}");
    assert_eq!(publish(&c, "more", "3").await, 3);
    let deleted = api(&c, "STREAM.DELETE.S", json!({})).await;
    assert_eq!(deleted["success"], true, "{deleted}");
    assert_eq!(api(&c, "STREAM.NAMES", json!({})).await["streams"], json!(null));
}

async fn consume(c: &Client, stream: &str, name: &str, more: Value) -> Value {
    let mut config = json!({ "name": name, "durable_name": name, "ack_policy": "explicit" });
    config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let body = json!({ "stream_name": stream, "config": config });
    let made = api(c, &format!("CONSUMER.CREATE.{stream}.{name}"), body).await;
    assert!(made["error"].is_null(), "{made}");
    made
}

#[tokio::test]
async fn a_consumer_in_memory_lasts_if_others_know_what_it_did() {
    let mut cluster = three("jetstream {}");
    let c = cluster.client(0).await;
    create(&c, "JOBS", json!({ "num_replicas": 3, "retention": "interest" })).await;
    create(&c, "LOG", json!({ "num_replicas": 3 })).await;
    for stream in ["JOBS", "LOG"] {
        consume(&c, stream, "w", json!({ "mem_storage": true })).await;
        for text in ["1", "2"] {
            publish(&c, &format!("{stream}.x"), text).await;
        }
    }
    let inbox = c.new_inbox();
    let mut pulled = within(c.subscribe(inbox.clone())).await.unwrap();
    let pull = "$JS.API.CONSUMER.MSG.NEXT.JOBS.w";
    within(c.publish_with_reply(pull, inbox, "1".into())).await.unwrap();
    within(c.request(next(&mut pulled).await.reply.unwrap(), "+ACK".into())).await.unwrap();
    for stream in ["JOBS", "LOG"] {
        step_down(&c, stream).await;
    }
    let left = api(&c, "CONSUMER.INFO.JOBS.w", json!({})).await;
    assert_eq!((&left["ack_floor"]["stream_seq"], &left["num_pending"]), (&json!(1), &json!(1)));
    let state = api(&c, "STREAM.INFO.JOBS", json!({})).await["state"].clone();
    assert_eq!((&state["messages"], &state["first_seq"]), (&json!(1), &json!(2)), "{state}");
    // Only its leader knows where this one is, and tells the next one unless it dies.
    assert_eq!(api(&c, "CONSUMER.INFO.LOG.w", json!({})).await["num_pending"], 2);
    let at = crate::replicas::place_of_leader(&c, "LOG").await;
    cluster.servers[at].kill().unwrap();
    let c = cluster.client((at + 1) % 3).await;
    let end = Instant::now() + DEADLINE;
    while api(&c, "CONSUMER.INFO.LOG.w", json!({})).await["error"]["err_code"] != 10014 {
        assert!(Instant::now() < end, "it begins anew and says nothing");
    }
}

#[tokio::test]
async fn consumers_say_who_leads_them_and_can_be_led_by_another() {
    let cluster = three("jetstream {}");
    let c = cluster.client(0).await;
    create(&c, "S", json!({ "num_replicas": 3 })).await;
    let made = consume(&c, "S", "d", json!({})).await;
    let old = leader_of(&c, "S").await;
    let list = api(&c, "CONSUMER.LIST.S", json!({})).await;
    let info = api(&c, "CONSUMER.INFO.S.d", json!({})).await;
    for info in [&made, &list["consumers"][0], &info] {
        let cluster = &info["cluster"];
        assert_eq!((&cluster["name"], &cluster["leader"]), (&json!("C1"), &json!(old)), "{info}");
        assert_eq!(cluster["replicas"].as_array().unwrap().len(), 2, "{info}");
    }
    let alone = consume(&c, "S", "alone", json!({ "num_replicas": 1 })).await;
    assert_eq!(alone["cluster"], json!({ "name": "C1", "leader": old }));
    let step_down = async |name: &str, to: &str| {
        let body = json!({ "placement": { "preferred": to } });
        api(&c, &format!("CONSUMER.LEADER.STEPDOWN.S.{name}"), body).await
    };
    assert_eq!(step_down("none", "").await["error"]["err_code"], 10014);
    assert_eq!(step_down("d", &old).await["error"]["err_code"], 10005);
    assert_eq!(step_down("alone", "").await["success"], true);
    assert_eq!(leader_of(&c, "S").await, old);
    let next = ["n1", "n2", "n3"].into_iter().find(|name| *name != old).unwrap();
    let (end, mut leads) = (Instant::now() + DEADLINE, old.clone());
    while leads != next {
        assert!(Instant::now() < end, "{leads} leads, not {next}");
        step_down("d", next).await;
        let info = api(&c, "CONSUMER.INFO.S.d", json!({})).await;
        leads = info["cluster"]["leader"].as_str().unwrap_or_default().to_owned();
    }
}

/// The next advisory, which has to be of this kind.
async fn advisory(sub: &mut Subscriber, kind: &str) -> Value {
    let event: Value = serde_json::from_slice(&next(sub).await.payload).unwrap();
    assert_eq!(event["type"], format!("io.nats.jetstream.advisory.v1.{kind}"), "{event}");
    assert_eq!(event["replicas"].as_array().unwrap().len(), 3, "{event}");
    event
}

#[tokio::test]
async fn who_leads_is_told_and_that_nobody_can() {
    let mut cluster = three(ACCOUNTS);
    let c = login(&cluster.servers[0], "a").await;
    create(&c, "S", json!({ "num_replicas": 3 })).await;
    consume(&c, "S", "d", json!({})).await;
    let end = Instant::now() + DEADLINE;
    while leader_of(&c, "S").await != "n1" {
        let to = json!({ "placement": { "preferred": "n1" } });
        api(&c, "STREAM.LEADER.STEPDOWN.S", to).await;
        assert!(Instant::now() < end, "n1 does not lead");
    }
    let system = login(&cluster.servers[0], "s").await;
    let mut lost = Vec::new();
    for (client, account) in [(&c, Value::Null), (&system, json!("A"))] {
        let subject = |what: &str| format!("$JS.EVENT.ADVISORY.{what}");
        let stream = within(client.subscribe(subject("STREAM.QUORUM_LOST.S"))).await.unwrap();
        let consumer = within(client.subscribe(subject("CONSUMER.QUORUM_LOST.S.d"))).await.unwrap();
        let elected = within(client.subscribe(subject("*.LEADER_ELECTED.S.>"))).await.unwrap();
        within(client.flush()).await.unwrap();
        lost.push((stream, consumer, elected, account));
    }
    cluster.servers[1..].iter_mut().for_each(|s| s.kill().unwrap());
    for (stream, consumer, ..) in &mut lost {
        advisory(stream, "stream_quorum_lost").await;
        assert_eq!(advisory(consumer, "consumer_quorum_lost").await["consumer"], "d");
    }
    cluster.servers[1..].iter_mut().for_each(|s| s.launch().unwrap());
    cluster.wait(3);
    let end = Instant::now() + DEADLINE;
    while leader_of(&c, "S").await != "n1" {
        let to = json!({ "placement": { "preferred": "n1" } });
        api(&c, "STREAM.LEADER.STEPDOWN.S", to).await;
        assert!(Instant::now() < end, "n1 does not lead again");
    }
    for (_, _, elected, account) in &mut lost {
        let event = advisory(elected, "consumer_leader_elected").await;
        assert_eq!((&event["account"], &event["consumer"]), (&*account, &json!("d")), "{event}");
        assert!(event["leader"].as_str().unwrap().starts_with('n'), "{event}");
    }
}
