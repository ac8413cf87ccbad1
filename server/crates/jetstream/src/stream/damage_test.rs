//! A message that is damaged on disk costs that message: everybody goes on behind
//! it, and it is named.

use super::consumer_test::{create, done, pull};
use super::fixture::{Bench, config, identity};
use super::{Completion, Stream};
use crate::effect::Effect;
use bytes::Bytes;
use gust_storage::disk::hostile::HostileDisk;
use gust_storage::disk::{Disk, OpenMode};
use gust_storage::store::file::{FileOptions, FileStore};
use std::sync::Arc;

/// Five messages on a disk, not in memory; the bits of the third are turned by
/// [`damage`].
fn five(json: &str) -> (Bench, HostileDisk) {
    let disk = HostileDisk::new(1);
    let store = FileStore::open(Arc::new(disk.clone()), "s", FileOptions::default()).unwrap().0;
    let mut b = Bench::new(json);
    b.stream = Stream::new(identity(), config("S", json), Box::new(store));
    b.call(|s, cx| s.lead(1, cx));
    for (subject, payload) in
        [("S.a", "one"), ("S.b", "two"), ("S.a", "three"), ("S.b", "four"), ("S.a", "five")]
    {
        b.publish(subject, &[], payload);
    }
    (b, disk)
}

fn damage(b: &mut Bench, disk: &HostileDisk, payload: &str) {
    let file = b.stream.store_mut().as_file().unwrap();
    let done = file.begin_checkpoint(9, 1, b"x").unwrap().run().unwrap();
    file.finish_checkpoint(done);
    file.release_caches();
    for f in disk.list("s").unwrap().iter().filter(|f| f.name.ends_with(".blk")) {
        let path = format!("s/{}", f.name);
        let mut bytes = vec![0; f.len as usize];
        disk.open(&path, OpenMode::Read).unwrap().read_exact_at(&mut bytes, 0).unwrap();
        let at = bytes.windows(payload.len()).position(|w| w == payload.as_bytes());
        if let Some(at) = at {
            disk.flip_bit(&path, at as u64, 0).unwrap();
            return;
        }
    }
    panic!("{payload} is not on disk");
}

/// Stream sequences of ack subjects.
fn seqs(acks: &[Bytes]) -> Vec<String> {
    acks.iter().map(|a| String::from_utf8_lossy(a).split('.').nth(5).unwrap().to_owned()).collect()
}

/// Whether an advisory names the damage.
fn is_told(b: &Bench) -> bool {
    let named = |p: &[u8]| String::from_utf8_lossy(p).contains("damaged on disk");
    b.fx.iter().any(|e| matches!(e, Effect::Advise { payload, .. } if named(payload)))
}

#[test]
fn consumers_go_on_behind_it() {
    for (more, wanted) in [
        ("", &["1", "2", "4", "5"][..]),
        (r#","filter_subject":"S.a""#, &["1", "5"]),
        (r#","filter_subject":"S.*""#, &["1", "2", "4", "5"]),
        (r#","filter_subjects":["S.a","S.c"]"#, &["1", "5"]),
        (r#","deliver_policy":"by_start_sequence","opt_start_seq":3"#, &["4", "5"]),
    ] {
        let (mut b, disk) = five("");
        damage(&mut b, &disk, "three");
        create(&mut b, "c", more, 1);
        assert_eq!(done(&mut b).len(), 1, "{more}");
        b.fx.clear();
        let acks = pull(&mut b, "c", 5);
        assert_eq!(seqs(&acks), wanted, "{more}");
        assert_eq!(b.stream.poisoned(), None);
        assert_eq!(b.stream.state_info(false).lost.unwrap().msgs, [3]);
        b.publish("S.a", &[], "six");
        assert_eq!(b.messages_but(3).len(), 5, "{more}");
    }
}

#[test]
fn what_cannot_be_counted_for_now_is_not_passed_over() {
    let (mut b, disk) = five("");
    damage(&mut b, &disk, "one");
    disk.crash_at(disk.ops());
    assert!(disk.sync_dir("s").is_err(), "reads fail from here on");
    let more = r#","filter_subject":"S.a","deliver_policy":"by_start_sequence","opt_start_seq":3"#;
    create(&mut b, "c", more, 1);
    let Ok(Completion::Consumer { info, .. }) = done(&mut b).remove(0).1 else { panic!("refused") };
    // With none pending it would go on at the end of the stream.
    assert!(info.num_pending >= 2, "3 and 5 are to come: {info:?}");
}

#[test]
fn nothing_is_pending_behind_the_last_one_that_can_be_read() {
    for policy in ["all", "last_per_subject"] {
        let (mut b, disk) = five("");
        damage(&mut b, &disk, "five");
        for name in ["first", "second"] {
            let more = format!(r#","deliver_policy":"{policy}","filter_subject":"S.>""#);
            create(&mut b, name, &more, 1);
            done(&mut b);
            let acks = pull(&mut b, name, 5);
            assert!(acks.last().unwrap().ends_with(b".0"), "{policy} {name}: {acks:?}");
        }
    }
}

#[test]
fn one_that_is_damaged_after_its_delivery_is_not_awaited() {
    let (mut b, disk) = five("");
    create(&mut b, "c", r#","ack_wait":1000000000"#, 1);
    done(&mut b);
    assert_eq!(pull(&mut b, "c", 5).len(), 5);
    damage(&mut b, &disk, "three");
    b.now += 2_000_000_000;
    b.call(|s, cx| s.on_timer(cx));
    assert!(b.call(|s, cx| s.pull("c", Bytes::from_static(b"p"), b"", b"5", cx)));
    b.commit();
    assert!(is_told(&b));
    let again = b.fx.iter().filter(|e| matches!(e, Effect::Publish(p) if p.to == "p")).count();
    assert_eq!(again, 4);
}

#[test]
fn a_consumer_may_begin_at_it_and_nobody_stops() {
    let (mut b, disk) = five("");
    damage(&mut b, &disk, "five");
    for (i, policy) in ["last", "last_per_subject", "new"].iter().enumerate() {
        let more = format!(r#","deliver_policy":"{policy}","filter_subject":"S.>""#);
        create(&mut b, policy, &more, i as u64 + 1);
        assert!(done(&mut b)[0].1.is_ok(), "{policy}");
    }
    b.publish("S.a", &[], "six");
    assert_eq!(seqs(&pull(&mut b, "last", 5)), ["6"]);
    assert_eq!(seqs(&pull(&mut b, "last_per_subject", 5)), ["4", "6"]);
    assert_eq!(seqs(&pull(&mut b, "new", 5)), ["6"]);
}

#[test]
fn gets_name_it_and_never_give_an_older_value() {
    let (mut b, disk) = five("");
    damage(&mut b, &disk, "five");
    for body in [r#"{"last_by_subj":"S.a"}"#, r#"{"last_by_subj":"S.>"}"#, r#"{"seq":5}"#] {
        let r = crate::json::parse_lenient(body.as_bytes()).unwrap();
        let e = b.stream.msg_get(&r).unwrap_err();
        assert!(e.to_string().contains("message 5 cannot be read"), "{body}: {e}");
    }
    b.fx.clear();
    let reply = Bytes::from_static(b"r");
    let from = br#"{"seq":3,"batch":10}"#;
    b.call(|s, cx| s.direct_get(b"", b"", from, &reply, cx));
    assert_eq!(b.answers(), ["three", "four", ""], "the batch ends before it");
}

#[test]
fn it_can_be_removed_in_every_way() {
    for json in ["", r#""max_msgs":5"#, r#""max_msgs_per_subject":3"#] {
        let (mut b, disk) = five(json);
        damage(&mut b, &disk, "one");
        b.publish("S.a", &[], "six");
        assert_eq!(b.stream.poisoned(), None, "{json}");
        b.call(|s, _| s.delete_msg(1, false, 7));
        b.commit();
        assert_eq!(b.stream.poisoned(), None, "{json}");
        assert_eq!(b.stream.state_info(false).lost, None, "{json}");
        assert_eq!(b.messages().first().map(String::as_str), Some("S.b=two@2"), "{json}");
    }
}
