//! A message between servers: the body of [`Kind::Msg`].
//!
//! ```text
//! account u32 · flags u8 · queues u16 · to len u16 · subject len u16 · reply len u16 ·
//! headers len u32 · queues × (len u16 · name) · to · subject · reply ·
//! with flag 32 (len u16 · leaf) · headers · payload
//! ```
//!
//! An empty `to` is the subject. The receiver serves one member of each queue that is
//! named and, with flag 1, all plain subscriptions; it never hands the message on to
//! another server.

use crate::frame::{self, Kind, MAX_NAME, Reader, put_len};

/// Plain subscriptions get it too.
const PLAIN: u8 = 1;
/// Nobody asks with it: services of the server do not answer.
const NO_REQUEST: u8 = 2;
/// Its schedule publishes where its sender may not.
const SCHEDULES_ELSEWHERE: u8 = 4;
/// See [`Gated`].
const GATED_PUBLISH: u8 = 8;
const GATED_CONSUMER: u8 = 16;
/// See [`Msg::is_nats`].
const NATS: u8 = 64;
/// It came from a leafnode.
const FROM_LEAF: u8 = 32;
/// The feature of servers that know this flag. Others would take the name for payload.
pub const LEAFS: &str = "leafs";

/// Who does not get a message because its first server sends it to them by itself, once their
/// leader has changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Gated {
    /// The stream that stores it.
    pub stream: bool,
    /// The consumer that it pulls from or answers.
    pub consumer: bool,
}

/// A message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Msg<'a> {
    /// The connection's number of the account.
    pub account: u32,
    /// Plain subscriptions get it.
    pub plain: bool,
    /// It may ask a service of the server: a client sent it.
    pub is_request: bool,
    /// Its schedule publishes where its sender may not: no stream takes it.
    pub schedules_elsewhere: bool,
    /// Whatever its headers say, no MQTT stream has a copy of it.
    pub is_nats: bool,
    /// See [`Gated`].
    pub gated: Gated,
    /// The cluster behind the leafnode it came from, or empty: it does not go back there.
    pub leaf: &'a [u8],
    /// Subject that leads to the receivers.
    pub to: &'a [u8],
    /// Subject they see.
    pub subject: &'a [u8],
    /// Reply subject, or empty.
    pub reply: &'a [u8],
    /// Raw headers, or empty.
    pub headers: &'a [u8],
    /// Payload.
    pub payload: &'a [u8],
}

/// Queue groups of which the receiver serves one member each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Queues<'a> {
    left: usize,
    names: &'a [u8],
}

impl Msg<'_> {
    /// Whether its names have lengths that can be written.
    pub fn fits(&self) -> bool {
        [self.to, self.subject, self.reply, self.leaf].iter().all(|name| name.len() <= MAX_NAME)
    }

    /// Appends the frame up to headers and payload, which have to follow. It must
    /// [fit](Msg::fits), and there are at most [`MAX_NAME`] queues.
    pub fn put_head<'q>(&self, out: &mut Vec<u8>, queues: impl Iterator<Item = &'q [u8]> + Clone) {
        frame::put(out, Kind::Msg, [self.headers, self.payload], |out| {
            let to = if self.to == self.subject { &[] } else { self.to };
            out.extend_from_slice(&self.account.to_le_bytes());
            let flags = [
                (self.plain, PLAIN),
                (self.is_nats, NATS),
                (!self.is_request, NO_REQUEST),
                (self.schedules_elsewhere, SCHEDULES_ELSEWHERE),
                (self.gated.stream, GATED_PUBLISH),
                (self.gated.consumer, GATED_CONSUMER),
                (!self.leaf.is_empty(), FROM_LEAF),
            ];
            out.push(flags.iter().filter(|(on, _)| *on).map(|(_, flag)| flag).sum());
            out.extend_from_slice(&(queues.clone().count() as u16).to_le_bytes());
            for name in [to, self.subject, self.reply] {
                put_len(out, name);
            }
            out.extend_from_slice(&(self.headers.len() as u32).to_le_bytes());
            for name in queues {
                put_len(out, name);
                out.extend_from_slice(name);
            }
            for name in [to, self.subject, self.reply] {
                out.extend_from_slice(name);
            }
            if !self.leaf.is_empty() {
                put_len(out, self.leaf);
                out.extend_from_slice(self.leaf);
            }
        });
    }
}

impl<'a> Msg<'a> {
    /// Reads a body.
    pub fn read(body: &'a [u8]) -> Option<(Self, Queues<'a>)> {
        let mut r = Reader(body);
        let (account, flags, left) = (r.u32()?, r.u8()?, r.u16()?);
        let (to, subject, reply, headers) = (r.u16()?, r.u16()?, r.u16()?, r.u32()?);
        let queues = Queues { left, names: r.0 };
        for _ in 0..left {
            let len = r.u16()?;
            r.bytes(len)?;
        }
        let (to, subject, reply) = (r.bytes(to)?, r.bytes(subject)?, r.bytes(reply)?);
        let leaf = if flags & FROM_LEAF == 0 { 0 } else { r.u16()? };
        let msg = Msg {
            leaf: r.bytes(leaf)?,
            account,
            plain: flags & PLAIN != 0,
            is_nats: flags & NATS != 0,
            is_request: flags & NO_REQUEST == 0,
            schedules_elsewhere: flags & SCHEDULES_ELSEWHERE != 0,
            gated: Gated {
                stream: flags & GATED_PUBLISH != 0,
                consumer: flags & GATED_CONSUMER != 0,
            },
            to: if to.is_empty() { subject } else { to },
            subject,
            reply,
            headers: r.bytes(headers as usize)?,
            payload: r.0,
        };
        Some((msg, queues))
    }
}

impl<'a> Iterator for Queues<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        self.left = self.left.checked_sub(1)?;
        let mut r = Reader(self.names);
        let len = r.u16()?;
        let name = r.bytes(len)?;
        self.names = r.0;
        Some(name)
    }
}
