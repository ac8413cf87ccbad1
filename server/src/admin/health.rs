//! The health of the server as five signals; the sixth comes from its consumers.

use crate::health::{Kind, Reason};
use crate::jetstream;
use crate::monitor::healthz::Options;
use crate::server::Server;
use gust_admin::control::Signal;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// A shard that answers later than this is busy, and one that does not is stuck.
const SLOW: Duration = Duration::from_millis(100);
const STUCK: Duration = Duration::from_secs(2);

/// What is well and what is not. `fault`: why clients are not let in as the console has set it.
pub async fn signals(server: &Arc<Server>, fault: Option<String>) -> Vec<Signal> {
    let js = server.jetstream.get();
    let mut reasons = server.health.all();
    if let Some(js) = &js {
        reasons.extend(jetstream::health::reasons(server, js, &Options::default()).await);
    }
    vec![
        process(server).await,
        client_port(server, &reasons, fault),
        monitoring(server),
        store(server, js.as_deref(), &reasons),
        streams(js.as_deref(), &reasons),
    ]
}

/// What the doctor finds, as alerts.
pub fn findings(server: &Server) -> Vec<Value> {
    let found = jetstream::watch::report(server).findings.into_iter().map(|(f, _)| {
        let [account, stream] =
            [&f.account, &f.stream].map(|name| (!name.is_empty()).then_some(name));
        json!({
            "id": format!("{}:{}/{}/{}", f.kind.name(), f.server, f.account, f.stream),
            "level": if f.kind.severity() == "warning" { "warn" } else { "bad" },
            "title": f.object(), "text": format!("{}: {}", f.what, f.remedy), "account": account,
            "stream": stream, "consumer": null, "since_at": crate::clock::rfc3339(f.since),
        })
    });
    found.collect()
}

fn signal(id: &'static str, state: &'static str, text: impl Into<String>) -> Signal {
    Signal { id: id.into(), state: state.into(), text: text.into(), items: Vec::new() }
}

/// Whether all shards answer, and how soon.
async fn process(server: &Server) -> Signal {
    let mut longest = Duration::ZERO;
    for shard in 0..server.shard_count() {
        let begun = Instant::now();
        if tokio::time::timeout(STUCK, server.call(shard, |_| ())).await.is_err() {
            return signal("process", "bad", format!("shard {shard} does not answer"));
        }
        longest = longest.max(begun.elapsed());
    }
    let state = if longest > SLOW { "warn" } else { "ok" };
    signal("process", state, format!("responds in {:.1} ms", longest.as_secs_f64() * 1e3))
}

fn of_kind(id: &'static str, reasons: &[Reason], kind: Kind) -> Option<Signal> {
    let concerned: Vec<&Reason> = reasons.iter().filter(|r| r.kind == kind).collect();
    let first = concerned.first()?;
    let item = |r: &&Reason| (r.account.clone(), r.stream.clone(), r.text.clone());
    let items = concerned.iter().map(item).collect();
    Some(Signal { id: id.into(), state: "bad".into(), text: first.text.clone(), items })
}

fn client_port(server: &Server, reasons: &[Reason], fault: Option<String>) -> Signal {
    let id = "client_port";
    if server.is_lame_duck() {
        return signal(id, "warn", "lets nobody in any more: the server is about to stop");
    }
    if let Some(fault) = fault {
        return signal(id, "bad", fault);
    } else if server.listening().client.is_none() {
        return signal(id, "off", "messaging is not enabled");
    }
    of_kind(id, reasons, Kind::Connection)
        .unwrap_or_else(|| signal(id, "ok", format!("{} accepts clients", server.client_port())))
}

fn monitoring(server: &Server) -> Signal {
    let listening = server.listening();
    match listening.monitor.or(listening.monitor_tls) {
        Some(at) => signal("monitoring", "ok", format!("{} answers", at.port())),
        None => signal("monitoring", "off", "not turned on"),
    }
}

fn store(server: &Server, js: Option<&jetstream::JetStream>, reasons: &[Reason]) -> Signal {
    let id = "store_writable";
    if let Some(bad) = of_kind(id, reasons, Kind::JetStream) {
        return bad;
    }
    let Some(js) = js else {
        let wanted = server.options.load().jetstream.enabled;
        let (state, text) =
            if wanted { ("bad", "JetStream did not start") } else { ("off", "no JetStream") };
        return signal(id, state, text);
    };
    let (syncs, ns) = (js.lane.state.syncs.load(Relaxed), js.lane.state.sync_ns.load(Relaxed));
    match syncs {
        0 => signal(id, "ok", "nothing to sync yet"),
        n => signal(id, "ok", format!("synced in {:.1} ms", ns as f64 / n as f64 / 1e6)),
    }
}

fn streams(js: Option<&jetstream::JetStream>, reasons: &[Reason]) -> Signal {
    let id = "stream_leaders";
    let Some(js) = js else { return signal(id, "off", "no JetStream") };
    let all = js.assets.all().len() + js.assets.all_unserved().len();
    match of_kind(id, reasons, Kind::Stream) {
        Some(bad) => {
            let well = all.saturating_sub(bad.items.len());
            Signal { text: format!("{well} of {all}"), ..bad }
        }
        None => signal(id, "ok", format!("{all} of {all}")),
    }
}
