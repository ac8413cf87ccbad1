//! Credentials of clients. A password leaves in two answers only: that of the request that
//! generated it, and that of a reveal, which is noted in the audit.

use super::accounts::{configured, decides_logins, facts};
use super::jetstream::{Goal, Review, changed, confirmed, etag, goal, token};
use super::list::List;
use super::streams::tagged;
use super::{Call, Outcome, done, json};
use crate::audit::Entry;
use crate::cluster::Question;
use crate::credential::{Credential, Password, Template};
use crate::problem::{Kind, Problem};
use crate::state::State;
use crate::time::{SECOND, now, written};
use serde::Deserialize;
use serde_json::{Value, json};

/// How long the old password counts after a rotation unless said otherwise, and at most; seconds.
const OVERLAP: (u32, u32) = (24 * 3600, 90 * 24 * 3600);
/// Subjects of a producer.
const MAX_SUBJECTS: usize = 64;

/// A name that needs no quoting in a URL, a subject, a path or a shell.
pub fn plain_name<'a>(of: &str, name: &'a str) -> Result<&'a str, Problem> {
    let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    if is_plain && name.len() <= 64 && name.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        return Ok(name);
    }
    Err(Problem::invalid(format!(
        "{name:?} cannot be the name of {of}: begin with a letter or digit, then up to 63 of \
         these, - and _"
    )))
}

/// A user name that the configuration does not have.
pub fn free_name<'a>(call: &Call, name: &'a str) -> Result<&'a str, Problem> {
    if call.plane.control.has_user(name) {
        return Err(Problem::new(
            Kind::NameInUse,
            format!("The configuration has a user {name}: choose another name"),
        ));
    }
    plain_name("a credential", name)
}

/// What is kept of a new password, and its text if it was generated.
pub async fn password(
    call: &Call,
    typed: Option<String>,
) -> Result<(Option<String>, Password), Problem> {
    let (key, is_generated) = (call.plane.terms.sealing_key.clone(), typed.is_none());
    let _turn = call.plane.checking.acquire().await;
    let made = tokio::task::spawn_blocking(move || Password::new(typed, key.as_deref())).await;
    let (text, kept) = made.map_err(|e| Problem::new(Kind::Internal, e.to_string()))??;
    Ok((is_generated.then_some(text), kept))
}

/// Refuses who would come by a password to more than their role gives.
fn may_hold(call: &Call) -> Result<(), Problem> {
    let account = facts(call)?;
    super::messages::may_enter(call, &account.name)?;
    // A store that had streams before it was managed has them in the global account.
    let is_taken_over = account.name == "$G" && call.plane.is_managed();
    if !account.is_system && !is_taken_over && account.source != "managed" {
        return Err(configured(&account.name));
    }
    Ok(())
}

fn missing(call: &Call) -> Problem {
    Problem::missing(format!("{} has no credential {}", call.params[0], call.params[1]))
}

/// The credential of the path.
fn find(call: &Call) -> Result<Credential, Problem> {
    let found = call.plane.store.state().credentials.get(&call.params[1]).cloned();
    found.filter(|c| c.account == call.params[0]).ok_or_else(|| missing(call))
}

fn find_mut<'s>(call: &Call, state: &'s mut State) -> Result<&'s mut Credential, Problem> {
    let found = state.credentials.get_mut(&call.params[1]);
    found.filter(|c| c.account == call.params[0]).ok_or_else(|| missing(call))
}

fn unsealed(call: &Call, c: &Credential) -> Option<String> {
    c.current.as_ref()?.reveal(call.plane.terms.sealing_key.as_deref())
}

fn tag(c: &Credential) -> String {
    etag(&c.created.into(), &json!(c.template))
}

fn state_of(c: &Credential) -> &'static str {
    ["revoked", "active", "rotating"][c.passwords(now()).count()]
}

/// Those of an account that can log in, the oldest first.
pub fn users(call: &Call, account: &str) -> Vec<Value> {
    let state = call.plane.store.state();
    let mut own: Vec<_> = state
        .credentials
        .iter()
        .filter(|(_, c)| c.account == account && c.current.is_some())
        .collect();
    own.sort_by_key(|(_, c)| c.created);
    own.iter().map(|(name, c)| json!({ "name": name, "kind": "managed", "revealable": unsealed(call, c).is_some() })).collect()
}

type Logins = Vec<(u64, i64, String)>;

async fn logins(call: &Call) -> Logins {
    call.plane
        .ask_all::<Logins>(Question::Logins)
        .await
        .0
        .into_iter()
        .flat_map(|(_, all)| all)
        .collect()
}

fn describe(call: &Call, name: &str, c: &Credential, logins: &Logins) -> Value {
    let secrets = c.passwords(now()).zip(["current", "previous"]).map(|(p, slot)| {
        let last = logins.iter().filter(|(id, ..)| *id == p.id).max();
        json!({
            "slot": slot, "created_at": written(p.created), "expires_at": written(p.expires),
            "last_used_at": last.map(|l| written(l.1)), "last_used_by": last.map(|l| &l.2),
        })
    });
    let permissions = c
        .template
        .permissions()
        .map(|[publish, subscribe]| json!({ "publish": publish, "subscribe": subscribe }));
    let state = if call.plane.control.has_user(name) { "shadowed" } else { state_of(c) };
    json!({
        "username": name, "account": c.account, "template": c.template, "permissions": permissions,
        "state": state, "secrets": secrets.collect::<Value>(), "created_at": written(c.created),
        "revealable": unsealed(call, c).is_some(), "etag": tag(c),
    })
}

/// `GET /accounts/{a}/credentials`
pub async fn list(call: Call) -> Outcome {
    let (account, logins, state) =
        (facts(&call)?.name, logins(&call).await, call.plane.store.state());
    let own = state.credentials.iter().filter(|(_, c)| c.account == account);
    let rows = own.map(|(name, c)| describe(&call, name, c, &logins)).collect();
    Ok(json(200, &Value::Object(List::new(&call.query())?.page(rows)?)))
}

/// `GET …/credentials/{u}`
pub async fn get(call: Call) -> Outcome {
    Ok(tagged(200, &describe(&call, &call.params[1], &find(&call)?, &logins(&call).await)))
}

fn entry(call: &Call, action: &'static str, said: &str, changes: Vec<Value>) -> Entry {
    let (account, name) = (call.params[0].clone(), &call.params[1]);
    Entry {
        action,
        object: format!("credential {name}"),
        text: format!("{said} credential {name} of {account}"),
        account,
        changes,
    }
}

/// Ends a change from `old` to `new`; `generated` is told this once.
async fn finish(
    call: &Call,
    (action, said): (&'static str, &str),
    (old, new): (Option<Credential>, Credential),
    generated: Option<String>,
) -> Outcome {
    let brief = |c: &Credential| json!({ "template": c.template, "state": state_of(c) });
    let changes = changed(&json!(old.as_ref().map(brief)), &brief(&new));
    let mut body = describe(call, &call.params[1], &new, &logins(call).await);
    if call.is_rehearsal() {
        let ends = action == "rotate" && old.is_some_and(|c| state_of(&c) == "rotating");
        let text =
            "The password from before the last rotation ends now, and its connections with it.";
        let warnings =
            ends.then(|| json!({ "code": "ends_previous", "message": text })).into_iter().collect();
        return Review { changes, warnings, result: body, ..Review::default() }.answer();
    }
    let revision = call.plane.store.state().revision;
    let (told, mut partial) = call.plane.ask_all::<bool>(Question::Apply(revision)).await;
    partial.extend(told.into_iter().filter(|(_, is_in_force)| !is_in_force).map(|(node, _)| node));
    body["partial"] = partial.into();
    if let Some(text) = generated {
        body["password"] = text.into();
    }
    call.finish(
        entry(call, action, said, changes),
        tagged(if old.is_none() { 201 } else { 200 }, &body),
    )
}

fn check(template: &Template) -> Result<(), Problem> {
    let is_subject = |s: &String| {
        let words = s.strip_suffix(".>").unwrap_or(s);
        s.len() <= 255
            && (s == ">"
                || words
                    .split('.')
                    .all(|w| w == "*" || token("subject", &w.replace('/', "_")).is_ok()))
    };
    match template {
        Template::Producer { subjects }
            if !(1..=MAX_SUBJECTS).contains(&subjects.len())
                || !subjects.iter().all(is_subject) =>
        {
            Err(Problem::invalid(format!(
                "A producer needs 1 to {MAX_SUBJECTS} subjects like orders.new, orders.* or orders.>"
            )))
        }
        Template::Consumer { stream, consumer } => {
            token("stream", stream).and(token("consumer", consumer)).map(drop)
        }
        _ => Ok(()),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    template: Option<Value>,
    password: Option<String>,
}

/// `PUT …/credentials/{u}`
pub async fn put(call: Call) -> Outcome {
    decides_logins(&call)?;
    may_hold(&call)?;
    let (account, name) = (facts(&call)?, free_name(&call, &call.params[1])?);
    let wanted: Wanted = call.body()?;
    // Subjects beside a kind that has none would look like a restriction.
    let template: Option<Template> = wanted.template.map(super::strictly).transpose()?;
    template.as_ref().map_or(Ok(()), check)?;
    let (generated, kept) = password(&call, wanted.password).await?;
    let change = |state: &mut State| {
        if account.source == "managed" && !state.accounts.contains_key(&account.name) {
            return Err(super::jetstream::missing_account(&account.name));
        }
        let mut new = match goal(&call, state.credentials.get(name).map(tag).as_deref())? {
            Goal::Create => Credential::new(&account.name, kept.clone()),
            Goal::Edit if generated.is_none() => {
                return Err(Problem::invalid("A password is changed by actions/rotate"));
            }
            Goal::Edit => find_mut(&call, state)?.clone(),
        };
        new.template = template.clone().unwrap_or(new.template);
        Ok((state.credentials.insert(name.to_owned(), new.clone()), new))
    };
    match call.change(change).await? {
        both @ (None, _) => finish(&call, ("create", "Created"), both, generated).await,
        both => finish(&call, ("edit", "Changed"), both, None).await,
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Rotation {
    password: Option<String>,
    overlap_s: Option<u32>,
}

/// `POST …/actions/rotate`
pub async fn rotate(call: Call) -> Outcome {
    may_hold(&call)?;
    let wanted: Rotation = call.body()?;
    let overlap = wanted.overlap_s.unwrap_or(OVERLAP.0);
    if overlap > OVERLAP.1 {
        return Err(Problem::invalid("overlap_s is at most 90 days"));
    }
    let (generated, kept) = password(&call, wanted.password).await?;
    let change = |state: &mut State| {
        let c = find_mut(&call, state)?;
        let old = c.clone();
        c.previous = c.current.replace(kept.clone()).filter(|_| overlap > 0);
        c.previous.iter_mut().for_each(|p| p.expires = now() + i64::from(overlap) * SECOND);
        Ok((Some(old), c.clone()))
    };
    finish(&call, ("rotate", "Rotated"), call.change(change).await?, generated).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Revocation {
    #[serde(default)]
    previous_only: bool,
}

/// `POST …/actions/revoke`
pub async fn revoke(call: Call) -> Outcome {
    may_hold(&call)?;
    let Revocation { previous_only } = call.body()?;
    if !previous_only {
        confirmed(&call, &call.params[1])?;
    }
    let change = |state: &mut State| {
        let c = find_mut(&call, state)?;
        let old = c.clone();
        (c.current, c.previous) = (c.current.take().filter(|_| previous_only), None);
        Ok((Some(old), c.clone()))
    };
    let said = if previous_only { "Ended the old password of" } else { "Revoked" };
    finish(&call, ("revoke", said), call.change(change).await?, None).await
}

/// `DELETE …/credentials/{u}`
pub async fn delete(call: Call) -> Outcome {
    may_hold(&call)?;
    let name = &call.params[1];
    confirmed(&call, name)?;
    let change = |state: &mut State| {
        find_mut(&call, state)?;
        Ok(state.credentials.remove(name).map(|c| c.template))
    };
    let changes = changed(&json!({ "template": call.change(change).await? }), &Value::Null);
    call.finish(entry(&call, "delete", "Deleted", changes), done())
}

/// `POST …/actions/reveal`
pub async fn reveal(call: Call) -> Outcome {
    may_hold(&call)?;
    let name = &call.params[1];
    let detail = format!(
        "The password of {name} is revoked, or was not sealed with this server's key: rotate it \
         to get a new one"
    );
    let password =
        unsealed(&call, &find(&call)?).ok_or_else(|| Problem::new(Kind::Prerequisite, detail))?;
    let answer = json(200, &json!({ "username": name, "password": password }));
    call.finish(entry(&call, "reveal", "Revealed the password of", Vec::new()), answer)
}
