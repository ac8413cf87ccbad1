//! An ack leaves when its message is synced on a quorum, and the message stays on every replica
//! until the stream's own rules remove it.

use super::history::History;
use super::{Seen, Verdict, one_content};
use gust_jetstream::config::RetentionPolicy;
use gust_jetstream::registry::{is_shared, server_of};
use gust_jetstream::stream::Stream;

/// A node says that the publish `number` is stored as `seq`.
pub(super) fn check(history: &mut History, node: &Seen<'_>, number: usize, seq: u64) -> Verdict {
    history.count("acks");
    let publish = &history.publishes[number];
    let (group, real) = (publish.group, history.publishes[publish.message].seq);
    ensure!(real == Some(seq), "publish {number} to {group} is acked as {seq}, and is {real:?}");
    let (stored, entry) = history.stored[&(group, seq)];
    if stored != number {
        history.count("duplicates");
        return Ok(());
    }
    let has = |server: u64| {
        let (last, term) = history.found.get(&(server, group)).copied().unwrap_or_default();
        history.has_synced(server, entry) || entry.1 <= last && entry.2 <= term
    };
    let is_quorum = |voters: &[u64]| {
        let synced = voters.iter().filter(|id| has(server_of(**id)));
        2 * synced.count() > voters.len()
    };
    // It may have been committed just before the group became joint.
    let is_safe = match node.shell.group(group).map(|group| group.members()) {
        Some(m) if is_shared(&m.voters) => is_quorum(&m.voters) || is_quorum(&m.voters_outgoing),
        _ => is_quorum(&[node.shell.assets.replica()]),
    };
    let holders = history.holders.get(&entry);
    ensure!(is_safe, "message {seq} of {group} is acked, and synced only by {holders:?}");
    Ok(())
}

/// A replica that has applied everything has all committed messages that it should keep.
pub fn is_stored(history: &History, at: usize, group: u64, stream: Option<&Stream>) -> Verdict {
    let config = &history.assets[&group].config;
    let mut newer = [0; 4];
    for ((_, seq), (number, _)) in history.stored.range((group, 0)..(group + 1, 0)).rev() {
        let subject = history.publishes[*number].message % newer.len();
        let is_over = |limit: i64, count: i64| limit > 0 && count >= limit;
        let may_go = is_over(config.max_msgs, newer.iter().sum())
            || is_over(config.max_msgs_per_subject, newer[subject])
            || config.retention == RetentionPolicy::WorkQueue
                && history.consumed.contains(&(group, *seq));
        newer[subject] += 1;
        let found = stream.and_then(|stream| stream.store().load(*seq).ok()?);
        ensure!(found.is_some() || may_go, "node {at} has lost message {seq} of {group}");
        found.map_or(Ok(()), |m| one_content::check(history, at, group, *seq, &m.payload))?;
    }
    Ok(())
}
