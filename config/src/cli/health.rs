//! `gust health`: a probe for containers, which have no shell and no curl.

use super::{CliOutcome, Program, fail, print};

const USAGE: &str = "
Usage: gust health [<pid>]

Asks a server on this machine whether it is healthy: /healthz if it has an HTTP monitoring
port, else only whether it accepts clients. The ports are found from the server's command
line and configuration. <pid> is a process id or a pid file; without it, the only server
that runs is meant. Ends with 0 if it is healthy, else with 1 and the reason.

    -h, --help               Show this text
";

/// Reads what follows `health`.
pub(super) fn parse(program: Program, args: &[String]) -> CliOutcome {
    match args {
        [word] if word == "-h" || word == "--help" => print(USAGE.to_owned()),
        [] | [_] => CliOutcome::Health(args.first().cloned()),
        _ => fail(program, "health takes one process id or pid file; see health --help"),
    }
}
