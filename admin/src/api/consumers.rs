//! Consumers: lists, one with its diagnosis, and every change of one.

use super::diagnosis::{diagnose, state};
use super::jetstream::{Goal, Review, ask, confirmed, differences, etag, goal, said, token, would};
use super::list::{Columns, List};
use super::streams::tagged;
use super::{Call, Outcome, done, json};
use crate::audit::Entry;
use crate::control::{ConsumerFacts, Message, Reading, StreamFacts, Unacked};
use crate::history::short;
use crate::problem::Problem;
use crate::time::{self, SECOND, now};
use crate::tracker::{Pace, StreamRow};
use serde::Deserialize;
use serde_json::{Value, json};
use std::cmp::Reverse;

/// States that are quick filters.
const FILTERS: [&str; 3] = ["stuck", "behind", "paused"];
/// Most filters of a consumer for which its stream is searched, one by one.
const MAX_FILTERS: usize = 16;

/// `GET /consumers`
pub async fn list(call: Call) -> Outcome {
    let query = call.query();
    let (list, filter) = (List::new(&query)?, query.get("filter"));
    if !filter.is_empty() && !FILTERS.contains(&filter) {
        return Err(Problem::invalid(format!("filter is one of {}", FILTERS.join(", "))));
    }
    let (account, stream) = (query.get("account"), query.get("stream"));
    let snapshot = call.look().await;
    let wanted = |row: &&StreamRow| {
        (account.is_empty() || row.facts.account == account)
            && (stream.is_empty() || row.facts.name == stream)
    };
    let streams = snapshot.streams.iter().filter(wanted);
    let all = streams.flat_map(|row| row.consumers().map(move |(c, pace)| (row, c, pace)));
    let (mut total, mut counted) = (0, [0; FILTERS.len()]);
    let mut rows = Vec::new();
    for (row, c, pace) in all {
        let state = state(c, pace).0;
        total += 1;
        if let Some(at) = FILTERS.iter().position(|name| *name == state) {
            counted[at] += 1;
        }
        if filter.is_empty() || filter == state {
            rows.push(Row(row, c, pace));
        }
    }
    // The largest lag first, unless another order is wanted.
    rows.sort_by_key(|Row(_, c, _)| Reverse(c.pending));
    let mut page = list.without(&snapshot.partial).page_of(rows)?;
    let mut counts = json!({ "all": total });
    FILTERS.iter().zip(counted).for_each(|(name, n)| counts[*name] = n.into());
    page.insert("counts".to_owned(), counts);
    Ok(json(200, &Value::Object(page)))
}

/// A consumer as lists show it.
struct Row<'a>(&'a StreamRow, &'a ConsumerFacts, &'a Pace);

impl Columns for Row<'_> {
    const TEXTS: &'static [&'static str] =
        &["account", "stream", "name", "mode", "filters", "state", "text"];
    const OTHERS: &'static [&'static str] = &[
        "durable",
        "lag",
        "lag_per_s",
        "ack_pending",
        "max_ack_pending",
        "redelivered",
        "waiting",
        "out_msgs_per_s",
        "eta_s",
        "stuck_s",
    ];

    fn column(&self, name: &str) -> Value {
        let Self(stream, c, pace) = *self;
        match name {
            "account" => json!(stream.facts.account),
            "stream" => json!(stream.facts.name),
            "name" => json!(c.name),
            "mode" => json!(if c.push { "push" } else { "pull" }),
            "filters" => json!(c.filters),
            "state" => state(c, pace).0.into(),
            "text" => state(c, pace).1.into(),
            "durable" => c.durable.into(),
            "lag" => c.pending.into(),
            "lag_per_s" => pace.lag_per_s.map(short).into(),
            "ack_pending" => c.ack_pending.into(),
            "max_ack_pending" => c.max_ack_pending.into(),
            "redelivered" => c.redelivered.into(),
            "waiting" => c.waiting.into(),
            "out_msgs_per_s" => pace.out_msgs_per_s.map(short).into(),
            // How long it takes to catch up at this pace.
            "eta_s" => match (c.pending, pace.lag_per_s) {
                (0, _) => short(0.0),
                (lag, Some(grows)) if grows < 0.0 => short(lag as f64 / -grows),
                _ => Value::Null,
            },
            "stuck_s" => pace.stuck_since.map(|since| (now() - since) / SECOND).into(),
            _ => Value::Null,
        }
    }
}

/// Account, stream and consumer of a path.
fn names(call: &Call) -> Result<[&str; 3], Problem> {
    let [account, stream, consumer] = [0, 1, 2].map(|i| call.params[i].as_str());
    Ok([account, token("stream", stream)?, token("consumer", consumer)?])
}

async fn read(call: &Call, [account, stream, name]: [&str; 3]) -> Result<Value, Problem> {
    let info = ask(call, account, &format!("CONSUMER.INFO.{stream}.{name}"), &Value::Null).await?;
    let tag = etag(&info["created"], &info["config"]);
    let snapshot = call.look().await;
    let row =
        snapshot.streams.iter().find(|r| r.facts.account == account && r.facts.name == stream);
    let found = row.and_then(|row| {
        let (c, pace) = row.consumers().find(|(c, _)| c.name == name)?;
        Some((row, now_as(c, &info), pace))
    });
    let mut document = json!({ "account": account, "stream": stream, "name": name });
    if let Some((row, c, pace)) = found {
        let unacked = call.plane.control.unacked(account, stream, name).await;
        document = Row(row, &c, pace).describe();
        let is_unused = c.pending == 0 && c.delivered == 0 && row.facts.messages > 0;
        let misses_all = is_unused
            && !c.filters.is_empty()
            && first_match(call, &row.facts, &c, 1).await == Some(None);
        document["diagnosis"] = diagnose(&c, pace, &unacked, misses_all);
        let next = info["delivered"]["stream_seq"].as_u64().unwrap_or_default().saturating_add(1);
        let oldest = match unacked.first() {
            None if c.pending > 0 => first_match(call, &row.facts, &c, next).await.flatten(),
            first => first.map(|m| m.stored_at),
        };
        document["oldest_at"] = time::written(oldest.unwrap_or_default());
        let shown = |m: &Unacked| json!({ "seq": m.seq, "deliveries": m.deliveries, "stored_at": time::written(m.stored_at) });
        document["unacked"] = unacked.iter().map(shown).collect();
    }
    document["created_at"] = info["created"].clone();
    document["config"] = info["config"].clone();
    document["info"] = info;
    document["etag"] = tag.into();
    Ok(document)
}

/// When the first message from `seq` on was stored that a consumer's filters match, ns. The outer
/// `None`: that is not known.
async fn first_match(
    call: &Call,
    s: &StreamFacts,
    c: &ConsumerFacts,
    seq: u64,
) -> Option<Option<i64>> {
    if c.filters.len() > MAX_FILTERS {
        return None;
    }
    let mut times = Vec::new();
    for subject in if c.filters.is_empty() { vec![String::new()] } else { c.filters.clone() } {
        let reading = Reading { subject, from: Some(seq), most: 1, ..Reading::default() };
        let page = call.plane.control.read(&s.account, &s.name, reading).await.ok()?;
        times.extend(page.messages.first().map(|m| m.at));
    }
    Some(times.into_iter().min())
}

/// A consumer of the last look at all with its numbers of this moment.
fn now_as(c: &ConsumerFacts, info: &Value) -> ConsumerFacts {
    let n = |key: &str| info[key].as_u64().unwrap_or_default();
    let paused = info["paused"] == true;
    ConsumerFacts {
        pending: n("num_pending"),
        ack_pending: n("num_ack_pending"),
        redelivered: n("num_redelivered"),
        waiting: n("num_waiting"),
        bound: info["push_bound"] == true,
        paused_for: paused.then(|| info["pause_remaining"].as_i64().unwrap_or_default()),
        ..c.clone()
    }
}

/// `GET …/consumers/{c}`
pub async fn get(call: Call) -> Outcome {
    let names = names(&call)?;
    Ok(tagged(200, &read(&call, names).await?))
}

/// `PUT …/consumers/{c}`
pub async fn put(call: Call) -> Outcome {
    let [account, stream, name] = names(&call)?;
    let mut config: Value = call.body()?;
    if !config.is_object() {
        return Err(Problem::invalid("The body has to be the configuration of a consumer"));
    }
    if config["name"].is_null() {
        config["name"] = name.into();
    }
    let _alone = call.plane.edit(stream).await;
    let before = match read(&call, [account, stream, name]).await {
        Ok(consumer) => Some(consumer),
        // 10014: no such consumer.
        Err(e) if e.js_code() == Some(10014) => None,
        Err(e) => return Err(e),
    };
    let goal = goal(&call, before.as_ref().and_then(|b| b["etag"].as_str()))?;
    let old = match &before {
        Some(b) if goal == Goal::Edit => b["config"].clone(),
        _ => json!({}),
    };
    if call.is_rehearsal() {
        let checked = call.plane.control.check_consumer(account, stream, name, &config).await;
        let review = match checked {
            Err(error) => Review { error: Some(Problem::jetstream(&error)), ..Review::default() },
            Ok(new) => Review {
                changes: said(differences(&old, &new, &|_, _, _| false), goal, &config),
                result: new,
                ..Review::default()
            },
        };
        return Ok(json(200, &review.json()));
    }
    let (action, done, status) = match goal {
        Goal::Create => ("create", "Created", 201),
        Goal::Edit => ("edit", "Changed", 200),
    };
    let verb = if goal == Goal::Create { "create" } else { "update" };
    let body = json!({ "stream_name": stream, "config": config, "action": verb });
    let what = format!("CONSUMER.CREATE.{stream}.{name}");
    let made = ask(&call, account, &what, &body).await?;
    call.plane.tracker.forget();
    call.note(Entry {
        action,
        object: format!("consumer {name} of {stream}"),
        account: account.to_owned(),
        text: format!("{done} consumer {name} on {stream} in {account}"),
        changes: said(differences(&old, &made["config"], &|_, _, _| false), goal, &config),
    });
    Ok(tagged(status, &read(&call, [account, stream, name]).await?))
}

/// `DELETE …/consumers/{c}`
pub async fn delete(call: Call) -> Outcome {
    let [account, stream, name] = names(&call)?;
    confirmed(&call, name)?;
    if call.is_rehearsal() {
        let c = read(&call, [account, stream, name]).await?;
        let waiting = c["ack_pending"].as_u64().unwrap_or_default();
        let impact = [waiting, 0, 1, 0];
        return Ok(json(200, &Review { impact, ..Review::default() }.json()));
    }
    ask(&call, account, &format!("CONSUMER.DELETE.{stream}.{name}"), &Value::Null).await?;
    told(&call, "delete", "Deleted");
    Ok(done())
}

/// Notes what was done to the consumer of the path.
fn told(call: &Call, action: &'static str, said: &str) {
    let [account, stream, name] = [0, 1, 2].map(|i| call.params[i].as_str());
    call.plane.tracker.forget();
    call.note(Entry {
        action,
        object: format!("consumer {name} of {stream}"),
        account: account.to_owned(),
        text: format!("{said} consumer {name} on {stream} in {account}"),
        changes: Vec::new(),
    });
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Pause {
    until_at: Option<String>,
    for_s: Option<u32>,
}

/// `POST …/actions/pause`
pub async fn pause(call: Call) -> Outcome {
    let Pause { until_at, for_s } = call.body()?;
    let until = match (until_at, for_s) {
        (Some(at), None) => time::read(&at).ok_or_else(|| {
            Problem::invalid(format!("until_at: {at:?} is no time; write 2026-01-31T18:00:00Z"))
        })?,
        (None, Some(seconds)) => now() + i64::from(seconds) * SECOND,
        _ => return Err(Problem::invalid("Say until_at or for_s")),
    };
    if until <= now() {
        return Err(Problem::invalid("The end of the pause has to be in the future"));
    }
    set_pause(call, json!({ "pause_until": time::written(until) }), "pause", "Paused").await
}

/// `POST …/actions/resume`
pub async fn resume(call: Call) -> Outcome {
    set_pause(call, json!({}), "resume", "Resumed").await
}

async fn set_pause(call: Call, body: Value, action: &'static str, said: &str) -> Outcome {
    let [account, stream, name] = names(&call)?;
    if call.is_rehearsal() {
        let c = read(&call, [account, stream, name]).await?;
        return would(
            "pause_until",
            c["config"]["pause_until"].clone(),
            body["pause_until"].clone(),
        );
    }
    ask(&call, account, &format!("CONSUMER.PAUSE.{stream}.{name}"), &body).await?;
    told(&call, action, said);
    Ok(tagged(200, &read(&call, [account, stream, name]).await?))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reset {
    seq: Option<u64>,
}

/// `POST …/actions/reset`
pub async fn reset(call: Call) -> Outcome {
    let [account, stream, name] = names(&call)?;
    let Reset { seq } = call.body()?;
    // A consumer that is not there gets no answer from JetStream.
    let c = read(&call, [account, stream, name]).await?;
    if call.is_rehearsal() {
        let next =
            |of: &str| c["info"][of]["stream_seq"].as_u64().unwrap_or_default().saturating_add(1);
        return would(
            "next_seq",
            next("delivered").into(),
            seq.unwrap_or(next("ack_floor")).into(),
        );
    }
    let body = seq.map_or(Value::Null, |seq| json!({ "seq": seq }));
    ask(&call, account, &format!("CONSUMER.RESET.{stream}.{name}"), &body).await?;
    told(&call, "reset", "Reset");
    Ok(tagged(200, &read(&call, [account, stream, name]).await?))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Unpin {
    group: String,
}

/// `POST …/actions/unpin`
pub async fn unpin(call: Call) -> Outcome {
    let [account, stream, name] = names(&call)?;
    let Unpin { group } = call.body()?;
    let c = read(&call, [account, stream, name]).await?;
    let mut groups = c["info"]["priority_groups"].as_array().into_iter().flatten();
    let Some(found) = groups.find(|g| g["group"] == group) else {
        return Err(Problem::missing(format!("{name} has no priority group {group}")));
    };
    if call.is_rehearsal() {
        return would("pinned_client_id", found["pinned_client_id"].clone(), Value::Null);
    }
    let what = format!("CONSUMER.UNPIN.{stream}.{name}");
    ask(&call, account, &what, &json!({ "group": group })).await?;
    told(&call, "unpin", &format!("Unpinned the worker of group {group} of"));
    Ok(tagged(200, &read(&call, [account, stream, name]).await?))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Skip {
    seq: u64,
}

/// `POST …/actions/skip`
pub async fn skip(call: Call) -> Outcome {
    let [account, stream, name] = names(&call)?;
    let Skip { seq } = call.body()?;
    let unacked = call.plane.control.unacked(account, stream, name).await;
    let Some(m) = unacked.iter().find(|m| m.seq == seq) else {
        let detail = format!(
            "Message {seq} is not among the first that {name} has delivered and not got back"
        );
        return Err(Problem::missing(detail));
    };
    if call.is_rehearsal() {
        return would("unacknowledged", seq.into(), Value::Null);
    }
    // What a worker would say that gives the message up.
    let subject =
        format!("$JS.ACK.{stream}.{name}.{}.{seq}.{}.{}.0", m.deliveries, m.delivery, m.stored_at);
    let message =
        Message { subject: subject.into(), payload: "+TERM".into(), ..Message::default() };
    call.plane.control.publish(account, message).await;
    told(&call, "skip", &format!("Skipped message {seq} for"));
    Ok(tagged(200, &read(&call, [account, stream, name]).await?))
}
