//! JetStream in this process: threads, clock and subscriptions for the streams that
//! `gust-node` runs, and the API.

use gust_jetstream::config::stream::StorageType;
use gust_jetstream::error::{self, ApiError};
use gust_node::Assets;
use gust_node::identity::Identity;
use gust_node::store::Stores;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

pub mod admission;
pub mod api;
pub mod backlog;
mod bindings;
pub mod checkpoint;
pub(crate) mod claims;
pub mod cluster;
pub mod copy;
mod effects;
mod elections;
pub mod encryption;
mod facts;
pub mod fleet;
pub mod foreign;
mod gate;
pub mod groups;
pub mod health;
mod intake;
pub mod lane;
pub mod limits;
pub mod loss;
mod origin;
mod presence;
pub mod recovery;
pub mod resign;
pub mod shell;
pub mod slot;
mod space;
pub mod switch;
pub mod usage;
pub mod visit;
mod volatile;
pub mod watch;

pub use recovery::{hand_over, start, stop};

/// What the parts of JetStream share.
pub struct JetStream {
    /// Directory with everything, ends in `/jetstream`.
    pub store_dir: String,
    /// Whose store it is.
    pub identity: parking_lot::Mutex<Identity>,
    /// The other servers with streams, if there may be some.
    pub cluster: Option<cluster::Cluster>,
    /// Where streams are stored in it, and under which domain.
    pub stores: Arc<Stores>,
    /// The log lane.
    pub lane: lane::Lane,
    /// Runs checkpoints off the shards.
    pub checkpointer: checkpoint::Checkpointer,
    /// Streams by account and name.
    pub assets: Arc<Assets>,
    /// Changes of streams that are under way.
    pub claims: claims::Claims,
    /// Limits of the server.
    pub limits: limits::ServerLimits,
    /// Whether unknown members of requests are refused.
    pub strict: bool,
    /// It was turned off: nothing new begins.
    pub stopped: AtomicBool,
    /// Acknowledged data that is gone.
    pub losses: gust_node::loss::Losses,
    /// What is wrong with it as long as it is on.
    pub health: crate::health::Board,
    /// What all streams measured since the start.
    pub tally: parking_lot::Mutex<gust_jetstream::tally::Tally>,
    threads: parking_lot::Mutex<Vec<std::thread::JoinHandle<()>>>,
}

impl JetStream {
    /// Replicas of the registry whose servers are connected; none without a cluster.
    pub fn there(&self) -> Vec<u64> {
        self.cluster.as_ref().map_or(Vec::new(), cluster::Cluster::there)
    }

    /// Whether requests have to wait until the cluster has taken this store.
    pub fn is_on_probation(&self) -> bool {
        self.cluster.as_ref().is_some_and(|c| c.admission.on_probation.load(Relaxed))
    }

    /// Why no end of that is in sight: streams with one replica refuse with it instead of waiting.
    pub fn suspicion(&self) -> Option<String> {
        let cluster = self.cluster.as_ref().filter(|_| self.assets.leader() == 0)?;
        cluster.admission.suspected.lock().clone()
    }

    /// Why new streams are better made elsewhere, if that is so.
    pub fn unable(&self) -> Option<&'static str> {
        match () {
            () if self.lane.state.is_fenced() => Some("its log failed"),
            () if self.limits.is_low() => Some("insufficient storage"),
            () => None,
        }
    }

    /// The error for who wants something stored, once the log takes nothing more: in the
    /// stream `group`, or for `META_GROUP` in the registry of streams.
    pub fn refusal(&self, group: u64) -> Option<ApiError> {
        let why = health::fenced(self)?;
        let in_memory =
            self.assets.get(group).is_some_and(|a| a.config.storage == StorageType::Memory);
        (!in_memory).then(|| error::stream_store_failed(why.text))
    }
}
