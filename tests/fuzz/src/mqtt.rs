//! Packets of MQTT clients, and the records of their sessions.

use gust_mqtt::packet::{self, Packet};
use gust_mqtt::record::Record;
use gust_mqtt::{encode, topic};

/// A connection's bytes. No packet is taken before its last byte, no topic becomes anything but
/// a subject that leads back to it, and the session they make can be stored and read.
pub fn mqtt_packets(mut data: &[u8]) {
    let mut record = Record::decode(data, "c").unwrap_or(Record::new("c", "1".into(), false));
    if let Ok(Some((_, used))) = packet::connect(data) {
        assert!(matches!(packet::connect(&data[..used - 1]), Ok(None)));
        data = &data[used..];
    }
    while let Ok(Some((packet, used))) = packet::next(data, 4096) {
        assert_eq!(packet::next(&data[..used - 1], 4096), Ok(None));
        data = &data[used..];
        match &packet {
            Packet::Publish(publish) => {
                let mut out = Vec::new();
                encode::publish_head(&mut out, publish, false);
                out.extend_from_slice(publish.payload);
                assert_eq!(packet::next(&out, 4096), Ok(Some((packet.clone(), out.len()))));
                let Ok(subject) = topic::subject(publish.topic) else { continue };
                assert!(gust_subject::valid_publish(subject.as_bytes()));
                assert_eq!(topic::of(subject.as_bytes()).as_deref(), Some(publish.topic));
            }
            Packet::Subscribe(_, asked) => {
                for (filter, qos) in asked {
                    let _ = topic::filter(filter).map(|filter| record.subscribe(&filter, *qos, 0));
                }
            }
            _ => {}
        }
    }
    assert!(record.consumer_filters().iter().all(|f| gust_subject::valid_subscribe(f.as_bytes())));
    assert_eq!(Record::decode(&record.encode(), "c"), Some(record));
}
