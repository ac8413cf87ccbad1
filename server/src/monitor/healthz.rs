//! `/healthz`: whether this server does its work (contract/monitoring.md §1.7).

use crate::health::{Cause, Kind, Reason};
use crate::jetstream;
use crate::server::Server;
use gust_admin::Reply;
use gust_admin::query::Query;
use serde_json::{Value, json};
use std::sync::Arc;

/// What to check.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Only whether JetStream is on.
    pub js_enabled_only: bool,
    /// Not the streams.
    pub js_server_only: bool,
    /// Whether the registry has a leader, and not the streams.
    pub js_meta_only: bool,
    /// Only whether the start is over, and not the faults that outlast it.
    pub js_started_only: bool,
    /// Only this account's streams.
    pub account: String,
    /// Only this stream.
    pub stream: String,
    /// Only this consumer.
    pub consumer: String,
    /// List every failure.
    pub details: bool,
}

/// What was found.
#[derive(Debug, Clone)]
pub struct Health {
    /// HTTP status.
    pub code: u16,
    /// The document.
    pub body: Value,
}

impl Health {
    /// As an HTTP answer; the body is compact here.
    pub fn reply(&self) -> Reply {
        let mut r = Reply::json(self.body.to_string());
        r.status = self.code;
        r
    }

    fn ok() -> Self {
        Self { code: 200, body: json!({ "status": "ok" }) }
    }

    fn fail(code: u16, status: &str, kind: &str, text: &str, details: bool) -> Self {
        let body = if details {
            json!({ "status": "error", "errors": [{ "type": kind, "error": text }] })
        } else {
            json!({ "status": status, "error": text })
        };
        Self { code, body }
    }

    /// The first reason decides; none: all is well.
    fn of(reasons: &[Reason], details: bool) -> Self {
        let Some(first) = reasons.first() else { return Self::ok() };
        let body = if details {
            let errors: Vec<Value> = reasons.iter().map(detail).collect();
            json!({ "status": "error", "errors": errors })
        } else {
            json!({ "status": "unavailable", "error": first.text })
        };
        Self { code: first.code, body }
    }
}

fn detail(r: &Reason) -> Value {
    let mut out = json!({ "type": r.kind.name() });
    for (name, value) in [("account", &r.account), ("stream", &r.stream)] {
        if !value.is_empty() {
            out[name] = value.as_str().into();
        }
    }
    out["error"] = r.text.as_str().into();
    out
}

impl Options {
    /// Reads the query string.
    pub fn from_query(q: &Query) -> Result<Self, String> {
        Ok(Self {
            js_enabled_only: q.bool("js-enabled-only")? || q.bool("js-enabled")?,
            js_server_only: q.bool("js-server-only")?,
            js_meta_only: q.bool("js-meta-only")?,
            js_started_only: q.bool("js-started-only")?,
            account: q.get("account").to_owned(),
            stream: q.get("stream").to_owned(),
            consumer: q.get("consumer").to_owned(),
            details: q.bool("details")?,
        })
    }
}

impl Options {
    /// Reads a request of the system account.
    pub fn from_json(o: &Value) -> Self {
        let flag = |key: &str| o[key].as_bool().unwrap_or(false);
        let text = |key: &str| o[key].as_str().unwrap_or_default().to_owned();
        Self {
            js_enabled_only: flag("js-enabled-only") || flag("js-enabled"),
            js_server_only: flag("js-server-only"),
            js_meta_only: flag("js-meta-only"),
            js_started_only: flag("js-started-only"),
            account: text("account"),
            stream: text("stream"),
            consumer: text("consumer"),
            details: flag("details"),
        }
    }
}

/// Runs the checks in the contract's order; the first failure ends.
pub async fn healthz(server: &Arc<Server>, o: &Options) -> Health {
    if o.account.is_empty() && !o.stream.is_empty() {
        let text = "\"account\" must not be empty when checking stream health";
        return Health::fail(400, "error", "BAD_REQUEST", text, o.details);
    }
    if o.stream.is_empty() && !o.consumer.is_empty() {
        let text = "\"stream\" must not be empty when checking consumer health";
        return Health::fail(400, "error", "BAD_REQUEST", text, o.details);
    }
    if server.is_lame_duck() || server.listening.get().is_none_or(|l| l.client.is_none()) {
        // Only a managed node has started and has no port for clients.
        let text = match server.listening.get().is_some() && !server.is_lame_duck() {
            true => {
                "not ready for clients: enable messaging in the console; if it is enabled, the \
                 log says why this node has not joined or cannot listen"
            }
            false => "failed to be ready for connections after 1ms: server",
        };
        return Health::fail(500, "error", "CONNECTION", text, o.details);
    }
    if o.js_server_only {
        return Health::ok();
    }
    let configured = server.options.load().jetstream.enabled;
    let js = server.jetstream.get();
    if configured && js.is_none() {
        let mut why = server.health.of(Cause::JetStreamOff);
        if o.js_enabled_only && !why.is_empty() {
            // Restarts are decided by this one, and mend none of these reasons: core NATS
            // would only be cut off again and again.
            return Health::ok();
        }
        if why.is_empty() {
            why.push(Reason::server(Kind::JetStream, "JetStream not enabled (10076)"));
            return Health::of(&why, o.details);
        }
        return Health::of(&server.health.all(), o.details);
    }
    if let Some(why) = js.as_ref().and_then(|js| jetstream::health::sync_failed(js)) {
        return Health::of(&[why], o.details);
    }
    if o.js_enabled_only {
        return Health::ok();
    }
    if o.js_meta_only {
        return Health::of(&js.map_or(Vec::new(), |js| js.health.of(Cause::Apart)), o.details);
    }
    if o.js_started_only {
        let Some(js) = js else { return Health::ok() };
        return Health::of(&jetstream::health::starting(server, &js).await, o.details);
    }
    let mut reasons = server.health.all();
    if let Some(js) = js {
        reasons.extend(jetstream::health::reasons(server, &js, o).await);
    }
    Health::of(&reasons, o.details)
}
