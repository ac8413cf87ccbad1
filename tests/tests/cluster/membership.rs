//! Servers that come, go and do not fit; what clients notice.

use crate::world::{
    Cluster, answered, connect, flags, free_ports, get, next, responder, server, until, varz,
    wait_for, within,
};
use async_nats::ConnectOptions;
use gust_tests::process::Server;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

/// A client that only listens to what the server says of the cluster.
fn listener(url: &str) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(url.trim_start_matches("nats://")).unwrap();
    stream.set_read_timeout(Some(crate::world::DEADLINE)).unwrap();
    stream.write_all(b"CONNECT {\"protocol\":1,\"verbose\":false}\r\nPING\r\n").unwrap();
    BufReader::new(stream)
}

/// Waits until it is told of `n` servers.
fn told_of(listener: &mut BufReader<TcpStream>, n: usize) {
    loop {
        let mut line = String::new();
        assert!(listener.read_line(&mut line).unwrap() > 0, "the server has closed");
        let Some(info) = line.strip_prefix("INFO ") else { continue };
        let info: serde_json::Value = serde_json::from_str(info).unwrap();
        assert_eq!(info["cluster"], "C1");
        if info["connect_urls"].as_array().unwrap().len() == n {
            return;
        }
    }
}

/// What somebody who says `words` to the route port of a server hears.
fn stranger(port: u16, words: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(crate::world::DEADLINE)).unwrap();
    stream.write_all(words.as_bytes()).unwrap();
    let mut heard = Vec::new();
    let _ = stream.read_to_end(&mut heard);
    String::from_utf8_lossy(&heard).into_owned()
}

fn logs(server: &Server, parts: &[&str]) {
    until(
        || format!("{parts:?} in the log:\n{}", server.log()),
        || server.log().lines().any(|line| parts.iter().all(|part| line.contains(part))),
    );
}

#[test]
fn strangers_get_words() {
    let ports = free_ports(1);
    let server = server(&flags(&ports, 0), "");
    let client = stranger(ports[0], "CONNECT {\"lang\":\"go\"}\r\nPING\r\n");
    assert!(client.starts_with("INFO {"), "{client}");
    assert!(client.ends_with("-ERR 'attempted to connect to route port'\r\n"), "{client}");
    let other = stranger(ports[0], "CONNECT {\"name\":\"N\",\"cluster\":\"C1\",\"lnoc\":true}\r\n");
    assert!(other.contains("leafnode"), "{other}");
    assert!(stranger(ports[0], "GET / HTTP/1.1\r\n\r\n").contains("-ERR 'Unknown Protocol"));
    logs(&server, &["client came to the route port"]);
}

#[test]
fn who_does_not_fit_is_refused_with_both_names() {
    let ports = free_ports(2);
    let first = server(&flags(&ports, 0), "");
    let with = |from: &str, to: &str| {
        let mut args = flags(&ports, 1);
        *args.iter_mut().find(|arg| *arg == from).unwrap() = to.to_owned();
        server(&args, "")
    };
    let other = with("C1", "C2");
    logs(&other, &["\"n1\"", "\"n2\"", "\"C1\"", "\"C2\"", "same cluster name"]);
    drop(other);
    let double = with("n2", "n1");
    logs(&double, &["two servers are called \"n1\"", "server_name"]);
    drop(double);
    let right = server(&flags(&ports, 1), "");
    wait_for(&right, 1);
    wait_for(&first, 1);
}

#[test]
fn a_wrong_password_is_refused_and_the_right_one_is_not() {
    let ports = free_ports(2);
    let with = |n: usize, pass: &str| {
        let mut args = flags(&ports, n);
        args[1] = args[1].replace("nats://", &format!("nats://r:{pass}@"));
        server(&args, "")
    };
    let first = with(0, "right");
    let wrong = with(1, "wrong");
    for server in [&first, &wrong] {
        logs(server, &["Route refused", "\"n1\"", "\"n2\"", "user and password"]);
        logs(server, &["Route to", "\"n1\"", "\"n2\"", "user and password"]);
    }
    assert_eq!(varz(&first)["remotes"], 0);
    drop(wrong);
    let right = with(1, "right");
    wait_for(&right, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_seed_is_enough_and_clients_learn_of_all() {
    let ports = free_ports(3);
    let seed = |n: usize| {
        let mut args = flags(&ports, n);
        *args.last_mut().unwrap() = format!("nats://127.0.0.1:{}", ports[0]);
        server(&args, "")
    };
    let mut servers = vec![seed(0)];
    let mut quiet = listener(&servers[0].url);
    told_of(&mut quiet, 1);
    servers.extend([seed(1), seed(2)]);
    let cluster = Cluster { servers };
    cluster.wait(3);
    told_of(&mut quiet, 3);
    // A client's server goes; it finds another by itself.
    let client = connect(&cluster.servers[0].url).await;
    let mut sub = client.subscribe("x").await.unwrap();
    client.flush().await.unwrap();
    let mut cluster = cluster;
    cluster.servers[0].kill().unwrap();
    let other = cluster.client(1).await;
    let mut got = None;
    while got.is_none() {
        other.publish("x", "".into()).await.unwrap();
        got = tokio::time::timeout(Duration::from_millis(100), next(&mut sub)).await.ok();
    }
    told_of(&mut listener(&cluster.servers[1].url), 2);
    let routes = get(&cluster.servers[1], "/routez");
    assert_eq!(routes["num_routes"], 4, "three of the pool and one for $SYS: {routes}");
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_is_sent_to_a_lame_duck() {
    let cluster = Cluster::start(2, "");
    let mut quiet = listener(&cluster.servers[0].url);
    told_of(&mut quiet, 2);
    let stays = connect(&cluster.servers[1].url).await;
    let duck = cluster.servers[1].pid().to_string();
    std::process::Command::new("kill").args(["-USR2", &duck]).status().unwrap();
    told_of(&mut quiet, 1);
    // It goes on serving who is there.
    responder(&stays, "svc", "", "").await;
    answered(&connect(&cluster.servers[0].url).await, "svc").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_under_load_lose_no_interest_and_repeat_nothing() {
    let mut cluster = Cluster::start(3, "");
    // It reads at the end only, and drops what finds no room until then.
    let patient = ConnectOptions::new().subscription_capacity(1 << 24);
    let second = within(patient.connect(&cluster.servers[1].url)).await.unwrap();
    let first = cluster.client(0).await;
    let mut sub = second.subscribe("load").await.unwrap();
    responder(&second, "ready", "", "").await;
    answered(&first, "ready").await;
    let publisher = tokio::spawn({
        let first = first.clone();
        async move {
            let mut n = 0u64;
            loop {
                first.publish("load", n.to_string().into()).await.unwrap();
                n += 1;
                if n.is_multiple_of(100) {
                    within(first.flush()).await.unwrap();
                    tokio::task::yield_now().await;
                }
            }
        }
    });
    for _ in 0..5 {
        cluster.servers[2].kill().unwrap();
        for server in &cluster.servers[..2] {
            wait_for(server, 1);
        }
        cluster.servers[2].launch().unwrap();
        cluster.wait(3);
        // Whoever came back knows who listens.
        let third = cluster.client(2).await;
        answered(&third, "ready").await;
    }
    publisher.abort();
    let _ = publisher.await;
    first.publish("load", "end".into()).await.unwrap();
    let mut before = None;
    loop {
        let text = String::from_utf8(next(&mut sub).await.payload.to_vec()).unwrap();
        if text == "end" {
            break;
        }
        let n: u64 = text.parse().unwrap();
        assert!(before.is_none_or(|before: u64| n == before + 1), "{n} after {before:?}");
        before = Some(n);
    }
    assert!(before.is_some());
}

/// Where servers are started one after the other, the next one comes when this one is well.
#[test]
fn a_server_that_waits_for_the_others_is_well() {
    let ports = free_ports(2);
    let server = server(&flags(&ports, 0), "jetstream {}");
    // For a moment it expects the others: who waits for health can then make streams.
    crate::streams::wait_for_leader(&server);
    for probe in ["", "?js-server-only=true", "?js-enabled-only=true"] {
        assert_eq!(server.get(&format!("/healthz{probe}")).unwrap().0, 200, "{probe}");
    }
}

/// `nats server cluster step-down` looks for a leader and would take any answer for one.
#[tokio::test]
async fn who_leads_no_streams_does_not_answer_for_the_cluster() {
    let ports = free_ports(1);
    let args = [flags(&ports, 0), vec!["-js".into()]].concat();
    let user = |name: &str| format!("users [{{user: {name}, password: p}}]");
    let (a, s) = (user("a"), user("s"));
    let server =
        server(&args, &format!("accounts {{ A {{ jetstream: enabled, {a} }}, $SYS {{ {s} }} }}"));
    let login = |name: &str| {
        let options = ConnectOptions::new().user_and_password(name.into(), "p".into());
        within(options.connect(&server.url))
    };
    let system = login("s").await.unwrap();
    let asked = |subject: &str, body: &str| {
        within(system.request(subject.to_owned(), body.to_owned().into()))
    };
    asked("$SYS.REQ.SERVER.PING.JSZ", "{}").await.unwrap();
    let mut inbox = system.subscribe("inbox").await.unwrap();
    let leader = "{\"leader_only\":true}";
    let ping = "$SYS.REQ.SERVER.PING.JSZ";
    system.publish_with_reply(ping, "inbox", leader.into()).await.unwrap();
    system.publish_with_reply(ping, "inbox", "{\"limit\":1}".into()).await.unwrap();
    next(&mut inbox).await;
    system.publish_with_reply("$SYS.REQ.SERVER.PING.IDZ", "inbox", "".into()).await.unwrap();
    let last = next(&mut inbox).await;
    assert!(!String::from_utf8_lossy(&last.payload).contains("memory"), "{last:?}");
    let refused = asked("$JS.API.META.LEADER.STEPDOWN", "").await.unwrap_err();
    assert_eq!(refused.kind(), async_nats::RequestErrorKind::NoResponders);
    let client = login("a").await.unwrap();
    let answer = within(client.request("$JS.API.INFO", "".into())).await.unwrap();
    let answer = String::from_utf8_lossy(&answer.payload).into_owned();
    assert!(answer.contains("10008"), "{answer}");
}

/// One server of a cluster was replaced, the others are nats-servers as before.
#[test]
fn a_route_to_a_nats_server_is_a_fault_that_is_named() {
    let ports = free_ports(2);
    let server = server(&flags(&ports, 0), "");
    assert_eq!(server.get("/healthz").unwrap().0, 200);
    let old = TcpListener::bind(("127.0.0.1", ports[1])).unwrap();
    let (seen, end) = std::sync::mpsc::channel();
    let greeting = std::thread::spawn(move || {
        while end.try_recv().is_err() {
            let (mut peer, _) = old.accept().unwrap();
            let info = "INFO {\"server_id\":\"NX\",\"server_name\":\"old\",\"cluster\":\"C1\"}\r\n";
            let _ = peer.write_all(info.as_bytes());
            let _ = peer.read_to_end(&mut Vec::new());
        }
    });
    let health = || server.get("/healthz").unwrap();
    until(|| format!("red, not {:?}", health()), || health().0 == 503);
    assert!(health().1.contains("\\\"old\\\" is a nats-server"), "{}", health().1);
    logs(&server, &["[ERR]", "\"old\" is a nats-server", "at once"]);
    seen.send(()).unwrap();
    greeting.join().unwrap();
    until(|| format!("green, not {:?}", health()), || health().0 == 200);

    // And when it is the other one that connects: it gives its name after its id.
    let connect = "CONNECT {\"name\":\"NX\",\"cluster\":\"C1\",\"lnoc\":true}\r\n";
    let info = "INFO {\"server_id\":\"NX\",\"server_name\":\"older\"}\r\n";
    assert!(stranger(ports[0], &format!("{connect}{info}")).contains("\"older\" is a nats-server"));
}
