//! The thread of the log lane, as steps.

use super::{Event, Shell};
use gust_node::assets::META_GROUP;
use gust_node::engine::Input;
use gust_node::io::Submission;
use gust_storage::wal::{Lsn, WalRecord};
use std::fmt::Display;

impl Shell {
    pub(super) fn submit(&mut self, shard: usize, submission: Submission) {
        let Submission { records, tickets } = submission;
        if self.fenced.is_some() {
            return self.inbox[shard].push_back(Input::Lost(tickets));
        }
        let entries = records.iter().filter_map(|record| match record {
            WalRecord::Entry { group, index, term, .. } => Some((*group, *index, *term)),
            _ => None,
        });
        let whose = (shard, tickets, entries.collect());
        self.has_submitted = true;
        match records.first().is_some_and(|r| r.group() == META_GROUP) {
            true => self.lane.submit_first(records, whose),
            false => self.lane.submit(records, whose),
        }
    }

    /// Whether [`Shell::append`] is next: the lane's thread does not write while it syncs.
    pub fn wants_append(&self) -> bool {
        self.has_submitted && self.fenced.is_none() && !self.wants_sync()
    }

    /// Whether [`Shell::sync`] is.
    pub fn wants_sync(&self) -> bool {
        self.lane.has_written()
    }

    /// Appends what was submitted to the log and looks after its files.
    pub fn append(&mut self) {
        self.has_submitted = false;
        if self.fenced.is_some() {
            return;
        }
        if let Err(e) = self.lane.write() {
            return self.fence(e);
        }
        if !self.lane.must_sync()
            && let Err(e) = self.lane.recycle()
            && self.lane.wal().is_fenced()
        {
            return self.fence(e);
        }
        while let Some(mut relief) = self.lane.wants_relief() {
            relief.run();
            self.lane.relieved(relief);
        }
        if let Some(mut job) = self.lane.wants_spare() {
            // Without one the log goes on as far as it can.
            let _ = job.run();
            self.lane.add_spare(job);
        }
    }

    /// Syncs the log.
    pub fn sync(&mut self) {
        let done = match self.lane.sync() {
            Ok(done) => done,
            Err(e) => return self.fence(e),
        };
        for (shard, tickets, entries) in done.whose {
            // By what the log says of itself, not by what the lane makes of that.
            if self.lane.wal().durable_lsn() >= done.end {
                self.events.push_back(Event::Synced(entries));
            }
            self.inbox[shard].push_back(Input::Durable(tickets, done.end));
        }
    }

    fn fence(&mut self, why: impl Display) {
        self.fenced.get_or_insert(why.to_string());
        for (shard, tickets, _) in self.lane.abandon() {
            self.inbox[shard].push_back(Input::Lost(tickets));
        }
    }

    /// Vouches for the end of the log.
    pub fn mark_idle(&mut self) {
        if self.fenced.is_none()
            && let Err(e) = self.lane.idle()
        {
            self.fence(e);
        }
    }

    /// Whether the log found no room when it looked last.
    pub fn is_full(&self) -> bool {
        self.lane.is_full()
    }

    /// Where the log ends.
    pub fn log_end(&self) -> Lsn {
        self.lane.wal().next_lsn()
    }

    /// How far it is synced.
    pub fn log_synced(&self) -> Lsn {
        self.lane.wal().durable_lsn()
    }

    /// Bytes a recovery would read now.
    pub fn log_bytes(&self) -> u64 {
        self.lane.wal().live_bytes()
    }
}
