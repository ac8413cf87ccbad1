//! Disks fill up, rot, and are mixed up by operators.

use super::network::isolated;
use super::rig::Rig;
use gust_tests::process::binary;
use gust_tests::sim::cluster::plan::Harm;
use gust_tests::small_disk::SmallDisk;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// All files below a directory.
pub fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let below = entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] });
    let mut all: Vec<PathBuf> = below.collect();
    all.sort();
    all
}

/// Harms a file at a byte that was written, so many `percent` into those.
pub fn damage(path: &Path, harm: Harm, percent: usize) {
    eprintln!("{harm:?} at {percent} % of {}", path.display());
    let bytes = fs::read(path).unwrap();
    let pages = bytes.chunks(4096).rposition(|page| *page != [0; 4096]).map_or(0, |last| last + 1);
    let used = bytes.iter().take(pages * 4096).enumerate().filter(|(_, byte)| **byte != 0);
    let Some((at, byte)) = used.clone().nth(used.count() * percent / 100) else { return };
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    match harm {
        Harm::Flip => file.write_all_at(&[byte ^ 1], at as u64),
        Harm::Zero => file.write_all_at(&vec![0; (bytes.len() - at).min(4096)], at as u64),
        Harm::Cut => file.set_len(at as u64),
        Harm::Remove => fs::remove_file(path),
        Harm::RemoveDir => fs::remove_dir_all(path.parent().unwrap()),
    }
    .unwrap();
}

fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    let copied = Command::new("cp").args(["-a", "--sparse=always"]).args([from, to]).status();
    assert!(copied.unwrap().success());
}

#[test]
fn the_disk_of_the_leader_fills_up() {
    isolated(async |mut network| {
        let (mut rig, mut disks) = (Rig::new(3, network.as_mut()), Vec::new());
        for server in &mut rig.servers {
            fs::create_dir(&server.store).unwrap();
            let Some(disk) = SmallDisk::mount(&server.store, 64).unwrap() else {
                return gust_tests::skip("user namespaces");
            };
            server.before.extend(disk.enter());
            disks.push(disk);
        }
        let mut rig = rig.start().await;
        let at = rig.leader().await;
        disks[at].fill().unwrap();
        rig.doctor_finds((at + 1) % 3, &["disk_full"], Some(at)).await;
        rig.load.goes_on().await;
        rig.servers[at].kill_and_restart().unwrap();
        rig.load.goes_on().await;
        disks[at].make_room().unwrap();
        rig.verify().await;
    });
}

#[test]
fn the_log_of_one_server_and_the_messages_of_another_rot() {
    isolated(async |mut network| {
        let mut rig = Rig::new(5, network.as_mut()).start().await;
        // After a kill the messages are in the log, after a stop in blocks.
        rig.servers[1].kill().unwrap();
        rig.servers[2].stop().unwrap();
        for (at, kind) in [(1, "wal"), (2, "blk")] {
            let all = files(&rig.servers[at].store);
            let is_meant = |path: &&PathBuf| path.extension().is_some_and(|e| e == kind);
            // A flipped bit might hit something that nobody needs.
            damage(all.iter().find(is_meant).unwrap(), Harm::Cut, 50);
        }
        for at in [1, 2] {
            rig.servers[at].launch().unwrap();
            rig.doctor_finds(0, &["damage", "replica_replacing"], Some(at)).await;
        }
        rig.verify().await;
    });
}

#[test]
fn disks_are_emptied_and_swapped() {
    isolated(async |mut network| {
        let mut rig = Rig::new(3, network.as_mut()).start().await;
        let at = rig.leader().await;
        rig.servers[at].kill().unwrap();
        fs::remove_dir_all(&rig.servers[at].store).unwrap();
        rig.servers[at].launch().unwrap();
        rig.verify().await;
        rig.load.start(&rig.clients);
        let [one, other] = rig.servers.get_disjoint_mut([(at + 1) % 3, (at + 2) % 3]).unwrap();
        std::mem::swap(&mut one.store, &mut other.store);
        one.kill().unwrap();
        other.kill_and_restart().unwrap();
        one.launch().unwrap();
        rig.verify().await;
    });
}

#[test]
fn an_old_backup_and_the_copy_of_another_store_are_not_served() {
    isolated(async |mut network| {
        let mut rig = Rig::new(3, network.as_mut()).start().await;
        let backup = rig.servers[1].dir().join("backup");
        // The others do not let in a second server with the store of one that runs.
        for (source, witness) in [(1, 1), (2, 0)] {
            rig.servers[source].stop().unwrap();
            copy(&rig.servers[source].store, &backup);
            rig.servers[source].launch().unwrap();
            rig.recovers().await;
            rig.servers[1].kill().unwrap();
            copy(&backup, &rig.servers[1].store);
            rig.servers[1].launch().unwrap();
            rig.doctor_finds(witness, &["store_copied"], Some(1)).await;
            assert_ne!(rig.servers[1].get("/healthz").unwrap().0, 200);
            rig.load.goes_on().await;
            // The remedy that it names.
            rig.servers[1].stop().unwrap();
            let mut rejoin = Command::new(binary());
            let done = rejoin.args(["node", "rejoin", "-sd"]).arg(&rig.servers[1].store).output();
            assert!(done.as_ref().unwrap().status.success(), "{done:?}");
            rig.servers[1].launch().unwrap();
            rig.verify().await;
            rig.load.start(&rig.clients);
        }
    });
}
