//! The [`NetHost`] trait: the network operations that the engine needs from the `linux` crate.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;

use skep_netplan::doctor::{Features, ForeignChain, Obstacle, TracedPacket};
use skep_netplan::drift::ObservedNetwork;
use skep_netplan::nft::Family;
use skep_netplan::state::{FdbEntry, FoundPeers, LinkAddress, LinkKind, Route, RoutingRule};
use skep_netplan::{Instance, Mac, NetnsState, NetworkStep, Ns};
use skep_types::Ipv4Net;
use skep_types::spec::Protocol;
use skep_types::userns::IdRange;
use skep_types::wireguard::PublicKey;

/// An operation that the kernel or the file system refused.
#[derive(Debug, thiserror::Error)]
#[error("{operation} {object}")]
pub struct KernelError {
    /// Operation that failed.
    pub operation: &'static str,
    /// Object of the operation.
    pub object: String,
    /// Cause.
    #[source]
    pub cause: io::Error,
}

impl KernelError {
    /// Creates an error.
    pub fn new(operation: &'static str, object: impl Into<String>, cause: impl Into<io::Error>) -> Self {
        Self { operation, object: object.into(), cause: cause.into() }
    }
}

/// Everything that exists in a namespace, including objects of other programs.
#[derive(Debug, Clone, Default)]
pub struct FoundObjects {
    /// Links by name, with their Ethernet addresses. The other end of a veth pair is unknown, so its name is empty.
    pub links: BTreeMap<String, (LinkKind, Option<Mac>)>,
    /// Names of the links that this daemon created.
    pub own: BTreeSet<String>,
    /// IPv4 networks of the addresses and routes on other links. New subnets must not overlap with them.
    pub nets: Vec<Ipv4Net>,
    /// Link of an IPv4 default route in the main table.
    pub uplink: Option<String>,
    /// Addresses of all links.
    pub addresses: BTreeSet<LinkAddress>,
    /// MTU of the links with these addresses.
    pub mtus: BTreeMap<Ipv4Addr, u32>,
    /// Routes to containers for requests through other arrival nodes, and routes back to these nodes.
    pub ways: BTreeSet<Route>,
    /// Routing rules for Skep's own tables.
    pub rules: BTreeSet<RoutingRule>,
    /// Permanent neighbours.
    pub neighbours: BTreeMap<(String, IpAddr), Mac>,
    /// Peers of the WireGuard link.
    pub wireguard: FoundPeers,
    /// Forwarding entries of VXLAN links.
    pub fdb: BTreeMap<(String, Mac), FdbEntry>,
}

/// Notifies about changes of nftables by other programs.
pub trait TableWatch: Send {
    /// Waits until another program changes nftables, or until the timeout. Returns true if there was a change.
    ///
    /// # Errors
    /// The failed system call.
    fn changed(&mut self, within: Duration) -> io::Result<bool>;
}

/// Kernel operations for networks. All methods block and may be called from any thread. They never change the namespace
/// of the calling thread.
pub trait NetHost: Send + Sync {
    /// Claims the names and numbers for this daemon's objects in the host's namespace. Must be called before any other method that
    /// creates or reads them.
    ///
    /// # Errors
    /// The failed system call, or too many daemons use the namespace.
    fn claim(&self) -> Result<Instance, KernelError>;

    /// Creates a namespace, if necessary, and pins it to [`NetHost::ns_path`].
    ///
    /// # Errors
    /// The failed system call.
    fn create_ns(&self, ns: &Ns) -> Result<(), KernelError>;

    /// Creates and pins a namespace that belongs to a new user namespace with these IDs.
    ///
    /// # Errors
    /// The failed system call.
    fn create_owned_ns(&self, ns: &Ns, ids: IdRange) -> Result<(), KernelError>;

    /// Unpins a namespace, if it exists. It ends with its last process.
    ///
    /// # Errors
    /// The failed system call.
    fn delete_ns(&self, ns: &Ns) -> Result<(), KernelError>;

    /// Disconnects a veth link from its bridge and leaves it to the kernel, which deletes it together with the namespace of its other
    /// end. Unlike [`NetworkStep::DelLink`], this does not wait.
    ///
    /// # Errors
    /// The failed system call. The link must then be deleted.
    fn abandon_link(&self, ns: &Ns, name: &str) -> Result<(), KernelError>;

    /// Lists the pinned namespaces.
    ///
    /// # Errors
    /// The failed system call.
    fn list_ns(&self) -> Result<Vec<Ns>, KernelError>;

    /// Returns the file that a namespace is pinned to.
    fn ns_path(&self, ns: &Ns) -> PathBuf;

    /// Returns everything that exists in a namespace.
    ///
    /// # Errors
    /// The failed system call.
    fn found(&self, ns: &Ns) -> Result<FoundObjects, KernelError>;

    /// Returns this host's public key for encrypted networks. It is valid until the next reboot.
    ///
    /// # Errors
    /// The key can be neither read nor created.
    fn wireguard_key(&self) -> Result<PublicKey, KernelError>;

    /// Applies steps in order, and continues after failures. Returns one result for each step.
    fn apply(&self, ns: &Ns, steps: &[NetworkStep]) -> Vec<Result<(), KernelError>>;

    /// Moves a link to another namespace and renames it. It is then down and has no IP addresses.
    ///
    /// # Errors
    /// The failed system call.
    fn move_link(&self, from: (&Ns, &str), to: (&Ns, &str), mac: Option<Mac>) -> Result<(), KernelError>;

    /// Binds a non-blocking UDP socket in a namespace. An IPv6 socket receives no IPv4 packets.
    ///
    /// # Errors
    /// The failed system call.
    fn udp_socket(&self, ns: &Ns, addr: SocketAddr) -> Result<UdpSocket, KernelError>;

    /// Creates a non-blocking TCP listener in a namespace. An IPv6 listener accepts no IPv4 connections.
    ///
    /// # Errors
    /// The failed system call.
    fn tcp_listener(&self, ns: &Ns, addr: SocketAddr) -> Result<TcpListener, KernelError>;

    /// Connects to a server from a namespace. Returns a non-blocking stream.
    ///
    /// # Errors
    /// The failed system call, or the timeout.
    fn tcp_stream(&self, ns: &Ns, server: SocketAddr, timeout: Duration) -> Result<TcpStream, KernelError>;

    /// Binds an SCTP socket in a namespace and closes it again.
    ///
    /// # Errors
    /// The failed system call, for example if the kernel has no SCTP.
    fn try_sctp(&self, ns: &Ns, addr: SocketAddr) -> Result<(), KernelError>;

    /// Watches for changes of nftables by other programs in the host's namespace.
    ///
    /// # Errors
    /// The failed system call.
    fn watch(&self) -> Result<Box<dyn TableWatch>, KernelError>;

    /// Returns false if a namespace cannot differ from `desired` in any way in which it did not differ at the last call. This is much
    /// cheaper than [`NetHost::seen`]. The first call returns true. The kernel does not report changes of most sysctls, so they are
    /// read if `sysctls` is true, which takes a thread.
    fn may_differ(&self, ns: &Ns, desired: &NetnsState, sysctls: bool) -> bool;

    /// Reads the state of a namespace, limited to the kinds of objects in `desired`. Tables and sysctls are limited to
    /// those in `desired`.
    ///
    /// # Errors
    /// The failed system call, also if another program changes the namespace continuously.
    fn seen(&self, ns: &Ns, desired: &NetnsState) -> Result<ObservedNetwork, KernelError>;

    /// Returns the number of packets that each chain in the host's table of this family has counted.
    ///
    /// # Errors
    /// The failed system call.
    fn counts(&self, family: Family) -> Result<BTreeMap<String, u64>, KernelError>;

    /// Returns the available kernel features.
    fn features(&self) -> Features;

    /// Returns the chains of other programs in the host's namespace that drop packets by default.
    ///
    /// # Errors
    /// The failed system call.
    fn foreign_chains(&self) -> Result<Vec<ForeignChain>, KernelError>;

    /// Returns for each packet the chains of other programs in the host's namespace that would drop it.
    ///
    /// # Errors
    /// The failed system call.
    fn trace(&self, packets: &[TracedPacket]) -> Result<Vec<Vec<Obstacle>>, KernelError>;

    /// Sends forwarded packets through the chain `DOCKER-USER` of iptables, if the host uses iptables in these families. Returns true if
    /// that was not the case before.
    ///
    /// # Errors
    /// The failed system call.
    fn connect_docker_user(&self, families: &[Family]) -> Result<bool, KernelError>;

    /// Returns the administrator's table as a script of `nft`, which is empty if it has no rules. `None` if the table is missing.
    ///
    /// # Errors
    /// The table cannot be read, or `nft` fails.
    fn user_rules(&self, family: Family) -> Result<Option<String>, KernelError>;

    /// Creates the administrator's table from such a script, unless it exists.
    ///
    /// # Errors
    /// `nft` is missing, or refuses the script.
    fn restore_user_rules(&self, family: Family, script: &str) -> Result<(), KernelError>;

    /// Sends ARP requests of the given size to peers on a link of the host, and returns the peers that answered. Takes
    /// about a second if some do not.
    ///
    /// # Errors
    /// The failed system call.
    fn answers(
        &self,
        dev: &str,
        own: (Mac, Ipv4Addr),
        peers: &[(Mac, Ipv4Addr)],
        size: u32,
    ) -> Result<BTreeSet<Ipv4Addr>, KernelError>;

    /// True if an address accepts or refuses a TCP connection from a namespace. Blocks for some seconds if it does not.
    ///
    /// # Errors
    /// The failed system call.
    fn reaches(&self, ns: &Ns, addr: Ipv4Addr) -> Result<bool, KernelError>;

    /// Announces the addresses of an interface to its neighbours.
    ///
    /// # Errors
    /// The failed system call.
    fn announce(&self, ns: &Ns, dev: &str, mac: Mac, addresses: &[IpAddr]) -> Result<(), KernelError>;

    /// Deletes flows that would keep an outdated destination. These are the flows whose destination was translated to
    /// one of `targets`: for UDP all of them, for TCP those without a response, for SCTP also those that are closing.
    /// In addition, the UDP and SCTP flows to the ports in `opened`, which were not translated because the port had no
    /// destination. If a target is also in `lost`, all of its flows are deleted: another task then answers their next packet
    /// with a reset.
    ///
    /// # Errors
    /// The failed system call.
    fn forget_flows(
        &self,
        ns: &Ns,
        targets: &[FlowTarget],
        lost: &[IpAddr],
        opened: &BTreeSet<(Protocol, u16)>,
    ) -> Result<(), KernelError>;
}

/// An address that destinations were translated to, with the protocol. `None` for the backend of a virtual address, which gets all protocols.
pub type FlowTarget = (IpAddr, Option<Protocol>);
