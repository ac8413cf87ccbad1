//! A cluster with a stream on all its servers, under load, and the checks of all chaos tests.

use super::load::{Load, Messages, WORKER, difference};
use super::network::Network;
use crate::world::free_ports;
use anyhow::{Context, Result, ensure};
use async_nats::jetstream::consumer::{AckPolicy, pull};
use async_nats::{Client, ConnectOptions, jetstream};
use futures_util::StreamExt;
use gust_tests::process::{Server, binary};
use serde_json::{Value, json};
use std::process::Command;
use std::time::{Duration, Instant};

/// The stream that is under load.
pub const STREAM: &str = "ORDERS";
/// After this long something that has to happen counts as not happening.
const DEADLINE: Duration = Duration::from_secs(90);

/// See the module documentation.
pub struct Rig {
    pub servers: Vec<Server>,
    /// One for each server, which it stays with.
    pub clients: Vec<Client>,
    pub route_ports: Vec<u16>,
    pub load: Load,
}

/// Tries until it succeeds.
pub async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Result<T>) -> T {
    let (begun, mut why) = (Instant::now(), String::new());
    loop {
        let tried = tokio::time::timeout(DEADLINE / 4, attempt()).await;
        match tried.unwrap_or_else(|e| Err(e.into())) {
            Ok(result) if why.is_empty() => return result,
            Ok(result) => {
                eprintln!("waited {:.1?} while {why:.150}", begun.elapsed());
                return result;
            }
            Err(e) => why = format!("{e:#}"),
        }
        assert!(begun.elapsed() < DEADLINE, "not within {DEADLINE:?}: {why}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

fn name(at: usize) -> String {
    format!("n{at}")
}

impl Rig {
    /// So many servers that do not run yet.
    pub fn new(servers: usize, mut network: Option<&mut Network>) -> Rig {
        let is_apart = network.is_some();
        let host = |at| if is_apart { Network::host(at) } else { "127.0.0.1".to_owned() };
        let (ports, route_ports) = (free_ports(servers), free_ports(servers));
        let route = |at| format!("{}:{}", host(at), route_ports[at]);
        let routes: Vec<String> = (0..servers).map(|at| format!("nats://{}", route(at))).collect();
        let prepare = |at| {
            let (host, port, name, route) = (host(at), ports[at], name(at), route(at));
            let args = format!(
                "-js -a {host} -p {port} --server_name {name} --cluster_name C --cluster \
                 nats://{route} --cluster_advertise {route} --routes {}",
                routes.join(",")
            );
            let mut server = Server::prepare(&args.split(' ').collect::<Vec<_>>(), None).unwrap();
            server.before.extend(network.iter_mut().flat_map(|network| network.add()));
            server
        };
        let servers = (0..servers).map(prepare).collect();
        Rig { servers, clients: Vec::new(), route_ports, load: Load::default() }
    }

    /// Starts servers and load.
    pub async fn start(mut self) -> Rig {
        for server in &mut self.servers {
            server.launch().unwrap();
            let options = ConnectOptions::new()
                .ignore_discovered_servers()
                .request_timeout(Some(Duration::from_secs(6)))
                .reconnect_delay_callback(|_| Duration::from_millis(100));
            self.clients.push(options.connect(&server.url).await.unwrap());
        }
        let stream = json!({ "name": STREAM, "subjects": ["orders.>"], "allow_direct": true,
            "num_replicas": self.servers.len(), "duplicate_window": 86_400_000_000_000_u64 });
        eventually(async || self.api(0, &format!("STREAM.CREATE.{STREAM}"), &stream).await).await;
        let worker = json!({ "stream_name": STREAM, "config":
            { "durable_name": WORKER, "ack_policy": "explicit", "ack_wait": 2_000_000_000 } });
        let create = format!("CONSUMER.CREATE.{STREAM}.{WORKER}");
        eventually(async || self.api(0, &create, &worker).await).await;
        self.load.start(&self.clients);
        self.recovers().await;
        self
    }

    /// Asks the API through a server; a refusal is an error.
    pub async fn api(&self, at: usize, endpoint: &str, body: &Value) -> Result<Value> {
        let asked =
            self.clients[at].request(format!("$JS.API.{endpoint}"), body.to_string().into());
        let answer: Value = serde_json::from_slice(&asked.await?.payload)?;
        ensure!(answer["error"].is_null(), "{endpoint}: {}", answer["error"]);
        Ok(answer)
    }

    /// The server that leads the stream, while all are there.
    pub async fn leader(&self) -> usize {
        eventually(async || self.ask_for_leader().await).await
    }

    async fn ask_for_leader(&self) -> Result<usize> {
        let info = self.api(0, &format!("STREAM.INFO.{STREAM}"), &json!({})).await?;
        let leads = |at: &usize| info["cluster"]["leader"] == name(*at);
        (0..self.servers.len()).find(leads).with_context(|| format!("no leader: {info}"))
    }

    /// Sends a server the signal of that name.
    pub fn signal(&self, at: usize, signal: &str) {
        let args = [format!("-{signal}"), self.servers[at].pid().to_string()];
        assert!(Command::new("kill").args(args).status().unwrap().success());
    }

    /// Waits until `gust doctor`, asking server `via`, reports one of `kinds` about a server or,
    /// with `None`, about any.
    pub async fn doctor_finds(&self, via: usize, kinds: &[&str], about: Option<usize>) {
        let is_meant = |finding: &Value| {
            kinds.iter().any(|kind| finding["kind"] == *kind)
                && about.is_none_or(|at| finding["server"] == name(at))
        };
        let finding = eventually(async || {
            let all = self.findings(via)?;
            let found = all.iter().find(|finding| is_meant(finding)).cloned();
            found.with_context(|| format!("no {kinds:?} about {about:?}: {}", json!(all)))
        })
        .await;
        let says = |part: &&str| finding[*part].as_str().is_some_and(|text| !text.is_empty());
        assert!(["what", "since", "remedy"].iter().all(says), "{finding}");
    }

    fn findings(&self, via: usize) -> Result<Vec<Value>> {
        let args = ["doctor", "--json", &self.servers[via].monitor];
        let report: Value =
            serde_json::from_slice(&Command::new(binary()).args(args).output()?.stdout)?;
        report["findings"].as_array().cloned().context("no findings")
    }

    /// Waits until all servers are healthy and messages are taken.
    pub async fn recovers(&self) {
        self.load.goes_on().await;
        self.is_healthy().await;
    }

    async fn is_healthy(&self) {
        eventually(async || {
            for (at, server) in self.servers.iter().enumerate() {
                let (status, why) = server.get("/healthz")?;
                ensure!(status == 200, "{} is not healthy: {why}", name(at));
            }
            Ok(())
        })
        .await;
    }

    /// Ends the load. Each replica then has exactly what was acknowledged.
    pub async fn verify(&mut self) {
        self.recovers().await;
        let acked = self.load.finish().await;
        for at in 0..self.servers.len() {
            let differ = difference(&acked, &eventually(async || self.read(at).await).await);
            assert!(differ.is_empty(), "{} differs from the acks in {differ:?}", name(at));
        }
        self.is_healthy().await;
        for log in self.servers.iter().map(Server::log) {
            assert!(!log.contains("panicked") && !log.contains("internal error"), "{log}");
        }
        eprintln!("{} messages acknowledged, and on each replica", acked.len());
    }

    /// What a replica has. It is made the leader for that: so it counts, and nobody answers for it.
    async fn read(&self, at: usize) -> Result<Messages> {
        if self.ask_for_leader().await? != at {
            let to = json!({ "placement": { "preferred": name(at) } });
            self.api(at, &format!("STREAM.LEADER.STEPDOWN.{STREAM}"), &to).await?;
        }
        ensure!(self.ask_for_leader().await? == at, "{} does not lead", name(at));
        let stream = jetstream::new(self.clients[at].clone()).get_stream(STREAM).await?;
        let config = pull::Config { ack_policy: AckPolicy::None, ..<_>::default() };
        let consumer = stream.create_consumer(config).await?;
        let (count, mut all) = (stream.cached_info().state.messages as usize, Messages::new());
        let mut batch = consumer.batch().max_messages(count).expires(DEADLINE).messages().await?;
        while let Some(Ok(message)) = batch.next().await {
            all.insert(message.info().unwrap().stream_sequence, message.payload.clone());
        }
        ensure!(all.len() == count, "{} delivers {} of {count}", name(at), all.len());
        ensure!(self.ask_for_leader().await? == at, "{} does not go on leading", name(at));
        Ok(all)
    }
}
