//! Who decides on streams, while servers come without what they had, go, and are behind.

use crate::replicas::store;
use crate::streams::{api, create, leader, publish, wait_for_leader};
use crate::world::{
    Cluster, DEADLINE, connect, flags, free_ports, get, server, until, wait_for, within,
};
use async_nats::Client;
use futures_util::StreamExt;
use gust_tests::process::Server;
use serde_json::{Value, json};
use std::fs;
use std::time::{Duration, Instant};

/// The first answer of the API; `None`: there is none.
pub async fn ask(c: &Client, subject: &str, body: Value) -> Option<Value> {
    let asked = within(c.request(format!("$JS.API.{subject}"), body.to_string().into())).await;
    Some(serde_json::from_slice(&asked.ok()?.payload).unwrap())
}

async fn names(c: &Client) -> Value {
    api(c, "STREAM.NAMES", json!({})).await["streams"].clone()
}

#[tokio::test]
async fn servers_may_lose_their_stores_one_after_the_other() {
    let accounts = "accounts { A { jetstream: enabled, users [{ user: a, password: p }] }
        $SYS { users [{ user: s, password: p }] } }";
    let mut cluster = Cluster::start(3, &format!("jetstream {{}}\n{accounts}"));
    cluster.servers.iter().for_each(wait_for_leader);
    let login = async |server: &Server, name: &str| {
        let options = async_nats::ConnectOptions::new().user_and_password(name.into(), "p".into());
        within(options.connect(&server.url)).await.unwrap()
    };
    create(&login(&cluster.servers[0], "a").await, "S", json!({})).await;
    for n in 0..2 {
        let server = &mut cluster.servers[n];
        server.kill().unwrap();
        fs::remove_dir_all(&server.store).unwrap();
        server.launch().unwrap();
        wait_for(server, 2);
        let (user, end) = (login(server, "a").await, Instant::now() + DEADLINE);
        while names(&user).await != json!(["S"]) {
            assert!(Instant::now() < end, "n{} does not hear of it: {}", n + 1, server.log());
        }
        // The next one comes to a leader that did not found the cluster.
        let (system, name) = (login(server, "s").await, format!("n{}", n + 1));
        let to = json!({ "placement": { "preferred": name } });
        while leader(&cluster.servers[2]) != name {
            assert!(Instant::now() < end, "{name} does not get to lead");
            ask(&system, "META.LEADER.STEPDOWN", to.clone()).await;
        }
    }
}

#[tokio::test]
async fn who_is_behind_does_not_say_that_there_is_no_such_stream() {
    let mut cluster = Cluster::start(3, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    let c = cluster.client(0).await;
    let mut own = None;
    for n in 0.. {
        let name = format!("S{n}");
        create(&c, &name, json!({})).await;
        let info = api(&c, &format!("STREAM.INFO.{name}"), json!({})).await;
        if info["cluster"]["leader"] == "n3" {
            own = Some(name);
            break;
        }
    }
    assert_eq!(publish(&c, &format!("{}.x", own.as_ref().unwrap()), "1").await, 1);
    cluster.servers[2].kill().unwrap();
    // It may have gone there.
    for n in 0..3 {
        let made = json!({ "name": format!("NEW{n}"), "subjects": [format!("new{n}")] });
        while ask(&c, &format!("STREAM.CREATE.NEW{n}"), made.clone()).await.is_none() {}
    }
    cluster.servers[..2].iter_mut().for_each(|s| s.kill().unwrap());
    cluster.servers[2].launch().unwrap();
    let c = cluster.client(2).await;
    let answer = ask(&c, "STREAM.INFO.NEW0", json!({})).await.unwrap();
    assert_eq!(answer["error"]["err_code"], 10008, "{answer}");
    // Once its store was taken, what is here is there, and cannot be changed.
    let own = own.unwrap();
    cluster.servers[0].launch().unwrap();
    assert_eq!(store(&c, &format!("{own}.x"), "2").await, 2);
    cluster.servers[0].kill().unwrap();
    let meta = || get(&cluster.servers[2], "/jsz")["meta_cluster"].clone();
    until(|| meta().to_string(), || meta()["leader"].as_str().is_none_or(str::is_empty));
    assert_eq!(publish(&c, &format!("{own}.x"), "1").await, 3);
    let change = json!({ "name": own, "subjects": [format!("{own}.>")], "max_msgs": 5 });
    let answer = ask(&c, &format!("STREAM.UPDATE.{own}"), change).await;
    let answer = answer.expect("nobody waits for the others to come back");
    assert_eq!(answer["error"]["err_code"], 10008, "{answer}");
}

/// Asks for many streams at once; what was answered.
async fn create_many(c: &Client) -> Vec<Vec<u8>> {
    let inbox = c.new_inbox();
    let mut answers = within(c.subscribe(inbox.clone())).await.unwrap();
    for n in 0..40 {
        let body = json!({ "name": format!("M{n}"), "subjects": [format!("m{n}")] }).to_string();
        let subject = format!("$JS.API.STREAM.CREATE.M{n}");
        within(c.publish_with_reply(subject, inbox.clone(), body.into())).await.unwrap();
    }
    let mut out = Vec::new();
    while let Ok(Some(m)) = tokio::time::timeout(Duration::from_secs(4), answers.next()).await {
        out.push(m.payload.to_vec());
    }
    out
}

#[tokio::test]
async fn answers_make_sense_while_servers_go() {
    for gone in [1, 2] {
        let mut cluster = Cluster::start(3, "jetstream {}");
        cluster.servers.iter().for_each(wait_for_leader);
        until(|| "somebody leads".into(), || !leader(&cluster.servers[0]).is_empty());
        let name = leader(&cluster.servers[0]);
        let at = (0..3).find(|n| name == format!("n{}", n + 1)).unwrap();
        let c = cluster.client(at).await;
        create(&c, "FIRST", json!({})).await;
        for n in 1..=gone {
            cluster.servers[(at + n) % 3].kill().unwrap();
        }
        let answers = create_many(&c).await;
        assert!(!answers.is_empty());
        for answer in answers {
            let text = String::from_utf8_lossy(&answer).into_owned();
            let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
            let made = answer["did_create"] == true;
            let nobody = answer["error"]["err_code"] == 10008;
            assert!(nobody || (made && gone == 1), "without {gone} of 3: {text:?}");
        }
    }
}

/// A server with a stream, one that came to it, and what it is called in routes.
async fn pair(ports: &[u16], at: usize) -> [Server; 2] {
    let name = format!("n{}", at + 1);
    let mut first = Server::with(&["-js", "--server_name", &name], None).unwrap();
    create(&connect(&first.url).await, &format!("OF{at}"), json!({})).await;
    first.kill().unwrap();
    let flags = |n| {
        let mut flags = flags(ports, n);
        let routes = flags.last_mut().unwrap();
        *routes = format!("nats://127.0.0.1:{}", ports[at]);
        flags
    };
    first.set_args(&[flags(at), vec!["-js".to_owned()]].concat());
    first.launch().unwrap();
    let second = server(&flags(at + 1), "jetstream {}");
    let size = || get(&first, "/jsz")["meta_cluster"]["cluster_size"].clone();
    until(|| format!("{}: {}", size(), first.log()), || size() == 2);
    [first, second]
}

#[tokio::test]
async fn two_clusters_that_meet_leave_each_other_alone() {
    let ports = free_ports(4);
    let [mut a, mut b] = pair(&ports, 0).await;
    let [c, d] = pair(&ports, 2).await;
    // One route leads them to each other.
    a.kill().unwrap();
    a.set_args(&[flags(&ports, 0), vec!["-js".to_owned()]].concat());
    a.launch().unwrap();
    [&a, &b, &c, &d].into_iter().for_each(|server| wait_for(server, 3));
    let told = |s: &Server| s.log().contains("has streams of another cluster");
    until(|| "they notice".into(), || told(&a) || told(&c));
    // Who has a new name tells it to all.
    b.kill().unwrap();
    let named = |arg: String| if arg == "n2" { "new".to_owned() } else { arg };
    b.set_args(&flags(&ports, 1).into_iter().map(named).collect::<Vec<_>>());
    b.launch().unwrap();
    let other = |s: &Server| get(s, "/jsz")["meta_cluster"]["replicas"][0]["name"].clone();
    until(|| other(&a).to_string(), || other(&a) == "new");
    let end = Instant::now() + Duration::from_secs(2);
    while Instant::now() < end {
        assert_eq!(other(&c), "n4", "it has the same number there");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Changes one byte of a stopped server's log, where it says `text`.
fn damage(server: &Server, text: &str) {
    let dir = server.store.join("jetstream/wal/0");
    for file in fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path()) {
        let mut bytes = fs::read(&file).unwrap();
        if let Some(at) = bytes.windows(text.len()).position(|w| w == text.as_bytes()) {
            bytes[at] ^= 1;
            return fs::write(&file, bytes).unwrap();
        }
    }
    panic!("{text} is not in {}", dir.display());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_registry_is_made_whole_by_the_others() {
    let mut cluster = Cluster::start(3, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    let c = cluster.client(0).await;
    let all = ["A", "B", "C", "D"];
    for name in all {
        create(&c, name, json!({ "subjects": [format!("{name}.x")], "num_replicas": 3 })).await;
        publish(&c, &format!("{name}.x"), "kept").await;
    }
    // Who decides on streams, and who does not.
    let first = leader(&cluster.servers[0]);
    for is_leader in [true, false] {
        let at = (0..3).find(|n| (format!("n{}", n + 1) == first) == is_leader).unwrap();
        let server = &mut cluster.servers[at];
        server.kill().unwrap();
        damage(server, if is_leader { "B.x" } else { "C.x" });
        server.launch().unwrap();
        wait_for(server, 2);
        until(|| server.log(), || server.get("/healthz").unwrap().0 == 200);
        let c = connect(&server.url).await;
        for name in all {
            let end = Instant::now() + DEADLINE;
            while api(&c, &format!("STREAM.INFO.{name}"), json!({})).await["state"]["messages"] != 1
            {
                assert!(Instant::now() < end, "{name}: {}", server.log());
            }
        }
        // Its vote counts again.
        let other = (0..3).find(|n| *n != at).unwrap();
        cluster.servers[other].kill().unwrap();
        let end = Instant::now() + DEADLINE;
        // Each on a server that is there then.
        let name = format!("NEW{at}");
        let new = json!({ "name": name, "subjects": [name] });
        let create = format!("STREAM.CREATE.{name}");
        while !api(&c, &create, new.clone()).await["error"].is_null() {
            assert!(Instant::now() < end, "two servers decide on nothing");
        }
        cluster.servers[other].launch().unwrap();
        wait_for(&cluster.servers[other], 2);
    }
}
