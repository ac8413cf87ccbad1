//! The documents of the monitoring endpoints.

use crate::common::{
    Raw, api, configured, connect, doc, get, login, next, publish, start, stream, sync, until,
};
use serde_json::{Value, json};

#[tokio::test]
async fn connections_and_subscriptions_are_shown() {
    let server = start();
    let c = connect(&server).await;
    let mut sub = c.subscribe("mon.*").await.unwrap();
    for _ in 0..3 {
        c.publish("mon.x", "12345".into()).await.unwrap();
        next(&mut sub).await;
    }
    let varz = doc(&server, "/varz");
    assert_eq!(
        (&varz["connections"], &varz["in_msgs"], &varz["out_msgs"]),
        (&json!(1), &json!(3), &json!(3))
    );
    assert_eq!((&varz["in_bytes"], &varz["version"]), (&json!(15), &json!("2.15.1")));
    let mut raw = Raw::connect(&server, r#"{"verbose":false,"name":"bare","lang":"raw"}"#);
    raw.send("SUB deep.> q 9\r\n");
    raw.sync();
    let connz = doc(&server, "/connz?subs=detail");
    assert_eq!(connz["num_connections"], 2);
    let rows = connz["connections"].as_array().unwrap();
    let bare = rows.iter().find(|r| r["name"] == "bare").unwrap();
    assert_eq!((&bare["lang"], &bare["subscriptions"]), (&json!("raw"), &json!(1)));
    let detail = &bare["subscriptions_list_detail"][0];
    assert_eq!((&detail["subject"], &detail["qgroup"]), (&json!("deep.>"), &json!("q")));
    let cid = bare["cid"].as_u64().unwrap();
    assert_eq!(doc(&server, &format!("/connz?cid={cid}"))["connections"][0]["name"], "bare");
    let subsz = doc(&server, "/subsz?subs=1&test=deep.a.b");
    assert!(subsz["num_matches"].as_u64().unwrap() >= 3, "{subsz}");
    assert!(subsz["num_cache"].as_u64().unwrap() >= 1, "{subsz}");
    let list = subsz["subscriptions_list"].as_array().unwrap();
    assert!(list.iter().any(|s| s["subject"] == "deep.>"), "{subsz}");
    // connz measured the round trip: an unread PING would make it a reset.
    raw.sync();
    drop(raw);
    until("it is closed", || async {
        let closed = doc(&server, "/connz?state=closed");
        let rows = closed["connections"].as_array()?;
        let row = rows.iter().find(|r| r["name"] == "bare")?;
        assert_eq!(row["reason"], "Client Closed");
        Some(())
    })
    .await;
    assert_eq!(get(&server, "/nothing").0, 404);
}

/// A subscription that had all it asked for is not counted any more, although the
/// client says nothing further.
#[test]
fn used_up_subscriptions_are_gone_at_once() {
    let server = start();
    let connect = r#"{"verbose":false,"headers":true,"no_responders":true,"name":"one"}"#;
    let mut raw = Raw::connect(&server, connect);
    let before = doc(&server, "/varz")["subscriptions"].clone();
    raw.send("SUB a 1\r\nUNSUB 1 1\r\nPUB a 1\r\nx\r\n");
    raw.expect(&["MSG a 1 1", "x"]);
    // The answer that nobody is there counts as well.
    raw.send("SUB in 2\r\nUNSUB 2 1\r\nPUB nobody in 0\r\n\r\n");
    assert!(raw.line().starts_with("HMSG in 2 "));
    let one = &doc(&server, "/connz?subs=1")["connections"][0];
    assert_eq!((&one["subscriptions"], &one["subscriptions_list"]), (&json!(0), &Value::Null));
    assert_eq!(doc(&server, "/varz")["subscriptions"], before);
}

#[tokio::test]
async fn jetstream_is_shown_and_healthy() {
    let server = start();
    let c = connect(&server).await;
    stream(&c, "J", json!({ "subjects": ["j"] })).await;
    for _ in 0..4 {
        publish(&c, "j", &[], "x").await;
    }
    let config =
        json!({ "stream_name": "J", "config": { "durable_name": "d", "ack_policy": "explicit" } });
    api(&c, "CONSUMER.DURABLE.CREATE.J.d", config).await;
    let jsz = doc(&server, "/jsz?acc=$G&streams=1&consumers=1&config=1");
    assert_eq!(
        (&jsz["streams"], &jsz["consumers"], &jsz["messages"]),
        (&json!(1), &json!(1), &json!(4))
    );
    let detail = &jsz["account_details"][0]["stream_detail"][0];
    assert_eq!((&detail["name"], &detail["state"]["messages"]), (&json!("J"), &json!(4)));
    assert_eq!(detail["consumer_detail"][0]["name"], "d");
    for path in
        ["/healthz", "/healthz?js-enabled-only=1", "/healthz?account=$G&stream=J&consumer=d"]
    {
        assert_eq!(doc(&server, path)["status"], "ok", "{path}");
    }
    assert_eq!(get(&server, "/healthz?account=$G&stream=NONE").0, 404);
    assert_eq!(get(&server, "/healthz?stream=J").0, 400);
    let accounts = doc(&server, "/accountz");
    assert!(accounts["accounts"].as_array().unwrap().contains(&json!("$G")));
    assert_eq!(doc(&server, "/accountz?acc=$G")["account_detail"]["account_name"], "$G");
    let (status, metrics) = get(&server, "/metrics");
    assert_eq!(status, 200);
    assert!(metrics.contains("gust_connections_total 1"), "{metrics}");
    for line in metrics.lines().filter(|l| !l.starts_with('#') && !l.is_empty()) {
        let value = line.rsplit(' ').next().and_then(|v| v.parse::<f64>().ok());
        assert!(value.is_some(), "no sample: {line:?}");
    }
    for sample in [
        "gust_max_connections 65536",
        "gust_jetstream_api_errors_total 0",
        "gust_js_publish_seconds_count 4",
        "gust_js_ack_seconds_count 0",
        "gust_js_redeliveries_total 0",
        "gust_disk_size_bytes ",
        "gnatsd_varz_max_connections{server_id=",
        "gnatsd_varz_jetstream_stats_api_total{server_id=",
    ] {
        assert!(metrics.lines().any(|l| l.starts_with(sample)), "{sample}: {metrics}");
    }
}

#[tokio::test]
async fn the_promise_of_an_ack_and_who_leads_are_shown() {
    let server = start();
    let c = connect(&server).await;
    stream(&c, "J", json!({ "subjects": ["j"] })).await;
    let plain = doc(&server, "/jsz");
    assert_eq!(
        (&plain["config"]["sync_always"], &plain["streams_leader"]),
        (&json!(true), &json!(null))
    );
    assert_eq!(plain["config"]["sync_interval"], 120_000_000_000_i64);
    let raft = doc(&server, "/jsz?raft=true");
    assert_eq!((&raft["streams_leader"], &raft["consumers_leader"]), (&json!(1), &json!(0)));
}

#[test]
fn odd_paths_lead_to_the_clean_one() {
    let server = start();
    for path in ["//varz", "/./varz", "/nothing/../varz"] {
        assert_eq!(get(&server, path).0, 307, "{path}");
    }
    let (status, page) = get(&server, "/");
    assert_eq!(status, 200);
    let name = doc(&server, "/varz")["server_name"].as_str().unwrap().to_owned();
    for part in [name.as_str(), "Gust ", "Healthy"] {
        assert!(page.contains(part), "{part}: {page}");
    }
}

#[test]
fn health_needs_jetstream_only_where_it_is_configured() {
    let server = configured("ping_interval: \"1m\"\n");
    assert_eq!(get(&server, "/healthz").0, 200);
    assert_eq!(get(&server, "/healthz?js-enabled-only=1").0, 200);
}

/// Somebody who configured other servers must not find out by lost messages that they
/// are not there.
#[tokio::test]
async fn a_server_that_was_to_have_others_is_not_healthy_alone() {
    let links = [("gateway", "gateway { gateways: [{ name: B, url: \"nats://b:1\" }] }")];
    for (name, text) in links {
        let server = configured(text);
        let client = connect(&server).await;
        sync(&client).await;
        let (status, body) = get(&server, "/healthz");
        assert_eq!(status, 503, "{body}");
        assert!(body.contains(&format!("{name} is configured")), "{body}");
        assert!(server.log().contains(&format!("[ERR] {name} is configured")));
        // Orchestrators ask these to decide about traffic and restarts.
        for probe in ["js-server-only=true", "js-enabled-only=true", "js-started-only=true"] {
            assert_eq!(get(&server, &format!("/healthz?{probe}")).0, 200, "{name}: {probe}");
        }
        let details: Value =
            serde_json::from_str(&get(&server, "/healthz?details=true").1).unwrap();
        assert_eq!(details["errors"][0]["type"], "CONNECTION", "{details}");
    }
}

#[tokio::test]
async fn traffic_is_counted_per_account() {
    let server = configured(
        "accounts { A { users: [{user: a, password: p}] }, B { users: [{user: b, password: p}] } }\n",
    );
    let a = login(&server, "a", "p").await;
    let mut sub = a.subscribe("x").await.unwrap();
    for _ in 0..5 {
        a.publish("x", "1234".into()).await.unwrap();
        next(&mut sub).await;
    }
    let of = |name: &str| -> Value {
        let all = doc(&server, "/accstatz?unused=1");
        let rows = all["account_statz"].as_array().unwrap();
        rows.iter().find(|r| r["acc"] == name).unwrap().clone()
    };
    let live = of("A");
    assert_eq!((&live["received"]["msgs"], &live["received"]["bytes"]), (&json!(5), &json!(20)));
    assert_eq!((&live["sent"]["msgs"], &live["sent"]["bytes"]), (&json!(5), &json!(20)));
    assert_eq!(of("B")["received"]["msgs"], 0);
    // It stays counted when the connection is gone.
    let mut raw = Raw::connect(&server, r#"{"user":"b","pass":"p","verbose":false}"#);
    raw.send("PUB y 3\r\nabc\r\n");
    raw.sync();
    drop(raw);
    until("the connection is gone", || async { (of("B")["conns"] == 0).then_some(()) }).await;
    let gone = of("B");
    assert_eq!((&gone["received"]["msgs"], &gone["received"]["bytes"]), (&json!(1), &json!(3)));
    sync(&a).await;
}
