//! The disk below the streams: how the log is sized for it, who looks at it, and what
//! is done before it is full.

use super::JetStream;
use super::lane::{Ask, LaneOptions};
use super::limits::ServerLimits;
use super::presence::Presence;
use super::shell;
use crate::health::Cause;
use crate::server::Server;
use gust_node::engine::Input;
use gust_node::{Room, room};
use gust_storage::wal::WalOptions;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::sync::oneshot::{self, error::TryRecvError};

/// How often somebody looks at the disk. The lane looks as well, after so many bytes.
const LOOK: Duration = Duration::from_millis(250);
/// How often streams give back what nobody needs while there is room.
const TIDY: Duration = Duration::from_secs(2);
/// How often checkpoints are asked for as long as a part of the log is not encrypted with
/// the key of today, and the list of streams is tried again if it could not be written.
const RENEW: Duration = Duration::from_secs(5);
/// How often refused publishes are told of.
const TELL: Duration = Duration::from_secs(10);

/// How the log is laid out on this disk.
pub fn wal_options(limits: &ServerLimits) -> WalOptions {
    WalOptions::for_disk(limits.disk_total)
}

/// How the lane runs on this disk. A restart replays about twice `checkpoint_bytes`
/// at most.
pub fn lane_options(
    server: &Arc<Server>,
    limits: &ServerLimits,
    sync_interval: Option<Duration>,
    on_long: Ask,
) -> LaneOptions {
    let weak = Arc::downgrade(server);
    let look = Box::new(move || {
        if let Some(js) = weak.upgrade().and_then(|s| s.jetstream.get()) {
            look(&js);
        }
    });
    LaneOptions {
        sync_interval,
        checkpoint_bytes: 2 * wal_options(limits).segment_bytes,
        on_long,
        look_bytes: room::reserve(limits.disk_total) / 8,
        look,
    }
}

/// Looks at the disk now.
fn look(js: &JetStream) {
    if let Some(room) = js.limits.look(&*js.stores.disk) {
        // It keeps its reserve: whoever fills the disk would take what it gives back now.
        // Checkpoints get some of it when they need it.
        js.lane.set_short(room != Room::Ample);
        if let Some(watcher) = js.limits.watcher.get() {
            watcher.unpark();
        }
    }
}

/// Waits until a stream leads. On a disk so full that the log takes nothing it leads
/// when there is room, and the others do not wait for that.
pub fn lead(js: &JetStream, mut leads: oneshot::Receiver<()>) {
    while matches!(leads.try_recv(), Err(TryRecvError::Empty)) && !js.lane.state.is_stuck() {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Keeps looking at the disk, and has streams give space back, until JetStream ends.
pub fn watch(server: &Arc<Server>, js: &Arc<JetStream>) {
    let (server, weak) = (server.clone(), Arc::downgrade(js));
    let mut files = Presence::new(Path::new(&js.store_dir));
    let watch = std::thread::Builder::new().name("gust-disk".into()).spawn(move || {
        let (mut tidied, mut renewed) = (Instant::now(), Instant::now());
        let mut used_up = false;
        let mut refused = Refused { told: tidied, count: server.backlog.refused() };
        while let Some(js) = weak.upgrade().filter(|_| !server.is_stopped()) {
            if !js.lane.state.is_fenced() && !files.check(&js) {
                // Nothing is to be written into what took their place.
                return;
            }
            files.check_streams(&server, &js);
            look(&js);
            let room = js.limits.room();
            let due = match room {
                Room::Ample => tidied.elapsed() >= TIDY && js.limits.untidy.swap(false, Relaxed),
                Room::Scarce => tidied.elapsed() >= TIDY,
                Room::Short => true,
            };
            if due {
                tidied = Instant::now();
                for shard in 0..server.shard_count() {
                    shell::send(&server, shard, Input::KeepUp(room));
                }
            }
            if renewed.elapsed() >= RENEW {
                renewed = Instant::now();
                let unrecorded = !js.health.of(Cause::Registry).is_empty();
                if js.lane.state.outdated.load(Relaxed) || unrecorded {
                    super::recovery::ask_for_checkpoints(&server);
                }
            }
            if let Some(cluster) = &js.cluster {
                cluster.copies.tidy(&js);
                let records = js.lane.state.records.load(Relaxed);
                cluster.admission.keep(&*js.stores.disk, records, js.assets.level());
            }
            refused.tell(&server);
            let full = js.limits.used_up();
            if let Some(text) = full.as_ref().filter(|_| !used_up) {
                tracing::error!("{text}");
            }
            used_up = full.is_some();
            drop(js);
            std::thread::park_timeout(LOOK);
        }
    });
    match watch {
        Ok(watch) => drop(js.limits.watcher.set(watch.thread().clone())),
        Err(e) => tracing::error!("JetStream: watching the disk: {e}"),
    }
}

/// Messages to streams that were refused because too much waits, as told last.
struct Refused {
    told: Instant,
    count: u64,
}

impl Refused {
    /// Tells of those since then, now and then: most publishers ask for no answer.
    fn tell(&mut self, server: &Server) {
        let count = server.backlog.refused();
        if count > self.count && self.told.elapsed() >= TELL {
            tracing::warn!(
                "JetStream: {} messages to streams were refused or lost: they come faster than the \
                 disk takes them. Publishers that wait for acks slow down by themselves",
                count - self.count
            );
            *self = Refused { told: Instant::now(), count };
        }
    }
}
