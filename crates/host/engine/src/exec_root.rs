//! The exec root (`/run/skep`): its directories, and their repair while containers run.
//!
//! Clean-up programs and administrators delete files below `/run`. The containers keep running, but without the sockets of
//! their shims, no client could attach to them, and the next daemon would consider them ended.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use skep_host_api::runtime::Runtime;
use skep_host_api::shim::SOCKET_FILE;

use crate::container::Container;
use crate::shim_client::ShimConnection;
use crate::{Engine, EngineConfig};

/// Interval between two checks. Each of them looks at one file for each running container.
const CHECK: Duration = Duration::from_secs(5);
/// Time for a shim to listen again, before the request is repeated: a shim misses a signal that arrives just before it begins
/// to wait.
const REVIVAL: Duration = Duration::from_millis(500);
/// Number of requests to a shim.
const ATTEMPTS: u32 = 4;
/// Interval of the attempts to connect to its socket.
const POLL: Duration = Duration::from_millis(10);

/// Creates the directories of the engine. Only the daemon may access shim sockets and container files.
///
/// # Errors
/// The directory that cannot be used, and the reason.
pub(crate) fn make_dirs(config: &EngineConfig) -> Result<(), (PathBuf, std::io::Error)> {
    for dir in [config.data_root.join("containers"), config.exec_root.join("c"), config.exec_root.join("rt")] {
        let closed = || std::fs::set_permissions(&dir, std::fs::Permissions::from_mode(0o700));
        std::fs::create_dir_all(&dir).and_then(|()| closed()).map_err(|e| (dir, e))?;
    }
    Ok(())
}

/// Connects to the shim of a container that is recorded as running. If its socket was deleted, the shim creates it again.
pub(crate) async fn reach_shim(runtime: &Arc<dyn Runtime>, container: &Container) -> Option<ShimConnection> {
    if let Ok(connection) = ShimConnection::open(&container.bundle).await {
        return Some(connection);
    }
    let connected = async {
        loop {
            match ShimConnection::open(&container.bundle).await {
                Ok(connection) => return connection,
                Err(_) => tokio::time::sleep(POLL).await,
            }
        }
    };
    let mut connected = std::pin::pin!(connected);
    for _ in 0..ATTEMPTS {
        if !runtime.revive(&container.bundle, container.info().pid) {
            return None;
        }
        if let Ok(connection) = tokio::time::timeout(REVIVAL, connected.as_mut()).await {
            return Some(connection);
        }
    }
    None
}

impl Engine {
    /// Restores deleted parts of the exec root until the engine is dropped.
    pub(crate) async fn watch_exec_root(engine: Weak<Self>) {
        loop {
            tokio::time::sleep(CHECK).await;
            let Some(engine) = engine.upgrade() else { return };
            engine.restore_exec_root().await;
        }
    }

    async fn restore_exec_root(&self) {
        let is_cut_off = |container: &Arc<Container>| container.is_running() && !container.bundle.join(SOCKET_FILE).exists();
        let lost: Vec<Arc<Container>> = self.containers().into_iter().filter(is_cut_off).collect();
        let root = &self.config.exec_root;
        if lost.is_empty() && root.join("c").exists() {
            return;
        }
        if let Err((dir, error)) = make_dirs(&self.config).and_then(|()| self.keep_cgroup_parent(root)) {
            tracing::warn!(dir = %dir.display(), %error, "deleted files of the exec root could not be restored");
            return;
        }
        for container in lost {
            // A container that has just ended has no socket either.
            if reach_shim(&self.runtime, &container).await.is_some() {
                tracing::warn!(container = %container.id, "files in {} were deleted: restored those of a container", root.display());
            }
        }
    }

    /// Stores the parent of the containers' cgroups, which must be the same for the next daemon.
    fn keep_cgroup_parent(&self, root: &Path) -> Result<(), (PathBuf, std::io::Error)> {
        let file = root.join("cgroup-parent");
        if file.exists() { Ok(()) } else { std::fs::write(&file, &self.config.cgroup_parent).map_err(|e| (file, e)) }
    }
}
