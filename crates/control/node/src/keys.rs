//! This host's swarm keys and their storage. On a manager of a locked swarm, the file is encrypted with the unlock key;
//! otherwise it is plain.

use skep_manager::{KeyRing, LogKey};
use skep_pki::{DataKey, KeyFile, KeyFileError, UnlockKey};
use skep_types::Secret;
use skep_types::control::{ControlError, IssuedCertificate};
use skep_types::object::Version;
use skep_types::spec::Role;
use skep_wire::Credentials;

use crate::error::{JOIN_AGAIN, internal};
use crate::files::NodeFiles;

/// The decrypted keys.
#[derive(Debug, Clone)]
pub(crate) struct Keys {
    root: String,
    file: KeyFile,
    kek: Option<UnlockKey>,
}

/// Reason why the keys could not be opened.
#[derive(Debug)]
pub(crate) enum KeyError {
    /// The unlock key is required.
    Locked,
    /// The unlock key does not match.
    WrongKey,
    /// The files cannot be read.
    Failed(ControlError),
}

fn nonce() -> Result<impl FnMut() -> [u8; 24], ControlError> {
    // Random bytes plus a counter: each nonce of a file is unique, and files use different nonces.
    let mut first = [0; 24];
    getrandom::fill(&mut first).map_err(|e| internal("draw nonce", e))?;
    Ok(move || {
        first[0] = first[0].wrapping_add(1);
        first
    })
}

fn data_key() -> Result<DataKey, ControlError> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|e| internal("draw key", e))?;
    Ok(DataKey(bytes))
}

/// Parses the unlock key. Returns `None` if the text is empty.
fn unlock_key(text: &Secret) -> Result<Option<UnlockKey>, ControlError> {
    if text.is_empty() {
        return Ok(None);
    }
    UnlockKey::parse(text).map(Some).map_err(|e| internal("read the swarm's unlock key", e))
}

impl Keys {
    /// Creates the keys for a new certificate and its root.
    pub(crate) fn new(root: String, cert: &IssuedCertificate, key: String) -> Result<Self, ControlError> {
        let mut keys = Self { root, file: KeyFile::default(), kek: None };
        keys.set_certificate(cert, key)?;
        Ok(keys)
    }

    /// Reads the keys from disk.
    pub(crate) fn open(files: &NodeFiles, kek: Option<&UnlockKey>) -> Result<Self, KeyError> {
        let failed = |cause: &dyn std::fmt::Display| {
            KeyError::Failed(internal("read keys of the swarm", format!("{cause}. Put the file back, or {JOIN_AGAIN}")))
        };
        let damaged = |cause: KeyFileError| failed(&format!("{}: {cause}", files.key_file().display()));
        let bytes = files.keys().map_err(|e| failed(&e))?;
        let file = KeyFile::decode(&bytes, kek).map_err(|e| match e {
            KeyFileError::Locked => KeyError::Locked,
            KeyFileError::WrongKey => KeyError::WrongKey,
            e @ KeyFileError::Damaged(_) => damaged(e),
        })?;
        let sealed = KeyFile::is_sealed(&bytes).map_err(damaged)?;
        let root = files.root().map_err(|e| {
            KeyError::Failed(internal(
                "read keys of the swarm",
                format!("{e}. Copy the file from another node, and restart the daemon"),
            ))
        })?;
        Ok(Self { root, file, kek: kek.filter(|_| sealed).cloned() })
    }

    /// Replaces the certificate and its key. A worker's keys are not encrypted, and it has no key for a raft log.
    fn set_certificate(&mut self, cert: &IssuedCertificate, key: String) -> Result<(), ControlError> {
        self.file.chain.clone_from(&cert.chain);
        self.file.key = Secret(key);
        if cert.role == Role::Worker {
            self.kek = None;
            self.file.data_keys.clear();
            self.file.seal_version = 0;
            return Ok(());
        }
        if self.file.data_keys.is_empty() {
            self.file.data_keys.push(data_key()?);
        }
        if cert.unlock_version.0 > self.file.seal_version {
            self.kek = unlock_key(&cert.unlock_key)?;
            self.file.seal_version = cert.unlock_version.0;
        }
        Ok(())
    }

    /// Returns the keys with another certificate and private key.
    pub(crate) fn renewed(&self, cert: &IssuedCertificate, key: String) -> Result<Self, ControlError> {
        let mut keys = self.clone();
        keys.set_certificate(cert, key)?;
        Ok(keys)
    }

    /// Returns the keys with another root certificate.
    pub(crate) fn with_root(&self, pem: String) -> Self {
        Self { root: pem, ..self.clone() }
    }

    /// Returns the keys encrypted for this version of the cluster, or `None` if nothing changes or the keys belong to a
    /// newer version.
    pub(crate) fn resealed(&self, unlock: &Secret, version: Version) -> Result<Option<Self>, ControlError> {
        if version.0 <= self.file.seal_version {
            return Ok(None);
        }
        let kek = unlock_key(unlock)?;
        if kek == self.kek {
            return Ok(None);
        }
        let mut keys = self.clone();
        keys.kek = kek;
        keys.file.seal_version = version.0;
        // The previous key may have been stored unencrypted.
        keys.file.data_keys.insert(0, data_key()?);
        Ok(Some(keys))
    }

    /// Returns the keys of the raft log: the current one, and older ones that parts of the log may still use.
    pub(crate) fn ring(&self) -> Result<KeyRing, ControlError> {
        let mut all = self.file.data_keys.iter().map(|k| LogKey::new(k.0));
        let current = all.next().ok_or_else(|| internal("read keys of the swarm", "the key for the raft log is missing"))?;
        Ok(KeyRing { current, older: all.collect() })
    }

    /// Returns the keys without the older raft keys, after the whole log has been encrypted with `current`.
    pub(crate) fn with_only(&self, current: &LogKey) -> Self {
        let mut keys = self.clone();
        keys.file.data_keys.retain(|k| LogKey::new(k.0).id() == current.id());
        keys
    }

    /// Writes the keys to disk.
    pub(crate) fn save(&self, files: &NodeFiles) -> Result<(), ControlError> {
        let bytes = self.file.encode(self.kek.as_ref(), nonce()?);
        let write = || {
            files.save_root(&self.root)?;
            files.save_keys(&bytes, &self.file.chain)
        };
        write().map_err(|e| internal("write keys of the swarm", e))
    }

    /// Returns the credentials for TLS connections.
    pub(crate) fn credentials(&self) -> Credentials {
        Credentials { root: self.root.clone(), chain: self.file.chain.clone(), key: self.file.key.0.clone() }
    }

    /// Returns the trusted root certificate (PEM).
    pub(crate) fn root(&self) -> &str {
        &self.root
    }

    /// True if there is no key for a raft log.
    pub(crate) fn is_of_worker(&self) -> bool {
        self.file.data_keys.is_empty()
    }

    /// Returns the key that encrypts the key file.
    pub(crate) fn unlock_key(&self) -> Option<&UnlockKey> {
        self.kek.as_ref()
    }

    /// Returns the certificate chain (PEM).
    pub(crate) fn chain(&self) -> &str {
        &self.file.chain
    }

    /// Returns the certificate's private key (PEM).
    pub(crate) fn key(&self) -> &str {
        &self.file.key
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use skep_types::{ClusterId, NodeId, Time};

    fn cert(role: Role, unlock: &str, version: u64) -> IssuedCertificate {
        IssuedCertificate {
            node: NodeId(1),
            cluster: ClusterId(1),
            role,
            chain: "CHAIN".into(),
            issued_at: Time(1),
            unlock_key: Secret(unlock.into()),
            unlock_version: Version(version),
            pace: Default::default(),
        }
    }

    #[test]
    fn manager_keys_are_encrypted_from_first_write_and_worker_keys_never() {
        let dir = tempfile::TempDir::new().unwrap();
        let files = NodeFiles(dir.path().to_path_buf());
        let kek = UnlockKey::new([3; 32]);
        let root = skep_pki::RootCa::create(std::time::SystemTime::now()).unwrap();
        let keys = Keys::new(root.cert_pem().into(), &cert(Role::Manager, &kek.to_string(), 5), "THE KEY".into()).unwrap();
        keys.save(&files).unwrap();
        assert!(matches!(Keys::open(&files, None), Err(KeyError::Locked)));
        assert!(matches!(Keys::open(&files, Some(&UnlockKey::new([4; 32]))), Err(KeyError::WrongKey)));
        let back = Keys::open(&files, Some(&kek)).unwrap();
        assert_eq!((back.key(), back.chain(), back.root()), ("THE KEY", "CHAIN", root.cert_pem()));
        // While catching up, a manager sees older versions of the cluster, which must not change the keys.
        assert!(back.resealed(&Secret::default(), Version(5)).unwrap().is_none());
        assert!(back.resealed(&Secret(kek.to_string()), Version(6)).unwrap().is_none());
        back.resealed(&Secret::default(), Version(6)).unwrap().unwrap().save(&files).unwrap();
        assert_eq!(Keys::open(&files, None).unwrap().key(), "THE KEY");

        keys.save(&files).unwrap();
        keys.renewed(&cert(Role::Worker, "", 9), "OTHER".into()).unwrap().save(&files).unwrap();
        assert_eq!(Keys::open(&files, None).unwrap().key(), "OTHER");
    }
}
