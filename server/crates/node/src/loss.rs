//! Acknowledged data that is gone: whom it concerns, and what becomes of them.
//!
//! A gap in the log concerns a stream unless something shows that all its records
//! are there: its checkpoint, an entry behind the gap that follows the one before
//! it, or what the log knows of its groups. Such a stream stands still
//! (`member/held.rs`) until the operator accepts the loss; then it goes on with
//! sequences that cannot have been given out before.
//!
//! Losses are kept in `meta/losses` and its twin `meta/losses.copy`, each a frame
//! (`storage/docs/record.md`) of kind 65 around a JSON document. They are durable
//! before the damaged part of the log may be recycled.

use crate::assets::{META_GROUP, Replica};
use crate::io::Account;
use crate::member::{Held, Member};
use crate::mistake::{Mistake, makes};
use bytes::{BufMut, Bytes, BytesMut};
use gust_jetstream::effect::Nanos;
use gust_raft::Restored;
use gust_storage::disk::{Disk, is_full};
use gust_storage::encryption::whole;
use gust_storage::record::{self, FRAME_HEADER, MESSAGE_OVERHEAD};
use gust_storage::wal::{Lsn, RecoveryReport, Wal};
use serde::{Deserialize, Serialize};
use std::io;

mod open;

pub use open::Losses;

/// Where losses are kept.
const FILES: [&str; 2] = ["meta/losses", "meta/losses.copy"];
const KIND: u8 = 65;
const MAX_FILE: u64 = 64 << 20;
/// What ends a checkpoint that says how far its stream knows the log.
const MARK: &[u8; 8] = b"LOG-UPTO";
/// Before that, what follows the time at which it was begun.
const BEGUN: &[u8; 8] = b"BEGUN-AT";
/// Before that, what follows a replica among others, and its length.
const REPLICA: &[u8; 8] = b"REPLICA:";

/// Messages that fit into a page of a block file: so many can have been acknowledged after
/// those the file has.
const MOST_UNWRITTEN: u64 = (128 << 10) / MESSAGE_OVERHEAD as u64;

/// What a stream lost, or can have lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// Account.
    pub account: String,
    /// Stream.
    pub stream: String,
    /// Its raft group.
    pub group: u64,
    /// The replica that lost it; 0: the stream has no others.
    #[serde(default)]
    pub replica: u64,
    /// What is missing, in words.
    pub why: String,
    /// When it was found, ns.
    pub found: i64,
    /// Everything the log lacks below is part of this loss.
    pub upto: Lsn,
    /// Sequences up to this one may have been acknowledged.
    pub last_seq: u64,
    /// The operator said that the stream shall go on.
    pub accepted: bool,
    /// All that is missing is the record of its creation, which other servers may have.
    #[serde(default)]
    pub is_unrecorded: bool,
}

impl Loss {
    /// It in one line.
    pub fn what(&self) -> String {
        if self.group == META_GROUP {
            return format!(
                "the list of streams may lack changes: {}. Streams that were created in it may be \
                 missing, and deleted ones be there again",
                self.why
            );
        }
        format!(
            "'{} > {}' may lack acknowledged messages, consumers and what they had done: {}",
            self.account, self.stream, self.why
        )
    }

    /// Makes its stream stand still or, if it is accepted, go on behind it.
    pub fn apply<A: Account>(&self, member: Member<A>) -> Member<A> {
        let held = |why| Held { why, last_seq: self.last_seq };
        match self.accepted {
            // Others may have it.
            _ if member.is_shared() => {
                let why = format!("stream {}. {SHARED}", self.what());
                let mut member = member.held(held(why));
                if self.accepted {
                    member.let_go();
                }
                member
            }
            true => member.behind(self.last_seq),
            false => member.held(held(self.text())),
        }
    }

    /// What to tell who wants something of the stream.
    pub fn text(&self) -> String {
        if self.group == META_GROUP {
            return format!("{}. `gust store accept-loss` takes note of that", self.what());
        }
        format!(
            "stream {}. It stands still until that is accepted with `gust store accept-loss`",
            self.what()
        )
    }
}

/// Why a replica is not served that a server with a damaged registry cannot vouch for.
pub(crate) const FORGOTTEN: &str =
    "its files are missing, or are not those that the damaged list of streams names";

/// What follows for one of several replicas.
const SHARED: &str = "It is made anew as soon as another replica leads. If none can any more, accept \
                      the loss on the servers that have the stream with `gust store accept-loss`";

/// What the log shows of one stream while it is replayed.
#[derive(Debug, Clone, Default)]
pub struct Trail {
    /// All its records below are known.
    whole: Lsn,
    /// Entries that a later one shows to be missing, first and last index.
    missing: Option<(u64, u64)>,
    /// From where its term and vote are known, to the last entry that shows an election since.
    election: (Lsn, Lsn),
}

impl Trail {
    /// Of a stream whose checkpoint, or an earlier loss, speaks for the log below
    /// `lsn`.
    pub fn new(lsn: Lsn) -> Self {
        Self { whole: lsn, missing: None, election: (lsn, 0) }
    }

    /// All its records below `lsn` are known.
    pub(crate) fn know(&mut self, lsn: Lsn) {
        self.whole = self.whole.max(lsn);
    }

    /// Entry `index` was found at `lsn`, where the last one known is `last`.
    pub fn entry(&mut self, last: u64, index: u64, lsn: Lsn) {
        if index > last + 1 && lsn >= self.whole {
            let first = self.missing.map_or(last + 1, |(first, _)| first);
            self.missing = Some((first, index - 1));
        }
        self.whole = self.whole.max(lsn);
    }

    /// Term and vote of its replica were found at `lsn`.
    pub(crate) fn vote(&mut self, lsn: Lsn) {
        self.election.0 = self.election.0.max(lsn);
    }

    /// An entry of `term` was found at `lsn`. `applied_term`: of the one before the tail.
    pub(crate) fn term(&mut self, before: &Restored, applied_term: u64, term: u64, lsn: Lsn) {
        if term != before.term || term != before.tail.last().map_or(applied_term, |e| e.term) {
            self.election.1 = lsn;
        }
    }

    /// Whether a gap can have held a vote, which entries that follow each other do not rule out.
    pub(crate) fn may_lack_vote(&self, report: &RecoveryReport) -> bool {
        let (from, to) = self.election;
        report.gaps.iter().any(|gap| gap.from.max(from) < gap.to.min(to))
    }

    /// What the stream lacks, if anything, and how many more sequences it can have
    /// given out than its last one.
    pub fn judge(&self, report: &RecoveryReport, group: u64) -> Option<(String, u64)> {
        let (from, missing) = (self.whole, self.missing);
        let end = report.may_lack(group, from);
        if (!end && missing.is_none()) || makes(Mistake::LossUnseen) {
            return None;
        }
        let gaps = report.gaps.iter().filter(|g| g.to > from || missing.is_some());
        let gaps: Vec<String> = gaps.map(ToString::to_string).collect();
        let mut why = match missing {
            Some((first, last)) => format!("entries {first} to {last} of its log are missing"),
            None => "a part of the log that can have held some is missing".to_owned(),
        };
        if !gaps.is_empty() {
            why = format!("{why} ({})", gaps.join("; "));
        }
        // Only behind its last record can it have given out more sequences.
        let more = if end { report.missing_bytes(from) / MESSAGE_OVERHEAD as u64 + 1 } else { 0 };
        Some((why, more))
    }
}

/// A stream, or the registry of them, after the log was replayed.
pub struct Replayed<'a> {
    /// Account.
    pub account: &'a str,
    /// Its name.
    pub name: &'a str,
    /// Its raft group.
    pub group: u64,
    /// See [`Loss::replica`].
    pub replica: u64,
    /// Its checkpoint knows the log below.
    pub covered: Lsn,
    /// What the log showed.
    pub trail: &'a Trail,
    /// What its files show to be missing.
    pub beside: Option<&'a str>,
    /// It was found by its files: the registry lacked it.
    pub is_unrecorded: bool,
    /// Its last sequence.
    pub last_seq: u64,
    /// Its files hold messages up to this sequence: they were in the log before.
    pub written: u64,
    /// It gives out sequences; a mirror asks its origin again.
    pub counts: bool,
}

impl<'a> Replayed<'a> {
    /// Of the registry of streams, whose snapshot knows the log below `covered`.
    pub fn registry(covered: Lsn, trail: &'a Trail) -> Self {
        let (account, name, group, beside) = ("", "", META_GROUP, None);
        let is_unrecorded = false;
        let (last_seq, written, counts) = (0, 0, false);
        Self {
            account,
            name,
            group,
            replica: 0,
            covered,
            trail,
            beside,
            is_unrecorded,
            last_seq,
            written,
            counts,
        }
    }

    /// What it lacks that `known` does not say, and how many more sequences it can have
    /// given out than its last one.
    fn judge(&self, report: &RecoveryReport, known: Option<&Loss>) -> Option<(String, u64)> {
        let mut all: Vec<(String, u64)> =
            self.trail.judge(report, self.group).into_iter().collect();
        if self.written > self.last_seq.max(known.map_or(0, |l| l.last_seq)) {
            let why = format!(
                "the log is older than its files: they have messages up to {}, the log ends at {}",
                self.written, self.last_seq
            );
            all.push((why, self.written - self.last_seq + MOST_UNWRITTEN));
        }
        if let Some(why) = self.beside.filter(|_| known.is_none()) {
            all.push((why.to_owned(), 0));
        }
        let more = all.iter().map(|(_, more)| *more).max()?;
        let why: Vec<String> = all.into_iter().map(|(why, _)| why).collect();
        Some((why.join("; "), more))
    }
}

/// Makes the `losses` that a start has found durable, and logs the open ones. Nothing may be
/// served after an error: the next checkpoint would hide the gap that shows them.
pub(crate) fn keep(wal: &mut Wal, earlier: &[Loss], losses: &[Loss]) -> Result<(), String> {
    for loss in losses.iter().filter(|l| !l.accepted) {
        tracing::error!("JetStream {}", loss.text());
    }
    let disk = wal.disk().clone();
    // A damaged twin is written anew while the other one is whole.
    let is_kept = |path| match read_one(&*disk, path) {
        Ok(kept) => kept == losses,
        Err(e) => e.kind() == io::ErrorKind::NotFound && losses.is_empty(),
    };
    if FILES.into_iter().all(is_kept) {
        return Ok(());
    }
    while let Err(e) = write(&*disk, losses) {
        if losses.iter().all(|loss| earlier.contains(loss)) {
            tracing::warn!("JetStream: writing {} anew: {e}", FILES[0]);
            break;
        }
        if !(is_full(&e) && wal.give_way()) {
            return Err(format!(
                "the store is damaged, and what that has cost cannot be noted in {}: {e}. Make room \
                 on the disk or repair it, and start again",
                FILES[0]
            ));
        }
    }
    Ok(())
}

/// Whether a list of losses can be read, also an empty one.
pub(crate) fn is_there(disk: &dyn Disk) -> bool {
    FILES.iter().any(|path| read_one(disk, path).is_ok())
}

/// The losses from now on: what this start found, and what earlier ones did as long
/// as it matters. `now` in ns.
pub fn judge<'a>(
    earlier: &[Loss],
    report: &RecoveryReport,
    streams: impl Iterator<Item = Replayed<'a>>,
    now: i64,
) -> Vec<Loss> {
    let mut out = Vec::new();
    for s in streams {
        // A replica that was made anew has not lost what the one before it did.
        let known =
            earlier.iter().find(|l| l.group == s.group && [0, s.replica].contains(&l.replica));
        let last_seq = s.last_seq;
        let Some((why, more)) = s.judge(report, known) else {
            // Settled once the stream went on and a checkpoint says so.
            let matters = |l: &&Loss| !l.accepted || s.covered < l.upto || last_seq < l.last_seq;
            out.extend(known.filter(matters).cloned());
            continue;
        };
        out.push(Loss {
            account: s.account.to_owned(),
            stream: s.name.to_owned(),
            group: s.group,
            replica: s.replica,
            is_unrecorded: s.is_unrecorded && s.beside == Some(&why),
            why: why + &known.map_or(String::new(), |l| format!("; before that: {}", l.why)),
            found: now,
            upto: report.end_lsn,
            last_seq: match s.counts {
                true => (last_seq + more).max(known.map_or(0, |l| l.last_seq)),
                false => 0,
            },
            accepted: false,
        });
    }
    out.sort_by(|a, b| (&a.account, &a.stream).cmp(&(&b.account, &b.stream)));
    out
}

/// Appends to a checkpoint that its stream knows all its records below `lsn`, and that it
/// is `now` by the clock of this server.
pub fn put_covered(app: &mut BytesMut, lsn: Lsn, now: Nanos) {
    app.put_i64_le(now);
    app.put_slice(BEGUN);
    app.put_u64_le(lsn);
    app.put_slice(MARK);
}

/// Adds to a stream's part of a checkpoint what this replica promised the others: the log may
/// let go of the records that say it. To be called before [`put_covered`].
pub(crate) fn put_replica(app: &mut BytesMut, replica: &Replica) {
    // A plain document of numbers always serialises.
    let document = serde_json::to_vec(replica).unwrap_or_default();
    app.put_slice(&document);
    app.put_u64_le(document.len() as u64);
    app.put_slice(REPLICA);
}

/// Takes that off again, after [`take_covered`].
pub(crate) fn take_replica(app: &mut Bytes) -> Option<Replica> {
    let len = usize::try_from(take_number(app, REPLICA)).ok().filter(|len| *len > 0)?;
    let document = app.split_off(app.len().checked_sub(len)?);
    serde_json::from_slice(&document).ok()
}

/// Takes that off again; 0 for what the checkpoint does not say.
pub fn take_covered(mut app: Bytes) -> (Bytes, Lsn, Nanos) {
    let lsn = take_number(&mut app, MARK);
    let begun = take_number(&mut app, BEGUN) as Nanos;
    (app, lsn, begun)
}

/// Takes off a number that `mark` follows.
fn take_number(app: &mut Bytes, mark: &[u8; 8]) -> u64 {
    let Some((rest, end)) = app.split_last_chunk::<16>() else { return 0 };
    let Some((number, found)) = end.split_first_chunk::<8>() else { return 0 };
    if found != mark {
        return 0;
    }
    let (len, number) = (rest.len(), u64::from_le_bytes(*number));
    app.truncate(len);
    number
}

/// As [`read`]; what cannot be read is logged and counts as none.
pub fn read_or_tell(disk: &dyn Disk) -> Vec<Loss> {
    read(disk).unwrap_or_else(|e| {
        tracing::error!(
            "JetStream: which streams lost messages earlier is not known any more: {e}"
        );
        Vec::new()
    })
}

/// Reads the losses that were not settled. An error names the files when neither
/// can be read.
pub fn read(disk: &dyn Disk) -> Result<Vec<Loss>, String> {
    let mut why = Vec::new();
    for path in FILES {
        match read_one(disk, path) {
            Ok(losses) => return Ok(losses),
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => why.push(format!("{path}: {e}")),
        }
    }
    if why.is_empty() { Ok(Vec::new()) } else { Err(why.join("; ")) }
}

fn read_one(disk: &dyn Disk, path: &str) -> io::Result<Vec<Loss>> {
    let bytes = whole::read(disk, path, MAX_FILE)?;
    let frame = record::read_frame(&bytes).map_err(io::Error::other)?;
    if frame.kind != KIND {
        return Err(io::Error::other(format!("frame kind {} is unknown", frame.kind)));
    }
    Ok(serde_json::from_slice(frame.body)?)
}

/// Writes them; durable on return.
pub fn write(disk: &dyn Disk, losses: &[Loss]) -> io::Result<()> {
    let json = serde_json::to_vec(losses)?;
    let mut out = BytesMut::with_capacity(json.len() + FRAME_HEADER);
    record::put_frame(&mut out, KIND, 0, |b| b.put_slice(&json));
    disk.create_dir_all("meta")?;
    disk.sync_dir("")?;
    for path in FILES {
        whole::write(disk, "meta/losses.new", &[&out])?.sync()?;
        disk.rename("meta/losses.new", path)?;
        disk.sync_dir("meta")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_says_how_far_it_knows_the_log() {
        let mut app = BytesMut::from(&b"state"[..]);
        put_covered(&mut app, 77, 5);
        assert_eq!(take_covered(app.freeze()), (Bytes::from_static(b"state"), 77, 5));
        for old in [&b""[..], b"of an older server", b"LOG-UPTO"] {
            assert_eq!(take_covered(Bytes::from_static(old)), (Bytes::from_static(old), 0, 0));
        }
        let old = Bytes::from_static(b"without a time\x07\0\0\0\0\0\0\0LOG-UPTO");
        assert_eq!(take_covered(old), (Bytes::from_static(b"without a time"), 7, 0));
    }

    #[test]
    fn entries_that_do_not_follow_each_other_show_a_loss() {
        let whole = RecoveryReport::default();
        let mut t = Trail::new(100);
        // Those the checkpoint has, and the ones after it.
        for (last, index, lsn) in [(9, 7, 50), (9, 9, 60), (9, 10, 120), (10, 11, 130)] {
            t.entry(last, index, lsn);
        }
        assert_eq!(t.judge(&whole, 16), None);
        t.entry(11, 15, 140);
        let (why, more) = t.judge(&whole, 16).unwrap();
        assert!(why.contains("entries 12 to 14"), "{why}");
        assert_eq!(more, 0, "the last sequence is known");
    }

    #[test]
    fn one_damaged_copy_of_the_losses_costs_nothing() {
        let disk = gust_storage::disk::hostile::HostileDisk::new(1);
        assert_eq!(read(&disk), Ok(Vec::new()));
        let loss = Loss {
            replica: 0,
            account: "A".into(),
            stream: "S".into(),
            group: 16,
            why: "gone".into(),
            found: 1,
            upto: 2,
            last_seq: 3,
            accepted: false,
            is_unrecorded: false,
        };
        write(&disk, std::slice::from_ref(&loss)).unwrap();
        for path in FILES {
            let bad = disk.fork();
            bad.flip_bit(path, 20, 1).unwrap();
            assert_eq!(read(&bad).unwrap(), std::slice::from_ref(&loss));
            bad.remove(path).unwrap();
            assert_eq!(read(&bad).unwrap(), std::slice::from_ref(&loss));
        }
    }
}
