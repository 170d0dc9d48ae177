//! Properties of this host and of its containers' engine.

use std::sync::Arc;

use skep_engine_api::{Host, HostInfo};
use skep_host_api::runtime::AppArmor;
use skep_types::metrics::EngineMeasurements;

use crate::Engine;

/// This host.
pub struct LocalHost {
    engine: Arc<Engine>,
    /// Returns the properties that follow from the daemon's current configuration.
    configured: Box<dyn Fn() -> HostInfo + Send + Sync>,
}

impl std::fmt::Debug for LocalHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalHost").field("engine", &self.engine).finish_non_exhaustive()
    }
}

impl LocalHost {
    /// Combines the engine with the daemon's configuration: `configured` returns the properties that follow from it.
    pub fn new(engine: Arc<Engine>, configured: impl Fn() -> HostInfo + Send + Sync + 'static) -> Self {
        Self { engine, configured: Box::new(configured) }
    }
}

impl Host for LocalHost {
    fn measurements(&self) -> EngineMeasurements {
        EngineMeasurements { repairs: self.engine.net.repairs(), ..self.engine.metrics.all() }
    }

    fn devices(&self) -> Vec<String> {
        self.engine.cdi_devices()
    }

    fn info(&self) -> HostInfo {
        let (engine, facts, configured) = (&self.engine, self.engine.facts(), (self.configured)());
        let mut security = configured.security;
        if facts.apparmor != AppArmor::Disabled {
            security.insert(0, "name=apparmor".to_owned());
        }
        if engine.config().defaults.userns {
            security.push("name=userns".to_owned());
        }
        if facts.cgroup_version == 2 {
            security.push("name=cgroupns".to_owned());
        }
        if engine.config().defaults.no_new_privileges {
            security.push("name=no-new-privileges".to_owned());
        }
        HostInfo {
            hostname: facts.hostname,
            kernel: facts.kernel,
            architecture: facts.architecture,
            os: facts.os,
            cpus: facts.cpus,
            memory: facts.memory,
            cgroup_version: facts.cgroup_version,
            limits: facts.limits,
            images: engine.images.count(),
            network_features: engine.net.host().features().named().map(|(n, t)| (n.to_owned(), t)).to_vec(),
            security,
            volume_drivers: engine.plugins.volume_drivers(),
            network_drivers: engine.plugins.network_drivers(),
            warnings: engine.warnings(),
            ..configured
        }
    }
}
