//! Streams and consumers over time: what a single look does not tell.
//!
//! Each look at all of them is compared with the one before: how much comes in and goes
//! out, and since when a consumer has not got on. Who asks within [`FRESH`] gets the last
//! look, so that many open consoles cost as much as one.

use crate::control::{ConsumerFacts, StreamFacts};
use crate::history::{Columns, Ring};
use crate::time::SECOND;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;

/// How long a look counts as the present, ns.
const FRESH: i64 = 2 * SECOND;
/// Least time that a rate is measured over, ns.
const SPAN: i64 = 5 * SECOND;
/// Time between two rows of a stream's history, seconds.
pub const STEP: i64 = 60;
/// Rows of a stream's history: six hours.
const ROWS: usize = 360;
/// Streams with a history, and durable consumers that have had work; beyond it the others have none.
const MAX_HISTORIES: usize = 1000;
/// A consumer without progress for so long is stuck, ns.
const STUCK: i64 = 60 * SECOND;

/// What is kept of a stream over time: ids of its history.
pub const STREAM_METRICS: [&str; 4] = ["messages", "bytes", "in_msgs_per_s", "lag"];
/// The same of a consumer.
pub const CONSUMER_METRICS: [&str; 2] = ["lag", "out_msgs_per_s"];

/// All streams at one moment.
#[derive(Debug, Default)]
pub struct Snapshot {
    /// When, ns.
    pub at: i64,
    /// The streams, by account and name.
    pub streams: Vec<StreamRow>,
    /// Servers that did not answer.
    pub partial: Vec<String>,
}

/// A stream with what changed.
#[derive(Debug)]
pub struct StreamRow {
    /// The stream.
    pub facts: StreamFacts,
    /// Messages coming in; `None`: not known yet.
    pub in_msgs_per_s: Option<f64>,
    /// Beside each of its consumers.
    pub paces: Vec<Pace>,
}

/// How a consumer gets on.
#[derive(Debug, Clone, Copy, Default)]
pub struct Pace {
    /// Messages delivered; `None`: not known yet.
    pub out_msgs_per_s: Option<f64>,
    /// How fast the lag grows.
    pub lag_per_s: Option<f64>,
    /// Since when nothing was acknowledged though something waits for it, ns.
    pub stuck_since: Option<i64>,
}

impl StreamRow {
    /// Largest number of messages a consumer has not got yet.
    pub fn lag(&self) -> Option<u64> {
        self.facts.consumers.iter().map(|c| c.pending).max()
    }

    /// Its consumers with how they get on.
    pub fn consumers(&self) -> impl Iterator<Item = (&ConsumerFacts, &Pace)> {
        self.facts.consumers.iter().zip(&self.paces)
    }
}

/// Numbers that grow, and when they were looked at.
#[derive(Debug, Clone, Copy)]
struct Mark {
    at: i64,
    count: u64,
    lag: u64,
    rates: Option<(f64, f64)>,
}

impl Mark {
    /// Goes on from an earlier mark; rates are measured over [`SPAN`] at least.
    fn next(before: Option<&Mark>, at: i64, count: u64, lag: u64) -> Mark {
        let new = Mark { at, count, lag, rates: None };
        let Some(old) = before else { return new };
        if at - old.at < SPAN {
            return *old;
        }
        let seconds = (at - old.at) as f64 / SECOND as f64;
        let out = count.saturating_sub(old.count) as f64 / seconds;
        Mark { rates: Some((out, (lag as f64 - old.lag as f64) / seconds)), ..new }
    }
}

/// Pairs of numbers that grow, by name: how fast since the last look.
#[derive(Debug, Default)]
pub struct Marks(Mutex<HashMap<String, Mark>>);

impl Marks {
    /// How fast both numbers of each row grow, as far as it is known. Who is not among the
    /// rows is forgotten.
    pub fn rates(
        &self,
        rows: impl Iterator<Item = (String, u64, u64)>,
        now: i64,
    ) -> HashMap<String, (f64, f64)> {
        let mut marks = self.0.lock();
        let next = rows.map(|(name, a, b)| {
            let mark = Mark::next(marks.get(&name), now, a, b);
            (name, mark)
        });
        let next = next.collect();
        *marks = next;
        marks.iter().filter_map(|(name, m)| Some((name.clone(), m.rates?))).collect()
    }
}

#[derive(Debug)]
struct Progress {
    mark: Mark,
    floor: u64,
    moved: i64,
    history: Option<Ring<{ CONSUMER_METRICS.len() }>>,
}

#[derive(Debug)]
struct Track {
    mark: Option<Mark>,
    history: Option<Ring<{ STREAM_METRICS.len() }>>,
    consumers: HashMap<String, Progress>,
}

type Name = (String, String);

#[derive(Debug, Default)]
struct Past {
    streams: HashMap<Name, Track>,
    last: Arc<Snapshot>,
    /// Something was changed since.
    stale: bool,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Tracker {
    past: Mutex<Past>,
    looking: tokio::sync::Mutex<()>,
}

impl Tracker {
    /// All streams now, or a moment ago. `all` gives them, and who did not answer.
    pub async fn look(
        &self,
        all: impl Future<Output = (Vec<StreamFacts>, Vec<String>)>,
        now: i64,
    ) -> Arc<Snapshot> {
        let _one = self.looking.lock().await;
        {
            let mut past = self.past.lock();
            // What is changed during the look makes it stale again.
            if !std::mem::take(&mut past.stale) && now - past.last.at < FRESH {
                return past.last.clone();
            }
        }
        let streams = all.await;
        self.past.lock().take(streams, now)
    }

    /// The next look is a new one: something was changed.
    pub fn forget(&self) {
        self.past.lock().stale = true;
    }

    /// The last look, however old.
    pub fn last(&self) -> Arc<Snapshot> {
        self.past.lock().last.clone()
    }

    /// The history of a stream or, unless that name is empty, of one of its consumers.
    pub fn history(
        &self,
        [account, stream, consumer]: [&str; 3],
        seconds: i64,
        ids: &[usize],
    ) -> Option<Columns> {
        let past = self.past.lock();
        let track = past.streams.get(&(account.to_owned(), stream.to_owned()))?;
        Some(match consumer {
            "" => track.history.as_ref()?.columns(seconds, ids, None),
            name => track.consumers.get(name)?.history.as_ref()?.columns(seconds, ids, None),
        })
    }
}

impl Past {
    fn take(
        &mut self,
        (streams, partial): (Vec<StreamFacts>, Vec<String>),
        now: i64,
    ) -> Arc<Snapshot> {
        let mut before = std::mem::take(&mut self.streams);
        let histories = before.values().filter(|t| t.history.is_some()).count();
        let mut room = MAX_HISTORIES.saturating_sub(histories);
        let consumers = before.values().flat_map(|t| t.consumers.values());
        let histories = consumers.filter(|p| p.history.is_some()).count();
        let mut room_for_consumers = MAX_HISTORIES.saturating_sub(histories);
        let rows = streams.into_iter().map(|facts| {
            let name = (facts.account.clone(), facts.name.clone());
            let mut track = before.remove(&name).unwrap_or_else(|| Track {
                mark: None,
                history: take_one(&mut room).then(|| Ring::new(STEP, ROWS)),
                consumers: HashMap::new(),
            });
            let row = track.next(facts, now, &mut room_for_consumers);
            self.streams.insert(name, track);
            row
        });
        let streams = rows.collect();
        self.last = Arc::new(Snapshot { at: now, streams, partial });
        self.last.clone()
    }
}

fn take_one(room: &mut usize) -> bool {
    let left = *room > 0;
    *room -= usize::from(left);
    left
}

impl Track {
    fn next(&mut self, facts: StreamFacts, now: i64, room: &mut usize) -> StreamRow {
        if facts.leader.is_none() {
            // Nobody told its numbers: they did not fall to 0.
            return StreamRow { facts, in_msgs_per_s: None, paces: Vec::new() };
        }
        let mark = Mark::next(self.mark.as_ref(), now, facts.last_seq, 0);
        self.mark = Some(mark);
        let mut before = std::mem::take(&mut self.consumers);
        let paces = facts.consumers.iter().map(|c| {
            let mut progress = Progress::next(before.remove(&c.name), c, now);
            let rates = progress.mark.rates;
            let has_had_work = c.pending > 0 || c.delivered > 0;
            if progress.history.is_none() && c.durable && has_had_work && take_one(room) {
                progress.history = Some(Ring::new(STEP, ROWS));
            }
            if let Some(history) = &mut progress.history {
                let out = rates.map_or(f32::NAN, |r| r.0 as f32);
                history.push(now / SECOND, [c.pending as f32, out]);
            }
            // Deliveries without an answer: either all that are allowed, or the rest of them.
            let waits = c.acks && c.ack_pending > 0 && c.paused_for.is_none();
            let pace = Pace {
                out_msgs_per_s: rates.map(|r| r.0),
                lag_per_s: rates.map(|r| r.1),
                stuck_since: (waits && now - progress.moved >= STUCK).then_some(progress.moved),
            };
            self.consumers.insert(c.name.clone(), progress);
            pace
        });
        let paces = paces.collect();
        let in_msgs_per_s = mark.rates.map(|r| r.0);
        let row = StreamRow { facts, in_msgs_per_s, paces };
        if let Some(history) = &mut self.history {
            let f = &row.facts;
            let rate = in_msgs_per_s.map_or(f32::NAN, |r| r as f32);
            let lag = row.lag().unwrap_or_default() as f32;
            history.push(now / SECOND, [f.messages as f32, f.bytes as f32, rate, lag]);
        }
        row
    }
}

impl Progress {
    /// A consumer gets on when something is acknowledged, or delivered for the first time.
    fn next(before: Option<Progress>, c: &ConsumerFacts, now: i64) -> Progress {
        let mark = Mark::next(before.as_ref().map(|p| &p.mark), now, c.delivered, c.pending);
        let moved = match &before {
            _ if c.ack_pending == 0 => now,
            // What is delivered again and again is no progress.
            Some(p) if p.floor == c.ack_floor => c.acked_at.unwrap_or(p.moved).max(p.moved),
            Some(_) => now,
            None => c.acked_at.max(c.delivered_at).unwrap_or(now),
        };
        Progress { mark, floor: c.ack_floor, moved, history: before.and_then(|p| p.history) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(last_seq: u64, consumer: ConsumerFacts) -> (Vec<StreamFacts>, Vec<String>) {
        let consumers = vec![ConsumerFacts { name: "c".into(), acks: true, ..consumer }];
        let (name, leader) = ("S".into(), Some("n1".into()));
        (
            vec![StreamFacts { name, leader, last_seq, consumers, ..StreamFacts::default() }],
            Vec::new(),
        )
    }

    #[test]
    fn rates_and_standstill_show_from_look_to_look() {
        let mut past = Past::default();
        let at = |s: i64| (1000 + s) * SECOND;
        let busy = |delivered, ack_floor, pending| ConsumerFacts {
            delivered,
            ack_floor,
            pending,
            ack_pending: 5,
            ..ConsumerFacts::default()
        };
        let first = past.take(stream(100, busy(10, 5, 90)), at(0));
        assert_eq!(first.streams[0].in_msgs_per_s, None);
        let next = past.take(stream(200, busy(60, 55, 140)), at(10));
        assert_eq!(next.streams[0].in_msgs_per_s, Some(10.0));
        let pace = next.streams[0].paces[0];
        assert_eq!((pace.out_msgs_per_s, pace.lag_per_s), (Some(5.0), Some(5.0)));
        // A second look right after it tells the same and not nothing.
        let again = past.take(stream(200, busy(60, 55, 140)), at(11));
        assert_eq!(again.streams[0].in_msgs_per_s, Some(10.0));
        assert_eq!(again.streams[0].paces[0].stuck_since, None);
        let stuck = past.take(stream(300, busy(60, 55, 240)), at(80));
        assert_eq!(stuck.streams[0].paces[0].stuck_since, Some(at(10)));
        let moves = past.take(stream(300, busy(61, 56, 240)), at(90));
        assert_eq!(moves.streams[0].paces[0].stuck_since, None);
    }
}
