//! Describes the losses of the swarm if one of its nodes failed.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_own_api::forecast::{Forecast, TaskEffect};
use skep_own_api::swarm::{LossProblem, NodeLoss};

use crate::protection::{no_standby, option};
use crate::{Names, slot_volumes, standby, text};

/// Managers that tolerate the loss of one.
const SAFE_MANAGERS: usize = 3;
/// Max nodes that a reason names. The others usually lack the same.
const MAX_REASONS: usize = 3;
/// Max volumes that a problem names.
const MAX_VOLUMES: usize = 5;

type ById<'a> = BTreeMap<&'a str, &'a Value>;

fn without_advice(kind: &str, service: &str, text: String) -> LossProblem {
    LossProblem { kind: kind.to_owned(), service: service.to_owned(), text, advice: String::new() }
}

/// Parts of the swarm that exist on a single node.
#[derive(Debug, Default)]
pub struct SoleNodes {
    /// Host name of the only node with the image of a service, by the ID of the service.
    pub images: BTreeMap<String, String>,
    /// ID of the only node that accepts requests for host names.
    pub entry: Option<String>,
    /// ID of the manager that forwards the packets between nodes behind routers.
    pub relay: Option<String>,
    /// Volumes that have neither a task nor a standby, by the ID of their node.
    pub volumes: BTreeMap<String, Vec<String>>,
    /// Names of the services with large writable layers, by the ID of their node.
    pub layers: BTreeMap<String, Vec<String>>,
}

/// Returns the consequences for each node in `forecasts`, which contains the response of `POST /skep/v1/forecast` to the failure of a
/// node, by the ID of the node. `nodes` and `services` are all nodes and services of the swarm.
#[must_use]
pub fn failures(
    nodes: &[Value],
    services: &[Value],
    forecasts: &BTreeMap<String, Forecast>,
    sole: &SoleNodes,
) -> Vec<NodeLoss> {
    let names = Names::new(services.iter().map(|s| (text(s, "/ID").to_owned(), text(s, "/Spec/Name").to_owned())), nodes);
    let by_id: ById<'_> = services.iter().map(|service| (text(service, "/ID"), service)).collect();
    let is_preview = |service: &&Value| service["Spec"]["Labels"][skep_options::EXPIRES].is_string();
    let previews: BTreeSet<&str> = services.iter().filter(is_preview).map(|service| text(service, "/Spec/Name")).collect();
    let loss = |node: &Value| {
        let id = text(node, "/ID");
        let forecast = forecasts.get(id)?;
        let hostname = text(node, "/Description/Hostname");
        let mut problems: Vec<LossProblem> = quorum(node, nodes).into_iter().collect();
        let ends_quorum = !problems.is_empty();
        if ends_quorum {
            problems.extend(standbys_without_quorum(id, services, &names));
            problems.extend((sole.relay.as_deref() == Some(id)).then(|| lost_relay(nodes)));
        }
        if sole.entry.as_deref() == Some(id) && nodes.len() > 1 {
            let text = "no host name answers: no other node accepts their requests".to_owned();
            problems.push(LossProblem { advice: "skep entry ls".to_owned(), ..without_advice("entry", "", text) });
        }
        problems.extend(lost_data(forecast, hostname, &names));
        problems.extend(sole.volumes.get(id).map(|volumes| lost_idle_volumes(volumes, hostname)));
        problems.extend(lost_bind_mounts(forecast, hostname, &by_id));
        problems.extend(lost_layers(forecast, hostname, sole.layers.get(id).map_or(&[], Vec::as_slice), &names));
        problems.extend(lost_images(forecast, hostname, sole, &names));
        problems.extend(waiting(forecast, (id, hostname), &by_id, &names));
        problems.extend(lost_backups(id, hostname, services));
        // `skep protect` leaves out previews, so they would be permanent problems that hide the real ones.
        problems.retain(|problem| !previews.contains(problem.service.as_str()));
        let failovers = if ends_quorum {
            Vec::new()
        } else {
            let saved: BTreeSet<&str> =
                forecast.moves.iter().filter(|row| row.fails_over).map(TaskEffect::service_id).collect();
            saved.into_iter().filter_map(|service| failover(by_id.get(service)?, id)).collect()
        };
        Some(NodeLoss { node_id: id.to_owned(), hostname: hostname.to_owned(), problems, failovers })
    };
    nodes.iter().filter_map(loss).collect()
}

fn is_behind_router(node: &Value) -> bool {
    node["Status"]["Router"].is_string()
}

/// Describes the loss of the relay, when no quorum is left to choose another one.
fn lost_relay(nodes: &[Value]) -> LossProblem {
    let count = nodes.iter().filter(|node| is_behind_router(node)).count();
    without_advice(
        "relay",
        "",
        format!("the {count} workers behind routers no longer reach each other: it forwards their packets"),
    )
}

/// Returns the problem that the managers lose their majority with this node.
fn quorum(node: &Value, nodes: &[Value]) -> Option<LossProblem> {
    let votes = |node: &&Value| node["ManagerStatus"].is_object() && node["Spec"]["Role"] != "observer";
    let is_reachable = |node: &&Value| votes(node) && text(node, "/ManagerStatus/Reachability") == "reachable";
    if !is_reachable(&node) {
        return None;
    }
    let managers = nodes.iter().filter(votes).count();
    let reachable = nodes.iter().filter(is_reachable).count();
    let needed = managers / 2 + 1;
    if reachable > needed {
        return None;
    }
    let reason = match (managers, reachable == managers) {
        (1, _) => "it is the only manager".to_owned(),
        (_, true) => format!("{} of {managers} managers would remain, and {needed} are needed", managers - 1),
        (_, false) => format!("{} of {managers} managers cannot be reached already", managers - reachable),
    };
    let is_spare = |node: &&Value| {
        text(node, "/Spec/Role") != "manager"
            && text(node, "/Status/State") == "ready"
            && text(node, "/Spec/Availability") == "active"
            && !is_behind_router(node)
    };
    let missing = SAFE_MANAGERS.saturating_sub(managers);
    let spare: Vec<&str> = nodes.iter().filter(is_spare).map(|n| text(n, "/Description/Hostname")).take(missing).collect();
    let advice = match missing {
        0 => String::new(),
        _ if spare.len() == missing => format!("skep node promote {}", spare.join(" ")),
        _ => "skep swarm join-token manager".to_owned(),
    };
    Some(LossProblem { advice, ..without_advice("quorum", "", format!("the swarm can no longer be changed: {reason}")) })
}

/// Returns the tasks with a standby that stop if the loss of this node also ends the quorum. A task runs only while the managers or its
/// standby renew its lease, and only the managers start a failover.
fn standbys_without_quorum(node: &str, services: &[Value], names: &Names) -> Vec<LossProblem> {
    let mut problems = Vec::new();
    for service in services {
        let name = text(service, "/Spec/Name");
        for standby in service["Standbys"].as_array().into_iter().flatten() {
            let (primary, keeper) = (text(standby, "/Primary"), text(standby, "/Node"));
            let effect = if keeper == node {
                format!("is frozen on {}: it loses its standby and the managers at once", names.node(primary))
            } else if primary == node {
                format!("stops: its standby on {} cannot take over without the managers", names.node(keeper))
            } else {
                continue;
            };
            problems.push(without_advice("standby", name, format!("{name}.{} {effect}", standby["Slot"])));
        }
    }
    problems
}

/// Returns the paths of its node in which a service keeps data.
fn written_paths(service: &Value) -> impl Iterator<Item = &str> {
    let mounts = service["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array().into_iter().flatten();
    let written =
        mounts.filter(|mount| mount["Type"] == "bind" && mount["ReadOnly"] != true).map(|mount| text(mount, "/Source"));
    written.filter(|source| !skep_types::path::is_system(std::path::Path::new(source)))
}

/// Returns the services that start on other nodes without the directories of this node to which they write.
fn lost_bind_mounts(forecast: &Forecast, hostname: &str, services: &ById<'_>) -> Vec<LossProblem> {
    let moved: BTreeSet<&str> = forecast.moves.iter().map(TaskEffect::service_id).collect();
    let mut problems = Vec::new();
    for service in moved.iter().filter_map(|id| services.get(*id)) {
        let name = text(service, "/Spec/Name");
        for source in written_paths(service) {
            let text = format!(
                "{name} starts elsewhere without its files in {source} of {hostname}, unless the nodes share that path"
            );
            problems.push(without_advice("data", name, text));
        }
    }
    problems
}

/// Returns the services that start on other nodes without their files.
fn lost_data(forecast: &Forecast, hostname: &str, names: &Names) -> Vec<LossProblem> {
    let mut volumes: BTreeMap<(&str, &str), ()> = BTreeMap::new();
    for row in &forecast.moves {
        for volume in &row.volumes {
            volumes.insert((names.service(row.service_id()), volume.as_str()), ());
        }
    }
    let problem = |(service, volume): &(&str, &str)| {
        let text = format!("{service} starts elsewhere without its data: volume {volume} is only on {hostname}");
        without_advice("data", service, text)
    };
    volumes.keys().map(problem).collect()
}

/// Returns the services that start on other nodes without a large writable layer.
fn lost_layers(forecast: &Forecast, hostname: &str, services: &[String], names: &Names) -> Vec<LossProblem> {
    let moves = |service: &&String| forecast.moves.iter().any(|row| names.service(row.service_id()) == *service);
    let problem = |service: &String| {
        let text =
            format!("{service} starts elsewhere without the many files that it has written outside of volumes on {hostname}");
        without_advice("data", service, text)
    };
    services.iter().filter(moves).map(problem).collect()
}

/// Describes the volumes of services that are stopped or removed.
fn lost_idle_volumes(volumes: &[String], hostname: &str) -> LossProblem {
    let named = volumes[..volumes.len().min(MAX_VOLUMES)].join(", ");
    let more = if volumes.len() > MAX_VOLUMES { format!(" and {} more", volumes.len() - MAX_VOLUMES) } else { String::new() };
    without_advice("data", "", format!("only {hostname} has volumes that no task uses now: {named}{more}"))
}

/// Returns the services whose tasks would move to nodes that cannot get the image.
fn lost_images(forecast: &Forecast, hostname: &str, sole: &SoleNodes, names: &Names) -> Vec<LossProblem> {
    let moved: BTreeSet<&str> = forecast.moves.iter().map(TaskEffect::service_id).collect();
    let problem = |id| {
        let service = names.service(id);
        without_advice("image", service, format!("{service} cannot start elsewhere: its image is only on {hostname}"))
    };
    moved.into_iter().filter(|id| sole.images.get(*id).is_some_and(|holder| holder == hostname)).map(problem).collect()
}

/// Returns the services whose backups are all on this node.
fn lost_backups(node: &str, hostname: &str, services: &[Value]) -> Vec<LossProblem> {
    let problem = |service: &Value| {
        let keeper =
            service["Spec"]["Labels"][skep_options::backup::TO].as_str()?.trim().strip_prefix(skep_types::backup::NODE)?;
        let name = text(service, "/Spec/Name");
        let text = format!("{name} can be neither backed up nor restored: all its backups are on {hostname}");
        [node, hostname].contains(&keeper).then(|| without_advice("backups", name, text))
    };
    services.iter().filter_map(problem).collect()
}

/// Describes the changes that a service loses when its standby takes over from this node.
fn failover(service: &Value, node: &str) -> Option<String> {
    if standby::protected(service, node) == 0 {
        return None;
    }
    let mut own = standby::rows(service, "Standbys").filter(|row| row["Primary"] == node);
    if let Some(age) = own.find_map(|row| row["OlderThan"].as_str()) {
        return Some(format!(
            "{} fails over, and loses over {age} of changes: its standby is late",
            text(service, "/Spec/Name")
        ));
    }
    let labels = serde_json::from_value(service["Spec"]["Labels"].clone()).ok()?;
    let loss = skep_options::standby::interval(&labels);
    Some(format!(
        "{} fails over, and loses up to {} of changes",
        text(service, "/Spec/Name"),
        skep_options::standby::span(loss)
    ))
}

/// Returns the services of which tasks would wait for a node.
fn waiting(forecast: &Forecast, (node, hostname): (&str, &str), services: &ById<'_>, names: &Names) -> Vec<LossProblem> {
    let mut waiting: BTreeMap<&str, (usize, &str)> = BTreeMap::new();
    for row in &forecast.waits {
        waiting.entry(row.service_id()).or_insert((0, row.reason.as_deref().unwrap_or_default())).0 += 1;
    }
    let problem = |(id, (count, reason)): (&&str, &(usize, &str))| {
        let service = services.get(*id).copied();
        let replicas = service.and_then(|service| service["Spec"]["Mode"]["Replicated"]["Replicas"].as_u64());
        let tasks = match replicas {
            Some(1) => String::new(),
            Some(all) => format!(" ({count} of {all} tasks)"),
            None => format!(" ({count} tasks)"),
        };
        let paths: Vec<&str> = service.into_iter().flat_map(written_paths).collect();
        let constraints = service.and_then(|service| service["Spec"]["TaskTemplate"]["Placement"]["Constraints"].as_array());
        let cause = if !paths.is_empty()
            && constraints.is_some_and(|all| all.contains(&skep_types::spec::Placement::tie_to(node).into()))
        {
            format!("its files in {} are only on {hostname}, and cannot move", paths.join(", "))
        } else if let Some(service) = service.filter(|service| crate::has_own_volume(&service["Spec"]))
            && forecast.waits.iter().any(|row| row.service_id() == *id && row.needs_files)
        {
            let lack = no_standby(service).map(|cause| format!("It gets no standby: {cause}"));
            let remedy = match option(service, skep_options::standby::COPIES).map(str::trim) {
                None => lack.as_deref().unwrap_or("For a standby, add the label skep.volume.copies: 2, or run skep protect"),
                Some("1") => "For a standby, add the label skep.volume.copies: 2",
                _ if standby::protected(service, node) > 0 => "The node of its standby could not run it",
                _ if service["Standbys"].is_null() => "It has no standby yet, which needs a second node that can run it",
                _ => "Its standby is not up to date",
            };
            let of_slot = |row: &TaskEffect| slot_volumes(&service["Spec"]["TaskTemplate"], id, names.service(id), row.slot);
            let mut volumes: Vec<String> =
                forecast.waits.iter().filter(|row| row.service_id() == *id).flat_map(of_slot).collect();
            let mut seen = BTreeSet::new();
            volumes.retain(|name| seen.insert(name.clone()));
            format!("only {hostname} has its volume {}. {remedy}", volumes.join(", "))
        } else {
            other_nodes(reason, hostname)
        };
        let text = format!("{}{tasks} waits: {cause}", names.service(id));
        without_advice("waits", names.service(id), text)
    };
    waiting.iter().map(problem).collect()
}

/// Returns what the other nodes lack. `reason` has the form `node1: …; node2: …`.
fn other_nodes(reason: &str, hostname: &str) -> String {
    let is_other = |part: &&str| part.strip_prefix(hostname).is_none_or(|rest| !rest.starts_with(':'));
    let others: Vec<&str> = reason.split("; ").filter(is_other).collect();
    match others.len() {
        0 => "there is no other node".to_owned(),
        count if count > MAX_REASONS => {
            format!("{}; and {} more nodes", others[..MAX_REASONS].join("; "), count - MAX_REASONS)
        }
        _ => others.join("; "),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(name: &str, role: &str, reachability: &str) -> Value {
        let mut node = json!({
            "ID": name, "Spec": {"Role": role, "Availability": "active"}, "Status": {"State": "ready"},
            "Description": {"Hostname": name},
        });
        if role == "manager" {
            node["ManagerStatus"] = json!({"Reachability": reachability});
        }
        node
    }

    fn texts(nodes: &[Value], services: &[Value], forecast: &Value) -> Vec<String> {
        let forecasts = BTreeMap::from([("a".to_owned(), serde_json::from_value(forecast.clone()).unwrap())]);
        let losses = failures(nodes, services, &forecasts, &SoleNodes::default());
        assert_eq!(losses.len(), 1);
        losses[0].problems.iter().map(|p| format!("{} → {}", p.text, p.advice)).collect()
    }

    #[test]
    fn managers_without_a_spare_are_named_with_the_cure() {
        let (up, down) = ("reachable", "unreachable");
        let manager = |name: &str| node(name, "manager", up);
        let worker = |name: &str| node(name, "worker", "");
        for (nodes, expected) in [
            (vec![manager("a")], "it is the only manager → skep swarm join-token manager"),
            (vec![manager("a"), worker("b"), worker("c"), worker("d")], "it is the only manager → skep node promote b c"),
            (
                vec![manager("a"), manager("b"), worker("c")],
                "1 of 2 managers would remain, and 2 are needed → skep node promote c",
            ),
            (vec![manager("a"), manager("b"), node("c", "manager", down)], "1 of 3 managers cannot be reached already → "),
            (vec![manager("a"), manager("b"), manager("c")], ""),
            (vec![worker("a"), manager("b")], ""),
        ] {
            let expected: Vec<String> = Some(expected)
                .filter(|e| !e.is_empty())
                .map(|e| format!("the swarm can no longer be changed: {e}"))
                .into_iter()
                .collect();
            assert_eq!(texts(&nodes, &[], &json!({})), expected);
        }
    }

    #[test]
    fn services_that_lose_data_or_wait_are_named() {
        let nodes = [node("a", "worker", ""), node("b", "worker", "")];
        let service = |name: &str, replicas: u64| json!({"ID": name, "Spec": {"Name": name, "Mode": {"Replicated": {"Replicas": replicas}}}});
        let services = [service("db", 1), service("api", 3), service("one", 1)];
        let forecast = json!({
            "Moves": [
                {"Service": "db", "From": "a", "To": "b", "Volumes": ["pg"]},
                {"Service": "api", "From": "a", "To": "b"},
            ],
            "Waits": [
                {"Service": "api", "From": "a", "Reason": "a: down; b: needs 3 GiB of memory"},
                {"Service": "one", "From": "a", "Reason": "a: down"},
            ],
        });
        assert_eq!(
            texts(&nodes, &services, &forecast),
            [
                "db starts elsewhere without its data: volume pg is only on a → ",
                "api (1 of 3 tasks) waits: b: needs 3 GiB of memory → ",
                "one waits: there is no other node → ",
            ]
        );
    }

    #[test]
    fn volume_of_a_slot_is_named_without_its_placeholder() {
        let nodes = [node("a", "worker", ""), node("b", "worker", "")];
        let task = json!({"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": "pg-{{.Task.Slot}}"}]}});
        let services = [json!({"ID": "db", "Spec": {"Name": "db", "TaskTemplate": task}})];
        let found = texts(&nodes, &services, &json!({"Waits": [{"Service": "db", "Slot": 2, "NeedsFiles": true}]}));
        assert!(found[0].contains("only a has its volume pg-2. "), "{found:?}");
    }

    #[test]
    fn preview_is_no_loss() {
        let nodes = [node("a", "worker", ""), node("b", "worker", "")];
        let service = |name: &str, labels: Value| json!({"ID": name, "Spec": {"Name": name, "Labels": labels}});
        let services = [service("db", json!({})), service("pr", json!({"skep.expires": "2030-01-01T00:00:00Z"}))];
        let rows = ["db", "pr"].map(|name| json!({"Service": name, "From": "a", "Volumes": ["pg"], "Reason": "a: down"}));
        assert_eq!(
            texts(&nodes, &services, &json!({"Moves": rows, "Waits": rows})),
            [
                "db starts elsewhere without its data: volume pg is only on a → ",
                "db (1 tasks) waits: there is no other node → "
            ]
        );
    }

    #[test]
    fn writable_bind_mounts_of_moving_services_are_named() {
        let nodes = [node("a", "worker", ""), node("b", "worker", "")];
        let bind = |source: &str, read_only: bool| json!({"Type": "bind", "Source": source, "ReadOnly": read_only});
        let mounts = vec![bind("/srv/pg", false), bind("/srv/conf", true), bind("/var/run/docker.sock", false)];
        let service = |name: &str| json!({"ID": name, "Spec": {"Name": name, "TaskTemplate": {"ContainerSpec": {"Mounts": mounts.clone()}}}});
        let forecast = json!({"Moves": [{"Service": "db", "From": "a", "To": "b"}, {"Service": "db", "From": "a", "To": "b"}]});
        assert_eq!(
            texts(&nodes, &[service("db"), service("elsewhere")], &forecast),
            ["db starts elsewhere without its files in /srv/pg of a, unless the nodes share that path → "]
        );
    }

    #[test]
    fn large_layers_of_moving_services_are_named() {
        let nodes = [node("a", "worker", ""), node("b", "worker", "")];
        let services = ["db", "web"].map(|name| json!({"ID": name, "Spec": {"Name": name}}));
        let moves = json!({"Moves": [{"Service": "db", "From": "a", "To": "b"}, {"Service": "web", "From": "a", "To": "b"}]});
        let forecasts = BTreeMap::from([("a".to_owned(), serde_json::from_value(moves).unwrap())]);
        let layers = BTreeMap::from([("a".to_owned(), vec!["db".to_owned(), "removed".to_owned()])]);
        let losses = failures(&nodes, &services, &forecasts, &SoleNodes { layers, ..SoleNodes::default() });
        let texts: Vec<&str> = losses[0].problems.iter().map(|problem| problem.text.as_str()).collect();
        assert_eq!(texts, ["db starts elsewhere without the many files that it has written outside of volumes on a"]);
    }

    #[test]
    fn standby_does_not_help_if_its_loss_ends_the_quorum() {
        let service = |primary: &str, keeper: &str| json!({"ID": "db", "Spec": {"Name": "db"}, "Standbys": [{"Slot": 1, "Primary": primary, "Node": keeper, "State": "current"}]});
        let one = [node("a", "manager", "reachable"), node("b", "worker", ""), node("c", "worker", "")];
        let after_quorum = |service: Value| texts(&one, &[service], &json!({}))[1..].to_vec();
        assert_eq!(after_quorum(service("b", "a")), ["db.1 is frozen on b: it loses its standby and the managers at once → "]);
        assert_eq!(after_quorum(service("a", "b")), ["db.1 stops: its standby on b cannot take over without the managers → "]);
        assert_eq!(after_quorum(service("b", "c")), [""; 0]);
        let three = ["a", "b", "c"].map(|name| node(name, "manager", "reachable"));
        assert_eq!(texts(&three, &[service("b", "a")], &json!({})), [""; 0]);
    }

    #[test]
    fn workers_behind_routers_are_no_spare_managers_and_need_their_relay() {
        let mut nodes = [node("a", "manager", "reachable"), node("b", "worker", ""), node("c", "worker", "")];
        nodes[1..].iter_mut().for_each(|node| node["Status"]["Router"] = "203.0.113.9".into());
        let forecasts = serde_json::from_value(json!({"a": {}})).unwrap();
        let losses = failures(&nodes, &[], &forecasts, &SoleNodes { relay: Some("a".to_owned()), ..SoleNodes::default() });
        let problems: Vec<_> = losses[0].problems.iter().map(|problem| (&*problem.kind, &*problem.advice)).collect();
        assert_eq!(problems, [("quorum", "skep swarm join-token manager"), ("relay", "")]);
    }

    #[test]
    fn only_image_and_only_entry_are_named() {
        let nodes = [node("a", "worker", ""), node("b", "worker", "")];
        let services = ["web", "api", "copied"].map(|name| json!({"ID": name, "Spec": {"Name": name}}));
        let moves = ["web", "web", "api", "copied"].map(|name| json!({"Service": name, "From": "a", "To": "b"}));
        let forecasts = serde_json::from_value(json!({"a": {"Moves": moves}, "b": {}})).unwrap();
        let images = [("web", "a"), ("api", "b")].map(|(service, node)| (service.to_owned(), node.to_owned())).into();
        let losses =
            failures(&nodes, &services, &forecasts, &SoleNodes { images, entry: Some("b".to_owned()), ..SoleNodes::default() });
        let texts = |loss: &NodeLoss| loss.problems.iter().map(|problem| problem.text.clone()).collect::<Vec<_>>();
        assert_eq!(texts(&losses[0]), ["web cannot start elsewhere: its image is only on a"]);
        assert_eq!(texts(&losses[1]), ["no host name answers: no other node accepts their requests"]);
    }

    #[test]
    fn long_reasons_are_cut() {
        let reason = "ab: down; a: x; b: x; c: x; d: x; e: x";
        assert_eq!(other_nodes(reason, "ab"), "a: x; b: x; c: x; and 2 more nodes");
    }
}
