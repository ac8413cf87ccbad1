//! Block files: the records of a backup in format 1, perhaps compressed, then perhaps encrypted.
//!
//! ```text
//! compressed   "cmp" · 1 · plain length, varint · S2 stream · the last 8 plain bytes
//! ```

use crate::Error;
use crate::cipher::Keys;
use crate::directory::{MAX_FILE, entries, read};
use gust_jetstream::snapshot::files::{BlockReader, take};
use gust_jetstream::snapshot::{RestoreItem, RestoreLimits};
use gust_wire::s2::Decoder;
use std::path::{Path, PathBuf};

pub(crate) struct Block {
    pub(crate) number: u64,
    path: PathBuf,
}

/// What could be read of a block.
#[derive(Default)]
pub(crate) struct Content {
    /// Messages and deletions whose hashes match.
    pub(crate) records: Vec<RestoreItem>,
    /// Why that is not all.
    pub(crate) damage: Option<Error>,
    /// The hash of its last record; zeroes if it is empty.
    pub(crate) last_hash: [u8; 8],
}

impl Block {
    /// Those in a directory, oldest first.
    pub(crate) fn all(dir: &Path) -> Result<Vec<Block>, Error> {
        let block = |(name, path): (String, PathBuf)| {
            Some(Block { number: name.strip_suffix(".blk")?.parse().ok()?, path })
        };
        let mut all: Vec<Block> = entries(dir)?.into_iter().filter_map(block).collect();
        all.sort_by_key(|block| block.number);
        Ok(all)
    }

    /// Reads it; messages up to `last_seq`, which it raises, are out of order.
    pub(crate) fn read(
        &self,
        stream: &str,
        keys: Keys<'_>,
        last_seq: &mut u64,
    ) -> Result<Content, Error> {
        let plain = match self.plain(stream, keys) {
            Ok(plain) => plain,
            Err(e @ Error::Io(..)) => return Err(e),
            Err(e) => return Ok(Content { damage: Some(e), ..Content::default() }),
        };
        let mut reader = BlockReader::new(RestoreLimits::default(), stream, self.number);
        let (mut records, mut damage) = (Vec::new(), None);
        let mut keep = |record| {
            records.push(record);
            Ok(())
        };
        let (mut input, mut unread) = (plain.as_slice(), plain.len());
        while let Err(e) = reader.push(input, last_seq, &mut keep).and_then(|()| reader.finish()) {
            damage.get_or_insert_with(|| Error::damaged(&self.path, e.cause()));
            // It goes on behind a damaged record, unless the damage is in the length.
            if reader.unread() == unread {
                break;
            }
            (input, unread) = (&[], reader.unread());
        }
        Ok(Content { records, damage, last_hash: plain.last_chunk().copied().unwrap_or_default() })
    }

    fn plain(&self, stream: &str, keys: Keys<'_>) -> Result<Vec<u8>, Error> {
        let mut data = read(&self.path)?;
        let key_file = self.path.with_extension("key");
        if let Some(seed) = keys.seed(&key_file, &format!("{stream}:{}", self.number))? {
            seed.decrypt_block(&mut data)
                .ok_or_else(|| Error::damaged(&key_file, "it holds no key of 32 bytes"))?;
        }
        let Some(mut rest) = data.strip_prefix(b"cmp\x01") else { return Ok(data) };
        let (compressed, last_hash) = take(&mut rest)
            .and_then(|_| rest.split_last_chunk::<8>())
            .ok_or_else(|| Error::damaged(&self.path, "it is cut short"))?;
        let (mut decoder, mut plain) = (Decoder::new(MAX_FILE), Vec::new());
        let decoded = decoder.decode(compressed, &mut plain).and_then(|()| decoder.finish());
        decoded.map_err(|e| Error::damaged(&self.path, e))?;
        plain.extend_from_slice(last_hash);
        Ok(plain)
    }
}
