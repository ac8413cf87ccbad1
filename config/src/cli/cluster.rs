//! `gust doctor`, `gust cluster …` and `gust node …`: looking after a cluster.

use super::access::{self, Access};
use super::flags::{self, Parsed};
use super::{CliOptions, CliOutcome, PRODUCT_VERSION, Program};

const DOCTOR: &str = "
Usage: gust doctor [--json] [<url>...]

Names what is wrong with a server and its cluster: the object, since when, and the remedy.
One server tells of all that it hears; name several to tell a server that is down from one
that is cut off. Ends with 0 if nothing is wrong, 1 if something is, 2 if nobody answered.

    <url>                    A monitoring port (default: http://127.0.0.1:8222)
    --json                   Print the document of /doctorz
    --tlsca <file>           Authorities of an https certificate (else the system's)
";

const NODE: &str = "
Usage: gust node rejoin [-c <file>] [-sd <dir>]

For a stopped server whose store the cluster does not take: a copy, an old backup, or one
that was removed. Moves the store into quarantine and deletes nothing. At its next start the
server joins as a new one and gets its replicas from the others. Streams with one replica
stay in the quarantine.
";

const CLUSTER: &str = "
Usage: gust cluster rescue --lost <name>[,<name>...] [--force] [-c <file>] [-sd <dir>]
       gust cluster level [<level>] --server <url> [login flags]

rescue: for servers that are gone for good and took a quorum with them. Run it with the same
names on each surviving server while that is stopped. What only the lost servers had is lost,
acknowledged or not. Without --force it only says what it would do.

level: shows the level of the cluster, or raises it. It rises by itself an hour after all
servers were upgraded; until then they can be downgraded. Log in to the system account:

";

/// What is asked for.
#[derive(Debug, Clone, PartialEq)]
pub enum ClusterCommand {
    /// `doctor`.
    Doctor {
        /// Monitoring ports.
        urls: Vec<String>,
        /// For programs.
        json: bool,
        /// Its TLS settings count.
        access: Access,
    },
    /// `cluster level`; 0 only asks.
    Level(u32, Access),
    /// `cluster rescue`.
    Rescue {
        /// The surviving server.
        server: CliOptions,
        /// Names of the lost ones.
        lost: Vec<String>,
        /// Do it.
        force: bool,
    },
    /// `node rejoin`.
    Rejoin(CliOptions),
}

/// Reads what follows `command`.
pub(super) fn parse(command: &str, args: &[String]) -> CliOutcome {
    let usage = match command {
        "doctor" => DOCTOR.to_owned(),
        "node" => NODE.to_owned(),
        _ => format!("{CLUSTER}{}", access::FLAGS),
    };
    if args.iter().any(|arg| matches!(arg.as_str(), "-h" | "--help")) {
        return super::print(usage);
    }
    let rest = args.get(1..).unwrap_or_default();
    let read = match (command, args.first().map(String::as_str)) {
        ("doctor", _) => doctor(args),
        (_, None | Some("help")) => return super::print(usage),
        ("node", Some("rejoin")) => server(rest).map(ClusterCommand::Rejoin),
        ("cluster", Some("rescue")) => rescue(rest),
        ("cluster", Some("level")) => level(rest),
        (_, Some(word)) => Err(format!("{command} knows no command {word:?}")),
    };
    match read {
        Ok(command) => CliOutcome::Cluster(Box::new(command)),
        Err(reason) => {
            let stderr = format!("gust {PRODUCT_VERSION}: {reason}\n{usage}");
            CliOutcome::Print { stdout: String::new(), stderr, exit: 2 }
        }
    }
}

/// Whether `flag` is among `args`, and the others.
fn switch(args: &[String], flag: &str) -> (bool, Vec<String>) {
    let rest: Vec<String> = args.iter().filter(|arg| *arg != flag).cloned().collect();
    (rest.len() < args.len(), rest)
}

/// The flags of a login, and the words that are no flags.
fn login(args: &[String]) -> Result<(Access, Vec<String>), String> {
    let (tls_first, args) = switch(args, "--tlsfirst");
    let (mut access, mut words) = (Access { tls_first, ..Access::default() }, Vec::new());
    let mut args = args.into_iter();
    while let Some(arg) = args.next() {
        if !arg.starts_with('-') {
            words.push(arg);
            continue;
        }
        let (flag, value) = match arg.split_once('=') {
            Some((flag, value)) => (flag, Some(value.to_owned())),
            None => (arg.as_str(), args.next()),
        };
        let slot = access.slot(flag.trim_start_matches('-'));
        let slot = slot.ok_or_else(|| format!("there is no flag {flag:?}"))?;
        *slot = Some(value.ok_or_else(|| format!("{flag} needs a value"))?);
    }
    Ok((access, words))
}

fn doctor(args: &[String]) -> Result<ClusterCommand, String> {
    let (json, args) = switch(args, "--json");
    let (mut access, mut urls) = login(&args)?;
    urls.extend(access.server.take());
    if urls.is_empty() {
        urls.push("127.0.0.1:8222".to_owned());
    }
    for url in &mut urls {
        match url.split_once("://") {
            None => url.insert_str(0, "http://"),
            Some(("http" | "https", _)) => {}
            Some((other, _)) => return Err(format!("name a monitoring port, not {other}://")),
        }
    }
    Ok(ClusterCommand::Doctor { urls, json, access })
}

fn level(args: &[String]) -> Result<ClusterCommand, String> {
    let (access, words) = login(args)?;
    access.server.as_ref().ok_or("name a server with --server")?;
    access.check()?;
    let level = match words.as_slice() {
        [] => 0,
        [word] => word.parse().map_err(|_| format!("{word:?} is no level"))?,
        _ => return Err("name one level".to_owned()),
    };
    Ok(ClusterCommand::Level(level, access))
}

fn rescue(args: &[String]) -> Result<ClusterCommand, String> {
    let (force, args) = switch(args, "--force");
    let (mut args, mut lost, mut rest) = (args.into_iter(), Vec::new(), Vec::new());
    while let Some(arg) = args.next() {
        let names = match arg.strip_prefix("--lost=") {
            None if arg == "--lost" => args.next(),
            names => names.map(str::to_owned),
        };
        match names {
            Some(names) => lost.extend(names.split(',').map(str::to_owned)),
            None => rest.push(arg),
        }
    }
    if lost.is_empty() {
        return Err("name the servers that are gone for good with --lost".to_owned());
    }
    Ok(ClusterCommand::Rescue { server: server(&rest)?, lost, force })
}

/// The server whose store is meant.
fn server(args: &[String]) -> Result<CliOptions, String> {
    let Parsed { rest, config_file, flags, .. } = flags::parse(args).map_err(|e| e.0)?;
    if let Some(word) = rest.first() {
        return Err(format!("{word:?} is not expected"));
    }
    if config_file.is_none() && flags.store_dir.is_none() {
        return Err("name the store with -c or --store_dir".to_owned());
    }
    let program = Program::Gust.name().to_owned();
    Ok(CliOptions { program, config_file, flags, ..CliOptions::default() })
}
