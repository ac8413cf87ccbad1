//! The log of the last three starts in files, so that the console shows what came before a crash.
//!
//! The admin plane's thread writes them, so nobody who logs waits for this disk; nothing is synced.
//! Debug and trace lines, which can hold payloads, are left out.

use crate::logs::{Logs, Wanted};
use serde_json::Value;
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Starts before this one whose logs are kept.
pub const BOOTS: u64 = 2;
/// Bytes from which on a file begins anew with the lines that are in memory.
const MAX_FILE: u64 = 4 << 20;

fn file(directory: &Path, ago: u64) -> PathBuf {
    directory.join(format!("log-{ago}.ndjson"))
}

/// Makes the files one start older, and returns what writes that of this start until it is dropped.
pub fn begin(directory: &Path, logs: Arc<Logs>) -> impl Future<Output = ()> + use<> {
    for ago in (0..BOOTS).rev() {
        // There is none at the first starts.
        let _ = std::fs::rename(file(directory, ago), file(directory, ago + 1));
    }
    let path = file(directory, 0);
    async move {
        if let Err(e) = write(&path, &logs).await {
            tracing::error!(
                "{}: {e}; after a restart the console will not show this log",
                path.display()
            );
        }
    }
}

async fn write(path: &Path, logs: &Logs) -> io::Result<()> {
    let mut out = std::fs::OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
    let wanted = Wanted { levels: vec!["FTL", "ERR", "WRN", "INF"], ..Wanted::default() };
    let (mut news, mut seen) = (logs.news(), 0);
    loop {
        if out.metadata()?.len() > MAX_FILE {
            out.set_len(0)?;
            seen = 0;
        }
        let (lines, upto, _) = logs.since(&wanted, seen, usize::MAX);
        let text: String = lines.iter().map(|line| line.json().to_string() + "\n").collect();
        out.write_all(text.as_bytes())?;
        seen = upto;
        // A flood of lines is written in few pieces.
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        if news.changed().await.is_err() {
            return Ok(());
        }
    }
}

/// The lines of an earlier start, oldest first. What is damaged is left out.
pub fn read(directory: &Path, ago: u64, wanted: &Wanted) -> Vec<Value> {
    let mut bytes = Vec::new();
    let _ = std::fs::File::open(file(directory, ago))
        .and_then(|f| f.take(2 * MAX_FILE).read_to_end(&mut bytes));
    let lines = bytes.split(|b| *b == b'\n').filter_map(|line| serde_json::from_slice(line).ok());
    let is_wanted = |line: &Value| {
        line.is_object()
            && wanted.matches(
                ["level", "component", "text"].map(|key| line[key].as_str().unwrap_or_default()),
            )
    };
    lines.filter(is_wanted).collect()
}
