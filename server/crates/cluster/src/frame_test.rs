//! Frames: what is written is read, and nothing else is believed.

use super::*;
use crate::forward::{Answer, Call, Forward};
use crate::found::{Found, Join};
use crate::group::{self, Messages, Seat, Seats};
use crate::msg::Msg;
use crate::status::Status;
use crate::view::{self, File, FileKind, Piece, View, ViewEnd, ViewId};
use proptest::prelude::*;

const MOST: usize = 1 << 20;

fn whole(bytes: &[u8]) -> Frame<'_> {
    match next(bytes, MOST).unwrap() {
        Next::Frame(Some(frame), used) if used == bytes.len() => frame,
        other => panic!("{other:?}"),
    }
}

/// The body of the one frame in `bytes`, which is of this kind.
pub(crate) fn body(bytes: &[u8], kind: Kind) -> &[u8] {
    let frame = whole(bytes);
    assert!(frame.kind == kind && frame.is_plain());
    frame.bytes
}

fn msg<'a>(payload: &'a [u8], headers: &'a [u8]) -> Msg<'a> {
    Msg {
        account: 7,
        plain: true,
        is_request: true,
        schedules_elsewhere: false,
        is_nats: false,
        gated: <_>::default(),
        leaf: b"",
        to: b"a.b",
        subject: b"a.b",
        reply: b"r",
        headers,
        payload,
    }
}

fn written(msg: &Msg<'_>, queues: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::new();
    msg.put_head(&mut out, queues.iter().copied());
    out.extend_from_slice(msg.headers);
    out.extend_from_slice(msg.payload);
    out
}

#[test]
fn bytes_are_as_documented() {
    let mut out = Vec::new();
    put_account(&mut out, 3, "$G");
    assert_eq!(out[..4], 6u32.to_le_bytes());
    assert_eq!(out[4..8], crc32fast::hash(&out[8..]).to_le_bytes());
    assert_eq!(out[8..], *b"\x08\0\0\0\x06\0\0\0\x03\0\0\0$G");
}

#[test]
fn a_compressed_body_comes_back() {
    let payload = vec![b'x'; 5000];
    let plain = written(&msg(&payload, b"h"), &[b"q"]);
    let mut packed = plain.clone();
    compress(&mut packed, s2::Level::Fast);
    assert!(packed.len() < 500, "{}", packed.len());
    let mut room = Vec::new();
    let body = whole(&packed).body(&mut room).unwrap();
    let (got, queues) = Msg::read(body).unwrap();
    assert_eq!(got, msg(&payload, b"h"));
    assert_eq!(queues.collect::<Vec<_>>(), [b"q"]);
    let mut short = written(&msg(b"xxxxxxxx", b""), &[]);
    let before = short.clone();
    compress(&mut short, s2::Level::Fast);
    assert_eq!(short, before);
}

#[test]
fn unknown_kinds_are_skipped_only_if_they_allow_it() {
    let with = |flags| {
        let mut out = Vec::new();
        put(&mut out, Kind::Ping, [b"", b""], |out| out.push(1));
        out[8..10].copy_from_slice(&[200, flags]);
        let crc = crc32fast::hash(&out[8..]);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    };
    assert_eq!(next(&with(0), MOST), Err(FrameError::UnknownKind(200)));
    assert_eq!(next(&with(SKIPPABLE), MOST), Ok(Next::Frame(None, HEAD + 1)));
}

#[test]
fn a_large_frame_is_refused_by_its_head() {
    let mut out = Vec::new();
    put(&mut out, Kind::Msg, [&vec![0; MOST + 1], b""], |_| ());
    assert_eq!(next(&out, MOST), Err(FrameError::TooLarge { len: MOST + 1, most: MOST }));
}

proptest! {
    #[test]
    fn messages_come_back(
        names in prop::collection::vec("[a-z.]{1,9}", 3),
        queues in prop::collection::vec("[a-z]{1,9}", 0..4),
        payload in prop::collection::vec(any::<u8>(), 0..40),
        (plain, is_request, schedules_elsewhere) in any::<(bool, bool, bool)>(),
        (stream, consumer) in any::<(bool, bool)>(),
    ) {
        let [to, subject, reply] = [0, 1, 2].map(|i| names[i].as_bytes());
        let gated = crate::msg::Gated { stream, consumer };
        let flags =
            Msg { plain, is_request, schedules_elsewhere, gated, ..msg(&payload, b"NATS/1.0") };
        let leaf: &[u8] = if plain { b"edge" } else { b"" };
        let sent = Msg { to, subject, reply, leaf, ..flags };
        let queues: Vec<&[u8]> = queues.iter().map(|q| q.as_bytes()).collect();
        let bytes = written(&sent, &queues);
        for cut in 0..bytes.len() {
            prop_assert!(matches!(next(&bytes[..cut], MOST), Ok(Next::Incomplete(n)) if n > cut));
        }
        let mut room = Vec::new();
        let (got, heard) = Msg::read(whole(&bytes).body(&mut room).unwrap()).unwrap();
        prop_assert_eq!(got, sent);
        prop_assert_eq!(heard.collect::<Vec<_>>(), queues);
    }

    #[test]
    fn interest_comes_back(
        entries in prop::collection::vec(("[a-z]{1,5}(\\.[*a-z]){0,2}", "[a-z]{0,5}", any::<u32>()), 0..9),
    ) {
        let all: Vec<_> = entries.iter().map(|(subject, queue, weight)| Announced {
            subject: subject.as_bytes(), queue: queue.as_bytes(), weight: *weight,
        }).collect();
        let mut out = Vec::new();
        put_interest(&mut out, 9, Phase::End, &all);
        let mut room = Vec::new();
        let heard = Interest::read(whole(&out).body(&mut room).unwrap()).unwrap();
        prop_assert_eq!((heard.account, heard.phase), (9, Phase::End));
        prop_assert_eq!(heard.entries().collect::<Vec<_>>(), all);
    }

    #[test]
    fn a_changed_byte_is_noticed(at in 0usize..70, by in 1u8..) {
        let mut bytes = written(&msg(b"0123456789", b"NATS/1.0\r\n\r\n"), &[b"queue"]);
        let at = at % bytes.len();
        bytes[at] ^= by;
        prop_assert!(!matches!(next(&bytes, MOST), Ok(Next::Frame(..))));
    }

    #[test]
    fn any_body_is_survived(body in prop::collection::vec(any::<u8>(), 0..120)) {
        read_all(&body);
    }

    #[test]
    fn a_body_with_mistakes_is_survived(
        kind in 0..samples().len(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut body = samples()[kind].clone();
        for (at, to) in changes {
            let at = at.index(body.len());
            body[at] = to;
        }
        read_all(&body);
        read_all(&body[..cut.index(body.len())]);
    }
}

/// A good body of each kind that is not JSON.
fn samples() -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    let mut add = |write: &dyn Fn(&mut Vec<u8>)| {
        let mut out = Vec::new();
        write(&mut out);
        all.push(out.split_off(HEAD));
    };
    add(&|out| put_account(out, 1, "A"));
    let one = Announced { subject: b"a.*", queue: b"q", weight: 1 };
    add(&|out| put_interest(out, 1, Phase::Change, &[one, one]));
    add(&|out| *out = written(&msg(b"payload", b"headers"), &[b"q", b"r"]));
    add(&|out| group::put_message(out, 1, |out| out.extend(b"vote")));
    let seat = Seat { group: 1, term: 2, leads: true };
    add(&|out| group::put_seats(out, true, &[seat, seat]));
    let file = File { kind: FileKind::Open, name: "1-2.blk", len: 3, first: 4, last: 5, hash: 6 };
    let id = ViewId { group: 1, view: 2 };
    add(&|out| view::put_view(out, id, 3, 4, &[file, file]));
    add(&|out| {
        Piece { id, place: 0, from: 1, len: 2 }.put_head(out, b"ab");
        out.extend_from_slice(b"ab");
    });
    add(&|out| ViewEnd { id, is_gone: true }.put(out));
    add(&|out| {
        let text = b"text";
        let call = Forward {
            account: Some(1),
            group: 2,
            term: 3,
            ticket: 4,
            call: Call::Pull,
            returned: false,
            tag: text,
            subject: text,
            reply: text,
            client: text,
            headers: text,
            payload: text,
        };
        call.put_head(out);
        out.extend_from_slice(b"texttext");
    });
    all
}

/// Reads it as every kind there is.
fn read_all(body: &[u8]) {
    let _ = Beat::read(body);
    let _ = read_account(body);
    if let Some(interest) = Interest::read(body) {
        interest.entries().for_each(drop);
    }
    if let Some((_, queues)) = Msg::read(body) {
        queues.for_each(drop);
    }
    if let Some(messages) = Messages::read(body) {
        let bytes: usize = messages.map(|(_, message)| 12 + message.len()).sum();
        assert_eq!(bytes + 4, body.len());
    }
    if let Some(seats) = Seats::read(body) {
        assert_eq!(seats.entries().count() * 17 + 5, body.len());
    }
    if let Some(view) = View::read(body) {
        let bytes: usize = view.files().map(|file| 34 + file.name.len()).sum();
        assert_eq!(bytes + 36, body.len());
    }
    let _ = Forward::read(body);
    let _ = Answer::read(body);
    let _ = ViewId::read(body);
    let _ = Piece::read(body);
    let _ = Piece::read_pages(body);
    let _ = ViewEnd::read(body);
    let _ = read_json::<Status>(body);
    let _ = read_json::<Found>(body);
    let _ = read_json::<Join>(body);
}
