//! A swarm of several hosts on one machine: network namespaces that are connected by a bridge, each with its own
//! daemon.
//!
//! Used by `skep playground` and by the tests. The hosts share the machine's kernel, but have their own addresses,
//! daemons, data, containers and overlay networks. Everything that is created here has a recognisable name, so that
//! `down` or the next `up` finds it after a crash.

#![forbid(unsafe_code)]

pub mod context;
pub mod demo;
pub mod host;
pub mod lan;
pub mod network;
mod outside;
pub mod resolver;
pub mod state;
pub mod swarm;

use std::path::{Path, PathBuf};

/// Error of a playground operation.
#[derive(Debug, thiserror::Error)]
pub enum PlaygroundError {
    /// The kernel or the file system reported an error.
    #[error("{operation}: {cause}")]
    Host {
        /// Attempted operation and its object.
        operation: String,
        /// Cause of the error.
        cause: String,
    },
    /// The playground has no host of this name.
    #[error("no host {name} in the playground; it has {known}")]
    NoHost {
        /// Requested name.
        name: String,
        /// Existing names.
        known: String,
    },
    /// No playground is running.
    #[error("no playground is up: run `skep playground up` first")]
    NotUp,
    /// A daemon rejected a request.
    #[error("{operation} on {host}: {cause}")]
    Daemon {
        /// Rejected operation.
        operation: String,
        /// Host of the daemon.
        host: String,
        /// Response of the daemon.
        cause: String,
    },
    /// The user's input is invalid.
    #[error("{0}")]
    Invalid(String),
}

impl PlaygroundError {
    pub(crate) fn host(operation: impl Into<String>, cause: impl std::fmt::Display) -> Self {
        Self::Host { operation: operation.into(), cause: cause.to_string() }
    }
}

/// Whether the daemons of a playground have swarm sockets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SwarmSockets {
    /// They have none.
    Off,
    /// Each daemon has one beside its own socket.
    Beside,
    /// Clients get the swarm socket instead of the daemon's own, so that tests of one host run on a swarm.
    Instead,
}

/// Names, directories and addresses of a playground. Tests run several playgrounds at once, each with its own
/// configuration.
#[derive(Debug, Clone)]
pub struct PlaygroundConfig {
    /// Part of every name: `playground` for the command, `t<number>` for a test.
    pub name: String,
    /// Directory for sockets, state and exec roots.
    pub run: PathBuf,
    /// Directory for data roots.
    pub data: PathBuf,
    /// First three bytes of the LAN's addresses. The machine has .1, hosts start at .11.
    pub lan: [u8; 3],
    /// The network between the hosts.
    pub network: network::NetworkKind,
    /// Prefix of the hosts' namespaces.
    pub prefix: String,
    /// Name of the bridge, max 15 bytes.
    pub bridge: String,
    /// The skep binary that the hosts run.
    pub binary: PathBuf,
    /// True if the hosts reach everything that the machine can reach. Hosts of tests only reach each other and the
    /// machine.
    pub outside: bool,
    /// Whether the daemons have swarm sockets.
    pub swarm_sockets: SwarmSockets,
}

impl PlaygroundConfig {
    /// Returns the configuration of `skep playground`.
    #[must_use]
    pub fn standard(binary: PathBuf) -> Self {
        Self {
            name: "playground".to_owned(),
            run: "/run/skep-playground".into(),
            data: "/var/lib/skep-playground".into(),
            lan: [10, 88, 77],
            network: network::NetworkKind::Private,
            prefix: "skep-".to_owned(),
            bridge: "skep-lan".to_owned(),
            binary,
            outside: true,
            swarm_sockets: SwarmSockets::Beside,
        }
    }

    /// Highest number of a test's playground.
    pub const LAST_TEST: u8 = 199;

    /// Returns the configuration of a test's playground. `number` (up to [`Self::LAST_TEST`]) distinguishes tests that
    /// run at the same time.
    #[must_use]
    pub fn test(number: u8, binary: PathBuf, data_dir: &Path) -> Self {
        Self {
            name: format!("t{number}"),
            run: format!("/run/skep-t{number}").into(),
            data: data_dir.join(format!("skep-t{number}")),
            lan: [10, 89, number],
            network: network::NetworkKind::Private,
            prefix: format!("skep-t{number}-"),
            bridge: format!("skep-lan{number}"),
            binary,
            outside: false,
            swarm_sockets: SwarmSockets::Off,
        }
    }

    /// Returns the machine's own address on the LAN.
    #[must_use]
    pub fn machine(&self) -> std::net::Ipv4Addr {
        self.address(1)
    }

    /// Returns the IPv6 address of the host with this IPv4 address: `fd5c:<a>:<b>:<c>::<last>`, with the same digits.
    #[must_use]
    pub fn address6(address: std::net::Ipv4Addr) -> std::net::Ipv6Addr {
        let as_written = |n: u8| u16::from_str_radix(&n.to_string(), 16).unwrap_or_default();
        let [a, b, c, last] = address.octets().map(as_written);
        std::net::Ipv6Addr::new(0xfd5c, a, b, c, 0, 0, 0, last)
    }

    /// Returns the address of the LAN with this last byte.
    #[must_use]
    pub fn address(&self, last: u8) -> std::net::Ipv4Addr {
        let [a, b, c] = self.lan;
        std::net::Ipv4Addr::new(a, b, c, last)
    }
}
