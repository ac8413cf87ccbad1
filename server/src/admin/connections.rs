//! Connections as the console shows them.

use crate::client_registry::ConnRow;
use crate::clock::rfc3339;
use crate::monitor::subsz;
use crate::server::Server;
use gust_edge::reason::CloseReason;
use hashbrown::{HashMap, HashSet};
use serde_json::{Value, json};

/// Those that are open, or those that closed lately, the newest first.
pub fn all(server: &Server, closed: bool) -> Vec<Value> {
    let mut rows: Vec<Value> = match closed {
        false => server.clients.all().iter().map(|c| row(server, &ConnRow::of(c), None)).collect(),
        true => {
            let gone = server.clients.closed();
            gone.iter().map(|c| row(server, &c.row, Some((c.stop, c.reason)))).collect()
        }
    };
    rows.reverse();
    rows
}

fn row(server: &Server, c: &ConnRow, closed: Option<(i64, CloseReason)>) -> Value {
    let f = &c.facts;
    json!({
        "node": server.name,
        "cid": c.cid,
        "name": if f.mqtt_client.is_empty() { &*f.name } else { &*f.mqtt_client },
        "kind": c.client_type,
        "lang": f.lang,
        "version": f.version,
        "account": f.account,
        "user": f.user,
        "address": c.addr.to_string(),
        "in_msgs": c.in_msgs,
        "out_msgs": c.out_msgs,
        "in_bytes": c.in_bytes,
        "out_bytes": c.out_bytes,
        "in_msgs_per_s": null,
        "out_msgs_per_s": null,
        "pending_bytes": c.pending,
        "subscriptions": c.subs,
        "rtt_ms": (c.rtt > 0).then(|| (c.rtt as f64 / 1e4).round() / 100.0),
        "started_at": rfc3339(c.start),
        "last_activity_at": rfc3339(c.last_activity),
        "closed_at": closed.map(|(at, _)| rfc3339(at)),
        "reason": closed.map(|(_, why)| why.to_string()),
        "tls": f.tls.as_ref().map(|t| json!({ "version": t.version, "cipher": t.cipher })),
    })
}

/// What a connection has subscribed to.
pub fn subjects(server: &Server, cid: u64) -> Vec<String> {
    let Some(client) = server.clients.get(cid) else { return Vec::new() };
    let account = client.facts.lock().account.clone();
    let mut found = HashMap::new();
    subsz::of_clients(server, &account, &HashSet::from([cid]), &mut found);
    let subs = found.remove(&cid).unwrap_or_default();
    subs.iter().map(|s| String::from_utf8_lossy(&s.subject).into_owned()).collect()
}

/// Closes a connection. False: there is none of that number.
pub fn kick(server: &Server, cid: u64) -> bool {
    let Some(client) = server.clients.get(cid) else { return false };
    client.close(CloseReason::Kicked);
    true
}
