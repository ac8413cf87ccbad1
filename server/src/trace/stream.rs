//! A traced message on its way to a stream, which says what it did once it has decided.

use super::record::{self, Trace};
use crate::account::AccountState;
use crate::deliver::{Message, Origin};
use crate::shard::Shard;
use crate::shard::mailbox::Mail;
use gust_jetstream::effect::Traced;
use gust_node::{StreamCall, StreamMail, Telling};
use gust_wire::headers::Headers;
use std::sync::Arc;

/// As the delivery of any other message to the stream of `group` on shard `at`.
pub fn publish(
    shard: &Shard,
    trace: &Arc<Trace>,
    account: &Arc<AccountState>,
    (at, group): (usize, u64),
    m: &Message<'_>,
    origin: Origin<'_>,
) {
    let telling = Box::new(record::Telling::begin(trace));
    if let Some(why) = shard.refusal(account, group, m, origin) {
        telling.tell("", Traced { error: why.to_string(), ..Traced::default() });
        return crate::jetstream::api::refuse(shard, account, m.reply, &why);
    }
    let headers = if trace.only {
        m.own(m.headers)
    } else {
        // Whoever gets it from the stream is not traced again.
        Headers::new(m.headers).replace(super::DEST, super::DISABLED)
    };
    let mail = StreamMail {
        group,
        call: StreamCall::Publish,
        subject: m.own(m.subject),
        reply: m.own(m.reply),
        headers,
        payload: m.own(m.payload),
        telling: Some(telling),
    };
    shard.mail(at, Mail::Stream(Box::new(mail)));
}
