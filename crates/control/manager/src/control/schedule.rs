//! Schedules of jobs: checks the labels of a service, and calculates its next run.

use skep_options::schedule::Schedule;
use skep_plan::schedule;
use skep_state::Store;
use skep_types::Time;
use skep_types::control::ControlError;
use skep_types::object::Service;

use crate::error::invalid;
use crate::zones::{TimeZones, changes_for};

/// Sets the schedule of a service with a new spec. `old` is the service before an update. If it has a schedule, the job only runs at once if
/// the user requests that with `--force`.
pub(super) fn set(
    store: &Store,
    zones: &dyn TimeZones,
    settings: Option<&Schedule>,
    old: Option<&Service>,
    service: &mut Service,
    is_rollback: bool,
    now: Time,
) -> Result<(), ControlError> {
    let zone = match settings {
        Some(settings) => changes_for(zones, settings, now)?,
        None => Vec::new(),
    };
    let is_forced = old.is_some_and(|old| old.spec.task.force_update != service.spec.task.force_update);
    schedule::revise(store, settings, old, service, zone, is_forced && !is_rollback, now).map_err(invalid)
}
