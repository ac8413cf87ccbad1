//! Making the streams of an account when its first MQTT client comes.

use super::store::{Store, StoreError};
use crate::account::AccountState;
use gust_jetstream::error::code;
use gust_mqtt::streams::{MESSAGES, RETAINED, SESSIONS, Stream, amend};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::Mutex;
use tokio::time::timeout;

/// Sessions with stored messages in an account that has no limit of consumers. The server's
/// default for a stream is not meant for a consumer for each device.
const MAX_CONSUMERS: i64 = 1_000_000;

/// Kept with an account.
#[derive(Default)]
struct Streams {
    exist: AtomicBool,
    /// Of the clients that come at once, one looks.
    looking: Mutex<()>,
}

/// Sees to it that the streams exist and fit.
pub async fn ensure(store: &mut Store) -> Result<(), StoreError> {
    let account = store.account.clone();
    let streams: &Streams = account.extensions.get();
    // Who waits too long looks too, and so has an error of its own to tell.
    let _looking = timeout(store.timeout, streams.looking.lock()).await;
    if !streams.exist.load(Relaxed) {
        for stream in [SESSIONS, MESSAGES, RETAINED] {
            ensure_one(store, stream).await?;
        }
        streams.exist.store(true, Relaxed);
    }
    Ok(())
}

/// Something failed, perhaps because a stream was deleted: the next client looks again.
pub fn doubt(account: &AccountState) {
    account.extensions.get::<Streams>().exist.store(false, Relaxed);
}

async fn ensure_one(store: &mut Store, stream: Stream) -> Result<(), StoreError> {
    let (name, needs) = (stream.name, stream.needs(&store.domain));
    match store.api(&format!("STREAM.INFO.{name}"), &Value::Null).await {
        Ok(mut info) => {
            if amend(&mut info["config"], &needs) {
                store.api(&format!("STREAM.UPDATE.{name}"), &info["config"]).await?;
            }
            return Ok(());
        }
        Err(e) if e.is(code::STREAM_NOT_FOUND) => {}
        Err(e) => return Err(e),
    }
    let mut config = json!({ "name": name, "storage": "file", "num_replicas": replicas(store) });
    amend(&mut config, &needs);
    let is_limited = store.account.jetstream.limits().is_some_and(|l| l.max_consumers > 0);
    if stream == MESSAGES && !is_limited {
        config["max_consumers"] = MAX_CONSUMERS.into();
    }
    match store.api(&format!("STREAM.CREATE.{name}"), &config).await {
        // Another server was faster.
        Err(e) if e.is(code::STREAM_NAME_EXIST) => Ok(()),
        made => made.map(drop),
    }
}

/// Members that are away count too: a stream does not get fewer replicas for good because of them.
fn replicas(store: &Store) -> i64 {
    let server = &store.shard.server;
    let own = server.jetstream.get().filter(|js| js.stores.domain == store.domain);
    match (server.options.load().mqtt.stream_replicas, own) {
        (configured @ 1.., _) => configured,
        (_, Some(js)) => js.assets.servers().len().clamp(1, 3) as i64,
        (_, None) => 1,
    }
}
