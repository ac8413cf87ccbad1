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
mod measure;
mod peers;
mod replicas;
mod report;
mod scenario;
mod security;
mod server;
mod tls;

use anyhow::{Context, Result, bail};
use scenario::{SCENARIOS, Scale};
use std::path::PathBuf;

/// Command line.
struct Args {
    gust: PathBuf,
    reference: PathBuf,
    rounds: usize,
    scale: f64,
    only: Vec<String>,
    modes: Vec<server::Mode>,
    json: Option<PathBuf>,
    markdown: Option<PathBuf>,
    instructions: bool,
}

const USAGE: &str = "gust-bench [options]
  --gust PATH        server under test (default: target/release/gust)
  --reference PATH   nats-server to compare with (default: nats-server from PATH;
                     benches/install-reference.sh installs it)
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
        only: Vec::new(),
        modes: vec![server::Mode::Gust, server::Mode::Reference],
        json: None,
        markdown: None,
        instructions: false,
    };
    let mut p = lexopt::Parser::from_env();
    while let Some(arg) = p.next()? {
        match arg {
            Long("gust") => args.gust = p.value()?.into(),
            Long("reference") => args.reference = p.value()?.into(),
            Long("rounds") => args.rounds = p.value()?.parse()?,
            Long("scale") => args.scale = p.value()?.parse()?,
            Long("only") => {
                args.only = p.value()?.string()?.split(',').map(str::to_owned).collect();
            }
            Long("always") => args.modes.push(server::Mode::ReferenceAlways),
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
    let is_chosen = |name| args.only.iter().any(|only| format!("{name}$").starts_with(only));
    let chosen: Vec<_> =
        SCENARIOS.iter().filter(|s| args.only.is_empty() || is_chosen(s.name)).collect();
    if chosen.is_empty() {
        bail!("no scenario is called like that; --list shows them");
    }
    let mut results = Vec::new();
    let total = chosen.len() * args.rounds;
    let mut done = 0;
    for scenario in chosen {
        for round in 0..args.rounds.max(1) {
            for mode in &args.modes {
                if *mode == server::Mode::ReferenceAlways && !scenario.file {
                    continue;
                }
                report::progress(done, total, &format!("{} {mode} #{}", scenario.name, round + 1));
                let program =
                    if *mode == server::Mode::Gust { &args.gust } else { &args.reference };
                // With a sync for each message the whole count would take minutes.
                let share = if *mode == server::Mode::ReferenceAlways { 0.1 } else { 1.0 };
                let scale = Scale(args.scale * share);
                let sample = (scenario.run)(program, *mode, scale)
                    .with_context(|| format!("{} on {mode}", scenario.name))?;
                results.push((scenario.name, *mode, sample));
            }
            done += 1;
        }
    }
    report::progress(done, total, "done");
    let summary = report::Summary::new(&results);
    report::line(&summary.markdown());
    if let Some(path) = args.json {
        std::fs::write(&path, summary.json()?)?;
    }
    if let Some(path) = args.markdown {
        std::fs::write(&path, summary.markdown())?;
    }
    Ok(())
}
