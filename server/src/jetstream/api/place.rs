//! Where a request is served, in a cluster: what concerns a stream, where that is; what
//! decides on streams, where the registry is led; the rest, where it was asked.
//!
//! A request travels as it came, with its reply subject and what the user may do, so whoever
//! serves it checks that and answers. It says how much of the registry its sender knows, and the
//! receiver waits until it knows that too: who creates a stream finds it everywhere.

use super::rights::Asker;
use super::{Request, relay};
use crate::account::AccountState;
use crate::deliver::OwnedMessage;
use crate::jetstream::JetStream;
use crate::jetstream::{cluster, fleet};
use crate::route::traffic;
use crate::shard::Shard;
use bytes::Bytes;
use gust_account::Permissions;
use gust_cluster::forward::Forward;
use gust_cluster::status::MOST_REPLICAS;
use gust_jetstream::api::Endpoint;
use gust_jetstream::config::StreamConfig;
use gust_jetstream::error::{self, ApiError};
use gust_jetstream::registry::{Asset, Registry};
use gust_node::candidates::{Candidate, Rule};
use serde_json::Value;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// How long a request may wait for who serves it, and for news of the registry.
pub(super) const PATIENCE: Duration = Duration::from_secs(2);
/// The same while too few servers are connected to serve it. Some clients wait only for 2 s.
const NO_QUORUM: Duration = Duration::from_millis(500);
/// How long a server that has just started may take to connect.
const STARTING: Duration = Duration::from_millis(250);
/// How long another server may take for a change, as this one waits for it.
const CHANGE: Duration = Duration::from_secs(5);
/// How often it looks.
const LOOK: Duration = Duration::from_millis(5);
/// Servers a request may be sent to one after the other, while streams come and go.
const HOPS: u64 = 4;

/// How a request came from another server.
#[derive(Debug, Clone, Default)]
pub struct Journey {
    /// Servers it was sent to.
    hops: u64,
    /// The sender knew the registry up to here.
    index: u64,
    /// Groups of the streams it is about, 8 bytes each, if the sender asks for a part of an
    /// answer.
    part: Bytes,
    /// The connection it came by, and who asks there.
    pub(super) from: (u64, u64),
    /// What that one may do; `None`: anything.
    pub(super) permissions: Option<Arc<Permissions>>,
}

impl Journey {
    /// The groups, if only a part is asked for.
    pub(super) fn part(&self) -> Option<Vec<u64>> {
        let group = |b: &[u8]| b.first_chunk().map(|b| u64::from_le_bytes(*b));
        (!self.part.is_empty()).then(|| self.part.chunks(8).filter_map(group).collect())
    }
}

/// A request that another server sent on by the connection `rid`. `None`: it says nothing
/// readable of who asks.
pub fn received(
    shard: &Rc<Shard>,
    rid: u64,
    account: &Arc<AccountState>,
    f: &Forward<'_>,
) -> Option<()> {
    let asker: Asker = serde_json::from_slice(f.client).ok()?;
    let from = (rid, asker.id);
    let permissions = asker.permissions().ok()?;
    let Some(js) = shard.server.jetstream.get() else { return Some(()) };
    let own = Bytes::copy_from_slice;
    let message = OwnedMessage {
        subject: own(f.subject),
        reply: own(f.reply),
        headers: own(f.headers),
        payload: own(f.payload),
    };
    let journey = Journey { hops: f.ticket, index: f.term, part: own(f.tag), from, permissions };
    let request = Request::new(shard, js, account, message, None);
    shard.api.push(shard, Request { journey, ..request });
    Some(())
}

impl Request {
    /// Whether the account may use JetStream. One that was made in the console can be in force
    /// where the request came from a moment before it is here.
    pub(super) async fn has_jetstream(&self) -> bool {
        let mut begun = None;
        while self.account.jetstream.limits().is_none() {
            let in_force = self.server().extensions.get::<crate::managed::accounts::InForce>();
            let is_behind = self.js.assets.known() < self.journey.index
                || in_force.revision.load(std::sync::atomic::Ordering::Acquire)
                    < self.js.assets.documents().revision;
            if !is_behind || begun.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
                return self.account.jetstream.limits().is_some();
            }
            tokio::time::sleep(LOOK).await;
        }
        true
    }

    /// Whether the request is served here; otherwise it was sent on, or refused.
    pub(super) async fn is_served_here(&self, e: &Endpoint<'_>) -> Result<bool, ApiError> {
        if self.js.cluster.is_none() || matches!(e, Endpoint::MetaRescue {}) {
            return Ok(true);
        }
        let begun = Instant::now();
        let assets = &self.js.assets;
        self.await_admission(e).await?;
        let index = self.journey.index.max(assets.index());
        while assets.known() < index && begun.elapsed() < PATIENCE {
            tokio::time::sleep(LOOK).await;
        }
        loop {
            let (me, place) = (assets.replica(), self.destination(e));
            if me > 0 && place == me {
                return Ok(true);
            }
            if me > 0 && place > 0 && self.journey.hops < HOPS {
                self.asker()?;
                if self.pass_on(place, e).await {
                    return Ok(false);
                }
            }
            if begun.elapsed() >= NO_QUORUM && self.lacks_quorum(e) {
                return if self.is_told_without_leader(e).await {
                    Ok(true)
                } else {
                    Err(self.unserved(e))
                };
            }
            if begun.elapsed() >= PATIENCE {
                return Err(self.unserved(e));
            }
            // An election or a hand-over is mostly over in a few milliseconds.
            tokio::time::sleep((begun.elapsed() / 4).clamp(LOOK / 5, 10 * LOOK)).await;
        }
    }

    /// Waits for the cluster to take this server's store. When that is not in sight, all may go on
    /// but requests for a stream that only this server has.
    async fn await_admission(&self, e: &Endpoint<'_>) -> Result<(), ApiError> {
        let (begun, assets) = (Instant::now(), &self.js.assets);
        let is_own = |a: Asset| a.members.len() <= 1 && a.is_on(assets.replica());
        while self.js.is_on_probation() {
            let error = error::cluster_not_avail();
            match self.js.suspicion() {
                Some(_) if !assets.find(&self.account.name, e.stream()).is_some_and(is_own) => {
                    break;
                }
                Some(why)
                    if begun.elapsed() >= PATIENCE
                        || begun.elapsed() >= NO_QUORUM && fleet::present(&self.js).len() <= 1 =>
                {
                    let description = format!("{}: {why}", error.description).into();
                    return Err(ApiError { description, ..error });
                }
                _ if begun.elapsed() >= 2 * PATIENCE => return Err(error),
                _ => tokio::time::sleep(LOOK).await,
            }
        }
        Ok(())
    }

    /// Whether no majority is connected of the servers that the request needs.
    fn lacks_quorum(&self, e: &Endpoint<'_>) -> bool {
        let (assets, present) = (&self.js.assets, fleet::present(&self.js));
        let is_for_registry =
            matches!(e, Endpoint::StreamDelete { .. } | Endpoint::StreamUpdate { .. });
        let all = match assets.find(&self.account.name, e.stream()).filter(|_| !is_for_registry) {
            Some(asset) => asset.holders(),
            None => {
                let registry = assets.condition();
                let others = registry.others.iter().filter(|o| o.votes).map(|o| o.id);
                others.chain([registry.me]).take(registry.voters).collect()
            }
        };
        !all.is_empty() && 2 * all.iter().filter(|s| present.contains(s)).count() <= all.len()
    }

    /// Clients ask for the info of a stream before they read it directly, so a replica without a
    /// quorum tells them what it has. What the server asks for itself must not be stale.
    async fn is_told_without_leader(&self, e: &Endpoint<'_>) -> bool {
        let assets = &self.js.assets;
        let is_here =
            |a: &Asset| a.is_on(assets.replica()) && !assets.read(|r| r.is_set_aside(a.group));
        let Some(asset) = assets.find(&self.account.name, e.stream()).filter(is_here) else {
            return false;
        };
        if !matches!(e, Endpoint::StreamInfo { .. }) || self.client.is_none() {
            return false;
        }
        // Entries that are not known to be committed may have been shown before a restart.
        let log = self.on_stream(asset.group, |m, _| m.condition()).await;
        log.is_ok_and(|log| log.last > 0 && log.applied == log.last)
    }

    /// Where a new stream finds too few servers, waits for those that are about to join.
    pub(super) async fn await_servers(&self, config: &StreamConfig) {
        let Some(cluster) = &self.js.cluster else { return };
        let begun = Instant::now();
        loop {
            let peers = self.server().routes.peers();
            let joins =
                peers.iter().any(|p| cluster::of(p).is_some() && cluster.replica_of(p).is_none());
            let known = self.js.assets.read(|r| r.active().count()).max(cluster.there().len() + 1);
            let is_short = (known + 1..=MOST_REPLICAS).contains(&replicas(config));
            let waits = match joins {
                true => begun.elapsed() < PATIENCE && self.fill(config, Vec::new(), &[]).is_err(),
                false => begun.elapsed() < STARTING && is_short,
            };
            if !waits {
                return;
            }
            tokio::time::sleep(4 * LOOK).await;
        }
    }

    /// As [`Request::place`], for what has to go to who leads first. Only there all new streams
    /// are known, so nobody else says that there is none; and only there is known who else is
    /// to get the subjects that an update wants.
    fn destination(&self, e: &Endpoint<'_>) -> u64 {
        let (assets, stream) = (&self.js.assets, e.stream());
        let is_new = || assets.home(&self.account.name, stream, &[]).is_none();
        match e {
            _ if self.journey.part().is_some() || stream.is_empty() => self.place(e),
            Endpoint::StreamUpdate { .. } => assets.leader(),
            _ if is_new() => assets.leader(),
            _ => self.place(e),
        }
    }

    /// Sends it to the server that serves it; false: there is no way, or no answer. A deletion is
    /// answered when it is in force here: who asked may use the name again.
    async fn pass_on(&self, to: u64, e: &Endpoint<'_>) -> bool {
        let Endpoint::StreamDelete { stream } = e else {
            return self.send_on(to, &self.message.reply, &self.journey.part);
        };
        let (assets, account) = (&self.js.assets, &self.account.name);
        let group = || {
            let lost = || assets.lost(account, stream).map(|u| u.record.group);
            assets.find(account, stream).map(|a| a.group).or_else(lost)
        };
        let before = group();
        let Some(answer) = self.ask_server(to, Vec::new()).await else { return false };
        let answered = Instant::now();
        let document: Value = serde_json::from_slice(&answer).unwrap_or_default();
        while document["error"].is_null()
            && before.is_some_and(|old| group() == Some(old))
            && answered.elapsed() < PATIENCE
        {
            tokio::time::sleep(LOOK).await;
        }
        self.answer(b"", &answer);
        true
    }

    /// The replica of the registry whose server serves this; 0: nobody does just now.
    fn place(&self, e: &Endpoint<'_>) -> u64 {
        let assets = &self.js.assets;
        let home = || assets.home(&self.account.name, e.stream(), &self.js.there());
        match e {
            // Who leads the stream may have changed since it was sent here.
            Endpoint::StreamUpdate { .. } if self.journey.part().is_some() => {
                home().unwrap_or_else(|| assets.replica())
            }
            _ if self.journey.part().is_some() => assets.replica(),
            Endpoint::AccountInfo {} => assets.replica(),
            // Who was away may list what is deleted. Without one who decides that has to do.
            Endpoint::StreamNames {} | Endpoint::StreamList {} => match assets.leader() {
                0 => assets.replica(),
                leader => leader,
            },
            _ if e.system_only() => assets.leader(),
            Endpoint::StreamDelete { .. }
            | Endpoint::StreamRestore { .. }
            | Endpoint::StreamPeerRemove { .. }
            | Endpoint::StreamPeerEvacuate { .. }
            | Endpoint::StreamCancelMove { .. } => assets.leader(),
            // Without one who decides on streams a change would wait for him, however long.
            Endpoint::StreamUpdate { .. } if assets.leader() == 0 => 0,
            // One that is there is compared with what is asked for.
            Endpoint::StreamCreate { .. } => home().unwrap_or_else(|| assets.leader()),
            // Others may not have heard of it.
            _ => home().unwrap_or_else(|| assets.leader()),
        }
    }

    /// Sends it to the server with the replica `to` of the registry; false: there is no way.
    pub(super) fn send_on(&self, to: u64, reply: &[u8], part: &[u8]) -> bool {
        let peer = self.js.cluster.as_ref().and_then(|cluster| cluster.peer(to));
        let way = peer.and_then(|peer| traffic::way(self.server(), &peer, &self.account));
        let (Some(way), Ok(client)) = (way, self.asker()) else { return false };
        let (term, ticket) = (self.js.assets.index(), self.journey.hops.saturating_add(1));
        let forward =
            Forward { term, ticket, tag: part, reply, ..relay::forward(&self.message, &client) };
        forward.fits() && {
            way.forward(&forward);
            true
        }
    }

    /// What other servers answer for the streams of `parts`, each given with the server's
    /// replica of the registry and the streams' groups. Who does not answer is left out.
    pub(super) async fn gather(&self, parts: Vec<(u64, Vec<u64>)>) -> Vec<Value> {
        self.gather_within(parts, PATIENCE).await
    }

    /// The same of those that answer within `patience`.
    pub(super) async fn gather_within(&self, parts: Elsewhere, patience: Duration) -> Vec<Value> {
        if parts.is_empty() {
            return Vec::new();
        }
        let answers = self.hear(parts, patience).await.into_iter();
        answers.map(|answer| serde_json::from_slice(&answer).unwrap_or_default()).collect()
    }

    /// What the server with the replica `to` answers; with `groups`, for these streams and
    /// without sending it on.
    pub(super) async fn ask_server(&self, to: u64, groups: Vec<u64>) -> Option<Bytes> {
        self.hear(vec![(to, groups)], CHANGE).await.pop()
    }

    async fn hear(&self, parts: Vec<(u64, Vec<u64>)>, patience: Duration) -> Vec<Bytes> {
        let (tx, mut rx) = mpsc::channel(parts.len().max(1));
        let inbox = Bytes::from(format!("_INBOX.{}", self.server().nuid()));
        let sub = self.listen(&inbox, tx);
        let mut waits = 0;
        for (to, groups) in parts {
            let part: Vec<u8> = groups.iter().flat_map(|g| g.to_le_bytes()).collect();
            waits += usize::from(self.send_on(to, &inbox, &part));
        }
        let mut out = Vec::new();
        let until = tokio::time::Instant::now() + patience;
        while out.len() < waits
            && let Ok(Some(answer)) = tokio::time::timeout_at(until, rx.recv()).await
        {
            out.push(answer.payload);
        }
        self.server().unsubscribe(&self.shard, &self.account, &sub);
        out
    }

    /// Has the server that leads a stream answer who wanted it made, behind what leads to the
    /// stream. False: it is this one.
    pub(super) async fn hand_to_leader(
        &self,
        group: u64,
        members: &[u64],
    ) -> Result<bool, ApiError> {
        let Some(cluster) = &self.js.cluster else { return Ok(false) };
        let (begun, me) = (Instant::now(), self.js.assets.replica());
        loop {
            let home = self.js.assets.home_of(group, members, &cluster.there());
            if home == me {
                return Ok(false);
            }
            if home > 0 && self.send_on(home, &self.message.reply, b"") {
                self.answered.set(true);
                return Ok(true);
            }
            if begun.elapsed() >= PATIENCE {
                return Err(error::cluster_not_avail());
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// The servers that get a new stream, by their replicas of the registry; nobody in
    /// particular on a server of its own. The first one is to lead.
    pub(super) fn choose(
        &self,
        registry: &Registry,
        config: &StreamConfig,
    ) -> Result<Vec<u64>, ApiError> {
        let Some(cluster) = &self.js.cluster else { return Ok(Vec::new()) };
        let mut all = fleet::candidates(self.server(), &self.js, registry);
        // Beside a majority that is there they get their replica when they return.
        for replica in registry.active().map(|s| s.replica) {
            if !all.iter().any(|c| c.replica == replica) {
                let (tags, why_not) =
                    (cluster.admission.tags_of(registry, replica), Some(fleet::OFFLINE.to_owned()));
                all.push(Candidate { replica, tags, why_not, ..Candidate::default() });
            }
        }
        check_among(&self.js, config, all.len())?;
        let chosen = self.pick(config, all, Vec::new())?;
        let mut load = cluster.load.lock();
        for server in &chosen {
            *load.entry(*server).or_default() += 1;
        }
        Ok(chosen)
    }

    /// As many servers as a stream with this configuration wants: those that `stay`, and others,
    /// which are none of `not`.
    pub(super) fn fill(
        &self,
        config: &StreamConfig,
        stay: Vec<u64>,
        not: &[u64],
    ) -> Result<Vec<u64>, ApiError> {
        let mut all = self.candidates();
        all.retain(|server| !not.contains(&server.replica));
        self.pick(config, all, stay)
    }

    fn pick(
        &self,
        config: &StreamConfig,
        all: Vec<Candidate>,
        stay: Vec<u64>,
    ) -> Result<Vec<u64>, ApiError> {
        self.check_cluster(config)?;
        let options = self.server().options.load();
        let rule = Rule::of(config, &options.jetstream.unique_tag);
        let draw = |left: usize| self.shard.rng.next() as usize % left;
        rule.choose(all, stay, replicas(config), draw).map_err(error::cluster_no_peers)
    }

    /// Whether a stream may be in this cluster.
    pub(super) fn check_cluster(&self, config: &StreamConfig) -> Result<(), ApiError> {
        let own = self.server().cluster_name();
        if config.placement.as_ref().is_some_and(|p| !p.cluster.is_empty() && p.cluster != own) {
            return Err(error::cluster_no_peers(format!(
                "no suitable peers for placement (the only cluster is {own:?})"
            )));
        }
        Ok(())
    }

    pub(super) fn candidates(&self) -> Vec<Candidate> {
        self.js.assets.read(|registry| fleet::candidates(self.server(), &self.js, registry))
    }

    /// Why nobody serves a request.
    fn unserved(&self, e: &Endpoint<'_>) -> ApiError {
        let (assets, present) = (&self.js.assets, fleet::present(&self.js));
        let is_offline = |a: Asset| !a.holders().iter().any(|server| present.contains(server));
        let is_offline = assets.leader() > 0
            && assets.find(&self.account.name, e.stream()).is_some_and(is_offline);
        match e {
            Endpoint::StreamInfo { .. } if is_offline => error::stream_offline(),
            Endpoint::ConsumerInfo { .. } if is_offline => error::consumer_offline(),
            _ => error::cluster_not_avail(),
        }
    }
}

/// Servers that are to have a stream.
pub(super) fn replicas(config: &StreamConfig) -> usize {
    usize::try_from(config.num_replicas).unwrap_or(1).max(1)
}

/// Whether a cluster can give a new stream the replicas it wants.
pub(super) fn check_replicas(js: &JetStream, config: &StreamConfig) -> Result<(), ApiError> {
    let Some(cluster) = &js.cluster else { return Ok(()) };
    check_among(js, config, cluster.there().len() + 1)
}

/// The same of a cluster with so many `servers`.
fn check_among(js: &JetStream, config: &StreamConfig, servers: usize) -> Result<(), ApiError> {
    let (wanted, there) = (replicas(config), js.there().len() + 1);
    if wanted > servers {
        let why = format!(
            "no suitable peers for placement: {wanted} replicas need as many servers, {there} are \
             connected"
        );
        return Err(error::cluster_no_peers(why));
    }
    Ok(())
}

/// A list of streams with those that other servers listed. Of `names`, all that they were
/// asked for, it says which are missing.
pub(super) fn merge_streams(answer: &[u8], others: Vec<Value>, names: Vec<String>) -> Bytes {
    let mut all: Value = serde_json::from_slice(answer).unwrap_or_default();
    let name = |s: &Value| s["config"]["name"].as_str().unwrap_or_default().to_owned();
    if let Some(streams) = all["streams"].as_array_mut() {
        for mut other in others {
            streams.append(other["streams"].as_array_mut().unwrap_or(&mut Vec::new()));
        }
        streams.sort_by_key(name);
        let there: Vec<String> = streams.iter().map(name).collect();
        let lacks = names.into_iter().filter(|n| !there.contains(n)).map(Value::String);
        let mut missing = all["missing"].as_array().cloned().unwrap_or_default();
        missing.extend(lacks);
        if !missing.is_empty() {
            all["missing"] = Value::Array(missing);
        }
    }
    serde_json::to_vec(&all).unwrap_or_default().into()
}

/// Groups of streams by the replica of the registry whose server has them.
type Elsewhere = Vec<(u64, Vec<u64>)>;

impl Request {
    /// Those of `streams` that are here, and where the others are.
    pub(super) fn split(&self, streams: &[Asset]) -> (Vec<Asset>, Elsewhere) {
        let assets = &self.js.assets;
        let there = self.js.there();
        // Who has no replica of a stream, or none that can be served, asks one that has.
        let home = |a: &Asset| match self.journey.hops < HOPS {
            true => assets.home_of(a.group, &a.members, &there),
            false => assets.replica(),
        };
        let (mut here, mut elsewhere) = (Vec::new(), BTreeMap::<u64, Vec<u64>>::new());
        for a in streams {
            match home(a) {
                home if home == assets.replica() || self.js.cluster.is_none() => {
                    here.push(a.clone());
                }
                home => elsewhere.entry(home).or_default().push(a.group),
            }
        }
        (here, elsewhere.into_iter().collect())
    }
}
