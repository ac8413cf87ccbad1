//! The shell of Gust: everything that touches sockets, the clock, signals and
//! threads. It moves bytes and executes effects; what is hard is decided in the
//! pure crates below `server/crates` and in the storage and raft engines.

pub mod accept_loss;
pub mod account;
pub mod admin;
pub mod allocator;
mod ask;
pub mod callout;
pub mod client;
pub mod client_registry;
pub mod command_line;
pub mod config_diff;
pub mod deliver;
pub mod exchange;
pub mod explain;
pub mod extensions;
pub mod files;
pub mod handles;
pub mod health;
pub mod import;
pub mod jetstream;
pub mod lame_duck;
pub mod leafnode;
pub mod listener;
pub mod load;
pub mod log;
pub mod managed;
pub mod monitor;
pub mod mqtt;
pub mod operate;
pub mod operators;
pub mod probe;
pub mod protocol_log;
pub mod reachable;
pub mod reload;
pub mod reset_password;
pub mod revocation;
pub mod route;
pub mod rules;
pub mod run;
pub mod server;
pub mod shard;
pub mod signals;
pub mod stats;
pub mod subscription;
pub mod system;
pub mod tls;
pub mod tokens;
pub mod trace;
pub mod wake;

pub use gust_edge::clock;
