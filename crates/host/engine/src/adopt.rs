//! Startup of the engine: adopts running containers, records those that have ended, and removes what a crash left
//! behind.

use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use futures_util::StreamExt;
use skep_engine_api::{ContainerImages, OverlayAttachments};
use skep_host_api::net::NetHost;
use skep_host_api::runtime::Runtime;
use skep_host_api::shim::{CONFIG_FILE, Response, ShimConfig, ShimRequest};
use skep_types::container::ContainerState;

use crate::container::{
    Container, ContainerDriver, ContainerRecord, DEFAULT_STOP_TIMEOUT, ExecTable, FoundProcess, RECORD_FILE, relocate,
    sync_docker_paths,
};
use crate::exec_root::{make_dirs, reach_shim};
use crate::files::{read_json, read_with_copy};
use crate::load::LoadTable;
use crate::metrics::Metrics;
use crate::net::{NetConfig, NetworkManager, Sandbox};
use crate::plugin::Plugins;
use crate::shim_client::ShimConnection;
use crate::task_load::TaskCounters;
use crate::volumes::{VolumeMounts, VolumeStore};
use crate::{Engine, EngineConfig, without_device_filter};

/// Time that the API waits for the containers that start with the daemon.
const FIRST_STARTS: Duration = Duration::from_secs(10);

/// Max simultaneous queries of shims for their state. Each shim has to be scheduled before it responds.
const GREETINGS: usize = 64;

/// Errors that prevent the engine from starting.
#[derive(Debug, thiserror::Error)]
pub enum EngineOpenError {
    /// A directory of the data root or exec root cannot be used.
    #[error("{operation} {path}")]
    Disk {
        /// The operation that failed.
        operation: &'static str,
        /// Path of the directory.
        path: String,
        /// Cause of the failure.
        #[source]
        cause: std::io::Error,
    },
    /// The networks cannot be set up.
    #[error("set up the networks")]
    Network(#[source] crate::net::NetError),
}

impl Engine {
    /// Opens the data root, adopts running containers, and starts stopped ones according to their restart policies.
    ///
    /// # Errors
    /// When directories cannot be created or the networks cannot be set up.
    #[boxed]
    pub async fn open(
        config: EngineConfig,
        runtime: Arc<dyn Runtime>,
        images: Arc<dyn ContainerImages>,
        net_host: Arc<dyn NetHost>,
        net_config: NetConfig,
        attachments: Arc<dyn OverlayAttachments>,
    ) -> Result<Arc<Self>, EngineOpenError> {
        let disk = |operation: &'static str, path: &std::path::Path| {
            let path = path.display().to_string();
            move |cause| EngineOpenError::Disk { operation, path, cause }
        };
        if let skep_host_api::runtime::AppArmor::WithoutDefault(why) = runtime.facts().apparmor {
            tracing::warn!(error = why, "containers run without an AppArmor profile");
        }
        if let Some(why) = runtime.facts().no_device_filter {
            tracing::warn!("{}", without_device_filter(&why));
        }
        let containers = config.data_root.join("containers");
        make_dirs(&config).map_err(|(dir, cause)| disk("make", &dir)(cause))?;
        let volumes = VolumeStore::with_mounts(&config.data_root, VolumeMounts::adopt(&config.exec_root));
        let volumes = volumes.map_err(disk("open the volumes of", &config.data_root))?;
        volumes.damage().for_each(|text| tracing::error!("{text}"));
        let (mut known, mut damaged) = (Vec::new(), Vec::new());
        for entry in std::fs::read_dir(&containers).map_err(disk("read", &containers))?.flatten() {
            let dir = entry.path();
            match read_with_copy::<ContainerRecord>(&dir.join(RECORD_FILE)) {
                Ok(mut record) if record.info.id.len() == 64 => {
                    skep_types::migrations::container(&mut record.format, &mut record.info.host);
                    relocate(&mut record, &config.data_root);
                    let bundle = config.exec_root.join("c").join(&record.info.id[..24]);
                    let (container, calls) = Container::new(record, dir, bundle);
                    known.push((Arc::new(container), calls));
                }
                Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
                    tracing::error!(dir = %dir.display(), error = %e, "container record is damaged; ignoring the container and keeping its files");
                    damaged.push(entry.file_name().to_string_lossy().chars().take(12).collect::<String>());
                }
                _ => {
                    // Its creation or removal was interrupted, so no client relies on it.
                    let _ = skep_archive::remove_tree(&dir);
                }
            }
        }
        let found: Vec<_> = futures_util::stream::iter(known)
            .map(async |(container, calls)| {
                let process = find_process(&runtime, &container).await;
                (container, calls, process)
            })
            .buffered(GREETINGS)
            .collect()
            .await;
        let ids = found.iter().map(|(container, ..)| container.id.clone()).collect();
        if let Err(e) = sync_docker_paths(&config.data_root, &ids) {
            tracing::warn!(error = %e, "monitoring programs may not find the writable layers of containers");
        }
        let alive =
            found.iter().filter(|(_, _, (process, _))| matches!(process, FoundProcess::Created | FoundProcess::Running));
        let sandboxes: Vec<Sandbox> = alive.filter_map(|(container, ..)| container.record().sandbox).collect();
        let net = NetworkManager::open(net_host, net_config, sandboxes).await.map_err(EngineOpenError::Network)?;
        let plugins = Arc::new(Plugins::new(config.plugins.clone()));
        let engine = Arc::new(Self {
            runtimes: Mutex::new(config.runtimes.clone()),
            config,
            plugins,
            runtime,
            images,
            attachments,
            net: Arc::new(net),
            leases: crate::leases::duty::stored_leases(&volumes),
            volumes: Arc::new(volumes),
            events: Arc::default(),
            metrics: Metrics::default(),
            load: LoadTable::default(),
            task_counters: TaskCounters::default(),
            execs: Arc::new(ExecTable::default()),
            shippers: skep_logdriver::Shippers::default(),
            registry: Mutex::default(),
            each_host: tokio::sync::Mutex::default(),
            plugin_networks: tokio::sync::Mutex::default(),
            stop_timeout: AtomicI64::new(DEFAULT_STOP_TIMEOUT),
            first_starts: Mutex::default(),
            closing: AtomicBool::new(false),
            damaged_records: damaged,
            users: crate::container::UserNamespaces::default(),
            volume_turns: crate::container::VolumeTurns::default(),
        });
        for (container, ..) in &found {
            engine.registry_insert(Arc::clone(container));
            let held: Vec<_> = container.record().places.into_iter().map(|p| p.held).collect();
            engine.attachments.adopt(&held);
        }
        let all = Arc::downgrade(&engine);
        let fixed = move || all.upgrade().map(|engine| engine.fixed_addresses()).unwrap_or_default();
        engine.net.set_fixed_addresses(fixed).await;
        engine.clear_unknown_bundles().await;
        for (container, calls, process) in found {
            // The last log records of ended containers may not have been sent yet.
            if container.info().started_at.0 != 0 {
                engine.ship_later(&container).await;
            }
            let mut driver = ContainerDriver::new(&engine, &container, calls, process);
            let start = driver.recover().await;
            driver.spawn();
            crate::lock(&engine.first_starts).extend(start);
        }
        tokio::spawn(Self::pack_logs(Arc::downgrade(&engine)));
        tokio::spawn(Self::report_fences(Arc::downgrade(&engine)));
        tokio::spawn(Self::watch_mounts(Arc::downgrade(&engine)));
        tokio::spawn(Self::follow_name_servers(Arc::downgrade(&engine)));
        tokio::spawn(Plugins::watch(Arc::downgrade(&engine.plugins)));
        tokio::spawn(Self::record_load(Arc::downgrade(&engine)));
        tokio::spawn(Self::sweep_mounts(Arc::downgrade(&engine)));
        tokio::spawn(Self::expire_previews(Arc::downgrade(&engine)));
        tokio::spawn(Self::watch_exec_root(Arc::downgrade(&engine)));
        Ok(engine)
    }

    /// Waits until the containers that start with the daemon have started or failed. Those that depend on another container, a
    /// network of the swarm or a plugin may start later.
    pub async fn first_starts(&self) {
        let starts = std::mem::take(&mut *crate::lock(&self.first_starts));
        let all = async {
            for start in starts {
                // The container's task has logged an error.
                let _ = start.await;
            }
        };
        if tokio::time::timeout(FIRST_STARTS, all).await.is_err() {
            tracing::warn!("some containers are still starting");
        }
    }

    /// Ends the containers of this data root that run without a record, and removes their bundles.
    async fn clear_unknown_bundles(&self) {
        for entry in std::fs::read_dir(self.config.exec_root.join("c")).into_iter().flatten().flatten() {
            let bundle = entry.path();
            let known = entry.file_name().to_str().is_some_and(|name| self.find(name).is_ok());
            let Ok(config) = read_json::<ShimConfig>(&bundle.join(CONFIG_FILE)) else { continue };
            // The program of a container with a damaged record keeps running. The operator decides what to do with it.
            let is_damaged = self.config.data_root.join("containers").join(&config.id).exists();
            // Another daemon may use the same exec root.
            if !known && !is_damaged && config.exit_file.starts_with(&self.config.data_root) {
                tracing::warn!(container = %config.id, "ending a container that has no record");
                let cgroup = config.spec["linux"]["cgroupsPath"].as_str().unwrap_or_default().to_owned();
                self.kill_group(&config.id, &bundle, cgroup).await;
                let _ = skep_archive::remove_tree(&bundle);
            }
        }
    }
}

/// Determines the state of a container's process, and connects to its shim.
pub(crate) async fn find_process(runtime: &Arc<dyn Runtime>, container: &Container) -> (FoundProcess, Option<ShimConnection>) {
    let info = container.info();
    let without = || if container.bundle.exists() { FoundProcess::Remains } else { FoundProcess::Nothing };
    if info.state != ContainerState::Running {
        return (without(), None);
    }
    let Some(mut connection) = reach_shim(runtime, container).await else { return (without(), None) };
    match connection.call(&ShimRequest::Hello).await {
        Ok(Response::Hello { pid, started, .. }) if pid == info.pid => {
            (if started { FoundProcess::Running } else { FoundProcess::Created }, Some(connection))
        }
        _ => (FoundProcess::Remains, None),
    }
}
