//! Accounts and users that were made in the console, beside those of the configuration.
//!
//! They only add: who could connect before still can, into the same account with the same
//! JetStream, and of two with one name the configured one counts.

use crate::account::User;
use crate::authenticate::identity;
use crate::decision::{AuthDecision, Proof, RefusalReason, Secret};
use crate::secret;
use data_encoding::HEXLOWER;
use gust_config::options::{accounts, users};
use ring::digest::{SHA256, digest};
use std::sync::Arc;

/// What [`crate::AccountSet::with_managed`] adds.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Managed {
    /// Accounts; their users are not looked at.
    pub accounts: Vec<accounts::Account>,
    /// Users, each with the passwords that count now.
    pub users: Vec<(users::User, Vec<Verifier>)>,
    /// Nobody connects without credentials, also while there are none.
    pub requires_login: bool,
}

/// What is kept of a password. A user has two during a rotation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verifier {
    /// Names the password: connections that used it end with it.
    pub id: u64,
    /// A bcrypt hash or, of a long random password, SHA-256 of `id:password` in hexadecimal:
    /// nobody guesses those, and a storm of reconnects stays cheap.
    pub hash: String,
}

/// Decides on the password of a user with verifiers.
pub(crate) fn verify(user: &Arc<User>, candidate: &str) -> Result<AuthDecision, RefusalReason> {
    let accept = |v: &Verifier| AuthDecision::Accept(identity(user, Proof::Verifier(v.id)));
    let (slow, fast): (Vec<_>, Vec<_>) =
        user.verifiers.iter().partition(|v| secret::is_bcrypt(&v.hash));
    for v in fast {
        let found = digest(&SHA256, format!("{}:{candidate}", v.id).as_bytes());
        if secret::same(&HEXLOWER.encode(found.as_ref()), &v.hash) {
            return Ok(accept(v));
        }
    }
    let wrong = RefusalReason::WrongPassword(user.name.to_string());
    if slow.is_empty() {
        return Err(wrong);
    }
    let check = |otherwise, v: &Verifier| AuthDecision::CheckPassword {
        hash: Secret(v.hash.clone()),
        candidate: Secret(candidate.to_owned()),
        then: Box::new(accept(v)),
        otherwise: Box::new(otherwise),
    };
    Ok(slow.into_iter().rev().fold(AuthDecision::Refuse(wrong.into()), check))
}
