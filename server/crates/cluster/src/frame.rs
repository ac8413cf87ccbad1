//! Frames between servers, little endian:
//!
//! ```text
//! len u32 · crc u32 · kind u8 · flags u8 · 0 u16 · raw len u32 · body
//! ```
//!
//! `len` counts the body, `crc` (CRC-32) covers all that follows it. With flag 1 the body
//! is an S2 block of `raw len` bytes. A kind that the reader does not know ends the
//! connection with its number, unless flag 128 allows to skip it.
//!
//! Limit: the reader names the largest body it takes; it is checked before anything is
//! kept or allocated.

use gust_interest::Announced;
use gust_wire::s2;
use serde::{Deserialize, Serialize};

/// Bytes before the body.
pub const HEAD: usize = 16;
/// What a body may have beyond the largest payload: subjects, queues, headers.
pub const BESIDE_PAYLOAD: usize = 8 << 20;
/// Bodies below this are not worth compressing.
pub const COMPRESS_FROM: usize = 512;
/// Subjects, replies and names of queues and accounts have a length of 16 bits.
pub const MAX_NAME: usize = u16::MAX as usize;

const COMPRESSED: u8 = 1;
const SKIPPABLE: u8 = 128;

/// What a frame is. Numbers are never used again for something else; 3, 4, 13 and 14
/// belong to replication.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// Is somebody there? [`Beat`].
    Ping = 1,
    /// The answer, with the same number.
    Pong = 2,
    /// Messages of raft groups: [`crate::group::Messages`].
    Raft = 5,
    /// Which groups the sender leads: [`crate::group::Seats`].
    Seats = 6,
    /// How the sender is, as JSON: [`crate::status::Status`].
    Status = 7,
    /// A number for an account, valid on this connection: `id u32 · name`.
    Account = 8,
    /// Subscriptions that came or went: [`Interest`].
    Interest = 9,
    /// A message: [`crate::msg::Msg`].
    Msg = 10,
    /// A call for who leads a group: [`crate::forward::Forward`].
    Forward = 11,
    /// What became of it: [`crate::forward::Answer`].
    Answer = 12,
    /// Which files has a view? [`crate::view::ViewId`].
    ViewRequest = 15,
    /// The answer: [`crate::view::View`].
    View = 16,
    /// Asks for a part of a file: [`crate::view::Piece`].
    PagesRequest = 17,
    /// The answer: the same, and the bytes.
    Pages = 18,
    /// A view is not needed any more, or not there: [`crate::view::ViewEnd`].
    ViewEnd = 19,
    /// Servers agree to be a cluster, as JSON: [`crate::found::Found`].
    Found = 20,
    /// A server comes to a cluster there is, as JSON: [`crate::found::Join`].
    Join = 21,
    /// The sender and whom it is connected to, as JSON: [`crate::mesh::Peers`].
    Peers = 22,
    /// The admin planes of two servers talk: `is_answer u8 · number u64 · JSON`. Versions without
    /// it skip it.
    Admin = 32,
}

impl Kind {
    /// All of them.
    pub const ALL: [Kind; 19] = [
        Kind::Ping,
        Kind::Pong,
        Kind::Raft,
        Kind::Seats,
        Kind::Status,
        Kind::Account,
        Kind::Interest,
        Kind::Msg,
        Kind::Forward,
        Kind::Answer,
        Kind::ViewRequest,
        Kind::View,
        Kind::PagesRequest,
        Kind::Pages,
        Kind::ViewEnd,
        Kind::Found,
        Kind::Join,
        Kind::Peers,
        Kind::Admin,
    ];

    fn of(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == number)
    }
}

/// Why a connection cannot go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The peer speaks of something this version does not know.
    #[error("frame of unknown kind {0}: the peer runs a newer version; update this server")]
    UnknownKind(u8),
    /// Bytes were changed on their way, or these are no frames.
    #[error("frame with a wrong checksum: the connection, or something on it, damages data")]
    Checksum,
    /// It would not be kept.
    #[error("frame of {len} bytes, at most {most} are taken")]
    TooLarge {
        /// Its length.
        len: usize,
        /// The limit.
        most: usize,
    },
    /// Its parts contradict each other.
    #[error("frame of kind {0} that does not hold what it should")]
    Malformed(u8),
}

/// A frame as it was received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Frame<'a> {
    /// What it is.
    pub kind: Kind,
    raw_len: Option<usize>,
    bytes: &'a [u8],
}

/// What [`next`] found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next<'a> {
    /// A frame, or one to be skipped, and the bytes it took.
    Frame(Option<Frame<'a>>, usize),
    /// There must be this many bytes before the next look.
    Incomplete(usize),
}

/// The frame at the start of `bytes`, whose body has at most `most` bytes.
pub fn next(bytes: &[u8], most: usize) -> Result<Next<'_>, FrameError> {
    let Some(head) = bytes.first_chunk::<HEAD>() else { return Ok(Next::Incomplete(HEAD)) };
    let [a, b, c, d, crc @ .., kind, flags, _, _, e, f, g, h] = *head;
    let len = u32::from_le_bytes([a, b, c, d]) as usize;
    let raw_len = u32::from_le_bytes([e, f, g, h]) as usize;
    if len.max(raw_len) > most {
        return Err(FrameError::TooLarge { len: len.max(raw_len), most });
    }
    let used = HEAD + len;
    let Some(covered) = bytes.get(8..used) else { return Ok(Next::Incomplete(used)) };
    if crc32fast::hash(covered) != u32::from_le_bytes(crc) {
        return Err(FrameError::Checksum);
    }
    let body = bytes.get(HEAD..used).unwrap_or_default();
    match Kind::of(kind) {
        None if flags & SKIPPABLE != 0 => Ok(Next::Frame(None, used)),
        None => Err(FrameError::UnknownKind(kind)),
        Some(kind) => {
            let raw_len = (flags & COMPRESSED != 0).then_some(raw_len);
            Ok(Next::Frame(Some(Frame { kind, raw_len, bytes: body }), used))
        }
    }
}

impl<'a> Frame<'a> {
    /// The body; one that was compressed is unpacked into `room`.
    pub fn body(&self, room: &'a mut Vec<u8>) -> Result<&'a [u8], FrameError> {
        let Some(raw_len) = self.raw_len else { return Ok(self.bytes) };
        room.clear();
        if !s2::decode_block(self.bytes, raw_len, room) {
            return Err(self.malformed());
        }
        Ok(room)
    }

    /// Whether [`Frame::body`] lies in the received bytes.
    pub fn is_plain(&self) -> bool {
        self.raw_len.is_none()
    }

    /// The error for a body that cannot be read.
    pub fn malformed(&self) -> FrameError {
        FrameError::Malformed(self.kind as u8)
    }
}

/// Appends a frame whose body is what `write` appends, then `rest`, which the caller
/// appends or sends behind it.
pub fn put(out: &mut Vec<u8>, kind: Kind, rest: [&[u8]; 2], write: impl FnOnce(&mut Vec<u8>)) {
    let at = out.len();
    out.extend_from_slice(&[0; HEAD]);
    write(out);
    let len = out.len() - at - HEAD + rest[0].len() + rest[1].len();
    let Some(frame) = out.get_mut(at..) else { return };
    let len = (len as u32).to_le_bytes();
    set(frame, 0, &len);
    set(frame, 8, &[kind as u8, if kind == Kind::Admin { SKIPPABLE } else { 0 }]);
    set(frame, 12, &len);
    let mut crc = crc32fast::Hasher::new();
    crc.update(frame.get(8..).unwrap_or_default());
    for part in rest.iter().filter(|part| !part.is_empty()) {
        crc.update(part);
    }
    set(frame, 4, &crc.finalize().to_le_bytes());
}

/// Appends a frame whose body is a JSON document.
pub fn put_json(out: &mut Vec<u8>, kind: Kind, document: &impl Serialize) {
    // Texts, numbers and lists of them only: serialising cannot fail.
    let json = serde_json::to_vec(document).unwrap_or_default();
    put(out, kind, [b"", b""], |out| out.extend_from_slice(&json));
}

/// Reads such a body. Members this version does not know are ignored.
pub fn read_json<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Option<T> {
    serde_json::from_slice(body).ok()
}

fn set(frame: &mut [u8], at: usize, bytes: &[u8]) {
    if let Some(place) = frame.get_mut(at..at + bytes.len()) {
        place.copy_from_slice(bytes);
    }
}

/// Compresses the body of the single frame in `frame`, if that makes it smaller.
pub fn compress(frame: &mut Vec<u8>, level: s2::Level) {
    let body = frame.get(HEAD..).unwrap_or_default();
    if body.len() < COMPRESS_FROM {
        return;
    }
    let Some(packed) = s2::encode_block(level, body) else { return };
    frame.truncate(HEAD);
    set(frame, 0, &(packed.len() as u32).to_le_bytes());
    let flags = frame.get(9).copied().unwrap_or_default();
    set(frame, 9, &[flags | COMPRESSED]);
    frame.extend_from_slice(&packed);
    let crc = crc32fast::hash(frame.get(8..).unwrap_or_default());
    set(frame, 4, &crc.to_le_bytes());
}

/// Body of [`Kind::Ping`] and [`Kind::Pong`]: `number u32 · clock i64`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Beat {
    /// Which one; the answer has the same.
    pub number: u32,
    /// The sender's clock, ns since the epoch.
    pub clock: i64,
}

impl Beat {
    /// Appends it as a frame.
    pub fn put(&self, kind: Kind, out: &mut Vec<u8>) {
        put(out, kind, [b"", b""], |out| {
            out.extend_from_slice(&self.number.to_le_bytes());
            out.extend_from_slice(&self.clock.to_le_bytes());
        });
    }

    /// Reads the body.
    pub fn read(body: &[u8]) -> Option<Self> {
        let mut r = Reader(body);
        Some(Beat { number: r.u32()?, clock: r.u64()?.cast_signed() })
    }
}

/// Appends [`Kind::Account`].
pub fn put_account(out: &mut Vec<u8>, id: u32, name: &str) {
    put(out, Kind::Account, [b"", b""], |out| {
        out.extend_from_slice(&id.to_le_bytes());
        out.extend_from_slice(name.as_bytes());
    });
}

/// Reads the body of [`Kind::Account`].
pub fn read_account(body: &[u8]) -> Option<(u32, &str)> {
    let mut r = Reader(body);
    let id = r.u32()?;
    let name = std::str::from_utf8(r.0).ok()?;
    (!name.is_empty() && name.len() <= MAX_NAME).then_some((id, name))
}

/// What a frame of interest is part of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Phase {
    /// Changes, the first ones included.
    Change = 0,
    /// From here on everything is told again …
    Begin = 1,
    /// … and whatever was not is gone.
    End = 2,
}

/// Body of [`Kind::Interest`]:
/// `account u32 · phase u8 · n u32 × (weight u32 · subject len u16 · queue len u16 · subject · queue)`.
#[derive(Debug, Clone, Copy)]
pub struct Interest<'a> {
    /// The connection's number of the account.
    pub account: u32,
    /// What it is part of.
    pub phase: Phase,
    entries: &'a [u8],
}

/// Appends [`Kind::Interest`]. Names longer than [`MAX_NAME`] must not occur.
pub fn put_interest(out: &mut Vec<u8>, account: u32, phase: Phase, all: &[Announced<'_>]) {
    put(out, Kind::Interest, [b"", b""], |out| {
        out.extend_from_slice(&account.to_le_bytes());
        out.push(phase as u8);
        out.extend_from_slice(&(all.len() as u32).to_le_bytes());
        for one in all {
            out.extend_from_slice(&one.weight.to_le_bytes());
            put_len(out, one.subject);
            put_len(out, one.queue);
            out.extend_from_slice(one.subject);
            out.extend_from_slice(one.queue);
        }
    });
}

impl<'a> Interest<'a> {
    /// Reads the body and checks all of it.
    pub fn read(body: &'a [u8]) -> Option<Self> {
        let mut r = Reader(body);
        let account = r.u32()?;
        let phase = match r.u8()? {
            0 => Phase::Change,
            1 => Phase::Begin,
            2 => Phase::End,
            _ => return None,
        };
        let count = r.u32()?;
        let entries = r.0;
        for _ in 0..count {
            let subject = announced(&mut r)?.subject;
            if !gust_subject::valid_subscribe(subject) {
                return None;
            }
        }
        r.0.is_empty().then_some(Interest { account, phase, entries })
    }

    /// Its entries.
    pub fn entries(&self) -> impl Iterator<Item = Announced<'a>> + Clone + use<'a> {
        let mut r = Reader(self.entries);
        std::iter::from_fn(move || announced(&mut r))
    }
}

fn announced<'a>(r: &mut Reader<'a>) -> Option<Announced<'a>> {
    let weight = r.u32()?;
    let (subject, queue) = (r.u16()?, r.u16()?);
    Some(Announced { weight, subject: r.bytes(subject)?, queue: r.bytes(queue)? })
}

/// Appends the length of a name.
pub(crate) fn put_len(out: &mut Vec<u8>, name: &[u8]) {
    debug_assert!(name.len() <= MAX_NAME);
    out.extend_from_slice(&(name.len() as u16).to_le_bytes());
}

/// Takes a body apart. Whatever is missing is `None`.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn bytes(&mut self, n: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(n)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes(N)?.try_into().ok()
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.array::<1>().map(|[b]| b)
    }

    /// 0 or 1.
    pub(crate) fn bool(&mut self) -> Option<bool> {
        match self.u8()? {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        }
    }

    /// As a length.
    pub(crate) fn u16(&mut self) -> Option<usize> {
        self.array().map(|b| usize::from(u16::from_le_bytes(b)))
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }
}

#[cfg(test)]
#[path = "frame_test.rs"]
pub(crate) mod tests;
