//! nats-server's encryption at rest.
//!
//! Each stream, consumer and block has a random seed. Its key file holds a nonce and the seed,
//! sealed under HMAC-SHA-256(server's key, account ‖ name of the object). Small files are sealed
//! under the seed in the same way; a block is XORed with the key stream of seed and nonce.
//! No file says which cipher it has, so both are tried.

use crate::Error;
use crate::directory::read_optional;
use aes_gcm::AesGcm;
use aes_gcm::aead::consts::U16;
use aes_gcm::aead::{Aead, KeyInit};
use aes_gcm::aes::Aes256;
use chacha20::XChaCha20;
use chacha20poly1305::XChaCha20Poly1305;
use ctr::Ctr128BE;
use ctr::cipher::{KeyIvInit, StreamCipher};
use ring::hmac;
use std::path::Path;

/// The keys that the server may have had, for the objects of one account.
#[derive(Clone, Copy)]
pub(crate) struct Keys<'a> {
    pub(crate) keys: &'a [String],
    pub(crate) account: &'a str,
}

impl Keys<'_> {
    /// Opens the key file of `object`; `None`: it has none and is not encrypted.
    pub(crate) fn seed(&self, file: &Path, object: &str) -> Result<Option<Seed>, Error> {
        let Some(sealed) = read_optional(file)? else { return Ok(None) };
        let name = [self.account, object].concat();
        for key in self.keys {
            let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
            let key = hmac::sign(&key, name.as_bytes());
            for cipher in [Cipher::ChaCha, Cipher::Aes] {
                if let Some((nonce, key)) = cipher.open(key.as_ref(), &sealed) {
                    return Ok(Some(Seed { cipher, key, nonce: nonce.to_vec() }));
                }
            }
        }
        Err(Error::Key(file.to_owned()))
    }
}

/// What a key file holds.
pub(crate) struct Seed {
    cipher: Cipher,
    key: Vec<u8>,
    nonce: Vec<u8>,
}

impl Seed {
    /// Decrypts a block in place; `None` if the seed has the wrong length.
    pub(crate) fn decrypt_block(&self, block: &mut [u8]) -> Option<()> {
        let (key, nonce) = (&self.key, &self.nonce);
        let done = match self.cipher {
            Cipher::ChaCha => {
                XChaCha20::new_from_slices(key, nonce).ok()?.try_apply_keystream(block)
            }
            Cipher::Aes => {
                Ctr128BE::<Aes256>::new_from_slices(key, nonce).ok()?.try_apply_keystream(block)
            }
        };
        done.ok()
    }
}

/// The content of the small file at `path`, which is plain if there is no seed.
pub(crate) fn unseal(seed: Option<&Seed>, path: &Path, data: Vec<u8>) -> Result<Vec<u8>, Error> {
    let Some(seed) = seed else { return Ok(data) };
    let plain = seed.cipher.open(&seed.key, &data).map(|(_, plain)| plain);
    plain.ok_or_else(|| Error::damaged(path, "meta.key does not open it"))
}

#[derive(Clone, Copy)]
enum Cipher {
    ChaCha,
    Aes,
}

impl Cipher {
    /// Nonce and plain text of what is sealed.
    fn open<'a>(self, key: &[u8], sealed: &'a [u8]) -> Option<(&'a [u8], Vec<u8>)> {
        match self {
            Cipher::ChaCha => {
                let (nonce, rest) = sealed.split_first_chunk::<24>()?;
                let aead = XChaCha20Poly1305::new_from_slice(key).ok()?;
                Some((nonce, aead.decrypt(nonce.into(), rest).ok()?))
            }
            Cipher::Aes => {
                let (nonce, rest) = sealed.split_first_chunk::<16>()?;
                let aead = AesGcm::<Aes256, U16>::new_from_slice(key).ok()?;
                Some((nonce, aead.decrypt(nonce.into(), rest).ok()?))
            }
        }
    }
}
