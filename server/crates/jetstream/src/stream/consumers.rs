//! The consumers of a stream: found by name, woken by subject, by call or by
//! time. An idle one costs nothing in a turn.

use super::Cx;
use super::lead::bytes_of;
use crate::consumer::{self, Consumer, Stop, StreamFacts, Wake};
use crate::effect::{Effect, Interest, Nanos};
use bytes::Bytes;
use gust_storage::store::{Removed, StreamStore};
use gust_subject::matches;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Place of a consumer in the slab.
type Id = usize;

#[derive(Debug)]
struct Slot {
    consumer: Consumer,
    /// In the queue of those with something to deliver.
    awake: bool,
    /// In the list of those whose delta and deadline must be looked at.
    touched: bool,
    /// As it stands in the set of deadlines.
    deadline: Option<Nanos>,
    /// Asked for its own deletion.
    expired: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Consumers {
    names: BTreeMap<String, Id>,
    slots: Vec<Option<Slot>>,
    free: Vec<Id>,
    unfiltered: Vec<Id>,
    literal: HashMap<Bytes, SmallVec<[Id; 2]>, foldhash::fast::FixedState>,
    /// With wildcards among their filters: they are asked one by one.
    wild: Vec<Id>,
    /// Filters of those.
    filters: usize,
    /// Push consumers by their deliver subject.
    pushes: BTreeMap<Bytes, SmallVec<[Id; 1]>>,
    awake: VecDeque<Id>,
    touched: Vec<Id>,
    deadlines: BTreeSet<(Nanos, Id)>,
    epoch: u64,
    leading: bool,
    /// Names of those that came, went or have another configuration since the owner of a
    /// leader asked; the empty name is the stream.
    changed: Vec<String>,
}

/// What a consumer's call may look at, made from the stream's parts.
fn inner<'a>(
    store: &'a dyn StreamStore,
    facts: &'a StreamFacts,
    now: Nanos,
    interest: &'a dyn Interest,
    out: &'a mut Vec<Effect>,
) -> consumer::Cx<'a> {
    consumer::Cx { now, store, interest, stream: facts, out }
}

impl Consumers {
    /// How many.
    pub fn len(&self) -> usize {
        self.names.len()
    }

    /// In order of their names.
    pub fn iter(&self) -> impl Iterator<Item = &Consumer> {
        self.names.values().filter_map(|id| self.slots.get(*id)?.as_ref()).map(|s| &s.consumer)
    }

    /// By name.
    pub fn get(&self, name: &str) -> Option<&Consumer> {
        self.slot(*self.names.get(name)?).map(|s| &s.consumer)
    }

    fn slot(&self, id: Id) -> Option<&Slot> {
        self.slots.get(id)?.as_ref()
    }

    fn slot_mut(&mut self, id: Id) -> Option<&mut Slot> {
        self.slots.get_mut(id)?.as_mut()
    }

    /// See [`Stream::take_changed`](super::Stream::take_changed).
    pub fn take_changed(&mut self) -> Vec<String> {
        std::mem::take(&mut self.changed)
    }

    fn note_change(&mut self, name: &str) {
        if self.leading {
            self.changed.push(name.to_owned());
        }
    }

    /// Adds a consumer; its name must be free.
    pub fn insert(&mut self, consumer: Consumer) {
        let name = consumer.name().to_owned();
        self.note_change(&name);
        let slot = Slot { consumer, awake: false, touched: false, deadline: None, expired: false };
        let id = match self.free.pop() {
            Some(id) => {
                self.slots[id] = Some(slot);
                id
            }
            None => {
                self.slots.push(Some(slot));
                self.slots.len() - 1
            }
        };
        self.names.insert(name, id);
        self.index(id);
    }

    /// Takes a consumer out.
    pub fn remove(&mut self, name: &str) -> Option<Consumer> {
        let id = self.names.remove(name)?;
        self.note_change(name);
        self.unindex(id);
        let slot = self.slots.get_mut(id)?.take()?;
        if let Some(at) = slot.deadline {
            self.deadlines.remove(&(at, id));
        }
        self.awake.retain(|a| *a != id);
        self.touched.retain(|t| *t != id);
        self.free.push(id);
        Some(slot.consumer)
    }

    fn index(&mut self, id: Id) {
        let Some(slot) = self.slots.get(id).and_then(Option::as_ref) else { return };
        let filters = || slot.consumer.config().filters();
        if filters().next().is_none() || filters().any(|f| f == ">") {
            self.unfiltered.push(id);
        } else if filters().any(|f| gust_subject::has_wildcards(f.as_bytes())) {
            self.wild.push(id);
            self.filters += filters().count();
        } else {
            for f in filters() {
                let filter = Bytes::copy_from_slice(f.as_bytes());
                self.literal.entry(filter).or_default().push(id);
            }
        }
        if slot.consumer.config().is_push() {
            let subject = slot.consumer.config().deliver_subject.as_bytes();
            self.pushes.entry(Bytes::copy_from_slice(subject)).or_default().push(id);
        }
    }

    fn unindex(&mut self, id: Id) {
        let Some(slot) = self.slots.get(id).and_then(Option::as_ref) else { return };
        let subject = slot.consumer.config().deliver_subject.as_bytes();
        if let Some(ids) = self.pushes.get_mut(subject) {
            ids.retain(|i| *i != id);
            if ids.is_empty() {
                self.pushes.remove(subject);
            }
        }
        for f in slot.consumer.config().filters() {
            if let Some(ids) = self.literal.get_mut(f.as_bytes()) {
                ids.retain(|i| *i != id);
                if ids.is_empty() {
                    self.literal.remove(f.as_bytes());
                }
            }
        }
        self.unfiltered.retain(|i| *i != id);
        if let Some(at) = self.wild.iter().position(|i| *i == id) {
            self.wild.remove(at);
            self.filters -= slot.consumer.config().filters().count();
        }
    }

    /// Whether any consumer's filter covers `subject`.
    pub fn wants(&self, subject: &[u8]) -> bool {
        !self.unfiltered.is_empty()
            || self.literal.contains_key(subject)
            || self.wild.iter().any(|id| self.is_wanted(*id, subject))
    }

    /// Whether a message must be kept for one of the consumers.
    pub fn need(&self, seq: u64, subject: &[u8]) -> bool {
        self.iter().any(|c| c.needs(seq, subject))
    }

    /// How many look at each message that is stored. Filters count a little, as there may
    /// be any number of them.
    pub fn asked_of_each(&self) -> u64 {
        (self.unfiltered.len() + self.wild.len() + self.filters / 64) as u64
    }

    /// A message was stored: those whose filter matches wake up.
    pub fn on_stored(&mut self, seq: u64, subject: &[u8]) {
        if self.names.is_empty() || !self.leading {
            return;
        }
        for i in 0..self.unfiltered.len() {
            self.stored(self.unfiltered[i], seq, subject);
        }
        if !self.literal.is_empty()
            && let Some(ids) = self.literal.get(subject)
        {
            for id in ids.clone() {
                self.stored(id, seq, subject);
            }
        }
        for i in 0..self.wild.len() {
            if self.is_wanted(self.wild[i], subject) {
                self.stored(self.wild[i], seq, subject);
            }
        }
    }

    fn is_wanted(&self, id: Id, subject: &[u8]) -> bool {
        self.slot(id).is_some_and(|s| s.consumer.wants(subject))
    }

    fn stored(&mut self, id: Id, seq: u64, subject: &[u8]) {
        let Some(slot) = self.slot_mut(id) else { return };
        let wake = slot.consumer.on_stored(seq, subject);
        self.note(id, wake);
    }

    /// A message was removed.
    pub fn on_removed(
        &mut self,
        removed: &Removed,
        store: &dyn StreamStore,
        facts: &StreamFacts,
        cx: &mut Cx<'_>,
    ) {
        self.each(store, facts, cx, |c, cx| c.on_removed(cx, removed));
    }

    /// Many messages were removed.
    pub fn on_bulk_removed(
        &mut self,
        store: &dyn StreamStore,
        facts: &StreamFacts,
        cx: &mut Cx<'_>,
    ) {
        self.each(store, facts, cx, |c, cx| c.on_bulk_removed(cx));
    }

    fn each(
        &mut self,
        store: &dyn StreamStore,
        facts: &StreamFacts,
        cx: &mut Cx<'_>,
        mut f: impl FnMut(&mut Consumer, &mut consumer::Cx<'_>) -> Wake,
    ) {
        if self.names.is_empty() || !self.leading {
            return;
        }
        for id in 0..self.slots.len() {
            self.ask(id, store, facts, cx, &mut f);
        }
    }

    fn ask(
        &mut self,
        id: Id,
        store: &dyn StreamStore,
        facts: &StreamFacts,
        cx: &mut Cx<'_>,
        f: impl FnOnce(&mut Consumer, &mut consumer::Cx<'_>) -> Wake,
    ) {
        let Some(slot) = self.slot_mut(id) else { return };
        let wake = f(&mut slot.consumer, &mut inner(store, facts, cx.now, cx.interest, cx.fx));
        self.note(id, wake);
    }

    /// Calls one consumer and notes what it asks for; `None` if there is none of
    /// that name.
    pub fn call<T>(
        &mut self,
        name: &str,
        store: &dyn StreamStore,
        facts: &StreamFacts,
        cx: &mut Cx<'_>,
        f: impl FnOnce(&mut Consumer, &mut consumer::Cx<'_>) -> (Wake, T),
    ) -> Option<T> {
        let id = *self.names.get(name)?;
        let slot = self.slot_mut(id)?;
        let mut ccx = inner(store, facts, cx.now, cx.interest, cx.fx);
        let (wake, out) = f(&mut slot.consumer, &mut ccx);
        self.note(id, wake);
        Some(out)
    }

    /// As [`Consumers::call`] for a change of the configuration.
    pub fn reconfigure(
        &mut self,
        name: &str,
        config: crate::config::ConsumerConfig,
        store: &dyn StreamStore,
        facts: &StreamFacts,
        cx: &mut Cx<'_>,
    ) {
        let Some(&id) = self.names.get(name) else { return };
        self.unindex(id);
        self.call(name, store, facts, cx, |c, cx| (c.update_config(cx, config), ()));
        self.index(id);
        self.note_change(name);
    }

    /// The stream's configuration changed.
    pub fn on_stream_changed(&mut self, facts: &StreamFacts) {
        self.note_change("");
        for id in 0..self.slots.len() {
            let Some(slot) = self.slot_mut(id) else { continue };
            slot.consumer.on_stream_changed(facts);
            if self.leading {
                self.note(id, Wake::default());
            }
        }
    }

    /// See [`Consumer::hand_over`].
    pub fn hand_over(&mut self) {
        for id in 0..self.slots.len() {
            if self.slot_mut(id).is_some_and(|slot| slot.consumer.hand_over()) {
                self.note(id, Wake::default());
            }
        }
    }

    fn note(&mut self, id: Id, wake: Wake) {
        let Some(slot) = self.slots.get_mut(id).and_then(Option::as_mut) else { return };
        slot.expired |= wake.delete;
        if wake.deliver && !slot.awake {
            slot.awake = true;
            self.awake.push_back(id);
        }
        if !slot.touched {
            slot.touched = true;
            self.touched.push(id);
        }
    }

    /// Every consumer begins to run here.
    pub fn lead(
        &mut self,
        epoch: u64,
        store: &dyn StreamStore,
        facts: &StreamFacts,
        cx: &mut Cx<'_>,
    ) {
        self.leading = true;
        self.epoch = epoch;
        let names: Vec<String> = self.names.keys().cloned().collect();
        for name in names {
            self.lead_one(&name, store, facts, cx);
        }
    }

    /// One consumer begins to run here, if this replica leads.
    pub fn lead_one(
        &mut self,
        name: &str,
        store: &dyn StreamStore,
        facts: &StreamFacts,
        cx: &mut Cx<'_>,
    ) {
        if !self.leading {
            return;
        }
        let Some(&id) = self.names.get(name) else { return };
        let (seed, epoch) = (mix(cx.random, id as u64), self.epoch);
        self.call(name, store, facts, cx, |c, cx| {
            c.lead(cx, seed, epoch);
            (Wake { deliver: true, delete: false }, ())
        });
    }

    /// See [`Consumer::take_resets`]; of all of them.
    pub fn take_resets(&mut self) -> Vec<Bytes> {
        self.slots.iter_mut().flatten().flat_map(|slot| slot.consumer.take_resets()).collect()
    }

    /// Every consumer stops running here.
    pub fn stop(
        &mut self,
        why: Stop,
        store: &dyn StreamStore,
        facts: &StreamFacts,
        cx: &mut Cx<'_>,
    ) {
        self.leading = false;
        for slot in self.slots.iter_mut().flatten() {
            slot.consumer.stop(&mut inner(store, facts, cx.now, cx.interest, cx.fx), why);
            (slot.awake, slot.touched, slot.deadline) = (false, false, None);
        }
        self.awake.clear();
        self.touched.clear();
        self.deadlines.clear();
    }

    /// Delivers up to `budget` messages, turn by turn; returns what is left of
    /// the budget. Effects of consumers for which `hold` is true go to the
    /// second list: they wait until the delivery is logged, and it ends when they
    /// take `room` bytes.
    pub fn deliver(
        &mut self,
        (mut budget, mut room): (usize, usize),
        store: &dyn StreamStore,
        facts: &StreamFacts,
        cx: &mut Cx<'_>,
        hold: impl Fn(&Consumer) -> bool,
        held: &mut Vec<Effect>,
    ) -> usize {
        // A share small enough that one busy consumer does not starve the rest.
        const SHARE: usize = 64;
        // So many sequences are passed while one message is sent.
        const PASSED: u64 = 16;
        for _ in 0..self.awake.len().saturating_mul(8) {
            if budget == 0 || room == 0 {
                break;
            }
            let Some(id) = self.awake.pop_front() else { break };
            let Some(slot) = self.slot_mut(id) else { continue };
            slot.awake = false;
            let waits = hold(&slot.consumer);
            let out = if waits { &mut *held } else { &mut *cx.fx };
            let before = out.len();
            let share = budget.min(SHARE);
            let mut ccx = inner(store, facts, cx.now, cx.interest, out);
            let more = slot.consumer.deliver(&mut ccx, share);
            let searched = slot.consumer.passed() / PASSED;
            let used = (out.len() - before).clamp(1, share).max(searched as usize);
            budget = budget.saturating_sub(used);
            if waits {
                room = room.saturating_sub(bytes_of(&out[before..]));
            }
            self.note(id, Wake { deliver: more, delete: false });
        }
        budget
    }

    /// Whether somebody waits for [`Consumers::deliver`].
    pub fn is_awake(&self) -> bool {
        !self.awake.is_empty()
    }

    /// Whether somebody was touched since [`Consumers::settle`].
    pub fn is_touched(&self) -> bool {
        !self.touched.is_empty()
    }

    /// Looks at all that were touched: `delta` gets each consumer to log what it
    /// did, their deadlines are noted, and the names of those that want to be
    /// deleted are returned.
    pub fn settle(&mut self, mut delta: impl FnMut(&mut Consumer)) -> Vec<String> {
        let mut expired = Vec::new();
        for id in std::mem::take(&mut self.touched) {
            let Some(slot) = self.slots.get_mut(id).and_then(Option::as_mut) else { continue };
            slot.touched = false;
            delta(&mut slot.consumer);
            let next = slot.consumer.next_deadline();
            if next != slot.deadline {
                if let Some(at) = slot.deadline {
                    self.deadlines.remove(&(at, id));
                }
                if let Some(at) = next {
                    self.deadlines.insert((at, id));
                }
                slot.deadline = next;
            }
            if std::mem::take(&mut slot.expired) {
                expired.push(slot.consumer.name().to_owned());
            }
        }
        expired
    }

    /// First deadline.
    pub fn next_deadline(&self) -> Option<Nanos> {
        self.deadlines.first().map(|d| d.0)
    }

    /// Wakes everybody whose deadline has come. For those that `hold` names, what is to be sent
    /// goes to `held`.
    pub fn on_timer(
        &mut self,
        store: &dyn StreamStore,
        facts: &StreamFacts,
        cx: &mut Cx<'_>,
        hold: impl Fn(&Consumer) -> bool,
        held: &mut Vec<Effect>,
    ) {
        while let Some(&(at, id)) = self.deadlines.first()
            && at <= cx.now
        {
            self.deadlines.remove(&(at, id));
            let Some(slot) = self.slot_mut(id) else { continue };
            slot.deadline = None;
            let out = if hold(&slot.consumer) { &mut *held } else { &mut *cx.fx };
            let mut ccx = inner(store, facts, cx.now, cx.interest, out);
            let wake = slot.consumer.on_timer(&mut ccx);
            self.note(id, wake);
        }
    }

    /// The account's interest in these subjects changed: push consumers that deliver to
    /// one of them look again.
    pub fn on_interest(
        &mut self,
        changed: &BTreeSet<Bytes>,
        store: &dyn StreamStore,
        facts: &StreamFacts,
        cx: &mut Cx<'_>,
    ) {
        if !self.leading {
            return;
        }
        for id in self.delivering_to(changed) {
            self.ask(id, store, facts, cx, |c, cx| c.on_interest(cx));
        }
    }

    fn delivering_to(&self, subjects: &BTreeSet<Bytes>) -> BTreeSet<Id> {
        let (wild, literal): (Vec<&Bytes>, Vec<&Bytes>) =
            subjects.iter().partition(|s| gust_subject::has_wildcards(s));
        let mut ids: BTreeSet<Id> =
            literal.into_iter().filter_map(|s| self.pushes.get(s)).flatten().copied().collect();
        if !wild.is_empty() {
            let met = self.pushes.iter().filter(|(to, _)| wild.iter().any(|w| matches(to, w)));
            ids.extend(met.flat_map(|(_, ids)| ids));
        }
        ids
    }
}

/// Different numbers for different consumers out of one random number.
pub(super) fn mix(random: u64, salt: u64) -> u64 {
    let mut x = random ^ salt.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}
