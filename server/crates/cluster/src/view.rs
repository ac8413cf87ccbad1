//! Views: checkpoints whose files one server keeps while another copies them. The one that
//! copies asks.
//!
//! ```text
//! ViewRequest   group u64 · view u64
//! View          group u64 · view u64 · index u64 · term u64 · n u32 × (kind u8 ·
//!               name len u8 · name · len u64 · first u64 · last u64 · hash u64)
//! PagesRequest  group u64 · view u64 · place u32 · from u64 · len u32
//! Pages         the same · bytes
//! ViewEnd       group u64 · view u64 · why u8
//! ```
//!
//! All begin with the group: it says where the view is kept, and whose answer it is if the
//! newest one was asked for.

use crate::frame::{self, Kind, Reader};

/// Most bytes asked for at once.
pub const MOST_PAGES: u32 = 1 << 20;

/// Names a view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ViewId {
    /// Of this group.
    pub group: u64,
    /// The number its server gave it, of which each start has its own. Asked for 0, the
    /// server takes its newest checkpoint.
    pub view: u64,
}

impl ViewId {
    /// Appends [`Kind::ViewRequest`].
    pub fn put_request(&self, out: &mut Vec<u8>) {
        frame::put(out, Kind::ViewRequest, [b"", b""], |out| self.write(out));
    }

    /// Reads its body.
    pub fn read(body: &[u8]) -> Option<Self> {
        let mut r = Reader(body);
        Self::take(&mut r).filter(|_| r.0.is_empty())
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.group.to_le_bytes());
        out.extend_from_slice(&self.view.to_le_bytes());
    }

    fn take(r: &mut Reader<'_>) -> Option<Self> {
        Some(Self { group: r.u64()?, view: r.u64()? })
    }
}

/// What a file of a view is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum FileKind {
    /// Index of a store.
    Index = 1,
    /// Its table of subjects.
    Subjects = 2,
    /// A block that never changes any more.
    Sealed = 3,
    /// The block that is written to.
    Open = 4,
    /// State of the registry.
    Registry = 5,
    /// Index of an encrypted store: all files of the view come decrypted, and are no files of a
    /// store as they are.
    BareIndex = 6,
}

/// A file of a view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct File<'a> {
    /// What it is.
    pub kind: FileKind,
    /// Its name in the directory of the store: letters, digits, `-`, `_` and `.`, which it
    /// does not begin with.
    pub name: &'a str,
    /// Its bytes.
    pub len: u64,
    /// First sequence it holds,
    pub first: u64,
    /// and the last one.
    pub last: u64,
    /// Of a sealed block. One with the same name and hash, from the same group, holds the same
    /// bytes. Each start of a server has its own, so nothing follows if they differ.
    pub hash: u64,
}

/// Body of [`Kind::View`].
#[derive(Debug, Clone, Copy)]
pub struct View<'a> {
    /// Which one.
    pub id: ViewId,
    /// The last entry of the group's log that is in it,
    pub index: u64,
    /// and the term of that.
    pub term: u64,
    files: &'a [u8],
}

/// Appends [`Kind::View`]. Names are those of [`File::name`], at most 255 bytes.
pub fn put_view(out: &mut Vec<u8>, id: ViewId, index: u64, term: u64, files: &[File<'_>]) {
    frame::put(out, Kind::View, [b"", b""], |out| {
        id.write(out);
        out.extend_from_slice(&index.to_le_bytes());
        out.extend_from_slice(&term.to_le_bytes());
        out.extend_from_slice(&(files.len() as u32).to_le_bytes());
        for file in files {
            debug_assert!(is_name(file.name));
            out.extend_from_slice(&[file.kind as u8, file.name.len() as u8]);
            out.extend_from_slice(file.name.as_bytes());
            for number in [file.len, file.first, file.last, file.hash] {
                out.extend_from_slice(&number.to_le_bytes());
            }
        }
    });
}

impl<'a> View<'a> {
    /// Reads the body and checks all of it.
    pub fn read(body: &'a [u8]) -> Option<Self> {
        let mut r = Reader(body);
        let (id, index, term) = (ViewId::take(&mut r)?, r.u64()?, r.u64()?);
        let count = r.u32()?;
        let files = r.0;
        for _ in 0..count {
            file(&mut r)?;
        }
        r.0.is_empty().then_some(Self { id, index, term, files })
    }

    /// Its files; a [`Piece`] names one by its place here.
    pub fn files(&self) -> impl Iterator<Item = File<'a>> + Clone + use<'a> {
        let mut r = Reader(self.files);
        std::iter::from_fn(move || file(&mut r))
    }
}

fn file<'a>(r: &mut Reader<'a>) -> Option<File<'a>> {
    let kind = match r.u8()? {
        1 => FileKind::Index,
        2 => FileKind::Subjects,
        3 => FileKind::Sealed,
        4 => FileKind::Open,
        5 => FileKind::Registry,
        6 => FileKind::BareIndex,
        _ => return None,
    };
    let len = r.u8()?;
    let name = std::str::from_utf8(r.bytes(usize::from(len))?).ok().filter(|n| is_name(n))?;
    Some(File { kind, name, len: r.u64()?, first: r.u64()?, last: r.u64()?, hash: r.u64()? })
}

/// Whether a file may have this name: it must not lead out of the directory it is put in.
fn is_name(name: &str) -> bool {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.');
    (1..=255).contains(&name.len()) && !name.starts_with('.') && name.bytes().all(is_plain)
}

/// Part of a file: the body of [`Kind::PagesRequest`], and what [`Kind::Pages`] begins with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Piece {
    /// The view.
    pub id: ViewId,
    /// Place of the file in its list.
    pub place: u32,
    /// First byte.
    pub from: u64,
    /// Bytes, at most [`MOST_PAGES`].
    pub len: u32,
}

impl Piece {
    /// Appends [`Kind::PagesRequest`].
    pub fn put_request(&self, out: &mut Vec<u8>) {
        frame::put(out, Kind::PagesRequest, [b"", b""], |out| self.write(out));
    }

    /// Appends [`Kind::Pages`] up to the bytes, of which there are `len` and which have to
    /// follow.
    pub fn put_head(&self, out: &mut Vec<u8>, bytes: &[u8]) {
        frame::put(out, Kind::Pages, [bytes, b""], |out| self.write(out));
    }

    fn write(&self, out: &mut Vec<u8>) {
        self.id.write(out);
        out.extend_from_slice(&self.place.to_le_bytes());
        out.extend_from_slice(&self.from.to_le_bytes());
        out.extend_from_slice(&self.len.to_le_bytes());
    }

    fn take(r: &mut Reader<'_>) -> Option<Self> {
        let id = ViewId::take(r)?;
        let piece = Self { id, place: r.u32()?, from: r.u64()?, len: r.u32()? };
        let has_end = piece.from.checked_add(u64::from(piece.len)).is_some();
        (piece.len <= MOST_PAGES && has_end).then_some(piece)
    }

    /// Reads a request.
    pub fn read(body: &[u8]) -> Option<Self> {
        let mut r = Reader(body);
        Self::take(&mut r).filter(|_| r.0.is_empty())
    }

    /// Reads an answer, with all the bytes that were asked for.
    pub fn read_pages(body: &[u8]) -> Option<(Self, &[u8])> {
        let mut r = Reader(body);
        let piece = Self::take(&mut r)?;
        (r.0.len() == piece.len as usize).then_some((piece, r.0))
    }
}

/// Body of [`Kind::ViewEnd`], from either side.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ViewEnd {
    /// The view.
    pub id: ViewId,
    /// It is not there (any more): ask for the newest. Otherwise it was copied, and its
    /// server need not keep it.
    pub is_gone: bool,
}

impl ViewEnd {
    /// Appends the frame.
    pub fn put(&self, out: &mut Vec<u8>) {
        frame::put(out, Kind::ViewEnd, [b"", b""], |out| {
            self.id.write(out);
            out.push(u8::from(self.is_gone));
        });
    }

    /// Reads the body.
    pub fn read(body: &[u8]) -> Option<Self> {
        let mut r = Reader(body);
        let end = Self { id: ViewId::take(&mut r)?, is_gone: r.bool()? };
        r.0.is_empty().then_some(end)
    }
}

#[cfg(test)]
#[path = "view_test.rs"]
mod tests;
