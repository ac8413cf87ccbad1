//! Connecting to hubs: one task for each remote, which tries for as long as that is configured.

use super::connection::{Connection, Dialed, HUBS_LINE, Side};
use super::framing::{Compression, Masked};
use super::greeting;
use super::opening::{Failed, Hello, Opening, duration, out_of_turn};
use super::remote::{Remote, Remotes, Settings, State};
use crate::clock;
use crate::server::{COMPATIBLE, Server};
use crate::shard::Shard;
use crate::tokens::in_force;
use bytes::Buf;
use gust_account::jwt::{seed_of, token_of};
use gust_account::nkey::KeyPair;
use gust_config::options::defaults::DEFAULT_LEAFNODE_PORT;
use gust_config::options::leafnodes::LeafRemote;
use gust_config::options::tls::{DEFAULT_TLS_TIMEOUT_NS, TlsOptions};
use gust_config::url::Url;
use gust_edge::codec::Codec;
use gust_edge::reason::CloseReason;
use gust_edge::tls::client::client_config;
use gust_edge::tls::facts::PeerCertificate;
use gust_edge::tls::{TlsFacts, handshake};
use gust_edge::websocket::framing::WebsocketFraming;
use gust_leafnode::compression::Mode;
use gust_leafnode::hello::{Connect, Info, PROTOCOL};
use gust_leafnode::hubs::{Hub, Hubs};
use gust_leafnode::tunnel::{self, Answer};
use gust_wire::websocket::upgrade::{Service, Upgrade};
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// Time to reach an address, unless it is configured, ns.
const DIAL: i64 = 1_000_000_000;
/// Time for a hub to decide about a login: it may ask an auth service or a resolver.
const LOGIN: Duration = Duration::from_secs(10);
/// Most bytes that a hub may put into one compressed message of a WebSocket.
const MAX_INFLATED: usize = 256 << 20;
/// Failures that the log knows of are logged again after so many attempts.
const REPEAT: u64 = 600;

/// Keeps a task for each remote of the configuration in force, until the server stops.
pub async fn run(server: Arc<Server>) {
    let remotes: &Remotes = server.extensions.get();
    loop {
        let mut before = remotes.all.lock().clone();
        let mut all = Vec::new();
        for settings in server.tls.remotes().iter().filter(|s| !s.options.disabled) {
            let stays = before.iter().position(|old| old.settings.load().is_like(settings));
            let remote = match stays {
                Some(at) => before.remove(at),
                None => start(&server, all.len(), settings),
            };
            remote.settings.store(settings.clone());
            all.push(remote);
        }
        for gone in before {
            gone.end();
        }
        *remotes.all.lock() = all;
        remotes.reloaded.notified().await;
    }
}

fn start(server: &Server, shard: usize, settings: &Arc<Settings>) -> Arc<Remote> {
    let state = Mutex::new(State { since: clock::now(), ..State::default() });
    let remote = Remote { settings: settings.clone().into(), state, removed: Default::default() };
    let remote = Arc::new(remote);
    let kept = remote.clone();
    server.shard(shard).call_first(Box::new(move |shard| {
        let Some(shard) = shard.this() else { return };
        tokio::task::spawn_local(async move {
            tokio::select! {
                // It may have connected just now.
                () = remote.removed.notified() => remote.end(),
                () = stay_connected(&shard, &remote) => {}
            }
        });
    }));
    kept
}

impl Remote {
    fn end(&self) {
        self.removed.notify_one();
        if let Some(client) = self.state.lock().client.take() {
            client.close(CloseReason::ClientClosed);
        }
    }
}

async fn stay_connected(shard: &Rc<Shard>, remote: &Remote) {
    let hubs = Hubs::new(&remote.settings.load().options, || shard.rng.next());
    let (hubs, mut logged) = (Rc::new(RefCell::new(hubs)), Vec::new());
    for attempt in 1.. {
        let Some(hub) = hubs.borrow_mut().pick() else { return };
        let settings = remote.settings.load_full();
        let address = hub.url.address(DEFAULT_LEAFNODE_PORT);
        // Its state is large, and needed for a moment only.
        let failed = match Box::pin(connect(shard, &settings, &hub)).await {
            Ok((opening, info, compression)) => {
                let (ended, end) = tokio::sync::oneshot::channel();
                let dialed = Dialed { settings: settings.clone(), hubs: hubs.clone(), hub, ended };
                let connection = Connection::new(Side::Dialed(info, Box::new(dialed)), compression);
                let client = Some(opening.begin(None, connection));
                *remote.state.lock() = State { client, since: clock::now(), error: String::new() };
                let failed = end.await.unwrap_or(Failed::Gone);
                *remote.state.lock() = State { since: clock::now(), ..State::default() };
                logged.clear();
                failed
            }
            Err(failed) => failed,
        };
        let mut pause = duration(shard.server.options.load().leafnodes.reconnect_ns);
        if let Failed::Refused(refusal) = &failed {
            pause = pause.max(refusal.pause());
        }
        let error = format!("{address}: {failed}");
        if attempt % REPEAT == 0 {
            logged.clear();
        }
        if !logged.contains(&error) {
            let account = settings.account();
            tracing::warn!("Account {account:?} has no hub, trying again after {pause:?}: {error}");
            logged.push(error.clone());
        }
        remote.state.lock().error = error;
        // The leafs of a hub that restarts are not to come all at once.
        tokio::time::sleep(pause + pause / 1000 * (shard.rng.next() % 250) as u32).await;
    }
}

/// From nothing to the hub's answer to CONNECT.
async fn connect(
    shard: &Rc<Shard>,
    settings: &Settings,
    hub: &Hub,
) -> Result<(Opening, Box<Info>, Compression), Failed> {
    let (server, remote) = (&shard.server, &settings.options);
    if server.rules.load().account(settings.account()).is_none() {
        in_force::load(server, settings.account()).await.map_err(lost)?;
    }
    let mut opening = reach(shard, remote, hub).await?;
    let wants_tls = remote.tls.is_some() || matches!(&*hub.url.scheme, "tls" | "wss");
    let tls_first = hub.is_websocket() || remote.tls.as_ref().is_some_and(|t| t.handshake_first);
    if wants_tls && tls_first {
        encrypt(&mut opening, settings, hub).await?;
    }
    let greeted = timeout(duration(remote.first_info_timeout_ns), async {
        if hub.is_websocket() {
            upgrade(&mut opening, remote, hub).await?;
        }
        info(&mut opening).await
    });
    let late = Failed::Late("its INFO", "first_info_timeout, and handshake_first on both sides");
    let first = greeted.await.unwrap_or(Err(late))?;
    first.check_port()?;
    if !tls_first && (wants_tls || first.tls_required) {
        encrypt(&mut opening, settings, hub).await?;
    }
    let logged_in = timeout(LOGIN, log_in(&mut opening, settings, hub, first)).await;
    let (info, compression) =
        logged_in.unwrap_or(Err(Failed::Late("the login", "the hub's log")))?;
    Ok((opening, info, compression))
}

/// A socket that leads to the hub, through the proxy if there is one.
async fn reach(shard: &Rc<Shard>, remote: &LeafRemote, hub: &Hub) -> Result<Opening, Failed> {
    let proxy = remote.proxy.as_ref().filter(|proxy| hub.is_websocket() && !proxy.url.is_empty());
    let of_all = shard.server.options.load().leafnodes.dial_timeout_ns;
    let times = [proxy.map_or(0, |proxy| proxy.timeout_ns), remote.dial_timeout_ns, of_all];
    let time = duration(times.into_iter().find(|ns| *ns > 0).unwrap_or(DIAL));
    let address = hub.url.address(DEFAULT_LEAFNODE_PORT);
    let Some(proxy) = proxy else { return dial(shard, &address, time).await };
    let at =
        Url::parse(&proxy.url).ok_or_else(|| lost("the URL of the proxy is none"))?.address(80);
    let of_proxy = |failed| lost(format!("proxy {at}: {failed}"));
    let mut opening = dial(shard, &at, time).await.map_err(of_proxy)?;
    let answer = timeout(time, ask(&mut opening, &tunnel::proxy_request(proxy, &address))).await;
    match answer.unwrap_or(Err(Failed::Late("its answer", "its timeout"))).map_err(of_proxy)?.status
    {
        200..300 => Ok(opening),
        status => Err(of_proxy(lost(format!("HTTP status {status}; see its login and its rules")))),
    }
}

async fn dial(shard: &Rc<Shard>, address: &str, time: Duration) -> Result<Opening, Failed> {
    let mut all: Vec<_> = lookup_host(address).await.map_err(lost)?.collect();
    all.sort_by_cached_key(|_| shard.rng.next());
    let mut last = lost("the name has no address");
    for addr in all {
        last = match timeout(time, TcpStream::connect(addr)).await {
            Ok(Ok(socket)) => return Ok(Opening::new(shard, socket, addr)),
            Ok(Err(e)) => lost(e),
            Err(_) => Failed::Late("connecting", "dial_timeout"),
        };
    }
    Err(last)
}

async fn ask(opening: &mut Opening, request: &str) -> Result<Answer, Failed> {
    opening.say(request.as_bytes()).await?;
    loop {
        opening.read().await?;
        if let Some(answer) = Answer::read(&opening.received).map_err(lost)? {
            opening.received.advance(answer.len);
            return Ok(answer);
        }
    }
}

async fn upgrade(opening: &mut Opening, remote: &LeafRemote, hub: &Hub) -> Result<(), Failed> {
    let (key, address) = (clock::secret(), hub.url.address(DEFAULT_LEAFNODE_PORT));
    let answer =
        ask(opening, &tunnel::upgrade_request(remote, &address, &hub.url.path, &key)).await?;
    if !answer.upgrades(&key) {
        let status = answer.status;
        return Err(lost(format!("no WebSocket, but HTTP status {status}: see port and path")));
    }
    let terms = Upgrade {
        service: Service::Leafnode,
        accept: String::new(),
        compress: answer.compress,
        // The frames of who accepts never have a mask.
        no_masking: true,
        browser: false,
        safari: false,
        forwarded_for: None,
        cookies: Default::default(),
    };
    let framing = WebsocketFraming::new(&terms, MAX_INFLATED, opening.client.label());
    opening
        .frame(|_| if answer.no_masking { Box::new(framing) } else { Box::new(Masked(framing)) });
    opening.inbound.unread(&opening.received.split());
    opening.inbound.logged_in();
    (opening.client.websocket, opening.deflates) = (Some(Box::default()), answer.compress);
    Ok(())
}

async fn encrypt(opening: &mut Opening, settings: &Settings, hub: &Hub) -> Result<(), Failed> {
    let block = settings.options.tls.as_ref();
    let config = match &settings.tls {
        Some(config) => config.clone(),
        None => from_files(|| client_config(&TlsOptions::default(), "a leafnode remote")).await?,
    };
    let name = ServerName::try_from(hub.tls_name.clone()).map_err(lost)?;
    let time = duration(block.map_or(DEFAULT_TLS_TIMEOUT_NS, |tls| tls.timeout_ns));
    let (turn, socket) = (&opening.shard.handshakes, opening.inbound.socket());
    let raw = opening.received.split();
    let shaken = handshake::connect(turn, socket, (config, name), time, raw).await?;
    opening.set_codec(Arc::new(Mutex::new(Codec::new(Some(shaken.tls)))));
    opening.inbound.unread(&shaken.plain);
    let peer = opening.inbound.peer_certificates().iter().map(|c| PeerCertificate::of(c)).collect();
    let facts = TlsFacts { peer, ..TlsFacts::default() };
    block.map_or(Ok(()), |tls| facts.is_pinned(&tls.pinned_certs)).map_err(lost)
}

async fn info(opening: &mut Opening) -> Result<Box<Info>, Failed> {
    match opening.hello(HUBS_LINE).await? {
        Hello::Info(info) => Ok(info),
        Hello::Connect(_) => Err(out_of_turn()),
    }
}

async fn log_in(
    opening: &mut Opening,
    settings: &Settings,
    hub: &Hub,
    mut theirs: Box<Info>,
) -> Result<(Box<Info>, Compression), Failed> {
    let remote = &settings.options;
    let mut ours = greeting::info(&opening.shard.server, opening.client.cid);
    let wish = if opening.deflates { Mode::Off } else { Mode::read(&remote.compression.mode) };
    let mode = wish.with(Mode::read(&theirs.compression));
    let compression = Compression::new(mode, &remote.compression.rtt_thresholds_ns);
    if compression.is_on() {
        mode.name().clone_into(&mut ours.compression);
        opening.say(&ours.line()).await?;
        opening.compress(&compression)?;
        // All the hub's interest may come in one chunk with its answer.
        opening.inbound.logged_in();
        theirs = info(opening).await?;
    }
    let connect = Connect {
        version: COMPATIBLE.to_owned(),
        server_id: ours.server_id,
        cluster: if ours.cluster.is_empty() { ours.server_name.clone() } else { ours.cluster },
        name: ours.server_name,
        domain: ours.domain,
        headers: ours.headers,
        jetstream: ours.jetstream,
        is_hub: remote.hub,
        deny_pub: remote.deny_imports.clone(),
        isolate: remote.request_isolation,
        compress_mode: compression.name().to_owned(),
        remote_account: settings.account().to_owned(),
        protocol: PROTOCOL,
        ..credentials(remote, &hub.url, &theirs.nonce).await?
    };
    opening.say(&connect.line()).await?;
    while theirs.info_on_connect && !theirs.connect_info {
        theirs = info(opening).await?;
    }
    Ok((theirs, compression))
}

/// The part of CONNECT that logs in. A file is read each time: it may have been renewed.
async fn credentials(remote: &LeafRemote, url: &Url, nonce: &str) -> Result<Connect, Failed> {
    let mut connect = Connect { user: url.user.clone().unwrap_or_default(), ..Connect::default() };
    match &url.password {
        Some(password) => connect.pass.clone_from(password),
        None => connect.auth_token.clone_from(&connect.user),
    }
    let key = if !remote.credentials.is_empty() {
        let path = expand(&remote.credentials);
        let (key, jwt) = from_files(move || read_credentials(&path)).await?;
        connect.jwt = jwt;
        key
    } else if !remote.nkey_seed.is_empty() {
        let key = KeyPair::from_seed(&remote.nkey_seed).map_err(lost)?;
        key.public().clone_into(&mut connect.nkey);
        key
    } else {
        return Ok(connect);
    };
    connect.sig = data_encoding::BASE64URL_NOPAD.encode(&key.sign(nonce.as_bytes()));
    Ok(connect)
}

fn read_credentials(path: &str) -> Result<(KeyPair, String), String> {
    let text = std::fs::read_to_string(path).map_err(|e| format!("credentials {path}: {e}"))?;
    let key = seed_of(&text).and_then(|seed| KeyPair::from_seed(&seed).ok());
    key.zip(token_of(&text).map(str::to_owned)).ok_or_else(|| {
        format!("credentials {path} lack the user's JWT or seed: make them with nsc generate creds")
    })
}

/// A path with `~`, `$NAME` and `${NAME}` replaced where they are a whole part of it.
fn expand(path: &str) -> String {
    let part = |part: &str| {
        let name = if part == "~" { Some("HOME") } else { part.strip_prefix('$') };
        let value = name.and_then(|name| std::env::var(name.trim_matches(['{', '}'])).ok());
        value.unwrap_or_else(|| part.to_owned())
    };
    path.split('/').map(part).collect::<Vec<_>>().join("/")
}

/// Runs `read` where a slow disk keeps no connection waiting.
async fn from_files<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, Failed> {
    tokio::task::spawn_blocking(read).await.map_err(lost)?.map_err(lost)
}

fn lost(why: impl ToString) -> Failed {
    Failed::Lost(why.to_string())
}
