//! `$SYS.DEBUG.SUBSCRIBERS` and `$SYS.REQ.ACCOUNT.NSUBS`: how many clients would
//! get a message.

use super::request::text;
use crate::account::AccountState;
use crate::deliver::{Message, OwnedMessage};
use crate::server::Server;
use crate::subscription::{Inbox, Subscription};
use gust_interest::MatchResult;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// How long the other servers have to count.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Answers `subject [queue]` for one account, with those of all servers.
pub async fn debug(server: &Arc<Server>, account: &AccountState, request: &[u8]) -> usize {
    let request = String::from_utf8_lossy(request);
    let mut words = request.split_whitespace();
    let (subject, queue) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let others = server.others();
    let here = count(account, subject, queue);
    if others == 0 {
        return here;
    }
    let question = json!({ "acc": account.name, "subject": subject, "queue": queue });
    // This server answers as well.
    ask(server, question.to_string(), others + 1).await.max(here)
}

/// The sum of the numbers that so many servers answer.
async fn ask(server: &Arc<Server>, question: String, servers: usize) -> usize {
    let (tx, mut rx) = mpsc::channel::<OwnedMessage>(servers);
    let system = server.system_account().clone();
    let inbox = Inbox::open(&system, server.inbox(), server.next_sub_id(), tx);
    let reply = inbox.subject().clone();
    let asked = server.call(0, move |shard| {
        let to = b"$SYS.REQ.ACCOUNT.NSUBS";
        shard.publish(&system, to, &Message::request(to, &reply, b"", question.as_bytes()), b"")
    });
    asked.await;
    let (end, mut sum) = (Instant::now() + TIMEOUT, 0);
    for _ in 0..servers {
        let Ok(Some(answer)) = timeout_at(end, rx.recv()).await else { break };
        sum += serde_json::from_slice(&answer.payload).unwrap_or(0);
    }
    sum
}

/// Answers the form servers ask each other in; silent about an unknown account.
pub fn of_account(server: &Server, o: &Value) -> Option<usize> {
    let account = server.accounts.get(text(o, "acc"))?;
    let a_text = |key: &str| o[key].is_null() || o[key].is_string();
    if !a_text("subject") || !a_text("queue") {
        return None;
    }
    Some(count(&account, text(o, "subject"), text(o, "queue")))
}

/// Subscriptions of clients that match a literal subject, or that lie within a
/// wildcard one; of one queue group, if one is named.
fn count(account: &AccountState, subject: &str, queue: &str) -> usize {
    let (subject, queue) = (subject.as_bytes(), queue.as_bytes());
    if subject.is_empty() {
        return 0;
    }
    let counts = |sub: &Arc<Subscription>| {
        sub.client().is_some() && (queue.is_empty() || *sub.queue == *queue)
    };
    let interest = account.interest.read();
    if gust_subject::has_wildcards(subject) {
        let mut n = 0;
        interest.for_each(|found| {
            let sub = found.value;
            if gust_subject::subset(&sub.subject, subject) && counts(sub) {
                n += 1;
            }
        });
        return n;
    }
    let mut found = MatchResult::default();
    interest.matches(subject, &mut found);
    let queues = found.queues.iter().flat_map(|group| &group.members);
    found.plain.iter().chain(queues).filter(|s| counts(s)).count()
}
