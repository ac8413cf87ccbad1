//! What a server tells the others of itself once a second.

use crate::doctor::Finding;
use crate::history::Run;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Most replicas of a stream.
pub const MOST_REPLICAS: usize = 5;

/// Bytes of streams, each counted once: in files and in memory, by number of replicas from 1.
pub type Used = [[i64; MOST_REPLICAS]; 2];

/// Body of [`Kind::Status`](crate::frame::Kind::Status), as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The server's name.
    pub name: String,
    /// Its version.
    pub version: String,
    /// Its clock when it said this, ns since the epoch.
    pub clock: i64,
    /// JetStream is on.
    pub jetstream: bool,
    /// The level of the cluster, as it knows it.
    pub level: u32,
    /// It leads the registry.
    pub meta_leader: bool,
    /// Bytes its disk has left.
    pub free: u64,
    /// Bytes of its streams in files and in memory,
    pub stored: [i64; 2],
    /// and how many there may be; negative: no limit.
    pub limits: [i64; 2],
    /// Most streams with replicas that it takes; 0: no limit.
    pub max_ha_assets: u64,
    /// Its replicas of streams that others have as well,
    pub replicas: u64,
    /// and how many of them lead.
    pub leads: u64,
    /// Its log failed, and it never heard of a stream with a higher group than this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_at: Option<u64>,
    /// How far its store has come.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<Run>,
    /// Stores that `gust cluster rescue` gave up there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<String>,
    /// By account, the streams that it leads and of which the receiver has no replica.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub used: BTreeMap<String, Used>,
    /// How many faults it sees, by kind,
    pub faults: BTreeMap<String, u64>,
    /// and the first few of each kind.
    pub findings: Vec<Finding>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::read_json;

    #[test]
    fn a_status_with_more_or_less_in_it_is_read() {
        let status = read_json(br#"{"leads":7,"mood":"good"}"#);
        assert_eq!(status, Some(Status { leads: 7, ..Status::default() }));
    }
}
