//! Reads the host's DNS configuration.

use std::fs;
use std::net::IpAddr;
use std::path::Path;

use skep_types::resolv_conf::{FILE, HostDns};

/// Name servers of systemd-resolved. `/etc/resolv.conf` contains only the address of its local resolver, which containers cannot reach.
const RESOLVED: &str = "/run/systemd/resolve/resolv.conf";

/// Reads the host's configuration.
#[must_use]
pub fn host_dns() -> HostDns {
    read_dns(Path::new(FILE))
}

/// Reads a configuration file. A missing file is empty.
pub(crate) fn read_dns(path: &Path) -> HostDns {
    HostDns::parse(fs::read(path).unwrap_or_default())
}

/// Returns the name servers that containers can reach. If the host has only a local resolver, these are the servers that it uses.
pub(crate) fn reachable_servers(host: &HostDns) -> Vec<IpAddr> {
    reachable_or(host, || read_dns(Path::new(RESOLVED)))
}

fn reachable_or(host: &HostDns, upstream: impl FnOnce() -> HostDns) -> Vec<IpAddr> {
    let remote = |servers: &[IpAddr]| servers.iter().copied().filter(|ip| !ip.is_loopback()).collect::<Vec<_>>();
    let own = remote(&host.servers);
    if own.is_empty() && !host.servers.is_empty() { remote(&upstream().servers) } else { own }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ips(all: &[&str]) -> Vec<IpAddr> {
        all.iter().map(|ip| ip.parse().expect("an address")).collect()
    }

    #[test]
    fn only_loopback_servers_are_unreachable() {
        let local = HostDns::parse("nameserver 127.0.0.53\n");
        let upstream = || HostDns::parse("nameserver 10.0.0.1\nnameserver ::1\n");
        assert_eq!(reachable_or(&local, upstream), ips(&["10.0.0.1"]));
        let mixed = HostDns::parse("nameserver ::1\nnameserver 2606:4700:4700::1111\n");
        assert_eq!(reachable_or(&mixed, upstream), ips(&["2606:4700:4700::1111"]));
        assert_eq!(reachable_or(&HostDns::default(), upstream), ips(&[]));
    }
}
