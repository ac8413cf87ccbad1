//! A server that starts does not know yet whether its store is an old one. Streams with replicas
//! need the others anyway. Those without would acknowledge messages that go into quarantine a
//! moment later, so what comes for them waits until the registry's leader speaks to this server.
//! If none does they are served all the same: they must outlive the loss of a majority.

use crate::jetstream::JetStream;
use crate::server::Server;
use crate::shard::mailbox::Mail;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// How long a server waits for a leader.
const PATIENCE: Duration = Duration::from_secs(2);

/// To be called before clients and other servers are let in.
pub(super) fn begin(server: &Server, js: &JetStream) {
    if js.assets.servers().len() > 1 {
        set(server, js, true);
    }
}

/// Since when it lasts.
#[derive(Default)]
pub(super) struct Probation(Option<Instant>);

impl Probation {
    /// Ends it if it is time; whether it goes on. Not to be called for a store that is barred.
    pub fn lasts(&mut self, server: &Server, js: &JetStream) -> bool {
        if !js.is_on_probation() {
            return false;
        }
        if js.assets.leader() == 0 {
            if self.0.get_or_insert_with(Instant::now).elapsed() < PATIENCE {
                return true;
            }
            tracing::info!("JetStream: serving streams with one replica without a meta leader");
        }
        self.0 = None;
        set(server, js, false);
        false
    }
}

fn set(server: &Server, js: &JetStream, is_on: bool) {
    let Some(cluster) = &js.cluster else { return };
    for shard in 0..server.shard_count() {
        server.shard(shard).send_one(Mail::Call(Box::new(move |s| s.hold_back(is_on))));
    }
    cluster.admission.on_probation.store(is_on, Relaxed);
}
