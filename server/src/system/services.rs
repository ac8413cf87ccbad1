//! Requests the server answers by itself: `$SYS.REQ.…` in the system account and
//! the few that every account has (contract/monitoring.md §2).

use super::reply::{self, Answer};
use super::request::{self, selects, text};
use super::{account_services, claims, documents, one_client, options, process};
use super::{statsz, subscribers, user_info};
use crate::account::AccountState;
use crate::client::Client;
use crate::deliver::{Delivered, Message, Origin, OwnedMessage, Receiver, is_request};
use crate::exchange::crossing;
use crate::monitor::{
    accountz, connz, gatewayz, healthz, jsz, leafz, raftz, subsz, topology, varz,
};
use crate::server::Server;
use crate::shard::Shard;
use crate::subscription::{Subscription, Target};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// What every server answers, asked by its id or all at once (`PING`).
const SERVER: &[&str] = &[
    "IDZ",
    "STATSZ",
    "VARZ",
    "SUBSZ",
    "CONNZ",
    "ROUTEZ",
    "GATEWAYZ",
    "LEAFZ",
    "ACCOUNTZ",
    "JSZ",
    "HEALTHZ",
    "PROFILEZ",
    "EXPVARZ",
    "IPQUEUESZ",
    "RAFTZ",
];
/// What is asked of one server only.
const ONE_SERVER: &[&str] = &["KICK", "LDM", "RELOAD"];
/// Other subjects of the system account.
const SYSTEM: &[&str] = &[
    "$SYS.REQ.SERVER.PING",
    "$SYS.REQ.ACCOUNT.NSUBS",
    "$SYS.REQ.USER.INFO",
    "$SYS.DEBUG.SUBSCRIBERS",
];
/// Subjects every other account can ask.
const EVERYBODY: &[&str] = &[
    "$SYS.REQ.USER.INFO",
    "$SYS.REQ.SERVER.PING.CONNZ",
    "$SYS.REQ.ACCOUNT.PING.CONNZ",
    "$SYS.REQ.ACCOUNT.PING.STATZ",
];

/// Services the server answers by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// `$JS.API.>` and its domain form.
    JetStreamApi,
    /// `$SYS.REQ.>` of ordinary accounts and of the system account.
    System,
    /// Requests that read and change account tokens.
    Claims,
}

impl Receiver for Service {
    fn receive(
        &self,
        shard: &Shard,
        account: &Arc<AccountState>,
        m: &Message<'_>,
        origin: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool {
        let took = call(shard, *self, account, m, origin);
        sum.receivers += usize::from(took);
        took
    }

    fn is_service(&self) -> bool {
        true
    }

    fn is_announced(&self, sub: &Subscription) -> bool {
        // The others ask about the connection or the cluster of whoever asks.
        *self != Service::JetStreamApi && !LOCAL.contains(&&sub.subject[..])
    }
}

/// Services that only the server answers that is asked.
const LOCAL: [&[u8]; 2] = [b"$SYS.REQ.USER.INFO", b"$SYS.DEBUG.SUBSCRIBERS"];

/// Subscribes the services of all accounts.
pub fn start(server: &Arc<Server>) {
    for account in server.accounts.all() {
        open(server, &account);
    }
}

/// Services of one account that come and go while it is served.
#[derive(Debug, Default)]
struct Open(Vec<(Service, Arc<Subscription>)>);

/// Subscribes the services of one account, and drops those that a reload took
/// away. For accounts that come up while the server runs, and after each change.
pub fn open(server: &Server, account: &AccountState) {
    let mut services = account.extensions.get::<Mutex<Option<Open>>>().lock();
    if services.is_none() {
        open_lasting(server, account);
    }
    let Open(open) = services.get_or_insert_default();
    let wanted = changing(server, account);
    let is = |sub: &Subscription, subject: &str, queue: &str| {
        *sub.subject == *subject.as_bytes() && *sub.queue == *queue.as_bytes()
    };
    open.retain(|(service, sub)| {
        let stays = wanted.iter().any(|(of, s, q)| of == service && is(sub, s, q));
        if !stays {
            sub.closed.store(true, Relaxed);
            account.unlisten(sub);
            server.stats.subscriptions.fetch_sub(1, Relaxed);
        }
        stays
    });
    for (service, subject, queue) in wanted {
        if !open.iter().any(|(of, sub)| *of == service && is(sub, subject, queue)) {
            open.push((service, add(server, account, subject.to_owned(), queue, service)));
        }
    }
}

/// What depends on the kind of resolver and on whether there is JetStream.
fn changing(server: &Server, account: &AccountState) -> Vec<(Service, &'static str, &'static str)> {
    let resolver = server.resolver.get().filter(|_| server.is_system(account));
    let claims = resolver.map_or(&[][..], |r| claims::subjects(r));
    let mut all: Vec<_> = claims.iter().map(|(s, q)| (Service::Claims, *s, *q)).collect();
    if crate::jetstream::api::relay::has_api(server) {
        all.push((Service::JetStreamApi, "$JS.API.>", ""));
    }
    all
}

fn open_lasting(server: &Server, account: &AccountState) {
    let serve = |subject: String| {
        add(server, account, subject, "", Service::System);
    };
    if !server.is_system(account) {
        EVERYBODY.iter().for_each(|subject| serve((*subject).to_owned()));
        return;
    }
    let id = server.id.as_str();
    let servers = SERVER.iter().flat_map(|name| {
        [format!("$SYS.REQ.SERVER.PING.{name}"), format!("$SYS.REQ.SERVER.{id}.{name}")]
    });
    let one = ONE_SERVER.iter().map(|name| format!("$SYS.REQ.SERVER.{id}.{name}"));
    let accounts = account_services::NAMES.iter().map(|name| format!("$SYS.REQ.ACCOUNT.*.{name}"));
    let others = SYSTEM.iter().map(|subject| (*subject).to_owned());
    servers.chain(one).chain(accounts).chain(others).for_each(serve);
}

fn add(
    server: &Server,
    account: &AccountState,
    subject: String,
    queue: &'static str,
    service: Service,
) -> Arc<Subscription> {
    let sub = Arc::new(Subscription {
        queue: queue.as_bytes().into(),
        ..Subscription::new(
            subject.into_bytes(),
            server.next_sub_id(),
            Target::Receiver(Box::new(service)),
        )
    });
    account.listen(&sub);
    server.stats.subscriptions.fetch_add(1, Relaxed);
    sub
}

/// A request to one of the services. False: it counts as not delivered.
fn call(
    shard: &Shard,
    service: Service,
    account: &Arc<AccountState>,
    m: &Message<'_>,
    origin: Origin<'_>,
) -> bool {
    let imports = &crossing(account).services;
    if !is_request(m, origin) || imports.hides(m.to) {
        return false;
    }
    let client = match origin {
        Origin::Client(c) => Some(c),
        Origin::Server | Origin::Peer { .. } => None,
    };
    if matches!(service, Service::JetStreamApi) {
        // What such an account does not import has nobody who answers.
        let only_imports = imports.bring_api() && account.jetstream.limits().is_none();
        return !only_imports && crate::jetstream::api::request(shard, account, m, client);
    }
    let Some(shard) = shard.this() else { return false };
    let (account, m) = (account.clone(), m.to_owned_message());
    if matches!(service, Service::Claims) {
        claims::call(shard, account, m);
    } else {
        tokio::task::spawn_local(handle(shard, account, m, client.cloned()));
    }
    true
}

async fn handle(
    shard: Rc<Shard>,
    account: Arc<AccountState>,
    m: OwnedMessage,
    client: Option<Arc<Client>>,
) {
    let subject = String::from_utf8_lossy(&m.subject).into_owned();
    if m.reply.is_empty() {
        // Only statistics can be had without saying where to.
        if shard.server.is_system(&account) && is_statsz(&subject) {
            statsz::asked(&shard).await;
        }
        return;
    }
    if let Some(answer) = answer(&shard.server, &account, &subject, &m, client.as_deref()).await {
        reply::send(&shard, &account, &m, answer);
    }
}

fn is_statsz(subject: &str) -> bool {
    subject == "$SYS.REQ.SERVER.PING"
        || (subject.starts_with("$SYS.REQ.SERVER.") && subject.ends_with(".STATSZ"))
}

async fn answer(
    server: &Arc<Server>,
    account: &AccountState,
    subject: &str,
    m: &OwnedMessage,
    client: Option<&Client>,
) -> Option<Answer> {
    match subject {
        "$SYS.REQ.USER.INFO" => {
            return Some(Answer::Plain(user_info::user_info(server, &account.name, client)));
        }
        "$SYS.DEBUG.SUBSCRIBERS" => {
            return Some(Answer::bare(&subscribers::debug(server, account, &m.payload).await));
        }
        _ => {}
    }
    let mut tokens = subject.strip_prefix("$SYS.REQ.")?.split('.');
    let (what, about, name) = (tokens.next()?, tokens.next()?, tokens.next().unwrap_or("STATSZ"));
    let o = match options::read(name, &m.payload) {
        // Who asks for ids asks everybody, whatever else is said.
        _ if name == "IDZ" => json!({}),
        Ok(o) => o,
        // What servers ask each other is answered or not.
        Err(_) if about == "NSUBS" || name == "CONNS" => return None,
        Err(description) => return Some(Answer::Failed { code: 400, description }),
    };
    if !server.is_system(account) {
        return match selects(server, &o) {
            true => of_own_account(server, account, name, &o).await,
            false => None,
        };
    }
    match (what, about) {
        ("ACCOUNT", "NSUBS") => {
            subscribers::of_account(server, &o).map(|count| Answer::bare(&count))
        }
        _ if name != "CONNS" && !selects(server, &o) => None,
        ("ACCOUNT", "PING") if name == "STATZ" => statz(server, &o),
        ("ACCOUNT", asked) => account_services::answer(server, asked, name, &o).await,
        _ => of_server(server, name, &o).await,
    }
}

/// Ordinary accounts only ever see themselves.
async fn of_own_account(
    server: &Arc<Server>,
    account: &AccountState,
    name: &str,
    o: &Value,
) -> Option<Answer> {
    let own = &account.name;
    match name {
        "CONNZ" => {
            let o = request::connz(o, own);
            documents::make(server, move |server| connz::connz(server, &o).into()).await
        }
        "STATZ" => {
            account_services::statz(server, request::flag(o, "include_unused"), &[own.to_owned()])
        }
        _ => None,
    }
}

/// Accounts with connections here, or those named; silent if there is none.
fn statz(server: &Server, o: &Value) -> Option<Answer> {
    let names = o["accounts"].as_array().map_or(&[][..], Vec::as_slice);
    let names: Vec<String> =
        names.iter().filter_map(Value::as_str).map(ToOwned::to_owned).collect();
    account_services::statz(server, request::flag(o, "include_unused"), &names)
}

async fn of_server(server: &Arc<Server>, name: &str, o: &Value) -> Option<Answer> {
    Some(match name {
        "STATSZ" => Answer::bare(&statsz::statsz(server).await),
        "IDZ" => {
            let host = server.options.load().listen.host.clone();
            Answer::bare(&json!({ "name": server.name, "host": host, "id": server.id }))
        }
        "KICK" => one_client::kick(server, o),
        "LDM" => one_client::lame_duck(server, o),
        "RELOAD" => super::reload::answer(server, request::flag(o, "dry_run")).await,
        "VARZ" => Answer::Data(varz::varz(server).await),
        "CONNZ" => connz::connz(server, &request::connz(o, "")).into(),
        "SUBSZ" => subsz::subsz(server, &request::subsz(o)).into(),
        "ACCOUNTZ" => accountz::accountz(server, text(o, "account")).into(),
        "ROUTEZ" => Answer::Data(topology::routez(server, topology::Subs::from_json(o))),
        "GATEWAYZ" => Answer::Data(gatewayz::gatewayz(server, &gatewayz::Options::from_json(o))),
        "LEAFZ" => Answer::Data(leafz::leafz(
            server,
            text(o, "account"),
            request::flag(o, "subscriptions"),
        )),
        // Tools look for the leader of a cluster's streams by this.
        "JSZ" if request::flag(o, "leader_only") && !jsz::leads(server) => {
            return None;
        }
        "JSZ" => jsz::jsz(server, &jsz::Options::from_json(o)).await.into(),
        "HEALTHZ" => {
            let h = healthz::healthz(server, &healthz::Options::from_json(o)).await;
            let mut body = h.body;
            body["status_code"] = h.code.into();
            Answer::Data(body)
        }
        "PROFILEZ" => Answer::Data(process::profilez(text(o, "name"))),
        "EXPVARZ" => Answer::Data(process::expvarz()),
        "IPQUEUESZ" => {
            Answer::Data(process::queues(server, request::flag(o, "all"), text(o, "filter")))
        }
        "RAFTZ" => Answer::Data(raftz::raftz(server, text(o, "account"), text(o, "group")).await),
        _ => return None,
    })
}
