//! The families of `/metrics` that have the names of prometheus-nats-exporter, so that its
//! dashboards work. All are gauges, as there.
//!
//! `?prefix=nats` renames them as its flag does. Of consumers there are the durable ones with what
//! the dashboards use; `?jsz=all` gives all of them, with more families and labels.

use super::{healthz, subsz, topology, varz};
use crate::jetstream::shell::Member;
use crate::jetstream::visit::look;
use crate::jetstream::{JetStream, cluster};
use crate::server::Server;
use gust_admin::exposition::{Exposition, Kind};
use gust_admin::query::Query;
use gust_jetstream::stream::is_public;
use serde_json::{Value, json};
use std::sync::Arc;

/// Streams, and consumers, that get series of their own. The rest is counted.
const MAX_OBJECTS: usize = 20_000;
const SERVER: [&str; 6] = [
    "total_streams",
    "total_consumers",
    "total_messages",
    "total_message_bytes",
    "max_memory",
    "max_storage",
];
const ACCOUNT: [&str; 4] = ["memory_used", "storage_used", "max_memory", "max_storage"];
const STREAM: [&str; 8] = [
    "total_messages",
    "total_bytes",
    "consumer_count",
    "first_seq",
    "last_seq",
    "subject_count",
    "limit_messages",
    "limit_bytes",
];
/// The first three are always there.
const CONSUMER: [&str; 8] = [
    "num_pending",
    "num_ack_pending",
    "delivered_consumer_seq",
    "delivered_stream_seq",
    "num_redelivered",
    "num_waiting",
    "ack_floor_stream_seq",
    "ack_floor_consumer_seq",
];

/// Labels, and a value for each family.
type Series<'a> = (Vec<(&'a str, &'a str)>, &'a [i64]);

/// Adds the families. The error says what is wrong with the query.
pub async fn write(server: &Arc<Server>, query: &Query, e: &mut Exposition) -> Result<(), String> {
    let (core, of_jetstream) = match query.get("prefix") {
        "" => ("gnatsd", "jetstream"),
        "nats" => ("nats", "nats"),
        _ => return Err("prefix is nats, or left out".to_owned()),
    };
    let health = healthz::healthz(server, &healthz::Options::default()).await;
    let clients = server.clients.all();
    let pending: usize = clients.iter().map(|c| c.out.stats().pending).sum();
    let documents = [
        ("varz", varz::varz(server).await),
        (
            "connz",
            json!({ "num_connections": clients.len(), "total": clients.len(), "pending_bytes": pending }),
        ),
        ("subsz", subsz::subsz(server, &subsz::Options::default())?),
        ("routez", topology::routez(server, topology::Subs::from_json(&Value::Null))),
        ("healthz", json!({ "status": u8::from(health.code != 200) })),
    ];
    for (page, document) in documents {
        numbers(e, &format!("{core}_{page}"), &document, &server.name);
    }
    if let Some(js) = server.jetstream.get() {
        jetstream(server, &js, of_jetstream, query.get("jsz") == "all", e).await;
    }
    Ok(())
}

/// Every number of a document, named by its path.
fn numbers(e: &mut Exposition, name: &str, value: &Value, server: &str) {
    match value {
        Value::Number(n) => {
            e.family(name, Kind::Gauge, "As on the monitoring page").sample(
                name,
                &[("server_id", server)],
                n,
            );
        }
        Value::Object(members) => {
            for (key, value) in members {
                let key = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
                numbers(e, &format!("{name}_{key}"), value, server);
            }
        }
        _ => {}
    }
}

struct Row {
    group: u64,
    account: String,
    name: String,
    leader: String,
    values: [i64; STREAM.len()],
    consumers: Vec<(String, [i64; CONSUMER.len()])>,
}

fn row(m: &Member, all: bool) -> Row {
    let (s, config, now) = (m.stream.state(), m.stream.config(), crate::clock::now());
    let public = || m.stream.consumers().filter(|c| is_public(c));
    let consumers = public().filter(|c| all || c.config().is_durable()).map(|c| {
        let i = c.info(now, &*m.account);
        let values = [
            i.num_pending,
            i.num_ack_pending,
            i.delivered.consumer,
            i.delivered.stream,
            i.num_redelivered,
            i.num_waiting,
            i.ack_floor.stream,
            i.ack_floor.consumer,
        ];
        (c.name().to_owned(), values.map(|n| n as i64))
    });
    let [msgs, bytes, first, last, subjects] =
        [s.msgs, s.bytes, s.first_seq, s.last_seq, s.subjects].map(|n| n as i64);
    Row {
        group: m.group_id(),
        account: m.account.name.clone(),
        name: config.name.clone(),
        leader: String::new(),
        values: [
            msgs,
            bytes,
            public().count() as i64,
            first,
            last,
            subjects,
            config.max_msgs,
            config.max_bytes,
        ],
        consumers: consumers.collect(),
    }
}

async fn jetstream(server: &Server, js: &JetStream, prefix: &str, all: bool, e: &mut Exposition) {
    let name_of = |replica| {
        if js.cluster.is_some() {
            cluster::peer(server, js, replica, 0).name
        } else {
            server.name.clone()
        }
    };
    let groups: Vec<u64> = js.assets.all().iter().map(|a| a.group).collect();
    let mut rows =
        look(server, &groups, |s| s.consumers().count() as u64, move |m| row(m, all)).await;
    for r in &mut rows {
        r.leader = name_of(
            js.assets.get(r.group).map_or(0, |a| js.assets.home_of(a.group, &a.members, &[])),
        );
    }
    let (me, cluster, leader) =
        (server.name.as_str(), server.cluster_name(), name_of(js.assets.leader()));
    let is_me = |name: &str| if name == me { "true" } else { "false" };
    let of_server = [
        ("server_id", me),
        ("server_name", me),
        ("cluster", &cluster),
        ("domain", &js.stores.domain),
        ("meta_leader", &leader),
        ("is_meta_leader", is_me(&leader)),
    ];
    let sum = |i: usize| rows.iter().map(|r| r.values[i]).sum();
    let totals = [
        rows.len() as i64,
        sum(2),
        sum(0),
        sum(1),
        js.limits.max_memory(),
        js.limits.max_storage(),
    ];
    families(e, &format!("{prefix}_server"), &SERVER, &[(of_server.to_vec(), &totals)]);

    per_account(server, prefix, &of_server, e);

    let (mut streams, mut consumers): (Vec<Series<'_>>, Vec<Series<'_>>) = Default::default();
    for r in rows.iter().take(MAX_OBJECTS) {
        let mut labels = of_server[..if all { of_server.len() } else { 2 }].to_vec();
        labels.extend([("account", r.account.as_str()), ("stream_name", &r.name)]);
        labels.extend(all.then_some(("stream_leader", r.leader.as_str())));
        for (name, values) in r.consumers.iter().take(MAX_OBJECTS - consumers.len()) {
            let own = [("consumer_name", name.as_str()), ("is_consumer_leader", is_me(&r.leader))];
            consumers.push(([&labels[..], &own].concat(), values));
        }
        labels.push(("is_stream_leader", is_me(&r.leader)));
        streams.push((labels, &r.values));
    }
    families(e, &format!("{prefix}_stream"), &STREAM, &streams);
    families(
        e,
        &format!("{prefix}_consumer"),
        &CONSUMER[..if all { CONSUMER.len() } else { 3 }],
        &consumers,
    );
    let left_out =
        rows.iter().map(|r| 1 + r.consumers.len()).sum::<usize>() - streams.len() - consumers.len();
    e.single(
        "gust_metrics_left_out",
        Kind::Gauge,
        "Streams and consumers without series of their own",
        left_out,
    );
}

fn per_account(server: &Server, prefix: &str, of_server: &[(&str, &str)], e: &mut Exposition) {
    let used = |a: Arc<crate::account::AccountState>| {
        let (used, limits) = (&a.jetstream.used, a.jetstream.limits()?);
        Some((
            a.name.clone(),
            [used.total(true), used.total(false), limits.max_memory, limits.max_store],
        ))
    };
    let accounts: Vec<_> = server.accounts.all().into_iter().filter_map(used).collect();
    let accounts: Vec<Series<'_>> = accounts
        .iter()
        .map(|(name, values)| ([of_server, &[("account", name)]].concat(), &values[..]))
        .collect();
    families(e, &format!("{prefix}_account"), &ACCOUNT, &accounts);
}

fn families(e: &mut Exposition, prefix: &str, names: &[&str], all: &[Series<'_>]) {
    for (i, name) in names.iter().enumerate() {
        let name = format!("{prefix}_{name}");
        e.family(&name, Kind::Gauge, "As in /jsz");
        for (labels, values) in all {
            e.sample(&name, labels, values[i]);
        }
    }
}
