//! Whether a replica has what its group had committed when it came back: only then may the next
//! server go.

use gust_raft::eraftpb::Message;

/// Tenths of a second that a leader must be known. By then it has said what it has: it speaks
/// once a second to all, and sends on to who lacks something.
const SETTLED: u32 = 15;
/// The same without one until the replica does not count as current any more.
const ALONE: u32 = 30;

/// See the module documentation.
#[derive(Debug, Default)]
pub(crate) struct Current {
    /// The highest commit that a leader spoke of.
    commit: u64,
    /// Tenths of a second with a leader, or since there is none.
    led: u32,
    alone: u32,
    is: bool,
}

impl Current {
    /// Another replica says something.
    pub fn hear(&mut self, message: &Message) {
        self.commit = self.commit.max(message.commit);
    }

    /// A tenth of a second has passed. Entries up to `applied` are; `copies`: it waits for files.
    pub fn tick(&mut self, has_leader: bool, applied: u64, copies: bool) {
        if !has_leader {
            (self.led, self.alone) = (0, self.alone + 1);
            self.is &= self.alone < ALONE;
            return;
        }
        (self.led, self.alone) = (self.led + 1, 0);
        // Later it may fall behind for a moment: everybody does who works.
        self.is |= self.led >= SETTLED && applied >= self.commit && !copies;
    }

    /// Its leader says that it has everything.
    pub fn confirm(&mut self) {
        self.is = true;
    }

    /// Whether it is.
    pub fn is(&self) -> bool {
        self.is
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_takes_a_leader_and_all_that_one_has() {
        let mut current = Current::default();
        let mut tick = |times, has_leader, applied, copies| {
            (0..times).for_each(|_| current.tick(has_leader, applied, copies));
            let is = current.is();
            current.hear(&Message { commit: 7, ..Message::default() });
            is
        };
        assert!(!tick(SETTLED - 1, true, 0, false), "it may not have heard what there is");
        assert!(!tick(99, true, 6, false));
        assert!(!tick(1, true, 7, true));
        assert!(tick(1, true, 7, false));
        assert!(tick(1, true, 1, false), "it works");
        assert!(tick(ALONE - 1, false, 7, false));
        assert!(!tick(1, false, 7, false));
    }
}
