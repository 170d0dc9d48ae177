//! Settings of the daemon for containers that do not specify them.

use skep_types::container::HostConfig;
use skep_types::program::HostPrograms;
use skep_types::spec::{Seccomp, Ulimit};

/// Defaults for containers. An empty value stands for Docker's default.
#[derive(Debug, Clone, Default)]
pub struct ContainerDefaults {
    /// Resource limits per process. A container that specifies one of them keeps the others.
    pub ulimits: Vec<Ulimit>,
    /// Size of `/dev/shm` in bytes.
    pub shm_size: u64,
    /// DNS servers.
    pub dns: Vec<String>,
    /// DNS search domains.
    pub dns_search: Vec<String>,
    /// Options for `resolv.conf`.
    pub dns_options: Vec<String>,
    /// Run an init process as PID 1.
    pub init: bool,
    /// Prevent processes from gaining privileges.
    pub no_new_privileges: bool,
    /// IPC namespace: `private` or `shareable`.
    pub ipc_mode: String,
    /// Cgroup namespace: `host` or `private`.
    pub cgroupns: String,
    /// Seccomp profile.
    pub seccomp: Seccomp,
    /// Give each container a user namespace.
    pub userns: bool,
    /// Users and paths that containers of `host:` may have.
    pub host_programs: HostPrograms,
}

/// Returns the container's own list, or the default if it is empty.
pub(crate) fn own_or(own: &[String], default: &[String]) -> Vec<String> {
    if own.is_empty() { default } else { own }.to_vec()
}

impl ContainerDefaults {
    /// Adds the defaults that are fixed when a container is created. DNS settings, init and the seccomp profile apply at each start,
    /// so that a changed configuration also affects existing containers.
    pub(crate) fn apply(&self, host: &mut HostConfig) {
        let missing = |limit: &&Ulimit| !host.ulimits.iter().any(|own| own.name == limit.name);
        let missing: Vec<Ulimit> = self.ulimits.iter().filter(missing).cloned().collect();
        host.ulimits.extend(missing);
        if host.shm_size == 0 {
            host.shm_size = self.shm_size;
        }
        if self.no_new_privileges {
            host.no_new_privileges.get_or_insert(true);
        }
        for (own, default) in [(&mut host.ipc_mode, &self.ipc_mode), (&mut host.cgroupns, &self.cgroupns)] {
            if own.is_empty() {
                own.clone_from(default);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_keep_their_own_settings() {
        let limit = |name: &str, soft| Ulimit { name: name.to_owned(), soft, hard: 9 };
        let defaults = ContainerDefaults {
            ulimits: vec![limit("nofile", 1), limit("nproc", 2)],
            shm_size: 5,
            init: true,
            no_new_privileges: true,
            ipc_mode: "shareable".to_owned(),
            ..ContainerDefaults::default()
        };
        let mut plain = HostConfig::default();
        defaults.apply(&mut plain);
        assert_eq!((plain.shm_size, plain.init, plain.no_new_privileges), (5, None, Some(true)));
        assert_eq!((plain.ipc_mode.as_str(), plain.cgroupns.as_str(), plain.ulimits.len()), ("shareable", "", 2));
        let mut own = HostConfig {
            ulimits: vec![limit("nproc", 3)],
            shm_size: 6,
            init: Some(false),
            no_new_privileges: Some(false),
            ipc_mode: "private".to_owned(),
            ..HostConfig::default()
        };
        defaults.apply(&mut own);
        assert_eq!((own.shm_size, own.init, own.no_new_privileges), (6, Some(false), Some(false)));
        assert_eq!((own.ipc_mode.as_str(), own.ulimits), ("private", vec![limit("nproc", 3), limit("nofile", 1)]));
        assert_eq!(own_or(&[], &["a".to_owned()]), ["a"]);
    }
}
