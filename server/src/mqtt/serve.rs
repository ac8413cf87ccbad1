//! The task of an MQTT connection. It does one thing at a time and reads nothing while it waits
//! for a stream, so a client cannot send faster than its messages are stored.

use super::connection::Connection;
use super::error::End;
use super::login::{Asked, Input, login};
use super::publish::Batch;
use super::streams;
use super::takeover::REFRESH;
use crate::client::Client;
use crate::client::session::{Opened, Session, open};
use crate::server::Server;
use crate::shard::Shard;
use crate::{clock, protocol_log, stats};
use bytes::Bytes;
use gust_edge::outbound::Flushed;
use gust_edge::reason::CloseReason;
use gust_mqtt::Ack;
use gust_mqtt::encode::{self, ReturnCode};
use gust_mqtt::packet::{self, Packet};
use gust_mqtt::streams::HEARTBEAT_NS;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// Acks that the consumer has not confirmed are sent again this often.
const RETRY: Duration = Duration::from_secs(2);
/// A consumer that is silent for so long counts as gone.
const CONSUMER_SILENCE: Duration = Duration::from_nanos(3 * HEARTBEAT_NS as u64);
/// Pause for a queue that is nearly full: the client's own while another thread writes it, or a
/// receiver's.
const STALL: Duration = Duration::from_millis(2);
/// How long a stop waits for wills: their streams may have lost their quorum.
const LAST_WILLS: Duration = Duration::from_secs(5);

/// Ends all MQTT connections before a stop, while streams and other servers still take their wills.
pub async fn close_all(server: &Server) {
    let mut left = server.clients.all();
    left.retain(|client| client.mqtt);
    left.iter().for_each(|client| client.close(CloseReason::ServerShutdown));
    let end = Instant::now() + LAST_WILLS;
    while !left.is_empty() {
        if Instant::now() >= end {
            return tracing::warn!(
                "{} MQTT connections still wait for their streams; their wills may be lost",
                left.len()
            );
        }
        sleep(Duration::from_millis(10)).await;
        left.retain(|client| server.clients.get(client.cid).is_some());
    }
}

/// Starts the task of a connection on which MQTT may begin.
pub fn begin(shard: &Rc<Shard>, client: Arc<Client>, opened: Opened) {
    let mut session = open(shard, client, opened);
    tokio::task::spawn_local(async move {
        let end = run(&mut session).await.unwrap_or_else(|refusal| {
            if let Some(code) = refusal.return_code() {
                session.client.out.push(|out| out.extend(encode::connack(code, false)));
            }
            refusal
        });
        if !matches!(end, End::Closed(_)) {
            tracing::error!("{} - MQTT connection closed: {end}", session.client.label());
        }
        if let (End::Store(_) | End::NoConsumer, Some(account)) = (&end, &session.account) {
            streams::doubt(account);
        }
        Box::pin(session.end(end.reason())).await;
    });
}

/// Why the connection ends; an error if it does so before CONNACK. What happens once, or only with
/// traffic, is boxed: an idle connection has no room for it.
async fn run(session: &mut Session) -> Result<End, End> {
    let mut input = Input::default();
    let Asked { client_id, clean, silence, will } = Box::pin(login(session, &mut input)).await?;
    let account = session.account.clone().ok_or(CloseReason::MissingAccount)?;
    let mut connection = Connection::new(session, account);
    let present = Box::pin(connection.claim(&client_id, clean)).await?;
    Box::pin(connection.resume()).await?;
    connection.send(&encode::connack(ReturnCode::Accepted, present));
    connection.session.client.last_activity.store(clock::now(), Relaxed);
    connection.will = will;
    let mut retry_at = Instant::now() + RETRY;
    let end = loop {
        if let Err(end) = Box::pin(connection.turn(&mut input, &mut retry_at)).await {
            break end;
        }
        if let Err(reason) = connection.wait(&mut input, silence, retry_at).await {
            break reason.into();
        }
    };
    Box::pin(connection.finish(&end)).await;
    Ok(end)
}

impl Connection<'_> {
    /// Does what can be done now.
    async fn turn(&mut self, input: &mut Input, retry_at: &mut Instant) -> Result<(), End> {
        self.session.signals(self.session.client.take_signals())?;
        if packet::next(&input.bytes, self.session.max_payload)?.is_some() {
            let (chunk, mut batch) = (std::mem::take(&mut input.bytes).freeze(), Batch::default());
            let used = self.packets(&chunk, &mut batch).await;
            // What came before DISCONNECT, or before a wrong packet, counts.
            if !matches!(used, Err(End::Store(_))) {
                self.commit(batch).await?;
            }
            input.bytes.extend_from_slice(&chunk[used?..]);
            self.session.client.last_activity.store(clock::now(), Relaxed);
        }
        if input.ended {
            return Err(CloseReason::ClientClosed.into());
        }
        if self.can_scan() && self.has_room() {
            self.scan().await?;
        }
        if self.scans.is_empty() {
            self.outlet.let_go(&self.store.shard);
        }
        self.take_mail();
        let now = Instant::now();
        if now >= *retry_at {
            *retry_at = now + RETRY;
            self.window.retry();
        }
        if self.consumer.as_ref().is_some_and(|c| now >= c.heard_at + CONSUMER_SILENCE) {
            return Err(End::NoConsumer);
        }
        if self.record.clean && now >= self.saved_at + REFRESH {
            self.write().await?;
        }
        self.save().await?;
        self.pump(true);
        if self.window.has_gap() {
            self.reset_consumer().await?;
        }
        if std::mem::take(&mut self.session.fullest) > self.store.shard.server.stall_at() {
            self.session.client.stalls.fetch_add(1, Relaxed);
            stats::add(&self.store.shard.stats.stalled_clients, 1);
            sleep(STALL).await;
        }
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Handles the whole packets of `chunk`; their bytes.
    async fn packets(&mut self, chunk: &Bytes, batch: &mut Batch) -> Result<usize, End> {
        let mut used = 0;
        while let Some((packet, n)) = packet::next(&chunk[used..], self.session.max_payload)? {
            used += n;
            if protocol_log::is_on() {
                protocol_log::packet(
                    &self.store.shard.server,
                    &self.session.client,
                    "<<-",
                    &packet,
                );
            }
            if matches!(packet, Packet::Subscribe(..) | Packet::Unsubscribe(..)) {
                self.commit(std::mem::take(batch)).await?;
                // Each takes time, in which others have their turn and rules may change.
                tokio::task::yield_now().await;
                self.session.signals(self.session.client.take_signals())?;
            }
            match packet {
                Packet::Publish(publish) => self.publish(&publish, chunk, batch)?,
                Packet::Ack(Ack::Pubrel, id) => {
                    self.changed |= self.record.release(id);
                    batch.answers.extend(encode::ack(Ack::Pubcomp, id));
                }
                Packet::Ack(ack, id) => self.window.answered(ack, id),
                Packet::Subscribe(id, asked) => Box::pin(self.subscribe(id, &asked)).await?,
                Packet::Unsubscribe(id, asked) => Box::pin(self.unsubscribe(id, &asked)).await?,
                Packet::Ping => batch.answers.extend(encode::PINGRESP),
                Packet::Disconnect => {
                    self.will = None;
                    return Err(CloseReason::ClientClosed.into());
                }
            }
        }
        Ok(used)
    }

    /// Waits until there is something to do, and reads if that is it.
    async fn wait(
        &mut self,
        input: &mut Input,
        silence: Option<Duration>,
        retry_at: Instant,
    ) -> Result<(), CloseReason> {
        self.store.rest();
        let (client, now) = (self.session.client.clone(), Instant::now());
        let blocked = client.out.blocked_since().is_some();
        let has_more = self.can_scan() || (self.scans.is_empty() && self.window.can_send());
        let quiet = (clock::now() - client.last_activity.load(Relaxed)).max(0) as u64;
        let left = silence.map(|most| most.saturating_sub(Duration::from_nanos(quiet)));
        let times = [
            left.map(|left| now + left),
            (has_more && !blocked).then_some(now + STALL),
            self.window.is_busy().then_some(retry_at),
            self.consumer.as_ref().map(|c| c.heard_at + CONSUMER_SILENCE),
            self.record.clean.then_some(self.saved_at + REFRESH),
        ];
        let due = times.into_iter().flatten().min();
        tokio::select! {
            biased;
            () = client.signalled() => {}
            writable = self.session.inbound.writable(), if blocked => {
                if writable.is_err() || client.out.flush(true) == Flushed::Failed {
                    return Err(CloseReason::WriteError);
                }
            }
            _ = self.session.inbound.readable() => input.read(self.session)?,
            // Behind reading: the client may have spoken while this task waited for a stream.
            () = async {}, if left == Some(Duration::ZERO) => {
                stats::add(&self.store.shard.stats.stale_connections, 1);
                return Err(CloseReason::StaleConnection);
            }
            () = async {}, if has_more && self.has_room() => {}
            () = self.mailbox.filled() => {}
            () = sleep_until(due.unwrap_or(now)), if due.is_some() => {}
        }
        Ok(())
    }

    /// Publishes the will, and leaves the session.
    async fn finish(&mut self, end: &End) {
        let client = self.session.client.clone();
        client.out.close();
        self.outlet.let_go(&self.store.shard);
        // After a failure nobody knows which record is stored.
        let is_true = !matches!(end, End::Store(_)) && self.save().await.is_ok();
        if is_true {
            self.pump(false);
        }
        if let Err(e) = self.publish_will().await {
            tracing::error!("{} - its will was not stored: {e}", client.label());
        }
        if is_true && let Err(e) = self.give_up().await {
            tracing::debug!("{} - its MQTT session was not closed: {e}", client.label());
        }
        self.take_mail();
        for successor in &self.successors {
            self.store.tell(successor, b"", b"", b"");
        }
    }
}
