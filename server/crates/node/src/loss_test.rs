//! What a start finds out about a log that lost something.

use crate::assets::{AssetChange, AssetRecord, Logged, META_GROUP};
use crate::loss;
use crate::recovery::{self, Host, LOG, Recovered, Settings};
use crate::store::{Stores, remove_tree};
use bytes::{Bytes, BytesMut};
use gust_jetstream::config::{StorageType, StreamConfig};
use gust_jetstream::effect::Nobody;
use gust_jetstream::stream::{Cx, Facts};
use gust_storage::disk::hostile::HostileDisk;
use gust_storage::disk::{Disk, OpenMode};
use gust_storage::record::{MessageView, put_message};
use gust_storage::wal::{Wal, WalOptions, WalRecord};
use std::sync::Arc;

const NONE: [u64; 0] = [];

struct Accounts;

impl Host<Nobody> for Accounts {
    fn account(&mut self, _: &str) -> Arc<Nobody> {
        Arc::new(Nobody)
    }
}

/// A store whose log is written by hand.
struct Store {
    disk: HostileDisk,
    stores: Stores,
    changes: u64,
}

impl Store {
    fn new() -> Self {
        let disk = HostileDisk::new(1);
        let stores = Stores::new(Arc::new(disk.clone()), String::new(), None);
        Self { disk, stores, changes: 0 }
    }

    /// Logs the creation of a stream, and makes its files if it `is_used`.
    fn create(&mut self, name: &str, group: u64, is_used: bool) -> WalRecord {
        let (name, storage) = (name.to_owned(), StorageType::File);
        let config = StreamConfig { name, storage, ..StreamConfig::default() };
        let record = AssetRecord::new("A".to_owned(), group, 0, &config);
        if is_used {
            self.stores.create(&record, &config).unwrap();
        }
        self.change(&AssetChange::Created(record))
    }

    fn change(&mut self, change: &AssetChange) -> WalRecord {
        self.changes += 1;
        let (index, data) =
            (self.changes, Logged { change: change.clone(), by: (1, 1) }.encode().into());
        WalRecord::Entry { group: META_GROUP, term: 1, index, commit: index, kind: 0, data }
    }

    /// Appends each record in a block of its own, as so many syncs.
    fn log(&self, records: &[WalRecord]) {
        let (disk, options) = (self.stores.disk.clone(), WalOptions::default());
        let (mut wal, _) = Wal::open(disk, LOG, options, 1, &mut |_, _| {}).unwrap();
        // As a server that leads its registry alone begins.
        let (id, voters) = (gust_storage::wal::Replica::ONLY, vec![1]);
        let state = gust_storage::wal::Replica { id, term: 1, vote: 1, voters, ..<_>::default() };
        wal.append(&[WalRecord::Replica { group: META_GROUP, state: Box::new(state) }]).unwrap();
        for record in records {
            wal.append(std::slice::from_ref(record)).unwrap();
            wal.sync().unwrap();
        }
        wal.mark_idle().unwrap();
    }

    /// Damages the log where it says `text`.
    fn damage(&self, text: &str) {
        let path = format!("{LOG}/0000000001.wal");
        let file = self.disk.open(&path, OpenMode::Read).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        let at = bytes.windows(text.len()).position(|w| w == text.as_bytes()).unwrap();
        self.disk.flip_bit(&path, at as u64, 0).unwrap();
    }

    fn open(&self) -> Recovered<Nobody> {
        let (stores, wal) = (Arc::new(self.stores.clone()), WalOptions::default());
        let settings = Settings {
            clustered: false,
            stores,
            wal,
            lax: false,
            seed: 1,
            node: [1; 16],
            name: String::new(),
            now: 1000,
        };
        recovery::open(settings, &mut Accounts).unwrap()
    }

    fn accept(&self) {
        let mut losses = loss::read(&self.disk).unwrap();
        losses.iter_mut().for_each(|l| l.accepted = true);
        loss::write(&self.disk, &losses).unwrap();
    }
}

fn message(group: u64, seq: u64) -> WalRecord {
    let mut data = BytesMut::new();
    put_message(&mut data, &MessageView { seq, ts: 1, subject: b"a", headers: b"", payload: b"" });
    let data: Bytes = data.freeze();
    WalRecord::Entry { group, term: 1, index: seq, commit: seq, kind: 0, data }
}

fn streams(found: &Recovered<Nobody>) -> Vec<(String, u64)> {
    let each = found.members.iter().map(|m| &m.stream);
    each.map(|s| (s.name().to_owned(), s.state().last_seq)).collect()
}

/// Groups with losses that were not accepted.
fn open_losses(found: &Recovered<Nobody>) -> Vec<u64> {
    found.losses.iter().filter(|l| !l.accepted).map(|l| l.group).collect()
}

#[test]
fn a_stream_whose_creation_is_damaged_is_found_by_its_files() {
    let mut store = Store::new();
    let made = [store.create("KEPT", 16, true), store.create("LOST", 17, true)];
    store.log(&made);
    store.log(&[message(16, 1), message(17, 1), message(17, 2)]);
    store.damage("LOST");
    let all = [("KEPT".to_owned(), 1), ("LOST".to_owned(), 2)];
    for _ in 0..2 {
        let found = store.open();
        assert_eq!(streams(&found), all);
        assert_eq!(open_losses(&found), [META_GROUP, 17]);
        assert!(found.members[1].standstill().is_some());
    }
    store.accept();
    for _ in 0..2 {
        let found = store.open();
        assert_eq!(streams(&found), all);
        assert_eq!(open_losses(&found), NONE);
    }
}

#[test]
fn a_deleted_stream_whose_creation_is_damaged_does_not_return() {
    let mut store = Store::new();
    let made = store.create("LOST", 17, true);
    // The files are still there, as after a crash.
    let deleted = store.change(&AssetChange::Deleted { group: 17 });
    store.log(&[made, message(17, 1), deleted]);
    store.damage("LOST");
    assert_eq!(streams(&store.open()), []);
    assert!(store.disk.list("A/streams/LOST").is_err());
}

#[test]
fn a_stream_that_was_made_again_takes_the_place_of_the_deleted_one() {
    let mut store = Store::new();
    let made = store.create("S", 16, true);
    store.log(&[made, message(16, 1)]);
    // The log lacks its deletion as well.
    remove_tree(&store.disk, "A/streams/S/16").unwrap();
    store.create("S", 17, true);
    store.log(&[message(17, 1), message(17, 2)]);
    let found = store.open();
    assert_eq!(streams(&found), [("S".to_owned(), 2)]);
    assert_eq!(open_losses(&found), [17]);
    assert_eq!(found.assets.all_unserved(), []);
}

#[test]
fn a_stream_without_files_whose_creation_is_damaged_may_be_missing() {
    let mut store = Store::new();
    let made = [store.create("KEPT", 16, true), store.create("LOST", 17, false)];
    store.log(&made);
    store.damage("LOST");
    let found = store.open();
    assert!(open_losses(&found).contains(&META_GROUP), "{:?}", found.losses);
    assert!(found.losses.iter().any(|l| l.text().contains("may be missing")));
    store.accept();
    assert_eq!(open_losses(&store.open()), NONE);
    assert_eq!(open_losses(&store.open()), NONE);
}

/// Serves a stream far enough that its blocks have messages which its checkpoint lacks.
fn serve(store: &Store, group: u64, seqs: std::ops::RangeInclusive<u64>) {
    let found = store.open();
    let mut member = found.members.into_iter().find(|m| m.group_id() == group).unwrap();
    let (facts, mut fx) = (Facts::default(), Vec::new());
    let mut cx = Cx { now: 1, random: 0, facts: &facts, interest: &Nobody, fx: &mut fx };
    for seq in seqs {
        let WalRecord::Entry { data, .. } = message(group, seq) else { continue };
        member.stream.apply(seq, 1, &data, &mut cx).unwrap();
    }
}

#[test]
fn a_log_that_is_older_than_the_files_is_a_loss() {
    const LAST: u64 = 9000;
    let mut store = Store::new();
    let made = store.create("S", 16, true);
    store.log(&[made, message(16, 1)]);
    serve(&store, 16, 2..=LAST);
    // The log knows nothing of what the files have.
    let found = store.open();
    assert_eq!(open_losses(&found), [16]);
    let loss = &found.losses[0];
    assert!(loss.last_seq >= LAST && loss.why.contains("older"), "{loss:?}");
    store.accept();
    for _ in 0..2 {
        assert_eq!(open_losses(&store.open()), NONE);
    }
}

#[test]
fn a_stream_without_checkpoints_is_made_of_its_blocks_and_the_log() {
    const LAST: u64 = 9000;
    let mut store = Store::new();
    let made = store.create("S", 16, true);
    store.log(&[made]);
    let disk = store.stores.disk.clone();
    let (mut wal, _) = Wal::open(disk, LOG, WalOptions::default(), 2, &mut |_, _| {}).unwrap();
    let all: Vec<WalRecord> = (1..=LAST).map(|seq| message(16, seq)).collect();
    for some in all.chunks(100) {
        wal.append(some).unwrap();
    }
    wal.sync().unwrap();
    drop(wal);
    serve(&store, 16, 1..=LAST);
    let dir = "A/streams/S/16";
    let files = store.disk.list(dir).unwrap();
    for index in files.iter().filter(|f| f.name.starts_with("index-")) {
        store.disk.remove(&format!("{dir}/{}", index.name)).unwrap();
    }
    let all = [("S".to_owned(), LAST)];
    let found = store.open();
    assert_eq!((streams(&found), open_losses(&found)), (all.to_vec(), vec![16]));
    assert_eq!(found.members[0].stream.state().msgs, LAST);
    assert_eq!(found.members[0].stream.applied(), (LAST, 1));
    drop(found);
    store.accept();
    let found = store.open();
    assert_eq!((streams(&found), open_losses(&found)), (all.to_vec(), vec![]));
}

#[test]
fn an_older_copy_of_the_log_is_noticed() {
    let mut store = Store::new();
    let made = store.create("S", 16, true);
    store.log(&[made, message(16, 1)]);
    assert_eq!(open_losses(&store.open()), NONE);
    let path = format!("{LOG}/0000000001.wal");
    let read = |disk: &HostileDisk, path: &str| {
        let file = disk.open(path, OpenMode::Read).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        bytes
    };
    let witness = format!("{LOG}/witness");
    let older = [&path, &witness].map(|path| (path, read(&store.disk, path)));
    assert_eq!(open_losses(&store.open()), NONE);
    store.log(&[message(16, 2)]);
    for (path, bytes) in older {
        store.disk.open(path, OpenMode::Truncate).unwrap().write_all_at(&bytes, 0).unwrap();
    }
    assert!(open_losses(&store.open()).contains(&16));
    store.accept();
    assert_eq!(open_losses(&store.open()), NONE);
}

#[test]
fn files_of_no_stream_are_left_alone_where_the_log_is_whole() {
    let mut store = Store::new();
    let made = store.create("KEPT", 16, true);
    store.create("NEVER", 17, true);
    store.log(&[made]);
    let found = store.open();
    assert_eq!(streams(&found), [("KEPT".to_owned(), 0)]);
    assert_eq!(open_losses(&found), NONE);
    assert!(store.disk.list("A/streams/NEVER/17").is_ok());
}
