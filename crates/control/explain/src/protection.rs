//! The standbys and backups that the settings of the swarm give a service. The managers decide them, and name the reason for each lack.

use serde_json::Value;
use skep_types::stack_plan::PlacementCause;

use crate::{listed, text};

/// Returns an option that the swarm gives a service.
pub(crate) fn given<'a>(service: &'a Value, label: &str) -> Option<&'a str> {
    service["Protection"]["Labels"][label].as_str()
}

/// Returns a label of a service, or else the option that the swarm gives it.
#[must_use]
pub fn option<'a>(service: &'a Value, label: &str) -> Option<&'a str> {
    service["Spec"]["Labels"][label].as_str().or_else(|| given(service, label))
}

/// Returns the reason why the swarm gives a service no standby.
pub(crate) fn no_standby(service: &Value) -> Option<&str> {
    service["Protection"]["NoStandby"].as_str()
}

fn no_backups(service: &Value) -> Option<&str> {
    service["Protection"]["NoBackups"].as_str()
}

/// Returns a sentence for each protection that the swarm cannot give a service.
#[must_use]
pub fn lacks(service: &Value) -> Vec<String> {
    let backups = no_backups(service).map(|cause| PlacementCause::NoBackups(cause.to_owned()));
    let standby = no_standby(service).map(|cause| PlacementCause::NoStandby(cause.to_owned()));
    let sentence = |cause| format!("{} {}", text(service, "/Spec/Name"), crate::stack::placement(&cause));
    backups.into_iter().chain(standby).map(sentence).collect()
}

/// Names the services of a protected swarm whose volumes have no backups, although no label says so.
#[must_use]
pub fn without_backups(services: &[Value]) -> Option<String> {
    let lacking = services.iter().filter(|service| no_backups(service).is_some());
    let names: Vec<String> = lacking.map(|service| text(service, "/Spec/Name").to_owned()).collect();
    let first = names.first()?;
    Some(format!(
        "Services without backups: {}. For the cause: skep why {first}. If their files do not matter, add the label skep.backup=off",
        listed(&names)
    ))
}
