//! What is stored of a session: one message, replaced as a whole and only by who knows the
//! sequence of the one before. So of two connections that claim a session one fails.

use crate::{Qos, streams, topic};
use gust_subject::Patterns;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Subscriptions of a session. More are refused.
const MAX_SUBSCRIPTIONS: usize = 4096;
/// Bytes of their filters.
const MAX_FILTER_BYTES: usize = 256 * 1024;
/// Messages of QoS 2 that a client may have sent and not released. With more it is closed.
const MAX_RECEIVED: usize = 16 * 1024;

/// See the module documentation. Later versions may add members.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The client's identifier.
    pub client_id: String,
    /// Tells this session from earlier ones of the client, and names its consumer.
    pub id: String,
    /// It ends with its connection.
    pub clean: bool,
    /// Inbox of the connection that has it, or empty.
    pub owner: String,
    /// Its consumer may exist. Stored before that is made, so that none is left behind.
    pub has_consumer: bool,
    /// Sequences for which PUBREL may have been sent, so that PUBLISH must not be again.
    pub released: Vec<u64>,
    /// By [`topic::filter`].
    subscriptions: BTreeMap<String, Subscription>,
    /// Identifiers of the client's QoS 2 messages that are published and not released.
    received: BTreeSet<u16>,
    /// How many of those there ever were.
    received_total: u64,
    /// Those that may or may not be published, each with its number.
    #[serde(default)]
    begun: BTreeMap<u16, u64>,
    /// Those of them that this connection is publishing.
    #[serde(skip)]
    taken: BTreeSet<u16>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Subscription {
    qos: Qos,
    /// Last sequence of the stream before it was made. A consumer that lags would else give
    /// it what is kept for other sessions.
    after: u64,
}

/// A session has all it may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Full {
    /// Subscriptions.
    #[error(
        "a session has at most {MAX_SUBSCRIPTIONS} subscriptions with {MAX_FILTER_BYTES} bytes of \
         filters; use wildcards"
    )]
    Subscriptions,
    /// Unreleased messages.
    #[error("{MAX_RECEIVED} messages of QoS 2 wait for PUBREL; let the client send fewer at once")]
    Received,
}

impl Record {
    /// A new session.
    pub fn new(client_id: &str, id: String, clean: bool) -> Self {
        Self { client_id: client_id.to_owned(), id, clean, ..Self::default() }
    }

    /// Reads the stored one of a client; `None`: it is something else. Users of the account can
    /// write to the stream, and parts of a record become subjects that the server publishes to.
    pub fn decode(bytes: &[u8], client_id: &str) -> Option<Self> {
        let record: Self = serde_json::from_slice(bytes).ok()?;
        let is_name = |s: &str| s.len() <= 64 && s.bytes().all(|b| b.is_ascii_alphanumeric());
        let is_filter = |f: &String| gust_subject::valid_subscribe(f.as_bytes());
        let is_valid = record.client_id == client_id
            && !record.id.is_empty()
            && is_name(&record.id)
            && is_name(&record.owner)
            && record.subscriptions.len() <= MAX_SUBSCRIPTIONS
            && record.subscriptions.keys().all(is_filter);
        is_valid.then_some(record)
    }

    /// As it is stored.
    pub fn encode(&self) -> Vec<u8> {
        // A plain document of strings and numbers always serialises.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Filters with the QoS they were granted.
    pub fn subscriptions(&self) -> impl Iterator<Item = (&str, Qos)> {
        self.subscriptions.iter().map(|(filter, s)| (filter.as_str(), s.qos))
    }

    /// Adds a subscription for the messages behind sequence `after`, or replaces one without
    /// interrupting it. Whether that changed anything.
    pub fn subscribe(&mut self, filter: &str, qos: Qos, after: u64) -> Result<bool, Full> {
        if let Some(old) = self.subscriptions.get_mut(filter) {
            if !old.qos.is_acked() {
                old.after = after;
            }
            return Ok(std::mem::replace(&mut old.qos, qos) != qos);
        }
        let bytes = || self.subscriptions.keys().map(String::len).sum::<usize>() + filter.len();
        if self.subscriptions.len() >= MAX_SUBSCRIPTIONS || bytes() > MAX_FILTER_BYTES {
            return Err(Full::Subscriptions);
        }
        self.subscriptions.insert(filter.to_owned(), Subscription { qos, after });
        Ok(true)
    }

    /// Removes a subscription. Whether there was one.
    pub fn unsubscribe(&mut self, filter: &str) -> bool {
        self.subscriptions.remove(filter).is_some()
    }

    /// The highest QoS of the subscriptions that want the stored message `seq`. Those of QoS 0
    /// have had it when it was published.
    pub fn granted(&self, subject: &[u8], seq: u64) -> Option<Qos> {
        let stored = self.subscriptions.iter().filter(|(_, s)| s.qos.is_acked() && s.after < seq);
        stored.filter(|(filter, _)| topic::matches(filter, subject)).map(|(_, s)| s.qos).max()
    }

    /// The subjects of the stream that its consumer is to deliver. None covers another.
    pub fn consumer_filters(&self) -> Vec<String> {
        let stored = self.subscriptions().filter(|(_, qos)| qos.is_acked());
        let wanted: BTreeSet<&str> = stored.flat_map(|(f, _)| topic::patterns(f)).collect();
        let all: Patterns = wanted.iter().map(|pattern| pattern.as_bytes()).collect();
        let widest = wanted.iter().filter(|pattern| all.covering(pattern.as_bytes()) == 1);
        widest.map(|pattern| format!("{}{pattern}", streams::MESSAGES.prefix)).collect()
    }

    /// Its consumer is gone, perhaps with the stream: sequences mean nothing any more.
    pub fn forget_sequences(&mut self) {
        self.released.clear();
        self.subscriptions.values_mut().for_each(|s| s.after = 0);
    }

    /// A message of QoS 2 came. `None`: it was published before. Else its number, by which the
    /// stream knows a repetition. The record has to be stored before the message is: clients repeat
    /// theirs in any order, and among new ones.
    pub fn receive(&mut self, id: u16) -> Result<Option<u64>, Full> {
        if self.received.contains(&id) || self.taken.contains(&id) {
            return Ok(None);
        }
        if self.received.len() + self.begun.len() >= MAX_RECEIVED && !self.begun.contains_key(&id) {
            return Err(Full::Received);
        }
        self.taken.insert(id);
        self.received_total = self.received_total.wrapping_add(1);
        Ok(Some(*self.begun.entry(id).or_insert(self.received_total)))
    }

    /// All that [`Record::receive`] gave a number are published. Whether there were any.
    pub fn published(&mut self) -> bool {
        let taken = std::mem::take(&mut self.taken);
        self.begun.retain(|id, _| !taken.contains(id));
        self.received.extend(&taken);
        !taken.is_empty()
    }

    /// PUBREL came: the identifier names a new message from now on. Whether it was in use.
    pub fn release(&mut self, id: u16) -> bool {
        self.taken.remove(&id);
        self.received.remove(&id) || self.begun.remove(&id).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Qos::{AtLeastOnce, AtMostOnce, ExactlyOnce};

    #[test]
    fn a_subscription_gets_nothing_from_before_it() {
        let mut r = Record::new("c", "1".into(), false);
        r.subscribe("a.>", AtLeastOnce, 5).unwrap();
        r.subscribe("a.b", ExactlyOnce, 9).unwrap();
        r.subscribe(">", AtMostOnce, 0).unwrap();
        assert_eq!(r.subscribe("a.>", AtLeastOnce, 20), Ok(false));
        let granted = [5, 6, 10].map(|seq| r.granted(b"a.b", seq));
        assert_eq!(granted, [None, Some(AtLeastOnce), Some(ExactlyOnce)]);
        assert_eq!(r.consumer_filters(), ["$MQTT.msgs.a", "$MQTT.msgs.a.>"]);
        r.subscribe(">", AtLeastOnce, 30).unwrap();
        assert_eq!([r.granted(b"x", 30), r.granted(b"$x", 31)], [None, None]);
        assert_eq!(r.consumer_filters(), ["$MQTT.msgs.>"]);
    }

    #[test]
    fn a_message_keeps_its_number_until_it_is_known_to_be_published() {
        let mut r = Record::new("c", "1".into(), false);
        let (one, two) = (r.receive(1), r.receive(2));
        let mut r = Record::decode(&r.encode(), "c").unwrap();
        assert!(![one, two].contains(&r.receive(3)));
        assert_eq!(r.receive(2), two);
        assert!(r.published());
        assert_eq!([r.receive(2), r.receive(1)], [Ok(None), one]);
        assert!(r.release(2) && ![two, Ok(None)].contains(&r.receive(2)));
    }

    #[test]
    fn what_a_client_can_add_is_bounded() {
        let mut r = Record::default();
        assert_eq!((1..=u16::MAX).filter(|id| r.receive(*id).is_ok()).count(), MAX_RECEIVED);
        assert_eq!(r.receive(1), Ok(None));
        assert!(r.release(1) && r.receive(1).unwrap().is_some());
        let long = (0..999).filter(|n| r.subscribe(&format!("{n:01024}"), AtMostOnce, 0).is_ok());
        assert_eq!(long.count(), 256);
    }

    #[test]
    fn the_stored_form_stays_readable_and_forged_ones_are_not() {
        let stored = r#"{"client_id":"c","id":"A1","clean":false,"owner":"","has_consumer":true,
            "released":[7],"subscriptions":{"a.*":{"qos":"exactly_once","after":3}},
            "received":[2],"received_total":4}"#;
        let record = Record::decode(stored.as_bytes(), "c").unwrap();
        assert_eq!(record.granted(b"a.b", 4), Some(ExactlyOnce));
        assert_eq!(Record::decode(&record.encode(), "c"), Some(record));
        assert_eq!(Record::decode(stored.as_bytes(), "d"), None);
        for (good, bad) in [("A1", "a.b"), ("a.*", "a..b"), (r#""""#, r#""x y""#)] {
            assert_eq!(Record::decode(stored.replace(good, bad).as_bytes(), "c"), None, "{bad}");
        }
    }
}
