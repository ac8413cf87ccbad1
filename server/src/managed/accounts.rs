//! Accounts and credentials of the console as rules, and what the server keeps of them.

use arc_swap::ArcSwap;
use gust_account::managed::{Managed, Verifier};
use gust_admin::credential::Credential;
use gust_admin::state::{self, State};
use gust_config::options::accounts::{Account, AccountLimits, JetStreamAccountLimits};
use gust_config::options::permissions::{Permissions, SubjectPermission};
use gust_config::options::users::User;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::SocketAddr;

/// An extension of the server.
#[derive(Default)]
pub struct InForce {
    /// What is added to the rules of the configuration.
    pub managed: ArcSwap<Managed>,
    /// The revision of the state that it is of.
    pub revision: std::sync::atomic::AtomicU64,
    /// When (ns) and from where each password was last used, by its id.
    pub logins: Mutex<HashMap<u64, (i64, SocketAddr)>>,
}

/// What `state` adds to the rules at `now` (ns).
pub fn of(state: &State, now: i64, is_managed_node: bool) -> Managed {
    let is_open = !is_managed_node || state.runtime.settings.is_some();
    Managed {
        accounts: state.accounts.iter().map(|(name, a)| account(name, a)).collect(),
        users: state
            .credentials
            .iter()
            .filter(|_| is_open)
            .map(|(name, c)| user(name, c, now))
            .collect(),
        requires_login: is_managed_node,
    }
}

fn account(name: &str, a: &state::Account) -> Account {
    let state::Account { max_connections, max_subscriptions, max_payload, max_leafnodes, .. } = *a;
    let jetstream = JetStreamAccountLimits {
        max_memory: a.max_memory.unwrap_or(-1),
        max_store: a.max_storage.unwrap_or(-1),
        max_streams: a.max_streams.unwrap_or(-1),
        max_consumers: a.max_consumers.unwrap_or(-1),
        ..JetStreamAccountLimits::default()
    };
    let limits = AccountLimits { max_connections, max_subscriptions, max_payload, max_leafnodes };
    Account { name: name.to_owned(), limits, jetstream: Some(jetstream), ..Account::default() }
}

fn user(name: &str, c: &Credential, now: i64) -> (User, Vec<Verifier>) {
    let permissions = c.template.permissions().map(|both| {
        let [publish, subscribe] =
            both.map(|allow| Some(SubjectPermission { allow: Some(allow), deny: Vec::new() }));
        Permissions { publish, subscribe, responses: None }
    });
    let user =
        User { user: name.to_owned(), account: c.account.clone(), permissions, ..User::default() };
    (user, c.passwords(now).map(|p| Verifier { id: p.id, hash: p.hash.clone() }).collect())
}
