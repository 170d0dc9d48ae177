//! Converts networks and ports. Marathon chooses free ports of each host; in a swarm, tasks with their own network can all use the same.

use std::collections::BTreeSet;

use serde_json::json;

use super::input::Field;
use super::service::{Service, push, variables};

/// First port for programs that listen wherever a variable says. It is below the ranges of the routing mesh and of outgoing connections.
const FIRST_CHOSEN: u16 = 20_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Network {
    Host,
    Bridge,
    Overlay,
}

/// The ports of the hosts that the applications of a file have so far.
#[derive(Default)]
pub(super) struct HostPorts {
    fixed: BTreeSet<u16>,
    last_chosen: Option<u16>,
}

impl HostPorts {
    /// Returns the fixed port, or else one that no earlier application has.
    fn take(&mut self, fixed: Option<u16>) -> u16 {
        self.fixed.extend(fixed);
        fixed.unwrap_or_else(|| {
            let next = self.last_chosen.map_or(FIRST_CHOSEN, |last| last.saturating_add(1));
            *self.last_chosen.insert((next..u16::MAX).find(|port| !self.fixed.contains(port)).unwrap_or(u16::MAX))
        })
    }
}

/// A port on which the tasks listen.
pub(super) struct Port {
    pub(super) name: Option<String>,
    pub(super) number: u16,
}

/// Reads the mode in `networks`, or in the older field `network`.
pub(super) fn network(mode: &Field<'_>) -> Option<Network> {
    mode.parsed("HOST, BRIDGE, USER, container or container/bridge", |text| match text.to_ascii_lowercase().as_str() {
        "host" => Some(Network::Host),
        "bridge" | "container/bridge" => Some(Network::Bridge),
        "user" | "container" => Some(Network::Overlay),
        _ => None,
    })
}

fn listed_network(owner: &Field<'_>) -> Option<Network> {
    let first = owner.get("networks").item(0);
    if first.get("name").is_set() {
        first.get("name").lose("the tasks join the network of their stack");
        return network(&first.get("mode")).or(Some(Network::Overlay));
    }
    network(&first.get("mode"))
}

pub(super) fn use_host_network(service: &mut Service) {
    service.keys["network_mode"] = json!("host");
    service.is_exclusive = true;
}

/// Converts the ports of an application, and sets their variables.
pub(super) fn of_app(service: &mut Service, app: &Field<'_>, host: &mut HostPorts) -> Vec<Port> {
    let docker = app.get("container").get("docker");
    let mappings = app.get("container").get("portMappings").or(docker.get("portMappings"));
    let implied = if app.get("ipAddress").value.is_object() {
        Network::Overlay
    } else if mappings.is_set() {
        Network::Bridge
    } else {
        Network::Host
    };
    let is_required = app.get("requirePorts").flag() == Some(true);
    let ports = match listed_network(app).or(network(&docker.get("network"))).unwrap_or(implied) {
        Network::Host => definitions(service, app, is_required, host),
        network => {
            if mappings.is_set() {
                // Marathon's responses repeat the service ports there.
                app.get("ports").skip();
                app.get("portDefinitions").skip();
            }
            mappings
                .items()
                .iter()
                .zip(FIRST_CHOSEN..u16::MAX)
                .map(|(item, free)| mapping(service, item, network, free))
                .collect()
        }
    };
    for (index, port) in ports.iter().enumerate() {
        let named = port.name.as_ref().map(|name| format!("PORT_{}", name.to_ascii_uppercase()));
        for name in [Some(format!("PORT{index}")), (index == 0).then(|| "PORT".to_owned()), named].into_iter().flatten() {
            service.keys["environment"][name] = json!(port.number.to_string());
        }
    }
    ports
}

/// Converts the endpoints of all containers in a pod. They belong to the service that owns the network.
pub(super) fn of_pod(main: &mut Service, pod: &Field<'_>, host: &mut HostPorts) -> Vec<Port> {
    let network = listed_network(pod).unwrap_or(Network::Host);
    if network == Network::Host {
        use_host_network(main);
    }
    let endpoints = pod.get("containers").items().into_iter().flat_map(|container| container.get("endpoints").items());
    let convert = |(item, free): (Field<'_>, u16)| {
        if network != Network::Host {
            return mapping(main, &item, network, free);
        }
        item.get("protocol").skip();
        let fixed = fixed(&item.get("hostPort"));
        let number = host.take(fixed);
        occupy(main, &item, fixed.is_none().then_some(number));
        described(&item, number)
    };
    endpoints.zip(FIRST_CHOSEN..u16::MAX).map(convert).collect()
}

/// Reads a port. 0 lets Marathon choose.
fn fixed(field: &Field<'_>) -> Option<u16> {
    field.port().filter(|port| *port != 0)
}

fn described(item: &Field<'_>, number: u16) -> Port {
    for (_, label) in item.get("labels").entries().iter().filter(|(name, _)| name.starts_with("VIP")) {
        label.lose(&format!("services on the stack's network reach each other by their names, this one at port {number}"));
    }
    Port { name: item.get("name").text(), number }
}

fn mapping(service: &mut Service, item: &Field<'_>, network: Network, free: u16) -> Port {
    let on_host = fixed(&item.get("hostPort"));
    let on_mesh = fixed(&item.get("servicePort"));
    let target = fixed(&item.get("containerPort")).or(on_host).unwrap_or(free);
    let is_reachable = network == Network::Bridge || item.get("hostPort").is_set();
    for protocol in protocols(&item.get("protocol")) {
        if on_mesh.is_some() || on_host.is_none() && is_reachable {
            publish(service, target, on_mesh, protocol, None);
        }
        if on_host.is_some() && on_host != on_mesh {
            publish(service, target, on_host, protocol, Some("host"));
            service.is_exclusive = true;
        }
    }
    described(item, target)
}

/// Converts the ports of an application in the network of its host. If its command takes them from variables, it gets its own network.
fn definitions(service: &mut Service, app: &Field<'_>, is_required: bool, host: &mut HostPorts) -> Vec<Port> {
    let command = app.get("cmd").or(app.get("args"));
    let is_movable = !is_required && variables(&command.value.to_string()).any(|name| name.starts_with("PORT"));
    let list = app.get("portDefinitions").or(app.get("ports"));
    app.get("ports").skip();
    let mut items = list.items();
    if is_movable {
        command.differs("the tasks get their own network instead of the host's, and the routing mesh publishes their ports");
        // Marathon's default is one port.
        if items.is_empty() {
            items.push(list.item(0));
        }
    } else {
        use_host_network(service);
    }
    let convert = |(item, free): (&Field<'_>, u16)| {
        let is_object = item.value.is_object();
        let fixed = if is_object { fixed(&item.get("port")) } else { fixed(item) };
        let number = if is_movable { fixed.unwrap_or(free) } else { host.take(fixed) };
        let protocols = if is_object { protocols(&item.get("protocol")) } else { vec!["tcp"] };
        if is_movable {
            protocols.into_iter().for_each(|protocol| publish(service, number, fixed, protocol, None));
        } else {
            occupy(service, item, (!is_required || fixed.is_none()).then_some(number));
        }
        if is_object { described(item, number) } else { Port { name: None, number } }
    };
    items.iter().zip(FIRST_CHOSEN..u16::MAX).map(convert).collect()
}

/// Keeps tasks apart that listen on a port of their host. `chosen` replaces the port that Marathon would choose for each task.
fn occupy(service: &mut Service, item: &Field<'_>, chosen: Option<u16>) {
    service.keys["deploy"]["placement"]["max_replicas_per_node"] = json!(1);
    if let Some(port) = chosen {
        item.differs(&format!(
            "all tasks get port {port} of their host, so a node runs at most one: check that the port is free"
        ));
    }
}

fn protocols(field: &Field<'_>) -> Vec<&'static str> {
    let text = if field.value.is_array() { field.texts().join(",").to_ascii_uppercase() } else { field.word() };
    let transport = |name: &str| match name.trim() {
        "" | "TCP" | "HTTP" | "HTTPS" => Some("tcp"),
        "UDP" => Some("udp"),
        _ => {
            field.error("must be tcp, udp or both");
            None
        }
    };
    let mut all: Vec<_> = text.split(',').filter_map(transport).collect();
    all.dedup();
    all
}

fn publish(service: &mut Service, target: u16, published: Option<u16>, protocol: &str, mode: Option<&str>) {
    push(&mut service.keys["ports"], json!({"target": target, "published": published, "protocol": protocol, "mode": mode}));
}
