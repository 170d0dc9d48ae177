//! Warnings about keys that a swarm ignores, each with an alternative if there is one.

use skep_units::cron;

use crate::node::{Value, YamlNode};
use crate::report::{ComposeWarning, ProblemReport, SourcePosition, WarningKind};

use WarningKind::{Deprecated, Note, Unsupported};

/// Keys of a service. Docker's client warns about the unsupported and deprecated ones, too.
const SERVICE: &[(&str, WarningKind, &str)] = &[
    (
        "build",
        Unsupported,
        "images are not built during deployment; use skep up, or build the image first and name it in image",
    ),
    ("cgroupns_mode", Unsupported, NOT_A_SERVICE),
    ("cgroup_parent", Unsupported, NOT_A_SERVICE),
    ("devices", Unsupported, "not supported for services; use deploy.resources.reservations.generic_resources"),
    ("domainname", Unsupported, "set hostname to the fully qualified name instead"),
    ("external_links", Unsupported, "services on the same network reach each other by name"),
    ("ipc", Unsupported, NOT_A_SERVICE),
    ("links", Unsupported, "services on the same network reach each other by name; for other names use networks.NAME.aliases"),
    ("mac_address", Unsupported, NOT_A_SERVICE),
    ("network_mode", Unsupported, "use networks; for the host's network, declare an external network with the name host"),
    ("pid", Unsupported, NOT_A_SERVICE),
    ("privileged", Unsupported, "services cannot be privileged; use cap_add"),
    ("restart", Unsupported, "only used if deploy.restart_policy is not set; use deploy.restart_policy instead"),
    ("security_opt", Unsupported, NOT_A_SERVICE),
    ("shm_size", Unsupported, "use a volume of type tmpfs with target /dev/shm and tmpfs.size"),
    ("userns_mode", Unsupported, NOT_A_SERVICE),
    ("container_name", Deprecated, "Setting the container name is not supported."),
    (
        "expose",
        Deprecated,
        "Exposing ports is unnecessary - services on the same network can access each other's containers on any port.",
    ),
    ("annotations", Note, NOT_A_SERVICE),
    ("attach", Note, "ignored; use docker service logs"),
    ("blkio_config", Note, NOT_A_SERVICE),
    ("cgroup", Note, NOT_A_SERVICE),
    ("cpu_count", Note, NOT_A_SERVICE),
    ("cpu_percent", Note, NOT_A_SERVICE),
    ("cpu_period", Note, "use deploy.resources.limits.cpus"),
    ("cpu_quota", Note, "use deploy.resources.limits.cpus"),
    ("cpu_rt_period", Note, NOT_A_SERVICE),
    ("cpu_rt_runtime", Note, NOT_A_SERVICE),
    ("cpu_shares", Note, "use deploy.resources.reservations.cpus"),
    ("cpuset", Note, NOT_A_SERVICE),
    ("credential_spec", Note, "ignored; it is for Windows only"),
    ("develop", Note, "ignored; it is for local development only"),
    ("device_cgroup_rules", Note, NOT_A_SERVICE),
    ("gpus", Note, "use deploy.resources.reservations.generic_resources"),
    ("isolation", Note, "ignored; it is for Windows only"),
    ("models", Note, MODELS),
    ("oom_kill_disable", Note, NOT_A_SERVICE),
    ("post_start", Note, "services do not support hooks"),
    ("pre_start", Note, "ignored; skep up runs these steps before the service"),
    ("pre_stop", Note, "services do not support hooks; a task receives stop_signal and has stop_grace_period to exit"),
    ("provider", Note, "not supported; a swarm runs containers only"),
    ("pull_policy", Note, "ignored; nodes pull missing images, and stack deploy pins the image by digest (--resolve-image)"),
    ("pull_refresh_after", Note, "ignored; stack deploy pins the image by digest (--resolve-image)"),
    ("runtime", Note, NOT_A_SERVICE),
    ("storage_opt", Note, NOT_A_SERVICE),
    ("use_api_socket", Note, "mount the socket with volumes, and position the service on managers"),
    ("uts", Note, NOT_A_SERVICE),
    ("volumes_from", Note, "use the same named volumes in both services"),
];

const NOT_A_SERVICE: &str = "not supported for services; ignored";
/// Label of swarm-cronjob, a scheduler that may run beside Skep.
const CRONJOB: &str = "swarm.cronjob.schedule";
const MODELS: &str = "a swarm does not run models";

/// Adds warnings for all ignored keys of a merged file.
pub(crate) fn warn(root: &YamlNode, report: &mut ProblemReport) {
    for (name, entry) in root.get("services").into_iter().flat_map(YamlNode::entries) {
        let path = format!("services.{name}");
        for (key, entry) in entry.node.entries() {
            if let Some((_, kind, text)) = SERVICE.iter().find(|(k, _, _)| k == key) {
                warning(report, &entry.key_at, *kind, key, format!("{path}.{key}"), text);
            }
        }
        nested(&entry.node, &path, report);
    }
    for section in ["secrets", "configs"] {
        for (name, object) in root.get(section).into_iter().flat_map(YamlNode::entries) {
            let is_external = matches!(object.node.get("external").map(|n| &n.value), Some(Value::Bool(true)));
            for (key, entry) in object.node.entries().filter(|_| is_external) {
                if matches!(key.as_str(), "file" | "environment" | "content") {
                    let text = "ignored, because external objects are not created by the stack";
                    warning(report, &entry.key_at, Note, key, format!("{section}.{name}.{key}"), text);
                }
            }
        }
    }
    if let Some(entry) = root.map().and_then(|m| m.get("models")) {
        warning(report, &entry.key_at, Note, "models", "models".to_owned(), MODELS);
    }
}

fn warning(report: &mut ProblemReport, position: &SourcePosition, kind: WarningKind, key: &str, path: String, text: &str) {
    report.warn(ComposeWarning { position: position.clone(), kind, key: key.to_owned(), path, text: text.to_owned() });
}

/// Adds warnings for ignored settings inside the keys of a service.
fn nested(service: &YamlNode, path: &str, report: &mut ProblemReport) {
    let mut note = |node: &YamlNode, key: &str, below: &str, text: &str| {
        if let Some(entry) = node.map().and_then(|m| m.get(key)) {
            warning(report, &entry.key_at, Note, key, format!("{path}.{below}.{key}"), text);
        }
    };
    for (name, entry) in service.get("depends_on").into_iter().flat_map(YamlNode::entries) {
        let below = format!("depends_on.{name}");
        if entry.node.get("condition").and_then(YamlNode::str).is_some_and(|c| c != "service_started") {
            let text = "services start in no particular order; the program must retry until its dependency is available";
            note(&entry.node, "condition", &below, text);
        }
        if matches!(entry.node.get("restart").map(|n| &n.value), Some(Value::Bool(true))) {
            note(&entry.node, "restart", &below, "services do not restart with their dependencies");
        }
    }
    for (name, entry) in service.get("networks").into_iter().flat_map(YamlNode::entries) {
        for key in ["ipv4_address", "ipv6_address", "link_local_ips", "mac_address"] {
            let text = "the swarm assigns the addresses of tasks; use the name of the service";
            note(&entry.node, key, &format!("networks.{name}"), text);
        }
        for key in ["interface_name", "priority", "gw_priority"] {
            note(&entry.node, key, &format!("networks.{name}"), NOT_A_SERVICE);
        }
    }
    let mut note = |node: Option<&YamlNode>, key: &str, below: &str, text: &str| {
        if let Some(entry) = node.and_then(YamlNode::map).and_then(|m| m.get(key)) {
            warning(report, &entry.key_at, Note, key, format!("{path}.{below}.{key}"), text);
        }
    };
    for (n, mount) in service.get("volumes").map(YamlNode::items).unwrap_or_default().iter().enumerate() {
        let bind = mount.get("bind");
        note(bind, "selinux", &format!("volumes.{n}.bind"), NOT_A_SERVICE);
    }
    let labels = service.get("deploy").and_then(|d| d.get("labels"));
    if let Some(times) = labels.and_then(|l| l.get(CRONJOB)).and_then(YamlNode::str) {
        note(labels, CRONJOB, "deploy.labels", &instead_of_cronjob(times));
    }
    for (key, _) in service.get("labels").into_iter().flat_map(YamlNode::entries).filter(|(key, _)| key.starts_with("skep.")) {
        note(service.get("labels"), key, "labels", "has no effect as a label of containers; move it to deploy.labels");
    }
    let reservations = service.get("deploy").and_then(|d| d.get("resources")).and_then(|r| r.get("reservations"));
    let text = "use generic_resources, which nodes declare with --node-generic-resource";
    note(reservations, "devices", "deploy.resources.reservations", text);
}

/// Returns the advice for a schedule of swarm-cronjob.
fn instead_of_cronjob(schedule: &str) -> String {
    let (zone, times) = cron::split_zone(schedule);
    let start = "only for swarm-cronjob; without it, use deploy.mode: replicated-job and the label skep.schedule";
    match (cron::translate(times), zone) {
        (None, _) => {
            format!("{start}, which cannot express these times: choose five fields, or an interval such as \"every 10s\"")
        }
        // An interval is the same in all zones.
        (Some(times), Some(zone)) if !times.starts_with("every ") => {
            format!("{start}: {times:?}, with skep.schedule.zone: {zone}")
        }
        (Some(times), _) => format!("{start}: {times:?}"),
    }
}
