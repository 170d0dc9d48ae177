//! Changes the key for all data on disk. A key must be kept as long as any file needs it.

use crate::incoming::IncomingSnapshot;
use crate::{LogError, LogKey, OpenError, Raft};
use async_recursion::async_recursion as boxed;

impl Raft {
    /// Encrypts all new data with `key` and re-encrypts existing files. The old keys are needed until this function
    /// succeeds, even after an error or a crash.
    ///
    /// # Errors
    /// Returns [`OpenError::Log`] if the disk reports an error. The call can be repeated.
    #[boxed]
    pub async fn rotate_key(&self, key: LogKey) -> Result<(), OpenError> {
        let io = |source| LogError::Io { op: "re-encrypt", path: self.snapshots.storage.locate(""), source };
        // Start with the snapshot: if a snapshot is being written, it either is re-encrypted here or already uses the
        // new key.
        self.snapshots.rekey(key.clone()).await.map_err(io)?;
        self.log.rekey(key.clone()).await.map_err(io)?;
        // A snapshot may have been received with the old key in the meantime. If it is incomplete, its sender starts again.
        *self.incoming.lock().await = IncomingSnapshot::default();
        self.snapshots.rekey(key).await.map_err(io)?;
        let used = self.keys_in_use();
        self.snapshots.forget_keys(|k| used.contains(&k.id()));
        Ok(())
    }
}
