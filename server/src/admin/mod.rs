//! The admin plane beside the server: where it listens, and what it is told
//! (contract/admin.md).

use crate::jetstream::api::rehearse;
use crate::managed::Applier;
use crate::managed::accounts::InForce;
use crate::server::Server;
use bytes::Bytes;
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
use std::time::Duration;
use tokio::sync::mpsc;

mod accounts;
mod connections;
mod health;
mod login;
pub(crate) mod messages;
mod peers;
mod reading;
mod settings;
mod streams;
mod system;

/// Serves the console if it is wanted. In a cluster a server without one still answers the
/// consoles of the others.
pub fn start(
    server: &Arc<Server>,
    applier: &Arc<Applier>,
    program: &str,
    logs: &Arc<Logs>,
) -> Result<(), String> {
    let options = server.options.load();
    let o = &options.admin;
    // By itself on this machine only, and not under the name of nats-server, which has none.
    let is_wanted = o.enabled.unwrap_or(program != "nats-server");
    let listeners = if is_wanted { listen(o)? } else { Vec::new() };
    let address = shown(&listeners);
    if address.is_none() && !server.routes.is_on {
        logs.close();
        return Ok(());
    }
    let directory = applier.directory.clone().filter(|_| is_wanted);
    let node = applier.node.as_ref().map(|(node, _)| node);
    let join_token = node.map(|node| node.token.clone());
    let key = Some(o.sealing_key.clone()).filter(|key| !key.is_empty()).or(join_token.clone());
    let terms = Terms {
        encrypted: o.tls.is_some(),
        plaintext: o.tls.is_none() && address.is_some_and(|a| !a.ip().is_loopback()),
        port: address.map_or(0, |a| a.port()),
        sealing_key: key.or_else(|| own_key(directory.as_ref()?, !server.routes.is_on)),
        directory,
        join_token,
    };
    let control = Arc::new(Plug(server.clone(), applier.clone()));
    let plane = Plane::new(control, applier.store.clone(), terms, logs.clone());
    if let Some(address) = address {
        let scheme = if o.tls.is_some() { "https" } else { "http" };
        let here = match address.ip().is_unspecified() {
            true => format!("localhost:{}", address.port()),
            false => address.to_string(),
        };
        // A node that joins is about to get the users of the others.
        let token = plane.setup().filter(|_| node.is_none_or(|node| node.join.is_none()));
        if let Some(file) = plane.terms.directory.as_ref().map(|d| d.join("setup-token")) {
            // For scripts. The log has it in any case.
            let _ = match &token {
                Some(token) => gust_admin::store::write_private(&file, token.as_bytes()),
                None => std::fs::remove_file(file),
            };
        }
        match token {
            Some(token) => tracing::info!("Set up the console at {scheme}://{here}/#setup={token}"),
            None => tracing::info!("Console at {scheme}://{here}/"),
        }
    }
    serve(server, listeners, plane, is_wanted)
}

fn listen(o: &AdminOptions) -> Result<Vec<std::net::TcpListener>, String> {
    let (host, port) = (&o.listen.host, o.listen.port);
    bind(host, port).or_else(|e| {
        if o.enabled == Some(true) {
            return Err(format!(
                "Can't listen to the admin port {host}:{port}: {e}. Choose \
                                another one with --admin_port"
            ));
        }
        // Nobody asked for it, most likely another server of this machine has it.
        tracing::info!("No console: {host}:{port}: {e}. Choose another port with --admin_port");
        Ok(Vec::new())
    })
}

/// The sealing key of a server that has none configured. In a cluster it makes none: the others
/// would not have it.
fn own_key(directory: &Path, may_make: bool) -> Option<String> {
    let file = directory.join("console.key");
    let key = match file.exists() {
        true => std::fs::read_to_string(&file),
        false if may_make => {
            let key = gust_admin::session::secret();
            gust_admin::store::write_private(&file, key.as_bytes()).map(|()| key)
        }
        false => return None,
    };
    let key = key.inspect_err(|e| {
        tracing::error!("{}: {e}; passwords of credentials are shown once", file.display())
    });
    key.ok().filter(|key| key.len() >= 32)
}

/// Serves it on a thread of its own until the server stops: whatever is asked here, clients
/// do not wait for it.
fn serve(
    server: &Arc<Server>,
    listeners: Vec<std::net::TcpListener>,
    plane: Arc<Plane>,
    keeps_history: bool,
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
    let peers = peers::listen(server.clone(), plane.clone());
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
                () = peers => {}
                () = plane.clone().share_audit() => {}
                () = plane.run(), if keeps_history => {}
            }
        });
    };
    let thread = std::thread::Builder::new().name("gust-admin".into()).spawn(run);
    thread.map(drop).map_err(|e| format!("starting the console's thread: {e}"))
}

/// A document, or JetStream's error, as its API writes them.
fn told<T: serde::Serialize>(result: Result<T, ApiError>) -> Result<Value, Value> {
    let read = |text: Bytes| serde_json::from_slice(&text).unwrap_or_default();
    result.map(|r| read(json::to_bytes(&r))).map_err(|e| read(json::to_bytes(&e)))
}

/// The server as the admin plane sees it.
struct Plug(Arc<Server>, Arc<Applier>);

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

    fn ask_peer<'a>(
        &'a self,
        node: &'a str,
        question: Bytes,
        wait: Duration,
    ) -> Later<'a, Option<Bytes>> {
        Box::pin(peers::ask(&self.0, node, question, wait))
    }

    fn apply(&self) -> Later<'_, ()> {
        Box::pin(self.1.apply())
    }

    fn has_user(&self, name: &str) -> bool {
        let o = self.0.options.load();
        let singles =
            [&o.authorization.user, &o.websocket.authorization.user, &o.mqtt.authorization.user];
        o.users().map(|u| &u.user).chain(singles).any(|user| user == name)
    }

    fn logins(&self) -> Vec<(u64, i64, String)> {
        let logins = self.0.extensions.get::<InForce>().logins.lock();
        logins
            .iter()
            .map(|(id, (at, from))| (*id, *at, from.ip().to_canonical().to_string()))
            .collect()
    }

    fn log_in<'a>(&'a self, user: &'a str, password: &'a str) -> Later<'a, std::io::Result<()>> {
        Box::pin(login::log_in(&self.0, user, password))
    }

    fn registered(&self) -> Vec<StreamFacts> {
        streams::registered(&self.0)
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
        let progress = self.1.progress.lock().clone();
        Box::pin(health::signals(&self.0, progress.listen_fault.or(progress.accounts_fault)))
    }

    fn findings(&self) -> Vec<Value> {
        health::findings(&self.0)
    }

    fn leafnodes(&self) -> Vec<Value> {
        crate::monitor::leafz::overview(&self.0)
    }

    fn nodes(&self) -> Vec<Value> {
        let progress = self.1.progress.lock().clone();
        system::nodes(&self.0, &progress)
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
