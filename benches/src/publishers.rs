//! JetStream publishers. They share one thread, as the connections of an event loop do: a
//! thread for each would spend the servers' cores on waking them.

use crate::client::{Access, Client, TIMEOUT, WRITE, put, put_number};
use crate::measure::histogram;
use crate::poller::Poller;
use anyhow::{Result, bail, ensure};
use hdrhistogram::Histogram;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

/// Connections that are ready to publish.
pub struct Publishers {
    all: Vec<Publisher>,
    /// Messages in flight per connection.
    window: u64,
    /// What follows the reply subject: size and payload.
    tail: Vec<u8>,
    out: Vec<u8>,
    latency: Histogram<u64>,
}

struct Publisher {
    client: Client,
    inbox: String,
    sent: u64,
    acked: u64,
    /// For each write with messages in flight: its time, and `sent` after it.
    writes: VecDeque<(Instant, u64)>,
}

impl Publishers {
    /// One at each of `places`, each with up to `window` messages of `size` bytes in flight.
    pub fn connect<'a>(
        places: impl IntoIterator<Item = &'a Access>,
        window: u64,
        size: usize,
    ) -> Result<Publishers> {
        static INBOXES: AtomicU64 = AtomicU64::new(0);
        let mut all = Vec::new();
        for access in places {
            let mut client = Client::connect(access)?;
            let inbox = format!("_INBOX.p{:05}.", INBOXES.fetch_add(1, Relaxed));
            client.send(format!("SUB {inbox}* 1\r\n").as_bytes())?;
            client.flush()?;
            all.push(Publisher { client, inbox, sent: 0, acked: 0, writes: VecDeque::new() });
        }
        let tail = format!(" {size}\r\n{}\r\n", "x".repeat(size)).into_bytes();
        Ok(Publishers { all, window, tail, out: Vec::new(), latency: histogram() })
    }

    /// Publishes until every connection has `each` acks; returns their latencies. `subject`
    /// writes the subject of the nth message of all. Fails on any answer that is no ack.
    pub fn run(
        &mut self,
        each: u64,
        subject: impl Fn(u64, &mut Vec<u8>),
    ) -> Result<&Histogram<u64>> {
        let mut missing = each * self.all.len() as u64;
        if self.all.len() == 1 {
            while missing > 0 {
                self.send(0, each, &subject)?;
                missing -= self.receive(0)?;
            }
            return Ok(&self.latency);
        }
        let mut poller = Poller::new()?;
        for n in 0..self.all.len() {
            poller.watch(self.all[n].client.socket.tcp(), n)?;
            self.send(n, each, &subject)?;
        }
        while missing > 0 {
            ensure!(poller.wait(Some(TIMEOUT))?, "{missing} acks did not come in {TIMEOUT:?}");
            for n in poller.ready() {
                missing -= self.receive(n)?;
                self.send(n, each, &subject)?;
                if self.all[n].client.is_full() {
                    poller.again(self.all[n].client.socket.tcp(), n)?;
                }
            }
        }
        Ok(&self.latency)
    }

    /// Fills the window of connection `n`.
    fn send(&mut self, n: usize, each: u64, subject: impl Fn(u64, &mut Vec<u8>)) -> Result<()> {
        let connections = self.all.len() as u64;
        let (p, out) = (&mut self.all[n], &mut self.out);
        let end = each.min(p.acked + self.window);
        while p.sent < end {
            let now = Instant::now();
            out.clear();
            while p.sent < end && out.len() < WRITE {
                put(out, [b"PUB "]);
                subject(p.sent * connections + n as u64, out);
                put(out, [b" ", p.inbox.as_bytes()]);
                put_number(out, p.sent);
                put(out, [&self.tail]);
                p.sent += 1;
            }
            p.writes.push_back((now, p.sent));
            p.client.send(out)?;
        }
        Ok(())
    }

    /// Reads once from connection `n`; returns the number of acks.
    fn receive(&mut self, n: usize) -> Result<u64> {
        let p = &mut self.all[n];
        ensure!(p.client.fill()?, "no ack came in {TIMEOUT:?}");
        let mut error = None;
        let acks = p.client.buffered(|m| {
            if !is_stored(m.body) {
                error.get_or_insert_with(|| String::from_utf8_lossy(m.body).into_owned());
            }
        })? as u64;
        if let Some(e) = error {
            bail!("publish failed: {e}");
        }
        let (now, acked) = (Instant::now(), p.acked + acks);
        while p.acked < acked {
            let Some(&(at, sent)) = p.writes.front() else { bail!("more acks than publishes") };
            self.latency.record_n((now - at).as_nanos() as u64, sent.min(acked) - p.acked)?;
            p.acked = sent.min(acked);
            if p.acked == sent {
                p.writes.pop_front();
            }
        }
        Ok(acks)
    }
}

/// Whether this answer to a publish says that the message is stored.
pub fn is_stored(answer: &[u8]) -> bool {
    answer.starts_with(br#"{"stream""#)
}

/// Publishes `messages` on `subject(n)` over one connection, with up to `window` in flight.
pub fn pump(
    access: &Access,
    window: u64,
    size: usize,
    messages: u64,
    subject: impl Fn(u64, &mut Vec<u8>),
) -> Result<Histogram<u64>> {
    let mut publisher = Publishers::connect([access], window, size)?;
    publisher.run(messages, subject)?;
    Ok(publisher.latency)
}
