//! Stored messages, looked at without a consumer and without any other trace.

use crate::jetstream::shell::Member;
use crate::jetstream::visit::look;
use crate::server::Server;
use bytes::Bytes;
use gust_admin::control::{Message, Page, Reading, Stored, Unacked};
use gust_storage::store::{Filter, StoreError};

/// Bytes of messages read at once; one larger than this still comes.
const MAX_BYTES: usize = 4 << 20;
/// Unacknowledged messages that are told.
const UNACKED: usize = 10;

/// Reads some messages. The error says what is not there.
pub async fn read(
    server: &Server,
    account: &str,
    stream: &str,
    reading: Reading,
) -> Result<Page, String> {
    let missing = || format!("There is no stream {stream} in {account}");
    let js = server.jetstream.get().ok_or_else(missing)?;
    let group = js.assets.find(account, stream).ok_or_else(missing)?.group;
    // A filter may have to look at many messages: then nobody else waits for it.
    let effort = if reading.subject.is_empty() { 0 } else { u64::MAX };
    let page = look(server, &[group], move |_| effort, move |m| page(m, &reading)).await.pop();
    page.ok_or_else(missing)?.map_err(|e| format!("{stream} cannot be read: {e}"))
}

fn page(m: &Member, r: &Reading) -> Result<Page, StoreError> {
    let (store, state) = (m.stream.store(), m.stream.state());
    let mut page = Page { first_seq: state.first_seq, last_seq: state.last_seq, ..Page::default() };
    if state.msgs == 0 {
        return Ok(page);
    }
    let subject = (!r.subject.is_empty()).then(|| Bytes::from(r.subject.clone().into_bytes()));
    let filter = Filter::new(subject.into_iter().collect());
    let mut at = match (r.from, r.from_at) {
        (Some(seq), _) => seq,
        (None, Some(time)) => store.seq_at_time(time)?.min(state.last_seq),
        (None, None) if r.newest_first => state.last_seq,
        (None, None) => state.first_seq,
    };
    let mut bytes = 0;
    while page.messages.len() < r.most && bytes < MAX_BYTES {
        let found = if r.newest_first { store.prev(&filter, at) } else { store.next(&filter, at) };
        let found = match found {
            // What is damaged is left out, as everywhere.
            Err(e) => match e.lost_message() {
                Some(seq) if r.newest_first && seq <= at && seq > 1 => {
                    at = seq - 1;
                    continue;
                }
                Some(seq) if !r.newest_first && seq >= at => {
                    at = seq + 1;
                    continue;
                }
                _ => return Err(e),
            },
            Ok(None) => return Ok(page),
            Ok(Some(found)) => found,
        };
        bytes += found.payload.len() + found.headers.len();
        let message = Message {
            subject: found.subject,
            headers: found.headers,
            payload: found.payload,
            ..Message::default()
        };
        page.messages.push(Stored { seq: found.seq, at: found.ts, message });
        match r.newest_first {
            true if found.seq <= state.first_seq => return Ok(page),
            true => at = found.seq - 1,
            false if found.seq >= state.last_seq => return Ok(page),
            false => at = found.seq + 1,
        }
    }
    page.next = Some(at);
    Ok(page)
}

/// The first messages a consumer has delivered and not got back.
pub async fn unacked(server: &Server, account: &str, stream: &str, consumer: &str) -> Vec<Unacked> {
    let Some(js) = server.jetstream.get() else { return Vec::new() };
    let Some(asset) = js.assets.find(account, stream) else { return Vec::new() };
    let name = consumer.to_owned();
    let find = move |m: &Member| {
        let Some(c) = m.stream.consumer(&name) else { return Vec::new() };
        let state = c.live();
        let first = state.pending.iter().take(UNACKED).map(|(seq, p)| Unacked {
            seq: *seq,
            deliveries: state.redelivered.get(seq).map_or(1, |n| n + 1),
            delivery: p.dseq,
            stored_at: m.stream.store().load(*seq).ok().flatten().map_or(0, |m| m.ts),
        });
        first.collect()
    };
    look(server, &[asset.group], |_| 0, find).await.pop().unwrap_or_default()
}
