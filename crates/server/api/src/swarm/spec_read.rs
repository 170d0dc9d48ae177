//! Service specs from JSON.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use skep_types::file::{FileKind, FileRef};
use skep_types::spec::{
    ContainerSpec, DnsConfig, EndpointMode, EndpointSpec, FailureAction, NetworkAttachmentSpec, Placement, PortConfig,
    Protocol, PublishMode, Resources, RestartCondition, RestartPolicy, Seccomp, SelinuxContext, ServiceMode, ServiceSpec,
    TaskSpec, UpdateConfig, UpdateOrder,
};
use skep_types::{limits, logdriver};

use crate::error::{ApiError, Handled};
use crate::fields::JsonFields;
use crate::host::create_json::{swappiness, ulimits};
use crate::host::mount_json;
use crate::host::security_json::{NO_CREDENTIAL_SPECS, custom_seccomp};

/// Network of a service as named by the client. The name is resolved to an ID later.
pub(crate) struct NamedNetwork {
    name: String,
    aliases: Vec<String>,
    driver_opts: BTreeMap<String, String>,
}

fn invalid(message: impl std::fmt::Display) -> ApiError {
    ApiError::invalid(format!("rpc error: code = InvalidArgument desc = {message}"))
}

/// Reads a duration in nanoseconds. `name` is the field's name in Docker's error text.
fn duration(f: &mut JsonFields, key: &str, name: &str) -> Handled<Option<Duration>> {
    let value: Option<i64> = f.option(key)?;
    let fits = |n: i64| u64::try_from(n).map_err(|_| invalid(format!("{name} cannot be negative")));
    Ok(value.map(fits).transpose()?.map(Duration::from_nanos))
}

/// Reads a spec. The networks are returned separately, by name.
pub(crate) fn service(mut f: JsonFields) -> Handled<(ServiceSpec, Vec<NamedNetwork>)> {
    let mut template = f.object("TaskTemplate")?;
    let mut networks = networks(&mut template)?;
    networks.extend(self::networks(&mut f)?);
    let spec = ServiceSpec {
        name: f.get("Name")?,
        labels: f.get("Labels")?,
        mode: mode(f.object("Mode")?)?,
        task: task(template)?,
        update: f.object_option("UpdateConfig")?.map(|u| update(u, "update")).transpose()?,
        rollback: f.object_option("RollbackConfig")?.map(|u| update(u, "rollback")).transpose()?,
        endpoint: endpoint(f.object("EndpointSpec")?)?,
        // The leader reads them from the labels.
        traefik: Vec::new(),
        omitted: Default::default(),
    };
    Ok((spec, networks))
}

fn networks(f: &mut JsonFields) -> Handled<Vec<NamedNetwork>> {
    let mut out = Vec::new();
    for mut n in f.objects("Networks")? {
        out.push(NamedNetwork { name: n.get("Target")?, aliases: n.get("Aliases")?, driver_opts: n.get("DriverOpts")? });
    }
    Ok(out)
}

/// Reads a number of tasks. Clients may send -1 as a signed number or, through a cast in Go, as an unsigned one. Both
/// are rejected.
fn count(f: &mut JsonFields, key: &str, negative: &str) -> Handled<Option<u64>> {
    let number: Option<serde_json::Number> = f.option(key)?;
    let fits = |n: serde_json::Number| n.as_u64().filter(|n| i64::try_from(*n).is_ok()).ok_or_else(|| invalid(negative));
    number.map(fits).transpose()
}

fn mode(mut f: JsonFields) -> Handled<ServiceMode> {
    let mut found = Vec::new();
    if let Some(mut r) = f.object_option("Replicated")? {
        let replicas = count(&mut r, "Replicas", "Number of replicas must be non-negative")?.unwrap_or(1);
        found.push(ServiceMode::Replicated { replicas });
    }
    if f.object_option("Global")?.is_some() {
        found.push(ServiceMode::Global);
    }
    if let Some(mut j) = f.object_option("ReplicatedJob")? {
        let max_concurrent = count(&mut j, "MaxConcurrent", "Maximum concurrent jobs must not be negative")?.unwrap_or(1);
        let total = count(&mut j, "TotalCompletions", "Total completed jobs must not be negative")?;
        found.push(ServiceMode::ReplicatedJob { max_concurrent, total_completions: total.unwrap_or(max_concurrent) });
    }
    if f.object_option("GlobalJob")?.is_some() {
        found.push(ServiceMode::GlobalJob);
    }
    if found.len() > 1 {
        return Err(ApiError::invalid("must specify only one service mode"));
    }
    Ok(found.pop().unwrap_or_default())
}

fn task(mut f: JsonFields) -> Handled<TaskSpec> {
    match f.get::<String>("Runtime")?.as_str() {
        "" | "container" => {}
        "plugin" | "attachment" => return Err(ApiError::unbuilt("a service that runs no containers")),
        _ => return Err(ApiError::invalid("unsupported runtime")),
    }
    let mut log = f.object("LogDriver")?;
    let name: String = log.get("Name")?;
    let options: BTreeMap<String, String> = log.get("Options")?;
    match logdriver::check(&name, &options) {
        // Unknown drivers are accepted here. The scheduler finds no node that has the driver, as in Docker.
        Ok(()) | Err(logdriver::LogDriverError::Unknown(_)) => {}
        Err(logdriver::LogDriverError::Unsupported(what)) => return Err(ApiError::unbuilt(what)),
        Err(logdriver::LogDriverError::Invalid(text)) => return Err(ApiError::invalid(text)),
    }
    let log_driver = if name.is_empty() && !options.is_empty() { Some("json-file".to_owned()) } else { Some(name) };
    Ok(TaskSpec {
        container: container(
            f.object_option("ContainerSpec")?.ok_or_else(|| ApiError::invalid("mismatched Runtime and *Spec fields"))?,
        )?,
        resources: resources(f.object("Resources")?)?,
        restart: f.object_option("RestartPolicy")?.map(restart).transpose()?,
        placement: placement(f.object("Placement")?)?,
        networks: Vec::new(),
        force_update: f.get("ForceUpdate")?,
        registry_auth: None,
        log_driver: log_driver.filter(|d| !d.is_empty()),
        log_options: options,
        image_pin: None,
        can_be_busy: false,
        userns: String::new(),
        is_container: false,
    })
}

fn container(mut f: JsonFields) -> Handled<ContainerSpec> {
    let mut confinement = f.object("Privileges")?;
    let no_apparmor = disables_apparmor(confinement.object("AppArmor")?)?;
    let (no_new_privileges, seccomp, selinux) = privileges(confinement)?;
    let spec = ContainerSpec {
        image: f.get("Image")?,
        labels: f.get("Labels")?,
        command: f.get("Command")?,
        args: f.get("Args")?,
        hostname: f.get("Hostname")?,
        env: f.get("Env")?,
        dir: f.get("Dir")?,
        user: f.get("User")?,
        tty: f.get("TTY")?,
        open_stdin: f.get("OpenStdin")?,
        read_only: f.get("ReadOnly")?,
        mounts: f
            .objects("Mounts")?
            .into_iter()
            .map(|m| mount_json::read(m, |kind| format!("invalid MountType: {kind:?}")))
            .collect::<Handled<Vec<_>>>()?,
        stop_signal: f.get("StopSignal")?,
        stop_grace: duration(&mut f, "StopGracePeriod", "ContainerSpec: stop-grace-period")?,
        health: f
            .object_option("Healthcheck")?
            .map(|h| {
                crate::host::health_json::read(h, "HealthConfig")
                    .map_err(|e| invalid(format!("ContainerSpec: {}", e.0.message)))
            })
            .transpose()?,
        hosts: f.get("Hosts")?,
        init: f.option("Init")?,
        files: [FileKind::Secret, FileKind::Config]
            .into_iter()
            .map(|kind| files(&mut f, kind))
            .collect::<Handled<Vec<_>>>()?
            .concat(),
        groups: f.get("Groups")?,
        dns: dns(f.object("DNSConfig")?)?,
        sysctls: f.get("Sysctls")?,
        cap_add: f.get("CapabilityAdd")?,
        cap_drop: f.get("CapabilityDrop")?,
        ulimits: ulimits(&mut f)?,
        oom_score_adj: f.get("OomScoreAdj")?,
        no_new_privileges,
        no_apparmor,
        seccomp,
        selinux,
        settings: super::settings_json::read(f.get("HostConfig")?)?,
    };
    let isolation: String = f.get("Isolation")?;
    if !matches!(isolation.as_str(), "" | "default") {
        return Err(ApiError::unbuilt(format!("--isolation {isolation}")));
    }
    Ok(spec)
}

fn dns(mut f: JsonFields) -> Handled<DnsConfig> {
    let out = DnsConfig { nameservers: f.get("Nameservers")?, search: f.get("Search")?, options: f.get("Options")? };
    if let Some(bad) = out.nameservers.iter().find(|n| n.parse::<IpAddr>().is_err()) {
        return Err(invalid(format!("ContainerSpec: invalid nameserver {bad:?}: must be an IP address")));
    }
    Ok(out)
}

fn disables_apparmor(mut f: JsonFields) -> Handled<bool> {
    match f.get::<String>("Mode")?.as_str() {
        "" | "default" => Ok(false),
        "disabled" => Ok(true),
        other => Err(invalid(format!("invalid AppArmor mode: {other:?}"))),
    }
}

/// Reads `NoNewPrivileges`, the seccomp profile and the SELinux context.
fn privileges(mut f: JsonFields) -> Handled<(bool, Seccomp, Option<SelinuxContext>)> {
    let mut of = f.object("Seccomp")?;
    let (mode, profile): (String, String) = (of.get("Mode")?, of.get("Profile")?);
    let seccomp = match mode.as_str() {
        "" | "default" => Seccomp::Default,
        "unconfined" => Seccomp::Unconfined,
        // The profile is base64-encoded in Docker's JSON.
        "custom" => {
            let text = BASE64.decode(&profile).ok().and_then(|b| String::from_utf8(b).ok());
            custom_seccomp(&text.ok_or_else(|| invalid("Seccomp: the custom profile is not base64-encoded text"))?)?
        }
        other => return Err(invalid(format!("invalid Seccomp mode: {other:?}"))),
    };
    if seccomp == Seccomp::Default && !profile.is_empty() {
        return Err(invalid("a Seccomp profile requires the mode \"custom\""));
    }
    if f.object_option("CredentialSpec")?.is_some() {
        return Err(ApiError::invalid(NO_CREDENTIAL_SPECS));
    }
    let selinux = match f.object_option("SELinuxContext")? {
        None => None,
        Some(mut s) => {
            let context = SelinuxContext {
                disable: s.get("Disable")?,
                user: s.get("User")?,
                role: s.get("Role")?,
                kind: s.get("Type")?,
                level: s.get("Level")?,
            };
            Some(context)
        }
    };
    let no_new = f.get("NoNewPrivileges")?;
    Ok((no_new, seccomp, selinux))
}

/// Reads the secrets or configs of a container.
fn files(f: &mut JsonFields, kind: FileKind) -> Handled<Vec<FileRef>> {
    let (list, word) = match kind {
        FileKind::Secret => ("Secrets", "Secret"),
        FileKind::Config => ("Configs", "Config"),
    };
    let mut out = Vec::new();
    for mut r in f.objects(list)? {
        let (id, name): (String, String) = (r.get(&format!("{word}ID"))?, r.get(&format!("{word}Name"))?);
        if id.is_empty() || name.is_empty() {
            return Err(invalid(format!("malformed {} reference", kind.as_str())));
        }
        if r.object_option("Runtime")?.is_some() {
            return Err(ApiError::invalid(NO_CREDENTIAL_SPECS));
        }
        let no_target = || invalid(format!("malformed {} reference, no target provided", kind.as_str()));
        let mut file = r.object_option("File")?.ok_or_else(no_target)?;
        let number = |f: &mut JsonFields, key: &str| -> Handled<u32> {
            let text: String = f.get(key)?;
            let bad = || ApiError::invalid(format!("invalid {key} {text:?} of {} {name}: must be a number", kind.as_str()));
            if text.is_empty() { Ok(0) } else { text.parse().map_err(|_| bad()) }
        };
        out.push(FileRef {
            kind,
            // An invalid ID becomes zero. The manager then reports that the file does not exist.
            id: id.parse().unwrap_or_default(),
            target: file.get("Name")?,
            uid: number(&mut file, "UID")?,
            gid: number(&mut file, "GID")?,
            mode: file.option("Mode")?.unwrap_or(0o444),
            name,
        });
    }
    Ok(out)
}

fn resources(mut f: JsonFields) -> Handled<Resources> {
    let mut limits = f.object("Limits")?;
    let mut reserve = f.object("Reservations")?;
    let mut generic = BTreeMap::new();
    for mut g in reserve.objects("GenericResources")? {
        if g.object_option("NamedResourceSpec")?.is_some() {
            return Err(invalid("a service can only reserve an amount of a generic resource, not a named one"));
        }
        let mut d = g.object("DiscreteResourceSpec")?;
        let (kind, value): (String, u64) = (d.get("Kind")?, d.number("Value")?);
        if kind.is_empty() || generic.insert(kind.clone(), value).is_some() {
            return Err(invalid(format!("generic resource {kind:?} has no name or is specified twice")));
        }
    }
    generic.retain(|_, value| *value > 0);
    let cpus = |f: &mut JsonFields| limits::nano_cpus(f.get("NanoCPUs")?).map_err(invalid);
    let memory = |f: &mut JsonFields| limits::memory(f.get("MemoryBytes")?).map_err(invalid);
    let limit_swap = f.option::<i64>("SwapBytes")?;
    if limit_swap.is_some_and(|swap| swap < -1) {
        return Err(invalid("invalid SwapBytes: it must be a number of bytes, or -1 for unlimited swap"));
    }
    Ok(Resources {
        limit_swap,
        swappiness: swappiness(&mut f)?,
        reserve_generic: generic,
        limit_nano_cpus: cpus(&mut limits)?,
        limit_memory: memory(&mut limits)?,
        limit_pids: limits.number("Pids")?,
        reserve_nano_cpus: cpus(&mut reserve)?,
        reserve_memory: memory(&mut reserve)?,
    })
}

fn restart(mut f: JsonFields) -> Handled<RestartPolicy> {
    let condition = match f.get::<String>("Condition")?.to_ascii_lowercase().as_str() {
        "" | "any" => RestartCondition::Any,
        "none" => RestartCondition::None,
        "on-failure" | "on_failure" => RestartCondition::OnFailure,
        other => return Err(ApiError::invalid(format!("invalid RestartCondition: {other:?}"))),
    };
    Ok(RestartPolicy {
        condition,
        delay: duration(&mut f, "Delay", "TaskSpec: restart-delay")?.unwrap_or(RestartPolicy::default().delay),
        max_attempts: f.number("MaxAttempts")?,
        window: duration(&mut f, "Window", "TaskSpec: restart-window")?.unwrap_or_default(),
    })
}

fn placement(mut f: JsonFields) -> Handled<Placement> {
    let mut platforms = Vec::new();
    for mut p in f.objects("Platforms")? {
        platforms.push((p.get("OS")?, p.get("Architecture")?));
    }
    let mut preferences = Vec::new();
    for mut p in f.objects("Preferences")? {
        let mut spread = p.object("Spread")?;
        preferences.push(spread.get("SpreadDescriptor")?);
    }
    let constraints = f.get("Constraints")?;
    let max_replicas = f.number("MaxReplicas")?;
    Ok(Placement { constraints, max_replicas, platforms, preferences })
}

/// Reads an update configuration. `of` is `update` or `rollback`; a rollback cannot have the action `rollback`.
fn update(mut f: JsonFields, of: &str) -> Handled<UpdateConfig> {
    let defaults = UpdateConfig::default();
    let failure_action = match f.get::<String>("FailureAction")?.as_str() {
        "" | "pause" => FailureAction::Pause,
        "continue" => FailureAction::Continue,
        "rollback" if of == "update" => FailureAction::Rollback,
        other => return Err(ApiError::invalid(format!("unrecognized update failure action {other}"))),
    };
    let order = match f.get::<String>("Order")?.as_str() {
        "" | "stop-first" => UpdateOrder::StopFirst,
        "start-first" => UpdateOrder::StartFirst,
        other => return Err(ApiError::invalid(format!("unrecognized update order {other}"))),
    };
    Ok(UpdateConfig {
        // Zero means all tasks at once.
        parallelism: f.number("Parallelism")?,
        delay: duration(&mut f, "Delay", &format!("TaskSpec: {of}-delay"))?.unwrap_or_default(),
        failure_action,
        monitor: duration(&mut f, "Monitor", &format!("TaskSpec: {of}-monitor"))?
            .filter(|m| !m.is_zero())
            .unwrap_or(defaults.monitor),
        max_failure_ratio: f.get("MaxFailureRatio")?,
        order,
    })
}

fn endpoint(mut f: JsonFields) -> Handled<EndpointSpec> {
    let mode = match f.get::<String>("Mode")?.to_ascii_lowercase().as_str() {
        "" | "vip" => EndpointMode::Vip,
        "dnsrr" => EndpointMode::Dnsrr,
        other => return Err(ApiError::invalid(format!("invalid resolution mode: {other:?}"))),
    };
    let mut ports = Vec::new();
    for mut p in f.objects("Ports")? {
        let protocol = match p.get::<String>("Protocol")?.to_ascii_lowercase().as_str() {
            "" => Protocol::default(),
            name => Protocol::named(name).ok_or_else(|| invalid(format!("EndpointSpec: invalid protocol: {name:?}")))?,
        };
        let mode = match p.get::<String>("PublishMode")?.to_ascii_lowercase().as_str() {
            "" | "ingress" => PublishMode::Ingress,
            "host" => PublishMode::Host,
            other => return Err(invalid(format!("EndpointSpec: invalid publish mode: {other:?}"))),
        };
        let port =
            |n: u64| u16::try_from(n).map_err(|_| invalid(format!("EndpointSpec: invalid port {n}: must be 65535 or less")));
        ports.push(PortConfig {
            name: p.get("Name")?,
            protocol,
            target: port(p.number("TargetPort")?)?,
            published: port(p.number("PublishedPort")?)?,
            mode,
            host_ip: address(&p.get::<String>("HostIP")?)?,
        });
    }
    Ok(EndpointSpec { mode, ports })
}

/// Reads the host address of a published port. `0.0.0.0` means all addresses.
fn address(text: &str) -> Handled<Option<IpAddr>> {
    if text.is_empty() {
        return Ok(None);
    }
    let ip = text.parse::<IpAddr>();
    let ip = ip.map_err(|_| invalid(format!("EndpointSpec: invalid host IP {text:?}: must be an IP address")))?;
    Ok(Some(ip).filter(|ip| *ip != Ipv4Addr::UNSPECIFIED))
}

/// Adds the networks to a spec. `find` resolves their names to IDs.
pub(crate) fn attach(
    spec: &mut ServiceSpec,
    networks: Vec<NamedNetwork>,
    find: impl Fn(&str) -> Handled<skep_types::NetworkId>,
) -> Handled<()> {
    for NamedNetwork { name, aliases, driver_opts } in networks {
        let target = find(&name)?;
        if !spec.task.networks.iter().any(|n| n.target == target) {
            spec.task.networks.push(NetworkAttachmentSpec { target, aliases, driver_opts });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn read(value: serde_json::Value) -> Handled<ServiceSpec> {
        JsonFields::new(value, &crate::schema::SERVICE_SPEC).and_then(service).map(|(s, _)| s)
    }

    #[test]
    fn service_spec_of_docker_cli_is_read() {
        let spec = read(json!({
            "Name": "ws", "Labels": {}, "Mode": {"Replicated": {"Replicas": 5}},
            "TaskTemplate": {
                "ContainerSpec": {"Image": "ws:1.0", "Init": false, "DNSConfig": {}, "Isolation": "default"},
                "Resources": {"Limits": {}, "Reservations": {}}, "RestartPolicy": {"Condition": "any", "Delay": 1_000_000_000},
                "Placement": {"Platforms": [{"Architecture": "amd64", "OS": "linux"}]}, "ForceUpdate": 0
            },
            "UpdateConfig": {"Parallelism": 1, "Delay": 10_000_000_000_u64, "FailureAction": "pause", "Order": "stop-first"},
            "EndpointSpec": {"Mode": "vip", "Ports": [{"Protocol": "tcp", "TargetPort": 8000, "PublishedPort": 80, "PublishMode": "ingress"}]}
        }))
        .expect("read");
        assert_eq!(spec.mode.replicas(), 5);
        assert_eq!(spec.update.expect("given").delay, Duration::from_secs(10));
        assert_eq!(spec.endpoint.ports[0].published, 80);
    }

    #[test]
    fn published_ports_round_trip_for_each_protocol() {
        // Ports as sent by both clients. The last one leaves out all fields with default values.
        let sent = json!([
            {"Protocol": "tcp", "TargetPort": 9999, "PublishedPort": 9999, "PublishMode": "ingress"},
            {"Protocol": "udp", "TargetPort": 9999, "PublishedPort": 9999, "PublishMode": "ingress"},
            {"Protocol": "sctp", "TargetPort": 9999, "PublishedPort": 9999, "PublishMode": "ingress"},
            {"Protocol": "sctp", "TargetPort": 7, "PublishMode": "host"},
            {"TargetPort": 80},
        ]);
        let spec = read(json!({
            "Name": "x", "TaskTemplate": {"ContainerSpec": {"Image": "i"}}, "EndpointSpec": {"Ports": sent.clone()},
        }))
        .expect("read");
        let protocols: Vec<Protocol> = spec.endpoint.ports.iter().map(|p| p.protocol).collect();
        assert_eq!(protocols, [Protocol::Tcp, Protocol::Udp, Protocol::Sctp, Protocol::Sctp, Protocol::Tcp]);
        let mut shown = sent;
        shown[4] = json!({"Protocol": "tcp", "TargetPort": 80, "PublishMode": "ingress"});
        assert_eq!(crate::swarm::spec_write::endpoint(&spec.endpoint)["Ports"], shown);
    }

    #[test]
    fn names_of_modes_have_any_case() {
        let spec = |[condition, mode, protocol, publish]: [&str; 4]| {
            let task = json!({"ContainerSpec": {"Image": "i"}, "RestartPolicy": {"Condition": condition}});
            let endpoint = json!({"Mode": mode, "Ports": [{"TargetPort": 1, "Protocol": protocol, "PublishMode": publish}]});
            read(json!({"TaskTemplate": task, "EndpointSpec": endpoint})).expect("valid")
        };
        assert_eq!(spec(["None", "DNSRR", "UDP", "Host"]), spec(["none", "dnsrr", "udp", "host"]));
    }

    #[test]
    fn service_mode_defaults_match_docker() {
        let mode = |value: serde_json::Value| {
            read(json!({"Name": "x", "Mode": value, "TaskTemplate": {"ContainerSpec": {"Image": "i"}}})).expect("read").mode
        };
        assert_eq!(mode(json!({})), ServiceMode::Replicated { replicas: 1 });
        assert_eq!(mode(json!({"Global": {}})), ServiceMode::Global);
        assert_eq!(mode(json!({"GlobalJob": {}})), ServiceMode::GlobalJob);
        let job = ServiceMode::ReplicatedJob { max_concurrent: 3, total_completions: 3 };
        assert_eq!(mode(json!({"ReplicatedJob": {"MaxConcurrent": 3}})), job);
    }

    #[test]
    fn service_spec_rejects_unsupported_and_invalid_fields() {
        let with = |key: &str, value: serde_json::Value| {
            let mut spec = json!({"Name": "x", "TaskTemplate": {"ContainerSpec": {"Image": "i"}}});
            spec[key] = value;
            read(spec).expect_err("refused").0.message
        };
        assert_eq!(with("Mode", json!({"Global": {}, "Replicated": {}})), "must specify only one service mode");
        let negative = with("Mode", json!({"ReplicatedJob": {"MaxConcurrent": -1}}));
        assert!(negative.ends_with("Maximum concurrent jobs must not be negative"), "{negative}");
        let cast = with("Mode", json!({"Replicated": {"Replicas": u64::MAX}}));
        assert!(cast.ends_with("Number of replicas must be non-negative"), "{cast}");
        assert!(with("EndpointSpec", json!({"Ports": [{"TargetPort": 70000}]})).contains("70000"));
        assert!(with("UpdateConfig", json!({"Monitor": -1})).ends_with("TaskSpec: update-monitor cannot be negative"));
        let container = |key: &str, value: serde_json::Value| {
            let mut container = json!({"Image": "i"});
            container[key] = value;
            with("TaskTemplate", json!({"ContainerSpec": container}))
        };
        assert!(container("Secrets", json!([{"SecretID": "x"}])).ends_with("malformed secret reference"));
        let untargeted = container("Configs", json!([{"ConfigID": "x", "ConfigName": "y"}]));
        assert!(untargeted.ends_with("malformed config reference, no target provided"), "{untargeted}");
        assert!(container("Secrets", json!([{"SecretID": "x", "SecretName": "y", "File": {"UID": "me"}}])).contains("UID"));
        assert!(container("Privileges", json!({"AppArmor": {"Mode": "mine"}})).ends_with("invalid AppArmor mode: \"mine\""));
        assert_eq!(container("Privileges", json!({"CredentialSpec": {"Config": "x"}})), NO_CREDENTIAL_SPECS);
        assert_eq!(container("Configs", json!([{"ConfigID": "x", "ConfigName": "y", "Runtime": {}}])), NO_CREDENTIAL_SPECS);
        let logs = |driver: &str, options: serde_json::Value| {
            let spec = json!({"ContainerSpec": {"Image": "i"}, "LogDriver": {"Name": driver, "Options": options}});
            with("TaskTemplate", spec)
        };
        assert_eq!(logs("gcplogs", json!({})), "the log driver gcplogs is not built yet in Skep");
        assert_eq!(logs("gelf", json!({"x": "y"})), "unknown log opt 'x' for gelf log driver");
        let profile = container("Privileges", json!({"Seccomp": {"Mode": "custom", "Profile": "bm9uZQ=="}}));
        assert!(profile.starts_with("Decoding seccomp profile failed: "), "{profile}");
    }
}
