//! The host name of a task. Compose restarts the same container, so its programs may name their data after the host, as RabbitMQ does.

use sha2::{Digest, Sha256};
use skep_types::container::HostConfig;
use skep_types::history::COMPOSE_LABEL;
use skep_types::object::Task;
use skep_types::spec::ContainerSpec;

/// Returns the host name of a task's container. If it is empty, the engine chooses one.
pub(crate) fn of(task: &Task, container: &ContainerSpec, host: &HostConfig) -> String {
    let is_borrowed = host.network_mode == "host" || host.network_mode.starts_with("container:") || host.sharing.uts == "host";
    if !container.hostname.is_empty() || !container.labels.contains_key(COMPOSE_LABEL) || is_borrowed || uses_engine(container)
    {
        return container.hostname.clone();
    }
    // Two versions without files run side by side in an update, and the members of a cluster need different names.
    let revision = if container.writes_files() { 0 } else { task.revision };
    let digest = Sha256::digest(format!("{} {} {revision}", task.service_name, task.slot_key().0));
    // Twelve digits, like the short ID of a container.
    format!("{:012x}", digest.iter().take(6).fold(0, |name, byte| (name << 8) | u64::from(*byte)))
}

/// True if a program can call Docker's API. It may find its own container there by its host name, which must then be the ID.
fn uses_engine(container: &ContainerSpec) -> bool {
    container.mounts.iter().any(|mount| [&mount.source, &mount.target].iter().any(|path| path.ends_with("/docker.sock")))
        || container.env.iter().any(|variable| variable.starts_with("DOCKER_HOST="))
}

#[cfg(test)]
mod tests {
    use skep_types::control::Assignment;
    use skep_types::spec::{Mount, NetworkAttachmentSpec};
    use skep_types::{NetworkId, ServiceId};

    use super::*;
    use crate::fixtures::assignment;

    fn name(task: u128, source: &str, change: impl FnOnce(&mut Assignment)) -> String {
        let mut given = assignment(task);
        given.spec.container.labels.insert(COMPOSE_LABEL.to_owned(), "true".to_owned());
        given
            .spec
            .container
            .mounts
            .extend((!source.is_empty()).then(|| Mount { source: source.to_owned(), ..Mount::default() }));
        change(&mut given);
        crate::container::request(&given, &given.spec.container).config.hostname
    }

    #[test]
    fn slot_keeps_its_name_in_a_restart_and_with_files_also_in_an_update() {
        for (source, survives_update) in [("", false), ("data", true)] {
            let first = name(1, source, |_| {});
            assert_eq!(name(2, source, |given| given.task.service = ServiceId(9)), first);
            assert_ne!(name(2, source, |given| given.task.slot = 3), first);
            assert_eq!(name(2, source, |given| given.task.revision += 1) == first, survives_update);
        }
        // Data is stored under this name, so no release may change it.
        assert_eq!(name(1, "data", |_| {}), "dc4a5b531c5c");
    }

    #[test]
    fn other_names_stay() {
        let host = NetworkAttachmentSpec { target: NetworkId::HOST, aliases: Vec::new(), driver_opts: Default::default() };
        assert_eq!(name(1, "data", |given| given.spec.container.hostname = "own".to_owned()), "own");
        assert_eq!(name(1, "data", |given| given.spec.container.labels.clear()), "");
        assert_eq!(name(1, "data", |given| given.spec.networks.push(host)), "");
        assert_eq!(
            name(1, "data", |given| given.spec.container.settings.get_or_insert_default().host.network_mode =
                "service:vpn".to_owned()),
            ""
        );
        assert_eq!(name(1, "/var/run/docker.sock", |_| {}), "");
    }
}
