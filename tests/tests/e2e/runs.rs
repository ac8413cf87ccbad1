//! Messages that come in one write are handled in runs, and fare as each would by itself.

use crate::common::{Raw, configured, start, text};
use gust_tests::process::Server;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// More than a run or a parcel holds.
const BURST: usize = 300;
const HEADERS: &str = "NATS/1.0\r\nA: b\r\n\r\n";

struct Got {
    subject: String,
    sid: String,
    headers: String,
    payload: String,
}

/// A connection with `more` in its CONNECT, whose `first` operations are done.
fn client(server: &Server, more: &str, first: &str) -> Raw {
    let json = format!(r#"{{"verbose":false,"pedantic":false,"headers":true{more}}}"#);
    let mut c = Raw::connect(server, &json);
    c.send(first);
    c.sync();
    c
}

/// A PUB; `to` is the subject and perhaps a reply subject.
fn put(to: &str, payload: &str) -> String {
    format!("PUB {to} {}\r\n{payload}\r\n", payload.len())
}

/// Publishes whose payload is their number, as is a `#` in `to`.
fn burst(to: &str) -> String {
    (0..BURST).map(|i| put(&to.replace('#', &i.to_string()), &i.to_string())).collect()
}

/// The next message; `None` for a PONG.
fn read(c: &mut Raw) -> Option<Got> {
    let line = c.line();
    let words: Vec<&str> = line.split(' ').collect();
    let size = |back: usize| words[words.len() - back].parse::<usize>().unwrap();
    let head = match words[0] {
        "PONG" => return None,
        "MSG" => 0,
        "HMSG" => size(2),
        _ => panic!("no message: {line}"),
    };
    let (headers, payload) = (text(&c.bytes(head)), text(&c.bytes(size(1) - head)));
    c.expect(&[""]);
    Some(Got { subject: words[1].into(), sid: words[2].into(), headers, payload })
}

/// Sends `ops`; all that comes until they are done.
fn after(c: &mut Raw, ops: &str) -> Vec<Got> {
    c.send(&format!("{ops}PING\r\n"));
    std::iter::from_fn(|| read(c)).collect()
}

/// Sends `ops` and waits for `count` answers, in the order of their inboxes `in.<number>`.
fn answers(c: &mut Raw, ops: &str, count: usize) -> Vec<Got> {
    c.send(ops);
    let mut all: Vec<Got> = (0..count).map(|_| read(c).unwrap()).collect();
    c.sync();
    all.sort_by_key(|m| m.subject["in.".len()..].parse::<usize>().unwrap());
    all
}

fn numbers(all: &[Got], sid: &str) -> Vec<usize> {
    all.iter().filter(|m| m.sid == sid).map(|m| m.payload.parse().unwrap()).collect()
}

fn below(end: usize) -> Vec<usize> {
    (0..end).collect()
}

fn document(m: &Got) -> Value {
    serde_json::from_str(&m.payload).unwrap()
}

/// A connection that hears `in.*` and has made the stream `S` of `s.*`.
fn with_stream(server: &Server, mut config: Value) -> Raw {
    config["name"] = json!("S");
    config["subjects"] = json!(["s.*"]);
    config["allow_direct"] = json!(true);
    let mut c = client(server, "", "SUB in.* all\r\n");
    let made = answers(&mut c, &put("$JS.API.STREAM.CREATE.S in.0", &config.to_string()), 1);
    assert!(document(&made[0])["error"].is_null(), "{}", made[0].payload);
    c
}

#[test]
fn sizes_subjects_and_headers_keep_their_order() {
    let server = start();
    let mut hears = client(&server, "", "SUB a.* 1\r\n");
    let (mut ops, mut sent) = (String::new(), Vec::new());
    for i in 0..BURST {
        let subject = ["a.b", "a.bb", "a.c"][i / 40 % 3];
        let payload = match i % 50 {
            10 => String::new(),
            20 => format!("{i:04096}"),
            30 => format!("{i:04097}"),
            _ => i.to_string(),
        };
        let headers = if i % 37 == 5 { HEADERS } else { "" };
        let total = headers.len() + payload.len();
        ops.push_str(&match headers.len() {
            0 => put(subject, &payload),
            head => format!("HPUB {subject} {head} {total}\r\n{headers}{payload}\r\n"),
        });
        sent.push([subject.to_owned(), headers.to_owned(), payload]);
    }
    client(&server, "", &ops);
    let got = after(&mut hears, "").into_iter().map(|m| [m.subject, m.headers, m.payload]);
    assert_eq!(got.collect::<Vec<_>>(), sent);
}

#[test]
fn a_subscription_ends_inside_a_run() {
    let server = start();
    let subs = "SUB a 1\r\nUNSUB 1 7\r\nSUB a q 2\r\nUNSUB 2 21\r\nSUB a 3\r\n";
    let got = after(&mut client(&server, "", subs), &burst("a"));
    assert_eq!(["1", "2", "3"].map(|sid| numbers(&got, sid)), [7, 21, BURST].map(below));
}

#[test]
fn a_queue_group_gets_each_once_also_when_a_member_ends() {
    let server = start();
    let subs = "SUB a q 1\r\nUNSUB 1 5\r\nSUB a q 2\r\nSUB * q 3\r\nSUB a other 4\r\n";
    let got = after(&mut client(&server, "", subs), &burst("a"));
    let members = ["1", "2", "3"].map(|sid| numbers(&got, sid));
    assert!(members.iter().all(|own| !own.is_empty() && own.is_sorted()), "{members:?}");
    assert_eq!(members[0].len(), 5);
    let mut all = members.concat();
    all.sort_unstable();
    assert_eq!([all, numbers(&got, "4")], [BURST; 2].map(below));
}

#[test]
fn without_echo_the_other_member_gets_all() {
    let server = start();
    let subs = "SUB a 1\r\nSUB a q 2\r\n";
    let mut other = client(&server, "", subs);
    assert!(after(&mut client(&server, r#","echo":false"#, subs), &burst("a")).is_empty());
    let got = after(&mut other, "");
    assert_eq!(["1", "2"].map(|sid| numbers(&got, sid)), [BURST; 2].map(below));
}

#[test]
fn what_is_denied_is_denied_each_time() {
    let server = configured(
        r#"authorization { users: [{ user: u, password: x, permissions: {
            publish: { deny: ["a.unsaid"] }, subscribe: { deny: ["a.unheard"] } } }] }"#,
    );
    let mut c = client(&server, r#","user":"u","pass":"x""#, "SUB a.* 1\r\n");
    c.send(&["a.unheard", "a.unsaid", "a.open"].map(burst).concat());
    c.expect(&[r#"-ERR 'Permissions Violation for Publish to "a.unsaid"'"#; BURST]);
    let got = after(&mut c, "");
    assert!(got.iter().all(|m| m.subject == "a.open"));
    assert_eq!(numbers(&got, "1"), below(BURST));
}

#[test]
fn each_request_to_nobody_is_told_so() {
    let server = start();
    let mut c = client(&server, r#","no_responders":true"#, "SUB in.* 1\r\n");
    for (i, m) in answers(&mut c, &(burst("a") + &burst("a in.#")), BURST).iter().enumerate() {
        assert_eq!(m.subject, format!("in.{i}"));
        assert!(m.headers.starts_with("NATS/1.0 503"), "{}", m.headers);
    }
}

#[test]
fn a_reserved_reply_is_refused_inside_a_run() {
    let server = start();
    let mut c = with_stream(&server, json!({}));
    c.send(&[burst("s.a"), put("s.a $JS.ACK.x", "forged"), burst("s.a")].concat());
    c.expect(&[r#"-ERR 'Permissions Violation for Publish with Reply of "$JS.ACK.x"'"#]);
    assert_eq!(document(&answers(&mut c, &put("s.a in.0", ""), 1)[0])["seq"], 2 * BURST + 1);
}

#[test]
fn a_stream_fills_inside_a_run() {
    const ROOM: usize = 200;
    for storage in ["file", "memory"] {
        let server = start();
        let config = json!({ "storage": storage, "max_msgs": ROOM, "discard": "new" });
        let mut c = with_stream(&server, config);
        // The first message makes the stream's files; others would wait for that one by one.
        answers(&mut c, &put("s.a in.0", "first"), 1);
        for (i, m) in answers(&mut c, &burst("s.a in.#"), BURST).iter().enumerate() {
            assert_eq!(m.subject, format!("in.{i}"));
            match i + 2 {
                seq @ ..=ROOM => assert_eq!(document(m), json!({ "stream": "S", "seq": seq })),
                _ => assert_eq!(document(m)["error"]["err_code"], 10077),
            }
        }
        let get = |seq: usize| {
            put(&format!("$JS.API.DIRECT.GET.S in.{seq}"), &json!({ "seq": seq }).to_string())
        };
        let stored = answers(&mut c, &(2..=ROOM).map(get).collect::<String>(), ROOM - 1);
        assert_eq!(numbers(&stored, "all"), below(ROOM - 1));
        let lines = stored.iter().flat_map(|m| m.headers.lines());
        let times: BTreeSet<_> = lines.filter(|l| l.starts_with("Nats-Time-Stamp")).collect();
        assert_eq!(times.len(), ROOM - 1);
    }
}

#[test]
fn an_exact_inbox_beside_a_wildcard_gets_only_its_ack() {
    let server = start();
    let mut c = with_stream(&server, json!({}));
    answers(&mut c, &burst("s.a in.#"), BURST);
    let got = answers(&mut c, &format!("SUB in.77 one\r\n{}", burst("s.a in.#")), BURST + 1);
    let acked = |sid: &str| -> Vec<usize> {
        let own = got.iter().filter(|m| m.sid == sid);
        own.map(|m| document(m)["seq"].as_u64().unwrap() as usize - BURST - 1).collect()
    };
    assert_eq!([acked("all"), acked("one")], [below(BURST), vec![77]]);
}

#[test]
fn direct_gets_see_the_puts_before_them() {
    let server = start();
    let mut c = with_stream(&server, json!({ "max_msgs_per_subject": 1 }));
    let old: String = (0..BURST).map(|i| put(&format!("s.{i} in.{i}"), "old")).collect();
    answers(&mut c, &old, BURST);
    let get = |i: usize| put(&format!("$JS.API.DIRECT.GET.S.s.{i} in.{i}"), "");
    let both: String =
        (0..BURST).map(|i| put(&format!("s.{i}"), &i.to_string()) + &get(i)).collect();
    // While the puts are in flight, and when none is.
    for ops in [both, (0..BURST).map(get).collect::<String>()] {
        assert_eq!(numbers(&answers(&mut c, &ops, BURST), "all"), below(BURST));
    }
}
