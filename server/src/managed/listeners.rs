//! The ports for clients of a managed node: they open and close with the settings.

use crate::listener::{Door, accept};
use crate::server::Server;
use gust_admin::runtime::Settings;
use gust_edge::listener::{bind, shown};
use gust_edge::reason::CloseReason;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// For plain clients and for WebSocket: the port that was asked for, and who accepts there.
#[derive(Default)]
pub struct Listeners([Option<(i64, Vec<JoinHandle<()>>)>; 2]);

impl Listeners {
    /// Listens as `settings` say. Returns what cannot be opened, with the remedy.
    pub fn follow(
        &mut self,
        server: &Arc<Server>,
        settings: Option<&Settings>,
        main: &Handle,
    ) -> Option<String> {
        let (o, settings) = (server.options.load(), settings.filter(|_| !server.is_lame_duck()));
        let ws = &o.websocket.listen;
        // A node's own file comes first: several nodes may share a machine.
        let ws_port =
            |s: &Settings| if ws.is_set() { ws.port } else { i64::from(s.websocket_port) };
        let wanted = [
            (
                Door::Client,
                &o.listen.host,
                settings.map(|_| o.listen.port),
                "start this node with another --port",
            ),
            (
                Door::Websocket,
                &ws.host,
                settings.filter(|s| s.websocket).map(ws_port),
                "choose another WebSocket port",
            ),
        ];
        let mut fault = None;
        for (open, (door, host, port, remedy)) in self.0.iter_mut().zip(wanted) {
            if let Some((_, tasks)) = open.take_if(|(known, _)| Some(*known) != port) {
                tasks.iter().for_each(JoinHandle::abort);
                // A lame duck lets its clients go in its own time.
                if !server.is_lame_duck() {
                    announce(server, door, None);
                    let came_by = server
                        .clients
                        .all()
                        .into_iter()
                        .filter(|c| door == Door::Client || c.websocket.is_some());
                    came_by.for_each(|client| client.close(CloseReason::ServerShutdown));
                }
            }
            let Some(port) = port.filter(|_| open.is_none()) else { continue };
            match bind(host, port) {
                Ok(bound) => {
                    announce(server, door, shown(&bound));
                    *open = Some((
                        port,
                        bound
                            .into_iter()
                            .map(|l| main.spawn(accept(server.clone(), l, door)))
                            .collect(),
                    ));
                }
                Err(e) => {
                    fault = Some(format!(
                        "cannot listen on {host}:{port}: {e}. Free that port, or {remedy}"
                    ))
                }
            }
        }
        fault
    }
}

fn announce(server: &Server, door: Door, address: Option<SocketAddr>) {
    let mut listening = server.listening();
    let (place, whom) = match door {
        Door::Websocket => (&mut listening.websocket, "websocket clients"),
        _ => (&mut listening.client, "client connections"),
    };
    *place = address;
    server.listening.set(listening);
    server.routes.changed.notify_one();
    crate::reload::rewrite_ports_file(server);
    match address {
        Some(address) => tracing::info!("Listening for {whom} on {address}"),
        None => tracing::info!("No longer listening for {whom}"),
    }
}
