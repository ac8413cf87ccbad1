//! All streams with their consumers, at a glance.

use crate::clock;
use crate::jetstream::shell::Member;
use crate::jetstream::visit::look;
use crate::jetstream::{JetStream, cluster};
use crate::server::Server;
use gust_admin::control::{ConsumerFacts, REPLICAS_KEY, Replica, StreamFacts};
use gust_jetstream::config::{AckPolicy, RetentionPolicy, StorageType, StreamConfig};
use gust_jetstream::consumer::Consumer;
use gust_jetstream::registry::{Asset, FOUNDER, server_of};
use gust_jetstream::stream::{Stream, is_public};

/// The streams that this server leads, and those it has and cannot serve.
pub async fn all(server: &Server) -> Vec<StreamFacts> {
    let Some(js) = server.jetstream.get() else { return Vec::new() };
    let me = js.assets.replica();
    let leads = |a: &Asset| js.assets.home_of(a.group, &a.members, &[]) == me;
    let groups: Vec<u64> = js.assets.all().into_iter().filter(leads).map(|a| a.group).collect();
    let effort = |s: &Stream| s.consumers().count() as u64;
    let found = look(server, &groups, effort, |m| (m.group_id(), m.followers(), facts(m))).await;
    let mut all = Vec::with_capacity(found.len());
    for (group, followers, facts) in found {
        let Some(asset) = js.assets.get(group) else { continue };
        let peers = replicas(server, &js, &asset, |member| match server_of(member) == me {
            true => Some(0),
            false => followers.iter().find(|f| f.replica == member).map(|f| f.lag),
        });
        let (leader, is_moving) = (Some(server.name.clone()), !asset.wanted.is_empty());
        all.push(StreamFacts { leader, peers, is_moving, ..facts });
    }
    all.extend(unserved(&js));
    all
}

fn unserved(js: &JetStream) -> impl Iterator<Item = StreamFacts> {
    let all = js.assets.all_unserved().into_iter();
    all.map(|u| StreamFacts {
        account: u.record.account,
        name: u.name,
        fault: u.why,
        ..StreamFacts::default()
    })
}

/// All streams of the cluster, as they are without a leader.
pub fn registered(server: &Server) -> Vec<StreamFacts> {
    let Some(js) = server.jetstream.get() else { return Vec::new() };
    let assets: Vec<Asset> = js.assets.decide(|r| r.all().cloned().collect());
    let facts = |a: &Asset| StreamFacts {
        fault: "No leader answers for it: see Cluster for the nodes that are away".to_owned(),
        peers: replicas(server, &js, a, |_| Some(0)),
        ..configured(&a.account, &a.config)
    };
    assets.iter().map(facts).chain(unserved(&js)).collect()
}

/// `lag`: how many entries a member lacks, if its leader knows.
fn replicas(
    server: &Server,
    js: &JetStream,
    asset: &Asset,
    lag: impl Fn(u64) -> Option<u64>,
) -> Vec<Replica> {
    if js.cluster.is_none() {
        return vec![Replica { name: server.name.clone(), current: true, lag: 0 }];
    }
    let members = if asset.target().is_empty() { &[FOUNDER] } else { asset.target() };
    let replica = |member: &u64| {
        let lag = lag(*member);
        let peer = cluster::peer(server, js, server_of(*member), lag.unwrap_or_default());
        Replica { name: peer.name, current: peer.current && lag.is_some(), lag: peer.lag }
    };
    members.iter().map(replica).collect()
}

fn facts(m: &Member) -> StreamFacts {
    let (state, now) = (m.stream.state(), clock::now());
    let consumers = m.stream.consumers().filter(|c| is_public(c));
    StreamFacts {
        messages: state.msgs,
        bytes: state.bytes,
        last_seq: state.last_seq,
        last_at: state.last_ts,
        fault: m.standstill().or(m.fault()).unwrap_or_default().to_owned(),
        consumers: consumers.map(|c| consumer(m, c, now)).collect(),
        ..configured(&m.account.name, m.stream.config())
    }
}

fn configured(account: &str, config: &StreamConfig) -> StreamFacts {
    let limit = |n: i64| u64::try_from(n).ok().filter(|n| *n > 0);
    StreamFacts {
        account: account.to_owned(),
        name: config.name.clone(),
        description: config.description.to_string(),
        subjects: config.subjects.clone(),
        storage: match config.storage {
            StorageType::File => "file",
            StorageType::Memory => "memory",
        }
        .to_owned(),
        retention: match config.retention {
            RetentionPolicy::Limits => "limits",
            RetentionPolicy::Interest => "interest",
            RetentionPolicy::WorkQueue => "workqueue",
        }
        .to_owned(),
        replicas: config.num_replicas.max(1),
        follows_default: config.metadata.get(REPLICAS_KEY) == Some("default")
            && config.storage == StorageType::File,
        sealed: config.sealed,
        max_messages: limit(config.max_msgs),
        max_bytes: limit(config.max_bytes),
        max_age: limit(config.max_age),
        ..StreamFacts::default()
    }
}

fn consumer(m: &Member, c: &Consumer, now: i64) -> ConsumerFacts {
    let (info, config) = (c.info(now, &*m.account), c.config());
    let one = (!config.filter_subject.is_empty()).then(|| config.filter_subject.clone());
    let threshold = |(key, n): (&str, &str)| {
        Some((key.strip_prefix("io.nats.monitor.")?.to_owned(), n.parse().ok()?))
    };
    ConsumerFacts {
        thresholds: config.metadata.iter().filter_map(threshold).collect(),
        name: c.name().to_owned(),
        durable: config.is_durable(),
        push: !config.deliver_subject.is_empty(),
        filters: one.into_iter().chain(config.filter_subjects.iter().cloned()).collect(),
        pending: info.num_pending,
        ack_pending: info.num_ack_pending,
        max_ack_pending: u64::try_from(config.max_ack_pending).ok().filter(|n| *n > 0),
        redelivered: info.num_redelivered,
        waiting: info.num_waiting,
        bound: info.push_bound,
        acks: config.ack_policy != AckPolicy::None,
        delivered: info.delivered.consumer,
        ack_floor: info.ack_floor.stream,
        delivered_at: info.last_delivery,
        acked_at: info.last_ack,
        paused_for: info.paused.then_some(info.pause_remaining),
    }
}
