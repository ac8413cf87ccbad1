//! This server among others that have streams: how they found a cluster, who has which
//! replica of its registry, and which way leads there.
//!
//! What is decided is in `gust_cluster::found` and `gust_node::meta`. Here is the thread that
//! gives them time and news of the others, and keeps what a server promised.

use super::admission::{self, Admission, Barred};
use super::copy::Copies;
use super::{JetStream, shell};
use crate::clock;
use crate::health::{Cause, Kind, Reason};
use crate::leafnode::remote::Remotes;
use crate::route::peer::Peer;
use crate::server::Server;
use crate::shard::Shard;
use arc_swap::ArcSwap;
use gust_cluster::doctor::Fault;
use gust_cluster::forward::{Call, Forward};
use gust_cluster::found::{self, ClusterId, Effect, Found, Founding, Here, Join, Node, NodeId};
use gust_cluster::frame::{self, put_json};
use gust_cluster::group::{Messages, put_message};
use gust_cluster::view::{ViewEnd, ViewId};
use gust_jetstream::api::info::PeerInfo;
use gust_jetstream::registry::{AssetChange, ClusterChange};
use gust_node::assets::{self, META_GROUP};
use gust_node::engine::Input;
use gust_raft::codec;
use gust_raft::eraftpb::{Message, MessageType};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

mod view;

/// How often raft groups are told that time passes.
const TICK: Duration = Duration::from_millis(100);
/// Ticks between two [pulses](Peer::pulse).
const PULSE: u64 = 2;
/// Bytes that are scrubbed in a tick, by one shard after the other: 20 MiB/s.
const SCRUB: u64 = 2 << 20;
/// How often a server that is not in the cluster says so, and asks to be let in.
const ASK: i64 = 250_000_000;
/// Servers that are started together have found each other after so long, ns.
const TOGETHER: i64 = 3_000_000_000;

/// Who lacks more entries than this is not counted as up to date.
const CURRENT: u64 = 64;

/// What another server says.
pub enum News {
    /// Of the founding.
    Found(NodeId, Found),
    /// Of joining.
    Join(NodeId, Join),
    /// It speaks for this replica of the registry, to whose server no way is known here.
    Speaks(NodeId, u64),
    /// Its connection has ended.
    Closed,
}

/// See the module documentation.
pub struct Cluster {
    tx: Sender<News>,
    rx: Mutex<Option<Receiver<News>>>,
    /// Connected servers by their replica of the registry.
    ways: ArcSwap<BTreeMap<u64, Arc<Peer>>>,
    /// Streams that are copied from them.
    pub copies: Copies,
    /// Whose stores are taken.
    pub admission: Admission,
    led: Mutex<BTreeMap<u64, i64>>,
    /// New leaders that replicas here have seen.
    pub elections: AtomicU64,
    /// By server, the number of its streams. Counted once a second, and kept
    /// up in between by who places streams.
    pub load: Mutex<BTreeMap<u64, u64>>,
}

impl Cluster {
    /// No others are known yet.
    pub fn new(admission: Admission) -> Self {
        let (tx, rx) = channel();
        let (ways, copies, led, elections, load) = Default::default();
        Self { tx, rx: Mutex::new(Some(rx)), ways, copies, admission, led, elections, load }
    }

    /// The server with that replica of the registry, if it is connected.
    pub fn peer(&self, replica: u64) -> Option<Arc<Peer>> {
        self.ways.load().get(&replica).cloned()
    }

    /// The replica of the registry that a connected server has.
    pub fn replica_of(&self, peer: &Arc<Peer>) -> Option<u64> {
        let ways = self.ways.load();
        ways.iter().find(|(_, p)| Arc::ptr_eq(p, peer)).map(|(replica, _)| *replica)
    }

    /// Replicas of the registry whose servers are connected.
    pub fn there(&self) -> Vec<u64> {
        let ways = self.ways.load();
        ways.iter().filter(|(_, peer)| peer.is_up()).map(|(replica, _)| *replica).collect()
    }

    /// The replica of `group` here has a new leader, or none.
    pub fn set_led(&self, group: u64, is_led: bool) {
        let mut led = self.led.lock();
        if is_led {
            led.insert(group, clock::now());
            self.elections.fetch_add(1, Relaxed);
        } else {
            led.remove(&group);
        }
    }

    /// Since when a group has its leader, ns.
    pub fn led_since(&self, group: u64) -> Option<i64> {
        self.led.lock().get(&group).copied()
    }

    /// Name and store of the server with that replica, also before they are recorded.
    pub fn server(&self, here: &Server, js: &JetStream, replica: u64) -> Option<(String, String)> {
        if replica == js.assets.replica() && replica > 0 {
            return Some((here.name.clone(), name_of(js.identity.lock().node)));
        }
        let recorded = js
            .assets
            .read(|r| r.servers().chain(r.removed()).find(|s| s.replica == replica).cloned());
        let recorded = recorded.map(|s| (s.name, s.node));
        recorded.or_else(|| {
            let peer = self.peer(replica)?;
            Some((peer.about().name().to_owned(), name_of(of(&peer)?)))
        })
    }

    /// Another server says something.
    pub fn heard(&self, news: News) {
        let _ = self.tx.send(news);
    }

    /// Sends a message to the replica `to` of a group. False: there is no way.
    pub fn send(&self, shard: &Shard, to: u64, group: u64, message: &Message) -> bool {
        let ways = self.ways.load();
        let Some(peer) = ways.get(&to) else { return false };
        // One connection carries the logs of a shard: what overtakes is refused there, and
        // sent again. What keeps a leader in office does not wait behind it.
        let log = peer.link_of_shard(shard.id).filter(|_| codec::is_of_log(message));
        let link = log.unwrap_or(&peer.control);
        // What does not fit is sent again as well. Answers are as few as what came.
        let is_answer = message.msg_type() == MessageType::MsgAppendResponse;
        let fits = log.is_none() || is_answer || !link.is_congested();
        if fits && link.queue(|out| put_message(out, group, |out| codec::encode(message, out))) {
            shard.touch(link.clone());
        }
        fits
    }

    /// The stream of `group` was copied from the server with this replica.
    pub fn copied(&self, from: u64, group: u64) {
        if let Some(peer) = self.peer(from) {
            let end = ViewEnd { id: ViewId { group, view: 0 }, is_gone: false };
            peer.control.say(|out| end.put(out));
        }
    }

    /// Asks the server with the replica `to` of the registry, which leads, for a change.
    pub fn propose(&self, to: u64, data: &[u8]) {
        let Some(peer) = self.peer(to) else { return };
        let forward = Forward {
            account: None,
            group: META_GROUP,
            term: 0,
            ticket: 0,
            call: Call::Change,
            returned: false,
            tag: b"",
            subject: b"",
            reply: b"",
            client: b"",
            headers: b"",
            payload: data,
        };
        peer.control.say(|out| {
            forward.put_head(out);
            out.extend_from_slice(data);
        });
    }
}

/// A server by its replica of the registry, which lacks `lag` entries of a stream.
pub fn peer(server: &Server, js: &JetStream, replica: u64, lag: u64) -> PeerInfo {
    let Some(cluster) = &js.cluster else { return PeerInfo::default() };
    let (name, node) = cluster.server(server, js, replica).unwrap_or_default();
    let way = cluster.peer(replica);
    let offline = replica != js.assets.replica() && way.as_ref().is_none_or(|p| p.is_silent());
    let (current, peer) =
        (!offline && lag <= CURRENT, node.get(..8).unwrap_or_default().to_owned());
    let active = way.map_or(0, |p| (clock::now() - p.control.last_activity.load(Relaxed)).max(1));
    PeerInfo { name, current, offline, active, lag, peer, pending: false }
}

/// Tells a server which replica of the registry it has.
pub fn welcome(server: &Server, js: &JetStream, to: &assets::Server) {
    let node = node_of(&to.node);
    let peer = server.routes.peers().into_iter().find(|p| node.is_some() && of(p) == node);
    let cluster = js.identity.lock().promise.cluster().map_or([0; 16], |cluster| cluster.id);
    let welcome = Join::Welcome { cluster, level: js.assets.level(), replica: to.replica };
    if let Some(peer) = peer {
        peer.control.say(|out| put_json(out, frame::Kind::Join, &welcome));
    }
}

/// What the replicas of the server `peer` say.
pub fn take_messages(
    server: &Server,
    peer: &Peer,
    body: &[u8],
    batch: &mut shell::RaftBatch,
) -> Option<()> {
    for (group, message) in Messages::read(body)? {
        let message = codec::decode(message).ok()?;
        if group == META_GROUP
            && let Some(js) = server.jetstream.get()
            && let Some(cluster) = &js.cluster
            && cluster.peer(message.from).is_none()
            && let Some(node) = of(peer)
        {
            cluster.heard(News::Speaks(node, message.from));
        }
        batch.add(server, group, message);
    }
    Some(())
}

/// The id of a store as people and files see it.
pub fn name_of(node: NodeId) -> String {
    format!("{:032x}", u128::from_be_bytes(node))
}

fn node_of(name: &str) -> Option<NodeId> {
    u128::from_str_radix(name, 16).ok().map(u128::to_be_bytes)
}

/// Whose store a peer has, if it has one.
pub fn of(peer: &Peer) -> Option<NodeId> {
    node_of(&peer.about().gust.as_ref()?.node)
}

/// Begins to found or join a cluster, if there are to be other servers.
pub fn start(server: &Arc<Server>, js: &Arc<JetStream>) {
    let Some(rx) = js.cluster.as_ref().and_then(|cluster| cluster.rx.lock().take()) else { return };
    let identity = js.identity.lock().clone();
    let here = Here { servers: 0, stores: js.assets.replica() == 0 };
    let random = u64::from_le_bytes(clock::secret());
    let runner = Runner {
        founding: Founding::new(identity.node, here, identity.promise, random),
        node: identity.node,
        server: server.clone(),
        peers: BTreeMap::new(),
        speak: BTreeMap::new(),
        asked: 0,
        ticks: 0,
        failed: false,
        is_new: js.assets.replica() == 0,
        is_complete: false,
        unable: None,
        cut_off: false,
    };
    js.health.set(Cause::Apart, vec![no_leader()]);
    if let Some(cluster) = runner.founding.cluster() {
        runner.enter(cluster);
    }
    let js = Arc::downgrade(js);
    let run = move || {
        let mut runner = runner;
        let mut next = clock::now();
        while let Some(js) = js.upgrade().filter(|_| !runner.server.is_stopped()) {
            let mut fx = Vec::new();
            match rx.recv_timeout(Duration::from_nanos((next - clock::now()).max(0) as u64)) {
                Ok(news) => runner.take(&js, news, &mut fx),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if clock::now() >= next {
                next = clock::now() + TICK.as_nanos() as i64;
                runner.tick(&js, &mut fx);
            }
            if let Err(e) = runner.carry_out(&js, fx) {
                let text = format!(
                    "JetStream: {e}; until that is mended and this server is started again it takes \
                     no part in the cluster"
                );
                tracing::error!("{text}");
                return js.health.set(Cause::Apart, vec![Reason::server(Kind::JetStream, text)]);
            }
        }
    };
    if let Err(e) = std::thread::Builder::new().name("gust-cluster".into()).spawn(run) {
        tracing::error!("JetStream: this server takes no part in the cluster: {e}");
    }
}

/// Whether a cluster can be the one whose registry this server has.
fn is_ours(js: &JetStream, cluster: &found::Cluster) -> bool {
    let recorded = js.assets.servers();
    let node = |replica| recorded.iter().find(|s| s.replica == replica).map(|s| node_of(&s.node));
    let mut founders = cluster.members.iter().zip(1..);
    founders.all(|(member, replica)| node(replica).is_none_or(|node| node == Some(*member)))
}

fn no_leader() -> Reason {
    Reason::server(Kind::JetStream, "JetStream has not established contact with a meta leader")
}

struct Runner {
    server: Arc<Server>,
    node: NodeId,
    founding: Founding,
    peers: BTreeMap<NodeId, Arc<Peer>>,
    /// For which replica of the registry a connected server speaks, where that is not recorded
    /// here: who comes to a cluster has to answer before it knows who is in it.
    speak: BTreeMap<NodeId, u64>,
    /// When it asked to be let in last.
    asked: i64,
    ticks: u64,
    /// The log takes nothing more, and the streams were told.
    failed: bool,
    /// It was in no cluster when it started.
    is_new: bool,
    /// All servers that its routes name are connected.
    is_complete: bool,
    /// Why new streams are not made here, as the others know it.
    unable: Option<&'static str>,
    cut_off: bool,
}

impl Runner {
    fn take(&mut self, js: &JetStream, news: News, fx: &mut Vec<Effect>) {
        match news {
            News::Found(peer, Found::Founded { cluster }) if !is_ours(js, &cluster) => {
                fx.push(Effect::Stranger { peer, cluster });
            }
            News::Found(from, found @ Found::Founded { .. }) => {
                // Who tells of a cluster has to be missed when it goes.
                self.look(js, clock::now(), fx);
                self.founding.heard(from, found, clock::now(), fx);
            }
            News::Found(from, found) => self.founding.heard(from, found, clock::now(), fx),
            News::Join(from, Join::Ask(node)) if self.peers.contains_key(&from) => {
                self.admit(&node)
            }
            News::Join(_, Join::Welcome { replica, cluster, .. })
                if (js.assets.replica() == 0 || js.assets.is_forgetful())
                    && self.is_ours(cluster) =>
            {
                self.tell(Input::Join(replica, Vec::new()));
            }
            News::Join(_, Join::Refuse { why, kind, node }) if node == self.node => {
                let why = admission::refusal(kind, &self.server.name, why);
                self.server.extensions.get::<Barred>().0.lock().get_or_insert(why);
                self.server.routes.stir();
            }
            News::Join(..) => {}
            // Whom it led need not wait for the next tick.
            News::Closed => self.look(js, clock::now(), fx),
            News::Speaks(node, replica) => drop(self.speak.insert(node, replica)),
        }
    }

    fn tell(&self, input: Input<crate::account::AccountState>) {
        let shard = shell::shard_of(&self.server, META_GROUP);
        shell::send(&self.server, shard, input);
    }

    fn is_ours(&self, cluster: ClusterId) -> bool {
        self.founding.cluster().is_some_and(|ours| ours.id == cluster)
    }

    /// This server is in the cluster. Founders have a replica of the registry from the start.
    fn enter(&self, cluster: &found::Cluster) {
        let at = cluster.members.iter().position(|member| *member == self.node);
        if let Some(at) = at {
            let voters = (1..=cluster.members.len() as u64).collect();
            self.tell(Input::Join(at as u64 + 1, voters));
        }
    }

    fn admit(&self, node: &Node) {
        // Two clusters may have met: their replicas have the same numbers.
        if !self.is_ours(node.cluster) {
            return;
        }
        // Where all are leaving, the newcomer would be left with a cluster that has no quorum.
        if node.replica == 0 && self.server.is_lame_duck() {
            return;
        }
        let (replica, name) = (node.replica, node.name.clone());
        self.tell(Input::Ask(assets::Server { replica, node: name_of(node.node), name }));
    }

    fn tick(&mut self, js: &JetStream, fx: &mut Vec<Effect>) {
        let now = clock::now();
        self.ticks += 1;
        if self.ticks.is_multiple_of(PULSE) {
            self.peers.values().for_each(|peer| peer.pulse(now));
        }
        self.look(js, now, fx);
        if js.is_on_probation() && js.assets.leader() > 0 {
            self.server.routes.stir();
        }
        let failed = js.lane.state.is_fenced() && !std::mem::replace(&mut self.failed, true);
        self.founding.tick(now, clock::secret(), fx);
        for shard in 0..self.server.shard_count() {
            if failed {
                shell::send(&self.server, shard, Input::LogFailed);
            }
            shell::send(&self.server, shard, Input::Tick);
        }
        let shard = self.ticks as usize % self.server.shard_count();
        shell::send(&self.server, shard, Input::Scrub(SCRUB));
        let unable = js.unable();
        let cut_off = self.server.extensions.get::<Remotes>().is_cut_off(now);
        if (self.unable, self.cut_off) != (unable, cut_off) {
            (self.unable, self.cut_off) = (unable, cut_off);
            self.server.routes.changed.notify_one();
        }
        if now - self.asked >= ASK {
            self.asked = now;
            self.set_first_level(js);
            if self.founding.cluster().is_some() && self.server.routes.mesh().is_complete() {
                let names = self.peers.values().map(|p| p.about().name().to_owned()).collect();
                self.founding.doubt(&names, now, fx);
                if self.founding.cluster().is_none() {
                    tracing::warn!("JetStream: all servers have empty stores now: founding anew");
                }
            }
            match self.founding.cluster() {
                Some(_) => self.ask(js),
                None => self.founding.repeat(fx),
            }
        }
        js.health.set(Cause::Apart, self.reasons(js));
    }

    /// Sees who is connected, and tells the streams.
    fn look(&mut self, js: &JetStream, now: i64, fx: &mut Vec<Effect>) {
        let up = self.server.routes.peers().into_iter().filter(|peer| peer.is_up());
        let mut up: BTreeMap<_, _> = up.filter_map(|peer| Some((of(&peer)?, peer))).collect();
        if let Some(cluster) = &js.cluster {
            up.retain(|node, peer| cluster.admission.admits(&js.assets, peer, *node));
        }
        let lack: Vec<String> = self
            .server
            .routes
            .peers()
            .iter()
            .filter(|p| of(p).is_none())
            .map(|p| p.about().server_id.clone())
            .collect();
        let servers = self.server.routes.mesh().named(|id| !lack.iter().any(|l| l == id));
        self.is_complete = up.len() + 1 >= servers.max(2);
        // Who has a replica already founds no other cluster, also if it has forgotten which its own is.
        let here = Here { servers, stores: js.assets.replica() == 0 };
        self.founding.change(here, now, fx);
        for (node, peer) in up.iter().filter(|(node, _)| !self.peers.contains_key(*node)) {
            self.founding.meet(peer.about().name());
            self.founding.joined(*node, now, fx);
        }
        let left: Vec<NodeId> =
            self.peers.keys().filter(|n| !up.contains_key(*n)).copied().collect();
        left.iter().for_each(|node| self.founding.left(node, now));
        let before = std::mem::replace(&mut self.peers, up);
        self.speak.retain(|node, _| self.peers.contains_key(node));
        let founders = self.founding.cluster().map_or(&[][..], |cluster| &cluster.members);
        let founders = founders.iter().zip(1..).map(|(node, replica)| (replica, *node));
        let recorded = js.assets.servers().into_iter();
        let recorded = recorded.filter_map(|s| Some((s.replica, node_of(&s.node)?)));
        let spoken = self.speak.iter().map(|(node, replica)| (*replica, *node));
        let all: BTreeMap<u64, NodeId> = spoken.chain(founders).chain(recorded).collect();
        let servers = Arc::new(self.servers(&all, &before));
        let way = |(replica, node): (u64, NodeId)| Some((replica, self.peers.get(&node)?.clone()));
        let ways: BTreeMap<u64, Arc<Peer>> = all.into_iter().filter_map(way).collect();
        if let Some(cluster) = &js.cluster {
            cluster.ways.store(Arc::new(ways));
        }
        for shard in 0..self.server.shard_count() {
            shell::send(&self.server, shard, Input::Servers(servers.clone()));
        }
    }

    /// A new cluster has no version to go back to: it begins at the level of its founders.
    fn set_first_level(&mut self, js: &JetStream) {
        let Some(cluster) = self.founding.cluster().filter(|c| c.members.contains(&self.node))
        else {
            return;
        };
        let level_of = |node| Some(self.peers.get(node)?.about().gust.as_ref()?.level);
        let others = cluster.members.iter().chain(self.peers.keys()).filter(|n| **n != self.node);
        let Some(level) = others.map(level_of).fold(Some(admission::level()), Option::min) else {
            return;
        };
        self.is_new &= level > js.assets.level();
        if self.is_new && js.assets.leads() {
            shell::change(&self.server, AssetChange::Cluster(ClusterChange::Level(level)), || {});
        }
    }

    /// Asks to be let in, or to be known under its name of today.
    fn ask(&self, js: &JetStream) {
        let Some(cluster) = self.founding.cluster() else { return };
        let is_forgetful = js.assets.is_forgetful();
        let replica = if is_forgetful { 0 } else { js.assets.replica() };
        let name = self.server.name.clone();
        if replica == 0 && !is_forgetful && cluster.members.contains(&self.node) {
            // It has one, and is about to know.
            return;
        }
        let known = assets::Server { replica, node: name_of(self.node), name: name.clone() };
        if js.assets.servers().contains(&known) {
            return;
        }
        let node = Node { node: self.node, name, replica, cluster: cluster.id, ..Node::default() };
        self.admit(&node);
        let ask = Join::Ask(node);
        for peer in self.peers.values() {
            peer.control.say(|out| put_json(out, frame::Kind::Join, &ask));
        }
    }

    fn carry_out(&self, js: &JetStream, fx: Vec<Effect>) -> Result<(), String> {
        for effect in fx {
            match effect {
                Effect::Keep(promise) => {
                    js.identity.lock().promise(&*js.stores.disk, promise)?;
                }
                Effect::Send { to, found } => {
                    if let Some(peer) = self.peers.get(&to) {
                        peer.control.say(|out| found.put(out));
                    }
                }
                Effect::Founded(cluster) => {
                    let servers = cluster.members.len();
                    tracing::info!("JetStream: cluster {} of {servers}", name_of(cluster.id));
                    self.enter(&cluster);
                }
                Effect::Stranger { peer, .. } => {
                    if let Some((cluster, peer)) = js.cluster.as_ref().zip(self.peers.get(&peer)) {
                        let why = "its store belongs to another cluster".to_owned();
                        cluster.admission.note(
                            peer,
                            admission::refusal(Fault::StoreCopied, peer.about().name(), why),
                        );
                    }
                    let peer = self.peers.get(&peer).map(|peer| peer.about());
                    let name = peer.as_ref().map_or("a server", |about| about.name());
                    tracing::error!(
                        "JetStream: {name} has streams of another cluster. Empty the store of one of \
                         both, or keep them apart"
                    );
                }
            }
        }
        Ok(())
    }
}
