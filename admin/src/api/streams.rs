//! Streams: lists, one in full, and every change of one.

use super::diagnosis::grouped;
use super::jetstream::{Goal, Review, ask, confirmed, differences, etag, goal, said, token, would};
use super::list::List;
use super::{Call, Outcome, done, json};
use crate::audit::Entry;
use crate::control::{REPLICAS_KEY, Reading};
use crate::history::short;
use crate::http::{Response, header};
use crate::problem::Problem;
use crate::time;
use crate::tracker::StreamRow;
use hyper::header::HeaderValue;
use serde::Deserialize;
use serde_json::{Value, json};

/// Share of a limit from which on a stream needs a look, percent.
const NEAR: u64 = 85;
/// Messages of a page of subjects.
const SUBJECTS: usize = 100_000;

/// Quick filters: their names, and which rows they have.
const FILTERS: [(&str, fn(&StreamRow) -> bool); 4] = [
    ("attention", |row| issues(row).iter().any(|i| i["level"] != "info")),
    ("near_limit", |row| {
        row.facts.max_bytes.is_some_and(|max| row.facts.bytes * 100 / max >= NEAR)
    }),
    ("no_consumers", |row| row.facts.consumers.is_empty()),
    ("one_replica", |row| row.facts.replicas == 1),
];

/// `GET /streams`
pub async fn list(call: Call) -> Outcome {
    let query = call.query();
    let (list, account, of_kind) = (List::new(&query)?, query.get("account"), query.get("kind"));
    let snapshot = call.look().await;
    let wanted = |row: &&StreamRow| {
        (account.is_empty() || row.facts.account == account)
            && (of_kind.is_empty() || kind(&row.facts.name) == of_kind)
    };
    let rows: Vec<&StreamRow> = snapshot.streams.iter().filter(wanted).collect();
    let mut counts = json!({ "all": rows.len() });
    for (name, has) in FILTERS {
        counts[name] = rows.iter().filter(|row| has(row)).count().into();
    }
    let filter = match query.get("filter") {
        "" => None,
        name => Some(FILTERS.iter().find(|(n, _)| *n == name).ok_or_else(|| {
            let names: Vec<&str> = FILTERS.iter().map(|(name, _)| *name).collect();
            Problem::invalid(format!("filter is one of {}", names.join(", ")))
        })?),
    };
    let rows = rows.into_iter().filter(|row| filter.is_none_or(|(_, has)| has(row)));
    let mut page = list.without(&snapshot.partial).page(rows.map(describe).collect())?;
    page.insert("counts".to_owned(), counts);
    Ok(json(200, &Value::Object(page)))
}

/// A stream as lists show it.
pub fn describe(row: &StreamRow) -> Value {
    let s = &row.facts;
    json!({
        "account": s.account,
        "name": s.name,
        "kind": kind(&s.name),
        "description": s.description,
        "subjects": s.subjects,
        "storage": s.storage,
        "retention": s.retention,
        "replicas": s.replicas,
        "leader": s.leader,
        "peers": s.peers,
        "messages": s.messages,
        "bytes": s.bytes,
        "max_bytes": s.max_bytes,
        "consumers": s.consumers.len(),
        "largest_lag": row.lag(),
        "in_msgs_per_s": row.in_msgs_per_s.map(short),
        "last_at": time::written(s.last_at),
        "sealed": s.sealed,
        "issues": issues(row),
    })
}

/// What a stream is used as, by the names that clients give.
fn kind(name: &str) -> &'static str {
    match name {
        n if n.starts_with("KV_") => "kv",
        n if n.starts_with("OBJ_") => "object",
        _ => "stream",
    }
}

/// What of a stream a person should know, the worst first.
pub fn issues(row: &StreamRow) -> Vec<Value> {
    let s = &row.facts;
    let issue =
        |level, code, message: String| json!({ "level": level, "code": code, "message": message });
    let mut found = Vec::new();
    if !s.fault.is_empty() {
        found.push(issue("bad", "fault", s.fault.clone()));
    }
    if let Some(peer) = s.peers.iter().find(|peer| !peer.current && s.leader.is_some()) {
        found.push(issue(
            "warn",
            "replica_behind",
            format!("Its replica on {} is behind or away", peer.name),
        ));
    }
    let stuck = row.paces.iter().filter(|p| p.stuck_since.is_some()).count();
    if stuck > 0 {
        let text = if stuck == 1 {
            "One consumer is stuck".into()
        } else {
            format!("{stuck} consumers are stuck")
        };
        found.push(issue("warn", "consumer_stuck", text));
    }
    if let Some(max) = s.max_bytes.filter(|max| s.bytes * 100 / max >= NEAR) {
        let level = if s.bytes * 100 >= max * 95 { "bad" } else { "warn" };
        let text = format!("{} % of its size limit", s.bytes * 100 / max);
        found.push(issue(level, "near_limit", text));
    }
    let unlimited = s.max_bytes.is_none() && s.max_messages.is_none() && s.max_age.is_none();
    if unlimited && s.retention == "limits" && s.fault.is_empty() && !s.sealed {
        found.push(issue("info", "no_limit", "Grows without any limit".to_owned()));
    }
    found
}

/// What of a configuration is allowed and perhaps not meant.
fn advice(call: &Call, config: &Value) -> Vec<Value> {
    let limit = |key: &str| config[key].as_i64().is_some_and(|n| n > 0);
    let note = |code: &str, message: &str| json!({ "code": code, "message": message });
    let mut found = Vec::new();
    let limited = ["max_bytes", "max_age", "max_msgs"].iter().filter(|key| limit(key)).count();
    if limited == 0 && config["retention"] == "limits" {
        found.push(note(
            "no_limit",
            "Without a limit of age, size or messages it grows until the disk is full.",
        ));
    }
    if limited > 1 {
        found.push(note(
            "several_limits",
            "Several limits can delete messages here; the one reached first counts.",
        ));
    }
    let subjects = config["subjects"].as_array().map_or(&[][..], |s| s);
    if subjects.iter().any(|s| s == ">") {
        found.push(note(
            "catches_all",
            "The subject > catches every message of the account, also answers to requests.",
        ));
    }
    if config["num_replicas"] == 1 && call.plane.control.nodes().len() >= 3 {
        found.push(note(
            "one_replica",
            "With one replica it is unavailable whenever its node is, and lost with that disk.",
        ));
    }
    if config["storage"] == "memory" {
        found.push(note("memory", "Kept in memory: a restart of the server empties it."));
    }
    found
}

/// Account and stream of a path.
pub fn names(call: &Call) -> Result<(&str, &str), Problem> {
    Ok((&call.params[0], token("stream", &call.params[1])?))
}

/// What JetStream says of a stream, as the API shows it.
pub async fn read(call: &Call, account: &str, name: &str) -> Result<Value, Problem> {
    let info = ask(call, account, &format!("STREAM.INFO.{name}"), &Value::Null).await?;
    let snapshot = call.look().await;
    let row = snapshot.streams.iter().find(|r| r.facts.account == account && r.facts.name == name);
    let tag = etag(&info["created"], &info["config"]);
    let leader = &info["cluster"]["leader"];
    let mut replicas = vec![json!({ "name": leader, "leader": true, "current": true, "lag": 0 })];
    for peer in info["cluster"]["replicas"].as_array().map_or(&[][..], |r| r) {
        let lag = peer["lag"].as_u64().unwrap_or_default();
        let current = &peer["current"];
        replicas
            .push(json!({ "name": peer["name"], "leader": false, "current": current, "lag": lag }));
    }
    Ok(json!({
        "account": account,
        "name": name,
        "kind": kind(name),
        "created_at": info["created"],
        "config": info["config"],
        "state": info["state"],
        "in_msgs_per_s": row.and_then(|r| r.in_msgs_per_s).map(short),
        "replicas": replicas,
        "mirror": info.get("mirror"),
        "sources": info.get("sources"),
        "consumers": info["state"]["consumer_count"],
        "largest_lag": row.and_then(StreamRow::lag),
        "issues": row.map(issues).unwrap_or_default(),
        "advice": advice(call, &info["config"]),
        "etag": tag,
    }))
}

/// An answer with its `ETag`.
pub fn tagged(status: u16, document: &Value) -> Response {
    let mut response = json(status, document);
    let tag = document["etag"].as_str().map(|tag| HeaderValue::try_from(format!("\"{tag}\"")));
    if let Some(Ok(tag)) = tag {
        response.reply.headers.push((header::ETAG, tag));
    }
    response
}

/// `GET /accounts/{a}/streams/{s}`
pub async fn get(call: Call) -> Outcome {
    let (account, name) = names(&call)?;
    Ok(tagged(200, &read(&call, account, name).await?))
}

/// What is there, unless there is nothing.
async fn current(call: &Call, account: &str, name: &str) -> Result<Option<Value>, Problem> {
    match read(call, account, name).await {
        Ok(stream) => Ok(Some(stream)),
        // 10059: no such stream.
        Err(e) if e.js_code() == Some(10059) => Ok(None),
        Err(e) => Err(e),
    }
}

/// Whether a change of the configuration takes messages away.
fn takes_away(path: &str, from: &Value, to: &Value) -> bool {
    let limit = |v: &Value| v.as_i64().filter(|n| *n > 0).unwrap_or(i64::MAX);
    ["max_msgs", "max_bytes", "max_age", "max_msgs_per_subject"].contains(&path)
        && limit(to) < limit(from)
}

/// `PUT /accounts/{a}/streams/{s}`
pub async fn put(call: Call) -> Outcome {
    let (account, name) = names(&call)?;
    let mut config: Value = call.body()?;
    if !config.is_object() {
        return Err(Problem::invalid("The body has to be the configuration of a stream"));
    }
    if config["name"].is_null() {
        config["name"] = name.into();
    }
    let _alone = call.plane.edit(name).await;
    let before = current(&call, account, name).await?;
    let goal = goal(&call, before.as_ref().and_then(|b| b["etag"].as_str()))?;
    let old = before.as_ref().map_or(Value::Null, |b| b["config"].clone());
    let old = if goal == Goal::Create { json!({}) } else { old };
    default_replicas(&call, &mut config);
    if call.is_rehearsal() {
        let checked = call.plane.control.check_stream(account, name, &config).await;
        let review = match checked {
            Err(error) => Review { error: Some(Problem::jetstream(&error)), ..Review::default() },
            Ok(new) => Review {
                changes: said(differences(&old, &new, &takes_away), goal, &config),
                warnings: advice(&call, &new),
                impact: beyond_limits(&call, &before.unwrap_or_default()["state"], &new).await,
                result: new,
                ..Review::default()
            },
        };
        return Ok(json(200, &review.json()));
    }
    let (verb, action, status) = match goal {
        Goal::Create => ("CREATE", "create", 201),
        Goal::Edit => ("UPDATE", "edit", 200),
    };
    let made = ask(&call, account, &format!("STREAM.{verb}.{name}"), &config).await?;
    call.plane.tracker.forget();
    let done = if goal == Goal::Create { "Created" } else { "Changed" };
    call.note(Entry {
        action,
        object: format!("stream {name}"),
        account: account.to_owned(),
        text: format!("{done} stream {name} in {account}"),
        changes: said(differences(&old, &made["config"], &takes_away), goal, &config),
    });
    Ok(tagged(status, &read(&call, account, name).await?))
}

/// What the limits of messages, size and age in `config` take from the stream of the path, which
/// has this `state`. An estimate: it takes messages to be of one size and without gaps.
async fn beyond_limits(call: &Call, state: &Value, config: &Value) -> [u64; 4] {
    let [messages, bytes] =
        ["messages", "bytes"].map(|key| state[key].as_u64().unwrap_or_default());
    let Some(size) = bytes.checked_div(messages) else { return [0; 4] };
    let over = |n: u64, key: &str| {
        config[key].as_u64().filter(|max| *max > 0).map_or(0, |max| n.saturating_sub(max))
    };
    let mut gone = over(messages, "max_msgs").max(over(bytes, "max_bytes").div_ceil(size.max(1)));
    if let Some(age) = config["max_age"].as_i64().filter(|age| *age > 0) {
        let since = (time::now() - age).max(0);
        let reading = Reading { from_at: Some(since), most: 1, ..Reading::default() };
        if let Ok(page) = call.plane.control.read(&call.params[0], &call.params[1], reading).await {
            let kept = page.messages.first().filter(|m| m.at >= since);
            gone = gone.max(kept.map_or(messages, |m| m.seq.saturating_sub(page.first_seq)));
        }
    }
    let gone = gone.min(messages);
    [gone, gone * size, 0, 0]
}

/// In a managed cluster a file stream that names no number of replicas has the cluster's, also
/// when that changes; until it names another one.
fn default_replicas(call: &Call, config: &mut Value) {
    let state = call.plane.store.state();
    let Some(settings) = state.runtime.settings.as_ref().filter(|_| call.plane.is_managed()) else {
        return;
    };
    if config["num_replicas"].is_null() || config["num_replicas"] == 0 {
        config["num_replicas"] = settings.replicas.into();
        if config["storage"] != "memory"
            && matches!(config["metadata"], Value::Null | Value::Object(_))
        {
            config["metadata"][REPLICAS_KEY] = "default".into();
        }
    } else if config["num_replicas"] != settings.replicas
        && let Some(Value::Object(metadata)) = config.get_mut("metadata")
    {
        metadata.remove(REPLICAS_KEY);
    }
}

/// What goes with a stream.
fn impact(stream: &Value) -> [u64; 4] {
    let n = |key: &str| stream["state"][key].as_u64().unwrap_or_default();
    [n("messages"), n("bytes"), n("consumer_count"), 0]
}

/// `DELETE /accounts/{a}/streams/{s}`
pub async fn delete(call: Call) -> Outcome {
    let (account, name) = names(&call)?;
    confirmed(&call, name)?;
    // One that cannot be served is deleted all the same: that gives it up.
    let stream = read(&call, account, name).await.unwrap_or_default();
    if call.is_rehearsal() {
        return Ok(json(200, &Review { impact: impact(&stream), ..Review::default() }.json()));
    }
    ask(&call, account, &format!("STREAM.DELETE.{name}"), &Value::Null).await?;
    call.plane.tracker.forget();
    let messages = grouped(impact(&stream)[0]);
    call.note(Entry {
        action: "delete",
        object: format!("stream {name}"),
        account: account.to_owned(),
        text: format!("Deleted stream {name} in {account} with {messages} messages"),
        changes: Vec::new(),
    });
    Ok(done())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Purge {
    #[serde(default)]
    subject: String,
    keep: Option<u64>,
    up_to_seq: Option<u64>,
}

/// `POST …/actions/purge`
pub async fn purge(call: Call) -> Outcome {
    let (account, name) = names(&call)?;
    confirmed(&call, name)?;
    let Purge { subject, keep, up_to_seq } = call.body()?;
    if call.is_rehearsal() {
        let stream = read(&call, account, name).await?;
        let [messages, bytes, ..] = impact(&stream);
        let whole = subject.is_empty() && keep.is_none() && up_to_seq.is_none();
        let messages = match (whole, subject.is_empty()) {
            (true, _) => messages,
            (false, true) => of_numbers(&stream, keep, up_to_seq),
            (false, false) => {
                let counts = counts(&call, account, name, &subject).await?;
                counts.iter().map(|(_, n)| n).sum::<u64>().saturating_sub(keep.unwrap_or(0))
            }
        };
        let bytes = if whole { bytes } else { 0 };
        let impact = [messages, bytes, 0, 0];
        return Ok(json(200, &Review { impact, ..Review::default() }.json()));
    }
    let mut body = json!({});
    if !subject.is_empty() {
        body["filter"] = subject.as_str().into();
    }
    if let Some(keep) = keep {
        body["keep"] = keep.into();
    }
    if let Some(seq) = up_to_seq {
        // JetStream purges up to the one before.
        body["seq"] = seq.saturating_add(1).into();
    }
    let answer = ask(&call, account, &format!("STREAM.PURGE.{name}"), &body).await?;
    call.plane.tracker.forget();
    let purged = answer["purged"].as_u64().unwrap_or_default();
    call.note(Entry {
        action: "purge",
        object: format!("stream {name}"),
        account: account.to_owned(),
        text: format!("Purged {} messages from stream {name} in {account}", grouped(purged)),
        changes: Vec::new(),
    });
    Ok(json(200, &json!({ "purged": purged })))
}

/// How many messages a purge by number takes at most.
fn of_numbers(stream: &Value, keep: Option<u64>, up_to: Option<u64>) -> u64 {
    let n = |key: &str| stream["state"][key].as_u64().unwrap_or_default();
    let there = n("messages");
    match (keep, up_to) {
        (Some(keep), _) => there.saturating_sub(keep),
        (None, Some(seq)) => there.min(seq.saturating_add(1).saturating_sub(n("first_seq"))),
        (None, None) => there,
    }
}

/// `POST …/actions/seal`
pub async fn seal(call: Call) -> Outcome {
    let (account, name) = names(&call)?;
    confirmed(&call, name)?;
    let stream = read(&call, account, name).await?;
    let mut config = stream["config"].clone();
    config["sealed"] = true.into();
    if call.is_rehearsal() {
        let changes = differences(&stream["config"], &config, &|_, _, _| true);
        return Ok(json(200, &Review { changes, ..Review::default() }.json()));
    }
    ask(&call, account, &format!("STREAM.UPDATE.{name}"), &config).await?;
    call.plane.tracker.forget();
    call.note(Entry {
        action: "seal",
        object: format!("stream {name}"),
        account: account.to_owned(),
        text: format!("Sealed stream {name} in {account} for ever"),
        changes: Vec::new(),
    });
    Ok(tagged(200, &read(&call, account, name).await?))
}

/// Messages by subject, the most first.
async fn counts(
    call: &Call,
    account: &str,
    name: &str,
    filter: &str,
) -> Result<Vec<(String, u64)>, Problem> {
    let mut found: Vec<(String, u64)> = Vec::new();
    loop {
        let body = json!({ "subjects_filter": filter, "offset": found.len() });
        let info = ask(call, account, &format!("STREAM.INFO.{name}"), &body).await?;
        let page = info["state"]["subjects"].as_object().cloned().unwrap_or_default();
        let total = info["total"].as_u64().unwrap_or_default() as usize;
        let empty = page.is_empty();
        found.extend(page.into_iter().map(|(s, n)| (s, n.as_u64().unwrap_or_default())));
        if empty || found.len() >= total.min(SUBJECTS) {
            break;
        }
    }
    found.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
    Ok(found)
}

/// `GET …/subjects`
pub async fn subjects(call: Call) -> Outcome {
    let (account, name) = names(&call)?;
    let query = call.query();
    let filter = match query.get("filter") {
        "" => ">",
        filter => filter,
    };
    let counts = counts(&call, account, name, filter).await?;
    let rows = counts.into_iter().map(|(s, n)| json!({ "subject": s, "messages": n }));
    Ok(json(200, &Value::Object(List::new(&query)?.page(rows.collect())?)))
}

/// `DELETE …/messages/{seq}`
pub async fn delete_message(call: Call) -> Outcome {
    let (account, name) = names(&call)?;
    let seq: u64 = call.params[2]
        .parse()
        .map_err(|_| Problem::invalid("The number of a message has only digits"))?;
    if call.is_rehearsal() {
        ask(&call, account, &format!("STREAM.MSG.GET.{name}"), &json!({ "seq": seq })).await?;
        return would("message", seq.into(), Value::Null);
    }
    let what = format!("STREAM.MSG.DELETE.{name}");
    ask(&call, account, &what, &json!({ "seq": seq })).await?;
    call.plane.tracker.forget();
    call.note(Entry {
        action: "delete",
        object: format!("message {seq} of {name}"),
        account: account.to_owned(),
        text: format!("Deleted message {seq} from stream {name} in {account}"),
        changes: Vec::new(),
    });
    Ok(done())
}
