//! Replicas cut their blocks at the same sequences and give them the same hash, whatever
//! else happens to each. What is written stays in memory no longer than it is of use.

use super::super::memory::MemoryStore;
use super::super::model::{Action, Model, Msg, Rng};
use super::super::store_test::small;
use super::blocks::{Block, Map};
use super::{FileOptions, FileStore};
use crate::disk::hostile::HostileDisk;
use crate::encryption::with_key;
use crate::record::{MessageView, put_message};
use crate::store::StreamStore;
use bytes::{Bytes, BytesMut};
use std::sync::Arc;

/// A store that is given a log.
struct Replica {
    disk: HostileDisk,
    options: FileOptions,
    store: FileStore,
    model: Model,
    /// Actions that were applied.
    applied: usize,
    /// The same and the model at the checkpoints that are kept.
    saved: Vec<(usize, Model)>,
}

impl Replica {
    fn new(disk: HostileDisk, compress: bool) -> Replica {
        let options = FileOptions { compress, ..small() };
        let store = FileStore::open(Arc::new(disk.clone()), "s", options).unwrap().0;
        let model = Model { file: true, ..Model::default() };
        let saved = vec![(0, model.clone())];
        Replica { disk, options, store, model, applied: 0, saved }
    }

    fn apply(&mut self, log: &[Action], to: usize) {
        for action in &log[self.applied..to] {
            self.model.apply(&mut self.store, action).unwrap();
        }
        self.applied = to;
    }

    fn checkpoint(&mut self) {
        let done = self.store.begin_checkpoint(self.applied as u64, 1, b"").unwrap().run().unwrap();
        assert!(done.damaged.is_empty(), "{done:?}");
        self.store.finish_checkpoint(done);
        self.saved.push((self.applied, self.model.clone()));
    }

    /// Opens it from a checkpoint and applies what followed.
    fn restart(&mut self, log: &[Action]) {
        let (store, recovered, _) =
            FileStore::open(Arc::new(self.disk.clone()), "s", self.options).unwrap();
        self.store = store;
        let from = recovered.map_or(0, |r| r.applied_index as usize);
        let to = std::mem::replace(&mut self.applied, from);
        self.model = self.saved.iter().rfind(|s| s.0 == from).unwrap().1.clone();
        self.apply(log, to);
    }

    /// First and last sequence and hash of all blocks with messages; the last one has no
    /// hash yet.
    fn blocks(&self) -> Vec<(u64, u64, Option<u64>)> {
        let blocks = self.store.blocks.iter().filter(|b| b.count() > 0);
        let hash = |b: &Block| match &b.map {
            Map::Sealed(sealed) => sealed.trailer.hash,
            Map::Open(_) => None,
        };
        blocks.map(|b| (b.first, b.last, hash(b))).collect()
    }
}

#[test]
fn replicas_have_the_same_blocks() {
    for seed in 0..4 {
        let mut rng = Rng(seed);
        let (mut model, mut memory) = (Model::default(), MemoryStore::new());
        let mut act = || {
            let action = model.random_action(&mut rng);
            model.apply(&mut memory, &action).unwrap();
            action
        };
        let log: Vec<Action> = (0..1200).map(|_| act()).collect();
        let mut first = Replica::new(HostileDisk::new(0), false);
        first.apply(&log, log.len());
        first.checkpoint();
        assert!(first.blocks().iter().filter(|b| b.2.is_some()).count() > 1);
        for n in 1..7 {
            let disk = HostileDisk::new(n).encrypted(with_key(u32::from(n % 3 == 0)));
            let mut other = Replica::new(disk, n % 2 == 0);
            for to in 1..=log.len() {
                other.apply(&log, to);
                match rng.below(10 * n) {
                    0 => other.checkpoint(),
                    1 if rng.below(4) == 0 => other.restart(&log),
                    _ => {}
                }
            }
            other.checkpoint();
            assert_eq!(other.blocks(), first.blocks(), "seed {seed}, replica {n}");
        }
    }
}

/// What ends blocks elsewhere for a while.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Event {
    DamagedCheckpoint,
    NewKey,
    ManyCheckpoints,
    OtherSize,
}

#[test]
fn after_a_cut_of_its_own_a_replica_cuts_like_the_others() {
    let append = |i: u64| {
        let gap = if i == 500 || i == 700 { 1 << 32 } else { i % 50 / 49 };
        let msg = Msg { subject: b"a".to_vec(), headers: vec![], payload: vec![0; 90], ts: 1 };
        Action::Append { gap, msg }
    };
    let mut log: Vec<Action> = (0..350).map(append).collect();
    log.extend((0..700).map(|_| Action::SkipTo { by: 1, ts: 1 }));
    log.extend((350..900).map(append));
    let mut whole = Replica::new(HostileDisk::new(0), false);
    whole.apply(&log, log.len());
    let want = whole.blocks();
    for event in [Event::DamagedCheckpoint, Event::NewKey, Event::ManyCheckpoints, Event::OtherSize]
    {
        let mut other = Replica::new(HostileDisk::new(1), false);
        for to in [100, 310] {
            other.apply(&log, to);
            other.checkpoint();
        }
        other.apply(&log, 315);
        match event {
            Event::DamagedCheckpoint => {
                other.disk.flip_bit("s/index-3", 20, 1).unwrap();
                other.restart(&log);
            }
            Event::NewKey => {
                other.disk = other.disk.clone().encrypted(with_key(1));
                other.restart(&log);
            }
            Event::ManyCheckpoints => {
                for to in 350..1050 {
                    other.apply(&log, to);
                    other.checkpoint();
                }
            }
            Event::OtherSize => {
                let usual = std::mem::replace(&mut other.options.block_size, 5000);
                other.restart(&log);
                other.apply(&log, 1100);
                other.checkpoint();
                other.options.block_size = usual;
                other.restart(&log);
            }
        }
        other.apply(&log, log.len());
        let got = other.blocks();
        assert_ne!(got, want, "{event:?} changed nothing");
        assert_eq!(got[got.len() - 8..], want[want.len() - 8..], "{event:?}");
    }
}

/// Appends so many messages of 10 KiB, each from an entry of its own; returns the last entry.
fn append_large(store: &mut FileStore, messages: u64) -> Bytes {
    let mut entry = Bytes::new();
    for _ in 0..messages {
        let (seq, payload) = (store.last_seq() + 1, &[7; 10 << 10]);
        let message = MessageView { seq, ts: 1, subject: b"s", headers: b"", payload };
        let mut record = BytesMut::new();
        put_message(&mut record, &message);
        entry = record.freeze();
        store.append_from(&message, &entry, &entry).unwrap();
    }
    entry
}

#[test]
fn written_pages_stay_in_memory_only_while_somebody_reads_behind_the_writer() {
    let options = FileOptions { page_size: 16 << 10, page_cache: 64 << 10, ..<_>::default() };
    let mut store = FileStore::open(Arc::new(HostileDisk::new(1)), "s", options).unwrap().0;
    let cached = |store: &FileStore| store.cache.borrow().memory();
    let entry = append_large(&mut store, 3);
    assert_eq!((store.state().first_ts, cached(&store)), (1, 0));
    let last = store.load(3).unwrap().unwrap();
    assert!(entry.as_ptr_range().contains(&last.payload.as_ptr()), "a large record is not copied");
    append_large(&mut store, 3);
    assert!(cached(&store) > 0);
    append_large(&mut store, 10);
    assert_eq!(cached(&store), 0);
}
