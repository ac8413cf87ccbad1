//! Scenarios that only streams with replicas have.

use crate::client::{Access, Client};
use crate::jetstream::{R3, durable, leader, one_stream, parallel, store_one, until};
use crate::measure::{Meter, Sample, histogram};
use crate::publishers::pump;
use crate::server::Mode;
use anyhow::{Result, ensure};
use hdrhistogram::Histogram;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Connections that create streams at once.
const CREATORS: u64 = 16;
/// Time for a server to notice that nothing happens.
const CALM: Duration = Duration::from_secs(15);
/// Seconds over which idle servers are measured.
const IDLE: u64 = 5;

/// Creates streams with a durable each, then leaves them alone. The rate is that of the
/// creation, CPU that of an idle second.
pub fn idle(program: &Path, mode: Mode, streams: u64) -> Result<Sample> {
    let server = R3.start(program, mode)?;
    let each = streams.div_ceil(CREATORS);
    let meter = Meter::start(&server)?;
    parallel(CREATORS, |id| {
        let mut c = Client::connect(server.access_of(id))?;
        for n in 0..each {
            let name = format!("S{id}-{n}");
            R3.stream(&mut c, &name, &format!("s.{id}.{n}"), "")?;
            durable(&mut c, &name)?;
        }
        Ok(histogram())
    })?;
    let rate = meter.done(&server, each * CREATORS, None)?.rate;
    sleep(CALM);
    let meter = Meter::start(&server)?;
    sleep(Duration::from_secs(IDLE));
    Ok(Sample { rate, ..meter.done(&server, IDLE, None)? })
}

/// Time from `kill -9` of a stream's leader to the next ack, for a client of another server
/// that tries again after 25 ms.
pub fn failover(program: &Path, mode: Mode) -> Result<Sample> {
    let mut server = R3.start(program, mode)?;
    let access = one_stream(&server, R3, "")?;
    acks(&access, 100)?;
    let leader = leader(&mut Client::connect(&access)?, "S")?;
    let mut c = Client::connect(server.access_of(leader + 1))?;
    c.socket.tcp().set_read_timeout(Some(Duration::from_millis(20)))?;
    let start = Instant::now();
    server.member(leader).kill()?;
    store_one(&mut c, "s.a")?;
    let seconds = start.elapsed().as_secs_f64();
    Ok(Sample { rate: 1.0 / seconds, seconds: Some(seconds), ..Sample::default() })
}

/// A follower misses `bytes` and returns while publishes go on: the time until it has caught
/// up, and the latency of acks meanwhile.
pub fn rejoin(program: &Path, mode: Mode, bytes: u64) -> Result<Sample> {
    const SIZE: usize = 16 << 10;
    let mut server = R3.start(program, mode)?;
    let access = one_stream(&server, R3, "")?;
    let mut c = Client::connect(&access)?;
    let follower = (leader(&mut c, "S")? + 1) % 3;
    let undisturbed = acks(&access, 20_000)?.value_at_quantile(0.99) / 1000;
    server.member(follower).kill()?;
    pump(&access, 100, SIZE, bytes / SIZE as u64, |_, out| out.extend(b"s.large"))?;
    // What the kernel still has to write of that is not the follower's doing.
    rustix::fs::sync();
    server.member(follower).launch()?;
    let (meter, start, mut latency) = (Meter::start(&server)?, Instant::now(), histogram());
    until(|| {
        latency.add(acks(&access, 2000)?)?;
        let info = c.api("$JS.API.STREAM.INFO.S", "")?;
        let replicas = info["cluster"]["replicas"].as_array().into_iter().flatten();
        ensure!(replicas.filter(|r| r["current"] == true).count() == 2, "behind: {info}");
        Ok(())
    })?;
    let seconds = Some(start.elapsed().as_secs_f64());
    let sample = meter.done(&server, 1, Some(&latency))?;
    (0..3).try_for_each(|n| server.member(n).kill())?;
    let mut note = format!("p99 was {undisturbed} µs undisturbed");
    if mode == Mode::Gust {
        note = format!("{note}; {}", crate::disk::sync_beside_bulk()?);
    }
    Ok(Sample { seconds, note, ..sample })
}

/// Latencies of small publishes, 16 in flight.
fn acks(access: &Access, messages: u64) -> Result<Histogram<u64>> {
    pump(access, 16, 128, messages, |_, out| out.extend(b"s.a"))
}
