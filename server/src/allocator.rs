//! The memory allocator, and keeping no more resident than is in use.

use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

// SAFETY: this is the signature in mimalloc.h, and any thread may call it at any time.
#[expect(unsafe_code, reason = "the mimalloc crate has no safe wrapper for it")]
unsafe extern "C" {
    /// Returns the calling thread's free pages, and those that no thread owns, to the system.
    safe fn mi_collect(force: bool);
}

/// How often a thread looks whether the server is idle.
const PERIOD: Duration = Duration::from_secs(2);
/// A process that used less processor time in a period is idle.
const IDLE: Duration = Duration::from_millis(100);

/// To be called first. The allocator spreads its size classes over huge pages, each resident as
/// a whole: 70 MiB instead of 29 under a load of small messages, at the same speed.
pub fn avoid_huge_pages() {
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// Returns free memory whenever the server falls idle; each long-lived thread runs this for
/// its own. The allocator does so only while it is used, so a burst or a recovery would stay
/// resident.
pub async fn release_when_idle() {
    let (mut before, mut was_busy) = (Duration::ZERO, true);
    loop {
        tokio::time::sleep(PERIOD).await;
        let is_busy = cpu_time().saturating_sub(before) >= IDLE;
        if was_busy && !is_busy {
            mi_collect(true);
        }
        (before, was_busy) = (cpu_time(), is_busy);
    }
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}
