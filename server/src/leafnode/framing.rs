//! What may stand below the protocol: the dialer's side of a WebSocket, and S2.

use crate::clock;
use bytes::{Buf, BytesMut};
use gust_edge::codec::Framing;
use gust_edge::reason::CloseReason;
use gust_edge::websocket::framing::WebsocketFraming;
use gust_leafnode::compression::{Mode, Unpacker};
use gust_leafnode::tunnel::mask;
use gust_wire::s2::{Encoder, Level};
use parking_lot::Mutex;
use std::sync::Arc;

/// How one side of a connection compresses what it sends.
#[derive(Debug)]
pub struct Compression {
    /// What both sides agreed on.
    pub mode: Mode,
    thresholds: Vec<i64>,
    /// Shared with the framing; `None`: there is none.
    level: Option<Arc<Mutex<Level>>>,
}

impl Compression {
    /// Before the round trip is known; `thresholds` are those of `s2_auto`, ns.
    pub fn new(mode: Mode, thresholds: &[i64]) -> Self {
        let level = mode.level(1, thresholds).map(|level| Arc::new(Mutex::new(level)));
        Self { mode, thresholds: thresholds.to_vec(), level }
    }

    /// Whether the connection is an S2 stream.
    pub fn is_on(&self) -> bool {
        self.level.is_some()
    }

    /// The round trip was measured, ns.
    pub fn tune(&self, rtt: i64) {
        if let Some((level, now)) = self.level.as_ref().zip(self.mode.level(rtt, &self.thresholds))
        {
            *level.lock() = now;
        }
    }

    /// What is in use, for `/leafz`.
    pub fn name(&self) -> &'static str {
        self.level.as_ref().map_or(self.mode, |level| Mode::Fixed(*level.lock())).name()
    }

    /// The framing that does it. As in nats-server, the frames of an `inner` WebSocket are packed
    /// as a whole, heads included.
    pub fn framing(&self, inner: Option<Box<dyn Framing>>) -> Box<dyn Framing> {
        let wanted = self.level.clone().unwrap_or_default();
        let level = *wanted.lock();
        let (encoder, unpacker) = (Encoder::new(level), Unpacker::default());
        Box::new(S2 { inner, wanted, level, encoder, unpacker, frames: BytesMut::new() })
    }
}

#[derive(Debug)]
struct S2 {
    inner: Option<Box<dyn Framing>>,
    wanted: Arc<Mutex<Level>>,
    level: Level,
    encoder: Encoder,
    unpacker: Unpacker,
    /// What is unpacked and waits for `inner`.
    frames: BytesMut,
}

impl S2 {
    fn pack(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        let wanted = *self.wanted.lock();
        if wanted != self.level {
            (self.level, self.encoder) = (wanted, Encoder::new(wanted));
        }
        if !bytes.is_empty() {
            self.encoder.encode(bytes, out);
        }
    }
}

impl Framing for S2 {
    fn encode(&mut self, payload: &[u8], out: &mut Vec<u8>) {
        let Some(inner) = &mut self.inner else { return self.pack(payload, out) };
        let mut frames = Vec::new();
        inner.encode(payload, &mut frames);
        self.pack(&frames, out);
    }

    fn decode(
        &mut self,
        wire: &mut BytesMut,
        plain: &mut BytesMut,
        room: usize,
        reply: &mut Vec<u8>,
    ) -> Result<bool, CloseReason> {
        let Some(inner) = &mut self.inner else {
            return unpack(&mut self.unpacker, wire, plain, plain.len().saturating_add(room));
        };
        let more = unpack(&mut self.unpacker, wire, &mut self.frames, room)?;
        let mut answers = Vec::new();
        let result = inner.decode(&mut self.frames, plain, room, &mut answers);
        self.pack(&answers, reply);
        if self.frames.is_empty() {
            self.frames = BytesMut::new();
        }
        Ok(result? || more)
    }

    fn logged_in(&mut self) {
        self.unpacker.logged_in = true;
        self.inner.iter_mut().for_each(|inner| inner.logged_in());
    }

    fn close(&mut self, reason: CloseReason, out: &mut Vec<u8>) {
        let mut frames = Vec::new();
        self.inner.iter_mut().for_each(|inner| inner.close(reason, &mut frames));
        self.pack(&frames, out);
    }
}

/// Unpacks until `plain` has `full` bytes. True: there is more.
fn unpack(
    unpacker: &mut Unpacker,
    packed: &mut BytesMut,
    plain: &mut BytesMut,
    full: usize,
) -> Result<bool, CloseReason> {
    let mut chunk = Vec::new();
    while plain.len() < full {
        let used = unpacker.step(packed, &mut chunk).map_err(|cause| {
            tracing::debug!("A leafnode connection cannot be unpacked: {cause}");
            CloseReason::ReadError
        })?;
        if used == 0 {
            return Ok(false);
        }
        packed.advance(used);
        plain.extend_from_slice(&chunk);
        chunk.clear();
    }
    Ok(!packed.is_empty())
}

/// A WebSocket whose frames get the mask that those of a dialer need.
#[derive(Debug)]
pub struct Masked(pub WebsocketFraming);

fn masked<T>(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    let mut frames = Vec::new();
    let result = write(&mut frames);
    mask(&frames, clock::secret, out);
    result
}

impl Framing for Masked {
    fn encode(&mut self, payload: &[u8], out: &mut Vec<u8>) {
        masked(out, |frames| self.0.encode(payload, frames));
    }

    fn decode(
        &mut self,
        wire: &mut BytesMut,
        plain: &mut BytesMut,
        room: usize,
        reply: &mut Vec<u8>,
    ) -> Result<bool, CloseReason> {
        masked(reply, |frames| self.0.decode(wire, plain, room, frames))
    }

    fn logged_in(&mut self) {
        self.0.logged_in();
    }

    fn close(&mut self, reason: CloseReason, out: &mut Vec<u8>) {
        masked(out, |frames| self.0.close(reason, frames));
    }
}
