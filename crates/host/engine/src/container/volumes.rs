//! Mounts for volumes that are filesystems of their own, such as NFS.

use std::collections::BTreeSet;
use std::time::Duration;

use skep_host_api::shim::{MOUNT_FAILED, VolumeMount};
use skep_types::container::MountPoint;
use skep_types::volume::Filesystem;
use tokio::sync::OwnedMutexGuard;

use crate::Engine;
use crate::error::{Result, internal};

/// Time limit for resolving the name of a file server.
const RESOLVE_LIMIT: Duration = Duration::from_secs(10);

pub(super) fn names(mounts: &[MountPoint]) -> BTreeSet<&str> {
    mounts.iter().filter(|m| m.kind == "volume").map(|m| m.name.as_str()).collect()
}

impl Engine {
    /// Locks the container's volumes, so that other containers with the same volumes wait and then reuse the mounts.
    /// The locks are taken in alphabetical order to avoid deadlocks.
    pub(super) async fn volumes_starting(&self, mounts: &[MountPoint]) -> Vec<OwnedMutexGuard<()>> {
        let mut guards = Vec::new();
        for name in names(mounts) {
            if self.volumes.filesystem(name).is_some() {
                guards.push(self.volumes.starting(name).await);
            }
        }
        guards
    }

    /// Returns the filesystems to mount for a container's volumes, and the running containers that have already mounted
    /// them.
    pub(super) async fn filesystems(&self, mounts: &[MountPoint], own: &str) -> Result<Vec<VolumeMount>> {
        let mut out = Vec::new();
        for name in names(mounts) {
            let Some(filesystem) = self.volumes.filesystem(name) else { continue };
            let at = self.volumes.get(name)?.mountpoint.into();
            let users = self.volume_users(name).into_iter().filter(|id| id != own);
            let running = users.filter_map(|id| self.find(&id).ok()).filter(|c| c.is_running());
            let lenders: Vec<_> = running.map(|c| c.bundle.clone()).collect();
            let filesystem = match resolved(&filesystem).await {
                Ok(resolved) => resolved,
                // The mount of a running container is reused, so the server's address is not needed.
                Err(_) if !lenders.is_empty() => filesystem,
                Err(why) => return Err(internal(&format!("{MOUNT_FAILED}'{name}'"), why)),
            };
            out.push(VolumeMount { name: name.to_owned(), at, filesystem, lenders });
        }
        Ok(out)
    }
}

/// Replaces the server's name with its address: `mount(2)` does not resolve names.
async fn resolved(filesystem: &Filesystem) -> std::result::Result<Filesystem, String> {
    let Some(host) = filesystem.host() else { return Ok(filesystem.clone()) };
    let fail = |why: &dyn std::fmt::Display| format!("error resolving passed in network volume address: lookup {host}: {why}");
    let found = tokio::time::timeout(RESOLVE_LIMIT, tokio::net::lookup_host((host, 0))).await;
    let found: Vec<_> = found.map_err(|_| fail(&"no answer within 10 s"))?.map_err(|e| fail(&e))?.map(|a| a.ip()).collect();
    let address = found.iter().find(|a| a.is_ipv4()).or(found.first()).ok_or_else(|| fail(&"no such host"))?;
    Ok(filesystem.with_address(&address.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn server_name_is_replaced_by_its_address() {
        let nfs = |addr: &str| Filesystem { kind: "nfs".into(), device: ":/e".into(), options: format!("addr={addr},vers=4") };
        assert_eq!(resolved(&nfs("localhost")).await.expect("found").options, "addr=127.0.0.1,vers=4");
        assert_eq!(resolved(&nfs("10.1.2.3")).await.expect("kept").options, "addr=10.1.2.3,vers=4");
        let lost = resolved(&nfs("no-such-host.invalid")).await.expect_err("not found");
        assert!(lost.starts_with("error resolving passed in network volume address: lookup no-such-host.invalid: "), "{lost}");
    }
}
