//! What comes to a stream from the clients of its account.

use bytes::Bytes;
use gust_jetstream::effect::Traced;
use std::fmt::Debug;
use std::sync::Arc;

/// What a message means to a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamCall {
    /// To be stored.
    Publish,
    /// `$JS.API.CONSUMER.MSG.NEXT` for this consumer.
    Pull(Arc<str>),
    /// `$JS.ACK` for one of its consumers.
    Ack,
    /// `$JS.FC` for this consumer.
    Flow(Arc<str>),
    /// `$JS.API.DIRECT.GET`.
    Direct,
    /// For a subscription the stream made itself.
    Inbound(u64),
}

impl StreamCall {
    /// Whether somebody asks for something and can be told that it is too much.
    pub fn is_request(&self) -> bool {
        matches!(self, StreamCall::Direct | StreamCall::Pull(_))
    }
}

/// Answer, as headers, to a request that finds too many before it.
pub const TOO_MANY: &[u8] = b"NATS/1.0 429 Too Many Requests\r\n\r\n";

/// The same to a message that no stream has taken: clients may send it again.
pub const NO_RESPONDERS: &[u8] = b"NATS/1.0 503\r\n\r\n";

/// Bytes that a waiting message counts for besides its own.
pub(crate) const MAIL: usize = 64;

/// A message for a stream.
#[derive(Debug)]
pub struct StreamMail {
    /// The stream's raft group.
    pub group: u64,
    /// Meaning.
    pub call: StreamCall,
    /// Subject it was published to.
    pub subject: Bytes,
    /// Reply subject or empty.
    pub reply: Bytes,
    /// Raw headers or empty.
    pub headers: Bytes,
    /// Payload.
    pub payload: Bytes,
    /// Whom it tells what becomes of it, if it is traced.
    pub telling: Option<Box<dyn Telling>>,
}

impl StreamMail {
    /// Bytes it takes while it waits.
    pub fn size(&self) -> usize {
        self.subject.len() + self.reply.len() + self.headers.len() + self.payload.len() + MAIL
    }
}

/// Somebody who wants to know what becomes of a message. Dropped, he learns nothing.
pub trait Telling: Debug + Send {
    /// Whether nothing is to be stored.
    fn only(&self) -> bool;
    /// Takes note of what the stream `name` did.
    fn tell(self: Box<Self>, name: &str, told: Traced);
}
