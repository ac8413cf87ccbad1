//! Scenarios with JetStream.

use crate::client::{Access, Client, Received, put, put_number};
use crate::measure::{Meter, SETTLED, Sample, histogram};
use crate::publishers::{Publishers, is_stored, pump};
use crate::server::{Mode, Server, Setup};
use anyhow::{Result, ensure};
use hdrhistogram::Histogram;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

/// The payload of the messages that are read.
const PAYLOAD: [u8; 128] = [b'x'; 128];

/// Where and how the streams of a scenario are kept.
#[derive(Debug, Clone, Copy)]
pub struct Store {
    storage: &'static str,
    /// Replicas of each stream, and servers.
    pub replicas: usize,
    /// More members of the JetStream block.
    options: &'static str,
}

/// Files on one server.
pub const FILE: Store = Store { storage: "file", replicas: 1, options: "" };
/// The memory of one server.
pub const MEMORY: Store = Store { storage: "memory", ..FILE };
/// Encrypted files on one server.
pub const AES: Store = Store { options: "key: bench-key, cipher: aes", ..FILE };
/// Files on three servers.
pub const R3: Store = Store { replicas: 3, ..FILE };

impl Store {
    /// Starts its servers and waits until they can make streams.
    pub fn start(self, program: &Path, mode: Mode) -> Result<Server> {
        let setup = Setup { store: self.options, others: self.replicas - 1, ..Setup::jetstream() };
        let server = Server::start(program, mode, &setup)?;
        let config = self.config("READY", "ready", "");
        until(|| {
            let mut c = Client::connect(&server.access)?;
            // A cluster without a leader may not answer at all.
            c.socket.tcp().set_read_timeout(Some(Duration::from_millis(250)))?;
            c.api("$JS.API.STREAM.CREATE.READY", &config)
        })?;
        Ok(server)
    }

    /// The configuration of a stream; `more` are further members, each behind a comma.
    fn config(self, name: &str, subject: &str, more: &str) -> String {
        let Store { storage, replicas, .. } = self;
        format!(
            r#"{{"name":"{name}","subjects":["{subject}"],"storage":"{storage}","num_replicas":{replicas}{more}}}"#
        )
    }

    /// Creates a stream.
    pub fn stream(self, c: &mut Client, name: &str, subject: &str, more: &str) -> Result<()> {
        c.api(&format!("$JS.API.STREAM.CREATE.{name}"), &self.config(name, subject, more))?;
        Ok(())
    }
}

/// Creates the durable pull consumer `C`.
pub fn durable(c: &mut Client, stream: &str) -> Result<()> {
    let config = r#"{"durable_name":"C","ack_policy":"explicit","max_ack_pending":10000}"#;
    let request = format!(r#"{{"stream_name":"{stream}","config":{config}}}"#);
    c.api(&format!("$JS.API.CONSUMER.DURABLE.CREATE.{stream}.C"), &request)?;
    Ok(())
}

/// The number of the server that leads a stream; 0 without a cluster.
pub fn leader(c: &mut Client, stream: &str) -> Result<u64> {
    let info = c.api(&format!("$JS.API.STREAM.INFO.{stream}"), "")?;
    let name = info["cluster"]["leader"].as_str().unwrap_or_default();
    Ok(name.trim_start_matches('n').parse().unwrap_or(0))
}

/// Tries again for up to two minutes.
pub fn until<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed().as_secs() < 120 => thread::sleep(Duration::from_millis(5)),
            result => return result,
        }
    }
}

/// Creates a stream and stores a message in it. A cluster that has just formed may drop
/// a request, so an attempt is given up early, along with its connection and any late answer.
fn prepare(server: &Server, store: Store, name: &str, subject: &str, more: &str) -> Result<()> {
    until(|| {
        let mut c = Client::connect(&server.access)?;
        if store.replicas > 1 {
            c.socket.tcp().set_read_timeout(Some(Duration::from_secs(2)))?;
        }
        store.stream(&mut c, name, subject, more)?;
        let answer = c.request(&subject.replace('>', "first"), str::from_utf8(&PAYLOAD)?)?;
        ensure!(is_stored(&answer), "no stream takes {subject}");
        Ok(())
    })
}

/// Publishes until a message is acknowledged.
pub fn store_one(c: &mut Client, subject: &str) -> Result<()> {
    until(|| {
        ensure!(is_stored(&c.request(subject, "x")?), "no stream takes {subject}");
        Ok(())
    })
}

/// Creates stream `S` on `s.>` with one message; returns where its leader takes clients. Elsewhere the result
/// would depend on who happened to win the election.
pub fn one_stream(server: &Server, store: Store, more: &str) -> Result<Access> {
    let mut c = Client::connect(&server.access)?;
    prepare(server, store, "S", "s.>", more)?;
    server.settle()?;
    Ok(server.access_of(leader(&mut c, "S")?).clone())
}

/// `connections` publishers share `window` messages in flight over `streams`.
pub fn publish(
    program: &Path,
    mode: Mode,
    store: Store,
    connections: u64,
    window: u64,
    size: usize,
    streams: u64,
    messages: u64,
) -> Result<Sample> {
    let server = store.start(program, mode)?;
    let mut c = Client::connect(&server.access)?;
    // Streams in use are measured; what the first message costs shows `js-first-message`.
    parallel(streams.min(16), |id| {
        for i in (id..streams).step_by(16) {
            prepare(&server, store, &format!("S{i}"), &format!("s.{i}"), "")?;
        }
        Ok(histogram())
    })?;
    server.settle()?;
    // The first connection is at the leader, the others take turns with the servers.
    let first = leader(&mut c, "S0")?;
    let places = (0..connections).map(|n| server.access_of(first + n));
    let mut publishers = Publishers::connect(places, (window / connections).max(1), size)?;
    // An ack is lost if the leader does not know of its inbox yet.
    server.settle()?;
    let mut count = || {
        let info = c.api("$JS.API.STREAM.INFO.S0", "")?;
        anyhow::Ok(info["state"]["messages"].as_u64().unwrap_or(0))
    };
    let (before, each) = (count()?, messages.div_ceil(connections));
    let acked = each * connections;
    let meter = Meter::start(&server)?;
    let latency = publishers.run(each, |n, out| {
        put(out, [b"s."]);
        put_number(out, n % streams);
    })?;
    let mut sample = meter.done(&server, acked, Some(latency))?;
    let stored = count()? - before;
    ensure!(streams > 1 || stored == acked, "{stored} messages are stored, {acked} acknowledged");
    sample.note = match (mode, crate::report::latency(&sample)) {
        (Mode::Gust, _) if window == 1 => crate::disk::sync_time()?,
        (Mode::Gust, _) if size >= 16 << 10 => crate::disk::bandwidth()?,
        (Mode::Limit { .. }, Some(times)) if window == 1 => format!("an ack takes {times} µs"),
        _ => String::new(),
    };
    Ok(sample)
}

/// Creates `streams` file streams that nothing is written to, with 64 requests in flight;
/// memory is that of one of them.
pub fn create(program: &Path, mode: Mode, streams: u64) -> Result<Sample> {
    let server = FILE.start(program, mode)?;
    let each = streams / 4;
    thread::sleep(SETTLED);
    let meter = Meter::start(&server)?;
    let before = server.cost()?.rss;
    parallel(4, |id| create_some(&server.access, id, each))?;
    let sample = meter.done(&server, each * 4, None)?;
    thread::sleep(SETTLED);
    let per_peer = server.cost()?.rss.saturating_sub(before) as f64 / (each * 4) as f64;
    let note = format!("{:.0} created per second", sample.rate);
    Ok(Sample { per_peer: Some(per_peer), note, ..sample })
}

/// Creates `streams` file streams and stores one message in each, 16 at a time.
pub fn first_message(program: &Path, mode: Mode, streams: u64) -> Result<Sample> {
    let server = FILE.start(program, mode)?;
    let each = streams.div_ceil(16);
    let meter = Meter::start(&server)?;
    parallel(16, |id| {
        let mut c = Client::connect(&server.access)?;
        for name in (0..each).map(|n| format!("S{id}-{n}")) {
            FILE.stream(&mut c, &name, &name, "")?;
            store_one(&mut c, &name)?;
        }
        Ok(histogram())
    })?;
    meter.done(&server, each * 16, None)
}

fn create_some(access: &Access, id: u64, streams: u64) -> Result<Histogram<u64>> {
    let mut c = Client::connect(access)?;
    c.send(format!("SUB _INBOX.c{id} 1\r\n").as_bytes())?;
    let (mut asked, mut made) = (0, 0);
    while made < streams {
        while asked < streams && asked - made < 16 {
            let name = format!("S{id}-{asked}");
            let config = format!("{{\"name\":\"{name}\",\"subjects\":[\"s.{id}.{asked}\"]}}");
            let (subject, len) = (format!("$JS.API.STREAM.CREATE.{name}"), config.len());
            c.send(format!("PUB {subject} _INBOX.c{id} {len}\r\n{config}\r\n").as_bytes())?;
            asked += 1;
        }
        let mut error = None;
        made += c.messages(|m| {
            if memchr::memmem::find(m.body, b"\"error\"").is_some() {
                error.get_or_insert_with(|| String::from_utf8_lossy(m.body).into_owned());
            }
        })? as u64;
        if let Some(e) = error {
            anyhow::bail!("creating a stream failed: {e}");
        }
    }
    Ok(histogram())
}

/// Runs `f` on `n` threads and adds up their latencies.
pub fn parallel(
    n: u64,
    f: impl Fn(u64) -> Result<Histogram<u64>> + Sync,
) -> Result<Histogram<u64>> {
    let mut all = histogram();
    let results: Vec<Result<Histogram<u64>>> = thread::scope(|s| {
        let threads: Vec<_> = (0..n)
            .map(|id| {
                s.spawn({
                    let f = &f;
                    move || f(id)
                })
            })
            .collect();
        threads.into_iter().map(|t| t.join().expect("a worker does not panic")).collect()
    });
    for r in results {
        all.add(r?)?;
    }
    Ok(all)
}

/// Fills stream `S` on `s.>` with `messages` of 128 B over `subjects` subjects.
fn fill(access: &Access, messages: u64, subjects: u64) -> Result<()> {
    pump(access, 4000, PAYLOAD.len(), messages, |n, out| put_key(n % subjects, out))?;
    Ok(())
}

/// Appends the subject of key `n`.
fn put_key(n: u64, out: &mut Vec<u8>) {
    let mut digits = itoa::Buffer::new();
    let digits = digits.format(n).as_bytes();
    let zeros = &[b'0'; 12][digits.len()..];
    put(out, [b"s.region-", &[b'0' + (n % 7) as u8], b".device.", zeros, digits]);
}

/// Waits for messages and calls `f` for each; fails on one that is not what was stored.
fn take(c: &mut Client, mut f: impl FnMut(Received<'_>)) -> Result<u64> {
    let mut wrong = None;
    let n = c.messages(|m| {
        if m.body.ends_with(&PAYLOAD) {
            f(m);
        } else {
            wrong = Some(String::from_utf8_lossy(m.body).into_owned());
        }
    })?;
    wrong.map_or(Ok(n as u64), |body| Err(anyhow::anyhow!("not a stored message: {body}")))
}

/// A pull consumer drained in batches of 100, each message acknowledged.
pub fn fetch_ack(program: &Path, mode: Mode, store: Store, messages: u64) -> Result<Sample> {
    let server = store.start(program, mode)?;
    let access = one_stream(&server, store, "")?;
    fill(&access, messages, 100)?;
    let mut c = Client::connect(&access)?;
    durable(&mut c, "S")?;
    server.settle()?;
    let meter = Meter::start(&server)?;
    fetch(&mut c, messages)?;
    meter.done(&server, messages, None)
}

/// Takes `messages` from consumer `C` of stream `S` and acknowledges each.
pub fn fetch(c: &mut Client, messages: u64) -> Result<()> {
    c.send(b"SUB _INBOX.f 5\r\n")?;
    let mut got = 0;
    let mut out = Vec::new();
    while got < messages {
        c.send(b"PUB $JS.API.CONSUMER.MSG.NEXT.S.C _INBOX.f 3\r\n100\r\n")?;
        let mut batch = 0;
        while batch < 100 && got < messages {
            out.clear();
            let n = take(c, |m| put(&mut out, [b"PUB ", m.reply(), b" 0\r\n\r\n"]))?;
            c.send(&out)?;
            batch += n;
            got += n;
        }
    }
    c.flush()
}

/// A push consumer without acks reads the stream from the start.
pub fn replay(program: &Path, mode: Mode, store: Store, messages: u64) -> Result<Sample> {
    let server = store.start(program, mode)?;
    let access = one_stream(&server, store, "")?;
    fill(&access, messages, 100)?;
    let mut c = Client::connect(&access)?;
    c.send(b"SUB deliver.bench 5\r\n")?;
    c.flush()?;
    let meter = Meter::start(&server)?;
    c.send(&{
        let body = "{\"stream_name\":\"S\",\"config\":{\"ack_policy\":\"none\",\
                    \"deliver_policy\":\"all\",\"deliver_subject\":\"deliver.bench\"}}";
        format!("PUB $JS.API.CONSUMER.CREATE.S _INBOX.none {}\r\n{body}\r\n", body.len())
            .into_bytes()
    })?;
    let mut got = 0;
    while got < messages {
        got += take(&mut c, |_| {})?;
    }
    meter.done(&server, messages, None)
}

/// Direct gets by subject, 100 in flight.
pub fn direct_get(program: &Path, mode: Mode, store: Store, gets: u64) -> Result<Sample> {
    const KEYS: u64 = 100_000;
    let server = store.start(program, mode)?;
    let access = one_stream(&server, store, ",\"allow_direct\":true,\"max_msgs_per_subject\":1")?;
    fill(&access, KEYS, KEYS)?;
    let mut c = Client::connect(&access)?;
    c.send(b"SUB _INBOX.g 5\r\n")?;
    c.flush()?;
    let meter = Meter::start(&server)?;
    let (mut sent, mut got) = (0, 0);
    let mut out = Vec::new();
    while got < gets {
        out.clear();
        while sent < gets && sent - got < 100 {
            put(&mut out, [b"PUB $JS.API.DIRECT.GET.S."]);
            put_key(sent * 7919 % KEYS, &mut out);
            put(&mut out, [b" _INBOX.g 0\r\n\r\n"]);
            sent += 1;
        }
        c.send(&out)?;
        got += take(&mut c, |_| {})?;
    }
    meter.done(&server, gets, None)
}

/// Puts into a bucket-like stream that keeps one message per subject.
pub fn kv_put(
    program: &Path,
    mode: Mode,
    store: Store,
    subjects: u64,
    messages: u64,
) -> Result<Sample> {
    let server = store.start(program, mode)?;
    let access = one_stream(
        &server,
        store,
        ",\"allow_direct\":true,\"max_msgs_per_subject\":1,\"allow_rollup_hdrs\":true,\
         \"deny_delete\":true",
    )?;
    let meter = Meter::start(&server)?;
    let latency = pump(&access, 1000, 128, messages, |n, out| put_key(n * 7919 % subjects, out))?;
    meter.done(&server, messages, Some(&latency))
}

/// One small message on each of many subjects: the memory is the result.
pub fn subjects(program: &Path, mode: Mode, subjects: u64) -> Result<Sample> {
    let server = FILE.start(program, mode)?;
    let access = one_stream(&server, FILE, "")?;
    let meter = Meter::start(&server)?;
    let latency = pump(&access, 1000, 16, subjects, put_key)?;
    meter.done(&server, subjects, Some(&latency))
}

/// Fill, kill -9, restart: the seconds are the result.
pub fn crash(program: &Path, mode: Mode, messages: u64, subjects: u64) -> Result<Sample> {
    let mut server = FILE.start(program, mode)?;
    let access = one_stream(&server, FILE, "")?;
    fill(&access, messages, subjects)?;
    let took = server.crash_and_restart()?;
    let mut c = Client::connect(&server.access)?;
    // Serving means the stream answers, not only that the port is open.
    let start = Instant::now();
    let info = until(|| c.api("$JS.API.STREAM.INFO.S", ""))?;
    let seconds = (took + start.elapsed()).as_secs_f64();
    let stored = info["state"]["messages"].as_u64().unwrap_or(0);
    let messages = messages + 1;
    ensure!(stored == messages, "{stored} of {messages} acknowledged messages are there");
    let cost = server.cost()?;
    Ok(Sample {
        rate: 1.0 / seconds,
        cpu_us: cost.cpu_us,
        rss: cost.rss,
        seconds: Some(seconds),
        ..Sample::default()
    })
}
