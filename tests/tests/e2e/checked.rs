//! `gust -t` and `gust config diff` say of a file what a start and a reload would: nobody
//! rolls out a configuration that passed and does not start.

use crate::common::{configured, get};
use crate::pki::Pki;
use crate::reload::reload;
use crate::start::{run, stderr};
use gust_tests::process::binary;
use std::process::Command;

/// Places of a `tls` block.
const BLOCKS: &[&str] = &[
    "TLS",
    "websocket { listen: \"127.0.0.1:-1\", TLS }",
    "cluster { name: C, listen: \"127.0.0.1:-1\", TLS }",
    "mqtt { listen: \"127.0.0.1:-1\", TLS }",
    "leafnodes { listen: \"127.0.0.1:-1\", TLS }",
    "gateway { name: G, listen: \"127.0.0.1:-1\", TLS }",
    "gateway { name: G, listen: \"127.0.0.1:-1\", gateways [{ name: H, url: \"nats://h:1\", TLS }] }",
    "leafnodes { remotes [{ url: \"nats://h:1\", TLS }] }",
];

#[test]
fn files_of_tls_are_read_by_every_check() {
    let pki = Pki::new();
    pki.server("server", &[]);
    pki.server("other", &[]);
    let path = |name: &str| pki.file(name).to_str().unwrap().to_owned();
    let (good, new) = (path("good.conf"), path("new.conf"));
    std::fs::write(&good, "server_name: s\n").unwrap();
    for block in BLOCKS {
        for (cert, key, ca, named) in [
            ("server.pem", "server.key", "ca.pem", ""),
            ("none.pem", "server.key", "ca.pem", "none.pem"),
            ("server.pem", "none.key", "ca.pem", "none.key"),
            ("server.pem", "other.key", "ca.pem", "other.key"),
            ("server.pem", "server.key", "none.pem", "none.pem"),
        ] {
            let tls = format!(
                "tls {{ cert_file: {:?}, key_file: {:?}, ca_file: {:?}, verify: true }}",
                path(cert),
                path(key),
                path(ca)
            );
            let text = format!(
                "server_name: s\njetstream {{ store_dir: {:?} }}\n{}\n",
                path("js"),
                block.replace("TLS", &tls)
            );
            std::fs::write(&new, &text).unwrap();
            let checked = run(&["-t", "-c", &new]);
            let planned = Command::new(binary()).args(["config", "diff", &good, &new]).output();
            let planned = planned.unwrap();
            if named.is_empty() {
                assert_eq!(checked.status.code(), Some(0), "{block}: {}", stderr(&checked));
                assert_ne!(planned.status.code(), Some(2), "{block}: {}", stderr(&planned));
                continue;
            }
            let started = run(&["-a", "127.0.0.1", "-p", "-1", "-c", &new]);
            for (output, code) in [(checked, 1), (started, 1), (planned, 2)] {
                let said = stderr(&output);
                assert!(output.status.code() == Some(code) && said.contains(named), "{text}{said}");
            }
        }
    }
}

/// Clusters that are not let in are no detail of the log.
#[tokio::test]
async fn links_that_are_missing_are_told_everywhere() {
    let (name, block) = ("gateway", "gateway { gateways: [{ name: B, url: \"nats://b:1\" }] }");
    let text = format!("server_name: s\njetstream: enabled\n{block}\n");
    let told = format!("{name} is configured, but without");
    let server = configured(&text);
    let (status, body) = get(&server, "/healthz");
    assert!(status == 503 && body.contains(&told), "{body}");
    assert_eq!(get(&server, "/healthz?js-server-only=true").0, 200);
    assert!(server.log().contains(&format!("[ERR] {told}")));

    let file = server.dir().join("server.conf");
    let file = file.to_str().unwrap();
    let checked = run(&["-t", "-c", file]);
    assert_eq!(checked.status.code(), Some(0));
    assert!(stderr(&checked).contains(&told), "{}", stderr(&checked));

    let mut plain = configured("server_name: s\njetstream: enabled\n");
    let before = plain.dir().join("server.conf");
    let planned = Command::new(binary()).args(["config", "diff"]).arg(before).arg(file).output();
    let planned = planned.unwrap();
    assert!(String::from_utf8_lossy(&planned.stdout).contains(&told), "{planned:?}");
    let said = reload(&mut plain, &text).await;
    assert!(said.contains("Failed to reload") && said.contains(&told), "{said}");
    assert_eq!(get(&plain, "/healthz").0, 200, "nothing was changed");
}
