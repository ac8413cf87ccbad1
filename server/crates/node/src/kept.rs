//! Records that the log was relieved of. A stream that writes no checkpoints, because its
//! files are missing or a sync of them failed, would keep the log of all streams for ever.
//!
//! `wal/kept-<lsn>-<group>` is a small log of its own: all records that the group has in
//! the file of the log that ends at that lsn. A start reads it as if they were in the log
//! still. It goes when checkpoints hold what it says, or with its stream.

use crate::assets::META_GROUP;
use crate::copied::discard;
use crate::mistake::{Mistake, makes};
use crate::store::remove_tree;
use gust_storage::disk::Disk;
use gust_storage::wal::{Excerpt, Lsn, Wal, WalError, WalOptions, WalRecord};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

const DIR: &str = "wal";
/// Being made; a part of one proves nothing.
const NEW: &str = "wal/new";
/// Being removed, as above.
const GONE: &str = "wal/gone";
/// Groups whose records are copied at once: each has a file open meanwhile.
const AT_ONCE: usize = 64;

/// All of a group up to an lsn, as far as one file of the log has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Part {
    end: Lsn,
    group: u64,
}

impl Part {
    fn dir(self) -> String {
        format!("{DIR}/kept-{:016x}-{:016x}", self.end, self.group)
    }

    fn parse(name: &str) -> Option<Self> {
        let (end, group) = name.strip_prefix("kept-")?.split_once('-')?;
        let number = |digits| u64::from_str_radix(digits, 16).ok();
        Some(Part { end: number(end)?, group: number(group)? })
    }
}

/// What is kept, in the order of the log.
fn parts(disk: &dyn Disk) -> BTreeSet<Part> {
    let entries = disk.list(DIR).unwrap_or_default();
    entries.iter().filter_map(|e| Part::parse(&e.name)).collect()
}

/// What a start has read.
pub(crate) struct Replayed {
    /// Whose it is.
    pub(crate) group: u64,
    /// It has all records of the group below that the log lacks.
    pub(crate) end: Lsn,
    /// Why some of it cannot be read.
    pub(crate) damage: Option<String>,
}

/// Hands over all records that are kept, before those of the log. `seed` must be random.
pub(crate) fn replay(
    disk: &Arc<dyn Disk>,
    seed: u64,
    visit: &mut dyn FnMut(WalRecord, Lsn),
) -> Vec<Replayed> {
    for unfinished in [NEW, GONE] {
        if let Err(e) = remove_tree(&**disk, unfinished) {
            tracing::warn!("JetStream: removing {unfinished}: {e}");
        }
    }
    let read = |Part { end, group }| {
        let visit = &mut |record, _| visit(record, end);
        let dir = Part { end, group }.dir();
        let damage = match Wal::open(disk.clone(), &dir, options(), seed, visit) {
            Ok((_, report)) => report.gaps.first().map(ToString::to_string),
            Err(e) => Some(e.to_string()),
        };
        Replayed { group, end, damage }
    };
    let parts = if makes(Mistake::KeptUnread) { BTreeSet::new() } else { parts(&**disk) };
    parts.into_iter().map(read).collect()
}

/// Removes what is kept of streams that are gone.
pub(crate) fn forget(disk: &dyn Disk, gone: &[u64]) {
    for part in parts(disk).into_iter().filter(|part| gone.contains(&part.group)) {
        if let Err(e) = remove(disk, part) {
            tracing::warn!("JetStream: removing {}: {e}", part.dir());
        }
    }
}

fn remove(disk: &dyn Disk, part: Part) -> io::Result<()> {
    remove_tree(disk, GONE)?;
    match disk.rename(&part.dir(), GONE) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        renamed => renamed?,
    }
    disk.sync_dir(DIR)?;
    remove_tree(disk, GONE)
}

fn options() -> WalOptions {
    let (segment_bytes, first_bytes) = (8 << 20, 16 << 10);
    WalOptions { segment_bytes, first_bytes, spares: 0, keep_spares: 0, ..WalOptions::default() }
}

/// Work that lets the log recycle files. It reads and writes a lot: run it away from the
/// lane, and hand it back to [`Lane::relieved`](crate::Lane::relieved).
pub struct Relief {
    disk: Arc<dyn Disk>,
    task: Task,
    done: bool,
}

enum Task {
    Keep(Excerpt),
    Remove(Part),
}

impl Relief {
    /// Does it.
    pub fn run(&mut self) {
        let (what, done) = match &self.task {
            Task::Keep(excerpt) => {
                // What is half made would take the room that the disk probably lacks.
                let kept = keep(&self.disk, excerpt).inspect_err(|_| discard(&*self.disk, NEW));
                ("copying records out of the log", kept)
            }
            Task::Remove(part) => {
                let removed = remove(&*self.disk, *part);
                ("removing copied records", removed.map_err(|e| e.to_string()))
            }
        };
        self.done = done.is_ok();
        if let Err(e) = done {
            tracing::warn!("JetStream: {what}: {e}");
        }
    }
}

fn keep(disk: &Arc<dyn Disk>, excerpt: &Excerpt) -> Result<(), String> {
    let text = |e: io::Error| e.to_string();
    remove_tree(&**disk, NEW).map_err(text)?;
    let new = |group: u64| format!("{NEW}/{group}");
    let there = parts(&**disk);
    let part = |group| Part { end: excerpt.end(), group };
    let mut logs = BTreeMap::new();
    // One that is there already was made before a restart.
    for group in excerpt.groups().filter(|group| !there.contains(&part(*group))) {
        let opened = Wal::open(disk.clone(), &new(group), options(), group, &mut |_, _| {});
        logs.insert(group, opened.map_err(|e| e.to_string())?.0);
    }
    let copied = excerpt.read(|records| {
        let mut by_group: BTreeMap<u64, Vec<WalRecord>> = BTreeMap::new();
        records.into_iter().for_each(|r| by_group.entry(r.group()).or_default().push(r));
        by_group.iter().try_for_each(|(group, records)| match logs.get_mut(group) {
            Some(log) => log.append(records).map(drop),
            None => Ok(()),
        })
    });
    copied.map_err(|e| e.to_string())?;
    for (group, mut log) in logs {
        let closed: Result<(), WalError> = log.sync().and_then(|_| log.close());
        closed.map_err(|e| e.to_string())?;
        drop(log);
        disk.rename(&new(group), &part(group).dir()).map_err(text)?;
    }
    remove_tree(&**disk, NEW).map_err(text)?;
    disk.sync_dir(DIR).map_err(text)
}

/// What the lane knows of it.
#[derive(Debug, Default)]
pub(crate) struct Kept {
    /// Each with an lsn behind its last record. A stream that falls idle gets no further.
    parts: BTreeMap<Part, Lsn>,
    /// Not needed any more, and still there.
    obsolete: Vec<Part>,
    /// A [`Relief`] is out.
    out: bool,
}

impl Kept {
    /// What is there.
    pub(crate) fn find(disk: &dyn Disk) -> Self {
        Self {
            parts: parts(disk).into_iter().map(|part| (part, part.end)).collect(),
            ..Self::default()
        }
    }

    /// Nothing of `group` below `lsn` is needed any more.
    pub(crate) fn let_go(&mut self, group: u64, lsn: Lsn) {
        if !self.parts.is_empty() {
            let gone = |part: &Part, behind: &mut Lsn| part.group == group && *behind <= lsn;
            self.obsolete.extend(self.parts.extract_if(.., gone).map(|(part, _)| part));
        }
    }

    /// The next thing to do; `is_long`: the log holds more than it should.
    pub(crate) fn next(&mut self, wal: &Wal, is_long: bool) -> Option<Relief> {
        if self.out {
            return None;
        }
        let task = match self.obsolete.pop() {
            Some(part) => Task::Remove(part),
            None if is_long => {
                let excerpt = wal.excerpt(AT_ONCE)?;
                // Its snapshots are tried again and again, and streams need it to be found.
                if excerpt.groups().any(|group| group == META_GROUP) {
                    return None;
                }
                let end = excerpt.end();
                // Known from now on: they may be let go of while they are copied.
                let last = wal.pinning(AT_ONCE);
                let behind = |group| {
                    last.iter().find(|(g, _)| *g == group).map_or(end, |(_, lsn)| end.min(lsn + 1))
                };
                self.parts
                    .extend(excerpt.groups().map(|group| (Part { end, group }, behind(group))));
                Task::Keep(excerpt)
            }
            None => return None,
        };
        self.out = true;
        Some(Relief { disk: wal.disk().clone(), task, done: false })
    }

    /// Takes one back; the log may let go of these groups below the lsn. `None`: it failed.
    pub(crate) fn take(&mut self, relief: Relief) -> Option<(Vec<u64>, Lsn)> {
        self.out = false;
        match relief.task {
            _ if !relief.done => None,
            Task::Keep(excerpt) => Some((excerpt.groups().collect(), excerpt.end())),
            Task::Remove(_) => Some((Vec::new(), 0)),
        }
    }
}
