//! What the disk does without any server: the limits of durable acks. A disk drifts within
//! minutes, so this is measured right after the scenario it explains.

use crate::measure::histogram;
use anyhow::{Context, Result};
use hdrhistogram::Histogram;
use rustix::fs::OFlags;
use std::fs::OpenOptions;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::time::Instant;

/// Direct writes are aligned to this.
const PAGE: usize = 4096;

/// How long it takes to overwrite one page and sync it: by itself, and between a request and its
/// answer over loopback, which is the least that any server needs for a durable ack.
pub fn sync_time() -> Result<String> {
    let alone = write(PAGE, 500, 2, || Ok(()))?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    let (mut server, _) = listener.accept()?;
    std::thread::spawn(move || io::copy(&mut &client, &mut &client));
    let acked = write(PAGE, 500, 2, || {
        server.write_all(b"+")?;
        server.read_exact(&mut [0])
    })?;
    let [alone, acked] = [alone, acked].map(|times| {
        let at = |quantile| times.value_at_quantile(quantile) / 1000;
        format!("{} / {} µs", at(0.5), at(0.99))
    });
    Ok(format!("the disk alone syncs a page in {alone} (p50 / p99), with a round trip in {acked}"))
}

/// How fast a new file is written and synced in large pieces.
pub fn bandwidth() -> Result<String> {
    let size = 4 << 20;
    let times = write(size, 48, 1, || Ok(()))?;
    Ok(format!("the disk alone syncs {:.0} MB/s", size as f64 * 1000.0 / times.mean()))
}

/// Writes a file of `count` synced pieces, `passes` times, with `then` after each; returns the
/// times of the last pass.
fn write(
    size: usize,
    count: usize,
    passes: usize,
    mut then: impl FnMut() -> io::Result<()>,
) -> Result<Histogram<u64>> {
    let path = crate::server::base().join(format!("{}-disk", std::process::id()));
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .custom_flags(OFlags::DIRECT.bits() as i32)
        .open(&path)
        .with_context(|| format!("{}: set GUST_BENCH_DIR to a real disk", path.display()))?;
    std::fs::remove_file(&path)?;
    let bytes = vec![b'x'; size + PAGE];
    let aligned = &bytes[bytes.as_ptr().align_offset(PAGE)..][..size];
    let mut times = histogram();
    for _ in 0..passes {
        times.clear();
        for n in 0..count {
            let start = Instant::now();
            file.write_all_at(aligned, (n * size) as u64)?;
            file.sync_data()?;
            then()?;
            times.record(start.elapsed().as_nanos() as u64)?;
        }
    }
    Ok(times)
}
