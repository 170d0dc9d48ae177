//! PID and IPC namespaces that a container shares with the host or with another container.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use skep_host_api::shim::VolumeMount;
use skep_types::container::{ContainerState, HostConfig};
use skep_types::sharing::other_container;
use skep_types::volume::Filesystem;

use super::Container;
use crate::Engine;
use crate::error::{EngineError, Result, conflict, internal, invalid};
use crate::oci::{Namespace, Namespaces, SHM_SIZE, Shm};

/// Name of the directory in the bundle on which a shareable `/dev/shm` is mounted.
const SHM_DIR: &str = "shm";

/// The namespaces of a container, and the mount that provides a shared `/dev/shm`.
pub(super) struct JoinedNamespaces {
    pub(super) namespaces: Namespaces,
    pub(super) shm: Option<VolumeMount>,
}

impl Engine {
    /// Determines the namespaces of a container that is about to start.
    ///
    /// # Errors
    /// 500 if a namespace of another container cannot be joined.
    pub(super) fn joined(&self, container: &Container, host: &HostConfig) -> Result<JoinedNamespaces> {
        let pid = match host.sharing.pid.as_str() {
            "" => Namespace::Own,
            "host" => Namespace::Host,
            mode => {
                let other = self.running(other_container(mode).unwrap_or(mode));
                let failed = |e: EngineError| internal("failed to join PID namespace", e.message);
                Namespace::Of(other.map_err(failed)?.info().pid)
            }
        };
        let (ipc, shm) =
            self.ipc(container, host, &container.bundle).map_err(|e| internal("failed to join IPC namespace", e.message))?;
        let (shm, mount) = match shm {
            ShmSource::Own(shm) => (shm, None),
            ShmSource::Mounted(mount) => (Shm::Shared(mount.at.display().to_string()), Some(mount)),
        };
        Ok(JoinedNamespaces { namespaces: Namespaces { pid, ipc, uts_of_host: host.sharing.uts == "host", shm }, shm: mount })
    }

    /// Returns the IPC namespace of a container and the source of its `/dev/shm`. `bundle` is that of the container which starts.
    fn ipc(&self, container: &Container, host: &HostConfig, bundle: &Path) -> Result<(Namespace, ShmSource)> {
        let mode = host.ipc_mode.as_str();
        match mode {
            "host" => Ok((Namespace::Host, ShmSource::Own(Shm::Shared("/dev/shm".to_owned())))),
            "none" => Ok((Namespace::Own, ShmSource::Own(Shm::None))),
            "shareable" => {
                let size = if host.shm_size == 0 { SHM_SIZE } else { host.shm_size };
                let filesystem = Filesystem {
                    kind: "tmpfs".to_owned(),
                    device: "shm".to_owned(),
                    options: format!("nosuid,noexec,nodev,mode=1777,size={size}"),
                };
                let is_own = container.bundle == bundle;
                let lenders: Vec<PathBuf> = if is_own { Vec::new() } else { vec![container.bundle.clone()] };
                let mount = VolumeMount { name: SHM_DIR.to_owned(), at: container.bundle.join(SHM_DIR), filesystem, lenders };
                Ok((Namespace::Own, ShmSource::Mounted(mount)))
            }
            _ => {
                let Some(name) = other_container(mode) else { return Ok((Namespace::Own, ShmSource::Own(Shm::Private))) };
                let other = self.running(name)?;
                let info = other.info();
                if matches!(info.host.ipc_mode.as_str(), "" | "private" | "none") {
                    return Err(invalid(format!(
                        "can't join IPC of container {}: non-shareable IPC (hint: use IpcMode:shareable for the donor container)",
                        other.id
                    )));
                }
                let (namespace, source) = self.ipc(&other, &info.host, bundle)?;
                Ok((if namespace == Namespace::Host { namespace } else { Namespace::Of(info.pid) }, source))
            }
        }
    }

    /// Finds a container whose process is running.
    fn running(&self, name: &str) -> Result<Arc<Container>> {
        let other = self.find(name)?;
        match other.info().state {
            ContainerState::Running => Ok(other),
            ContainerState::Restarting => {
                Err(conflict(format!("container {} is restarting, wait until the container is running", other.id)))
            }
            _ => Err(conflict(format!("container {} is not running", other.id))),
        }
    }

    /// True if the container needs another one to run.
    pub(super) fn depends_on_container(host: &HostConfig) -> bool {
        let modes = [&host.network_mode, &host.ipc_mode, &host.sharing.pid];
        !host.sharing.links.is_empty() || modes.into_iter().any(|mode| other_container(mode).is_some())
    }
}

/// Source of `/dev/shm`.
enum ShmSource {
    Own(Shm),
    Mounted(VolumeMount),
}
