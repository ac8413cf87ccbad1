//! Retained messages for new subscriptions. They are read from their stream as the client takes
//! them, so no server has them all in memory.

use super::connection::{Connection, Scan};
use super::outlet::topic_of;
use super::store::{StoreError, Stored};
use crate::subscription::Subscription;
use gust_mqtt::packet::Publish;
use gust_mqtt::streams::{self, RETAINED};
use gust_mqtt::{Qos, topic};
use gust_wire::headers::Headers;
use serde_json::json;

impl Connection<'_> {
    /// Whether a retained message waits for nothing but room.
    pub fn can_scan(&self) -> bool {
        !self.scans.is_empty() && self.window.can_retain()
    }

    /// Takes one step of the first scan.
    pub async fn scan(&mut self) -> Result<(), StoreError> {
        let Some(scan) = self.scans.pop_front() else { return Ok(()) };
        let Some(sub) = self.session.subs.get(&scan.sid).cloned() else { return Ok(()) };
        let filter = format!("{}{}", RETAINED.prefix, String::from_utf8_lossy(&sub.subject));
        let which = match scan.range {
            None => json!({ "last_by_subj": filter }),
            Some((next, _)) => json!({ "next_by_subj": filter, "seq": next }),
        };
        let Some(found) = self.store.get(RETAINED, which).await? else { return Ok(()) };
        if scan.range.is_none() && gust_subject::has_wildcards(&sub.subject) {
            self.scans.push_front(Scan { range: Some((1, found.seq)), ..scan });
            return Ok(());
        }
        let last = scan.range.map_or(found.seq, |(_, last)| last);
        if found.seq <= last {
            self.send_retained(&sub, &found, scan.qos);
        }
        if found.seq < last {
            self.scans.push_front(Scan { range: Some((found.seq + 1, last)), ..scan });
        }
        Ok(())
    }

    fn send_retained(&mut self, sub: &Subscription, stored: &Stored, granted: Qos) {
        let (subject, payload) = (stored.subject.as_bytes(), &stored.payload);
        if payload.is_empty() || topic::hides(&sub.subject, subject) || !sub.filter.passes(subject)
        {
            return;
        }
        let flags = Headers::new(&stored.headers).get(streams::FLAGS_HEADER.as_bytes());
        let qos = streams::retained_qos(flags).min(granted);
        if let Some(topic) = &topic_of(subject, payload)
            && let Some(id) = self.window.retain(stored.seq, qos)
        {
            let publish = Publish { topic, payload, qos, retain: true, id };
            self.outlet.send(&self.store.shard, &publish, false, None);
        }
    }
}
