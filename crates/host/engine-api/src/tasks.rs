//! Calls with which the tasks of a swarm use the containers, networks and images of this host.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use async_trait::async_trait;
use skep_types::answers::{PortAnswers, ProbeRequest};
use skep_types::attach::HeldAddress;
use skep_types::container::{ContainerInfo, ContainerState, CreateContainer};
use skep_types::control::{ControlError, NodeLocalNetwork};
use skep_types::dataplane::DataPlane;
use skep_types::devices::NodeDevices;
use skep_types::exec::ExecConfig;
use skep_types::file::Bytes;
use skep_types::health::HealthStatus;
use skep_types::host::{LogOptions, LogRecord, RegistryAuth};
use skep_types::image::ImagePin;
use skep_types::load::TaskLoad;
use skep_types::object::NodeDescription;
use skep_types::stamp::{NodeVolumes, VolumeClaim};
use skep_types::wireguard::PublicKey;
use skep_types::{NodeId, TaskId};
use tokio::sync::{mpsc, watch};

use crate::Result;

/// State of a container as seen by waiting callers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Phase {
    /// State of the container.
    pub state: ContainerState,
    /// Number of exits since the daemon started.
    pub exits: u64,
    /// Last exit code.
    pub exit_code: i32,
    /// Error of the last start, or empty.
    pub error: String,
    /// True if the kernel killed the container because of its memory limit.
    pub oom: bool,
    /// True if the last run has ended with the host or with its shim.
    pub is_interrupted: bool,
    /// Result of the health check, if the container has one.
    pub health: Option<HealthStatus>,
    /// True if the health check reports work in progress.
    pub is_busy: bool,
    /// True if the container has been removed.
    pub removed: bool,
}

/// The containers and networks of this host, for tasks. `container` is the ID of a container.
#[async_trait]
pub trait TaskEngine: Send + Sync + 'static {
    /// Returns the host name, operating system, architecture, CPUs, memory and drivers of this host. The other fields are empty.
    fn node(&self) -> NodeDescription;
    /// Returns the key with which other nodes encrypt their packets for this host.
    async fn wireguard_key(&self) -> Result<PublicKey>;
    /// True if containers on this host can use IPv6.
    fn has_ipv6(&self) -> bool;
    /// Returns the devices of this host. `None` if they cannot be read, or are too many.
    async fn devices(&self) -> Option<NodeDevices>;
    /// Returns the named volumes on the disks of this host. `None` if they cannot be read.
    async fn volumes(&self) -> Option<NodeVolumes>;
    /// Checks that a volume has the files that a task claims. Changes nothing.
    fn admit_volume(&self, claim: &VolumeClaim) -> Result<()>;
    /// Checks that a volume has the files that a task claims, and gives them the stamp of the claim.
    fn claim_volume(&self, claim: &VolumeClaim) -> Result<()>;

    /// Returns all containers, newest first.
    fn containers(&self) -> Vec<ContainerInfo>;
    /// Finds the container that has a label with this value.
    fn labelled(&self, key: &str, value: &str) -> Option<ContainerInfo>;
    /// Creates a container and returns its ID. `each_host` lists networks that every host creates for itself: the missing ones are
    /// created first.
    async fn create(&self, request: CreateContainer, each_host: &[NodeLocalNetwork]) -> Result<String>;
    /// True if a client has attached to a container that has not started yet.
    fn has_waiting_client(&self, container: &str) -> bool;
    /// Gives a container that has not started the writable layer of another one with the same image. Repeating it has no effect.
    /// Fails while that one runs.
    async fn inherit_layer(&self, container: &str, predecessor: &str) -> Result<()>;
    /// Starts a container. `files` are the contents of its secrets and configs, which are never written to disk.
    async fn start(&self, container: &str, files: &[Bytes]) -> Result<()>;
    /// Starts a container of the swarm socket if its restart policy would have started it with the daemon.
    async fn resume(&self, container: &str) -> Result<()>;
    /// Returns the ports on which a container serves others, with their answers. There are none without a network of its own.
    async fn probe(&self, container: &str, request: &ProbeRequest) -> Result<PortAnswers>;
    /// Runs a command in a container to its end. Returns its exit code and the end of its output.
    async fn run(&self, container: &str, command: ExecConfig) -> Result<(i32, String)>;
    /// Stops a container: sends its stop signal, then SIGKILL after `grace` seconds.
    async fn stop(&self, container: &str, grace: i64) -> Result<()>;
    /// Removes a container and its anonymous volumes, even if it is running.
    async fn remove(&self, container: &str) -> Result<()>;
    /// Returns the current and all later states of a container.
    fn watch(&self, container: &str) -> Result<watch::Receiver<Phase>>;
    /// Returns the load of the running tasks since the previous call, without its time.
    async fn loads(&self) -> Result<Vec<(TaskId, TaskLoad)>>;
    /// Waits for new connections to published TCP ports whose connections are counted. Returns these ports.
    async fn connected_ports(&self) -> Vec<u16>;
    /// Returns the log of a container. When following, the log ends with the container.
    async fn logs(&self, container: &str, options: LogOptions) -> Result<mpsc::Receiver<LogRecord>>;

    /// Applies the network state that the managers sent. `addr` is the address of this node.
    async fn set_dataplane(&self, node: NodeId, addr: Ipv4Addr, plane: DataPlane) -> Result<()>;
    /// Returns the network state that was applied last; `None` outside a swarm.
    async fn dataplane(&self) -> Option<DataPlane>;
    /// Returns the addresses at which this host reaches its own tasks, by their address on the ingress network.
    async fn task_addresses(&self) -> BTreeMap<Ipv4Addr, Ipv4Addr>;
    /// Removes the networks of the swarm and disconnects all containers from them, because this host has left the swarm.
    async fn leave_networks(&self) -> Result<()>;
    /// Removes the networks that this host has created for tasks and that no container needs any more.
    async fn tidy_networks(&self);
    /// Disconnects a container from an overlay network on which it has lost its address.
    async fn evict(&self, held: &HeldAddress, why: &ControlError);
}

/// The images of this host, for tasks.
#[async_trait]
pub trait TaskImages: Send + Sync + 'static {
    /// True if the image is present on this host.
    fn has(&self, reference: &str) -> bool;
    /// Pulls an image. Calls for the same image wait for each other. A registry that has just failed to answer is not tried again: the
    /// earlier error is returned.
    async fn pull(&self, reference: &str, auth: RegistryAuth) -> Result<()>;
    /// Gets an image with a digest from another node, without the consent of its registry. Returns false if no node has it.
    async fn borrow(&self, reference: &str) -> Result<bool>;
    /// Gets an image that no registry has from another node, unless this host has it. `reference` is the service's name for it. Fails
    /// with [`Unavailable`](skep_types::control::Code::Unavailable) if a later attempt may succeed.
    async fn obtain(&self, pin: &ImagePin, reference: &str, auth: RegistryAuth) -> Result<()>;
}
