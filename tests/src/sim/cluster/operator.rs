//! What operators ask of a cluster. A request that finds nobody to take it is not repeated.

use super::plan::{Kind, Nodes, each};
use super::{Cluster, NODES};
use crate::sim::config::ACCOUNT;
use gust_jetstream::config::StreamConfig;
use gust_jetstream::json;
use gust_jetstream::registry::{AssetChange, ClusterChange, LEVEL};
use gust_node::assets::META_GROUP;

fn name(slot: usize) -> String {
    format!("S{slot}")
}

fn config(slot: usize, kind: Kind, replicas: usize) -> StreamConfig {
    let limit = match kind {
        Kind::All => r#""retention":"limits""#,
        Kind::Last => r#""max_msgs":30"#,
        Kind::LastPerSubject => r#""max_msgs_per_subject":5"#,
        Kind::WorkQueue => r#""retention":"workqueue""#,
    };
    let name = name(slot);
    let body = format!(
        r#"{{"name":"{name}","subjects":["{name}.>"],"max_consumers":-1,"max_msgs":-1,
            "max_bytes":-1,"max_msgs_per_subject":-1,"max_msg_size":-1,"storage":"file",
            "num_replicas":{replicas},"duplicate_window":3600000000000,{limit}}}"#
    );
    json::parse_lenient(body.as_bytes()).expect("the document is ours")
}

impl Cluster {
    /// The group of the stream in a slot.
    pub(super) fn group_in(&self, slot: usize) -> Option<u64> {
        let name = name(slot);
        self.judge.history.assets.values().find(|a| a.config.name == name).map(|a| a.group)
    }

    /// A node that takes itself for the registry's leader.
    fn meta_leader(&self) -> Option<usize> {
        let leads = self.shells().filter(|(_, s)| s.assets.leader() == s.assets.replica());
        leads.map(|(at, _)| at).find(|at| self.nodes[*at].runs() && self.nodes[*at].replica() > 0)
    }

    /// The registry's leader, and the replicas under which it knows these nodes.
    fn servers(&self, nodes: Nodes) -> Option<(usize, Vec<u64>)> {
        let at = self.meta_leader()?;
        let known = self.nodes[at].shell.as_ref()?.assets.servers();
        let server = |node: usize| {
            let id = gust_storage::wal::name_of(self.nodes[node].id);
            known.iter().find(|server| server.node == id).map(|server| server.replica)
        };
        Some((at, each(nodes).map(server).collect::<Option<_>>()?))
    }

    /// A new cluster goes to the level of its servers.
    pub(super) fn raise_level(&mut self) {
        if let Some(at) = self.meta_leader() {
            self.with(at, |shell| shell.change(AssetChange::Cluster(ClusterChange::Level(LEVEL))));
        }
    }

    pub(super) fn create(&mut self, slot: usize, kind: Kind, nodes: Nodes) {
        let Some((at, servers)) = self.servers(nodes) else { return };
        let (config, now) = (config(slot, kind, servers.len()), self.now + self.nodes[at].skew);
        self.with(at, |shell| {
            let is_held = shell.assets.decide(|r| r.held().any(|a| a.config.name == config.name));
            if !is_held && shell.assets.find(ACCOUNT, &config.name).is_none() {
                shell.create_on(config, servers, now);
            }
        });
    }

    pub(super) fn delete(&mut self, slot: usize) {
        if let (Some(at), Some(group)) = (self.meta_leader(), self.group_in(slot)) {
            self.with(at, |shell| shell.delete(group));
        }
    }

    pub(super) fn place(&mut self, slot: usize, nodes: Nodes) {
        if let (Some((at, servers)), Some(group)) = (self.servers(nodes), self.group_in(slot)) {
            self.with(at, |shell| shell.place(group, servers));
        }
    }

    pub(super) fn step_down(&mut self, slot: usize) {
        let group = self.group_in(slot).unwrap_or(META_GROUP);
        (0..NODES).for_each(|at| self.with(at, |shell| shell.step_down(group)));
    }

    pub(super) fn compact(&mut self, slot: usize) {
        let Some(group) = self.group_in(slot) else { return };
        (0..NODES).for_each(|at| self.with(at, |shell| shell.forget_log(group)));
    }
}
