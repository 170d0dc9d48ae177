//! Connections between managers, and between agents and managers: TLS 1.3 with certificates on both sides, HTTP/2 and
//! MessagePack.
//!
//! This crate transports messages and identifies their senders. The [`Handler`] processes them.

#![deny(unsafe_code)]

mod client;
mod clock;
mod codec;
mod conn;
mod connect;
mod images;
mod journal;
pub mod message;
mod server;
mod tls;
pub mod tunnel;
mod volumes;

pub use client::{ManagerClient, SessionStream, fetch_root, request_certificate};
pub use clock::SystemClock;
pub use conn::PeerInfo;
pub use images::{ImageClient, ImageHandler, LayerStream};
pub use journal::dial_journal;
pub use message::{
    ControlAnswer, ControlCall, FindImages, ImageFetcher, ImageHolders, ImageRequest, NodeHealth, Payload, RaftMessage,
    Registration, RootAnswer, SteadyChanges,
};
pub use server::{AgentStream, GossipHandler, Handler, LogStream, Server, TunnelStream};
pub use skep_pki::Identity;
pub use tls::{Credentials, Tls};
pub use volumes::{PassStream, VolumeClient, VolumeHandler};

use std::time::Duration;

/// Timeout for opening a TCP connection. It detects hosts that are powered off.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a TLS handshake. The other host is known to be on by then, but either of them may be overloaded or emulated.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time after which a silent connection counts as dead.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeepAlive {
    /// Time without data after which a ping is sent.
    pub(crate) interval: Duration,
    /// Timeout for the response to the ping.
    pub(crate) timeout: Duration,
}

/// For sessions and calls, whose callers must quickly switch to another host. The interval is longer than that of a session's
/// heartbeats, which make pings unnecessary.
pub(crate) const QUICK: KeepAlive = KeepAlive { interval: Duration::from_millis(600), timeout: Duration::from_millis(900) };
/// For the server's side of these connections. Clients send pings, and sessions have their own limit, so the server only has to release
/// broken connections. A shorter interval would wake up an idle manager for each connection, at the longest heartbeat period.
pub(crate) const SERVED: KeepAlive = KeepAlive { interval: Duration::from_secs(5), timeout: Duration::from_secs(5) };
/// For logs, tunnels and joins. The response to a ping may queue behind megabytes of data on a busy host, and nothing is
/// gained by giving up early. The session detects a failed node sooner.
pub(crate) const PATIENT: KeepAlive = KeepAlive { interval: Duration::from_secs(2), timeout: Duration::from_secs(15) };
/// Protocol name (ALPN) of connections for logs and tunnels, which selects the longer timeouts on the server.
pub(crate) const PATIENT_PROTOCOL: &[u8] = b"skep-stream";
/// Max size of a message. Responses of control calls can contain whole tables; raft messages are smaller than 4 MiB.
pub const MAX_MESSAGE: usize = 32 * 1024 * 1024;

/// Max size of a message between nodes: the largest report has 40 bytes per address.
pub const MAX_GOSSIP: usize = 1024 * 1024;

/// Reason why a call received no response from the remote handler.
#[derive(Debug, Clone, thiserror::Error)]
pub enum WireError {
    /// The connection could not be opened or was lost.
    #[error("connect to {addr}: {cause}")]
    Connect {
        /// Address of the remote side.
        addr: String,
        /// Cause.
        cause: String,
    },
    /// The response did not arrive in time.
    #[error("call {addr}: no response within {after:?}")]
    Timeout {
        /// Address of the remote side.
        addr: String,
        /// Timeout.
        after: Duration,
    },
    /// The remote side does not allow the call.
    #[error("call {addr}: permission denied: {message}")]
    Denied {
        /// Address of the remote side.
        addr: String,
        /// Error text of the remote side.
        message: String,
    },
    /// The remote side reported an error.
    #[error("call {addr}: {message}")]
    Failed {
        /// Address of the remote side.
        addr: String,
        /// Error text of the remote side.
        message: String,
    },
    /// A certificate or key is invalid.
    #[error(transparent)]
    Pki(#[from] skep_pki::PkiError),
    /// The certificates cannot be used for TLS.
    #[error("set up TLS: {0}")]
    Tls(String),
}
