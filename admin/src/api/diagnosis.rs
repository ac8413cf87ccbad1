//! Why a consumer does not get on, in words.

use crate::control::{ConsumerFacts, Unacked};
use crate::time::{SECOND, now, written};
use crate::tracker::Pace;
use serde_json::{Value, json};

/// A consumer's lag counts as growing from so many messages a second on.
const GROWS: f64 = 1.0;
/// Deliveries of one message from which on it is taken to be the cause.
const OFTEN: u64 = 5;

/// How a consumer is, in a word and a sentence.
pub fn state(c: &ConsumerFacts, pace: &Pace) -> (&'static str, String) {
    let grows = pace.lag_per_s.unwrap_or_default();
    match () {
        () if c.paused_for.is_some() => {
            ("paused", format!("Paused for {}", long(c.paused_for.unwrap_or_default())))
        }
        () if pace.stuck_since.is_some() => {
            let since = pace.stuck_since.unwrap_or_default();
            ("stuck", format!("Stuck for {}", long(now() - since)))
        }
        () if grows >= GROWS && c.pending > 0 => {
            ("behind", format!("Falling behind by {grows:.0}/s"))
        }
        () if c.pending > 0 && nobody_asks(c) => ("idle", "Nobody takes its messages".to_owned()),
        () if c.pending > 0 && is_full(c) => ("ok", "Waits for acknowledgements".to_owned()),
        () if c.pending > 0 => ("ok", "Catching up".to_owned()),
        () if pace.out_msgs_per_s.is_some_and(|n| n > 0.0) => ("ok", "Keeping up".to_owned()),
        () => ("idle", "Idle".to_owned()),
    }
}

/// Whether there is no worker for what waits.
fn nobody_asks(c: &ConsumerFacts) -> bool {
    if c.push { !c.bound } else { c.waiting == 0 && c.ack_pending == 0 }
}

/// Whether nothing more is delivered until something is acknowledged.
fn is_full(c: &ConsumerFacts) -> bool {
    c.max_ack_pending.is_some_and(|max| c.ack_pending >= max)
}

/// A span of time as people say it.
fn long(ns: i64) -> String {
    match ns / SECOND {
        s @ ..120 => format!("{} s", s.max(0)),
        s @ 120..7200 => format!("{} min", (s + 30) / 60),
        s @ 7200..172_800 => format!("{} h", (s + 1800) / 3600),
        s => format!("{} days", (s + 43200) / 86400),
    }
}

/// What was checked, what is wrong, and what can be done. `misses_all`: its filters match no
/// stored message.
pub fn diagnose(c: &ConsumerFacts, pace: &Pace, unacked: &[Unacked], misses_all: bool) -> Value {
    let (state, text) = state(c, pace);
    let first = unacked.first();
    let poison = first.filter(|m| m.deliveries >= OFTEN && pace.stuck_since.is_some());
    let is_full = is_full(c);
    let level = match state {
        "stuck" => "bad",
        "behind" => "warn",
        "paused" => "off",
        _ if c.pending > 0 && nobody_asks(c) => "warn",
        _ => "ok",
    };
    let mut actions = Vec::new();
    if state == "paused" {
        actions.push("resume");
    }
    if state == "stuck" {
        actions.extend(["skip", "reset"]);
    }
    let (level, title, text) = match unnoticed(c, misses_all).filter(|_| level == "ok") {
        Some((title, text)) => ("warn", title.to_owned(), text),
        None => (level, title(c, state, &text, poison.is_some()), story(c, first, is_full)),
    };
    json!({
        "level": level,
        "title": title,
        "text": text,
        "since_at": written(pace.stuck_since.unwrap_or_default()),
        "checks": checks(c, first, is_full, poison.is_some()),
        "actions": actions,
        "message": first.map(|m| json!({ "seq": m.seq, "deliveries": m.deliveries })),
    })
}

/// Why workers miss messages although the consumer has no lag.
fn unnoticed(c: &ConsumerFacts, misses_all: bool) -> Option<(&'static str, String)> {
    if misses_all {
        let text = format!(
            "Nothing is stored under {}. Compare that with the subjects on the stream's page.",
            c.filters.join(" or ")
        );
        return Some(("Its filter matches no stored message", text));
    }
    // What was given up still counts as redelivered, and no longer as waiting.
    let given_up = c.redelivered.checked_sub(c.ack_pending).filter(|n| *n > 0)?;
    let text = format!(
        "At least {} reached the limit of deliveries without an acknowledgement. Publish them \
         again or reset the position when the workers can handle them.",
        grouped(given_up)
    );
    Some(("Messages were given up", text))
}

fn title(c: &ConsumerFacts, state: &str, text: &str, poison: bool) -> String {
    match state {
        "stuck" if poison => "One message is never acknowledged and holds the others".to_owned(),
        "stuck" => "Workers take messages and acknowledge none".to_owned(),
        "paused" => "It is paused".to_owned(),
        _ if c.pending > 0 && nobody_asks(c) && c.push => {
            "Nobody listens where it sends its messages".to_owned()
        }
        _ if c.pending > 0 && nobody_asks(c) => "No worker asks for messages".to_owned(),
        _ => text.to_owned(),
    }
}

/// The numbers as a story.
fn story(c: &ConsumerFacts, first: Option<&Unacked>, is_full: bool) -> String {
    let mut story = Vec::new();
    if let Some(m) = first {
        let (seq, times) = (grouped(m.seq), times(m.deliveries));
        story.push(format!("Message {seq} was delivered {times} and is not acknowledged."));
        let others = c.ack_pending.saturating_sub(1);
        if others > 0 {
            let others = grouped(others);
            story.push(format!("{others} more wait for an acknowledgement too."));
        }
    }
    if let Some(max) = c.max_ack_pending.filter(|_| is_full) {
        let max = grouped(max);
        story.push(format!("That is the limit of {max}, so nothing new is delivered."));
    }
    if c.pending > 0 {
        let messages = if c.pending == 1 { "message is" } else { "messages are" };
        story.push(format!("{} {messages} not delivered yet.", grouped(c.pending)));
    }
    story.join(" ")
}

fn times(n: u64) -> String {
    if n == 1 { "once".to_owned() } else { format!("{} times", grouped(n)) }
}

/// A number as people read it: 7,434.
pub fn grouped(n: u64) -> String {
    let digits = n.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// One thing that was looked at: what to say if it is well, and if it is not.
fn check(id: &str, ok: bool, titles: [&str; 2], value: String) -> Value {
    json!({ "id": id, "ok": ok, "title": titles[usize::from(!ok)], "value": value })
}

fn checks(c: &ConsumerFacts, first: Option<&Unacked>, is_full: bool, poison: bool) -> Vec<Value> {
    let delivered =
        first.map_or("nothing waits".to_owned(), |m| format!("delivered {}", times(m.deliveries)));
    let of = c.max_ack_pending.map_or("no limit".to_owned(), |max| format!("of {}", grouped(max)));
    let workers = match c.push {
        true if c.bound => "somebody listens".to_owned(),
        true => "nobody listens".to_owned(),
        false if c.waiting == 1 => "1 request open".to_owned(),
        false => format!("{} requests open", c.waiting),
    };
    let again = match c.redelivered {
        0 => "Nothing was delivered twice".to_owned(),
        n => format!("{} delivered again", grouped(n)),
    };
    let served = c.pending == 0 || !nobody_asks(c);
    let nobody = if c.push { "Nobody listens for messages" } else { "Nobody asks for messages" };
    let held = ["No message holds the others", "One message holds the others"];
    let room = ["Room for more deliveries", "No room for more deliveries"];
    let pause = c.paused_for.map_or_else(String::new, long);
    vec![
        check("first", !poison, held, delivered),
        check("ack_pending", !is_full, room, format!("{} {of}", grouped(c.ack_pending))),
        check("workers", served, ["Workers take messages", nobody], workers),
        check("paused", c.paused_for.is_none(), ["Not paused", "Paused"], pause),
        check("redelivered", true, [&again, ""], String::new()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_named_with_its_remedy() {
        let full = ConsumerFacts {
            pending: 318,
            ack_pending: 1000,
            max_ack_pending: Some(1000),
            waiting: 4,
            acks: true,
            ..ConsumerFacts::default()
        };
        let stuck = Pace { stuck_since: Some(now() - 300 * SECOND), ..Pace::default() };
        let held = [Unacked { seq: 7, deliveries: 82, delivery: 90, stored_at: 1 }];
        let found = diagnose(&full, &stuck, &held, false);
        assert_eq!(found["level"], "bad");
        assert_eq!(found["title"], "One message is never acknowledged and holds the others");
        assert_eq!(
            found["text"],
            "Message 7 was delivered 82 times and is not acknowledged. 999 more wait for an \
             acknowledgement too. That is the limit of 1,000, so nothing new is delivered. 318 \
             messages are not delivered yet."
        );
        assert_eq!(found["actions"], json!(["skip", "reset"]));
        let failed: Vec<&Value> =
            found["checks"].as_array().unwrap().iter().filter(|c| c["ok"] == false).collect();
        assert_eq!(failed.iter().map(|c| &c["id"]).collect::<Vec<_>>(), ["first", "ack_pending"]);
        let alone = ConsumerFacts { pending: 5, ..ConsumerFacts::default() };
        let found = diagnose(&alone, &Pace::default(), &[], false);
        assert_eq!(found["level"], "warn");
        assert_eq!(found["title"], "No worker asks for messages");
    }
}
