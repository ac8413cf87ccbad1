//! Finds streams in store directories, and reads files.

use crate::Error;
use std::collections::BTreeMap;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// Most bytes of a file. Blocks have up to 8 MiB and one message; the index grows with subjects.
pub(crate) const MAX_FILE: u64 = 2 << 30;

/// A stream of nats-server.
#[derive(Debug)]
pub struct Found {
    /// Its account.
    pub account: String,
    /// Its name.
    pub name: String,
    /// Its directory in each store that has it; at least one.
    pub(crate) replicas: Vec<PathBuf>,
}

/// The streams in the stores of some servers, by account and name. A store is named by its
/// `store_dir` or by the directory `jetstream` in that. Fails if one is no store or cannot be listed.
pub fn find(stores: &[impl AsRef<Path>]) -> Result<Vec<Found>, Error> {
    let mut found: BTreeMap<_, Vec<PathBuf>> = BTreeMap::new();
    for store in stores {
        let store = store.as_ref();
        std::fs::read_dir(store).map_err(|e| Error::Io(store.to_owned(), e))?;
        let inner = store.join("jetstream");
        let accounts = entries(if inner.is_dir() { &inner } else { store })?;
        // A server of a cluster may have no streams, but it has the logs of its groups.
        if !accounts.values().any(|dir| dir.join("streams").is_dir() || dir.join("_js_").is_dir()) {
            return Err(Error::NoStore(store.to_owned()));
        }
        for (account, dir) in accounts {
            for (name, dir) in entries(&dir.join("streams"))? {
                // A dot marks what was being deleted.
                let files = entries(&dir)?;
                let is_stream = files.contains_key("meta.inf") || files.contains_key("msgs");
                if is_stream && !name.starts_with('.') {
                    found.entry((account.clone(), name)).or_default().push(dir);
                }
            }
        }
    }
    let found = found.into_iter();
    Ok(found.map(|((account, name), replicas)| Found { account, name, replicas }).collect())
}

/// What is in a directory, by name; nothing if there is no such directory.
pub(crate) fn entries(dir: &Path) -> Result<BTreeMap<String, PathBuf>, Error> {
    let named = |e: std::fs::DirEntry| (e.file_name().to_string_lossy().into_owned(), e.path());
    match std::fs::read_dir(dir).and_then(|all| all.map(|entry| entry.map(named)).collect()) {
        Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(BTreeMap::new())
        }
        listed => listed.map_err(|e| Error::Io(dir.to_owned(), e)),
    }
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    read_optional(path)?.ok_or_else(|| Error::damaged(path, "the file is missing"))
}

pub(crate) fn read_optional(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    let mut data = Vec::new();
    match std::fs::File::open(path).and_then(|file| file.take(MAX_FILE).read_to_end(&mut data)) {
        Ok(len) if len as u64 == MAX_FILE => Err(Error::damaged(path, "it has 2 GiB or more")),
        Ok(_) => Ok(Some(data)),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(Error::Io(path.to_owned(), e)),
    }
}

/// Sizes and times of all files of a stream. nats-server locks nothing, so only a change of
/// these tells that it is at work.
#[derive(PartialEq, Eq)]
pub(crate) struct Fingerprint(Vec<(PathBuf, Option<(u64, SystemTime)>)>);

impl Fingerprint {
    pub(crate) fn of(stream: &Path) -> Result<Fingerprint, Error> {
        let mut dirs = vec![stream.to_owned(), stream.join("msgs")];
        dirs.extend(entries(&stream.join("obs"))?.into_values());
        let mut files = Vec::new();
        for dir in dirs {
            for path in entries(&dir)?.into_values() {
                let facts = path.metadata().and_then(|m| Ok((m.len(), m.modified()?))).ok();
                files.push((path, facts));
            }
        }
        Ok(Fingerprint(files))
    }
}
