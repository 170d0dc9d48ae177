//! The description of this node for the managers.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use skep_types::object::{NodeDescription, OBJECT_FORMAT};
use skep_types::spec::GenericResource;
use skep_types::sync::lock;

use super::TaskRunner;

/// Max IPv6 addresses that a host reports. All other hosts store them.
pub(super) const MOST_ADDRESSES: usize = 16;

/// Properties of this node that the user has configured.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeSettings {
    /// Labels of the engine, for placement constraints.
    pub labels: BTreeMap<String, String>,
    /// Generic resources, such as GPUs.
    pub generic: Vec<GenericResource>,
}

/// The state of the disk with the daemon's data.
#[derive(Debug, Clone, Default)]
pub struct DiskState {
    /// See [`NodeDescription::has_full_disk`].
    pub is_full: bool,
    /// See [`NodeDescription::disk_warning`].
    pub largest: String,
    /// See [`NodeDescription::large_layers`].
    pub large_layers: Vec<String>,
}

impl TaskRunner {
    pub(super) async fn description(&self) -> NodeDescription {
        let wireguard = self.engine.wireguard_key().await.inspect_err(|error| {
            tracing::warn!(error = error as &dyn std::error::Error, "encrypted networks will not reach this host");
        });
        let settings = self.settings.read().unwrap_or_else(PoisonError::into_inner).clone();
        let disk = lock(&self.disk).clone();
        // The agent adds the certificate information.
        NodeDescription {
            engine_version: env!("CARGO_PKG_VERSION").to_owned(),
            engine_labels: settings.labels,
            generic: settings.generic,
            wireguard: wireguard.ok(),
            ipv6: self.engine.has_ipv6().then(|| (self.addresses6)(MOST_ADDRESSES)),
            form: OBJECT_FORMAT,
            has_full_disk: disk.is_full,
            disk_warning: disk.largest,
            large_layers: disk.large_layers,
            has_standbys: self.volumes.get().is_some_and(|volumes| volumes.has_standbys()),
            stop: None,
            devices: self.engine.devices().await,
            volumes: self.engine.volumes().await,
            failing_services: match self.entry.get() {
                Some(entry) => entry.failing_services().await,
                None => Vec::new(),
            },
            entry_error: match self.entry.get() {
                Some(entry) => entry.error().await,
                None => String::new(),
            },
            ..self.engine.node()
        }
    }
}
