//! What the server is, how it is, and what needs a person.

use super::diagnosis;
use super::streams::issues;
use super::{Call, Outcome, json};
use crate::audit::Entry;
use crate::cluster::Question;
use crate::control::{ConsumerFacts, Signal};
use crate::http::header;
use crate::problem::Problem;
use crate::time::{now, written};
use crate::tracker::Snapshot;
use serde_json::{Value, json};
use std::collections::HashSet;

/// Items a health signal lists.
const ITEMS: usize = 20;

/// `GET /system`
pub async fn system(call: Call) -> Outcome {
    Ok(json(200, &describe(&call)))
}

/// What the server is, with addresses that lead there from where somebody asks.
pub fn describe(call: &Call) -> Value {
    let mut system = call.plane.control.system();
    system["plaintext"] = call.plane.terms.plaintext.into();
    system["mode"] = if call.plane.is_managed() { "managed" } else { "config" }.into();
    // Who listens at all addresses can be reached at the one that led here.
    let host = call.request.header(&header::HOST);
    let host = host.rsplit_once(':').map_or(host, |(host, _)| host);
    let reachable = |url: &mut Value| {
        if let Value::String(text) = url {
            for any in ["//0.0.0.0:", "//[::]:"] {
                *text = text.replace(any, &format!("//{host}:"));
            }
        }
    };
    for key in ["client_urls", "websocket_urls"] {
        if let Value::Array(urls) = &mut system[key] {
            urls.iter_mut().for_each(reachable);
        }
    }
    reachable(&mut system["monitoring_url"]);
    system
}

/// `GET /onboarding`
pub async fn onboarding(call: Call) -> Outcome {
    let snapshot = call.look().await;
    let system = call.plane.control.system();
    let is_waiting = call.plane.is_managed() && !call.plane.store.state().runtime.is_serving();
    let runtime = system["jetstream"]["enabled"] == true && !is_waiting;
    let streams = !snapshot.streams.is_empty();
    let consumers = snapshot.streams.iter().any(|row| !row.facts.consumers.is_empty());
    let why = system["jetstream"]["why_off"].as_str().unwrap_or_default();
    let step = |id: &str, done: bool, open: bool, reason: &str| {
        let state = if done {
            "done"
        } else if open {
            "open"
        } else {
            "locked"
        };
        let reason = (state != "done" && !reason.is_empty()).then_some(reason);
        json!({ "id": id, "state": state, "reason": reason })
    };
    let (off, first) = match is_waiting {
        true => (String::new(), "Opens when messaging is ready"),
        false => (
            format!("JetStream is off: {why}"),
            if runtime { "" } else { "JetStream has to be on first" },
        ),
    };
    let stream = if streams { "" } else { "A consumer reads from a stream: make one first" };
    Ok(json(
        200,
        &json!({
            "done": runtime && streams && consumers,
            "steps": [
                step("runtime", runtime, true, &off),
                step("stream", streams, runtime, first),
                step("consumer", consumers, streams, stream),
            ],
        }),
    ))
}

/// `GET /health`
pub async fn health(call: Call) -> Outcome {
    let snapshot = call.look().await;
    let mut signals = signals(&call, &snapshot).await;
    signals.push(consumer_lag(&snapshot));
    let ok = signals.iter().all(|s| s.state != "bad");
    let signals: Vec<Value> = signals
        .iter()
        .map(|s| {
            let items = s.items.iter().take(ITEMS).map(|(account, stream, text)| {
                json!({ "account": account, "stream": stream, "consumer": null, "text": text })
            });
            let items: Vec<Value> = items.collect();
            json!({ "id": s.id, "state": s.state, "text": s.text, "items": items })
        })
        .collect();
    Ok(json(200, &json!({ "ok": ok, "checked_at": written(now()), "signals": signals })))
}

fn consumer_lag(snapshot: &Snapshot) -> Signal {
    let mut items = Vec::new();
    let mut consumers = 0;
    for row in &snapshot.streams {
        for (c, pace) in row.consumers() {
            consumers += 1;
            let stuck = pace.stuck_since.map(|_| diagnosis::state(c, pace).1);
            if let Some(why) = stuck.or_else(|| Some(over_thresholds(c).next()?.1)) {
                let text = format!("{}: {why}", c.name);
                items.push((row.facts.account.clone(), row.facts.name.clone(), text));
            }
        }
    }
    let (state, text) = match (consumers, items.len()) {
        (0, _) => ("off", "no consumers".to_owned()),
        (_, 0) => ("ok", "none is stuck".to_owned()),
        (_, n) => ("bad", format!("{n} stuck or over a threshold")),
    };
    Signal { id: "consumer_lag".into(), state: state.into(), text, items }
}

/// The signals of all servers: of each the worst, with its server named.
async fn signals(call: &Call, snapshot: &Snapshot) -> Vec<Signal> {
    let (told, partial) = call.plane.ask_all::<Vec<Signal>>(Question::Health).await;
    let weight =
        |s: &Signal| ["off", "ok", "warn", "bad"].iter().position(|state| *state == s.state);
    let (mut all, several): (Vec<Signal>, _) = (Vec::new(), told.len() + partial.len() > 1);
    for (node, signals) in told {
        for mut signal in signals {
            if several && weight(&signal) > Some(1) {
                signal.text = format!("{node}: {}", signal.text);
            }
            match all.iter_mut().find(|known| known.id == signal.id) {
                Some(known) if weight(known) < weight(&signal) => *known = signal,
                Some(known) => known.items.append(&mut signal.items),
                None => all.push(signal),
            }
        }
    }
    for signal in &mut all {
        if signal.id == "process" && !partial.is_empty() {
            (signal.state, signal.text) =
                ("bad".into(), format!("no answer from {}", partial.join(", ")));
        } else if signal.id == "stream_leaders" && signal.state == "ok" {
            let lost = snapshot.streams.iter().map(|row| &row.facts).filter(|s| s.leader.is_none());
            signal.items =
                lost.map(|s| (s.account.clone(), s.name.clone(), s.fault.clone())).collect();
            let streams = snapshot.streams.len();
            signal.text = format!("{} of {streams}", streams - signal.items.len());
            signal.state = if signal.items.is_empty() { "ok" } else { "bad" }.into();
        }
    }
    all
}

/// The limits in a consumer's metadata that it has reached. `nats server check` reads the same.
fn over_thresholds(c: &ConsumerFacts) -> impl Iterator<Item = (&str, String)> {
    c.thresholds.iter().filter_map(|(key, limit)| {
        let (n, what) = match key.as_str() {
            "unprocessed-critical" => (c.pending, "messages are not delivered"),
            "outstanding-ack-critical" => (c.ack_pending, "messages wait for their ack"),
            "redelivery-critical" => (c.redelivered, "messages were delivered again"),
            "waiting-critical" => (c.waiting, "pulls wait"),
            _ => return None,
        };
        let text = || {
            format!(
                "{} {what}; its threshold is {}",
                diagnosis::grouped(n),
                diagnosis::grouped(*limit)
            )
        };
        (*limit > 0 && n >= *limit).then(|| (key.as_str(), text()))
    })
}

/// `GET /alerts`
pub async fn alerts(call: Call) -> Outcome {
    let snapshot = call.look().await;
    let mut items = call.plane.control.findings();
    // The doctor says the same of these streams, with the cause.
    let named: HashSet<_> =
        items.iter().map(|i| format!("{}{}", i["account"], i["stream"])).collect();
    let is_news = |i: &Value| {
        let id = i["id"].as_str().unwrap_or_default();
        !(id.starts_with("fault:") || id.starts_with("replica_behind:"))
            || !named.contains(&format!("{}{}", i["account"], i["stream"]))
    };
    items.extend(found(&snapshot).into_iter().filter(is_news));
    for signal in signals(&call, &snapshot).await {
        if signal.state == "bad" && signal.id != "stream_leaders" {
            let text = signal.items.first().map_or(&signal.text, |(.., text)| text);
            items.push(alert(&signal.id, "bad", title(&signal.id), text, ["", "", ""], 0));
        }
    }
    if let Some(why) = call.plane.store.state().runtime.running().and_then(|o| o.error.as_ref()) {
        items.push(alert(
            "operation",
            "bad",
            "A change of the settings failed",
            why,
            ["", "", ""],
            0,
        ));
    }
    if call.plane.terms.plaintext {
        let text = "Whoever sees its traffic reads passwords. Add tls to the admin block.";
        items.push(alert(
            "plaintext",
            "warn",
            "This console is open without TLS",
            text,
            ["", "", ""],
            0,
        ));
    }
    let weight = |item: &Value| match item["level"].as_str() {
        Some("bad") => 0,
        Some("warn") => 1,
        _ => 2,
    };
    items.sort_by_key(weight);
    Ok(json(200, &json!({ "items": items })))
}

/// `GET /alerts/rules.yaml`
pub async fn rules(_call: Call) -> Outcome {
    let rules = include_str!("../../../config/chart/gust/files/alerts.yaml");
    Ok(crate::Reply::new(200, "application/yaml", rules).into())
}

/// What a health signal is about.
fn title(id: &str) -> &'static str {
    match id {
        "process" => "A server does not respond",
        "client_port" => "Connections are not what they should be",
        "store_writable" => "JetStream does not store everything",
        _ => "Something is wrong",
    }
}

fn alert(id: &str, level: &str, title: &str, text: &str, of: [&str; 3], since: i64) -> Value {
    let [account, stream, consumer] = of.map(|name| (!name.is_empty()).then_some(name));
    json!({
        "id": id, "level": level, "title": title, "text": text, "account": account,
        "stream": stream, "consumer": consumer, "since_at": written(since),
    })
}

/// What streams and consumers have to say, without what is only good to know.
fn found(snapshot: &Snapshot) -> Vec<Value> {
    let mut items = Vec::new();
    for row in &snapshot.streams {
        let (account, stream) = (row.facts.account.as_str(), row.facts.name.as_str());
        for issue in issues(row) {
            // Consumers speak for themselves.
            if issue["level"] == "info" || issue["code"] == "consumer_stuck" {
                continue;
            }
            let [level, code, text] =
                ["level", "code", "message"].map(|key| issue[key].as_str().unwrap_or_default());
            let id = format!("{code}:{account}/{stream}");
            items.push(alert(&id, level, stream, text, [account, stream, ""], 0));
        }
        for (c, pace) in row.consumers() {
            for (key, text) in over_thresholds(c) {
                let id = format!("{key}:{account}/{stream}/{}", c.name);
                items.push(alert(&id, "bad", &c.name, &text, [account, stream, &c.name], 0));
            }
            let Some(since) = pace.stuck_since else { continue };
            let id = format!("stuck:{account}/{stream}/{}", c.name);
            let text = format!(
                "{}. {} messages wait behind what is not acknowledged.",
                diagnosis::state(c, pace).1,
                diagnosis::grouped(c.pending)
            );
            items.push(alert(&id, "bad", &c.name, &text, [account, stream, &c.name], since));
        }
    }
    items
}

/// `GET /config`
pub async fn config(call: Call) -> Outcome {
    Ok(json(200, &call.plane.control.settings().await))
}

/// `POST /config/actions/reload`
pub async fn reload(call: Call) -> Outcome {
    let result = call.plane.control.reload(call.is_rehearsal()).await;
    let changes = result.map_err(|e| Problem::invalid(e.trim_end().to_owned()))?;
    if !call.is_rehearsal() {
        call.note(Entry {
            action: "reload",
            object: "configuration".to_owned(),
            account: String::new(),
            text: "Reloaded the configuration file".to_owned(),
            changes: changes["changes"].as_array().cloned().unwrap_or_default(),
        });
    }
    Ok(json(200, &changes))
}
