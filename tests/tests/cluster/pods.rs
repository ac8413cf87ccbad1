//! A cluster as Kubernetes starts it: all pods at once, each with the same configuration,
//! which names all of them, while the names of some do not resolve yet.

use crate::world::{Cluster, answered, free_ports, get, responder, until, wait_for};
use gust_tests::process::Server;
use std::path::Path;
use std::process::Command;

/// JSON with what JSON has not: variables, sizes and included files. The routes are all
/// pods, this one included.
const CONFIG: &str = r#"{
  "cluster": {
    "name": "nats",
    "no_advertise": true,
    "port": $ROUTE_PORT,
    "routes": [
      "nats://nats-0.nats-headless:PORT0",
      "nats://nats-1.nats-headless:PORT1",
      "nats://nats-2.nats-headless:PORT2"
    ]
  },
  "http_port": 8222,
  "lame_duck_duration": "30s",
  "lame_duck_grace_period": "10s",
  "max_payload": 2Mi,
  "pid_file": $PID_FILE,
  "port": 4222,
  include ../DIR/more.conf;
  "server_name": $SERVER_NAME
}
"#;

/// What makes a command see `hosts` as the file of known names.
fn names_from(hosts: &Path) -> Vec<String> {
    let script = "mount --bind \"$0\" /etc/hosts && exec \"$@\"";
    let words = ["unshare", "--map-root-user", "--mount", "sh", "-c", script];
    words.iter().map(ToString::to_string).chain([hosts.display().to_string()]).collect()
}

fn is_allowed(before: &[String]) -> bool {
    let tried = Command::new(&before[0]).args(&before[1..]).arg("true").status();
    tried.is_ok_and(|status| status.success())
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_find_each_other_once_their_names_are_known() {
    let dir = tempfile::tempdir().unwrap();
    let hosts = dir.path().join("hosts");
    let know = |pods: usize| {
        let names = (0..pods).map(|n| format!("127.0.0.1 nats-{n}.nats-headless\n"));
        std::fs::write(&hosts, format!("127.0.0.1 localhost\n{}", names.collect::<String>()))
            .unwrap();
    };
    know(0);
    let before = names_from(&hosts);
    if !is_allowed(&before) {
        gust_tests::skip("mounts of its own");
        return;
    }
    std::fs::write(dir.path().join("more.conf"), "max_connections: 1Ki\n").unwrap();
    let ports = free_ports(3);
    let name = dir.path().file_name().unwrap().to_str().unwrap();
    let mut config = CONFIG.replace("DIR", name);
    for (n, port) in ports.iter().enumerate() {
        config = config.replace(&format!("PORT{n}"), &port.to_string());
    }
    let start = |n: usize| {
        let pid_file = dir.path().join(format!("{n}.pid"));
        let mut before = before.clone();
        before.extend([
            "env".to_owned(),
            format!("ROUTE_PORT={}", ports[n]),
            format!("SERVER_NAME=nats-{n}"),
            format!("PID_FILE={}", pid_file.display()),
        ]);
        let server = Server::behind(&before, &[], &config).unwrap();
        assert_eq!(std::fs::read_to_string(pid_file).unwrap().trim(), server.pid().to_string());
        server
    };
    let cluster = Cluster { servers: (0..3).map(start).collect() };
    for server in &cluster.servers {
        assert_eq!(server.get("/healthz").unwrap().0, 200, "it serves clients alone as well");
        until(|| server.log(), || server.log().contains("looking up nats-2.nats-headless"));
        let varz = get(server, "/varz");
        assert_eq!(
            (&varz["max_payload"], &varz["max_connections"]),
            (&2_097_152.into(), &1024.into())
        );
    }
    // All reach the first, and by it each other.
    know(1);
    cluster.wait(3);
    know(3);
    responder(&cluster.client(0).await, "svc", "", "yes").await;
    let client = cluster.client(2).await;
    answered(&client, "svc").await;
    assert!(client.server_info().connect_urls.is_empty(), "no_advertise");
    for server in &cluster.servers {
        wait_for(server, 2);
        assert!(!server.log().contains("[ERR]"), "{}", server.log());
    }
}
