//! Generated files in a container's `/etc`: hosts, hostname and resolv.conf.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

use skep_archive::record::overwrite;
use skep_types::container::{ContainerInfo, MountPoint};

/// Returns the container's names for `/etc/hosts`: the full name and, if it has a domain, the short one. The host name may contain the
/// domain.
pub(super) fn own_names(info: &ContainerInfo, hostname: &str) -> String {
    let full = match info.config.domainname.as_str() {
        "" => hostname.to_owned(),
        domain => format!("{hostname}.{domain}"),
    };
    match full.split_once('.') {
        Some((short, _)) => format!("{full} {short}"),
        None => full,
    }
}

/// Returns the content of `/etc/hosts`.
fn hosts(info: &ContainerInfo, hostname: &str, addresses: &[IpAddr], gateways: &[IpAddr], links: &[String]) -> String {
    let mut text = "127.0.0.1\tlocalhost\n".to_owned();
    if !disables_ipv6(&info.host.sysctls) {
        text += "::1\tlocalhost ip6-localhost ip6-loopback\nfe00::\tip6-localnet\nff00::\tip6-mcastprefix\n\
                 ff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n";
    }
    text += &extra_hosts(info, gateways);
    text.extend(links.iter().map(|line| format!("{line}\n")));
    let names = own_names(info, hostname);
    for address in addresses {
        text += &format!("{address}\t{names}\n");
    }
    text
}

/// Returns the lines for the hosts that the user has added.
fn extra_hosts(info: &ContainerInfo, gateways: &[IpAddr]) -> String {
    let mut text = String::new();
    for extra in &info.host.extra_hosts {
        if let Some((name, address)) = extra.split_once(':') {
            match address {
                "host-gateway" => text.extend(gateways.iter().map(|gateway| format!("{gateway}\t{name}\n"))),
                _ => text += &format!("{address}\t{name}\n"),
            }
        }
    }
    text
}

/// Returns the content of `/etc/hosts` for a container in the host's network: it needs the names that the host has.
fn hosts_of_host(own: &str, info: &ContainerInfo, gateways: &[IpAddr]) -> String {
    let end = if own.is_empty() || own.ends_with('\n') { "" } else { "\n" };
    format!("{own}{end}{}", extra_hosts(info, gateways))
}

/// Returns the mounts of the generated files, except for those that the user has replaced.
pub(super) fn mounts(dir: &Path, info: &ContainerInfo) -> Vec<MountPoint> {
    let mount = |name: &str| {
        let source = dir.join(name).display().to_string();
        let destination = format!("/etc/{name}");
        let rw = !info.host.readonly_rootfs;
        MountPoint { kind: "bind".to_owned(), source, destination, rw, ..MountPoint::default() }
    };
    let is_own = |own: &MountPoint| !info.mounts.iter().any(|m| m.destination == own.destination);
    ["hosts", "hostname", "resolv.conf"].map(mount).into_iter().filter(is_own).collect()
}

/// True if the container's sysctls disable IPv6.
pub(super) fn disables_ipv6(sysctls: &BTreeMap<String, String>) -> bool {
    sysctls.get("net.ipv6.conf.all.disable_ipv6").is_some_and(|value| value.trim() == "1")
}

/// Writes the three files. `gateways` are the host's addresses for the name `host-gateway`, and `links` the lines for linked containers.
///
/// # Errors
/// When the disk reports an error.
pub(super) fn write(
    dir: &Path,
    info: &ContainerInfo,
    hostname: &str,
    addresses: &[IpAddr],
    gateways: &[IpAddr],
    links: &[String],
    resolv_conf: &str,
) -> std::io::Result<()> {
    std::fs::create_dir_all(dir)?;
    let of_host = if info.host.network_mode == "host" { std::fs::read_to_string("/etc/hosts").ok() } else { None };
    let hosts = match of_host {
        Some(own) => hosts_of_host(&own, info, gateways),
        None => hosts(info, hostname, addresses, gateways, links),
    };
    overwrite(&dir.join("hosts"), hosts.as_bytes())?;
    overwrite(&dir.join("hostname"), format!("{hostname}\n").as_bytes())?;
    super::name_servers::write(dir, resolv_conf)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_file_lists_extra_hosts_and_own_addresses() {
        let mut info = ContainerInfo::default();
        info.host.extra_hosts = vec!["db:10.0.0.7".to_owned()];
        let links = ["172.17.0.3\tstore".to_owned()];
        let text = hosts(&info, "me", &[IpAddr::from([172, 17, 0, 2])], &[], &links);
        assert!(text.contains("10.0.0.7\tdb\n172.17.0.3\tstore\n") && text.ends_with("172.17.0.2\tme\n"));
        info.config.domainname = "example.org".to_owned();
        let text = hosts(&info, "me", &[IpAddr::from([172, 17, 0, 2])], &[], &[]);
        assert!(text.ends_with("172.17.0.2\tme.example.org me\n"));
        info.config.domainname.clear();
        assert_eq!(own_names(&info, "me.example.org"), "me.example.org me");
    }

    #[test]
    fn container_in_the_hosts_network_has_the_names_of_the_host() {
        let mut info = ContainerInfo::default();
        assert_eq!(hosts_of_host("127.0.0.1 localhost\n10.0.0.5 store\n", &info, &[]), "127.0.0.1 localhost\n10.0.0.5 store\n");
        info.host.extra_hosts = vec!["db:10.0.0.7".to_owned()];
        assert_eq!(hosts_of_host("10.0.0.5 store", &info, &[]), "10.0.0.5 store\n10.0.0.7\tdb\n");
    }

    #[test]
    fn host_gateway_is_replaced_with_the_hosts_addresses() {
        let mut info = ContainerInfo::default();
        info.host.extra_hosts = vec!["host.docker.internal:host-gateway".to_owned()];
        let text = hosts(&info, "me", &[], &[IpAddr::from([172, 17, 0, 1])], &[]);
        assert!(text.ends_with("172.17.0.1\thost.docker.internal\n"), "{text}");
    }

    #[test]
    fn disabled_ipv6_leaves_no_ipv6_entries() {
        let mut info = ContainerInfo::default();
        assert!(hosts(&info, "me", &[], &[], &[]).contains("::1\tlocalhost"));
        info.host.sysctls.insert("net.ipv6.conf.all.disable_ipv6".to_owned(), "1".to_owned());
        assert_eq!(hosts(&info, "me", &[], &[], &[]), "127.0.0.1\tlocalhost\n");
    }
}
