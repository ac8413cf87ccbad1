//! Who may change the streams of this server, and when.
//!
//! One change at a time for each stream name: who makes, changes or deletes a
//! stream claims its name first, and nobody else waits.

use super::{JetStream, shell};
use crate::server::Server;
use gust_jetstream::error::{self, ApiError};
use gust_node::assets::{Asset, AssetChange, META_GROUP, Registry, config_text};
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::{Mutex as Turn, OwnedMutexGuard, RwLock as Gate, RwLockReadGuard, oneshot};

type Name = (String, String);

/// The changes under way.
#[derive(Debug, Default)]
pub struct Claims {
    gate: Gate<()>,
    /// The names claimed now, by account and stream.
    names: Arc<Mutex<HashMap<Name, Arc<Turn<()>>>>>,
}

/// A name nobody else may claim until this is dropped.
#[derive(Debug)]
pub struct Claim {
    names: Arc<Mutex<HashMap<Name, Arc<Turn<()>>>>>,
    name: Name,
    turn: Option<OwnedMutexGuard<()>>,
}

impl Claims {
    /// Begins a change of streams; [`Claims::close_gate`] waits for its end.
    pub async fn enter(&self) -> RwLockReadGuard<'_, ()> {
        self.gate.read().await
    }

    /// Waits for the changes under way, then runs `f` while there is none; blocks.
    pub fn close_gate<T>(&self, f: impl FnOnce() -> T) -> T {
        let _guard = self.gate.blocking_write();
        f()
    }

    /// Waits for the name's turn, in order of asking.
    pub async fn claim(&self, account: &str, stream: &str) -> Claim {
        let name = (account.to_owned(), stream.to_owned());
        let turn = self.names.lock().entry(name.clone()).or_default().clone();
        // Made first: one that gives up waiting tidies up as well.
        let mut claim = Claim { names: self.names.clone(), name, turn: None };
        claim.turn = Some(turn.lock_owned().await);
        claim
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut names = self.names.lock();
        self.turn = None;
        // Only the table knows it: nobody holds it or waits.
        if names.get(&self.name).is_some_and(|t| Arc::strong_count(t) == 1) {
            names.remove(&self.name);
        }
    }
}

/// A configuration that a stream is about to get: nobody else gets what it will need.
/// Dropped, the stream does not get it.
pub struct Promised {
    server: Arc<Server>,
    js: Arc<JetStream>,
    asset: Option<Asset>,
}

impl Promised {
    /// Keeps what `asset`, a stream with its configuration to come, will need.
    pub fn hold(
        server: &Arc<Server>,
        js: &Arc<JetStream>,
        registry: &mut Registry,
        asset: Asset,
    ) -> Self {
        registry.hold_as(asset.clone());
        Self { server: server.clone(), js: js.clone(), asset: Some(asset) }
    }

    /// The stream has it since `term`, 0 without replicas. `then` follows when the registry knows.
    pub fn kept(mut self, term: u64, then: impl FnOnce() + Send + 'static) {
        let Some(asset) = self.asset.take() else { return };
        let group = asset.group;
        if asset.is_logged() {
            let config = config_text(&asset.config);
            let version = self.js.cluster.as_ref().map(|_| (term, 0));
            return shell::change(
                &self.server,
                AssetChange::Updated { group, config, version },
                then,
            );
        }
        self.js.assets.set_config(group, asset.config);
        then();
    }
}

impl Drop for Promised {
    fn drop(&mut self) {
        if let Some(asset) = &self.asset {
            self.js.assets.decide(|r| r.let_go(asset.group));
        }
    }
}

/// Logs a change of the registry; returns when it is in force everywhere. On an error it
/// will not be, unless the log failed: then only a restart can tell, or, in a cluster, who
/// decides on streams now.
pub async fn log(server: &Server, js: &JetStream, change: AssetChange) -> Result<(), ApiError> {
    if let Some(why) = js.refusal(META_GROUP) {
        return Err(why);
    }
    let (tx, rx) = oneshot::channel();
    shell::change(server, change, move || {
        let _ = tx.send(());
    });
    rx.await.map_err(|_| js.refusal(META_GROUP).unwrap_or_else(|| interrupted(js)))
}

/// Why nobody can tell whether a change was made: JetStream is being turned off, or another
/// server leads now.
fn interrupted(js: &JetStream) -> ApiError {
    match js.cluster.is_some() && !js.stopped.load(Relaxed) {
        true => error::cluster_not_avail(),
        false => error::not_enabled(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_name_is_claimed_once_and_leaves_nothing_behind() {
        let claims = Claims::default();
        let first = claims.claim("A", "S").await;
        let other = claims.claim("B", "S").await;
        let mut second = Box::pin(claims.claim("A", "S"));
        assert!(futures_now(second.as_mut()).await.is_none());
        drop(first);
        let second = second.await;
        drop((other, second));
        assert!(claims.names.lock().is_empty());
    }

    #[tokio::test]
    async fn who_gives_up_waiting_leaves_nothing_behind() {
        let claims = Claims::default();
        let first = claims.claim("A", "S").await;
        let mut second = Box::pin(claims.claim("A", "S"));
        assert!(futures_now(second.as_mut()).await.is_none());
        drop(second);
        drop(first);
        assert!(claims.names.lock().is_empty());
    }

    /// What a future gives without waiting.
    async fn futures_now<F: Future + Unpin>(f: F) -> Option<F::Output> {
        tokio::select! {
            biased;
            out = f => Some(out),
            () = std::future::ready(()) => None,
        }
    }
}
