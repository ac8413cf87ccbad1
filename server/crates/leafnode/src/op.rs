//! The operations of a leafnode connection, cut out of a buffer in place, and their encoders.
//!
//! ```text
//! LS+ subject [queue weight]      LS- subject [queue]
//! LMSG subject [reply] size       LMSG subject + reply queue… size      LMSG subject | queue… size
//! HMSG …as LMSG… header-size size
//! INFO {…}    CONNECT {…}    PING    PONG    +OK    -ERR '…'
//! ```

use gust_interest::Announced;
use gust_wire::client::Digits;

/// Where JetStream wants acknowledgements.
pub const ACK: &[u8] = b"$JS.ACK.";

/// One operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Op<'a> {
    /// `LMSG` or `HMSG`, with the queue groups of which one member each gets it.
    Msg(Msg<'a>, Words<'a>),
    /// `LS+`, or with weight 0 `LS-`.
    Interest(Announced<'a>),
    /// `INFO` with its JSON.
    Info(&'a [u8]),
    /// `CONNECT` with its JSON.
    Connect(&'a [u8]),
    /// `PING`.
    Ping,
    /// `PONG`.
    Pong,
    /// `+OK`.
    Ok,
    /// `-ERR` with its text, without quotes.
    Err(&'a [u8]),
}

/// A message. Plain subscriptions always get it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Msg<'a> {
    /// Subject that leads to the receivers.
    pub to: &'a [u8],
    /// Subject they see. It differs for what a consumer delivers, and travels behind an `@` in
    /// the reply subject then.
    pub subject: &'a [u8],
    /// Reply subject, or empty.
    pub reply: &'a [u8],
    /// Raw headers, or empty.
    pub headers: &'a [u8],
    /// Payload.
    pub payload: &'a [u8],
}

/// Most bytes of the parts of an operation.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// A line.
    pub line: usize,
    /// Headers and payload.
    pub payload: usize,
}

/// What stands at the start of a buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parsed<'a> {
    /// An operation, and the bytes it takes.
    Op(Op<'a>, usize),
    /// A part of one that takes at least so many bytes.
    Incomplete(usize),
}

/// Why bytes are no operation. The connection cannot go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// No such operation.
    #[error("it sent an operation that leafnodes do not have")]
    Unknown,
    /// The arguments of this operation, or its end, are wrong.
    #[error("it sent a malformed {0}")]
    Malformed(&'static str),
    /// Above [`Limits::line`].
    #[error("it sent a line of more than {0} bytes; raise max_control_line")]
    Line(usize),
    /// Above [`Limits::payload`].
    #[error("it sent a message of {0} bytes, more than {1}; give both sides the same max_payload")]
    Payload(usize, usize),
}

/// Takes the first operation of `buf`.
#[inline]
pub fn parse<'a>(buf: &'a [u8], limits: &Limits) -> Result<Parsed<'a>, ParseError> {
    let end = memchr::memchr(b'\n', buf);
    if end.unwrap_or(buf.len()) > limits.line {
        return Err(ParseError::Line(limits.line));
    }
    let Some(end) = end else { return Ok(Parsed::Incomplete(buf.len() + 1)) };
    let (line, body) = buf.split_at(end + 1);
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    if let Some(args) = line.strip_prefix(b"LMSG ") {
        return message(Words(args), false, (end + 1, body), limits);
    }
    let mut args = Words(line);
    let verb = args.next().unwrap_or_default();
    let mut upper = [0; 7];
    let upper = upper.get_mut(..verb.len()).ok_or(ParseError::Unknown)?;
    upper.copy_from_slice(verb);
    upper.make_ascii_uppercase();
    let op = match &*upper {
        b"LMSG" => return message(args, false, (end + 1, body), limits),
        b"HMSG" => return message(args, true, (end + 1, body), limits),
        b"LS+" => Op::Interest(interest(args, true).ok_or(ParseError::Malformed("LS+"))?),
        b"LS-" => Op::Interest(interest(args, false).ok_or(ParseError::Malformed("LS-"))?),
        b"INFO" => Op::Info(args.0),
        b"CONNECT" => Op::Connect(args.0),
        b"PING" => Op::Ping,
        b"PONG" => Op::Pong,
        b"+OK" => Op::Ok,
        b"-ERR" => {
            let text = args.0.trim_ascii();
            Op::Err(text.strip_prefix(b"'").and_then(|t| t.strip_suffix(b"'")).unwrap_or(text))
        }
        _ => return Err(ParseError::Unknown),
    };
    Ok(Parsed::Op(op, end + 1))
}

fn interest(mut args: Words<'_>, comes: bool) -> Option<Announced<'_>> {
    let (subject, queue) = (args.next()?, args.next().unwrap_or_default());
    let weight = match comes && !queue.is_empty() {
        true => number(args.next()?)?.max(1),
        false => u32::from(comes),
    };
    args.next().is_none().then_some(Announced { subject, queue, weight })
}

#[inline]
fn message<'a>(
    mut args: Words<'a>,
    has_headers: bool,
    (line, body): (usize, &'a [u8]),
    limits: &Limits,
) -> Result<Parsed<'a>, ParseError> {
    let bad = ParseError::Malformed("message");
    let size = args.next_back().and_then(number).ok_or(bad)? as usize;
    let headers = if has_headers { args.next_back().and_then(number).ok_or(bad)? } else { 0 };
    let (to, second) = (args.next().ok_or(bad)?, args.next().unwrap_or_default());
    let reply = match second {
        _ if { args }.next().is_none() => second,
        b"+" => args.next().ok_or(bad)?,
        b"|" => &[],
        _ => return Err(bad),
    };
    if size > limits.payload {
        return Err(ParseError::Payload(size, limits.payload));
    }
    let all = line + size + 2;
    let Some(body) = body.get(..size + 2) else { return Ok(Parsed::Incomplete(all)) };
    let body = body.strip_suffix(b"\r\n").ok_or(bad)?;
    let (headers, payload) = body.split_at_checked(headers as usize).ok_or(bad)?;
    let reply = without_gateway(reply);
    let (reply, subject) = delivered(reply).unwrap_or((reply, to));
    Ok(Parsed::Op(Op::Msg(Msg { to, subject, reply, headers, payload }, args), all))
}

/// A supercluster of nats-servers makes `_GR_.<cluster>.<server>.<reply>` of a new reply subject.
/// No client may publish there.
#[inline]
fn without_gateway(reply: &[u8]) -> &[u8] {
    let inner = reply.strip_prefix(b"_GR_.");
    inner.and_then(|inner| inner.splitn(3, |b| *b == b'.').nth(2)).unwrap_or(reply)
}

/// Reply subject and stored subject of a consumer's delivery. Names of streams and consumers
/// may have an `@` too: it counts from the ninth token on, where only numbers stand.
#[inline]
fn delivered(reply: &[u8]) -> Option<(&[u8], &[u8])> {
    if !reply.starts_with(ACK) {
        return None;
    }
    let from = memchr::memchr_iter(b'.', reply).nth(7)?;
    let (reply, subject) = reply.split_at(from + memchr::memchr(b'@', reply.get(from..)?)?);
    subject.get(1..).filter(|subject| !subject.is_empty()).map(|subject| (reply, subject))
}

#[inline]
fn number(word: &[u8]) -> Option<u32> {
    word.iter().try_fold(0u32, |n, b| n.checked_mul(10)?.checked_add(char::from(*b).to_digit(10)?))
}

/// Words with blanks between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Words<'a>(&'a [u8]);

/// A carriage return within a line must not reach the lines that others get.
#[inline]
fn is_blank(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r')
}

impl<'a> Iterator for Words<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let rest = self.0.get(self.0.iter().position(|b| !is_blank(b))?..)?;
        let (word, rest) = rest.split_at(rest.iter().position(is_blank).unwrap_or(rest.len()));
        self.0 = rest;
        Some(word)
    }
}

impl DoubleEndedIterator for Words<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        let rest = self.0.get(..=self.0.iter().rposition(|b| !is_blank(b))?)?;
        let (rest, word) = rest.split_at(rest.iter().rposition(is_blank).map_or(0, |at| at + 1));
        self.0 = rest;
        Some(word)
    }
}

impl Msg<'_> {
    /// Appends its line. Headers, payload and CRLF have to follow.
    #[inline]
    pub fn put_line<'q>(&self, out: &mut Vec<u8>, queues: impl Iterator<Item = &'q [u8]>) {
        let mut queues = queues.peekable();
        out.extend_from_slice(if self.headers.is_empty() { b"LMSG " } else { b"HMSG " });
        out.extend_from_slice(self.to);
        if queues.peek().is_some() {
            put_word(out, if self.reply.is_empty() { b"|" } else { b"+" });
        }
        if !self.reply.is_empty() {
            put_word(out, self.reply);
            if self.reply.starts_with(ACK) && self.subject != self.to {
                out.push(b'@');
                out.extend_from_slice(self.subject);
            }
        }
        queues.for_each(|queue| put_word(out, queue));
        if !self.headers.is_empty() {
            put_word(out, Digits::new(self.headers.len() as u64).as_bytes());
        }
        put_word(out, Digits::new((self.headers.len() + self.payload.len()) as u64).as_bytes());
        out.extend_from_slice(b"\r\n");
    }
}

/// Appends `LS+`, or for weight 0 `LS-`.
pub fn put_interest(out: &mut Vec<u8>, one: &Announced<'_>) {
    out.extend_from_slice(if one.weight > 0 { b"LS+" } else { b"LS-" });
    put_word(out, one.subject);
    if !one.queue.is_empty() {
        put_word(out, one.queue);
        if one.weight > 0 {
            put_word(out, Digits::new(one.weight.into()).as_bytes());
        }
    }
    out.extend_from_slice(b"\r\n");
}

#[inline]
fn put_word(out: &mut Vec<u8>, word: &[u8]) {
    out.push(b' ');
    out.extend_from_slice(word);
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { line: 80, payload: 20 };

    #[test]
    fn each_form_is_written_as_it_was_read_and_no_part_of_it_is_an_operation() {
        for text in [
            "LMSG a 2\r\nhi\r\n",
            "LMSG a + 0\r\n\r\n",
            "LMSG a + r q1 q2 2\r\nhi\r\n",
            "HMSG a | q 12 14\r\nNATS/1.0\r\n\r\nhi\r\n",
            "LMSG in $JS.ACK.s@x.c.1.2.3.4.5@a.b@c 0\r\n\r\n",
            "LS+ a.>\r\n",
            "LS+ \x0c\r\n",
            "LS+ a q 7\r\n",
            "LS- a q\r\n",
        ] {
            let (bytes, mut out) = (text.as_bytes(), Vec::new());
            match parse(bytes, &LIMITS).unwrap() {
                Parsed::Op(Op::Interest(one), _) => put_interest(&mut out, &one),
                Parsed::Op(Op::Msg(m, queues), _) => {
                    assert_eq!(m.subject, if m.to == b"in" { b"a.b@c" } else { m.to });
                    m.put_line(&mut out, queues);
                    out.extend([m.headers, m.payload, b"\r\n"].concat());
                }
                other => panic!("{other:?}"),
            }
            assert_eq!(String::from_utf8(out).unwrap(), text);
            for cut in 0..bytes.len() {
                let part = parse(&bytes[..cut], &LIMITS);
                assert!(matches!(part, Ok(Parsed::Incomplete(n)) if n > cut && n <= bytes.len()));
            }
        }
    }

    #[test]
    fn what_is_wrong_is_refused_before_its_payload_is_kept() {
        let message = ParseError::Malformed("message");
        for (text, error) in [
            ("PUB a 0\r\n", ParseError::Unknown),
            ("LS+ a q\r\n", ParseError::Malformed("LS+")),
            ("LMSG 2\r\n", message),
            ("LMSG a -1\r\n", message),
            ("LMSG a r q 0\r\n", message),
            ("LMSG a 99999999999\r\n", message),
            ("LMSG a 1\r\nhi\r\n", message),
            ("HMSG a 3 2\r\nhi\r\n", message),
            ("LMSG a 21\r\n", ParseError::Payload(21, 20)),
            (&"x".repeat(81), ParseError::Line(80)),
        ] {
            assert_eq!(parse(text.as_bytes(), &LIMITS), Err(error), "{text}");
        }
    }
}
