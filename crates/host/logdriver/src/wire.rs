//! Connections to log servers.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use skep_http::tls::{self, TlsSettings};
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpStream, UdpSocket, UnixDatagram, UnixStream};
use tokio_rustls::client::TlsStream;

use super::ContainerFacts;
use super::aws::{self, CloudWatchStream};
use super::splunk::{self, Collector};

/// Timeout for connecting and for sending.
const LIMIT: Duration = Duration::from_secs(10);
/// Sockets of the host's syslog daemon, in Docker's order.
const LOCAL: [&str; 3] = ["/dev/log", "/var/run/syslog", "/var/run/log"];

/// Address of a log server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ServerAddress {
    /// UDP to `host:port`.
    Udp(String),
    /// TCP to `host:port`.
    Tcp(String),
    /// TCP with TLS to `host:port`.
    Tls(String, TlsSettings),
    /// A Unix stream socket.
    Unix(PathBuf),
    /// A Unix datagram socket.
    Unixgram(PathBuf),
    /// The host's syslog daemon.
    LocalSyslog,
    /// Splunk's HTTP event collector.
    Splunk(Box<Collector>),
    /// CloudWatch Logs.
    Aws(Box<CloudWatchStream>),
}

impl ServerAddress {
    /// Parses `proto://address` with an optional port.
    pub(super) fn read(text: &str, port: u16, known: &[&str], option: &str) -> Result<Self, String> {
        let bad = |why: &str| format!("invalid value for log option {option}: {text}: {why}");
        let (proto, rest) = text.split_once("://").ok_or_else(|| bad("expected the form proto://address"))?;
        if !known.contains(&proto) {
            return Err(bad(&format!("the protocol must be one of {}", known.join(", "))));
        }
        if proto.starts_with("unix") {
            let path = PathBuf::from(rest);
            return match (path.is_absolute(), proto) {
                (false, _) => Err(bad("the path of a socket must be absolute")),
                (true, "unix") => Ok(Self::Unix(path)),
                (true, _) => Ok(Self::Unixgram(path)),
            };
        }
        // IPv6 addresses are in brackets.
        let bare = rest.rsplit_once(']').map_or(rest, |(_, after)| after);
        let whole = match bare.rsplit_once(':') {
            Some((_, n)) if n.parse::<u16>().is_ok_and(|n| n > 0) => rest.to_owned(),
            Some(_) => return Err(bad("invalid port")),
            None => format!("{rest}:{port}"),
        };
        if whole.starts_with(':') {
            return Err(bad("the host name is missing"));
        }
        Ok(match proto {
            "udp" => Self::Udp(whole),
            "tcp" => Self::Tcp(whole),
            _ => Self::Tls(whole, TlsSettings::default()),
        })
    }
}

impl std::fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Udp(a) => write!(f, "udp {a}"),
            Self::Tcp(a) | Self::Tls(a, _) => write!(f, "tcp {a}"),
            Self::Unix(p) => write!(f, "unix {}", p.display()),
            Self::Unixgram(p) => write!(f, "unixgram {}", p.display()),
            Self::Splunk(to) => write!(f, "{to}"),
            Self::Aws(to) => write!(f, "{to}"),
            Self::LocalSyslog => write!(f, "the host's syslog ({})", LOCAL.join(", ")),
        }
    }
}

/// A connection to a log server.
#[derive(Debug)]
pub(super) enum Wire {
    Udp(UdpSocket),
    Tcp(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    Unix(UnixStream),
    Unixgram(UnixDatagram),
    Splunk(Box<splunk::SplunkConnection>),
    Aws(Box<aws::CloudWatchConnection>),
}

async fn in_time<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "no answer within 10 s");
    tokio::time::timeout(LIMIT, work).await.map_err(late)?
}

/// True if the server has closed the connection. Does not block. Data from the server is discarded.
async fn ended(stream: &mut (impl AsyncRead + Unpin)) -> bool {
    let mut bytes = [0u8; 256];
    std::future::poll_fn(|context| {
        let mut buffer = ReadBuf::new(&mut bytes);
        Poll::Ready(match Pin::new(&mut *stream).poll_read(context, &mut buffer) {
            Poll::Ready(Ok(())) => buffer.filled().is_empty(),
            Poll::Ready(Err(_)) => true,
            Poll::Pending => false,
        })
    })
    .await
}

fn datagrams(path: &Path) -> io::Result<Wire> {
    let socket = UnixDatagram::unbound()?;
    socket.connect(path)?;
    Ok(Wire::Unixgram(socket))
}

impl Wire {
    /// Connects to the server. Errors contain the address, as in Docker.
    pub(super) async fn connect(target: &ServerAddress, about: &ContainerFacts) -> io::Result<Self> {
        match target {
            // These drivers have their own errors and may send several requests.
            ServerAddress::Splunk(to) => return Ok(Self::Splunk(Box::new(splunk::SplunkConnection::connect(to).await?))),
            ServerAddress::Aws(to) => return Ok(Self::Aws(Box::new(aws::CloudWatchConnection::connect(to, about).await?))),
            _ => {}
        }
        let dial = |e: io::Error| io::Error::new(e.kind(), format!("dial {target}: {e}"));
        let made = async {
            Ok(match target {
                ServerAddress::Tcp(address) => Self::Tcp(TcpStream::connect(address).await?),
                ServerAddress::Tls(address, tls) => {
                    let stream = TcpStream::connect(address).await?;
                    Self::Tls(Box::new(tls::connect(tls, address, stream).await?))
                }
                ServerAddress::Udp(address) => {
                    let found = tokio::net::lookup_host(address).await?.next();
                    let to = found.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no such host"))?;
                    let socket = UdpSocket::bind(if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
                    socket.connect(to).await?;
                    Self::Udp(socket)
                }
                ServerAddress::Unix(path) => Self::Unix(UnixStream::connect(path).await?),
                ServerAddress::Unixgram(path) => datagrams(path)?,
                ServerAddress::Splunk(_) | ServerAddress::Aws(_) => return Err(io::ErrorKind::Unsupported.into()),
                ServerAddress::LocalSyslog => {
                    let mut found = LOCAL.iter().filter_map(|p| datagrams(Path::new(p)).ok());
                    let none = || io::Error::new(io::ErrorKind::NotFound, "no syslog daemon is listening");
                    found.next().ok_or_else(none)?
                }
            })
        };
        in_time(made).await.map_err(dial)
    }

    /// True if the server has closed the connection. Messages written afterwards would be lost without an error.
    async fn is_closed(&mut self) -> bool {
        match self {
            Self::Tcp(s) => ended(s).await,
            Self::Tls(s) => ended(s).await,
            Self::Unix(s) => ended(s).await,
            _ => false,
        }
    }

    /// True if the server acknowledges each message. For a stream, it is unknown how many messages arrived.
    pub(super) fn counts(&self) -> bool {
        matches!(self, Self::Unixgram(_) | Self::Aws(_))
    }

    /// Sends messages. Returns how many were accepted, and the error that prevented the rest.
    pub(super) async fn send(&mut self, messages: &[Vec<u8>]) -> (usize, io::Result<()>) {
        if self.is_closed().await {
            return (0, Err(io::Error::new(io::ErrorKind::ConnectionReset, "the server has closed the connection")));
        }
        match self {
            Self::Tcp(stream) => (messages.len(), in_time(stream.write_all(&messages.concat())).await),
            Self::Tls(stream) => {
                let all = async {
                    stream.write_all(&messages.concat()).await?;
                    stream.flush().await
                };
                (messages.len(), in_time(all).await)
            }
            Self::Unix(stream) => (messages.len(), in_time(stream.write_all(&messages.concat())).await),
            Self::Udp(socket) => {
                for m in messages {
                    // Datagrams may be lost anyway.
                    let _ = in_time(socket.send(m)).await;
                }
                (messages.len(), Ok(()))
            }
            Self::Splunk(link) => (messages.len(), link.send(messages).await),
            Self::Aws(link) => link.send(messages).await,
            Self::Unixgram(socket) => {
                for (n, m) in messages.iter().enumerate() {
                    if let Err(e) = in_time(socket.send(m)).await {
                        return (n, Err(e));
                    }
                }
                (messages.len(), Ok(()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_server_addresses_are_validated() {
        let known = ["udp", "tcp", "tcp+tls", "unix", "unixgram"];
        let of = |text: &str| ServerAddress::read(text, 514, &known, "syslog-address");
        assert_eq!(of("udp://10.0.0.1"), Ok(ServerAddress::Udp("10.0.0.1:514".into())));
        assert_eq!(of("tcp://[fd00::1]:99"), Ok(ServerAddress::Tcp("[fd00::1]:99".into())));
        assert_eq!(of("tcp://[fd00::1]"), Ok(ServerAddress::Tcp("[fd00::1]:514".into())));
        assert_eq!(of("tcp+tls://h"), Ok(ServerAddress::Tls("h:514".into(), TlsSettings::default())));
        assert_eq!(of("unixgram:///dev/log"), Ok(ServerAddress::Unixgram("/dev/log".into())));
        for bad in ["10.0.0.1", "udp://", "udp://h:port", "unix://log", "http://h", "tls://h:1"] {
            assert!(of(bad).is_err(), "{bad}");
        }
    }
}
