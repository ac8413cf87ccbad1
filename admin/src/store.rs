//! Where the [`State`] is kept: in the registry of JetStream, which all servers have.
//!
//! A change is decided on one revision and counts only on that; if another one came first it is
//! decided again. Reading needs no other server, so logins work without a quorum.
//!
//! Each server also keeps a copy in a file. It counts while the registry has nothing (a single
//! server became part of a new cluster, or its registry was lost), and is then written there.
//! Without JetStream the state ends with the process.

use crate::control::Later;
use crate::problem::{Kind, Problem};
use crate::session::digest;
use crate::state::{State, Texts};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a change waits for a leader, and then for its commit.
const PATIENCE: Duration = Duration::from_secs(10);
/// Bytes of all documents: they are part of every snapshot of the registry.
const MAX_BYTES: usize = 8 << 20;
const COPY: &str = "console-state.json";
/// Users and tokens of versions that did not replicate them.
const OLD_FILE: &str = "console.json";

/// New texts of documents; `None` removes one.
pub type Changes = BTreeMap<String, Option<String>>;

/// The registry's documents.
pub trait Registry: Send + Sync + 'static {
    /// Their revision, and whether the registry has a leader; `None`: JetStream is off.
    fn revision(&self) -> Option<(u64, bool)>;
    /// Whether the level of the cluster has documents: older versions would not apply a write.
    fn is_writable(&self) -> bool;
    /// All of them, with their revision.
    fn read(&self) -> Option<(u64, Texts)>;
    /// Writes on top of the revision `after`. False: another write came first. An error says why
    /// nobody can tell.
    fn write(&self, after: u64, changes: Changes) -> Later<'_, Result<bool, String>>;
}

/// See the module documentation.
pub struct Store {
    registry: Box<dyn Registry>,
    file: Option<PathBuf>,
    /// The state, and whether it was read from the registry.
    current: Mutex<(Arc<State>, bool)>,
    /// Since when the registry has had a leader and less than `current`.
    behind_since: Mutex<Option<Instant>>,
    /// Changes of one server do not compete with each other.
    changing: tokio::sync::Mutex<()>,
}

impl Store {
    /// The state of `registry`, with its copy in `directory`.
    pub fn open(registry: Box<dyn Registry>, directory: Option<&Path>) -> Self {
        let copy = directory.and_then(read_copy).unwrap_or_default();
        let (file, current) =
            (directory.map(|d| d.join(COPY)), Mutex::new((Arc::new(copy), false)));
        Self {
            registry,
            file,
            current,
            behind_since: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        }
    }

    /// The state as this server knows it.
    pub fn state(&self) -> Arc<State> {
        let mut current = self.current.lock();
        let is_news = match self.registry.revision() {
            None | Some((0, _)) => false,
            // After a start the registry takes a moment to learn that its last changes are
            // committed. One that stays behind the copy under a leader is another registry.
            Some((revision, is_led)) if revision < current.0.revision => {
                let mut since = self.behind_since.lock();
                *since = is_led.then(|| since.unwrap_or_else(Instant::now));
                since.is_some_and(|at| at.elapsed() > PATIENCE / 2)
            }
            Some((revision, _)) => revision != current.0.revision || !current.1,
        };
        if is_news && let Some((revision, texts)) = self.registry.read() {
            *current = (Arc::new(State::read(revision, &texts)), true);
            *self.behind_since.lock() = None;
        }
        current.0.clone()
    }

    /// Whether the state came from a registry that this server no longer follows.
    pub fn is_frozen(&self) -> bool {
        self.registry.revision().is_none() && self.state().revision > 0
    }

    /// Writes the copy. Waits for the disk; one at a time.
    pub fn keep_copy(&self) {
        let state = self.state();
        let Some(file) = self.file.as_ref().filter(|_| state.revision > 0) else { return };
        let content = json!([state.revision, state.texts()]);
        let copy = json!({ "sha256": digest(&content.to_string()), "content": content });
        if let Err(e) = write_private(file, copy.to_string().as_bytes()) {
            tracing::error!("writing {}: {e}. Nothing is lost: it is a copy", file.display());
        }
    }

    /// Gives the registry what only the copy has. To be called now and then.
    pub async fn import(&self) {
        let state = self.state();
        let has_some = state.revision > 0 || !state.users.is_empty() || !state.tokens.is_empty();
        if has_some && self.registry.is_writable() && self.registry.revision() == Some((0, true)) {
            // What fails is tried with the next call.
            let _ = self.change(|_| Ok(())).await;
        }
    }

    /// Changes the state unless `f` refuses; returns when a quorum has that on disk. `f` may be
    /// called more than once.
    pub(crate) async fn change<T>(
        &self,
        f: impl Fn(&mut State) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        let begun = Instant::now();
        let _one = self.changing.lock().await;
        while begun.elapsed() < PATIENCE {
            let Some((revision, is_led)) = self.registry.revision() else {
                return self.change_in_memory(f);
            };
            let old = self.state();
            if !is_led || !self.registry.is_writable() || (revision > 0 && revision != old.revision)
            {
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
            let mut new = (*old).clone();
            let result = f(&mut new)?;
            let before = if revision == 0 { Texts::new() } else { old.texts() };
            // Also when nothing differs: that proves that `old` was not out of date.
            let write = self.registry.write(revision, changes(&before, new.texts())?);
            let written = tokio::time::timeout(PATIENCE, write).await;
            match written.unwrap_or_else(|_| Err("no quorum confirmed it in time".to_owned())) {
                Ok(true) => return Ok(result),
                Ok(false) => {}
                Err(why) => {
                    let detail = format!(
                        "The change may or may not be made: {why}. Look again when the \
                         cluster is well"
                    );
                    return Err(Problem::new(Kind::NoQuorum, detail));
                }
            }
        }
        if !self.registry.is_writable()
            && self.registry.revision().is_some_and(|(_, is_led)| is_led)
        {
            let detail = "Nothing was changed: this needs level 2 of the cluster. Upgrade all \
                          servers, then see gust cluster level";
            return Err(Problem::new(Kind::Prerequisite, detail));
        }
        let detail = "Nothing was changed: the cluster has no leader. Logins still work; bring a \
                      majority of the nodes back";
        Err(Problem::new(Kind::NoQuorum, detail).retry_after(5))
    }

    fn change_in_memory<T>(
        &self,
        f: impl Fn(&mut State) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        let mut new = (*self.state()).clone();
        let result = f(&mut new)?;
        if new.revision > 0 || !new.accounts.is_empty() || !new.credentials.is_empty() {
            let detail = "This is kept in the store of JetStream, which is off: turn it on";
            return Err(Problem::new(Kind::Prerequisite, detail));
        }
        self.current.lock().0 = Arc::new(new);
        Ok(result)
    }
}

fn changes(old: &Texts, new: Texts) -> Result<Changes, Problem> {
    let size = |texts: &Texts| texts.values().map(String::len).sum::<usize>();
    if size(&new) > MAX_BYTES.max(size(old)) {
        let detail = "Accounts, credentials, users and tokens may take 8 MiB together: delete some";
        return Err(Problem::new(Kind::Prerequisite, detail));
    }
    let gone = old.keys().filter(|name| !new.contains_key(*name));
    let mut all: Changes = gone.map(|name| (name.clone(), None)).collect();
    let differ = new.into_iter().filter(|(name, text)| old.get(name) != Some(text));
    all.extend(differ.map(|(name, text)| (name, Some(text))));
    Ok(all)
}

fn read_copy(directory: &Path) -> Option<State> {
    let file =
        [COPY, OLD_FILE].map(|name| directory.join(name)).into_iter().find(|f| f.exists())?;
    let read = || {
        let mut copy: Value = serde_json::from_slice(&std::fs::read(&file).ok()?).ok()?;
        let mut take = |key: &str| copy.get_mut(key).map(Value::take);
        if file.ends_with(OLD_FILE) {
            let users = serde_json::from_value(take("users")?).ok()?;
            let tokens = serde_json::from_value(take("tokens")?).ok()?;
            return Some(State { users, tokens, ..State::default() });
        }
        let sum = take("sha256")?;
        let content = take("content").filter(|c| json!(digest(&c.to_string())) == sum)?;
        let (revision, texts) = serde_json::from_value(content).ok()?;
        Some(State::read(revision, &texts))
    };
    read().or_else(|| {
        tracing::error!(
            "{} is damaged; the console goes on with what the registry has",
            file.display()
        );
        None
    })
}

/// Writes a file that only its owner can read, durably, all of it or nothing.
pub fn write_private(file: &Path, content: &[u8]) -> io::Result<()> {
    let (new, directory) = (file.with_extension("new"), file.parent().unwrap_or(file));
    let mut out = std::fs::OpenOptions::new();
    let mut out = out.create(true).write(true).truncate(true).mode(0o600).open(&new)?;
    out.write_all(content)?;
    out.sync_all()?;
    std::fs::rename(&new, file)?;
    std::fs::File::open(directory)?.sync_all()
}
