//! Packets as the standard has them, and as it forbids them.

use crate::packet::{self, Packet, PacketError, Publish};
use crate::{Qos, encode};

const CONNECT: &[u8] = b"\x10\x19\0\x04MQTT\x04\xee\0\x3c\0\x01c\0\x01w\0\x01!\0\x01u\0\x01p";

#[test]
fn connect_with_everything() {
    let (c, used) = packet::connect(CONNECT).unwrap().unwrap();
    assert_eq!((c.client_id, c.user, c.password), ("c", "u", "p"));
    assert_eq!((c.clean, c.keep_alive_s, used), (true, 60, CONNECT.len()));
    let will = Publish { topic: "w", payload: b"!", qos: Qos::AtLeastOnce, retain: true, id: 0 };
    assert_eq!(c.will, Some(will));
    assert!((0..used).all(|n| matches!(packet::connect(&CONNECT[..n]), Ok(None))));
}

#[test]
fn wrong_connects() {
    let with = |at: usize, byte| {
        let mut bytes = CONNECT.to_vec();
        bytes[at] = byte;
        packet::connect(&bytes).err().unwrap()
    };
    assert_eq!(with(0, b'G'), PacketError::NoConnect);
    assert_eq!(with(8, 5), PacketError::Version(5));
    assert_eq!(with(14, 0), PacketError::ClientId);
    assert_eq!(with(26, 0xff), PacketError::Credentials);
    for flags in [0xef, 0xfe, 0xea, 0x6e, 0xae] {
        assert!(matches!(with(9, flags), PacketError::Malformed(_)), "{flags:x}");
    }
}

#[test]
fn sizes_are_refused_before_the_bytes_come() {
    assert!(matches!(packet::connect(b"\x10\x80\x80\x08"), Err(PacketError::TooLarge(_))));
    assert!(matches!(packet::next(b"\x82\x80\x80\x08", 1 << 20), Err(PacketError::TooLarge(_))));
    assert_eq!(packet::next(b"\x30\x80\x80\x08", 9), Err(PacketError::Payload(9)));
}

#[test]
fn wrong_packets() {
    for bad in [
        &b"\x36\x05\0\x01a\0\x01"[..],
        b"\x32\x05\0\x01a\0\0",
        b"\x30\x03\0\x02a",
        b"\x30\x03\0\x01\xff",
        b"\x30\x80\x80\x80\x80",
        b"\x60\x02\0\x01",
        b"\x82\x02\0\x01",
        b"\x82\x06\0\x01\0\x01a\x03",
        b"\xa2\x02\0\x01",
        b"\xc0\x01\0",
        CONNECT,
    ] {
        assert!(packet::next(bad, 100).is_err(), "{bad:x?}");
    }
}

#[test]
fn a_publish_is_read_as_written_with_each_width_of_length() {
    for size in [0, 122, 123, 16_378, 16_379, 2_097_146, 2_097_147] {
        let payload = &vec![7; size];
        let publish = Publish { topic: "t", payload, qos: Qos::ExactlyOnce, retain: true, id: 258 };
        let mut out = Vec::new();
        encode::publish_head(&mut out, &publish, true);
        out.extend_from_slice(payload);
        assert_eq!(packet::next(&out, size), Ok(Some((Packet::Publish(publish), out.len()))));
        assert!(size == 0 || packet::next(&out, size - 1).is_err());
    }
}
