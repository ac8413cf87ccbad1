//! INFO and ACCOUNT.PURGE.

use super::surroundings::{limits, of_account, reserved, tier};
use super::{Answer, Request};
use crate::account::AccountState;
use crate::jetstream::fleet;
use crate::jetstream::shell::Member;
use crate::jetstream::visit::look;
use crate::server::API_LEVEL;
use gust_jetstream::api::info::ApiStats;
use gust_jetstream::api::info::TierInfo;
use gust_jetstream::api::response::AccountPurged;
use gust_jetstream::api::{AccountInfo, Endpoint};
use gust_jetstream::config::{AccountLimits, StorageType};
use gust_jetstream::stream::is_public;
use gust_node::assets::Asset;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// What is counted of streams: bytes of all their replicas, and consumers.
const KEYS: [&str; 3] = ["storage", "memory", "consumers"];
/// Streams that fit into one request to another server.
const PART: usize = 4096;
/// The part of a server that leads no stream: an empty one would ask for the whole answer.
const NO_STREAM: u64 = 0;
/// How long such a server is waited for: it only adds to counters, and may not know the account.
const IDLE: Duration = Duration::from_millis(250);

/// [`KEYS`] by tier.
type Counts = BTreeMap<String, [u64; 3]>;

impl Request {
    /// INFO.
    pub(super) async fn account_info(&self, e: &Endpoint<'_>) -> Answer {
        if let Some(groups) = self.journey.part() {
            let (all, mut answer) = (self.measure(&groups).await, json!({}));
            // Servers of level 1 read these.
            for (at, key) in KEYS.iter().enumerate() {
                answer[key] = all.values().map(|counts| counts[at]).sum::<u64>().into();
            }
            answer["counts"] = json!(all);
            let api = api_stats(&self.account);
            answer["api"] = json!([self.js.assets.replica(), [api.total, api.errors]]);
            return Ok(answer.to_string().into());
        }
        let streams = self.js.assets.of_account(&self.account.name);
        let mut api = api_stats(&self.account);
        let counts = self.measure_everywhere(&streams, &mut api).await;
        let sum = |only: Option<&String>, limits| {
            let counted = counts.iter().filter(|(name, _)| only.is_none_or(|only| only == name));
            let sum = |at: usize| counted.clone().map(|(_, c)| c[at]).fold(0, u64::saturating_add);
            let is_in = |a: &&Asset| only.is_none_or(|only| *only == tier(a.config.num_replicas));
            let streams: Vec<Asset> = streams.iter().filter(is_in).cloned().collect();
            TierInfo {
                storage: sum(0),
                memory: sum(1),
                consumers: sum(2) as i64,
                reserved_memory: reserved(&streams, StorageType::Memory) as u64,
                reserved_storage: reserved(&streams, StorageType::File) as u64,
                streams: streams.len() as i64,
                limits,
            }
        };
        let mut totals = sum(None, limits(self.server(), &self.account).1);
        let tiers = self.account.jetstream.tiers();
        let tiers: BTreeMap<_, _> = tiers
            .iter()
            .map(|(name, limits)| (name.clone(), sum(Some(name), of_account(limits))))
            .collect();
        if !tiers.is_empty() {
            totals.limits = AccountLimits::default();
        }
        Ok(e.answer(AccountInfo { totals, domain: self.js.stores.domain.clone(), api, tiers }))
    }

    /// Counts those of these streams that have a replica here.
    async fn measure(&self, groups: &[u64]) -> Counts {
        let one = |m: &Member| {
            (
                m.tier(),
                m.stream.state().bytes,
                m.stream.consumers().filter(|c| is_public(c)).count(),
            )
        };
        let mut all = Counts::new();
        for (of, bytes, consumers) in look(self.server(), groups, |_| 0, one).await {
            let counts = all.entry(tier(of.others as i64 + 1)).or_default();
            counts[usize::from(of.memory)] += bytes * (of.others as u64 + 1);
            counts[2] += consumers as u64;
        }
        all
    }

    /// Has each stream counted by one server, and adds to `api` what the others have served.
    async fn measure_everywhere(
        &self,
        streams: &[Asset],
        api: &mut ApiStats,
    ) -> Vec<(String, [u64; 3])> {
        let (here, elsewhere) = self.split(streams);
        let (mut here, mut parts) = (Vec::from_iter(here.iter().map(|a| a.group)), Vec::new());
        for (to, groups) in elsewhere {
            match to {
                0 => here.extend(groups),
                _ => parts.extend(groups.chunks(PART).map(|part| (to, part.to_vec()))),
            }
        }
        let is_idle =
            |to: &u64| *to != self.js.assets.replica() && !parts.iter().any(|part| part.0 == *to);
        let idle = fleet::present(&self.js)
            .into_iter()
            .filter(is_idle)
            .map(|to| (to, vec![NO_STREAM]))
            .collect();
        let mut all = Vec::from_iter(self.measure(&here).await);
        let (mut others, idle) = tokio::join!(self.gather(parts), self.gather_within(idle, IDLE));
        others.extend(idle);
        let served =
            |other: &Value| serde_json::from_value::<(u64, [u64; 2])>(other["api"].clone()).ok();
        for [total, errors] in BTreeMap::from_iter(others.iter().filter_map(served)).into_values() {
            api.total = api.total.saturating_add(total);
            api.errors = api.errors.saturating_add(errors);
        }
        for other in others {
            match serde_json::from_value::<Counts>(other["counts"].clone()) {
                Ok(counts) => all.extend(counts),
                Err(_) => all.push((tier(1), KEYS.map(|key| other[key].as_u64().unwrap_or(0)))),
            }
        }
        all
    }

    /// ACCOUNT.PURGE: deletes every stream of an account, also those that cannot be served.
    pub(super) async fn purge_account(&self, e: &Endpoint<'_>, account: &str) -> Answer {
        let _change = self.enter().await?;
        let served = self.js.assets.of_account(account).into_iter();
        let served = served.map(|a| (a.config.name.clone(), a.group));
        let lost = self.js.assets.lost_of(account).into_iter();
        for (name, group) in served.chain(lost.map(|u| (u.name, u.record.group))) {
            let _claim = self.js.claims.claim(account, &name).await;
            if let Err(err) = self.drop_stream(group).await {
                let why = err.description;
                tracing::error!("JetStream: purging account {account}: stream {name}: {why}");
            }
        }
        Ok(e.answer(AccountPurged { initiated: true }))
    }
}

/// Use of the API by an account.
pub fn api_stats(account: &AccountState) -> ApiStats {
    ApiStats {
        level: API_LEVEL as u32,
        total: account.jetstream.api_total.load(Relaxed),
        errors: account.jetstream.api_errors.load(Relaxed),
        inflight: 0,
    }
}
