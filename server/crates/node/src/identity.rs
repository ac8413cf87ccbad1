//! Who a store is: its node, how often that was started and how it ended last. Layout
//! and reasons: `storage/docs/node.md`.

use crate::recovery::LOG;
use bytes::{Buf, BufMut, BytesMut};
use gust_cluster::found::{Cluster, NodeId, Promise};
use gust_jetstream::effect::Nanos;
use gust_storage::disk::{Disk, OpenMode, is_full};
use gust_storage::record;
use gust_storage::wal;
use std::io;

/// Where it is kept. In the root of a store names belong to accounts.
pub(crate) const FILE: &str = "meta/node";
/// Bytes of a copy.
const PAGE: usize = 4096;
/// Frame kind of a copy.
const KIND: u8 = 66;
const VERSION: u16 = 1;
/// Bytes of a copy's body before the name.
const FIXED: usize = 134;
/// Bytes of a longer name are left out.
const MAX_NAME: usize = 255;

/// Flags of the file.
mod flag {
    pub(super) const CLOSED: u16 = 1;
    pub(super) const LOG_USED: u16 = 2;
    pub(super) const WAS_LOST: u16 = 4;
    pub(super) const HAS_LOSSES: u16 = 8;
}

/// See the module documentation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    /// The node's id, which no other has.
    pub node: [u8; 16],
    /// Its starts so far.
    pub boots: u64,
    /// There must be a log.
    pub log_used: bool,
    /// This was made anew for a store in use, which may be in a cluster without its promise.
    pub(crate) was_lost: bool,
    /// The last start left a list of losses, which must still be there.
    pub(crate) has_losses: bool,
    /// Everything was on disk when it ended.
    closed: bool,
    /// The run of the machine in which it was started last; zeros: unknown.
    machine: [u8; 16],
    /// What people called it.
    name: Vec<u8>,
    /// How often this was written. Of two copies the one with more counts.
    writes: u64,
    /// Its part in the founding of a cluster.
    pub promise: Promise,
}

impl Identity {
    /// That of the store on `disk`. One that has none yet gets `random` for its node's id;
    /// where it was lost, the log says whose it is. An error names the file and the cause.
    pub fn open(disk: &dyn Disk, random: [u8; 16], now: Nanos) -> Result<Self, String> {
        let failed = |e: io::Error| format!("{FILE}: {e}");
        let is_lost = match disk.open(FILE, OpenMode::Read) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => false,
            Err(e) => return Err(failed(e)),
            Ok(file) => {
                let copy = |at| {
                    let mut page = [0; PAGE];
                    file.read_exact_at(&mut page, at * PAGE as u64).ok().map(|()| page)
                };
                let copies = [copy(0), copy(1)].map(|page| page.as_ref().and_then(|p| decode(p)));
                if let Some(found) = Self::newest(copies)? {
                    return Ok(found);
                }
                // Looked at by nobody any more, but not ours to remove.
                disk.rename(FILE, &format!("{FILE}.damaged")).map_err(failed)?;
                true
            }
        };
        let logged = wal::node_of(disk, LOG);
        let log_used = is_lost || logged.is_some();
        if log_used {
            tracing::error!("JetStream: {FILE} is lost and was made anew; no stream depends on it");
        }
        let mut made = Self {
            node: logged.unwrap_or(random),
            // Above all that it can have been: nobody starts once a second for ever.
            boots: if log_used { (now / 1_000_000_000).max(0) as u64 } else { 0 },
            log_used,
            was_lost: log_used,
            ..Self::default()
        };
        made.keep(disk)?;
        Ok(made)
    }

    /// Of both copies the one that counts; `None`: neither is whole.
    fn newest(copies: [Option<Result<Self, String>>; 2]) -> Result<Option<Self>, String> {
        let is_whole = copies.iter().all(Option::is_some);
        let whole: Vec<Self> = copies.into_iter().flatten().collect::<Result<_, _>>()?;
        let newest = whole.into_iter().max_by_key(|copy| copy.writes);
        Ok(newest.map(|found| match is_whole {
            true => found,
            // The other one may have been newer, and have told of one start more.
            false => Self { boots: found.boots + 1, closed: false, machine: [0; 16], ..found },
        }))
    }

    /// Whether the machine went down while the store was open, as far as that is known.
    /// `machine` is its run now.
    pub fn lost_power(&self, machine: [u8; 16]) -> bool {
        let known = [self.machine, machine].iter().all(|run| *run != [0; 16]);
        !self.closed && known && self.machine != machine
    }

    /// The store is recovered and will be served: one start more. Durable on return.
    pub fn begin(&mut self, disk: &dyn Disk, machine: [u8; 16], name: &str) -> Result<(), String> {
        let name = name.as_bytes();
        let name = name.get(..MAX_NAME).unwrap_or(name);
        if !self.name.is_empty() && self.name != name {
            let before = String::from_utf8_lossy(&self.name);
            tracing::info!("JetStream: this store was served under the name {before} before");
        }
        self.boots += 1;
        (self.log_used, self.closed) = (true, false);
        (self.machine, self.name) = (machine, name.to_vec());
        tracing::info!("JetStream: node {}, start {}", wal::name_of(self.node), self.boots);
        self.keep(disk)
    }

    /// Gives its word in the founding of a cluster. Durable on return.
    pub fn promise(&mut self, disk: &dyn Disk, promise: Promise) -> Result<(), String> {
        self.promise = promise;
        self.writes += 1;
        // Unlike a name it is not made up again: also without room it has to be there.
        self.write(disk).map_err(|e| format!("writing {FILE}: {e}"))
    }

    /// The store was closed in good order, and everything in it is on disk.
    pub fn end(&self, disk: &dyn Disk) {
        let mut last = Self { closed: true, ..self.clone() };
        if let Err(e) = last.keep(disk) {
            tracing::warn!("JetStream: {e}");
        }
    }

    fn keep(&mut self, disk: &dyn Disk) -> Result<(), String> {
        self.writes += 1;
        match self.write(disk) {
            // Only making the file needs room. The next start does it, with the id that is
            // in the log by then.
            Err(e) if is_full(&e) => tracing::warn!("JetStream: making {FILE}: {e}"),
            result => result.map_err(|e| format!("writing {FILE}: {e}"))?,
        }
        Ok(())
    }

    fn write(&mut self, disk: &dyn Disk) -> io::Result<()> {
        match disk.open(FILE, OpenMode::ReadWrite) {
            Ok(file) => {
                file.write_all_at(&self.encode(), self.writes % 2 * PAGE as u64)?;
                file.sync()
            }
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                disk.create_dir_all("meta")?;
                disk.sync_dir("")?;
                let new = format!("{FILE}.new");
                let file = disk.open(&new, OpenMode::Truncate)?;
                self.writes = 0;
                let first = self.encode();
                self.writes = 1;
                file.write_all_at(&[first, self.encode()].concat(), 0)?;
                file.sync()?;
                disk.rename(&new, FILE)?;
                disk.sync_dir("meta")
            }
            Err(e) => Err(e),
        }
    }

    fn encode(&self) -> BytesMut {
        let flags = [
            (self.closed, flag::CLOSED),
            (self.log_used, flag::LOG_USED),
            (self.was_lost, flag::WAS_LOST),
            (self.has_losses, flag::HAS_LOSSES),
        ];
        let flags = flags.iter().filter(|(on, _)| *on).map(|(_, flag)| flag).sum();
        let mut page = BytesMut::with_capacity(PAGE);
        record::put_frame(&mut page, KIND, 0, |b| {
            b.put_u16_le(VERSION);
            b.put_u16_le(flags);
            b.put_u64_le(self.writes);
            b.put_slice(&self.node);
            b.put_slice(&self.promise.cluster().map_or([0; 16], |cluster| cluster.id));
            b.put_u64_le(self.boots);
            b.put_slice(&self.machine);
            put_promise(b, &self.promise);
            b.put_u8(self.name.len() as u8);
            b.put_slice(&self.name);
        });
        page.resize(PAGE, 0);
        page
    }
}

/// What a copy says; `None` if it is damaged. An error: a newer version wrote it.
fn decode(page: &[u8]) -> Option<Result<Identity, String>> {
    let frame = record::read_frame(page).ok().filter(|f| f.kind == KIND)?;
    let mut body = frame.body;
    if body.len() < FIXED || body.get_u16_le() != VERSION {
        return Some(Err(newer()));
    }
    let flags = body.get_u16_le();
    let writes = body.get_u64_le();
    let (node, cluster) = (take_id(&mut body), take_id(&mut body));
    let boots = body.get_u64_le();
    let machine = take_id(&mut body);
    let promise = take_promise(&mut body, cluster != [0; 16])?;
    let name = body.get(1..).unwrap_or_default().to_vec();
    let (closed, log_used) = (flags & flag::CLOSED != 0, flags & flag::LOG_USED != 0);
    let (was_lost, has_losses) = (flags & flag::WAS_LOST != 0, flags & flag::HAS_LOSSES != 0);
    Some(Ok(Identity {
        node,
        boots,
        log_used,
        was_lost,
        has_losses,
        closed,
        machine,
        name,
        writes,
        promise,
    }))
}

fn put_promise(out: &mut BytesMut, promise: &Promise) {
    let nobody = ((0, [0; 16]), Cluster::default());
    let (round, cluster) = promise.accepted.as_ref().unwrap_or(&nobody);
    for (number, node) in [&promise.promised, round] {
        out.put_u64_le(*number);
        out.put_slice(node);
    }
    out.put_slice(&cluster.id);
    out.put_u8(cluster.members.len() as u8);
    cluster.members.iter().for_each(|member| out.put_slice(member));
}

/// The body has the fixed part, and one byte for the length of the name.
fn take_promise(body: &mut &[u8], is_founded: bool) -> Option<Promise> {
    let promised = (body.get_u64_le(), take_id(body));
    let round = (body.get_u64_le(), take_id(body));
    let id = take_id(body);
    let members = usize::from(body.get_u8());
    if body.len() < members * 16 {
        return None;
    }
    let members: Vec<NodeId> = (0..members).map(|_| take_id(body)).collect();
    let accepted = (!members.is_empty()).then_some((round, Cluster { id, members }));
    Some(Promise { promised, accepted, is_founded })
}

fn take_id(body: &mut &[u8]) -> [u8; 16] {
    let mut id = [0; 16];
    body.copy_to_slice(&mut id);
    id
}

fn newer() -> String {
    format!("{FILE} says what this version does not know; start the version that wrote it")
}

#[cfg(test)]
mod tests {
    use super::*;
    use gust_storage::disk::hostile::HostileDisk;
    use gust_storage::wal::{Wal, WalOptions};
    use std::sync::Arc;

    const NOW: Nanos = 1_700_000_000_000_000_000;

    fn open(disk: &HostileDisk) -> Identity {
        Identity::open(disk, [1; 16], NOW).unwrap()
    }

    fn start(disk: &HostileDisk, machine: u8) -> Identity {
        let mut identity = open(disk);
        identity.begin(disk, [machine; 16], "a").unwrap();
        identity
    }

    #[test]
    fn it_counts_starts_and_knows_how_the_last_one_ended() {
        let disk = HostileDisk::new(1);
        let first = start(&disk, 1);
        assert_eq!((first.node, first.boots), ([1; 16], 1));
        let killed = open(&disk);
        assert_eq!(killed, first);
        assert!(killed.log_used && !killed.lost_power([1; 16]) && killed.lost_power([2; 16]));
        assert!(!killed.lost_power([0; 16]), "unknown");
        let second = start(&disk.crash(1), 2);
        assert_eq!(second.boots, 2);
        second.end(&disk);
        assert!(!open(&disk).lost_power([3; 16]), "it was closed");
    }

    #[test]
    fn a_power_cut_takes_no_start_back() {
        let counts = |seed: u64, steps: u64| {
            let disk = HostileDisk::new(seed);
            let before = start(&disk, 1);
            disk.crash_at(disk.ops() + steps);
            let mut identity = Identity::open(&disk, [2; 16], NOW);
            let begun = identity.as_mut().is_ok_and(|i| i.begin(&disk, [2; 16], "a").is_ok());
            let after = open(&disk.crash(seed));
            assert_eq!(after.node, before.node);
            assert!(after.boots >= before.boots + u64::from(begun), "{steps}: {after:?}");
            assert!(after.boots < before.boots + 3);
            begun
        };
        for seed in 0..50 {
            assert!((1..10).any(|steps| counts(seed, steps)));
        }
    }

    #[test]
    fn a_power_cut_while_it_is_made_leaves_one_or_none() {
        for (seed, steps) in (0..200).map(|n| (n, 1 + n % 14)) {
            let disk = HostileDisk::new(seed);
            disk.crash_at(steps);
            let begun = Identity::open(&disk, [2; 16], NOW).is_ok();
            let after = open(&disk.crash(seed));
            assert!(after.boots == 0 && !after.log_used);
            assert!(after.node == [2; 16] || !begun);
        }
    }

    #[test]
    fn one_damaged_copy_costs_nothing() {
        for ended in [false, true] {
            let disk = HostileDisk::new(1);
            let before = start(&disk, 1);
            if ended {
                before.end(&disk);
            }
            for copy in [0, 4096] {
                let disk = disk.fork();
                disk.flip_bit(FILE, copy + 30, 1).unwrap();
                let found = open(&disk);
                assert_eq!(found.node, before.node);
                assert!(found.boots >= before.boots);
                assert!(!found.lost_power([2; 16]), "unknown");
                // The next one is written over the damage.
                assert!(start(&disk, 1).boots > before.boots);
                assert_eq!(open(&disk.crash(1)).boots, found.boots + 1);
            }
        }
    }

    #[test]
    fn one_that_is_lost_is_made_again_from_the_log() {
        let disk = HostileDisk::new(1);
        let before = start(&disk, 1);
        let opts = WalOptions { node: before.node, ..WalOptions::for_disk(1 << 20) };
        Wal::open(Arc::new(disk.clone()), LOG, opts, 1, &mut |_, _| {}).unwrap();
        let lose: [&dyn Fn(&HostileDisk); 3] = [
            &|disk| disk.zero_range(FILE, 0, 8192).unwrap(),
            &|disk| disk.truncate(FILE, 100).unwrap(),
            &|disk| disk.remove(FILE).unwrap(),
        ];
        for lose in lose {
            let disk = disk.fork();
            lose(&disk);
            let found = Identity::open(&disk, [9; 16], NOW).unwrap();
            assert_eq!(found.node, before.node);
            assert!(found.log_used && found.boots > before.boots);
            assert_eq!(open(&disk.crash(1)), found);
        }
    }

    #[test]
    fn one_of_a_newer_version_is_left_alone() {
        let disk = HostileDisk::new(1);
        start(&disk, 1);
        let mut page = BytesMut::new();
        record::put_frame(&mut page, KIND, 0, |b| b.put_u16_le(VERSION + 1));
        disk.open(FILE, OpenMode::ReadWrite).unwrap().write_all_at(&page, 0).unwrap();
        let why = Identity::open(&disk, [9; 16], NOW).unwrap_err();
        assert!(why.contains("start the version that wrote it"), "{why}");
    }

    #[test]
    fn no_word_is_given_that_could_not_be_kept() {
        let disk = HostileDisk::new(1);
        disk.set_free(0);
        let mut identity = open(&disk);
        let promise = Promise { promised: (7, [1; 16]), ..Promise::default() };
        assert!(identity.promise(&disk, promise.clone()).is_err(), "there is no file yet");
        disk.set_free(1 << 20);
        identity.promise(&disk, promise.clone()).unwrap();
        assert_eq!(open(&disk.crash(1)).promise, promise);
    }

    #[test]
    fn a_full_disk_does_not_keep_an_old_store_from_starting() {
        let disk = HostileDisk::new(1);
        disk.set_free(0);
        assert_eq!(start(&disk, 1).boots, 1);
        disk.set_free(1 << 20);
        assert_eq!(start(&disk, 1).boots, 1);
        disk.set_free(0);
        assert_eq!(start(&disk, 1).boots, 2);
    }
}
