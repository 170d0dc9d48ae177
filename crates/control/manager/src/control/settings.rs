//! Checks the settings of services that Docker lacks: those of standalone containers, and the addresses of published ports.

use skep_options::{EXPIRES, hosts};
use skep_types::control::ControlError;
use skep_types::host_access::{self, AccessKind, CONFINED_LABEL, HostAccess};
use skep_types::spec::{PublishMode, ServiceSpec};

use crate::error::invalid;

pub(super) fn check(spec: &ServiceSpec) -> Result<(), ControlError> {
    addresses(spec)?;
    own_settings(spec)?;
    confinement(spec)
}

/// Keeps a service with [`CONFINED_LABEL`] away from its node.
fn confinement(spec: &ServiceSpec) -> Result<(), ControlError> {
    if !spec.labels.contains_key(CONFINED_LABEL) {
        return Ok(());
    }
    // Compose files hide files behind /dev/null, and a plugin without options creates a new volume.
    let is_harmless = |access: &HostAccess| access.is_bind_of("/dev/null") || access.kind == AccessKind::VolumeDriver;
    match host_access::of_task(&spec.task).iter().find(|access| !is_harmless(access)) {
        Some(access) => Err(invalid(format!(
            "service {}: a preview must not use {access}: replace it in compose.preview.yaml{}",
            spec.name,
            if spec.labels.contains_key(host_access::DATA_LABEL) { "" } else { ", or use --with-external" }
        ))),
        None => Ok(()),
    }
}

fn own_settings(spec: &ServiceSpec) -> Result<(), ControlError> {
    let Some(settings) = &spec.task.container.settings else { return Ok(()) };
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

fn addresses(spec: &ServiceSpec) -> Result<(), ControlError> {
    for port in &spec.endpoint.ports {
        let Some(address) = port.host_ip.filter(std::net::IpAddr::is_ipv6) else { continue };
        if port.mode == PublishMode::Ingress {
            let next = "use an IPv4 address, or publish the port with mode=host";
            return Err(invalid(format!("EndpointSpec: an ingress port cannot have the host IP {address}: {next}")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use skep_types::spec::{HostSettings, Mount, MountKind, PortConfig, Protocol, Seccomp, TaskSpec};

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

    #[track_caller]
    fn assert_refused(spec: &ServiceSpec, text: &str) {
        let message = check(spec).expect_err("refused").message;
        assert!(message.contains(text), "{message}");
    }

    #[test]
    fn only_host_ports_have_ipv6_addresses() {
        let mut spec = ServiceSpec::default();
        spec.endpoint.ports = vec![published(PublishMode::Host, "127.0.0.1")];
        assert_eq!(check(&spec), Ok(()));
        spec.endpoint.ports = vec![published(PublishMode::Host, "::1")];
        assert_eq!(check(&spec), Ok(()));
        spec.endpoint.ports = vec![published(PublishMode::Ingress, "::1")];
        assert_refused(&spec, "an ingress port cannot have the host IP ::1");
    }

    #[test]
    fn settings_that_every_engine_refuses_are_refused_at_once() {
        assert_refused(&with(|settings| settings.host.limits.cpuset_cpus = "x".to_owned()), "invalid format: x");
        assert_eq!(check(&with(|settings| settings.host.limits.cpuset_cpus = "4000".to_owned())), Ok(()));
        let mut spec = with(|settings| settings.host.limits.cpu_quota = 5000);
        spec.task.resources.limit_nano_cpus = 1_000_000_000;
        assert_refused(&spec, "Nano CPUs and CPU Quota cannot both be set");
        let mut spec = with(|settings| settings.host.sharing.uts = "host".to_owned());
        spec.task.container.hostname = "own".to_owned();
        assert_refused(&spec, "hostname and the UTS mode");
        let mut spec = with(|settings| settings.host.network_mode = "none".to_owned());
        assert_eq!(check(&spec), Ok(()));
        spec.endpoint.ports = vec![published(PublishMode::Host, "")];
        assert_refused(&spec, "cannot join networks or publish ports");
    }

    #[test]
    fn confined_service_cannot_reach_its_node() {
        fn mount(task: &mut TaskSpec, kind: MountKind, source: &str) {
            task.container.mounts.push(Mount { kind, source: source.to_owned(), ..Mount::default() });
        }
        let changed = |change: fn(&mut TaskSpec)| {
            let mut spec = ServiceSpec::default();
            change(&mut spec.task);
            assert_eq!(check(&spec), Ok(()));
            spec.labels.insert(CONFINED_LABEL.to_owned(), String::new());
            spec
        };
        assert_refused(&changed(|task| mount(task, MountKind::Bind, "/srv")), "the bind mount of /srv");
        assert_refused(&changed(|task| task.log_driver = Some("syslog".into())), "the log driver syslog");
        assert_refused(&changed(|task| task.container.cap_add.push("NET_ADMIN".into())), "the capability NET_ADMIN");
        assert_refused(&changed(|task| task.container.no_apparmor = true), "the setting SecurityOpt");
        assert_refused(&changed(|task| task.container.seccomp = Seccomp::Unconfined), "the setting SecurityOpt");
        assert_refused(&changed(|task| task.container.oom_score_adj = -1), "the OomScoreAdj -1");
        let harmless = changed(|task| {
            mount(task, MountKind::Bind, "/dev/null");
            mount(task, MountKind::Volume, "data");
            task.container.mounts[1].volume_driver = Some("plugin".into());
        });
        assert_eq!(check(&harmless), Ok(()));
    }

    #[test]
    fn preview_refuses_settings_that_reach_its_node() {
        let preview = |mut spec: ServiceSpec| {
            spec.labels.insert(EXPIRES.to_owned(), "2030-01-01T00:00:00Z".to_owned());
            spec
        };
        let reaching = with(|settings| (settings.host.privileged, settings.host.sharing.pid) = (true, "host".to_owned()));
        assert_eq!(check(&reaching), Ok(()));
        assert_refused(&preview(reaching), "remove PidMode, Privileged");
        let harmless = with(|settings| (settings.host.shm_size, settings.host.no_new_privileges) = (1 << 20, Some(true)));
        assert_eq!(check(&preview(harmless)), Ok(()));
    }
}
