//! Finding replicas that are damaged or have drifted, before anybody needs them.
//!
//! Each replica scrubs its blocks after a start or a copy, and then once a week. With each answer
//! to a heartbeat it reports what that found, and digests of its state. A follower that finds
//! itself damaged goes on voting: only the leader knows whether the group can spare it, and has one
//! at a time made anew. Who has drifted is told by a quorum that agrees.

use super::Member;
use super::members::NEAR;
use crate::io::{Account, Io, Job, Output};
use bytes::Buf;
use gust_jetstream::consumer::Stop;
use gust_jetstream::effect::Nanos;
use gust_jetstream::registry::server_of;
use gust_raft::eraftpb::{Message, MessageType};
use gust_storage::store::file::ScrubDone;
use std::collections::BTreeMap;

/// What a report travels as. raft never sends this, and servers that do not know it ignore it.
pub(super) const REPORT: MessageType = MessageType::MsgSnapStatus;
/// Busy replicas are never at the same entry, so they keep a digest of each so-manieth.
pub(super) const MARK: u64 = 4096;

const SECOND: Nanos = 1_000_000_000;
/// Time between two scrubs.
const WEEK: Nanos = 7 * DAY;
/// A server's replica is made anew for drift once in this time: a version that counts differently
/// would be copied to for ever.
const DAY: Nanos = 86_400 * SECOND;
/// After this long a replica that was retired counts no more as one that answers.
const RETIRING: Nanos = 10 * SECOND;
/// Tenths of a second that consumers wait at a damaged message for somebody else to lead.
const NEEDED: u32 = 50;

const DRIFT: &str = "its replicas have applied the same log and differ. If that lasts, compare \
                     them with `nats server stream-check` and `peer-remove` the one that is wrong";

/// See the module documentation.
#[derive(Default)]
pub(super) struct Audit {
    pub scrub: Scrub,
    /// Index and digest of the last [`MARK`].
    pub mark: (u64, u64),
    /// What followers said in this leadership.
    reports: Vec<Report>,
    /// Tenths of a second without a follower that could lead and knows of no damage.
    needed: u32,
    /// No replica is made anew before.
    pause: Nanos,
    /// When drift was acted on last, by server.
    drifted: BTreeMap<u64, Nanos>,
}

#[derive(Default)]
pub(super) struct Scrub {
    /// The sequences that this pass has still to read: it would never catch up with later ones.
    left: Option<(u64, u64)>,
    is_running: bool,
    /// When the last pass ended.
    ended: Option<Nanos>,
}

struct Report {
    member: u64,
    is_scrubbed: bool,
    is_damaged: bool,
    /// Its server refuses publishes for lack of room.
    is_full: bool,
    /// When both were at the same entry last: its digest XOR the leader's.
    difference: Option<u64>,
}

impl Audit {
    /// It begins to lead, or ends.
    pub fn forget_reports(&mut self) {
        (self.reports, self.needed) = (Vec::new(), 0);
    }

    /// Whether a follower is not as it should be.
    pub fn has_findings(&self) -> bool {
        self.reports.iter().any(|r| r.is_damaged) || self.drift().is_some()
    }

    /// What to tell if replicas differ.
    pub fn drift(&self) -> Option<&'static str> {
        self.reports.iter().any(|r| r.difference > Some(0)).then_some(DRIFT)
    }

    fn of(&self, member: u64) -> Option<&Report> {
        self.reports.iter().find(|r| r.member == member)
    }
}

impl<A: Account> Member<A> {
    /// Whether it has blocks to scrub.
    pub(crate) fn wants_scrub(&self, now: Nanos) -> bool {
        let is_due = |scrub: &Scrub| scrub.ended.is_none_or(|at| now >= at + WEEK);
        self.standstill().is_none() && self.peers.as_ref().is_some_and(|p| is_due(&p.audit.scrub))
    }

    /// Whether one is being read.
    pub(super) fn is_scrubbing(&self) -> bool {
        self.peers.as_ref().is_some_and(|p| p.audit.scrub.is_running)
    }

    /// Has the next one read; returns its bytes, `None` when there is none for now.
    pub(crate) fn scrub(&mut self, io: &mut Io<'_, A>) -> Option<u64> {
        if self.is_scrubbing() {
            return Some(0);
        }
        let is_due = self.wants_scrub(io.around.now()) && !self.is_to_be_replaced();
        let scrub = &mut self.peers.as_mut().filter(|_| is_due)?.audit.scrub;
        let (from, end) = scrub.left.take().unwrap_or((0, self.stream.state().last_seq));
        let store = self.stream.store_mut().as_file().filter(|_| from <= end);
        let Some(job) = store.and_then(|store| store.begin_scrub(from)) else {
            scrub.ended = Some(io.around.now());
            return None;
        };
        let (last, bytes) = job.extent();
        (scrub.left, scrub.is_running) = (Some((last + 1, end)), true);
        io.out.push(Output::Job { group: self.group.id(), job: Box::new(Job::Scrub(job)) });
        Some(bytes)
    }

    /// It was read; `None`: that panicked.
    pub(super) fn scrubbed(&mut self, done: Option<ScrubDone>) {
        self.peers.iter_mut().for_each(|peers| peers.audit.scrub.is_running = false);
        if let Some((store, done)) = self.stream.store_mut().as_file().zip(done) {
            store.finish_scrub(done);
        }
    }

    /// Indexes and digests: of the last mark, and of now.
    fn digests(&self) -> [(u64, u64); 2] {
        let mark = self.peers.as_ref().map_or((0, 0), |p| p.audit.mark);
        [mark, (self.stream.applied().0, self.stream.digest())]
    }

    /// Tells the leader: `scrubbed u8 · damaged u8 · 2 × (index u64 · digest u64) · full u8`.
    pub(super) fn report(&self, io: &mut Io<'_, A>, leader: u64) {
        let is_scrubbed = self.peers.as_ref().is_some_and(|p| p.audit.scrub.ended.is_some());
        let mut context =
            vec![is_scrubbed.into(), u8::from(!self.stream.store().unreadable().is_empty())];
        context.extend(
            self.digests().into_iter().flat_map(<[u64; 2]>::from).flat_map(u64::to_le_bytes),
        );
        context.push(io.around.facts(&self.account, self.memory).server_full.into());
        self.say(io, leader, REPORT, Message { context: context.into(), ..Message::default() });
    }

    /// A follower reports, or the leader rejects this one for what it has reported.
    pub(super) fn take_report(&mut self, io: &mut Io<'_, A>, message: Message) {
        if message.to != self.group.node() || message.term != self.group.term() {
            return;
        }
        if message.reject {
            return self.retire(io, String::from_utf8_lossy(&message.context).into_owned());
        }
        let (member, mut b) = (message.from, message.context);
        if !self.leading || b.len() < 35 || !self.others().any(|id| id == member) {
            return;
        }
        let own = self.digests();
        let Some(audit) = self.peers.as_mut().map(|p| &mut p.audit) else { return };
        let (is_scrubbed, is_damaged) = (b.get_u8() != 0, b.get_u8() != 0);
        let mut difference = audit.of(member).and_then(|r| r.difference);
        for (index, digest) in own {
            let theirs = (b.get_u64_le(), b.get_u64_le());
            if theirs.0 == index && index > 0 {
                difference = Some(theirs.1 ^ digest);
            }
        }
        let is_news = is_damaged && !audit.of(member).is_some_and(|r| r.is_damaged);
        if is_news && self.group.members().learners.contains(&member) {
            // It has just copied from here: the damage may be younger than the last scrub.
            audit.scrub.ended = None;
        }
        audit.reports.retain(|r| r.member != member);
        let is_full = b.get_u8() != 0;
        audit.reports.push(Report { member, is_scrubbed, is_damaged, is_full, difference });
    }

    /// Whether the group goes on if `member` is gone at once.
    fn can_spare(&self, member: u64) -> bool {
        let (me, group) = (self.group.node(), &self.group);
        let follows = |id| id == me || group.follows(id, NEAR) && group.hears(id);
        group.members().voters_outgoing.is_empty()
            && group.is_quorum(|id| id != member && follows(id))
    }

    /// A tenth of a second has passed: a leader acts on what was found.
    pub(super) fn act_on_findings(&mut self, io: &mut Io<'_, A>) {
        if let Some(leader) = self.leader().filter(|id| *id != self.group.node())
            && !self.stream.store().unreadable().is_empty()
        {
            // A new leader has to know before somebody asks it to hand back.
            self.report(io, leader);
        }
        let Some(peers) = self.peers.as_mut().filter(|_| self.leading) else { return };
        peers
            .audit
            .reports
            .retain(|r| self.group.matched(r.member).is_some() && peers.servers.is_up(r.member));
        let (has_findings, pause) = (peers.audit.has_findings(), peers.audit.pause);
        let is_settled = || self.placement.as_ref().is_none_or(|p| p.is_met(self.group.members()));
        let is_due = has_findings && io.around.now() >= pause && is_settled();
        if self.note_damage() && is_due {
            self.repair(io);
        }
    }

    /// Whether `member` is damaged and this leader is not: it would hand back at once, and nobody
    /// lead for long enough to have it made anew.
    pub(super) fn would_hand_back(&self, member: u64) -> bool {
        let report = self.peers.as_ref().and_then(|peers| peers.audit.of(member));
        report.is_some_and(|r| r.is_damaged) && self.stream.store().unreadable().is_empty()
    }

    /// Followers that could lead now and know of no damage.
    fn whole_followers(&self) -> impl Iterator<Item = &Report> {
        let all = self.peers.iter().flat_map(|peers| &peers.audit.reports);
        all.filter(|r| !r.is_damaged && self.group.can_succeed(r.member))
    }

    /// Whether this leader is or may be damaged, and a voter whose server is not among those of `target` may
    /// have whole what cannot be read here.
    pub(super) fn would_drop_whole(&self, target: &[u64]) -> bool {
        let Some(peers) = &self.peers else { return false };
        let stays = |id: u64| target.iter().any(|m| server_of(*m) == server_of(id));
        let is_damaged =
            |id| id == self.group.node() || peers.audit.of(id).is_some_and(|r| r.is_damaged);
        let is_suspect = peers.audit.scrub.ended.is_none()
            && self.group.members().learners.iter().any(|id| is_damaged(*id));
        (is_suspect || !self.stream.store().unreadable().is_empty())
            && self.group.members().voters.iter().any(|id| !stays(*id) && !is_damaged(*id))
    }

    /// One of them that could take publishes.
    pub(super) fn follower_with_room(&self) -> Option<u64> {
        self.whole_followers().find(|r| !r.is_full).map(|r| r.member)
    }

    /// What cannot be read here others may have whole: one of them is to lead. It retires this
    /// replica once it knows that it lacks nothing itself. Whether all can be read.
    fn note_damage(&mut self) -> bool {
        let whole = self.whole_followers().max_by_key(|r| r.is_scrubbed).map(|r| r.member);
        let Some(audit) = self.peers.as_mut().map(|p| &mut p.audit) else { return true };
        audit.needed = if whole.is_some() { 0 } else { audit.needed.saturating_add(1) };
        // Those of a new leader report in a moment.
        self.stream.wait_at_damage(self.group.members().voters.len() > 1 && audit.needed < NEEDED);
        let is_whole = self.stream.store().unreadable().is_empty();
        if let Some(to) = whole.filter(|_| !is_whole) {
            self.hand_over_to(to);
        }
        is_whole
    }

    /// Has a follower made anew that is damaged or has drifted; if it is this replica that has,
    /// leaves that to another leader.
    fn repair(&mut self, io: &mut Io<'_, A>) {
        let (now, me) = (io.around.now(), self.group.node());
        let Some(audit) = self.peers.as_ref().map(|p| &p.audit) else { return };
        let difference =
            |id| if id == me { Some(0) } else { audit.of(id).and_then(|r| r.difference) };
        let is_right = |id| {
            difference(id).is_some()
                && self.group.is_quorum(|other| difference(other) == difference(id))
        };
        let may_act = |id| audit.drifted.get(&server_of(id)).is_none_or(|at| now >= at + DAY);
        let has_drifted = |r: &Report| r.difference > Some(0) && is_right(me) && may_act(r.member);
        let right = self.whole_followers().find(|r| r.difference > Some(0) && is_right(r.member));
        if let Some(to) = right.map(|r| r.member) {
            return self.hand_over_to(to);
        }
        // What is given up there must be known to be whole here.
        let mut spare = audit
            .reports
            .iter()
            .filter(|r| audit.scrub.ended.is_some() && self.can_spare(r.member));
        let Some(&Report { member, is_damaged, .. }) =
            spare.find(|r| r.is_damaged || has_drifted(r))
        else {
            return;
        };
        // Its files go only when the group has shown that it works without it, see `Heard`.
        let why = if is_damaged {
            "it is damaged on disk here"
        } else {
            "it differs from the others here"
        };
        self.say(
            io,
            member,
            REPORT,
            Message { reject: true, context: why.into(), ..<_>::default() },
        );
        if let Some(audit) = self.peers.as_mut().map(|p| &mut p.audit) {
            audit.pause = now + RETIRING;
            audit.drifted.extend((!is_damaged).then_some((server_of(member), now)));
        }
    }

    /// Why this replica cannot follow the leader that sent `m`, if that is so. Both can be after
    /// a power cut with `sync_interval`, or with a disk that lied.
    pub(super) fn contradiction(&self, m: &Message) -> Option<&'static str> {
        let (index, term) = self.stream.applied();
        let mut entries = m.entries.iter().map(|e| (e.index, e.term)).take_while(|e| e.0 <= index);
        let differs = |(i, t)| i > 0 && (i < index && t > term || i == index && t != term);
        match m.msg_type() {
            _ if m.to != self.group.node() || m.term < self.group.term() => None,
            MessageType::MsgAppend if differs((m.index, m.log_term)) || entries.any(differs) => {
                Some("it has applied entries that the others have lost")
            }
            MessageType::MsgHeartbeat if m.commit > self.group.last_index() => {
                Some("it lacks entries that it has confirmed")
            }
            _ => None,
        }
    }

    /// It takes no part any more, and is made anew once the others go on without it.
    pub(super) fn retire(&mut self, io: &mut Io<'_, A>, why: String) {
        tracing::error!("{}: {why}: the others go on without this replica", self.label());
        self.with_cx(io, |stream, cx| {
            // Who waits for messages is told to ask again.
            stream.stop(Stop::StepDown, cx);
            stream.fail(why, cx);
        });
    }
}
