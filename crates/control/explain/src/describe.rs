//! The texts of an explanation: the state of a service's tasks, what they wait for, and the latest errors.

use std::collections::{BTreeMap, BTreeSet};

use skep_own_api::why::{Explained, Explanation, PastError, StartingTask};
use skep_plan::MOVING;
use skep_plan::alerts::closed_loopback;
use skep_types::control::TaskView;
use skep_types::file::FileKind;
use skep_types::history::STACK_LABEL;
use skep_types::object::{Node, NodeState, Service, Task, TaskState, TaskStatus, UpdateState, UpdateStatus};
use skep_types::program::reaches_host;
use skep_types::reason::Wait;
use skep_types::spec::{Availability, RestartCondition, ServiceMode};
use skep_types::stack::STOPPED_LABEL;
use skep_types::volume::on_node;
use skep_types::{NodeId, Time};

use crate::fit::is_open;
use crate::many::{MAX_SHOWN, listed, notices_of};
use crate::{
    Swarm, ago, backups, data, error, fit, has_failed, is_active, is_running, is_waiting, labels, scale, schedule, volumes,
};

/// Maximum number of past errors to show.
const MAX_ERRORS: usize = 5;

fn wait_of(task: &Task) -> Wait {
    task.status.waits_for().unwrap_or(Wait::Other)
}

fn because(task: &Task) -> String {
    if error(task).is_empty() { String::new() } else { format!(": {}", error(task)) }
}

/// True if the health command of a running task reports work in progress.
fn is_busy(task: &Task) -> bool {
    is_running(task) && task.status.message == TaskStatus::BUSY
}

/// Describes the current state of a task.
fn describe_state(task: &Task, swarm: &Swarm<'_>) -> String {
    let (node, because) = (swarm.name(task.node), because(task));
    match task.status.state {
        TaskState::New => format!("waiting for network addresses and a node{because}"),
        TaskState::Pending if because.is_empty() => "waiting to be assigned to a node".to_owned(),
        TaskState::Pending if wait_of(task).is_for_volumes() => error(task).to_owned(),
        TaskState::Pending => format!("waiting for a node{because}"),
        TaskState::Assigned => format!(
            "assigned to {node}, which has not accepted it yet; check its daemon and the free space on its disk{because}"
        ),
        TaskState::Accepted => format!("accepted by {node}, but not started yet{because}"),
        TaskState::Preparing => format!("preparing image, networks and volumes on {node}{because}"),
        TaskState::Ready => {
            format!("ready on {node}, waiting for the update delay, the restart delay or the old task to stop{because}")
        }
        TaskState::Starting => format!(
            "starting on {node}; waiting for its health check to pass, or without one for its program to listen{because}"
        ),
        TaskState::Running if is_busy(task) => format!("running on {node}, and busy"),
        TaskState::Running => format!("running on {node}"),
        other => format!("{}{because}", other.as_str()),
    }
}

/// Lists the nodes that cannot run tasks.
pub(crate) fn unavailable_nodes(swarm: &Swarm<'_>) -> Vec<String> {
    let of = |what: &str, fits: fn(&Node) -> bool| {
        let hosts: Vec<String> =
            swarm.nodes().filter(|node| fits(node)).map(|node| node.description.hostname.clone()).collect();
        (!hosts.is_empty()).then(|| format!("{what}: {}.", listed(&hosts)))
    };
    let lines = [
        of("Nodes that are not ready", |node| node.state != NodeState::Ready),
        of("Drained nodes", |node| node.spec.availability == Availability::Drain),
        of("Paused nodes", |node| node.spec.availability == Availability::Pause),
    ];
    lines.into_iter().flatten().collect()
}

/// Returns the latest errors of tasks that have ended; identical errors are combined.
fn latest_errors(tasks: &[&Task], swarm: &Swarm<'_>) -> Vec<PastError> {
    let mut ended: Vec<&Task> =
        tasks.iter().copied().filter(|task| !is_active(task) && !["", MOVING].contains(&error(task))).collect();
    ended.sort_by_key(|task| std::cmp::Reverse(task.status.timestamp));
    let mut out: Vec<PastError> = Vec::new();
    for task in ended {
        let is_full = out.len() == MAX_ERRORS;
        match out.iter_mut().find(|known| known.error == error(task)) {
            Some(known) => known.count += 1,
            None if is_full => {}
            None => out.push(PastError {
                time: task.status.timestamp.rfc3339(),
                task: task.name(),
                node: swarm.name(task.node),
                state: task.status.state.as_str().to_owned(),
                error: error(task).to_owned(),
                count: 1,
            }),
        }
    }
    out
}

/// Returns the first tasks that have a node and do not run yet. Those that wait for their health check come first.
#[must_use]
pub fn starting(tasks: &[TaskView]) -> Vec<StartingTask> {
    let one = |TaskView { task, spec, .. }: &TaskView| {
        let state = task.status.state;
        let node = task.node?;
        matches!(state, TaskState::Assigned | TaskState::Accepted | TaskState::Preparing | TaskState::Starting).then(|| {
            StartingTask {
                id: task.id.to_string(),
                node_id: node.to_string(),
                is_probed: state == TaskState::Starting && task.desired == TaskState::Running,
                has_secrets: spec
                    .as_ref()
                    .is_none_or(|spec| spec.container.files.iter().any(|file| file.kind == FileKind::Secret)),
            }
        })
    };
    let mut all: Vec<StartingTask> = tasks.iter().filter_map(one).collect();
    all.sort_by_key(|task| !task.is_probed);
    let mut nodes = BTreeSet::new();
    all.into_iter().filter(|task| nodes.insert(task.node_id.clone())).take(MAX_SHOWN).collect()
}

/// Returns the names of tasks that have ended and will not be restarted. Slots that have another active task are omitted.
fn not_restarted(service: &Service, tasks: &[&Task], swarm: &Swarm<'_>) -> Vec<String> {
    if service.spec.mode.is_job() {
        return Vec::new();
    }
    let continues = |task: &&&Task| is_active(task) || task.desired == TaskState::Ready;
    let live: BTreeSet<_> = tasks.iter().filter(continues).map(|task| task.slot_key()).collect();
    // Tasks of a global service are not restarted on nodes that accept no tasks, whatever the restart policy.
    let may_run = |task: &Task| task.slot > 0 || task.node.and_then(|id| swarm.node(id)).is_some_and(is_open);
    // With this condition, a replica is not even replaced after the loss of its node.
    let is_given_up =
        |task: &Task| condition(service) == RestartCondition::None && task.desired == TaskState::Shutdown && task.slot > 0;
    let has_ended = |task: &Task| has_failed(task) || task.status.state == TaskState::Complete || is_given_up(task);
    let ended = tasks.iter().filter(|task| has_ended(task) && may_run(task) && !live.contains(&task.slot_key()));
    ended.map(|task| (task.slot_key(), task.name())).collect::<BTreeMap<_, _>>().into_values().collect()
}

fn condition(service: &Service) -> RestartCondition {
    service.spec.task.restart.as_ref().map(|policy| policy.condition).unwrap_or_default()
}

fn restart_policy(service: &Service) -> String {
    let condition = match condition(service) {
        RestartCondition::None => "none",
        RestartCondition::OnFailure => "on-failure",
        RestartCondition::Any => "any",
    };
    match service.spec.task.restart.as_ref().map_or(0, |policy| policy.max_attempts) {
        0 => condition.to_owned(),
        attempts => format!("{condition}, at most {attempts} attempts"),
    }
}

/// Returns what a task that waits for a node needs, or what happens next. `own` are the tasks of its service.
fn missing(view: &TaskView, service: &Service, own: &[TaskView], swarm: &Swarm<'_>) -> Vec<String> {
    let (task, wait) = (&view.task, wait_of(&view.task));
    if !wait.is_for_volumes() {
        return fit::shortcomings(view, service, own, swarm);
    }
    if task.volumes.is_none() || task.node.is_some() {
        return vec![volumes::next_step(wait, &service.spec.name)];
    }
    let (remedies, status) = (task.remedies(), swarm.status(service));
    let hints = [volumes::kept_copy(remedies, status), volumes::earlier_backups(remedies, status)];
    hints.into_iter().flatten().chain(remedies.iter().filter_map(|remedy| volumes::remedy(remedy, service, swarm))).collect()
}

/// Returns a line for each state in which tasks are not running, and, if tasks wait for a node, the missing resources of the
/// nodes.
fn waiting_tasks(service: &Service, views: &[TaskView], swarm: &Swarm<'_>) -> Vec<String> {
    let mut groups: BTreeMap<String, Vec<&TaskView>> = BTreeMap::new();
    for view in views.iter().filter(|view| is_active(&view.task) && !is_running(&view.task)) {
        groups.entry(describe_state(&view.task, swarm)).or_default().push(view);
    }
    let mut out = Vec::new();
    let mut groups: Vec<_> = groups.into_iter().collect();
    if groups.len() > MAX_SHOWN {
        groups.sort_by_key(|(_, tasks)| std::cmp::Reverse(tasks.len()));
    }
    for (state, tasks) in groups.iter().take(MAX_SHOWN) {
        let names: Vec<String> = tasks.iter().map(|view| view.task.name()).collect();
        out.push(format!("  {}: {state}", listed(&names)));
        if let Some(first) = tasks.first().filter(|view| is_waiting(&view.task)) {
            out.extend(missing(first, service, views, swarm));
        }
    }
    let more: usize = groups.iter().skip(MAX_SHOWN).map(|(_, tasks)| tasks.len()).sum();
    if more > 0 {
        out.push(format!("  {more} more tasks are not running: skep service ps {}", service.spec.name));
    }
    out
}

fn busy_tasks(running: &[&Task]) -> Option<String> {
    let mut busy: Vec<String> = running.iter().filter(|task| is_busy(task)).map(|task| task.name()).collect();
    busy.sort();
    (!busy.is_empty()).then(|| format!("  {}: busy; scaling in stops other tasks first", listed(&busy)))
}

fn describe_update(UpdateStatus { state, message, .. }: &UpdateStatus) -> Option<String> {
    Some(match state {
        UpdateState::Updating => format!("An update is in progress: {message}."),
        UpdateState::Paused => {
            format!("The update is paused: {message}. To continue, update the service again or roll it back.")
        }
        UpdateState::RollbackStarted => format!("The service is being rolled back: {message}."),
        UpdateState::RollbackPaused => format!("The rollback is paused: {message}. To continue, update the service again."),
        UpdateState::Completed | UpdateState::RollbackCompleted => return None,
    })
}

/// Returns the node on which all tasks of a replicated service run although others also accept tasks. This happens when nodes
/// return after a failure, because running tasks stay where they are.
fn only_node(service: &Service, running: &[&Task], swarm: &Swarm<'_>) -> Option<NodeId> {
    let (node, spec) = (running.first()?.node?, &service.spec.task);
    // Tasks with volumes return to their nodes, and other nodes may lack or refuse a host program.
    let is_free = spec.placement.constraints.is_empty()
        && on_node(&spec.container).next().is_none()
        && !reaches_host(&spec.container.image);
    let is_alone = running.len() > 2 && running.iter().all(|task| task.node == Some(node));
    (is_free && is_alone && swarm.nodes().filter(|node| is_open(node)).count() > 1).then_some(node)
}

/// Returns the time at which a service has done its work: the last task of each slot has succeeded, and is not restarted.
fn completion(service: &Service, tasks: &[&Task]) -> Option<Time> {
    let may_end = service.spec.mode.is_job() || condition(service) != RestartCondition::Any;
    let mut tasks = tasks.to_vec();
    tasks.sort_by_key(|task| task.meta.created_at);
    let last: BTreeMap<_, &Task> = tasks.into_iter().map(|task| (task.slot_key(), task)).collect();
    if !may_end || last.values().any(|task| task.status.state != TaskState::Complete) {
        return None;
    }
    last.into_values().map(|task| task.status.timestamp).max()
}

/// Returns the first line about a service that should have `all` tasks.
fn headline(service: &Service, tasks: &[&Task], running: usize, all: usize, now: Time) -> String {
    let (name, labels) = (&service.spec.name, &service.spec.labels);
    match all {
        0 if service.spec.mode.is_stopped() || service.job.is_none() && labels.contains_key(STOPPED_LABEL) => {
            match labels.get(skep_options::GROUP) {
                Some(main) => format!("{name} is scaled to 0 replicas, together with {main}."),
                None if labels.contains_key(STOPPED_LABEL) => {
                    format!(
                        "{name} is stopped. To start it: skep stack start {}",
                        labels.get(STACK_LABEL).map_or("", String::as_str)
                    )
                }
                None => format!("{name} is scaled to 0 replicas."),
            }
        }
        0 | 1
            if !tasks.iter().any(|task| is_active(task))
                && let Some(end) = completion(service, tasks) =>
        {
            format!("{name} completed at {}.", scale::clock(end, now))
        }
        0 if service.job.is_some() && tasks.iter().any(|task| has_failed(task)) => {
            format!("{name} has no active task, and an earlier one has failed.")
        }
        0 => format!("{name} has no tasks: no node is suitable, or the managers have not created them yet."),
        _ => format!("{name}: {running} of {all} tasks running{}.", scale::limits(service)),
    }
}

/// Returns the lines about the `lacking` tasks that a service should have besides its active ones.
fn absent_tasks(service: &Service, tasks: &[&Task], lacking: usize, swarm: &Swarm<'_>) -> Vec<String> {
    let mut out = Vec::new();
    // Tasks that failed before they were started keep their slot until the restart delay is over.
    let again = tasks.iter().filter(|task| !is_active(task) && task.desired == TaskState::Ready);
    let again: Vec<String> = again.map(|task| task.name()).collect();
    if !again.is_empty() {
        out.push(format!("  {}: will be retried after the restart delay", listed(&again)));
    }
    let ended = not_restarted(service, tasks, swarm);
    if !ended.is_empty() {
        let policy = restart_policy(service);
        out.push(format!("  {}: ended; the restart policy ({policy}) does not allow another attempt", listed(&ended)));
    }
    match lacking.saturating_sub(again.len() + ended.len()) {
        0 => {}
        1 => out.push("  1 more task will be created".to_owned()),
        more => out.push(format!("  {more} more tasks will be created")),
    }
    out
}

/// Returns the lines about a service that is not waiting for its schedule.
fn active_lines(service: &Service, views: &[TaskView], tasks: &[&Task], swarm: &Swarm<'_>) -> Vec<String> {
    let (name, status) = (&service.spec.name, swarm.status(service));
    let active = tasks.iter().filter(|task| is_active(task)).count();
    let running_views = || views.iter().filter(|view| is_active(&view.task) && is_running(&view.task));
    let running: Vec<&Task> = running_views().map(|view| &*view.task).collect();
    let all = match service.spec.mode {
        ServiceMode::Replicated { replicas } => usize::try_from(replicas).unwrap_or(usize::MAX),
        _ => active,
    };
    let mut out = vec![headline(service, tasks, running.len(), all, swarm.now)];
    out.extend(scale::lines(service, &running, swarm));
    if service.rebalance.is_some() {
        out.push("  Its tasks are being spread over the nodes again: one moves at a time, while all others run.".to_owned());
    }
    out.extend(volumes::moving(service, !running.is_empty(), swarm));
    out.extend(waiting_tasks(service, views, swarm));
    out.extend(closed_loopback(service, |id| swarm.node(id)).map(|text| format!("  But {text}")));
    out.extend(fit::refused_program(service, swarm));
    out.extend(busy_tasks(&running));
    out.extend(crate::standby::lines(service, &running, swarm));
    out.extend(volumes::other_files(service, running_views(), swarm));
    if !running.is_empty() {
        out.extend(volumes::left_directories(service, swarm));
    }
    if active == 0 {
        out.extend(volumes::away_files(service, swarm));
    }
    out.extend(volumes::own_files(service, swarm));
    out.extend(backups::lines(status, swarm.now));
    out.extend(data::lacks(name, &status.gaps).into_iter().map(|line| format!("  {line}")));
    out.extend(absent_tasks(service, tasks, all.saturating_sub(active), swarm));
    out.extend(service.update_status.as_ref().and_then(describe_update));
    if let Some(node) = only_node(service, &running, swarm) {
        out.push(format!(
            "All tasks run on {}. To distribute them again: skep service update --force {name}",
            swarm.name(node)
        ));
    }
    if running.len() < all.max(active) {
        out.extend(unavailable_nodes(swarm));
    }
    out
}

/// Explains the state of a service. `views` are its tasks.
#[must_use]
pub fn service(service: &Service, views: &[TaskView], swarm: &Swarm<'_>) -> Explanation {
    let tasks: Vec<&Task> = views.iter().map(|view| &*view.task).collect();
    let (schedule, labels) = (schedule::lines(service, swarm.now), labels::lines(service));
    let lines = match schedule::is_idle(service) {
        true => [schedule, Vec::from_iter(schedule::without_node(service, swarm)), labels].concat(),
        false => [active_lines(service, views, &tasks, swarm), schedule, labels, notices_of(swarm)].concat(),
    };
    Explanation {
        name: service.spec.name.clone(),
        lines,
        errors: latest_errors(&tasks, swarm),
        data: swarm.data.problems_of(service.id).into_iter().map(data::problem).collect(),
        starting: starting(views),
        has_host_names: service.spec.labels.contains_key(skep_options::hosts::HOST) || !service.spec.traefik.is_empty(),
        ..Explanation::default()
    }
}

/// Explains the state of a task. `service` is its service with all tasks, unless that has been removed.
#[must_use]
pub fn task(view: &TaskView, service: Option<(&Service, &[TaskView])>, swarm: &Swarm<'_>) -> Explanation {
    let (task, name) = (&*view.task, view.task.name());
    let mut lines = Vec::new();
    if is_active(task) {
        lines.push(format!("{name} is {}.", describe_state(task, swarm)));
        match service {
            Some((service, own)) if is_waiting(task) => lines.extend(missing(view, service, own, swarm)),
            Some((service, _)) if is_running(task) => lines.extend(volumes::other_files(service, [view].into_iter(), swarm)),
            _ => {}
        }
        if !is_running(task) {
            lines.extend(unavailable_nodes(swarm));
        }
    } else if is_running(task) {
        lines.push(format!("{name} is being stopped."));
    } else {
        let (state, when) = (task.status.state.as_str(), ago(task.status.timestamp, swarm.now));
        let code = task.status.container.as_ref().map(|container| container.exit_code).filter(|code| *code != 0);
        let code = code.map(|code| format!(" Exit code: {code}.")).unwrap_or_default();
        lines.push(format!("{name} has ended: {state}, {when}{}.{code}", because(task)));
    }
    Explanation { kind: Explained::Task, name, lines, starting: starting(std::slice::from_ref(view)), ..Explanation::default() }
}

#[cfg(test)]
mod tests {
    use skep_types::object::ContainerStatus;
    use skep_types::spec::RestartPolicy;

    use super::*;
    use crate::testing::{at, down, explain, node, service, swarm, task, views, with_error};

    /// Two days after the tasks' timestamps.
    fn now() -> Time {
        at("2020-01-03T00:00:00Z")
    }

    fn failed(service: &Service, slot: u64) -> Task {
        with_error(task(service, slot, "n", TaskState::Failed), "task: non-zero exit (1)")
    }

    #[test]
    fn pending_tasks_are_listed_with_their_reason() {
        let web = service("web", 3);
        let reason = "no suitable node (insufficient resources on 2 nodes)";
        let pending = |slot| with_error(task(&web, slot, "", TaskState::Pending), reason);
        let tasks = [task(&web, 1, "n", TaskState::Running), pending(2), pending(3), failed(&web, 1), failed(&web, 1)];
        let nodes = [node("n"), down("w2")];
        let output = explain(&web, &tasks, &swarm(&nodes, now()));
        assert!(
            output.starts_with(&format!("web: 1 of 3 tasks running.\n  web.2, web.3: waiting for a node: {reason}\n")),
            "{output}"
        );
        assert!(output.contains("Nodes that are not ready: w2."), "{output}");
        assert!(output.contains("task: non-zero exit (1) (2 times)"), "{output}");
        assert!(output.contains("  web.1 failed on n, 2 days ago: task"), "{output}");
        assert_eq!(explain(&service("web", 1), &tasks[..1], &swarm(&nodes, now())), "web: 1 of 1 tasks running.\n");
    }

    #[test]
    fn task_that_waits_for_its_volume_names_the_next_step() {
        let db = service("db", 1);
        let explain =
            |reason: &str| explain(&db, &[with_error(task(&db, 1, "", TaskState::Pending), reason)], &swarm(&[], now()));
        let reason = "waiting for node1, which has its volume pg and is down";
        let update = "skep service update --label-add skep.volume.wait";
        assert_eq!(
            explain(&format!("{reason}, until 14:04:00 UTC")),
            format!(
                "db: 0 of 1 tasks running.\n  db.1: {reason}, until 14:04:00 UTC\n    \
                 Then it starts elsewhere with an empty volume. To prevent this: {update}=forever db\n"
            )
        );
        assert!(
            explain(reason).ends_with(&format!("\n    To start it elsewhere with an empty volume instead: {update}=0 db\n"))
        );
    }

    #[test]
    fn tasks_on_a_single_node_are_mentioned() {
        let mut web = service("web", 3);
        let tasks = [1, 2, 3].map(|slot| task(&web, slot, "n", TaskState::Running));
        let nodes = [node("n"), node("m")];
        let advice = "All tasks run on n. To distribute them again: skep service update --force web\n";
        assert!(explain(&web, &tasks, &swarm(&nodes, now())).ends_with(advice));
        assert_eq!(explain(&web, &tasks, &swarm(&nodes[..1], now())), "web: 3 of 3 tasks running.\n");
        web.spec.task.placement.constraints = vec!["node.id==n".to_owned()];
        assert_eq!(explain(&web, &tasks, &swarm(&nodes, now())), "web: 3 of 3 tasks running.\n");
    }

    #[test]
    fn tasks_that_exceed_restart_policy_are_explained() {
        let mut web = service("web", 3);
        let policy = RestartPolicy { condition: RestartCondition::OnFailure, max_attempts: 2, ..RestartPolicy::default() };
        web.spec.task.restart = Some(policy);
        let tasks = [failed(&web, 1), failed(&web, 1), task(&web, 2, "n", TaskState::Running), failed(&web, 2)];
        let output = explain(&web, &tasks, &swarm(&[], now()));
        let expected = "web: 1 of 3 tasks running.\n  web.1: ended; the restart policy (on-failure, at most 2 attempts) does not allow another attempt\n  \
                    1 more task will be created\n";
        assert!(output.starts_with(expected), "{output}");
    }

    #[test]
    fn ended_task_reports_exit_code() {
        let (web, nodes) = (service("web", 1), [node("n")]);
        let explain = |task: Task| super::task(&views(&web, &[task])[0], None, &swarm(&nodes, now()));
        let mut ended = failed(&web, 1);
        ended.status.container = Some(ContainerStatus { exit_code: 3, ..ContainerStatus::default() });
        assert_eq!(explain(ended).lines, ["web.1 has ended: failed, 2 days ago: task: non-zero exit (1). Exit code: 3."]);
        let preparing = explain(task(&web, 1, "n", TaskState::Preparing));
        assert_eq!(preparing.lines, ["web.1 is preparing image, networks and volumes on n."]);
        assert_eq!(preparing.starting.len(), 1);
    }
}
