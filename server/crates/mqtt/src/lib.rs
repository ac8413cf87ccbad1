//! MQTT 3.1.1 without I/O: packets, topics as subjects, and what a session remembers.
//! `docs/mqtt.md` tells how sessions and messages lie in streams.

pub mod encode;
pub mod packet;
pub mod record;
pub mod streams;
pub mod topic;
pub mod window;

#[cfg(test)]
mod packet_test;
#[cfg(test)]
mod window_test;

use serde::{Deserialize, Serialize};

/// Quality of service: how often a message arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Qos {
    /// 0.
    AtMostOnce,
    /// 1.
    AtLeastOnce,
    /// 2.
    ExactlyOnce,
}

impl Qos {
    /// The level of that number, if there is one.
    pub fn new(level: u8) -> Option<Self> {
        [Self::AtMostOnce, Self::AtLeastOnce, Self::ExactlyOnce].get(usize::from(level)).copied()
    }

    /// Whether receivers acknowledge such a message, so that it has to be kept until then.
    pub fn is_acked(self) -> bool {
        self != Self::AtMostOnce
    }
}

/// The packets that follow a PUBLISH, in both directions; the value is their first byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ack {
    /// A message of QoS 1 has arrived.
    Puback = 0x40,
    /// A message of QoS 2 has arrived.
    Pubrec = 0x50,
    /// Its sender will not repeat it.
    Pubrel = 0x62,
    /// Its receiver has forgotten its identifier.
    Pubcomp = 0x70,
}
