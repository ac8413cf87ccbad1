//! Servers among each other: what they say, who they are, who listens where. Pure:
//! sockets, clock and randomness are handed in, so that a test runs a whole cluster.
//!
//! - [`hello`]: the handshake in text, and why a connection is refused,
//! - [`frame`]: what follows it, with [`msg`] for messages, [`forward`] for calls to who
//!   leads a stream, [`group`] and [`view`] for its replicas,
//! - [`found`]: how servers become a cluster with one registry,
//! - [`told`]: what the others are told of an account's interest, and what they told,
//! - [`plan`]: who gets a message, here and elsewhere,
//! - [`mesh`]: which servers there are, and whom to connect to next.

pub mod doctor;
pub mod forward;
pub mod found;
pub mod frame;
pub mod gateway;
pub mod group;
pub mod hello;
pub mod history;
pub mod mesh;
pub mod msg;
pub mod plan;
#[cfg(test)]
mod sim_test;
pub mod status;
pub mod told;
pub mod view;
