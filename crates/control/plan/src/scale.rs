//! Autoscaling: the number of tasks of a service follows their load. The leader evaluates all services together, at fixed times. What a
//! decision depends on is in the tables, except for the readings, which a new leader receives within seconds.
//!
//! ```text
//!            more tasks needed ──► up at once, at most to double or by 4
//! evaluation ├─ all needed ──────► the countdown ends
//!            └─ fewer needed ────► countdown ──► down to the highest number that was needed meanwhile
//! ```

mod idle;
mod judge;
mod replay;
#[cfg(test)]
mod tests;

use std::time::Duration;

use skep_options::SCALE_MODE;
use skep_options::scale::{Metric, Scale};
use skep_state::Store;
use skep_types::load::{LoadReadings, TaskLoad};
use skep_types::object::{Service, Task, TaskState};
use skep_types::scale::ScaleStatus;
use skep_types::spec::ServiceMode;
use skep_types::stack::STOPPED_LABEL;
use skep_types::{ServiceId, Time};

use crate::Due;
use crate::draft::Draft;
use crate::slot::read_slots;
use idle::Work;
pub use judge::{INTERVAL, Measured, Reading, judge};
pub use replay::{LoadRecord, replay};

/// Readings of a task count from this time after its start, because starting often needs more CPU than the work afterwards. A health
/// check with a start period replaces it.
const WARM_UP: Duration = Duration::from_secs(30);
/// An older reading does not count. Agents send one every ten seconds.
const MAX_AGE: Duration = Duration::from_secs(45);

/// Sets the number of tasks and the state of autoscaling for a service that was created or has a new spec.
///
/// Load determines the number from then on: a spec that is submitted later, for example in a stack file, does not change it. The only
/// exceptions are 0, which stops the service together with its autoscaling, and the number with which it is started again.
/// `store` has the service as it was before an update.
pub fn revise(store: &Store, settings: Option<&Scale>, old: Option<&Service>, service: &mut Service, is_rollback: bool) {
    let ServiceMode::Replicated { replicas: requested } = service.spec.mode else {
        service.scale = None;
        return;
    };
    // The number of a service that was already scaled by its load.
    let current = old.filter(|old| old.scale.is_some() && !is_watched(old)).map(|old| old.spec.mode.replicas());
    // A sleeping service has the number 0 already, so only the label shows that a user stops it.
    let stopped = service.spec.labels.get(STOPPED_LABEL);
    let was_asleep = old.is_some_and(Service::is_asleep) && stopped.is_none();
    if requested > 0 || stopped.is_some_and(|number| number == "0") {
        // `stack start` has nothing to restore, and a later update must not stop the service in its sleep.
        service.spec.labels.remove(STOPPED_LABEL);
    }
    let may_sleep = settings.is_some_and(|settings| settings.idle.is_some() && !settings.is_watching);
    let number = match (current, settings) {
        // Without tasks, clients submit the present number, 0, with other changes.
        _ if was_asleep && !may_sleep => requested.max(1),
        (Some(current), Some(settings)) if is_rollback && !settings.is_watching => current,
        (Some(current), Some(settings)) if !settings.is_watching && current > 0 && requested > 0 => current,
        _ => requested,
    };
    let Some(settings) = settings else {
        service.scale = None;
        service.spec.mode = ServiceMode::Replicated { replicas: number };
        return;
    };
    let is_scaled = !settings.is_watching && number > 0;
    let number = if is_scaled { number.clamp(settings.min, settings.max) } else { number };
    service.spec.mode = ServiceMode::Replicated { replicas: number };
    let mut status = service.scale.take().unwrap_or_else(|| Box::new(ScaleStatus::new(settings.hold)));
    let former = old.and_then(|old| store.options(old.id).scale());
    let has_same_rule = former.is_some_and(|former| former.targets == settings.targets && former.source == settings.source);
    if current != Some(number) || settings.is_watching || !has_same_rule {
        // Nothing is known yet about the new number, or about what the new targets need.
        (status.countdown, status.note) = (None, None);
    }
    status.is_asleep = was_asleep && may_sleep && number == 0;
    service.scale = Some(status);
}

/// True if autoscaling only reports what it would do, so that users set the number of tasks.
fn is_watched(service: &Service) -> bool {
    service.spec.labels.get(SCALE_MODE).is_some_and(|mode| skep_options::is_watch(mode))
}

/// Returns the time of the next evaluation. It is the same for all services, so that one transaction contains all changes.
#[must_use]
pub fn next_evaluation(now: Time) -> Time {
    // The interval fits into 64 bits.
    let interval = INTERVAL.as_nanos() as i64;
    Time(now.0.div_euclid(interval).saturating_add(1).saturating_mul(interval))
}

/// Wakes the planner for the next evaluation of an autoscaled service that is not stopped.
pub(crate) fn wake(draft: &mut Draft<'_>, service: &Service) {
    if service.scale.as_ref().is_some_and(|scale| scale.is_asleep || service.spec.mode.replicas() > 0) {
        draft.wake(next_evaluation(draft.now), Due::Load(service.id));
    }
}

/// Returns the reading of a running task, if it is new enough and from a time when the task had run for a while.
fn reading<'a>(readings: &'a LoadReadings, task: &Task, warm_up: Duration, now: Time) -> Option<&'a TaskLoad> {
    let (load, since) = (readings.get(task.id)?, task.running_since?);
    let is_valid = load.at.since(since) >= warm_up && now.since(load.at) <= MAX_AGE;
    (is_valid && task.status.state == TaskState::Running).then_some(load)
}

/// Returns the load of a service by each of [`Metric::ALL`].
#[must_use]
pub fn measure(store: &Store, service: &Service, readings: &LoadReadings, now: Time) -> [Measured; Metric::ALL.len()] {
    let settings = readings.source(service.id).and_then(|_| store.options(service.id).scale());
    let answer = settings.and_then(|settings| source(readings, service, settings, now));
    measure_with(store, service, readings, answer.and_then(|answer| answer.as_ref().ok().copied()), now)
}

/// Like [`measure`], with the number from the service's own source.
fn measure_with(
    store: &Store,
    service: &Service,
    readings: &LoadReadings,
    number: Option<f64>,
    now: Time,
) -> [Measured; Metric::ALL.len()] {
    let health = service.spec.task.container.health.as_ref();
    let warm_up = health.map(|health| health.start_period).filter(|period| !period.is_zero()).unwrap_or(WARM_UP);
    // During an update, a slot may have two tasks. Only the old one is warm.
    let tasks: Vec<TaskLoad> = read_slots(store, service.id)
        .values()
        .filter_map(|slot| slot.desired_tasks().find_map(|task| reading(readings, task, warm_up, now)).copied())
        .collect();
    Metric::ALL.map(|metric| match metric {
        Metric::Value => number.map(|total| Measured { total, tasks: service.spec.mode.replicas() }).unwrap_or_default(),
        metric => tasks.iter().filter_map(|load| metric.of(load)).collect(),
    })
}

/// Returns the latest answer of a service's own source, if it is new enough and the service still has this source.
fn source<'a>(readings: &'a LoadReadings, service: &Service, settings: &Scale, now: Time) -> Option<&'a Result<f64, String>> {
    let answer = readings.source(service.id).filter(|answer| now.since(answer.at) <= MAX_AGE)?;
    (settings.source.as_ref()?.text() == answer.source).then_some(&answer.number)
}

/// Adjusts the number of tasks of a service to their load. Returns true if the number has changed.
pub(crate) fn run(draft: &mut Draft<'_>, id: ServiceId, readings: &LoadReadings) -> bool {
    let Some(old) = draft.tables.service(id).cloned() else { return false };
    if draft.is_full() {
        draft.rest.loads.insert(id);
        return false;
    }
    wake(draft, &old);
    let (Some(status), Some(settings)) = (&old.scale, draft.tables.options(id).scale().cloned()) else { return false };
    if old.spec.mode.replicas() == 0 && !status.is_asleep {
        return false;
    }
    let now = draft.now;
    let answer = source(readings, &old, &settings, now);
    let work = answer.and_then(|answer| answer.as_ref().ok().copied());
    let all = measure_with(&draft.tables, &old, readings, work, now);
    let loads = settings.targets.iter().map(|target| all[target.metric as usize]).collect();
    let source_error = answer.and_then(|answer| answer.clone().err()).unwrap_or_default();
    let is_updating = old.update_status.as_ref().is_some_and(|update| update.state.is_under_way());
    let measured = Reading { replicas: old.spec.mode.replicas(), is_updating, loads, source_error };
    let work = Work::read(&old, &settings, &all, work, (readings, measured.replicas, now));
    let (status_after, number) = match status.is_asleep {
        true => idle::wake(status, work, now),
        false => {
            let next = judge(&settings, status, &measured, now);
            let is_busy = old.spec.task.can_be_busy
                && draft.tables.tasks_of_service(old.id).any(|task| task.is_desired() && task.status.is_busy());
            idle::rest(&settings, measured.replicas, next, work, is_updating || is_busy, now)
        }
    };
    if status_after == **status && number == measured.replicas {
        return false;
    }
    let mut service = Service::clone(&old);
    service.scale = Some(Box::new(status_after));
    service.spec.mode = ServiceMode::Replicated { replicas: number };
    draft.put_service(service);
    number != measured.replicas
}
