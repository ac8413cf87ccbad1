//! The JetStream API: requests on `$JS.API.>` (contract/jetstream.md §1).
//!
//! A request is answered by a task on the shard its client is connected to; what
//! concerns one stream is done on the shard that owns it. Every good answer to a
//! change is sent after the change is committed and synced.

use super::JetStream;
use super::shell::shard_of;
use super::shell::{Io, Member};
use crate::account::AccountState;
use crate::client::Client;
use crate::clock;
use crate::deliver::{Message, OwnedMessage};
use crate::server::{COMPATIBLE, Server};
use crate::shard::Shard;
use crate::shard::mailbox::Mail;
use bytes::{Bytes, BytesMut};
use gust_jetstream::api::{ApiSubject, Endpoint};
use gust_jetstream::config::{Metadata, level};
use gust_jetstream::error::{self, ApiError};
use gust_jetstream::json::{JsonRead, Strictness};
use gust_jetstream::stream::{Cx, Stream, Token};
use gust_node::engine::Input;
use gust_node::member::CallResult;
use gust_wire::headers::Headers;
use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

mod account;
mod advise;
mod consumer;
mod lead;
mod members;
mod moves;
pub mod place;
pub mod queue;
pub mod rehearse;
pub mod relay;
mod restore;
pub mod rights;
mod servers;
mod snapshot;
mod stream;
mod surroundings;

pub use account::api_stats;
pub use surroundings::reserved;

/// How long a change may wait for a log that has no room.
const STUCK: Duration = Duration::from_secs(2);

/// How long a request waits for somebody to listen to its answer.
const INBOX_WAIT: Duration = Duration::from_secs(1);

/// One request with what it may use.
#[derive(Clone)]
pub struct Request {
    /// Shard of the client.
    pub shard: Rc<Shard>,
    /// JetStream of this server.
    pub js: Arc<JetStream>,
    /// Account of the client.
    pub account: Arc<AccountState>,
    /// The message.
    pub message: OwnedMessage,
    /// Who asks; `None`: the server itself.
    pub client: Option<Arc<Client>>,
    /// Headers of a good answer, if it is to have some.
    pub headers: OnceCell<Bytes>,
    /// The stream's shard, or its server, sends the answer.
    pub answered: Cell<bool>,
    /// How it came from another server.
    pub journey: place::Journey,
}

/// What an endpoint gives: the document, or the error to be told.
pub type Answer = Result<Bytes, ApiError>;

/// Takes a request. False: it counts as not delivered (503 if nobody else listens).
pub fn request(
    shard: &Shard,
    account: &Arc<AccountState>,
    m: &Message<'_>,
    client: Option<&Arc<Client>>,
) -> bool {
    // Every pull and direct get comes by here, so this is first and copies nothing.
    if ApiSubject::is_data(m.subject) {
        return false;
    }
    match ApiSubject::parse(m.subject) {
        Some(ApiSubject::Endpoint(_)) => {}
        other => return other.is_some(),
    }
    let Some(shard) = &shard.this() else { return false };
    let (message, client) = (m.to_owned_message(), client.cloned());
    let Some(js) = shard.server.jetstream.get() else {
        return relay::pass_on(&shard.server, account, &message, client.as_deref());
    };
    if !lead::has_listener(&shard.server, &js, account, &message.subject) {
        return false;
    }
    let r = Request::new(shard, js, account, message, client);
    shard.api.push(shard, r);
    true
}

/// Tells a publisher that its message does not get to the stream.
pub fn refuse(shard: &Shard, account: &Arc<AccountState>, reply: &[u8], why: &ApiError) {
    if reply.is_empty() {
        return;
    }
    let mut body = BytesMut::new();
    gust_jetstream::api::pub_ack_error(&mut body, "", "", why);
    let headers: &[u8] = match why.is(error::code::STREAM_TOO_MANY_REQUESTS) {
        true => b"NATS/1.0 429 Too Many Requests\r\n\r\n",
        false => b"",
    };
    shard.publish(account, reply, &Message::new(reply, b"", headers, &body), b"");
}

impl Request {
    /// A request of somebody here.
    fn new(
        shard: &Rc<Shard>,
        js: Arc<JetStream>,
        account: &Arc<AccountState>,
        message: OwnedMessage,
        client: Option<Arc<Client>>,
    ) -> Self {
        Self {
            shard: shard.clone(),
            js,
            account: account.clone(),
            message,
            client,
            headers: OnceCell::new(),
            answered: Cell::new(false),
            journey: place::Journey::default(),
        }
    }

    async fn serve(&self) {
        let subject = self.message.subject.clone();
        let Some(endpoint) = Endpoint::parse(&subject) else { return };
        if only_reads(&endpoint) && !self.is_awaited() {
            return;
        }
        self.await_inbox().await;
        let result = match self.is_served_here(&endpoint).await {
            Ok(true) => self.dispatch(&endpoint).await,
            Ok(false) => None,
            Err(e) => Some(Err(e)),
        };
        let Some(result) = result else { return };
        if self.answered.get() && result.as_ref().is_ok_and(Bytes::is_empty) {
            // Another server has done it, and counts it.
            return;
        }
        // Who puts the parts of an answer together counts the request.
        let is_part = self.journey.part().is_some() && endpoint.stream().is_empty();
        let counted = endpoint.counted(result.is_ok()) && !is_part;
        if counted {
            self.account.jetstream.api_total.fetch_add(1, Relaxed);
        }
        let mut headers: &[u8] = b"";
        let body = match result {
            Ok(body) => {
                headers = self.headers.get().map_or(b"", |h| h);
                body
            }
            Err(e) => {
                if counted {
                    self.account.jetstream.api_errors.fetch_add(1, Relaxed);
                }
                endpoint.answer_error(e)
            }
        };
        if !self.answered.get() {
            self.answer(headers, &body);
        }
        if counted {
            self.audit(&body);
        }
    }

    /// A request from another cluster that was sent on within this one can overtake the news of its
    /// inbox, which come here directly.
    async fn await_inbox(&self) {
        let reply = &self.message.reply;
        if !self.server().gateways.is_on || self.journey.from.0 == 0 || reply.is_empty() {
            return;
        }
        let end = (Instant::now() + INBOX_WAIT).into();
        loop {
            // Made before the look, so that no announcement falls in between.
            let heard = self.account.interest_heard.notified();
            let is_known = self.account.interest.read().has_interest(reply);
            if is_known || tokio::time::timeout_at(end, heard).await.is_err() {
                return;
            }
        }
    }

    /// Whether anybody may still want the answer: who sent many requests and left
    /// costs no more.
    fn is_awaited(&self) -> bool {
        self.client.as_ref().is_none_or(|c| c.close_reason().is_none())
            || self.account.interest.read().has_interest(&self.message.reply)
    }

    /// Sends a document to the requester.
    pub fn answer(&self, headers: &[u8], body: &[u8]) {
        answer(&self.shard, &self.account, &self.message.reply, headers, body);
    }

    /// `None`: no answer at all.
    async fn dispatch(&self, e: &Endpoint<'_>) -> Option<Answer> {
        if e.system_only() {
            return self.operate(e).await;
        }
        if !self.has_jetstream().await {
            return Some(Err(error::not_enabled_for_account()));
        }
        let level = Headers::new(&self.message.headers).get(b"Nats-Required-Api-Level");
        if !level::request_supported(level) {
            return Some(Err(error::required_api_level()));
        }
        if e.needs_cluster() {
            return Some(self.change_replicas(e).await);
        }
        Some(match e {
            Endpoint::AccountInfo {} => self.account_info(e).await,
            Endpoint::StreamCreate { stream } => self.create_stream(e, stream).await,
            Endpoint::StreamUpdate { stream } => self.update_stream(e, stream).await,
            Endpoint::StreamNames {} => self.stream_names(e),
            Endpoint::StreamList {} => self.stream_list(e).await,
            Endpoint::StreamInfo { stream } => self.stream_info(e, stream).await,
            Endpoint::StreamDelete { stream } => self.delete_stream(e, stream).await,
            Endpoint::StreamPurge { stream } => self.purge_stream(e, stream).await,
            Endpoint::StreamSnapshot { stream } => self.snapshot_stream(e, stream).await,
            Endpoint::StreamRestore { stream } => self.restore_stream(e, stream).await,
            Endpoint::MsgGet { stream } => self.get_message(e, stream).await,
            Endpoint::MsgDelete { stream } => self.delete_message(e, stream).await,
            Endpoint::ConsumerCreate { stream }
            | Endpoint::ConsumerCreateNamed { stream, .. }
            | Endpoint::ConsumerDurableCreate { stream, .. } => {
                self.create_consumer(e, stream).await
            }
            Endpoint::ConsumerNames { stream } => self.consumer_names(e, stream).await,
            Endpoint::ConsumerList { stream } => self.consumer_list(e, stream).await,
            Endpoint::ConsumerInfo { stream, consumer } => {
                self.consumer_info(e, stream, consumer).await
            }
            Endpoint::ConsumerDelete { stream, consumer } => {
                self.delete_consumer(e, stream, consumer).await
            }
            Endpoint::ConsumerPause { stream, consumer } => {
                self.pause_consumer(e, stream, consumer).await
            }
            Endpoint::ConsumerUnpin { stream, consumer } => {
                self.unpin_consumer(e, stream, consumer).await
            }
            Endpoint::ConsumerReset { stream, consumer } => {
                return self.reset_consumer(e, stream, consumer).await;
            }
            _ => return None,
        })
    }

    /// The server.
    pub fn server(&self) -> &Arc<Server> {
        &self.shard.server
    }

    /// Reads the body by the endpoint's rule.
    pub fn body<T: JsonRead + Default>(&self, e: &Endpoint<'_>) -> Result<T, ApiError> {
        let strictness = if self.js.strict { Strictness::Strict } else { Strictness::Lenient };
        e.read_body(&self.message.payload, strictness)
    }

    /// Group of a stream of this account.
    pub fn group(&self, stream: &str) -> Result<u64, ApiError> {
        if let Some(asset) = self.js.assets.find(&self.account.name, stream) {
            return Ok(asset.group);
        }
        self.refuse_unserved(stream)?;
        Err(error::stream_not_found())
    }

    /// Has `f` called where the stream lives, behind what the client published
    /// before. What it is to send is dropped if there is no such stream.
    fn ask<T, F>(&self, group: u64, f: F) -> impl Future<Output = Result<T, ApiError>> + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce(&mut Member, &mut Io<'_>, oneshot::Sender<T>) + Send + 'static,
    {
        let (tx, rx) = oneshot::channel();
        let call = Mail::Call(Box::new(move |shard| {
            let visit = move |member: &mut Member, io: &mut Io<'_>| f(member, io, tx);
            shard.input(Input::Visit(group, Box::new(visit)));
        }));
        self.shard.mail(shard_of(self.server(), group), call);
        async { rx.await.map_err(|_| error::stream_not_found()) }
    }

    /// Runs `f` where the stream lives.
    pub async fn on_stream<T: Send + 'static>(
        &self,
        group: u64,
        f: impl FnOnce(&mut Member, &mut Io<'_>) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        self.ask(group, move |member, io, tx| {
            let result = f(member, io);
            tell(io, tx, result);
        })
        .await
    }

    /// As [`Request::on_stream`], when everything the stream took in before is
    /// applied. It is asked at once, not with the first poll.
    pub fn look<T, F>(
        &self,
        group: u64,
        f: F,
    ) -> impl Future<Output = Result<T, ApiError>> + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce(&Member) -> T + Send + 'static,
    {
        self.ask(group, move |member, io, tx| {
            member.after(io, move |member, io| tell(io, tx, f(member)));
        })
    }

    /// As [`Request::look`] for `f` that reads as much as `effort` says: where nobody
    /// else has to wait for it.
    pub async fn study<T: Send + 'static>(
        &self,
        group: u64,
        effort: impl Fn(&Stream) -> u64 + Send + 'static,
        f: impl FnOnce(&Member) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        self.ask(group, move |member, io, tx| {
            member.after(io, move |member, _| {
                let read = move |member: &Member| {
                    let _ = tx.send(f(member));
                };
                member.study(effort(&member.stream), read);
            });
        })
        .await
    }

    /// Changes a stream through its log; returns when it is committed.
    pub async fn change(
        &self,
        group: u64,
        f: impl FnOnce(&mut Stream, Token, &mut Cx<'_>) + Send + 'static,
    ) -> CallResult {
        let answer = |done, _, to: oneshot::Sender<CallResult>| drop(to.send(done));
        self.change_and(group, f, answer).await
    }

    /// As [`Request::change`] for a change that others follow from: `then` does them, in the
    /// order in which changes were committed, whether somebody still waits or not, and gives
    /// the answer. It also gets the term of the change, 0 without replicas.
    pub async fn change_and(
        &self,
        group: u64,
        f: impl FnOnce(&mut Stream, Token, &mut Cx<'_>) + Send + 'static,
        then: impl FnOnce(CallResult, u64, oneshot::Sender<CallResult>) + Send + 'static,
    ) -> CallResult {
        if let Some(why) = self.js.refusal(group) {
            return Err(why);
        }
        self.wait_for_room().await?;
        let (tx, rx) = oneshot::channel();
        self.on_stream(group, move |member, io| {
            let term = if member.is_shared() { member.condition().term } else { 0 };
            member.call(io, f, move |_, io, done| io.out.tell(move || then(done, term, tx)));
        })
        .await?;
        self.answer_of(group, rx).await.unwrap_or_else(|_| Err(error::cluster_not_avail()))
    }

    /// Mostly checkpoints give a full log room again within moments; otherwise a change
    /// would wait until somebody frees the disk, and is refused.
    async fn wait_for_room(&self) -> Result<(), ApiError> {
        let begun = Instant::now();
        while self.js.lane.state.is_stuck() {
            if begun.elapsed() >= STUCK {
                return Err(error::insufficient_resources());
            }
            tokio::time::sleep(STUCK / 20).await;
        }
        Ok(())
    }

    /// Waits for a change, but not for somebody to make room on the disk: then it is
    /// made later, and the answer says that it was not now.
    async fn answer_of(
        &self,
        group: u64,
        mut rx: oneshot::Receiver<CallResult>,
    ) -> Result<CallResult, oneshot::error::RecvError> {
        loop {
            match tokio::time::timeout(STUCK, &mut rx).await {
                Ok(answer) => return answer,
                Err(_) if self.js.lane.state.is_stuck() => {
                    return Ok(Err(error::insufficient_resources()));
                }
                Err(_) => {}
            }
            if let Some(why) = self.js.refusal(group) {
                return Ok(Err(why));
            }
        }
    }

    /// What the account and the server may use.
    pub fn limits(
        &self,
    ) -> (gust_jetstream::config::ServerLimits, gust_jetstream::config::AccountLimits) {
        surroundings::limits(self.server(), &self.account)
    }

    /// Now, ns.
    pub fn now(&self) -> i64 {
        clock::now()
    }
}

/// Gives a result to a task behind what the stream wants done before.
fn tell<T: Send + 'static>(io: &mut Io<'_>, to: oneshot::Sender<T>, result: T) {
    io.out.tell(move || {
        let _ = to.send(result);
    });
}

/// Sends a document to who asked, unless there is no reply subject.
fn answer(shard: &Shard, account: &Arc<AccountState>, reply: &[u8], headers: &[u8], body: &[u8]) {
    if !reply.is_empty() {
        shard.publish(account, reply, &Message::new(reply, b"", headers, body), b"");
    }
}

/// Whether a request does nothing but ask.
fn only_reads(e: &Endpoint<'_>) -> bool {
    matches!(
        e,
        Endpoint::AccountInfo {}
            | Endpoint::StreamNames {}
            | Endpoint::StreamList {}
            | Endpoint::StreamInfo { .. }
            | Endpoint::MsgGet { .. }
            | Endpoint::ConsumerNames { .. }
            | Endpoint::ConsumerList { .. }
            | Endpoint::ConsumerInfo { .. }
    )
}

/// The server's version, as answers carry it in metadata.
pub fn stamp(metadata: &mut Metadata) {
    level::stamp_answer(metadata, COMPATIBLE);
}
