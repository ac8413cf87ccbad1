//! Who leads: the registry of streams, and what has replicas.

use super::place::PATIENCE;
use super::{Answer, Request};
use crate::account::AccountState;
use crate::jetstream::JetStream;
use crate::jetstream::groups;
use crate::jetstream::shell::{self, Member};
use crate::server::Server;
use gust_jetstream::api::info::ClusterInfo;
use gust_jetstream::api::request::StepDownRequest;
use gust_jetstream::api::response::Success;
use gust_jetstream::api::{ApiSubject, Endpoint};
use gust_jetstream::config::{ConsumerConfig, Placement};
use gust_jetstream::error::{self, ApiError};
use gust_node::assets::META_GROUP;
use gust_node::candidates::Rule;
use gust_node::engine::Input;
use gust_node::member::Follower;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often a hand-over is asked for.
const AGAIN: Duration = Duration::from_millis(50);

/// Whether anybody hears a request: what only the leader of a cluster does is heard by
/// nobody while there is none.
pub fn has_listener(
    server: &Server,
    js: &JetStream,
    account: &Arc<AccountState>,
    subject: &[u8],
) -> bool {
    let is_led = js.cluster.is_none() || js.assets.leader() > 0;
    is_led
        || !server.is_system(account)
        || !matches!(ApiSubject::parse(subject), Some(ApiSubject::Endpoint(e)) if e.system_only() && e != Endpoint::MetaRescue {})
}

/// Why the replicas of a consumer stay what they are.
const CONSUMERS: &str =
    "peer remap failed: the consumer is on all servers of its stream: remove the peer from that";

impl Request {
    /// META.LEADER.STEPDOWN, on the server that leads.
    pub(super) async fn step_down_registry(&self, e: &Endpoint<'_>) -> Answer {
        let request: StepDownRequest = self.body(e)?;
        let placement = request.placement.unwrap_or_default();
        let registry = self.js.assets.condition();
        let to = self.successor(&placement, |s| registry.on(s).is_some())?;
        let assets = &self.js.assets;
        let hand_over = async || {
            let shard = shell::shard_of(self.server(), META_GROUP);
            shell::send(self.server(), shard, Input::HandOver(to));
            Ok(())
        };
        self.step_down(e, || assets.leader() == assets.replica(), hand_over).await
    }

    /// Asks for a hand-over, again and again, until this server does not lead.
    async fn step_down(
        &self,
        e: &Endpoint<'_>,
        leads: impl Fn() -> bool,
        hand_over: impl AsyncFn() -> Result<(), ApiError>,
    ) -> Answer {
        let begun = Instant::now();
        while leads() {
            // A hand-over may wait for a server that has just frozen.
            if begun.elapsed() >= 2 * PATIENCE {
                return Err(error::cluster_no_peers("no replacement peer connected"));
            }
            hand_over().await?;
            tokio::time::sleep(AGAIN).await;
        }
        Ok(e.answer(Success::YES))
    }

    /// Which of the servers that `may` is to lead, by its replica of the registry; 0: any.
    fn successor(&self, wish: &Placement, may: impl Fn(u64) -> bool) -> Result<u64, ApiError> {
        let is_here = wish.cluster.is_empty() || wish.cluster == self.server().cluster_name();
        if !wish.preferred.is_empty() {
            return self.preferred(&wish.preferred);
        }
        if is_here && wish.tags.is_empty() {
            return Ok(0);
        }
        let (rule, me) = (Rule { tags: &wish.tags, ..Rule::default() }, self.js.assets.replica());
        let fit =
            self.candidates().into_iter().filter(|c| c.why_not.is_none() && rule.allows(c).is_ok());
        let found = fit.map(|c| c.replica).find(|other| is_here && *other != me && may(*other));
        found.ok_or_else(|| error::cluster_no_peers("no replacement peer connected"))
    }

    fn preferred(&self, preferred: &str) -> Result<u64, ApiError> {
        if preferred == self.server().name {
            let why = format!("preferred server {preferred:?} is already leader");
            return Err(error::cluster_no_peers(why));
        }
        let server = |replica| {
            let cluster = self.js.cluster.as_ref()?;
            cluster.server(self.server(), &self.js, replica)
        };
        let is_named = |replica: &u64| server(*replica).is_some_and(|(name, _)| name == preferred);
        let named = self.js.there().into_iter().filter(is_named).max();
        let why = || error::cluster_no_peers(format!("preferred server {preferred:?} not known"));
        named.ok_or_else(why)
    }

    /// What is asked of the replicas of a stream or consumer, on the server that leads it.
    pub(super) async fn change_replicas(&self, e: &Endpoint<'_>) -> Answer {
        if self.js.cluster.is_none() {
            return Err(error::cluster_required());
        }
        let group = self.group(e.stream())?;
        match e {
            Endpoint::StreamStepDown { .. } => self.step_down_stream(e, group).await,
            Endpoint::ConsumerStepDown { consumer, .. } => {
                self.step_down_consumer(e, group, consumer).await
            }
            Endpoint::StreamPeerRemove { .. } | Endpoint::StreamPeerEvacuate { .. } => {
                self.remove_peer(e, group).await
            }
            Endpoint::ConsumerPeerRemove { consumer, .. }
            | Endpoint::ConsumerPeerEvacuate { consumer, .. } => {
                self.remove_consumer_peer(e, group, consumer).await
            }
            _ => self.cancel_move(e).await,
        }
    }

    /// Whether a consumer counts as being on all servers of its stream, and not only on this one.
    async fn is_replicated(&self, group: u64, consumer: &str) -> Result<bool, ApiError> {
        let name = consumer.to_owned();
        let is_replicated = move |m: &Member| {
            m.stream.consumer(&name).map(|consumer| m.replicates(consumer.config()))
        };
        self.look(group, is_replicated).await?.ok_or_else(error::consumer_not_found)
    }

    /// CONSUMER.LEADER.STEPDOWN. It runs where its stream is led, and goes with that.
    async fn step_down_consumer(&self, e: &Endpoint<'_>, group: u64, consumer: &str) -> Answer {
        match self.is_replicated(group, consumer).await? {
            false => Ok(e.answer(Success::YES)),
            true => self.step_down_stream(e, group).await,
        }
    }

    /// CONSUMER.PEER.REMOVE and EVACUATE. A consumer can only go to another server of its stream:
    /// one with a single replica does, with the stream's leader. The others are on all already.
    async fn remove_consumer_peer(&self, e: &Endpoint<'_>, group: u64, consumer: &str) -> Answer {
        let peer = self.peer_named(e)?;
        let is_replicated = self.is_replicated(group, consumer).await?;
        let holders = self.js.assets.get(group).map_or(Vec::new(), |asset| asset.holders());
        let has_it = |server: u64| is_replicated || server == self.js.assets.replica();
        if !holders.iter().any(|server| has_it(*server) && self.is_called(*server, &peer)) {
            return Err(error::cluster_peer_not_member());
        }
        if is_replicated || holders.len() == 1 {
            return Err(ApiError { description: CONSUMERS.into(), ..error::peer_remap() });
        }
        self.hand_over_stream(e, group, 0).await
    }

    /// STREAM.LEADER.STEPDOWN. Of one replica there is no other to lead.
    async fn step_down_stream(&self, e: &Endpoint<'_>, group: u64) -> Answer {
        let request: StepDownRequest = self.body(e)?;
        let holders = self.js.assets.get(group).map_or(Vec::new(), |asset| asset.holders());
        let to =
            self.successor(&request.placement.unwrap_or_default(), |s| holders.contains(&s))?;
        self.hand_over_stream(e, group, to).await
    }

    /// Has the server `to` lead the stream of `group`; 0: any other.
    async fn hand_over_stream(&self, e: &Endpoint<'_>, group: u64, to: u64) -> Answer {
        let assets = &self.js.assets;
        let leads = || {
            let several = assets.get(group).filter(|a| a.members.len() > 1);
            several.is_some_and(|a| assets.home_of(group, &a.members, &[]) == assets.replica())
        };
        self.step_down(e, leads, async || self.on_stream(group, move |m, _| m.hand_over(to)).await)
            .await
    }

    /// The servers behind the stream of `group`, whose replica here knows these `followers`.
    pub(super) fn cluster_info(&self, group: u64, followers: &[Follower]) -> ClusterInfo {
        groups::of_stream(self.server(), &self.js, group, followers)
    }

    /// Says which servers are behind a consumer, where that is; nothing without a cluster.
    pub(super) fn behind_consumer(
        &self,
    ) -> impl Fn(&Member, &ConsumerConfig) -> Option<ClusterInfo> + Send + use<> {
        let (server, js) = (self.server().clone(), self.js.clone());
        move |member, config| groups::of_consumer(&server, &js, member, config)
    }
}
