//! Tells a store that went on from one that was copied or put back from a backup. Such a store is
//! whole in itself and has forgotten what it promised since; only others can know.
//!
//! A store counts its runs, and within a run the steps in which it wrote something. It tells of a
//! step once that is durable, and the other servers remember the latest. A store whose history
//! lacks what one of them remembers has gone back in time.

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
}

/// The latest runs of a store, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History(Vec<Run>);

impl History {
    /// Begins a run with a random `id`.
    pub fn begin(&mut self, id: u32) {
        let (origin, number) = self.now().map_or((id, 1), |run| (run.origin, run.number + 1));
        self.0.push(Run { origin, number, id, steps: 0 });
        self.0.drain(..self.0.len().saturating_sub(KEPT));
    }

    /// Something was written.
    pub fn step(&mut self) {
        if let Some(run) = self.0.last_mut() {
            run.steps += 1;
        }
    }

    /// The present run.
    pub fn now(&self) -> Option<Run> {
        self.0.last().copied()
    }

    /// Whether it proves that the store never got to `seen`.
    pub fn lacks(&self, seen: &Run) -> bool {
        let reaches = |first: &Run| first.origin == seen.origin && first.number <= seen.number;
        // The present run has gone on since it told its history.
        let has = |run: &Run| {
            (run.number, run.id) == (seen.number, seen.id)
                && (run.steps >= seen.steps || Some(*run) == self.now())
        };
        self.0.first().is_some_and(reaches) && !self.0.iter().any(has)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_lacks_what_came_after_it_however_often_it_starts() {
        let go_on: [fn(&mut History); 2] = [History::step, |history| history.begin(2)];
        for go_on in go_on {
            let mut store = History::default();
            store.begin(1);
            let mut backup = store.clone();
            go_on(&mut store);
            let seen = store.now().unwrap();
            for id in 10..20 {
                store.begin(id);
                backup.begin(id);
                assert!(backup.lacks(&seen) && !store.lacks(&seen));
            }
        }
    }

    #[test]
    fn what_is_not_known_proves_nothing() {
        let (mut store, mut lost) = (History::default(), History::default());
        store.begin(1);
        let told = store.clone();
        store.step();
        let seen = store.now().unwrap();
        (2..99).for_each(|id| store.begin(id));
        lost.begin(7);
        assert!([told, store, lost, History::default()].iter().all(|h| !h.lacks(&seen)));
    }
}
