//! The `gust` binary. Under the name `nats-server` it behaves as that program
//! does (contract/core.md §3).

use gust_config::cli::{self, CliOutcome};
use gust_server::{accept_loss, command_line, config_diff, explain, import, probe, run};
use std::io::Write;
use std::process::ExitCode;

fn main() -> ExitCode {
    gust_server::allocator::avoid_huge_pages();
    let mut args = std::env::args();
    let argv0 = args.next().unwrap_or_default();
    let program = std::path::Path::new(&argv0)
        .file_name()
        .and_then(|n| n.to_str())
        .unwrap_or("gust")
        .to_owned();
    let args = command_line::take(&argv0, args.collect());
    match cli::parse(&program, args) {
        CliOutcome::Print { stdout, stderr, exit } => {
            let _ = std::io::stdout().write_all(stdout.as_bytes());
            let _ = std::io::stderr().write_all(stderr.as_bytes());
            ExitCode::from(exit)
        }
        CliOutcome::Explain(request) => explain::run(&request),
        CliOutcome::AcceptLoss(options) => accept_loss::run(&options),
        CliOutcome::ResetPassword(options) => gust_server::reset_password::run(&options),
        CliOutcome::ConfigDiff(request) => config_diff::run(&request),
        CliOutcome::Import(request) => import::run(&request),
        CliOutcome::Health(target) => probe::run(&program, target.as_deref()),
        CliOutcome::Cluster(command) => gust_server::operate::run(&command),
        CliOutcome::Signal(request) => run::signal(&program, &request),
        CliOutcome::Run(options) => run::run(&program, &options),
    }
}
