//! Who gets a message.

use crate::sublist::count_tokens;
use bytes::Bytes;

/// All plain subscriptions that match, and the members of every queue group that
/// does, of which one is to be picked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MatchResult<S> {
    /// Each of these gets the message.
    pub plain: Vec<S>,
    /// One member of each of these gets it.
    pub queues: Vec<QueueMatch<S>>,
    /// Other servers with plain subscriptions, which get one copy each.
    pub remote: Vec<RemoteMatch<S>>,
    /// Interest behind leafnodes, plain and of queue groups.
    pub leafs: Vec<S>,
    /// Where the subject's last tokens begin that only wildcards could match, and how many they are.
    pub tail: Option<(usize, usize)>,
}

/// A queue group: its members on all matching subjects together. It has at least one,
/// here or on another server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueMatch<S> {
    /// Name of the group.
    pub name: Bytes,
    /// Its members here.
    pub members: Vec<S>,
    /// Other servers that have members.
    pub remote: Vec<RemoteMatch<S>>,
}

/// Another server that should get a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteMatch<S> {
    /// Its number.
    pub server: u64,
    /// Members it has of the group in question.
    pub weight: u32,
    /// What it was announced with.
    pub value: S,
}

impl<S> Default for MatchResult<S> {
    fn default() -> Self {
        MatchResult {
            plain: Vec::new(),
            queues: Vec::new(),
            remote: Vec::new(),
            leafs: Vec::new(),
            tail: None,
        }
    }
}

impl<S> MatchResult<S> {
    /// Whether nobody is interested.
    pub fn is_empty(&self) -> bool {
        self.plain.is_empty()
            && self.queues.is_empty()
            && self.remote.is_empty()
            && self.leafs.is_empty()
    }

    /// Whether no other server is interested.
    pub fn is_local(&self) -> bool {
        self.remote.is_empty()
            && self.leafs.is_empty()
            && self.queues.iter().all(|q| q.remote.is_empty())
    }

    /// Whether this result for `subject` is sure to be that for `other` too, as for the inboxes of a
    /// client or the keys of a bucket.
    #[inline]
    pub fn holds_for(&self, subject: &[u8], other: &[u8]) -> bool {
        let Some((at, tokens)) = self.tail else { return subject == other };
        other.split_at_checked(at).is_some_and(|(head, tail)| {
            subject.starts_with(head) && count_tokens(tail) == Some(tokens)
        })
    }

    /// Subscriptions of this server in the result, queue members included.
    pub fn fanout(&self) -> usize {
        self.plain.len() + self.queues.iter().map(|q| q.members.len()).sum::<usize>()
    }

    /// The group called `name`.
    pub fn queue(&self, name: &[u8]) -> Option<&QueueMatch<S>> {
        self.queues.iter().find(|q| q.name == name)
    }

    /// The group called `name`, made if missing.
    pub(crate) fn group(&mut self, name: &Bytes) -> &mut QueueMatch<S> {
        let found = self.queues.iter().position(|q| q.name == name);
        let at = found.unwrap_or_else(|| {
            let (members, remote) = (Vec::new(), Vec::new());
            self.queues.push(QueueMatch { name: name.clone(), members, remote });
            self.queues.len() - 1
        });
        &mut self.queues[at]
    }

    /// Empties the result, keeping what it allocated for plain subscriptions.
    pub fn clear(&mut self) {
        self.plain.clear();
        self.queues.clear();
        self.remote.clear();
        self.leafs.clear();
        self.tail = None;
    }

    /// Bytes of the lists, without what an `S` points at.
    pub(crate) fn memory(&self) -> usize {
        let queues: usize = self
            .queues
            .iter()
            .map(|q| size_of::<QueueMatch<S>>() + lists(&q.members, &q.remote))
            .sum();
        size_of::<Self>()
            + lists(&self.plain, &self.remote)
            + queues
            + self.leafs.capacity() * size_of::<S>()
    }
}

fn lists<S>(here: &Vec<S>, remote: &Vec<RemoteMatch<S>>) -> usize {
    here.capacity() * size_of::<S>() + remote.capacity() * size_of::<RemoteMatch<S>>()
}
