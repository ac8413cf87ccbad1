//! The server in numbers and words.

use crate::clock::{self, rfc3339};
use crate::managed::Progress;
use crate::monitor::usage;
use crate::reachable;
use crate::server::{COMPATIBLE, Server};
use gust_account::{AuthDecision, ConnectionKind, Login};
use gust_admin::control::Sample;
use serde_json::{Value, json};
use std::sync::atomic::Ordering::Relaxed;

/// What the server is.
pub fn describe(server: &Server) -> Value {
    let o = server.options.load();
    let listening = server.listening();
    let monitoring = listening.monitor.map(|at| format!("http://{at}"));
    let js = server.jetstream.get();
    let why_off = match () {
        () if js.is_some() => Value::Null,
        () if o.jetstream.enabled => "it did not start; the log says why".into(),
        () => "it is not turned on: start with -js, or write jetstream: enabled".into(),
    };
    let jetstream = match &js {
        Some(js) => json!({
            "enabled": true,
            "why_off": null,
            "store_dir": js.store_dir,
            "domain": js.stores.domain,
            "max_memory": js.limits.max_memory(),
            "max_storage": js.limits.max_storage(),
        }),
        None => json!({ "enabled": false, "why_off": why_off }),
    };
    let callout = o.authorization.auth_callout.as_ref().map(|_| "an auth callout");
    let anonymous =
        matches!(server.rules.load().authenticate(&Login::default()), AuthDecision::Accept(_));
    json!({
        "version": env!("CARGO_PKG_VERSION"),
        "compatible": COMPATIBLE,
        "server_name": server.name,
        "server_id": server.id,
        "cluster": server.cluster_name(),
        "started_at": rfc3339(server.start),
        "cores": usage::cores(),
        "client_urls": urls(server, false),
        "websocket_urls": urls(server, true),
        "mqtt_port": server.listening().mqtt.map(|at| at.port()),
        "gateways": crate::monitor::gatewayz::servers(server),
        "monitoring_url": monitoring,
        "auth_required": server.rules.load().auth_required(ConnectionKind::Standard),
        "tls_required": server.tls.clients().is_some() && !o.allow_non_tls,
        "anonymous": anonymous,
        "logins_decided_by": o.is_operator_mode().then_some("an operator").or(callout),
        "system_account": server.system_account().name,
        "websocket_tls": server.tls.websocket().is_some(),
        "jetstream": jetstream,
    })
}

/// Where clients connect to, as URLs.
pub fn urls(server: &Server, websocket: bool) -> Vec<String> {
    let scheme = match (websocket, server.tls.clients(), server.tls.websocket()) {
        (false, None, _) => "nats",
        (false, Some(_), _) => "tls",
        (true, _, None) => "ws",
        (true, _, Some(_)) => "wss",
    };
    server.client_urls(websocket).iter().map(|at| format!("{scheme}://{at}")).collect()
}

/// The counters of the moment.
pub fn sample(server: &Server) -> Sample {
    let (s, usage) = (&server.stats, usage::now());
    let of_jetstream = server.jetstream.get().map(|js| {
        let (limits, lane, tally) = (&js.limits, &js.lane.state, *js.tally.lock());
        let [publishes, acks] =
            [tally.publishes, tally.acks].map(|h| (h.buckets.iter().sum(), h.sum));
        let in_files = limits.storage.load(Relaxed).max(0);
        Sample {
            storage: (limits.memory.load(Relaxed).max(0) + in_files) as u64,
            storage_pct: (in_files as f32 * 100.0 / limits.max_storage() as f32).max(0.0),
            disk_free: limits.free(),
            boots: js.identity.lock().boots,
            elections: js.cluster.as_ref().map_or(0, |cluster| cluster.elections.load(Relaxed)),
            redeliveries: tally.redeliveries,
            timings: [publishes, acks, (lane.syncs.load(Relaxed), lane.sync_ns.load(Relaxed))],
            ..Sample::default()
        }
    });
    let accounts = server.accounts.all();
    Sample {
        at: clock::now(),
        cpu_seconds: usage.cpu_seconds,
        memory: usage.rss,
        connections: server.clients.len() as u64,
        subscriptions: s.subscriptions.load(Relaxed).max(0) as u64,
        in_msgs: s.in_msgs.load(Relaxed),
        out_msgs: s.out_msgs.load(Relaxed),
        in_bytes: s.in_bytes.load(Relaxed),
        out_bytes: s.out_bytes.load(Relaxed),
        slow_consumers: s.slow_consumers.load(Relaxed),
        total_connections: s.total_connections.load(Relaxed),
        max_connections: server.options.load().limits.max_connections.max(0) as u64,
        api_total: accounts.iter().map(|a| a.jetstream.api_total.load(Relaxed)).sum(),
        api_errors: accounts.iter().map(|a| a.jetstream.api_errors.load(Relaxed)).sum(),
        ..of_jetstream.unwrap_or_default()
    }
}

/// The servers of the cluster, this one first; also those that are recorded and not connected.
pub fn nodes(server: &Server, progress: &Progress) -> Vec<Value> {
    let js = server.jetstream.get();
    let name_of = |replica| {
        let js = js.as_ref()?;
        js.cluster.as_ref()?.server(server, js, replica).map(|(name, _)| name)
    };
    let leader = js.as_ref().and_then(|js| name_of(js.assets.leader()));
    let recorded = js.as_ref().map(|js| js.assets.servers()).unwrap_or_default();
    let group = js.as_ref().map(|js| js.assets.condition()).unwrap_or_default();
    let mut voters: Vec<u64> = group.others.iter().filter(|o| o.votes).map(|o| o.id).collect();
    if voters.len() < group.voters {
        voters.push(group.me);
    }
    let voters: Vec<String> = voters.into_iter().filter_map(name_of).collect();
    let row = |name: &String, state: &str| {
        json!({
            "name": name, "is_self": *name == server.name, "state": state, "votes": voters.contains(name),
            "leader": leader.as_ref() == Some(name) || !server.routes.is_on,
        })
    };
    let mut own = row(&server.name, if server.is_lame_duck() { "leaving" } else { "ok" });
    let store_fault =
        js.as_ref().and_then(|js| js.unable()).map(|why| format!("{why}. Its log says what to do"));
    for (key, value) in [
        ("id", json!(server.id)),
        ("address", json!(route_address(server))),
        ("started_at", json!(rfc3339(server.start))),
        ("version", json!(env!("CARGO_PKG_VERSION"))),
        ("rtt_ms", json!(0)),
        ("revision", json!(progress.revision)),
        ("accounts_fault", json!(progress.accounts_fault)),
        ("listen_fault", json!(progress.listen_fault)),
        ("store_fault", json!(store_fault)),
    ] {
        own[key] = value;
    }
    let mut all = vec![own];
    for peer in server.routes.peers().iter().filter(|peer| peer.is_up()) {
        let (about, rtt) = (peer.about(), peer.rtt.load(Relaxed));
        let state = match () {
            () if peer.is_silent() => "gone",
            () if about.ldm => "leaving",
            () => "ok",
        };
        let mut other = row(&about.server_name, state);
        other["id"] = json!(about.server_id);
        other["rtt_ms"] = json!((rtt > 0).then(|| rtt as f64 / 1e6));
        all.push(other);
    }
    for absent in recorded.iter().filter(|_| server.routes.is_on) {
        if !all.iter().any(|known| known["name"] == absent.name) {
            all.push(row(&absent.name, "gone"));
        }
    }
    all
}

/// Where other servers reach this one.
fn route_address(server: &Server) -> Option<String> {
    let listening = server.listening();
    let bound = listening.cluster?;
    let advertised = gust_config::options::advertised(&server.options.load().cluster.advertise);
    let (host, port) = advertised.filter(|(host, _)| !host.is_empty()).unwrap_or_else(|| {
        let ip = Some(bound.ip())
            .filter(|ip| !ip.is_unspecified())
            .or(listening.interfaces.first().copied());
        (ip.map_or("127.0.0.1".to_owned(), |ip| ip.to_string()), None)
    });
    Some(reachable::address(&host, port.unwrap_or(bound.port())))
}
