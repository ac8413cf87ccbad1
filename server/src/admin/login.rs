//! The login of the self-test.

use crate::server::Server;
use gust_account::{AuthDecision, Login, secret};
use serde_json::json;
use std::io::{Error, ErrorKind, Result};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// Logs in at this server's client port. A refusal is `PermissionDenied`.
pub async fn log_in(server: &Server, user: &str, pass: &str) -> Result<()> {
    let mut address = server.listening().client.ok_or(ErrorKind::NotConnected)?;
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    if server.tls.clients().is_some() {
        // The server has neither the roots nor the certificates that its clients have.
        return by_rules(server, user, pass);
    }
    let talk = async {
        let (read, mut write) = TcpStream::connect(address).await?.into_split();
        let mut lines = BufReader::new(read.take(1 << 20)).lines();
        let connect = json!({ "user": user, "pass": pass, "name": "self-test", "verbose": false });
        while let Some(line) = lines.next_line().await? {
            match line.split(' ').next() {
                Some("INFO") => {
                    write.write_all(format!("CONNECT {connect}\r\nPING\r\n").as_bytes()).await?
                }
                Some("PONG") => return Ok(()),
                Some("-ERR") if !line.contains("Timeout") => {
                    return Err(Error::new(ErrorKind::PermissionDenied, line));
                }
                _ => {}
            }
        }
        Err(ErrorKind::UnexpectedEof.into())
    };
    tokio::time::timeout(Duration::from_secs(10), talk).await?
}

fn by_rules(server: &Server, user: &str, pass: &str) -> Result<()> {
    let mut decision = server.rules.load().authenticate(&Login { user, pass, ..Login::default() });
    while let AuthDecision::CheckPassword { hash, then, otherwise, .. } = decision {
        decision = if secret::bcrypt_matches(&hash.0, pass) { *then } else { *otherwise };
    }
    matches!(decision, AuthDecision::Accept(_))
        .then_some(())
        .ok_or(ErrorKind::PermissionDenied.into())
}
