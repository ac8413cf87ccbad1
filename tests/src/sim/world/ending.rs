//! The end of a run: without faults everything is answered and nothing piles up; then a
//! file is damaged.

use super::World;
use crate::sim::config::ACCOUNT;
use crate::sim::request::Request;
use crate::sim::shell::Shell;
use gust_node::Room;
use gust_node::assets::Asset;
use gust_storage::disk::{Disk, OpenMode};
use std::io;

/// Most bytes that a log at rest holds: what two checkpoints of everybody leave, and the
/// file it writes to.
const LOG_AT_REST: u64 = 192 << 10;
/// Most bytes that a stream's files take besides twice its messages: indexes, and a
/// block that is written to.
const FILES_AT_REST: u64 = 16 << 10;

/// Whether a stream cannot read, for the reason `why`, what a failed sync has dropped.
fn is_dropped(node: &Shell, group: u64, why: &str) -> bool {
    node.unsynced.contains(&group) && why.contains("since a sync failed")
}

impl World {
    /// Lets everything under way come to its end.
    pub(super) fn settle(&mut self) -> Result<(), String> {
        for _ in 0..200 {
            self.round();
            self.take_events()?;
            if self.node.as_ref().is_none_or(|n| !n.is_busy()) {
                return self.check();
            }
        }
        Err("the node does not come to rest".into())
    }

    /// Whether a stream has stopped. Its only excuse is that it cannot read what a failed sync has
    /// dropped, which a restart brings back; not even a full disk is one, for the log has it all.
    pub(super) fn has_stopped_stream(&self) -> Result<bool, String> {
        let Some(node) = &self.node else { return Ok(false) };
        let why = |group: &u64| Some((*group, node.stream(*group)?.poisoned()?));
        self.streams.keys().filter_map(why).try_fold(false, |_, (group, why)| {
            if is_dropped(node, group, why) { Ok(true) } else { Err(why.to_owned()) }
        })
    }

    /// The log failed: nobody may wait for what will not come.
    pub(super) fn hear_of_it(&mut self) -> Result<(), String> {
        let settled = self.settle();
        match self.node.as_ref().map_or(0, Shell::waiting) {
            _ if self.disk.is_off() => Ok(()),
            0 => settled,
            n => Err(format!("{n} API calls wait for a log that failed")),
        }
    }

    /// Without faults every request is answered.
    pub(super) fn probe(&mut self) -> Result<(), String> {
        let assets: Vec<Asset> = self.streams.values().map(|k| k.asset.clone()).collect();
        for asset in assets {
            let group = asset.group;
            if !self.node.as_ref().is_some_and(|n| n.serves(group)) {
                return Err(format!("S{group} is not served although nothing is wrong"));
            }
            let last = self.clients.last_seen.get(&group).copied().unwrap_or(0);
            let r = self.clients.publish(&asset, last);
            let Request::Publish(m) = &r else { continue };
            let reply = m.reply.clone();
            self.submit(group, r);
            self.settle()?;
            if self.clients.asked.contains_key(&reply) {
                return Err(format!("S{group} does not answer although nothing is wrong"));
            }
        }
        Ok(())
    }

    /// When nobody asks for anything the log is let go of, and so is the space of
    /// messages that are gone.
    pub(super) fn rest(&mut self) -> Result<(), String> {
        let groups: Vec<u64> = self.streams.keys().copied().collect();
        let mut untidy = Vec::new();
        for asked in 1..=20 {
            self.with_node("checkpoint", |n, _| n.checkpoint());
            let room = if asked % 2 == 0 { Room::Short } else { Room::Scarce };
            self.with_node("keep up", |n, _| n.keep_up(room));
            self.settle()?;
            let (Some(node), now) = (&mut self.node, self.now) else { continue };
            untidy = groups.iter().filter(|group| node.is_untidy(**group, now)).collect();
            // The log reaches back to the checkpoint before the last one, so a server at
            // rest asks twice.
            if untidy.is_empty() && asked > 1 {
                break;
            }
        }
        if !untidy.is_empty() {
            return Err(format!("{untidy:?} never give back what nobody needs"));
        }
        (0..3).for_each(|_| self.append());
        if self.node.as_ref().is_some_and(Shell::is_full) {
            return Err("there is room again, and the log does not know".to_owned());
        }
        let log = self.log_bytes();
        if log > LOG_AT_REST {
            return Err(format!("the log at rest holds {log} bytes"));
        }
        let logs = self.disk.list("wal").map_err(|e| e.to_string())?;
        if logs.len() > 1 {
            return Err(format!("records are kept that nobody needs: {logs:?}"));
        }
        let mut files = Vec::new();
        self.files(ACCOUNT, &mut files)?;
        for (path, _) in &files {
            let group = path.split('/').nth(3).and_then(|g| g.parse().ok());
            if !group.is_some_and(|g| self.streams.contains_key(&g)) {
                return Err(format!("{path} belongs to no stream"));
            }
        }
        for (group, known) in &self.streams {
            let own = files.iter().filter(|(path, _)| path.contains(&format!("/{group}/")));
            let used: u64 = own.map(|(_, len)| len).sum();
            let most = 2 * known.oracle.bytes() + FILES_AT_REST;
            self.trace.log(format_args!("S{group} at rest uses {used} bytes of {most}"));
            if used > most {
                return Err(format!("S{group} at rest uses {used} bytes, more than {most}"));
            }
        }
        Ok(())
    }

    /// Where the log has the message that some stream took in last.
    fn last_logged(&self, files: &[(String, u64)]) -> Option<(String, u64)> {
        let mut last = self.streams.values().filter_map(|known| known.oracle.last_payload());
        let payload = last.find(|payload| !payload.is_empty())?;
        files.iter().rev().filter(|(path, _)| path.ends_with(".wal")).find_map(|(path, len)| {
            let bytes = self.read(path, *len).ok()?;
            let at = bytes.windows(payload.len()).rposition(|part| part == payload)?;
            Some((path.clone(), at as u64))
        })
    }

    fn read(&self, path: &str, len: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len as usize];
        self.disk.open(path, OpenMode::Read)?.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Bytes of a file before the zeros at its end: log files are mostly empty.
    fn used(&self, path: &str, len: u64) -> io::Result<u64> {
        Ok(self.read(path, len)?.iter().rposition(|b| *b != 0).map_or(0, |last| last as u64 + 1))
    }

    fn files(&self, dir: &str, found: &mut Vec<(String, u64)>) -> Result<(), String> {
        let entries = match self.disk.list(dir) {
            // No stream ever had files.
            Err(e) if dir == ACCOUNT && e.kind() == io::ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(|e| format!("{dir}: {e}"))?,
        };
        for entry in entries {
            let path = format!("{dir}/{}", entry.name);
            match entry.is_dir {
                true => self.files(&path, found)?,
                false => {
                    let used = self.used(&path, entry.len).map_err(|e| format!("{path}: {e}"))?;
                    found.push((path, used));
                }
            }
        }
        Ok(())
    }

    /// A bit flips in a cold file. It must be named, or be without consequence.
    pub(super) fn damage(&mut self) -> Result<(), String> {
        if self.rng.one_in(2) {
            self.stop()?;
        } else {
            // Only the log has what came last.
            (0..20).for_each(|_| self.request());
            self.settle()?;
            self.with_node("mark", |n, _| n.mark_idle());
        }
        self.kill();
        let mut files = Vec::new();
        for dir in ["wal", "meta", ACCOUNT] {
            if self.disk.list(dir).is_ok() {
                self.files(dir, &mut files)?;
            }
        }
        files.retain(|(_, len)| *len > 0);
        // The log and newest checkpoints are few among many files.
        let part = *self.rng.pick(&["", ".wal", "/index-"]);
        let some: Vec<_> = files.iter().filter(|(path, _)| path.contains(part)).collect();
        let (path, len) =
            if some.is_empty() { self.rng.pick(&files) } else { *self.rng.pick(&some) };
        let (mut path, len) = (path.clone(), *len);
        let (mut offset, bit) = (self.rng.below(len), self.rng.below(8) as u8);
        if self.rng.one_in(3)
            && let Some(last) = self.last_logged(&files)
        {
            (path, offset) = last;
        }
        self.trace.log(format_args!("bit {bit} of byte {offset} of {path} flips"));
        self.disk.flip_bit(&path, offset, bit).map_err(|e| e.to_string())?;
        let (settings, rng) = (self.settings(), self.rng.fork());
        let (node, damage) = match Shell::start(settings, rng) {
            Ok(started) => started,
            Err(why) => {
                // Refusing to start names it as well.
                self.trace.log(format_args!("did not start: {why}"));
                self.summary.damage += 1;
                return Ok(());
            }
        };
        let named = damage.len() + node.blemishes.len();
        self.summary.damage += named as u64;
        for (group, known) in &mut self.streams {
            let o = &mut known.oracle;
            let verdict = match node.stream(*group) {
                None if !damage.is_empty() => Ok(()),
                None => Err("it is not there any more".to_owned()),
                // A checkpoint has its predecessor and the log behind it.
                Some(s) if path.contains("/index-") || path.contains("/subjects-") => {
                    o.restarted(s)
                }
                Some(_) if node.stands_still(*group) => Ok(()),
                Some(s) if s.applied().0 >= o.entries() => o.check_damaged(s),
                Some(_) => Err("log is shorter, and nothing was said".to_owned()),
            };
            verdict.map_err(|e| format!("S{group} after {path} was damaged: {e}"))?;
        }
        Ok(())
    }

    /// All that is there is what it should be.
    pub(super) fn check(&mut self) -> Result<(), String> {
        self.trace.log(format_args!("check"));
        let Some(node) = &mut self.node else { return Ok(()) };
        node.rouse(self.now);
        for (group, known) in &self.streams {
            let Some(stream) = node.stream(*group) else { continue };
            match known.oracle.check(stream) {
                // It is checked after the restart that this calls for.
                Err(why) if is_dropped(node, *group, &why) => continue,
                checked => checked.map_err(|e| format!("S{group}: {e}"))?,
            }
            let damaged = stream.store().unreadable();
            if !damaged.is_empty() {
                return Err(format!("S{group}: damage without cause: {damaged:?}"));
            }
        }
        Ok(())
    }
}
