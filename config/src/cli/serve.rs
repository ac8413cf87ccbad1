//! `gust serve`: a server that is set up in the console and not by a file.

use super::flags::{self, Flags, Parsed};
use super::{CliOptions, CliOutcome, Program, fail, print};

const USAGE: &str = "
Usage: gust serve --data <dir> [--join <host:port> --token <token>] [flags]

Runs a managed node. The log has a link to its console; clients are let in once
messaging is enabled there. Accounts, credentials and settings are made in the console
and are the same on all nodes.

    --data <dir>             Where everything of this node is kept
    --join <host:port>       Cluster port of a node that is there already
    --token <token>          The cluster's token; Settings in the console shows the line.
                             Both are needed at the first start only
    -n, --name <name>        Name of this node (default: made from the host's)
    -p, --port <port>        Port for clients (default: 4222)
    --cluster <url>          Where other nodes connect (default: nats://0.0.0.0:6222)
    --cluster_name <name>    Name of a new cluster (default: gust)
    --admin_port <port>      Port of the console (default: 8322)
    -c, --config <file>      What the console does not set: TLS, admin { listen }, limits
    -h, --help               Show this text; gust -h has all other flags
";

/// The flags that only `gust serve` has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Serve {
    /// The node's directory.
    pub data: Option<String>,
    /// `host:port` of a node of the cluster to join.
    pub join: Option<String>,
    /// That cluster's token.
    pub token: Option<String>,
}

/// Reads what follows `serve`.
pub(super) fn parse(args: &[String]) -> CliOutcome {
    match request(args) {
        Ok(Some(options)) => CliOutcome::Run(Box::new(options)),
        Ok(None) => print(USAGE.to_owned()),
        Err(reason) => fail(Program::Gust, &format!("{reason}; gust serve -h lists the flags")),
    }
}

/// `None`: help is wanted.
fn request(args: &[String]) -> Result<Option<CliOptions>, String> {
    let flags = Flags { serve: Some(Serve::default()), ..Flags::default() };
    let parsed = flags::parse_into(Parsed { flags, ..Parsed::default() }, args).map_err(|e| e.0)?;
    let Parsed { rest, help, config_file, flags, check_config, signal, .. } = parsed;
    let serve = flags.serve.clone().unwrap_or_default();
    let wrong = match () {
        () if help => return Ok(None),
        () if !rest.is_empty() => "serve takes flags only",
        () if check_config || signal.is_some() => "-t and --signal go without serve",
        () if serve.data.is_none_or(|dir| dir.is_empty()) => "name a directory with --data",
        () if serve.join.is_some() != serve.token.is_some() => "--join and --token go together",
        () => {
            let program = Program::Gust.name().to_owned();
            return Ok(Some(CliOptions { program, config_file, check_config, flags }));
        }
    };
    Err(wrong.to_owned())
}
