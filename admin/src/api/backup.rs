//! Backup and restore of a stream, by JetStream's own requests and in the format of the `nats`
//! tool. Both pass through in pieces: a backup is never in memory as a whole.

use super::jetstream::{Review, ask, missing_account, stream_names, token};
use super::streams::names;
use super::{Call, Outcome, done, json};
use crate::audit::Entry;
use crate::control::Message;
use crate::http::{Reply, Response, header};
use crate::problem::{Kind, Problem};
use bytes::Bytes;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::sync::mpsc;

/// Bytes of a piece, and pieces under way.
const CHUNK: usize = 128 << 10;
const WINDOW: usize = 16;
/// Longest wait for JetStream, ms.
const WAIT: u64 = 60_000;

fn told(call: &Call, action: &'static str, said: &str) {
    let (account, name) = (call.params[0].clone(), &call.params[1]);
    let (object, text) = (format!("stream {name}"), format!("{said} stream {name} in {account}"));
    call.note(Entry { action, object, account, text, changes: Vec::new() });
}

/// `GET …/streams/{s}/backup`
pub async fn download(call: Call) -> Outcome {
    let (account, name) = names(&call)?;
    let inbox = format!("_INBOX.{}", crate::session::secret());
    let (tx, chunks) = mpsc::channel(WINDOW);
    let listening =
        call.plane.control.tail(account, &inbox, tx).ok_or_else(|| missing_account(account))?;
    let request =
        json!({ "deliver_subject": inbox, "chunk_size": CHUNK, "window_size": CHUNK * WINDOW });
    ask(&call, account, &format!("STREAM.SNAPSHOT.{name}"), &request).await?;
    told(&call, "backup", "Began a backup of");
    let (out, more) = mpsc::channel(1);
    tokio::spawn(async move {
        if pass_on(&call, chunks, &out).await.is_none() {
            let _ = out.send(Bytes::new()).await;
        }
        drop(listening);
    });
    let file = header::HeaderValue::from_static("attachment; filename=\"stream.tar.s2\"");
    let reply =
        Reply::new(200, "application/octet-stream", "").with(header::CONTENT_DISPOSITION, file);
    Ok(Response { reply, more: Some(more) })
}

/// `None`: it did not come to its end.
async fn pass_on(
    call: &Call,
    mut chunks: mpsc::Receiver<Message>,
    out: &mpsc::Sender<Bytes>,
) -> Option<()> {
    loop {
        let chunk =
            tokio::time::timeout(Duration::from_millis(WAIT), chunks.recv()).await.ok()??;
        if chunk.payload.is_empty() {
            let status = chunk.headers.strip_prefix(b"NATS/1.0 ");
            return status.is_none_or(|status| status.starts_with(b"204")).then_some(());
        }
        out.send(chunk.payload).await.ok()?;
        if !chunk.reply.is_empty() {
            let ack = Message { subject: chunk.reply, ..Message::default() };
            call.plane.control.publish(&call.params[0], ack).await?;
        }
    }
}

/// `POST …/actions/restore`, with `backup.json`.
pub async fn restore(call: Call) -> Outcome {
    let ((account, name), body) = (names(&call)?, call.body::<Value>()?);
    if body["config"]["name"] != name {
        return Err(Problem::invalid(format!(
            "The body has to be the backup.json of a stream {name}"
        )));
    }
    if stream_names(&call.plane, account).iter().any(|known| known == name) {
        return Err(Problem::new(
            Kind::NameInUse,
            format!(
                "{account} has a stream {name}: delete it first, or restore into another account"
            ),
        ));
    }
    if call.is_rehearsal() {
        let checked = call.plane.control.check_stream(account, name, &body["config"]).await;
        let error = checked.as_ref().err().map(Problem::jetstream);
        return Review { error, result: checked.unwrap_or_default(), ..Review::default() }.answer();
    }
    let request = json!({ "config": body["config"], "state": body["state"] });
    let answer = ask(&call, account, &format!("STREAM.RESTORE.{name}"), &request).await?;
    let id = answer["deliver_subject"].as_str().and_then(|subject| subject.rsplit('.').next());
    Ok(json(202, &json!({ "id": id })))
}

/// `PUT …/restore/{id}`
pub async fn upload(call: Call) -> Outcome {
    let ((account, name), body) = (names(&call)?, &call.request.body);
    let subject =
        Bytes::from(format!("$JS.SNAPSHOT.RESTORE.{name}.{}", token("restore", &call.params[2])?));
    for at in (0..body.len().max(1)).step_by(CHUNK) {
        let payload = body.slice(at..body.len().min(at + CHUNK));
        let chunk = Message { subject: subject.clone(), payload, ..Message::default() };
        let over = |_| {
            Problem::missing(format!(
                "This restore of {name} is over; it ends after 5 s without a part. Begin again"
            ))
        };
        let answer = call.plane.control.ask(account, chunk, WAIT).await.map_err(over)?;
        if let Some(error) =
            serde_json::from_slice::<Value>(&answer.payload).unwrap_or_default().get("error")
        {
            return Err(Problem::jetstream(error));
        }
    }
    if body.is_empty() {
        call.plane.tracker.forget();
        told(&call, "restore", "Restored");
    }
    Ok(done())
}
