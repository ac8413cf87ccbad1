//! The documents of JetStream's registry, as the admin plane's store uses them.

use crate::clock;
use crate::jetstream::claims;
use crate::server::Server;
use gust_admin::control::Later;
use gust_admin::state::Texts;
use gust_admin::store::{Changes, Registry};
use gust_cluster::found::{Cluster, Promise};
use gust_jetstream::registry::AssetChange;
use gust_jetstream::registry::documents::Write;
use std::sync::Weak;

/// Those of this server.
pub struct Documents {
    /// The server.
    pub server: Weak<Server>,
    /// It is a managed node: all versions that can be one have documents.
    pub is_managed: bool,
}

impl Registry for Documents {
    fn revision(&self) -> Option<(u64, bool)> {
        let js = self.server.upgrade()?.jetstream.get()?;
        Some((js.assets.documents().revision, js.cluster.is_none() || js.assets.leader() > 0))
    }

    fn is_writable(&self) -> bool {
        let js = self.server.upgrade().and_then(|server| server.jetstream.get());
        self.is_managed || js.is_some_and(|js| js.cluster.is_none() || js.assets.level() >= 2)
    }

    fn read(&self) -> Option<(u64, Texts)> {
        let documents = self.server.upgrade()?.jetstream.get()?.assets.documents();
        Some((documents.revision, documents.texts.clone()))
    }

    fn write(&self, after: u64, texts: Changes) -> Later<'_, Result<bool, String>> {
        Box::pin(async move {
            let server = self.server.upgrade().ok_or("the server stops")?;
            let js = server.jetstream.get().ok_or("JetStream was turned off")?;
            let id = u64::from_le_bytes(clock::secret());
            let change = AssetChange::Written(Write { after, id, texts });
            claims::log(&server, &js, change).await.map_err(|e| e.description.to_string())?;
            let writer = js.assets.documents().writer_after(after);
            Ok(writer.ok_or("this server was too far behind")? == id)
        })
    }
}

/// Makes a store that is in no cluster yet the only member of a new one. Other servers wait for a
/// second one first; the first managed node need not, for nobody else has its token. To be called
/// before JetStream's streams are handed over.
pub fn found_alone(server: &Server) -> Result<(), String> {
    let js = server
        .jetstream
        .get()
        .ok_or("gust serve needs JetStream: the log above says why it is off")?;
    let mut identity = js.identity.lock();
    if js.assets.replica() > 0 || identity.promise != Promise::default() {
        return Ok(());
    }
    let round = (1, identity.node);
    let accepted = Some((round, Cluster { id: clock::secret(), members: vec![identity.node] }));
    identity.promise(&*js.stores.disk, Promise { promised: round, accepted, is_founded: true })
}
