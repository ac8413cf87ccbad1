//! Five whole nodes in simulated time: the registry's group, several streams with consumers, and
//! faults of network, clocks, disks and operators. `docs/testing.md` describes a run.
//!
//! What is done to the cluster is a [`Plan`]. All else follows from it: each step of a node
//! schedules the next ones after random delays, and the [invariants](super::invariant) look at
//! the node after each. When the plan ends, the cluster has to recover (`liveness.rs`).

use super::config::START;
use super::invariant::{Judge, Verdict, Violation};
use super::rng::Rng;
use super::trace::Trace;
use clients::Clients;
use gust_node::mistake::{self, Mistake};
use network::{Network, Way};
use node::{Node, Thread};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

mod clients;
mod copy;
mod faults;
mod liveness;
mod log_end;
mod network;
mod node;
mod operator;
pub mod plan;
pub mod reduce;

pub use plan::{Action, Plan};

/// Nodes of a cluster.
pub const NODES: usize = 5;
/// A millisecond, ns.
const MS: i64 = 1_000_000;
/// A second, ns.
const SECOND: i64 = 1000 * MS;

/// How often things happened, by name. The harness is blind where a count stays low.
pub type Counters = BTreeMap<&'static str, u64>;

/// What a run came to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// What happened.
    pub counters: Counters,
    /// Simulated time from the end of the faults until all was well, ms.
    pub recovery_ms: i64,
    /// Hash of the trace.
    pub hash: u64,
}

/// Something that is due at a moment.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// A thread of a node runs.
    Run(usize, Thread),
    /// The next message of a connection arrives.
    Arrive(Way),
    /// An action of the plan begins.
    Begin(Action, i64),
    /// It ends.
    End(Action),
    /// Clients use the stream in a slot, again and again until this time.
    Use(usize, i64),
}

/// See the module documentation.
struct Cluster {
    rng: Rng,
    /// True time, which no node knows, ns.
    now: i64,
    /// By time and order of scheduling.
    agenda: BTreeMap<(i64, u64), Step>,
    scheduled: u64,
    founders: usize,
    nodes: Vec<Node>,
    network: Network,
    clients: Clients,
    judge: Judge,
    /// The faults are over.
    is_calm: bool,
    trace: Trace,
}

/// Runs a plan with nodes that make `mistake`. `print` writes the trace to stderr.
pub fn run(plan: &Plan, mistake: Option<Mistake>, print: bool) -> Result<Outcome, Violation> {
    mistake::make(mistake);
    let _printing = print.then(super::trace::print_log);
    let mut cluster = Cluster::new(plan, print);
    let ran = catch_unwind(AssertUnwindSafe(|| cluster.run(plan)));
    let ran = ran.unwrap_or_else(|_| Err(Violation::new("no_panic", "see the panic above")));
    if print && ran.is_err() {
        cluster.describe();
    }
    ran
}

impl Cluster {
    fn new(plan: &Plan, print: bool) -> Self {
        let mut rng = Rng::new(plan.seed).fork();
        Cluster {
            now: START,
            agenda: BTreeMap::new(),
            scheduled: 0,
            founders: *rng.pick(&[3, NODES]),
            nodes: (0..NODES).map(|at| Node::new(at, rng.fork())).collect(),
            network: Network::new(rng.fork()),
            clients: Clients::new(rng.fork()),
            judge: Judge::default(),
            is_calm: false,
            trace: Trace::new(print),
            rng,
        }
    }

    fn run(&mut self, plan: &Plan) -> Result<Outcome, Violation> {
        (0..NODES).try_for_each(|at| self.start(at))?;
        self.wait_until(Self::is_formed)?;
        self.raise_level();
        let mut length = 0;
        for (at_ms, lasts_ms, action) in &plan.actions {
            self.schedule(at_ms * MS, Step::Begin(*action, lasts_ms * MS));
            length = length.max((at_ms + lasts_ms + 1) * MS);
        }
        self.pass(length)?;
        let recovery_ms = self.recover()? / MS;
        let steps = self.scheduled;
        self.note(format_args!("all is well after {steps} steps"));
        let counters = std::mem::take(&mut self.judge.history.counters);
        Ok(Outcome { counters, recovery_ms, hash: self.trace.hash() })
    }

    fn schedule(&mut self, delay: i64, step: Step) {
        self.scheduled += 1;
        self.agenda.insert((self.now + delay, self.scheduled), step);
    }

    /// Does all that is due within `time`.
    fn pass(&mut self, time: i64) -> Verdict {
        let end = self.now + time;
        while let Some(next) = self.agenda.first_entry().filter(|next| next.key().0 <= end) {
            self.now = next.key().0;
            match next.remove() {
                Step::Run(at, thread) => self.run_thread(at, thread)?,
                Step::Arrive(way) => self.arrive(way)?,
                Step::Begin(action, lasts) => self.begin(action, lasts)?,
                Step::End(action) => self.end(action)?,
                Step::Use(slot, until) => self.use_stream(slot, until),
            }
        }
        self.now = end;
        Ok(())
    }

    fn note(&mut self, what: std::fmt::Arguments<'_>) {
        self.trace.log(format_args!("{:>6} ms  {what}", (self.now - START) / MS));
    }

    fn count(&mut self, what: &'static str) {
        self.judge.history.count(what);
    }
}
