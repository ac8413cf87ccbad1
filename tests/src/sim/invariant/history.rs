//! What has happened in a cluster, as somebody knows it who sees all nodes and forgets nothing.

use super::Seen;
use crate::sim::cluster::Counters;
use crate::sim::shell::{EntryId, Shell};
use bytes::Bytes;
use gust_jetstream::effect::Outgoing;
use gust_jetstream::stream::log::Change;
use gust_node::assets::{Asset, META_GROUP};
use gust_raft::{Committed, EntryKind};
use gust_storage::record::frames;
use std::collections::{BTreeMap, BTreeSet};

/// See the module documentation.
#[derive(Default)]
pub struct History {
    /// By number.
    pub publishes: Vec<Publish>,
    /// Committed entries by group and index.
    pub log: BTreeMap<(u64, u64), Committed>,
    /// Those of them that change members.
    pub changes: BTreeSet<EntryId>,
    /// The servers that have synced an entry, by their replica of the registry.
    pub holders: BTreeMap<EntryId, Vec<u64>>,
    /// Last index and term that a start found on disk, by server and group.
    pub found: BTreeMap<(u64, u64), (u64, u64)>,
    /// Committed messages by group and sequence: number of the publish, and its entry.
    pub stored: BTreeMap<(u64, u64), (usize, EntryId)>,
    /// Group and sequence of what workers have sent an ack for.
    pub consumed: BTreeSet<(u64, u64)>,
    /// The streams of the newest registry that any node had, by group,
    pub assets: BTreeMap<u64, Asset>,
    /// and its index.
    index: u64,
    /// Group and id of replicas that the registry has not wanted at some time.
    pub unwanted: BTreeSet<(u64, u64)>,
    /// For the trace.
    pub news: Vec<String>,
    pub counters: Counters,
}

/// One attempt to publish a message.
#[derive(Default)]
pub struct Publish {
    pub group: u64,
    /// Number of the first attempt, which is the message's id.
    pub message: usize,
    /// Where it came in.
    pub node: usize,
    pub is_answered: bool,
    pub is_acked: bool,
    pub is_stored: bool,
    /// Of a first attempt: the sequence that the message got by any.
    pub seq: Option<u64>,
}

impl Publish {
    /// What the publish with this number carries.
    pub fn payload(number: usize) -> Bytes {
        format!("{number} {}", "x".repeat(number * 37 % 300)).into()
    }
}

/// What a client gets.
pub enum Received {
    /// The answer to a publish; without a sequence it is a refusal.
    PubAck { number: usize, seq: Option<u64> },
    /// A message of a stream, and the consumer's count of deliveries.
    Delivery { seq: u64, delivery: u64 },
    /// An ack is confirmed.
    Confirmation { seq: u64 },
}

impl Received {
    pub fn read(m: &Outgoing) -> Option<Received> {
        let (kind, number) = str::from_utf8(&m.to).ok()?.split_once('.')?;
        Some(match kind {
            "publish" => {
                let ack: serde_json::Value = serde_json::from_slice(&m.payload).unwrap_or_default();
                let seq = ack["seq"].as_u64().filter(|_| ack["error"].is_null());
                Received::PubAck { number: number.parse().ok()?, seq }
            }
            "ack" if m.headers.is_empty() => Received::Confirmation { seq: number.parse().ok()? },
            _ => {
                let mut tokens = str::from_utf8(&m.reply).ok()?.rsplit('.').skip(2);
                let delivery = tokens.next()?.parse().ok()?;
                Received::Delivery { seq: tokens.next()?.parse().ok()?, delivery }
            }
        })
    }
}

/// Sequence and number of the publishes in an entry.
pub fn messages(group: u64, entry: &Committed) -> Vec<(u64, usize)> {
    if group == META_GROUP || entry.kind != EntryKind::Normal {
        return Vec::new();
    }
    let all = frames(&entry.data, false).flatten().filter_map(|frame| {
        let Ok(Change::Message(m)) = Change::read(&frame) else { return None };
        Some((m.seq, str::from_utf8(m.payload).ok()?.split_once(' ')?.0.parse().ok()?))
    });
    all.collect()
}

impl History {
    pub fn count(&mut self, what: &'static str) {
        *self.counters.entry(what).or_default() += 1;
    }

    /// A start has synced what was only written before.
    pub fn recovered(&mut self, shell: &Shell) {
        for group in self.assets.keys().filter_map(|group| shell.group(*group)) {
            self.found
                .insert((shell.assets.replica(), group.id()), (group.last_index(), group.term()));
        }
    }

    pub(super) fn synced(&mut self, server: u64, entries: &[EntryId]) {
        entries.iter().for_each(|entry| self.holders.entry(*entry).or_default().push(server));
    }

    pub(super) fn has_synced(&self, server: u64, entry: EntryId) -> bool {
        self.holders.get(&entry).is_some_and(|holders| holders.contains(&server))
    }

    pub(super) fn follow_registry(&mut self, node: &Seen<'_>) {
        let assets = &node.shell.assets;
        if assets.index() <= self.index || assets.is_forgetful() {
            return;
        }
        self.index = assets.index();
        assets.decide(|registry| {
            self.assets.retain(|group, _| !registry.is_gone(*group));
            for new in registry.all() {
                let Some(old) = self.assets.insert(new.group, new.clone()) else { continue };
                let known = old.target().iter().chain(&new.members);
                let dropped = known.filter(|member| !new.target().contains(member));
                self.unwanted.extend(dropped.map(|member| (new.group, *member)));
            }
        });
    }
}
