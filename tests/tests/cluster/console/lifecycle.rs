//! Enable, update, retry, archive and disable, also among kills.

use super::*;
use std::net::TcpListener;

const ENABLE: &str = "/runtime/actions/enable";
const REVEAL: &str = "/accounts/default/credentials/default-client/actions/reveal";

#[test]
fn from_an_empty_folder_to_ready_and_back() {
    let node = Node::set_up(serve("n1", &[], ""));
    let (api, stream) = (node.api(), "/accounts/default/streams/S");
    assert_eq!(ok(api.post(&format!("{ENABLE}?dry_run=true"), json!({})))["valid"], true);
    assert_eq!(api.post(&format!("{ENABLE}?dry_run=yes"), json!({})).problem(), "validation");
    assert_eq!(api.post(ENABLE, json!({ "settings": { "replicas": 2 } })).problem(), "validation");
    assert_eq!(api.get("/runtime")["phase"], "disabled");
    assert_eq!(api.get("/system")["client_urls"], json!([]));
    assert_eq!(api.send("PUT", stream, NEW, &json!({})).problem(), "prerequisite");
    assert_eq!(api.post(ENABLE, json!({})).status, 202);
    assert_eq!(node.phase("ready")["operation"]["percent"], 100);
    let password = ok(api.post(REVEAL, Value::Null))["password"].take();
    let mut client = node.client("default-client", &password).unwrap();
    assert!(node.client("", &json!("")).is_none());
    node.create(stream, json!({}));

    assert_eq!(node.edit("/runtime", json!({ "storage_class": "x" })).problem(), "immutable-field");
    let port = free_ports(1)[0];
    let taken = TcpListener::bind(("127.0.0.1", port)).unwrap();
    ok(node
        .edit("/runtime", json!({ "storage_gi": 2, "websocket": true, "websocket_port": port })));
    let waiting = node.phase("waiting_for_prerequisites")["operation"]["waiting_for"].to_string();
    assert!(waiting.contains(&format!("n1: cannot listen on 127.0.0.1:{port}")), "{waiting}");
    drop(taken);
    node.phase("ready");
    assert_eq!(api.get("/system")["jetstream"]["max_storage"], 2u64 << 30);
    let options = async_nats::ConnectOptions::with_user_and_password(
        "default-client".into(),
        password.as_str().unwrap().into(),
    );
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(options.connect(format!("ws://127.0.0.1:{port}"))).unwrap();
    assert_eq!(client.say(""), "PONG", "an update cuts nobody");

    assert_eq!(api.post("/runtime/actions/disable", Value::Null).problem(), "confirmation");
    ok(api.post("/runtime/actions/disable?confirm=gust", Value::Null));
    node.phase("disabled");
    client.is_cut();
    world::until(
        || "the port is closed".into(),
        || TcpStream::connect(("127.0.0.1", port)).is_err(),
    );
    ok(api.post(ENABLE, json!({})));
    node.phase("ready");
    assert!(node.client("default-client", &password).is_none());
    assert_eq!(api.get("/streams")["total"], 0);
}

#[test]
fn a_failed_self_test_says_why_and_is_retried() {
    let mut node = Node::set_up(serve("n1", &[], "max_control_line: 32"));
    ok(node.api().post(ENABLE, json!({})));
    let failed = node.phase("failed")["operation"].take();
    assert!(failed["error"].to_string().to_lowercase().contains("control line"), "{failed}");
    assert_eq!(failed["percent"], 80);
    node.server.write_config("max_control_line: 4096").unwrap();
    ok(node.api().post("/config/actions/reload", Value::Null));
    assert!(
        ok(node.api().post("/runtime/actions/retry", Value::Null))["operation"]["percent"].as_u64()
            >= Some(80)
    );
    node.phase("ready");
}

/// Kills the leader whenever the operation has got on, until it is done. No node ever shows less
/// than it did.
fn kill_in_each_step(nodes: &mut [Node]) {
    let (mut shown, mut reached) = (vec![(0, 0); nodes.len()], None);
    loop {
        let (leader, percent) = eventually("the next step", || {
            let mut found = Err(Value::Null);
            for (at, node) in nodes.iter().enumerate() {
                let operation = node.api().get("/runtime")["operation"].take();
                let [id, percent] =
                    ["id", "percent"].map(|key| operation[key].as_u64().unwrap_or(0));
                assert!(
                    std::mem::replace(&mut shown[at], (id, percent)) <= (id, percent),
                    "{operation}"
                );
                let all = node.api().get("/nodes")["items"].take();
                let leads = all
                    .as_array()
                    .unwrap()
                    .iter()
                    .any(|n| n["leader"] == true && n["is_self"] == true);
                found = found.or((leads && Some(percent) > reached)
                    .then_some((at, percent))
                    .ok_or(operation));
            }
            found
        });
        if percent == 100 {
            return;
        }
        reached = Some(percent);
        nodes[leader].server.kill_and_restart().unwrap();
    }
}

#[test]
fn an_operation_resumes_whenever_its_only_node_is_killed() {
    let mut nodes = [Node::set_up(serve("n1", &[], ""))];
    ok(nodes[0].api().post(ENABLE, json!({})));
    kill_in_each_step(&mut nodes);
    nodes[0].create("/accounts/default/streams/S", json!({}));
    ok(nodes[0].api().post("/runtime/actions/disable?confirm=gust", Value::Null));
    kill_in_each_step(&mut nodes);
    assert_eq!(nodes[0].api().get("/streams")["total"], 0);
    let before = nodes[0].api().get("/logs?boot=-1&q=starting+gust")["items"].take();
    assert!(
        before[0]["t"].as_u64().unwrap()
            < nodes[0].api().get("/logs")["items"][0]["t"].as_u64().unwrap()
    );
}

#[test]
fn an_operation_resumes_whenever_the_leader_of_three_is_killed() {
    let first = Node::set_up(serve("n1", &[], ""));
    let mut nodes = [first.add("n2"), first.add("n3"), first];
    nodes[2].until("/nodes", |list| (0..3).all(|i| list["items"][i]["votes"] == true));
    ok(nodes[0].api().post(ENABLE, json!({ "settings": { "replicas": 3 } })));
    kill_in_each_step(&mut nodes);
    for node in &nodes {
        let password = ok(node.api().post(REVEAL, Value::Null))["password"].take();
        assert!(node.client("default-client", &password).is_some());
    }
}

#[test]
fn neither_a_viewer_nor_anybody_in_an_archive_changes_anything() {
    let node = Node::set_up(serve("n1", &[], ""));
    let api = node.api();
    let token =
        ok(api.post("/tokens", json!({ "name": "see", "role": "viewer" })))["secret"].take();
    let viewer = api.with(&format!("Authorization: Bearer {}\r\n", token.as_str().unwrap()));
    ok(api.post("/runtime/actions/archive", Value::Null));
    let (described, mut tried) = (api.get("/openapi.json"), 0);
    for (path, methods) in described["paths"].as_object().unwrap() {
        let is_own = ["/session", "/setup", "/me/password"].contains(&path.as_str());
        for method in
            methods.as_object().unwrap().keys().filter(|method| *method != "get" && !is_own)
        {
            let send = |who: &Visitor| {
                who.send(&method.to_uppercase(), &path.replace(['{', '}'], ""), "", &Value::Null)
                    .status
            };
            assert_eq!(send(&viewer), 403, "{method} {path}");
            if !path.ends_with("/reveal") && !path.ends_with("/unarchive") {
                assert_eq!(send(&api), 423, "{method} {path}");
                tried += 1;
            }
        }
    }
    assert!(tried > 30, "{tried}");
    ok(api.post("/runtime/actions/unarchive", Value::Null));
    ok(api.post(ENABLE, json!({})));
}

#[test]
fn a_plain_store_becomes_a_managed_node_on_purpose_and_keeps_its_streams() {
    let mut node = Node::set_up(Server::with(&["-js"], Some("admin { port: -1 }")).unwrap());
    node.create("/accounts/$G/streams/OLD", json!({}));
    let start = |node: &mut Node, line: &str| {
        node.server.set_args(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        node.server.kill_and_restart()
    };
    let line = "serve --cluster nats://127.0.0.1:-1";
    assert!(start(&mut node, line).is_err());
    start(&mut node, &format!("{line} --name n1")).unwrap();
    assert!(node.server.get("/healthz").unwrap().1.contains("enable messaging"));
    ok(node.api().post(ENABLE, json!({})));
    node.phase("ready");
    let password = node.create("/accounts/$G/credentials/old", json!({}))["password"].take();
    assert!(node.client("old", &password).is_some());
    ok(node.api().post("/runtime/actions/disable?confirm=gust", Value::Null));
    node.phase("disabled");
    assert_eq!(node.api().get("/streams")["items"][0]["name"], "OLD");
    assert!(start(&mut node, "-js").unwrap_err().to_string().contains("gust serve --data"));
    start(&mut node, line).unwrap();
    let file = node.server.store.join("node.json");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace(".gust", ".gusu"))
        .unwrap();
    assert!(start(&mut node, line).is_err());
}
