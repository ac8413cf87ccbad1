//! What has to hold in a simulated cluster after every step, one file each. They judge by what
//! nodes write, send and answer, and share a [`History`] of that.

use super::shell::{Event, Line, Shell, shard_of};
use gust_node::assets::META_GROUP;
use gust_storage::disk::hostile::HostileDisk;
use history::{History, Received};
use std::collections::VecDeque;
use std::fmt;

/// Returns a [`Violation`] that is named after the module unless a condition holds.
macro_rules! ensure {
    ($holds:expr, $($why:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            let name = module_path!().rsplit("::").next().unwrap_or_default();
            return Err(super::Violation::new(name, format!($($why)+)));
        }
    };
}

pub(super) mod acked;
pub(super) mod answered_once;
pub(super) mod bounded;
pub(super) mod consumer;
pub(super) mod history;
mod in_order;
mod no_amnesia;
mod no_unproven_delete;
mod one_content;
mod one_leader;
mod one_log;
mod one_state;

/// An invariant does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Its name.
    pub invariant: &'static str,
    /// What was seen.
    pub why: String,
}

impl Violation {
    pub(super) fn new(invariant: &'static str, why: impl Into<String>) -> Self {
        Violation { invariant, why: why.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.why)
    }
}

pub(super) type Verdict = Result<(), Violation>;

/// A node that has just made a step.
pub(super) struct Seen<'a> {
    pub at: usize,
    pub shell: &'a Shell,
    pub disk: &'a HostileDisk,
    /// Files of it were damaged at some time.
    pub is_damaged: bool,
}

/// All invariants, with what they remember.
#[derive(Default)]
pub(super) struct Judge {
    pub history: History,
    confirmed: consumer::Confirmed,
    order: in_order::Order,
    promises: no_amnesia::Promises,
    holdings: no_unproven_delete::Holdings,
    leaders: one_leader::Leaders,
    states: one_state::States,
}

impl Judge {
    /// Looks at what came out of a node.
    pub fn outputs(
        &mut self,
        node: &Seen<'_>,
        events: &VecDeque<Event>,
        lines: &VecDeque<(u64, Line)>,
    ) -> Verdict {
        events.iter().try_for_each(|event| self.event(node, event))?;
        lines.iter().try_for_each(|(_, line)| self.promises.check(&self.history, node, line))
    }

    fn event(&mut self, node: &Seen<'_>, event: &Event) -> Verdict {
        let history = &mut self.history;
        match event {
            Event::Synced(entries) => history.synced(node.shell.assets.replica(), entries),
            Event::Committed(group, entry) => {
                if !one_log::check(history, node, *group, entry)? {
                    return Ok(());
                }
                for (seq, number) in history::messages(*group, entry) {
                    one_content::committed(history, *group, seq, number, entry)?;
                    answered_once::is_truthful(history, number)?;
                    self.order.check(history, seq, number)?;
                }
            }
            Event::Sent(group, message) => match Received::read(message) {
                Some(Received::PubAck { number, seq }) => {
                    answered_once::check(history, number, seq.is_some())?;
                    seq.map_or(Ok(()), |seq| acked::check(history, node, number, seq))?;
                }
                Some(Received::Delivery { seq, delivery }) => {
                    one_content::check(history, node.at, *group, seq, &message.payload)?;
                    self.confirmed.delivered(*group, seq, delivery)?;
                    history.count("deliveries");
                }
                Some(Received::Confirmation { seq }) => self.confirmed.note(node, *group, seq),
                None => {}
            },
            _ => {}
        }
        Ok(())
    }

    /// Looks at the replicas of a shard that had its turn.
    pub fn replicas(&mut self, node: &Seen<'_>, shard: usize) -> Verdict {
        bounded::is_counted(node)?;
        self.history.follow_registry(node);
        let groups = self.history.assets.keys().copied().chain([META_GROUP]);
        for id in groups.filter(|id| shard_of(*id) == shard).collect::<Vec<_>>() {
            let Some(group) = node.shell.group(id) else { continue };
            let stopped = node.shell.stream(id).and_then(|stream| stream.poisoned());
            if stopped.is_some_and(|why| why.contains("internal error")) {
                return Err(Violation::new("no_panic", format!("{id} on node {}", node.at)));
            }
            self.leaders.check(&mut self.history, group)?;
            if self.states.has_moved(node, group) {
                self.states.check(node, id)?;
                self.holdings.check_members(&self.history, node, group)?;
                node.shell.stream(id).map_or(Ok(()), |stream| consumer::check(node, stream))?;
            }
        }
        Ok(())
    }

    /// Looks at the disk of a node that has worked on it.
    pub fn files(&mut self, node: &Seen<'_>) -> Verdict {
        self.history.follow_registry(node);
        self.holdings.check_files(&self.history, node)
    }

    /// A node has recovered what its disk has.
    pub fn started(&mut self, at: usize, shell: &Shell) {
        self.history.recovered(shell);
        self.states.look_again(at);
    }

    /// Damage has taken the last sync of a node's log, and all that could tell. If that broke
    /// promises, it is counted and they are void; all other invariants still have to hold.
    pub fn lost_last_sync(&mut self, node: &Seen<'_>) {
        if self.promises.void_broken(&self.history, node) {
            self.history.count("undetectable losses");
        }
    }

    /// Files that a node lacks from now on were taken by a fault.
    pub fn excuse(&mut self, at: usize) {
        self.holdings.forget(at);
    }
}
