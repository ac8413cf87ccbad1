//! Where the server listens, and where clients reach it who may have to come back to it
//! (contract/cluster.md §1.3).

use gust_config::Options;
use std::net::{IpAddr, SocketAddr};

/// Addresses the server listens on.
#[derive(Debug, Clone, Default)]
pub struct Listening {
    /// Client address.
    pub client: Option<SocketAddr>,
    /// Monitoring address.
    pub monitor: Option<SocketAddr>,
    /// Monitoring address with TLS.
    pub monitor_tls: Option<SocketAddr>,
    /// Address for other clusters.
    pub gateway: Option<SocketAddr>,
    /// MQTT address.
    pub mqtt: Option<SocketAddr>,
    /// WebSocket address.
    pub websocket: Option<SocketAddr>,
    /// Addresses of this machine.
    pub interfaces: Vec<IpAddr>,
    /// Address for other servers.
    pub cluster: Option<SocketAddr>,
    /// Address for leafnodes.
    pub leafnodes: Option<SocketAddr>,
}

/// Where it listens now. On a managed node that changes.
#[derive(Debug, Default)]
pub struct Bound(arc_swap::ArcSwapOption<Listening>);

impl Bound {
    /// `None`: the server is still starting.
    pub fn get(&self) -> Option<std::sync::Arc<Listening>> {
        self.0.load_full()
    }

    /// It listens there from now on.
    pub fn set(&self, listening: Listening) {
        self.0.store(Some(listening.into()));
    }
}

/// Addresses clients reach the server at, `host:port`: what is configured to be said, else
/// where it listens.
pub fn client_urls(options: &Options, listening: &Listening, websocket: bool) -> Vec<String> {
    let (listen, bound, advertised) = match websocket {
        false => (&options.listen, listening.client, options.advertised()),
        true => {
            let ws = &options.websocket;
            let said = gust_config::options::advertised(&ws.advertise);
            (&ws.listen, listening.websocket, said.filter(|_| !ws.advertise.is_empty()))
        }
    };
    let Some(port) = bound.map(|addr| addr.port()) else { return Vec::new() };
    if let Some((host, own)) = advertised {
        return vec![address(&host, own.unwrap_or(port))];
    }
    let host = listen.host.trim_start_matches('[').trim_end_matches(']');
    let any = host.is_empty() || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
    if any && !listening.interfaces.is_empty() {
        return listening.interfaces.iter().map(|ip| address(&ip.to_string(), port)).collect();
    }
    vec![address(host, port)]
}

/// Where leafnodes reach the server, `host:port`; the host may stand for all its addresses.
pub fn leafnode_url(options: &Options, listening: &Listening) -> Option<String> {
    let (block, port) = (&options.leafnodes, listening.leafnodes?.port());
    let said = gust_config::options::advertised(&block.advertise);
    Some(match said.filter(|(host, _)| !host.is_empty()) {
        Some((host, own)) => address(&host, own.unwrap_or(port)),
        None => address(&block.listen.host, port),
    })
}

/// The addresses of this machine that others may reach it at.
pub fn interfaces() -> Vec<IpAddr> {
    let all = if_addrs::get_if_addrs().unwrap_or_else(|e| {
        tracing::warn!("the addresses of this machine are not known: {e}; set client_advertise");
        Vec::new()
    });
    let reachable = |ip: &IpAddr| match ip {
        IpAddr::V4(ip) => !ip.is_loopback() && !ip.is_link_local(),
        IpAddr::V6(ip) => !ip.is_loopback() && !ip.is_unicast_link_local(),
    };
    all.into_iter().map(|interface| interface.ip()).filter(reachable).collect()
}

/// `host:port`, with brackets around an IPv6 address.
pub fn address(host: &str, port: u16) -> String {
    match host.parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, port).to_string(),
        Err(_) => format!("{host}:{port}"),
    }
}
