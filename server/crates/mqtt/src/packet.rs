//! Packets from clients, parsed in place. Sizes are judged from the fixed header, before the
//! body is waited for.

use crate::encode::ReturnCode;
use crate::{Ack, Qos};
use std::fmt;

/// Bytes of a CONNECT, SUBSCRIBE or UNSUBSCRIBE: room for the largest will and a user JWT.
/// It is all that somebody who has not logged in can make the server hold.
pub const MAX_CONTROL: usize = 80 * 1024;
/// Bytes of a client identifier.
const MAX_CLIENT_ID: usize = 1024;
/// Most bytes of a PUBLISH besides its payload: topic, its length, packet identifier.
const PUBLISH_OVERHEAD: usize = 0xffff + 4;

/// CONNECT. It has no `Debug`, as it holds a password.
pub struct Connect<'a> {
    /// Names the session; empty: the server is to choose.
    pub client_id: &'a str,
    /// The session begins and ends with this connection.
    pub clean: bool,
    /// Longest silence the client promises, seconds; 0: any.
    pub keep_alive_s: u16,
    /// Published if the connection ends without DISCONNECT.
    pub will: Option<Publish<'a>>,
    /// User name, or empty.
    pub user: &'a str,
    /// Password, token or user JWT, or empty.
    pub password: &'a str,
}

/// PUBLISH.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Publish<'a> {
    /// Topic; see [`crate::topic::subject`] for whether it is a valid one.
    pub topic: &'a str,
    /// Payload.
    pub payload: &'a [u8],
    /// Quality of service.
    pub qos: Qos,
    /// It is kept for those who subscribe later.
    pub retain: bool,
    /// Packet identifier; 0 with QoS 0 and in a will.
    pub id: u16,
}

/// What may follow CONNECT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Packet<'a> {
    /// A message.
    Publish(Publish<'a>),
    /// A step in the exchange about the message with this identifier.
    Ack(Ack, u16),
    /// Packet identifier, and at least one topic filter with the QoS that is asked for.
    Subscribe(u16, Vec<(&'a str, Qos)>),
    /// Packet identifier, and at least one topic filter.
    Unsubscribe(u16, Vec<&'a str>),
    /// PINGREQ.
    Ping,
    /// The client leaves and wants no will.
    Disconnect,
}

impl fmt::Display for Publish<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, payload, qos, retain, id } = *self;
        write!(
            f,
            "PUBLISH {topic:?} QoS={} retain={retain} id={id} size={}",
            qos as u8,
            payload.len()
        )
    }
}

impl fmt::Display for Packet<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Publish(publish) => publish.fmt(f),
            other => write!(f, "{other:?}"),
        }
    }
}

/// Why bytes are no packet. Each ends the connection.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PacketError {
    /// The first byte is not that of CONNECT.
    #[error(
        "the first packet is no MQTT CONNECT; check the client's port and TLS settings \
         (WebSocket clients use the websocket port and the path /mqtt)"
    )]
    NoConnect,
    /// Another version.
    #[error("protocol level {0} is not supported; set the client to MQTT 3.1.1")]
    Version(u8),
    /// The client identifier.
    #[error(
        "the client identifier must be UTF-8 of at most {MAX_CLIENT_ID} bytes, and only a clean \
         session may have none"
    )]
    ClientId,
    /// User name or password.
    #[error("user name and password must be UTF-8")]
    Credentials,
    /// A message above the limit.
    #[error("a message is larger than the {0} bytes of max_payload")]
    Payload(usize),
    /// Another packet above the limit.
    #[error("a packet of {0} bytes that is no PUBLISH; at most {MAX_CONTROL} are allowed")]
    TooLarge(usize),
    /// A packet that only servers send, a second CONNECT, or wrong flags.
    #[error("a packet that begins with {0:#04x} is not allowed here")]
    Unexpected(u8),
    /// Anything else that the standard forbids.
    #[error("malformed packet: {0}")]
    Malformed(&'static str),
}

impl PacketError {
    /// What CONNACK says before the connection ends, if anything.
    pub fn return_code(&self) -> Option<ReturnCode> {
        match self {
            Self::Version(_) => Some(ReturnCode::Version),
            Self::ClientId => Some(ReturnCode::ClientId),
            Self::Credentials => Some(ReturnCode::Credentials),
            _ => None,
        }
    }
}

/// A packet and the bytes it took; `None`: more bytes are needed.
pub type Parsed<T> = Result<Option<(T, usize)>, PacketError>;

/// The first packet of a connection.
pub fn connect(bytes: &[u8]) -> Parsed<Connect<'_>> {
    if bytes.first().is_some_and(|first| *first != 0x10) {
        return Err(PacketError::NoConnect);
    }
    let Some((mut body, used)) = body(bytes, MAX_CONTROL)? else { return Ok(None) };
    match (body.binary()?, body.byte()?) {
        (b"MQTT", 4) => {}
        (b"MQTT" | b"MQIsdp", level) => return Err(PacketError::Version(level)),
        _ => return Err(PacketError::NoConnect),
    }
    let flags = body.byte()?;
    let has = |bits: u8| flags & bits != 0;
    check(!has(0x01), "the reserved flag of CONNECT is set")?;
    check(has(0x04) || !has(0x38), "QoS or retain of a will that is not there")?;
    check(has(0x80) || !has(0x40), "a password without a user name")?;
    let (clean, keep_alive_s) = (has(0x02), body.number()?);
    let fits = |id: &&str| id.len() <= MAX_CLIENT_ID && (clean || !id.is_empty());
    let client_id = text(body.binary()?).filter(fits).ok_or(PacketError::ClientId)?;
    let mut will = None;
    if has(0x04) {
        let (topic, payload) = (body.text()?, body.binary()?);
        let qos = qos((flags >> 3) & 3)?;
        will = Some(Publish { topic, payload, qos, retain: has(0x20), id: 0 });
    }
    let mut credential = |bit| match has(bit) {
        true => text(body.binary()?).ok_or(PacketError::Credentials),
        false => Ok(""),
    };
    let (user, password) = (credential(0x80)?, credential(0x40)?);
    body.end()?;
    Ok(Some((Connect { client_id, clean, keep_alive_s, will, user, password }, used)))
}

/// A later packet; the payload of a PUBLISH may have `max_payload` bytes.
pub fn next(bytes: &[u8], max_payload: usize) -> Parsed<Packet<'_>> {
    let Some(&first) = bytes.first() else { return Ok(None) };
    if first >> 4 == 3 {
        return publish(first, bytes, max_payload);
    }
    let Some((mut body, used)) = body(bytes, MAX_CONTROL)? else { return Ok(None) };
    let packet = match first {
        0x40 => Packet::Ack(Ack::Puback, body.id()?),
        0x50 => Packet::Ack(Ack::Pubrec, body.id()?),
        0x62 => Packet::Ack(Ack::Pubrel, body.id()?),
        0x70 => Packet::Ack(Ack::Pubcomp, body.id()?),
        0x82 => Packet::Subscribe(body.id()?, body.list(|b| Ok((b.text()?, qos(b.byte()?)?)))?),
        0xa2 => Packet::Unsubscribe(body.id()?, body.list(Body::text)?),
        0xc0 => Packet::Ping,
        0xe0 => Packet::Disconnect,
        _ => return Err(PacketError::Unexpected(first)),
    };
    body.end()?;
    Ok(Some((packet, used)))
}

fn publish(first: u8, bytes: &[u8], max_payload: usize) -> Parsed<Packet<'_>> {
    let qos = qos((first >> 1) & 3)?;
    let (mut body, used) = match body(bytes, max_payload.saturating_add(PUBLISH_OVERHEAD)) {
        Ok(Some(found)) => found,
        Ok(None) => return Ok(None),
        Err(PacketError::TooLarge(_)) => return Err(PacketError::Payload(max_payload)),
        Err(e) => return Err(e),
    };
    let topic = body.text()?;
    let id = if qos.is_acked() { body.id()? } else { 0 };
    if body.0.len() > max_payload {
        return Err(PacketError::Payload(max_payload));
    }
    let publish = Publish { topic, payload: body.0, qos, retain: first & 1 != 0, id };
    Ok(Some((Packet::Publish(publish), used)))
}

/// What follows the fixed header, which may be `most` bytes.
fn body(bytes: &[u8], most: usize) -> Parsed<Body<'_>> {
    let mut length = 0;
    for digit in 0..4 {
        let Some(byte) = bytes.get(1 + digit) else { return Ok(None) };
        length |= usize::from(byte & 0x7f) << (7 * digit);
        if byte & 0x80 != 0 {
            continue;
        }
        if length > most {
            return Err(PacketError::TooLarge(length));
        }
        let (start, end) = (2 + digit, 2 + digit + length);
        return Ok(bytes.get(start..end).map(|body| (Body(body), end)));
    }
    Err(PacketError::Malformed("its length has more than four bytes"))
}

/// The part of a packet that was not read yet.
struct Body<'a>(&'a [u8]);

impl<'a> Body<'a> {
    fn byte(&mut self) -> Result<u8, PacketError> {
        self.0.split_off_first().copied().ok_or(SHORT)
    }

    fn number(&mut self) -> Result<u16, PacketError> {
        Ok(u16::from_be_bytes([self.byte()?, self.byte()?]))
    }

    fn id(&mut self) -> Result<u16, PacketError> {
        let id = self.number()?;
        check(id != 0, "its packet identifier is 0").map(|()| id)
    }

    fn binary(&mut self) -> Result<&'a [u8], PacketError> {
        let length = usize::from(self.number()?);
        self.0.split_off(..length).ok_or(SHORT)
    }

    fn text(&mut self) -> Result<&'a str, PacketError> {
        text(self.binary()?).ok_or(PacketError::Malformed("a topic is not UTF-8, or has U+0000"))
    }

    fn list<T>(
        &mut self,
        item: impl Fn(&mut Self) -> Result<T, PacketError>,
    ) -> Result<Vec<T>, PacketError> {
        let mut items = vec![item(self)?];
        while !self.0.is_empty() {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn end(&self) -> Result<(), PacketError> {
        check(self.0.is_empty(), "it is longer than its fields")
    }
}

fn text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'))
}

fn qos(level: u8) -> Result<Qos, PacketError> {
    Qos::new(level).ok_or(PacketError::Malformed("its QoS is above 2"))
}

fn check(holds: bool, otherwise: &'static str) -> Result<(), PacketError> {
    if holds { Ok(()) } else { Err(PacketError::Malformed(otherwise)) }
}

const SHORT: PacketError = PacketError::Malformed("it is shorter than its fields");
