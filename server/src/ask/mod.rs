//! Asking a running server. For commands, not for the server.

mod address;
mod login;
mod peer;
pub(crate) mod secure;

use crate::clock;
use address::Address;
use gust_config::cli::access::Access;
use login::Login;
use peer::Peer;
use serde_json::Value;
use std::time::Duration;

/// The document that the server answers to one request of whom `access` says; what
/// is asked may depend on its INFO.
pub(crate) fn request(
    access: &Access,
    subject: impl FnOnce(&Value) -> Result<String, String>,
    payload: &str,
) -> Result<Value, String> {
    let mut connection = Connection::open(access, peer::TIMEOUT)?;
    let subject = subject(&connection.info)?;
    let answer = connection.request(&subject, b"", payload.as_bytes())?;
    serde_json::from_slice(&answer).map_err(|e| format!("the answer: {e}"))
}

/// A connection that has logged in, for one request at a time.
pub(crate) struct Connection {
    /// The server's INFO.
    pub(crate) info: Value,
    peer: Peer,
    inbox_prefix: String,
}

impl Connection {
    /// Connects and logs in; each answer may take as long as `wait`.
    pub(crate) fn open(access: &Access, wait: Duration) -> Result<Connection, String> {
        let address = Address::of(access.server.as_deref().unwrap_or_default())?;
        // Files are read before anything is sent.
        let login = Login::of(access, &address)?;
        let (mut peer, info) = Peer::connect(&address, access)?;
        peer.login(&login, &info)?;
        peer.set_timeout(wait)?;
        let prefix = access.inbox_prefix.as_deref().unwrap_or("_INBOX").trim_end_matches('.');
        Ok(Connection { info, peer, inbox_prefix: prefix.to_owned() })
    }

    /// The payload of the first answer. `headers` is a header block or empty.
    pub(crate) fn request(
        &mut self,
        subject: &str,
        headers: &[u8],
        payload: &[u8],
    ) -> Result<Vec<u8>, String> {
        let inbox = format!("{}.{:x}", self.inbox_prefix, u64::from_le_bytes(clock::secret()));
        self.peer.ask(subject, &inbox, headers, payload)
    }
}
