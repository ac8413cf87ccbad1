//! Connecting to other servers: those the configuration names and those the peers list.

use super::opening::{Failed, Opening};
use super::peer::Peer;
use super::session;
use super::{Routes, news};
use crate::clock;
use crate::health::{Cause, Kind, Reason};
use crate::server::Server;
use crate::shard::Shard;
use gust_cluster::hello::{Channel, Connect, Info, Refusal};
use gust_cluster::mesh::{Dial, Goal};
use gust_config::url::Url;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// Time to reach an address,
const DIAL: Duration = Duration::from_secs(1);
/// and for what is said before the frames.
const SHAKE: Duration = Duration::from_secs(3);
/// The same failure of a route is logged again after so many.
const REPEAT: u32 = 60;

/// Connects until the server stops. Runs on one shard.
pub async fn run(shard: Rc<Shard>, routes: Arc<Routes>) {
    let told = Rc::new(std::cell::RefCell::new(Told::default()));
    loop {
        if !routes.is_gateway {
            told.borrow_mut().show(&shard.server);
        }
        let now = clock::now();
        while let Some(dial) = { routes.mesh().due(now) } {
            tokio::task::spawn_local(attempt(shard.clone(), routes.clone(), dial, told.clone()));
        }
        let next = routes.mesh().next().unwrap_or(i64::MAX);
        let wait = next.saturating_sub(clock::now()).clamp(0, 3_600_000_000_000) as u64;
        tokio::select! {
            () = tokio::time::sleep(Duration::from_nanos(wait)) => {}
            () = routes.to_dial.notified() => {}
        }
    }
}

/// What is known of goals that are not reached.
#[derive(Default)]
struct Told {
    /// What was logged last, and how often it happened since.
    logged: BTreeMap<Goal, (String, u32)>,
    /// Those where a nats-server is.
    strangers: BTreeMap<Goal, Refusal>,
}

impl Told {
    /// Remembers how an attempt ended.
    fn ended(&mut self, goal: &Goal, result: &Result<String, Failed>) {
        self.strangers.remove(goal);
        match result {
            Ok(_) => drop(self.logged.remove(goal)),
            Err(Failed::Refused(refusal @ Refusal::NatsServer { .. })) => {
                self.strangers.insert(goal.clone(), refusal.clone());
            }
            Err(_) => {}
        }
    }

    /// Keeps health red as long as a configured route leads to a nats-server: clients
    /// there and here do not hear each other.
    fn show(&mut self, server: &Server) {
        let options = server.options.load();
        let configured = |raw: &String| options.cluster.routes.iter().any(|url| url.raw == *raw);
        self.strangers.retain(|goal, _| matches!(goal, Goal::Route(raw) if configured(raw)));
        let reason = |refusal: &Refusal| Reason::server(Kind::Connection, refusal.to_string());
        server.health.set(Cause::Strangers, self.strangers.values().map(reason).collect());
    }

    /// Logs a failure if it is new, or goes on for long.
    fn failed(&mut self, routes: &Routes, dial: &Dial, failed: &Failed) {
        let (kind, text) = (routes.words().0, failed.text(routes));
        let (last, times) = self.logged.entry(dial.goal.clone()).or_default();
        if *last == text && *times < REPEAT {
            *times += 1;
            return;
        }
        let what = &dial.address;
        match failed {
            Failed::Lost(_) | Failed::Gone(_) => {
                tracing::warn!("{kind} to {what} not established, trying again: {text}")
            }
            Failed::Refused(_) | Failed::Tls(_) => tracing::error!("{kind} to {what}: {text}"),
        }
        (*last, *times) = (text, 0);
    }
}

async fn attempt(
    shard: Rc<Shard>,
    routes: Arc<Routes>,
    dial: Dial,
    told: Rc<std::cell::RefCell<Told>>,
) {
    let result = reach(&shard, &routes, &dial).await;
    told.borrow_mut().ended(&dial.goal, &result);
    let name = &shard.server.name;
    if matches!(&result, Err(Failed::Refused(refusal)) if refusal.is_for_name(name)) {
        routes.has_namesake.store(true, Relaxed);
    } else if result.as_ref().is_ok_and(|id| *id != shard.server.id) {
        routes.has_namesake.store(false, Relaxed);
    }
    match result {
        Ok(id) => routes.mesh().reached(&dial.goal, &id, clock::now()),
        Err(failed) => {
            // It connects to this server at the same time.
            if !matches!(&failed, Failed::Refused(Refusal::Refused(words)) if words == DUPLICATE) {
                told.borrow_mut().failed(&routes, &dial, &failed);
            }
            routes.mesh().failed(&dial.goal, clock::now(), shard.rng.next());
        }
    }
    routes.to_dial.notify_one();
}

/// Reaches a server at one of the addresses the name has. A name may stand for the whole
/// cluster: then another server than this one is looked for.
async fn reach(shard: &Rc<Shard>, routes: &Arc<Routes>, dial: &Dial) -> Result<String, Failed> {
    let mut addresses: Vec<SocketAddr> = lookup_host(&dial.address)
        .await
        .map_err(|e| Failed::Lost(format!("looking up {}: {e}", dial.address)))?
        .collect();
    let start = shard.rng.next() as usize % addresses.len().max(1);
    addresses.rotate_left(start);
    let mut last = Failed::Lost(format!("{} has no address", dial.address));
    let mut known = None;
    for addr in addresses {
        match open(shard, routes, dial, addr).await {
            Ok((id, true)) => return Ok(id),
            Ok((id, false)) => known = Some(id),
            Err(_) if is_stranger(&last) => {}
            Err(failed) => last = failed,
        }
    }
    // Among nats-servers this one is alone.
    known.filter(|id| *id != shard.server.id || !is_stranger(&last)).ok_or(last)
}

fn is_stranger(failed: &Failed) -> bool {
    matches!(failed, Failed::Refused(Refusal::NatsServer { .. }))
}

/// The server at `addr`, and whether the connection is a new one.
async fn open(
    shard: &Rc<Shard>,
    routes: &Arc<Routes>,
    dial: &Dial,
    addr: SocketAddr,
) -> Result<(String, bool), Failed> {
    let server = &shard.server;
    let ours = news::about(server, routes);
    let (mut opening, info) = greeted(shard, routes, addr).await?;
    let id = info.about.server_id.clone();
    let is_known = { routes.mesh().is_connected(&id) };
    if id == server.id || is_known {
        return Ok((id, false));
    }
    let fits = match encrypt(&mut opening, &info, dial).await {
        Ok(()) => routes
            .examine(&ours, &info.about, true)
            .and_then(|_| is_meant(server, dial, &info))
            .map_err(Failed::from),
        Err(failed) => Err(failed),
    };
    if let Err(failed) = fits {
        if !matches!(failed, Failed::Refused(Refusal::Duplicate { .. })) {
            // For the log of the other side.
            let words = failed.to_string().replace(['\'', '\r', '\n'], " ");
            let _ = opening.say(format!("-ERR '{words}'\r\n").as_bytes()).await;
        }
        return Err(failed);
    }
    let info = match log_in(&mut opening, dial, &info, Channel::Control, 0).await {
        Err(Failed::Refused(refusal)) => return Err(refusal.by(&info.about, &ours).into()),
        other => other?,
    };
    let configured = matches!(dial.goal, Goal::Route(_));
    let (link, inbound, received) = opening.link(Channel::Control);
    let numbers = (info.session, server.next_cid());
    let peer = Peer::new(info.about, link.clone(), numbers, (true, configured), &ours);
    let peer = Arc::new(peer);
    let missing = peer.missing();
    session::start(shard, peer.clone(), link, inbound, received);
    for channel in missing {
        let home = peer.home(&channel);
        let (routes, peer, dial) = (routes.clone(), peer.clone(), dial.clone());
        let add = move |shard: &Shard| {
            if let Some(shard) = shard.this() {
                tokio::task::spawn_local(add(shard, routes, peer, dial, addr, channel));
            }
        };
        server.shard(home).call_first(Box::new(add));
    }
    Ok((id, true))
}

/// Refuses a server of another cluster than the one that its URL is listed under.
fn is_meant(server: &Server, dial: &Dial, info: &Info) -> Result<(), Refusal> {
    let (Goal::Route(raw), Some(_)) = (&dial.goal, info.about.as_gateway()) else { return Ok(()) };
    let (options, found) = (server.options.load(), &info.about.cluster.name);
    match options.gateway.gateways.iter().find(|r| r.urls.iter().any(|url| url.raw == *raw)) {
        Some(meant) if meant.name != *found => Err(Refusal::Gateway(format!(
            "{} leads to cluster {found:?} and not to {:?}: correct the list of gateways",
            dial.address, meant.name
        ))),
        _ => Ok(()),
    }
}

/// The URLs that the configuration has for the cluster of the server that said `info`.
fn configured(opening: &Opening, info: &Info) -> Vec<Url> {
    let options = opening.shard.server.options.load();
    if !opening.routes.is_gateway {
        return options.cluster.routes.clone();
    }
    options.gateway.remote(&info.about.cluster.name).map_or(Vec::new(), |r| r.urls.clone())
}

/// What [`Refusal::Duplicate`] says.
const DUPLICATE: &str = "Duplicate Route";

/// Adds a connection for traffic; without it the others are of no use.
async fn add(
    shard: Rc<Shard>,
    routes: Arc<Routes>,
    peer: Arc<Peer>,
    dial: Dial,
    addr: SocketAddr,
    channel: Channel,
) {
    let result = async {
        let (mut opening, info) = greeted(&shard, &routes, addr).await?;
        if info.about.server_id != peer.about().server_id {
            return Err(Failed::Lost(format!("another server answers at {addr} now")));
        }
        encrypt(&mut opening, &info, &dial).await?;
        log_in(&mut opening, &dial, &info, channel.clone(), peer.session).await?;
        Ok(opening)
    };
    match result.await {
        Ok(opening) => {
            let (link, inbound, received) = opening.link(channel);
            session::start(&shard, peer, link, inbound, received);
        }
        Err(failed) => {
            // Where both sides dial at once, the session that gives way is no news.
            if !peer.is_closed() {
                let (kind, name) = (routes.words().0, peer.about().name().to_owned());
                tracing::warn!("{addr} - {kind} to {name:?} not completed: {failed}");
            }
            let reason = gust_edge::reason::CloseReason::ClientClosed;
            routes.dismiss(&peer, reason, clock::now());
        }
    }
}

/// Connects, and hears who is there.
async fn greeted(
    shard: &Rc<Shard>,
    routes: &Arc<Routes>,
    addr: SocketAddr,
) -> Result<(Opening, Info), Failed> {
    let socket = timeout(DIAL, TcpStream::connect(addr)).await;
    let socket = socket.map_err(|_| Failed::Lost(format!("{addr} does not answer")))?;
    let socket = socket.map_err(|e| Failed::Lost(format!("{addr}: {e}")))?;
    let mut opening = Opening::new(shard, routes, socket, addr);
    let line = timeout(SHAKE, opening.line()).await.map_err(|_| too_late(addr))??;
    let info = Info::read(&line, &news::about(&shard.server, routes))?;
    Ok((opening, info))
}

/// Begins with TLS if both sides want it.
async fn encrypt(opening: &mut Opening, info: &Info, dial: &Dial) -> Result<(), Failed> {
    let server = opening.shard.server.clone();
    let (ours, theirs) = (server.name.as_str(), info.about.name());
    let (cluster, block) = (&info.about.cluster.name, opening.routes.words().1);
    let is_wanted = opening.routes.is_gateway
        && server.options.load().gateway.remote(cluster).is_some_and(|r| r.tls.is_some());
    let (with, without) = match (server.tls.routes(opening.routes.is_gateway), info.tls_required) {
        (Some(tls), true) => {
            let host = tls_name(&configured(opening, info), dial);
            let shaken = opening.connect_tls(&tls, cluster, &host).await;
            return shaken.map_err(|failed| match failed {
                Failed::Tls(why) => Failed::Tls(format!("{ours:?} with {theirs:?}: {why}")),
                other => other,
            });
        }
        (None, _) if is_wanted => {
            let why =
                format!("gateway {cluster:?} has a tls block: the gateway block needs one too");
            return Err(Failed::Tls(why));
        }
        (None, false) => return Ok(()),
        (Some(_), false) => (ours, theirs),
        (None, true) => (theirs, ours),
    };
    Err(Failed::Lost(format!(
        "{with:?} has a tls block in its {block} and {without:?} has none: give it to both"
    )))
}

/// What the certificate of a server has to name. Learned servers are known by address;
/// their certificates name what those of the configured ones do.
fn tls_name(configured: &[Url], dial: &Dial) -> String {
    let host = dial.address.rsplit_once(':').map_or("", |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let is_name = |host: &str| host.parse::<IpAddr>().is_err();
    let mut configured = configured.iter().map(|url| url.host.as_str());
    let name = match &dial.goal {
        Goal::Server(_) if !is_name(host) => configured.find(|host| is_name(host)).unwrap_or(host),
        _ => host,
    };
    name.to_owned()
}

/// Says who this is and what the connection is for.
async fn log_in(
    opening: &mut Opening,
    dial: &Dial,
    info: &Info,
    channel: Channel,
    session: u64,
) -> Result<Info, Failed> {
    let server = opening.shard.server.clone();
    let about = news::about(&server, &opening.routes);
    let (user, pass) = credentials(opening, info, &dial.goal);
    let connect = Connect { about, user, pass, channel, session, ..Connect::default() };
    let addr = opening.addr;
    let answer = async {
        opening.say(&connect.line()).await?;
        opening.line().await
    };
    let line = timeout(SHAKE, answer).await.map_err(|_| too_late(addr))?;
    let line = line.map_err(|failed| match failed {
        // Whoever is connected to looks at certificates last, and says nothing.
        Failed::Gone(why) if server.tls.routes(opening.routes.is_gateway).is_some() => {
            Failed::Lost(format!(
                "{why}; if {addr} refuses the certificate of this server its log says why"
            ))
        }
        other => other,
    })?;
    Ok(Info::read(&line, &connect.about)?)
}

fn too_late(addr: SocketAddr) -> Failed {
    Failed::Lost(format!("{addr} takes too long to answer"))
}

/// Those of the URL, else those this server asks others for.
fn credentials(opening: &Opening, info: &Info, goal: &Goal) -> (String, String) {
    let (cluster, urls) = (opening.routes.options.load(), configured(opening, info));
    let url = match goal {
        Goal::Route(text) => urls.iter().find(|url| url.raw == *text),
        // Each cluster may have a login of its own.
        Goal::Server(_) if opening.routes.is_gateway => urls.first(),
        Goal::Server(_) => None,
    };
    match url.and_then(|url| url.user.clone().map(|user| (user, url.password.clone()))) {
        Some((user, pass)) => (user, pass.unwrap_or_default()),
        None => (cluster.authorization.user.clone(), cluster.authorization.pass.clone()),
    }
}
