//! Which servers have a stream, and which are to have it.
//!
//! A member is a replica of the stream. Its number names the server, by that one's replica of
//! the registry, and the change that made it: a server that gets a stream again, or whose
//! replica is made anew, is another member, which has promised nothing yet.
//!
//! Whoever leads the stream sees to it that its members become those that are wanted, and says
//! when they are ([`AssetChange::Settled`](super::AssetChange::Settled)). Until then both have
//! files.

use super::{Asset, AssetRecord, FOUNDER, Registry, Server};
use std::collections::BTreeSet;

/// The server of a member, by its replica of the registry.
pub fn server_of(member: u64) -> u64 {
    member & u64::from(u32::MAX)
}

/// The change of the registry that made a member; 0: it is alone, and nobody names it.
pub fn made_at(member: u64) -> u64 {
    member >> 32
}

fn made(index: u64, server: u64) -> u64 {
    server_of(server) | index << 32
}

/// Whether the server with `replica` of the registry has one of these; without any it is that
/// of [`FOUNDER`].
pub fn is_on(members: &[u64], replica: u64) -> bool {
    members.iter().any(|m| server_of(*m) == replica) || (members.is_empty() && replica == FOUNDER)
}

/// Whether a stream with these members says who they are. One that never had others does not.
pub fn is_shared(members: &[u64]) -> bool {
    members.iter().any(|m| made_at(*m) > 0)
}

/// The lists of a stream's members, to be changed.
pub(super) struct Members<'a> {
    /// See [`Asset::members`].
    pub there: &'a mut Vec<u64>,
    /// See [`Asset::wanted`].
    pub wanted: &'a mut Vec<u64>,
    /// See [`Asset::leaving`].
    pub leaving: &'a mut Vec<u64>,
}

impl Members<'_> {
    /// The member that a server is or is to be; `None`: it is none.
    pub fn on(&self, server: u64) -> Option<u64> {
        member_on([self.wanted, self.leaving, self.there], server)
    }

    fn target(&self) -> &[u64] {
        target(self.there, self.wanted)
    }

    /// Whether a server is to have a replica that a change behind `known` made: it has promised
    /// nothing yet.
    pub fn has_new_on(&self, server: u64, known: u64) -> bool {
        let mut new = self.wanted.iter().filter(|m| !self.there.contains(m));
        new.any(|m| server_of(*m) == server && made_at(*m) > known)
    }
}

fn target<'a>(there: &'a [u64], wanted: &'a [u64]) -> &'a [u64] {
    if wanted.is_empty() { there } else { wanted }
}

/// `all`: those that are wanted, leaving, and there. Of two on one server the newer one comes
/// first: it has taken the files of the other, which must never begin again.
fn member_on(all: [&[u64]; 3], server: u64) -> Option<u64> {
    let alone = all[2].is_empty() && server == FOUNDER;
    let on = all.into_iter().flatten().copied().find(|m| server_of(*m) == server);
    on.or(alone.then_some(FOUNDER))
}

impl AssetRecord {
    /// As [`Asset::is_on`].
    pub fn is_on(&self, replica: u64) -> bool {
        member_on([&self.wanted, &self.leaving, &self.members], replica).is_some()
    }
}

impl Asset {
    /// Whether the server with this replica of the registry has the stream, or is to.
    pub fn is_on(&self, replica: u64) -> bool {
        self.member_on(replica).is_some()
    }

    /// Whether its members know each other.
    pub fn is_shared(&self) -> bool {
        is_shared(&self.members)
    }

    /// The member that a server is or is to be; `None`: it is none.
    pub fn member_on(&self, server: u64) -> Option<u64> {
        member_on([&self.wanted, &self.leaving, &self.members], server)
    }

    /// The servers that are to have it.
    pub fn servers(&self) -> Vec<u64> {
        servers_of(self.target())
    }

    /// The servers that have it, as far as that is settled.
    pub fn holders(&self) -> Vec<u64> {
        servers_of(&self.members)
    }

    /// The members it is to have.
    pub fn target(&self) -> &[u64] {
        target(&self.members, &self.wanted)
    }
}

impl Registry {
    /// The members of a stream that the change `index` creates on these servers.
    pub(super) fn founders(index: u64, servers: &[u64]) -> Vec<u64> {
        match servers {
            [] | [_] => servers.to_vec(),
            _ => servers.iter().map(|server| made(index, *server)).collect(),
        }
    }

    /// The change `index` wants the servers `on` to have a stream instead of those members that
    /// were to have it. Those that have it stay members. Whether anything changes.
    pub(super) fn place(&mut self, index: u64, group: u64, on: &[u64], instead: &[u64]) -> bool {
        let is_level_1 = self.level() < 2;
        let Some(members) = self.members_mut(group) else { return false };
        if members.target() != instead {
            return false;
        }
        if !is_shared(members.there) {
            let home = members.there.first().copied().unwrap_or(FOUNDER);
            if on == [home] {
                return false;
            }
            // Among others it needs a name of its own.
            *members.there = vec![made(index, home)];
        }
        let member = |server: &u64| {
            // Servers of that level prefer the older of two, and all have to choose alike.
            let older =
                member_on([members.wanted, &[], members.there], *server).filter(|_| is_level_1);
            older.or(members.on(*server)).unwrap_or(made(index, *server))
        };
        let new = on.iter().map(member).collect();
        self.rearrange(group, |_, _| new)
    }

    /// The change `index` has a member made anew, which may have forgotten something.
    pub(super) fn renew(&mut self, index: u64, group: u64, member: u64) -> bool {
        self.replace(index, group, |m| (m == member).then_some(server_of(member)))
    }

    /// A server came in the place of others of its name, whose stores are gone: it gets their
    /// streams, as far as somebody else has them. Returns which.
    pub(super) fn succeed(&mut self, index: u64, server: &Server) -> Vec<u64> {
        let before = |s: &&Server| s.name == server.name && s.replica != server.replica;
        let gone: BTreeSet<u64> = self.servers().filter(before).map(|s| s.replica).collect();
        if gone.is_empty() || server.name.is_empty() {
            return Vec::new();
        }
        let all: Vec<u64> = self.groups();
        let takes = |m: u64| gone.contains(&server_of(m)).then_some(server.replica);
        all.into_iter().filter(|group| self.replace(index, *group, takes)).collect()
    }

    /// The members of a stream are those that were `wanted`, unless others are by now.
    pub(super) fn settle(&mut self, group: u64, settled: &[u64]) -> bool {
        let Some(Members { there, wanted, leaving }) = self.members_mut(group) else {
            return false;
        };
        let is_so = !wanted.is_empty() && is_same(wanted, settled);
        if is_so {
            *there = std::mem::take(wanted);
            leaving.clear();
        }
        is_so
    }

    /// Puts others in the place of some members of a stream that has several.
    fn replace(&mut self, index: u64, group: u64, by: impl Fn(u64) -> Option<u64>) -> bool {
        // The one to which a single replica moves.
        let renews_newcomer = self.level() >= 2;
        self.rearrange(group, |members, wanted| {
            let now = if wanted.is_empty() { members } else { wanted };
            let has = |server| now.iter().any(|m| server_of(*m) == server && by(*m).is_none());
            match now.len().max(members.len()) {
                // Nobody else has what it has.
                0 | 1 if !renews_newcomer || wanted.is_empty() || wanted == members => now.to_vec(),
                _ => now
                    .iter()
                    .filter_map(|m| match by(*m) {
                        Some(server) if has(server) => None,
                        Some(server) => Some(made(index, server)),
                        None => Some(*m),
                    })
                    .collect(),
            }
        })
    }

    fn rearrange(&mut self, group: u64, to: impl FnOnce(&[u64], &[u64]) -> Vec<u64>) -> bool {
        let is_confirmed = self.level() >= 2;
        let Some(Members { there, wanted, leaving }) = self.members_mut(group) else {
            return false;
        };
        let new = to(there, wanted);
        // Who was to come may have a say by now: it stays until the others go on without it.
        let dropped = wanted.iter().filter(|m| !new.contains(m) && !there.contains(m));
        leaving.extend(dropped);
        // Of two on one server the files are those of the one that came last.
        leaving.retain(|m| !new.iter().any(|n| server_of(*n) == server_of(*m)));
        // The group may have changed already: its leader says when it is back.
        let may_differ = is_confirmed && !wanted.is_empty();
        let is_as_before = !may_differ && leaving.is_empty() && is_same(&new, there);
        let new = if is_as_before { Vec::new() } else { new };
        if is_same(&new, wanted) {
            return false;
        }
        *wanted = new;
        true
    }
}

fn servers_of(members: &[u64]) -> Vec<u64> {
    match members {
        [] => vec![FOUNDER],
        _ => members.iter().map(|m| server_of(*m)).collect(),
    }
}

fn is_same(some: &[u64], others: &[u64]) -> bool {
    some.len() == others.len() && some.iter().all(|m| others.contains(m))
}
