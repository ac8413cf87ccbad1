//! How the actions of a plan begin and end. They may overlap in any way.

use super::node::Thread;
use super::plan::{Harm, Nodes, each};
use super::{Action, Cluster, MS, NODES, Step};
use crate::sim::invariant::Verdict;
use crate::sim::rng::Rng;
use crate::sim::shell::Shell;
use gust_storage::disk::hostile::HostileDisk;
use gust_storage::disk::{Disk, OpenMode};
use std::io;

impl Cluster {
    pub(super) fn begin(&mut self, action: Action, lasts: i64) -> Verdict {
        self.note(format_args!("{action:?} for {} ms", lasts / MS));
        self.schedule(lasts, Step::End(action));
        each(downed(action)).for_each(|at| self.nodes[at].downs += 1);
        blocked(action).for_each(|(from, to)| self.network.links[from][to].blocks += 1);
        match action {
            Action::Create(slot, kind, nodes) => self.create(slot, kind, nodes),
            Action::Load(slot) => self.use_stream(slot, self.now + lasts),
            Action::Delete(slot) => self.delete(slot),
            Action::Place(slot, nodes) => self.place(slot, nodes),
            Action::StepDown(slot) => self.step_down(slot),
            Action::Compact(slot) => self.compact(slot),
            Action::Checkpoint(at) => self.with(at, Shell::checkpoint),
            Action::Kill(at) => self.kill(at),
            Action::Stop(at) => self.stop(at)?,
            Action::PowerCut(nodes) => each(nodes).for_each(|at| self.cut_power(at)),
            Action::PowerCutIn(at, ops) => {
                let disk = &self.nodes[at].disk;
                disk.crash_at(disk.ops() + ops);
            }
            Action::Freeze(at) => self.nodes[at].freezes += 1,
            Action::Partition(_) | Action::OneWay(..) => self.count("partitions"),
            Action::Reset(a, b) => self.network.reset(a, b, true),
            Action::SlowLink(to, channel, ms) => self.network.delays[to][channel] += ms * MS,
            Action::ClockJump(at, ms) => self.nodes[at].skew += ms * MS,
            Action::SlowDisk(at, ms) => self.nodes[at].sync += ms * MS,
            Action::FullDisk(at) => {
                self.nodes[at].fills += 1;
                self.nodes[at].disk.set_free(0);
            }
            Action::FailSync(at) => {
                self.nodes[at].is_failing = true;
                self.nodes[at].disk.fail_sync(1 + self.rng.below(8));
            }
            Action::Damage(at, harm, choice) => self.damage(at, harm, choice, None),
            Action::DamageEnd(at, harm, name) => self.damage(at, harm, 0, Some(name)),
            Action::Wipe(at) => self.wipe(at),
            Action::LameDuck(at) => self.nodes[at].is_leaving = true,
            Action::Swap(a, b) => {
                // To all others it is the names that have changed places.
                [a, b].into_iter().for_each(|at| self.kill(at));
                (self.nodes[a].name, self.nodes[b].name) = (self.nodes[b].name, self.nodes[a].name);
            }
        }
        Ok(())
    }

    pub(super) fn end(&mut self, action: Action) -> Verdict {
        each(downed(action)).for_each(|at| self.nodes[at].downs -= 1);
        blocked(action).for_each(|(from, to)| self.network.links[from][to].blocks -= 1);
        match action {
            Action::PowerCutIn(at, _) => self.nodes[at].disk.crash_at(u64::MAX),
            Action::Freeze(at) => {
                self.nodes[at].freezes -= 1;
                self.with(at, |_| {});
            }
            Action::SlowLink(to, channel, ms) => self.network.delays[to][channel] -= ms * MS,
            Action::SlowDisk(at, ms) => self.nodes[at].sync -= ms * MS,
            Action::FullDisk(at) => {
                self.nodes[at].fills -= 1;
                self.nodes[at].disk.set_free(1 << 40);
            }
            Action::LameDuck(at) => self.stop(at)?,
            Action::FailSync(at) => self.cut_power(at),
            _ => {}
        }
        (0..NODES).try_for_each(|at| self.start(at))
    }

    fn stop(&mut self, at: usize) -> Verdict {
        let now = self.now + self.nodes[at].skew;
        self.with(at, |shell| shell.close(now));
        self.observe(at, Thread::Worker)?;
        self.kill(at);
        Ok(())
    }

    fn damage(&mut self, at: usize, harm: Harm, choice: u64, name: Option<&str>) {
        self.kill(at);
        self.judge.excuse(at);
        let node = &mut self.nodes[at];
        node.is_damaged = true;
        node.disk.crash_at(u64::MAX);
        if let Ok((path, offset)) = damage(&node.disk, harm, name, &mut Rng::new(choice)) {
            node.log_end.damaged(&node.disk, &path);
            self.note(format_args!("node {at}: {harm:?} {path} at {offset}"));
            self.count("damaged files");
        }
    }

    fn wipe(&mut self, at: usize) {
        self.kill(at);
        self.judge.excuse(at);
        self.count("wiped disks");
        let node = &mut self.nodes[at];
        node.disk = HostileDisk::new(node.rng.bits());
        node.id = u128::from(node.rng.bits()).to_le_bytes();
        (node.is_new, node.is_damaged) = (true, false);
    }
}

/// The nodes that stay down while an action lasts.
fn downed(action: Action) -> Nodes {
    match action {
        Action::Kill(at)
        | Action::Stop(at)
        | Action::Damage(at, ..)
        | Action::DamageEnd(at, ..)
        | Action::Wipe(at) => 1 << at,
        Action::PowerCut(nodes) => nodes,
        Action::Swap(a, b) => 1 << a | 1 << b,
        _ => 0,
    }
}

/// The directions in which nothing passes while it lasts.
fn blocked(action: Action) -> impl Iterator<Item = (usize, usize)> {
    let all = (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to)));
    all.filter(move |(from, to)| match action {
        Action::Partition(nodes) => nodes >> from & 1 != nodes >> to & 1,
        Action::OneWay(a, b) => (a, b) == (*from, *to),
        _ => false,
    })
}

/// All files below `dir`, which is empty or ends with a slash.
fn files(disk: &HostileDisk, dir: &str) -> Vec<String> {
    let entries = disk.list(dir).unwrap_or_default().into_iter();
    let below = entries.flat_map(|entry| match entry.is_dir {
        true => files(disk, &format!("{dir}{}/", entry.name)),
        false => vec![format!("{dir}{}", entry.name)],
    });
    below.collect()
}

/// Harms some file where something is written in it, or the end of the last one with `name` in its
/// path. Returns path and offset.
fn damage(
    disk: &HostileDisk,
    harm: Harm,
    name: Option<&str>,
    rng: &mut Rng,
) -> io::Result<(String, u64)> {
    let all = files(disk, "");
    let path = match name {
        Some(name) => all.iter().filter(|path| path.contains(name)).max(),
        None => all.get(rng.below(all.len() as u64) as usize),
    };
    let path = path.ok_or(io::ErrorKind::NotFound)?;
    let file = disk.open(path, OpenMode::Read)?;
    let mut bytes = vec![0; file.len()? as usize];
    file.read_exact_at(&mut bytes, 0)?;
    let used = bytes.iter().rposition(|byte| *byte != 0).ok_or(io::ErrorKind::NotFound)?;
    let offset = if name.is_some() { used as u64 } else { rng.below(used as u64) };
    let dir = path.rsplit_once('/').map_or("", |(dir, _)| dir);
    match harm {
        Harm::Flip => disk.flip_bit(path, offset, rng.below(8) as u8)?,
        Harm::Zero => disk.zero_range(path, offset / 4096 * 4096, 4096)?,
        Harm::Cut => disk.truncate(path, offset)?,
        Harm::Remove => disk.remove(path)?,
        Harm::RemoveDir => {
            files(disk, &format!("{dir}/")).iter().try_for_each(|path| disk.remove(path))?;
            disk.remove_dir(dir)?;
            return Ok((format!("{dir}/"), 0));
        }
    }
    Ok((path.clone(), offset))
}
