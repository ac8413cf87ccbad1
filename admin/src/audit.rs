//! Who changed what through the console and its API.
//!
//! The last entries are in memory. With a place for files each is also written to
//! `audit.ndjson`, which makes room by becoming `audit.old.ndjson`.

use crate::session::{Source, Who};
use crate::time::{now, written};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::io::{BufRead, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;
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
    news: watch::Sender<u64>,
}

impl Audit {
    /// Goes on with what `directory` has.
    pub fn open(directory: Option<&PathBuf>) -> Self {
        let file = directory.map(|d| d.join("audit.ndjson"));
        let mut entries = VecDeque::new();
        if let Some(read) = file.as_ref().and_then(|f| std::fs::File::open(f).ok()) {
            // A line that was cut by a crash is left out.
            let lines = std::io::BufReader::new(read).split(b'\n').map_while(Result::ok);
            for entry in
                lines.filter_map(|l| serde_json::from_slice(&l).ok()).filter(Value::is_object)
            {
                entries.push_back(entry);
                if entries.len() > MAX {
                    entries.pop_front();
                }
            }
        }
        let last = entries.back().and_then(|e| e["id"].as_u64()).unwrap_or_default();
        Self { entries: Mutex::new((last, entries)), file, news: watch::Sender::new(last) }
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
        if let Err(e) = self.write(&line) {
            // It was done, and stands in the log.
            tracing::error!("writing the audit of the console: {e}");
        }
        entries.1.push_back(line);
        if entries.1.len() > MAX {
            entries.1.pop_front();
        }
        drop(entries);
        self.news.send_replace(id);
    }

    fn write(&self, line: &Value) -> std::io::Result<()> {
        let Some(path) = &self.file else { return Ok(()) };
        if std::fs::metadata(path).is_ok_and(|m| m.len() > MAX_FILE) {
            std::fs::rename(path, path.with_file_name("audit.old.ndjson"))?;
        }
        let mut file = std::fs::OpenOptions::new();
        let mut file = file.create(true).read(true).append(true).mode(0o600).open(path)?;
        // Behind a line that a crash has cut it still stands on one of its own.
        let (end, mut last) = (file.metadata()?.len(), [b'\n']);
        file.read_at(&mut last, end.saturating_sub(1))?;
        let lead = if last == [b'\n'] { "" } else { "\n" };
        file.write_all(format!("{lead}{line}\n").as_bytes())?;
        file.sync_data()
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
