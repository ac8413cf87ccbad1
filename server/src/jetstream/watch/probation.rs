//! A server that starts does not know yet whether its store is an old one. Streams with replicas
//! need the others anyway. Those without would acknowledge messages that go into quarantine a
//! moment later, so what comes for them waits until the registry's leader speaks to this server.
//! If none does it is refused, reads too: nothing in a volume's snapshot tells it from the store
//! itself. A server that was taken once serves until it stops, also as the last one left.

use crate::jetstream::{JetStream, shell};
use crate::server::Server;
use crate::shard::mailbox::Mail;
use gust_cluster::doctor::{Fault, Finding};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// How long messages wait for a leader.
const PATIENCE: Duration = Duration::from_secs(2);

/// Since when it lasts.
#[derive(Default)]
pub(super) struct Probation(Option<Instant>);

/// Why the server goes on waiting for a leader, if it does.
pub(super) fn suspicion(server: &Server, js: &JetStream) -> Option<Finding> {
    if !js.is_on_probation() || js.assets.leader() > 0 {
        return None;
    }
    let (kind, sign, remedy) = if server.routes.has_namesake.load(Relaxed) {
        (Fault::StoreCopied, "another server runs under its name", "stop one of both")
    } else {
        let remedy =
            "start a majority of the servers; if they are gone for good: `gust cluster rescue`";
        (
            Fault::NoQuorum,
            "it has met no majority since its start, and its store may be out of date",
            remedy,
        )
    };
    Some(Finding::new(kind, &server.name, format!("its streams wait: {sign}"), remedy))
}

impl Probation {
    /// Whether it has lasted longer than at an ordinary start.
    pub fn is_overdue(&self) -> bool {
        self.0.is_some_and(|since| since.elapsed() >= PATIENCE)
    }

    /// Ends it if it is time; whether it goes on. Not to be called for a store that is barred.
    pub fn lasts(&mut self, server: &Server, js: &JetStream) -> bool {
        if !js.is_on_probation() {
            return false;
        }
        if let Some(why) = suspicion(server, js) {
            if self.0.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
                refuse(server, js, &why);
            }
            return true;
        }
        self.0 = None;
        shell::set_probation(server, js, false);
        false
    }
}

/// Nothing is kept for a wait without an end: it would be stored long after its sender gave up.
fn refuse(server: &Server, js: &JetStream, why: &Finding) {
    let Some(cluster) = &js.cluster else { return };
    let text = format!("{}: {}; {}", server.name, why.what, why.remedy);
    if cluster.admission.suspected.lock().replace(text.clone()).is_none() {
        tracing::warn!("JetStream: {text}");
        for shard in 0..server.shard_count() {
            // Takes what is held in once more.
            server.shard(shard).send_one(Mail::Call(Box::new(|s| s.hold_back(true))));
        }
    }
}
