//! Containers and networks of tasks on this host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::Path;

use async_trait::async_trait;
use skep_engine_api::{Containers, Phase, Result, TaskEngine};
use skep_host_api::shim::{EXIT_MARK, Orphans};
use skep_types::answers::{PortAnswers, ProbeRequest};
use skep_types::attach::HeldAddress;
use skep_types::container::{ContainerInfo, CreateContainer};
use skep_types::control::{ControlError, NodeLocalNetwork};
use skep_types::dataplane::DataPlane;
use skep_types::devices::{MAX_DEVICES, NodeDevices, is_reported};
use skep_types::exec::ExecConfig;
use skep_types::file::Bytes;
use skep_types::host::{LogOptions, LogRecord};
use skep_types::load::TaskLoad;
use skep_types::object::NodeDescription;
use skep_types::stamp::{NodeVolumes, VolumeClaim};
use skep_types::swarm_host::is_swarm_container;
use skep_types::wireguard::PublicKey;
use skep_types::{NodeId, TaskId};
use tokio::sync::{mpsc, watch};

use super::LocalObjects;

/// Drivers built into the engine.
const DRIVERS: [(&str, &str); 14] = [
    ("Log", "awslogs"),
    ("Log", "fluentd"),
    ("Log", "gelf"),
    ("Log", "journald"),
    ("Log", "json-file"),
    ("Log", "local"),
    ("Log", "none"),
    ("Log", "splunk"),
    ("Log", "syslog"),
    ("Network", "bridge"),
    ("Network", "host"),
    ("Network", "null"),
    ("Network", "overlay"),
    ("Volume", "local"),
];

/// Max bytes of a command's output to keep. Its last line becomes part of a task's status. A cut within it could divide a secret.
const MAX_OUTPUT: usize = 4096;

/// Collects the paths in a directory of devices. Returns `None` if the list is incomplete.
fn list_devices(directory: &Path, found: &mut BTreeSet<String>) -> Option<()> {
    for entry in std::fs::read_dir(directory).ok()?.flatten().filter(|entry| is_reported(&entry.path())) {
        let path = entry.path();
        found.insert(path.display().to_string());
        if found.len() > MAX_DEVICES {
            return None;
        }
        if path.is_dir() {
            list_devices(&path, found)?;
        }
    }
    Some(())
}

#[async_trait]
impl TaskEngine for LocalObjects {
    fn node(&self) -> NodeDescription {
        let facts = self.0.facts();
        let userns = self.0.without_userns().is_none().then_some(&skep_types::userns::DRIVER);
        let own = DRIVERS.iter().chain(userns).map(|(kind, name)| ((*kind).to_owned(), (*name).to_owned()));
        let plugins = self.0.plugins.volume_drivers().into_iter().map(|name| ("Volume".to_owned(), name));
        let runtimes: Vec<_> =
            crate::lock(&self.0.runtimes).others.keys().map(|name| ("Runtime".to_owned(), name.clone())).collect();
        let firewall_fault = self.0.net.firewall_fault();
        NodeDescription {
            hostname: facts.hostname,
            os: "linux".to_owned(),
            architecture: facts.architecture,
            nano_cpus: facts.cpus * 1_000_000_000,
            memory: facts.memory,
            disk_error: self.0.volumes.root_error().unwrap_or_default(),
            has_firewall_fault: firewall_fault.is_some(),
            blocks_containers: firewall_fault.as_ref().is_some_and(|fault| fault.blocks_containers),
            warning: self.0.damage().into_iter().chain(firewall_fault.map(|fault| fault.text)).collect::<Vec<_>>().join("; "),
            plugins: own.chain(plugins).chain(runtimes).chain(self.0.config.defaults.host_programs.drivers()).collect(),
            ..NodeDescription::default()
        }
    }

    async fn wireguard_key(&self) -> Result<PublicKey> {
        Ok(self.0.net.wireguard_key().await?)
    }

    fn has_ipv6(&self) -> bool {
        self.0.net.has_ipv6()
    }

    async fn devices(&self) -> Option<NodeDevices> {
        let engine = std::sync::Arc::clone(&self.0);
        let list = move || {
            let mut found = engine.cdi_devices().into_iter().collect();
            list_devices(Path::new("/dev"), &mut found)?;
            Some(NodeDevices(found))
        };
        tokio::task::spawn_blocking(list).await.ok()?
    }

    async fn volumes(&self) -> Option<NodeVolumes> {
        let volumes = std::sync::Arc::clone(&self.0.volumes);
        tokio::task::spawn_blocking(move || volumes.report()).await.ok()
    }

    fn admit_volume(&self, claim: &VolumeClaim) -> Result<()> {
        self.0.volumes.admit(claim).map(drop)
    }

    fn claim_volume(&self, claim: &VolumeClaim) -> Result<()> {
        self.0.claim_volume(claim)
    }

    fn containers(&self) -> Vec<ContainerInfo> {
        self.0.list()
    }

    async fn probe(&self, container: &str, request: &ProbeRequest) -> Result<PortAnswers> {
        Containers::probe(self, container, request).await
    }

    fn labelled(&self, key: &str, value: &str) -> Option<ContainerInfo> {
        self.0.labelled(key, value).map(|container| container.info())
    }

    async fn create(&self, request: CreateContainer, each_host: &[NodeLocalNetwork]) -> Result<String> {
        // Held until the container exists and keeps its networks.
        let _networks = match each_host.is_empty() {
            true => None,
            false => Some(self.0.make_networks(each_host).await?),
        };
        self.0.create(request).await
    }

    async fn resume(&self, container: &str) -> Result<()> {
        self.0.resume(container).await
    }

    async fn inherit_layer(&self, container: &str, predecessor: &str) -> Result<()> {
        self.0.inherit_layer(container, predecessor).await
    }

    async fn start(&self, container: &str, files: &[Bytes]) -> Result<()> {
        self.0.start_with(container, files).await
    }

    async fn run(&self, container: &str, command: ExecConfig) -> Result<(i32, String)> {
        let id = self.0.exec_create(container, ExecConfig { attach_stdout: true, attach_stderr: true, ..command }).await?;
        let (mut stream, mut output) = (self.0.exec_start(&id, Orphans::Kept).await?, Vec::new());
        while let Some((is_error, data)) = stream.output.recv().await {
            // Processes in the background keep the exec running.
            if is_error && let Some([code]) = data.strip_prefix(EXIT_MARK) {
                return Ok((i32::from(*code), String::from_utf8_lossy(&output).into_owned()));
            }
            output.extend_from_slice(&data);
            output.drain(..output.len().saturating_sub(MAX_OUTPUT));
        }
        Ok((self.0.exec(&id)?.exit_code.unwrap_or(-1), String::from_utf8_lossy(&output).into_owned()))
    }

    async fn stop(&self, container: &str, grace: i64) -> Result<()> {
        self.0.stop(container, Some(grace), None).await
    }

    async fn remove(&self, container: &str) -> Result<()> {
        // The client of the swarm socket has not requested this removal, so it must not lose the data of anonymous volumes.
        let info = self.0.find(container)?.info();
        let with_volumes = info.host.auto_remove || !is_swarm_container(&info.id, &info.config.labels);
        self.0.remove(container, true, with_volumes).await
    }

    fn has_waiting_client(&self, container: &str) -> bool {
        self.0.find(container).is_ok_and(|container| container.has_waiting_client())
    }

    fn watch(&self, container: &str) -> Result<watch::Receiver<Phase>> {
        Ok(self.0.find(container)?.watch())
    }

    async fn loads(&self) -> Result<Vec<(TaskId, TaskLoad)>> {
        self.0.task_loads().await
    }

    async fn connected_ports(&self) -> Vec<u16> {
        self.0.net.connected_ports().await
    }

    async fn logs(&self, container: &str, options: LogOptions) -> Result<mpsc::Receiver<LogRecord>> {
        Containers::logs(self, container, options).await
    }

    async fn set_dataplane(&self, node: NodeId, addr: Ipv4Addr, plane: DataPlane) -> Result<()> {
        Ok(self.0.net.set_dataplane(node, addr, plane).await?)
    }

    async fn dataplane(&self) -> Option<DataPlane> {
        self.0.net.dataplane().await
    }

    async fn task_addresses(&self) -> BTreeMap<Ipv4Addr, Ipv4Addr> {
        self.0.net.task_addresses().await
    }

    async fn leave_networks(&self) -> Result<()> {
        self.0.evict_all().await;
        Ok(self.0.net.clear_swarm().await?)
    }

    async fn tidy_networks(&self) {
        self.0.tidy_networks().await;
    }

    async fn evict(&self, held: &HeldAddress, why: &ControlError) {
        self.0.evict(held, why).await;
    }
}
