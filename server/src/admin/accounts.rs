//! Accounts at a glance.

use crate::account::AccountState;
use crate::monitor::accountz::{Live, live_traffic};
use crate::server::Server;
use gust_account::AccountSet;
use gust_admin::control::AccountFacts;
use gust_config::options::SYSTEM_ACCOUNT;
use gust_config::options::exchange::ExchangeKind;
use gust_config::options::users::{GLOBAL_ACCOUNT, User};
use serde_json::{Value, json};
use std::sync::atomic::Ordering::Relaxed;

/// All accounts by name; what one is made of if it is `detailed`.
pub fn all(server: &Server, detailed: Option<&str>) -> Vec<AccountFacts> {
    let (rules, live) = (server.rules.load_full(), live_traffic(server));
    let mut accounts = server.accounts.all();
    // The state of an account that is gone stays.
    accounts.retain(|a| rules.account(&a.name).is_some());
    let wanted = |a: &&std::sync::Arc<AccountState>| detailed.is_none_or(|name| a.name == name);
    let facts =
        |a: &std::sync::Arc<AccountState>| facts(server, &rules, &live, a, detailed.is_some());
    accounts.iter().filter(wanted).map(facts).collect()
}

fn facts(
    server: &Server,
    rules: &AccountSet,
    live: &Live,
    a: &AccountState,
    detailed: bool,
) -> AccountFacts {
    let rule = rules.account(&a.name);
    let [in_msgs, _, out_msgs, _] = live.get(&a.name).copied().unwrap_or_default();
    let mut limits = Vec::new();
    let mut limit = |name, n: Option<i64>| {
        limits.extend(n.and_then(|n| u64::try_from(n).ok()).map(|n| (name, n)));
    };
    if let Some(rule) = rule {
        limit("max_connections", rule.limits.max_connections);
        limit("max_subscriptions", rule.limits.max_subscriptions);
        limit("max_payload", rule.limits.max_payload);
    }
    let jetstream = a.jetstream.limits();
    if let Some(l) = &jetstream {
        limit("max_memory", Some(l.max_memory));
        limit("max_storage", Some(l.max_store));
        limit("max_streams", Some(l.max_streams));
        limit("max_consumers", Some(l.max_consumers));
    }
    AccountFacts {
        name: a.name.clone(),
        display_name: server.account_tag(&a.name),
        source: match rule {
            Some(rule) if rule.token.is_some() => "jwt",
            _ if [GLOBAL_ACCOUNT, SYSTEM_ACCOUNT].contains(&a.name.as_str()) => "built-in",
            Some(_) if !server.is_system(a) && server.options.load().account(&a.name).is_none() => {
                "managed"
            }
            _ => "config",
        },
        is_system: server.is_system(a),
        connections: a.connections.load(Relaxed).max(0) as u64,
        subscriptions: a.interest.stats().subs,
        in_msgs: a.received.msgs.load(Relaxed) + in_msgs,
        out_msgs: a.sent.msgs.load(Relaxed) + out_msgs,
        jetstream: jetstream.is_some(),
        limits,
        details: detailed.then(|| details(server, a)),
    }
}

/// Who may log in to it, and what it shares.
fn details(server: &Server, a: &AccountState) -> Value {
    let options = server.options.load();
    let configured = options.account(&a.name);
    let own = |u: &&User| match a.name.as_str() {
        GLOBAL_ACCOUNT => u.account.is_empty() || u.account == GLOBAL_ACCOUNT,
        name => u.account == name,
    };
    let mut users: Vec<Value> = options
        .users()
        .filter(own)
        .map(|u| json!({ "name": u.identity(), "kind": if u.nkey.is_some() { "nkey" } else { "user" } }))
        .collect();
    let single = &options.authorization.user;
    if a.name == GLOBAL_ACCOUNT && !single.is_empty() {
        users.push(json!({ "name": single, "kind": "user" }));
    }
    let kind = |kind: ExchangeKind| match kind {
        ExchangeKind::Stream => "stream",
        ExchangeKind::Service => "service",
    };
    let exports = configured.iter().flat_map(|c| &c.exports);
    let imports = configured.iter().flat_map(|c| &c.imports);
    let mappings = configured.iter().flat_map(|c| &c.mappings);
    json!({
        "users": users,
        "exports": exports.map(|e| format!("{} {}", kind(e.kind), e.subject)).collect::<Vec<_>>(),
        "imports": imports
            .map(|i| format!("{} {} from {}", kind(i.kind), i.subject, i.account))
            .collect::<Vec<_>>(),
        "mappings": mappings
            .map(|m| {
                let to: Vec<&str> = m.destinations.iter().map(|d| d.subject.as_str()).collect();
                format!("{} to {}", m.source, to.join(", "))
            })
            .collect::<Vec<_>>(),
    })
}
