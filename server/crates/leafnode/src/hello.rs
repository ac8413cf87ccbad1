//! The handshake (contract/cluster.md §3.2), and the reasons for which a connection is refused.
//!
//! ```text
//! acceptor  INFO {…}                    then TLS, if INFO says so
//! dialer    INFO {…, "compression"}     only to compress: S2 from here on, and INFO comes again
//! dialer    CONNECT {…}
//! acceptor  INFO {…, "connect_info"}    or -ERR '…'
//! ```

use gust_account::Permissions;
use gust_config::options::permissions as config;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Level of the protocol: messages can be traced.
pub const PROTOCOL: i64 = 3;
/// Most bytes of the name of a server or cluster, which goes with each message over routes.
pub const MAX_NAME: usize = 1024;

/// Most entries of `deny_pub` that count: each message is compared with them. The leaf drops what
/// the others are for.
const MAX_DENIED: usize = 64;

/// The document of INFO.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Info {
    /// Id of the server, new at each start.
    pub server_id: String,
    /// Its name.
    pub server_name: String,
    /// Version of nats-server that it is compatible with.
    pub version: String,
    /// See [`PROTOCOL`].
    pub proto: i64,
    /// What it was made with.
    pub go: String,
    /// Where it listens for leafnodes.
    pub host: String,
    /// The port there.
    pub port: i64,
    /// Messages may have headers.
    pub headers: bool,
    /// CONNECT has to come before all else.
    #[serde(skip_serializing_if = "is_default")]
    pub auth_required: bool,
    /// TLS comes next, unless it came first.
    #[serde(skip_serializing_if = "is_default")]
    pub tls_required: bool,
    /// The dialer needs a certificate.
    #[serde(skip_serializing_if = "is_default")]
    pub tls_verify: bool,
    /// Most bytes of headers and payload that it takes.
    pub max_payload: i64,
    /// It has JetStream.
    #[serde(skip_serializing_if = "is_default")]
    pub jetstream: bool,
    /// Its id of the connection.
    #[serde(skip_serializing_if = "is_default")]
    pub client_id: u64,
    /// To be signed.
    #[serde(skip_serializing_if = "is_default")]
    pub nonce: String,
    /// Its cluster.
    #[serde(skip_serializing_if = "is_default")]
    pub cluster: String,
    /// Its JetStream domain.
    #[serde(skip_serializing_if = "is_default")]
    pub domain: String,
    /// WebSocket ports of its cluster, `host:port`.
    #[serde(skip_serializing_if = "is_default")]
    pub ws_connect_urls: Vec<String>,
    /// See [`crate::compression::Mode`].
    #[serde(skip_serializing_if = "is_default")]
    pub compression: String,
    /// This is the answer to CONNECT.
    #[serde(skip_serializing_if = "is_default")]
    pub connect_info: bool,
    /// The account that the connection is bound to there.
    #[serde(skip_serializing_if = "is_default")]
    pub remote_account: String,
    /// That is its system account.
    #[serde(skip_serializing_if = "is_default")]
    pub acc_is_sys: bool,
    /// Level of its JetStream API.
    #[serde(skip_serializing_if = "is_default")]
    pub api_lvl: i64,
    /// What the dialer may receive.
    #[serde(skip_serializing_if = "is_default")]
    pub import: Option<Subjects>,
    /// What the dialer may send.
    #[serde(skip_serializing_if = "is_default")]
    pub export: Option<Subjects>,
    /// CONNECT will be answered.
    #[serde(skip_serializing_if = "is_default")]
    pub info_on_connect: bool,
    /// Leafnode ports of its cluster, `host:port`. Other ports have no such list.
    #[serde(skip_serializing_if = "is_default")]
    pub leafnode_urls: Option<Vec<String>>,
}

/// One direction of a user's permissions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Subjects {
    /// `None`: all.
    #[serde(skip_serializing_if = "is_default")]
    pub allow: Option<Vec<String>>,
    /// Deny beats allow.
    #[serde(skip_serializing_if = "is_default")]
    pub deny: Vec<String>,
}

/// The document of CONNECT. It has secrets, and so no `Debug`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Connect {
    /// Version of nats-server that it is compatible with.
    pub version: String,
    /// Public key of the user.
    #[serde(skip_serializing_if = "is_default")]
    pub nkey: String,
    /// Token of the user.
    #[serde(skip_serializing_if = "is_default")]
    pub jwt: String,
    /// Signature of the nonce.
    #[serde(skip_serializing_if = "is_default")]
    pub sig: String,
    /// The same by a trusted proxy.
    #[serde(skip_serializing_if = "is_default")]
    pub proxy_sig: String,
    /// Name of the user.
    #[serde(skip_serializing_if = "is_default")]
    pub user: String,
    /// Its password.
    #[serde(skip_serializing_if = "is_default")]
    pub pass: String,
    /// A token in the place of both.
    #[serde(skip_serializing_if = "is_default")]
    pub auth_token: String,
    /// Id of the server.
    pub server_id: String,
    /// Its JetStream domain.
    #[serde(skip_serializing_if = "is_default")]
    pub domain: String,
    /// Its name.
    pub name: String,
    /// It is the hub, although it connects.
    #[serde(skip_serializing_if = "is_default")]
    pub is_hub: bool,
    /// Its cluster, or without one its name.
    #[serde(skip_serializing_if = "is_default")]
    pub cluster: String,
    /// Messages may have headers.
    pub headers: bool,
    /// It has JetStream.
    #[serde(skip_serializing_if = "is_default")]
    pub jetstream: bool,
    /// What it does not want to be sent.
    #[serde(skip_serializing_if = "is_default")]
    pub deny_pub: Vec<String>,
    /// It does not want to hear of other leafs.
    #[serde(skip_serializing_if = "is_default")]
    pub isolate: bool,
    /// The compression in use.
    #[serde(skip_serializing_if = "is_default")]
    pub compress_mode: String,
    /// Its own account on this connection.
    #[serde(skip_serializing_if = "is_default")]
    pub remote_account: String,
    /// See [`PROTOCOL`].
    pub protocol: i64,
    /// Only clients have a language.
    #[serde(skip_serializing_if = "is_default")]
    pub lang: String,
    /// Only gateways have this.
    #[serde(skip_serializing_if = "is_default")]
    pub gateway: String,
}

/// Why a connection is refused or ended. `Display` is for the log, [`Refusal::line`] for the
/// other side.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A client or a gateway came to the port for leafnodes.
    #[error("a client or gateway connected to the port for leafnodes: give it its own port")]
    NoLeafnode,
    /// A remote leads to another kind of port.
    #[error("this is no port for leafnodes: name the one of the hub's leafnodes block")]
    WrongPort,
    /// It does not follow the protocol.
    #[error("{0}")]
    Protocol(String),
    /// Both are in the cluster of this name.
    #[error("both sides are in a cluster named {0:?}: give the leafs another cluster name")]
    SameCluster(String),
    /// Its version, and `min_version`.
    #[error("it has version {0:?} and min_version is {1:?}: update it")]
    TooOld(String, String),
    /// This account's own interest came back.
    #[error(
        "loop detected: account {0:?} is reached again through this connection; remove a remote, \
         so that the servers form a tree"
    )]
    Loop(String),
    /// The same server connected again.
    #[error(
        "a newer connection of the same server and accounts takes its place; if this goes on, two \
         leafs have the same server_name"
    )]
    Duplicate,
    /// Another remote joins this account with the same account of the same hub.
    #[error(
        "another remote joins account {0:?} with this hub already, and all would come twice: put \
         the URLs of one hub into one remote"
    )]
    SplitHub(String),
    /// It published to this subject.
    #[error("it may not publish to {0:?}: see the permissions of its user")]
    Publish(String),
    /// It subscribed to this subject.
    #[error("it may not subscribe to {0:?}: see the permissions of its user")]
    Subscription(String),
    /// The other side said this.
    #[error("the other side says: {0}; its log tells more")]
    Refused(String),
}

/// By these words nats-server knows that trying again soon is in vain.
const LOOP: &str = "Loop detected";
const SAME_CLUSTER: &str = "remote leafnode has same cluster name";
const VIOLATION: &str = "Permissions Violation";
const TOO_OLD: &str = "connection rejected since minimum version required is";

impl Refusal {
    /// Of the text of an `-ERR`, which goes into logs.
    pub fn heard(text: &[u8]) -> Refusal {
        let text = String::from_utf8_lossy(text);
        Refusal::Refused(text.chars().filter(|c| !c.is_control()).take(256).collect())
    }

    /// The `-ERR` for the other side, in the words of nats-server; empty if it needs none.
    pub fn line(&self) -> String {
        let words = match self {
            Refusal::WrongPort | Refusal::Refused(_) => return String::new(),
            Refusal::NoLeafnode => "attempted to connect to leaf node port".to_owned(),
            Refusal::Protocol(_) => "Protocol Violation".to_owned(),
            Refusal::SameCluster(_) => SAME_CLUSTER.to_owned(),
            Refusal::TooOld(_, least) => format!("{TOO_OLD} {least:?}"),
            Refusal::Loop(account) => format!(
                "{LOOP} for leafnode account={account:?}. Delaying attempt to reconnect for 30s"
            ),
            Refusal::Duplicate | Refusal::SplitHub(_) => {
                "Duplicate Remote LeafNode Connection".to_owned()
            }
            Refusal::Publish(subject) => format!("{VIOLATION} for Publish to {subject:?}"),
            Refusal::Subscription(to) => format!("{VIOLATION} for Subscription to {to:?}"),
        };
        format!("-ERR '{words}'\r\n")
    }

    /// How long the dialer waits at least before it tries again.
    pub fn pause(&self) -> Duration {
        let said = |words| matches!(self, Refusal::Refused(text) if text.contains(words));
        Duration::from_secs(match self {
            Refusal::Loop(_) | Refusal::SplitHub(_) => 30,
            _ if [LOOP, SAME_CLUSTER, VIOLATION].into_iter().any(said) => 30,
            _ if said(TOO_OLD) => 5,
            _ => 0,
        })
    }
}

impl Info {
    /// Reads the JSON of any INFO.
    pub fn read(json: &[u8]) -> Result<Info, Refusal> {
        let info: Info = document("INFO", json)?;
        check_names(&[&info.server_id, &info.server_name, &info.cluster, &info.domain])?;
        Ok(info)
    }

    /// Looks whether the first INFO of a connection is that of a port for leafnodes.
    pub fn check_port(&self) -> Result<(), Refusal> {
        let fits = self.client_id != 0 && self.leafnode_urls.is_some();
        if fits { Ok(()) } else { Err(Refusal::WrongPort) }
    }

    /// The operation.
    pub fn line(&self) -> Vec<u8> {
        line("INFO ", self)
    }

    /// What stands for the cluster of the sender: nothing that came from there goes back.
    pub fn origin(&self) -> &str {
        if self.cluster.is_empty() { &self.server_id } else { &self.cluster }
    }

    /// Tells the dialer what its user may do.
    pub fn grant(&mut self, permissions: &Permissions) {
        let side = |side: &config::SubjectPermission| Subjects {
            // Who may only answer has to be able to try.
            allow: side.allow.clone().filter(|allow| !allow.is_empty()),
            deny: side.deny.clone(),
        };
        self.import = permissions.source().subscribe.as_ref().map(side);
        self.export = permissions.source().publish.as_ref().map(side);
    }

    /// What the dialer's user may do; `None`: everything.
    pub fn granted(&self) -> Result<Option<Permissions>, Refusal> {
        if self.import.is_none() && self.export.is_none() {
            return Ok(None);
        }
        let side = |Subjects { allow, deny }| config::SubjectPermission { allow, deny };
        let (publish, subscribe) = (self.export.clone().map(side), self.import.clone().map(side));
        let granted =
            Permissions::new(&config::Permissions { publish, subscribe, responses: None });
        granted.map(Some).map_err(|e| Refusal::Protocol(format!("its INFO: {e}")))
    }
}

impl Connect {
    /// Reads the JSON.
    pub fn read(json: &[u8]) -> Result<Connect, Refusal> {
        let mut connect: Connect = document("CONNECT", json)?;
        if !connect.lang.is_empty() || !connect.gateway.is_empty() {
            return Err(Refusal::NoLeafnode);
        }
        check_names(&[&connect.server_id, &connect.name, &connect.cluster, &connect.domain])?;
        connect.deny_pub.truncate(MAX_DENIED);
        Ok(connect)
    }

    /// The operation.
    pub fn line(&self) -> Vec<u8> {
        line("CONNECT ", self)
    }

    /// Takes out what a client would log in with.
    pub fn take_login(&mut self) -> gust_wire::connect::Connect {
        use std::mem::take;
        gust_wire::connect::Connect {
            user: take(&mut self.user),
            pass: take(&mut self.pass),
            auth_token: take(&mut self.auth_token),
            nkey: take(&mut self.nkey),
            jwt: take(&mut self.jwt),
            sig: take(&mut self.sig),
            proxy_sig: take(&mut self.proxy_sig),
            name: self.name.clone(),
            version: self.version.clone(),
            headers: self.headers,
            verbose: false,
            pedantic: false,
            ..Default::default()
        }
    }

    /// Looks whether it may join a server of `cluster` with this `min_version`; both may be empty.
    pub fn check(&self, cluster: &str, min_version: &str) -> Result<(), Refusal> {
        if !cluster.is_empty() && self.cluster == cluster {
            return Err(Refusal::SameCluster(cluster.to_owned()));
        }
        if version(&self.version) < version(min_version) {
            return Err(Refusal::TooOld(self.version.clone(), min_version.to_owned()));
        }
        Ok(())
    }

    /// As [`Info::origin`].
    pub fn origin(&self) -> &str {
        if self.cluster.is_empty() { &self.server_id } else { &self.cluster }
    }
}

fn version(text: &str) -> [u64; 3] {
    let mut parts = text.trim_start_matches('v').split(['.', '-', '+']);
    std::array::from_fn(|_| parts.next().and_then(|part| part.parse().ok()).unwrap_or(0))
}

fn check_names(names: &[&String]) -> Result<(), Refusal> {
    if names.iter().any(|name| name.len() > MAX_NAME || name.contains(char::is_control)) {
        let why = format!("it has a name of more than {MAX_NAME} bytes or with control characters");
        return Err(Refusal::Protocol(why));
    }
    Ok(())
}

fn document<T: DeserializeOwned>(verb: &str, json: &[u8]) -> Result<T, Refusal> {
    // The parser's own words may quote a secret.
    serde_json::from_slice(json)
        .map_err(|e| Refusal::Protocol(format!("its {verb} cannot be read at byte {}", e.column())))
}

fn line(verb: &str, document: &impl Serialize) -> Vec<u8> {
    // Strings and numbers always serialise.
    [verb.as_bytes(), &serde_json::to_vec(document).unwrap_or_default(), b"\r\n"].concat()
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        let of = |version: &str| Connect { version: version.into(), ..Connect::default() };
        assert_eq!(of("2.10.0-RC.1").check("", "2.9.3"), Ok(()));
        assert_eq!(of("").check("", ""), Ok(()));
        assert!(of("2.9.25").check("", "2.10.0").is_err() && of("x").check("", "2.8.0").is_err());
    }

    #[test]
    fn the_dialer_knows_from_the_words_how_long_to_wait() {
        for (refusal, seconds) in [
            (Refusal::Loop("A".into()), 30),
            (Refusal::SameCluster("C".into()), 30),
            (Refusal::Publish("a".into()), 30),
            (Refusal::TooOld("1".into(), "2".into()), 5),
            (Refusal::Duplicate, 0),
        ] {
            assert_eq!(Refusal::heard(refusal.line().as_bytes()).pause().as_secs(), seconds);
        }
    }

    #[test]
    fn a_connect_that_cannot_be_read_is_not_quoted() {
        let refusal = Connect::read(br#"{"pass":987654}"#).err().unwrap();
        assert!(!refusal.to_string().contains("987654"), "{refusal}");
    }
}
