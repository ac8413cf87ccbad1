//! One node grows to three, and each of them answers for all.

use super::*;

const STREAM: &str = "/accounts/default/streams/S";

pub fn each(list: &Value, key: &str) -> Vec<Value> {
    list["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|row| row.pointer(key).cloned().unwrap_or_default())
        .collect()
}

#[test]
fn one_node_grows_to_three_that_answer_for_each_other() {
    let first = Node::set_up(serve("n1", &[], ""));
    ok(first.api().post("/runtime/actions/enable", json!({})));
    first.phase("ready");
    first.create(STREAM, json!({}));
    first.create("/accounts/default/streams/ONE", json!({ "num_replicas": 1 }));
    let message = json!({ "subject": "ONE", "text": "kept", "wait_for_ack": true });
    ok(first.api().post("/accounts/default/publish", message));
    ok(first.edit("/runtime", json!({ "replicas": 3 })));
    assert!(
        first.phase("waiting_for_prerequisites")["operation"]["waiting_for"]
            .to_string()
            .contains("1 of 3")
    );
    let (second, third) = (first.add("n2"), first.add("n3"));
    third.phase("ready");
    third.until("/streams", |list| {
        each(list, "/replicas") == [1, 3] && each(list, "/messages") == [1, 0]
    });
    let mut nodes = [first, second, third];
    let password =
        nodes[1].create("/accounts/default/credentials/app", json!({}))["password"].take();
    sees_all(&nodes, &password);
    only_one_of_many_creates(&nodes);

    let is_safe =
        |wanted: [bool; 3]| move |list: &Value| each(list, "/restart_safety/safe") == wanted;
    let list = nodes[2].until("/nodes", is_safe([false, true, true]));
    assert!(
        list["items"][0]["restart_safety"]["reasons"]
            .to_string()
            .contains("ONE in default has its only replica there")
    );
    nodes[2].until("/nodes", |list| {
        // Again if an election brings a leader back.
        nodes[2].api().post("/nodes/n1/actions/drain", Value::Null);
        list["items"][0]["leads"] == 1 && list["items"][0]["leader"] == false
    });

    // The others find each other without the node they joined by.
    nodes[0].server.kill().unwrap();
    nodes[1].server.kill_and_restart().unwrap();
    let list = nodes[1].until("/streams", |list| {
        list["partial"] == json!(["n1"]) && list["items"][1]["leader"].is_string()
    });
    assert_eq!(list["items"][0]["issues"][0]["level"], "bad", "{list}");
    nodes[1].until("/nodes", is_safe([false; 3]));
    assert_eq!(nodes[1].api().get("/health")["ok"], false);
    let rotated =
        ok(nodes[1].api().post("/accounts/default/credentials/app/actions/rotate", json!({})));
    assert!(rotated["partial"].as_array().unwrap().contains(&json!("n1")));

    // Without a quorum logins work, and changes say why they do not.
    nodes[2].server.kill().unwrap();
    nodes[1].server.kill_and_restart().unwrap();
    assert!(nodes[1].client("app", &password).is_some());
    ok(nodes[1]
        .api()
        .with("")
        .post("/session", json!({ "username": "ann", "password": PASSWORD })));
    assert_eq!(
        nodes[1].api().send("PUT", "/accounts/late", NEW, &json!({})).problem(),
        "no-quorum"
    );
}

fn sees_all([first, second, third]: &[Node; 3], password: &Value) {
    let api = third.api();
    assert_eq!(api.get("/accounts/default/streams/ONE/messages")["items"][0]["text"], "kept");
    let consumer =
        json!({ "durable_name": "c", "metadata": { "io.nats.monitor.unprocessed-critical": "1" } });
    assert_eq!(third.create("/accounts/default/streams/ONE/consumers/c", consumer)["lag"], 1);
    second.until("/alerts", |list| each(list, "/consumer").contains(&json!("c")));
    let mut client = eventually("a login", || first.client("app", password).ok_or(Value::Null));
    let row = third.until("/connections?user=app", |list| each(list, "/node") == ["n1"])["items"]
        [0]
    .take();
    third.until("/accounts/default", |account| account["connections"] == 1);
    ok(api.post(&format!("/connections/n1/{}/actions/kick", row["cid"]), Value::Null));
    client.is_cut();
    second.until("/audit", |list| list["items"][0]["action"] == "kick");
    third.until("/logs?q=server+is+ready", |list| each(list, "/node") == ["n1", "n2", "n3"]);
    third.until("/metrics/query?ids=memory&range=5m", |all| all["series"][3]["node"] == "n3");

    let nobody = first.api().with("");
    let ann = nobody
        .post("/session", json!({ "username": "ann", "password": PASSWORD }))
        .session(&nobody);
    // Nodes of one machine have different ports, and so different names for the cookie.
    let name = |who: &Visitor| format!("gust-{}=", who.address.rsplit(':').next().unwrap());
    let there = api.with(&ann.headers.replace(&name(&ann), &name(&api)));
    world::until(|| "the session is known".into(), || there.get("/session")["state"] == "open");
    ok(there.send("DELETE", "/session", "", &Value::Null));
    world::until(|| "the session is over".into(), || ann.get("/session")["state"] == "login");
}

fn only_one_of_many_creates(nodes: &[Node; 3]) {
    let create = |api: Visitor| move || api.send("PUT", "/accounts/race", NEW, &json!({})).status;
    let mut answers = nodes
        .each_ref()
        .map(Node::api)
        .map(|api| std::thread::spawn(create(api)))
        .map(|t| t.join().unwrap());
    answers.sort_unstable();
    assert_eq!(answers, [201, 409, 409]);
}

#[test]
fn an_update_is_cancelled_and_a_removed_node_lets_nobody_in() {
    let first = Node::set_up(serve("n1", &[], ""));
    let (api, password) = (first.api(), json!("a typed password"));
    ok(api.post("/runtime/actions/enable", json!({ "password": password })));
    first.phase("ready");
    let second = first.add("n2");
    ok(first.edit("/runtime", json!({ "replicas": 3 })));
    assert_eq!(
        api.post("/nodes/n2/actions/remove?confirm=n2", Value::Null).problem(),
        "prerequisite"
    );
    ok(api.post("/operations/2/actions/cancel", Value::Null));
    assert_eq!(first.phase("ready")["settings"]["replicas"], 1);
    let mut client =
        eventually("a login", || second.client("default-client", &password).ok_or(Value::Null));
    ok(api.post("/nodes/n2/actions/remove?confirm=n2", Value::Null));
    client.is_cut();
    assert_eq!(second.api().send("GET", "/streams", "", &Value::Null).problem(), "prerequisite");
    ok(first.edit("/runtime", json!({ "storage_gi": 1 })));
    first.phase("ready");
}

#[test]
fn a_wrong_token_lets_nobody_in_and_can_be_put_right() {
    let mut first = Node::set_up(serve("n1", &[], ""));
    let token = ok(first.api().post("/runtime/join/actions/reveal", Value::Null))["token"].take();
    let (token, wrong) = (token.as_str().unwrap(), format!("{}.gust", "0".repeat(64)));
    let address = first.api().get("/nodes")["items"][0]["address"].take();
    let join = ["--join", address.as_str().unwrap(), "--token", &wrong];
    let mut other = serve("n2", &join, "");
    world::until(|| other.log(), || other.log().contains("the same --token"));
    assert_eq!(first.api().get("/nodes")["total"], 1);
    other.set_args(&other.args().iter().map(|arg| arg.replace(&wrong, token)).collect::<Vec<_>>());
    other.restart().unwrap();
    first.until("/nodes", |list| each(list, "/state") == ["ok", "ok"]);
    let shown = std::fs::read_to_string(format!("/proc/{}/cmdline", other.pid())).unwrap();
    assert!(!(shown + &other.log() + &first.server.log()).contains(&token[..64]));
    // A node that has a cluster is never taken into another one.
    first.server.set_args(&[first.server.args(), &join.map(str::to_owned)].concat());
    assert!(first.server.restart().is_err());
}

/// One server decides on streams, and all say which.
#[test]
fn a_cluster_from_flags_has_one_leader() {
    let ports = free_ports(2);
    let config = format!(
        "admin {{ port: -1, users: [{{ user: op, password: {PASSWORD}, role: operator }}] }}"
    );
    let servers = [0, 1].map(|n| {
        world::server(&[vec!["-js".to_owned()], world::flags(&ports, n)].concat(), &config)
    });
    let all = servers.each_ref().map(Visitor::new).map(|nobody| {
        nobody.post("/session", json!({ "username": "op", "password": PASSWORD })).session(&nobody)
    });
    eventually("one leader", || {
        let [a, b] = all.each_ref().map(|api| each(&api.get("/nodes"), "/leader"));
        (a == b && (a == [true, false] || a == [false, true])).then_some(()).ok_or(json!([a, b]))
    });
    // What there are not enough servers for stands at the setting.
    let wanted = json!({ "subjects": ["a"], "num_replicas": 3 });
    let answer = all[0].send("PUT", "/accounts/$G/streams/A?dry_run=true", NEW, &wanted).body;
    assert_eq!(answer["errors"][0]["pointer"], "/num_replicas", "{answer}");
}
