//! What the disk does without any server: the limits of durable acks. A disk drifts within
//! minutes, so this is measured right after the scenario it explains.

use crate::measure::histogram;
use anyhow::{Context, Result};
use hdrhistogram::Histogram;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::channel;
use std::time::Instant;

/// Direct writes are aligned to this.
pub const PAGE: usize = 4096;
const HUGE_PAGE: usize = 2 << 20;

/// Memory for direct writes, in huge pages if the kernel has them. A virtual disk pays for each
/// contiguous piece: one took 1,020 MB/s from huge pages and 450 MB/s from small ones.
pub struct Buffer {
    bytes: Vec<u8>,
    start: usize,
}

impl Buffer {
    /// One of at least `size` bytes.
    #[expect(unsafe_code, reason = "madvise has no safe wrapper")]
    pub fn new(size: usize) -> Buffer {
        let size = size.next_multiple_of(HUGE_PAGE);
        let mut bytes = Vec::<u8>::with_capacity(size + HUGE_PAGE);
        let start = bytes.as_ptr().align_offset(HUGE_PAGE);
        let aligned = bytes.spare_capacity_mut()[start..][..size].as_mut_ptr().cast();
        // Memory that was used before has small pages, which must go first.
        for advice in [libc::MADV_HUGEPAGE, libc::MADV_DONTNEED] {
            // SAFETY: these are whole pages of our allocation, and they hold nothing yet.
            unsafe { libc::madvise(aligned, size, advice) };
        }
        bytes.resize(start + size, b'x');
        Buffer { bytes, start }
    }

    /// Its first `size` bytes.
    pub fn first(&mut self, size: usize) -> &mut [u8] {
        &mut self.bytes[self.start..][..size]
    }
}

/// How long it takes to overwrite one page and sync it: by itself; between a request and its answer
/// over loopback, which is the least that any server needs for a durable ack; and on a thread of its
/// own in between, as in a server that serves others while the disk is slow.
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
    let ((tell, durable), (submit, submitted)) = (channel(), channel());
    std::thread::spawn(move || {
        for () in durable {
            server.write_all(b"+")?;
            server.read_exact(&mut [0])?;
            submit.send(())?;
        }
        anyhow::Ok(())
    });
    let handed = write(PAGE, 500, 2, || {
        tell.send(()).map_err(io::Error::other)?;
        submitted.recv().map_err(io::Error::other)
    })?;
    let [alone, acked, handed] = [alone, acked, handed].map(|times| {
        let at = |quantile| times.value_at_quantile(quantile) / 1000;
        format!("{} / {} µs", at(0.5), at(0.99))
    });
    Ok(format!(
        "the disk alone syncs a page in {alone} (p50 / p99), with a round trip in {acked}, \
         and on a second thread in {handed}"
    ))
}

/// How fast a new file is written and synced in large pieces.
pub fn bandwidth() -> Result<String> {
    let size = 4 << 20;
    let times = write(size, 48, 1, || Ok(()))?;
    Ok(format!(
        "the disk alone syncs {:.0} MB/s into a new file",
        size as f64 * 1000.0 / times.mean()
    ))
}

/// The p99 of syncing one page: alone, and while another file is written without pause in
/// small and in large pieces, as by a follower that catches up.
pub fn sync_beside_bulk() -> Result<String> {
    let file = scratch(libc::O_DSYNC)?;
    let mut buffer = Buffer::new(PAGE);
    let alone = write(PAGE, 1000, 2, || Ok(()))?.value_at_quantile(0.99) / 1000;
    let mut text = format!("the disk alone syncs a page with a p99 of {alone} µs");
    for size in [64 << 10, 1 << 20] {
        let bulk = std::thread::spawn(move || write(size, (128 << 20) / size, 1, || Ok(())));
        let mut times = histogram();
        while !bulk.is_finished() {
            let start = Instant::now();
            file.write_all_at(buffer.first(PAGE), 0)?;
            times.record(start.elapsed().as_nanos() as u64)?;
        }
        let rate = size as f64 * 1000.0 / bulk.join().expect("a write does not panic")?.mean();
        let p99 = times.value_at_quantile(0.99) / 1000;
        text += &format!(", {p99} µs beside {rate:.0} MB/s in writes of {} KiB", size >> 10);
    }
    Ok(text)
}

/// A file without a name on the disk of the stores, opened for direct writes and with `flags`.
pub fn scratch(flags: i32) -> Result<File> {
    static FILES: AtomicU64 = AtomicU64::new(0);
    let name = format!("{}-disk-{}", std::process::id(), FILES.fetch_add(1, Relaxed));
    let path = crate::server::base().join(name);
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .custom_flags(libc::O_DIRECT | flags)
        .open(&path)
        .with_context(|| format!("{}: set GUST_BENCH_DIR to a real disk", path.display()))?;
    std::fs::remove_file(&path)?;
    Ok(file)
}

/// Writes a file of `count` synced pieces, `passes` times, with `then` after each; returns the
/// times of the last pass.
fn write(
    size: usize,
    count: usize,
    passes: usize,
    mut then: impl FnMut() -> io::Result<()>,
) -> Result<Histogram<u64>> {
    let file = scratch(0)?;
    let mut buffer = Buffer::new(size);
    let mut times = histogram();
    for _ in 0..passes {
        times.clear();
        for n in 0..count {
            let start = Instant::now();
            file.write_all_at(buffer.first(size), (n * size) as u64)?;
            file.sync_data()?;
            then()?;
            times.record(start.elapsed().as_nanos() as u64)?;
        }
    }
    Ok(times)
}
