//! A network of its own for a test: each server in a namespace, joined by a veth pair to the
//! namespace of the test, which routes between them. It needs no root where user namespaces are
//! allowed, and ends with the test.

use gust_tests::process::binary;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

/// Set in the process that runs inside.
const INSIDE: &str = "GUST_TEST_NAMESPACE";

/// Makes the present namespace a router with a firewall.
const ROUTER: &str = "ip link set lo up; echo 1 >/proc/sys/net/ipv4/ip_forward
    nft 'add table ip t; add chain ip t cuts { type filter hook forward priority 0; }
         add chain ip t relays { type nat hook prerouting priority -100; }'";

/// See the module documentation.
pub struct Network {
    /// Each keeps a namespace until its input ends.
    holders: Vec<Child>,
}

/// Runs the calling test in a process with its own network. Where that cannot be made it runs
/// here without one.
pub fn isolated(test: impl AsyncFnOnce(Option<Network>)) {
    let unshare = || {
        let mut command = Command::new("unshare");
        let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap());
        command.args(["--map-root-user", "--net"]).env("PATH", path);
        command
    };
    let probe = format!("{ROUTER}; ip link add name one type veth peer name two");
    let is_inside = std::env::var_os(INSIDE).is_some();
    if is_inside
        || !unshare().args(["sh", "-ec", &probe]).output().is_ok_and(|o| o.status.success())
    {
        let network = is_inside.then(Network::new);
        return tokio::runtime::Runtime::new().unwrap().block_on(test(network));
    }
    let mut again = unshare();
    again.arg(std::env::current_exe().unwrap()).arg(std::thread::current().name().unwrap());
    again.args(["--exact", "--include-ignored", "--nocapture"]);
    let done = again.env(INSIDE, "1").env("GUST_BINARY", binary()).output().unwrap();
    eprint!("{}", String::from_utf8_lossy(&done.stderr));
    assert!(String::from_utf8_lossy(&done.stdout).contains("ok. 1 passed"), "{}", done.status);
}

fn sh(script: &str) {
    assert!(Command::new("sh").args(["-ec", script]).status().unwrap().success(), "{script}");
}

impl Network {
    fn new() -> Network {
        sh(ROUTER);
        Network { holders: Vec::new() }
    }

    /// The address of a server.
    pub fn host(at: usize) -> String {
        format!("10.0.{at}.2")
    }

    /// Adds a machine. Returns what has to stand before a command that is to run there.
    pub fn add(&mut self) -> Vec<String> {
        let mut holder = Command::new("unshare");
        holder.args(["--net", "sh", "-c", "echo; exec cat"]);
        let mut holder = holder.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        BufReader::new(holder.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
        let (at, pid) = (self.holders.len(), holder.id());
        self.holders.push(holder);
        let enter = format!("nsenter --net --target {pid}");
        sh(&format!(
            "ip link add name to{at} type veth peer name eth0 netns {pid}
             ip address add 10.0.{at}.1/24 dev to{at}; ip link set to{at} up
             {enter} sh -ec 'ip link set lo up; ip address add 10.0.{at}.2/24 dev eth0
                             ip link set eth0 up; ip route add default via 10.0.{at}.1'"
        ));
        enter.split(' ').map(str::to_owned).collect()
    }

    /// Packets from one server to another vanish. Clients still reach both.
    pub fn cut(&self, from: usize, to: usize) {
        sh(&format!("nft add rule ip t cuts iifname to{from} oifname to{to} drop"));
    }

    /// Nothing passes between these servers and the others.
    pub fn partition(&self, side: &[usize]) {
        for other in (0..self.holders.len()).filter(|at| !side.contains(at)) {
            for at in side {
                self.cut(*at, other);
                self.cut(other, *at);
            }
        }
    }

    /// All packets pass again.
    pub fn heal(&self) {
        sh("nft flush chain ip t cuts");
    }

    /// New connections of other servers to this one come to a `port` of the test.
    pub fn divert(&self, to: usize, port: u16) {
        let to = Self::host(to);
        sh(&format!("nft add rule ip t relays ip daddr {to} ip protocol tcp redirect to {port}"));
    }
}
