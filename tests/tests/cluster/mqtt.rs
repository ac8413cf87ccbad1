//! MQTT sessions belong to the cluster, not to a server.

use crate::streams::{api, leader_of, wait_for_leader};
use crate::world::{Cluster, answered, connect, free_ports, get, responder, server, until};
use gust_tests::mqtt::*;
use serde_json::json;

const CONFIG: &str = "jetstream {}
        mqtt { listen: \"127.0.0.1:-1\", js_api_timeout: \"60s\", ack_wait: \"1h\"
            authorization { timeout: 60 } }";

fn start() -> Cluster {
    let cluster = Cluster::start(3, CONFIG);
    for server in &cluster.servers {
        wait_for_leader(server);
        until(|| server.log(), || get(server, "/jsz")["meta_cluster"]["cluster_size"] == 3);
    }
    cluster
}

#[test]
fn the_streams_behind_a_leafnode_do_not_answer_for_the_own() {
    let at = format!("127.0.0.1:{}", free_ports(1)[0]);
    let sides = [format!("listen: \"{at}\""), format!("remotes: [{{ url: \"nats://{at}\" }}]")];
    let mqtt = "jetstream {}, mqtt { listen: \"127.0.0.1:-1\", js_api_timeout: \"60s\" }";
    let both = sides.map(|side| server(&[], &format!("{mqtt}, leafnodes {{ {side} }}")));
    until(|| both[0].log(), || get(&both[0], "/leafz")["leafnodes"] == 1);
    for n in 0..10 {
        let mut device = Device::lasting(&both[n % 2], &n.to_string());
        assert_eq!([device.subscribe("a", 1), device.subscribe("b", 1)], [1, 1]);
    }
}

#[test]
fn a_second_connection_takes_the_session_from_the_first() {
    let servers = start().servers;
    let mut watcher = Device::clean(&servers[2]);
    watcher.subscribe("state", 1);
    let will = Some(("state", "gone"));
    let connect = Connect { id: "d", lasting: true, will, ..Connect::default() };
    let mut first = Device::connect(&servers[0], connect).unwrap();
    first.subscribe("a", 1);
    watcher.publish(QOS1, "a", "x");
    let id = first.expect(QOS1, "a", "x");

    let mut second = Device::lasting(&servers[1], "d");
    assert_eq!(second.expect(QOS1 | DUP, "a", "x"), id);
    first.rest();
    watcher.take("state", "gone");
    let closed = get(&servers[0], "/connz?state=closed&mqtt_client=d");
    assert_eq!(closed["connections"][0]["reason"], "Duplicate Client ID");
}

#[tokio::test]
async fn sessions_and_messages_outlive_the_server_that_leads() {
    let mut cluster = start();
    let mut absent = Device::lasting(&cluster.servers[0], "absent");
    absent.subscribe("a/+", 1);
    absent.leave();
    let client = cluster.client(0).await;
    let info = api(&client, "STREAM.INFO.$MQTT_msgs", json!({})).await;
    assert_eq!(info["config"]["num_replicas"], 3);
    let leader: usize = leader_of(&client, "$MQTT_msgs").await[1..].parse().unwrap();
    cluster.servers.swap(leader - 1, 2);
    let mut stays = Device::lasting(&cluster.servers[0], "stays");
    stays.subscribe("a/2", 1);
    Device::clean(&cluster.servers[2]).publish(QOS1 | RETAIN, "a/1", "before");
    cluster.servers[2].kill().unwrap();
    cluster.wait(2);

    Device::clean(&cluster.servers[1]).publish(QOS1, "a/2", "after");
    stays.take("a/2", "after");
    let mut back = Device::lasting(&cluster.servers[1], "absent");
    back.take("a/1", "before");
    back.take("a/2", "after");
    back.subscribe("a/1", 0);
    back.expect(RETAIN, "a/1", "before");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_only_looks_like_a_stored_message_comes_with_qos_0() {
    let at = format!("127.0.0.1:{}", free_ports(1)[0]);
    let hub = format!("{CONFIG}\nleafnodes {{ listen: \"{at}\" }}, mappings {{ old: new }}");
    let cluster = Cluster::of(&[CONFIG, &hub]);
    cluster.servers.iter().for_each(wait_for_leader);
    let leaf = server(&[], &format!("leafnodes {{ remotes: [{{ url: \"nats://{at}\" }}] }}"));
    let mut device = Device::clean(&cluster.servers[0]);
    device.subscribe("new", 1);
    responder(&cluster.client(0).await, "ready", "", "").await;
    for (from, subject) in [(&cluster.servers[1], "new"), (&leaf, "old")] {
        let (client, mut headers) = (connect(&from.url).await, async_nats::HeaderMap::new());
        answered(&client, "ready").await;
        headers.insert("Nmqtt-Pub", "1");
        client.publish_with_headers(subject, headers, subject.into()).await.unwrap();
        device.expect(0, "new", subject);
    }
}
