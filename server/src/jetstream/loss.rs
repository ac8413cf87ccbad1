//! Streams that stand still because they lost acknowledged messages: what
//! [`gust_node::loss`] found, until the operator accepts it.

use super::JetStream;
use super::shell;
use crate::health::{Cause, Kind, Reason};
use crate::server::Server;
use gust_node::assets::META_GROUP;
use gust_node::loss::Loss;
use gust_storage::disk::{Disk, OpenMode};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// How often a server with losses looks whether they are accepted.
const LOOK: Duration = Duration::from_millis(250);
/// A stream that does not lead after so long does so later.
const LEAD: Duration = Duration::from_secs(5);
/// Largest question that is read.
const MAX_FILE: u64 = 64 << 20;

/// Identifies this run of the machine; zeros where it has no name.
pub fn boot_id() -> [u8; 16] {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
    u128::from_str_radix(&digits, 16).unwrap_or(0).to_be_bytes()
}

/// While this file is there, a running server is asked to accept the losses of the
/// groups it names.
const ASKED: &str = "meta/accept-loss";

/// Asks a running server to accept the losses of these groups.
pub fn ask(disk: &dyn Disk, groups: &[u64]) -> io::Result<()> {
    let new = "meta/accept-loss.new";
    disk.open(new, OpenMode::Truncate)?.write_all_at(&serde_json::to_vec(groups)?, 0)?;
    disk.rename(new, ASKED)
}

/// What the server is asked and has not done yet.
pub fn asked(disk: &dyn Disk) -> Option<Vec<u64>> {
    let file = disk.open(ASKED, OpenMode::Read).ok()?;
    let mut buf = vec![0; file.len().ok()?.min(MAX_FILE) as usize];
    file.read_exact_at(&mut buf, 0).ok()?;
    serde_json::from_slice(&buf).ok()
}

/// Takes the question back.
pub fn unask(disk: &dyn Disk) {
    let _ = disk.remove(ASKED);
}

/// As long as a stream stands still for a loss, looks whether the operator accepts
/// it, and lets it go on.
pub fn watch(server: &Arc<Server>) {
    let Some(js) = server.jetstream.get() else { return };
    show(&js);
    if js.losses.open().is_empty() {
        return unask(&*js.stores.disk);
    }
    let (server, js) = (server.clone(), Arc::downgrade(&js));
    let run = move || {
        while let Some(js) = js.upgrade().filter(|_| !server.is_stopped()) {
            if let Some(groups) = asked(&*js.stores.disk) {
                accept(&server, &js, &groups);
                unask(&*js.stores.disk);
            }
            let recorded = js.losses.review(&*js.stores.disk, &js.assets);
            go_on(&server, &recorded, "others know the stream, so it goes on");
            show(&js);
            if js.losses.open().is_empty() {
                return;
            }
            drop(js);
            std::thread::park_timeout(LOOK);
        }
    };
    if let Err(e) = std::thread::Builder::new().name("gust-loss".into()).spawn(run) {
        tracing::error!("JetStream: waiting for losses to be accepted: {e}");
    }
}

/// Keeps health red for as long as a stream stands still.
fn show(js: &JetStream) {
    let reasons = js.losses.open();
    let reasons = reasons.iter().map(|l| match l.group {
        META_GROUP => Reason::server(Kind::JetStream, format!("JetStream: {}", l.text())),
        _ => Reason::stream(&l.account, &l.stream, l.text()),
    });
    js.health.set(Cause::Lost, reasons.collect());
}

/// Lets the streams of `groups` go on. Who asked for that may publish then.
fn accept(server: &Arc<Server>, js: &JetStream, groups: &[u64]) {
    match js.losses.accept(&*js.stores.disk, groups) {
        Ok(accepted) => go_on(server, &accepted, "the operator accepts"),
        Err(e) => tracing::error!("JetStream: accepting losses: {e}"),
    }
    show(js);
}

/// Lets streams go on because of `why`, and waits until they lead.
fn go_on(server: &Arc<Server>, accepted: &[Loss], why: &str) {
    let leading: Vec<_> = accepted.iter().map(|loss| let_go(server, loss, why)).collect();
    for rx in leading {
        let _ = rx.recv_timeout(LEAD);
    }
}

/// Lets a stream go on; tells when it can take publishes.
fn let_go(server: &Arc<Server>, loss: &Loss, why: &str) -> Receiver<()> {
    tracing::warn!("JetStream: {why}: {}", loss.what());
    let (tx, rx) = channel();
    let told = Box::new(move || {
        let _ = tx.send(());
    });
    shell::visit(server, loss.group, |member, io| {
        member.guarded(io, |member, _| {
            member.let_go();
            member.when_leading(told);
        });
    });
    rx
}
