//! The trie of subscriptions, one level per token.

use crate::members::Members;
use crate::remote::{Announced, Remote};
use crate::result::MatchResult;
use bytes::Bytes;
use foldhash::fast::FixedState;
use gust_subject::tokens::{ONE, REST, SEP};
use gust_subject::{Tokens, tokens};
use hashbrown::HashMap;
use smallvec::SmallVec;

pub(crate) const NONE: u32 = u32::MAX;
pub(crate) const ROOT: u32 = 0;

/// Subscriptions by subject. `S` is what the owner needs to deliver to one, best
/// a small handle: results hold clones of it.
///
/// Nodes lie in one vector and refer to each other by number, so that neither a
/// lookup nor dropping the trie recurses as deep as a subject is long.
#[derive(Debug)]
pub struct Sublist<S> {
    pub(crate) nodes: Vec<Node<S>>,
    free: Vec<u32>,
    hasher: FixedState,
    stats: SublistStats,
}

/// One cache line. Most nodes are the end of one subject with one subscription, so that
/// what others have lies elsewhere.
#[derive(Debug)]
pub(crate) struct Node<S> {
    names: Option<Box<Names>>,
    pub(crate) one: u32,
    pub(crate) rest: u32,
    pub(crate) plain: Members<S>,
    queues: Option<Box<Queues<S>>>,
    /// What other servers have here; most nodes only have one of both kinds.
    pub(crate) remote: Option<Box<Remote<S>>>,
}

const _: () = assert!(size_of::<Node<Box<u8>>>() <= 64);

type Names = HashMap<Box<[u8]>, u32, FixedState>;
type Queues<S> = Vec<(Bytes, Members<S>)>;

/// Counts since the sublist was made.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SublistStats {
    /// Subscriptions now, those of other servers not included.
    pub subs: u64,
    /// Subjects and queues in which other servers are interested now.
    pub remote: u64,
    /// Subscriptions ever inserted.
    pub inserts: u64,
    /// Subscriptions ever removed.
    pub removes: u64,
    /// Nodes in use, the root included.
    pub nodes: u64,
}

impl<S> Node<S> {
    fn new() -> Self {
        let plain = Members::default();
        Node { names: None, one: NONE, rest: NONE, plain, queues: None, remote: None }
    }

    /// The node below that stands for this name.
    pub(crate) fn named(&self, token: &[u8]) -> Option<u32> {
        self.names.as_ref()?.get(token).copied()
    }

    /// All nodes below that stand for names.
    pub(crate) fn all_named(&self) -> impl Iterator<Item = (&[u8], u32)> {
        self.names.iter().flat_map(|names| names.iter()).map(|(token, node)| (&**token, *node))
    }

    fn forget_named(&mut self, token: &[u8]) {
        if let Some(names) = &mut self.names {
            names.remove(token);
            if names.is_empty() {
                self.names = None;
            }
        }
    }

    /// The queue groups here with their members.
    pub(crate) fn queues(&self) -> &[(Bytes, Members<S>)] {
        self.queues.as_ref().map_or(&[], |queues| queues)
    }

    fn queue_or_new(&mut self, queue: &[u8]) -> &mut Members<S> {
        // Most have one.
        let queues = self.queues.get_or_insert_with(|| Box::new(Vec::with_capacity(1)));
        let found = queues.iter().position(|(name, _)| name == queue);
        let place = found.unwrap_or_else(|| {
            queues.push((Bytes::copy_from_slice(queue), Members::default()));
            queues.len() - 1
        });
        &mut queues[place].1
    }

    /// Whether it was there.
    fn remove_from_queue(&mut self, queue: &[u8], id: u64) -> bool {
        let Some(queues) = &mut self.queues else { return false };
        let Some(place) = queues.iter().position(|(name, _)| name == queue) else { return false };
        let removed = queues[place].1.remove(id);
        if queues[place].1.is_empty() {
            queues.swap_remove(place);
        }
        if queues.is_empty() {
            self.queues = None;
        }
        removed
    }

    fn has_remote(&self, queue: &[u8]) -> bool {
        self.remote.as_ref().is_some_and(|remote| remote.has(queue))
    }

    fn is_unused(&self) -> bool {
        self.plain.is_empty()
            && self.queues.is_none()
            && self.remote.is_none()
            && self.names.is_none()
            && self.one == NONE
            && self.rest == NONE
    }
}

impl<S> Default for Sublist<S> {
    fn default() -> Self {
        Self::new(0)
    }
}

impl<S> Sublist<S> {
    /// An empty sublist. `seed` keeps peers from choosing tokens whose hashes
    /// collide: pass a random number outside tests.
    pub fn new(seed: u64) -> Self {
        let hasher = FixedState::with_seed(seed);
        let stats = SublistStats { nodes: 1, ..SublistStats::default() };
        Sublist { nodes: vec![Node::new()], free: Vec::new(), hasher, stats }
    }

    /// Subscriptions.
    pub fn len(&self) -> usize {
        self.stats.subs as usize
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.stats.subs == 0 && self.stats.remote == 0
    }

    /// Counts for monitoring.
    pub fn stats(&self) -> SublistStats {
        self.stats
    }

    /// Adds subscription `id` on `subject` ([`gust_subject::valid_subscribe`]);
    /// an empty `queue` means none. Ids are unique per subject and queue: with a
    /// known one the value is replaced. Whether it is new.
    pub fn insert(&mut self, subject: &[u8], queue: &[u8], id: u64, value: S) -> bool {
        let at = self.node_or_new(subject);
        let node = &mut self.nodes[at as usize];
        let members = match queue.is_empty() {
            true => &mut node.plain,
            false => node.queue_or_new(queue),
        };
        let new = members.insert(id, value);
        if new {
            self.stats.subs += 1;
            self.stats.inserts += 1;
        }
        new
    }

    /// Removes subscription `id`. Whether it was there. Costs the tokens of the
    /// subject, whatever the number of subscriptions.
    pub fn remove(&mut self, subject: &[u8], queue: &[u8], id: u64) -> bool {
        let Some((at, path)) = self.path(subject) else { return false };
        let node = &mut self.nodes[at as usize];
        let removed = match queue.is_empty() {
            true => node.plain.remove(id),
            false => node.remove_from_queue(queue, id),
        };
        if removed {
            self.stats.subs -= 1;
            self.stats.removes += 1;
            self.prune(at, &path);
        }
        removed
    }

    /// As [`Sublist::insert`] for interest behind a leafnode, which is found in
    /// [`MatchResult::leafs`]. Ids are unique per subject.
    pub fn insert_leaf(&mut self, subject: &[u8], queue: &[u8], id: u64, value: S) -> bool {
        let at = self.node_or_new(subject);
        let remote = self.nodes[at as usize].remote.get_or_insert_default();
        let new = remote.leafs.get_or_insert_default().insert(id, (queue.into(), value));
        self.stats.subs += u64::from(new);
        self.stats.inserts += u64::from(new);
        new
    }

    /// Removes what [`Sublist::insert_leaf`] added. Whether it was there.
    pub fn remove_leaf(&mut self, subject: &[u8], id: u64) -> bool {
        let Some((at, path)) = self.path(subject) else { return false };
        let node = &mut self.nodes[at as usize];
        let Some(remote) = &mut node.remote else { return false };
        if !remote.leafs.as_mut().is_some_and(|leafs| leafs.remove(id)) {
            return false;
        }
        remote.leafs.take_if(|leafs| leafs.is_empty());
        node.remote.take_if(|remote| remote.is_empty());
        self.stats.subs -= 1;
        self.stats.removes += 1;
        self.prune(at, &path);
        true
    }

    /// The weight that `server` announced last; 0: none.
    pub fn announced(&self, server: u64, subject: &[u8], queue: &[u8]) -> u32 {
        let remote = self.path(subject).and_then(|(at, _)| self.nodes[at as usize].remote.as_ref());
        remote.map_or(0, |remote| remote.weight(server, queue))
    }

    /// Sets what a server has on a subject: this takes the place of what it had there.
    /// A weight of 0 is nothing. Whether anything was changed.
    pub fn announce(&mut self, server: u64, of: &Announced<'_>, value: &S) -> bool
    where
        S: Clone,
    {
        if of.weight == 0 {
            return self.renounce(server, of);
        }
        let at = self.node_or_new(of.subject);
        let remote = self.nodes[at as usize].remote.get_or_insert_default();
        self.stats.remote += u64::from(remote.set(server, of, value));
        true
    }

    fn renounce(&mut self, server: u64, of: &Announced<'_>) -> bool {
        let Some((at, path)) = self.path(of.subject) else { return false };
        let node = &mut self.nodes[at as usize];
        let Some(remote) = &mut node.remote else { return false };
        if !remote.remove(server, of.queue) {
            return false;
        }
        if remote.is_empty() {
            node.remote = None;
        }
        self.stats.remote -= 1;
        self.prune(at, &path);
        true
    }

    /// The node of a subject and the way there; `None`: there is none.
    fn path<'a>(&self, subject: &'a [u8]) -> Option<(u32, SmallVec<[(u32, &'a [u8]); 16]>)> {
        let mut path = SmallVec::new();
        let mut at = ROOT;
        let mut it = tokens(subject);
        while let Some(token) = it.next() {
            let child = self.child(at, Step::of(token, &it))?;
            path.push((at, token));
            at = child;
        }
        Some((at, path))
    }

    fn node_or_new(&mut self, subject: &[u8]) -> u32 {
        let mut at = ROOT;
        let mut it = tokens(subject);
        while let Some(token) = it.next() {
            at = self.child_or_new(at, Step::of(token, &it));
        }
        at
    }

    /// Frees `at` and what above it leads nowhere else.
    fn prune(&mut self, mut at: u32, path: &[(u32, &[u8])]) {
        for (parent, token) in path.iter().rev() {
            if !self.nodes[at as usize].is_unused() {
                return;
            }
            self.nodes[at as usize] = Node::new();
            self.free.push(at);
            self.stats.nodes -= 1;
            let parent_node = &mut self.nodes[*parent as usize];
            if parent_node.one == at {
                parent_node.one = NONE;
            } else if parent_node.rest == at {
                parent_node.rest = NONE;
            } else {
                parent_node.forget_named(token);
            }
            at = *parent;
        }
    }

    fn child(&self, at: u32, step: Step<'_>) -> Option<u32> {
        let node = &self.nodes[at as usize];
        match step {
            Step::One => (node.one != NONE).then_some(node.one),
            Step::Rest => (node.rest != NONE).then_some(node.rest),
            Step::Name(token) => node.named(token),
        }
    }

    fn child_or_new(&mut self, at: u32, step: Step<'_>) -> u32 {
        if let Some(child) = self.child(at, step) {
            return child;
        }
        self.stats.nodes += 1;
        let new = self.free.pop().unwrap_or_else(|| {
            self.nodes.push(Node::new());
            u32::try_from(self.nodes.len() - 1).expect("memory ends before 2^32 nodes")
        });
        let node = &mut self.nodes[at as usize];
        match step {
            Step::One => node.one = new,
            Step::Rest => node.rest = new,
            Step::Name(token) => {
                let empty = || Box::new(Names::with_hasher(self.hasher.clone()));
                node.names.get_or_insert_with(empty).insert(token.into(), new);
            }
        }
        new
    }

    /// Calls `visit` for every node whose subscriptions match the published
    /// `literal`, until it returns true; whether it did. Empty tokens match
    /// nothing, `*` and `>` are names here (contract/core.md §1.6).
    fn any_match<'a>(&'a self, literal: &[u8], visit: impl FnMut(&'a Node<S>) -> bool) -> bool {
        self.descend(literal, visit).is_none()
    }

    /// The same; `None`: it did. Else the bytes of the last tokens that were compared with no name.
    /// The first one never counts: it decides the [generation](crate::SharedSublist).
    fn descend<'a>(
        &'a self,
        literal: &[u8],
        mut visit: impl FnMut(&'a Node<S>) -> bool,
    ) -> Option<usize> {
        if count_tokens(literal).is_none() {
            return Some(0);
        }
        let mut unread = usize::MAX;
        // Only where both a name and `*` lead on is there something to come back to.
        let mut later: SmallVec<[(u32, Tokens<'_>); 16]> = SmallVec::new();
        let mut next = Some((ROOT, tokens(literal)));
        while let Some((at, mut it)) = next.take().or_else(|| later.pop()) {
            let node = &self.nodes[at as usize];
            let Some(token) = it.next() else {
                if visit(node) {
                    return None;
                }
                continue;
            };
            if node.rest != NONE && visit(&self.nodes[node.rest as usize]) {
                return None;
            }
            if at == ROOT || node.names.is_some() {
                unread = unread.min(it.rest().map_or(0, <[u8]>::len));
            }
            next = (node.one != NONE).then(|| (node.one, it.clone()));
            if let Some(child) = node.named(token)
                && let Some(wild) = next.replace((child, it))
            {
                later.push(wild);
            }
        }
        Some(unread)
    }

    /// Whether any subscription matches `literal`, here or on another server.
    pub fn has_interest(&self, literal: &[u8]) -> bool {
        self.any_match(literal, |n| !n.plain.is_empty() || n.queues.is_some() || n.remote.is_some())
    }

    /// Whether a subscription without queue matches `literal`, here one that `counts`, or
    /// elsewhere.
    pub fn has_plain_interest(&self, literal: &[u8], counts: impl Fn(&S) -> bool) -> bool {
        self.any_match(literal, |n| {
            n.plain.list().iter().any(|(_, s)| counts(s)) || n.has_remote(b"")
        })
    }

    /// Whether the queue group `queue` has a member that matches `literal`, here or
    /// elsewhere.
    pub fn has_queue_interest(&self, literal: &[u8], queue: &[u8]) -> bool {
        self.any_match(literal, |n| {
            n.queues().iter().any(|(name, _)| name == queue) || n.has_remote(queue)
        })
    }
}

impl<S: Clone> Sublist<S> {
    /// Fills `out` (emptied first) with the subscriptions that match `literal`.
    pub fn matches(&self, literal: &[u8], out: &mut MatchResult<S>) {
        out.clear();
        let unread = self.descend(literal, |node| {
            out.plain.extend(node.plain.list().iter().map(|(_, s)| s.clone()));
            for (name, members) in node.queues() {
                let members = members.list().iter().map(|(_, s)| s.clone());
                out.group(name).members.extend(members);
            }
            if let Some(remote) = &node.remote {
                remote.add_to(out);
            }
            false
        });
        let at = literal.len() - unread.unwrap_or(0);
        out.tail = count_tokens(&literal[at..]).map(|tokens| (at, tokens));
    }
}

/// The tokens of a subject; `None` if one of them is empty. Eight bytes at a time: subjects are
/// too short for vectors.
pub(crate) fn count_tokens(subject: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::MAX / 255;
    const LOW: u64 = ONES * 0x7f;
    let (words, rest) = subject.as_chunks::<8>();
    let (mut tokens, mut after_dot, mut empty) = (1, 1, 0);
    for word in words {
        let x = u64::from_le_bytes(*word) ^ (ONES * u64::from(SEP));
        // 1 in each byte that is a dot.
        let dots = !(((x & LOW) + LOW) | x | LOW) >> 7;
        empty |= dots & (dots << 8 | after_dot);
        tokens += dots.wrapping_mul(ONES) >> 56;
        after_dot = dots >> 56;
    }
    for byte in rest {
        let dot = u64::from(*byte == SEP);
        empty |= dot & after_dot;
        tokens += dot;
        after_dot = dot;
    }
    (empty | after_dot == 0).then_some(tokens as usize)
}

/// What one token of a subscription is.
#[derive(Clone, Copy)]
enum Step<'a> {
    One,
    Rest,
    Name(&'a [u8]),
}

impl<'a> Step<'a> {
    /// `after` is the iterator that gave `token`.
    fn of(token: &'a [u8], after: &Tokens<'_>) -> Step<'a> {
        match token {
            ONE => Step::One,
            REST if after.rest().is_none() => Step::Rest,
            name => Step::Name(name),
        }
    }
}
