//! The standbys and backups that the settings of a swarm give a service. The managers derive them, and keep them out of its spec.

use serde::{Deserialize, Serialize};

use crate::object::Service;
use crate::spec::Labels;

/// The protection that a service has from the swarm.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SwarmProtection {
    /// The options that apply in addition to the labels of the spec.
    #[serde(default, skip_serializing_if = "Labels::is_empty")]
    pub labels: Labels,
    /// The reason why the swarm gives it no standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_standby: Option<String>,
    /// The reason why it needs its node. Its standby then takes over only on request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tie: Option<String>,
    /// The reason why the swarm gives it no backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_backups: Option<String>,
}

impl Service {
    /// Returns an option that the swarm gives the service.
    #[must_use]
    pub fn given(&self, label: &str) -> Option<&str> {
        self.protection.as_ref()?.labels.get(label).map(String::as_str)
    }

    /// Returns the reason why the standby of the service does not take over automatically.
    #[must_use]
    pub fn tie(&self) -> Option<&str> {
        self.protection.as_ref()?.tie.as_deref()
    }

    /// Returns a label of the spec, or else the option that the swarm gives in its place.
    #[must_use]
    pub fn label(&self, label: &str) -> Option<&str> {
        self.spec.labels.get(label).map(String::as_str).or_else(|| self.given(label))
    }
}
