//! Random keys, which never appear in logs, and their digests. Servers store only the digests.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

/// A key of 256 random bits as text: letters, digits, `-` and `_`, so that it fits into URLs, cookies and protocol names.
#[derive(Clone)]
pub struct SessionKey(String);

impl fmt::Debug for SessionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(hidden)")
    }
}

impl SessionKey {
    /// Creates a key.
    ///
    /// # Errors
    /// Fails if the system provides no random numbers.
    pub fn random() -> Result<Self, String> {
        let mut bytes = [0; 32];
        SystemRandom::new().fill(&mut bytes).map_err(|_| "create a key: the system provides no random numbers".to_owned())?;
        Ok(Self(URL_SAFE_NO_PAD.encode(bytes)))
    }

    /// Uses the text that a browser has sent.
    #[must_use]
    pub fn given(text: &str) -> Self {
        Self(text.to_owned())
    }

    /// Returns the key itself. It must not be logged.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// Returns the digest to keep.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest(&SHA256, self.0.as_bytes()).as_ref());
        Digest(bytes)
    }
}

/// SHA-256 digest of a key.
#[derive(Debug, Clone, Copy)]
pub struct Digest(pub [u8; 32]);

impl PartialEq for Digest {
    /// Compares in constant time.
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().zip(other.0).fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
    }
}

impl Eq for Digest {}

/// The two keys of a session. Both are required.
#[derive(Debug, Clone)]
pub struct SessionCredentials {
    /// Value of the cookie.
    pub cookie: SessionKey,
    /// Key in the storage of the page.
    pub page: SessionKey,
}

impl SessionCredentials {
    /// Creates the keys of a new session.
    ///
    /// # Errors
    /// Fails as [`SessionKey::random`] does.
    pub fn random() -> Result<Self, String> {
        Ok(Self { cookie: SessionKey::random()?, page: SessionKey::random()? })
    }

    /// Returns the digests of the cookie and of the page key.
    #[must_use]
    pub fn digests(&self) -> [Digest; 2] {
        [self.cookie.digest(), self.page.digest()]
    }
}
