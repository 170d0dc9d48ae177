//! States what each node lacks for a task that waits for one. Reads the API's objects; the checks are those of the managers.

use std::sync::Arc;

use serde_json::{Value, json};
use skep_plan::{Needs, Occupants, by_reason};
use skep_types::NodeId;
use skep_types::object::{Node, NodeDescription};
use skep_types::spec::{
    Availability, ContainerSpec, GenericResource, HostSettings, Labels, Mount, Placement, Protocol, Resources, Role, TaskSpec,
};

use crate::many::grouped;
use crate::{Names, Swarm, has_ended, name, text};

/// If constraints exclude more nodes, these are only counted. They would hide the nodes that lack only room.
const MAX_EXCLUDED: usize = 5;

/// Returns a line for each shortcoming, with the nodes that have it.
pub(crate) fn shortcomings(task: &Value, service: &Value, swarm: Swarm<'_>, names: &Names) -> Vec<String> {
    let own = text(task, "/NodeID");
    let accepts = |n: &&Value| text(n, "/Status/State") == "ready" && text(n, "/Spec/Availability") == "active";
    let needs = needs(task, service);
    // The task of a global service belongs to one node.
    let nodes = swarm.nodes.iter().filter(accepts).filter(|n| own.is_empty() || text(n, "/ID") == own);
    let by_node = grouped(swarm.tasks, "NodeID");
    let occupants = |n: &Value| Tasks::of(by_node.get(text(n, "/ID")).map_or(&[], Vec::as_slice), task, names).with_sums(n);
    let constraints = spec(task).placement.constraints;
    let (mut shown, mut excluded): (Vec<_>, Vec<_>) =
        nodes.map(|n| (n, node(n))).partition(|(_, node)| skep_plan::constraint::fits_all(&constraints, node));
    if shown.is_empty() || excluded.len() <= MAX_EXCLUDED {
        shown.append(&mut excluded);
    }
    let lacks = shown.iter().map(|(n, node)| (names.node(text(n, "/ID")), needs.lacks(node, &occupants(n))));
    let others = (!excluded.is_empty()).then(|| format!("{} other nodes do not meet the constraints", excluded.len()));
    by_reason(lacks).into_iter().chain(others).map(|line| format!("    {line}")).collect()
}

/// Returns what a node lacks for the next task of a service. Ports and generic resources count as free: only the list of tasks has their use.
pub(crate) fn lacks(service: &Value, host: &Value) -> Vec<String> {
    let task = json!({"Spec": service["Spec"]["TaskTemplate"]});
    needs(&task, service).lacks(&node(host), &Tasks::default().with_sums(host))
}

fn needs(task: &Value, service: &Value) -> Needs {
    let label = skep_options::value(&labels(service, "/Spec/Labels"), skep_options::USERNS).map(|mode| mode.to_string());
    let userns = label.unwrap_or_else(|| text(task, "/Spec/ContainerSpec/HostConfig/UsernsMode").to_owned());
    Needs::new(Arc::new(TaskSpec { userns, ..spec(task) }), host_ports(service, "/Endpoint/Ports").collect())
}

/// Returns the nodes that meet the constraints of a service's spec.
#[must_use]
pub fn permitted_nodes<'a>(spec: &Value, nodes: &'a [Value]) -> Vec<&'a Value> {
    let constraints = items(spec, "/TaskTemplate/Placement/Constraints").filter_map(Value::as_str);
    let constraints: Vec<String> = constraints.map(str::to_owned).collect();
    let container = program(&spec["TaskTemplate"]["ContainerSpec"]);
    let fits = |node: Node| {
        node.description.program_refusal(&container).is_none() && skep_plan::constraint::fits_all(&constraints, &node)
    };
    nodes.iter().filter(|one| fits(node(one))).collect()
}

fn number(v: &Value, path: &str) -> u64 {
    v.pointer(path).and_then(Value::as_u64).unwrap_or(0)
}

fn items<'a>(v: &'a Value, path: &str) -> impl Iterator<Item = &'a Value> {
    v.pointer(path).and_then(Value::as_array).into_iter().flatten()
}

fn labels(v: &Value, path: &str) -> Labels {
    let all = v.pointer(path).and_then(Value::as_object).into_iter().flatten();
    all.map(|(key, value)| (key.clone(), value.as_str().unwrap_or_default().to_owned())).collect()
}

fn generic(v: &Value, path: &str) -> Vec<GenericResource> {
    let one = |resource: &Value| match resource.get("DiscreteResourceSpec") {
        Some(one) => GenericResource::Discrete { kind: text(one, "/Kind").to_owned(), count: number(one, "/Value") },
        None => GenericResource::Named {
            kind: text(resource, "/NamedResourceSpec/Kind").to_owned(),
            id: text(resource, "/NamedResourceSpec/Value").to_owned(),
        },
    };
    items(v, path).map(one).collect()
}

/// Returns the ports that are published on the nodes of the tasks.
fn host_ports(v: &Value, path: &str) -> impl Iterator<Item = (Protocol, u16)> {
    let key = |p: &Value| Some((Protocol::named(text(p, "/Protocol"))?, u16::try_from(number(p, "/PublishedPort")).ok()?));
    items(v, path).filter(|p| text(p, "/PublishMode") == "host").filter_map(key).filter(|(_, port)| *port > 0)
}

fn platform(v: &Value) -> (String, String) {
    (text(v, "/OS").to_owned(), text(v, "/Architecture").to_owned())
}

/// Reads the parts of a container that decide whether a node allows it as a host program.
fn program(container: &Value) -> ContainerSpec {
    let words = items(container, "/Command").chain(items(container, "/Args")).filter_map(Value::as_str);
    ContainerSpec {
        image: text(container, "/Image").to_owned(),
        user: text(container, "/User").to_owned(),
        args: words.map(str::to_owned).collect(),
        ..ContainerSpec::default()
    }
}

/// Returns the next step if a service is a host program that all nodes refuse.
pub(crate) fn refused_program(service: &Value, nodes: &[Value]) -> Option<String> {
    let container = program(&service["Spec"]["TaskTemplate"]["ContainerSpec"]);
    let (user, program) = container.host_program()?;
    let user = if user.is_empty() { "root" } else { user };
    nodes.iter().all(|one| node(one).description.program_refusal(&container).is_some()).then(|| {
        format!(
            "  no node allows host programs such as {program} for {user}: list both under host-programs in a node's daemon.json"
        )
    })
}

/// Reads the parts of a task's spec that matter for the choice of a node.
fn spec(task: &Value) -> TaskSpec {
    let some = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    let mount = |m: &Value| Mount { volume_driver: some(text(m, "/VolumeOptions/DriverConfig/Name")), ..Mount::default() };
    let requested = |resource: GenericResource| match resource {
        GenericResource::Discrete { kind, count } => (kind, count),
        GenericResource::Named { kind, .. } => (kind, 1),
    };
    let settings = |name: String| {
        let mut settings = Box::<HostSettings>::default();
        settings.host.runtime.name = name;
        settings
    };
    TaskSpec {
        container: ContainerSpec {
            settings: some(text(task, "/Spec/ContainerSpec/HostConfig/Runtime")).map(settings),
            mounts: items(task, "/Spec/ContainerSpec/Mounts").map(mount).collect(),
            ..program(&task["Spec"]["ContainerSpec"])
        },
        resources: Resources {
            reserve_nano_cpus: number(task, "/Spec/Resources/Reservations/NanoCPUs"),
            reserve_memory: number(task, "/Spec/Resources/Reservations/MemoryBytes"),
            reserve_generic: generic(task, "/Spec/Resources/Reservations/GenericResources")
                .into_iter()
                .map(requested)
                .collect(),
            ..Resources::default()
        },
        placement: Placement {
            constraints: items(task, "/Spec/Placement/Constraints").filter_map(Value::as_str).map(str::to_owned).collect(),
            max_replicas: number(task, "/Spec/Placement/MaxReplicas"),
            platforms: items(task, "/Spec/Placement/Platforms").map(platform).collect(),
            preferences: Vec::new(),
        },
        log_driver: some(text(task, "/Spec/LogDriver/Name")),
        ..TaskSpec::default()
    }
}

/// Reads the parts of a node that tasks can depend on.
fn node(node: &Value) -> Node {
    let role = if matches!(text(node, "/Spec/Role"), "manager" | "observer") { Role::Manager } else { Role::Worker };
    // Only Docker's own daemon could have other ids.
    let id = text(node, "/ID").parse().unwrap_or(NodeId(0));
    let mut out = Node::new(id, role, Availability::Active);
    out.spec.labels = labels(node, "/Spec/Labels");
    out.addr = text(node, "/Status/Addr").parse().ok();
    let (os, architecture) = node.pointer("/Description/Platform").map(platform).unwrap_or_default();
    out.description = NodeDescription {
        hostname: text(node, "/Description/Hostname").to_owned(),
        os,
        architecture,
        nano_cpus: number(node, "/Description/Resources/NanoCPUs"),
        memory: number(node, "/Description/Resources/MemoryBytes"),
        engine_labels: labels(node, "/Description/Engine/Labels"),
        generic: generic(node, "/Description/Resources/GenericResources"),
        plugins: items(node, "/Description/Engine/Plugins")
            .map(|p| (text(p, "/Type").to_owned(), text(p, "/Name").to_owned()))
            .collect(),
        ..NodeDescription::default()
    };
    out
}

/// The tasks that occupy a node.
#[derive(Default)]
struct Tasks {
    reserved: (u64, u64),
    generic: Vec<GenericResource>,
    ports: Vec<((Protocol, u16), String)>,
    same_service: u64,
}

impl Tasks {
    /// `waits` is the task that waits for a node.
    fn of(on_node: &[&Value], waits: &Value, names: &Names) -> Self {
        let mut out = Self::default();
        let is_placed = |t: &&Value| !has_ended(t) && !matches!(text(t, "/Status/State"), "new" | "allocated" | "pending");
        for task in on_node.iter().copied().filter(|t| t["ID"] != waits["ID"]).filter(is_placed) {
            let reserved = |what: &str| number(task, &format!("/Spec/Resources/Reservations/{what}"));
            out.reserved.0 = out.reserved.0.saturating_add(reserved("NanoCPUs"));
            out.reserved.1 = out.reserved.1.saturating_add(reserved("MemoryBytes"));
            out.generic.extend(generic(task, "/GenericResources"));
            out.ports.extend(host_ports(task, "/Status/PortStatus/Ports").map(|port| (port, name(task, names))));
            out.same_service += u64::from(task["ServiceID"] == waits["ServiceID"]);
        }
        out
    }

    /// Takes the reservations from the sums of a node, if it has them.
    fn with_sums(mut self, node: &Value) -> Self {
        if let Some(sums) = node.get("Reserved") {
            self.reserved = (number(sums, "/NanoCPUs"), number(sums, "/MemoryBytes"));
        }
        self
    }

    fn port(&self, protocol: Protocol, port: u16) -> Option<&String> {
        self.ports.iter().find(|(used, _)| *used == (protocol, port)).map(|(_, task)| task)
    }
}

impl Occupants for Tasks {
    fn reserved(&self) -> (u64, u64) {
        self.reserved
    }

    fn generic(&self) -> impl Iterator<Item = &GenericResource> {
        self.generic.iter()
    }

    fn uses_port(&self, protocol: Protocol, port: u16) -> bool {
        self.port(protocol, port).is_some()
    }

    fn port_user(&self, protocol: Protocol, port: u16) -> String {
        self.port(protocol, port).cloned().unwrap_or_default()
    }

    fn same_service(&self) -> u64 {
        self.same_service
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(name: &str, gib: u64, labels: Value) -> Value {
        json!({
            "ID": name, "Spec": {"Availability": "active", "Role": "worker", "Labels": labels},
            "Status": {"State": "ready", "Addr": "10.1.2.3"},
            "Description": {
                "Hostname": name, "Platform": {"OS": "linux", "Architecture": "x86_64"},
                "Resources": {"NanoCPUs": 2_000_000_000_u64, "MemoryBytes": gib << 30},
            },
        })
    }

    #[test]
    fn nodes_are_named_with_what_they_lack() {
        let nodes = [node("a", 4, json!({})), node("b", 4, json!({"disk": "hdd"})), node("c", 4, json!({"disk": "ssd"}))];
        let reserved = json!({"Resources": {"Reservations": {"MemoryBytes": 3_u64 << 30}}});
        let mut waits = json!({"ID": "w", "ServiceID": "s", "Spec": reserved, "Status": {"State": "pending"}});
        waits["Spec"]["Placement"] = json!({"Constraints": ["node.labels.disk == ssd"]});
        let runs = json!({"ID": "r", "ServiceID": "o", "NodeID": "c", "Spec": reserved, "Status": {"State": "running"}});
        let swarm = Swarm { nodes: &nodes, tasks: &[waits.clone(), runs] };
        let lines = shortcomings(&waits, &json!({}), swarm, &Names::default());
        let expected = [
            "    a: does not meet node.labels.disk == ssd: not set",
            "    b: does not meet node.labels.disk == ssd: it is hdd",
            "    c: needs 3 GiB of memory, 1 GiB of 4 GiB not reserved",
        ];
        assert_eq!(lines, expected);

        let many: Vec<Value> =
            (0..20).map(|i| node(&format!("a{i}"), 4, json!({"disk": i.to_string()}))).chain(nodes.clone()).collect();
        let lines = shortcomings(&waits, &json!({}), Swarm { nodes: &many, ..swarm }, &Names::default());
        assert_eq!(lines, [expected[2], "    22 other nodes do not meet the constraints"]);
    }

    #[test]
    fn many_nodes_are_summarized() {
        let nodes: Vec<Value> = (0..9).map(|i| node(&format!("n{i}"), 1, json!({}))).collect();
        let waits = json!({"ID": "w", "Spec": {"Resources": {"Reservations": {"NanoCPUs": 2_500_000_000_u64}}}});
        let lines = shortcomings(&waits, &json!({}), Swarm { nodes: &nodes, tasks: &[] }, &Names::default());
        assert_eq!(lines, ["    n0, n1, n2, n3, n4 and 4 more: needs 2.5 CPUs, 2 of 2 not reserved"]);
    }

    #[test]
    fn ports_platforms_and_drivers_are_compared() {
        let port = json!({"PublishedPort": 80, "Protocol": "tcp", "PublishMode": "host"});
        let service = json!({"Endpoint": {"Ports": [port]}});
        let other = json!({"ID": "o", "ServiceID": "proxy", "Slot": 1, "NodeID": "a",
                           "Status": {"State": "running", "PortStatus": {"Ports": [port]}}});
        let waits = json!({"ID": "w", "ServiceID": "s", "Spec": {
            "Placement": {"Platforms": [{"OS": "linux", "Architecture": "arm64"}], "MaxReplicas": 1},
            "ContainerSpec": {"Mounts": [{"VolumeOptions": {"DriverConfig": {"Name": "nfs"}}}]},
        }});
        let nodes = [node("a", 1, json!({}))];
        let lines = shortcomings(&waits, &service, Swarm { nodes: &nodes, tasks: &[other] }, &Names::default());
        let expected =
            "    a: has no volume driver nfs; the image does not support linux/amd64; port 80/tcp is used by proxy.1";
        assert_eq!(lines, [expected]);
    }
}
