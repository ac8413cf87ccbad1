//! Logging in and out, and the first user.

use super::{Call, Outcome, done, json};
use crate::audit::Entry;
use crate::cluster::Question;
use crate::http::{Response, header};
use crate::problem::{Kind, Problem};
use crate::session::{Role, Source, Who, digest};
use crate::state::State;
use crate::time::{self, now};
use crate::users::{self, User};
use hyper::header::HeaderValue;
use serde::Deserialize;
use serde_json::json;

/// `GET /session`
pub async fn state(call: Call) -> Outcome {
    let secret = call.plane.session(&call.request);
    Ok(describe(&call, call.who.as_ref(), secret, 200))
}

fn describe(call: &Call, who: Option<&Who>, secret: &str, status: u16) -> Response {
    let plane = &call.plane;
    let state = match who {
        Some(_) => "open",
        None if plane.setup().is_some() => "setup",
        None => "login",
    };
    let expires = plane.sessions.find(secret, |user| plane.hash_of(user)).map_or(0, |(_, at)| at);
    let system = plane.control.system();
    let user = who.map(|who| {
        json!({
            "name": who.name,
            "role": who.role.name(),
            "may_read_payload": who.may_read_payload,
            "source": who.source.name(),
        })
    });
    json(
        status,
        &json!({
            "state": state,
            "server_name": system["server_name"],
            "version": system["version"],
            "user": user,
            "expires_at": time::written(expires),
            "plaintext": plane.terms.plaintext,
        }),
    )
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LogIn {
    username: String,
    password: String,
}

/// `POST /session`
pub async fn log_in(call: Call) -> Outcome {
    let LogIn { username, password } = call.body()?;
    let plane = call.plane.clone();
    let address = call.request.peer.ip().to_string();
    let keys = [username.as_str(), address.as_str()];
    let refuse = |wait: u64| {
        let detail = format!("Too many log-ins failed; try again in {wait} s");
        Problem::new(Kind::TooManyRequests, detail).retry_after(wait)
    };
    // Who guesses from many connections at once waits in the same line.
    let turn = plane.checking.acquire().await;
    match plane.attempts.wait(&keys, now()) {
        0 => {}
        wait => return Err(refuse(wait)),
    }
    let hash = plane.hash_of(&username);
    let checked = hash.clone().unwrap_or_default();
    let matching = tokio::task::spawn_blocking(move || users::verify(&password, hash.as_deref()));
    let matches = matching.await.unwrap_or(false);
    drop(turn);
    let Some(who) = plane.user(&username).filter(|_| matches) else {
        plane.attempts.failed(&keys, now());
        tracing::warn!("{address} - Console log-in failed for {username:?}");
        return Err(Problem::new(Kind::Unauthenticated, "Name or password is wrong"));
    };
    plane.attempts.succeeded(&keys);
    tracing::info!("{address} - Console log-in of {username:?}");
    Ok(begin(&call, &who, &checked, 200).await)
}

/// Answers with a new session: one that was there before is worth nothing.
async fn begin(call: &Call, who: &Who, hash: &str, status: u16) -> Response {
    let secret = replace(call, &who.name, hash).await;
    let mut response = describe(call, Some(who), &secret, status);
    set_cookie(call, &mut response, &secret, "");
    response
}

async fn replace(call: &Call, user: &str, hash: &str) -> String {
    let plane = &call.plane;
    plane.sessions.end(plane.session(&call.request));
    let secret = plane.sessions.begin(user, hash);
    plane.share_sessions().await;
    secret
}

/// The password of `user` has this hash now, which ends their sessions. If they changed it
/// themselves, they get a new one.
pub async fn keep(call: &Call, user: &str, hash: &str, response: &mut Response) {
    let is_own =
        call.who.as_ref().is_some_and(|who| who.name == user && who.source == Source::Console);
    if is_own && !call.is_rehearsal() {
        set_cookie(call, response, &replace(call, user, hash).await, "");
    }
}

fn set_cookie(call: &Call, response: &mut Response, secret: &str, more: &str) {
    let secure = if call.plane.terms.encrypted { "; Secure" } else { "" };
    let name = call.plane.cookie();
    let cookie = format!("{name}={secret}; Path=/; HttpOnly; SameSite=Strict{secure}{more}");
    if let Ok(cookie) = HeaderValue::try_from(cookie) {
        response.reply.headers.push((header::SET_COOKIE, cookie));
    }
}

/// `DELETE /session`
pub async fn log_out(call: Call) -> Outcome {
    if call.plane.sessions.end(call.plane.session(&call.request)) {
        call.plane.share_sessions().await;
    }
    let mut response = done();
    set_cookie(&call, &mut response, "", "; Max-Age=0");
    Ok(response)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SetUp {
    token: String,
    username: String,
    password: String,
}

/// `POST /setup`
pub async fn set_up(call: Call) -> Outcome {
    let SetUp { token, username, password } = call.body()?;
    let plane = call.plane.clone();
    if plane.setup().is_none() {
        return reset(&call, &token, username, password).await;
    }
    // 256 random bits are not guessed, and digests take the same time to compare.
    let asked = Question::Setup(digest(&token).unwrap_or_default());
    if !plane.ask_all::<bool>(asked).await.0.iter().any(|(_, is_its)| *is_its) {
        let detail = "This is not the token of this start; the newest is in the server's log";
        return Err(Problem::new(Kind::Forbidden, detail));
    }
    let user = admin(&username, hashed(&call, &username, password).await?);
    plane
        .change(|state| {
            if !state.users.is_empty() {
                return Err(Problem::new(Kind::Prerequisite, "There is a user already: log in"));
            }
            state.users.push(user.clone());
            Ok(())
        })
        .await?;
    let who = plane.user(&username).ok_or_else(|| Problem::missing("The user is gone"))?;
    let (object, text) =
        (format!("user {username}"), "Became the first admin of the console".to_owned());
    plane.audit.note(Some(&who), Entry { action: "create", object, text, ..Entry::default() });
    Ok(begin(&call, &who, &user.password, 201).await)
}

/// Sets the password of a user, or makes an admin of a new name, for a token of [`crate::reset`].
async fn reset(call: &Call, token: &str, name: String, password: String) -> Outcome {
    let plane = &call.plane;
    present(call, token, false).await?;
    // Neither a name or password that will not do nor a missing quorum costs the token.
    super::people::not_configured(call, &name)?;
    let hash = hashed(call, &name, password).await?;
    plane.store.change(|_| Ok(())).await?;
    present(call, token, true).await?;
    let change = |state: &mut State| match state.users.iter_mut().find(|u| u.name == name) {
        Some(user) => {
            user.password.clone_from(&hash);
            Ok("Set a new password")
        }
        None => {
            state.users.push(admin(&name, hash.clone()));
            Ok("Became an admin of the console")
        }
    };
    let text = format!("{} with gust admin reset-password", call.change(change).await?);
    let who = plane.user(&name).ok_or_else(|| Problem::missing("The user is gone"))?;
    let object = format!("user {name}");
    plane.audit.note(Some(&who), Entry { action: "reset", object, text, ..Entry::default() });
    Ok(begin(call, &who, &hash, 200).await)
}

/// Asks all servers for a token of [`crate::reset`]. Anybody can cause that, so who fails waits.
async fn present(call: &Call, token: &str, spend: bool) -> Result<(), Problem> {
    let (plane, address) = (&call.plane, call.request.peer.ip());
    // Not the key of log-ins: who is locked out has failed at those.
    let key = format!("reset {address}");
    if let wait @ 1.. = plane.attempts.wait(&[&key], now()) {
        let detail = format!("Too many wrong tokens; try again in {wait} s");
        return Err(Problem::new(Kind::TooManyRequests, detail).retry_after(wait));
    }
    // Counted first, so that many at once do not all get through.
    plane.attempts.failed(&[&key], now());
    let asked = Question::Reset { digest: digest(token).unwrap_or_default(), spend };
    if plane.ask_all::<bool>(asked).await.0.iter().any(|(_, is_its)| *is_its) {
        plane.attempts.succeeded(&[&key]);
        return Ok(());
    }
    tracing::warn!("{address} - Console refused a token to reset a password");
    let detail = "There is a user already, and this token is unknown, used or too old. Log in, or \
                  get a new one with gust admin reset-password";
    Err(Problem::new(Kind::Prerequisite, detail))
}

fn admin(name: &str, password: String) -> User {
    let name = name.to_owned();
    User { name, password, role: Role::Admin, may_read_payload: true, created: now() }
}

/// The hash of a new password, if name and password will do.
pub async fn hashed(call: &Call, name: &str, password: String) -> Result<String, Problem> {
    if name.is_empty() || name.len() > 64 || name.chars().any(char::is_control) {
        return Err(Problem::invalid("username needs 1 to 64 characters"));
    }
    // bcrypt looks at no more than 72 bytes.
    if !(10..=72).contains(&password.len()) {
        return Err(Problem::invalid("password needs 10 to 72 bytes"));
    }
    let _turn = call.plane.checking.acquire().await;
    let hashing = tokio::task::spawn_blocking(move || users::hash(&password));
    let hash = hashing.await.unwrap_or_else(|e| Err(e.to_string()));
    hash.map_err(|e| Problem::new(Kind::Internal, format!("The password was not taken: {e}")))
}
