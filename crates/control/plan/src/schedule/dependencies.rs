//! Jobs that run after other jobs: the meaning of their names, and the check for circles.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_options::schedule::{Schedule, Trigger};
use skep_options::{SCHEDULE, SCHEDULE_AFTER};
use skep_state::Store;
use skep_types::history::STACK_LABEL;
use skep_types::object::Service;
use skep_types::spec::ServiceSpec;

/// Checks the jobs on which this one depends. A job of the same stack may still be missing, because clients create the services of
/// a stack in any order.
///
/// # Errors
/// Returns a text that names the wrong job.
pub(super) fn check(settings: &Schedule, store: &Store, spec: &ServiceSpec) -> Result<(), String> {
    let Trigger::After(names) = &settings.trigger else { return Ok(()) };
    for name in names {
        match find(store, spec, name) {
            None if spec.labels.contains_key(STACK_LABEL) || *name == spec.name => {}
            None => return Err(format!("label {SCHEDULE_AFTER}: service {name} not found: create it first")),
            Some(other) if other.schedule.is_none() => {
                return Err(format!(
                    "label {SCHEDULE_AFTER}: service {name} has no schedule: give it the label {SCHEDULE} or {SCHEDULE_AFTER}"
                ));
            }
            Some(_) => {}
        }
    }
    // Follow the dependencies of all jobs on which this one depends.
    let mut open: Vec<(&ServiceSpec, Vec<String>)> = vec![(spec, names.clone())];
    let mut known = BTreeSet::new();
    while let Some((of, names)) = open.pop() {
        if names.iter().any(|name| can_mean(of, name, &spec.name)) {
            return Err(format!("label {SCHEDULE_AFTER}: {} would wait for itself, because of {}", spec.name, of.name));
        }
        for other in names.iter().filter_map(|name| find(store, of, name)) {
            if known.insert(other.id) {
                open.push((&other.spec, dependencies(&other.spec).map(str::to_owned).collect()));
            }
        }
    }
    Ok(())
}

/// Returns the names in the label for dependencies.
fn dependencies(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    spec.labels.get(SCHEDULE_AFTER).into_iter().flat_map(|names| names.split(',')).map(str::trim)
}

/// Returns the name that a service of the same stack has.
fn in_stack(of: &ServiceSpec, name: &str) -> Option<String> {
    of.labels.get(STACK_LABEL).map(|stack| format!("{stack}_{name}"))
}

fn can_mean(of: &ServiceSpec, name: &str, service: &str) -> bool {
    name == service || in_stack(of, name).is_some_and(|full| full == service)
}

/// Finds a service by its name. Names within the same stack need no prefix.
pub(super) fn find<'a>(store: &'a Store, of: &ServiceSpec, name: &str) -> Option<&'a Arc<Service>> {
    in_stack(of, name).and_then(|name| store.service_by_name(&name)).or_else(|| store.service_by_name(name))
}

/// True if a job depends on the service with this name.
pub(super) fn follows(spec: &ServiceSpec, service: &str) -> bool {
    dependencies(spec).any(|name| can_mean(spec, name, service))
}
