//! Clusters that are joined by gateways.

use crate::streams::{create, wait_for_leader};
use crate::terms::{certify, says, tls};
use crate::world::*;
use async_nats::Client;
use async_nats::jetstream::{self, consumer::pull, kv};
use futures_util::StreamExt;
use gust_tests::mqtt::{Device, QOS1};
use gust_tests::process::Server;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{ErrorKind, Read};
use std::net::TcpStream;

/// `n` servers of the cluster `name`, with `inside` in their gateway block.
fn region(name: &str, n: usize, inside: &str, rest: &str) -> Vec<Server> {
    let ports = free_ports(n);
    let routes: Vec<_> = ports.iter().map(|port| format!("nats://127.0.0.1:{port}")).collect();
    let start = |(at, port)| {
        let cluster = format!("cluster {{ listen: \"127.0.0.1:{port}\", routes: {routes:?} }}");
        let cluster = if n > 1 { cluster.as_str() } else { "" };
        let listen = format!("listen: \"127.0.0.1:{}\"", free_ports(1)[0]);
        let gateway = format!("gateway {{ name: {name}, {listen}\n{inside} }}");
        server(&[], &format!("server_name: {name}{at}\n{cluster}\n{gateway}\n{rest}"))
    };
    let servers: Vec<_> = ports.iter().enumerate().map(start).collect();
    servers.iter().for_each(|server| wait_for(server, n - 1));
    servers
}

fn single(name: &str, inside: &str, rest: &str) -> Server {
    region(name, 1, inside, rest).remove(0)
}

/// The list of gateways that names one server.
fn to(server: &Server) -> String {
    let gateway = &varz(server)["gateway"];
    let (name, port) = (&gateway["name"], &gateway["port"]);
    format!("gateways: [{{ name: {name}, url: \"nats://127.0.0.1:{port}\" }}]")
}

/// Waits until each of `servers` is connected to `n` of other clusters.
pub fn joined<'a>(servers: impl IntoIterator<Item = &'a Server>, n: usize) {
    for server in servers {
        let connected = || {
            let all = &get(server, "/gatewayz")["inbound_gateways"];
            all.as_object().unwrap().values().flat_map(|rows| rows.as_array().unwrap()).count()
        };
        until(|| server.log(), || connected() == n);
    }
}

/// Waits until `server` knows that `cluster` is interested in `subject`.
fn knows(server: &Server, cluster: &str, subject: &str) {
    let page = || get(server, &format!("/gatewayz?gw_name={cluster}&accs=1&subs=1")).to_string();
    until(page, || page().contains(&format!("{subject:?}")));
}

/// Who answers a hundred requests.
async fn answering(client: &Client, subject: &'static str) -> Vec<String> {
    let mut names = BTreeSet::new();
    for _ in 0..100 {
        let answer = within(client.request(subject, "".into())).await.unwrap();
        names.insert(String::from_utf8_lossy(&answer.payload).into_owned());
    }
    names.into_iter().collect()
}

/// A member of the group `q` on `work`, of which the server of `asking` knows.
pub async fn member(at: &Server, name: &str, asking: &Client) {
    // It ends with its server.
    let options = async_nats::ConnectOptions::new().ignore_discovered_servers();
    let client = within(options.connect(&at.url)).await.unwrap();
    responder(&client, "work", "q", name).await;
    responder(&client, name, "", name).await;
    answered(asking, name).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_group_is_served_at_home_and_abroad_when_nobody_is_left() {
    let mut east = region("east", 3, "", "");
    let west = region("west", 3, &to(&east[0]), "");
    joined(east.iter().chain(&west), 3);
    let client = connect(&east[1].url).await;
    for (at, name) in [(&west[1], "w1"), (&west[2], "w2"), (&east[0], "e0")] {
        member(at, name, &client).await;
    }
    assert_eq!(answering(&client, "work").await, ["e0"]);
    // It is also the only one that the other cluster was told of.
    east[0].kill().unwrap();
    wait_for(&east[1], 1);
    answered(&client, "work").await;
    assert_eq!(answering(&client, "work").await, ["w1", "w2"]);
    for _ in 0..20 {
        let fresh = connect(&east[1].url).await;
        within(fresh.request("work", "".into())).await.expect("a new inbox is known in time");
    }
    east[0].launch().unwrap();
    joined(east.iter().chain(&west), 3);
    member(&east[0], "back", &client).await;
    assert_eq!(answering(&client, "work").await, ["back"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn clusters_find_each_other_and_get_only_what_they_want_once() {
    let accounts = "no_auth_user: a, system_account: SYS, accounts {
        A { users: [{ user: a, password: x }] }, SYS { users: [{ user: sys, password: x }] } }";
    let hub = single("hub", "", accounts);
    let (one, two) = (single("one", &to(&hub), accounts), single("two", &to(&hub), accounts));
    joined([&hub, &one, &two], 2);
    let mut subs = Vec::new();
    for (at, name) in [(&hub, "hub"), (&two, "two")] {
        subs.push(connect(&at.url).await.subscribe("news").await.unwrap());
        knows(&one, name, "news");
    }
    let login = async_nats::ConnectOptions::with_user_and_password("sys".into(), "x".into());
    let (system, client) = (login.connect(&one.url).await.unwrap(), connect(&one.url).await);
    system.publish("news", "of another account".into()).await.unwrap();
    for n in 0..100 {
        client.publish("unwanted", vec![0; 10_000].into()).await.unwrap();
        client.publish("news", n.to_string().into()).await.unwrap();
    }
    for n in 0..100 {
        for sub in &mut subs {
            assert_eq!(next(sub).await.payload, n.to_string());
        }
    }
    let sent = &get(&one, "/gatewayz")["outbound_gateways"]["two"];
    assert!(
        sent["configured"] == false && sent["connection"]["out_bytes"].as_u64() < Some(100_000)
    );

    let subject = format!("$SYS.REQ.SERVER.{}.STATSZ", varz(&two)["server_id"].as_str().unwrap());
    answered(&system, &subject).await;
    let answer = system.request(subject, "".into()).await.unwrap();
    let answer: Value = serde_json::from_slice(&answer.payload).unwrap();
    assert_eq!(answer["server"]["cluster"], "two");
    assert_eq!(answer["statsz"]["active_servers"], 3);
    assert_eq!(answer["statsz"]["gateways"][1]["name"], "one");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_cluster_has_its_streams_and_reaches_the_others_by_domain() {
    let east = region("east", 3, "", "jetstream {}");
    let west = single("west", &to(&east[0]), "jetstream {}");
    east.iter().for_each(wait_for_leader);
    joined([&west], 3);
    joined(&east, 1);
    knows(&west, "east", "$JS.east.API.INFO");
    let client = connect(&west.url).await;
    let mut both = [jetstream::new(client.clone()), jetstream::with_domain(client.clone(), "east")];
    // Such interest attracts nothing that is meant for the own JetStream.
    let mut curious = Vec::new();
    for server in &east {
        curious.push(connect(&server.url).await.subscribe("*.B.>").await.unwrap());
    }
    // The same names on both sides.
    let mut taken = Vec::new();
    for (js, value) in both.iter_mut().zip(["here", "there"]) {
        js.set_timeout(DEADLINE);
        let config = kv::Config { bucket: "B".into(), ..Default::default() };
        let bucket = js.create_key_value(config).await.unwrap();
        assert_eq!(bucket.put("key", value.into()).await.unwrap(), 1);
        assert_eq!(bucket.get("key").await.unwrap().unwrap(), value);
        let config = pull::Config { durable_name: Some("c".into()), ..Default::default() };
        let stream = js.get_stream("KV_B").await.unwrap();
        let consumer = stream.create_consumer(config).await.unwrap();
        let mut batch =
            consumer.batch().max_messages(1).expires(DEADLINE).messages().await.unwrap();
        let message = within(batch.next()).await.unwrap().unwrap();
        assert_eq!(message.payload, value);
        taken.push((bucket, consumer, message));
    }
    within(taken[1].2.double_ack()).await.unwrap();
    assert_eq!(taken[0].1.info().await.unwrap().num_ack_pending, 1);
    assert_eq!(taken[1].1.info().await.unwrap().num_ack_pending, 0);

    let mirror = json!({ "name": "KV_B", "external": { "api": "$JS.east.API" } });
    create(&client, "COPY", json!({ "subjects": [], "mirror": mirror })).await;
    taken[0].0.put("only-here", "".into()).await.unwrap();
    assert_eq!(taken[1].0.put("other", "".into()).await.unwrap(), 2);
    until(|| west.log(), || get(&west, "/jsz")["messages"] == 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn leafnodes_and_devices_are_heard_in_other_clusters() {
    let port = free_ports(1)[0];
    let common = "jetstream {}, system_account: SYS, accounts { SYS {} }
        mqtt { listen: \"127.0.0.1:-1\", js_api_timeout: \"60s\" }";
    let east =
        single("east", "", &format!("{common}\nleafnodes {{ listen: \"127.0.0.1:{port}\" }}"));
    let west = single("west", &to(&east), common);
    let remote = format!("leafnodes {{ remotes: [{{ url: \"nats://127.0.0.1:{port}\" }}] }}");
    let mqtt = "mqtt { listen: \"127.0.0.1:-1\", js_api_timeout: \"60s\", js_domain: east }";
    let leaf = server(&[], &format!("server_name: leaf\n{remote}\n{mqtt}"));
    let (in_east, in_west) = (connect(&east.url).await, connect(&west.url).await);
    member(&leaf, "leaf", &in_west).await;
    assert_eq!(answering(&in_west, "work").await, ["leaf"]);
    member(&west, "west", &connect(&leaf.url).await).await;
    assert_eq!(answering(&in_east, "work").await, ["leaf"], "its own leafnodes come first");

    // The leaf keeps its sessions in the streams of its hub.
    let (mut at_leaf, mut far) = (Device::lasting(&leaf, "d"), Device::lasting(&west, "d"));
    at_leaf.subscribe("down", 1);
    far.subscribe("up", 1);
    knows(&east, "west", "$MQTT.msgs.>");
    knows(&west, "east", "$MQTT.msgs.>");
    for text in ["1", "2"] {
        at_leaf.publish(QOS1, "up", text);
        far.take("up", text);
        far.publish(QOS1, "down", text);
        at_leaf.take("down", text);
    }
}

#[test]
fn who_does_not_belong_is_refused_by_name() {
    let known = "gateways: [{ name: friend, url: \"nats://127.0.0.1:1\" }]";
    let terms = format!("reject_unknown: true, authorization {{ user: u, password: p }}, {known}");
    let home = single("home", &terms, "");
    assert_eq!(get(&home, "/gatewayz")["unreached"], json!(["127.0.0.1:1"]));
    assert!(home.get("/metrics").unwrap().1.contains("gust_gateway_servers{cluster=\"friend\"} 0"));
    let way = to(&home).replace("//", "//u:p@");
    let route = format!(
        "cluster {{ port: -1, routes: [\"nats://127.0.0.1:{}\"] }}",
        varz(&home)["gateway"]["port"]
    );
    for (name, inside, rest, why) in [
        ("friend", to(&home), "", "the same gateway.authorization"),
        ("stranger", way.clone(), "", "reject_unknown"),
        ("friend", way.replace("home", "elsewhere"), "", "and not to \"elsewhere\""),
        ("friend", way.clone(), "jetstream { domain: home }", "both have the JetStream domain"),
        ("home", way.replace("home", "twin"), "", "are both in cluster"),
        ("friend", String::new(), route.as_str(), "one for a gateway"),
    ] {
        says(&single(name, &inside, rest), why);
        joined([&home], 0);
    }
    joined([&single("friend", &way, ""), &home], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_is_mutual_and_may_differ_by_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let block = |name| {
        certify(dir.path(), name, 4000);
        let whole = tls(dir.path(), name, name);
        whole["cluster {".len()..whole.len() - 1].to_owned()
    };
    let (ours, theirs) = (block("ours"), block("theirs"));
    let home = single("home", &ours, "");
    says(&single("plain", &to(&home), ""), "has a tls block in its gateway");
    says(&single("foreign", &format!("{}, {theirs}", to(&home)), ""), "TLS handshake");
    let for_home = to(&home).replace("}]", &format!(", {ours} }}], {theirs}"));
    for inside in [format!("{}, {ours}", to(&home)), for_home] {
        joined([&home], 0);
        let other = single("other", &inside, "");
        member(&other, "other", &connect(&home.url).await).await;
    }
}

#[test]
fn the_sample_joins_its_counterpart() {
    let sample = include_str!("../../../config/samples/gateway.conf");
    let [east, west] = [0, 1].map(|_| free_ports(1)[0].to_string());
    let sample =
        sample.replace(":7222\"", &format!(":{east}\"")).replace(":7223\"", &format!(":{west}\""));
    let other = sample.replacen("name: east", "name: west", 2).replacen(&east, &west, 1);
    joined([&server(&[], &sample), &server(&[], &other)], 1);
}

#[test]
fn a_leaf_of_two_joined_clusters_is_a_loop() {
    let ports = free_ports(2);
    let common = "system_account: SYS, accounts { SYS {} }";
    let hub = |n: usize| format!("{common}\nleafnodes {{ listen: \"127.0.0.1:{}\" }}", ports[n]);
    let east = single("east", "", &hub(0));
    let west = single("west", &to(&east), &hub(1));
    let remotes = [0, 1].map(|n| format!("{{ url: \"nats://127.0.0.1:{}\" }}", ports[n]));
    let _leaf = server(&[], &format!("leafnodes {{ remotes: [{}] }}", remotes.join(",")));
    let logs = || east.log() + &west.log();
    until(logs, || logs().contains("loop detected"));
}

/// A connection to the gateway port that says nothing.
fn stranger(port: &Value) -> TcpStream {
    let socket = TcpStream::connect(format!("127.0.0.1:{port}")).unwrap();
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    socket
}

fn is_greeted(mut socket: &TcpStream) -> bool {
    socket.read(&mut [0]).unwrap() == 1
}

#[test]
fn strangers_get_a_bounded_number_of_places() {
    let home = single("home", "authorization { timeout: 600 }", "");
    let port = varz(&home)["gateway"]["port"].take();
    let greeted =
        |most| (0..most).map(|_| stranger(&port)).take_while(is_greeted).collect::<Vec<_>>();
    let (mut all, late) = (greeted(256), stranger(&port));
    assert_eq!(all.len(), 256);
    varz(&home);
    late.set_nonblocking(true).unwrap();
    assert_eq!(late.peek(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
    all.clear();
    until(|| home.log(), || late.peek(&mut [0]).is_ok());
}

#[test]
fn strangers_do_not_get_the_last_handles() {
    let home = single("home", "authorization { timeout: 600 }", "");
    let port = varz(&home)["gateway"]["port"].take();
    let used = std::fs::read_dir(format!("/proc/{}/fd", home.pid())).unwrap().count();
    let limit = [format!("--pid={}", home.pid()), format!("--nofile={}", used + 64)];
    assert!(std::process::Command::new("prlimit").args(limit).status().unwrap().success());
    let greeted: Vec<_> = (0..64).map(|_| stranger(&port)).take_while(is_greeted).collect();
    assert!(greeted.len() < 60);
    says(&home, "accepting at the gateway port");
}
