//! `info`. Scripts search its output (`info | grep -i swarm`), so the layout is that of Docker's client.

use serde_json::Value;

use crate::app::{App, DOCKER_VERSION, Failure};
use crate::grammar::Matches;
use crate::output::human::{binary_size, span};
use crate::output::{list, print, warn};

pub(super) async fn info(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let asked = match app.client().await {
        Ok(client) => client.call("GET", "/info", None).await.map_err(Failure::from),
        Err(e) => Err(e),
    };
    if let Some(format) = matches.text("format").filter(|f| !f.is_empty()) {
        print(&(list::apply(format, &asked?)? + "\n"))?;
        return Ok(0);
    }
    let mut out = format!(
        "Client:\n Version:    {DOCKER_VERSION}\n Context:    {}\n Debug Mode: {}\n\nServer:\n",
        app.context,
        crate::log::is_debug()
    );
    match &asked {
        Ok(info) => out += &server(info),
        Err(failure) => {
            print(&out)?;
            return Err(Failure::new(failure.message.clone()));
        }
    }
    print(&out)?;
    for warning in asked.iter().flat_map(|i| i["Warnings"].as_array().into_iter().flatten()).filter_map(Value::as_str) {
        warn(warning);
    }
    Ok(0)
}

fn text(v: &Value) -> String {
    match v {
        Value::String(s) => s.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

/// Formats the daemon's section.
fn server(info: &Value) -> String {
    let mut out = String::new();
    for (name, key) in [
        ("Containers", "Containers"),
        (" Running", "ContainersRunning"),
        (" Paused", "ContainersPaused"),
        (" Stopped", "ContainersStopped"),
        ("Images", "Images"),
    ] {
        out += &format!(" {name}: {}\n", info[key].as_i64().unwrap_or(0));
    }
    let mut line = |name: &str, value: String| {
        if !value.is_empty() {
            out += &format!(" {name}: {value}\n");
        }
    };
    line("Server Version", text(&info["ServerVersion"]));
    line("Storage Driver", text(&info["Driver"]));
    for pair in info["DriverStatus"].as_array().into_iter().flatten() {
        line(&format!(" {}", text(&pair[0])), text(&pair[1]));
    }
    line("Logging Driver", text(&info["LoggingDriver"]));
    line("Cgroup Driver", text(&info["CgroupDriver"]));
    line("Cgroup Version", text(&info["CgroupVersion"]));
    let plugins = &info["Plugins"];
    let names = |k: &str| plugins[k].as_array().into_iter().flatten().filter_map(Value::as_str).collect::<Vec<_>>().join(" ");
    out += " Plugins:\n";
    for (name, key) in [("Volume", "Volume"), ("Network", "Network"), ("Authorization", "Authorization"), ("Log", "Log")] {
        let all = names(key);
        if !all.is_empty() {
            out += &format!("  {name}: {all}\n");
        }
    }
    let cdi: Vec<&str> = info["CDISpecDirs"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    if !cdi.is_empty() {
        out += &format!(" CDI spec directories:\n  {}\n", cdi.join("\n  "));
    }
    out += &swarm(&info["Swarm"]);
    let runtimes = info["Runtimes"].as_object().map(|r| r.keys().cloned().collect::<Vec<_>>().join(" ")).unwrap_or_default();
    let mut line = |name: &str, value: String| {
        if !value.is_empty() {
            out += &format!(" {name}: {value}\n");
        }
    };
    line("Runtimes", runtimes);
    line("Default Runtime", text(&info["DefaultRuntime"]));
    out += &format!(" Init Binary: {}\n", text(&info["InitBinary"]));
    for (name, key) in [("containerd", "ContainerdCommit"), ("runc", "RuncCommit"), ("init", "InitCommit")] {
        out += &format!(" {name} version: {}\n", text(&info[key]["ID"]));
    }
    out += &security(&info["SecurityOptions"]);
    let mut line = |name: &str, value: String| {
        if !value.is_empty() {
            out += &format!(" {name}: {value}\n");
        }
    };
    line("Kernel Version", text(&info["KernelVersion"]));
    line("Operating System", text(&info["OperatingSystem"]));
    line("OSType", text(&info["OSType"]));
    line("Architecture", text(&info["Architecture"]));
    line("CPUs", info["NCPU"].as_i64().unwrap_or(0).to_string());
    line("Total Memory", binary_size(info["MemTotal"].as_i64().unwrap_or(0)));
    line("Name", text(&info["Name"]));
    line("ID", text(&info["ID"]));
    line("Docker Root Dir", text(&info["DockerRootDir"]));
    line("Debug Mode", info["Debug"].as_bool().unwrap_or(false).to_string());
    line("HTTP Proxy", text(&info["HttpProxy"]));
    line("HTTPS Proxy", text(&info["HttpsProxy"]));
    line("No Proxy", text(&info["NoProxy"]));
    if let Some(labels) = info["Labels"].as_array().filter(|l| !l.is_empty()) {
        out += " Labels:\n";
        out += &labels.iter().map(|l| format!("  {}\n", text(l))).collect::<String>();
    }
    out += &format!(" Experimental: {}\n", info["ExperimentalBuild"].as_bool().unwrap_or(false));
    let registry = &info["RegistryConfig"];
    let mut insecure: Vec<String> = registry["IndexConfigs"]
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, c)| c["Secure"] == false)
        .map(|(name, _)| name.clone())
        .collect();
    insecure.extend(registry["InsecureRegistryCIDRs"].as_array().into_iter().flatten().map(text));
    if !insecure.is_empty() {
        out += " Insecure Registries:\n";
        out += &insecure.iter().map(|r| format!("  {r}\n")).collect::<String>();
    }
    if let Some(mirrors) = registry["Mirrors"].as_array().filter(|m| !m.is_empty()) {
        out += " Registry Mirrors:\n";
        out += &mirrors.iter().map(|r| format!("  {}\n", text(r))).collect::<String>();
    }
    out += &format!(" Live Restore Enabled: {}\n", info["LiveRestoreEnabled"].as_bool().unwrap_or(false));
    let license = text(&info["ProductLicense"]);
    if !license.is_empty() {
        out += &format!(" Product License: {license}\n");
    }
    out += "\n";
    out
}

/// Formats security options such as `name=seccomp,profile=builtin` on separate lines.
fn security(all: &Value) -> String {
    let mut out = String::new();
    for option in all.as_array().into_iter().flatten().filter_map(Value::as_str) {
        for (key, value) in option.split(',').filter_map(|p| p.split_once('=')) {
            out += &if key == "name" {
                format!("  {value}\n")
            } else {
                format!("   {}: {value}\n", crate::output::human::title(key))
            };
        }
    }
    if out.is_empty() { out } else { format!(" Security Options:\n{out}") }
}

/// Formats the swarm's section.
fn swarm(swarm: &Value) -> String {
    let state = text(&swarm["LocalNodeState"]);
    let mut out = format!(" Swarm: {state}\n");
    if matches!(state.as_str(), "inactive" | "locked" | "") {
        return out;
    }
    out += &format!("  NodeID: {}\n", text(&swarm["NodeID"]));
    let error = text(&swarm["Error"]);
    if !error.is_empty() {
        out += &format!("  Error: {error}\n");
    }
    let manager = swarm["ControlAvailable"] == true;
    out += &format!("  Is Manager: {manager}\n");
    let cluster = &swarm["Cluster"];
    if manager && error.is_empty() && cluster.is_object() {
        let spec = &cluster["Spec"];
        let number = |v: &Value| v.as_i64().unwrap_or(0);
        out += &format!("  ClusterID: {}\n", text(&cluster["ID"]));
        out += &format!("  Managers: {}\n  Nodes: {}\n", number(&swarm["Managers"]), number(&swarm["Nodes"]));
        let pools: Vec<String> = cluster["DefaultAddrPool"].as_array().into_iter().flatten().map(text).collect();
        out += &format!("  Default Address Pool: {}  \n", pools.join("  "));
        out += &format!("  SubnetSize: {}\n", number(&cluster["SubnetSize"]));
        out += &format!("  Data Path Port: {}\n", number(&cluster["DataPathPort"]));
        let limit = spec["Orchestration"]["TaskHistoryRetentionLimit"].as_i64().unwrap_or(0);
        out += &format!("  Orchestration:\n   Task History Retention Limit: {limit}\n");
        let raft = &spec["Raft"];
        out += &format!("  Raft:\n   Snapshot Interval: {}\n", number(&raft["SnapshotInterval"]));
        if let Some(keep) = raft["KeepOldSnapshots"].as_i64() {
            out += &format!("   Number of Old Snapshots to Retain: {keep}\n");
        }
        out += &format!(
            "   Heartbeat Tick: {}\n   Election Tick: {}\n",
            number(&raft["HeartbeatTick"]),
            number(&raft["ElectionTick"])
        );
        let heartbeat = number(&spec["Dispatcher"]["HeartbeatPeriod"]);
        out += &format!("  Dispatcher:\n   Heartbeat Period: {}\n", words_or_time(heartbeat));
        let ca = &spec["CAConfig"];
        out += &format!("  CA Configuration:\n   Expiry Duration: {}\n", span(i128::from(number(&ca["NodeCertExpiry"]))));
        out += &format!("   Force Rotate: {}\n", number(&ca["ForceRotate"]));
        let root = text(&ca["SigningCACert"]);
        if !root.trim().is_empty() {
            out += &format!("   Signing CA Certificate: \n{}\n\n", root.trim());
        }
        if let Some(all) = ca["ExternalCAs"].as_array().filter(|a| !a.is_empty()) {
            out += "   External CAs:\n";
            out += &all.iter().map(|e| format!("     {}: {}\n", text(&e["Protocol"]), text(&e["URL"]))).collect::<String>();
        }
        out += &format!("  Autolock Managers: {}\n", spec["EncryptionConfig"]["AutoLockManagers"] == true);
        out += &format!("  Root Rotation In Progress: {}\n", cluster["RootRotationInProgress"] == true);
    }
    out += &format!("  Node Address: {}\n", text(&swarm["NodeAddr"]));
    let mut managers: Vec<String> =
        swarm["RemoteManagers"].as_array().into_iter().flatten().map(|m| text(&m["Addr"])).collect();
    if !managers.is_empty() {
        managers.sort();
        out += "  Manager Addresses:\n";
        out += &managers.iter().map(|m| format!("   {m}\n")).collect::<String>();
    }
    out
}

/// Formats a duration in words, such as `5 seconds`, or in Go's format if it is not a whole number of seconds.
fn words_or_time(nanos: i64) -> String {
    if nanos % 1_000_000_000 == 0 { span(i128::from(nanos)) } else { skep_units::duration::format(nanos) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn info_swarm_section_matches_docker() {
        assert_eq!(swarm(&json!({"LocalNodeState": "inactive"})), " Swarm: inactive\n");
        let s = json!({
            "LocalNodeState": "active", "NodeID": "n", "ControlAvailable": true, "NodeAddr": "10.0.0.1", "Managers": 1, "Nodes": 2,
            "RemoteManagers": [{"Addr": "10.0.0.2:2377"}, {"Addr": "10.0.0.1:2377"}],
            "Cluster": {"ID": "c", "DefaultAddrPool": ["10.0.0.0/8"], "SubnetSize": 24, "DataPathPort": 4789,
                "Spec": {"Orchestration": {"TaskHistoryRetentionLimit": 5}, "Raft": {"SnapshotInterval": 10000, "HeartbeatTick": 1,
                    "ElectionTick": 10, "KeepOldSnapshots": 0}, "Dispatcher": {"HeartbeatPeriod": 5_000_000_000_i64},
                    "CAConfig": {"NodeCertExpiry": 7_776_000_000_000_000_i64}}},
        });
        let shown = swarm(&s);
        for line in [
            " Swarm: active",
            "  NodeID: n",
            "  Is Manager: true",
            "  ClusterID: c",
            "   Task History Retention Limit: 5",
            "   Heartbeat Period: 5 seconds",
            "   Expiry Duration: 3 months",
            "  Node Address: 10.0.0.1",
            "   10.0.0.1:2377",
        ] {
            assert!(shown.lines().any(|l| l == line), "{line} in {shown}");
        }
    }
}
