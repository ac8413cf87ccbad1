//! Which streams there are: account, name, raft group, configuration.
//!
//! A pure state machine. It changes only by [`Registry::apply`], called with what
//! is durable in the log, in the order of the log: what a snapshot holds is
//! therefore exactly the changes up to the index it names, whatever is under way.
//! A stream that is being made is *held* ([`Registry::hold`]): nobody else gets its
//! name and subjects, and no snapshot knows it.
//!
//! **Group numbers are never given out twice**, not even by a registry that was
//! restored from an old copy or lost its last changes: a number is counted *and*
//! salted ([`Registry::hold`]), so that log entries of a group that is gone cannot
//! fit a new stream.

use crate::config::{StorageType, StreamConfig};
use gust_subject::OverlapSet;
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

mod aside;
pub mod documents;
mod members;
mod record;
mod revision;
mod servers;

use documents::Documents;
use members::Members;
pub use members::{is_on, is_shared, made_at, server_of};
pub use record::{
    AssetChange, AssetRecord, Logged, Replica, Server, Snapshot, Unserved, config_text,
};
use revision::Revision;
use servers::Standing;
pub use servers::{ClusterChange, LEVEL};

/// Deleted streams that are remembered.
const GONE: usize = 100_000;
/// First count given to a stream's group.
const FIRST: u64 = 16;
/// Bits of a group number that are random; the rest is counted. Groups made before
/// there was a salt are small numbers and count for themselves.
const SALT_BITS: u32 = 24;

/// The part of a group number that is counted.
pub fn count_of(group: u64) -> u64 {
    match group >> SALT_BITS {
        0 => group,
        count => count,
    }
}

/// One stream.
#[derive(Debug, Clone)]
pub struct Asset {
    /// Account it belongs to.
    pub account: String,
    /// Raft group; never used for another stream.
    pub group: u64,
    /// Creation time, ns.
    pub created: i64,
    /// Current configuration.
    pub config: Arc<StreamConfig>,
    /// Its replicas, see [`server_of`]; none: that of [`FOUNDER`].
    pub members: Vec<u64>,
    /// Those that it is to have instead; none: it has what it should.
    pub wanted: Vec<u64>,
    /// Those that were to come and are not to any more. They may take part until it has what it
    /// should.
    pub leaving: Vec<u64>,
}

/// The replica that a server on its own has of the registry, and the first one of a
/// cluster that it founded.
pub const FOUNDER: u64 = 1;

impl Asset {
    /// As it is logged.
    pub fn record(&self) -> AssetRecord {
        let (account, members) = (self.account.clone(), self.members.clone());
        let record = AssetRecord::new(account, self.group, self.created, &self.config);
        let (wanted, leaving) = (self.wanted.clone(), self.leaving.clone());
        AssetRecord { members, wanted, leaving, ..record }
    }

    /// Whether its changes are logged: others have to know of it, or the next start.
    pub fn is_logged(&self) -> bool {
        self.config.storage == StorageType::File || !self.members.is_empty()
    }

    /// Whether it ends with the process: in a cluster others know of it.
    fn ends(&self) -> bool {
        self.config.storage == StorageType::Memory && self.members.is_empty()
    }
}

/// What a change did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Applied {
    /// There is one stream more, without files.
    Created(AssetRecord),
    /// There is one stream more, with files.
    Restored(AssetRecord),
    /// A stream's configuration changed, or it is not known here.
    Updated,
    /// The members of these streams are others, or are to be.
    Placed(Vec<u64>),
    /// A stream is gone; its files are to be removed, then
    /// [`Registry::files_removed`] is to be called. `None`: it was not known.
    Deleted(Option<AssetRecord>),
    /// The registry had it already.
    Known,
}

impl Applied {
    fn placed(changed: bool, group: u64) -> Self {
        if changed { Self::Placed(vec![group]) } else { Self::Updated }
    }
}

/// A stream by the name in its configuration, which is not kept twice.
#[derive(Debug)]
struct Named {
    config: Arc<StreamConfig>,
    group: u64,
}

impl Borrow<str> for Named {
    fn borrow(&self) -> &str {
        &self.config.name
    }
}

impl Ord for Named {
    fn cmp(&self, other: &Self) -> Ordering {
        self.config.name.cmp(&other.config.name)
    }
}

impl PartialOrd for Named {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Named {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Named {}

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Registry {
    // Boxed: groups come in ascending order, which leaves the nodes of the map half empty.
    streams: BTreeMap<u64, Box<Asset>>,
    names: BTreeMap<String, BTreeSet<Named>>,
    /// Subjects of the streams of each account.
    subjects: BTreeMap<String, OverlapSet>,
    /// Streams that reserve bytes by `max_bytes`, which few do.
    bounded: BTreeSet<u64>,
    /// Streams being made.
    held: BTreeMap<u64, Asset>,
    /// Streams that this server has and does not serve. Those that others serve are among
    /// `streams` too.
    unserved: BTreeMap<u64, Unserved>,
    deleted: BTreeMap<u64, AssetRecord>,
    /// Created, files not made yet.
    founding: BTreeSet<u64>,
    servers: BTreeMap<u64, Server>,
    gone: BTreeSet<u64>,
    standing: Standing,
    revisions: BTreeMap<u64, Revision>,
    next_count: u64,
    documents: Arc<Documents>,
    index: u64,
    term: u64,
}

impl Registry {
    /// The registry of a snapshot. Streams whose configuration cannot be read are
    /// in [`Registry::unserved`].
    pub fn restore(snapshot: Snapshot) -> Self {
        let mut r = Self { index: snapshot.index, term: snapshot.term, ..Self::default() };
        r.count_from(snapshot.next_group.max(FIRST));
        r.documents = Arc::new(snapshot.documents.unwrap_or_default());
        snapshot.streams.into_iter().for_each(|record| r.add(record));
        for record in snapshot.deleted {
            r.seen(record.group);
            r.deleted.insert(record.group, record);
        }
        r.founding.extend(snapshot.founding);
        r.servers.extend(snapshot.servers.into_iter().map(|s| (s.replica, s)));
        r.gone.extend(snapshot.gone);
        (r.standing, r.revisions) = (snapshot.standing, snapshot.revisions);
        r
    }

    /// What is durable: everything up to [`Registry::index`], nothing else.
    pub fn snapshot(&self) -> Snapshot {
        let kept = self.all().filter(|a| !a.ends()).map(Asset::record);
        Snapshot {
            index: self.index,
            term: self.term,
            covered: 0,
            next_group: self.next_count,
            documents: (self.documents.revision > 0).then(|| (*self.documents).clone()),
            streams: kept.chain(self.lost().map(|u| u.record.clone())).collect(),
            deleted: self.deleted.values().cloned().collect(),
            founding: self.founding.iter().copied().collect(),
            servers: self.servers.values().cloned().collect(),
            gone: self.gone.iter().copied().collect(),
            standing: self.standing.clone(),
            revisions: self.revisions.clone(),
            replica: None,
        }
    }

    /// Index of the last change applied.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// The term that began last.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// The entry `index` began a term.
    pub fn begin_term(&mut self, index: u64, term: u64) {
        if index > self.index {
            (self.index, self.term) = (index, term);
        }
    }

    /// Applies the change logged under `index`; one that is not newer than what the
    /// registry has does nothing.
    pub fn apply(&mut self, index: u64, change: AssetChange) -> Applied {
        if index <= self.index {
            return Applied::Known;
        }
        self.index = index;
        match change {
            // It was sent twice.
            AssetChange::Created(r) | AssetChange::Restored(r) if self.has_had(r.group) => {
                self.held.remove(&r.group);
                Applied::Known
            }
            AssetChange::Joined(server) => self.joined(index, server),
            AssetChange::Cluster(change) => self.change_cluster(change),
            AssetChange::Placed { group, servers, instead } => {
                Applied::placed(self.place(index, group, &servers, &instead), group)
            }
            AssetChange::Renewed { group, member } => {
                Applied::placed(self.renew(index, group, member), group)
            }
            AssetChange::Settled { group, members } => {
                let is_new = self.settle(group, &members);
                if is_new {
                    // Somebody led them: there are files.
                    self.founded(group);
                }
                Applied::placed(is_new, group)
            }
            AssetChange::Created(record) => {
                let members = Self::founders(index, &record.members);
                let record = AssetRecord { members, ..record };
                self.founding.insert(record.group);
                self.add(record.clone());
                self.held.remove(&record.group);
                Applied::Created(record)
            }
            AssetChange::Restored(record) => {
                self.add(record.clone());
                self.held.remove(&record.group);
                Applied::Restored(record)
            }
            AssetChange::Updated { group, config, version } => self.revise(group, config, version),
            AssetChange::Written(write) => {
                Arc::make_mut(&mut self.documents).apply(write);
                Applied::Updated
            }
            AssetChange::Founded { group } => {
                self.founded(group);
                Applied::Updated
            }
            AssetChange::Abandoned { group } if !self.is_founding(group) => Applied::Known,
            AssetChange::Deleted { group } | AssetChange::Abandoned { group } => self.delete(group),
        }
    }

    /// Whether a group belongs or belonged to a stream.
    pub fn has_had(&self, group: u64) -> bool {
        self.knows(group) || self.is_gone(group)
    }

    /// Whether the stream of this group is known to be deleted.
    pub fn is_gone(&self, group: u64) -> bool {
        self.gone.contains(&group)
    }

    /// Keeps the name, the subjects and the limits of a stream that will be made,
    /// and gives it a group number nobody ever had. `random` salts it. To be ended
    /// by its [`AssetChange::Created`], by [`Registry::add_in_memory`] or by
    /// [`Registry::let_go`].
    pub fn hold(
        &mut self,
        account: &str,
        created: i64,
        config: Arc<StreamConfig>,
        members: Vec<u64>,
        random: u64,
    ) -> Asset {
        let group = self.new_group(random);
        let (account, wanted, leaving) = (account.to_owned(), Vec::new(), Vec::new());
        let asset = Asset { account, group, created, config, members, wanted, leaving };
        self.held.insert(group, asset.clone());
        asset
    }

    /// A group number for a stream that may come later.
    pub fn new_group(&mut self, random: u64) -> u64 {
        let count = self.next_count.max(FIRST);
        self.next_count = count + 1;
        count << SALT_BITS | random >> (64 - SALT_BITS)
    }

    /// As [`Registry::hold`] for a stream that has its group already: one that was
    /// restored from a backup, or is about to change to this configuration.
    pub fn hold_as(&mut self, asset: Asset) {
        self.held.insert(asset.group, asset);
    }

    /// What was held will not be.
    pub fn let_go(&mut self, group: u64) {
        self.held.remove(&group);
    }

    /// Adds a stream that was found by its files: the log lost its record. One of its name
    /// that is not served was deleted before.
    pub fn adopt(&mut self, record: AssetRecord) {
        let name = record.stream_name().unwrap_or_default();
        let is_old = |u: &&Unserved| u.record.account == record.account && u.name == name;
        let old: Vec<u64> = self.unserved().filter(is_old).map(|u| u.record.group).collect();
        for group in old {
            self.take(group);
            self.unserved.remove(&group);
        }
        self.add(record);
    }

    /// Adds a stream that ends with the process and is in no log.
    pub fn add_in_memory(&mut self, asset: Asset) {
        self.held.remove(&asset.group);
        self.insert(asset);
    }

    /// Sets the configuration of a stream whose own log, or memory, knows it best.
    pub fn set_config(&mut self, group: u64, config: Arc<StreamConfig>) {
        self.held.remove(&group);
        if let Some(asset) = self.get(group) {
            self.insert(Asset { config, ..asset.clone() });
        }
    }

    /// Removes a stream that is in no log.
    pub fn remove_in_memory(&mut self, group: u64) {
        self.take(group);
    }

    /// The files of a stream are there and durable.
    pub fn founded(&mut self, group: u64) {
        self.founding.remove(&group);
    }

    /// Whether the files of a stream may not be there yet.
    pub fn is_founding(&self, group: u64) -> bool {
        self.founding.contains(&group)
    }

    /// Deleted streams whose files may still be there.
    pub fn deleted(&self) -> impl Iterator<Item = &AssetRecord> {
        self.deleted.values()
    }

    /// There are files of a stream that is known to be deleted: they may go.
    pub fn found_deleted(&mut self, record: AssetRecord) {
        if self.is_gone(record.group) {
            self.deleted.insert(record.group, record);
        }
    }

    /// A stream has no replica on this server any more: files that are left of it may go.
    pub fn files_left(&mut self, record: AssetRecord) {
        self.deleted.insert(record.group, record);
    }

    /// The files of a deleted stream are gone for good.
    pub fn files_removed(&mut self, group: u64) {
        self.deleted.remove(&group);
    }

    /// Takes note of a group number found in the log: it is never given out again.
    pub fn seen(&mut self, group: u64) {
        self.count_from(count_of(group).saturating_add(1));
    }

    /// Whether a group belongs to a stream, served or not.
    pub fn knows(&self, group: u64) -> bool {
        self.streams.contains_key(&group) || self.unserved.contains_key(&group)
    }

    /// The stream of that name.
    pub fn find(&self, account: &str, stream: &str) -> Option<&Asset> {
        self.get(self.names.get(account)?.get(stream)?.group)
    }

    /// The stream of that group.
    pub fn get(&self, group: u64) -> Option<&Asset> {
        self.streams.get(&group).map(|asset| &**asset)
    }

    /// Streams of an account, by name.
    pub fn of_account(&self, account: &str) -> impl Iterator<Item = &Asset> {
        let names = self.names.get(account).into_iter().flatten();
        names.filter_map(|named| self.get(named.group))
    }

    /// How many streams an account has.
    pub fn count(&self, account: &str) -> usize {
        self.names.get(account).map_or(0, BTreeSet::len)
    }

    /// All streams, by group.
    pub fn all(&self) -> impl Iterator<Item = &Asset> {
        self.streams.values().map(|asset| &**asset)
    }

    /// Whether a subject of a stream of `account` overlaps `subject`; streams being made
    /// are not looked at.
    pub fn has_subject(&self, account: &str, subject: &str) -> bool {
        self.subjects.get(account).is_some_and(|all| all.overlaps(subject.as_bytes()))
    }

    /// Streams being made.
    pub fn held(&self) -> impl Iterator<Item = &Asset> {
        self.held.values()
    }

    /// Bytes that file or memory streams have reserved by `max_bytes`, each as
    /// often as `times` says; what a stream under way will reserve counts too.
    pub fn reserved(&self, storage: StorageType, times: impl Fn(&Asset) -> i64) -> i64 {
        let bytes = |a: &Asset| match a.config.storage == storage {
            true => a.config.max_bytes.max(0).saturating_mul(times(a)),
            false => 0,
        };
        let groups: BTreeSet<u64> = self.bounded.iter().chain(self.held.keys()).copied().collect();
        let each = groups.iter().map(|group| {
            let soon = self.held.get(group).map_or(0, bytes);
            self.get(*group).map_or(0, bytes).max(soon)
        });
        each.fold(0, i64::saturating_add)
    }

    /// Groups of all streams, served or not.
    fn groups(&self) -> Vec<u64> {
        self.streams.keys().chain(self.unserved.keys()).copied().collect()
    }

    fn members_mut(&mut self, group: u64) -> Option<Members<'_>> {
        if let Some(asset) = self.streams.get_mut(&group) {
            let Asset { members: there, wanted, leaving, .. } = &mut **asset;
            return Some(Members { there, wanted, leaving });
        }
        let record = &mut self.unserved.get_mut(&group)?.record;
        let AssetRecord { members: there, wanted, leaving, .. } = record;
        Some(Members { there, wanted, leaving })
    }

    fn add(&mut self, record: AssetRecord) {
        self.seen(record.group);
        match record.read_config() {
            Ok(config) => {
                let AssetRecord { account, group, created, members, wanted, leaving, .. } = record;
                let config = self.shared(group, config);
                self.insert(Asset { account, group, created, config, members, wanted, leaving });
            }
            Err(why) => self.keep_unread(record, why),
        }
    }

    /// `config` as whoever held it for its stream has it already.
    fn shared(&self, group: u64, config: StreamConfig) -> Arc<StreamConfig> {
        let held = self.held.get(&group).map(|asset| &asset.config);
        held.filter(|held| ***held == config).cloned().unwrap_or_else(|| Arc::new(config))
    }

    fn keep_unread(&mut self, record: AssetRecord, why: String) {
        let why = format!("its configuration cannot be read: {why}");
        let (name, known) = (record.stream_name().unwrap_or_default(), self.index);
        self.unserved.insert(record.group, Unserved { name, record, why, known });
    }

    fn insert(&mut self, asset: Asset) {
        let names = self.names.entry(asset.account.clone()).or_default();
        let group = asset.group;
        names.replace(Named { config: asset.config.clone(), group });
        let subjects = self.subjects.entry(asset.account.clone()).or_default();
        asset.config.subjects.iter().for_each(|s| subjects.insert(s.as_bytes()));
        if let Some(old) = self.streams.insert(group, Box::new(asset)) {
            self.forget_subjects(&old);
        }
        self.note_bound(group);
    }

    fn forget_subjects(&mut self, asset: &Asset) {
        if let Some(subjects) = self.subjects.get_mut(&asset.account) {
            asset.config.subjects.iter().for_each(|s| subjects.remove(s.as_bytes()));
            if subjects.is_empty() {
                self.subjects.remove(&asset.account);
            }
        }
    }

    fn delete(&mut self, group: u64) -> Applied {
        self.revisions.remove(&group);
        self.seen(group);
        self.founding.remove(&group);
        let unserved = self.unserved.remove(&group).map(|u| u.record);
        let record = self.take(group).map(|a| a.record()).or(unserved);
        if let Some(record) = &record {
            self.deleted.insert(group, record.clone());
            self.gone.insert(group);
            if self.gone.len() > GONE {
                // Numbers grow: it is the oldest.
                self.gone.pop_first();
            }
        }
        Applied::Deleted(record)
    }

    fn note_bound(&mut self, group: u64) {
        match self.streams.get(&group).is_some_and(|a| a.config.max_bytes > 0) {
            true => self.bounded.insert(group),
            false => self.bounded.remove(&group),
        };
    }

    fn take(&mut self, group: u64) -> Option<Asset> {
        let asset = *self.streams.remove(&group)?;
        self.forget_subjects(&asset);
        self.note_bound(group);
        if let Some(names) = self.names.get_mut(&asset.account) {
            let name = asset.config.name.as_str();
            if names.get(name).is_some_and(|named| named.group == group) {
                names.remove(name);
            }
            if names.is_empty() {
                self.names.remove(&asset.account);
            }
        }
        Some(asset)
    }

    fn count_from(&mut self, next: u64) {
        self.next_count = self.next_count.max(next);
    }
}
