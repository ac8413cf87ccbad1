//! Who changed what through the console and its API.
//!
//! The last entries are in memory. With a place for files each is also written to
//! `audit.ndjson`, which makes room by becoming `audit.old.ndjson`. The entries of other servers
//! are kept the same way in `audit-copies.ndjson`, so that none goes with one disk.

use crate::session::{Source, Who};
use crate::time::{now, written};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::{HashMap, VecDeque};
use std::io::{BufRead, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use tokio::sync::watch;

/// Entries in memory.
const MAX: usize = 500;
/// Bytes after which the file is put aside.
const MAX_FILE: u64 = 4 << 20;

/// What was done.
#[derive(Debug, Default)]
pub struct Entry {
    /// `create`, `edit`, `delete`, `purge` …
    pub action: &'static str,
    /// What it was done to: `stream ORDERS`.
    pub object: String,
    /// In which account, or empty.
    pub account: String,
    /// The whole in a sentence.
    pub text: String,
    /// What changed, as `[{path, from, to}]`.
    pub changes: Vec<Value>,
}

/// See the module documentation.
#[derive(Debug)]
pub struct Audit {
    entries: Mutex<(u64, VecDeque<Value>)>,
    file: Option<PathBuf>,
    copies: Mutex<Copies>,
    copies_file: Option<PathBuf>,
    news: watch::Sender<u64>,
}

/// Entries of other servers, each with its `node`.
#[derive(Debug, Default)]
struct Copies {
    entries: VecDeque<Value>,
    /// The last one of each server.
    last: HashMap<String, Value>,
}

impl Copies {
    fn add(&mut self, entry: Value) {
        self.last.insert(entry["node"].to_string(), entry.clone());
        push(&mut self.entries, entry);
    }

    /// Those of a server's entries that follow the last one known. Their order tells, since numbers
    /// begin anew after a lost disk and clocks go back.
    fn unknown<'a>(&self, theirs: &'a [Value]) -> &'a [Value] {
        let last = theirs.first().and_then(|entry| self.last.get(&entry["node"].to_string()));
        let is_last = |e: &Value| last.is_some_and(|l| l["id"] == e["id"] && l["at"] == e["at"]);
        theirs.rsplit(is_last).next().unwrap_or_default()
    }
}

impl Audit {
    /// Goes on with what `directory` has.
    pub fn open(directory: Option<&PathBuf>) -> Self {
        let file = directory.map(|d| d.join("audit.ndjson"));
        let copies_file = directory.map(|d| d.join("audit-copies.ndjson"));
        let (mut entries, mut copies) = (VecDeque::new(), Copies::default());
        read(file.as_deref()).for_each(|entry| push(&mut entries, entry));
        read(copies_file.as_deref()).for_each(|entry| copies.add(entry));
        let last = entries.back().and_then(|e| e["id"].as_u64()).unwrap_or_default();
        let (entries, copies) = (Mutex::new((last, entries)), Mutex::new(copies));
        Self { entries, file, copies, copies_file, news: watch::Sender::new(last) }
    }

    /// Notes what `who` did.
    pub fn note(&self, who: Option<&Who>, entry: Entry) {
        let through = match who.map(|w| w.source) {
            Some(Source::Token) => "api",
            _ => "console",
        };
        let name = who.map_or("somebody", |w| &w.name);
        tracing::info!("{name} through the {through}: {}", entry.text);
        let mut entries = self.entries.lock();
        entries.0 += 1;
        let id = entries.0;
        let line = json!({
            "id": id,
            "at": written(now()),
            "who": name,
            "through": through,
            "action": entry.action,
            "object": entry.object,
            "account": entry.account,
            "text": entry.text,
            "changes": entry.changes,
        });
        write(self.file.as_deref(), std::slice::from_ref(&line));
        push(&mut entries.1, line);
        drop(entries);
        self.news.send_replace(id);
    }

    /// Keeps entries of another server, which come oldest first and may come again.
    pub fn keep(&self, theirs: &[Value]) {
        let mut copies = self.copies.lock();
        let new = copies.unknown(theirs);
        write(self.copies_file.as_deref(), new);
        new.iter().for_each(|entry| copies.add(entry.clone()));
    }

    /// The last entries of other servers.
    pub fn copies(&self) -> Vec<Value> {
        self.copies.lock().entries.iter().cloned().collect()
    }

    /// The entries after `after`, oldest first.
    pub fn since(&self, after: u64) -> Vec<Value> {
        let entries = self.entries.lock();
        let newer = |e: &&Value| e["id"].as_u64().is_some_and(|id| id > after);
        entries.1.iter().filter(newer).cloned().collect()
    }

    /// Tells the number of the newest entry whenever there is one.
    pub fn news(&self) -> watch::Receiver<u64> {
        self.news.subscribe()
    }
}

fn push(entries: &mut VecDeque<Value>, entry: Value) {
    entries.push_back(entry);
    if entries.len() > MAX {
        entries.pop_front();
    }
}

fn older(file: &Path) -> PathBuf {
    file.with_extension("old.ndjson")
}

/// The entries of a file and of the one before it. A line that a crash has cut is left out.
fn read(file: Option<&Path>) -> impl Iterator<Item = Value> {
    let paths = file.into_iter().flat_map(|file| [older(file), file.to_owned()]);
    let files = paths.filter_map(|path| std::fs::File::open(path).ok());
    let lines = files.flat_map(|f| std::io::BufReader::new(f).split(b'\n').map_while(Result::ok));
    lines.filter_map(|line| serde_json::from_slice(&line).ok()).filter(Value::is_object)
}

fn write(file: Option<&Path>, entries: &[Value]) {
    if let Some(file) = file.filter(|_| !entries.is_empty())
        && let Err(e) = append(file, entries)
    {
        // It was done, and stands in the log.
        tracing::error!("writing the audit of the console to {}: {e}", file.display());
    }
}

fn append(path: &Path, entries: &[Value]) -> std::io::Result<()> {
    if std::fs::metadata(path).is_ok_and(|m| m.len() > MAX_FILE) {
        std::fs::rename(path, older(path))?;
    }
    let mut file = std::fs::OpenOptions::new();
    let mut file = file.create(true).read(true).append(true).mode(0o600).open(path)?;
    // Behind a line that a crash has cut it still stands on one of its own.
    let (end, mut last) = (file.metadata()?.len(), [b'\n']);
    file.read_at(&mut last, end.saturating_sub(1))?;
    let lead = if last == [b'\n'] { "" } else { "\n" };
    let lines: String = entries.iter().map(|entry| entry.to_string() + "\n").collect();
    file.write_all(format!("{lead}{lines}").as_bytes())?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_kept_once_also_after_a_lost_disk_or_a_clock_that_went_back() {
        let audit = Audit::open(None);
        let all = [("a", 1, 5), ("a", 2, 3), ("b", 1, 5), ("a", 1, 9)]
            .map(|(node, id, at)| json!({ "node": node, "id": id, "at": at }));
        for batch in [0..1, 0..2, 2..3, 0..2, 3..4, 3..4] {
            audit.keep(&all[batch]);
        }
        assert_eq!(audit.copies(), all);
    }
}
