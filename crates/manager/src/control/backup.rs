//! Scheduled backups: checks the labels of a service and its secret, and calculates the next due time.

use std::sync::Arc;

use skep_plan::backups::{self, Settings};
use skep_state::Store;
use skep_types::Time;
use skep_types::backup::{BackupAccess, FORMAT, LOCK, NODE, NODE_FORMAT, SECRET, TO, ZONE, first_label};
use skep_types::control::ControlError;
use skep_types::file::FileKind;
use skep_types::object::{Node, Service};
use skep_types::spec::ServiceSpec;

use super::lookup;
use super::validate::require_managers;
use crate::error::invalid;
use crate::zones::{TimeZones, changes_of};

/// Checks that each manager makes scheduled backups. Otherwise, there would be none while another one leads.
pub(super) fn require_support(store: &Store, spec: &ServiceSpec) -> Result<(), ControlError> {
    super::schedule::require_syntax(store, spec, skep_types::backup::BACKUP)?;
    if first_label(&spec.labels).is_some() { require_managers(store, FORMAT, "scheduled backups") } else { Ok(()) }
}

/// Returns the keys in the secret of a service.
///
/// # Errors
/// Returns a text that names the label and what is wrong with the secret.
pub(crate) fn access(store: &Store, settings: &Settings) -> Result<BackupAccess, String> {
    let name = &settings.secret;
    let secret = store.file_by_name(FileKind::Secret, name).filter(|secret| !secret.is_managed());
    let Some(secret) = secret else {
        return Err(format!(
            "label {SECRET}={name}: there is no such secret: create it with 'docker secret create {name} FILE'"
        ));
    };
    if secret.spec.driver.is_some() {
        return Err(format!("label {SECRET}={name}: the secret of a driver cannot be used for backups"));
    }
    BackupAccess::read(&secret.spec.data.0, &settings.to).map_err(|e| format!("label {SECRET}={name}: {e}"))
}

/// Returns the node that keeps the backups of a service. `None` if they have another target.
///
/// # Errors
/// Returns a text that names the label and what is wrong with the node.
pub(crate) fn keeper(store: &Store, settings: &Settings) -> Result<Option<Arc<Node>>, String> {
    let Some(name) = settings.to.strip_prefix(NODE) else { return Ok(None) };
    let wrong = |cause: &str| format!("label {TO}={}: {cause}", settings.to);
    let node = lookup::node(store, name).map_err(|_| wrong("this is not the name of one node: see docker node ls"))?;
    match node.description.form < NODE_FORMAT {
        true => Err(wrong("the node runs a release of Skep that cannot keep backups: update it")),
        false => Ok(Some(node)),
    }
}

/// Sets the state of the backups of a service with a new spec. `old` is the service before an update.
pub(super) fn set(
    store: &Store,
    zones: &dyn TimeZones,
    old: Option<&Service>,
    service: &mut Service,
    now: Time,
) -> Result<(), ControlError> {
    let zone = match Settings::read(&service.spec).map_err(invalid)? {
        Some(settings) => {
            require_support(store, &service.spec)?;
            access(store, &settings).map_err(invalid)?;
            if settings.lock.is_some() {
                require_managers(store, NODE_FORMAT, LOCK)?;
            }
            // A service can still be changed after the node with its backups was removed.
            if old.is_none_or(|old| old.spec.labels.get(TO) != service.spec.labels.get(TO))
                && keeper(store, &settings).map_err(invalid)?.is_some()
            {
                require_managers(store, NODE_FORMAT, "backups on other nodes")?;
            }
            changes_of(zones, ZONE, settings.zone(), now)?
        }
        None => Vec::new(),
    };
    backups::revise(old, service, zone, now).map_err(invalid)
}
