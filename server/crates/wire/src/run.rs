//! Runs: small messages that go the same way, one behind the other. Rights, matches, locks,
//! counters and allocations are paid once for a run.

use crate::client::{Digits, encode};
use bytes::BytesMut;

/// Bytes of the largest message in a run. Beyond, copying it costs more than all that a run saves.
pub const SMALL: usize = 4096;

/// A message in somebody else's buffer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Parts<'a> {
    /// Subject.
    pub subject: &'a [u8],
    /// Reply subject, or empty.
    pub reply: &'a [u8],
    /// Raw header block, or empty.
    pub headers: &'a [u8],
    /// Payload.
    pub payload: &'a [u8],
}

impl Parts<'_> {
    /// Bytes of headers and payload.
    #[inline]
    pub fn size(&self) -> usize {
        self.headers.len() + self.payload.len()
    }
}

/// Appends `run` as the subscription `sid` of a client gets it; headers only if it
/// `takes_headers`. Returns the bytes of headers and payloads.
pub fn put(out: &mut Vec<u8>, sid: &[u8], run: &[Parts<'_>], takes_headers: bool) -> usize {
    let mut sum = 0;
    for alike in run.chunk_by(have_same_line) {
        let (m, start) = (&alike[0], out.len());
        let headers = if takes_headers { m.headers } else { &[] };
        let size = headers.len() + m.payload.len();
        let (reply, total) = (Some(m.reply).filter(|r| !r.is_empty()), Digits::new(size as u64));
        if headers.is_empty() {
            encode::msg_header(out, m.subject, sid, reply, total.as_bytes());
        } else {
            let digits = Digits::new(headers.len() as u64);
            encode::hmsg_header(out, m.subject, sid, reply, digits.as_bytes(), total.as_bytes());
            out.extend_from_slice(headers);
        }
        let line = start..out.len();
        out.reserve(alike.len() * (line.len() + size + 2));
        for (n, m) in alike.iter().enumerate() {
            if n > 0 {
                out.extend_from_within(line.clone());
            }
            out.extend_from_slice(m.payload);
            out.extend(*b"\r\n");
        }
        sum += size * alike.len();
    }
    sum
}

/// Whether two messages are sure to have the same control line, without reading them.
fn have_same_line(a: &Parts<'_>, b: &Parts<'_>) -> bool {
    std::ptr::eq(a.subject, b.subject)
        && a.payload.len() == b.payload.len()
        && a.reply.len() + a.headers.len() + b.reply.len() + b.headers.len() == 0
}

/// Messages in one buffer, which its owner keeps far below 4 GiB.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Packed {
    bytes: BytesMut,
    /// Where each begins, and where its parts end.
    bounds: Vec<[u32; 5]>,
}

impl Packed {
    /// Makes room for so many more messages, with `bytes` in all.
    pub fn reserve(&mut self, messages: usize, bytes: usize) {
        self.bytes.reserve(bytes);
        self.bounds.reserve(messages);
    }

    /// Appends a copy.
    pub fn push(&mut self, m: &Parts<'_>) {
        self.bytes.reserve(m.subject.len() + m.reply.len() + m.size());
        let mut put = |part: &[u8]| {
            if !part.is_empty() {
                self.bytes.extend_from_slice(part);
            }
            self.bytes.len() as u32
        };
        self.bounds.push([put(b""), put(m.subject), put(m.reply), put(m.headers), put(m.payload)]);
    }

    /// Appends one without a reply subject, whose parts are written in place.
    #[inline]
    pub fn write(
        &mut self,
        subject: &[u8],
        headers: impl FnOnce(&mut BytesMut),
        payload: impl FnOnce(&mut BytesMut),
    ) {
        let start = self.bytes.len() as u32;
        self.bytes.extend_from_slice(subject);
        let names = self.bytes.len() as u32;
        headers(&mut self.bytes);
        let head = self.bytes.len() as u32;
        payload(&mut self.bytes);
        self.bounds.push([start, names, names, head, self.bytes.len() as u32]);
    }

    /// The message at `index`, which is below [`Packed::count`].
    #[inline]
    pub fn get(&self, index: usize) -> Parts<'_> {
        let at = &self.bounds[index];
        let part = |n: usize| &self.bytes[at[n] as usize..at[n + 1] as usize];
        Parts { subject: part(0), reply: part(1), headers: part(2), payload: part(3) }
    }

    /// All of them, in order.
    pub fn to_vec(&self) -> Vec<Parts<'_>> {
        (0..self.count()).map(|index| self.get(index)).collect()
    }

    /// How many there are.
    #[inline]
    pub fn count(&self) -> usize {
        self.bounds.len()
    }

    /// Bytes of all their parts.
    #[inline]
    pub fn size(&self) -> usize {
        self.bytes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::{ClientOp, Limits, Parsed, parse};
    use proptest::collection::vec;
    use proptest::prelude::*;

    const LIMITS: Limits = Limits { max_control_line: 8, max_payload: 2, headers: true };

    proptest! {
        #[test]
        fn a_run_is_written_like_its_messages(
            all in vec((0..2usize, "r?", "h?", "[xy]{1,2}"), 0..40),
            headers: bool,
        ) {
            let run: Vec<_> = all.iter().map(|(subject, reply, headers, payload)| Parts {
                subject: [b"a", b"b"][*subject],
                reply: reply.as_bytes(),
                headers: headers.as_bytes(),
                payload: payload.as_bytes(),
            }).collect();
            let (mut together, mut apart, mut packed) = (Vec::new(), Vec::new(), Packed::default());
            let size: usize = run.iter().map(|m| put(&mut apart, b"1", &[*m], headers)).sum();
            prop_assert_eq!(put(&mut together, b"1", &run, headers), size);
            prop_assert_eq!(together, apart);
            run.iter().for_each(|m| packed.push(m));
            prop_assert_eq!(packed.to_vec(), run);
        }

        #[test]
        fn a_run_is_read_like_its_operations(
            text in "(PUB a (r )?1\r\nx\r\n){1,3}PUB ab? {1,2}(r{1,6} )?0?[0-3]\r?\nx{0,3}\r?\n?",
        ) {
            let (buf, mut run, mut at) = (text.as_bytes(), Vec::with_capacity(9), 0);
            let used = parse::run(buf, b"a", &LIMITS, 9, |_| true, &mut run);
            prop_assert!(!run.is_empty());
            for m in run {
                let Ok(Parsed::Op { op: ClientOp::Pub(op), consumed }) = parse(&buf[at..], &LIMITS)
                else { panic!("no publish at {at}") };
                prop_assert_eq!((m.subject, m.reply, m.payload), (op.subject, op.reply, op.payload));
                prop_assert_eq!(op.size_text.len(), 1);
                at += consumed;
            }
            prop_assert_eq!(used, at);
        }
    }
}
