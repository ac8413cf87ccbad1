//! Store directories that nats-server wrote.
//!
//! Its directories are named like ours down to the stream, but a file in there says what
//! the stream is, where ours have one more directory. Nothing is read beyond the names.

use std::collections::BTreeMap;
use std::path::Path;

/// What nats-server keeps in the directory of each stream, also of an encrypted one.
const STREAM_FILE: &str = "meta.inf";
/// Names shown of one account; it may have thousands.
const SHOWN: usize = 50;

/// Streams of nats-server by account.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Foreign(BTreeMap<String, Vec<String>>);

impl Foreign {
    /// Looks for them below `root`, which is the `jetstream` directory of a store.
    pub fn find(root: &Path) -> Foreign {
        let mut found = BTreeMap::new();
        for account in names(root) {
            let streams = root.join(&account).join("streams");
            let is_foreign = |name: &String| streams.join(name).join(STREAM_FILE).is_file();
            let streams: Vec<String> = names(&streams).into_iter().filter(is_foreign).collect();
            if !streams.is_empty() {
                found.insert(account, streams);
            }
        }
        Foreign(found)
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// One line that names them, for health and errors.
    pub fn summary(&self, root: &Path) -> String {
        let streams: usize = self.0.values().map(Vec::len).sum();
        let accounts: Vec<&str> = self.0.keys().take(SHOWN).map(String::as_str).collect();
        format!(
            "{} holds {streams} streams of nats-server (accounts: {}), whose files this server does \
             not read",
            root.display(),
            accounts.join(", ")
        )
    }

    /// Names every account's streams in the log, and the way that brings them over.
    pub fn tell(&self, root: &Path) {
        tracing::error!("JetStream: {}. They are left as they are", self.summary(root));
        for (account, streams) in &self.0 {
            let shown = streams.iter().take(SHOWN).map(String::as_str).collect::<Vec<_>>();
            let more = match streams.len() - shown.len() {
                0 => String::new(),
                n => format!(" and {n} more"),
            };
            tracing::error!("JetStream:   account {account}: {}{more}", shown.join(", "));
        }
        tracing::error!(
            "JetStream: to bring them over, give this server another store_dir and run \"gust \
             import --from {}\" with its -c or -sd; see gust import --help",
            root.display()
        );
    }
}

/// Names of the directories in `dir`, in order; none if it cannot be read.
fn names(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let dirs = entries.filter(|entry| entry.path().is_dir());
    let mut names: Vec<String> =
        dirs.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_of_nats_server_are_told_from_ours() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        assert!(Foreign::find(&root.join("nothing")).is_empty());
        for ours in ["A/streams/OURS/7", "wal/0"] {
            std::fs::create_dir_all(root.join(ours)).unwrap();
        }
        assert!(Foreign::find(root).is_empty());
        for (account, stream) in [("A", "S2"), ("A", "ORDERS"), ("$G", "x")] {
            let stream = root.join(account).join("streams").join(stream);
            std::fs::create_dir_all(stream.join("msgs")).unwrap();
            std::fs::write(stream.join(STREAM_FILE), "{}").unwrap();
        }
        let names = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        let expected =
            BTreeMap::from([("$G".into(), names(&["x"])), ("A".into(), names(&["ORDERS", "S2"]))]);
        assert_eq!(Foreign::find(root), Foreign(expected));
    }
}
