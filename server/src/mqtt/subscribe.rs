//! SUBSCRIBE and UNSUBSCRIBE. Each is answered when the session's record and consumer have it.

use super::connection::{Connection, Scan};
use super::outlet::Live;
use super::store::StoreError;
use crate::client::session::Session;
use crate::subscription::{FilterCell, Subscription, Target};
use gust_mqtt::record::Full;
use gust_mqtt::topic::{self, TopicError};
use gust_mqtt::{Qos, encode, streams};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Filters of one packet that are handled before others have their turn.
const STEP: usize = 64;

/// Why a filter is refused.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error(transparent)]
    Topic(#[from] TopicError),
    #[error(transparent)]
    Full(#[from] Full),
    #[error("the user's permissions do not allow subject {0:?}")]
    Forbidden(String),
    #[error("$MQTT is the server's own")]
    Internal,
    #[error("it exceeds {0}")]
    Limit(&'static str),
}

impl Connection<'_> {
    /// Handles SUBSCRIBE.
    pub async fn subscribe(&mut self, id: u16, asked: &[(&str, Qos)]) -> Result<(), StoreError> {
        let downgrade = self.store.shard.server.options.load().mqtt.downgrade_qos2_subscribe;
        let most = if downgrade { Qos::AtLeastOnce } else { Qos::ExactlyOnce };
        let is_stored = asked.iter().any(|(_, qos)| qos.is_acked());
        let after = if is_stored { self.last_sequence().await? } else { 0 };
        self.outlet.hold();
        let mut granted = Vec::new();
        for &(filter, qos) in asked {
            let added = self.add(filter, qos.min(most), after);
            granted.push(added.map_err(|why| self.refused(filter, &why)).ok());
            if granted.len() % STEP == 0 {
                self.store.shard.others_first().await;
            }
        }
        self.adjust_consumer().await?;
        // One whose QoS rose has had all messages directly until now.
        for (filter, qos) in self.record.subscriptions() {
            self.live.get(filter).inspect(|stored| stored.store(qos.is_acked(), Relaxed));
        }
        self.send(&encode::suback(id, &granted));
        Ok(())
    }

    /// Handles UNSUBSCRIBE.
    pub async fn unsubscribe(&mut self, id: u16, filters: &[&str]) -> Result<(), StoreError> {
        let Session { shard, subs, client, .. } = &mut *self.session;
        for filter in filters.iter().filter_map(|filter| topic::filter(filter).ok()) {
            self.changed |= self.record.unsubscribe(&filter);
            self.live.remove(&filter);
            for sub in sids(&filter).filter_map(|(sid, _)| subs.remove(&sid)) {
                shard.server.unsubscribe(shard, &self.account, &sub);
            }
        }
        client.subs.store(subs.len() as u32, Relaxed);
        self.scans.retain(|scan| subs.contains_key(&scan.sid));
        self.adjust_consumer().await?;
        self.send(&encode::unsuback(id));
        Ok(())
    }

    /// Takes up the subscriptions of a session that goes on. One that exceeds a limit now stays in
    /// the record, and gets only stored messages.
    pub async fn resume(&mut self) -> Result<(), StoreError> {
        self.outlet.hold();
        for (filter, qos) in self.record.clone().subscriptions() {
            match self.permit(filter) {
                Ok(()) => self.listen(filter, qos),
                Err(why) => self.refused(filter, &why),
            }
        }
        self.resume_consumer().await?;
        self.adjust_consumer().await
    }

    fn add(&mut self, filter: &str, qos: Qos, after: u64) -> Result<Qos, Refusal> {
        let filter = topic::filter(filter)?;
        self.permit(&filter)?;
        self.changed |= self.record.subscribe(&filter, qos, after)?;
        self.listen(&filter, qos);
        for (sid, _) in sids(&filter) {
            self.scans.retain(|scan| scan.sid != sid);
            self.scans.push_back(Scan { sid, qos, range: None });
        }
        Ok(qos)
    }

    fn permit(&self, filter: &str) -> Result<(), Refusal> {
        let Session { shard, subs, max_subs, rights, .. } = &*self.session;
        let limits = &shard.server.options.load().limits;
        let new = sids(filter).filter(|(sid, _)| !subs.contains_key(sid)).count();
        let subject = filter.as_bytes();
        if streams::is_internal(subject) {
            Err(Refusal::Internal)
        } else if filter.len() > limits.max_control_line as usize {
            Err(Refusal::Limit("max_control_line"))
        } else if rights.permissions.as_ref().is_some_and(|p| !p.can_subscribe(subject, b"")) {
            Err(Refusal::Forbidden(filter.to_owned()))
        } else if (1..filter.split('.').count()).contains(&(limits.max_sub_tokens as usize)) {
            Err(Refusal::Limit("max_sub_tokens"))
        } else if subs.len() + new > *max_subs {
            Err(Refusal::Limit("max_subscriptions"))
        } else {
            Ok(())
        }
    }

    fn refused(&self, filter: &str, why: &Refusal) {
        let label = self.session.client.label();
        tracing::error!("{label} - Subscription Violation - Filter {filter:?}: {why}");
    }

    /// Enters a filter into the account's interest, unless it is there.
    fn listen(&mut self, filter: &str, qos: Qos) {
        let Session { shard, subs, client, rights, .. } = &mut *self.session;
        let new = || Arc::new(qos.is_acked().into());
        let has_consumer = self.live.entry(filter.to_owned()).or_insert_with(new);
        has_consumer.fetch_and(qos.is_acked(), Relaxed);
        let permissions = rights.permissions.as_ref();
        for (sid, subject) in sids(filter) {
            // Who may have `a.>` need not be allowed `a`.
            if subs.contains_key(&sid)
                || permissions.is_some_and(|p| !p.can_subscribe(subject, b""))
            {
                continue;
            }
            let sub = Arc::new_cyclic(|sub| {
                let (outlet, has_consumer) = (self.outlet.clone(), has_consumer.clone());
                let live = Box::new(Live { outlet, sub: sub.clone(), has_consumer });
                let filter = permissions.and_then(|p| p.delivery_filter(subject, b""));
                Subscription {
                    sid: sid.clone(),
                    filter: FilterCell::new(filter),
                    ..Subscription::new(subject, shard.server.next_sub_id(), Target::Receiver(live))
                }
            });
            shard.server.subscribe(shard, &self.account, &sub);
            subs.insert(sid, sub);
        }
        client.subs.store(subs.len() as u32, Relaxed);
    }
}

/// The subscriptions that a filter takes: their ids, as nats-server shows them, and subjects.
fn sids(filter: &str) -> impl Iterator<Item = (Box<[u8]>, &[u8])> {
    let named = topic::patterns(filter).zip(["", " fwc"]);
    named.map(|(subject, end)| ([subject, end].concat().into_bytes().into(), subject.as_bytes()))
}
