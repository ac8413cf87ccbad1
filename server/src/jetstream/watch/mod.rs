//! Once a second a server looks at its replicas ([`survey`]), finds what is wrong ([`examine`]),
//! tells the other servers, and does what keeps the cluster in shape ([`steward`]).
//!
//! It runs on a thread of its own and wakes no group. Health checks, metrics, advisories and
//! `gust doctor` read its results.

use super::admission::{self, Barred};
use super::{JetStream, fleet, switch};
use crate::clock;
use crate::health::{Cause, Kind, Reason};
use crate::server::Server;
use crate::system::services;
use gust_cluster::doctor::{Fault, Finding, Findings, Report};
use gust_cluster::frame::{self, put_json};
use gust_cluster::status::Status;
use gust_node::assets::META_GROUP;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

mod advise;
mod examine;
mod probation;
mod steward;
mod survey;

pub use advise::document;

/// Time between two looks,
const ROUND: Duration = Duration::from_secs(1);
/// and the least when something has happened.
const PAUSE: Duration = Duration::from_millis(25);
/// Findings of one kind that a status lists; the others are counted.
const LISTED: u64 = 20;

/// What the last look found.
#[derive(Default)]
struct Latest(Mutex<Option<Status>>);

/// Begins to watch, unless that has begun or there are neither streams nor other servers.
pub fn start(server: &Arc<Server>) {
    server.routes.stir();
    let is_needed = server.routes.is_on || server.options.load().jetstream.enabled;
    if !is_needed || server.routes.watcher.get().is_some() {
        return;
    }
    let (own, mut watch) = (server.clone(), Watch::default());
    let run = move || {
        while !own.is_stopped() {
            watch.look(&own);
            std::thread::sleep(PAUSE);
            if !watch.is_on_probation(&own) || watch.probation.is_overdue() {
                std::thread::park_timeout(ROUND - PAUSE);
            }
        }
    };
    match std::thread::Builder::new().name("gust-watch".into()).spawn(run) {
        Ok(thread) => drop(server.routes.watcher.set(thread.thread().clone())),
        Err(e) => tracing::error!("JetStream: watching the cluster: {e}"),
    }
}

/// How this server was at the last look.
pub fn status(server: &Server) -> Status {
    let latest = server.extensions.get::<Latest>().0.lock().clone();
    latest.unwrap_or_else(|| signed(server, Status::default()))
}

/// What this server and all that it hears have found.
pub fn report(server: &Server) -> Report {
    let peers = server.routes.peers().into_iter().filter(|peer| !peer.is_silent());
    let others =
        peers.filter_map(|peer| Some(peer.status().filter(|h| h.is_recent())?.status.clone()));
    let public = |s| Status { used: <_>::default(), run: None, lost: Vec::new(), ..s };
    Report::of(others.chain([status(server)]).map(public).collect())
}

fn signed(server: &Server, status: Status) -> Status {
    let version = env!("CARGO_PKG_VERSION").to_owned();
    Status { name: server.name.clone(), version, clock: clock::wall(), ..status }
}

#[derive(Default)]
struct Watch {
    survey: survey::Survey,
    examiner: examine::Examiner,
    steward: steward::Steward,
    findings: Findings,
    probation: probation::Probation,
    /// The term in which the registry was last seen led.
    term: u64,
    /// `$JS.API` is served or passed on here.
    has_api: bool,
}

impl Watch {
    fn look(&mut self, server: &Arc<Server>) {
        if let Some(why) = examine::own_copy(server) {
            server.extensions.get::<Barred>().0.lock().get_or_insert(why);
        }
        let barred = server.extensions.get::<Barred>().0.lock().clone();
        if let Some(why) = &barred {
            withdraw(server, why);
        }
        let has_api = super::api::relay::has_api(server);
        if std::mem::replace(&mut self.has_api, has_api) != has_api {
            services::start(server);
        }
        let js = server.jetstream.get();
        let mut found = examine::process(server, barred);
        let mut status = Status::default();
        if let Some(js) = &js {
            self.survey.take(server, js);
            found.extend(self.examiner.examine(server, js, &self.survey));
            found.extend(probation::suspicion(server, js).filter(|_| self.probation.is_overdue()));
            self.steward.round(server, js, &self.survey);
            self.note_election(server, js);
            status = self.status(server, js);
        }
        let (begun, ended) = self.findings.update(found, clock::now());
        advise::findings(server, begun, ended);
        for finding in self.findings.named() {
            let count = status.faults.entry(finding.kind.name()).or_default();
            *count += 1;
            if *count <= LISTED {
                status.findings.push(finding.clone());
            }
        }
        if let Some(js) = &js {
            let stalled = self.findings.named().filter(|f| f.kind == Fault::Stalled);
            js.health.set(Cause::Stalled, stalled.map(reason).collect());
        }
        let status = signed(server, status);
        self.exchange(server, js.as_deref(), &status);
        *server.extensions.get::<Latest>().0.lock() = Some(status);
    }

    fn is_on_probation(&mut self, server: &Server) -> bool {
        let is_barred = server.extensions.get::<Barred>().0.lock().is_some();
        server.jetstream.get().is_some_and(|js| is_barred || self.probation.lasts(server, &js))
    }

    fn status(&self, server: &Server, js: &JetStream) -> Status {
        let shared = || self.survey.streams.values().filter(|s| s.sample.is_shared());
        let admission = js.cluster.as_ref().map(|cluster| &cluster.admission);
        // Its replica of the registry has ended, and knew all that was ever in force here.
        let has_failed =
            js.lane.state.is_fenced() && self.survey.registry.me == 0 && !js.assets.is_forgetful();
        let newest = || {
            js.assets.read(|r| {
                r.all()
                    .map(|a| a.group)
                    .chain(r.unserved().map(|u| u.record.group))
                    .max()
                    .unwrap_or(0)
            })
        };
        Status {
            jetstream: true,
            level: js.assets.level(),
            meta_leader: js.assets.leads(),
            replicas: shared().count() as u64,
            leads: shared().filter(|s| s.sample.condition.leads()).count() as u64,
            failed_at: has_failed.then(newest),
            run: admission.and_then(|admission| admission.history().now()),
            lost: admission.map_or(Vec::new(), |admission| admission.lost()),
            ..fleet::resources(server, js)
        }
    }

    /// Tells the others, and counts what they told.
    fn exchange(&self, server: &Server, js: Option<&JetStream>, status: &Status) {
        if js.is_none() && status.findings.is_empty() && !self.has_api {
            return;
        }
        let (cluster, mut heard) = (js.and_then(|js| js.cluster.as_ref()), Vec::new());
        for peer in server.routes.peers() {
            let replica = cluster.and_then(|cluster| cluster.replica_of(&peer));
            if peer.about().gust.as_ref().is_some_and(|gust| gust.level > 0) {
                let used = replica.map(|to| self.survey.used_without(to)).unwrap_or_default();
                let status = Status { used, ..status.clone() };
                peer.control.say(|out| put_json(out, frame::Kind::Status, &status));
            }
            heard.extend(peer.status().filter(|_| replica.is_some() && !peer.is_silent()));
        }
        for account in cluster.map_or(Vec::new(), |_| server.accounts.all()) {
            account
                .jetstream
                .used
                .hear(heard.iter().filter_map(|h| h.status.used.get(&account.name)));
        }
    }

    fn note_election(&mut self, server: &Server, js: &JetStream) {
        let registry = &self.survey.registry;
        let Some(cluster) = js.cluster.as_ref().filter(|_| registry.leader > 0) else { return };
        if std::mem::replace(&mut self.term, registry.term) != registry.term {
            cluster.set_led(META_GROUP, true);
            if registry.leads() {
                advise::elected(server, js);
            }
        }
    }
}

fn reason(finding: &Finding) -> Reason {
    let Finding { account, stream, what, .. } = finding;
    match stream.as_str() {
        "" => Reason::server(Kind::JetStream, format!("JetStream is stalled: {what}")),
        _ => Reason::stream(
            account,
            stream,
            format!("JetStream stream '{account} > {stream}' is not current: {what}"),
        ),
    }
}

/// Turns JetStream off for good, if it is still on: the cluster does not take this store.
fn withdraw(server: &Arc<Server>, why: &Finding) {
    let Some(js) = server.jetstream.get() else { return };
    if let Some(Err(e)) = js.cluster.as_ref().map(|c| c.admission.bar(&*js.stores.disk, why)) {
        tracing::error!("JetStream: recording that this store is refused: {e}");
    }
    switch::off(server);
    admission::tell_barred(&server.health, why);
    server.routes.changed.notify_one();
    if why.kind == Fault::ServerRemoved {
        advise::of_server(server, "REMOVED", "server_removed");
    }
}
