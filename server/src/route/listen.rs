//! Taking connections of other servers, and telling all others what port this is.

use super::opening::{Failed, Opening};
use super::peer::Peer;
use super::session;
use super::{Routes, dial, news, traffic};
use crate::server::Server;
use crate::shard::Shard;
use crate::shard::mailbox::Mail;
use crate::tls::RouteTls;
use crate::{clock, handles};
use bytes::Bytes;
use gust_account::certificate::CertificateNames;
use gust_account::decision::Secret;
use gust_account::secret::{is_bcrypt, same};
use gust_admin::seldom::{Seldom, times};
use gust_cluster::hello::{Channel, Connect, Info, Refusal};
use gust_config::url::Url;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// How long a nats-server waits for its refusal.
const PATIENCE: Duration = Duration::from_secs(1);
/// Connections of one listener that have not logged in. Further ones wait in the kernel.
const STRANGERS: usize = 256;
/// How long a refused peer may take to read why.
const LINGER: Duration = Duration::from_millis(500);

/// Listens for other servers, if the configuration says where.
pub fn bind(routes: &Routes) -> Result<Vec<std::net::TcpListener>, String> {
    let listen = &routes.options.load().listen;
    if !listen.is_set() {
        return Ok(Vec::new());
    }
    let (host, port) = (&listen.host, listen.port);
    gust_edge::listener::bind(host, port)
        .map_err(|e| format!("Can't listen to the {} port {host}:{port}: {e}", routes.words().1))
}

/// Begins to connect with other servers.
pub fn start(server: &Arc<Server>, routes: &Arc<Routes>, listeners: Vec<std::net::TcpListener>) {
    let Some(addr) = gust_edge::listener::shown(&listeners) else { return };
    if routes.is_gateway {
        tracing::info!("Gateway name is {}", routes.cluster().name);
        tracing::info!("Listening for gateways connections on {addr}");
        if let Some(js) = server.jetstream.get() {
            let domain = &js.stores.domain;
            tracing::info!(
                "Each cluster has its own streams; others reach these as domain {domain}"
            );
        }
        tokio::spawn(news::run_abroad(server.clone()));
    } else {
        tracing::info!("Cluster name is {}", server.routes.cluster().name);
        tracing::info!("Listening for route connections on {addr}");
        tokio::spawn(news::run(server.clone()));
    }
    let weak = Arc::downgrade(server);
    server.accounts.on_new(move |account| {
        let Some(server) = weak.upgrade() else { return };
        for peer in server.routes.peers().into_iter().chain(server.gateways.peers()) {
            traffic::way(&server, &peer, account);
        }
    });
    for listener in listeners {
        tokio::spawn(accept(server.clone(), routes.clone(), listener));
    }
    let routes = routes.clone();
    server.shard(0).send_one(Mail::Call(Box::new(|shard| {
        if let Some(shard) = shard.this() {
            tokio::task::spawn_local(dial::run(shard, routes));
        }
    })));
}

/// Accepts until the server stops.
async fn accept(server: Arc<Server>, routes: Arc<Routes>, listener: std::net::TcpListener) {
    let listener = match TcpListener::from_std(listener) {
        Ok(l) => l,
        Err(e) => return tracing::error!("route listener: {e}"),
    };
    let (mut next, mut refused) = (0, Seldom::default());
    let places = Arc::new(tokio::sync::Semaphore::new(STRANGERS));
    while let Ok(place) = places.clone().acquire_owned().await {
        // The streams here need their routes as much as their files, but no gateway.
        let spare = |socket| if routes.is_gateway { handles::spare(socket) } else { Ok(socket) };
        match listener.accept().await.and_then(|(socket, addr)| Ok((spare(socket)?, addr))) {
            Ok((socket, addr)) => {
                let Ok(socket) = socket.into_std() else { continue };
                let routes = routes.clone();
                let begin = move |shard: &Shard| {
                    if let (Some(shard), Ok(socket)) = (shard.this(), TcpStream::from_std(socket)) {
                        tokio::task::spawn_local(async move {
                            open(shard, routes, socket, addr).await;
                            drop(place);
                        });
                    }
                };
                server.shard(next).call_first(Box::new(begin));
                next = (next + 1) % server.shard_count();
            }
            Err(e) => {
                // Out of file descriptors, most likely: wait, do not spin.
                if let Some(n) = refused.happened() {
                    tracing::error!("accepting at the {} port: {e}{}", routes.words().1, times(n));
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

async fn open(shard: Rc<Shard>, routes: Arc<Routes>, socket: TcpStream, addr: SocketAddr) {
    let time = routes.options.load().authorization.timeout_ns;
    let mut opening = Opening::new(&shard, &routes, socket, addr);
    let asked = timeout(Duration::from_nanos(time.max(1) as u64), greet(&mut opening)).await;
    let failed = match asked {
        Ok(Ok(connect)) => match connected(opening, connect).await {
            Ok(()) => return,
            Err((back, failed)) => {
                opening = back;
                failed
            }
        },
        Ok(Err(failed)) => failed,
        Err(_) => Failed::Lost("it did not log in in time".to_owned()),
    };
    refuse(opening, &failed).await;
}

/// Says why and closes.
async fn refuse(mut opening: Opening, failed: &Failed) {
    let addr = opening.addr;
    let (kind, text) = (opening.routes.words().0, failed.text(&opening.routes));
    match failed {
        // Normal where all servers have the same list of routes, or dial at once.
        Failed::Refused(
            Refusal::Myself | Refusal::Duplicate { .. } | Refusal::NoSession { .. },
        ) => {
            tracing::debug!("{addr} - {kind} refused: {text}");
        }
        Failed::Gone(_) => tracing::debug!("{addr} - {kind} not established: {text}"),
        Failed::Refused(_) | Failed::Tls(_) | Failed::Lost(_) => {
            if let Some(n) = opening.routes.refused(&text) {
                tracing::error!("{addr} - {kind} refused: {text}{}", times(n));
            }
        }
    }
    if matches!(failed, Failed::Refused(Refusal::NatsServer { .. })) {
        // It connects again as soon as it is refused, and ever more often.
        tokio::time::sleep(PATIENCE).await;
    }
    if let Failed::Refused(refusal) = failed
        && let Some(words) = refusal.err()
    {
        let _ = timeout(LINGER, opening.say(format!("-ERR '{words}'\r\n").as_bytes())).await;
        // Closing while its bytes are unread would throw ours away.
        let _ = timeout(LINGER, async { while opening.line().await.is_ok() {} }).await;
    }
}

async fn greet(opening: &mut Opening) -> Result<Connect, Failed> {
    let server = opening.shard.server.clone();
    let routes = opening.routes.clone();
    let info = info(&server, &routes, 0);
    opening.say(&info.line()).await?;
    let mut names = None;
    if let Some(tls) = server.tls.routes(routes.is_gateway) {
        let of_peer = opening.accept_tls(&tls).await?;
        is_known(&routes, &tls, &of_peer)?;
        names = tls.listener.settings.map.then_some(of_peer);
    }
    let line = opening.line().await?;
    let connect = match Connect::read(&line, &info.about) {
        Err(refusal @ Refusal::NatsServer { .. }) => {
            // That line has only its id; its name comes with the next one.
            let line =
                timeout(LINGER, opening.line()).await.unwrap_or_else(|_| Ok(Bytes::new()))?;
            return Err(match Info::read(&line, &info.about) {
                Err(named @ Refusal::NatsServer { .. }) => named.into(),
                _ => refusal.into(),
            });
        }
        connect => connect?,
    };
    log_in(&server, &routes, &connect, &info, names.as_ref()).await?;
    Ok(connect)
}

fn info(server: &Server, routes: &Routes, session: u64) -> Info {
    let options = server.options.load();
    Info {
        about: news::about(server, routes),
        version: crate::server::COMPATIBLE.to_owned(),
        tls_required: server.tls.routes(routes.is_gateway).is_some(),
        auth_required: !routes.options.load().authorization.user.is_empty(),
        max_payload: options.limits.max_payload,
        session,
        ..Info::default()
    }
}

/// With `verify_cert_and_check_known_urls` a certificate has to name a configured route.
fn is_known(routes: &Routes, tls: &RouteTls, names: &CertificateNames) -> Result<(), Failed> {
    let named = |url: &Url| names.alternative.contains(&url.host);
    if !tls.check_known_urls || routes.options.load().routes.iter().any(named) {
        return Ok(());
    }
    let names = &names.alternative;
    Err(Failed::Lost(format!("its certificate names no configured route but {names:?}")))
}

/// Checks user and password of the peer, or that its certificate names the user.
async fn log_in(
    server: &Server,
    routes: &Routes,
    connect: &Connect,
    info: &Info,
    names: Option<&CertificateNames>,
) -> Result<(), Failed> {
    let options = routes.options.load_full();
    let wanted = &options.authorization;
    if wanted.user.is_empty() {
        return Ok(());
    }
    if let Some(names) = names
        && (names.alternative.contains(&wanted.user) || names.subject_texts.contains(&wanted.user))
    {
        return Ok(());
    }
    let right = if is_bcrypt(&wanted.pass) {
        let (hash, given) = (Secret(wanted.pass.clone()), Secret(connect.pass.clone()));
        let ticket = server.passwords.check(hash, given);
        ticket.map_err(|e| Failed::Lost(e.to_string()))?.answer.await.unwrap_or(false)
    } else {
        same(&wanted.pass, &connect.pass)
    };
    if right && same(&wanted.user, &connect.user) {
        return Ok(());
    }
    let (ours, theirs) = (info.about.name().to_owned(), connect.about.name().to_owned());
    Err(Refusal::Login { ours, theirs }.into())
}

/// Begins with the frames, or gives the connection back with the reason why not.
async fn connected(opening: Opening, connect: Connect) -> Result<(), (Opening, Failed)> {
    let shard = opening.shard.clone();
    let server = &shard.server;
    let routes = opening.routes.clone();
    let ours = news::about(server, &routes);
    let theirs = || connect.about.name().to_owned();
    if connect.channel == Channel::Control {
        if let Err(refusal) = routes.examine(&ours, &connect.about, false) {
            return Err((opening, refusal.into()));
        }
        let session = u64::from_le_bytes(clock::secret()).max(1);
        let (link, inbound, received) = opening.link(Channel::Control);
        let welcome = info(server, &routes, session).line();
        link.say(|out| out.extend_from_slice(&welcome));
        let numbers = (session, server.next_cid());
        let peer = Peer::new(connect.about, link.clone(), numbers, (false, false), &ours);
        session::start(&shard, Arc::new(peer), link, inbound, received);
        return Ok(());
    }
    let peer = routes.session(connect.session);
    let peer = peer.filter(|p| p.about().server_id == connect.about.server_id);
    let Some(peer) = peer else {
        return Err((opening, Refusal::NoSession { theirs: theirs() }.into()));
    };
    let welcome = info(server, &routes, peer.session).line();
    opening.move_to(peer.home(&connect.channel), move |opening| {
        let shard = opening.shard.clone();
        let (link, inbound, received) = opening.link(connect.channel);
        link.say(|out| out.extend_from_slice(&welcome));
        session::start(&shard, peer, link, inbound, received);
    });
    Ok(())
}
