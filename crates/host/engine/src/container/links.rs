//! Links to other containers (`--link`) on the default bridge. They become names in `/etc/hosts` and environment variables. On other
//! networks, the DNS resolver knows the names.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use skep_types::container::{ContainerInfo, ContainerState, HostConfig};
use skep_types::sharing::ContainerLink;

use super::network::{DEFAULT, mode};
use super::{Container, shared};
use crate::Engine;
use crate::error::{Code, EngineError, Result, invalid};

/// Additions of a link to a container.
#[derive(Debug)]
pub(super) struct Linked {
    /// Lines of `/etc/hosts`.
    pub(super) hosts: Vec<String>,
    /// Environment variables.
    pub(super) env: Vec<String>,
}

impl Engine {
    /// Finds the containers of the links in a create request.
    ///
    /// # Errors
    /// 400 if a container does not exist, or if the network modes do not permit links.
    pub(super) fn resolve_links(&self, host: &HostConfig) -> Result<Vec<ContainerLink>> {
        let conflict = |kind: &str| {
            invalid(format!("conflicting options: {kind} can't be used with links. This would result in undefined behavior"))
        };
        match mode(&host.network_mode) {
            _ if host.sharing.links.is_empty() => return Ok(Vec::new()),
            "host" => return Err(conflict("host type networking")),
            mode if shared::target(mode).is_some() => return Err(conflict("container type network")),
            DEFAULT | "none" => {}
            // Clients send the links once more with the settings of the network.
            _ => return Ok(Vec::new()),
        }
        let find =
            |name: &str| self.find(name).map_err(|e| invalid(format!("could not get container for {name}: {}", e.message)));
        let mut found: Vec<ContainerLink> = Vec::new();
        for link in &host.sharing.links {
            let mut other = find(&link.container)?;
            let mut network = other.info().host.network_mode;
            // A container refers only to older ones, so this loop ends.
            while let Some(owner) = shared::target(&network) {
                other = find(owner)?;
                network = other.info().host.network_mode;
            }
            if network == "host" {
                return Err(conflict("host type networking"));
            }
            // The alias is the last part of a path such as `/web/db`.
            let alias = link.alias.trim_start_matches('/');
            if !found.iter().any(|earlier| earlier.alias == alias) {
                found.push(ContainerLink { container: other.id.clone(), alias: alias.to_owned() });
            }
        }
        Ok(found)
    }

    /// Returns what the links add to a container on the default bridge, in the order of the links. A link fails if its container is
    /// not running, or not on the default bridge.
    pub(super) fn linked(&self, info: &ContainerInfo) -> Vec<Result<Linked>> {
        let one = |link: &ContainerLink| {
            // The link ends when its container is removed.
            let other = self.find(&link.container).ok()?.info();
            let path = format!("/{}/{}", info.name, link.alias);
            let failed = |text: String| Err(EngineError::new(Code::Internal, text));
            if other.state != ContainerState::Running {
                return Some(failed(format!("Cannot link to a non running container: /{} AS {path}", other.name)));
            }
            let addresses = addresses(&other);
            let Some(address) = addresses.first() else {
                return Some(failed(format!("container {} not attached to default bridge network", other.id)));
            };
            Some(Ok(Linked { hosts: host_lines(&other, &link.alias, &addresses), env: variables(&other, &path, *address) }))
        };
        info.host.sharing.links.iter().filter_map(one).collect()
    }

    /// Writes the new addresses of a container to the hosts files of the containers that link to it.
    pub(super) fn update_links_to(&self, container: &Container) {
        let own = container.info();
        let links_here =
            |other: &&Arc<Container>| other.is_running() && other.links().any(|link| link.container == container.id);
        for other in self.containers().iter().filter(links_here).filter(|other| !addresses(&other.info()).is_empty()) {
            for link in other.links().filter(|link| link.container == container.id) {
                replace_lines(other, &own, &link.alias, &host_lines(&own, &link.alias, &addresses(&own)));
            }
        }
    }

    /// Removes a link by its name, such as `web/db`.
    ///
    /// # Errors
    /// 404 if there is no such link, 500 for the name of a container.
    pub async fn remove_link(&self, name: &str) -> Result<()> {
        let target = self.find(name)?;
        let Some((parent, alias)) = name.trim_matches('/').split_once('/') else {
            let text = "Conflict, cannot remove the default link name of the container";
            return Err(EngineError::new(Code::Internal, text));
        };
        let parent = self.find(parent)?;
        let _operation = parent.ops.lock().await;
        parent.update(true, |r| r.info.host.sharing.links.retain(|link| link.alias != alias))?;
        if parent.is_running() {
            replace_lines(&parent, &target.info(), alias, &[]);
        }
        Ok(())
    }

    /// Replaces the IDs in links with the names of the containers. Links to removed containers are left out.
    pub(crate) fn name_links(&self, links: &mut Vec<ContainerLink>) {
        if links.is_empty() {
            return;
        }
        let named =
            |link: ContainerLink| Some(ContainerLink { container: self.find(&link.container).ok()?.info().name, ..link });
        *links = std::mem::take(links).into_iter().filter_map(named).collect();
    }

    /// Returns the names that links give to containers, such as `web/db`, by the containers' IDs.
    pub(crate) fn linked_names(&self) -> BTreeMap<String, Vec<String>> {
        let mut names: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for container in self.containers() {
            for link in container.links() {
                names.entry(link.container).or_default().push(format!("{}/{}", container.info().name, link.alias));
            }
        }
        names
    }
}

impl Container {
    /// Returns the links to other containers.
    pub(crate) fn links(&self) -> impl Iterator<Item = ContainerLink> + use<> {
        crate::lock(&self.record).info.host.sharing.links.clone().into_iter()
    }
}

/// Returns the addresses on the default bridge.
fn addresses(info: &ContainerInfo) -> Vec<IpAddr> {
    let on_bridge = info.endpoints.iter().filter(|e| info.pid != 0 && e.network == DEFAULT);
    on_bridge.flat_map(|e| e.address.map(IpAddr::from).into_iter().chain(e.address6.map(|net| net.addr.into()))).collect()
}

/// Returns the names of a linked container for `/etc/hosts`.
fn names(other: &ContainerInfo, alias: &str) -> String {
    let hostname = match other.config.hostname.as_str() {
        "" => &other.id[..12],
        own => own,
    };
    if alias == other.name { format!("{alias} {hostname}") } else { format!("{alias} {hostname} {}", other.name) }
}

fn host_lines(other: &ContainerInfo, alias: &str, addresses: &[IpAddr]) -> Vec<String> {
    let names = names(other, alias);
    addresses.iter().map(|address| format!("{address}\t{names}")).collect()
}

/// Replaces the lines of a linked container in the hosts file of a running one.
fn replace_lines(container: &Container, other: &ContainerInfo, alias: &str, lines: &[String]) {
    let names = names(other, alias);
    let replace = |path: &Path| {
        let text = std::fs::read_to_string(path)?;
        let is_other = |line: &&str| line.split_once('\t').is_none_or(|(_, given)| given != names);
        let all: Vec<&str> = text.lines().filter(is_other).chain(lines.iter().map(String::as_str)).collect();
        // Write in place: the file is bind-mounted into the container.
        std::fs::write(path, all.join("\n") + "\n")
    };
    if let Err(e) = replace(&container.etc().join("hosts")) {
        tracing::warn!(container = %container.id, error = %e, "the hosts file could not be updated for a linked container");
    }
}

/// Returns the environment variables that describe a linked container. `path` is the name of the link.
fn variables(other: &ContainerInfo, path: &str, address: IpAddr) -> Vec<String> {
    let alias = path.rsplit('/').next().unwrap_or_default().to_uppercase().replace('-', "_");
    let parse = |text: &String| {
        let (port, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        Some((protocol != "tcp", protocol.to_owned(), port.parse::<u16>().ok()?))
    };
    let mut ports: Vec<(bool, String, u16)> = other.config.exposed_ports.iter().filter_map(parse).collect();
    ports.sort();
    let url = |protocol: &str, port: u16| format!("{protocol}://{address}:{port}");
    let prefix = |protocol: &str, port: u16| format!("{alias}_PORT_{port}_{}", protocol.to_uppercase());
    let mut out = Vec::new();
    if let Some((_, protocol, port)) = ports.first() {
        out.push(format!("{alias}_PORT={}", url(protocol, *port)));
    }
    for range in ports.chunk_by(|(_, a, first), (_, b, second)| a == b && first.checked_add(1) == Some(*second)) {
        for (_, protocol, port) in range {
            let prefix = prefix(protocol, *port);
            out.push(format!("{prefix}={}", url(protocol, *port)));
            out.extend([
                format!("{prefix}_ADDR={address}"),
                format!("{prefix}_PORT={port}"),
                format!("{prefix}_PROTO={protocol}"),
            ]);
        }
        if let [(_, protocol, first), .., (_, _, last)] = range {
            let prefix = prefix(protocol, *first);
            for (end, port) in [("START", first), ("END", last)] {
                out.push(format!("{prefix}_{end}={}", url(protocol, *port)));
                out.push(format!("{prefix}_PORT_{end}={port}"));
            }
        }
    }
    out.push(format!("{alias}_NAME={path}"));
    let own = other.config.env.iter().filter_map(|entry| entry.split_once('='));
    // These two describe the image, not the service.
    out.extend(
        own.filter(|(key, _)| !matches!(*key, "HOME" | "PATH")).map(|(key, value)| format!("{alias}_ENV_{key}={value}")),
    );
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn database() -> ContainerInfo {
        let mut info = ContainerInfo { id: "7".repeat(64), name: "db".to_owned(), ..ContainerInfo::default() };
        info.config.exposed_ports = ["53/udp", "8001/tcp", "5432", "8000/tcp"].map(str::to_owned).to_vec();
        info.config.env = ["PATH=/bin", "USER=app", "EMPTY"].map(str::to_owned).to_vec();
        info
    }

    #[test]
    fn variables_describe_ports_and_environment() {
        let all = variables(&database(), "/web/my-db", [172, 17, 0, 2].into());
        let expected = [
            "MY_DB_PORT=tcp://172.17.0.2:5432",
            "MY_DB_PORT_5432_TCP=tcp://172.17.0.2:5432",
            "MY_DB_PORT_5432_TCP_ADDR=172.17.0.2",
            "MY_DB_PORT_5432_TCP_PORT=5432",
            "MY_DB_PORT_5432_TCP_PROTO=tcp",
        ];
        assert_eq!(all[..5], expected);
        let range = [
            "MY_DB_PORT_8000_TCP_START=tcp://172.17.0.2:8000",
            "MY_DB_PORT_8000_TCP_PORT_START=8000",
            "MY_DB_PORT_8000_TCP_END=tcp://172.17.0.2:8001",
            "MY_DB_PORT_8000_TCP_PORT_END=8001",
            "MY_DB_PORT_53_UDP=udp://172.17.0.2:53",
        ];
        assert_eq!(all[13..18], range);
        assert_eq!(all[21..], ["MY_DB_NAME=/web/my-db", "MY_DB_ENV_USER=app"]);
    }

    #[test]
    fn hosts_lines_contain_all_names() {
        let address = IpAddr::from([172, 17, 0, 2]);
        assert_eq!(host_lines(&database(), "store", &[address]), ["172.17.0.2\tstore 777777777777 db"]);
        assert_eq!(host_lines(&database(), "db", &[address]), ["172.17.0.2\tdb 777777777777"]);
    }
}
