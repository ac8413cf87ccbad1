//! Numbers over time, the log and the audit.

use super::{Call, Outcome, json};
use crate::cluster::Question;
use crate::history::{Columns, METRICS, RANGES, merged};
use crate::logs::{COMPONENTS, Wanted};
use crate::plane::Plane;
use crate::problem::Problem;
use crate::query::Query;
use crate::spool;
use crate::tracker::{CONSUMER_METRICS, STEP, STREAM_METRICS};
use serde_json::{Value, json};

/// Lines of the log unless asked otherwise, and at most.
const LINES: (i64, i64) = (500, 5000);

/// `GET /metrics/catalog`
pub async fn catalog(call: Call) -> Outcome {
    let history = call.plane.history.lock();
    let metrics =
        METRICS.iter().map(|(id, title, unit)| json!({ "id": id, "title": title, "unit": unit }));
    let ranges = RANGES.iter().enumerate().map(
        |(i, (id, seconds))| json!({ "id": id, "seconds": seconds, "available": history.has(i) }),
    );
    let items: Vec<Value> = metrics.collect();
    Ok(json(200, &json!({ "items": items, "ranges": ranges.collect::<Vec<_>>() })))
}

/// `GET /metrics/query`
pub async fn query(call: Call) -> Outcome {
    let query = call.query();
    let range = if query.get("range").is_empty() { "1h" } else { query.get("range") };
    let names: Vec<&str> = RANGES.iter().map(|(id, _)| *id).collect();
    let range = RANGES.iter().find(|(id, _)| *id == range);
    let (_, seconds) =
        range.ok_or_else(|| Problem::invalid(format!("range is one of {}", names.join(", "))))?;
    let consumer = query.get("consumer");
    let known: Vec<&str> = match query.get("stream") {
        "" => METRICS.iter().map(|(id, ..)| *id).collect(),
        _ if consumer.is_empty() => STREAM_METRICS.to_vec(),
        _ => CONSUMER_METRICS.to_vec(),
    };
    let columns = columns(query.get("ids"), &known)?;
    let ids: Vec<&str> = columns.iter().map(|i| known[*i]).collect();
    let found = match query.get("stream").rsplit_once('/') {
        Some((account, stream)) => {
            let found = call.plane.tracker.history([account, stream, consumer], *seconds, &columns);
            // What is new, or beyond the limit, has no points.
            found.unwrap_or(Columns {
                step: STEP,
                times: Vec::new(),
                values: vec![Vec::new(); ids.len()],
            })
        }
        None if !query.get("stream").is_empty() => {
            return Err(Problem::invalid("stream is ACCOUNT/NAME"));
        }
        None => {
            let question =
                Question::History(*seconds, ids.iter().map(ToString::to_string).collect());
            let (all, partial) = call.plane.ask_all(question).await;
            let mut answer = merged(&all, &ids);
            answer["partial"] = partial.into();
            return Ok(json(200, &answer));
        }
    };
    Ok(json(200, &found.json(&call.plane.name, &ids)))
}

/// Places of `ids` among those known; all without any.
fn columns(ids: &str, known: &[&str]) -> Result<Vec<usize>, Problem> {
    if ids.is_empty() {
        return Ok((0..known.len()).collect());
    }
    let find = |id: &str| {
        let unknown = || Problem::invalid(format!("{id} is none of {}", known.join(", ")));
        known.iter().position(|k| *k == id).ok_or_else(unknown)
    };
    ids.split(',').take(known.len()).map(find).collect()
}

/// Which lines of the log a query wants: of a level and all that are worse.
pub fn wanted(query: &Query) -> Result<Wanted, Problem> {
    const LEVELS: [&str; 6] = ["FTL", "ERR", "WRN", "INF", "DBG", "TRC"];
    let levels = match query.get("level") {
        "" => Vec::new(),
        level => {
            let at = LEVELS.iter().position(|l| *l == level);
            let at = at.ok_or_else(|| {
                Problem::invalid(format!("level is one of {}", LEVELS[1..].join(", ")))
            })?;
            LEVELS[..=at].to_vec()
        }
    };
    let component = query.get("component").to_owned();
    if !component.is_empty() && !COMPONENTS.contains(&component.as_str()) {
        return Err(Problem::invalid(format!("component is one of {}", COMPONENTS.join(", "))));
    }
    Ok(Wanted { levels, component, text: query.get("q").to_lowercase() })
}

fn limit(query: &Query) -> Result<usize, Problem> {
    match query.int("limit").map_err(Problem::invalid)? {
        0 => Ok(LINES.0 as usize),
        n if (1..=LINES.1).contains(&n) => Ok(n as usize),
        _ => Err(Problem::invalid(format!("limit has to be between 1 and {}", LINES.1))),
    }
}

/// The rows of servers in one list, each with its `node`.
pub fn with_nodes(all: impl IntoIterator<Item = (String, Vec<Value>)>) -> Vec<Value> {
    let mut out = Vec::new();
    for (node, mut rows) in all {
        rows.iter_mut().for_each(|row| super::extend(row, json!({ "node": node })));
        out.append(&mut rows);
    }
    out
}

/// `GET /logs`
pub async fn logs(call: Call) -> Outcome {
    let own = own_logs(&call.plane, &call.request.query)?;
    let (mut all, partial) =
        call.plane.ask_others(&Question::Logs(call.request.query.clone())).await;
    all.push((call.plane.name.clone(), own));
    let dropped: u64 = all.iter().map(|(_, (_, dropped))| dropped).sum();
    let mut items = with_nodes(all.into_iter().map(|(node, (lines, _))| (node, lines)));
    items.sort_by_key(|line| line["t"].as_i64());
    items.drain(..items.len().saturating_sub(limit(&call.query())?));
    Ok(json(
        200,
        &json!({ "items": items, "dropped": dropped, "components": COMPONENTS, "partial": partial }),
    ))
}

/// This server's lines for a query string, and how many it has dropped.
pub fn own_logs(plane: &Plane, query: &str) -> Result<(Vec<Value>, u64), Problem> {
    let query = Query::parse(query);
    let (wanted, limit) = (wanted(&query)?, limit(&query)?);
    let before = Some(query.uint("before").map_err(Problem::invalid)?)
        .filter(|id| *id > 0)
        .unwrap_or(u64::MAX);
    let boot = query.int("boot").map_err(Problem::invalid)?;
    if boot > 0 || boot.unsigned_abs() > spool::BOOTS {
        return Err(Problem::invalid("boot is 0 for this start, -1 or -2 for those before"));
    }
    if !["", &plane.name].contains(&query.get("node")) {
        return Ok((Vec::new(), 0));
    }
    if boot < 0 {
        let read =
            plane.terms.directory.as_ref().map(|d| spool::read(d, boot.unsigned_abs(), &wanted));
        let mut lines = read.unwrap_or_default();
        lines.retain(|line| line["id"].as_u64() < Some(before));
        return Ok((lines.split_off(lines.len().saturating_sub(limit)), 0));
    }
    let (_, _, dropped) = plane.logs.since(&Wanted::default(), 0, 1);
    Ok((
        plane.logs.last(&wanted, before, limit).iter().map(crate::logs::Line::json).collect(),
        dropped,
    ))
}

/// `GET /audit`
pub async fn audit(call: Call) -> Outcome {
    fn key(entry: &Value) -> (Option<&str>, Option<&str>, Option<u64>) {
        (entry["at"].as_str(), entry["node"].as_str(), entry["id"].as_u64())
    }
    let ask = |question| call.plane.ask_all::<Vec<Value>>(question);
    let ((all, partial), (copies, _)) =
        tokio::join!(ask(Question::Audit), ask(Question::AuditCopies));
    let mut rows = with_nodes(all);
    rows.extend(copies.into_iter().flat_map(|(_, entries)| entries));
    rows.sort_by(|a, b| key(a).cmp(&key(b)));
    rows.dedup_by(|a, b| key(a) == key(b));
    rows.reverse();
    let page = super::list::List::new(&call.query())?.without(&partial).page(rows)?;
    Ok(json(200, &Value::Object(page)))
}
