//! The consumer of a session, which has the filters of all its subscriptions of QoS 1 and 2.

use super::connection::{Connection, Consumer, inbox};
use super::outlet::topic_of;
use super::store::{StoreError, last_number};
use super::takeover::LEAVE;
use crate::deliver::OwnedMessage;
use bytes::Bytes;
use gust_edge::reason::CloseReason;
use gust_jetstream::consumer::AckSubject;
use gust_jetstream::error::code;
use gust_mqtt::packet::Publish;
use gust_mqtt::streams::{self, MESSAGES};
use gust_mqtt::window::{Delivery, Effect, Window};
use gust_mqtt::{Ack, encode};
use gust_wire::headers::Headers;
use serde_json::{Value, json};
use tokio::time::Instant;

/// `ack_wait` unless it is set.
const ACK_WAIT_NS: i64 = 30_000_000_000;
/// `max_ack_pending` unless it is set.
const MAX_ACK_PENDING: u16 = 1024;
/// The consumer of a clean session whose server died ends after this time.
const ABANDONED_NS: i64 = 300_000_000_000;
/// Messages that are taken from the mailbox in one turn.
const MAILS: usize = 512;

impl Connection<'_> {
    /// Takes up the consumer of a session that goes on.
    pub async fn resume_consumer(&mut self) -> Result<(), StoreError> {
        if !self.record.has_consumer {
            return Ok(());
        }
        let mut info = match self.consumer_api("INFO", &Value::Null).await {
            Err(e) if e.is(code::CONSUMER_NOT_FOUND) => {
                self.record.forget_sequences();
                self.changed = true;
                return Ok(());
            }
            info => info?,
        };
        let number = |path: &str| info.pointer(path).and_then(Value::as_u64).unwrap_or(0);
        let (floor, sent) = (number("/ack_floor/stream_seq"), number("/delivered/stream_seq"));
        let position = number("/delivered/consumer_seq");
        self.window = Window::resume(&self.record.released, floor, position, sent);
        if number("/num_ack_pending") > 0 {
            self.reset_consumer().await?;
        }
        self.listen_to_consumer(info["config"].take());
        Ok(())
    }

    /// Stores the subscriptions, and makes the consumer deliver what they ask for.
    pub async fn adjust_consumer(&mut self) -> Result<(), StoreError> {
        let mut filters = self.record.consumer_filters();
        if filters.is_empty() {
            if self.consumer.is_none() {
                return self.save().await;
            }
            // It stays for the messages that are under way. Nothing is stored at this subject.
            filters.push(format!("{}$MQTT", MESSAGES.prefix));
        }
        self.changed |= !std::mem::replace(&mut self.record.has_consumer, true);
        self.save().await?;
        let options = self.store.shard.server.options.load_full();
        let (mqtt, record) = (&options.mqtt, &self.record);
        let threshold =
            if record.clean { ABANDONED_NS } else { mqtt.consumer_inactive_threshold_ns };
        let needs = json!({
            "filter_subjects": filters,
            "ack_wait": if mqtt.ack_wait_ns > 0 { mqtt.ack_wait_ns } else { ACK_WAIT_NS },
            "max_ack_pending": match mqtt.max_ack_pending { 0 => MAX_ACK_PENDING, set => set },
            "inactive_threshold": threshold,
        });
        if self.consumer.is_none() {
            let in_memory = mqtt.consumer_memory_storage;
            self.listen_to_consumer(streams::consumer(&record.id, &record.client_id, in_memory));
        }
        if let Some(Consumer { config, .. }) = &mut self.consumer
            && streams::amend(config, &needs)
        {
            let request = json!({ "stream_name": MESSAGES.name, "config": config });
            self.consumer_api("CREATE", &request).await?;
        }
        Ok(())
    }

    /// The sequence behind which the messages of a new subscription begin.
    pub async fn last_sequence(&mut self) -> Result<u64, StoreError> {
        if self.consumer.is_none() {
            // A new consumer begins there by itself.
            return Ok(0);
        }
        let info = self.store.api(&format!("STREAM.INFO.{}", MESSAGES.name), &Value::Null).await?;
        Ok(info["state"]["last_seq"].as_u64().unwrap_or(0))
    }

    /// Has all that is not acknowledged delivered again, in order. Nobody listens meanwhile, so
    /// what comes afterwards is from behind the reset.
    pub async fn reset_consumer(&mut self) -> Result<(), StoreError> {
        self.mailbox.leave_groups();
        self.consumer_api("RESET", &Value::Null).await?;
        self.mailbox.discard(MESSAGES.prefix);
        if let Some(Consumer { config, .. }) = self.consumer.take() {
            self.listen_to_consumer(config);
        }
        self.window.was_reset();
        Ok(())
    }

    /// Deletes it, if there is one.
    pub async fn delete_consumer(&mut self) -> Result<(), StoreError> {
        if !self.record.has_consumer {
            return Ok(());
        }
        match self.consumer_api("DELETE", &Value::Null).await {
            Err(e) if e.is(code::CONSUMER_NOT_FOUND) => Ok(()),
            deleted => deleted.map(drop),
        }
    }

    async fn consumer_api(&mut self, verb: &str, body: &Value) -> Result<Value, StoreError> {
        self.store.api(&format!("CONSUMER.{verb}.{}.{}", MESSAGES.name, self.record.id), body).await
    }

    fn listen_to_consumer(&mut self, config: Value) {
        self.mailbox.listen(&streams::deliver_subject(&self.record.id), streams::DELIVER_GROUP);
        self.consumer = Some(Consumer { config, heard_at: Instant::now(), flow: None });
    }

    /// Takes what came from the consumer, or from a connection that wants the session.
    pub fn take_mail(&mut self) {
        for _ in 0..MAILS {
            let Some(m) = self.mailbox.pop() else { return };
            if !m.subject.starts_with(b"$MQTT.conn.") {
                self.take_delivery(m);
            } else if let Some(ticket) = last_number(&m.subject) {
                // A status says that the ack did not get there.
                if m.headers.is_empty() {
                    self.window.confirmed(ticket);
                }
            } else if m.subject.ends_with(LEAVE.as_bytes()) && m.reply.starts_with(b"$MQTT.JSA.") {
                self.successors.push(m.reply);
                self.session.client.close(CloseReason::DuplicateClientId);
            }
        }
    }

    fn take_delivery(&mut self, m: OwnedMessage) {
        let Some(consumer) = &mut self.consumer else { return };
        consumer.heard_at = Instant::now();
        let headers = Headers::new(&m.headers);
        let subject = m.subject.strip_prefix(MESSAGES.prefix.as_bytes());
        if let (Some(subject), Some(ack)) = (subject, AckSubject::parse(&m.reply)) {
            let qos = streams::published_qos(headers.get(streams::QOS_HEADER.as_bytes()));
            let (subject, reply) = (m.subject.slice_ref(subject), m.reply.clone());
            let message = Delivery { seq: ack.stream_seq, subject, payload: m.payload, qos, reply };
            return self.window.delivered(ack.consumer_seq, message);
        }
        let flow = headers.get(b"Nats-Consumer-Stalled").unwrap_or(&m.reply);
        if flow.starts_with(b"$JS.FC.") && gust_subject::valid_publish(flow) {
            consumer.flow = Some(Bytes::copy_from_slice(flow));
        }
    }

    /// Does what the window asks for; the record has to be [saved](Connection::save). Messages are
    /// only sent while the connection `goes_on`.
    pub fn pump(&mut self, goes_on: bool) {
        loop {
            let room =
                goes_on && self.scans.is_empty() && self.window.can_send() && self.has_room();
            let (record, permissions) = (&self.record, &self.session.rights.permissions);
            let granted = |m: &Delivery| {
                let may = permissions.as_ref().is_none_or(|p| p.can_subscribe(&m.subject, b""));
                let fits = may && topic_of(&m.subject, &m.payload).is_some();
                record.granted(&m.subject, m.seq).filter(|_| fits)
            };
            match self.window.poll(room, granted) {
                None => break,
                Some(Effect::Release(id)) => self.send(&encode::ack(Ack::Pubrel, id)),
                Some(Effect::Ack(ticket, to)) => {
                    self.store.tell(&to, inbox(&self.store.id, ticket).as_bytes(), b"", b"");
                }
                Some(Effect::Publish { message, id, again }) => {
                    let Delivery { subject, payload, qos, .. } = &message;
                    let Some(topic) = &topic_of(subject, payload) else { continue };
                    let publish = Publish { topic, payload, qos: *qos, retain: false, id };
                    self.outlet.send(&self.store.shard, &publish, again, Some(payload));
                }
            }
        }
        if self.window.is_drained()
            && let Some(flow) = self.consumer.as_mut().and_then(|c| c.flow.take())
        {
            self.store.tell(&flow, b"", b"", b"");
        }
    }
}
