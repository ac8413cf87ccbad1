//! The replicas of this server, from one look to the next.

use crate::account::AccountState;
use crate::clock;
use crate::jetstream::JetStream;
use crate::jetstream::shell::{Member, shard_of};
use crate::server::Server;
use crate::shard::mailbox::Mail;
use gust_cluster::status::Used;
use gust_node::condition::{Condition, Progress};
use gust_node::io::Tier;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// How long a look waits for the shards. One that answers later counts for the next look.
const PATIENCE: Duration = Duration::from_millis(300);

/// A stream's replica at one moment.
pub(super) struct Sample {
    pub condition: Condition,
    pub is_current: bool,
    /// Why it takes no part.
    pub fault: Option<String>,
    /// Sequences that are damaged on disk.
    pub unreadable: Vec<u64>,
    account: Arc<AccountState>,
    tier: Tier,
    bytes: i64,
}

impl Sample {
    fn of(member: &Member) -> Self {
        Self {
            condition: member.condition(),
            is_current: member.is_current(),
            fault: member.fault().or(member.standstill()).map(str::to_owned),
            unreadable: member.stream.store().unreadable(),
            account: member.account.clone(),
            tier: member.tier(),
            bytes: member.stream.state().bytes as i64,
        }
    }

    pub fn is_shared(&self) -> bool {
        !self.condition.others.is_empty()
    }
}

pub(super) struct Watched {
    pub sample: Sample,
    pub progress: Progress,
    /// When the sample was taken,
    pub at: i64,
    /// and when its shard last had the stream, if only away.
    listed: i64,
}

type Answer = Vec<(u64, Option<Sample>)>;

/// See the module documentation.
#[derive(Default)]
pub(super) struct Survey {
    /// By group.
    pub streams: BTreeMap<u64, Watched>,
    pub registry: Condition,
    pub registry_progress: Progress,
    /// When the last look began.
    pub at: i64,
    /// Shards that have not answered yet, and when they were asked.
    pub asked: BTreeMap<usize, (Receiver<Answer>, i64)>,
}

impl Survey {
    /// Looks once more.
    pub fn take(&mut self, server: &Server, js: &JetStream) {
        let (now, end) = (clock::now(), Instant::now() + PATIENCE);
        for shard in 0..server.shard_count() {
            self.asked.entry(shard).or_insert_with(|| {
                let (tx, rx) = channel();
                server.shard(shard).send_one(Mail::Call(Box::new(move |s| {
                    drop(tx.send(s.streams.each(Sample::of)))
                })));
                (rx, now)
            });
        }
        let mut all = Vec::new();
        self.asked.retain(|_, (rx, _)| {
            let answer = rx.recv_timeout(end.saturating_duration_since(Instant::now()));
            answer.map(|answer| all.push(answer)).is_err()
        });
        for (group, sample) in all.into_iter().flatten() {
            match (self.streams.get_mut(&group), sample) {
                (Some(known), Some(sample)) => {
                    known.progress.note(&sample.condition, now);
                    (known.sample, known.at, known.listed) = (sample, now, now);
                }
                (Some(known), None) => known.listed = now,
                (None, Some(sample)) => {
                    let progress = Progress::default();
                    self.streams.insert(group, Watched { sample, progress, at: now, listed: now });
                }
                (None, None) => {}
            }
        }
        self.streams.retain(|group, s| {
            s.listed == now || self.asked.contains_key(&shard_of(server, *group))
        });
        (self.registry, self.at) = (js.assets.condition(), now);
        self.registry_progress.note(&self.registry, now);
    }

    /// By account, the bytes of streams that are led here and have no replica on the server `to`.
    pub fn used_without(&self, to: u64) -> BTreeMap<String, Used> {
        let mut all = BTreeMap::<&str, Used>::new();
        for Sample { condition, account, tier, bytes, .. } in
            self.streams.values().map(|s| &s.sample)
        {
            if *bytes > 0 && condition.leads() && condition.on(to).is_none() {
                all.entry(&account.name).or_default()[usize::from(tier.memory)][tier.others] +=
                    bytes;
            }
        }
        all.into_iter().map(|(account, used)| (account.to_owned(), used)).collect()
    }
}
