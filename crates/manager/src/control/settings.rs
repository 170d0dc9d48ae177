//! Checks the settings of services that Docker lacks: those of standalone containers, and the addresses of published ports.

use skep_options::{EXPIRES, hosts};
use skep_state::Store;
use skep_types::Feature;
use skep_types::control::ControlError;
use skep_types::spec::{PublishMode, ServiceSpec};

use super::validate::{require_managers, require_support};
use crate::error::invalid;

pub(super) fn check(store: &Store, spec: &ServiceSpec) -> Result<(), ControlError> {
    addresses(store, spec)?;
    let Some(settings) = &spec.task.container.settings else { return Ok(()) };
    // Workers of older releases get no such tasks.
    require_managers(store, Feature::HostSettings)?;
    settings.check(spec).map_err(|why| invalid(format!("ContainerSpec: {why}")))?;
    if settings.has_no_network() && hosts::has_host(spec) {
        return Err(invalid("a service with the NetworkMode none cannot have a host name: use an overlay network"));
    }
    let reaching = settings.reaching_the_host();
    if spec.labels.contains_key(EXPIRES) && !reaching.is_empty() {
        return Err(invalid(format!(
            "service {} is a preview (label {EXPIRES}), which must not have settings that reach its node: remove {}",
            spec.name,
            reaching.join(", ")
        )));
    }
    Ok(())
}

fn addresses(store: &Store, spec: &ServiceSpec) -> Result<(), ControlError> {
    for port in &spec.endpoint.ports {
        let Some(address) = port.host_ip.filter(std::net::IpAddr::is_ipv6) else { continue };
        if port.mode == PublishMode::Ingress {
            let next = "use an IPv4 address, or publish the port with mode=host";
            return Err(invalid(format!("EndpointSpec: an ingress port cannot have the host IP {address}: {next}")));
        }
        // Older releases cannot read this value.
        require_support(store, Feature::Ipv6HostPorts.since(), "EndpointSpec: ", Feature::Ipv6HostPorts.name())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use skep_state::{Op, Transaction};
    use skep_types::object::Node;
    use skep_types::spec::{Availability, HostSettings, PortConfig, Protocol, Role};
    use skep_types::{NodeId, Time};

    use super::*;

    fn with(change: impl FnOnce(&mut HostSettings)) -> ServiceSpec {
        let mut spec = ServiceSpec { name: "web".to_owned(), ..ServiceSpec::default() };
        change(spec.task.container.settings.get_or_insert_default());
        spec
    }

    fn published(mode: PublishMode, address: &str) -> PortConfig {
        let host_ip = address.parse().ok();
        PortConfig { name: String::new(), protocol: Protocol::Tcp, target: 80, published: 80, mode, host_ip }
    }

    fn swarm_with_old(role: Role) -> Store {
        let mut node = Node::new(NodeId(7), role, Availability::Active);
        (node.description.form, node.description.engine_version) = (Feature::HostSettings.since() - 1, "0.1.0".to_owned());
        let mut store = Store::default();
        store.apply(1, &Transaction::new(Time(1), vec![], vec![Op::PutNode(Box::new(node))])).expect("applied");
        store
    }

    #[track_caller]
    fn assert_refused(store: &Store, spec: &ServiceSpec, text: &str) {
        let message = check(store, spec).expect_err("refused").message;
        assert!(message.contains(text), "{message}");
    }

    #[test]
    fn settings_need_current_managers_and_ipv6_addresses_current_nodes() {
        let spec = with(|settings| settings.host.shm_size = 1 << 20);
        assert_refused(&swarm_with_old(Role::Manager), &spec, "update them first");
        let old_worker = swarm_with_old(Role::Worker);
        assert_eq!(check(&old_worker, &spec), Ok(()));
        let mut spec = ServiceSpec::default();
        spec.endpoint.ports = vec![published(PublishMode::Host, "127.0.0.1")];
        assert_eq!(check(&old_worker, &spec), Ok(()));
        spec.endpoint.ports = vec![published(PublishMode::Host, "::1")];
        assert_refused(&old_worker, &spec, "does not support IPv6 addresses of published ports");
        assert_eq!(check(&Store::default(), &spec), Ok(()));
        spec.endpoint.ports = vec![published(PublishMode::Ingress, "::1")];
        assert_refused(&Store::default(), &spec, "an ingress port cannot have the host IP ::1");
    }

    #[test]
    fn settings_that_every_engine_refuses_are_refused_at_once() {
        let store = Store::default();
        assert_refused(&store, &with(|settings| settings.host.limits.cpuset_cpus = "x".to_owned()), "invalid format: x");
        assert_eq!(check(&store, &with(|settings| settings.host.limits.cpuset_cpus = "4000".to_owned())), Ok(()));
        let mut spec = with(|settings| settings.host.limits.cpu_quota = 5000);
        spec.task.resources.limit_nano_cpus = 1_000_000_000;
        assert_refused(&store, &spec, "Nano CPUs and CPU Quota cannot both be set");
        let mut spec = with(|settings| settings.host.sharing.uts = "host".to_owned());
        spec.task.container.hostname = "own".to_owned();
        assert_refused(&store, &spec, "hostname and the UTS mode");
        let mut spec = with(|settings| settings.host.network_mode = "none".to_owned());
        assert_eq!(check(&store, &spec), Ok(()));
        spec.endpoint.ports = vec![published(PublishMode::Host, "")];
        assert_refused(&store, &spec, "cannot join networks or publish ports");
    }

    #[test]
    fn preview_refuses_settings_that_reach_its_node() {
        let preview = |mut spec: ServiceSpec| {
            spec.labels.insert(EXPIRES.to_owned(), "2030-01-01T00:00:00Z".to_owned());
            spec
        };
        let reaching = with(|settings| (settings.host.privileged, settings.host.sharing.pid) = (true, "host".to_owned()));
        assert_eq!(check(&Store::default(), &reaching), Ok(()));
        assert_refused(&Store::default(), &preview(reaching), "remove PidMode, Privileged");
        let harmless = with(|settings| (settings.host.shm_size, settings.host.no_new_privileges) = (1 << 20, Some(true)));
        assert_eq!(check(&Store::default(), &preview(harmless)), Ok(()));
    }
}
