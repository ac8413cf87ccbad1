//! A message on its way through the server.

use crate::exchange::via::Via;
use crate::leafnode::link::FromLeaf;
use crate::trace::record::Trace;
use bytes::Bytes;
use gust_wire::client::{Digits, encode};
use std::sync::Arc;

/// A message on its way. Slices may point into `owner`; then large payloads are
/// shared instead of copied.
#[derive(Clone, Copy)]
pub struct Message<'a> {
    /// Subject shown to receivers.
    pub subject: &'a [u8],
    /// Reply subject or empty.
    pub reply: &'a [u8],
    /// Raw headers or empty.
    pub headers: &'a [u8],
    /// Payload.
    pub payload: &'a [u8],
    /// Header and total size as the publisher wrote them; empty = to be made.
    pub size_text: (&'a [u8], &'a [u8]),
    /// Buffer that payload, and perhaps more, points into, if there is one.
    pub owner: Option<&'a Bytes>,
    /// Subject that leads to the receivers: other than `subject` for what
    /// JetStream delivers.
    pub to: &'a [u8],
    /// The service import it came through last, if any.
    pub via: Option<&'a Via<'a>>,
    /// The leafnode connection it came over, if any.
    pub leaf: Option<&'a FromLeaf<'a>>,
    /// Where what happens to it is written down, if it is traced.
    pub trace: Option<&'a Arc<Trace>>,
    /// One of many that came at once, with more behind them: its receivers need not
    /// get it by itself.
    pub streamed: bool,
    /// The server itself asks; see [`is_request`](super::is_request).
    pub asks: bool,
}

impl<'a> Message<'a> {
    /// A message made by the server.
    pub fn new(subject: &'a [u8], reply: &'a [u8], headers: &'a [u8], payload: &'a [u8]) -> Self {
        Self {
            subject,
            reply,
            headers,
            payload,
            size_text: (&[], &[]),
            owner: None,
            to: subject,
            via: None,
            leaf: None,
            trace: None,
            streamed: false,
            asks: false,
        }
    }

    /// A request of the server.
    pub fn request(subject: &'a [u8], reply: &'a [u8], headers: &'a [u8], body: &'a [u8]) -> Self {
        Self { asks: true, ..Self::new(subject, reply, headers, body) }
    }

    /// Writes the control line a receiver sees. The publisher's size text is
    /// echoed as it was written, unless the headers are left out.
    pub(super) fn put_header(
        &self,
        out: &mut Vec<u8>,
        sid: &[u8],
        reply: Option<&[u8]>,
        with_headers: bool,
        total: usize,
    ) {
        let (header_text, total_text) = self.size_text;
        let echo = !total_text.is_empty() && with_headers != self.headers.is_empty();
        let digits;
        let size = if echo {
            total_text
        } else {
            digits = Digits::new(total as u64);
            digits.as_bytes()
        };
        if with_headers {
            if echo {
                encode::hmsg_header(out, self.subject, sid, reply, header_text, size);
            } else {
                let hdr = Digits::new(self.headers.len() as u64);
                encode::hmsg_header(out, self.subject, sid, reply, hdr.as_bytes(), size);
            }
        } else {
            encode::msg_header(out, self.subject, sid, reply, size);
        }
    }

    /// See [`FromLeaf::stays_here`].
    pub fn stays_here(&self) -> bool {
        self.leaf.is_some_and(|from| from.stays_here)
    }

    /// The same message with buffers of its own.
    pub fn to_owned_message(&self) -> OwnedMessage {
        let parts = [self.subject, self.reply, self.headers, self.payload];
        let [subject, reply, headers, payload] = parts.map(|part| self.own(part));
        OwnedMessage { subject, reply, headers, payload }
    }

    /// A part of it with a buffer of its own.
    pub fn own(&self, slice: &[u8]) -> Bytes {
        match self.owner {
            _ if slice.is_empty() => Bytes::new(),
            // A kept slice pins the whole read buffer, so only large ones share.
            Some(owner)
                if slice.len() >= gust_edge::outbound::SHARE_FROM && is_part(slice, owner) =>
            {
                owner.slice_ref(slice)
            }
            _ => Bytes::copy_from_slice(slice),
        }
    }
}

/// Whether `part` lies in `whole`: headers may have been written anew.
fn is_part(part: &[u8], whole: &[u8]) -> bool {
    let (part, whole) = (part.as_ptr_range(), whole.as_ptr_range());
    whole.start <= part.start && part.end <= whole.end
}

/// A message that left its buffers.
#[derive(Debug, Clone)]
pub struct OwnedMessage {
    /// Subject.
    pub subject: Bytes,
    /// Reply subject or empty.
    pub reply: Bytes,
    /// Raw headers or empty.
    pub headers: Bytes,
    /// Payload.
    pub payload: Bytes,
}
