//! Gives the `skep.*` labels of a new spec their state: next runs, next backups and the number of tasks.

use skep_options::ServiceOptions;
use skep_state::Store;
use skep_types::Time;
use skep_types::control::ControlError;
use skep_types::object::Service;

use super::{backup, scale, schedule};
use crate::error::invalid;
use crate::zones::TimeZones;

/// Parses the labels once, and fails with the errors of all groups. `old` is the service before an update.
pub(super) fn apply(
    store: &Store,
    zones: &dyn TimeZones,
    old: Option<&Service>,
    service: &mut Service,
    is_rollback: bool,
    now: Time,
) -> Result<(), ControlError> {
    let options = ServiceOptions::parse(&service.spec);
    let errors: Vec<&str> = options.errors().collect();
    if !errors.is_empty() {
        return Err(invalid(errors.join("; ")));
    }
    schedule::set(store, zones, options.schedule(), old, service, is_rollback, now)?;
    backup::set(store, zones, options.backup(), old, service, now)?;
    scale::set(options.scale(), old, service, is_rollback)
}

#[cfg(test)]
mod tests {
    use skep_types::ServiceId;
    use skep_types::spec::ServiceSpec;

    use super::*;
    use crate::zones::HostTimeZones;

    #[test]
    fn errors_of_all_groups_are_reported_together() {
        let labels =
            [("skep.scale.max", "many"), ("skep.backup", "often")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        let spec = ServiceSpec { labels: labels.into(), ..ServiceSpec::default() };
        let mut service = Service::new(ServiceId(1), spec, Time(1));
        let text = apply(&Store::default(), &HostTimeZones, None, &mut service, false, Time(1)).unwrap_err().message;
        assert!(text.contains("skep.scale") && text.contains("skep.backup"), "{text}");
    }
}
