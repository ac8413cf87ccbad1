//! The protocol in the log (`trace`, `-V`): what connections send and get, in
//! nats-server's words. No secret is shown: of CONNECT only what is known to be
//! harmless, and no payload that is a token.

use crate::client::{Client, REDACTED};
use crate::server::Server;
use gust_wire::client::{ClientOp, PubOp};
use serde_json::{Map, Value};
use std::fmt::Write as _;

/// What of CONNECT may be shown. A user name may be: see [`connect`].
const HARMLESS: [&str; 4] = ["name", "lang", "version", "account"];
/// Switches and numbers, which are shown unless somebody put a text in their place.
const SWITCHES: [&str; 8] = [
    "verbose",
    "pedantic",
    "echo",
    "tls_required",
    "protocol",
    "headers",
    "no_responders",
    "new_account",
];
/// Every JWT begins with it: `{"` in base64.
const TOKEN: &[u8] = b"eyJ";

/// Whether anybody wants to see it. Off, it costs a look at one number.
#[inline]
pub fn is_on() -> bool {
    tracing::enabled!(tracing::Level::TRACE)
}

/// An operation came in.
#[cold]
pub fn received(server: &Server, client: &Client, op: &ClientOp<'_>) {
    let Some(label) = label(server, client) else { return };
    let say = |line: &[&[u8]]| tracing::trace!("{label} - <<- [{}]", words(line));
    match op {
        ClientOp::Connect(json) => tracing::trace!("{label} - <<- [CONNECT {}]", connect(json)),
        ClientOp::Ping => say(&[b"PING"]),
        ClientOp::Pong => say(&[b"PONG"]),
        ClientOp::Ok => say(&[b"+OK"]),
        ClientOp::Info => say(&[b"INFO"]),
        ClientOp::Err(text) => say(&[b"-ERR", text]),
        ClientOp::Sub(sub) => say(&[b"SUB", sub.subject, sub.queue, sub.sid]),
        ClientOp::Unsub { sid, max } => {
            let max = max.map(|n| n.to_string()).unwrap_or_default();
            say(&[b"UNSUB", sid, max.as_bytes()]);
        }
        ClientOp::Pub(PubOp {
            subject, reply, headers, payload, header_text, size_text, ..
        }) => {
            let word: &[u8] = if header_text.is_empty() { b"PUB" } else { b"HPUB" };
            say(&[word, subject, reply, header_text, size_text]);
            body(server, &label, "<<-", headers, payload);
        }
    }
}

/// An operation of a leafnode came in, at the start of `bytes`.
#[cold]
pub fn received_line(server: &Server, client: &Client, bytes: &[u8]) {
    let Some(label) = label(server, client) else { return };
    tracing::trace!("{label} - <<- [{}]", words(&[first_line(bytes)]));
}

/// Lines without a payload go out. INFO is left out, as there.
#[cold]
pub fn sent(server: &Server, client: &Client, lines: &[u8]) {
    let Some(label) = label(server, client) else { return };
    let line = first_line(lines);
    let line = line.strip_prefix(b"+").unwrap_or(line);
    if let Some(text) = line.strip_prefix(b"-ERR '").and_then(|rest| rest.strip_suffix(b"'")) {
        tracing::trace!("{label} - ->> [{}]", words(&[b"-ERR", text]));
    } else if !line.starts_with(b"INFO") {
        tracing::trace!("{label} - ->> [{}]", words(&[line]));
    }
}

/// A message goes out behind this control line.
#[cold]
pub fn delivered(server: &Server, to: &Client, line: &[u8], headers: &[u8], payload: &[u8]) {
    let Some(label) = label(server, to) else { return };
    tracing::trace!("{label} - ->> [{}]", words(&[first_line(line)]));
    body(server, &label, "->>", headers, payload);
}

/// An MQTT packet came in (`<<-`) or goes out (`->>`).
#[cold]
pub fn packet(server: &Server, client: &Client, way: &str, packet: &dyn std::fmt::Display) {
    let Some(label) = label(server, client) else { return };
    tracing::trace!("{label} - {way} [{packet}]");
}

/// A subscription ended.
#[cold]
pub fn unsubscribed(server: &Server, client: &Client, sid: &[u8]) {
    let Some(label) = label(server, client) else { return };
    tracing::trace!("{label} - <-> [DELSUB {}]", words(&[sid]));
}

/// How the log names it; `None`: it belongs to the system account, and only
/// `trace_verbose` shows that.
fn label(server: &Server, client: &Client) -> Option<String> {
    let system = client.facts.lock().account == server.system_account().name;
    (!system || server.options.load().log.trace_verbose).then(|| client.label())
}

fn body(server: &Server, label: &str, way: &str, headers: &[u8], payload: &[u8]) {
    let options = server.options.load();
    let (headers, payload) = if options.log.trace_headers {
        (headers.strip_suffix(b"\r\n\r\n").unwrap_or(headers), &b""[..])
    } else if payload.starts_with(TOKEN) {
        (headers, REDACTED.as_bytes())
    } else {
        (headers, payload)
    };
    if headers.is_empty() && payload.is_empty() {
        return;
    }
    let max = usize::try_from(options.log.max_traced_msg_len).unwrap_or(0);
    let max = if max == 0 { usize::MAX } else { max };
    let more = if headers.len() + payload.len() > max { "..." } else { "" };
    let headers = cut(headers, max);
    let text = quoted(&[headers, cut(payload, max - headers.len())].concat());
    tracing::trace!("{label} - {way} MSG_PAYLOAD: [\"{text}{more}\"]");
}

fn cut(bytes: &[u8], max: usize) -> &[u8] {
    bytes.get(..max).unwrap_or(bytes)
}

/// The document of a CONNECT. A name without a password may be a token: some clients
/// send it that way.
fn connect(json: &[u8]) -> String {
    let Ok(said) = serde_json::from_slice::<Map<String, Value>>(json) else {
        return REDACTED.to_owned();
    };
    let is = |key: &str, name: &str| key.eq_ignore_ascii_case(name);
    let filled = |value: &Value| value.as_str().is_some_and(|text| !text.is_empty());
    let named = said.iter().any(|(key, value)| is(key, "pass") && filled(value));
    let shown = said.into_iter().map(|(key, value)| {
        let switch = value.is_boolean() || value.is_number();
        let harmless = HARMLESS.iter().any(|name| is(&key, name))
            || (switch && SWITCHES.iter().any(|name| is(&key, name)))
            || (named && is(&key, "user"));
        let empty = value.as_str() == Some("");
        (key, if harmless || empty { value } else { REDACTED.into() })
    });
    words(&[Value::Object(shown.collect()).to_string().as_bytes()])
}

/// The first line without its end.
fn first_line(bytes: &[u8]) -> &[u8] {
    let end = bytes.windows(2).position(|two| two == b"\r\n");
    &bytes[..end.unwrap_or(bytes.len())]
}

/// The words that are there, with nothing a terminal would act on.
fn words(words: &[&[u8]]) -> String {
    let there: Vec<String> = words
        .iter()
        .filter(|word| !word.is_empty())
        .map(|word| String::from_utf8_lossy(word).replace(char::is_control, "\u{fffd}"))
        .collect();
    there.join(" ")
}

/// Bytes as a text between quotes, in Go's way.
fn quoted(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len() + 8);
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            let _ = match c {
                '"' | '\\' => write!(out, "\\{c}"),
                '\n' => write!(out, "\\n"),
                '\r' => write!(out, "\\r"),
                '\t' => write!(out, "\\t"),
                c if c.is_ascii_control() => write!(out, "\\x{:02x}", u32::from(c)),
                c if c.is_control() => write!(out, "\\u{:04x}", u32::from(c)),
                c => write!(out, "{c}"),
            };
        }
        for byte in chunk.invalid() {
            let _ = write!(out, "\\x{byte:02x}");
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_connect_only_the_harmless_is_shown() {
        for (json, shown) in [
            (
                r#"{"user":"u","pass":"p","name":"n"}"#,
                r#"{"user":"u","pass":"[REDACTED]","name":"n"}"#,
            ),
            // A token in the place of a name, and keys in any case.
            (r#"{"user":"t0ken"}"#, r#"{"user":"[REDACTED]"}"#),
            (r#"{"USER":"t0ken","PASS":""}"#, r#"{"USER":"[REDACTED]","PASS":""}"#),
            (
                r#"{"JWT":"x","Sig":"y","new_secret":[1]}"#,
                r#"{"JWT":"[REDACTED]","Sig":"[REDACTED]","new_secret":"[REDACTED]"}"#,
            ),
            (r#"{"verbose":true,"echo":"x"}"#, r#"{"verbose":true,"echo":"[REDACTED]"}"#),
            (r#"{"auth_token":"x""#, "[REDACTED]"),
        ] {
            assert_eq!(connect(json.as_bytes()), shown, "{json}");
        }
    }

    #[test]
    fn payloads_read_as_in_go() {
        assert_eq!(quoted(b"he\x00\r\nllo\xff\"x\\\xc3\xa9"), "he\\x00\\r\\nllo\\xff\\\"x\\\\é");
    }
}
