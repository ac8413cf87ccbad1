//! Does the steps of an operation ([`crate::runtime`]), on the node that leads the registry.
//!
//! Every node puts settings and accounts in force by itself. Most steps here only look whether
//! all have, and say what is missing.

use crate::api::jetstream::{request, stream_names};
use crate::control::{Message, StreamFacts};
use crate::plane::Plane;
use crate::problem::Problem;
use crate::runtime::{Change, Operation, Step};
use crate::state::{DEFAULT_ACCOUNT, State};
use crate::time::now;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Name and description of the stream of the self-test.
const SELF_TEST: &str = "GUST_SELF_TEST";
const ABOUT: &str = "Made and deleted by the self-test of the console";
const TICK: Duration = Duration::from_millis(100);
/// Pause before a step that did not get through is tried again.
const AGAIN: Duration = Duration::from_millis(400);
/// How long trouble may last that an election or a restart would explain.
const PATIENCE: Duration = Duration::from_secs(60);

/// After so long a step says what it is at, ns.
const SLOW: i64 = 15 * crate::time::SECOND;

/// Why a step is not done.
enum Halt {
    /// Somebody has to do something, then it goes on by itself.
    Wait(String),
    /// It is under way.
    Busy,
    /// The same, and worth telling if it lasts.
    Slow(String),
    /// It may pass.
    Trouble(String),
    /// It will not.
    Failure(String),
}

impl From<Problem> for Halt {
    fn from(problem: Problem) -> Self {
        Self::Trouble(problem.detail().to_owned())
    }
}

/// Runs until it is dropped.
pub async fn run(plane: Arc<Plane>) {
    let mut untroubled = Instant::now();
    loop {
        tokio::time::sleep(TICK).await;
        let state = plane.store.state();
        let running = state.runtime.running().filter(|o| o.error.is_none() && plane.leads());
        let Some((old, step)) = running.and_then(|o| Some((o, o.step()?))) else {
            untroubled = Instant::now();
            continue;
        };
        let mut new = Operation { waiting: None, ..old.clone() };
        let result = attempt(&plane, &state, old, step).await;
        if !matches!(result, Err(Halt::Trouble(_))) {
            untroubled = Instant::now();
        }
        match result {
            Ok(()) => new.done.push(now()),
            Err(Halt::Wait(why)) => new.waiting = Some(why),
            Err(Halt::Slow(why)) if now() - old.done.last().unwrap_or(&old.started) > SLOW => {
                new.waiting = Some(why)
            }
            Err(Halt::Busy | Halt::Slow(_)) => {}
            Err(Halt::Trouble(_)) if untroubled.elapsed() < PATIENCE => {}
            Err(Halt::Trouble(why) | Halt::Failure(why)) => new.error = Some(why),
        }
        if new == *old || record(&plane, old, &new, step).await.is_err() {
            tokio::time::sleep(AGAIN).await;
        }
    }
}

async fn record(
    plane: &Plane,
    old: &Operation,
    new: &Operation,
    step: Step,
) -> Result<(), Problem> {
    let change = |state: &mut State| {
        let same = state.runtime.operations.last_mut().filter(|o| *o == old);
        *same.ok_or_else(|| Problem::missing("Another operation took its place"))? = new.clone();
        if step == Step::Forget && new.step().is_none() {
            state.accounts.clear();
            state.credentials.clear();
        }
        Ok(())
    };
    plane.change(change).await?;
    let (id, title) = (new.id, step.title());
    match (&new.error, &new.waiting) {
        (Some(why), _) => tracing::error!("Operation {id} failed at \"{title}\": {why}"),
        (_, Some(why)) => tracing::warn!("Operation {id} waits: {why}"),
        _ if new.done == old.done => {}
        _ => tracing::info!("Operation {id} at {} %: {title}", new.percent()),
    }
    Ok(())
}

async fn attempt(
    plane: &Plane,
    state: &State,
    operation: &Operation,
    step: Step,
) -> Result<(), Halt> {
    let mut nodes = plane.nodes().await;
    // One that was removed may still run, without a store.
    nodes.retain(|node| node["state"] == "ok" && !node["max_storage"].is_null());
    let replicas = state.runtime.settings.as_ref().map_or(0, |s| s.replicas);
    // What earlier steps found has to hold still: nodes come and go meanwhile.
    for (earlier, _) in operation.kind.steps().iter().take(operation.done.len() + 1) {
        check(*earlier, &nodes, replicas)?;
    }
    if let Some(node) = nodes.iter().find(|n| n["revision"].as_u64() < Some(state.revision)) {
        let name = &node["name"];
        return Err(Halt::Trouble(format!(
            "Node {name} does not apply the settings: look at its log"
        )));
    }
    match step {
        Step::Replicas => scale(plane, replicas).await,
        Step::Login => log_in(plane, state).await,
        Step::RoundTrip => round_trip(plane, replicas).await,
        Step::Streams => delete_streams(plane).await,
        _ => Ok(()),
    }
}

/// What a step wants of the nodes that answer.
fn check(step: Step, nodes: &[Value], replicas: usize) -> Result<(), Halt> {
    let fault = |key: &str| {
        nodes.iter().find_map(|n| Some(format!("{}: {}", n["name"].as_str()?, n[key].as_str()?)))
    };
    let missing = match step {
        Step::Stores => fault("store_fault"),
        Step::Listeners => fault("listen_fault"),
        Step::Accounts => fault("accounts_fault"),
        Step::Nodes if nodes.len() < replicas => Some(format!(
            "{} of {replicas} nodes are here. Start the others with the join command, or choose \
             fewer replicas",
            nodes.len()
        )),
        Step::Nodes if nodes.windows(2).any(|two| two[0]["version"] != two[1]["version"]) => {
            Some("The nodes run different versions: finish the upgrade".to_owned())
        }
        // Until they vote the cluster still depends on its first node.
        Step::Nodes if nodes.iter().filter(|n| n["votes"] == true).count() < replicas.min(3) => {
            return Err(Halt::Trouble(
                "Fewer than three nodes have a vote: see Cluster for one that is away".to_owned(),
            ));
        }
        _ => None,
    };
    missing.map_or(Ok(()), |why| Err(Halt::Wait(why)))
}

/// Gives the streams that follow the cluster's number of replicas that number.
async fn scale(plane: &Plane, replicas: usize) -> Result<(), Halt> {
    let snapshot = plane.look().await;
    let mut open = None;
    for s in
        snapshot.streams.iter().map(|row| &row.facts).filter(|s| s.follows_default && !s.sealed)
    {
        let (account, name) = (&s.account, &s.name);
        if s.replicas != replicas as i64 {
            let named =
                |e: Problem| Halt::Trouble(format!("Stream {name} in {account}: {}", e.detail()));
            let info = request(plane, account, &format!("STREAM.INFO.{name}"), &Value::Null).await;
            let mut config = info.map_err(named)?["config"].clone();
            config["num_replicas"] = replicas.into();
            request(plane, account, &format!("STREAM.UPDATE.{name}"), &config)
                .await
                .map_err(named)?;
            plane.tracker.forget();
        }
        if s.is_moving || s.peers.len() != replicas {
            open.get_or_insert_with(|| {
                format!(
                    "Stream {name} in {account} does not have its {replicas} replicas yet. Cluster \
                 shows how far they are, Alerts what holds them up"
                )
            });
        }
    }
    open.map_or(Ok(()), |why| Err(Halt::Slow(why)))
}

async fn log_in(plane: &Plane, state: &State) -> Result<(), Halt> {
    let key = plane.terms.sealing_key.as_deref();
    let mut own = state.credentials.iter().filter(|(_, c)| c.account == DEFAULT_ACCOUNT);
    let found = own.find_map(|(user, c)| Some((user, c.current.as_ref()?.reveal(key)?)));
    let sealed =
        "The first credential was sealed with another key: give all nodes the same sealing_key";
    let (user, password) = found.ok_or_else(|| Halt::Failure(sealed.to_owned()))?;
    plane.control.log_in(user, &password).await.map_err(|e| {
        let why = format!(
            "{user} cannot log in at {}: {e}. Look at its log and its configuration file",
            plane.name
        );
        if e.kind() == std::io::ErrorKind::PermissionDenied {
            Halt::Failure(why)
        } else {
            Halt::Trouble(why)
        }
    })
}

/// Whether it is the stream of the self-test, which lists leave out while an operation runs.
pub fn is_self_test(s: &StreamFacts) -> bool {
    s.name == SELF_TEST
        && s.description == ABOUT
        && ["$G", DEFAULT_ACCOUNT].contains(&s.account.as_str())
}

/// Deletes what an interrupted self-test has left.
async fn clean_up(plane: &Plane) -> Result<(), Problem> {
    for s in plane.control.registered().into_iter().filter(is_self_test) {
        request(plane, &s.account, &format!("STREAM.DELETE.{SELF_TEST}"), &Value::Null).await?;
    }
    Ok(())
}

async fn round_trip(plane: &Plane, replicas: usize) -> Result<(), Halt> {
    // Where no client is, it meets no limits and no subjects of others.
    let has_global = plane.control.accounts(Some("$G")).iter().any(|a| a.jetstream);
    let account = if has_global { "$G" } else { DEFAULT_ACCOUNT };
    let [create, get, delete] =
        ["CREATE", "MSG.GET", "DELETE"].map(|verb| format!("STREAM.{verb}.{SELF_TEST}"));
    clean_up(plane).await?;
    request(
        plane,
        account,
        &create,
        &json!({ "name": SELF_TEST, "description": ABOUT, "num_replicas": replicas }),
    )
    .await?;
    let text = now().to_string();
    let message =
        Message { subject: SELF_TEST.into(), payload: text.clone().into(), ..Message::default() };
    let ack = plane.control.ask(account, message, 10_000).await.unwrap_or_default();
    let stored = request(plane, account, &get, &json!({ "seq": 1 })).await.unwrap_or_default();
    request(plane, account, &delete, &Value::Null).await?;
    if stored["message"]["data"] != data_encoding::BASE64.encode(text.as_bytes()) {
        let ack = String::from_utf8_lossy(&ack.payload);
        return Err(Halt::Trouble(format!(
            "The test message did not come back; the answer to it was {ack:?}. Look at the \
             health of the stores"
        )));
    }
    Ok(())
}

async fn delete_streams(plane: &Plane) -> Result<(), Halt> {
    let mut is_done = true;
    clean_up(plane).await?;
    // Accounts of a file stay, and so do their streams.
    for account in plane.control.accounts(None).iter().filter(|a| a.source == "managed") {
        for name in stream_names(plane, &account.name) {
            // Another leader may have finished this, and messaging be enabled again.
            let is_wanted =
                plane.store.state().runtime.running().is_some_and(|o| o.kind == Change::Disable);
            if !is_wanted || !plane.leads() {
                return Err(Halt::Busy);
            }
            request(plane, &account.name, &format!("STREAM.DELETE.{name}"), &Value::Null).await?;
            is_done = false;
        }
    }
    plane.tracker.forget();
    if is_done { Ok(()) } else { Err(Halt::Busy) }
}
