//! What other servers are interested in, as they announced it.

use crate::members::Members;
use crate::result::{MatchResult, RemoteMatch};
use bytes::Bytes;

/// A server's interest in one subject, or in one queue group on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Announced<'a> {
    /// Subject or wildcard subject.
    pub subject: &'a [u8],
    /// Queue group, or empty.
    pub queue: &'a [u8],
    /// Members the group has there; of plain subscriptions only whether there are any
    /// counts. 0: none is left.
    pub weight: u32,
}

/// What other servers have on one subject.
#[derive(Debug)]
pub(crate) struct Remote<S> {
    /// Those of the cluster. There are few of them: it is a plain list.
    servers: Vec<Entry<S>>,
    /// What is behind leafnodes, each with its queue. There may be thousands.
    pub(crate) leafs: Option<Box<Members<(Box<[u8]>, S)>>>,
}

#[derive(Debug)]
struct Entry<S> {
    server: u64,
    queue: Bytes,
    weight: u32,
    value: S,
}

impl<S> Default for Remote<S> {
    fn default() -> Self {
        Remote { servers: Vec::new(), leafs: None }
    }
}

impl<S> Remote<S> {
    pub(crate) fn is_empty(&self) -> bool {
        self.servers.is_empty() && self.leafs.is_none()
    }

    pub(crate) fn leafs(&self) -> &[(u64, (Box<[u8]>, S))] {
        self.leafs.as_ref().map_or(&[], |leafs| leafs.list())
    }

    /// 0 if that server has nothing here.
    pub(crate) fn weight(&self, server: u64, queue: &[u8]) -> u32 {
        self.servers.iter().find(|e| e.server == server && e.queue == queue).map_or(0, |e| e.weight)
    }

    pub(crate) fn has(&self, queue: &[u8]) -> bool {
        self.servers.iter().any(|e| e.queue == queue)
            || self.leafs().iter().any(|(_, (of, _))| **of == *queue)
    }

    /// Whether it is new.
    pub(crate) fn set(&mut self, server: u64, of: &Announced<'_>, value: &S) -> bool
    where
        S: Clone,
    {
        let known = self.servers.iter_mut().find(|e| e.server == server && e.queue == of.queue);
        if let Some(entry) = known {
            (entry.weight, entry.value) = (of.weight, value.clone());
            return false;
        }
        let queue = Bytes::copy_from_slice(of.queue);
        self.servers.reserve_exact(1);
        self.servers.push(Entry { server, queue, weight: of.weight, value: value.clone() });
        true
    }

    /// Whether it was there.
    pub(crate) fn remove(&mut self, server: u64, queue: &[u8]) -> bool {
        let at = self.servers.iter().position(|e| e.server == server && e.queue == queue);
        at.map(|at| self.servers.swap_remove(at)).is_some()
    }
}

impl<S> Remote<S> {
    /// Calls `visit` for each entry; the subject is that of the node.
    pub(crate) fn for_each(&self, subject: &[u8], visit: &mut impl FnMut(Announced<'_>, &S)) {
        for Entry { queue, weight, value, .. } in &self.servers {
            visit(Announced { subject, queue, weight: *weight }, value);
        }
    }
}

impl<S: Clone> Remote<S> {
    /// Several subjects of one server that match count as one match.
    pub(crate) fn add_to(&self, out: &mut MatchResult<S>) {
        out.leafs.extend(self.leafs().iter().map(|(_, (_, value))| value.clone()));
        for Entry { server, queue, weight, value } in &self.servers {
            let list = match queue.is_empty() {
                true => &mut out.remote,
                false => &mut out.group(queue).remote,
            };
            match list.iter_mut().find(|m| m.server == *server) {
                Some(known) => known.weight = known.weight.saturating_add(*weight),
                None => {
                    let value = value.clone();
                    list.push(RemoteMatch { server: *server, weight: *weight, value });
                }
            }
        }
    }
}
