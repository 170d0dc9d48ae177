//! Judges a deploy by the answers of the application.
//!
//! ```text
//! before the first step    survey: the ports and answers of old tasks, and the answers at the stack's addresses
//! a new task starts        its node holds it back until it answers as well as the old task
//! all new tasks run        bad answers at the addresses begin to count
//! all steps are done       the old tasks are gone, so a good answer settles its address
//! ```

use std::time::Duration;

use skep_options::hosts::routed_ports;
use skep_state::Store;
use skep_types::answers::{Answer, BadAnswers, Patience, ProbeRequest, StackAddress};
use skep_types::deploy::{Deploy, DeployState, DeployStep, StepChange, StepState};
use skep_types::object::{Service, TaskState};
use skep_types::spec::{Protocol, PublishMode, ServiceSpec, UpdateConfig, UpdateOrder};
use skep_types::{TaskId, Time};

use super::readiness::{self, Readiness};
use super::revert::rolls_back;
use super::upgrade::{is_built, is_upgrade};
use super::{PATIENCE, add_error, are_steps_over};

/// Time for the start of an application without files.
const START: Duration = Duration::from_secs(120);
/// The same with files. It may be converting them, and the previous version could then no longer read them.
const START_WITH_FILES: Duration = Duration::from_secs(600);
/// Time for the errors of a new task whose predecessor has stopped. Visitors wait meanwhile, so a second error decides.
const CLEAR_FAILURE: Duration = Duration::from_millis(500);
/// Time for an answer of the old version. The deploy waits for it.
pub const SURVEY_LIMIT: Duration = Duration::from_secs(1);
/// Max addresses of a service. A range of ports usually belongs to one program.
const MAX_OF_SERVICE: usize = 4;
/// Max addresses, and max tasks, in a survey. All are requested at once.
pub(super) const MAX_SURVEYED: usize = 64;

/// The requests that show how a stack behaves before a deploy.
#[derive(Debug, PartialEq, Eq)]
pub struct Survey {
    /// An old task of each updated service.
    pub tasks: Vec<SurveyedTask>,
    /// Addresses, each with the name of its service.
    pub addresses: Vec<(String, StackAddress)>,
    /// The time that the new version gets at the addresses.
    pub patience: Patience,
}

/// The request to an old task, and the terms for its successors.
#[derive(Debug, PartialEq, Eq)]
pub struct SurveyedTask {
    /// Name of its service.
    pub service: String,
    /// The task.
    pub task: TaskId,
    /// The request.
    pub request: ProbeRequest,
    /// The time that a new task gets.
    pub patience: Patience,
    /// The old task stops before the new one starts.
    pub interrupts: bool,
}

/// The meaning of answers at the addresses of a stack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// All new tasks run. Old ones may still answer through open connections.
    Started,
    /// Only new tasks answer.
    Replaced,
}

pub(super) fn running_task(store: &Store, service: &Service) -> Option<TaskId> {
    let mut tasks = store.tasks_of_service(service.id);
    tasks.find(|task| task.is_desired() && !task.is_spare && task.status.state == TaskState::Running).map(|task| task.id)
}

/// Returns the addresses of a service that runs. A request must not wake one that sleeps.
fn addresses(store: &Store, service: &Service) -> Vec<StackAddress> {
    if running_task(store, service).is_none() || service.spec.labels.contains_key(skep_options::hosts::PAUSE) {
        return Vec::new();
    }
    let options = store.options(service.id);
    let names = options.hosts().iter().flat_map(|group| &group.names).filter(|name| !name.host.starts_with('*'));
    let ports = service.ports.iter().filter(|port| port.mode == PublishMode::Ingress && port.protocol == Protocol::Tcp);
    let all =
        names.map(|name| StackAddress::Host(name.to_string())).chain(ports.map(|port| StackAddress::Port(port.published)));
    all.take(MAX_OF_SERVICE).collect()
}

fn patience(updated: &[&ServiceSpec]) -> Patience {
    let has_files = updated.iter().any(|spec| spec.task.container.writes_files());
    let monitor = updated.iter().filter_map(|spec| Some(spec.update.as_ref()?.monitor)).max().unwrap_or_default();
    let deadline = updated.iter().filter_map(|spec| skep_options::deadline(&spec.labels)).max();
    Patience {
        // The files may be those of a database, whose clients fail until it has recovered.
        errors: if has_files { monitor.max(PATIENCE) } else { monitor },
        start: deadline.unwrap_or(if has_files { START_WITH_FILES } else { START }),
    }
}

/// Returns the time for the errors of a service's new task. Its own files are no reason for errors, but those of a database are.
fn time_for_errors(spec: &ServiceSpec, update: &UpdateConfig, updated: &[&ServiceSpec]) -> Duration {
    let is_own = |source: &str| spec.task.container.mounts.iter().any(|mount| mount.source == source);
    if updated.iter().flat_map(|other| other.task.container.written_mounts()).any(|mount| !is_own(&mount.source)) {
        update.monitor.max(PATIENCE)
    } else if update.order == UpdateOrder::StopFirst && update.monitor <= UpdateConfig::default().monitor {
        CLEAR_FAILURE
    } else {
        update.monitor
    }
}

/// Returns the requests before a deploy with these steps. `None` if answers cannot decide about it.
#[must_use]
pub fn survey(store: &Store, stack: &str, steps: &[DeployStep]) -> Option<Survey> {
    let updates = steps.iter().filter(|step| step.change == StepChange::Update && !step.is_job);
    let updated: Vec<&ServiceSpec> = updates.filter_map(|step| step.spec.as_deref()).filter(|spec| rolls_back(spec)).collect();
    let is_stopped = |spec: &&ServiceSpec| spec.mode.is_stopped();
    if updated.iter().all(is_stopped) {
        return None;
    }
    let services: Vec<&Service> = store.services_of_stack(stack).map(|one| &**one).collect();
    let host_of = |service: &&Service| {
        let options = store.options(service.id);
        let mut names = options.hosts().iter().flat_map(|group| &group.names);
        names.find(|name| !name.host.starts_with('*')).map(|name| name.host.clone())
    };
    let any_host = services.iter().find_map(host_of).unwrap_or_else(|| "localhost".to_owned());
    let patience = patience(&updated);
    let task = |spec: &&ServiceSpec| {
        let service: &Service = store.service_by_name(&spec.name)?;
        // The ports of a group may belong to members, which start after their main task.
        if services.iter().any(|other| other.spec.labels.get(skep_options::GROUP) == Some(&spec.name)) {
            return None;
        }
        let mut public = routed_ports(store.options(service.id).hosts(), &service.spec);
        public.extend(service.ports.iter().map(|port| port.target));
        let update = spec.update.as_ref()?;
        let interrupts = update.order == UpdateOrder::StopFirst;
        // The other ports of a foreign image that cannot overlap are usually those of a database.
        let ports = (interrupts && !is_built(&service.spec)).then_some(public);
        let request = ProbeRequest { host: host_of(&service).unwrap_or_else(|| any_host.clone()), ports, limit: SURVEY_LIMIT };
        let patience = Patience { errors: time_for_errors(spec, update, &updated), ..patience };
        Some(SurveyedTask { service: spec.name.clone(), task: running_task(store, service)?, request, patience, interrupts })
    };
    let mut watched = Vec::new();
    // A user who stops or removes a part of the application expects that it no longer answers.
    if !updated.iter().any(is_stopped) && steps.iter().all(|step| step.change != StepChange::Remove) {
        for service in &services {
            watched.extend(addresses(store, service).into_iter().map(|address| (service.spec.name.clone(), address)));
        }
        watched.truncate(MAX_SURVEYED);
    }
    let tasks = updated.iter().filter_map(task).take(MAX_SURVEYED).collect();
    Some(Survey { tasks, addresses: watched, patience })
}

/// Returns the meaning that answers have now. `None` if none are needed.
#[must_use]
pub fn stage(deploy: &Deploy, store: &Store, now: Time) -> Option<Stage> {
    if deploy.record.state != DeployState::Running || deploy.addresses.is_empty() {
        return None;
    }
    let runs = |step: &DeployStep| {
        let service = store.service_by_name(&step.service);
        step.state == StepState::Done
            || step.state == StepState::Applied
                && service.is_some_and(|one| readiness::of_service(store, one, now) <= Readiness::Up)
    };
    if are_steps_over(deploy) { Some(Stage::Replaced) } else { deploy.steps.iter().all(runs).then_some(Stage::Started) }
}

/// Records answers that were requested in a stage. Fails the deploy if an address has given bad ones for too long.
pub fn record(deploy: &mut Deploy, store: &Store, stage: Stage, answers: &[(StackAddress, Answer)], now: Time) {
    if deploy.record.state != DeployState::Running {
        return;
    }
    deploy.addresses.retain_mut(|watched| {
        let Some((_, answer)) = answers.iter().find(|(address, _)| *address == watched.address) else { return true };
        watched.bad = BadAnswers::after(watched.bad, *answer, now);
        let exists =
            store.service_by_name(&watched.service).is_some_and(|one| addresses(store, one).contains(&watched.address));
        exists && (stage == Stage::Started || watched.bad.is_some())
    });
    let failed = deploy.addresses.iter().find_map(|one| Some((one, one.bad.filter(|bad| bad.exceeds(one.patience, now))?)));
    let Some((watched, bad)) = failed else { return };
    // The service with the address may be an unchanged proxy. The last changed one is the nearest behind it, unless it is a database.
    let is_database = |step: &DeployStep| {
        let specs = step.previous.as_deref().zip(store.service_by_name(&step.service));
        specs.is_some_and(|(old, new)| is_upgrade(old, &new.spec) && !is_built(&new.spec))
    };
    let updates = deploy.steps.iter_mut().filter(|step| step.change == StepChange::Update && !step.is_job);
    let nearest = updates.max_by_key(|step| (step.service == watched.service, !is_database(step)));
    let Some(step) = nearest else { return deploy.addresses.clear() };
    step.task = store.service_by_name(&step.service).and_then(|service| running_task(store, service));
    let error = format!(
        "{} of {} gave {} before the deploy, and {} for {} s after it. If that is intended, set \
         deploy.update_config.failure_action: continue for the changed services",
        watched.address,
        watched.service,
        watched.before,
        bad.answer,
        now.since(bad.since).as_secs(),
    );
    add_error(step, &error);
}
