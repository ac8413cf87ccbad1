//! Shared pieces of the test suites: starting the real binary, the workspace's
//! own rules, and the simulator.

pub mod console;
pub mod mqtt;
pub mod process;
pub mod sim;
pub mod small_disk;
