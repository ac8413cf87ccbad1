//! The stand-in: a process that does only what no server can avoid. Under the same load it
//! shows what this machine allows (`benches/README.md` says what it leaves out).

mod log;
mod session;

use crate::poller::Poller;
use anyhow::Result;
use log::Log;
use serde::{Deserialize, Serialize};
use session::{Session, Shared};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// How long a lone event loop polls before it sleeps: an idle core is slow to wake. Several
/// loops do not, because they would leave no core to the load.
const SPIN: Duration = Duration::from_micros(200);
/// The number under which an event loop watches for new clients.
const BELL: usize = usize::MAX;

/// The configuration of one process, given as JSON with `--stand-in`.
#[derive(Serialize, Deserialize)]
pub struct StandIn {
    /// Where clients connect.
    pub port: u16,
    /// Publishes with a reply subject are stored.
    pub jetstream: bool,
    /// Event loops, each with clients and a log of its own.
    pub threads: usize,
    /// Its place in `routes`. The last one leads, because the others are there when it starts.
    pub number: usize,
    /// The ports for replication, one or three.
    pub routes: Vec<u16>,
}

impl StandIn {
    /// Serves until it is killed.
    pub fn run(self) -> Result<()> {
        let leads = self.number + 1 == self.routes.len();
        if !leads {
            self.follow()?;
        }
        let shared = Arc::new(Shared::default());
        let spin = if self.threads == 1 { SPIN } else { Duration::ZERO };
        let mut loops = Vec::new();
        for _ in 0..self.threads {
            let log = (self.jetstream && leads).then(|| self.lead()).transpose()?;
            let ((ring, bell), (clients, arrivals)) = (UnixStream::pair()?, mpsc::channel());
            let shared = shared.clone();
            spawn(move || serve(bell, &arrivals, &shared, log, spin));
            loops.push((ring, clients));
        }
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, self.port))?;
        for (n, socket) in listener.incoming().enumerate() {
            let (ring, clients) = &mut loops[n % self.threads];
            clients.send(Session::new(socket?)?)?;
            ring.write_all(&[0])?;
        }
        Ok(())
    }

    fn lead(&self) -> Result<Log> {
        let mut followers = Vec::new();
        for port in &self.routes[..self.number] {
            let follower = TcpStream::connect((Ipv4Addr::LOCALHOST, *port))?;
            follower.set_nodelay(true)?;
            followers.push(follower);
        }
        Log::new(followers)
    }

    fn follow(&self) -> Result<()> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, self.routes[self.number]))?;
        let in_quorum = self.number == 0;
        for _ in 0..self.threads {
            let (log, listener) = (Log::new(Vec::new())?, listener.try_clone()?);
            spawn(move || {
                let (leader, _) = listener.accept()?;
                leader.set_nodelay(true)?;
                log.follow(leader, in_quorum)
            });
        }
        Ok(())
    }
}

/// An event loop: reads from all who are ready, syncs once, answers them.
fn serve(
    mut bell: UnixStream,
    arrivals: &mpsc::Receiver<Session>,
    shared: &Shared,
    mut log: Option<Log>,
    spin: Duration,
) -> Result<()> {
    let mut poller = Poller::new()?;
    poller.watch(&bell, BELL)?;
    let mut sessions: Vec<Option<Session>> = Vec::new();
    loop {
        let idle = Instant::now();
        while !poller.wait((idle.elapsed() < spin).then_some(Duration::ZERO))? {
            thread::yield_now();
        }
        for n in poller.ready() {
            if n == BELL {
                bell.read_exact(&mut [0])?;
                poller.again(&bell, BELL)?;
                let session = arrivals.recv()?;
                poller.watch(&session.socket, sessions.len())?;
                sessions.push(Some(session));
            } else if let Some(session) = &mut sessions[n] {
                let Some(more) = session.read() else {
                    sessions[n] = None;
                    continue;
                };
                session.work(shared, &mut log)?;
                if more {
                    poller.again(&session.socket, n)?;
                }
            }
        }
        if let Some(log) = &mut log {
            log.commit()?;
        }
        for n in poller.ready() {
            if let Some(Some(session)) = sessions.get_mut(n) {
                session.answer();
            }
        }
    }
}

/// Starts a thread whose failure ends the process, so that the load notices at once.
fn spawn(work: impl FnOnce() -> Result<()> + Send + 'static) {
    thread::spawn(|| {
        if let Err(e) = work() {
            eprintln!("stand-in: {e:#}");
            std::process::exit(1);
        }
    });
}
