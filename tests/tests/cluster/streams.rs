//! Streams in a cluster: each is on one server, and used from all.

use crate::world::{
    Cluster, DEADLINE, flags, free_ports, get, next, server, until, wait_for, within,
};
use async_nats::Client;
use gust_tests::process::Server;
use serde_json::{Value, json};

/// Answer of the API. What nobody can decide on just now is asked again.
pub async fn api(c: &Client, subject: &str, body: Value) -> Value {
    let end = std::time::Instant::now() + DEADLINE;
    loop {
        let subject = format!("$JS.API.{subject}");
        let asked = within(c.request(subject.clone(), body.to_string().into())).await;
        let answer: Value =
            asked.map_or(Value::Null, |m| serde_json::from_slice(&m.payload).unwrap());
        let is_away = matches!(answer["error"]["err_code"].as_u64(), Some(10008 | 10118 | 10119));
        let is_leaderless = answer["cluster"].is_object() && answer["cluster"]["leader"].is_null();
        let is_away = is_away || (is_leaderless && subject.contains(".STREAM.INFO."));
        if !answer.is_null() && !is_away {
            return answer;
        }
        assert!(std::time::Instant::now() < end, "{subject}: {answer}");
    }
}

pub async fn create(c: &Client, name: &str, more: Value) -> Value {
    let mut config = json!({ "name": name, "subjects": [format!("{name}.>")] });
    config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let made = api(c, &format!("STREAM.CREATE.{name}"), config).await;
    assert!(made["error"].is_null(), "{made}");
    made
}

/// A backup of a stream that fits into one piece.
pub async fn backup(c: &Client, stream: &str) -> Vec<u8> {
    let inbox = c.new_inbox();
    let mut pieces = within(c.subscribe(inbox.clone())).await.unwrap();
    let answer =
        api(c, &format!("STREAM.SNAPSHOT.{stream}"), json!({ "deliver_subject": inbox })).await;
    assert!(answer["error"].is_null(), "{answer}");
    let mut all = Vec::new();
    loop {
        let piece = next(&mut pieces).await;
        if piece.payload.is_empty() {
            return all;
        }
        all.extend_from_slice(&piece.payload);
        if let Some(reply) = piece.reply {
            within(c.publish(reply, "".into())).await.unwrap();
        }
    }
}

/// What a restore of that ends with.
pub async fn restore(c: &Client, config: &Value, data: &[u8]) -> Value {
    let subject = format!("STREAM.RESTORE.{}", config["name"].as_str().unwrap());
    let begun = api(c, &subject, json!({ "config": config, "state": {} })).await;
    let to = begun["deliver_subject"].as_str().unwrap_or_else(|| panic!("{begun}")).to_owned();
    within(c.request(to.clone(), data.to_vec().into())).await.unwrap();
    let end = within(c.request(to, "".into())).await.unwrap();
    serde_json::from_slice(&end.payload).unwrap()
}

pub async fn publish(c: &Client, subject: &str, text: &str) -> u64 {
    let ack = within(c.request(subject.to_owned(), text.to_owned().into())).await.unwrap();
    let ack: Value = serde_json::from_slice(&ack.payload).unwrap();
    ack["seq"].as_u64().unwrap_or_else(|| panic!("{subject}: {ack}"))
}

fn names(list: &Value) -> Vec<&str> {
    list["streams"]
        .as_array()
        .unwrap()
        .iter()
        .map(|s| s["config"]["name"].as_str().unwrap())
        .collect()
}

/// Waits until a server knows who decides on streams.
pub fn wait_for_leader(server: &Server) {
    until(|| server.log(), || server.get("/healthz").unwrap().0 == 200);
}

/// Name of the server that leads a stream.
pub async fn leader_of(c: &Client, stream: &str) -> String {
    let info = api(c, &format!("STREAM.INFO.{stream}"), json!({})).await;
    info["cluster"]["leader"].as_str().unwrap_or_default().to_owned()
}

pub fn leader(server: &Server) -> String {
    get(server, "/jsz")["meta_cluster"]["leader"].as_str().unwrap_or_default().to_owned()
}

#[tokio::test]
async fn streams_are_used_from_all_servers() {
    let cluster = Cluster::start(3, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    let mut clients = Vec::new();
    for n in 0..3 {
        clients.push(cluster.client(n).await);
    }
    // Enough for each server to get some.
    for n in 0..12 {
        let storage = if n % 4 == 0 { "memory" } else { "file" };
        let name = format!("S{n:02}");
        let made = create(&clients[n % 3], &name, json!({ "storage": storage })).await;
        assert_eq!(made["did_create"], true, "{made}");
        // Whoever was answered may publish at once, and others too.
        assert_eq!(publish(&clients[n % 3], &format!("{name}.a"), "1").await, 1);
        assert_eq!(publish(&clients[(n + 1) % 3], &format!("{name}.b"), "2").await, 2);
    }
    let there: Vec<u64> =
        cluster.servers.iter().map(|s| get(s, "/jsz")["streams"].as_u64().unwrap()).collect();
    assert_eq!(there.iter().sum::<u64>(), 12, "{there:?}: each is on one server");
    for c in &clients {
        let list = api(c, "STREAM.LIST", json!({})).await;
        assert_eq!(names(&list).len(), 12, "{list}");
        assert!(list["streams"].as_array().unwrap().iter().all(|s| s["state"]["messages"] == 2));
        let info = api(c, "INFO", json!({})).await;
        assert_eq!((&info["streams"], &info["error"]), (&json!(12), &Value::Null));
        assert!(info["storage"].as_u64().unwrap() > 0 && info["memory"].as_u64().unwrap() > 0);
    }
    // The same one again, and another of its name.
    let again = create(&clients[2], "S05", json!({ "storage": "file" })).await;
    assert_eq!(again["state"]["messages"], 2, "{again}");
    let other = json!({ "name": "S05", "subjects": ["other"] });
    let refused = api(&clients[1], "STREAM.CREATE.S05", other).await;
    assert_eq!(refused["error"]["err_code"], 10058, "{refused}");
    // Changed through one server, purged through the next, deleted through the last.
    let changed = json!({ "name": "S05", "subjects": ["S05.>", "more"] });
    let changed = api(&clients[0], "STREAM.UPDATE.S05", changed).await;
    assert!(changed["error"].is_null(), "{changed}");
    assert_eq!(publish(&clients[1], "more", "3").await, 3);
    assert_eq!(api(&clients[1], "STREAM.PURGE.S05", json!({})).await["purged"], 3);
    assert_eq!(api(&clients[2], "STREAM.DELETE.S05", json!({})).await["success"], true);
    assert_eq!(api(&clients[0], "STREAM.INFO.S05", json!({})).await["error"]["err_code"], 10059);
}

#[tokio::test]
async fn consumers_work_through_other_servers() {
    let cluster = Cluster::start(3, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    for n in 0..3 {
        let (a, b) = (cluster.client(n).await, cluster.client((n + 1) % 3).await);
        let name = format!("S{n}");
        create(&a, &name, json!({ "retention": "workqueue" })).await;
        let js = async_nats::jetstream::new(b.clone());
        let stream = within(js.get_stream(&name)).await.unwrap();
        let config = async_nats::jetstream::consumer::pull::Config {
            durable_name: Some("C".to_owned()),
            ..<_>::default()
        };
        let consumer = within(stream.create_consumer(config)).await.unwrap();
        for i in 1..=20 {
            assert_eq!(publish(&a, &format!("{name}.x"), &i.to_string()).await, i);
        }
        let mut messages = within(consumer.fetch().max_messages(20).messages()).await.unwrap();
        let mut got = 0;
        while let Some(m) = within(futures_util::StreamExt::next(&mut messages)).await {
            got += 1;
            within(m.unwrap().double_ack()).await.unwrap();
        }
        assert_eq!(got, 20);
        let info = api(&a, &format!("STREAM.INFO.{name}"), json!({})).await;
        assert_eq!(info["state"]["messages"], 0, "acked messages leave a work queue: {info}");
    }
}

#[tokio::test]
async fn a_cluster_decides_on_streams_without_one_of_its_servers() {
    let mut cluster = Cluster::start(3, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    let first = cluster.client(0).await;
    for n in 0..9 {
        create(&first, &format!("S{n}"), json!({})).await;
        publish(&first, &format!("S{n}.x"), "kept").await;
    }
    let name = leader(&cluster.servers[0]);
    let gone = (0..3).find(|n| name == format!("n{}", n + 1)).expect("somebody leads");
    let lost: Vec<String> = api(&first, "STREAM.LIST", json!({})).await["streams"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|s| s["cluster"]["leader"] == name)
        .map(|s| s["config"]["name"].as_str().unwrap().to_owned())
        .collect();
    drop(first);
    cluster.servers[gone].kill().unwrap();
    let (other, last) = ((gone + 1) % 3, (gone + 2) % 3);
    let c = cluster.client(other).await;
    create(&c, "NEW", json!({})).await;
    publish(&c, "NEW.x", "1").await;
    // What is not there is named, and can be deleted.
    let list = api(&c, "STREAM.LIST", json!({})).await;
    let missing = list["missing"].as_array().map_or(0, Vec::len);
    assert_eq!(missing, lost.len(), "{list}");
    if let Some(name) = lost.first() {
        let deleted = api(&c, &format!("STREAM.DELETE.{name}"), json!({})).await;
        assert_eq!(deleted["success"], true, "{deleted}");
    }
    // It comes back with its streams, and without the deleted one.
    cluster.servers[gone].launch().unwrap();
    wait_for(&cluster.servers[gone], 2);
    cluster.servers.iter().for_each(wait_for_leader);
    let (back, other) = (cluster.client(gone).await, cluster.client(last).await);
    let expected = 10 - usize::from(!lost.is_empty());
    // Until it hears what was changed it has the old ones, which may be as many.
    let full = |list: &Value| {
        let all = names(list);
        all.len() == expected && all.contains(&"NEW") && list["missing"].is_null()
    };
    let end = std::time::Instant::now() + DEADLINE;
    for c in [&back, &other] {
        let mut list = api(c, "STREAM.LIST", json!({})).await;
        while !full(&list) {
            assert!(std::time::Instant::now() < end, "{expected}: {list}");
            list = api(c, "STREAM.LIST", json!({})).await;
        }
        assert!(names(&list).iter().all(|n| Some(*n) != lost.first().map(|l| &**l)));
    }
    for name in lost.iter().skip(1) {
        assert_eq!(publish(&other, &format!("{name}.x"), "2").await, 2, "{name} has what it had");
    }
    // All at once, and nothing is forgotten.
    cluster.servers.iter_mut().for_each(|s| s.kill().unwrap());
    cluster.servers.iter_mut().for_each(|s| s.launch().unwrap());
    cluster.wait(3);
    cluster.servers.iter().for_each(wait_for_leader);
    let c = cluster.client(0).await;
    let end = std::time::Instant::now() + DEADLINE;
    let mut list = api(&c, "STREAM.LIST", json!({})).await;
    while !full(&list) {
        assert!(std::time::Instant::now() < end, "{expected}: {list}");
        list = api(&c, "STREAM.LIST", json!({})).await;
    }
}

/// `nats server cluster step-down`, before a server is looked after.
#[tokio::test]
async fn who_decides_on_streams_is_changed_by_hand() {
    let user = |name: &str| format!("users [{{ user: {name}, password: p }}]");
    let (a, s) = (user("a"), user("s"));
    let accounts = format!("accounts {{ A {{ jetstream: enabled, {a} }}, $SYS {{ {s} }} }}");
    let cluster = Cluster::start(3, &format!("jetstream {{}}\n{accounts}"));
    cluster.servers.iter().for_each(wait_for_leader);
    let login = async |n: usize, name: &str| {
        let options = async_nats::ConnectOptions::new().user_and_password(name.into(), "p".into());
        within(options.connect(&cluster.servers[n].url)).await.unwrap()
    };
    let (system, user) = (login(0, "s").await, login(1, "a").await);
    let step_down = async |to: &str| {
        let body = json!({ "placement": { "preferred": to } });
        api(&system, "META.LEADER.STEPDOWN", body).await
    };
    create(&user, "S0", json!({})).await;
    let first = leader(&cluster.servers[0]);
    assert_eq!(step_down(&first).await["error"]["err_code"], 10005);
    assert_eq!(step_down("nobody").await["error"]["err_code"], 10005);
    let all: Vec<String> = (1..=3).map(|n| format!("n{n}")).collect();
    let next = all.iter().find(|name| **name != first).unwrap();
    let done = step_down(next).await;
    assert_eq!(done["success"], true, "{done}");
    for server in &cluster.servers {
        until(|| format!("{next} leads: {}", server.log()), || leader(server) == *next);
    }
    create(&user, "S1", json!({})).await;
    let done = step_down("").await;
    assert_eq!(done["success"], true, "{done}");
    until(|| "another leads".into(), || !["", next].contains(&&*leader(&cluster.servers[0])));
    assert_eq!(names(&api(&user, "STREAM.LIST", json!({})).await), ["S0", "S1"]);
    // One replica leads whatever it is asked.
    let done = api(&user, "STREAM.LEADER.STEPDOWN.S0", json!({})).await;
    assert_eq!(done["success"], true, "{done}");
}

#[tokio::test]
async fn a_server_with_streams_can_be_given_others() {
    let ports = free_ports(3);
    let mut first = Server::with(&["-js", "--server_name", "n1"], None).unwrap();
    let c = crate::world::connect(&first.url).await;
    create(&c, "OLD", json!({})).await;
    publish(&c, "OLD.x", "1").await;
    drop(c);
    first.kill().unwrap();
    first.set_args(&[flags(&ports, 0), vec!["-js".to_owned()]].concat());
    first.launch().unwrap();
    let others: Vec<Server> = (1..3).map(|n| server(&flags(&ports, n), "jetstream {}")).collect();
    let cluster = Cluster { servers: [first].into_iter().chain(others).collect() };
    cluster.wait(3);
    cluster.servers.iter().for_each(wait_for_leader);
    for n in 0..3 {
        let c = cluster.client(n).await;
        assert_eq!(publish(&c, "OLD.x", "2").await, n as u64 + 2, "from n{}", n + 1);
        create(&c, &format!("NEW{n}"), json!({})).await;
    }
    // The others decide too as soon as they know what there is.
    let size = || get(&cluster.servers[1], "/jsz")["meta_cluster"]["cluster_size"].clone();
    until(|| size().to_string(), || size() == 3);
}

/// Its replica of the registry and whom it voted for are in the log.
#[tokio::test]
async fn a_server_that_forgot_its_cluster_stays_in_it() {
    let mut cluster = Cluster::start(3, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    create(&cluster.client(0).await, "OLD", json!({})).await;
    let args = cluster.servers[0].args().to_vec();
    let forget = |server: &mut Server| {
        server.kill().unwrap();
        std::fs::remove_file(server.store.join("jetstream/meta/node")).unwrap();
    };
    forget(&mut cluster.servers[0]);
    cluster.servers[0].set_args(&[]);
    let refused = cluster.servers[0].launch().unwrap_err().to_string();
    assert!(refused.contains("belongs to a cluster of several servers"), "{refused}");
    cluster.servers[0].set_args(&args);
    cluster.servers[0].launch().unwrap();
    for round in ["ONE", "ALL"] {
        cluster.wait(3);
        cluster.servers.iter().for_each(wait_for_leader);
        for server in &cluster.servers {
            let same =
                || !leader(server).is_empty() && leader(server) == leader(&cluster.servers[0]);
            until(|| format!("{}: {}", leader(&cluster.servers[0]), server.log()), same);
            // Who has forgotten everything finds the others by what its registry says of them.
            let knows_all = || get(server, "/jsz")["meta_cluster"]["cluster_size"] == 3;
            until(|| server.log(), knows_all);
        }
        create(&cluster.client(0).await, round, json!({})).await;
        let there = api(&cluster.client(1).await, "STREAM.NAMES", json!({})).await;
        assert!(there["streams"].as_array().unwrap().contains(&json!(round)), "{there}");
        assert!(there["streams"].as_array().unwrap().contains(&json!("OLD")), "{there}");
        if round == "ONE" {
            cluster.servers.iter_mut().for_each(forget);
            cluster.servers.iter_mut().for_each(|s| s.launch().unwrap());
        }
    }
}

/// What changes of a stream in memory is news for the others as well.
#[tokio::test]
async fn all_servers_know_what_is_in_the_memory_of_one() {
    let cluster = Cluster::start(3, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    let c = cluster.client(0).await;
    create(&c, "FILE", json!({ "subjects": ["file"] })).await;
    let data = backup(&c, "FILE").await;
    let restored = json!({ "name": "BACK", "subjects": ["back"], "storage": "memory" });
    let end = restore(&c, &restored, &data).await;
    assert!(end["error"].is_null(), "{end}");
    create(&c, "MEMORY", json!({ "storage": "memory" })).await;
    let changed = json!({ "name": "MEMORY", "subjects": ["changed"], "storage": "memory" });
    let changed = api(&c, "STREAM.UPDATE.MEMORY", changed).await;
    assert!(changed["error"].is_null(), "{changed}");
    for n in 0..3 {
        let c = cluster.client(n).await;
        for (subject, name) in [("back", "BACK"), ("changed", "MEMORY")] {
            let end = std::time::Instant::now() + DEADLINE;
            while api(&c, "STREAM.NAMES", json!({ "subject": subject })).await["streams"][0] != name
            {
                assert!(std::time::Instant::now() < end, "n{} does not know {name}", n + 1);
            }
        }
    }
}

/// Who asks again finds the stream or makes it.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_made_while_the_leader_changes_is_there_or_can_be_made() {
    let accounts = "accounts { A { jetstream: enabled, users [{ user: a, password: p }] }, \
                    $SYS { users [{ user: s, password: p }] } }";
    let cluster = Cluster::start(3, &format!("jetstream {{}}\n{accounts}"));
    cluster.servers.iter().for_each(wait_for_leader);
    let login = async |n: usize, name: &str| {
        let options = async_nats::ConnectOptions::new().user_and_password(name.into(), "p".into());
        within(options.connect(&cluster.servers[n].url)).await.unwrap()
    };
    let system = login(0, "s").await;
    let mut makers = Vec::new();
    for n in 0..3 {
        let c = login(n, "a").await;
        makers.push(tokio::spawn(async move {
            for i in 0..200 {
                // Fails where an answer is neither the stream nor 10008.
                create(&c, &format!("S{n}-{i}"), json!({})).await;
            }
        }));
    }
    while !makers.iter().all(tokio::task::JoinHandle::is_finished) {
        api(&system, "META.LEADER.STEPDOWN", json!({})).await;
    }
    for maker in makers {
        maker.await.unwrap();
    }
}

/// Whoever has the stream and whoever decides on it.
#[tokio::test]
async fn what_was_answered_is_so_on_the_server_that_was_asked() {
    let cluster = Cluster::start(3, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    for n in 0..3 {
        let c = cluster.client(n).await;
        let ask = async |subject: &str, body: Value| api(&c, subject, body).await;
        for round in 0..30 {
            let subject = format!("s.{n}.{round}");
            // Under a configuration of its own: one that is there would be refused.
            create(&c, "S", json!({ "subjects": [subject] })).await;
            let info = ask("STREAM.INFO.S", json!({})).await;
            assert_eq!(info["config"]["subjects"][0], subject, "{info}");
            assert_eq!(ask("STREAM.DELETE.S", json!({})).await["success"], true);
            let info = ask("STREAM.INFO.S", json!({})).await;
            assert_eq!(info["error"]["err_code"], 10059, "{info}");
        }
    }
}

/// Whoever has them, and whether they are new or changed.
#[tokio::test]
async fn two_streams_never_get_one_subject() {
    let cluster = Cluster::start(3, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    let (a, b) = (cluster.client(0).await, cluster.client(1).await);
    // Enough for each server to get some.
    for n in 0..6 {
        create(&a, &format!("S{n}"), json!({})).await;
    }
    for round in 0..60 {
        let (name, other) = (format!("S{}", round % 6), format!("S{}", (round + 1) % 6));
        let subject = format!("wanted.{round}");
        let config = |name: &str| json!({ "name": name, "subjects": [subject] });
        let update = |name: &str| (format!("STREAM.UPDATE.{name}"), config(name));
        let (first, second) = (
            update(&name),
            match round % 2 {
                0 => ("STREAM.CREATE.NEW".to_owned(), config("NEW")),
                _ => update(&other),
            },
        );
        let (one, two) = tokio::join!(api(&a, &first.0, first.1), api(&b, &second.0, second.1));
        let refused = [&one, &two].map(|answer| answer["error"]["err_code"].as_u64());
        assert!(matches!(refused, [None, Some(10065)] | [Some(10065), None]), "{one}\n{two}");
        api(&a, "STREAM.DELETE.NEW", json!({})).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_asks_for_the_same_stream_at_once_gets_it() {
    let cluster = Cluster::start(3, "jetstream {}");
    cluster.servers.iter().for_each(wait_for_leader);
    let clients = [cluster.client(0).await, cluster.client(1).await, cluster.client(2).await];
    for n in 0..20 {
        let (name, more) = (format!("S{n}"), json!({ "num_replicas": 1 + n % 2 * 2 }));
        let made = clients.iter().map(|c| create(c, &name, more.clone()));
        for made in futures_util::future::join_all(made).await {
            assert_eq!(made["config"]["name"], name.as_str(), "{made}");
        }
    }
}
