//! Daemon addresses and connections: `unix:///PATH`, `tcp://HOST:PORT` with or without TLS, `ssh://[USER@]HOST[:PORT][/PATH]`.

use std::fmt;
use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::ClientTls;
use super::ssh::SshAddress;
use crate::platform::{self, DOCKER_SOCKET, LOCAL_SCHEME};

/// Timeout for TCP connections; a host that is switched off does not respond at all.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// A bidirectional connection.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Future of a connection. Boxed because connections through a manager are recursive.
pub type ConnectFuture<'a> = Pin<Box<dyn Future<Output = std::io::Result<Box<dyn Io>>> + Send + 'a>>;

/// Address of a daemon.
#[derive(Debug)]
pub enum DaemonAddress {
    /// Local Unix socket, or a named pipe on Windows (`npipe://`).
    Unix(PathBuf),
    /// `HOST:PORT`, with optional TLS.
    Tcp(String, Option<ClientTls>),
    /// Container of a task on any node of the swarm, reached through a manager.
    Task {
        /// Client of the manager.
        manager: Box<super::Client>,
        /// ID of the task.
        task: String,
    },
    /// Networks of a node, read-only, reached through a manager.
    Network {
        /// Client of the manager.
        manager: Box<super::Client>,
        /// ID of the node.
        node: String,
    },
    /// Remote host, reached with the `ssh` program.
    Ssh(SshAddress),
}

impl fmt::Display for DaemonAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "{LOCAL_SCHEME}://{}", path.display()),
            Self::Tcp(address, _) => write!(f, "tcp://{address}"),
            Self::Task { manager, task } => write!(f, "task {task} through {}", manager.host()),
            Self::Network { manager, node } => write!(f, "node {node} through {}", manager.host()),
            Self::Ssh(address) => address.fmt(f),
        }
    }
}

impl DaemonAddress {
    /// Parses the value of `-H` or `DOCKER_HOST`. The default TCP port is 2375, with TLS 2376.
    ///
    /// # Errors
    /// Fails if the address has none of the supported forms.
    pub fn parse(host: &str, tls: Option<ClientTls>) -> Result<Self, String> {
        let bad = || format!("unable to parse docker host `{host}`");
        let (scheme, rest) = match host.split_once("://") {
            Some(parts) => parts,
            // Like Docker's client: `HOST` and `HOST:PORT` mean TCP, a path means a Unix socket.
            None if host.starts_with('/') => (LOCAL_SCHEME, host),
            None if host.is_empty() => return Err(bad()),
            None => ("tcp", host),
        };
        match scheme {
            LOCAL_SCHEME => {
                let path = if rest.is_empty() { DOCKER_SOCKET } else { rest };
                Ok(Self::Unix(PathBuf::from(path)))
            }
            "tcp" | "http" | "https" => {
                let address = rest.split('/').next().unwrap_or_default();
                if address.is_empty() {
                    return Err(bad());
                }
                let bracket = address.rfind(']').map_or(0, |i| i + 1);
                let port = if tls.is_some() { 2376 } else { 2375 };
                let address = if address[bracket..].contains(':') { address.to_owned() } else { format!("{address}:{port}") };
                Ok(Self::Tcp(address, tls))
            }
            "ssh" => SshAddress::parse(rest).map(Self::Ssh),
            other => Err(format!("{}: unknown scheme {other:?}, expected {LOCAL_SCHEME}, tcp or ssh", bad())),
        }
    }

    /// Connects to the daemon.
    ///
    /// # Errors
    /// Fails if the daemon cannot be reached.
    pub fn connect(&self) -> ConnectFuture<'_> {
        Box::pin(async move { self.open().await })
    }

    async fn open(&self) -> std::io::Result<Box<dyn Io>> {
        match self {
            Self::Unix(path) => platform::connect_local(path).await,
            Self::Tcp(address, tls) => {
                let timed_out = |_| std::io::Error::new(std::io::ErrorKind::TimedOut, "connection timed out after 30 s");
                let stream = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await.map_err(timed_out)??;
                stream.set_nodelay(true)?;
                match tls {
                    None => Ok(Box::new(stream)),
                    Some(tls) => tls.wrap(address, stream).await,
                }
            }
            Self::Ssh(address) => address.connect(),
            Self::Network { manager, node } => {
                let path = format!("/skep/v1/nodes/{}/tunnel", super::escape(node));
                Ok(Box::new(manager.hijack(&path, None).await.map_err(std::io::Error::other)?.io))
            }
            Self::Task { manager, task } => {
                let path = format!("/skep/v1/tasks/{}/tunnel", super::escape(task));
                Ok(Box::new(manager.hijack(&path, None).await.map_err(std::io::Error::other)?.io))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DaemonAddress;

    #[test]
    fn daemon_addresses_are_parsed() {
        let shown = |h: &str| DaemonAddress::parse(h, None).map(|e| e.to_string());
        assert_eq!(shown("unix:///run/skep/docker.sock").unwrap(), "unix:///run/skep/docker.sock");
        assert_eq!(shown("tcp://10.0.0.1").unwrap(), "tcp://10.0.0.1:2375");
        assert_eq!(shown("10.0.0.1:99").unwrap(), "tcp://10.0.0.1:99");
        assert_eq!(shown("tcp://[::1]").unwrap(), "tcp://[::1]:2375");
        assert_eq!(shown("ssh://me@host:22").unwrap(), "ssh://me@host:22");
        assert_eq!(shown("host").unwrap(), "tcp://host:2375");
        for bad in ["", "ftp://x", "ssh://", "ssh://-oProxyCommand=x", "tcp://"] {
            assert!(shown(bad).is_err(), "{bad}");
        }
    }
}
