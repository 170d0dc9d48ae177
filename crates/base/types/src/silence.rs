//! Takes the tasks of peers that do not answer out of a data plane.

use std::collections::BTreeSet;

use crate::NodeId;
use crate::dataplane::{DataPlane, IngressBackend, OverlayView, ServiceView};
use crate::list::{Keyed, List};

/// Returns the backends to remove. The last ones stay: without them, requests would fail in any case, and a probe can be wrong.
fn removable<T: Keyed>(backends: &List<T>, is_silent: impl Fn(&T) -> bool) -> Vec<T::Key> {
    let silent: Vec<T::Key> = backends.iter().filter(|backend| is_silent(backend)).map(T::key).collect();
    if silent.len() == backends.len() { Vec::new() } else { silent }
}

impl DataPlane {
    /// Returns the data plane in which no load balancer, name or route leads to these nodes, unless it has no other task.
    #[must_use]
    pub fn avoiding(mut self, silent: &BTreeSet<NodeId>) -> Self {
        if silent.is_empty() {
            return self;
        }
        for view in &mut self.networks {
            let endpoints = view.endpoints.clone();
            let gone = |service: &ServiceView| {
                removable(&service.backends, |addr| endpoints.get(addr).is_some_and(|endpoint| silent.contains(&endpoint.node)))
            };
            let remove = |service: &mut ServiceView| gone(service).iter().for_each(|addr| service.backends.remove(addr));
            *view = view.with(|view: &mut OverlayView| view.services.change_where(|service| !gone(service).is_empty(), remove));
        }
        let gone = |backends: &List<IngressBackend>| removable(backends, |backend| silent.contains(&backend.node));
        let remove = |backends: &mut List<IngressBackend>| gone(backends).iter().for_each(|addr| backends.remove(addr));
        self.ingress = self.ingress.map(|view| {
            view.with(|view| {
                view.ports.change_where(|port| !gone(&port.backends).is_empty(), |port| remove(&mut port.backends))
            })
        });
        self.entry = self.entry.map(|view| {
            view.with(|view| {
                view.routes.change_where(|route| !gone(&route.backends).is_empty(), |route| remove(&mut route.backends));
            })
        });
        self
    }
}
