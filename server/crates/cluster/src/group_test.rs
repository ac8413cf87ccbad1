//! What is said of groups comes back, and nothing else is believed.

use super::*;
use crate::frame::tests::body;
use proptest::prelude::*;

#[test]
fn the_end_of_the_last_message_may_follow_the_frame() {
    let mut out = Vec::new();
    put_messages(&mut out, &[(7, b"vote"), (8, b"app")], b"end");
    out.extend_from_slice(b"end");
    let all = Messages::read(body(&out, Kind::Raft)).unwrap();
    assert_eq!(all.collect::<Vec<_>>(), [(7, &b"vote"[..]), (8, b"append")]);
}

proptest! {
    #[test]
    fn messages_come_back(
        sent in prop::collection::vec((any::<u64>(), prop::collection::vec(any::<u8>(), 0..9)), 0..9),
    ) {
        let sent: Vec<_> = sent.iter().map(|(group, message)| (*group, &message[..])).collect();
        let mut out = Vec::new();
        put_messages(&mut out, &sent, b"");
        let read = body(&out, Kind::Raft);
        prop_assert_eq!(Messages::read(read).unwrap().collect::<Vec<_>>(), sent);
        for cut in 0..read.len() {
            prop_assert!(Messages::read(&read[..cut]).is_none());
        }
    }

    #[test]
    fn seats_come_back(
        is_full in any::<bool>(),
        seats in prop::collection::vec(any::<(u64, u64, bool)>(), 0..9),
    ) {
        let sent: Vec<_> =
            seats.iter().map(|&(group, term, leads)| Seat { group, term, leads }).collect();
        let mut out = Vec::new();
        put_seats(&mut out, is_full, &sent);
        let read = body(&out, Kind::Seats);
        let seats = Seats::read(read).unwrap();
        prop_assert_eq!(seats.is_full, is_full);
        prop_assert_eq!(seats.entries().collect::<Vec<_>>(), sent);
        for cut in 0..read.len() {
            prop_assert!(Seats::read(&read[..cut]).is_none());
        }
    }
}
