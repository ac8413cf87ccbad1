//! Moving a stream to other servers on request, and taking that back. Served where the registry is
//! led.

use super::members::{Plan, is_moving};
use super::place::PATIENCE;
use super::{Answer, Request};
use crate::deliver::OwnedMessage;
use bytes::Bytes;
use gust_jetstream::api::Endpoint;
use gust_jetstream::api::request::StreamMoveRequest;
use gust_jetstream::api::response::Success;
use gust_jetstream::config::StreamConfig;
use gust_jetstream::error::{self, ApiError};
use gust_jetstream::json;
use gust_node::assets::{Asset, AssetChange};
use serde_json::Value;
use tokio::sync::mpsc;

impl Request {
    /// ACCOUNT.STREAM.MOVE: off the named server, or else off those that lack the tags, which
    /// hold for this move only.
    pub(super) async fn move_stream(&self, e: &Endpoint<'_>) -> Answer {
        let StreamMoveRequest { server, cluster, tags, .. } = self.body(e)?;
        let asset = self.asset(e)?;
        if is_moving(&asset) {
            return Err(error::stream_move_in_progress());
        } else if !asset.wanted.is_empty() {
            return Err(error::stream_reconfigure_in_progress());
        }
        let mut config = StreamConfig::clone(&asset.config);
        let placement = config.placement.get_or_insert_default();
        placement.tags.extend(tags);
        placement.cluster = cluster;
        let (stay, gone) = match server.as_str() {
            "" => self.who_may_stay(asset.servers(), &config),
            name => {
                let known = self.server_called(name)?;
                if !asset.is_on(known) {
                    return Err(error::cluster_peer_not_member());
                }
                asset.servers().into_iter().partition(|server| *server != known)
            }
        };
        self.carry_out(Some(Plan::new(&asset, self.fill(&config, stay, &gone)?))).await?;
        self.answer_with(e, "INFO", Bytes::new()).await
    }

    /// CANCEL_MOVE: the stream stays on the servers that have it, and gets back the number of
    /// replicas and the tags that fit them.
    pub(super) async fn cancel_move(&self, e: &Endpoint<'_>) -> Answer {
        let asset = self.asset(e)?;
        let (holders, wanted) = (asset.holders(), asset.servers());
        if holders.len() == wanted.len() && !is_moving(&asset) {
            return Err(error::stream_reconfigure_not_in_progress());
        }
        let mut config = StreamConfig::clone(&asset.config);
        if holders.len() != wanted.len() {
            config.num_replicas = holders.len() as i64;
        }
        if !self.who_may_stay(holders.clone(), &config).1.is_empty() {
            let tags = self.js.assets.read(|r| r.former_tags(asset.group).to_vec());
            config.placement.get_or_insert_default().tags = tags;
            config.placement.take_if(|p| p.tags.is_empty() && p.cluster.is_empty());
        }
        self.carry_out(Some(Plan::new(&asset, holders))).await?;
        match config == *asset.config {
            true => self.answer_with(e, "INFO", Bytes::new()).await,
            false => self.answer_with(e, "UPDATE", json::to_bytes(&config)).await,
        }
    }

    /// PEER.REMOVE of a stream's only server, which is offline: the stream begins anew on another
    /// one, without messages and consumers. Not for a server that may just be restarting.
    pub(super) async fn give_up(&self, e: &Endpoint<'_>, old: &Asset) -> Answer {
        let is_active =
            |server: u64| self.js.assets.read(|r| r.active().any(|s| s.replica == server));
        if old.holders().into_iter().any(is_active)
            || !matches!(e, Endpoint::StreamPeerRemove { .. })
        {
            let why = "stream is offline: bring its server back, or remove that from the cluster first to give the messages up";
            return Err(ApiError { description: why.into(), ..error::stream_offline() });
        }
        let _change = self.enter().await?;
        let _claim = self.js.claims.claim(&old.account, &old.config.name).await;
        let new = self.js.assets.decide(|r| {
            r.get(old.group).ok_or_else(error::stream_not_found)?;
            let servers = self.choose(r, &old.config).map_err(|_| error::peer_remap())?;
            Ok::<_, ApiError>(r.hold(
                &old.account,
                self.now(),
                old.config.clone(),
                servers,
                self.shard.rng.next(),
            ))
        })?;
        tracing::warn!(
            "JetStream stream '{} > {}' is given up and begins anew",
            old.account,
            old.config.name
        );
        let done = match self.drop_stream(old.group).await {
            Ok(()) => self.log(AssetChange::Created(new.record())).await,
            Err(e) => Err(e),
        };
        self.js.assets.decide(|r| r.let_go(new.group));
        done.map(|()| e.answer(Success::YES))
    }

    fn asset(&self, e: &Endpoint<'_>) -> Result<Asset, ApiError> {
        self.js.assets.get(self.group(e.stream())?).ok_or_else(error::stream_not_found)
    }

    /// Makes the request `STREAM.<verb>`, wherever that is served, and gives its answer for `e`.
    pub(super) async fn answer_with(&self, e: &Endpoint<'_>, verb: &str, payload: Bytes) -> Answer {
        let (tx, mut rx) = mpsc::channel(1);
        let reply = Bytes::from(format!("_INBOX.{}", self.server().nuid()));
        let sub = self.listen(&reply, tx);
        let subject = format!("$JS.API.STREAM.{verb}.{}", e.stream()).into();
        let message = OwnedMessage { subject, reply, headers: Bytes::new(), payload };
        let request = Request::new(&self.shard, self.js.clone(), &self.account, message, None);
        Box::pin(request.serve()).await;
        let answer = tokio::time::timeout(2 * PATIENCE, rx.recv()).await.ok().flatten();
        self.server().unsubscribe(&self.shard, &self.account, &sub);
        let answer = answer.and_then(|m| serde_json::from_slice(&m.payload).ok());
        let Some(Value::Object(mut answer)) = answer else {
            return Err(error::cluster_not_avail());
        };
        answer.retain(|key, _| !["total", "offset", "limit"].contains(&key.as_str()));
        answer.insert("type".to_owned(), e.response_type().into());
        Ok(Value::Object(answer).to_string().into())
    }
}
