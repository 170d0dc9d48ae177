//! Containers of this host.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use skep_engine_api::{
    Archive, AttachOptions, ContainerCount, Containers, CopyOptions, ExitFuture, Result, Stdio, Upload, WaitCondition, Waited,
};
use skep_types::answers::{PortAnswers, ProbeRequest};
use skep_types::container::{ContainerInfo, CreateContainer, PathStat};
use skep_types::control::{Code, ControlError};
use skep_types::host::{LogOptions, LogRecord};
use skep_types::metrics::HostCounters;
use skep_types::usage::{FilesystemChange, HostLoad, LoadFilter, LoadHistory, NewLimits, Process, ProcessTable, Usage};
use tokio::sync::mpsc;

use super::LocalObjects;
use crate::Engine;
use crate::container::{Container, WaitFor, has_readable_log, named_networks};
use crate::error::{internal, invalid};
use crate::logs;
use crate::net::{Ingress, LocalNetwork};

/// Max chunks of a layer that are buffered for an image while the container is paused.
const LAYER_QUEUE: usize = 4;

/// Objects from which the fields follow that a container's record does not contain. They are collected once for a list.
struct Related {
    networks: Vec<LocalNetwork>,
    /// Names that links give to containers, by ID.
    linked: BTreeMap<String, Vec<String>>,
    /// Running execs by the ID of their container.
    execs: BTreeMap<String, Vec<String>>,
    /// The ingress network, if a container is on it.
    ingress: Option<Ingress>,
}

impl LocalObjects {
    /// Collects them for some containers.
    async fn related(&self, containers: &[Arc<Container>]) -> Related {
        let ingress = match containers.iter().any(|container| container.has_ingress_address()) {
            true => self.0.net.ingress().await,
            false => None,
        };
        Related {
            networks: self.0.net.networks().await,
            linked: self.0.linked_names(),
            execs: self.0.execs.all_running(),
            ingress,
        }
    }

    /// Returns a container with all fields.
    fn info(&self, container: &Container, related: &Related) -> ContainerInfo {
        let mut record = container.record();
        if let Some(notice) = self.0.fence_notice(container) {
            (record.info.paused, record.info.error) = (true, notice);
        }
        self.0.name_links(&mut record.info.host.sharing.links);
        let of = |all: &BTreeMap<String, Vec<String>>| all.get(&container.id).cloned().unwrap_or_default();
        let (linked_as, exec_ids) = (of(&related.linked), of(&related.execs));
        let networks = named_networks(&record, &related.networks);
        if let (Some(ingress), Some(address), Some(sandbox)) = (&related.ingress, record.ingress_address, &record.sandbox) {
            record.info.endpoints.push(ingress.endpoint(address, sandbox));
        }
        let layers = record.lower.iter().map(|layer| layer.display().to_string()).collect();
        ContainerInfo { networks, exec_ids, layers, linked_as, ..record.info }
    }
}

#[async_trait]
impl Containers for LocalObjects {
    async fn probe(&self, container: &str, request: &ProbeRequest) -> Result<PortAnswers> {
        let info = Containers::get(self, container).await?;
        Ok(self.0.net.probe(&info.id, info.pid, request).await)
    }

    async fn dial(&self, container: &str, port: u16) -> Result<tokio::net::TcpStream> {
        let info = Containers::get(self, container).await?;
        let failed = |why| ControlError::new(Code::Conflict, format!("connect to TCP port {port} of {}: {why}", info.name));
        self.0.net.dial(&info.id, info.pid, port).await.map_err(failed)
    }

    async fn list(&self) -> Result<Vec<ContainerInfo>> {
        let mut all = self.0.containers();
        let related = self.related(&all).await;
        // Newest first. Moving the records themselves would take longer.
        all.sort_by_cached_key(|container| std::cmp::Reverse(container.created()));
        Ok(all.iter().map(|container| self.info(container, &related)).collect())
    }

    async fn count(&self) -> ContainerCount {
        let mut count = ContainerCount::default();
        for container in self.0.containers() {
            *match container.read(|info| (info.paused, info.pid != 0)) {
                (true, _) => &mut count.paused,
                (false, true) => &mut count.running,
                (false, false) => &mut count.stopped,
            } += 1;
        }
        count
    }

    async fn get(&self, target: &str) -> Result<ContainerInfo> {
        let container = self.0.find(target)?;
        let related = self.related(std::slice::from_ref(&container)).await;
        Ok(self.info(&container, &related))
    }

    async fn create(&self, request: CreateContainer) -> Result<String> {
        self.0.create(request).await
    }

    async fn start(&self, target: &str) -> Result<()> {
        self.0.start(target).await
    }

    async fn stop(&self, target: &str, timeout: Option<i64>, signal: Option<&str>) -> Result<()> {
        self.0.stop(target, timeout, signal).await
    }

    async fn restart(&self, target: &str, timeout: Option<i64>, signal: Option<&str>) -> Result<()> {
        self.0.restart(target, timeout, signal).await
    }

    async fn kill(&self, target: &str, signal: Option<&str>) -> Result<()> {
        self.0.kill(target, signal).await
    }

    async fn remove(&self, target: &str, force: bool, volumes: bool) -> Result<()> {
        self.0.remove(target, force, volumes).await
    }

    async fn remove_link(&self, name: &str) -> Result<()> {
        self.0.remove_link(name).await
    }

    async fn pause(&self, target: &str) -> Result<()> {
        self.0.pause(target).await
    }

    async fn unpause(&self, target: &str) -> Result<()> {
        self.0.unpause(target).await
    }

    async fn rename(&self, target: &str, name: &str) -> Result<()> {
        self.0.rename(target, name).await
    }

    async fn update(&self, target: &str, limits: NewLimits) -> Result<Vec<String>> {
        self.0.update_limits(target, limits).await
    }

    async fn wait(&self, target: &str, condition: WaitCondition) -> Result<ExitFuture> {
        let wait_for = match condition {
            WaitCondition::NotRunning => WaitFor::NotRunning,
            WaitCondition::NextExit => WaitFor::NextExit,
            WaitCondition::Removed => WaitFor::Removed,
        };
        let waiting = self.0.find(target)?.wait(wait_for);
        Ok(Box::pin(async move {
            let phase = waiting.await;
            // Clients that wait for a start report its error themselves.
            let has_error = !phase.removed && condition != WaitCondition::NextExit;
            Waited { code: phase.exit_code, error: if has_error { phase.error } else { String::new() } }
        }))
    }

    async fn attach(&self, target: &str, options: AttachOptions) -> Result<Stdio> {
        let AttachOptions { stdin, stdout, stderr } = options;
        let container = self.0.find(target)?;
        let stream = container.attach(stdin, stdout, stderr).await?;
        self.0.container_event(&container, "attach", []);
        Ok(super::stdio(stream))
    }

    async fn detached(&self, target: &str) -> Result<()> {
        let container = self.0.find(target)?;
        self.0.container_event(&container, "detach", []);
        Ok(())
    }

    async fn resize(&self, target: &str, height: u16, width: u16) -> Result<()> {
        self.0.resize(target, height, width).await
    }

    async fn logs(&self, target: &str, options: LogOptions) -> Result<mpsc::Receiver<LogRecord>> {
        let container = self.0.find(target)?;
        let info = container.info();
        if !has_readable_log(&info) {
            return Err(invalid("configured logging driver does not support reading"));
        }
        Ok(logs::stream(info.log_path.into(), options, move || container.is_running()))
    }

    async fn usage(&self, target: &str) -> Result<Option<Usage>> {
        self.0.usage(target).await
    }

    async fn counters(&self) -> Result<HostCounters> {
        self.0.counters().await
    }

    async fn load_now(&self) -> Result<HostLoad> {
        self.0.load_now().await
    }

    async fn load_history(&self, filter: &LoadFilter) -> LoadHistory {
        self.0.load_history(filter)
    }

    async fn processes(&self, target: &str) -> Result<Vec<Process>> {
        let processes = self.0.processes(target).await?;
        let container = self.0.find(target)?;
        self.0.container_event(&container, "top", []);
        Ok(processes)
    }

    async fn ps(&self, target: &str, arguments: &str) -> Result<ProcessTable> {
        let table = self.0.ps(target, arguments).await?;
        let container = self.0.find(target)?;
        self.0.container_event(&container, "top", []);
        Ok(table)
    }

    async fn size(&self, target: &str) -> Result<u64> {
        self.0.written(target).await
    }

    async fn path_stat(&self, target: &str, path: &str) -> Result<PathStat> {
        self.0.path_stat(target, path).await
    }

    async fn copy_out(&self, target: &str, path: &str) -> Result<(PathStat, Archive)> {
        self.0.copy_out(target, path).await
    }

    async fn copy_in(&self, target: &str, path: &str, options: CopyOptions, archive: Upload) -> Result<()> {
        self.0.copy_in(target, path, options.keep_kinds, options.to_user, archive).await
    }

    async fn changes(&self, target: &str) -> Result<Vec<FilesystemChange>> {
        self.0.changes(target).await
    }

    async fn export(&self, target: &str) -> Result<Archive> {
        self.0.export(target).await
    }

    async fn layer(&self, target: &str, pause: bool) -> Result<(ContainerInfo, Archive)> {
        let info = self.0.find(target)?.info();
        if !pause {
            let layer = self.0.layer(&info.id).await?;
            return Ok((info, layer));
        }
        // A separate task, so that the container is unpaused even if the client disconnects.
        let (engine, id) = (Arc::clone(&self.0), info.id.clone());
        let layer = tokio::spawn(async move { paused_layer(engine, id).await }).await;
        Ok((info, layer.map_err(|e| internal("read the container's layer", e))??))
    }
}

/// Returns a container's layer and keeps the container paused while it is read.
async fn paused_layer(engine: Arc<Engine>, id: String) -> Result<Archive> {
    // A container that was already paused stays paused.
    let is_paused = engine.pause_to_read(&id).await.is_ok();
    let mut layer = match engine.layer(&id).await {
        Ok(layer) if is_paused => layer,
        result => {
            if is_paused {
                unpause(&engine, &id).await;
            }
            return result;
        }
    };
    let (sender, receiver) = mpsc::channel(LAYER_QUEUE);
    tokio::spawn(async move {
        while let Some(chunk) = layer.recv().await {
            if sender.send(chunk).await.is_err() {
                break;
            }
        }
        unpause(&engine, &id).await;
    });
    Ok(receiver)
}

async fn unpause(engine: &Engine, id: &str) {
    if let Err(e) = engine.unpause(id).await {
        tracing::warn!(container = id, error = %e, "cannot unpause the container after reading its layer");
    }
}
