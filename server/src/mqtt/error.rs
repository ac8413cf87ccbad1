//! Why an MQTT connection ends.

use super::store::StoreError;
use gust_edge::reason::CloseReason;
use gust_mqtt::encode::ReturnCode;
use gust_mqtt::packet::PacketError;
use gust_mqtt::record::Full;
use gust_mqtt::topic::TopicError;

/// MQTT 3.1.1 cannot tell a client what is wrong, so the log does.
#[derive(Debug, thiserror::Error)]
pub enum End {
    /// As any client ends; the log has what there is to say.
    #[error("{0}")]
    Closed(CloseReason),
    #[error(transparent)]
    Packet(#[from] PacketError),
    #[error("cannot publish to topic {0:?}: {1}")]
    Topic(String, TopicError),
    #[error("a topic is longer than the {0} bytes of max_control_line")]
    LongTopic(usize),
    #[error("a message of QoS 2, which mqtt.reject_qos2_publish forbids; publish with QoS 1")]
    ExactlyOnce,
    #[error(transparent)]
    Full(#[from] Full),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(
        "the consumer of its session is gone or cannot be reached; the client has to reconnect"
    )]
    NoConsumer,
    #[error(
        "its session subscribes to {0:?}, which this user may not; the session is kept. Allow that \
         subject, or connect once with a clean session"
    )]
    Forbidden(String),
}

impl End {
    /// In the words of monitoring.
    pub fn reason(&self) -> CloseReason {
        match self {
            Self::Closed(reason) => *reason,
            Self::Packet(PacketError::Payload(_)) => CloseReason::MaxPayloadExceeded,
            Self::Packet(PacketError::Version(_)) => CloseReason::BadClientProtocolVersion,
            Self::Forbidden(_) => CloseReason::AuthenticationFailure,
            Self::LongTopic(_) => CloseReason::MaxControlLineExceeded,
            Self::Store(e) if e.is_conflict() => CloseReason::DuplicateClientId,
            Self::Store(_) | Self::NoConsumer => CloseReason::JetStreamUnavailable,
            _ => CloseReason::ProtocolViolation,
        }
    }

    /// What a client is told that still waits for CONNACK.
    pub fn return_code(&self) -> Option<ReturnCode> {
        use CloseReason as R;
        match self {
            Self::Packet(e) => e.return_code(),
            Self::Forbidden(_) => Some(ReturnCode::NotAuthorized),
            Self::ExactlyOnce => Some(ReturnCode::WillQos),
            Self::Closed(R::AuthenticationFailure | R::ProxyRequired | R::ProxyNotTrusted) => {
                Some(ReturnCode::NotAuthorized)
            }
            Self::Store(_) | Self::Closed(R::MaxAccountConnectionsExceeded) => {
                Some(ReturnCode::Unavailable)
            }
            _ => None,
        }
    }
}

impl From<CloseReason> for End {
    fn from(reason: CloseReason) -> Self {
        Self::Closed(reason)
    }
}
