//! Lame duck mode: the server goes, and its clients do not all leave at once.

use crate::client::signal;
use crate::jetstream::resign::resign;
use crate::server::Server;
use crate::system::shutdown;
use gust_edge::reason::CloseReason;
use std::sync::Arc;
use std::time::Duration;

/// Hands over what it leads, tells clients to go elsewhere, then closes them evenly over
/// the configured time and stops (contract core.md §1.9). Listeners are
/// closed by the caller first.
pub async fn run(server: &Arc<Server>) {
    if !server.begin_lame_duck() {
        return;
    }
    tracing::info!("Entering lame duck mode, stop accepting new clients");
    shutdown::lame_duck(server).await;
    server.routes.changed.notify_one();
    resign(server).await;
    let clients = server.clients.clients();
    if clients.is_empty() {
        server.stop();
        return;
    }
    for c in &clients {
        c.signal(signal::LAME_DUCK);
    }
    let options = server.options.load_full();
    let grace = Duration::from_nanos(options.limits.lame_duck_grace_period_ns.max(0) as u64);
    tokio::time::sleep(grace).await;
    let all = Duration::from_nanos(options.limits.lame_duck_duration_ns.max(0) as u64);
    let clients = server.clients.clients();
    if !clients.is_empty() {
        tracing::info!("Closing existing clients");
        let n = clients.len() as u32;
        let pause = (all.saturating_sub(grace) / n).min(Duration::from_secs(1));
        for c in clients {
            c.close(CloseReason::ServerShutdown);
            tokio::time::sleep(pause).await;
        }
    }
    server.stop();
}
