//! The subjects that lead to a stream.

use crate::call::StreamCall;
use bytes::Bytes;
use gust_jetstream::config::{AckPolicy, StreamConfig};
use gust_jetstream::consumer::Consumer;
use gust_jetstream::stream::Stream;
use hashbrown::HashMap;
use std::sync::Arc;

/// Queue group of direct gets: mirrors with `mirror_direct` join their origin's.
pub const DIRECT_GROUP: &str = "_sys_";

/// Subject and queue group with what a message there means.
pub type Wanted = HashMap<(Box<[u8]>, Box<[u8]>), StreamCall>;

/// What leads to a consumer, or to the stream itself.
#[derive(Debug, Default)]
pub struct Part {
    /// Name of the consumer; empty: the stream itself.
    pub name: Arc<str>,
    /// What it has to be subscribed to.
    pub subjects: Wanted,
    /// The literal subject where it wants to hear that interest comes or goes.
    pub watch: Option<Bytes>,
}

/// What follows the stream's name in the subject of a direct get.
pub fn direct_subject(subject: &[u8]) -> &[u8] {
    let tail = subject.strip_prefix(b"$JS.API.DIRECT.GET.").unwrap_or_default();
    match tail.iter().position(|b| *b == b'.') {
        Some(dot) => &tail[dot + 1..],
        None => b"",
    }
}

/// All parts of a stream.
pub fn all(stream: &Stream) -> Vec<Part> {
    let consumers = stream.consumers().map(|c| of_consumer(stream, c));
    std::iter::once(of_config(stream.config())).chain(consumers).collect()
}

/// The part of that name. A consumer that does not exist has no subjects, so that requests
/// to it find no responder.
pub fn part(stream: &Stream, name: &str) -> Part {
    match stream.consumer(name) {
        _ if name.is_empty() => of_config(stream.config()),
        Some(consumer) => of_consumer(stream, consumer),
        None => Part { name: name.into(), ..Part::default() },
    }
}

/// The request, ack and flow control subjects of a consumer.
fn of_consumer(stream: &Stream, c: &Consumer) -> Part {
    let mut subjects = Wanted::new();
    let mut put = |subject: String, call: StreamCall| {
        subjects.insert((subject.into_bytes().into(), Box::default()), call);
    };
    let name = stream.name();
    let domain = &stream.identity().domain;
    let domain = if domain.is_empty() { "_" } else { domain };
    let hash = gust_jetstream::config::names::short_hash(&stream.identity().account);
    let (consumer, cc) = (c.name(), c.config());
    let tag: Arc<str> = consumer.into();
    // A push consumer answers pulls too: that it is none.
    let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{name}.{consumer}");
    put(subject, StreamCall::Pull(tag.clone()));
    if cc.ack_policy != AckPolicy::None {
        put(format!("$JS.ACK.{name}.{consumer}.>"), StreamCall::Ack);
        put(format!("$JS.ACK.{domain}.{hash}.{name}.{consumer}.>"), StreamCall::Ack);
    }
    if cc.flow_control {
        put(format!("$JS.FC.{name}.{consumer}.>"), StreamCall::Flow(tag.clone()));
        put(format!("$JS.FC.{domain}.{hash}.{name}.{consumer}.>"), StreamCall::Flow(tag.clone()));
    }
    let watch = cc.is_push().then(|| Bytes::copy_from_slice(cc.deliver_subject.as_bytes()));
    Part { name: tag, subjects, watch }
}

/// A stream's own subjects and its direct gets.
pub fn of_config(config: &StreamConfig) -> Part {
    let mut out = Wanted::new();
    let name = &config.name;
    let mut put = |subject: String, queue: &'static str, call: StreamCall| {
        out.insert((subject.into_bytes().into(), queue.as_bytes().into()), call);
    };
    for s in &config.subjects {
        put(s.clone(), "", StreamCall::Publish);
    }
    if config.allow_direct {
        put(format!("$JS.API.DIRECT.GET.{name}"), DIRECT_GROUP, StreamCall::Direct);
        put(format!("$JS.API.DIRECT.GET.{name}.>"), DIRECT_GROUP, StreamCall::Direct);
    }
    if config.mirror_direct
        && let Some(mirror) = &config.mirror
    {
        let origin = &mirror.name;
        put(format!("$JS.API.DIRECT.GET.{origin}"), DIRECT_GROUP, StreamCall::Direct);
        put(format!("$JS.API.DIRECT.GET.{origin}.>"), DIRECT_GROUP, StreamCall::Direct);
    }
    Part { subjects: out, ..Part::default() }
}

/// The subjects of its direct gets alone.
pub(crate) fn direct(config: &StreamConfig) -> Wanted {
    let mut subjects = of_config(config).subjects;
    subjects.retain(|_, call| *call == StreamCall::Direct);
    subjects
}

/// The subjects that only a leader serves.
pub(crate) fn gated(stream: &Stream) -> Vec<(Box<[u8]>, StreamCall)> {
    let subjects = all(stream).into_iter().flat_map(|part| part.subjects);
    let led = subjects.filter(|(_, call)| *call != StreamCall::Direct);
    led.map(|((subject, _), call)| (subject, call)).collect()
}
