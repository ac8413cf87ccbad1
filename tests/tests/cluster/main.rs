//! Clusters of real servers with real clients. No fixed sleeps: every wait has a condition
//! and a deadline.

// A test that cannot go on says so best where it stands.
#![allow(clippy::unwrap_used)]

mod api;
mod chaos;
mod console;
mod copies;
mod delivery;
mod doctor;
mod faults;
mod gateways;
mod leaders;
mod leafnodes;
mod members;
mod membership;
mod mqtt;
mod operations;
mod peer;
mod placement;
mod pods;
mod registry;
mod replicas;
mod rights;
mod stores;
mod streams;
mod terms;
mod world;
