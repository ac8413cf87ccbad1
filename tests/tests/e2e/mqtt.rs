//! MQTT: what only a client shows that stops halfway, and what Gust promises beyond nats-server.
//! `tests/foreign/mqtt/run.py` has real clients, TLS and WebSocket.

use crate::common::{api, configured, connect, doc, login, next, state, sync, text, until};
use crate::reload::reload;
use crate::tokens::{account, memory, user_token};
use gust_tests::mqtt::*;
use gust_tests::process::Server;
use serde_json::{Value, json};

/// A listener with `inside` in its block. A busy machine causes no timeout and no repetition.
pub fn config(inside: &str, rest: &str) -> String {
    format!(
        "jetstream {{}}
        mqtt {{ listen: \"127.0.0.1:-1\", js_api_timeout: \"60s\", ack_wait: \"1h\"
            authorization {{ timeout: 60 }}
            {inside} }}
        {rest}"
    )
}

fn start(inside: &str, rest: &str) -> Server {
    configured(&config(inside, rest))
}

fn user<'a>(name: &'a str, password: &'a str) -> Connect<'a> {
    Connect { login: Some((name, password)), ..Connect::default() }
}

async fn emptied(server: &Server, stream: &str) {
    let client = connect(server).await;
    until(stream, || async { (state(&client, stream).await["messages"] == 0).then_some(()) }).await;
}

#[tokio::test]
async fn what_was_acknowledged_survives_a_crash() {
    let mut server = start("", "");
    let (mut reader, mut writer) = (Device::lasting(&server, "r.1"), Device::clean(&server));
    assert!(!reader.present);
    reader.subscribe("a/#", 1);
    writer.publish(QOS1, "a", "unanswered");
    let id = reader.expect(QOS1, "a", "unanswered");
    reader.leave();
    writer.publish(QOS1 | RETAIN, "a/b", "missed");
    server.kill_and_restart().unwrap();

    let mut reader = Device::lasting(&server, "r.1");
    assert!(reader.present);
    assert_eq!(reader.expect(QOS1 | DUP, "a", "unanswered"), id);
    reader.ack(PUBACK, id);
    reader.take("a/b", "missed");
    reader.subscribe("+/b", 0);
    reader.expect(RETAIN, "a/b", "missed");
    emptied(&server, "$MQTT_msgs").await;
}

#[test]
fn exactly_once_holds_across_crashes_at_each_step() {
    let mut server = start("", "");
    let (mut reader, mut writer) = (Device::lasting(&server, "r"), Device::lasting(&server, "w"));
    reader.subscribe("a", 2);
    writer.begin(QOS2, 7, "a", "one");
    writer.expect_ack(PUBREC, 7);
    let id = reader.expect(QOS2, "a", "one");
    // Behind this one the consumer's delivery is on disk too.
    writer.publish(QOS1, "other", "");
    server.kill_and_restart().unwrap();

    let (mut reader, mut writer) = (Device::lasting(&server, "r"), Device::lasting(&server, "w"));
    writer.begin(QOS2 | DUP, 7, "a", "one");
    writer.expect_ack(PUBREC, 7);
    writer.ack(PUBREL, 7);
    writer.expect_ack(PUBCOMP, 7);
    assert_eq!(reader.expect(QOS2 | DUP, "a", "one"), id);
    reader.ack(PUBREC, id);
    reader.expect_ack(PUBREL, id);
    server.kill_and_restart().unwrap();

    let (mut reader, mut writer) = (Device::lasting(&server, "r"), Device::lasting(&server, "w"));
    reader.expect_ack(PUBREL, id);
    reader.ack(PUBCOMP, id);
    // The same identifier and bytes, but a new message.
    writer.begin(QOS2, 7, "a", "one");
    writer.begin(QOS1, 8, "a", "end");
    assert_ne!(reader.expect(QOS2, "a", "one"), id);
    reader.take("a", "end");
}

#[tokio::test]
async fn a_backlog_comes_in_order_and_makes_no_slow_consumer() {
    let server = start("", "max_payload: 64KB, max_pending: 256KB");
    let (mut reader, mut writer) = (Device::lasting(&server, "r"), Device::clean(&server));
    reader.subscribe("a/0", 1);
    reader.subscribe("a/+", 1);
    reader.leave();
    let message = |n: u16| (format!("a/{}", n % 3), n.to_string() + &" ".repeat(30_000));
    (1..=300).for_each(|n| writer.begin(QOS1, n, &message(n).0, &message(n).1));
    (1..=300).for_each(|n| writer.expect_ack(PUBACK, n));
    let mut reader = Device::lasting(&server, "r");
    (1..=300).for_each(|n| reader.take(&message(n).0, &message(n).1));
    emptied(&server, "$MQTT_msgs").await;
}

#[test]
fn subscriptions_get_nothing_from_before_or_after_them() {
    let server = start("max_ack_pending: 1", "");
    let mut absent = Device::lasting(&server, "absent");
    absent.subscribe("#", 1);
    absent.leave();
    let (mut reader, mut writer) = (Device::clean(&server), Device::clean(&server));
    reader.subscribe("a", 1);
    for topic in ["a", "b", "a"] {
        writer.publish(QOS1, topic, "early");
    }
    let id = reader.expect(QOS1, "a", "early");
    reader.unsubscribe("a");
    reader.subscribe("b", 1);
    reader.ack(PUBACK, id);
    writer.publish(QOS1, "b", "late");
    reader.take("b", "late");
    reader.subscribe("b", 0);
    writer.publish(QOS1, "b", "lowered");
    reader.expect(0, "b", "lowered");
    reader.subscribe("b", 1);
    writer.publish(QOS1, "b", "raised");
    reader.take("b", "raised");
}

#[tokio::test]
async fn a_session_takes_only_its_own_backlog_along() {
    let server = start("max_ack_pending: 1", "");
    for (id, filters) in [("all", ["0", "1", "2"]), ("some", ["2", "3", "4"])] {
        let mut device = Device::lasting(&server, id);
        assert_eq!(filters.map(|filter| device.subscribe(filter, 1)), [1; 3]);
        device.leave();
    }
    // So many that the stream does not look at them all when a consumer changes.
    let (mut writer, client) = (Device::clean(&server), connect(&server).await);
    (1..=6000).for_each(|n| writer.begin(QOS1, n, &(n % 5).to_string(), ""));
    (1..=6000).for_each(|n| writer.expect_ack(PUBACK, n));
    let mut some = Device::lasting(&server, "some");
    some.expect(QOS1, "2", "");
    some.unsubscribe("4");
    assert_eq!(state(&client, "$MQTT_msgs").await["messages"], 4800);
    Device::connect(&server, Connect { id: "some", ..Connect::default() }).unwrap();
    assert_eq!(state(&client, "$MQTT_msgs").await["messages"], 3600);
}

#[tokio::test]
async fn deliveries_that_are_lost_on_their_way_come_again_in_order() {
    let server = start("", "");
    let (mut reader, mut writer) = (Device::clean(&server), Device::clean(&server));
    reader.subscribe("a", 1);
    let client = connect(&server).await;
    // It stays unacknowledged, so the test can tell where the consumer began again.
    writer.publish(QOS1, "a", "first");
    let id = reader.expect(QOS1, "a", "first");
    // A second member of the consumer's group takes one away.
    let mut thief = client.queue_subscribe("$MQTT.sub.*", "mqtt".into()).await.unwrap();
    thief.unsubscribe_after(1).await.unwrap();
    sync(&client).await;
    (0..64).for_each(|n| writer.publish(QOS1, "a", &n.to_string()));
    let lost: usize = text(&next(&mut thief).await.payload).parse().unwrap();
    (0..lost).for_each(|n| _ = reader.expect(QOS1, "a", &n.to_string()));
    assert_eq!(reader.expect(QOS1 | DUP, "a", "first"), id);
    for n in 0..64 {
        reader.expect(if n < lost { QOS1 | DUP } else { QOS1 }, "a", &n.to_string());
    }
}

#[tokio::test]
async fn what_a_stream_republishes_arrives_though_it_is_not_kept() {
    let server = start("", "");
    let config =
        json!({ "name": "S", "subjects": ["a"], "republish": { "src": "a", "dest": "b" } });
    api(&connect(&server).await, "STREAM.CREATE.S", config).await;
    let mut reader = Device::clean(&server);
    reader.subscribe("b", 1);
    Device::clean(&server).publish(QOS1, "a", "x");
    reader.expect(0, "b", "x");
}

#[test]
fn what_is_not_acknowledged_comes_again() {
    let server = start("ack_wait: \"100ms\"", "");
    let mut reader = Device::clean(&server);
    reader.subscribe("a", 1);
    Device::clean(&server).publish(QOS1, "a", "x");
    assert_eq!(reader.expect(QOS1, "a", "x"), reader.expect(QOS1 | DUP, "a", "x"));
}

#[test]
fn retained_messages_come_before_newer_ones_however_many() {
    let server = start("", "");
    let (mut reader, mut writer) = (Device::clean(&server), Device::clean(&server));
    // More than can be unacknowledged at once.
    (1..=1600).for_each(|n| writer.begin(QOS1 | RETAIN, n, &format!("a/{n}"), "old"));
    (1..=1600).for_each(|n| writer.expect_ack(PUBACK, n));
    reader.subscribe("a/+", 1);
    writer.publish(0, "a/1600", "new");
    for n in 1..=1600 {
        let id = reader.expect(QOS1 | RETAIN, &format!("a/{n}"), "old");
        reader.ack(PUBACK, id);
    }
    reader.expect(0, "a/1600", "new");
}

#[tokio::test]
async fn clean_sessions_and_deleted_topics_leave_nothing() {
    let server = start("", "");
    let mut old = Device::lasting(&server, "d");
    old.subscribe("a", 1);
    old.leave();
    let mut device = Device::connect(&server, Connect { id: "d", ..Connect::default() }).unwrap();
    assert!(!device.present);
    device.subscribe("b", 2);
    device.publish(QOS1 | RETAIN, "a", "x");
    device.publish(RETAIN, "a", "");
    drop(device);
    for stream in ["$MQTT_sess", "$MQTT_msgs", "$MQTT_rmsgs"] {
        emptied(&server, stream).await;
    }
    assert_eq!(state(&connect(&server).await, "$MQTT_msgs").await["consumer_count"], 0);
}

#[test]
fn a_silent_client_is_closed_and_its_will_published() {
    let server = start("", "");
    let mut watcher = Device::clean(&server);
    watcher.subscribe("state", 1);
    let silent = Connect { keep_alive: 1, will: Some(("state", "gone")), ..Connect::default() };
    assert_eq!(Device::connect(&server, silent).unwrap().rest(), b"");
    watcher.take("state", "gone");
    assert_eq!(doc(&server, "/connz?state=closed")["connections"][0]["reason"], "Stale Connection");
}

#[tokio::test]
async fn what_cannot_be_stored_is_not_acknowledged() {
    let server = start("", "");
    let (mut device, client) = (Device::clean(&server), connect(&server).await);
    let mut config = api(&client, "STREAM.INFO.$MQTT_rmsgs", json!({})).await["config"].take();
    config["max_msg_size"] = 1.into();
    api(&client, "STREAM.UPDATE.$MQTT_rmsgs", config).await;
    device.begin(QOS1 | RETAIN, 1, "a", "too much");
    assert_eq!(device.rest(), b"");
    assert!(server.log().contains("$MQTT.rmsgs.a was refused: message size exceeds"));
    for stream in ["$MQTT_rmsgs", "$MQTT_sess"] {
        api(&client, &format!("STREAM.DELETE.{stream}"), json!({})).await;
        Device::clean(&server).publish(QOS1 | RETAIN, "a", "it is made anew");
    }
}

#[test]
fn wrong_input_ends_the_connection_and_the_log_says_why() {
    let server = start("reject_qos2_publish: true, downgrade_qos2_subscribe: true", "");
    for (bytes, answer, why) in [
        (&b"GET / HTTP/1.1\r\n"[..], &b""[..], "no MQTT CONNECT"),
        (b"\x10\xff\xff\x7f", b"", "at most 81920"),
        (b"\x10\x0c\0\x04MQTT\x05\x02\0\0\0\0", b"\x20\x02\0\x01", "set the client to MQTT 3.1.1"),
        (b"\x10\x0c\0\x04MQTT\x04\0\0\0\0\0", b"\x20\x02\0\x02", "only a clean session"),
    ] {
        let mut stranger = Device::open(&server);
        stranger.write(bytes);
        assert_eq!(stranger.rest(), answer);
        assert!(server.log().contains(why), "{why}");
    }
    for (bytes, why) in [
        (&b"\x30\x05\0\x03a\r\n"[..], "control characters"),
        (b"\x30\xff\xff\x7f", "max_payload"),
        (b"\x34\x05\0\x01a\0\x01", "reject_qos2_publish"),
        (b"\x10\0", "not allowed here"),
    ] {
        let mut device = Device::clean(&server);
        assert_eq!([device.subscribe("a", 2), device.subscribe("a/#/b", 0)], [1, 0x80]);
        device.write(bytes);
        assert_eq!(device.rest(), b"");
        assert!(server.log().contains(why), "{why}");
    }
    let impatient = start("authorization { timeout: 0.1 }", "");
    assert_eq!(Device::open(&impatient).rest(), b"");
}

#[tokio::test]
async fn permissions_hold_on_every_way_also_after_a_reload() {
    let users = |denied: &str| {
        format!(
            "authorization {{ users: [{{ user: all, password: x }}
                {{ user: nats, password: x, allowed_connection_types: [STANDARD] }}
                {{ user: some, password: x, permissions {{
                    publish: mine, subscribe {{ allow: \"a.>\", deny: {denied} }} }} }}] }}"
        )
    };
    let mut server = start("", &users("a.secret"));
    for refused in [Connect::default(), user("all", "wrong"), user("nats", "x")] {
        assert_eq!(Device::connect(&server, refused).err(), Some(5));
    }
    let mut all = Device::connect(&server, user("all", "x")).unwrap();
    assert_eq!([all.subscribe("$MQTT/#", 0), all.subscribe("other", 1)], [0x80, 1]);
    all.subscribe("mine", 1);
    let lasting = |name| Connect { id: "d", lasting: true, ..user(name, "x") };
    let mut owner = Device::connect(&server, lasting("all")).unwrap();
    owner.subscribe("private", 1);
    assert_eq!(Device::connect(&server, lasting("some")).err(), Some(5));
    all.publish(QOS1, "private", "x");
    owner.take("private", "x");
    let dying = Connect { will: Some(("other", "forbidden will")), ..user("some", "x") };
    let mut dying = Device::connect(&server, dying).unwrap();
    dying.write(b"\0\0");
    dying.rest();
    all.publish(QOS1, "$MQTT/msgs/other", "forged");
    all.publish(RETAIN, "a/secret", "retained");
    let some = Connect { will: Some(("mine", "will of a removed user")), ..user("some", "x") };
    let mut some = Device::connect(&server, some).unwrap();
    assert_eq!([some.subscribe("#", 1), some.subscribe("a/#", 1)], [0x80, 1]);
    some.publish(QOS1, "other", "forbidden");
    for (denied, allowed) in [("a/secret", "a/open"), ("a/open", "a/secret")] {
        reload(&mut server, &config("", &users(&denied.replace('/', ".")))).await;
        some.sync();
        for (flags, topic) in [(0, denied), (QOS1, denied), (0, "a"), (QOS1, "a"), (QOS1, allowed)]
        {
            all.publish(flags, topic, "x");
        }
        some.take(allowed, "x");
    }
    reload(&mut server, &config("", &users("x").replace("some", "another"))).await;
    assert_eq!(some.rest(), b"", "no line of the NATS protocol");
    Device::connect(&server, user("all", "x")).unwrap().publish(QOS1, "other", "first");
    all.take("other", "first");
}

#[tokio::test]
async fn accounts_are_apart_unless_they_import() {
    let accounts = "system_account: SYS, accounts {
        SYS { users: [{ user: sys, password: x }] }
        A { jetstream: on, users: [{ user: a, password: x }], exports: [{ stream: shared }]
            mappings { old: shared } }
        B { jetstream: on, users: [{ user: b, password: x }]
            imports: [{ stream: { account: A, subject: shared }, prefix: from }] }
        C { users: [{ user: c, password: x }] } }";
    let server = start("", accounts);
    let system = login(&server, "sys", "x").await;
    let mut events = system.subscribe("$SYS.ACCOUNT.A.CONNECT").await.unwrap();
    sync(&system).await;
    let device = |name| Device::connect(&server, Connect { id: "same", ..user(name, "x") });
    let (mut a, mut b) = (device("a").unwrap(), device("b").unwrap());
    b.subscribe("#", 1);
    a.publish(QOS1, "own", "1");
    a.publish(QOS1, "old", "2");
    b.expect(0, "from/shared", "2");
    let event: Value = serde_json::from_slice(&next(&mut events).await.payload).unwrap();
    assert_eq!([&event["client"]["client_type"], &event["client"]["client_id"]], ["mqtt", "same"]);
    assert_eq!(device("c").err(), Some(3));
    let is_told = || server.log().contains("JetStream not enabled for account");
    until("the log says why", || async { is_told().then_some(()) }).await;
}

#[test]
fn the_password_may_be_a_token_or_a_bearer_jwt() {
    let server = start("authorization { token: secret, timeout: 60 }", "");
    assert_eq!(Device::connect(&server, user("any", "wrong")).err(), Some(5));
    Device::connect(&server, user("any", "secret")).unwrap();

    let limits = json!({ "limits": { "disk_storage": -1, "streams": -1, "consumer": 5 } });
    let server = start("", &memory(&[("A", limits)], ""));
    let token = |bearer: bool| user_token("joe", json!({ "bearer_token": bearer }), &account("A"));
    assert_eq!(Device::connect(&server, user("any", &token(false))).err(), Some(5));
    assert_eq!(Device::connect(&server, user("any", &token(true))).unwrap().subscribe("a", 1), 1);
}

#[test]
fn the_sample_lets_its_sensor_report() {
    let sample = include_str!("../../../config/samples/mqtt.conf");
    let patient = "mqtt {\njs_api_timeout: \"60s\"";
    let server = configured(
        &sample.replace(":1883", ":-1").replace(":8080", ":-1").replace("mqtt {", patient),
    );
    let mut app = Device::connect(&server, user("app", "change-me")).unwrap();
    app.subscribe("sensors/#", 1);
    Device::connect(&server, user("sensor", "change-me")).unwrap().publish(QOS1, "sensors/1", "20");
    app.take("sensors/1", "20");
}

#[test]
fn a_server_that_stops_stores_the_wills() {
    let mut server = start("", "");
    let mut watcher = Device::lasting(&server, "w");
    watcher.subscribe("state", 1);
    watcher.leave();
    let connect = Connect { will: Some(("state", "gone")), ..Connect::default() };
    let _device = Device::connect(&server, connect).unwrap();
    server.restart().unwrap();
    Device::lasting(&server, "w").take("state", "gone");
}

#[tokio::test]
async fn answers_that_no_connection_waits_for_are_not_kept() {
    let server = start("", "");
    let client = connect(&server).await;
    let mut records = client.subscribe("$MQTT.sess.>").await.unwrap();
    sync(&client).await;
    let mut device = Device::clean(&server);
    let inbox = next(&mut records).await.reply.unwrap();
    until("nobody takes it", || async {
        let error = client.request(inbox.clone(), "{}".into()).await.err()?;
        (error.kind() == async_nats::RequestErrorKind::NoResponders).then_some(())
    })
    .await;
    device.publish(QOS1, "a", "its own answers still come");
}
