//! The families of `/metrics` that have the names of prometheus-nats-exporter, so that its
//! dashboards work. All are gauges, as there.
//!
//! `?prefix=nats` renames them as its flag does. Of consumers there are the durable ones with what
//! the dashboards use; `?jsz=all` gives all of them, with more families and labels.

use super::{accountz, gatewayz, healthz, leafz, subsz, topology, varz};
use crate::jetstream::shell::Member;
use crate::jetstream::visit::look;
use crate::jetstream::{JetStream, cluster};
use crate::server::Server;
use gust_admin::exposition::{Exposition, Kind};
use gust_admin::query::Query;
use gust_jetstream::stream::is_public;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Streams, and consumers, that get series of their own. The rest is counted.
pub(super) const MAX_OBJECTS: usize = 20_000;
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

/// Names of labels or families, and where a row of a monitoring page has their values.
type Places<'a> = &'a [(&'a str, &'a str)];

const ACCSTATZ: Places<'_> = &[
    ("current_connections", "/conns"),
    ("total_connections", "/total_conns"),
    ("subscriptions", "/num_subscriptions"),
    ("leaf_nodes", "/leafnodes"),
    ("sent_messages", "/sent/msgs"),
    ("sent_bytes", "/sent/bytes"),
    ("received_messages", "/received/msgs"),
    ("received_bytes", "/received/bytes"),
    ("slow_consumers", "/slow_consumers"),
];
const TRAFFIC: Places<'_> = &[
    ("conn_in_msgs", "/in_msgs"),
    ("conn_out_msgs", "/out_msgs"),
    ("conn_in_bytes", "/in_bytes"),
    ("conn_out_bytes", "/out_bytes"),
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
    accounts_and_links(server, core, e);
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

/// `/accstatz`, `/leafz` and `/gatewayz`.
fn accounts_and_links(server: &Server, core: &str, e: &mut Exposition) {
    let mut page = |name: &str, rows: &Value, labels: Places<'_>, values: Places<'_>| {
        table(e, &format!("{core}_{name}"), &server.name, rows, labels, values);
    };
    let labels = [("account", "/acc"), ("account_id", "/acc"), ("account_name", "/name")];
    page("accstatz", &accountz::accstatz(server, false, &[])["account_statz"], &labels, ACCSTATZ);

    let leafz = leafz::leafz(server, "", false);
    let labels = [("account", "/account"), ("ip", "/ip"), ("port", "/port"), ("name", "/name")];
    let values = [TRAFFIC, &[("conn_subscriptions_total", "/subscriptions")]].concat();
    page("leafz", &leafz["leafs"], &labels, &values);
    page("leafz", &json!([leafz["leafnodes"]]), &[], &[("conn_nodes_total", "")]);

    let gatewayz = gatewayz::gatewayz(server, &gatewayz::Options::from_json(&Value::Null));
    let labels = [("gateway_name", "/own"), ("cid", "/cid"), ("remote_gateway_name", "/remote")];
    let more = [("conn_pending_bytes", "/pending_bytes"), ("conn_subscriptions", "/subscriptions")];
    for way in ["outbound_gateway", "inbound_gateway"] {
        let mut rows = Vec::new();
        for (remote, of) in gatewayz[format!("{way}s")].as_object().into_iter().flatten() {
            for one in of.as_array().map_or(std::slice::from_ref(of), Vec::as_slice) {
                let mut row = one["connection"].clone();
                (row["own"], row["remote"]) = (gatewayz["name"].clone(), json!(remote));
                rows.push(row);
            }
        }
        page(&format!("gatewayz_{way}"), &Value::Array(rows), &labels, &[TRAFFIC, &more].concat());
    }
}

/// A family for each of `values`, with a sample for each of `rows`.
fn table(
    e: &mut Exposition,
    prefix: &str,
    server: &str,
    rows: &Value,
    labels: Places<'_>,
    values: Places<'_>,
) {
    let Some(rows) = rows.as_array().filter(|rows| !rows.is_empty()) else { return };
    let text = |v: &Value| v.as_str().map_or_else(|| v.to_string(), str::to_owned);
    for (name, place) in values {
        let name = format!("{prefix}_{name}");
        e.family(&name, Kind::Gauge, "As on the monitoring page");
        for row in rows.iter().take(MAX_OBJECTS) {
            let Some(Value::Number(n)) = row.pointer(place) else { continue };
            let texts: Vec<_> = labels
                .iter()
                .filter_map(|(key, at)| Some((*key, text(row.pointer(at)?))))
                .collect();
            let mut all = vec![("server_id", server)];
            all.extend(texts.iter().map(|(key, text)| (*key, text.as_str())));
            e.sample(&name, &all, n);
        }
    }
}

struct Row {
    group: u64,
    account: String,
    name: String,
    leader: String,
    values: [i64; STREAM.len()],
    consumers: Vec<(String, [i64; CONSUMER.len()])>,
    is_mirror: bool,
    /// Lag and ns of silence of what it mirrors or sources, by name and API prefix.
    origins: BTreeMap<(String, String), [i64; 2]>,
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
    let mut origins = BTreeMap::<_, [i64; 2]>::new();
    for o in m.stream.origins_info(now) {
        // One stream can be a source several times, with different filters.
        let key = (o.name, o.external.map(|external| external.api).unwrap_or_default());
        let sum = origins.entry(key).or_insert([0, -1]);
        *sum = [sum[0].saturating_add_unsigned(o.lag), sum[1].max(o.active)];
    }
    Row {
        is_mirror: config.mirror.is_some(),
        origins,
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
    per_origin(&rows, prefix, me, e);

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

/// Of mirrors and sources only the leader knows the lag.
fn per_origin(rows: &[Row], prefix: &str, me: &str, e: &mut Exposition) {
    for [kind, name_key, api_key] in
        [["mirror", "mirror_name", "mirror_api"], ["source", "source_name", "source_api"]]
    {
        let mut all: Vec<Series<'_>> = Vec::new();
        for r in rows.iter().filter(|r| r.leader == me && r.is_mirror == (kind == "mirror")) {
            for ((name, api), values) in r.origins.iter().take(MAX_OBJECTS - all.len()) {
                let of = [("server_id", me), ("account", &r.account), ("stream_name", &r.name)];
                let own = [(name_key, name.as_str()), (api_key, api.as_str())];
                all.push(([&of[..], &own].concat(), values));
            }
        }
        families(e, &format!("{prefix}_stream_{kind}"), &["lag", "active_duration_ns"], &all);
    }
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
