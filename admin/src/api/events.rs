//! What happens, as it happens: one stream of events for a whole page.

use super::messages::message;
use super::{Call, Outcome, metrics};
use crate::cluster::Question;
use crate::control::Message;
use crate::http::{Reply, Response, header};
use crate::logs::Wanted;
use crate::plane::Plane;
use crate::problem::Problem;
use crate::query::Query;
use bytes::Bytes;
use hyper::header::HeaderName;
use serde_json::{Value, json};
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Interval, MissedTickBehavior, interval};

/// What can be heard of.
const TOPICS: [&str; 4] = ["pulse", "logs", "audit", "tail"];
/// Time between two pulses.
const PULSE: Duration = Duration::from_secs(2);
/// Events that wait for a slow reader. Beyond it lines of the log are counted, not kept.
const WAITING: usize = 16;
/// Lines of the log in one go.
const LINES: usize = 200;
/// Tailed messages between two looks, and the time between these.
const TAIL: (usize, Duration) = (10, Duration::from_millis(200));
/// Tailed messages that wait to be looked at.
const TAILED: usize = 1000;

/// `GET /events`
pub async fn events(call: Call) -> Outcome {
    let query = call.query();
    let topics: Vec<&str> = query.get("topics").split(',').filter(|t| !t.is_empty()).collect();
    if topics.is_empty() || topics.iter().any(|t| !TOPICS.contains(t)) {
        return Err(Problem::invalid(format!("topics has some of {}", TOPICS.join(", "))));
    }
    let has = |topic: &str| topics.contains(&topic);
    let tail = match has("tail") {
        true => Some(tail(&call, query.get("account"), query.get("subject"))?),
        false => None,
    };
    let last = call.request.header(&HeaderName::from_static("last-event-id")).parse().ok();
    let logs = wants_logs(&call.plane, &query).then(|| call.plane.logs.news());
    let newest = logs.as_ref().map_or(0, |l| *l.borrow());
    let audit = has("audit").then(|| call.plane.audit.news());
    let noted = audit.as_ref().map_or(0, |a| *a.borrow());
    let mut pulse = interval(PULSE);
    pulse.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (tx, rx) = mpsc::channel(WAITING);
    let listener = Listener {
        wanted: metrics::wanted(&query)?,
        with_pulse: has("pulse"),
        others: (has("logs") || has("audit")).then(Seen::new),
        seen: last.filter(|id| *id <= newest).unwrap_or(newest),
        call,
        pulse,
        logs,
        audit,
        noted,
        tail,
        tx,
    };
    tokio::spawn(listener.run());
    let mut reply = Reply::new(200, "text/event-stream", "retry: 2000\n\n");
    // What stands between would otherwise keep events until there are many.
    reply = reply
        .with(HeaderName::from_static("x-accel-buffering"), header::HeaderValue::from_static("no"));
    Ok(Response { reply, more: Some(rx) })
}

/// The last line and the last audit entry that were seen of each server.
pub type Seen = BTreeMap<String, [u64; 2]>;
/// The same of one server now, and the lines and entries up to there.
type News = ([u64; 2], Vec<Value>, Vec<Value>);

fn wants_logs(plane: &Plane, query: &Query) -> bool {
    query.get("topics").contains("logs") && ["", &plane.name].contains(&query.get("node"))
}

/// What is new here for somebody who listens at another server with this query string.
pub fn news(plane: &Plane, query: &str, seen: &Seen) -> News {
    let query = Query::parse(query);
    let mut upto = [*plane.logs.news().borrow(), *plane.audit.news().borrow()];
    let [line, entry] = seen.get(&plane.name).copied().unwrap_or(upto);
    let mut lines = Vec::new();
    if wants_logs(plane, &query) {
        // After a restart lines count from 1 again.
        let after = if line > upto[0] { 0 } else { line };
        let (new, last, dropped) =
            plane.logs.since(&metrics::wanted(&query).unwrap_or_default(), after, 10 * LINES);
        lines.extend((dropped > 0).then(|| json!({ "dropped": dropped })));
        lines.extend(new.iter().map(crate::logs::Line::json));
        upto[0] = last;
    }
    (upto, lines, plane.audit.since(entry))
}

/// A subscription that ends when it is dropped, and what comes of it.
type Tail = (Box<dyn Any + Send + Sync>, mpsc::Receiver<Message>);

/// Subscribes for somebody who may.
pub fn tail(call: &Call, account: &str, subject: &str) -> Result<Tail, Problem> {
    super::messages::may_enter(call, account)?;
    let (tx, rx) = mpsc::channel(TAILED);
    if subject.is_empty() || subject.split('.').any(str::is_empty) {
        return Err(Problem::invalid("subject needs words with dots between them, or > for all"));
    }
    let guard = call.plane.control.tail(account, subject, tx);
    let guard = guard.ok_or_else(|| super::jetstream::missing_account(account))?;
    Ok((guard, rx))
}

struct Listener {
    call: Call,
    wanted: Wanted,
    with_pulse: bool,
    /// `None`: nothing of other servers is wanted.
    others: Option<Seen>,
    pulse: Interval,
    logs: Option<watch::Receiver<u64>>,
    seen: u64,
    audit: Option<watch::Receiver<u64>>,
    noted: u64,
    tail: Option<Tail>,
    tx: mpsc::Sender<Bytes>,
}

/// Waits for news, for ever without a source.
async fn changed(source: &mut Option<watch::Receiver<u64>>) {
    let is_news = match source {
        Some(news) => news.changed().await.is_ok(),
        None => false,
    };
    if !is_news {
        std::future::pending::<()>().await;
    }
}

/// Waits until some messages were tailed.
async fn tailed(tail: &mut Option<Tail>) -> Vec<Message> {
    let Some((_, rx)) = tail else { return std::future::pending().await };
    let mut all = Vec::new();
    if rx.recv_many(&mut all, TAILED).await == 0 {
        std::future::pending::<()>().await;
    }
    all
}

impl Listener {
    async fn run(mut self) {
        let tx = self.tx.clone();
        loop {
            let mut out = String::new();
            tokio::select! {
                () = tx.closed() => return,
                _ = self.pulse.tick() => {
                    // Who has logged out, or lost the role, hears no more.
                    if self.plane().who(&self.call.request).is_none() {
                        return;
                    }
                    self.of_others(&mut out).await;
                    match self.with_pulse {
                        true => event(&mut out, "pulse", &self.plane().pulse().await),
                        // Whether the other side is still there shows when something is sent.
                        false => out.push_str(":\n\n"),
                    }
                }
                () = changed(&mut self.logs) => self.lines(&mut out),
                () = changed(&mut self.audit) => {
                    let own = (self.plane().name.clone(), self.plane().audit.since(self.noted));
                    for entry in metrics::with_nodes([own]) {
                        self.noted = entry["id"].as_u64().unwrap_or(self.noted);
                        event(&mut out, "audit", &entry);
                    }
                }
                messages = tailed(&mut self.tail) => {
                    self.messages(&mut out, &messages);
                    if tx.send(out.into()).await.is_err() {
                        return;
                    }
                    tokio::time::sleep(TAIL.1).await;
                    continue;
                }
            }
            if !out.is_empty() && tx.send(out.into()).await.is_err() {
                return;
            }
        }
    }

    fn plane(&self) -> &Arc<Plane> {
        &self.call.plane
    }

    /// Other servers are asked with each pulse.
    async fn of_others(&mut self, out: &mut String) {
        let Some(seen) = &mut self.others else { return };
        let question = Question::News(self.call.request.query.clone(), seen.clone());
        for (node, (upto, lines, entries)) in self.call.plane.ask_others::<News>(&question).await.0
        {
            for line in metrics::with_nodes([(node.clone(), lines)]) {
                event(out, "log", &line);
            }
            for entry in metrics::with_nodes(self.audit.as_ref().map(|_| (node.clone(), entries))) {
                event(out, "audit", &entry);
            }
            seen.insert(node, upto);
        }
    }

    fn lines(&mut self, out: &mut String) {
        loop {
            let (lines, upto, dropped) = self.plane().logs.since(&self.wanted, self.seen, LINES);
            if dropped > 0 {
                event(out, "log", &json!({ "dropped": dropped }));
            }
            for line in &lines {
                out.push_str(&format!("id: {}\n", line.id));
                let mut line = line.json();
                line["node"] = self.plane().name.as_str().into();
                event(out, "log", &line);
            }
            self.seen = upto;
            if lines.len() < LINES {
                return;
            }
        }
    }

    fn messages(&self, out: &mut String, messages: &[Message]) {
        let may_read = self.call.who.as_ref().is_some_and(|w| w.may_read_payload);
        for m in messages.iter().take(TAIL.0) {
            event(out, "message", &message(m, may_read, 4096));
        }
        let skipped = messages.len().saturating_sub(TAIL.0);
        if skipped > 0 {
            event(out, "message", &json!({ "skipped": skipped }));
        }
    }
}

fn event(out: &mut String, name: &str, data: &Value) {
    // JSON has no line breaks of its own.
    out.push_str(&format!("event: {name}\ndata: {data}\n\n"));
}
