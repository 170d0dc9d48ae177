//! `POST /containers/create`: validates the request and combines it with the image's configuration into a record.

use std::collections::HashSet;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use skep_engine_api::merge_with_image;
use skep_logdriver::with_defaults;
use skep_types::container::{ContainerInfo, ContainerState, CreateContainer, EngineRestart, HostConfig, PortMap, TASK_LABEL};
use skep_types::host::ImageInfo;
use skep_types::sharing::other_container;
use skep_types::spec::Protocol;
use skep_types::{names, resources};

use super::mounts::Mounts;
use super::{Container, ContainerDriver, ContainerRecord, FoundProcess, docker_paths};
use crate::error::{Code, EngineError, Result, conflict, internal, invalid};
use crate::oci::{capabilities, default_paths};
use crate::{Engine, uninterrupted};

/// Max length of a host name in bytes: that of the kernel.
const MAX_HOSTNAME: usize = 64;

fn parse_port(text: &str) -> Option<(u16, Protocol)> {
    let (port, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    Some((port.parse().ok()?, Protocol::named(protocol)?))
}

impl Engine {
    /// Creates a container and returns its ID.
    ///
    /// # Errors
    /// 400 for invalid options, 404 if the image does not exist, 409 if the name is in use.
    pub fn create<'a>(self: &'a Arc<Self>, request: CreateContainer) -> BoxFuture<'a, Result<String>> {
        let engine = Arc::clone(self);
        Box::pin(uninterrupted(async move { engine.metrics.container("create", engine.create_container(request)).await }))
    }

    async fn create_container(self: &Arc<Self>, mut request: CreateContainer) -> Result<String> {
        validate(&request)?;
        self.admit_program(&mut request)?;
        let host = &mut request.host;
        // The API has already returned the warnings. For a task, there is no client that could read them.
        resources::fit(host, &self.runtime.facts().limits).map_err(invalid)?;
        super::devices::disks(host)?;
        let needs_host_cgroupns = host.privileged || request.expects_host_cgroupns;
        if needs_host_cgroupns && host.cgroupns.is_empty() && self.runtime.facts().cgroup_version == 1 {
            "host".clone_into(&mut host.cgroupns);
        }
        self.config.defaults.apply(host);
        if host.runtime.name.is_empty() {
            host.runtime.name.clone_from(&crate::lock(&self.runtimes).default);
        }
        self.oci_runtime(&host.runtime.name)?;
        with_defaults(&mut host.log_driver, &mut host.log_opts, &self.config.log_driver, &self.config.log_opts);
        // Tasks run unattended. Those with a given ID are containers of the swarm socket, which behave like Docker's.
        if request.config.labels.contains_key(TASK_LABEL) && request.id.is_none() {
            skep_logdriver::with_limit(&host.log_driver, &mut host.log_opts);
        }
        skep_logdriver::check(&host.log_driver, &host.log_opts)?;
        self.check_host(&request.host, &request.config.hostname)?;
        let image = self.images.image(request.image_id.as_ref().unwrap_or(&request.config.image))?;
        let user = if request.config.user.is_empty() { &image.user } else { &request.config.user };
        self.choose_userns(&mut request.host, user)?;
        let mut lower = self.image_layers(&image.id)?;
        lower.push(docker_paths::mark(&self.config.data_root).map_err(|e| internal("make the layer with /.dockerenv", e))?);
        self.check_networks(&request, &image)?;
        if request.host.network_mode == "none" {
            // The network `none` has no endpoints, but clients may send settings for it.
            request.networks.retain(|join| join.network != "none");
        }
        let id = request.id.take().map_or_else(crate::random_hex::<32>, Ok)?;
        let name = self.reserve_name(&request.name, &id)?;
        let dir = self.config.data_root.join("containers").join(&id);
        let made = self.make_record(&request, &image, lower, &id, &name, &dir).await;
        let stored = made.and_then(|record| {
            let bundle = self.config.exec_root.join("c").join(&id[..24]);
            let (container, calls) = Container::new(record, dir.clone(), bundle);
            self.create_etc_files(&container)?;
            docker_paths::add(&self.config.data_root, &id).map_err(|e| internal("name the writable layer", e))?;
            // A container that is removed at its end need not survive the loss of power.
            container.update(!container.info().host.auto_remove, |_| {})?;
            Ok((Arc::new(container), calls))
        });
        match stored {
            Ok((container, calls)) => {
                self.registry_insert(Arc::clone(&container));
                ContainerDriver::new(self, &container, calls, (FoundProcess::Nothing, None)).spawn();
                self.container_event(&container, "create", []);
                Ok(id)
            }
            Err(e) => {
                self.release_name(&name, &id);
                // Remove the partly created directory. The original error is more useful than a second one.
                let _ = skep_archive::remove_tree(&dir);
                docker_paths::remove(&self.config.data_root, &id);
                Err(e)
            }
        }
    }

    /// Rejects options that this host does not support.
    fn check_host(&self, host: &HostConfig, hostname: &str) -> Result<()> {
        let facts = self.runtime.facts();
        super::devices::check(host, &facts)?;
        if host.sharing.uts == "host" && !hostname.is_empty() {
            return Err(invalid("conflicting options: hostname and the UTS mode"));
        }
        if let Some(name) = other_container(&host.sharing.pid) {
            self.find(name).map_err(|e| invalid(e.message))?;
        }
        if facts.selinux && host.selinux.iter().any(|o| o != "disable") {
            let text = "SELinux is in force on this host, and labels of containers are not built yet in Skep: leave --security-opt label= \
                        out, or say label=disable";
            return Err(EngineError::new(Code::Unimplemented, text));
        }
        Ok(())
    }

    async fn make_record(
        &self,
        request: &CreateContainer,
        image: &ImageInfo,
        lower: Vec<std::path::PathBuf>,
        id: &str,
        name: &str,
        dir: &std::path::Path,
    ) -> Result<ContainerRecord> {
        let config = merge_with_image(request.config.clone(), image);
        let mut argv = config.entrypoint.clone().unwrap_or_default();
        argv.extend(config.cmd.iter().cloned());
        let mut argv = argv.into_iter();
        let Some(path) = argv.next() else {
            return Err(invalid("no command specified"));
        };
        for sub in ["upper", "work", "rootfs"] {
            std::fs::create_dir_all(dir.join(sub))
                .map_err(|e| internal(&format!("make the directory of container {name}"), e))?;
        }
        let mut host = request.host.clone();
        for mode in [&mut host.network_mode, &mut host.ipc_mode, &mut host.sharing.pid] {
            *mode = self.resolve_mode(mode);
        }
        host.sharing.links = self.resolve_links(&host)?;
        if host.cgroupns.is_empty() {
            // Docker's defaults.
            host.cgroupns = if self.runtime.facts().cgroup_version == 2 { "private" } else { "host" }.to_owned();
        }
        if !host.privileged {
            let (masked, readonly) = default_paths();
            host.masked_paths.get_or_insert(masked);
            host.readonly_paths.get_or_insert(readonly);
        }
        if host.publish_all {
            let mut published: HashSet<_> = host.ports.iter().map(|p| (p.container_port, p.protocol)).collect();
            for (port, protocol) in config.exposed_ports.iter().filter_map(|p| parse_port(p)) {
                if published.insert((port, protocol)) {
                    host.ports.push(PortMap { protocol, container_port: port, host_ip: None, host_port: 0, host_port_end: 0 });
                }
            }
        }
        let Mounts { points: mounts, copy_up, driven_copies } = self.mounts(request, &config).await?;
        let info = ContainerInfo {
            id: id.to_owned(),
            name: name.to_owned(),
            created: crate::now(),
            image_id: image.id.clone(),
            path,
            args: argv.collect(),
            apparmor_profile: super::apparmor::choose(&host, &self.runtime.facts().apparmor),
            state: ContainerState::Created,
            log_path: dir.join(format!("{id}-json.log")).display().to_string(),
            etc_dir: dir.display().to_string(),
            config,
            host,
            mounts,
            ..ContainerInfo::default()
        };
        Ok(ContainerRecord {
            format: skep_types::migrations::CONTAINER_FORMAT,
            info,
            lower,
            networks: request.networks.clone(),
            ingress_address: request.ingress_address,
            ingress_ports: request.ingress_ports.clone(),
            files: request.files.clone(),
            copy_up,
            driven_copies,
            ..ContainerRecord::default()
        })
    }

    fn reserve_name(&self, requested: &str, id: &str) -> Result<String> {
        if requested.is_empty() {
            for attempt in 0..100 {
                let name = names::random_name(crate::random()?, attempt);
                if self.take_name(&name, id).is_ok() {
                    return Ok(name);
                }
            }
            return Err(internal("choose a name", "a hundred random names are all in use"));
        }
        let name = requested.strip_prefix('/').unwrap_or(requested);
        if !names::is_valid(name) {
            return Err(invalid(names::invalid_text(name)));
        }
        self.take_name(name, id).map_err(|holder| conflict(names::conflict_text(name, &holder)))?;
        Ok(name.to_owned())
    }
}

fn validate(request: &CreateContainer) -> Result<()> {
    let host = &request.host;
    capabilities(host)?;
    if request.config.image.is_empty() {
        return Err(invalid("config cannot be empty in order to create a container"));
    }
    super::files::check(&request.files)?;
    if !(-1000..=1000).contains(&host.oom_score_adj) {
        return Err(invalid(format!("Invalid value {}, range for oom score adj is [-1000, 1000]", host.oom_score_adj)));
    }
    check_restart(&host.restart)?;
    if host.auto_remove && !matches!(host.restart.name.as_str(), "" | "no") {
        return Err(invalid("can't create 'AutoRemove' container with restart policy"));
    }
    let dir = &request.config.working_dir;
    if !dir.is_empty() && !dir.starts_with('/') {
        return Err(invalid(format!("the working directory '{dir}' is invalid, it needs to be an absolute path")));
    }
    if request.config.hostname.len() > MAX_HOSTNAME {
        return Err(invalid(format!("invalid hostname: {}: longer than {MAX_HOSTNAME} characters", request.config.hostname)));
    }
    if !request.config.stop_signal.is_empty() {
        // An unknown stop signal would make it impossible to stop the container.
        super::stop::signal_number(&request.config.stop_signal)?;
    }
    super::mounts::check(request)
}

/// Validates a restart policy.
pub(super) fn check_restart(restart: &EngineRestart) -> Result<()> {
    if !matches!(restart.name.as_str(), "" | "no" | "always" | "unless-stopped" | "on-failure") {
        return Err(invalid(format!(
            "invalid restart policy: unknown policy '{}'; use one of 'no', 'always', 'on-failure', or 'unless-stopped'",
            restart.name
        )));
    }
    if restart.max_retry > 0 && restart.name != "on-failure" {
        return Err(invalid("invalid restart policy: maximum retry count can only be used with 'on-failure'"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn create_rejects_invalid_signal() {
        let request = |change: &dyn Fn(&mut CreateContainer)| {
            let mut r = CreateContainer::default();
            r.config.image = "one".to_owned();
            change(&mut r);
            validate(&r).map_err(|e| e.message)
        };
        assert_eq!(request(&|r| r.config.stop_signal = "INT".to_owned()), Ok(()));
        assert_eq!(request(&|r| r.config.stop_signal = "FOO".to_owned()), Err("invalid signal: FOO".to_owned()));
    }

    #[test]
    fn create_has_the_limits_and_texts_of_docker() {
        let check = |change: &dyn Fn(&mut CreateContainer)| {
            let mut r = CreateContainer::default();
            r.config.image = "one".to_owned();
            change(&mut r);
            validate(&r).err().map(|e| e.message).unwrap_or_default()
        };
        let unknown = || vec!["x".to_owned()];
        assert_eq!(check(&|r| r.host.cap_add = unknown()), "invalid CapAdd: unknown capability: \"CAP_X\"");
        assert_eq!(check(&|r| r.host.cap_drop = unknown()), "invalid CapDrop: unknown capability: \"CAP_X\"");
        assert_eq!([64, 65].map(|length| check(&|r| r.config.hostname = "a".repeat(length)).is_empty()), [true, false]);
        let root = "invalid mount config for type \"volume\": invalid specification: destination can't be '/'";
        assert_eq!(check(&|r| r.config.volumes = vec!["/".to_owned()]), root);
    }
}
