//! Several replicas over a transport in memory, with owners that do all their duties; and
//! tests of what they are for: to agree, and to survive the loss of one.

use super::*;
use crate::codec;
use crate::error::StepError;
use crate::write::{Committed, LogWrite, Ticket};
use raft_proto::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};
use std::collections::{BTreeMap, BTreeSet};

/// A replica and what its owner has of it: nothing is lost here but by being down.
pub(super) struct Node {
    pub group: Group,
    pub written: Vec<LogWrite>,
    pub applied: Vec<(u64, Bytes)>,
    /// Index and term of the last applied entry.
    pub at: (u64, u64),
    pub offer: Option<Offer>,
}

/// Replicas in one thread; messages travel through a list.
#[derive(Default)]
pub(super) struct Cluster {
    pub nodes: BTreeMap<u64, Node>,
    pub down: BTreeSet<u64>,
    /// Offers are not followed.
    pub lazy: bool,
}

pub(super) fn settings(node: u64, voters: &[u64]) -> Settings {
    Settings {
        group: 9,
        node,
        voters: voters.to_vec(),
        learners: Vec::new(),
        election_ticks: 10,
        heartbeat_ticks: 2,
    }
}

/// Adds `voters` and `learners`, removes `gone`.
pub(super) fn change(voters: &[u64], learners: &[u64], gone: &[u64]) -> ConfChangeV2 {
    let one = |t: ConfChangeType| {
        move |id: &u64| ConfChangeSingle { change_type: t as i32, node_id: *id }
    };
    let changes = voters.iter().map(one(ConfChangeType::AddNode));
    let changes = changes.chain(learners.iter().map(one(ConfChangeType::AddLearnerNode)));
    let changes = changes.chain(gone.iter().map(one(ConfChangeType::RemoveNode))).collect();
    ConfChangeV2 { changes, ..ConfChangeV2::default() }
}

impl Node {
    pub(super) fn new(group: Group) -> Self {
        Node { group, written: Vec::new(), applied: Vec::new(), at: (0, 0), offer: None }
    }

    pub(super) fn apply(&mut self, committed: Vec<Committed>) {
        for c in committed {
            self.group.apply_change(&c);
            self.group.applied(c.index);
            self.at = (c.index, c.term);
            if c.kind == EntryKind::Normal && !c.data.is_empty() {
                self.applied.push((c.index, c.data));
            }
        }
    }

    /// Writes and applies; whether there was something to do.
    fn turn(&mut self, out: &mut Vec<Message>) -> bool {
        let before = (self.written.len(), self.at);
        let ticket: Option<Ticket> = self.group.ready(&mut self.written);
        out.extend(self.group.take_messages());
        let committed = match ticket {
            Some(t) => self.group.persisted(t),
            None => self.group.committed(),
        };
        self.apply(committed);
        if self.group.wants_offer() {
            let (index, term) = self.at;
            let (members, data) = (self.group.members().clone(), Bytes::from_static(b"view"));
            self.group.offer(Offer { index, term, members, data });
        }
        if let Some(offer) = self.group.take_offer() {
            self.offer = Some(offer);
        }
        out.extend(self.group.take_messages());
        before != (self.written.len(), self.at)
    }
}

impl Cluster {
    /// Replicas `1..=n`; the first one leads.
    pub(super) fn new(n: u64) -> Self {
        let voters: Vec<u64> = (1..=n).collect();
        let mut c = Cluster::default();
        voters.iter().for_each(|id| c.open(*id, &voters));
        c.group(1).campaign();
        c.settle();
        assert_eq!(c.leaders(), [1]);
        c
    }

    pub(super) fn open(&mut self, id: u64, voters: &[u64]) {
        let group = Group::member(settings(id, voters), Restored::default()).unwrap();
        self.nodes.insert(id, Node::new(group));
    }

    pub(super) fn group(&mut self, id: u64) -> &mut Group {
        &mut self.nodes.get_mut(&id).unwrap().group
    }

    /// Writes, sends and applies until nothing happens.
    pub(super) fn settle(&mut self) {
        for _ in 0..500 {
            let (mut messages, mut busy) = (Vec::new(), false);
            for (_, node) in self.nodes.iter_mut().filter(|(id, _)| !self.down.contains(*id)) {
                busy |= node.turn(&mut messages);
            }
            busy |= !messages.is_empty() || (!self.lazy && self.fetch());
            for m in messages {
                let reachable = !self.down.contains(&m.from) && !self.down.contains(&m.to);
                if reachable && let Some(node) = self.nodes.get_mut(&m.to) {
                    let mut frame = Vec::new();
                    codec::encode(&m, &mut frame);
                    let m = codec::decode(&frame).unwrap();
                    let _ = node.group.step(m);
                }
            }
            if !busy {
                return;
            }
        }
        panic!("the replicas never come to rest");
    }

    /// Whoever was offered something copies it and goes on from there.
    pub(super) fn fetch(&mut self) -> bool {
        let offered = |(id, n): (&u64, &mut Node)| Some((*id, n.offer.take()?));
        let offers: Vec<(u64, Offer)> = self.nodes.iter_mut().filter_map(offered).collect();
        for (id, offer) in &offers {
            let has = |n: &&Node| n.at.0 >= offer.index;
            let from = self.nodes.values().find(has).unwrap();
            let upto = from.applied.iter().filter(|(index, _)| *index <= offer.index);
            let state: Vec<_> = upto.cloned().collect();
            let node = self.nodes.get_mut(id).unwrap();
            node.group.resume(offer).unwrap();
            (node.applied, node.at) = (state, (offer.index, offer.term));
            for leader in self.leaders() {
                self.group(leader).report_offer(*id, true);
            }
        }
        !offers.is_empty()
    }

    pub(super) fn tick(&mut self, times: usize) {
        for _ in 0..times {
            for (id, node) in &mut self.nodes {
                // The thread's randomness must not decide.
                node.group.set_election_timeout(10 + *id as usize);
                node.group.tick();
            }
            self.settle();
        }
    }

    pub(super) fn leaders(&self) -> Vec<u64> {
        let up = self.nodes.iter().filter(|(id, _)| !self.down.contains(*id));
        up.filter(|(_, n)| n.group.is_leader()).map(|(id, _)| *id).collect()
    }

    pub(super) fn leader(&self) -> u64 {
        let [leader] = self.leaders()[..] else { panic!("leaders {:?}", self.leaders()) };
        leader
    }

    pub(super) fn propose(&mut self, id: u64, data: &'static [u8]) {
        self.group(id).propose(Bytes::from_static(data)).unwrap();
        self.settle();
    }

    /// Changes members and does what is to be done until that is through.
    pub(super) fn change(&mut self, change: &ConfChangeV2) {
        let leader = self.leader();
        self.group(leader).propose_change(change).unwrap();
        self.settle();
        self.finish();
    }

    pub(super) fn finish(&mut self) {
        for _ in 0..20 {
            self.tick(2);
            let leader = self.leader();
            match self.group(leader).finish_change() {
                Some(Finish::Propose(change)) => {
                    self.group(leader).propose_change(&change).unwrap()
                }
                Some(Finish::HandOver(to)) => assert!(self.group(leader).transfer_leader(to)),
                None if self.group(leader).members().voters_outgoing.is_empty() => return,
                None => {}
            }
            self.settle();
        }
        panic!("the change is never through");
    }

    /// What its state machine had is not lost.
    pub(super) fn restart(&mut self, id: u64) {
        let node = self.nodes.get_mut(&id).unwrap();
        let mut restored = Restored::default();
        node.written.iter().cloned().for_each(|w| restored.replay(w));
        restored.resume(node.at.0, node.at.1, node.group.members().clone());
        node.group = Group::member(settings(id, &[]), restored).unwrap();
    }

    pub(super) fn data(&self, id: u64) -> Vec<&[u8]> {
        self.nodes[&id].applied.iter().map(|(_, data)| &data[..]).collect()
    }
}

#[test]
fn three_replicas_agree_and_survive_the_loss_of_one() {
    let mut c = Cluster::new(3);
    c.propose(1, b"a");
    c.tick(2);
    (1..=3).for_each(|n| assert_eq!(c.data(n), [b"a"], "node {n}"));

    c.down.insert(1);
    for n in 2..=3 {
        let refused = c.group(n).propose(Bytes::new());
        assert!(matches!(refused, Err(ProposeError::NotLeader { .. })));
    }
    c.tick(30);
    let second = c.leader();
    c.propose(second, b"b");
    c.down.clear();
    c.tick(30);
    (1..=3).for_each(|n| assert_eq!(c.data(n), [b"a", b"b"], "node {n}"));

    c.restart(3);
    c.tick(30);
    let third = c.leader();
    c.propose(third, b"c");
    c.tick(4);
    (1..=3).for_each(|n| assert_eq!(c.data(n), [b"a", b"b", b"c"], "node {n}"));
}

#[test]
fn a_follower_answers_only_after_its_write() {
    let mut c = Cluster::new(3);
    let leader = c.group(1);
    leader.propose(Bytes::from_static(b"x")).unwrap();
    leader.ready(&mut Vec::new()).unwrap();
    let append = leader.take_messages().into_iter().find(|m| m.to == 2).unwrap();
    assert_eq!(append.get_msg_type(), MessageType::MsgAppend, "leaves before the write");
    let follower = c.group(2);
    follower.step(append).unwrap();
    let ticket = follower.ready(&mut Vec::new()).unwrap();
    assert!(follower.take_messages().is_empty());
    follower.persisted(ticket);
    let answers = follower.take_messages();
    assert_eq!(answers.len(), 1);
    assert_eq!(answers[0].get_msg_type(), MessageType::MsgAppendResponse);
}

#[test]
fn entries_are_kept_until_all_members_have_them_or_they_are_too_many() {
    let mut c = Cluster::new(3);
    c.propose(1, b"a");
    c.tick(2);
    assert_eq!(c.group(1).memory(), 0);
    c.down.insert(3);
    c.propose(1, b"bcd");
    assert_eq!(c.group(1).memory(), 3);
    c.down.clear();
    c.tick(4);
    assert_eq!((c.group(1).memory(), c.data(3).len()), (0, 2), "no offer was needed");
    assert!(!c.nodes[&3].written.iter().any(|w| matches!(w, LogWrite::Snapshot { .. })));

    c.down.insert(3);
    for _ in 0..6 {
        c.group(1).propose(Bytes::from(vec![0; 1 << 20])).unwrap();
        c.settle();
        (1..=2).for_each(|n| assert!(c.group(n).memory() <= MAX_TAIL));
    }
    c.down.clear();
    c.tick(4);
    assert!(c.nodes[&3].written.iter().any(|w| matches!(w, LogWrite::Snapshot { .. })));
    c.propose(1, b"e");
    c.tick(4);
    assert_eq!(c.data(3).len(), 9);
    c.restart(3);
    c.tick(4);
    c.propose(1, b"f");
    c.tick(4);
    assert_eq!(c.data(3), c.data(1));
}

#[test]
fn messages_that_would_make_raft_panic_are_refused() {
    let mut c = Cluster::new(3);
    c.propose(1, b"a");
    c.tick(2);
    let message = |msg_type: MessageType, change: fn(&mut Message)| {
        let mut m = Message { msg_type: msg_type as i32, from: 1, to: 2, ..Message::default() };
        m.term = 1;
        change(&mut m);
        m
    };
    let entry = |index, term| Entry { index, term, ..Entry::default() };
    let mut conflicting = message(MessageType::MsgAppend, |_| {});
    conflicting.index = 1;
    conflicting.log_term = 1;
    conflicting.term = 5;
    conflicting.entries = vec![entry(2, 5)];
    let mut gap = message(MessageType::MsgAppend, |m| m.index = 2);
    gap.entries = vec![entry(4, 1)];
    let cases = [
        (message(MessageType::MsgHeartbeat, |m| m.commit = 99), StepError::Inconsistent),
        (conflicting, StepError::Inconsistent),
        (gap, StepError::Inconsistent),
        (message(MessageType::MsgPropose, |_| {}), StepError::Foreign),
        (message(MessageType::MsgHup, |_| {}), StepError::Foreign),
        (message(MessageType::MsgReadIndex, |_| {}), StepError::Foreign),
        (message(MessageType::MsgHeartbeat, |m| m.term = 0), StepError::Foreign),
        (message(MessageType::MsgAppend, |m| m.index = 50), StepError::Inconsistent),
        (message(MessageType::MsgSnapshot, |_| {}), StepError::Inconsistent),
        (message(MessageType::MsgHeartbeat, |m| m.msg_type = 99), StepError::Foreign),
        (message(MessageType::MsgHeartbeat, |m| m.to = 3), StepError::Foreign),
        (message(MessageType::MsgAppendResponse, |m| m.from = 77), StepError::Foreign),
    ];
    let group = c.group(2);
    for (m, want) in cases {
        assert_eq!(group.step(m.clone()), Err(want), "{m:?}");
    }
    let lead = c.group(1);
    let mut answer = Message { from: 2, to: 1, term: 1, index: 99, ..Message::default() };
    answer.msg_type = MessageType::MsgAppendResponse as i32;
    assert_eq!(lead.step(answer.clone()), Err(StepError::Inconsistent));
    (answer.index, answer.reject) = (1, true);
    assert_eq!(lead.step(answer), Err(StepError::Dropped));
}

#[test]
fn followers_drop_what_the_leader_has_dropped() {
    let mut c = Cluster::new(3);
    (0..20).for_each(|_| c.propose(1, b"a"));
    assert!(c.group(2).memory() <= 2, "{}", c.group(2).memory());
}

#[test]
fn what_was_written_during_a_copy_is_kept_until_the_member_has_it() {
    let mut c = Cluster::new(3);
    let write_much = |c: &mut Cluster| {
        c.down.insert(3);
        for _ in 0..6 {
            c.group(1).propose(Bytes::from(vec![0; 1 << 20])).unwrap();
            c.settle();
        }
        c.down.clear();
    };
    c.lazy = true;
    write_much(&mut c);
    c.tick(4);
    write_much(&mut c);
    assert!(c.fetch());
    write_much(&mut c);
    c.tick(8);
    assert_eq!(c.data(3).len(), 18, "it needs no second copy");
    c.propose(1, b"a");
    write_much(&mut c);
    assert!(c.group(1).memory() <= MAX_TAIL, "from then on it is like any other");
    c.tick(4);
    assert!(c.fetch());
    write_much(&mut c);
    assert!(c.group(1).memory() > MAX_TAIL);
    c.group(1).report_gone(3);
    assert!(c.group(1).memory() <= MAX_TAIL, "and so is one that dies before");
}
