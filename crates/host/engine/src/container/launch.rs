//! Starting a container: networks, volumes, shim.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use skep_host_api::shim::{CONFIG_FILE, CopyUp, EXIT_FILE, Launch, Response, ShimConfig, ShimRequest};
use skep_logdriver::Shipper;
use skep_types::container::ATTACHED_LABEL;
use skep_types::container::{ContainerState, HostConfig, MountPoint};
use skep_types::file::Bytes;
use skep_types::health::Health;
use tokio::sync::OwnedMutexGuard;

use super::driver::DriverOperation;
use super::journals::VolumeUse;
use super::lifecycle;
use super::network::{DEFAULT, endpoint_infos, own_addresses, ports};
use super::shared::SharedNetwork;
use super::start_error::StartError;
use super::{Container, ContainerRecord, devices, etc, files, userns};
use crate::Engine;
use crate::dns::host_dns;
use crate::error::{Result, conflict, internal, invalid};
use crate::files::write_json;
use crate::net::Sandbox;
use crate::oci::{self, Namespace, Namespaces};
use crate::shim_client::ShimConnection;

/// Max time for running the program of a created container.
const START_LIMIT: Duration = Duration::from_secs(120);

/// The resources of a created container whose program does not run yet.
pub(super) struct CreatedContainer {
    pid: i32,
    /// The restart policy has started the container.
    restarts: bool,
    /// Mounts, including the mount points of volume plugins.
    mounts: Vec<MountPoint>,
    sandbox: Option<Sandbox>,
    shipper: Option<Shipper>,
    /// Other containers with the same volumes start after this one, so that they can share its mounts.
    _volumes: Vec<OwnedMutexGuard<()>>,
    _journals: Vec<VolumeUse>,
    /// Keeps other operations from changing the container.
    _operation: OwnedMutexGuard<()>,
}

impl CreatedContainer {
    /// Returns the change of the record for the running container.
    fn change(&self) -> impl Fn(&mut ContainerRecord) + use<> {
        let pid = self.pid;
        let restarts = self.restarts;
        let mounts = self.mounts.clone();
        let sandbox = self.sandbox.clone();
        let started_at = crate::now();
        move |r| {
            r.intent = None;
            r.info.state = ContainerState::Running;
            r.info.pid = pid;
            r.info.mounts.clone_from(&mounts);
            r.info.started_at = started_at;
            r.info.error.clear();
            r.info.exit_code = 0;
            r.info.oom_killed = false;
            // The probes of the last run may explain the restart.
            let log = r.info.health.take().map(|health| health.log).unwrap_or_default();
            r.info.health = r
                .info
                .config
                .health
                .as_ref()
                .and_then(|h| h.command(&r.info.config.shell))
                .map(|_| Health { log, ..Health::default() });
            if restarts {
                r.info.restart_count += 1;
            }
            if let Some(sandbox) = &sandbox {
                r.info.endpoints = endpoint_infos(sandbox);
                r.info.ports = ports(sandbox);
                r.info.netns = sandbox.netns.display().to_string();
            }
            r.sandbox.clone_from(&sandbox);
        }
    }
}

/// Checks that a start brings the contents of the container's secrets and configs.
pub(super) fn require_files(record: &ContainerRecord, files: &[Bytes]) -> Result<()> {
    if record.files.len() == files.len() {
        return Ok(());
    }
    let id = &record.info.id;
    Err(conflict(format!(
        "container {id} has secrets or configs, which this host does not keep: only its swarm can start it. \
         Use service update --force"
    )))
}

impl Engine {
    /// Starts a container.
    ///
    /// # Errors
    /// 304 if it is already running, 404, 400 if its program cannot be run, 500.
    pub fn start<'a>(self: &'a Arc<Self>, target: &'a str) -> BoxFuture<'a, Result<()>> {
        self.start_with(target, &[])
    }

    /// Starts a task's container. `files` are the contents of its secrets and configs, in the order of the create
    /// request.
    ///
    /// # Errors
    /// The errors of [`Engine::start`], and 409 if the number of files is wrong.
    pub fn start_with<'a>(self: &'a Arc<Self>, target: &'a str, files: &'a [Bytes]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let container = self.find(target)?;
            let start = DriverOperation::Change { request: lifecycle::Request::Start, files: files.to_vec() };
            self.metrics.container("start", self.call(&container, start)).await
        })
    }

    /// Sets up networks and volumes, and lets a shim create the container. Its program does not run yet.
    pub(super) async fn create_process(
        self: &Arc<Self>,
        container: &Arc<Container>,
        files: &[Bytes],
    ) -> std::result::Result<CreatedContainer, StartError> {
        let operation = Arc::clone(&container.ops).lock_owned().await;
        let mut record = container.record();
        require_files(&record, files)?;
        self.volumes.require_directories(&record.info.mounts)?;
        let restarts = record.info.state == ContainerState::Restarting;
        let lender = self.lender(container, &record)?;
        record.info.ids = self.assign_ids(container, &record.info.host)?;
        let journals = self.mount_journals(container, &record.info).await?;
        let sandbox = self.join_networks(container, &record).await?;
        self.mount_plugin_volumes(container, &mut record).await?;
        self.check_propagation(&record.info.mounts)?;
        let joined = self.joined(container, &record.info.host)?;
        let mut shim = self.shim_config(container, &record, sandbox.as_ref(), lender.as_ref(), &joined.namespaces)?;
        let volumes = self.volumes_starting(&record.info.mounts).await;
        shim.filesystems = self.filesystems(&record.info.mounts, &container.id).await?;
        let own_shm = joined.shm.as_ref().filter(|shm| shm.lenders.is_empty()).map(|shm| shm.at.clone());
        shim.filesystems.extend(joined.shm);
        let shipper = self.reach_log_server(&record.info, restarts).await?;
        let _ = std::fs::remove_file(container.dir.join(EXIT_FILE));
        let _ = skep_archive::remove_tree(&container.bundle);
        std::fs::create_dir_all(own_shm.as_ref().unwrap_or(&container.bundle))
            .and_then(|()| write_json(&container.bundle.join(CONFIG_FILE), &shim, false))
            .map_err(|e| internal(&format!("prepare container {}", container.id), e))?;
        let pid = match self.runtime.launch(&container.bundle, files).await {
            Ok(Launch::Ready { pid }) => pid,
            Ok(Launch::Failed { message, reason }) => return Err(StartError::of_container(&message, Some(reason))),
            Err(e) => return Err(internal(&format!("start the shim of container {}", container.id), e).into()),
        };
        container.attach_pending().await;
        let mounts = record.info.mounts;
        Ok(CreatedContainer {
            pid,
            restarts,
            mounts,
            sandbox,
            shipper,
            _volumes: volumes,
            _journals: journals,
            _operation: operation,
        })
    }

    /// Runs the program of a created container and returns a connection to its shim. `created` is `None` if the previous daemon has
    /// created the container; the record is then complete.
    pub(super) async fn run_process(
        &self,
        container: &Arc<Container>,
        created: Option<&mut CreatedContainer>,
    ) -> std::result::Result<ShimConnection, StartError> {
        let failed = |e: std::io::Error| internal(&format!("send a request to the shim of container {}", container.id), e);
        let mut connection = ShimConnection::open(&container.bundle).await.map_err(failed)?;
        let change = created.as_deref().map(CreatedContainer::change);
        if let Some(change) = &change {
            // The next daemon adopts only containers that are recorded as running.
            container.write_ahead(change)?;
        }
        let leased = self.lease_for_start(container, &mut connection).await?;
        match tokio::time::timeout(START_LIMIT, connection.call(&ShimRequest::Start)).await {
            Ok(Ok(Response::Started { .. })) => {}
            Ok(Ok(Response::Failed { message, reason })) => return Err(StartError::of_container(&message, reason)),
            Ok(Ok(other)) => {
                return Err(internal("start a container", format!("unexpected response of the shim: {other:?}")).into());
            }
            Ok(Err(e)) => return Err(failed(e).into()),
            Err(_) => return Err(failed(std::io::ErrorKind::TimedOut.into()).into()),
        }
        if let Some(change) = change {
            let _ = container.note(change);
        }
        drop(leased);
        self.update_links_to(container);
        // Clients may have attached since the container was created.
        container.attach_pending().await;
        if let Some(created) = created {
            self.ship(container, created.shipper.take()).await;
        }
        Ok(connection)
    }

    /// Writes the files in `/etc` of a container that has not been started yet. As in Docker, `resolv.conf` is empty until then.
    pub(super) fn create_etc_files(&self, container: &Container) -> Result<()> {
        let record = container.record();
        let hostname = self.hostname(container, &record);
        etc::write(&container.etc(), &record.info, &hostname, &[], self.net.host_gateways(), &[], "")
            .map_err(|e| internal(&format!("write the /etc files of container {}", container.id), e))
    }

    /// Returns the host name of a container.
    pub(super) fn hostname(&self, container: &Container, record: &ContainerRecord) -> String {
        match (record.info.config.hostname.as_str(), record.info.host.network_mode.as_str()) {
            ("", "host") => self.runtime.facts().hostname,
            _ if record.info.host.sharing.uts == "host" => self.runtime.facts().hostname,
            ("", _) => container.id[..12].to_owned(),
            (name, _) => name.to_owned(),
        }
    }

    pub(super) fn shim_config(
        &self,
        container: &Container,
        record: &ContainerRecord,
        sandbox: Option<&Sandbox>,
        lender: Option<&SharedNetwork>,
        namespaces: &Namespaces,
    ) -> Result<ShimConfig> {
        let info = &record.info;
        let settings = self.enforced(&info.host);
        let facts = self.runtime.facts();
        let short = &container.id[..12];
        let hostname = lender.map_or_else(|| self.hostname(container, record), |l| l.hostname.clone());
        let etc_dir = lender.map_or_else(|| container.etc(), |l| l.etc.clone());
        let addresses: Vec<IpAddr> = sandbox.map(own_addresses).unwrap_or_default();
        // If the host has no such file, there are no name servers to pass on.
        let host = || std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
        let resolv_conf = sandbox.map_or_else(host, |s| s.resolv_conf(&host_dns()));
        let is_on_bridge = sandbox.is_some_and(|s| s.endpoints.iter().any(|e| e.network_name == DEFAULT));
        let links = if is_on_bridge { self.linked(info).into_iter().collect::<Result<Vec<_>>>()? } else { Vec::new() };
        let (hosts, variables): (Vec<_>, Vec<_>) = links.into_iter().map(|link| (link.hosts, link.env)).unzip();
        if lender.is_none() {
            etc::write(&etc_dir, info, &hostname, &addresses, self.net.host_gateways(), &hosts.concat(), &resolv_conf)
                .map_err(|e| internal(&format!("write the /etc files of container {short}"), e))?;
        }
        let mut mounts = info.mounts.clone();
        mounts.extend(etc::mounts(&etc_dir, info));
        mounts.extend(files::mounts(&container.bundle, &record.files, &info.mounts));
        let (trees, parts) = self.provided(container, &mut mounts)?;
        let mut capabilities = oci::capabilities(&info.host)?;
        if facts.no_device_filter.is_some() && !info.host.privileged {
            // Without a device filter, the container must not be able to create device nodes.
            capabilities.retain(|c| c != "CAP_MKNOD");
        }
        let mut args = vec![info.path.clone()];
        args.extend(info.args.iter().cloned());
        let rootfs = container.dir.join("rootfs");
        let additions = self.requested(&info.host)?;
        let mut devices = devices::of(&info.host)?;
        // The runtime library creates each path only once.
        devices.retain(|device| !additions.devices.iter().any(|other| other.path == device.path));
        devices.extend(additions.devices.iter().cloned());
        let netns = sandbox.map(|s| &s.netns).or(lender.and_then(|l| l.netns.as_ref()));
        let mut spec = oci::config(&oci::OciInputs {
            args,
            config: &info.config,
            links: &variables.concat(),
            host: &settings,
            hostname: &hostname,
            rootfs: rootfs.display().to_string(),
            netns: netns.map(|p| p.to_str().unwrap_or_default()),
            namespaces,
            mounts: &mounts,
            additions: &additions,
            devices: &devices,
            disks: &devices::disks(&settings)?,
            cgroup: self.cgroup(container),
            cgroup_v2: facts.cgroup_version == 2,
            device_filter: facts.no_device_filter.is_none(),
            readonly_cgroups: self.runtime.readonly_cgroups(),
        })?;
        if let Some(profile) = self.loaded_profile(info, &facts.apparmor)? {
            spec["process"]["apparmorProfile"] = profile.into();
        }
        let runtime = self.oci_runtime(&info.host.runtime.name)?;
        let seccomp = match runtime {
            Some(_) => {
                self.complete(&mut spec, &info.host, &capabilities)?;
                None
            }
            None => self.filter(&info.host, &capabilities)?,
        };
        let log = self.log_config(info)?;
        let mut shim = ShimConfig {
            id: container.id.clone(),
            lower: record.lower.clone(),
            upper: container.upper(),
            work: container.dir.join("work"),
            rootfs,
            spec,
            user: info.config.user.clone(),
            tty: info.config.tty,
            groups: info.host.groups.iter().cloned().chain(additions.groups).collect(),
            open_stdin: info.config.open_stdin,
            stdin_once: info.config.stdin_once,
            waits_for_clients: info.config.labels.contains_key(ATTACHED_LABEL),
            log,
            exit_file: container.dir.join(EXIT_FILE),
            is_transient: info.host.auto_remove,
            seccomp,
            capabilities,
            // In a shared namespace, the first process of the other container reaps orphans.
            init: info.host.init.unwrap_or(self.config.defaults.init) && namespaces.pid == Namespace::Own,
            console_size: info.host.console_size,
            volumes: record
                .copy_up
                .iter()
                .map(|(volume, target)| CopyUp { volume: volume.clone(), target: target.clone() })
                .collect(),
            filesystems: Vec::new(),
            trees,
            parts,
            runtime,
            targets: None,
            runtime_root: self.config.exec_root.join("rt"),
            files: files::staged(&record.files),
            users: None,
            host_paths: self.host_paths(info)?,
            synced_mounts: self.synced_mounts(info),
        };
        userns::configure(&mut shim, info, netns, &etc_dir)?;
        Ok(shim)
    }
}

impl Engine {
    /// Returns the path of the container's compiled seccomp filter, or `None` if it is unconfined.
    fn filter(&self, host: &HostConfig, capabilities: &[String]) -> Result<Option<PathBuf>> {
        let Some(profile) = self.seccomp_profile(host) else { return Ok(None) };
        self.runtime.seccomp(capabilities, profile).map(Some).map_err(|e| match e.kind() {
            std::io::ErrorKind::InvalidInput => invalid(e.to_string()),
            _ => internal("keep the seccomp filter", e),
        })
    }
}
