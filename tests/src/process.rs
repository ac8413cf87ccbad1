//! Starting the `gust` binary for a test: free ports, a store directory that
//! goes away, readiness by its ports file instead of by waiting.

use crate::small_disk::SmallDisk;
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// How long a server may take to start or stop before a test gives up.
const DEADLINE: Duration = Duration::from_secs(30);

/// A running server. Killed when dropped.
#[derive(Debug)]
pub struct Server {
    child: Child,
    /// `nats://127.0.0.1:port`.
    pub url: String,
    /// `http://127.0.0.1:port` of the monitoring endpoints, or empty.
    pub monitor: String,
    /// The same with `https`, if the configuration has an `https_port`, or empty.
    pub monitor_tls: String,
    /// `ws://127.0.0.1:port` or the same with `wss`, or empty.
    pub websocket: String,
    /// Store directory.
    pub store: PathBuf,
    dir: tempfile::TempDir,
    args: Vec<String>,
    config: Option<String>,
    disk: Option<SmallDisk>,
    /// A command that prepares what the server sees and then becomes the server.
    pub before: Vec<String>,
    /// The program that is started; its file is named `gust`.
    pub binary: PathBuf,
}

/// The binary under test, built once per test run.
pub fn binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| {
        if let Ok(path) = std::env::var("GUST_BINARY") {
            return path.into();
        }
        let mut build = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/build-server.sh"));
        // Build scripts watch what cargo tells a test about its package: with these variables
        // ring and all that uses it would be built again, and once more by the next command.
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
                build.env_remove(&name);
            }
        }
        if !cfg!(debug_assertions) {
            build.arg("--release");
        }
        let built = build.stderr(Stdio::inherit()).output().expect("the build can be run");
        assert!(built.status.success(), "the server does not build");
        String::from_utf8_lossy(&built.stdout).trim_end().into()
    })
}

impl Server {
    /// Starts with JetStream on.
    pub fn start() -> Result<Server> {
        Self::with(&["-js"], None)
    }

    /// Starts with extra arguments and, if given, a configuration text.
    pub fn with(args: &[&str], config: Option<&str>) -> Result<Server> {
        let mut server = Self::prepare(args, config)?;
        server.launch()?;
        Ok(server)
    }

    /// As [`Server::with`], behind a command that prepares what the server sees and then
    /// becomes the server, such as `env NAME=value`.
    pub fn behind(before: &[String], args: &[&str], config: &str) -> Result<Server> {
        let mut server = Self::prepare(args, Some(config))?;
        server.before = before.to_vec();
        server.launch()?;
        Ok(server)
    }

    /// Starts with JetStream on a disk of `mib`, see [`Server::disk`]; `None` where
    /// such a disk cannot be made.
    pub fn on_small_disk(mib: u32) -> Result<Option<Server>> {
        let mut server = Self::prepare(&["-js"], None)?;
        std::fs::create_dir(&server.store)?;
        server.disk = SmallDisk::mount(&server.store, mib)?;
        if server.disk.is_none() {
            return Ok(None);
        }
        server.launch()?;
        Ok(Some(server))
    }

    /// The small disk it stores on.
    pub fn disk(&self) -> &SmallDisk {
        self.disk.as_ref().expect("it was started on a small disk")
    }

    /// As [`Server::with`], but it runs only after [`Server::launch`].
    pub fn prepare(args: &[&str], config: Option<&str>) -> Result<Server> {
        let dir = tempfile::tempdir()?;
        let store = dir.path().join("store");
        let mut server = Server {
            child: Command::new("true").spawn()?,
            url: String::new(),
            monitor: String::new(),
            monitor_tls: String::new(),
            websocket: String::new(),
            store,
            dir,
            args: args.iter().map(ToString::to_string).collect(),
            config: config.map(ToOwned::to_owned),
            disk: None,
            before: Vec::new(),
            binary: binary().to_owned(),
        };
        server.child.wait()?;
        Ok(server)
    }

    /// Starts the stopped process again on the same store.
    pub fn launch(&mut self) -> Result<()> {
        self.spawn()?;
        self.wait_until_ready()
    }

    /// Starts the stopped process and kills it so long after, ready or not.
    pub fn launch_and_kill(&mut self, after: Duration) -> Result<()> {
        self.spawn()?;
        std::thread::sleep(after);
        self.kill()
    }

    fn spawn(&mut self) -> Result<()> {
        let dir = self.dir.path();
        // A full disk is imitated by a limit on file sizes; its signal, ignored
        // here, would end the process where a disk gives an error.
        let mut cmd = Command::new("sh");
        cmd.args(["-c", "trap '' XFSZ; exec \"$0\" \"$@\""]);
        cmd.args(self.disk.iter().flat_map(SmallDisk::enter)).args(&self.before).arg(&self.binary);
        // A managed node has a console, and no port for clients until it is enabled.
        let is_managed = self.args.first().is_some_and(|word| word == "serve");
        if is_managed {
            cmd.args(["serve", "--admin_port", "-1", "--data"]).arg(&self.store);
        }
        cmd.args(["-a", "127.0.0.1", "-p", "-1", "--ports_file_dir"]).arg(dir);
        if !self.config.as_deref().is_some_and(|text| text.contains("https_port")) {
            cmd.args(["-m", "-1"]);
        }
        cmd.arg("-sd")
            .arg(&self.store)
            .arg("-l")
            .arg(dir.join("log"))
            .args(&self.args[usize::from(is_managed)..]);
        if !is_managed && self.config.as_ref().is_none_or(|text| !text.contains("admin {")) {
            // One of many servers would get its port, and files of its own in the store.
            cmd.args(["--admin_port", "0"]);
        }
        if let Some(text) = &self.config {
            let path = dir.join("server.conf");
            std::fs::write(&path, text)?;
            cmd.arg("-c").arg(path);
        }
        self.child = cmd.stdin(Stdio::null()).stdout(Stdio::null()).spawn()?;
        Ok(())
    }

    fn wait_until_ready(&mut self) -> Result<()> {
        let dir = self.dir.path();
        let ports = dir.join(format!("gust_{}.ports", self.child.id()));
        let deadline = Instant::now() + DEADLINE;
        let text = loop {
            if let Ok(text) = std::fs::read_to_string(&ports) {
                break text;
            }
            if let Some(status) = self.child.try_wait()? {
                bail!("the server ended with {status} at start; log:\n{}", self.log());
            }
            if Instant::now() > deadline {
                bail!("the server did not get ready; log:\n{}", self.log());
            }
            std::thread::sleep(Duration::from_millis(5));
        };
        let doc: Value = serde_json::from_str(&text)?;
        let first = |key: &str| doc[key][0].as_str().map(ToOwned::to_owned);
        self.url = first("nats").unwrap_or_default();
        let monitor = first("monitoring").unwrap_or_default();
        let is_tls = monitor.starts_with("https");
        (self.monitor, self.monitor_tls) =
            if is_tls { (String::new(), monitor) } else { (monitor, String::new()) };
        self.websocket = first("websocket").unwrap_or_default();
        Ok(())
    }

    /// What it is started with.
    pub fn args(&self) -> &[String] {
        &self.args
    }

    /// What it is started with from now on.
    pub fn set_args(&mut self, args: &[String]) {
        self.args = args.to_vec();
    }

    /// Replaces the configuration file; the server reads it when told to reload,
    /// and after a restart.
    pub fn write_config(&mut self, text: &str) -> Result<()> {
        std::fs::write(self.dir.path().join("server.conf"), text)?;
        self.config = Some(text.to_owned());
        Ok(())
    }

    /// Directory with the configuration, the log and whatever a test puts there.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// What the server logged so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    /// GETs a monitoring document; status and body.
    pub fn get(&self, path: &str) -> Result<(u16, String)> {
        let address = self.monitor.trim_start_matches("http://");
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer)?;
        let answer = String::from_utf8_lossy(&answer);
        let status = answer.split(' ').nth(1).and_then(|s| s.parse().ok());
        let body = answer.split_once("\r\n\r\n").map(|(_, b)| b.to_owned()).unwrap_or_default();
        Ok((status.context("no status line")?, body))
    }

    /// Process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Kills the process as a power cut would (as far as a process can tell)
    /// and starts it again on the same store. The port may change.
    pub fn kill_and_restart(&mut self) -> Result<()> {
        self.kill()?;
        self.launch()
    }

    /// Kills the process without a chance to do anything; it stays down until
    /// [`Server::launch`].
    pub fn kill(&mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Stops in an orderly way and starts again on the same store.
    pub fn restart(&mut self) -> Result<()> {
        self.stop()?;
        self.launch()
    }

    /// Stops in an orderly way.
    pub fn stop(&mut self) -> Result<()> {
        let _ = Command::new("kill").args(["-TERM", &self.child.id().to_string()]).status()?;
        self.wait(DEADLINE)
    }

    /// Waits until it has stopped by itself.
    pub fn wait(&mut self, at_most: Duration) -> Result<()> {
        let deadline = Instant::now() + at_most;
        while self.child.try_wait()?.is_none() {
            if Instant::now() > deadline {
                bail!("the server did not stop; log:\n{}", self.log());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let last: Vec<&str> = log.lines().rev().take(40).collect();
            eprintln!("The log of a server ends with:");
            last.iter().rev().for_each(|line| eprintln!("  {line}"));
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
