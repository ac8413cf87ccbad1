//! Servers under load and under attack: see `docs/testing.md`. Every test ends by comparing what
//! was acknowledged with what each replica has, and has `gust doctor` name its faults.

mod disks;
mod links;
mod load;
mod network;
mod processes;
mod regions;
mod relay;
mod rig;
mod soak;
