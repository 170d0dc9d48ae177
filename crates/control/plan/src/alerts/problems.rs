//! The present problems of the swarm: those that `skep why` and the start screen of the web page show.

use std::collections::BTreeMap;
use std::time::Duration;

use skep_state::Store;
use skep_types::alert::{AlertSubject, Severity};
use skep_types::mask::without_credentials;
use skep_types::object::{Node, NodeState, Service, SlotKey, Task, TaskState, UpdateState};
use skep_types::schedule::RunOutcome;
use skep_types::spec::{PortConfig, PublishMode, ServiceMode};
use skep_types::stack::LOOPBACK_LABEL;
use skep_types::{NodeId, ServiceId, Time};
use skep_units::text::brief;

use super::MAX_TEXT;
use crate::status::{backup_alert, standby_alert};

/// Time for which a task may wait for a node, or for its start after a failure. Shorter waits are normal, and are not even stored.
const PATIENCE: Duration = Duration::from_secs(10);
/// Time for which a task may start. Pulling a large image takes minutes, and so does a health check with a long start period.
const SLOW_START: Duration = Duration::from_secs(300);
/// A slot that has failed repeatedly works again if there was no failure for this long.
const PROBATION: Duration = Duration::from_secs(60);
/// Failures that are further apart have nothing to do with each other.
const RELATED: Duration = Duration::from_secs(300);
/// Max length of an error in characters.
const MAX_ERROR: usize = 160;
/// Beginnings of errors of tasks, in their order. Programs match on them, but they are the same for all causes.
const FIXED_BEGINNINGS: [&str; 6] = [
    "task: ",
    "starting container failed: ",
    "failed to create task for container: ",
    "failed to create shim task: ",
    "OCI runtime create failed: ",
    "unable to start container process: ",
];

/// A present problem.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The object.
    pub subject: AlertSubject,
    /// Start of the problem, if the tables contain it.
    pub since: Option<Time>,
    /// Description for users.
    pub text: String,
    /// Rank among the problems of the object.
    pub severity: Severity,
}

/// Problems that do not follow from the tables alone, each with its text.
#[derive(Debug, Default)]
pub struct Notices {
    /// Those of nodes.
    pub nodes: BTreeMap<NodeId, String>,
    /// The services with a certificate of the user that expires.
    pub certificates: BTreeMap<ServiceId, String>,
}

/// Returns all present problems.
#[must_use]
pub fn problems(store: &Store, notices: &Notices, now: Time) -> Vec<Problem> {
    let nodes = store.nodes().filter_map(|node| {
        node_problem(store, node, notices.nodes.get(&node.id))
            .or_else(|| backup_problem(store, node))
            .or_else(|| hook_problem(store, node))
    });
    let disks = store.nodes().filter_map(|node| disk_problem(node));
    let mut certificates = notices.certificates.clone();
    certificates.extend(super::certificates::problems(store, now));
    let failing = failing_services(store);
    // The backups report the result of their proof.
    let services = store.visible_services().filter(|service| !crate::proofs::is_of_proof(&service.spec.labels));
    let services = services.filter_map(|service| {
        let (severity, (since, text)) =
            service_problem(store, service, failing.get(service.spec.name.as_str()), certificates.get(&service.id), now)?;
        let text = format!("service {}: {text}", service.spec.name);
        Some(Problem { subject: AlertSubject::Service(service.id), since, text, severity })
    });
    // The texts contain output of commands, and reports of nodes.
    let shown = |problem: Problem| Problem { text: brief(&without_credentials(&problem.text), MAX_TEXT), ..problem };
    nodes.chain(disks).chain(services).map(shown).collect()
}

/// Returns the services whose host names answer mostly with errors, each with the text for users.
#[must_use]
pub fn failing_services(store: &Store) -> BTreeMap<&str, String> {
    let ready = store.nodes().filter(|node| node.state == NodeState::Ready);
    let reports =
        ready.flat_map(|node| node.description.failing_services.iter().map(move |service| (service.as_str(), node.name())));
    reports
        .map(|(service, node)| {
            (service, format!("most requests through {node} get a status from 500: see skep service logs {service}"))
        })
        .collect()
}

fn node_problem(store: &Store, node: &Node, notice: Option<&String>) -> Option<Problem> {
    let since = Some(node.state_since).filter(|since| since.0 != 0);
    let (since, text) = match node.state {
        NodeState::Down => (since, "does not answer".to_owned()),
        NodeState::Disconnected => (since, "has left the swarm".to_owned()),
        _ if node.busy => (None, "is overloaded".to_owned()),
        // A disk that cannot be written delays changes, and has its own alert.
        _ if notice.is_none() && !node.description.warning.is_empty() && node.description.disk().is_writable() => {
            let text = format!("node {}: {}", node.name(), node.description.warning);
            return Some(Problem { subject: AlertSubject::Node(node.id), since: None, text, severity: Severity::Warning });
        }
        _ if notice.is_none() => {
            let text = format!("node {}: {}", node.name(), crate::underlay::problem(store, node)?);
            let severity = if node.description.reach.silent.is_empty() { Severity::Warning } else { Severity::Failure };
            return Some(Problem { subject: AlertSubject::Node(node.id), since: None, text, severity });
        }
        _ => (None, notice?.clone()),
    };
    Some(Problem {
        subject: AlertSubject::Node(node.id),
        since,
        text: format!("node {} {text}", node.name()),
        severity: Severity::Failure,
    })
}

/// Returns the failure of a manager to back up the stacks.
fn backup_problem(store: &Store, node: &Node) -> Option<Problem> {
    let (_, failure) = store.cluster()?.recovery.as_ref()?.failure.as_ref().filter(|(manager, _)| *manager == node.id)?;
    let text = format!("node {}: the backup of the stacks failed: {}", node.name(), failure.text);
    Some(Problem { subject: AlertSubject::Node(node.id), since: Some(failure.at), text, severity: Severity::Backup })
}

/// Returns the failure of the address hook. Alerts are about nodes and services, so it counts for the first manager that is ready.
fn hook_problem(store: &Store, node: &Node) -> Option<Problem> {
    let error = Some(&store.cluster()?.way_in.error).filter(|error| !error.is_empty())?;
    store.managers().find(|manager| manager.state == NodeState::Ready).filter(|first| first.id == node.id)?;
    let text = format!("the address hook has failed, so visitors may be sent to a node that is down: {error}");
    Some(Problem { subject: AlertSubject::Node(node.id), since: None, text, severity: Severity::Warning })
}

fn disk_problem(node: &Node) -> Option<Problem> {
    let text = format!("the disk of node {} is {}", node.name(), node.description.disk_state()?);
    let severity = if node.description.disk().is_writable() { Severity::Warning } else { Severity::Failure };
    Some(Problem { subject: AlertSubject::Disk(node.id), since: None, text, severity })
}

/// The tasks of one slot.
#[derive(Default)]
struct Slot<'a> {
    is_served: bool,
    /// The slot of a job has done its work, so earlier failures no longer matter.
    is_complete: bool,
    /// The task that should run.
    waiting: Option<&'a Task>,
    /// Failures of the current revision.
    failures: Vec<&'a Task>,
}

impl<'a> Slot<'a> {
    fn add(&mut self, task: &'a Task, revision: u64) {
        let state = task.status.state;
        self.is_complete |= state == TaskState::Complete && task.iteration.is_some();
        if matches!(state, TaskState::Failed | TaskState::Rejected) {
            if task.revision == revision {
                self.failures.push(task);
            }
        } else if task.is_desired() && !state.is_terminal() {
            self.is_served |= state == TaskState::Running;
            self.waiting = Some(task);
        }
    }

    /// The latest failure.
    fn last(&self) -> Option<&'a Task> {
        self.failures.iter().copied().max_by_key(|task| task.meta.updated_at)
    }

    /// True if the tasks in the slot fail one after the other, also while the latest one still runs.
    fn fails(&self, now: Time) -> bool {
        // The times of the managers: clocks of nodes may differ.
        let mut times: Vec<Time> = self.failures.iter().map(|task| task.meta.updated_at).collect();
        times.sort_unstable();
        let [.., previous, last] = times[..] else { return false };
        now.since(last) < PROBATION && last.since(previous) < RELATED
    }

    /// True if a task waits for longer than it normally takes to start.
    fn waits(&self, now: Time) -> bool {
        let patience = |task: &Task| match task.status.state {
            TaskState::New | TaskState::Pending => PATIENCE,
            _ if !self.failures.is_empty() => PATIENCE,
            _ => SLOW_START,
        };
        !self.is_served && self.waiting.is_some_and(|task| now.since(task.meta.created_at) >= patience(task))
    }

    /// True if the last task has failed and is not replaced.
    fn is_given_up(&self) -> bool {
        self.waiting.is_none() && !self.failures.is_empty()
    }
}

/// Returns the latest failure in some slots.
fn latest_failure<'a>(slots: &[&Slot<'a>]) -> Option<&'a Task> {
    slots.iter().filter_map(|slot| slot.last()).max_by_key(|task| task.meta.updated_at)
}

/// Returns the text of an error without what only programs need.
fn error(task: &Task) -> String {
    let text = task.status.err.as_deref().or(task.given_up.as_deref()).unwrap_or(&task.status.message);
    let text = FIXED_BEGINNINGS.iter().fold(text, |text, beginning| text.strip_prefix(beginning).unwrap_or(text));
    brief(text, MAX_ERROR)
}

/// Returns the most severe problem of a service, and since when if the tables contain it.
fn service_problem(
    store: &Store,
    service: &Service,
    answers: Option<&String>,
    certificate: Option<&String>,
    now: Time,
) -> Option<(Severity, (Option<Time>, String))> {
    let paused = service
        .update_status
        .as_ref()
        .filter(|update| matches!(update.state, UpdateState::Paused | UpdateState::RollbackPaused));
    let pause = paused.map(|update| format!("the update is paused: {}", update.message));
    let is_active = needs_tasks(store, service);
    let of_tasks = if is_active && !is_calm(store, service, now) { task_problem(store, service, now) } else { None };
    if let Some((since, text)) = of_tasks.or_else(|| run_problem(store, service)).or_else(|| Some((None, answers?.clone()))) {
        let found = match pause {
            Some(pause) => (None, format!("{pause}; {text}")),
            None => (since, text),
        };
        return Some((Severity::Failure, found));
    }
    if let Some(text) = closed_loopback(service, |id| store.node(id).map(|node| &**node)) {
        return Some((Severity::Failure, (None, text)));
    }
    if (is_active || service.is_asleep())
        && let Some(found) = standby_alert(store, service)
    {
        return Some((Severity::Standby, found));
    }
    if is_active && let Some(found) = backup_alert(store, service) {
        return Some((Severity::Backup, found));
    }
    let label = store.options(service.id).errors().next().map(|error| format!("a label has no effect: {error}"));
    let lesser = [(Severity::Certificate, certificate.cloned()), (Severity::Pause, pause), (Severity::Warning, label)];
    lesser.into_iter().find_map(|(severity, text)| Some((severity, (None, text?))))
}

/// Returns the problem that the only node with the loopback ports of a service is lost. Its tasks may run elsewhere. `node` finds a node.
pub fn closed_loopback<'a>(service: &Service, node: impl FnOnce(NodeId) -> Option<&'a Node>) -> Option<String> {
    let spec = &service.spec;
    let owner = spec.loopback_node().filter(|_node| !spec.mode.is_stopped() || service.is_asleep())?;
    let is_forwarded =
        |port: &&PortConfig| port.mode == PublishMode::Ingress && port.host_ip.is_some_and(|ip| ip.is_loopback());
    spec.endpoint.ports.iter().find(is_forwarded)?;
    let cause = match node(owner) {
        Some(node) if matches!(node.state, NodeState::Ready | NodeState::Unknown) => return None,
        Some(node) => format!("{} is {}", node.name(), node.state.as_str()),
        None => "their node is not in the swarm".to_owned(),
    };
    Some(format!(
        "its ports on loopback are closed, because {cause}. To open them on another node: skep service update --label-add \
         {LOOPBACK_LABEL}=NODE_ID {}",
        spec.name
    ))
}

/// False for a service without replicas or nodes, and for a job without a run.
fn needs_tasks(store: &Store, service: &Service) -> bool {
    let mut classes = store.task_counts_of(service.id).map(|(class, _)| class);
    match service.spec.mode {
        ServiceMode::Replicated { replicas } => replicas > 0,
        ServiceMode::Global => classes.any(|class| class.is_desired && !class.state.is_terminal()),
        ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => {
            classes.any(|class| class.iteration == service.iteration())
        }
    }
}

/// True if no task waits, and all failed ones were replaced a while ago. Reads only the slots with failures.
pub(crate) fn is_calm(store: &Store, service: &Service, now: Time) -> bool {
    let is_replaced = |failed: &Task| {
        store.tasks_of_slot(service.id, failed.slot_key()).any(|task| task.is_desired() && !task.status.state.is_terminal())
    };
    let mut failed = store
        .ended(service.id, service.revision)
        .filter(|task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected));
    !store.task_counts_of(service.id).any(|(class, _)| class.is_desired && class.state < TaskState::Running)
        && failed.all(|task| now.since(task.meta.updated_at) >= PROBATION && is_replaced(task))
}

/// Returns what is wrong with the tasks of a service. Reads all of them.
pub(crate) fn task_problem(store: &Store, service: &Service, now: Time) -> Option<(Option<Time>, String)> {
    let mut slots: BTreeMap<SlotKey, Slot<'_>> = BTreeMap::new();
    for task in store.tasks_of_service(service.id).filter(|task| task.iteration == service.iteration()) {
        slots.entry(task.slot_key()).or_default().add(task, service.revision);
    }
    let live = slots.values().filter(|slot| slot.waiting.is_some()).count();
    let total = match service.spec.mode {
        ServiceMode::Replicated { replicas } => usize::try_from(replicas).unwrap_or(usize::MAX),
        // A node without a task is drained or lost.
        ServiceMode::Global => live,
        ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => slots.len(),
    };
    if live >= total {
        // The others are history, for example of a larger number of replicas.
        slots.retain(|_, slot| slot.waiting.is_some());
    }
    slots.retain(|_, slot| !slot.is_complete);
    let of = |found: usize| match (found, total) {
        (_, 1) => "its task".to_owned(),
        (some, all) if some >= all => format!("all {all} tasks"),
        (some, all) => format!("{some} of {all} tasks"),
    };
    let failing: Vec<_> = slots.values().filter(|slot| slot.fails(now)).collect();
    if let Some(task) = latest_failure(&failing) {
        return Some((None, format!("{} cannot keep running: {}", of(failing.len()), error(task))));
    }
    let given_up: Vec<_> = slots.values().filter(|slot| slot.is_given_up()).collect();
    if let Some(task) = latest_failure(&given_up)
        && live < total
        // The runs of a scheduled job have outcomes of their own.
        && service.schedule.is_none()
    {
        let text = format!("{} ended and will not be restarted: {}", of(given_up.len().min(total - live)), error(task));
        return Some((Some(task.meta.updated_at), text));
    }
    let waiting: Vec<_> = slots.values().filter(|slot| slot.waits(now)).collect();
    let task = waiting.iter().filter_map(|slot| slot.waiting).min_by_key(|task| task.meta.created_at)?;
    // After a failure, its reason is more useful than the state of the next task.
    let reason = match latest_failure(&waiting) {
        Some(failed) if task.status.err.is_none() => error(failed),
        _ if task.status.err.is_none() && task.status.state == TaskState::Starting => {
            "the container is not healthy yet, or does not listen on its ports".to_owned()
        }
        _ if task.status.err.is_none() => task.status.state.as_str().to_owned(),
        _ => error(task),
    };
    Some((Some(task.meta.created_at), format!("{} cannot start: {reason}", of(waiting.len()))))
}

/// Returns the problem of a job whose run hangs, or whose last run did not succeed.
fn run_problem(store: &Store, service: &Service) -> Option<(Option<Time>, String)> {
    let schedule = service.schedule.as_ref()?;
    if let Some(since) = schedule.stuck_since() {
        return Some((Some(since), "its run does not end, so later runs are skipped".to_owned()));
    }
    let runs = &schedule.runs;
    let counts = |outcome| !matches!(outcome, RunOutcome::Running | RunOutcome::Skipped | RunOutcome::Stopped);
    let last = runs.iter().rev().find(|run| counts(run.outcome))?;
    let took = last.ended.zip(last.started).map(|(end, start)| end.since(start));
    let is_overdue =
        store.options(service.id).schedule().is_some_and(|settings| settings.timeout.is_some() && took >= settings.timeout);
    match last.outcome {
        RunOutcome::Failed if is_overdue => Some((last.ended, "its last run exceeded its time limit".to_owned())),
        RunOutcome::Failed => Some((last.ended, "its last run failed".to_owned())),
        RunOutcome::Missed => Some((Some(last.due), "it missed its last run".to_owned())),
        _ => None,
    }
}
