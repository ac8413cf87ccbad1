//! The files of a checkpoint on their way to a store with another key, or none
//! (`storage/docs/encryption.md`). No key leaves its server, and nothing plain touches the disk of
//! one that has a key.
//!
//! A *bare* index or table is what it holds. A bare block has the layout of its file, with what
//! was encrypted decrypted in its place. The receiver lays the pages out anew; messages are found
//! by virtual offsets, which stay.

use super::blocks::{Map, parse_block_name};
use super::checkpoint::{BlockCapture, CapturedMap, encode_blocks};
use super::open::{read_blocks, skip_to_blocks};
use super::parts::{Part, PartKind};
use crate::block::BLOCK_HEADER;
use crate::block::footer::{PageRef, Section, TRAILER, Trailer};
use crate::block::page::{ENCRYPTED, PAGE_HEADER, PageHeader};
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::encryption::{Encryption, OVERHEAD, Place, ROOM, whole};
use bytes::BytesMut;
use std::io;

/// Reads so many bytes from an offset on.
type Source<'a> = &'a dyn Fn(u64, usize) -> io::Result<Vec<u8>>;

fn damaged(name: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{name} is damaged"))
}

fn read(file: &dyn DiskFile, at: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, at)?;
    Ok(bytes)
}

/// Where the pages of a block are.
struct Layout {
    id: u64,
    pages: Vec<PageRef>,
    trailer: Option<Trailer>,
}

impl Layout {
    /// Of the block `name`, which has `len` bytes.
    fn read(source: Source<'_>, name: &str, len: u64, is_sealed: bool) -> io::Result<Layout> {
        let (first, id) = parse_block_name(name).ok_or_else(|| damaged(name))?;
        if is_sealed {
            let trailer = Trailer::decode(&source(len.saturating_sub(TRAILER as u64), TRAILER)?);
            let fits = |t: &Trailer| u64::from(t.start) + t.footer_len() as u64 == len;
            let trailer = trailer.filter(fits).ok_or_else(|| damaged(name))?;
            let (at, len, crc) = trailer.section(Section::Pages);
            let bytes = Some(source(at, len)?).filter(|bytes| crc32fast::hash(bytes) == crc);
            let mut rest = &bytes.ok_or_else(|| damaged(name))?[..];
            let pages = std::iter::from_fn(|| PageRef::decode(&mut rest)).collect();
            return Ok(Layout { id, pages, trailer: Some(trailer) });
        }
        let (mut pages, mut at, mut virt) = (Vec::new(), BLOCK_HEADER as u64, BLOCK_HEADER as u64);
        while at < len {
            let header = PageHeader::decode(&source(at, PAGE_HEADER)?, id);
            let PageHeader { flags, raw, stored, messages, count, first_seq, body_crc, .. } =
                header.ok_or_else(|| damaged(name))?;
            let first_rel = first_seq.wrapping_sub(first) as u32;
            let (file_at, body_at) = (at as u32, (virt + PAGE_HEADER as u64) as u32);
            pages.push(PageRef {
                first_rel,
                body_at,
                file_at,
                stored,
                raw,
                messages,
                count,
                body_crc,
                flags,
            });
            at += PAGE_HEADER as u64 + u64::from(stored);
            virt += PAGE_HEADER as u64 + u64::from(raw);
        }
        Ok(Layout { id, pages, trailer: None })
    }

    /// What is encrypted: its place, offset and length.
    fn encrypted(&self) -> impl Iterator<Item = (Place, u64, usize)> {
        let pages = self.pages.iter().filter(|p| p.flags & ENCRYPTED != 0);
        let pages = pages.map(|p| (Place::Page(self.id, p.file_at), body_of(p), p.stored as usize));
        let subjects = self.trailer.filter(|t| t.encrypted).map(|t| t.section(Section::Subjects));
        pages.chain(subjects.map(|(at, len, _)| (Place::Subjects(self.id), at, len)))
    }
}

fn body_of(page: &PageRef) -> u64 {
    u64::from(page.file_at) + PAGE_HEADER as u64
}

impl Part {
    /// Its bytes when it is bare. `dir`: that of its store.
    pub fn bare_len(&self, disk: &dyn Disk, dir: &str) -> io::Result<u64> {
        if let Some(len) = self.len {
            return Ok(len);
        }
        let file = disk.open(&format!("{dir}/{}", self.name), OpenMode::Read)?;
        whole::plain_len(&*file).map_or_else(|| file.len(), Ok)
    }

    /// Fills `out` with its bare bytes from `from` on. A page that is damaged stays so.
    pub fn read_bare(
        &self,
        disk: &dyn Disk,
        dir: &str,
        out: &mut [u8],
        from: u64,
    ) -> io::Result<()> {
        let (file, by) =
            (disk.open(&format!("{dir}/{}", self.name), OpenMode::Read)?, disk.encryption());
        let Some(len) = self.len else { return whole::read_at(by, &*file, out, from) };
        file.read_exact_at(out, from)?;
        if !by.is_on() {
            return Ok(());
        }
        let source = |at, len| read(&*file, at, len);
        let layout = Layout::read(&source, &self.name, len, self.kind != PartKind::Open)?;
        for (place, at, len) in layout.encrypted() {
            let (begin, end) = (at.max(from), (at + len as u64).min(from + out.len() as u64));
            if begin >= end {
                continue;
            }
            let (mut stored, mut bare) = (source(at, len)?, vec![0; len]);
            match by.decrypt(place, &mut stored) {
                Ok(plain) => bare[ROOM..][..plain.len()].copy_from_slice(plain),
                // Messages have checksums of their own, which zeros do not match.
                Err(_) if matches!(place, Place::Page(..)) => {}
                Err(_) => return Err(damaged(&self.name)),
            }
            let wanted = &bare[(begin - at) as usize..(end - at) as usize];
            out[(begin - from) as usize..][..wanted.len()].copy_from_slice(wanted);
        }
        Ok(())
    }
}

/// Bare bytes as `by` stores them at `place`; `had_room`: they were encrypted before.
fn stored(by: &Encryption, place: Place, bare: &[u8], had_room: bool) -> Option<Vec<u8>> {
    let plain = match had_room {
        true => bare.get(ROOM..ROOM + bare.len().checked_sub(OVERHEAD)?)?,
        false => bare,
    };
    if !by.is_on() {
        return Some(plain.to_vec());
    }
    let mut out = [&[0; ROOM], plain].concat();
    by.encrypt(place, &mut out, 0);
    Some(out)
}

/// Writes the `bare` block `name` into the empty `file`, as a store with the encryption `by` has it.
pub fn own_block(
    by: &Encryption,
    file: &dyn DiskFile,
    name: &str,
    bare: &[u8],
    is_sealed: bool,
) -> io::Result<()> {
    let wrong = || damaged(name);
    let part = |at: u64, len: usize| bare.get(at as usize..at as usize + len).ok_or_else(wrong);
    let source = |at, len| part(at, len).map(<[u8]>::to_vec);
    let Layout { id, pages, trailer } = Layout::read(&source, name, bare.len() as u64, is_sealed)?;
    file.write_all_at(part(0, BLOCK_HEADER)?, 0)?;
    let (mut file_at, mut refs) = (BLOCK_HEADER as u32, Vec::new());
    for page in pages {
        let body = part(body_of(&page), page.stored as usize)?;
        let body = stored(by, Place::Page(id, file_at), body, page.flags & ENCRYPTED != 0);
        let body = body.ok_or_else(wrong)?;
        let flags = page.flags & !ENCRYPTED | if by.is_on() { ENCRYPTED } else { 0 };
        let (stored, body_crc) = (body.len() as u32, crc32fast::hash(&body));
        // Only a rebuild misses a header that the footer replaces.
        let header = PageHeader::decode(part(u64::from(page.file_at), PAGE_HEADER)?, id);
        let header = header
            .map_or([0; PAGE_HEADER], |h| PageHeader { flags, stored, body_crc, ..h }.encode());
        let both = [io::IoSlice::new(&header), io::IoSlice::new(&body)];
        file.write_all_vectored_at(&both, u64::from(file_at))?;
        PageRef { file_at, flags, stored, body_crc, ..page }.encode(&mut refs);
        file_at = file_at.checked_add(PAGE_HEADER as u32 + stored).ok_or_else(wrong)?;
    }
    let Some(old) = trailer else { return Ok(()) };
    let section = |which| part(old.section(which).0, old.section(which).1);
    let subjects = section(Section::Subjects)?;
    if !old.encrypted && crc32fast::hash(subjects) != old.section(Section::Subjects).2 {
        return Err(wrong());
    }
    let subjects = stored(by, Place::Subjects(id), subjects, old.encrypted).ok_or_else(wrong)?;
    let mut trailer = Trailer { start: file_at, encrypted: by.is_on(), ..old };
    for (which, bytes) in [(Section::Pages, &refs), (Section::Subjects, &subjects)] {
        trailer.sections[which as usize] = (bytes.len() as u32, crc32fast::hash(bytes));
    }
    let mut footer = BytesMut::new();
    for bytes in [&refs, section(Section::Slots)?, &subjects, section(Section::Postings)?] {
        footer.extend_from_slice(bytes);
    }
    trailer.encode(&mut footer);
    file.write_all_at(&footer, u64::from(file_at))
}

/// What a `bare` index is to hold once its blocks are in `dir`, each [made](own_block) this disk's.
pub fn own_index(disk: &dyn Disk, dir: &str, bare: &[u8]) -> io::Result<Vec<u8>> {
    let wrong = || damaged("the index");
    let is_whole = |(body, crc): &(&[u8], &[u8; 4])| crc32fast::hash(body).to_le_bytes() == **crc;
    let (body, _) = bare.split_last_chunk().filter(is_whole).ok_or_else(wrong)?;
    let mut rest = skip_to_blocks(body).ok_or_else(wrong)?;
    let head = &body[..body.len() - rest.len()];
    let (blocks, erases) = read_blocks(&mut rest, dir).ok_or_else(wrong)?;
    let mut owned = Vec::with_capacity(blocks.len());
    for mut block in blocks {
        let mut map = match &mut block.map {
            Map::Open(map) => CapturedMap::Open(std::mem::take(map)),
            Map::Sealed(sealed) => CapturedMap::Sealed(sealed.trailer),
        };
        // The first page makes the file.
        if block.len > 0 {
            let file = disk.open(&block.path, OpenMode::Read)?;
            let (name, len) = (block.path.rsplit('/').next().unwrap_or_default(), file.len()?);
            let is_sealed = matches!(map, CapturedMap::Sealed(_));
            let layout = Layout::read(&|at, len| read(&*file, at, len), name, len, is_sealed)?;
            block.len = layout.trailer.map_or(len as u32, |t| t.start);
            block.linear = layout.pages.iter().all(|p| p.flags == 0);
            block.key = disk.encryption().key();
            match &mut map {
                CapturedMap::Open(map) => map.pages = layout.pages,
                CapturedMap::Sealed(trailer) => *trailer = layout.trailer.ok_or_else(wrong)?,
            }
        }
        let erasing =
            erases.iter().filter(|(id, _)| *id == block.id).map(|(_, seq)| *seq).collect();
        owned.push(BlockCapture { erasing, ..BlockCapture::new(&block, map, None) });
    }
    let mut out = [head, &encode_blocks(&owned), rest].concat();
    out.extend(crc32fast::hash(&out).to_le_bytes());
    Ok(out)
}
