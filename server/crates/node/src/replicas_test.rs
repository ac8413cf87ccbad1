//! Three engines with one stream: what they say to each other, and when.

use crate::assets::AssetRecord;
use crate::call::{StreamCall, StreamMail};
use crate::engine::{Engine, Input, Next};
use crate::io::{Around, Gate, Io, Output, Outputs};
use crate::member::{Arrived, Held, Member, settings};
use crate::store::Stores;
use crate::{Room, Servers};
use bytes::Bytes;
use gust_jetstream::config::StreamConfig;
use gust_jetstream::config::taker::Taker;
use gust_jetstream::effect::{Effect, Nanos, Nobody};
use gust_jetstream::stream::{Facts, Identity, Stream};
use gust_raft::eraftpb::{Message, MessageType};
use gust_raft::group::MAX_TAIL;
use gust_raft::{Group, Offer, Restored};
use gust_storage::disk::hostile::HostileDisk;
use gust_storage::store::memory::MemoryStore;
use std::collections::VecDeque;
use std::sync::Arc;

const GROUP: u64 = 16;

/// The time, and whether the server that looks has no room.
struct Clock(Nanos, bool);

impl Around<Nobody> for Clock {
    fn now(&self) -> Nanos {
        self.0
    }
    fn random(&self) -> u64 {
        self.0 as u64 / 100_000_000
    }
    fn account(&self, _: &str) -> Arc<Nobody> {
        Arc::new(Nobody)
    }
    fn facts(&self, _: &Nobody, _: bool) -> Facts {
        Facts { server_full: self.1, ..Facts::default() }
    }
    fn is_taken(&self, _: &[u8], _: &Taker) -> bool {
        false
    }
    fn room(&self) -> Room {
        Room::Ample
    }
    fn is_stuck(&self) -> bool {
        false
    }
}

/// A replica that has nothing, and keeps messages for a day.
fn empty(id: u64) -> Member<Nobody> {
    let max_age = 86_400_000_000_000;
    let config = StreamConfig { name: "S".to_owned(), max_age, ..StreamConfig::default() };
    let stream = Stream::new(Identity::default(), config, Box::new(MemoryStore::new()));
    let group = Group::member(settings(GROUP, id, vec![1, 2, 3]), Restored::default());
    Member::new(stream, group.unwrap(), Arc::new(Nobody), false).among_others(None)
}

/// The servers 1 to 3, with disks and links that take no time.
struct Three {
    engines: [Engine<Nobody>; 3],
    clock: Clock,
    /// Servers without room.
    full: Vec<u64>,
    /// Which messages get lost.
    loses: fn(&Message) -> bool,
    /// Messages between them so far.
    said: usize,
    /// Headers and payload of what clients got, and from whom.
    answers: Vec<(u64, String)>,
    /// Who opened the gates last.
    opened: u64,
    /// Who is to be made anew.
    renewed: Vec<u64>,
    /// A copy was asked for.
    wants_copy: bool,
}

impl Three {
    /// Server 1 leads.
    fn new() -> Self {
        let (engines, answers, renewed) = <_>::default();
        let clock = Clock(1_000_000_000, false);
        let mut three = Three {
            engines,
            clock,
            loses: |_| false,
            full: Vec::new(),
            said: 0,
            answers,
            opened: 0,
            renewed,
            wants_copy: false,
        };
        for id in 1..=3 {
            three.input(id, Input::Add(Box::new(empty(id))));
        }
        three.tick(1);
        assert_eq!(three.leaders(), [1]);
        three
    }

    fn dormant() -> Self {
        let mut three = Three::new();
        three.tick(40);
        assert!((1..=3).all(|id| three.member(id).is_dormant()));
        three
    }

    /// Gives a server something, and does all that follows from it.
    fn input(&mut self, id: u64, input: Input<Nobody>) {
        let mut open = VecDeque::from([(id, input)]);
        while let Some((id, input)) = open.pop_front() {
            let (engine, mut out) = (&mut self.engines[id as usize - 1], Outputs::default());
            self.clock.1 = self.full.contains(&id);
            let io = &mut Io { around: &self.clock, out: &mut out };
            engine.input(io, input);
            while matches!(engine.turn(io), Next::Now | Next::Again) {}
            while let Some(output) = out.take() {
                open.extend(self.execute(id, output));
            }
        }
    }

    fn execute(&mut self, id: u64, output: Output<Nobody>) -> Option<(u64, Input<Nobody>)> {
        match output {
            Output::Raft { to, group, message } if !(self.loses)(&message) => {
                self.said += 1;
                return Some((to, Input::Raft(group, message)));
            }
            Output::Log(submission) => return Some((id, Input::Durable(submission.tickets, 1))),
            Output::Forward { to, mail, .. } => return Some((to, Input::Call(*mail))),
            Output::Gate { gate: Gate::Open, .. } => self.opened = id,
            Output::Copy { .. } => self.wants_copy = true,
            Output::Away(trip) => return Some((id, Input::Back(Box::new(trip.run(0))))),
            Output::Renew { member, .. } if !self.renewed.contains(&member) => {
                self.renewed.push(member)
            }
            Output::Effects(effects) => {
                for effect in effects.list.into_iter().flat_map(Effect::unpack) {
                    let Effect::Publish(o) = effect else { continue };
                    let text = String::from_utf8([o.headers, o.payload].concat()).unwrap();
                    self.answers.push((id, text));
                }
            }
            _ => {}
        }
        None
    }

    fn tick(&mut self, times: usize) {
        for _ in 0..times {
            self.clock.0 += 100_000_000;
            (1..=3).for_each(|id| self.input(id, Input::Tick));
            (1..=3).for_each(|id| self.input(id, Input::Scrub(1)));
        }
    }

    fn member(&self, id: u64) -> &Member<Nobody> {
        self.engines[id as usize - 1].get(GROUP).unwrap()
    }

    fn visit(&mut self, id: u64, f: impl FnOnce(&mut Member<Nobody>) + Send + 'static) {
        self.input(id, Input::Visit(GROUP, Box::new(|member, _| f(member))));
    }

    fn leaders(&self) -> Vec<u64> {
        (1..=3).filter(|id| self.member(*id).stream.is_leader()).collect()
    }

    fn call(&mut self, id: u64, call: StreamCall, payload: &'static str) {
        let (subject, reply, headers) = ("s".into(), "r".into(), Bytes::new());
        let (group, payload) = (GROUP, payload.into());
        let mail = StreamMail { group, call, subject, reply, headers, payload, telling: None };
        self.input(id, Input::Call(mail));
    }

    fn publish(&mut self, id: u64, payload: &'static str) {
        self.call(id, StreamCall::Publish, payload);
        self.expect(id, "\"seq\"");
    }

    /// The oldest answer is from that server and says that.
    #[track_caller]
    fn expect(&mut self, id: u64, text: &str) {
        let is_it = self.answers.first().is_some_and(|(by, it)| *by == id && it.contains(text));
        assert!(is_it, "{:?}", self.answers);
        self.answers.remove(0);
    }
}

const LAST: &str = r#"{"last_by_subj":"s"}"#;

#[test]
fn an_idle_group_speaks_once_in_ten_seconds_and_works_at_once() {
    let mut three = Three::dormant();
    three.said = 0;
    three.tick(1000);
    assert_eq!(three.said, 10 * 6, "a heartbeat to two, their answers and reports");
    three.publish(1, "a");
    assert!((1..=3).all(|id| !three.member(id).is_dormant()));
}

#[test]
fn a_dormant_group_needs_no_tick_to_replace_a_leader_that_is_gone() {
    let mut three = Three::dormant();
    three.loses = |m| m.from == 1 || m.to == 1;
    [3, 2].into_iter().for_each(|id| three.input(id, Input::Left(1)));
    three.publish(2, "a");
    three.tick(40);
    assert!(three.member(2).is_dormant(), "who is down does not keep it awake");
    three.loses = |_| false;
    three.input(2, Input::Servers(Arc::default()));
    assert_eq!(three.member(1).stream.state().last_seq, 1, "its return wakes the group");
}

#[test]
fn who_has_more_does_not_wait_for_its_turn() {
    let mut three = Three::new();
    three.loses = |m| m.to == 2;
    three.publish(1, "a");
    three.loses = |m| m.from == 1 || m.to == 1;
    [3, 2].into_iter().for_each(|id| three.input(id, Input::Left(1)));
    three.publish(3, "b");
}

#[test]
fn a_dormant_leader_that_vanishes_unnoticed_is_replaced_too() {
    let mut three = Three::dormant();
    three.loses = |m| m.from == 1 || m.to == 1;
    three.tick(400);
    assert!(matches!(three.leaders()[..], [2 | 3]), "{:?}", three.leaders());
}

#[test]
fn a_dormant_follower_that_fails_is_made_anew() {
    let mut three = Three::dormant();
    three.visit(3, |member| member.stream.poison("its files are gone".to_owned()));
    three.tick(85);
    assert_eq!(three.renewed, [3]);
}

#[test]
fn a_leader_that_reaches_no_quorum_stops_at_once_and_reads_go_on() {
    let mut three = Three::new();
    three.publish(1, "a");
    three.loses = |_| true;
    three.input(1, Input::Left(2));
    assert_eq!(three.leaders(), [1]);
    three.input(1, Input::Left(3));
    assert!(three.leaders().is_empty());
    three.call(1, StreamCall::Direct, LAST);
    three.expect(1, "Nats-Sequence: 1");
}

#[test]
fn a_leader_hands_over_when_all_have_fenced_and_all_is_answered() {
    let mut three = Three::dormant();
    three.visit(1, |member| member.hand_over(3));
    three.visit(1, |member| member.fenced(1, 2));
    three.loses = |m| m.msg_type() == MessageType::MsgAppendResponse;
    three.call(1, StreamCall::Publish, "under way");
    three.visit(1, |member| member.fenced(1, 2));
    assert_eq!((three.leaders(), three.answers.len()), (vec![1], 0));
    three.loses = |_| false;
    three.tick(10);
    three.expect(1, "\"seq\":1");
    assert_eq!((three.leaders(), three.opened), (vec![3], 3));
}

#[test]
fn a_hand_over_that_fails_ends_in_an_election() {
    let mut three = Three::new();
    three.visit(1, |member| member.hand_over(3));
    three.loses = |m| m.to == 3;
    three.opened = 0;
    three.tick(48);
    assert_eq!(three.leaders(), [three.opened]);
}

#[test]
fn a_server_that_leaves_hands_over_to_one_that_stays_even_if_that_just_came_back() {
    let mut three = Three::dormant();
    three.input(1, Input::Left(3));
    let servers = Servers { unfit: [2].into(), is_leaving: true, ..Servers::default() };
    three.input(1, Input::Servers(Arc::new(servers)));
    assert!(!three.engines[0].has_resigned());
    three.tick(1);
    three.visit(1, |member| member.fenced(1, 1));
    assert_eq!(three.leaders(), [3]);
    assert!(three.engines[0].has_resigned());
}

#[test]
fn a_follower_never_answers_with_less_than_was_acknowledged() {
    let mut three = Three::new();
    three.publish(1, "old");
    three.tick(40);
    three.call(3, StreamCall::Direct, LAST);
    three.expect(3, "old");
    assert!(three.member(1).is_dormant(), "reads wake nobody");
    three.loses = |m| m.to == 3 && m.msg_type() == MessageType::MsgAppend;
    three.publish(1, "new");
    three.call(3, StreamCall::Direct, LAST);
    assert!(three.answers.is_empty());
    three.tick(3);
    three.expect(1, "new");
}

#[test]
fn a_get_waits_a_moment_for_the_sequence_it_names() {
    let mut three = Three::new();
    three.publish(1, "old");
    three.call(2, StreamCall::Direct, r#"{"last_by_subj":"s","min_last_seq":2}"#);
    three.call(2, StreamCall::Direct, r#"{"last_by_subj":"s","min_last_seq":3}"#);
    three.publish(1, "new");
    three.tick(3);
    three.expect(2, "new");
    three.expect(2, "412");
}

#[test]
fn who_differs_from_a_quorum_is_made_anew_also_if_it_leads() {
    for drifter in [1, 3] {
        let mut three = Three::new();
        three.publish(1, "a");
        three.tick(200);
        assert!(three.renewed.is_empty());
        three.visit(drifter, |member| drop(member.stream.store_mut().remove(1, false)));
        three.tick(600);
        assert_eq!(three.renewed, [drifter]);
        assert!(three.member(three.opened).fault().is_some_and(|why| why.contains("differ")));
    }
}

#[test]
fn nobody_is_given_up_for_drift_that_no_quorum_can_judge() {
    let mut three = Three::new();
    three.publish(1, "a");
    three.publish(1, "b");
    three.tick(1);
    for id in [1, 2] {
        three.visit(id, move |member| drop(member.stream.store_mut().remove(id, false)));
    }
    three.tick(300);
    assert!(three.renewed.is_empty() && three.member(1).fault().is_some());
}

#[test]
fn who_lacks_what_it_confirmed_is_made_anew() {
    let mut three = Three::new();
    three.publish(1, "a");
    three.input(3, Input::Add(Box::new(empty(3))));
    three.tick(110);
    assert_eq!(three.renewed, [3]);
}

#[test]
fn who_may_have_forgotten_waits_a_minute_for_who_has_it_and_then_that_one_follows() {
    let mut three = Three::new();
    three.loses = |m| m.to == 3;
    three.publish(1, "on 1 and 2");
    three.loses = |m| m.from == 1 || m.to == 1;
    let held = Held { why: "a power cut".to_owned(), last_seq: 0 };
    three.input(2, Input::Add(Box::new(empty(2).doubted(held))));
    [2, 3].into_iter().for_each(|id| three.input(id, Input::Left(1)));
    three.tick(590);
    assert!(three.leaders().is_empty());
    three.tick(50);
    assert_eq!(three.leaders(), [3]);
    three.loses = |_| false;
    three.tick(130);
    assert_eq!(three.renewed, [1]);
}

#[test]
fn a_get_outlasts_a_leader_that_has_frozen() {
    let mut three = Three::new();
    three.publish(1, "a");
    three.loses = |m| m.from == 1 || m.to == 1;
    three.call(3, StreamCall::Direct, LAST);
    three.tick(20);
    [3, 2].into_iter().for_each(|id| three.input(id, Input::Left(1)));
    three.tick(3);
    three.expect(3, "Nats-Sequence: 1");
}

#[test]
fn a_leader_without_room_hands_over_only_to_who_has_some() {
    let mut three = Three::new();
    (three.full, three.opened) = (vec![1, 2, 3], 0);
    three.tick(300);
    assert_eq!(three.opened, 0);
    three.full.pop();
    three.tick(50);
    assert_eq!(three.leaders(), [3]);
}

#[test]
fn who_cannot_use_its_copies_fetches_them_ever_more_rarely() {
    let (mut three, disk) = (Three::new(), HostileDisk::new(1));
    disk.set_free(0);
    let stores = Arc::new(Stores::new(Arc::new(disk), <_>::default(), None));
    let mut offer = Message { from: 1, to: 3, term: 1, ..Message::default() };
    offer.set_msg_type(MessageType::MsgSnapshot);
    offer.mut_snapshot().data = vec![1; 8].into();
    let about = offer.mut_snapshot().mut_metadata();
    (about.index, about.term) = (9999, 1);
    about.mut_conf_state().voters = vec![1, 2, 3];
    let mut seconds = Vec::new();
    for second in 0..2000 {
        // A group whose follower needs a copy is not dormant.
        three.publish(1, "m");
        three.input(3, Input::Raft(GROUP, offer.clone()));
        three.tick(1);
        if std::mem::take(&mut three.wants_copy) {
            seconds.push(second);
            let (stores, config) =
                (stores.clone(), StreamConfig::clone(three.member(3).stream.config()));
            let record = AssetRecord::new("A".to_owned(), GROUP, 0, &config);
            three.visit(3, |member| member.arrived(Some(Arrived { stores, record, config })));
        }
        three.tick(9);
    }
    let waits: Vec<_> = seconds.windows(2).map(|pair| pair[1] - pair[0] - 1).collect();
    assert_eq!(waits, [10, 20, 40, 80, 160, 320, 600, 600]);
}

#[test]
fn a_commit_rides_with_the_next_entry_or_is_told_soon() {
    let mut three = Three::new();
    three.said = 0;
    three.publish(1, "a");
    three.publish(1, "b");
    assert_eq!(three.said, 8, "for each an append to both, and their answers");
    assert_eq!(three.member(2).stream.state().msgs, 1);
    three.clock.0 = three.engines[0].next_deadline();
    three.visit(1, |_| {});
    assert_eq!(three.member(2).stream.state().msgs, 2);
}

#[test]
fn an_entry_grows_behind_one_without_a_quorum_but_not_for_ever() {
    let mut three = Three::new();
    three.loses = |_| true;
    let before = three.member(1).group.last_index();
    (0..5).for_each(|_| three.call(1, StreamCall::Publish, "a"));
    assert_eq!(three.member(1).group.last_index(), before + 1);
    three.clock.0 = three.engines[0].next_deadline();
    three.visit(1, |_| {});
    assert_eq!(three.member(1).group.last_index(), before + 2);
    assert_eq!(three.member(1).stream.unlogged(), 0);
}

#[test]
fn short_waits_leave_no_timers_behind() {
    let mut three = Three::new();
    for _ in 0..50 {
        three.publish(1, "a");
        three.clock.0 = three.engines[0].next_deadline();
        three.visit(1, |_| {});
    }
    assert_eq!(three.member(1).stream.state().msgs, 50);
    assert_eq!(three.engines[0].timers.len(), 1, "that of the oldest message");
}

#[test]
fn logs_for_replicas_that_catch_up_have_a_common_limit() {
    let (mut three, large) = (Three::new(), &*"x".repeat(1 << 20).leak());
    three.loses = |m| m.to == 3 && m.msg_type() != MessageType::MsgHeartbeat;
    (0..6).for_each(|_| three.publish(1, large));
    three.visit(1, |m| {
        let ((index, term), members) = (m.stream.applied(), m.group.members().clone());
        m.group.report_unreachable(3);
        m.group.offer(Offer { index, term, members, data: Bytes::new() });
        m.group.wake();
    });
    (0..6).for_each(|_| three.publish(1, large));
    let mut held_within = |bytes| {
        let io = &mut Io { around: &three.clock, out: &mut Outputs::default() };
        three.engines[0].limit_logs(io, bytes);
        three.member(1).group.memory()
    };
    assert!(held_within(2 * MAX_TAIL) > MAX_TAIL);
    assert!(held_within(MAX_TAIL) <= MAX_TAIL);
}

#[test]
fn a_replica_without_a_leader_is_not_waited_for() {
    let mut three = Three::new();
    three.loses = |_| true;
    three.input(3, Input::Add(Box::new(empty(3))));
    assert!(three.member(3).is_catching_up());
    three.tick(30);
    assert!(!three.member(3).is_current() && !three.member(3).is_catching_up());
}
