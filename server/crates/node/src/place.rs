//! Which part a server has in the cluster it belongs to, if it belongs to one.

use crate::identity::Identity;
use crate::recovery::council::Council;
use gust_cluster::found::{Cluster, Promise};
use gust_jetstream::registry::{FOUNDER, Registry};
use gust_storage::disk::Disk;

const OTHERS: &str = "this store belongs to a cluster of several servers; start it with its cluster \
                      block and routes";

/// See the module documentation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    /// There are no other servers.
    Alone,
    /// It has this replica of the registry.
    Member {
        /// The replica's id.
        replica: u64,
        /// Who votes, unless the log or a snapshot knows better.
        voters: Vec<u64>,
    },
    /// It had this replica, which lacks something that it may have confirmed: it takes no part
    /// until the others have made it anew.
    Forgetful {
        /// The replica's id.
        replica: u64,
        /// It decided on changes with others.
        has_vote: bool,
    },
    /// It has none yet: the cluster is to be founded, or it has to join.
    Outside,
}

impl Place {
    /// That of the store with this identity. A server that had streams before it was given
    /// routes is a cluster which others join: its word is kept on `disk`. An error says why
    /// its streams cannot be served like this.
    pub(crate) fn find(
        identity: &mut Identity,
        registry: &Registry,
        council: &Council,
        clustered: bool,
        disk: &dyn Disk,
    ) -> Result<Self, String> {
        let me = identity.node;
        let found = identity.promise.cluster().cloned();
        let Some(cluster) = found else {
            if !council.was_alone() {
                // What it had promised is lost with its file. The log says where it belongs, and
                // the others which cluster it is: a new one would have a second replica of this id.
                let (replica, voters) = (council.replica.max(FOUNDER), vec![FOUNDER]);
                let member = Place::Member { replica, voters };
                return if clustered { Ok(member) } else { Err(OTHERS.to_owned()) };
            }
            if !clustered {
                return Ok(Place::Alone);
            }
            if registry.all().next().is_none() && registry.unserved().next().is_none() {
                return Ok(Place::Outside);
            }
            let cluster = Cluster { id: id_of(me), members: vec![me] };
            let accepted = Some(((1, me), cluster));
            identity.promise(disk, Promise { promised: (1, me), accepted, is_founded: true })?;
            return Ok(Place::Member { replica: FOUNDER, voters: vec![FOUNDER] });
        };
        if !clustered && (council.replica > FOUNDER || cluster.members != [me]) {
            return Err(OTHERS.to_owned());
        }
        let is_last =
            !registry.removed().is_empty() && registry.servers().all(|s| s.replica == FOUNDER);
        if is_last && council.was_alone() {
            return Ok(Place::Member { replica: FOUNDER, voters: vec![FOUNDER] });
        }
        let has_own = council.replica > 0 || registry.index() > 0;
        if has_own && council.was_alone() && cluster.members != [me] {
            // What it did before it came to the cluster is void. It ended before that was logged.
            return Ok(Place::Outside);
        }
        let voters = (1..=cluster.members.len() as u64).collect();
        let founder = cluster.members.iter().position(|member| *member == me);
        Ok(match (council.replica, founder) {
            (0, None) => Place::Outside,
            (0, Some(at)) => Place::Member { replica: at as u64 + 1, voters },
            (replica, _) => Place::Member { replica, voters },
        })
    }

    /// The id of its replica of the registry; 0: it has none.
    pub fn replica(&self) -> u64 {
        match self {
            Place::Alone => FOUNDER,
            Place::Member { replica, .. } | Place::Forgetful { replica, .. } => *replica,
            Place::Outside => 0,
        }
    }
}

/// The id of the cluster that a server founded alone: nobody else makes the same.
fn id_of(node: [u8; 16]) -> [u8; 16] {
    node.map(|byte| !byte)
}
