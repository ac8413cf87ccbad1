//! The registry against a plain account of what was logged.

use crate::config::{StorageType, StreamConfig};
use crate::registry::{
    Applied, Asset, AssetChange, AssetRecord, ClusterChange, Registry, Server, Snapshot,
    config_text, count_of, server_of,
};
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::Arc;

fn config(name: &str, storage: StorageType) -> Arc<StreamConfig> {
    let (name, subjects) = (name.to_owned(), vec![format!("{name}.>")]);
    Arc::new(StreamConfig { name, subjects, storage, ..StreamConfig::default() })
}

fn create(r: &mut Registry, index: u64, account: &str, name: &str) -> u64 {
    let asset = r.hold(account, 1, config(name, StorageType::File), Vec::new(), index << 60);
    r.apply(index, AssetChange::Created(asset.record()));
    r.founded(asset.group);
    asset.group
}

#[test]
fn a_number_is_not_given_again_by_whatever_lost_its_stream() {
    let mut r = Registry::restore(Snapshot::default());
    let before = r.snapshot();
    let gone = create(&mut r, 1, "A", "S");
    r.apply(2, AssetChange::Deleted { group: gone });

    // The log is replayed over the snapshot from before both.
    let mut again = Registry::restore(before.clone());
    again.apply(1, AssetChange::Created(r.deleted().next().unwrap().clone()));
    again.apply(2, AssetChange::Deleted { group: gone });
    assert_ne!(count_of(again.new_group(0)), count_of(gone));

    // Its entries are all that is left in the log.
    let mut again = Registry::restore(before.clone());
    again.seen(gone);
    assert_ne!(count_of(again.new_group(0)), count_of(gone));

    // Nothing is left: the salt differs.
    let mut again = Registry::restore(before);
    let new = again.new_group(u64::MAX);
    assert_eq!(count_of(new), count_of(gone));
    assert_ne!(new, gone);
}

#[test]
fn small_numbers_of_before_count_for_themselves() {
    let record = AssetRecord { group: 41, ..create_record("S") };
    let snapshot = Snapshot { index: 9, next_group: 17, streams: vec![record], ..<_>::default() };
    let mut r = Registry::restore(snapshot);
    assert_eq!(count_of(r.new_group(u64::MAX)), 42);
    assert_eq!(count_of(41), 41);
}

fn create_record(name: &str) -> AssetRecord {
    let config = config(name, StorageType::File);
    Asset {
        account: "A".into(),
        group: 16,
        created: 1,
        config,
        members: Vec::new(),
        wanted: Vec::new(),
        leaving: Vec::new(),
    }
    .record()
}

#[test]
fn a_snapshot_holds_what_is_applied_and_nothing_under_way() {
    let mut r = Registry::restore(Snapshot::default());
    let old = create(&mut r, 1, "A", "OLD");
    let new = r.hold("A", 1, config("NEW", StorageType::File), Vec::new(), 5);
    r.add_in_memory(r_memory());
    let s = r.snapshot();
    assert_eq!(s.index, 1);
    assert_eq!(s.streams.iter().map(|s| s.group).collect::<Vec<_>>(), [old]);

    // What was under way is found by the replay.
    let mut again = Registry::restore(s);
    again.apply(2, AssetChange::Created(new.record()));
    assert!(again.find("A", "NEW").is_some() && again.is_founding(new.group));
}

fn r_memory() -> Asset {
    let config = config("MEM", StorageType::Memory);
    Asset {
        account: "A".into(),
        group: 1 << 40,
        created: 1,
        config,
        members: Vec::new(),
        wanted: Vec::new(),
        leaving: Vec::new(),
    }
}

#[test]
fn what_is_held_takes_subjects_and_bytes_until_it_is_let_go() {
    let mut r = Registry::restore(Snapshot::default());
    let group = create(&mut r, 1, "A", "S");
    let bytes = |r: &Registry| r.reserved(StorageType::File, |_| 1);
    assert_eq!(bytes(&r), 0);
    let larger =
        StreamConfig { max_bytes: 100, ..StreamConfig::clone(&config("S", StorageType::File)) };
    let asset = Asset { config: Arc::new(larger), ..r.get(group).unwrap().clone() };
    r.hold_as(asset);
    assert_eq!((bytes(&r), r.held().count()), (100, 1));
    r.let_go(group);
    assert_eq!((bytes(&r), r.held().count()), (0, 0));
}

#[test]
fn what_cannot_be_read_is_kept_as_it_is() {
    let record =
        AssetRecord { config: r#"{"name":"S","retention":7}"#.into(), ..create_record("S") };
    let mut r = Registry::restore(Snapshot { streams: vec![record.clone()], ..<_>::default() });
    let u = r.unserved().next().unwrap();
    assert_eq!((u.name.as_str(), &u.record), ("S", &record));
    assert_eq!(r.snapshot().streams, std::slice::from_ref(&record));
    assert!(r.knows(16) && r.find("A", "S").is_none());
    assert_eq!(r.apply(1, AssetChange::Deleted { group: 16 }), Applied::Deleted(Some(record)));
    assert!(!r.knows(16) && r.snapshot().streams.is_empty());
}

#[test]
fn what_others_serve_keeps_what_it_has() {
    let make = |members: Vec<u64>| {
        let mut r = Registry::restore(Snapshot::default());
        let bounded = StreamConfig { max_bytes: 7, ..(*config("S", StorageType::File)).clone() };
        let asset = r.hold("A", 1, Arc::new(bounded), members, 0);
        r.apply(1, AssetChange::Created(asset.record()));
        r.set_aside(asset.group, "damaged".to_owned());
        (r, asset.group)
    };
    let has = |r: &Registry| {
        let reserved = r.reserved(StorageType::File, |_| 1);
        (r.find("A", "S").is_some(), r.has_subject("A", "S.x"), r.count("A"), reserved)
    };
    let (r, _) = make(vec![2]);
    assert_eq!((has(&r), r.lost().count()), ((false, false, 0, 0), 1));
    let (mut r, group) = make(vec![1, 2, 3]);
    assert_eq!((has(&r), r.lost().count()), ((true, true, 1, 7), 0));
    assert!(r.is_set_aside(group));
    let changed = config_text(&config("S", StorageType::File));
    r.apply(2, AssetChange::Updated { group, config: changed.clone(), version: None });
    assert_eq!((has(&r), r.unserved().count()), ((true, true, 1, 0), 1));
    let configs: Vec<_> = r.snapshot().streams.into_iter().map(|s| s.config).collect();
    assert_eq!(configs, [changed], "it is in a snapshot once");
    assert!(matches!(r.apply(3, AssetChange::Deleted { group }), Applied::Deleted(Some(_))));
    assert_eq!((has(&r), r.unserved().count()), ((false, false, 0, 0), 0));
}

#[test]
fn a_replica_belongs_to_the_server_that_was_first() {
    let mut r = Registry::restore(Snapshot::default());
    let mut joined = |index, replica, node: &str| {
        let server = Server { replica, node: node.to_owned(), name: node.to_owned() };
        r.apply(index, AssetChange::Joined(server));
        r.servers().map(|s| format!("{}{}", s.replica, s.node)).collect::<Vec<_>>().concat()
    };
    assert_eq!(joined(1, 4, "a"), "4a");
    // The leader before had promised the same, and asks once more.
    assert_eq!(joined(2, 4, "b"), "4a");
    assert_eq!(joined(3, 5, "b"), "4a5b");
    assert_eq!(joined(4, 6, "b"), "4a6b");
}

/// Something that happens to the registry: which kind, and to whom.
fn steps() -> impl Strategy<Value = Vec<(u8, u8)>> {
    proptest::collection::vec((0u8..5, 0u8..4), 1..60)
}

proptest! {
    /// Whatever snapshot a restart finds, the log behind it leads to the same
    /// registry, and no group number is given out twice.
    #[test]
    fn a_replay_leads_to_the_same_registry(steps in steps()) {
        let mut r = Registry::restore(Snapshot::default());
        let mut log: Vec<(u64, AssetChange)> = Vec::new();
        let mut snapshots = vec![r.snapshot()];
        let mut given = BTreeSet::new();
        for (i, (what, who)) in steps.into_iter().enumerate() {
            let (name, index) = (format!("S{who}"), log.len() as u64 + 1);
            let there = r.find("A", &name).map(|a| a.group);
            let change = match (what, there) {
                (0 | 1, None) => {
                    let asset = r.hold("A", 1, config(&name, StorageType::File), Vec::new(), i as u64);
                    prop_assert!(given.insert(asset.group));
                    AssetChange::Created(asset.record())
                }
                (1, Some(group)) => {
                    let config = StreamConfig { max_msgs: i as i64, ..StreamConfig::clone(&config(&name, StorageType::File)) };
                    AssetChange::Updated { group, config: config_text(&config), version: None }
                }
                (2, Some(group)) => AssetChange::Deleted { group },
                (3, _) => { snapshots.push(r.snapshot()); continue }
                // A restart from any of the snapshots.
                (4, _) => {
                    let from = snapshots[who as usize % snapshots.len()].clone();
                    let mut again = Registry::restore(from);
                    log.iter().for_each(|(i, c)| { again.apply(*i, c.clone()); });
                    prop_assert_eq!(again.snapshot().streams, r.snapshot().streams);
                    prop_assert_eq!(again.snapshot().index, r.snapshot().index);
                    r = again;
                    continue
                }
                _ => continue,
            };
            r.apply(index, change.clone());
            log.push((index, change));
        }
    }
}

/// A stream on these servers, and one that becomes what it wants as soon as it is asked to.
fn placed(on: &[u64]) -> (Registry, u64) {
    let mut r = Registry::default();
    let asset = r.hold("A", 1, config("S", StorageType::File), on.to_vec(), 0);
    r.apply(1, AssetChange::Created(asset.record()));
    (r, asset.group)
}

fn settle(r: &mut Registry, group: u64) -> Vec<u64> {
    let members = r.get(group).unwrap().wanted.clone();
    r.apply(r.index() + 1, AssetChange::Settled { group, members });
    assert!(r.get(group).unwrap().wanted.is_empty());
    r.get(group).unwrap().members.clone()
}

/// As somebody decides who knows all there is to know.
fn place(r: &Registry, group: u64, servers: Vec<u64>) -> AssetChange {
    let instead = r.get(group).unwrap().target().to_vec();
    AssetChange::Placed { group, servers, instead }
}

fn servers(members: &[u64]) -> Vec<u64> {
    members.iter().map(|m| server_of(*m)).collect()
}

#[test]
fn a_server_that_gets_a_stream_again_is_another_member() {
    let (mut r, group) = placed(&[2]);
    r.apply(2, place(&r, group, vec![2, 1, 3]));
    let alone = r.get(group).unwrap().member_on(2);
    assert_eq!(alone, Some(r.get(group).unwrap().members[0]), "the one that has it stays");
    let three = settle(&mut r, group);
    assert_eq!((servers(&three), three[0]), (vec![2, 1, 3], alone.unwrap()));
    r.apply(9, place(&r, group, vec![1]));
    assert_eq!(settle(&mut r, group), [three[1]]);
    r.apply(11, place(&r, group, vec![1, 2]));
    let two = settle(&mut r, group);
    assert_eq!((servers(&two), two[0]), (vec![1, 2], three[1]));
    assert!(!three.contains(&two[1]), "it has promised nothing yet");
}

#[test]
fn only_what_is_wanted_last_counts() {
    let (mut r, group) = placed(&[1, 2, 3]);
    let three = r.get(group).unwrap().members.clone();
    r.apply(2, place(&r, group, vec![1]));
    r.apply(3, place(&r, group, vec![1, 2, 3]));
    assert!(r.get(group).unwrap().wanted.is_empty(), "as it was, with what they have");
    r.apply(4, AssetChange::Settled { group, members: vec![three[0]] });
    assert_eq!(r.get(group).unwrap().members, three);
}

#[test]
fn of_two_decisions_at_the_same_time_the_first_counts() {
    let (mut r, group) = placed(&[1, 2, 3]);
    let (first, second) = (place(&r, group, vec![1, 2, 4]), place(&r, group, vec![1, 4, 3]));
    r.apply(2, first);
    assert_eq!(r.apply(3, second), Applied::Updated);
    assert_eq!(servers(r.get(group).unwrap().target()), [1, 2, 4]);
}

#[test]
fn what_was_made_anew_in_vain_is_not_remembered() {
    let (mut r, group) = placed(&[1, 2, 3]);
    for index in 2..9 {
        let member = r.get(group).unwrap().target()[1];
        r.apply(index, AssetChange::Renewed { group, member });
    }
    assert!(r.get(group).unwrap().leaving.is_empty());
}

#[test]
fn who_was_to_come_stays_until_the_others_go_on_without_it() {
    let (mut r, group) = placed(&[2]);
    r.apply(2, place(&r, group, vec![2, 1, 3]));
    let new = r.get(group).unwrap().member_on(1);
    // It may have a vote by now, which nobody knows here.
    r.apply(3, place(&r, group, vec![2]));
    let asset = r.get(group).unwrap();
    assert_eq!((asset.member_on(1), servers(&asset.wanted)), (new, vec![2]));
    assert_eq!(servers(&settle(&mut r, group)), [2]);
    assert!(!r.get(group).unwrap().is_on(1));
}

#[test]
fn who_comes_in_the_place_of_another_gets_its_streams() {
    let (mut r, group) = placed(&[1, 2, 3]);
    let alone = r.hold("A", 1, config("T", StorageType::File), vec![2], 1);
    r.apply(2, AssetChange::Created(alone.record()));
    let server = |replica, name: &str| {
        AssetChange::Joined(Server { replica, node: format!("{replica}"), name: name.to_owned() })
    };
    for (index, replica) in [(3, 1), (4, 2), (5, 3)] {
        r.apply(index, server(replica, &format!("n{replica}")));
    }
    assert_eq!(r.apply(6, server(4, "n2")), Applied::Placed(vec![group]));
    let (before, wanted) = (&r.get(group).unwrap().members, &r.get(group).unwrap().wanted);
    assert_eq!((servers(wanted), wanted[0], wanted[2]), (vec![1, 4, 3], before[0], before[2]));
    assert_eq!(r.get(alone.group).unwrap().target(), [2], "nobody else has it");
}

#[test]
fn a_member_that_may_have_forgotten_is_made_anew() {
    let (mut r, group) = placed(&[1, 2, 3]);
    let member = r.get(group).unwrap().members[1];
    r.set_aside(group, "damaged".to_owned());
    let renewed = AssetChange::Renewed { group, member };
    assert_eq!(r.apply(2, renewed.clone()), Applied::Placed(vec![group]));
    let again = Registry::restore(r.snapshot());
    let wanted = &again.get(group).unwrap().wanted;
    assert_eq!(servers(wanted), [1, 2, 3]);
    assert_ne!(wanted[1], member);
    assert_eq!(r.apply(3, renewed), Applied::Updated, "once");
}

#[test]
fn an_update_that_is_sent_again_does_not_undo_a_later_one() {
    let with = |max_msgs| StreamConfig {
        name: "S".to_owned(),
        storage: StorageType::File,
        max_msgs,
        ..<_>::default()
    };
    let mut r = Registry::default();
    r.apply(1, AssetChange::Created(AssetRecord::new("A".to_owned(), 16, 0, &with(0))));
    let updates = [((1, 7), 2), ((1, 8), 3), ((1, 7), 3), ((2, 1), 5), ((1, 9), 5)];
    for ((version, in_force), n) in updates.into_iter().zip(2..) {
        let (config, version) = (config_text(&with(n)), Some(version));
        r.apply(n as u64, AssetChange::Updated { group: 16, config, version });
        r = Registry::restore(
            serde_json::from_slice(&serde_json::to_vec(&r.snapshot()).unwrap()).unwrap(),
        );
        assert_eq!(r.get(16).unwrap().config.max_msgs, in_force);
    }
}

#[test]
fn only_a_stream_without_files_is_abandoned() {
    let mut r = Registry::default();
    for group in [16, 17] {
        let config = StreamConfig { name: format!("S{group}"), ..<_>::default() };
        r.apply(group, AssetChange::Created(AssetRecord::new("A".to_owned(), group, 0, &config)));
    }
    r.apply(20, AssetChange::Founded { group: 17 });
    r.apply(21, AssetChange::Abandoned { group: 16 });
    r.apply(22, AssetChange::Abandoned { group: 17 });
    assert!(r.is_gone(16) && r.knows(17));
}

#[test]
fn a_change_that_is_taken_back_is_settled_by_the_stream() {
    let mut r = Registry::default();
    r.apply(1, AssetChange::Cluster(ClusterChange::Level(2)));
    let record = AssetRecord::new("A".to_owned(), 16, 0, &StreamConfig::default());
    r.apply(2, AssetChange::Created(AssetRecord { members: vec![1, 2, 3], ..record }));
    for (index, servers) in [(3, vec![1]), (4, vec![1, 2, 3])] {
        let instead = r.get(16).unwrap().target().to_vec();
        r.apply(index, AssetChange::Placed { group: 16, servers, instead });
    }
    let members = r.get(16).unwrap().members.clone();
    assert_eq!(r.get(16).unwrap().wanted, members);
    r.apply(5, AssetChange::Settled { group: 16, members });
    assert!(r.get(16).unwrap().wanted.is_empty());
}
