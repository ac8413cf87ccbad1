//! Gateways as `/gatewayz`, `/varz` and statistics show them (contract/monitoring.md §1.4).
//!
//! Tools know one outbound connection to each cluster and many inbound ones. Here there is one to
//! each server, for both directions: each is shown as inbound with what came, and what was sent to a
//! cluster is added up in its outbound entry.

use super::connz::text;
use super::text::{go_duration, uptime};
use super::topology::Subs;
use crate::clock::{self, rfc3339};
use crate::route::link::Link;
use crate::route::peer::Peer;
use crate::server::Server;
use gust_admin::exposition::{Exposition, Kind};
use gust_admin::query::Query;
use gust_config::options::gateway::{DEFAULT_PORT, RemoteGateway};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// What is asked for.
#[derive(Debug)]
pub struct Options {
    /// Only this cluster, unless empty.
    cluster: String,
    /// Interest by account: of this one, or of all if it is empty.
    account: Option<String>,
    subs: Subs,
}

impl Options {
    /// From the query of `/gatewayz`.
    pub fn from_query(q: &Query) -> Result<Self, String> {
        Ok(Self::new(q.get("gw_name"), q.bool("accs")?, q.get("acc_name"), Subs::from_query(q)?))
    }

    /// From a request to the system account.
    pub fn from_json(o: &Value) -> Self {
        let text = |key: &str| o[key].as_str().unwrap_or_default();
        Self::new(text("name"), o["accounts"] == true, text("account_name"), Subs::from_json(o))
    }

    fn new(cluster: &str, accounts: bool, account: &str, subs: Subs) -> Self {
        let account = (accounts || !account.is_empty()).then(|| account.to_owned());
        Self { cluster: cluster.to_owned(), account, subs }
    }
}

/// The document of `/gatewayz`.
pub fn gatewayz(server: &Server, o: &Options) -> Value {
    let options = server.options.load();
    let mut doc = json!({ "server_id": server.id, "now": rfc3339(clock::now()) });
    if let Some(at) = server.listening().gateway {
        doc["name"] = options.gateway.name.as_str().into();
        doc["host"] = options.gateway.listen.host.as_str().into();
        doc["port"] = at.port().into();
    }
    let (mut outbound, mut inbound) = (Map::new(), Map::new());
    for (name, peers) in clusters(server) {
        let Some(first) = peers.first().filter(|_| o.cluster.is_empty() || o.cluster == name)
        else {
            continue;
        };
        let configured = options.gateway.remote(&name).is_some();
        let mut out =
            json!({ "configured": configured, "connection": connection(first, &[], &peers) });
        if let Some(account) = &o.account {
            out["accounts"] = accounts(server, &peers, account, o.subs).into();
        }
        let came = |peer: &Arc<Peer>| {
            let connection = connection(peer, std::slice::from_ref(peer), &[]);
            json!({ "configured": false, "connection": connection })
        };
        inbound.insert(name.clone(), peers.iter().map(came).collect());
        outbound.insert(name, out);
    }
    doc["outbound_gateways"] = outbound.into();
    doc["inbound_gateways"] = inbound.into();
    let unreached = server.gateways.mesh().unreached();
    if !unreached.is_empty() {
        doc["unreached"] = json!(unreached);
    }
    doc
}

/// `gateways` of the server's statistics.
pub fn stats(server: &Server) -> Vec<Value> {
    let of = |(name, peers): (String, Vec<Arc<Peer>>)| {
        let all = connection(peers.first()?, &peers, &peers);
        Some(json!({
            "gwid": all["cid"],
            "name": name,
            "sent": { "msgs": all["out_msgs"], "bytes": all["out_bytes"] },
            "received": { "msgs": all["in_msgs"], "bytes": all["in_bytes"] },
            "inbound_connections": peers.len(),
        }))
    };
    clusters(server).into_iter().filter_map(of).collect()
}

/// How many servers are connected of each other cluster that is configured or was learned.
pub fn servers(server: &Server) -> BTreeMap<String, usize> {
    let options = server.options.load();
    let others = options.gateway.gateways.iter().filter(|r| r.name != options.gateway.name);
    let mut all: BTreeMap<String, usize> = others.map(|remote| (remote.name.clone(), 0)).collect();
    all.extend(clusters(server).into_iter().map(|(name, peers)| (name, peers.len())));
    all
}

/// The series of gateways in `/metrics`.
pub fn metrics(server: &Server, e: &mut Exposition) {
    if !server.gateways.is_on {
        return;
    }
    let unreached = server.gateways.mesh().unreached().len();
    e.single("gust_gateway_unreached", Kind::Gauge, "Addresses without a connection", unreached);
    e.family("gust_gateway_servers", Kind::Gauge, "Connected servers of another cluster");
    for (name, count) in servers(server) {
        e.sample("gust_gateway_servers", &[("cluster", name.as_str())], count);
    }
}

/// `gateway` of `/varz`, `{}` without one.
pub fn varz_block(server: &Server) -> Value {
    let Some(at) = server.listening().gateway else { return json!({}) };
    let gateway = &server.options.load().gateway;
    let remote = |remote: &RemoteGateway| {
        let urls: Vec<_> = remote.urls.iter().map(|url| url.address(DEFAULT_PORT)).collect();
        json!({ "name": remote.name, "urls": urls })
    };
    super::text::without_empty([
        ("name", gateway.name.as_str().into()),
        ("host", gateway.listen.host.as_str().into()),
        ("port", at.port().into()),
        ("auth_timeout", (gateway.authorization.timeout_ns as f64 / 1e9).into()),
        ("tls_timeout", gateway.tls.as_ref().map(|tls| tls.timeout_ns as f64 / 1e9).into()),
        ("tls_required", gateway.tls.is_some().into()),
        ("tls_verify", gateway.tls.is_some().into()),
        ("advertise", gateway.advertise.as_str().into()),
        ("connect_retries", gateway.connect_retries.into()),
        ("gateways", gateway.gateways.iter().map(remote).collect()),
        ("reject_unknown", gateway.reject_unknown.into()),
        ("write_deadline", gateway.write_deadline_ns.into()),
    ])
}

/// The connected servers by the name of their cluster.
fn clusters(server: &Server) -> BTreeMap<String, Vec<Arc<Peer>>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for peer in server.gateways.peers().into_iter().filter(|peer| peer.is_up()) {
        all.entry(peer.about().cluster.name.clone()).or_default().push(peer);
    }
    all
}

fn links(peers: &[Arc<Peer>]) -> impl Iterator<Item = &Link> {
    peers.iter().flat_map(|peer| peer.traffic()).map(|link| &**link)
}

/// The connection to `peer`, with what came `from` some servers and went `to` some.
fn connection(peer: &Peer, from: &[Arc<Peer>], to: &[Arc<Peer>]) -> Value {
    let (link, now) = (&peer.control, clock::now());
    let active = links(from).chain(links(to)).map(|l| l.last_activity.load(Relaxed)).max();
    let active = active.unwrap_or(link.start);
    let sum = |peers, of: fn(&Link) -> u64| links(peers).map(of).sum::<u64>();
    json!({
        "cid": link.rid,
        "kind": "Gateway",
        "ip": link.addr.ip().to_canonical().to_string(),
        "port": link.addr.port(),
        "start": rfc3339(link.start),
        "last_activity": rfc3339(active),
        "rtt": go_duration(peer.rtt.load(Relaxed)),
        "uptime": uptime(now - link.start),
        "idle": uptime(now - active),
        "pending_bytes": sum(to, |l| l.out.stats().pending as u64),
        "in_msgs": sum(from, |l| l.in_msgs.load(Relaxed)),
        "out_msgs": sum(to, |l| l.out.stats().messages),
        "in_bytes": sum(from, |l| l.in_bytes.load(Relaxed)),
        "out_bytes": sum(to, |l| l.out.stats().bytes),
        "subscriptions": sum(to, |l| l.heard.load(Relaxed)),
        "name": peer.about().server_id,
    })
}

/// What the servers of a cluster are interested in.
fn accounts(server: &Server, peers: &[Arc<Peer>], only: &str, subs: Subs) -> Vec<Value> {
    let mut rows = Vec::new();
    for account in server.accounts.all().iter().filter(|a| only.is_empty() || a.name == only) {
        let mut heard = BTreeSet::new();
        account.interest.read().for_each_remote(|one, to| {
            if to.way().is_some_and(|way| links(peers).any(|link| link.rid == way.link.rid)) {
                heard.insert((text(one.subject), text(one.queue)));
            }
        });
        let mut row = json!({
            "name": account.name,
            "interest_mode": "Interest-Only",
            "num_subs": heard.len(),
            "num_queue_subs": heard.iter().filter(|(_, queue)| !queue.is_empty()).count(),
        });
        let heard = heard.into_iter();
        let detail = |(subject, queue)| json!({ "subject": subject, "qgroup": queue });
        match subs {
            Subs::Count => {}
            Subs::Subjects => row["subscriptions_list"] = heard.map(|one| one.0).collect(),
            Subs::Detail => row["subscriptions_list_detail"] = heard.map(detail).collect(),
        }
        rows.push(row);
    }
    rows
}
