//! What servers tell each other of raft groups: the groups' own messages, who leads which,
//! and how much room there is for more.
//!
//! ```text
//! Raft   n u32 × (group u64 · len u32 · message)
//! Seats  full u8 · n u32 × (group u64 · term u64 · leads u8)
//! ```

use crate::frame::{self, Kind, Reader};

/// Body of [`Kind::Raft`]. What a message says is between the groups: here it is bytes.
#[derive(Debug, Clone, Copy)]
pub struct Messages<'a>(&'a [u8]);

/// Appends [`Kind::Raft`] with one message for `group`, which `write` appends in place.
pub fn put_message(out: &mut Vec<u8>, group: u64, write: impl FnOnce(&mut Vec<u8>)) {
    frame::put(out, Kind::Raft, [b"", b""], |out| {
        out.extend_from_slice(&1u32.to_le_bytes());
        out.extend_from_slice(&group.to_le_bytes());
        out.extend_from_slice(&[0; 4]);
        let start = out.len();
        write(out);
        let len = (out.len() - start) as u32;
        out[start - 4..start].copy_from_slice(&len.to_le_bytes());
    });
}

impl<'a> Messages<'a> {
    /// Reads the body and checks that all are there.
    pub fn read(body: &'a [u8]) -> Option<Self> {
        let mut r = Reader(body);
        let count = r.u32()?;
        let all = r.0;
        for _ in 0..count {
            message(&mut r)?;
        }
        r.0.is_empty().then_some(Self(all))
    }
}

/// Each with its group, in the order they were sent.
impl<'a> Iterator for Messages<'a> {
    type Item = (u64, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let mut r = Reader(self.0);
        let next = message(&mut r)?;
        self.0 = r.0;
        Some(next)
    }
}

fn message<'a>(r: &mut Reader<'a>) -> Option<(u64, &'a [u8])> {
    let (group, len) = (r.u64()?, r.u32()?);
    Some((group, r.bytes(len as usize)?))
}

/// Whether the sender leads a group. Of what several say, the highest term counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seat {
    /// The group.
    pub group: u64,
    /// In which term.
    pub term: u64,
    /// It began to lead; or it ended.
    pub leads: bool,
}

/// Body of [`Kind::Seats`].
#[derive(Debug, Clone, Copy)]
pub struct Seats<'a> {
    /// Groups that are not named are not led by the sender. Otherwise these are changes.
    pub is_full: bool,
    entries: &'a [u8],
}

/// Appends [`Kind::Seats`].
pub fn put_seats(out: &mut Vec<u8>, is_full: bool, all: &[Seat]) {
    frame::put(out, Kind::Seats, [b"", b""], |out| {
        out.push(u8::from(is_full));
        out.extend_from_slice(&(all.len() as u32).to_le_bytes());
        for seat in all {
            out.extend_from_slice(&seat.group.to_le_bytes());
            out.extend_from_slice(&seat.term.to_le_bytes());
            out.push(u8::from(seat.leads));
        }
    });
}

impl<'a> Seats<'a> {
    /// Reads the body and checks all of it.
    pub fn read(body: &'a [u8]) -> Option<Self> {
        let mut r = Reader(body);
        let is_full = r.bool()?;
        let count = r.u32()?;
        let entries = r.0;
        for _ in 0..count {
            seat(&mut r)?;
        }
        r.0.is_empty().then_some(Self { is_full, entries })
    }

    /// Its entries.
    pub fn entries(&self) -> impl Iterator<Item = Seat> + Clone + use<'a> {
        let mut r = Reader(self.entries);
        std::iter::from_fn(move || seat(&mut r))
    }
}

fn seat(r: &mut Reader<'_>) -> Option<Seat> {
    Some(Seat { group: r.u64()?, term: r.u64()?, leads: r.bool()? })
}

#[cfg(test)]
#[path = "group_test.rs"]
mod tests;
