//! Which servers get a stream (contract/cluster.md §4.3): those that can store something, have
//! the tags it asks for, and differ in the tag that the configuration wants to be different.

use gust_jetstream::config::StorageType;
use gust_jetstream::config::StreamConfig;
use std::collections::BTreeSet;

/// A server with this tag gets no streams.
const NONE: &str = "!jetstream";

/// A server that may get a stream.
#[derive(Debug, Clone, Default)]
pub struct Candidate {
    /// Its replica of the registry.
    pub replica: u64,
    /// Its tags.
    pub tags: Vec<String>,
    /// Why it can store nothing more, if so.
    pub why_not: Option<String>,
    /// Bytes in files and in memory that are neither used nor reserved; `None`: not known.
    pub room: Option<[i64; 2]>,
    /// Streams it has,
    pub streams: u64,
    /// and whether `max_ha_assets` allows it no more with replicas.
    pub is_at_limit: bool,
}

impl Candidate {
    /// Whether it can reserve so many `bytes` more.
    pub fn has_room(&self, storage: StorageType, bytes: i64) -> bool {
        let of =
            |[file, memory]: [i64; 2]| if storage == StorageType::File { file } else { memory };
        self.room.is_none_or(|room| bytes <= of(room))
    }
}

/// What is asked of the servers of a stream.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rule<'a> {
    /// Tags each must have, or with `!` must not.
    pub tags: &'a [String],
    /// No two may have the same tag that begins like this; empty: they may.
    pub unique: &'a str,
    /// Where the stream is stored,
    pub storage: StorageType,
    /// and the bytes it reserves there.
    pub bytes: i64,
}

impl<'a> Rule<'a> {
    /// That of a stream, where the configuration names `unique` tags.
    pub fn of(config: &'a StreamConfig, unique: &'a str) -> Self {
        let tags = config.placement.as_ref().map_or(&[][..], |p| &p.tags);
        // Who names such a tag wants all replicas there.
        let is_named = tags.iter().any(|t| starts_with(t, unique));
        let unique = if is_named { "" } else { unique };
        Self { tags, unique, storage: config.storage, bytes: config.max_bytes.max(0) }
    }

    /// Whether a server has the tags that the stream asks for.
    pub fn allows(&self, server: &Candidate) -> Result<(), String> {
        let has = |tag: &str| server.tags.iter().any(|own| own.eq_ignore_ascii_case(tag));
        if has(NONE) {
            return Err(format!("tags excluded ['{NONE}']"));
        }
        for tag in self.tags {
            match tag.strip_prefix('!') {
                Some(not) if has(not) => return Err(format!("tags excluded ['{not}']")),
                None if !has(tag) => return Err(format!("tags not matched ['{tag}']")),
                _ => {}
            }
        }
        Ok(())
    }

    /// The tag by which a server has to differ from the others.
    fn mark(&self, server: &Candidate) -> Option<String> {
        zone(&server.tags, self.unique)
    }

    /// Takes as many of `all` to those that `stay` as are `wanted`. Those with the fewest
    /// streams come first; among equals `draw` decides, a random number below another one. An
    /// error names why there are too few, beginning as nats-server's does.
    pub fn choose(
        &self,
        mut all: Vec<Candidate>,
        stay: Vec<u64>,
        wanted: usize,
        mut draw: impl FnMut(usize) -> usize,
    ) -> Result<Vec<u64>, String> {
        let mut marks: BTreeSet<_> =
            all.iter().filter(|c| stay.contains(&c.replica)).filter_map(|c| self.mark(c)).collect();
        all.retain(|c| !stay.contains(&c.replica));
        let (mut chosen, mut reasons) = (stay, BTreeSet::new());
        let mut unable: Vec<_> = all.extract_if(.., |c| c.why_not.is_some()).collect();
        while chosen.len() < wanted {
            if all.is_empty() && 2 * chosen.len() > wanted {
                // A majority is enough, and the others may recover.
                all = std::mem::take(&mut unable);
            }
            if all.is_empty() {
                reasons.extend(unable.into_iter().filter_map(|c| c.why_not));
                let why: String = reasons.iter().flat_map(|why| [", ", why]).collect();
                let have = chosen.len();
                return Err(format!(
                    "no suitable peers for placement{why} ({wanted} needed, {have} fit)"
                ));
            }
            all.sort_by_key(|c| c.streams);
            let fewest = all.chunk_by(|a, b| a.streams == b.streams).next().map_or(1, <[_]>::len);
            let next = all.swap_remove(draw(fewest));
            let fits = self.allows(&next).and_then(|()| match self.mark(&next) {
                _ if !next.has_room(self.storage, self.bytes) => {
                    Err("insufficient storage".to_owned())
                }
                _ if wanted > 1 && next.is_at_limit => Err("max_ha_assets reached".to_owned()),
                _ if self.unique.is_empty() => Ok(()),
                Some(mark) if marks.insert(mark.clone()) => Ok(()),
                _ => Err("server tag not unique".to_owned()),
            });
            match fits {
                Ok(()) => chosen.push(next.replica),
                Err(why) => drop(reasons.insert(why)),
            }
        }
        Ok(chosen)
    }
}

/// Which of a server's `tags` begins with the prefix `unique`, in lower case.
pub fn zone(tags: &[String], unique: &str) -> Option<String> {
    tags.iter().find(|tag| starts_with(tag, unique)).map(|tag| tag.to_lowercase())
}

fn starts_with(tag: &str, prefix: &str) -> bool {
    !prefix.is_empty()
        && tag.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn servers(tags: &[&str]) -> Vec<Candidate> {
        let tags = tags.iter().map(|tags| tags.split(' ').map(str::to_owned).collect());
        tags.zip(1..)
            .map(|(tags, replica)| Candidate { replica, tags, ..Candidate::default() })
            .collect()
    }

    fn choose(
        tags: &[&str],
        unique: &str,
        stay: &[u64],
        wanted: usize,
    ) -> Result<Vec<u64>, String> {
        let all = servers(&["az:a GPU", "az:a", "az:b gpu", "az:c", "!jetstream", "old"]);
        let tags: Vec<String> = tags.iter().map(ToString::to_string).collect();
        let rule = Rule { tags: &tags, unique, ..Rule::default() };
        let mut chosen = rule.choose(all, stay.to_vec(), wanted, |_| 0)?;
        chosen.sort_unstable();
        Ok(chosen)
    }

    #[test]
    fn tags_are_matched_or_excluded() {
        assert_eq!(choose(&["gpu"], "", &[], 2), Ok(vec![1, 3]));
        assert_eq!(choose(&["!GPU", "!old"], "", &[], 2), Ok(vec![2, 4]));
        let why = choose(&["gpu"], "", &[], 3).unwrap_err();
        assert!(why.contains("2 fit") && why.contains("tags not matched ['gpu']"), "{why}");
    }

    #[test]
    fn replicas_differ_in_the_tag_that_is_to_be_unique() {
        for _ in 0..9 {
            let chosen = choose(&[], "AZ:", &[], 3).unwrap();
            assert!(chosen == [1, 3, 4] || chosen == [2, 3, 4], "{chosen:?}");
        }
        assert_eq!(choose(&[], "az:", &[2, 3], 3), Ok(vec![2, 3, 4]));
        assert!(choose(&[], "az:", &[], 4).unwrap_err().contains("server tag not unique"));
    }

    #[test]
    fn who_names_such_a_tag_gets_it_for_all() {
        let placement = gust_jetstream::config::Placement {
            tags: vec!["az:a".to_owned()],
            ..Default::default()
        };
        let config = StreamConfig { placement: Some(placement.into()), ..StreamConfig::default() };
        let all = servers(&["az:a", "az:a", "az:b"]);
        let chosen = Rule::of(&config, "az:").choose(all, Vec::new(), 2, |left| left - 1);
        assert_eq!(chosen.unwrap().len(), 2);
    }

    #[test]
    fn the_emptiest_server_with_room_comes_first() {
        let mut all = servers(&["", "", ""]);
        (all[0].streams, all[1].streams, all[2].room) = (9, 3, Some([10, 10]));
        let choose = |bytes, wanted| {
            Rule { bytes, ..Rule::default() }.choose(all.clone(), Vec::new(), wanted, |_| 0)
        };
        assert_eq!((choose(10, 2), choose(11, 1)), (Ok(vec![3, 2]), Ok(vec![2])));
        assert!(choose(11, 3).unwrap_err().contains("placement, insufficient storage"));
    }

    #[test]
    fn who_can_store_nothing_gets_nothing() {
        let mut all = servers(&["", ""]);
        all[0].why_not = Some("its disk is full".to_owned());
        let rule = Rule::default();
        assert_eq!(rule.choose(all.clone(), Vec::new(), 1, |_| 0), Ok(vec![2]));
        let why = rule.choose(all.clone(), Vec::new(), 2, |_| 0).unwrap_err();
        assert!(why.contains("its disk is full"), "{why}");
        all.extend(servers(&["", "", ""]).into_iter().skip(2));
        let chosen = rule.choose(all, Vec::new(), 3, |_| 0).unwrap();
        assert_eq!(chosen.last(), Some(&1), "a majority is enough");
    }
}
