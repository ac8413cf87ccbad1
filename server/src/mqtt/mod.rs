//! MQTT 3.1.1 clients (`docs/mqtt.md`); the rules are in `gust-mqtt`.
//!
//! A connection is one task. Login, permissions, limits and the end are those of every client
//! ([`crate::client::session`]). What has to last goes to streams through the JetStream API, as any
//! client would do it, so nothing here knows where a stream is.

mod connection;
mod consumer;
mod error;
mod login;
mod mailbox;
pub mod opening;
mod outlet;
mod publish;
mod retained;
mod serve;
mod store;
mod streams;
mod subscribe;
mod takeover;

pub use serve::{begin, close_all};
