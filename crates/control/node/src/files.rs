//! The swarm state on this host's disk: `state.json`, `certificates/`, `raft/` and `worker/`. When it leaves, only `host.key`
//! and the backup of the last upgrade stay.
//!
//! `state.json` completes the attempt to join a swarm, and `worker/` exists only together with it. A directory with neither is incomplete
//! and is deleted. Only root can read the files with keys.
//!
//! The copies of `state.json` and of the root certificate are in `certificates/`, which each release deletes when the host leaves.

use std::io::Write;
use std::net::Ipv4Addr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use skep_types::control::AdvertiseFrom;
use skep_types::migrations::UPGRADE_BACKUP;
use skep_types::pace::Pace;
use skep_types::spec::{Availability, Role};
use skep_types::{ClusterId, NodeId};

const ROOT: &str = "swarm-root-ca.crt";
const KEYS: &str = "swarm-node.key";
const CHAIN: &str = "swarm-node.crt";
const HOST_KEY: &str = "host.key";
/// The version that last ran the manager. It is in `raft/`, so that each release deletes it together with the log.
const LOG_VERSION: &str = "version";
/// Max attempts to remove a directory. Only a late write makes one fail, and each task of the host has about one of those.
const REMOVALS: usize = 1000;

/// Content of `state.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeRecord {
    pub(crate) node: NodeId,
    pub(crate) cluster: ClusterId,
    pub(crate) role: Role,
    /// Listen address as `ip:port`.
    pub(crate) listen: String,
    /// Advertised address as `ip:port`.
    pub(crate) advertise: String,
    /// How the advertised address was chosen.
    #[serde(default)]
    pub(crate) advertise_from: AdvertiseFrom,
    pub(crate) data_path: Option<Ipv4Addr>,
    pub(crate) availability: Availability,
    /// Raft ID, which is new for each join.
    pub(crate) raft_id: u64,
    /// True after the manager has become a member of the raft group.
    pub(crate) raft_joined: bool,
    /// Known managers with node ID and `ip:port`.
    #[serde(default)]
    pub(crate) managers: Vec<(NodeId, String)>,
    /// Pace of the swarm when this node joined.
    #[serde(default)]
    pub(crate) pace: Pace,
    /// The host has had the address of its data path. Otherwise a router translates it.
    #[serde(default)]
    pub(crate) has_had_address: bool,
    /// The reason why this machine must not run as its node. Usually empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) refusal: String,
}

#[derive(Debug, Clone)]
pub(crate) struct NodeFiles(pub(crate) PathBuf);

fn write(path: &Path, bytes: &[u8], mode: u32) -> std::io::Result<()> {
    let tmp = path.with_extension("tmp");
    // An earlier attempt may have left a file with another mode.
    remove(&tmp)?;
    let mut f = std::fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(&tmp)?;
    f.write_all(bytes)?;
    f.sync_all()?;
    std::fs::rename(&tmp, path)?;
    path.parent().map_or(Ok(()), |d| std::fs::File::open(d)?.sync_all())
}

/// Reads a file. Errors contain its path.
fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    std::fs::read(path).map_err(|e| std::io::Error::new(e.kind(), format!("{}: {e}", path.display())))
}

/// Removes a file. Succeeds if it does not exist.
fn remove(path: &Path) -> std::io::Result<()> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Removes a directory, if it exists. A stopped agent or manager still completes the writes that it has begun, and these can add files.
fn remove_dir(path: &Path) -> std::io::Result<()> {
    for _ in 0..REMOVALS {
        match std::fs::remove_dir_all(path) {
            Err(e) if e.kind() == std::io::ErrorKind::DirectoryNotEmpty => {}
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            result => return result,
        }
    }
    Err(std::io::ErrorKind::DirectoryNotEmpty.into())
}

impl NodeFiles {
    pub(crate) fn state(&self) -> PathBuf {
        self.0.join("state.json")
    }

    fn certificates(&self) -> PathBuf {
        self.0.join("certificates")
    }

    pub(crate) fn raft(&self) -> PathBuf {
        self.0.join("raft")
    }

    pub(crate) fn worker(&self) -> PathBuf {
        self.0.join("worker")
    }

    pub(crate) fn key_file(&self) -> PathBuf {
        self.certificates().join(KEYS)
    }

    fn copy_of(&self, path: &Path) -> PathBuf {
        self.certificates().join(path.file_name().unwrap_or_default()).with_extension("copy")
    }

    fn write_with_copy(&self, path: &Path, bytes: &[u8], mode: u32) -> std::io::Result<()> {
        write(path, bytes, mode)?;
        self.refresh_copy(path, bytes);
        Ok(())
    }

    fn refresh_copy(&self, path: &Path, bytes: &[u8]) {
        let copy = self.copy_of(path);
        if !read(&copy).is_ok_and(|stored| stored == bytes) && write(&copy, bytes, 0o600).is_err() {
            // An outdated copy would be worse than none.
            let _ = std::fs::remove_file(copy);
        }
    }

    /// Reads a file. If it is damaged or missing, restores it from its copy and logs that.
    fn read_with_copy<T>(&self, path: &Path, mode: u32, parse: impl Fn(&[u8]) -> Result<T, String>) -> std::io::Result<T> {
        let load = |path: &Path| {
            let bytes = read(path)?;
            let value = parse(&bytes).map_err(|e| std::io::Error::other(format!("{} is damaged: {e}", path.display())))?;
            std::io::Result::Ok((value, bytes))
        };
        match load(path) {
            Ok((value, bytes)) => {
                self.refresh_copy(path, &bytes);
                Ok(value)
            }
            Err(error) => {
                let Ok((value, bytes)) = load(&self.copy_of(path)) else { return Err(error) };
                tracing::warn!(%error, "swarm: a damaged file was restored from its copy. Check the disk");
                // If this fails, the next start uses the copy again.
                let _ = write(path, &bytes, mode);
                Ok(value)
            }
        }
    }

    /// True if this host is in a swarm, even if its state is damaged.
    pub(crate) fn is_member(&self) -> bool {
        self.state().exists() || self.worker().exists()
    }

    /// Returns the stored state, or `None` if this host is not in a swarm.
    pub(crate) fn load(&self) -> std::io::Result<Option<NodeRecord>> {
        match self.read_with_copy(&self.state(), 0o600, |bytes| serde_json::from_slice(bytes).map_err(|e| e.to_string())) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound && !self.is_member() => Ok(None),
            result => result.map(Some),
        }
    }

    pub(crate) fn save(&self, d: &NodeRecord) -> std::io::Result<()> {
        self.write_with_copy(&self.state(), &serde_json::to_vec_pretty(d)?, 0o600)
    }

    pub(crate) fn root(&self) -> std::io::Result<String> {
        self.read_with_copy(&self.certificates().join(ROOT), 0o644, |bytes| {
            let pem = String::from_utf8_lossy(bytes).into_owned();
            skep_pki::certificates(&pem).map_err(|e| e.to_string())?;
            Ok(pem)
        })
    }

    pub(crate) fn save_root(&self, pem: &str) -> std::io::Result<()> {
        std::fs::create_dir_all(self.certificates())?;
        self.write_with_copy(&self.certificates().join(ROOT), pem.as_bytes(), 0o644)
    }

    /// Reads the key file, which may be encrypted.
    pub(crate) fn keys(&self) -> std::io::Result<Vec<u8>> {
        read(&self.key_file())
    }

    /// Writes the key file. The certificate is also stored separately for tools that check its age; Skep reads only the
    /// key file.
    pub(crate) fn save_keys(&self, bytes: &[u8], chain: &str) -> std::io::Result<()> {
        std::fs::create_dir_all(self.certificates())?;
        write(&self.key_file(), bytes, 0o600)?;
        write(&self.certificates().join(CHAIN), chain.as_bytes(), 0o644)
    }

    /// Reads the key of the host (PEM).
    pub(crate) fn host_key(&self) -> std::io::Result<String> {
        std::fs::read_to_string(self.0.join(HOST_KEY))
    }

    pub(crate) fn save_host_key(&self, pem: &str) -> std::io::Result<()> {
        write(&self.0.join(HOST_KEY), pem.as_bytes(), 0o600)
    }

    pub(crate) fn remove_host_key(&self) -> std::io::Result<()> {
        remove(&self.0.join(HOST_KEY))
    }

    /// True if the manager has already run with this version. Releases before 0.4.0 record none.
    pub(crate) fn has_current_log(&self) -> bool {
        read(&self.raft().join(LOG_VERSION)).is_ok_and(|version| version == env!("CARGO_PKG_VERSION").as_bytes())
    }

    pub(crate) fn mark_log_as_current(&self) -> std::io::Result<()> {
        write(&self.raft().join(LOG_VERSION), env!("CARGO_PKG_VERSION").as_bytes(), 0o600)
    }

    pub(crate) fn upgrade_backup(&self) -> PathBuf {
        self.0.join(UPGRADE_BACKUP)
    }

    pub(crate) fn save_upgrade_backup(&self, bytes: &[u8]) -> std::io::Result<()> {
        let path = self.upgrade_backup();
        // An incomplete copy has keys, and takes the space that a full disk lacks.
        write(&path, bytes, 0o600).inspect_err(|_| drop(remove(&path.with_extension("tmp"))))
    }

    pub(crate) fn remove_upgrade_backup(&self) -> std::io::Result<()> {
        remove(&self.upgrade_backup())
    }

    /// Removes all files of the swarm. The host is a member until the state file is gone. Missing files are ignored.
    pub(crate) fn wipe(&self) -> std::io::Result<()> {
        remove_dir(&self.worker())?;
        remove(&self.copy_of(&self.state()))?;
        remove(&self.state())?;
        remove_dir(&self.certificates())?;
        self.wipe_raft()
    }

    pub(crate) fn wipe_raft(&self) -> std::io::Result<()> {
        remove_dir(&self.raft())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_writes_do_not_prevent_the_removal() {
        for part in [NodeFiles::worker, NodeFiles::raft].repeat(10) {
            let root = tempfile::tempdir().unwrap();
            let files = NodeFiles(root.path().to_owned());
            let dir = part(&files);
            std::fs::create_dir(&dir).unwrap();
            let create = |number: usize| std::fs::File::create(dir.join(number.to_string())).map(drop);
            (0..200).try_for_each(create).unwrap();
            std::thread::scope(|scope| {
                // Fails when the directory is gone.
                scope.spawn(|| (200..700).try_for_each(create));
                files.wipe().unwrap();
            });
            assert!(!dir.exists());
        }
    }
}
