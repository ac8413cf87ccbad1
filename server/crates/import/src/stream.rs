//! A stream as its files describe it. A tombstone lies behind its message, so the blocks are read
//! twice: to check them and learn what is deleted, then to give out the rest.

use crate::block::Block;
use crate::cipher::{Keys, Seed, unseal};
use crate::directory::{Fingerprint, entries, read, read_optional};
use crate::index::Index;
use crate::sequences::Sequences;
use crate::{Error, Found};
use gust_jetstream::api::StreamState;
use gust_jetstream::config::{RetentionPolicy, StreamConfig};
use gust_jetstream::json::{JsonRead, parse_lenient};
use gust_jetstream::snapshot::files::{ConsumerMeta, StreamMeta, decode_state, sum};
use gust_jetstream::snapshot::{ConsumerBackup, RestoreItem, RestoredMessage};
use gust_jetstream::time::Time;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;

/// A stream whose files were checked. It keeps a bit for each message.
pub struct Stream<'a> {
    /// Its configuration.
    pub config: StreamConfig,
    /// Number of messages, first and last sequence, last time.
    pub state: StreamState,
    /// Its consumers by name.
    pub consumers: BTreeMap<String, ConsumerBackup>,
    /// What an import would lose.
    pub damage: Vec<Error>,
    /// What else the operator should know.
    pub notes: Vec<String>,
    pub(crate) keys: Keys<'a>,
    pub(crate) created: Time,
    dir: &'a Path,
    fingerprint: Fingerprint,
    /// Blocks with the sequences they cover.
    blocks: Vec<(Block, RangeInclusive<u64>)>,
    live: Sequences,
    /// Consumers whose files are damaged; lost unless another replica has them.
    unreadable: Vec<(String, Error)>,
}

impl<'a> Stream<'a> {
    /// Reads the replica that is furthest, with the consumers of all replicas: a consumer may
    /// have fewer than its stream. `keys` are tried on encrypted files. Fails if a file cannot
    /// be opened, or no replica has a configuration.
    pub fn read(found: &'a Found, keys: &'a [String]) -> Result<Stream<'a>, Error> {
        let keys = Keys { keys, account: &found.account };
        let (mut replicas, mut unreadable) = (Vec::new(), Vec::new());
        for dir in &found.replicas {
            match Stream::replica(dir, &found.name, keys) {
                Ok(replica) => replicas.push(replica),
                Err(e @ Error::Damaged(..)) => unreadable.push(e),
                Err(e) => return Err(e),
            }
        }
        replicas.sort_by_key(|r| (r.state.last_seq, r.damage.is_empty(), r.notes.is_empty()));
        let Some(mut best) = replicas.pop() else { return Err(unreadable.swap_remove(0)) };
        best.damage.extend(unreadable);
        if !replicas.is_empty() {
            best.notes.push(format!("taken from {}", best.dir.display()));
        }
        for other in replicas {
            best.merge(other);
        }
        let lost = best.unreadable.drain(..).filter(|(name, _)| !best.consumers.contains_key(name));
        best.damage.extend(lost.map(|(_, e)| e));
        best.check_takers();
        if !best.config.sources.is_empty() && best.state.messages < best.state.last_seq {
            match best.config.retention {
                RetentionPolicy::Limits => best.notes.push(Error::SourcePosition.to_string()),
                _ => best.damage.push(Error::SourcePosition),
            }
        }
        Ok(best)
    }

    /// Gives `take` the messages, a block at a time. Fails if the files changed meanwhile.
    pub(crate) fn messages(
        &self,
        mut take: impl FnMut(&[RestoredMessage]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut count = 0;
        for (block, span) in &self.blocks {
            if self.live.next(*span.start()).is_none_or(|seq| !span.contains(&seq)) {
                continue;
            }
            let content = block.read(&self.config.name, self.keys, &mut (span.start() - 1))?;
            let live = |record| match record {
                RestoreItem::Message(m) if self.live.contains(m.seq) => Some(m),
                _ => None,
            };
            let messages: Vec<_> = content.records.into_iter().filter_map(live).collect();
            count += messages.len() as u64;
            take(&messages)?;
        }
        match count == self.state.messages && Fingerprint::of(self.dir)? == self.fingerprint {
            true => Ok(()),
            false => Err(Error::Changed(self.dir.to_owned())),
        }
    }

    fn replica(dir: &'a Path, name: &str, keys: Keys<'a>) -> Result<Stream<'a>, Error> {
        let fingerprint = Fingerprint::of(dir)?;
        let seed = keys.seed(&dir.join("meta.key"), name)?;
        let meta: StreamMeta = read_meta(dir, name, seed.as_ref())?;
        let mut stream = Stream {
            config: meta.config,
            state: StreamState::default(),
            consumers: BTreeMap::new(),
            damage: Vec::new(),
            notes: Vec::new(),
            keys,
            created: meta.created,
            dir,
            fingerprint,
            blocks: Vec::new(),
            live: Sequences::default(),
            unreadable: Vec::new(),
        };
        stream.read_blocks(seed.as_ref())?;
        for (name, dir) in entries(&dir.join("obs"))? {
            match stream.consumer(&name, &dir) {
                Ok(consumer) => stream.consumers.extend(consumer.map(|c| (name, c))),
                Err(e @ Error::Io(..)) => return Err(e),
                Err(e) => stream.unreadable.push((name, e)),
            }
        }
        Ok(stream)
    }

    fn read_blocks(&mut self, seed: Option<&Seed>) -> Result<(), Error> {
        // A purge takes effect when its new directory has a block.
        let purged = self.dir.join("__new_msgs__");
        let dir = if Block::all(&purged)?.is_empty() { self.dir.join("msgs") } else { purged };
        let index = Index::read(&dir.join("index.db"), &self.config.name, seed).or_else(|e| {
            let Error::Damaged(..) = e else { return Err(e) };
            self.damage.push(e);
            Ok(None)
        })?;
        let blocks = Block::all(&dir)?;
        let end = match blocks.last() {
            Some(last) => (last.number, last.read(&self.config.name, self.keys, &mut 0)?.last_hash),
            None => (0, [0; 8]),
        };
        let current = index.as_ref().filter(|index| index.end == end);
        let mut last = index.as_ref().map_or((0, 0), |index| (index.last_seq, index.last_ts));
        let (mut stored, mut seen) = (0, Sequences::default());
        for block in blocks {
            let first = stored + 1;
            let content = block.read(&self.config.name, self.keys, &mut stored)?;
            self.damage.extend(content.damage);
            for record in content.records {
                let (seq, ts, is_message) = match record {
                    RestoreItem::Message(m) => (m.seq, m.ts, true),
                    RestoreItem::Delete { seq, ts } => (seq, ts, false),
                    RestoreItem::State(_) | RestoreItem::Consumer(_) => continue,
                };
                seen.insert(seq);
                if current.is_none() {
                    last = last.max((seq, ts));
                }
                match (current, &index) {
                    (Some(index), _) if !is_message || !index.holds(seq) => {}
                    (None, _) if !is_message => self.live.remove(seq),
                    (None, Some(index)) if index.deletes(seq, ts) => {}
                    _ => self.live.insert(seq),
                }
            }
            self.blocks.push((block, first..=stored));
        }
        self.state.messages = self.live.count();
        (self.state.last_seq, self.state.last_ts) = (last.0, Time::from_nanos_or_zero(last.1));
        let empty = if last.0 == 0 { 0 } else { last.0.saturating_add(1) };
        self.state.first_seq = self.live.next(0).unwrap_or(empty);
        let missing = match (current, &index) {
            (Some(index), _) => index.messages != self.state.messages,
            (None, Some(index)) => index.messages > 0 && seen.next(index.last_seq).is_none(),
            (None, None) => false,
        };
        if let Some(index) = index.as_ref().filter(|_| missing) {
            let (listed, found) = (index.messages, self.state.messages);
            let why = format!("index.db lists {listed} messages, the blocks have {found}");
            self.damage.push(Error::damaged(&dir, why));
        } else if current.is_none() && stored > 0 {
            self.notes.push(NOT_STOPPED.to_owned());
            if let Some(index) = &index {
                self.check_vanished(&dir, index, &seen);
            }
        }
        Ok(())
    }

    /// Looks for messages of an outdated index of which neither record nor tombstone was `seen`.
    fn check_vanished(&mut self, dir: &Path, index: &Index, seen: &Sequences) {
        let c = &self.config;
        let trims = c.max_msgs > 0 || c.max_bytes > 0 || c.max_age > 0;
        let first = if trims { self.state.first_seq } else { 0 };
        let vanished = index.held().filter(|seq| *seq >= first && !seen.contains(*seq)).count();
        let removes_anywhere = c.retention != RetentionPolicy::Limits
            || c.max_msgs_per_subject > 0
            || c.allow_rollup_hdrs
            || c.allow_msg_ttl;
        let why = format!("{vanished} messages that index.db lists are in no block");
        match vanished {
            0 => {}
            _ if removes_anywhere => self.notes.push(format!("{why}; retention can be the cause")),
            _ => self.damage.push(Error::damaged(dir, why)),
        }
    }

    /// `None`: only the directory is left of it.
    fn consumer(&self, name: &str, dir: &Path) -> Result<Option<ConsumerBackup>, Error> {
        if entries(dir)?.is_empty() {
            return Ok(None);
        }
        let stream = &self.config.name;
        let seed = self.keys.seed(&dir.join("meta.key"), &format!("{stream}.{name}"))?;
        let meta: ConsumerMeta = read_meta(dir, &format!("{stream}/{name}"), seed.as_ref())?;
        let path = dir.join("o.dat");
        let decode = |data| {
            let plain = unseal(seed.as_ref(), &path, data)?;
            decode_state(name, &plain).map_err(|e| Error::damaged(&path, e.cause()))
        };
        let state =
            read_optional(&path)?.filter(|data| !data.is_empty()).map(decode).transpose()?;
        Ok(Some(ConsumerBackup { name: name.to_owned(), config: meta.config, state }))
    }

    fn check_takers(&mut self) {
        if self.config.retention == RetentionPolicy::Limits {
            return;
        }
        for consumer in self.consumers.values().filter(|c| c.config.sourcing) {
            let floor = consumer.state.as_ref().map_or(0, |state| state.ack_floor.stream_seq);
            if self.live.next(floor.saturating_add(1)).is_some() {
                self.damage.push(Error::Undelivered(consumer.name.clone()));
            }
        }
    }

    /// Takes from another replica the consumers that are further there.
    fn merge(&mut self, other: Stream<'_>) {
        // Such as that of a server which was away while the stream was deleted and made anew.
        if other.created.nanos() > self.state.last_ts.nanos().max(self.created.nanos())
            && other.state.last_ts.nanos() > self.state.last_ts.nanos()
            && other.state.last_seq < self.state.last_seq
        {
            let why = format!(
                "{} has a newer stream of this name; leave out the store that is outdated",
                other.dir.display()
            );
            self.damage.push(Error::damaged(self.dir, why));
            return;
        }
        let progress = |c: &ConsumerBackup| {
            let state = c.state.as_ref()?;
            let acked = std::cmp::Reverse(state.pending.0.len());
            Some((state.delivered.consumer_seq, state.ack_floor.stream_seq, acked))
        };
        for (name, consumer) in other.consumers {
            if self.consumers.get(&name).is_none_or(|own| progress(own) < progress(&consumer)) {
                self.consumers.insert(name, consumer);
            }
        }
        self.unreadable.extend(other.unreadable);
        self.notes.extend(other.damage.iter().map(|e| format!("in another replica, {e}")));
    }
}

const NOT_STOPPED: &str = "nats-server was killed or still runs: this is what it had written, and \
                           consumers may get their last messages again";

/// Reads `meta.inf`, whose hash has the key `name`.
fn read_meta<T: JsonRead + Default>(
    dir: &Path,
    name: &str,
    seed: Option<&Seed>,
) -> Result<T, Error> {
    let path = dir.join("meta.inf");
    let data = read(&path)?;
    if read(&dir.join("meta.sum"))?.trim_ascii() != sum(name, &data).as_bytes() {
        return Err(Error::damaged(&path, "it does not match meta.sum"));
    }
    parse_lenient(&unseal(seed, &path, data)?).map_err(|e| Error::damaged(&path, e.0))
}
