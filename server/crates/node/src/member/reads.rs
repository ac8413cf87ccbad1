//! Direct gets that have to wait: on a follower, or for a sequence that the client names.
//!
//! A follower asks its leader how far that has applied the log, once for all gets of a turn, and
//! answers when it is as far. So it shows every write that was acknowledged before the get came.
//! One that lags sends its gets to the leader. Only when nobody has led for a while it answers
//! from what it has.

use super::Member;
use crate::call::{StreamMail, TOO_MANY};
use crate::io::{Account, Io, Output};
use crate::subjects;
use bytes::Bytes;
use gust_jetstream::effect::Nanos;
use gust_jetstream::stream::min_last_seq;
use gust_raft::eraftpb::{Message, MessageType};
use std::collections::VecDeque;

/// How long a get waits for the log, or for its sequence.
const PATIENCE: Nanos = 250_000_000;
/// How long a follower that was late leaves gets to the leader.
const LAGGING: Nanos = 1_000_000_000;
/// Bytes of gets that may wait, and how many of them for a sequence. Full: status 429.
const MAX_BYTES: usize = 8 << 20;
const MAX_EARLY: usize = 1024;
/// Gets that are answered in one turn.
const AT_ONCE: usize = 256;

const TOO_EARLY: &[u8] = b"NATS/1.0 412 Min Last Sequence\r\n\r\n";

/// See the module documentation.
#[derive(Default)]
pub(super) struct Reads {
    /// For the log, oldest first.
    waiting: VecDeque<Read>,
    /// For a sequence, until when.
    early: Vec<(u64, Nanos, StreamMail)>,
    bytes: usize,
    /// Number of the last question to a leader, and the term of that.
    asked: (u64, u64),
    /// Until then gets go to the leader.
    lagging: Nanos,
}

struct Read {
    mail: StreamMail,
    until: Nanos,
    /// The first question that was asked after it came.
    question: u64,
    /// The answer: this entry must be applied.
    index: Option<u64>,
}

impl Reads {
    /// Bytes of gets that wait.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl<A: Account> Member<A> {
    /// Room for a get to wait; without any the client is told.
    fn room_for(&mut self, io: &mut Io<'_, A>, m: &StreamMail) -> Option<&mut Reads> {
        if self.reads.as_ref().is_some_and(|r| r.bytes + m.size() > MAX_BYTES) {
            self.send_to(io, &m.reply, Bytes::from_static(TOO_MANY), Bytes::new());
            return None;
        }
        // An answer to what was asked before a restart must fit no question of today.
        let new = || Box::new(Reads { asked: (io.around.now() as u64, 0), ..Reads::default() });
        let reads = self.reads.get_or_insert_with(new);
        reads.bytes += m.size();
        Some(reads)
    }

    /// Takes in a direct get while it does not lead.
    pub(super) fn read_as_follower(&mut self, io: &mut Io<'_, A>, mail: StreamMail) {
        let until = io.around.now() + PATIENCE;
        if let Some(reads) = self.room_for(io, &mail) {
            let question = reads.asked.0 + 1;
            reads.waiting.push_back(Read { mail, until, question, index: None });
        }
    }

    /// Answers a direct get from what is applied here, once that has the sequence it asks for.
    pub(super) fn read_here(&mut self, io: &mut Io<'_, A>, m: StreamMail) {
        let Some(m) = self.refuse(io, m) else { return };
        let seq = min_last_seq(&m.headers, &m.payload);
        if seq == 0 || seq <= self.stream.state().last_seq {
            return self.direct_get(io, m.subject, m.headers, m.payload, m.reply);
        }
        if self.reads.as_ref().is_some_and(|r| r.early.len() >= MAX_EARLY) {
            return self.send_to(io, &m.reply, Bytes::from_static(TOO_MANY), Bytes::new());
        }
        let until = io.around.now() + PATIENCE;
        if let Some(reads) = self.room_for(io, &m) {
            reads.early.push((seq, until, m));
        }
    }

    /// When the first get has waited long enough. Without a leader there are ticks.
    pub(super) fn reads_due(&self) -> Option<Nanos> {
        let reads = self.reads.as_ref()?;
        let first = reads.waiting.front().filter(|_| self.other_leader().is_some());
        first.map(|r| r.until).into_iter().chain(reads.early.first().map(|e| e.1)).min()
    }

    fn other_leader(&self) -> Option<u64> {
        self.peers.as_ref().map(|p| p.told).filter(|id| ![0, self.group.node()].contains(id))
    }

    /// Answers the gets that need not wait longer. Whether there may be more of them.
    pub(super) fn serve_reads(&mut self, io: &mut Io<'_, A>) -> bool {
        if self.reads.as_ref().is_none_or(|reads| reads.bytes == 0) {
            return false;
        }
        let now = io.around.now();
        let more = (0..AT_ONCE).all(|_| {
            !self.wants_away() && (self.serve_waiting(io, now) || self.serve_early(io, now))
        });
        self.ask_leader(io);
        more
    }

    fn serve_waiting(&mut self, io: &mut Io<'_, A>, now: Nanos) -> bool {
        let (leader, is_alone) = (self.other_leader(), self.is_leaderless());
        let is_whole = self.standstill().is_none() && self.stream.store().unreadable().is_empty();
        let Some(reads) = &mut self.reads else { return false };
        let Some(first) = reads.waiting.front_mut() else { return false };
        let has_it = first.index.is_some_and(|index| index <= self.stream.applied().0);
        let to = match leader {
            _ if self.leading || has_it && is_whole => None,
            Some(_) if now < reads.lagging || !is_whole => leader,
            // A leader that does not say how far it is would not answer the get either.
            Some(_) if now >= first.until && first.index.is_none() => {
                (first.until, reads.asked.1) = (now + PATIENCE, 0);
                return false;
            }
            Some(_) if now >= first.until => {
                reads.lagging = now + LAGGING;
                leader
            }
            None if is_alone || !is_whole => None,
            _ => return false,
        };
        let Some(Read { mail, .. }) = reads.waiting.pop_front() else { return false };
        reads.bytes -= mail.size();
        match to {
            Some(to) => {
                let (account, mail) = (self.account.clone(), Box::new(mail));
                io.out.push(Output::Forward { account, to, mail });
            }
            None => self.read_here(io, mail),
        }
        true
    }

    fn serve_early(&mut self, io: &mut Io<'_, A>, now: Nanos) -> bool {
        let last = self.stream.state().last_seq;
        let Some(reads) = &mut self.reads else { return false };
        let due = reads.early.iter().position(|(seq, until, _)| *seq <= last || *until <= now);
        let Some((seq, _, m)) = due.map(|at| reads.early.remove(at)) else { return false };
        reads.bytes -= m.size();
        match seq <= last {
            true => self.read_here(io, m),
            false => self.send_to(io, &m.reply, Bytes::from_static(TOO_EARLY), Bytes::new()),
        }
        true
    }

    fn ask_leader(&mut self, io: &mut Io<'_, A>) {
        let term = self.group.term();
        let (Some(leader), Some(reads)) = (self.other_leader(), &mut self.reads) else { return };
        let (number, of) = reads.asked;
        let is_open = |r: &Read| r.index.is_none() && (r.question > number || of != term);
        if reads.waiting.back().is_some_and(is_open) {
            reads.asked = (number + 1, term);
            let context = Bytes::copy_from_slice(&(number + 1).to_le_bytes());
            self.say(io, leader, MessageType::MsgReadIndex, Message { context, ..<_>::default() });
        }
    }

    /// A follower asks how far the log is applied. That wakes nobody.
    pub(super) fn tell_read_index(&mut self, io: &mut Io<'_, A>, question: Message) {
        if self.leading && question.term == self.group.term() {
            let (index, log_term) = self.stream.applied();
            let answer = Message { index, log_term, context: question.context, ..<_>::default() };
            self.say(io, question.from, MessageType::MsgReadIndexResp, answer);
        }
    }

    /// The leader is of a version that does not say how far it is.
    pub fn leave_reads_to_leader(&mut self, io: &Io<'_, A>) {
        self.reads.iter_mut().for_each(|reads| reads.lagging = io.around.now() + LAGGING);
    }

    /// The leader's answer.
    pub(super) fn take_read_index(&mut self, answer: &Message) {
        let number = answer.context.first_chunk().map_or(0, |n| u64::from_le_bytes(*n));
        let Some(reads) = self.reads.as_mut().filter(|r| number <= r.asked.0) else { return };
        let open = reads.waiting.partition_point(|r| r.index.is_some());
        for read in reads.waiting.range_mut(open..).take_while(|r| r.question <= number) {
            read.index = Some(answer.index);
        }
        self.group.learn_commit(answer.index, answer.log_term);
    }

    /// Has direct gets come here whoever leads, from when it has caught up and while it `serves`.
    pub(super) fn bind_reads(&mut self, io: &mut Io<'_, A>, serves: bool) {
        let is_current = self.is_current();
        let Some(peers) = &mut self.peers else { return };
        let config = self.stream.config();
        let wanted = [config.allow_direct, config.mirror_direct];
        let serves = serves && (is_current || peers.direct.contains(&true));
        let wanted = wanted.map(|is_on| is_on && serves);
        if std::mem::replace(&mut peers.direct, wanted) != wanted {
            let subjects = if serves { subjects::direct(config) } else { <_>::default() };
            let (account, group) = (self.account.clone(), self.group.id());
            io.out.push(Output::BindReads { account, group, subjects });
        }
    }
}
