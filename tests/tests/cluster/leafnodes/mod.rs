//! Hubs and leafs. `tests/foreign/leafnodes` has the same with nats-server on one side.

mod hostile;
mod links;
mod streams;

use crate::world::{free_ports, get, server, until};
use gust_tests::process::Server;
use serde_json::Value;

/// A hub with more of its `leafnodes` block and of its configuration, and its port for leafs.
fn hub(block: &str, config: &str) -> (Server, u16) {
    let port = free_ports(1)[0];
    (server(&[], &hub_config(port, block, config)), port)
}

fn hub_config(port: u16, block: &str, config: &str) -> String {
    format!("leafnodes {{ listen: \"127.0.0.1:{port}\"\n{block}\n}}\n{config}\n")
}

/// The block of a leaf with a remote for each port, which has `more`.
fn remotes(ports: &[u16], more: &str) -> String {
    let remote = |port| format!("{{ url: \"nats://l:l@127.0.0.1:{port}\"\n{more}\n}}");
    let all: Vec<_> = ports.iter().map(remote).collect();
    format!("leafnodes {{ reconnect: \"500ms\", remotes: [{}] }}\n", all.join(","))
}

/// Waits until a server has `n` leafnode connections.
fn leafs(server: &Server, n: usize) -> Value {
    let mut leafz = Value::Null;
    let has_them = || {
        leafz = get(server, "/leafz?subs=1");
        leafz["leafnodes"] == n
    };
    until(|| format!("{n} leafnodes"), has_them);
    leafz["leafs"].take()
}

fn logged(server: &Server, words: &str) {
    until(|| format!("the log says {words:?}"), || server.log().contains(words));
}

fn reload(server: &mut Server, config: &str) {
    let reloads = |server: &Server| server.log().matches("Reloaded server configuration").count();
    let before = reloads(server);
    server.write_config(config).unwrap();
    std::process::Command::new("kill").args(["-HUP", &server.pid().to_string()]).status().unwrap();
    until(|| "a reload".into(), || reloads(server) > before);
}
