//! Plans the way from the tables to a goal of a stack, such as its files or one of its versions. Dry runs, the commands and the web page
//! all use [`plan`], so they see the same changes and ask the same questions.
//!
//! ```text
//! files ─► nodes ─► defaults ─┐
//!                             ├─► networks ─► secrets and configs ─► services ─► questions
//! version ─► select ──────────┘
//! ```

mod backups;
pub(crate) mod compare;
mod defaults;
mod effects;
mod files;
mod networks;
mod questions;
mod removal;
mod restore;
mod rollback;
mod stop;
mod ties;
pub mod versions;

use std::collections::{BTreeMap, BTreeSet};

use skep_options::standby::{SYNC, is_requested};
use skep_state::Store;
use skep_types::object::{Service, TaskState};
use skep_types::spec::{RestartCondition, ServiceSpec};
use skep_types::stack::{STOPPED_LABEL, Stack};
use skep_types::stack_plan::{
    Notice, PlacementCause, Question, ServiceAction, ServicePlan, StackGoal, StackPlan, StackService, StackSpec, TaskEffects,
};

pub use self::backups::{NewVolumes, new_volumes};
pub(crate) use self::defaults::is_server;
pub use self::effects::add_effects;
pub use self::files::named_by;
pub use self::questions::{label_of, read_only_volumes, risky_returns};
pub use self::restore::{place, volumes_of};
pub(crate) use self::stop::{is_stopped, started, stopped};
pub(crate) use self::ties::host_need;
pub use self::ties::simulate_adoption;
use crate::deploy::{is_between_attempts, runs_at_each_update};
use crate::protection;
use crate::standby::{JournalRestart, awaited_restart, wants_journal};

/// Returns the changes that bring a stack to its goal. `history` reads the versions that must stay usable, which few plans need.
///
/// # Errors
/// The reason why the goal cannot be reached.
pub fn plan(
    store: &Store,
    name: &str,
    history: &dyn Fn() -> Result<Stack, String>,
    goal: &StackGoal,
) -> Result<StackPlan, String> {
    let mut plan = StackPlan::default();
    match goal {
        StackGoal::Files(spec) => {
            let mut services = [&spec.services[..], &spec.unselected].concat();
            if let Some(facts) = &spec.facts {
                ties::plan(store, facts, &mut services, spec.services.len(), &mut plan);
            }
            services.truncate(spec.services.len());
            if !plan.unknown_paths.is_empty() || !plan.obstacles.is_empty() {
                return Ok(plan);
            }
            networks::plan(store, &spec.networks, &mut services, &mut plan);
            files::plan(store, name, history, &spec.files, &mut services, &mut plan)?;
            if spec.facts.is_some() {
                services.iter_mut().for_each(|service| defaults::complete(store, name, service));
            }
            plan_others(store, name, spec, &mut plan);
            plan_services(store, &services, &mut plan);
            if spec.facts.is_some() {
                questions::add_open_ports(&mut plan);
            }
            add_restarts(store, &services, &mut plan);
            protect_migrations(store, &mut plan);
        }
        StackGoal::Removed => removal::plan(store, name, &mut plan),
        StackGoal::Version { history, target, prunes } => plan_version(store, name, history, target, *prunes, &mut plan)?,
        StackGoal::Stopped => stop::plan_stop(store, name, &mut plan)?,
        StackGoal::Started => stop::plan_start(store, name, &mut plan)?,
        StackGoal::Restored(goal) => restore::plan(store, name, goal, &mut plan)?,
    }
    backups::check_keepers(store, &mut plan);
    Ok(plan)
}

fn plan_version(
    store: &Store,
    name: &str,
    history: &Stack,
    target: &str,
    prunes: bool,
    plan: &mut StackPlan,
) -> Result<(), String> {
    let mut services = rollback::select(store, name, history, target, prunes, plan)?;
    networks::plan(store, &rollback::lost_networks(store, name, history, &services), &mut services, plan);
    // The user cannot change the settings of an earlier version.
    plan.fixed.clear();
    plan_services(store, &services, plan);
    if !rollback::is_managed(history) {
        // Docker's clients have deployed the stack, and they ask nothing about its specs.
        plan.questions.retain(|(_, question)| *question == Question::UnknownSpec);
    }
    Ok(())
}

/// True for a migration that has not ended, for example after a cancelled deploy. Without it, its data would stay half changed.
fn is_migrating(store: &Store, service: &Service) -> bool {
    let has = |state| {
        store.tasks_of_service(service.id).any(|task| task.iteration == service.iteration() && task.status.state == state)
    };
    // A change is probably the remedy for one that keeps failing.
    runs_at_each_update(&service.spec) && has(TaskState::Running) && !has(TaskState::Failed)
}

/// Asks before a running migration is replaced.
fn protect_migrations(store: &Store, plan: &mut StackPlan) {
    let changed = plan.services.iter().filter(|service| service.action != ServiceAction::Keep);
    let running = changed.filter_map(|service| service.old.as_deref()).filter(|old| is_migrating(store, old));
    plan.questions.extend(running.map(|service| (service.spec.name.clone(), Question::StopsMigration)));
}

/// Removes the services that the files no longer have, and names those that stay stopped.
fn plan_others(store: &Store, stack: &str, spec: &StackSpec, plan: &mut StackPlan) {
    let mut others: BTreeMap<_, _> = store.services_of_stack(stack).map(|service| (&service.spec.name, service)).collect();
    for service in &spec.services {
        others.remove(&service.spec.name);
    }
    for (name, service) in others {
        if !spec.kept.contains(name) {
            plan.removals.push(name.clone());
            plan.questions.push((name.clone(), Question::Removed));
        } else if spec.facts.is_some() && service.spec.labels.contains_key(STOPPED_LABEL) {
            plan.notices.push((name.clone(), Notice::Stopped));
        }
    }
}

fn plan_services(store: &Store, services: &[StackService], plan: &mut StackPlan) {
    for service in services {
        let mut spec = service.spec.clone();
        skep_options::migrations::take_added(&mut spec.labels);
        let given = protection::planned(store, &spec);
        protection::mirror(store, &mut spec, &given);
        let backups = given.no_backups.clone().map(PlacementCause::NoBackups);
        let standby = given.no_standby.clone().map(PlacementCause::NoStandby);
        let causes = backups.into_iter().chain(standby).chain(given.tie.clone().map(PlacementCause::ManualStandby));
        plan.placements.extend(causes.map(|cause| (spec.name.clone(), cause)));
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
            let mut questions = questions::of_service(old, &spec, &given);
            questions.retain(|question| !questions::is_same_directory(store, &plan.directories, &old.spec, question));
            plan.questions.extend(questions.into_iter().map(|question| (spec.name.clone(), question)));
            action = if old.spec.mode.as_str() != spec.mode.as_str() {
                ServiceAction::Replace
            } else if compare::has_other_build(&old.spec, &spec, plan.version.is_some()) {
                spec.task.force_update = spec.task.force_update.wrapping_add(1);
                ServiceAction::Update
            } else if needs_mount(store, old, &spec) {
                plan.notices.push((spec.name.clone(), Notice::GetsJournal));
                spec.task.force_update = spec.task.force_update.wrapping_add(1);
                ServiceAction::Update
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
        let interruption = defaults::interruption(&spec);
        let after = service.after.clone();
        plan.services.push(ServicePlan { action, old, spec, after, effects: TaskEffects::default(), interruption });
    }
}

/// True if a new task would give the volumes of a service their journal. A change of labels alone replaces none.
fn needs_mount(store: &Store, old: &Service, spec: &ServiceSpec) -> bool {
    let is_off = spec.labels.get(SYNC).is_some_and(|value| value.trim() == "off");
    let is_new = is_requested(&spec.labels) && !wants_journal(store, old) && old.spec.mode.replicas() > 0;
    !is_off && (is_new || awaited_restart(store, old) == Some(JournalRestart::Task))
}

/// Gives new tasks to unchanged services that have failed for good, to failed or undone jobs, and to services that follow a changed one.
fn add_restarts(store: &Store, services: &[StackService], plan: &mut StackPlan) {
    let is_reordered =
        |service: &ServicePlan| service.old.as_ref().is_some_and(|old| compare::only_reorders(&old.spec, &service.spec));
    let changed = plan.services.iter().filter(|service| service.action != ServiceAction::Keep && !is_reordered(service));
    let changed: BTreeSet<String> = changed.map(|service| service.spec.name.clone()).collect();
    for (planned, service) in plan.services.iter_mut().zip(services).filter(|(one, _)| one.action == ServiceAction::Keep) {
        if planned.old.as_ref().is_some_and(|old| has_given_up(store, old) || is_between_attempts(store, old)) {
            planned.action = ServiceAction::Retry;
        } else if planned.old.as_ref().is_some_and(|old| restore::is_undone(store, old)) {
            planned.action = ServiceAction::Repeat;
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
