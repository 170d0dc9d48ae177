//! The unlock key of a swarm's managers: `SWMKEY-1-` and 32 bytes in base64. Only its [`std::fmt::Display`]
//! implementation prints it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use crate::PkiError;

const PREFIX: &str = "SWMKEY-1-";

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
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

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
