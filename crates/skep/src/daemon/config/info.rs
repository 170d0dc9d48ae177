//! The part of `docker info` that follows from the configuration.

use skep_engine_api::HostInfo;

use super::{DaemonConfig, masked};

/// Returns a variable that HTTP clients read, in upper or lower case.
fn proxy(name: &str) -> String {
    let value = std::env::var(name).or_else(|_| std::env::var(name.to_ascii_lowercase()));
    masked(&value.unwrap_or_default())
}

impl DaemonConfig {
    /// Returns the properties of the daemon that follow from its configuration.
    pub(crate) fn host_info(&self) -> HostInfo {
        let runtimes = self.runtimes.iter();
        HostInfo {
            swarm_hosts: self.swarm_hosts.iter().map(ToString::to_string).collect(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: env!("SKEP_COMMIT").to_owned(),
            build_time: env!("SKEP_BUILD_TIME").to_owned(),
            root: self.data_root.display().to_string(),
            debug: matches!(self.log_level.as_str(), "debug" | "trace"),
            labels: self.labels.clone(),
            insecure_registries: self.insecure_registries.clone(),
            mirrors: self.registry_mirrors.clone(),
            log_driver: self.log_driver.clone(),
            security: vec![format!("name=seccomp,profile={}", self.seccomp)],
            proxies: ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"].map(proxy),
            live_restore: self.live_restore != Some(false),
            runtimes: runtimes.map(|(name, r)| (name.clone(), (r.path.display().to_string(), r.args.clone()))).collect(),
            default_runtime: self.default_runtime.clone(),
            cdi_dirs: self.cdi_dirs.iter().map(|dir| dir.display().to_string()).collect(),
            ..HostInfo::default()
        }
    }
}
