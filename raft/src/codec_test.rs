//! Tests of messages as bytes: the layout, that nothing gets lost, and that
//! no bytes of a peer do harm.

use super::*;
use bytes::BytesMut;
use proptest::prelude::*;

fn encoded(message: &Message) -> Bytes {
    let mut out = Vec::new();
    encode(message, &mut out);
    out.into()
}

fn offer() -> Message {
    let members = ConfState {
        voters: vec![1, 2, 3],
        voters_outgoing: vec![1],
        learners: vec![4],
        learners_next: vec![5, u64::MAX],
        auto_leave: false,
    };
    let metadata = Some(Covered { conf_state: Some(members), index: 9, term: 3 });
    Message {
        msg_type: MessageType::MsgSnapshot as i32,
        to: 2,
        from: 1,
        term: 4,
        snapshot: Some(Snapshot { data: Bytes::from_static(b"view"), metadata }),
        ..Message::default()
    }
}

#[test]
fn the_layout_is_what_other_versions_read() {
    let message = Message {
        msg_type: MessageType::MsgAppend as i32,
        to: 2,
        from: 1,
        term: 3,
        log_term: 4,
        index: 5,
        commit: 6,
        commit_term: 7,
        reject_hint: 8,
        request_snapshot: 9,
        reject: true,
        context: Bytes::from_static(b"ctx"),
        entries: vec![Entry {
            entry_type: 2,
            term: 3,
            index: 6,
            data: Bytes::from_static(b"data"),
            ..Entry::default()
        }],
        ..Message::default()
    };
    let mut want = vec![3, 1, 3, 0, 1, 0, 0, 0];
    for n in 2..=9u64 {
        want.extend_from_slice(&n.to_le_bytes());
        if n == 2 {
            want.extend_from_slice(&1u64.to_le_bytes());
        }
    }
    want.extend_from_slice(b"ctx");
    want.extend_from_slice(&[3, 0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0, 0, 0, 0, 0, 2, 4, 0, 0, 0]);
    want.extend_from_slice(b"data");
    let got = encoded(&message);
    assert_eq!(&got[..], &want[..]);
    assert_eq!(decode(&got), Ok(message));
}

#[test]
fn a_snapshot_keeps_index_term_members_and_data() {
    let frame = encoded(&offer());
    assert_eq!(decode(&frame), Ok(offer()));
    for len in 0..frame.len() - b"view".len() {
        assert!(decode(&frame.slice(..len)).is_err(), "cut after {len} bytes");
    }
    let mut nothing = offer();
    nothing.mut_snapshot().mut_metadata().index = 0;
    assert_eq!(decode(&encoded(&nothing)), Err(CodecError::Snapshot));
    nothing.snapshot = None;
    assert_eq!(decode(&encoded(&nothing)), Err(CodecError::Snapshot));
}

#[test]
fn lengths_are_checked_before_memory_is_taken_for_them() {
    let head = |context: u16, entries: u32| {
        let mut frame = BytesMut::from(&encoded(&Message::default())[..]);
        frame[2..4].copy_from_slice(&context.to_le_bytes());
        frame[4..8].copy_from_slice(&entries.to_le_bytes());
        frame
    };
    assert_eq!(decode(&head(0, u32::MAX)), Err(CodecError::Short("entries")));
    assert_eq!(decode(&head(u16::MAX, 0)), Err(CodecError::Short("context")));
    let mut frame = head(0, 1);
    frame.put_slice(&[0; 17]);
    frame.put_u32_le(u32::MAX);
    assert_eq!(decode(&frame), Err(CodecError::Short("entries")));
    let mut frame = head(0, 0);
    frame.put_u8(0);
    assert_eq!(decode(&frame), Err(CodecError::Long(1)));
}

#[test]
fn what_a_newer_version_says_is_refused_by_name() {
    let changed = |at: usize, number: u8| {
        let entries = vec![Entry::default()];
        let mut frame = BytesMut::from(&encoded(&Message { entries, ..Message::default() })[..]);
        frame[at] = number;
        decode(&frame)
    };
    let unknown = |what, number| Err(CodecError::Unknown { what, number });
    assert_eq!(changed(0, 77), unknown("type", 77));
    assert_eq!(changed(1, 2), unknown("flags", 2));
    assert_eq!(changed(HEAD + 16, 3), unknown("an entry of type", 3));
}

prop_compose! {
    fn message()(
        msg_type in (0i32..=18).prop_filter("has its own test", |t| *t != 7),
        numbers in any::<[u64; 9]>(),
        reject in any::<bool>(),
        context in prop::collection::vec(any::<u8>(), 0..20),
        entries in prop::collection::vec(
            (any::<u64>(), any::<u64>(), 0i32..=2, prop::collection::vec(any::<u8>(), 0..50)), 0..5),
    ) -> Message {
        let [to, from, term, log_term, index, commit, commit_term, reject_hint, request_snapshot] =
            numbers;
        let entry = |(term, index, entry_type, data): (_, _, _, Vec<u8>)| {
            Entry { term, index, entry_type, data: data.into(), ..Entry::default() }
        };
        Message {
            msg_type, to, from, term, log_term, index, commit, commit_term, reject_hint,
            request_snapshot, reject, context: context.into(),
            entries: entries.into_iter().map(entry).collect(), ..Message::default()
        }
    }
}

proptest! {
    #[test]
    fn messages_survive_the_way(message in message()) {
        let frame = encoded(&message);
        prop_assert_eq!(decode(&frame.slice(..frame.len() - 1)).ok(), None);
        prop_assert_eq!(decode(&frame), Ok(message));
    }

    /// Damaged bytes are refused or mean something else; they never panic.
    #[test]
    fn any_bytes_can_be_tried(
        message in prop_oneof![message(), Just(offer())],
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..5),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut frame = BytesMut::from(&encoded(&message)[..]);
        for (at, byte) in changes {
            let at = at.index(frame.len());
            frame[at] = byte;
        }
        let _ = decode(&frame);
        frame.truncate(cut.index(frame.len()));
        let _ = decode(&frame);
    }
}
