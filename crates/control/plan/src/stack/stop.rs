//! Stops and starts the services of a stack. A stopped service has a label, and no replicas or a paused schedule.

use skep_options::{SCHEDULE_PAUSE, has_schedule, main_service};
use skep_state::Store;
use skep_types::object::{NodeState, Service};
use skep_types::operation::Operation;
use skep_types::spec::{ServiceMode, ServiceSpec};
use skep_types::stack::STOPPED_LABEL;
use skep_types::stack_plan::{Notice, ServiceAction, ServicePlan, StackPlan, TaskEffects};

use crate::protection::has_previous_manager;

/// The constraint with which release 0.3.0 has stopped global services.
const NOWHERE: &str = "node.id==stopped";

/// True for a service that is no job, and gets no tasks.
pub(crate) fn is_stopped(spec: &ServiceSpec) -> bool {
    spec.mode.is_stopped() || spec.mode == ServiceMode::Global && spec.labels.contains_key(STOPPED_LABEL)
}

/// Returns the spec with which a service starts no tasks. `None` if it needs no change.
pub(crate) fn stopped(spec: &ServiceSpec, is_asleep: bool) -> Option<ServiceSpec> {
    let mut spec = spec.clone();
    let is_paused = skep_options::value(&spec.labels, SCHEDULE_PAUSE).is_some_and(|value| value == "true");
    let is_member = main_service(&spec).is_some();
    let number = match &mut spec.mode {
        // Members of a group get the number of their main service.
        ServiceMode::Replicated { replicas } if !is_member && (*replicas > 0 || is_asleep) => std::mem::take(replicas).max(1),
        ServiceMode::Global if !spec.labels.contains_key(STOPPED_LABEL) => 1,
        mode if mode.is_job() && has_schedule(&spec.labels) && !is_paused => {
            spec.labels.insert(SCHEDULE_PAUSE.to_owned(), "true".to_owned());
            1
        }
        _ => return None,
    };
    spec.labels.insert(STOPPED_LABEL.to_owned(), number.to_string());
    Some(spec)
}

/// Returns the spec from before [`stopped`]. `None` if it needs no change.
pub(crate) fn started(spec: &ServiceSpec) -> Option<ServiceSpec> {
    let mut spec = spec.clone();
    let replicas = spec.labels.remove(STOPPED_LABEL)?.parse().unwrap_or(1);
    spec.labels.remove(SCHEDULE_PAUSE);
    if spec.mode.is_stopped() {
        spec.mode = ServiceMode::Replicated { replicas };
    }
    spec.task.placement.constraints.retain(|constraint| constraint != NOWHERE);
    Some(spec)
}

/// Adds all services of a stack to a plan, each with its new spec if it gets one.
pub(super) fn add_services(store: &Store, stack: &str, plan: &mut StackPlan, change: impl Fn(&Service) -> Option<ServiceSpec>) {
    for old in store.services_of_stack(stack) {
        let spec = change(old);
        plan.services.push(ServicePlan {
            action: if spec.is_some() { ServiceAction::Update } else { ServiceAction::Keep },
            spec: spec.unwrap_or_else(|| old.spec.clone()),
            old: Some(old.clone()),
            after: Vec::new(),
            effects: TaskEffects::default(),
            interruption: None,
        });
    }
    plan.services.sort_by(|one, other| one.spec.name.cmp(&other.spec.name));
}

fn require_services(stack: &str, plan: &StackPlan) -> Result<(), String> {
    if plan.services.is_empty() { Err(format!("nothing found in stack: {stack}")) } else { Ok(()) }
}

pub(super) fn plan_stop(store: &Store, stack: &str, plan: &mut StackPlan) -> Result<(), String> {
    plan.operation = Some(Operation::Stop { ended: None });
    add_services(store, stack, plan, |service| stopped(&service.spec, service.is_asleep()));
    for service in store.services_of_stack(stack) {
        let name = &service.spec.name;
        if service.spec.mode == ServiceMode::Global && has_previous_manager(store) {
            return Err(format!(
                "stop stack {stack}: a manager of the previous release would keep the global service {name} running: upgrade all managers"
            ));
        }
        plan.notices.extend(remaining_task(store, stack, service).map(|notice| (name.clone(), notice)));
    }
    require_services(stack, plan)
}

pub(super) fn plan_start(store: &Store, stack: &str, plan: &mut StackPlan) -> Result<(), String> {
    plan.operation = Some(Operation::Start);
    add_services(store, stack, plan, |service| started(&service.spec));
    require_services(stack, plan)
}

/// Returns the reason why a service may still have a task when its stack is stopped.
fn remaining_task(store: &Store, stack: &str, service: &Service) -> Option<Notice> {
    let live = store.tasks_of_service(service.id).filter(|task| !task.status.state.is_terminal());
    let mut nodes = live.filter_map(|task| store.node(task.node?)).peekable();
    nodes.peek()?;
    let is_foreign = |main: &&str| store.services_of_stack(stack).all(|other| other.spec.name != *main);
    if service.spec.mode.is_job() {
        Some(Notice::RunsToEnd)
    } else if let Some(main) = main_service(&service.spec).filter(is_foreign) {
        Some(Notice::FollowsMain(main.to_owned()))
    } else {
        nodes.find(|node| node.state == NodeState::Down).map(|node| Notice::StopsLater(node.name().to_owned()))
    }
}
