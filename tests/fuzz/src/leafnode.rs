//! What the other side of a leafnode connection sends, in both roles.

use gust_config::options::leafnodes::LeafRemote;
use gust_config::url::Url;
use gust_leafnode::border::Border;
use gust_leafnode::compression::{Mode, STRANGERS_CHUNK, Unpacker};
use gust_leafnode::hello::{Connect, Info, Refusal};
use gust_leafnode::hubs::Hubs;
use gust_leafnode::op::{Limits, Op, Parsed, parse, put_interest};
use gust_leafnode::tunnel::Answer;

const LIMITS: Limits = Limits { line: 1 << 20, payload: 1 << 20 };

/// A handshake and what follows it; the same bytes as an HTTP answer and as an S2 stream.
pub fn leafnode(data: &[u8]) {
    let _ = Answer::read(data);
    let (mut unpacker, mut packed, mut chunk) = (Unpacker::default(), data, Vec::new());
    while let Ok(used @ 1..) = unpacker.step(packed, &mut chunk) {
        assert!(std::mem::take(&mut chunk).len() <= STRANGERS_CHUNK);
        packed = &packed[used..];
    }
    let (mut rest, mut border) = (data, Border::default());
    while let Ok(Parsed::Op(op, used)) = parse(rest, &LIMITS) {
        assert!(matches!(parse(&rest[..used - 1], &LIMITS), Ok(Parsed::Incomplete(_))));
        rest = &rest[used..];
        let mut again = Vec::new();
        if let Err(refusal) = follow(op, &mut border, &mut again) {
            again = refusal.line().into_bytes();
        }
        // Nothing in it makes two operations of one when it is passed on or refused.
        let is_one = matches!(parse(&again, &LIMITS), Ok(Parsed::Op(_, n)) if n == again.len());
        assert!(again.is_empty() || is_one);
    }
}

fn follow(op: Op<'_>, border: &mut Border, again: &mut Vec<u8>) -> Result<(), Refusal> {
    match op {
        Op::Info(json) => {
            let info = Info::read(json)?;
            *again = info.line();
            info.check_port()?;
            Mode::Accept.with(Mode::read(&info.compression)).level(info.port, &[]);
            let urls = Url::parse("tls://u:p@hub:1").into_iter().collect();
            let mut hubs = Hubs::new(&LeafRemote { urls, ..LeafRemote::default() }, || 0);
            let first = hubs.pick().unwrap();
            hubs.learn(&first, &info, || 0);
            assert_eq!(hubs.pick().unwrap().url.scheme, "tls");
            (border.dialed, border.permissions) = (true, info.granted()?.map(Into::into));
            border.separate("", &info.domain, info.acc_is_sys);
        }
        Op::Connect(json) => {
            let connect = Connect::read(json)?;
            connect.check("C", "2.10.0")?;
            (border.dialed, border.deny_out) = (false, connect.deny_pub);
        }
        Op::Interest(one) => {
            border.hears(one.subject, one.queue);
            border.announces(one.subject, one.queue);
            put_interest(again, &one);
        }
        Op::Msg(msg, queues) => {
            border.takes(msg.to, queues);
            msg.put_line(again, queues);
            again.extend([msg.headers, msg.payload, b"\r\n"].concat());
        }
        Op::Err(text) => return Err(Refusal::Publish(String::from_utf8_lossy(text).into())),
        Op::Ping | Op::Pong | Op::Ok => {}
    }
    Ok(())
}
