//! `/raftz`: the raft groups that have a replica here (contract/monitoring.md §1.8). Consumers are
//! in the groups of their streams.

use super::text::go_duration;
use crate::clock::rfc3339;
use crate::jetstream::cluster::peer;
use crate::jetstream::shell::Member;
use crate::jetstream::{JetStream, groups};
use crate::server::Server;
use gust_admin::Reply;
use gust_jetstream::registry::server_of;
use gust_node::assets::META_GROUP;
use gust_node::condition::{Condition, Other};
use serde_json::{Map, Value, json};

/// The page; the filters are those of [`raftz`].
pub async fn page(server: &Server, account: &str, group: &str) -> Reply {
    if server.jetstream.get().is_none_or(|js| js.cluster.is_none()) {
        return Reply::text(404, "No Raft nodes registered".to_owned());
    }
    match raftz(server, account, group).await {
        none if none == json!({}) => {
            Reply::text(404, "No Raft nodes returned, check supplied filters".to_owned())
        }
        all => Reply::json(super::text::pretty(&all)),
    }
}

/// The groups of `account`, by default the system account; with a name `only` that one.
pub async fn raftz(server: &Server, account: &str, only: &str) -> Value {
    let Some(js) = server.jetstream.get().filter(|js| js.cluster.is_some()) else {
        return json!({});
    };
    let (system, mut all) = (server.system_account().name.as_str(), Map::new());
    let account = if account.is_empty() { system } else { account };
    let mut add = |name: String, group, condition: &Condition| {
        if only.is_empty() || only == name {
            all.insert(name, describe(server, &js, group, condition));
        }
    };
    if account == system {
        add("_meta_".to_owned(), META_GROUP, &js.assets.condition());
    }
    for shard in (0..server.shard_count()).filter(|_| account != system) {
        let found = server.call(shard, |s| s.streams.each(Member::condition)).await;
        for (group, condition) in found.unwrap_or_default() {
            let asset = js.assets.get(group).filter(|a| a.account == account && a.is_shared());
            if let Some((asset, condition)) = asset.zip(condition) {
                add(groups::name(&asset), group, &condition);
            }
        }
    }
    all.sort_keys();
    if all.is_empty() { json!({}) } else { json!({ account: all }) }
}

fn describe(server: &Server, js: &JetStream, group: u64, c: &Condition) -> Value {
    let of = |id: u64| peer(server, js, server_of(id), 0);
    let other = |other: &Other| {
        let info = of(other.id);
        let mut row = json!({ "name": info.name, "known": true, "voter": other.votes });
        if let Some(matched) = other.matched {
            row["last_replicated_index"] = matched.into();
        }
        if info.active > 0 {
            row["last_seen"] = go_duration(info.active).into();
        }
        (info.peer, row)
    };
    let state = match c.leader {
        _ if c.me == 0 => "CLOSED",
        0 => "CANDIDATE",
        _ if c.leads() => "LEADER",
        _ => "FOLLOWER",
    };
    let mut row = json!({
        "id": of(c.me).peer, "state": state, "size": c.voters, "quorum_needed": c.quorum(),
        "committed": c.commit, "applied": c.applied, "ever_had_leader": c.commit > 0,
        "term": c.term, "pindex": c.last,
        "system_account": true, "traffic_account": server.system_account().name,
        "ipq_proposal_len": c.last.saturating_sub(c.commit), "ipq_entry_len": 0,
        "ipq_resp_len": 0, "ipq_apply_len": c.commit.saturating_sub(c.applied),
        "wal": { "bytes": c.bytes, "last_seq": c.last },
        "peers": Value::from_iter(c.others.iter().map(other)),
    });
    for (key, id) in [("leader", c.leader), ("voted_for", c.vote)] {
        if id > 0 {
            row[key] = of(id).peer.into();
        }
    }
    if let Some(since) = js.cluster.as_ref().and_then(|cluster| cluster.led_since(group))
        && c.leads()
    {
        row["leader_since"] = rfc3339(since).into();
    }
    row
}
