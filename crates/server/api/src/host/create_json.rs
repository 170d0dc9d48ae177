//! The request body of `POST /containers/create`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use serde_json::Value;
use skep_types::container::{ContainerConfig, CreateContainer, DeviceMap, EngineRestart, HostConfig, NetworkJoin, PortMap};
use skep_types::logdriver::{self, LogDriverError};
use skep_types::path;
use skep_types::resources::Limits;
use skep_types::runtime::{DeviceRequest, RuntimeOptions};
use skep_types::sharing::{ContainerLink, Sharing};
use skep_types::spec::{Protocol, Ulimit};
use skep_types::userns;

use super::security_json::Security;
use super::{create_checks, limits_json, mount_json};
use crate::error::{ApiError, Handled};
use crate::fields::{JsonFields, parse_address};
use crate::version::ApiVersion;

pub(crate) fn read(mut body: JsonFields, version: ApiVersion) -> Handled<CreateContainer> {
    let mut host = host_config(body.object("HostConfig")?, version)?;
    if host.ipc_mode.is_empty() && version < ApiVersion(1, 40) {
        // These clients join the IPC namespace of a container without having prepared it.
        "shareable".clone_into(&mut host.ipc_mode);
    }
    limits_json::check_sets(&host.limits)?;
    let mut networks = networking(body.object("NetworkingConfig")?)?;
    if networks.len() > 1 && version < ApiVersion(1, 44) {
        let names: Vec<&str> = networks.iter().map(|n| n.network.as_str()).collect();
        let text = format!("Container cannot be created with multiple network endpoints: {}", names.join(", "));
        return Err(ApiError::invalid(text));
    }
    let mac: String = body.get("MacAddress")?;
    if !mac.is_empty() {
        set_mac(&mut networks, &host.network_mode, mac_address(&mac)?)?;
    }
    let mut config = config(body)?;
    // A bind that has only a target is an anonymous volume.
    config.volumes.extend(host.binds.extract_if(.., |bind| bind.starts_with('/') && !bind.contains(':')));
    create_checks::config(&config)?;
    // Docker's defaults also depend on the version.
    let shallow_readonly = version < ApiVersion(1, 44);
    let expects_host_cgroupns = version < ApiVersion(1, 41);
    Ok(CreateContainer { config, host, networks, shallow_readonly, expects_host_cgroupns, ..CreateContainer::default() })
}

/// Applies the container-wide MAC address, which older clients send, to the network selected with `--network`.
fn set_mac(networks: &mut Vec<NetworkJoin>, network_mode: &str, mac: String) -> Handled<()> {
    let name = |mode: &str| if matches!(mode, "" | "default") { "bridge".to_owned() } else { mode.to_owned() };
    let main = name(network_mode);
    if matches!(main.as_str(), "host" | "none") || main.starts_with("container:") {
        return Err(ApiError::invalid("conflicting options: mac-address and the network mode"));
    }
    match networks.iter_mut().find(|n| name(&n.network) == main) {
        Some(join) if join.mac.as_ref().is_some_and(|own| *own != mac) => Err(ApiError::invalid(
            "the container-wide MAC address must match the endpoint-specific MAC address for the main network, or be left empty",
        )),
        Some(join) => {
            join.mac = Some(mac);
            Ok(())
        }
        None => {
            networks.insert(0, NetworkJoin { network: main, mac: Some(mac), ..NetworkJoin::default() });
            Ok(())
        }
    }
}

/// Checks a MAC address and returns it in lower case with colons.
fn mac_address(text: &str) -> Handled<String> {
    let parts: Vec<&str> = text.split([':', '-']).collect();
    let is_byte = |part: &&str| part.len() == 2 && part.bytes().all(|b| b.is_ascii_hexdigit());
    if parts.len() != 6 || !parts.iter().all(is_byte) {
        return Err(ApiError::invalid(format!("invalid MAC address: {text}")));
    }
    Ok(parts.join(":").to_ascii_lowercase())
}

/// Reads a list of strings or a single string.
fn words(fields: &mut JsonFields, key: &str) -> Handled<Option<Vec<String>>> {
    match fields.option::<Value>(key)? {
        None => Ok(None),
        Some(Value::String(one)) => Ok(Some(if one.is_empty() { Vec::new() } else { vec![one] })),
        Some(other) => serde_json::from_value(other)
            .map(Some)
            .map_err(|_| ApiError::invalid(format!("invalid JSON: {key} must be a list of strings"))),
    }
}

/// Reads the process settings of a container.
pub(crate) fn config(mut f: JsonFields) -> Handled<ContainerConfig> {
    let keys = |map: BTreeMap<String, Value>| map.into_keys().collect::<Vec<_>>();
    Ok(ContainerConfig {
        image: f.get("Image")?,
        entrypoint: words(&mut f, "Entrypoint")?.filter(|e| !e.is_empty()).map(clear_single_empty),
        cmd: words(&mut f, "Cmd")?.unwrap_or_default(),
        env: f.get("Env")?,
        working_dir: path::clean(&f.get::<String>("WorkingDir")?),
        user: f.get("User")?,
        hostname: f.get("Hostname")?,
        domainname: f.get("Domainname")?,
        tty: f.get("Tty")?,
        open_stdin: f.get("OpenStdin")?,
        stdin_once: f.get("StdinOnce")?,
        attach_stdin: f.get("AttachStdin")?,
        attach_stdout: f.get("AttachStdout")?,
        attach_stderr: f.get("AttachStderr")?,
        labels: f.get("Labels")?,
        stop_signal: f.get("StopSignal")?,
        shell: f.get("Shell")?,
        stop_timeout: f.option("StopTimeout")?,
        exposed_ports: keys(f.get("ExposedPorts")?),
        volumes: keys(f.get("Volumes")?),
        network_disabled: f.get("NetworkDisabled")?,
        health: f.object_option("Healthcheck")?.map(|h| super::health_json::read(h, "Healthcheck")).transpose()?,
    })
}

/// Converts `--entrypoint ""`, which clients send as one empty string, to an empty list. This clears the image's
/// entrypoint.
fn clear_single_empty(words: Vec<String>) -> Vec<String> {
    if words.len() == 1 && words[0].is_empty() { Vec::new() } else { words }
}

/// Reads a number that must not be negative. `text` returns Docker's error.
fn positive(f: &mut JsonFields, key: &str, text: impl Fn(i64) -> String) -> Handled<u64> {
    let number: i64 = f.get(key)?;
    u64::try_from(number).map_err(|_| ApiError::invalid(text(number)))
}

/// Reads a restart policy.
pub(crate) fn restart_policy(mut f: JsonFields) -> Handled<EngineRestart> {
    let max_retry = u32::try_from(f.get::<i32>("MaximumRetryCount")?)
        .map_err(|_| ApiError::invalid("invalid restart policy: maximum retry count cannot be negative"))?;
    Ok(EngineRestart { name: f.get("Name")?, max_retry })
}

/// Reads the host-related settings of a container.
pub(crate) fn host_config(mut f: JsonFields, version: ApiVersion) -> Handled<HostConfig> {
    for (key, limit) in [("IOMaximumBandwidth", "bandwidth"), ("IOMaximumIOps", "IOPs")] {
        // Only Windows has these limits, so the schema does not list them.
        if f.raw(key).is_some_and(|limit| limit.as_u64() > Some(0)) {
            return Err(ApiError::invalid(format!(
                "invalid option: QoS maximum {limit} configuration is not supported on linux"
            )));
        }
    }
    let mut log = f.object("LogConfig")?;
    let driver: String = log.get("Type")?;
    let log_opts: BTreeMap<String, String> = log.get("Config")?;
    logdriver::check(&driver, &log_opts).map_err(|fault| match fault {
        LogDriverError::Unknown(name) => ApiError::invalid(format!("logger: no log driver named '{name}' is registered")),
        LogDriverError::Unsupported(what) => ApiError::unbuilt(what),
        LogDriverError::Invalid(text) => ApiError::invalid(text),
    })?;
    let mounts = f.objects("Mounts")?.into_iter().map(|m| {
        mount_json::check_options(&m, version)?;
        mount_json::read(m, |kind| format!("invalid mount config for type {kind:?}: mount type unknown"))
    });
    let mounts = mounts.collect::<Handled<Vec<_>>>()?;
    let mut namespace = |key: &str, kind: &str, valid: &[&str]| -> Handled<String> {
        let mode: String = f.get(key)?;
        create_checks::namespace_mode(kind, &mode, valid)?;
        Ok(mode)
    };
    let ipc_mode = namespace("IpcMode", "IPC", &["container:", "host", "none", "private", "shareable"])?;
    let pid = namespace("PidMode", "PID", &["container:", "host"])?;
    let uts = namespace("UTSMode", "UTS", &["host"])?;
    let userns: String = f.get("UsernsMode")?;
    if !userns.starts_with(userns::AUTO) {
        create_checks::namespace_mode("user namespace", &userns, &["host"])?;
    } else if userns::size(&userns).is_none() {
        return Err(ApiError::invalid(format!("invalid user namespace mode: {userns}: use {}", userns::MODES)));
    }
    let isolation: String = f.get("Isolation")?;
    if !matches!(isolation.as_str(), "" | "default") {
        return Err(ApiError::invalid(format!("invalid isolation ({isolation}): linux only supports 'default'")));
    }
    let cgroupns: String = f.get("CgroupnsMode")?;
    if !["", "host", "private"].contains(&cgroupns.as_str()) {
        return Err(ApiError::invalid(format!("invalid cgroup namespace mode: {cgroupns}")));
    }
    let security = Security::read(&f.get::<Vec<String>>("SecurityOpt")?)?;
    let annotations: BTreeMap<String, String> = f.get("Annotations")?;
    if annotations.contains_key("") {
        return Err(ApiError::invalid("invalid Annotations: the empty string is not permitted as an annotation key"));
    }
    let host = HostConfig {
        binds: f.get("Binds")?,
        mounts,
        volume_driver: f.get("VolumeDriver")?,
        network_mode: f.get("NetworkMode")?,
        ports: ports(f.object_lists("PortBindings")?)?,
        publish_all: f.get("PublishAllPorts")?,
        restart: restart_policy(f.object("RestartPolicy")?)?,
        auto_remove: f.get("AutoRemove")?,
        memory: limits_json::memory(&mut f)?,
        nano_cpus: f.number("NanoCpus")?,
        pids_limit: limits_json::pids(&mut f)?.unwrap_or(0),
        has_removed_pids_limit: false,
        cpu_shares: positive(&mut f, "CpuShares", |n| format!("invalid CPU shares ({n}): value must be a positive integer"))?,
        cap_add: f.get("CapAdd")?,
        cap_drop: f.get("CapDrop")?,
        readonly_rootfs: f.get("ReadonlyRootfs")?,
        extra_hosts: f.get("ExtraHosts")?,
        dns: f.get("Dns")?,
        dns_search: f.get("DnsSearch")?,
        dns_options: f.get("DnsOptions")?,
        log_driver: driver,
        log_opts,
        shm_size: positive(&mut f, "ShmSize", |_| "SHM size can not be less than 0".to_owned())?,
        sysctls: f.get("Sysctls")?,
        tmpfs: f.get("Tmpfs")?,
        privileged: f.get("Privileged")?,
        oom_score_adj: f.get("OomScoreAdj")?,
        groups: f.get("GroupAdd")?,
        ulimits: ulimits(&mut f)?,
        no_new_privileges: security.no_new_privileges,
        init: f.option("Init")?,
        seccomp: security.seccomp,
        console_size: super::exec::console_size(&mut f)?,
        devices: f.objects("Devices")?.into_iter().map(device).collect::<Handled<Vec<_>>>()?,
        device_rules: f.get("DeviceCgroupRules")?,
        cgroupns,
        selinux: security.selinux,
        memory_swap: f.get("MemorySwap")?,
        memory_swappiness: swappiness(&mut f)?,
        masked_paths: f.option("MaskedPaths")?,
        readonly_paths: f.option("ReadonlyPaths")?,
        ipc_mode,
        isolation,
        limits: Limits { oom_kill_disable: f.get("OomKillDisable")?, ..limits_json::read(&mut f)? },
        cgroup_parent: f.get("CgroupParent")?,
        runtime: RuntimeOptions {
            name: f.get("Runtime")?,
            annotations,
            apparmor: security.apparmor,
            writable_cgroups: security.writable_cgroups,
            requests: f.objects("DeviceRequests")?.into_iter().map(device_request).collect::<Handled<_>>()?,
        },
        sharing: Sharing {
            pid,
            uts,
            userns,
            volumes_from: f.get("VolumesFrom")?,
            links: links(&f.get::<Vec<String>>("Links")?)?,
        },
    };
    if let Some(bad) = host.device_rules.iter().find(|r| !is_device_rule(r)) {
        return Err(ApiError::invalid(format!("invalid device cgroup rule format: '{bad}'")));
    }
    create_checks::host(&host)?;
    Ok(host)
}

/// Reads the tendency to swap. -1 means the default.
pub(crate) fn swappiness(f: &mut JsonFields) -> Handled<Option<u8>> {
    let given = f.option::<i64>("MemorySwappiness")?.filter(|n| *n != -1);
    let invalid = |n: i64| ApiError::invalid(format!("Invalid value: {n}, valid memory swappiness range is 0-100"));
    given.map(|n| u8::try_from(n).ok().filter(|n| *n <= 100).ok_or_else(|| invalid(n))).transpose()
}

fn device(mut f: JsonFields) -> Handled<DeviceMap> {
    let host: String = f.get("PathOnHost")?;
    let (container, permissions): (String, String) = (f.get("PathInContainer")?, f.get("CgroupPermissions")?);
    let or = |text: String, other: &str| if text.is_empty() { other.to_owned() } else { text };
    let map = DeviceMap { container: or(container, &host), permissions: or(permissions, "rwm"), host };
    if !is_access(&map.permissions) {
        return Err(ApiError::invalid(format!("invalid device mode: {}", map.permissions)));
    }
    let absolute = |p: &str| p.starts_with('/') && !p.split('/').any(|part| part == "..");
    if !absolute(&map.host) || !absolute(&map.container) {
        return Err(ApiError::invalid(format!("invalid device specification: {}:{}", map.host, map.container)));
    }
    Ok(map)
}

/// True for a combination of the letters `r`, `w` and `m`, each at most once.
fn is_access(text: &str) -> bool {
    let once = |c| text.matches(c).count() <= 1;
    !text.is_empty() && text.chars().all(|c| "rwm".contains(c)) && "rwm".chars().all(once)
}

/// True for a device cgroup rule such as `c 42:* rmw`.
fn is_device_rule(rule: &str) -> bool {
    let words: Vec<&str> = rule.split(' ').collect();
    let number = |n: &str| n == "*" || (!n.is_empty() && n.bytes().all(|b| b.is_ascii_digit()) && n.parse::<u32>().is_ok());
    match words.as_slice() {
        [kind, numbers, access] => {
            matches!(*kind, "a" | "b" | "c")
                && numbers.split_once(':').is_some_and(|(a, b)| number(a) && number(b))
                && is_access(access)
        }
        _ => false,
    }
}

fn device_request(mut f: JsonFields) -> Handled<DeviceRequest> {
    Ok(DeviceRequest {
        driver: f.get("Driver")?,
        count: f.get("Count")?,
        ids: f.get("DeviceIDs")?,
        capabilities: f.get("Capabilities")?,
        options: f.get("Options")?,
    })
}

/// Reads the ulimits of a container.
pub(crate) fn ulimits(f: &mut JsonFields) -> Handled<Vec<Ulimit>> {
    let mut out = Vec::new();
    for mut u in f.objects("Ulimits")? {
        let limit = Ulimit { name: u.get("Name")?, soft: u.get("Soft")?, hard: u.get("Hard")? };
        limit.check().map_err(ApiError::invalid)?;
        out.push(limit);
    }
    Ok(out)
}

fn ports(bindings: Vec<(String, Vec<JsonFields>)>) -> Handled<Vec<PortMap>> {
    let mut out = Vec::new();
    for (key, hosts) in bindings {
        let (port, protocol) = key.split_once('/').unwrap_or((&key, "tcp"));
        let protocol = Protocol::named(&protocol.to_ascii_lowercase())
            .ok_or_else(|| ApiError::unbuilt(format!("publishing {protocol} ports")))?;
        let container_port: u16 =
            port.parse().map_err(|_| ApiError::invalid(format!("invalid port specification: \"{port}\"")))?;
        if container_port == 0 {
            return Err(ApiError::invalid(format!("invalid port specification: \"{key}\"")));
        }
        if hosts.is_empty() {
            // Without a binding, the port is published on an automatic host port.
            out.push(PortMap { protocol, container_port, host_ip: None, host_port: 0, host_port_end: 0 });
        }
        for mut f in hosts {
            let (ip, port): (String, String) = (f.get("HostIp")?, f.get("HostPort")?);
            let host_ip = match ip.as_str() {
                "" => None,
                text => Some(text.parse::<IpAddr>().map_err(|_| ApiError::invalid(format!("invalid IP address: {text}")))?),
            };
            // The first free port of a range is used.
            let (first, last) = port.split_once('-').unwrap_or((&port, ""));
            let invalid = || ApiError::invalid(format!("invalid port specification: \"{port}\""));
            let some = |text: &str| if text.is_empty() { Ok(0) } else { text.parse::<u16>().map_err(|_| invalid()) };
            let (host_port, host_port_end) = (some(first)?, some(last)?);
            if !last.is_empty() && host_port_end < host_port {
                return Err(invalid());
            }
            out.push(PortMap { protocol, container_port, host_ip, host_port, host_port_end });
        }
    }
    Ok(out)
}

fn networking(mut f: JsonFields) -> Handled<Vec<NetworkJoin>> {
    f.object_map("EndpointsConfig")?.into_iter().map(|(network, settings)| endpoint(network, settings)).collect()
}

/// Returns the MAC address that an endpoint gets with an IPv4 address.
pub(crate) fn automatic_mac(address: Ipv4Addr) -> String {
    let [a, b, c, d] = address.octets();
    format!("02:42:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}

/// Returns the MAC address that a client requests for an endpoint. Tools that recreate a container also send the automatic address from
/// `inspect`. It follows from the former IP address, which another container may get.
fn requested_mac(e: &mut JsonFields) -> Handled<Option<String>> {
    let (mac, address): (String, String) = (e.get("MacAddress")?, e.get("IPAddress")?);
    if mac.is_empty() {
        return Ok(None);
    }
    let mac = mac_address(&mac)?;
    let automatic = address.parse().map(automatic_mac);
    Ok(Some(mac).filter(|mac| automatic.as_ref() != Ok(mac)))
}

fn links(given: &[String]) -> Handled<Vec<ContainerLink>> {
    given.iter().map(|text| ContainerLink::parse(text).map_err(ApiError::invalid)).collect()
}

/// Reads the settings of a container's endpoint in a network.
pub(crate) fn endpoint(network: String, mut e: JsonFields) -> Handled<NetworkJoin> {
    let mut ipam = e.object("IPAMConfig")?;
    let address = parse_address("IPv4", &ipam.get::<String>("IPv4Address")?)?;
    let address6 = parse_address("IPv6", &ipam.get::<String>("IPv6Address")?)?;
    let mac = requested_mac(&mut e)?;
    let link_local =
        |text: &String| text.parse().map_err(|_| ApiError::invalid(format!("invalid link-local IP address: {text}")));
    let all: Vec<String> = ipam.get("LinkLocalIPs")?;
    let given: Vec<String> = e.get("Links")?;
    links(&given)?;
    let join = NetworkJoin {
        network,
        address,
        aliases: e.get("Aliases")?,
        assigned: false,
        address6,
        mac,
        link_local: all.iter().filter(|text| !text.is_empty()).map(link_local).collect::<Handled<_>>()?,
        driver_opts: e.get("DriverOpts")?,
        gateway_priority: e.get("GwPriority")?,
        links: given,
    };
    create_checks::endpoint(&join)?;
    Ok(join)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::{CONTAINER_CREATE, HOST_CONFIG};
    use crate::version::NEWEST;
    use serde_json::json;

    #[test]
    fn create_accepts_defaults_of_docker_cli() {
        let body = json!({
            "Hostname": "", "AttachStdout": true, "Tty": false, "Env": null, "Cmd": ["true"], "Image": "busybox", "Volumes": {},
            "Entrypoint": null, "OnBuild": null, "Labels": {},
            "HostConfig": {
                "Binds": null, "LogConfig": {"Type": "", "Config": {}}, "NetworkMode": "default",
                "PortBindings": {
                    "80/tcp": [{"HostIp": "", "HostPort": "8080"}], "80/sctp": [{"HostIp": "", "HostPort": "8080"}],
                    "9/udp": [{"HostIp": "", "HostPort": ""}], "81/tcp": [], "82/tcp": null,
                },
                "RestartPolicy": {"Name": "no", "MaximumRetryCount": 0}, "AutoRemove": true, "ConsoleSize": [24, 80],
                "MemorySwappiness": -1, "OomKillDisable": false, "PidsLimit": 0, "BlkioDeviceReadBps": [], "CgroupnsMode": ""
            },
            "NetworkingConfig": {"EndpointsConfig": {"default": {"IPAMConfig": {}, "Links": null, "Aliases": null}}}
        });
        let read = read(JsonFields::new(body, &CONTAINER_CREATE).expect("object"), NEWEST).expect("accepted");
        let ports: Vec<_> = read.host.ports.iter().map(|p| (p.protocol, p.container_port, p.host_port)).collect();
        let automatic = [(Protocol::Tcp, 81, 0), (Protocol::Tcp, 82, 0), (Protocol::Udp, 9, 0)];
        assert_eq!(ports[..2], [(Protocol::Sctp, 80, 8080), (Protocol::Tcp, 80, 8080)]);
        assert_eq!(ports[2..], automatic);
        assert_eq!(read.config.cmd, ["true"]);
    }

    #[test]
    fn automatic_mac_address_is_not_requested_again() {
        let mac = |address: &str| {
            let settings = json!({"MacAddress": "02:42:AC:11:00:02", "IPAddress": address});
            let settings = JsonFields::new(settings, &crate::schema::ENDPOINT_SETTINGS).expect("an object");
            endpoint("bridge".to_owned(), settings).expect("valid").mac
        };
        assert_eq!(mac("172.17.0.2"), None);
        assert_eq!((mac("172.17.0.3").as_deref(), mac("").is_some()), (Some("02:42:ac:11:00:02"), true));
    }

    #[test]
    fn create_names_unsupported_options() {
        for (body, name) in [
            (json!({"Image": "x", "HostConfig": {"StorageOpt": {"size": "1G"}}}), "StorageOpt"),
            (json!({"Image": "x", "HostConfig": {"PortBindings": {"80/dccp": []}}}), "publishing dccp ports is not built yet"),
            (
                json!({"Image": "x", "HostConfig": {"LogConfig": {"Type": "gcplogs"}}}),
                "the log driver gcplogs is not built yet",
            ),
        ] {
            let refused = JsonFields::new(body, &CONTAINER_CREATE).and_then(|f| read(f, NEWEST)).expect_err("rejected");
            assert!(refused.0.message.contains(name), "{}", refused.0.message);
        }
    }

    #[test]
    fn old_api_versions_have_their_own_defaults_and_texts() {
        let create = |host: Value, minor| {
            let body = JsonFields::new(json!({"Image": "a", "HostConfig": host}), &CONTAINER_CREATE);
            body.and_then(|body| read(body, ApiVersion(1, minor))).map_err(|e| e.0.message)
        };
        assert_eq!([39, 40].map(|minor| create(json!({}), minor).expect("valid").host.ipc_mode), ["shareable", ""]);
        let bind = |key: &str, minor| {
            create(json!({"Mounts": [{"Type": "bind", "Source": "/x", "Target": "/x", key: {}}]}), minor).err()
        };
        let old = "invalid mount config for type \"bind\": field VolumeOptions must not be specified";
        assert_eq!((bind("VolumeOptions", 41).as_deref(), bind("TmpfsOptions", 41)), (Some(old), None));
        assert_eq!(bind("TmpfsOptions", 42).as_deref(), Some("TmpfsOptions must not be specified on mount type \"bind\""));
    }

    #[test]
    fn create_accepts_the_spellings_of_docker() {
        let host = json!({
            "Binds": ["/cache", "v:/data"], "PidsLimit": -5, "PortBindings": {"53/UDP": [{}]}, "CpusetCpus": "0,1,",
            "ExtraHosts": ["a:10.0.0.1", "b:fd00::1", "c:host-gateway"], "Dns": ["", "fe80::1%eth0"],
        });
        let body = JsonFields::new(json!({"Image": "a", "HostConfig": host}), &CONTAINER_CREATE).expect("an object");
        let CreateContainer { config, host, .. } = read(body, NEWEST).expect("valid");
        assert_eq!([config.volumes, host.binds], [["/cache"], ["v:/data"]]);
        assert_eq!((host.pids_limit, host.ports[0].protocol), (0, Protocol::Udp));
    }

    #[test]
    fn create_rejects_invalid_options() {
        let host = |config: Value| JsonFields::new(config, &HOST_CONFIG).and_then(|f| host_config(f, NEWEST));
        for (config, text) in [
            (json!({"LogConfig": {"Type": "loki"}}), "logger: no log driver named 'loki' is registered"),
            (json!({"LogConfig": {"Type": "gelf", "Config": {"x": "y"}}}), "unknown log opt 'x' for gelf log driver"),
            (json!({"Devices": [{"PathOnHost": "/dev/kvm", "CgroupPermissions": "rx"}]}), "invalid device mode: rx"),
            (json!({"Devices": [{"PathOnHost": "/dev/../etc"}]}), "invalid device specification: /dev/../etc:/dev/../etc"),
            (json!({"DeviceCgroupRules": ["c 1:3 rwx"]}), "invalid device cgroup rule format: 'c 1:3 rwx'"),
            (json!({"ShmSize": -1}), "SHM size can not be less than 0"),
            (json!({"CpuShares": -1}), "invalid CPU shares (-1): value must be a positive integer"),
            (
                json!({"Mounts": [{"Type": "bind", "Source": "/x", "Target": "/x", "VolumeOptions": {}}]}),
                "VolumeOptions must not be specified on mount type \"bind\"",
            ),
            (json!({"SecurityOpt": ["credentialspec=file://a.json"]}), crate::host::security_json::NO_CREDENTIAL_SPECS),
            (
                json!({"Mounts": [{"Type": "volume", "Target": "/x", "VolumeOptions": {"DriverConfig": {"Options": {"type": "nfs"}}}}]}),
                "invalid mount config: missing required option: \"device\"",
            ),
        ] {
            let refused = host(config).expect_err("refused").0;
            assert_eq!((refused.message.as_str(), refused.code), (text, skep_types::control::Code::InvalidArgument));
        }
        let taken = host(json!({
            "SecurityOpt": ["label=type:svirt_t", "label:disable"], "DeviceCgroupRules": ["c 42:* rmw", "a *:* rwm"],
            "Devices": [{"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/f", "CgroupPermissions": "r"}],
        }))
        .expect("taken");
        assert_eq!(taken.selinux, ["type:svirt_t", "disable"]);
        assert_eq!(taken.devices[0].container, "/dev/f");
    }
}
