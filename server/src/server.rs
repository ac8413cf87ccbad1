//! The server: what all shards share, and how it starts and stops.

use crate::account::{AccountState, Accounts};
use crate::client::Client;
use crate::client_registry::Registry;
use crate::clock;
use crate::extensions::Extensions;
use crate::jetstream::backlog::{self, Backlog};
use crate::reachable::{self, Listening};
use crate::route::Routes;
use crate::shard::Shard;
use crate::shard::mailbox::{Call, Mail, Mailbox};
use crate::stats::Stats;
use crate::subscription::Subscription;
use crate::tls::TlsState;
use arc_swap::ArcSwap;
use bytes::Bytes;
use gust_account::{AccountSet, ConnectionKind};
use gust_config::Options;
use gust_edge::reason::CloseReason;
use gust_node::engine::Input;
use gust_trust::callout::Callouts;
use gust_trust::identity::ServerKeys;
use gust_trust::passwords::Passwords;
use gust_wire::info::Info;
use gust_wire::nuid::Nuid;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use tokio::sync::watch;

/// Version of nats-server whose behaviour clients may rely on.
pub const COMPATIBLE: &str = "2.15.1";
/// JetStream API level of that version.
pub const API_LEVEL: i32 = 5;

/// Shared state of the process.
pub struct Server {
    /// 56-character public nkey `N…`, new each start.
    pub id: String,
    /// The key pairs behind the id and INFO's `xkey`.
    pub keys: ServerKeys,
    /// Configured name, or the id.
    pub name: String,
    /// Start, ns since the epoch.
    pub start: i64,
    /// The configuration in force: when it was read, and its digest.
    pub config: ArcSwap<Reading>,
    /// Options in force.
    pub options: ArcSwap<Options>,
    /// TLS of the listeners.
    pub tls: TlsState,
    /// Who may do what.
    pub rules: ArcSwap<AccountSet>,
    /// Accounts at run time.
    pub accounts: Accounts,
    /// What is wrong with it.
    pub health: crate::health::Board,
    /// Totals.
    pub stats: Stats,
    /// Questions to auth services.
    pub callouts: Callouts,
    /// Password checks that wait for a worker.
    pub passwords: Passwords,
    /// Connections.
    pub clients: Registry,
    /// Connections beyond the limit that are told so.
    pub turned_away: gust_edge::websocket::turned_away::TurnedAway,
    /// The other servers of the cluster.
    pub routes: Arc<Routes>,
    /// The servers of other clusters.
    pub gateways: Arc<Routes>,
    /// JetStream, if it is on.
    pub jetstream: crate::jetstream::slot::Slot,
    /// Where account tokens come from, in operator mode.
    pub resolver: std::sync::OnceLock<Arc<gust_trust::resolver::Resolver>>,
    /// Ports in use after listening.
    pub listening: reachable::Bound,
    /// What features keep with it.
    pub extensions: Extensions,
    /// When statistics were last published because somebody asked, ns.
    pub statsz_asked: AtomicI64,
    /// Logins refused because their account is not pinned.
    pub pinned_account_fails: AtomicU64,
    /// CPU use.
    pub cpu: crate::monitor::usage::Cpu,
    /// Counts of HTTP requests by path.
    pub http_requests: parking_lot::Mutex<std::collections::BTreeMap<&'static str, u64>>,
    /// Memory for what waits for the log.
    pub backlog: Arc<Backlog>,
    listeners: &'static [&'static dyn InterestListener],
    system: Arc<AccountState>,
    shards: Vec<Mailbox>,
    next_cid: AtomicU64,
    next_sub: AtomicU64,
    event_seq: AtomicU64,
    lame_duck: AtomicBool,
    stopped: watch::Sender<bool>,
    /// What INFO says to everybody.
    pub info: Info,
    nuid: parking_lot::Mutex<Nuid>,
}

/// A reading of the configuration.
#[derive(Debug, Clone, Default)]
pub struct Reading {
    /// When, ns since the epoch.
    pub at: i64,
    /// `sha256:…` of the file, or empty.
    pub digest: String,
}

/// Hears of every subscription that comes and goes.
pub trait InterestListener: Send + Sync {
    /// `sub` was added to the interest of `account`.
    fn subscribed(&self, server: &Server, account: &Arc<AccountState>, sub: &Arc<Subscription>);
    /// `sub` was removed from the interest of `account`.
    fn unsubscribed(&self, shard: &Shard, account: &Arc<AccountState>, sub: &Subscription);
}

impl Server {
    /// A server that does not listen yet.
    pub fn new(
        options: Options,
        rules: AccountSet,
        digest: String,
        shards: usize,
        listeners: &'static [&'static dyn InterestListener],
    ) -> Arc<Self> {
        let now = clock::now();
        let backlog = Arc::new(Backlog::new(backlog::memory()));
        let keys = ServerKeys::generate();
        let id = keys.server.public().to_owned();
        let name =
            if options.server_name.is_empty() { id.clone() } else { options.server_name.clone() };
        let routes =
            Arc::new(Routes::new(&id, &options.cluster, Nuid::new(clock::secret()).next_string()));
        let gateways = Arc::new(Routes::to_other_clusters(&id, &options));
        let accounts = Accounts::new(routes.is_on || gateways.is_on);
        for account in rules.accounts() {
            accounts.get_or_make(&account.name);
        }
        let system = accounts.get_or_make(rules.system().map_or("$SYS", |a| &a.name));
        let info = Info {
            server_id: id.clone(),
            server_name: name.clone(),
            version: COMPATIBLE.to_owned(),
            proto: 1,
            go: "rust".to_owned(),
            host: options.listen.host.clone(),
            port: 0,
            headers: !options.limits.no_header_support,
            max_payload: options.limits.max_payload,
            api_lvl: API_LEVEL,
            xkey: keys.curve.public().to_owned(),
            ..Info::default()
        };
        Arc::new(Self {
            id,
            keys,
            name,
            start: now,
            config: ArcSwap::from_pointee(Reading { at: now, digest }),
            turned_away: gust_edge::websocket::turned_away::TurnedAway::default(),
            clients: Registry::new(options.limits.max_closed_clients as usize),
            options: ArcSwap::from_pointee(options),
            tls: TlsState::default(),
            rules: ArcSwap::from_pointee(rules),
            accounts,
            health: crate::health::Board::default(),
            stats: Stats::default(),
            callouts: Callouts::default(),
            // Half of the cores: the other half keeps serving.
            passwords: Passwords::new(shards / 2),
            routes,
            gateways,
            jetstream: crate::jetstream::slot::Slot::default(),
            resolver: std::sync::OnceLock::new(),
            listening: reachable::Bound::default(),
            http_requests: parking_lot::Mutex::default(),
            extensions: Extensions::default(),
            statsz_asked: AtomicI64::new(0),
            pinned_account_fails: AtomicU64::new(0),
            cpu: crate::monitor::usage::Cpu::new(now),
            listeners,
            system,
            shards: (0..shards).map(|_| Mailbox::new(backlog.clone())).collect(),
            backlog,
            next_cid: AtomicU64::new(0),
            next_sub: AtomicU64::new(0),
            event_seq: AtomicU64::new(0),
            lame_duck: AtomicBool::new(false),
            stopped: watch::Sender::new(false),
            info,
            nuid: parking_lot::Mutex::new(Nuid::new(clock::secret())),
        })
    }

    /// Number of shards.
    pub fn shard_count(&self) -> usize {
        self.shards.len()
    }

    /// Mailbox of a shard.
    pub fn shard(&self, id: usize) -> &Mailbox {
        &self.shards[id % self.shards.len()]
    }

    /// Runs `f` on a shard and waits for its result; `None` if the server stops.
    pub async fn call<T: Send + 'static>(
        &self,
        shard: usize,
        f: impl FnOnce(&Shard) -> T + Send + 'static,
    ) -> Option<T> {
        let (tx, rx) = tokio::sync::oneshot::channel();
        let call: Call = Box::new(move |s| {
            let _ = tx.send(f(s));
        });
        self.shard(shard).send_one(Mail::Call(call));
        rx.await.ok()
    }

    /// Name of the cluster this server is in, or empty.
    pub fn cluster_name(&self) -> String {
        let named = if self.routes.is_on { &self.routes } else { &self.gateways };
        named.cluster().name.clone()
    }

    /// How many other servers hear what is asked of all, in all clusters.
    pub fn others(&self) -> usize {
        self.routes.peers().iter().chain(&self.gateways.peers()).filter(|p| p.is_up()).count()
    }

    /// Where it listens; nowhere while it starts.
    pub fn listening(&self) -> Listening {
        self.listening.get().map(Arc::unwrap_or_clone).unwrap_or_default()
    }

    /// Where clients reach this server, see [`reachable::client_urls`].
    pub fn client_urls(&self, websocket: bool) -> Vec<String> {
        let listening = self.listening.get();
        listening.map_or_else(Vec::new, |at| {
            reachable::client_urls(&self.options.load(), &at, websocket)
        })
    }

    /// Eight characters that tell this server from others.
    pub fn short_id(&self) -> &[u8] {
        self.id.as_bytes().last_chunk::<8>().map_or(&[], |id| id)
    }

    /// A fresh connection id.
    pub fn next_cid(&self) -> u64 {
        self.next_cid.fetch_add(1, Relaxed) + 1
    }

    /// A fresh subscription id.
    pub fn next_sub_id(&self) -> u64 {
        self.next_sub.fetch_add(1, Relaxed) + 1
    }

    /// A fresh 22-character id for events.
    pub fn nuid(&self) -> String {
        self.nuid.lock().next_string()
    }

    /// A fresh subject for answers to this server, in the system account.
    pub fn inbox(&self) -> Bytes {
        format!("$SYS._INBOX.{}.{}", self.id, self.nuid()).into()
    }

    /// A fresh sequence for server events.
    pub fn next_event_seq(&self) -> u64 {
        self.event_seq.fetch_add(1, Relaxed) + 1
    }

    /// Port clients connect to.
    pub fn client_port(&self) -> u16 {
        self.listening
            .get()
            .and_then(|l| l.client)
            .map_or(self.options.load().listen.port.max(0) as u16, |a| a.port())
    }

    /// Time a client has for CONNECT, ns.
    pub fn auth_timeout(&self, kind: ConnectionKind) -> i64 {
        let options = self.options.load();
        let own = match kind {
            ConnectionKind::Websocket => options.websocket.authorization.timeout_ns,
            ConnectionKind::Mqtt | ConnectionKind::MqttWs => options.mqtt.authorization.timeout_ns,
            _ if kind.is_leafnode() => options.leafnodes.authorization.timeout_ns,
            _ => 0,
        };
        if own > 0 { own } else { options.authorization.timeout_ns.max(1) }
    }

    /// Time for which the socket of such a connection may take nothing, ns.
    pub fn write_deadline(&self, kind: ConnectionKind) -> i64 {
        let options = self.options.load();
        match options.leafnodes.write_deadline_ns {
            own @ 1.. if kind.is_leafnode() => own,
            _ => options.limits.write_deadline_ns,
        }
    }

    /// Nonce for a new connection; only offered when nkeys are in use.
    pub fn nonce(&self) -> Option<String> {
        if !self.rules.load().nonce_required() {
            return None;
        }
        Some(data_encoding::BASE64URL_NOPAD.encode(&clock::secret::<11>()))
    }

    /// Fill of a receiver's queue from which its publishers are slowed down.
    pub fn stall_at(&self) -> usize {
        let options = self.options.load();
        if options.limits.no_fast_producer_stall {
            usize::MAX
        } else {
            (options.limits.max_pending as usize) / 4 * 3
        }
    }

    /// Whether `account` is the system account.
    pub fn is_system(&self, account: &AccountState) -> bool {
        account.name == self.system.name
    }

    /// The system account.
    pub fn system_account(&self) -> &Arc<AccountState> {
        &self.system
    }

    /// The name of an account as people know it, besides the one in subjects.
    pub fn account_tag(&self, account: &str) -> String {
        let rules = self.rules.load();
        rules.account(account).map_or(account, |a| a.display_name()).to_owned()
    }

    /// Adds a subscription to its account's interest.
    pub fn subscribe(&self, shard: &Shard, account: &Arc<AccountState>, sub: &Arc<Subscription>) {
        account.listen(sub);
        self.stats.subscriptions.fetch_add(1, Relaxed);
        self.listeners.iter().for_each(|l| l.subscribed(self, account, sub));
        self.interest_changed(shard, account, &sub.subject);
    }

    /// Removes a subscription, unless it is gone already.
    pub fn unsubscribe(&self, shard: &Shard, account: &Arc<AccountState>, sub: &Arc<Subscription>) {
        sub.closed.store(true, Relaxed);
        if !account.unlisten(sub) {
            return;
        }
        self.stats.subscriptions.fetch_sub(1, Relaxed);
        self.listeners.iter().for_each(|l| l.unsubscribed(shard, account, sub));
        self.interest_changed(shard, account, &sub.subject);
    }

    /// Tells streams that interest in `subject` came or went; from any thread.
    pub fn interest_changed_anywhere(&self, account: &AccountState, subject: &[u8]) {
        for watcher in account.watchers(subject) {
            self.shard(watcher.shard).send_one(interest(watcher.group, subject));
        }
    }

    fn interest_changed(&self, shard: &Shard, account: &AccountState, subject: &[u8]) {
        for watcher in account.watchers(subject) {
            shard.mail(watcher.shard, interest(watcher.group, subject));
        }
    }

    /// Closes a client that does not keep up.
    pub fn slow_consumer(&self, account: &AccountState, client: &Client, reason: CloseReason) {
        self.stats.slow_consumers.fetch_add(1, Relaxed);
        account.slow_consumers.fetch_add(1, Relaxed);
        match reason {
            CloseReason::SlowConsumerWriteDeadline => tracing::info!(
                "{} - Slow Consumer Detected: WriteDeadline exceeded",
                client.label()
            ),
            _ => tracing::info!(
                "{} - Slow Consumer Detected: MaxPending of {} Exceeded",
                client.label(),
                self.options.load().limits.max_pending
            ),
        }
        client.close(reason);
    }

    /// Books a closed connection.
    pub fn disconnected(
        &self,
        client: &Arc<Client>,
        account: Option<&Arc<AccountState>>,
        reason: CloseReason,
    ) {
        match client.leafnode {
            true => self.stats.count_lost_leafnode(reason),
            false => drop(self.stats.connections.fetch_sub(1, Relaxed)),
        }
        self.clients.remove(client, reason, clock::now());
        if let Some(account) = account {
            account.places(client.leafnode).fetch_sub(1, Relaxed);
            account.book(client.traffic(true));
        }
    }

    /// Resolves when the server stops.
    pub fn stopped(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut rx = self.stopped.subscribe();
        async move {
            let _ = rx.wait_for(|s| *s).await;
        }
    }

    /// Whether it is stopping.
    pub fn is_stopped(&self) -> bool {
        *self.stopped.borrow()
    }

    /// Stops everything.
    pub fn stop(&self) {
        // `send` would change nothing while nobody listens yet.
        self.stopped.send_replace(true);
        for s in &self.shards {
            s.wake();
        }
    }

    /// Whether the server is in lame duck mode.
    pub fn is_lame_duck(&self) -> bool {
        self.lame_duck.load(Relaxed)
    }

    /// Begins lame duck mode; false: it was in it before.
    pub fn begin_lame_duck(&self) -> bool {
        !self.lame_duck.swap(true, Relaxed)
    }
}

/// Tells the stream of `group` that interest in `subject` changed.
fn interest(group: u64, subject: &[u8]) -> Mail {
    let subject = Bytes::copy_from_slice(subject);
    Mail::Call(Box::new(move |s| s.input(Input::Interest(group, subject))))
}
