//! Settings of a service's containers that Docker's services lack, such as devices and the size of `/dev/shm`.

use serde::{Deserialize, Serialize};

use super::{ContainerSpec, Seccomp, ServiceSpec, TaskSpec};
use crate::container::HostConfig;
use crate::exec::ExecConfig;
use crate::resources::{self, LimitSupport};

/// Max length of a domain name in bytes, which is the kernel's limit.
const MAX_DOMAINNAME: usize = 64;

/// Settings that a service has in the form of standalone containers, so that each has one implementation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default)]
pub struct HostSettings {
    /// The settings. Fields that the spec of the service has itself, such as mounts and the memory limit, are unset.
    pub host: HostConfig,
    /// Domain name of the containers.
    pub domainname: String,
    /// Values of `--security-opt` as the client sent them, for `inspect`. `host` contains their effect.
    pub security_options: Vec<String>,
    /// Commands that run in each container after its start.
    pub post_start: Vec<ExecConfig>,
    /// Commands that run in each container before its stop signal.
    pub pre_stop: Vec<ExecConfig>,
}

impl HostSettings {
    /// Returns the service in a mode of a namespace, such as `service:db`.
    #[must_use]
    pub fn lender(mode: &str) -> Option<&str> {
        mode.strip_prefix("service:").filter(|name| !name.is_empty())
    }

    /// Returns the services whose namespaces the containers join.
    pub fn lenders(&self) -> impl Iterator<Item = &str> {
        [&self.host.network_mode, &self.host.ipc_mode, &self.host.sharing.pid].into_iter().filter_map(|mode| Self::lender(mode))
    }

    /// True if the containers have no network interface except `lo`.
    #[must_use]
    pub fn has_no_network(&self) -> bool {
        self.host.network_mode == "none"
    }

    /// Checks the settings together with the rest of their service, as far as the result is the same on every node.
    ///
    /// # Errors
    /// Returns the text for the first setting that an engine would refuse.
    pub fn check(&self, service: &ServiceSpec) -> Result<(), String> {
        let limits = &service.task.resources;
        let mut host = HostConfig { memory: limits.limit_memory, nano_cpus: limits.limit_nano_cpus, ..self.host.clone() };
        resources::fit(&mut host, &LimitSupport::default())?;
        if host.sharing.uts == "host" && !service.task.container.hostname.is_empty() {
            return Err("conflicting options: hostname and the UTS mode".to_owned());
        }
        if self.domainname.len() > MAX_DOMAINNAME {
            return Err(format!("invalid Domainname {}: longer than {MAX_DOMAINNAME} characters", self.domainname));
        }
        if self.has_no_network() && !(service.task.networks.is_empty() && service.endpoint.ports.is_empty()) {
            return Err("a service with the NetworkMode none cannot join networks or publish ports: remove them".to_owned());
        }
        Ok(())
    }

    /// Returns the API's names of the settings that give the containers access to their node, or weaken their isolation.
    #[must_use]
    pub fn reaching_the_host(&self) -> Vec<&'static str> {
        let host = &self.host;
        let is_less_confined = host.seccomp != Seccomp::Default
            || host.no_new_privileges == Some(false)
            || host.runtime.writable_cgroups == Some(true)
            || host.masked_paths.is_some()
            || !host.selinux.is_empty()
            || !host.runtime.apparmor.is_empty();
        let all = [
            ("Annotations", !host.runtime.annotations.is_empty()),
            ("CgroupParent", !host.cgroup_parent.is_empty()),
            ("CgroupnsMode", host.cgroupns == "host"),
            ("CpuRealtimeRuntime", host.limits.cpu_realtime_runtime > 0),
            ("DeviceCgroupRules", !host.device_rules.is_empty()),
            ("DeviceRequests", !host.runtime.requests.is_empty()),
            ("Devices", !host.devices.is_empty()),
            ("IpcMode", host.ipc_mode == "host"),
            ("OomKillDisable", host.limits.oom_kill_disable),
            ("PidMode", host.sharing.pid == "host"),
            ("Privileged", host.privileged || self.post_start.iter().chain(&self.pre_stop).any(|hook| hook.privileged)),
            ("Runtime", host.runtime.other_name().is_some()),
            ("SecurityOpt", is_less_confined),
            ("UTSMode", host.sharing.uts == "host"),
            ("UsernsMode", host.sharing.userns == "host"),
        ];
        all.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect()
    }
}

impl TaskSpec {
    /// Returns the settings that the engine gets for a task, without its ports. `container` is that of the spec, with or without
    /// placeholders.
    #[must_use]
    pub fn host_config(&self, container: &ContainerSpec) -> HostConfig {
        let mut host = container.settings.as_ref().map(|settings| settings.host.clone()).unwrap_or_default();
        if container.no_apparmor && host.runtime.apparmor.is_empty() {
            "unconfined".clone_into(&mut host.runtime.apparmor);
        }
        if let Some(network) = self.networks.iter().find_map(|network| network.target.predefined_name()) {
            network.clone_into(&mut host.network_mode);
        }
        // Security options take precedence over the same settings in `Privileges`.
        if host.seccomp == Seccomp::Default {
            host.seccomp = container.seccomp.clone();
        }
        let limits = &self.resources;
        let extra_host = |line: &String| line.split_once(' ').map(|(ip, name)| format!("{name}:{ip}"));
        HostConfig {
            mounts: container.mounts.clone(),
            memory: limits.limit_memory,
            // The engine limits memory and swap together, and takes 0 for the default.
            memory_swap: match limits.limit_swap {
                Some(-1) => -1,
                Some(swap) => swap.saturating_add(i64::try_from(limits.limit_memory).unwrap_or(i64::MAX)),
                None => 0,
            },
            memory_swappiness: limits.swappiness,
            nano_cpus: limits.limit_nano_cpus,
            pids_limit: limits.limit_pids,
            readonly_rootfs: container.read_only,
            log_driver: self.log_driver.clone().unwrap_or_default(),
            log_opts: self.log_options.clone(),
            groups: container.groups.clone(),
            dns: container.dns.nameservers.clone(),
            dns_search: container.dns.search.clone(),
            dns_options: container.dns.options.clone(),
            sysctls: container.sysctls.clone(),
            cap_add: container.cap_add.clone(),
            cap_drop: container.cap_drop.clone(),
            ulimits: container.ulimits.clone(),
            oom_score_adj: container.oom_score_adj,
            no_new_privileges: host.no_new_privileges.or(container.no_new_privileges.then_some(true)),
            init: container.init,
            selinux: container.selinux.iter().flat_map(|label| label.options()).chain(host.selinux.clone()).collect(),
            extra_hosts: container.hosts.iter().filter_map(extra_host).collect(),
            ..host
        }
    }
}
