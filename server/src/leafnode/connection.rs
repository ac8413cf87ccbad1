//! The protocol of a leafnode connection, from the login to its end.

use super::framing::Compression;
use super::link::Link;
use super::message::Incoming;
use super::opening::Failed;
use super::remote::Settings;
use super::{greeting, interest};
use crate::account::AccountState;
use crate::client::protocol::Protocol;
use crate::client::session::{Session, Stop};
use crate::client::signal;
use crate::shard::room;
use crate::{clock, protocol_log};
use bytes::Bytes;
use gust_account::{Identity, Permissions};
use gust_config::Options;
use gust_edge::reason::CloseReason;
use gust_leafnode::Role;
use gust_leafnode::border::Border;
use gust_leafnode::compression::Mode;
use gust_leafnode::hello::{Connect, Info, Refusal};
use gust_leafnode::hubs::{Hub, Hubs};
use gust_leafnode::op::{self, Limits, Op, ParseError, Parsed};
use gust_leafnode::told::{Place, View};
use gust_wire::client::ErrText;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::oneshot;

/// Most bytes of a line of who was dialed: INFO lists permissions and servers.
pub const HUBS_LINE: usize = 1 << 20;
/// Messages of who was dialed are taken up to this size, whatever clients may publish here.
const HUBS_PAYLOAD: usize = 64 << 20;

/// Most bytes of a line of who was accepted. It names queue groups too, which no client's does.
pub fn line_limit(options: &Options) -> usize {
    (options.limits.max_control_line as usize).saturating_mul(16)
}

/// How a connection came about, and what the other side said.
pub enum Side {
    /// It still has to log in.
    Accepted(Box<Connect>),
    /// This side has logged in there.
    Dialed(Box<Info>, Box<Dialed>),
}

/// The remote that a connection was made for.
pub struct Dialed {
    /// Its settings then.
    pub settings: Arc<Settings>,
    /// Where it may connect to,
    pub hubs: Rc<RefCell<Hubs>>,
    /// and has.
    pub hub: Hub,
    /// Is told why the connection ended.
    pub ended: oneshot::Sender<Failed>,
}

/// See the module documentation.
pub struct Connection {
    /// Until it has joined its account.
    hello: Option<(Side, Compression)>,
    /// From then on.
    joined: Option<Incoming>,
    dialed: Option<Box<Dialed>>,
    /// How far the other side was told of the interest that was there before it.
    untold: Option<Place>,
    /// It comes from [`Stop::Crowded`].
    has_waited: bool,
    /// PINGs that were sent before it joined.
    early_pings: usize,
    /// The last that either side gave.
    refusal: Option<Refusal>,
}

impl Protocol for Connection {
    fn process(&mut self, session: &mut Session, chunk: &Bytes) -> (usize, Option<Stop>) {
        let result = match self.hello.is_some().then(|| self.log_in(session)).flatten() {
            Some(stop) => Ok((0, Some(stop))),
            None => self.join(session).and_then(|()| self.operations(session, chunk)),
        };
        result.unwrap_or_else(|refusal| (0, Some(Stop::Close(self.refuse(session, refusal)))))
    }

    fn signalled(&mut self, session: &mut Session, bits: u8) -> Result<(), CloseReason> {
        let Some(Incoming { link, account, .. }) = &self.joined else { return Ok(()) };
        let (server, client) = (&session.shard.server, &session.client);
        if bits & signal::PROTOCOL != 0 {
            session.shard.touch(client.clone());
        }
        if bits & signal::CLUSTER != 0 && !link.border.dialed {
            session.send(|out| out.extend(greeting::info(server, client.cid).line()));
        }
        if bits & signal::RULES == 0 {
            return Ok(());
        }
        interest::refresh(server, account);
        let wish = Mode::read(&server.options.load().leafnodes.compression.mode);
        let mode = link.compression.mode;
        let same = written(&session.rights.permissions) == written(&link.border.permissions);
        if link.border.dialed || (same && (!link.compression.is_on() || wish.with(mode) == mode)) {
            return Ok(());
        }
        // The protocol has no way to change them, and the leaf comes again.
        tracing::info!("{} - its permissions or the compression were changed", client.label());
        Err(CloseReason::ClientClosed)
    }

    fn pinging(&mut self) {
        match &self.joined {
            Some(joined) => joined.link.pinged.lock().push_back(None),
            None => self.early_pings += 1,
        }
    }

    fn ended(&mut self, session: &Session, reason: CloseReason) {
        if let Some(joined) = self.joined.take() {
            interest::leave(&joined.account, &joined.link);
            joined.link.pinged.lock().clear();
            tracing::info!("{} - Leafnode connection closed: {reason}", session.client.label());
        }
        if let Some(dialed) = self.dialed.take() {
            let closed = Failed::Lost(format!("the connection ended ({reason})"));
            let _ = dialed.ended.send(self.refusal.take().map_or(closed, Failed::Refused));
        }
    }
}

impl Connection {
    /// Behind the handshake.
    pub fn new(side: Side, compression: Compression) -> Self {
        let (hello, untold) = (Some((side, compression)), Some(Place::default()));
        Self {
            hello,
            joined: None,
            dialed: None,
            untold,
            has_waited: false,
            early_pings: 0,
            refusal: None,
        }
    }

    /// Binds the session to its account, unless that was done.
    fn log_in(&mut self, session: &mut Session) -> Option<Stop> {
        let (side, _) = self.hello.as_mut().filter(|_| session.account.is_none())?;
        let client = session.client.clone();
        // `info_sent` lets monitoring measure the round trip.
        (session.verbose, session.info_sent) = (false, true);
        let ours = session.shard.server.info.headers;
        match side {
            Side::Accepted(connect) => {
                let login = connect.take_login();
                client.headers.store(ours && connect.headers, Relaxed);
                client.facts.lock().introduce(&login, clock::now() - client.start);
                client.facts.lock().present(&login);
                session.presented = Some(Box::new(login));
                session.decide()
            }
            Side::Dialed(info, dialed) => {
                client.headers.store(ours && info.headers, Relaxed);
                client.facts.lock().name.clone_from(&info.server_name);
                client.facts.lock().version.clone_from(&info.version);
                let rules = session.shard.server.rules.load_full();
                match rules.account(dialed.settings.account()) {
                    Some(account) => session.accepted(Identity::new(account.clone(), "".into())),
                    None => Some(Stop::Close(CloseReason::MissingAccount)),
                }
            }
        }
    }

    /// Makes the link and joins the account with it, unless that was done.
    fn join(&mut self, session: &mut Session) -> Result<(), Refusal> {
        let Some((side, compression)) = self.hello.take() else { return Ok(()) };
        let Some(account) = session.account.clone() else { return Ok(()) };
        let server = session.shard.server.clone();
        let options = server.options.load();
        let mut link = match side {
            Side::Accepted(connect) => accepted(session, &account, *connect, compression)?,
            Side::Dialed(info, dialed) => {
                let dialed = self.dialed.insert(dialed);
                dialed.hubs.borrow_mut().learn(&dialed.hub, &info, || session.shard.rng.next());
                self::dialed(session, &dialed.settings, *info, compression)?
            }
        };
        let default_domain = options.default_js_domain.get(&account.name);
        link.view.isolated |= options.leafnodes.isolate_leafnode_interest;
        link.border.shares_jetstream = default_domain.is_some_and(String::is_empty);
        link.border.separate(&options.jetstream.domain, &link.domain, server.is_system(&account));
        link.border.own_probes = interest::own_probes(&server);
        // With the one below, of which the session cannot tell while it is in here.
        link.pinged.get_mut().resize_with(self.early_pings + 1, || None);
        let link = Arc::new(link);
        interest::join(&server, &account, &link)?;
        let (label, name) = (session.client.label(), &account.name);
        tracing::info!("{label} - Leafnode connection created for account: {name}");
        if options.jetstream.enabled
            && server.is_system(&account)
            && link.domain == options.jetstream.domain
        {
            tracing::warn!(
                "{label} - JetStream is not extended over leafnodes: each side keeps its own \
                 streams. Give them different domains to reach those of the other"
            );
        }
        self.joined = Some(Incoming::new(&server, account, link));
        session.ping(clock::now());
        Ok(())
    }

    fn operations(
        &mut self,
        session: &mut Session,
        chunk: &Bytes,
    ) -> Result<(usize, Option<Stop>), Refusal> {
        let Some(joined) = &self.joined else { return Ok((chunk.len(), None)) };
        let Incoming { link, account, .. } = joined;
        let must_wait = !std::mem::take(&mut self.has_waited) && session.is_in_crowd();
        if must_wait && self.untold.is_some() {
            self.has_waited = true;
            return Ok((0, Some(Stop::Crowded)));
        }
        // Nothing goes there before its interest is read, so answers will find their way back.
        self.untold = self.untold.take().and_then(|after| interest::tell(account, link, after));
        if self.untold.is_some() {
            return Ok((0, Some(Stop::Enough)));
        }
        let limits = match link.border.dialed {
            true => Limits { line: HUBS_LINE, payload: session.max_payload.max(HUBS_PAYLOAD) },
            false => Limits {
                line: line_limit(&session.shard.server.options.load()),
                payload: session.max_payload,
            },
        };
        let (mut used, enough) =
            (0, room::work(&session.shard.stats) + session.shard.pace.enough());
        while let Some(rest @ [_, ..]) = chunk.get(used..) {
            if room::work(&session.shard.stats) >= enough {
                return Ok((used, Some(Stop::Enough)));
            }
            let (op, len) = match op::parse(rest, &limits) {
                Ok(Parsed::Op(Op::Interest(_), _)) if must_wait => {
                    self.has_waited = true;
                    return Ok((used, Some(Stop::Crowded)));
                }
                Ok(Parsed::Op(op, len)) => (op, len),
                Ok(Parsed::Incomplete(need)) => return Ok((used, Some(Stop::Incomplete(need)))),
                Err(e) => return Ok((used, Some(Stop::Close(unreadable(session, e))))),
            };
            used += len;
            if protocol_log::is_on() && !matches!(op, Op::Connect(_)) {
                protocol_log::received_line(&session.shard.server, &session.client, rest);
            }
            match op {
                Op::Msg(msg, queues) => joined.message(session, &msg, queues, chunk)?,
                Op::Interest(one) => interest::heard(session, account, link, &one)?,
                Op::Ping => session.send(|out| out.extend_from_slice(b"PONG\r\n")),
                Op::Pong => {
                    session.ponged();
                    drop(link.pinged.lock().pop_front());
                    link.compression.tune(session.client.rtt.load(Relaxed));
                }
                Op::Info(json) => {
                    if let Some(Dialed { hubs, hub, .. }) = self.dialed.as_deref() {
                        hubs.borrow_mut()
                            .learn(hub, &Info::read(json)?, || session.shard.rng.next());
                    }
                }
                // Whether the connection ends is up to who complains.
                Op::Err(text) => {
                    let refusal = Refusal::heard(text);
                    if self.refusal.is_none() {
                        tracing::error!("{} - {refusal}", session.client.label());
                    }
                    self.refusal = Some(refusal);
                }
                Op::Connect(_) => return Err(Refusal::Protocol("it sent CONNECT again".into())),
                Op::Ok => {}
            }
        }
        Ok((used, None))
    }

    fn refuse(&mut self, session: &Session, refusal: Refusal) -> CloseReason {
        tracing::error!("{} - Leafnode connection refused: {refusal}", session.client.label());
        session.send(|out| out.extend_from_slice(refusal.line().as_bytes()));
        match self.refusal.insert(refusal) {
            Refusal::SameCluster(_) => CloseReason::ClusterNamesIdentical,
            Refusal::TooOld(..) => CloseReason::MinimumVersionRequired,
            Refusal::SplitHub(_) => CloseReason::DuplicateLeafnode,
            _ => CloseReason::ProtocolViolation,
        }
    }
}

fn unreadable(session: &Session, e: ParseError) -> CloseReason {
    tracing::error!("{} - {e}", session.client.label());
    let (text, reason) = match e {
        ParseError::Payload(..) => (ErrText::MaximumPayload, CloseReason::MaxPayloadExceeded),
        ParseError::Line(_) => (ErrText::MaximumControlLine, CloseReason::MaxControlLineExceeded),
        _ => (ErrText::UnknownProtocolOperation, CloseReason::ProtocolViolation),
    };
    session.send(|out| text.put_line(out));
    reason
}

/// The link to who has logged in here, who is told what it may do.
fn accepted(
    session: &Session,
    account: &AccountState,
    connect: Connect,
    compression: Compression,
) -> Result<Link, Refusal> {
    let (server, client) = (&session.shard.server, &session.client);
    connect.check(&server.cluster_name(), &server.options.load().leafnodes.min_version)?;
    let permissions = session.rights.permissions.clone();
    let mut info = Info {
        connect_info: true,
        remote_account: account.name.clone(),
        acc_is_sys: server.is_system(account),
        max_payload: session.max_payload as i64,
        ..greeting::info(server, client.cid)
    };
    permissions.iter().for_each(|permissions| info.grant(permissions));
    session.send(|out| out.extend(info.line()));
    let role = if connect.is_hub { Role::Spoke } else { Role::Hub };
    Ok(Link {
        client: client.clone(),
        view: View { role, origin: origin(session, connect.origin()), isolated: connect.isolate },
        border: Border { permissions, deny_out: connect.deny_pub, ..Border::default() },
        name: connect.name,
        remote_account: connect.remote_account,
        domain: connect.domain,
        compression,
        max_payload: usize::MAX,
        told_too_large: false.into(),
        pinged: Default::default(),
    })
}

/// The link to who has let this server in.
fn dialed(
    session: &Session,
    settings: &Settings,
    info: Info,
    compression: Compression,
) -> Result<Link, Refusal> {
    let remote = &settings.options;
    let role = if remote.hub { Role::Hub } else { Role::Spoke };
    let isolated = remote.isolate_leafnode_interest;
    Ok(Link {
        client: session.client.clone(),
        view: View { role, origin: origin(session, info.origin()), isolated },
        border: Border {
            dialed: true,
            permissions: info.granted()?.map(Arc::new),
            deny_out: remote.deny_exports.clone(),
            deny_in: remote.deny_imports.clone(),
            ..Border::default()
        },
        name: info.server_name,
        remote_account: info.remote_account,
        domain: info.domain,
        compression,
        max_payload: usize::try_from(info.max_payload)
            .ok()
            .filter(|n| *n > 0)
            .unwrap_or(usize::MAX),
        told_too_large: false.into(),
        pinged: Default::default(),
    })
}

/// Who has no name at all is a cluster by itself.
fn origin(session: &Session, said: &str) -> Arc<str> {
    if said.is_empty() { session.shard.server.nuid().into() } else { said.into() }
}

fn written(permissions: &Option<Arc<Permissions>>) -> Option<&impl PartialEq> {
    permissions.as_deref().map(Permissions::source)
}
