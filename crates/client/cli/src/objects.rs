//! Facts about services, tasks and nodes in the JSON of the Engine API, for commands that also work with Docker.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_options::SCALE_MAX;
use skep_types::NodeId;
use skep_types::object::{Node, NodeDescription, TaskStatus};
use skep_types::spec::{Availability, Labels, Role, TaskSpec};
use skep_types::volume::is_on_disk;

pub(crate) fn text<'a>(v: &'a Value, path: &str) -> &'a str {
    v.pointer(path).and_then(Value::as_str).unwrap_or_default()
}

fn strings(list: &Value) -> impl Iterator<Item = String> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned)
}

/// Reads an object with labels.
#[must_use]
pub fn labels(labels: &Value) -> Labels {
    let all = labels.as_object().into_iter().flatten();
    all.map(|(key, value)| (key.clone(), value.as_str().unwrap_or_default().to_owned())).collect()
}

/// Names of services and nodes, by ID.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Names {
    services: BTreeMap<String, String>,
    nodes: BTreeMap<String, String>,
}

impl Names {
    /// Returns the names of the nodes in the API's list, and of services given as ID and name.
    #[must_use]
    pub fn new(services: impl IntoIterator<Item = (String, String)>, nodes: &[Value]) -> Self {
        let node = |n: &Value| {
            let own = Some(text(n, "/Spec/Name")).filter(|name| !name.is_empty());
            (text(n, "/ID").to_owned(), own.unwrap_or_else(|| text(n, "/Description/Hostname")).to_owned())
        };
        Self { services: services.into_iter().collect(), nodes: nodes.iter().map(node).collect() }
    }

    /// Returns the name of a service, or its ID if the name is unknown.
    #[must_use]
    pub fn service<'a>(&'a self, id: &'a str) -> &'a str {
        self.services.get(id).map_or(id, String::as_str)
    }

    /// Returns the name of a node, or its ID if the name is unknown.
    #[must_use]
    pub fn node<'a>(&'a self, id: &'a str) -> &'a str {
        self.nodes.get(id).map_or(id, String::as_str)
    }
}

/// Returns the name of a task: `web.1`, or `web.NODE` for global services.
#[must_use]
pub fn name(task: &Value, names: &Names) -> String {
    let service = names.service(text(task, "/ServiceID"));
    match task["Slot"].as_u64().unwrap_or(0) {
        0 => format!("{service}.{}", text(task, "/NodeID")),
        slot => format!("{service}.{slot}"),
    }
}

/// True if the tasks of a service with this spec run to completion.
#[must_use]
pub fn is_job(spec: &Value) -> bool {
    ["ReplicatedJob", "GlobalJob"].iter().any(|job| spec["Mode"].get(job).is_some())
}

/// True while a service has no tasks because it has no work. The next client starts it.
#[must_use]
pub fn is_asleep(service: &Value) -> bool {
    service["Scale"]["Asleep"] == true
}

/// True if the restart policy in a service's spec does not replace a task that has succeeded.
#[must_use]
pub fn accepts_success(spec: &Value) -> bool {
    matches!(spec["TaskTemplate"]["RestartPolicy"]["Condition"].as_str(), Some("none" | "on-failure"))
}

/// True if the health command of a running task reports work in progress.
pub(crate) fn is_busy(task: &Value) -> bool {
    task["Status"]["State"] == "running" && task["Status"]["Message"] == TaskStatus::BUSY
}

/// Returns the outcome of the run that the latest update of a scheduled job has started with `--force`.
pub(crate) fn requested_run(service: &Value) -> Option<&str> {
    let counter = |spec: &str| service[spec]["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0);
    if !service["PreviousSpec"].is_object() || counter("Spec") <= counter("PreviousSpec") {
        return None;
    }
    service["Schedule"]["Runs"].as_array()?.iter().rfind(|run| run["Reason"] == "request")?["Outcome"].as_str()
}

/// Returns the named volumes of a task's or service's template whose files are on the disk of one node. Anonymous volumes are new for
/// every task.
#[must_use]
pub fn local_volumes(template: &Value) -> Vec<&str> {
    let mounts = template["ContainerSpec"]["Mounts"].as_array().into_iter().flatten();
    let is_local = |mount: &&Value| {
        let driver = &mount["VolumeOptions"]["DriverConfig"];
        mount["Type"] == "volume"
            && is_on_disk(text(driver, "/Name"), text(driver, "/Options/type"))
            && !text(mount, "/Source").is_empty()
    };
    let mut seen = std::collections::BTreeSet::new();
    mounts.filter(is_local).map(|mount| text(mount, "/Source")).filter(|name| seen.insert(*name)).collect()
}

/// True if each task of a service has a volume whose name stands for the same files on every node.
#[must_use]
pub fn has_own_volume(spec: &Value) -> bool {
    let max = spec["Labels"][SCALE_MAX].as_str().and_then(|max| max.trim().parse().ok());
    let tasks = max.max(spec["Mode"]["Replicated"]["Replicas"].as_u64()).unwrap_or(1);
    let is_global = ["Global", "GlobalJob"].iter().any(|global| spec["Mode"].get(global).is_some());
    let is_shared = spec["Labels"][skep_options::VOLUME_SHARED].as_str().is_some_and(skep_options::is_shared);
    !is_global && local_volumes(&spec["TaskTemplate"]).iter().any(|name| tasks <= 1 || is_shared || name.contains(".Task.Slot"))
}

/// Returns the names under which commands find the [`local_volumes`] of a slot of the service with this ID and name.
pub(crate) fn slot_volumes(template: &Value, id: &str, service: &str, slot: u64) -> Vec<String> {
    local_volumes(template).into_iter().map(|name| skep_explain::slot_volume(name, id, service, slot)).collect()
}

/// Returns the nodes that meet the constraints of a service's spec, and allow its program.
pub(crate) fn permitted_nodes<'a>(spec: &Value, nodes: &'a [Value]) -> Vec<&'a Value> {
    let (mut task, container) = (TaskSpec::default(), &spec["TaskTemplate"]["ContainerSpec"]);
    task.placement.constraints = strings(&spec["TaskTemplate"]["Placement"]["Constraints"]).collect();
    (task.container.image, task.container.user) = (text(container, "/Image").to_owned(), text(container, "/User").to_owned());
    task.container.args = strings(&container["Command"]).chain(strings(&container["Args"])).collect();
    nodes.iter().filter(|one| skep_explain::permits(&task, &node(one))).collect()
}

/// Reads the parts of a node that constraints and host programs depend on.
fn node(node: &Value) -> Node {
    let role = if matches!(text(node, "/Spec/Role"), "manager" | "observer") { Role::Manager } else { Role::Worker };
    // Only Docker's own daemon could have other ids.
    let mut out = Node::new(text(node, "/ID").parse().unwrap_or(NodeId(0)), role, Availability::Active);
    out.spec.labels = labels(&node["Spec"]["Labels"]);
    out.addr = text(node, "/Status/Addr").parse().ok();
    let host = &node["Description"];
    let plugins = host["Engine"]["Plugins"].as_array().into_iter().flatten();
    out.description = NodeDescription {
        hostname: text(host, "/Hostname").to_owned(),
        os: text(host, "/Platform/OS").to_owned(),
        architecture: text(host, "/Platform/Architecture").to_owned(),
        engine_labels: labels(&host["Engine"]["Labels"]),
        plugins: plugins.map(|plugin| (text(plugin, "/Type").to_owned(), text(plugin, "/Name").to_owned())).collect(),
        ..NodeDescription::default()
    };
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn volume(name: &str) -> Value {
        json!({"Type": "volume", "Source": name, "Target": "/data"})
    }

    #[test]
    fn only_named_volumes_on_the_disk_stay_behind() {
        let with = |driver: Value| json!({"Type": "volume", "Source": "v", "VolumeOptions": {"DriverConfig": driver}});
        let count = |mount: Value| local_volumes(&json!({"ContainerSpec": {"Mounts": [mount]}})).len();
        assert_eq!(count(volume("v")), 1);
        assert_eq!(count(with(json!({"Name": "local", "Options": {"type": "none", "o": "bind", "device": "/srv"}}))), 1);
        for other in [
            volume(""),
            json!({"Type": "bind", "Source": "/srv"}),
            with(json!({"Name": "rclone"})),
            with(json!({"Options": {"type": "nfs", "device": ":/data"}})),
            with(json!({"Options": {"type": "tmpfs"}})),
        ] {
            assert_eq!(count(other.clone()), 0, "{other}");
        }
    }
}
