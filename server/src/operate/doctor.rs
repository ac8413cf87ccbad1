//! `gust doctor`: asks monitoring ports for `/doctorz` and puts the answers together.

use crate::ask::secure;
use crate::clock::{self, rfc3339};
use crate::monitor::doctorz::doctorz;
use crate::monitor::text::uptime;
use gust_cluster::doctor::Report;
use gust_cluster::status::Status;
use gust_config::cli::access::Access;
use gust_config::url::Url;
use gust_trust::resolver::url::UrlSource;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;

/// How long a server may take to answer.
const PATIENCE: Duration = Duration::from_secs(3);
const SECOND: i64 = 1_000_000_000;

#[derive(Deserialize)]
struct Answer {
    servers: Vec<Status>,
}

/// What to print, and the exit code. An error: nobody answered.
pub(super) fn run(urls: &[String], json: bool, access: &Access) -> Result<(String, u8), String> {
    let is_secure = urls.iter().any(|url| url.starts_with("https"));
    let tls = is_secure.then(|| secure::config(access)).transpose()?.map(Arc::new);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|e| e.to_string())?;
    let asked: Vec<_> = urls
        .iter()
        .map(|url| runtime.spawn(ask(url.clone(), UrlSource::new(url, tls.clone()))))
        .collect();
    let (mut servers, mut failed) = (Vec::new(), Vec::new());
    for answer in asked {
        match runtime.block_on(answer).map_err(|e| e.to_string())? {
            Ok(answer) => servers.extend(answer.servers),
            Err(why) => failed.push(why),
        }
    }
    // A look-up of a name that hangs is not waited for.
    runtime.shutdown_background();
    if servers.is_empty() {
        return Err(format!(
            "{}\nName the monitoring port (-m) of a running server.",
            failed.join("\n")
        ));
    }
    let report = Report::of(servers);
    let code = u8::from(!report.findings.is_empty() || !failed.is_empty());
    if json {
        let mut document = doctorz(&report);
        document["unanswered"] = failed.into();
        return Ok((format!("{document:#}\n"), code));
    }
    Ok((describe(&report, &failed), code))
}

async fn ask(url: String, source: UrlSource) -> Result<Answer, String> {
    // Without its password.
    let url = Url::parse(&url).ok_or("one of the addresses is no URL")?.to_string();
    let body = tokio::time::timeout(PATIENCE, source.get("doctorz")).await;
    let body = body.map_err(|_| format!("{url} does not answer"))?.map_err(|e| e.to_string())?;
    serde_json::from_str(&body).map_err(|e| format!("{url} does not answer as gust does: {e}"))
}

fn describe(report: &Report, failed: &[String]) -> String {
    let width = report.servers.iter().map(|s| s.name.len()).max().unwrap_or(0);
    let mut lines = Vec::new();
    for s in &report.servers {
        let registry = if s.meta_leader { " and the registry" } else { "" };
        let state = match s.jetstream {
            true => format!(
                "{} MiB free, leads {} of {} replicated streams{registry}",
                s.free >> 20,
                s.leads,
                s.replicas
            ),
            false => "no JetStream".to_owned(),
        };
        lines.push(format!("{:width$}  gust {}, {state}", s.name, s.version));
    }
    lines.extend(failed.iter().cloned());
    for (f, seen_by) in &report.findings {
        let (since, age) =
            (rfc3339(f.since / SECOND * SECOND), clock::wall().saturating_sub(f.since).max(0));
        lines.push(format!(
            "\n{} {}: {}",
            f.kind.severity().to_uppercase(),
            f.kind.name(),
            f.object()
        ));
        lines.push(format!("  what:   {}", f.what));
        lines.push(format!("  since:  {since} ({}), seen by {}", uptime(age), seen_by.join(", ")));
        lines.push(format!("  remedy: {}", f.remedy));
    }
    for s in &report.servers {
        for (kind, count) in &s.faults {
            if *count > s.findings.iter().filter(|f| f.kind.name() == *kind).count() as u64 {
                lines.push(format!("\n{} sees {count} of {kind}; the first are listed.", s.name));
            }
        }
    }
    if report.findings.is_empty() {
        lines.push("\nNo faults found.".to_owned());
    }
    lines.join("\n") + "\n"
}
