//! Credentials of clients: what they may do, and what is kept of their passwords.
//!
//! Logins are checked against a hash. To reveal a password there is a sealed copy besides, if the
//! server has a sealing key; the key is never replicated with it.

use crate::problem::{Kind, Problem};
use crate::session::{digest, random};
use crate::time::now;
use data_encoding::{BASE32_NOPAD, BASE64, HEXLOWER};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

/// A user name of an account, with its passwords.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Credential {
    /// The account it opens.
    pub account: String,
    /// What it may do there.
    pub template: Template,
    /// When it was made, ns.
    pub created: i64,
    /// The password; `None`: revoked.
    pub current: Option<Password>,
    /// The one before the last rotation.
    pub previous: Option<Password>,
}

impl Credential {
    /// One that may do everything in `account`.
    pub(crate) fn new(account: &str, password: Password) -> Self {
        let (account, created) = (account.to_owned(), password.created);
        Self {
            account,
            template: Template::Client,
            created,
            current: Some(password),
            previous: None,
        }
    }

    /// The passwords that count at `now` (ns), the newest first.
    pub fn passwords(&self, now: i64) -> impl Iterator<Item = &Password> {
        self.current.iter().chain(self.previous.iter().filter(move |p| p.expires > now))
    }
}

/// What is kept of a password.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Password {
    /// Random; names it, and salts the hash of a generated one.
    pub id: u64,
    /// bcrypt of one that was typed; SHA-256 of `id:password` of one that was generated.
    pub hash: String,
    /// Nonce and ciphertext in Base64, if there was a key.
    sealed: Option<String>,
    /// When it was set, ns.
    pub created: i64,
    /// When it ends, ns; 0 while it is the current one.
    pub expires: i64,
}

impl Password {
    /// The `typed` password or one of 200 random bits: its text, and what is kept. A typed one
    /// takes a tenth of a second.
    pub(crate) fn new(typed: Option<String>, key: Option<&str>) -> Result<(String, Self), Problem> {
        let no_randomness = || Problem::new(Kind::Internal, "The machine has no randomness");
        let id = u64::from_le_bytes(random().ok_or_else(no_randomness)?);
        let (hash, text) = match typed {
            // bcrypt looks at no more than 72 bytes.
            Some(text) if !(12..=72).contains(&text.len()) || text.contains(char::is_control) => {
                return Err(Problem::invalid(
                    "password needs 12 to 72 bytes on one line; leave it out to have one generated",
                ));
            }
            Some(text) => (crate::users::hash(&text).map_err(Problem::invalid)?, text),
            None => {
                let text =
                    BASE32_NOPAD.encode(&random::<25>().ok_or_else(no_randomness)?).to_lowercase();
                (HEXLOWER.encode(&digest(&format!("{id}:{text}")).unwrap_or_default()), text)
            }
        };
        let sealed = key.and_then(|key| {
            let (nonce, mut data) = (random::<NONCE_LEN>()?, text.clone().into_bytes());
            let once = Nonce::assume_unique_for_key(nonce);
            cipher(key)?.seal_in_place_append_tag(once, Aad::from(&hash), &mut data).ok()?;
            Some(BASE64.encode(&[&nonce[..], &data].concat()))
        });
        Ok((text, Self { id, hash, sealed, created: now(), expires: 0 }))
    }

    /// Its text, if it was sealed with this key.
    pub(crate) fn reveal(&self, key: Option<&str>) -> Option<String> {
        let mut data = BASE64.decode(self.sealed.as_ref()?.as_bytes()).ok()?;
        let (nonce, data) = data.split_first_chunk_mut::<NONCE_LEN>()?;
        let once = Nonce::assume_unique_for_key(*nonce);
        let text = cipher(key?)?.open_in_place(once, Aad::from(&self.hash), data).ok()?;
        String::from_utf8(text.to_vec()).ok()
    }
}

fn cipher(key: &str) -> Option<LessSafeKey> {
    UnboundKey::new(&CHACHA20_POLY1305, &digest(&format!("seal:{key}"))?).ok().map(LessSafeKey::new)
}

/// What a credential may do.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Template {
    /// Everything in its account.
    #[default]
    Client,
    /// Publishes, and gets acknowledgements.
    Producer {
        /// Where to; with wildcards.
        subjects: Vec<String>,
    },
    /// Pulls from one consumer and acknowledges.
    Consumer {
        /// The stream.
        stream: String,
        /// The consumer.
        consumer: String,
    },
    /// Uses all of the JetStream API.
    StreamAdmin,
    /// Reads configuration and state of streams and consumers.
    Monitor,
}

impl Template {
    /// Subjects it may publish and subscribe to; `None`: all.
    pub fn permissions(&self) -> Option<[Vec<String>; 2]> {
        let of_jetstream = |all: &[&str]| all.iter().map(|s| format!("$JS.{s}")).collect();
        let publish = match self {
            Self::Client => return None,
            Self::Producer { subjects } => subjects.clone(),
            Self::Consumer { stream, consumer } => vec![
                "$JS.API.INFO".to_owned(),
                format!("$JS.API.STREAM.INFO.{stream}"),
                format!("$JS.API.CONSUMER.INFO.{stream}.{consumer}"),
                format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}"),
                // Both forms, each with its own length: the newer has domain and account first.
                format!("$JS.ACK.{stream}.{consumer}.*.*.*.*.*"),
                format!("$JS.ACK.*.*.{stream}.{consumer}.*.*.*.*.>"),
            ],
            Self::StreamAdmin => of_jetstream(&["API.>", "SNAPSHOT.>"]),
            Self::Monitor => of_jetstream(&[
                "API.INFO",
                "API.STREAM.NAMES",
                "API.STREAM.LIST",
                "API.STREAM.INFO.*",
                "API.CONSUMER.NAMES.*",
                "API.CONSUMER.LIST.*",
                "API.CONSUMER.INFO.*.*",
            ]),
        };
        Some([publish, vec!["_INBOX.>".to_owned()]])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_revealed_only_with_its_key_and_in_its_place() {
        let (text, kept) = Password::new(None, Some("key")).unwrap();
        assert!(!serde_json::to_string(&kept).unwrap().contains(&text));
        assert_eq!(kept.reveal(Some("key")), Some(text));
        assert_eq!((kept.reveal(Some("other")), kept.reveal(None)), (None, None));
        let (_, unsealed) = Password::new(None, None).unwrap();
        assert_eq!(unsealed.reveal(Some("key")), None);
        assert_eq!(Password { sealed: kept.sealed, ..unsealed }.reveal(Some("key")), None);
    }
}
