//! The networks as clients see them. Reading them does not wait for the network manager, which may be connecting many containers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use skep_types::dataplane::DataPlane;
use skep_types::sync::lock;

use super::core::Core;
use super::{LocalNetwork, NetError};

/// Copies of the network manager's state after its last change.
#[derive(Debug, Clone, Default)]
pub(super) struct NetworkSnapshot {
    /// Local networks by ID.
    pub(super) networks: Arc<BTreeMap<String, LocalNetwork>>,
    /// Last data plane from the managers; `None` outside a swarm.
    pub(super) plane: Option<Arc<DataPlane>>,
}

#[derive(Debug, Default)]
pub(super) struct Shown(Mutex<NetworkSnapshot>);

impl Shown {
    fn lock(&self) -> MutexGuard<'_, NetworkSnapshot> {
        // Fields are replaced whole.
        lock(&self.0)
    }

    pub(super) fn get(&self) -> NetworkSnapshot {
        self.lock().clone()
    }

    /// Takes over changes.
    pub(super) fn follow(&self, core: &Core) {
        let known = self.get();
        if *known.networks != core.networks {
            self.lock().networks = Arc::new(core.networks.clone());
        }
        let plane = core.member.as_ref().map(|member| &member.plane);
        if known.plane.as_deref() != plane {
            self.lock().plane = plane.cloned().map(Arc::new);
        }
    }
}

/// Finds a network by ID, name or ID prefix, in this order.
pub(super) fn find<'a>(networks: &'a BTreeMap<String, LocalNetwork>, text: &str) -> Result<&'a LocalNetwork, NetError> {
    if let Some(network) = networks.get(text).or_else(|| networks.values().find(|n| n.name == text)) {
        return Ok(network);
    }
    let mut fits = networks.values().filter(|n| !text.is_empty() && n.id.starts_with(text));
    match (fits.next(), fits.next()) {
        (Some(network), None) => Ok(network),
        (None, _) => Err(NetError::NotFound(text.to_owned())),
        _ => Err(NetError::Ambiguous(text.to_owned())),
    }
}
