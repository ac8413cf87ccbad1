//! A group has one leader at most in a term.

use super::Verdict;
use super::history::History;
use gust_jetstream::registry::made_at;
use gust_node::assets::META_GROUP;
use gust_raft::Group;
use std::collections::BTreeMap;

/// By group and term.
#[derive(Default)]
pub(super) struct Leaders(BTreeMap<(u64, u64), u64>);

impl Leaders {
    pub fn check(&mut self, history: &mut History, group: &Group) -> Verdict {
        let (id, term, me) = (group.id(), group.term(), group.node());
        // A stream that never had other replicas holds no elections.
        if !group.is_leader() || id != META_GROUP && made_at(me) == 0 {
            return Ok(());
        }
        let other = self.0.insert((id, term), me);
        if other.is_none() {
            history.count("elections");
            history.news.push(format!("{me:x} leads {id} in term {term}"));
        }
        ensure!(other.is_none_or(|o| o == me), "{other:x?} and {me:x} lead {id} in term {term}");
        Ok(())
    }
}
