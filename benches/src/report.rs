//! Progress on the terminal, results as Markdown and JSON.

use crate::measure::Sample;
use crate::server::Mode;
use anyhow::Result;
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::{IsTerminal, Write as _};

/// Prints a line to stdout.
pub fn line(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}

/// Says what runs now, if stderr is a terminal.
pub fn progress(what: &str) {
    if std::io::stderr().is_terminal() {
        let _ = write!(std::io::stderr(), "\r\x1b[K{what}");
    }
}

/// Medians per scenario and server.
#[derive(Debug, Serialize)]
pub struct Summary {
    machine: String,
    date: String,
    /// Those that are done.
    pub scenarios: Vec<Row>,
}

impl Summary {
    /// One without rows.
    pub fn new() -> Summary {
        Summary { machine: machine(), date: date(), scenarios: Vec::new() }
    }

    /// What stands above the rows.
    pub fn head(&self) -> String {
        format!(
            "Machine: {}. Date: {}.\n\n\
             | scenario | gust | nats-server | × | limit | limit × | CPU µs gust / nats | × | \
             vs always × | p50 / p99 / p99.9 µs gust | nats-server | RSS MiB gust / nats | \
             load CPU µs gust / nats | rounds |\n{}|",
            self.machine,
            self.date,
            "|---".repeat(14)
        )
    }

    /// What stands below them.
    pub fn notes(&self) -> String {
        self.scenarios.iter().flat_map(|row| &row.notes).map(|note| format!("\n- {note}")).collect()
    }

    /// The whole table.
    pub fn markdown(&self) -> String {
        let rows: Vec<_> = self.scenarios.iter().map(Row::markdown).collect();
        format!("{}\n{}\n{}\n", self.head(), rows.join("\n"), self.notes())
    }
}

/// The results of one scenario.
#[derive(Debug, Default, Serialize)]
pub struct Row {
    name: &'static str,
    rounds: usize,
    /// Rounds of any contestant that gave no result.
    pub failed: usize,
    servers: BTreeMap<String, Sample>,
    notes: Vec<String>,
}

impl Row {
    /// Takes the medians.
    pub fn new(
        name: &'static str,
        rounds: usize,
        results: impl Iterator<Item = (Mode, Vec<Result<Sample>>)>,
    ) -> Row {
        let mut row = Row { name, rounds, ..Row::default() };
        for (mode, results) in results {
            let mut note = |text: &str| row.notes.push(format!("`{name}`, {mode}: {text}"));
            for e in results.iter().filter_map(|result| result.as_ref().err()) {
                note(&format!("a round failed: {e:#}"));
                row.failed += 1;
            }
            let Some(sample) = median(results.into_iter().flatten().collect()) else { continue };
            if !sample.note.is_empty() {
                note(&sample.note);
            }
            row.servers.insert(mode.to_string(), sample);
        }
        row
    }

    /// Its line of the table, and one more for the earlier build.
    pub fn markdown(&self) -> String {
        let now = self.line(self.name, self.get(Mode::Gust));
        match self.get(Mode::Before) {
            None => now,
            before => format!("{now}\n{}", self.line("↳ before", before)),
        }
    }

    fn get(&self, mode: Mode) -> Option<&Sample> {
        self.servers.get(&mode.to_string())
    }

    fn line(&self, title: &str, gust: Option<&Sample>) -> String {
        let (nats, limit) = (self.get(Mode::Reference), self.get(Mode::Limit { threads: 1 }));
        let both =
            |f: fn(&Sample) -> String| format!("{} / {}", cell(gust.map(f)), cell(nats.map(f)));
        let cells = [
            title.to_owned(),
            cell(gust.map(result)),
            cell(nats.map(result)),
            format!("**{}**", ratio(gust, nats, |s| s.rate)),
            cell(limit.map(result)),
            ratio(limit, nats, |s| s.rate),
            both(|s| format!("{:.2}", s.cpu_us)),
            ratio(gust, nats, |s| s.cpu_us),
            ratio(gust, self.get(Mode::ReferenceAlways), |s| s.rate),
            cell(gust.and_then(latency)),
            cell(nats.and_then(latency)),
            both(|s| format!("{:.0}", s.rss as f64 / 1048576.0)),
            both(|s| cell(s.load_us.map(|us| format!("{us:.2}")))),
            match self.failed {
                0 => self.rounds.to_string(),
                failed => format!("{}, {failed} failed", self.rounds),
            },
        ];
        format!("| {} |", cells.join(" | "))
    }
}

/// The round with the median rate, with the median CPU times of all rounds.
fn median(mut samples: Vec<Sample>) -> Option<Sample> {
    let middle = |mut values: Vec<f64>| {
        values.sort_by(f64::total_cmp);
        values.get(values.len() / 2).copied()
    };
    let cpu_us = middle(samples.iter().map(|s| s.cpu_us).collect())?;
    let load_us = middle(samples.iter().filter_map(|s| s.load_us).collect());
    samples.sort_by(|a, b| a.rate.total_cmp(&b.rate));
    Some(Sample { cpu_us, load_us, ..samples.swap_remove(samples.len() / 2) })
}

fn cell(text: Option<String>) -> String {
    text.unwrap_or_else(|| "–".into())
}

fn ratio(a: Option<&Sample>, b: Option<&Sample>, f: fn(&Sample) -> f64) -> String {
    cell(a.zip(b).filter(|(_, b)| f(b) > 0.0).map(|(a, b)| format!("{:.2}", f(a) / f(b))))
}

/// The percentiles of a sample that has them.
pub fn latency(s: &Sample) -> Option<String> {
    Some(format!("{:.0} / {:.0} / {:.0}", s.p50_us?, s.p99_us?, s.p999_us?))
}

fn result(sample: &Sample) -> String {
    match sample {
        Sample { per_peer: Some(bytes), .. } => format!("{:.1} KiB", bytes / 1024.0),
        Sample { seconds: Some(seconds), .. } => format!("{seconds:.2} s"),
        _ => rate(sample.rate),
    }
}

fn rate(r: f64) -> String {
    match r {
        r if r >= 1e6 => format!("{:.2}M/s", r / 1e6),
        r if r >= 1e3 => format!("{:.1}k/s", r / 1e3),
        r => format!("{r:.1}/s"),
    }
}

/// The machine in one line: cores, processor, memory, kernel.
fn machine() -> String {
    let read = |p: &str| std::fs::read_to_string(p).unwrap_or_default();
    let cpuinfo = read("/proc/cpuinfo");
    let model = cpuinfo
        .lines()
        .find_map(|l| l.strip_prefix("model name")?.split_once(':'))
        .map_or("unknown processor", |(_, m)| m.trim());
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mem = read("/proc/meminfo")
        .lines()
        .find_map(|l| l.strip_prefix("MemTotal:")?.trim().split(' ').next()?.parse::<u64>().ok())
        .unwrap_or(0);
    let kernel = read("/proc/sys/kernel/osrelease");
    format!("{cores} cores, {model}, {} GiB, Linux {}", mem >> 20, kernel.trim())
}

fn date() -> String {
    let out = std::process::Command::new("date").arg("+%Y-%m-%d").output();
    out.map(|o| String::from_utf8_lossy(&o.stdout).trim().to_owned()).unwrap_or_default()
}
