//! Starting the servers under the same conditions and reading what they
//! cost from the kernel's books.

use crate::client::{Access, Client};
use crate::limit::StandIn;
use crate::measure::{cpu_us, stat};
use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use std::ffi::OsString;
use std::fmt;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Which server, and how durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// Gust: every ack is synced.
    Gust,
    /// nats-server as it comes: synced every two minutes.
    Reference,
    /// nats-server with `sync_interval: always`.
    ReferenceAlways,
    /// An earlier build of Gust.
    Before,
    /// The stand-in that shows the limit of the machine.
    Limit {
        /// Its event loops.
        threads: usize,
    },
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Gust => "gust",
            Self::Reference => "nats-server",
            Self::ReferenceAlways => "nats-server always",
            Self::Before => "before",
            Self::Limit { .. } => "limit",
        })
    }
}

/// A running server.
pub struct Server {
    child: Child,
    /// Where clients connect, and as whom.
    pub access: Access,
    dir: PathBuf,
    program: PathBuf,
    mode: Mode,
    setup: Setup,
    /// Its place in `routes`.
    number: usize,
    /// The route ports of the servers of its cluster.
    routes: Vec<u16>,
    /// The rest of its cluster.
    others: Vec<Server>,
}

/// How both servers are configured for a scenario.
#[derive(Debug, Clone, Default)]
pub struct Setup {
    /// JetStream is on.
    pub jetstream: bool,
    /// Clients must use TLS, with a certificate made for the run.
    pub tls: bool,
    /// More members of the JetStream block.
    pub store: &'static str,
    /// More configuration.
    pub config: String,
    /// Fields of CONNECT, `"user":"a","pass":"b",`, of a client that may connect.
    pub login: String,
    /// What clients say before anything else.
    pub first: &'static [u8],
    /// Further servers that are one cluster with it.
    pub others: usize,
    /// They are its leafs instead.
    pub leafs: bool,
    /// Each is a cluster of its own instead, with a gateway to the first.
    pub gateways: bool,
    /// A command that runs the server, such as a profiler.
    pub under: &'static [&'static str],
}

impl Setup {
    /// A cluster of `servers`.
    pub fn cluster(servers: usize) -> Setup {
        Setup { others: servers - 1, ..Setup::default() }
    }

    /// Two servers with a gateway between them.
    pub fn supercluster() -> Setup {
        Setup { others: 1, gateways: true, ..Setup::default() }
    }

    /// With JetStream and nothing else.
    pub fn jetstream() -> Setup {
        Setup { jetstream: true, ..Setup::default() }
    }
}

/// CPU and memory of a process.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cost {
    /// CPU time in microseconds, all threads, user and system.
    pub cpu_us: f64,
    /// Resident memory in bytes.
    pub rss: u64,
}

impl Server {
    /// Starts on a free port with an empty store below the working directory's
    /// `target/bench`, so that both stores are on the same disk. The rest of a cluster
    /// joins it one by one.
    pub fn start(program: &Path, mode: Mode, setup: &Setup) -> Result<Server> {
        let routes: Vec<u16> = (0..=setup.others).map(|_| free_port()).collect::<Result<_>>()?;
        let mut first = Self::start_one(program, mode, setup, 0, &routes)?;
        for number in 1..routes.len() {
            first.others.push(Self::start_one(program, mode, setup, number, &routes)?);
        }
        if let (Mode::Limit { .. }, Some(leader)) = (mode, first.others.last()) {
            // Stand-ins forward nothing: all clients go to the leader.
            first.access = leader.access.clone();
            first.others.iter_mut().for_each(|other| other.access = first.access.clone());
        }
        first.settle()?;
        Ok(first)
    }

    /// Starts one more server of its cluster, with routes to those that are there. Returns
    /// where its clients connect, which may be before it has heard of the others.
    pub fn join(&mut self) -> Result<&Access> {
        let number = self.routes.len();
        self.routes.push(free_port()?);
        let server = Self::start_one(&self.program, self.mode, &self.setup, number, &self.routes)?;
        self.others.push(server);
        Ok(&self.others[self.others.len() - 1].access)
    }

    /// Where the `n`th client connects: they take turns with the servers of a cluster.
    pub fn access_of(&self, n: u64) -> &Access {
        let n = n as usize % (self.others.len() + 1);
        n.checked_sub(1).map_or(&self.access, |n| &self.others[n].access)
    }

    /// Waits until the servers of a cluster know of each other's new subscriptions: they
    /// tell them in order, so a later one that is known says so.
    pub fn settle(&self) -> Result<()> {
        if self.others.is_empty() || matches!(self.mode, Mode::Limit { .. }) {
            return Ok(());
        }
        let all = || std::iter::once(self).chain(&self.others);
        for from in all() {
            all().try_for_each(|to| meet(&from.access, &to.access))?;
        }
        Ok(())
    }

    /// Starts the server that has the place `number` among `routes`.
    fn start_one(
        program: &Path,
        mode: Mode,
        setup: &Setup,
        number: usize,
        routes: &[u16],
    ) -> Result<Server> {
        let dir = base().join(format!("{}-{mode}-{number}", std::process::id()).replace(' ', "-"));
        let _ = std::fs::remove_dir_all(&dir);
        std::fs::create_dir_all(&dir)?;
        let mut server = Server {
            child: Command::new("true").stdout(Stdio::null()).spawn()?,
            access: Access { login: setup.login.clone(), first: setup.first, ..Access::default() },
            dir,
            program: program.to_owned(),
            mode,
            setup: setup.clone(),
            number,
            routes: routes.to_vec(),
            others: Vec::new(),
        };
        server.child.wait()?;
        if setup.tls {
            server.access.tls = Some(crate::tls::make(&server.dir)?);
        }
        server.launch()?;
        Ok(server)
    }

    /// Writes the configuration; returns the arguments that start the program with it.
    fn configure(&self, port: u16) -> Result<[OsString; 2]> {
        if let Mode::Limit { threads } = self.mode {
            let (jetstream, routes) = (self.setup.jetstream, self.routes.clone());
            let stand_in = StandIn { port, jetstream, threads, number: self.number, routes };
            return Ok(["--stand-in".into(), serde_json::to_string(&stand_in)?.into()]);
        }
        let store = std::path::absolute(self.dir.join("store"))?;
        let config = self.dir.join("server.conf");
        let mut text = format!("listen: 127.0.0.1:{port}\nmax_connections: 100000\n");
        text.push_str(&self.setup.config);
        if self.setup.leafs {
            let hub = format!("127.0.0.1:{}", self.routes[0]);
            text.push_str(&match self.number {
                0 => format!("leafnodes {{ listen: {hub} }}\n"),
                _ => format!("leafnodes {{ remotes: [{{ url: \"nats://{hub}\" }}] }}\n"),
            });
        } else if self.setup.gateways {
            let (n, own, first) = (self.number, self.routes[self.number], self.routes[0]);
            let known = format!("gateways: [{{ name: g0, url: \"nats://127.0.0.1:{first}\" }}]");
            text.push_str(&format!("gateway {{ name: g{n}, listen: 127.0.0.1:{own}, {known} }}\n"));
        } else if self.setup.others > 0 {
            let routes: Vec<_> =
                self.routes.iter().map(|p| format!("nats://127.0.0.1:{p}")).collect();
            text.push_str(&format!(
                "server_name: n{}\ncluster {{ name: bench, listen: 127.0.0.1:{}, routes: [{}] }}\n",
                self.number,
                self.routes[self.number],
                routes.join(", ")
            ));
        }
        if self.setup.tls {
            text.push_str(&crate::tls::block(&self.dir)?);
        }
        if self.setup.jetstream {
            let sync =
                if self.mode == Mode::ReferenceAlways { "sync_interval: always" } else { "" };
            text.push_str(&format!(
                "jetstream {{ store_dir: \"{}\", max_mem: 8G, max_file: 40G\n {sync}\n{} }}\n",
                store.display(),
                self.setup.store
            ));
        }
        std::fs::write(&config, text)?;
        Ok(["-c".into(), config.into()])
    }

    /// Starts the process and waits until it takes clients.
    pub fn launch(&mut self) -> Result<()> {
        let port = free_port()?;
        let log = std::fs::File::create(self.dir.join("log"))?;
        let mut words = self.setup.under.iter().map(Path::new).chain([&*self.program]);
        self.child = Command::new(words.next().unwrap_or(&self.program))
            .args(words)
            .args(self.configure(port)?)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .with_context(|| format!("starting {}", self.program.display()))?;
        self.access.addr = format!("127.0.0.1:{port}");
        let deadline = Instant::now() + Duration::from_secs(120);
        while Client::connect(&self.access).is_err() {
            if let Some(status) = self.child.try_wait()? {
                let log = std::fs::read_to_string(self.dir.join("log")).unwrap_or_default();
                bail!("{} ended with {status}:\n{log}", self.program.display());
            }
            if Instant::now() > deadline {
                bail!("{} did not get ready", self.program.display());
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// The server of its cluster that is called `n<number>`.
    pub fn member(&mut self, number: u64) -> &mut Server {
        match number.checked_sub(1) {
            Some(n) => &mut self.others[n as usize],
            None => self,
        }
    }

    /// kill -9.
    pub fn kill(&mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Stops it in good order; returns its log.
    pub fn stop(mut self) -> Result<String> {
        kill_process(Pid::from_child(&self.child), Signal::TERM)?;
        self.child.wait()?;
        Ok(std::fs::read_to_string(self.dir.join("log"))?)
    }

    /// kill -9, start again; returns the time until it serves clients again.
    pub fn crash_and_restart(&mut self) -> Result<Duration> {
        self.kill()?;
        let start = Instant::now();
        self.launch()?;
        Ok(start.elapsed())
    }

    /// What it has used so far, with its cluster.
    pub fn cost(&self) -> Result<Cost> {
        let mut sum = self.own_cost()?;
        for other in &self.others {
            let cost = other.own_cost()?;
            sum = Cost { cpu_us: sum.cpu_us + cost.cpu_us, rss: sum.rss + cost.rss };
        }
        Ok(sum)
    }

    /// How much of the resident memory is not its program. How much of that is resident depends on
    /// the size of the pieces in which the kernel has cached the file.
    pub fn own_memory(&self) -> Result<String> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let anonymous = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
        Ok(format!("{} are not the cached program", anonymous.unwrap_or_default().trim()))
    }

    fn own_cost(&self) -> Result<Cost> {
        let pid = self.child.id();
        Ok(Cost { cpu_us: cpu_us(pid)?, rss: stat(pid, 24)? * rustix::param::page_size() as u64 })
    }
}

/// Where stores are made: `GUST_BENCH_DIR`, or `target/bench`.
pub fn base() -> PathBuf {
    std::env::var_os("GUST_BENCH_DIR").map_or_else(|| "target/bench".into(), PathBuf::from)
}

/// A port that nobody listens on now.
pub fn free_port() -> Result<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}

/// Waits until what is published at `from` arrives at `to`.
fn meet(from: &Access, to: &Access) -> Result<()> {
    let mut listener = Client::connect(to)?;
    listener.send(b"SUB bench.meet 1\r\n")?;
    listener.flush()?;
    listener.socket.tcp().set_read_timeout(Some(Duration::from_millis(20)))?;
    let mut speaker = Client::connect(from)?;
    for _ in 0..500 {
        speaker.send(b"PUB bench.meet 0\r\n\r\n")?;
        if listener.count().is_ok() {
            return Ok(());
        }
    }
    bail!("{} and {} are no cluster", from.addr, to.addr)
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
