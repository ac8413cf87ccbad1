//! The admin plane beside the server: where it listens, and what it is told
//! (contract/admin.md).

use crate::jetstream::JetStream;
use crate::jetstream::api::rehearse;
use crate::server::Server;
use gust_admin::control::{
    AccountFacts, Control, Later, Message, Page, Reading, Sample, Signal, StreamFacts, Unacked,
    Unanswered,
};
use gust_admin::http::{self, Tls, TlsSource};
use gust_admin::logs::Logs;
use gust_admin::plane::{Plane, Terms};
use gust_admin::session::Role;
use gust_admin::users::ConfiguredUser;
use gust_config::options::admin::AdminOptions;
use gust_edge::listener::{bind, shown};
use gust_jetstream::error::ApiError;
use gust_jetstream::json;
use serde_json::Value;
use std::any::Any;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::mpsc;

mod accounts;
mod connections;
mod health;
pub(crate) mod messages;
mod reading;
mod settings;
mod streams;
mod system;

/// Serves the console if it is wanted: by itself on this machine only, and not under the
/// name of nats-server, which has none.
pub fn start(server: &Arc<Server>, program: &str, logs: &Arc<Logs>) -> Result<(), String> {
    let options = server.options.load();
    let o = &options.admin;
    if !o.enabled.unwrap_or(program != "nats-server") {
        logs.close();
        return Ok(());
    }
    let (host, port) = (&o.listen.host, o.listen.port);
    let listeners = match bind(host, port) {
        Ok(listeners) => listeners,
        Err(e) if o.enabled == Some(true) => {
            return Err(format!("Can't listen to the admin port {host}:{port}: {e}"));
        }
        Err(e) => {
            // Nobody asked for it, most likely another server of this machine has it.
            tracing::info!("No console: {host}:{port}: {e}. Choose another port with --admin_port");
            logs.close();
            return Ok(());
        }
    };
    let Some(address) = shown(&listeners) else { return Ok(()) };
    let terms = terms(server, o, address);
    let scheme = if terms.encrypted { "https" } else { "http" };
    let here = match address.ip().is_unspecified() {
        true => format!("localhost:{}", address.port()),
        false => address.to_string(),
    };
    let plane = Plane::new(Arc::new(Plug(server.clone())), terms, logs.clone());
    match plane.setup() {
        Some(token) => {
            tracing::info!("Set up the console at {scheme}://{here}/#setup={token}");
        }
        None => tracing::info!("Console at {scheme}://{here}/"),
    }
    serve(server, listeners, plane)
}

fn terms(server: &Server, o: &AdminOptions, address: std::net::SocketAddr) -> Terms {
    let jetstream = server.jetstream.get();
    let directory = |js: Arc<JetStream>| Path::new(&js.store_dir).join("meta");
    Terms {
        encrypted: o.tls.is_some(),
        plaintext: o.tls.is_none() && !address.ip().is_loopback(),
        port: address.port(),
        directory: jetstream.map(directory),
    }
}

/// Serves it on a thread of its own until the server stops: whatever is asked here, clients
/// do not wait for it.
fn serve(
    server: &Arc<Server>,
    listeners: Vec<std::net::TcpListener>,
    plane: Arc<Plane>,
) -> Result<(), String> {
    let stopped = server.stopped();
    let tls: Option<TlsSource> = plane.terms.encrypted.then(|| {
        let server = server.clone();
        let source: TlsSource = Arc::new(move || {
            let config = server.tls.admin()?.settings.config.clone();
            Some(Tls { config, check: None })
        });
        source
    });
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| format!("starting the console's runtime: {e}"))?;
    let run = move || {
        runtime.block_on(async {
            for listener in listeners {
                match tokio::net::TcpListener::from_std(listener) {
                    Ok(l) => drop(tokio::spawn(http::serve(l, plane.clone(), tls.clone()))),
                    Err(e) => tracing::error!("admin listener: {e}"),
                }
            }
            tokio::select! {
                () = stopped => {}
                () = plane.run() => {}
            }
        });
    };
    let thread = std::thread::Builder::new().name("gust-admin".into()).spawn(run);
    thread.map(drop).map_err(|e| format!("starting the console's thread: {e}"))
}

/// A document, or JetStream's error, as its API writes them.
fn told<T: serde::Serialize>(result: Result<T, ApiError>) -> Result<Value, Value> {
    let read = |text: bytes::Bytes| serde_json::from_slice(&text).unwrap_or_default();
    result.map(|r| read(json::to_bytes(&r))).map_err(|e| read(json::to_bytes(&e)))
}

/// The server as the admin plane sees it.
struct Plug(Arc<Server>);

impl Control for Plug {
    fn system(&self) -> Value {
        system::describe(&self.0)
    }

    fn users(&self) -> Vec<ConfiguredUser> {
        let options = self.0.options.load();
        let known = options.admin.users.iter().filter_map(|u| {
            let role = Role::parse(&u.role)?;
            Some(ConfiguredUser { name: u.user.clone(), password: u.password.clone(), role })
        });
        known.collect()
    }

    fn sample(&self) -> Sample {
        system::sample(&self.0)
    }

    fn streams(&self) -> Later<'_, Vec<StreamFacts>> {
        Box::pin(streams::all(&self.0))
    }

    fn check_stream<'a>(
        &'a self,
        account: &'a str,
        stream: &'a str,
        config: &'a Value,
    ) -> Later<'a, Result<Value, Value>> {
        Box::pin(async move {
            let config = config.to_string();
            told(rehearse::stream(&self.0, account, stream, config.as_bytes()).await)
        })
    }

    fn check_consumer<'a>(
        &'a self,
        account: &'a str,
        stream: &'a str,
        consumer: &'a str,
        config: &'a Value,
    ) -> Later<'a, Result<Value, Value>> {
        Box::pin(async move {
            let config = config.to_string();
            told(rehearse::consumer(&self.0, account, stream, consumer, config.as_bytes()).await)
        })
    }

    fn read<'a>(
        &'a self,
        account: &'a str,
        stream: &'a str,
        reading: Reading,
    ) -> Later<'a, Result<Page, String>> {
        Box::pin(reading::read(&self.0, account, stream, reading))
    }

    fn unacked<'a>(
        &'a self,
        account: &'a str,
        stream: &'a str,
        consumer: &'a str,
    ) -> Later<'a, Vec<Unacked>> {
        Box::pin(reading::unacked(&self.0, account, stream, consumer))
    }

    fn connections(&self, closed: bool) -> Vec<Value> {
        connections::all(&self.0, closed)
    }

    fn subjects(&self, cid: u64) -> Vec<String> {
        connections::subjects(&self.0, cid)
    }

    fn kick(&self, cid: u64) -> bool {
        connections::kick(&self.0, cid)
    }

    fn health(&self) -> Later<'_, Vec<Signal>> {
        Box::pin(health::signals(&self.0))
    }

    fn nodes(&self) -> Vec<Value> {
        system::nodes(&self.0)
    }

    fn settings(&self) -> Later<'_, Value> {
        Box::pin(settings::describe(&self.0))
    }

    fn reload(&self, rehearse: bool) -> Later<'_, Result<Value, String>> {
        Box::pin(settings::reload(&self.0, rehearse))
    }

    fn tail(
        &self,
        account: &str,
        subject: &str,
        to: mpsc::Sender<Message>,
    ) -> Option<Box<dyn Any + Send + Sync>> {
        messages::tail(&self.0, account, subject, to)
    }

    fn accounts(&self, detailed: Option<&str>) -> Vec<AccountFacts> {
        accounts::all(&self.0, detailed)
    }

    fn publish<'a>(&'a self, account: &'a str, message: Message) -> Later<'a, Option<usize>> {
        Box::pin(messages::publish(&self.0, account, message))
    }

    fn ask<'a>(
        &'a self,
        account: &'a str,
        message: Message,
        wait_ms: u64,
    ) -> Later<'a, Result<Message, Unanswered>> {
        Box::pin(messages::ask(&self.0, account, message, wait_ms))
    }
}
