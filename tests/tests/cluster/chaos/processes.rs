//! Servers are killed, frozen, restarted and upgraded.

use super::network::isolated;
use super::rig::{Rig, STREAM, eventually};
use anyhow::ensure;
use async_nats::RequestErrorKind;
use gust_tests::process::{Server, binary};
use serde_json::json;

#[test]
fn two_of_five_fail_and_then_all_at_once() {
    isolated(async |mut network| {
        let mut rig = Rig::new(5, network.as_mut()).start().await;
        let frozen = rig.leader().await;
        let (killed, other) = ((frozen + 1) % 5, (frozen + 2) % 5);
        rig.signal(frozen, "STOP");
        rig.servers[killed].kill().unwrap();
        rig.load.goes_on().await;
        rig.doctor_finds(other, &["server_down"], Some(killed)).await;
        rig.doctor_finds(other, &["server_silent", "server_down"], Some(frozen)).await;
        // It wakes up as a leader, with publishes in its sockets.
        rig.signal(frozen, "CONT");
        rig.servers[killed].launch().unwrap();
        rig.recovers().await;
        rig.servers.iter_mut().for_each(|server| server.kill().unwrap());
        rig.servers.iter_mut().for_each(|server| server.launch().unwrap());
        rig.verify().await;
    });
}

#[test]
fn one_of_three_serves_reads_and_refuses_writes_until_another_returns() {
    isolated(async |mut network| {
        let mut rig = Rig::new(3, network.as_mut()).start().await;
        let left = rig.leader().await;
        let gone = [(left + 1) % 3, (left + 2) % 3];
        gone.iter().for_each(|at| rig.servers[*at].kill().unwrap());
        rig.doctor_finds(left, &["no_quorum"], None).await;
        let client = &rig.clients[left];
        eventually(async || {
            // A publish that no leader could store, so that it is not among the messages later.
            let mut headers = async_nats::HeaderMap::new();
            headers.insert("Nats-Expected-Stream", "OTHER");
            let sent = client.request_with_headers("orders.x", headers, "".into()).await;
            ensure!(sent.is_err_and(|e| e.kind() == RequestErrorKind::NoResponders), "no 503");
            let made = rig.api(left, "STREAM.CREATE.T", &json!({ "name": "T" })).await;
            let why = made.expect_err("a stream is made without a quorum").to_string();
            ensure!(why.contains("10008"), "{why}");
            let get = format!("$JS.API.DIRECT.GET.{STREAM}");
            let first = client.request(get, r#"{"seq":1}"#.into()).await?;
            ensure!(first.payload.ends_with(b"1-0 "), "{first:?}");
            Ok(())
        })
        .await;
        rig.servers[gone[0]].launch().unwrap();
        rig.load.goes_on().await;
        rig.servers[gone[1]].launch().unwrap();
        rig.verify().await;
    });
}

/// Restarts one server after the other with a `change`, as Kubernetes does.
async fn roll(rig: &mut Rig, change: impl Fn(&mut Server)) {
    for at in 0..rig.servers.len() {
        rig.servers[at].stop().unwrap();
        change(&mut rig.servers[at]);
        rig.servers[at].launch().unwrap();
        rig.recovers().await;
    }
}

#[test]
fn a_rolling_upgrade_from_the_level_before_loses_nothing() {
    isolated(async |mut network| {
        const OLDER: &str = "GUST_LEVEL=1";
        let mut rig = Rig::new(3, network.as_mut());
        rig.servers.iter_mut().for_each(|s| s.before.extend(["env", OLDER].map(str::to_owned)));
        let mut rig = rig.start().await;
        roll(&mut rig, |server| server.before.retain(|word| word != OLDER)).await;
        rig.verify().await;
    });
}

#[test]
#[ignore = "needs an older build: tests/upgrade.sh"]
fn an_older_build_is_upgraded_and_comes_back() {
    isolated(async |mut network| {
        let older = std::env::var_os("GUST_OLDER_BINARY").expect("see tests/upgrade.sh");
        let mut rig = Rig::new(3, network.as_mut());
        rig.servers.iter_mut().for_each(|server| server.binary = older.clone().into());
        let mut rig = rig.start().await;
        for build in [binary(), older.as_ref(), binary()] {
            roll(&mut rig, |server| server.binary = build.to_owned()).await;
        }
        rig.verify().await;
    });
}
