//! The data plane of this host: applies the latest version, one at a time, and confirms to the managers only versions
//! that have been applied.
//!
//! While no manager is reachable, tasks that have ended or are unhealthy are removed from the last known version. Nodes
//! report such tasks to each other (see [`crate::gossip`]). The tasks of peers that do not answer probes are removed at any time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_types::dataplane::DataPlane;
use skep_types::edits::PlaneEdits;
use skep_types::gossip::Gossip;
use skep_types::sync::lock;
use skep_types::underlay::TunnelStage;
use skep_types::{NetworkId, NodeId, TaskId};
use tokio::sync::{Notify, watch};

use crate::entry::{self, EntryTarget};
use crate::lag::{Lag, Part};
use crate::stored::TaskFiles;
use crate::underlay::{Avoided, avoiding};
use crate::{Attachments, Executor};

/// Delay before a failed update is repeated.
const RETRY: Duration = Duration::from_secs(1);
/// Max time that a task waits for the data plane that arrived with it. The executor then waits for its networks.
const WAIT: Duration = Duration::from_secs(10);
/// Max time that a task is kept running after it was removed from the load balancers, even if a node has not confirmed
/// this. Docker always waits this long.
const DRAIN: Duration = Duration::from_secs(2);
/// Time for the last requests to arrive and to be accepted by the task's program. Without it, the stop signal could
/// close the socket while connections are still queued, and they would be reset.
const ARRIVAL: Duration = Duration::from_millis(50);
/// Time after the start of a session within which the managers learn which tasks have ended in the meantime.
const REPORTING: Duration = Duration::from_secs(2);
/// Max unanswered confirmation requests. Beyond this, the last two are merged.
const MAX_REQUESTS: usize = 64;

/// Progress of all nodes in applying the data plane, as reported by the managers.
#[derive(Debug, Clone, Copy, Default)]
struct DrainProgress {
    /// True during a session.
    online: bool,
    /// Last version for which the managers requested a confirmation from this agent.
    requested: u64,
    /// Last version that all nodes have applied.
    drained: u64,
}

/// The data plane to apply.
#[derive(Debug, Clone, Default)]
struct PlaneTarget {
    /// Incremented with each version from the managers.
    number: u64,
    /// Latest version from the managers.
    plane: Option<DataPlane>,
    /// True while no manager is reachable.
    is_isolated: bool,
    /// Version at the time when the managers were lost. Reports of other nodes refer to the tasks in this version.
    known: Option<DataPlane>,
    /// Addresses of this node's tasks that have ended or are unhealthy and that the managers have not acknowledged yet.
    own: BTreeMap<TaskId, BTreeSet<(NetworkId, Ipv4Addr)>>,
    /// Reports of other nodes about their tasks.
    reports: BTreeMap<NodeId, Gossip>,
    /// Peers that do not answer probes.
    avoided: Avoided,
    /// The manager of the present session has sent `plane`, or has had time to replace it.
    is_current: bool,
}

/// The last version that the network has tried to apply.
#[derive(Debug, Clone, Default)]
pub(crate) struct AppliedPlane {
    pub(crate) plane: DataPlane,
    /// The stage of the last version that it has applied completely.
    pub(crate) stage: TunnelStage,
}

impl PlaneTarget {
    fn own_report(&self) -> Gossip {
        Gossip { ended: self.own.values().flatten().copied().take(Gossip::MAX).collect() }
    }

    /// Returns the managers' latest version. While no manager is reachable, tasks that have ended since are left out.
    fn effective(&self) -> Option<DataPlane> {
        let plane = self.plane.clone()?;
        if !self.is_isolated {
            return Some(avoiding(plane, &self.avoided));
        }
        let mut ended = self.reports.clone();
        ended.extend(plane.node.map(|node| (node, self.own_report())));
        let known = self.known.as_ref().unwrap_or(&plane).clone();
        Some(avoiding(plane.without(&ended, &known), &self.avoided))
    }

    /// Records that the managers are lost. Earlier reports are dropped if the address now belongs to another task.
    fn managers_lost(&mut self) {
        if let (Some(before), Some(now)) = (&self.known, &self.plane) {
            for gossip in self.reports.values_mut() {
                gossip.ended.retain(|(network, addr)| now.same_holder(before, *network, *addr));
            }
        }
        self.known.clone_from(&self.plane);
        self.is_isolated = true;
        self.is_current = false;
    }

    /// Records that a manager is reachable again. Reports of other nodes no longer count.
    fn managers_found(&mut self) {
        self.is_isolated = false;
        self.is_current = true;
        self.known = None;
        self.reports.clear();
    }

    /// Stores the report of another node. Returns true if it changes anything.
    fn add_report(&mut self, node: NodeId, gossip: Gossip) -> bool {
        let known = self.plane.as_ref().is_some_and(|p| p.peers.get(&node).is_some());
        let accepted = known && self.is_isolated && gossip.ended.len() <= Gossip::MAX;
        accepted && self.reports.insert(node, gossip.clone()) != Some(gossip)
    }
}

/// Applies the latest version until that succeeds, and passes it on to the entry. Ends with the sender of `target`.
async fn follow(
    executor: Arc<dyn Executor>,
    mut target: watch::Receiver<PlaneTarget>,
    done: watch::Sender<u64>,
    routed: watch::Sender<EntryTarget>,
    probed: watch::Sender<AppliedPlane>,
    lag: Lag,
) {
    while target.changed().await.is_ok() {
        executor.wait_for_dataplane().await;
        let (number, plane) = {
            let target = target.borrow_and_update();
            (target.number, target.effective())
        };
        let Some(plane) = plane else { continue };
        let for_entry = EntryTarget::new(number, &plane);
        lag.begin(Part::Network);
        let result = executor.set_dataplane(plane.clone()).await;
        let stage = if result.is_ok() { plane.underlay.stage } else { probed.borrow().stage };
        probed.send_replace(AppliedPlane { plane, stage });
        match result {
            Ok(()) => {
                lag.end(Part::Network);
                done.send_replace(number);
                routed.send_replace(for_entry);
            }
            Err(e) => {
                tracing::warn!(error = %e, "agent: cannot apply the data plane, retrying");
                lag.fail(Part::Network, e.message);
                // The executor has applied what it could, and the former tasks stop in any case.
                routed.send_replace(for_entry.unconfirmed());
                if let Ok(Err(_)) = tokio::time::timeout(RETRY, target.changed()).await {
                    return;
                }
                target.mark_changed();
            }
        }
    }
}

#[derive(Clone)]
pub(crate) struct Plane {
    target: watch::Sender<PlaneTarget>,
    /// Number of the last version that the network has applied.
    applied: watch::Receiver<u64>,
    /// Number of the last version that the network and the entry have applied.
    confirmed: watch::Receiver<u64>,
    probed: watch::Receiver<AppliedPlane>,
    progress: watch::Sender<DrainProgress>,
    /// Requested confirmations: the index from the managers and the number of the version that must be applied.
    requests: Arc<Mutex<VecDeque<(u64, u64)>>>,
    request_added: Arc<Notify>,
    /// Last report that was sent to the other nodes.
    announced: watch::Sender<Gossip>,
    pub(crate) lag: Lag,
}

impl Plane {
    /// Starts with the configuration that the host had before a restart. An older version from the agent's files could
    /// remove tasks from service. Ends when the last clone is dropped.
    pub(crate) async fn start(executor: Arc<dyn Executor>, stored: TaskFiles) -> Self {
        let (done, applied) = watch::channel(0);
        let known = executor.dataplane().await;
        let number = u64::from(known.is_some());
        let (target, mut rx) = watch::channel(PlaneTarget { number, plane: known, ..PlaneTarget::default() });
        rx.mark_changed();
        // The entry gets each version after the network, and confirms it.
        let (routed, entry) = watch::channel(EntryTarget::default());
        let (confirmed_by_entry, confirmed) = watch::channel(0);
        let host = executor.clone();
        let apply = move |config| {
            let host = host.clone();
            async move { host.set_entry(config).await }
        };
        let lag = Lag::default();
        tokio::spawn(entry::follow(apply, stored, entry, confirmed_by_entry, lag.clone()));
        let (to_probe, probed) = watch::channel(AppliedPlane::default());
        tokio::spawn(follow(executor, rx, done, routed, to_probe, lag.clone()));
        let progress = watch::channel(DrainProgress::default()).0;
        let announced = watch::channel(Gossip::default()).0;
        let (requests, request_added) = (Arc::default(), Arc::default());
        Self { target, applied, confirmed, probed, progress, requests, request_added, announced, lag }
    }

    /// Follows the versions that the network applies.
    pub(crate) fn applied_plane(&self) -> watch::Receiver<AppliedPlane> {
        self.probed.clone()
    }

    /// Sends no requests to these peers.
    pub(crate) fn avoid(&self, avoided: Avoided) {
        self.target.send_if_modified(|w| {
            let differs = w.avoided != avoided;
            if differs {
                tracing::info!(nodes = ?avoided, "agent: the tasks of these nodes get no requests");
            }
            w.avoided = avoided;
            differs
        });
    }

    /// Returns the floating address if this node is its holder.
    pub(crate) fn floating(&self) -> Option<Ipv4Addr> {
        self.target.borrow().plane.as_ref()?.underlay.floating
    }

    /// True if the managers have confirmed the latest version in the present session.
    pub(crate) fn is_current(&self) -> bool {
        self.target.borrow().is_current
    }

    /// Returns the digest of the managers' latest version, or 0 if there is none.
    pub(crate) fn digest(&self) -> u64 {
        self.target.borrow().plane.as_ref().map_or(0, DataPlane::digest)
    }

    pub(crate) fn set(&self, plane: DataPlane) {
        self.target.send_modify(|w| {
            w.number += 1;
            w.plane = Some(plane);
            w.is_current = true;
        });
    }

    /// Edits the managers' latest version. Returns false, and changes nothing, if the result does not have this digest.
    pub(crate) fn edit(&self, edits: &PlaneEdits, digest: u64) -> bool {
        let base = self.target.borrow().plane.clone().unwrap_or_default();
        edits.apply(&base, digest).map(|plane| self.set(plane)).is_some()
    }

    /// Compares this host's attachments with those in the managers' latest version.
    pub(crate) fn compare_attachments(&self, attachments: &Attachments) {
        if let Some(plane) = &self.target.borrow().plane {
            attachments.compare(&plane.attached);
        }
    }

    fn requests(&self) -> std::sync::MutexGuard<'_, VecDeque<(u64, u64)>> {
        // Entries are pushed and popped whole.
        lock(&self.requests)
    }

    /// Records that a session begins or ends.
    pub(crate) fn set_online(&self, online: bool) {
        self.requests().clear();
        self.progress.send_modify(|t| t.online = online);
        if !online {
            self.set_isolated(true);
            return;
        }
        // Keep ended tasks out of the data plane until the managers have received the reports about them.
        let plane = self.clone();
        tokio::spawn(async move {
            let mut progress = plane.progress.subscribe();
            if tokio::time::timeout(REPORTING, progress.wait_for(|t| !t.online)).await.is_err() {
                plane.set_isolated(false);
            }
        });
    }

    /// Switches between the managers' version and the one without ended tasks.
    fn set_isolated(&self, isolated: bool) {
        self.target.send_if_modified(|w| {
            let before = w.is_isolated;
            let matters = !(w.own.is_empty() && w.reports.is_empty());
            let floats = w.is_current == isolated && w.plane.as_ref().is_some_and(|plane| plane.underlay.floating.is_some());
            if isolated {
                w.managers_lost()
            } else {
                w.managers_found()
            }
            (before != isolated && matters) || floats
        });
        if !isolated {
            self.announced.send_replace(Gossip::default());
        }
    }

    /// Records the addresses of a task that has ended or is unhealthy.
    pub(crate) fn ended(&self, task: TaskId, at: BTreeSet<(NetworkId, Ipv4Addr)>) {
        self.target.send_if_modified(|w| w.own.insert(task, at.clone()).as_ref() != Some(&at) && w.is_isolated);
    }

    /// Forgets an ended task because the managers know about it or it was removed.
    pub(crate) fn forget(&self, task: TaskId) {
        self.target.send_if_modified(|w| w.own.remove(&task).is_some() && w.is_isolated);
    }

    /// Stores the report of another node.
    pub(crate) fn receive_report(&self, node: NodeId, gossip: Gossip) {
        self.target.send_if_modified(|w| w.add_report(node, gossip));
    }

    /// Records the report that was sent to the other nodes.
    pub(crate) fn set_announced(&self, gossip: &Gossip) {
        self.announced.send_if_modified(|s| {
            let other = *s != *gossip;
            s.clone_from(gossip);
            other
        });
    }

    /// Waits for at most [`DRAIN`] until this node has reported the addresses to the other nodes. Returns immediately
    /// during a session.
    pub(crate) async fn wait_until_announced(&self, at: &BTreeSet<(NetworkId, Ipv4Addr)>) {
        let mut announced = self.announced.subscribe();
        let mut progress = self.progress.subscribe();
        let done = async {
            tokio::select! {
                r = announced.wait_for(|s| at.is_subset(&s.ended)) => r.is_ok(),
                // During a session, the managers inform the other nodes.
                _ = progress.wait_for(|t| t.online) => false,
            }
        };
        if tokio::time::timeout(DRAIN, done).await == Ok(true) {
            tokio::time::sleep(ARRIVAL).await;
        }
    }

    /// Returns the report for the other nodes and the managers' latest version, or `None` if a manager is reachable.
    pub(crate) fn report(&self) -> Option<(Gossip, DataPlane)> {
        let w = self.target.borrow();
        w.is_isolated.then(|| (w.own_report(), w.plane.clone().unwrap_or_default()))
    }

    /// Waits until the report may have changed.
    pub(crate) fn changes(&self) -> impl Future<Output = ()> + use<> {
        let mut target = self.target.subscribe();
        async move {
            // The sender lives as long as the agent.
            let _ = target.changed().await;
        }
    }

    /// Registers a request of the managers to confirm that the current version has been applied.
    pub(crate) fn request_confirmation(&self, index: u64) {
        let number = self.target.borrow().number;
        let mut requests = self.requests();
        if requests.len() >= MAX_REQUESTS {
            requests.pop_back();
        }
        requests.push_back((index, number));
        drop(requests);
        self.request_added.notify_one();
        self.progress.send_modify(|t| t.requested = t.requested.max(index));
    }

    /// Waits until a requested version has been applied and returns the last index that can be confirmed.
    pub(crate) async fn next_confirmation(&self) -> u64 {
        loop {
            let first = self.requests().front().copied();
            let Some((_, number)) = first else {
                self.request_added.notified().await;
                continue;
            };
            let mut confirmed = self.confirmed.clone();
            let Ok(done) = confirmed.wait_for(|a| *a >= number).await.map(|a| *a) else {
                return std::future::pending().await;
            };
            let mut last = None;
            let mut requests = self.requests();
            while let Some((index, _)) = requests.front().copied().filter(|(_, n)| *n <= done) {
                last = Some(index);
                requests.pop_front();
            }
            if let Some(index) = last {
                return index;
            }
        }
    }

    /// Records that all nodes have applied the version with this index.
    pub(crate) fn set_drained(&self, index: u64) {
        self.progress.send_modify(|t| t.drained = t.drained.max(index));
    }

    /// Returns the last index for which the managers requested a confirmation.
    pub(crate) fn last_request(&self) -> u64 {
        self.progress.borrow().requested
    }

    /// Waits for at most [`DRAIN`] until all nodes have applied the versions that were announced after `before`.
    /// Returns immediately without a session.
    pub(crate) async fn wait_until_drained(&self, before: u64) {
        let mut progress = self.progress.subscribe();
        let mut target = None;
        let done = progress.wait_for(|t| {
            if target.is_none() && t.requested > before {
                target = Some(t.requested);
            }
            !t.online || target.is_some_and(|g| t.drained >= g)
        });
        match tokio::time::timeout(DRAIN, done).await.map(|t| t.is_ok_and(|t| t.online)) {
            Ok(true) => tokio::time::sleep(ARRIVAL).await,
            Ok(false) => {}
            Err(_) => tracing::warn!("agent: stopping a task although some nodes may still send requests to it"),
        }
    }

    /// Waits for at most [`WAIT`] until the current version has been applied.
    pub(crate) async fn wait_until_applied(&self) {
        let number = self.target.borrow().number;
        let mut applied = self.applied.clone();
        // After a timeout, the executor reports the missing network.
        let _ = tokio::time::timeout(WAIT, applied.wait_for(|a| *a >= number)).await;
    }
}

#[cfg(test)]
mod tests {
    use skep_types::dataplane::{IngressBackend, IngressPort, IngressView, Peer, SharedPart};
    use skep_types::object::{Meta, Network};
    use skep_types::spec::{NetworkSpec, Protocol};
    use skep_types::{Ipv4Net, TaskId};

    use super::*;

    const A: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 3);
    const INGRESS: NetworkId = NetworkId(9);
    const OTHER: NodeId = NodeId(2);

    /// Returns a data plane whose ingress network has one port, with one task on another node.
    fn plane(task: u128) -> DataPlane {
        let backends = [IngressBackend { addr: A, node: OTHER, task: Some(TaskId(task)) }].into();
        let (protocol, published, target) = (Protocol::Tcp, 80, 8000);
        let port = IngressPort { protocol, published, target, backends, host_ip: None, prefer_local: false, counted: false };
        let subnet = Ipv4Net::new(Ipv4Addr::new(10, 0, 0, 0), 24);
        let spec = NetworkSpec { ingress: true, ..NetworkSpec::default() };
        let gateway = Ipv4Addr::new(10, 0, 0, 1);
        let shown = Network { id: INGRESS, meta: Meta::default(), spec, subnet, gateway, vni: 4096, v6: None };
        let (addr, ingress_addr) = (Ipv4Addr::new(10, 88, 0, 2), Ipv4Addr::new(10, 0, 0, 2));
        let peer = Peer { node: OTHER, addr, ingress_addr, wireguard: None, ipv6: None, path: Default::default() };
        DataPlane {
            node: Some(NodeId(1)),
            peers: [peer].into_iter().collect(),
            ingress: Some(SharedPart::new(IngressView {
                vni: 4096,
                subnet,
                ports: [port].into(),
                pairing: None,
                encrypted: false,
                mtu: None,
            })),
            shown: vec![SharedPart::new(shown)],
            ..DataPlane::default()
        }
    }

    fn backends(w: &PlaneTarget) -> usize {
        w.effective().and_then(|p| p.ingress).map_or(0, |v| v.ports.first().unwrap().backends.len())
    }

    #[test]
    fn gossip_refers_to_tasks_known_before_managers_were_lost() {
        let gossip = Gossip { ended: [(INGRESS, A)].into() };
        let mut w = PlaneTarget { plane: Some(plane(1)), ..PlaneTarget::default() };
        assert!(!w.add_report(OTHER, gossip.clone()), "gossip is ignored while a manager is reachable");
        w.managers_lost();
        assert!(w.add_report(OTHER, gossip.clone()) && !w.add_report(OTHER, gossip.clone()));
        assert_eq!(backends(&w), 0);
        // A manager is reachable again and reports another task of the same node at the address.
        w.plane = Some(plane(2));
        assert_eq!(backends(&w), 1);
        // The manager is lost again. The earlier report does not apply to the new task, but a new report does.
        w.managers_lost();
        assert_eq!(backends(&w), 1);
        assert!(w.add_report(OTHER, gossip.clone()));
        assert_eq!(backends(&w), 0);
        w.managers_found();
        assert_eq!(backends(&w), 1);
    }
}
