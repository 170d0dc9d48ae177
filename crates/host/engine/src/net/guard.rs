//! Restores Skep's network state when another program changes it, for example by flushing rules or reloading the
//! firewall.
//!
//! Changes of the host's nftables are noticed within half a second. Other changes are found by checking one namespace
//! after another, so the load does not grow with the number of containers. The state of a namespace is read only if the kernel
//! has reported a change, because that takes a hundred times longer. The kernel reports no changes of sysctls except for forwarding,
//! so they are read, but less often.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

use skep_host_api::net::{NetHost, TableWatch};
use skep_netplan::Ns;
use skep_netplan::doctor::FirewallFault;
use skep_netplan::drift::{Difference, ObservedNetwork, SeenLink, differences, unlearn};
use skep_netplan::instance::needs_bridge_filter;
use skep_netplan::state::LinkKind;
use skep_netplan::version::IpVersion;
use skep_types::sync::lock;

use super::NetError;
use super::core::Core;

/// Interval between checks. Each time, one container and one other namespace are checked. Reading their state takes about a
/// millisecond each.
const TURN: Duration = Duration::from_secs(1);
/// Number of turns between two checks of sysctls, each time those of the host and of one other namespace.
const SYSCTLS: u32 = 10;
/// Minimum time between two checks of a namespace, for each of its neighbours. Skep's own changes make the guard read all entries, too,
/// which would occupy a host of a large swarm. Up to 200 neighbours, this is less than a turn.
const PER_NEIGHBOUR: Duration = Duration::from_millis(5);
/// Minimum pause between checks when another program changes rules continuously.
const REST: Duration = Duration::from_millis(50);
/// Time between two checks of the firewall after another program has changed rules, and otherwise. The needs of the node change, too.
const FIREWALL: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(30)];

/// The traffic of this node that the host's firewall drops.
pub(super) type SharedFault = Arc<Mutex<Option<FirewallFault>>>;

/// Traces the traffic of a node without the lock.
fn check_firewall(core: &Mutex<Core>) -> Result<Option<FirewallFault>, NetError> {
    let (host, check) = {
        let core = lock(core);
        if core.member.is_none() {
            return Ok(None);
        }
        (Arc::clone(&core.host), core.firewall_check(None)?)
    };
    Ok(super::doctor::trace(&*host, check)?.node_fault())
}

/// Saves the administrator's rules, at most once in a turn.
struct Saver {
    is_due: bool,
    saved: Instant,
}

impl Saver {
    fn follow(&mut self, core: &Mutex<Core>, has_new_rules: bool) {
        self.is_due |= has_new_rules;
        if !self.is_due || self.saved.elapsed() < TURN {
            return;
        }
        *self = Self { is_due: false, saved: Instant::now() };
        let tables = lock(core).user_rules();
        for error in tables.iter().filter_map(|table| table.save().err()) {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "network: cannot save the rules in SKEP-USER for the next boot"
            );
        }
    }
}

/// Starts the guard thread, which ends with the network manager. It blocks in the kernel, so it needs its own thread.
pub(super) fn start(core: Weak<Mutex<Core>>, host: &Arc<dyn NetHost>, fault: SharedFault) {
    let watch = host.watch().inspect_err(|e| {
        tracing::warn!(error = e as &dyn std::error::Error, "network guard: cannot watch nftables; polling instead");
    });
    let mut watch = watch.ok();
    let started = thread::Builder::new().name("skep-guard".to_owned()).spawn(move || {
        let (mut outer, mut inner, mut other, mut turns) = (None, None, None, 0u32);
        let mut is_disconnected = false;
        let mut traced = Instant::now();
        let mut has_new_rules = true;
        let mut saver = Saver { is_due: true, saved: Instant::now() };
        while core.strong_count() > 0 {
            let changed = turn(&mut watch);
            let Some(core) = core.upgrade() else { return };
            saver.follow(&core, changed);
            has_new_rules |= changed;
            if traced.elapsed() >= FIREWALL[usize::from(!has_new_rules)] {
                (traced, has_new_rules) = (Instant::now(), false);
                // The doctor reports rules that cannot be read.
                let found = super::denied::refresh(&core).and_then(|()| check_firewall(&core)).unwrap_or_default();
                *lock(&fault) = found;
            }
            let look = |ns: &Ns, sysctls| lock(&core).check(ns, sysctls);
            if changed || turns == 0 {
                let done = lock(&core).connect_docker_user();
                if let (Err(error), false) = (&done, is_disconnected) {
                    tracing::warn!(
                        error = error as &dyn std::error::Error,
                        "network: the rules of iptables in the chain DOCKER-USER do not apply to containers"
                    );
                }
                is_disconnected = done.is_err();
            }
            if changed {
                lock(&core).repair(&Ns::Host);
                thread::sleep(REST);
                continue;
            }
            let all: Vec<Ns> = lock(&core).applied.keys().cloned().collect();
            turns = (turns + 1) % SYSCTLS;
            if turns == 0 {
                look(&Ns::Host, true);
                other = after(&all, other);
                other.iter().filter(|ns| **ns != Ns::Host).for_each(|ns| look(ns, true));
            }
            let (inside, outside): (Vec<Ns>, Vec<Ns>) = all.into_iter().partition(|ns| matches!(ns, Ns::Sandbox(_)));
            outer = after(&outside, outer);
            inner = after(&inside, inner);
            // The lock is released between the two checks.
            outer.iter().chain(&inner).for_each(|ns| look(ns, false));
        }
    });
    if let Err(error) = started {
        tracing::warn!(%error, "network guard: cannot start; changes by other programs are not repaired");
    }
}

/// Returns the next namespace in turn.
fn after(all: &[Ns], last: Option<Ns>) -> Option<Ns> {
    all.iter().find(|ns| last.as_ref().is_some_and(|last| *ns > last)).or(all.first()).cloned()
}

/// Waits until the next check. Returns true if another program changed nftables. A broken watch is dropped.
fn turn(watch: &mut Option<Box<dyn TableWatch>>) -> bool {
    match watch.as_mut().map(|w| w.changed(TURN)) {
        Some(Ok(changed)) => changed,
        Some(Err(error)) => {
            tracing::warn!(%error, "network guard: cannot watch nftables; polling instead");
            *watch = None;
            false
        }
        None => {
            thread::sleep(TURN);
            false
        }
    }
}

impl Core {
    /// Restores a namespace if another program may have changed it. Changes of most sysctls are noticed only with `sysctls`.
    fn check(&mut self, ns: &Ns, sysctls: bool) {
        let Some(applied) = self.applied.get(ns) else { return };
        if self.next_checks.get(ns).is_some_and(|at| Instant::now() < *at) {
            return;
        }
        self.next_checks.retain(|_, at| Instant::now() < *at);
        let pause = PER_NEIGHBOUR * u32::try_from(applied.neighbours.len()).unwrap_or(u32::MAX);
        // Always call this, because the result refers to the time since the last call.
        let may_differ = self.host.may_differ(ns, applied, sysctls);
        if may_differ || self.unsettled.contains(ns) {
            self.unsettled.insert(ns.clone());
            if self.repair(ns) {
                self.unsettled.remove(ns);
                self.next_checks.insert(ns.clone(), Instant::now() + pause);
            }
        }
    }

    /// Restores a namespace that another program changed. Returns true if there was no difference.
    fn repair(&mut self, ns: &Ns) -> bool {
        let Some(applied) = self.applied.get(ns) else { return true };
        let seen = match self.host.seen(ns, applied) {
            Ok(seen) => seen,
            Err(error) => {
                tracing::warn!(error = &error as &dyn std::error::Error, "network guard: cannot read the network state");
                return false;
            }
        };
        if *ns == Ns::Host {
            self.follow_underlay(&seen);
            let foreign = |(name, link): (&String, &SeenLink)| !link.own && needs_bridge_filter(name);
            self.foreign_bridge_filter = seen.links.iter().any(foreign);
        }
        let Some(applied) = self.applied.get_mut(ns) else { return true };
        let found = differences(ns, applied, &seen);
        if found.is_empty() {
            return true;
        }
        let words: Vec<String> = found.iter().map(ToString::to_string).collect();
        tracing::warn!(%ns, changed = ?words, "network state was changed externally; restoring it");
        self.repairs.fetch_add(1, Ordering::Relaxed);
        let mut touched = BTreeSet::from([ns.clone()]);
        // A new veth pair also has a new other end. Devices on a deleted link are deleted with it.
        let lost = |d: &Difference| match d {
            Difference::LinkMissing(name) | Difference::LinkOther(name, ..) => Some(name.clone()),
            _ => None,
        };
        let kinds = |name: String| applied.links.get(&name).map(|link| (name, link.kind.clone()));
        let gone: Vec<(String, LinkKind)> = found.iter().filter_map(lost).filter_map(kinds).collect();
        unlearn(applied, &found);
        for (name, kind) in &gone {
            let with = match kind {
                LinkKind::Veth { peer_ns, peer_name, .. } => vec![(peer_ns.clone(), peer_name.clone())],
                _ => self.shares(ns, name),
            };
            for (ns, link) in with {
                self.forget_link(&ns, link);
                touched.insert(ns);
            }
        }
        if matches!(ns, Ns::Sandbox(_)) && gone.iter().any(|(_, kind)| *kind == LinkKind::Given) {
            // The host end is also gone. The check of the host's namespace finds this and creates both ends again.
            return false;
        }
        if *ns == Ns::Host {
            self.restore_user_rules();
        }
        // Errors are logged and retried.
        self.reconcile(Some(&touched));
        false
    }

    /// Puts the administrator's rules in the chain `DOCKER-USER` into force, as Docker does. They may be added at any time.
    pub(super) fn connect_docker_user(&self) -> Result<(), NetError> {
        let managed = [IpVersion::V4, IpVersion::V6].into_iter().filter(|version| self.config.managed.has_rules(*version));
        if self.host.connect_docker_user(&managed.map(IpVersion::family).collect::<Vec<_>>())? {
            tracing::info!("network: the rules of iptables in the chain DOCKER-USER apply to containers");
        }
        Ok(())
    }

    /// Follows a change of the underlay's MTU.
    fn follow_underlay(&mut self, seen: &ObservedNetwork) {
        if self.overlay_mtu_option().is_some() {
            return;
        }
        let Some(member) = &mut self.member else { return };
        let Some(mtu) = link_mtu(seen, member.addr) else { return };
        if member.mtu == mtu {
            return;
        }
        tracing::info!(from = member.mtu, to = mtu, "network: the MTU of the underlay changed; updating overlay networks");
        member.mtu = mtu;
        if let Err(error) = self.save_member() {
            tracing::warn!(error = &error as &dyn std::error::Error, "network: cannot store the new MTU");
        }
        self.reconcile(None);
    }

    /// Returns the observed state of a namespace, and its differences from the desired state.
    pub(super) fn compare(
        &self,
        ns: &Ns,
        desired: &skep_netplan::NetnsState,
    ) -> Result<(ObservedNetwork, Vec<Difference>), NetError> {
        let seen = self.host.seen(ns, desired)?;
        let found = differences(ns, desired, &seen);
        Ok((seen, found))
    }
}

/// Returns the MTU of the link with the given address.
pub(super) fn link_mtu(seen: &ObservedNetwork, addr: std::net::Ipv4Addr) -> Option<u32> {
    let dev = &seen.addresses.iter().find(|a| a.net.addr == std::net::IpAddr::from(addr))?.dev;
    seen.links.get(dev).map(|link| link.mtu)
}
