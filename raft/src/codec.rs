//! Messages between the replicas of a group as bytes. Which group they are for is said
//! by the frame around them. All numbers are little endian:
//!
//! ```text
//! type 1 · flags 1 (1 = reject) · context len 2 · entries 4
//! to 8 · from 8 · term 8 · log term 8 · index 8 · commit 8 · commit term 8 · hint 8
//! requested snapshot 8 · context · entries × (term 8 · index 8 · type 1 · len 4 · data)
//! ```
//!
//! Types are the numbers of [`MessageType`]. A snapshot is one entry: its index and term,
//! as data four lists of members (voters, outgoing, learners, next learners: each n 1 ·
//! n × 8), then what the leader said of how to fetch the state.

use crate::write::EntryKind;
use bytes::{Buf, BufMut, Bytes};
use raft_proto::eraftpb::{
    ConfState, Entry, Message, MessageType, Snapshot, SnapshotMetadata as Covered,
};

/// Bytes before the context.
const HEAD: usize = 8 + 9 * 8;
/// Bytes of an entry before its data.
const ENTRY: usize = 8 + 8 + 1 + 4;
const REJECT: u8 = 1;

/// Why bytes are no message. The connection they came on is not to be trusted any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// It ends before what it announces.
    #[error("raft message ends within its {0}")]
    Short(&'static str),
    /// There is more than it announces.
    #[error("raft message with {0} bytes behind its end")]
    Long(usize),
    /// A number that this version does not know.
    #[error("raft message with {what} {number}, which this version does not know: update it")]
    Unknown {
        /// Of what.
        what: &'static str,
        /// The number.
        number: u8,
    },
    /// A snapshot that covers nothing, or is not alone.
    #[error("raft message that offers a snapshot and does not say of what")]
    Snapshot,
}

/// Whether `message` travels with the logs, and not with votes and heartbeats, which it may
/// overtake. Answers to appends do: then they arrive on the thread that waits for them.
pub fn is_of_log(message: &Message) -> bool {
    use MessageType::{MsgAppend, MsgAppendResponse, MsgSnapshot};
    matches!(message.msg_type(), MsgAppend | MsgAppendResponse | MsgSnapshot)
}

/// Appends `message` to `out`.
pub fn encode(message: &Message, out: &mut Vec<u8>) {
    let offered = message.snapshot.as_ref().map(|s| (s.get_metadata(), covered(s)));
    let entries = if offered.is_some() { 1 } else { message.entries.len() };
    // Contexts are raft's own words and the numbers of reads.
    let context = &message.context[..message.context.len().min(usize::from(u16::MAX))];
    let data = message.entries.iter().map(|e| ENTRY + e.data.len()).sum::<usize>();
    out.reserve(HEAD + context.len() + data);
    out.put_u8(message.msg_type as u8);
    out.put_u8(if message.reject { REJECT } else { 0 });
    out.put_u16_le(context.len() as u16);
    out.put_u32_le(entries as u32);
    for n in [
        message.to,
        message.from,
        message.term,
        message.log_term,
        message.index,
        message.commit,
        message.commit_term,
        message.reject_hint,
        message.request_snapshot,
    ] {
        out.put_u64_le(n);
    }
    out.put_slice(context);
    if let Some((meta, data)) = offered {
        put_entry(out, meta.term, meta.index, EntryKind::Normal, &data);
    } else {
        message.entries.iter().for_each(|e| {
            put_entry(out, e.term, e.index, EntryKind::of(e), &e.data);
        });
    }
}

fn put_entry(out: &mut Vec<u8>, term: u64, index: u64, kind: EntryKind, data: &[u8]) {
    // One copy for the head: pushing field by field costs a capacity check each.
    let mut head = [0u8; ENTRY];
    head[..8].copy_from_slice(&term.to_le_bytes());
    head[8..16].copy_from_slice(&index.to_le_bytes());
    head[16] = kind as u8;
    head[17..].copy_from_slice(&(data.len() as u32).to_le_bytes());
    out.put_slice(&head);
    out.put_slice(data);
}

/// What a snapshot's entry holds.
fn covered(snapshot: &Snapshot) -> Vec<u8> {
    let members = snapshot.get_metadata().get_conf_state();
    let mut out = Vec::with_capacity(64 + snapshot.data.len());
    for ids in
        [&members.voters, &members.voters_outgoing, &members.learners, &members.learners_next]
    {
        // As in the write-ahead log, which has such a group no longer than this.
        let ids = &ids[..ids.len().min(usize::from(u8::MAX))];
        out.push(ids.len() as u8);
        ids.iter().for_each(|id| out.extend_from_slice(&id.to_le_bytes()));
    }
    out.extend_from_slice(&snapshot.data);
    out
}

/// The message that `frame` is. Each payload is a copy, for the log keeps them long. Nothing is
/// allocated for a length before that many bytes are seen to be there.
pub fn decode(mut frame: &[u8]) -> Result<Message, CodecError> {
    if frame.len() < HEAD {
        return Err(CodecError::Short("head"));
    }
    let (kind, flags) = (frame.get_u8(), frame.get_u8());
    let unknown = |what, number| CodecError::Unknown { what, number };
    let msg_type = MessageType::try_from(i32::from(kind)).map_err(|_| unknown("type", kind))?;
    if flags & !REJECT != 0 {
        return Err(unknown("flags", flags));
    }
    let (context, entries) = (usize::from(frame.get_u16_le()), frame.get_u32_le() as usize);
    let mut message = Message {
        msg_type: msg_type as i32,
        reject: flags & REJECT != 0,
        to: frame.get_u64_le(),
        from: frame.get_u64_le(),
        term: frame.get_u64_le(),
        log_term: frame.get_u64_le(),
        index: frame.get_u64_le(),
        commit: frame.get_u64_le(),
        commit_term: frame.get_u64_le(),
        reject_hint: frame.get_u64_le(),
        request_snapshot: frame.get_u64_le(),
        ..Message::default()
    };
    if frame.len() < context {
        return Err(CodecError::Short("context"));
    }
    message.context = copy(&mut frame, context);
    if frame.len() / ENTRY < entries {
        return Err(CodecError::Short("entries"));
    }
    message.entries = Vec::with_capacity(entries);
    for _ in 0..entries {
        message.entries.push(entry(&mut frame)?);
    }
    if !frame.is_empty() {
        return Err(CodecError::Long(frame.len()));
    }
    if msg_type == MessageType::MsgSnapshot {
        message.snapshot = Some(snapshot(std::mem::take(&mut message.entries))?);
    }
    Ok(message)
}

/// Takes `len` bytes, which are there.
fn copy(frame: &mut &[u8], len: usize) -> Bytes {
    Bytes::copy_from_slice(frame.split_off(..len).unwrap_or_default())
}

fn entry(frame: &mut &[u8]) -> Result<Entry, CodecError> {
    if frame.len() < ENTRY {
        return Err(CodecError::Short("entries"));
    }
    let (term, index, kind) = (frame.get_u64_le(), frame.get_u64_le(), frame.get_u8());
    let len = frame.get_u32_le() as usize;
    if frame.len() < len {
        return Err(CodecError::Short("entries"));
    }
    let data = copy(frame, len);
    match EntryKind::from_u8(kind) {
        Some(_) => Ok(Entry { entry_type: i32::from(kind), term, index, data, ..Entry::default() }),
        None => Err(CodecError::Unknown { what: "an entry of type", number: kind }),
    }
}

fn snapshot(entries: Vec<Entry>) -> Result<Snapshot, CodecError> {
    let [Entry { term, index: index @ 1.., data, .. }] = &entries[..] else {
        return Err(CodecError::Snapshot);
    };
    let mut data = data.clone();
    let mut ids = || {
        let n = usize::from(data.try_get_u8().ok()?);
        (data.len() / 8 >= n).then(|| (0..n).map(|_| data.get_u64_le()).collect::<Vec<_>>())
    };
    let mut next = || ids().ok_or(CodecError::Short("members"));
    let members = ConfState {
        voters: next()?,
        voters_outgoing: next()?,
        learners: next()?,
        learners_next: next()?,
        // Joint configurations are always left by a change of their own.
        auto_leave: false,
    };
    let metadata = Some(Covered { conf_state: Some(members), index: *index, term: *term });
    Ok(Snapshot { data, metadata })
}

#[cfg(test)]
#[path = "codec_test.rs"]
mod tests;
