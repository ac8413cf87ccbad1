//! `gust health`: asks a server on this machine how it is.

use crate::{load, signals};
use gust_config::cli::{self, CliOutcome};
use gust_config::options::HttpOptions;
use serde_json::Value;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::process::ExitCode;
use std::time::Duration;

/// How long the server may be silent.
const WAIT: Duration = Duration::from_secs(10);
/// Most bytes that are read of its answer.
const MAX_ANSWER: u64 = 1 << 20;

/// Ends well if the server with this process id or pid file is healthy; without one, the only
/// server that runs.
pub fn run(program: &str, target: Option<&str>) -> ExitCode {
    match probe(target) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("{program}: {e}");
            ExitCode::FAILURE
        }
    }
}

fn probe(target: Option<&str>) -> Result<(), String> {
    let pid = match target {
        Some(target) => signals::pid_of(target)?,
        None => signals::only_running("nats-server").or_else(|_| signals::only_running("gust"))?,
    };
    let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline"))
        .map_err(|e| format!("reading the command line of process {pid}: {e}"))?;
    let mut args = line.split_terminator('\0');
    let CliOutcome::Run(mut cli) = cli::parse(args.next().unwrap_or_default(), args) else {
        return Err(format!("process {pid} is no server"));
    };
    // Logins in these are blanked there, and they say nothing about the ports in question.
    // Loading `serve` would write to the node's directory.
    (cli.flags.routes, cli.flags.cluster, cli.flags.serve) = (None, None, None);
    // Paths may be relative. Who may not look there is told below if a file is not found.
    let _ = std::env::set_current_dir(format!("/proc/{pid}/cwd"));
    let options = load::load(&cli)?.ok_or("the process only checks a configuration")?.options;
    if options.http.port <= 0 {
        let port = options.listen.port;
        let connected = connect(&options.listen.host, port).map(drop);
        return connected.map_err(|e| format!("port {port} accepts no clients: {e}"));
    }
    let health = healthz(&options.http, "")
        .map_err(|e| format!("asking /healthz on port {}: {e}", options.http.port))?;
    match health["status"] == "ok" {
        true => Ok(()),
        false => Err(health["error"].as_str().map_or_else(|| health.to_string(), str::to_owned)),
    }
}

/// The document that `/healthz` with this query gives on the plain monitoring port.
pub(crate) fn healthz(http: &HttpOptions, query: &str) -> io::Result<Value> {
    let mut server = connect(&http.host, http.port)?;
    let base = http.base_path.trim_end_matches('/');
    write!(server, "GET {base}/healthz{query} HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
    let mut answer = String::new();
    server.take(MAX_ANSWER).read_to_string(&mut answer)?;
    Ok(serde_json::from_str(answer.split_once("\r\n\r\n").unwrap_or_default().1)?)
}

fn connect(host: &str, port: i64) -> io::Result<TcpStream> {
    let port = u16::try_from(port).map_err(|_| io::Error::other("it is chosen at random"))?;
    let host = if matches!(host, "" | "0.0.0.0" | "::") { "127.0.0.1" } else { host };
    let stream = TcpStream::connect((host, port))?;
    stream.set_read_timeout(Some(WAIT))?;
    Ok(stream)
}
