//! What an operator does to a running cluster, and what is left when a node or a password is lost.

use super::nodes::each;
use super::*;
use crate::terms::{certify, tls};
use std::process::Command;

const STREAM: &str = "/accounts/default/streams/S";

fn three(config: &str) -> [Node; 3] {
    let first = Node::set_up(serve("n1", &[], config));
    let (second, third) = (first.add_with("n2", config), first.add_with("n3", config));
    ok(first.api().post("/runtime/actions/enable", json!({ "settings": { "replicas": 3 } })));
    let nodes = [first, second, third];
    nodes.iter().for_each(|node| _ = node.phase("ready"));
    nodes
}

/// Posts to a path that is made from a leader's name, until that is taken and another one leads.
fn step_down(node: &Node, leader: impl Fn() -> Value, path: impl Fn(&str) -> String) {
    let known =
        || eventually("a leader", || leader().as_str().map(str::to_owned).ok_or(Value::Null));
    eventually("another leader", || {
        let old = known();
        let answer = node.api().post(&path(&old), Value::Null);
        (answer.status == 204 && known() != old).then_some(()).ok_or(answer.body)
    });
}

#[test]
fn leaders_and_replicas_move_in_a_cluster_with_tls() {
    let dir = tempfile::tempdir().unwrap();
    certify(dir.path(), "ours", 2100);
    let [cert, key, ca] = ["ours.pem", "ours.key", "ours-ca.pem"].map(|f| dir.path().join(f));
    let routes = tls(dir.path(), "ours", "ours");
    let nodes =
        three(&format!("{routes}, tls {{ cert_file: {cert:?}, key_file: {key:?}, timeout: 30 }}"));
    let (node, api) = (&nodes[2], nodes[2].api());
    let (_, metrics) = node.server.get("/metrics").unwrap();
    for listener in ["client", "cluster"] {
        let series =
            format!("gust_certificate_expiry_time_seconds{{listener={listener:?}}} 4102444800");
        assert!(metrics.contains(&series), "{metrics}");
    }
    node.create(STREAM, json!({ "num_replicas": 2 }));
    let password = node.create("/accounts/default/credentials/app", json!({}))["password"].take();
    let url = api.get("/accounts/default/connection")["urls"][0].take();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let publish = async || -> anyhow::Result<Value> {
        let options = async_nats::ConnectOptions::new()
            .user_and_password("app".into(), password.as_str().unwrap().into())
            .require_tls(true)
            .add_root_certificates(ca.clone());
        let client = options.connect(url.as_str().unwrap()).await?;
        Ok(serde_json::from_slice(&client.request("S", "kept".into()).await?.payload)?)
    };
    eventually("an ack over TLS", || {
        let ack = runtime.block_on(publish()).map_err(|e| json!(e.to_string()))?;
        ack["error"].is_null().then_some(()).ok_or(ack)
    });

    let of_cluster = || {
        let first = api.get("/nodes?sort=-leader")["items"][0].take();
        if first["leader"] == true { first["name"].clone() } else { Value::Null }
    };
    step_down(node, of_cluster, |name| format!("/nodes/{name}/actions/stepdown"));
    let of_stream = || node.until(STREAM, |_| true)["replicas"][0]["name"].take();
    step_down(node, of_stream, |_| format!("{STREAM}/actions/stepdown"));

    let is_whole = |s: &Value| s["replicas"][1]["current"] == true && s["replicas"][2].is_null();
    let peer = node.until(STREAM, is_whole)["replicas"][0]["name"].take();
    ok(api.post(&format!("{STREAM}/actions/remove-peer"), json!({ "peer": peer })));
    node.until(STREAM, |s| is_whole(s) && (0..2).all(|i| s["replicas"][i]["name"] != peer));
    node.until(&format!("{STREAM}/messages/1"), |message| message["text"] == "kept");
}

#[test]
fn one_of_three_edits_wins_and_the_audit_outlives_its_nodes() {
    let mut nodes = three("");
    let tag = nodes[0].create(STREAM, json!({ "num_replicas": 1 }))["etag"].take();
    nodes.iter().for_each(|node| _ = node.until(STREAM, |_| true));
    let edit = |api: Visitor| {
        let config = json!({ "num_replicas": 1, "description": api.address });
        let tag = format!("If-Match: {tag}\r\n");
        std::thread::spawn(move || api.send("PUT", STREAM, &tag, &config).status)
    };
    let mut answers = nodes.each_ref().map(Node::api).map(edit).map(|t| t.join().unwrap());
    answers.sort_unstable();
    assert_eq!(answers, [200, 412, 412]);

    // The admin, the token and two join lines before n3 was there; enabling, the stream, its edit.
    let all = nodes[2].until("/audit", |list| list["total"] == 7)["items"].take();
    let meta = nodes[2].server.store.join("jetstream/meta");
    let read = |file| std::fs::read_to_string(meta.join(file)).unwrap_or_default();
    let kept = || read("audit.ndjson") + &read("audit-copies.ndjson");
    eventually("copies", || (kept().matches('\n').count() == 7).then_some(()).ok_or(json!(kept())));
    nodes.iter_mut().for_each(|node| node.server.kill().unwrap());
    nodes[2].server.launch().unwrap();
    assert_eq!(nodes[2].api().get("/audit")["items"], all);
}

#[test]
fn who_can_write_to_a_store_resets_one_password() {
    let first = Node::set_up(serve("n1", &[], ""));
    let second = first.add("n2");
    first.until("/nodes", |list| each(list, "/state") == ["ok", "ok"]);
    let (nobody, store) = (second.api().with(""), &second.server.store);
    let issue = || {
        let mut command = Command::new(&second.server.binary);
        let done = command.args(["admin", "reset-password", "--data"]).arg(store).output().unwrap();
        assert!(done.status.success(), "{done:?}");
        String::from_utf8(done.stdout).unwrap().lines().last().unwrap().to_owned()
    };
    let reset = |token: &str, name: &str, password: &str| {
        nobody.post("/setup", json!({ "token": token, "username": name, "password": password }))
    };
    let log_in =
        |password| nobody.post("/session", json!({ "username": "ann", "password": password }));
    let (before, new) = (log_in(PASSWORD).session(&nobody), "another sentence");
    let (replaced, token) = (issue(), issue());
    for wrong in ["", replaced.as_str()] {
        assert_eq!(reset(wrong, "ann", new).problem(), "prerequisite");
    }
    assert_eq!(reset(&token, "ann", "short").problem(), "validation");
    ok(reset(&token, "ann", new));
    assert_eq!(reset(&token, "eve", new).problem(), "prerequisite", "it works once");
    assert_eq!([PASSWORD, new].map(|password| log_in(password).status), [401, 200]);
    assert_eq!(before.get("/session")["state"], "login");
    assert_eq!(second.api().get("/audit")["items"][0]["action"], "reset");
    eventually("a new admin, at another node", || {
        let body = json!({ "token": issue(), "username": "bob", "password": new });
        let answer = first.api().with("").post("/setup", body).body;
        (answer["user"]["role"] == "admin").then_some(()).ok_or(answer)
    });

    let (old, file) = (issue(), store.join("jetstream/meta/reset-token"));
    let issued: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    std::fs::write(&file, json!([issued[0], 1]).to_string()).unwrap();
    assert_eq!(reset(&old, "eve", new).problem(), "prerequisite", "its time is over");
    assert!((0..12).any(|_| reset("a guess", "eve", new).status == 429));
}
