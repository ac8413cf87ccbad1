//! What a start says, refuses, and does without.

use crate::common::{DEADLINE, configured, connect, get, stream, sync, until};
use gust_tests::process::{Server, binary};
use serde_json::json;
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

/// Runs the binary to its end, which has to come.
pub fn run(args: &[&str]) -> Output {
    let mut command = Command::new(binary());
    command.args(args).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let end = Instant::now() + DEADLINE;
    while child.try_wait().unwrap().is_none() {
        if Instant::now() > end {
            child.kill().unwrap();
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    child.wait_with_output().unwrap()
}

/// What it said.
pub fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn what_will_hurt_later_is_told_at_start() {
    let server = Server::with(&["-js"], Some("authorization { user: a, password: b }\n")).unwrap();
    let log = server.log();
    let file = server.dir().join("server.conf");
    assert!(log.contains(&format!("Using configuration file: {} (sha256:", file.display())));
    assert!(log.contains("[WRN] JetStream stores in the temporary folder"), "{log}");
    assert!(log.contains("[WRN] Passwords or tokens are configured in plain text"), "{log}");
    let mode = server.dir().join("log").metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o137, 0, "{mode:o}");
    let hashed = "$2a$04$abcdefghijklmnopqrstuuKbAeMPzTPJ2bzNOhZ0bXCA4ba9Xjm3K";
    let server = configured(&format!("authorization {{ user: a, password: \"{hashed}\" }}\n"));
    assert!(!server.log().contains("plain text"));
}

#[test]
fn the_reason_of_a_failed_start_comes_before_its_end() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let config = format!("websocket {{ listen: \"{address}\", no_tls: true }}\n");
    let failed = Server::with(&[], Some(&config)).unwrap_err().to_string();
    let reason = failed.find("[FTL] Unable to listen for websocket connections");
    let end = failed.find("Server Exiting");
    assert!(reason.is_some() && reason < end, "{failed}");
}

/// Lays streams out as nats-server does; their content is not looked at.
fn foreign_store(store: &Path) {
    for (account, stream) in [("$G", "ORDERS"), ("SHOP", "CARTS"), ("SHOP", "BILLS")] {
        let dir = store.join("jetstream").join(account).join("streams").join(stream);
        std::fs::create_dir_all(dir.join("msgs")).unwrap();
        std::fs::write(dir.join("meta.inf"), "{}").unwrap();
        std::fs::write(dir.join("msgs/1.blk"), "x").unwrap();
    }
}

/// All files below a directory.
fn files(dir: &Path) -> Vec<std::path::PathBuf> {
    let mut found = Vec::new();
    for entry in dir.read_dir().unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { found.extend(files(&path)) } else { found.push(path) }
    }
    found.sort();
    found
}

#[tokio::test]
async fn a_store_of_nats_server_is_left_alone_and_named() {
    let store = tempfile::tempdir().unwrap();
    foreign_store(store.path());
    let before = files(store.path());
    let server = Server::with(&["-js", "-sd", store.path().to_str().unwrap()], None).unwrap();
    let client = connect(&server).await;
    sync(&client).await;
    let (status, body) = get(&server, "/healthz");
    assert_eq!(status, 503, "{body}");
    assert!(body.contains("3 streams of nats-server (accounts: $G, SHOP)"), "{body}");
    assert_eq!(get(&server, "/healthz?js-started-only=true").0, 503, "nothing was recovered");
    let log = server.log();
    for said in ["account $G: ORDERS", "account SHOP: BILLS, CARTS", "gust import --from"] {
        assert!(log.contains(said), "{said}: {log}");
    }
    drop(server);
    assert_eq!(files(store.path()), before);
}

/// A store begun beside them by a version that did not look is served, but not silently.
#[tokio::test]
async fn streams_of_nats_server_beside_our_own_are_named() {
    let mut server = Server::start().unwrap();
    stream(&connect(&server).await, "OWN", json!({ "subjects": ["own"] })).await;
    server.stop().unwrap();
    foreign_store(&server.store);
    server.launch().unwrap();
    sync(&connect(&server).await).await;
    assert_eq!(get(&server, "/healthz?js-enabled-only=true").0, 200);
    let (status, body) = get(&server, "/healthz");
    assert!(status == 503 && body.contains("3 streams of nats-server"), "{status} {body}");
    assert!(server.log().contains("JetStream recovered 1 streams"));
}

#[tokio::test]
async fn every_listener_is_at_both_addresses_of_localhost() {
    if TcpListener::bind("[::1]:0").is_err() {
        return;
    }
    let config = "websocket { listen: \"localhost:-1\", no_tls: true }\n";
    let server = Server::with(&["-a", "localhost"], Some(config)).unwrap();
    for url in [&server.url, &server.monitor, &server.websocket] {
        let port = url.rsplit(':').next().unwrap();
        for address in ["127.0.0.1", "[::1]"] {
            until(url, || async { TcpStream::connect(format!("{address}:{port}")).ok() }).await;
        }
    }
}

#[test]
fn a_wrong_flag_is_a_failure() {
    for args in [&["--max_payload", "2MB"][..], &["-p", "notaport"], &["-p", "70000"]] {
        let output = run(args);
        assert_eq!(output.status.code(), Some(1), "{args:?}");
        assert!(stderr(&output).starts_with("gust: "), "{}", stderr(&output));
    }
}
