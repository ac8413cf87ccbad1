//! Scenarios with a hub and its leafs.

use crate::client::Client;
use crate::core::Fan;
use crate::measure::{Meter, Sample, histogram};
use crate::server::{Mode, Server, Setup, free_port};
use anyhow::{Result, ensure};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

/// Subjects that each of many leafs has for itself.
const SUBJECTS: u64 = 4;

/// A hub and one leaf, with default compression.
pub fn pair() -> Setup {
    Setup { others: 1, leafs: true, ..Setup::default() }
}

/// A publisher at the hub, a subscriber at the leaf.
pub fn fan(queue: &str, messages: u64) -> Fan<'_> {
    Fan { queue, messages, setup: pair(), ..Fan::default() }
}

/// `n` leafs join at once, as after a restart of their hub, until each has heard of the interest
/// of all others: memory per leaf, and the round trips of a client meanwhile. The leafs are sockets
/// without compression.
pub fn crowd(program: &Path, mode: Mode, n: u64) -> Result<Sample> {
    let port = free_port()?;
    let block = format!("listen: 127.0.0.1:{port}, authorization {{ timeout: 60 }}");
    let setup = Setup { config: format!("leafnodes {{ {block} }}\n"), ..Setup::default() };
    let server = Server::start(program, mode, &setup)?;
    let (mut client, mut latency) = (Client::connect(&server.access)?, histogram());
    let (before, meter) = (server.cost()?, Meter::start(&server)?);
    let _leafs = std::thread::scope(|scope| -> Result<Vec<TcpStream>> {
        let joining = scope.spawn(|| join(port, n));
        while !joining.is_finished() {
            let start = Instant::now();
            client.flush()?;
            latency.saturating_record(start.elapsed().as_nanos() as u64);
            std::thread::sleep(Duration::from_millis(1));
        }
        joining.join().expect("leafs do not panic")
    })?;
    let sample = meter.done(&server, n, Some(&latency))?;
    let note = format!("all joined in {:.1} s", n as f64 / sample.rate);
    let per_peer = sample.rss.saturating_sub(before.rss) as f64 / n as f64;
    Ok(Sample { rate: 1.0 / per_peer.max(1.0), per_peer: Some(per_peer), note, ..sample })
}

fn join(port: u16, n: u64) -> Result<Vec<TcpStream>> {
    let mut leafs = Vec::new();
    for i in 0..n {
        let mut tcp = TcpStream::connect(("127.0.0.1", port))?;
        let own: String = (0..SUBJECTS).map(|s| format!("LS+ shop.{i}.~{s}\r\n")).collect();
        let connect = format!("{{\"name\":\"l{i}\",\"cluster\":\"l{i}\"}}");
        tcp.write_all(format!("CONNECT {connect}\r\nLS+ $LDS.{i:022}\r\n{own}").as_bytes())?;
        tcp.set_nonblocking(true)?;
        leafs.push(tcp);
    }
    let (start, mut buf, mut heard) = (Instant::now(), vec![0; 256 << 10], 0);
    while heard < n * (n - 1) * SUBJECTS {
        ensure!(start.elapsed().as_secs() < 100, "the leafs do not hear of each other");
        for tcp in &mut leafs {
            match tcp.read(&mut buf) {
                Ok(len) => heard += buf[..len].iter().filter(|b| **b == b'~').count() as u64,
                Err(e) => ensure!(e.kind() == ErrorKind::WouldBlock, "a leaf: {e}"),
            }
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(leafs)
}
