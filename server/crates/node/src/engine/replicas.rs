//! Streams that other servers have as well.

use super::Engine;
use crate::assets::META_GROUP;
use crate::io::{Account, Io, Output};
use crate::member::Member;
use crate::meta::Meta;
use crate::seat::{Seat, Waiting};
use crate::servers::Servers;
use crate::unused::Unused;
use gust_jetstream::registry::{count_of, server_of};
use gust_raft::eraftpb::Message;
use gust_raft::group::{MAX_COPIED, MAX_TAIL};
use std::sync::Arc;

/// So many messages are kept for streams that are not known yet,
const EARLY: usize = 1024;
/// for so many tenths of a second.
const KEPT: u32 = 10;
/// Hand-overs that a server which leaves begins in one tick, on each engine.
const RESIGNING: usize = 100;
/// Ticks in a second, and seconds between two looks at a dormant group.
const SECOND: u64 = 10;
const LOOK: u64 = 10;
/// Streams that are scrubbed side by side, where their blocks are small.
const SCRUBBING: usize = 32;
/// Bytes of log that the leaders of an engine keep together for replicas which catch up. Else one
/// slow server would take the memory of the others.
const CATCHING_UP: usize = 2 * MAX_COPIED;

impl<A: Account> Engine<A> {
    /// The raft group of a stream that is not away, or of the registry: for the simulator's judge.
    #[cfg(feature = "mistakes")]
    pub fn raft(&self, group: u64) -> Option<&gust_raft::Group> {
        match group {
            META_GROUP => self.meta.as_ref()?.group.as_ref(),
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

    /// The replica of a group on another server says something.
    pub(super) fn hear(&mut self, io: &mut Io<'_, A>, group: u64, message: Message) {
        if !self.servers.is_up(message.from) {
            let mut servers = Servers::clone(&self.servers);
            servers.down.remove(&server_of(message.from));
            self.see(io, Arc::new(servers));
        }
        if group == META_GROUP {
            return self.with_meta(|meta| meta.step(io, message));
        }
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

    /// The connection to a server has ended.
    pub(super) fn left(&mut self, io: &mut Io<'_, A>, server: u64) {
        let mut servers = Servers::clone(&self.servers);
        servers.down.insert(server);
        self.see(io, Arc::new(servers));
    }

    /// Tells the groups what has changed among the servers.
    pub(super) fn see(&mut self, io: &mut Io<'_, A>, servers: Arc<Servers>) {
        if servers == self.servers {
            return;
        }
        let gone: Vec<u64> = servers.down.difference(&self.servers.down).copied().collect();
        self.with_meta(|meta| meta.zones.clone_from(&servers.zones));
        self.servers = servers;
        gone.iter().for_each(|server| self.with_meta(|meta| meta.left(*server)));
        for group in self.shared.clone() {
            self.give(io, group, Waiting::Servers(self.servers.clone()));
            gone.iter().for_each(|server| self.give(io, group, Waiting::Left(*server)));
        }
    }

    /// Whether it knows that this server leaves, and leads nothing that another one could.
    pub fn has_resigned(&self) -> bool {
        let mut seats = self.shared.iter().filter_map(|group| self.streams.get(group));
        self.servers.is_leaving && seats.all(|seat| seat.member().is_some_and(|m| !m.can_resign()))
    }

    /// A tenth of a second has passed.
    pub(super) fn tick(&mut self, io: &mut Io<'_, A>) {
        self.with_meta(Meta::tick);
        let servers = self.servers.clone();
        let mut resigning = if servers.is_leaving { RESIGNING } else { 0 };
        for group in self.awake.clone() {
            let seat = self.streams.get(&group);
            if seat.is_none_or(|seat| seat.member().is_some_and(Member::is_dormant)) {
                self.awake.remove(&group);
                continue;
            }
            self.with_idle(io, group, |member, io| {
                member.see(io, &servers);
                member.tick(io);
                resigning -= usize::from(resigning > 0 && member.resign());
            });
        }
        self.limit_logs(io, CATCHING_UP);
        self.ticks += 1;
        if self.ticks.is_multiple_of(SECOND) {
            self.look_up(io, self.ticks / SECOND % LOOK);
        }
        self.missed.retain(|_, heard| !heard.is_over(io.around.now()));
        self.early.retain_mut(|(_, _, left)| {
            *left -= 1;
            *left > 0
        });
    }

    /// Keeps long logs within `bytes`. The longest stay: their replicas have come furthest, and
    /// the others are copied again behind them.
    pub(crate) fn limit_logs(&mut self, io: &mut Io<'_, A>, mut bytes: usize) {
        let logs = self.awake.iter().filter_map(|g| Some((self.get(*g)?.group.memory(), *g)));
        let mut long: Vec<_> = logs.filter(|(held, _)| *held > MAX_TAIL).collect();
        long.sort_unstable();
        for (held, group) in long.into_iter().rev() {
            match bytes.checked_sub(held) {
                Some(left) => bytes = left,
                None => self.with_idle(io, group, |member, _| member.group.shorten_log()),
            }
        }
    }

    /// Looks at a part of the dormant groups: at many at once, so that their heartbeats share
    /// a write.
    fn look_up(&mut self, io: &mut Io<'_, A>, part: u64) {
        let due = self.shared.iter().copied().filter(|group| count_of(*group) % LOOK == part);
        for group in due.collect::<Vec<_>>() {
            if !self.streams.contains_key(&group) {
                self.shared.remove(&group);
            }
            self.with_idle(io, group, |member, _| member.look_up());
            if self.get(group).is_some_and(|member| member.wants_scrub(io.around.now())) {
                self.scrubbing.0.insert(group);
            }
        }
    }

    /// Has about so many `bytes` scrubbed. What a large block takes more is saved afterwards.
    pub(super) fn scrub(&mut self, io: &mut Io<'_, A>, bytes: u64) {
        self.scrubbing.1 = self.scrubbing.1.saturating_sub(bytes);
        for group in self.scrubbing.0.iter().copied().take(SCRUBBING).collect::<Vec<_>>() {
            if self.scrubbing.1 >= bytes {
                return;
            }
            let mut read = None;
            self.with_idle(io, group, |member, io| read = member.scrub(io));
            match read {
                Some(read) => self.scrubbing.1 += read,
                // One that is only away is found again.
                None => drop(self.scrubbing.0.remove(&group)),
            }
        }
    }

    /// Calls `f` with a stream, unless it is away.
    fn with_idle(
        &mut self,
        io: &mut Io<'_, A>,
        group: u64,
        f: impl FnOnce(&mut Member<A>, &mut Io<'_, A>),
    ) {
        let Some(seat) = self.streams.get_mut(&group) else { return };
        if let Some(member) = seat.idle() {
            member.guarded(io, f);
            seat.send_away(io);
            self.touch(group);
        }
    }
}
