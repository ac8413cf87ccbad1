//! `gust import`: streams from the files of a stopped nats-server, reported one by one.

mod local;

use crate::ask::Connection;
use crate::jetstream::recovery::store_root;
use crate::load::load;
use gust_config::cli::access::Access;
use gust_config::cli::import::ImportRequest;
use gust_import::{Found, Outcome, Stream, Target};
use local::Local;
use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

/// How long an answer may take. The last one of a restore waits for the disk.
const WAIT: Duration = Duration::from_secs(600);

/// Imports what `request` names; ends well if all of it is there afterwards.
pub fn run(request: &ImportRequest) -> ExitCode {
    match import(request) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("gust: {e}");
            ExitCode::FAILURE
        }
    }
}

fn import(request: &ImportRequest) -> Result<(), String> {
    let streams = select(request)?;
    let mut keys = request.key_files.iter().map(|f| read_key(f)).collect::<Result<Vec<_>, _>>()?;
    let options = request.store.as_ref().map(load).transpose()?.flatten().map(|l| l.options);
    if let Some(js) = options.as_ref().map(|o| &o.jetstream) {
        keys.extend([&js.key, &js.previous_key].into_iter().filter(|k| !k.is_empty()).cloned());
    }
    let mut target: Option<Box<dyn Target>> = match options {
        _ if request.dry_run => None,
        Some(options) => {
            check_apart(&request.from, &store_root(&options.jetstream))?;
            Some(Box::new(Local::start(options)?))
        }
        None => {
            check_one_account(&streams)?;
            let mut connection = Connection::open(&request.access, WAIT)?;
            check_login(&mut connection, request, &streams)?;
            Some(Box::new(Remote { access: request.access.clone(), connection }))
        }
    };
    let mut failed = 0;
    for found in &streams {
        let report = import_stream(found, &keys, request.accept_loss, &mut target);
        failed += usize::from(report.is_err());
        let report = report.unwrap_or_else(|why| format!("FAILED: {why}"));
        let _ = writeln!(std::io::stdout(), "{} > {}: {report}", found.account, found.name);
    }
    match failed {
        0 => Ok(()),
        _ => Err(format!("{failed} of {} streams failed", streams.len())),
    }
}

fn import_stream(
    found: &Found,
    keys: &[String],
    accept_loss: bool,
    target: &mut Option<Box<dyn Target>>,
) -> Result<String, String> {
    let mut stream = Stream::read(found, keys).map_err(|e| e.to_string())?;
    let damage: String = stream.damage.iter().map(|e| format!("\n  {e}")).collect();
    if !damage.is_empty() && !accept_loss {
        return Err(format!(
            "something would be lost; mend the cause, take another replica, or import the {} \
             messages that are whole with --accept-loss{damage}",
            stream.state.messages
        ));
    }
    let outcome = target.as_mut().map(|target| gust_import::restore(&mut stream, &mut **target));
    let verb = match outcome.transpose().map_err(|e| e.to_string())? {
        None => "would import",
        Some(Outcome::Imported) => "imported",
        Some(Outcome::Present) => return Ok("already there".to_owned()),
    };
    let notes: String = stream.notes.iter().map(|note| format!("\n  {note}")).collect();
    let (state, consumers) = (&stream.state, stream.consumers.len());
    Ok(format!(
        "{verb} {} messages up to sequence {}, {consumers} consumers{damage}{notes}",
        state.messages, state.last_seq
    ))
}

fn select(request: &ImportRequest) -> Result<Vec<Found>, String> {
    let mut streams = gust_import::find(&request.from).map_err(|e| e.to_string())?;
    streams.retain(|s| request.account.as_ref().is_none_or(|account| *account == s.account));
    streams.retain(|s| request.streams.is_empty() || request.streams.contains(&s.name));
    let account = request.account.as_ref().map(|a| format!(" in account {a}")).unwrap_or_default();
    let from = request.from.join(", ");
    match request.streams.iter().find(|name| !streams.iter().any(|s| s.name == **name)) {
        Some(name) => Err(format!("{from} has no stream {name}{account}; --dry-run lists them")),
        None if streams.is_empty() => Err(format!(
            "{from} has no streams of nats-server{account}; its log names the \"Store Directory\""
        )),
        None => Ok(streams),
    }
}

fn read_key(file: &str) -> Result<String, String> {
    let key = std::fs::read_to_string(file).map_err(|e| format!("reading key file {file}: {e}"))?;
    Ok(key.trim_end_matches(['\r', '\n']).to_owned())
}

/// Refuses a new store at `root` that would lie among the files of an old one.
fn check_apart(from: &[String], root: &Path) -> Result<(), String> {
    let absolute = std::path::absolute(root).map_err(|e| format!("{}: {e}", root.display()))?;
    let existing = absolute.ancestors().find_map(|dir| dir.canonicalize().ok()).unwrap_or_default();
    let files = |dir: &Path| dir.join("jetstream").canonicalize().or_else(|_| dir.canonicalize());
    match from.iter().find(|dir| files(dir.as_ref()).is_ok_and(|old| existing.starts_with(old))) {
        Some(dir) => Err(format!(
            "the new store {} would lie in that of nats-server, {dir}: give it another store_dir",
            root.display()
        )),
        None => Ok(()),
    }
}

/// A connection is in one account, which must not get the streams of others.
fn check_one_account(streams: &[Found]) -> Result<(), String> {
    let accounts: BTreeSet<&str> = streams.iter().map(|s| s.account.as_str()).collect();
    if accounts.len() == 1 {
        return Ok(());
    }
    Err(format!(
        "the store has streams of the accounts {}: import each with --account and a login of it",
        Vec::from_iter(accounts).join(", ")
    ))
}

/// Names the account of the login, and refuses one that other streams of the store belong to.
fn check_login(
    connection: &mut Connection,
    request: &ImportRequest,
    streams: &[Found],
) -> Result<(), String> {
    // A login may lack the permission to ask.
    let answer = connection.request("$SYS.REQ.USER.INFO", b"", b"").unwrap_or_default();
    let answer: serde_json::Value = serde_json::from_slice(&answer).unwrap_or_default();
    let Some(account) = answer["data"]["account"].as_str() else { return Ok(()) };
    let owns = |streams: &[Found]| streams.iter().any(|s| s.account == account);
    if !owns(streams) && owns(&gust_import::find(&request.from).map_err(|e| e.to_string())?) {
        return Err(format!("this is a login of account {account}: use one of --account"));
    }
    let _ = writeln!(std::io::stdout(), "Importing into account {account}");
    Ok(())
}

/// A running server.
struct Remote {
    access: Access,
    connection: Connection,
}

impl Target for Remote {
    /// Checking a large stream takes longer than a server waits for a PONG.
    fn begin(&mut self, _account: &str) -> Result<(), String> {
        self.connection = Connection::open(&self.access, WAIT)?;
        Ok(())
    }

    fn request(
        &mut self,
        _account: &str,
        subject: &str,
        headers: &[u8],
        body: &[u8],
    ) -> Result<Vec<u8>, String> {
        self.connection.request(subject, headers, body)
    }

    fn max_payload(&self) -> usize {
        self.connection.info["max_payload"].as_u64().map_or(usize::MAX, |n| n as usize)
    }

    fn is_clustered(&self) -> bool {
        self.connection.info["cluster"].is_string()
    }
}
