//! Messages: looking at stored ones without side effects, publishing, requests.

use super::jetstream::{missing_account, token, would};
use super::list::List;
use super::{Call, Outcome, json};
use crate::audit::Entry;
use crate::control::{Message, Reading, Stored, Unanswered};
use crate::problem::{Kind, Problem};
use crate::query::Query;
use crate::session::{Role, Who};
use crate::time::{self, now};
use bytes::Bytes;
use data_encoding::BASE64;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Messages on a page unless asked otherwise, and at most.
const PAGE: (i64, i64) = (50, 500);
/// Messages looked at for one page.
const BUDGET: usize = 20_000;
/// … and for how long, ns.
const PATIENCE: i64 = 1_500_000_000;
/// Messages read at once.
const AT_ONCE: usize = 256;
/// Bytes of a payload that lists show.
const SHOWN: usize = 4 << 10;
/// Longest wait for an answer, ms.
const LONGEST: u64 = 30_000;
/// Most subjects of a sample, and how long it takes.
const SAMPLE: (usize, Duration) = (500, Duration::from_secs(1));

/// What a stored message has to have to be shown.
struct Wanted {
    text: String,
    path: Vec<String>,
    header: Option<(String, String)>,
}

impl Wanted {
    fn new(query: &Query) -> Self {
        let header = query.get("header").split_once(':');
        let path = query.get("path").trim_start_matches('$').replace(']', "").replace('[', ".");
        Self {
            text: query.get("text").to_lowercase(),
            path: path.split('.').filter(|p| !p.is_empty()).map(str::to_owned).collect(),
            header: header.map(|(k, v)| (k.trim().to_lowercase(), v.trim().to_lowercase())),
        }
    }

    /// Whether it looks into messages.
    fn reads_payload(&self) -> bool {
        !self.text.is_empty() || !self.path.is_empty() || self.header.is_some()
    }

    fn has(&self, m: &Stored) -> bool {
        if let Some((name, value)) = &self.header {
            let headers = headers(&m.message.headers);
            let has = |(k, v): &(String, String)| {
                k.to_lowercase() == *name && v.to_lowercase().contains(value)
            };
            if !headers.iter().any(has) {
                return false;
            }
        }
        if self.path.is_empty() {
            let payload = String::from_utf8_lossy(&m.message.payload);
            return self.text.is_empty() || payload.to_lowercase().contains(&self.text);
        }
        let Ok(document) = serde_json::from_slice::<Value>(&m.message.payload) else {
            return false;
        };
        let step = |v: &'_ Value, key: &String| match v {
            Value::Array(all) => all.get(key.parse::<usize>().ok()?).cloned(),
            v => v.get(key).cloned(),
        };
        let found = self.path.iter().try_fold(document, |v, key| step(&v, key));
        found.is_some_and(|v| {
            let text = v.as_str().map_or_else(|| v.to_string(), str::to_owned);
            text.to_lowercase().contains(&self.text)
        })
    }
}

/// `GET …/streams/{s}/messages`
pub async fn browse(call: Call) -> Outcome {
    let (account, stream) = (&call.params[0], token("stream", &call.params[1])?);
    let query = call.query();
    let wanted = Wanted::new(&query);
    let may_read = may_read(&call);
    if wanted.reads_payload() && !may_read {
        let detail = "Searching in messages needs the right to read them";
        return Err(Problem::new(Kind::Forbidden, detail));
    }
    let number = |key: &str| query.uint(key).map_err(Problem::invalid);
    let limit = match query.int("limit").map_err(Problem::invalid)? {
        0 => PAGE.0,
        n if (1..=PAGE.1).contains(&n) => n,
        _ => return Err(Problem::invalid(format!("limit has to be between 1 and {}", PAGE.1))),
    } as usize;
    let newest_first = match query.get("order") {
        "" | "newest" => true,
        "oldest" => false,
        _ => return Err(Problem::invalid("order is newest or oldest")),
    };
    let from_at = match query.get("from_at") {
        "" => None,
        at => Some(time::read(at).ok_or_else(|| {
            Problem::invalid(format!("from_at: {at:?} is no time; write 2026-01-31T18:00:00Z"))
        })?),
    };
    let start = number("cursor")?.max(number("seq")?);
    let mut reading = Reading {
        from: (start > 0).then_some(start),
        from_at: from_at.filter(|_| start == 0),
        newest_first,
        subject: query.get("subject").to_owned(),
        most: AT_ONCE,
    };
    let (mut items, mut read, begun) = (Vec::new(), 0, now());
    let (next, first, last) = loop {
        let page = call.plane.control.read(account, stream, reading.clone()).await;
        let page = page.map_err(Problem::missing)?;
        let mut next = page.next;
        for m in &page.messages {
            read += 1;
            if wanted.has(m) {
                items.push(shown(m, may_read, SHOWN));
                if items.len() == limit {
                    next = if newest_first { m.seq.checked_sub(1) } else { Some(m.seq + 1) };
                    next = next.filter(|n| *n >= page.first_seq && *n <= page.last_seq);
                    break;
                }
            }
        }
        let is_enough = items.len() == limit || read >= BUDGET || now() - begun > PATIENCE;
        if next.is_none() || is_enough {
            break (next, page.first_seq, page.last_seq);
        }
        reading.from = next;
        reading.from_at = None;
    };
    Ok(json(
        200,
        &json!({
            "items": items,
            "next_cursor": next.map(|n| n.to_string()),
            "read": read,
            "first_seq": first,
            "last_seq": last,
        }),
    ))
}

fn may_read(call: &Call) -> bool {
    call.who.as_ref().is_some_and(|who: &Who| who.may_read_payload)
}

/// `GET …/messages/{seq}`
pub async fn get(call: Call) -> Outcome {
    Ok(json(200, &shown(&of_path(&call).await?, may_read(&call), usize::MAX)))
}

async fn of_path(call: &Call) -> Result<Stored, Problem> {
    let (account, stream) = (&call.params[0], token("stream", &call.params[1])?);
    let missing = || Problem::missing(format!("{stream} has no message {}", call.params[2]));
    let seq: u64 = call.params[2].parse().map_err(|_| missing())?;
    let reading = Reading { from: Some(seq), most: 1, ..Reading::default() };
    let page = call.plane.control.read(account, stream, reading).await.map_err(Problem::missing)?;
    page.messages.into_iter().find(|m| m.seq == seq).ok_or_else(missing)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Republish {
    subject: Option<String>,
}

/// `POST …/messages/{seq}/actions/republish`
pub async fn republish(call: Call) -> Outcome {
    let Republish { subject } = call.body()?;
    let (account, stream) = (&call.params[0], &call.params[1]);
    may_enter(&call, account)?;
    let Stored { seq, message: old, .. } = of_path(&call).await?;
    let subject = subject.unwrap_or_else(|| String::from_utf8_lossy(&old.subject).into_owned());
    // Who configures a stream chooses the stored subject, and may lack the rights of the console.
    if subject.starts_with('$') && !subject.starts_with("$KV.") {
        return Err(Problem::invalid(format!(
            "{subject:.200} begins with $, so a message to it could be a command to the server: \
             name another subject"
        )));
    }
    let mut headers = headers(&old.headers);
    if headers.iter().any(|(name, _)| name == "Nats-Marker-Reason" || name == "Nats-Schedule") {
        return Err(Problem::invalid(format!(
            "Message {seq} is a delete marker or a schedule, and a copy would be a plain \
             message: publish a new one"
        )));
    }
    // Orders to the server would have it dropped as a duplicate, refused, or purge the stream again.
    headers.retain(|(name, _)| name == "Nats-TTL" || !name.starts_with("Nats-"));
    let send = Outgoing { subject, headers, ..Outgoing::default() };
    let message = Message { payload: old.payload, ..send.message()? };
    if call.is_rehearsal() {
        return would("published", Value::Null, send.subject.into());
    }
    // Before it is sent: subscribers get it also when no stream answers.
    call.note(Entry {
        action: "republish",
        object: format!("message {seq} of {stream}"),
        account: account.clone(),
        text: format!("Sent message {seq} of {stream} in {account} again to {:.200}", send.subject),
        changes: Vec::new(),
    });
    store(&call, account, message).await
}

/// `GET /accounts/{a}/recent-subjects`: listens for a moment, so that publishers pay nothing while
/// nobody asks.
pub async fn recent_subjects(call: Call) -> Outcome {
    let (query, mut seen) = (call.query(), BTreeMap::<Bytes, u64>::new());
    let filter = Some(query.get("filter")).filter(|f| !f.is_empty()).unwrap_or(">");
    let list = List::new(&query)?;
    let (_subscription, mut messages) = super::events::tail(&call, &call.params[0], filter)?;
    let listen = async {
        while seen.len() < SAMPLE.0
            && let Some(m) = messages.recv().await
        {
            if !m.subject.starts_with(b"_INBOX.") && !m.subject.starts_with(b"$JS.") {
                *seen.entry(Bytes::copy_from_slice(&m.subject)).or_default() += 1;
            }
        }
    };
    let _ = tokio::time::timeout(SAMPLE.1, listen).await;
    let rows =
        seen.iter().map(|(s, n)| json!({ "subject": String::from_utf8_lossy(s), "messages": n }));
    Ok(json(200, &Value::Object(list.page(rows.collect())?)))
}

fn shown(m: &Stored, may_read: bool, most: usize) -> Value {
    let mut shown = message(&m.message, may_read, most);
    shown["seq"] = m.seq.into();
    shown["stored_at"] = time::written(m.at);
    shown
}

/// A message as the API shows it; its contents only to those who may read them.
pub fn message(m: &Message, may_read: bool, most: usize) -> Value {
    let payload = &m.payload;
    let mut shown = json!({
        "subject": String::from_utf8_lossy(&m.subject),
        "size": payload.len() + m.headers.len(),
        "headers": null,
        "text": null,
        "base64": null,
    });
    if !may_read {
        return shown;
    }
    shown["headers"] =
        headers(&m.headers).into_iter().map(|(k, v)| Value::from(vec![k, v])).collect();
    let is_cut = payload.len() > most;
    let part = &payload[..payload.len().min(most)];
    match std::str::from_utf8(part) {
        Ok(text) => shown["text"] = text.into(),
        // Only the last character is cut in two.
        Err(e) if is_cut && part.len() - e.valid_up_to() < 4 => {
            shown["text"] = String::from_utf8_lossy(&part[..e.valid_up_to()]).into();
        }
        Err(_) => shown["base64"] = BASE64.encode(part).into(),
    }
    if is_cut {
        shown["truncated"] = true.into();
    }
    shown
}

/// Names and values of raw headers.
fn headers(raw: &[u8]) -> Vec<(String, String)> {
    let text = String::from_utf8_lossy(raw);
    let lines = text.split("\r\n").skip(1).filter_map(|line| line.split_once(':'));
    lines.map(|(k, v)| (k.to_owned(), v.trim().to_owned())).collect()
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Outgoing {
    subject: String,
    text: Option<String>,
    base64: Option<String>,
    #[serde(default)]
    headers: Vec<(String, String)>,
    #[serde(default)]
    wait_for_ack: bool,
    timeout_ms: Option<u64>,
}

impl Outgoing {
    fn message(&self) -> Result<Message, Problem> {
        let bad = |c: char| c.is_whitespace() || c.is_control();
        let tokens = || self.subject.split('.');
        if tokens().any(str::is_empty) || self.subject.chars().any(bad) {
            return Err(Problem::invalid("subject needs words with dots between them: orders.new"));
        }
        if tokens().any(|t| t == "*" || t == ">") {
            return Err(Problem::invalid("A message goes to one subject, without * and >"));
        }
        let payload = match (&self.text, &self.base64) {
            (Some(text), None) => text.clone().into_bytes(),
            (None, Some(coded)) => BASE64
                .decode(coded.as_bytes())
                .map_err(|e| Problem::invalid(format!("base64: {e}")))?,
            (None, None) => Vec::new(),
            _ => return Err(Problem::invalid("Send text or base64, not both")),
        };
        let mut headers = String::new();
        for (name, value) in &self.headers {
            let is_name = |c: char| c.is_ascii_graphic() && c != ':';
            if name.is_empty() || !name.chars().all(is_name) || value.contains(['\r', '\n']) {
                return Err(Problem::invalid(format!(
                    "headers: {name:?} and its value: one line each"
                )));
            }
            headers.push_str(&format!("{name}: {value}\r\n"));
        }
        if !headers.is_empty() {
            headers = format!("NATS/1.0\r\n{headers}\r\n");
        }
        let subject = self.subject.clone().into();
        Ok(Message {
            subject,
            headers: headers.into(),
            payload: payload.into(),
            ..Message::default()
        })
    }
}

/// Who speaks or listens in the system account can remove servers and purge accounts.
pub fn may_enter(call: &Call, account: &str) -> Result<(), Problem> {
    let is_admin = call.who.as_ref().is_some_and(|who| who.role == Role::Admin);
    if !is_admin && call.plane.control.system()["system_account"] == account {
        return Err(Problem::new(
            Kind::Forbidden,
            format!("{account} is the system account: its messages and credentials are for admins"),
        ));
    }
    Ok(())
}

/// The message, if it may be sent. One to an API of the server is a change like others.
fn admitted(call: &Call, send: &Outgoing) -> Result<Message, Problem> {
    let (account, subject, message) = (call.params[0].clone(), &send.subject, send.message()?);
    may_enter(call, &account)?;
    if subject.starts_with('$') {
        let text =
            format!("Sent {} bytes to {subject:.200} in {account:.200}", message.payload.len());
        call.note(Entry {
            action: "publish",
            object: format!("subject {subject:.200}"),
            account,
            text,
            changes: Vec::new(),
        });
    }
    Ok(message)
}

/// `POST /accounts/{a}/publish`
pub async fn publish(call: Call) -> Outcome {
    let (account, send) = (&call.params[0], call.body::<Outgoing>()?);
    let message = admitted(&call, &send)?;
    if !send.wait_for_ack {
        let receivers = call.plane.control.publish(account, message).await;
        let receivers = receivers.ok_or_else(|| missing_account(account))?;
        return Ok(json(200, &json!({ "receivers": receivers, "ack": null })));
    }
    store(&call, account, message).await
}

/// Publishes, and answers with the ack of a stream.
async fn store(call: &Call, account: &str, message: Message) -> Outcome {
    let answer = request(call, account, message, LONGEST / 3).await?;
    let ack: Value = serde_json::from_slice(&answer.payload).unwrap_or_default();
    if let Some(error) = ack.get("error") {
        return Err(Problem::jetstream(error));
    }
    if ack["stream"].is_null() {
        let detail = "Somebody answered, but no stream has stored it";
        return Err(Problem::new(Kind::Prerequisite, detail));
    }
    let duplicate = ack["duplicate"].as_bool().unwrap_or(false);
    let ack = json!({ "stream": ack["stream"], "seq": ack["seq"], "duplicate": duplicate });
    Ok(json(200, &json!({ "receivers": null, "ack": ack })))
}

/// `POST /accounts/{a}/request`
pub async fn ask(call: Call) -> Outcome {
    let (account, send) = (&call.params[0], call.body::<Outgoing>()?);
    let wait = send.timeout_ms.unwrap_or(2000).min(LONGEST);
    let (message_out, begun) = (admitted(&call, &send)?, now());
    let answer = request(&call, account, message_out, wait).await?;
    let took = (now() - begun) as f64 / 1e6;
    let answer = message(&answer, may_read(&call), usize::MAX);
    Ok(json(200, &json!({ "took_ms": (took * 10.0).round() / 10.0, "answer": answer })))
}

async fn request(call: &Call, account: &str, m: Message, wait: u64) -> Result<Message, Problem> {
    let subject = String::from_utf8_lossy(&m.subject).into_owned();
    let answer = call.plane.control.ask(account, m, wait).await;
    answer.map_err(|e| match e {
        Unanswered::NoAccount => missing_account(account),
        Unanswered::NoResponders => {
            Problem::new(Kind::Prerequisite, format!("Nobody in {account} listens to {subject}"))
        }
        Unanswered::TimedOut => {
            Problem::new(Kind::NoAnswer, format!("No answer from {subject} within {wait} ms"))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(payload: &str) -> Stored {
        let headers = "NATS/1.0\r\nKind: Big\r\n\r\n".into();
        let message = Message {
            subject: "a".into(),
            headers,
            payload: payload.to_owned().into(),
            ..Message::default()
        };
        Stored { seq: 1, at: 1, message }
    }

    #[test]
    fn a_search_looks_where_it_is_told() {
        let m = stored(r#"{"order":{"lines":[{"sku":"A-1"}]},"total":12.5}"#);
        for (query, found) in [
            ("", true),
            ("text=a-1", true),
            ("text=b-1", false),
            ("path=$.order.lines[0].sku&text=A-1", true),
            ("path=$.order.lines[1].sku", false),
            ("path=$.total&text=12.5", true),
            ("path=$.order&text=12.5", false),
            ("header=kind:big", true),
            ("header=kind:small", false),
        ] {
            assert_eq!(Wanted::new(&Query::parse(query)).has(&m), found, "{query}");
        }
        assert!(!Wanted::new(&Query::parse("path=$.a")).has(&stored("no json")));
    }

    #[test]
    fn contents_are_for_those_who_may_read_them() {
        let m = stored("grüße").message;
        let hidden = message(&m, false, 100);
        assert!(hidden["text"].is_null() && hidden["headers"].is_null());
        assert_eq!(message(&m, true, 100)["headers"], json!([["Kind", "Big"]]));
        let cut = message(&m, true, 3);
        assert_eq!((&cut["text"], &cut["truncated"]), (&json!("gr"), &json!(true)));
    }
}
