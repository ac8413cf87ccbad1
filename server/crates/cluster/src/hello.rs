//! The handshake, in text so that clients, nats-servers and port scans that come to the
//! wrong port get words:
//!
//! ```text
//! acceptor  INFO {…, "gust": {…}}          then TLS, if INFO says so
//! dialer    CONNECT {…, "gust": {…}}
//! acceptor  INFO {…} or -ERR '…'           then frames both ways
//! ```
//!
//! A peer has one control connection and several for traffic, held together by the number
//! of their session, which the acceptor gives out. Unknown members are ignored. Limit: a
//! line has at most [`MAX_LINE`] bytes.

use crate::gateway::{self, Gateway};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Longest line of the handshake.
pub const MAX_LINE: usize = 64 << 10;
/// Oldest and newest protocol this version speaks. The highest that both do is used.
pub const PROTOCOLS: [u32; 2] = [1, 1];

/// What a server says of itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct About {
    /// Its id, new at each start.
    pub server_id: String,
    /// Its name, which no other server of the cluster has.
    pub server_name: String,
    /// Its cluster.
    #[serde(flatten)]
    pub cluster: ClusterName,
    /// Address others reach its route port at, `host:port`; empty: where it connects from,
    /// and `port`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub route: String,
    /// Its route port.
    pub port: u16,
    /// Where clients reach it, `host:port`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub connect_urls: Vec<String>,
    /// The same for WebSocket.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ws_connect_urls: Vec<String>,
    /// Where leafnodes reach it, `host:port`; empty: it does not say.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub leafnode_url: String,
    /// It has lost a hub, and is to lead no stream while others have theirs.
    #[serde(skip_serializing_if = "is_false")]
    pub cut_off: bool,
    /// It is about to go: clients are not sent there any more.
    #[serde(skip_serializing_if = "is_false")]
    pub ldm: bool,
    /// What only servers of this kind have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gust: Option<Gust>,
}

/// The name of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterName {
    /// The name.
    #[serde(rename = "cluster")]
    pub name: String,
    /// It was made up because none is configured, and gives way to another.
    #[serde(rename = "cluster_dynamic", skip_serializing_if = "is_false")]
    pub dynamic: bool,
}

/// What a server can do and wants on its routes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Gust {
    /// Oldest and newest protocol.
    pub proto: [u32; 2],
    /// Connections for the traffic of most accounts: the larger number of both is opened.
    pub pool_size: usize,
    /// Accounts with a connection of their own on either side.
    pub accounts: Vec<String>,
    /// Compression mode, as configured.
    pub compression: String,
    /// Its clients may publish messages of this size, whatever others allow theirs.
    pub max_payload: i64,
    /// What it understands beyond its protocol; others do not send it anything else.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub features: Vec<String>,
    /// Whose store it has, hexadecimal; empty without one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// Its gateway block, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gateway: Option<Gateway>,
    /// What streams can ask for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// Why it can store nothing more; empty: it can.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub unable: String,
    /// The highest level of a cluster that it understands; 0: level 1, and it takes no status.
    pub level: u32,
    /// The latest runs of its store.
    pub history: crate::history::History,
}

/// The document of INFO.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Info {
    /// The server.
    #[serde(flatten)]
    pub about: About,
    /// Version of nats-server it is compatible with.
    pub version: String,
    /// CONNECT has to carry user and password.
    #[serde(skip_serializing_if = "is_false")]
    pub auth_required: bool,
    /// TLS comes next.
    #[serde(skip_serializing_if = "is_false")]
    pub tls_required: bool,
    /// Headers and payload of a message have at most this many bytes.
    pub max_payload: i64,
    /// Second INFO: the number that holds the connections of this peer together.
    #[serde(skip_serializing_if = "is_zero")]
    pub session: u64,
    /// Only clients are told this: it shows that this is their port.
    #[serde(skip_serializing)]
    pub client_id: u64,
}

/// The document of CONNECT.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Connect {
    /// The server.
    #[serde(flatten)]
    pub about: About,
    /// User of the routes.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub user: String,
    /// Its password.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub pass: String,
    /// What the connection is for.
    pub channel: Channel,
    /// The session it belongs to; 0 for a control connection, which begins one.
    pub session: u64,
    /// What a nats-server calls itself.
    #[serde(skip_serializing)]
    pub name: String,
    /// Only clients have a language.
    #[serde(skip_serializing)]
    pub lang: String,
}

/// Secrets stay out of logs.
impl std::fmt::Debug for Connect {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connect")
            .field("about", &self.about)
            .field("channel", &self.channel)
            .field("session", &self.session)
            .finish_non_exhaustive()
    }
}

/// What a connection is for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Channel {
    /// Pings and news of the cluster; the first of a session.
    #[default]
    Control,
    /// Interest and messages of the accounts whose hash leads to this place in the pool.
    Pool(usize),
    /// Interest and messages of one account.
    Account(String),
}

/// Most connections of a pool, and most accounts with one of their own, whatever a peer
/// asks for.
const MAX_POOL: usize = 64;
const MAX_ACCOUNTS: usize = 256;

/// The connections for traffic that two servers have between them: both come to the same
/// list. The larger pool wins, and an account that one of them wants apart is apart.
pub fn channels(ours: &About, theirs: &About) -> Vec<Channel> {
    let both = || [ours, theirs].into_iter().filter_map(|about| about.gust.as_ref());
    let pool = both().map(|gust| gust.pool_size).max().unwrap_or(0).clamp(1, MAX_POOL);
    let accounts: BTreeSet<&String> = both().flat_map(|gust| &gust.accounts).collect();
    let accounts = accounts.into_iter().take(MAX_ACCOUNTS).cloned();
    (0..pool).map(Channel::Pool).chain(accounts.map(Channel::Account)).collect()
}

/// Why two servers, or whoever came, do not connect. The text names both sides and what
/// to do; [`Refusal::err`] is what the peer is told.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// It is this very server: normal where all have the same list of routes.
    #[error("the route leads back to this server")]
    Myself,
    /// A client.
    #[error("a client came to the route port of server {ours:?}: clients use the client port")]
    Client {
        /// Name of this server.
        ours: String,
    },
    /// The port is one for clients.
    #[error("{theirs:?} answered at its client port: routes have to name its cluster port")]
    ClientPort {
        /// Name of the server there.
        theirs: String,
    },
    /// A nats-server.
    #[error(
        "{theirs:?} is a nats-server and {ours:?} is not: they form no common cluster, and messages \
         between them are lost; replace all servers of a cluster at once, or keep two clusters and \
         join them by leafnodes"
    )]
    NatsServer {
        /// Name of this server.
        ours: String,
        /// Name or id of the other.
        theirs: String,
    },
    /// No common protocol.
    #[error(
        "{theirs:?} speaks route protocols {} to {}, {ours:?} speaks {} to {}: update the older one",
        .theirs_speaks[0], .theirs_speaks[1], PROTOCOLS[0], PROTOCOLS[1]
    )]
    Protocol {
        /// Name of this server.
        ours: String,
        /// Name of the other.
        theirs: String,
        /// What the other speaks.
        theirs_speaks: [u32; 2],
    },
    /// Wrong user or password.
    #[error(
        "{theirs:?} has not the user and password that {ours:?} wants for its routes: give both the \
         same cluster.authorization, or put them into the route's URL; \
         managed nodes need the same --token"
    )]
    Login {
        /// Name of this server.
        ours: String,
        /// Name of the other.
        theirs: String,
    },
    /// Different clusters.
    #[error(
        "{theirs:?} is in cluster {their_cluster:?} and {ours:?} in {our_cluster:?}: give both the \
         same cluster name, or remove the route between them"
    )]
    ClusterName {
        /// Name of this server.
        ours: String,
        /// Name of the other.
        theirs: String,
        /// Cluster of this server.
        our_cluster: String,
        /// Cluster of the other.
        their_cluster: String,
    },
    /// Two clusters cannot be joined, for this reason.
    #[error("{0}")]
    Gateway(String),
    /// The name is taken.
    #[error(
        "two servers are called {name:?}, {first} and {second}: give each server of a cluster a \
         server_name of its own"
    )]
    ServerName {
        /// Their name.
        name: String,
        /// Id of the one that has it.
        first: String,
        /// Id of the one that came.
        second: String,
    },
    /// One is started on a copy of the other's store.
    #[error(
        "servers {first:?} and {second:?} have the same store, one of them a copy: stop that one and \
         start it with an empty store, it gets what it needs from the others"
    )]
    Store {
        /// The one that was there.
        first: String,
        /// The one that came.
        second: String,
    },
    /// There is a connection already.
    #[error("{theirs:?} is connected already")]
    Duplicate {
        /// Name of the other.
        theirs: String,
    },
    /// The session of a connection has ended.
    #[error("{theirs:?} added a connection to a session that has ended")]
    NoSession {
        /// Name of the other.
        theirs: String,
    },
    /// Whoever is there speaks something else.
    #[error("whoever is there does not speak the protocol of routes: {0}")]
    Stranger(&'static str),
    /// The peer refused, with its words.
    #[error("refused: {0}")]
    Refused(String),
}

/// What [`Refusal::Login`] says to the peer.
const LOGIN: &str = "Authorization Violation";
/// What [`Refusal::ServerName`] says.
const NAME_TAKEN: &str = "Duplicate Server Name";

impl Refusal {
    /// Whether the server `ours`, which connected, is refused because another one has its name.
    pub fn is_for_name(&self, ours: &str) -> bool {
        matches!(self, Refusal::Refused(words) if words == NAME_TAKEN)
            || matches!(self, Refusal::ServerName { name, .. } if name == ours)
    }

    /// What the peer's words mean to the one that connected: who refused whom, and why.
    pub fn by(self, theirs: &About, ours: &About) -> Self {
        match self {
            Refusal::Refused(words) if words == LOGIN => {
                Refusal::Login { ours: theirs.name().to_owned(), theirs: ours.name().to_owned() }
            }
            other => other,
        }
    }

    /// The words for the peer, as in `-ERR '…'`; `None`: silence.
    pub fn err(&self) -> Option<String> {
        let words = match self {
            Refusal::Myself | Refusal::ClientPort { .. } | Refusal::Refused(_) => return None,
            Refusal::Client { .. } => "attempted to connect to route port".to_owned(),
            Refusal::Login { .. } => LOGIN.to_owned(),
            Refusal::ClusterName { our_cluster, their_cluster, .. } => format!(
                "Rejecting connection, cluster name \"{their_cluster}\" does not match \
                 \"{our_cluster}\""
            ),
            Refusal::ServerName { .. } => NAME_TAKEN.to_owned(),
            Refusal::Duplicate { .. } => "Duplicate Route".to_owned(),
            Refusal::Stranger(_) => "Unknown Protocol Operation".to_owned(),
            other => other.to_string(),
        };
        Some(words.replace(['\'', '\r', '\n'], " "))
    }
}

impl ClusterName {
    /// The name two servers have from now on: one that is configured wins over one that
    /// was made up, of two of those the greater. `None`: both insist.
    pub fn join(&self, other: &Self) -> Option<Self> {
        match (self.dynamic, other.dynamic) {
            (false, false) => (self.name == other.name).then(|| self.clone()),
            (true, false) => Some(other.clone()),
            (false, true) => Some(self.clone()),
            (true, true) => Some(if self.name < other.name { other } else { self }.clone()),
        }
    }
}

impl Info {
    /// Reads the line an acceptor sends, without its end.
    pub fn read(line: &[u8], ours: &About) -> Result<Self, Refusal> {
        if let Some(refused) = refusal(line) {
            return Err(refused);
        }
        let json = line.strip_prefix(b"INFO ").ok_or(Refusal::Stranger("no INFO came"))?;
        let info: Self = serde_json::from_slice(json)
            .map_err(|_| Refusal::Stranger("its INFO is no valid document"))?;
        let theirs = || info.about.name().to_owned();
        match &info.about.gust {
            Some(_) => Ok(info),
            None if info.client_id != 0 => Err(Refusal::ClientPort { theirs: theirs() }),
            None => Err(Refusal::NatsServer { ours: ours.name().to_owned(), theirs: theirs() }),
        }
    }

    /// The line, with its end.
    pub fn line(&self) -> Vec<u8> {
        line("INFO", self)
    }
}

impl Connect {
    /// Reads the line a dialer sends, without its end.
    pub fn read(line: &[u8], ours: &About) -> Result<Self, Refusal> {
        if let Some(refused) = refusal(line) {
            return Err(refused);
        }
        let json = line.strip_prefix(b"CONNECT ").ok_or(Refusal::Stranger("no CONNECT came"))?;
        let connect: Self = serde_json::from_slice(json)
            .map_err(|_| Refusal::Stranger("its CONNECT is no valid document"))?;
        let ours = || ours.name().to_owned();
        if !connect.lang.is_empty() {
            return Err(Refusal::Client { ours: ours() });
        }
        if connect.about.gust.is_none() {
            let theirs = connect.name.clone();
            return Err(Refusal::NatsServer { ours: ours(), theirs });
        }
        Ok(connect)
    }

    /// The line, with its end.
    pub fn line(&self) -> Vec<u8> {
        line("CONNECT", self)
    }
}

/// What a peer says instead of going on.
fn refusal(line: &[u8]) -> Option<Refusal> {
    let words = String::from_utf8_lossy(line.strip_prefix(b"-ERR ")?);
    Some(Refusal::Refused(words.trim_matches([' ', '\'']).to_owned()))
}

fn line(word: &str, document: &impl Serialize) -> Vec<u8> {
    let mut line = format!("{word} ").into_bytes();
    // Texts and numbers only: serialising cannot fail.
    line.extend(serde_json::to_vec(document).unwrap_or_default());
    line.extend_from_slice(b"\r\n");
    line
}

impl About {
    /// The name, or the id if there is none.
    pub fn name(&self) -> &str {
        if self.server_name.is_empty() { &self.server_id } else { &self.server_name }
    }

    /// What it says of its gateways, if it says so on one.
    pub fn as_gateway(&self) -> Option<&Gateway> {
        self.gust.as_ref()?.gateway.as_ref().filter(|gateway| gateway.is_this)
    }

    /// Whether `self` and a peer can be connected, and the name of the cluster of `self` then.
    pub fn fits(&self, peer: &About) -> Result<ClusterName, Refusal> {
        let (ours, theirs) = (self.name().to_owned(), peer.name().to_owned());
        if peer.server_id == self.server_id {
            return Err(Refusal::Myself);
        }
        let speaks = peer.gust.as_ref().map_or([0, 0], |g| g.proto);
        if speaks[0] > PROTOCOLS[1] || speaks[1] < PROTOCOLS[0] {
            return Err(Refusal::Protocol { ours, theirs, theirs_speaks: speaks });
        }
        if self.as_gateway().or(peer.as_gateway()).is_some() {
            return gateway::fit(self, peer).map(|()| self.cluster.clone());
        }
        let Some(cluster) = self.cluster.join(&peer.cluster) else {
            let our_cluster = self.cluster.name.clone();
            let their_cluster = peer.cluster.name.clone();
            return Err(Refusal::ClusterName { ours, theirs, our_cluster, their_cluster });
        };
        self.is_another(peer)?;
        Ok(cluster)
    }

    /// Refuses a peer with the name or the store of this server.
    pub fn is_another(&self, peer: &About) -> Result<(), Refusal> {
        let store = |about: &About| about.gust.as_ref().map_or(String::new(), |g| g.node.clone());
        // Names and stores are a matter of each cluster.
        if self.server_id == peer.server_id || self.as_gateway().is_some() {
            return Ok(());
        }
        if self.name() != peer.name() {
            let (first, second) = (self.name().to_owned(), peer.name().to_owned());
            let is_copy = !store(self).is_empty() && store(self) == store(peer);
            return if is_copy { Err(Refusal::Store { first, second }) } else { Ok(()) };
        }
        let (first, second) = (self.server_id.clone(), peer.server_id.clone());
        Err(Refusal::ServerName { name: self.name().to_owned(), first, second })
    }
}

fn is_false(b: &bool) -> bool {
    !*b
}

fn is_zero(n: &u64) -> bool {
    *n == 0
}

#[cfg(test)]
#[path = "hello_test.rs"]
mod tests;
