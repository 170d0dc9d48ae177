//! Turns the request for a deploy into its steps.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use skep_state::Store;
use skep_types::Time;
use skep_types::deploy::{Deploy, DeployOrder, DeployStep, OrderedService, StepChange};
use skep_types::history::STACK_LABEL;
use skep_types::spec::ServiceSpec;

use super::readiness;

/// Time for which the result of a deploy outlasts its services, so that its client can read it.
const RESULT_TIME: Duration = Duration::from_secs(60);

/// True for a job without a schedule, such as a migration.
pub(crate) fn runs_at_each_update(spec: &ServiceSpec) -> bool {
    spec.mode.is_job() && !skep_options::has_schedule(&spec.labels)
}

fn step(spec: &ServiceSpec, change: StepChange) -> DeployStep {
    DeployStep { service: spec.name.clone(), change, is_job: runs_at_each_update(spec), ..DeployStep::default() }
}

/// Compares a requested spec with a stored one, which also has the values that the managers derive from its labels.
fn is_same(stored: &ServiceSpec, requested: &ServiceSpec) -> bool {
    let mut requested = requested.clone();
    requested.traefik.clone_from(&stored.traefik);
    requested.task.userns.clone_from(&stored.task.userns);
    requested.task.can_be_busy = stored.task.can_be_busy;
    requested == *stored
}

/// Returns the steps of a request.
///
/// # Errors
/// The reason why the request is invalid.
pub fn steps(store: &Store, stack: &str, order: &DeployOrder) -> Result<Vec<DeployStep>, String> {
    let check_stack = |spec: &ServiceSpec| match spec.labels.get(STACK_LABEL) {
        Some(name) if name == stack => Ok(()),
        _ => Err(format!("service {} lacks the label {STACK_LABEL}={stack}: remove it, or use another name", spec.name)),
    };
    let mut removals: BTreeSet<&str> = order.removals.iter().map(String::as_str).collect();
    let (mut steps, mut earlier) = (Vec::new(), BTreeSet::new());
    for OrderedService { name, spec, after } in &order.services {
        if let Some(other) = after.iter().find(|other| !earlier.contains(&other.service)) {
            return Err(format!("service {name} waits for {}, which must come before it in the request", other.service));
        }
        if !earlier.insert(name) || spec.as_ref().is_some_and(|spec| spec.name != *name) {
            return Err(format!("service {name} must be in the request once, with this name in its spec"));
        }
        let old = store.service_by_name(name).filter(|_| !removals.contains(name.as_str())).map(|old| &old.spec);
        old.into_iter().chain(spec).try_for_each(check_stack)?;
        let new = spec.as_ref().or(old).ok_or_else(|| format!("service {name} does not exist, so it needs a spec"))?;
        let change = match old {
            None => StepChange::Create,
            Some(old) if is_same(old, new) => StepChange::Keep,
            Some(old) if old.mode.as_str() == new.mode.as_str() => StepChange::Update,
            Some(_) => {
                removals.insert(name);
                StepChange::Create
            }
        };
        let spec = (change != StepChange::Keep).then(|| Arc::new(new.clone()));
        steps.push(DeployStep { spec, after: after.clone(), ..step(new, change) });
    }
    drop_needless_waits(store, &mut steps);
    // Removals come first: a renamed service needs the ports and volumes of the old one.
    let removed = removals.into_iter().filter_map(|name| store.service_by_name(name));
    let removal = |spec| check_stack(spec).map(|()| step(spec, StepChange::Remove));
    removed.map(|old| removal(&old.spec)).chain(steps.into_iter().map(Ok)).collect()
}

/// An unchanged service only passes on the order to changed ones. An unchanged job that none of the others awaits may run for hours,
/// so it only counts after a failure.
fn drop_needless_waits(store: &Store, steps: &mut Vec<DeployStep>) {
    let names = |step: &DeployStep| step.after.iter().map(|other| other.service.clone()).collect::<Vec<_>>();
    let awaited: BTreeSet<String> = steps.iter().flat_map(names).collect();
    let has_failed = |name: &str| store.service_by_name(name).is_some_and(|job| readiness::of_failed_job(store, job).is_some());
    steps.retain(|step| {
        step.change != StepChange::Keep || !step.is_job || awaited.contains(&step.service) || has_failed(&step.service)
    });
    let mut needed = BTreeSet::new();
    for step in steps.iter_mut().rev() {
        if step.change == StepChange::Keep && !needed.contains(&step.service) {
            step.after.clear();
        }
        needed.extend(names(step));
    }
}

/// True if a deploy has ended, and its services have since been removed.
#[must_use]
pub fn is_obsolete(store: &Store, deploy: &Deploy, now: Time) -> bool {
    let mut services = deploy.steps.iter().filter_map(|step| store.service_by_name(&step.service));
    deploy.record.ended.is_some_and(|end| end.after(RESULT_TIME) < now && services.all(|service| service.meta.created_at > end))
}
