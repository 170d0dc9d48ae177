//! Errors of network operations.

use std::fmt;
use std::io;
use std::net::IpAddr;

use skep_host_api::net::KernelError;

/// An error of a network operation. Errors caused by user input have Docker's text.
#[derive(Debug, thiserror::Error)]
pub enum NetError {
    /// The kernel or the file system reported an error.
    #[error(transparent)]
    Host(#[from] KernelError),
    /// No such network (404).
    #[error("network {0} not found")]
    NotFound(String),
    /// Several networks match the ID prefix (400).
    #[error("network {0} is ambiguous")]
    Ambiguous(String),
    /// The name is in use (409).
    #[error("network with name {0} already exists")]
    Exists(String),
    /// Containers are attached to the network (403).
    #[error("error while removing network: network {0} has active endpoints")]
    InUse(String),
    /// The container is already attached to the network (403).
    #[error("endpoint with name {container} already exists in network {network}")]
    Connected {
        /// Name of the container.
        container: String,
        /// Name of the network.
        network: String,
    },
    /// Predefined networks cannot be removed (403).
    #[error("{0} is a pre-defined network and cannot be removed")]
    Predefined(String),
    /// An operation that Docker forbids, with its text (403).
    #[error("{0}")]
    Forbidden(String),
    /// The configuration network does not exist (404).
    #[error("configuration network {0:?} does not exist")]
    NoConfiguration(String),
    /// The subnet overlaps with another one (403).
    #[error("invalid pool request: Pool overlaps with other one on this address space")]
    Overlaps,
    /// No free subnet left.
    #[error("all predefined address pools have been fully subnetted")]
    PoolsFull,
    /// No free address left.
    #[error("no available IPv4 addresses on this network's address pools: {0}")]
    AddressesFull(String),
    /// The requested address is in use (403).
    #[error("address already in use")]
    AddressTaken,
    /// The requested address is not in the subnet (400).
    #[error("no configured subnet contains IP address {0}")]
    OutsideSubnet(IpAddr),
    /// Another container uses the port (500, as in Docker).
    #[error("Bind for {ip}:{port} failed: port is already allocated")]
    PortTaken {
        /// Host address.
        ip: IpAddr,
        /// Port.
        port: u16,
    },
    /// A process on the host uses the port.
    #[error("failed to bind host port {ip}:{port}/{proto}: address already in use")]
    PortBusy {
        /// Host address.
        ip: IpAddr,
        /// Port.
        port: u16,
        /// `tcp`, `udp` or `sctp`.
        proto: &'static str,
    },
    /// A plugin provides the network or its addresses, and must be called first.
    #[error("network {0} needs its plugin")]
    ByPlugin(String),
    /// Invalid request (400).
    #[error("{0}")]
    Invalid(String),
    /// Errors of an operation that continued after failures.
    #[error("{}", Listed(.0))]
    Many(Vec<NetError>),
}

struct Listed<'a>(&'a [NetError]);

impl fmt::Display for Listed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, error) in self.0.iter().enumerate() {
            if index > 0 {
                f.write_str("; ")?;
            }
            write!(f, "{error}")?;
            // A list has no single source error, so each cause is part of the text.
            if let NetError::Host(KernelError { cause, .. }) = error {
                write!(f, ": {cause}")?;
            }
        }
        Ok(())
    }
}

impl NetError {
    /// Creates an error of the kernel or the file system.
    pub fn host(operation: &'static str, object: impl Into<String>, cause: impl Into<io::Error>) -> Self {
        Self::Host(KernelError::new(operation, object, cause))
    }

    /// Returns `Ok` for an empty list, a single error, or all errors combined.
    ///
    /// # Errors
    /// The given ones.
    pub fn collect(mut errors: Vec<NetError>) -> Result<(), NetError> {
        match errors.len() {
            0 => Ok(()),
            1 => Err(errors.remove(0)),
            _ => Err(Self::Many(errors)),
        }
    }
}
