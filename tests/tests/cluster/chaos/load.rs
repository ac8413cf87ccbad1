//! The official client at work, at a pace that leaves the processor to the servers: publishers
//! that try again under the same id and a worker that acks, each through one server after another.

use super::rig::{STREAM, eventually};
use anyhow::{Result, ensure};
use async_nats::jetstream::consumer::PullConsumer;
use async_nats::{Client, HeaderMap, Subject, jetstream};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// The durable consumer.
pub const WORKER: &str = "worker";
/// Between two messages of a publisher.
const PACE: Duration = Duration::from_millis(60);
/// After so long a client turns to the next server.
const PATIENCE: Duration = Duration::from_secs(1);

/// Payloads by sequence.
pub type Messages = BTreeMap<u64, Bytes>;

/// What clients were told.
#[derive(Default)]
struct Ledger {
    acked: Messages,
    delivered: Messages,
    /// Sequences whose ack was confirmed.
    confirmed: BTreeSet<u64>,
    /// Publishers end with their next ack.
    is_over: bool,
}

/// See the module documentation.
#[derive(Default)]
pub struct Load {
    ledger: Arc<Mutex<Ledger>>,
    publishers: Vec<JoinHandle<()>>,
    worker: Option<JoinHandle<()>>,
    rounds: usize,
}

impl Load {
    /// Begins, or goes on after [`Load::finish`].
    pub fn start(&mut self, clients: &[Client]) {
        self.ledger.lock().unwrap().is_over = false;
        self.rounds += 1;
        for publisher in ["a", "b"] {
            let name = format!("{publisher}{}", self.rounds);
            self.publishers.push(tokio::spawn(publish(
                self.ledger.clone(),
                clients.to_vec(),
                name,
            )));
        }
        self.worker = Some(tokio::spawn(work(self.ledger.clone(), clients.to_vec())));
    }

    /// Waits until more messages are acknowledged than can have been under way.
    pub async fn goes_on(&self) {
        let acked = || self.ledger.lock().unwrap().acked.len();
        let before = acked();
        eventually(async || {
            ensure!(acked() >= before + 6, "publishes are not acknowledged");
            Ok(())
        })
        .await;
    }

    /// Lets publishers get their last acks and the worker all messages. Returns those.
    pub async fn finish(&mut self) -> Messages {
        self.ledger.lock().unwrap().is_over = true;
        let all = eventually(async || {
            ensure!(self.publishers.iter().all(JoinHandle::is_finished), "a publish gets no ack");
            let ledger = self.ledger.lock().unwrap();
            let missing = difference(&ledger.acked, &ledger.delivered);
            ensure!(missing.is_empty(), "acked and delivered messages differ in {missing:?}");
            Ok(ledger.acked.clone())
        })
        .await;
        for publisher in self.publishers.drain(..) {
            publisher.await.unwrap();
        }
        if let Some(worker) = self.worker.take() {
            worker.abort();
            assert!(worker.await.unwrap_err().is_cancelled(), "the worker has failed");
        }
        all
    }
}

/// The sequences in which two sets of messages differ.
pub fn difference(some: &Messages, others: &Messages) -> BTreeSet<u64> {
    let all = some.keys().chain(others.keys());
    all.filter(|seq| some.get(seq) != others.get(seq)).copied().collect()
}

async fn publish(ledger: Arc<Mutex<Ledger>>, clients: Vec<Client>, name: String) {
    let (mut number, mut last) = (0, 0);
    for client in clients.iter().cycle() {
        let js = jetstream::new(client.clone());
        for _ in 0..10 {
            sleep(PACE).await;
            let id = format!("{name}-{number}");
            let payload = Bytes::from(format!("{id} ").repeat(1 + number * 37 % 300));
            let mut headers = HeaderMap::new();
            headers.insert("Nats-Msg-Id", id.as_str());
            let sent = js.publish_with_headers(format!("orders.{name}"), headers, payload.clone());
            let Ok(Ok(ack)) = timeout(PATIENCE, async { sent.await?.await }).await else { break };
            let mut ledger = ledger.lock().unwrap();
            assert!(ack.sequence > last, "{id} is stored as {}, before {last}", ack.sequence);
            (number, last) = (number + 1, ack.sequence);
            assert!(ledger.acked.insert(last, payload).is_none(), "{last} is given out twice");
            if ledger.is_over {
                return;
            }
        }
    }
}

async fn work(ledger: Arc<Mutex<Ledger>>, clients: Vec<Client>) {
    for client in clients.iter().cycle() {
        // What is not acked comes again.
        let _ = timeout(2 * PATIENCE, fetch(&ledger, client)).await;
        sleep(4 * PACE).await;
    }
}

async fn fetch(ledger: &Mutex<Ledger>, client: &Client) -> Result<()> {
    let js = jetstream::new(client.clone());
    let consumer: PullConsumer = js.get_consumer_from_stream(WORKER, STREAM).await?;
    let confirmed = ledger.lock().unwrap().confirmed.clone();
    let mut batch = consumer.fetch().max_messages(200).messages().await?;
    let mut acks = Vec::new();
    while let Some(Ok(message)) = batch.next().await {
        let seq = message.info().unwrap().stream_sequence;
        assert!(!confirmed.contains(&seq), "{seq} comes again after its ack was confirmed");
        let before = ledger.lock().unwrap().delivered.insert(seq, message.payload.clone());
        assert!(before.is_none_or(|before| before == message.payload), "{seq} has changed");
        acks.extend(message.reply.clone().map(|subject| ack(ledger, client, seq, subject)));
    }
    join_all(acks).await;
    Ok(())
}

/// Not `double_ack`: a status such as "no responders" must not pass for a confirmation.
async fn ack(ledger: &Mutex<Ledger>, client: &Client, seq: u64, subject: Subject) {
    if client.request(subject, "+ACK".into()).await.is_ok_and(|answer| answer.status.is_none()) {
        ledger.lock().unwrap().confirmed.insert(seq);
    }
}
