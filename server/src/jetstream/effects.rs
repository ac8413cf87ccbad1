//! Delivering what streams send, as far as possible in [runs](crate::deliver::run).

use crate::account::AccountState;
use crate::deliver::run::Run;
use crate::deliver::{Message, Origin};
use crate::shard::Shard;
use gust_jetstream::effect::{Effect, Outgoing};
use gust_wire::run::{Packed, Parts, SMALL};
use std::sync::Arc;

/// Whether two effects can be in one run.
pub fn go_together(a: &Effect, b: &Effect) -> bool {
    let fits = |o: &Outgoing| o.queue.is_empty() && o.parts().size() <= SMALL;
    let (Effect::Publish(a), Effect::Publish(b)) = (a, b) else { return false };
    (std::ptr::eq(&a.to[..], &b.to[..]) || a.to == b.to) && fits(a) && fits(b)
}

/// Delivers one message; see [`Message::asks`].
pub fn send_one(shard: &Shard, account: &Arc<AccountState>, o: &Outgoing, asks: bool) {
    let m = Message::new(o.parts().subject, &o.reply, &o.headers, &o.payload);
    shard.publish(account, &o.to, &Message { owner: Some(&o.payload), asks, ..m }, &o.queue);
}

/// Delivers messages that [go together](go_together).
pub fn send_run(shard: &Shard, account: &Arc<AccountState>, to: &[u8], run: &[Effect]) {
    let mut all = Vec::with_capacity(run.len());
    for effect in run {
        if let Effect::Publish(o) = effect {
            all.push(o.parts());
        }
    }
    shard.with_matches(account, to, |found| {
        Run { shard, account, found, origin: Origin::Server, to, streamed: false }.deliver(&all)
    });
}

/// Delivers answers. Those to the inboxes of one client are a run.
pub fn send_replies(shard: &Shard, account: &Arc<AccountState>, replies: &Packed) {
    let all = replies.to_vec();
    let mut rest: &[Parts<'_>] = &all;
    while let [first, others @ ..] = rest {
        shard.with_matches(account, first.subject, |found| {
            let alike = others.iter().take_while(|m| found.holds_for(first.subject, m.subject));
            let (run, origin) = (rest.split_off(..=alike.count()), Origin::Server);
            Run { shard, account, found, origin, to: b"", streamed: false }
                .deliver(run.unwrap_or_default())
        });
    }
}
