//! Fetching the files of a stream from another server, whoever carries questions and answers.
//!
//! 1. Who copies asks for the list of the files.
//! 2. It asks for parts of them by their place in that list. An answer counts only if it is one
//!    to a question that was asked. Blocks that an earlier attempt brought here whole, and that
//!    are still the same, need not be fetched again.
//! 3. It asks for the list once more: if too much was written meanwhile, the other server's log
//!    does not follow on what was copied. Then there is another attempt, which takes what is new.
//!
//! If either store is encrypted, each file is collected in memory and then written as this store
//! has it; the index comes last, for it says where things are in the blocks.

use crate::copied::discard;
use crate::room;
use gust_cluster::view::{FileKind, Piece, View, ViewId};
use gust_storage::disk::{Disk, DiskFile, OpenMode};
use gust_storage::encryption::whole;
use gust_storage::store::file::{own_block, own_index};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

/// Parts that are under way at the same time.
const WINDOW: usize = 16;
/// Bytes of a part.
const PIECE: u64 = 256 << 10;
/// Most bytes of a file that is collected in memory: what a block can have.
const MAX_BARE: u64 = 1 << 32;

/// Blocks that are here whole and durable, by name: their bytes and hash.
pub type Whole = BTreeMap<String, (u64, u64)>;

/// See the module documentation.
pub struct Fetch {
    id: ViewId,
    /// Where the files are put.
    dir: String,
    stage: Stage,
    /// Those that were not begun, by their place in the list.
    files: VecDeque<(u32, Wanted)>,
    current: Option<Current>,
    /// Questions without an answer, all about the current file.
    asked: BTreeSet<Piece>,
    whole: Whole,
    /// The files are not written as they come.
    is_bare: bool,
    /// Each part is synced by itself: a sync of the log behind that of a whole block waits 30 ms.
    /// Only at the first attempt; later ones have to outrun the publishers.
    is_gentle: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// A list is to be asked for; `true`: it was.
    List(bool),
    Files,
    /// The list is to be asked for once more; `true`: it was.
    Check(bool),
    Done,
}

struct Wanted {
    name: String,
    kind: FileKind,
    len: u64,
    /// Of a block that never changes any more.
    hash: Option<u64>,
}

/// The file that is being written.
struct Current {
    place: u32,
    wanted: Wanted,
    path: String,
    file: Arc<dyn DiskFile>,
    /// What is below was asked for.
    next: u64,
    /// What has come of a bare one.
    bare: Vec<u8>,
}

impl Current {
    /// Writes a bare file that is whole.
    fn own(&mut self, disk: &dyn Disk, dir: &str) -> io::Result<()> {
        let (Wanted { name, kind, .. }, bare) = (&self.wanted, &self.bare);
        self.file = match kind {
            FileKind::Sealed | FileKind::Open => {
                let is_sealed = *kind == FileKind::Sealed;
                return own_block(disk.encryption(), &*self.file, name, bare, is_sealed);
            }
            FileKind::Index | FileKind::BareIndex => {
                whole::write(disk, &self.path, &[&own_index(disk, dir, bare)?])?
            }
            FileKind::Subjects | FileKind::Registry => whole::write(disk, &self.path, &[bare])?,
        };
        Ok(())
    }
}

impl Fetch {
    /// Fetches the view `id` into the directory `dir`, where an earlier attempt left `whole`.
    pub fn new(dir: String, id: ViewId, whole: Whole) -> Self {
        let (files, current, asked) = <_>::default();
        let (stage, is_gentle) = (Stage::List(false), whole.is_empty());
        Self { id, dir, stage, files, current, asked, whole, is_bare: false, is_gentle }
    }

    /// Appends the next question, if there is one now.
    pub fn ask(&mut self, out: &mut Vec<u8>) -> bool {
        match self.stage {
            Stage::List(false) => self.stage = Stage::List(true),
            Stage::Check(false) => self.stage = Stage::Check(true),
            Stage::Files => {
                let piece = self.next_piece();
                piece.iter().for_each(|piece| piece.put_request(out));
                return piece.is_some();
            }
            _ => return false,
        }
        self.id.put_request(out);
        true
    }

    fn next_piece(&mut self) -> Option<Piece> {
        let current = self.current.as_mut().filter(|c| c.next < c.wanted.len)?;
        if self.asked.len() >= WINDOW {
            return None;
        }
        let len = (current.wanted.len - current.next).min(PIECE) as u32;
        let piece = Piece { id: self.id, place: current.place, from: current.next, len };
        current.next += u64::from(len);
        self.asked.insert(piece);
        Some(piece)
    }

    /// Takes the body of an answer in.
    pub fn take(&mut self, disk: &dyn Disk, body: &[u8]) -> Result<(), String> {
        match self.stage {
            Stage::List(true) => self.take_list(disk, body),
            Stage::Files => self.take_piece(disk, body),
            Stage::Check(true) => {
                self.list(body)?;
                self.stage = Stage::Done;
                Ok(())
            }
            _ => Err(UNASKED.to_owned()),
        }
    }

    /// Whether all files are here, and durable.
    pub fn is_done(&self) -> bool {
        self.stage == Stage::Done
    }

    /// What the next attempt need not fetch.
    pub fn into_whole(self) -> Whole {
        self.whole
    }

    fn list<'a>(&self, body: &'a [u8]) -> Result<View<'a>, String> {
        let view = View::read(body).filter(|view| view.id == self.id);
        view.ok_or_else(|| "the other server's answer is no list of files".to_owned())
    }

    fn take_list(&mut self, disk: &dyn Disk, body: &[u8]) -> Result<(), String> {
        let view = self.list(body)?;
        let names: BTreeSet<&str> = view.files().map(|f| f.name).collect();
        if names.len() != view.files().count() {
            return Err("the other server's list has a file twice".to_owned());
        }
        let is_here = |f: &gust_cluster::view::File<'_>| {
            f.kind == FileKind::Sealed && self.whole.get(f.name) == Some(&(f.len, f.hash))
        };
        let here: BTreeSet<&str> = view.files().filter(is_here).map(|f| f.name).collect();
        self.files = (0..)
            .zip(view.files())
            .filter(|(_, f)| !here.contains(f.name))
            .map(|(place, f)| {
                let hash = (f.kind == FileKind::Sealed).then_some(f.hash);
                (place, Wanted { name: f.name.to_owned(), kind: f.kind, len: f.len, hash })
            })
            .collect();
        self.is_bare =
            disk.encryption().is_on() || view.files().any(|f| f.kind == FileKind::BareIndex);
        if self.is_bare {
            if let Some(f) = view.files().find(|f| f.len > MAX_BARE) {
                return Err(format!(
                    "{} has {} bytes, too many to be encrypted anew",
                    f.name, f.len
                ));
            }
            let is_index = |kind| matches!(kind, FileKind::Index | FileKind::BareIndex);
            self.files.make_contiguous().sort_by_key(|(_, f)| is_index(f.kind));
        }
        self.whole.retain(|name, _| here.contains(name.as_str()));
        self.clear(disk).map_err(|e| writing(&self.dir, &e))?;
        self.stage = Stage::Files;
        self.go_on(disk)
    }

    /// Leaves nothing in the directory but the blocks that are whole.
    fn clear(&self, disk: &dyn Disk) -> io::Result<()> {
        if self.whole.is_empty() {
            discard(disk, &self.dir);
        }
        disk.create_dir_all(&self.dir)?;
        let mut others =
            disk.list(&self.dir)?.into_iter().filter(|f| !self.whole.contains_key(&f.name));
        others.try_for_each(|f| disk.remove(&format!("{}/{}", self.dir, f.name)))
    }

    fn take_piece(&mut self, disk: &dyn Disk, body: &[u8]) -> Result<(), String> {
        let (piece, bytes) = Piece::read_pages(body).ok_or("an answer holds no pages")?;
        let asked = self.asked.remove(&piece);
        let current = self.current.as_mut().filter(|_| asked).ok_or(UNASKED)?;
        if self.is_bare {
            let (from, end) = (piece.from as usize, piece.from as usize + bytes.len());
            current.bare.resize(current.bare.len().max(end), 0);
            current.bare[from..end].copy_from_slice(bytes);
            return self.go_on(disk);
        }
        let written = current
            .file
            .write_all_at(bytes, piece.from)
            .and_then(|()| if self.is_gentle { current.file.sync() } else { Ok(()) });
        written.map_err(|e| writing(&current.path, &e))?;
        self.go_on(disk)
    }

    /// Begins the next file once the current one is whole.
    fn go_on(&mut self, disk: &dyn Disk) -> Result<(), String> {
        while self.asked.is_empty() && self.current.as_ref().is_none_or(|c| c.next == c.wanted.len)
        {
            if let Some(current) = self.current.as_mut().filter(|_| self.is_bare) {
                current.own(disk, &self.dir).map_err(|e| writing(&current.path, &e))?;
            }
            if let Some(Current { path, file, wanted, .. }) = self.current.take() {
                file.sync().map_err(|e| writing(&path, &e))?;
                if let Some(hash) = wanted.hash {
                    self.whole.insert(wanted.name, (wanted.len, hash));
                }
            }
            // With each file, as others write as well.
            let left = self.files.iter().map(|(_, f)| f.len).sum();
            if let Some(why) = disk.space().ok().and_then(|space| room::lacks_for(left, &space)) {
                return Err(why);
            }
            let Some((place, wanted)) = self.files.pop_front() else {
                self.stage = Stage::Check(false);
                return disk.sync_dir(&self.dir).map_err(|e| writing(&self.dir, &e));
            };
            let path = format!("{}/{}", self.dir, wanted.name);
            let file = disk.open(&path, OpenMode::Truncate).map_err(|e| writing(&path, &e))?;
            self.current = Some(Current { place, wanted, path, file, next: 0, bare: Vec::new() });
        }
        Ok(())
    }
}

/// What to say of an answer that belongs to no question.
const UNASKED: &str = "the other server sent what it was not asked for";

fn writing(path: &str, e: &io::Error) -> String {
    format!("writing {path}: {e}")
}

#[cfg(test)]
#[path = "fetch_test.rs"]
mod tests;
