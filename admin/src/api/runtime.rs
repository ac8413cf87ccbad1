//! Settings and lifecycle: enable, update, retry, archive, disable.

use super::credentials::{free_name, password};
use super::jetstream::{Review, changed, confirmed, etag, goal};
use super::streams::tagged;
use super::{Call, Outcome, extend, json, strictly};
use crate::audit::Entry;
use crate::credential::Credential;
use crate::http::header::{HeaderValue, LOCATION};
use crate::problem::{Kind, Problem};
use crate::runtime::{Change, Operation, Runtime, Settings};
use crate::state::{Account, DEFAULT_ACCOUNT, State};
use crate::time::{now, written};
use serde::Deserialize;
use serde_json::{Value, json};

fn tag(runtime: &Runtime) -> String {
    etag(&Value::Null, &json!(runtime.settings))
}

fn shown(runtime: &Runtime, o: &Operation) -> Value {
    let is_superseded = o.step().is_some() && runtime.running() != Some(o);
    let steps = o.kind.steps().iter().enumerate().map(|(i, (step, _))| {
        let state = match () {
            () if i < o.done.len() => "done",
            () if i > o.done.len() || is_superseded => "open",
            () if o.error.is_some() => "failed",
            () if o.waiting.is_some() => "waiting",
            () => "running",
        };
        let begun = o.done.iter().take(i).next_back().unwrap_or(&o.started);
        let took = o.done.get(i).map(|end| (end - begun).max(0) / 1_000_000);
        json!({ "id": step, "title": step.title(), "state": state, "took_ms": took })
    });
    let ended = o.done.last().filter(|_| o.step().is_none());
    json!({
        "id": o.id, "kind": o.kind, "phase": if is_superseded { "superseded" } else { o.phase() },
        "percent": o.percent(), "steps": steps.collect::<Value>(), "waiting_for": o.waiting,
        "error": o.error, "started_at": written(o.started), "ended_at": ended.map(|at| written(*at)),
    })
}

fn describe(call: &Call) -> Value {
    let (state, is_managed) = (call.plane.store.state(), call.plane.is_managed());
    let runtime = &state.runtime;
    let last = runtime.operations.last().filter(|_| is_managed);
    json!({
        "mode": if is_managed { "managed" } else { "config" },
        "phase": last.map_or(if is_managed { "disabled" } else { "ready" }, Operation::phase),
        "serving": !is_managed || runtime.is_serving(),
        "settings": runtime.settings.as_ref().filter(|_| is_managed),
        "operation": last.map(|o| shown(runtime, o)),
        "archived": runtime.archived.as_ref().map(|(by, at)| json!({ "by": by, "at": written(*at) })),
        "join_command": is_managed.then(|| join_command(call, "TOKEN")),
        "etag": tag(runtime),
    })
}

fn join_command(call: &Call, token: &str) -> String {
    let nodes = call.plane.control.nodes();
    let address = nodes.first().and_then(|own| own["address"].as_str()).unwrap_or("HOST:6222");
    format!("gust serve --data ./data --join {address} --token {token}")
}

/// `GET /runtime`
pub async fn get(call: Call) -> Outcome {
    let runtime = describe(&call);
    // What is shown is in force here, and in the copy that a restart begins with.
    call.plane.control.apply().await;
    Ok(tagged(200, &runtime))
}

/// `GET /operations/{id}`
pub async fn operation(call: Call) -> Outcome {
    let (state, id) = (call.plane.store.state(), &call.params[0]);
    let found = state.runtime.operations.iter().find(|o| id.parse() == Ok(o.id));
    let found = found
        .ok_or_else(|| Problem::missing(format!("{id} is none of the last ten operations")))?;
    Ok(json(200, &shown(&state.runtime, found)))
}

/// The cluster's token, if this is a managed node.
fn managed(call: &Call) -> Result<&str, Problem> {
    let detail = "This server runs from flags and a configuration file: change those. gust serve \
                  starts one that is set up here";
    call.plane
        .terms
        .join_token
        .as_deref()
        .ok_or_else(|| Problem::new(Kind::ManagedElsewhere, detail))
}

fn entry(action: &'static str, text: &str, changes: Vec<Value>) -> Entry {
    Entry {
        action,
        object: "runtime".to_owned(),
        account: String::new(),
        text: text.to_owned(),
        changes,
    }
}

/// Answers a request that began an operation, or would.
fn accepted(call: &Call, action: &'static str, text: &str, review: Review) -> Outcome {
    if call.is_rehearsal() {
        return review.answer();
    }
    let runtime = describe(call);
    let mut answer = tagged(202, &runtime);
    let place = format!("{}/operations/{}", super::BASE, runtime["operation"]["id"]);
    answer.reply.headers.extend(HeaderValue::try_from(place).ok().map(|place| (LOCATION, place)));
    call.finish(entry(action, text, review.changes), answer)
}

/// Refuses settings that cannot be; returns what is allowed and perhaps not meant.
async fn judge(call: &Call, old: Option<&Settings>, new: &Settings) -> Result<Review, Problem> {
    let nodes = call.plane.nodes().await;
    let limit = u64::from(new.storage_gi) << 30;
    let used = |node: &Value| node["storage"].as_u64().unwrap_or_default();
    let shrinks = old.is_some_and(|old| new.storage_gi < old.storage_gi);
    let wrong = [
        (![1, 3, 5].contains(&new.replicas), "replicas is 1, 3 or 5"),
        (new.storage_gi == 0, "storage_gi is 1 or more"),
        (new.websocket_port == 0, "websocket_port is between 1 and 65535"),
        (!(1..=64).contains(&new.storage_class.len()), "storage_class has 1 to 64 bytes"),
        (
            shrinks && nodes.iter().any(|n| used(n) > limit),
            "storage_gi is less than a node stores: delete messages first",
        ),
    ];
    if let Some((_, why)) = wrong.iter().find(|(is, _)| *is) {
        return Err(Problem::invalid(*why));
    }
    if let Some(old) = old.filter(|old| old.storage_class != new.storage_class) {
        let detail = format!(
            "storage_class stays {}: to change it, back up, disable and enable again",
            old.storage_class
        );
        return Err(Problem::new(Kind::ImmutableField, detail));
    }
    let is_small = |n: &Value| n["disk_free"].as_u64().is_some_and(|free| free + used(n) < limit);
    let port = |s: &Settings| s.websocket.then_some(s.websocket_port);
    let is_plain = call.plane.control.system()["websocket_tls"] != true;
    let warnings = [
        (
            nodes.iter().filter(|n| n["state"] == "ok").count() < new.replicas,
            "nodes_missing",
            "There are fewer nodes than replicas. It waits until the others have joined.",
        ),
        (
            old.is_some_and(|old| new.replicas < old.replicas),
            "fewer_replicas",
            "Streams that follow the cluster's number lose replicas, and survive fewer failures.",
        ),
        (
            nodes.iter().any(is_small),
            "disk_smaller",
            "A node has less room on its disk than this. Publishes are refused when the \
             disk is full.",
        ),
        (
            old.and_then(port).is_some_and(|old| Some(old) != port(new)),
            "websocket_closes",
            "Clients on the present WebSocket port are disconnected.",
        ),
        (
            new.websocket && is_plain,
            "websocket_plain",
            "WebSocket has no TLS. Put a proxy before it, or give the nodes a file with \
             websocket { tls }.",
        ),
    ];
    let warnings = warnings
        .iter()
        .filter(|w| w.0)
        .map(|(_, code, text)| json!({ "code": code, "message": text }))
        .collect();
    Ok(Review {
        changes: changed(&json!(old), &json!(new)),
        warnings,
        result: json!(new),
        ..Review::default()
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Enable {
    settings: Option<Value>,
    username: Option<String>,
    password: Option<String>,
}

/// `POST /runtime/actions/enable`
pub async fn enable(call: Call) -> Outcome {
    managed(&call)?;
    let wanted: Enable = call.body()?;
    let settings: Settings = strictly(wanted.settings.unwrap_or(json!({})))?;
    let review = judge(&call, None, &settings).await?;
    let user = free_name(&call, wanted.username.as_deref().unwrap_or("default-client"))?;
    let (_, kept) = password(&call, wanted.password).await?;
    let change = |state: &mut State| {
        if state.runtime.settings.is_some() || state.runtime.running().is_some() {
            return Err(Problem::new(
                Kind::Prerequisite,
                "Messaging is enabled already, or still being disabled",
            ));
        }
        if state
            .credentials
            .insert(user.to_owned(), Credential::new(DEFAULT_ACCOUNT, kept.clone()))
            .is_some()
        {
            return Err(Problem::new(
                Kind::NameInUse,
                format!("There is a credential {user}: choose another name"),
            ));
        }
        let account = Account { display_name: "Default".to_owned(), ..Account::default() };
        state.accounts.entry(DEFAULT_ACCOUNT.to_owned()).or_insert(account);
        state.runtime.begin(Some(settings.clone()), now());
        Ok(())
    };
    call.change(change).await?;
    accepted(&call, "enable", "Enabled messaging", review)
}

fn not_enabled() -> Problem {
    Problem::new(Kind::Prerequisite, "Messaging is not enabled")
}

/// `PUT /runtime`; what is not named stays.
pub async fn update(call: Call) -> Outcome {
    managed(&call)?;
    let state = call.plane.store.state();
    let old = state.runtime.settings.as_ref().ok_or_else(not_enabled)?;
    goal(&call, Some(&tag(&state.runtime)))?;
    let mut wanted = json!(old);
    extend(&mut wanted, Value::Object(call.body()?));
    let new: Settings = strictly(wanted)?;
    let review = judge(&call, Some(old), &new).await?;
    let change = |state: &mut State| {
        goal(&call, Some(&tag(&state.runtime)))?;
        state.runtime.begin(Some(new.clone()), now());
        Ok(())
    };
    call.change(change).await?;
    accepted(&call, "edit", "Changed the settings", review)
}

/// `POST /runtime/actions/disable`
pub async fn disable(call: Call) -> Outcome {
    managed(&call)?;
    confirmed(&call, call.plane.control.system()["cluster"].as_str().unwrap_or_default())?;
    let snapshot = call.look().await;
    let mut impact =
        [0, 0, 0, call.plane.pulse().await["connections"].as_u64().unwrap_or_default()];
    let accounts = call.plane.control.accounts(None);
    let goes = |account: &str| accounts.iter().any(|a| a.name == account && a.source == "managed");
    let streams: Vec<_> =
        snapshot.streams.iter().map(|row| &row.facts).filter(|s| goes(&s.account)).collect();
    for s in &streams {
        impact
            .iter_mut()
            .zip([s.messages, s.bytes, s.consumers.len() as u64])
            .for_each(|(all, n)| *all += n);
    }
    let change = |state: &mut State| {
        state.runtime.settings.as_ref().ok_or_else(not_enabled)?;
        state.runtime.begin(None, now());
        Ok(
            json!({ "accounts": state.accounts.len(), "credentials": state.credentials.len(), "streams": streams.len() }),
        )
    };
    let changes =
        super::jetstream::differences(&call.change(change).await?, &Value::Null, &|_, _, _| true);
    accepted(
        &call,
        "disable",
        "Disabled messaging",
        Review { changes, impact, ..Review::default() },
    )
}

/// `POST /runtime/actions/retry`
pub async fn retry(call: Call) -> Outcome {
    managed(&call)?;
    let change = |state: &mut State| {
        let error = state.runtime.operations.last_mut().and_then(|o| o.error.take());
        error.ok_or_else(|| Problem::new(Kind::Prerequisite, "Nothing has failed"))
    };
    let changes = changed(&json!({ "error": call.change(change).await? }), &Value::Null);
    accepted(
        &call,
        "retry",
        "Retried the operation that failed",
        Review { changes, ..Review::default() },
    )
}

/// `POST /operations/{id}/actions/cancel`
pub async fn cancel(call: Call) -> Outcome {
    managed(&call)?;
    let id = &call.params[0];
    let change = |state: &mut State| {
        let update =
            state.runtime.running().filter(|o| id.parse() == Ok(o.id) && o.kind == Change::Update);
        let refusal =
            || Problem::new(Kind::Prerequisite, format!("{id} is no update that is under way"));
        let before = update.and_then(|o| o.before.clone()).ok_or_else(refusal)?;
        let changes = changed(&json!(state.runtime.settings), &json!(before));
        state.runtime.begin(Some(before), now());
        Ok(changes)
    };
    let changes = call.change(change).await?;
    accepted(
        &call,
        "cancel",
        "Cancelled a change of the settings",
        Review { changes, ..Review::default() },
    )
}

/// `POST /runtime/actions/archive`
pub async fn archive(call: Call) -> Outcome {
    if call.plane.store.state().runtime.running().is_some() {
        return Err(Problem::new(
            Kind::Prerequisite,
            "An operation is under way, which an archive would not stop: finish it first",
        ));
    }
    let by = call.who.as_ref().map(|who| (who.name.clone(), now()));
    set_archived(&call, by, "archive", "Archived the cluster").await
}

/// `POST /runtime/actions/unarchive`
pub async fn unarchive(call: Call) -> Outcome {
    set_archived(&call, None, "unarchive", "Restored the cluster from the archive").await
}

async fn set_archived(
    call: &Call,
    new: Option<(String, i64)>,
    action: &'static str,
    text: &str,
) -> Outcome {
    let old = call
        .change(|state| Ok(std::mem::replace(&mut state.runtime.archived, new.clone())))
        .await?;
    let changes =
        changed(&json!({ "archived": old.is_some() }), &json!({ "archived": new.is_some() }));
    call.finish(entry(action, text, changes), tagged(200, &describe(call)))
}

/// `POST /runtime/join/actions/reveal`
pub async fn join(call: Call) -> Outcome {
    let token = managed(&call)?;
    let answer = json(200, &json!({ "token": token, "command": join_command(&call, token) }));
    call.finish(entry("reveal", "Revealed the token that nodes join with", Vec::new()), answer)
}
