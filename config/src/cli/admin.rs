//! `gust admin …`: the way back into the console.

use super::flags::{self, Parsed};
use super::{CliOptions, CliOutcome, Program, fail, print};

const USAGE: &str = "
Usage: gust admin reset-password [flags]

Prints a token for somebody who is locked out of the console. It works once, within an
hour, and sets the password of one user or makes a new admin. Run this on the machine of
any node; the server needs no restart. Ends with 0, or with 1 if it failed.

    [flags]                  Those the server is started with; they tell the store:
    --data <dir>             The directory of gust serve
    -c, --config <file>      Its configuration file
    -sd, --store_dir <dir>   Its store directory
    -h, --help               Show this text
";

/// Reads what follows `admin`.
pub(super) fn parse(args: &[String]) -> CliOutcome {
    let refuse = |why: &str| fail(Program::Gust, &format!("{why}\n{USAGE}"));
    let args = match args.split_first().map(|(word, rest)| (word.as_str(), rest)) {
        Some(("reset-password", rest)) => rest,
        None | Some(("help" | "-h" | "--help", _)) => return print(USAGE.to_owned()),
        Some((word, _)) => return refuse(&format!("admin knows no command {word:?}")),
    };
    let as_store = |arg: &String| match arg.strip_prefix("--data") {
        Some(rest) if rest.is_empty() || rest.starts_with('=') => format!("--store_dir{rest}"),
        _ => arg.clone(),
    };
    match flags::parse(&args.iter().map(as_store).collect::<Vec<_>>()) {
        Err(e) => refuse(&e.0),
        Ok(Parsed { help: true, .. }) => print(USAGE.to_owned()),
        Ok(Parsed { rest, .. }) if !rest.is_empty() => {
            refuse("it takes flags only: name and password are typed in the console")
        }
        Ok(Parsed { config_file, flags, .. }) => {
            let program = Program::Gust.name().to_owned();
            let options = CliOptions { program, config_file, check_config: false, flags };
            CliOutcome::ResetPassword(Box::new(options))
        }
    }
}
