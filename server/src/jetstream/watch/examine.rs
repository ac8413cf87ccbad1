//! From what a server sees to findings: what is wrong, and what to do about it.

use super::survey::{Survey, Watched};
use crate::health::{Cause, Reason};
use crate::jetstream::cluster::{Cluster, peer};
use crate::jetstream::{JetStream, admission, fleet, health};
use crate::server::Server;
use gust_cluster::doctor::{Fault, Finding};
use gust_jetstream::registry::{Asset, server_of};
use gust_node::condition::{Condition, Progress};
use std::collections::VecDeque;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const MS: i64 = 1_000_000;
/// Syncs are slow if they take this long on average, ns, over so many looks.
const SLOW: (u64, usize) = (200 * MS as u64, 10);
/// Clocks may differ by so much, ns.
const SKEW: i64 = 500 * MS;
/// A shard that has not answered for so long is stuck, ns.
const STUCK: i64 = 5_000 * MS;
/// A server with a copied store that was refused tries again within this time.
const RETRY: Duration = Duration::from_secs(5);

const START: &str = "start it, or mend the network to it; if it is gone for good: `nats server cluster peer-remove`";
const THAW: &str = "see whether its process or machine is stopped or overloaded, and whether packets to it are dropped";
const QUORUM: &str =
    "bring the missing servers back; if they are gone for good: `gust cluster rescue`";
const OFFLINE: &str =
    "bring its server back; to give the messages up: `nats req '$JS.API.STREAM.DELETE.<name>' ''`";
const HEALS: &str =
    "none: the replica is made anew from the others while they have a quorum; check this disk";
const REPAIR: &str = "put the files back or restore the stream from a backup; `gust store accept-loss` goes on without what is lost";
const DISK: &str = "check the disk and its mount, then restart the server";
const WAITS: &str = "check disk, load and network of the servers that it waits for";

/// What is wrong with the server apart from its streams. `barred`: why JetStream is off.
pub(super) fn process(server: &Server, barred: Option<Finding>) -> Vec<Finding> {
    let board = server.health.by_cause().into_iter();
    let board = board.filter(|(cause, _)| barred.is_none() || *cause != Cause::JetStreamOff);
    let mut all: Vec<_> = board.filter_map(|(cause, why)| of_board(server, cause, why)).collect();
    all.extend(barred);
    // Who is not taken itself blames nobody.
    let is_taken = || server.jetstream.get().is_some_and(|js| !js.is_on_probation());
    if let Some((first, second, at)) = &*server.routes.twins.lock()
        && at.elapsed() < RETRY
        && (*first != server.name || is_taken())
    {
        let why = format!("it has the same store as {first}: one of them is a copy");
        all.push(admission::refusal(Fault::StoreCopied, second, why));
    }
    all
}

/// Says so if this server runs on a copy: the one whose name the store bears runs too.
pub(super) fn own_copy(server: &Server) -> Option<Finding> {
    let (first, second, _) =
        server.routes.twins.lock().clone().filter(|t| t.2.elapsed() < RETRY)?;
    let assets = server.jetstream.get().filter(|js| js.is_on_probation())?.assets.clone();
    let owner = assets.servers().into_iter().find(|s| s.replica == assets.replica())?.name;
    let why = format!("its store is a copy of that of {owner}, which runs");
    // The name can be out of date after a swap: whom the cluster has taken is no copy.
    (first == server.name && second == owner && assets.leader() == 0)
        .then(|| admission::refusal(Fault::StoreCopied, &first, why))
}

fn of_board(server: &Server, cause: Cause, reason: Reason) -> Option<Finding> {
    let (kind, remedy) = match cause {
        // These are examined here.
        Cause::Apart | Cause::Stalled => return None,
        Cause::StoreGone | Cause::Registry => (Fault::DiskFailed, DISK),
        Cause::Lost => (Fault::Damage, REPAIR),
        Cause::ForeignStreams => (Fault::Quarantine, "import them, or move them away"),
        _ => (Fault::Other, "the log of the server says more"),
    };
    Some(
        Finding::new(kind, &server.name, reason.text, remedy)
            .of_stream(&reason.account, &reason.stream),
    )
}

/// Remembers what it takes to judge the disk.
#[derive(Default)]
pub(super) struct Examiner {
    /// Syncs and the time in them, at the last looks.
    syncs: VecDeque<(u64, u64)>,
}

impl Examiner {
    /// What is wrong with JetStream here, and with the other servers as seen from here.
    pub fn examine(&mut self, server: &Server, js: &JetStream, survey: &Survey) -> Vec<Finding> {
        let mut look = Look { server, js, present: fleet::present(js), found: Vec::new() };
        if let Some(mean) = self.slow_syncs(js) {
            let what =
                format!("a sync takes {} ms on average, and acks wait for it", mean / MS as u64);
            look.here(Fault::DiskSlow, what, "take other load off this disk, or use a faster one");
        }
        look.store();
        if let Some((shard, _)) = survey.asked.iter().find(|(_, (_, at))| survey.at - at > STUCK) {
            look.here(Fault::Stalled, format!("shard {shard} does not answer"), DISK);
        }
        survey.streams.iter().for_each(|(group, watched)| look.replica(*group, watched));
        if let Some(cluster) = &js.cluster {
            look.servers(cluster);
            look.clocks(cluster);
            look.levels();
            look.registry(survey);
            look.placement(survey);
        }
        look.found
    }

    fn slow_syncs(&mut self, js: &JetStream) -> Option<u64> {
        let now = (js.lane.state.syncs.load(Relaxed), js.lane.state.sync_ns.load(Relaxed));
        self.syncs.push_front(now);
        self.syncs.truncate(SLOW.1);
        let then = self.syncs.back()?;
        let syncs = now.0.checked_sub(then.0).filter(|syncs| *syncs >= 3)?;
        Some(now.1.saturating_sub(then.1) / syncs).filter(|mean| *mean >= SLOW.0)
    }
}

struct Look<'a> {
    server: &'a Server,
    js: &'a JetStream,
    present: Vec<u64>,
    found: Vec<Finding>,
}

impl Look<'_> {
    fn here(&mut self, kind: Fault, what: String, remedy: &str) {
        self.found.push(Finding::new(kind, &self.server.name, what, remedy));
    }

    /// The servers of these replicas.
    fn names(&self, replicas: impl IntoIterator<Item = u64>) -> String {
        let name = |id| peer(self.server, self.js, server_of(id), 0).name;
        let mut names: Vec<String> = replicas.into_iter().map(name).collect();
        names.sort();
        names.join(", ")
    }

    fn is_present(&self, replica: u64) -> bool {
        self.present.contains(&server_of(replica))
    }

    fn store(&mut self) {
        let (server, js) = (self.server, self.js);
        if let Some(why) = health::no_room(js) {
            self.here(
                Fault::DiskFull,
                why.text,
                "make room, or purge or move streams; it resumes by itself",
            );
        }
        if let Some(why) = health::sync_failed(js) {
            self.here(Fault::DiskFailed, why.text, DISK);
        }
        let board = js.health.by_cause().into_iter();
        self.found.extend(board.filter_map(|(cause, why)| of_board(server, cause, why)));
        for aside in js.assets.all_unserved() {
            let remedy = if aside.record.members.len() > 1 { HEALS } else { REPAIR };
            let finding = Finding::new(Fault::Damage, &server.name, aside.why, remedy);
            self.found.push(finding.of_stream(&aside.record.account, &aside.name));
        }
        let dir = admission::quarantine(Path::new(&js.store_dir));
        if std::fs::read_dir(&dir).is_ok_and(|mut all| all.next().is_some()) {
            let what = format!("an earlier store is kept in {}", dir.display());
            self.here(Fault::Quarantine, what, "delete it once nothing in it is needed");
        }
    }

    fn replica(&mut self, group: u64, Watched { sample, progress, at, .. }: &Watched) {
        let (name, condition) = (&self.server.name, &sample.condition);
        let remedy = if sample.is_shared() { HEALS } else { REPAIR };
        let mut found = match &sample.fault {
            // That the log failed is said once.
            Some(_) if self.js.lane.state.is_fenced() => return,
            Some(why) => vec![Finding::new(Fault::Damage, name, why, remedy)],
            None if sample.is_current => self.progress(condition, progress, *at),
            None if condition.leader == 0 && sample.is_shared() => vec![self.leaderless(condition)],
            None => vec![Finding::new(Fault::ReplicaBehind, name, "it is catching up", "wait")],
        };
        if found.is_empty() && sample.unreadable.is_empty() {
            return;
        }
        let Some(Asset { account, config, .. }) = self.js.assets.get(group) else { return };
        if !sample.unreadable.is_empty() {
            let what =
                health::damaged(&account, &config.name, &sample.unreadable, sample.is_shared());
            found.push(Finding::new(Fault::Damage, name, what, remedy));
        }
        self.found.extend(found.into_iter().map(|f| f.of_stream(&account, &config.name)));
    }

    fn leaderless(&self, c: &Condition) -> Finding {
        let missing = c.others.iter().filter(|o| o.votes && !self.is_present(o.id)).map(|o| o.id);
        let what = format!("it has no leader, which takes {} of {} votes", c.quorum(), c.voters);
        match self.names(missing).as_str() {
            "" => Finding::new(Fault::NoQuorum, "", what, "mend what is found on its servers"),
            names => {
                Finding::new(Fault::NoQuorum, "", format!("{what}; not heard: {names}"), QUORUM)
            }
        }
    }

    fn progress(&self, c: &Condition, progress: &Progress, now: i64) -> Vec<Finding> {
        let stalled = progress.stalled(now).map(|since| {
            let late = c.others.iter().filter(|o| o.matched.is_some_and(|at| at <= c.commit));
            let whom = match self.names(late.map(|o| o.id)) {
                names if names.is_empty() || c.commit > c.applied => "the disk here".to_owned(),
                names => names,
            };
            let what = format!("{} log entries wait for {whom}", c.last.saturating_sub(c.applied));
            Finding { since, ..Finding::new(Fault::Stalled, &self.server.name, what, WAITS) }
        });
        // Of a server that is away that is said once.
        let behind =
            progress.behind(now).filter(|(id, _)| self.is_present(*id)).map(|(id, since)| {
                let matched = c.on(server_of(id)).and_then(|o| o.matched).unwrap_or(0);
                let whose = if c.me == server_of(c.me) { " of the registry" } else { "" };
                let what =
                    format!("it lacks {} log entries{whose}", c.commit.saturating_sub(matched));
                let remedy = "wait; if the number does not fall, check its disk and network";
                Finding {
                    since,
                    ..Finding::new(Fault::ReplicaBehind, &self.names([id]), what, remedy)
                }
            });
        stalled.into_iter().chain(behind).collect()
    }

    fn servers(&mut self, cluster: &Cluster) {
        let sessions: Vec<u64> = self.server.routes.peers().iter().map(|p| p.session).collect();
        let refused = cluster.admission.refused(&sessions);
        self.js.assets.read(|r| {
            let away = r.active().filter(|s| !self.present.contains(&s.replica));
            for s in away.filter(|s| !refused.iter().any(|f| f.server == s.name)) {
                self.found.push(match cluster.peer(s.replica) {
                    Some(_) => Finding::new(
                        Fault::ServerSilent,
                        &s.name,
                        "it is connected and does not answer",
                        THAW,
                    ),
                    None => Finding::new(
                        Fault::ServerDown,
                        &s.name,
                        "it is not connected, or its JetStream is off",
                        START,
                    ),
                });
            }
            for s in r.servers().filter(|s| r.is_leaving(s.replica)) {
                let mut left = r.all().filter(|a| a.is_on(s.replica));
                let Some(Asset { account, config, .. }) = left.next() else { continue };
                let what = format!(
                    "it is being removed, and still has streams: '{account} > {}', {} in all",
                    config.name,
                    left.count() + 1
                );
                let remedy = "it has to run until they have moved; delete streams that cannot move";
                self.found.push(Finding::new(Fault::ServerRemoved, &s.name, what, remedy));
            }
        });
        self.found.extend(refused);
    }

    /// A slow link makes a clock look late, never early: so only those that are ahead are judged.
    fn clocks(&mut self, cluster: &Cluster) {
        let all: Vec<_> = self.present.iter().filter_map(|r| cluster.peer(*r)?.status()).collect();
        let is_late = all.len() > 1 && all.iter().all(|heard| heard.ahead > SKEW);
        for heard in all.iter().filter(|heard| heard.ahead > SKEW) {
            let (own, other, ms) = (&self.server.name, &heard.status.name, heard.ahead / MS);
            let (server, what) = match is_late {
                true => (own, format!("its clock is {ms} ms behind that of {other}")),
                false => (other, format!("its clock is {ms} ms ahead of that of {own}")),
            };
            let remedy = "synchronise the clocks: messages expire by that of their leader";
            self.found.push(Finding::new(Fault::ClockSkew, server, what, remedy));
        }
    }

    fn levels(&mut self) {
        let all = fleet::levels(self.js);
        let best = all.iter().filter_map(|(_, level)| *level).max().unwrap_or(0);
        for (name, level) in all {
            if let Some(level) = level.filter(|level| *level < best) {
                let what = format!("it understands level {level}, others {best}");
                let remedy = "upgrade it, and start it without GUST_LEVEL";
                self.found.push(Finding::new(Fault::LevelHeldBack, &name, what, remedy));
            }
        }
    }

    fn registry(&mut self, survey: &Survey) {
        let assets = &self.js.assets;
        if assets.replica() == 0 {
            let remedy = "start the servers that its routes name; a majority of them begins \
                          without the others after two minutes";
            self.here(Fault::NoQuorum, "it is in no cluster yet".to_owned(), remedy);
        } else if assets.is_forgetful() {
            self.here(Fault::Damage, "its registry of streams lacks changes".to_owned(), HEALS);
        } else if assets.leader() > 0 {
            let found = self.progress(&survey.registry, &survey.registry_progress, survey.at);
            self.found.extend(found);
        } else if !self.js.lane.state.is_fenced() {
            self.found.push(self.leaderless(&survey.registry));
        }
    }

    /// What the registry says of streams, wherever they are. Its leader speaks for all.
    fn placement(&mut self, survey: &Survey) {
        if !self.js.assets.leads() && self.js.assets.leader() > 0 {
            return;
        }
        let has_quorum = |a: &Asset| {
            let present = a.members.iter().filter(|m| self.is_present(**m)).count();
            2 * present > a.members.len()
                || (a.members.is_empty() && self.is_present(a.holders()[0]))
        };
        let is_short = |a: &Asset| (a.target().len().max(1) as i64) < a.config.num_replicas;
        let is_odd = |a: &&Asset| !a.wanted.is_empty() || is_short(a) || !has_quorum(a);
        let odd: Vec<Asset> = self.js.assets.read(|r| r.all().filter(is_odd).cloned().collect());
        let finding = |a: &Asset| {
            let away = self.names(a.holders().into_iter().filter(|s| !self.is_present(*s)));
            // After a rescue fewer vote than the registry knows.
            let is_rescued = survey
                .streams
                .get(&a.group)
                .is_some_and(|s| s.sample.condition.voters < a.members.len());
            let finding = if !has_quorum(a) && a.members.len() <= 1 {
                Finding::new(
                    Fault::NoQuorum,
                    "",
                    format!("its only replica is in a store of {away} that is offline"),
                    OFFLINE,
                )
            } else if !has_quorum(a) && !is_rescued {
                Finding::new(
                    Fault::NoQuorum,
                    "",
                    format!("too many of its servers are not heard: {away}"),
                    QUORUM,
                )
            } else if a.wanted.is_empty() {
                let what =
                    format!("it has {} of {} replicas", a.holders().len(), a.config.num_replicas);
                Finding::new(
                    Fault::ReplicaReplacing,
                    "",
                    what,
                    "add a server that fits its placement, or ask for fewer",
                )
            } else {
                let new = a.wanted.iter().copied().find(|m| !a.members.contains(m));
                let what =
                    format!("its replicas are being changed, to be on {}", self.names(a.servers()));
                Finding::new(
                    Fault::ReplicaReplacing,
                    &self.names(new),
                    what,
                    "wait, and keep these servers running",
                )
            };
            finding.of_stream(&a.account, &a.config.name)
        };
        let found: Vec<_> = odd.iter().map(finding).collect();
        self.found.extend(found);
    }
}
