//! Consumers inside their stream: what acks remove, and when answers come.

use super::fixture::{Bench, START};
use super::{Completion, Cx, Purge, Token};
use crate::config::{AccountLimits, ServerLimits};
use crate::consumer::Stop;
use crate::effect::{Effect, Interest};
use crate::error::ApiError;
use bytes::Bytes;
use std::cell::Cell;
use std::collections::BTreeSet;

pub(super) type Done = Vec<(Token, Result<Completion, ApiError>)>;

pub fn create(b: &mut Bench, name: &str, more: &str, token: Token) {
    let body = format!(
        r#"{{"stream_name":"S","config":{{"name":"{name}","durable_name":"{name}",
            "ack_policy":"explicit"{more}}}}}"#
    );
    let request = crate::json::parse_lenient(body.as_bytes()).unwrap();
    let (server, account) = (ServerLimits::default(), AccountLimits::NONE);
    b.call(|s, cx| s.create_consumer(request, server, account, token, cx));
}

pub(super) fn done(b: &mut Bench) -> Done {
    b.commit();
    b.stream.take_completions()
}

/// Pulls `n` messages; their ack subjects.
pub fn pull(b: &mut Bench, name: &str, n: usize) -> Vec<Bytes> {
    b.fx.clear();
    let body = n.to_string();
    assert!(b.call(|s, cx| s.pull(name, Bytes::from_static(b"p"), b"", body.as_bytes(), cx)));
    b.commit();
    let reply = |e: Effect| match e {
        Effect::Publish(p) if p.to == "p" && !p.reply.is_empty() => Some(p.reply),
        _ => None,
    };
    b.fx.drain(..).filter_map(reply).collect()
}

pub fn ack(b: &mut Bench, subject: &Bytes) {
    assert!(b.call(|s, cx| s.ack(subject, &Bytes::from_static(b"done"), b"+ACK", cx)));
}

fn confirmed(b: &mut Bench) -> usize {
    let n = b.fx.iter().filter(|e| matches!(e, Effect::Publish(p) if p.to == "done")).count();
    b.fx.clear();
    n
}

#[test]
fn a_conditional_publish_behind_an_ack_sees_what_it_removes() {
    let mut b = Bench::new(r#""retention":"workqueue""#);
    create(&mut b, "w", "", 1);
    done(&mut b);
    b.publish("S.a", &[], "1");
    let acks = pull(&mut b, "w", 1);
    ack(&mut b, &acks[0]);
    b.call(|s, cx| s.turn(cx));
    b.send("S.a", &["Nats-Expected-Last-Subject-Sequence: 1"], "no");
    b.send("S.a", &["Nats-Expected-Last-Subject-Sequence: 0"], "2");
    b.commit();
    assert_eq!(b.messages(), ["S.a=2@2"]);
}

#[test]
fn a_work_queue_forgets_what_is_acked_and_confirms_after_the_commit() {
    let mut b = Bench::new(r#""retention":"workqueue""#);
    create(&mut b, "w", "", 1);
    assert_eq!(done(&mut b).len(), 1);
    b.publish("S.a", &[], "1");
    b.publish("S.b", &[], "2");
    let acks = pull(&mut b, "w", 2);
    assert_eq!(acks.len(), 2);
    ack(&mut b, &acks[1]);
    assert_eq!((confirmed(&mut b), b.messages().len()), (0, 2), "not before it is logged");
    b.commit();
    assert_eq!(confirmed(&mut b), 1);
    assert_eq!(b.messages(), ["S.a=1@1"]);
    ack(&mut b, &acks[1]);
    b.commit();
    assert_eq!(confirmed(&mut b), 1, "acking again is confirmed as well");
}

#[test]
fn an_interest_stream_keeps_what_somebody_still_needs() {
    let mut b = Bench::new(r#""retention":"interest""#);
    create(&mut b, "all", "", 1);
    create(&mut b, "some", r#","filter_subject":"S.a""#, 2);
    assert_eq!(done(&mut b).len(), 2);
    for s in ["S.a", "S.b", "S.a"] {
        b.publish(s, &[], "x");
    }
    for a in pull(&mut b, "all", 3) {
        ack(&mut b, &a);
    }
    b.commit();
    assert_eq!(b.messages(), ["S.a=x@1", "S.a=x@3"]);
    let acks = pull(&mut b, "some", 2);
    ack(&mut b, &acks[0]);
    b.commit();
    assert_eq!(b.messages(), ["S.a=x@3"]);
    b.call(|s, cx| s.delete_consumer("some", 3, cx));
    assert_eq!(done(&mut b), [(3, Ok(Completion::Done))]);
    assert_eq!(b.messages().len(), 0, "nobody else needs it");
    b.call(|s, cx| s.delete_consumer("some", 4, cx));
    assert_eq!(done(&mut b), [(4, Err(crate::error::consumer_not_found()))]);
}

#[test]
fn the_answer_to_a_creation_is_from_before_delivery() {
    let mut b = Bench::new("");
    for _ in 0..3 {
        b.publish("S.a", &[], "x");
    }
    create(&mut b, "p", r#","deliver_subject":"out""#, 1);
    let [(1, Ok(Completion::Consumer { name, info }))] = &done(&mut b)[..] else { panic!() };
    assert_eq!((name.as_str(), info.num_pending, info.delivered.consumer), ("p", 3, 0));
    let sent = b.fx.iter().filter(|e| matches!(e, Effect::Publish(p) if p.to == "out")).count();
    assert_eq!(sent, 3);
}

#[test]
fn creations_in_one_turn_see_each_other() {
    let mut b = Bench::new(r#""retention":"workqueue""#);
    create(&mut b, "one", r#","filter_subject":"S.a""#, 1);
    create(&mut b, "two", r#","filter_subject":"S.*""#, 2);
    let all = done(&mut b);
    assert!(matches!(all[0], (1, Ok(Completion::Consumer { .. }))));
    assert_eq!(all[1], (2, Err(crate::error::consumer_wq_consumer_not_unique())));
}

#[test]
fn only_those_whose_filter_matches_wake_up() {
    let mut b = Bench::new("");
    create(&mut b, "a", r#","filter_subject":"S.a","deliver_subject":"to.a""#, 1);
    create(&mut b, "w", r#","filter_subjects":["S.b.*","S.c"],"deliver_subject":"to.w""#, 2);
    done(&mut b);
    b.fx.clear();
    for s in ["S.a", "S.b.x", "S.c", "S.d"] {
        b.publish(s, &[], "");
    }
    let to = |e: &Effect| match e {
        Effect::Publish(p) => Some(String::from_utf8(p.to.to_vec()).unwrap()),
        _ => None,
    };
    let sent: Vec<_> = b.fx.iter().filter_map(to).collect();
    assert_eq!(sent, ["to.a", "to.w", "to.w"]);
}

/// Counts who asks.
#[derive(Default)]
struct Asked(Cell<usize>);

impl Interest for Asked {
    fn has(&self, _: &[u8]) -> bool {
        true
    }
    fn has_group(&self, _: &[u8], _: &[u8]) -> bool {
        self.0.set(self.0.get() + 1);
        true
    }
}

#[test]
fn only_those_who_deliver_there_look_when_interest_changes() {
    let mut b = Bench::new("");
    for i in 0..50 {
        create(&mut b, &format!("c{i}"), &format!(r#","deliver_subject":"d.{}.x""#, i % 25), i);
    }
    done(&mut b);
    for (changed, looks) in [
        (&["d.7.x"][..], 2),
        (&["d.7", "e", "d.*"], 0),
        (&["d.*.x", ">", "d.7.x"], 50),
        (&["d.7.*", "d.7.x", "d.8.x"], 4),
    ] {
        let asked = Asked::default();
        let changed = changed.iter().map(|s| Bytes::from_static(s.as_bytes())).collect();
        b.call(|s, cx| {
            s.on_interest(&changed, &mut Cx { interest: &asked, fx: &mut *cx.fx, ..*cx })
        });
        assert_eq!(asked.0.get(), looks, "{changed:?}");
    }
}

#[test]
fn an_unused_consumer_goes_and_this_is_told() {
    let mut b = Bench::new("");
    create(&mut b, "e", r#","inactive_threshold":1000000000"#, 1);
    done(&mut b);
    b.fx.clear();
    b.now = START + 5_000_000_000;
    b.call(|s, cx| s.on_timer(cx));
    b.commit();
    assert_eq!(b.stream.consumers().count(), 0);
    let told = b.fx.iter().any(|e| {
        matches!(e, Effect::Advise { subject, .. }
            if subject == "$JS.EVENT.ADVISORY.CONSUMER.DELETED.S.e")
    });
    assert!(told, "{:?}", b.fx);
}

#[test]
fn a_replicated_delivery_is_sent_when_it_is_logged() {
    let mut b = Bench::new("");
    let mut c = b.stream.config().clone();
    c.num_replicas = 3;
    b = Bench::with(c);
    create(&mut b, "r", "", 1);
    done(&mut b);
    b.publish("S.a", &[], "x");
    b.fx.clear();
    b.call(|s, cx| s.pull("r", Bytes::from_static(b"p"), b"", b"1", cx));
    b.call(|s, cx| s.turn(cx));
    let entry = b.stream.take_entry().unwrap();
    assert_eq!(b.fx.len(), 0);
    b.log.push(entry.clone());
    let index = b.log.len() as u64;
    b.call(|s, cx| s.apply(index, 1, &entry, cx)).unwrap();
    assert_eq!(b.fx.len(), 1);
}

#[test]
fn deliveries_pause_while_too_many_wait_for_the_log() {
    let mut config = Bench::new("").stream.config().clone();
    config.num_replicas = 3;
    let mut b = Bench::with(config);
    create(&mut b, "r", "", 1);
    done(&mut b);
    let payload = "x".repeat(32 << 10);
    (0..600).for_each(|_| drop(b.publish("S.a", &[], &payload)));
    b.fx.clear();
    b.call(|s, cx| s.pull("r", Bytes::from_static(b"p"), b"", b"600", cx));
    while b.call(|s, cx| s.turn(cx)) {}
    let most = super::turn::MAX_HELD;
    assert!((most..most + 65 * payload.len()).contains(&b.stream.waiting_bytes()));
    b.commit();
    assert_eq!((b.fx.len(), b.stream.waiting_bytes()), (600, 0));
}

#[test]
fn a_replicated_consumer_ends_requests_behind_their_messages() {
    let mut config = Bench::new("").stream.config().clone();
    config.num_replicas = 3;
    let mut b = Bench::with(config);
    create(&mut b, "r", "", 1);
    done(&mut b);
    b.publish("S.a", &[], "x");
    b.fx.clear();
    let sent = |b: &Bench| {
        let out = b.fx.iter().filter_map(|e| match e {
            Effect::Publish(p) if p.to == "p" => Some(!p.payload.is_empty()),
            _ => None,
        });
        out.collect::<Vec<_>>()
    };
    let small = br#"{"batch":1,"max_bytes":1,"expires":1000000000}"#;
    b.call(|s, cx| s.pull("r", Bytes::from_static(b"p"), b"", small, cx));
    b.call(|s, cx| s.turn(cx));
    assert_eq!(sent(&b), [false], "nothing is to be logged");
    b.fx.clear();
    let three = br#"{"batch":3,"expires":1000000000}"#;
    b.call(|s, cx| s.pull("r", Bytes::from_static(b"p"), b"", three, cx));
    b.call(|s, cx| s.turn(cx));
    b.now += 2_000_000_000;
    b.call(|s, cx| s.on_timer(cx));
    assert!(sent(&b).is_empty());
    b.commit();
    assert_eq!(sent(&b), [true, false]);
}

#[test]
fn resetting_completes_when_it_is_logged() {
    let mut b = Bench::new("");
    create(&mut b, "r", "", 1);
    b.publish("S.a", &[], "x");
    pull(&mut b, "r", 1);
    b.stream.take_completions();
    b.call(|s, cx| s.reset_consumer("r", 0, 7, cx));
    assert_eq!(b.stream.take_completions(), []);
    assert_eq!(done(&mut b), [(7, Ok(Completion::Reset(1)))]);
    b.call(|s, cx| s.reset_consumer("none", 0, 8, cx));
    assert_eq!(done(&mut b), [(8, Err(crate::error::consumer_not_found()))]);
}

#[test]
fn whoever_waits_for_a_consumer_is_told_when_its_leader_ends() {
    let ends: [fn(&mut Bench); 3] = [
        |b| b.call(|s, cx| s.stop(Stop::StepDown, cx)),
        |b| b.call(|s, cx| s.stop(Stop::Shutdown, cx)),
        |b| b.stream.poison("damage".to_owned()),
    ];
    for (n, end) in ends.into_iter().enumerate() {
        let mut b = Bench::new("");
        create(&mut b, "r", "", 1);
        done(&mut b);
        b.call(|s, cx| s.reset_consumer("r", 0, 2, cx));
        b.call(|s, cx| s.pause_consumer("r", None, 3, cx));
        b.call(|s, cx| s.delete_consumer("r", 4, cx));
        b.call(|s, cx| s.settle(5, cx));
        end(&mut b);
        let told = b.stream.take_completions();
        assert!(told.iter().all(|(_, result)| result.is_err()), "end {n}: {told:?}");
        let tokens: BTreeSet<Token> = told.iter().map(|(token, _)| *token).collect();
        assert_eq!(tokens, BTreeSet::from([2, 3, 4, 5]), "end {n}");
    }
}

#[test]
fn who_resets_a_consumer_that_is_deleted_just_then_is_told() {
    let mut b = Bench::new("");
    create(&mut b, "r", "", 1);
    done(&mut b);
    b.call(|s, cx| s.delete_consumer("r", 2, cx));
    b.call(|s, cx| s.reset_consumer("r", 0, 3, cx));
    let told = done(&mut b);
    assert!(told.contains(&(3, Err(crate::error::consumer_not_found()))), "{told:?}");
}

/// The status a pull of `name` with `headers` is answered with.
fn refusal(b: &mut Bench, name: &str, headers: &'static str) -> Option<Bytes> {
    b.fx.clear();
    let reply = Bytes::from_static(b"p");
    b.call(|s, cx| s.pull(name, reply, headers.as_bytes(), b"1", cx));
    b.fx.drain(..).find_map(|e| match e {
        Effect::Publish(p) if p.to == "p" => Some(p.headers),
        _ => None,
    })
}

#[test]
fn pulls_are_refused_by_kind_first_and_then_by_api_level() {
    let mut b = Bench::new("");
    create(&mut b, "pull", "", 1);
    create(&mut b, "push", r#","deliver_subject":"d""#, 2);
    assert_eq!(done(&mut b).len(), 2);
    let (known, future) = (
        "NATS/1.0\r\nNats-Required-Api-Level: 5\r\n\r\n",
        "NATS/1.0\r\nNats-Required-Api-Level: 99\r\n\r\n",
    );
    let level = "NATS/1.0 412 Required Api Level\r\n\r\n";
    let push = "NATS/1.0 409 Consumer is push based\r\n\r\n";
    assert_eq!(refusal(&mut b, "pull", future).unwrap(), level);
    assert_eq!(refusal(&mut b, "pull", known), None);
    assert_eq!(refusal(&mut b, "push", future).unwrap(), push);
}

#[test]
fn pausing_is_a_feature_of_level_one() {
    let mut b = Bench::new("");
    create(&mut b, "c", "", 1);
    done(&mut b);
    let level = |b: &Bench| {
        b.stream.consumer("c").unwrap().config().metadata.get("_nats.req.level").unwrap().to_owned()
    };
    assert_eq!(level(&b), "0");
    let until = crate::time::Time::from_nanos(START * 2);
    b.call(|s, cx| s.pause_consumer("c", Some(until), 2, cx));
    done(&mut b);
    assert_eq!(level(&b), "1");
    b.call(|s, cx| s.pause_consumer("c", None, 3, cx));
    done(&mut b);
    assert_eq!(level(&b), "0");
}

#[test]
fn message_zero_is_never_there() {
    let mut b = Bench::new("");
    b.publish("S.a", &[], "x");
    b.stream.delete_msg(0, false, 4);
    let why = crate::error::stream_msg_delete_failed("no message found");
    assert_eq!(done(&mut b), [(4, Err(why))]);
    assert_eq!(b.messages().len(), 1);
}

#[test]
fn an_ephemeral_consumer_shows_its_threshold_and_is_not_created_twice() {
    let ask = |action: &str| {
        let body = format!(
            r#"{{"stream_name":"S","action":"{action}","config":{{"name":"e","ack_policy":"explicit"}}}}"#
        );
        crate::json::parse_lenient(body.as_bytes()).unwrap()
    };
    let limits = (ServerLimits::default(), AccountLimits::NONE);
    let mut b = Bench::new("");
    b.call(|s, cx| s.create_consumer(ask("create"), limits.0, limits.1.clone(), 1, cx));
    done(&mut b);
    assert_eq!(b.stream.consumer("e").unwrap().config().inactive_threshold, 5_000_000_000);
    b.call(|s, cx| s.create_consumer(ask("create"), limits.0, limits.1.clone(), 2, cx));
    assert_eq!(done(&mut b), [(2, Err(crate::error::consumer_already_exists()))]);
    b.call(|s, cx| s.create_consumer(ask(""), limits.0, limits.1.clone(), 3, cx));
    assert!(matches!(done(&mut b)[..], [(3, Ok(Completion::Consumer { .. }))]));
    assert_eq!(b.stream.consumer("e").unwrap().config().inactive_threshold, 5_000_000_000);
}

#[test]
fn a_job_is_done_also_if_its_consumer_wants_others_by_now() {
    let mut b = Bench::new(r#""retention":"workqueue""#);
    create(&mut b, "one", r#","filter_subjects":["S.a","S.b"]"#, 1);
    done(&mut b);
    for subject in ["S.a", "S.b", "S.b"] {
        b.publish(subject, &[], "x");
    }
    let acks = pull(&mut b, "one", 3);
    create(&mut b, "one", r#","filter_subjects":["S.a"]"#, 2);
    create(&mut b, "two", r#","filter_subject":"S.b""#, 3);
    done(&mut b);
    assert_eq!(b.messages().len(), 3, "none is acked yet");
    ack(&mut b, &acks[1]);
    b.commit();
    assert_eq!(b.messages(), ["S.a=x@1", "S.b=x@3"]);
    assert_eq!(pull(&mut b, "two", 3).len(), 1, "the job that is done does not come again");
}

#[test]
fn what_awaits_its_ack_stays_when_its_consumer_wants_others() {
    let mut b = Bench::new(r#""retention":"interest""#);
    create(&mut b, "one", r#","filter_subjects":["S.a","S.b"]"#, 1);
    done(&mut b);
    b.publish("S.b", &[], "x");
    b.publish("S.b", &[], "x");
    let acks = pull(&mut b, "one", 1);
    create(&mut b, "one", r#","filter_subjects":["S.a"]"#, 2);
    done(&mut b);
    assert_eq!(b.messages(), ["S.b=x@1"], "only the other one is nobody's");
    ack(&mut b, &acks[0]);
    b.commit();
    assert_eq!(b.messages().len(), 0);
}

#[test]
fn acks_of_memory_consumers_free_messages_once_interest_keeps_them() {
    let mut b = Bench::new("");
    let start = b.stream.config().clone();
    create(&mut b, "mem", r#","mem_storage":true"#, 1);
    done(&mut b);
    for _ in 0..4 {
        b.publish("S.a", &[], "x");
    }
    let acks = pull(&mut b, "mem", 3);
    ack(&mut b, &acks[0]);
    b.commit();
    assert_eq!(b.messages().len(), 4);
    let interest = crate::config::RetentionPolicy::Interest;
    let changed = crate::config::StreamConfig { retention: interest, ..start.clone() };
    b.call(|s, cx| s.update_config(changed, 2, cx));
    done(&mut b);
    assert_eq!(b.messages().len(), 3, "what was acked before goes as well");
    for a in &acks[1..] {
        ack(&mut b, a);
    }
    b.commit();
    assert_eq!(b.messages(), ["S.a=x@4"]);
    assert_eq!(pull(&mut b, "mem", 4).len(), 1, "nothing is delivered twice");
    let replica = b.replica(start);
    assert_eq!(replica.state_hash().unwrap(), b.stream.state_hash().unwrap());
}

#[test]
fn a_stream_without_a_limit_takes_as_many_consumers_as_the_server_says() {
    // (server, account, stream) and how many fit.
    for (server, account, stream, fit) in
        [(2, -1, -1, 2), (2, -1, 3, 3), (2, 4, -1, 4), (2, 1, 3, 1), (-1, -1, -1, 5), (2, 4, 3, 3)]
    {
        let mut config = super::fixture::config("S", "");
        config.max_consumers = stream;
        let mut b = Bench::with(config);
        let server = ServerLimits { max_consumers: server, ..ServerLimits::default() };
        let account = AccountLimits { max_consumers: account, ..AccountLimits::NONE };
        let mut made = 0;
        for i in 0..5 {
            let body = format!(
                r#"{{"stream_name":"S","config":{{"name":"c{i}","ack_policy":"explicit"}}}}"#
            );
            let request = crate::json::parse_lenient(body.as_bytes()).unwrap();
            b.call(|s, cx| s.create_consumer(request, server, account.clone(), 1, cx));
            match &done(&mut b)[..] {
                [(1, Ok(_))] => made += 1,
                other => assert_eq!(other, [(1, Err(crate::error::maximum_consumers_limit()))]),
            }
        }
        assert_eq!(made, fit, "{server:?} {account:?} {stream}");
    }
}

#[test]
fn only_changes_of_consumers_and_configuration_are_told_as_such() {
    let mut b = Bench::new("");
    create(&mut b, "c", "", 1);
    create(&mut b, "gone", r#","inactive_threshold":1000000000"#, 2);
    done(&mut b);
    assert_eq!(b.stream.take_changed(), ["c", "gone"]);
    for _ in 0..4 {
        b.publish("S.a", &[], "x");
    }
    let acks = pull(&mut b, "c", 2);
    ack(&mut b, &acks[0]);
    b.call(|s, _| s.delete_msg(3, false, 3));
    b.call(|s, _| s.purge(&Purge { seq: 3, ..Purge::default() }, 4));
    assert_eq!(done(&mut b).len(), 2);
    assert_eq!(b.stream.take_changed(), [""; 0]);
    let config = b.stream.config().clone();
    b.call(|s, cx| s.update_config(config, 5, cx));
    b.call(|s, cx| s.delete_consumer("c", 6, cx));
    done(&mut b);
    assert_eq!(b.stream.take_changed(), ["", "c"]);
    // Nobody asked for this one's end.
    b.now += 10_000_000_000;
    b.call(|s, cx| s.on_timer(cx));
    done(&mut b);
    assert_eq!(b.stream.take_changed(), ["gone"]);
}
