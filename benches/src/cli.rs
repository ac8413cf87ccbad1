//! Scenarios through `nats bench`, the first thing people run. The tool is taken from `PATH`.

use crate::client::Access;
use crate::jetstream::{Store, one_stream};
use crate::measure::{Meter, Sample};
use crate::server::Mode;
use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::process::Command;

/// One publisher that waits for each ack.
pub const SYNC: &str = "js pub sync s.a --stream S";
/// One that waits for 500 at a time.
pub const ASYNC: &str = "js pub async s.a --stream S";

/// Times `nats bench <command>` as a whole process; `before`, unless empty, fills the stream.
pub fn bench(
    program: &Path,
    mode: Mode,
    store: Store,
    before: &str,
    command: &str,
    messages: u64,
) -> Result<Sample> {
    let server = store.start(program, mode)?;
    let access = one_stream(&server, store, "")?;
    if !before.is_empty() {
        run(&access, before, messages)?;
    }
    let meter = Meter::start(&server)?;
    run(&access, command, messages)?;
    meter.done(&server, messages, None)
}

fn run(access: &Access, command: &str, messages: u64) -> Result<()> {
    let out = Command::new("nats")
        .args(["--no-context", "--server", &access.addr, "bench"])
        .args(command.split(' '))
        .args(["--no-progress", "--msgs", &messages.to_string()])
        .output()
        .context(
            "starting `nats`; put it into PATH, or leave out the cli- scenarios with --only",
        )?;
    ensure!(out.status.success(), "nats bench {command}: {}", String::from_utf8_lossy(&out.stderr));
    Ok(())
}
