//! Starting and stopping JetStream: from the files of a store directory to
//! serving streams, and back.

use super::JetStream;
use super::admission::{self, Admission, Barred};
use super::checkpoint::Checkpointer;
use super::claims::Claims;
use super::cluster::{self, Cluster};
use super::encryption;
use super::foreign::Foreign;
use super::lane::Lane;
use super::limits::ServerLimits;
use super::loss;
use super::shell::{self, Member};
use super::space;
use crate::account::AccountState;
use crate::clock;
use crate::health::{Board, Cause, Kind, Reason};
use crate::server::Server;
use gust_account::AccountSet;
use gust_cluster::doctor::Finding;
use gust_config::Options;
use gust_config::options::jetstream::JetStreamOptions;
use gust_node::Unused;
use gust_node::assets::META_GROUP;
use gust_node::engine::Input;
use gust_node::loss::Losses;
use gust_node::meta::Meta;
use gust_node::recovery::{self, Host, LOG, Settings};
use gust_node::store::Stores;
use gust_storage::disk::real::{OpenError as LockError, RealDisk};
use gust_storage::disk::{Disk, is_full, lacks_handles};
use gust_storage::wal::WalOptions;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Where streams are stored when no directory is configured, below the
/// operating system's temporary directory (as nats-server does).
const DEFAULT_DIR: &str = "nats";

/// Recovered streams, to be handed to the shards.
pub struct Recovered {
    members: Vec<Member>,
    unused: Vec<Unused<AccountState>>,
    /// The group of the registry.
    meta: Box<Meta>,
    /// The latest time that is known to have come from the clock of this server.
    clock: i64,
}

/// Why JetStream cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Somebody has the store directory.
    #[error("{0}")]
    Locked(String),
    /// The store directory is one of nats-server.
    #[error("{}", .0.summary(.1))]
    Foreign(Foreign, PathBuf),
    /// The cluster does not take this store.
    #[error("{}; {}", .0.what, .0.remedy)]
    Barred(Box<Finding>),
    /// Anything else.
    #[error("{0}")]
    Failed(String),
}

impl From<String> for OpenError {
    fn from(text: String) -> Self {
        OpenError::Failed(text)
    }
}

/// What was recovered and is not served yet.
pub struct Opened {
    js: JetStream,
    streams: Recovered,
}

impl Opened {
    /// Gives it up again.
    pub fn close(self) {
        close(&self.js);
    }
}

/// At start: opens and puts in place what is configured. `None`: JetStream is not.
pub fn start(server: &Arc<Server>) -> Result<Option<Recovered>, String> {
    let options = server.options.load_full();
    if !options.jetstream.enabled {
        return Ok(None);
    }
    match open(server, &options) {
        Ok(opened) => {
            super::volatile::warn(&store_root(&options.jetstream));
            Ok(Some(put(server, opened, &server.rules.load())))
        }
        Err(OpenError::Foreign(streams, root)) => {
            streams.tell(&root);
            tracing::error!("JetStream stays off on this store; all else runs");
            let text = format!("JetStream not enabled (10076): {}", streams.summary(&root));
            server.health.set(Cause::JetStreamOff, vec![Reason::server(Kind::JetStream, text)]);
            Ok(None)
        }
        Err(OpenError::Barred(why)) => {
            admission::tell_barred(&server.health, &why);
            *server.extensions.get::<Barred>().0.lock() = Some(*why);
            Ok(None)
        }
        Err(e) => Err(e.to_string()),
    }
}

/// Puts JetStream in place, in the accounts of `rules`; its streams are then to be
/// handed over.
pub fn put(server: &Server, opened: Opened, rules: &AccountSet) -> Recovered {
    for account in rules.accounts() {
        let state = server.accounts.get_or_make(&account.name);
        state.jetstream.allow(account);
    }
    *server.extensions.get::<Barred>().0.lock() = None;
    server.jetstream.put(Arc::new(opened.js));
    opened.streams
}

/// Directory with everything that JetStream stores.
pub fn store_root(js: &JetStreamOptions) -> PathBuf {
    let base = match js.store_dir.as_str() {
        "" => std::env::temp_dir().join(DEFAULT_DIR),
        dir => dir.into(),
    };
    base.join("jetstream")
}

/// Opens the store directory and recovers what is in it.
pub fn open(server: &Arc<Server>, options: &Options) -> Result<Opened, OpenError> {
    let js = &options.jetstream;
    let root = store_root(js);
    let shown = root.display().to_string();
    let foreign = Foreign::find(&root);
    if !foreign.is_empty() && !root.join(LOG).exists() {
        return Err(OpenError::Foreign(foreign, root));
    }
    let failed = |e: &dyn Display| format!("JetStream in {shown}: {e}");
    let disk = encryption::prepare(lock_unless_barred(&root, &server.name)?, js)
        .map_err(|e| failed(&e))?;
    let disk: Arc<dyn Disk> = Arc::new(disk);
    tracing::info!("Starting JetStream");
    let begun = Instant::now();
    let limits = ServerLimits::new(options, &*disk);
    announce(&shown, &limits, &js.domain);
    let sync_interval = sync_interval(js);
    let mut stores = Stores::new(disk, js.domain.clone(), None);
    stores.ack_v2 = server.gateways.is_on;
    let stores = Arc::new(stores);
    let settings = Settings {
        stores: stores.clone(),
        wal: WalOptions { boot: loss::boot_id(), ..space::wal_options(&limits) },
        lax: sync_interval.is_some(),
        seed: u64::from_le_bytes(clock::secret()),
        node: clock::secret(),
        name: options.server_name.clone(),
        clustered: server.routes.is_on,
        now: clock::now(),
    };
    let recovery::Recovered {
        identity,
        members,
        unused,
        assets,
        meta,
        losses,
        wal,
        report,
        clock,
        ..
    } = recovery::open(settings, &mut Accounts(server)).map_err(|e| failed(&e))?;
    let checkpoint = Checkpointer::start();
    let weak = Arc::downgrade(server);
    let on_long = Box::new(move || weak.upgrade().iter().for_each(ask_for_checkpoints));
    let lane_options = space::lane_options(server, &limits, sync_interval, on_long);
    let log_end = report.gaps.is_empty().then(|| wal.next_lsn());
    let (lane, lane_thread) = Lane::start(wal, lane_options);
    let streams = members.len() + unused.len();
    let shared = JetStream {
        store_dir: shown,
        identity: parking_lot::Mutex::new(identity),
        cluster: server
            .routes
            .is_on
            .then(|| Cluster::new(Admission::begin(&*stores.disk, log_end))),
        stores,
        lane,
        checkpointer: checkpoint.0,
        losses: Losses::new(losses, &assets),
        assets,
        claims: Claims::default(),
        limits,
        strict: !js.not_strict,
        stopped: std::sync::atomic::AtomicBool::new(false),
        health: health_beside(&foreign, &root),
        tally: parking_lot::Mutex::default(),
        threads: parking_lot::Mutex::new(vec![lane_thread, checkpoint.1]),
    };
    tracing::info!(
        "JetStream recovered {streams} streams ({} log records, {} MiB) in {:?}",
        report.records,
        report.bytes >> 20,
        begun.elapsed()
    );
    Ok(Opened { js: shared, streams: Recovered { members, unused, meta: Box::new(meta), clock } })
}

/// The accounts of a server, for its streams.
struct Accounts<'a>(&'a Server);

impl Host<AccountState> for Accounts<'_> {
    fn account(&mut self, name: &str) -> Arc<AccountState> {
        self.0.accounts.get_or_make(name)
    }
}

/// The health of a store that an earlier version has begun beside streams of nats-server.
fn health_beside(foreign: &Foreign, root: &Path) -> Board {
    let health = Board::default();
    if !foreign.is_empty() {
        foreign.tell(root);
        let text = format!("JetStream: {}", foreign.summary(root));
        health.set(Cause::ForeignStreams, vec![Reason::server(Kind::JetStream, text)]);
    }
    health
}

fn lock_unless_barred(root: &Path, name: &str) -> Result<RealDisk, OpenError> {
    let disk = lock(root)?;
    match admission::barred(&disk, name) {
        None => Ok(disk),
        Some(why) if admission::has_expired(&why) => {
            let to = admission::put_aside(root)?;
            tracing::warn!(
                "JetStream: joining anew; the store that was removed is in {}",
                to.display()
            );
            lock(root)
        }
        Some(why) => Err(OpenError::Barred(Box::new(why))),
    }
}

fn lock(root: &Path) -> Result<RealDisk, OpenError> {
    RealDisk::open_locked(root).map_err(|e| match e {
        LockError::InUse { .. } => OpenError::Locked(e.to_string()),
        e => OpenError::Failed(e.to_string()),
    })
}

fn announce(dir: &str, limits: &ServerLimits, domain: &str) {
    let size = |n: i64| {
        if n < 0 {
            "unlimited".to_owned()
        } else {
            format!("{:.2} GB", n as f64 / (1u64 << 30) as f64)
        }
    };
    tracing::info!("---------------- JETSTREAM ----------------");
    tracing::info!("  Max Memory:      {}", size(limits.max_memory()));
    tracing::info!("  Max Storage:     {}", size(limits.max_storage()));
    tracing::info!("  Store Directory: \"{dir}\"");
    if !domain.is_empty() {
        tracing::info!("  Domain:          {domain}");
    }
    tracing::info!("  API Level:       {}", crate::server::API_LEVEL);
    tracing::info!("-------------------------------------------");
    if Path::new(dir).starts_with(std::env::temp_dir()) {
        tracing::warn!(
            "JetStream stores in the temporary folder, which many systems empty when they boot: \
             name another one with store_dir or -sd to keep streams"
        );
    }
}

fn sync_interval(js: &JetStreamOptions) -> Option<Duration> {
    // Only an interval somebody wrote down weakens "an ack means on disk".
    let ns = js.sync_interval_ns.filter(|_| !js.sync_always)?;
    tracing::warn!(
        "JetStream: sync_interval is set: acknowledged messages may be lost in a power cut within \
         that interval. Remove it to have every ack on disk"
    );
    Some(Duration::from_nanos(ns.max(0) as u64))
}

/// Hands the streams to their shards.
pub fn hand_over(server: &Arc<Server>, streams: Recovered) {
    let Some(js) = server.jetstream.get() else { return };
    let Recovered { members, unused, meta, clock } = streams;
    if let Some(behind) = clock::resume_from(clock) {
        tracing::warn!(
            "JetStream: the clock is {:?} behind the time when this store was used last; was it set \
             back? Time goes on from there, a little slower until the clock has caught up",
            Duration::from_nanos(behind as u64)
        );
    }
    // Before the shards get their streams: at a reload clients are there already.
    if js.assets.servers().len() > 1 {
        shell::set_probation(server, &js, true);
    }
    shell::send(server, shell::shard_of(server, META_GROUP), Input::Meta(meta));
    let mut leading = Vec::new();
    leading.extend(unused.into_iter().map(|stream| shell::begin(server, stream)));
    leading.extend(members.into_iter().map(|member| shell::serve(server, member)));
    // Clients are let in when every stream can serve them: a publish that finds
    // nobody, or an API call that finds no leader, would look like a loss.
    for rx in leading {
        space::lead(&js, rx);
    }
    cluster::start(server, &js);
    loss::watch(server);
    space::watch(server, &js);
}

/// The log is long: every stream with records in it writes a checkpoint.
pub(super) fn ask_for_checkpoints(server: &Arc<Server>) {
    for shard in 0..server.shard_count() {
        shell::send(server, shard, Input::Checkpoint);
    }
}

/// The registry of streams was written, or could not be because of `why`: then the log has to
/// keep what it has.
pub(super) fn recorded(js: &JetStream, why: Option<io::Error>) {
    let known = js.health.of(Cause::Registry).pop();
    let wrong = match why {
        None => None,
        // That the disk is full is said elsewhere.
        Some(e) if is_full(&e) && !lacks_handles(&e) => known.clone(),
        Some(e) => Some(Reason::server(
            Kind::JetStream,
            format!(
                "JetStream: the list of streams cannot be written to {}/meta: {e}. Nothing is lost, \
                 but the log grows until it can: check that folder and the disk",
                js.store_dir
            ),
        )),
    };
    match &wrong {
        // It is tried again and again.
        _ if wrong == known => {}
        Some(reason) => tracing::error!("{}", reason.text),
        None => tracing::info!("JetStream: the list of streams is written again"),
    }
    js.health.set(Cause::Registry, wrong.into_iter().collect());
}

/// Stops JetStream after the shards have ended.
pub fn stop(server: &Arc<Server>) {
    if let Some(js) = server.jetstream.get() {
        close(&js);
    }
}

/// Writes what is not written yet and ends the threads.
pub(super) fn close(js: &JetStream) {
    tracing::info!("Initiating JetStream Shutdown...");
    js.checkpointer.stop();
    js.lane.stop();
    for t in js.threads.lock().drain(..) {
        let _ = t.join();
    }
    if !js.lane.state.is_fenced() {
        js.identity.lock().end(&*js.stores.disk);
    }
    tracing::info!("JetStream Shutdown");
}
