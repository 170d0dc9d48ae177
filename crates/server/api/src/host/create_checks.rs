//! Checks of new containers for which Docker has its own error texts.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use skep_types::container::{ContainerConfig, HostConfig, NetworkJoin};
use skep_types::control::Code;
use skep_types::host::ImageInfo;
use skep_types::path;
use skep_types::resources::{self, LimitKind, LimitSupport};
use skep_types::spec::{Mount, MountKind};

use crate::error::{ApiError, Handled};
use crate::fields::JsonFields;
use crate::version::ApiVersion;

/// Largest user or group ID that Docker accepts.
const MAX_ID: i128 = (1 << 31) - 1;

/// Checks the environment and the user.
pub(crate) fn config(config: &ContainerConfig) -> Handled<()> {
    if let Some(variable) = config.env.iter().find(|e| e.is_empty() || e.starts_with('=')) {
        return Err(ApiError::invalid(format!("invalid environment variable: {variable}")));
    }
    ids(config.user.split(':'))
}

/// Checks the range of the users and groups that are given as numbers.
fn ids<'a>(mut names: impl Iterator<Item = &'a str>) -> Handled<()> {
    if names.any(|name| name.parse::<i128>().is_ok_and(|id| !(0..=MAX_ID).contains(&id))) {
        return Err(ApiError::invalid(format!("uids and gids must be in range 0-{MAX_ID}")));
    }
    Ok(())
}

/// Returns Docker's warnings about settings that others make ineffective.
pub(crate) fn discarded(host: &HostConfig, version: ApiVersion) -> Vec<&'static str> {
    let mut warnings = Vec::new();
    if host.network_mode == "host" && !host.ports.is_empty() {
        warnings.push("Published ports are discarded when using host network mode");
    }
    let lacks_driver = |mount: &Mount| mount.kind == MountKind::Volume && mount.volume_driver.is_none();
    // Older clients print this warning themselves.
    if version >= ApiVersion(1, 48)
        && !matches!(host.volume_driver.as_str(), "" | "local")
        && host.mounts.iter().any(lacks_driver)
    {
        warnings.push(
            "WARNING: the container-wide volume-driver configuration is ignored for volumes specified via 'mount'. Use '--mount \
             type=volume,volume-driver=...' instead",
        );
    }
    warnings
}

/// Checks the addresses that a client requests for a container in a network. No network could assign the rejected ones.
pub(crate) fn endpoint(join: &NetworkJoin) -> Handled<()> {
    let is_link_local = |address: &&IpAddr| match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    let is_ipv6 = |address: &Ipv6Addr| !address.is_unspecified() && address.to_ipv4_mapped().is_none();
    let fault = if let Some(address) = join.address.filter(Ipv4Addr::is_unspecified) {
        format!("invalid IPv4 address: {address}")
    } else if let Some(address) = join.address6.filter(|address| !is_ipv6(address)) {
        format!("invalid IPv6 address: {address}")
    } else if let Some(address) = join.link_local.iter().find(|address| !is_link_local(address)) {
        format!("invalid link-local IP address: {address}")
    } else {
        return Ok(());
    };
    Err(ApiError::invalid(format!("invalid endpoint settings:\n{fault}")))
}

/// Checks the entries for `/etc/hosts` and the name servers. The engine would leave out those that it cannot read.
fn names(host: &HostConfig) -> Handled<()> {
    // An IPv6 address may name its interface.
    let is_address = |text: &str| text.split('%').next().is_some_and(|address| address.parse::<IpAddr>().is_ok());
    for entry in &host.extra_hosts {
        let Some((_, address)) = entry.split_once(':').filter(|(name, _)| !name.is_empty()) else {
            return Err(ApiError::invalid(format!("bad format for add-host: {entry:?}")));
        };
        if address != "host-gateway" && !is_address(address.trim()) {
            return Err(ApiError::invalid(format!("invalid IP address in add-host: {address:?}")));
        }
    }
    match host.dns.iter().find(|server| !server.is_empty() && !is_address(server)) {
        Some(server) => Err(ApiError::invalid(format!("invalid DNS server {server:?}: must be an IP address"))),
        None => Ok(()),
    }
}

/// Returns Docker's warning about published ports without a host port, which clients should send as an empty binding.
pub(crate) fn ports_without_binding(body: &JsonFields, version: ApiVersion) -> Option<String> {
    let with_protocol = |port: String| if port.contains('/') { port } else { port + "/tcp" };
    let ports: Vec<String> = body.empty_lists("HostConfig", "PortBindings").into_iter().map(with_protocol).collect();
    (version >= ApiVersion(1, 52) && !ports.is_empty()).then(|| {
        format!(
            "Following container port(s) have an empty list of port-bindings: {}. Such bindings will be discarded in a future version.",
            ports.join(", ")
        )
    })
}

/// Checks a namespace mode. `valid` lists the modes that exist; those that end with a colon are followed by a name.
pub(crate) fn namespace_mode(kind: &str, mode: &str, valid: &[&str]) -> Handled<()> {
    let matches = |valid: &&str| match valid.strip_suffix(':') {
        Some(prefix) => mode.strip_prefix(prefix).and_then(|rest| rest.strip_prefix(':')).is_some_and(|name| !name.is_empty()),
        None => mode == *valid,
    };
    if mode.is_empty() || valid.iter().any(matches) {
        return Ok(());
    }
    Err(ApiError::invalid(format!("invalid {kind} mode: {mode}")))
}

/// Splits a platform such as `linux/arm64/v8` into the operating system and the architecture. `own` is the architecture if the
/// platform has none.
pub(crate) fn split_platform<'a>(platform: &'a str, own: &'a str) -> (&'a str, &'a str) {
    let mut parts = platform.split('/');
    let first = parts.next().unwrap_or_default();
    // A single word is an architecture, unless it is the name of an operating system.
    let (os, architecture) = match parts.next() {
        Some(architecture) => (first, architecture),
        None if matches!(first, "linux" | "windows") => (first, own),
        None => ("linux", first),
    };
    (os, skep_units::architecture(architecture))
}

/// Checks that an image is for the platform selected with `--platform`.
pub(crate) fn platform(name: &str, image: &ImageInfo, requested: &str) -> Handled<()> {
    let (os, architecture) = split_platform(requested, &image.architecture);
    if (os, architecture) == (image.os.as_str(), image.architecture.as_str()) {
        return Ok(());
    }
    let text = format!(
        "image with reference {name} was found but its platform ({}/{}) does not match the specified platform ({os}/{architecture})",
        image.os, image.architecture
    );
    Err(ApiError::new(Code::NotFound, text))
}

/// Checks a reservation of memory that this host would discard, so that a wrong value fails on every host.
pub(crate) fn reservation(host: &HostConfig, support: &LimitSupport) -> Handled<()> {
    let mut support = support.clone();
    if support.missing.remove(&LimitKind::MemoryReservation) {
        resources::fit(&mut host.clone(), &support).map_err(ApiError::invalid)?;
    }
    Ok(())
}

/// Checks the mounts, the groups and the settings of the network.
pub(crate) fn host(host: &HostConfig) -> Handled<()> {
    if matches!(host.network_mode.as_str(), "container" | "container:") {
        return Err(ApiError::invalid("invalid container format container:<name|id>"));
    }
    names(host)?;
    // Unlike the user, a further group may have all 32 bits.
    ids(host.groups.iter().map(String::as_str).filter(|group| group.starts_with('-')))?;
    host.mounts.iter().try_for_each(mount)?;
    for path in host.tmpfs.keys() {
        if !path.starts_with('/') {
            return Err(ApiError::invalid(format!("invalid mount path: '{path}' mount path must be absolute")));
        }
        if path::clean(path) == "/" {
            return Err(ApiError::invalid("invalid specification: destination can't be '/'"));
        }
    }
    let binds = host.binds.iter().filter_map(|bind| {
        let mut parts = bind.split(':');
        let first = parts.next();
        parts.next().or(first)
    });
    for target in binds.chain(host.mounts.iter().map(|m| m.target.as_str())) {
        if host.tmpfs.keys().any(|path| path::clean(path) == path::clean(target)) {
            return Err(ApiError::invalid(format!("Duplicate mount point: {target}")));
        }
    }
    Ok(())
}

fn mount(mount: &Mount) -> Handled<()> {
    let (kind, needs_source) = match mount.kind {
        MountKind::Bind => ("bind", true),
        MountKind::Volume => ("volume", false),
        MountKind::Tmpfs => ("tmpfs", false),
        MountKind::Image => ("image", true),
    };
    let field = if mount.target.is_empty() {
        "Target"
    } else if needs_source && mount.source.is_empty() {
        "Source"
    } else {
        return Ok(());
    };
    Err(ApiError::invalid(format!("invalid mount config for type {kind:?}: field {field} must not be empty")))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::schema::CONTAINER_CREATE;

    #[test]
    fn image_must_match_selected_platform() {
        let image = ImageInfo { os: "linux".to_owned(), architecture: "amd64".to_owned(), ..ImageInfo::default() };
        for same in ["linux/amd64", "amd64", "linux", "linux/x86_64"] {
            assert!(platform("app", &image, same).is_ok(), "{same}");
        }
        let error = platform("app", &image, "linux/arm64/v8").expect_err("another architecture").0;
        assert!(error.code == Code::NotFound && error.message.ends_with("the specified platform (linux/arm64)"), "{error}");
    }

    fn read(body: Value) -> Handled<skep_types::container::CreateContainer> {
        JsonFields::new(body, &CONTAINER_CREATE).and_then(|body| crate::host::create_json::read(body, crate::version::NEWEST))
    }

    #[test]
    fn create_rejects_what_docker_rejects() {
        let host = |key: &str, value: Value| json!({"HostConfig": {key: value}});
        let ipam =
            |key: &str, value: Value| json!({"NetworkingConfig": {"EndpointsConfig": {"n": {"IPAMConfig": {key: value}}}}});
        for (body, text) in [
            (host("ExtraHosts", json!(["x=10.0.0.1"])), "bad format for add-host: \"x=10.0.0.1\""),
            (host("ExtraHosts", json!([":10.0.0.1"])), "bad format for add-host: \":10.0.0.1\""),
            (host("ExtraHosts", json!(["x:y"])), "invalid IP address in add-host: \"y\""),
            (host("Dns", json!(["x"])), "invalid DNS server \"x\": must be an IP address"),
            (host("Memory", json!(-5)), "Minimum memory limit allowed is 6MB"),
            (
                host("CpuPeriod", json!(-3)),
                "CPU cfs period can not be less than 1ms (i.e. 1000) or larger than 1s (i.e. 1000000)",
            ),
            (host("CpusetCpus", json!("1-42,,")), "Invalid value 1-42,, for cpuset cpus: invalid format: 1-42,,"),
            (host("IOMaximumIOps", json!(1)), "invalid option: QoS maximum IOPs configuration is not supported on linux"),
            (host("Isolation", json!("hyperv")), "invalid isolation (hyperv): linux only supports 'default'"),
            (host("PortBindings", json!({"80/tcp": [{"HostPort": "5-x"}]})), "invalid port specification: \"5-x\""),
            (host("GroupAdd", json!(["-1"])), "uids and gids must be in range 0-2147483647"),
            (json!({"User": "0:-1"}), "uids and gids must be in range 0-2147483647"),
            (ipam("IPv4Address", json!("0.0.0.0")), "invalid endpoint settings:\ninvalid IPv4 address: 0.0.0.0"),
            (
                ipam("IPv6Address", json!("::ffff:10.0.0.1")),
                "invalid endpoint settings:\ninvalid IPv6 address: ::ffff:10.0.0.1",
            ),
            (ipam("LinkLocalIPs", json!(["10.0.0.1"])), "invalid endpoint settings:\ninvalid link-local IP address: 10.0.0.1"),
        ] {
            let error = read(body).expect_err(text).0;
            assert_eq!((error.code, error.message.as_str()), (Code::InvalidArgument, text));
        }
    }

    #[test]
    fn ineffective_settings_cause_a_warning() {
        let count = |host: Value| {
            let host = read(json!({"HostConfig": host})).expect("valid").host;
            [47, 48].map(|minor| discarded(&host, ApiVersion(1, minor)).len())
        };
        assert_eq!(count(json!({"NetworkMode": "host", "PortBindings": {"80/tcp": [{}]}})), [1, 1]);
        assert_eq!(count(json!({"VolumeDriver": "nfs", "Mounts": [{"Type": "volume", "Target": "/v"}]})), [0, 1]);
        assert_eq!(count(json!({"VolumeDriver": "nfs", "PortBindings": {"80/tcp": [{}]}})), [0, 0]);
    }

    #[test]
    fn ports_without_binding_cause_a_warning() {
        let body = |ports: Value| {
            let body = json!({"hostconfig": {"PortBindings": ports}});
            JsonFields::new(body, &CONTAINER_CREATE).expect("an object")
        };
        let warning = |ports: Value, version| ports_without_binding(&body(ports), version);
        let text = "Following container port(s) have an empty list of port-bindings: 53/udp, 8080/tcp. Such bindings will be \
                    discarded in a future version.";
        let ports = json!({"8080": [], "53/udp": null, "80/tcp": [{}]});
        assert_eq!(warning(ports.clone(), ApiVersion(1, 52)).as_deref(), Some(text));
        assert_eq!((warning(ports, ApiVersion(1, 51)), warning(json!({"80/tcp": [{}]}), ApiVersion(1, 52))), (None, None));
    }

    #[test]
    fn invalid_container_settings_have_texts_of_docker() {
        let with_env = |text: &str| config(&ContainerConfig { env: vec![text.to_owned()], ..ContainerConfig::default() });
        assert_eq!(with_env("=x").expect_err("no name").0.message, "invalid environment variable: =x");
        assert!(with_env("A").is_ok() && with_env("A=").is_ok());
        let with_user = |text: &str| config(&ContainerConfig { user: text.to_owned(), ..ContainerConfig::default() });
        assert!(with_user("2147483648").expect_err("too large").0.message.starts_with("uids and gids must be in range"));
        assert!(with_user("2147483647:app").is_ok());
        assert_eq!(namespace_mode("UTS", "invalid", &["host"]).expect_err("unknown").0.message, "invalid UTS mode: invalid");
        assert!(namespace_mode("PID", "container:", &["host", "container:"]).is_err());
        assert!(namespace_mode("PID", "container:web", &["host", "container:"]).is_ok());
        let error = |change: &dyn Fn(&mut HostConfig)| {
            let mut settings = HostConfig::default();
            change(&mut settings);
            host(&settings).expect_err("invalid").0.message
        };
        let tmpfs = |path: &str| [(path.to_owned(), String::new())].into();
        assert_eq!(error(&|h| h.tmpfs = tmpfs("//")), "invalid specification: destination can't be '/'");
        assert_eq!(error(&|h| (h.binds, h.tmpfs) = (vec!["/tmp:/t".to_owned()], tmpfs("/t/"))), "Duplicate mount point: /t");
        let no_target = Mount { kind: MountKind::Volume, source: "v".to_owned(), ..Mount::default() };
        assert!(error(&|h| h.mounts = vec![no_target.clone()]).ends_with("field Target must not be empty"));
        assert_eq!(error(&|h| h.network_mode = "container".to_owned()), "invalid container format container:<name|id>");
    }
}
