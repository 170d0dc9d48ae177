//! Describes the losses of the swarm if one of its nodes failed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_own_api::forecast::{Forecast, TaskEffect};
use skep_own_api::swarm::{LossProblem, NodeLoss};
use skep_plan::status::{Problem, Reason, StandbyRequest};
use skep_types::NodeId;
use skep_types::control::NodeView;
use skep_types::object::{Node, Service};
use skep_types::spec::{MountKind, Placement, Role, ServiceMode};
use skep_types::standby::Standby;
use skep_types::volume::on_node;

use crate::fit::is_open;
use crate::volumes::slot_volumes;
use crate::{Swarm, listed};

/// Managers that tolerate the loss of one.
const SAFE_MANAGERS: usize = 3;
/// Max nodes that a reason names. The others usually lack the same.
const MAX_REASONS: usize = 3;

/// Services by their IDs, as forecasts name them.
type ById<'a> = BTreeMap<String, &'a Service>;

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
/// node, by the ID of the node. `services` are all services of the swarm.
#[must_use]
pub fn failures(
    swarm: &Swarm<'_>,
    services: &[Arc<Service>],
    forecasts: &BTreeMap<String, Forecast>,
    sole: &SoleNodes,
) -> Vec<NodeLoss> {
    let by_id: ById<'_> = services.iter().map(|service| (service.id.to_string(), &**service)).collect();
    let previews = services.iter().filter(|service| service.spec.labels.contains_key(skep_options::EXPIRES));
    let previews: BTreeSet<&str> = previews.map(|service| service.spec.name.as_str()).collect();
    let loss = |view: &NodeView| {
        let (node, id) = (&*view.node, view.node.id.to_string());
        let forecast = forecasts.get(&id)?;
        let hostname = node.description.hostname.as_str();
        let moved = services_of(forecast.moves.iter(), &by_id);
        let mut problems: Vec<LossProblem> = quorum(view, swarm).into_iter().collect();
        let ends_quorum = !problems.is_empty();
        if ends_quorum {
            problems.extend(standbys_without_quorum(node.id, swarm));
            problems.extend((sole.relay.as_ref() == Some(&id)).then(|| lost_relay(swarm)));
        }
        if sole.entry.as_ref() == Some(&id) && swarm.views.len() > 1 {
            let text = "no host name answers: no other node accepts their requests".to_owned();
            problems.push(LossProblem { advice: "skep entry ls".to_owned(), ..without_advice("entry", "", text) });
        }
        problems.extend(lost_data(forecast, hostname, &by_id));
        let idle =
            sole.volumes.get(&id).map(|names| format!("only {hostname} has volumes that no task uses now: {}", listed(names)));
        problems.extend(idle.map(|text| without_advice("data", "", text)));
        problems.extend(lost_bind_mounts(&moved, hostname));
        problems.extend(lost_layers(&moved, hostname, sole.layers.get(&id).map_or(&[], Vec::as_slice)));
        problems.extend(lost_images(&moved, hostname, sole));
        problems
            .extend(services_of(forecast.waits.iter(), &by_id).iter().map(|service| waiting(service, forecast, node, swarm)));
        problems.extend(lost_backups(node, swarm));
        // `skep protect` leaves out previews, so they would be permanent problems that hide the real ones.
        problems.retain(|problem| !previews.contains(problem.service.as_str()));
        let failovers = if ends_quorum {
            Vec::new()
        } else {
            let saved = services_of(forecast.moves.iter().filter(|row| row.fails_over), &by_id);
            saved.iter().filter_map(|service| failover(service, node.id, swarm)).collect()
        };
        Some(NodeLoss { node_id: id, hostname: hostname.to_owned(), problems, failovers })
    };
    swarm.views.iter().filter_map(loss).collect()
}

/// Returns the services in some rows of a forecast, each once.
fn services_of<'a, 'b>(rows: impl Iterator<Item = &'b TaskEffect>, services: &ById<'a>) -> Vec<&'a Service> {
    let ids: BTreeSet<&str> = rows.map(TaskEffect::service_id).collect();
    ids.into_iter().filter_map(|id| services.get(id).copied()).collect()
}

/// Describes the loss of the relay, when no quorum is left to choose another one.
fn lost_relay(swarm: &Swarm<'_>) -> LossProblem {
    let count = swarm.nodes().filter(|node| node.underlay.is_behind_router).count();
    without_advice(
        "relay",
        "",
        format!("the {count} workers behind routers no longer reach each other: it forwards their packets"),
    )
}

/// Returns the problem that the managers lose their majority with this node.
fn quorum(lost: &NodeView, swarm: &Swarm<'_>) -> Option<LossProblem> {
    let votes = |view: &&NodeView| view.node.manager.is_some() && view.health.is_some() && !view.node.spec.is_observer();
    let is_reachable = |view: &&NodeView| votes(view) && view.health.is_some_and(|health| health.reachable);
    if !is_reachable(&lost) {
        return None;
    }
    let managers = swarm.views.iter().filter(votes).count();
    let reachable = swarm.views.iter().filter(is_reachable).count();
    let needed = managers / 2 + 1;
    if reachable > needed {
        return None;
    }
    let reason = match (managers, reachable == managers) {
        (1, _) => "it is the only manager".to_owned(),
        (_, true) => format!("{} of {managers} managers would remain, and {needed} are needed", managers - 1),
        (_, false) => format!("{} of {managers} managers cannot be reached already", managers - reachable),
    };
    let is_spare = |node: &&Node| {
        (node.spec.role == Role::Worker || node.spec.observer) && is_open(node) && !node.underlay.is_behind_router
    };
    let missing = SAFE_MANAGERS.saturating_sub(managers);
    let spare: Vec<&str> =
        swarm.nodes().filter(is_spare).map(|node| node.description.hostname.as_str()).take(missing).collect();
    let advice = match missing {
        0 => String::new(),
        _ if spare.len() == missing => format!("skep node promote {}", spare.join(" ")),
        _ => "skep swarm join-token manager".to_owned(),
    };
    Some(LossProblem { advice, ..without_advice("quorum", "", format!("the swarm can no longer be changed: {reason}")) })
}

/// Returns the tasks with a standby that stop if the loss of this node also ends the quorum. A task runs only while the managers or its
/// standby renew its lease, and only the managers start a failover.
fn standbys_without_quorum(node: NodeId, swarm: &Swarm<'_>) -> Vec<LossProblem> {
    let mut problems = Vec::new();
    for service in swarm.data.services.values() {
        for standby in service.slots.iter().flat_map(|slot| &slot.standby).filter(|standby| !standby.is_manual) {
            let effect = if standby.node == node {
                format!("is frozen on {}: it loses its standby and the managers at once", swarm.name(standby.primary))
            } else if standby.primary == node {
                format!("stops: its standby on {} cannot take over without the managers", swarm.name(standby.node))
            } else {
                continue;
            };
            problems.push(without_advice("standby", &service.name, format!("{}.{} {effect}", service.name, standby.slot)));
        }
    }
    problems
}

/// Returns the paths of its node in which a service keeps data.
fn written_paths(service: &Service) -> impl Iterator<Item = &str> {
    let written = service.spec.task.container.written_mounts().filter(|mount| mount.kind == MountKind::Bind);
    written.map(|mount| mount.source.as_str()).filter(|source| !skep_types::path::is_system(std::path::Path::new(source)))
}

/// Returns the services that start on other nodes without the directories of this node to which they write.
fn lost_bind_mounts(moved: &[&Service], hostname: &str) -> Vec<LossProblem> {
    let mut problems = Vec::new();
    for service in moved {
        let name = &service.spec.name;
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
fn lost_data(forecast: &Forecast, hostname: &str, services: &ById<'_>) -> Vec<LossProblem> {
    let mut volumes: BTreeSet<(&str, &str)> = BTreeSet::new();
    for row in &forecast.moves {
        let name = services.get(row.service_id()).map_or(row.service_id(), |service| &service.spec.name);
        volumes.extend(row.volumes.iter().map(|volume| (name, volume.as_str())));
    }
    let problem = |(service, volume): (&str, &str)| {
        let text = format!("{service} starts elsewhere without its data: volume {volume} is only on {hostname}");
        without_advice("data", service, text)
    };
    volumes.into_iter().map(problem).collect()
}

/// Returns the services that start on other nodes without a large writable layer.
fn lost_layers(moved: &[&Service], hostname: &str, services: &[String]) -> Vec<LossProblem> {
    let problem = |service: &String| {
        let text =
            format!("{service} starts elsewhere without the many files that it has written outside of volumes on {hostname}");
        without_advice("data", service, text)
    };
    services.iter().filter(|name| moved.iter().any(|service| service.spec.name == **name)).map(problem).collect()
}

/// Returns the services whose tasks would move to nodes that cannot get the image.
fn lost_images(moved: &[&Service], hostname: &str, sole: &SoleNodes) -> Vec<LossProblem> {
    let lacking =
        moved.iter().filter(|service| sole.images.get(&service.id.to_string()).is_some_and(|holder| holder == hostname));
    let problem = |name: &String| {
        without_advice("image", name, format!("{name} cannot start elsewhere: its image is only on {hostname}"))
    };
    lacking.map(|service| problem(&service.spec.name)).collect()
}

/// Returns the services whose backups are all on this node.
fn lost_backups(node: &Node, swarm: &Swarm<'_>) -> Vec<LossProblem> {
    let all = swarm.data.services.values();
    let kept = all.filter(|service| service.backups.as_ref().is_some_and(|backups| backups.keeper == Some(node.id)));
    let hostname = &node.description.hostname;
    let text = |name: &str| format!("{name} can be neither backed up nor restored: all its backups are on {hostname}");
    kept.map(|service| without_advice("backups", &service.name, text(&service.name))).collect()
}

/// Returns the current standbys of a service's tasks on a node.
fn protected<'a>(service: &Service, node: NodeId, swarm: &Swarm<'a>) -> Vec<&'a Standby> {
    let current = swarm.status(service).slots.iter().filter(|slot| slot.is_current());
    current.flat_map(|slot| &slot.standby).filter(|standby| standby.primary == node && !standby.is_manual).collect()
}

/// Describes the changes that a service loses when its standby takes over from this node.
fn failover(service: &Service, node: NodeId, swarm: &Swarm<'_>) -> Option<String> {
    let StandbyRequest::Wanted(interval) = swarm.status(service).request else { return None };
    let (name, span) = (&service.spec.name, skep_options::standby::span);
    let standbys = protected(service, node, swarm);
    let keeps_data = standbys.iter().all(|standby| !standby.synchronous.is_empty() && standby.at_risk().next().is_none());
    Some(match standbys.iter().map(|standby| standby.late).max()? {
        _ if standbys.iter().all(|standby| standby.is_in_sync()) => format!("{name} fails over, and keeps every commit"),
        _ if keeps_data => {
            let volumes = Vec::from_iter(standbys.iter().flat_map(|standby| standby.synchronous.iter().cloned()));
            format!("{name} fails over, and keeps every commit in {}", listed(&volumes))
        }
        Some(age) => format!("{name} fails over, and loses over {} of changes: its standby is late", span(age)),
        None => format!("{name} fails over, and loses up to {} of changes", span(interval)),
    })
}

/// True if each task of a service has a volume whose name stands for the same files on every node.
fn has_own_volume(service: &Service) -> bool {
    let has_one_copy = skep_options::volume::has_one_copy(&service.spec);
    !service.spec.mode.is_global()
        && on_node(&service.spec.task.container).any(|name| has_one_copy || name.contains(".Task.Slot"))
}

/// Says why no standby takes over from a node.
fn without_standby(service: &Service, node: NodeId, swarm: &Swarm<'_>) -> String {
    let status = swarm.status(service);
    let needs_consent = |problem: &&Problem| problem.reason == Reason::StandbyPeriodic;
    let text = match status.request {
        StandbyRequest::Unset if let Some(cause) = &status.gaps.no_standby => return format!("It gets no standby: {cause}"),
        StandbyRequest::Unset => "For a standby, add the label skep.volume.copies: 2, or run skep protect",
        StandbyRequest::Declined => "For a standby, add the label skep.volume.copies: 2",
        _ if let Some(cause) = status.slots.iter().filter(|slot| slot.is_current()).find_map(|slot| slot.manual_cause()) => {
            return format!("Its standby takes over only with skep volume use: {cause}");
        }
        _ if let Some(problem) = status.slots.iter().flat_map(|slot| &slot.problems).find(needs_consent) => {
            return format!("It fails over after this step: {}", problem.remedy.as_deref().unwrap_or_default());
        }
        _ if !protected(service, node, swarm).is_empty() => "The node of its standby could not run it",
        _ if status.slots.iter().all(|slot| slot.standby.is_none()) => {
            "It has no standby yet, which needs a second node that can run it"
        }
        _ => "Its standby is not up to date",
    };
    text.to_owned()
}

/// Describes a service of which tasks would wait for a node.
fn waiting(service: &Service, forecast: &Forecast, node: &Node, swarm: &Swarm<'_>) -> LossProblem {
    let (id, spec, hostname) = (service.id.to_string(), &service.spec, &node.description.hostname);
    let rows: Vec<&TaskEffect> = forecast.waits.iter().filter(|row| row.service_id() == id).collect();
    let tasks = match spec.mode {
        ServiceMode::Replicated { replicas: 1 } => String::new(),
        ServiceMode::Replicated { replicas } => format!(" ({} of {replicas} tasks)", rows.len()),
        _ => format!(" ({} tasks)", rows.len()),
    };
    let paths: Vec<&str> = written_paths(service).collect();
    let cause = if !paths.is_empty() && spec.task.placement.constraints.contains(&Placement::tie_to(node.id)) {
        format!("its files in {} are only on {hostname}, and cannot move", paths.join(", "))
    } else if has_own_volume(service) && rows.iter().any(|row| row.needs_files) {
        let mut volumes: Vec<String> =
            rows.iter().flat_map(|row| slot_volumes(service, &spec.task.container, row.slot)).collect();
        let mut seen = BTreeSet::new();
        volumes.retain(|name| seen.insert(name.clone()));
        format!("only {hostname} has its volume {}. {}", volumes.join(", "), without_standby(service, node.id, swarm))
    } else {
        other_nodes(rows.first().and_then(|row| row.reason.as_deref()).unwrap_or_default(), hostname)
    };
    without_advice("waits", &spec.name, format!("{}{tasks} waits: {cause}", spec.name))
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
    use skep_plan::status::DataStatus;
    use skep_types::Time;
    use skep_types::spec::Mount;

    use super::*;
    use crate::standby::tests::{current, wanting};
    use crate::testing::*;

    fn row(service: &str, volumes: &[&str], reason: &str) -> TaskEffect {
        let volumes = volumes.iter().map(|name| (*name).to_owned()).collect();
        let (service, reason) = (Some(service_id(service).to_string()), Some(reason.to_owned()));
        TaskEffect { service, volumes, reason, ..TaskEffect::default() }
    }

    fn moving(services: &[&str]) -> Forecast {
        Forecast { moves: services.iter().map(|service| row(service, &[], "")).collect(), ..Forecast::default() }
    }

    fn id(node: &str) -> String {
        node_id(node).to_string()
    }

    /// Returns the problems if the node `a` fails.
    fn of_a(swarm: &Swarm<'_>, services: &[Service], forecast: Forecast, sole: &SoleNodes) -> Vec<LossProblem> {
        let services: Vec<_> = services.iter().cloned().map(Arc::new).collect();
        let mut losses = failures(swarm, &services, &[(id("a"), forecast)].into(), sole);
        assert_eq!(losses.len(), 1);
        losses.remove(0).problems
    }

    fn texts_in(nodes: &[NodeView], data: &DataStatus, services: &[Service], forecast: Forecast) -> Vec<String> {
        let problems = of_a(&Swarm::new(nodes, data, Time(1)), services, forecast, &SoleNodes::default());
        problems.iter().map(|problem| format!("{} → {}", problem.text, problem.advice)).collect()
    }

    fn texts(services: &[Service], forecast: Forecast) -> Vec<String> {
        texts_in(&[node("a"), node("b")], &DataStatus::default(), services, forecast)
    }

    #[test]
    fn managers_without_a_spare_are_named_with_the_cure() {
        let up = |name: &str| manager(name, true);
        for (nodes, expected) in [
            (vec![up("a")], "it is the only manager → skep swarm join-token manager"),
            (vec![up("a"), node("b"), node("c"), node("d")], "it is the only manager → skep node promote b c"),
            (vec![up("a"), up("b"), node("c")], "1 of 2 managers would remain, and 2 are needed → skep node promote c"),
            (vec![up("a"), up("b"), manager("c", false)], "1 of 3 managers cannot be reached already → "),
            (vec![up("a"), up("b"), up("c")], ""),
            (vec![node("a"), up("b")], ""),
        ] {
            let expected =
                Vec::from_iter((!expected.is_empty()).then(|| format!("the swarm can no longer be changed: {expected}")));
            assert_eq!(texts_in(&nodes, &DataStatus::default(), &[], Forecast::default()), expected);
        }
    }

    #[test]
    fn services_that_lose_data_or_wait_are_named() {
        let moves = vec![row("db", &["pg"], ""), row("api", &[], "")];
        let waits = vec![row("api", &[], "a: down; b: needs 3 GiB of memory"), row("one", &[], "a: down")];
        assert_eq!(
            texts(&[service("db", 1), service("api", 3), service("one", 1)], Forecast { moves, waits, ..Forecast::default() }),
            [
                "db starts elsewhere without its data: volume pg is only on a → ",
                "api (1 of 3 tasks) waits: b: needs 3 GiB of memory → ",
                "one waits: there is no other node → ",
            ]
        );
    }

    #[test]
    fn volume_of_a_slot_is_named_without_its_placeholder() {
        let mut db = service("db", 2);
        db.spec.task.container.mounts = vec![volume("pg-{{.Task.Slot}}")];
        let waits = vec![TaskEffect { slot: 2, needs_files: true, ..row("db", &[], "") }];
        let found = texts(&[db], Forecast { waits, ..Forecast::default() });
        assert!(found[0].contains("only a has its volume pg-2. "), "{found:?}");
    }

    #[test]
    fn preview_is_no_loss() {
        let mut preview = job("pr");
        preview.spec.labels = labels(&[(skep_options::EXPIRES, "2030-01-01T00:00:00Z")]);
        let rows = ["db", "pr"].map(|name| row(name, &["pg"], "a: down")).to_vec();
        assert_eq!(
            texts(&[job("db"), preview], Forecast { moves: rows.clone(), waits: rows, ..Forecast::default() }),
            [
                "db starts elsewhere without its data: volume pg is only on a → ",
                "db (1 tasks) waits: there is no other node → "
            ]
        );
    }

    #[test]
    fn writable_bind_mounts_of_moving_services_are_named() {
        let bind = |source: &str, read_only| Mount { kind: MountKind::Bind, read_only, ..volume(source) };
        let services = ["db", "elsewhere"].map(|name| {
            let mut service = service(name, 1);
            service.spec.task.container.mounts =
                vec![bind("/srv/pg", false), bind("/srv/conf", true), bind("/var/run/docker.sock", false)];
            service
        });
        assert_eq!(
            texts(&services, moving(&["db", "db"])),
            ["db starts elsewhere without its files in /srv/pg of a, unless the nodes share that path → "]
        );
    }

    #[test]
    fn large_layers_of_moving_services_are_named() {
        let sole =
            SoleNodes { layers: [(id("a"), vec!["db".to_owned(), "removed".to_owned()])].into(), ..SoleNodes::default() };
        let services = [service("db", 1), service("web", 1)];
        let problems = of_a(&swarm(&[node("a"), node("b")], Time(1)), &services, moving(&["db", "web"]), &sole);
        let texts: Vec<&str> = problems.iter().map(|problem| problem.text.as_str()).collect();
        assert_eq!(texts, ["db starts elsewhere without the many files that it has written outside of volumes on a"]);
    }

    #[test]
    fn standby_does_not_help_if_its_loss_ends_the_quorum() {
        let with = |nodes: &[NodeView], primary, keeper| {
            texts_in(nodes, &data("db", wanting(&[current(primary, keeper)])), &[service("db", 1)], Forecast::default())
        };
        let one = [manager("a", true), node("b"), node("c")];
        assert_eq!(with(&one, "b", "a")[1..], ["db.1 is frozen on b: it loses its standby and the managers at once → "]);
        assert_eq!(with(&one, "a", "b")[1..], ["db.1 stops: its standby on b cannot take over without the managers → "]);
        assert_eq!(with(&one, "b", "c")[1..], [""; 0]);
        assert_eq!(with(&["a", "b", "c"].map(|name| manager(name, true)), "b", "a"), [""; 0]);
    }

    #[test]
    fn workers_behind_routers_are_no_spare_managers_and_need_their_relay() {
        let behind = |name| node_with(name, |node| node.underlay.is_behind_router = true);
        let sole = SoleNodes { relay: Some(id("a")), ..SoleNodes::default() };
        let found = of_a(&swarm(&[manager("a", true), behind("b"), behind("c")], Time(1)), &[], Forecast::default(), &sole);
        let problems: Vec<_> = found.iter().map(|problem| (&*problem.kind, &*problem.advice)).collect();
        assert_eq!(problems, [("quorum", "skep swarm join-token manager"), ("relay", "")]);
    }

    #[test]
    fn only_image_and_only_entry_are_named() {
        let services = ["web", "api", "copied"].map(|name| Arc::new(service(name, 1)));
        let forecasts = [(id("a"), moving(&["web", "web", "api", "copied"])), (id("b"), Forecast::default())].into();
        let images =
            [("web", "a"), ("api", "b")].map(|(service, node)| (service_id(service).to_string(), node.to_owned())).into();
        let sole = SoleNodes { images, entry: Some(id("b")), ..SoleNodes::default() };
        let losses = failures(&swarm(&[node("a"), node("b")], Time(1)), &services, &forecasts, &sole);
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
