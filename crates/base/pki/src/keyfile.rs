//! The file with a node's secrets: its certificate with the private key, and the keys of its raft data.
//!
//! With an unlock key, each secret is encrypted separately (XChaCha20-Poly1305). Without one, the secrets are plain and
//! only the file mode protects them. The certificate and its key are in the same file, so that a crash cannot leave
//! them inconsistent.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{Key, XChaCha20Poly1305, XNonce};
use serde::{Deserialize, Serialize};
use skep_types::Secret;

use crate::UnlockKey;

const FORMAT: u32 = 1;
const NONCE: usize = 24;

/// Encryption key of the raft log and its snapshots.
#[derive(Clone, PartialEq, Eq)]
pub struct DataKey(pub [u8; 32]);

impl std::fmt::Debug for DataKey {
    /// Omits the key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DataKey")
    }
}

/// Content of the key file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyFile {
    /// Certificate chain of the node (PEM).
    pub chain: String,
    /// Private key of the certificate (PEM).
    pub key: Secret,
    /// Keys of the raft data, starting with the current one. Empty on workers.
    pub data_keys: Vec<DataKey>,
    /// Version of the cluster object that contained the unlock key. While a manager catches up after its start, it sees
    /// older versions, which must not replace this one.
    pub seal_version: u64,
}

/// Reason why a key file cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyFileError {
    /// The file is encrypted and no key was given.
    #[error("the keys are encrypted: the unlock key is required")]
    Locked,
    /// The file is encrypted with another key.
    #[error("wrong unlock key")]
    WrongKey,
    /// The file is damaged or not a key file.
    #[error("read key file: {0}")]
    Damaged(String),
}

#[derive(Serialize, Deserialize)]
struct KeyFileContent {
    format: u32,
    sealed: bool,
    chain: String,
    key: String,
    #[serde(default)]
    data_keys: Vec<String>,
    #[serde(default)]
    seal_version: u64,
}

/// Returns the context that an encrypted secret is bound to, so that secrets cannot be swapped.
fn place(what: &str) -> String {
    format!("skep key file {FORMAT} {what}")
}

pub(crate) fn seal(kek: &UnlockKey, nonce: [u8; NONCE], what: &str, plain: &[u8]) -> Vec<u8> {
    let cipher = XChaCha20Poly1305::new(&Key::from(kek.0));
    let place = place(what);
    let payload = Payload { msg: plain, aad: place.as_bytes() };
    // Fails only for more than 256 GiB. An empty text cannot be decrypted.
    let sealed = cipher.encrypt(&XNonce::from(nonce), payload).unwrap_or_default();
    [nonce.as_slice(), &sealed].concat()
}

pub(crate) fn open(kek: &UnlockKey, what: &str, sealed: &[u8]) -> Result<Vec<u8>, KeyFileError> {
    let damaged = || KeyFileError::Damaged(format!("{what} is too short"));
    let (nonce, rest) = sealed.split_first_chunk::<NONCE>().ok_or_else(damaged)?;
    let place = place(what);
    let payload = Payload { msg: rest, aad: place.as_bytes() };
    XChaCha20Poly1305::new(&Key::from(kek.0)).decrypt(&XNonce::from(*nonce), payload).map_err(|_| KeyFileError::WrongKey)
}

impl KeyFile {
    /// Encodes the file and encrypts it if `kek` is given. `nonce` returns 24 random bytes per call.
    #[must_use]
    pub fn encode(&self, kek: Option<&UnlockKey>, mut nonce: impl FnMut() -> [u8; NONCE]) -> Vec<u8> {
        let mut text = |what: &str, plain: &[u8]| match kek {
            Some(kek) => STANDARD.encode(seal(kek, nonce(), what, plain)),
            None => STANDARD.encode(plain),
        };
        let form = KeyFileContent {
            format: FORMAT,
            sealed: kek.is_some(),
            chain: self.chain.clone(),
            key: text("key", self.key.as_bytes()),
            data_keys: self.data_keys.iter().enumerate().map(|(i, k)| text(&format!("data key {i}"), &k.0)).collect(),
            seal_version: self.seal_version,
        };
        // Cannot fail for strings and numbers. An empty file would be reported as damaged.
        serde_json::to_vec_pretty(&form).unwrap_or_default()
    }

    /// True if the file is encrypted with an unlock key.
    ///
    /// # Errors
    /// Returns [`KeyFileError::Damaged`] if it is not a key file.
    pub fn is_sealed(bytes: &[u8]) -> Result<bool, KeyFileError> {
        form(bytes).map(|f| f.sealed)
    }

    /// Decodes the file. An unencrypted file ignores the key.
    ///
    /// # Errors
    /// Returns [`KeyFileError`] if the file cannot be read.
    pub fn decode(bytes: &[u8], kek: Option<&UnlockKey>) -> Result<Self, KeyFileError> {
        let form = form(bytes)?;
        if form.sealed && kek.is_none() {
            return Err(KeyFileError::Locked);
        }
        let kek = if form.sealed { kek } else { None };
        let plain = |what: &str, text: &str| {
            let bytes = STANDARD.decode(text).map_err(|e| KeyFileError::Damaged(format!("{what}: {e}")))?;
            match kek {
                Some(kek) => open(kek, what, &bytes),
                None => Ok(bytes),
            }
        };
        let key = String::from_utf8(plain("key", &form.key)?).map_err(|e| KeyFileError::Damaged(e.to_string()))?;
        let data_key = |(i, text): (usize, &String)| {
            let what = format!("data key {i}");
            let bytes = plain(&what, text)?;
            bytes.try_into().map(DataKey).map_err(|_| KeyFileError::Damaged(format!("{what} has not 32 bytes")))
        };
        let data_keys = form.data_keys.iter().enumerate().map(data_key).collect::<Result<_, KeyFileError>>()?;
        Ok(Self { chain: form.chain, key: Secret(key), data_keys, seal_version: form.seal_version })
    }
}

fn form(bytes: &[u8]) -> Result<KeyFileContent, KeyFileError> {
    let form: KeyFileContent = serde_json::from_slice(bytes).map_err(|e| KeyFileError::Damaged(e.to_string()))?;
    if form.format == FORMAT {
        Ok(form)
    } else {
        Err(KeyFileError::Damaged(format!(
            "unsupported format {} (expected {FORMAT}): it may have been written by a newer version of Skep",
            form.format
        )))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use proptest::prelude::*;

    fn file() -> KeyFile {
        let data_keys = vec![DataKey([2; 32]), DataKey([1; 32])];
        KeyFile { chain: "CHAIN".into(), key: Secret("THE KEY".into()), data_keys, seal_version: 4 }
    }

    fn nonces() -> impl FnMut() -> [u8; 24] {
        let mut n = 0;
        move || {
            n += 1;
            [n; 24]
        }
    }

    #[test]
    fn encrypted_file_opens_only_with_its_key() {
        let kek = UnlockKey::new([9; 32]);
        let bytes = file().encode(Some(&kek), nonces());
        assert!(KeyFile::is_sealed(&bytes).unwrap());
        assert_eq!(KeyFile::decode(&bytes, Some(&kek)).unwrap(), file());
        assert_eq!(KeyFile::decode(&bytes, None), Err(KeyFileError::Locked));
        assert_eq!(KeyFile::decode(&bytes, Some(&UnlockKey::new([8; 32]))), Err(KeyFileError::WrongKey));
        let text = String::from_utf8(bytes).unwrap();
        for secret in [STANDARD.encode("THE KEY"), STANDARD.encode([1; 32]), STANDARD.encode([2; 32])] {
            assert!(!text.contains(&secret));
        }
        // The encrypted secrets cannot be swapped.
        let mut form: KeyFileContent = serde_json::from_str(&text).unwrap();
        form.data_keys.swap(0, 1);
        assert_eq!(KeyFile::decode(&serde_json::to_vec(&form).unwrap(), Some(&kek)), Err(KeyFileError::WrongKey));
    }

    #[test]
    fn plain_file_opens_with_any_key() {
        let bytes = file().encode(None, nonces());
        assert!(!KeyFile::is_sealed(&bytes).unwrap());
        assert_eq!(KeyFile::decode(&bytes, None).unwrap(), file());
        assert_eq!(KeyFile::decode(&bytes, Some(&UnlockKey::new([1; 32]))).unwrap(), file());
    }

    #[test]
    fn damaged_file_is_reported() {
        let kek = UnlockKey::new([9; 32]);
        let bytes = file().encode(Some(&kek), nonces());
        for n in 0..bytes.len() {
            assert!(KeyFile::decode(&bytes[..n], Some(&kek)).is_err());
        }
        let newer = String::from_utf8(bytes).unwrap().replace("\"format\": 1", "\"format\": 2");
        assert!(matches!(KeyFile::decode(newer.as_bytes(), Some(&kek)), Err(KeyFileError::Damaged(e)) if e.contains("newer")));
    }

    proptest! {
        #[test]
        fn garbage_never_panics(bytes in any::<Vec<u8>>()) {
            let _ = KeyFile::decode(&bytes, Some(&UnlockKey::new([0; 32])));
        }
    }
}
