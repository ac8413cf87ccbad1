//! Tells a store that went on from one that was copied or put back from a backup. Such a store is
//! whole in itself and has forgotten what it promised since; only others can know.
//!
//! A store counts its runs, and within a run the steps in which it wrote something. It tells of a
//! step once that is durable, and the other servers remember the latest. A store whose history
//! lacks what one of them remembers has gone back in time. One that has lost its history is judged
//! by its log, which must have reached as far as they remember.

use serde::{Deserialize, Serialize};

/// Runs that a history keeps.
const KEPT: usize = 32;

/// A point in the life of a store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Id of the history's first run. Another one means that the history was lost.
    pub origin: u32,
    /// Which start it is.
    pub number: u64,
    /// Random: a copy counts the same numbers.
    pub id: u32,
    /// Steps so far.
    pub steps: u64,
    /// The log was durable below this at the last step.
    #[serde(default)]
    pub lsn: u64,
    /// Where the log ended when the history began. `None` if it was damaged: recovery sees to that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin_lsn: Option<u64>,
}

/// The latest runs of a store, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History(Vec<Run>);

impl History {
    /// Begins a run with a random `id`; for `log_end` see [`Run::origin_lsn`].
    pub fn begin(&mut self, id: u32, log_end: Option<u64>) {
        let last = self.now().unwrap_or(Run { origin: id, origin_lsn: log_end, ..Run::default() });
        self.0.push(Run { number: last.number + 1, id, steps: 0, lsn: 0, ..last });
        self.0.drain(..self.0.len().saturating_sub(KEPT));
    }

    /// Something was written, and the log is durable below `lsn`.
    pub fn step(&mut self, lsn: u64) {
        if let Some(run) = self.0.last_mut() {
            run.steps += 1;
            run.lsn = run.lsn.max(lsn);
        }
    }

    /// The present run.
    pub fn now(&self) -> Option<Run> {
        self.0.last().copied()
    }

    /// Whether it proves that the store never got to `seen`.
    pub fn lacks(&self, seen: &Run) -> bool {
        let Some(first) = self.0.first() else { return false };
        if first.origin != seen.origin {
            return first.origin_lsn.is_some_and(|lsn| lsn < seen.lsn);
        }
        // The present run has gone on since it told its history.
        let has = |run: &Run| {
            (run.number, run.id) == (seen.number, seen.id)
                && (run.steps >= seen.steps || Some(*run) == self.now())
        };
        first.number <= seen.number && !self.0.iter().any(has)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_lacks_what_came_after_it_however_often_it_starts() {
        let go_on: [fn(&mut History); 2] =
            [|history| history.step(9), |history| history.begin(2, None)];
        for go_on in go_on {
            let mut store = History::default();
            store.begin(1, None);
            let mut backup = store.clone();
            go_on(&mut store);
            let seen = store.now().unwrap();
            for id in 10..20 {
                store.begin(id, None);
                backup.begin(id, None);
                assert!(backup.lacks(&seen) && !store.lacks(&seen));
            }
        }
    }

    #[test]
    fn a_store_without_its_history_is_judged_by_the_log_that_it_came_with() {
        let mut store = History::default();
        store.begin(1, Some(0));
        store.step(500);
        for (log_end, is_old) in [(499, true), (500, false)] {
            let mut anew = History::default();
            for id in 0..99 {
                anew.begin(2 + id, Some(log_end + u64::from(id)));
                assert_eq!(anew.lacks(&store.now().unwrap()), is_old);
            }
        }
    }

    #[test]
    fn what_is_not_known_proves_nothing() {
        let (mut store, mut lost) = (History::default(), History::default());
        store.begin(1, None);
        let told = store.clone();
        store.step(9);
        let seen = store.now().unwrap();
        (2..99).for_each(|id| store.begin(id, None));
        lost.begin(7, None);
        assert!([told, store, lost, History::default()].iter().all(|h| !h.lacks(&seen)));
    }
}
