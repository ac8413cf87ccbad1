//! From command line to running server and back to an exit code.

use crate::listener::Door;
use crate::load::{Loaded, load, plain_passwords, tell_inactive};
use crate::log::{Log, LogOptions};
use crate::managed::Applier;
use crate::reachable::Listening;
use crate::reload::{self, Reloader};
use crate::server::{COMPATIBLE, Server};
use crate::tokens::in_force;
use crate::{
    admin, clock, exchange, files, handles, jetstream, leafnode, listener, monitor, reachable,
    revocation, route, shard, signals, system, tls,
};
use gust_account::AccountSet;
use gust_config::Options;
use gust_config::cli::{CliOptions, SignalRequest};
use gust_edge::listener::{bind, shown};
use gust_edge::websocket;
use gust_trust::ocsp;
use std::process::ExitCode;
use std::sync::Arc;

/// `--signal`: sends it and ends.
pub fn signal(program: &str, request: &SignalRequest) -> ExitCode {
    match signals::send(request, program) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => complain(program, &e),
    }
}

/// Checks the configuration (`-t`) or runs the server.
pub fn run(program: &str, cli: &CliOptions) -> ExitCode {
    let loaded = match load(cli) {
        Ok(Some(l)) => l,
        Ok(None) => return ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("{}", cli.error_line(&e));
            return ExitCode::FAILURE;
        }
    };
    let log = match Log::open(LogOptions::of(&loaded.options.log)) {
        Ok(l) => l,
        Err(e) => {
            let file = &loaded.options.log.file;
            return complain(program, &format!("opening log file {file}: {e}"));
        }
    };
    log.install();
    match serve(program, cli, loaded, &log) {
        Ok(code) => code,
        Err(e) => {
            log.fatal(&e);
            ExitCode::FAILURE
        }
    }
}

fn complain(program: &str, text: &str) -> ExitCode {
    eprintln!("{program}: {text}");
    ExitCode::FAILURE
}

/// Starts everything, waits for the end, stops everything.
fn serve(program: &str, cli: &CliOptions, loaded: Loaded, log: &Log) -> Result<ExitCode, String> {
    handles::raise_limit();
    let Loaded { options, digest, mut warnings } = loaded;
    if cli.flags.serve.is_none() {
        crate::managed::node::keep_off(&options)?;
    }
    let now = clock::wall() / 1_000_000_000;
    let built = AccountSet::build(&options, None, now, jiff::tz::TimeZone::system())
        .map_err(|e| e.to_string())?;
    let rules = built.rules;
    warnings.extend(built.warnings);
    warnings.extend(plain_passwords(&rules));
    if !options.jetstream.enabled {
        // The allocator asks for huge pages, 2 MiB for each thread's first small
        // object: a core server would hold 8 MiB more than it uses. JetStream's
        // indexes are large and gain from them.
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }
    let shards = std::thread::available_parallelism().map_or(1, usize::from);
    let tls = tls::prepare(&options)?;
    tls.obtain_staples(None)?;
    let server = Server::new(options, rules, digest, shards, &[&exchange::Borders]);
    reload::prepare(&server, Reloader::new(program, cli, log));
    greet(&server, cli.config_file.as_deref(), &warnings);
    server.tls.install(tls);
    let options = server.options.load_full();
    if !options.pid_file.is_empty() {
        files::write_pid(&options.pid_file)
            .map_err(|e| format!("writing pid file {}: {e}", options.pid_file))?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| format!("starting the main runtime: {e}"))?;
    in_force::start(&server, &runtime)?;
    let recovered = jetstream::start(&server)?;
    runtime.block_on(in_force::load_owners(&server));
    let threads = start_shards(&server)?;
    // Mirrors and sources ask for their consumers as soon as they run.
    system::services::start(&server);
    exchange::apply(&server, &server.rules.load_full());
    let applier = Applier::new(&server, cli, runtime.handle())?;
    if let Some(recovered) = recovered {
        jetstream::hand_over(&server, recovered);
    }
    system::start_events(&server);
    jetstream::watch::start(&server);
    in_force::begin(&server, &runtime);
    let ended = runtime.block_on(main_loop(program, &server, &applier, log));
    let code = match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            log.fatal(&why);
            ExitCode::FAILURE
        }
    };
    server.stop();
    for t in threads {
        let _ = t.join();
    }
    jetstream::stop(&server);
    ocsp::cache_file::save(&server.tls.statuses);
    tracing::info!("Server Exiting..");
    Ok(code)
}

fn greet(server: &Server, file: Option<&str>, warnings: &[String]) {
    let o = server.options.load();
    tracing::info!("Starting gust (compatible with nats-server {COMPATIBLE})");
    tracing::info!("  Version:  {}", env!("CARGO_PKG_VERSION"));
    tracing::info!("  Name:     {}", server.name);
    tracing::info!("  ID:       {}", server.id);
    if let Some(file) = file {
        tracing::info!("Using configuration file: {file} ({})", server.config.load().digest);
    }
    for w in warnings {
        tracing::warn!("{w}");
    }
    tell_inactive(server, &o, None);
}

pub(crate) fn start_shards(
    server: &Arc<Server>,
) -> Result<Vec<std::thread::JoinHandle<()>>, String> {
    let (tx, rx) = std::sync::mpsc::channel();
    let mut threads = Vec::new();
    for id in 0..server.shard_count() {
        let (server, tx) = (server.clone(), tx.clone());
        let t = std::thread::Builder::new()
            .name(format!("gust-shard-{id}"))
            .spawn(move || shard::run(id, server, tx))
            .map_err(|e| format!("starting shard {id}: {e}"))?;
        threads.push(t);
    }
    for _ in &threads {
        rx.recv().map_err(|_| "a shard did not start".to_owned())?;
    }
    Ok(threads)
}

fn bind_clients(o: &Options) -> Result<Vec<std::net::TcpListener>, String> {
    bind(&o.listen.host, o.listen.port).map_err(|e| {
        let host = gust_config::url::without_login(&o.listen.host);
        format!("Error listening on port: {host}:{}, {e}", o.listen.port)
    })
}

/// Listens for HTTP or HTTPS on the monitor's host; not for port 0.
fn bind_monitor(o: &Options, port: i64) -> Result<Vec<std::net::TcpListener>, String> {
    if port == 0 {
        return Ok(Vec::new());
    }
    let host = if o.http.host.is_empty() { &o.listen.host } else { &o.http.host };
    bind(host, port).map_err(|e| format!("Can't listen to the monitor port {host}:{port}: {e}"))
}

fn serve_monitor(
    server: &Arc<Server>,
    listeners: Vec<std::net::TcpListener>,
    encrypted: bool,
) -> Result<(), String> {
    let name = if encrypted { "https" } else { "http" };
    let Some(addr) = shown(&listeners) else { return Ok(()) };
    tracing::info!("Starting {name} monitor on {addr}");
    let tls = encrypted.then(|| {
        let server = server.clone();
        let source: gust_admin::http::TlsSource =
            Arc::new(move || revocation::for_monitor(&server));
        source
    });
    monitor::serve(server, listeners, tls)
}

async fn main_loop(
    program: &str,
    server: &Arc<Server>,
    applier: &Arc<Applier>,
    log: &Log,
) -> Result<(), String> {
    // Who sees that the server is ready may send one at once.
    let signals = signals::Signals::listen().map_err(|e| format!("listening for signals: {e}"))?;
    let o = server.options.load_full();
    // A managed node lets clients in when its settings say so.
    let is_managed = applier.node.is_some();
    let clients = if is_managed { Vec::new() } else { bind_clients(&o)? };
    let client_addr = shown(&clients);
    let monitor = bind_monitor(&o, o.http.port)?;
    let monitor_tls = bind_monitor(&o, o.http.tls_port)?;
    let mqtt = crate::mqtt::opening::bind(&o)?;
    let websocket = if is_managed { Vec::new() } else { websocket::bind(&o)? };
    let routes = route::listen::bind(&server.routes)?;
    let gateways = route::listen::bind(&server.gateways)?;
    let leafnodes = leafnode::listen::bind(&o)?;
    server.listening.set(Listening {
        client: client_addr,
        monitor: shown(&monitor),
        monitor_tls: shown(&monitor_tls),
        mqtt: shown(&mqtt),
        websocket: shown(&websocket),
        cluster: shown(&routes),
        gateway: shown(&gateways),
        leafnodes: shown(&leafnodes),
        interfaces: if server.routes.is_on { reachable::interfaces() } else { Vec::new() },
    });
    for (listeners, encrypted) in [(monitor, false), (monitor_tls, true)] {
        serve_monitor(server, listeners, encrypted)?;
    }
    let accept = |listeners: Vec<_>, door: Door| {
        let accept = move |l| tokio::spawn(listener::accept(server.clone(), l, door));
        listeners.into_iter().map(accept)
    };
    let accepting: Vec<_> = accept(clients, Door::Client)
        .chain(accept(websocket, Door::Websocket))
        .chain(accept(mqtt, Door::Mqtt))
        .chain(
            leafnodes
                .into_iter()
                .map(|l| tokio::spawn(leafnode::listen::accept(server.clone(), l))),
        )
        .collect();
    route::listen::start(server, &server.routes, routes);
    route::listen::start(server, &server.gateways, gateways);
    tokio::spawn(crate::allocator::release_when_idle());
    tokio::spawn(leafnode::dial::run(server.clone()));
    tokio::spawn(ocsp::refresh::run(server.tls.staples.clone(), server.stopped()));
    tokio::spawn(ocsp::cache_file::run(server.tls.statuses.clone(), server.stopped()));
    admin::start(server, applier, program, log.lines())?;
    match client_addr {
        Some(address) => tracing::info!("Listening for client connections on {address}"),
        None => applier.apply().await,
    }
    tokio::spawn(applier.clone().run());
    tracing::info!("Server is ready");
    if !o.ports_file_dir.is_empty() {
        match files::PortsFile::write(&o.ports_file_dir, program, server) {
            Ok(file) => reload::keep_ports_file(server, Some(file)),
            Err(e) => tracing::error!("writing ports file to {}: {e}", o.ports_file_dir),
        }
    }
    let stop_accepting = || accepting.iter().for_each(|a| a.abort());
    let ended = signals::run(signals, server, log, stop_accepting).await;
    reload::keep_ports_file(server, None);
    if ended == signals::Ended::Shutdown {
        tracing::info!("Initiating Shutdown...");
        stop_accepting();
        system::shutdown::shutdown(server).await;
        crate::mqtt::close_all(server).await;
        jetstream::resign::resign(server).await;
    }
    Ok(())
}
