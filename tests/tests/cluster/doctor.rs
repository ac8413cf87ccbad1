//! Health: `gust doctor`, and the documents that tools poll.

use crate::operations::{ACCOUNTS, Site};
use crate::replicas::store;
use crate::streams::{create, leader};
use crate::world::{Cluster, flags, free_ports, get, next, until, within};
use gust_tests::process::{Server, binary};
use serde_json::{Value, json};
use std::process::Command;

/// Exit code and output of a command.
pub fn gust(args: &[&str]) -> (i32, String) {
    let done = Command::new(binary()).args(args).output().unwrap();
    (done.status.code().unwrap(), String::from_utf8([done.stdout, done.stderr].concat()).unwrap())
}

pub fn signal(server: &Server, name: &str) {
    assert!(
        Command::new("kill").args([name, &server.pid().to_string()]).status().unwrap().success()
    );
}

/// Waits until `asked` names a fault of this server and stream.
pub fn finds(asked: &Server, kind: &str, server: &str, stream: &str) {
    let is = |f: &Value| f["kind"] == kind && f["server"] == server && f["stream"] == stream;
    let all = || get(asked, "/doctorz")["findings"].clone();
    until(|| format!("no {kind} in {}", all()), || all().as_array().unwrap().iter().any(is));
}

/// Waits until the doctor finds nothing.
pub fn is_well(asked: &Server) {
    let doctor = || gust(&["doctor", &asked.monitor]);
    until(|| doctor().1, || get(asked, "/doctorz")["findings"] == json!([]) && doctor().0 == 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_doctor_names_what_is_frozen_down_and_without_quorum() {
    let Site { mut cluster, user, system } = Site::start(3, "").await;
    create(&user, "S", json!({ "num_replicas": 3 })).await;
    store(&user, "S.x", "1").await;
    is_well(&cluster.servers[0]);
    let mut events = within(system.subscribe("$GUST.FINDING.*.server_down")).await.unwrap();
    signal(&cluster.servers[2], "-STOP");
    finds(&cluster.servers[0], "server_silent", "n3", "");
    cluster.servers[1..].iter_mut().for_each(|s| s.kill().unwrap());
    let first = &cluster.servers[0];
    for (kind, server, stream) in [
        ("server_down", "n2", ""),
        ("server_down", "n3", ""),
        ("no_quorum", "", ""),
        ("no_quorum", "", "S"),
    ] {
        finds(first, kind, server, stream);
    }
    let (code, text) = gust(&["doctor", &first.monitor]);
    let parts = [
        "CRITICAL no_quorum: stream 'A > S'",
        "not heard: n2, n3",
        "since:  20",
        "gust cluster rescue",
    ];
    assert!(code == 1 && parts.iter().all(|part| text.contains(part)), "{text}");
    let document: Value =
        serde_json::from_str(&gust(&["doctor", "--json", &first.monitor]).1).unwrap();
    assert_eq!(document["findings"][0]["seen_by"], json!(["n1"]));
    assert_eq!(gust(&["doctor", "127.0.0.1:1"]).0, 2);
    assert!(next(&mut events).await.subject.contains("FINDING"));
    assert!(
        first
            .get("/metrics")
            .unwrap()
            .1
            .contains("gust_findings{kind=\"server_down\",severity=\"critical\"} 2")
    );
    assert_eq!(first.get("/healthz?js-meta-only=1").unwrap().0, 503);
    assert_eq!(first.get("/healthz?js-started-only=1").unwrap().0, 503);
    assert_eq!(first.get("/healthz?js-server-only=1").unwrap().0, 200);
    cluster.servers[1..].iter_mut().for_each(|s| s.launch().unwrap());
    is_well(&cluster.servers[0]);
    let first = &cluster.servers[0];
    let raftz =
        || get(first, "/raftz?acc=A")["A"].as_object().unwrap().values().next().unwrap().clone();
    until(
        || raftz().to_string(),
        || raftz()["leader"].is_string() && raftz()["quorum_needed"] == 2,
    );
    let meta = || get(first, "/varz")["jetstream"]["meta"].clone();
    until(
        || meta().to_string(),
        || meta()["leader"] == leader(first) && meta()["replicas"][1]["name"] == "n3",
    );
}

#[test]
fn the_level_rises_when_all_understand_it_and_keeps_older_servers_out() {
    let (ports, dir) = (free_ports(3), tempfile::tempdir().unwrap());
    let file = dir.path().join("level");
    let restart_at = |server: &mut Server, level: &str| {
        std::fs::write(&file, level).unwrap();
        server.kill_and_restart().unwrap();
    };
    let script = format!("export GUST_LEVEL=$(cat {}); exec \"$0\" \"$@\"", file.display());
    let start = |n: usize| {
        std::fs::write(&file, if n == 2 { "1" } else { "2" }).unwrap();
        let flags = flags(&ports, n);
        let flags: Vec<&str> = flags.iter().map(String::as_str).chain(["-js"]).collect();
        Server::behind(&["sh".into(), "-c".into(), script.clone()], &flags, ACCOUNTS).unwrap()
    };
    let mut cluster = Cluster { servers: (0..3).map(start).collect() };
    finds(&cluster.servers[0], "level_held_back", "n3", "");
    let url = cluster.servers[0].url.replace("//", "//s:p@");
    let says = |level: &str, text: &str| {
        let ask = || gust(&["cluster", "level", level, "--server", &url]).1;
        until(ask, || ask().contains(text));
    };
    says("0", "n3 understands level 1");
    says("2", "n3 does not understand level 2");
    restart_at(&mut cluster.servers[2], "2");
    is_well(&cluster.servers[0]);
    says("0", "The cluster is at level 1.");
    says("2", "The cluster is at level 2.");
    restart_at(&mut cluster.servers[2], "1");
    let health = || cluster.servers[2].get("/healthz").unwrap().1;
    until(health, || health().contains("it understands level 1, the cluster is at 2"));
    restart_at(&mut cluster.servers[2], "2");
    crate::streams::wait_for_leader(&cluster.servers[2]);
}
