//! The remotes of the configuration, and how each of them fares.

use crate::client::Client;
use arc_swap::ArcSwap;
use gust_config::options::defaults::DEFAULT_LEAFNODE_PORT;
use gust_config::options::leafnodes::LeafRemote;
use gust_config::options::users::GLOBAL_ACCOUNT;
use gust_edge::tls::client::client_config;
use parking_lot::Mutex;
use rustls::ClientConfig;
use std::sync::Arc;
use tokio::sync::Notify;

/// All that are not disabled; kept with the server.
#[derive(Debug, Default)]
pub struct Remotes {
    /// In the order of the configuration.
    pub all: Mutex<Vec<Arc<Remote>>>,
    /// The configuration was read again.
    pub reloaded: Notify,
}

impl Remotes {
    /// Whether streams are better led elsewhere: a remote with `jetstream_cluster_migrate` has been
    /// without a connection for its delay.
    pub fn is_cut_off(&self, now: i64) -> bool {
        self.all.lock().iter().any(|remote| {
            let (settings, state) = (remote.settings.load(), remote.state.lock());
            settings.options.jetstream_cluster_migrate
                && state.client.is_none()
                && now - state.since >= settings.options.jetstream_cluster_migrate_delay_ns
        })
    }
}

/// A hub to be connected to.
#[derive(Debug)]
pub struct Remote {
    /// For the next connection.
    pub settings: ArcSwap<Settings>,
    /// How it fares.
    pub state: Mutex<State>,
    /// The configuration does not have it any more.
    pub removed: Notify,
}

/// How a remote fares.
#[derive(Debug, Default, Clone)]
pub struct State {
    /// Its connection, while it has one.
    pub client: Option<Arc<Client>>,
    /// Since when it has that, or has none; ns since the epoch.
    pub since: i64,
    /// Why it has none.
    pub error: String,
}

/// A remote with the files of its `tls` block.
#[derive(Debug)]
pub struct Settings {
    /// As configured.
    pub options: LeafRemote,
    /// `None`: it has no such block.
    pub tls: Option<Arc<ClientConfig>>,
}

impl Settings {
    /// Reads the files. Also an error: a setting without which it would be less safe than was asked.
    pub fn read(options: &LeafRemote) -> Result<Arc<Settings>, String> {
        let tls = options.tls.as_ref();
        let config = tls.map(|tls| client_config(tls, "tls of a leafnode remote")).transpose()?;
        let settings = Settings { options: options.clone(), tls: config };
        let lacks = if tls.is_some_and(|tls| tls.ocsp_peer.is_some()) {
            "this version does not ask whether the certificate of a hub is revoked; remove \
             ocsp_peer, and name the hub's keys in pinned_certs"
        } else if options.proxy.as_ref().is_some_and(|proxy| proxy.url.starts_with("https")) {
            "this version speaks no TLS with a proxy; use http://, and wss:// for the hub"
        } else {
            return Ok(Arc::new(settings));
        };
        Err(format!("leafnode remote {}: {lacks}", settings.addresses().join(", ")))
    }

    /// The account here.
    pub fn account(&self) -> &str {
        if self.options.account.is_empty() { GLOBAL_ACCOUNT } else { &self.options.account }
    }

    /// Its URLs as `host:port`, without logins.
    pub fn addresses(&self) -> Vec<String> {
        self.options.urls.iter().map(|url| url.address(DEFAULT_LEAFNODE_PORT)).collect()
    }

    /// Whether a connection that was made with these may stay under `others`.
    pub fn is_like(&self, others: &Settings) -> bool {
        let terms = |of: &LeafRemote| {
            let pinned = of.tls.as_ref().map(|tls| tls.pinned_certs.clone());
            (LeafRemote { tls: None, ..of.clone() }, pinned)
        };
        terms(&self.options) == terms(&others.options)
    }
}
