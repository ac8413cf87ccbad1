//! Publishers that try again under the same id, and workers that pull and ack. They reach every
//! node that announces a stream, also a leader that has been deposed and does not know.

use super::{Cluster, MS, Step};
use crate::sim::config;
use crate::sim::invariant::history::{Publish, Received};
use crate::sim::request::Request;
use crate::sim::rng::Rng;
use bytes::Bytes;
use gust_jetstream::effect::Outgoing;
use gust_jetstream::json;
use gust_jetstream::stream::Inbound;

/// The durable consumer that each stream gets.
const CONSUMER: &str = "worker";

/// See the module documentation.
pub(super) struct Clients {
    rng: Rng,
    /// Deliveries that are not answered: group, sequence, ack subject.
    deliveries: Vec<(u64, u64, Bytes)>,
}

impl Clients {
    pub fn new(rng: Rng) -> Self {
        Clients { rng, deliveries: Vec::new() }
    }

    pub fn receive(&mut self, group: u64, message: &Outgoing) {
        if !message.reply.is_empty()
            && let Some(Received::Delivery { seq, .. }) = Received::read(message)
        {
            self.deliveries.push((group, seq, message.reply.clone()));
        }
    }
}

impl Cluster {
    /// One of the nodes that take messages for a stream.
    pub(super) fn server_of(&mut self, group: u64) -> Option<usize> {
        let all = self.shells().filter(|(_, shell)| shell.is_bound(group));
        let all: Vec<usize> = all.map(|(at, _)| at).collect();
        (!all.is_empty()).then(|| *self.clients.rng.pick(&all))
    }

    pub(super) fn use_stream(&mut self, slot: usize, until: i64) {
        let pause = self.clients.rng.below(100 * MS as u64) as i64;
        if self.now + pause < until {
            self.schedule(pause, Step::Use(slot, until));
        }
        let Some(group) = self.group_in(slot) else { return };
        let Some(at) = self.server_of(group) else { return };
        match self.clients.rng.weighted(&[6, 1, 3]) {
            0 => (0..=self.clients.rng.below(4)).for_each(|_| self.publish(at, group, None)),
            1 => {
                let mut all = self.judge.history.publishes.iter();
                let open = all.rfind(|p| p.group == group && !p.is_answered).map(|p| p.message);
                self.publish(at, group, open);
            }
            _ => self.consume(at, group, 8),
        }
    }

    /// Publishes a new message, or one `again`.
    pub(super) fn publish(&mut self, at: usize, group: u64, again: Option<usize>) {
        let history = &mut self.judge.history;
        let Some(asset) = history.assets.get(&group) else { return };
        let number = history.publishes.len();
        let message = again.unwrap_or(number);
        let publish = Request::Publish(Inbound {
            subject: format!("{}.{}", asset.config.name, message % 4).into(),
            reply: format!("publish.{number}").into(),
            headers: config::block(&[format!("Nats-Msg-Id: {message}")]),
            payload: Publish::payload(number),
            tracing: None,
        });
        history.publishes.push(Publish { group, message, node: at, ..Publish::default() });
        self.with(at, |shell| shell.request(group, publish));
    }

    /// Answers what was delivered and asks for `batch` more.
    pub(super) fn consume(&mut self, at: usize, group: u64, batch: u64) {
        let Some(asset) = self.judge.history.assets.get(&group) else { return };
        let stream = self.nodes[at].shell.as_ref().and_then(|shell| shell.stream(group));
        if stream.is_none_or(|stream| stream.consumers().next().is_none()) {
            let body = format!(
                r#"{{"stream_name":"{}","config":{{"name":"{CONSUMER}","ack_policy":"explicit",
                    "durable_name":"{CONSUMER}","ack_wait":2000000000}}}}"#,
                asset.config.name
            );
            let create = json::parse_lenient(body.as_bytes()).expect("the document is ours");
            let create = Request::CreateConsumer(Box::new(create), 0);
            return self.with(at, |shell| shell.request(group, create));
        }
        let delivered = self.clients.deliveries.extract_if(.., |(of, ..)| *of == group);
        for (_, seq, subject) in delivered.collect::<Vec<_>>() {
            let (reply, payload) = match self.clients.rng.below(if self.is_calm { 4 } else { 6 }) {
                0..=2 => (format!("ack.{seq}"), "+ACK"),
                3 => (String::new(), "+ACK"),
                4 => (String::new(), "-NAK"),
                _ => continue,
            };
            if payload == "+ACK" {
                self.judge.history.consumed.insert((group, seq));
            }
            let ack = Request::Ack { subject, reply: reply.into(), payload: payload.into() };
            self.with(at, |shell| shell.request(group, ack));
        }
        let body = format!(r#"{{"batch":{batch},"expires":400000000}}"#).into();
        let pull = Request::Pull { consumer: CONSUMER.to_owned(), reply: "pull.0".into(), body };
        self.with(at, |shell| shell.request(group, pull));
    }
}
