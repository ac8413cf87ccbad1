//! Another program fills the disk, and goes away again.

use crate::common::{
    DEADLINE, api, call, connect, get, next, publish, state, stored, stream, until,
};
use async_nats::Client;
use gust_tests::process::Server;
use serde_json::{Value, json};
use std::time::Instant;

/// Nothing is left, and the server refuses publishes. Every one is answered.
async fn fill(server: &Server, c: &Client, acked: &mut Vec<u64>) {
    server.disk().fill().unwrap();
    let end = Instant::now() + DEADLINE;
    loop {
        let answer = publish(c, "b", &[], &"b".repeat(50_000)).await;
        assert!(Instant::now() < end, "the server does not notice the full disk");
        if answer["error"].is_null() {
            acked.push(answer["seq"].as_u64().unwrap());
        } else if answer["error"]["err_code"] == 10023 {
            return;
        } else {
            // A stream that has no files yet finds out before the server looks at the disk.
            assert!(answer.to_string().contains("No space left on device"), "{answer}");
        }
    }
}

/// What has to go on while it is full.
async fn works(server: &Server, c: &Client) {
    let (status, body) = get(server, "/healthz");
    assert_eq!(status, 503);
    assert!(body.contains("disk full"), "{body}");
    assert_eq!(get(server, "/healthz?js-enabled-only=true").0, 200, "a restart is no remedy");
    assert_eq!(get(server, "/healthz?js-started-only=true").0, 200, "it has started");
    let mut inbox = c.subscribe("pulled").await.unwrap();
    let pull = "$JS.API.CONSUMER.MSG.NEXT.A.w";
    c.publish_with_reply(pull, "pulled", "1".into()).await.unwrap();
    let message = next(&mut inbox).await;
    let ack = c.request(message.reply.unwrap(), "+ACK".into()).await.unwrap();
    assert!(ack.status.is_none(), "{ack:?}");
    let first = state(c, "A").await["first_seq"].as_u64().unwrap();
    api(c, "STREAM.MSG.DELETE.A", json!({ "seq": first })).await;
    assert_eq!(stored(c, "A", first).await, Err(10037));
    // More than the log had room for when the disk filled up.
    for _ in 0..4000 {
        api(c, "STREAM.PURGE.A", json!({ "filter": "nothing" })).await;
    }
}

async fn resumes(server: &Server, c: &Client, acked: &mut Vec<u64>) {
    let seq = until("publishing resumes", || async {
        publish(c, "b", &[], &"b".repeat(50_000)).await["seq"].as_u64().filter(|s| *s > 0)
    });
    acked.push(seq.await);
    assert_eq!(get(server, "/healthz").0, 200);
}

#[tokio::test]
async fn a_full_disk_is_survived_and_left() {
    let Some(mut server) = Server::on_small_disk(200).unwrap() else {
        gust_tests::skip("mounts of its own");
        return;
    };
    let c = connect(&server).await;
    for (name, subject) in [("A", "a"), ("B", "b"), ("C", "c")] {
        stream(&c, name, json!({ "subjects": [subject] })).await;
    }
    let consumer =
        json!({ "stream_name": "A", "config": { "durable_name": "w", "ack_policy": "explicit" } });
    api(&c, "CONSUMER.DURABLE.CREATE.A.w", consumer).await;
    for i in 0..20 {
        publish(&c, "a", &[], &format!("{i}")).await;
        publish(&c, "c", &[], &"c".repeat(500_000)).await;
    }
    let mut acked = Vec::new();
    fill(&server, &c, &mut acked).await;
    works(&server, &c).await;
    server.disk().make_room().unwrap();
    resumes(&server, &c, &mut acked).await;

    fill(&server, &c, &mut acked).await;
    server.kill_and_restart().unwrap();
    let c = connect(&server).await;
    works(&server, &c).await;
    // What a stream held is room for the others.
    assert_eq!(call(&c, "STREAM.DELETE.C", Value::Null).await["success"], true);
    server.disk().make_room().unwrap();
    resumes(&server, &c, &mut acked).await;

    fill(&server, &c, &mut acked).await;
    server.stop().unwrap();
    server.disk().make_room().unwrap();
    server.launch().unwrap();
    let c = connect(&server).await;
    for seq in acked {
        assert_eq!(stored(&c, "B", seq).await, Ok("b".repeat(50_000)), "{seq}");
    }
}

#[tokio::test]
async fn a_list_of_streams_that_cannot_be_written_is_told_of() {
    // A small disk, because the log is short there: it asks for the list soon.
    let Some(server) = Server::on_small_disk(200).unwrap() else {
        gust_tests::skip("mounts of its own");
        return;
    };
    let c = connect(&server).await;
    stream(&c, "S", json!({ "subjects": ["s"], "max_msgs": 1 })).await;
    let in_the_way = server.disk().path().join("jetstream/meta/new");
    std::fs::create_dir(&in_the_way).unwrap();
    let what = "the list of streams cannot be written";
    until("it is told", || async {
        assert!(publish(&c, "s", &[], &"s".repeat(500_000)).await["error"].is_null());
        let (status, body) = get(&server, "/healthz");
        (status == 503 && body.contains(what)).then_some(())
    })
    .await;
    assert!(server.log().contains(what));
    std::fs::remove_dir(&in_the_way).unwrap();
    until("it is written", || async { (get(&server, "/healthz").0 == 200).then_some(()) }).await;
}
