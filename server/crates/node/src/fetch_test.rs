//! Files arrive as they are on the other side, and nothing else does.

use super::*;
use crate::copied::Shown;
use gust_cluster::frame::{self, Next};
use gust_storage::disk::hostile::HostileDisk;
use gust_storage::encryption::{Cipher, DataKey, Encryption};
use gust_storage::record::{MessageView, put_message};
use gust_storage::store::file::{FileOptions, FileStore, Part, PartKind};
use gust_storage::store::{Filter, StreamStore};

const ID: ViewId = ViewId { group: 7, view: 8 };

fn body(frame: &[u8]) -> Vec<u8> {
    let Ok(Next::Frame(Some(frame), _)) = frame::next(frame, 1 << 22) else { panic!("no frame") };
    frame.body(&mut Vec::new()).unwrap().to_vec()
}

fn put(disk: &HostileDisk, name: &str, bytes: &[u8]) {
    let file = disk.open(&format!("from/{name}"), OpenMode::Truncate).unwrap();
    file.write_all_at(bytes, 0).unwrap();
}

fn read(disk: &HostileDisk, path: &str) -> Vec<u8> {
    let file = disk.open(path, OpenMode::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(&mut bytes, 0).unwrap();
    bytes
}

/// A server with an index and two blocks, of which the last one grows.
fn source() -> (HostileDisk, Shown) {
    let disk = HostileDisk::new(1);
    disk.create_dir_all("from").unwrap();
    let part = |name: &str, kind, len| Part { name: name.to_owned(), kind, len };
    put(&disk, "index-3", b"index");
    put(&disk, "1-1.blk", &vec![1; 3 << 20]);
    put(&disk, "9-2.blk", b"tail and more");
    let parts = [
        part("index-3", PartKind::Index, None),
        part("1-1.blk", PartKind::Sealed { first: 1, last: 8, erased: 0 }, Some(3 << 20)),
        part("9-2.blk", PartKind::Open, Some(4)),
    ];
    (disk, Shown { index: 5, term: 2, run: 100, parts: parts.into() })
}

fn list(disk: &HostileDisk, shown: &Shown) -> Vec<u8> {
    let mut out = Vec::new();
    shown.put_list((disk, "from"), ID, &mut out).unwrap();
    body(&out)
}

fn pages(disk: &HostileDisk, shown: &Shown, piece: Piece) -> Vec<u8> {
    let mut out = Vec::new();
    shown.put_piece((disk, "from"), piece, &mut out).unwrap();
    body(&out)
}

/// Begins to fetch what `shown` names.
fn begin(to: &HostileDisk, whole: Whole, list: &[u8]) -> Result<Fetch, String> {
    let mut fetch = Fetch::new("to".to_owned(), ID, whole);
    assert!(fetch.ask(&mut Vec::new()) && !fetch.ask(&mut Vec::new()));
    fetch.take(to, list).map(|()| fetch)
}

/// The next part it asks for.
fn ask(fetch: &mut Fetch) -> Option<Piece> {
    let mut out = Vec::new();
    fetch.ask(&mut out).then(|| Piece::read(&body(&out))).flatten()
}

/// Fetches all parts, each after `meanwhile`; the names of the files they are of.
fn run(
    fetch: &mut Fetch,
    (from, shown, to): (&HostileDisk, &Shown, &HostileDisk),
    mut meanwhile: impl FnMut(),
) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    while let Some(piece) = ask(fetch) {
        meanwhile();
        names.insert(shown.parts[piece.place as usize].name.clone());
        fetch.take(to, &pages(from, shown, piece)).unwrap();
    }
    names
}

#[test]
fn files_that_come_and_go_meanwhile_change_nothing() {
    let (from, shown) = source();
    let to = HostileDisk::new(2);
    let list = list(&from, &shown);
    let mut fetch = begin(&to, Whole::new(), &list).unwrap();
    let mut n = 0;
    run(&mut fetch, (&from, &shown, &to), || {
        // The stream is written to: there are new files before and behind all others.
        put(&from, &format!("0{n}.blk"), b"new");
        put(&from, "9-2.blk", format!("tail and more and {n}").as_bytes());
        n += 1;
    });
    assert!(!fetch.is_done(), "it asks whether that is still of use");
    fetch.take(&to, &list).unwrap();
    assert!(fetch.is_done());
    let names: Vec<String> = to.list("to").unwrap().into_iter().map(|f| f.name).collect();
    assert_eq!(names, ["1-1.blk", "9-2.blk", "index-3"]);
    assert_eq!(read(&to, "to/1-1.blk"), vec![1; 3 << 20]);
    assert_eq!(
        (read(&to, "to/9-2.blk"), read(&to, "to/index-3")),
        (b"tail".into(), b"index".into())
    );
}

#[test]
fn another_attempt_takes_what_is_new() {
    let (from, mut shown) = source();
    let to = HostileDisk::new(2);
    let mut fetch = begin(&to, Whole::new(), &list(&from, &shown)).unwrap();
    let all = run(&mut fetch, (&from, &shown, &to), || {});
    assert_eq!(all.len(), 3);
    // The log went on too far: there is another checkpoint.
    let mut fetch = begin(&to, fetch.into_whole(), &list(&from, &shown)).unwrap();
    let new = run(&mut fetch, (&from, &shown, &to), || {});
    assert_eq!(new.into_iter().collect::<Vec<_>>(), ["9-2.blk", "index-3"]);
    assert_eq!(read(&to, "to/1-1.blk"), vec![1; 3 << 20]);
    // A message was erased in the block, or the store was opened anew.
    let whole = fetch.into_whole();
    shown.run += 1;
    let mut fetch = begin(&to, whole, &list(&from, &shown)).unwrap();
    assert_eq!(run(&mut fetch, (&from, &shown, &to), || {}), all);
}

#[test]
fn a_copy_that_finds_no_room_is_not_begun() {
    let (from, shown) = source();
    let to = HostileDisk::new(2);
    to.set_free(18 << 20);
    let begin = || begin(&to, Whole::new(), &list(&from, &shown));
    let why = begin().err().unwrap();
    assert!(why.contains("18 MiB are free") && why.contains("make room for 2 MiB more"), "{why}");
    assert_eq!(to.list("to").unwrap(), []);
    to.set_free(20 << 20);
    assert!(begin().is_ok());
}

#[test]
fn what_nobody_asked_for_is_refused() {
    let (from, shown) = source();
    let to = HostileDisk::new(2);
    let begin = || begin(&to, Whole::new(), &list(&from, &shown)).unwrap();
    // The block has more than one part.
    let piece = |fetch: &mut Fetch| {
        let index = ask(fetch).unwrap();
        fetch.take(&to, &pages(&from, &shown, index)).unwrap();
        ask(fetch).unwrap()
    };
    let wanted = piece(&mut begin());
    let others = [
        Piece { place: 0, len: 5, ..wanted },
        Piece { from: 1, ..wanted },
        Piece { len: 1, ..wanted },
        Piece { id: ViewId { view: 9, ..ID }, ..wanted },
    ];
    for other in others {
        let mut fetch = begin();
        assert_eq!(piece(&mut fetch), wanted);
        assert!(fetch.take(&to, &pages(&from, &shown, other)).is_err(), "{other:?}");
    }
    let mut fetch = begin();
    piece(&mut fetch);
    let answer = pages(&from, &shown, wanted);
    fetch.take(&to, &answer).unwrap();
    assert!(fetch.take(&to, &answer).is_err(), "twice");
    // What the checkpoint does not vouch for is not given.
    let beyond = Piece { place: 2, from: 0, len: 5, id: ID };
    assert!(shown.put_piece((&from, "from"), beyond, &mut Vec::new()).is_err());
}

/// A disk with the data key of this number, or with 0 without one.
fn keyed(id: u8) -> HostileDisk {
    let key = DataKey { id: id.into(), cipher: Cipher::Aes, secret: [id; 32].into() };
    let keys = (id > 0).then_some(key).into_iter().collect();
    HostileDisk::new(1).encrypted(Encryption::new(keys, [id; 16]))
}

fn secret(seq: u64) -> String {
    format!("secret.{seq}")
}

/// Appends 100 messages of 10 kB, erases one, and makes a checkpoint.
fn grow(store: &mut FileStore, app: &[u8]) -> Shown {
    let first = store.state().last_seq + 1;
    for seq in first..first + 100 {
        let (subject, payload) = (secret(seq), secret(seq).repeat(1000));
        let (subject, payload) = (subject.as_bytes(), payload.as_bytes());
        let (m, mut raw) =
            (MessageView { seq, ts: 1, subject, headers: b"", payload }, <_>::default());
        put_message(&mut raw, &m);
        store.append(&m, &raw).unwrap();
    }
    store.remove(first + 49, true).unwrap();
    let mut done = store.begin_checkpoint(1, 1, app).unwrap().run().unwrap();
    let parts = std::mem::take(&mut done.parts).into();
    store.finish_checkpoint(done);
    Shown { index: 1, term: 1, run: 1, parts }
}

fn scrub(store: &FileStore) -> Vec<u64> {
    let mut from = 0;
    while let Some(job) = store.begin_scrub(from) {
        from = job.extent().0 + 1;
        store.finish_scrub(job.run());
    }
    store.unreadable()
}

#[test]
fn a_store_goes_from_key_to_key_and_is_never_plain_where_there_is_one() {
    // Index and blocks take several pieces.
    let app = b"secret".repeat(200_000);
    for compress in [false, true] {
        let options = FileOptions { block_size: 1200 << 10, compress, ..FileOptions::default() };
        let mut from = keyed(0);
        let mut store = FileStore::create(Arc::new(from.clone()), "from", options).unwrap();
        for key in [1, 2, 0, 3] {
            let (shown, to) = (grow(&mut store, &app), keyed(key));
            let mut fetch = begin(&to, Whole::new(), &list(&from, &shown)).unwrap();
            run(&mut fetch, (&from, &shown, &to), || {});
            for file in to.list("to").unwrap() {
                let bytes = read(&to, &format!("to/{}", file.name));
                assert_eq!(bytes.windows(6).any(|w| w == b"secret"), key == 0, "{}", file.name);
            }
            to.rename("to", "from").unwrap();
            let (copy, found, report) =
                FileStore::open(Arc::new(to.clone()), "from", options).unwrap();
            assert!(report.damaged.is_empty() && found.unwrap().app == app, "{report:?}");
            assert_eq!((copy.state(), scrub(&copy)), (store.state(), vec![]));
            for seq in 1..=copy.state().last_seq {
                let found = copy.next(&Filter::new(vec![format!("*.{seq}").into()]), 0).unwrap();
                assert!(
                    found.map(|m| m.payload)
                        == (seq % 100 != 50).then(|| secret(seq).repeat(1000).into())
                );
            }
            (from, store) = (to, copy);
        }
    }
}

#[test]
fn a_scrub_finds_what_cannot_be_read() {
    for (key, block) in [(0, 2), (0, 3), (1, 2), (1, 3)] {
        let options = FileOptions { block_size: 600 << 10, ..FileOptions::default() };
        let disk = keyed(key);
        let mut store = FileStore::create(Arc::new(disk.clone()), "from", options).unwrap();
        let name = grow(&mut store, b"").parts[block].name.clone();
        disk.flip_bit(&format!("from/{name}"), 30_000, 1).unwrap();
        let found = scrub(&store);
        store.release_caches();
        let lost: Vec<u64> = (1..=100).filter(|seq| store.load(*seq).is_err()).collect();
        assert!(!found.is_empty() && found == lost, "{found:?} {lost:?}");
    }
}
