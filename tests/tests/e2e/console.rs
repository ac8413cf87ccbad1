//! The console's API (admin/API.md), over HTTP against a real server.

use crate::common::{connect, publish, until};
use gust_tests::console::Visitor;
use gust_tests::process::Server;
use serde_json::{Value, json};
use std::io::{BufRead, Read, Write};

const PASSWORD: &str = "correct horse battery";
const HOUR: u64 = 3_600_000_000_000;

/// A server with an operator and a viewer.
fn start() -> (Server, Visitor) {
    let user = |name, role| format!("{{ user: {name}, password: \"{PASSWORD}\", role: {role} }}");
    let users = [user("op", "operator"), user("see", "viewer")].join(", ");
    let config = format!("admin {{ port: -1, users: [{users}] }}");
    let server = Server::with(&["-js"], Some(&config)).unwrap();
    let operator = log_in(&Visitor::new(&server), "op");
    (server, operator)
}

fn log_in(visitor: &Visitor, user: &str) -> Visitor {
    let answer = visitor.post("/session", json!({ "username": user, "password": PASSWORD }));
    assert_eq!((answer.status, &answer.body["state"]), (200, &json!("open")));
    answer.session(visitor)
}

/// The link in the log makes the first user, once. Users survive a restart, sessions do not.
#[test]
fn who_reads_the_log_sets_up_the_console() {
    let mut server = Server::with(&["-js"], Some("admin { port: -1 }")).unwrap();
    let visitor = Visitor::new(&server);
    assert_eq!(visitor.get("/session")["state"], "setup");
    let log = server.log();
    let token = log.split("#setup=").nth(1).unwrap().split_whitespace().next().unwrap();
    let set_up = |token: &str, password: &str| {
        let body = json!({ "token": token, "username": "ann", "password": password });
        visitor.post("/setup", body)
    };
    assert_eq!(set_up("guess", PASSWORD).status, 403);
    assert_eq!(set_up(token, "short").problem(), "validation");
    let made = set_up(token, PASSWORD);
    assert_eq!((made.status, &made.body["user"]["role"]), (201, &json!("admin")));
    assert_eq!(set_up(token, PASSWORD).problem(), "prerequisite");
    let ann = made.session(&visitor);
    assert_eq!(ann.get("/system")["jetstream"]["enabled"], true);
    let secret = ann.post("/tokens", json!({ "name": "ci", "role": "viewer" })).body["secret"]
        .as_str()
        .unwrap()
        .to_owned();
    server.restart().unwrap();
    let visitor = Visitor::new(&server);
    assert_eq!(visitor.get("/session")["state"], "login");
    assert_eq!(visitor.with(&ann.headers).send("GET", "/system", "", &Value::Null).status, 401);
    let ann = visitor.post("/session", json!({ "username": "ann", "password": PASSWORD }));
    assert_eq!(ann.status, 200);
    let ci = visitor.with(&format!("Authorization: Bearer {secret}\r\n"));
    assert_eq!(ci.get("/audit")["items"][0]["who"], "ann");
    for secret in [PASSWORD, &secret] {
        let files = std::fs::read_dir(server.store.join("jetstream/meta")).unwrap();
        let has = |f: std::fs::DirEntry| {
            String::from_utf8_lossy(&std::fs::read(f.path()).unwrap_or_default()).contains(secret)
        };
        assert!(!files.flatten().any(has) && !server.log().contains(secret));
    }
}

#[test]
fn over_tls_a_session_is_bound_to_its_host() {
    let pki = crate::pki::Pki::new();
    pki.server("server", &[]);
    let config = format!("admin {{ {} }}", pki.tls(""));
    let server =
        Server::with(&["serve", "--cluster", "nats://127.0.0.1:-1"], Some(&config)).unwrap();
    let log = server.log();
    let link = log.split("console at https://").nth(1).unwrap().lines().next().unwrap();
    let (host, token) = link.split_once("/#setup=").unwrap();
    let send = |line: &str, cookie: &str, body: String| {
        let tls = rustls::ClientConnection::new(pki.client(""), "localhost".try_into().unwrap());
        let socket = std::net::TcpStream::connect(host).unwrap();
        let (mut stream, mut answer) =
            (rustls::StreamOwned::new(tls.unwrap(), socket), String::new());
        let head = format!("Host: {host}\r\nConnection: close\r\nCookie: {cookie}");
        let request =
            format!("{line} HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n", body.len());
        stream.write_all((request + &body).as_bytes()).unwrap();
        stream.read_to_string(&mut answer).unwrap();
        answer
    };
    let body = json!({ "token": token, "username": "ann", "password": PASSWORD });
    let answer = send("POST /api/v1/setup", "", body.to_string());
    let cookie = answer.lines().find_map(|l| l.strip_prefix("set-cookie: ")).expect(&answer);
    assert!(cookie.starts_with("__Host-") && cookie.contains("; Secure"), "{cookie}");
    let status =
        |cookie: &str| send("GET /api/v1/runtime", cookie, String::new())[9..12].to_owned();
    assert_eq!([cookie, &cookie["__Host-".len()..]].map(status), ["200", "401"]);
}

/// Nobody changes anything without the right to, from another site, or by guessing.
#[test]
fn doors_are_closed() {
    let (_server, operator) = start();
    let nobody = operator.with("");
    let viewer = log_in(&nobody, "see");
    let stream = "/accounts/$G/streams/S";
    let put = |who: &Visitor, headers: &str| {
        who.send("PUT", stream, &format!("If-None-Match: *\r\n{headers}"), &json!({}))
    };
    assert_eq!(put(&nobody, "").problem(), "unauthenticated");
    assert_eq!(put(&viewer, "").problem(), "forbidden");
    for elsewhere in ["Sec-Fetch-Site: cross-site\r\n", "Origin: http://evil.example\r\n"] {
        assert_eq!(put(&operator, elsewhere).problem(), "cross-site");
    }
    assert_eq!(put(&operator, "Sec-Fetch-Site: same-origin\r\n").status, 201);
    assert_eq!(operator.send("GET", "/users", "", &Value::Null).problem(), "forbidden");
    // Who may not read messages does not see what is in them, nor finds it by searching.
    let message = json!({ "subject": "S", "text": "canary", "wait_for_ack": true });
    assert_eq!(operator.post("/accounts/$G/publish", message).body["ack"]["seq"], 1);
    let found = viewer.get(&format!("{stream}/messages"));
    assert_eq!((&found["items"][0]["size"], &found["items"][0]["text"]), (&json!(6), &Value::Null));
    let search = viewer.send("GET", &format!("{stream}/messages?text=can"), "", &Value::Null);
    assert_eq!(search.problem(), "forbidden");
    let mut text = String::new();
    nobody.open("GET", "/streams/S", "", "").read_to_string(&mut text).unwrap();
    assert!(text.contains("frame-ancestors 'none'") && text.contains("<html"), "{text}");
    let guess = || nobody.post("/session", json!({ "username": "op", "password": "a guess" }));
    // Whoever goes on soon has to wait, longer each time.
    let refused = (0..12).map(|_| guess()).find(|answer| answer.status == 429);
    assert!(refused.unwrap().body["retry_after_s"].as_u64().unwrap() > 0);
}

/// A stream from its rehearsal to its end, with what stands in the way of mistakes.
#[tokio::test]
async fn a_stream_is_made_changed_and_deleted() {
    let (server, operator) = start();
    let path = "/accounts/$G/streams/ORDERS";
    let wanted = json!({ "subjects": ["orders.>"], "max_msgs": 100 });
    let new = "If-None-Match: *\r\n";
    let rehearsed = operator.send("PUT", &format!("{path}?dry_run=true"), new, &wanted).body;
    assert_eq!(
        (&rehearsed["valid"], &rehearsed["result"]["retention"]),
        (&json!(true), &json!("limits"))
    );
    assert_eq!(operator.get("/streams")["total"], 0, "a rehearsal makes nothing");
    let made = operator.send("PUT", path, new, &wanted);
    assert_eq!((made.status, &made.body["config"]["max_msgs"]), (201, &json!(100)));
    assert_eq!(operator.send("PUT", path, new, &wanted).problem(), "name-in-use");
    let bad = operator.send("PUT", "/accounts/$G/streams/B?dry_run=1", new, &wanted).body;
    assert_eq!((&bad["valid"], &bad["errors"][0]["js_code"]), (&json!(false), &json!(10065)));

    let client = connect(&server).await;
    for i in 0..30 {
        publish(&client, &format!("orders.{}", i % 3), &[], &format!("{{\"n\":{i}}}")).await;
    }
    let page = operator.get(&format!("{path}/messages?subject=orders.1&path=$.n&text=1&limit=2"));
    let seqs: Vec<&Value> = page["items"].as_array().unwrap().iter().map(|m| &m["seq"]).collect();
    assert_eq!(seqs, [20, 17], "{page}");
    assert_eq!(operator.get(&format!("{path}/subjects"))["items"][2]["messages"], 10);
    assert_eq!(operator.get("/consumers")["total"], 0, "looking leaves no consumer");

    let mut config = made.body["config"].clone();
    config["max_msgs"] = 10.into();
    let tag = format!("If-Match: \"{}\"\r\n", made.body["etag"].as_str().unwrap());
    let diff = operator.send("PUT", &format!("{path}?dry_run=true"), &tag, &config).body;
    let change = json!([{ "path": "max_msgs", "from": 100, "to": 10, "effect": "destructive" }]);
    assert_eq!((&diff["changes"], &diff["impact"]["messages"]), (&change, &json!(20)));
    let lost = |key: &str, limit: u64| {
        let config = json!({ "subjects": ["orders.>"], key: limit });
        operator.send("PUT", &format!("{path}?dry_run=true"), &tag, &config).body["impact"]["messages"].take()
    };
    assert_eq!([lost("max_age", HOUR), lost("max_bytes", 1)], [0, 30]);
    until("all are too old", || async { (lost("max_age", 100_000_000) == 30).then_some(()) }).await;
    assert_eq!(operator.send("PUT", path, &tag, &config).status, 200);
    assert_eq!(operator.send("PUT", path, &tag, &config).problem(), "etag-mismatch");
    assert_eq!(operator.get("/streams?sort=-messages")["items"][0]["messages"], 10);
    assert_eq!(operator.get("/audit")["items"][0]["changes"], change);

    let purge = format!("{path}/actions/purge");
    assert_eq!(operator.post(&purge, json!({})).problem(), "confirmation");
    let keep = json!({ "keep": 4 });
    let rehearsed = operator.post(&format!("{purge}?dry_run=true"), keep.clone()).body;
    assert_eq!(rehearsed["impact"]["messages"], 6);
    assert_eq!(operator.post(&format!("{purge}?confirm=ORDERS"), keep).body["purged"], 6);
    let gone = operator.send("DELETE", &format!("{path}?confirm=ORDERS"), "", &Value::Null);
    assert_eq!((gone.status, &operator.get("/streams")["total"]), (204, &json!(0)));
}

/// A message nobody acknowledges is named, and can be given up without losing it.
#[tokio::test]
async fn one_message_holds_a_consumer_until_it_is_skipped() {
    let (server, operator) = start();
    let path = "/accounts/$G/streams/J";
    let new = "If-None-Match: *\r\n";
    operator.send("PUT", path, new, &json!({ "subjects": ["j"] }));
    let consumer = format!("{path}/consumers/c");
    let config = json!({ "durable_name": "c", "ack_policy": "explicit", "max_ack_pending": 1, "ack_wait": HOUR });
    assert_eq!(operator.send("PUT", &consumer, new, &config).status, 201);
    let client = connect(&server).await;
    publish(&client, "j", &[], "poison").await;
    publish(&client, "j", &[], "good").await;
    let pull = || {
        let next = json!({ "subject": "$JS.API.CONSUMER.MSG.NEXT.J.c", "timeout_ms": 30_000 });
        operator.post("/accounts/$G/request", next).body["answer"]["text"].clone()
    };
    let stored_at = operator.get(&format!("{path}/messages/1"))["stored_at"].take();
    assert_eq!(operator.get(&consumer)["oldest_at"], stored_at);
    assert_eq!(pull(), "poison");
    let found = operator.get(&consumer);
    assert_eq!([&found["oldest_at"], &found["unacked"][0]["stored_at"]], [&stored_at; 2]);
    assert_eq!(found["diagnosis"]["message"], json!({ "seq": 1, "deliveries": 1 }));
    assert_eq!((&found["ack_pending"], &found["lag"]), (&json!(1), &json!(1)));
    let skip = format!("{consumer}/actions/skip");
    assert_eq!(operator.post(&skip, json!({ "seq": 2 })).problem(), "not-found");
    assert_eq!(operator.post(&skip, json!({ "seq": 1 })).status, 200);
    assert_eq!(pull(), "good");
    assert_eq!(operator.get(path)["state"]["messages"], 2);
    let pause = operator.post(&format!("{consumer}/actions/pause"), json!({ "for_s": 600 }));
    assert_eq!(pause.body["state"], "paused");
    assert_eq!(
        operator.post(&format!("{consumer}/actions/resume"), json!({})).body["info"]["paused"],
        Value::Null
    );
}

fn create(operator: &Visitor, path: &str, config: Value) {
    let path = format!("/accounts/$G/streams/{path}");
    let answer = operator.send("PUT", &path, "If-None-Match: *\r\n", &config);
    assert_eq!(answer.status, 201, "{}", answer.body);
}

#[tokio::test]
async fn what_workers_never_got_is_named_and_published_again() {
    let (server, operator) = start();
    let (client, path) = (connect(&server).await, "/accounts/$G/streams/J");
    create(&operator, "J", json!({ "subjects": ["j.*"] }));
    publish(&client, "j.a", &[("Nats-Msg-Id", "1"), ("Kind", "big")], "job").await;
    create(
        &operator,
        "J/consumers/typo",
        json!({ "filter_subject": "j.b", "inactive_threshold": HOUR }),
    );
    let late = json!({ "durable_name": "late", "filter_subject": "j.a", "deliver_policy": "new" });
    create(&operator, "J/consumers/late", late);
    let title =
        |name| operator.get(&format!("{path}/consumers/{name}"))["diagnosis"]["title"].take();
    assert_eq!(["typo", "late"].map(title), ["Its filter matches no stored message", "Idle"]);

    let config = json!({ "durable_name": "c", "ack_policy": "explicit", "max_deliver": 2, "ack_wait": 1_000_000 });
    create(&operator, "J/consumers/c", config);
    let _worker = client.subscribe("worker").await.unwrap();
    client.publish_with_reply("$JS.API.CONSUMER.MSG.NEXT.J.c", "worker", "9".into()).await.unwrap();
    until("it gives up", || async { (title("c") == "Messages were given up").then_some(()) }).await;
    let history = operator.get("/metrics/query?stream=$G/J&consumer=c&ids=lag");
    assert_eq!(history["series"][0]["v"][0].as_f64(), Some(1.0), "{history}");

    let again = format!("{path}/messages/1/actions/republish");
    assert_eq!(operator.post(&format!("{again}?dry_run=true"), json!({})).body["valid"], true);
    assert_eq!(operator.post(&again, json!({ "subject": "j.b" })).body["ack"]["seq"], 2);
    let copy = operator.get(&format!("{path}/messages/2"));
    assert_eq!(
        json!([copy["subject"], copy["text"], copy["headers"]]),
        json!(["j.b", "job", [["Kind", "big"]]])
    );

    let found = operator.get("/consumers?q=J.&sort=-name&fields=name")["items"].take();
    assert_eq!(found, json!([{ "name": "typo" }, { "name": "late" }]));
    let stream = operator.get("/definitions")["streams"][0].take();
    assert_eq!(stream["config"]["subjects"], json!(["j.*"]));
    assert_eq!(stream["consumers"].as_array().unwrap().len(), 2, "the durable ones");
}

#[tokio::test]
async fn a_republished_message_keeps_its_ttl_and_is_no_command() {
    let (server, operator) = start();
    let client = connect(&server).await;
    create(&operator, "S", json!({ "allow_msg_ttl": true }));
    let transform = json!({ "src": "T", "dest": "$JS.API.STREAM.PURGE.S" });
    create(&operator, "T", json!({ "subjects": ["T"], "subject_transform": transform }));
    publish(&client, "S", &[("Nats-TTL", "1h")], "").await;
    publish(&client, "S", &[("Nats-Marker-Reason", "MaxAge")], "").await;
    publish(&client, "T", &[], "").await;
    let again = |message| {
        operator
            .post(&format!("/accounts/$G/streams/{message}/actions/republish"), json!({}))
            .status
    };
    assert_eq!(["T/messages/1", "S/messages/2", "S/messages/1"].map(again), [400, 400, 200]);
    let copy = operator.get("/accounts/$G/streams/S/messages/3");
    assert_eq!(copy["headers"], json!([["Nats-TTL", "1h"]]));
}

#[tokio::test]
async fn a_pinned_worker_is_let_go() {
    let (server, operator) = start();
    let (client, path) = (connect(&server).await, "/accounts/$G/streams/J/consumers/c");
    create(&operator, "J", json!({}));
    let config = json!({
        "durable_name": "c", "ack_policy": "explicit", "priority_groups": ["g"],
        "priority_policy": "pinned_client", "priority_timeout": HOUR,
    });
    create(&operator, "J/consumers/c", config);
    publish(&client, "J", &[], "job").await;
    let pull = json!({
        "subject": "$JS.API.CONSUMER.MSG.NEXT.J.c", "text": r#"{"batch":1,"group":"g"}"#,
        "timeout_ms": 30_000,
    });
    assert_eq!(operator.post("/accounts/$G/request", pull).body["answer"]["text"], "job");
    let is_pinned =
        || operator.get(path)["info"]["priority_groups"][0]["pinned_client_id"].is_string();
    let unpin = |query, group| {
        operator.post(&format!("{path}/actions/unpin{query}"), json!({ "group": group })).status
    };
    assert_eq!((unpin("", "other"), unpin("?dry_run=true", "g"), is_pinned()), (404, 200, true));
    assert_eq!((unpin("", "g"), is_pinned()), (200, false));
}

#[test]
fn subjects_that_pass_by_are_sampled() {
    let (_server, operator) = start();
    let sample =
        || operator.get("/accounts/$G/recent-subjects?filter=*.a&fields=subject")["items"].take();
    std::thread::scope(|scope| {
        let seen = scope.spawn(|| (0..30).map(|_| sample()).find(|items| !items[0].is_null()));
        while !seen.is_finished() {
            for subject in ["_INBOX.a", "x.b", "x.a"] {
                operator.post("/accounts/$G/publish", json!({ "subject": subject }));
            }
        }
        assert_eq!(seen.join().unwrap(), Some(json!([{ "subject": "x.a" }])));
    });
}

/// One stream of events carries numbers, lines of the log and messages; a kicked client
/// shows in all lists.
#[tokio::test]
async fn events_come_as_they_happen() {
    let (server, operator) = start();
    let client = connect(&server).await;
    let path = "/api/v1/events?topics=pulse,logs,audit,tail&account=$G&subject=t.%3E";
    let mut events = operator.open("GET", path, "", "");
    let mut next = |name: &str| loop {
        let mut line = String::new();
        events.read_line(&mut line).unwrap();
        assert!(!line.is_empty(), "the stream ended before {name}");
        if line.trim_end() == format!("event: {name}") {
            line.clear();
            events.read_line(&mut line).unwrap();
            return serde_json::from_str::<Value>(line.strip_prefix("data: ").unwrap()).unwrap();
        }
    };
    // The first one may be from before.
    assert!((0..30).any(|_| next("pulse")["connections"] == 1));
    client.publish("t.x", "now".into()).await.unwrap();
    client.flush().await.unwrap();
    assert_eq!(next("message")["text"], "now");
    let row = &operator.get("/connections")["items"][0];
    let (node, cid) = (row["node"].as_str().unwrap(), &row["cid"]);
    let kicked = operator.post(&format!("/connections/{node}/{cid}/actions/kick"), Value::Null);
    assert_eq!((kicked.status, &next("audit")["action"]), (204, &json!("kick")));
    until("it is among the closed ones", || async {
        let closed = operator.get("/connections?state=closed");
        (closed["items"].as_array()?.first()?["reason"] == "Kicked").then_some(())
    })
    .await;
}

#[test]
fn the_dashboards_of_the_exporter_find_their_series() {
    let (server, operator) = start();
    let new = "If-None-Match: *\r\n";
    operator.send("PUT", "/accounts/$G/streams/S", new, &json!({}));
    operator.send(
        "PUT",
        "/accounts/$G/streams/S/consumers/c",
        new,
        &json!({ "durable_name": "c" }),
    );
    operator.post("/accounts/$G/publish", json!({ "subject": "S", "wait_for_ack": true }));
    let varz = "connections cpu in_bytes in_msgs mem out_bytes out_msgs slow_consumers \
                subscriptions jetstream_config_max_memory jetstream_config_max_storage \
                jetstream_stats_memory jetstream_stats_storage";
    let ones = "server_total_streams server_total_consumers stream_last_seq stream_total_messages \
                consumer_num_pending";
    let others = "stream_total_bytes consumer_delivered_consumer_seq consumer_num_ack_pending";
    for (query, core, js) in [("", "gnatsd", "jetstream"), ("?prefix=nats", "nats", "nats")] {
        let (_, text) = server.get(&format!("/metrics{query}")).unwrap();
        let series = |name: String| {
            text.lines().find(|l| l.starts_with(&format!("{name}{{server_id="))).expect(&name)
        };
        varz.split(' ').for_each(|name| _ = series(format!("{core}_varz_{name}")));
        assert!(
            ones.split(' ').all(|name| series(format!("{js}_{name}")).ends_with("} 1")),
            "{text}"
        );
        assert!(
            others
                .split(' ')
                .all(|name| series(format!("{js}_{name}")).contains("stream_name=\"S\""))
        );
    }
}

#[tokio::test]
async fn accounts_mirrors_and_sources_have_one_series_each() {
    let (server, operator) = start();
    create(&operator, "S", json!({ "subjects": ["a", "b"] }));
    create(&operator, "M", json!({ "mirror": { "name": "S" } }));
    let sources = ["a", "b"].map(|filter| json!({ "name": "S", "filter_subject": filter }));
    create(&operator, "T", json!({ "sources": sources }));
    let _client = connect(&server).await;
    let (_, text) = server.get("/metrics").unwrap();
    for (family, part) in [
        ("jetstream_stream_mirror_lag", r#"stream_name="M",mirror_name="S""#),
        ("jetstream_stream_source_lag", r#"stream_name="T",source_name="S""#),
        ("gnatsd_accstatz_current_connections", r#"account="$G""#),
    ] {
        let found = text.lines().filter(|line| line.starts_with(family) && line.contains(part));
        assert_eq!(found.count(), 1, "{family} in {text}");
    }
}

#[test]
fn the_log_can_be_json() {
    let server = Server::with(&[], Some("log_json: true")).unwrap();
    let lines: Vec<Value> =
        server.log().lines().map(|l| serde_json::from_str(l).unwrap()).collect();
    let ready = lines.iter().find(|line| line["msg"] == "Server is ready").unwrap();
    assert_eq!([&ready["level"], &ready["component"]], ["INF", "core"]);
}
