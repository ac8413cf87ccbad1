//! Users of the console and API tokens.

use super::jetstream::changed;
use super::list::List;
use super::session::{hashed, keep};
use super::{Call, Outcome, done, json};
use crate::audit::Entry;
use crate::problem::{Kind, Problem};
use crate::session::{Role, Source, digest, secret};
use crate::state::State;
use crate::time::{SECOND, now, written};
use crate::users::{MAX, Token, User, verify};
use serde::Deserialize;
use serde_json::{Value, json};

/// `GET /users`
pub async fn users(call: Call) -> Outcome {
    let plane = &call.plane;
    let row = |name: &str, role: Role, may_read: bool, source: &str, created: i64| {
        json!({
            "name": name, "role": role.name(), "may_read_payload": may_read, "source": source,
            "created_at": written(created),
            "last_seen_at": written(plane.sessions.last_seen(name)),
        })
    };
    let configured = plane.control.users();
    let mut rows: Vec<Value> = configured
        .iter()
        .map(|u| row(&u.name, u.role, u.role >= Role::Operator, "config", 0))
        .collect();
    let state = plane.store.state();
    let made = state.users.iter().filter(|u| !configured.iter().any(|c| c.name == u.name));
    rows.extend(made.map(|u| row(&u.name, u.role, u.may_read_payload, "console", u.created)));
    Ok(json(200, &Value::Object(List::new(&call.query())?.page(rows)?)))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    role: Role,
    may_read_payload: Option<bool>,
    password: Option<String>,
}

/// A user of the configuration is changed there.
pub fn not_configured(call: &Call, name: &str) -> Result<(), Problem> {
    if call.plane.control.users().iter().any(|u| u.name == name) {
        let detail = format!("{name} is written in the configuration file: change it there");
        return Err(Problem::new(Kind::ManagedElsewhere, detail));
    }
    Ok(())
}

/// Somebody has to be able to make users.
fn has_admin(call: &Call, state: &State) -> Result<(), Problem> {
    let configured = call.plane.control.users();
    let left = state.users.iter().any(|u| u.role == Role::Admin)
        || configured.iter().any(|u| u.role == Role::Admin);
    let detail = "This is the last admin: make another one first";
    if left { Ok(()) } else { Err(Problem::new(Kind::Prerequisite, detail)) }
}

/// `PUT /users/{name}`
pub async fn put_user(call: Call) -> Outcome {
    let name = call.params[0].clone();
    let wanted: Wanted = call.body()?;
    not_configured(&call, &name)?;
    let password = match wanted.password {
        Some(password) => Some(hashed(&call, &name, password).await?),
        None => None,
    };
    let may_read = wanted.may_read_payload.unwrap_or(false) || wanted.role >= Role::Operator;
    let before = call
        .change(|state| {
            let old = state.users.iter().position(|u| u.name == name);
            let before = old.map(|at| rights(&state.users[at]));
            match (old, password.clone()) {
                (Some(at), password) => {
                    let user = &mut state.users[at];
                    (user.role, user.may_read_payload) = (wanted.role, may_read);
                    user.password = password.unwrap_or_else(|| user.password.clone());
                }
                (None, None) => return Err(Problem::invalid("A new user needs a password")),
                (None, Some(_)) if state.users.len() >= MAX => {
                    return Err(Problem::invalid(format!("There can be {MAX} users")));
                }
                (None, Some(password)) => state.users.push(User {
                    name: name.clone(),
                    password,
                    role: wanted.role,
                    may_read_payload: may_read,
                    created: now(),
                }),
            }
            has_admin(&call, state)?;
            Ok(before)
        })
        .await?;
    let (action, said, status) =
        if before.is_none() { ("create", "Made", 201) } else { ("edit", "Changed", 200) };
    let body = json!({ "name": name, "role": wanted.role, "may_read_payload": may_read });
    let mut answer = json(status, &body);
    if let Some(hash) = &password {
        keep(&call, &name, hash, &mut answer).await;
    }
    call.finish(entry(action, "user", &name, said, [json!(before), body]), answer)
}

fn rights(user: &User) -> Value {
    json!({ "name": user.name, "role": user.role, "may_read_payload": user.may_read_payload })
}

fn entry(
    action: &'static str,
    what: &str,
    name: &str,
    said: &str,
    [from, to]: [Value; 2],
) -> Entry {
    Entry {
        action,
        object: format!("{what} {name}"),
        account: String::new(),
        text: format!("{said} {what} {name} of the console"),
        changes: changed(&from, &to),
    }
}

/// `DELETE /users/{name}`
pub async fn delete_user(call: Call) -> Outcome {
    let name = &call.params[0];
    not_configured(&call, name)?;
    call.change(|state| {
        let before = state.users.len();
        state.users.retain(|u| u.name != *name);
        if state.users.len() == before {
            return Err(Problem::missing(format!("There is no user {name}")));
        }
        has_admin(&call, state)
    })
    .await?;
    call.finish(
        entry("delete", "user", name, "Deleted", [json!({ "name": name }), Value::Null]),
        done(),
    )
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Passwords {
    current: String,
    password: String,
}

/// `PUT /me/password`
pub async fn password(call: Call) -> Outcome {
    let Passwords { current, password } = call.body()?;
    let name = call.who.as_ref().map(|w| w.name.clone()).unwrap_or_default();
    not_configured(&call, &name)?;
    if call.who.as_ref().is_none_or(|who| who.source != Source::Console) {
        return Err(Problem::new(Kind::Forbidden, "An API token has no password"));
    }
    let (hash, keys) = (call.plane.hash_of(&name), [name.as_str()]);
    let turn = call.plane.checking.acquire().await;
    if let wait @ 1.. = call.plane.attempts.wait(&keys, now()) {
        let detail = format!("Too many wrong passwords; try again in {wait} s");
        return Err(Problem::new(Kind::TooManyRequests, detail).retry_after(wait));
    }
    let right = tokio::task::spawn_blocking(move || verify(&current, hash.as_deref())).await;
    drop(turn);
    if !right.unwrap_or(false) {
        call.plane.attempts.failed(&keys, now());
        return Err(Problem::new(Kind::Forbidden, "The current password is another one"));
    }
    let hash = hashed(&call, &name, password).await?;
    call.change(|state| {
        let user = state.users.iter_mut().find(|u| u.name == name);
        user.ok_or_else(|| Problem::missing("The user is gone"))?.password = hash.clone();
        Ok::<_, Problem>(())
    })
    .await?;
    let mut answer = done();
    keep(&call, &name, &hash, &mut answer).await;
    call.finish(entry("edit", "user", &name, "Changed the password of", Default::default()), answer)
}

fn shown(call: &Call, t: &Token) -> Value {
    let used = call.plane.tokens_used.lock().get(&t.id).copied().unwrap_or_default();
    json!({
        "id": t.id, "name": t.name, "role": t.role.name(), "created_at": written(t.created),
        "expires_at": written(t.expires), "last_used_at": written(used),
        "created_by": t.created_by,
    })
}

/// `GET /tokens`
pub async fn tokens(call: Call) -> Outcome {
    let rows = call.plane.store.state().tokens.iter().map(|t| shown(&call, t)).collect();
    Ok(json(200, &Value::Object(List::new(&call.query())?.page(rows)?)))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewToken {
    name: String,
    role: Role,
    expires_in_s: Option<u32>,
}

/// `POST /tokens`
pub async fn add_token(call: Call) -> Outcome {
    let NewToken { name, role, expires_in_s } = call.body()?;
    if name.is_empty() || name.len() > 64 || name.chars().any(char::is_control) {
        return Err(Problem::invalid("name needs 1 to 64 characters"));
    }
    let (secret, id) = (secret(), secret());
    let Some(digest) = digest(&secret) else {
        return Err(Problem::new(Kind::Internal, "The machine has no randomness"));
    };
    let token = Token {
        id: id.chars().take(12).collect(),
        name,
        role,
        digest: data_encoding::HEXLOWER.encode(&digest),
        created_by: call.who.as_ref().map(|w| w.name.clone()).unwrap_or_default(),
        created: now(),
        expires: expires_in_s.map_or(0, |s| now() + i64::from(s) * SECOND),
    };
    let mut body = shown(&call, &token);
    body["secret"] = format!("gust_{secret}").into();
    let name = token.name.clone();
    call.change(|state| {
        // What has ended makes room.
        state.tokens.retain(|t| t.expires == 0 || t.expires > now());
        if state.tokens.len() >= MAX {
            return Err(Problem::invalid(format!("There can be {MAX} tokens")));
        }
        state.tokens.push(token.clone());
        Ok(())
    })
    .await?;
    call.finish(
        entry("create", "token", &name, "Made", [Value::Null, json!({ "role": role })]),
        json(201, &body),
    )
}

/// `DELETE /tokens/{id}`
pub async fn delete_token(call: Call) -> Outcome {
    let id = &call.params[0];
    let name = call
        .change(|state| {
            let at = state.tokens.iter().position(|t| t.id == *id);
            let at = at.ok_or_else(|| Problem::missing(format!("There is no token {id}")))?;
            Ok::<_, Problem>(state.tokens.remove(at).name)
        })
        .await?;
    call.finish(
        entry("delete", "token", &name, "Revoked", [json!({ "name": name }), Value::Null]),
        done(),
    )
}
