//! A simulated node as a member of a cluster: its routine, and what the judge may look at.

use super::{SHARDS, Shell, shard_of};
use gust_node::assets::META_GROUP;
use gust_node::engine::{Engine, Input};
use gust_node::loss::Loss;
use gust_raft::Group;

impl Shell {
    /// It is one of so many founders, with this replica of the registry.
    pub fn found(&mut self, replica: u64, founders: u64) {
        self.send(META_GROUP, Input::Join(replica, (1..=founders).collect()));
    }

    /// What threads of the server do a few times a second.
    pub fn look_after_store(&mut self) {
        if self.fenced.is_some() {
            return self.inbox.iter_mut().for_each(|inbox| inbox.push_back(Input::LogFailed));
        }
        if !self.lane.is_busy() {
            self.mark_idle();
        }
        self.append();
        if self.lane.wants_checkpoints() || self.lane.is_stuck() {
            self.checkpoint();
        }
        for loss in self.losses.review(&*self.stores.disk, &self.assets) {
            self.visit(loss.group, |member, _| member.let_go());
        }
    }

    /// If it leads a group, another replica is to.
    pub fn step_down(&mut self, group: u64) {
        match group {
            META_GROUP => self.send(group, Input::HandOver(0)),
            _ if self.serves(group) => self.visit(group, |member, _| member.hand_over(0)),
            _ => {}
        }
    }

    /// Stops in good order.
    pub fn close(&mut self, now: i64) {
        (0..SHARDS).for_each(|shard| self.step(shard, now, Engine::close));
        while self.work(now) {}
        self.append();
        self.sync();
        // The next start copes with a log that could not be closed.
        let _ = self.lane.close();
    }

    /// Whether a shard has something to do.
    pub fn wants_turn(&self, shard: usize) -> bool {
        self.again[shard] || !self.inbox[shard].is_empty()
    }

    /// Whether [`Shell::work`] has.
    pub fn has_work(&self) -> bool {
        !self.work.is_empty()
    }

    /// Whether it announces the subjects of a stream.
    pub fn is_bound(&self, group: u64) -> bool {
        self.bound.contains(&group)
    }

    /// Whether it has one of several replicas of a stream, and ticks it.
    pub fn is_awake(&self, group: u64) -> bool {
        self.engines[shard_of(group)].get(group).is_some_and(|m| m.is_shared() && !m.is_dormant())
    }

    /// Its replica of a group, unless that is away on an errand.
    pub fn group(&self, group: u64) -> Option<&Group> {
        self.engines[shard_of(group)].raft(group)
    }

    /// What keeps the health of the server red.
    pub fn complaints(&self) -> Vec<String> {
        let unserved = self.assets.all_unserved().into_iter().map(|stream| stream.why);
        self.losses.open().iter().map(Loss::what).chain(unserved).collect()
    }

    /// Where its replica of a group stands, for people.
    pub fn standing(&self, id: u64) -> String {
        let Some(g) = self.group(id) else { return format!("none {:?}", self.complaints()) };
        let (m, member) = (g.members(), self.engines[shard_of(id)].get(id));
        format!(
            "{:x} in term {} follows {:x?}; applied, committed, last {:?}; members {:x?} {}",
            g.node(),
            g.term(),
            g.leader(),
            [g.applied_index(), g.commit_index(), g.last_index()],
            [&m.voters, &m.voters_outgoing, &m.learners],
            member.and_then(|member| member.standstill()).unwrap_or_default()
        )
    }
}
