//! Leafnodes: nats-server's protocol between a hub and the servers at its edge, and the rules
//! of what crosses (contract/cluster.md §3). One connection joins one account on each side.
//!
//! - [`op`]: the operations on the wire,
//! - [`hello`]: INFO and CONNECT, and who is refused,
//! - [`compression`], [`tunnel`]: S2, WebSocket and HTTP proxies below the protocol,
//! - [`border`]: which subjects may cross a connection,
//! - [`told`]: which interest each connection is told of,
//! - [`plan`]: who gets a message,
//! - [`hubs`]: where a remote connects to next.

pub mod border;
pub mod compression;
pub mod hello;
pub mod hubs;
pub mod op;
pub mod plan;
pub mod told;
pub mod tunnel;

/// Each account of a server announces one subject that begins so. Who is told of its own has
/// found a loop.
pub const LOOP_PROBE: &str = "$LDS.";

/// What this server is on one connection. Who connects is the spoke, unless its remote says
/// `hub: true`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It speaks for its whole cluster.
    Hub,
    /// It speaks for itself and its own leafs: the other servers of its cluster have
    /// connections of their own.
    Spoke,
}
