//! What is different between servers of two clusters (`docs/gateways.md`). They speak as over a
//! route, but each cluster has a JetStream of its own, which the others reach by its domain.

use crate::hello::{About, Refusal};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// What each cluster would answer or store, if it crossed under that name.
const API: &[u8] = b"$JS.API.";
const BUCKETS: [&[u8]; 2] = [b"$KV.", b"$OBJ."];

/// The queue group in which the servers of a cluster offer its API, so that one of them is asked.
/// No client may join it.
pub const API_GROUP: &[u8] = b"_sys_";
/// The requests that any server takes. Pulls and direct gets are not among them: who serves those
/// announces them.
pub const API_SUBJECTS: [&str; 11] = [
    "$JS.API.INFO",
    "$JS.API.ACCOUNT.>",
    "$JS.API.META.>",
    "$JS.API.SERVER.>",
    "$JS.API.STREAM.>",
    "$JS.API.CONSUMER.*.*",
    "$JS.API.CONSUMER.*.*.*",
    "$JS.API.CONSUMER.CREATE.>",
    "$JS.API.CONSUMER.DURABLE.>",
    "$JS.API.CONSUMER.LEADER.>",
    "$JS.API.CONSUMER.PEER.>",
];

/// What a server with gateways says of them, to its own cluster and to others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Gateway {
    /// This is said on a gateway connection, not on a route.
    pub is_this: bool,
    /// Its gateway port.
    pub port: u16,
    /// Where others reach that, `host:port`; empty: at the address it is seen at.
    pub advertised: String,
    /// The JetStream domain of its cluster.
    pub domain: String,
}

/// Whether messages to `subject` stay in the cluster they are published in.
#[inline]
pub fn stays(subject: &[u8]) -> bool {
    subject.starts_with(API) || BUCKETS.iter().any(|prefix| subject.starts_with(prefix))
}

/// The subject under which other clusters know interest in `subject` within `domain`.
pub fn abroad<'a>(subject: &'a [u8], domain: &str) -> Cow<'a, [u8]> {
    if !stays(subject) {
        return subject.into();
    }
    let rest = subject.strip_prefix(API).unwrap_or(subject);
    [b"$JS.", domain.as_bytes(), b".API.", rest].concat().into()
}

/// Whether two servers can be connected, of which at least one takes it for a gateway.
pub(crate) fn fit(ours: &About, theirs: &About) -> Result<(), Refusal> {
    let (we, they) = (ours.name(), theirs.name());
    let (our_cluster, their_cluster) = (&ours.cluster.name, &theirs.cluster.name);
    Err(Refusal::Gateway(match (ours.as_gateway(), theirs.as_gateway()) {
        (Some(_), Some(_)) if our_cluster == their_cluster => format!(
            "{we:?} and {they:?} are both in cluster {our_cluster:?}: give each cluster a gateway \
             name of its own"
        ),
        (Some(a), Some(b)) if a.domain == b.domain => format!(
            "clusters {our_cluster:?} and {their_cluster:?} both have the JetStream domain {:?}, but \
             each has streams of its own: give them different ones, or remove jetstream.domain",
            a.domain
        ),
        (Some(_), Some(_)) => return Ok(()),
        _ => format!(
            "one of {we:?} and {they:?} takes this for a route and one for a gateway: routes have to \
             name cluster ports, and gateways gateway ports"
        ),
    }))
}

/// A refusal in the words of gateways.
pub fn explain(refusal: &Refusal) -> String {
    match refusal {
        Refusal::Client { ours } => {
            format!("a client came to the gateway port of {ours:?}: clients use the client port")
        }
        Refusal::ClientPort { theirs } => {
            format!(
                "{theirs:?} answered at its client port: gateways have to name its gateway port"
            )
        }
        Refusal::NatsServer { ours, theirs } => format!(
            "{theirs:?} is a nats-server and {ours:?} is not: there are no gateways between the two; \
             connect them by leafnodes"
        ),
        Refusal::Login { ours, theirs } => format!(
            "{theirs:?} has not the user and password that {ours:?} wants for its gateways: give both \
             the same gateway.authorization, or put them into the gateway's URL"
        ),
        other => other.to_string(),
    }
}
