//! The streams of an account with MQTT clients, and the consumer of a session. Names, subjects
//! and headers are those of nats-server.

use crate::Qos;
use serde_json::{Value, json};

/// A stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stream {
    /// Its name.
    pub name: &'static str,
    /// How its subjects begin.
    pub prefix: &'static str,
}

/// Messages of QoS 1 and 2, until all sessions that want them have had them.
pub const MESSAGES: Stream = Stream { name: "$MQTT_msgs", prefix: "$MQTT.msgs." };
/// The retained message of each topic.
pub const RETAINED: Stream = Stream { name: "$MQTT_rmsgs", prefix: "$MQTT.rmsgs." };
/// The [record](crate::record) of each session.
pub const SESSIONS: Stream = Stream { name: "$MQTT_sess", prefix: "$MQTT.sess." };

/// Header with the QoS that a message was published with.
pub const QOS_HEADER: &str = "Nmqtt-Pub";
/// Header with the flags of the PUBLISH of a retained message, a hexadecimal digit.
pub const FLAGS_HEADER: &str = "Nmqtt-RFlags";
/// The queue group in which a connection listens to its consumer. Without one, anybody's
/// subscription to `#` would make the consumers of absent clients deliver.
pub const DELIVER_GROUP: &str = "mqtt";
/// An idle consumer shows this often that it is there, ns.
pub const HEARTBEAT_NS: i64 = 30_000_000_000;

impl Stream {
    /// What MQTT needs of its configuration; the rest is the operator's. Sessions of each
    /// JetStream `domain` have subjects of their own.
    pub fn needs(self, domain: &str) -> Value {
        let subjects = match self {
            SESSIONS => session_subject(domain, ">"),
            _ => format!("{}>", self.prefix),
        };
        match self {
            MESSAGES => json!({ "subjects": [subjects], "retention": "interest" }),
            _ => {
                json!({ "subjects": [subjects], "max_msgs_per_subject": 1, "allow_msg_ttl": true })
            }
        }
    }
}

/// Where the record is of the client whose identifier has this hash.
pub fn session_subject(domain: &str, hash: &str) -> String {
    let dot = if domain.is_empty() { "" } else { "." };
    format!("{}{domain}{dot}{hash}", SESSIONS.prefix)
}

/// Where the consumer of a session delivers to.
pub fn deliver_subject(session: &str) -> String {
    format!("$MQTT.sub.{session}")
}

/// Whether a subject or filter is the server's own, which MQTT clients cannot use.
pub fn is_internal(subject: &[u8]) -> bool {
    subject == b"$MQTT" || subject.starts_with(b"$MQTT.")
}

/// The headers of a message from an MQTT client, as NATS clients see them.
pub fn headers(qos: Qos) -> &'static [u8] {
    match qos {
        Qos::AtMostOnce => b"NATS/1.0\r\nNmqtt-Pub:0\r\n\r\n",
        Qos::AtLeastOnce => b"NATS/1.0\r\nNmqtt-Pub:1\r\n\r\n",
        Qos::ExactlyOnce => b"NATS/1.0\r\nNmqtt-Pub:2\r\n\r\n",
    }
}

/// The headers of a retained message. An empty one takes the place of its topic's, in the order
/// of all others, and then expires.
pub fn retained_headers(qos: Qos, is_empty: bool) -> String {
    let ttl = if is_empty { "Nats-TTL:1s\r\n" } else { "" };
    format!("NATS/1.0\r\n{FLAGS_HEADER}:{}\r\n{ttl}\r\n", ((qos as u8) << 1) | 1)
}

/// The QoS that the value of a [`QOS_HEADER`] says.
pub fn published_qos(value: Option<&[u8]>) -> Qos {
    digit(value).and_then(Qos::new).unwrap_or(Qos::AtMostOnce)
}

/// The QoS that the value of a [`FLAGS_HEADER`] says.
pub fn retained_qos(value: Option<&[u8]>) -> Qos {
    digit(value).and_then(|flags| Qos::new((flags >> 1) & 3)).unwrap_or(Qos::AtMostOnce)
}

fn digit(value: Option<&[u8]>) -> Option<u8> {
    let [digit] = value? else { return None };
    char::from(*digit).to_digit(16).map(|digit| digit as u8)
}

/// The part of the configuration of a session's consumer that never changes.
pub fn consumer(session: &str, client_id: &str, in_memory: bool) -> Value {
    json!({
        "durable_name": session,
        "description": format!("MQTT client {client_id}"),
        "deliver_subject": deliver_subject(session),
        "deliver_group": DELIVER_GROUP,
        "deliver_policy": "new",
        "ack_policy": "explicit",
        "flow_control": true,
        "idle_heartbeat": HEARTBEAT_NS,
        "mem_storage": in_memory,
    })
}

/// Sets the members of `needs` in `config`. Whether that changed it; 0 is the same as nothing.
pub fn amend(config: &mut Value, needs: &Value) -> bool {
    let (Some(config), Some(needs)) = (config.as_object_mut(), needs.as_object()) else {
        return false;
    };
    let mut changed = false;
    for (key, value) in needs {
        changed |= config.insert(key.clone(), value.clone()).unwrap_or(0.into()) != *value;
    }
    changed
}
