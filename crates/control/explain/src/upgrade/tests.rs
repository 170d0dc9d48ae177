//! Tests of the report, with objects as the previous release shows them.

use serde_json::json;

use super::*;

/// End of the rows of the documentation that the dry run checks.
const MARK: &str = " ✓ |";

struct Fixture {
    swarm: Value,
    nodes: Vec<Value>,
    services: Vec<Value>,
    tasks: Vec<Value>,
    hosts: Vec<HostView>,
}

fn node(address: &str, architecture: &str, version: &str) -> Value {
    let description = json!({"Platform": {"Architecture": architecture}, "Engine": {"EngineVersion": version}});
    json!({"Status": {"Addr": address}, "Description": description})
}

/// Returns a service that no change concerns, with the values at some paths of its spec replaced.
fn service(name: &str, values: &[(&str, Value)]) -> Value {
    let task = json!({
        "RestartPolicy": {"Condition": "any", "MaxAttempts": 0}, "Networks": [{"Target": "open"}], "Resources": {"Reservations": {}},
        "LogDriver": {"Name": "json-file", "Options": {"max-size": "1m"}},
    });
    let mut spec = json!({
        "Name": name, "Labels": {"com.docker.stack.namespace": "shop"}, "Mode": {"Replicated": {"Replicas": 1}},
        "UpdateConfig": {"Order": "start-first"}, "TaskTemplate": task,
    });
    for (path, value) in values {
        *path.split('/').fold(&mut spec, |parent, key| &mut parent[key]) = value.clone();
    }
    json!({"ID": name, "Spec": spec, "PreviousSpec": {}})
}

impl Fixture {
    fn new(services: Vec<Value>) -> Self {
        let nodes = ["10.0.0.1", "10.0.0.2"].map(|address| node(address, "x86_64", PREVIOUS.version));
        Self { swarm: json!({}), nodes: nodes.into(), services, tasks: Vec::new(), hosts: Vec::new() }
    }

    fn report(&self) -> String {
        let networks = [json!({"Id": "open"}), json!({"Id": "closed", "Internal": true})];
        let Self { swarm, nodes, services, tasks, hosts } = self;
        report(&SwarmObjects { swarm, nodes, services, tasks, networks: &networks, hosts })
    }

    /// Returns the services that are named below the change with these words.
    fn named(&self, words: &str) -> String {
        let report = self.report();
        let line = report.lines().skip_while(|line| !line.contains(words)).nth(1);
        line.and_then(|line| line.strip_prefix("    Services: ")).unwrap_or_default().to_owned()
    }
}

type Values<'a> = &'a [(&'a str, Value)];

/// Checks that a change names a service with the values `concerned`, but neither an ordinary one, nor one that also has a `remedy`.
#[track_caller]
fn assert_names(words: &str, concerned: Values<'_>, remedies: Values<'_>) {
    let mut services = vec![service("plain", &[]), service("concerned", concerned)];
    services.extend(remedies.iter().map(|remedy| service(remedy.0, &[concerned, std::slice::from_ref(remedy)].concat())));
    assert_eq!(Fixture::new(services).named(words), "concerned");
}

#[test]
fn table_agrees_with_the_documentation() {
    // Removes the targets of links, and their brackets.
    let plain = |row: &str| {
        let mut parts = row.split("](");
        let first = parts.next().unwrap_or_default();
        parts.fold(first.to_owned(), |all, part| all + part.split_once(')').unwrap().1).replace('[', "")
    };
    let page = include_str!("../../../../../docs/reference/changes.md");
    let documented: BTreeSet<String> = page.lines().filter_map(|row| row.strip_suffix(MARK)).map(plain).collect();
    let checked: BTreeSet<String> = CHANGES.iter().map(|change| format!("| {} | {} |", change.effect, change.advice)).collect();
    assert_eq!(Vec::from_iter(documented.symmetric_difference(&checked)), Vec::<&String>::new());
    assert!(page.starts_with(&format!("# Changes from {} to {VERSION}\n", PREVIOUS.version)));
}

#[test]
fn swarm_that_nothing_concerns_gets_only_the_limits_of_the_check() {
    let fixture = Fixture::new(vec![service("web", &[("Labels", json!({}))])]);
    assert_eq!(fixture.report(), format!("No known change concerns the nodes and services of this swarm.\n\n{NOT_CHECKED}"));
}

#[test]
fn change_of_all_services_is_reported_once() {
    let report = Fixture::new(["a", "b"].map(|name| service(name, &[("TaskTemplate/LogDriver", Value::Null)])).into()).report();
    assert_eq!(
        ["100 MiB", "need a manager with", "Services:"].map(|words| report.matches(words).count()),
        [1, 1, 0],
        "{report}"
    );
}

#[test]
fn encryption_needs_two_nodes_and_a_public_address_or_the_label() {
    let encrypts = |addresses: &[&str], setting: Value| {
        let nodes = addresses.iter().map(|address| node(address, "x86_64", PREVIOUS.version)).collect();
        let swarm = json!({"Spec": {"Labels": {"skep.encryption": setting}}});
        Fixture { nodes, swarm, ..Fixture::new(Vec::new()) }.report().contains("UDP 4790")
    };
    assert!(encrypts(&["10.0.0.1", "203.0.113.1"], Value::Null) && encrypts(&["10.0.0.1"], json!("always")));
    assert!(!encrypts(&["10.0.0.1", "100.64.0.1"], Value::Null) && !encrypts(&["203.0.113.1"], Value::Null));
    assert!(!encrypts(&["10.0.0.1", "203.0.113.1"], json!("never")));
}

#[test]
fn changes_of_tasks_name_their_services() {
    let networks = "TaskTemplate/Networks";
    let ports = "EndpointSpec/Ports";
    let remedies = [(networks, json!([{"Target": "open"}])), (ports, json!([{"PublishMode": "host"}]))];
    assert_names("default bridge", &[(networks, Value::Null), (ports, json!([{"PublishMode": "ingress"}]))], &remedies);
    assert_names("default bridge", &[(networks, Value::Null), ("Labels/skep.host", json!("a.test"))], &[]);
    assert_names("restart attempts", &[("TaskTemplate/RestartPolicy/MaxAttempts", json!(3))], &[]);
    let condition = "TaskTemplate/RestartPolicy/Condition";
    assert_names("ends with its host", &[(condition, json!("on-failure"))], &[]);
    assert_names("ends with its host", &[("Mode", json!({"ReplicatedJob": {}}))], &[(condition, json!("none"))]);
    let health = |command: &str| ("TaskTemplate/ContainerSpec/Healthcheck/Test", json!(["CMD-SHELL", command]));
    assert_names("in the background", &[health("(warm &); true")], &[health("wget 'a?b&c' 2>&1 && true")]);
    assert_names("in the background", &[("Labels/skep.volume.before", json!("nohup flush"))], &[]);
    let hook = ("TaskTemplate/ContainerSpec/HostConfig/PreStop", json!([{"Privileged": true}]));
    assert_names("seccomp", &[hook], &[("TaskTemplate/ContainerSpec/HostConfig/Privileged", json!(true))]);
    assert_names("500 ms", &[("Labels/skep.volume.copies", json!("2"))], &[("Labels/skep.volume.freeze", json!("1s"))]);
    let overlap = "Labels/skep.schedule.overlap";
    assert_names("three runs", &[(overlap, json!("Replace"))], &[(overlap, json!("skip"))]);
}

#[test]
fn changes_of_deploys_name_the_services_of_stacks() {
    let ports = "EndpointSpec/Ports";
    let mounts = "TaskTemplate/ContainerSpec/Mounts";
    let obstacles = [
        ("Labels", json!({})),
        ("TaskTemplate/ContainerSpec/Labels/com.skep.compose", json!("true")),
        ("Mode", json!({"ReplicatedJob": {}})),
        (ports, json!([{}])),
        ("Labels/skep.host", json!("a.test")),
        ("TaskTemplate/RestartPolicy/Condition", json!("none")),
        (mounts, json!([{"Type": "volume"}])),
        ("Mode", json!({"Global": {}})),
        ("TaskTemplate/Networks", json!([{"Target": skep_types::NetworkId::HOST}])),
        ("TaskTemplate/ContainerSpec/HostConfig/Devices", json!([{}])),
        ("TaskTemplate/Placement/MaxReplicas", json!(1)),
        ("TaskTemplate/Resources/Reservations/NanoCPUs", json!(1)),
        ("Labels/skep.group", json!("web")),
    ];
    let reader = [("UpdateConfig/Order", json!("stop-first")), (mounts, json!([{"Type": "bind", "ReadOnly": true}]))];
    assert_names("new tasks first", &reader, &obstacles);
    assert_names("is its end", &[("TaskTemplate/RestartPolicy", Value::Null)], &obstacles[..6]);
    let networks = |ids: &[&str]| ("TaskTemplate/Networks", ids.iter().map(|id| json!({"Target": id})).collect());
    let remedies = [networks(&["closed", "open"]), networks(&[]), (ports, Value::Null)];
    assert_names("only `internal`", &[(ports, json!([{}])), networks(&["closed"])], &remedies);
    let volume = |options: &str| (mounts, json!([{"VolumeOptions": {"DriverConfig": {"Options": {"o": options}}}}]));
    assert_names("`o: bind`", &[volume("ro,bind")], &[volume("addr=bind.test")]);
    let address = |address: &str| (ports, json!([{"HostIP": address}]));
    let remedies = [address("127.0.0.1"), ("Mode/Replicated/Replicas", json!(2)), ("Labels/skep.scale.max", json!("2"))];
    assert_names("whose address", &[address("10.0.0.2")], &remedies);
    assert_names("A preview", &[("Labels/skep.expires", json!("2030-01-01T00:00:00Z"))], &[]);
}

#[test]
fn platforms_matter_in_a_mixed_swarm() {
    let global = |name: &str, architectures: &[&str]| {
        let platforms = architectures.iter().map(|name| json!({"Architecture": name})).collect();
        service(name, &[("Mode", json!({"Global": {}})), ("TaskTemplate/Placement/Platforms", platforms)])
    };
    let mut fixture = Fixture::new(vec![global("one", &["amd64"]), global("both", &["amd64", "arm64"]), global("any", &[])]);
    assert!(!fixture.report().contains("platform"));
    fixture.nodes.push(node("10.0.0.3", "aarch64", PREVIOUS.version));
    assert!(fixture.report().contains("builds for all platforms"));
    assert_eq!(fixture.named("node.platform.arch"), "one");
}

#[test]
fn name_is_shared_only_by_stacks_on_one_network() {
    let db = |stack: &str, network: &str, alias: &str| {
        let networks = json!([{"Target": network, "Aliases": [alias]}]);
        service(stack, &[("Labels/com.docker.stack.namespace", json!(stack)), ("TaskTemplate/Networks", networks)])
    };
    let mut services = vec![db("b", "open", "db"), db("a", "open", "db"), db("c", "closed", "db"), db("d", "open", "cache")];
    assert_eq!(Fixture::new(services.clone()).named("several stacks share"), "a, b");
    services.push(db("a", "open", "site"));
    services[4]["Spec"]["Name"] = json!("caller");
    assert_eq!(Fixture::new(services).named("several stacks share"), "a, b, caller");
}

#[test]
fn tasks_with_old_ports_are_found_unless_an_update_runs() {
    let port = |number: Value| json!([{"PublishMode": "host", "Protocol": "tcp", "TargetPort": 80, "PublishedPort": number}]);
    let specs = [
        ("changed", port(json!(81))),
        ("updating", port(json!(81))),
        ("removed", Value::Null),
        ("same", port(json!(80))),
        ("chosen", port(Value::Null)),
    ];
    let mut fixture =
        Fixture::new(specs.iter().map(|(name, ports)| service(name, &[("EndpointSpec/Ports", ports.clone())])).collect());
    fixture.services[1]["UpdateStatus"] = json!({"State": "updating"});
    let status = json!({"State": "running", "PortStatus": {"Ports": port(json!(80))}});
    fixture.tasks = specs.iter().map(|(name, _)| json!({"ServiceID": name, "Status": status})).collect();
    assert_eq!(fixture.named("their old ports"), "changed, removed");
}

#[test]
fn faults_of_stored_labels_are_listed_once_and_as_plain_text() {
    let unknown = "unknown service label skep.hots: did you mean skep.host?";
    let mut fixture = Fixture::new(vec![
        service("a", &[("Labels/skep.hots", json!("x"))]),
        service("b", &[("Labels/skep.rebalance", json!("\x1b[2J"))]),
        service("c", &[("Labels/com.skep.shared-path", json!("/x"))]),
    ]);
    fixture.services[0]["InvalidLabels"] = json!([unknown]);
    let host =
        HostView { service: "d".into(), warnings: vec!["d: the next update will be rejected".into()], ..HostView::default() };
    fixture.hosts = vec![host.clone(), host];
    let report = fixture.report();
    let faults: Vec<&str> = report.lines().skip_while(|line| !line.starts_with("Stored")).skip(1).take(5).collect();
    let expected = [
        &format!("  - a: {unknown}"),
        "  - b: label skep.rebalance= [2J: the value must be on or off",
        "  - c: unknown service label \"com.skep.shared-path\": did you mean com.skep.shared-paths?",
        "  - d: the next update will be rejected",
        "",
    ];
    assert_eq!(faults, expected);
}

#[test]
fn upgraded_swarm_keeps_only_the_changes_that_wait_for_a_deploy() {
    let values = [("TaskTemplate/RestartPolicy", Value::Null), ("Labels/skep.volume.copies", json!("2"))];
    let mut fixture = Fixture::new(vec![service("db", &values)]);
    let named = |fixture: &Fixture| ["500 ms", "is its end"].map(|words| fixture.named(words));
    fixture.nodes[0] = node("10.0.0.1", "x86_64", VERSION);
    assert_eq!(named(&fixture), ["db", "db"]);
    fixture.nodes[1] = node("10.0.0.2", "x86_64", VERSION);
    assert_eq!(named(&fixture), ["", "db"]);
}
