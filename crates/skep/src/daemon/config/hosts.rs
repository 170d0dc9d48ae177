//! The addresses that the API is served on, and the protection of TCP sockets.

use std::fmt;
use std::path::PathBuf;

use skep_swarm_host::Allowed;

use super::ConfigError;
use super::values::Values;

/// Reason why a TCP socket without client certificates is rejected.
const OPEN: &str = "every client that can connect to this address would control the host as root. Use --tlsverify with \
                    --tlscacert, --tlscert and --tlskey, or accept the risk with --allow-unauthenticated-root-over-tcp";

/// An address that the API is served on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ListenAddress {
    /// Path of a unix socket.
    Unix(PathBuf),
    /// `HOST:PORT`, or `:PORT` for all addresses of this host.
    Tcp(String),
    /// Sockets from systemd: the one with this number or name, or all of them if the text is empty.
    Activated(String),
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
            Self::Tcp(address) => write!(f, "tcp://{address}"),
            Self::Activated(which) => write!(f, "fd://{which}"),
        }
    }
}

impl ListenAddress {
    /// Returns the path of a unix socket.
    pub(crate) fn path(&self) -> Option<PathBuf> {
        if let Self::Unix(path) = self { Some(path.clone()) } else { None }
    }
}

/// Files for TLS connections.
#[derive(Debug, Clone)]
pub(crate) struct TlsFiles {
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
    /// The CA that signs the clients' certificates. `None` admits clients without a certificate.
    pub(crate) ca: Option<PathBuf>,
}

/// Protection of TCP sockets.
#[derive(Debug, Clone, Default)]
pub(crate) struct TcpSecurity {
    pub(crate) tls: Option<TlsFiles>,
    /// True if clients without a certificate are allowed.
    open: bool,
}

impl TcpSecurity {
    fn is_verified(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.ca.is_some())
    }

    /// Checks that clients need a certificate, or that the user has accepted the risk.
    ///
    /// # Errors
    /// Returns the reason and the flags to use.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.is_verified() || self.open { Ok(()) } else { Err(OPEN.to_owned()) }
    }
}

/// Parses `HOST`, `HOST:PORT` or `:PORT`. IPv6 addresses are in brackets.
fn tcp(text: &str, default_port: u16) -> Result<ListenAddress, String> {
    let text = text.trim_end_matches('/');
    if text.contains('/') {
        return Err("the address has a path, which Skep does not support".to_owned());
    }
    // The last colon of an IPv6 address is inside of the brackets.
    let colon = text.rfind(':').filter(|at| !text[*at..].contains(']'));
    let (host, port) = colon.map_or((text, ""), |at| (&text[..at], &text[at + 1..]));
    if host.contains(':') && !host.starts_with('[') {
        return Err("an IPv6 address needs brackets, such as tcp://[::1]:2376".to_owned());
    }
    let port = match port {
        "" => default_port,
        port => port.parse().map_err(|_| format!("{port} is not a port"))?,
    };
    // Without a host and a port, dockerd listens on the loopback address.
    let host = if text.is_empty() { "127.0.0.1" } else { host };
    Ok(ListenAddress::Tcp(format!("{host}:{port}")))
}

/// Parses an address with dockerd's rules.
fn parse(text: &str, default_port: u16) -> Result<ListenAddress, String> {
    match text.split_once("://") {
        Some(("unix", "")) => Ok(ListenAddress::Unix(PathBuf::from("/var/run/docker.sock"))),
        Some(("unix", path)) if path.starts_with('/') => Ok(ListenAddress::Unix(PathBuf::from(path))),
        Some(("unix", _)) => Err("the path of a unix socket must be absolute".to_owned()),
        Some(("tcp", address)) => tcp(address, default_port),
        Some(("fd", which)) => Ok(ListenAddress::Activated(which.trim_matches('*').to_owned())),
        None if !text.contains('/') => tcp(text, default_port),
        _ => Err("expected unix:///PATH, tcp://HOST:PORT or fd://".to_owned()),
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|v| !v.is_empty())
}

/// Returns the TLS settings of the flags, the file and Docker's environment variables.
fn security(values: &Values) -> TcpSecurity {
    let open = values.switch("allow-unauthenticated-root-over-tcp") == Some(true);
    let verify = values.switch("tlsverify");
    // As in dockerd, `--tlsverify=false` means TLS without client certificates.
    let is_verified = verify.unwrap_or_else(|| variable("DOCKER_TLS_VERIFY").is_some());
    if !is_verified && verify.is_none() && values.switch("tls") != Some(true) {
        return TcpSecurity { tls: None, open };
    }
    let dir = variable("DOCKER_CERT_PATH").or_else(|| variable("DOCKER_CONFIG")).map(PathBuf::from);
    let dir = dir.unwrap_or_else(|| PathBuf::from(variable("HOME").unwrap_or_else(|| "/root".to_owned())).join(".docker"));
    let file = |key: &str, name: &str| values.text(key).map_or_else(|| dir.join(name), PathBuf::from);
    let ca = is_verified.then(|| file("tlscacert", "ca.pem"));
    TcpSecurity { tls: Some(TlsFiles { cert: file("tlscert", "cert.pem"), key: file("tlskey", "key.pem"), ca }), open }
}

/// Returns the addresses and the protection of those that use TCP.
pub(super) fn read(values: &Values, default: &str) -> Result<(Vec<ListenAddress>, TcpSecurity), ConfigError> {
    let security = security(values);
    let default_port = if security.tls.is_some() { 2376 } else { 2375 };
    let mut hosts = Vec::new();
    for text in values.list("hosts") {
        let text = text.trim();
        let host = parse(if text.is_empty() { default } else { text }, default_port);
        let host = host.and_then(|h| if matches!(h, ListenAddress::Tcp(_)) { security.check().map(|()| h) } else { Ok(h) });
        hosts.push(host.map_err(|why| values.refuse("hosts", format!("{text}: {why}")))?);
    }
    if hosts.is_empty() {
        hosts.extend(parse(default, default_port));
    }
    Ok((hosts, security))
}

/// Returns the addresses of the swarm socket, and the rights of its clients. `hosts` are those of the ordinary API.
pub(super) fn swarm(
    values: &Values,
    hosts: &[ListenAddress],
    security: &TcpSecurity,
) -> Result<(Vec<ListenAddress>, Allowed), ConfigError> {
    let read = |text: &str| match parse(text.trim(), 2376)? {
        address if hosts.contains(&address) => Err("it is already an address of --host: choose another one".to_owned()),
        ListenAddress::Activated(_) => Err("expected unix:///PATH or tcp://HOST:PORT".to_owned()),
        ListenAddress::Tcp(_) if !security.is_verified() => {
            Err("a TCP socket needs client certificates: use --tlsverify with --tlscacert, --tlscert and --tlskey".to_owned())
        }
        address => Ok(address),
    };
    let mut addresses = Vec::new();
    for text in values.list("swarm-hosts").iter() {
        addresses.push(read(text).map_err(|why| values.refuse("swarm-hosts", format!("{text}: {why}")))?);
    }
    let allowed =
        Allowed::parse(&values.list("swarm-host-allow").join(",")).map_err(|why| values.refuse("swarm-host-allow", why))?;
    if addresses.is_empty() && allowed != Allowed::default() {
        return Err(values.refuse("swarm-host-allow", "it has no effect without --swarm-host"));
    }
    Ok((addresses, allowed))
}

/// Returns the address for metrics.
pub(super) fn metrics(values: &Values) -> Result<Option<String>, ConfigError> {
    let Some(address) = values.text("metrics-addr") else { return Ok(None) };
    let is_port = |text: &str| text.parse::<u16>().is_ok();
    match address.rsplit_once(':') {
        // As in dockerd, `:9323` stands for all addresses.
        Some(("", port)) if is_port(port) => Ok(Some(format!("[::]:{port}"))),
        Some((_, port)) if is_port(port) => Ok(Some(address.clone())),
        _ => Err(values.refuse("metrics-addr", "expected ADDRESS:PORT, such as 127.0.0.1:9323")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_as_by_dockerd() {
        let shown = |text: &str| parse(text, 2376).map(|h| h.to_string());
        for (text, expected) in [
            ("unix://", "unix:///var/run/docker.sock"),
            ("unix:///run/a.sock", "unix:///run/a.sock"),
            ("fd://", "fd://"),
            ("fd://*", "fd://"),
            ("fd://4", "fd://4"),
            ("tcp://", "tcp://127.0.0.1:2376"),
            ("tcp://10.0.0.1", "tcp://10.0.0.1:2376"),
            ("tcp://10.0.0.1:99/", "tcp://10.0.0.1:99"),
            ("tcp://[::1]", "tcp://[::1]:2376"),
            ("tcp://[::1]:99", "tcp://[::1]:99"),
            ("0.0.0.0:99", "tcp://0.0.0.0:99"),
            (":99", "tcp://:99"),
        ] {
            assert_eq!(shown(text).as_deref(), Ok(expected), "{text}");
        }
        for text in ["tcp://::1:99", "tcp://a:b", "tcp://a:70000", "tcp://a:99/path", "/run/a.sock", "unix://a", "npipe:////a"]
        {
            assert!(shown(text).is_err(), "{text}");
        }
    }
}
