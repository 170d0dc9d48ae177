//! The target of a move: receives files next to the volumes, and gets the image of the task.

use std::collections::BTreeMap;
use std::io::BufReader;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, TryLockError};

use skep_archive::pass::TreeReceiver;
use skep_engine::error::{Code, EngineError, Result, internal};
use skep_engine::volumes::VolumeStore;
use skep_types::moving::PassHeader;
use skep_types::spec::Labels;
use skep_types::sync::lock;
use skep_types::{MoveId, NodeId};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{ImageFetch, PieceReader};

/// A volume that is being received.
struct Volume {
    files: TreeReceiver,
    /// The latest pass was the last one, and is complete.
    is_complete: bool,
    labels: Labels,
}

/// A move to this host.
pub(super) struct Incoming {
    /// The only node that may send files.
    pub(super) from: NodeId,
    /// Name of this host. The other node reports errors of both.
    host: String,
    /// Time of the last order.
    pub(super) ordered: Mutex<Instant>,
    max_bytes: u64,
    /// Each volume is locked during its pass.
    volumes: BTreeMap<String, Mutex<Volume>>,
    pub(super) image: Arc<ImageFetch>,
}

impl Incoming {
    pub(super) fn new(store: &VolumeStore, id: MoveId, names: &[String], from: NodeId, max_bytes: u64, host: String) -> Self {
        let volume = |name: &String| {
            let files = TreeReceiver::new(store.received(id, name));
            (name.clone(), Mutex::new(Volume { files, is_complete: false, labels: Labels::new() }))
        };
        let (volumes, image) = (names.iter().map(volume).collect(), Arc::default());
        Self { from, host, ordered: Mutex::new(Instant::now()), max_bytes, volumes, image }
    }

    /// Applies a pass.
    pub(super) fn pass(&self, header: &PassHeader, bytes: mpsc::Receiver<Vec<u8>>) -> Result<Option<Vec<u8>>> {
        let refuse = |text: &str| EngineError::new(Code::FailedPrecondition, text);
        let volume = self.volumes.get(&header.volume).ok_or_else(|| refuse("the volume is not part of the move"))?;
        // After a lost connection, the previous pass may still be written.
        let mut volume = volume.try_lock().map_err(|_| refuse("the previous pass has not ended yet"))?;
        volume.is_complete = false;
        let mut input = BufReader::new(PieceReader::new(bytes));
        let digest = volume.files.apply(&mut input, self.max_bytes);
        let digest = digest.map_err(|e| internal(&format!("receive volume {} on {}", header.volume, self.host), e))?;
        volume.is_complete = header.is_last && digest.is_some();
        volume.labels.clone_from(&header.labels);
        Ok(digest.map(Vec::from))
    }

    /// Returns the labels that a volume has on the source.
    pub(super) fn labels(&self, name: &str) -> Labels {
        self.volumes.get(name).map(|volume| lock(volume).labels.clone()).unwrap_or_default()
    }

    /// True during a pass.
    pub(super) fn is_busy(&self) -> bool {
        self.volumes.values().any(|volume| matches!(volume.try_lock(), Err(TryLockError::WouldBlock)))
    }

    /// True if another move can continue with the received files.
    pub(super) fn is_usable(&self) -> bool {
        self.is_busy() || self.volumes.values().any(|volume| lock(volume).files.has_files())
    }

    /// Continues with the files of a cancelled move. `path` returns the new directory of a volume.
    pub(super) fn adopt(&self, old: &Self, path: impl Fn(&str) -> PathBuf) {
        for (name, volume) in &self.volumes {
            let Some(old) = old.volumes.get(name) else { continue };
            let to = path(name);
            let mut files = std::mem::replace(&mut lock(old).files, TreeReceiver::new(to.clone()));
            let moved = to.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| files.relocate(to));
            if files.has_files() && moved.is_ok() {
                lock(volume).files = files;
            }
        }
    }

    /// True if the last pass over each volume has arrived.
    pub(super) fn is_complete(&self) -> bool {
        self.volumes.values().all(|volume| volume.try_lock().is_ok_and(|volume| volume.is_complete))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn failed_pass_names_the_host_that_receives() {
        let root = tempfile::tempdir().expect("a directory");
        let store = VolumeStore::open(root.path()).expect("opened");
        let (id, volume) = (MoveId(1), "data".to_owned());
        let incoming = Incoming::new(&store, id, std::slice::from_ref(&volume), NodeId(1), 1 << 20, "node2".to_owned());
        let (sender, bytes) = mpsc::channel(1);
        sender.send(vec![0xff; 64]).await.expect("a receiver");
        drop(sender);
        let pass = move || incoming.pass(&PassHeader { id, volume, ..PassHeader::default() }, bytes);
        let error = tokio::task::spawn_blocking(pass).await.expect("no panic").expect_err("the pass is invalid");
        assert!(error.message.starts_with("receive volume data on node2: "), "{}", error.message);
    }
}
