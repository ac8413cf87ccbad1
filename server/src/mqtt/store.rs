//! JetStream as one connection uses it: requests and publishes that wait for their answers, for
//! at most `js_api_timeout`. They are the server's, so users need no permissions for them.

use super::mailbox::Mailbox;
use crate::account::AccountState;
use crate::deliver::{Message, OwnedMessage};
use crate::shard::Shard;
use data_encoding::BASE64;
use gust_jetstream::error::code;
use gust_mqtt::streams::Stream;
use serde_json::Value;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// `js_api_timeout` unless it is set.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before another attempt while a stream has no leader.
const PAUSE: Duration = Duration::from_millis(50);

/// See the module documentation.
pub struct Store {
    /// Names the connection in subjects.
    pub id: String,
    /// The JetStream domain of the streams, or empty.
    pub domain: String,
    /// `js_api_timeout`.
    pub timeout: Duration,
    /// The shard of the connection.
    pub shard: Rc<Shard>,
    /// Whose streams they are.
    pub account: Arc<AccountState>,
    api: String,
    answers: Mailbox,
    /// Requests so far; each has its number in its reply subject.
    asked: u64,
}

/// Why JetStream did not do something.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error(
        "no answer to {0} within mqtt.js_api_timeout; MQTT needs JetStream for the account, and \
         its $MQTT streams need a leader"
    )]
    Silent(String),
    #[error("{subject} was refused: {description} ({code})")]
    Refused { subject: String, code: u64, description: String },
}

impl StoreError {
    /// Whether it is the API's error of that number.
    pub fn is(&self, wanted: u16) -> bool {
        matches!(self, Self::Refused { code, .. } if *code == u64::from(wanted))
    }

    /// Whether somebody else has written to the subject meanwhile.
    pub fn is_conflict(&self) -> bool {
        self.is(code::STREAM_WRONG_LAST_SEQUENCE)
    }
}

/// A message of a stream.
pub struct Stored {
    pub seq: u64,
    /// Without the stream's prefix.
    pub subject: String,
    pub headers: Vec<u8>,
    pub payload: Vec<u8>,
}

/// Publishes whose acks have not come.
#[derive(Default)]
pub struct Unacked(hashbrown::HashMap<u64, String>);

impl Store {
    /// For a connection in `account`.
    pub fn new(shard: &Rc<Shard>, account: &Arc<AccountState>) -> Self {
        let server = &shard.server;
        let options = &server.options.load().mqtt;
        let own = server.jetstream.get().map(|js| js.stores.domain.clone()).unwrap_or_default();
        let (api, domain) = match &options.js_domain {
            domain if domain.is_empty() || *domain == own => ("$JS.API".to_owned(), own),
            domain => (format!("$JS.{domain}.API"), domain.clone()),
        };
        let timeout = match options.js_api_timeout_ns {
            ns @ 1.. => Duration::from_nanos(ns as u64),
            _ => TIMEOUT,
        };
        // Streams behind a leafnode answer too, and without domains nothing else tells them apart.
        let is_here = api == "$JS.API"
            && server.jetstream.get().is_some()
            && account.jetstream.limits().is_some();
        let (id, mut answers) = (server.nuid(), Mailbox::new(shard, account, is_here));
        answers.listen(&format!("$MQTT.JSA.{id}.*"), "");
        let (shard, account) = (shard.clone(), account.clone());
        Self { id, domain, timeout, shard, account, api, answers, asked: 0 }
    }

    /// Nothing is asked for now: what others send to its reply subjects is not kept.
    pub fn rest(&self) {
        self.answers.close();
    }

    /// Publishes and does not wait. Whether anybody listens.
    pub fn tell(&self, subject: &[u8], reply: &[u8], headers: &[u8], body: &[u8]) -> bool {
        let message = Message::request(subject, reply, headers, body);
        self.shard.publish(&self.account, subject, &message, b"").receivers > 0
    }

    /// Sends a request; its number, if anybody listens.
    fn send(&mut self, subject: &str, headers: &[u8], body: &[u8]) -> Option<u64> {
        self.asked += 1;
        self.answers.open();
        let reply = format!("$MQTT.JSA.{}.{}", self.id, self.asked);
        self.tell(subject.as_bytes(), reply.as_bytes(), headers, body).then_some(self.asked)
    }

    /// The next answer that comes before `end`, with the number of its request.
    async fn answer(&self, end: Instant) -> Option<(u64, OwnedMessage)> {
        timeout_at(end, self.answers.filled()).await.ok()?;
        self.answers.pop().map(|answer| (last_number(&answer.subject).unwrap_or(0), answer))
    }

    /// Asks once. `None`: nobody listens, or nobody answers before `end`.
    pub async fn ask(&mut self, subject: &str, body: &[u8], end: Instant) -> Option<OwnedMessage> {
        let asked = self.send(subject, b"", body)?;
        loop {
            let (number, answer) = self.answer(end).await?;
            if number == asked {
                return Some(answer);
            }
        }
    }

    /// A request to the API, made again while leaders change.
    pub async fn api(&mut self, endpoint: &str, body: &Value) -> Result<Value, StoreError> {
        let subject = format!("{}.{endpoint}", self.api);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let end = Instant::now() + self.timeout;
        loop {
            // One that went to a server which died leaves time for another.
            let patience = end.min(Instant::now() + self.timeout / 2);
            let answer = self.ask(&subject, body.as_bytes(), patience).await;
            let answer = answer.and_then(|answer| serde_json::from_slice(&answer.payload).ok());
            let result = document(&subject, answer.unwrap_or_default());
            let may_pass = |e: &StoreError| {
                matches!(e, StoreError::Silent(_))
                    || e.is(code::CLUSTER_NOT_AVAIL)
                    || e.is(code::STREAM_OFFLINE)
            };
            if !result.as_ref().is_err_and(may_pass) || Instant::now() + PAUSE >= end {
                return result;
            }
            sleep(PAUSE).await;
        }
    }

    /// The message that `which`, a request of `STREAM.MSG.GET`, names. The stream's leader
    /// answers, so that nothing acknowledged is missed.
    pub async fn get(&mut self, from: Stream, which: Value) -> Result<Option<Stored>, StoreError> {
        let answer = match self.api(&format!("STREAM.MSG.GET.{}", from.name), &which).await {
            Err(e) if e.is(code::NO_MESSAGE_FOUND) => return Ok(None),
            answer => answer?,
        };
        let text = |key: &str| answer["message"][key].as_str().unwrap_or_default();
        let bytes = |key| BASE64.decode(text(key).as_bytes()).unwrap_or_default();
        Ok(answer["message"]["seq"].as_u64().map(|seq| Stored {
            seq,
            subject: text("subject").strip_prefix(from.prefix).unwrap_or_default().to_owned(),
            headers: bytes("hdrs"),
            payload: bytes("data"),
        }))
    }

    /// Sends a message to its stream, as soon as that has a leader. What was sent is not sent
    /// again: later messages may have overtaken it.
    pub async fn put(
        &mut self,
        unacked: &mut Unacked,
        subject: String,
        headers: &[u8],
        payload: &[u8],
    ) -> Result<(), StoreError> {
        let end = Instant::now() + self.timeout;
        loop {
            if let Some(number) = self.send(&subject, headers, payload) {
                unacked.0.insert(number, subject);
                return Ok(());
            }
            if Instant::now() >= end {
                return Err(StoreError::Silent(subject));
            }
            sleep(PAUSE).await;
        }
    }

    /// Waits until all are stored; the sequence of the last one.
    pub async fn acked(&self, mut unacked: Unacked) -> Result<u64, StoreError> {
        let (end, mut seq) = (Instant::now() + self.timeout, 0);
        while !unacked.0.is_empty() {
            let Some((number, answer)) = self.answer(end).await else {
                return Err(StoreError::Silent(unacked.0.into_values().next().unwrap_or_default()));
            };
            let ack: Value = serde_json::from_slice(&answer.payload).unwrap_or_default();
            // The streams of other domains get a copy over leafnodes and gateways, and answer too.
            let is_foreign = ack["stream"].as_str().is_some_and(|name| !name.is_empty())
                && ack["domain"].as_str().unwrap_or_default() != self.domain;
            if !is_foreign && let Some(subject) = unacked.0.remove(&number) {
                let stored = document(&subject, ack)?["seq"].as_u64();
                seq = stored.ok_or(StoreError::Silent(subject))?;
            }
        }
        Ok(seq)
    }
}

/// The number that a subject ends with.
pub fn last_number(subject: &[u8]) -> Option<u64> {
    std::str::from_utf8(subject.rsplit(|b| *b == b'.').next()?).ok()?.parse().ok()
}

/// The answer to a request at `subject`. A bare status, as 503, counts as none.
fn document(subject: &str, answer: Value) -> Result<Value, StoreError> {
    let document = Some(answer).filter(Value::is_object);
    let document = document.ok_or_else(|| StoreError::Silent(subject.to_owned()))?;
    let Some(error) = document.get("error") else { return Ok(document) };
    Err(StoreError::Refused {
        subject: subject.to_owned(),
        code: error["err_code"].as_u64().unwrap_or(0),
        description: error["description"].as_str().unwrap_or_default().to_owned(),
    })
}
