//! Advisories about who leads streams with replicas, and their consumers (contract/cluster.md
//! §4.7). Each goes to the stream's account and, with the account's name, to the system
//! account; none is built unless somebody listens.

use super::JetStream;
use super::cluster::peer;
use crate::account::AccountState;
use crate::deliver::Message;
use crate::server::Server;
use crate::shard::Shard;
use gust_jetstream::api::advisory::{ADVISORY, Event, LeaderAdvisory};
use gust_jetstream::api::info::PeerInfo;
use gust_jetstream::registry::server_of;
use gust_node::io::{Election, Outcome};
use std::sync::Arc;

/// Tells of a stream's replica here, and of the consumers that go with it.
pub fn tell(shard: &Shard, js: &JetStream, election: &Election<AccountState>) {
    tell_one(shard, js, election, "");
    election.consumers.iter().for_each(|consumer| tell_one(shard, js, election, consumer));
}

fn tell_one(shard: &Shard, js: &JetStream, election: &Election<AccountState>, consumer: &str) {
    let Election { account, group, stream, outcome, .. } = election;
    let (what, leader) = match outcome {
        Outcome::Won => ("leader_elected", shard.server.name.as_str()),
        Outcome::QuorumLost => ("quorum_lost", ""),
    };
    let (whose, names) = match consumer {
        "" => ("stream", stream.clone()),
        _ => ("consumer", format!("{stream}.{consumer}")),
    };
    let kind = format!("io.nats.jetstream.advisory.v1.{whose}_{what}");
    let subject = format!("{ADVISORY}.{}.{}.{names}", whose.to_uppercase(), what.to_uppercase());
    let make = |account: &str| LeaderAdvisory {
        event: Event::new(&kind, shard.server.nuid(), crate::clock::now()),
        account: account.to_owned(),
        stream: stream.clone(),
        consumer: consumer.to_owned(),
        leader: leader.to_owned(),
        replicas: peers(&shard.server, js, *group),
        domain: js.stores.domain.clone(),
    };
    let system = shard.server.system_account();
    if !Arc::ptr_eq(system, account) {
        publish(shard, account, &subject, || make(""));
    }
    publish(shard, system, &subject, || make(&account.name));
}

fn publish(
    shard: &Shard,
    account: &Arc<AccountState>,
    subject: &str,
    make: impl FnOnce() -> LeaderAdvisory,
) {
    let to = subject.as_bytes();
    if account.interest.read().has_interest(to) {
        // A plain document of strings and numbers always serialises.
        let body = serde_json::to_vec(&make()).unwrap_or_default();
        shard.publish(account, to, &Message::new(to, b"", b"", &body), b"");
    }
}

/// All servers of a stream, the one that leads too.
fn peers(server: &Server, js: &JetStream, group: u64) -> Vec<PeerInfo> {
    let members = js.assets.get(group).map_or(Vec::new(), |asset| asset.target().to_vec());
    let mut all: Vec<PeerInfo> =
        members.iter().map(|id| peer(server, js, server_of(*id), 0)).collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}
