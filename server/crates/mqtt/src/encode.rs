//! Packets for clients.

use crate::packet::Publish;
use crate::{Ack, Qos};

/// The answer to PINGREQ.
pub const PINGRESP: [u8; 2] = [0xd0, 0];
/// Bytes of payload that fit a PUBLISH with any topic.
pub const MAX_PAYLOAD: usize = (1 << 28) - (1 << 17);

/// What CONNACK says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReturnCode {
    /// The client is connected.
    Accepted = 0,
    /// Another protocol level than 3.1.1.
    Version = 1,
    /// The client identifier is not allowed.
    ClientId = 2,
    /// The server cannot serve it now.
    Unavailable = 3,
    /// User name or password are malformed.
    Credentials = 4,
    /// The login is refused.
    NotAuthorized = 5,
    /// A will of QoS 2 where that is turned off; the number is nats-server's.
    WillQos = 0x10,
}

/// CONNACK; `present`: the session was there before.
pub fn connack(code: ReturnCode, present: bool) -> [u8; 4] {
    [0x20, 2, u8::from(present), code as u8]
}

/// PUBACK, PUBREC, PUBREL or PUBCOMP.
pub fn ack(ack: Ack, id: u16) -> [u8; 4] {
    let [high, low] = id.to_be_bytes();
    [ack as u8, 2, high, low]
}

/// UNSUBACK.
pub fn unsuback(id: u16) -> [u8; 4] {
    let [high, low] = id.to_be_bytes();
    [0xb0, 2, high, low]
}

/// SUBACK with what was granted for each filter; `None`: it was refused.
pub fn suback(id: u16, granted: &[Option<Qos>]) -> Vec<u8> {
    let mut out = Vec::new();
    fixed_header(&mut out, 0x90, 2 + granted.len());
    out.extend_from_slice(&id.to_be_bytes());
    out.extend(granted.iter().map(|qos| qos.map_or(0x80, |qos| qos as u8)));
    out
}

/// PUBLISH up to its payload, which has at most [`MAX_PAYLOAD`] bytes; the topic is one of
/// [`crate::topic::of`]. `again`: it may have been sent before.
pub fn publish_head(out: &mut Vec<u8>, publish: &Publish<'_>, again: bool) {
    let Publish { topic, payload, qos, retain, id } = *publish;
    let id = id.to_be_bytes();
    let id = if qos.is_acked() { &id[..] } else { &[] };
    let first = 0x30 | (u8::from(again) << 3) | ((qos as u8) << 1) | u8::from(retain);
    fixed_header(out, first, 2 + topic.len() + id.len() + payload.len());
    out.extend_from_slice(&(topic.len() as u16).to_be_bytes());
    out.extend_from_slice(topic.as_bytes());
    out.extend_from_slice(id);
}

fn fixed_header(out: &mut Vec<u8>, first: u8, mut length: usize) {
    out.push(first);
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
}
