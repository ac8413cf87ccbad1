//! Files that are written and read as a whole, encrypted in pieces so that only one of
//! them is in memory twice.
//!
//! ```text
//! magic "GUSTCRYP" · len u64 (of all that is in it) · pieces of 1 MiB, the last one shorter
//! ```

use super::{DecryptError, Encryption, OVERHEAD, Place, ROOM};
use crate::disk::{Disk, DiskFile, OpenMode};
use bytes::Bytes;
use std::io;
use std::sync::Arc;

const MAGIC: &[u8; 8] = b"GUSTCRYP";
const HEAD: usize = 16;
/// Bytes of a piece.
const PIECE: usize = 1 << 20;

/// Makes the file `path` of these parts and gives it back to be synced.
pub fn write(disk: &dyn Disk, path: &str, parts: &[&[u8]]) -> io::Result<Arc<dyn DiskFile>> {
    let file = disk.open(path, OpenMode::Truncate)?;
    let mut at = 0;
    put(disk.encryption(), parts, |bytes| {
        file.write_all_at(bytes, at)?;
        at += bytes.len() as u64;
        io::Result::Ok(())
    })?;
    Ok(file)
}

/// What is in a file made by [`write`], or by a server before there was encryption. Of
/// kind `InvalidData` are the errors that mean damage; more than `limit` bytes are one.
pub fn read(disk: &dyn Disk, path: &str, limit: u64) -> io::Result<Bytes> {
    let file = disk.open(path, OpenMode::Read)?;
    let len = file.len()?;
    if len > limit {
        let why = format!("{len} bytes are too many");
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    let mut bytes = vec![0; len as usize];
    file.read_exact_at(&mut bytes, 0)?;
    take(disk.encryption(), bytes).map_err(|e| match e {
        DecryptError::Changed => io::Error::new(io::ErrorKind::InvalidData, e),
        DecryptError::NoKey(_) => io::Error::other(e),
    })
}

/// Bytes that were given to [`write`], if the file is encrypted.
pub(crate) fn plain_len(file: &dyn DiskFile) -> Option<u64> {
    let mut head = [0; HEAD];
    file.read_exact_at(&mut head, 0).ok()?;
    head.strip_prefix(MAGIC)?.first_chunk().copied().map(u64::from_le_bytes)
}

/// Fills `out` with what was given to [`write`], from the byte `from` on.
pub(crate) fn read_at(
    by: &Encryption,
    file: &dyn DiskFile,
    mut out: &mut [u8],
    mut from: u64,
) -> io::Result<()> {
    let Some(len) = plain_len(file) else { return file.read_exact_at(out, from) };
    while !out.is_empty() {
        if from >= len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let (n, skip) = (from / PIECE as u64, from % PIECE as u64);
        let mut piece = vec![0; (len - (from - skip)).min(PIECE as u64) as usize + OVERHEAD];
        file.read_exact_at(&mut piece, HEAD as u64 + n * (PIECE + OVERHEAD) as u64)?;
        let plain = by.decrypt(Place::Piece(from - skip, len), &mut piece);
        let plain = &plain.map_err(io::Error::other)?[skip as usize..];
        from += io::Write::write(&mut out, plain)? as u64;
    }
    Ok(())
}

/// Whether a file made by [`write`] is encrypted.
pub fn is_encrypted(disk: &dyn Disk, path: &str) -> bool {
    key_of(disk, path).is_some()
}

/// The data key a file is encrypted with; `None` if it is plain, or has nothing in it.
pub fn key_of(disk: &dyn Disk, path: &str) -> Option<u32> {
    let mut head = [0; HEAD + 4];
    disk.open(path, OpenMode::Read).ok()?.read_exact_at(&mut head, 0).ok()?;
    let key = head.strip_prefix(MAGIC)?.get(HEAD - MAGIC.len()..)?;
    Some(super::key_of(key))
}

/// Hands to `write`, in order, what a file with these `parts` is to hold.
fn put<E>(
    by: &Encryption,
    parts: &[&[u8]],
    mut write: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<(), E> {
    if !by.is_on() {
        return parts.iter().try_for_each(|part| write(part));
    }
    let len: usize = parts.iter().map(|p| p.len()).sum();
    let mut head = [0; HEAD];
    head[..8].copy_from_slice(MAGIC);
    head[8..].copy_from_slice(&(len as u64).to_le_bytes());
    write(&head)?;
    let mut buf = Vec::with_capacity(len.min(PIECE) + OVERHEAD);
    let mut done = 0;
    let mut rest = parts.iter().copied();
    let mut part: &[u8] = &[];
    while done < len {
        buf.clear();
        buf.resize(ROOM, 0);
        let piece = PIECE.min(len - done);
        while buf.len() < ROOM + piece {
            if part.is_empty() {
                part = rest.next().unwrap_or_default();
                continue;
            }
            let (now, later) = part.split_at(part.len().min(ROOM + piece - buf.len()));
            buf.extend_from_slice(now);
            part = later;
        }
        by.encrypt(Place::Piece(done as u64, len as u64), &mut buf, 0);
        write(&buf)?;
        done += piece;
    }
    Ok(())
}

/// What was given to [`put`], from what it wrote.
fn take(by: &Encryption, mut file: Vec<u8>) -> Result<Bytes, DecryptError> {
    let Some(len) = file.strip_prefix(MAGIC) else { return Ok(file.into()) };
    let len =
        len.first_chunk::<8>().map(|b| u64::from_le_bytes(*b)).ok_or(DecryptError::Changed)?;
    let whole = len.checked_add(len.div_ceil(PIECE as u64).saturating_mul(OVERHEAD as u64));
    if whole != Some((file.len() - HEAD) as u64) {
        return Err(DecryptError::Changed);
    }
    let (mut from, mut done) = (HEAD, 0);
    while done < len as usize {
        let piece = PIECE.min(len as usize - done);
        let end = from + piece + OVERHEAD;
        let bytes = file.get_mut(from..end).ok_or(DecryptError::Changed)?;
        by.decrypt(Place::Piece(done as u64, len), bytes)?;
        file.copy_within(from + ROOM..from + ROOM + piece, done);
        (from, done) = (end, done + piece);
    }
    file.truncate(done);
    Ok(file.into())
}

#[cfg(test)]
mod tests {
    use super::super::with_key;
    use super::*;
    use std::convert::Infallible;

    fn written(by: &Encryption, parts: &[&[u8]]) -> Vec<u8> {
        let mut out = Vec::new();
        let write = |b: &[u8]| {
            out.extend_from_slice(b);
            Ok::<_, Infallible>(())
        };
        put(by, parts, write).unwrap();
        out
    }

    #[test]
    fn files_of_any_length_come_back_and_no_piece_can_go() {
        let on = with_key(1);
        let all: Vec<u8> = (0..2 * PIECE + 100).map(|i| (i % 251) as u8).collect();
        for len in [0, 1, PIECE - 1, PIECE, PIECE + 1, all.len()] {
            let (a, b) = all[..len].split_at(len / 3);
            for by in [&on, &Encryption::default()] {
                let file = written(by, &[a, b"", b]);
                assert!(take(by, file).unwrap() == all[..len], "{len}");
            }
        }
        let file = written(&on, &[&all]);
        assert!(!file.windows(8).any(|w| w == &all[..8]));
        assert_eq!(take(&Encryption::default(), file.clone()), Err(DecryptError::NoKey(1)));
        let mut shorter = file[..HEAD + PIECE + OVERHEAD].to_vec();
        assert_eq!(take(&on, shorter.clone()), Err(DecryptError::Changed));
        shorter[8..16].copy_from_slice(&(PIECE as u64).to_le_bytes());
        assert_eq!(take(&on, shorter), Err(DecryptError::Changed));
    }
}
