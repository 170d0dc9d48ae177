//! Opens the sockets that the API is served on.

use skep_api::{Listener, ServerTls};
use skep_linux::systemd;

use super::AnyError;
use super::config::{DaemonConfig, ListenAddress, TcpSecurity};

/// Returns the TLS settings for a TCP socket.
fn protection(security: &TcpSecurity) -> Result<Option<ServerTls>, String> {
    security.check()?;
    let tls = security.tls.as_ref().map(|f| ServerTls::load(&f.cert, &f.key, f.ca.as_deref())).transpose()?;
    if security.tls.as_ref().is_none_or(|f| f.ca.is_none()) {
        tracing::warn!("TCP clients need no certificate: every client that can connect controls this host as root");
    }
    Ok(tls)
}

/// Opens the configured sockets: those of the ordinary API, and those of the swarm socket. `group` may use the unix sockets.
pub(super) fn open(config: &DaemonConfig, group: Option<u32>) -> Result<(Vec<Listener>, Vec<Listener>), AnyError> {
    let mut activated = systemd::take_sockets().map_err(|e| format!("use the sockets of systemd: {e}"))?;
    let mut listeners = Vec::new();
    for host in config.swarm_hosts.iter().chain(&config.hosts) {
        match host {
            ListenAddress::Unix(path) => listeners.push(Listener::bind(path, group)?),
            ListenAddress::Tcp(address) => {
                let tls = protection(&config.tcp).map_err(|why| format!("{host}: {why}"))?;
                listeners.push(Listener::bind_tcp(address, tls)?);
            }
            ListenAddress::Activated(which) => {
                let is_meant = |s: &systemd::Activated| which.is_empty() || *which == s.name || *which == s.number.to_string();
                let (taken, rest): (Vec<_>, Vec<_>) = activated.into_iter().partition(is_meant);
                activated = rest;
                if taken.is_empty() {
                    let text = "no sockets found via socket activation: make sure the service was started by systemd";
                    return Err(format!("{host}: {text}, or use unix:///PATH").into());
                }
                for socket in taken {
                    let name = format!("fd://{}", socket.number);
                    listeners.push(Listener::inherit(&name, socket.socket, || protection(&config.tcp))?);
                }
            }
        }
    }
    // Each address of the swarm socket has exactly one listener.
    Ok((listeners.split_off(config.swarm_hosts.len()), listeners))
}
