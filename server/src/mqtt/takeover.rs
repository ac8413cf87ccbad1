//! A session has one connection in the whole cluster: the one that wrote its record last.

use super::connection::{Connection, inbox};
use super::error::End;
use super::store::{StoreError, Unacked};
use super::streams;
use gust_jetstream::error::code;
use gust_mqtt::record::Record;
use gust_mqtt::streams::{SESSIONS, session_subject};
use ring::digest::{Context, SHA256};
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

/// The token of its inbox at which a connection is asked to end.
pub const LEAVE: &str = "leave";
/// The record of a clean session is written again this often, and expires after three times as
/// long: a server that dies leaves none behind.
pub const REFRESH: Duration = Duration::from_secs(20 * 60);
/// How long the connection before is waited for. Its server may be gone.
const LEAVE_WAIT: Duration = Duration::from_secs(2);
/// Attempts to claim a session that others claim at the same time.
const ATTEMPTS: usize = 8;

impl Connection<'_> {
    /// Makes this the connection of `client_id`. Whether a session goes on.
    pub async fn claim(&mut self, client_id: &str, clean: bool) -> Result<bool, End> {
        for _ in 1..ATTEMPTS {
            match self.try_claim(client_id, clean).await {
                Err(End::Store(e)) if e.is_conflict() => {}
                Err(End::Store(e)) if e.is(code::STREAM_NOT_FOUND) => streams::doubt(&self.account),
                result => return result,
            }
        }
        self.try_claim(client_id, clean).await
    }

    async fn try_claim(&mut self, client_id: &str, clean: bool) -> Result<bool, End> {
        streams::ensure(&mut self.store).await?;
        let mut found = self.load(client_id, clean).await?;
        let mut asked = String::new();
        while let Some(Record { owner, .. }) = &found
            && !owner.is_empty()
            && *owner != asked
        {
            // It answers when its will is out and its acks are, so both come before anything new.
            asked.clone_from(owner);
            self.store.ask(&inbox(owner, LEAVE), b"", Instant::now() + LEAVE_WAIT).await;
            found = self.load(client_id, clean).await?;
        }
        if let Some(ended) = found.take_if(|found| found.clean || clean) {
            self.record = ended;
            self.delete_consumer().await?;
        }
        let present = found.is_some();
        self.record = found.unwrap_or_else(|| Record::new(client_id, self.store.id.clone(), clean));
        self.record.owner.clone_from(&self.store.id);
        self.write().await?;
        Ok(present)
    }

    /// Who may not have all its subscriptions does not go on with a session: its messages would be lost.
    async fn load(&mut self, client_id: &str, clean: bool) -> Result<Option<Record>, End> {
        let subject = self.record_subject(client_id);
        let stored = self.store.get(SESSIONS, json!({ "last_by_subj": subject })).await?;
        self.revision = stored.as_ref().map_or(0, |stored| stored.seq);
        let Some(stored) = stored else { return Ok(None) };
        let record = Record::decode(&stored.payload, client_id);
        if record.is_none() {
            let label = self.session.client.label();
            tracing::warn!(
                "{label} - {subject} holds no session of this client; it gets a new one"
            );
        }
        if let Some(permissions) = &self.session.rights.permissions
            && let Some(resumed) = record.as_ref().filter(|record| !clean && !record.clean)
        {
            for (filter, _) in resumed.subscriptions() {
                if !permissions.can_subscribe(filter.as_bytes(), b"") {
                    return Err(End::Forbidden(filter.to_owned()));
                }
            }
        }
        Ok(record)
    }

    /// Stores what has changed of a session that outlives its connection.
    pub async fn save(&mut self) -> Result<(), StoreError> {
        if let Some(released) = self.window.take_released() {
            self.record.released = released;
            self.changed = true;
        }
        if self.changed && !self.record.clean { Box::pin(self.write()).await } else { Ok(()) }
    }

    /// Stores the record, unless another connection has claimed the session.
    pub async fn write(&mut self) -> Result<(), StoreError> {
        let ttl = match self.record.clean {
            true => format!("Nats-TTL:{}s\r\n", 3 * REFRESH.as_secs()),
            false => String::new(),
        };
        let expected = format!("Nats-Expected-Last-Subject-Sequence:{}", self.revision);
        let headers = format!("NATS/1.0\r\n{expected}\r\n{ttl}\r\n");
        let (subject, mut unacked) =
            (self.record_subject(&self.record.client_id), Unacked::default());
        self.store.put(&mut unacked, subject, headers.as_bytes(), &self.record.encode()).await?;
        self.revision = self.store.acked(unacked).await?;
        (self.changed, self.saved_at) = (false, Instant::now());
        Ok(())
    }

    /// Removes a clean session, or leaves another one to the next connection.
    pub async fn give_up(&mut self) -> Result<(), StoreError> {
        if !self.record.clean {
            self.record.owner.clear();
            return self.write().await;
        }
        self.delete_consumer().await?;
        let which = json!({ "seq": self.revision, "no_erase": true });
        self.store.api(&format!("STREAM.MSG.DELETE.{}", SESSIONS.name), &which).await.map(drop)
    }

    fn record_subject(&self, client_id: &str) -> String {
        session_subject(&self.store.domain, &hash(&[client_id.as_bytes()]))
    }
}

/// A token of 128 bits that stands for `parts`.
pub fn hash(parts: &[&[u8]]) -> String {
    let mut context = Context::new(&SHA256);
    parts.iter().for_each(|part| context.update(part));
    data_encoding::BASE32_NOPAD.encode(&context.finish().as_ref()[..16])
}
