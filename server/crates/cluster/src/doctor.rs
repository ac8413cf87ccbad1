//! What is wrong with a cluster, as data. Each server examines itself and tells the others in
//! its [`Status`]; a [`Report`] puts these together.

use crate::status::Status;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A kind of fault. Causes come before their effects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// There is no route to a server, or its JetStream is off.
    ServerDown,
    /// A server is connected and says nothing: frozen, or its packets are dropped.
    ServerSilent,
    /// A server runs, and some of the others do not hear it.
    ServerCutOff,
    /// A store is a copy, an old backup, or belongs to another cluster.
    StoreCopied,
    /// A server was removed, or is being removed.
    ServerRemoved,
    /// Writing failed, or files went away.
    DiskFailed,
    /// There is no room for publishes.
    DiskFull,
    /// Syncs take long.
    DiskSlow,
    /// Stored data cannot be read, or is missing.
    Damage,
    /// A group has no leader.
    NoQuorum,
    /// A group has work and does not move.
    Stalled,
    /// A replica lacks what its leader has.
    ReplicaBehind,
    /// A stream does not have the replicas it is to have.
    ReplicaReplacing,
    /// Files were set aside.
    Quarantine,
    /// Clocks differ.
    ClockSkew,
    /// An older server keeps the cluster's level down, or is below it.
    LevelHeldBack,
    /// Anything else, also kinds that only newer servers know.
    #[serde(other)]
    Other,
}

impl Fault {
    /// All of them.
    pub const ALL: [Fault; 17] = [
        Fault::ServerDown,
        Fault::ServerSilent,
        Fault::ServerCutOff,
        Fault::StoreCopied,
        Fault::ServerRemoved,
        Fault::DiskFailed,
        Fault::DiskFull,
        Fault::DiskSlow,
        Fault::Damage,
        Fault::NoQuorum,
        Fault::Stalled,
        Fault::ReplicaBehind,
        Fault::ReplicaReplacing,
        Fault::Quarantine,
        Fault::ClockSkew,
        Fault::LevelHeldBack,
        Fault::Other,
    ];

    /// Its name in documents, subjects and metrics.
    pub fn name(self) -> String {
        let name = serde_json::to_value(self).unwrap_or_default();
        name.as_str().unwrap_or_default().to_owned()
    }

    /// `critical` if something is refused or a server is missing, otherwise `warning`.
    pub fn severity(self) -> &'static str {
        match self {
            Fault::ServerRemoved
            | Fault::DiskSlow
            | Fault::ReplicaBehind
            | Fault::ReplicaReplacing
            | Fault::Quarantine
            | Fault::ClockSkew
            | Fault::LevelHeldBack => "warning",
            _ => "critical",
        }
    }

    /// How long it has to last before it is named, ns: elections and restarts are no faults.
    fn grace(self) -> i64 {
        match self {
            Fault::ServerDown | Fault::ServerSilent | Fault::ClockSkew => 900_000_000,
            Fault::NoQuorum | Fault::ReplicaBehind => 3_000_000_000,
            _ => 0,
        }
    }
}

/// One fault of one object. It holds no secrets: anybody may read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Its kind.
    pub kind: Fault,
    /// The server it concerns; empty: a group as a whole.
    pub server: String,
    /// The account of `stream`.
    pub account: String,
    /// The stream it concerns; empty: a server, or the registry.
    pub stream: String,
    /// When it was first seen, ns since the epoch.
    pub since: i64,
    /// What is wrong.
    pub what: String,
    /// What to do.
    pub remedy: String,
}

type Key = (Fault, String, String, String);

impl Finding {
    /// One that begins when [`Findings::update`] first gets it.
    pub fn new(kind: Fault, server: &str, what: impl Into<String>, remedy: &str) -> Self {
        let (server, what, remedy) = (server.to_owned(), what.into(), remedy.to_owned());
        let (account, stream) = Default::default();
        Self { kind, server, account, stream, since: i64::MAX, what, remedy }
    }

    /// The same about a stream.
    pub fn of_stream(self, account: &str, stream: &str) -> Self {
        Self { account: account.to_owned(), stream: stream.to_owned(), ..self }
    }

    /// What it concerns, for people.
    pub fn object(&self) -> String {
        match (self.server.as_str(), self.stream.as_str()) {
            ("", "") => "the registry of streams".to_owned(),
            (server, "") => format!("server {server}"),
            ("", stream) => format!("stream '{} > {stream}'", self.account),
            (server, stream) => format!("stream '{} > {stream}' on {server}", self.account),
        }
    }

    fn key(&self) -> Key {
        (self.kind, self.server.clone(), self.account.clone(), self.stream.clone())
    }

    fn is_absence(&self) -> bool {
        matches!(self.kind, Fault::ServerDown | Fault::ServerSilent)
    }
}

/// What one server finds, from one look to the next.
#[derive(Debug, Default)]
pub struct Findings {
    /// With the time of the look that saw it first, and whether it has outlasted its grace.
    open: BTreeMap<Key, (Finding, i64, bool)>,
}

impl Findings {
    /// Takes all that is wrong at `now`. Returns what is named from now on, and what no longer is.
    pub fn update(&mut self, found: Vec<Finding>, now: i64) -> (Vec<Finding>, Vec<Finding>) {
        let mut before = std::mem::take(&mut self.open);
        let mut begun = Vec::new();
        for mut finding in found {
            let key = finding.key();
            if self.open.contains_key(&key) {
                continue;
            }
            let known = before.remove(&key).map(|(old, seen, named)| (old.since, seen, named));
            let (since, seen, was_named) = known.unwrap_or((now, now, false));
            finding.since = finding.since.min(since);
            let is_named = now - seen >= finding.kind.grace();
            if is_named && !was_named {
                begun.push(finding.clone());
            }
            self.open.insert(key, (finding, seen, is_named));
        }
        let ended = before.into_values().filter_map(|(old, _, named)| named.then_some(old));
        (begun, ended.collect())
    }

    /// Those that have outlasted their grace, by kind.
    pub fn named(&self) -> impl Iterator<Item = &Finding> {
        self.open.values().filter_map(|(finding, _, named)| named.then_some(finding))
    }
}

/// What several servers say, put together.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Each fault once, with the names of the servers that see it; causes first.
    pub findings: Vec<(Finding, Vec<String>)>,
    /// The servers that were heard, by name.
    pub servers: Vec<Status>,
}

impl Report {
    /// Of two statuses of one server the later one counts.
    pub fn of(mut servers: Vec<Status>) -> Self {
        servers.sort_by(|a, b| a.name.cmp(&b.name).then(b.clock.cmp(&a.clock)));
        servers.dedup_by(|a, b| a.name == b.name);
        let running: BTreeSet<&str> =
            servers.iter().filter(|s| s.jetstream).map(|s| s.name.as_str()).collect();
        let missed = |name: &str| {
            let all = servers.iter().flat_map(|s| &s.findings);
            all.filter(|f| f.is_absence() && f.server == name).count()
        };
        let mut all = BTreeMap::<Key, (Finding, Vec<String>)>::new();
        for status in &servers {
            for mut finding in status.findings.iter().cloned() {
                if finding.is_absence() && running.contains(finding.server.as_str()) {
                    // Who is cut off from all misses all, and that is not their fault.
                    if missed(&status.name) > missed(&finding.server) {
                        continue;
                    }
                    let cut = Finding::new(Fault::ServerCutOff, &finding.server, CUT, MEND);
                    finding = Finding { since: finding.since, ..cut };
                }
                let since = finding.since;
                let (known, seen_by) = all.entry(finding.key()).or_insert((finding, Vec::new()));
                known.since = known.since.min(since);
                seen_by.push(status.name.clone());
            }
        }
        Self { findings: all.into_values().collect(), servers }
    }
}

const CUT: &str = "it runs, but not all other servers hear it";
const MEND: &str = "check network, firewall and routes between it and the servers that see this";

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    fn misses(name: &str, others: &[&str]) -> Status {
        let findings = others.iter().map(|o| Finding::new(Fault::ServerDown, o, "", "")).collect();
        Status { name: name.to_owned(), jetstream: true, findings, ..Status::default() }
    }

    fn named(servers: Vec<Status>) -> Vec<String> {
        let all = Report::of(servers).findings.into_iter();
        all.map(|(f, by)| format!("{} {} {}", f.kind.name(), f.server, by.concat())).collect()
    }

    #[test]
    fn a_server_that_somebody_hears_is_cut_off_and_not_down() {
        let (a, b) = (misses("a", &["c"]), misses("b", &["c"]));
        assert_eq!(named(vec![a.clone(), b.clone(), a.clone()]), ["server_down c ab"]);
        assert_eq!(named(vec![a.clone(), b, misses("c", &["a", "b"])]), ["server_cut_off c ab"]);
        let one_link = vec![a, misses("b", &[]), misses("c", &["a"])];
        assert_eq!(named(one_link), ["server_cut_off a c", "server_cut_off c a"]);
    }

    #[test]
    fn a_fault_is_named_once_it_lasts_and_keeps_its_beginning() {
        let mut findings = Findings::default();
        let mut look = |count, at| {
            let found = vec![Finding::new(Fault::NoQuorum, "", "", ""); count];
            let (begun, ended) = findings.update(found, at * SECOND);
            (begun.len(), ended.len(), findings.named().next().map(|f| f.since / SECOND))
        };
        assert_eq!([look(1, 1), look(0, 2), look(1, 5)], [(0, 0, None); 3]);
        assert_eq!([look(2, 8), look(1, 9)], [(1, 0, Some(5)), (0, 0, Some(5))]);
        assert_eq!(look(0, 10), (0, 1, None));
    }

    #[test]
    fn a_kind_of_a_newer_server_is_read() {
        assert_eq!(serde_json::from_str::<Fault>("\"flood\"").unwrap(), Fault::Other);
    }
}
