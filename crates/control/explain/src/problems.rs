//! The present problems of a swarm: services that do not run as they should, and nodes that others cannot use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use skep_own_api::why::{Explained, Explanation};
use skep_plan::alerts::closed_loopback;
use skep_plan::status::SlotStatus;
use skep_types::ServiceId;
use skep_types::control::{NodeView, ServiceTaskCounts, TaskView};
use skep_types::object::{NodeState, Service, Task, TaskState, UpdateState};
use skep_types::spec::ServiceMode;

use crate::describe::unavailable_nodes;
use crate::many::{grouped, listed, notices_of};
use crate::{Swarm, has_failed, is_active, is_running, is_waiting, labels, scale, schedule, volumes};

/// Time for which a task may start without being a problem.
const PATIENCE: Duration = Duration::from_secs(3);
/// A service whose tasks have failed at least twice in this time is a problem, even if they run at present.
const PROBATION: Duration = Duration::from_secs(60);

type Counts = BTreeMap<ServiceId, ServiceTaskCounts>;

/// True if a job without a schedule has a failed task that no other one has followed.
fn is_failed_job(service: &Service, tasks: &[&Task], completed: u64) -> bool {
    let is_complete =
        matches!(service.spec.mode, ServiceMode::ReplicatedJob { total_completions, .. } if completed >= total_completions);
    if !service.spec.mode.is_job() || service.schedule.is_some() || is_complete {
        return false;
    }
    let current = || tasks.iter().filter(|task| task.iteration == service.iteration());
    let followed = current().filter(|task| task.status.state == TaskState::Complete || is_active(task));
    let followed: BTreeSet<_> = followed.map(|task| task.slot_key()).collect();
    current().any(|task| has_failed(task) && !followed.contains(&task.slot_key()))
}

/// True if the service does not run as it should. With `counts`, the tasks may lack the running and stopped ones.
fn has_problem(service: &Service, views: &[TaskView], counts: ServiceTaskCounts, swarm: &Swarm<'_>) -> bool {
    let tasks: Vec<&Task> = views.iter().map(|view| &*view.task).collect();
    let age = |task: &Task| swarm.now.since(task.status.timestamp);
    let (running, starting): (Vec<&Task>, Vec<&Task>) =
        tasks.iter().filter(|task| is_active(task)).partition(|task| is_running(task));
    let update = service.update_status.as_ref().map(|update| update.state);
    matches!(update, Some(UpdateState::Paused | UpdateState::RollbackPaused))
        || starting.iter().any(|task| age(task) >= PATIENCE || is_waiting(task))
        || counts.running.max(running.len() as u64) < service.spec.mode.replicas() && starting.is_empty()
        || tasks.iter().filter(|task| has_failed(task) && age(task) < PROBATION).count() > 1
        || is_failed_job(service, &tasks, counts.completed)
        || schedule::has_failed(service)
        || schedule::without_node(service, swarm).is_some()
        || !labels::lines(service).is_empty()
        || closed_loopback(service, |id| swarm.node(id)).is_some()
        || swarm.status(service).has_failed()
        || scale::has_failed(service, swarm.now)
}

/// Returns the services that do not run as they should. `tasks` may lack the running and stopped ones.
#[must_use]
pub fn troubled(services: &[Arc<Service>], tasks: &[TaskView], counts: &Counts, swarm: &Swarm<'_>) -> Vec<Arc<Service>> {
    let by_service = grouped(tasks, |task| task.service);
    let is_troubled = |service: &&Arc<Service>| {
        let own = by_service.get(&service.id).map_or(&[][..], Vec::as_slice);
        has_problem(service, own, counts.get(&service.id).copied().unwrap_or_default(), swarm)
    };
    services.iter().filter(is_troubled).cloned().collect()
}

/// The findings about a swarm that concern all of its services.
#[derive(Debug)]
pub struct Summary {
    /// The answer if there is no problem.
    pub all_clear: String,
    /// Warnings.
    pub notes: Vec<String>,
}

impl Summary {
    /// Returns those for all services.
    #[must_use]
    pub fn of(services: &[Arc<Service>], counts: &Counts, swarm: &Swarm<'_>) -> Self {
        let named = |fits: &dyn Fn(&Service) -> bool| {
            let names: Vec<String> = services.iter().filter(|one| fits(one)).map(|one| one.spec.name.clone()).collect();
            Some((listed(&names), names.first()?.clone()))
        };
        let without_standby = named(&|service| swarm.status(service).slots.iter().any(SlotStatus::is_exposed));
        let without_backups = named(&|service| swarm.status(service).gaps.no_backups.is_some());
        // Such a service has no task that could show it.
        let without_files = named(&|service| {
            service.spec.mode.is_stopped() && !volumes::away(service, swarm, |node| node.state == NodeState::Down).is_empty()
        });
        let notes = [
            lost_workers(swarm),
            without_standby.map(|(all, first)| {
                format!("Services without the standby that they should have: {all}. For the cause: skep why {first}")
            }),
            without_backups.map(|(all, first)| {
                format!(
                    "Services without backups: {all}. For the cause: skep why {first}. If their files do not matter, add the label \
                     skep.backup=off"
                )
            }),
            without_files.map(|(all, first)| {
                format!(
                    "Stopped or sleeping services with a volume on a node that is down or removed: {all}. For details: skep why {first}"
                )
            }),
        ];
        Self { all_clear: all_clear(services, counts, swarm.views.len()), notes: notes.into_iter().flatten().collect() }
    }
}

/// Returns the answer for a swarm without problems. A task that has only begun to start is not a problem yet, but it does not run either.
fn all_clear(services: &[Arc<Service>], counts: &Counts, nodes: usize) -> String {
    let is_starting = |service: &&Arc<Service>| {
        let counts = counts.get(&service.id).copied().unwrap_or_default();
        counts.running < if service.spec.mode == ServiceMode::Global { counts.desired } else { service.spec.mode.replicas() }
    };
    let starting: Vec<&str> = services.iter().filter(is_starting).map(|service| service.spec.name.as_str()).collect();
    match starting[..] {
        [] => {
            let idle = services.iter().filter(|service| service.spec.mode.is_stopped()).count();
            let others = if idle > 0 { format!(" or are stopped or asleep ({idle})") } else { String::new() };
            format!("No problems: all services run ({}){others}, and all nodes are ready ({nodes}).", services.len() - idle)
        }
        [name] => format!("No problems so far, but tasks of {name} are still starting."),
        _ => format!("No problems so far, but tasks of {} services are still starting: see `skep service ls`.", starting.len()),
    }
}

/// Returns the advice for a swarm whose only manager hears from no worker. Workers know no other way to it than its last address.
fn lost_workers(swarm: &Swarm<'_>) -> Option<String> {
    let (managers, workers): (Vec<_>, Vec<_>) = swarm.nodes().partition(|node| node.manager.is_some());
    let [manager] = managers[..] else { return None };
    let (name, addr) = (&manager.description.hostname, &manager.manager.as_ref()?.addr);
    (!workers.is_empty() && workers.iter().all(|node| node.state == NodeState::Down)).then(|| {
        format!("No worker reaches {name}. If they are running and its address has changed, run `skep swarm renew {addr}` on each of them.")
    })
}

/// Explains the problems of some services, each with its latest error only, and then those of the nodes. `tasks` are all tasks of these
/// services.
#[must_use]
pub fn problems(services: &[Arc<Service>], tasks: &[TaskView], swarm: &Swarm<'_>) -> Vec<Explanation> {
    let mut nodes = [unavailable_nodes(swarm), notices_of(swarm)].concat();
    let is_lost = |view: &&NodeView| view.health.is_some_and(|health| !health.reachable) && view.node.state == NodeState::Ready;
    nodes.extend(swarm.views.iter().filter(is_lost).map(|NodeView { node, .. }| match node.message.is_empty() {
        true => format!("The other managers cannot reach {}.", node.name()),
        // A manager with a full disk is reachable, but stores nothing.
        false => format!("Manager {} does not store the leader's changes, so it does not count for the quorum.", node.name()),
    }));
    let mut found = Vec::new();
    let by_service = grouped(tasks, |task| task.service);
    for service in services {
        let own = by_service.get(&service.id).map_or(&[][..], Vec::as_slice);
        if has_problem(service, own, ServiceTaskCounts::default(), swarm) {
            let mut explanation = crate::service(service, own, swarm);
            // They are the same for all services.
            explanation.lines.retain(|line| !nodes.contains(line));
            explanation.errors.truncate(1);
            found.push(explanation);
        }
    }
    if !nodes.is_empty() {
        found.push(Explanation { kind: Explained::Node, lines: nodes, ..Explanation::default() });
    }
    found
}

#[cfg(test)]
mod tests {
    use skep_types::Time;
    use skep_types::scale::{ScaleNote, ScaleStatus};
    use skep_types::spec::{PortConfig, Protocol, PublishMode};
    use skep_types::stamp::{ClaimedFiles, VolumeClaim};
    use skep_types::volume_record::VolumeRecord;

    use super::*;
    use crate::standby::tests::{current, lacking, wanting};
    use crate::testing::{
        self, at, data, down, job, manager, node, node_id, node_with, service, service_in, swarm, views, with_error,
    };

    /// One minute after the first tasks' timestamps.
    fn now() -> Time {
        at("2020-01-01T00:01:00Z")
    }

    fn task(service: &Service, state: TaskState, second: u64) -> Task {
        let mut task = testing::task(service, 1, "", state);
        task.status.timestamp = task.status.timestamp.after(Duration::from_secs(second));
        if state == TaskState::Failed { with_error(task, "exit 1") } else { task }
    }

    fn running(services: &[Arc<Service>]) -> Counts {
        services.iter().map(|service| (service.id, ServiceTaskCounts { running: 1, desired: 1, completed: 0 })).collect()
    }

    fn is_troubled(service: &Service, tasks: &[Task], now: Time) -> bool {
        has_problem(service, &views(service, tasks), ServiceTaskCounts::default(), &swarm(&[], now))
    }

    #[test]
    fn only_services_with_problems_are_explained() {
        let all = ["fine", "waits", "crashes", "starts", "missing"].map(|name| Arc::new(service(name, 1)));
        let [fine, waits, crashes, starts, _] = &all;
        let tasks = [
            task(fine, TaskState::Running, 0),
            task(waits, TaskState::Preparing, 0),
            task(crashes, TaskState::Running, 59),
            task(crashes, TaskState::Failed, 50),
            task(crashes, TaskState::Failed, 40),
            task(starts, TaskState::Preparing, 59),
        ];
        let tasks = views(fine, &tasks);
        let found = problems(&all, &tasks, &swarm(&[down("w2")], now()));
        let first: Vec<&str> = found.iter().map(|explanation| explanation.lines[0].as_str()).collect();
        assert_eq!(
            first,
            [
                "waits: 0 of 1 tasks running.",
                "crashes: 1 of 1 tasks running.",
                "missing: 0 of 1 tasks running.",
                "Nodes that are not ready: w2."
            ]
        );
        let few: Vec<TaskView> = tasks.iter().filter(|view| !is_running(&view.task)).cloned().collect();
        let some = troubled(&all, &few, &running(&[fine.clone(), crashes.clone()]), &swarm(&[], now()));
        assert!(some.iter().map(|service| &service.spec.name).eq(["waits", "crashes", "missing"]));
        assert_eq!(found[1].errors[0].count, 2);
        assert_eq!(problems(&all[..1], &tasks, &swarm(&[], now())), []);
    }

    #[test]
    fn stopped_service_does_not_run_and_needs_its_files() {
        let services = [service("db", 0), service("web", 1)].map(|mut service| {
            service.spec.task.container.mounts = vec![testing::volume("pg")];
            Arc::new(service)
        });
        let counts = running(&services[1..]);
        assert!(
            all_clear(&services, &counts, 1).starts_with("No problems: all services run (1) or are stopped or asleep (1), and")
        );
        let claim = VolumeClaim { name: "pg".to_owned(), generation: 1, files: ClaimedFiles::Any };
        let records = [VolumeRecord::new(claim, node_id("a"), Time(1))];
        let holder =
            |state| [node_with("a", |node| (node.state, node.volumes) = (state, [("pg".into(), records[0].clone())].into()))];
        let notes = |nodes: &[NodeView], lost: &[VolumeRecord]| {
            let mut swarm = swarm(nodes, now());
            swarm.lost_volumes = lost;
            Summary::of(&services, &counts, &swarm).notes
        };
        assert_eq!(notes(&holder(NodeState::Ready), &[]), [""; 0]);
        for lines in [notes(&holder(NodeState::Down), &[]), notes(&[node("b")], &records)] {
            assert!(lines[0].ends_with("removed: db. For details: skep why db"));
        }
    }

    #[test]
    fn services_without_a_usable_standby_are_named() {
        let services = [Arc::new(service("db", 1))];
        let notes = |slot| Summary::of(&services, &Counts::new(), &Swarm::new(&[], &data("db", wanting(&[slot])), now())).notes;
        let expected = ["Services without the standby that they should have: db. For the cause: skep why db"];
        assert_eq!(notes(lacking(1)), expected);
        assert_eq!(notes(SlotStatus { obstacle: Some("b: drained".to_owned()), ..current("a", "b") }), expected);
        assert_eq!(notes(current("a", "b")), [""; 0]);
    }

    #[test]
    fn port_on_loopback_is_a_problem_without_its_node() {
        let mut web = service("web", 1);
        web.spec.labels = testing::labels(&[(skep_types::stack::LOOPBACK_LABEL, &node_id("a").to_string())]);
        let (protocol, mode, host_ip) = (Protocol::Tcp, PublishMode::Ingress, Some([127, 0, 0, 1].into()));
        web.spec.endpoint.ports = vec![PortConfig { name: String::new(), protocol, target: 80, published: 80, mode, host_ip }];
        let with = |nodes: &[NodeView]| testing::problems_of(&web, &[task(&web, TaskState::Running, 0)], &swarm(nodes, now()));
        assert_eq!(with(&[node("a")]), "");
        assert!(with(&[down("a")]).contains("its ports on loopback are closed, because a is down. To open them"));
        assert!(with(&[node("b")]).contains("because their node is not in the swarm"));
    }

    #[test]
    fn only_manager_without_workers_names_their_way_back() {
        let advice = |nodes: &[NodeView]| lost_workers(&swarm(nodes, now()));
        assert!(
            advice(&[manager("m", true), down("a")]).is_some_and(|advice| advice.contains("skep swarm renew 10.0.0.9:2377"))
        );
        assert_eq!(advice(&[manager("m", true), down("a"), node("b")]), None);
        assert_eq!(advice(&[manager("m", true)]), None);
    }

    #[test]
    fn task_without_a_node_is_a_problem_at_once() {
        let db = service("db", 1);
        let pending = task(&db, TaskState::Pending, 59);
        assert!(!is_troubled(&db, std::slice::from_ref(&pending), now()));
        assert!(is_troubled(&db, &[with_error(pending, "waiting for node1")], now()));
    }

    #[test]
    fn job_without_a_suitable_node_is_a_problem_before_it_is_due() {
        let jobs = ["a", "b"].map(|host| {
            let mut job = Service { schedule: Some(Box::default()), ..job(host) };
            job.spec.task.placement.constraints = vec![format!("node.hostname=={host}")];
            Arc::new(job)
        });
        let found = problems(&jobs, &[], &swarm(&[node("a")], now()));
        assert!(matches!(&found[..], [only] if only.lines[1].contains("no node meets its constraints")), "{found:?}");
    }

    #[test]
    fn failed_job_without_a_schedule_stays_a_problem() {
        let mut job = job("j");
        job.job.as_mut().unwrap().iteration = 1;
        let with = |tasks: &[(TaskState, u64)]| {
            let of_job = |(state, iteration): &(TaskState, u64)| Task { iteration: Some(*iteration), ..task(&job, *state, 0) };
            is_troubled(&job, &Vec::from_iter(tasks.iter().map(of_job)), now().after(10 * PROBATION))
        };
        assert!(with(&[(TaskState::Complete, 0), (TaskState::Failed, 1)]));
        assert!(!with(&[(TaskState::Failed, 1), (TaskState::Complete, 1)]));
        assert!(!with(&[(TaskState::Failed, 1), (TaskState::Running, 1)]));
        assert!(!with(&[(TaskState::Failed, 0)]));
    }

    #[test]
    fn starting_service_is_not_said_to_run() {
        let settled = [service("web", 1), job("cron")].map(Arc::new);
        let mut counts = running(&settled[..1]);
        assert!(all_clear(&settled, &counts, 3).starts_with("No problems: all services run (2)"));
        for mode in [ServiceMode::Replicated { replicas: 1 }, ServiceMode::Global] {
            let db = Arc::new(service_in("db", mode));
            counts.insert(db.id, ServiceTaskCounts { desired: 1, ..ServiceTaskCounts::default() });
            let services = [&settled[..], &[db]].concat();
            assert_eq!(all_clear(&services, &counts, 3), "No problems so far, but tasks of db are still starting.");
        }
    }

    #[test]
    fn autoscaling_without_readings_becomes_a_problem() {
        let with = |note| {
            let scale = Some(Box::new(ScaleStatus { note: Some(note), ..ScaleStatus::default() }));
            is_troubled(&Service { scale, ..service("web", 0) }, &[], now())
        };
        let blind = |since| ScaleNote::NoReadings { since: at(since), metric: String::new(), cause: String::new() };
        let limited = ScaleNote::Limited { wanted: 2, cause: String::new() };
        assert_eq!([blind("2020-01-01T00:00:00Z"), blind("2020-01-01T00:00:30Z"), limited].map(with), [true, false, false]);
    }
}
