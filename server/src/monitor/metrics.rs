//! `/metrics`: the server's numbers for Prometheus, without an exporter.

use crate::jetstream::visit::look;
use crate::server::Server;
use gust_admin::Reply;
use gust_admin::exposition::{CONTENT_TYPE, Exposition, Kind};
use gust_jetstream::stream::is_public;
use gust_jetstream::tally::BOUNDS;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Streams shown one by one; beyond it only totals, to bound the document.
const MAX_STREAMS: usize = 5_000;

struct StreamRow {
    account: String,
    stream: String,
    messages: u64,
    bytes: u64,
    last_seq: u64,
    max_messages: i64,
    max_bytes: i64,
    consumers: Vec<(String, [u64; 4])>,
}

/// The document.
pub async fn metrics(server: &Arc<Server>, query: &gust_admin::query::Query) -> Reply {
    let mut e = Exposition::new();
    process(server, &mut e);
    if let Err(why) = super::exporter::write(server, query, &mut e).await {
        return Reply::text(400, why);
    }
    connections(server, &mut e);
    super::doctorz::metrics(server, &mut e);
    super::gatewayz::metrics(server, &mut e);
    super::leafz::metrics(server, &mut e);
    jetstream(server, &mut e).await;
    let mut reply = Reply::text(200, e.finish());
    reply.content_type = CONTENT_TYPE;
    reply
}

fn process(server: &Server, e: &mut Exposition) {
    let usage = super::usage::now();
    let info = [("version", env!("CARGO_PKG_VERSION")), ("server_name", server.name.as_str())];
    e.family("gust_info", Kind::Gauge, "The server; always 1").sample("gust_info", &info, 1);
    let start = server.start as f64 / 1e9;
    e.single("gust_start_time_seconds", Kind::Gauge, "Start, seconds since the epoch", start)
        .single("gust_memory_bytes", Kind::Gauge, "Resident memory", usage.rss)
        .single("gust_cpu_seconds_total", Kind::Counter, "CPU time used", usage.cpu_seconds);
    let name = "gust_certificate_expiry_time_seconds";
    e.family(name, Kind::Gauge, "End of a listener's certificate, seconds since the epoch");
    for (listener, at) in server.tls.expiries() {
        e.sample(name, &[("listener", listener)], at / 1_000_000_000);
    }
}

fn connections(server: &Server, e: &mut Exposition) {
    let s = &server.stats;
    let max = server.options.load().limits.max_connections;
    e.single("gust_max_connections", Kind::Gauge, "Client connections allowed", max);
    e.single("gust_connections", Kind::Gauge, "Client connections", server.clients.len());
    let subs = s.subscriptions.load(Relaxed).max(0);
    e.single("gust_subscriptions", Kind::Gauge, "Subscriptions, internal ones included", subs);
    for (name, help, value) in [
        ("gust_connections_total", "Client connections ever accepted", &s.total_connections),
        ("gust_in_msgs_total", "Messages received from clients", &s.in_msgs),
        ("gust_in_bytes_total", "Bytes received from clients", &s.in_bytes),
        ("gust_out_msgs_total", "Messages queued to clients", &s.out_msgs),
        ("gust_out_bytes_total", "Bytes queued to clients", &s.out_bytes),
        ("gust_slow_consumers_total", "Connections closed as slow consumers", &s.slow_consumers),
        ("gust_stale_connections_total", "Connections closed as stale", &s.stale_connections),
        ("gust_stalled_clients_total", "Times a publisher was slowed down", &s.stalled_clients),
    ] {
        e.single(name, Kind::Counter, help, value.load(Relaxed));
    }
}

async fn jetstream(server: &Arc<Server>, e: &mut Exposition) {
    let Some(js) = server.jetstream.get() else { return };
    let lane = &js.lane.state;
    let limits = &js.limits;
    for (name, help, value) in [
        ("gust_jetstream_memory_bytes", "Bytes in memory streams", limits.memory.load(Relaxed)),
        ("gust_jetstream_storage_bytes", "Bytes in file streams", limits.storage.load(Relaxed)),
        ("gust_jetstream_max_memory_bytes", "Limit of memory streams", limits.max_memory()),
        ("gust_jetstream_max_storage_bytes", "Limit of file streams", limits.max_storage()),
        ("gust_disk_free_bytes", "Free bytes on the store's disk", limits.free() as i64),
        ("gust_disk_short", "1 while publishes are refused for lack of disk space", {
            i64::from(limits.is_low() || lane.is_full())
        }),
        ("gust_wal_waiting_bytes", "Memory that waits for the log", server.backlog.used() as i64),
        ("gust_disk_size_bytes", "Size of the store's disk", limits.disk_total as i64),
        ("gust_wal_live_bytes", "Log a restart would read", lane.live_bytes.load(Relaxed) as i64),
        ("gust_wal_fenced", "1 after a failed sync", i64::from(lane.is_fenced())),
        ("gust_streams_damaged", "Streams not recovered", js.assets.all_unserved().len() as i64),
    ] {
        e.single(name, Kind::Gauge, help, value);
    }
    e.single("gust_wal_syncs_total", Kind::Counter, "Syncs of the log", lane.syncs.load(Relaxed))
        .single(
            "gust_wal_sync_seconds_total",
            Kind::Counter,
            "Time spent in syncs",
            lane.sync_ns.load(Relaxed) as f64 / 1e9,
        )
        .single("gust_wal_records_total", Kind::Counter, "Log records", lane.records.load(Relaxed))
        .single(
            "gust_publishes_refused_total",
            Kind::Counter,
            "Publishes refused because too much waits for the log",
            server.backlog.refused(),
        );
    api(server, e);
    let tally = *js.tally.lock();
    for (name, help, h) in [
        ("gust_js_publish_seconds", "From taking a message in to its PubAck", &tally.publishes),
        ("gust_js_ack_seconds", "From a delivery to its acknowledgement", &tally.acks),
    ] {
        let bounds = BOUNDS.iter().map(|ns| *ns as f64 / 1e9);
        e.histogram(name, help, bounds, &h.buckets, h.sum as f64 / 1e9);
    }
    let help = "Deliveries besides the first of a message";
    e.single("gust_js_redeliveries_total", Kind::Counter, help, tally.redeliveries);
    let rows = rows(server, &js).await;
    e.single("gust_streams", Kind::Gauge, "Streams", js.assets.all().len());
    per_stream(e, &rows);
}

fn api(server: &Server, e: &mut Exposition) {
    let (mut total, mut errors) = (0, 0);
    for a in server.accounts.all() {
        total += a.jetstream.api_total.load(Relaxed);
        errors += a.jetstream.api_errors.load(Relaxed);
    }
    let help = "JetStream API requests";
    e.single("gust_jetstream_api_requests_total", Kind::Counter, help, total);
    let help = "JetStream API requests answered with an error";
    e.single("gust_jetstream_api_errors_total", Kind::Counter, help, errors);
}

fn per_stream(e: &mut Exposition, rows: &[StreamRow]) {
    type Value = fn(&StreamRow) -> u64;
    let families: [(&str, &str, Value); 3] = [
        ("gust_stream_messages", "Messages in the stream", |r| r.messages),
        ("gust_stream_bytes", "Bytes in the stream", |r| r.bytes),
        ("gust_stream_last_seq", "Last sequence of the stream", |r| r.last_seq),
    ];
    for (name, help, value) in families {
        e.family(name, Kind::Gauge, help);
        for r in rows {
            e.sample(name, &[("account", &r.account), ("stream", &r.stream)], value(r));
        }
    }
    type Limit = fn(&StreamRow) -> i64;
    let limits: [(&str, &str, Limit); 2] = [
        ("gust_stream_limit_messages", "Most messages of the stream", |r| r.max_messages),
        ("gust_stream_limit_bytes", "Most bytes of the stream", |r| r.max_bytes),
    ];
    for (name, help, limit) in limits {
        e.family(name, Kind::Gauge, help);
        // A stream without the limit has no sample.
        for r in rows.iter().filter(|r| limit(r) > 0) {
            e.sample(name, &[("account", &r.account), ("stream", &r.stream)], limit(r));
        }
    }
    let families = [
        ("gust_consumer_pending", "Messages not delivered yet"),
        ("gust_consumer_ack_pending", "Messages delivered and not acknowledged"),
        ("gust_consumer_redelivered", "Messages delivered more than once"),
        ("gust_consumer_ack_floor", "Sequence of the stream up to which all is acknowledged"),
    ];
    for (i, (name, help)) in families.into_iter().enumerate() {
        e.family(name, Kind::Gauge, help);
        for r in rows {
            for (consumer, values) in &r.consumers {
                let labels = [
                    ("account", r.account.as_str()),
                    ("stream", r.stream.as_str()),
                    ("consumer", consumer.as_str()),
                ];
                e.sample(name, &labels, values[i]);
            }
        }
    }
}

async fn rows(server: &Arc<Server>, js: &crate::jetstream::JetStream) -> Vec<StreamRow> {
    let groups: Vec<u64> = js.assets.all().iter().take(MAX_STREAMS).map(|a| a.group).collect();
    let mut out = look(server, &groups, |s| s.consumers().count() as u64, row).await;
    out.sort_by(|a, b| (&a.account, &a.stream).cmp(&(&b.account, &b.stream)));
    let mut room = super::exporter::MAX_OBJECTS;
    for row in &mut out {
        row.consumers.truncate(room);
        room -= row.consumers.len();
    }
    out
}

fn row(a: &crate::jetstream::shell::Member) -> StreamRow {
    let state = a.stream.state();
    let now = crate::clock::now();
    StreamRow {
        account: a.account.name.clone(),
        stream: a.stream.name().to_owned(),
        messages: state.msgs,
        bytes: state.bytes,
        last_seq: state.last_seq,
        max_messages: a.stream.config().max_msgs,
        max_bytes: a.stream.config().max_bytes,
        consumers: a
            .stream
            .consumers()
            // Each watcher of a bucket would leave series of its own.
            .filter(|c| is_public(c) && c.config().is_durable())
            .map(|c| {
                let i = c.info(now, &*a.account);
                let n = [i.num_pending, i.num_ack_pending, i.num_redelivered, i.ack_floor.stream];
                (c.name().to_owned(), n)
            })
            .collect(),
    }
}
