//! A leader's turn: what its consumers deliver, and what the log is told of that.

use super::lead::Answer;
use super::log::{Change, GoneReason};
use super::manage::Call;
use super::{Cx, Stream};
use crate::config::AckPolicy;
use crate::consumer::Consumer;
use crate::effect::Effect;
use bytes::BytesMut;

/// Messages one turn delivers at most before other streams have theirs.
const DELIVER_BUDGET: usize = 1024;
/// Bytes of deliveries that may wait for the log, and one consumer's share of a turn more. Full:
/// consumers go on when the log does.
pub(super) const MAX_HELD: usize = 8 << 20;

impl Stream {
    /// Delivers to consumers that have something and turns what consumers did
    /// into log records. `true`: there is more to do at once.
    pub fn turn(&mut self, cx: &mut Cx<'_>) -> bool {
        let Some(lead) = &self.lead else { return false };
        if lead.is_leaving || lead.held_bytes >= MAX_HELD {
            self.log_consumers(cx);
            return self.consumers.is_touched();
        }
        let budget = (DELIVER_BUDGET, MAX_HELD - lead.held_bytes);
        let (mut held, hold) = (Vec::new(), self.holds());
        let (store, facts) = (&*self.store, &self.facts);
        self.consumers.deliver(budget, store, facts, cx, hold, &mut held);
        self.log_consumers(cx);
        self.send_when_logged(held, cx);
        self.consumers.is_awake() || self.consumers.is_touched()
    }

    /// Which consumers send what they delivered only when that is logged: with replicas, so that
    /// their delivery sequences stay unique across leaders.
    pub(super) fn holds(&self) -> impl Fn(&Consumer) -> bool + use<> {
        let replicated = self.rules.config.num_replicas > 1 || self.has_others;
        move |c| replicated && c.is_logged() && c.config().ack_policy == AckPolicy::Explicit
    }

    /// Sends something behind all that was written to the log so far.
    pub(super) fn send_when_logged(&mut self, held: Vec<Effect>, cx: &mut Cx<'_>) {
        if held.is_empty() {
            return;
        }
        let Some(mut lead) = self.lead.take() else { return cx.fx.extend(held) };
        lead.answer(Answer::Effects(held));
        self.release(&mut lead, cx);
        self.lead = Some(lead);
    }

    /// Turns what consumers did so far into log records.
    pub(super) fn log_consumers(&mut self, cx: &mut Cx<'_>) {
        let Some(lead) = &mut self.lead else { return };
        let mut body = BytesMut::new();
        let tally = &mut self.tally;
        let expired = self.consumers.settle(|c| {
            if let Some(own) = c.take_tally() {
                tally.get_or_insert_default().merge(&own);
            }
            body.clear();
            if c.take_delta(&mut body) {
                lead.propose(&Change::Delta { name: c.name().as_bytes(), body: &body });
                if lead.rules.acks_remove() {
                    lead.acks_proposed();
                }
            }
        });
        for name in expired {
            // Nobody waits for the answer: token 0 is never handed out.
            self.enqueue(Call::Delete(name, GoneReason::Inactive), 0, cx);
        }
    }

    /// Prepares for another leader: consumers deliver nothing more, and those that keep their
    /// state out of the log put it there once, so that they can go on.
    pub fn wind_down(&mut self) {
        if let Some(lead) = &mut self.lead {
            lead.is_leaving = true;
            self.consumers.hand_over();
        }
    }
}
