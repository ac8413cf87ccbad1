//! What turns the state machines of `gust-jetstream`, raft groups and the log into a
//! node that serves streams. Synchronous: no thread, clock, randomness or socket, and
//! files only through `Disk`. Shards and threads of the server step it, and so does the
//! simulator.
//!
//! - [`recovery`] makes [`Member`]s, the registry and the log of what a store holds,
//! - an [`engine`] for each shard takes inputs and turns, and says by [`io`] what is to
//!   be done outside,
//! - the [`lane`] writes and syncs what all engines submitted.

mod adopt;
pub mod assets;
pub mod balance;
pub mod call;
pub mod candidates;
pub mod condition;
pub mod copied;
mod coverage;
mod current;
pub mod engine;
#[cfg(test)]
mod engine_test;
pub mod fetch;
mod heard;
pub mod identity;
pub mod io;
mod kept;
pub mod lane;
#[cfg(test)]
mod lane_test;
pub mod ledger;
pub mod loss;
#[cfg(test)]
mod loss_test;
pub mod member;
pub mod meta;
pub mod mistake;
mod parcel;
pub mod place;
pub mod placement;
pub mod recovery;
#[cfg(test)]
mod recovery_test;
#[cfg(test)]
mod replicas_test;
pub mod rescue;
pub mod room;
pub mod seat;
mod servers;
pub mod store;
pub mod subjects;
pub mod unused;

pub use assets::Assets;
pub use call::{StreamCall, StreamMail, TOO_MANY, Telling};
pub use io::Io;
pub use kept::Relief;
pub use lane::Lane;
pub use member::Member;
pub use parcel::Parcel;
pub use room::Room;
pub use servers::Servers;
pub use unused::Unused;
