//! Leafnodes in `/leafz`, `/varz`, `/metrics` and the console (contract/monitoring.md §1.4).

use super::connz::text;
use super::text::go_duration;
use crate::account::AccountState;
use crate::clock::{self, rfc3339};
use crate::leafnode::link::Link;
use crate::leafnode::remote::Remotes;
use crate::server::Server;
use gust_admin::exposition::{Exposition, Kind};
use gust_config::options::tls::{DEFAULT_TLS_TIMEOUT_NS, TlsOptions};
use gust_leafnode::Role;
use hashbrown::HashMap;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The connections of `account`, or of all if that is empty; with `subs` also their interest.
pub fn leafz(server: &Server, account: &str, subs: bool) -> Value {
    let mut rows = Vec::new();
    for of in server.accounts.all().iter().filter(|a| account.is_empty() || a.name == account) {
        let links = links(of);
        let mut heard = HashMap::<u64, Vec<String>>::new();
        if subs && !links.is_empty() {
            of.interest.read().for_each(|found| {
                if let Some(link) = found.value.link() {
                    heard.entry(link.client.cid).or_default().push(text(found.subject));
                }
            });
        }
        for link in links {
            let mut row = row(of, &link);
            if let Some(list) = heard.remove(&link.client.cid) {
                row["subscriptions_list"] = list.into();
            }
            rows.push(row);
        }
    }
    let now = rfc3339(clock::now());
    json!({ "server_id": server.id, "now": now, "leafnodes": rows.len(), "leafs": rows })
}

fn links(account: &AccountState) -> Vec<Arc<Link>> {
    account.leafs.lock().iter().flat_map(|leafs| leafs.told.listeners().cloned()).collect()
}

fn row(account: &AccountState, link: &Link) -> Value {
    let (client, out) = (&link.client, link.client.out.stats());
    let mut row = json!({
        "id": client.cid,
        "name": link.name,
        "is_spoke": link.view.role == Role::Spoke,
        "account": account.name,
        "ip": client.addr.ip().to_canonical().to_string(),
        "port": client.addr.port(),
        "rtt": go_duration(client.rtt.load(Relaxed)),
        "in_msgs": client.in_msgs.load(Relaxed),
        "out_msgs": out.messages,
        "in_bytes": client.in_bytes.load(Relaxed),
        "out_bytes": out.bytes,
        "subscriptions": client.subs.load(Relaxed),
        "compression": link.compression.name(),
    });
    if link.view.isolated {
        row["is_isolated"] = true.into();
    }
    if let Some(key) = &client.facts.lock().proxy {
        row["proxy"] = json!({ "key": **key });
    }
    row
}

/// Connections that have logged in.
pub fn count(server: &Server) -> i64 {
    server.accounts.all().iter().map(|account| account.leafnodes.load(Relaxed)).sum()
}

/// `leaf` of `/varz`, `{}` without leafnodes.
pub fn varz(server: &Server) -> Value {
    let block = &server.options.load().leafnodes;
    let seconds = |ns: i64| ns as f64 / 1e9;
    let timeout = |tls: &Option<TlsOptions>| {
        seconds(tls.as_ref().map_or(DEFAULT_TLS_TIMEOUT_NS, |tls| tls.timeout_ns))
    };
    let mut doc = match server.listening.get().and_then(|at| at.leafnodes) {
        None => json!({}),
        Some(at) => json!({
            "host": block.listen.host, "port": at.port(),
            "auth_timeout": seconds(block.authorization.timeout_ns),
            "tls_timeout": timeout(&block.tls),
        }),
    };
    if let Some(tls) = server.tls.leafnodes() {
        doc["tls_required"] = true.into();
        if tls.settings.verify {
            doc["tls_verify"] = true.into();
        }
    }
    let mut remotes = Vec::new();
    for settings in server.tls.remotes().iter() {
        let options = &settings.options;
        let mut remote =
            json!({ "local_account": settings.account(), "urls": settings.addresses() });
        if options.tls.is_some() {
            remote["tls_timeout"] = timeout(&options.tls).into();
        }
        for (name, list) in [("exports", &options.deny_exports), ("imports", &options.deny_imports)]
        {
            if !list.is_empty() {
                remote["deny"][name] = json!(list);
            }
        }
        remotes.push(remote);
    }
    if !remotes.is_empty() {
        doc["remotes"] = remotes.into();
    }
    doc
}

/// For the console: remotes without a connection, and then all connections.
pub fn overview(server: &Server) -> Vec<Value> {
    let mut rows = Vec::new();
    for remote in server.extensions.get::<Remotes>().all.lock().iter() {
        let (settings, state) = (remote.settings.load(), remote.state.lock());
        if state.client.is_none() {
            rows.push(json!({
                "name": settings.addresses().join(", "), "account": settings.account(),
                "is_spoke": !settings.options.hub, "connected": false,
                "since": rfc3339(state.since), "error": state.error,
            }));
        }
    }
    for account in server.accounts.all() {
        rows.extend(links(&account).iter().map(|link| {
            let mut row = row(&account, link);
            row["connected"] = true.into();
            row["since"] = rfc3339(link.client.start).into();
            row["domain"] = link.domain.as_str().into();
            row["rtt_ms"] = (link.client.rtt.load(Relaxed) as f64 / 1e6).into();
            row
        }));
    }
    rows
}

/// Adds the remotes, and the connections one by one.
pub fn metrics(server: &Server, e: &mut Exposition) {
    e.single("gust_leafnodes", Kind::Gauge, "Leafnode connections", count(server));
    let name = "gust_leafnode_remote_connected";
    e.family(name, Kind::Gauge, "1 while the remote has a connection to its hub");
    for remote in server.extensions.get::<Remotes>().all.lock().iter() {
        let settings = remote.settings.load();
        let labels = [("account", settings.account()), ("urls", &settings.addresses().join(","))];
        e.sample(name, &labels, u8::from(remote.state.lock().client.is_some()));
    }
    let rows = overview(server);
    for (name, kind, field, help) in [
        ("gust_leafnode_in_msgs_total", Kind::Counter, "in_msgs", "Messages that came"),
        ("gust_leafnode_in_bytes_total", Kind::Counter, "in_bytes", "Bytes that came"),
        ("gust_leafnode_out_msgs_total", Kind::Counter, "out_msgs", "Messages that were sent"),
        ("gust_leafnode_out_bytes_total", Kind::Counter, "out_bytes", "Bytes that were sent"),
        ("gust_leafnode_subscriptions", Kind::Gauge, "subscriptions", "Interest of the other side"),
    ] {
        e.family(name, kind, help);
        for row in rows.iter().filter(|row| row["connected"] == true) {
            let [account, leaf] = ["account", "name"].map(|key| row[key].as_str().unwrap_or(""));
            let labels = [("account", account), ("name", leaf), ("id", &row["id"].to_string())];
            e.sample(name, &labels, &row[field]);
        }
    }
}
