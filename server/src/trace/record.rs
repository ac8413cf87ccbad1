//! What is written down of one message while it is on its way. Whoever may add
//! something keeps it open; with the last of them the report leaves.

use super::event::{Event, Happened, is_zero};
use crate::clock::{self, rfc3339};
use gust_jetstream::effect::Traced;
use parking_lot::Mutex;
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::AcqRel, Ordering::Relaxed};

/// Most things told of one message; a wide fan-out is cut short there.
const MAX_EVENTS: usize = 10_000;

/// All that was told of a message.
#[derive(Debug, Serialize)]
pub struct Told {
    #[serde(skip_serializing_if = "is_zero")]
    hops: usize,
    events: Vec<Event>,
}

/// What is done with the report.
type Finish = Box<dyn FnOnce(Told) + Send>;

/// A message that is being traced.
pub struct Trace {
    /// The account it came into.
    pub account: String,
    /// Nothing is delivered.
    pub only: bool,
    events: Mutex<Vec<Event>>,
    /// Servers it went to.
    hops: AtomicUsize,
    /// Who may still add something: its publisher, and streams.
    open: AtomicUsize,
    finish: Mutex<Option<Finish>>,
}

impl Trace {
    /// Begins with how the message `came` into `account`. Its publisher has to
    /// [end](Trace::end) it; `finish` gets what was told until then.
    pub fn begin(
        account: String,
        only: bool,
        came: Happened,
        finish: impl FnOnce(Told) + Send + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            account,
            only,
            events: Mutex::new(vec![Event::now(came)]),
            hops: AtomicUsize::new(0),
            open: AtomicUsize::new(1),
            finish: Mutex::new(Some(Box::new(finish))),
        })
    }

    /// Adds what happened just now; its place among the events.
    pub fn add(&self, happened: Happened) -> usize {
        let mut events = self.events.lock();
        if events.len() < MAX_EVENTS {
            events.push(Event::now(happened));
        }
        events.len() - 1
    }

    /// It goes to `account` through a service import.
    pub fn service_import(&self, account: &str, from: &[u8], to: &[u8]) {
        let text = |b: &[u8]| String::from_utf8_lossy(b).into_owned();
        let (from, to) = (text(from), text(to));
        self.add(Happened::ServiceImport { acc: account.to_owned(), from, to });
    }

    /// It goes to another server; the value of its header [`HOP`](super::HOP) there.
    /// `came_as` is that value here.
    pub fn sent(&self, kind: u8, rid: u64, server: &str, came_as: Option<&[u8]>) -> String {
        let before = came_as.map(|hop| String::from_utf8_lossy(hop) + ".").unwrap_or_default();
        let hop = format!("{before}{}", self.hops.fetch_add(1, Relaxed) + 1);
        self.add(Happened::Egress {
            kind,
            cid: rid,
            name: server.to_owned(),
            acc: String::new(),
            sub: String::new(),
            queue: String::new(),
            hop: hop.clone(),
            error: "",
        });
        hop
    }

    /// The message was not let in.
    pub fn refused(&self, why: String) {
        if let Some(Event { happened: Happened::Ingress { error, .. }, .. }) =
            self.events.lock().first_mut()
        {
            *error = why;
        }
    }

    /// One of those who may add something has ended; after the last the report
    /// is sent. From any thread.
    pub fn end(&self) {
        if self.open.fetch_sub(1, AcqRel) != 1 {
            return;
        }
        if let Some(finish) = self.finish.lock().take() {
            let events = std::mem::take(&mut *self.events.lock());
            finish(Told { hops: self.hops.load(Relaxed), events });
        }
    }
}

impl std::fmt::Debug for Trace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Trace of a message in {}", self.account)
    }
}

/// A stream's share in a report that is not written yet. Dropped, the report goes
/// out without it.
#[derive(Debug)]
pub struct Telling {
    trace: Arc<Trace>,
    /// Its place among the events.
    at: usize,
}

impl Telling {
    /// Keeps a place for what a stream will do.
    pub fn begin(trace: &Arc<Trace>) -> Self {
        let at = trace.add(Happened::JetStream {
            stream: String::new(),
            subject: String::new(),
            nointerest: false,
            error: String::new(),
        });
        trace.open.fetch_add(1, AcqRel);
        Self { trace: trace.clone(), at }
    }
}

impl gust_node::Telling for Telling {
    fn only(&self) -> bool {
        self.trace.only
    }

    fn tell(self: Box<Self>, name: &str, told: Traced) {
        if let Some(Event {
            ts,
            happened: Happened::JetStream { stream, subject, nointerest, error },
            ..
        }) = self.trace.events.lock().get_mut(self.at)
        {
            *ts = rfc3339(clock::now());
            name.clone_into(stream);
            *subject = String::from_utf8_lossy(&told.subject).into_owned();
            *nointerest = told.no_interest;
            *error = told.error;
        }
    }
}

impl Drop for Telling {
    fn drop(&mut self) {
        self.trace.end();
    }
}
