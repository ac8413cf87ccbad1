//! The servers that a remote may connect to: those of its configuration, and those that the hub
//! named last.

use crate::hello::Info;
use gust_config::options::leafnodes::LeafRemote;
use gust_config::url::Url;
use std::net::IpAddr;

/// Most addresses that are taken from a hub.
const MAX_LEARNED: usize = 256;

/// A server of the hub.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hub {
    /// Where it is, and as whom to log in there.
    pub url: Url,
    /// What its certificate has to name.
    pub tls_name: String,
}

impl Hub {
    /// Whether it is reached through a WebSocket.
    pub fn is_websocket(&self) -> bool {
        matches!(&*self.url.scheme, "ws" | "wss")
    }
}

/// See the module documentation.
#[derive(Debug)]
pub struct Hubs {
    all: Vec<Hub>,
    /// So many of them, from the first on, are configured.
    configured: usize,
    learns: bool,
    next: usize,
}

impl Hubs {
    /// Those of the configuration, shuffled unless that says otherwise.
    pub fn new(remote: &LeafRemote, random: impl Fn() -> u64) -> Hubs {
        let hub = |url: &Url| Hub { url: url.clone(), tls_name: url.host.clone() };
        let mut all: Vec<_> = remote.urls.iter().map(hub).collect();
        if !remote.no_randomize {
            all.sort_by_cached_key(|_| random());
        }
        Hubs { configured: all.len(), all, learns: !remote.ignore_discovered_servers, next: 0 }
    }

    /// The one to try now: each has its turn.
    pub fn pick(&mut self) -> Option<Hub> {
        let at = self.next.checked_rem(self.all.len())?;
        self.next = at + 1;
        self.all.get(at).cloned()
    }

    /// Takes the servers that `from` names, with its scheme and login. They are shuffled, so that
    /// the leafs of a server that fails do not all go to the same one.
    pub fn learn(&mut self, from: &Hub, info: &Info, random: impl Fn() -> u64) {
        let named = match from.is_websocket() {
            true => &info.ws_connect_urls[..],
            false => info.leafnode_urls.as_deref().unwrap_or_default(),
        };
        if !self.learns || named.is_empty() {
            return;
        }
        let named = named.iter().take(MAX_LEARNED);
        let mut named: Vec<_> = named.filter_map(|at| Url::parse(&format!("x://{at}"))).collect();
        named.sort_by_cached_key(|_| random());
        self.all.truncate(self.configured);
        for Url { host, port, .. } in named {
            let ip = host.parse::<IpAddr>();
            let is_known = self.all.iter().any(|hub| hub.url.host == host && hub.url.port == port);
            if is_known || ip.as_ref().is_ok_and(IpAddr::is_unspecified) {
                continue;
            }
            // Certificates seldom name addresses.
            let by_name = ip.is_ok() && from.tls_name.parse::<IpAddr>().is_err();
            let tls_name = if by_name { from.tls_name.clone() } else { host.clone() };
            self.all.push(Hub { url: Url { host, port, ..from.url.clone() }, tls_name });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn learned_servers_get_the_login_and_give_way_to_newer_ones() {
        let urls = vec![Url::parse("tls://u:p@hub:1").unwrap()];
        let mut hubs = Hubs::new(&LeafRemote { urls, ..LeafRemote::default() }, || 0);
        let first = hubs.pick().unwrap();
        for named in [["10.0.0.9:9", "hub:1"], ["10.0.0.2:2", "0.0.0.0:3"]] {
            let leafnode_urls = Some(named.map(String::from).into());
            hubs.learn(&first, &Info { leafnode_urls, ..Info::default() }, || 0);
        }
        let Hub { url, tls_name } = hubs.pick().unwrap();
        assert_eq!((&*url.scheme, &*url.host, &*tls_name), ("tls", "10.0.0.2", "hub"));
        assert_eq!(url.password.as_deref(), Some("p"));
        assert_eq!(hubs.pick(), Some(first));
    }
}
