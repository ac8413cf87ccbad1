//! Taking connections of leafs, on their own port or through the WebSocket listener.
//!
//! Limits before CONNECT: `authorization.timeout`, a line of [`line_limit`] bytes, and as many such
//! connections as `max_connections` allows clients.

use super::connection::{Connection, Side, line_limit};
use super::framing::Compression;
use super::greeting;
use super::opening::{Failed, Hello, Opening, duration, out_of_turn};
use crate::client::Client;
use crate::revocation::check_revocation;
use crate::server::Server;
use crate::shard::Shard;
use crate::tls::ListenerTls;
use crate::{clock, handles};
use gust_admin::seldom::{Seldom, times};
use gust_config::Options;
use gust_edge::inbound::Inbound;
use gust_edge::opening::Unopened;
use gust_edge::reason::CloseReason;
use gust_edge::tls::TlsFacts;
use gust_edge::tls::handshake::HandshakeError;
use gust_edge::tls::rate::Rate;
use gust_leafnode::compression::Mode;
use gust_leafnode::hello::Info;
use gust_wire::client::ErrText;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// Connections that have not said CONNECT.
#[derive(Default)]
struct Strangers {
    waiting: AtomicI64,
    /// Anybody can be refused at any rate: the log is told seldom.
    refused: parking_lot::Mutex<Seldom>,
}

/// Listens for leafs, if the configuration says where.
pub fn bind(options: &Options) -> Result<Vec<std::net::TcpListener>, String> {
    let listen = &options.leafnodes.listen;
    if !listen.is_set() {
        return Ok(Vec::new());
    }
    let (host, port) = (&listen.host, listen.port);
    let listeners = gust_edge::listener::bind(host, port)
        .map_err(|e| format!("Can't listen to the leafnode port {host}:{port}: {e}"))?;
    if let Some(addr) = gust_edge::listener::shown(&listeners) {
        tracing::info!("Listening for leafnode connections on {addr}");
    }
    Ok(listeners)
}

/// Accepts until the server stops or enters lame duck mode.
pub async fn accept(server: Arc<Server>, listener: std::net::TcpListener) {
    let listener = match TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(e) => return tracing::error!("leafnode listener: {e}"),
    };
    let mut refused = Seldom::default();
    for shard in (0..server.shard_count()).cycle() {
        let accepted = listener.accept().await;
        match accepted.and_then(|(socket, addr)| Ok((handles::spare(socket)?.into_std()?, addr))) {
            Ok((socket, addr)) => server.shard(shard).call_first(Box::new(move |shard| {
                if let (Some(shard), Ok(socket)) = (shard.this(), TcpStream::from_std(socket)) {
                    tokio::task::spawn_local(open(Opening::new(&shard, socket, addr)));
                }
            })),
            Err(e) => {
                // Out of file handles, most likely: wait, do not spin.
                if let Some(n) = refused.happened() {
                    tracing::error!("accepting a leafnode connection: {e}{}", times(n));
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

/// Takes over a WebSocket whose path asks for it; `deflates`: that compresses.
pub fn upgraded(
    shard: &Rc<Shard>,
    client: Client,
    inbound: Inbound,
    tls: Option<Arc<TlsFacts>>,
    deflates: bool,
) {
    tokio::task::spawn_local(open(Opening {
        tls,
        deflates,
        ..Opening::of(shard, client, inbound)
    }));
}

async fn open(mut opening: Opening) {
    let server = opening.shard.server.clone();
    let strangers = &server.extensions.get::<Strangers>().waiting;
    let has_room = strangers.fetch_add(1, Relaxed) < server.options.load().limits.max_connections;
    if has_room {
        opening.shard.stand_in_line().await;
    }
    let nonce = data_encoding::BASE64URL_NOPAD.encode(&clock::secret::<11>());
    let time = duration(server.auth_timeout(opening.client.kind()));
    let result = match has_room {
        true => timeout(time, shake(&mut opening, &nonce)).await,
        false => Ok(Err(Failed::Lost("as many as max_connections wait to log in".to_owned()))),
    };
    match result.unwrap_or(Err(Failed::Late("CONNECT", "the timeout of authorization"))) {
        Ok(connection) => drop(opening.begin(Some(nonce), connection)),
        Err(failed) => refuse(opening, &failed).await,
    }
    strangers.fetch_sub(1, Relaxed);
}

async fn refuse(opening: Opening, failed: &Failed) {
    let (label, out) = (opening.client.label(), &opening.client.out);
    if matches!(failed, Failed::Gone | Failed::Tls(HandshakeError::Closed)) {
        // Port scans and load balancers do that.
        return tracing::debug!("{label} - Leafnode connection closed before CONNECT");
    }
    let told = opening.shard.server.extensions.get::<Strangers>().refused.lock().happened();
    match told {
        Some(n) => tracing::error!("{label} - Leafnode connection refused: {failed}{}", times(n)),
        None => tracing::debug!("{label} - Leafnode connection refused: {failed}"),
    }
    let _ = out.push(|out| match failed {
        Failed::Refused(refusal) => out.extend_from_slice(refusal.line().as_bytes()),
        Failed::Late(..) => ErrText::AuthenticationTimeout.put_line(out),
        _ => {}
    });
    out.close();
    out.drain(opening.inbound.socket(), CloseReason::ProtocolViolation).await;
    Unopened::new(opening.inbound.socket().clone()).linger().await;
}

async fn shake(opening: &mut Opening, nonce: &str) -> Result<Connection, Failed> {
    let server = opening.shard.server.clone();
    let options = server.options.load_full();
    let mut info = Info { nonce: nonce.to_owned(), ..greeting::info(&server, opening.client.cid) };
    if opening.deflates {
        Mode::Off.name().clone_into(&mut info.compression);
    }
    match server.tls.leafnodes().filter(|_| opening.client.websocket.is_none()) {
        Some(tls) => encrypt(opening, &tls, &info).await?,
        None => {
            (info.tls_required, info.tls_verify) = (false, false);
            opening.say(&info.line()).await?;
        }
    }
    let mut hello = opening.hello(line_limit(&options)).await?;
    let mut compression = Compression::new(Mode::Off, &[]);
    if let Hello::Info(theirs) = &hello {
        let mode = Mode::read(&info.compression).with(Mode::read(&theirs.compression));
        compression = Compression::new(mode, &options.leafnodes.compression.rtt_thresholds_ns);
        if compression.is_on() {
            opening.compress(&compression)?;
            mode.name().clone_into(&mut info.compression);
            opening.say(&info.line()).await?;
        }
        hello = opening.hello(line_limit(&options)).await?;
    }
    let Hello::Connect(connect) = hello else { return Err(out_of_turn()) };
    Ok(Connection::new(Side::Accepted(connect), compression))
}

/// TLS and INFO, in the order of the settings.
async fn encrypt(opening: &mut Opening, tls: &ListenerTls, info: &Info) -> Result<(), Failed> {
    let (settings, mut peer) = (&tls.settings, Unopened::new(opening.inbound.socket().clone()));
    if let Rate::Refuse { first } = settings.rate.take(Instant::now()) {
        let why = "connection_rate_limit is reached".to_owned();
        return Err(if first { Failed::Lost(why) } else { Failed::Gone });
    }
    let first = match settings.fallback {
        Some(wait) if settings.first => peer.wait_for(1, wait).await,
        _ => settings.first,
    };
    if !first {
        opening.say(&info.line()).await?;
    }
    let encrypted = peer.encrypt(settings, &opening.shard.handshakes, first).await?;
    check_revocation(&opening.shard, encrypted.tls(), tls).await?;
    let (inbound, codec, facts) = encrypted.open(&peer.socket);
    (opening.inbound, opening.tls) = (inbound, Some(Arc::new(facts)));
    opening.set_codec(codec);
    if first { opening.say(&info.line()).await } else { Ok(()) }
}
