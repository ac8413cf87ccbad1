//! What the server's numbers were, in rings of a fixed size.
//!
//! They go on after a restart, if there is a place for files.
//!
//! One ring has a row for every ten seconds of two days, one for every five minutes of
//! thirty. Together they need less than 3 MiB, and grow to that only with time.

use crate::control::Sample;
use crate::shelf::Shelf;
use crate::time::{SECOND, now};
use crate::tracker::Snapshot;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};

/// Time between two samples, seconds.
pub const STEP: i64 = 10;
const COARSE: i64 = 300;
const FINE_ROWS: usize = 48 * 360;
/// The last minutes in steps of a pulse, while somebody watches.
const RECENT: i64 = 2;
const RECENT_ROWS: usize = 150;
const COARSE_ROWS: usize = 30 * 288;
/// Most points of an answer: more than a screen shows.
const MAX_POINTS: usize = 720;

/// What is kept: id, title and unit.
pub const METRICS: [(&str, &str, &str); 27] = [
    ("cpu_pct", "CPU", "pct"),
    ("memory", "Memory", "bytes"),
    ("connections", "Connections", "count"),
    ("subscriptions", "Subscriptions", "count"),
    ("in_msgs_per_s", "Messages in", "per_s"),
    ("out_msgs_per_s", "Messages out", "per_s"),
    ("in_bytes_per_s", "Bytes in", "bytes_per_s"),
    ("out_bytes_per_s", "Bytes out", "bytes_per_s"),
    ("slow_consumers", "Slow consumers", "count"),
    ("streams", "Streams", "count"),
    ("consumers", "Consumers", "count"),
    ("storage", "Stored", "bytes"),
    ("api_per_s", "JetStream requests", "per_s"),
    ("api_errors_per_s", "JetStream requests refused", "per_s"),
    ("total_connections", "Connections since the start", "count"),
    ("max_connections", "Connections allowed", "count"),
    ("connections_pct", "Connection usage", "pct"),
    ("messages", "Stored messages", "count"),
    ("storage_pct", "JetStream usage", "pct"),
    ("publish_ms", "Publish latency", "ms"),
    ("ack_ms", "Ack latency", "ms"),
    ("sync_ms", "Sync time", "ms"),
    ("redeliveries_per_s", "Redeliveries", "per_s"),
    ("leaderless", "Streams without a leader", "count"),
    ("disk_free", "Disk free", "bytes"),
    ("boots", "Starts", "count"),
    ("leader_changes", "Leader changes seen", "count"),
];
/// Of these, the one that is a count of events and adds up.
const SUMMED: usize = 8;

/// Values of [`METRICS`].
pub type Row = [f32; METRICS.len()];

/// The value of a metric for the cluster, from those of its servers; `NaN` without any.
pub fn of_cluster(id: &str, values: impl Iterator<Item = f64>) -> f64 {
    let known: Vec<f64> = values.filter(|v| !v.is_nan()).collect();
    let all = known.iter().copied();
    match id {
        "cpu_pct" => all.sum::<f64>() / known.len() as f64,
        "disk_free" => all.fold(f64::NAN, f64::min),
        _ if id == "leaderless" || id.ends_with("_pct") || id.ends_with("_ms") => {
            all.fold(f64::NAN, f64::max)
        }
        _ => all.reduce(|a, b| a + b).unwrap_or(f64::NAN),
    }
}

/// Values of the server `node` between two samples. A stream counts where it is led.
pub fn row(before: &Sample, now: &Sample, snapshot: &Snapshot, node: &str) -> Row {
    let led_by = |node| {
        snapshot.streams.iter().map(|row| &row.facts).filter(move |s| s.leader.as_deref() == node)
    };
    let mean_ms = |i: usize| {
        let ((n, ns), (n_before, ns_before)) = (now.timings[i], before.timings[i]);
        ns.saturating_sub(ns_before) as f32 / n.saturating_sub(n_before) as f32 / 1e6
    };
    let seconds = ((now.at - before.at) as f64 / SECOND as f64).max(0.001);
    let rate = |a: u64, b: u64| (b.saturating_sub(a) as f64 / seconds) as f32;
    [
        ((now.cpu_seconds - before.cpu_seconds).max(0.0) / seconds * 100.0) as f32,
        now.memory as f32,
        now.connections as f32,
        now.subscriptions as f32,
        rate(before.in_msgs, now.in_msgs),
        rate(before.out_msgs, now.out_msgs),
        rate(before.in_bytes, now.in_bytes),
        rate(before.out_bytes, now.out_bytes),
        now.slow_consumers.saturating_sub(before.slow_consumers) as f32,
        led_by(Some(node)).count() as f32,
        led_by(Some(node)).map(|s| s.consumers.len()).sum::<usize>() as f32,
        now.storage as f32,
        rate(before.api_total, now.api_total),
        rate(before.api_errors, now.api_errors),
        now.total_connections as f32,
        now.max_connections as f32,
        now.connections as f32 * 100.0 / now.max_connections.max(1) as f32,
        led_by(Some(node)).map(|s| s.messages).sum::<u64>() as f32,
        now.storage_pct,
        mean_ms(0),
        mean_ms(1),
        mean_ms(2),
        rate(before.redeliveries, now.redeliveries),
        led_by(None).count() as f32,
        now.disk_free as f32,
        now.boots as f32,
        now.elections as f32,
    ]
}

/// Rows in equal steps. What was missed, while the machine slept perhaps, is `NaN`.
#[derive(Debug)]
pub struct Ring<const N: usize> {
    step: i64,
    most: usize,
    /// Number of the last row: its time by `step`.
    last: i64,
    rows: VecDeque<[f32; N]>,
    shelf: Option<Shelf<N>>,
}

impl<const N: usize> Ring<N> {
    /// A ring of at most `most` rows, `step` seconds apart.
    pub fn new(step: i64, most: usize) -> Self {
        Self { step, most, last: 0, rows: VecDeque::new(), shelf: None }
    }

    /// The same, going on with what `file` has. It is only a history: without the file the
    /// ring does its work.
    fn kept(step: i64, most: usize, file: &Path) -> Self {
        let mut ring = Self::new(step, most);
        match Shelf::open(file, most) {
            Ok((shelf, rows)) => {
                // A clock that was ahead has left rows of times to come.
                let now = now() / SECOND / step;
                let known = rows.into_iter().filter(|(slot, _)| *slot <= now);
                known.for_each(|(slot, row)| ring.push(slot * step, row));
                ring.shelf = Some(shelf);
            }
            Err(e) => tracing::error!("no history before now, {}: {e}", file.display()),
        }
        ring
    }

    /// Adds the row of a time, in seconds.
    pub fn push(&mut self, at: i64, row: [f32; N]) {
        let slot = at / self.step;
        if self.rows.is_empty() {
            self.last = slot - 1;
        }
        let missed = (slot - self.last - 1).clamp(0, self.most as i64);
        (0..missed).for_each(|_| self.append([f32::NAN; N]));
        if slot > self.last {
            self.append(row);
            self.last = slot;
            if let Some(Err(e)) = self.shelf.as_ref().map(|shelf| shelf.put(slot, &row)) {
                tracing::error!("the history of the console ends with this process: {e}");
                self.shelf = None;
            }
        }
    }

    fn append(&mut self, row: [f32; N]) {
        let len = self.rows.len();
        if len == self.most {
            self.rows.pop_front();
        } else if len == self.rows.capacity() {
            // A ring comes to use all it has, so it gets no more than its limit.
            self.rows.reserve_exact(len.max(4).min(self.most - len));
        }
        self.rows.push_back(row);
    }

    /// Columns `wanted` of the last `seconds`, thinned to what a screen can show.
    pub fn columns(&self, seconds: i64, wanted: &[usize], summed: Option<usize>) -> Columns {
        let rows = self.rows.len().min((seconds / self.step).max(1) as usize);
        let group = rows.div_ceil(MAX_POINTS).max(1);
        // Groups begin at the same times whenever they are asked for, so that lines stay.
        let first = self.last - rows as i64 + 1;
        let first = first + (group as i64 - first.rem_euclid(group as i64)) % group as i64;
        let skip = self.rows.len() as i64 - (self.last - first + 1);
        let all: Vec<&[f32; N]> = self.rows.iter().skip(skip.max(0) as usize).collect();
        let mut out = Columns {
            step: self.step * group as i64,
            times: Vec::new(),
            values: vec![Vec::new(); wanted.len()],
        };
        for (i, rows) in all.chunks(group).enumerate() {
            out.times.push((first + (i * group) as i64) * self.step);
            for (column, of) in out.values.iter_mut().zip(wanted) {
                column.push(together(rows.iter().map(|r| r[*of]), summed == Some(*of)));
            }
        }
        out
    }

    /// Seconds it reaches back.
    pub fn reach(&self) -> i64 {
        self.rows.len() as i64 * self.step
    }
}

/// The average or the sum of what is known.
fn together(values: impl Iterator<Item = f32>, summed: bool) -> f32 {
    let (mut sum, mut n) = (0.0, 0.0);
    for v in values.filter(|v| !v.is_nan()) {
        sum += v;
        n += 1.0;
    }
    if n == 0.0 || !summed { sum / n } else { sum }
}

/// What a chart is drawn from.
#[derive(Debug, PartialEq)]
pub struct Columns {
    /// Seconds between two points.
    pub step: i64,
    /// Unix seconds.
    pub times: Vec<i64>,
    /// One list for each column that was wanted.
    pub values: Vec<Vec<f32>>,
}

impl Columns {
    /// As the API shows them, with the ids of the columns.
    pub fn json(&self, node: &str, ids: &[&str]) -> Value {
        let series = self.values.iter().zip(ids).map(|(values, id)| {
            let values: Vec<Value> = values.iter().map(|v| short(f64::from(*v))).collect();
            json!({ "id": id, "node": node, "v": values })
        });
        json!({ "step_s": self.step, "t": self.times, "series": series.collect::<Vec<_>>() })
    }
}

/// [`Columns`] as JSON can carry them.
pub type Points = (i64, Vec<i64>, Vec<Vec<Option<f32>>>);

/// The histories of servers on one axis of time, as the API shows them: for each id first the
/// cluster's series, whose `node` is `null`, then those of the servers if there are several.
pub fn merged(all: &[(String, Points)], ids: &[&str]) -> Value {
    let step = all.iter().map(|(_, points)| points.0).max().unwrap_or(STEP).max(1);
    let slots = |points: &Points| points.1.iter().map(|t| t / step).collect::<Vec<_>>();
    let mut axis: Vec<i64> = all.iter().flat_map(|(_, points)| slots(points)).collect();
    axis.sort_unstable();
    axis.dedup();
    // Servers take their samples at different moments: the sum would dip where one is to come.
    let ends = all.iter().filter_map(|(_, points)| Some(points.1.last()? / step));
    let newest = axis.last().copied().unwrap_or_default();
    let end = ends.filter(|end| newest - end <= STEP / RECENT).min().unwrap_or(newest);
    axis.retain(|slot| *slot <= end);
    let mut series = Vec::new();
    for (i, id) in ids.iter().enumerate() {
        let aligned = |(_, points): &(String, Points)| -> Vec<f64> {
            let (slots, column) = (slots(points), points.2.get(i).map_or(&[][..], |c| c));
            let at = |slot: &i64| {
                let within =
                    slots.partition_point(|s| s < slot)..slots.partition_point(|s| s <= slot);
                let values = column.get(within).unwrap_or_default().iter().flatten().copied();
                f64::from(together(values, *id == METRICS[SUMMED].0))
            };
            axis.iter().map(at).collect()
        };
        let columns: Vec<Vec<f64>> = all.iter().map(aligned).collect();
        let whole = (0..axis.len()).map(|at| short(of_cluster(id, columns.iter().map(|c| c[at]))));
        series.push(json!({ "id": id, "node": null, "v": whole.collect::<Value>() }));
        for ((node, _), column) in all.iter().zip(columns).filter(|_| all.len() > 1) {
            series.push(json!({ "id": id, "node": node, "v": column.into_iter().map(short).collect::<Value>() }));
        }
    }
    let times: Vec<i64> = axis.iter().map(|slot| slot * step).collect();
    json!({ "step_s": step, "t": times, "series": series })
}

/// A number with as many digits as somebody reads; `null` if it is unknown.
pub fn short(n: f64) -> Value {
    match n {
        n if !n.is_finite() => Value::Null,
        n if n.abs() >= 100.0 || n.fract() == 0.0 => (n.round() as i64).into(),
        n => ((n * 100.0).round() / 100.0).into(),
    }
}

/// Ranges a chart can have: id and seconds.
pub const RANGES: [(&str, i64); 6] = [
    ("5m", 300),
    ("1h", 3600),
    ("6h", 6 * 3600),
    ("2d", 48 * 3600),
    ("11d", 11 * 86400),
    ("30d", 30 * 86400),
];

/// The history of the server.
#[derive(Debug)]
pub struct History {
    recent: Ring<{ METRICS.len() }>,
    fine: Ring<{ METRICS.len() }>,
    coarse: Ring<{ METRICS.len() }>,
}

impl Default for History {
    fn default() -> Self {
        Self {
            recent: Ring::new(RECENT, RECENT_ROWS),
            fine: Ring::new(STEP, FINE_ROWS),
            coarse: Ring::new(COARSE, COARSE_ROWS),
        }
    }
}

impl History {
    /// Goes on with what `directory` has.
    pub fn open(directory: Option<&PathBuf>) -> Self {
        let Some(directory) = directory else { return Self::default() };
        // Rows of another length cannot be read.
        let file = |name| directory.join(format!("{name}-{}", METRICS.len()));
        Self {
            recent: Ring::new(RECENT, RECENT_ROWS),
            fine: Ring::kept(STEP, FINE_ROWS, &file("history-10s")),
            coarse: Ring::kept(COARSE, COARSE_ROWS, &file("history-5min")),
        }
    }

    /// Adds a row for the time since the last pulse, which was [`STEP`] ago at most.
    pub fn watch(&mut self, at: i64, row: Row) {
        let slot = at / RECENT;
        let missed = if self.recent.rows.is_empty() { 1 } else { STEP / RECENT };
        let from = (self.recent.last + 1).max(slot - missed + 1);
        (from..=slot).for_each(|slot| self.recent.push(slot * RECENT, row));
    }

    /// Adds a row.
    pub fn push(&mut self, at: i64, row: Row) {
        if at / COARSE > self.fine.last * STEP / COARSE && !self.fine.rows.is_empty() {
            // Five minutes are over: what they were together.
            let all: Vec<usize> = (0..METRICS.len()).collect();
            let begun = self.fine.last * STEP / COARSE * COARSE;
            let rows = ((self.fine.last * STEP - begun) / STEP + 1) as usize;
            let skip = self.fine.rows.len().saturating_sub(rows);
            let rows: Vec<&Row> = self.fine.rows.iter().skip(skip).collect();
            let one = |of: usize| together(rows.iter().map(|r| r[of]), of == SUMMED);
            let mut row = Row::default();
            all.into_iter().for_each(|i| row[i] = one(i));
            self.coarse.push(begun, row);
        }
        self.fine.push(at, row);
    }

    /// Columns of the last `seconds`.
    pub fn columns(&self, seconds: i64, wanted: &[usize]) -> Columns {
        let ring = match seconds {
            s if s <= RECENT * RECENT_ROWS as i64 => &self.recent,
            s if s <= STEP * FINE_ROWS as i64 => &self.fine,
            _ => &self.coarse,
        };
        ring.columns(seconds, wanted, Some(SUMMED))
    }

    /// The same by the ids of metrics, for another server; `None`: one is unknown.
    pub fn points(&self, seconds: i64, ids: &[String]) -> Option<Points> {
        let wanted: Option<Vec<usize>> =
            ids.iter().map(|id| METRICS.iter().position(|m| m.0 == id)).collect();
        let Columns { step, times, values } = self.columns(seconds, &wanted?);
        let known =
            |column: Vec<f32>| column.into_iter().map(|v| v.is_finite().then_some(v)).collect();
        Some((step, times, values.into_iter().map(known).collect()))
    }

    /// Whether a range shows more than the one before it.
    pub fn has(&self, range: usize) -> bool {
        let before = range.checked_sub(1).map_or(0, |i| RANGES[i].1);
        self.fine.reach().max(self.coarse.reach()) > before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_month_stays_within_its_rings_and_events_add_up() {
        let mut history = History::default();
        let mut row = Row::default();
        (row[0], row[SUMMED]) = (50.0, 1.0);
        let days = 31;
        for i in 0..days * 8640 {
            history.push(i * STEP, row);
        }
        assert_eq!((history.fine.rows.len(), history.coarse.rows.len()), (FINE_ROWS, COARSE_ROWS));
        assert!(
            (history.fine.rows.capacity() + history.coarse.rows.capacity()) * size_of::<Row>()
                < 3 << 20
        );
        let month = history.columns(30 * 86400, &[0, SUMMED]);
        assert!(month.times.len() <= MAX_POINTS && month.times.len() > MAX_POINTS / 2);
        assert!(month.values[0].iter().all(|v| *v == 50.0));
        let points = (month.step / STEP) as f32;
        assert_eq!(month.values[1][1], points, "each step had one");
        assert!((0..RANGES.len()).all(|i| history.has(i)));
    }

    #[test]
    fn the_last_minutes_have_no_gaps_though_nobody_watched() {
        let mut history = History::default();
        for at in [1000, 1010, 1012, 1100] {
            history.watch(at, [at as f32; METRICS.len()]);
        }
        let last = history.columns(300, &[0]);
        assert_eq!(last.times.len(), 51);
        assert_eq!(last.values[0][..7], [1000.0, 1010.0, 1010.0, 1010.0, 1010.0, 1010.0, 1012.0]);
        assert!(last.values[0][7].is_nan() && last.values[0][46] == 1100.0);
    }

    #[test]
    fn a_history_goes_on_after_a_restart() {
        let file = std::env::temp_dir().join(format!("gust-history-{}", std::process::id()));
        let start = now() / SECOND / 10 - 50;
        let mut ring = Ring::<1>::kept(10, 4, &file);
        for i in 0..6 {
            ring.push((start + i) * 10, [i as f32]);
        }
        let mut ring = Ring::<1>::kept(10, 4, &file);
        ring.push((start + 7) * 10, [7.0]);
        let values = ring.columns(100, &[0], None).values.remove(0);
        assert_eq!((values[0], values[1], values[3]), (4.0, 5.0, 7.0));
        assert!(values[2].is_nan(), "it was down");
        // What is no history is none, and is written over.
        std::fs::write(&file, [7; 100]).unwrap();
        assert_eq!(Ring::<1>::kept(10, 4, &file).rows.len(), 0);
        std::fs::remove_file(&file).unwrap();
    }

    #[test]
    fn histories_with_different_steps_add_up() {
        let old = (20, vec![0, 20, 40], vec![vec![Some(1.0), Some(2.0), Some(9.0)]]);
        let young = (10, vec![20, 30], vec![vec![Some(10.0), Some(20.0)]]);
        let all = merged(&[("a".into(), old), ("b".into(), young)], &["memory"]);
        assert_eq!((&all["t"], &all["series"][0]["v"]), (&json!([0, 20]), &json!([1, 17])));
        assert_eq!(all["series"][2]["v"], json!([null, 15]));
    }

    #[test]
    fn what_was_missed_is_unknown() {
        let mut ring = Ring::<1>::new(10, 100);
        ring.push(1000, [1.0]);
        ring.push(1004, [9.0]);
        ring.push(1030, [3.0]);
        let columns = ring.columns(100, &[0], None);
        assert_eq!(columns.times, [1000, 1010, 1020, 1030]);
        assert_eq!(columns.values[0][0], 1.0, "a step has one row");
        assert!(columns.values[0][1].is_nan() && columns.values[0][2].is_nan());
        assert!(columns.json("n", &["x"]).to_string().contains("[1,null,null,3]"));
        // A clock that was set back, or far ahead, breaks nothing.
        ring.push(10, [4.0]);
        ring.push(i64::from(u32::MAX), [5.0]);
        assert_eq!(ring.rows.len(), 100);
    }
}
