//! Leafnodes: connections to hubs and leafs, in nats-server's protocol. What is said and decided
//! is `gust_leafnode`; here are the sockets.
//!
//! A connection logs in, is watched and ends as that of a client does: it is a
//! [`Client`](crate::client::Client) whose session has another protocol.
//!
//! - [`listen`], [`dial`]: how connections begin, both with `opening`, `framing` and `greeting`,
//! - [`remote`]: the hubs of the configuration, and how they fare,
//! - `connection`: the protocol, with `interest` and `message` for what comes in,
//! - [`link`]: a connection as every thread sees it; `deliver`: what goes out.

mod connection;
mod deliver;
pub mod dial;
mod framing;
mod greeting;
mod interest;
pub mod link;
pub mod listen;
mod message;
mod opening;
pub mod remote;
