//! Deliveries of a traced message: as those of any other, but told, or only told.

use super::event::{CLIENT, Happened};
use super::record::Trace;
use crate::account::AccountState;
use crate::client::Client;
use crate::deliver::{Delivered, Message, Origin};
use crate::shard::Shard;
use crate::subscription::{Subscription, Target};
use gust_node::StreamCall;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// As [`Shard::hand_over`], for a traced message.
pub fn deliver(
    shard: &Shard,
    trace: &Arc<Trace>,
    account: &Arc<AccountState>,
    sub: &Arc<Subscription>,
    m: &Message<'_>,
    origin: Origin<'_>,
    sum: &mut Delivered,
) -> bool {
    if let Some(client) = sub.client() {
        let to = Recipient { account, sub, client, listens_to: &sub.subject };
        return to.deliver(shard, trace, m, origin, sum);
    }
    match &sub.target {
        Target::Stream { shard: at, group, call: StreamCall::Publish } => {
            super::stream::publish(shard, trace, account, (*at, *group), m, origin);
            sum.receivers += 1;
            true
        }
        Target::Receiver(service) if service.is_service() && !shard.server.is_system(account) => {
            // To everybody else they are imports from the system account.
            if let Some(to) = system_subject(&account.name, m.to) {
                let acc = shard.server.system_account().name.clone();
                let from = String::from_utf8_lossy(m.to).into_owned();
                trace.add(Happened::ServiceImport { acc, from, to });
                if trace.only {
                    return false;
                }
            }
            shard.hand_over(account, sub, m, origin, sum)
        }
        Target::Receiver(to) => to.receive_traced(shard, trace, (account, sub), m, origin, sum),
        // What the server does itself is done even if it is only to be told.
        _ => shard.hand_over(account, sub, m, origin, sum),
    }
}

/// Subject under which the system account gets a request of every account.
fn system_subject(account: &str, subject: &[u8]) -> Option<String> {
    let own = |to: &str| Some(to.replace('*', account));
    match subject {
        b"$SYS.REQ.USER.INFO" => own("$SYS.REQ.USER.*.INFO"),
        b"$SYS.REQ.ACCOUNT.PING.STATZ" => own("$SYS.REQ.ACCOUNT.*.STATZ"),
        b"$SYS.REQ.SERVER.PING.CONNZ" | b"$SYS.REQ.ACCOUNT.PING.CONNZ" => {
            own("$SYS.REQ.ACCOUNT.*.CONNZ")
        }
        // Streams and consumers answer these themselves.
        _ if subject.starts_with(b"$JS.API.DIRECT.GET")
            || subject.starts_with(b"$JS.API.CONSUMER.MSG.NEXT.") =>
        {
            None
        }
        _ => Some(String::from_utf8_lossy(subject).into_owned()),
    }
}

const GONE: &str = "Not delivered because client is closed";

/// What keeps the message from a client, or nothing.
fn why_not(
    sub: &Subscription,
    client: &Client,
    m: &Message<'_>,
    origin: Origin<'_>,
) -> &'static str {
    if let Origin::Client(from) = origin
        && from.cid == client.cid
        && !client.echo.load(Relaxed)
    {
        return "Not delivered because of no echo";
    }
    if !sub.filter.passes(m.subject) {
        return "Not delivered because subscription denies this subject";
    }
    if sub.closed.load(Relaxed) {
        return "Not delivered because subscription is closed";
    }
    let max = sub.max.load(Relaxed);
    if max > 0 && sub.delivered.load(Relaxed) >= max {
        return "Not delivered because auto-unsubscribe exceeded";
    }
    if client.close_reason().is_some() { GONE } else { "" }
}

/// A client that is to get a traced message.
pub struct Recipient<'a> {
    /// Its account.
    pub account: &'a Arc<AccountState>,
    /// Its subscription.
    pub sub: &'a Arc<Subscription>,
    /// The client.
    pub client: &'a Arc<Client>,
    /// The subject that led to it, as it is told.
    pub listens_to: &'a [u8],
}

impl Recipient<'_> {
    /// Hands the message over unless it is only to be told, and tells it.
    pub fn deliver(
        &self,
        shard: &Shard,
        trace: &Trace,
        m: &Message<'_>,
        origin: Origin<'_>,
        sum: &mut Delivered,
    ) -> bool {
        let mut error = why_not(self.sub, self.client, m, origin);
        let mut took = error.is_empty();
        if took && trace.only {
            sum.receivers += 1;
        } else if took {
            took = shard.hand_over(self.account, self.sub, m, origin, sum);
            if !took {
                error = GONE;
            }
        }
        trace.add(self.egress(trace, error));
        took
    }

    fn egress(&self, trace: &Trace, error: &'static str) -> Happened {
        let text = |b: &[u8]| String::from_utf8_lossy(b).into_owned();
        let account = &self.account.name;
        Happened::Egress {
            kind: CLIENT,
            cid: self.client.cid,
            name: self.client.facts.lock().name.clone(),
            acc: if *account == trace.account { String::new() } else { account.clone() },
            sub: text(self.listens_to),
            queue: text(&self.sub.queue),
            hop: String::new(),
            error,
        }
    }
}
