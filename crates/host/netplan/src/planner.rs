//! Plans the namespaces of a host incrementally, at a cost proportional to the size of each change.
//!
//! Every plan is a complete desired state. Its small parts are computed each time. The planner keeps the maps that grow with the swarm,
//! and updates the entries whose inputs differ from last time. Successive states share the rest of these maps, which
//! [`diff`](crate::diff()) skips.

mod locations;
mod slots;
pub(crate) mod spread;

use std::collections::BTreeMap;

pub(crate) use self::locations::Locations;
pub(crate) use self::slots::Slots;
use crate::facts::{ContainerNetworks, EndpointNetwork, Facts};
use crate::state::NetnsState;
use crate::{host, overlay, sandbox};

/// The results of earlier plans. A plan equals that of a new planner, except for the numbering of backends.
#[derive(Debug, Default)]
pub struct Planner {
    host: host::Kept,
    /// By network ID.
    overlays: BTreeMap<String, overlay::Entries>,
    vips: sandbox::Kept,
}

impl Planner {
    /// Returns the desired state of the host's namespace. Forgets the networks that no container uses any more.
    pub fn host(&mut self, facts: &Facts) -> NetnsState {
        let is_used = |id: &String| facts.attached(&EndpointNetwork::Overlay(id.clone())).next().is_some();
        self.overlays.retain(|id, _| is_used(id));
        self.vips.retain(|(networks, _), _| networks.iter().all(is_used));
        host::plan(facts, &mut self.host)
    }

    /// Returns the desired state of an overlay network's namespace; see [`overlay::overlay`].
    pub fn overlay(&mut self, facts: &Facts, id: &str) -> Option<NetnsState> {
        overlay::plan(facts, id, self.overlays.entry(id.to_owned()).or_default())
    }

    /// Returns the desired state of a container's namespace.
    pub fn sandbox(&mut self, facts: &Facts, container: &ContainerNetworks) -> NetnsState {
        sandbox::plan(facts, container, &mut self.vips)
    }
}

/// Sets or removes an entry of a map.
pub(crate) fn set<K: Ord + Clone, V: Clone>(map: &mut imbl::OrdMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

#[cfg(test)]
mod tests;
