//! Connections that log in, are watched and end as clients do, and speak another protocol.

use super::session::{Session, Stop};
use bytes::{Bytes, BytesMut};
use gust_edge::reason::CloseReason;
use std::sync::atomic::Ordering::Relaxed;

/// See [`Session::is_in_crowd`].
const CROWD: i64 = 32;

/// What a [`Session`] asks in the place of the client protocol.
pub trait Protocol {
    /// As [`Session::process`]. It is also called at the start and after a login that took time,
    /// then perhaps without bytes.
    fn process(&mut self, session: &mut Session, chunk: &Bytes) -> (usize, Option<Stop>);

    /// The session has dealt with these [signals](super::signal). An error closes it.
    fn signalled(&mut self, session: &mut Session, bits: u8) -> Result<(), CloseReason>;

    /// The session is about to send a PING.
    fn pinging(&mut self);

    /// The connection ends. The session removes its subscriptions afterwards.
    fn ended(&mut self, session: &Session, reason: CloseReason);
}

impl Session {
    /// Serves the connection with `protocol` until it ends; `received` was read before.
    pub fn speak(mut self, protocol: Box<dyn Protocol>, received: BytesMut) {
        self.other = Some(protocol);
        tokio::task::spawn_local(async move {
            let reason = match self.consume(received.freeze()).await {
                Ok(_) => self.run().await,
                Err(reason) => reason,
            };
            self.with_other(|other, session| other.ended(session, reason));
            Box::pin(self.end(reason)).await;
        });
    }

    /// Whether its account has many leafnode connections, of which each hears the interest of all.
    pub fn is_in_crowd(&self) -> bool {
        self.account.as_ref().is_some_and(|a| a.leafnodes.load(Relaxed) > CROWD)
    }

    /// Calls the other protocol, if there is one.
    #[inline]
    pub(super) fn with_other<T>(
        &mut self,
        call: impl FnOnce(&mut dyn Protocol, &mut Session) -> T,
    ) -> Option<T> {
        let mut other = self.other.take()?;
        let result = call(&mut *other, self);
        self.other = Some(other);
        Some(result)
    }
}
