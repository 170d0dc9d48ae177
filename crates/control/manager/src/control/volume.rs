//! Volumes of services: the label that lets tasks wait for them, and the choice between files on several nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_options::volume::slot_volumes;
use skep_plan::constraint::fits_all;
use skep_plan::moving::in_progress;
use skep_plan::volume::{Ties, User, is_disputed, is_missing, moved_since_backup, record_at, tied};
use skep_plan::{should_restart, standby};
use skep_state::{ObjectKey, Op, Store, Transaction, VolumeChanges};
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::moving::{MoveStep, VolumeMove};
use skep_types::object::{Node, NodeState, Service, Task, VolumeHome};
use skep_types::reason::Reason;
use skep_types::stamp::MAX_VOLUMES;
use skep_types::volume_record::VolumeRecord;
use skep_types::volume_set::VolumeSet;
use skep_types::{NodeId, ServiceId, Time};

use super::lookup;
use super::service::DecisionError;
use crate::error::{invalid, refused, rpc};
use crate::shared::Shared;

/// Lets the users of a volume continue with the files that a node has. With `empty`, it may lack them.
pub(super) async fn choose(shared: &Shared, volume: &str, node: &str, empty: bool) -> Result<ControlResponse, ControlError> {
    shared
        .decide(|store| -> Result<_, DecisionError> {
            let (node, now) = (lookup::node(store, node)?, shared.clock.now());
            Ok((chosen(store, volume, &node, empty, now)?, ()))
        })
        .await?;
    shared.moves.wake();
    Ok(ControlResponse::Done)
}

/// Returns the transaction that makes a node the holder of a volume and of those that are tied to it.
fn chosen(store: &Store, volume: &str, node: &Node, empty: bool, now: Time) -> Result<Transaction, ControlError> {
    let ties = tied(store, [volume.to_owned()]);
    let is_mounted = || store.tasks_near_volume(volume).any(|task| mounts(store, task, volume));
    if ties.users.is_empty() && (is_mounted() || (store.volume(volume).is_none() && !may_have(node, volume))) {
        let (task, service) = movable(store, volume, node)?;
        return Ok(moved(store, &task, &service, node.id, now));
    }
    let names = check_choice(store, &ties, volume, node, empty)?;
    let mut transaction = Transaction::new(now, Vec::new(), Vec::new());
    let mut changes = VolumeChanges::new(store);
    for name in &names {
        if !changes.put(record_at(store, name, node.id, now)) {
            let host = &node.description.hostname;
            return Err(refused(format!("{host} holds {MAX_VOLUMES} volumes: remove some, or choose another node")));
        }
    }
    changes.add_to(&mut transaction);
    for user in &ties.users {
        transaction.reads.push((ObjectKey::Service(user.service.id), user.service.meta.version));
        for task in user.tasks(store) {
            transaction.reads.push((ObjectKey::Task(task.id), task.meta.version));
            transaction.ops.push(Op::PutTask(Box::new(with_home(task, node.id, now))));
        }
    }
    end_moves(store, None, &ties.volumes, &mut transaction);
    standby::end(store, names, &mut transaction);
    Ok(transaction)
}

/// True unless the node reports that it has no such volume.
fn may_have(node: &Node, name: &str) -> bool {
    node.volume(name).is_none_or(|volume| volume.files.is_some())
}

/// Checks that the users of some volumes can continue on a node. Returns the volumes whose records change.
fn check_choice<'a>(
    store: &Store,
    ties: &'a Ties,
    volume: &str,
    node: &Node,
    empty: bool,
) -> Result<Vec<&'a String>, ControlError> {
    let host = &node.description.hostname;
    let is_intact = |record: &VolumeRecord| !is_missing(store, record) && !is_disputed(store, record);
    let changes = |name: &&String| match store.volume(name) {
        Some(record) => record.holder != node.id || !is_intact(record),
        None => *name == volume || store.nodes_with_volume(name).any(|(_, reported)| reported.files.is_some()),
    };
    let names: Vec<&String> = ties.volumes.iter().filter(changes).collect();
    if names.is_empty() {
        return Err(refused(format!("the swarm already uses the files of {volume} on {host}")));
    }
    if let Some(name) = names.iter().find(|name| in_progress(store, name).is_some()) {
        return Err(refused(format!(
            "{name} is moving: wait until that has ended, or cancel it with skep volume move --cancel {name}"
        )));
    }
    if let Some(name) = names.iter().find(|name| !empty && !may_have(node, name)) {
        return Err(refused(format!("{host} has no volume {name}: add --empty to start with an empty one"))
            .because(Reason::VolumeMissing));
    }
    if !ties.users.is_empty() && !node.accepts_tasks() {
        return Err(refused(format!("{host} accepts no tasks: it must be ready and active")));
    }
    if !node.has_working_disks(&ties.volumes) {
        return Err(refused(format!("the disk of {host} fails: choose another node")));
    }
    // If the present files are out of reach, one user that can continue is better than none.
    let is_reachable = |record: &VolumeRecord| {
        !is_missing(store, record) && store.node(record.holder).is_some_and(|holder| holder.state == NodeState::Ready)
    };
    let needs_all = ties.volumes.iter().filter_map(|name| store.volume(name)).all(is_reachable);
    let excluded: Vec<&User> = ties.users.iter().filter(|user| user.excludes(node).is_some()).collect();
    match excluded.first() {
        Some(user) if needs_all || excluded.len() == ties.users.len() => {
            Err(refused(format!("the constraints of {} exclude {host}: change them first", user.service.spec.name)))
        }
        _ => Ok(names),
    }
}

fn with_home(task: &Task, node: NodeId, now: Time) -> Task {
    Task { home: Some(Box::new(VolumeHome { is_chosen: true, ..VolumeHome::new(node, now) })), ..task.clone() }
}

/// Ends the moves of these volumes that have switched, so that their sources keep their files. `slot` is that of their sets.
fn end_moves(store: &Store, slot: Option<(ServiceId, u64)>, volumes: &BTreeSet<String>, transaction: &mut Transaction) {
    for (set, state) in store.moves().filter(|(set, _)| set.slot == slot) {
        if !state.step.is_final() && state.volumes.iter().any(|name| volumes.contains(name)) {
            let error = Some("a user chose other files".to_owned());
            let ended = VolumeMove { step: MoveStep::Cancelled, since: transaction.time, error, ..state.clone() };
            transaction.put_set(VolumeSet { volume_move: Some(ended), ..VolumeSet::clone(set) });
        }
    }
}

/// Returns the transaction after which the planner replaces a task on another node. Its volumes have no records.
fn moved(store: &Store, task: &Task, service: &Service, node: NodeId, now: Time) -> Transaction {
    let reads = vec![(ObjectKey::Task(task.id), task.meta.version), (ObjectKey::Service(service.id), service.meta.version)];
    let mut transaction = Transaction::new(now, reads, vec![Op::PutTask(Box::new(with_home(task, node, now)))]);
    end_moves(store, store.own_files(service, task.slot), &slot_volumes(service, task.slot), &mut transaction);
    transaction
}

/// True if a task of a replicated service should be running with a volume.
fn mounts(store: &Store, task: &Task, volume: &str) -> bool {
    let has_it = |service: &Arc<Service>| slot_volumes(service, task.slot).contains(volume);
    task.is_desired() && !task.pinned && !task.status.state.is_terminal() && store.service(task.service).is_some_and(has_it)
}

/// Finds the only task that uses the volume, or the first replica that waits for this choice, and checks that it can run on the node.
fn movable(store: &Store, volume: &str, node: &Node) -> Result<(Arc<Task>, Arc<Service>), ControlError> {
    let refuse = |text: String| Err(rpc(Code::FailedPrecondition, text));
    let mut tasks: Vec<&Arc<Task>> = store.tasks_near_volume(volume).filter(|task| mounts(store, task, volume)).collect();
    if let Some(waiting) = tasks.iter().copied().find(|task| moved_since_backup(store, task).is_some()) {
        tasks = vec![waiting];
    }
    let [task] = tasks[..] else {
        let text = match tasks.len() {
            0 => format!("no task of a replicated service uses the volume {volume} at present"),
            n => format!("{n} tasks use the volume {volume}: choose their nodes with constraints"),
        };
        return Err(invalid(text));
    };
    let (name, hostname) = (task.name(), &node.description.hostname);
    let Some(service) = store.service(task.service) else { return refuse(format!("the service of {name} was removed")) };
    if task.node == Some(node.id) {
        return refuse(format!("{name} already uses the files on {hostname}"));
    }
    if !node.accepts_tasks() {
        return refuse(format!("{hostname} accepts no tasks: it must be ready and active"));
    }
    let is_own = |state: &&VolumeMove| (state.service, state.slot) == (Some(service.id), task.slot) && !state.step.is_final();
    if let Some(state) = store.moves().map(|(_, state)| state).find(is_own)
        && (state.step, state.from) != (MoveStep::Switched, node.id)
    {
        let text =
            format!("{volume} is moving: wait until that has ended, or cancel it with skep volume move --cancel {volume}");
        return refuse(text);
    }
    let policy = service.spec.task.restart.clone().unwrap_or_default();
    if !should_restart(&policy, task.status.state) {
        let name = &service.spec.name;
        return refuse(format!("the task would not start again: use skep service update --restart-condition any {name}"));
    }
    if !fits_all(&service.spec.task.placement.constraints, node) {
        return refuse(format!("the constraints of {} exclude {hostname}: change them first", service.spec.name));
    }
    Ok((Arc::clone(task), Arc::clone(service)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use skep_types::TaskId;
    use skep_types::object::TaskState;
    use skep_types::spec::ServiceSpec;
    use skep_types::spec::{Availability, Mount, Role, TaskSpec};

    use super::*;

    const S: ServiceId = ServiceId(1);

    /// Tables with the nodes 1 and 2, and tasks on node 1 that use the volume `pg`.
    fn tables(tasks: u64, constraint: &str) -> Store {
        let mut spec = ServiceSpec { name: "db".into(), ..ServiceSpec::default() };
        spec.task.container.mounts = vec![Mount { source: "pg".into(), ..Mount::default() }];
        spec.task.placement.constraints = vec![constraint.to_owned()];
        let revision: Arc<TaskSpec> = Arc::new(spec.task.clone());
        let node = |id| {
            let mut node = Node::new(NodeId(id), Role::Worker, Availability::Active);
            (node.state, node.description.hostname) = (NodeState::Ready, format!("node{id}"));
            Op::PutNode(Box::new(node))
        };
        let mut ops = vec![Op::PutRevision { service: S, revision: 1, spec: revision }, node(1), node(2)];
        ops.push(Op::PutService(Box::new(Service::new(S, spec, Time(1)))));
        ops.extend((1..=tasks).map(|slot| {
            let mut task = Task { slot, node: Some(NodeId(1)), ..Task::new(TaskId(slot.into()), S, "db") };
            task.status.state = TaskState::Running;
            Op::PutTask(Box::new(task))
        }));
        let mut store = Store::default();
        store.apply(1, &Transaction::new(Time(1), vec![], ops)).unwrap();
        store
    }

    #[test]
    fn only_a_single_task_moves_to_a_suitable_node() {
        let find = |store: &Store, volume: &str, node: u128| {
            let node = store.node(NodeId(node)).unwrap().clone();
            movable(store, volume, &node).map(|(task, _)| task.id.0).map_err(|e| e.message)
        };
        let refused = |store: &Store, volume: &str, node, text: &str| {
            let error = find(store, volume, node).unwrap_err();
            assert!(error.ends_with(text), "{error}");
        };
        let one = tables(1, "node.role==worker");
        assert_eq!(find(&one, "pg", 2), Ok(1));
        refused(&one, "pg", 1, "db.1 already uses the files on node1");
        refused(&one, "other", 2, "no task of a replicated service uses the volume other at present");
        refused(&tables(3, "node.role==worker"), "pg", 2, "3 tasks use the volume pg: choose their nodes with constraints");
        refused(&tables(1, "node.hostname==node1"), "pg", 2, "the constraints of db exclude node2: change them first");
    }

    #[test]
    fn choice_among_replicas_applies_to_the_one_that_waits_after_a_restore() {
        let mut store = tables(3, "node.role==worker");
        let mut service = Service::clone(store.service(S).unwrap());
        service.spec.mode = skep_types::spec::ServiceMode::Replicated { replicas: 3 };
        let home = VolumeHome { is_unconfirmed: true, ..VolumeHome::new(NodeId(9), Time(1)) };
        let waiting = Task { slot: 4, home: Some(Box::new(home)), ..Task::new(TaskId(4), S, "db") };
        let ops = vec![Op::PutService(service.into()), Op::PutTask(waiting.into())];
        store.apply(2, &Transaction::new(Time(2), vec![], ops)).unwrap();
        let choice = chosen(&store, "pg", store.node(NodeId(2)).unwrap(), false, Time(3)).unwrap();
        store.apply(3, &choice).unwrap();
        let task = store.task(TaskId(4)).unwrap();
        assert_eq!((task.home.as_ref().unwrap().node, moved_since_backup(&store, task)), (NodeId(2), None));
    }

    #[test]
    fn choice_changes_the_holder_only_with_files_or_consent() {
        let mut store = tables(1, "node.role==worker");
        let mut service = Service::clone(store.service(S).unwrap());
        service.spec.task.container.mounts[0].source = "pg-{{.Task.Slot}}".into();
        let mut second = Node::clone(store.node(NodeId(2)).unwrap());
        second.description.volumes = Some(Default::default());
        let mut transaction =
            Transaction::new(Time(2), vec![], vec![Op::PutService(service.into()), Op::PutNode(second.into())]);
        let mut changes = VolumeChanges::new(&store);
        changes.put(record_at(&store, "pg-1", NodeId(1), Time(2)));
        changes.add_to(&mut transaction);
        store.apply(2, &transaction).unwrap();

        let choose = |node, empty| chosen(&store, "pg-1", store.node(NodeId(node)).unwrap(), empty, Time(3));
        assert!(choose(1, false).unwrap_err().message.ends_with("the swarm already uses the files of pg-1 on node1"));
        assert!(
            choose(2, false).unwrap_err().message.ends_with("node2 has no volume pg-1: add --empty to start with an empty one")
        );
        let transaction = choose(2, true).unwrap();
        store.apply(3, &transaction).unwrap();
        let record = store.volume("pg-1").unwrap();
        assert_eq!((record.holder, record.claim.generation, store.volumes().count()), (NodeId(2), 2, 1));
    }
}
