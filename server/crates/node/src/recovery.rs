//! From the files of a store directory to streams that can be served.
//!
//! The registry's snapshot names the streams, each stream's checkpoint gives its
//! state, and the write-ahead log, replayed in order, brings all of them to what
//! was last acknowledged. Nothing is deleted because it is unknown or damaged.

use crate::adopt::{self, Places};
use crate::assets::{Applied, AssetChange, AssetRecord, Assets, META_GROUP, Registry};
use crate::copied;
use crate::identity::Identity;
use crate::io::Account;
use crate::kept;
use crate::loss::{self, Loss, Trail};
use crate::member::Member;
use crate::meta::Meta;
use crate::mistake::{Mistake, makes};
use crate::place::Place;
use crate::placement::Placement;
use crate::store::{self, Stores};
use crate::unused::Unused;
use council::Council;
use gust_jetstream::effect::{Nanos, Nobody};
use gust_jetstream::registry::FOUNDER;
use gust_jetstream::stream::{Cx, Facts, Stream};
use gust_raft::{Committed, EntryKind, Restored};
use gust_storage::disk::Disk;
use gust_storage::wal::{Lsn, RecoveryReport, Wal, WalOptions, WalRecord, reach_of};
use rebuilt::Rejoin;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) mod council;
mod rebuilt;
mod serve;
mod shared;
mod unrecorded;

pub(crate) use serve::tell_unserved;

/// The log below the store directory; where it is, a store is ours.
pub const LOG: &str = "wal/0";
/// Where it notes how far it reaches.
const REACH: &str = "meta/log-reached";

/// Why a stream that was written to cannot be opened.
const MISSING: &str = "its files are missing; put them back and start again, or delete the stream";

/// Why one of several replicas cannot be opened. It may also be that the stream is elsewhere by
/// now, which others know.
const AWAY: &str = "its files are missing";
/// Why one is not served whose other replicas nobody knows.
const SHARED: &str = "it has replicas on other servers, which the registry does not know: the store \
                      may be older than its log";
/// Why a stream that was found by its files lost something.
const UNRECORDED: &str = "the record of its creation is missing in the log; it was found by its \
                           files, and may be one that was deleted";

/// Why one whose checkpoints are lost did.
const REBUILT: &str = "its checkpoints are lost or damaged; its messages were found in its blocks, \
                        its older consumers are gone";

/// Why one of several replicas may have forgotten a vote: the log reaches back by two only.
const STALE: &str = "its two newest checkpoints are damaged";

/// How a store is opened.
pub struct Settings {
    /// Where it is.
    pub stores: Arc<Stores>,
    /// Layout of the log; `reached` is filled in.
    pub wal: WalOptions,
    /// Acknowledged messages may be missing after a power cut: syncs come at an interval.
    pub lax: bool,
    /// Names new files of the log.
    pub seed: u64,
    /// Random: the node's id, if the store has none yet.
    pub node: [u8; 16],
    /// What people call this server; empty if it has no name of its own.
    pub name: String,
    /// It is one of several servers.
    pub clustered: bool,
    /// Now.
    pub now: Nanos,
}

/// What recovery needs of its surroundings.
pub trait Host<A> {
    /// The account of that name.
    fn account(&mut self, name: &str) -> Arc<A>;
    /// An entry that a stream's checkpoint lacks is about to be applied.
    fn replayed(&mut self, _group: u64, _entry: &Committed) {}
}

/// An opened store.
pub struct Recovered<A> {
    /// Whose it is.
    pub identity: Identity,
    /// Its streams, by group. They lead once an engine has them and the log runs.
    pub members: Vec<Member<A>>,
    /// Those that nothing was written to.
    pub unused: Vec<Unused<A>>,
    /// Its registry.
    pub assets: Arc<Assets>,
    /// The registry's group.
    pub meta: Meta,
    /// What was lost, now or earlier.
    pub losses: Vec<Loss>,
    /// Damage to streams that cost nothing so far; the log has it too.
    pub notes: Vec<String>,
    /// Its log.
    pub wal: Wal,
    /// What was found in that.
    pub report: RecoveryReport,
    /// The latest time that is known to have come from the clock of this server.
    pub clock: Nanos,
}

/// Opens the store and recovers what is in it. An error says what prevents that; nothing
/// was changed then.
pub fn open<A: Account>(
    settings: Settings,
    host: &mut dyn Host<A>,
) -> Result<Recovered<A>, String> {
    let Settings { stores, wal, lax, seed, node, name, clustered, now } = settings;
    let disk = stores.disk.clone();
    store::remove_restores(&*disk);
    let mut identity = Identity::open(&*disk, node, now)?;
    let mut r = Recovering::new(stores.clone(), adopt::registry(&disk), now);
    let machine = wal.boot;
    let (first, end) = reach_of(&*disk, REACH).unzip();
    // Where no stream knows of a log, the node does.
    let reached = r.reached().max(end).max(identity.log_used.then_some(0));
    let wal = WalOptions { node: identity.node, reached, ..wal };
    let mut replay = |record, lsn| r.replay(record, lsn, host);
    let kept = kept::replay(&disk, seed, &mut replay);
    let (mut wal, mut report) =
        Wal::open(disk.clone(), LOG, wal, seed, &mut replay).map_err(|e| e.to_string())?;
    r.note(kept);
    report.miss_start(LOG, first.unwrap_or(Lsn::MAX));
    tell(&report);
    if lax {
        let gaps = report.gaps.len();
        report.forgive_end(end.unwrap_or(0));
        r.is_doubtful = lost_power(&identity, machine) || report.gaps.len() < gaps;
    }
    let named: Vec<u64> = r.streams.values().filter_map(|found| found.id).collect();
    named.into_iter().for_each(|id| r.prove_made(id));
    r.adopt_unrecorded(&report, lax);
    r.rejoin();
    if clustered {
        r.miss_registry(&identity, &report);
    }
    let earlier = r.review(&report, lax);
    loss::keep(&mut wal, &earlier, &r.losses)?;
    identity.has_losses = !r.losses.is_empty();
    // From here on only those need the damaged files who have records in them.
    wal.release_damaged();
    wal.note_reach(REACH, clustered);
    // After a gap a group may be unknown because its creation was lost.
    let gone = r.gone(report.gaps.is_empty());
    if !makes(Mistake::LogPinned) {
        gone.iter().for_each(|group| wal.release_group(*group));
        kept::forget(&*disk, &gone);
    }
    let (losses, clock) = (r.losses.clone(), r.clock);
    let notes = r.notes.iter().map(|(_, note)| note.clone()).collect();
    let found = !r.unrecorded.is_empty();
    let council = r.take_council();
    let place = Place::find(&mut identity, &r.registry, &council, clustered, &*disk)?;
    let place = r.doubt(place, &council);
    let logged = r.sort_out(&place, &mut wal);
    let unused = r.take_unused(place.replica(), host);
    let (members, registry) = r.finish(host, place.replica(), report.end_lsn)?;
    let assets = Arc::new(Assets::new(registry));
    let undecided = council.undecided_restores();
    let now = (identity.boots + 1, report.end_lsn);
    let meta = Meta::new(assets.clone(), stores, council.restored, &place, now);
    let mut meta = meta.map_err(|e| format!("the registry of streams: {e}"))?;
    meta.logged = logged;
    let is_accepted = losses.iter().any(|l| l.group == META_GROUP && l.accepted);
    if found || is_accepted {
        // Found once more they would be a loss once more.
        let floor = meta.save().map_err(|e| format!("the registry of streams: {e}"))?;
        wal.set_floor(META_GROUP, floor.unwrap_or(0));
    }
    // Last: a start that was not completed does not count, and the next one finds the same.
    identity.begin(&*disk, machine, &name)?;
    store::remove_unrecorded(&*disk, |group| {
        undecided.contains(&group) || assets.decide(|r| r.knows(group))
    });
    if !makes(Mistake::FilesLeft) {
        store::remove_deleted(&*disk, &assets, None);
    }
    Ok(Recovered { identity, members, unused, assets, meta, losses, notes, wal, report, clock })
}

/// An lsn below which the log on `disk` is durable; 0: not known.
pub fn log_reached(disk: &dyn Disk) -> Lsn {
    reach_of(disk, REACH).map_or(0, |(_, end)| end)
}

fn lost_power(identity: &Identity, machine: [u8; 16]) -> bool {
    let has_lost = identity.lost_power(machine);
    if has_lost {
        tracing::warn!(
            "JetStream: the machine went down while messages were synced at an interval: those \
             acknowledged last may be missing"
        );
    }
    has_lost
}

fn tell(report: &RecoveryReport) {
    for gap in &report.gaps {
        tracing::error!(
            "JetStream: the log is damaged: {} at byte {}: {}. Records between lsn {} and {} are \
             lost; everything readable was recovered and the file was left as it is",
            gap.file,
            gap.offset,
            gap.cause,
            gap.from,
            gap.to
        );
    }
    if let Some(torn) = &report.torn {
        tracing::warn!(
            "JetStream: the log ends in a block that is not whole: {} at byte {}. It was being written \
             when the process ended, or the disk has changed it",
            torn.file,
            torn.offset
        );
    }
    for b in &report.blemishes {
        tracing::warn!("JetStream: harmless damage in the log: {b:?}");
    }
}

/// The streams while the log is replayed.
struct Recovering {
    stores: Arc<Stores>,
    registry: Registry,
    streams: BTreeMap<u64, Found>,
    /// Streams without files, because nothing was written to them.
    unused: BTreeSet<u64>,
    /// Groups with records in the log.
    logged: BTreeSet<u64>,
    /// Which replica the log speaks of last, for streams without files.
    named: BTreeMap<u64, u64>,
    losses: Vec<Loss>,
    /// What the log shows of the registry, whose snapshot knows it below this.
    changes: (Lsn, Trail),
    /// The last change that this snapshot has; 0: there is none.
    saved: u64,
    /// The registry's group.
    council: Council,
    /// Where streams are, once somebody has looked.
    places: Option<Places>,
    /// Streams that were found by their files, as the log lacks their records.
    unrecorded: BTreeSet<u64>,
    /// Damage by group, told when all of the log was read: it may end with the
    /// stream's deletion.
    notes: Vec<(u64, String)>,
    /// What was confirmed last may be missing although nothing shows it.
    is_doubtful: bool,
    now: Nanos,
    /// See [`Recovered::clock`].
    clock: Nanos,
}

struct Found {
    /// Its checkpoint knows the log below.
    covered: Lsn,
    /// See [`store::Opened::written`].
    written: u64,
    /// See [`store::Opened::rebuilt`].
    rebuilt: bool,
    /// Why it may have forgotten something although the log shows no gap.
    doubt: Option<&'static str>,
    rejoin: Option<Rejoin>,
    trail: Trail,
    stream: Stream,
    term: u64,
    vote: u64,
    last: (u64, u64),
    /// Which replica it is, if it is one of several; 0: that is still to come.
    id: Option<u64>,
    /// The log speaks of it by now, and not of one that was here before.
    speaks: bool,
    /// What the log has of it then.
    restored: Restored,
}

impl Recovering {
    fn new(stores: Arc<Stores>, found: adopt::Found, now: Nanos) -> Self {
        let adopt::Found { mut snapshot, is_lost, server } = found;
        let losses = loss::read_or_tell(&*stores.disk);
        let known = losses.iter().find(|l| l.group == META_GROUP).map_or(0, |l| l.upto);
        let mut r = Self {
            changes: (snapshot.covered, Trail::new(snapshot.covered.max(known))),
            saved: snapshot.index,
            council: match is_lost {
                true => Council::lost(server),
                false => Council::new(snapshot.replica.take()),
            },
            registry: Registry::restore(snapshot),
            stores,
            streams: BTreeMap::new(),
            unused: BTreeSet::new(),
            logged: BTreeSet::new(),
            named: BTreeMap::new(),
            losses,
            places: None,
            unrecorded: BTreeSet::new(),
            notes: Vec::new(),
            is_doubtful: false,
            now,
            clock: 0,
        };
        let records: Vec<AssetRecord> = r.registry.all().map(|a| a.record()).collect();
        records.iter().for_each(|record| r.open(record));
        r
    }

    fn open(&mut self, record: &AssetRecord) {
        let group = record.group;
        self.recognize_server(record);
        // One whose configuration cannot be read is set aside already.
        let Some(asset) = self.registry.get(group) else { return };
        let (config, may_be_new) = (asset.config.clone(), self.registry.is_founding(group));
        if !asset.is_on(self.council.replica.max(FOUNDER)) {
            return;
        }
        // One that has files was given replicas, which the registry may not know yet.
        if record.is_in_memory(&config) && !store::is_there(&*self.stores.disk, record, &config) {
            // Memory streams end with the process. Where others know of them they begin anew.
            match asset.members.is_empty() {
                true => self.registry.remove_in_memory(group),
                false => drop(self.unused.insert(group)),
            }
            return;
        }
        let placement = Placement::of(asset, self.council.replica.max(FOUNDER), 0);
        // Who comes to others begins without files; one that they have waited for is missed.
        let comes = placement.as_ref().is_some_and(|p| p.founders.is_empty());
        // Also one that is the last of several may have been copied here.
        let is_named = placement.is_some();
        let shared = placement.is_some_and(|p| p.founders != [p.me]);
        let dir = store::dir(&record.account, &config.name, group);
        if is_named && let Err(e) = copied::recover(&*self.stores.disk, &dir) {
            return self.registry.set_aside(group, format!("moving its copy to {dir}: {e}"));
        }
        let opened = match store::is_there(&*self.stores.disk, record, &config) {
            true if may_be_new || comes => self.stores.open_new(record, &config),
            true => self.stores.open(record, &config),
            false if may_be_new || comes || makes(Mistake::VoterForgets) => {
                match store::understood(&config) {
                    Ok(()) => {
                        self.unused.insert(group);
                        return;
                    }
                    Err(why) => Err(why),
                }
            }
            false if shared => Err(AWAY.to_owned()),
            false => Err(MISSING.to_owned()),
        };
        match opened {
            // Nobody knows what it promised the others.
            Ok(store::Opened { rebuilt: true, .. }) if shared => {
                self.registry.set_aside(group, REBUILT.to_owned());
            }
            Ok(opened) => self.take(group, opened),
            Err(why) => self.registry.set_aside(group, why),
        }
    }

    fn take(&mut self, group: u64, opened: store::Opened) {
        let store::Opened { stream, notes, covered, begun, written, rebuilt, replica } = opened;
        self.clock = self.clock.max(begun);
        let is_stale = replica.is_some()
            && notes.iter().filter(|n| n.contains(&format!("/{group}/index-"))).count() > 1;
        self.notes.extend(notes.into_iter().map(|n| (group, n)));
        self.registry.founded(group);
        let last = stream.applied();
        let known = self.losses.iter().find(|l| l.group == group);
        let awaits_copy = last.0 == 0 && replica.as_ref().is_some_and(|r| r.voters.is_empty());
        let trail = match rebuilt || awaits_copy {
            // Nobody knows which entry was the last, or there was none.
            true => Trail::new(Lsn::MAX),
            false => Trail::new(covered.max(known.map_or(0, |l| l.upto))),
        };
        let rejoin = rebuilt.then(|| Rejoin::behind(stream.state().last_seq));
        let (term, vote) = (last.1, 0);
        let id = replica.as_ref().map(|r| r.id);
        // Up to its checkpoint or its first record the log may speak of an earlier replica.
        let speaks = id.is_none();
        let restored = Council::new(replica).restored;
        let found = Found {
            covered,
            written,
            rebuilt,
            doubt: is_stale.then_some(STALE),
            rejoin,
            trail,
            stream,
            term,
            vote,
            last,
            id,
            speaks,
            restored,
        };
        self.streams.insert(group, found);
    }

    /// How far the log reached at least; `None`: there was none.
    fn reached(&self) -> Option<Lsn> {
        let known =
            [self.losses.iter().map(|l| l.upto).max(), Some(self.changes.0).filter(|lsn| *lsn > 0)];
        self.streams.values().map(|f| f.covered).chain(known.into_iter().flatten()).max()
    }

    /// Takes note of records that were kept apart from the log.
    fn note(&mut self, kept: Vec<kept::Replayed>) {
        for kept::Replayed { group, end, damage } in kept {
            let Some(found) = self.streams.get_mut(&group) else { continue };
            found.trail.know(end);
            if let Some(why) = damage.filter(|_| found.covered < end) {
                self.streams.remove(&group);
                self.registry.set_aside(group, why);
            }
        }
    }

    /// Something shows that a stream has been written to: it has had files.
    fn was_used(&mut self, group: u64) {
        if self.unused.remove(&group) {
            self.registry.set_aside(group, MISSING.to_owned());
        }
    }

    /// Finds out what is lost, and returns what was known before.
    fn review(&mut self, report: &RecoveryReport, lax: bool) -> Vec<Loss> {
        let streams = self.streams.iter().filter(|(group, f)| !self.has_left(**group, f));
        let streams = streams.map(|(group, f)| loss::Replayed {
            account: &f.stream.identity().account,
            name: f.stream.name(),
            group: *group,
            replica: f.id.unwrap_or(0),
            covered: f.covered,
            trail: &f.trail,
            beside: match f.rebuilt {
                true => Some(REBUILT),
                false if f.doubt.is_some() => f.doubt,
                false => self.unrecorded.contains(group).then_some(UNRECORDED),
            },
            is_unrecorded: self.unrecorded.contains(group),
            last_seq: f.last_seq(),
            // What was not synced may be missing in the log alone.
            written: if lax { 0 } else { f.written },
            counts: f.stream.config().mirror.is_none(),
        });
        // Alone, a change that found no room in the log leaves a hole that is none.
        let whole = Trail::new(Lsn::MAX);
        let changes = if report.gaps.is_empty() && self.council.was_alone() {
            &whole
        } else {
            &self.changes.1
        };
        let registry = loss::Replayed::registry(self.changes.0, changes);
        let streams = streams.chain([loss::Replayed { beside: self.council.lacks(), ..registry }]);
        let mut losses = loss::judge(&self.losses, report, streams, self.now);
        losses.extend(self.losses_without_files(report));
        std::mem::replace(&mut self.losses, losses)
    }

    fn replay<A>(&mut self, record: WalRecord, lsn: Lsn, host: &mut dyn Host<A>) {
        let group = record.group();
        self.logged.insert(group);
        self.registry.seen(group);
        if group == META_GROUP {
            return self.replay_registry(record, lsn);
        }
        self.prove_created(group);
        if let WalRecord::Replica { state, .. } = &record {
            self.prove_made(state.id);
        }
        self.adopt_logged(group);
        if self.is_shared(&record) {
            return self.replay_shared(record, lsn, host);
        }
        match record {
            WalRecord::Entry { group, term, index, data, .. } => {
                self.was_used(group);
                if let Some(found) = self.streams.get_mut(&group) {
                    found.trail.entry(found.last.0, index, lsn);
                    if found.takes(term, index) {
                        let entry = Committed { index, term, kind: EntryKind::Normal, data };
                        host.replayed(group, &entry);
                        self.clock = self.clock.max(found.replay(entry, self.now));
                    }
                }
            }
            WalRecord::Replica { group, state } => {
                if let Some(found) = self.streams.get_mut(&group)
                    && state.term >= found.term
                {
                    (found.term, found.vote) = (state.term, state.vote);
                }
            }
            // Only replicas elsewhere make it, and then this one has a name.
            WalRecord::Void { .. } => {}
        }
    }

    fn change(&mut self, index: u64, change: AssetChange) {
        match &change {
            AssetChange::Created(record) | AssetChange::Restored(record) => self.make_way(record),
            AssetChange::Updated { group, .. } | AssetChange::Deleted { group } => {
                self.adopt_logged(*group);
            }
            AssetChange::Founded { group } => {
                self.adopt_logged(*group);
                // It speaks of those that have the stream by now.
                let server = self.council.replica.max(FOUNDER);
                if self.registry.get(*group).is_none_or(|asset| asset.is_on(server)) {
                    self.was_used(*group);
                }
            }
            AssetChange::Joined(_)
            | AssetChange::Cluster(_)
            | AssetChange::Abandoned { .. }
            | AssetChange::Placed { .. }
            | AssetChange::Written(_)
            | AssetChange::Renewed { .. }
            | AssetChange::Settled { .. } => {}
        }
        match self.registry.apply(index, change) {
            Applied::Created(record) | Applied::Restored(record) => self.open(&record),
            // The files go when all of the log was read.
            Applied::Deleted(Some(record)) => {
                self.streams.remove(&record.group);
                self.unused.remove(&record.group);
            }
            Applied::Placed(groups) => groups.into_iter().for_each(|group| self.replaced(group)),
            Applied::Deleted(None) | Applied::Updated | Applied::Known => {}
        }
    }

    /// Groups whose records nobody needs: of deleted streams and, if the log is
    /// `whole`, of all the registry does not know.
    fn gone(&self, whole: bool) -> Vec<u64> {
        let deleted: BTreeSet<u64> = self.registry.deleted().map(|r| r.group).collect();
        let gone = |g: &u64| {
            *g != META_GROUP
                && !self.registry.knows(*g)
                && (whole || deleted.contains(g) || self.registry.is_gone(*g))
        };
        self.logged.iter().copied().filter(gone).collect()
    }
}

impl Found {
    /// Takes note of an entry; whether its checkpoint lacks it.
    fn takes(&mut self, term: u64, index: u64) -> bool {
        self.term = self.term.max(term);
        let is_new = index > self.last.0;
        if is_new {
            self.last = (index, term);
        }
        is_new
    }

    /// Applies an entry. Returns the time at which it was made, as far as that
    /// shows: a message is never older than the one before, so only one that is newer has
    /// its time from the clock, and a mirror's has the time of its origin. Times that others
    /// chose must not become everybody's.
    fn apply(&mut self, entry: &Committed, now: Nanos) -> Nanos {
        let (before, mirrors) =
            (self.stream.state().last_ts, self.stream.config().mirror.is_some());
        let (facts, mut fx) = (Facts::default(), Vec::new());
        let mut cx = Cx { now, random: 0, facts: &facts, interest: &Nobody, fx: &mut fx };
        // Not a part of what was read of the log: each stream could keep another one.
        let data = bytes::Bytes::copy_from_slice(&entry.data);
        if let Err(e) = self.stream.apply(entry.index, entry.term, &data, &mut cx) {
            tracing::error!("JetStream: {e}");
        }
        let last = self.stream.state().last_ts;
        if last > before && !mirrors { last } else { 0 }
    }
}
