//! Checks of autoscaling: limits, and no reduction without readings.

use std::time::Duration;

use skep_options::ServiceOptions;
use skep_options::scale::{Metric, Source};
use skep_state::Change;
use skep_types::Time;

use crate::demand::Demand;

/// Max age of the last reading when tasks are removed. The planner ignores readings that are older than 45 s, and connections may delay
/// them by some seconds.
const MAX_AGE: Duration = Duration::from_secs(60);

/// Checks the autoscaled services that a transaction changes.
pub(super) fn check(changes: &[Change], time: Time, demand: &Demand) -> Result<(), String> {
    for change in changes {
        let Change::Service { id, old, new: Some(new) } = change else { continue };
        let (Some(scale), name, number) = (&new.scale, &new.spec.name, new.spec.mode.replicas()) else { continue };
        let settings =
            ServiceOptions::parse(&new.spec).scale?.ok_or_else(|| format!("service {name} has no settings for {scale:?}"))?;
        if !settings.is_watching && number > 0 && !(settings.min..=settings.max).contains(&number) {
            return Err(format!("service {name} has {number} tasks, but the limits are {} and {}", settings.min, settings.max));
        }
        let Some((old, old_scale)) = old.as_ref().and_then(|old| Some((old, old.scale.as_ref()?))) else { continue };
        if scale.countdown != old_scale.countdown && scale.countdown.as_ref().is_some_and(|next| next.since > time) {
            return Err(format!("the countdown of service {name} starts in the future: {scale:?}"));
        }
        let is_reduced = scale.changes != old_scale.changes && number < old.spec.mode.replicas();
        let task_age = settings.targets.iter().any(|target| target.metric != Metric::Value).then(|| demand.age(*id));
        let number_age = match &settings.source {
            Some(Source::Url(url)) => Some(demand.number_age(url)),
            _ => None,
        };
        if is_reduced && task_age.into_iter().chain(number_age).any(|age| age.is_none_or(|age| age > MAX_AGE)) {
            return Err(format!("service {name} has lost tasks without readings: {scale:?}"));
        }
    }
    Ok(())
}
