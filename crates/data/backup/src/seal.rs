//! Compression and encryption. Each object has a key of its own, so no nonce is used twice.

use std::io::{self, Read};

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Prk, Salt};
use flate2::read::DeflateDecoder;

use crate::damaged;

/// Minimum length of a key in characters: 32 digits of hexadecimal text are 128 random bits.
const MIN_KEY: usize = 32;

/// The first byte of a part says how the rest is compressed. Format 1 has used Deflate.
const PLAIN: u8 = 0;
const DEFLATE: u8 = 1;
const ZSTD: u8 = 2;
/// Level of the compression.
const LEVEL: i32 = 1;

/// The key of all objects of a volume.
#[derive(Debug, Clone)]
pub(crate) struct MasterKey(Prk);

fn failed(what: &str) -> io::Error {
    io::Error::other(format!("{what} failed"))
}

impl MasterKey {
    /// Derives the key from the text of a key file.
    ///
    /// # Errors
    /// The text is too short. It is not a password, which would need a slow function.
    pub(crate) fn new(text: &str, salt: &[u8]) -> io::Result<Self> {
        let text = text.trim();
        if text.len() < MIN_KEY {
            let text = format!("the key has only {} characters: create one with 'openssl rand -hex 32'", text.len());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        Ok(Self(Salt::new(HKDF_SHA256, salt).extract(text.as_bytes())))
    }

    /// Returns bytes that only this key produces, so that a wrong key is recognised.
    pub(crate) fn check(&self) -> io::Result<[u8; 32]> {
        let mut check = [0; 32];
        let filled = self.0.expand(&[b"check"], HKDF_SHA256).and_then(|key| key.fill(&mut check));
        filled.map_err(|_| failed("deriving a key")).map(|()| check)
    }

    /// Returns the key of an object.
    pub(crate) fn object(&self, name: &str) -> io::Result<ObjectKey> {
        let info = [b"object ", name.as_bytes()];
        let key = self.0.expand(&info, &CHACHA20_POLY1305).map_err(|_| failed("deriving a key"))?;
        Ok(ObjectKey(LessSafeKey::new(UnboundKey::from(key))))
    }
}

/// The key of an object.
#[derive(Debug)]
pub(crate) struct ObjectKey(LessSafeKey);

fn nonce(number: u32) -> Nonce {
    let mut bytes = [0; 12];
    bytes[8..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}

impl ObjectKey {
    /// Compresses and encrypts a part of the object. Each part has another number.
    pub(crate) fn seal(&self, number: u32, plain: &[u8]) -> io::Result<Vec<u8>> {
        let packed = zstd::bulk::compress(plain, LEVEL)?;
        let (kind, content) = if packed.len() < plain.len() { (ZSTD, packed.as_slice()) } else { (PLAIN, plain) };
        let mut out = Vec::with_capacity(1 + content.len() + CHACHA20_POLY1305.tag_len());
        out.push(kind);
        out.extend_from_slice(content);
        self.0.seal_in_place_append_tag(nonce(number), Aad::empty(), &mut out).map_err(|_| failed("encryption"))?;
        Ok(out)
    }

    /// Reverses [`seal`](Self::seal). `name` is that of the object, for errors.
    pub(crate) fn open(&self, number: u32, sealed: &[u8], max: usize, name: &str) -> io::Result<Vec<u8>> {
        let mut bytes = sealed.to_vec();
        let text = "its content does not match its key";
        let plain = self.0.open_in_place(nonce(number), Aad::empty(), &mut bytes).map_err(|_| damaged(name, text))?;
        let mut out = Vec::new();
        match plain.split_first() {
            Some((&PLAIN, plain)) => out.extend_from_slice(plain),
            Some((&DEFLATE, packed)) => {
                DeflateDecoder::new(packed).take(max as u64 + 1).read_to_end(&mut out).map_err(|e| damaged(name, e))?;
            }
            Some((&ZSTD, packed)) => {
                let size = zstd::zstd_safe::get_frame_content_size(packed).ok().flatten().unwrap_or(0).min(max as u64);
                out = zstd::bulk::decompress(packed, size as usize).map_err(|e| damaged(name, e))?;
            }
            _ => return Err(damaged(name, "unknown compression")),
        }
        if out.len() > max { Err(damaged(name, "it is too large")) } else { Ok(out) }
    }
}
