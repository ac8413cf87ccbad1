//! Connections of clients, at all servers.

use super::jetstream::would;
use super::list::List;
use super::{Call, Outcome, json};
use crate::audit::Entry;
use crate::cluster::Question;
use crate::history::short;
use crate::plane::Plane;
use crate::problem::Problem;
use crate::query::Query;
use crate::time::now;
use serde_json::{Value, json};

/// The first rows of a server, and how many connections there match, are open and are closed.
type Part = (Vec<Value>, [u64; 3]);

/// `GET /connections`
pub async fn list(call: Call) -> Outcome {
    let (mut rows, mut counts) = own(&call.plane, &call.request.query)?;
    let question = Question::Connections(call.request.query.clone());
    let (others, partial) = call.plane.ask_others::<Part>(&question).await;
    for (_, (more, counted)) in others {
        rows.extend(more);
        counts.iter_mut().zip(counted).for_each(|(all, n)| *all += n);
    }
    newest_first(&mut rows);
    let [total, open, closed] = counts;
    let mut page =
        List::new(&call.query())?.without(&partial).page_of_some(rows, total as usize)?;
    page.insert("counts".to_owned(), json!({ "open": open, "closed": closed }));
    Ok(json(200, &Value::Object(page)))
}

fn newest_first(rows: &mut [Value]) {
    let at =
        |row: &Value| crate::time::read(row["closed_at"].as_str().or(row["started_at"].as_str())?);
    rows.sort_by_cached_key(|row| std::cmp::Reverse(at(row)));
}

/// This server's part of the list that a query string asks for.
pub fn own(plane: &Plane, query: &str) -> Result<Part, Problem> {
    let query = Query::parse(query);
    let list = List::new(&query)?;
    let closed = match query.get("state") {
        "" | "open" => false,
        "closed" => true,
        _ => return Err(Problem::invalid("state is open or closed")),
    };
    let mut rows = plane.control.connections(closed);
    let other = plane.control.connections(!closed).len();
    let (open, gone) = if closed { (other, rows.len()) } else { (rows.len(), other) };
    if !closed {
        let number = |row: &Value, key: &str| row[key].as_u64().unwrap_or_default();
        let marks = rows
            .iter()
            .map(|row| (row["cid"].to_string(), number(row, "in_msgs"), number(row, "out_msgs")));
        let rates = plane.connections.rates(marks, now());
        for row in &mut rows {
            let rate = rates.get(&row["cid"].to_string());
            row["in_msgs_per_s"] = rate.map_or(Value::Null, |r| short(r.0));
            row["out_msgs_per_s"] = rate.map_or(Value::Null, |r| short(r.1));
        }
    }
    for key in ["account", "node", "user"] {
        rows.retain(|row| query.get(key).is_empty() || row[key] == query.get(key));
    }
    newest_first(&mut rows);
    let (rows, total) = list.head(rows)?;
    Ok((rows, [total, open, gone].map(|n| n as u64)))
}

/// Finds the connection of a path among those of this server.
fn connection_of(call: &Call) -> Result<Value, Problem> {
    let (node, cid) = (&call.params[0], &call.params[1]);
    let missing = || Problem::missing(format!("{node} has no connection {cid}"));
    if call.plane.name != *node {
        return Err(missing());
    }
    let number: u64 = cid.parse().map_err(|_| missing())?;
    let mut all = [false, true].into_iter().flat_map(|c| call.plane.control.connections(c));
    all.find(|row| row["cid"].as_u64() == Some(number)).ok_or_else(missing)
}

/// `GET /connections/{node}/{cid}`
pub async fn get(call: Call) -> Outcome {
    let mut row = connection_of(&call)?;
    let cid = row["cid"].as_u64().unwrap_or_default();
    row["subjects"] = call.plane.control.subjects(cid).into();
    Ok(json(200, &row))
}

/// `POST /connections/{node}/{cid}/actions/kick`
pub async fn kick(call: Call) -> Outcome {
    let row = connection_of(&call)?;
    let cid = row["cid"].as_u64().unwrap_or_default();
    if call.is_rehearsal() {
        return would("connection", cid.into(), Value::Null);
    }
    if !call.plane.control.kick(cid) {
        return Err(Problem::missing(format!("Connection {cid} is closed already")));
    }
    let name = row["name"].as_str().filter(|n| !n.is_empty()).unwrap_or("without a name");
    call.note(Entry {
        action: "kick",
        object: format!("connection {cid}"),
        account: row["account"].as_str().unwrap_or_default().to_owned(),
        text: format!("Closed connection {cid} ({name})"),
        changes: Vec::new(),
    });
    Ok(super::done())
}
