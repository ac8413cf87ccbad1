//! Stores that were put back, copied, swapped, and lost with their majority.

use crate::doctor::{finds, gust, is_well};
use crate::operations::{ACCOUNTS, Site, eventually, login, settles};
use crate::replicas::{store, wait_until_equal};
use crate::streams::{api, create, wait_for_leader};
use crate::world::{free_ports, get, next, until};
use gust_tests::process::Server;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::time::Duration;

/// Three servers that all have one message of the stream `S`.
async fn three() -> Site {
    let site = Site::start(3, "").await;
    create(&site.user, "S", json!({ "num_replicas": 3 })).await;
    store(&site.user, "S.x", "1").await;
    wait_until_equal(&site.user, "S", 3).await;
    site
}

/// The same, and one of the stream `OWN`, which only the third has.
async fn with_own() -> Site {
    let site = three().await;
    create(&site.user, "OWN", json!({ "placement": { "tags": ["n3"] }, "allow_direct": true }))
        .await;
    store(&site.user, "OWN.x", "1").await;
    site
}

fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    assert!(
        std::process::Command::new("cp").arg("-a").args([from, to]).status().unwrap().success()
    );
}

fn on_store(server: &Server, line: &str) -> (i32, String) {
    gust(&line.split(' ').chain(["-sd", server.store.to_str().unwrap()]).collect::<Vec<_>>())
}

async fn holds(server: &Server, messages: u64) {
    eventually(async || get(server, "/jsz"), |jsz| jsz["messages"] == messages).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_backup_does_not_outvote_who_has_the_messages() {
    let Site { mut cluster, user, .. } = with_own().await;
    let [first, second, third] = &mut cluster.servers[..] else { unreachable!() };
    let backup = third.dir().join("backup");
    third.stop().unwrap();
    copy(&third.store, &backup);
    third.launch().unwrap();
    second.kill().unwrap();
    assert_eq!(store(&user, "S.x", "2").await, 2);
    third.kill().unwrap();
    copy(&backup, &third.store);
    third.launch().unwrap();
    let ack = login(third, "a")
        .await
        .send_request("OWN.x", async_nats::Request::new().timeout(Some(Duration::from_secs(3))))
        .await;
    assert!(ack.is_err(), "{ack:?}");
    finds(first, "store_copied", "n3", "");
    until(|| third.log(), || get(third, "/jsz")["disabled"] == true);
    // Those two would agree that there is no second message.
    first.kill().unwrap();
    third.kill_and_restart().unwrap();
    second.launch().unwrap();
    finds(second, "no_quorum", "", "S");
    assert!(third.get("/healthz").unwrap().1.contains("gust node rejoin"));
    first.launch().unwrap();
    third.stop().unwrap();
    assert_eq!(on_store(first, "node rejoin").0, 2, "it runs");
    assert_eq!(on_store(third, "node rejoin").0, 0);
    third.launch().unwrap();
    holds(third, 2).await;
    finds(first, "quarantine", "n3", "");
    api(&login(first, "a").await, "STREAM.DELETE.OWN", json!({})).await;
    fs::remove_dir_all(third.store.join("jetstream.quarantine")).unwrap();
    is_well(first);
}

#[tokio::test(flavor = "multi_thread")]
async fn swapped_stores_go_on() {
    let Site { mut cluster, user, .. } = three().await;
    let [first, second, third] = &mut cluster.servers[..] else { unreachable!() };
    second.stop().unwrap();
    third.stop().unwrap();
    std::mem::swap(&mut second.store, &mut third.store);
    second.launch().unwrap();
    third.launch().unwrap();
    assert_eq!(store(&user, "S.x", "2").await, 2);
    settles(&user, "S", 2, |on| on == ["n1", "n2", "n3"]).await;
    is_well(first);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_store_is_named() {
    let Site { mut cluster, user, .. } = three().await;
    let [first, second, third] = &mut cluster.servers[..] else { unreachable!() };
    assert_eq!(store(&user, "S.x", "2").await, 2);
    second.stop().unwrap();
    third.stop().unwrap();
    copy(&second.store, &third.store);
    second.launch().unwrap();
    assert_eq!(store(&user, "S.x", "3").await, 3);
    third.launch().unwrap();
    finds(first, "store_copied", "n3", "");
    until(|| third.log(), || get(third, "/jsz")["disabled"] == true);
    let all = get(third, "/doctorz")["findings"].clone();
    assert!(
        all.as_array().unwrap().iter().all(|f| f["kind"] != "store_copied" || f["server"] == "n3"),
        "{all}"
    );
    assert_eq!(store(&user, "S.x", "4").await, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_made_right_after_a_swap_does_not_turn_the_original_off() {
    let Site { mut cluster, user, .. } = with_own().await;
    let [first, second, third] = &mut cluster.servers[..] else { unreachable!() };
    second.stop().unwrap();
    third.stop().unwrap();
    std::mem::swap(&mut second.store, &mut third.store);
    // The copy bears the name of the server that it is put on.
    copy(&second.store, &third.store);
    second.launch().unwrap();
    assert_eq!(store(&user, "OWN.x", "2").await, 2);
    third.launch().unwrap();
    finds(first, "store_copied", "n3", "");
    holds_back(third, "out of date").await;
    for server in [&*first, &*second, &*third] {
        let all = get(server, "/doctorz")["findings"].clone();
        let blames = |f: &Value| f["kind"] == "store_copied" && f["server"] != "n3";
        assert!(!all.as_array().unwrap().iter().any(blames), "{all}");
    }
    assert_eq!((store(&user, "S.x", "2").await, store(&user, "OWN.x", "3").await), (2, 3));
    // Nor does it take the place of the original.
    second.kill().unwrap();
    until(|| third.log(), || get(third, "/jsz")["disabled"] == true);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_its_ledger_a_store_goes_on_and_a_backup_does_not() {
    let Site { mut cluster, user, .. } = with_own().await;
    let [first, second, third] = &mut cluster.servers[..] else { unreachable!() };
    let backup = third.dir().join("backup");
    // So that the first one has to meet each run of the third.
    second.stop().unwrap();
    third.kill().unwrap();
    fs::remove_file(third.store.join("jetstream/meta/ledger")).unwrap();
    copy(&third.store, &backup);
    for n in 2..4 {
        third.launch().unwrap();
        assert_eq!(store(&user, "OWN.x", &n.to_string()).await, n);
        third.kill().unwrap();
    }
    copy(&backup, &third.store);
    third.launch().unwrap();
    finds(first, "store_copied", "n3", "");
    until(|| third.log(), || get(third, "/jsz")["disabled"] == true);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_survivor_is_rescued_and_the_cluster_grows_again() {
    let Site { mut cluster, .. } = three().await;
    cluster.servers.iter_mut().for_each(|s| s.kill().unwrap());
    let [first, second, third] = &mut cluster.servers[..] else { unreachable!() };
    assert_eq!(on_store(first, "cluster rescue --lost n1 --force").0, 2);
    let (code, plan) = on_store(first, "cluster rescue --lost n2,n3");
    assert!(
        code == 1 && plan.contains("changes: 'A > S'") && plan.contains("the registry"),
        "{plan}"
    );
    let (code, done) = on_store(first, "cluster rescue --lost n2,n3 --force");
    assert!(code == 0 && done.contains("changes: 'A > S'"), "{done}");
    for n in 2..4 {
        first.kill_and_restart().unwrap();
        let user = login(first, "a").await;
        assert_eq!(store(&user, "S.x", &n.to_string()).await, n);
        settles(&user, "S", n, |on| on == ["n1"]).await;
    }
    // One was not lost after all.
    second.launch().unwrap();
    until(|| second.log(), || get(second, "/jsz")["disabled"] == true);
    second.stop().unwrap();
    for server in [&mut *second, &mut *third] {
        assert_eq!(on_store(server, "node rejoin").0, 0);
        server.launch().unwrap();
    }
    wait_for_leader(second);
    let user = login(second, "a").await;
    settles(&user, "S", 3, |on| on.len() == 3).await;
    first.kill().unwrap();
    assert_eq!(store(&user, "S.x", "4").await, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_is_rescued_does_not_turn_the_cluster_off() {
    let Site { mut cluster, user, .. } = three().await;
    let [first, second, third] = &mut cluster.servers[..] else { unreachable!() };
    let backup = third.dir().join("backup");
    third.stop().unwrap();
    copy(&third.store, &backup);
    third.launch().unwrap();
    for other in [&*first, &*second] {
        let others = || get(other, "/jsz")["meta_cluster"]["replicas"].clone();
        until(
            || others().to_string(),
            || others()[1]["name"] == "n3" && others()[1]["current"] == true,
        );
    }
    wait_for_leader(third);
    third.kill().unwrap();
    copy(&backup, &third.store);
    assert_eq!(on_store(third, "cluster rescue --lost n1,n2 --force").0, 0);
    third.launch().unwrap();
    finds(third, "server_removed", "n1", "");
    finds(first, "store_copied", "n3", "");
    third.kill().unwrap();
    assert_eq!(store(&user, "S.x", "2").await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_that_was_not_mounted_once_comes_back() {
    let Site { mut cluster, user, .. } = with_own().await;
    let [first, second, third] = &mut cluster.servers[..] else { unreachable!() };
    let mut other = third.dir().join("empty");
    for messages in [1, 2] {
        std::mem::swap(&mut third.store, &mut other);
        third.kill_and_restart().unwrap();
        holds(third, messages).await;
        wait_for_leader(third);
        settles(&user, "S", 1, |on| on == ["n1", "n2", "n3"]).await;
    }
    let peers = async || get(first, "/raftz")["$SYS"]["_meta_"]["peers"].clone();
    let id = get(third, "/raftz")["$SYS"]["_meta_"]["id"].as_str().unwrap().to_owned();
    eventually(peers, |all| all[&id]["voter"] == true && all.as_object().unwrap().len() == 2).await;
    wait_until_equal(&user, "S", 3).await;
    second.kill().unwrap();
    assert_eq!((store(&user, "S.x", "2").await, store(&user, "OWN.x", "2").await), (2, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn new_servers_that_met_the_last_of_an_old_cluster_found_their_own() {
    let Site { mut cluster, .. } = three().await;
    cluster.servers[..2].iter_mut().for_each(|s| s.kill().unwrap());
    finds(&cluster.servers[2], "no_quorum", "", "S");
    for (at, server) in cluster.servers.iter_mut().enumerate() {
        if at == 2 {
            server.kill().unwrap();
        }
        server.store = server.dir().join("new");
        let before = server.log().len();
        server.launch().unwrap();
        until(|| server.log(), || server.log()[before..].contains("JetStream: cluster "));
    }
    cluster.servers.iter().for_each(wait_for_leader);
    let user = login(&cluster.servers[0], "a").await;
    create(&user, "S", json!({ "num_replicas": 3 })).await;
    assert_eq!(store(&user, "S.x", "anew").await, 1);
}

/// Waits until a server gives this reason not to serve the stream `OWN`, and sees that it does not.
async fn holds_back(server: &Server, why: &str) {
    eventually(async || get(server, "/doctorz"), |report| report.to_string().contains(why)).await;
    let user = login(server, "a").await;
    for subject in ["OWN.x", "$JS.API.DIRECT.GET.OWN.OWN.x"] {
        let answer = user.request(subject, "".into()).await;
        assert_eq!(answer.unwrap_err().kind(), async_nats::RequestErrorKind::NoResponders);
    }
    let info = async || {
        crate::registry::ask(&user, "STREAM.INFO.OWN", json!({})).await.unwrap_or_default()
    };
    eventually(info, |answer| answer["error"].to_string().contains(why)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_server_left_serves_and_one_that_starts_alone_waits() {
    let Site { mut cluster, user, .. } = with_own().await;
    // Its timer must not start it either.
    let config =
        json!({ "durable_name": "P", "deliver_subject": "pushed", "idle_heartbeat": 100_000_000 });
    api(&user, "CONSUMER.CREATE.OWN.P", json!({ "stream_name": "OWN", "config": config })).await;
    cluster.servers[..2].iter_mut().for_each(|s| s.kill().unwrap());
    let [first, _, third] = &mut cluster.servers[..] else { unreachable!() };
    finds(third, "no_quorum", "", "S");
    assert_eq!(store(&login(third, "a").await, "OWN.x", "2").await, 2);
    third.stop().unwrap();
    let original = third.dir().join("clone");
    copy(&third.store, &original);
    // A snapshot of its volume would look no different.
    third.launch().unwrap();
    let user = login(third, "a").await;
    let mut pushed = user.subscribe("pushed").await.unwrap();
    holds_back(third, "out of date").await;
    user.publish("pushed", "nothing before".into()).await.unwrap();
    assert_eq!(next(&mut pushed).await.payload, "nothing before");
    first.launch().unwrap();
    while next(&mut pushed).await.subject.as_str() != "OWN.x" {}
    assert_eq!(store(&user, "OWN.x", "3").await, 3);
    // The clone of a machine.
    let mut args = third.args().to_vec();
    let listens = args.iter().position(|arg| arg == "--cluster").unwrap() + 1;
    args[listens] = format!("nats://127.0.0.1:{}", free_ports(1)[0]);
    let mut clone = Server::prepare(&[], Some(&format!("jetstream {{}}\n{ACCOUNTS}"))).unwrap();
    clone.set_args(&args);
    clone.store = original;
    clone.launch().unwrap();
    until(|| clone.log(), || clone.log().contains("Duplicate Server Name"));
    holds_back(&clone, "under its name").await;
}
