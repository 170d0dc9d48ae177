//! Rebalancing: moves running tasks of a replicated service to nodes that have fewer of them, for example after a node has returned. Users
//! enable it with the label `skep.rebalance=on`, or request it once.
//!
//! One task moves at a time, in the update order of the service, and only while all others run. Tasks of services without the label move
//! only off nodes that are [cut off](crate::cut_off).

use std::time::Duration;

use skep_options::REBALANCE;
use skep_types::object::{Service, Task, TaskState, UpdateState};
use skep_types::spec::{Availability, Mount, MountKind, ServiceMode, ServiceSpec};
use skep_types::{NodeId, ServiceId, Time};

use crate::draft::Draft;
use crate::placement::{Move, next_move, place_on};
use crate::slot::{ended_on_its_own, read_slot};
use crate::{Due, cut_off, drain, has_stopped, is_node_lost};

/// A node on which a task of the service has ended gets no task of it for this time. A node that fails again and again would otherwise
/// attract tasks each time.
const CALM: Duration = Duration::from_secs(5 * 60);
/// Types of local volumes whose files are on the disk of one node.
const ON_DISK: [&str; 5] = ["", "none", "ext4", "xfs", "btrfs"];

/// Checks that the tasks of a service can move.
///
/// # Errors
/// Returns the reason.
pub fn check(spec: &ServiceSpec) -> Result<(), String> {
    if !matches!(spec.mode, ServiceMode::Replicated { .. }) {
        return Err("only replicated services can be rebalanced".to_owned());
    }
    if let Some(main) = skep_options::main_service(spec) {
        return Err(format!("its tasks run beside those of {main}: rebalance that service"));
    }
    // Anonymous volumes are new for every task.
    let is_left = |mount: &&Mount| {
        mount.kind == MountKind::Volume
            && !mount.source.is_empty()
            && matches!(mount.volume_driver.as_deref(), None | Some("" | "local"))
            && ON_DISK.contains(&mount.volume_options.get("type").map_or("", String::as_str))
    };
    match spec.task.container.mounts.iter().find(is_left) {
        Some(mount) => Err(format!(
            "tasks cannot move, because the files of volume {0} would stay on the old node: use a volume that all nodes share, or \
             move one with 'skep volume move {0} NODE'",
            mount.source
        )),
        None => Ok(()),
    }
}

/// Checks the label of a service.
///
/// # Errors
/// Returns a text that names the label.
pub fn check_label(spec: &ServiceSpec) -> Result<(), String> {
    if !skep_options::rebalances(&spec.labels) {
        return Ok(());
    }
    check(spec).map_err(|reason| format!("label {REBALANCE}=on: {reason}"))
}

/// Moves the next task of a service, if users want that and it makes the tasks more evenly spread.
pub(crate) fn run(draft: &mut Draft<'_>, id: ServiceId) {
    let Some(service) = draft.tables.service(id).cloned() else { return };
    let is_requested = service.rebalance.is_some();
    let cut_off = cut_off::source(&draft.tables, &service);
    if !is_requested && !skep_options::rebalances(&service.spec.labels) && cut_off.is_none() {
        return;
    }
    if draft.is_full() {
        draft.rest.services.insert(id);
        return;
    }
    let ServiceMode::Replicated { replicas } = service.spec.mode else { return };
    if !is_settled(draft, &service, replicas) {
        // The next report about one of its tasks continues.
        return;
    }
    let mut calm_at: Option<Time> = None;
    let accepts = |node| {
        let until = busy_until(draft, &service, node, is_requested || cut_off.is_some());
        calm_at = calm_at.into_iter().chain(until).min();
        until.is_none() && draft.tables.node(node).is_some_and(|node| !node.underlay.is_cut_off)
    };
    let task = draft.tables.tasks_of_service(id).find(|task| task.is_desired());
    let has_tied_files =
        crate::group::partners(&draft.tables, &service).iter().any(|member| crate::volume::has_volumes(member));
    let next = match cut_off {
        _ if has_tied_files => None,
        Some(from) => cut_off::next_move(&draft.tables, &service, from, accepts),
        None => task.and_then(|task| next_move(draft, &service, task, accepts)),
    };
    match next {
        Some(next) => begin(draft, &service, next),
        None if is_requested => {
            let mut done = Service::clone(&service);
            done.rebalance = None;
            draft.put_service(done);
        }
        None => {}
    }
    if let Some(at) = calm_at.filter(|_| next.is_none()) {
        draft.wake(at, Due::Rebalance(id));
    }
}

/// True if all tasks of a service run, and nothing else is about to replace them.
fn is_settled(draft: &Draft<'_>, service: &Service, replicas: u64) -> bool {
    let state = service.update_status.as_ref().map(|update| update.state);
    if !matches!(state, None | Some(UpdateState::Completed | UpdateState::RollbackCompleted)) {
        return false;
    }
    let stays = |task: &Task| {
        let node = task.node.filter(|node| !is_node_lost(&draft.tables, *node)).and_then(|node| draft.tables.node(node));
        let is_drained = node.is_none_or(|node| node.spec.availability == Availability::Drain);
        task.status.state == TaskState::Running && !task.takes_over && !is_drained
    };
    let mut running = 0;
    for task in draft.tables.tasks_of_service(service.id) {
        if task.is_desired() && stays(task) {
            running += 1;
        } else if task.is_desired() || !has_stopped(&draft.tables, task) {
            return false;
        }
    }
    running == replicas
}

/// Returns until when a node gets no further task of the service, if a task has ended there recently. If a user has requested the move, only
/// failures count.
fn busy_until(draft: &Draft<'_>, service: &Service, node: NodeId, is_requested: bool) -> Option<Time> {
    let ended = draft.tables.tasks_of_service_on(service.id, node).filter(|task| {
        task.status.state.is_terminal() && (!is_requested || ended_on_its_own(task) && task.status.state != TaskState::Complete)
    });
    ended.map(|task| task.status.timestamp.after(CALM)).max().filter(|until| *until > draft.now)
}

/// Starts the move of the youngest task of a node. If all are busy, the next report about one of them continues.
fn begin(draft: &mut Draft<'_>, service: &Service, next: Move) {
    let tasks =
        draft.tables.tasks_of_service_on(service.id, next.from).filter(|task| task.is_desired() && !task.status.is_busy());
    let Some(task) = tasks.max_by_key(|task| (task.running_since, task.slot)).cloned() else { return };
    let slot = read_slot(&draft.tables, service.id, task.slot_key());
    let order = service.spec.update.clone().unwrap_or_default().order;
    if let Some(new) = drain::replace(draft, service, &slot, &task, order) {
        place_on(draft, new, next.to);
    }
}
