//! Why this server does not do all of its work: the one place that collects it.
//!
//! Whoever notices a fault that lasts puts it on a [`Board`] and takes it off when it
//! is mended. The server has a board, and JetStream has its own, which ends with it
//! when it is turned off. `/healthz` shows both, together with what it finds when it
//! asks the streams.

use parking_lot::Mutex;
use std::collections::BTreeMap;

/// What a board is told about. The order is that of importance: a probe without
/// `details` shows the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// Routes lead to nats-servers, with which there is no common cluster.
    Strangers,
    /// JetStream is configured and could not be turned on.
    JetStreamOff,
    /// The servers of the cluster have not agreed on who decides on streams.
    Apart,
    /// Files of the store went away while it was in use.
    StoreGone,
    /// The store also holds streams of another server, which are not served.
    ForeignStreams,
    /// Streams lost acknowledged messages.
    Lost,
    /// Groups have work and do not move.
    Stalled,
    /// The list of streams cannot be written.
    Registry,
    /// The configuration names connections that this version does not have.
    MissingLinks,
}

/// What a reason concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Connections, also those to other servers.
    Connection,
    /// JetStream as a whole.
    JetStream,
    /// One account.
    Account,
    /// One stream.
    Stream,
    /// One consumer.
    Consumer,
}

impl Kind {
    /// The word for it in `/healthz`. Tools refuse others than those of nats-server.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Connection => "CONNECTION",
            Kind::JetStream => "JETSTREAM",
            Kind::Account => "ACCOUNT",
            Kind::Stream => "STREAM",
            Kind::Consumer => "CONSUMER",
        }
    }
}

/// One thing that is wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reason {
    /// HTTP status: 503 for a fault, 404 for what was asked for and is not there.
    pub code: u16,
    /// What it concerns.
    pub kind: Kind,
    /// Its account, or empty.
    pub account: String,
    /// Its stream, or empty.
    pub stream: String,
    /// What is wrong and what to do, without secrets: anybody may read it.
    pub text: String,
}

impl Reason {
    /// A fault of the server as a whole.
    pub fn server(kind: Kind, text: impl Into<String>) -> Self {
        let (account, stream) = Default::default();
        Self { code: 503, kind, account, stream, text: text.into() }
    }

    /// A fault of one stream.
    pub fn stream(account: &str, stream: &str, text: impl Into<String>) -> Self {
        let (account, stream) = (account.to_owned(), stream.to_owned());
        Self { code: 503, kind: Kind::Stream, account, stream, text: text.into() }
    }

    /// Whether it matters to somebody who asks about this account and stream; empty
    /// ones stand for all.
    pub fn concerns(&self, account: &str, stream: &str) -> bool {
        let one = |own: &str, asked: &str| own.is_empty() || asked.is_empty() || own == asked;
        one(&self.account, account) && one(&self.stream, stream)
    }
}

/// Faults that last, by cause.
#[derive(Debug, Default)]
pub struct Board(Mutex<BTreeMap<Cause, Vec<Reason>>>);

impl Board {
    /// What is wrong for this cause from here on; nothing: it is mended. The log is up
    /// to the caller.
    pub fn set(&self, cause: Cause, reasons: Vec<Reason>) {
        let mut board = self.0.lock();
        if reasons.is_empty() {
            board.remove(&cause);
        } else {
            board.insert(cause, reasons);
        }
    }

    /// What is wrong for this cause.
    pub fn of(&self, cause: Cause) -> Vec<Reason> {
        self.0.lock().get(&cause).cloned().unwrap_or_default()
    }

    /// All that is wrong, each with its cause.
    pub fn by_cause(&self) -> Vec<(Cause, Reason)> {
        let board = self.0.lock();
        board.iter().flat_map(|(cause, all)| all.iter().map(|r| (*cause, r.clone()))).collect()
    }

    /// All that is wrong, the most important first.
    pub fn all(&self) -> Vec<Reason> {
        self.0.lock().values().flatten().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_board_shows_what_is_wrong_until_it_is_mended() {
        let board = Board::default();
        let alone = Reason::server(Kind::Connection, "alone");
        let lost = [Reason::stream("A", "S", "lost"), Reason::stream("A", "T", "lost")];
        board.set(Cause::MissingLinks, vec![alone.clone()]);
        board.set(Cause::JetStreamOff, lost.to_vec());
        assert_eq!(board.all(), [lost[0].clone(), lost[1].clone(), alone.clone()]);
        board.set(Cause::JetStreamOff, Vec::new());
        assert_eq!(board.all(), [alone]);
        assert!(board.of(Cause::JetStreamOff).is_empty());
    }

    #[test]
    fn a_probe_of_one_stream_is_told_of_it_and_of_the_server() {
        let (all, one) = (Reason::server(Kind::JetStream, ""), Reason::stream("A", "S", ""));
        for (account, stream, concerned) in
            [("", "", true), ("A", "", true), ("A", "S", true), ("A", "T", false), ("B", "", false)]
        {
            assert_eq!(one.concerns(account, stream), concerned, "{account} {stream}");
            assert!(all.concerns(account, stream));
        }
    }
}
