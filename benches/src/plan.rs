//! Who runs a scenario, how often and with how many messages.

use crate::Args;
use crate::measure::Sample;
use crate::report::{self, Row};
use crate::scenario::{Scale, Scenario};
use crate::server::Mode;
use anyhow::Result;
use std::path::Path;
use std::thread;

/// The scenarios that have a goal. This and the following lists are written as for `--only`.
pub const GOALS: &str = "core-pub,core-1-,core-10-10,core-queue-1-5,idle-0,idle-js,\
    js-file-128-1000,js-file-1k-1000,js-file-16k,js-file-64k,js-file-sync-1,\
    js-file-fetch-ack,js-file-replay,js-file-direct-get,r3-,cli-";
/// Those with a goal against `sync_interval: always`.
const ALWAYS: &str = "js-file-sync-1$,r3-128,r3-50,r3-sync,cli-js-sync,cli-kv-put";
/// Those that the stand-in can serve.
const LIMIT: &str = "core-pub,core-1,core-queue,js-file-128-1000,js-file-1k-1000,js-file-16k,\
    js-file-64k,js-file-sync,js-file-direct-get,r3-128,r3-50,r3-sync,r3-kv,\
    cli-pub,cli-js-sync,cli-js-async,cli-r3";
/// Those whose number of messages is not part of the question, so that `--seconds` may set it.
const TIMED: &str = "core-,js-file-,js-mem-,r3-128,r3-50,r3-sync,r3-fetch,r3-kv-get,cli-";
/// Those that take minutes; with `--goals` they get one round.
const HUGE: &str = "r3-idle,r3-rejoin";
/// Those that only wait, which all contestants can do at the same time.
const WAITING: &str = "idle-0,idle-js";

/// Whether `name` begins with a member of `list`; a member that ends in `$` is a whole name.
pub fn is_among(name: &str, list: &str) -> bool {
    list.split(',').any(|start| format!("{name}$").starts_with(start))
}

/// A program in one scenario.
struct Contestant<'a> {
    mode: Mode,
    program: &'a Path,
    scale: f64,
    /// How long a round is to take.
    seconds: Option<f64>,
    rounds: Vec<Result<Sample>>,
}

impl<'a> Contestant<'a> {
    fn new(args: &Args, scenario: &Scenario, mode: Mode, program: &'a Path) -> Self {
        let seconds = args.seconds.filter(|_| is_among(scenario.name, TIMED));
        // With a sync for each message the whole count would take minutes.
        let share = if mode == Mode::ReferenceAlways { 0.1 } else { 1.0 };
        // At scale 1 a round takes about three seconds.
        let scale = share * seconds.map_or(args.scale, |seconds| seconds / 3.0);
        Contestant { mode, program, scale, seconds, rounds: Vec::new() }
    }

    /// Runs one round and sizes the next by it. One that was much too short is repeated.
    fn run(&mut self, scenario: &Scenario) {
        loop {
            let result = (scenario.run)(self.program, self.mode, Scale(self.scale));
            if let (Ok(sample), Some(seconds)) = (&result, self.seconds) {
                // One stall must not shrink the next round to nothing.
                self.scale *= (seconds / sample.elapsed).max(0.5);
                if sample.elapsed < seconds / 2.0 && self.rounds.is_empty() {
                    continue;
                }
            }
            return self.rounds.push(result);
        }
    }

    fn best_rate(&self) -> f64 {
        self.rounds.iter().flatten().map(|sample| sample.rate).fold(0.0, f64::max)
    }
}

/// Runs all rounds of a scenario, the contestants in turns.
pub fn run(args: &Args, scenario: &Scenario) -> Result<Row> {
    let is = |list| is_among(scenario.name, list);
    let own = std::env::current_exe()?;
    let reference = (!args.alone).then_some(&args.reference);
    let always = (args.always && scenario.file) || (args.goals && is(ALWAYS));
    let programs = [
        (Mode::Gust, Some(&args.gust)),
        (Mode::Before, args.before.as_ref()),
        (Mode::Reference, reference),
        (Mode::ReferenceAlways, reference.filter(|_| always)),
    ];
    let enter = |mode, program| Contestant::new(args, scenario, mode, program);
    let mut all: Vec<_> =
        programs.iter().filter_map(|(mode, program)| Some(enter(*mode, (*program)?))).collect();
    if args.limit && is(LIMIT) {
        // Whether more threads gain more than their smaller batches lose depends on the
        // scenario and the machine: the first round decides.
        let threads = [1, thread::available_parallelism()?.get()];
        let mut both = threads.map(|threads| enter(Mode::Limit { threads }, &own));
        both[0].run(scenario);
        both[1].scale = both[0].scale;
        both[1].run(scenario);
        all.extend(both.into_iter().max_by(|a, b| a.best_rate().total_cmp(&b.best_rate())));
    }
    let rounds = if args.goals && is(HUGE) { 1 } else { args.rounds.max(1) };
    for round in 1..=rounds {
        thread::scope(|s| {
            for contestant in all.iter_mut().filter(|c| c.rounds.len() < round) {
                report::progress(&format!("{} {} #{round}", scenario.name, contestant.mode));
                if is(WAITING) {
                    s.spawn(|| contestant.run(scenario));
                } else {
                    contestant.run(scenario);
                }
            }
        });
    }
    report::progress("");
    Ok(Row::new(scenario.name, rounds, all.into_iter().map(|c| (c.mode, c.rounds))))
}
