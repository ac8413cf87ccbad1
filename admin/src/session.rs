//! Who asks: roles, and the sessions of browsers.
//!
//! A session lasts as long as it is used, at most [`LIFE`] without a request. Only the
//! digests of its secrets are kept. Servers exchange their sessions instead of agreeing on them, so
//! that one can log in while there is no quorum. A session is bound to the password it began with.

use crate::time::{SECOND, now};
use parking_lot::Mutex;
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// Time without a request after which a session ends, ns.
const LIFE: i64 = 12 * 3600 * SECOND;
/// Sessions kept; the one unused for longest makes room.
const MAX_SESSIONS: usize = 1000;

/// What somebody may do; each role may do what the ones before it may.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Look.
    Viewer,
    /// Change streams, consumers and connections.
    Operator,
    /// Decide who may do what.
    Admin,
}

impl Role {
    /// Its name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }

    /// The role of that name.
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Viewer, Self::Operator, Self::Admin].into_iter().find(|r| r.name() == name)
    }
}

/// Where somebody is known from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// Made in the console.
    Console,
    /// Written in the configuration.
    Config,
    /// An API token.
    Token,
}

impl Source {
    /// Its name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Console => "console",
            Self::Config => "config",
            Self::Token => "token",
        }
    }
}

/// Somebody who is known.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Who {
    /// Name of the user or token.
    pub name: String,
    /// What they may do.
    pub role: Role,
    /// Whether they may see what is in messages.
    pub may_read_payload: bool,
    /// Where they are known from.
    pub source: Source,
}

/// Random bytes; `None` where the system has no randomness at all.
pub(crate) fn random<const N: usize>() -> Option<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).ok().map(|()| bytes)
}

/// 256 random bits as text, for cookies and tokens.
pub fn secret() -> String {
    let Some(bytes) = random::<32>() else {
        tracing::error!("no randomness for the admin console: nobody can log in");
        return String::new();
    };
    data_encoding::BASE64URL_NOPAD.encode(&bytes)
}

/// What is kept of a secret.
pub fn digest(secret: &str) -> Option<[u8; 32]> {
    let digest = ring::digest::digest(&ring::digest::SHA256, secret.as_bytes());
    digest.as_ref().try_into().ok().filter(|_| !secret.is_empty())
}

/// A session, as servers tell each other.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Session {
    /// Digest of its secret.
    key: [u8; 32],
    /// Digest of its secret with the hash of the password.
    binding: Option<[u8; 32]>,
    user: String,
    used: i64,
    /// It is remembered as ended, or another server would bring it back.
    ended: bool,
}

/// The sessions there are.
#[derive(Debug, Default)]
pub struct Sessions(Mutex<HashMap<[u8; 32], Session>>);

impl Sessions {
    /// Begins one for a user whose password has this hash; returns its secret.
    pub fn begin(&self, user: &str, hash: &str) -> String {
        let secret = secret();
        let Some(key) = digest(&secret) else { return secret };
        let binding = digest(&format!("{secret}{hash}"));
        self.merge(&[Session { key, binding, user: user.to_owned(), used: now(), ended: false }]);
        secret
    }

    /// Takes in what another server knows; returns all there are then.
    pub(crate) fn merge(&self, others: &[Session]) -> Vec<Session> {
        let (mut all, now) = (self.0.lock(), now());
        for other in others {
            let own = all.entry(other.key).or_insert_with(|| other.clone());
            (own.used, own.ended) = (own.used.max(other.used), own.ended || other.ended);
        }
        all.retain(|_, s| now.saturating_sub(s.used) < LIFE);
        while all.len() > MAX_SESSIONS
            && let Some(oldest) = all.values().min_by_key(|s| s.used).map(|s| s.key)
        {
            all.remove(&oldest);
        }
        all.values().cloned().collect()
    }

    /// Whose session it is, and until when it lasts, ns. `hash_of` tells the hash of a user's
    /// password of today.
    pub fn find(
        &self,
        secret: &str,
        hash_of: impl Fn(&str) -> Option<String>,
    ) -> Option<(String, i64)> {
        let (key, now) = (digest(secret)?, now());
        let mut all = self.0.lock();
        let session = all.get_mut(&key).filter(|s| !s.ended && now - s.used < LIFE)?;
        if session.binding != digest(&format!("{secret}{}", hash_of(&session.user)?)) {
            return None;
        }
        session.used = now;
        Some((session.user.clone(), now + LIFE))
    }

    /// Ends one. False: there was none.
    pub fn end(&self, secret: &str) -> bool {
        let mut all = self.0.lock();
        let session = digest(secret).and_then(|key| all.get_mut(&key));
        session.is_some_and(|s| !std::mem::replace(&mut s.ended, true))
    }

    /// When a user was last seen, ns.
    pub fn last_seen(&self, user: &str) -> i64 {
        let all = self.0.lock();
        all.values().filter(|s| s.user == user).map(|s| s.used).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn same(_: &str) -> Option<String> {
        Some("hash".to_owned())
    }

    #[test]
    fn a_session_ends_on_all_servers() {
        let (here, there) = (Sessions::default(), Sessions::default());
        let [a, b] = ["ann", "bob"].map(|user| here.begin(user, "hash"));
        let before = there.merge(&here.merge(&[]));
        assert_eq!(there.find(&a, same).unwrap().0, "ann");
        assert!(there.find("", same).is_none() && there.find("guess", same).is_none());
        assert!(there.find(&a, |_| Some("new".into())).is_none(), "her password changed");
        assert!(here.end(&b));
        there.merge(&here.merge(&before));
        assert!(here.find(&b, same).is_none() && there.find(&b, same).is_none());
    }

    #[test]
    fn many_sessions_do_not_add_up() {
        let sessions = Sessions::default();
        let first = sessions.begin("ann", "hash");
        (0..MAX_SESSIONS).for_each(|_| drop(sessions.begin("bob", "hash")));
        assert!(sessions.find(&first, same).is_none());
        assert_eq!(sessions.0.lock().len(), MAX_SESSIONS);
    }
}
