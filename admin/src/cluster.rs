//! The admin planes of a cluster ask each other, so that any of them answers for all.
//!
//! Questions go over the routes, outside every account: no client hears or asks them. Who does
//! not answer in time is named as `partial` and holds nobody up for longer.

use crate::api::{self, Call, Endpoint, Outcome};
use crate::control::StreamFacts;
use crate::http::{Reply, Request, header};
use crate::plane::Plane;
use crate::problem::{Kind, Problem};
use crate::reset;
use crate::session::{Session, Who};
use crate::state::State;
use crate::time::now;
use crate::tracker::Snapshot;
use bytes::Bytes;
use hyper::header::HeaderValue;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long all servers are waited for, and one that serves a request in place of this one.
const GATHER: Duration = Duration::from_secs(3);
const FORWARD: Duration = Duration::from_secs(30);
/// Pause before audit entries are offered again to a server that did not take them.
const SHARE_AGAIN: Duration = Duration::from_secs(10);

/// What a server is asked about itself.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    /// Its row of `GET /nodes`.
    Node,
    /// Its rows of `GET /leafnodes`.
    Leafnodes,
    /// The streams it leads or cannot serve.
    Streams,
    /// Connections, subscriptions and messages in and out, by account.
    Traffic,
    /// Its health signals.
    Health,
    /// When passwords were last used, and by whom.
    Logins,
    /// Its connections, for this query string.
    Connections(String),
    /// Lines of its log, for this query string.
    Logs(String),
    /// These metrics of the last so many seconds.
    History(i64, Vec<String>),
    /// Its audit entries.
    Audit,
    /// Its copies of the audit entries of others.
    AuditCopies,
    /// Keeps copies of these audit entries.
    KeepAudit(Vec<Value>),
    /// Lines for this query string and audit entries, behind what was seen of each server.
    News(String, api::events::Seen),
    /// Takes these sessions in, and tells its own.
    Sessions(Vec<Session>),
    /// Puts this revision of the state in force, and says whether it is.
    Apply(u64),
    /// Whether this is the digest of its set-up token.
    Setup([u8; 32]),
    /// Whether it has the token of `gust admin reset-password` with this digest; `spend` uses it up.
    Reset { digest: [u8; 32], spend: bool },
    /// Serves a request that was admitted where it arrived.
    Request(Box<Forwarded>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Forwarded {
    who: Option<Who>,
    peer: std::net::SocketAddr,
    /// Method, path, query, `If-Match`, `If-None-Match`, body.
    parts: [String; 6],
}

/// What the servers said, by name, and who did not answer.
pub(crate) type Answers<T> = (Vec<(String, T)>, Vec<String>);

fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).unwrap_or_default().into()
}

impl Plane {
    /// Answers another server. What is not understood gets an empty answer.
    pub async fn answer_peer(self: Arc<Self>, question: Bytes) -> Bytes {
        match serde_json::from_slice(&question) {
            Ok(Question::Request(request)) => {
                let reply = match self.serve_forwarded(*request).await {
                    Ok(response) => response.reply,
                    Err(problem) => problem.reply(0),
                };
                encode(&(reply.status, String::from_utf8_lossy(&reply.body)))
            }
            Ok(question) => self.tell(&question).await,
            Err(_) => Bytes::new(),
        }
    }

    async fn tell(&self, question: &Question) -> Bytes {
        match question {
            Question::Node => {
                let mut row = self.own_pulse();
                api::extend(&mut row, self.control.nodes().into_iter().next().unwrap_or_default());
                encode(&row)
            }
            Question::Leafnodes => encode(&self.control.leafnodes()),
            Question::Streams => encode(&self.control.streams().await),
            Question::Traffic => {
                let all = self.control.accounts(None).into_iter();
                let all =
                    all.map(|a| (a.name, [a.connections, a.subscriptions, a.in_msgs, a.out_msgs]));
                encode(&all.collect::<Vec<_>>())
            }
            Question::Health => encode(&self.control.health().await),
            Question::Logins => encode(&self.control.logins()),
            Question::Connections(query) => encode(&api::connections::own(self, query).ok()),
            Question::Logs(query) => encode(&api::metrics::own_logs(self, query).ok()),
            Question::History(seconds, ids) => encode(&self.history.lock().points(*seconds, ids)),
            Question::Audit => encode(&self.audit.since(0)),
            Question::AuditCopies => encode(&self.audit.copies()),
            Question::KeepAudit(theirs) => {
                self.audit.keep(theirs);
                encode(&true)
            }
            Question::News(query, seen) => encode(&api::events::news(self, query, seen)),
            Question::Sessions(theirs) => encode(&self.sessions.merge(theirs)),
            Question::Apply(revision) => {
                let begun = Instant::now();
                let follows = self.control.system()["jetstream"]["enabled"] == true;
                while follows && self.store.state().revision < *revision && begun.elapsed() < GATHER
                {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                self.control.apply().await;
                let own = self.control.nodes().into_iter().next().unwrap_or_default();
                encode(
                    &(own["revision"].as_u64() >= Some(*revision)
                        && own["accounts_fault"].is_null()),
                )
            }
            Question::Setup(digest) => {
                encode(&(self.setup().and_then(|t| crate::session::digest(&t)) == Some(*digest)))
            }
            Question::Reset { digest, spend } => {
                let directory = self.terms.directory.as_ref();
                encode(&directory.is_some_and(|d| {
                    reset::is_valid(d, *digest) && (!spend || reset::spend(d).is_ok())
                }))
            }
            Question::Request(_) => Bytes::new(),
        }
    }

    /// Asks all other servers at once.
    pub(crate) async fn ask_others<T: DeserializeOwned>(&self, question: &Question) -> Answers<T> {
        let question = encode(question);
        let ask = |node: &Value| {
            let name = node["name"].as_str().unwrap_or_default().to_owned();
            let (control, question, to) = (self.control.clone(), question.clone(), name.clone());
            // A frozen server would slow down every page.
            let wait = if node["state"] == "gone" { GATHER / 10 } else { GATHER };
            (name, tokio::spawn(async move { control.ask_peer(&to, question, wait).await }))
        };
        let asked: Vec<_> = self.control.nodes().iter().skip(1).map(ask).collect();
        let (mut answers, mut partial) = (Vec::new(), Vec::new());
        for (name, answer) in asked {
            match answer.await.ok().flatten().and_then(|a| serde_json::from_slice(&a).ok()) {
                Some(answer) => answers.push((name, answer)),
                None => partial.push(name),
            }
        }
        (answers, partial)
    }

    /// Asks all servers, this one too. Answers come by name.
    pub(crate) async fn ask_all<T: DeserializeOwned>(&self, question: Question) -> Answers<T> {
        let (own, (mut answers, partial)) =
            tokio::join!(self.tell(&question), self.ask_others(&question));
        answers.extend(serde_json::from_slice(&own).ok().map(|own| (self.name.clone(), own)));
        answers.sort_by(|a, b| a.0.cmp(&b.0));
        (answers, partial)
    }

    /// Changes the state. When it returns, that is in force on all servers that answer.
    pub(crate) async fn change<T>(
        &self,
        f: impl Fn(&mut State) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        let result = self.store.change(f).await?;
        self.ask_all::<bool>(Question::Apply(self.store.state().revision)).await;
        Ok(result)
    }

    /// Exchanges sessions with the others, so that a browser may come to any server.
    pub(crate) async fn share_sessions(&self) {
        let own = Question::Sessions(self.sessions.merge(&[]));
        for (_, theirs) in self.ask_others::<Vec<Session>>(&own).await.0 {
            self.sessions.merge(&theirs);
        }
    }

    /// Gives the other servers copies of its audit entries, until it is dropped. One that was away
    /// or is new gets those that are still in memory.
    pub async fn share_audit(self: Arc<Self>) {
        // The last entry that each has taken, by its id, which is new with every start.
        let (mut news, mut taken) = (self.audit.news(), BTreeMap::<String, u64>::new());
        loop {
            let before = std::mem::take(&mut taken);
            for node in self.control.nodes().iter().skip(1).filter(|n| n["state"] != "gone") {
                let (id, name) =
                    (node["id"].to_string(), node["name"].as_str().unwrap_or_default());
                let mut upto = before.get(&id).copied().unwrap_or_default();
                let new = api::metrics::with_nodes([(self.name.clone(), self.audit.since(upto))]);
                if let Some(last) = new.last().and_then(|entry| entry["id"].as_u64()) {
                    let question = encode(&Question::KeepAudit(new));
                    if self.control.ask_peer(name, question, GATHER).await.is_some() {
                        upto = last;
                    }
                }
                taken.insert(id, upto);
            }
            let _ = tokio::time::timeout(SHARE_AGAIN, news.changed()).await;
        }
    }

    /// Whether this server leads the registry.
    pub(crate) fn leads(&self) -> bool {
        self.control.nodes().first().is_some_and(|own| own["leader"] == true)
    }

    /// All servers by name, with the numbers of those that answer.
    pub(crate) async fn nodes(&self) -> Vec<Value> {
        let mut told: BTreeMap<String, Value> =
            self.ask_all(Question::Node).await.0.into_iter().collect();
        let mut nodes = self.control.nodes();
        for node in &mut nodes {
            match told.remove(node["name"].as_str().unwrap_or_default()).filter(Value::is_object) {
                // Who leads and how far away it is count as seen from here.
                Some(mut row) => {
                    api::extend(&mut row, node.take());
                    *node = row;
                }
                None => node["state"] = "gone".into(),
            }
        }
        nodes.sort_by(|a, b| a["name"].as_str().cmp(&b["name"].as_str()));
        nodes
    }

    /// All streams of the cluster now, or a moment ago. Numbers are those of their leaders.
    pub(crate) async fn look(&self) -> Arc<Snapshot> {
        // The last look says nothing of now if a server came or went since.
        let there = self
            .control
            .nodes()
            .into_iter()
            .map(|n| json!([n["id"], n["state"]]))
            .collect::<Value>();
        if std::mem::replace(&mut *self.there.lock(), there.clone()) != there {
            self.tracker.forget();
        }
        let all = async {
            let others = self.ask_others::<Vec<StreamFacts>>(&Question::Streams);
            let (own, (others, partial)) = tokio::join!(self.control.streams(), others);
            let told = others.into_iter().flat_map(|(_, streams)| streams).chain(own);
            let mut all: Vec<StreamFacts> = told.chain(self.control.registered()).collect();
            if self.store.state().runtime.running().is_some() {
                all.retain(|s| !crate::reconcile::is_self_test(s));
            }
            all.sort_by(|a, b| {
                (&a.account, &a.name, a.leader.is_none()).cmp(&(
                    &b.account,
                    &b.name,
                    b.leader.is_none(),
                ))
            });
            all.dedup_by(|a, b| (&a.account, &a.name) == (&b.account, &b.name));
            (all, partial)
        };
        self.tracker.look(all, now()).await
    }

    async fn serve_forwarded(self: Arc<Self>, forwarded: Forwarded) -> Outcome {
        let Forwarded { who, peer, parts: [method, path, query, is, is_not, body] } = forwarded;
        let (endpoint, params) = api::find(&method, &path)?;
        let headers = [(header::IF_MATCH, is), (header::IF_NONE_MATCH, is_not)].into_iter();
        let headers =
            headers.filter_map(|(name, v)| Some((name, HeaderValue::try_from(v).ok()?))).collect();
        let request = Request { peer, method, path, query, headers, body: body.into() };
        (endpoint.run)(Call { plane: self, params, who, request }).await
    }
}

/// Serves a request: here, or on the server that has the connection or leads the stream.
pub(crate) async fn serve(endpoint: &Endpoint, call: Call) -> Outcome {
    let (plane, r) = (&call.plane, &call.request);
    let reads_stream =
        endpoint.path.contains("{s}/messages") || endpoint.path.contains("{s}/consumers");
    let owner = match &call.params[..] {
        [node, _] if endpoint.path.starts_with("/connections/") => {
            plane.control.nodes().iter().any(|n| n["name"] == **node).then(|| node.clone())
        }
        [account, stream, ..] if reads_stream || endpoint.name == "streams::put" => {
            plane.leader_of(account, stream).await
        }
        _ => None,
    };
    let Some(owner) = owner.filter(|owner| *owner != plane.name) else {
        return (endpoint.run)(call).await;
    };
    let body = String::from_utf8_lossy(&r.body);
    let parts = [
        &r.method,
        &r.path,
        &r.query,
        r.header(&header::IF_MATCH),
        r.header(&header::IF_NONE_MATCH),
        &body,
    ];
    let forwarded =
        Forwarded { who: call.who.clone(), peer: r.peer, parts: parts.map(str::to_owned) };
    let answer = plane
        .control
        .ask_peer(&owner, encode(&Question::Request(Box::new(forwarded))), FORWARD)
        .await;
    if r.method != "GET" && !call.is_rehearsal() {
        plane.tracker.forget();
    }
    let silent = || {
        Problem::new(
            Kind::NoAnswer,
            format!(
                "{owner} has what was asked for and did not answer: look at Cluster, then try again"
            ),
        )
    };
    let (status, body): (u16, String) =
        answer.and_then(|a| serde_json::from_slice(&a).ok()).ok_or_else(silent)?;
    Ok(match status {
        204 => api::done(),
        400.. => Reply::new(status, "application/problem+json", body).into(),
        _ => api::streams::tagged(status, &serde_json::from_str(&body).unwrap_or(json!({}))),
    })
}

impl Plane {
    /// The server that leads a stream, if there are several servers.
    async fn leader_of(&self, account: &str, stream: &str) -> Option<String> {
        self.control.nodes().get(1)?;
        let what = format!("STREAM.INFO.{}", api::jetstream::token("stream", stream).ok()?);
        let info = api::jetstream::request(self, account, &what, &Value::Null).await.ok()?;
        info["cluster"]["leader"].as_str().map(str::to_owned)
    }
}
