//! The dialer's side of HTTP: through a proxy, and from there to a WebSocket (RFC 6455).

use data_encoding::BASE64;
use gust_config::options::leafnodes::{LeafProxy, LeafRemote};
use gust_wire::websocket::upgrade::accept_key;

/// Most bytes of an answer.
pub const MAX_ANSWER: usize = 16 << 10;

/// Asks a proxy for a connection to `address`, `host:port`.
pub fn proxy_request(proxy: &LeafProxy, address: &str) -> String {
    let mut request = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n");
    if !proxy.username.is_empty() {
        let login = BASE64.encode(format!("{}:{}", proxy.username, proxy.password).as_bytes());
        request += &format!("Proxy-Authorization: Basic {login}\r\n");
    }
    request + "\r\n"
}

/// Asks the hub at `address` for a WebSocket; `path` is that of its URL, `key` is random.
pub fn upgrade_request(remote: &LeafRemote, address: &str, path: &str, key: &[u8; 16]) -> String {
    let (path, key) = (path.trim_end_matches('/'), BASE64.encode(key));
    let mut request = format!(
        "GET {path}/leafnode HTTP/1.1\r\nHost: {address}\r\nUpgrade: websocket\r\n\
         Connection: Upgrade\r\nSec-WebSocket-Key: {key}\r\nSec-WebSocket-Version: 13\r\n"
    );
    if remote.websocket_compression {
        request += "Sec-WebSocket-Extensions: permessage-deflate; server_no_context_takeover; \
                    client_no_context_takeover\r\n";
    }
    if remote.websocket_no_masking {
        request += "Nats-No-Masking: true\r\n";
    }
    request + "\r\n"
}

/// The head of an HTTP answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// Bytes it takes.
    pub len: usize,
    /// Its status.
    pub status: u16,
    /// Messages may be compressed.
    pub compress: bool,
    /// Frames to the hub need no mask.
    pub no_masking: bool,
    accept: String,
}

impl Answer {
    /// Reads the start of `buf`; `None`: more has to come.
    pub fn read(buf: &[u8]) -> Result<Option<Answer>, String> {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut answer = httparse::Response::new(&mut headers);
        let len = match answer.parse(buf) {
            Ok(httparse::Status::Complete(len)) => len,
            Ok(_) if buf.len() <= MAX_ANSWER => return Ok(None),
            Ok(_) => return Err(format!("its answer has more than {MAX_ANSWER} bytes")),
            Err(e) => return Err(format!("it does not answer in HTTP ({e}): see port and scheme")),
        };
        let get = |name: &str| {
            let found = answer.headers.iter().find(|h| h.name.eq_ignore_ascii_case(name));
            String::from_utf8_lossy(found.map_or(&[], |h| h.value)).into_owned()
        };
        Ok(Some(Answer {
            len,
            status: answer.code.unwrap_or(0),
            compress: get("Sec-WebSocket-Extensions").contains("permessage-deflate"),
            no_masking: get("Nats-No-Masking") == "true",
            accept: get("Sec-WebSocket-Accept"),
        }))
    }

    /// Whether it grants the WebSocket that was asked for with `key`.
    pub fn upgrades(&self, key: &[u8; 16]) -> bool {
        self.status == 101 && self.accept == accept_key(&BASE64.encode(key))
    }
}

/// Appends whole `frames` that have no mask as frames with one.
pub fn mask(mut frames: &[u8], mut key: impl FnMut() -> [u8; 4], out: &mut Vec<u8>) {
    while let [first, short, rest @ ..] = frames {
        let long = match short {
            126 => 2,
            127 => 8,
            _ => 0,
        };
        let Some((long, rest)) = rest.split_at_checked(long) else { return };
        let len = long.iter().map(|b| usize::from(*b)).reduce(|len, b| len << 8 | b);
        let len = len.unwrap_or(usize::from(*short));
        let Some((payload, rest)) = rest.split_at_checked(len) else { return };
        let key = key();
        out.extend_from_slice(&[*first, short | 0x80]);
        out.extend_from_slice(long);
        out.extend_from_slice(&key);
        out.extend(payload.iter().enumerate().map(|(at, byte)| byte ^ key[at % 4]));
        frames = rest;
    }
}

#[cfg(test)]
mod tests {
    /// The example of RFC 6455 §5.7, twice.
    #[test]
    fn frames_are_masked_one_by_one() {
        let mut out = Vec::new();
        super::mask(&b"\x81\x05Hello".repeat(2), || [0x37, 0xfa, 0x21, 0x3d], &mut out);
        assert_eq!(out, b"\x81\x85\x37\xfa\x21\x3d\x7f\x9f\x4d\x51\x58".repeat(2));
    }
}
