//! User namespaces of containers: the values of `--userns`, and the ranges of IDs that containers get on their host.

use serde::{Deserialize, Serialize};

use crate::container::HostConfig;
use crate::sharing::other_container;
use crate::spec::TaskSpec;

/// Mode of a container with its own range of IDs.
pub const AUTO: &str = "auto";
/// Mode of previews, which clients cannot send: [`AUTO`] if the host and the container's other settings permit it.
pub const PREFERRED: &str = "preferred";
/// The valid modes, for errors.
pub const MODES: &str = "auto, host, or auto:size=N with N from 65536 to 268435456";
/// Kind and name under which a node lists user namespaces among its drivers.
pub const DRIVER: (&str, &str) = ("Isolation", "userns");
/// Default and minimum size of a range. Images use IDs up to 65534.
pub const DEFAULT_SIZE: u32 = 1 << 16;
/// Max size of a range: a third of the IDs that a host provides by default.
const MAX_SIZE: u32 = 1 << 28;

/// Returns the number of IDs that a mode requests. `None` for every mode except `auto` and `auto:size=N`.
#[must_use]
pub fn size(mode: &str) -> Option<u32> {
    if mode == AUTO {
        return Some(DEFAULT_SIZE);
    }
    mode.strip_prefix("auto:size=")?.parse().ok().filter(|size| (DEFAULT_SIZE..=MAX_SIZE).contains(size))
}

/// Returns the first setting that cannot work in a user namespace.
#[must_use]
pub fn conflict(host: &HostConfig) -> Option<&'static str> {
    // Containers share a range through their network namespace, which belongs to the user namespace.
    let is_foreign = |mode: &str| other_container(mode).is_some() && other_container(&host.network_mode).is_none();
    let is_shared = |option: &str| matches!(option, "shared" | "rshared");
    let shares_mounts = host.mounts.iter().any(|mount| is_shared(&mount.bind.propagation))
        || host.binds.iter().filter_map(|bind| bind.split(':').nth(2)).any(|options| options.split(',').any(is_shared));
    let all = [
        (host.privileged, "--privileged"),
        (host.network_mode == "host", "--network host"),
        (host.sharing.pid == "host", "--pid host"),
        (host.ipc_mode == "host", "--ipc host"),
        (host.sharing.uts == "host", "--uts host"),
        (is_foreign(&host.sharing.pid), "--pid container: without --network container:"),
        (is_foreign(&host.ipc_mode), "--ipc container: without --network container:"),
        (host.runtime.other_name().is_some(), "another runtime than the built-in one"),
        (!host.runtime.requests.is_empty(), "--gpus or CDI devices"),
        (host.runtime.writable_cgroups == Some(true), "--security-opt writable-cgroups"),
        (shares_mounts, "shared mount propagation"),
    ];
    all.into_iter().find_map(|(is_set, name)| is_set.then_some(name))
}

impl TaskSpec {
    /// Returns the mode of the task's containers. Empty selects the default of the node.
    #[must_use]
    pub fn userns_mode(&self) -> &str {
        let own = self.container.settings.as_ref().map(|settings| settings.host.sharing.userns.as_str());
        own.filter(|mode| !mode.is_empty()).unwrap_or(&self.userns)
    }
}

/// User and group IDs of a host. In a container, they are the IDs from 0 on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdRange {
    /// The first ID, which is root in the container.
    pub first: u32,
    /// Number of IDs.
    pub size: u32,
}

impl IdRange {
    /// Returns the host's ID for one of the container. `None` if the range is too small.
    #[must_use]
    pub fn on_host(self, id: u32) -> Option<u32> {
        (id < self.size).then(|| self.first + id)
    }

    /// Like [`Self::on_host`], for an ID that a user has chosen.
    ///
    /// # Errors
    /// Returns a text with the remedy if the range is too small.
    pub fn require(self, id: u32) -> Result<u32, String> {
        self.on_host(id).ok_or_else(|| {
            format!(
                "the ID {id} is outside of the container's user namespace, which has {} IDs: set --userns or the label skep.userns \
                 to auto:size=N or host",
                self.size
            )
        })
    }

    /// True if the ranges have an ID in common.
    #[must_use]
    pub fn overlaps(self, other: Self) -> bool {
        self.first < other.first + other.size && other.first < self.first + self.size
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_modes_have_a_size() {
        assert_eq!(["auto", "auto:size=100000"].map(size), [Some(65536), Some(100_000)]);
        for mode in ["", "host", PREFERRED, "auto:", "auto:size=1024", "auto:size=4294967295", "auto:size=x"] {
            assert_eq!(size(mode), None, "{mode}");
        }
    }
}
