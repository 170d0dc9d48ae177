//! Containers: the body of the request that creates a container again, from the output of `inspect`. Pure functions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};
use skep_cli::output::human::short_id;

use super::inventory::{Inventory, container_name, text};

/// Fields of `HostConfig` that describe the request or Windows, or that no supported kernel has.
const WITHOUT_EFFECT: [&str; 9] = [
    "ConsoleSize",
    "ContainerIDFile",
    "CpuCount",
    "CpuPercent",
    "IOMaximumBandwidth",
    "IOMaximumIOps",
    "Isolation",
    "KernelMemory",
    "KernelMemoryTCP",
];
/// Fields whose zero value differs from a missing value.
const ZERO_IS_SET: [&str; 3] = ["Init", "MemorySwappiness", "StopTimeout"];

/// Properties of a daemon that its containers refer to.
#[derive(Debug, Default)]
pub(super) struct DaemonNames {
    /// Names of the containers by ID.
    pub(super) containers: BTreeMap<String, String>,
    /// Names of the networks by ID.
    pub(super) networks: BTreeMap<String, String>,
    /// Name of the host, which is also the host name of containers in its network.
    host: String,
    /// Name of the default OCI runtime.
    runtime: String,
}

impl DaemonNames {
    pub(super) fn of(daemon: &Inventory) -> Self {
        Self {
            containers: daemon.container_names(),
            networks: daemon.network_names(),
            host: text(&daemon.info["Name"]).to_owned(),
            runtime: text(&daemon.info["DefaultRuntime"]).to_owned(),
        }
    }

    /// Replaces the ID in a mode such as `container:ID` by the name.
    fn by_name(&self, mode: &str) -> String {
        match mode.strip_prefix("container:") {
            Some(id) => format!("container:{}", self.containers.get(id).map_or(id, String::as_str)),
            None => self.networks.get(mode).cloned().unwrap_or_else(|| mode.to_owned()),
        }
    }
}

pub(super) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(set) => !set,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// Removes the fields with default values.
fn without_defaults(value: &Value) -> Map<String, Value> {
    let is_set = |(key, value): &(&String, &Value)| {
        if ZERO_IS_SET.contains(&key.as_str()) { !value.is_null() } else { !is_empty(value) }
    };
    value.as_object().into_iter().flatten().filter(is_set).map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn strings(value: &Value) -> impl Iterator<Item = &str> {
    value.as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Returns the path in the container of a bind in the form `SOURCE:PATH[:OPTIONS]`.
fn bind_target(bind: &str) -> &str {
    bind.split(':').nth(1).unwrap_or_default()
}

/// Returns a path in the form of `Mounts` in `inspect`. Requests may contain further slashes.
fn clean(path: &str) -> PathBuf {
    Path::new(path).components().collect()
}

fn mounts(container: &Value) -> impl Iterator<Item = &Value> {
    container["Mounts"].as_array().into_iter().flatten()
}

/// Replaces settings that can be written in several ways by the form in which Skep shows them. Compose and other programs send forms that
/// Docker keeps.
fn unify(host: &mut Map<String, Value>) {
    if matches!(host.get("RestartPolicy").map(|policy| text(&policy["Name"])), Some("" | "no")) {
        host.remove("RestartPolicy");
    }
    let list = |host: &mut Map<String, Value>, key: &str| host.get_mut(key).and_then(Value::as_array_mut).map(std::mem::take);
    if let Some(options) = list(host, "SecurityOpt") {
        let unified = options.iter().map(|option| {
            let option = text(option);
            let option = if option.contains('=') { option.to_owned() } else { option.replacen(':', "=", 1) };
            option.strip_suffix("=true").map_or_else(|| option.clone(), str::to_owned)
        });
        host.insert("SecurityOpt".to_owned(), unified.collect());
    }
    for device in host.get_mut("Devices").and_then(Value::as_array_mut).into_iter().flatten() {
        if is_empty(&device["PathInContainer"]) {
            device["PathInContainer"] = device["PathOnHost"].clone();
        }
        if is_empty(&device["CgroupPermissions"]) {
            device["CgroupPermissions"] = "rwm".into();
        }
    }
    for mount in host.get_mut("Mounts").and_then(Value::as_array_mut).into_iter().flatten() {
        // Only Docker Desktop for Mac reads it.
        mount.as_object_mut().map(|mount| mount.remove("Consistency"));
    }
}

/// Names the anonymous volumes in `HostConfig.Mounts`. Without a name, the new container would get new, empty volumes.
fn name_volumes(host: &mut Map<String, Value>, container: &Value) {
    for mount in host.get_mut("Mounts").and_then(Value::as_array_mut).into_iter().flatten() {
        if mount["Type"] == "volume" && is_empty(&mount["Source"]) {
            let target = clean(text(&mount["Target"]));
            let volume = mounts(container).find(|used| used["Type"] == "volume" && clean(text(&used["Destination"])) == target);
            if let Some(volume) = volume {
                mount["Source"] = volume["Name"].clone();
            }
        }
    }
}

/// Returns the mounts that no other field describes: anonymous volumes, and mounts from `--volumes-from`.
fn implicit_binds(container: &Value) -> Vec<String> {
    let host = &container["HostConfig"];
    let described: BTreeSet<PathBuf> =
        strings(&host["Binds"]).map(bind_target).chain(mounts(host).map(|mount| text(&mount["Target"]))).map(clean).collect();
    let bind = |mount: &Value| {
        let source = if mount["Type"] == "volume" { text(&mount["Name"]) } else { text(&mount["Source"]) };
        let options = if mount["RW"] == false { ":ro" } else { "" };
        format!("{source}:{}{options}", text(&mount["Destination"]))
    };
    let is_implicit = |mount: &&Value| {
        matches!(text(&mount["Type"]), "volume" | "bind") && !described.contains(&clean(text(&mount["Destination"])))
    };
    let mut binds: Vec<String> = mounts(container).filter(is_implicit).map(bind).collect();
    binds.sort();
    binds
}

/// Converts links from `/CONTAINER:/OWN-NAME/ALIAS` to `CONTAINER:ALIAS`.
fn links(links: &Value) -> Vec<String> {
    let link = |text: &str| {
        let (container, alias) = text.split_once(':').unwrap_or((text, text));
        format!("{}:{}", container.trim_start_matches('/'), alias.rsplit('/').next().unwrap_or_default())
    };
    strings(links).map(link).collect()
}

fn host_config(container: &Value, around: &DaemonNames) -> Map<String, Value> {
    let given = &container["HostConfig"];
    let mut host = without_defaults(given);
    host.retain(|key, _| !WITHOUT_EFFECT.contains(&key.as_str()));
    for key in ["NetworkMode", "PidMode", "IpcMode"] {
        if let Some(mode) = host.get_mut(key) {
            *mode = around.by_name(text(mode)).into();
        }
    }
    if matches!(text(&given["NetworkMode"]), "" | "default") {
        host.insert("NetworkMode".to_owned(), "bridge".into());
    }
    // `inspect` lists the default paths, which depend on the version. Only empty lists are a setting, except for
    // privileged containers.
    for key in ["MaskedPaths", "ReadonlyPaths"] {
        host.remove(key);
        if given[key].as_array().is_some_and(Vec::is_empty) && given["Privileged"] != true {
            host.insert(key.to_owned(), json!([]));
        }
    }
    if host.get("Runtime").is_some_and(|runtime| *runtime == around.runtime.as_str()) {
        host.remove("Runtime");
    }
    if host.get("MemorySwappiness").is_some_and(|value| *value == -1) {
        host.remove("MemorySwappiness");
    }
    if host.contains_key("Links") {
        host.insert("Links".to_owned(), json!(links(&given["Links"])));
    }
    host.remove("VolumesFrom");
    name_volumes(&mut host, container);
    unify(&mut host);
    let binds: Vec<String> = strings(&given["Binds"]).map(str::to_owned).chain(implicit_binds(container)).collect();
    if !binds.is_empty() {
        host.insert("Binds".to_owned(), json!(binds));
    }
    host
}

/// Returns the settings of the container in each of its networks. Addresses that Docker assigned on its own are not
/// settings.
fn endpoints(container: &Value, mode: &str) -> Map<String, Value> {
    if matches!(mode, "host" | "none") || mode.starts_with("container:") {
        return Map::new();
    }
    let id = text(&container["Id"]);
    let endpoint = |settings: &Value| {
        let mut kept = without_defaults(settings);
        kept.retain(|key, _| matches!(key.as_str(), "IPAMConfig" | "Links" | "Aliases" | "DriverOpts" | "GwPriority"));
        // Every container can also be reached by its short ID, which older versions list as an alias.
        let aliases: Vec<&str> = strings(&settings["Aliases"]).filter(|alias| *alias != short_id(id)).collect();
        kept.remove("Aliases");
        if !aliases.is_empty() {
            kept.insert("Aliases".to_owned(), json!(aliases));
        }
        kept
    };
    let networks = container["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
    networks.map(|(name, settings)| (name.clone(), Value::Object(endpoint(settings)))).collect()
}

/// Returns the request body that creates the container again. The image is named as in the original request.
pub(super) fn body(container: &Value, around: &DaemonNames) -> Value {
    let host = host_config(container, around);
    let mode = host.get("NetworkMode").map(text).unwrap_or_default().to_owned();
    let given = &container["Config"];
    let mut config = without_defaults(given);
    config.remove("OnBuild");
    let hostname = text(&given["Hostname"]);
    let is_shared = mode.starts_with("container:") || host.get("UTSMode").is_some_and(|mode| *mode == "host");
    if is_shared || hostname == short_id(text(&container["Id"])) || (mode == "host" && hostname == around.host) {
        config.remove("Hostname");
    }
    if is_empty(&given["Entrypoint"]) {
        // An empty text removes the entrypoint of the image. Without it, the image's entrypoint would be used again.
        config.insert("Entrypoint".to_owned(), json!([""]));
    }
    let mut endpoints = endpoints(container, &mode);
    if let Some(mac) = config.remove("MacAddress")
        && let Some(endpoint) = endpoints.get_mut(&mode)
    {
        endpoint["MacAddress"] = mac;
    }
    config.insert("HostConfig".to_owned(), Value::Object(host));
    config.insert("NetworkingConfig".to_owned(), json!({"EndpointsConfig": endpoints}));
    Value::Object(config)
}

/// Removes the settings that Skep does not support from a request body. Returns them by name with the reason.
pub(super) fn remove_unsupported(body: &mut Value, skep: &Inventory) -> Vec<String> {
    let mut removed = Vec::new();
    let Some(host) = body["HostConfig"].as_object_mut() else { return removed };
    for key in ["Cgroup", "StorageOpt", "Umask"] {
        if let Some(value) = host.remove(key) {
            removed.push(format!("setting {key}={value} is not supported"));
        }
    }
    let log = host.get("LogConfig").map(|log| text(&log["Type"]).to_owned()).unwrap_or_default();
    if !matches!(log.as_str(), "" | "none") && !skep.has_driver("Log", &log) {
        host.insert("LogConfig".to_owned(), json!({"Type": skep.info["LoggingDriver"], "Config": {}}));
        removed.push(format!("log driver {log} is not supported: the default driver is used"));
    }
    let runtime = host.get("Runtime").map(text).unwrap_or_default().to_owned();
    if !runtime.is_empty() && skep.info["Runtimes"].get(&runtime).is_none() {
        host.remove("Runtime");
        removed.push(format!("runtime {runtime} is not in Skep's configuration: the default runtime is used"));
    }
    removed
}

/// Removes default values at every level, which daemons write differently.
pub(super) fn normalized(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.iter().map(|(key, value)| (key.clone(), normalized(value)));
            Value::Object(fields.filter(|(_, value)| !is_empty(value)).collect())
        }
        Value::Array(list) => list.iter().map(normalized).collect(),
        other => other.clone(),
    }
}

/// Removes the Ethernet addresses: `inspect` does not always show whether an address was requested.
fn without_mac(endpoints: &Value) -> Value {
    let mut endpoints = endpoints.clone();
    for (_, endpoint) in endpoints.as_object_mut().into_iter().flatten() {
        endpoint.as_object_mut().map(|endpoint| endpoint.remove("MacAddress"));
    }
    endpoints
}

/// Returns the names of the fields in which two request bodies differ.
pub(super) fn differences(one: &Value, other: &Value) -> Vec<String> {
    let mut found = Vec::new();
    let keys = |a: &Value, b: &Value| {
        let keys = a.as_object().into_iter().chain(b.as_object()).flat_map(Map::keys);
        keys.cloned().collect::<BTreeSet<String>>()
    };
    for key in keys(one, other) {
        let (a, b) = (&one[&key], &other[&key]);
        match key.as_str() {
            // The IDs of the images are compared instead.
            "Image" => {}
            "HostConfig" => {
                let differs = |key: &String| normalized(&a[key]) != normalized(&b[key]);
                found.extend(keys(a, b).into_iter().filter(differs).map(|key| format!("HostConfig.{key}")));
            }
            "Env" => {
                let sorted = |env: &Value| strings(env).map(str::to_owned).collect::<BTreeSet<_>>();
                if sorted(a) != sorted(b) {
                    found.push(key);
                }
            }
            "NetworkingConfig" => {
                let [a, b] = [a, b].map(|networks| without_mac(&networks["EndpointsConfig"]));
                if keys(&a, &a) != keys(&b, &b) || normalized(&a) != normalized(&b) {
                    found.push("Networks".to_owned());
                }
            }
            _ if a == b => {}
            _ => found.push(key),
        }
    }
    found
}

/// Returns the containers that must exist before this one: those whose namespaces it shares, and its links.
fn needed(container: &Value, around: &DaemonNames) -> BTreeSet<String> {
    let host = &container["HostConfig"];
    let shared = ["NetworkMode", "PidMode", "IpcMode"].into_iter().filter_map(|key| {
        let mode = around.by_name(text(&host[key]));
        mode.strip_prefix("container:").map(str::to_owned)
    });
    let linked = links(&host["Links"]).into_iter().filter_map(|link| Some(link.split_once(':')?.0.to_owned()));
    shared.chain(linked).collect()
}

/// Sorts containers so that each one follows those that it needs.
pub(super) fn in_order<'a>(containers: &[&'a Value], around: &DaemonNames) -> Vec<&'a Value> {
    let (mut sorted, mut rest) = (Vec::new(), containers.to_vec());
    while !rest.is_empty() {
        let waiting: BTreeSet<&str> = rest.iter().map(|container| container_name(container)).collect();
        let is_ready = |container: &&Value| needed(container, around).iter().all(|name| !waiting.contains(name.as_str()));
        let (ready, later): (Vec<&Value>, Vec<&Value>) = rest.iter().copied().partition(is_ready);
        if ready.is_empty() {
            // After other containers were renamed, a container may refer to itself. The error is reported when it is created.
            sorted.extend(later);
            break;
        }
        sorted.extend(ready);
        rest = later;
    }
    sorted
}

/// True if `--start` starts the container: it runs in Docker, or Docker would start it again after a reboot.
pub(super) fn is_started(container: &Value) -> bool {
    let policy = text(&container["HostConfig"]["RestartPolicy"]["Name"]);
    container["State"]["Running"] == true || matches!(policy, "always" | "unless-stopped")
}
