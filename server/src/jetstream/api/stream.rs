//! STREAM.* endpoints.

use super::members::Plan;
use super::surroundings::View;
use super::{Answer, Request, place, stamp};
use crate::jetstream::claims::{self, Promised};
use crate::jetstream::groups;
use crate::jetstream::shell::{self, Io, Member};
use bytes::Bytes;
use gust_jetstream::api::Endpoint;
use gust_jetstream::api::advisory::action;
use gust_jetstream::api::info::StreamInfo;
use gust_jetstream::api::request::{
    LIST_LIMIT, ListRequest, MsgDeleteRequest, MsgGetRequest, NAMES_LIMIT, PurgeRequest,
    SUBJECT_DETAILS_LIMIT, StreamInfoRequest,
};
use gust_jetstream::api::response::{
    MsgGot, Nothing, Page, Purged, StreamCreated, StreamInfoBody, StreamList, StreamNames, Success,
};
use gust_jetstream::config::stream_change::{self, StreamCreate};
use gust_jetstream::config::{StreamConfig, StreamConfigRequest, rights};
use gust_jetstream::error::{self, ApiError};
use gust_jetstream::json::Nullable;
use gust_jetstream::stream::{Completion, Cx, Purge, Stream};
use gust_node::assets::{Asset, AssetChange};
use gust_node::member::{CallResult, Follower};
use gust_node::store::has_handles;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::oneshot;

/// What a list says of a stream, and who else has it.
fn described(now: i64) -> impl FnOnce(&Member) -> (StreamInfo, Vec<Follower>) + Send + 'static {
    move |m| (m.stream.info(now, false), m.followers())
}

impl Request {
    /// STREAM.CREATE.
    pub(super) async fn create_stream(&self, e: &Endpoint<'_>, name: &str) -> Answer {
        let request: StreamConfigRequest = self.body(e)?;
        self.await_servers(&request.config).await;
        let _change = self.enter().await?;
        let _claim = self.js.claims.claim(&self.account.name, name).await;
        self.refuse_unserved(name)?;
        let (now, random) = (self.now(), self.shard.rng.next());
        let (asset, is_new) = self.js.assets.decide(|registry| {
            let view = View::new(registry, self.server(), &self.js, &self.account);
            match stream_change::create(&request, name, &view)? {
                StreamCreate::Same => {
                    let asset = registry.find(&self.account.name, name).cloned();
                    Ok((asset.ok_or_else(error::stream_not_found)?, false))
                }
                StreamCreate::New(config) => {
                    self.permit(|user| rights::stream(&config, None, user))?;
                    // One that is there has its servers, whoever is away now.
                    let members = self.choose(registry, &config)?;
                    let (account, config) = (&self.account.name, Arc::new(*config));
                    Ok::<_, ApiError>((registry.hold(account, now, config, members, random), true))
                }
            }
        })?;
        let (group, members) = (asset.group, asset.members.clone());
        if is_new {
            self.make_stream(asset).await?;
            self.advise_stream(name, action::CREATE);
        }
        // Somebody else may have made it while this one waited for its turn.
        if self.hand_to_leader(group, &members).await? {
            return Ok(Bytes::new());
        }
        let mut info = self.info_of(group, false).await?;
        info.domain.clear();
        stamp(&mut info.config.metadata);
        Ok(e.answer(StreamCreated { info: Some(info), did_create: true }))
    }

    /// Begins a change of streams; none begins once JetStream is being turned off.
    pub(super) async fn enter(&self) -> Result<impl Drop + '_, ApiError> {
        let guard = self.js.claims.enter().await;
        if self.js.stopped.load(Relaxed) { Err(error::not_enabled()) } else { Ok(guard) }
    }

    /// A stream that is there and cannot be served is no stream to be made anew.
    pub(super) fn refuse_unserved(&self, name: &str) -> Result<(), ApiError> {
        match self.js.assets.lost(&self.account.name, name) {
            Some(u) => Err(error::stream_offline_reason(u.why)),
            None => Ok(()),
        }
    }

    /// Makes a stream that is held: it is a record, and gets files when it is first
    /// written to.
    async fn make_stream(&self, asset: Asset) -> Result<(), ApiError> {
        let group = asset.group;
        if asset.is_logged() {
            let recorded = match has_handles(&*self.js.stores.disk) {
                Ok(()) => self.log(AssetChange::Created(asset.record())).await,
                Err(why) => {
                    Err(error::stream_create(format!("error creating store for stream: {why}")))
                }
            };
            if recorded.is_err() {
                self.js.assets.decide(|r| r.let_go(group));
            }
            return recorded;
        }
        let unused = self.js.assets.begin(asset, self.js.stores.clone(), self.account.clone());
        // Publishes may come right after the answer: it waits for the leader.
        let _ = shell::begin(self.server(), unused).await;
        Ok(())
    }

    /// Hands a stream that is recorded and has its store to its shard.
    pub(super) async fn start_stream(&self, stream: Stream, asset: Asset) -> Result<(), ApiError> {
        let found = self.js.assets.found(asset, stream, self.account.clone());
        let member = found.map_err(error::stream_create)?;
        // Publishes may come right after the answer: it waits for the leader.
        let _ = shell::serve(self.server(), member).await;
        Ok(())
    }

    /// Logs a change of the registry; returns when it is durable and applied.
    pub(super) async fn log(&self, change: AssetChange) -> Result<(), ApiError> {
        claims::log(self.server(), &self.js, change).await
    }

    /// STREAM.UPDATE.
    pub(super) async fn update_stream(&self, e: &Endpoint<'_>, name: &str) -> Answer {
        let request: StreamConfigRequest = self.body(e)?;
        let _change = self.enter().await?;
        let _claim = self.js.claims.claim(&self.account.name, name).await;
        let plan = match self.journey.part() {
            None => self.plan(&request.config)?,
            // Who asks has one.
            Some(_) => None,
        };
        let home = self.js.assets.home(&self.account.name, name, &self.js.there());
        if let Some(home) = home.filter(|home| *home != self.js.assets.replica()) {
            return self.update_elsewhere(&request, name, home, plan).await;
        }
        let group = self.group(name).map(Some).or_else(|err| {
            // The configuration is judged before its stream is looked for.
            if request.config.name.is_empty() { Err(err) } else { Ok(None) }
        })?;
        let consumers = match group {
            Some(g) => {
                self.on_stream(g, |m, _| {
                    m.stream.consumers().map(|c| c.config().clone()).collect::<Vec<_>>()
                })
                .await?
            }
            None => Vec::new(),
        };
        let promised = self.js.assets.decide(|registry| {
            // One that found no room is still to come: it is not judged by what is there.
            if registry.held().any(|a| Some(a.group) == group) {
                return Err(error::insufficient_resources());
            }
            let view = View::new(registry, self.server(), &self.js, &self.account);
            let config = stream_change::update(&request, name, consumers.iter(), &view)?;
            let asset = group.and_then(|g| registry.get(g)).ok_or_else(error::stream_not_found)?;
            self.permit(|user| rights::stream(&config, Some(asset.config.as_ref()), user))?;
            // Until it is in force nobody else gets what it will need.
            let asset = Asset { config: Arc::new(config), ..asset.clone() };
            Ok((asset.clone(), Promised::hold(self.server(), &self.js, registry, asset)))
        });
        let (asset, promised) = promised?;
        self.change_config(&asset, promised).await?;
        self.carry_out(plan).await?;
        let mut info = self.info_of(asset.group, false).await?;
        stamp(&mut info.config.metadata);
        self.advise_stream(name, action::MODIFY);
        Ok(e.answer(StreamCreated { info: Some(info), did_create: false }))
    }

    /// STREAM.UPDATE where the registry is led, of a stream that the server `home` has. Until
    /// that one has answered nobody else gets what the stream will need.
    async fn update_elsewhere(
        &self,
        request: &StreamConfigRequest,
        name: &str,
        home: u64,
        plan: Option<Plan>,
    ) -> Answer {
        let group = self.group(name)?;
        let _promised = self.js.assets.decide(|registry| {
            let view = View::new(registry, self.server(), &self.js, &self.account);
            // Its server knows the consumers and judges it once more.
            let config = stream_change::update(request, name, std::iter::empty(), &view)?;
            let asset = registry.get(group).ok_or_else(error::stream_not_found)?;
            let asset = Asset { config: Arc::new(config), ..asset.clone() };
            Ok::<_, ApiError>(Promised::hold(self.server(), &self.js, registry, asset))
        })?;
        let answer = self.ask_server(home, vec![group]).await;
        let mut answer = answer.ok_or_else(error::cluster_not_avail)?;
        let document: serde_json::Value = serde_json::from_slice(&answer).unwrap_or_default();
        if document["error"].is_null() && plan.is_some() {
            self.carry_out(plan).await?;
            // Only now does it show where the stream is going.
            let update = Endpoint::StreamUpdate { stream: name };
            let info = self.answer_with(&update, "INFO", Bytes::new()).await.unwrap_or_default();
            if serde_json::from_slice::<serde_json::Value>(&info)
                .is_ok_and(|i| i["error"].is_null())
            {
                answer = info;
            }
        }
        self.answer(b"", &answer);
        self.answered.set(true);
        Ok(Bytes::new())
    }

    /// Puts a configuration in force: in the stream's log, then in the registry's, also when
    /// the answer was meanwhile that there is no room for it.
    async fn change_config(&self, new: &Asset, promised: Promised) -> Result<(), ApiError> {
        let config = StreamConfig::clone(&new.config);
        let update = move |s: &mut Stream, token, cx: &mut Cx<'_>| {
            s.update_config(config, token, cx);
        };
        let then = move |done: CallResult, term, to: oneshot::Sender<CallResult>| match done {
            Ok(_) => promised.kept(term, move || drop(to.send(done))),
            Err(_) => {
                drop(promised);
                let _ = to.send(done);
            }
        };
        self.change_and(new.group, update, then).await.map(drop)
    }

    /// STREAM.DELETE.
    pub(super) async fn delete_stream(&self, e: &Endpoint<'_>, name: &str) -> Answer {
        self.body::<Nothing>(e)?;
        let _change = self.enter().await?;
        let _claim = self.js.claims.claim(&self.account.name, name).await;
        let group = match self.js.assets.lost(&self.account.name, name) {
            // Deleting it is how an operator gives up what cannot be served.
            Some(u) => u.record.group,
            None => self.group(name)?,
        };
        self.drop_stream(group).await?;
        self.advise_stream(name, action::DELETE);
        Ok(e.answer(Success::YES))
    }

    /// Deletes a stream: recorded first, then it stops, then its files go.
    pub(super) async fn drop_stream(&self, group: u64) -> Result<(), ApiError> {
        let asset = self.js.assets.get(group);
        if asset.is_some_and(|a| !a.is_logged()) {
            self.js.assets.decide(|r| r.remove_in_memory(group));
            shell::end(self.server(), group).await;
        } else {
            self.log(AssetChange::Deleted { group }).await?;
        }
        // What it was to get is free for the next one.
        self.js.assets.decide(|r| r.let_go(group));
        Ok(())
    }

    /// StreamInfo of a stream, from the shard that owns it.
    pub(super) async fn info_of(&self, group: u64, deleted: bool) -> Result<StreamInfo, ApiError> {
        let now = self.now();
        let look =
            move |m: &mut Member, _: &mut Io<'_>| (m.stream.info(now, deleted), m.followers());
        let (mut info, followers) = self.on_stream(group, look).await?;
        info.cluster = self.js.cluster.as_ref().map(|_| self.cluster_info(group, &followers));
        Ok(info)
    }

    /// STREAM.INFO.
    pub(super) async fn stream_info(&self, e: &Endpoint<'_>, name: &str) -> Answer {
        let r: StreamInfoRequest = self.body(e)?;
        let group = self.group(name)?;
        let now = self.now();
        let mut page = Page::default();
        let filter = r.subjects_filter.clone();
        let (all, deleted) = (!filter.is_empty(), r.deleted_details);
        let effort = move |s: &Stream| {
            let state = s.state();
            u64::from(all) * state.subjects + u64::from(deleted) * state.deleted
        };
        let (mut info, subjects, followers) = self
            .study(group, effort, move |m| {
                let info = m.stream.info(now, deleted);
                let subjects = all.then(|| m.stream.subjects(filter.as_bytes(), usize::MAX));
                (info, subjects, m.followers())
            })
            .await?;
        if let Some(found) = subjects {
            let found = found.map_err(|err| error::stream_general(err.to_string()))?;
            let all: Vec<(Bytes, u64)> = found.into_iter().map(|(s, t)| (s, t.msgs)).collect();
            if !all.is_empty() {
                let (p, part) = Page::cut(&all, r.offset, SUBJECT_DETAILS_LIMIT);
                page = p;
                info.state.subjects = part
                    .iter()
                    .map(|(s, n)| (String::from_utf8_lossy(s).into_owned(), *n))
                    .collect();
            }
        }
        info.cluster = Some(self.cluster_info(group, &followers));
        info.alternates = groups::alternates(self.server(), &self.js, &self.account.name, name);
        stamp(&mut info.config.metadata);
        Ok(e.answer(StreamInfoBody { page, info: Some(info) }))
    }

    fn selected(&self, subject: &str) -> Vec<Asset> {
        let mut all = self.js.assets.of_account(&self.account.name);
        if !subject.is_empty() {
            all.retain(|a| {
                a.config
                    .subjects
                    .iter()
                    .any(|s| gust_subject::overlaps(s.as_bytes(), subject.as_bytes()))
            });
        }
        all
    }

    /// STREAM.NAMES.
    pub(super) fn stream_names(&self, e: &Endpoint<'_>) -> Answer {
        let r: ListRequest = self.body(e)?;
        let names: Vec<String> =
            self.selected(&r.subject).iter().map(|a| a.config.name.clone()).collect();
        let (page, part) = Page::cut(&names, r.offset, NAMES_LIMIT);
        Ok(e.answer(StreamNames { page, streams: Nullable(part.to_vec()) }))
    }

    /// STREAM.LIST.
    pub(super) async fn stream_list(&self, e: &Endpoint<'_>) -> Answer {
        let r: ListRequest = self.body(e)?;
        let mut all = self.selected(&r.subject);
        let offset = match self.journey.part() {
            Some(groups) => {
                all.retain(|a| groups.contains(&a.group));
                0
            }
            None => r.offset,
        };
        let (page, part) = Page::cut(&all, offset, LIST_LIMIT);
        let now = self.now();
        let (part, elsewhere) = self.split(part);
        // All are asked at once: each may wait for the log.
        let asked: Vec<_> =
            part.iter().map(|a| (a.group, self.look(a.group, described(now)))).collect();
        let mut streams = Vec::with_capacity(part.len());
        for (group, info) in asked {
            // One that is deleted meanwhile is left out.
            if let Ok((mut info, followers)) = info.await {
                let cluster = self.js.cluster.as_ref();
                info.cluster = cluster.map(|_| self.cluster_info(group, &followers));
                streams.push(info);
            }
        }
        let lost = self.js.assets.lost_of(&self.account.name).into_iter();
        let offline: BTreeMap<_, _> = lost.map(|u| (u.name, u.why)).collect();
        let missing = offline.keys().cloned().collect();
        let answer = e.answer(StreamList { page, streams, missing, offline });
        if elsewhere.is_empty() {
            return Ok(answer);
        }
        let asked: Vec<u64> = elsewhere.iter().flat_map(|(_, groups)| groups.clone()).collect();
        let names = all.iter().filter(|a| asked.contains(&a.group));
        let names = names.map(|a| a.config.name.clone()).collect();
        let others = self.gather(elsewhere).await;
        Ok(place::merge_streams(&answer, others, names))
    }

    /// STREAM.PURGE.
    pub(super) async fn purge_stream(&self, e: &Endpoint<'_>, name: &str) -> Answer {
        let r: PurgeRequest = self.body(e)?;
        let group = self.group(name)?;
        if r.seq > 0 && r.keep > 0 {
            return Err(error::bad_request());
        }
        let purge = Purge { filter: Bytes::from(r.filter), seq: r.seq, keep: r.keep };
        match self.change(group, move |s, token, _| s.purge(&purge, token)).await? {
            Completion::Purged(n) => Ok(e.answer(Purged { success: true, purged: n })),
            _ => Ok(e.answer(Purged { success: true, purged: 0 })),
        }
    }

    /// STREAM.MSG.GET.
    pub(super) async fn get_message(&self, e: &Endpoint<'_>, name: &str) -> Answer {
        let r: MsgGetRequest = self.body(e)?;
        let group = self.group(name)?;
        let asked = r.clone();
        let effort = move |s: &Stream| s.effort_of_read(&asked);
        let read = move |m: &Member| {
            m.check_readable(&r)?;
            m.stream.msg_get(&r)
        };
        let got = self.study(group, effort, read).await??;
        Ok(e.answer(MsgGot { message: Some(got) }))
    }

    /// STREAM.MSG.DELETE.
    pub(super) async fn delete_message(&self, e: &Endpoint<'_>, name: &str) -> Answer {
        let r: MsgDeleteRequest = self.body(e)?;
        let group = self.group(name)?;
        self.change(group, move |s, token, _| s.delete_msg(r.seq, r.no_erase, token)).await?;
        Ok(e.answer(Success::YES))
    }
}
