//! `/doctorz`: what is wrong with this server and those that it hears; and the same as metrics.

use crate::jetstream::{fleet, watch};
use crate::server::Server;
use gust_admin::exposition::{Exposition, Kind};
use gust_cluster::doctor::{Fault, Report};
use serde_json::{Value, json};
use std::sync::atomic::Ordering::Relaxed;

/// The document.
pub fn doctorz(report: &Report) -> Value {
    let findings = report.findings.iter().map(|(finding, seen_by)| {
        let mut row = watch::document(finding);
        row["seen_by"] = json!(seen_by);
        row
    });
    json!({ "findings": Value::from_iter(findings), "servers": report.servers })
}

/// Adds what this server has found, and its part in the cluster.
pub(super) fn metrics(server: &Server, e: &mut Exposition) {
    let status = watch::status(server);
    e.family(
        "gust_findings",
        Kind::Gauge,
        "Faults that this server sees, as gust doctor names them",
    );
    for (kind, severity) in Fault::ALL.map(|kind| (kind.name(), kind.severity())) {
        let count = status.faults.get(&kind).unwrap_or(&0);
        e.sample("gust_findings", &[("kind", kind.as_str()), ("severity", severity)], count);
    }
    let Some(js) = server.jetstream.get() else { return };
    let Some(cluster) = &js.cluster else { return };
    let servers = js.assets.read(|r| r.active().count());
    for (name, help, value) in [
        ("gust_cluster_servers", "Servers of the cluster", servers as u64),
        (
            "gust_cluster_servers_heard",
            "Those that are heard here",
            fleet::present(&js).len() as u64,
        ),
        ("gust_cluster_level", "Level of the cluster", js.assets.level().into()),
        (
            "gust_meta_has_leader",
            "1 while the registry has a leader",
            (js.assets.leader() > 0).into(),
        ),
        ("gust_meta_is_leader", "1 while this server leads it", js.assets.leads().into()),
        ("gust_raft_replicas", "Replicas here of streams that have several", status.replicas),
        ("gust_raft_leaders", "Those of them that lead", status.leads),
    ] {
        e.single(name, Kind::Gauge, help, value);
    }
    let help = "New leaders that replicas here have seen";
    e.single(
        "gust_raft_leader_changes_total",
        Kind::Counter,
        help,
        cluster.elections.load(Relaxed),
    );
}
