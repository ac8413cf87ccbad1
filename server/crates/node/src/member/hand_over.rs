//! A planned change of the leader, which costs clients a slower answer and nothing else.
//!
//! 1. Every server [closes a gate](Gate::Close) before the stream and says so behind the last
//!    message that it let through. Meanwhile the leader works as ever.
//! 2. It delivers nothing more, and waits until all it took in is applied and answered.
//! 3. It stops, tells waiting pulls to ask again, and has raft transfer the leadership.
//! 4. Whoever leads next [opens the gates](Gate::Open) and gets what waits there, in order.
//!
//! No step is waited for without a limit, and there is no way back: if the successor does
//! not take over, there is an election.

use super::Member;
use crate::call::{NO_RESPONDERS, StreamMail};
use crate::io::{Account, Gate, Io, Output};
use crate::subjects;
use bytes::Bytes;

/// Tenths of a second for the gates to close, and for the log to take the rest. Going on without
/// that costs clients their answers.
const PATIENCE: u32 = 30;
/// The same for the successor to take over. Going on without that costs an election.
pub(super) const TRANSFER: u32 = 10;

/// See the module documentation.
pub(super) struct HandOver {
    /// The member that is to lead.
    to: u64,
    /// The term that is to end.
    term: u64,
    step: Step,
    /// Tenths of a second at this step.
    waited: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Wanted,
    /// So many servers have closed their gate.
    Fencing(u64),
    Fenced,
    Draining,
    Transferring,
}

impl<A: Account> Member<A> {
    /// Has another replica lead: that of the server `to`, or with 0 the one that can do so
    /// soonest. Nothing happens while that one lacks much or is damaged: to be asked again until
    /// it leads.
    pub fn hand_over(&mut self, to: u64) {
        let to = match to {
            0 => self.successor().or_else(|| self.group.successor()),
            _ => Some(self.member_on(to)).filter(|to| !self.would_hand_back(*to)),
        };
        to.into_iter().for_each(|to| self.hand_over_to(to));
    }

    pub(super) fn hand_over_to(&mut self, to: u64) {
        let Some(peers) = self.peers.as_mut().filter(|p| p.hand_over.is_none()) else { return };
        if !self.leading {
            // It serves nobody.
            self.group.transfer_leader(to);
        } else if self.group.can_succeed(to) {
            let term = self.group.term();
            peers.hand_over = Some(HandOver { to, term, step: Step::Wanted, waited: 0 });
        }
    }

    /// The voter on a fit server that has most of the log. Among equals each group has its own
    /// order, so that the streams of a server that leaves do not all go to one other.
    fn successor(&self) -> Option<u64> {
        let servers = &self.peers.as_ref()?.servers;
        let able = self.others().filter(|id| servers.is_fit(*id) && self.group.can_succeed(*id));
        let order = |id: u64| (self.group.id() ^ id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        able.max_by_key(|id| (self.group.matched(*id), order(*id)))
    }

    /// Its server is about to stop. Whether that begins a hand-over.
    pub(crate) fn resign(&mut self) -> bool {
        let to = self.successor().filter(|_| self.leading && self.step().is_none());
        to.map(|to| self.hand_over_to(to)).is_some()
    }

    /// Whether it leads although another replica could, or that is just changing.
    pub(crate) fn can_resign(&self) -> bool {
        !self.fallen && (self.step().is_some() || self.successor().is_some())
    }

    fn step(&self) -> Option<Step> {
        Some(self.peers.as_ref()?.hand_over.as_ref()?.step)
    }

    /// Whether it takes on nothing new in this term.
    pub(super) fn is_resigning(&self) -> bool {
        let of_now = |h: &&HandOver| h.term == self.group.term();
        let hand_over = self.peers.as_ref().and_then(|p| p.hand_over.as_ref()).filter(of_now);
        hand_over.is_some_and(|h| matches!(h.step, Step::Draining | Step::Transferring))
    }

    /// One of the `servers` that were asked to [close their gate](Gate::Close) in `term` has done
    /// so, and all that it let through has come before this.
    pub fn fenced(&mut self, term: u64, servers: u64) {
        if let Some(h) = self.peers.as_mut().and_then(|p| p.hand_over.as_mut())
            && h.term == term
            && let Step::Fencing(n) = h.step
        {
            h.step = if n + 1 < servers { Step::Fencing(n + 1) } else { Step::Fenced };
        }
    }

    /// Takes a message that was sent to this replica alone. So if it does not lead nobody has it,
    /// and the client can be told to try again.
    pub fn take_forwarded(&mut self, io: &mut Io<'_, A>, m: StreamMail) {
        if self.leading {
            return self.handle(io, m);
        }
        self.send_to(io, &m.reply, Bytes::from_static(NO_RESPONDERS), Bytes::new());
    }

    /// A tenth of a second has passed.
    pub(super) fn count_hand_over(&mut self) {
        if let Some(h) = self.peers.as_mut().and_then(|p| p.hand_over.as_mut()) {
            h.waited += 1;
        }
    }

    /// A server has gone, which may be the one whose gate is waited for.
    pub(super) fn hasten_fence(&mut self) {
        let hand_over = self.peers.as_mut().and_then(|p| p.hand_over.as_mut());
        if let Some(h) = hand_over.filter(|h| matches!(h.step, Step::Fencing(_))) {
            h.waited = h.waited.max(PATIENCE - TRANSFER / 2);
        }
    }

    /// The stream is deleted: nobody will lead it next, and another one may get its subjects.
    pub(super) fn abandon_gates(&self, io: &mut Io<'_, A>) {
        if self.step().is_some() && self.group.is_leader() {
            let (account, group, term) =
                (self.account.clone(), self.group.id(), self.group.term() + 1);
            io.out.push(Output::Gate { account, group, term, gate: Gate::Open });
        }
    }

    /// Takes the next step if it is due. Whether it did: then another turn is to follow.
    pub(super) fn pursue_hand_over(&mut self, io: &mut Io<'_, A>) -> bool {
        let hand_over = self.peers.as_ref().and_then(|p| p.hand_over.as_ref());
        let Some(&HandOver { to, term, step, waited }) = hand_over else { return false };
        let is_late = waited > if step == Step::Transferring { TRANSFER } else { PATIENCE };
        let next = match step {
            _ if self.wants_away() => return false,
            _ if !self.group.is_leader() || self.group.term() != term => {
                // Its vote may be needed until somebody leads.
                if self.group.leader().is_none() && !is_late {
                    return false;
                }
                None
            }
            Step::Wanted => {
                self.tell_gates(io, Gate::Close(subjects::gated(&self.stream)));
                Some(Step::Fencing(0))
            }
            Step::Fencing(_) | Step::Transferring if !is_late => return false,
            Step::Fencing(_) | Step::Fenced => {
                self.stream.wind_down();
                Some(Step::Draining)
            }
            Step::Draining if !is_late && !self.is_drained() => return false,
            Step::Draining => {
                self.stop_leading(io);
                // Before anybody else can lead, or both would get the same messages.
                self.withdraw(io);
                let to = Some(to).filter(|to| self.group.can_succeed(*to));
                let to = to.or_else(|| self.group.successor());
                if !to.is_some_and(|to| self.group.transfer_leader(to)) {
                    self.group.step_down();
                }
                Some(Step::Transferring)
            }
            Step::Transferring => {
                self.group.step_down();
                None
            }
        };
        if let Some(peers) = &mut self.peers {
            peers.hand_over = next.map(|step| HandOver { to, term, step, waited: 0 });
        }
        true
    }

    fn is_drained(&self) -> bool {
        self.stream.is_settled()
            && self.callers.is_empty()
            && self.group.applied_index() == self.group.last_index()
    }

    pub(super) fn tell_gates(&self, io: &mut Io<'_, A>, gate: Gate) {
        let (account, group, term) = (self.account.clone(), self.group.id(), self.group.term());
        io.out.push(Output::Gate { account, group, term, gate });
    }
}
