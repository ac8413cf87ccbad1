//! What two servers agree on: TLS, compression, permissions, the number of connections.

use crate::world::{
    Cluster, answered, flags, free_ports, get, responder, server, until, wait_for, within,
};
use gust_tests::process::Server;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, SanType};
use std::path::Path;
use std::process::Command;

/// An authority `<name>-ca.pem`, and a certificate `<name>.pem` it signed for 127.0.0.1,
/// which ends with the year before `year`.
pub fn certify(dir: &Path, name: &str, year: i32) {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let ca = params.self_signed(&key).unwrap();
    let issuer = Issuer::new(params, key);
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into())];
    params.not_after = rcgen::date_time_ymd(year, 1, 1);
    let key = KeyPair::generate().unwrap();
    let cert = params.signed_by(&key, &issuer).unwrap();
    let write = |end: &str, text: String| {
        std::fs::write(dir.join(format!("{name}{end}")), text).unwrap();
    };
    write("-ca.pem", ca.pem());
    write(".pem", cert.pem());
    write(".key", key.serialize_pem());
}

pub fn tls(dir: &Path, name: &str, ca: &str) -> String {
    let file = |end: &str| dir.join(end).display().to_string();
    format!(
        "cluster {{ tls {{ cert_file: {:?}, key_file: {:?}, ca_file: {:?} }} }}",
        file(&format!("{name}.pem")),
        file(&format!("{name}.key")),
        file(&format!("{ca}-ca.pem")),
    )
}

pub fn says(server: &Server, part: &str) {
    until(|| format!("{part:?} in the log:\n{}", server.log()), || server.log().contains(part));
}

fn reload(server: &mut Server, config: &str) {
    let before = server.log().matches("Reloaded server").count();
    server.write_config(config).unwrap();
    Command::new("kill").args(["-HUP", &server.pid().to_string()]).status().unwrap();
    until(|| server.log(), || server.log().matches("Reloaded server").count() > before);
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_is_mutual() {
    let dir = tempfile::tempdir().unwrap();
    certify(dir.path(), "ours", 4000);
    certify(dir.path(), "foreign", 4000);
    let ports = free_ports(3);
    let start = |n: usize, config: &str| server(&flags(&ports, n), config);
    let ours = tls(dir.path(), "ours", "ours");
    let servers = vec![start(0, &ours), start(1, &ours)];
    let cluster = Cluster { servers };
    cluster.wait(2);
    responder(&cluster.client(0).await, "svc", "", "yes").await;
    answered(&cluster.client(1).await, "svc").await;
    let plain = start(2, "");
    says(&plain, "has a tls block in its cluster and \"n3\" has none");
    drop(plain);
    // It trusts the others, but nobody knows who signed for it.
    let foreign = start(2, &tls(dir.path(), "foreign", "ours"));
    says(&cluster.servers[0], "TLS handshake: \"n1\" with \"n3\"");
    assert_eq!(get(&foreign, "/varz")["remotes"], 0);
    drop(foreign);
    wait_for(&start(2, &ours), 2);
}

#[test]
fn an_expired_certificate_is_told_on_both_sides() {
    let dir = tempfile::tempdir().unwrap();
    certify(dir.path(), "ours", 4000);
    certify(dir.path(), "expired", 2021);
    // Both trust both authorities.
    let all = ["ours-ca.pem", "expired-ca.pem"]
        .map(|name| std::fs::read_to_string(dir.path().join(name)).unwrap());
    std::fs::write(dir.path().join("both-ca.pem"), all.concat()).unwrap();
    let ports = free_ports(2);
    let first = server(&flags(&ports, 0), &tls(dir.path(), "ours", "both"));
    let second = server(&flags(&ports, 1), &tls(dir.path(), "expired", "both"));
    says(
        &first,
        "\"n1\" with \"n2\": invalid peer certificate: it expired at 2021-01-01T00:00:00Z",
    );
    says(&first, "Route refused: TLS handshake: invalid peer certificate: it expired");
    says(&second, "its log says why");
    assert_eq!(get(&first, "/varz")["remotes"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn large_messages_are_compressed_if_asked() {
    let cluster = Cluster::start(2, "cluster { compression: s2_better }");
    let (here, there) = (cluster.client(0).await, cluster.client(1).await);
    responder(&there, "ready", "", "").await;
    answered(&here, "ready").await;
    let compressed = |server: &Server| {
        let routes = get(server, "/routez");
        routes["routes"].as_array().unwrap().iter().all(|r| r["compression"] == "s2_better")
    };
    until(|| "compression".into(), || cluster.servers.iter().all(compressed));
    let mut sub = there.subscribe("large").await.unwrap();
    answered(&here, "ready").await;
    there.flush().await.unwrap();
    let payload: Vec<u8> = (0..200_000u32).map(|n| (n / 100) as u8).collect();
    let mut got = None;
    while got.is_none() {
        here.publish("large", payload.clone().into()).await.unwrap();
        let wait = std::time::Duration::from_millis(200);
        got = tokio::time::timeout(wait, crate::world::next(&mut sub)).await.ok();
    }
    assert!(got.unwrap().payload == payload);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_changes_the_terms_at_once() {
    let mut cluster = Cluster::start(2, "cluster { pool_size: 2 }");
    let (here, there) = (cluster.client(0).await, cluster.client(1).await);
    responder(&there, "secret.x", "", "").await;
    responder(&there, "open", "", "").await;
    answered(&here, "secret.x").await;
    assert_eq!(get(&cluster.servers[0], "/routez")["num_routes"], 3);
    let hidden = "cluster { pool_size: 4, permissions { import { deny: \"secret.>\" } } }";
    reload(&mut cluster.servers[1], hidden);
    cluster.wait(2);
    answered(&here, "open").await;
    assert!(within(here.request("secret.x", "".into())).await.is_err(), "nobody was told of it");
    let routes = get(&cluster.servers[1], "/routez");
    assert_eq!(routes["num_routes"], 5, "{routes}");
    assert_eq!(routes["import"]["deny"][0], "secret.>");
}

#[test]
fn a_route_that_is_taken_away_concerns_only_its_server() {
    let ports = free_ports(3);
    let routes = |to: &[u16]| {
        let urls: Vec<_> = to.iter().map(|port| format!("nats://127.0.0.1:{port}")).collect();
        format!("cluster {{ routes: {urls:?} }}")
    };
    let seed = |n: usize, config: &str| {
        let mut args = flags(&ports, n);
        args.truncate(args.len() - 2);
        server(&args, config)
    };
    let _others = [seed(1, ""), seed(2, "")];
    let mut first = seed(0, &routes(&ports[1..]));
    let connections = |server: &Server, name: &str| -> Vec<u64> {
        let routes = get(server, "/routez")["routes"].as_array().unwrap().clone();
        let of = routes.iter().filter(|r| r["remote_name"] == name);
        of.map(|r| r["rid"].as_u64().unwrap()).collect()
    };
    until(|| first.log(), || ["n2", "n3"].iter().all(|n| connections(&first, n).len() == 4));
    let (stay, go) = (connections(&first, "n2"), connections(&first, "n3"));
    reload(&mut first, &routes(&ports[1..2]));
    until(|| first.log(), || !connections(&first, "n3").iter().any(|rid| go.contains(rid)));
    assert_eq!(connections(&first, "n2"), stay);
}
