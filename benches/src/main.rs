//! The benchmark: drives Gust and the reference nats-server in turns, on this
//! machine, and reports ratios (`benches/README.md`).

mod cli;
mod client;
mod cluster;
mod core;
mod disk;
mod instructions;
mod jetstream;
mod leafnodes;
mod limit;
mod measure;
mod peers;
mod plan;
mod poller;
mod publishers;
mod replicas;
mod report;
mod scenario;
mod security;
mod server;
mod tls;

use anyhow::{Result, bail, ensure};
use scenario::SCENARIOS;
use std::path::PathBuf;

/// Command line.
#[derive(Default)]
struct Args {
    gust: PathBuf,
    reference: PathBuf,
    rounds: usize,
    scale: f64,
    seconds: Option<f64>,
    only: Option<String>,
    before: Option<PathBuf>,
    alone: bool,
    always: bool,
    limit: bool,
    goals: bool,
    stand_in: Option<limit::StandIn>,
    json: Option<PathBuf>,
    markdown: Option<PathBuf>,
    instructions: bool,
}

const USAGE: &str = "gust-bench [options]
  --gust PATH        server under test (default: target/release/gust)
  --reference PATH   nats-server to compare with (default: nats-server from PATH;
                     benches/install-reference.sh installs it)
  --before PATH      also run this earlier build of Gust
  --alone            do not run nats-server
  --limit            also run a stand-in that does only what no server can avoid
  --goals            all scenarios that have a goal, with --limit --rounds 5 --seconds 0.6,
                     and --always where the goal names it; later options override
  --seconds S        size each contestant's rounds to take this long, where the
                     number of messages is not part of the scenario
  --rounds N         alternating rounds per scenario, medians are reported (default 3)
  --scale F          multiply message counts (default 1.0)
  --only A,B         scenarios whose name begins with A or B; A$ is that very name
  --always           also run nats-server with sync_interval: always
  --json FILE        write results as JSON
  --markdown FILE    write results as a Markdown table
  --instructions     count instructions of the hot paths with valgrind instead, and
                     fail if one is over its budget
  --list             list the scenarios
";

fn parse() -> Result<Args> {
    use lexopt::prelude::*;
    let mut args = Args {
        gust: "target/release/gust".into(),
        reference: "nats-server".into(),
        rounds: 3,
        scale: 1.0,
        ..Args::default()
    };
    let mut p = lexopt::Parser::from_env();
    while let Some(arg) = p.next()? {
        match arg {
            Long("gust") => args.gust = p.value()?.into(),
            Long("reference") => args.reference = p.value()?.into(),
            Long("rounds") => args.rounds = p.value()?.parse()?,
            Long("scale") => args.scale = p.value()?.parse()?,
            Long("seconds") => args.seconds = Some(p.value()?.parse()?),
            Long("only") => args.only = Some(p.value()?.string()?),
            Long("before") => args.before = Some(p.value()?.into()),
            Long("alone") => args.alone = true,
            Long("always") => args.always = true,
            Long("limit") => args.limit = true,
            Long("goals") => {
                args = Args { goals: true, limit: true, rounds: 5, seconds: Some(0.6), ..args }
            }
            Long("stand-in") => args.stand_in = Some(serde_json::from_str(&p.value()?.string()?)?),
            Long("json") => args.json = Some(p.value()?.into()),
            Long("markdown") => args.markdown = Some(p.value()?.into()),
            Long("instructions") => args.instructions = true,
            Long("list") => {
                for s in SCENARIOS {
                    report::line(&format!("{:<28} {}", s.name, s.about));
                }
                std::process::exit(0);
            }
            Long("help") | Short('h') => {
                report::line(USAGE);
                std::process::exit(0);
            }
            _ => bail!("{}\n{USAGE}", arg.unexpected()),
        }
    }
    Ok(args)
}

fn main() -> Result<()> {
    let args = parse()?;
    if args.instructions {
        return instructions::check(&args.gust);
    }
    if let Some(stand_in) = args.stand_in {
        return stand_in.run();
    }
    let lists = [args.only.as_deref(), args.goals.then_some(plan::GOALS)];
    let is_chosen = |name| lists.iter().flatten().all(|list| plan::is_among(name, list));
    let chosen: Vec<_> = SCENARIOS.iter().filter(|s| is_chosen(s.name)).collect();
    ensure!(!chosen.is_empty(), "no scenario is called like that; --list shows them");
    let mut summary = report::Summary::new();
    report::line(&summary.head());
    for scenario in chosen {
        let row = plan::run(&args, scenario)?;
        report::line(&row.markdown());
        summary.scenarios.push(row);
        // After each row, so that a run that is cut short leaves what it has.
        if let Some(path) = &args.json {
            std::fs::write(path, serde_json::to_string_pretty(&summary)?)?;
        }
        if let Some(path) = &args.markdown {
            std::fs::write(path, summary.markdown())?;
        }
    }
    report::line(&summary.notes());
    let failed: usize = summary.scenarios.iter().map(|row| row.failed).sum();
    ensure!(failed == 0, "{failed} rounds failed; the notes below the table say why");
    Ok(())
}
