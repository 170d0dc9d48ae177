//! Gives the `skep.*` labels of a new spec their state: next runs, next backups and the number of tasks.

use skep_options::ServiceOptions;
use skep_state::Store;
use skep_types::Time;
use skep_types::control::ControlError;
use skep_types::object::Service;

use super::{backup, scale, schedule};
use crate::error::invalid;
use crate::zones::TimeZones;

/// Fails with the errors of all groups.
pub(super) fn check(options: &ServiceOptions) -> Result<(), ControlError> {
    let errors: Vec<&str> = options.errors().collect();
    if errors.is_empty() { Ok(()) } else { Err(invalid(errors.join("; "))) }
}

/// Sets the state for the options of a service. `old` is the service before an update.
pub(super) fn apply(
    store: &Store,
    zones: &dyn TimeZones,
    options: &ServiceOptions,
    old: Option<&Service>,
    service: &mut Service,
    is_rollback: bool,
    now: Time,
) -> Result<(), ControlError> {
    schedule::set(store, zones, options.schedule(), old, service, is_rollback, now)?;
    backup::set(store, zones, options.backup(), old, service, now)?;
    scale::set(store, options.scale(), old, service, is_rollback)
}

#[cfg(test)]
mod tests {
    use skep_types::spec::ServiceSpec;

    use super::*;

    #[test]
    fn errors_of_all_groups_are_reported_together() {
        let labels =
            [("skep.scale.max", "many"), ("skep.backup", "often")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        let spec = ServiceSpec { labels: labels.into(), ..ServiceSpec::default() };
        let text = check(&ServiceOptions::parse(&spec)).unwrap_err().message;
        assert!(text.contains("skep.scale") && text.contains("skep.backup"), "{text}");
    }
}
