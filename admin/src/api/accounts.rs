//! Accounts: who uses how much, and how to connect.

use super::credentials::{self, plain_name};
use super::jetstream::{
    Goal, Review, changed, confirmed, etag, goal, missing_account, stream_names,
};
use super::list::List;
use super::streams::tagged;
use super::{Call, Outcome, done, extend, json, strictly};
use crate::audit::Entry;
use crate::cluster::Question;
use crate::control::AccountFacts;
use crate::history::short;
use crate::plane::Plane;
use crate::problem::{Kind, Problem};
use crate::state::{Account, DEFAULT_ACCOUNT, State};
use crate::time::now;
use crate::tracker::Snapshot;
use serde_json::{Value, json};
use std::collections::HashMap;

/// Limits an account can have.
const LIMITS: [&str; 7] = [
    "max_connections",
    "max_subscriptions",
    "max_payload",
    "max_memory",
    "max_storage",
    "max_streams",
    "max_consumers",
];

/// `GET /accounts`
pub async fn list(call: Call) -> Outcome {
    let list = List::new(&call.query())?;
    let snapshot = call.look().await;
    let (traffic, state) = (traffic(&call.plane).await, call.plane.store.state());
    let all = call.plane.control.accounts(None);
    let mut rows: Vec<Value> =
        all.iter().map(|a| describe(a, &snapshot, &traffic, &state)).collect();
    if call.plane.is_managed() {
        // Nobody can log in there, unless a file says so.
        rows.retain(|row| row["name"] != "$G" || row["streams"] != 0 || row["connections"] != 0);
    }
    Ok(json(200, &Value::Object(list.without(&snapshot.partial).page(rows)?)))
}

/// Of each account on all servers: connections, subscriptions, messages in and out; and the last
/// two per second.
type Traffic = HashMap<String, ([u64; 4], Option<(f64, f64)>)>;

/// Asks all servers; rates are what changed since the last time.
pub async fn traffic(plane: &Plane) -> Traffic {
    let (told, _) = plane.ask_all::<Vec<(String, [u64; 4])>>(Question::Traffic).await;
    // Rates by server: one that comes or goes would look like a flood.
    let rows = told.iter().flat_map(|(node, all)| {
        all.iter().map(move |(name, n)| (format!("{node} {name}"), name, n))
    });
    let rates = plane.accounts.rates(rows.clone().map(|(key, _, n)| (key, n[2], n[3])), now());
    let mut all = Traffic::new();
    for (key, name, counted) in rows {
        let (counts, rate) = all.entry(name.clone()).or_default();
        counts.iter_mut().zip(counted).for_each(|(all, n)| *all += n);
        if let Some(more) = rates.get(&key) {
            let sum = rate.unwrap_or_default();
            *rate = Some((sum.0 + more.0, sum.1 + more.1.max(0.0)));
        }
    }
    all
}

fn describe(a: &AccountFacts, snapshot: &Snapshot, traffic: &Traffic, state: &State) -> Value {
    let ([connections, subscriptions, in_msgs, out_msgs], rate) =
        traffic.get(&a.name).copied().unwrap_or_default();
    let own = || snapshot.streams.iter().map(|row| &row.facts).filter(|s| s.account == a.name);
    let stored = |kind: &str| {
        own().filter(|s| s.storage == kind).map(|s| s.bytes * s.replicas as u64).sum::<u64>()
    };
    let credentials = || state.credentials.values().filter(|c| c.account == a.name);
    let made = state.accounts.get(&a.name);
    let mut row = json!({
        "name": a.name,
        "display_name": a.display_name,
        "description": "",
        "source": a.source,
        "shadowed": made.is_some() && a.source != "managed",
        "is_system": a.is_system,
        "connections": connections,
        "subscriptions": subscriptions,
        "in_msgs": in_msgs,
        "out_msgs": out_msgs,
        "in_msgs_per_s": rate.map(|r| short(r.0)),
        "out_msgs_per_s": rate.map(|r| short(r.1)),
        "streams": own().count(),
        "consumers": own().map(|s| s.consumers.len()).sum::<usize>(),
        "memory": stored("memory"),
        "storage": stored("file"),
        "jetstream": a.jetstream,
        "credentials": credentials().filter(|c| c.current.is_some()).count(),
        "rotating": credentials().any(|c| c.passwords(now()).count() > 1),
    });
    for name in LIMITS {
        let limit = a.limits.iter().find(|(of, _)| *of == name);
        row[name] = limit.map_or(Value::Null, |(_, n)| (*n).into());
    }
    if let Some(made) = made.filter(|_| a.source == "managed") {
        extend(&mut row, json!(made));
        row["etag"] = tag(made).into();
    }
    row
}

fn tag(account: &Account) -> String {
    etag(&Value::Null, &json!(account))
}

/// The account of the path.
pub fn facts(call: &Call) -> Result<AccountFacts, Problem> {
    let name = &call.params[0];
    call.plane.control.accounts(Some(name)).pop().ok_or_else(|| missing_account(name))
}

async fn read(call: &Call) -> Result<Value, Problem> {
    let account = facts(call)?;
    let (snapshot, traffic) = (call.look().await, traffic(&call.plane).await);
    let mut document = describe(&account, &snapshot, &traffic, &call.plane.store.state());
    extend(&mut document, account.details.unwrap_or_default());
    Ok(document)
}

/// `GET /accounts/{a}`
pub async fn get(call: Call) -> Outcome {
    Ok(tagged(200, &read(&call).await?))
}

/// Refuses where an operator or an auth service decides on all logins.
pub fn decides_logins(call: &Call) -> Result<(), Problem> {
    match call.plane.control.system()["logins_decided_by"].as_str() {
        Some(who) => Err(Problem::new(
            Kind::ManagedElsewhere,
            format!("Accounts and users of this server come from {who}: make them there"),
        )),
        None => Ok(()),
    }
}

/// The account is not the console's.
pub fn configured(name: &str) -> Problem {
    Problem::new(
        Kind::ManagedElsewhere,
        format!("The account {name} comes from the configuration: change it there"),
    )
}

/// `PUT /accounts/{a}`
pub async fn put(call: Call) -> Outcome {
    decides_logins(&call)?;
    if facts(&call).is_ok_and(|a| a.source != "managed") {
        return Err(configured(&call.params[0]));
    }
    let name = plain_name("an account", &call.params[0])?;
    let wanted: Account = strictly(call.body()?)?;
    let new = json!(wanted);
    for (key, value) in new.as_object().into_iter().flatten() {
        let (least, most) = if ["max_storage", "max_memory"].contains(&key.as_str()) {
            (0, 1 << 53)
        } else {
            (1, i64::from(i32::MAX))
        };
        if value.as_i64().is_some_and(|n| !(least..=most).contains(&n)) {
            return Err(Problem::invalid(format!(
                "{key} is between {least} and {most}, or null for no limit"
            )));
        }
        if value.as_str().is_some_and(|text| text.len() > 500) {
            return Err(Problem::invalid(format!("{key} has at most 500 bytes")));
        }
    }
    let change = |state: &mut State| {
        let goal = goal(&call, state.accounts.get(name).map(tag).as_deref())?;
        Ok((goal, state.accounts.insert(name.to_owned(), wanted.clone()).unwrap_or_default()))
    };
    let (goal, old) = call.change(change).await?;
    let changes = changed(&json!(old), &new);
    if call.is_rehearsal() {
        let warnings = exceeded(&read(&call).await.unwrap_or_default(), &new);
        return Review { changes, warnings, result: new, ..Review::default() }.answer();
    }
    let (action, said, status) =
        if goal == Goal::Create { ("create", "Created", 201) } else { ("edit", "Changed", 200) };
    call.note(entry(action, said, name, changes));
    Ok(tagged(status, &read(&call).await?))
}

/// New limits that are below what an account uses.
fn exceeded(used: &Value, limits: &Value) -> Vec<Value> {
    let all = [
        (
            "connections",
            "More clients are connected than the new limit allows: the newest can be cut off.",
        ),
        (
            "streams",
            "It has more streams than the new limit allows: they stay, new ones are refused.",
        ),
        (
            "storage",
            "It stores more than the new limit allows: publishes to its file streams can be refused.",
        ),
        (
            "memory",
            "It holds more in memory than the new limit allows: publishes there can be refused.",
        ),
    ];
    let is_over = |key: &str| {
        limits[format!("max_{key}")].as_u64().is_some_and(|max| used[key].as_u64() > Some(max))
    };
    all.iter()
        .filter(|(key, _)| is_over(key))
        .map(|(key, text)| json!({ "code": format!("over_{key}"), "message": text }))
        .collect()
}

fn entry(action: &'static str, said: &str, name: &str, changes: Vec<Value>) -> Entry {
    let (object, text) = (format!("account {name}"), format!("{said} account {name}"));
    Entry { action, object, account: name.to_owned(), text, changes }
}

/// `DELETE /accounts/{a}`
pub async fn delete(call: Call) -> Outcome {
    let (name, account) = (&call.params[0], read(&call).await?);
    confirmed(&call, name)?;
    let change = |state: &mut State| {
        state.accounts.remove(name).ok_or_else(|| configured(name))?;
        state.credentials.retain(|_, c| c.account != *name);
        let detail = match stream_names(&call.plane, name).first() {
            _ if account["shadowed"] == true => return Ok(()),
            _ if name == DEFAULT_ACCOUNT && call.plane.is_managed() => {
                format!("The account {name} stays while messaging is enabled")
            }
            Some(stream) => {
                format!("{name} still has streams, {stream} among them: delete those first")
            }
            None => return Ok(()),
        };
        Err(Problem::new(Kind::Prerequisite, detail))
    };
    call.change(change).await?;
    if call.is_rehearsal() {
        let impact = [0, 0, 0, account["connections"].as_u64().unwrap_or_default()];
        return Review { impact, ..Review::default() }.answer();
    }
    call.finish(entry("delete", "Deleted", name, Vec::new()), done())
}

/// `GET /accounts/{a}/connection`
pub async fn connection(call: Call) -> Outcome {
    let account = facts(&call)?;
    let system = super::server::describe(&call);
    let url = system["client_urls"][0].as_str().unwrap_or("nats://127.0.0.1:4222").to_owned();
    let (host, port) =
        url.split_once("://").and_then(|(_, at)| at.rsplit_once(':')).unwrap_or((&url, "4222"));
    let mut users = credentials::users(&call, &account.name);
    users.extend(account.details.iter().filter_map(|d| d["users"].as_array()).flatten().cloned());
    let login =
        system["auth_required"] == true && !(account.name == "$G" && system["anonymous"] == true);
    let query = call.query();
    let chosen = users.iter().find(|u| u["name"] == query.get("user")).or(users.first());
    let user = chosen.and_then(|u| u["name"].as_str()).unwrap_or("USER").to_owned();
    let mut examples = examples(&url, login.then_some(&user));
    if let (Value::Array(all), Some(url)) = (&mut examples, system["websocket_urls"][0].as_str()) {
        let with =
            if login { format!(", user: {user:?}, pass: \"PASSWORD\"") } else { String::new() };
        all.push(json!({ "id": "browser", "title": "Browser", "code": format!(
            "import {{ wsconnect }} from \"@nats-io/nats-core\";\n\nconst nc = await wsconnect({{ servers: {url:?}{with} }});\nnc.publish(\"hello.world\", \"Hello\");"
        ) }));
    }
    Ok(json(
        200,
        &json!({
            "host": host,
            "port": port.parse::<u16>().ok(),
            "urls": system["client_urls"],
            "websocket_urls": system["websocket_urls"],
            "auth_required": login,
            "users": users,
            "user": chosen,
            "examples": examples,
        }),
    ))
}

/// How to connect with the usual clients. The password is a placeholder: only revealing
/// tells it.
fn examples(url: &str, user: Option<&String>) -> Value {
    let cli = user.map_or(String::new(), |u| format!(" --user {u} --password PASSWORD"));
    let with = |text: &dyn Fn(&str) -> String| user.map_or(String::new(), |u| text(u));
    let node = with(&|u| format!(", user: {u:?}, pass: \"PASSWORD\""));
    let python = with(&|u| format!(", user={u:?}, password=\"PASSWORD\""));
    let go = with(&|u| format!(", nats.UserInfo({u:?}, \"PASSWORD\")"));
    let rust = match user {
        Some(u) => format!(
            "async_nats::ConnectOptions::with_user_and_password({u:?}.into(), \"PASSWORD\".into())\n    .connect({url:?})\n    .await?"
        ),
        None => format!("async_nats::connect({url:?}).await?"),
    };
    json!([
        { "id": "cli", "title": "CLI", "code": format!("nats --server {url}{cli} sub 'hello.>'") },
        { "id": "node", "title": "Node", "code": format!(
            "import {{ connect }} from \"@nats-io/transport-node\";\n\nconst nc = await connect({{ servers: {url:?}{node} }});\nnc.publish(\"hello.world\", \"Hello\");\nawait nc.drain();"
        ) },
        { "id": "python", "title": "Python", "code": format!(
            "import asyncio, nats\n\nasync def main():\n    nc = await nats.connect({url:?}{python})\n    await nc.publish(\"hello.world\", b\"Hello\")\n    await nc.drain()\n\nasyncio.run(main())"
        ) },
        { "id": "rust", "title": "Rust", "code": format!(
            "let client = {rust};\nclient.publish(\"hello.world\", \"Hello\".into()).await?;\nclient.flush().await?;"
        ) },
        { "id": "go", "title": "Go", "code": format!(
            "nc, err := nats.Connect({url:?}{go})\nif err != nil {{\n\tlog.Fatal(err)\n}}\ndefer nc.Drain()\nnc.Publish(\"hello.world\", []byte(\"Hello\"))"
        ) },
    ])
}
