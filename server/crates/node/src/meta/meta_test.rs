//! One server's replica of the registry, and what the others say to it.

use super::*;
use crate::assets::Server;
use crate::engine::Engine;
use crate::identity::Identity;
use crate::io::Outputs;
use crate::loss::put_covered;
use crate::recovery::{self, Host};
use crate::store::{is_there, remove_deleted};
use bytes::BytesMut;
use gust_cluster::found::{Cluster, Promise};
use gust_jetstream::config::{StorageType, StreamConfig};
use gust_jetstream::effect::Nobody;
use gust_jetstream::registry::{AssetRecord, FOUNDER};
use gust_raft::eraftpb::{ConfState, Message, Snapshot as Offered, SnapshotMetadata};
use gust_storage::disk::hostile::HostileDisk;
use gust_storage::wal::{self, Wal, WalOptions};
use std::sync::mpsc::{TryRecvError, channel};

const ME: [u8; 16] = [1; 16];
const GROUP: u64 = 16;

struct Accounts;

impl Host<Nobody> for Accounts {
    fn account(&mut self, _: &str) -> Arc<Nobody> {
        Arc::new(Nobody)
    }
}

/// A server and what it wants done.
struct Node {
    engine: Engine<Nobody>,
    assets: Arc<Assets>,
    stores: Stores,
    log: Wal,
    /// What was logged. `None`: the power is off, as far as the log goes.
    logged: Option<Vec<WalRecord>>,
    jobs: Vec<Job>,
    welcome: Vec<Server>,
    /// Replicas that do not answer.
    gone: Vec<u64>,
}

fn stores() -> Stores {
    Stores::new(Arc::new(HostileDisk::new(1)), String::new(), None)
}

impl Node {
    fn open(stores: &Stores, clustered: bool) -> Result<Self, String> {
        let settings = recovery::Settings {
            stores: Arc::new(stores.clone()),
            wal: WalOptions::default(),
            lax: false,
            seed: 1,
            node: ME,
            name: "n1".to_owned(),
            clustered,
            now: 1,
        };
        let found = recovery::open(settings, &mut Accounts)?;
        let mut node = Self {
            engine: Engine::new(),
            assets: found.assets,
            stores: stores.clone(),
            log: found.wal,
            logged: Some(Vec::new()),
            jobs: Vec::new(),
            welcome: Vec::new(),
            gone: Vec::new(),
        };
        node.input(Input::Meta(Box::new(found.meta)));
        found.members.into_iter().for_each(|m| node.input(Input::Add(Box::new(m))));
        found.unused.into_iter().for_each(|u| node.input(Input::Begin(u, Box::new(|| {}))));
        Ok(node)
    }

    /// Takes `input` in and does all that follows.
    fn input(&mut self, input: Input<Nobody>) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            let mut out = Outputs::default();
            let io = &mut Io { around: &Nobody, out: &mut out };
            self.engine.input(io, input);
            self.engine.turn(io);
            let mut next: Vec<_> =
                std::iter::from_fn(|| out.take()).filter_map(|o| self.follow(o)).collect();
            next.reverse();
            inputs.append(&mut next);
        }
    }

    fn follow(&mut self, output: Output<Nobody>) -> Option<Input<Nobody>> {
        match output {
            Output::Log(Submission { records, tickets }) => {
                let logged = self.logged.as_mut()?;
                self.log.append(&records).unwrap();
                self.log.sync().unwrap();
                logged.extend(records);
                return Some(Input::Durable(tickets, self.log.durable_lsn()));
            }
            Output::Give(_, input) => return Some(input),
            Output::Raft { to, message, .. } if !self.gone.contains(&to) => {
                return answer(&message);
            }
            Output::Gone(group) => remove_deleted(&*self.stores.disk, &self.assets, Some(group)),
            Output::Job { job, .. } => self.jobs.push(*job),
            Output::Welcome(server) => self.welcome.push(server),
            Output::Tell(told) => told(),
            _ => {}
        }
        None
    }

    /// Runs the jobs that wait, and those that follow from them.
    fn work(&mut self) {
        while let Some(job) = self.jobs.pop() {
            self.input(Input::Done(META_GROUP, job.run()));
        }
    }

    /// Who leads offers the registry that `changes` make.
    fn offer(&mut self, changes: &[AssetChange]) {
        let mut registry = Registry::default();
        registry.begin_term(100, 5);
        changes.iter().zip(101..).for_each(|(c, index)| drop(registry.apply(index, c.clone())));
        registry.files_removed(GROUP);
        let data = serde_json::to_vec(&registry.snapshot()).unwrap().into();
        let conf = ConfState { voters: vec![1, 2, 3], learners: vec![4], ..<_>::default() };
        let index = registry.index();
        let metadata = Some(SnapshotMetadata { conf_state: Some(conf), index, term: 5 });
        let msg_type = MessageType::MsgSnapshot as i32;
        let snapshot = Some(Offered { data, metadata });
        let offer = Message { msg_type, from: 1, to: 4, term: 5, snapshot, ..<_>::default() };
        self.input(Input::Raft(META_GROUP, offer));
    }

    fn changes_of_members(&self) -> usize {
        let is_change = |r: &&WalRecord| matches!(r, WalRecord::Entry { kind: 1.., .. });
        self.logged.iter().flatten().filter(is_change).count()
    }
}

/// What a follower says that has everything.
fn answer(m: &Message) -> Option<Input<Nobody>> {
    let (msg_type, index) = match m.get_msg_type() {
        MessageType::MsgAppend => {
            (MessageType::MsgAppendResponse, m.index + m.entries.len() as u64)
        }
        MessageType::MsgHeartbeat => (MessageType::MsgHeartbeatResponse, 0),
        MessageType::MsgRequestPreVote => (MessageType::MsgRequestPreVoteResponse, 0),
        MessageType::MsgRequestVote => (MessageType::MsgRequestVoteResponse, 0),
        _ => return None,
    };
    let (from, to, term, msg_type) = (m.to, m.from, m.term, msg_type as i32);
    Some(Input::Raft(META_GROUP, Message { msg_type, from, to, term, index, ..<_>::default() }))
}

fn config() -> StreamConfig {
    let (name, storage) = ("S".to_owned(), StorageType::File);
    StreamConfig { name, storage, ..StreamConfig::default() }
}

fn record() -> AssetRecord {
    let record = AssetRecord::new("A".to_owned(), GROUP, 1, &config());
    AssetRecord { members: vec![4], ..record }
}

/// Gives the stream its files, which know the log below `covered`.
fn make_files(stores: &Stores, covered: Lsn) {
    let mut stream = stores.create(&record(), &config()).unwrap();
    let mut app = BytesMut::new();
    stream.checkpoint_app(&mut app);
    put_covered(&mut app, covered, 1);
    let file = stream.store_mut().as_file().unwrap();
    file.begin_checkpoint(0, 0, &app).unwrap().run().unwrap();
}

fn has_files(stores: &Stores) -> bool {
    is_there(&*stores.disk, &record(), &config())
}

/// The fourth server of a cluster, with the log of these changes.
fn fourth(changes: &[AssetChange]) -> Stores {
    let stores = stores();
    in_cluster(&stores);
    let (voters, learners) = (vec![1, 2, 3], vec![4]);
    let state = wal::Replica { id: 4, term: 1, voters, learners, ..<_>::default() };
    let mut records = vec![WalRecord::Replica { group: META_GROUP, state: Box::new(state) }];
    records.extend(changes.iter().zip(1..).map(|(change, index)| entry(index, change)));
    log(&stores, &records);
    stores
}

/// Three other servers founded a cluster, and this one knows of it.
fn in_cluster(stores: &Stores) {
    let members = vec![[7; 16], [8; 16], [9; 16]];
    found(stores, Cluster { id: [5; 16], members });
}

fn found(stores: &Stores, cluster: Cluster) {
    let accepted = Some(((1, [7; 16]), cluster));
    let promise = Promise { promised: (1, [7; 16]), accepted, is_founded: true };
    let mut identity = Identity::open(&*stores.disk, ME, 1).unwrap();
    identity.promise(&*stores.disk, promise).unwrap();
}

fn entry(index: u64, change: &AssetChange) -> WalRecord {
    let data = Logged { change: change.clone(), by: (1, index) }.encode().into();
    WalRecord::Entry { group: META_GROUP, term: 1, index, commit: index, kind: 0, data }
}

fn log(stores: &Stores, records: &[WalRecord]) {
    let options = WalOptions { node: ME, ..WalOptions::default() };
    let (mut log, _) =
        Wal::open(stores.disk.clone(), recovery::LOG, options, 1, &mut |_, _| {}).unwrap();
    log.append(records).unwrap();
    log.sync().unwrap();
}

#[test]
fn a_stream_that_was_deleted_meanwhile_does_not_come_back() {
    let stores = fourth(&[AssetChange::Created(record())]);
    make_files(&stores, 1);
    let mut node = Node::open(&stores, true).unwrap();
    assert!(node.assets.find("A", "S").is_some());
    node.offer(&[AssetChange::Created(record()), AssetChange::Deleted { group: GROUP }]);
    assert!(node.assets.find("A", "S").is_none());
    assert!(!has_files(&stores));
    // Killed before they were gone, it is the same.
    make_files(&stores, 1);
    let node = Node::open(&stores, true).unwrap();
    assert!(node.assets.find("A", "S").is_none());
}

#[test]
fn what_a_kill_left_of_a_new_stream_is_not_in_its_way() {
    let stores = fourth(&[]);
    // Its files were made, and nothing in the log says yet that it is recorded.
    make_files(&stores, 0);
    let mut node = Node::open(&stores, true).unwrap();
    assert!(node.assets.find("A", "S").is_none());
    node.offer(&[AssetChange::Created(record())]);
    assert_eq!(node.assets.lost("A", "S"), None);
    assert!(node.engine.is_unused(GROUP));
}

#[test]
fn what_cannot_be_served_stays_so_with_the_leaders_registry() {
    let created = AssetChange::Created(record());
    let stores = fourth(&[created.clone(), AssetChange::Founded { group: GROUP }]);
    let mut node = Node::open(&stores, true).unwrap();
    let why = node.assets.lost("A", "S").expect("its files are missing");
    node.offer(&[created, AssetChange::Founded { group: GROUP }]);
    assert_eq!(node.assets.lost("A", "S"), Some(why));
}

/// A snapshot that was begun before has members which the log does not lead on from.
#[test]
fn the_leaders_registry_is_not_overwritten_by_an_older_one() {
    let stores = fourth(&[AssetChange::Created(record())]);
    let mut node = Node::open(&stores, true).unwrap();
    node.input(Input::Checkpoint);
    assert_eq!(node.jobs.len(), 1);
    // What term it is is logged; then the power fails.
    let heartbeat = MessageType::MsgHeartbeat as i32;
    let heartbeat = Message { msg_type: heartbeat, from: 1, to: 4, term: 5, ..<_>::default() };
    node.input(Input::Raft(META_GROUP, heartbeat));
    node.logged = None;
    node.offer(&[AssetChange::Created(record())]);
    assert_eq!(node.assets.index(), 101);
    node.work();
    let node = Node::open(&stores, true).expect("it goes on from what it has");
    assert_eq!(node.assets.index(), 101);
}

/// A server on its own that was given routes, and servers that came to it.
fn founder(others: &[&str]) -> Node {
    let stores = stores();
    let record = AssetRecord { members: Vec::new(), ..record() };
    log(&stores, &[entry(1, &AssetChange::Created(record))]);
    let mut node = Node::open(&stores, true).unwrap();
    assert_eq!(node.assets.replica(), FOUNDER);
    (0..40).for_each(|_| node.input(Input::Tick));
    for name in others {
        let server = Server { replica: 0, node: name.repeat(32), name: (*name).to_owned() };
        // To be recorded, to be a member, to be told.
        (0..3).for_each(|_| node.input(Input::Ask(server.clone())));
    }
    let given: Vec<u64> = node.welcome.iter().map(|s| s.replica).collect();
    assert_eq!(given, (2..).take(others.len()).collect::<Vec<_>>());
    node
}

#[test]
fn a_snapshot_names_those_that_only_listen() {
    let mut node = founder(&["b"]);
    node.input(Input::Checkpoint);
    node.work();
    let replica = crate::assets::read_snapshot(&*node.stores.disk).unwrap().replica;
    assert_eq!(replica.expect("it has others").learners, [2]);
}

#[test]
fn who_is_gone_gets_no_vote() {
    let votes = |gone: bool| {
        let mut node = founder(&["b", "c"]);
        if gone {
            node.gone = vec![2, 3];
            [2, 3].into_iter().for_each(|replica| node.input(Input::Left(replica)));
        }
        let before = node.changes_of_members();
        (0..10).for_each(|_| node.input(Input::Tick));
        node.changes_of_members() > before
    };
    assert!(votes(false));
    assert!(!votes(true), "nothing could be decided until they come back");
}

#[test]
fn a_founder_that_never_came_back_is_replaced_too() {
    let stores = stores();
    found(&stores, Cluster { id: [5; 16], members: vec![ME, [8; 16], [9; 16]] });
    let mut node = Node::open(&stores, true).unwrap();
    node.gone = vec![2];
    (0..40).for_each(|_| node.input(Input::Tick));
    assert_eq!(node.assets.leader(), 1);
    let new = Server { replica: 0, node: "b".repeat(32), name: "b".to_owned() };
    (0..3).for_each(|_| node.input(Input::Ask(new.clone())));
    assert_eq!(node.welcome.len(), 1);
    (0..20).for_each(|_| node.input(Input::Tick));
    node.input(Input::Checkpoint);
    node.work();
    let replica = crate::assets::read_snapshot(&*node.stores.disk).unwrap().replica.unwrap();
    let voters = replica.voters.into_iter().collect::<BTreeSet<_>>();
    assert_eq!((voters, replica.outgoing), ([1, 3, 4].into(), vec![]));
}

#[test]
fn nobody_gets_a_replica_by_saying_so() {
    let mut node = founder(&["b"]);
    for replica in [7, u64::MAX] {
        let stranger = Server { replica, node: "f".repeat(32), name: "f".to_owned() };
        (0..3).for_each(|_| node.input(Input::Ask(stranger.clone())));
    }
    let known = node.assets.servers();
    assert!(known.iter().all(|s| s.replica <= 2), "{known:?}");
}

#[test]
fn a_restore_that_turns_out_to_be_recorded_is_served() {
    let stores = fourth(&[]);
    let mut node = Node::open(&stores, true).unwrap();
    let dir = store::restore_dir("x");
    let mut stream = stores.create_in(&record(), &config(), &dir).unwrap();
    store::save(&mut stream).unwrap();
    drop(stores.settle(&record(), &config(), stream, &dir).unwrap());
    node.offer(&[AssetChange::Restored(record())]);
    assert!(node.engine.get(GROUP).is_some_and(|member| member.stream.is_leader()));
    assert!(store::unsettled(&*stores.disk).is_empty());
}

#[test]
fn a_restore_does_not_take_a_name_that_was_given_meanwhile() {
    let mut node = founder(&[]);
    let (told, heard) = channel::<()>();
    let second = AssetRecord { group: GROUP + 1, members: vec![FOUNDER], ..record() };
    node.input(Input::Change(
        AssetChange::Restored(second),
        Box::new(move || told.send(()).unwrap()),
    ));
    assert_eq!(heard.try_recv(), Err(TryRecvError::Disconnected));
    assert_eq!(node.assets.find("A", "S").map(|a| a.group), Some(GROUP));
    assert_eq!(node.assets.all().len(), 1);
}

/// It ended when it knew of the cluster, and had not said that what it did alone is void.
#[test]
fn what_a_server_did_alone_does_not_count_in_a_cluster() {
    let stores = stores();
    let alone = wal::Replica { id: 1, term: 1, vote: 1, voters: vec![1], ..<_>::default() };
    let created = AssetRecord { members: Vec::new(), ..record() };
    let records = [
        WalRecord::Replica { group: META_GROUP, state: Box::new(alone) },
        entry(1, &AssetChange::Created(created)),
        entry(2, &AssetChange::Deleted { group: GROUP }),
    ];
    log(&stores, &records);
    found(&stores, Cluster { id: [5; 16], members: vec![[7; 16], ME, [9; 16]] });
    let mut node = Node::open(&stores, true).unwrap();
    assert_eq!(node.assets.replica(), 0, "it has to join as if it had just heard");
    node.input(Input::Join(2, vec![1, 2, 3]));
    assert_eq!((node.assets.replica(), node.assets.index()), (2, 0));
    let node = Node::open(&stores, true).unwrap();
    assert_eq!((node.assets.replica(), node.assets.index()), (2, 0));
}

#[test]
fn a_server_whose_name_is_lost_stays_in_its_cluster() {
    let stores = fourth(&[AssetChange::Created(record())]);
    stores.disk.remove("meta/node").unwrap();
    let node = Node::open(&stores, true).unwrap();
    assert_eq!(node.assets.replica(), 4, "alone it would decide on streams of its own");
    stores.disk.remove("meta/node").unwrap();
    let why = Node::open(&stores, false).err().expect("it is not alone");
    assert!(why.contains("routes"), "{why}");
}

/// After a rescue, or while the last of the others are being removed.
#[test]
fn the_first_founder_keeps_its_registry_when_it_alone_votes() {
    let stores = stores();
    let state = wal::Replica {
        id: FOUNDER,
        term: 1,
        voters: vec![FOUNDER],
        learners: vec![2, 3],
        ..<_>::default()
    };
    let replica = WalRecord::Replica { group: META_GROUP, state: Box::new(state) };
    log(&stores, &[replica, entry(1, &AssetChange::Created(record()))]);
    found(&stores, Cluster { id: [5; 16], members: vec![ME, [7; 16], [9; 16]] });
    let node = Node::open(&stores, true).unwrap();
    assert_eq!((node.assets.replica(), node.assets.index()), (FOUNDER, 1));
}
