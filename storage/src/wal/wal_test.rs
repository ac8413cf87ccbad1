//! The log without faults, and on a full disk.

use super::testing::*;
use super::*;
use crate::disk::hostile::HostileDisk;
use crate::disk::real::RealDisk;
use crate::disk::{Disk, OpenMode};
use crate::encryption::{Cipher, DataKey, Encryption, with_key};
use bytes::Bytes;
use std::sync::Arc;

#[test]
fn every_kind_of_record_comes_back() {
    let disk = HostileDisk::new(1);
    let (mut wal, report, seen) = open(&disk, &opts(64), 1).unwrap();
    assert_eq!((report, seen), (RecoveryReport::default(), vec![]));
    let replica = Replica {
        id: 17,
        term: 5,
        vote: 6,
        commit: 7,
        voters: vec![17, 25, 33],
        outgoing: vec![17],
        learners: vec![u64::MAX],
        next_learners: vec![8, 9],
    };
    let batch = vec![
        WalRecord::Replica { group: u64::MAX, state: Box::new(replica.clone()) },
        WalRecord::Entry { group: 1, term: 2, index: 3, commit: 1, kind: 4, data: Bytes::new() },
        entry(1, 4, 40_000),
        WalRecord::Replica { group: 1, state: Box::default() },
    ];
    let end = wal.append(&batch).unwrap();
    assert_eq!(end, wal.next_lsn());
    assert_eq!(wal.durable_lsn(), 0);
    assert_eq!(wal.sync().unwrap(), end);
    let (wal, report, seen) = open(&disk, &opts(64), 2).unwrap();
    assert_eq!(records(&seen), batch);
    assert_eq!((report.records, report.end_lsn, report.torn), (4, end, None));
    assert!(wal.next_lsn() > end, "the open mark comes after");
}

#[test]
fn a_batch_larger_than_a_file_gets_one_of_its_size() {
    let disk = HostileDisk::new(1);
    let (mut wal, ..) = open(&disk, &opts(32), 1).unwrap();
    let batches = [vec![entry(1, 1, 10)], vec![entry(1, 2, 100_000)], vec![entry(1, 3, 40_000)]];
    for batch in &batches {
        wal.append(batch).unwrap();
        wal.prepare_spare().unwrap();
    }
    wal.sync().unwrap();
    let (mut wal, report, seen) = open(&disk.crash(1), &opts(32), 2).unwrap();
    assert_eq!((records(&seen), report.gaps), (batches.concat(), vec![]));
    wal.release_group(1);
    assert!(wal.recycle().unwrap() > 0);
}

#[test]
fn marks_are_written_once_and_only_when_needed() {
    let disk = HostileDisk::new(1);
    let (mut wal, ..) = open(&disk, &opts(64), 1).unwrap();
    assert!(!wal.mark_idle().unwrap());
    let end = wal.append(&[entry(1, 1, 10)]).unwrap();
    assert!(wal.mark_idle().unwrap());
    assert!(!wal.mark_idle().unwrap());
    assert_eq!(wal.durable_lsn(), wal.next_lsn());
    let (_, report, _) = open(&disk.crash(1), &opts(64), 2).unwrap();
    assert_eq!(report.vouched_lsn, end);
}

/// As when a server of a cluster is started alone, and a power cut takes what it noted.
#[test]
fn a_note_of_the_start_that_nobody_keeps_up_does_not_miss_recycled_files() {
    const NOTE: &str = "reached";
    for seed in 0..20 {
        let disk = HostileDisk::new(seed);
        let (mut wal, ..) = open(&disk, &opts(16), 1).unwrap();
        wal.note_reach(NOTE, true);
        wal.append(&[entry(1, 0, 10)]).unwrap();
        wal.sync().unwrap();
        drop(wal);
        assert_eq!(reach_of(&disk, NOTE).unwrap().0, 0);
        let (mut wal, ..) = open(&disk, &opts(16), 2).unwrap();
        wal.note_reach(NOTE, false);
        for i in 1..12 {
            wal.append(&[entry(1, i, 10)]).unwrap();
        }
        wal.sync().unwrap();
        wal.release_group(1);
        assert!(wal.recycle().unwrap() > 0);
        let disk = disk.crash(seed);
        let (_, mut report, _) = open(&disk, &opts(16), 3).unwrap();
        report.miss_start(DIR, reach_of(&disk, NOTE).map_or(Lsn::MAX, |(first, _)| first));
        assert_eq!(report.gaps, [], "seed {seed}");
    }
}

#[test]
fn idle_groups_pin_nothing_and_busy_ones_do() {
    let disk = HostileDisk::new(1);
    let (mut wal, ..) = open(&disk, &opts(16), 1).unwrap();
    wal.append(&[entry(7, 1, 10)]).unwrap();
    wal.release_group(7);
    let mut lsns = Vec::new();
    for i in 0..12 {
        lsns.push(wal.next_lsn());
        wal.append(&[entry(1, i, 10)]).unwrap();
    }
    assert_eq!(wal.segments.len(), 5);
    assert_eq!(wal.recycle().unwrap(), 0);
    assert_eq!(wal.pinning(9), [(1, lsns[2] - 1)]);
    wal.set_floor(1, lsns[2]);
    assert_eq!(wal.recycle().unwrap(), 1, "group 7 is idle and its floor still holds");
    wal.set_floor(1, lsns[0]);
    assert_eq!(wal.recycle().unwrap(), 0, "floors only rise");
    wal.set_floor(1, wal.next_lsn());
    assert_eq!(wal.recycle().unwrap(), 3, "the file being written stays");
    assert_eq!(wal.spares.len(), 2, "more are removed");
    let live = wal.live_bytes();
    assert_eq!(live, wal.bytes_since(0));
    assert!(live <= 3 * 4096);
    let before = disk.list(DIR).unwrap().len();
    for i in 0..6 {
        wal.append(&[entry(1, 12 + i, 10)]).unwrap();
    }
    assert_eq!(disk.list(DIR).unwrap().len(), before, "spares were used");
}

#[test]
fn spares_grow_from_the_first_size_to_the_full_one() {
    let disk = HostileDisk::new(1);
    let opts = WalOptions { spares: 2, ..opts(128) };
    let (mut wal, ..) = open(&disk, &opts, 1).unwrap();
    // An unused lane has its reserve for a full disk and no more.
    assert!(wal.prepare_spare().unwrap() && wal.prepare_spare().unwrap());
    assert!(wal.wants_spare().is_none());
    assert_eq!(wal.room(), 3 * (12 << 10));
    let mut sizes = Vec::new();
    for i in 0..60 {
        wal.append(&[entry(1, i, 4000)]).unwrap();
        if let Some(mut job) = wal.wants_spare() {
            assert!(wal.wants_spare().is_none(), "one at a time");
            job.run().unwrap();
            sizes.push(job.len >> 10);
            assert!(wal.add_spare(job));
        }
    }
    assert_eq!(sizes[..4], [32, 64, 128, 128]);
    assert!(sizes[4..].iter().all(|s| *s == 128));
}

#[test]
fn a_full_disk_fails_appends_until_there_is_space() {
    let disk = HostileDisk::new(1);
    let (mut wal, ..) = open(&disk, &opts(32), 1).unwrap();
    disk.set_free(0);
    let mut expected = Vec::new();
    for i in 0..3 {
        expected.push(entry(1, i, 10));
        wal.append(&expected[i as usize..]).unwrap();
    }
    // No header, then a header but no block, then a page more of the batch each time.
    for free in [0, 4096, 4096, 4096, 4096] {
        disk.set_free(free);
        let batch = [entry(1, 50, 5000), entry(1, 51, 5000), entry(1, 52, 1000)];
        let e = wal.append(&batch).unwrap_err();
        assert!(e.is_disk_full(), "{e}");
        for seed in 0..20 {
            let (_, report, seen) = open(&disk.crash(seed), &opts(32), seed).unwrap();
            assert_eq!(report.gaps, []);
            assert!(expected.starts_with(&records(&seen)), "{free}: a failed append is there");
        }
    }
    wal.sync().unwrap();
    disk.set_free(1 << 20);
    expected.push(entry(1, 3, 10));
    wal.append(&expected[3..]).unwrap();
    wal.sync().unwrap();
    let (_, _, seen) = open(&disk.crash(3), &opts(32), 3).unwrap();
    assert_eq!(records(&seen), expected);
}

#[test]
fn spares_take_appends_on_a_full_disk() {
    let disk = HostileDisk::new(1);
    let (mut wal, ..) = open(&disk, &opts(16), 1).unwrap();
    for i in 0..2 {
        wal.append(&[entry(1, i, 10)]).unwrap();
    }
    assert!(wal.prepare_spare().unwrap());
    disk.set_free(0);
    for i in 2..6 {
        wal.append(&[entry(1, i, 10)]).unwrap();
    }
    assert!(wal.append(&[entry(1, 6, 10)]).unwrap_err().is_disk_full());
    wal.sync().unwrap();
    // A restart on the full disk works; the log is readable, appending waits.
    let (mut wal, _, seen) = open(&disk.crash(1), &opts(16), 1).unwrap();
    assert_eq!(seen.len(), 6);
    assert!(wal.append(&[entry(1, 6, 10)]).unwrap_err().is_disk_full());
    assert!(!wal.is_fenced());
}

#[test]
fn without_file_handles_appends_fail_until_there_are_some() {
    let disk = HostileDisk::new(1);
    let (mut wal, ..) = open(&disk, &opts(16), 1).unwrap();
    disk.refuse_handles(true);
    let mut n = 0;
    let e = loop {
        match wal.append(&[entry(1, n, 10)]) {
            Ok(_) => n += 1,
            Err(e) => break e,
        }
    };
    assert!(n > 0 && e.is_disk_full() && !wal.is_fenced(), "{n}: {e}");
    disk.refuse_handles(false);
    wal.append(&[entry(1, n, 10)]).unwrap();
    wal.sync().unwrap();
    let (_, _, seen) = open(&disk.crash(1), &opts(16), 1).unwrap();
    assert_eq!(seen.len() as u64, n + 1);
}

#[test]
fn a_failed_sync_fences_for_ever() {
    let disk = HostileDisk::new(1);
    let (mut wal, ..) = open(&disk, &opts(64), 1).unwrap();
    wal.append(&[entry(1, 1, 10)]).unwrap();
    disk.fail_sync(1);
    for _ in 0..2 {
        assert!(matches!(wal.sync(), Err(WalError::Fenced { .. })));
        assert!(matches!(wal.append(&[entry(1, 2, 10)]), Err(WalError::Fenced { .. })));
        assert!(matches!(wal.recycle(), Err(WalError::Fenced { .. })));
        assert!(matches!(wal.mark_idle(), Err(WalError::Fenced { .. })));
    }
    assert!(wal.is_fenced() && wal.durable_lsn() == 0);
}

#[test]
fn real_files_work_the_same() {
    let dir = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::open_locked(dir.path()).unwrap());
    let mut expected = Vec::new();
    let mut maker = Maker::new(4);
    for round in 0..3 {
        let mut seen = Vec::new();
        let (mut wal, report) =
            Wal::open(disk.clone(), DIR, opts(64), round, &mut |r, _| seen.push(r)).unwrap();
        assert_eq!((&report.gaps[..], &report.torn), (&[][..], &None));
        assert_eq!(seen, expected);
        for _ in 0..30 {
            let batch = maker.batch();
            wal.append(&batch).unwrap();
            expected.extend(batch);
            wal.sync().unwrap();
            wal.prepare_spare().unwrap();
        }
    }
}

#[test]
fn a_spare_takes_over_from_a_file_that_cannot_grow() {
    let disk = HostileDisk::new(1);
    let (mut wal, ..) = open(&disk, &opts(16), 1).unwrap();
    for i in 0..4 {
        wal.append(&[entry(1, i, 10)]).unwrap();
    }
    disk.set_free(0);
    assert!(wal.append(&[entry(1, 4, 10)]).unwrap_err().is_disk_full());
    // A checkpoint lets the first file go: its space is there for the log.
    wal.release_group(1);
    assert_eq!(wal.recycle().unwrap(), 1);
    let end = wal.append(&[entry(1, 4, 10)]).unwrap();
    assert_eq!(wal.sync().unwrap(), end);
    let (_, report, seen) = open(&disk.crash(1), &opts(16), 2).unwrap();
    assert_eq!(report.gaps, []);
    assert_eq!(records(&seen).last(), Some(&entry(1, 4, 10)));
}

#[test]
fn a_log_at_rest_is_small() {
    let disk = HostileDisk::new(1);
    let opts = WalOptions { spares: 2, keep_spares: 4, ..opts(128) };
    let (mut wal, ..) = open(&disk, &opts, 1).unwrap();
    let used = || disk.list(DIR).unwrap().iter().map(|f| f.len >> 10).sum::<u64>();
    let busy = |wal: &mut Wal| {
        for i in 0..200 {
            wal.append(&[entry(1, i, 3900)]).unwrap();
            wal.prepare_spare().unwrap();
        }
    };
    busy(&mut wal);
    assert!(used() > 800);
    wal.release_group(1);
    wal.recycle().unwrap();
    wal.rest();
    while wal.prepare_spare().unwrap() {}
    // One file, two spares and the witness.
    assert!(used() <= 128 + 2 * 16 + 1, "{} KiB", used());
    busy(&mut wal);
    assert!(used() > 800, "it grows again");
}

#[test]
fn on_a_short_disk_the_log_keeps_what_it_needs_to_go_on() {
    let disk = HostileDisk::new(1);
    let opts = WalOptions { spares: 2, keep_spares: 4, ..opts(16) };
    let (mut wal, ..) = open(&disk, &opts, 1).unwrap();
    let fill = |wal: &mut Wal, from: u64| {
        for i in from..from + 18 {
            wal.append(&[entry(1, i, 10)]).unwrap();
        }
        wal.release_group(1);
        wal.recycle().unwrap();
    };
    fill(&mut wal, 0);
    assert_eq!(wal.spares.len(), 4);
    wal.set_short(true);
    assert_eq!(wal.spares.len(), 2);
    fill(&mut wal, 100);
    assert_eq!(wal.spares.len(), 2, "recycled files are given back");
    assert!(wal.give_way() && !wal.give_way(), "the last one stays");
    assert!(wal.wants_spare().is_none(), "and is enough");
    disk.set_free(0);
    let room = wal.room();
    assert!(room >= 12 << 10);
    for i in 0..room / 4096 {
        wal.append(&[entry(1, 200 + i, 10)]).unwrap();
    }
    assert!(wal.append(&[entry(1, 300, 10)]).unwrap_err().is_disk_full());
    wal.set_short(false);
    disk.set_free(1 << 20);
    assert!(wal.prepare_spare().unwrap() && wal.prepare_spare().unwrap());
}

/// Whether any file of the log has these bytes.
fn lies_about(disk: &HostileDisk, what: &[u8]) -> bool {
    let files = disk.list(DIR).unwrap();
    files.iter().any(|f| {
        let mut bytes = vec![0; f.len as usize];
        let file = disk.open(&format!("{DIR}/{}", f.name), OpenMode::Read).unwrap();
        file.read_exact_at(&mut bytes, 0).unwrap();
        bytes.windows(what.len()).any(|w| w == what)
    })
}

#[test]
fn an_encrypted_log_needs_its_key_and_shows_nothing() {
    let secret = |index, len: usize| {
        let data = Bytes::from(b"a secret ".repeat(len.div_ceil(9)));
        WalRecord::Entry { group: 1, term: 1, index, commit: 0, kind: 0, data }
    };
    let plain = HostileDisk::new(1);
    let (mut wal, ..) = open(&plain, &opts(32), 1).unwrap();
    wal.append(&[secret(1, 40), secret(2, 20_000)]).unwrap();
    wal.sync().unwrap();
    assert!(lies_about(&plain, b"secret"));

    // Goes on in what was plain, and does not use that again.
    let disk = plain.clone().encrypted(with_key(1));
    let (mut wal, _, seen) = open(&disk, &opts(32), 2).unwrap();
    let mut all = records(&seen);
    assert_eq!(all.len(), 2);
    for index in 3..20 {
        all.push(secret(index, 6000 * (index as usize % 2)));
        wal.append(&all[all.len() - 1..]).unwrap();
        wal.sync().unwrap();
    }
    let (mut wal, report, seen) = open(&disk.crash(1), &opts(32), 3).unwrap();
    assert_eq!((records(&seen), report.gaps), (all.clone(), vec![]));
    drop(wal.append(&[]));
    let (mut wal, ..) = open(&disk, &opts(32), 3).unwrap();
    let upto = wal.next_lsn();
    wal.append(&[secret(20, 10)]).unwrap();
    wal.sync().unwrap();
    wal.set_floor(1, upto);
    assert!(wal.recycle().unwrap() > 0);
    assert!(!lies_about(&disk, b"secret"));

    let foreign = DataKey { id: 1, cipher: Cipher::Aes, secret: [9; 32].into() };
    for other in [Encryption::default(), Encryption::new(vec![foreign], [9; 16])] {
        let e = open(&disk.clone().encrypted(other), &opts(32), 4).unwrap_err();
        assert!(matches!(e, WalError::Encrypted { .. }), "{e}");
    }
    let (_, _, seen) = open(&disk.encrypted(with_key(2)), &opts(32), 5).unwrap();
    assert_eq!(records(&seen).last(), Some(&secret(20, 10)));
}

#[test]
fn a_log_of_version_1_is_read_and_goes_on_in_version_2() {
    let opts = WalOptions { node: [5; 16], ..opts(64) };
    for full in [false, true] {
        let disk = HostileDisk::new(1);
        version_1(&disk, &opts);
        disk.set_free(if full { 0 } else { 1 << 40 });
        let (mut wal, report, seen) = open(&disk, &opts, 1).unwrap();
        assert_eq!((report.gaps, report.torn), (vec![], None));
        let state = Replica { id: 1, term: 3, vote: 1, voters: vec![1], ..Replica::default() };
        assert!(state.is_only());
        let state = Box::new(state);
        let mut all = vec![WalRecord::Replica { group: 7, state }, entry(7, 1, 9), entry(7, 2, 0)];
        assert_eq!(records(&seen), all);
        assert_eq!(node_of(&disk, DIR), (!full).then_some([5; 16]));
        if full {
            // Not into the old file, whose records look different.
            assert!(wal.append(&[entry(7, 3, 9)]).unwrap_err().is_disk_full());
            disk.set_free(1 << 40);
        }
        all.push(entry(7, 3, 9));
        wal.append(&all[3..]).unwrap();
        wal.sync().unwrap();
        let (_, report, seen) = open(&disk.crash(1), &opts, 2).unwrap();
        assert_eq!((records(&seen), report.gaps), (all, vec![]));
    }
}

#[test]
fn a_log_of_another_store_is_refused_by_name() {
    let disk = HostileDisk::new(1);
    let of = |node| WalOptions { node: [node; 16], ..opts(64) };
    let (mut wal, ..) = open(&disk, &of(5), 1).unwrap();
    wal.append(&[entry(1, 1, 10)]).unwrap();
    wal.close().unwrap();
    let e = open(&disk, &of(6), 1).unwrap_err().to_string();
    for part in ["wal/0/0000000001.wal", &"05".repeat(16), &"06".repeat(16), "put it back"] {
        assert!(e.contains(part), "{e}");
    }
    assert_eq!(open(&disk, &of(5), 1).unwrap().2.len(), 1);
}
