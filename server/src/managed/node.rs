//! What a managed node knows before it has heard the others: `node.json` in its directory.
//!
//! The token is the cluster's one secret. The password of routes and the key that seals
//! credentials are derived from it; it is neither sent nor replicated.

use data_encoding::HEXLOWER;
use gust_admin::session::digest;
use gust_config::Options;
use gust_config::cli::serve::Serve;
use gust_config::url::Url;
use gust_edge::clock;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const CLUSTER_PORT: i64 = 6222;

/// See the module documentation.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Node {
    name: String,
    /// `SECRET.CLUSTER`.
    pub token: String,
    /// Of name and token: with another one of either it would be a stranger in its own cluster.
    checksum: String,
    /// Where it joined; `None`: it founded the cluster.
    pub join: Option<String>,
    /// Cluster ports of the others by name, so that it finds them without the first one.
    pub peers: BTreeMap<String, String>,
}

/// The file of a node that is started so.
pub fn file(serve: &Serve) -> PathBuf {
    Path::new(serve.data.as_deref().unwrap_or_default()).join("node.json")
}

impl Node {
    /// `None`: there is no such file.
    pub fn read(file: &Path) -> Result<Option<Self>, String> {
        let failed = |e: &dyn std::fmt::Display| {
            format!(
                "{}: {e}. Bring the file back; or remove it and start with this node's --name \
                 and, if there are others, --join and --token",
                file.display()
            )
        };
        match std::fs::read(file) {
            Ok(text) => match serde_json::from_slice::<Self>(&text).map_err(|e| failed(&e))? {
                node if node.checksum == node.sum() => Ok(Some(node)),
                _ => Err(failed(&"its name or token is damaged")),
            },
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(format!(
                "reading {}: {e}; name a directory of this user with --data",
                file.display()
            )),
        }
    }

    fn sum(&self) -> String {
        HEXLOWER.encode(&digest(&format!("{} {}", self.name, self.token)).unwrap_or_default()[..8])
    }

    /// Waits for the disk.
    pub fn write(&self, file: &Path) -> Result<(), String> {
        let text = serde_json::to_vec_pretty(self).unwrap_or_default();
        let made = file.parent().map_or(Ok(()), std::fs::create_dir_all);
        let written = made.and_then(|()| gust_admin::store::write_private(file, &text));
        written.map_err(|e| {
            format!(
                "writing {}: {e}; name a directory that can be written with --data",
                file.display()
            )
        })
    }

    /// What it is after a start with these flags and options.
    fn started(mut self, serve: &Serve, o: &Options) -> Result<Self, String> {
        if let Some(token) = &serve.token {
            // One that has met nobody yet may have been given a wrong token.
            let is_free = self.token.is_empty() || (self.join.is_some() && self.peers.is_empty());
            if *token != self.token && !is_free {
                return Err("this directory belongs to another cluster than --token: leave out \
                            --join and --token to go on with it, or name a new directory to join"
                    .to_owned());
            }
            (self.token, self.join) = (token.clone(), serve.join.clone());
        } else if self.token.is_empty() {
            let cluster = if o.cluster.name.is_empty() { "gust" } else { &o.cluster.name };
            if !cluster.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
                return Err(
                    "the name of a cluster has letters, digits, -, _ and dots only".to_owned()
                );
            }
            self.token = format!("{}.{cluster}", HEXLOWER.encode(&clock::secret::<32>()));
        }
        if !o.server_name.is_empty() {
            self.name.clone_from(&o.server_name);
        } else if self.name.is_empty() {
            // Of two nodes with one name the later takes the place of the other.
            let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
            let host: String = host
                .chars()
                .take_while(|c| c.is_ascii_alphanumeric() || *c == '-')
                .take(20)
                .collect();
            self.name = format!("{host}-{}", HEXLOWER.encode(&clock::secret::<3>()));
        }
        self.checksum = self.sum();
        Ok(self)
    }
}

/// Refuses the directory of a managed node to a server that is none: that would let clients in
/// without credentials, and be a stranger to the other nodes.
pub fn keep_off(o: &Options) -> Result<(), String> {
    let dir = &o.jetstream.store_dir;
    let is_its = || matches!(Node::read(&Path::new(dir).join("node.json")), Ok(Some(_)));
    if o.jetstream.enabled && !dir.is_empty() && is_its() {
        return Err(format!(
            "{dir} belongs to a managed node: start it with gust serve --data {dir}"
        ));
    }
    Ok(())
}

/// Makes `o` the options of a managed node, and the node if its directory has none. Also one node
/// is a cluster, so that others can join later.
pub fn configure(serve: &Serve, o: &mut Options) -> Result<(), String> {
    if o.is_operator_mode()
        || o.authorization.auth_callout.is_some()
        || o.admin.enabled == Some(false)
    {
        return Err("gust serve needs its console and decides on logins itself: for an operator, \
                    an auth callout or no console, start gust without serve"
            .to_owned());
    }
    let data = serve.data.clone().unwrap_or_default();
    if ![&data, ""].contains(&o.jetstream.store_dir.as_str()) {
        return Err(
            "gust serve keeps its streams in the directory of --data: remove store_dir".to_owned()
        );
    }
    let known = Node::read(&file(serve))?.unwrap_or_default();
    if known.token.is_empty()
        && o.server_name.is_empty()
        && Path::new(&data).join("jetstream").exists()
    {
        return Err(format!(
            "{data} has a store and no node.json. To run it as a managed node from now on, give \
             its --name; if it was one of several, also --join and --token"
        ));
    }
    let node = known.clone().started(serve, o)?;
    let token = node
        .token
        .split_once('.')
        .filter(|(secret, cluster)| secret.len() == 64 && !cluster.is_empty());
    let (secret, cluster) = token
        .ok_or("--token is no token of a cluster: copy the line from Settings in its console")?;
    if ![cluster, ""].contains(&o.cluster.name.as_str()) {
        return Err(format!(
            "this node belongs to the cluster {cluster}: leave the other name out"
        ));
    }
    let addresses: std::collections::BTreeSet<_> =
        node.join.iter().chain(node.peers.values()).collect();
    for address in addresses {
        let url = Url::parse(&format!("nats://{address}"))
            .filter(|url| url.port.is_some() && !address.contains('/'));
        o.cluster
            .routes
            .push(url.ok_or_else(|| format!("--join takes HOST:PORT, not {address:?}"))?);
    }
    if node != known {
        node.write(&file(serve))?;
    }
    (o.server_name, o.cluster.name) = (node.name.clone(), cluster.to_owned());
    (o.jetstream.enabled, o.jetstream.store_dir, o.admin.enabled) = (true, data, Some(true));
    let password = HEXLOWER.encode(&digest(&format!("route:{secret}")).unwrap_or_default());
    (o.cluster.authorization.user, o.cluster.authorization.pass) = ("node".to_owned(), password);
    if !o.cluster.listen.is_set() {
        (o.cluster.listen.host, o.cluster.listen.port) = (o.listen.host.clone(), CLUSTER_PORT);
    }
    if o.websocket.listen.host.is_empty() {
        let host = if o.listen.host.is_empty() { "0.0.0.0" } else { &o.listen.host };
        o.websocket.listen.host = host.to_owned();
    }
    Ok(())
}
