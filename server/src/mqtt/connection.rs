//! The state of an MQTT connection that has logged in.

use super::mailbox::Mailbox;
use super::outlet::Outlet;
use super::store::Store;
use crate::account::AccountState;
use crate::client::session::Session;
use bytes::Bytes;
use gust_edge::outbound::Pushed;
use gust_edge::reason::CloseReason;
use gust_mqtt::Qos;
use gust_mqtt::record::Record;
use gust_mqtt::window::Window;
use serde_json::Value;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::time::Instant;

/// Stored messages are queued for a client while fewer bytes than these wait for it: a backlog
/// does not make it a slow consumer.
const QUEUED: usize = 256 * 1024;

/// Its methods are in the files beside this one, by topic.
pub struct Connection<'a> {
    /// What it has like every client.
    pub session: &'a mut Session,
    pub account: Arc<AccountState>,
    pub store: Store,
    /// What comes unasked: deliveries, and what is sent to its [`inbox`].
    pub mailbox: Mailbox,
    pub outlet: Arc<Outlet>,
    pub record: Record,
    /// Sequence of the stored record; 0: there is none.
    pub revision: u64,
    pub saved_at: Instant,
    /// The record differs from the stored one.
    pub changed: bool,
    pub consumer: Option<Consumer>,
    pub window: Window,
    /// By filter: see [`super::outlet::Live::has_consumer`].
    pub live: BTreeMap<String, Arc<AtomicBool>>,
    /// At most one for each subscription.
    pub scans: VecDeque<Scan>,
    pub will: Option<Published>,
    /// Where the connections that want the session wait for this one's end.
    pub successors: Vec<Bytes>,
}

/// What is known of the session's consumer.
pub struct Consumer {
    pub config: Value,
    /// When it last sent anything.
    pub heard_at: Instant,
    /// Where it waits to hear that it may send more.
    pub flow: Option<Bytes>,
}

/// The retained messages that a new subscription has yet to get.
pub struct Scan {
    /// Its key among the subscriptions.
    pub sid: Box<[u8]>,
    pub qos: Qos,
    /// The next sequence and the last, once that is known. Later ones come as they are published.
    pub range: Option<(u64, u64)>,
}

/// A message from the client.
pub struct Published {
    pub subject: String,
    pub payload: Bytes,
    pub qos: Qos,
    pub retain: bool,
}

/// A subject at which the connection `id` listens.
pub fn inbox(id: &str, token: impl std::fmt::Display) -> String {
    format!("$MQTT.conn.{id}.{token}")
}

impl<'a> Connection<'a> {
    /// One that has no MQTT session yet.
    pub fn new(session: &'a mut Session, account: Arc<AccountState>) -> Box<Self> {
        let store = Store::new(&session.shard, &account);
        let mut mailbox = Mailbox::new(&session.shard, &account, false);
        mailbox.listen(&inbox(&store.id, '*'), "");
        Box::new(Self {
            outlet: Outlet::new(&session.client, &account),
            session,
            account,
            store,
            mailbox,
            record: Record::default(),
            revision: 0,
            saved_at: Instant::now(),
            changed: false,
            consumer: None,
            window: Window::default(),
            live: BTreeMap::new(),
            scans: VecDeque::new(),
            will: None,
            successors: Vec::new(),
        })
    }

    /// Queues packets for the client.
    pub fn send(&self, packets: &[u8]) {
        let Session { client, shard, .. } = &*self.session;
        match client.out.push(|out| out.extend_from_slice(packets)) {
            Pushed::MustFlush => shard.touch(client.clone()),
            Pushed::Overflow => {
                let reason = CloseReason::SlowConsumerPendingBytes;
                shard.server.slow_consumer(&self.account, client, reason);
            }
            _ => {}
        }
    }

    /// Whether a stored message may be queued now.
    pub fn has_room(&self) -> bool {
        let max_pending = self.session.shard.server.options.load().limits.max_pending as usize;
        self.session.client.out.stats().pending <= QUEUED.min(max_pending / 4)
    }
}
