//! Messages into the outbound queue of an MQTT client. Those of QoS 0 are put there by whoever
//! publishes, as for other clients.

use crate::account::AccountState;
use crate::client::Client;
use crate::deliver::{Delivered, Message, Origin, Receiver, is_nats};
use crate::protocol_log;
use crate::shard::Shard;
use crate::stats::add;
use crate::subscription::{Subscription, Take};
use bytes::Bytes;
use gust_edge::outbound::Pushed;
use gust_edge::reason::CloseReason;
use gust_mqtt::packet::Publish;
use gust_mqtt::{Qos, encode, streams, topic};
use gust_wire::headers::Headers;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};

/// The way to one client.
#[derive(Debug)]
pub struct Outlet {
    client: Arc<Client>,
    account: Arc<AccountState>,
    held: Mutex<Option<Held>>,
}

/// Messages that wait behind CONNACK, SUBACK and retained ones, which are older. Limit:
/// `max_pending` bytes; with more the client is a slow consumer.
#[derive(Debug, Default)]
struct Held {
    messages: Vec<(String, Bytes)>,
    bytes: usize,
}

impl Outlet {
    /// To `client` in `account`.
    pub fn new(client: &Arc<Client>, account: &Arc<AccountState>) -> Arc<Self> {
        Arc::new(Self { client: client.clone(), account: account.clone(), held: Mutex::default() })
    }

    /// Keeps back what is published from now on.
    pub fn hold(&self) {
        self.held.lock().get_or_insert_default();
    }

    /// Sends what was kept back.
    pub fn let_go(&self, shard: &Shard) {
        // Locked to the end, so that nothing overtakes them.
        let mut held = self.held.lock();
        for (topic, payload) in held.take().unwrap_or_default().messages {
            self.send(shard, &at_most_once(&topic, &payload), false, Some(&payload));
        }
    }

    /// Queues a PUBLISH whose payload lies in `owner`. The bytes that wait then; `None`: the
    /// connection ends.
    pub fn send(
        &self,
        shard: &Shard,
        publish: &Publish<'_>,
        again: bool,
        owner: Option<&Bytes>,
    ) -> Option<usize> {
        let client = &self.client;
        if protocol_log::is_on() {
            protocol_log::packet(&shard.server, client, "->>", publish);
        }
        let head = |out: &mut Vec<u8>| encode::publish_head(out, publish, again);
        let (pushed, pending) =
            client.out.push_parts(head, b"", publish.payload, b"", owner, false);
        match pushed {
            Pushed::Queued => {}
            Pushed::MustFlush | Pushed::MayHold => shard.touch(client.clone()),
            Pushed::Overflow => return self.overflow(shard),
            Pushed::Closed => return None,
        }
        add(&shard.stats.out_msgs, 1);
        add(&shard.stats.out_bytes, publish.payload.len() as u64);
        Some(pending)
    }

    fn send_or_hold(&self, shard: &Shard, topic: String, m: &Message<'_>) -> Option<usize> {
        if let Some(held) = &mut *self.held.lock() {
            held.bytes += size_of::<(String, Bytes)>() + topic.len() + m.payload.len();
            if held.bytes > shard.server.options.load().limits.max_pending as usize {
                return self.overflow(shard);
            }
            held.messages.push((topic, m.own(m.payload)));
            return Some(held.bytes);
        }
        self.send(shard, &at_most_once(&topic, m.payload), false, m.owner)
    }

    fn overflow(&self, shard: &Shard) -> Option<usize> {
        if self.client.close_reason().is_none() {
            let reason = CloseReason::SlowConsumerPendingBytes;
            shard.server.slow_consumer(&self.account, &self.client, reason);
        }
        None
    }
}

/// The topic under which a message can be sent, if MQTT can carry it.
pub fn topic_of(subject: &[u8], payload: &[u8]) -> Option<String> {
    topic::of(subject).filter(|_| payload.len() <= encode::MAX_PAYLOAD)
}

fn at_most_once<'a>(topic: &'a str, payload: &'a [u8]) -> Publish<'a> {
    Publish { topic, payload, qos: Qos::AtMostOnce, retain: false, id: 0 }
}

/// Takes the messages of a subscription as they are published.
#[derive(Debug)]
pub struct Live {
    pub outlet: Arc<Outlet>,
    /// The subscription that leads here.
    pub sub: Weak<Subscription>,
    /// Messages of QoS 1 and 2 come by the session's consumer instead.
    pub has_consumer: Arc<AtomicBool>,
}

impl Receiver for Live {
    fn receive(
        &self,
        shard: &Shard,
        _: &Arc<AccountState>,
        m: &Message<'_>,
        origin: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool {
        let Some(sub) = self.sub.upgrade() else { return false };
        let is_stored = || {
            let qos = Headers::new(m.headers).get(streams::QOS_HEADER.as_bytes());
            !is_nats(m, origin) && streams::published_qos(qos).is_acked()
        };
        // What a consumer delivers has a subject that the filter need not match.
        if m.to != m.subject
            || topic::hides(&sub.subject, m.subject)
            || (self.has_consumer.load(Relaxed) && is_stored())
            || !sub.filter.passes(m.subject)
        {
            return false;
        }
        let topic = topic_of(m.subject, m.payload).filter(|_| sub.take() != Take::No);
        let sent = topic.and_then(|topic| self.outlet.send_or_hold(shard, topic, m));
        let Some(pending) = sent else { return false };
        sum.receivers += 1;
        sum.fullest = sum.fullest.max(pending);
        true
    }

    fn is_announced(&self, _: &Subscription) -> bool {
        true
    }

    fn mqtt_client(&self) -> Option<&Arc<Client>> {
        Some(&self.outlet.client)
    }
}
