//! As much of the client protocol as the load needs. Nothing is validated.

use super::log::Log;
use crate::client::{put, put_number, split_last, to_number};
use anyhow::{Context, Result};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, RwLock};

/// The largest read.
const READ: usize = 1 << 20;
const INFO: &[u8] = b"INFO {\"server_id\":\"limit\",\"version\":\"2.15.1\",\"proto\":1,\
    \"headers\":true,\"jetstream\":true,\"max_payload\":524288}\r\n";
/// The answer to every direct get has the size of a real one.
const HEADERS: &[u8] = b"NATS/1.0\r\nNats-Stream: S\r\n\
    Nats-Subject: s.region-0.device.000000000000\r\nNats-Sequence: 10000\r\n\
    Nats-Time-Stamp: 2000-01-01T00:00:00.000000001Z\r\n\r\n";
const VALUE: &[u8] = &[b'x'; 128];
const POISONED: &str = "no thread panics";

/// What all sessions share.
#[derive(Default)]
pub struct Shared {
    /// They get every message without a reply subject, under sid 1.
    subscribers: RwLock<Vec<Mutex<TcpStream>>>,
    /// They take turns with those messages, read by read.
    members: RwLock<Vec<Mutex<TcpStream>>>,
    turn: AtomicUsize,
    stored: AtomicU64,
}

/// One client.
pub struct Session {
    /// Its socket, blocking.
    pub socket: TcpStream,
    input: Vec<u8>,
    filled: usize,
    /// Prefix and sid of each subscription to an inbox.
    inboxes: Vec<(String, String)>,
    answers: Vec<u8>,
    deliveries: Vec<u8>,
    /// Messages that it has published to streams.
    sequence: u64,
}

impl Session {
    /// Greets a client.
    pub fn new(mut socket: TcpStream) -> Result<Session> {
        socket.set_nodelay(true)?;
        socket.write_all(INFO)?;
        let (inboxes, answers, deliveries) = Default::default();
        let input = vec![0; READ];
        Ok(Session { socket, input, filled: 0, inboxes, answers, deliveries, sequence: 0 })
    }

    /// Reads once; returns whether more may be waiting, or nothing if the client is gone.
    pub fn read(&mut self) -> Option<bool> {
        self.filled += self.socket.read(&mut self.input[self.filled..]).ok().filter(|n| *n > 0)?;
        Some(self.filled == self.input.len())
    }

    /// Carries out the complete operations of the input. Answers wait for [`Session::answer`].
    pub fn work(&mut self, shared: &Shared, log: &mut Option<Log>) -> Result<()> {
        let heard = shared.has_interest();
        let (mut input, sequence) = (std::mem::take(&mut self.input), self.sequence);
        let mut rest = &input[..self.filled];
        while let Some(eol) = memchr::memchr(b'\n', rest) {
            let (line, mut end) = (&rest[..eol - 1], eol + 1);
            if let Some(arguments) = line.strip_prefix(b"PUB ") {
                let (subjects, size) = split_last(arguments);
                end += to_number(size) + 2;
                let Some(operation) = rest.get(..end) else { break };
                if let Some(log) = log
                    && let Some(gap) = memchr::memchr(b' ', subjects)
                {
                    let payload = &operation[eol + 1..end - 2];
                    self.request(&subjects[..gap], &subjects[gap + 1..], payload, shared, log)?;
                } else if heard {
                    let tail = &operation[4 + subjects.len()..];
                    put(&mut self.deliveries, [b"MSG ", subjects, b" 1", tail]);
                }
            } else {
                self.control(line, shared)?;
            }
            rest = &rest[end..];
        }
        let left = rest.len();
        input.copy_within(self.filled - left..self.filled, 0);
        (self.input, self.filled) = (input, left);
        shared.stored.fetch_add(self.sequence - sequence, Relaxed);
        if !self.deliveries.is_empty() {
            shared.deliver(&self.deliveries)?;
            self.deliveries.clear();
        }
        Ok(())
    }

    /// Sends the answers. The log must have been committed.
    pub fn answer(&mut self) {
        // A client that is gone shows at the next read.
        let _ = self.socket.write_all(&self.answers);
        self.answers.clear();
    }

    fn control(&mut self, line: &[u8], shared: &Shared) -> Result<()> {
        let words: Vec<_> = str::from_utf8(line)?.split_ascii_whitespace().collect();
        match words[..] {
            ["PING"] => put(&mut self.answers, [b"PONG\r\n"]),
            ["SUB", inbox, sid] if inbox.starts_with("_INBOX.") => {
                self.inboxes.push((inbox.trim_end_matches('*').to_owned(), sid.to_owned()));
            }
            ["SUB", ..] => {
                let list = if words.len() == 3 { &shared.subscribers } else { &shared.members };
                list.write().expect(POISONED).push(Mutex::new(self.socket.try_clone()?));
            }
            _ => {}
        }
        Ok(())
    }

    fn request(
        &mut self,
        subject: &[u8],
        reply: &[u8],
        payload: &[u8],
        shared: &Shared,
        log: &mut Log,
    ) -> Result<()> {
        let inbox = self.inboxes.iter().rfind(|(prefix, _)| reply.starts_with(prefix.as_bytes()));
        let sid = inbox.context("a request without an inbox")?.1.as_bytes();
        let out = &mut self.answers;
        if subject.starts_with(b"$JS.API.DIRECT.") {
            put(out, [b"HMSG ", reply, b" ", sid, b" "]);
            put_number(out, HEADERS.len() as u64);
            out.push(b' ');
            put_body(out, [HEADERS, VALUE]);
            return Ok(());
        }
        put(out, [b"MSG ", reply, b" ", sid, b" "]);
        let mut digits = itoa::Buffer::new();
        if subject.starts_with(b"$JS.API.") {
            let stored = digits.format(shared.stored.load(Relaxed)).as_bytes();
            put_body(out, [br#"{"config":{"name":"S"},"state":{"messages":"#, stored, b"}}"]);
        } else {
            log.append(payload)?;
            self.sequence += 1;
            let sequence = digits.format(self.sequence).as_bytes();
            put_body(out, [br#"{"stream":"S","seq":"#, sequence, b"}"]);
        }
        Ok(())
    }
}

impl Shared {
    fn has_interest(&self) -> bool {
        [&self.subscribers, &self.members].iter().any(|l| !l.read().expect(POISONED).is_empty())
    }

    fn deliver(&self, messages: &[u8]) -> Result<()> {
        let members = self.members.read().expect(POISONED);
        let member = members.get(self.turn.fetch_add(1, Relaxed) % members.len().max(1));
        for socket in self.subscribers.read().expect(POISONED).iter().chain(member) {
            socket.lock().expect(POISONED).write_all(messages)?;
        }
        Ok(())
    }
}

/// Ends a message: its size, then its parts.
fn put_body<const N: usize>(out: &mut Vec<u8>, parts: [&[u8]; N]) {
    put_number(out, parts.iter().map(|part| part.len() as u64).sum());
    put(out, [b"\r\n"]);
    put(out, parts);
    put(out, [b"\r\n"]);
}
