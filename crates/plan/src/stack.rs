//! Plans the way from the tables to the files of a stack, or to one of its versions. Dry runs, deploys, rollbacks and the web page all use
//! [`plan`], so they see the same changes and ask the same questions.
//!
//! ```text
//! files ─────────────┐
//!                    ├─► networks ─► secrets and configs ─► services ─► questions
//! version ─► select ─┘
//! ```

mod compare;
mod effects;
mod files;
mod networks;
mod questions;
mod rollback;
pub mod versions;

use std::collections::BTreeSet;

use skep_state::Store;
use skep_types::object::{Service, TaskState};
use skep_types::spec::RestartCondition;
use skep_types::stack::Stack;
use skep_types::stack_plan::{
    Notice, Question, ServiceAction, ServicePlan, StackGoal, StackPlan, StackService, StackSpec, TaskEffects,
};

pub use self::effects::add_effects;
pub use self::files::named_by;
pub use self::questions::label_of;
use crate::deploy::runs_at_each_update;

/// Returns the changes that bring a stack to its goal. `history` has the versions that must stay usable.
///
/// # Errors
/// The reason why the goal cannot be reached.
pub fn plan(store: &Store, name: &str, history: &Stack, goal: &StackGoal) -> Result<StackPlan, String> {
    let mut plan = StackPlan::default();
    match goal {
        StackGoal::Files(spec) => {
            let mut services = spec.services.clone();
            networks::plan(store, &spec.networks, &mut services, &mut plan);
            files::plan(store, name, history, &spec.files, &mut services, &mut plan)?;
            plan.removals = removals(store, name, spec);
            plan.questions.extend(plan.removals.iter().map(|name| (name.clone(), Question::Removed)));
            plan_services(store, &services, &mut plan);
            add_restarts(store, &services, &mut plan);
            protect_migrations(store, &mut plan);
        }
        StackGoal::Version { history, target, prunes } => {
            let mut services = rollback::select(store, name, history, target, *prunes, &mut plan)?;
            networks::plan(store, &rollback::lost_networks(store, name, history, &services), &mut services, &mut plan);
            // The user cannot change the settings of an earlier version.
            plan.fixed.clear();
            plan_services(store, &services, &mut plan);
            if !rollback::is_managed(history) {
                // Docker's clients have deployed the stack, and they ask nothing.
                plan.questions.clear();
            }
        }
    }
    Ok(plan)
}

/// Asks before a migration is replaced that has not ended, for example after a cancelled deploy. Its data would stay half changed.
fn protect_migrations(store: &Store, plan: &mut StackPlan) {
    let is_running = |service: &Service| {
        let has = |state| {
            store.tasks_of_service(service.id).any(|task| task.iteration == service.iteration() && task.status.state == state)
        };
        // The deploy is probably the remedy for one that keeps failing.
        runs_at_each_update(&service.spec) && has(TaskState::Running) && !has(TaskState::Failed)
    };
    let changed = plan.services.iter().filter(|service| service.action != ServiceAction::Keep);
    let running = changed.filter_map(|service| service.old.as_deref()).filter(|old| is_running(old));
    plan.questions.extend(running.map(|service| (service.spec.name.clone(), Question::StopsMigration)));
}

/// Returns the names of the services that the files no longer have.
fn removals(store: &Store, stack: &str, spec: &StackSpec) -> Vec<String> {
    let mut names: BTreeSet<&String> = store.services_of_stack(stack).map(|service| &service.spec.name).collect();
    for name in spec.services.iter().map(|service| &service.spec.name).chain(&spec.kept) {
        names.remove(name);
    }
    names.into_iter().cloned().collect()
}

fn plan_services(store: &Store, services: &[StackService], plan: &mut StackPlan) {
    for service in services {
        let mut spec = service.spec.clone();
        let old = store.service_by_name(&spec.name).cloned();
        let mut action = ServiceAction::Create;
        if let Some(old) = &old {
            let requested = spec.mode.replicas();
            if let Some(replicas) = compare::keep_counters(old, &mut spec)
                && service.has_replicas
                && replicas != requested
            {
                plan.notices.push((spec.name.clone(), Notice::Scaled { replicas, requested }));
            }
            plan.questions.extend(questions::of(&old.spec, &spec).into_iter().map(|question| (spec.name.clone(), question)));
            action = if old.spec.mode.as_str() != spec.mode.as_str() {
                ServiceAction::Replace
            } else if compare::is_equivalent(&old.spec, &spec) {
                // Another spelling of the same settings would replace the tasks.
                let credentials = spec.task.registry_auth.take();
                spec.clone_from(&old.spec);
                spec.task.registry_auth = credentials;
                ServiceAction::Keep
            } else {
                ServiceAction::Update
            };
        }
        plan.services.push(ServicePlan { action, old, spec, after: service.after.clone(), effects: TaskEffects::default() });
    }
}

/// Gives new tasks to unchanged services that have failed for good, or that follow a changed one.
fn add_restarts(store: &Store, services: &[StackService], plan: &mut StackPlan) {
    let changed = plan.services.iter().filter(|service| service.action != ServiceAction::Keep);
    let changed: BTreeSet<String> = changed.map(|service| service.spec.name.clone()).collect();
    for (planned, service) in plan.services.iter_mut().zip(services).filter(|(one, _)| one.action == ServiceAction::Keep) {
        if planned.old.as_ref().is_some_and(|old| has_given_up(store, old)) {
            planned.action = ServiceAction::Retry;
        } else if let Some(cause) = service.restarts_with.iter().find(|name| changed.contains(*name)) {
            planned.action = ServiceAction::RestartWith(cause.clone());
        } else {
            continue;
        }
        planned.spec.task.force_update = planned.spec.task.force_update.wrapping_add(1);
    }
}

/// True if a service has failed, and the swarm does not try again.
fn has_given_up(store: &Store, service: &Service) -> bool {
    let all = store.tasks_of_service(service.id);
    let tasks: Vec<_> = all.filter(|task| task.revision == service.revision && task.iteration == service.iteration()).collect();
    if tasks.is_empty() || service.schedule.is_some() || !tasks.iter().all(|task| task.status.state.is_terminal()) {
        return false;
    }
    let policy = service.spec.task.restart.clone().unwrap_or_default();
    let complete = tasks.iter().filter(|task| task.status.state == TaskState::Complete);
    let complete: BTreeSet<_> = complete.map(|task| task.slot_key()).collect();
    let may_end = service.spec.mode.is_job() || policy.condition != RestartCondition::Any;
    let has_succeeded = may_end && tasks.iter().all(|task| complete.contains(&task.slot_key()));
    !has_succeeded && (policy.condition == RestartCondition::None || policy.max_attempts > 0)
}

#[cfg(test)]
mod tests;
