//! Puts what was made in the console in force on this server: accounts and credentials, and on a
//! managed node (`gust serve`) the settings. It does so also where the console itself is off.

use crate::server::Server;
use crate::{clock, reload};
use gust_admin::state::State;
use gust_admin::store::Store;
use gust_config::cli::CliOptions;
use listeners::Listeners;
use node::Node;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Release;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::runtime::Handle;

pub mod accounts;
mod listeners;
pub mod node;
mod registry;

/// How often it looks for changes that nobody told it of, and for passwords that have ended.
const TICK: Duration = Duration::from_millis(500);

/// See the module documentation.
pub struct Applier {
    /// What was made in the console.
    pub store: Arc<Store>,
    /// Where the admin plane keeps its files; `None`: JetStream was off at the start.
    pub directory: Option<PathBuf>,
    /// What this managed node was at its start, and its file; `None`: it is none.
    pub node: Option<(Node, PathBuf)>,
    /// How far it has come.
    pub progress: Mutex<Progress>,
    server: Arc<Server>,
    main: Handle,
    applied: Mutex<Applied>,
}

/// What others are told.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// The revision of the state that was applied last.
    pub revision: u64,
    /// Why its accounts are not in force.
    pub accounts_fault: Option<String>,
    /// Why a port is not open.
    pub listen_fault: Option<String>,
}

#[derive(Default)]
struct Applied {
    state: Arc<State>,
    /// When the next password ends, ns.
    until: i64,
    listeners: Listeners,
    node: Node,
}

impl Applier {
    /// Adds the accounts of a store that was just recovered. Clients will be accepted on `main`.
    pub fn new(server: &Arc<Server>, cli: &CliOptions, main: &Handle) -> Result<Arc<Self>, String> {
        let directory = server.jetstream.get().map(|js| Path::new(&js.store_dir).join("meta"));
        let documents = Box::new(registry::Documents {
            server: Arc::downgrade(server),
            is_managed: cli.flags.serve.is_some(),
        });
        let store = Arc::new(Store::open(documents, directory.as_deref()));
        let node = match cli.flags.serve.as_ref().map(node::file) {
            Some(file) => {
                Some((Node::read(&file)?.ok_or("node.json went away during the start")?, file))
            }
            None => None,
        };
        let known = node.as_ref().map(|(node, _)| node.clone()).unwrap_or_default();
        if node.is_some() && known.join.is_none() && known.peers.is_empty() {
            registry::found_alone(server)?;
        }
        let applied = Mutex::new(Applied { node: known, ..Applied::default() });
        let (server, main) = (server.clone(), main.clone());
        let this =
            Self { store, directory, node, progress: Mutex::default(), server, main, applied };
        this.apply_here();
        Ok(Arc::new(this))
    }

    /// Follows the store until it is dropped.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.store.import().await;
            let state = self.state();
            let is_due = |a: &Applied| !Arc::ptr_eq(&a.state, &state) || clock::wall() >= a.until;
            if self.node.is_some() || self.applied.try_lock().is_some_and(|a| is_due(&a)) {
                self.apply().await;
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Returns when what the store has now is in force, as far as that can be.
    pub async fn apply(self: &Arc<Self>) {
        let this = self.clone();
        // It fails when the server stops.
        let _ = tokio::task::spawn_blocking(move || this.apply_here()).await;
    }

    /// A server that was removed from its cluster hears of no revocation, and its clients would
    /// still reach those of the others: it lets nobody in by what the console made.
    fn state(&self) -> Arc<State> {
        static NOTHING: LazyLock<Arc<State>> = LazyLock::new(Arc::default);
        let is_out = self.server.routes.is_on && self.store.is_frozen();
        if is_out { NOTHING.clone() } else { self.store.state() }
    }

    fn apply_here(&self) {
        let mut applied = self.applied.lock();
        let (server, state, now) = (&self.server, self.state(), clock::wall());
        let before = self.progress.lock().clone();
        let mut progress = Progress { revision: state.revision, ..before.clone() };
        if !Arc::ptr_eq(&applied.state, &state) || now >= applied.until {
            progress.accounts_fault =
                reload::set_managed(server, accounts::of(&state, now, self.node.is_some())).err();
            let passwords = || state.credentials.values().flat_map(|c| c.passwords(now));
            applied.until =
                passwords().map(|p| p.expires).filter(|at| *at > 0).min().unwrap_or(i64::MAX);
            let ids: std::collections::HashSet<u64> = passwords().map(|p| p.id).collect();
            server
                .extensions
                .get::<accounts::InForce>()
                .logins
                .lock()
                .retain(|id, _| ids.contains(id));
            server.extensions.get::<accounts::InForce>().revision.store(state.revision, Release);
            applied.state = state.clone();
            self.store.keep_copy();
        }
        if let Some((_, file)) = self.node.as_ref().filter(|_| server.listening.get().is_some()) {
            let settings = state.runtime.settings.as_ref();
            if let Some((js, settings)) = server.jetstream.get().zip(settings) {
                js.limits.set_max_storage(i64::from(settings.storage_gi) << 30);
            }
            // Rules that never asked for credentials would let everybody in.
            let is_guarded =
                server.extensions.get::<accounts::InForce>().managed.load().requires_login;
            progress.listen_fault =
                applied.listeners.follow(server, settings.filter(|_| is_guarded), &self.main);
            self.remember_peers(&mut applied.node, file);
        }
        for (old, new) in [
            (before.accounts_fault, &progress.accounts_fault),
            (before.listen_fault, &progress.listen_fault),
        ] {
            if let Some(fault) = new.as_ref().filter(|_| old != *new) {
                tracing::error!("What was set in the console is not in force: {fault}");
            }
        }
        *self.progress.lock() = progress;
    }

    fn remember_peers(&self, node: &mut Node, file: &Path) {
        let (routes, mut peers) = (&self.server.routes, node.peers.clone());
        if let Some(js) = self.server.jetstream.get().filter(|js| js.assets.leader() > 0) {
            // Only a registry that knows this node knows who was removed.
            let members: Vec<String> = js.assets.servers().into_iter().map(|s| s.name).collect();
            peers.retain(|name, _| members.contains(name) || !members.contains(&self.server.name));
        }
        let connected = routes.mesh().connected();
        for about in routes.peers().iter().map(|peer| peer.about()) {
            let known = connected.iter().find(|known| known.id == about.server_id);
            peers.extend(known.map(|known| (about.server_name.clone(), known.route.clone())));
        }
        if std::mem::replace(&mut node.peers, peers) != node.peers
            && let Err(e) = node.write(file)
        {
            tracing::error!("{e}");
        }
    }
}
