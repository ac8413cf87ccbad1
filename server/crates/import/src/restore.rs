//! Gives a stream to a server by `$JS.API.STREAM.RESTORE`.

use crate::{Error, Stream};
use gust_jetstream::api::request::RestoreRequest;
use gust_jetstream::json::to_bytes;
use gust_jetstream::snapshot::{CREATED_HEADER, Format, SnapshotWriter};
use gust_jetstream::stream::headers;
use gust_jetstream::time::Time;
use gust_storage::record::MessageView;
use serde_json::Value;

/// Most bytes of a request.
const CHUNK: usize = 512 << 10;

/// The server that gets the streams.
pub trait Target {
    /// Gets ready for a stream of `account`, or says why it cannot.
    fn begin(&mut self, account: &str) -> Result<(), String>;
    /// The payload of the answer to a request in `account`, or why there is none. `headers`
    /// is a header block or empty.
    fn request(
        &mut self,
        account: &str,
        subject: &str,
        headers: &[u8],
        body: &[u8],
    ) -> Result<Vec<u8>, String>;
    /// Most bytes that a request may have.
    fn max_payload(&self) -> usize;
    /// Whether streams can have several replicas there.
    fn is_clustered(&self) -> bool;
}

/// How an import of a stream ended well.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The stream is durable in the target.
    Imported,
    /// The target has it from an earlier import.
    Present,
}

/// Restores `stream` in `target`, as a whole or not at all, and adds what differs there to its
/// notes. Fails if the target refuses it or has another stream of that name.
pub fn restore(stream: &mut Stream<'_>, target: &mut dyn Target) -> Result<Outcome, Error> {
    let (account, name) = (stream.keys.account, stream.config.name.clone());
    target.begin(account).map_err(Error::Target)?;
    if !target.is_clustered() {
        unreplicate(stream);
    }
    let created = stream.created.nanos().to_string();
    let headers = headers::add(b"", CREATED_HEADER, created.as_bytes());
    let chunk = target.max_payload().saturating_sub(headers.len()).clamp(1, CHUNK);
    let mut ask = |subject: &str, body: &[u8]| {
        target.request(account, subject, &headers, body).map_err(Error::Target)
    };
    if let Ok(info) = answer(&ask(&format!("$JS.API.STREAM.INFO.{name}"), b"")?) {
        return compare(stream, &info);
    }
    stream.state.consumer_count = stream.consumers.len() as i64;
    let request = RestoreRequest { config: stream.config.clone(), state: stream.state.clone() };
    let begun = answer(&ask(&format!("$JS.API.STREAM.RESTORE.{name}"), &to_bytes(&request))?)?;
    let subject = begun["deliver_subject"].as_str().unwrap_or_default();
    let mut writer =
        SnapshotWriter::new(Format::Archive, &stream.config, Time::ZERO, &stream.state, chunk, 0);
    // After each block, however little it had: a server gives up on a silent client.
    let mut send = |writer: &mut SnapshotWriter| {
        writer.flush().chunks(chunk).try_for_each(|piece| match ask(subject, piece)?.as_slice() {
            [] => Ok(()),
            refusal => Err(Error::Target(String::from_utf8_lossy(refusal).into_owned())),
        })
    };
    for consumer in stream.consumers.values() {
        writer.consumer(&consumer.name, &consumer.config, Time::ZERO, consumer.state.as_ref());
    }
    stream.messages(|messages| {
        for m in messages {
            let (subject, headers, payload) = (&m.subject[..], &m.headers[..], &m.payload[..]);
            writer.message(&MessageView { seq: m.seq, ts: m.ts, subject, headers, payload });
        }
        send(&mut writer)
    })?;
    writer.finish(stream.state.last_seq, stream.state.last_ts.nanos());
    send(&mut writer)?;
    let kept = answer(&ask(subject, b"")?)?["state"]["messages"].as_u64().unwrap_or_default();
    if let removed @ 1.. = stream.state.messages.saturating_sub(kept) {
        stream.notes.push(format!("the stream's limits and retention removed {removed} of them"));
    }
    Ok(Outcome::Imported)
}

fn unreplicate(stream: &mut Stream<'_>) {
    if let replicas @ 2.. = std::mem::replace(&mut stream.config.num_replicas, 1) {
        stream.notes.push(format!("it had {replicas} replicas; on a single server it has one"));
        stream.consumers.values_mut().for_each(|consumer| consumer.config.num_replicas = 0);
    }
}

/// Tells what an earlier import left from a stream that, say, an application has made meanwhile.
fn compare(stream: &Stream<'_>, info: &Value) -> Result<Outcome, Error> {
    let (here, there) = (&stream.state, &info["state"]);
    let created = info["created"].as_str().and_then(Time::parse);
    if created == Some(stream.created) && there["last_seq"] == here.last_seq {
        return check_replicas(info).map(|()| Outcome::Present);
    }
    Err(Error::Target(format!(
        "the server has another stream of this name (last sequence {}, here \
         {}); it is left as it is, delete it to import this one",
        there["last_seq"], here.last_seq
    )))
}

/// Fails for a stream that has fewer replicas than it is to have, unless it is getting them.
fn check_replicas(info: &Value) -> Result<(), Error> {
    let cluster = &info["cluster"];
    let wanted = info["config"]["num_replicas"].as_u64().unwrap_or(1);
    let has = cluster["replicas"].as_array().map_or(0, Vec::len) as u64 + 1;
    if has >= wanted || cluster["desired"].is_object() {
        return Ok(());
    }
    Err(Error::Target(format!(
        "the server has it from an earlier import, but with {has} of {wanted} replicas; see that \
         enough servers fit it, then delete it and repeat the import"
    )))
}

fn answer(body: &[u8]) -> Result<Value, Error> {
    let answer: Value = serde_json::from_slice(body)
        .map_err(|e| Error::Target(format!("the server's answer is not JSON: {e}")))?;
    match answer["error"]["description"].as_str() {
        Some(why) => {
            let code = &answer["error"]["err_code"];
            Err(Error::Target(format!("the server refuses it: {why} ({code})")))
        }
        None => Ok(answer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_stream_is_there_when_it_has_its_replicas_or_is_getting_them() {
        let check = |wanted: u64, cluster: Value| {
            check_replicas(&json!({ "config": { "num_replicas": wanted }, "cluster": cluster }))
        };
        assert!(check(1, Value::Null).is_ok());
        assert!(check(3, json!({ "leader": "a", "replicas": [{}, {}] })).is_ok());
        assert!(check(3, json!({ "leader": "a", "desired": {} })).is_ok());
        let why = check(3, json!({ "leader": "a" })).unwrap_err().to_string();
        assert!(why.contains("1 of 3 replicas"), "{why}");
    }
}
