//! Somebody removes or moves files of the store while the server runs. The files that are
//! open take writes as before, so nothing fails by itself.

use crate::common::{call, connect, get, publish, start, stream, until};
use async_nats::{Client, Request};
use serde_json::json;
use std::fs;
use std::time::Duration;

/// Why a publish is refused, if it is.
async fn refusal(c: &Client, subject: &'static str) -> Option<String> {
    // Nobody knows what became of one that was under way, so it has no answer.
    let request = Request::new().payload("x".into()).timeout(Some(Duration::from_secs(1)));
    let answer = c.send_request(subject, request).await.ok()?;
    let ack: serde_json::Value = serde_json::from_slice(&answer.payload).unwrap();
    ack["error"]["description"].as_str().map(ToOwned::to_owned)
}

#[tokio::test]
async fn a_stream_whose_files_are_gone_stops_alone() {
    let server = start();
    let c = connect(&server).await;
    for name in ["S", "T", "UNUSED"] {
        stream(&c, name, json!({ "subjects": [name] })).await;
    }
    for name in ["S", "T"] {
        assert_eq!(publish(&c, name, &[], "x").await["seq"], 1);
    }
    fs::remove_dir_all(server.store.join("jetstream/$G/streams/S")).unwrap();
    let why = until("publishes are refused", || refusal(&c, "S")).await;
    assert!(why.contains("streams/S/") && why.contains("removed or moved"), "{why}");
    let (status, body) = get(&server, "/healthz");
    assert!(status == 503 && body.contains(&why), "{body}");
    assert_eq!(publish(&c, "T", &[], "x").await["seq"], 2);
    assert_eq!(publish(&c, "UNUSED", &[], "x").await["seq"], 1);
    // Who deletes it is well again.
    call(&c, "STREAM.DELETE.S", json!(null)).await;
    assert_eq!(get(&server, "/healthz").0, 200);
}

#[tokio::test]
async fn nothing_is_acknowledged_once_the_store_is_gone() {
    // With what is put in its place, as by a mount or a careless restore.
    for (part, replaced) in [("", false), ("", true), ("wal", false), ("wal/0", true)] {
        let what = format!("{part:?}, replaced: {replaced}");
        let server = start();
        let c = connect(&server).await;
        stream(&c, "S", json!({ "subjects": ["s"] })).await;
        stream(&c, "M", json!({ "subjects": ["m"], "storage": "memory" })).await;
        assert_eq!(publish(&c, "s", &[], "x").await["seq"], 1);
        let place = server.store.join("jetstream").join(part);
        fs::rename(&place, server.dir().join("away")).unwrap();
        if replaced {
            crate::damage::copy(&server.dir().join("away"), &place);
        }
        let refused = until("publishes are refused and told why", || async {
            // Before somebody looked, the log may only have found no place to grow.
            refusal(&c, "s").await.filter(|why| why.contains("removed, moved"))
        });
        let why = refused.await;
        assert!(why.contains("restart"), "{what}: {why}");
        let (status, body) = get(&server, "/healthz");
        assert!(status == 503 && body.contains(&why), "{what}: {body}");
        assert!(server.log().contains(&why), "{what}");
        // A restart by a watchdog would hide it.
        assert_eq!(get(&server, "/healthz?js-enabled-only=true").0, 200, "{what}");
        let made = call(&c, "STREAM.CREATE.T", json!({ "name": "T", "subjects": ["t"] })).await;
        assert!(made["error"]["description"].as_str().unwrap().contains("removed"), "{made}");
        let purged = call(&c, "STREAM.PURGE.S", json!({})).await;
        assert!(purged["error"]["description"].as_str().unwrap().contains("removed"), "{purged}");
        assert_eq!(publish(&c, "m", &[], "x").await["seq"], 1, "{what}: memory needs no files");
    }
}
