//! The unlock key of a swarm's managers: `SWMKEY-1-` and 32 bytes in base64. Only its [`std::fmt::Display`]
//! implementation prints it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use sha2::{Digest, Sha256};

use crate::PkiError;

const PREFIX: &str = "SWMKEY-1-";
/// Min length of the key in a key file, in characters. It must be random, because nothing slows down guessing.
const MIN_TEXT: usize = 32;

/// The key that encrypts a manager's secrets on disk.
#[derive(Clone, PartialEq, Eq)]
pub struct UnlockKey(pub(crate) [u8; 32]);

impl std::fmt::Debug for UnlockKey {
    /// Omits the key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("UnlockKey")
    }
}

impl std::fmt::Display for UnlockKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{PREFIX}{}", STANDARD_NO_PAD.encode(self.0))
    }
}

impl UnlockKey {
    /// Creates a key from 32 random bytes.
    #[must_use]
    pub fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Parses a key that an operator entered.
    ///
    /// # Errors
    /// Returns [`PkiError::UnlockKey`] if the text is invalid.
    pub fn parse(text: &str) -> Result<Self, PkiError> {
        let digits = text.trim().strip_prefix(PREFIX).ok_or(PkiError::UnlockKey)?;
        let bytes = STANDARD_NO_PAD.decode(digits).map_err(|_| PkiError::UnlockKey)?;
        bytes.try_into().map(Self).map_err(|_| PkiError::UnlockKey)
    }

    /// Returns the key for a backup of a swarm: an unlock key, or one that is derived from the key in a key file. White space is ignored.
    ///
    /// # Errors
    /// Returns [`PkiError::UnlockKey`] for a malformed unlock key, and for a short text.
    pub fn for_backup(text: &str) -> Result<Self, PkiError> {
        let text: String = text.split_whitespace().collect();
        if text.starts_with(PREFIX) || text.len() < MIN_TEXT {
            return Self::parse(&text);
        }
        Ok(Self(Sha256::new_with_prefix("skep swarm backup ").chain_update(text).finalize().into()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn key_for_a_backup_is_an_unlock_key_or_a_long_text() {
        let (unlock, text) = (UnlockKey::new([7; 32]), "0123456789abcdef");
        assert_eq!(UnlockKey::for_backup(&unlock.to_string()), Ok(unlock));
        assert_eq!(UnlockKey::for_backup(&format!("{text}\n{text}")).unwrap(), UnlockKey::for_backup(&text.repeat(2)).unwrap());
        assert!(UnlockKey::for_backup(text).is_err() && UnlockKey::for_backup(&format!("{PREFIX}{text}{text}")).is_err());
    }

    #[test]
    fn unlock_key_has_docker_format() {
        let k = UnlockKey::new([0xfb; 32]);
        let text = k.to_string();
        assert_eq!(text.len(), 9 + 43);
        assert!(text.starts_with("SWMKEY-1-") && !text.contains('='));
        assert_eq!(UnlockKey::parse(&format!(" {text}\n")).unwrap(), k);
        for n in 0..text.len() {
            assert_eq!(UnlockKey::parse(&text[..n]), Err(PkiError::UnlockKey));
        }
        assert_eq!(UnlockKey::parse(&format!("{text}A")), Err(PkiError::UnlockKey));
        assert!(!format!("{k:?}").contains("+/"));
    }
}
