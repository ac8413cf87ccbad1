//! What surrounds a stream that is created or changed: the account's other
//! streams, limits and reservations.

use crate::account::AccountState;
use crate::jetstream::JetStream;
use crate::server::Server;
use gust_config::options::accounts::JetStreamAccountLimits;
use gust_jetstream::config::{
    AccountLimits, Reserved, ServerLimits, StorageType, StreamConfig, Surroundings,
};
use gust_node::assets::{Asset, Registry};
use gust_subject::Patterns;
use std::collections::BTreeMap;

/// What the registry and the limits say, for one account.
pub struct View<'a> {
    registry: &'a Registry,
    name: &'a str,
    account: AccountLimits,
    tiers: BTreeMap<String, JetStreamAccountLimits>,
    server: ServerLimits,
    max_memory: i64,
    max_storage: i64,
}

/// Limits of the server and of an account as the deciders want them.
pub fn limits(server: &Server, account: &AccountState) -> (ServerLimits, AccountLimits) {
    let o = server.options.load();
    let l = &o.jetstream.limits;
    let own = ServerLimits {
        duplicate_window: l.duplicate_window_ns,
        max_ack_pending: l.max_ack_pending,
        max_request_batch: l.max_request_batch,
        max_consumers: l.default_max_consumers,
        standalone: !server.routes.is_on,
    };
    let limits = account.jetstream.limits().map_or(AccountLimits::NONE, |a| of_account(&a));
    (own, limits)
}

/// Limits of an account, or of one of its tiers, as the deciders want them.
pub fn of_account(a: &JetStreamAccountLimits) -> AccountLimits {
    AccountLimits {
        max_memory: a.max_memory,
        max_storage: a.max_store,
        max_streams: a.max_streams,
        max_consumers: a.max_consumers,
        max_ack_pending: a.max_ack_pending,
        memory_max_stream_bytes: a.memory_max_stream_bytes,
        storage_max_stream_bytes: a.store_max_stream_bytes,
        max_bytes_required: a.max_bytes_required,
    }
}

/// The tier of streams with this many replicas.
pub fn tier(replicas: i64) -> String {
    format!("R{}", replicas.max(1))
}

impl<'a> View<'a> {
    /// The view of `account`.
    pub fn new(
        registry: &'a Registry,
        server: &Server,
        js: &JetStream,
        account: &'a AccountState,
    ) -> Self {
        let (own, limits) = limits(server, account);
        Self {
            registry,
            name: &account.name,
            account: limits,
            tiers: account.jetstream.tiers(),
            server: own,
            max_memory: js.limits.max_memory(),
            max_storage: js.limits.max_storage(),
        }
    }

    /// Whether a stream counts towards the same limits as one with `replicas`.
    fn in_tier(&self, a: &Asset, replicas: i64) -> bool {
        a.account == self.name
            && (self.tiers.is_empty() || tier(a.config.num_replicas) == tier(replicas))
    }
}

/// Bytes streams have reserved by `max_bytes`.
pub fn reserved(streams: &[Asset], storage: StorageType) -> i64 {
    let of_storage = streams.iter().filter(|a| a.config.storage == storage);
    of_storage.map(|a| a.config.max_bytes.max(0)).fold(0, i64::saturating_add)
}

impl Surroundings for View<'_> {
    fn limits(&self, replicas: i64) -> Option<(AccountLimits, bool)> {
        if self.tiers.is_empty() {
            return Some((self.account.clone(), false));
        }
        Some((of_account(self.tiers.get(&tier(replicas))?), true))
    }

    fn server(&self) -> ServerLimits {
        self.server
    }

    fn reserved(&self, storage: StorageType, replicas: i64, except: &str) -> Reserved {
        let max = match storage {
            StorageType::Memory => self.max_memory,
            StorageType::File => self.max_storage,
        };
        let times = |a: &Asset| match self.in_tier(a, replicas) && a.config.name != except {
            true if self.tiers.is_empty() => a.config.num_replicas.max(1),
            counts => counts.into(),
        };
        let account = self.registry.reserved(storage, times);
        if !self.server.standalone {
            // Placement looks at the servers that get it.
            return Reserved { account, server: 0, server_max: i64::MAX };
        }
        Reserved { account, server: self.registry.reserved(storage, |_| 1), server_max: max }
    }

    fn streams(&self, replicas: i64, except: &str) -> i64 {
        let counts = |a: &&Asset| self.in_tier(a, replicas) && a.config.name != except;
        let there = match self.tiers.is_empty() {
            // Without a look at each, which would be dear for every new stream.
            true => {
                self.registry.count(self.name)
                    - usize::from(self.registry.find(self.name, except).is_some())
            }
            false => self.registry.of_account(self.name).filter(counts).count(),
        };
        let new = self.registry.held().filter(|a| self.registry.get(a.group).is_none());
        (there + new.filter(counts).count()) as i64
    }

    fn stream(&self, name: &str) -> Option<&StreamConfig> {
        self.registry.find(self.name, name).map(|a| &*a.config)
    }

    fn are_taken(&self, subjects: &[String], except: &str) -> bool {
        let held = self.registry.held().filter(|a| a.account == self.name);
        // Mostly nobody has them; then the others need not be looked at.
        let there = subjects.iter().any(|s| self.registry.has_subject(self.name, s));
        let there = there.then(|| self.registry.of_account(self.name)).into_iter().flatten();
        let wanted: Patterns = subjects.iter().map(String::as_bytes).collect();
        there
            .chain(held)
            .filter(|a| a.config.name != except)
            .flat_map(|a| &a.config.subjects)
            .any(|s| wanted.overlapping(s.as_bytes()) > 0)
    }
}
