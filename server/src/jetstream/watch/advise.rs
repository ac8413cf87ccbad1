//! Advisories about servers and the registry (contract/cluster.md §4.7), and about findings. They
//! go to the system account.

use crate::clock::{self, rfc3339};
use crate::jetstream::cluster::peer;
use crate::jetstream::{JetStream, groups};
use crate::server::Server;
use crate::shard::mailbox::Mail;
use crate::system::event;
use gust_cluster::doctor::{Fault, Finding};
use gust_jetstream::api::advisory::ADVISORY;
use serde_json::{Value, json};

/// Most findings that are published after one look: a lost server concerns every stream.
const AT_ONCE: usize = 100;

/// A finding as programs get it.
pub fn document(f: &Finding) -> Value {
    json!({
        "kind": f.kind, "severity": f.kind.severity(), "server": f.server, "account": f.account,
        "stream": f.stream, "since": rfc3339(f.since), "what": f.what, "remedy": f.remedy,
    })
}

pub(super) fn findings(server: &Server, begun: Vec<Finding>, ended: Vec<Finding>) {
    if begun.iter().any(|finding| finding.kind == Fault::DiskFull) {
        of_server(server, "OUT_OF_STORAGE", "server_out_of_space");
    }
    for (all, state) in [(begun, "BEGAN"), (ended, "ENDED")] {
        for finding in all.iter().take(AT_ONCE) {
            let mut body = document(finding);
            body["seen_by"] = json!([server.name]);
            let subject = format!("$GUST.FINDING.{state}.{}", finding.kind.name());
            publish(server, subject, "io.gust.v1.finding", body);
        }
    }
}

pub(super) fn of_server(server: &Server, event: &str, kind: &str) {
    let body = json!({ "server": server.name, "server_id": server.id });
    let kind = format!("io.nats.jetstream.advisory.v1.{kind}");
    publish(server, format!("{ADVISORY}.SERVER.{event}"), &kind, body);
}

/// This server leads the registry now.
pub(super) fn elected(server: &Server, js: &JetStream) {
    // Scripts and test harnesses wait for these words of nats-server.
    tracing::info!("Self is new JetStream cluster metadata leader");
    let leader = peer(server, js, js.assets.replica(), 0).peer;
    let body = json!({ "leader": leader, "replicas": groups::of_registry(server, js) });
    let kind = "io.nats.jetstream.advisory.v1.domain_leader_elected";
    publish(server, format!("{ADVISORY}.DOMAIN.LEADER_ELECTED"), kind, body);
}

fn publish(server: &Server, subject: String, kind: &str, mut body: Value) {
    if !event::heard(server, &subject) {
        return;
    }
    body["type"] = kind.into();
    body["id"] = server.nuid().into();
    body["timestamp"] = rfc3339(clock::now()).into();
    body["cluster"] = server.cluster_name().into();
    let domain = &server.options.load().jetstream.domain;
    if !domain.is_empty() {
        body["domain"] = domain.as_str().into();
    }
    server.shard(0).send_one(Mail::Call(Box::new(move |s| event::publish(s, &subject, || body))));
}
