//! A window between a consumer and a client, with connections that end and messages that are lost.

use crate::window::{Delivery, Effect, Window};
use crate::{Ack, Qos};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::{BTreeSet, VecDeque};

enum FromConsumer {
    Message(u64, u64),
    Confirmed(u64),
}

#[derive(Default)]
struct World {
    stream: Vec<u64>,
    /// The consumer: how many messages it has passed, its deliveries, and what lacks an ack.
    passed: usize,
    position: u64,
    pending: BTreeSet<u64>,
    from_consumer: VecDeque<FromConsumer>,
    to_consumer: VecDeque<u64>,
    window: Window,
    stored: Vec<u64>,
    to_client: VecDeque<Effect>,
    from_client: VecDeque<(Ack, u16)>,
    /// The client: identifiers that are not released, and what its application got.
    known: BTreeSet<u16>,
    got: Vec<u64>,
}

impl World {
    fn deliver(&mut self, seq: u64) {
        self.position += 1;
        self.pending.insert(seq);
        self.from_consumer.push_back(FromConsumer::Message(self.position, seq));
    }

    fn reset(&mut self) {
        if let Some(first) = std::mem::take(&mut self.pending).first() {
            self.passed = self.stream.partition_point(|seq| seq < first);
        }
        self.position = 0;
        self.from_consumer.retain(|m| matches!(m, FromConsumer::Confirmed(_)));
        self.window.was_reset();
    }

    fn turn(&mut self) {
        if let Some(released) = self.window.take_released() {
            self.stored = released;
        }
        while let Some(effect) = self.window.poll(true, |_| Some(Qos::ExactlyOnce)) {
            match effect {
                Effect::Ack(ticket, _) => self.to_consumer.push_back(ticket),
                other => self.to_client.push_back(other),
            }
        }
        if self.window.has_gap() {
            self.reset();
        }
    }

    fn reconnect(&mut self) {
        self.to_client.clear();
        self.from_client.clear();
        self.from_consumer.clear();
        self.reset();
        let floor = self.stream[..self.passed].last().copied().unwrap_or(0);
        self.window = Window::resume(&self.stored, floor, 0, 0);
    }

    /// Steps 0 to 5 are work, 6 is time passing, the others are faults.
    fn step(&mut self, step: u8) -> Option<()> {
        match step {
            0 => {
                self.deliver(*self.stream.get(self.passed)?);
                self.passed += 1;
            }
            1 => match self.from_consumer.pop_front()? {
                FromConsumer::Message(n, seq) => self.window.delivered(n, message(seq)),
                FromConsumer::Confirmed(ticket) => self.window.confirmed(ticket),
            },
            2 => self.turn(),
            3 => match self.to_client.pop_front()? {
                Effect::Publish { message, id, .. } => {
                    self.got.extend(self.known.insert(id).then_some(message.seq));
                    self.from_client.push_back((Ack::Pubrec, id));
                }
                Effect::Release(id) => {
                    self.known.remove(&id);
                    self.from_client.push_back((Ack::Pubcomp, id));
                }
                Effect::Ack(..) => unreachable!(),
            },
            4 => self.from_client.pop_front().map(|(ack, id)| self.window.answered(ack, id))?,
            5 => {
                let ticket = self.to_consumer.pop_front()?;
                let seq = ticket >> 8;
                if self.stream[..self.passed].contains(&seq) {
                    self.pending.remove(&seq);
                    self.from_consumer.push_back(FromConsumer::Confirmed(ticket));
                }
            }
            6 => {
                self.window.retry();
                self.pending.clone().into_iter().for_each(|seq| self.deliver(seq));
            }
            7 => drop(self.from_consumer.pop_front()),
            8 => drop(self.to_consumer.pop_front()),
            _ => self.reconnect(),
        }
        Some(())
    }
}

fn message(seq: u64) -> Delivery {
    let (subject, payload, reply) = ("a".into(), "x".into(), "ack".into());
    Delivery { seq, subject, payload, qos: Qos::ExactlyOnce, reply }
}

proptest! {
    // `PROPTEST_CASES=100000` goes on from there.
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn each_message_arrives_once_and_in_order(
        steps in prop::collection::vec(prop_oneof![20 => 0u8..6, 1 => 6u8..10], 0..800),
        // Neighbours that want the same identifier.
        apart in prop::sample::select(vec![1u64, 32_000, 64_000]),
    ) {
        let mut w = World { stream: (1..=8).map(|n| n * apart).collect(), ..World::default() };
        for step in steps {
            w.step(step);
        }
        // Only a later message shows that one which an earlier connection acked will not come.
        w.stream.push(9 * apart);
        for _ in 0..6 {
            w.step(6);
            for step in (0..6).cycle().take(600) {
                w.step(step);
            }
        }
        prop_assert_eq!(&w.got, &w.stream);
        prop_assert!(w.pending.is_empty() && w.known.is_empty());
        prop_assert!(!w.window.is_busy() && w.stored.is_empty());
    }
}

#[test]
fn what_nobody_wants_is_acknowledged_unsent() {
    let mut window = Window::default();
    window.delivered(1, message(5));
    assert_eq!(window.poll(false, |_| None), None);
    assert_eq!(window.poll(true, |_| None), Some(Effect::Ack(5 << 8, "ack".into())));
}

#[test]
fn a_reset_undoes_acks_whenever_they_are_confirmed() {
    for late in [false, true] {
        let mut window = Window::default();
        let ack = |window: &mut Window, seq| {
            window.delivered(seq, message(seq));
            let Some(Effect::Ack(ticket, _)) = window.poll(true, |_| None) else { panic!() };
            ticket
        };
        let (_lost, second) = (ack(&mut window, 1), ack(&mut window, 2));
        window.confirmed(if late { 0 } else { second });
        window.was_reset();
        window.confirmed(if late { second } else { 0 });
        let first = ack(&mut window, 1);
        window.confirmed(first);
        window.take_released();
        window.delivered(2, message(2));
        assert!(!window.can_send());
    }
}

#[test]
fn retained_messages_wait_for_an_identifier() {
    let mut window = Window::default();
    let ids: BTreeSet<_> = (0..2000).filter_map(|n| window.retain(n, Qos::AtLeastOnce)).collect();
    assert!(ids.len() == 1535 && !window.can_retain());
    window.answered(Ack::Puback, 65_000);
    assert_eq!(window.retain(1, Qos::AtLeastOnce), Some(65_000));
}
