//! When the faults are over the cluster has to get well without a person, serve all it has
//! acknowledged, let go of its log, and fall quiet.

use super::node::SEGMENT;
use super::{Cluster, MS, NODES, SECOND};
use crate::sim::invariant::{Verdict, Violation, acked, answered_once, bounded, consumer};
use crate::sim::shell::Shell;
use gust_jetstream::registry::server_of;
use gust_node::assets::{Asset, META_GROUP};
use gust_raft::Group;
use std::collections::BTreeSet;

/// Simulated time that a cluster has for each thing that is waited for.
const DEADLINE: i64 = 60 * SECOND;

/// An error says what is not so yet.
type Progress = Result<(), String>;

fn require(is_so: bool, otherwise: impl FnOnce() -> String) -> Progress {
    if is_so { Ok(()) } else { Err(otherwise()) }
}

fn stuck(why: impl Into<String>) -> Violation {
    Violation::new("liveness", why)
}

impl Cluster {
    /// The phase after the plan. Returns how long it took until all groups were well, ns.
    pub(super) fn recover(&mut self) -> Result<i64, Violation> {
        self.note(format_args!("no more faults"));
        self.is_calm = true;
        let begun = self.now;
        self.pass(SECOND)?;
        self.wait_until(Self::is_well)?;
        let took = self.now - begun;
        self.check_stores()?;
        self.publish_to_all()?;
        self.wait_until(Self::is_consumed)?;
        consumer::got_all(&self.judge.history)?;
        self.wait_until(Self::is_recycled)?;
        self.wait_until(Self::is_well)?;
        self.check_stores()?;
        self.wait_until(Self::is_dormant)?;
        let sent = self.network.sent;
        self.pass(2 * SECOND)?;
        if self.network.sent > sent {
            return Err(stuck("nodes send more than heartbeats while there is nothing to do"));
        }
        for (at, shell) in self.shells() {
            answered_once::nobody_waits(at, shell)?;
            bounded::is_released(at, shell)?;
        }
        Ok(took)
    }

    pub(super) fn wait_until(&mut self, is_so: fn(&mut Self) -> Progress) -> Verdict {
        let end = self.now + DEADLINE;
        while let Err(why) = is_so(self) {
            if self.now >= end {
                return Err(stuck(why));
            }
            self.pass(500 * MS)?;
        }
        Ok(())
    }

    /// All nodes are in the registry, have all of it, and agree on its leader.
    pub(super) fn is_formed(&mut self) -> Progress {
        require(self.shells().count() == NODES, || "a node is down".to_owned())?;
        let mut groups = Vec::new();
        for (at, shell) in self.shells() {
            let assets = &shell.assets;
            let is_in = assets.servers().iter().any(|s| s.replica == assets.replica());
            let is_in = is_in && !assets.is_forgetful() && !assets.is_returning();
            let group = shell.group(META_GROUP).filter(|_| is_in);
            groups.push(group.ok_or_else(|| format!("node {at} has no part in the registry"))?);
        }
        let voters = &agree(&groups).map_err(|why| format!("the registry {why}"))?.members().voters;
        let is_there = |id: &u64| groups.iter().any(|group| group.node() == *id);
        let is_whole = voters.len() == NODES && voters.iter().all(is_there);
        require(is_whole, || format!("the registry has the voters {voters:?}"))
    }

    fn is_well(&mut self) -> Progress {
        self.is_formed()?;
        for (group, asset) in &self.judge.history.assets {
            self.is_stream_well(asset).map_err(|why| format!("stream {group} {why}"))?;
        }
        for (at, shell) in self.shells() {
            let complaints = shell.complaints();
            require(complaints.is_empty(), || format!("node {at} complains: {complaints:?}"))?;
        }
        // Last, for it reads all messages. Damage that nobody had come upon shows here.
        for group in self.judge.history.assets.keys() {
            let streams = self.shells().filter_map(|(_, shell)| shell.stream(*group));
            let hashes: Result<BTreeSet<_>, _> = streams.map(|s| s.state_hash()).collect();
            let hashes = hashes.map_err(|e| format!("stream {group} cannot be read: {e}"))?;
            require(hashes.len() <= 1, || format!("stream {group} has replicas that differ"))?;
        }
        Ok(())
    }

    fn is_stream_well(&self, asset: &Asset) -> Progress {
        require(asset.wanted.is_empty(), || "does not get the replicas it is to have".to_owned())?;
        let serving = self.shells().filter(|(_, shell)| shell.serves(asset.group)).count();
        require(serving == 1, || format!("is served by {serving} nodes"))?;
        let mut groups = Vec::new();
        for (at, shell) in self.shells() {
            let is_member = asset.members.iter().any(|m| server_of(*m) == shell.assets.replica());
            let group = shell.group(asset.group);
            require(is_member || group.is_none(), || format!("stays on node {at}"))?;
            require(!shell.stands_still(asset.group), || format!("stands still on node {at}"))?;
            groups.extend(group);
        }
        if !asset.is_shared() {
            return Ok(());
        }
        let members = agree(&groups)?.members();
        let wanted: BTreeSet<u64> = asset.members.iter().copied().collect();
        let is_so = wanted == groups.iter().map(|group| group.node()).collect()
            && wanted == members.voters.iter().copied().collect()
            && members.learners.is_empty();
        require(is_so, || "has other replicas than the registry says".to_owned())
    }

    fn groups(&self) -> Vec<u64> {
        self.judge.history.assets.keys().copied().collect()
    }

    fn check_stores(&self) -> Verdict {
        for (at, shell) in self.shells() {
            for (group, asset) in &self.judge.history.assets {
                if asset.is_on(shell.assets.replica()) {
                    acked::is_stored(&self.judge.history, at, *group, shell.stream(*group))?;
                }
            }
        }
        Ok(())
    }

    /// Each stream acknowledges a publish within two seconds.
    fn publish_to_all(&mut self) -> Verdict {
        let (first, end) = (self.judge.history.publishes.len(), self.now + 2 * SECOND);
        loop {
            let sent = &self.judge.history.publishes[first..];
            let mut open = self.groups();
            open.retain(|group| !sent.iter().any(|p| p.group == *group && p.is_acked));
            match open.first() {
                None => return Ok(()),
                Some(group) if self.now >= end => {
                    return Err(stuck(format!("stream {group} takes no message")));
                }
                Some(_) => {}
            }
            for group in open {
                if let Some(at) = self.server_of(group) {
                    self.publish(at, group, None);
                }
            }
            self.pass(500 * MS)?;
        }
    }

    fn is_consumed(&mut self) -> Progress {
        let mut progress = Ok(());
        for group in self.groups() {
            let at = self.server_of(group).ok_or_else(|| format!("nobody serves {group}"))?;
            let stream = self.nodes[at].shell.as_ref().and_then(|shell| shell.stream(group));
            let is_done = stream.is_some_and(|stream| {
                let mut states = stream.consumers().map(|consumer| consumer.state());
                states
                    .any(|s| s.pending.is_empty() && s.delivered.stream == stream.state().last_seq)
            });
            if !is_done {
                self.consume(at, group, 500);
                progress = Err(format!("the consumer of stream {group} does not get to the end"));
            }
        }
        progress
    }

    fn is_recycled(&mut self) -> Progress {
        let long = self.shells().filter(|(_, shell)| shell.log_bytes() > SEGMENT);
        let long: Vec<usize> = long.map(|(at, _)| at).collect();
        long.iter().for_each(|at| self.with(*at, Shell::checkpoint));
        require(long.is_empty(), || format!("the log of nodes {long:?} is not recycled"))
    }

    fn is_dormant(&mut self) -> Progress {
        let is_awake = |group: &u64| self.shells().any(|(_, shell)| shell.is_awake(*group));
        let awake = self.groups().into_iter().find(is_awake);
        require(awake.is_none(), || format!("stream {awake:?} does not go dormant"))
    }

    /// Prints where all replicas stand.
    pub(super) fn describe(&self) {
        for group in [META_GROUP].into_iter().chain(self.groups()) {
            let asset = self.judge.history.assets.get(&group);
            let members = asset.map(|a| (&a.members, &a.wanted, &a.leaving));
            eprintln!("group {group}: members, wanted, leaving {members:x?}");
            for (at, shell) in self.shells() {
                eprintln!("  node {at}: {}", shell.standing(group));
            }
        }
    }
}

/// The leader of these replicas, if all follow it and have applied all it has.
fn agree<'a>(replicas: &[&'a Group]) -> Result<&'a Group, String> {
    let leader = replicas.iter().find(|group| group.may_lead()).ok_or("has no leader")?;
    require(leader.members().voters_outgoing.is_empty(), || "stays joint".to_owned())?;
    for replica in replicas {
        let follows = replica.leader() == Some(leader.node())
            && replica.applied_index() == leader.last_index();
        require(follows, || format!("has a replica that lags: {:x}", replica.node()))?;
    }
    Ok(leader)
}
