//! What happened, as a running hash (two runs of a seed must agree) and, on
//! demand, as text.

use std::fmt;
use tracing::field::Field;
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

/// See the module documentation.
#[derive(Debug)]
pub struct Trace {
    hash: u64,
    events: u64,
    print: bool,
}

impl Trace {
    /// An empty trace; `print` writes every event to stderr as well.
    pub fn new(print: bool) -> Trace {
        Trace { hash: 0xcbf2_9ce4_8422_2325, events: 0, print }
    }

    /// Notes an event.
    pub fn log(&mut self, event: fmt::Arguments<'_>) {
        use fmt::Write;
        self.events += 1;
        if self.print {
            eprintln!("{:>6} {event}", self.events);
        }
        // Writing to a hash cannot fail.
        let _ = self.write_fmt(event);
    }

    /// Hash of all events so far.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Number of events so far.
    pub fn events(&self) -> u64 {
        self.events
    }
}

/// FNV-1a.
impl fmt::Write for Trace {
    fn write_str(&mut self, s: &str) -> fmt::Result {
        for b in s.bytes() {
            self.hash = (self.hash ^ u64::from(b)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        Ok(())
    }
}

/// Until the result is dropped, what nodes log on this thread goes to stderr.
pub fn print_log() -> DefaultGuard {
    tracing::subscriber::set_default(tracing_subscriber::registry().with(Printer))
}

struct Printer;

impl<S: tracing::Subscriber> Layer<S> for Printer {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        if !event.metadata().target().contains("raft") {
            event.record(&mut |_: &Field, text: &dyn fmt::Debug| eprintln!("{:18}| {text:?}", ""));
        }
    }
}
