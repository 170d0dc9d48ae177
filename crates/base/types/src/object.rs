//! Cluster objects (swarm, nodes, networks, services): their specs, allocated resources and current state.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

pub use crate::service::{JobStatus, Service, UpdateState, UpdateStatus, VirtualIp};
pub use crate::task::{Attachment, ContainerStatus, SlotKey, Task, TaskState, TaskStatus, VolumeHome};

use crate::attach::HeldAddresses;
use crate::net::{Pairing, V6Range};
use crate::page::PageAccess;
use crate::spec::{Availability, ClusterSpec, GenericResource, NetworkSpec, NodeSpec, Role};
use crate::stamp::{NodeVolume, NodeVolumes};
use crate::token::LimitedToken;
use crate::underlay::{HostKey, HostNetwork, NodeUnderlay, Reach, SwarmTunnel, WayIn, is_default};
use crate::volume_record::{LostHolder, RecordedBackups, VolumeRecord};
use crate::wireguard::PublicKey;
use crate::{ClusterId, IpNet, Ipv4Net, Ipv6Net, NetworkId, NodeId, Secret, Time};

/// Raft log index of the last write of an object. An update must name the version that it is based on; otherwise it
/// fails with `update out of sequence`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Version(pub u64);

/// Metadata that every object has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Meta {
    /// Version after the last write.
    pub version: Version,
    /// Creation time.
    pub created_at: Time,
    /// Time of the last write.
    pub updated_at: Time,
}

/// The swarm. The cluster store has exactly one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// Id of the swarm.
    pub id: ClusterId,
    /// Version and timestamps.
    pub meta: Meta,
    /// Settings that an operator can change.
    pub spec: ClusterSpec,
    /// Root certificate that all nodes trust, in PEM format.
    pub root_ca_cert: String,
    /// Private key of the root certificate, in PEM format. Only managers have it, and the API never returns it.
    pub root_ca_key: Secret,
    /// Join token for workers (`SWMTKN-1-…`).
    pub worker_token: String,
    /// Join token for managers (`SWMTKN-1-…`).
    pub manager_token: String,
    /// Address pools from which overlay networks get their subnets, in order of use. They do not overlap. Default:
    /// 10.0.0.0/8.
    pub address_pools: Vec<Ipv4Net>,
    /// Prefix length of the subnets that are cut from the address pools. Default: 24.
    pub subnet_size: u8,
    /// UDP port for VXLAN traffic. Default: 4789.
    pub data_path_port: u16,
    /// The current root certificate, signed by the previous root, in PEM format. It is sent along with every issued
    /// certificate, so that nodes which trust only the previous root can verify the chain. Empty if the root was never
    /// replaced.
    #[serde(default)]
    pub intermediate: String,
    /// Root rotation in progress, if any.
    #[serde(default)]
    pub root_rotation: Option<Box<RootRotation>>,
    /// Value of [`crate::spec::CaSpec::force_rotate`] at the last root rotation.
    #[serde(default)]
    pub last_forced_rotation: u64,
    /// Key that unlocks restarted managers (`SWMKEY-1-…`). Empty if autolock is off. Only `swarm unlock-key` returns
    /// it.
    #[serde(default)]
    pub unlock_key: Secret,
    /// Removed nodes whose certificates may still be valid, with the time at which each certificate has certainly
    /// expired. The number of entries is limited.
    #[serde(default)]
    pub blacklist: BTreeMap<NodeId, Time>,
    /// Join tokens that expire or can be used a limited number of times. The number of entries is limited.
    #[serde(default)]
    pub limited_tokens: Vec<LimitedToken>,
    /// Links and sessions of the web page. The number of entries is limited.
    #[serde(default)]
    pub page_access: Vec<PageAccess>,
    /// Keys of pipelines. The number of entries is limited.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stack_keys: Vec<crate::stack_key::StackKey>,
    /// Addresses of proxies in front of the entries for host names. The entries believe what these proxies say about their clients. The
    /// number of ranges is limited.
    #[serde(default)]
    pub trusted_proxies: Vec<IpNet>,
    /// Constraints that select the nodes with an entry. Only these get the private keys of host names. Empty for all nodes.
    #[serde(default)]
    pub entry_nodes: Vec<String>,
    /// Records of volumes whose holders were removed from the swarm, oldest first. The number of entries is limited.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_volumes: Vec<VolumeRecord>,
    /// The holders of these records.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lost_holders: BTreeMap<NodeId, LostHolder>,
    /// Time at which the tables were last restored from a backup. They lack the volumes that were created between the two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_at: Option<Time>,
    /// The tunnel between the nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tunnel: SwarmTunnel,
    /// The floating address, and the hook for the addresses of the entries.
    #[serde(default, skip_serializing_if = "is_default")]
    pub way_in: Box<WayIn>,
    /// The backup of the stacks, and whether this swarm is a rehearsal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Box<crate::recovery::RecoveryState>>,
    /// Trusted root and issuer of certificates. Filled in for API responses, not stored.
    #[serde(default)]
    pub tls: TlsInfo,
}

impl Cluster {
    /// Returns a copy without private keys and without data that only managers need, for API responses.
    #[must_use]
    pub fn redacted(&self) -> Self {
        let mut c = self.clone();
        c.root_ca_key = Secret::default();
        c.unlock_key = Secret::default();
        c.limited_tokens.clear();
        c.page_access.clear();
        c.way_in.hook = Secret::default();
        c.spec.ca.signing_cert.clear();
        c.spec.ca.signing_key = Secret::default();
        if let Some(r) = &mut c.root_rotation {
            r.key = Secret::default();
        }
        c
    }

    /// Returns the root that signs certificates at the moment: its certificate, its key, and the cross-signed
    /// certificate that is sent along with issued certificates.
    #[must_use]
    pub fn issuer(&self) -> (&str, &str, &str) {
        match &self.root_rotation {
            Some(r) => (&r.cert, &r.key, &r.cross_signed),
            None => (&self.root_ca_cert, &self.root_ca_key, &self.intermediate),
        }
    }
}

/// A root rotation in progress. The new root already signs certificates, while nodes keep trusting the old root until
/// every node has a certificate from the new one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootRotation {
    /// New root certificate, in PEM format.
    pub cert: String,
    /// Private key of the new root, in PEM format. The API never returns it.
    pub key: Secret,
    /// The new root's name and public key, signed by the old root, in PEM format.
    pub cross_signed: String,
}

/// Root certificate that a node trusts and issuer of the node's own certificate, in the form of Docker's API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct TlsInfo {
    /// Trusted root certificate, in PEM format.
    pub trust_root: String,
    /// Subject of the certificate's issuer: base64 of the DER encoding.
    pub issuer_subject: String,
    /// Public key of the certificate's issuer: base64 of the DER encoding.
    pub issuer_public_key: String,
}

/// Host properties that an agent reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct NodeDescription {
    /// Host name.
    pub hostname: String,
    /// Operating system: `linux`.
    pub os: String,
    /// Architecture as `uname -m` prints it: `x86_64`, `aarch64`.
    pub architecture: String,
    /// CPU capacity in nano-CPUs (one core is 1,000,000,000).
    pub nano_cpus: u64,
    /// Memory in bytes.
    pub memory: u64,
    /// Version of the engine.
    pub engine_version: String,
    /// Labels from the daemon's configuration; constraints refer to them as `engine.labels.*`.
    #[serde(default)]
    pub engine_labels: BTreeMap<String, String>,
    /// Generic resources, such as GPUs.
    #[serde(default)]
    pub generic: Vec<GenericResource>,
    /// Available drivers as pairs of kind (`Log`, `Network`, `Runtime`, `Volume`) and name.
    #[serde(default)]
    pub plugins: Vec<(String, String)>,
    /// Trusted root and certificate issuer.
    #[serde(default)]
    pub tls: Option<TlsInfo>,
    /// Validity of the node's certificate: start and end.
    #[serde(default)]
    pub certificate: Option<(Time, Time)>,
    /// Public key for encrypted networks. `None` if the node has none.
    #[serde(default)]
    pub wireguard: Option<PublicKey>,
    /// IPv6 addresses of the host that other nodes may use to reach it, at most 16. `None` if containers cannot have
    /// IPv6 on this node, because the kernel does not support it.
    #[serde(default)]
    pub ipv6: Option<Vec<Ipv6Addr>>,
    /// Newest object format that the node can read; see [`OBJECT_FORMAT`]. 0 if the node's release does not report one.
    #[serde(default)]
    pub form: u32,
    /// The disk with the daemon's data has less free space than [`crate::host::MIN_FREE_SPACE`].
    #[serde(default)]
    pub has_full_disk: bool,
    /// The path and the error of a disk with the daemon's data that fails. Empty if they work.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub disk_error: String,
    /// The largest data on a disk that is almost full. Empty otherwise.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub disk_warning: String,
    /// Services of `skep up` whose running tasks have written much outside of volumes. These files exist only on this node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub large_layers: Vec<String>,
    /// Problems with which the node continues: changes that it has not applied, and damaged files. Empty if there are none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub warning: String,
    /// The host's firewall drops traffic that the node needs. `warning` names it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_firewall_fault: bool,
    /// Some of that traffic is that of its containers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub blocks_containers: bool,
    /// Problems of the entry for host names, such as `port 443 is in use by nginx (pid 812)`. Empty if there are none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub entry_error: String,
    /// Services that answer the requests for their host names on this node mostly with errors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing_services: Vec<String>,
    /// The node has a part in a standby, which may have ended while the node was away.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_standbys: bool,
    /// The named volumes on the node's disks. `None` if the node has not reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<NodeVolumes>,
    /// The devices of the host. `None` if they are unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub devices: Option<crate::devices::NodeDevices>,
    /// The daemon has announced that it stops. The next one reports `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop: Option<DaemonStop>,
    /// Identifies the host when it joins again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_key: Option<HostKey>,
    /// Its addresses and routes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub network: HostNetwork,
    /// The results of its probes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reach: Reach,
}

impl NodeDescription {
    /// True if the node has reported that its volume with this name belongs to the swarm socket.
    #[must_use]
    pub fn has_socket_volume(&self, name: &str) -> bool {
        self.volumes.as_ref().is_some_and(|volumes| volumes.of_socket.contains(name))
    }
}

/// The way in which a daemon stops on purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DaemonStop {
    /// Its containers keep running, as in an upgrade.
    KeepsContainers,
    /// It stops its containers, as when the host shuts down.
    WithContainers,
}

/// Newest object format that this release can read. It is raised for each change that older releases would misread.
///
/// An unknown field is no problem: older releases store it unchanged next to the object. An unknown value of a known
/// field makes the object unreadable for them, and some new fields change behaviour that they would silently get wrong.
/// Such objects are therefore written only if every node reports a sufficient format in [`NodeDescription::form`].
/// [`crate::migrations::RELEASES`] lists the released formats.
pub const OBJECT_FORMAT: u32 = 22;

/// Availability of a node as the managers see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum NodeState {
    /// No contact since the current leader was elected.
    #[default]
    Unknown,
    /// No contact for longer than the failure detection allows.
    Down,
    /// Has a session with a manager.
    Ready,
    /// Left the swarm or closed its session on purpose.
    Disconnected,
}

impl NodeState {
    /// Name in Docker's API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Down => "down",
            Self::Ready => "ready",
            Self::Disconnected => "disconnected",
        }
    }
}

/// Manager-specific state of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagerStatus {
    /// Raft id of the manager. Every join draws a new random one.
    pub raft_id: u64,
    /// Address for connections from other nodes, `ip:port`.
    pub addr: String,
}

/// A node: a host that is a member of the swarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Id of the node.
    pub id: NodeId,
    /// Version and timestamps.
    pub meta: Meta,
    /// Settings that an operator can change. `spec.role` is the desired role.
    pub spec: NodeSpec,
    /// Current role, as stated in the node's certificate.
    pub role: Role,
    /// Host properties that the agent reported last.
    pub description: NodeDescription,
    /// Availability as the managers see it.
    pub state: NodeState,
    /// Reason for the current state. Empty if there is nothing to add.
    #[serde(default)]
    pub message: String,
    /// Address for VXLAN traffic that the node advertises.
    pub addr: Option<Ipv4Addr>,
    /// The node's address on the ingress network. Its MAC address and packet mark there are derived from this address.
    #[serde(default)]
    pub ingress_addr: Option<Ipv4Addr>,
    /// Manager-specific state. `None` for workers.
    #[serde(default)]
    pub manager: Option<ManagerStatus>,
    /// Raft id that the node had before it was last demoted. It is never used again. 0 if the node was never demoted.
    #[serde(default)]
    pub retired_raft_id: u64,
    /// The node was asked to renew its certificate immediately, for a root rotation.
    #[serde(default)]
    pub renew: bool,
    /// Addresses on overlay networks that are reserved for this node's standalone containers.
    #[serde(default)]
    pub attached: HeldAddresses,
    /// Time at which `state` last changed. 0 if it has not changed since an earlier release wrote the node.
    #[serde(default)]
    pub state_since: Time,
    /// The node sends no heartbeats, but its connections still deliver data. It keeps its tasks and gets no new ones.
    #[serde(default)]
    pub busy: bool,
    /// Time from which the tasks of a node that is down are replaced. `None` means at once. Managers delay the replacement
    /// if many nodes are lost together, or the daemon is expected to return.
    #[serde(default)]
    pub replace_at: Option<Time>,
    /// The records of the volumes whose holder the node is, by name. At most [`crate::stamp::MAX_VOLUMES`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<String, VolumeRecord>,
    /// The backups of these volumes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub backups: RecordedBackups,
    /// The way to the node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub underlay: NodeUnderlay,
}

impl Node {
    /// The message of a node whose host has left.
    pub const LEFT: &str = "node left the swarm";
    /// The start of the message of a node whose copy has tried to take its place.
    pub const CLONED: &str = "a clone of this host was refused";

    /// Returns the name for users.
    #[must_use]
    pub fn name(&self) -> &str {
        self.spec.name.as_deref().unwrap_or(&self.description.hostname)
    }

    /// True if the host has left the swarm, and has not joined again as this node.
    #[must_use]
    pub fn has_left(&self) -> bool {
        self.state == NodeState::Down && self.message == Self::LEFT
    }

    /// Creates a node that has just joined and has not reported anything yet.
    #[must_use]
    pub fn new(id: NodeId, role: Role, availability: Availability) -> Self {
        Self {
            id,
            meta: Meta::default(),
            spec: NodeSpec { role, availability, ..NodeSpec::default() },
            role,
            description: NodeDescription::default(),
            state: NodeState::Unknown,
            message: String::new(),
            addr: None,
            ingress_addr: None,
            manager: None,
            retired_raft_id: 0,
            renew: false,
            attached: HeldAddresses::default(),
            state_since: Time::default(),
            busy: false,
            replace_at: None,
            volumes: BTreeMap::new(),
            backups: BTreeMap::new(),
            underlay: NodeUnderlay::default(),
        }
    }

    /// Returns what the node has under the name of a volume. `None` if it has not reported that.
    #[must_use]
    pub fn volume(&self, name: &str) -> Option<NodeVolume> {
        self.description.volumes.as_ref()?.get(name)
    }

    /// Returns the volumes of the node whose files are in a directory of the user.
    pub fn directories(&self) -> impl Iterator<Item = (&String, &crate::directory::HostDirectory)> {
        self.description.volumes.iter().flat_map(|volumes| &volumes.directories)
    }

    /// Returns the user's directory for the files of a volume on this node.
    #[must_use]
    pub fn directory(&self, name: &str) -> Option<&crate::directory::HostDirectory> {
        self.description.volumes.as_ref()?.directories.get(name)
    }

    /// True if the node is a manager and not an observer.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.role == Role::Manager && !self.spec.observer
    }

    /// Returns the name of the current role in the API.
    #[must_use]
    pub fn role_name(&self) -> &'static str {
        if self.role == Role::Manager && self.spec.observer { "observer" } else { self.role.as_str() }
    }

    /// Returns true if new tasks may be scheduled on the node.
    #[must_use]
    pub fn accepts_tasks(&self) -> bool {
        self.state == NodeState::Ready
            && !self.busy
            && self.spec.availability == Availability::Active
            && !self.description.is_outdated()
    }
}

/// A network of swarm scope with its allocated addresses.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Network {
    /// Id of the network.
    pub id: NetworkId,
    /// Version and timestamps.
    pub meta: Meta,
    /// Spec from the operator.
    pub spec: NetworkSpec,
    /// Allocated IPv4 subnet.
    pub subnet: Ipv4Net,
    /// IPv4 gateway address.
    pub gateway: Ipv4Addr,
    /// VXLAN network identifier, 4096 or higher.
    pub vni: u32,
    /// IPv6 subnet and gateway. `None` if IPv6 is off, and for networks that were created by releases without IPv6
    /// support.
    #[serde(default)]
    pub v6: Option<V6Range>,
}

/// An IPv4 subnet of an overlay network with its settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OverlaySubnet<'a> {
    /// Subnet.
    pub net: Ipv4Net,
    /// Gateway address.
    pub gateway: Ipv4Addr,
    /// Range from which addresses are allocated automatically. `None` means the whole subnet.
    pub range: Option<Ipv4Net>,
    /// Reserved addresses by name.
    pub auxiliary: &'a BTreeMap<String, Ipv4Addr>,
}

impl Network {
    /// Creates a node-local network. Each host allocates its own subnet and gateway, so these fields hold placeholder
    /// values.
    #[must_use]
    pub fn node_local(id: NetworkId, spec: NetworkSpec) -> Self {
        let none = Ipv4Addr::UNSPECIFIED;
        Self { id, meta: Meta::default(), spec, subnet: Ipv4Net::new(none, 32), gateway: none, vni: 0, v6: None }
    }

    /// Returns true if both networks contain a common IPv4 or IPv6 address. The addresses of node-local networks are
    /// unknown to the managers, so these never overlap.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        let six = self.v6.zip(other.v6).is_some_and(|(a, b)| a.subnet.overlaps(&b.subnet));
        let known = self.spec.each_host.is_none() && other.spec.each_host.is_none();
        known && (six || other.subnets().any(|subnet| self.uses(&subnet.net)))
    }

    /// Returns the IPv4 subnets in the order in which their addresses are allocated.
    pub fn subnets(&self) -> impl Iterator<Item = OverlaySubnet<'_>> {
        let spec = &self.spec;
        let first = OverlaySubnet { net: self.subnet, gateway: self.gateway, range: spec.ip_range, auxiliary: &spec.auxiliary };
        let more = spec.more_subnets.iter().map(|other| OverlaySubnet {
            net: other.subnet,
            gateway: other.gateway.or_else(|| other.subnet.nth(1)).unwrap_or(other.subnet.addr),
            range: other.ip_range,
            auxiliary: &other.auxiliary,
        });
        std::iter::once(first).chain(more)
    }

    /// True if one of the IPv4 subnets overlaps with `net`.
    #[must_use]
    pub fn uses(&self, net: &Ipv4Net) -> bool {
        self.subnets().any(|subnet| subnet.net.overlaps(net))
    }

    /// Returns the mapping between IPv4 and IPv6 addresses. `None` if the network has no IPv6.
    #[must_use]
    pub fn pairing(&self) -> Option<Pairing> {
        let v6 = self.v6?;
        // The first addresses of the two ranges for automatic allocation correspond to each other.
        let first = |range6: Ipv6Net| {
            let offset = u32::from(self.spec.ip_range.unwrap_or(self.subnet).network().addr) & !self.subnet.mask();
            let first = u128::from(range6.network().addr).wrapping_sub(offset.into());
            Ipv6Addr::from(first & !v6.subnet.mask() | u128::from(v6.subnet.network().addr))
        };
        Some(Pairing { v4: self.subnet, gateway: self.gateway, v6, first: self.spec.ip_range6.map(first) })
    }

    /// Returns the IPv4 address followed by its IPv6 counterpart, if the network has IPv6.
    #[must_use]
    pub fn with_v6(&self, addr: Ipv4Net) -> Vec<IpNet> {
        let six = self.pairing().and_then(|p| Some(Ipv6Net::new(p.to_v6(addr.addr)?, p.v6.subnet.prefix)));
        [IpNet::from(addr)].into_iter().chain(six.map(IpNet::from)).collect()
    }
}
