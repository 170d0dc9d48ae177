//! `/_ping`, `/version`, `/info`.

use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use serde_json::{Map, Value, json};
use skep_engine_api::HostInfo;
use skep_types::control::{LocalState, SwarmInfo};
use skep_types::host::RegistryAuth;
use skep_types::resources::LimitKind;
use skep_types::{Ipv4Net, Ipv6Net, logdriver};

use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::own::disk;
use crate::schema::AUTH;
use crate::swarm::membership::cluster_json;
use crate::version::{API_VERSION, ApiVersion, MIN_API_VERSION};

/// Docker Engine version that Skep is compatible with. Clients compare it.
pub(crate) const ENGINE_VERSION: &str = "28.2.2";

/// Returns the name of a host's membership in Docker's API.
pub(crate) fn state_word(info: &SwarmInfo) -> &'static str {
    match info.state {
        LocalState::Inactive => "inactive",
        LocalState::Pending => "pending",
        LocalState::Active => "active",
        LocalState::Error => "error",
        LocalState::Locked => "locked",
    }
}

pub(crate) async fn ping(State(app): State<ApiState>, method: Method) -> Response {
    let info = app.cluster.info().await;
    let swarm = match (info.state, info.control_available) {
        (LocalState::Active, true) => "active/manager",
        (LocalState::Active, false) => "active/worker",
        _ => state_word(&info),
    };
    let mut headers = HeaderMap::new();
    headers.insert("Builder-Version", HeaderValue::from_static("1"));
    headers.insert("Swarm", HeaderValue::from_static(swarm));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache, no-store, must-revalidate"));
    headers.insert(header::PRAGMA, HeaderValue::from_static("no-cache"));
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    let body = if method == Method::HEAD { "" } else { "OK" };
    (headers, body).into_response()
}

pub(crate) async fn version(State(app): State<ApiState>) -> Response {
    let d = app.host.info();
    let api = format!("{}.{}", API_VERSION.0, API_VERSION.1);
    let min = format!("{}.{}", MIN_API_VERSION.0, MIN_API_VERSION.1);
    Json(json!({
        "Platform": {"Name": format!("Skep {}", d.version)},
        "Components": [{
            "Name": "Engine", "Version": ENGINE_VERSION,
            "Details": {
                "ApiVersion": api, "MinAPIVersion": min, "Arch": skep_units::architecture(&d.architecture), "Os": "linux", "Experimental": "false",
                "GitCommit": d.commit, "GoVersion": "none (Rust)", "KernelVersion": d.kernel, "BuildTime": d.build_time,
            },
        }],
        "Version": ENGINE_VERSION, "ApiVersion": api, "MinAPIVersion": min, "GitCommit": d.commit, "GoVersion": "none (Rust)",
        "Os": "linux", "Arch": skep_units::architecture(&d.architecture), "KernelVersion": d.kernel, "BuildTime": d.build_time,
    }))
    .into_response()
}

/// Returns the field `Swarm` of `info`.
fn swarm_json(info: &SwarmInfo) -> Value {
    let managers: Value = if info.managers.is_empty() {
        Value::Null
    } else {
        info.managers.iter().map(|(id, addr)| json!({"NodeID": id, "Addr": addr})).collect()
    };
    let mut out = json!({
        "NodeID": info.node_id.map(|n| n.to_string()).unwrap_or_default(), "NodeAddr": info.node_addr,
        "LocalNodeState": state_word(info), "ControlAvailable": info.control_available, "Error": info.error,
        "RemoteManagers": managers,
    });
    if let Some(nodes) = info.nodes {
        out["Nodes"] = json!(nodes);
    }
    if let Some(count) = info.manager_count {
        out["Managers"] = json!(count);
    }
    if info.is_observer {
        out["Observer"] = json!(true);
    }
    if let Some(cluster) = &info.cluster {
        out["Cluster"] = cluster_json(cluster, false);
    }
    out
}

/// Lists the features on one line, followed by the missing ones.
fn features(all: &[(String, bool)]) -> String {
    let list = |there: bool| {
        let names: Vec<&str> = all.iter().filter(|(_, t)| *t == there).map(|(n, _)| n.as_str()).collect();
        names.join(", ")
    };
    match (list(true), list(false)) {
        (there, missing) if missing.is_empty() => there,
        (there, missing) => format!("{there}; missing: {missing}"),
    }
}

/// Returns the field `RegistryConfig` of `info`.
fn registries(host: &HostInfo) -> Value {
    let with_slash = |mirror: &String| format!("{}/", mirror.trim_end_matches('/'));
    let mirrors: Vec<String> = host.mirrors.iter().map(with_slash).collect();
    let (ranges, names): (Vec<&String>, Vec<&String>) = host.insecure_registries.iter().partition(|name| is_range(name));
    let mut configs: Map<String, Value> = names
        .into_iter()
        .map(|name| (name.clone(), json!({"Name": name, "Mirrors": [], "Secure": false, "Official": false})))
        .collect();
    configs.insert("docker.io".to_owned(), json!({"Name": "docker.io", "Mirrors": mirrors, "Secure": true, "Official": true}));
    let ranges: Vec<&str> = ranges.into_iter().map(String::as_str).chain(["::1/128", "127.0.0.0/8"]).collect();
    json!({"InsecureRegistryCIDRs": ranges, "IndexConfigs": configs, "Mirrors": mirrors})
}

/// True for an address range such as `10.0.0.0/8`.
fn is_range(text: &str) -> bool {
    text.parse::<Ipv4Net>().is_ok() || text.parse::<Ipv6Net>().is_ok()
}

pub(crate) async fn info(State(app): State<ApiState>, Extension(version): Extension<ApiVersion>) -> Handled {
    let d = app.host.info();
    let swarm = app.cluster.info().await;
    let containers = app.containers.count().await;
    let mut warnings = d.warnings.clone();
    warnings.extend(disk::warning(&d.root).await);
    let file_system = disk::file_system(&d.root).await;
    if swarm.manager_count == Some(2) {
        warnings.push(
            "WARNING: Running Swarm in a two-manager configuration. This configuration provides no fault tolerance, and poses a \
             high risk to lose control over the cluster. Refer to https://docs.docker.com/engine/swarm/admin_guide/ to configure \
             the Swarm for fault-tolerance."
                .to_owned(),
        );
    }
    let missing = |name: &str| d.network_features.iter().any(|(n, there)| n == name && !there);
    if missing("VXLAN") {
        let text = "WARNING: The kernel lacks features that overlay networks and published ports need: run `skep network doctor` for details";
        warnings.push(text.to_owned());
    }
    let open_files = std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
    let has = |kind: LimitKind| !d.limits.missing.contains(&kind);
    let volume_drivers: Vec<&str> = std::iter::once("local").chain(d.volume_drivers.iter().map(String::as_str)).collect();
    let network_drivers = ["bridge", "host", "ipvlan", "macvlan", "null", "overlay"];
    let network_drivers: Vec<&str> = network_drivers.into_iter().chain(d.network_drivers.iter().map(String::as_str)).collect();
    let authorization = Some(app.authorizer.plugins()).filter(|plugins| !plugins.is_empty());
    let mut out = json!({
        "ID": d.id, "Containers": containers.all(), "ContainersRunning": containers.running, "ContainersPaused": containers.paused,
        "ContainersStopped": containers.stopped, "Images": d.images, "Driver": "overlay2",
        "DriverStatus": [
            ["Backing Filesystem", file_system], ["Mounts", "one per container, in the mount namespace of its shim"],
            ["Network features of the kernel", features(&d.network_features)],
        ],
        "Plugins": {"Volume": volume_drivers, "Network": network_drivers, "Authorization": authorization, "Log": logdriver::DRIVERS},
        "MemoryLimit": has(LimitKind::Memory), "SwapLimit": has(LimitKind::Swap), "CpuCfsPeriod": has(LimitKind::CpuQuota),
        "CpuCfsQuota": has(LimitKind::CpuQuota), "CPUShares": has(LimitKind::CpuShares), "CPUSet": has(LimitKind::Cpuset),
        "PidsLimit": has(LimitKind::Pids), "IPv4Forwarding": true, "Debug": d.debug, "NFd": open_files, "OomKillDisable": has(LimitKind::OomKillDisable), "NGoroutines": 0,
        "SystemTime": skep_types::clock::now()
            .rfc3339(),
        "LoggingDriver": d.log_driver, "CgroupDriver": "cgroupfs", "CgroupVersion": d.cgroup_version.to_string(),
        "NEventsListener": 0, "KernelVersion": d.kernel, "OperatingSystem": d.os, "OSVersion": "", "OSType": "linux",
        "Architecture": d.architecture, "IndexServerAddress": "https://index.docker.io/v1/",
    });
    let mut runtimes = json!({"runc": {"path": "skep"}});
    for (name, (path, arguments)) in &d.runtimes {
        runtimes[name] = json!({"path": path});
        if !arguments.is_empty() {
            runtimes[name]["runtimeArgs"] = json!(arguments);
        }
    }
    let more = json!({
        "RegistryConfig": registries(&d),
        "NCPU": d.cpus, "MemTotal": d.memory, "GenericResources": null, "DockerRootDir": d.root, "HttpProxy": d.proxies[0],
        "HttpsProxy": d.proxies[1], "NoProxy": d.proxies[2], "Name": d.hostname, "Labels": d.labels, "ExperimentalBuild": false,
        "ServerVersion": ENGINE_VERSION, "Runtimes": runtimes, "DefaultRuntime": if d.default_runtime.is_empty() { "runc" } else { &d.default_runtime },
        "Swarm": swarm_json(&swarm), "LiveRestoreEnabled": d.live_restore, "Isolation": "", "InitBinary": "",
        "ContainerdCommit": {"ID": ""}, "RuncCommit": {"ID": ""}, "InitCommit": {"ID": ""},
        "SecurityOptions": d.security, "ProductLicense": format!("Skep {} (Apache-2.0)", d.version),
        "Warnings": warnings,
    });
    if let (Value::Object(out), Value::Object(more)) = (&mut out, more) {
        out.extend(more);
        if !d.swarm_hosts.is_empty() {
            out.insert("SkepSwarmHosts".to_owned(), json!(d.swarm_hosts));
        }
        if version >= ApiVersion(1, 49) {
            out.insert("FirewallBackend".to_owned(), json!({"Driver": "nftables"}));
        }
        if version >= ApiVersion(1, 44) {
            out.insert("CDISpecDirs".to_owned(), json!(d.cdi_dirs));
        }
        if version >= ApiVersion(1, 50) {
            let devices = app.host.devices().into_iter().map(|id| json!({"Source": "cdi", "ID": id}));
            out.insert("DiscoveredDevices".to_owned(), devices.collect());
        }
        if version < ApiVersion(1, 50) {
            // Docker always returns false since it loads the kernel module on demand.
            out.extend(["BridgeNfIptables", "BridgeNfIp6tables"].map(|key| (key.to_owned(), json!(false))));
        }
    }
    if version < ApiVersion(1, 49) {
        for key in ["ContainerdCommit", "RuncCommit", "InitCommit"] {
            out[key]["Expected"] = json!("");
        }
        for key in ["AllowNondistributableArtifactsCIDRs", "AllowNondistributableArtifactsHostnames"] {
            out["RegistryConfig"][key] = Value::Null;
        }
    }
    Ok(Json(out).into_response())
}

/// Checks a user's credentials with the registry. The client stores them and sends them with each request.
pub(crate) async fn auth(State(app): State<ApiState>, headers: HeaderMap, body: JsonBody) -> Handled {
    let mut body = body.fields(&AUTH)?;
    let (server, username): (String, String) = (body.get("serveraddress")?, body.get("username")?);
    let (password, token): (String, String) = (body.get("password")?, body.get("identitytoken")?);
    // Other registries than Docker Hub may need no user.
    if server.is_empty() && username.is_empty() && token.is_empty() {
        return Err(ApiError::invalid("no user name specified"));
    }
    let client = super::auth::user_agent(&headers);
    let auth = RegistryAuth { username, password, identity_token: token, client, ..RegistryAuth::default() };
    let token = app.images.login(&server, auth).await?;
    Ok(Json(json!({"Status": "Login Succeeded", "IdentityToken": token})).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn insecure_ranges_and_mirrors_are_listed_like_in_docker() {
        let host = HostInfo {
            insecure_registries: vec!["reg.lan:5000".to_owned(), "10.0.0.0/8".to_owned()],
            mirrors: vec!["https://mirror.lan".to_owned()],
            ..HostInfo::default()
        };
        let shown = registries(&host);
        assert_eq!(shown["InsecureRegistryCIDRs"], json!(["10.0.0.0/8", "::1/128", "127.0.0.0/8"]));
        assert_eq!(shown["IndexConfigs"]["reg.lan:5000"]["Secure"], false);
        assert_eq!((&shown["Mirrors"][0], shown["IndexConfigs"].get("10.0.0.0/8")), (&json!("https://mirror.lan/"), None));
    }
}
