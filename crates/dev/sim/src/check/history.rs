//! Records the results of all operations. Checks that acknowledged changes are not lost, that only one of several
//! updates from the same version is accepted, and that rejected updates have no effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

use skep_types::ServiceId;
use skep_types::object::{Service, Version};
use skep_types::spec::ServiceSpec;
use skep_types::sync::lock;

#[derive(Debug, Default, Clone)]
struct Known {
    /// The minimum version of the service, unless it was removed.
    at_least: Version,
    /// Versions whose update was acknowledged.
    updated_from: Vec<Version>,
    /// The removal was requested and may have happened.
    perhaps_removed: bool,
    removed: bool,
}

/// Updates, identified by the value of a label that each of them sets.
#[derive(Debug, Default)]
struct Stamps {
    last: u64,
    applied: BTreeSet<String>,
    rejected: BTreeSet<String>,
}

/// The label that identifies an update.
const STAMP: &str = "stamp";

/// All writes and their results.
#[derive(Debug, Default)]
pub(crate) struct History {
    services: Mutex<BTreeMap<ServiceId, Known>>,
    stamps: Mutex<Stamps>,
}

/// The minimum state that a read must return.
#[derive(Debug, Clone)]
pub(crate) struct Expected(BTreeMap<ServiceId, Known>);

impl History {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ServiceId, Known>> {
        lock(&self.services)
    }

    fn stamps(&self) -> MutexGuard<'_, Stamps> {
        lock(&self.stamps)
    }

    /// Adds a unique label to an update and returns its value.
    pub(crate) fn stamp(&self, spec: &mut ServiceSpec) -> String {
        let mut stamps = self.stamps();
        stamps.last += 1;
        let stamp = stamps.last.to_string();
        spec.labels.insert(STAMP.into(), stamp.clone());
        stamp
    }

    /// An update was rejected because of its version.
    ///
    /// # Errors
    /// If the update was written.
    pub(crate) fn rejected(&self, stamp: &str) -> Result<(), String> {
        let mut stamps = self.stamps();
        stamps.rejected.insert(stamp.to_owned());
        if stamps.applied.contains(stamp) {
            Err(format!("update {stamp} was written although it was rejected"))
        } else {
            Ok(())
        }
    }

    /// A service was written.
    ///
    /// # Errors
    /// If that update was rejected.
    pub(crate) fn written(&self, service: &Service) -> Result<(), String> {
        let Some(stamp) = service.spec.labels.get(STAMP) else { return Ok(()) };
        let mut stamps = self.stamps();
        stamps.applied.insert(stamp.clone());
        if stamps.rejected.contains(stamp) { Err(format!("update {stamp} was rejected but written")) } else { Ok(()) }
    }

    pub(crate) fn created(&self, id: ServiceId) {
        self.lock().entry(id).or_default();
    }

    pub(crate) fn removing(&self, id: ServiceId) {
        self.lock().entry(id).or_default().perhaps_removed = true;
    }

    pub(crate) fn removed(&self, id: ServiceId) {
        self.lock().entry(id).or_default().removed = true;
    }

    /// An update was acknowledged.
    ///
    /// # Errors
    /// If another update from the same version was acknowledged before.
    pub(crate) fn updated(&self, id: ServiceId, from: Version) -> Result<(), String> {
        let mut all = self.lock();
        let k = all.entry(id).or_default();
        if k.updated_from.contains(&from) {
            return Err(format!("two updates of service {id} from version {} were acknowledged", from.0));
        }
        k.updated_from.push(from);
        k.at_least = k.at_least.max(Version(from.0 + 1));
        Ok(())
    }

    /// Returns the minimum state for a read that starts now.
    pub(crate) fn expected(&self) -> Expected {
        Expected(self.lock().clone())
    }
}

impl Expected {
    /// Checks the result of a read. `self` was taken before the read started, `after` when it had completed.
    ///
    /// # Errors
    /// If an acknowledged change is missing.
    pub(crate) fn seen<'a>(&self, services: impl Iterator<Item = &'a Service>, after: &Self) -> Result<(), String> {
        let found: BTreeMap<ServiceId, Version> = services.map(|s| (s.id, s.meta.version)).collect();
        for (id, k) in &self.0 {
            match found.get(id) {
                None if after.0.get(id).is_none_or(|k| !k.perhaps_removed) => {
                    return Err(format!("service {id} was acknowledged but does not exist"));
                }
                Some(v) if *v < k.at_least => {
                    return Err(format!("service {id} is at version {}, but {} was acknowledged", v.0, k.at_least.0));
                }
                Some(_) if k.removed => return Err(format!("service {id} was removed but exists again")),
                _ => {}
            }
        }
        Ok(())
    }
}
