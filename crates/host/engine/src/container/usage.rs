//! Resource usage and resource limits of containers.

use std::sync::Arc;

use async_recursion::async_recursion as boxed;
use skep_types::container::{ContainerInfo, HostConfig};
use skep_types::metrics::HostCounters;
use skep_types::resources;
use skep_types::usage::{NewLimits, Process, Usage};

use super::create::check_restart;
use super::devices;
use crate::error::{Code, Result, conflict, internal, invalid};
use crate::{Engine, oci};

/// Share of the host's processes for a container without a limit. Docker's containers get it from systemd (`DefaultTasksMax`).
const DEFAULT_PROCESSES_PERCENT: u64 = 15;

impl Engine {
    /// Returns the current resource usage of a container, or `None` if it is not running.
    ///
    /// # Errors
    /// 404, 500 when the counters cannot be read.
    #[boxed]
    pub async fn usage(&self, target: &str) -> Result<Option<Usage>> {
        let container = self.find(target)?;
        let info = container.info();
        if !container.is_running() {
            return Ok(None);
        }
        let (runtime, group) = (Arc::clone(&self.runtime), self.cgroup(&container));
        // Read in a blocking task: the kernel sums up the counters on each read, which takes time.
        let read = tokio::task::spawn_blocking(move || runtime.usage(&group, info.pid, !info.netns.is_empty()));
        read.await.map(Some).map_err(|e| internal(&format!("read the figures of container {}", container.id), e))
    }

    /// Returns the counters of this host and its running containers.
    ///
    /// # Errors
    /// 500 when the counters cannot be read.
    #[boxed]
    pub async fn counters(&self) -> Result<HostCounters> {
        let runtime = Arc::clone(&self.runtime);
        let running: Vec<_> = self.containers().into_iter().filter(|container| container.is_running()).collect();
        let groups: Vec<String> = running.iter().map(|container| self.cgroup(container)).collect();
        let infos: Vec<ContainerInfo> = running.iter().map(|container| container.info()).collect();
        let own_network = |info: &ContainerInfo| (!info.netns.is_empty()).then_some(info.pid);
        let sources: Vec<_> = groups.into_iter().zip(infos.iter().map(own_network)).collect();
        let read = tokio::task::spawn_blocking(move || runtime.counters(&sources));
        let (host, containers) = read.await.map_err(|e| internal("read the counters of the containers", e))?;
        Ok(HostCounters { host, containers: infos.into_iter().zip(containers).collect() })
    }

    /// Lists the processes of a running container.
    ///
    /// # Errors
    /// 404, or 409 if the container is not running.
    #[boxed]
    pub async fn processes(&self, target: &str) -> Result<Vec<Process>> {
        let container = self.find(target)?;
        if !container.is_running() {
            return Err(conflict(format!("container {} is not running", container.id)));
        }
        let (runtime, group) = (Arc::clone(&self.runtime), self.cgroup(&container));
        let read = tokio::task::spawn_blocking(move || runtime.processes(&group));
        read.await.map_err(|e| internal(&format!("read the processes of container {}", container.id), e))
    }

    /// Changes the limits and the restart policy of a container. Limits of a running container change at once. Returns warnings
    /// for the user.
    ///
    /// # Errors
    /// 400 for invalid limits, 404, 409 if the policy conflicts with `--rm`, 500 when the kernel refuses.
    #[boxed]
    pub async fn update_limits(&self, target: &str, limits: NewLimits) -> Result<Vec<String>> {
        let container = self.find(target)?;
        let _guard = container.ops.lock().await;
        let before = self.supported(&container.info().host);
        let mut host = before.clone();
        change(&mut host, limits).map_err(|e| match e.code {
            Code::Conflict => conflict(format!("Cannot update container {}: {}", container.id, e.message)),
            _ => e,
        })?;
        let warnings = resources::fit(&mut host, &self.runtime.facts().limits).map_err(invalid)?;
        let disks = devices::disks(&host)?;
        if container.is_running() {
            // A disk that has been removed has no limits any more.
            let old = oci::limits(&self.enforced(&before), &devices::disks(&before).unwrap_or_default());
            let set = self.runtime.limit(&self.cgroup(&container), &old, &oci::limits(&self.enforced(&host), &disks));
            set.map_err(|e| internal(&format!("Cannot update container {}", container.id), e))?;
        }
        container.update(true, |r| r.info.host = host)?;
        self.container_event(&container, "update", []);
        Ok(warnings.into_iter().map(str::to_owned).collect())
    }

    /// Returns the settings for a container's cgroup. Without a limit of processes, one container could use up those of the host.
    pub(super) fn enforced(&self, host: &HostConfig) -> HostConfig {
        let mut host = host.clone();
        if host.pids_limit == 0 && !host.has_removed_pids_limit {
            host.pids_limit = self.runtime.facts().max_processes * DEFAULT_PROCESSES_PERCENT / 100;
        }
        self.supported(&host)
    }

    /// Returns a container's settings without the limits that this host lacks. The container may have been created on another kernel.
    fn supported(&self, host: &HostConfig) -> HostConfig {
        let mut host = host.clone();
        // Invalid limits were rejected when the container was created, and the kernel checks them again.
        let _ = resources::fit(&mut host, &self.runtime.facts().limits);
        host
    }
}

/// Applies new limits to a container's settings. The error texts are Docker's.
fn change(host: &mut HostConfig, new: NewLimits) -> Result<()> {
    let NewLimits { memory, memory_swap, nano_cpus, cpu_shares, pids, limits, restart } = new;
    for (new_cpus, old_cpus, new, old, name) in [
        (nano_cpus, host.nano_cpus, limits.cpu_period > 0, host.limits.cpu_period > 0, "Period"),
        (nano_cpus, host.nano_cpus, limits.cpu_quota > 0, host.limits.cpu_quota > 0, "Quota"),
    ] {
        if new_cpus.is_some() && old {
            let text = format!("Conflicting options: Nano CPUs cannot be updated as CPU {name} has already been set");
            return Err(conflict(text));
        }
        if new && old_cpus > 0 {
            let text = format!("Conflicting options: CPU {name} cannot be updated as NanoCPUs has already been set");
            return Err(conflict(text));
        }
    }
    let swap = u64::try_from(host.memory_swap).unwrap_or(0);
    if memory_swap.is_none() && swap > 0 && memory.is_some_and(|memory| memory > swap) {
        let text = "Memory limit should be smaller than already set memoryswap limit, update the memoryswap at the same time";
        return Err(conflict(text));
    }
    if let Some(policy) = restart {
        check_restart(&policy)?;
        if host.auto_remove && !matches!(policy.name.as_str(), "" | "no") {
            return Err(conflict("Restart policy cannot be updated because AutoRemove is enabled for the container"));
        }
        host.restart = policy;
    }
    if let Some(pids) = pids {
        host.has_removed_pids_limit = pids == 0;
    }
    for (field, value) in [
        (&mut host.memory, memory),
        (&mut host.nano_cpus, nano_cpus),
        (&mut host.cpu_shares, cpu_shares),
        (&mut host.pids_limit, pids),
    ] {
        *field = value.unwrap_or(*field);
    }
    host.memory_swap = memory_swap.unwrap_or(host.memory_swap);
    host.limits.change(limits);
    Ok(())
}

#[cfg(test)]
mod tests {
    use skep_types::resources::Limits;

    use super::*;

    #[test]
    fn update_rejects_conflicts_with_current_limits() {
        let quota = |cpu_quota| Limits { cpu_quota, ..Limits::default() };
        let mut host = HostConfig { nano_cpus: 1, memory: 10, memory_swap: 20, ..HostConfig::default() };
        let refused = change(&mut host, NewLimits { limits: quota(5000), ..NewLimits::default() }).expect_err("has --cpus");
        assert!(refused.message.ends_with("CPU Quota cannot be updated as NanoCPUs has already been set"), "{refused}");
        let refused =
            change(&mut host, NewLimits { memory: Some(21), ..NewLimits::default() }).expect_err("above the swap limit");
        assert!(refused.message.ends_with("update the memoryswap at the same time"), "{refused}");
        change(&mut host, NewLimits { memory: Some(20), pids: Some(0), ..NewLimits::default() }).expect("valid");
        assert_eq!((host.memory, host.memory_swap, host.nano_cpus), (20, 20, 1));
        assert!(host.has_removed_pids_limit);
        change(&mut host, NewLimits { pids: Some(7), ..NewLimits::default() }).expect("valid");
        assert_eq!((host.pids_limit, host.has_removed_pids_limit), (7, false));
        let mut host = HostConfig { limits: quota(5000), ..HostConfig::default() };
        change(&mut host, NewLimits { nano_cpus: Some(1), ..NewLimits::default() }).expect_err("has --cpu-quota");
    }
}
