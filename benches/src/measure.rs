//! One measurement: how much, how fast, at what cost.

use crate::server::{Cost, Server};
use anyhow::{Context, Result, ensure};
use hdrhistogram::Histogram;
use serde::Serialize;
use std::time::{Duration, Instant};

/// After this long without work the memory of a server is its idle memory.
pub const SETTLED: Duration = Duration::from_secs(5);

/// What one run of a scenario on one server gave.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Sample {
    /// Messages (or what the scenario counts) per second.
    pub rate: f64,
    /// Server CPU microseconds per message.
    pub cpu_us: f64,
    /// CPU microseconds per message of the load generator, which shares the cores.
    pub load_us: Option<f64>,
    /// Seconds that were measured.
    pub elapsed: f64,
    /// Resident memory at the end, bytes.
    pub rss: u64,
    /// Latency percentiles in microseconds, where the scenario has them.
    pub p50_us: Option<f64>,
    /// 99th percentile.
    pub p99_us: Option<f64>,
    /// 99.9th percentile.
    pub p999_us: Option<f64>,
    /// Memory per peer in bytes, for scenarios that measure that; the rate is its
    /// inverse.
    pub per_peer: Option<f64>,
    /// Seconds, for scenarios that measure a duration instead of a rate.
    pub seconds: Option<f64>,
    /// What else was measured, in words.
    pub note: String,
}

/// Measures from its making to [`Meter::done`].
pub struct Meter {
    start: Instant,
    cost: Cost,
    load_us: f64,
}

impl Meter {
    /// Starts the clock.
    pub fn start(server: &Server) -> Result<Meter> {
        Ok(Meter { cost: server.cost()?, load_us: load_us()?, start: Instant::now() })
    }

    /// Stops it after `messages`.
    pub fn done(
        self,
        server: &Server,
        messages: u64,
        latency: Option<&Histogram<u64>>,
    ) -> Result<Sample> {
        let seconds = self.start.elapsed().as_secs_f64();
        let cost = server.cost()?;
        let n = messages.max(1) as f64;
        let at = |q: f64| latency.map(|h| h.value_at_quantile(q) as f64 / 1000.0);
        Ok(Sample {
            rate: n / seconds,
            cpu_us: (cost.cpu_us - self.cost.cpu_us) / n,
            load_us: Some((load_us()? - self.load_us) / n),
            elapsed: seconds,
            rss: cost.rss,
            p50_us: at(0.5),
            p99_us: at(0.99),
            p999_us: at(0.999),
            ..Sample::default()
        })
    }
}

/// A latency histogram in nanoseconds, up to a minute.
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 60_000_000_000, 3).expect("the bounds are valid")
}

/// CPU microseconds of a process, with its threads that have ended. `/proc` has only ticks.
#[expect(unsafe_code, reason = "rustix cannot read the clock of another process")]
pub fn cpu_us(pid: u32) -> Result<f64> {
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: each call only writes to the local variable it is given.
    let read = unsafe {
        libc::clock_getcpuclockid(pid as i32, &mut clock) == 0
            && libc::clock_gettime(clock, &mut time) == 0
    };
    ensure!(read, "process {pid} has ended");
    Ok(time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3)
}

/// A field of `/proc/<pid>/stat`, numbered as in proc(5).
pub fn stat(pid: u32, field: usize) -> Result<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let rest = stat.rsplit_once(')').context("no command name in stat")?.1;
    Ok(rest.split_ascii_whitespace().nth(field - 3).context("stat is too short")?.parse()?)
}

/// CPU microseconds of this process and its children that have ended, such as `nats bench`.
fn load_us() -> Result<f64> {
    let pid = std::process::id();
    let ticks = stat(pid, 16)? + stat(pid, 17)?;
    Ok(cpu_us(pid)? + ticks as f64 * 1e6 / rustix::param::clock_ticks_per_second() as f64)
}
