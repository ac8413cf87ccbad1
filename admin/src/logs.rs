//! The last lines of the log, for those who have no shell on the machine.
//!
//! The oldest lines make room for new ones; who reads too slowly is told how many are
//! missing.

use crate::time::now;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::watch;

/// Bytes of text kept.
const MAX_BYTES: usize = 1 << 20;
/// What a line costs besides its text.
const LINE: usize = 64;
/// Longest text of a line.
const LONGEST: usize = 16 << 10;

/// A line.
#[derive(Debug, Clone)]
pub struct Line {
    /// Counts from 1 since the start.
    pub id: u64,
    at: i64,
    level: &'static str,
    component: &'static str,
    text: String,
}

impl Line {
    /// As the API shows it.
    pub fn json(&self) -> Value {
        json!({
            "id": self.id,
            "t": self.at / 1_000_000,
            "level": self.level,
            "component": self.component,
            "text": self.text,
        })
    }
}

/// Which lines are wanted.
#[derive(Debug, Clone, Default)]
pub struct Wanted {
    /// Levels, as in the log; none: all.
    pub levels: Vec<&'static str>,
    /// Only of this part of the server; empty: all.
    pub component: String,
    /// Only with this text, in lower case.
    pub text: String,
}

impl Wanted {
    fn has(&self, line: &Line) -> bool {
        self.matches([line.level, line.component, &line.text])
    }

    pub(crate) fn matches(&self, [level, component, text]: [&str; 3]) -> bool {
        (self.levels.is_empty() || self.levels.contains(&level))
            && (self.component.is_empty() || self.component == component)
            && (self.text.is_empty() || text.to_lowercase().contains(&self.text))
    }
}

#[derive(Debug, Default)]
struct Ring {
    lines: VecDeque<Line>,
    bytes: usize,
    last: u64,
}

/// See the module documentation.
#[derive(Debug)]
pub struct Logs {
    ring: Mutex<Ring>,
    off: AtomicBool,
    news: watch::Sender<u64>,
}

impl Default for Logs {
    fn default() -> Self {
        Self { ring: Mutex::default(), off: AtomicBool::new(false), news: watch::Sender::new(0) }
    }
}

impl Logs {
    /// Keeps a line that the module `target` wrote.
    pub fn push(&self, level: &'static str, target: &str, text: &str) {
        if self.off.load(Relaxed) {
            return;
        }
        let mut end = text.len().min(LONGEST);
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        let mut ring = self.ring.lock();
        ring.last += 1;
        let id = ring.last;
        let text = text[..end].to_owned();
        ring.bytes += text.len() + LINE;
        ring.lines.push_back(Line { id, at: now(), level, component: component(target), text });
        while ring.bytes > MAX_BYTES
            && let Some(gone) = ring.lines.pop_front()
        {
            ring.bytes -= gone.text.len() + LINE;
        }
        drop(ring);
        self.news.send_replace(id);
    }

    /// Nobody will read them.
    pub fn close(&self) {
        self.off.store(true, Relaxed);
        *self.ring.lock() = Ring::default();
    }

    /// Tells the number of the newest line whenever there is one.
    pub fn news(&self) -> watch::Receiver<u64> {
        self.news.subscribe()
    }

    /// The last `limit` lines before `before`, oldest first.
    pub fn last(&self, wanted: &Wanted, before: u64, limit: usize) -> Vec<Line> {
        let ring = self.ring.lock();
        let older = ring.lines.iter().rev().filter(|l| l.id < before && wanted.has(l));
        let mut lines: Vec<Line> = older.take(limit).cloned().collect();
        lines.reverse();
        lines
    }

    /// At most `limit` lines after `after`, up to where was looked, and how many are gone.
    pub fn since(&self, wanted: &Wanted, after: u64, limit: usize) -> (Vec<Line>, u64, u64) {
        let ring = self.ring.lock();
        let first = ring.lines.front().map_or(ring.last + 1, |l| l.id);
        let dropped = first.saturating_sub(after + 1);
        // Numbers have no gaps.
        let from = (after + 1).saturating_sub(first) as usize;
        let lines: Vec<Line> =
            ring.lines.iter().skip(from).filter(|l| wanted.has(l)).take(limit).cloned().collect();
        let upto = match lines.last() {
            Some(last) if lines.len() == limit => last.id,
            _ => ring.last,
        };
        (lines, upto, dropped)
    }
}

/// Parts of the server, as the console names them.
pub const COMPONENTS: [&str; 9] =
    ["core", "js", "route", "leaf", "raft", "ws", "mqtt", "auth", "admin"];

/// The part of the server that the module `target` belongs to.
pub fn component(target: &str) -> &'static str {
    let within = |parts: &[&str]| parts.iter().any(|part| target.contains(part));
    match () {
        () if within(&["gust_admin", "::admin", "::managed"]) => "admin",
        () if within(&["leaf"]) => "leaf",
        () if within(&["mqtt"]) => "mqtt",
        () if within(&["websocket", "::upgrade"]) => "ws",
        () if within(&["jetstream", "gust_node", "gust_storage"]) => "js",
        () if within(&["::route", "gust_cluster"]) => "route",
        () if within(&["raft"]) => "raft",
        () if within(&["gust_trust", "::auth", "::tokens", "gust_account"]) => "auth",
        () => "core",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_reads_slowly_is_told_what_is_missing() {
        let logs = Logs::default();
        let all = Wanted::default();
        for i in 0..3 {
            logs.push("INF", "gust_server::run", &format!("line {i}"));
        }
        let (lines, upto, dropped) = logs.since(&all, 0, 2);
        assert_eq!((lines.len(), upto, dropped), (2, 2, 0));
        let (lines, upto, dropped) = logs.since(&all, upto, 2);
        assert_eq!((lines[0].text.as_str(), upto, dropped), ("line 2", 3, 0));
        let long = "x".repeat(LONGEST * 2);
        (0..100).for_each(|_| logs.push("ERR", "gust_node::lane", &long));
        let (lines, upto, dropped) = logs.since(&all, 3, 1000);
        assert_eq!((lines.len() as u64 + dropped, upto), (100, 103));
        assert!(dropped > 0 && logs.ring.lock().bytes <= MAX_BYTES);
        let js = Wanted { component: "js".into(), levels: vec!["ERR"], ..Wanted::default() };
        assert_eq!(logs.last(&js, 103, 1)[0].id, 102);
    }
}
