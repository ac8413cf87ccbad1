//! What clients ask of a stream, and how that reaches it.

use super::shell::{Done, Everybody};
use bytes::Bytes;
use gust_jetstream::config::{CreateConsumerRequest, StreamConfig};
use gust_jetstream::stream::{Cx, Inbound, Purge, Stream, Token};
use gust_node::engine::Input;
use gust_node::io::Io;
use gust_node::{Member, Parcel, StreamCall, StreamMail};
use gust_wire::run::{Parts, SMALL};
use std::sync::Arc;
use std::sync::mpsc::Sender;

/// What a client asks of a stream.
#[derive(Debug, Clone)]
pub enum Request {
    /// A message.
    Publish(Inbound),
    /// CONSUMER.MSG.NEXT.
    Pull {
        /// Consumer.
        consumer: String,
        /// Where messages go.
        reply: Bytes,
        /// Request.
        body: Bytes,
    },
    /// An ack, NAK or TERM.
    Ack {
        /// Ack subject of the delivery.
        subject: Bytes,
        /// Where the confirmation goes, or empty.
        reply: Bytes,
        /// What.
        payload: Bytes,
    },
    /// STREAM.PURGE.
    Purge(Purge, Token),
    /// STREAM.MSG.DELETE.
    Delete(u64, Token),
    /// STREAM.UPDATE.
    Update(Box<StreamConfig>, Token),
    /// CONSUMER.CREATE.
    CreateConsumer(Box<CreateConsumerRequest>, Token),
    /// CONSUMER.DELETE.
    DeleteConsumer(String, Token),
}

impl Request {
    /// It as something for the engine of `group`; results of API calls go to `results`.
    pub fn input(self, group: u64, results: Arc<Sender<Done>>) -> Input<Everybody> {
        let mail = |call, subject, reply, headers, payload| {
            let telling = None;
            Input::Call(StreamMail { group, call, subject, reply, headers, payload, telling })
        };
        let none = Bytes::new;
        match self {
            Request::Publish(m) => {
                mail(StreamCall::Publish, m.subject, m.reply, m.headers, m.payload)
            }
            Request::Pull { consumer, reply, body } => {
                mail(StreamCall::Pull(consumer.into()), none(), reply, none(), body)
            }
            Request::Ack { subject, reply, payload } => {
                mail(StreamCall::Ack, subject, reply, none(), payload)
            }
            Request::Purge(p, token) => {
                call(group, token, results, move |s, token, _| s.purge(&p, token))
            }
            Request::Delete(seq, token) => call(group, token, results, move |s, token, _| {
                s.delete_msg(seq, seq % 2 == 0, token);
            }),
            Request::Update(config, token) => call(group, token, results, move |s, token, cx| {
                s.update_config(*config, token, cx);
            }),
            Request::CreateConsumer(r, token) => {
                call(group, token, results, move |s, token, cx| {
                    let (server, account) = super::config::limits();
                    s.create_consumer(*r, server, account, token, cx);
                })
            }
            Request::DeleteConsumer(name, token) => {
                call(group, token, results, move |s, token, cx| {
                    s.delete_consumer(&name, token, cx);
                })
            }
        }
    }
}

/// An API call that changes the stream.
fn call(
    group: u64,
    token: Token,
    results: Arc<Sender<Done>>,
    change: impl FnOnce(&mut Stream, Token, &mut Cx<'_>) + Send + 'static,
) -> Input<Everybody> {
    let visit = move |member: &mut Member<Everybody>, io: &mut Io<'_, Everybody>| {
        member.call(io, change, move |_, io, result| {
            io.out.tell(move || {
                let _ = results.send((group, token, result));
            });
        });
    };
    Input::Visit(group, Box::new(visit))
}

/// Puts small messages into parcels, as a shard of the server does.
pub fn pack(inputs: impl Iterator<Item = Input<Everybody>>) -> Vec<Input<Everybody>> {
    let mut all = Vec::new();
    for input in inputs {
        match input {
            Input::Call(m) if m.headers.len() + m.payload.len() <= SMALL => {
                let StreamMail { subject, reply, headers, payload, .. } = &m;
                if !matches!(all.last(), Some(Input::Parcel(open)) if !open.is_full()) {
                    all.push(Input::Parcel(Parcel::default()));
                }
                if let Some(Input::Parcel(open)) = all.last_mut() {
                    open.fill(m.group, &m.call, &[Parts { subject, reply, headers, payload }]);
                }
            }
            other => all.push(other),
        }
    }
    all
}
