//! Requests to JetStream's own API, as clients send them: its rules are in one place.

use super::{Call, Outcome};
use crate::control::{Message, Unanswered};
use crate::plane::Plane;
use crate::problem::{Kind, Problem};
use crate::session::digest;
use serde_json::{Value, json};

/// Longest wait for an answer, ms: a change may wait 2 s for room in the log.
const WAIT: u64 = 10_000;

/// Asks `$JS.API.{what}` in an account; an error in the answer is a problem.
pub async fn ask(call: &Call, account: &str, what: &str, body: &Value) -> Result<Value, Problem> {
    request(&call.plane, account, what, body).await
}

/// The streams of an account, also those that nobody serves.
pub fn stream_names(plane: &Plane, account: &str) -> Vec<String> {
    plane
        .control
        .registered()
        .into_iter()
        .filter(|s| s.account == account)
        .map(|s| s.name)
        .collect()
}

/// [`ask`] without a request behind it.
pub async fn request(
    plane: &Plane,
    account: &str,
    what: &str,
    body: &Value,
) -> Result<Value, Problem> {
    let subject = format!("$JS.API.{what}");
    let payload = if body.is_null() { String::new() } else { body.to_string() };
    let message =
        Message { subject: subject.into(), payload: payload.into(), ..Message::default() };
    let answer = plane.control.ask(account, message, WAIT).await;
    let answer = answer.map_err(|e| match e {
        Unanswered::NoAccount => missing_account(account),
        Unanswered::NoResponders => {
            Problem::new(Kind::Prerequisite, "JetStream is not on, or has no leader")
        }
        Unanswered::TimedOut => Problem::new(Kind::NoAnswer, "JetStream did not answer in time"),
    })?;
    let answer: Value = serde_json::from_slice(&answer.payload)
        .map_err(|e| Problem::new(Kind::Internal, format!("JetStream's answer: {e}")))?;
    match answer.get("error") {
        Some(error) => Err(Problem::jetstream(error)),
        None => Ok(answer),
    }
}

/// There is no such account.
pub fn missing_account(account: &str) -> Problem {
    Problem::missing(format!("There is no account {account}"))
}

/// The name of a stream or consumer, which becomes a token of a subject.
pub fn token<'a>(what: &str, name: &'a str) -> Result<&'a str, Problem> {
    let bad = |c: char| c.is_whitespace() || c.is_control() || ".*>/\\".contains(c);
    match name.is_empty() || name.len() > 255 || name.chars().any(bad) {
        false => Ok(name),
        true => Err(Problem::invalid(format!(
            "{name:?} cannot be the name of a {what}: no blanks, dots, *, >, / or \\"
        ))),
    }
}

/// Names one state of a configuration.
pub fn etag(created: &Value, config: &Value) -> String {
    let digest = digest(&format!("{created}{config}")).unwrap_or_default();
    data_encoding::HEXLOWER.encode(&digest[..8])
}

/// What a request may change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    /// Something new.
    Create,
    /// What is there, if it is still what was looked at.
    Edit,
}

/// Reads `If-None-Match: *` and `If-Match`, and compares with what is there.
pub fn goal(call: &Call, current: Option<&str>) -> Result<Goal, Problem> {
    use crate::http::header::{IF_MATCH, IF_NONE_MATCH};
    if call.request.header(&IF_NONE_MATCH) == "*" {
        return match current {
            None => Ok(Goal::Create),
            Some(_) => Err(Problem::new(Kind::NameInUse, "The name is taken: choose another one")),
        };
    }
    let wanted = call.request.header(&IF_MATCH).trim().trim_matches('"');
    match (wanted, current) {
        ("", _) => Err(Problem::new(
            Kind::PreconditionRequired,
            "Send If-None-Match: * to create, or If-Match with the etag to edit",
        )),
        (_, None) => Err(Problem::missing("It is gone, so it cannot be edited")),
        (wanted, Some(now)) if wanted != now => Err(Problem::new(
            Kind::EtagMismatch,
            "Somebody changed it since you looked; look again, then repeat your change",
        )),
        _ => Ok(Goal::Edit),
    }
}

/// Wants the name of what is destroyed, unless it is only a rehearsal.
pub fn confirmed(call: &Call, name: &str) -> Result<(), Problem> {
    if call.is_rehearsal() || call.query().get("confirm") == name {
        return Ok(());
    }
    let detail = format!("This cannot be undone: repeat it with confirm={name}");
    Err(Problem::new(Kind::Confirmation, detail))
}

/// Differences between two documents, as `[{path, from, to, effect}]`.
pub fn differences(
    from: &Value,
    to: &Value,
    effect: &dyn Fn(&str, &Value, &Value) -> bool,
) -> Vec<Value> {
    let mut found = Vec::new();
    compare("", from, to, &mut |path, from, to| {
        let effect = if effect(path, from, to) { "destructive" } else { "live" };
        found.push(json!({ "path": path, "from": from, "to": to, "effect": effect }));
    });
    found
}

/// The same where nothing is destroyed.
pub fn changed(from: &Value, to: &Value) -> Vec<Value> {
    differences(from, to, &|_, _, _| false)
}

/// Answers the rehearsal of an action that changes one thing.
pub fn would(path: &str, from: Value, to: Value) -> Outcome {
    Review { changes: changed(&json!({ path: from }), &json!({ path: to })), ..Review::default() }
        .answer()
}

/// Of something new only what was asked for: the rest are defaults.
pub fn said(mut changes: Vec<Value>, goal: Goal, wanted: &Value) -> Vec<Value> {
    let first = |c: &Value| c["path"].as_str().and_then(|p| p.split('.').next()).map(str::to_owned);
    if goal == Goal::Create {
        changes.retain(|c| first(c).is_some_and(|key| wanted.get(key).is_some()));
    }
    changes
}

fn compare(path: &str, from: &Value, to: &Value, found: &mut dyn FnMut(&str, &Value, &Value)) {
    let nothing = serde_json::Map::new();
    let (a, b) = match (from, to) {
        (Value::Object(a), Value::Object(b)) => (a, b),
        // A block that is new has parts that are.
        (Value::Object(a), Value::Null) => (a, &nothing),
        (Value::Null, Value::Object(b)) => (&nothing, b),
        _ if from != to => return found(path, from, to),
        _ => return,
    };
    let keys = a.keys().chain(b.keys().filter(|k| !a.contains_key(*k)));
    // What the server keeps for itself is no change of anybody.
    for key in keys.filter(|k| !k.starts_with("_nats.")) {
        let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
        let side = |m: &serde_json::Map<String, Value>| m.get(key).cloned().unwrap_or_default();
        compare(&path, &side(a), &side(b), found);
    }
}

/// The field that an error of JetStream is about; empty if that is not known.
fn pointer(js_code: Option<u64>) -> &'static str {
    match js_code.unwrap_or_default() {
        10013 | 10058 | 10102 | 10103 | 10105 | 10127 | 10128 | 10148 => "/name",
        10065 => "/subjects",
        10023 | 10028 | 10047 | 10113 | 10122 => "/max_bytes",
        10005 | 10061 | 10074 | 10126 | 10133 => "/num_replicas",
        10093 | 10099 | 10100 | 10136 | 10138 | 10139 => "/filter_subjects",
        10015 | 10079 | 10081 | 10112 => "/deliver_subject",
        10082 | 10084 | 10098 | 10181 => "/ack_policy",
        10087 => "/max_waiting",
        10116 => "/max_deliver",
        10121 => "/max_ack_pending",
        10183 => "/ack_wait",
        _ => "",
    }
}

/// What a rehearsal answers.
#[derive(Debug, Default)]
pub struct Review {
    /// Why it would be refused.
    pub error: Option<Problem>,
    /// What would change, see [`differences`].
    pub changes: Vec<Value>,
    /// What is allowed and perhaps not meant, as `[{code, message}]`.
    pub warnings: Vec<Value>,
    /// What would go: messages, bytes, consumers, connections.
    pub impact: [u64; 4],
    /// What it would be then.
    pub result: Value,
}

impl Review {
    /// The answer to the rehearsal.
    pub fn answer(&self) -> Outcome {
        Ok(super::json(200, &self.json()))
    }

    /// As the API shows it.
    pub fn json(&self) -> Value {
        let errors = self
            .error
            .iter()
            .map(|e| json!({ "pointer": pointer(e.js_code()), "message": e.detail(), "js_code": e.js_code() }));
        let [messages, bytes, consumers, connections] = self.impact;
        json!({
            "valid": self.error.is_none(),
            "errors": errors.collect::<Vec<_>>(),
            "changes": self.changes,
            "warnings": self.warnings,
            "impact": {
                "messages": messages, "bytes": bytes, "consumers": consumers,
                "connections": connections,
            },
            "result": self.result,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_name_their_place() {
        let from = json!({ "a": 1, "m": { "x": 1, "_nats.ver": "1" }, "gone": true });
        let to = json!({ "a": 2, "m": { "x": 1, "y": [1] }, "new": { "z": 1, "_nats.b": 2 } });
        let found = differences(&from, &to, &|path, _, _| path == "gone");
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        assert_eq!(
            found,
            [
                r#"{"path":"a","from":1,"to":2,"effect":"live"}"#,
                r#"{"path":"m.y","from":null,"to":[1],"effect":"live"}"#,
                r#"{"path":"gone","from":true,"to":null,"effect":"destructive"}"#,
                r#"{"path":"new.z","from":null,"to":1,"effect":"live"}"#,
            ]
        );
    }

    #[test]
    fn names_cannot_reach_other_subjects() {
        for bad in ["", "a.b", "*", ">", "a b", "a/b", "a\u{1}"] {
            assert!(token("stream", bad).is_err(), "{bad:?}");
        }
        assert!(token("stream", "ORDERS-2_x").is_ok());
    }
}
