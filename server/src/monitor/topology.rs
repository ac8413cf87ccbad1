//! `/routez` (contract/monitoring.md §1.4).

use super::connz::text;
use super::text::{go_duration, uptime};
use crate::clock::{self, rfc3339};
use crate::route::link::Link;
use crate::route::peer::Peer;
use crate::server::Server;
use crate::subscription::Target;
use gust_admin::query::Query;
use gust_cluster::hello::Channel;
use gust_config::options::permissions::SubjectPermission;
use hashbrown::HashMap;
use serde_json::{Map, Value, json};
use std::sync::atomic::Ordering::Relaxed;

/// What of the peers' interest `/routez` lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subs {
    /// Only its size.
    Count,
    /// Subjects.
    Subjects,
    /// Subjects, queues, and who told.
    Detail,
}

impl Subs {
    /// `subs` of a query: a bool, or `detail`.
    pub fn from_query(q: &Query) -> Result<Self, String> {
        Ok(match q.get("subs") == "detail" {
            true => Subs::Detail,
            false if q.bool("subs")? => Subs::Subjects,
            false => Subs::Count,
        })
    }

    /// The options of a request to the system account.
    pub fn from_json(o: &Value) -> Self {
        let flag = |name: &str| o[name].as_bool().unwrap_or(false);
        match flag("subscriptions_detail") {
            true => Subs::Detail,
            false if flag("subscriptions") => Subs::Subjects,
            false => Subs::Count,
        }
    }
}

/// Connections to the other servers of the cluster. The one for pings and news is not among
/// them, as nats-server has none.
pub fn routez(server: &Server, subs: Subs) -> Value {
    let now = clock::now();
    let peers = server.routes.peers();
    let mut heard = heard(server, subs);
    let mut rows = Vec::new();
    for peer in &peers {
        for link in peer.traffic() {
            let mut row = row(peer, link, now);
            if let Some(list) = heard.remove(&link.rid) {
                let detail = if subs == Subs::Detail { "_detail" } else { "" };
                row[format!("subscriptions_list{detail}")] = list.into();
            }
            rows.push(row);
        }
    }
    let mut doc = json!({
        "server_id": server.id, "server_name": server.name, "now": rfc3339(now),
    });
    if let Some(permissions) = &server.options.load().cluster.permissions {
        for (name, side) in [("import", &permissions.publish), ("export", &permissions.subscribe)] {
            if let Some(side) = side {
                doc[name] = subjects(side);
            }
        }
    }
    doc["num_routes"] = rows.len().into();
    doc["routes"] = rows.into();
    doc
}

/// What peers are interested in, by the connection that told.
fn heard(server: &Server, subs: Subs) -> HashMap<u64, Vec<Value>> {
    let mut heard = HashMap::<u64, Vec<Value>>::new();
    if subs == Subs::Count {
        return heard;
    }
    for account in server.accounts.all() {
        account.interest.read().for_each_remote(|one, value| {
            let Target::Route(way) = &value.target else { return };
            let (subject, queue) = (text(one.subject), text(one.queue));
            let entry = if subs == Subs::Detail {
                let of = match &way.link.channel {
                    Channel::Account(_) => "R",
                    _ => &format!("R {}", account.name),
                };
                let sid = format!("{of} {subject} {queue}");
                let (sid, cid) = (sid.trim_end(), way.link.rid);
                let mut entry = json!({ "subject": subject, "sid": sid, "msgs": 0, "cid": cid });
                if !queue.is_empty() {
                    entry["qgroup"] = queue.into();
                }
                entry
            } else {
                subject.into()
            };
            heard.entry(way.link.rid).or_default().push(entry);
        });
    }
    heard
}

fn subjects(side: &SubjectPermission) -> Value {
    let mut m = Map::new();
    let allow = side.allow.as_deref().unwrap_or_default();
    for (name, list) in [("allow", allow), ("deny", &side.deny)] {
        if !list.is_empty() {
            m.insert(name.to_owned(), json!(list));
        }
    }
    Value::Object(m)
}

fn row(peer: &Peer, link: &Link, now: i64) -> Value {
    let about = peer.about();
    let out = link.out.stats();
    let active = link.last_activity.load(Relaxed);
    let mut row = json!({
        "rid": link.rid,
        "remote_id": about.server_id,
        "remote_name": about.name(),
        "did_solicit": peer.dialed,
        "is_configured": peer.configured,
        "ip": link.addr.ip().to_canonical().to_string(),
        "port": link.addr.port(),
        "start": rfc3339(link.start),
        "last_activity": rfc3339(active),
        "rtt": go_duration(peer.rtt.load(Relaxed)),
        "uptime": uptime(now - link.start),
        "idle": uptime(now - active),
        "pending_size": out.pending,
        "in_msgs": link.in_msgs.load(Relaxed),
        "out_msgs": out.messages,
        "in_bytes": link.in_bytes.load(Relaxed),
        "out_bytes": out.bytes,
        "subscriptions": link.heard.load(Relaxed),
    });
    if let Channel::Account(account) = &link.channel {
        row["account"] = account.as_str().into();
    }
    row["compression"] = link.compression().0.into();
    row
}

/// `cluster` of `/varz`, `{}` without one.
pub fn cluster(server: &Server) -> Value {
    let o = server.options.load();
    let cluster = &o.cluster;
    if !server.routes.is_on {
        return json!({});
    }
    let port = server.listening.get().and_then(|l| l.cluster).map_or(0, |a| a.port());
    let tls = cluster.tls.as_ref();
    let timeout = tls.map_or(gust_config::options::tls::DEFAULT_TLS_TIMEOUT_NS, |t| t.timeout_ns);
    let urls: Vec<String> = cluster.routes.iter().map(|url| url.address(port)).collect();
    let mut doc = json!({
        "name": server.cluster_name(),
        "addr": cluster.listen.host,
        "cluster_port": port,
        "auth_timeout": cluster.authorization.timeout_ns as f64 / 1e9,
    });
    if !urls.is_empty() {
        doc["urls"] = urls.into();
    }
    doc["tls_timeout"] = (timeout as f64 / 1e9).into();
    if tls.is_some() {
        doc["tls_required"] = true.into();
        doc["tls_verify"] = true.into();
    }
    doc["pool_size"] = cluster.pool_size.into();
    if cluster.write_deadline_ns > 0 {
        doc["write_deadline"] = cluster.write_deadline_ns.into();
    }
    doc
}
