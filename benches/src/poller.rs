//! Waits for many sockets on one thread.

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use std::io;
use std::os::fd::AsRawFd;
use std::time::Duration;

/// Tells which sockets have got input, so that one read of each does not block.
pub struct Poller {
    poll: Poll,
    events: Events,
}

impl Poller {
    /// One that watches nothing yet.
    pub fn new() -> io::Result<Poller> {
        Ok(Poller { poll: Poll::new()?, events: Events::with_capacity(256) })
    }

    /// Watches a socket under the number `n` until it is closed.
    pub fn watch(&self, socket: &impl AsRawFd, n: usize) -> io::Result<()> {
        let source = &mut SourceFd(&socket.as_raw_fd());
        self.poll.registry().register(source, Token(n), Interest::READABLE)
    }

    /// Input is reported once. After a read that may have left some, this reports the rest.
    pub fn again(&self, socket: &impl AsRawFd, n: usize) -> io::Result<()> {
        let source = &mut SourceFd(&socket.as_raw_fd());
        self.poll.registry().reregister(source, Token(n), Interest::READABLE)
    }

    /// Waits for input; false if `timeout` passed without any.
    pub fn wait(&mut self, timeout: Option<Duration>) -> io::Result<bool> {
        loop {
            match self.poll.poll(&mut self.events, timeout) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                result => return result.map(|()| !self.events.is_empty()),
            }
        }
    }

    /// The sockets that the last wait found.
    pub fn ready(&self) -> impl Iterator<Item = usize> {
        self.events.iter().map(|event| event.token().0)
    }
}
