//! JSON of the objects on the watch stream. Rows contain what lists show; everything else has its own calls.

use std::collections::BTreeMap;
use std::path::Path;

use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use skep_types::file::{FileKind, StoredFile};
use skep_types::history::STACK_LABEL;
use skep_types::object::{Network, Node, Service, TaskState, UpdateStatus};
use skep_types::path::is_system;
use skep_types::spec::{Labels, MountKind, PortConfig, ServiceMode};
use skep_types::watch::{ListedTask, ManagerGroup, ObjectId, SwarmObjects};
use skep_types::{FileId, NetworkId, NodeId, ServiceId, TaskId, Time};

/// Nano-CPUs of a core.
const NANO: f64 = 1e9;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A time in seconds since 1970 with three decimals.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) struct Seconds(Time);

impl Serialize for Seconds {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Exact: milliseconds since 1970 have less than 53 bits.
        serializer.serialize_f64((self.0.0 / 1_000_000) as f64 / 1e3)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceRow<'a> {
    #[serde(rename = "ID")]
    id: ServiceId,
    name: &'a str,
    #[serde(skip_serializing_if = "is_default")]
    stack: &'a str,
    image: &'a str,
    mode: &'static str,
    #[serde(skip_serializing_if = "is_default")]
    replicas: u64,
    /// Number of earlier runs of a job.
    #[serde(skip_serializing_if = "is_default")]
    iteration: u64,
    #[serde(skip_serializing_if = "is_default")]
    ports: Vec<String>,
    created: Seconds,
    updated: Seconds,
    version: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    update: Option<UpdateRow<'a>>,
    #[serde(skip_serializing_if = "is_default")]
    cpu: f64,
    #[serde(skip_serializing_if = "is_default")]
    memory: u64,
    #[serde(skip_serializing_if = "is_default")]
    networks: Vec<NetworkId>,
    #[serde(skip_serializing_if = "is_default")]
    secrets: Vec<FileId>,
    #[serde(skip_serializing_if = "is_default")]
    configs: Vec<FileId>,
    #[serde(skip_serializing_if = "is_default")]
    can_roll_back: bool,
    /// Bind mounts with data. They are no volumes, so they have neither backups nor standbys.
    #[serde(skip_serializing_if = "is_default")]
    host_paths: Vec<&'a str>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct UpdateRow<'a> {
    state: &'static str,
    started: Seconds,
    #[serde(skip_serializing_if = "is_default")]
    completed: Seconds,
    #[serde(skip_serializing_if = "is_default")]
    message: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct TaskRow<'a> {
    #[serde(rename = "ID")]
    id: TaskId,
    service: ServiceId,
    #[serde(skip_serializing_if = "is_default")]
    slot: u64,
    #[serde(skip_serializing_if = "is_default")]
    iteration: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<NodeId>,
    state: &'static str,
    desired: &'static str,
    since: Seconds,
    /// Set only while the task waits for a node: each scheduling attempt changes `since`.
    #[serde(skip_serializing_if = "is_default")]
    created: Seconds,
    #[serde(skip_serializing_if = "is_default")]
    err: &'a str,
    #[serde(skip_serializing_if = "is_default")]
    image: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct NodeRow<'a> {
    #[serde(rename = "ID")]
    id: NodeId,
    name: &'a str,
    role: &'static str,
    #[serde(skip_serializing_if = "is_default")]
    leader: bool,
    #[serde(skip_serializing_if = "is_default")]
    reachable: bool,
    state: &'static str,
    since: Seconds,
    #[serde(skip_serializing_if = "is_default")]
    message: &'a str,
    #[serde(skip_serializing_if = "is_default")]
    full_disk: bool,
    #[serde(skip_serializing_if = "is_default")]
    disk_error: &'a str,
    #[serde(skip_serializing_if = "is_default")]
    disk_warning: &'a str,
    #[serde(skip_serializing_if = "is_default")]
    warning: &'a str,
    /// Most other nodes do not reach it.
    #[serde(skip_serializing_if = "is_default")]
    cut_off: bool,
    /// Nodes that do not answer its probes.
    #[serde(skip_serializing_if = "is_default")]
    silent: &'a [NodeId],
    availability: &'static str,
    #[serde(skip_serializing_if = "is_default")]
    address: String,
    version: &'a str,
    os: &'a str,
    arch: &'a str,
    cpus: f64,
    memory: u64,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    labels: &'a Labels,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct NetworkRow<'a> {
    #[serde(rename = "ID")]
    id: NetworkId,
    name: &'a str,
    #[serde(skip_serializing_if = "is_default")]
    stack: &'a str,
    driver: &'a str,
    scope: &'static str,
    subnets: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    ingress: bool,
    #[serde(skip_serializing_if = "is_default")]
    internal: bool,
    #[serde(skip_serializing_if = "is_default")]
    attachable: bool,
    #[serde(skip_serializing_if = "is_default")]
    encrypted: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct FileRow<'a> {
    #[serde(rename = "ID")]
    id: FileId,
    name: &'a str,
    #[serde(skip_serializing_if = "is_default")]
    stack: &'a str,
    created: Seconds,
    updated: Seconds,
}

fn stack(labels: &Labels) -> &str {
    labels.get(STACK_LABEL).map(String::as_str).unwrap_or_default()
}

fn port(port: &PortConfig) -> String {
    let published = if port.published == 0 { String::new() } else { format!("{}:", port.published) };
    format!("{published}{}/{}", port.target, port.protocol.as_str())
}

fn update(status: &UpdateStatus) -> UpdateRow<'_> {
    UpdateRow {
        state: status.state.as_str(),
        started: Seconds(status.started_at),
        completed: Seconds(status.completed_at.unwrap_or_default()),
        message: &status.message,
    }
}

fn service(service: &Service) -> ServiceRow<'_> {
    let (spec, container) = (&service.spec, &service.spec.task.container);
    let files = |kind: FileKind| container.files.iter().filter(|file| file.kind == kind).map(|file| file.id).collect();
    let written = container.mounts.iter().filter(|mount| mount.kind == MountKind::Bind && !mount.read_only);
    ServiceRow {
        id: service.id,
        name: &spec.name,
        stack: stack(&spec.labels),
        image: container.image.split('@').next().unwrap_or_default(),
        mode: spec.mode.as_str(),
        replicas: match spec.mode {
            ServiceMode::Replicated { replicas } => replicas,
            // A scheduled job that has never run.
            _ if service.job.is_some_and(|job| job.last_execution == Time(0)) => 0,
            ServiceMode::ReplicatedJob { total_completions, .. } => total_completions,
            ServiceMode::Global | ServiceMode::GlobalJob => 0,
        },
        iteration: service.iteration().unwrap_or_default(),
        ports: service.ports.iter().map(port).collect(),
        created: Seconds(service.meta.created_at),
        updated: Seconds(service.meta.updated_at),
        version: service.meta.version.0,
        update: service.update_status.as_ref().map(update),
        cpu: spec.task.resources.reserve_nano_cpus as f64 / NANO,
        memory: spec.task.resources.reserve_memory,
        networks: spec.task.networks.iter().map(|network| network.target).collect(),
        secrets: files(FileKind::Secret),
        configs: files(FileKind::Config),
        can_roll_back: service.previous_spec.is_some(),
        host_paths: written.map(|mount| mount.source.as_str()).filter(|path| !is_system(Path::new(path))).collect(),
    }
}

fn task(listed: &ListedTask) -> TaskRow<'_> {
    let task = &*listed.task;
    TaskRow {
        id: task.id,
        service: task.service,
        slot: task.slot,
        iteration: task.iteration.unwrap_or_default(),
        node: task.node,
        state: task.status.state.as_str(),
        desired: task.desired.as_str(),
        since: Seconds(task.status.timestamp),
        created: if task.status.state == TaskState::Pending { Seconds(task.meta.created_at) } else { Seconds::default() },
        err: task.status.err.as_deref().or(task.given_up.as_deref()).unwrap_or_default(),
        image: listed.own_image.as_deref().unwrap_or_default(),
    }
}

fn node<'a>(node: &'a Node, managers: &ManagerGroup) -> NodeRow<'a> {
    let description = &node.description;
    // Earlier releases did not record this time.
    let since = if node.state_since == Time::default() { node.meta.updated_at } else { node.state_since };
    NodeRow {
        id: node.id,
        name: node.name(),
        role: node.role_name(),
        leader: managers.leader == Some(node.id),
        reachable: managers.reachable.get(&node.id).copied().unwrap_or_default(),
        state: node.state.as_str(),
        since: Seconds(since),
        message: &node.message,
        full_disk: description.has_full_disk,
        disk_error: &description.disk_error,
        disk_warning: &description.disk_warning,
        warning: &description.warning,
        cut_off: node.underlay.is_cut_off,
        silent: &description.reach.silent,
        availability: node.spec.availability.as_str(),
        address: node.addr.map(|address| address.to_string()).unwrap_or_default(),
        version: &description.engine_version,
        os: &description.os,
        arch: &description.architecture,
        cpus: description.nano_cpus as f64 / NANO,
        memory: description.memory,
        labels: &node.spec.labels,
    }
}

fn network(network: &Network) -> NetworkRow<'_> {
    let (spec, node_local) = (&network.spec, network.spec.each_host.as_ref());
    let subnets = network.subnets().map(|subnet| subnet.net.to_string());
    NetworkRow {
        id: network.id,
        name: &spec.name,
        stack: stack(&spec.labels),
        driver: node_local.map_or("overlay", |local| &local.driver),
        scope: "swarm",
        // The managers do not know the subnets of node-local networks.
        subnets: if node_local.is_some() {
            Vec::new()
        } else {
            subnets.chain(network.v6.map(|range| range.subnet.to_string())).collect()
        },
        ingress: spec.ingress,
        internal: spec.internal,
        attachable: spec.attachable,
        encrypted: spec.is_encrypted(),
    }
}

fn file(file: &StoredFile) -> FileRow<'_> {
    FileRow {
        id: file.id,
        name: &file.spec.name,
        stack: stack(&file.spec.labels),
        created: Seconds(file.meta.created_at),
        updated: Seconds(file.meta.updated_at),
    }
}

/// Serializes a list row by row, so that the rows never exist all at once.
struct Rows<I>(I);

impl<I: Iterator<Item: Serialize> + Clone> Serialize for Rows<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.clone())
    }
}

/// The rows of objects, by table.
pub(crate) struct ObjectRows<'a> {
    pub(crate) objects: &'a SwarmObjects,
    pub(crate) managers: &'a ManagerGroup,
    /// Leaves out empty tables.
    pub(crate) only_filled: bool,
}

impl ObjectRows<'_> {
    /// Adds the tables to a JSON object.
    pub(crate) fn write<M: SerializeMap>(&self, out: &mut M) -> Result<(), M::Error> {
        let objects = self.objects;
        let files = |kind| objects.files.iter().filter(move |stored| stored.spec.kind == kind).map(|stored| file(stored));
        self.table(out, "Services", objects.services.iter().map(|found| service(found)))?;
        self.table(out, "Tasks", objects.tasks.iter().map(task))?;
        self.table(out, "Nodes", objects.nodes.iter().map(|found| node(found, self.managers)))?;
        self.table(out, "Networks", objects.networks.iter().map(|found| network(found)))?;
        self.table(out, "Secrets", files(FileKind::Secret))?;
        self.table(out, "Configs", files(FileKind::Config))
    }

    fn table<M: SerializeMap>(
        &self,
        out: &mut M,
        name: &str,
        rows: impl Iterator<Item: Serialize> + Clone,
    ) -> Result<(), M::Error> {
        if self.only_filled && rows.clone().next().is_none() {
            return Ok(());
        }
        out.serialize_entry(name, &Rows(rows))
    }
}

impl Serialize for ObjectRows<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut out = serializer.serialize_map(None)?;
        self.write(&mut out)?;
        out.end()
    }
}

/// Returns the IDs of removed objects, by table.
pub(crate) fn gone(removed: &[ObjectId]) -> BTreeMap<&'static str, Vec<String>> {
    let mut out: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for object in removed {
        let (table, id) = match object {
            ObjectId::Service(id) => ("Services", id.to_string()),
            ObjectId::Task(id) => ("Tasks", id.to_string()),
            ObjectId::Node(id) => ("Nodes", id.to_string()),
            ObjectId::Network(id) => ("Networks", id.to_string()),
            ObjectId::File(FileKind::Secret, id) => ("Secrets", id.to_string()),
            ObjectId::File(FileKind::Config, id) => ("Configs", id.to_string()),
        };
        out.entry(table).or_default().push(id);
    }
    out
}
