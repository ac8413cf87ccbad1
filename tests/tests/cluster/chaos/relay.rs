//! Slow links. Not every kernel has netem, so connections between servers are led through the test.

use super::network::Network;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep_until};

/// Reads of up to 4 KiB that are under way on a connection. With a delay that is its bandwidth.
const WINDOW: usize = 64;

/// Knows the address of the server whose links are slow, and the delay in each direction.
#[derive(Clone, Default)]
pub struct Relay(Arc<Mutex<(String, Duration)>>);

impl Relay {
    /// Carries the connections that servers make from now on to the route `port` of server `to`.
    pub async fn carry(&self, network: &Network, to: usize, port: u16) {
        let listener = TcpListener::bind("0.0.0.0:0").await.unwrap();
        network.divert(to, listener.local_addr().unwrap().port());
        let (relay, to) = (self.clone(), Network::host(to));
        tokio::spawn(async move {
            while let Ok((near, from)) = listener.accept().await {
                let Ok(far) = TcpStream::connect((to.as_str(), port)).await else { continue };
                let _ = (near.set_nodelay(true), far.set_nodelay(true));
                let ends = [from.ip().to_string(), to.clone()];
                let (near, far) = (near.into_split(), far.into_split());
                tokio::spawn(relay.clone().pump(ends.clone(), near.0, far.1));
                tokio::spawn(relay.clone().pump(ends, far.0, near.1));
            }
        });
    }

    /// From now on all links of this server, and no others, have this delay.
    pub fn delay(&self, at: usize, ms: u64) {
        *self.0.lock().unwrap() = (Network::host(at), Duration::from_millis(ms));
    }

    async fn pump(self, ends: [String; 2], mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
        let (tx, mut rx) = tokio::sync::mpsc::channel::<(Option<Instant>, Vec<u8>)>(WINDOW);
        tokio::spawn(async move {
            while let Some((due, bytes)) = rx.recv().await {
                if let Some(due) = due {
                    sleep_until(due).await;
                }
                if to.write_all(&bytes).await.is_err() {
                    return;
                }
            }
        });
        let mut buffer = [0; 4096];
        while let Ok(n @ 1..) = from.read(&mut buffer).await {
            let (slow, delay) = self.0.lock().unwrap().clone();
            let due = ends.contains(&slow).then(|| Instant::now() + delay);
            if tx.send((due, buffer[..n].to_vec())).await.is_err() {
                return;
            }
        }
    }
}
