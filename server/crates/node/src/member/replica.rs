//! A stream's replica among others on other servers: who leads, and what they tell each other.
//!
//! A replica that lost something, or may have, is silent: it neither votes nor answers, and
//! the others go on without it.

use super::audit::{Audit, REPORT};
use super::dormant::{Dormancy, Word};
use super::hand_over::{self, HandOver};
use super::{Held, Member};
use crate::assets::AssetRecord;
use crate::coverage::Coverage;
use crate::current::Current;
use crate::heard::Heard;
use crate::io::{Account, Election, Io, Outcome, Output};
use crate::meta::replica_of;
use crate::placement::Placement;
use crate::servers::Servers;
use crate::unused::Unused;
use gust_jetstream::config::{ConsumerConfig, RetentionPolicy};
use gust_jetstream::consumer::Stop;
use gust_jetstream::stream::{Stream, is_public};
use gust_raft::eraftpb::{Message, MessageType};
use gust_raft::{Group, RestoreError, Restored, Settings};
use gust_storage::wal::Lsn;
use std::sync::Arc;

/// Tenths of a second without a word from a leader before an election, up to twice as many.
/// When a server dies the others know sooner, see [`Member::left`].
const ELECTION: usize = 30;
/// The same between two words of a leader that has nothing to say.
const HEARTBEAT: usize = 10;
/// The same until a replica whose losses are accepted goes on although others may have more,
const ALONE: u32 = 600;
/// and until one does that need not have lost anything, if all others are there.
const DOUBTED: u32 = 100;
/// The same that an election which is under way is not disturbed.
const VOTING: u32 = 2;
/// The same without a leader until reads are answered from what is here.
const LEADERLESS: usize = 20;

/// Makes the files of a new replica.
type Make = Box<dyn Fn() -> Result<Stream, String> + Send + Sync>;
/// Tenths of a second between two attempts at that, on average.
const RETRY: u64 = 20;

/// See the module documentation.
#[derive(Default)]
pub(super) struct Peers {
    /// It has no files yet, because making them failed.
    unmade: Option<Make>,
    /// The replica that led when its server was lost; 0: none.
    gone: u64,
    /// Tenths of a second without a leader.
    orphaned: usize,
    /// Who leads, as it was said last.
    pub told: u64,
    /// The latest term of which a silent replica has heard.
    overheard: u64,
    /// How long it has.
    heard: Heard,
    /// The last term in which it led.
    led: u64,
    /// All replicas have files, and that is recorded.
    founded: bool,
    /// Tenths of a second that a silent one has heard of no leader.
    unheard: u32,
    /// Of these, since the servers of all replicas are up.
    together: u32,
    /// What is known of damage and drift.
    pub audit: Audit,
    /// It may have lost something, and nothing shows that it has.
    doubted: bool,
    /// Whether it has what the others have.
    pub current: Current,
    /// Tenths of a second before it may offer to lead.
    pause: u32,
    /// How the servers were when it looked last.
    pub servers: Arc<Servers>,
    /// Whether it is ticked.
    pub dormancy: Dormancy,
    /// Another replica is to lead.
    pub hand_over: Option<HandOver>,
    /// It is bound to direct gets of its stream, and of the one it mirrors.
    pub direct: [bool; 2],
    /// What other replicas copy, or this one does.
    pub copies: super::copy::Copies,
}

impl Peers {
    /// Of a stream whose files are there.
    pub fn founded() -> Self {
        Self { founded: true, ..Self::default() }
    }
}

/// Another replica, as the one that leads sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Follower {
    /// The replica.
    pub replica: u64,
    /// Entries of the log that it lacks.
    pub lag: u64,
    /// It has a vote, and has answered since its server was last away.
    pub counts: bool,
}

/// What a replica of a stream begins with.
pub(crate) fn settings(group: u64, node: u64, voters: Vec<u64>) -> Settings {
    let learners = Vec::new();
    Settings { group, node, voters, learners, election_ticks: ELECTION, heartbeat_ticks: HEARTBEAT }
}

impl<A: Account> Member<A> {
    /// This server's replica of a new stream. First it leaves to make its files: where the log
    /// knows a stream there are files.
    pub(crate) fn founding(unused: Unused<A>, placement: Placement) -> Result<Self, RestoreError> {
        let Unused { group, created, account, config, stores, .. } = unused;
        let (me, founders) = (placement.me, placement.founders.clone());
        let mut raft = Group::member(settings(group, me, founders), Restored::default())?;
        // An older replica of this server made fewer writes than that since the change before.
        raft.begin_behind(placement.known << 32);
        let record = AssetRecord::new(account.name().to_owned(), group, created, &config);
        let record = AssetRecord { members: placement.target.clone(), ..record };
        let replica = replica_of(me, &raft, None);
        let empty = stores.begin(account.name(), created, &config);
        let member = Member::new(empty, raft, account, false);
        let mut member = member.among_others(Some(placement));
        member.make_files(Box::new(move || stores.found(&record, &config, &replica)));
        Ok(member)
    }

    /// Until that succeeds it stands still. It has promised nothing, so it can try again.
    fn make_files(&mut self, make: Make) {
        self.leave_for(Box::new(move |_, _| {
            let made = make();
            Box::new(move |member, io| match made {
                Ok(stream) => {
                    member.stream = stream;
                    // Who created it waits for a leader.
                    member.seek_leader(io.around.random());
                }
                Err(why) => {
                    if let Some(peers) = &mut member.peers {
                        peers.unmade = Some(make);
                    }
                    if member.stream.poisoned().is_none() {
                        let why = format!("its files cannot be made: {why}");
                        tracing::error!("{}: {why}; it is tried again", member.label());
                        member.with_cx(io, |stream, cx| stream.fail(why, cx));
                    }
                }
            })
        }));
    }

    /// Makes it one of several.
    pub(crate) fn among_others(mut self, placement: Option<Placement>) -> Self {
        self.peers = Some(Box::default());
        self.placement = placement.map(Box::new);
        self
    }

    /// Makes it one that was found on disk: its checkpoint knows the log below `covered`, and
    /// that was replayed to `end`.
    pub(crate) fn replayed(mut self, covered: Lsn, end: Lsn) -> Self {
        self.coverage = Coverage::behind(covered, self.group.last_index(), end);
        self
    }

    /// Makes it take no part while others may go on without it: it may lack what it has confirmed.
    /// If all of them are like that, the operator has accepted what is lost.
    pub(crate) fn doubted(mut self, held: Held) -> Self {
        if let Some(peers) = &mut self.peers {
            peers.doubted = true;
        }
        self = self.held(held);
        self.let_go();
        self
    }

    /// Whether other servers have replicas of it.
    pub fn is_shared(&self) -> bool {
        self.peers.is_some()
    }

    /// Whether it takes part in what the replicas decide. A leader that stands still does until
    /// another one leads: with its help that is at once.
    fn has_a_say(&self) -> bool {
        let can = self.standstill().is_none() || self.group.is_leader();
        self.peers.is_some() && !self.fallen && can
    }

    /// Whether it is one of several and takes no part.
    fn is_silent(&self) -> bool {
        self.peers.is_some() && !self.has_a_say()
    }

    /// Another replica says something to a silent one: that shows who leads, whom clients here
    /// need.
    pub(crate) fn overhear(&mut self, io: &mut Io<'_, A>, message: &Message) {
        let (from, term) = (message.from, message.term);
        let is_leaders = matches!(
            message.msg_type(),
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
        );
        let is_for_it = is_leaders && self.is_silent();
        if let Some(peers) = self.peers.as_mut().filter(|p| is_for_it && p.overheard <= term) {
            peers.overheard = term;
            peers.unheard = 0;
            let go_on_without =
                peers.heard.note(message, io.around.now()) && peers.unmade.is_none();
            self.say_who_leads(io, from);
            if go_on_without && !self.fallen {
                // The others go on without it: one that has promised nothing is to take its place.
                let (group, member) = (self.group.id(), self.group.node());
                io.out.push(Output::Renew { group, member });
            }
        }
    }

    pub(super) fn say_who_leads(&mut self, io: &mut Io<'_, A>, replica: u64) {
        let Some(peers) = &mut self.peers else { return };
        if std::mem::replace(&mut peers.told, replica) != replica {
            io.out.push(Output::Leads { group: self.group.id(), replica });
        }
    }

    /// Another replica says something.
    pub(crate) fn hear(&mut self, io: &mut Io<'_, A>, message: Message) {
        if !self.has_a_say() {
            return;
        }
        let (kind, from, term) = (message.msg_type(), message.from, message.term);
        match kind {
            MessageType::MsgReadIndex => return self.tell_read_index(io, message),
            MessageType::MsgReadIndexResp => return self.take_read_index(&message),
            REPORT => return self.take_report(io, message),
            _ => self.note_sender(&message),
        }
        if let Some(why) = self.contradiction(&message) {
            self.group.step_down();
            return self.retire(io, why.to_owned());
        }
        let lacks =
            kind == MessageType::MsgRequestPreVote && message.index < self.group.last_index();
        // Only the votes of a hand-over have a context.
        let is_planned = kind == MessageType::MsgTimeoutNow
            || kind == MessageType::MsgRequestVote && !message.context.is_empty();
        let (word, before) = (Word::of(&message), self.group.term());
        if let Err(e) = self.group.step(message) {
            tracing::debug!("{}: {e}", self.label());
        }
        self.note_word(io, word, from, term);
        if kind == MessageType::MsgHeartbeat {
            self.report(io, from);
        }
        let has_none = self.leader().is_none();
        if let Some(peers) = self.peers.as_mut().filter(|_| has_none) {
            if self.group.term() != before {
                peers.pause = if is_planned { hand_over::TRANSFER } else { VOTING };
            } else if lacks && peers.pause == 0 {
                // That one will not get this vote, so nobody need wait for its turn to pass.
                self.group.campaign();
            }
        }
        self.note_role(io);
    }

    fn note_sender(&mut self, message: &Message) {
        let Some(peers) = &mut self.peers else { return };
        peers.current.hear(message);
        // A leader that asks for votes has given up, or was restarted.
        if message.msg_type() == MessageType::MsgRequestPreVote
            && message.term > self.group.term()
            && self.group.leader() == Some(message.from)
        {
            peers.gone = message.from;
            self.group.leader_lost();
        } else if peers.gone == message.from {
            peers.gone = 0;
        }
    }

    /// Who leads, unless that one is known to be gone.
    pub(super) fn leader(&self) -> Option<u64> {
        self.group.leader().filter(|id| self.peers.as_ref().is_none_or(|p| p.gone != *id))
    }

    /// Whether nobody leads, and nobody is about to.
    pub(super) fn is_leaderless(&self) -> bool {
        self.peers.as_ref().is_some_and(|p| p.orphaned >= LEADERLESS) || !self.reaches_quorum()
    }

    fn reaches_quorum(&self) -> bool {
        self.peers.as_ref().is_none_or(|p| self.group.is_quorum(|id| p.servers.is_up(id)))
    }

    /// This is how the servers are now.
    pub(crate) fn see(&mut self, io: &mut Io<'_, A>, servers: &Arc<Servers>) {
        let Some(peers) = self.peers.as_mut().filter(|p| !Arc::ptr_eq(&p.servers, servers)) else {
            return;
        };
        let old = std::mem::replace(&mut peers.servers, servers.clone());
        let has_changed = self.others().any(|id| old.is_up(id) != servers.is_up(id));
        if self.group.is_leader() && has_changed {
            self.rouse();
        }
        // The others may elect somebody, and what is answered here would be of the past.
        if self.group.is_leader() && !self.reaches_quorum() {
            self.group.step_down();
            self.note_role(io);
        }
    }

    /// A tenth of a second has passed.
    pub(crate) fn tick(&mut self, io: &mut Io<'_, A>) {
        let is_due = |_: &mut Make| io.around.random().is_multiple_of(RETRY);
        if let Some(make) = self.peers.as_mut().and_then(|p| p.unmade.take_if(is_due)) {
            return self.make_files(make);
        }
        self.count_hand_over();
        self.leave_memory(io.around.now());
        if !self.has_a_say() {
            // One that is away may have what this one has forgotten.
            let are_all_up =
                self.peers.as_ref().is_some_and(|p| self.others().all(|id| p.servers.is_up(id)));
            if let Some(peers) = &mut self.peers {
                peers.unheard += 1;
                peers.together = if are_all_up { peers.unheard.min(peers.together + 1) } else { 0 };
                // Nobody has what it lacks, and that is accepted.
                if peers.unheard >= ALONE || peers.doubted && peers.together >= DOUBTED {
                    self.go_on_without();
                }
            }
            return;
        }
        self.group.spread_elections(ELECTION);
        self.group.tell_commit();
        self.group.tick();
        self.seek_leader(io.around.random());
        self.note_role(io);
        self.note_progress();
        self.act_on_findings(io);
        self.make_way(io);
        self.arrange(io);
        self.note_founded(io);
        self.look_after_copies(io);
        self.count_idle(io);
    }

    fn note_progress(&mut self) {
        let (leads, copies) = (self.group.is_leader(), self.is_to_be_replaced());
        let applied = self.stream.applied().0;
        let Some(peers) = &mut self.peers else { return };
        let has_leader = self.group.leader().is_some_and(|leader| leader != peers.gone);
        peers.current.tick(has_leader && (self.leading || !leads), applied, copies);
    }

    /// Whether it has what the others have, or had when it came back.
    pub fn is_current(&self) -> bool {
        self.peers.as_ref().is_none_or(|peers| self.leading || peers.current.is())
    }

    /// Whether it is not [current](Member::is_current), and waiting would change that.
    pub fn is_catching_up(&self) -> bool {
        !(self.is_current() || self.is_leaderless()) && self.standstill().or(self.fault()).is_none()
    }

    /// The server with this replica of the registry is gone.
    pub(crate) fn left(&mut self, io: &mut Io<'_, A>, server: u64) {
        let replica = self.member_on(server);
        if !self.has_a_say() {
            if self.peers.as_ref().is_some_and(|p| p.told == replica) {
                self.say_who_leads(io, 0);
            }
            return;
        }
        self.not_reached(replica);
        self.group.report_gone(replica);
        self.hasten_fence();
        if self.group.leader() == Some(replica)
            && let Some(peers) = &mut self.peers
        {
            (peers.gone, peers.orphaned, peers.pause) = (replica, 0, 0);
            self.group.leader_lost();
            self.seek_leader(io.around.random());
        }
        self.note_role(io);
    }

    /// What this replica was told last may not have arrived.
    pub(crate) fn not_reached(&mut self, replica: u64) {
        self.group.report_unreachable(replica);
        self.group.report_offer(replica, false);
    }

    /// While nobody leads, each in turn offers to. Their clocks may have them do so at the same
    /// time, again and again: after the first round chance decides.
    fn seek_leader(&mut self, random: u64) {
        let Some(peers) = &mut self.peers else { return };
        let leader = self.group.leader().filter(|leader| *leader != peers.gone);
        if leader.is_some() {
            (peers.orphaned, peers.pause) = (0, 0);
            return;
        }
        if peers.pause > 0 {
            peers.pause -= 1;
            return;
        }
        let me = self.group.node();
        let voters = &self.group.members().voters;
        let is_there = |id: &u64| *id != peers.gone && peers.servers.is_up(*id);
        let rest: Vec<u64> = voters.iter().copied().filter(is_there).collect();
        let round = 2 * rest.len().max(1);
        let turn = match peers.orphaned < round {
            true => peers.orphaned,
            false => (random % round as u64) as usize,
        };
        peers.orphaned += 1;
        if rest.iter().position(|id| *id == me).is_some_and(|at| turn == 2 * at) {
            self.group.campaign();
        }
    }

    /// A leader that cannot do what is asked of it has another one lead.
    fn make_way(&mut self, io: &mut Io<'_, A>) {
        if !self.group.is_leader() {
            return;
        }
        let is_full = self.leading && io.around.facts(&self.account, self.memory).server_full;
        let is_broken = self.coverage.is_broken() || self.standstill().is_some();
        if is_broken {
            self.hand_over(0);
        } else if is_full && let Some(to) = self.follower_with_room() {
            self.hand_over_to(to);
        }
    }

    /// Somebody else leads, or nobody, or this one stands still: who waits here is told before
    /// anything is applied that others have logged.
    fn note_role(&mut self, io: &mut Io<'_, A>) {
        if self.leading && (!self.group.is_leader() || self.standstill().is_some()) {
            // For another leader there has to be another term.
            let is_left = self.peers.as_ref().is_some_and(|p| p.led == self.group.term());
            if is_left && !self.group.is_leader() && self.group.leader().is_none() {
                self.tell_election(io, Outcome::QuorumLost);
            }
            self.stop_leading(io);
        }
    }

    pub(super) fn stop_leading(&mut self, io: &mut Io<'_, A>) {
        self.with_cx(io, |stream, cx| stream.stop(Stop::StepDown, cx));
        self.leading = false;
        self.refused.clear();
        self.traced.clear();
        self.on_leading.clear();
        self.peers.iter_mut().for_each(|peers| peers.audit.forget_reports());
    }

    /// It leads from now on.
    pub(super) fn was_elected(&mut self, io: &mut Io<'_, A>) {
        let term = self.group.term();
        if let Some(peers) = &mut self.peers {
            peers.led = term;
            peers.audit.forget_reports();
            self.stream.wait_at_damage(self.group.members().voters.len() > 1);
            self.tell_election(io, Outcome::Won);
        }
    }

    fn tell_election(&self, io: &mut Io<'_, A>, outcome: Outcome) {
        let consumers = self.stream.consumers().filter(|c| is_public(c));
        let consumers = consumers.filter(|c| self.replicates(c.config()));
        let consumers = consumers.map(|c| c.name().to_owned()).collect();
        let (account, stream) = (self.account.clone(), self.stream.name().to_owned());
        let election = Election { account, group: self.group.id(), stream, consumers, outcome };
        io.out.push(Output::Election(Box::new(election)));
    }

    /// Whether a consumer counts as one with replicas: it does if nothing else is asked for and
    /// it is to last, or messages wait for it.
    pub fn replicates(&self, config: &ConsumerConfig) -> bool {
        let lasts =
            config.is_durable() || self.stream.config().retention != RetentionPolicy::Limits;
        self.is_shared() && (config.num_replicas > 1 || config.num_replicas == 0 && lasts)
    }

    /// Once all replicas have files, one without them has lost them.
    fn note_founded(&mut self, io: &mut Io<'_, A>) {
        let Some(peers) = self.peers.as_mut().filter(|p| !p.founded && self.leading) else {
            return;
        };
        let voters = &self.group.members().voters;
        if voters.iter().all(|id| self.group.matched(*id).is_some_and(|at| at > 0)) {
            peers.founded = true;
            io.out.push(Output::Founded(self.group.id()));
        }
    }

    /// Applies what the others agreed on, and says what they are to hear. Whether anything was
    /// applied.
    pub(super) fn converse(&mut self, io: &mut Io<'_, A>) -> bool {
        self.note_role(io);
        let committed = match self.wants_away() {
            true => Vec::new(),
            false => self.group.committed(),
        };
        let has_new = !committed.is_empty();
        if has_new {
            self.apply(io, committed, None);
        }
        let group = self.group.id();
        self.pace_commits(io);
        self.rouse_if_needed(io);
        for mut message in self.group.take_messages() {
            self.mark(&mut message);
            io.out.push(Output::Raft { to: message.to, group, message });
        }
        let (is_silent, me) = (self.is_silent(), self.group.node());
        let Some(peers) = &self.peers else { return has_new };
        let leader = match self.group.is_leader() {
            // What it overheard, and not that it led itself before.
            _ if is_silent => Some(peers.told).filter(|id| *id != me),
            // Requests wait for the next one.
            true => Some(me).filter(|_| self.leading && !self.is_resigning()),
            false => self.leader(),
        };
        self.say_who_leads(io, leader.unwrap_or(0));
        self.withdraw(io);
        has_new
    }

    /// What leads to the stream leads to another server, once this one does not lead.
    pub(crate) fn withdraw(&mut self, io: &mut Io<'_, A>) {
        self.bind_reads(io, self.standstill().is_none());
        if self.is_shared() && !self.leading && !self.unbound {
            let (account, group) = (self.account.clone(), self.group.id());
            io.out.push(Output::Unbind { account, group });
            self.unbound = true;
        }
    }

    /// The other replicas, if this one leads.
    pub fn followers(&self) -> Vec<Follower> {
        let (me, last) = (self.group.node(), self.group.last_index());
        let members = self.group.members();
        let others = members.voters.iter().chain(&members.learners).filter(|id| **id != me);
        let follower = |id: &u64| {
            let lag = last.saturating_sub(self.group.matched(*id)?);
            let counts = members.voters.contains(id) && self.group.follows(*id, u64::MAX);
            Some(Follower { replica: *id, lag, counts })
        };
        others.filter_map(follower).collect()
    }
}
