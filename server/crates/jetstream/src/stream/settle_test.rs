//! Requests see what came before them, and wait for nothing else.

use super::fixture::Bench;
use super::{Completion, Token};
use bytes::Bytes;

/// Commits the next entry alone.
fn commit_one(b: &mut Bench) {
    b.call(|s, cx| s.turn(cx));
    let entry = b.stream.take_entry().unwrap();
    b.log.push(entry.clone());
    let index = b.log.len() as u64;
    b.call(|s, cx| s.apply(index, 1, &entry, cx)).unwrap();
}

/// Requests that were told to go on, with the messages they see.
fn told(b: &mut Bench) -> Vec<(Token, usize)> {
    let seen = b.messages().len();
    let done = b.stream.take_completions().into_iter();
    done.filter(|(_, r)| *r == Ok(Completion::Settled)).map(|(token, _)| (token, seen)).collect()
}

#[test]
fn a_request_waits_for_what_is_in_flight_and_for_nothing_later() {
    let mut b = Bench::new("");
    assert!(b.stream.is_settled());
    b.call(|s, cx| s.settle(1, cx));
    assert_eq!(told(&mut b), [(1, 0)], "nothing to wait for");
    b.send("S.a", &[], "1");
    assert!(!b.stream.is_settled());
    b.call(|s, cx| s.settle(2, cx));
    let first = b.stream.take_entry().unwrap();
    b.send("S.a", &[], "2");
    b.call(|s, cx| s.settle(3, cx));
    assert_eq!(told(&mut b), []);
    b.log.push(first.clone());
    b.call(|s, cx| s.apply(1, 1, &first, cx)).unwrap();
    assert_eq!(told(&mut b), [(2, 1)]);
    commit_one(&mut b);
    assert_eq!(told(&mut b), [(3, 2)]);
    assert!(b.stream.is_settled());
}

#[test]
fn a_request_waits_behind_publishes_that_wait_themselves() {
    let mut b = Bench::new(r#""max_msgs":3,"discard":"new""#);
    for _ in 0..3 {
        b.send("S.a", &[], "x");
    }
    // Whether it fits is known when the others are there.
    b.send("S.a", &[], "one too many");
    assert!(b.stream.has_deferred());
    b.call(|s, cx| s.settle(1, cx));
    b.send("S.a", &[], "and another");
    assert_eq!(told(&mut b), []);
    commit_one(&mut b);
    assert_eq!(told(&mut b), [(1, 3)]);
    assert!(!b.stream.has_deferred());
}

#[test]
fn acks_count_where_they_remove_messages() {
    for (retention, settled) in [("workqueue", false), ("limits", true)] {
        let mut b = Bench::new(&format!(r#""retention":"{retention}""#));
        super::consumer_test::create(&mut b, "c", "", 1);
        b.commit();
        b.publish("S.a", &[], "x");
        let acks = super::consumer_test::pull(&mut b, "c", 1);
        b.stream.take_completions();
        super::consumer_test::ack(&mut b, &acks[0]);
        assert_eq!(b.stream.is_settled(), settled, "{retention}");
        b.call(|s, cx| s.settle(2, cx));
        b.commit();
        assert_eq!(told(&mut b), [(2, usize::from(settled))], "{retention}");
    }
}

#[test]
fn other_subjects_in_flight_do_not_matter_for_the_last_message_of_one() {
    let mut b = Bench::new("");
    b.publish("S.a", &[], "1");
    b.send("S.b", &[], "2");
    assert!(b.stream.is_settled_for(b"S.a") && !b.stream.is_settled_for(b"S.b"));
    b.stream.purge(&super::Purge { filter: Bytes::from_static(b"S.x"), ..Default::default() }, 1);
    assert!(!b.stream.is_settled_for(b"S.a"), "a purge may concern any subject");
}

#[test]
fn patience_ends_and_a_full_disk_is_not_waited_for() {
    let mut b = Bench::new("");
    b.send("S.a", &[], "1");
    b.call(|s, cx| s.settle(1, cx));
    assert_eq!(told(&mut b), []);
    b.now = b.stream.next_deadline().unwrap();
    b.call(|s, cx| s.on_timer(cx));
    assert_eq!(told(&mut b), [(1, 0)]);
    b.facts.server_full = true;
    b.call(|s, cx| s.settle(2, cx));
    assert_eq!(told(&mut b), [(2, 0)]);
}

#[test]
fn nobody_waits_for_a_stream_that_stopped() {
    let mut b = Bench::new("");
    b.send("S.a", &[], "1");
    b.call(|s, cx| s.settle(1, cx));
    b.stream.poison("a test".to_owned());
    assert_eq!(
        b.stream.take_completions(),
        [(1, Err(crate::error::stream_store_failed("a test")))]
    );
    assert!(b.stream.is_settled());
}

#[test]
fn publishers_whose_messages_are_logged_are_not_refused_when_the_stream_stops() {
    let mut b = Bench::new("");
    b.send("S.a", &[], "1");
    b.send("S.a", &[], "2");
    b.call(|s, cx| s.apply(1, 1, &"what no stream has logged".into(), cx)).unwrap_err();
    // A restart or another replica applies them, and a retry would store them twice.
    assert_eq!(b.answers(), [""; 0]);
    assert!(b.stream.poisoned().is_some_and(|why| why.contains("log index 1")));
}
