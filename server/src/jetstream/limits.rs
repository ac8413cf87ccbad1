//! How much JetStream may use on this server, and how much it uses.

use gust_config::Options;
use gust_node::{Room, room};
use gust_storage::disk::{Disk, Space};
use parking_lot::Mutex;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::thread::Thread;

/// Limits and use of the whole server, in bytes.
#[derive(Debug, Default)]
pub struct ServerLimits {
    max_memory: AtomicI64,
    max_storage: AtomicI64,
    /// Nobody wrote down how much file streams may hold.
    derived: AtomicBool,
    /// Visible bytes in memory streams.
    pub memory: AtomicI64,
    /// Visible bytes in file streams.
    pub storage: AtomicI64,
    room: Mutex<Room>,
    /// The same as far as publishers are concerned.
    short: AtomicBool,
    /// The thread that looks at the disk and acts on it.
    pub watcher: OnceLock<Thread>,
    /// Some stream may have space to give back.
    pub untidy: AtomicBool,
    free: AtomicU64,
    /// Bytes of the store's whole file system.
    pub disk_total: u64,
}

impl ServerLimits {
    /// From the options; unset limits are 75 % of RAM and of what streams could have of
    /// the disk, see [`ServerLimits::look`].
    pub fn new(options: &Options, disk: &dyn Disk) -> Self {
        let unknown = Space { free: i64::MAX as u64, total: i64::MAX as u64 };
        let Space { free, total } = disk.space().unwrap_or(unknown);
        let ram =
            rustix::system::sysinfo().totalram * u64::from(rustix::system::sysinfo().mem_unit);
        Self {
            max_memory: options.jetstream.max_memory.unwrap_or_else(|| three_quarters(ram)).into(),
            max_storage: options.jetstream.max_store.unwrap_or_else(|| three_quarters(free)).into(),
            derived: options.jetstream.max_store.is_none().into(),
            free: AtomicU64::new(free),
            disk_total: total,
            ..Self::default()
        }
    }

    /// Most bytes in memory streams; -1 = no limit.
    pub fn max_memory(&self) -> i64 {
        self.max_memory.load(Relaxed)
    }

    /// Most bytes in file streams; -1 = no limit.
    pub fn max_storage(&self) -> i64 {
        self.max_storage.load(Relaxed)
    }

    /// File streams may take so many bytes from now on.
    pub fn set_max_storage(&self, bytes: i64) {
        self.derived.store(false, Relaxed);
        self.max_storage.store(bytes, Relaxed);
    }

    /// A reload wrote other sizes; those that are derived stay as they are.
    pub fn grow(&self, options: &Options) {
        let js = &options.jetstream;
        for (limit, written) in
            [(&self.max_memory, js.max_memory), (&self.max_storage, js.max_store)]
        {
            if let Some(written) = written {
                limit.store(written, Relaxed);
            }
        }
        if js.max_store.is_some() {
            self.derived.store(false, Relaxed);
        }
    }

    /// Looks at the disk, one cheap call; what is new if it has another state now.
    pub fn look(&self, disk: &dyn Disk) -> Option<Room> {
        let space = disk.space().ok()?;
        self.free.store(space.free, Relaxed);
        self.derive(space.free);
        let mut state = self.room.lock();
        let before = *state;
        let now = before.next(&space);
        *state = now;
        self.short.store(now == Room::Short, Relaxed);
        drop(state);
        if now == Room::Short && before != now {
            tracing::error!(
                "JetStream: only {} MiB are free on the store's disk; publishes are refused until \
                 {} MiB are free. Delete messages or streams, or make room",
                space.free >> 20,
                room::resume(space.total) >> 20
            );
        } else if before == Room::Short && now != before {
            tracing::info!("JetStream: the disk has room again, publishing resumes");
        }
        (now != before).then_some(now)
    }

    /// What streams hold is no reason to allow them less, and neither is a disk that was
    /// full when the server started. The limit only grows, and not for trifles.
    fn derive(&self, free: u64) {
        let used = self.storage.load(Relaxed).max(0) as u64;
        let (now, before) = (three_quarters(free.saturating_add(used)), self.max_storage());
        if self.derived.load(Relaxed) && now - before > before / 8 {
            self.max_storage.store(now, Relaxed);
        }
    }

    /// How much room the disk had at the last look.
    pub fn room(&self) -> Room {
        *self.room.lock()
    }

    /// Whether the disk is nearly full: publishes are refused.
    pub fn is_low(&self) -> bool {
        self.short.load(Relaxed)
    }

    /// Free bytes at the last look.
    pub fn free(&self) -> u64 {
        self.free.load(Relaxed)
    }

    /// Says so if file streams hold all that they may. A server that is to have none is not full.
    pub fn used_up(&self) -> Option<String> {
        (self.exceeded(false) && self.storage.load(Relaxed) > 0).then(|| {
            format!(
                "JetStream: file streams hold {} MiB and may hold {} (max_file_store); publishes to \
                 them are refused. Delete messages or streams, or allow more",
                self.storage.load(Relaxed) >> 20,
                self.max_storage() >> 20
            )
        })
    }

    /// Whether a store of this kind is used up to its limit.
    pub fn exceeded(&self, memory: bool) -> bool {
        let (max, used) = if memory {
            (self.max_memory(), &self.memory)
        } else {
            (self.max_storage(), &self.storage)
        };
        max >= 0 && used.load(Relaxed) >= max
    }
}

fn three_quarters(n: u64) -> i64 {
    (n / 4 * 3).min(i64::MAX as u64) as i64
}

#[cfg(test)]
mod tests {
    use super::*;
    use gust_storage::disk::hostile::HostileDisk;

    #[test]
    fn a_disk_that_was_full_at_the_start_does_not_limit_streams_for_ever() {
        let disk = HostileDisk::new(1);
        disk.set_free(0);
        let limits = ServerLimits::new(&Options::default(), &disk);
        assert_eq!(limits.max_storage(), 0);
        limits.storage.store(400 << 20, Relaxed);
        disk.set_free(400 << 20);
        limits.look(&disk);
        assert_eq!(limits.max_storage(), 600 << 20);
        // Written to, the disk has less free: the limit stays.
        disk.set_free(100 << 20);
        limits.look(&disk);
        assert_eq!(limits.max_storage(), 600 << 20);
    }
}
