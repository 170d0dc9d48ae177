//! Tracks which objects need planning. Events only mark objects; the planner reads their state from the tables.

use std::collections::BTreeSet;

use skep_state::{Change, Store};
use skep_types::object::{Node, NodeState, Service, SlotKey, Task, TaskState};
use skep_types::spec::ServiceMode;
use skep_types::volume_set::VolumeSet;
use skep_types::{NodeId, ServiceId, Time};

use crate::{Due, group, volume};

/// A slice of the scan ends after this many tasks, so that events wait only some milliseconds for it.
const SLICE_TASKS: u64 = 2000;

/// The set of objects that need planning.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Dirty {
    /// Plan everything, for example after a leader change.
    pub all: bool,
    /// Services to plan with all their slots.
    pub services: BTreeSet<ServiceId>,
    /// Individual slots of services.
    pub slots: BTreeSet<(ServiceId, SlotKey)>,
    /// Nodes whose state or spec changed.
    pub nodes: BTreeSet<NodeId>,
    /// Plan all nodes without the slots of their tasks, which the scan reaches through their services.
    pub scans_nodes: bool,
    /// Services whose number of tasks must be compared with their load.
    pub loads: BTreeSet<ServiceId>,
    /// Resources, ports or addresses may have become free anywhere, so tasks without a node should be scheduled again.
    pub capacity_freed: bool,
    /// Nodes on which a task has ended or must stop, so that waiting tasks may fit there.
    pub relieved: BTreeSet<NodeId>,
}

impl Dirty {
    /// Marks everything.
    #[must_use]
    pub fn all() -> Self {
        Self { all: true, ..Self::default() }
    }

    /// Marks up to `max` services, starting at the id `from`, for the periodic scan that finds changes without an
    /// event. Also returns the id at which the next slice starts, or `None` after the last service; that last slice
    /// includes all nodes.
    #[must_use]
    pub fn slice(store: &Store, from: ServiceId, max: usize) -> (Self, Option<ServiceId>) {
        let mut ids: BTreeSet<ServiceId> = store.services_from(from).take(max + 1).map(|s| s.id).collect();
        ids.extend(store.services_with_tasks(from, max + 1));
        let (mut dirty, mut tasks) = (Self::default(), 0);
        for id in ids {
            if dirty.services.len() == max || tasks >= SLICE_TASKS {
                return (dirty, Some(id));
            }
            dirty.services.insert(id);
            tasks += store.task_counts_of(id).map(|(_, count)| count).sum::<u64>();
        }
        (Self { scans_nodes: true, capacity_freed: true, ..dirty }, None)
    }

    /// Marks everything that may have work or a deadline, without reading the tasks of services that simply run.
    pub(crate) fn unsettled(store: &Store) -> Self {
        let ids = store.services().map(|service| service.id).chain(store.task_counts().map(|(class, _)| class.service));
        let services = ids.filter(|id| store.service(*id).is_none_or(|service| !is_settled(store, service))).collect();
        let nodes = store.nodes_with_tasks().into_iter().filter(|id| store.node(*id).is_none_or(|node| !node.accepts_tasks()));
        Self { services, nodes: nodes.collect(), scans_nodes: true, capacity_freed: true, ..Self::default() }
    }

    /// True if there is nothing to plan.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Number of marked objects, which decides whether planning everything is cheaper.
    #[must_use]
    pub fn len(&self) -> usize {
        self.services.len() + self.slots.len() + self.nodes.len() + self.loads.len()
    }

    /// Adds everything that is marked in `other`.
    pub fn merge(&mut self, other: Self) {
        self.all |= other.all;
        self.scans_nodes |= other.scans_nodes;
        self.capacity_freed |= other.capacity_freed;
        self.services.extend(other.services);
        self.slots.extend(other.slots);
        self.nodes.extend(other.nodes);
        self.relieved.extend(other.relieved);
        self.loads.extend(other.loads);
    }

    /// Marks an object whose deadline has passed.
    pub fn due(&mut self, due: Due) {
        match due {
            Due::Slot(s, k) => {
                self.slots.insert((s, k));
            }
            Due::Node(n) => {
                self.nodes.insert(n);
            }
            Due::Run(s) | Due::Rebalance(s) => {
                self.services.insert(s);
            }
            Due::Load(s) => {
                self.loads.insert(s);
            }
        }
    }

    /// Marks the objects that a change of the tables can affect.
    pub fn note(&mut self, change: &Change) {
        match change {
            Change::File { .. } | Change::Site { .. } => {}
            Change::Cluster { old, new } => {
                self.capacity_freed |= old.as_ref().is_some_and(|old| old.lost_volumes != new.lost_volumes);
            }
            // All nodes need an address on a new ingress network.
            Change::Network { new, .. } => self.all |= new.as_ref().is_some_and(|n| n.spec.ingress),
            // A node describes itself right after it has joined. That would invalidate a plan with it, and all plans while many join.
            Change::Node { old: None, new: Some(node), .. }
                if node.state == NodeState::Unknown && node.description.hostname.is_empty() => {}
            Change::Node { id, old, new } => {
                let has_other_volumes = old.as_deref().zip(new.as_deref()).is_some_and(|(old, new)| {
                    (&old.volumes, &old.description.volumes) != (&new.volumes, &new.description.volumes)
                });
                if has_other_volumes || old.as_deref().map(node_inputs) != new.as_deref().map(node_inputs) {
                    self.nodes.insert(*id);
                }
            }
            Change::Service { id, old, new } => {
                if old.as_deref().map(service_inputs) != new.as_deref().map(service_inputs) {
                    self.services.insert(*id);
                    // Tasks of other services may wait for the same volumes, or for room for their group.
                    self.capacity_freed |= old
                        .iter()
                        .chain(new)
                        .any(|service| volume::has_volumes(service) || skep_options::main_service(&service.spec).is_some());
                }
            }
            Change::Set { old, new } => {
                if old.as_deref().map(set_inputs).unwrap_or_default() == new.as_deref().map(set_inputs).unwrap_or_default() {
                    return;
                }
                // The remedies of waiting tasks depend on the standby.
                self.capacity_freed = true;
                // The users of the volumes stop and start with each step of a move.
                for state in old.iter().chain(new).filter_map(|set| set.open_move()) {
                    self.services.extend(state.service);
                    self.nodes.extend([state.from, state.to]);
                }
                let leaving = new.iter().filter_map(|set| set.standby.as_ref()).filter(|standby| standby.handover.is_some());
                self.nodes.extend(leaving.map(|standby| standby.primary));
            }
            Change::Task { old, new, .. } => {
                if needs_planning(old.as_deref(), new.as_deref()) {
                    self.slots.extend(old.iter().chain(new).map(|t| (t.service, t.slot_key())));
                }
                // The task of a service that was created again may wait for this one.
                let has_freed =
                    |t: &&Task| !t.claims().is_empty() && t.desired == TaskState::Remove && t.status.state.is_terminal();
                self.nodes.extend(new.as_deref().filter(has_freed).and_then(|t| t.node));
                let holds = |t: &Task| (!t.status.state.is_terminal(), t.is_desired());
                // A task that ended or must stop frees resources and addresses.
                if let Some(old) = old.as_deref().filter(|o| new.as_deref().is_none_or(|n| holds(n) < holds(o))) {
                    self.relieved.extend(old.node);
                    self.capacity_freed |= old.node.is_none();
                }
            }
        }
    }
}

/// True if all replicas of a service run its current spec, and only an event can change that.
fn is_settled(store: &Store, service: &Service) -> bool {
    let mut running = 0;
    for (class, count) in store.task_counts_of(service.id) {
        if class.is_desired && class.state == TaskState::Running {
            running += count;
        } else if class.is_desired || !class.state.is_terminal() {
            return false;
        }
    }
    let is_outdated = |revision| {
        revision != service.revision
            && store.desired_tasks(service.id, revision, Time(i64::MIN)..=Time(i64::MAX)).next().is_some()
    };
    service.spec.mode == ServiceMode::Replicated { replicas: running }
        && service.update_status.as_ref().is_none_or(|update| !update.state.is_under_way())
        && !store.revisions(service.id).any(|(revision, _)| is_outdated(revision))
        && service.rebalance.is_none()
        && !skep_options::rebalances(&service.spec.labels)
        && !volume::has_volumes(service)
        && !group::is_grouped(store, service)
}

/// Whether a changed task needs planning. A task that progresses normally does not: the plan that created it has
/// already recorded its deadlines.
fn needs_planning(old: Option<&Task>, new: Option<&Task>) -> bool {
    let Some(new) = new else { return true };
    let runs = |task: &Task| task.status.state == TaskState::Running;
    // An update can fail because of a task that finds no node, and extends the time of the other tasks when one is
    // placed.
    let waits = |task: &Task| task.status.state < TaskState::Assigned && task.status.err.is_some();
    // The node decides whether the task must wait until another one no longer uses its volumes. With volumes, a task of an update
    // can also find its node at once while others wait for theirs, which extends their time.
    let is_placed = |task: &Task| task.home.is_some() && task.status.state >= TaskState::Assigned;
    // Whether an update fails also depends on the node for which such a task waits.
    let reason = |task: &Task| task.home.as_ref().and(task.status.err.clone());
    let chosen = |task: &Task| task.home.as_ref().filter(|home| home.is_chosen).map(|home| home.node);
    (waits(new) != old.is_some_and(waits))
        // Rebalancing waits for a task that is not busy.
        || (old.is_some_and(|old| old.status.is_busy()) && !new.status.is_busy())
        || (waits(new) && reason(new) != old.and_then(reason))
        || (is_placed(new) && !old.is_some_and(is_placed))
        || (chosen(new).is_some() && chosen(new) != old.and_then(chosen))
        || new.status.state.is_terminal()
        || !new.is_desired()
        || (runs(new) && !old.is_some_and(runs))
}

/// The fields of a node that affect planning.
fn node_inputs(node: &Node) -> impl PartialEq {
    let description = &node.description;
    let host = (
        description.hostname.clone(),
        description.os.clone(),
        description.architecture.clone(),
        description.nano_cpus,
        description.memory,
        description.form,
        description.devices.clone(),
    );
    let labels =
        (node.spec.labels.clone(), description.engine_labels.clone(), description.generic.clone(), description.plugins.clone());
    let state = (node.state, node.busy, node.replace_at, node.underlay.is_cut_off);
    (state, node.spec.availability, node.role_name(), node.addr, node.ingress_addr.is_some(), host, labels)
}

/// The fields of a set that affect planning.
fn set_inputs(set: &VolumeSet) -> impl PartialEq + Default + use<> {
    (
        set.volume_move.as_ref().map(|state| (state.id, state.step, state.is_confirmed, state.error.is_some())),
        set.standby.as_ref().map(|standby| (standby.id, standby.step, standby.is_manual, standby.error.is_some())),
        set.standby.as_ref().and_then(|standby| standby.handover),
    )
}

/// The fields of a service that affect planning, without those that the planner writes itself.
fn service_inputs(service: &Service) -> impl PartialEq {
    (
        service.spec.clone(),
        service.revision,
        service.iteration(),
        service.rebalance,
        service.update_status.as_ref().map(|u| (u.state, u.started_at)),
    )
}
