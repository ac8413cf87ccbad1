//! What becomes of a stream, of those who wait for it and of what its account has booked
//! when the log or a checkpoint fails, or while it is away.

use crate::assets::Asset;
use crate::call::{StreamCall, StreamMail};
use crate::engine::{Engine, Input};
use crate::io::{Io, JobDone, Output, Outputs};
use crate::member::Member;
use crate::store::Stores;
use crate::unused::Unused;
use bytes::{Bytes, BytesMut};
use gust_jetstream::config::StreamConfig;
use gust_jetstream::effect::{Effect, Nobody};
use gust_jetstream::stream::{Cx, Identity, LONG, Purge, Stream};
use gust_raft::{Group, Restored};
use gust_storage::disk::hostile::HostileDisk;
use gust_storage::record::{self, MessageView};
use gust_storage::store::memory::MemoryStore;
use gust_storage::store::{StoreError, StreamStore};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

const GROUP: u64 = 16;

/// A stream with one message; `memory`: its log is not kept.
fn member(memory: bool) -> Member<Nobody> {
    let mut store = MemoryStore::new();
    let message = MessageView { seq: 1, ts: 1, subject: b"s", headers: b"", payload: b"x" };
    let mut raw = BytesMut::new();
    record::put_message(&mut raw, &message);
    store.append(&message, &raw).unwrap();
    let config = StreamConfig { name: "S".to_owned(), ..StreamConfig::default() };
    let stream = Stream::new(Identity::default(), config, Box::new(store));
    let group = Group::single(GROUP, Restored::default()).unwrap();
    Member::new(stream, group, Arc::new(Nobody), memory)
}

#[derive(Default)]
struct Shard {
    engine: Engine<Nobody>,
    out: Outputs<Nobody>,
}

impl Shard {
    /// Takes `input` in, has a turn, and gives back what is to be done.
    fn input(&mut self, input: Input<Nobody>) -> Vec<Output<Nobody>> {
        let io = &mut Io { around: &Nobody, out: &mut self.out };
        self.engine.input(io, input);
        self.engine.turn(io);
        std::iter::from_fn(|| self.out.take()).collect()
    }
}

/// Purges the stream; whether that is done.
fn purge() -> (Input<Nobody>, Receiver<bool>) {
    let (tx, rx) = channel();
    let visit = move |member: &mut Member<Nobody>, io: &mut Io<'_, Nobody>| {
        let purge = |s: &mut Stream, token, _: &mut Cx<'_>| s.purge(&Purge::default(), token);
        member.call(io, purge, move |_, _, result| tx.send(result.is_ok()).unwrap());
    };
    (Input::Visit(GROUP, Box::new(visit)), rx)
}

fn log(outputs: Vec<Output<Nobody>>) -> Option<Vec<(u64, gust_raft::Ticket)>> {
    outputs.into_iter().find_map(|o| match o {
        Output::Log(submission) => Some(submission.tickets),
        _ => None,
    })
}

fn stored(outputs: &[Output<Nobody>]) -> i64 {
    let change =
        |o: &Output<Nobody>| if let Output::Stored { change, .. } = o { *change } else { 0 };
    outputs.iter().map(change).sum()
}

#[test]
fn nobody_waits_for_a_log_that_failed() {
    let mut shard = Shard::default();
    let (led, leads) = channel::<()>();
    let mut stream = member(false);
    stream.when_leading(Box::new(move || drop(led)));
    let first = log(shard.input(Input::Add(Box::new(stream)))).expect("its first term is logged");
    assert_eq!(leads.try_recv(), Err(TryRecvError::Empty));
    shard.input(Input::Lost(first));
    assert_eq!(leads.try_recv(), Err(TryRecvError::Disconnected));
    let (ask, answer) = purge();
    shard.input(ask);
    assert_eq!(answer.try_recv(), Ok(false), "it says at once that it stands still");

    let mut shard = Shard::default();
    let mut next = log(shard.input(Input::Add(Box::new(member(false)))));
    while let Some(tickets) = next {
        next = log(shard.input(Input::Durable(tickets, 100)));
    }
    let (ask, answer) = purge();
    let tickets = log(shard.input(ask)).expect("a purge is logged");
    assert_eq!(answer.try_recv(), Err(TryRecvError::Empty));
    shard.input(Input::Lost(tickets));
    assert_eq!(answer.try_recv(), Ok(false));
}

#[test]
fn a_checkpoint_that_failed_for_good_is_a_fault() {
    let mut shard = Shard::default();
    shard.input(Input::Add(Box::new(member(false))));
    let mut fault_after = |source: io::Error| {
        let failed = Err(StoreError::Io { what: "syncing", path: "block".to_owned(), source });
        shard.input(Input::Done(GROUP, JobDone::Checkpoint(failed, 0)));
        shard.engine.get(GROUP).and_then(Member::fault).map(str::to_owned)
    };
    assert_eq!(fault_after(io::ErrorKind::StorageFull.into()), None, "it is tried again");
    let fault = fault_after(io::Error::other("EIO")).unwrap();
    assert!(fault.contains("restart the server"), "{fault}");
}

/// What `outputs` send to clients. Trips are made and their jobs come back.
fn sent(shard: &mut Shard, outputs: Vec<Output<Nobody>>) -> Vec<String> {
    let mut sent = Vec::new();
    for output in outputs {
        match output {
            Output::Effects(effects) => {
                for effect in effects.list.into_iter().flat_map(Effect::unpack) {
                    if let Effect::Publish(o) = effect {
                        sent.push(String::from_utf8_lossy(&o.payload).into_owned());
                    }
                }
            }
            Output::Away(trip) => {
                let back = shard.input(Input::Back(Box::new(trip.run(0))));
                sent.extend(self::sent(shard, back));
            }
            Output::Log(submission) => {
                let durable = shard.input(Input::Durable(submission.tickets, 100));
                sent.extend(self::sent(shard, durable));
            }
            _ => {}
        }
    }
    sent
}

#[test]
fn who_writes_to_a_stream_whose_files_cannot_be_made_is_told() {
    let disk = HostileDisk::new(0);
    let stores = Stores::new(Arc::new(disk.clone()), String::new(), None);
    let config = StreamConfig {
        name: "S".to_owned(),
        subjects: vec!["s".into()],
        ..StreamConfig::default()
    };
    let asset = Asset {
        account: "A".to_owned(),
        group: GROUP,
        created: 0,
        config: Arc::new(config),
        wanted: Vec::new(),
        leaving: Vec::new(),
        members: Vec::new(),
    };
    let unused = Unused::new(&asset, None, Arc::new(Nobody), Arc::new(stores));
    let mut shard = Shard::default();
    shard.input(Input::Begin(unused, Box::new(|| {})));
    let mut publish = || {
        let (subject, reply) = (Bytes::from_static(b"s"), Bytes::from_static(b"r"));
        let (headers, payload, call) = (Bytes::new(), Bytes::new(), StreamCall::Publish);
        let mail =
            StreamMail { group: GROUP, call, subject, reply, headers, payload, telling: None };
        let outputs = shard.input(Input::Call(mail));
        let sent = sent(&mut shard, outputs);
        (sent, shard.engine.is_unused(GROUP))
    };
    disk.refuse_handles(true);
    for _ in 0..2 {
        let (answers, is_unused) = publish();
        assert!(answers.len() == 1 && answers[0].contains("Too many open files"), "{answers:?}");
        assert!(is_unused, "the next one tries again");
    }
    disk.refuse_handles(false);
    let (answers, _) = publish();
    assert!(answers.len() == 1 && answers[0].contains("\"seq\":1"), "{answers:?}");
}

#[test]
fn an_account_gets_back_what_a_stream_has_that_is_away() {
    let mut shard = Shard::default();
    let booked = stored(&shard.input(Input::Add(Box::new(member(true)))));
    assert!(booked > 0);
    let leave =
        Box::new(|m: &mut Member<Nobody>, _: &mut Io<'_, Nobody>| m.study(LONG + 1, |_| {}));
    let outputs = shard.input(Input::Visit(GROUP, leave));
    let trip = outputs.into_iter().find_map(|o| match o {
        Output::Away(trip) => Some(trip),
        _ => None,
    });
    let io = &mut Io { around: &Nobody, out: &mut shard.out };
    shard.engine.leave(io);
    let left: Vec<_> = std::iter::from_fn(|| shard.out.take()).collect();
    assert_eq!(stored(&left), -booked);
    let back = trip.expect("it has something long to do").run(0);
    assert_eq!(stored(&shard.input(Input::Back(Box::new(back)))), 0, "once is enough");
}
