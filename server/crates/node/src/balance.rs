//! Where replicas and leaders should be: what a cluster does about that without a person.

use crate::candidates::{Candidate, Rule};
use gust_jetstream::config::StorageType;
use gust_jetstream::registry::Asset;
use std::collections::BTreeMap;

/// Most hand-overs that a server begins in one round.
const HAND_OVERS: usize = 10;

/// The servers of a cluster, each by its replica of the registry.
#[derive(Debug, Default)]
pub struct Fleet {
    /// Those that can take replicas now.
    pub candidates: Vec<Candidate>,
    /// Those that are to lose their replicas, also if nobody takes them.
    pub out: Vec<u64>,
    /// Those that lose a replica only to somebody who takes it.
    pub avoided: Vec<u64>,
    /// See [`Rule::unique`].
    pub unique: String,
}

impl Fleet {
    /// The servers that a stream should have, if others than it is to have now. What they get
    /// counts for the next stream.
    pub fn replace(&mut self, asset: &Asset) -> Option<Vec<u64>> {
        let (now, wanted) = (asset.servers(), asset.config.num_replicas.max(1) as usize);
        let stays = |s: &u64| !self.out.contains(s) && !self.avoided.contains(s);
        let mut servers: Vec<u64> = now.iter().copied().filter(stays).collect();
        let rule = Rule::of(&asset.config, &self.unique);
        while servers.len() < wanted {
            let fits = |c: &&Candidate| {
                stays(&c.replica) && (c.why_not.is_none() || now.contains(&c.replica))
            };
            let all = self.candidates.iter().filter(fits).cloned().collect();
            match rule.choose(all, servers.clone(), servers.len() + 1, |_| 0) {
                Ok(more) => servers = more,
                Err(_) => break,
            }
        }
        let kept = now.iter().filter(|s| self.avoided.contains(s) && !self.out.contains(s));
        servers.extend(kept.take(wanted.saturating_sub(servers.len())));
        let is_new = |s: &u64| servers.contains(s) && !now.contains(s);
        for candidate in self.candidates.iter_mut().filter(|c| is_new(&c.replica)) {
            candidate.streams += 1;
            if let Some([file, memory]) = &mut candidate.room {
                *if rule.storage == StorageType::File { file } else { memory } -= rule.bytes;
            }
        }
        let differs = servers.len() != now.len() || servers.iter().any(is_new);
        (differs && !servers.is_empty()).then_some(servers)
    }
}

/// The groups that a server which leads `own` should hand over, and to whom. `others`: how many
/// the servers lead that can take more; `groups`: those that may move, with the servers whose
/// replicas could lead at once.
pub fn hand_overs(
    mut own: u64,
    mut others: BTreeMap<u64, u64>,
    groups: impl Iterator<Item = (u64, Vec<u64>)>,
) -> Vec<(u64, u64)> {
    let all = others.values().fold(own, |all, leads| all.saturating_add(*leads));
    let servers = others.len() as u64 + 1;
    let one = |(group, able): (u64, Vec<u64>)| {
        let able = others.iter_mut().filter(|(server, _)| able.contains(server));
        let (to, leads) = able.min_by_key(|(_, leads)| **leads)?;
        // Up to 15 % above the mean is even. A difference of two could go back and forth.
        let is_above = own * servers * 100 > all.saturating_mul(115);
        (is_above && own > leads.saturating_add(2)).then(|| {
            (own, *leads) = (own - 1, *leads + 1);
            (group, *to)
        })
    };
    groups.filter_map(one).take(HAND_OVERS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use gust_jetstream::config::StreamConfig;
    use gust_jetstream::registry::Registry;

    fn replace(
        on: &[u64],
        replicas: i64,
        up: u64,
        out: &[u64],
        avoided: &[u64],
    ) -> Option<Vec<u64>> {
        let config =
            StreamConfig { num_replicas: replicas, storage: StorageType::File, ..<_>::default() };
        let asset = Registry::default().hold("A", 0, config.into(), on.to_vec(), 0);
        let candidates = (1..=up).map(|replica| Candidate { replica, ..<_>::default() }).collect();
        let (out, avoided) = (out.to_vec(), avoided.to_vec());
        Fleet { candidates, out, avoided, ..Fleet::default() }.replace(&asset)
    }

    #[test]
    fn a_replica_is_dropped_without_a_successor_only_if_its_server_is_out() {
        assert_eq!(replace(&[1, 2, 3], 3, 4, &[], &[]), None);
        assert_eq!(replace(&[1, 2, 3], 3, 4, &[], &[2]), Some(vec![1, 3, 4]));
        assert_eq!(replace(&[1, 2, 3], 3, 3, &[], &[2]), None);
        assert_eq!(replace(&[1, 2, 3], 3, 3, &[2], &[]), Some(vec![1, 3]));
        assert_eq!(replace(&[1, 3], 3, 4, &[2], &[]), Some(vec![1, 3, 4]));
        assert_eq!(replace(&[1], 1, 1, &[1], &[]), None, "the last one stays");
    }

    #[test]
    fn leaders_move_until_they_are_about_even() {
        let to = |own, others: [u64; 2], able: &[u64]| -> Vec<u64> {
            let groups = (0..own).map(|group| (group, able.to_vec()));
            hand_overs(own, (2..).zip(others).collect(), groups).iter().map(|h| h.1).collect()
        };
        assert_eq!(to(9, [0, 0], &[2, 3]), [2, 3, 2, 3, 2]);
        assert_eq!(to(9, [0, 0], &[3]), [3; 4]);
        assert_eq!(to(900, [0, 0], &[2, 3]).len(), HAND_OVERS);
        assert!(to(2, [0, 0], &[2, 3]).is_empty() && to(110, [95, 95], &[2, 3]).is_empty());
    }
}
