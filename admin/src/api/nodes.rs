//! The servers of the cluster: who leads what, and who may restart now.

use super::jetstream::{ask, confirmed, would};
use super::list::List;
use super::streams::{names, read};
use super::{Call, Outcome, done, json};
use crate::audit::Entry;
use crate::cluster::Question;
use crate::control::StreamFacts;
use crate::problem::{Kind, Problem};
use serde::Deserialize;
use serde_json::{Value, json};

/// Reasons that are told for one server.
const REASONS: usize = 10;

/// What stands still while `node` is away; nothing: it may restart.
fn restart_risks(node: &str, nodes: &[Value], streams: &[&StreamFacts]) -> Vec<String> {
    let stays =
        |name: &str| name != node && nodes.iter().any(|n| n["name"] == name && n["state"] == "ok");
    let voters: Vec<&str> =
        nodes.iter().filter(|n| n["votes"] == true).filter_map(|n| n["name"].as_str()).collect();
    let left = voters.iter().filter(|name| stays(name)).count();
    let mut risks = Vec::new();
    if nodes.len() == 1 {
        return vec!["It is the only node: clients wait until it is back".to_owned()];
    } else if voters.contains(&node) && left <= voters.len() / 2 {
        risks.push(format!(
            "The cluster would have {left} of {} voters, which is no quorum",
            voters.len()
        ));
    }
    for s in streams.iter().filter(|s| s.peers.iter().any(|p| p.name == node)) {
        let (all, left) =
            (s.peers.len(), s.peers.iter().filter(|p| p.current && stays(&p.name)).count());
        let why = match all {
            _ if s.is_moving => "is changing its replicas".to_owned(),
            1 if s.storage == "memory" => "is only in its memory and would be emptied".to_owned(),
            1 => "has its only replica there".to_owned(),
            _ if left <= all / 2 => {
                format!("would have {left} of {all} replicas in step, which is no quorum")
            }
            _ => continue,
        };
        risks.push(format!("{} in {} {why}", s.name, s.account));
    }
    risks
}

/// `GET /nodes`
pub async fn list(call: Call) -> Outcome {
    let (snapshot, nodes) = tokio::join!(call.look(), call.plane.nodes());
    let streams: Vec<&StreamFacts> = snapshot.streams.iter().map(|row| &row.facts).collect();
    let describe = |node: &Value| {
        let (mut row, name) = (node.clone(), node["name"].as_str().unwrap_or_default());
        let own = || streams.iter().flat_map(|s| &s.peers).filter(|p| p.name == name);
        let risks = restart_risks(name, &nodes, &streams);
        let reasons = &risks[..risks.len().min(REASONS)];
        row["restart_safety"] =
            json!({ "safe": risks.is_empty(), "reasons": reasons, "total": risks.len() });
        row["leads"] = streams.iter().filter(|s| s.leader.as_deref() == Some(name)).count().into();
        row["replicas"] = own().count().into();
        row["behind"] = own().map(|p| p.lag).sum::<u64>().into();
        row
    };
    let list = List::new(&call.query())?.without(&snapshot.partial);
    Ok(json(200, &Value::Object(list.page(nodes.iter().map(describe).collect())?)))
}

/// `GET /leafnodes`
pub async fn leafnodes(call: Call) -> Outcome {
    let (told, partial) = call.plane.ask_all::<Vec<Value>>(Question::Leafnodes).await;
    let mut rows = Vec::new();
    for (node, own) in told {
        for mut row in own {
            super::extend(&mut row, json!({ "node": node }));
            rows.push(row);
        }
    }
    rows.sort_by_key(|row| row["connected"] == true);
    let list = List::new(&call.query())?.without(&partial);
    Ok(json(200, &Value::Object(list.page(rows)?)))
}

/// `GET /raft/groups`
pub async fn groups(call: Call) -> Outcome {
    let (snapshot, query) = (call.look().await, call.query());
    let only_troubled = match query.get("filter") {
        "" => false,
        "attention" => true,
        _ => return Err(Problem::invalid("filter is attention")),
    };
    let rows = snapshot.streams.iter().map(|row| &row.facts).filter_map(|s| {
        let state = match () {
            () if s.leader.is_none() => "no_leader",
            () if s.is_moving => "moving",
            () if s.peers.iter().any(|p| !p.current) => "behind",
            () if only_troubled => return None,
            () => "ok",
        };
        Some(json!({ "account": s.account, "stream": s.name, "leader": s.leader, "peers": s.peers, "state": state }))
    });
    let mut page = List::new(&query)?.without(&snapshot.partial).page(rows.collect())?;
    page.insert("counts".to_owned(), json!({ "all": snapshot.streams.len() }));
    Ok(json(200, &Value::Object(page)))
}

/// The server of the path.
fn node(call: &Call) -> Result<(&str, Value), Problem> {
    let (name, nodes) = (call.params[0].as_str(), call.plane.control.nodes());
    let found = nodes.iter().find(|n| n["name"] == name).cloned();
    let found = found.ok_or_else(|| Problem::missing(format!("There is no node {name}")))?;
    if nodes.len() == 1 {
        return Err(Problem::new(
            Kind::Prerequisite,
            format!("{name} is the only node: add others first"),
        ));
    }
    Ok((name, found))
}

async fn ask_system(call: &Call, what: &str, body: &Value) -> Result<Value, Problem> {
    let system = call.plane.control.system();
    ask(call, system["system_account"].as_str().unwrap_or_default(), what, body).await
}

fn told(call: &Call, action: &'static str, text: String) {
    call.plane.tracker.forget();
    let (object, account) = match &call.params[..] {
        [account, stream] => (format!("stream {stream}"), account.clone()),
        _ => (format!("node {}", call.params[0]), String::new()),
    };
    call.note(Entry { action, object, account, text, changes: Vec::new() });
}

/// `POST /nodes/{n}/actions/stepdown`
pub async fn step_down(call: Call) -> Outcome {
    let (name, node) = node(&call)?;
    if node["leader"] != true {
        return Err(Problem::new(Kind::Prerequisite, format!("{name} does not lead the cluster")));
    }
    if call.is_rehearsal() {
        return would("leader", name.into(), Value::Null);
    }
    ask_system(&call, "META.LEADER.STEPDOWN", &Value::Null).await?;
    told(&call, "stepdown", format!("Had {name} step down as leader of the cluster"));
    Ok(done())
}

/// `POST /nodes/{n}/actions/drain`
pub async fn drain(call: Call) -> Outcome {
    let (name, node) = node(&call)?;
    call.plane.tracker.forget();
    let snapshot = call.look().await;
    let led: Vec<&StreamFacts> = snapshot
        .streams
        .iter()
        .map(|row| &row.facts)
        .filter(|s| s.leader.as_deref() == Some(name))
        .collect();
    let movable: Vec<&StreamFacts> = led
        .iter()
        .copied()
        .filter(|s| s.peers.iter().any(|p| p.current && p.name != name))
        .collect();
    if call.is_rehearsal() {
        return would("leads", led.len().into(), (led.len() - movable.len()).into());
    }
    let mut moved = 0;
    for s in movable {
        let what = format!("STREAM.LEADER.STEPDOWN.{}", s.name);
        moved += usize::from(ask(&call, &s.account, &what, &Value::Null).await.is_ok());
    }
    told(&call, "drain", format!("Moved the leaders of {moved} streams away from {name}"));
    if node["leader"] == true {
        ask_system(&call, "META.LEADER.STEPDOWN", &Value::Null).await?;
    }
    Ok(json(200, &json!({ "moved": moved, "left": led.len() - moved })))
}

/// `POST /nodes/{n}/actions/remove`
pub async fn remove(call: Call) -> Outcome {
    let (name, node) = node(&call)?;
    confirmed(&call, name)?;
    let wanted = call.plane.store.state().runtime.settings.as_ref().map_or(0, |s| s.replicas);
    let running = call.plane.control.nodes().iter().filter(|n| n["state"] == "ok").count();
    if node["state"] == "ok" && running <= wanted {
        let detail =
            format!("The settings want {wanted} replicas: choose fewer, or add a node first");
        return Err(Problem::new(Kind::Prerequisite, detail));
    }
    if call.is_rehearsal() {
        return would("node", name.into(), Value::Null);
    }
    ask_system(&call, "SERVER.REMOVE", &json!({ "peer": name })).await?;
    told(&call, "remove", format!("Removed {name} from the cluster"));
    Ok(done())
}

/// `POST …/streams/{s}/actions/stepdown`
pub async fn step_down_stream(call: Call) -> Outcome {
    let (account, name) = names(&call)?;
    let stream = read(&call, account, name).await?;
    if stream["replicas"][1].is_null() {
        return Err(Problem::new(
            Kind::Prerequisite,
            format!("{name} has one replica: no other could lead"),
        ));
    }
    if call.is_rehearsal() {
        return would("leader", stream["replicas"][0]["name"].clone(), Value::Null);
    }
    ask(&call, account, &format!("STREAM.LEADER.STEPDOWN.{name}"), &Value::Null).await?;
    told(&call, "stepdown", format!("Had the leader of {name} in {account} step down"));
    Ok(done())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Peer {
    peer: String,
}

/// `POST …/streams/{s}/actions/remove-peer`
pub async fn remove_peer(call: Call) -> Outcome {
    let ((account, name), Peer { peer }) = (names(&call)?, call.body()?);
    let stream = read(&call, account, name).await?;
    if !stream["replicas"].as_array().is_some_and(|all| all.iter().any(|r| r["name"] == peer)) {
        return Err(Problem::missing(format!("{name} has no replica on {peer}")));
    }
    if call.is_rehearsal() {
        return would("replica", peer.into(), Value::Null);
    }
    ask(&call, account, &format!("STREAM.PEER.REMOVE.{name}"), &json!({ "peer": peer })).await?;
    told(
        &call,
        "remove-peer",
        format!("Moved the replica of {name} in {account} away from {peer}"),
    );
    Ok(done())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::Replica;

    #[test]
    fn a_node_may_restart_if_every_quorum_holds_without_it() {
        let safe = |gone: &str, on: &[&str], behind: &str| {
            let all = ["a", "b", "c", "d"];
            let state = |name| if name == gone { "gone" } else { "ok" };
            let nodes =
                all.map(|name| json!({ "name": name, "state": state(name), "votes": name != "d" }));
            let peers = on
                .iter()
                .map(|name| Replica { name: (*name).into(), current: *name != behind, lag: 0 })
                .collect();
            let stream = StreamFacts { peers, ..StreamFacts::default() };
            all.into_iter()
                .filter(|name| restart_risks(name, &nodes, &[&stream]).is_empty())
                .collect::<String>()
        };
        assert_eq!(safe("", &["b", "c", "d"], ""), "abcd");
        assert_eq!(safe("", &["b", "c", "d"], "d"), "ad");
        assert_eq!(safe("d", &["b", "c", "d"], ""), "ad", "its leader has not noticed yet");
        assert_eq!(safe("a", &[], ""), "ad");
        assert_eq!(safe("", &["b"], ""), "acd");
    }
}
