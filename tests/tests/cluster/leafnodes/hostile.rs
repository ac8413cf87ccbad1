//! Leafs that are sockets and do what they like.

use super::{hub, leafs, logged};
use crate::world::{DEADLINE, answered, get, next, responder, within};
use async_nats::{Client, ConnectOptions};
use gust_tests::process::Server;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

const ACCOUNTS: &str = r#"jetstream { domain: hub }
max_payload: 4096
accounts {
  A { jetstream: enabled, users: [{ user: a, password: a }, { user: l, password: l, permissions {
      publish: ["up.>", "$JS.hub.API.INFO"], subscribe: "down.>" } }] }
  B { users: [{ user: b, password: b, allowed_connection_types: [STANDARD] }] }
}"#;
const PATIENT: &str = "authorization { timeout: 60 }";
const LOGIN: &str = "CONNECT {\"user\":\"l\",\"pass\":\"l\",\"name\":\"x\",\"cluster\":\"x\"}\r\n";

pub struct Raw(pub BufReader<TcpStream>);

impl Raw {
    pub fn say(port: u16, text: &str) -> Raw {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        socket.write_all(text.as_bytes()).unwrap();
        Raw(BufReader::new(socket))
    }

    /// All that comes up to `end`.
    pub fn until(&mut self, end: &str) -> String {
        let mut text = String::new();
        while !text.contains(end) {
            assert!(self.0.read_line(&mut text).unwrap() > 0, "{end:?} is not in {text}");
        }
        text
    }

    fn ends_with(mut self, error: &str) {
        self.until(&format!("-ERR '{error}"));
        assert_eq!(self.0.read(&mut [0]).unwrap(), 0, "closed after {error}");
    }
}

async fn client(server: &Server, user: &str) -> Client {
    let options = ConnectOptions::with_user_and_password(user.into(), user.into());
    within(options.connect(&server.url)).await.unwrap()
}

/// Waits until the server has done what the client sent.
async fn done(client: &Client) {
    let subject = client.new_inbox();
    responder(client, &subject, "", "").await;
    answered(client, &subject).await;
}

#[test]
fn who_breaks_a_rule_is_told_which_and_closed() {
    let (hub, port) = hub(PATIENT, &format!("{ACCOUNTS}\nmax_control_line: 256"));
    for (login, text, error) in [
        ("", "LS+ >\r\n", "Protocol Violation"),
        ("", "LMSG up.a 0\r\n\r\n", "Protocol Violation"),
        ("", &"x".repeat(256 * 16 + 1), "Protocol Violation"),
        ("", "CONNECT {\"lang\":\"go\"}\r\n", "attempted to connect to leaf node port"),
        ("", "CONNECT {}\r\nLS+ >\r\n", "Authorization Violation"),
        ("", "CONNECT {\"user\":\"b\",\"pass\":\"b\"}\r\n", "Authorization Violation"),
        (LOGIN, "CONNECT {\"user\":\"a\",\"pass\":\"a\"}\r\n", "Protocol Violation"),
        (LOGIN, "LMSG down.a 0\r\n\r\n", "Permissions Violation for Publish to \"down.a\""),
        (LOGIN, "LS+ up.a\r\n", "Permissions Violation for Subscription to \"up.a\""),
        (LOGIN, "LMSG up.a 4097\r\n", "Maximum Payload Violation"),
        (LOGIN, "SUB > 1\r\n", "Unknown Protocol Operation"),
    ] {
        Raw::say(port, &format!("{login}{text}")).ends_with(error);
    }
    leafs(&hub, 0);
    let (_hub, port) = super::hub("authorization { timeout: 0.1 }", "");
    Raw::say(port, "").ends_with("Authentication Timeout");
}

#[test]
fn duplicates_and_loops_are_refused_by_name() {
    let (hub, port) = hub(PATIENT, "");
    let mut first = Raw::say(port, LOGIN);
    let told = first.until("LS+ $LDS.");
    let mut second = Raw::say(port, LOGIN);
    first.ends_with("Duplicate Remote LeafNode Connection");
    let probe = format!("{}\r\n", told.lines().last().unwrap());
    second.0.get_mut().write_all(probe.as_bytes()).unwrap();
    second.ends_with("Loop detected for leafnode account=\"$G\"");
    logged(&hub, "remove a remote");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_sees_only_what_its_user_may() {
    let (hub, port) = hub(PATIENT, ACCOUNTS);
    let (a, b) = (client(&hub, "a").await, client(&hub, "b").await);
    let _subs = (a.subscribe("secret.*").await, b.subscribe("up.secret").await);
    let mut leaf = Raw::say(port, &format!("{LOGIN}LS+ >\r\nLS+ *.* q 4000000000\r\nPING\r\n"));
    let mut seen = leaf.until("PONG");
    b.publish("down.secret", "".into()).await.unwrap();
    done(&b).await;
    for subject in ["secret.a", "$KV.secret.k", "$MQTT.msgs.secret", "$MQTT.msgs.down.a", "down.a"]
    {
        a.publish(subject, "".into()).await.unwrap();
    }
    seen += &leaf.until("LMSG down.a | q 0");
    assert!(!seen.contains("secret") && seen.matches("LMSG").count() == 2, "{seen}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forged_delivery_is_neither_obeyed_nor_stored() {
    let (hub, port) = hub(PATIENT, ACCOUNTS);
    let a = client(&hub, "a").await;
    let config = r#"{"name":"S","subjects":["up.kept","theirs"]}"#;
    within(a.request("$JS.API.STREAM.CREATE.S", config.into())).await.unwrap();
    let mut theirs = a.subscribe("theirs").await.unwrap();
    let mut answers = a.subscribe("_R_.>").await.unwrap();
    let mut kept = a.subscribe("$MQTT.msgs.>").await.unwrap();
    let mut member = a.queue_subscribe("up.work", "q".into()).await.unwrap();
    done(&a).await;
    let ack = "$JS.ACK.s.c.1.1.1.1.1";
    let all = [
        format!("$JS.hub.API.INFO {ack}@$JS.API.STREAM.DELETE.S"),
        format!("up.kept {ack}@theirs"),
        "$JS.API.STREAM.DELETE.S down.x".into(),
        "$JS.hub.API.INFO theirs".into(),
        "_R_.x".into(),
        "$MQTT.msgs.theirs".into(),
        "$MQTT.msgs.up.a".into(),
        "up.work unnamed".into(),
        "up.work + named q".into(),
        "$JS.hub.API.INFO down.info".into(),
    ];
    let all = all.map(|line| format!("LMSG {line} 0\r\n\r\n")).concat();
    Raw::say(port, &format!("{LOGIN}LS+ down.>\r\n{all}")).until("LMSG down.info");
    assert_eq!(next(&mut member).await.reply.as_deref(), Some("named"));
    assert_eq!(&*next(&mut kept).await.subject, "$MQTT.msgs.up.a");
    a.publish("_R_.own", "".into()).await.unwrap();
    assert_eq!(&*next(&mut answers).await.subject, "_R_.own");
    within(a.request("theirs", "own".into())).await.unwrap();
    assert_eq!(next(&mut theirs).await.payload, "own");
    assert_eq!(get(&hub, "/jsz")["messages"], 1);
}

#[test]
fn nobody_ends_the_connection_of_another() {
    let (hub, port) = hub(PATIENT, ACCOUNTS);
    let login = LOGIN.replace("\"l\"", "\"a\"");
    let mut victim = Raw::say(port, &format!("{login}LS+ $LDS.victim\r\nLS+ >\r\nPING\r\n"));
    victim.until("PONG");
    Raw::say(port, &format!("{LOGIN}PING\r\n")).until("PONG");
    let mut other = Raw::say(port, &format!("{}PING\r\n", LOGIN.replace('x', "y")));
    assert!(!other.until("PONG").contains("victim"));
    other.0.get_mut().write_all(b"LS+ $LDS.victim\r\n").unwrap();
    other.ends_with("Loop detected");
    let odd = "SUB odd\ra 1\r\nPUB odd\ra\rb 0\r\n\r\nPUB odd a\rb 0\r\n\r\nPUB end 0\r\n\r\n";
    let clients = hub.url.rsplit(':').next().unwrap().parse().unwrap();
    let _client = Raw::say(clients, &format!("{login}{odd}"));
    let seen = victim.until("LMSG end");
    assert!(!seen.contains("victim") && !seen.contains(" odd"), "{seen}");
}

#[test]
fn each_of_a_crowd_hears_of_all_others() {
    let (_hub, port) = hub(PATIENT, "");
    let join = |n| Raw::say(port, &format!("CONNECT {{\"name\":\"l{n}\"}}\r\nLS+ shop.{n}\r\n"));
    let mut crowd: Vec<_> = (0..80).map(join).collect();
    for leaf in &mut crowd {
        let mut heard = std::collections::BTreeSet::new();
        while heard.len() < 79 {
            heard.insert(leaf.until("LS+ shop.").lines().last().unwrap().to_owned());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn with_write_timeout_close_it_is_not_enough_to_read_slowly() {
    let (hub, port) = hub(
        &format!("{PATIENT}, write_deadline: \"2s\", write_timeout: close"),
        "max_pending: 256MB",
    );
    let mut leaf = Raw::say(port, &format!("{LOGIN}LS+ a\r\nPING\r\n"));
    leaf.until("PONG");
    let a = client(&hub, "a").await;
    tokio::spawn(async move {
        for _ in 0..64 {
            a.publish("a", vec![0; 1 << 20].into()).await.unwrap();
        }
        a.flush().await.unwrap();
    });
    // At this pace all of it takes more than ten seconds.
    let (mut piece, mut read) = (vec![0; 64 << 10], 0);
    while let Ok(n @ 1..) = leaf.0.read(&mut piece) {
        read += n;
        assert!(read < 64 << 20, "it was not closed");
        if get(&hub, "/leafz")["leafnodes"] == 0 {
            break;
        }
        std::thread::sleep(std::time::Duration::from_millis(12));
    }
    leafs(&hub, 0);
}
