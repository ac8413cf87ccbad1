//! Routes: the connections to the other servers of the cluster (contract/cluster.md §1).
//! What is said and decided is `gust_cluster`; here are the sockets.
//!
//! - [`Routes`]: which servers there are, for everybody who wants to know,
//! - [`peer`], [`link`]: one server, and one connection to it,
//! - [`listen`], [`dial`]: how connections begin, both with [`opening`],
//! - [`session`]: the task that owns a connection, [`traffic`]: what it does with interest
//!   and messages,
//! - [`news`]: what peers and clients are told when servers come and go.
//!
//! Gateways are a second [`Routes`], to all servers of the other clusters (`docs/gateways.md`).
//!
//! `Routes`, `peer` and `link` know neither server nor accounts.

pub mod dial;
pub mod link;
pub mod listen;
pub mod news;
pub mod opening;
pub mod peer;
pub mod session;
pub mod traffic;

use arc_swap::{ArcSwap, ArcSwapOption};
use gust_account::Permissions;
use gust_admin::seldom::Seldom;
use gust_cluster::hello::{About, ClusterName, Refusal};
use gust_cluster::mesh::{Mesh, Peers, Rules, Verdict};
use gust_config::Options;
use gust_config::options::cluster::ClusterOptions;
use gust_config::options::gateway;
use gust_edge::reason::CloseReason;
use link::PROBE;
use parking_lot::{Mutex, MutexGuard};
use peer::Peer;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::thread::Thread;
use std::time::Instant;
use tokio::sync::Notify;

/// The other servers, as this one sees them.
#[derive(Debug)]
pub struct Routes {
    /// This server is part of a cluster.
    pub is_on: bool,
    /// The servers are those of other clusters,
    pub is_gateway: bool,
    /// and only of these, if some are named.
    only: Option<Vec<String>>,
    state: Mutex<State>,
    name: ArcSwap<ClusterName>,
    /// Where clients can go besides this server, plain and with WebSocket.
    client_urls: ArcSwap<[Vec<String>; 2]>,
    /// The block in force.
    pub options: ArcSwap<ClusterOptions>,
    /// What may be told and asked: `publish` is import, `subscribe` is export.
    pub permissions: ArcSwapOption<Permissions>,
    /// Who was refused and why, told once and then now and then; see [`Routes::refused`].
    refused: Mutex<BTreeMap<String, Seldom>>,
    /// There may be somebody to connect to.
    pub to_dial: Notify,
    /// Servers came or went, or this one changed: the others are to be told.
    pub changed: Notify,
    /// The thread that looks at the cluster once a second, and sooner when [stirred](Self::stir).
    pub watcher: OnceLock<Thread>,
    /// Two servers that came with the same store, the one that was refused last, and when.
    pub twins: Mutex<Option<(String, String, Instant)>>,
    /// The last server that was reached said that another one has the name of this one.
    pub has_namesake: AtomicBool,
    /// Where frames go that the admin planes of others send.
    pub admin: OnceLock<tokio::sync::mpsc::Sender<(Arc<Peer>, bytes::Bytes)>>,
}

#[derive(Debug)]
struct State {
    mesh: Mesh,
    /// By server id.
    peers: BTreeMap<String, Arc<Peer>>,
}

impl Routes {
    /// The routes of the server `id`; without a configured name the cluster gets
    /// `made_up`.
    pub fn new(id: &str, cluster: &ClusterOptions, made_up: String) -> Self {
        let is_on = cluster.listen.is_set();
        let mesh = Mesh::new(id, Rules::default());
        let routes = Self {
            is_on,
            is_gateway: false,
            only: None,
            state: Mutex::new(State { mesh, peers: BTreeMap::new() }),
            name: ArcSwap::from_pointee(match cluster.name.is_empty() {
                _ if !is_on => ClusterName::default(),
                true => ClusterName { name: made_up, dynamic: true },
                false => ClusterName::default(),
            }),
            client_urls: ArcSwap::default(),
            options: ArcSwap::from_pointee(cluster.clone()),
            permissions: ArcSwapOption::empty(),
            refused: Mutex::default(),
            to_dial: Notify::new(),
            changed: Notify::new(),
            watcher: OnceLock::new(),
            twins: Mutex::default(),
            has_namesake: AtomicBool::new(false),
            admin: OnceLock::new(),
        };
        routes.configure(cluster, 0);
        routes
    }

    /// The gateways of the server `id`.
    pub fn to_other_clusters(id: &str, options: &Options) -> Self {
        let gateway = &options.gateway;
        let block = gateway.as_routes(options.limits.ping_interval_ns);
        let names = gateway.gateways.iter().map(|remote| remote.name.clone());
        let only = gateway.reject_unknown.then(|| names.collect());
        let gateways = Self { is_gateway: true, only, ..Self::new(id, &block, String::new()) };
        // Their URLs have another default port.
        gateways.configure(&block, 0);
        gateways
    }

    /// What the log calls a connection, and the name of its block in the configuration.
    pub fn words(&self) -> (&'static str, &'static str) {
        if self.is_gateway { ("Gateway", "gateway") } else { ("Route", "cluster") }
    }

    /// Has all connections made anew.
    pub fn reconnect(&self) {
        for peer in self.peers() {
            self.dismiss(&peer, CloseReason::RouteRemoved, gust_edge::clock::now());
        }
    }

    /// Gives all servers of another cluster the distance of the nearest, so that they share the
    /// work of a queue group.
    pub fn measure(&self, cluster: &str) {
        let state = self.state.lock();
        let peers = || state.peers.values().filter(|peer| peer.about().cluster.name == cluster);
        let nearest = peers().map(|peer| peer.rtt.load(Relaxed)).filter(|rtt| *rtt > 0).min();
        for abroad in peers().flat_map(|peer| peer.traffic()).flat_map(|link| &link.gateway) {
            abroad.distance.store(nearest.map_or(u64::MAX, i64::unsigned_abs), Relaxed);
        }
    }

    fn takes(&self, cluster: &String) -> bool {
        self.only.as_ref().is_none_or(|names| names.contains(cluster))
    }

    /// Puts the block in force: at start and after a reload. Connections that were made
    /// under other terms are made anew.
    pub fn configure(&self, cluster: &ClusterOptions, now: i64) {
        if !self.is_on {
            return;
        }
        if !cluster.name.is_empty() {
            self.rename(ClusterName { name: cluster.name.clone(), dynamic: false });
        }
        match cluster.permissions.as_ref().map(Permissions::new).transpose() {
            Ok(permissions) => self.permissions.store(permissions.map(Arc::new)),
            // Whoever read the file has refused these.
            Err(e) => tracing::error!("cluster permissions: {e}; those of before stay in force"),
        }
        let retries = u32::try_from(cluster.connect_retries).unwrap_or(0);
        let rules = Rules { retries, backoff: cluster.connect_backoff };
        let port = if self.is_gateway { gateway::DEFAULT_PORT } else { DEFAULT_PORT };
        let routes = cluster.routes.iter().map(|url| (url.raw.clone(), url.address(port)));
        let gone = self.state.lock().mesh.configure(rules, &routes.collect::<Vec<_>>());
        let before = self.options.swap(Arc::new(cluster.clone()));
        let anew = terms(&before) != terms(cluster);
        for peer in self.peers() {
            let was_asked_for = peer.dialed && gone.contains(&peer.about().server_id);
            if anew || was_asked_for {
                self.dismiss(&peer, CloseReason::RouteRemoved, now);
            }
        }
        self.to_dial.notify_one();
        self.changed.notify_one();
    }

    /// The cluster's name, empty without one.
    pub fn cluster(&self) -> Arc<ClusterName> {
        self.name.load_full()
    }

    fn rename(&self, name: ClusterName) {
        if *self.name.load_full() != name {
            self.name.store(Arc::new(name));
            self.changed.notify_one();
        }
    }

    /// The mesh, locked: keep it short.
    pub fn mesh(&self) -> impl std::ops::DerefMut<Target = Mesh> + '_ {
        MutexGuard::map(self.state.lock(), |state| &mut state.mesh)
    }

    /// The connected servers; their connections for traffic may still be on their way.
    pub fn peers(&self) -> Vec<Arc<Peer>> {
        self.state.lock().peers.values().cloned().collect()
    }

    /// The peer with that session.
    pub fn session(&self, session: u64) -> Option<Arc<Peer>> {
        self.state.lock().peers.values().find(|peer| peer.session == session).cloned()
    }

    /// Whether a server would be let in, and the cluster's name then.
    pub fn examine(
        &self,
        ours: &About,
        about: &About,
        dialed: bool,
    ) -> Result<ClusterName, Refusal> {
        if about.as_gateway().is_some() && !self.takes(&about.cluster.name) {
            return Err(Refusal::Gateway(format!(
                "{:?} has reject_unknown and does not know cluster {:?}: add that to its gateways",
                ours.name(),
                about.cluster.name
            )));
        }
        let verdict = self.state.lock().examine(ours, about, dialed);
        if let Err(Refusal::Store { first, second }) = &verdict {
            *self.twins.lock() = Some((first.clone(), second.clone(), Instant::now()));
        }
        verdict
    }

    /// Something happened that the watcher should see at once.
    pub fn stir(&self) {
        if let Some(watcher) = self.watcher.get() {
            watcher.unpark();
        }
    }

    /// Lets a server in, in the place of an older connection to it if there is one.
    pub fn admit(&self, ours: &About, peer: &Arc<Peer>) -> Result<(), Refusal> {
        let about = peer.about();
        let mut state = self.state.lock();
        let name = state.examine(ours, &about, peer.dialed)?;
        let ip = peer.control.addr.ip().to_canonical().to_string();
        state.mesh.joined((*about).clone(), &ip, peer.dialed);
        let old = state.peers.insert(about.server_id.clone(), peer.clone());
        drop(state);
        if let Some(old) = old {
            old.close(CloseReason::DuplicateRoute);
        }
        self.rename(name);
        self.changed.notify_one();
        Ok(())
    }

    /// Somebody was refused for this reason: how often since that was told, if it is to be
    /// told now.
    pub fn refused(&self, why: &str) -> Option<u64> {
        let mut refused = self.refused.lock();
        if refused.len() >= REASONS && !refused.contains_key(why) {
            refused.clear();
        }
        refused.entry(why.to_owned()).or_default().happened()
    }

    /// A server is gone, or its connections are to end.
    pub fn dismiss(&self, peer: &Arc<Peer>, reason: CloseReason, now: i64) {
        let was_open = peer.close(reason);
        let id = peer.about().server_id.clone();
        let mut state = self.state.lock();
        // Also one that had ended when it was let in: nobody would connect to it again.
        let is_listed = state.peers.get(&id).is_some_and(|known| Arc::ptr_eq(known, peer));
        if is_listed {
            state.peers.remove(&id);
            state.mesh.left(&id, now);
        }
        drop(state);
        if !was_open && !is_listed {
            return;
        }
        self.to_dial.notify_one();
        self.changed.notify_one();
    }

    /// A server says how things are with it.
    pub fn heard(&self, peer: &Arc<Peer>, mut news: Peers, now: i64) {
        let ip = peer.control.addr.ip().to_canonical().to_string();
        peer.set_about(news.about.clone());
        let ours = self.cluster();
        let mut joined = ours.join(&news.about.cluster);
        if self.is_gateway {
            news.connected.retain(|known| known.cluster != ours.name && self.takes(&known.cluster));
            joined = Some((*ours).clone());
        }
        let changed = self.mesh().heard(news, &ip, now);
        self.to_dial.notify_one();
        match joined {
            Some(name) => self.rename(name),
            None => self.dismiss(peer, CloseReason::ClusterNameConflict, now),
        }
        if changed {
            self.changed.notify_one();
        }
    }

    /// Where clients can go besides this server.
    pub fn client_urls(&self, websocket: bool) -> Vec<String> {
        self.client_urls.load()[usize::from(websocket)].clone()
    }

    /// Where leafnodes can go besides this server.
    pub fn leafnode_urls(&self) -> Vec<String> {
        let url = |peer: &Arc<Peer>| {
            let about = Some(peer.about()).filter(|a| !a.ldm && !a.leafnode_url.is_empty())?;
            // Who listens at all its addresses is known by the one that its route has.
            Some(match about.leafnode_url.parse::<SocketAddr>() {
                Ok(any) if any.ip().is_unspecified() => {
                    SocketAddr::new(peer.control.addr.ip().to_canonical(), any.port()).to_string()
                }
                _ => about.leafnode_url.clone(),
            })
        };
        self.peers().iter().filter_map(url).collect()
    }

    /// Looks again where clients can go. Whether that is somewhere else now.
    pub fn refresh_client_urls(&self) -> bool {
        let mesh = self.mesh();
        let urls = [mesh.client_urls(false), mesh.client_urls(true)];
        drop(mesh);
        let changed = **self.client_urls.load() != urls;
        self.client_urls.store(Arc::new(urls));
        changed
    }
}

impl State {
    fn examine(&self, ours: &About, about: &About, dialed: bool) -> Result<ClusterName, Refusal> {
        let name = ours.fits(about)?;
        for other in self.peers.values() {
            if let Err(refusal) = other.about().is_another(about) {
                // If that one is gone without a word, the next attempt finds the name free.
                other.control.wake.signal(PROBE);
                return Err(refusal);
            }
        }
        match self.mesh.judge(&about.server_id, dialed) {
            Verdict::Keep | Verdict::Replace => Ok(name),
            Verdict::Close => {
                if let Some(peer) = self.peers.get(&about.server_id) {
                    peer.control.wake.signal(PROBE);
                }
                Err(Refusal::Duplicate { theirs: about.name().to_owned() })
            }
        }
    }
}

/// What two servers agree on when they connect.
fn terms(cluster: &ClusterOptions) -> ClusterOptions {
    ClusterOptions {
        routes: Vec::new(),
        advertise: String::new(),
        no_advertise: false,
        connect_retries: 0,
        connect_backoff: false,
        ping_interval_ns: 0,
        ping_max: 0,
        write_deadline_ns: 0,
        ..cluster.clone()
    }
}

/// Reasons of refusals that are remembered.
const REASONS: usize = 64;
/// Where a route leads that names no port.
const DEFAULT_PORT: u16 = 6222;

#[cfg(test)]
mod tests {
    use super::link::Link;
    use super::*;
    use gust_cluster::hello::{Channel, Gust, PROTOCOLS};
    use gust_edge::outbound::Outbound;
    use tokio::net::{TcpListener, TcpStream};

    /// The connections of a server are made at once, and one may fail before the first is let in.
    #[tokio::test]
    async fn who_ended_before_it_was_let_in_is_looked_for_again() {
        let about = |id: &str| About {
            server_id: id.to_owned(),
            gust: Some(Gust { proto: PROTOCOLS, ..Gust::default() }),
            ..About::default()
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let socket = Arc::new(TcpStream::connect(addr).await.unwrap());
        let out = Outbound::new(socket, 1 << 20);
        let link = Arc::new(Link::new(1, addr, 0, Channel::Control, out, 1 << 20));
        let peer = Arc::new(Peer::new(about("B"), link, (1, 1), (true, true), &about("A")));
        let routes = Routes::new("A", &ClusterOptions::default(), String::new());
        routes.dismiss(&peer, CloseReason::ClientClosed, 0);
        routes.admit(&about("A"), &peer).unwrap();
        // Its owner ends.
        routes.dismiss(&peer, CloseReason::ClientClosed, 0);
        assert!(!routes.mesh().is_connected("B") && routes.peers().is_empty());
    }
}
