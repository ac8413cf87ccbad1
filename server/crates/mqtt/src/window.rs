//! Messages of QoS 1 and 2 on their way from a session's consumer to its client.
//!
//! The packet identifier of a message follows from its sequence in the stream. So any server sends
//! it again under the same one, and all that has to be stored is which messages were
//! [released](Window::take_released). The consumer gets its acks in the order of the stream: when it
//! goes back to its ack floor, it repeats nothing that is forgotten here.

use crate::{Ack, Qos};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Packet identifiers up to this one are for the consumer's messages, the others for retained ones.
const STREAM_IDS: u16 = 64_000;
/// Retained messages that a client may have to acknowledge. Further ones wait.
const RETAINED_IDS: u16 = u16::MAX - STREAM_IDS;
/// Messages that are remembered, above any `max_ack_pending`. Further ones count as lost.
const MAX_ENTRIES: usize = 1 << 17;
/// Bytes that wait for the client, above the consumer's flow control window. Likewise.
const MAX_WAITING: usize = 48 << 20;

/// A message from the consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    /// Sequence in the stream.
    pub seq: u64,
    /// Subject it was published to.
    pub subject: Bytes,
    /// Payload.
    pub payload: Bytes,
    /// As it was published; in an [`Effect`], as it is sent.
    pub qos: Qos,
    /// Where its ack goes.
    pub reply: Bytes,
}

/// What is to be done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Send PUBLISH.
    Publish {
        /// The message.
        message: Delivery,
        /// Packet identifier.
        id: u16,
        /// It may have been sent before.
        again: bool,
    },
    /// Send PUBREL with this identifier.
    Release(u16),
    /// Acknowledge at that subject, and give this ticket to [`Window::confirmed`] when that is stored.
    Ack(u64, Bytes),
}

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Window {
    entries: BTreeMap<u64, Entry>,
    /// Sequences by the identifier they use.
    ids: BTreeMap<u16, u64>,
    /// What the client has to answer next, for each retained message.
    retained: BTreeMap<u16, Ack>,
    waiting: VecDeque<Delivery>,
    waiting_bytes: usize,
    /// PUBRELs to be sent.
    releases: VecDeque<u16>,
    released: BTreeSet<u64>,
    released_changed: bool,
    /// All entries below this sequence are acknowledged to the consumer.
    ack_from: u64,
    /// Number of the consumer's last delivery.
    position: u64,
    /// A delivery was lost. Those behind it would overtake it, and are dropped.
    gap: bool,
    /// Counts resets, each of which undoes the acks above the floor. Tickets end with it.
    resets: u8,
    /// An earlier connection may have sent messages up to this sequence.
    sent_before: u64,
    /// The highest sequence that was delivered.
    newest: u64,
}

#[derive(Debug)]
struct Entry {
    state: State,
    /// Empty while it is only known from the record.
    reply: Bytes,
    is_waiting: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Unsent,
    /// The client owes this answer.
    Awaits(Ack),
    /// The client has it, or is not to get it.
    Done,
    /// The consumer has stored its ack.
    Confirmed,
}

impl Window {
    /// Goes on with a session whose consumer has its acks up to sequence `floor`, and whose
    /// delivery number `position` was sequence `sent`.
    pub fn resume(released: &[u64], floor: u64, position: u64, sent: u64) -> Self {
        let mut window = Self { position, sent_before: sent, ..Self::default() };
        for &seq in released.iter().filter(|seq| **seq > floor) {
            let state = State::Awaits(Ack::Pubcomp);
            window.entries.insert(seq, Entry { state, reply: Bytes::new(), is_waiting: false });
            window.ids.insert(id_of(seq), seq);
            window.released.insert(seq);
            window.releases.push_back(id_of(seq));
        }
        window.released_changed = window.released.len() != released.len();
        window
    }

    /// Takes the consumer's delivery number `position`.
    pub fn delivered(&mut self, position: u64, message: Delivery) {
        let is_full = self.entries.len() >= MAX_ENTRIES || self.waiting_bytes >= MAX_WAITING;
        if is_full || position > self.position.saturating_add(1) {
            self.gap = true;
            return;
        }
        (self.position, self.gap) = (position, false);
        self.newest = self.newest.max(message.seq);
        self.ack_from = self.ack_from.min(message.seq);
        let new = || Entry { state: State::Unsent, reply: Bytes::new(), is_waiting: false };
        let entry = self.entries.entry(message.seq).or_insert_with(new);
        let is_repeated = !std::mem::replace(&mut entry.reply, message.reply.clone()).is_empty();
        match entry.state {
            State::Done | State::Confirmed => entry.state = State::Done,
            State::Awaits(Ack::Pubcomp) => {
                self.releases.extend(is_repeated.then_some(id_of(message.seq)));
            }
            _ if entry.is_waiting => {}
            _ => {
                entry.is_waiting = true;
                self.waiting_bytes += size(&message);
                self.waiting.push_back(message);
            }
        }
    }

    /// Takes the client's answer about a message. What fits none is ignored.
    pub fn answered(&mut self, ack: Ack, id: u16) {
        if self.retained.get(&id) == Some(&ack) {
            self.retained.remove(&id);
            if ack == Ack::Pubrec {
                self.retained.insert(id, Ack::Pubcomp);
                self.releases.push_back(id);
            }
        }
        let Some(&seq) = self.ids.get(&id) else { return };
        let awaited = self.entries.get_mut(&seq).filter(|e| e.state == State::Awaits(ack));
        let Some(entry) = awaited else { return };
        entry.state = State::Done;
        if ack == Ack::Pubrec {
            entry.state = State::Awaits(Ack::Pubcomp);
            self.released_changed |= self.released.insert(seq);
            self.releases.push_back(id);
        }
    }

    /// The consumer has stored the ack with this ticket.
    pub fn confirmed(&mut self, ticket: u64) {
        let entry = self.entries.get_mut(&(ticket >> 8)).filter(|_| ticket as u8 == self.resets);
        if let Some(entry) = entry.filter(|e| e.state == State::Done) {
            entry.state = State::Confirmed;
        }
    }

    /// Forgets what is finished, and gives the released sequences if they changed. Those must be
    /// stored before [`Window::poll`] is called.
    pub fn take_released(&mut self) -> Option<Vec<u64>> {
        while let Some(first) = self.entries.first_entry() {
            let (seq, entry) = (*first.key(), first.get());
            // The consumer has passed it without a delivery: it is not in the stream any more.
            let is_gone = entry.state == State::Done && entry.reply.is_empty() && seq < self.newest;
            if entry.state != State::Confirmed && !is_gone {
                break;
            }
            first.remove();
            if self.ids.get(&id_of(seq)) == Some(&seq) {
                self.ids.remove(&id_of(seq));
            }
            self.released_changed |= self.released.remove(&seq);
        }
        std::mem::take(&mut self.released_changed).then(|| self.released.iter().copied().collect())
    }

    /// The next thing to do; messages only if there is `room`. `granted` says with which QoS
    /// the client gets one at most, `None`: not at all.
    pub fn poll(
        &mut self,
        room: bool,
        granted: impl Fn(&Delivery) -> Option<Qos>,
    ) -> Option<Effect> {
        if let Some(id) = self.releases.pop_front() {
            return Some(Effect::Release(id));
        }
        while room && self.can_send() {
            let message = self.waiting.pop_front()?;
            self.waiting_bytes -= size(&message);
            let Some(entry) = self.entries.get_mut(&message.seq) else { continue };
            entry.is_waiting = false;
            let again = entry.state != State::Unsent || message.seq <= self.sent_before;
            let qos = match entry.state {
                State::Unsent => granted(&message).map(|qos| qos.min(message.qos)),
                State::Awaits(Ack::Puback) => Some(Qos::AtLeastOnce),
                State::Awaits(Ack::Pubrec) => Some(Qos::ExactlyOnce),
                _ => continue,
            };
            let Some(qos) = qos.filter(|qos| qos.is_acked()) else {
                entry.state = State::Done;
                continue;
            };
            entry.state = State::Awaits(first_answer(qos));
            let id = id_of(message.seq);
            self.ids.insert(id, message.seq);
            return Some(Effect::Publish { message: Delivery { qos, ..message }, id, again });
        }
        self.next_ack()
    }

    fn next_ack(&mut self) -> Option<Effect> {
        for (&seq, entry) in self.entries.range(self.ack_from..) {
            if matches!(entry.state, State::Unsent | State::Awaits(_)) {
                break;
            }
            self.ack_from = seq.checked_add(1)?;
            if entry.state == State::Done && !entry.reply.is_empty() {
                return Some(Effect::Ack((seq << 8) | u64::from(self.resets), entry.reply.clone()));
            }
        }
        None
    }

    /// Whether a message waits for nothing but room.
    pub fn can_send(&self) -> bool {
        let Some(next) = self.waiting.front() else { return false };
        let is_open =
            |seq| matches!(self.entries.get(seq), Some(Entry { state: State::Awaits(_), .. }));
        // A later message is not forgotten before this one, so that cannot be waited for.
        let holder = self.ids.get(&id_of(next.seq));
        holder.is_none_or(|seq| *seq == next.seq || (*seq > next.seq && !is_open(seq)))
    }

    /// Whether all that was delivered is sent: the consumer may go on.
    pub fn is_drained(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether the consumer has to go back to its ack floor now.
    pub fn has_gap(&self) -> bool {
        self.gap && self.is_drained()
    }

    /// The consumer went back to its ack floor, and counts its deliveries anew. None from before
    /// may be given to [`Window::delivered`] any more: its number would pass for a new one.
    pub fn was_reset(&mut self) {
        (self.position, self.gap) = (0, false);
        (self.resets, self.ack_from) = (self.resets.wrapping_add(1), 0);
        for entry in self.entries.values_mut().filter(|e| e.state == State::Confirmed) {
            entry.state = State::Done;
        }
    }

    /// Whether anything is under way, for which [`Window::retry`] is due now and then.
    pub fn is_busy(&self) -> bool {
        !self.entries.is_empty()
    }

    /// Takes what was not answered by the consumer for lost.
    pub fn retry(&mut self) {
        self.ack_from = 0;
    }

    /// Whether [`Window::retain`] has an identifier to give.
    pub fn can_retain(&self) -> bool {
        self.retained.len() < usize::from(RETAINED_IDS)
    }

    /// The identifier under which the retained message `seq` is sent; `None`: all are in use.
    pub fn retain(&mut self, seq: u64, qos: Qos) -> Option<u16> {
        if !qos.is_acked() {
            return Some(0);
        }
        let first = (seq % u64::from(RETAINED_IDS)) as u16;
        let mut ids = (0..RETAINED_IDS).map(|n| STREAM_IDS + 1 + (first + n) % RETAINED_IDS);
        let id = ids.find(|id| !self.retained.contains_key(id))?;
        self.retained.insert(id, first_answer(qos));
        Some(id)
    }
}

fn id_of(seq: u64) -> u16 {
    (seq.wrapping_sub(1) % u64::from(STREAM_IDS)) as u16 + 1
}

fn first_answer(qos: Qos) -> Ack {
    if qos == Qos::ExactlyOnce { Ack::Pubrec } else { Ack::Puback }
}

fn size(message: &Delivery) -> usize {
    message.subject.len() + message.payload.len() + message.reply.len()
}
