//! `gust import`: streams from the files of a stopped nats-server.

use super::access::{self, Access};
use super::flags::Flags;
use super::{CliOptions, CliOutcome, Program, fail, print};

const USAGE: &str = "
Usage: gust import --from <dir> (-c <file> | -sd <dir> | --server <url> | --dry-run) [flags]

Copies streams, with sequences, times, headers, consumers and their positions, from the
file store of a stopped nats-server (2.10 to 2.15), in which nothing is changed. Each
stream comes as a whole or not at all; an import that was interrupted can be repeated.
Ends with 0 if all streams are there, else with 1.

    --from <dir>             store_dir of nats-server; for a cluster, once for each server
    --account <name>         Only the streams of this account
    --stream <name>          Only this stream; may be repeated
    --key-file <file>        Key of an encrypted store, if it is not the one in --config;
                             may be repeated
    --accept-loss            Import what is whole of a damaged stream
    --dry-run                Check and report, import nothing
    -h, --help               Show this text

Into the store of a single server that is stopped, all accounts at once:
    -c, --config <file>      Its configuration file
    -sd, --store_dir <dir>   Its store directory

Into a running server or cluster, one account at a time:
    --server <url>           Any of its servers; the streams go to the account of the login
";

/// What is imported, and where to.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ImportRequest {
    /// Store directories of nats-server; at least one.
    pub from: Vec<String>,
    /// The only account to import.
    pub account: Option<String>,
    /// The only streams to import; none: all.
    pub streams: Vec<String>,
    /// Files with a key each.
    pub key_files: Vec<String>,
    /// Damaged streams come without what cannot be read.
    pub accept_loss: bool,
    /// Nothing is imported.
    pub dry_run: bool,
    /// The stopped server whose store gets the streams.
    pub store: Option<CliOptions>,
    /// The running server that gets them, without `store`.
    pub access: Access,
}

/// Reads what follows `import`.
pub(super) fn parse(args: &[String]) -> CliOutcome {
    if args.is_empty() || args.iter().any(|arg| arg == "-h" || arg == "--help") {
        return print(format!("{USAGE}{}", access::FLAGS));
    }
    match request(args) {
        Ok(request) => CliOutcome::Import(Box::new(request)),
        Err(reason) => fail(Program::Gust, &format!("{reason}; see gust import --help")),
    }
}

fn request(args: &[String]) -> Result<ImportRequest, String> {
    let (mut r, mut config_file, mut store_dir) = (ImportRequest::default(), None, None);
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let (flag, given) = arg.split_once('=').map_or((&**arg, None), |(f, v)| (f, Some(v)));
        let mut value = || {
            let value = given.map(str::to_owned).or_else(|| args.next().cloned());
            value.filter(|v| !v.is_empty()).ok_or_else(|| format!("{flag} needs a value"))
        };
        match flag.strip_prefix("--").or_else(|| flag.strip_prefix('-')).unwrap_or_default() {
            "from" => r.from.push(value()?),
            "account" => r.account = Some(value()?),
            "stream" => r.streams.push(value()?),
            "key-file" => r.key_files.push(value()?),
            "c" | "config" => config_file = Some(value()?),
            "sd" | "store_dir" => store_dir = Some(value()?),
            "accept-loss" if given.is_none() => r.accept_loss = true,
            "dry-run" if given.is_none() => r.dry_run = true,
            "tlsfirst" if given.is_none() => r.access.tls_first = true,
            name => {
                let slot = r.access.slot(name).ok_or_else(|| format!("{arg} is not expected"))?;
                *slot = Some(value()?);
            }
        }
    }
    r.access.check()?;
    if config_file.is_some() || store_dir.is_some() {
        let flags = Flags { store_dir, jetstream: Some(true), ..Flags::default() };
        let program = Program::Gust.name().to_owned();
        r.store = Some(CliOptions { program, config_file, flags, ..CliOptions::default() });
    }
    match (&r.store, &r.access.server) {
        _ if r.from.is_empty() => Err("name the store of nats-server with --from".to_owned()),
        (Some(_), Some(_)) => Err("import into a store or into a --server, not both".to_owned()),
        (None, None) if !r.dry_run => Err("say where to with -c, -sd or --server".to_owned()),
        _ => Ok(r),
    }
}
