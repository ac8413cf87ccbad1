//! The HTTP planes of the server: one small server on hyper, query parsing as nats-server
//! does it, Prometheus exposition for monitoring; and the admin plane with the console
//! (`API.md`), which sees the server only through [`control::Control`].

mod api;
mod assets;
mod attempts;
mod audit;
mod cluster;
pub mod control;
pub mod credential;
pub mod exposition;
mod history;
pub mod http;
pub mod logs;
pub mod plane;
mod problem;
pub mod query;
mod reconcile;
pub mod reset;
pub mod runtime;
pub mod seldom;
pub mod session;
mod shelf;
mod spool;
pub mod state;
pub mod store;
mod time;
mod tracker;
pub mod users;
mod visitors;

pub use http::{Handler, Reply, Request};
