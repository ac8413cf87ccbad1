//! Whether the streams of this server do their work.

use super::JetStream;
use super::shell::{Member, shard_of};
use crate::health::{Cause, Kind, Reason};
use crate::monitor::healthz::Options;
use crate::server::Server;
use gust_node::store::has_handles;
use std::sync::Arc;

/// What is said of a replica that lacks what the others have.
const BEHIND: &str = "is not current: stream catching up";

/// Why publishes are refused, if the disk is the reason.
pub(super) fn no_room(js: &JetStream) -> Option<Reason> {
    if let Err(why) = has_handles(&*js.stores.disk) {
        let text = format!("JetStream: new streams and, in time, publishes are refused: {why}");
        return Some(Reason::server(Kind::JetStream, text));
    }
    let what = match js.limits.is_low() {
        true => format!("only {} MiB are free", js.limits.free() >> 20),
        false if js.lane.state.is_full() => "there is no room for the log".to_owned(),
        false => return js.limits.used_up().map(|text| Reason::server(Kind::JetStream, text)),
    };
    let until = gust_node::room::resume(js.limits.disk_total) >> 20;
    let text = format!(
        "JetStream: disk full: {what} in {}; publishes are refused until {until} MiB are free",
        js.store_dir
    );
    Some(Reason::server(Kind::JetStream, text))
}

/// Why nothing is stored any more until a restart, if that is so.
pub fn fenced(js: &JetStream) -> Option<Reason> {
    js.health.of(Cause::StoreGone).pop().or_else(|| sync_failed(js))
}

/// What a restart mends without anybody's help. It would hide that files are gone.
pub fn sync_failed(js: &JetStream) -> Option<Reason> {
    let text = "JetStream: write error: the log could not be synced, restart the server";
    let failed = js.lane.state.is_fenced() && js.health.of(Cause::StoreGone).is_empty();
    failed.then(|| Reason::server(Kind::JetStream, text))
}

/// What a server that has recovered its store still waits for: a leader of the registry, and
/// replicas that catch up. Lack of room or of a stream's quorum, and damage, are not among it: no restart mends them.
pub async fn starting(server: &Arc<Server>, js: &JetStream) -> Vec<Reason> {
    let mut out = js.health.of(Cause::Apart);
    // On a full disk a replica may never catch up.
    if js.limits.is_low() || js.lane.state.is_full() {
        return out;
    }
    for shard in 0..server.shard_count() {
        let all = server.call(shard, |s| s.streams.each(Member::is_catching_up)).await;
        // One that is away may be putting its copy in place.
        let behind = all.into_iter().flatten().filter(|(_, is_behind)| *is_behind != Some(false));
        let assets = behind.filter_map(|(group, _)| js.assets.get(group));
        for asset in assets.filter(|asset| asset.members.len() > 1) {
            let (account, name) = (&asset.account, &asset.config.name);
            let text = format!("JetStream stream '{account} > {name}' {BEHIND}");
            out.push(Reason::stream(account, name, text));
        }
    }
    out
}

/// Checks every stream, or the ones asked for.
pub async fn reasons(server: &Arc<Server>, js: &JetStream, o: &Options) -> Vec<Reason> {
    let mut out: Vec<Reason> = no_room(js).into_iter().chain(js.health.all()).collect();
    out.extend(js.assets.all_unserved().iter().map(|u| {
        let (account, stream) = (&u.record.account, &u.name);
        let text =
            format!("JetStream stream '{account} > {stream}' could not be recovered: {}", u.why);
        Reason::stream(account, stream, text)
    }));
    out.retain(|r| r.concerns(&o.account, &o.stream));
    // Without a stream an account is none of JetStream's, as in nats-server.
    if !o.account.is_empty() && js.assets.of_account(&o.account).is_empty() {
        let text = format!("JetStream account {:?} not found", o.account);
        out.push(missing(Kind::Account, &o.account, "", text));
        return out;
    }
    let mut found = false;
    for asset in js.assets.all() {
        let (account, name) = (asset.account.clone(), asset.config.name.clone());
        if !wanted(o, &account, &name) {
            continue;
        }
        found = true;
        let (group, consumer) = (asset.group, o.consumer.clone());
        let state = server
            .call(shard_of(server, group), move |s| {
                if s.streams.is_unused(group) {
                    return Some((None, consumer.is_empty(), Vec::new()));
                }
                s.streams.look(group, |m| {
                    let there = consumer.is_empty() || m.stream.consumer(&consumer).is_some();
                    let unreadable = m.stream.store().unreadable();
                    let fault = m.fault().map(|why| format!("write error: {why}"));
                    let behind = || BEHIND.to_owned();
                    (fault.or_else(|| (!m.is_current()).then(behind)), there, unreadable)
                })
            })
            .await
            .flatten();
        if let Some((.., unreadable)) = &state
            && !unreadable.is_empty()
        {
            out.push(Reason::stream(
                &account,
                &name,
                damaged(&account, &name, unreadable, asset.target().len() > 1),
            ));
        }
        match state {
            // Deleted while we asked.
            None => {}
            Some((Some(why), ..)) => {
                let text = format!("JetStream stream '{account} > {name}' {why}");
                out.push(Reason::stream(&account, &name, text));
            }
            Some((None, false, _)) => {
                let text = format!(
                    "JetStream consumer {:?} not found for stream {name:?} on account {account:?}",
                    o.consumer
                );
                out.push(missing(Kind::Consumer, &account, &name, text));
            }
            Some((None, true, _)) => {}
        }
    }
    if !o.stream.is_empty() && !found && out.is_empty() {
        let text = format!("JetStream stream {:?} not found on account {:?}", o.stream, o.account);
        out.push(missing(Kind::Stream, &o.account, &o.stream, text));
    }
    out
}

/// Names the messages that cannot be read, or the first of them.
pub(super) fn damaged(account: &str, stream: &str, seqs: &[u64], has_replicas: bool) -> String {
    let mut ranges: Vec<(u64, u64)> = Vec::new();
    for seq in seqs {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == *seq => *last = *seq,
            _ => ranges.push((*seq, *seq)),
        }
    }
    let named = ranges.iter().take(MAX_NAMED).map(|(first, last)| match first == last {
        true => first.to_string(),
        false => format!("{first} to {last}"),
    });
    let named: Vec<String> = named.collect();
    // A store remembers only so many.
    let more = ranges.len() > named.len() || seqs.len() >= gust_storage::store::MAX_UNREADABLE;
    let remedy = match has_replicas {
        true => {
            "Do not delete them: other replicas may have them, and this one is made anew when \
                 one of those is whole"
        }
        false => "Restore the stream from a backup, or purge or delete them",
    };
    format!(
        "JetStream stream '{account} > {stream}' has messages that are damaged on disk: {}{}. \
         {remedy}",
        named.join(", "),
        if more { " and others" } else { "" }
    )
}

/// Ranges of damaged messages that are named.
const MAX_NAMED: usize = 10;

fn wanted(o: &Options, account: &str, stream: &str) -> bool {
    (o.account.is_empty() || o.account == account) && (o.stream.is_empty() || o.stream == stream)
}

fn missing(kind: Kind, account: &str, stream: &str, text: String) -> Reason {
    Reason { code: 404, kind, account: account.to_owned(), stream: stream.to_owned(), text }
}
