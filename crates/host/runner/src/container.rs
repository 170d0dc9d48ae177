//! Converts a task to the container that runs it.

use std::time::Duration;

use skep_types::NetworkId;
pub(crate) use skep_types::container::TASK_LABEL;
use skep_types::container::{ContainerConfig, CreateContainer, FileMount, HostConfig, NetworkJoin, PortMap, SERVICE_LABEL};
use skep_types::control::Assignment;
use skep_types::health::BUSY_LABEL;
use skep_types::journal::JOURNAL_LABEL;
use skep_types::spec::{ContainerSpec, PublishMode};

/// Returns the container of a task. `c` is its spec with expanded placeholders.
pub(crate) fn request(assignment: &Assignment, c: &ContainerSpec) -> CreateContainer {
    let (task, spec) = (&assignment.task, &assignment.spec);
    let mut labels = c.labels.clone();
    let node = task.node.map(|n| n.to_string()).unwrap_or_default();
    labels.extend([
        ("com.docker.swarm.task".to_owned(), String::new()),
        (TASK_LABEL.to_owned(), task.id.to_string()),
        ("com.docker.swarm.task.name".to_owned(), task.container_name()),
        ("com.docker.swarm.node.id".to_owned(), node),
        ("com.docker.swarm.service.id".to_owned(), task.service.to_string()),
        (SERVICE_LABEL.to_owned(), task.service_name.to_string()),
    ]);
    labels.extend(spec.can_be_busy.then(|| (BUSY_LABEL.to_owned(), String::new())));
    labels.extend(assignment.has_journal.then(|| (JOURNAL_LABEL.to_owned(), String::new())));
    let driver_opts = |id: NetworkId| {
        let of = spec.networks.iter().find(|n| n.target == id);
        of.map(|n| n.driver_opts.clone()).unwrap_or_default()
    };
    let networks = assignment.networks.iter().filter(|n| !n.ingress).map(|n| NetworkJoin {
        network: n.id.to_string(),
        address: Some(n.addr.addr),
        aliases: n.aliases.clone(),
        assigned: true,
        driver_opts: driver_opts(n.id),
        ..NetworkJoin::default()
    });
    let each_host = assignment.each_host.iter().map(|n| NetworkJoin {
        network: n.id.to_string(),
        aliases: n.aliases.clone(),
        assigned: true,
        driver_opts: driver_opts(n.id),
        ..NetworkJoin::default()
    });
    let mut networks: Vec<NetworkJoin> = networks.chain(each_host).collect();
    let ingress_address = assignment.networks.iter().find(|n| n.ingress).map(|n| n.addr.addr);
    let host_ports = assignment.ports.iter().filter(|p| p.mode == PublishMode::Host).map(|p| PortMap {
        protocol: p.protocol,
        container_port: p.target,
        host_ip: p.host_ip,
        host_port: p.published,
        host_port_end: 0,
    });
    let seconds = |d: Duration| i64::try_from(d.as_secs()).unwrap_or(i64::MAX);
    // As in Docker, a task without networks and published ports uses the default bridge.
    let lone = networks.is_empty() && ingress_address.is_none();
    let mut host = HostConfig { ports: host_ports.collect(), ..spec.host_config(c) };
    if host.sharing.userns.is_empty() {
        spec.userns_mode().clone_into(&mut host.sharing.userns);
    }
    crate::lenders::resolve(task, &mut host);
    if lone && host.network_mode.is_empty() {
        "bridge".clone_into(&mut host.network_mode);
    } else if !lone && spec.networks.iter().all(|network| network.target.predefined_name().is_none()) {
        host.network_mode.clear();
    }
    let options = driver_opts(NetworkId::BRIDGE);
    if !options.is_empty() {
        networks.insert(0, NetworkJoin { network: "bridge".to_owned(), driver_opts: options, ..NetworkJoin::default() });
    }
    CreateContainer {
        name: task.container_name(),
        config: ContainerConfig {
            image: c.image.clone(),
            entrypoint: (!c.command.is_empty()).then(|| c.command.clone()),
            cmd: c.args.clone(),
            env: c.env.clone(),
            working_dir: c.dir.clone(),
            user: c.user.clone(),
            hostname: crate::hostname::of(task, c, &host),
            domainname: c.settings.as_ref().map(|settings| settings.domainname.clone()).unwrap_or_default(),
            tty: c.tty,
            open_stdin: c.open_stdin,
            labels,
            stop_signal: c.stop_signal.clone(),
            stop_timeout: c.stop_grace.map(seconds),
            health: c.health.clone(),
            ..ContainerConfig::default()
        },
        host,
        networks,
        ingress_address,
        ingress_ports: assignment
            .ports
            .iter()
            .filter(|p| p.mode == PublishMode::Ingress)
            .map(|p| (p.protocol, p.target))
            .collect(),
        files: c.files.iter().map(|f| FileMount { path: f.path(), uid: f.uid, gid: f.gid, mode: f.mode }).collect(),
        image_id: spec.image_pin.as_ref().map(|pin| pin.id.clone()),
        ..CreateContainer::default()
    }
}

#[cfg(test)]
mod tests {
    use skep_types::spec::{NetworkAttachmentSpec, Resources, Seccomp, TaskSpec};

    use super::*;
    use crate::fixtures::{assignment, network, port};

    fn made(assignment: &Assignment) -> CreateContainer {
        request(assignment, &assignment.spec.container)
    }

    #[test]
    fn container_has_docker_labels_of_its_task() {
        let given = assignment(7);
        let container = made(&given);
        let label = |name: &str| container.config.labels.get(name).map(String::as_str).unwrap_or_default();
        assert_eq!(container.name, format!("web.2.{}", given.task.id));
        assert_eq!(label(TASK_LABEL), given.task.id.to_string());
        assert_eq!(label("com.docker.swarm.service.name"), "web");
        assert_eq!(label("com.docker.swarm.task.name"), container.name);
        assert!(!label("com.docker.swarm.node.id").is_empty());
    }

    #[test]
    fn task_without_networks_uses_the_default_bridge() {
        assert_eq!(made(&assignment(1)).host.network_mode, "bridge");
        let mut given = assignment(1);
        given.networks.push(network(NetworkId(9), true));
        let container = made(&given);
        assert_eq!(container.host.network_mode, "", "a published port needs no other network");
        assert!(container.networks.is_empty());
        assert_eq!(container.ingress_address, Some([10, 0, 1, 7].into()));
    }

    #[test]
    fn task_keeps_the_address_and_options_of_its_network() {
        let mut given = assignment(1);
        given.networks.push(network(NetworkId(9), false));
        let driver_opts = [("key".to_owned(), "value".to_owned())].into();
        given.spec.networks.push(NetworkAttachmentSpec { target: NetworkId(9), aliases: Vec::new(), driver_opts });
        let container = made(&given);
        let [join] = &container.networks[..] else { panic!("{:?}", container.networks) };
        assert_eq!((join.address, join.assigned), (Some([10, 0, 1, 7].into()), true));
        assert_eq!((join.aliases[0].as_str(), join.driver_opts["key"].as_str()), ("www", "value"));
    }

    #[test]
    fn only_ports_in_host_mode_are_published_by_the_container() {
        let mut given = assignment(1);
        given.ports = vec![port(80, 8080, PublishMode::Ingress), port(53, 5353, PublishMode::Host)];
        let container = made(&given);
        let published: Vec<_> = container.host.ports.iter().map(|p| (p.container_port, p.host_port)).collect();
        assert_eq!(published, [(53, 5353)]);
        assert_eq!(container.ingress_ports.iter().map(|(_, port)| *port).collect::<Vec<_>>(), [80]);
    }

    #[test]
    fn settings_are_converted_to_those_of_containers() {
        let mut given = assignment(1);
        let c = &mut given.spec.container;
        c.hosts = vec!["10.0.0.1 db".to_owned()];
        c.command = vec!["serve".to_owned()];
        c.stop_grace = Some(Duration::from_secs(90));
        let container = made(&given);
        assert_eq!(container.host.extra_hosts, ["db:10.0.0.1"]);
        assert_eq!((container.config.entrypoint, container.config.stop_timeout), (Some(vec!["serve".to_owned()]), Some(90)));
        assert_eq!(made(&assignment(1)).config.entrypoint, None, "the image's entrypoint stays");
    }

    #[test]
    fn swap_is_added_to_the_memory_limit() {
        let limit = |limit_swap| {
            let resources = Resources { limit_memory: 100, limit_swap, ..Resources::default() };
            TaskSpec { resources, ..TaskSpec::default() }.host_config(&ContainerSpec::default()).memory_swap
        };
        assert_eq!([limit(None), limit(Some(0)), limit(Some(50)), limit(Some(-1))], [0, 100, 150, -1]);
    }

    #[test]
    fn settings_of_standalone_containers_are_added_to_those_of_the_spec() {
        let mut given = assignment(1);
        given.spec.resources.limit_memory = 1 << 30;
        given.spec.container.no_new_privileges = true;
        let settings = given.spec.container.settings.get_or_insert_default();
        (settings.domainname, settings.host.network_mode) = ("example.org".to_owned(), "none".to_owned());
        (settings.host.shm_size, settings.host.privileged, settings.host.seccomp) = (1 << 20, true, Seccomp::Unconfined);
        let CreateContainer { config, host, .. } = made(&given);
        assert_eq!((config.domainname.as_str(), host.network_mode.as_str()), ("example.org", "none"));
        assert_eq!((host.shm_size, host.privileged, host.seccomp), (1 << 20, true, Seccomp::Unconfined));
        assert_eq!((host.memory, host.no_new_privileges), (1 << 30, Some(true)));
    }
}
