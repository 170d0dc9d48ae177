//! Join tokens: `SWMTKN-1-<digest of the root, 50 digits>-<secret, 25 digits>`. Errors do not reveal which part of a
//! token is wrong.

use sha2::{Digest, Sha256};

use crate::{PkiError, base36, certificates};

const PREFIX: &str = "SWMTKN-1-";
const FIPS_PREFIX: &str = "SWMTKN-2-";
const DIGEST_DIGITS: usize = 50;
const SECRET_DIGITS: usize = 25;

/// A join token.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    digest: [u8; 32],
    secret: [u8; 16],
}

impl std::fmt::Debug for JoinToken {
    /// Shows only the digest, because the secret must not appear in logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "JoinToken({})", hex::encode(self.digest))
    }
}

impl std::fmt::Display for JoinToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let digest = base36::encode(&self.digest, DIGEST_DIGITS);
        write!(f, "{PREFIX}{digest}-{}", base36::encode(&self.secret, SECRET_DIGITS))
    }
}

impl JoinToken {
    /// Creates a token for the swarm with this root certificate. `secret` must be random.
    ///
    /// # Errors
    /// Returns [`PkiError::Parse`] if `root_pem` is not exactly one certificate.
    pub fn new(root_pem: &str, secret: [u8; 16]) -> Result<Self, PkiError> {
        Ok(Self { digest: root_digest(root_pem)?, secret })
    }

    /// Parses a token.
    ///
    /// # Errors
    /// Returns [`PkiError::FipsToken`] for a token of a swarm in FIPS mode and [`PkiError::Token`] for any other
    /// invalid text.
    pub fn parse(text: &str) -> Result<Self, PkiError> {
        if text.trim().starts_with(FIPS_PREFIX) {
            return Err(PkiError::FipsToken);
        }
        let (digest, secret) = text.trim().strip_prefix(PREFIX).and_then(|t| t.split_once('-')).ok_or(PkiError::Token)?;
        if digest.len() != DIGEST_DIGITS || secret.len() != SECRET_DIGITS {
            return Err(PkiError::Token);
        }
        let digest = base36::decode(digest).ok_or(PkiError::Token)?;
        let secret = base36::decode(secret).ok_or(PkiError::Token)?;
        Ok(Self { digest, secret })
    }

    /// Checks that a root certificate from an unverified server matches this token.
    ///
    /// # Errors
    /// Returns [`PkiError::Fingerprint`], or [`PkiError::Parse`] if it is not exactly one certificate.
    pub fn check_root(&self, root_pem: &str) -> Result<(), PkiError> {
        if root_digest(root_pem)? == self.digest {
            Ok(())
        } else {
            Err(PkiError::Fingerprint { expected: hex::encode(self.digest) })
        }
    }
}

/// Returns the SHA-256 of the certificate in `root_pem`. Several certificates are rejected, so that no unchecked one is
/// trusted.
///
/// # Errors
/// Returns [`PkiError::Parse`] if the text is not exactly one certificate.
pub fn root_digest(root_pem: &str) -> Result<[u8; 32], PkiError> {
    let certs = certificates(root_pem)?;
    let [cert] = certs.as_slice() else {
        return Err(PkiError::Parse { what: "root certificate", cause: "expected exactly one certificate".into() });
    };
    Ok(Sha256::digest(cert.as_ref()).into())
}

/// Returns the SHA-256 of a token's text. Tokens contain 128 random bits, so they cannot be guessed from it.
#[must_use]
pub fn token_digest(text: &str) -> [u8; 32] {
    Sha256::digest(text).into()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::RootCa;
    use proptest::prelude::*;
    use std::time::SystemTime;

    #[test]
    fn token_round_trips_and_matches_its_root() {
        let (a, b) = (RootCa::create(SystemTime::now()).unwrap(), RootCa::create(SystemTime::now()).unwrap());
        let t = JoinToken::new(a.cert_pem(), [255; 16]).unwrap();
        let text = t.to_string();
        assert_eq!(text.len(), 9 + 50 + 1 + 25);
        let back = JoinToken::parse(&text).unwrap();
        assert_eq!(back, t);
        back.check_root(a.cert_pem()).unwrap();
        let e = back.check_root(b.cert_pem()).unwrap_err().to_string();
        assert!(e.starts_with("remote CA does not match fingerprint. Expected: "), "{e}");
        assert!(back.check_root(&format!("{}{}", a.cert_pem(), b.cert_pem())).is_err());
    }

    #[test]
    fn truncated_tokens_are_rejected() {
        let root = RootCa::create(SystemTime::now()).unwrap();
        let text = JoinToken::new(root.cert_pem(), [7; 16]).unwrap().to_string();
        for n in 0..text.len() {
            assert!(JoinToken::parse(&text[..n]).is_err());
        }
        assert!(JoinToken::parse(&text.to_uppercase()).is_err());
        assert_eq!(JoinToken::parse(&text.replace("-1-", "-2-1-")), Err(PkiError::FipsToken));
        assert!(JoinToken::parse(&text.replace('-', "_")).is_err());
    }

    proptest! {
        #[test]
        fn garbage_never_panics(text in "(SWMTKN-1-)?[0-9a-z-]{0,90}|.*") {
            let _ = JoinToken::parse(&text);
        }

        #[test]
        fn base36_round_trips(bytes in any::<[u8; 32]>()) {
            prop_assert_eq!(base36::decode::<32>(&base36::encode(&bytes, 50)), Some(bytes));
        }
    }
}
