//! What the admin plane asks of the server it belongs to.
//!
//! JetStream's own documents go through as JSON, by the same requests that clients send:
//! its rules are in one place. The rest is facts, without the server's types.

use crate::users::ConfiguredUser;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::any::Any;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::mpsc;

/// What comes later.
pub type Later<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The server, as far as the admin plane goes.
pub trait Control: Send + Sync + 'static {
    /// Who and what it is, as `GET /system` shows it.
    fn system(&self) -> Value;
    /// Users of the console that the configuration names.
    fn users(&self) -> Vec<ConfiguredUser>;
    /// Its counters.
    fn sample(&self) -> Sample;
    /// Asks the admin plane of the server of that name; `None`: no answer within `wait`.
    fn ask_peer<'a>(
        &'a self,
        node: &'a str,
        question: Bytes,
        wait: Duration,
    ) -> Later<'a, Option<Bytes>>;
    /// Puts accounts, credentials and settings in force as they are in the store now.
    fn apply(&self) -> Later<'_, ()>;
    /// Whether the configuration has a client of this user name.
    fn has_user(&self, name: &str) -> bool;
    /// The last login with each password since the start: its id, when (ns), and from where.
    fn logins(&self) -> Vec<(u64, i64, String)>;
    /// Logs in as a client would. A refusal is `PermissionDenied`.
    fn log_in<'a>(&'a self, user: &'a str, password: &'a str) -> Later<'a, std::io::Result<()>>;
    /// All streams of the cluster as they are without a leader: what the registry knows.
    fn registered(&self) -> Vec<StreamFacts>;
    /// The streams it leads, with their consumers, and those it has and cannot serve.
    fn streams(&self) -> Later<'_, Vec<StreamFacts>>;
    /// What JetStream would make of the configuration of a stream; changes nothing. An
    /// error is what its API would answer.
    fn check_stream<'a>(
        &'a self,
        account: &'a str,
        stream: &'a str,
        config: &'a Value,
    ) -> Later<'a, Result<Value, Value>>;
    /// The same for a consumer.
    fn check_consumer<'a>(
        &'a self,
        account: &'a str,
        stream: &'a str,
        consumer: &'a str,
        config: &'a Value,
    ) -> Later<'a, Result<Value, Value>>;
    /// Reads stored messages. The error says what is not there.
    fn read<'a>(
        &'a self,
        account: &'a str,
        stream: &'a str,
        reading: Reading,
    ) -> Later<'a, Result<Page, String>>;
    /// The first messages a consumer has delivered and not got back.
    fn unacked<'a>(
        &'a self,
        account: &'a str,
        stream: &'a str,
        consumer: &'a str,
    ) -> Later<'a, Vec<Unacked>>;
    /// Its connections, open or closed lately, as `GET /connections` shows them.
    fn connections(&self, closed: bool) -> Vec<Value>;
    /// What a connection has subscribed to.
    fn subjects(&self, cid: u64) -> Vec<String>;
    /// Closes a connection. False: there is none of that number.
    fn kick(&self, cid: u64) -> bool;
    /// What is well and what is not.
    fn health(&self) -> Later<'_, Vec<Signal>>;
    /// What `gust doctor` finds, as `GET /alerts` shows it.
    fn findings(&self) -> Vec<Value>;
    /// The servers of the cluster, this one first, as `GET /nodes` shows them.
    fn nodes(&self) -> Vec<Value>;
    /// Its leafnode connections and its remotes that have none, as `GET /leafnodes` shows them.
    fn leafnodes(&self) -> Vec<Value>;
    /// Settings that differ from the defaults, as `GET /config` shows them.
    fn settings(&self) -> Later<'_, Value>;
    /// Reads the configuration again, or only tells what would change.
    fn reload(&self, rehearse: bool) -> Later<'_, Result<Value, String>>;
    /// Has what is published to `subject` also go to `to`, until the result is dropped.
    fn tail(
        &self,
        account: &str,
        subject: &str,
        to: mpsc::Sender<Message>,
    ) -> Option<Box<dyn Any + Send + Sync>>;
    /// All accounts; details for the one named.
    fn accounts(&self, detailed: Option<&str>) -> Vec<AccountFacts>;
    /// Publishes a message in an account. How many took it; `None`: no such account.
    fn publish<'a>(&'a self, account: &'a str, message: Message) -> Later<'a, Option<usize>>;
    /// Sends a request in an account and waits for one answer.
    fn ask<'a>(
        &'a self,
        account: &'a str,
        message: Message,
        wait_ms: u64,
    ) -> Later<'a, Result<Message, Unanswered>>;
}

/// Counters and levels of the server at one moment.
#[derive(Debug, Clone, Copy, Default)]
pub struct Sample {
    /// When, ns since the epoch.
    pub at: i64,
    /// CPU time of the process, seconds.
    pub cpu_seconds: f64,
    /// Resident memory.
    pub memory: u64,
    /// Client connections.
    pub connections: u64,
    /// Subscriptions.
    pub subscriptions: u64,
    /// Messages from clients since the start.
    pub in_msgs: u64,
    /// Messages to clients since the start.
    pub out_msgs: u64,
    /// Bytes from clients since the start.
    pub in_bytes: u64,
    /// Bytes to clients since the start.
    pub out_bytes: u64,
    /// Connections closed as slow consumers since the start.
    pub slow_consumers: u64,
    /// Bytes in streams.
    pub storage: u64,
    /// JetStream requests since the start.
    pub api_total: u64,
    /// Of these, errors.
    pub api_errors: u64,
    /// Connections accepted since the start.
    pub total_connections: u64,
    /// Connections allowed.
    pub max_connections: u64,
    /// Share of the limit for file streams that is used, percent.
    pub storage_pct: f32,
    /// Free bytes on the store's disk.
    pub disk_free: u64,
    /// Starts with this store.
    pub boots: u64,
    /// New leaders that its replicas have seen since the start.
    pub elections: u64,
    /// Deliveries besides the first, since the start.
    pub redeliveries: u64,
    /// Count and ns of publishes, of acknowledgements and of syncs since the start.
    pub timings: [(u64, u64); 3],
}

/// A stream at a glance.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StreamFacts {
    /// Its account.
    pub account: String,
    /// Its name.
    pub name: String,
    /// What it says of itself.
    pub description: String,
    /// What it catches.
    pub subjects: Vec<String>,
    /// `file` or `memory`.
    pub storage: String,
    /// `limits`, `interest` or `workqueue`.
    pub retention: String,
    /// Copies wanted.
    pub replicas: i64,
    /// That number changes with the cluster's.
    pub follows_default: bool,
    /// The server that leads it.
    pub leader: Option<String>,
    /// The servers that are to have it, the leader too.
    pub peers: Vec<Replica>,
    /// Its replicas are not yet those it is to have.
    pub is_moving: bool,
    /// Nothing can be changed any more.
    pub sealed: bool,
    /// Messages in it.
    pub messages: u64,
    /// Bytes in it.
    pub bytes: u64,
    /// Its last sequence.
    pub last_seq: u64,
    /// When the last message came, ns; 0: never.
    pub last_at: i64,
    /// Limit of messages, if there is one.
    pub max_messages: Option<u64>,
    /// Limit of bytes, if there is one.
    pub max_bytes: Option<u64>,
    /// Limit of age, ns, if there is one.
    pub max_age: Option<u64>,
    /// Why it stands still, or empty.
    pub fault: String,
    /// Its consumers.
    pub consumers: Vec<ConsumerFacts>,
}

/// The key of a stream's metadata that says `default` if [`StreamFacts::follows_default`].
pub const REPLICAS_KEY: &str = "io.gust.replicas";

/// A replica of a stream.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Replica {
    /// Its server.
    pub name: String,
    /// It is connected and in step with the leader.
    pub current: bool,
    /// Entries of the log that it lacks.
    pub lag: u64,
}

/// A consumer at a glance.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ConsumerFacts {
    /// Its name.
    pub name: String,
    /// It stays without clients.
    pub durable: bool,
    /// Messages are sent to it, not asked for.
    pub push: bool,
    /// Subjects it wants; none: all.
    pub filters: Vec<String>,
    /// Messages not delivered yet.
    pub pending: u64,
    /// Messages delivered and not acknowledged.
    pub ack_pending: u64,
    /// Limit of these, if there is one.
    pub max_ack_pending: Option<u64>,
    /// Messages delivered more than once.
    pub redelivered: u64,
    /// Requests that wait for messages.
    pub waiting: u64,
    /// Somebody listens where it sends to.
    pub bound: bool,
    /// It needs acknowledgements.
    pub acks: bool,
    /// Deliveries since it was made.
    pub delivered: u64,
    /// Everything up to this message is acknowledged.
    pub ack_floor: u64,
    /// When something was delivered last, ns.
    pub delivered_at: Option<i64>,
    /// When something was acknowledged last, ns.
    pub acked_at: Option<i64>,
    /// It is paused for so long, ns.
    pub paused_for: Option<i64>,
    /// Numbers in its metadata below `io.nats.monitor.`, by the rest of their keys.
    pub thresholds: Vec<(String, u64)>,
}

/// An account at a glance.
#[derive(Debug, Clone, Default)]
pub struct AccountFacts {
    /// Its name in subjects and paths.
    pub name: String,
    /// Its name for people.
    pub display_name: String,
    /// `built-in`, `config`, `managed` or `jwt`.
    pub source: &'static str,
    /// It is the system account.
    pub is_system: bool,
    /// Connections.
    pub connections: u64,
    /// Subscriptions.
    pub subscriptions: u64,
    /// Messages published since the start.
    pub in_msgs: u64,
    /// Messages delivered since the start.
    pub out_msgs: u64,
    /// It may use JetStream.
    pub jetstream: bool,
    /// Limits by name: `max_connections`, `max_storage` …; only those there are.
    pub limits: Vec<(&'static str, u64)>,
    /// Users, exports, imports and mappings, if details were wanted.
    pub details: Option<Value>,
}

/// A message.
#[derive(Debug, Clone, Default)]
pub struct Message {
    /// Subject.
    pub subject: Bytes,
    /// Where one that was received wants its answer, or empty.
    pub reply: Bytes,
    /// Raw headers, or empty.
    pub headers: Bytes,
    /// Payload.
    pub payload: Bytes,
}

/// Which stored messages to read.
#[derive(Debug, Clone, Default)]
pub struct Reading {
    /// From this number on; `None`: from the end that comes first.
    pub from: Option<u64>,
    /// From this time on, ns, if no number is given.
    pub from_at: Option<i64>,
    /// Backwards.
    pub newest_first: bool,
    /// Only of this subject, which may have wildcards; empty: all.
    pub subject: String,
    /// At most so many.
    pub most: usize,
}

/// Some stored messages.
#[derive(Debug, Clone, Default)]
pub struct Page {
    /// In the order that was wanted.
    pub messages: Vec<Stored>,
    /// Where to go on; `None`: that was all.
    pub next: Option<u64>,
    /// First number of the stream.
    pub first_seq: u64,
    /// Last number of the stream.
    pub last_seq: u64,
}

/// A stored message.
#[derive(Debug, Clone, Default)]
pub struct Stored {
    /// Its number.
    pub seq: u64,
    /// When it was stored, ns.
    pub at: i64,
    /// The message.
    pub message: Message,
}

/// A message that was delivered and not acknowledged.
#[derive(Debug, Clone, Copy, Default)]
pub struct Unacked {
    /// Its number in the stream.
    pub seq: u64,
    /// How often it was delivered.
    pub deliveries: u64,
    /// Number of the delivery.
    pub delivery: u64,
    /// When it was stored, ns.
    pub stored_at: i64,
}

/// One of the things that make up the health of a server.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Signal {
    /// `process`, `client_port`, `monitoring`, `store_writable` or `stream_leaders`.
    pub id: String,
    /// `ok`, `warn`, `bad` or `off`.
    pub state: String,
    /// In a few words.
    pub text: String,
    /// What is wrong: account, stream, reason.
    pub items: Vec<(String, String, String)>,
}

/// Why a request has no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unanswered {
    /// There is no such account.
    NoAccount,
    /// Nobody listens.
    NoResponders,
    /// Nobody answered in time.
    TimedOut,
}
