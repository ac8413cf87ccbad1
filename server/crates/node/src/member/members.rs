//! From the replicas that a stream has to those it is to have: who leads it takes one step after
//! the other, and each can be taken up by the next leader.

use super::{Member, replica};
use crate::io::{Account, Io, Output};
use crate::mistake::{Mistake, makes};
use crate::placement::{Next, Placement};
use crate::store::Stores;
use gust_jetstream::registry::server_of;
use gust_raft::eraftpb::{ConfChangeV2, ConfState};
use gust_raft::{Finish, ResumeError};
use std::sync::Arc;

/// Who lacks no more entries than this may vote.
pub(super) const NEAR: u64 = 64;
/// Time between two attempts to write a stream from memory into files, ns.
const AGAIN: i64 = 10_000_000_000;

impl<A: Account> Member<A> {
    /// The registry says which replicas there are to be. Whether this one is among them: another
    /// one on this server is to take its place otherwise.
    pub(crate) fn place(&mut self, placement: Placement, stores: &Arc<Stores>) -> bool {
        let is_me = !self.is_shared() || self.group.node() == placement.me;
        if is_me {
            self.placement = Some(Box::new(placement));
            self.to_files = self.memory.then(|| (stores.clone(), 0));
        }
        is_me
    }

    /// Makes it one that is to have others.
    pub(crate) fn placed(mut self, placement: Option<Placement>) -> Self {
        self.placement = placement.map(Box::new);
        self
    }

    /// Whether somebody has to tell it that time passes.
    pub(crate) fn has_others(&self) -> bool {
        self.is_shared() || self.placement.is_some()
    }

    /// Whether it is about to become one of several. Nothing new is logged before.
    pub(super) fn is_to_join(&self) -> bool {
        !self.is_shared() && !self.memory && self.sleep.is_none() && self.placement.is_some()
    }

    /// Gives files to one in memory that is to have replicas: those must not forget what they
    /// have confirmed. Who wants something of it waits meanwhile.
    pub(super) fn leave_memory(&mut self, now: i64) {
        let is_ready = self.leading
            && self.sleep.is_none()
            && self.group.applied_index() == self.group.last_index();
        let Some((stores, _)) = self.to_files.take_if(|(_, at)| is_ready && *at <= now) else {
            return;
        };
        self.leave_for(Box::new(move |member, now| {
            let written = stores.write_out(member.group.id(), &mut member.stream);
            Box::new(move |member, io| {
                if let Err(why) = written {
                    member.to_files = Some((stores, now + AGAIN));
                    let label = member.label();
                    return tracing::error!(
                        "{label}: making files for its replicas: {why}; it is tried again"
                    );
                }
                member.unbooking().into_iter().for_each(|output| io.out.push(output));
                (member.booked, member.memory) = (0, false);
                io.out.push(Output::Founded(member.group.id()));
            })
        }));
    }

    /// Makes one that was alone a replica with a name, once nothing is under way. It leads on.
    pub(super) fn join_others(&mut self) {
        let Some(me) = self.placement.as_ref().map(|p| p.me).filter(|_| self.is_to_join()) else {
            return;
        };
        if !self.leading || self.wants_away() {
            return;
        }
        match self.group.rename(replica::settings(self.group.id(), me, Vec::new())) {
            Ok(()) => self.peers = Some(Box::new(replica::Peers::founded())),
            Err(ResumeError::Busy) => {}
            Err(e) => tracing::error!("{}: it stays alone: {e}", self.label()),
        }
    }

    /// The member on the server with this replica of the registry; of two the one that came
    /// last, for it takes the place of the other.
    pub(super) fn member_on(&self, server: u64) -> u64 {
        let ConfState { voters, learners, voters_outgoing: outgoing, .. } = self.group.members();
        let all = voters.iter().chain(learners).chain(outgoing).copied();
        all.filter(|m| server_of(*m) == server).max().unwrap_or(server)
    }

    /// Takes the next step.
    pub(super) fn arrange(&mut self, io: &mut Io<'_, A>) {
        if self.peers.as_ref().is_some_and(|p| p.hand_over.is_some()) {
            return;
        }
        if !self.leading {
            if makes(Mistake::LeadsEarly) && self.group.is_leader() {
                self.begin_to_lead(io, self.group.term());
            }
            return;
        }
        match self.group.finish_change() {
            Some(Finish::HandOver(_)) if makes(Mistake::LeaderStays) => return,
            Some(Finish::Propose(change)) => return self.propose_members(&change),
            Some(Finish::HandOver(to)) => return self.hand_over_to(to),
            None => {}
        }
        let Some(placement) = &self.placement else { return };
        let follows = |m| self.group.follows(m, NEAR) && self.group.hears(m);
        match placement.next(self.group.members(), follows) {
            Next::Change(_) if self.would_drop_whole(&placement.target) => {}
            Next::Change(change) => self.propose_members(&change),
            Next::Settled if !placement.is_settled && self.group.seal_change() => {
                let members = placement.target.clone();
                io.out.push(Output::Settled { group: self.group.id(), members });
            }
            Next::Settled | Next::Wait => {}
        }
    }

    fn propose_members(&mut self, change: &ConfChangeV2) {
        // What is refused now is tried again.
        if let Err(e) = self.group.propose_change(change) {
            tracing::debug!("{}: its replicas: {e}", self.label());
        }
    }
}
