//! `gust store accept-loss`: the operator lets streams go on without what is lost.

use crate::jetstream::{encryption, loss, recovery};
use crate::{load, probe};
use gust_config::cli::CliOptions;
use gust_config::options::HttpOptions;
use gust_node::assets::META_GROUP;
use gust_node::loss::{read, write};
use gust_storage::disk::Disk;
use gust_storage::disk::real::{OpenError, RealDisk};
use std::fmt::Display;
use std::io::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// How long a running server may take to hear of it.
const WAIT: Duration = Duration::from_secs(10);

/// Accepts what is lost in the store that `options` name, and says what that was.
pub fn run(options: &CliOptions) -> ExitCode {
    match accept(options) {
        Ok(text) => {
            let _ = std::io::stdout().write_all(text.as_bytes());
            ExitCode::SUCCESS
        }
        Err(e) => {
            eprintln!("gust: {}", e.trim_end());
            ExitCode::FAILURE
        }
    }
}

fn accept(cli: &CliOptions) -> Result<String, String> {
    let loaded = load::load(cli)?.ok_or("nothing was loaded")?;
    let root = recovery::store_root(&loaded.options.jetstream);
    if !root.is_dir() {
        return Err(format!("{} is no store directory of gust", root.display()));
    }
    let failed = |e: &dyn Display| format!("{}: {e}", root.display());
    let (disk, running) = match RealDisk::open_locked(&root) {
        Ok(disk) => (disk, false),
        Err(OpenError::InUse { .. }) => (RealDisk::open(&root).map_err(|e| failed(&e))?, true),
        Err(e) => return Err(e.to_string()),
    };
    let disk = encryption::existing(disk, &loaded.options.jetstream).map_err(|e| failed(&e))?;
    let mut losses = read(&disk)?;
    let open: Vec<_> = losses.iter().filter(|l| !l.accepted).collect();
    let groups: Vec<u64> = open.iter().map(|l| l.group).collect();
    let what: String = open.iter().map(|l| format!("accepted: {}\n", l.what())).collect();
    if open.is_empty() {
        let damage = if running { damage(&loaded.options.http) } else { None };
        return Ok(format!(
            "No loss waits to be accepted in {}.\n{}",
            root.display(),
            damage.unwrap_or_else(|| ELSEWHERE.to_owned())
        ));
    }
    if running {
        loss::ask(&disk, &groups).map_err(|e| failed(&e))?;
        wait(&disk, &groups)?;
        let registry = if groups.contains(&META_GROUP) { REGISTRY } else { "" };
        return Ok(format!("{what}The streams go on.\n{registry}"));
    }
    losses.iter_mut().for_each(|l| l.accepted = true);
    write(&disk, &losses).map_err(|e| failed(&e))?;
    Ok(format!("{what}The streams go on when the server is started.\n"))
}

/// What a server does not begin anew while it runs.
const REGISTRY: &str = "If this is one of several servers, restart it: from then on it decides on streams \
                        with what it has.\n";

/// Damage that accepting does not end, where the server cannot be asked for it.
const ELSEWHERE: &str = "Damaged messages and streams that could not be recovered are not among \
                         these: /healthz and the log of the server name them. Restore such a stream \
                         from a backup, or purge or delete it.\n";

/// What a running server says of its health on the monitoring port, if it has a plain one.
fn damage(http: &HttpOptions) -> Option<String> {
    let body = probe::healthz(http, "?details=true").ok()?;
    let errors = body["errors"].as_array().map_or(&[][..], Vec::as_slice);
    let texts = errors.iter().filter_map(|e| e["error"].as_str());
    Some(texts.map(|text| format!("The server says: {text}\n")).collect())
}

fn wait(disk: &dyn Disk, groups: &[u64]) -> Result<(), String> {
    let begun = Instant::now();
    while loss::asked(disk).is_some() {
        if begun.elapsed() > WAIT {
            loss::unask(disk);
            return Err("the server did not answer; its log may tell why".to_owned());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    let left = read(disk)?.into_iter().filter(|l| !l.accepted && groups.contains(&l.group));
    match left.count() {
        0 => Ok(()),
        n => Err(format!("{n} losses could not be accepted; the server's log tells why")),
    }
}
