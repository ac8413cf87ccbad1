//! Messages from an MQTT client. Those of one read are stored together; only then are they
//! published and acknowledged, so nobody sees what a crash could take back.

use super::connection::{Connection, Published};
use super::error::End;
use super::store::{StoreError, Unacked};
use super::takeover::hash;
use crate::client::session::Session;
use crate::clock;
use crate::deliver::{Message, Origin};
use crate::shard::room;
use crate::stats::add;
use bytes::Bytes;
use gust_account::{CloseCause, Recheck};
use gust_mqtt::packet::{PacketError, Publish};
use gust_mqtt::streams::{self, MESSAGES, RETAINED};
use gust_mqtt::{Ack, Qos, encode, topic};
use gust_subject::Renamed;
use gust_wire::headers::Headers;

/// What waits for [`Connection::commit`].
#[derive(Default)]
pub struct Batch {
    /// Each with the id by which the stream knows a repetition, if it needs one.
    messages: Vec<(Published, Option<String>)>,
    /// Packets for the client.
    pub answers: Vec<u8>,
}

/// A PUBLISH or will within `chunk`, if it is within the limits.
pub fn checked(session: &Session, publish: &Publish<'_>, chunk: &Bytes) -> Result<Published, End> {
    let Publish { topic, payload, qos, retain, .. } = *publish;
    let options = session.shard.server.options.load();
    if qos == Qos::ExactlyOnce && options.mqtt.reject_qos2_publish {
        return Err(End::ExactlyOnce);
    }
    let most = options.limits.max_control_line as usize;
    if topic.len() > most {
        return Err(End::LongTopic(most));
    }
    // Headers count for other servers and clients.
    if payload.len() + streams::headers(qos).len() > session.max_payload {
        return Err(PacketError::Payload(session.max_payload).into());
    }
    let subject = topic::subject(topic).map_err(|e| End::Topic(topic.to_owned(), e))?;
    Ok(Published { subject, payload: chunk.slice_ref(payload), qos, retain })
}

impl Connection<'_> {
    /// Takes a PUBLISH. One that is forbidden is acknowledged and dropped, as MQTT allows: its
    /// client would else send it with each new connection.
    pub fn publish(
        &mut self,
        p: &Publish<'_>,
        chunk: &Bytes,
        batch: &mut Batch,
    ) -> Result<(), End> {
        let message = checked(self.session, p, chunk)?;
        let mut once = None;
        match p.qos {
            Qos::AtMostOnce => {}
            Qos::AtLeastOnce => batch.answers.extend(encode::ack(Ack::Puback, p.id)),
            Qos::ExactlyOnce => {
                let number = self.record.receive(p.id)?;
                batch.answers.extend(encode::ack(Ack::Pubrec, p.id));
                let Some(number) = number else { return Ok(()) };
                self.changed = true;
                // The server may die between storing the message and noting that.
                once = (!self.record.clean).then(|| {
                    let which = format!("{} {number} {} {} ", self.record.id, p.id, p.topic);
                    hash(&[which.as_bytes(), p.payload])
                });
            }
        }
        batch.messages.extend(self.admit(message).map(|message| (message, once)));
        Ok(())
    }

    /// Publishes the will, if there is one and its user was not removed or revoked.
    pub async fn publish_will(&mut self) -> Result<(), StoreError> {
        let Session { shard, client, identity, .. } = &*self.session;
        if let Some(who) = identity.as_ref().filter(|_| self.will.is_some())
            && let Recheck::Close(how) =
                shard.server.rules.load().recheck(who, client.kind(), clock::wall())
            && !matches!(how.cause, CloseCause::Expired)
        {
            return Ok(());
        }
        let Some(will) = self.will.take().and_then(|will| self.admit(will)) else { return Ok(()) };
        let will = [(will, None)];
        let stored = self.store_messages(&will).await;
        // Nobody will send it again: who listens now gets it in any case.
        self.announce(&will[0].0, if stored.is_ok() { will[0].0.qos } else { Qos::AtMostOnce });
        stored
    }

    /// Stores, publishes and acknowledges.
    pub async fn commit(&mut self, batch: Batch) -> Result<(), StoreError> {
        self.save().await?;
        self.store_messages(&batch.messages).await?;
        let shard = self.store.shard.clone();
        let mut enough = room::work(&shard.stats) + shard.pace.enough();
        for (message, _) in &batch.messages {
            self.announce(message, message.qos);
            if room::work(&shard.stats) >= enough {
                shard.others_first().await;
                enough = room::work(&shard.stats) + shard.pace.enough();
            }
        }
        self.changed |= self.record.published();
        self.save().await?;
        if !batch.answers.is_empty() {
            self.send(&batch.answers);
        }
        Ok(())
    }

    /// Counts a message and maps its subject. `None`: it is not to be published.
    fn admit(&mut self, mut message: Published) -> Option<Published> {
        let (session, size) = (&mut *self.session, message.payload.len() as u64);
        add(&session.shard.stats.in_msgs, 1);
        add(&session.shard.stats.in_bytes, size);
        session.client.count_in(1, size);
        match session.mapped(message.subject.as_bytes()) {
            Renamed::Unchanged => {}
            Renamed::To(subject) => message.subject = String::from_utf8_lossy(&subject).into(),
            Renamed::Lost => return None,
        }
        let subject = message.subject.as_bytes();
        if streams::is_internal(subject) {
            session.publish_violation(subject);
            return None;
        }
        session.allowed(subject, b"", None).then_some(message)
    }

    async fn store_messages(
        &mut self,
        all: &[(Published, Option<String>)],
    ) -> Result<(), StoreError> {
        // Retained ones first: who subscribes too late for the message finds it there.
        let mut unacked = Unacked::default();
        for (m, _) in all.iter().filter(|(m, _)| m.retain) {
            let headers = streams::retained_headers(m.qos, m.payload.is_empty());
            let subject = [RETAINED.prefix, &m.subject].concat();
            self.store.put(&mut unacked, subject, headers.as_bytes(), &m.payload).await?;
        }
        self.store.acked(std::mem::take(&mut unacked)).await?;
        for (m, once) in all.iter().filter(|(m, _)| m.qos.is_acked()) {
            let mut headers = Bytes::from_static(streams::headers(m.qos));
            if let Some(id) = once {
                headers = Headers::new(&headers).set(b"Nats-Msg-Id", id.as_bytes());
            }
            let subject = [MESSAGES.prefix, &m.subject].concat();
            self.store.put(&mut unacked, subject, &headers, &m.payload).await?;
        }
        self.store.acked(unacked).await.map(drop)
    }

    /// Gives a message to those who listen now: NATS clients, streams, subscriptions of QoS 0.
    fn announce(&mut self, m: &Published, qos: Qos) {
        let Session { shard, client, cache, fullest, .. } = &mut *self.session;
        let subject = m.subject.as_bytes();
        let message = Message::new(subject, b"", streams::headers(qos), &m.payload);
        let message = Message { owner: Some(&m.payload), ..message };
        let found = cache.lookup(&self.account.interest, subject);
        let done = shard.deliver(&self.account, found, &message, Origin::Client(client), b"");
        *fullest = done.fullest.max(*fullest);
    }
}
