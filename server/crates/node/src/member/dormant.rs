//! A group with several replicas and nothing to do is dormant: nobody ticks it, and it sends no
//! heartbeat each second. That its servers are there is known from [`Servers`](crate::Servers).
//!
//! A leader whose members have everything marks its heartbeats. Who gets one and has applied all
//! stops counting the time and says so; the leader does when all have, servers that are down
//! aside. Any other message, a new entry, a fault or a change among the servers wakes a replica.
//! The marked heartbeat is repeated every ten seconds, which bounds what a lost message can cost.

use super::Member;
use crate::io::{Account, Io, Output};
use bytes::Bytes;
use gust_raft::eraftpb::{Message, MessageType};

/// Tenths of a second without work before a group goes dormant.
const IDLE: u32 = 20;
/// A follower wakes at this [look](Member::look_up) without a word from its leader.
const UNHEARD: u8 = 3;
/// Context of a heartbeat that lets a follower go dormant,
const REST: &[u8] = b"rest";
/// and of the answer that it has. Not the same, for raft echoes any context.
const RESTS: &[u8] = b"rests";

/// See the module documentation.
#[derive(Default)]
pub(super) struct Dormancy {
    state: State,
    /// Term and last index that the state is about.
    at: (u64, u64),
}

enum State {
    /// Idle for so many tenths of a second.
    Awake(u32),
    /// It leads, and these members have gone dormant.
    Asking(Vec<u64>),
    /// For so many looks.
    Dormant(u8),
}

impl Default for State {
    fn default() -> Self {
        State::Awake(0)
    }
}

/// What a message has to do with it.
#[derive(Clone, Copy)]
pub(super) enum Word {
    /// The log ends at `last`; all members have it up to `everywhere`.
    Rest { last: u64, everywhere: u64 },
    /// The sender is dormant with this last entry.
    Rests(u64),
    /// Nothing: the sender is awake.
    Other,
}

impl Word {
    pub fn of(m: &Message) -> Self {
        match (m.msg_type(), &m.context[..]) {
            (MessageType::MsgHeartbeat, REST) => Word::Rest { last: m.commit, everywhere: m.index },
            (MessageType::MsgHeartbeatResponse, RESTS) => Word::Rests(m.commit),
            _ => Word::Other,
        }
    }
}

impl<A: Account> Member<A> {
    /// Whether it has replicas elsewhere and is not ticked.
    pub fn is_dormant(&self) -> bool {
        self.peers.as_ref().is_some_and(|p| matches!(p.dormancy.state, State::Dormant(_)))
    }

    fn position(&self) -> (u64, u64) {
        (self.group.term(), self.group.last_index())
    }

    fn set_dormancy(&mut self, state: State) {
        let at = self.position();
        if let Some(peers) = &mut self.peers {
            peers.dormancy = Dormancy { state, at };
        }
    }

    /// The other members.
    pub(super) fn others(&self) -> impl Iterator<Item = u64> {
        let members = self.group.members();
        let all = members.voters.iter().chain(&members.learners).copied();
        all.filter(|id| *id != self.group.node())
    }

    /// Whether time would change nothing here.
    fn is_idle(&self, io: &Io<'_, A>) -> bool {
        let Some(peers) = &self.peers else { return false };
        let is_well = self.group.applied_index() == self.group.last_index()
            && self.standstill().is_none()
            && !self.coverage.is_broken()
            && peers.copies.are_none()
            && peers.hand_over.is_none()
            && self.stream.store().unreadable().is_empty();
        if !is_well || !self.group.is_leader() {
            return is_well && self.leader().is_some();
        }
        let has_all = |id| self.group.matched(id) == Some(self.group.last_index());
        self.leading
            && !peers.servers.is_leaving
            && !peers.audit.has_findings()
            && self.group.members().voters_outgoing.is_empty()
            && self.placement.as_ref().is_none_or(|p| p.is_met(self.group.members()))
            && self.others().all(|id| has_all(id) || !peers.servers.is_up(id))
            && !io.around.facts(&self.account, self.memory).server_full
    }

    /// A tenth of a second has passed.
    pub(super) fn count_idle(&mut self, io: &Io<'_, A>) {
        let Some(Dormancy { state, at }) = self.peers.as_ref().map(|p| &p.dormancy) else { return };
        match *state {
            _ if !self.leading || *at != self.position() || !self.is_idle(io) => self.rouse(),
            State::Awake(idle) if idle < IDLE => self.set_dormancy(State::Awake(idle + 1)),
            State::Awake(_) => self.ask_to_rest(),
            State::Asking(_) | State::Dormant(_) => {}
        }
    }

    fn ask_to_rest(&mut self) {
        // Only then: a quorum that has not answered for a while is to be missed in time.
        if self.is_dormant() {
            self.group.wake();
        }
        self.set_dormancy(State::Asking(Vec::new()));
        self.note_resting(self.group.node());
    }

    fn note_resting(&mut self, member: u64) {
        let others: Vec<u64> = self.others().collect();
        let Some(peers) = &mut self.peers else { return };
        let State::Asking(resting) = &mut peers.dormancy.state else { return };
        if !resting.contains(&member) {
            resting.push(member);
        }
        if others.iter().all(|id| resting.contains(id) || !peers.servers.is_up(*id))
            && self.group.is_quorum(|id| resting.contains(&id))
        {
            peers.dormancy.state = State::Dormant(0);
        }
    }

    /// Ten seconds have passed.
    pub(crate) fn look_up(&mut self) {
        match self.peers.as_ref().map(|p| &p.dormancy.state) {
            Some(State::Dormant(_)) if self.leading => self.ask_to_rest(),
            Some(&State::Dormant(n)) if n + 1 < UNHEARD => self.set_dormancy(State::Dormant(n + 1)),
            Some(State::Dormant(_)) => self.rouse(),
            _ => {}
        }
    }

    /// The group took a message that the member `from` sent in `term`.
    pub(super) fn note_word(&mut self, io: &Io<'_, A>, word: Word, from: u64, term: u64) {
        match word {
            Word::Rest { last, everywhere }
                if self.position() == (term, last) && self.is_idle(io) =>
            {
                self.group.compact(everywhere);
                self.set_dormancy(State::Dormant(0));
                self.peers.iter_mut().for_each(|peers| peers.current.confirm());
            }
            Word::Rests(last) if self.position() == (term, last) => self.note_resting(from),
            _ if self.is_dormant() => self.rouse(),
            _ => {
                if let Some(State::Asking(resting)) =
                    self.peers.as_mut().map(|p| &mut p.dormancy.state)
                {
                    resting.retain(|id| *id != from);
                }
            }
        }
    }

    /// Has a message that is about to leave say how it is.
    pub(super) fn mark(&self, message: &mut Message) {
        let Some(peers) = &self.peers else { return };
        match (message.msg_type(), &peers.dormancy.state) {
            (MessageType::MsgHeartbeat, State::Asking(_))
                if message.context.is_empty() && message.commit == self.group.last_index() =>
            {
                message.context = Bytes::from_static(REST);
                let matched = self.others().filter_map(|id| self.group.matched(id));
                message.index = matched.min().unwrap_or(0);
            }
            (MessageType::MsgHeartbeatResponse, State::Dormant(_)) if message.context == REST => {
                message.context = Bytes::from_static(RESTS);
            }
            _ => {}
        }
    }

    /// It counts the time again, and if it leads, so do the others.
    pub(super) fn rouse(&mut self) {
        if self.is_dormant() {
            self.group.wake();
        }
        self.set_dormancy(State::Awake(0));
    }

    /// Wakes the group if this turn gave it something to do.
    pub(super) fn rouse_if_needed(&mut self, io: &mut Io<'_, A>) {
        let Some(Dormancy { state, at }) = self.peers.as_ref().map(|p| &p.dormancy) else { return };
        if !matches!(state, State::Awake(_)) && (*at != self.position() || !self.is_idle(io)) {
            if !self.group.is_leader() {
                self.rouse_others(io);
            }
            self.rouse();
        }
    }

    /// Wakes those that count on this replica, without a call of its group: it may have panicked.
    pub(crate) fn rouse_others(&mut self, io: &mut Io<'_, A>) {
        if self.peers.as_ref().is_none_or(|p| matches!(p.dormancy.state, State::Awake(_))) {
            return;
        }
        match self.group.is_leader() {
            true => self
                .others()
                .for_each(|to| self.say(io, to, MessageType::MsgHeartbeat, <_>::default())),
            false => self.group.leader().into_iter().for_each(|to| {
                self.say(io, to, MessageType::MsgHeartbeatResponse, <_>::default());
            }),
        }
        if self.fallen {
            self.set_dormancy(State::Awake(0));
        }
    }

    /// Sends another member something that raft does not say by itself.
    pub(super) fn say(&self, io: &mut Io<'_, A>, to: u64, kind: MessageType, rest: Message) {
        let (from, term) = (self.group.node(), self.group.term());
        let message = Message { msg_type: kind as i32, to, from, term, ..rest };
        io.out.push(Output::Raft { to, group: self.group.id(), message });
    }
}
