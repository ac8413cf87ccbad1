//! Reading from an MQTT client, and its first packet.

use super::connection::Published;
use super::error::End;
use super::publish::checked;
use crate::client::session::{Session, Stop};
use crate::clock;
use bytes::{Bytes, BytesMut};
use gust_edge::outbound::Pushed;
use gust_edge::reason::CloseReason;
use gust_mqtt::packet;
use gust_wire::connect::Connect;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Bytes read at once, which bounds the messages that are stored together.
const READ: usize = 32 * 1024;

/// Bytes from the client that are not handled yet: at most a packet and a read.
#[derive(Default)]
pub struct Input {
    pub bytes: BytesMut,
    /// Nothing follows them.
    pub ended: bool,
}

impl Input {
    /// Reads once, without waiting.
    pub fn read(&mut self, session: &mut Session) -> Result<(), CloseReason> {
        let mut buf = session.shard.take_read_buf(b"", READ);
        let read = session.inbound.read(&mut buf, READ)?;
        self.bytes.extend_from_slice(&buf);
        session.shard.put_read_buf(buf);
        if read.reply && session.client.out.wake() == Pushed::MustFlush {
            session.shard.touch(session.client.clone());
        }
        if read.bytes > 0 {
            session.shard.pace.read(read.bytes, read.more);
            session.client.last_activity.store(clock::now(), Relaxed);
        }
        self.ended |= read.ended;
        Ok(())
    }
}

/// What CONNECT asked for, without its credentials.
pub struct Asked {
    pub client_id: String,
    pub clean: bool,
    /// After so much silence the connection is closed.
    pub silence: Option<Duration>,
    pub will: Option<Published>,
}

/// Waits for CONNECT, at most the authorization timeout, and binds the client to its account.
pub async fn login(session: &mut Session, input: &mut Input) -> Result<Asked, End> {
    let client = session.client.clone();
    while packet::connect(&input.bytes)?.is_none() && !input.ended {
        session.signals(client.take_signals())?;
        tokio::select! {
            biased;
            () = client.signalled() => {}
            _ = session.inbound.readable() => input.read(session)?,
        }
        session.shard.others_first().await;
    }
    let chunk = std::mem::take(&mut input.bytes).freeze();
    let (connect, used) = packet::connect(&chunk)?.ok_or(CloseReason::ClientClosed)?;
    input.bytes.extend_from_slice(&chunk[used..]);
    let client_id = match connect.client_id {
        "" => session.shard.server.nuid(),
        id => id.to_owned(),
    };
    let presented = credentials(session, &connect);
    {
        let mut facts = client.facts.lock();
        facts.introduce(&presented, clock::now() - client.start);
        facts.present(&presented);
        facts.mqtt_client = client_id.as_str().into();
    }
    session.presented = Some(Box::new(presented));
    match session.decide() {
        Some(Stop::Close(reason)) => return Err(reason.into()),
        Some(Stop::Login(pending)) => session.settle(*pending).await?,
        _ => {}
    }
    let will = connect.will.map(|will| checked(session, &will, &chunk)).transpose()?;
    // The password is not to stay in memory with it.
    let will = will.map(|w| Published { payload: Bytes::copy_from_slice(&w.payload), ..w });
    let silence = Duration::from_millis(1500) * u32::from(connect.keep_alive_s);
    let silence = Some(silence).filter(|time| !time.is_zero());
    Ok(Asked { client_id, clean: connect.clean, silence, will })
}

/// MQTT has a name and a password; the password also stands for a token or a user JWT.
fn credentials(session: &Session, connect: &packet::Connect<'_>) -> Connect {
    let password = connect.password;
    let is_jwt = session.shard.server.rules.load().trust().is_some()
        && gust_account::jwt::decode::<gust_account::jwt::UserData>(password).is_ok();
    let mut presented = Connect {
        user: connect.user.to_owned(),
        pass: password.to_owned(),
        auth_token: password.to_owned(),
        // Any other password goes to the auth service of the `default_sentinel`.
        jwt: if is_jwt { password.to_owned() } else { String::new() },
        ..Connect::default()
    };
    if let Some(websocket) = &session.client.websocket {
        websocket.complete(&mut presented);
    }
    presented
}
