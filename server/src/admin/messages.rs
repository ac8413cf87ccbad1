//! Messages the admin plane sends into an account, as a client of it would.

use crate::account::AccountState;
use crate::deliver;
use crate::deliver::OwnedMessage;
use crate::server::Server;
use crate::subscription::{Inbox, Subscription, Target};
use gust_admin::control::{Message, Unanswered};
use gust_interest::MatchResult;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Tailed messages that wait to be looked at; what finds no room is left out.
const TAILED: usize = 256;

/// Publishes; returns how many took it, without the streams that store it.
pub async fn publish(server: &Server, account: &str, m: Message) -> Option<usize> {
    let state = server.accounts.get(account)?;
    let mut found = MatchResult::default();
    state.interest.read().matches(&m.subject, &mut found);
    let is_stream = |sub: &&Arc<Subscription>| matches!(sub.target, Target::Stream { .. });
    let streams = found.plain.iter().filter(is_stream).count();
    let receivers = send(server, state, m, bytes::Bytes::new()).await?;
    Some(receivers.saturating_sub(streams))
}

/// Sends a message; returns how many took it, `None` if the server stops.
async fn send(
    server: &Server,
    account: Arc<AccountState>,
    m: Message,
    reply: bytes::Bytes,
) -> Option<usize> {
    let sent = server.call(0, move |shard| {
        let request = deliver::Message::request(&m.subject, &reply, &m.headers, &m.payload);
        shard.publish(&account, &m.subject, &request, b"").receivers
    });
    sent.await
}

/// Sends a request and waits for the first answer.
pub async fn ask(
    server: &Arc<Server>,
    account: &str,
    m: Message,
    wait_ms: u64,
) -> Result<Message, Unanswered> {
    let state = server.accounts.get(account).ok_or(Unanswered::NoAccount)?;
    let (tx, mut rx) = mpsc::channel::<OwnedMessage>(1);
    let subject = format!("_INBOX.{}", server.nuid()).into();
    let inbox = Inbox::open(&state, subject, server.next_sub_id(), tx);
    match send(server, state, m, inbox.subject().clone()).await {
        None | Some(0) => return Err(Unanswered::NoResponders),
        Some(_) => {}
    }
    let answer = timeout(Duration::from_millis(wait_ms), rx.recv()).await;
    let answer = answer.ok().flatten().ok_or(Unanswered::TimedOut)?;
    if answer.payload.is_empty() && answer.headers.starts_with(b"NATS/1.0 503") {
        return Err(Unanswered::NoResponders);
    }
    Ok(received(answer))
}

fn received(m: OwnedMessage) -> Message {
    Message { subject: m.subject, reply: m.reply, headers: m.headers, payload: m.payload }
}

/// Has what is published to `subject` also go to `to`, until the result is dropped.
pub fn tail(
    server: &Server,
    account: &str,
    subject: &str,
    to: mpsc::Sender<Message>,
) -> Option<Box<dyn Any + Send + Sync>> {
    let account = server.accounts.get(account)?;
    let (tx, mut rx) = mpsc::channel::<OwnedMessage>(TAILED);
    let subject = bytes::Bytes::copy_from_slice(subject.as_bytes());
    let inbox = Inbox::open(&account, subject, server.next_sub_id(), tx);
    tokio::spawn(async move {
        while let Some(m) = rx.recv().await {
            if to.send(received(m)).await.is_err() {
                return;
            }
        }
    });
    Some(Box::new(inbox))
}
