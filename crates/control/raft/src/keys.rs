//! Keys and encryption for data on disk. Keys must never appear in logs or error texts.
//!
//! Everything is encrypted with XChaCha20-Poly1305. The position of each piece is authenticated as well, so that pieces
//! cannot be moved, removed from the middle, or copied from another file.

use std::fmt;

use chacha20poly1305::aead::inout::InOutBuf;
use chacha20poly1305::{AeadInOut, KeyInit, Tag, XChaCha20Poly1305, XNonce};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

/// Length of a nonce in bytes.
pub(crate) const NONCE: usize = 24;
/// Number of bytes that encryption adds.
pub(crate) const TAG: usize = 16;

/// Id of a key: the first 8 bytes of its SHA-256 hash. It does not reveal the key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(pub [u8; 8]);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|b| write!(f, "{b:02x}"))
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A 32-byte key. It is overwritten in memory when dropped, and `Debug` shows only its id.
#[derive(Clone)]
pub struct LogKey(Zeroizing<[u8; 32]>);

impl LogKey {
    /// Creates a key from these bytes, which must come from a secure random source.
    #[must_use]
    pub fn new(bytes: [u8; 32]) -> Self {
        Self(Zeroizing::new(bytes))
    }

    /// Returns the id of the key.
    #[must_use]
    pub fn id(&self) -> KeyId {
        let hash = Sha256::digest(&self.0[..]);
        let mut id = [0; 8];
        id.copy_from_slice(&hash[..8]);
        KeyId(id)
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new((&*self.0).into())
    }

    /// Encrypts `bytes[from..]` in place and appends the authentication tag. `position` is authenticated but not
    /// stored.
    pub(crate) fn seal(&self, nonce: &[u8; NONCE], position: &[u8], bytes: &mut Vec<u8>, from: usize) -> std::io::Result<()> {
        let nonce: &XNonce = nonce.into();
        let tag = self
            .cipher()
            .encrypt_inout_detached(nonce, position, InOutBuf::from(&mut bytes[from..]))
            .map_err(|_| std::io::Error::other("too long to be encrypted"))?;
        bytes.extend_from_slice(&tag);
        Ok(())
    }

    /// Decrypts the output of [`LogKey::seal`]. `None` if the data is damaged or belongs to another key, nonce or
    /// position.
    pub(crate) fn open(&self, nonce: &[u8; NONCE], position: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (body, tag) = sealed.split_at_checked(sealed.len().checked_sub(TAG)?)?;
        let (nonce, tag): (&XNonce, &Tag) = (nonce.into(), tag.try_into().ok()?);
        let mut out = body.to_vec();
        self.cipher().decrypt_inout_detached(nonce, position, InOutBuf::from(&mut out[..]), tag).ok()?;
        Some(out)
    }
}

impl fmt::Debug for LogKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id())
    }
}

/// The key for new data, and older keys that existing files may still need.
#[derive(Debug, Clone)]
pub struct KeyRing {
    /// Key for reading and writing.
    pub current: LogKey,
    /// Keys for reading only. Callers can drop the keys that [`crate::Raft::keys_in_use`] does not return.
    pub older: Vec<LogKey>,
}

impl KeyRing {
    /// Creates a key ring with a single key.
    #[must_use]
    pub fn new(current: LogKey) -> Self {
        Self { current, older: Vec::new() }
    }

    /// Returns the key with this id.
    pub(crate) fn get(&self, id: KeyId) -> Option<&LogKey> {
        std::iter::once(&self.current).chain(&self.older).find(|k| k.id() == id)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn sealed_data_opens_only_at_its_position() {
        let (key, other) = (LogKey::new([1; 32]), LogKey::new([2; 32]));
        let mut bytes = b"head|secret".to_vec();
        key.seal(&[9; NONCE], b"here", &mut bytes, 5).unwrap();
        assert_eq!(&bytes[..5], b"head|");
        assert!(!bytes.windows(6).any(|w| w == b"secret"));
        assert_eq!(key.open(&[9; NONCE], b"here", &bytes[5..]).unwrap(), b"secret");
        assert!(key.open(&[9; NONCE], b"there", &bytes[5..]).is_none());
        assert!(key.open(&[8; NONCE], b"here", &bytes[5..]).is_none());
        assert!(other.open(&[9; NONCE], b"here", &bytes[5..]).is_none());
        assert!(key.open(&[9; NONCE], b"here", &bytes[5..9]).is_none());
    }

    #[test]
    fn debug_output_hides_keys() {
        let ring = KeyRing::new(LogKey::new([0xab; 32]));
        let shown = format!("{ring:?}");
        assert!(!shown.to_lowercase().contains("abab") && !shown.contains("171"), "{shown}");
        assert!(shown.contains(&ring.current.id().to_string()));
    }
}
