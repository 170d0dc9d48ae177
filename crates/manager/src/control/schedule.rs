//! Schedules of jobs: checks the labels of a service, and calculates its next run.

use skep_plan::calendar;
use skep_plan::runs::{self, Settings};
use skep_state::Store;
use skep_types::Time;
use skep_types::control::ControlError;
use skep_types::object::Service;
use skep_types::options::SCHEDULE;
use skep_types::spec::ServiceSpec;

use super::validate::require_managers;
use crate::error::invalid;
use crate::zones::{TimeZones, changes_for};

/// Object format that contains schedules.
const FORMAT: u32 = 8;

/// Checks that each manager knows schedules. Another one would run the job at once when it leads.
pub(super) fn require_support(store: &Store, spec: &ServiceSpec) -> Result<(), ControlError> {
    require_syntax(store, spec, SCHEDULE)?;
    let has_schedule = spec.labels.keys().any(|key| key.starts_with(SCHEDULE));
    if has_schedule { require_managers(store, FORMAT, "schedules of jobs") } else { Ok(()) }
}

/// Checks that each manager can read the times in a label. Another one would start nothing while it leads.
pub(super) fn require_syntax(store: &Store, spec: &ServiceSpec, label: &str) -> Result<(), ControlError> {
    let Some(times) = spec.labels.get(label) else { return Ok(()) };
    let Some(format) = calendar::required_format(times) else { return Ok(()) };
    require_managers(store, format, &format!("the times {times:?} in {label}"))
}

/// Sets the schedule of a service with a new spec. `old` is the service before an update. If it has a schedule, the job only runs at once if
/// the user requests that with `--force`.
pub(super) fn set(
    store: &Store,
    zones: &dyn TimeZones,
    old: Option<&Service>,
    service: &mut Service,
    is_rollback: bool,
    now: Time,
) -> Result<(), ControlError> {
    let zone = match Settings::read(&service.spec).map_err(invalid)? {
        Some(settings) => {
            require_support(store, &service.spec)?;
            changes_for(zones, &settings, now)?
        }
        None => Vec::new(),
    };
    let is_forced = old.is_some_and(|old| old.spec.task.force_update != service.spec.task.force_update);
    runs::revise(store, old, service, zone, is_forced && !is_rollback, now).map_err(invalid)
}
