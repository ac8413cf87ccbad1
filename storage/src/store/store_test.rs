//! Both stores against the model: one suite.

use super::file::{CheckpointJob, CompactionDone, CompactionJob, FileOptions, FileStore, Upkeep};
use super::memory::MemoryStore;
use super::model::{Action, Model, Rng};
use super::{Filter, StoreError, StreamStore};
use crate::disk::hostile::HostileDisk;
use crate::disk::{Disk, OpenMode};
use crate::encryption::{Cipher, DataKey, Encryption, with_key};
use crate::record::{MessageView, put_message};
use bytes::BytesMut;
use std::sync::Arc;

fn put(store: &mut dyn StreamStore, seq: u64, subject: &[u8], ts: i64) {
    let view = MessageView { seq, ts, subject, headers: b"", payload: b"0123456789" };
    let mut record = BytesMut::new();
    put_message(&mut record, &view);
    store.append(&view, &record).unwrap();
}

/// Every store, made empty.
fn stores() -> Vec<Box<dyn StreamStore>> {
    let disk = Arc::new(HostileDisk::new(1));
    let (file, recovered, _) = FileStore::open(disk, "s", small()).unwrap();
    assert_eq!(recovered, None);
    vec![Box::new(MemoryStore::new()), Box::new(file)]
}

/// Blocks and pages so small that a test fills many.
pub(crate) fn small() -> FileOptions {
    FileOptions {
        block_size: 8 << 10,
        page_size: 1 << 10,
        compress: false,
        page_cache: 4 << 10,
        section_cache: 8 << 10,
        owner: 0,
    }
}

#[test]
fn an_unused_store_has_no_sequence_and_a_set_one_starts_there() {
    for mut s in stores() {
        assert_eq!((s.state().first_seq, s.state().last_seq), (0, 0));
        assert_eq!(s.load(1).unwrap(), None);
        s.set_first(100);
        assert_eq!((s.state().first_seq, s.state().last_seq), (100, 99));
        put(&mut *s, 100, b"a", 5);
        assert_eq!((s.state().first_seq, s.state().last_seq, s.state().first_ts), (100, 100, 5));
    }
}

#[test]
fn emptied_by_removal_it_keeps_its_last_sequence_and_time() {
    for mut s in stores() {
        put(&mut *s, 1, b"a", 7);
        put(&mut *s, 2, b"a", 8);
        assert_eq!(s.remove(2, true).unwrap().unwrap().subject, &b"a"[..]);
        assert_eq!((s.state().first_seq, s.state().last_seq, s.state().deleted), (1, 2, 1));
        s.remove(1, false).unwrap();
        let st = s.state();
        assert_eq!((st.first_seq, st.last_seq, st.first_ts, st.last_ts), (3, 2, 0, 8));
        assert_eq!((st.msgs, st.bytes, st.deleted, st.subjects), (0, 0, 0, 0));
    }
}

#[test]
fn a_purge_beyond_the_end_moves_the_numbers() {
    for mut s in stores() {
        put(&mut *s, 1, b"a", 7);
        assert_eq!(s.purge_below(50).unwrap().msgs, 1);
        assert_eq!((s.state().first_seq, s.state().last_seq), (50, 49));
        put(&mut *s, 50, b"b", 9);
        assert_eq!(s.subject(b"a").unwrap(), None);
        assert_eq!(s.subject(b"b").unwrap().unwrap().first, 50);
    }
}

#[test]
fn wide_gaps_are_interior_deletes() {
    for mut s in stores() {
        put(&mut *s, 1, b"a", 1);
        s.skip_to(1 << 33, 2).unwrap();
        put(&mut *s, (1 << 33) + 1, b"a", 3);
        put(&mut *s, (1 << 34) + 1, b"a", 4);
        assert_eq!(s.state().msgs, 3);
        assert_eq!(s.deleted_ranges(9), [(2, 1 << 33), ((1 << 33) + 2, 1 << 34)]);
        let filter = Filter::new(vec!["a".into()]);
        assert_eq!(s.next(&filter, 2).unwrap().unwrap().seq, (1 << 33) + 1);
        assert_eq!(s.prev(&filter, 1 << 34).unwrap().unwrap().seq, (1 << 33) + 1);
        s.remove((1 << 33) + 1, false).unwrap();
        assert_eq!(s.next(&filter, 2).unwrap().unwrap().seq, (1 << 34) + 1);
        assert_eq!(s.prev(&filter, 1 << 34).unwrap().unwrap().seq, 1);
        s.remove(1, false).unwrap();
        assert_eq!(s.subject(b"a").unwrap().unwrap().first, (1 << 34) + 1);
        assert_eq!(s.state().first_seq, (1 << 34) + 1);
    }
}

#[test]
fn memory_agrees_with_the_model() {
    for seed in 0..16 {
        let mut rng = Rng(seed * 77 + 1);
        let mut store = MemoryStore::new();
        let mut model = Model::default();
        for step in 0..1500 {
            let action = model.random_action(&mut rng);
            model.apply(&mut store, &action).unwrap();
            if step % 3 == 0 {
                model.check_some(&store, &mut rng).unwrap();
            }
            if step % 100 == 0 {
                model.check_all(&store).unwrap();
            }
        }
        model.check_all(&store).unwrap();
    }
}

/// A compaction under way.
enum Copying {
    Begun(CompactionJob),
    Done(Result<CompactionDone, StoreError>),
}

/// Random actions with checkpoints, compaction and reopening; after a reopen
/// the actions since the checkpoint are done again, as the log would. With every
/// other seed the store is encrypted at some time, and gets other keys later.
fn file_against_model(seed: u64, options: FileOptions, steps: u64) {
    let mut rng = Rng(seed * 1337 + 5);
    let (mut disk, mut key) = (Arc::new(HostileDisk::new(seed)), 0);
    let (mut store, ..) = FileStore::open(disk.clone(), "s", options).unwrap();
    let mut model = Model { file: true, ..Model::default() };
    let mut saved = (0, model.clone());
    let mut log: Vec<Action> = Vec::new();
    let mut waiting: Option<(usize, Model, CheckpointJob)> = None;
    let mut copying = None;
    for step in 0..steps {
        match rng.below(40) {
            0 | 5 => {
                let app = format!("app {}", log.len());
                // The one before is abandoned, or finished without being told.
                drop(waiting.take());
                let job = store.begin_checkpoint(log.len() as u64, 3, app.as_bytes()).unwrap();
                waiting = Some((log.len(), model.clone(), job));
            }
            3 | 4 => {
                if let Some((applied, then, job)) = waiting.take() {
                    let done = job.run().unwrap();
                    assert!(done.damaged.is_empty());
                    saved = (applied, then);
                    if rng.below(5) > 0 {
                        store.finish_checkpoint(done);
                    }
                }
            }
            // Removals, purges and checkpoints come between begin, copy and end.
            1 => match copying.take() {
                None => copying = store.begin_compaction().unwrap().map(Copying::Begun),
                Some(Copying::Begun(job)) => copying = Some(Copying::Done(job.run())),
                Some(Copying::Done(done)) => store.finish_compaction(done).unwrap(),
            },
            2 if rng.below(3) == 0 => {
                drop(waiting.take());
                copying = None;
                drop(store);
                if seed % 2 == 1 && rng.below(2) == 0 {
                    key += 1;
                    disk = Arc::new(HostileDisk::clone(&disk).encrypted(with_key(key)));
                }
                let (again, recovered, report) =
                    FileStore::open(disk.clone(), "s", options).unwrap();
                store = again;
                assert!(report.damaged.is_empty(), "{report:?}");
                let applied = recovered.map_or(0, |r| {
                    assert_eq!(r.app, format!("app {}", r.applied_index));
                    r.applied_index as usize
                });
                assert_eq!(applied, saved.0);
                model = saved.1.clone();
                model.check_all(&store).unwrap();
                for action in &log[applied..] {
                    model.apply(&mut store, action).unwrap();
                }
            }
            _ => {
                let action = model.random_action(&mut rng);
                model.apply(&mut store, &action).unwrap();
                log.push(action);
            }
        }
        if step.is_multiple_of(3) {
            model.check_some(&store, &mut rng).unwrap();
        }
        if step.is_multiple_of(100) {
            model.check_all(&store).unwrap();
        }
    }
    model.check_all(&store).unwrap();
}

#[test]
fn files_agree_with_the_model() {
    for seed in 0..16 {
        let compress = seed % 3 == 2;
        file_against_model(seed, FileOptions { compress, ..small() }, 1500);
    }
}

#[test]
fn memory_is_given_back() {
    let mut store = MemoryStore::new();
    let mut seq = 0;
    for _ in 0..20 {
        for key in 0..500 {
            seq += 1;
            let name = format!("k.{key}").into_bytes();
            let old = store.subject(&name).unwrap();
            put(&mut store, seq, &name, 1);
            if let Some(old) = old {
                store.remove_known(old.first, &name).unwrap();
            }
        }
    }
    assert_eq!(store.state().msgs, 500);
    assert!(store.memory() < 500 * 400, "{} bytes for 500 messages", store.memory());
}

#[test]
fn messages_are_taken_without_file_handles_and_written_later() {
    let disk = HostileDisk::new(1);
    let mut s = FileStore::open(Arc::new(disk.clone()), "s", small()).unwrap().0;
    disk.refuse_handles(true);
    let seqs = 1..=2000;
    seqs.clone().for_each(|seq| put(&mut s, seq, b"a", seq as i64));
    let refused = s.begin_checkpoint(1, 1, b"").and_then(|job| job.run());
    assert!(refused.unwrap_err().is_disk_full(), "it is tried again");
    disk.refuse_handles(false);
    let done = s.begin_checkpoint(1, 1, b"").unwrap().run().unwrap();
    s.finish_checkpoint(done);
    drop(s);
    let (s, _, report) = FileStore::open(Arc::new(disk), "s", small()).unwrap();
    assert_eq!(report.damaged.len(), 0);
    seqs.for_each(|seq| assert_eq!(s.load(seq).unwrap().unwrap().ts, seq as i64));
}

#[test]
fn the_job_can_go_to_another_thread() {
    fn sendable<T: Send + 'static>() {}
    sendable::<CheckpointJob>();
    sendable::<CompactionJob>();
    sendable::<CompactionDone>();
    sendable::<FileStore>();
}

/// Does what the store asks for until it asks for nothing.
fn keep_up(store: &mut FileStore, worth: u64) {
    for _ in 0..100 {
        let wanted = match store.upkeep(worth) {
            Upkeep::None => store.renewal(),
            wanted => wanted,
        };
        match wanted {
            Upkeep::None => return,
            Upkeep::Checkpoint => {
                let done = store.begin_checkpoint(1, 1, b"").unwrap().run().unwrap();
                store.finish_checkpoint(done);
            }
            Upkeep::Compaction => {
                let job = store.begin_compaction().unwrap().expect("something to copy");
                store.finish_compaction(job.run()).unwrap();
            }
        }
    }
    panic!("the store asks for ever");
}

#[test]
fn a_copy_that_is_mostly_headers_is_not_copied_for_ever() {
    let mut store = FileStore::open(Arc::new(HostileDisk::new(1)), "s", small()).unwrap().0;
    (1..=2000).for_each(|seq| put(&mut store, seq, b"a", 1));
    // One message stays in the first block; full blocks lie between it and more that is dead.
    let dead = (2..220).chain((1000..1800).filter(|seq| seq % 10 != 0));
    dead.for_each(|seq| drop(store.remove(seq, false).unwrap()));
    let before = store.file_bytes();
    keep_up(&mut store, 1);
    assert!(store.file_bytes() < before * 2 / 3, "{} of {before}", store.file_bytes());
    assert!(store.load(1).unwrap().is_some());
}

#[test]
fn a_changed_key_has_everything_written_again() {
    let plain = HostileDisk::new(7);
    let open = |disk: HostileDisk| FileStore::open(Arc::new(disk), "s", small()).unwrap().0;
    let shows = |what: &[u8]| {
        plain.list("s").unwrap().iter().any(|f| {
            let mut bytes = vec![0; f.len as usize];
            let file = plain.open(&format!("s/{}", f.name), OpenMode::Read).unwrap();
            file.read_exact_at(&mut bytes, 0).unwrap();
            bytes.windows(what.len()).any(|w| w == what)
        })
    };
    let mut store = open(plain.clone());
    for seq in 1..=1000 {
        put(&mut store, seq, format!("key.{seq}").as_bytes(), 1);
    }
    store.remove(500, true).unwrap();
    keep_up(&mut store, 1 << 30);
    let done = store.begin_checkpoint(1, 1, b"of a consumer").unwrap().run().unwrap();
    store.finish_checkpoint(done);
    assert!(shows(b"key.7") && shows(b"0123456789") && shows(b"of a consumer"));
    for id in 1..3 {
        let mut store = open(plain.clone().encrypted(with_key(id)));
        assert!(store.take_untidy());
        keep_up(&mut store, 1 << 30);
        // The checkpoint before the last one goes with the next.
        for _ in 0..2 {
            let done = store.begin_checkpoint(1, 1, b"of a consumer").unwrap().run().unwrap();
            store.finish_checkpoint(done);
        }
        assert!(!shows(b"key.") && !shows(b"0123456789") && !shows(b"of a consumer"));
    }
    // Nothing needs the first key any more.
    let last = DataKey { id: 2, cipher: Cipher::Aes, secret: [2; 32].into() };
    let store = open(plain.clone().encrypted(Encryption::new(vec![last], [3; 16])));
    assert_eq!(store.state().msgs, 999);
    for seq in (1..=1000).filter(|seq| *seq != 500) {
        assert_eq!(store.load(seq).unwrap().unwrap().view().seq, seq);
    }
    // Without the key it is neither taken for damaged nor changed.
    let before = plain.list("s").unwrap();
    let e = FileStore::open(Arc::new(plain.clone()), "s", small()).unwrap_err();
    assert!(!e.is_damage() && e.to_string().contains("encrypted with data key"), "{e}");
    assert_eq!(plain.list("s").unwrap(), before);
}

#[test]
fn what_nobody_needs_is_given_back() {
    let used = |disk: &HostileDisk| {
        disk.list("s").unwrap().iter().filter(|f| f.name.ends_with(".blk")).map(|f| f.len).sum()
    };
    for compress in [false, true] {
        let disk = HostileDisk::new(7);
        let options = FileOptions { compress, ..small() };
        let mut store = FileStore::open(Arc::new(disk.clone()), "s", options).unwrap().0;
        // Keys overwritten all the time, but for one in every block.
        for seq in 1..=4000 {
            let subject = format!("cold.{seq}").into_bytes();
            put(&mut store, seq, if seq % 90 == 0 { &subject } else { b"hot" }, 1);
            if seq > 1 && (seq - 1) % 90 != 0 {
                store.remove(seq - 1, false).unwrap();
            }
        }
        assert!(store.take_untidy() && !store.take_untidy());
        keep_up(&mut store, 1);
        let live = 45 * 90;
        let left: u64 = used(&disk);
        assert!(left < live + 3 * 8192, "{left} bytes for {live}, compressed: {compress}");
        // A purge empties the disk, whoever still has a file open.
        store.purge_below(5000).unwrap();
        assert!(store.take_untidy());
        keep_up(&mut store, 1);
        assert!(used(&disk) < 1024u64, "only a page that says where the stream is");
        assert_eq!(disk.space().unwrap().total - disk.space().unwrap().free, {
            let files = disk.list("s").unwrap();
            files.iter().map(|f| f.len.next_multiple_of(4096)).sum::<u64>()
        });
    }
}
