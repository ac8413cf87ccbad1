//! An MQTT client that sends exactly what a test says, so that it can also stop halfway. It shares
//! no code with the server.

#![allow(clippy::unwrap_used)] // Helpers of tests fail like tests.

use crate::process::Server;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// First byte of PUBACK.
pub const PUBACK: u8 = 0x40;
/// First byte of PUBREC.
pub const PUBREC: u8 = 0x50;
/// First byte of PUBREL.
pub const PUBREL: u8 = 0x62;
/// First byte of PUBCOMP.
pub const PUBCOMP: u8 = 0x70;
/// The flag of PUBLISH for a retained message.
pub const RETAIN: u8 = 1;
/// Its flag for QoS 1.
pub const QOS1: u8 = 2;
/// Its flag for QoS 2.
pub const QOS2: u8 = 4;
/// Its flag for a repetition.
pub const DUP: u8 = 8;

/// What CONNECT says.
#[derive(Debug, Clone, Copy, Default)]
pub struct Connect<'a> {
    /// Client identifier.
    pub id: &'a str,
    /// The session outlives the connection.
    pub lasting: bool,
    /// Keep alive, seconds.
    pub keep_alive: u8,
    /// Topic and payload of a retained will of QoS 1.
    pub will: Option<(&'a str, &'a str)>,
    /// Name and password.
    pub login: Option<(&'a str, &'a str)>,
}

/// A connection.
#[derive(Debug)]
pub struct Device {
    socket: TcpStream,
    /// CONNACK said that the session was there.
    pub present: bool,
}

impl Device {
    /// Connects and says nothing.
    pub fn open(server: &Server) -> Self {
        let varz: serde_json::Value =
            serde_json::from_str(&server.get("/varz").unwrap().1).unwrap();
        let socket = TcpStream::connect(format!("127.0.0.1:{}", varz["mqtt"]["port"])).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(90))).unwrap();
        socket.set_nodelay(true).unwrap();
        Self { socket, present: false }
    }

    /// Logs in; the error is the return code.
    pub fn connect(server: &Server, connect: Connect<'_>) -> Result<Self, u8> {
        let Connect { id, lasting, keep_alive, will, login } = connect;
        let flags =
            (u8::from(!lasting) << 1) | will.map_or(0, |_| 0x2c) | login.map_or(0, |_| 0xc0);
        let mut body = [text("MQTT"), vec![4, flags, 0, keep_alive], text(id)].concat();
        body.extend(will.into_iter().chain(login).flat_map(|(a, b)| [text(a), text(b)].concat()));
        let mut device = Self::open(server);
        device.send(0x10, &body);
        let answer = device.body(0x20);
        device.present = answer[0] == 1;
        if answer[1] == 0 { Ok(device) } else { Err(answer[1]) }
    }

    /// With a clean session that the server names.
    pub fn clean(server: &Server) -> Self {
        Self::connect(server, Connect::default()).unwrap_or_else(|_| panic!("{}", server.log()))
    }

    /// With a session that lasts.
    pub fn lasting(server: &Server, id: &str) -> Self {
        let connect = Connect { id, lasting: true, ..Connect::default() };
        Self::connect(server, connect).unwrap_or_else(|_| panic!("{}", server.log()))
    }

    /// Sends bytes as they are.
    pub fn write(&mut self, bytes: &[u8]) {
        self.socket.write_all(bytes).unwrap();
    }

    fn send(&mut self, first: u8, body: &[u8]) {
        let rests = std::iter::successors(Some(body.len()), |n| (*n > 127).then_some(n / 128));
        let length: Vec<u8> = rests.map(|n| (n % 128) as u8 + 128 * u8::from(n > 127)).collect();
        self.write(&[&[first], &length[..], body].concat());
    }

    /// The body of the next packet, which begins with `first`.
    #[track_caller]
    fn body(&mut self, first: u8) -> Vec<u8> {
        let mut head = Vec::new();
        while head.len() < 2 || head[head.len() - 1] > 127 {
            let mut byte = [0];
            self.socket.read_exact(&mut byte).unwrap();
            head.extend(byte);
        }
        let length = head[1..].iter().rfold(0, |sum, digit| sum * 128 + usize::from(digit % 128));
        let mut body = vec![0; length];
        self.socket.read_exact(&mut body).unwrap();
        assert_eq!(head[0], first, "{:.80}", body.escape_ascii().to_string());
        body
    }

    /// Subscribes; what was granted.
    #[track_caller]
    pub fn subscribe(&mut self, filter: &str, qos: u8) -> u8 {
        self.send(0x82, &[vec![0, 1], text(filter), vec![qos]].concat());
        self.body(0x90)[2]
    }

    /// Unsubscribes.
    #[track_caller]
    pub fn unsubscribe(&mut self, filter: &str) {
        self.send(0xa2, &[vec![0, 1], text(filter)].concat());
        self.body(0xb0);
    }

    /// Sends PUBLISH and does not wait.
    pub fn begin(&mut self, flags: u8, id: u16, topic: &str, payload: &str) {
        let id = if flags & 6 == 0 { Vec::new() } else { id.to_be_bytes().into() };
        self.send(0x30 | flags, &[text(topic), id, payload.into()].concat());
    }

    /// Publishes, and waits until the server has done that.
    #[track_caller]
    pub fn publish(&mut self, flags: u8, topic: &str, payload: &str) {
        self.begin(flags, 1, topic, payload);
        match flags & 6 {
            0 => self.sync(),
            QOS1 => self.expect_ack(PUBACK, 1),
            _ => {
                self.expect_ack(PUBREC, 1);
                self.ack(PUBREL, 1);
                self.expect_ack(PUBCOMP, 1);
            }
        }
    }

    /// The next packet is this PUBLISH; its identifier.
    #[track_caller]
    pub fn expect(&mut self, flags: u8, topic: &str, payload: &str) -> u16 {
        let mut body = self.body(0x30 | flags);
        let at = 2 + usize::from(u16::from_be_bytes([body[0], body[1]]));
        let id = if flags & 6 == 0 { [0; 2] } else { [body.remove(at), body.remove(at)] };
        let text = |bytes| std::str::from_utf8(bytes).unwrap();
        assert_eq!((text(&body[2..at]), text(&body[at..])), (topic, payload));
        u16::from_be_bytes(id)
    }

    /// As [`Device::expect`] with QoS 1, and acknowledges it.
    #[track_caller]
    pub fn take(&mut self, topic: &str, payload: &str) {
        let id = self.expect(QOS1, topic, payload);
        self.ack(PUBACK, id);
    }

    /// Sends PUBACK or the like.
    pub fn ack(&mut self, kind: u8, id: u16) {
        self.send(kind, &id.to_be_bytes());
    }

    /// The next packet is this PUBACK or the like.
    #[track_caller]
    pub fn expect_ack(&mut self, kind: u8, id: u16) {
        assert_eq!(self.body(kind), id.to_be_bytes());
    }

    /// A round trip, before which nothing comes.
    #[track_caller]
    pub fn sync(&mut self) {
        self.send(0xc0, b"");
        self.body(0xd0);
    }

    /// Sends DISCONNECT and waits for the end.
    pub fn leave(mut self) {
        self.send(0xe0, b"");
        self.rest();
    }

    /// What comes until the server closes.
    #[track_caller]
    pub fn rest(mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        if let Err(e) = self.socket.read_to_end(&mut rest) {
            assert_eq!(e.kind(), ErrorKind::ConnectionReset);
        }
        rest
    }
}

fn text(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}
