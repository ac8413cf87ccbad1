//! Delivering what streams send, as far as possible in [runs](crate::deliver::run).

use super::origin;
use crate::account::AccountState;
use crate::deliver::run::Run;
use crate::deliver::{Message, Origin};
use crate::shard::Shard;
use gust_jetstream::effect::{Effect, Outgoing};
use gust_node::io::Effects;
use gust_wire::run::{Packed, Parts, SMALL};
use std::sync::Arc;

impl Shard {
    /// Does what a stream decided, in order.
    pub(super) fn execute_effects(&self, effects: Effects<AccountState>) {
        let Effects { account, group, mut list } = effects;
        for run in list.chunk_by(go_together) {
            match &run[0] {
                Effect::Publish(o) if run.len() > 1 => send_run(self, &account, &o.to, run),
                Effect::Publish(o) => send_one(self, &account, o, false),
                Effect::Request(o) => send_one(self, &account, o, true),
                Effect::Replies(replies) => send_replies(self, &account, replies),
                Effect::Advise { subject, payload } => {
                    let m = Message::new(subject, b"", b"", payload);
                    self.publish(&account, subject, &m, b"");
                }
                Effect::Subscribe { id, subject } => {
                    self.streams.bindings.borrow_mut().listen(self, &account, group, *id, subject);
                }
                Effect::Unsubscribe { id } => {
                    self.streams.bindings.borrow_mut().unlisten(self, &account, group, *id);
                }
                Effect::Origin { name, error } => origin::tell(self, group, name, error.clone()),
                // The stream has told it.
                Effect::Traced { .. } => {}
            }
        }
        list.clear();
        self.streams.outputs.borrow_mut().reuse(list);
    }
}

/// Whether two effects can be in one run.
fn go_together(a: &Effect, b: &Effect) -> bool {
    let fits = |o: &Outgoing| o.queue.is_empty() && o.parts().size() <= SMALL;
    let (Effect::Publish(a), Effect::Publish(b)) = (a, b) else { return false };
    (std::ptr::eq(&a.to[..], &b.to[..]) || a.to == b.to) && fits(a) && fits(b)
}

/// Delivers one message; see [`Message::asks`].
fn send_one(shard: &Shard, account: &Arc<AccountState>, o: &Outgoing, asks: bool) {
    let m = Message::new(o.parts().subject, &o.reply, &o.headers, &o.payload);
    shard.publish(account, &o.to, &Message { owner: Some(&o.payload), asks, ..m }, &o.queue);
}

/// Delivers messages that [go together](go_together).
fn send_run(shard: &Shard, account: &Arc<AccountState>, to: &[u8], run: &[Effect]) {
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
fn send_replies(shard: &Shard, account: &Arc<AccountState>, replies: &Packed) {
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
