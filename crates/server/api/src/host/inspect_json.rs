//! Containers as JSON for `ps` and `inspect`.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use skep_types::Time;
use skep_types::clock::now;
use skep_types::container::{ContainerInfo, ContainerState, DeviceMap, EndpointInfo, MountPoint, NetworkJoin, PortMap};
use skep_types::health::HealthStatus;
use skep_types::host::ImageInfo;
use skep_types::runtime::DeviceRequest;
use skep_types::sharing::other_container;

use super::{limits_json, mount_json, security_json};
use crate::error::for_client;
use crate::version::ApiVersion;

/// Formats a duration in words, as Docker's clients do.
fn duration(seconds: u64) -> String {
    let (minutes, hours) = (seconds / 60, (seconds + 1800) / 3600);
    match () {
        () if seconds < 1 => "Less than a second".to_owned(),
        () if seconds == 1 => "1 second".to_owned(),
        () if seconds < 60 => format!("{seconds} seconds"),
        () if minutes == 1 => "About a minute".to_owned(),
        () if minutes < 60 => format!("{minutes} minutes"),
        () if hours == 1 => "About an hour".to_owned(),
        () if hours < 48 => format!("{hours} hours"),
        () if hours < 24 * 14 => format!("{} days", hours / 24),
        () if hours < 24 * 60 => format!("{} weeks", hours / 24 / 7),
        () if hours < 24 * 365 * 2 => format!("{} months", hours / 24 / 30),
        () => format!("{} years", hours / 24 / 365),
    }
}

/// Returns the state as the API names it.
pub(crate) fn word(info: &ContainerInfo) -> &'static str {
    if info.paused { "paused" } else { info.state.as_str() }
}

fn status(info: &ContainerInfo) -> String {
    let ago = |t: Time| duration(now().since(t).as_secs());
    match info.state {
        ContainerState::Running if info.paused => format!("Up {} (Paused)", ago(info.started_at)),
        ContainerState::Running => match info.health.as_ref().map(|h| h.status) {
            None => format!("Up {}", ago(info.started_at)),
            Some(HealthStatus::Starting) => format!("Up {} (health: starting)", ago(info.started_at)),
            Some(status) => format!("Up {} ({})", ago(info.started_at), status.as_str()),
        },
        ContainerState::Restarting => format!("Restarting ({}) {} ago", info.exit_code, ago(info.finished_at)),
        ContainerState::Exited => format!("Exited ({}) {} ago", info.exit_code, ago(info.finished_at)),
        ContainerState::Created => "Created".to_owned(),
        ContainerState::Removing => "Removal In Progress".to_owned(),
        ContainerState::Dead => "Dead".to_owned(),
    }
}

fn exposed(text: &str) -> (u64, &str) {
    let (port, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    (port.parse().unwrap_or(0), protocol)
}

fn port_rows(info: &ContainerInfo) -> Vec<Value> {
    if info.pid == 0 {
        return Vec::new();
    }
    let ip = |p: &PortMap| p.host_ip.map_or_else(|| "0.0.0.0".to_owned(), |i| i.to_string());
    let published = info.ports.iter().map(|p| match p.host_port {
        // Reachable only at the container's own address.
        0 => json!({"IP": ip(p), "PrivatePort": p.container_port, "Type": p.protocol.as_str()}),
        port => json!({"IP": ip(p), "PrivatePort": p.container_port, "PublicPort": port, "Type": p.protocol.as_str()}),
    });
    let hidden = |e: &&String| {
        let (port, protocol) = exposed(e);
        !info.ports.iter().any(|p| u64::from(p.container_port) == port && p.protocol.as_str() == protocol)
    };
    let open = info.config.exposed_ports.iter().filter(hidden).map(|e| {
        let (port, protocol) = exposed(e);
        json!({"PrivatePort": port, "Type": protocol})
    });
    published.chain(open).collect()
}

fn text6(address: Option<std::net::Ipv6Addr>) -> String {
    address.map(|a| a.to_string()).unwrap_or_default()
}

/// Returns the settings of a network as they were requested, or null if none were.
fn requested_addresses(join: &NetworkJoin) -> Value {
    let mut out = Map::new();
    out.extend(join.address.map(|a| ("IPv4Address".to_owned(), json!(a))));
    out.extend(join.address6.map(|a| ("IPv6Address".to_owned(), json!(a))));
    if !join.link_local.is_empty() {
        out.insert("LinkLocalIPs".to_owned(), json!(join.link_local));
    }
    if out.is_empty() { Value::Null } else { Value::Object(out) }
}

/// Returns a network of a container. The addresses of `e` are empty if the container is not running.
fn endpoint(e: &EndpointInfo, join: &NetworkJoin, info: &ContainerInfo) -> Value {
    let text = |a: Option<std::net::Ipv4Addr>| a.map(|a| a.to_string()).unwrap_or_default();
    let mut names = vec![info.name.clone()];
    names.extend(join.aliases.iter().cloned());
    names.push(info.id.chars().take(12).collect());
    if !info.config.hostname.is_empty() && !names.contains(&info.config.hostname) {
        names.push(info.config.hostname.clone());
    }
    let (address6, prefix6) = e.address6.map_or((String::new(), 0), |n| (n.addr.to_string(), n.prefix));
    let driver_opts = if join.driver_opts.is_empty() { Value::Null } else { json!(join.driver_opts) };
    json!({
        "IPAMConfig": requested_addresses(join), "Links": list(&join.links), "Aliases": list(&join.aliases),
        "MacAddress": if e.mac.is_empty() { join.mac.clone().unwrap_or_default() } else { e.mac.clone() }, "DriverOpts": driver_opts,
        "GwPriority": join.gateway_priority,
        "NetworkID": e.network_id, "EndpointID": e.endpoint_id, "Gateway": text(e.gateway), "IPAddress": text(e.address),
        "IPPrefixLen": e.prefix, "IPv6Gateway": text6(e.gateway6), "GlobalIPv6Address": address6,
        "GlobalIPv6PrefixLen": prefix6, "DNSNames": names,
    })
}

/// Returns the names of the networks that a container is connected to, or joins at its next start.
pub(crate) fn network_names(info: &ContainerInfo) -> impl Iterator<Item = &str> {
    let mode = info.host.network_mode.as_str();
    let is_connected = info.pid != 0 && !info.endpoints.is_empty();
    let current = info.endpoints.iter().filter(move |_| is_connected).map(|e| e.network.as_str());
    let next = info.networks.iter().filter(move |_| !is_connected).map(|n| n.network.as_str());
    let is_isolated = !is_connected && info.networks.is_empty() && mode == "none";
    current.chain(next).chain(is_isolated.then_some(mode))
}

fn networks(info: &ContainerInfo) -> Value {
    let network = |name: &str| {
        let mut last = info.endpoints.iter().find(|e| e.network == name).cloned().unwrap_or_default();
        if info.pid == 0 {
            last = EndpointInfo { network_id: last.network_id, ..EndpointInfo::default() };
        }
        let join = info.networks.iter().find(|n| n.network == name).cloned().unwrap_or_default();
        (name.to_owned(), endpoint(&last, &join, info))
    };
    network_names(info).map(network).collect::<Map<_, _>>().into()
}

fn mount(m: &MountPoint) -> Value {
    let mut out = json!({
        "Type": m.kind, "Source": if m.kind == "tmpfs" { "" } else { &m.source }, "Destination": m.destination, "Mode": m.mode,
        "RW": m.rw, "Propagation": if m.kind == "bind" && m.propagation.is_empty() { "rprivate" } else { &m.propagation },
    });
    if matches!(m.kind.as_str(), "volume" | "image") {
        out["Name"] = json!(m.name);
    }
    if m.kind == "volume" {
        out["Driver"] = json!(if m.driver.is_empty() { "local" } else { &m.driver });
    }
    out
}

/// Returns the command line with quotes around arguments that contain spaces.
fn command(info: &ContainerInfo) -> String {
    let quoted = |arg: &String| if arg.contains(' ') { format!("'{arg}'") } else { arg.clone() };
    std::iter::once(info.path.clone()).chain(info.args.iter().map(quoted)).collect::<Vec<_>>().join(" ")
}

/// Returns the name of a container's image, or the image's ID if the name now refers to another image.
fn image_name<'a>(info: &'a ContainerInfo, images: &[ImageInfo]) -> &'a str {
    let is_current = super::image_names::find(images, &info.config.image).is_some_and(|i| i.id == info.image_id);
    if is_current || skep_types::program::is_program(&info.config.image) { &info.config.image } else { &info.image_id }
}

/// Returns a container as listed by `ps`.
pub(crate) fn row(info: &ContainerInfo, images: &[ImageInfo]) -> Value {
    let mode = if info.host.network_mode.is_empty() { "default" } else { &info.host.network_mode };
    let names: Vec<String> = std::iter::once(&info.name).chain(&info.linked_as).map(|name| format!("/{name}")).collect();
    let mut host = json!({"NetworkMode": mode});
    if !info.host.runtime.annotations.is_empty() {
        host["Annotations"] = json!(info.host.runtime.annotations);
    }
    let mut out = json!({
        "Id": info.id, "Names": names, "Image": image_name(info, images), "ImageID": info.image_id,
        "Command": command(info), "Created": info.created.unix_seconds(), "Ports": port_rows(info),
        "Labels": info.config.labels, "State": word(info), "Status": status(info),
    });
    // Unlike the macro, assignments do not copy their values.
    out["HostConfig"] = host;
    out["NetworkSettings"]["Networks"] = networks(info);
    out["Mounts"] = info.mounts.iter().map(mount).collect();
    out
}

fn bindings(ports: &[PortMap], fill_ip: bool) -> Value {
    let mut out: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for p in ports {
        let ip = p.host_ip.map_or_else(|| if fill_ip { "0.0.0.0".to_owned() } else { String::new() }, |i| i.to_string());
        let port = match (p.host_port, p.host_port_end) {
            (0, _) => String::new(),
            (first, 0) => first.to_string(),
            (first, last) => format!("{first}-{last}"),
        };
        out.entry(format!("{}/{}", p.container_port, p.protocol.as_str()))
            .or_default()
            .push(json!({"HostIp": ip, "HostPort": port}));
    }
    json!(out)
}

/// Returns a list of strings, or null if it is empty.
fn list(list: &[String]) -> Value {
    if list.is_empty() { Value::Null } else { json!(list) }
}

pub(crate) fn device(d: &DeviceMap) -> Value {
    json!({"PathOnHost": d.host, "PathInContainer": d.container, "CgroupPermissions": d.permissions})
}

pub(crate) fn device_request(r: &DeviceRequest) -> Value {
    let capabilities = if r.capabilities.is_empty() { Value::Null } else { json!(r.capabilities) };
    let options = if r.options.is_empty() { Value::Null } else { json!(r.options) };
    json!({
        "Driver": r.driver, "Count": r.count, "DeviceIDs": list(&r.ids), "Capabilities": capabilities, "Options": options,
    })
}

fn host_config(info: &ContainerInfo) -> Value {
    let h = &info.host;
    let restart = if h.restart.name.is_empty() { "no" } else { &h.restart.name };
    let log_driver = if h.log_driver.is_empty() { "json-file" } else { &h.log_driver };
    let security = security_json::shown(h);
    let devices: Vec<Value> = h.devices.iter().map(device).collect();
    let requests: Vec<Value> = h.runtime.requests.iter().map(device_request).collect();
    let requests = if requests.is_empty() { Value::Null } else { json!(requests) };
    let links: Vec<String> =
        h.sharing.links.iter().map(|link| format!("/{}:/{}/{}", link.container, info.name, link.alias)).collect();
    let mode = if h.network_mode.is_empty() || h.network_mode == "default" { "bridge" } else { &h.network_mode };
    let memory_swap = if h.memory_swap == 0 { json!(h.memory.saturating_mul(2)) } else { json!(h.memory_swap) };
    let mut out = json!({
        "Binds": list(&h.binds), "ContainerIDFile": "", "LogConfig": {"Type": log_driver, "Config": h.log_opts},
        "NetworkMode": mode, "PortBindings": bindings(&h.ports, false),
        "RestartPolicy": {"Name": restart, "MaximumRetryCount": h.restart.max_retry}, "AutoRemove": h.auto_remove,
        "VolumeDriver": h.volume_driver, "VolumesFrom": list(&h.sharing.volumes_from), "ConsoleSize": h.console_size.unwrap_or_default(), "CapAdd": list(&h.cap_add),
        "CapDrop": list(&h.cap_drop), "CgroupnsMode": if h.cgroupns.is_empty() { "host" } else { &h.cgroupns }, "Dns": h.dns, "DnsOptions": h.dns_options,
        "DnsSearch": h.dns_search, "ExtraHosts": list(&h.extra_hosts), "GroupAdd": list(&h.groups), "IpcMode": if h.ipc_mode.is_empty() { "private" } else { &h.ipc_mode }, "Cgroup": "",
        "Links": list(&links), "OomScoreAdj": h.oom_score_adj, "PidMode": h.sharing.pid, "Privileged": h.privileged,
        "PublishAllPorts": h.publish_all, "ReadonlyRootfs": h.readonly_rootfs, "SecurityOpt": list(&security), "UTSMode": h.sharing.uts,
        "UsernsMode": h.sharing.userns, "ShmSize": if h.shm_size == 0 { 64 << 20 } else { h.shm_size }, "Runtime": if h.runtime.name.is_empty() { "runc" } else { &h.runtime.name }, "Isolation": h.isolation,
        "CpuShares": h.cpu_shares, "Memory": h.memory, "NanoCpus": h.nano_cpus, "CgroupParent": h.cgroup_parent,
    });
    let more = json!({
        "Devices": devices, "DeviceCgroupRules": list(&h.device_rules), "DeviceRequests": requests,
        "MemorySwap": memory_swap, "MemorySwappiness": h.memory_swappiness,
        "PidsLimit": if h.pids_limit == 0 && !h.has_removed_pids_limit { Value::Null } else { json!(h.pids_limit) }, "Ulimits": limits_json::ulimits(&h.ulimits), "CpuCount": 0,
        "CpuPercent": 0, "IOMaximumIOps": 0, "IOMaximumBandwidth": 0, "MaskedPaths": h.masked_paths,
        "ReadonlyPaths": h.readonly_paths,
    });
    if let (Value::Object(out), Value::Object(more), Value::Object(limits)) = (&mut out, more, limits_json::shown(&h.limits)) {
        out.extend(more);
        out.extend(limits);
        if !h.mounts.is_empty() {
            out.insert("Mounts".to_owned(), h.mounts.iter().map(mount_json::shown).collect());
        }
        if !h.runtime.annotations.is_empty() {
            out.insert("Annotations".to_owned(), json!(h.runtime.annotations));
        }
        if !h.sysctls.is_empty() {
            out.insert("Sysctls".to_owned(), json!(h.sysctls));
        }
        if !h.tmpfs.is_empty() {
            out.insert("Tmpfs".to_owned(), json!(h.tmpfs));
        }
        if let Some(init) = h.init {
            out.insert("Init".to_owned(), json!(init));
        }
    }
    out
}

fn config(info: &ContainerInfo) -> Value {
    let c = &info.config;
    let set = |keys: &[String]| keys.iter().map(|k| (k.clone(), json!({}))).collect::<Map<_, _>>();
    // A request with its own host name would conflict with the shared one.
    let is_shared = info.host.sharing.uts == "host" || other_container(&info.host.network_mode).is_some();
    let hostname = if c.hostname.is_empty() && !is_shared { info.id.chars().take(12).collect() } else { c.hostname.clone() };
    let mut out = json!({
        "Hostname": hostname, "Domainname": c.domainname, "User": c.user, "AttachStdin": c.attach_stdin,
        "AttachStdout": c.attach_stdout, "AttachStderr": c.attach_stderr, "Tty": c.tty, "OpenStdin": c.open_stdin,
        "StdinOnce": c.stdin_once, "Env": c.env, "Cmd": if c.cmd.is_empty() { Value::Null } else { json!(c.cmd) },
        "Image": c.image, "Volumes": if c.volumes.is_empty() { Value::Null } else { Value::Object(set(&c.volumes)) },
        "WorkingDir": c.working_dir, "Entrypoint": c.entrypoint, "OnBuild": null, "Labels": c.labels,
    });
    if !c.exposed_ports.is_empty() {
        out["ExposedPorts"] = Value::Object(set(&c.exposed_ports));
    }
    if !c.stop_signal.is_empty() {
        out["StopSignal"] = json!(c.stop_signal);
    }
    if !c.shell.is_empty() {
        out["Shell"] = json!(c.shell);
    }
    if let Some(timeout) = c.stop_timeout {
        out["StopTimeout"] = json!(timeout);
    }
    if c.network_disabled {
        out["NetworkDisabled"] = json!(true);
    }
    if let Some(health) = &c.health {
        out["Healthcheck"] = super::health_json::config(health);
    }
    out
}

/// Returns the directories that make up the container's root file system. It is mounted only for the container itself.
fn graph_data(info: &ContainerInfo) -> Value {
    // All files of the container are in one directory.
    let own = info.etc_dir.strip_suffix("/etc").unwrap_or(&info.etc_dir);
    json!({
        "ID": info.id, "LowerDir": info.layers.join(":"), "MergedDir": format!("{own}/rootfs"), "UpperDir": format!("{own}/upper"),
        "WorkDir": format!("{own}/work"),
    })
}

/// Adds the values that clients of an older API expect in the output of `inspect`.
pub(crate) fn add_old_fields(out: &mut Value, info: &ContainerInfo, version: ApiVersion) {
    let main = match info.host.network_mode.as_str() {
        "" | "default" => "bridge",
        mode => mode,
    };
    if version < ApiVersion(1, 52)
        && let Some(mac) = info.networks.iter().find(|n| n.network == main).and_then(|n| n.mac.as_ref())
    {
        out["Config"]["MacAddress"] = json!(mac);
    }
    if version >= ApiVersion(1, 45) {
        return;
    }
    if info.started_at == Time::default() {
        // Docker adds these names when the container starts for the first time.
        return;
    }
    let own = [info.id.chars().take(12).collect(), out["Config"]["Hostname"].as_str().unwrap_or_default().to_owned()];
    let networks = out["NetworkSettings"]["Networks"].as_object_mut().into_iter().flatten();
    for (_, network) in networks.filter(|(name, _)| !matches!(name.as_str(), "bridge" | "host" | "none")) {
        let given = network["Aliases"].as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned);
        let mut aliases: Vec<String> = given.collect();
        for name in &own {
            if !aliases.contains(name) {
                aliases.push(name.clone());
            }
        }
        network["Aliases"] = json!(aliases);
    }
}

/// Returns a container as shown by `inspect`.
pub(crate) fn detail(info: &ContainerInfo) -> Value {
    let running = info.state == ContainerState::Running;
    let mut live_ports = if info.pid == 0 { json!({}) } else { bindings(&info.ports, true) };
    if info.pid != 0 && !info.endpoints.is_empty() {
        // Exposed ports that are not published.
        for port in &info.config.exposed_ports {
            let key = if port.contains('/') { port.clone() } else { format!("{port}/tcp") };
            if live_ports.get(&key).is_none() {
                live_ports[key] = Value::Null;
            }
        }
    }
    // The user did not choose the network of the routing mesh for the container.
    let first = info.endpoints.iter().find(|e| info.pid != 0 && e.network != "ingress");
    let six = first.and_then(|e| e.address6);
    let text = |a: Option<std::net::Ipv4Addr>| a.map(|a| a.to_string()).unwrap_or_default();
    let file = |name: &str| format!("{}/{name}", info.etc_dir);
    let mut state = json!({
        "Status": word(info), "Running": running || info.state == ContainerState::Restarting, "Paused": info.paused,
        "Restarting": info.state == ContainerState::Restarting, "OOMKilled": info.oom_killed,
        "Dead": info.state == ContainerState::Dead, "Pid": info.pid, "ExitCode": info.exit_code, "Error": for_client(&info.error),
        "StartedAt": info.started_at.rfc3339(), "FinishedAt": info.finished_at.rfc3339(),
    });
    if let Some(health) = &info.health {
        state["Health"] = super::health_json::state(health);
    }
    let is_file = matches!(info.host.log_driver.as_str(), "" | "json-file");
    let log_path = if is_file { info.log_path.as_str() } else { "" };
    json!({
        "Id": info.id, "Created": info.created.rfc3339(), "Path": info.path, "Args": info.args,
        "State": state,
        "Image": info.image_id, "ResolvConfPath": file("resolv.conf"), "HostnamePath": file("hostname"),
        "HostsPath": file("hosts"), "LogPath": log_path, "Name": format!("/{}", info.name),
        "RestartCount": info.restart_count, "Driver": "overlay2", "Platform": "linux", "MountLabel": "", "ProcessLabel": "",
        "AppArmorProfile": info.apparmor_profile, "ExecIDs": list(&info.exec_ids), "HostConfig": host_config(info),
        "GraphDriver": {"Name": "overlay2", "Data": graph_data(info)},
        "Mounts": info.mounts.iter().map(mount).collect::<Vec<_>>(), "Config": config(info),
        "NetworkSettings": {
            "Bridge": "", "SandboxID": "", "SandboxKey": info.netns, "Ports": live_ports,
            "HairpinMode": false, "LinkLocalIPv6Address": "", "LinkLocalIPv6PrefixLen": 0, "SecondaryIPAddresses": null,
            "SecondaryIPv6Addresses": null, "EndpointID": first.map(|e| e.endpoint_id.clone()).unwrap_or_default(),
            "Gateway": first.map(|e| text(e.gateway)).unwrap_or_default(), "GlobalIPv6Address": text6(six.map(|n| n.addr)), "GlobalIPv6PrefixLen": six.map_or(0, |n| n.prefix),
            "IPAddress": first.map(|e| text(e.address)).unwrap_or_default(), "IPPrefixLen": first.map_or(0, |e| e.prefix),
            "IPv6Gateway": text6(first.and_then(|e| e.gateway6)), "MacAddress": first.map(|e| e.mac.clone()).unwrap_or_default(), "Networks": networks(info),
        },
    })
}

#[cfg(test)]
mod tests {
    use skep_types::spec::Protocol;

    use super::*;

    #[test]
    fn durations_are_formatted_as_in_docker() {
        for (seconds, text) in [
            (0, "Less than a second"),
            (1, "1 second"),
            (59, "59 seconds"),
            (60, "About a minute"),
            (125, "2 minutes"),
            (3600, "About an hour"),
            (47 * 3600, "47 hours"),
            (72 * 3600, "3 days"),
        ] {
            assert_eq!(duration(seconds), text);
        }
    }

    #[test]
    fn removed_limit_of_processes_is_zero_and_not_null() {
        let mut info = ContainerInfo::default();
        let limit = |info: &ContainerInfo| detail(info)["HostConfig"]["PidsLimit"].clone();
        assert_eq!(limit(&info), Value::Null);
        info.host.has_removed_pids_limit = true;
        assert_eq!(limit(&info), 0);
    }

    #[test]
    fn published_ports_keep_number_and_protocol() {
        let mut info = ContainerInfo { pid: 7, state: ContainerState::Running, ..ContainerInfo::default() };
        info.config.exposed_ports = vec!["80/tcp".to_owned(), "81/udp".to_owned(), "80/sctp".to_owned(), "82/sctp".to_owned()];
        let port = |protocol, host_port| PortMap { protocol, container_port: 80, host_ip: None, host_port, host_port_end: 0 };
        info.ports = vec![port(Protocol::Tcp, 32768), port(Protocol::Sctp, 32769)];
        let row = row(&info, &[]);
        assert_eq!(row["Ports"][0]["PublicPort"], 32768);
        let shown: Vec<_> =
            row["Ports"].as_array().into_iter().flatten().map(|p| (p["PrivatePort"].clone(), p["Type"].clone())).collect();
        let expected = [(80, "tcp"), (80, "sctp"), (81, "udp"), (82, "sctp")];
        assert_eq!(shown, expected.map(|(port, kind)| (json!(port), json!(kind))));
        info.endpoints = vec![EndpointInfo::default()];
        let ports = &detail(&info)["NetworkSettings"]["Ports"];
        assert_eq!(ports["81/udp"], Value::Null, "exposed, but not published");
        assert!(ports.get("81/udp").is_some());
        assert_eq!((&ports["80/tcp"][0]["HostPort"], &ports["80/sctp"][0]["HostPort"]), (&json!("32768"), &json!("32769")));
    }

    #[test]
    fn older_clients_find_names_and_mac_address() {
        let mut info = ContainerInfo { id: "a".repeat(64), ..ContainerInfo::default() };
        (info.config.hostname, info.host.network_mode) = ("web".to_owned(), "front".to_owned());
        info.started_at = Time(1);
        let (aliases, mac) = (vec!["www".to_owned()], Some("02:42:00:00:00:07".to_owned()));
        info.networks = vec![NetworkJoin { network: "front".to_owned(), aliases, mac, ..NetworkJoin::default() }];
        let shown = |version| {
            let mut out = detail(&info);
            add_old_fields(&mut out, &info, version);
            (out["NetworkSettings"]["Networks"]["front"]["Aliases"].clone(), out["Config"]["MacAddress"].clone())
        };
        let (aliases, mac) = (json!(["www", "a".repeat(12), "web"]), json!("02:42:00:00:00:07"));
        assert_eq!(shown(ApiVersion(1, 43)), (aliases.clone(), mac.clone()));
        assert_eq!(shown(ApiVersion(1, 44)), (aliases, mac.clone()));
        assert_eq!(shown(ApiVersion(1, 45)), (json!(["www"]), mac));
        assert_eq!(shown(ApiVersion(1, 52)), (json!(["www"]), Value::Null));
        assert_eq!(
            detail(&info)["NetworkSettings"]["Networks"]["front"]["DNSNames"],
            json!(["", "www", "a".repeat(12), "web"])
        );
        let mut new = ContainerInfo { started_at: Time::default(), ..info.clone() };
        for (aliases, expected) in [(vec!["www".to_owned()], json!(["www"])), (Vec::new(), Value::Null)] {
            new.networks[0].aliases = aliases;
            let mut out = detail(&new);
            add_old_fields(&mut out, &new, ApiVersion(1, 41));
            assert_eq!(out["NetworkSettings"]["Networks"]["front"]["Aliases"], expected, "a container that was never started");
        }
    }

    #[test]
    fn ps_quotes_arguments_and_shows_id_of_renamed_image() {
        let mut info = ContainerInfo {
            path: "sh".to_owned(),
            args: vec!["-c".to_owned(), "sleep 20".to_owned()],
            ..ContainerInfo::default()
        };
        info.config.image = "app:1".to_owned();
        info.image_id = "sha256:aa".to_owned();
        let image = |id: &str| ImageInfo { id: id.to_owned(), repo_tags: vec!["app:1".to_owned()], ..ImageInfo::default() };
        let current = row(&info, &[image("sha256:aa")]);
        assert_eq!((&current["Command"], &current["Image"]), (&json!("sh -c 'sleep 20'"), &json!("app:1")));
        assert_eq!(row(&info, &[image("sha256:bb")])["Image"], "sha256:aa");
    }
}
