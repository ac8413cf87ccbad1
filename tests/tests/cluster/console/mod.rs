//! The admin API over managed nodes and clusters. `e2e/console.rs` has the single server.

use crate::world::{self, free_ports};
use gust_tests::console::{Answer, Visitor};
use gust_tests::process::Server;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

mod accounts;
mod lifecycle;
mod nodes;
mod operating;

const PASSWORD: &str = "canary-of-the-console";
const NEW: &str = "If-None-Match: *\r\n";
const DEADLINE: Duration = Duration::from_secs(90);

/// A server, and an admin who comes with an API token.
struct Node {
    server: Server,
    bearer: String,
}

fn serve(name: &str, more: &[&str], config: &str) -> Server {
    let cluster = format!("nats://127.0.0.1:{}", free_ports(1)[0]);
    let args = [&["serve", "--name", name, "--cluster", &cluster], more].concat();
    Server::with(&args, (!config.is_empty()).then_some(config)).unwrap()
}

fn eventually<T>(what: &str, mut look: impl FnMut() -> Result<T, Value>) -> T {
    let end = Instant::now() + DEADLINE;
    loop {
        match look() {
            Ok(found) => return found,
            Err(seen) => assert!(Instant::now() < end, "{what}: still {seen}"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[track_caller]
fn ok(answer: Answer) -> Value {
    assert!(answer.status < 300, "{}", answer.body);
    answer.body
}

impl Node {
    fn set_up(server: Server) -> Self {
        let (log, visitor) = (server.log(), Visitor::new(&server));
        let token = log.split("#setup=").nth(1).unwrap().split_whitespace().next().unwrap();
        let body = json!({ "token": token, "username": "ann", "password": PASSWORD });
        let ann = visitor.post("/setup", body).session(&visitor);
        let made = ok(ann.post("/tokens", json!({ "name": "test", "role": "admin" })));
        Self {
            server,
            bearer: format!("Authorization: Bearer {}\r\n", made["secret"].as_str().unwrap()),
        }
    }

    /// Starts another node with the line that the console shows.
    fn add(&self, name: &str) -> Self {
        self.add_with(name, "")
    }

    fn add_with(&self, name: &str, config: &str) -> Self {
        let shown = ok(self.api().post("/runtime/join/actions/reveal", Value::Null));
        let flags: Vec<&str> = shown["command"].as_str().unwrap().split(' ').skip(4).collect();
        let node = Self { server: serve(name, &flags, config), bearer: self.bearer.clone() };
        node.until("/system", |_| true);
        node
    }

    fn api(&self) -> Visitor {
        Visitor::new(&self.server).with(&self.bearer)
    }

    fn until(&self, path: &str, is_so: impl Fn(&Value) -> bool) -> Value {
        eventually(path, || {
            let Answer { status, body, .. } = self.api().send("GET", path, "", &Value::Null);
            if status == 200 && is_so(&body) { Ok(body) } else { Err(body) }
        })
    }

    fn phase(&self, phase: &str) -> Value {
        self.until("/runtime", |runtime| runtime["phase"] == phase)
    }

    #[track_caller]
    fn create(&self, path: &str, body: Value) -> Value {
        ok(self.api().send("PUT", path, NEW, &body))
    }

    fn edit(&self, path: &str, body: Value) -> Answer {
        let tag = format!("If-Match: {}\r\n", self.api().get(path)["etag"]);
        self.api().send("PUT", path, &tag, &body)
    }

    /// `None`: the login is refused.
    fn client(&self, user: &str, password: &Value) -> Option<Client> {
        let system = self.until("/system", |system| system["client_urls"][0].is_string());
        let socket =
            TcpStream::connect(&system["client_urls"][0].as_str().unwrap()["nats://".len()..])
                .unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        let mut client = Client(BufReader::new(socket));
        let connect = json!({ "user": user, "pass": password, "verbose": false });
        (client.say(&format!("CONNECT {connect}\r\n")) == "PONG").then_some(client)
    }
}

/// A client that never reconnects.
struct Client(BufReader<TcpStream>);

impl Client {
    /// Sends `text` and a ping. The answer is `PONG`, the error before it, or empty: it is closed.
    fn say(&mut self, text: &str) -> String {
        let _ = self.0.get_mut().write_all(format!("{text}PING\r\n").as_bytes());
        let mut lines = (&mut self.0).lines().map_while(Result::ok);
        lines.find(|line| line == "PONG" || line.starts_with("-ERR")).unwrap_or_default()
    }

    fn is_cut(&mut self) {
        eventually("the connection is closed", || {
            self.say("").is_empty().then_some(()).ok_or(json!("open"))
        });
    }
}
