//! Autoscaling: checks the labels of a service, decides whose number of tasks counts, and replays recorded load with other settings.

use skep_options::scale::Scale;
use skep_options::{SCALE, SCALE_VALUE, ServiceOptions};
use skep_plan::scale;
use skep_state::Store;
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::object::Service;
use skep_types::spec::{Labels, ServiceSpec};

use super::lookup;
use crate::error::{invalid, rpc};
use crate::shared::Shared;

/// Sets the number of tasks and the state of autoscaling for a service with a new spec. `old` is the service before an update.
pub(super) fn set(
    store: &Store,
    settings: Option<&Scale>,
    old: Option<&Service>,
    service: &mut Service,
    is_rollback: bool,
) -> Result<(), ControlError> {
    if !is_rollback {
        skep_options::scale::check_targets(old.map(|old| &old.spec), &service.spec).map_err(invalid)?;
    }
    scale::revise(store, settings, old, service, is_rollback);
    Ok(())
}

/// Returns what autoscaling would have done to a service if it had had these labels in addition to its own. An empty value removes a label.
pub(super) fn replay(shared: &Shared, store: &Store, target: &str, labels: &Labels) -> Result<ControlResponse, ControlError> {
    let service = lookup::service(store, target)?;
    let settings = try_settings(&service.spec, labels).map_err(invalid)?;
    let trial = scale::replay(&settings, &shared.records.get(service.id));
    let trial = trial.map_err(|reason| rpc(Code::FailedPrecondition, format!("service {}: {reason}", service.spec.name)))?;
    Ok(ControlResponse::ScaleTrial(Box::new(trial)))
}

/// Returns the recorded load of a service for each of its targets.
pub(super) fn history(shared: &Shared, store: &Store, target: &str) -> Result<ControlResponse, ControlError> {
    let service = lookup::service(store, target)?;
    let settings = store.options(service.id).scale.clone().map_err(invalid)?;
    let targets = settings.map(|settings| settings.targets).unwrap_or_default();
    Ok(ControlResponse::ScaleHistory(Box::new(shared.records.get(service.id).history(&targets, shared.clock.now()))))
}

/// Returns the settings of a service with some other labels.
fn try_settings(spec: &ServiceSpec, labels: &Labels) -> Result<Scale, String> {
    let (old, mut spec) = (spec, spec.clone());
    for (key, value) in labels {
        if !key.starts_with(SCALE) {
            return Err(format!("label {key} is not a setting of autoscaling"));
        }
        if value.is_empty() {
            spec.labels.remove(key);
            continue;
        }
        if key == SCALE_VALUE && spec.labels.get(key) != Some(value) {
            return Err(format!("label {key}: only the number that the service already follows was recorded"));
        }
        spec.labels.insert(key.clone(), value.clone());
    }
    skep_options::check_service(&skep_options::without_kept(&spec.labels, &old.labels))?;
    skep_options::scale::check_targets(Some(old), &spec)?;
    let none = || format!("service {} does not follow its load: also set max, and a target such as cpu=70%", spec.name);
    ServiceOptions::parse(&spec).scale?.ok_or_else(none)
}

#[cfg(test)]
mod tests {
    use skep_types::spec::ServiceMode;

    use super::*;

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        pairs.iter().map(|(key, value)| (format!("skep.scale.{key}"), (*value).to_owned())).collect()
    }

    #[test]
    fn tried_settings_replace_those_of_the_service() {
        let mode = ServiceMode::Replicated { replicas: 2 };
        let spec =
            ServiceSpec { labels: labels(&[("max", "5"), ("cpu", "0.5"), ("memory", "1g")]), mode, ..ServiceSpec::default() };
        let settings = try_settings(&spec, &labels(&[("max", "9"), ("memory", "")])).expect("valid");
        assert_eq!((settings.max, settings.targets.len()), (9, 1));
        for (change, expected) in [
            (labels(&[("cpus", "1")]), "did you mean skep.scale.cpu?"),
            (labels(&[("cpu", "70")]), "did you mean 70%?"),
            (labels(&[("max", "0")]), "label skep.scale.max=0: the value must be"),
            (labels(&[("value", "http://queue"), ("each", "5")]), "only the number that the service already follows"),
            (labels(&[("max", ""), ("cpu", ""), ("memory", "")]), "does not follow its load: also set max"),
            ([("a".to_owned(), "1".to_owned())].into(), "label a is not a setting of autoscaling"),
        ] {
            let error = try_settings(&spec, &change).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }
}
