//! The commands that look after a cluster: `gust doctor`, `gust cluster …`, `gust node …`.

use crate::ask;
use gust_config::cli::access::Access;
use gust_config::cli::cluster::ClusterCommand;
use serde_json::json;
use std::io::Write;
use std::process::ExitCode;

mod doctor;
mod store;

/// Runs one and prints its result. Ends with 2 if it fails.
pub fn run(command: &ClusterCommand) -> ExitCode {
    let result = match command {
        ClusterCommand::Doctor { urls, json, access } => doctor::run(urls, *json, access),
        ClusterCommand::Level(to, access) => level(*to, access).map(|text| (text, 0)),
        ClusterCommand::Rejoin(server) => store::rejoin(server).map(|text| (text, 0)),
        ClusterCommand::Rescue { server, lost, force } => {
            store::rescue(server, lost, *force).map(|text| (text, u8::from(!force)))
        }
    };
    match result {
        Ok((text, code)) => {
            // Who has closed the other end of the pipe still wants the exit code.
            let _ = std::io::stdout().write_all(text.as_bytes());
            ExitCode::from(code)
        }
        Err(e) => {
            eprintln!("gust: {}", e.trim_end());
            ExitCode::from(2)
        }
    }
}

fn level(level: u32, access: &Access) -> Result<String, String> {
    let body = json!({ "level": level }).to_string();
    let answer =
        ask::request(access, |_| Ok("$JS.API.META.LEVEL".to_owned()), &body).map_err(|e| {
            format!("{e}\nIt takes a user of the system account, and a cluster with a leader.")
        })?;
    if let Some(why) = answer["error"]["description"].as_str() {
        return Err(why.to_owned());
    }
    let mut text = format!("The cluster is at level {}.\n", answer["level"]);
    for (name, level) in answer["servers"].as_object().into_iter().flatten() {
        text += &match level.as_u64() {
            Some(level) => format!("  {name} understands level {level}\n"),
            None => format!("  {name} is not connected\n"),
        };
    }
    Ok(text)
}
