//! Whether and how hard a connection compresses, and reading its S2 stream chunk by chunk.

use gust_wire::s2::{Decoder, Encoder, Level, MAX_BLOCK, S2Cause};

/// A wish for compression, or what came of two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The server knows none.
    NotSupported,
    /// None.
    Off,
    /// Only if the other side asks.
    Accept,
    /// By the round trip.
    Auto,
    /// Always at this level.
    Fixed(Level),
}

/// Round trips up to which [`Mode::Auto`] takes one level after the other, ns.
const THRESHOLDS: [i64; 3] = [10_000_000, 50_000_000, 100_000_000];

impl Mode {
    /// As it is written in a configuration or in INFO.
    pub fn read(text: &str) -> Mode {
        match text.to_ascii_lowercase().trim_start_matches("s2_") {
            "off" | "disabled" | "false" => Mode::Off,
            "accept" => Mode::Accept,
            "auto" | "on" | "enabled" | "true" => Mode::Auto,
            "uncompressed" => Mode::Fixed(Level::Uncompressed),
            "fast" => Mode::Fixed(Level::Fast),
            "better" => Mode::Fixed(Level::Better),
            "best" => Mode::Fixed(Level::Best),
            _ => Mode::NotSupported,
        }
    }

    /// As it is written in INFO and `/leafz`.
    pub fn name(self) -> &'static str {
        match self {
            Mode::NotSupported => "not supported",
            Mode::Off => "off",
            Mode::Accept => "accept",
            Mode::Auto => "s2_auto",
            Mode::Fixed(Level::Uncompressed) => "s2_uncompressed",
            Mode::Fixed(Level::Fast | Level::Snappy) => "s2_fast",
            Mode::Fixed(Level::Better) => "s2_better",
            Mode::Fixed(Level::Best) => "s2_best",
        }
    }

    /// How this side sends if the other one wishes for `theirs`.
    pub fn with(self, theirs: Mode) -> Mode {
        match (self, theirs) {
            (Mode::NotSupported, _) | (_, Mode::NotSupported) => Mode::NotSupported,
            (Mode::Off, _) | (_, Mode::Off) | (Mode::Accept, Mode::Accept) => Mode::Off,
            (Mode::Accept, Mode::Auto) => Mode::Fixed(Level::Fast),
            (Mode::Accept, asked) | (asked, _) => asked,
        }
    }

    /// The level at this round trip; `None`: the connection is no S2 stream. Times are ns.
    ///
    /// [`Level::Best`] is never chosen automatically: it is so slow that the other connections
    /// of the thread would notice.
    pub fn level(self, rtt: i64, thresholds: &[i64]) -> Option<Level> {
        let thresholds = if thresholds.is_empty() { &THRESHOLDS } else { thresholds };
        let step = thresholds.iter().position(|most| rtt <= *most).unwrap_or(thresholds.len() - 1);
        match self {
            Mode::Fixed(level) => Some(level),
            Mode::Auto if step == 0 => Some(Level::Uncompressed),
            Mode::Auto if step == 1 => Some(Level::Fast),
            Mode::Auto => Some(Level::Better),
            Mode::NotSupported | Mode::Off | Mode::Accept => None,
        }
    }
}

/// Most bytes of a chunk, packed or not, of somebody who has not logged in.
pub const STRANGERS_CHUNK: usize = 64 << 10;

/// Reads an S2 stream so that the caller can stop after each chunk: a few bytes may stand for
/// megabytes. Between two chunks it holds no memory.
#[derive(Debug, Default)]
pub struct Unpacker {
    /// The chunk that has begun, and its bytes that are still to come.
    chunk: Option<(Decoder, usize)>,
    /// Chunks may be larger than [`STRANGERS_CHUNK`].
    pub logged_in: bool,
}

impl Unpacker {
    /// Takes bytes of one chunk from the front of `wire` and says how many; 0: more have to come.
    /// With the last of them, what the chunk holds is appended to `out`.
    pub fn step(&mut self, wire: &[u8], out: &mut Vec<u8>) -> Result<usize, S2Cause> {
        let (mut decoder, left) = match (self.chunk.take(), wire) {
            (Some(begun), _) => begun,
            (None, [_, a, b, c, ..]) => self.begin(u32::from_le_bytes([*a, *b, *c, 0]) as usize)?,
            (None, _) => return Ok(0),
        };
        let part = wire.get(..left).unwrap_or(wire);
        decoder.decode(part, out).map_err(|e| e.cause)?;
        self.chunk = (part.len() < left).then(|| (decoder, left - part.len()));
        Ok(part.len())
    }

    fn begin(&self, len: usize) -> Result<(Decoder, usize), S2Cause> {
        let most = if self.logged_in { MAX_BLOCK } else { STRANGERS_CHUNK };
        if !self.logged_in && len > most {
            return Err(S2Cause::TooLarge(most as u64));
        }
        // Chunks do not refer to each other: each is read as a stream of its own.
        let (mut decoder, mut stream_id) = (Decoder::new(most as u64), Vec::new());
        Encoder::default().encode(b"", &mut stream_id);
        decoder.decode(&stream_id, &mut Vec::new()).map_err(|e| e.cause)?;
        Ok((decoder, 4 + len))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sides_agree_on_whether_there_is_a_stream() {
        let all = ["", "off", "accept", "on", "s2_fast", "best"].map(Mode::read);
        for (dialer, acceptor) in all.iter().flat_map(|a| all.map(|b| (*a, b))) {
            let asked = dialer.with(Mode::read(acceptor.name()));
            let answered = acceptor.with(Mode::read(asked.name()));
            assert_eq!(asked.level(1, &[]).is_some(), answered.level(1, &[]).is_some());
        }
        let auto = [1, 20, 500].map(|ms| Mode::Auto.level(ms * 1_000_000, &[]).unwrap());
        assert_eq!(auto, [Level::Uncompressed, Level::Fast, Level::Better]);
    }

    #[test]
    fn only_who_has_logged_in_may_send_large_chunks() {
        let (text, mut packed) = (vec![b'x'; STRANGERS_CHUNK + 1], Vec::new());
        Encoder::new(Level::Fast).encode(&text, &mut packed);
        let unpack = |logged_in| {
            let mut unpacker = Unpacker { logged_in, chunk: None };
            let (mut used, mut out) = (0, Vec::new());
            for came in 0..=packed.len() {
                used += unpacker.step(&packed[used..came], &mut out)?;
            }
            Ok(out)
        };
        assert_eq!(unpack(true), Ok(text));
        assert_eq!(unpack(false), Err(S2Cause::TooLarge(STRANGERS_CHUNK as u64)));
    }
}
