//! Reads the file store of a stopped nats-server (2.10 to 2.15) and gives its streams to a
//! server as backups, so that an import is checked, limited and made durable as a restore is.
//! Nothing here opens a file for writing.
//!
//! ```text
//! ACCOUNT/streams/STREAM/meta.inf, meta.sum     configuration and its hash
//!                        msgs/N.blk             messages and tombstones
//!                        msgs/index.db          which of them are deleted
//!                        obs/CONSUMER/meta.inf, meta.sum, o.dat
//! ```
//!
//! An encrypted store has a `meta.key` beside each `meta.inf` and an `N.key` for each block.
//! The tests are in `tests/foreign/stores.py`, where real servers write the stores.

mod block;
mod cipher;
mod directory;
mod index;
mod restore;
mod sequences;
mod stream;

pub use directory::{Found, find};
pub use restore::{Outcome, Target, restore};
pub use stream::Stream;

use std::path::{Path, PathBuf};

/// Why a store or a stream is not imported.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file or directory cannot be read.
    #[error("reading {0}: {1}")]
    Io(PathBuf, std::io::Error),
    /// A file is not as the format says.
    #[error("{0} is damaged: {1}")]
    Damaged(PathBuf, String),
    /// No known key opens a key file.
    #[error(
        "{0} is encrypted, and no key given opens it: name a file with nats-server's \
         jetstream {{ key }} by --key-file"
    )]
    Key(PathBuf),
    /// The files of a stream changed while they were read.
    #[error("{0} changed while it was read: stop nats-server first")]
    Changed(PathBuf),
    /// Messages are kept only by the consumer of a mirror or source, which makes a new one.
    #[error(
        "consumer {0} holds messages for a mirror or source, which may miss them after the move: \
         let nats-server run without publishers until it has them"
    )]
    Undelivered(String),
    /// How far sources were read is known only from the messages that are left.
    #[error(
        "each source goes on behind its last message that is still here; later ones that were \
         removed come again if the origin has them"
    )]
    SourcePosition,
    /// A directory that was named as a store has nothing of one.
    #[error("{0} is no store of nats-server: see that it is mounted, and name its store_dir")]
    NoStore(PathBuf),
    /// The server refuses the stream, or does not answer.
    #[error("{0}")]
    Target(String),
}

impl Error {
    fn damaged(path: &Path, why: impl ToString) -> Error {
        Error::Damaged(path.to_owned(), why.to_string())
    }
}
