//! A peer that is played by the test: what real ones do too seldom to wait for.

use crate::world::{connect, flags, free_ports, get, next, server, until, varz};
use gust_cluster::forward::{Call, Forward};
use gust_cluster::frame::{self, Beat, HEAD, Kind, Next};
use gust_cluster::hello::{About, Channel, Connect, Gust, Info, PROTOCOLS};
use gust_cluster::msg::Msg;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

/// Connections to a server's route port as another server makes them.
struct Peer {
    about: About,
    port: u16,
    session: u64,
}

impl Peer {
    /// A server without a store, which knows the one at `port`.
    fn new(port: u16) -> Self {
        let about = About {
            server_id: "PEER".into(),
            server_name: "peer".into(),
            cluster: gust_cluster::hello::ClusterName { name: "C1".into(), dynamic: false },
            port: 1,
            gust: Some(Gust { proto: PROTOCOLS, pool_size: 1, ..Gust::default() }),
            ..About::default()
        };
        Self { about, port, session: 0 }
    }

    /// Opens the connection for `channel`; the first one has to be the control connection.
    fn open(&mut self, channel: Channel) -> BufReader<TcpStream> {
        let stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.set_read_timeout(Some(crate::world::DEADLINE)).unwrap();
        let mut stream = BufReader::new(stream);
        self.info(&mut stream);
        let (about, session) = (self.about.clone(), self.session);
        let connect = Connect { about, channel, session, ..Connect::default() };
        stream.get_mut().write_all(&connect.line()).unwrap();
        self.session = self.info(&mut stream).session;
        stream
    }

    fn info(&self, stream: &mut BufReader<TcpStream>) -> Info {
        let mut line = Vec::new();
        stream.read_until(b'\n', &mut line).unwrap();
        Info::read(line.trim_ascii_end(), &self.about).unwrap()
    }
}

/// Reads frames up to one of `kind`.
fn wait_for(stream: &mut BufReader<TcpStream>, kind: Kind) {
    let mut bytes = vec![0; HEAD];
    loop {
        stream.read_exact(&mut bytes).unwrap();
        let Next::Incomplete(all) = frame::next(&bytes, 1 << 20).unwrap() else { panic!() };
        bytes.resize(all, 0);
        stream.read_exact(&mut bytes[HEAD..]).unwrap();
        let Next::Frame(Some(frame), _) = frame::next(&bytes, 1 << 20).unwrap() else { panic!() };
        if frame.kind == kind {
            return;
        }
        bytes.resize(HEAD, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_another_server_do_not_wait_for_each_other() {
    let ports = free_ports(2);
    let config = "cluster { pool_size: 1 }\njetstream {}";
    let [server, _other] = [0, 1].map(|n| server(&flags(&ports, n), config));
    until(|| server.log(), || !get(&server, "/jsz")["meta_cluster"]["leader"].is_null());
    let client = connect(&server.url).await;
    let mut answers = client.subscribe("answer.*").await.unwrap();
    client.flush().await.unwrap();
    let mut peer = Peer::new(ports[0]);
    let _control = peer.open(Channel::Control);
    let mut traffic = peer.open(Channel::Pool(0));
    let _system = peer.open(Channel::Account("$SYS".into()));
    until(|| server.log(), || server.log().contains("Route to \"peer\" established"));
    let mut bytes = Vec::new();
    frame::put_account(&mut bytes, 0, "$G");
    // One client asks a lot, behind changes that are still to come.
    let busy = (0..100).map(|_| (1, 1 << 40, "answer.busy"));
    for (id, term, reply) in busy.chain([(2, 0, "answer.other")]) {
        let asker = format!("{{\"id\":{id},\"publish\":null,\"subscribe\":null}}");
        let ask = Forward {
            account: Some(0),
            group: 0,
            term,
            ticket: 1,
            call: Call::Api,
            returned: false,
            tag: b"",
            subject: b"$JS.API.INFO",
            reply: reply.as_bytes(),
            client: asker.as_bytes(),
            headers: b"",
            payload: b"",
        };
        ask.put_head(&mut bytes);
    }
    traffic.get_mut().write_all(&bytes).unwrap();
    assert_eq!(&*next(&mut answers).await.subject, "answer.other");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_server_sent_before_it_went_arrives() {
    let ports = free_ports(1);
    let server = server(&flags(&ports, 0), "cluster { pool_size: 1 }");
    let client = connect(&server.url).await;
    let mut sub = client.subscribe("last.*").await.unwrap();
    client.flush().await.unwrap();
    let mut peer = Peer::new(ports[0]);
    let mut control = peer.open(Channel::Control);
    let mut traffic = peer.open(Channel::Pool(0));
    let _system = peer.open(Channel::Account("$SYS".into()));
    until(|| server.log(), || server.log().contains("Route to \"peer\" established"));
    // Its interest comes once it reads from there.
    wait_for(&mut traffic, Kind::Interest);
    let mut bytes = Vec::new();
    Beat { number: 1, clock: 0 }.put(Kind::Ping, &mut bytes);
    control.get_mut().write_all(&bytes).unwrap();
    wait_for(&mut control, Kind::Pong);
    drop(control);
    until(|| server.log(), || varz(&server)["remotes"] == 0);
    let mut bytes = Vec::new();
    frame::put_account(&mut bytes, 0, "$G");
    let msg = Msg {
        account: 0,
        plain: true,
        is_request: false,
        schedules_elsewhere: false,
        is_nats: false,
        gated: <_>::default(),
        leaf: b"",
        to: b"last.words",
        subject: b"last.words",
        reply: b"",
        headers: b"",
        payload: b"",
    };
    msg.put_head(&mut bytes, std::iter::empty());
    traffic.get_mut().write_all(&bytes).unwrap();
    assert_eq!(&*next(&mut sub).await.subject, "last.words");
}
