//! The registry's changes and snapshots as they are stored.

use super::documents::{Documents, Write};
use super::{ClusterChange, FOUNDER, Revision, Standing, is_shared};
use crate::config::{StorageType, StreamConfig};
use crate::json::{self, Strictness};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A configuration as logged.
pub fn config_text(config: &StreamConfig) -> String {
    String::from_utf8_lossy(&json::to_bytes(config)).into_owned()
}

/// A change of the registry, as logged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AssetChange {
    /// A stream was created.
    Created(AssetRecord),
    /// A stream that was restored from a backup was added. It has files.
    Restored(AssetRecord),
    /// A stream's configuration changed.
    Updated {
        /// Its group.
        group: u64,
        /// New configuration, as JSON text.
        config: String,
        /// Orders the changes of a stream in a cluster: the term of its leader, 0 without
        /// replicas, and that server's number for the change.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        version: Option<(u64, u64)>,
    },
    /// Documents are written.
    Written(Write),
    /// A stream has files: where they are missing from now on, they were lost.
    Founded {
        /// Its group.
        group: u64,
    },
    /// A stream was deleted.
    Deleted {
        /// Its group.
        group: u64,
    },
    /// A server came to the cluster, or is called something else now.
    Joined(Server),
    /// A server goes, or the level rises.
    Cluster(ClusterChange),
    /// The only server of a new stream failed before it heard of it, so its creation was never
    /// confirmed: it is deleted, unless it has files by now.
    Abandoned {
        /// Its group.
        group: u64,
    },
    /// These servers are to have a stream, each named by its replica of the registry.
    Placed {
        /// Its group.
        group: u64,
        /// The servers.
        servers: Vec<u64>,
        /// The members that were to have it when this was decided. If others are by now, somebody
        /// else decided first, and nothing changes.
        instead: Vec<u64>,
    },
    /// One of a stream's members may have forgotten something: it is to be made anew.
    Renewed {
        /// Its group.
        group: u64,
        /// The member.
        member: u64,
    },
    /// A stream has the members it was to have, and no others take part.
    Settled {
        /// Its group.
        group: u64,
        /// The members.
        members: Vec<u64>,
    },
}

/// A server of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Its replica of the registry.
    pub replica: u64,
    /// Its store's id, hexadecimal.
    pub node: String,
    /// What people call it.
    pub name: String,
}

/// A change as it is logged.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Logged {
    /// The change.
    #[serde(flatten)]
    pub change: AssetChange,
    /// Who asked for it: a replica of the registry, and its own number for the change.
    #[serde(default)]
    pub by: (u64, u64),
}

impl Logged {
    /// The bytes logged.
    pub fn encode(&self) -> Vec<u8> {
        // A plain document of strings and numbers always serialises.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Reads logged bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(bytes).map_err(|e| e.to_string())
    }
}

/// A stream, as logged. The configuration is kept as text, so that a record which
/// this version cannot read stays what it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssetRecord {
    /// Account.
    pub account: String,
    /// Raft group.
    pub group: u64,
    /// Creation time, ns.
    pub created: i64,
    /// Configuration as JSON text.
    pub config: String,
    /// See [`Asset::members`](super::Asset::members).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<u64>,
    /// See [`Asset::wanted`](super::Asset::wanted).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub wanted: Vec<u64>,
    /// See [`Asset::leaving`](super::Asset::leaving).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaving: Vec<u64>,
}

impl AssetRecord {
    /// That of a stream with this group, creation time (ns) and configuration.
    pub fn new(account: String, group: u64, created: i64, config: &StreamConfig) -> Self {
        let (members, wanted, leaving) = (Vec::new(), Vec::new(), Vec::new());
        Self { account, group, created, config: config_text(config), members, wanted, leaving }
    }

    /// Whether its messages are in memory only. With replicas on other servers they are in
    /// files too: a replica that forgot what it has acknowledged could outvote the others.
    pub fn is_in_memory(&self, config: &StreamConfig) -> bool {
        config.storage == StorageType::Memory && !is_shared(&self.members)
    }

    /// Its configuration, or why it cannot be read.
    pub fn read_config(&self) -> Result<StreamConfig, String> {
        json::parse(self.config.as_bytes(), Strictness::Lenient).map_err(|e| e.to_string())
    }

    /// The stream's name, also of a configuration that is not understood; `None` if
    /// not even that can be read.
    pub fn stream_name(&self) -> Option<String> {
        let document: serde_json::Value = serde_json::from_str(&self.config).ok()?;
        Some(document.get("name")?.as_str()?.to_owned())
    }
}

/// A stream that is there and cannot be served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unserved {
    /// Its name, as far as that can be read.
    pub name: String,
    /// Its record, kept as it is: a repair brings the stream back.
    pub record: AssetRecord,
    /// What is wrong.
    pub why: String,
    /// Replicas that changes up to this one made may have been here: none of them begins anew.
    pub known: u64,
}

/// The registry at one moment.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Snapshot {
    /// Index of the last change it holds.
    pub index: u64,
    /// The term that began last.
    #[serde(default)]
    pub term: u64,
    /// Position in the log below which it holds all changes; 0: not known.
    #[serde(default)]
    pub covered: u64,
    /// Next count for a group number.
    pub next_group: u64,
    /// The documents, if there ever were some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub documents: Option<Documents>,
    /// The streams, those in memory left out.
    pub streams: Vec<AssetRecord>,
    /// Deleted streams whose files may still be there: the proof that they may go.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted: Vec<AssetRecord>,
    /// Groups of streams whose files may not be there yet. Where files are missing
    /// that are not named here, they were lost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub founding: Vec<u64>,
    /// The servers of the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<Server>,
    /// Groups of streams that were deleted, the latest ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<u64>,
    /// The level, and servers that go or went.
    #[serde(default)]
    pub standing: Standing,
    /// What is kept of changes of configurations, by group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub revisions: BTreeMap<u64, Revision>,
    /// The replica that wrote it, if it has ever had others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<Replica>,
}

/// A replica of the registry and who else has one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// Its id.
    pub id: u64,
    /// The latest term it knows.
    pub term: u64,
    /// Whom it voted for in that.
    pub vote: u64,
    /// The members below are those at this index.
    pub index: u64,
    /// Who votes.
    pub voters: Vec<u64>,
    /// Who votes as well until a change is through.
    pub outgoing: Vec<u64>,
    /// Who only receives,
    pub learners: Vec<u64>,
    /// and will when a change is through.
    pub next_learners: Vec<u64>,
}

impl Replica {
    /// Whether it is that of a server on its own.
    pub fn is_only(&self) -> bool {
        let all = [&self.voters, &self.outgoing, &self.learners, &self.next_learners];
        self.id == FOUNDER && all.into_iter().flatten().all(|id| *id == FOUNDER)
    }
}
