//! What acknowledgements and the end of interest remove (contract/jetstream.md §2.2).

use super::apply::Fault;
use super::taken::is_worker;
use super::{Cx, Stream};
use crate::config::RetentionPolicy;
use crate::consumer::Consumer;

/// Up to so many messages times consumers all are looked at when a consumer changes. That also
/// finds those which one had passed before its filters came to cover them.
const SWEPT: u64 = 4096;

/// No message before this sequence is kept for a consumer.
pub(super) fn first_needed(consumer: &Consumer) -> u64 {
    let state = consumer.state();
    let open = state.pending.keys().chain(state.redelivered.keys()).copied();
    open.fold(state.ack_floor.stream.saturating_add(1), u64::min)
}

impl Stream {
    /// Removes the messages of a range nobody needs any more; `done`: consumer
    /// `name` had them.
    pub(super) fn free_range(
        &mut self,
        name: &str,
        (first, last): (u64, u64),
        done: bool,
        cx: &mut Cx<'_>,
    ) -> Result<(), Fault> {
        let state = self.store.state();
        let (first, last) = (first.max(state.first_seq), last.min(state.last_seq));
        let alone = self.consumers.len() == 1
            && self.consumers.get(name).is_some_and(|c| c.config().filters().next().is_none());
        let mut seq = first;
        while seq <= last {
            if alone {
                if !self.consumers.need(seq, b"") {
                    self.remove(seq, false, cx)?;
                }
            } else {
                let Some(m) = self.next_readable(seq)? else { return Ok(()) };
                seq = m.seq;
                if seq > last {
                    return Ok(());
                }
                if !self.is_kept(name, seq, &m.subject, done) {
                    self.remove(seq, false, cx)?;
                }
            }
            seq += 1;
        }
        Ok(())
    }

    /// Whether a message stays although consumer `name` is done with it.
    fn is_kept(&self, name: &str, seq: u64, subject: &[u8], done: bool) -> bool {
        let need = || self.consumers.need(seq, subject);
        match self.rules.config.retention {
            RetentionPolicy::Limits => true,
            // A job is done once, also if its subject is another consumer's by now.
            // Streams that read this one have their own claim to it, and only to that.
            RetentionPolicy::WorkQueue
                if done && self.consumers.get(name).is_some_and(is_worker) =>
            {
                let readers = self.consumers.iter().filter(|c| !is_worker(c));
                readers.into_iter().any(|c| c.needs(seq, subject))
            }
            RetentionPolicy::WorkQueue => {
                !self.consumers.get(name).is_some_and(|c| c.wants(subject)) || need()
            }
            RetentionPolicy::Interest => need(),
        }
    }

    /// Removes what no consumer of an interest stream needs, among the messages from `from` on
    /// that `concerns` names. There may be a consumer for each of many devices, which come and go
    /// all the time: one of them must not cost a look at what is kept for all others.
    pub(super) fn drop_unwanted(
        &mut self,
        from: u64,
        concerns: impl Fn(u64, &[u8]) -> bool,
        cx: &mut Cx<'_>,
    ) -> Result<(), Fault> {
        if self.consumers.len() == 0 {
            self.purge_messages(0, 0, b"", cx)?;
            return Ok(());
        }
        let all = self.store.state().msgs.saturating_mul(self.consumers.len() as u64) <= SWEPT;
        let mut from = if all { 1 } else { from };
        while let Some(m) = self.next_readable(from)? {
            from = m.seq + 1;
            if (all || concerns(m.seq, &m.subject)) && !self.consumers.need(m.seq, &m.subject) {
                self.remove(m.seq, false, cx)?;
            }
        }
        Ok(())
    }
}
