//! Whether a published message is traced.

use super::event::{CLIENT, GATEWAY, Happened, LEAFNODE, ROUTE, Request};
use super::record::Trace;
use super::{DEST, DISABLED, Destination, Encoding, HOP, ONLY, ORIGIN, untold};
use crate::account::AccountState;
use crate::client::session::Session;
use crate::route::link::Link;
use crate::shard::Shard;
use crate::shard::mailbox::Mail;
use bytes::Bytes;
use gust_cluster::msg::Msg;
use gust_wire::client::PubOp;
use gust_wire::client::too_large::TooLarge;
use gust_wire::headers::{Headers, mentions};
use gust_wire::sampling::is_sampled;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What tracing makes of a message.
pub enum Tracing {
    /// It is not traced.
    No,
    /// It is dropped: only a trace was wanted and there is none.
    Drop,
    /// It is not traced, here or anywhere else: its new headers say so.
    Forbidden(Bytes),
    /// It is traced.
    Yes(Arc<Trace>),
}

impl Session {
    /// Looks whether a message with headers is to be traced. Costs one search
    /// through the headers if it is not, two if the account samples.
    pub fn trace(&mut self, op: &PubOp<'_>, size: usize, account: &Arc<AccountState>) -> Tracing {
        let sampling = self.identity.as_ref().and_then(|i| i.account.message_trace.clone());
        if sampling.is_none() && !mentions(op.headers, b"Nats-Trace-") {
            return Tracing::No;
        }
        let headers = Headers::new(op.headers);
        let value = |key| headers.get(key).map(blanks_cut).filter(|v| !v.is_empty());
        let mut skipped = false;
        let (dest, only) = match (value(DEST), sampling) {
            (Some(dest), _) if dest == DISABLED => return Tracing::No,
            (Some(dest), _) => (dest.to_vec(), value(ONLY).is_some_and(is_on)),
            (None, Some(sampling)) => {
                let sampled = |(key, value): (&[u8], &[u8])| {
                    key.eq_ignore_ascii_case(b"traceparent") && is_sampled(blanks_cut(value))
                };
                if !headers.iter().any(sampled) {
                    return Tracing::No;
                }
                skipped = self.shard.rng.next() % 100 >= u64::from(sampling.sampling);
                (sampling.dest.into_bytes(), false)
            }
            (None, None) => return Tracing::No,
        };
        if let Some(origin) = value(ORIGIN) {
            let origin = String::from_utf8_lossy(origin);
            tracing::error!(
                "{} - the message is not traced because of its header Nats-Trace-Origin-Account \
                 ({origin:?})",
                self.client.label()
            );
            skipped = true;
        }
        if skipped {
            return if only { Tracing::Drop } else { Tracing::Forbidden(untold(op.headers)) };
        }
        if !gust_subject::valid_publish(&dest) {
            tracing::error!(
                "{} - trace destination {:?} is not valid, the message is not traced",
                self.client.label(),
                String::from_utf8_lossy(&dest)
            );
            return if only { Tracing::Drop } else { Tracing::No };
        }
        if !self.may_trace_to(&dest) {
            self.publish_violation(&dest);
            return Tracing::Drop;
        }
        Tracing::Yes(self.begin_trace(op, size, account, dest, only))
    }

    /// Tells of a message that was too large to be taken, if it is traced.
    pub fn trace_too_large(&mut self, buf: &[u8]) {
        let Some(account) = self.account.clone() else { return };
        let Some(TooLarge { subject, headers, size }) = TooLarge::read(buf) else { return };
        let none = &b""[..];
        let op = PubOp {
            subject,
            reply: none,
            headers,
            payload: none,
            body: headers,
            header_text: none,
            size_text: none,
        };
        if let Tracing::Yes(trace) = self.trace(&op, size, &account) {
            trace.refused("maximum payload exceeded".to_owned());
            trace.end();
        }
    }

    fn may_trace_to(&self, dest: &[u8]) -> bool {
        let allowed = self.rights.permissions.as_ref().is_none_or(|p| p.can_publish(dest));
        allowed && !self.is_reserved(dest)
    }

    fn begin_trace(
        &self,
        op: &PubOp<'_>,
        size: usize,
        account: &Arc<AccountState>,
        dest: Vec<u8>,
        only: bool,
    ) -> Arc<Trace> {
        let came = Happened::Ingress {
            kind: if self.client.leafnode { LEAFNODE } else { CLIENT },
            cid: self.client.cid,
            name: self.client.facts.lock().name.clone(),
            acc: account.name.clone(),
            subj: text(op.subject),
            error: String::new(),
        };
        begin(&self.shard, account, (op.headers, size), (dest, only), came)
    }
}

/// The trace of a message that came from another server over `cid`, if that traces it.
pub fn of_peer(
    shard: &Shard,
    account: &Arc<AccountState>,
    msg: &Msg<'_>,
    link: &Link,
    name: impl FnOnce() -> String,
) -> Option<Arc<Trace>> {
    if !mentions(msg.headers, HOP) {
        return None;
    }
    let headers = Headers::new(msg.headers);
    let value = |key| headers.get(key).map(blanks_cut).filter(|v| !v.is_empty());
    value(HOP)?;
    let dest = match value(DEST) {
        Some(DISABLED) => return None,
        Some(dest) => dest.to_vec(),
        // The account samples, and the server it came from has drawn.
        None => {
            let rules = shard.server.rules.load();
            rules.account(&account.name)?.message_trace.clone()?.dest.into_bytes()
        }
    };
    if !gust_subject::valid_publish(&dest) {
        return None;
    }
    let came = Happened::Ingress {
        kind: if link.gateway.is_some() { GATEWAY } else { ROUTE },
        cid: link.rid,
        name: name(),
        acc: account.name.clone(),
        subj: text(msg.subject),
        error: String::new(),
    };
    let size = msg.headers.len() + msg.payload.len();
    let only = value(ONLY).is_some_and(is_on);
    Some(begin(shard, account, (msg.headers, size), (dest, only), came))
}

/// Begins the trace of a message with these headers and this size.
fn begin(
    shard: &Shard,
    account: &Arc<AccountState>,
    (headers, msgsize): (&[u8], usize),
    (dest, only): (Vec<u8>, bool),
    came: Happened,
) -> Arc<Trace> {
    let headers = Headers::new(headers);
    let mut header: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let cut = headers.iter().map(|(k, v)| (k, blanks_cut(v)));
    for (key, value) in cut.filter(|(k, v)| !k.is_empty() && !v.is_empty()) {
        header.entry(text(key)).or_default().push(text(value));
    }
    let to = Destination {
        account: account.clone(),
        subject: dest,
        encoding: Encoding::asked(headers.get(b"Accept-Encoding").unwrap_or_default()),
    };
    let request = Request { header, msgsize };
    let (server, shard) = (shard.server.clone(), shard.id);
    Trace::begin(account.name.clone(), only, came, move |told| {
        let send = move |shard: &Shard| to.send(shard, &request, &told);
        server.shard(shard).send_one(Mail::Call(Box::new(send)));
    })
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// A value without the blanks around it.
fn blanks_cut(value: &[u8]) -> &[u8] {
    let inner = |b: &u8| !matches!(b, b' ' | b'\t');
    let (Some(from), Some(to)) = (value.iter().position(inner), value.iter().rposition(inner))
    else {
        return b"";
    };
    value.get(from..=to).unwrap_or_default()
}

fn is_on(value: &[u8]) -> bool {
    ["1", "true", "on"].iter().any(|on| value.eq_ignore_ascii_case(on.as_bytes()))
}
