//! The admin plane: the console's files, and the API below `/api/`.

use crate::api::{self, Call};
use crate::assets;
use crate::attempts::Attempts;
use crate::audit::Audit;
use crate::control::{Control, Sample};
use crate::history::{self, History, METRICS, short};
use crate::http::{Answer, Handler, Reply, Request, Response, header};
use crate::logs::Logs;
use crate::problem::{Kind, Problem};
use crate::query::Query;
use crate::session::{Sessions, Source, Who, secret};
use crate::store::Store;
use crate::time::{SECOND, now};
use crate::tracker::{Marks, Tracker};
use crate::users::User;
use hyper::header::{HeaderName, HeaderValue};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Semaphore;

/// What pages may do: run the console's own scripts and talk to their own server.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
                      img-src 'self' data:; font-src 'self'; connect-src 'self'; \
                      manifest-src 'self'; base-uri 'none'; form-action 'self'; \
                      frame-ancestors 'none'";

/// Where and how it is served.
#[derive(Clone, Default)]
pub struct Terms {
    /// It listens with TLS.
    pub encrypted: bool,
    /// It is open to the network without TLS.
    pub plaintext: bool,
    /// The port, which tells the cookies of several servers on one host apart.
    pub port: u16,
    /// Where history, audit and logs are kept; `None`: nowhere.
    pub directory: Option<PathBuf>,
    /// Seals passwords of credentials; `None`: they are shown once.
    pub sealing_key: Option<String>,
    /// What further nodes join with; `None`: the server runs from a configuration.
    pub join_token: Option<String>,
}

/// See the module documentation.
pub struct Plane {
    /// The server.
    pub control: Arc<dyn Control>,
    /// How it is served.
    pub terms: Terms,
    /// The server's name.
    pub name: String,
    /// What was made in the console.
    pub store: Arc<Store>,
    /// When API tokens were last used at this server, ns, by id.
    pub tokens_used: Mutex<HashMap<String, i64>>,
    /// Sessions of browsers.
    pub sessions: Sessions,
    /// Log-ins that failed.
    pub attempts: Attempts,
    /// One password is checked at a time: each takes a core for a tenth of a second.
    pub checking: Semaphore,
    /// With this the first user is made, while there is none.
    setup: String,
    /// The last lines of the log.
    pub logs: Arc<Logs>,
    /// Who changed what.
    pub audit: Audit,
    /// The server's numbers over time.
    pub history: Mutex<History>,
    /// Streams and consumers over time.
    pub tracker: Tracker,
    /// Traffic of accounts at the last look.
    pub accounts: Marks,
    /// Traffic of connections at the last look.
    pub connections: Marks,
    /// The servers at the last look at the streams.
    pub(crate) there: Mutex<Value>,
    /// See [`Plane::edit`].
    editing: [tokio::sync::Mutex<()>; 32],
    pulse: Mutex<Pulse>,
    /// When the API was last used, ns.
    used: AtomicI64,
    requests: AtomicU64,
}

/// The latest numbers, and those they are compared with.
#[derive(Default)]
struct Pulse {
    base: Sample,
    shown: Value,
}

/// Least time between two samples of the pulse, ns.
const BEAT: i64 = 3 * SECOND / 2;
/// Time after the last request for which streams are looked at often, ns.
const WATCHED: i64 = 120 * SECOND;
/// … and how much seldomer afterwards.
const SELDOM: u64 = 6;

impl Plane {
    /// The plane of a server.
    pub fn new(
        control: Arc<dyn Control>,
        store: Arc<Store>,
        terms: Terms,
        logs: Arc<Logs>,
    ) -> Arc<Self> {
        Arc::new(Self {
            name: control.system()["server_name"].as_str().unwrap_or_default().to_owned(),
            control,
            store,
            tokens_used: Mutex::default(),
            sessions: Sessions::default(),
            attempts: Attempts::default(),
            checking: Semaphore::new(1),
            setup: secret(),
            logs,
            audit: Audit::open(terms.directory.as_ref()),
            history: Mutex::new(History::open(terms.directory.as_ref())),
            tracker: Tracker::default(),
            accounts: Marks::default(),
            connections: Marks::default(),
            there: Mutex::default(),
            editing: Default::default(),
            pulse: Mutex::default(),
            used: AtomicI64::new(0),
            requests: AtomicU64::new(0),
            terms,
        })
    }

    /// Keeps history, log and sessions, and does operations, until it is dropped.
    pub async fn run(self: Arc<Self>) {
        if let Some(directory) = &self.terms.directory {
            tokio::spawn(crate::spool::begin(directory, self.logs.clone()));
        }
        if self.is_managed() {
            tokio::spawn(crate::reconcile::run(self.clone()));
        }
        let mut before = self.control.sample();
        let mut beats = tokio::time::interval(Duration::from_secs(history::STEP as u64));
        beats.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        let mut looking: Option<tokio::task::JoinHandle<()>> = None;
        for n in 0u64.. {
            beats.tick().await;
            // A look at all streams wakes their shards: often only while somebody watches.
            let at = now();
            if n.is_multiple_of(SELDOM) || at - self.used.load(Relaxed) < WATCHED {
                let plane = self.clone();
                // A server that does not answer leaves no gap in the history of this one.
                looking = looking.filter(|task| !task.is_finished()).or_else(|| {
                    Some(tokio::spawn(async move {
                        plane.look().await;
                        api::accounts::traffic(&plane).await;
                    }))
                });
            }
            let sample = self.control.sample();
            self.own_pulse();
            // Right after the start there is nothing to compare with.
            if sample.at - before.at >= SECOND {
                let row = history::row(&before, &sample, &self.tracker.last(), &self.name);
                self.history.lock().push(sample.at / SECOND, row);
                before = sample;
            }
            self.share_sessions().await;
        }
    }

    /// Has other edits of a stream and its consumers wait, from the look at an ETag to the change.
    /// They all come to the stream's leader.
    pub(crate) async fn edit(&self, stream: &str) -> tokio::sync::MutexGuard<'_, ()> {
        let sum: usize = stream.bytes().map(usize::from).sum();
        self.editing[sum % self.editing.len()].lock().await
    }

    /// Whether it was started by `gust serve`.
    pub fn is_managed(&self) -> bool {
        self.terms.join_token.is_some()
    }

    /// The cluster's numbers of the moment.
    pub(crate) async fn pulse(&self) -> Value {
        let (nodes, last) = (self.nodes().await, self.tracker.last());
        let mut shown = json!({ "t": now() / SECOND, "nodes": nodes.len() });
        for id in METRICS.iter().map(|m| m.0).chain(["max_storage"]) {
            shown[id] = short(history::of_cluster(id, nodes.iter().filter_map(|n| n[id].as_f64())));
        }
        shown["nodes_up"] = nodes.iter().filter(|n| n["state"] == "ok").count().into();
        shown["streams"] = last.streams.len().into();
        shown["consumers"] = last.streams.iter().map(|row| row.paces.len()).sum::<usize>().into();
        shown["largest_lag"] = last.streams.iter().filter_map(|row| row.lag()).max().into();
        shown["revision"] = self.store.state().revision.into();
        shown
    }

    /// Those of this server.
    pub(crate) fn own_pulse(&self) -> Value {
        let mut pulse = self.pulse.lock();
        let sample = self.control.sample();
        if !pulse.shown.is_null() && sample.at - pulse.base.at < BEAT {
            return pulse.shown.clone();
        }
        // Without an earlier sample there are no rates: a moment ago it was the same.
        let base = if pulse.shown.is_null() { sample } else { pulse.base };
        let row = history::row(&base, &sample, &self.tracker.last(), &self.name);
        if base.at != sample.at {
            self.history.lock().watch(sample.at / SECOND, row);
        }
        let mut shown = json!({ "t": sample.at / SECOND });
        for ((id, ..), value) in METRICS.iter().zip(row) {
            shown[*id] = short(f64::from(value));
        }
        shown["slow_consumers"] = sample.slow_consumers.into();
        let system = self.control.system();
        shown["max_storage"] = system["jetstream"]["max_storage"].clone();
        *pulse = Pulse { base: sample, shown: shown.clone() };
        shown
    }

    /// The token that makes the first user, while there is none.
    pub fn setup(&self) -> Option<String> {
        let has_none = self.store.state().users.is_empty() && self.control.users().is_empty();
        has_none.then(|| self.setup.clone())
    }

    /// The user of that name, wherever they come from. The configuration comes first.
    pub fn user(&self, name: &str) -> Option<Who> {
        let configured = self.control.users().into_iter().find(|u| u.name == name);
        let who = configured.map(|u| Who {
            may_read_payload: u.role >= crate::session::Role::Operator,
            name: u.name,
            role: u.role,
            source: Source::Config,
        });
        who.or_else(|| {
            let User { name, role, may_read_payload, .. } = self.made_user(name)?;
            // Who may make credentials and consumers can read messages anyway.
            let may_read_payload = may_read_payload || role >= crate::session::Role::Operator;
            Some(Who { name, role, may_read_payload, source: Source::Console })
        })
    }

    fn made_user(&self, name: &str) -> Option<User> {
        self.store.state().users.iter().find(|u| u.name == name).cloned()
    }

    /// Who has this API token.
    fn token(&self, secret: &str) -> Option<Who> {
        let digest = data_encoding::HEXLOWER.encode(&crate::session::digest(secret)?);
        let (state, now) = (self.store.state(), now());
        let token = state
            .tokens
            .iter()
            .find(|t| t.digest == digest && (t.expires == 0 || t.expires > now))?;
        let mut used = self.tokens_used.lock();
        if used.insert(token.id.clone(), now).is_none() {
            used.retain(|id, _| state.tokens.iter().any(|t| t.id == *id));
        }
        let may_read_payload = token.role >= crate::session::Role::Operator;
        Some(Who {
            name: token.name.clone(),
            role: token.role,
            may_read_payload,
            source: Source::Token,
        })
    }

    /// The hash of a user's password.
    pub fn hash_of(&self, name: &str) -> Option<String> {
        let configured = self.control.users().into_iter().find(|u| u.name == name);
        configured.map(|u| u.password).or_else(|| Some(self.made_user(name)?.password))
    }

    /// Name of the cookie with the session.
    pub fn cookie(&self) -> String {
        let prefix = if self.terms.encrypted { "__Host-" } else { "" };
        format!("{prefix}gust-{}", self.terms.port)
    }

    /// The secret of a request's session, or empty.
    pub fn session<'r>(&self, request: &'r Request) -> &'r str {
        let name = self.cookie();
        let mut cookies = request.header(&header::COOKIE).split(';');
        let own = |c: &'r str| c.trim().strip_prefix(&*name)?.strip_prefix('=');
        cookies.find_map(own).unwrap_or_default()
    }

    /// Who asks.
    pub fn who(&self, request: &Request) -> Option<Who> {
        if let Some(token) = bearer(request) {
            return self.token(token);
        }
        let (name, _) = self.sessions.find(self.session(request), |user| self.hash_of(user))?;
        self.user(&name)
    }

    async fn answer(self: Arc<Self>, request: Request) -> Response {
        if !request.path.starts_with("/api/") {
            return assets::serve(&request).into();
        }
        let number = self.requests.fetch_add(1, Relaxed) + 1;
        self.used.store(now(), Relaxed);
        let done = match self.gate(&request) {
            Ok((endpoint, params, who)) => {
                let call = Call { plane: self, params, who, request };
                // A change and its entry in the audit do not end with the connection that asked.
                let served = tokio::spawn(crate::cluster::serve(endpoint, call)).await;
                served.unwrap_or_else(|e| {
                    Err(Problem::new(
                        Kind::Internal,
                        format!("A fault of Gust, please report it: {e}"),
                    ))
                })
            }
            Err(problem) => Err(problem),
        };
        done.unwrap_or_else(|problem| problem.reply(number).into())
    }

    /// Finds out what is asked for, who asks, and whether they may.
    fn gate(
        &self,
        request: &Request,
    ) -> Result<(&'static api::Endpoint, api::Params, Option<Who>), Problem> {
        let (endpoint, params) = api::find(&request.method, &request.path)?;
        if request.method != "GET" && bearer(request).is_none() && !is_same_site(request) {
            let detail = "Changes are only taken from the console's own pages";
            return Err(Problem::new(Kind::CrossSite, detail));
        }
        match Query::parse(&request.query).get("dry_run") {
            "" => {}
            _ if !endpoint.rehearses => {
                return Err(Problem::invalid("This has no dry_run: it would be done"));
            }
            "true" | "1" | "false" | "0" => {}
            _ => return Err(Problem::invalid("dry_run is true or false")),
        }
        let who = self.who(request);
        // It would never hear that somebody was locked out, and can still reach the others.
        let is_replicated = who.as_ref().is_some_and(|who| who.source != Source::Config);
        if is_replicated && self.store.is_frozen() && self.control.nodes().len() > 1 {
            let detail = "JetStream is off on this node, so it hears of no changes: use the \
                          console of another one";
            return Err(Problem::new(Kind::Prerequisite, detail));
        }
        let Some(role) = endpoint.role else { return Ok((endpoint, params, who)) };
        match &who {
            None => Err(Problem::new(
                Kind::Unauthenticated,
                "Log in, or send an API token as Authorization: Bearer gust_…",
            )),
            Some(who) if who.role < role => Err(Problem::new(
                Kind::Forbidden,
                format!("{} is {} here; this needs {}", who.name, who.role.name(), role.name()),
            )),
            Some(_) => self.may_change(endpoint).map(|()| (endpoint, params, who)),
        }
    }

    /// Whether the lifecycle allows it.
    fn may_change(&self, endpoint: &api::Endpoint) -> Result<(), Problem> {
        if endpoint.method == "GET" || endpoint.path.ends_with("/reveal") {
            return Ok(());
        }
        let runtime = &self.store.state().runtime;
        if let Some((by, _)) =
            runtime.archived.as_ref().filter(|_| !endpoint.path.ends_with("/unarchive"))
        {
            return Err(Problem::new(
                Kind::Archived,
                format!("{by} archived this cluster: restore it in Settings to change something"),
            ));
        }
        if self.is_managed() && !runtime.is_serving() && endpoint.path.starts_with("/accounts/") {
            return Err(Problem::new(
                Kind::Prerequisite,
                "Messaging is not ready: enable it in Settings, and wait until that is done",
            ));
        }
        Ok(())
    }
}

/// The API token of a request.
fn bearer(request: &Request) -> Option<&str> {
    request.header(&header::AUTHORIZATION).strip_prefix("Bearer ")?.trim().strip_prefix("gust_")
}

/// Whether a page of this server sent the request, or no page at all: browsers say where
/// one comes from.
fn is_same_site(request: &Request) -> bool {
    match request.header(&HeaderName::from_static("sec-fetch-site")) {
        "same-origin" | "none" => true,
        "" => match request.header(&header::ORIGIN) {
            "" => true,
            origin => origin
                .split_once("://")
                .is_some_and(|(_, host)| !host.is_empty() && host == request.header(&header::HOST)),
        },
        _ => false,
    }
}

impl Handler for Plane {
    fn admit(&self, head: &Request) -> Result<usize, Reply> {
        if matches!(head.method.as_str(), "GET" | "HEAD") || !head.path.starts_with("/api/") {
            return Ok(0);
        }
        match self.gate(head) {
            Ok((endpoint, ..)) => Ok(endpoint.body_limit()),
            // Refused again, with a number, without reading on.
            Err(_) => Ok(0),
        }
    }

    fn handle(self: Arc<Self>, request: Request) -> Answer {
        Box::pin(async move {
            let mut response = self.answer(request).await;
            let headers = &mut response.reply.headers;
            for (name, value) in [
                (header::CONTENT_SECURITY_POLICY, POLICY),
                (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
                (header::X_FRAME_OPTIONS, "DENY"),
                (header::REFERRER_POLICY, "no-referrer"),
                (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
                (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
            ] {
                headers.push((name, HeaderValue::from_static(value)));
            }
            if !headers.iter().any(|(name, _)| *name == header::CACHE_CONTROL) {
                headers.push((header::CACHE_CONTROL, HeaderValue::from_static("no-store")));
            }
            response
        })
    }
}
