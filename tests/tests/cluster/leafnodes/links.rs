//! Connections come and go.

use super::{hub, hub_config, leafs, logged, reload, remotes};
use crate::world::{Cluster, answered, connect, free_ports, responder, server, until, varz};

#[tokio::test(flavor = "multi_thread")]
async fn the_samples_are_a_hub_and_its_leaf() {
    let port = free_ports(1)[0].to_string();
    let [_hub, leaf] = [
        include_str!("../../../../config/samples/leafnodes-hub.conf"),
        include_str!("../../../../config/samples/leafnodes-edge.conf"),
    ]
    .map(|sample| server(&[], &sample.replace("7422", &port)));
    answered(&connect(&leaf.url).await, "$JS.hub.API.INFO").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_adds_disables_and_removes_remotes() {
    let ((one, first), (other, second)) = (hub("", ""), hub("", ""));
    let mut leaf = server(&[], &remotes(&[], ""));
    let client = connect(&leaf.url).await;
    // More than a connection is told of at once, and all before there is one.
    for n in 0..700 {
        responder(&client, &format!("ask.{n}"), "", "").await;
    }
    reload(&mut leaf, &remotes(&[first], ""));
    answered(&connect(&one.url).await, "ask.99").await;
    let id = leafs(&one, 1)[0]["id"].clone();
    reload(&mut leaf, &remotes(&[second, first], ""));
    leafs(&other, 1);
    assert_eq!(leafs(&one, 1)[0]["id"], id);
    reload(&mut leaf, &remotes(&[second], "compression: s2_better"));
    leafs(&one, 0);
    until(|| "another compression".into(), || leafs(&leaf, 1)[0]["compression"] == "s2_better");
    reload(&mut leaf, &remotes(&[second], "disabled: true"));
    leafs(&other, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_follows_what_becomes_of_its_user() {
    let users = |user: &str| format!("authorization {{ users: [{{ user: l, {user} }}] }}");
    let (mut hub, port) = hub("", &users("password: l, permissions { publish: nothing }"));
    let leaf = server(&[], &remotes(&[port], ""));
    let told = |subject| leafs(&leaf, 1)[0]["subscriptions_list"].to_string().contains(subject);
    until(|| "the hub's interest".into(), || told("$LDS"));
    assert!(!told("$SYS"));
    reload(&mut hub, &hub_config(port, "", &users("password: l")));
    until(|| "more of it".into(), || told("$SYS"));
    reload(
        &mut hub,
        &hub_config(port, "", &(users("password: l") + "\nmappings { old.one: new }")),
    );
    until(|| "a mapping".into(), || told("old.one"));
    reload(&mut hub, &hub_config(port, "", &users("password: other")));
    logged(&leaf, "has no hub, trying again");
    logged(&leaf, "Authorization Violation");
    let metric = format!("remote_connected{{account=\"$G\",urls=\"127.0.0.1:{port}\"}} 0");
    until(|| metric.clone(), || leaf.get("/metrics").unwrap().1.contains(&metric));
    assert_eq!(leaf.get("/healthz").unwrap().0, 200, "an edge works by itself");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_hub_is_joined_once_and_forgets_a_leaf_that_is_gone() {
    let ports = free_ports(2);
    let hubs = Cluster::of(&[&hub_config(ports[0], "", ""), &hub_config(ports[1], "", "")]);
    let clients = [hubs.client(0).await, hubs.client(1).await];
    for (n, client) in clients.iter().enumerate() {
        responder(client, &format!("ready.{n}"), "", "").await;
        answered(&clients[1 - n], &format!("ready.{n}")).await;
    }
    let mut leaf = server(&[], &remotes(&ports, ""));
    logged(&leaf, "put the URLs of one hub into one remote");
    leafs(&leaf, 1);
    let below = connect(&leaf.url).await;
    responder(&below, "work", "q", "").await;
    for client in &clients {
        answered(client, "work").await;
    }
    leaf.kill().unwrap();
    for hub in &hubs.servers {
        let knows = || hub.get("/subsz?subs=1").unwrap().1.contains("\"work\"");
        until(|| "its interest is gone".into(), || !knows() && varz(hub)["leafnodes"] == 0);
    }
}

#[test]
fn a_remote_that_leads_to_the_port_for_clients_says_so() {
    let other = server(&[], "");
    let port = other.url.rsplit(':').next().unwrap().parse().unwrap();
    logged(&server(&[], &remotes(&[port], "")), "this is no port for leafnodes");
}
