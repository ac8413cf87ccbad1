//! End-to-end tests: the real binary, real clients, raw sockets where a client
//! would hide what matters. No fixed sleeps: every wait has a condition and a
//! deadline, and "nothing comes" is shown by what comes next instead.

// A test that cannot go on says so best where it stands.
#![allow(clippy::unwrap_used)]

mod asking;
mod auth;
mod callout;
mod callout_tokens;
mod checked;
mod claims;
mod claims_sources;
mod command_line;
mod common;
mod console;
mod consumers;
mod core;
mod damage;
mod durability;
mod encryption;
mod exchange;
mod explain;
mod full_disk;
mod gone;
mod handles;
mod isolation;
mod jetstream;
mod limits;
mod logins;
mod mappings;
mod monitoring;
mod mqtt;
mod ocsp;
mod ocsp_answers;
mod ocsp_peer;
mod old_stores;
mod operator;
mod pki;
mod protocol;
mod protocol_log;
mod proxies;
mod proxy_protocol;
mod registry;
mod reload;
mod reload_live;
mod responder;
mod rights;
mod runs;
mod samples;
mod secrets;
mod secure;
mod seen;
mod sources;
mod start;
mod stores;
mod streaming;
mod system;
mod system_tokens;
mod tls;
mod tokens;
mod trace;
mod turns;
mod web;
mod websocket;
