//! What is said of groups comes back, and nothing else is believed.

use super::*;
use crate::frame::tests::body;
use proptest::prelude::*;

#[test]
fn a_frame_may_have_several_messages() {
    let one = |group: u64, message: &[u8]| {
        [&group.to_le_bytes()[..], &(message.len() as u32).to_le_bytes(), message].concat()
    };
    let body = [2u32.to_le_bytes().to_vec(), one(7, b"vote"), one(8, b"append")].concat();
    let all = Messages::read(&body).unwrap();
    assert_eq!(all.collect::<Vec<_>>(), [(7, &b"vote"[..]), (8, b"append")]);
}

proptest! {
    #[test]
    fn messages_come_back(
        group in any::<u64>(),
        message in prop::collection::vec(any::<u8>(), 0..9),
    ) {
        let sent = [(group, &message[..])];
        let mut out = Vec::new();
        put_message(&mut out, group, |out| out.extend(&message));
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
