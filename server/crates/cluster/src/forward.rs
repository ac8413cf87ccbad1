//! Calls for who leads a group, which some other server took in from a client, and what
//! became of them.
//!
//! ```text
//! Forward  account u32 · group u64 · term u64 · ticket u64 · call u8 · flags u8 ·
//!          tag len u16 · subject len u16 · reply len u16 · client len u16 · headers len u32 ·
//!          tag · subject · reply · client · headers · payload
//! Answer   ticket u64 · index u64 · headers len u32 · headers · body
//! ```

use crate::frame::{self, Kind, MAX_NAME, Reader, put_len};

/// [Feature](crate::hello::Gust::features) of servers that know [`Call::Close`] and take calls for
/// their streams as a [`Forward`].
pub const GATES: &str = "gates";

/// It was not taken, and comes back.
const RETURNED: u8 = 1;
/// Stands for no account.
const NO_ACCOUNT: u32 = u32::MAX;

/// What a [`Forward`] wants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Call {
    /// A message for the stream.
    Publish = 0,
    /// Messages from a consumer.
    Pull = 1,
    /// To acknowledge one.
    Ack = 2,
    /// The answer to flow control.
    Flow = 3,
    /// A message, from any replica.
    Direct = 4,
    /// A request of the API.
    Api = 5,
    /// The payload is a change for the registry.
    Change = 6,
    /// That somebody leads the group.
    Wake = 7,
    /// That calls for the group wait until somebody leads in a later term. The payload names their
    /// subjects; the ticket is the number of servers that are asked.
    Close = 8,
    /// The answer, behind the last call that did not wait.
    Fenced = 9,
    /// The sender leads in this term: calls that wait go there.
    Open = 10,
}

impl Call {
    /// All of them, by their numbers.
    pub const ALL: [Call; 11] = [
        Call::Publish,
        Call::Pull,
        Call::Ack,
        Call::Flow,
        Call::Direct,
        Call::Api,
        Call::Change,
        Call::Wake,
        Call::Close,
        Call::Fenced,
        Call::Open,
    ];
}

/// Body of [`Kind::Forward`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Forward<'a> {
    /// The connection's number of the account, if it is about one.
    pub account: Option<u32>,
    /// The group, or 0 for the receiver itself.
    pub group: u64,
    /// Only who leads in this term takes it, anybody else returns it.
    pub term: u64,
    /// What the sender knows it by.
    pub ticket: u64,
    /// What it wants.
    pub call: Call,
    /// The receiver sent it, and it was not taken.
    pub returned: bool,
    /// The consumer, or what else the call is about.
    pub tag: &'a [u8],
    /// The client's subject.
    pub subject: &'a [u8],
    /// Reply subject, or empty.
    pub reply: &'a [u8],
    /// Who asks, as JSON, or empty.
    pub client: &'a [u8],
    /// Raw headers, or empty.
    pub headers: &'a [u8],
    /// Payload.
    pub payload: &'a [u8],
}

impl<'a> Forward<'a> {
    fn names(&self) -> [&'a [u8]; 4] {
        [self.tag, self.subject, self.reply, self.client]
    }

    /// Whether its names have lengths that can be written.
    pub fn fits(&self) -> bool {
        self.names().iter().all(|name| name.len() <= MAX_NAME)
    }

    /// Appends the frame up to headers and payload, which have to follow. It must
    /// [fit](Forward::fits).
    pub fn put_head(&self, out: &mut Vec<u8>) {
        frame::put(out, Kind::Forward, [self.headers, self.payload], |out| {
            out.extend_from_slice(&self.account.unwrap_or(NO_ACCOUNT).to_le_bytes());
            for number in [self.group, self.term, self.ticket] {
                out.extend_from_slice(&number.to_le_bytes());
            }
            out.push(self.call as u8);
            out.push(if self.returned { RETURNED } else { 0 });
            for name in self.names() {
                put_len(out, name);
            }
            out.extend_from_slice(&(self.headers.len() as u32).to_le_bytes());
            for name in self.names() {
                out.extend_from_slice(name);
            }
        });
    }

    /// Reads a body.
    pub fn read(body: &'a [u8]) -> Option<Self> {
        let mut r = Reader(body);
        let account = Some(r.u32()?).filter(|id| *id != NO_ACCOUNT);
        let (group, term, ticket) = (r.u64()?, r.u64()?, r.u64()?);
        let call = *Call::ALL.get(usize::from(r.u8()?))?;
        let returned = r.u8()? & RETURNED != 0;
        let (tag, subject, reply, client) = (r.u16()?, r.u16()?, r.u16()?, r.u16()?);
        let headers = r.u32()? as usize;
        Some(Self {
            account,
            group,
            term,
            ticket,
            call,
            returned,
            tag: r.bytes(tag)?,
            subject: r.bytes(subject)?,
            reply: r.bytes(reply)?,
            client: r.bytes(client)?,
            headers: r.bytes(headers)?,
            payload: r.0,
        })
    }
}

/// Body of [`Kind::Answer`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Answer<'a> {
    /// That of the [`Forward`].
    pub ticket: u64,
    /// The client may have it once the registry is applied up to this index.
    pub index: u64,
    /// Raw headers, or empty.
    pub headers: &'a [u8],
    /// Payload.
    pub body: &'a [u8],
}

impl<'a> Answer<'a> {
    /// Appends the frame up to headers and body, which have to follow.
    pub fn put_head(&self, out: &mut Vec<u8>) {
        frame::put(out, Kind::Answer, [self.headers, self.body], |out| {
            out.extend_from_slice(&self.ticket.to_le_bytes());
            out.extend_from_slice(&self.index.to_le_bytes());
            out.extend_from_slice(&(self.headers.len() as u32).to_le_bytes());
        });
    }

    /// Reads a body.
    pub fn read(body: &'a [u8]) -> Option<Self> {
        let mut r = Reader(body);
        let (ticket, index, headers) = (r.u64()?, r.u64()?, r.u32()?);
        Some(Self { ticket, index, headers: r.bytes(headers as usize)?, body: r.0 })
    }
}

#[cfg(test)]
#[path = "forward_test.rs"]
mod tests;
