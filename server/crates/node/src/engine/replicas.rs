//! Streams that other servers have as well.

use super::Engine;
use crate::io::{Account, Io, Output};
use crate::member::Member;
use crate::seat::{Seat, Waiting};
use crate::unused::Unused;
use gust_raft::eraftpb::Message;

/// So many messages are kept for streams that are not known yet,
const EARLY: usize = 1024;
/// for so many tenths of a second.
const KEPT: u32 = 10;

impl<A: Account> Engine<A> {
    /// The raft group of a stream that is not away, or of the registry: for the simulator's judge.
    #[cfg(feature = "mistakes")]
    pub fn raft(&self, group: u64) -> Option<&gust_raft::Group> {
        match group {
            crate::assets::META_GROUP => self.meta.as_ref()?.group.as_ref(),
            _ => Some(&self.get(group)?.group),
        }
    }

    /// The registry says which replicas a stream is to have, this server's among them.
    pub(super) fn place(&mut self, io: &mut Io<'_, A>, unused: Unused<A>) {
        let group = unused.group;
        self.shared.insert(group);
        if self.streams.contains_key(&group) {
            return self.give(io, group, Waiting::Place(Box::new(unused)));
        }
        if let Some(unused) = self.unused.remove(&group) {
            unused.unbind(io);
        }
        self.found(io, unused);
    }

    /// Lets go of what an unused stream needs only while it is asked. One that got replicas
    /// meanwhile becomes the first of them.
    pub(super) fn rest(&mut self, io: &mut Io<'_, A>, group: u64) {
        let member = self.streams.remove(&group).and_then(Seat::into_member);
        let Some(unused) = member.and_then(Member::rest) else { return };
        if unused.placement.is_some() {
            unused.unbind(io);
            return self.found(io, unused);
        }
        self.unused.insert(group, unused);
    }

    /// Begins this server's replica of a stream.
    pub(super) fn found(&mut self, io: &mut Io<'_, A>, mut unused: Unused<A>) {
        let group = unused.group;
        let Some(placement) = unused.placement.take() else { return };
        let member = match Member::founding(unused, *placement) {
            Ok(member) => member,
            Err(e) => return tracing::error!("JetStream: stream group {group}: {e}"),
        };
        let mut seat = Seat::new(member);
        seat.send_away(io);
        self.streams.insert(group, seat);
        self.shared.insert(group);
        let early = self.early.extract_if(.., |(of, ..)| *of == group);
        for (_, message, _) in early.collect::<Vec<_>>() {
            self.give(io, group, Waiting::Raft(message));
        }
    }

    /// The replica of a stream on another server says something.
    pub(super) fn hear(&mut self, io: &mut Io<'_, A>, group: u64, message: Message) {
        if self.streams.contains_key(&group) {
            self.give(io, group, Waiting::Raft(message));
            return;
        }
        // There may be an older one that is to go.
        if self.missed.entry((group, message.to)).or_default().note(&message, io.around.now()) {
            io.out.push(Output::Missed { group, member: message.to });
        }
        if self.early.len() < EARLY {
            self.early.push((group, message, KEPT));
        }
    }

    /// Calls `f` with all streams that other servers have as well, unless they are away.
    pub(super) fn each_shared(
        &mut self,
        io: &mut Io<'_, A>,
        f: impl Fn(&mut Member<A>, &mut Io<'_, A>),
    ) {
        for group in self.shared.clone() {
            let Some(seat) = self.streams.get_mut(&group) else {
                self.shared.remove(&group);
                continue;
            };
            if let Some(member) = seat.idle() {
                member.guarded(io, &f);
                seat.send_away(io);
                self.touch(group);
            }
        }
    }
}
