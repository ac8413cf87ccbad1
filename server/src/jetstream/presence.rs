//! Whether the store is still where it was opened. Files that are removed, moved away or
//! hidden by a mount go on taking writes without an error, and a restart finds none of it.

use super::{JetStream, shell};
use crate::health::{Cause, Kind, Reason};
use crate::server::Server;
use gust_jetstream::config::StorageType;
use gust_node::assets::Asset;
use gust_node::recovery::LOG;
use gust_node::store;
use gust_storage::disk::real::LOCK_FILE;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Streams that are looked at in one go.
const STREAMS: usize = 64;

/// The files that show it: the lock and the newest of the log; and the directories of streams.
pub struct Presence {
    root: PathBuf,
    /// Groups of the streams whose turn it is still in this round.
    streams: Vec<u64>,
    log_dir: PathBuf,
    lock: Option<Seen>,
    log: Option<Seen>,
}

/// A file as it was seen first. It is kept open, so that its number goes to no other.
struct Seen {
    path: PathBuf,
    file: File,
}

impl Presence {
    /// Of an opened store.
    pub fn new(root: &Path) -> Self {
        let lock = Seen::open(root.join(LOCK_FILE));
        Self {
            root: root.to_owned(),
            streams: Vec::new(),
            log_dir: root.join(LOG),
            lock,
            log: None,
        }
    }

    /// Whether it is there. If not, nothing more is acknowledged, for good: what the streams
    /// have taken since then is nowhere.
    pub fn check(&mut self, js: &JetStream) -> bool {
        // What the log gave back between two glances is not missing at the second.
        let Some(path) = self.missing().and_then(|_| self.missing()) else { return true };
        let text = format!(
            "JetStream: {} was removed, moved or hidden by a mount while the server runs: nothing \
             more is stored. Bring the files of {} back if you can, then restart the server",
            path.display(),
            js.store_dir
        );
        tracing::error!("{text}");
        js.health.set(Cause::StoreGone, vec![Reason::server(Kind::JetStream, text)]);
        js.lane.state.fence();
        false
    }

    /// Stops streams whose directory is gone: the others go on.
    pub fn check_streams(&mut self, server: &Server, js: &JetStream) {
        if self.streams.is_empty() {
            self.streams = js.assets.decide(|all| all.all().map(|asset| asset.group).collect());
        }
        let rest = self.streams.len().saturating_sub(STREAMS);
        for group in self.streams.split_off(rest) {
            // Those of deleted streams go, and those nobody has written to have none.
            let with_files = || {
                let asset = js.assets.get(group)?;
                let is_founded = js.assets.decide(|streams| !streams.is_founding(group));
                (asset.config.storage == StorageType::File && is_founded).then_some(asset)
            };
            let Some(Asset { account, config, .. }) = with_files() else { continue };
            let dir = self.root.join(store::dir(&account, &config.name, group));
            if is_missing(&dir) && with_files().is_some() {
                let why = format!(
                    "{} was removed or moved while the server runs; bring it back if you can, \
                     then restart the server",
                    dir.display()
                );
                shell::visit(server, group, move |member, io| {
                    // A replica that was being made or copied has its files by now.
                    if member.standstill().is_none() && is_missing(&dir) {
                        tracing::error!("JetStream stream '{account} > {}': {why}", config.name);
                        member.with_cx(io, |stream, _| stream.poison(why));
                    }
                });
            }
        }
    }

    fn missing(&mut self) -> Option<PathBuf> {
        let newest = newest_log(&self.log_dir);
        if newest.as_ref() > self.log.as_ref().map(|log| &log.path) {
            self.log = newest.and_then(Seen::open).or(self.log.take());
        }
        let seen = [&self.lock, &self.log].into_iter().flatten();
        seen.filter(|file| !file.is_there()).map(|file| file.path.clone()).next()
    }
}

impl Seen {
    fn open(path: PathBuf) -> Option<Self> {
        let file = File::open(&path).ok()?;
        Some(Self { path, file })
    }

    fn is_there(&self) -> bool {
        match (fs::metadata(&self.path), self.file.metadata()) {
            (Ok(there), Ok(seen)) => (there.dev(), there.ino()) == (seen.dev(), seen.ino()),
            (Err(e), _) => !matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
            // Who cannot tell does not stop the streams.
            (_, Err(_)) => true,
        }
    }
}

fn is_missing(path: &Path) -> bool {
    fs::metadata(path).is_err_and(|e| e.kind() == ErrorKind::NotFound)
}

/// The file the log is written to: the one with the highest number.
fn newest_log(dir: &Path) -> Option<PathBuf> {
    let names = fs::read_dir(dir).ok()?.flatten().map(|entry| entry.path());
    let is_log = |path: &PathBuf| {
        let stem = path.file_stem().and_then(|stem| stem.to_str());
        stem.is_some_and(|stem| stem.bytes().all(|b| b.is_ascii_digit()))
    };
    names.filter(is_log).max()
}
