//! All that was made in the console. It is the same on every server: [`crate::store`] keeps it as
//! documents named `KIND/NAME`, so that a change writes only what it touches.

use crate::credential::Credential;
use crate::runtime::Runtime;
use crate::users::{Token, User};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Documents by name.
pub type Texts = BTreeMap<String, String>;

/// The account that enabling makes.
pub const DEFAULT_ACCOUNT: &str = "default";

/// See the module documentation.
#[derive(Debug, Clone, Default)]
pub struct State {
    /// Counts the changes.
    pub revision: u64,
    /// Users of the console.
    pub users: Vec<User>,
    /// API tokens.
    pub tokens: Vec<Token>,
    /// Accounts by name.
    pub accounts: BTreeMap<String, Account>,
    /// Credentials of clients by user name, which is unique over all accounts.
    pub credentials: BTreeMap<String, Credential>,
    /// Settings and lifecycle.
    pub runtime: Runtime,
}

/// An account. A limit that is `None` is none.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Account {
    /// Its name for people.
    pub display_name: String,
    /// What it is for.
    pub description: String,
    /// Streams.
    pub max_streams: Option<i64>,
    /// Consumers of each stream.
    pub max_consumers: Option<i64>,
    /// Bytes in file streams.
    pub max_storage: Option<i64>,
    /// Bytes in memory streams.
    pub max_memory: Option<i64>,
    /// Client connections.
    pub max_connections: Option<i64>,
    /// Subscriptions of each connection.
    pub max_subscriptions: Option<i64>,
    /// Bytes of a message.
    pub max_payload: Option<i64>,
    /// Leafnode connections.
    pub max_leafnodes: Option<i64>,
}

impl State {
    /// Reads documents. One that this version does not understand is named and left alone.
    pub(crate) fn read(revision: u64, texts: &Texts) -> Self {
        Self {
            revision,
            users: of_kind(texts, "user/").into_values().collect(),
            tokens: of_kind(texts, "token/").into_values().collect(),
            accounts: of_kind(texts, "account/"),
            credentials: of_kind(texts, "credential/"),
            runtime: of_kind(texts, "runtime").remove("").unwrap_or_default(),
        }
    }

    /// Its documents.
    pub(crate) fn texts(&self) -> Texts {
        fn one(kind: &str, name: &str, value: &impl Serialize) -> (String, String) {
            // Plain structures always serialise.
            (format!("{kind}{name}"), serde_json::to_string(value).unwrap_or_default())
        }
        let mut all = Texts::from([one("runtime", "", &self.runtime)]);
        all.extend(self.users.iter().map(|u| one("user/", &u.name, u)));
        all.extend(self.tokens.iter().map(|t| one("token/", &t.id, t)));
        all.extend(self.accounts.iter().map(|(name, a)| one("account/", name, a)));
        all.extend(self.credentials.iter().map(|(name, c)| one("credential/", name, c)));
        all
    }
}

fn of_kind<T: DeserializeOwned>(texts: &Texts, kind: &str) -> BTreeMap<String, T> {
    let read = |(key, text): (&String, &String)| {
        let name = key.strip_prefix(kind)?.to_owned();
        let value = serde_json::from_str(text).ok();
        if value.is_none() {
            tracing::error!(
                "{key} of the console is of a newer version and has no effect here: update \
                 this server"
            );
        }
        Some((name, value?))
    };
    texts.iter().filter_map(read).collect()
}
