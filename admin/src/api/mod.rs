//! The API below `/api/v1`: one table of endpoints, from which its description is made too.

use crate::audit::Entry;
use crate::control::Later;
use crate::http::{Reply, Request, Response};
use crate::plane::Plane;
use crate::problem::{Kind, Problem};
use crate::query::{Query, decode};
use crate::session::{Role, Who};
use crate::state::State;
use crate::tracker::Snapshot;
use jetstream::Review;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;

pub mod accounts;
mod backup;
pub mod connections;
mod consumers;
mod credentials;
mod definitions;
mod diagnosis;
pub mod events;
pub mod jetstream;
mod list;
mod messages;
pub mod metrics;
mod nodes;
mod openapi;
mod people;
mod runtime;
mod server;
mod session;
pub mod streams;

/// Path of all endpoints.
const BASE: &str = "/api/v1";
/// Longest body of somebody who is not logged in, and of most requests.
const SMALL: usize = 64 << 10;
/// Longest body of a request with a message: 8 MiB in Base64.
const LARGE: usize = 12 << 20;

/// What an endpoint gives.
pub type Outcome = Result<Response, Problem>;

/// What is done for a method and path.
pub struct Endpoint {
    /// `GET`, `PUT` …
    pub method: &'static str,
    /// Path with `{names}`.
    pub path: &'static str,
    /// Role it needs; `None`: nobody has to be logged in.
    pub role: Option<Role>,
    /// Does it.
    pub run: fn(Call) -> Later<'static, Outcome>,
    /// Whether it can be rehearsed with `dry_run`.
    pub rehearses: bool,
    /// What does it.
    pub name: &'static str,
    /// What it is for.
    pub summary: &'static str,
}

macro_rules! endpoints {
    ($($method:ident $path:literal $role:expr, $run:path, $rehearses:literal, $summary:literal;)*) => {
        /// All endpoints.
        pub static ENDPOINTS: &[Endpoint] = &[$(Endpoint {
            method: stringify!($method),
            path: $path,
            role: $role,
            run: |call| Box::pin($run(call)),
            rehearses: $rehearses,
            name: stringify!($run),
            summary: $summary,
        },)*];
    };
}

const OPEN: Option<Role> = None;
const VIEWER: Option<Role> = Some(Role::Viewer);
const OPERATOR: Option<Role> = Some(Role::Operator);
const ADMIN: Option<Role> = Some(Role::Admin);

endpoints! {
    GET "/session" OPEN, session::state, false, "Who is logged in";
    POST "/session" OPEN, session::log_in, false, "Logs in";
    DELETE "/session" OPEN, session::log_out, false, "Logs out";
    POST "/setup" OPEN, session::set_up, false, "Makes the first user, or resets a password";
    PUT "/me/password" VIEWER, people::password, false, "Changes one's own password";
    GET "/users" ADMIN, people::users, false, "Users of the console";
    PUT "/users/{name}" ADMIN, people::put_user, true, "Makes or changes a user";
    DELETE "/users/{name}" ADMIN, people::delete_user, true, "Deletes a user";
    GET "/tokens" ADMIN, people::tokens, false, "API tokens";
    POST "/tokens" ADMIN, people::add_token, true, "Makes an API token, shown this once";
    DELETE "/tokens/{id}" ADMIN, people::delete_token, true, "Revokes an API token";
    GET "/system" VIEWER, server::system, false, "What this server is";
    GET "/onboarding" VIEWER, server::onboarding, false, "The first steps, and which are done";
    GET "/health" VIEWER, server::health, false, "Six signals with their reasons";
    GET "/runtime" VIEWER, runtime::get, false, "Settings, phase and the last operation";
    PUT "/runtime" OPERATOR, runtime::update, true, "Changes the settings";
    POST "/runtime/actions/enable" OPERATOR, runtime::enable, true, "Enables messaging";
    POST "/runtime/actions/disable" OPERATOR, runtime::disable, true, "Removes all accounts, credentials and streams";
    POST "/runtime/actions/retry" OPERATOR, runtime::retry, true, "Goes on with the step that failed";
    POST "/runtime/actions/archive" OPERATOR, runtime::archive, true, "Refuses all changes from now on";
    POST "/runtime/actions/unarchive" OPERATOR, runtime::unarchive, true, "Takes changes again";
    POST "/runtime/join/actions/reveal" ADMIN, runtime::join, false, "The command that adds a node, with the token";
    GET "/operations/{id}" VIEWER, runtime::operation, false, "An operation with its steps";
    POST "/operations/{id}/actions/cancel" OPERATOR, runtime::cancel, true, "Goes back to the settings before an update";
    GET "/nodes" VIEWER, nodes::list, false, "The servers of the cluster, and whether each may restart";
    POST "/nodes/{n}/actions/stepdown" OPERATOR, nodes::step_down, true, "Has another server lead the cluster";
    POST "/nodes/{n}/actions/drain" OPERATOR, nodes::drain, true, "Has others lead all that it leads";
    POST "/nodes/{n}/actions/remove" ADMIN, nodes::remove, true, "Takes a server out of the cluster";
    GET "/leafnodes" VIEWER, nodes::leafnodes, false, "Leafnode connections, and remotes that have none";
    GET "/raft/groups" VIEWER, nodes::groups, false, "Leader and replicas of each stream";
    GET "/alerts" VIEWER, server::alerts, false, "What needs a person";
    GET "/alerts/rules.yaml" VIEWER, server::rules, false, "Alert rules for Prometheus";
    GET "/config" VIEWER, server::config, false, "Settings that differ from the defaults";
    POST "/config/actions/reload" OPERATOR, server::reload, true, "Reads the configuration file again";
    GET "/definitions" VIEWER, definitions::export, false, "Settings, accounts, streams and consumers, without secrets";
    GET "/connections" VIEWER, connections::list, false, "Connections, open or closed lately";
    GET "/connections/{node}/{cid}" VIEWER, connections::get, false, "A connection with its subscriptions";
    POST "/connections/{node}/{cid}/actions/kick" OPERATOR, connections::kick, true, "Closes a connection";
    GET "/accounts" VIEWER, accounts::list, false, "Accounts";
    GET "/accounts/{a}" VIEWER, accounts::get, false, "An account";
    PUT "/accounts/{a}" OPERATOR, accounts::put, true, "Creates or edits an account";
    DELETE "/accounts/{a}" OPERATOR, accounts::delete, true, "Deletes an account without streams";
    GET "/accounts/{a}/credentials" VIEWER, credentials::list, false, "Credentials of an account";
    GET "/accounts/{a}/credentials/{u}" VIEWER, credentials::get, false, "A credential";
    PUT "/accounts/{a}/credentials/{u}" OPERATOR, credentials::put, true, "Creates a credential or changes what it may do";
    DELETE "/accounts/{a}/credentials/{u}" OPERATOR, credentials::delete, true, "Deletes a credential";
    POST "/accounts/{a}/credentials/{u}/actions/rotate" OPERATOR, credentials::rotate, true, "Sets a new password; the old one counts for a while";
    POST "/accounts/{a}/credentials/{u}/actions/revoke" OPERATOR, credentials::revoke, true, "Ends passwords and their connections";
    POST "/accounts/{a}/credentials/{u}/actions/reveal" OPERATOR, credentials::reveal, false, "Tells the password, and notes that";
    GET "/accounts/{a}/connection" VIEWER, accounts::connection, false, "How to connect to an account";
    POST "/accounts/{a}/publish" OPERATOR, messages::publish, false, "Publishes a message";
    POST "/accounts/{a}/request" OPERATOR, messages::ask, false, "Sends a request and waits for the answer";
    GET "/accounts/{a}/recent-subjects" VIEWER, messages::recent_subjects, false, "Subjects that pass by within a second";
    GET "/streams" VIEWER, streams::list, false, "Streams of all accounts";
    GET "/accounts/{a}/streams/{s}" VIEWER, streams::get, false, "A stream";
    PUT "/accounts/{a}/streams/{s}" OPERATOR, streams::put, true, "Creates or edits a stream";
    DELETE "/accounts/{a}/streams/{s}" OPERATOR, streams::delete, true, "Deletes a stream";
    POST "/accounts/{a}/streams/{s}/actions/purge" OPERATOR, streams::purge, true, "Removes messages";
    POST "/accounts/{a}/streams/{s}/actions/seal" OPERATOR, streams::seal, true, "Lets nothing be changed any more";
    POST "/accounts/{a}/streams/{s}/actions/stepdown" OPERATOR, nodes::step_down_stream, true, "Has another replica lead";
    POST "/accounts/{a}/streams/{s}/actions/remove-peer" OPERATOR, nodes::remove_peer, true, "Moves a replica to another server";
    GET "/accounts/{a}/streams/{s}/backup" OPERATOR, backup::download, false, "Messages and consumers, as the nats tool backs them up";
    POST "/accounts/{a}/streams/{s}/actions/restore" OPERATOR, backup::restore, true, "Begins to make a stream from a backup";
    PUT "/accounts/{a}/streams/{s}/restore/{id}" OPERATOR, backup::upload, false, "The next part of a backup; an empty one ends it";
    GET "/accounts/{a}/streams/{s}/subjects" VIEWER, streams::subjects, false, "Messages by subject";
    GET "/accounts/{a}/streams/{s}/messages" VIEWER, messages::browse, false, "Stored messages, without side effects";
    GET "/accounts/{a}/streams/{s}/messages/{seq}" VIEWER, messages::get, false, "A stored message";
    DELETE "/accounts/{a}/streams/{s}/messages/{seq}" OPERATOR, streams::delete_message, true, "Deletes a message";
    POST "/accounts/{a}/streams/{s}/messages/{seq}/actions/republish" OPERATOR, messages::republish, true, "Publishes a stored message again";
    GET "/consumers" VIEWER, consumers::list, false, "Consumers of all accounts";
    GET "/accounts/{a}/streams/{s}/consumers/{c}" VIEWER, consumers::get, false, "A consumer with its diagnosis";
    PUT "/accounts/{a}/streams/{s}/consumers/{c}" OPERATOR, consumers::put, true, "Creates or edits a consumer";
    DELETE "/accounts/{a}/streams/{s}/consumers/{c}" OPERATOR, consumers::delete, true, "Deletes a consumer";
    POST "/accounts/{a}/streams/{s}/consumers/{c}/actions/pause" OPERATOR, consumers::pause, true, "Delivers nothing for a while";
    POST "/accounts/{a}/streams/{s}/consumers/{c}/actions/resume" OPERATOR, consumers::resume, true, "Ends a pause";
    POST "/accounts/{a}/streams/{s}/consumers/{c}/actions/reset" OPERATOR, consumers::reset, true, "Delivers again from a message on";
    POST "/accounts/{a}/streams/{s}/consumers/{c}/actions/skip" OPERATOR, consumers::skip, true, "Gives up one message for this consumer";
    POST "/accounts/{a}/streams/{s}/consumers/{c}/actions/unpin" OPERATOR, consumers::unpin, true, "Lets another worker of a priority group take over";
    GET "/metrics/catalog" VIEWER, metrics::catalog, false, "Which numbers there are over time";
    GET "/metrics/query" VIEWER, metrics::query, false, "Numbers over time";
    GET "/logs" VIEWER, metrics::logs, false, "The last lines of the log";
    GET "/audit" VIEWER, metrics::audit, false, "Who changed what";
    GET "/events" VIEWER, events::events, false, "What happens, as it happens";
    GET "/openapi.json" OPEN, openapi::describe, false, "This description";
}

impl Endpoint {
    /// Longest body it takes.
    pub fn body_limit(&self) -> usize {
        if self.role == Some(Role::Operator) { LARGE } else { SMALL }
    }
}

/// Values of the `{names}` in a path, in their order.
pub type Params = Vec<String>;

/// The endpoint for a request.
pub fn find(method: &str, path: &str) -> Result<(&'static Endpoint, Params), Problem> {
    let parts: Vec<&str> = path.strip_prefix(BASE).unwrap_or_default().split('/').collect();
    let method = if method == "HEAD" { "GET" } else { method };
    let mut others = Vec::new();
    for endpoint in ENDPOINTS {
        let Some(params) = matches(endpoint.path, &parts) else { continue };
        if endpoint.method == method {
            return Ok((endpoint, params));
        }
        others.push(endpoint.method);
    }
    Err(match others.is_empty() {
        true => Problem::missing(format!("{path} is no address of the API")),
        false => Problem::new(Kind::Method, format!("{path} takes {}", others.join(", "))),
    })
}

fn matches(template: &str, parts: &[&str]) -> Option<Params> {
    let template: Vec<&str> = template.split('/').collect();
    if template.len() != parts.len() {
        return None;
    }
    let mut params = Params::new();
    for (wanted, part) in template.iter().zip(parts) {
        if wanted.starts_with('{') {
            params.push(decode(part).filter(|p| !p.is_empty())?);
        } else if wanted != part {
            return None;
        }
    }
    Some(params)
}

/// A request with what it may use.
pub struct Call {
    /// The admin plane.
    pub plane: Arc<Plane>,
    /// From the path.
    pub params: Params,
    /// Who asks.
    pub who: Option<Who>,
    /// The request.
    pub request: Request,
}

impl Call {
    /// The query string.
    pub fn query(&self) -> Query {
        Query::parse(&self.request.query)
    }

    /// The body.
    pub fn body<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        let body = &self.request.body;
        let body = if body.is_empty() { b"{}" } else { &body[..] };
        serde_json::from_slice(body).map_err(|e| Problem::invalid(format!("The body: {e}")))
    }
}

impl Call {
    /// Whether nothing is to be changed: only what would.
    pub fn is_rehearsal(&self) -> bool {
        matches!(self.query().get("dry_run"), "true" | "1")
    }

    /// All streams and consumers now.
    pub async fn look(&self) -> Arc<Snapshot> {
        self.plane.look().await
    }

    /// Changes the state, or in a rehearsal a copy of it.
    pub async fn change<T>(
        &self,
        f: impl Fn(&mut State) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        if self.is_rehearsal() {
            return f(&mut (*self.plane.store.state()).clone());
        }
        let result = self.plane.change(f).await;
        if result.as_ref().is_err_and(Problem::is_undecided) {
            let object = format!("{} {}", self.request.method, self.request.path);
            let text = format!("Asked for {object}, which may or may not have been done");
            self.note(Entry { action: "attempt", object, text, ..Entry::default() });
        }
        result
    }

    /// Ends a change: notes it and gives `answer`, or in a rehearsal tells what it would be.
    pub fn finish(&self, entry: Entry, answer: Response) -> Outcome {
        if self.is_rehearsal() {
            return Review { changes: entry.changes, ..Review::default() }.answer();
        }
        self.note(entry);
        Ok(answer)
    }

    /// Notes what was done in the audit.
    pub fn note(&self, entry: Entry) {
        self.plane.audit.note(self.who.as_ref(), entry);
    }
}

/// Sets the fields of `more` in `object`.
pub fn extend(object: &mut Value, more: Value) {
    if let (Value::Object(object), Value::Object(more)) = (object, more) {
        object.extend(more);
    }
}

/// Reads a stored type from a request. There, unlike in the store, an unknown field is a mistake.
fn strictly<T: DeserializeOwned + serde::Serialize>(body: Value) -> Result<T, Problem> {
    let fields =
        body.as_object().ok_or_else(|| Problem::invalid("The body has to be an object"))?;
    let read = T::deserialize(&body).map_err(|e| Problem::invalid(format!("The body: {e}")))?;
    let known = serde_json::json!(read);
    match fields.keys().find(|key| known.get(key).is_none()) {
        Some(key) => Err(Problem::invalid(format!("The body: unknown field `{key}`"))),
        None => Ok(read),
    }
}

/// An answer with a document.
pub fn json(status: u16, body: &Value) -> Response {
    Reply::new(status, "application/json", body.to_string()).into()
}

/// An answer that says no more than that it is done.
pub fn done() -> Response {
    Reply::new(204, "application/json", "").into()
}
