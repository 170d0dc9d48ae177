//! Applies the desired network state, and adopts the state left by a previous daemon.

use std::collections::{BTreeMap, BTreeSet};

use skep_host_api::net::{FoundObjects, KernelError};
use skep_netplan::drift::{Difference, unlearn};
use skep_netplan::facts::Facts;
use skep_netplan::instance::is_daemon_link;
use skep_netplan::state::{LinkKind, TunnelPeer};
use skep_netplan::{NetnsState, NetworkStep, Ns, absorb, diff};

use super::core::Core;
use super::flows::Translations;
use super::{NetError, data_path};

impl Core {
    /// Applies the desired state to all namespaces, or only to the given ones. Continues after failures and returns them; the
    /// next pass tries again.
    pub(super) fn reconcile(&mut self, only: Option<&BTreeSet<Ns>>) -> Vec<NetError> {
        let picked = |ns: &Ns| only.is_none_or(|set| set.contains(ns));
        if picked(&Ns::Host) {
            self.trace_new_ports();
        }
        let facts = self.facts();
        let mut errors = Vec::new();
        let desired = self.desired(&facts, &picked);
        for ns in desired.keys().filter(|ns| matches!(ns, Ns::Overlay(_))) {
            errors.extend(self.host.create_ns(ns).err().map(NetError::from));
        }
        for (ns, state) in &desired {
            self.apply_state(ns, state, &mut errors);
        }
        let gone: Vec<Ns> = self.applied.keys().filter(|ns| picked(ns) && !desired.contains_key(ns)).cloned().collect();
        // Containers are deleted before the networks whose links they share.
        for ns in gone.into_iter().rev() {
            // The kernel deletes a namespace asynchronously. Until then, a new task cannot create a VXLAN device for
            // the same network, or an interface with the same Ethernet address. Delete these links first. Errors are
            // ignored: a missing link is no problem.
            let blocks = |kind: &LinkKind| matches!(kind, LinkKind::Vxlan { .. } | LinkKind::Child { .. });
            let links = self.applied.get(&ns).into_iter().flat_map(|state| &state.links);
            let blocking = links.filter(|(_, link)| blocks(&link.kind)).map(|(name, _)| NetworkStep::DelLink(name.clone()));
            let steps: Vec<NetworkStep> = blocking.collect();
            if !steps.is_empty() {
                let done = self.host.apply(&ns, &steps);
                self.forget_shares(&ns, &removed(&steps, &done));
            }
            match self.host.delete_ns(&ns) {
                Ok(()) => {
                    self.applied.remove(&ns);
                    self.unsettled.remove(&ns);
                }
                Err(error) => errors.push(error.into()),
            }
        }
        for error in &errors {
            tracing::warn!(error = error as &dyn std::error::Error, "network: change failed; retrying");
        }
        self.behind = !errors.is_empty() || self.is_mesh_blocked() || (self.behind && only.is_some());
        if self.behind {
            self.failed.notify_one();
        }
        errors
    }

    /// Retries failed changes. Returns whether there were any.
    pub(super) fn catch_up(&mut self) -> bool {
        let behind = self.behind;
        if behind {
            self.reconcile(None);
        }
        self.restart_resolvers() || behind
    }

    /// Returns the desired state of the selected namespaces, in the order of their creation: host ends of veth pairs come
    /// before containers.
    pub(super) fn desired(&self, facts: &Facts, picked: &dyn Fn(&Ns) -> bool) -> BTreeMap<Ns, NetnsState> {
        let mut desired = BTreeMap::new();
        let mut planner = self.planner.borrow_mut();
        if picked(&Ns::Host) {
            desired.insert(Ns::Host, planner.host(facts));
        }
        for view in facts.member.iter().flat_map(|member| &member.plane.networks) {
            let id = view.id.to_string();
            let ns = Ns::of_overlay(&id);
            if picked(&ns)
                && let Some(state) = planner.overlay(facts, &id)
            {
                desired.insert(ns, state);
            }
        }
        for container in facts.containers.iter().filter(|c| picked(&c.ns)) {
            desired.insert(container.ns.clone(), planner.sandbox(facts, container));
        }
        desired
    }

    fn apply_state(&mut self, ns: &Ns, desired: &NetnsState, errors: &mut Vec<NetError>) {
        let applied = self.applied.entry(ns.clone()).or_default();
        let steps = diff(applied, desired);
        if steps.is_empty() {
            applied.share(desired);
            return;
        }
        let before = Translations::of(applied);
        let done = self.host.apply(ns, &steps);
        let removed = removed(&steps, &done);
        let mut blocked = vec![self.instance.mesh(), self.instance.probes()];
        blocked.retain(|link| data_path::is_blocked(link, &steps, &done));
        for (step, result) in steps.iter().zip(done) {
            match result {
                Ok(()) => absorb(applied, step),
                // Only requests through other nodes need these links, so continue with the other changes.
                Err(_) if blocked.iter().any(|link| data_path::concerns(step, link)) => {}
                Err(error) => errors.push(error.into()),
            }
        }
        applied.share(desired);
        // Delete flows after the map is updated. Otherwise a new flow could still use the old backend.
        let after = Translations::of(applied);
        let gone = before.removed_targets(&after);
        let opened = before.opened_ports(&after);
        if !gone.is_empty() || !opened.is_empty() {
            let lost = self.member.as_ref().map_or(&[][..], |member| &member.plane.lost);
            errors.extend(self.host.forget_flows(ns, &gone, lost, &opened).err().map(NetError::from));
        }
        self.forget_shares(ns, &removed);
        if *ns == Ns::Host {
            self.note_mesh(!blocked.is_empty());
        }
    }

    /// Forgets macvlan and ipvlan devices whose parent link was deleted. This pass or the next one creates them again
    /// if necessary.
    fn forget_shares(&mut self, ns: &Ns, removed: &[&str]) {
        let shares: Vec<(Ns, String)> = removed.iter().flat_map(|name| self.shares(ns, name)).collect();
        for (ns, share) in shares {
            self.forget_link(&ns, share);
            self.behind = true;
            self.failed.notify_one();
        }
    }

    /// Returns the macvlan and ipvlan devices on a link, in all namespaces.
    pub(super) fn shares(&self, ns: &Ns, link: &str) -> Vec<(Ns, String)> {
        let of = |kind: &LinkKind| matches!(kind, LinkKind::Child { ns: at, parent, .. } if at == ns && parent == link);
        let all =
            self.applied.iter().flat_map(|(place, state)| state.links.iter().map(move |(name, link)| (place, name, link)));
        all.filter(|(.., link)| of(&link.kind)).map(|(place, name, _)| (place.clone(), name.clone())).collect()
    }

    /// Records that a link is gone, with everything on it.
    pub(super) fn forget_link(&mut self, ns: &Ns, link: String) {
        if let Some(applied) = self.applied.get_mut(ns) {
            unlearn(applied, &[Difference::LinkMissing(link)]);
        }
    }

    /// True if a namespace is in the desired state.
    pub(super) fn settled(&self, ns: &Ns, facts: &Facts) -> bool {
        let desired = self.desired(facts, &|other| other == ns);
        match (self.applied.get(ns), desired.get(ns)) {
            (Some(applied), Some(desired)) => diff(applied, desired).is_empty(),
            (applied, desired) => applied.is_none() && desired.is_none(),
        }
    }

    /// Adopts the state left by a previous daemon: desired objects are kept, and Skep's other objects are deleted.
    pub(super) fn adopt(&mut self) -> Result<(), NetError> {
        let facts = self.facts();
        let desired = self.desired(&facts, &|_| true);
        let existing: BTreeSet<Ns> = self.host.list_ns()?.into_iter().collect();
        for ns in existing.iter().filter(|ns| !desired.contains_key(ns)) {
            // The pass below deletes the namespace. If its links cannot be read, the kernel deletes them with it.
            let found = self.host.found(ns).unwrap_or_default();
            self.applied.insert(ns.clone(), remembered(ns, &found, &NetnsState::default()));
        }
        for (ns, state) in &desired {
            if *ns != Ns::Host && !existing.contains(ns) {
                continue;
            }
            let left = remembered(ns, &self.host.found(ns)?, state);
            self.applied.insert(ns.clone(), left);
        }
        self.restart_resolvers();
        for sandbox in self.sandboxes.values().cloned().collect::<Vec<_>>() {
            self.start_proxies(&sandbox);
        }
        // Errors are logged and retried. They must not prevent the daemon from starting.
        self.reconcile(None);
        Ok(())
    }
}

/// Returns the links that were deleted successfully.
fn removed<'a>(steps: &'a [NetworkStep], done: &[Result<(), KernelError>]) -> Vec<&'a str> {
    let one = |(step, done): (&'a NetworkStep, &Result<(), KernelError>)| match step {
        NetworkStep::DelLink(name) if done.is_ok() => Some(name.as_str()),
        _ => None,
    };
    steps.iter().zip(done).filter_map(one).collect()
}

/// Returns the part of the observed state that counts as applied. Addresses, most routes and tables are left out, so
/// they are set again.
fn remembered(ns: &Ns, found: &FoundObjects, desired: &NetnsState) -> NetnsState {
    let mut state = NetnsState::default();
    // Links that are no longer needed, and that this daemon has created.
    let is_left = |name: &str, kind: &LinkKind| match ns {
        Ns::Host => is_daemon_link(name),
        // The programs of a container may create links of their own. One of them may be a Skep daemon.
        Ns::Sandbox(_) => found.own.contains(name) && matches!(kind, LinkKind::Child { .. }),
        _ => true,
    };
    for (name, (kind, found_mac)) in &found.links {
        // In the host's namespace, other programs also have links.
        if *ns == Ns::Host && !found.own.contains(name) {
            continue;
        }
        match desired.links.get(name) {
            Some(link) if link.kind.is(kind) => {
                // The kind is correct. The other settings are unknown, so they are set again.
                let mac = if link.mac.is_some() { *found_mac } else { None };
                let unset = skep_netplan::state::Link { mtu: None, mac, ..link.clone() };
                state.links.insert(name.clone(), unset);
            }
            other if other.is_some() || is_left(name, kind) => {
                let kind = kind.clone();
                let (mtu, mac, master, mode) = (None, None, None, Default::default());
                state.links.insert(name.clone(), skep_netplan::state::Link { kind, mtu, mac, master, mode });
            }
            _ => {}
        }
    }
    let known = |dev: &String| state.links.contains_key(dev) && desired.links.contains_key(dev);
    state.neighbours = found.neighbours.iter().filter(|(key, _)| known(&key.0)).map(|(k, v)| (k.clone(), *v)).collect();
    state.routes = found.ways.iter().filter(|route| known(&route.dev)).cloned().collect();
    state.rules.clone_from(&found.rules);
    for (key, addresses) in found.wireguard.iter().filter(|(key, _)| known(&key.0)) {
        // Setting a peer again would end its session.
        let same = desired.wireguard.get(key).filter(|peer| peer.addresses == *addresses);
        let other = || TunnelPeer { addresses: addresses.clone(), ..TunnelPeer::default() };
        state.wireguard.insert(key.clone(), same.cloned().unwrap_or_else(other));
    }
    state.fdb = found.fdb.iter().filter(|(key, _)| known(&key.0)).map(|(k, v)| (k.clone(), *v)).collect();
    state
}
