//! Instructions per message on the hot paths, counted by valgrind, against a budget. Unlike
//! time they hardly depend on what else the machine does, so they can be a gate.

use crate::client::Client;
use crate::jetstream::{FILE, durable, fetch};
use crate::report::line;
use crate::server::{Mode, Server, Setup};
use anyhow::{Context, Result, ensure};
use std::path::Path;

/// Messages sent at once. The next ones wait until these are done, so that the batches in
/// the server do not depend on who is faster.
const BATCH: u64 = 100;
/// Messages of a run.
const MESSAGES: u64 = 50_000;

/// A way of messages through the server.
struct HotPath {
    name: &'static str,
    /// Instructions a message may take in the x86-64 release: a fifth more than it
    /// took when the budget was set. Lower it with each gain.
    budget: u64,
    run: fn(&mut Client) -> Result<()>,
}

const PATHS: &[HotPath] = &[
    HotPath { name: "publish to nobody", budget: 400, run: |c| fan(c, 0, "", 0) },
    HotPath { name: "one subscriber", budget: 770, run: |c| fan(c, 1, "", 1) },
    HotPath { name: "ten subscribers", budget: 8_200, run: |c| fan(c, 10, "", 10) },
    HotPath { name: "queue group of five", budget: 810, run: |c| fan(c, 5, "q", 1) },
    HotPath { name: "store", budget: 5_770, run: store },
    HotPath { name: "store, fetch and ack", budget: 15_910, run: store_and_fetch },
    // 6,700 in runs. On a slow machine a stream's share of a turn ends early, and gets go one by one.
    HotPath { name: "direct get", budget: 17_000, run: direct_get },
];

/// Prints what each path takes; fails if one is over its budget.
pub fn check(program: &Path) -> Result<()> {
    let idle = count(program, |_| Ok(()))?;
    let mut over = Vec::new();
    for HotPath { name, budget, run } in PATHS {
        let each = count(program, *run)?.saturating_sub(idle) / MESSAGES;
        line(&format!("{name:<24} {each:>6} instructions per message, budget {budget}"));
        over.extend((each > *budget).then_some(*name));
    }
    ensure!(
        over.is_empty(),
        "over budget: {}. `valgrind --tool=callgrind` shows where; budgets are in {}",
        over.join("; "),
        file!()
    );
    Ok(())
}

/// Instructions of a server from its start to its end, with `run` in between.
fn count(program: &Path, run: fn(&mut Client) -> Result<()>) -> Result<u64> {
    let under =
        &["valgrind", "--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null"];
    let server = Server::start(program, Mode::Gust, &Setup { under, ..Setup::jetstream() })?;
    let mut c = Client::connect(&server.access)?;
    FILE.stream(&mut c, "S", "s.>", r#","allow_direct":true"#)?;
    c.request("s.first", &"x".repeat(128))?;
    c.send(b"SUB _INBOX.i.* 0\r\n")?;
    run(&mut c)?;
    let log = server.stop()?;
    let total = log.lines().find_map(|line| Some(line.split_once("refs:")?.1));
    Ok(total.context("valgrind printed no count")?.trim().replace(',', "").parse()?)
}

fn fan(c: &mut Client, subscribers: u64, queue: &str, copies: u64) -> Result<()> {
    for sid in 1..=subscribers {
        c.send(format!("SUB core {queue} {sid}\r\n").as_bytes())?;
    }
    publish(c, "core", 128, copies)
}

fn store(c: &mut Client) -> Result<()> {
    publish(c, "s.a _INBOX.i.#", 128, 1)
}

fn store_and_fetch(c: &mut Client) -> Result<()> {
    store(c)?;
    durable(c, "S")?;
    fetch(c, MESSAGES)
}

fn direct_get(c: &mut Client) -> Result<()> {
    publish(c, "$JS.API.DIRECT.GET.S.s.first _INBOX.i.#", 0, 1)
}

/// Publishes to `subjects`, in which `#` is a number that changes, and waits for `answers`
/// messages for each.
fn publish(c: &mut Client, subjects: &str, size: usize, answers: u64) -> Result<()> {
    let one = format!("PUB {subjects} {size}\r\n{}\r\n", "x".repeat(size));
    let batch: String = (0..BATCH).map(|n| one.replace('#', &n.to_string())).collect();
    for _ in 0..MESSAGES / BATCH {
        c.send(batch.as_bytes())?;
        let mut got = 0;
        while got < BATCH * answers {
            got += c.count()? as u64;
        }
        c.flush()?;
    }
    Ok(())
}
